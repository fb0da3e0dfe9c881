"""Render the Jinja templates in an inventory, such as `live/{{ environment.name }}`.

A pull request can edit templates, so they are untrusted. A template must not read files, reach
Python's internals, or exhaust the calling process. `Templates.render` has two ways to ensure that:

- If all templates only copy short variables, `_render_without_jinja` fills them in. It evaluates
  nothing and limits its input, so it is safe in this process.
- Otherwise, `template_child.py` renders them in Jinja's sandbox, which restricts access. It runs in
  a child process with `LIMITS`, because Jinja's sandbox doesn't limit time or memory.

Both must give the same result. Modules that use Jinja are imported only inside functions, because
it's slow to import.

docs/reference/expressions.md has examples of the language's rules:

- A string with exactly one `{{ expression }}` and nothing else keeps the type of the value. Any
  other string becomes text, with maps and lists as JSON and null as nothing.
- Keys are never templates.
- An undefined name is an error. Keys take precedence over methods: `config.items` is the key.
- A variable may begin with a dot, as in Go templates: `{{ .release.version.tag }}`.
- Templates can't include or read files, and have no random functions.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta
from typing import Any, Final, Self

from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest
from foretell.system.isolation.limit_factor import advise_higher_limit
from foretell.system.isolation.process import Limits, ProcessError
from foretell.system.isolation.sandbox import FunctionFailed, Sandbox
from foretell.system.isolation.sandbox_pool import ChildDied
from foretell.text.nested import get_dotted

KeyPath = tuple[str | int, ...]
"""The keys and indexes that lead to a string."""

_ENTRY_POINT: Final = "foretell.inventory.template_child:render"
_START_DELIMITERS: Final = ("{{", "{%", "{#")
VARIABLES: Final = frozenset(
    ("deployment", "environment", "resource", "version", "release", "variables")
)
"""The variables of every template."""
_PLAIN_VARIABLE: Final = re.compile(r"\{\{ *+\.?([a-z]++(?>\.[a-zA-Z]\w*+)++) *+\}\}", re.ASCII)
"""A lookup such as `{{ resource.name }}`. See `_render_without_jinja` for examples."""
_MAX_PLAIN_LENGTH: Final = 1000
_MAX_PLAIN_ITEMS: Final = 100
LIMITS: Final = Limits(
    timeout=timedelta(seconds=5),
    memory_bytes=256 * 1024**2,
    output_bytes=32 * 1024**2,
    network=False,
)


class Templates:
    """Renders templates in up to `size` child processes. Use it as a context manager."""

    def __init__(self, *, limits: Limits = LIMITS, size: int = 2) -> None:
        self._limits = limits
        self._sandbox = Sandbox(_ENTRY_POINT, limits, max_processes=size)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        await self._sandbox.aclose()

    async def render(self, value: Any, variables: Mapping[str, Any], *, where: str = "") -> Any:
        """Return a copy of `value` with every string in it rendered.

        Each result is limited to 1 MiB.

        Args:
            where: A prefix for paths in errors. With `values`, `tag` is reported as `values.tag`.

        Raises:
            AgentRejected: A template is invalid or exceeds a limit. The message has its path.
            AgentUnavailable: The child process died.
        """
        templates = dict(_find_templates(value, ()))
        if not templates:
            return value

        results = {path: _render_without_jinja(text, variables) for path, text in templates.items()}
        needs_jinja = None in results.values()
        if needs_jinja:
            labeled = [(_format_path(where, path), text) for path, text in templates.items()]
            values = await self._render_in_sandbox(labeled, variables)
            results = dict(zip(templates, values, strict=True))

        return _replace_templates(value, (), results)

    async def _render_in_sandbox(
        self, templates: Sequence[tuple[str, str]], variables: Mapping[str, Any]
    ) -> list[Any]:
        """Return the result of each template, which is given as (path for errors, text)."""
        request = {"templates": templates, "variables": variables}
        try:
            return list(await self._sandbox.call(request))
        except FunctionFailed as error:
            raise AgentRejected(f"template {error.message}") from error
        except ChildDied as error:
            raise AgentUnavailable(f"cannot render templates: {error.message}") from error
        except ProcessError as error:
            paths = [path for path, _text in templates]
            raise AgentRejected(self._describe_exceeded_limit(paths)) from error

    def _describe_exceeded_limit(self, paths: list[str]) -> str:
        location = (
            paths[0] if len(paths) == 1 else f"{paths[0]}, or another template in this config,"
        )
        return (
            f"template {location} takes too much time or memory: the limits are "
            f"{self._limits.describe()}, and {self._limits.output_bytes:,} bytes of results; "
            f"look for a long loop, or {advise_higher_limit()}"
        )


def render_in_process(value: Any, variables: Mapping[str, Any]) -> Any:
    """Like `Templates.render`, but without limits. Pass untrusted templates only in the sandbox.

    Raises InvalidRequest with the path of the template and the reason.
    """
    results = {}
    for path, text in _find_templates(value, ()):
        result = _render_without_jinja(text, variables)
        if result is None:
            result = _render_with_jinja(_format_path("", path), text, variables)
        results[path] = result

    return _replace_templates(value, (), results)


def _render_with_jinja(path: str, text: str, variables: Mapping[str, Any]) -> Any:
    from foretell.inventory.template_child import InvalidTemplate, render

    try:
        (result,) = render({"templates": [(path, text)], "variables": variables})
    except InvalidTemplate as error:
        raise InvalidRequest(f"template {error}") from error
    return result


def _render_without_jinja(text: str, variables: Mapping[str, Any]) -> Any:
    """Render a short template that only copies variables. Return None if it needs Jinja.

    Filters, statements, missing keys and values such as numbers are all left to Jinja.

    >>> variables = {"resource": {"name": "eu", "zones": ["a", "b"], "nodes": 3}}
    >>> _render_without_jinja("live/{{ resource.name }}", variables)
    'live/eu'
    >>> _render_without_jinja("{{ .resource.zones }}", variables)
    ['a', 'b']
    >>> for text in ("{{ resource.name | upper }}", "{{ resource._a }}", "{{ resource.nodes }}"):
    ...     assert _render_without_jinja(text, variables) is None
    """
    if len(text) > _MAX_PLAIN_LENGTH:
        return None

    # Literal text and names alternate: `a/{{ b.c }}` is split into ["a/", "b.c", ""].
    parts: list[Any] = _PLAIN_VARIABLE.split(text)
    # A remaining `{` may start other Jinja syntax, and Jinja rewrites line endings.
    if any("{" in part or "\r" in part for part in parts):
        return None

    for index in range(1, len(parts), 2):
        parts[index] = get_dotted(variables, parts[index])

    # A variable with no text around it keeps its type.
    match parts:
        case ["", dict(mapping), ""] if not mapping:
            return {}
        case ["", list(items), ""] if len(items) <= _MAX_PLAIN_ITEMS and _are_short_ascii(items):
            return list(items)
        case _:
            return "".join(parts) if _are_short_ascii(parts) else None


def _are_short_ascii(values: list[Any]) -> bool:
    return all(
        type(value) is str and len(value) <= _MAX_PLAIN_LENGTH and value.isascii()
        for value in values
    )


def find_template_problems(value: Any) -> Iterator[tuple[KeyPath, str]]:
    """Yield the path of each template in `value` that can never be rendered, and why.

    This only parses the templates, so it doesn't find missing keys.
    """
    for path, text in _find_templates(value, ()):
        from foretell.inventory import template_checks

        if problem := template_checks.find_syntax_or_name_error(text, VARIABLES):
            yield path, problem


def find_undefined_template_keys(
    value: Any, keys_by_variable: Mapping[str, frozenset[str]]
) -> Iterator[tuple[KeyPath, str]]:
    """Yield the path of each template that uses an undefined key, and an error message.

    A variable that isn't in `keys_by_variable` may have any keys.
    """
    for path, text in _find_templates(value, ()):
        from foretell.inventory import template_checks

        for problem in template_checks.find_undefined_keys(text, keys_by_variable):
            yield path, problem


def _is_template(text: str) -> bool:
    return any(delimiter in text for delimiter in _START_DELIMITERS)


def _find_templates(value: Any, path: KeyPath) -> Iterator[tuple[KeyPath, str]]:
    match value:
        case str() if _is_template(value):
            yield path, value
        case Mapping():
            for key, child in value.items():
                yield from _find_templates(child, (*path, key))
        case list() | tuple():
            for index, child in enumerate(value):
                yield from _find_templates(child, (*path, index))
        case _:
            pass


def _replace_templates(value: Any, path: KeyPath, results: Mapping[KeyPath, Any]) -> Any:
    """Return a copy of `value` with its templates replaced."""
    match value:
        case str() if _is_template(value):
            return results[path]
        case Mapping():
            return {
                key: _replace_templates(child, (*path, key), results)
                for key, child in value.items()
            }
        case list() | tuple():
            return [
                _replace_templates(child, (*path, index), results)
                for index, child in enumerate(value)
            ]
        case _:
            return value


def _format_path(prefix: str, path: KeyPath) -> str:
    """Return a path such as `values.hosts[0]`."""
    text = prefix
    for step in path:
        text = f"{text}[{step}]" if isinstance(step, int) else _append_key(text, step)
    return text


def _append_key(path: str, key: object) -> str:
    """Return `a.b`, or `a["b.c"]` for a key with special characters."""
    text = str(key)
    if not text or not text.replace("-", "_").isidentifier():
        return f'{path}["{text}"]'
    return f"{path}.{text}" if path else text
