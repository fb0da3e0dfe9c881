"""Render Jinja templates of an inventory in child processes with limits.

docs/reference/templates.md has examples of the rules:

- A string with exactly one `{{ expression }}` and nothing else keeps the type of the value. Any
  other string becomes text, with maps and lists as JSON and null as nothing.
- Keys are never templates.
- An undefined name is an error. Keys take precedence over methods: `config.items` is the key.
- A variable may begin with a dot, as in Go templates: `{{ .release.version.tag }}`.
- Templates can't include or read files, and have no random functions.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from datetime import timedelta
from typing import Any, Final, Self

from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest
from foretell.system.isolation.process import Limits, ProcessError
from foretell.system.isolation.sandbox import ChildDied, FunctionFailed, Sandbox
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

        Each result is limited to 1 MiB. Raises AgentRejected with the path of the template and the
        reason. `where` is a prefix for that path: with `values`, it becomes `values.image.tag`.
        """
        templates = {_format_path(where, path): text for path, text in _find_templates(value, ())}
        if not templates:
            return value
        rendered = {path: _substitute(text, variables) for path, text in templates.items()}
        if None in rendered.values():
            rendered = await self._render_in_sandbox(templates, variables)
        return _replace_templates(value, where, rendered.__getitem__)

    async def _render_in_sandbox(
        self, templates: Mapping[str, str], variables: Mapping[str, Any]
    ) -> dict[str, Any]:
        request = {"templates": list(templates.items()), "variables": variables}
        try:
            values = await self._sandbox.call(request)
        except FunctionFailed as error:
            raise AgentRejected(f"template {error.message}") from error
        except ChildDied as error:
            raise AgentUnavailable(f"cannot render templates: {error.message}") from error
        except ProcessError as error:
            raise AgentRejected(self._describe_exceeded_limit(list(templates))) from error
        return dict(zip(templates, values, strict=True))

    def _describe_exceeded_limit(self, paths: list[str]) -> str:
        location = (
            paths[0] if len(paths) == 1 else f"{paths[0]}, or another template in this config,"
        )
        timeout = self._limits.timeout.total_seconds()
        return (
            f"template {location} takes too much time or memory: the limits are {timeout:g} s, "
            f"{self._limits.memory_bytes:,} bytes of memory and {self._limits.output_bytes:,} "
            "bytes of results; look for a long loop"
        )


def render_in_process(value: Any, variables: Mapping[str, Any]) -> Any:
    """Like `Templates.render`, but without limits. Pass untrusted templates only in the sandbox.

    Raises InvalidRequest with the path of the template and the reason.
    """
    rendered = {}
    for key_path, text in _find_templates(value, ()):
        path = _format_path("", key_path)
        rendered[path] = _substitute(text, variables)
        if rendered[path] is None:
            from foretell.inventory.template_child import InvalidTemplate, render  # loads slowly

            try:
                (rendered[path],) = render({"templates": [(path, text)], "variables": variables})
            except InvalidTemplate as error:
                raise InvalidRequest(f"template {error}") from error
    return _replace_templates(value, "", rendered.__getitem__)


def _substitute(text: str, variables: Mapping[str, Any]) -> Any:
    """Render a short template that only copies short strings or a list of them, or return None.

    Most templates are like `live/{{ environment.name }}`, and need neither Jinja nor a process.
    """
    if len(text) > _MAX_PLAIN_LENGTH:
        return None
    parts: list[Any] = _PLAIN_VARIABLE.split(text)
    if any("{" in part or "\r" in part for part in parts):  # Jinja rewrites line endings
        return None
    parts[1::2] = (get_dotted(variables, name) for name in parts[1::2])
    match parts:
        case ["", dict(mapping), ""] if not mapping:
            return {}
        case ["", list(items), ""] if len(items) <= _MAX_PLAIN_ITEMS and _are_plain(items):
            return list(items)
        case _:
            return "".join(parts) if _are_plain(parts) else None


def _are_plain(values: list[Any]) -> bool:
    return all(type(x) is str and len(x) <= _MAX_PLAIN_LENGTH and x.isascii() for x in values)


def find_template_problems(value: Any) -> Iterator[tuple[KeyPath, str]]:
    """Yield the path of each template in `value` that can never be rendered, and why.

    This only parses the templates, so it doesn't find missing keys.
    """
    for path, text in _find_templates(value, ()):
        from foretell.inventory import template_child

        if problem := template_child.find_syntax_or_name_error(text, VARIABLES):
            yield path, problem


def find_undefined_template_keys(
    value: Any, keys_by_variable: Mapping[str, frozenset[str]]
) -> Iterator[tuple[KeyPath, str]]:
    """Yield the path of each template that uses an undefined key, and an error message.

    A variable that isn't in `keys_by_variable` may have any keys.
    """
    for path, text in _find_templates(value, ()):
        from foretell.inventory.template_child import find_undefined_keys  # Jinja loads slowly

        yield from ((path, problem) for problem in find_undefined_keys(text, keys_by_variable))


def _find_templates(value: Any, path: KeyPath) -> Iterator[tuple[KeyPath, str]]:
    match value:
        case str() if any(delimiter in value for delimiter in _START_DELIMITERS):
            yield path, value
        case Mapping():
            for key, item in value.items():
                yield from _find_templates(item, (*path, key))
        case list() | tuple():
            for index, item in enumerate(value):
                yield from _find_templates(item, (*path, index))
        case _:
            pass


def _format_path(prefix: str, path: KeyPath) -> str:
    for step in path:
        prefix = f"{prefix}[{step}]" if isinstance(step, int) else _append_key(prefix, step)
    return prefix


def _replace_templates(value: Any, path: str, get_rendered: Callable[[str], Any]) -> Any:
    """Return a copy of `value` with each template replaced by `get_rendered(its path)`."""
    match value:
        case str() if any(delimiter in value for delimiter in _START_DELIMITERS):
            return get_rendered(path)
        case Mapping():
            return {
                key: _replace_templates(item, _append_key(path, key), get_rendered)
                for key, item in value.items()
            }
        case list() | tuple():
            return [
                _replace_templates(item, f"{path}[{index}]", get_rendered)
                for index, item in enumerate(value)
            ]
        case _:
            return value


def _append_key(path: str, key: object) -> str:
    """Return `a.b`, or `a["b.c"]` for a key with special characters."""
    text = str(key)
    if not text or not text.replace("-", "_").isidentifier():
        return f'{path}["{text}"]'
    return f"{path}.{text}" if path else text
