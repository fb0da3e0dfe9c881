"""Find the parameters that only the live Application has.

People use `argocd app set` for values that must stay out of git. Argo CD redacts the Secrets that
it renders, so a plan can't determine whether such a value is secret, and has to assume that it is.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.kubernetes.argocd.server.template import JsonMap
from foretell.secrets.masking import Secrets
from foretell.secrets.tracing import may_be_credential
from foretell.text.nested import find_maps
from foretell.text.yaml import load_documents

_VALUE_KEYS: Final = ("value", "string", "array", "map")
"""The keys that hold a parameter's value. Only a plug-in's parameters use the last three."""
_TRIVIAL_VALUE: Final = re.compile(r"(?i)true|false|\d{0,3}")
"""Booleans, small numbers and the empty string, which are never treated as secrets."""


def find_live_only_values(
    live: Sequence[JsonMap], desired: Sequence[JsonMap], public_text: str
) -> frozenset[str]:
    """Return the values of the live parameters that the desired Application doesn't set.

    A live value that looks like a credential is returned even if the desired Application sets that
    parameter, because git may hold only a dummy such as `changeme`.

    Args:
        live: The tool options of the live sources, such as the content of `helm`.
        desired: The same for the desired Application.
        public_text: Text that the report shows anyway. A value that occurs in it is skipped.
    """
    desired_names = {name for name, value in _list_parameters(desired) if value}

    values = set()
    for name, value in _list_parameters(live):
        if value in public_text or _TRIVIAL_VALUE.fullmatch(value):
            continue
        if name not in desired_names or may_be_credential(value):
            values.add(value)
    return frozenset(values)


def mask_live_only_values(
    message: str, live: Sequence[JsonMap], desired: Sequence[JsonMap], public_text: str
) -> str:
    """Mask the results of `find_live_only_values` in an error, even short ones and plain words."""
    values = find_live_only_values(live, desired, public_text)
    whole_words = [rf"(?<!\w){re.escape(value)}(?!\w)" for value in values]
    return Secrets(values=values, patterns=whole_words).mask_text(message)


def _list_parameters(tool_options: Sequence[JsonMap]) -> Iterator[tuple[str, str]]:
    """Yield the name and value of each parameter, variable and inline Helm value."""
    for options in tool_options:
        yield from _flatten(options.get("valuesObject"))
        yield from _flatten(_parse_values(options.get("values") or ""))

        # Named entries occur in `helm.parameters`, `plugin.env` and `jsonnet.extVars`, for example.
        for entry in find_maps(options, skipped_keys=("valuesObject",)):
            if "name" in entry:
                values = [entry.get(key) for key in _VALUE_KEYS]
                yield from _flatten(values, str(entry["name"]))


def _parse_values(text: str) -> Any:
    """Parse `helm.values`. Invalid YAML counts as one value, so that it can be masked whole."""
    try:
        return [document.value for document in load_documents(text, source="helm.values")]
    except InvalidRequest:
        return text


def _flatten(value: Any, name: str = "") -> Iterator[tuple[str, str]]:
    """Yield each scalar with its dotted name. The items of a list share the list's name.

    >>> list(_flatten({"db": {"port": 5432}, "env": [{"name": "MODE", "value": "fast"}]}))
    [('db.port', '5432'), ('env.MODE', 'fast')]
    """
    if isinstance(value, dict) and value.keys() == {"name", "value"}:  # an item of `env`
        yield from _flatten(value["value"], f"{name}.{value['name']}")
    elif isinstance(value, dict):
        for key, child in value.items():
            yield from _flatten(child, f"{name}.{key}" if name else str(key))
    elif isinstance(value, list):
        for element in value:
            yield from _flatten(element, name)
    elif value is not None:
        yield name, str(value).strip()
