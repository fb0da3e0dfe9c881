"""Keep a plan request from controlling protected config fields, such as URLs and namespaces.

These fields are rendered a second time, with a random version and the inventory's variables. If a
field differs between this *probe* and the real render, it depends on the request and the config
is rejected. For example, `namespace: "app-{{ version.tag }}"` is rejected.
"""

import re
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from typing import Any, Final

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.model.inputs.context import Side, Version
from foretell.model.plan import JsonObject

_PROBE_VERSION: Final = Version("")
_REQUEST_VARIABLES: Final = re.compile(r"\b(?:version|release|variables)\b")
"""Every template variable that a request can influence. Fields that use none aren't probed."""
_REF_QUERY: Final = "?ref="
"""In a repository URL, the text after this is the revision, which a request may choose."""


async def check_protected_fields(
    side: Side,
    config: JsonObject,
    fields: Collection[str],
    render: Callable[[Side], Awaitable[JsonObject]],
) -> None:
    """Raise AgentRejected if a field depends on the request's version or on recorded variables.

    Args:
        side: The unrendered config, with the version and variables for its templates.
        config: The result of `render(side)`.
        fields: Paths such as `repository.url`. In a list, a path applies to every item.
    """
    templates = _select_fields(side.agent_config, fields)
    if not _REQUEST_VARIABLES.search(" ".join(str(text) for _, text in _flatten(templates))):
        return

    probe_side = replace(
        side,
        version=_PROBE_VERSION,
        variables=get_trusted_variables(side),
        agent_config=templates,
        request_config=_select_fields(side.request_config, fields),
    )
    try:
        probe_config = await render(probe_side)
    except AgentRejected as error:
        raise AgentRejected(
            "cannot check that URLs, paths and namespaces don't depend on the version: a template "
            f"fails with a random test version ({error.message}). On a server, put the URL, path "
            "or namespace in a separate field that doesn't use the version"
        ) from error

    actual = _get_field_values(config, fields)
    probe = _get_field_values(probe_config, fields)
    if changed := actual.symmetric_difference(probe):
        path, _ = min(changed)
        raise AgentRejected(
            f"{path}: on a server, this value can't depend on a request's version or on recorded "
            "variables: write the value into the inventory"
        )


def is_probe(side: Side) -> bool:
    """Return whether templates must get a random string for every field of the side's version."""
    return side.version is _PROBE_VERSION  # `==` would also match a real version without a tag


def get_trusted_variables(side: Side) -> JsonObject:
    """Return the inventory's variables, and never those that an API client has recorded."""
    return side.variables if side.inventory_variables is None else side.inventory_variables


def _select_fields(value: Any, fields: Collection[str]) -> Any:
    """Return `value` with only the dotted paths in `fields`.

    >>> _select_fields({"sources": [{"url": "a", "tag": "b"}], "name": "c"}, ["sources.url"])
    {'sources': [{'url': 'a'}]}
    """
    if isinstance(value, list | tuple):
        return [_select_fields(child, fields) for child in value]
    is_end_of_path = "" in fields
    if is_end_of_path or not isinstance(value, Mapping):
        return value

    subfields: dict[str, list[str]] = {}
    for field in fields:
        key, _, rest = field.partition(".")
        subfields.setdefault(key, []).append(rest)
    return {
        key: _select_fields(child, subfields[key])
        for key, child in value.items()
        if key in subfields
    }


def _get_field_values(config: JsonObject, fields: Collection[str]) -> set[tuple[str, str]]:
    """Return the (path, value) pairs of `fields`, with the revision removed from URLs."""
    return {
        (path, str(value).partition(_REF_QUERY)[0] if path.endswith(".url") else str(value))
        for path, value in _flatten(_select_fields(config, fields))
    }


def _flatten(value: object, path: str = "") -> Iterator[tuple[str, object]]:
    """Yield each scalar in nested maps and lists with its path, such as `a.b[0]`."""
    if isinstance(value, Mapping):
        for key, item in value.items():
            yield from _flatten(item, f"{path}.{key}" if path else key)
    elif isinstance(value, list | tuple):
        for index, item in enumerate(value):
            yield from _flatten(item, f"{path}[{index}]")
    else:
        yield path, value
