"""Render untrusted Jinja templates. `template.py` calls `render`, usually in a child process.

The parent process limits time and memory. This module enforces the other rules:

- Templates run in Jinja's immutable sandbox, so they can't reach Python's internals or modify their
  variables. It has no loader, so they can't include files.
- A result has only JSON types, and at most `MAX_VALUE_BYTES`.
- Values may be sensitive, so errors should only show names: see `_Undefined` and `_explain_error`.

The `find_*` functions check a template without variables, and run in the caller's process.
"""

import json
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import islice
from typing import Any, Final

from jinja2 import StrictUndefined, TemplateSyntaxError, Undefined, UndefinedError, nodes
from jinja2.environment import TemplateExpression
from jinja2.exceptions import SecurityError, TemplateRuntimeError
from jinja2.ext import Extension
from jinja2.lexer import Token, TokenStream
from jinja2.meta import find_undeclared_variables
from jinja2.sandbox import ImmutableSandboxedEnvironment
from jinja2.utils import missing

# The size limit of a ConfigMap (Kubernetes, "ConfigMaps").
MAX_VALUE_BYTES: Final = 1024**2
_MAX_ITEMS: Final = 100_000
_MAX_LISTED_NAMES: Final = 20
_MAX_CACHED_LENGTH: Final = 4096
# A dot after one of these words starts a Go-style variable, as in `{% if .version.tag %}`.
_KEYWORDS: Final = frozenset(
    ("if", "elif", "else", "and", "or", "not", "in", "is", "set", "for", "with", "call", "filter")
)
# The types of tokens that can end a value. A dot after one of them looks up a key.
_OPERANDS: Final = frozenset(("name", "string", "integer", "float", "rparen", "rbracket", "rbrace"))

# The filters and tests that accept an undefined value. `d` is short for `default`.
_UNDEFINED_HANDLERS: Final = ("default", "d", "defined", "undefined")

_QUOTED_NAME: Final = re.compile(
    r"""(?:No filter named|No test named|keyword argument) ['"](?P<name>.*)['"]""", re.DOTALL
)

_SYNTAX_HINT: Final = (
    "use Jinja syntax. The only supported Go template syntax is a variable such as "
    "{{ .version.tag }}"
)
_TYPE_NAMES: Final = {
    "dict": "map",
    "list": "list",
    "str": "string",
    "int": "number",
    "NoneType": "null",
}


class InvalidTemplate(Exception):
    """A template is invalid. The message is for its author and begins with the path."""


def render(request: Mapping[str, Any]) -> list[Any]:
    """Return the result of each template, in order. Raises InvalidTemplate.

    Args:
        request: `templates` is a list of (path for errors, text), and `variables` is a map.

    >>> render({"templates": [("a", "{{ .n + 1 }}"), ("b", "n={{ n }}")], "variables": {"n": 1}})
    [2, 'n=1']
    """
    variables = _replace_unknown_version(request["variables"])
    _Undefined.variable_names = tuple(variables)
    return [_render_template(path, text, variables) for path, text in request["templates"]]


def _replace_unknown_version(variables: Mapping[str, Any]) -> Mapping[str, Any]:
    """If `version` is null, make each of its fields render as the same random string."""
    if "version" not in variables or variables["version"] is not None:
        return variables

    version = _AnyValue(f"unknown-{os.urandom(16).hex()}")
    release = {**variables["release"], "version": version}
    return {**variables, "version": version, "release": release}


def _render_template(path: str, source: str, variables: Mapping[str, Any]) -> Any:
    _Undefined.template_text = source
    prefix = f"{path}: " if path else ""
    # Long templates are rarely reused, and would fill the cache's memory.
    compile_template = _compile_cached if len(source) <= _MAX_CACHED_LENGTH else _compile

    try:
        value = compile_template(source)(variables)
        text = value if isinstance(value, str) else json.dumps(value, allow_nan=False)
        size_bytes = len(text.encode())
    except Exception as error:
        raise InvalidTemplate(f"{prefix}{_explain_error(error)}") from error

    if size_bytes > MAX_VALUE_BYTES:
        raise InvalidTemplate(f"{prefix}the result is larger than {MAX_VALUE_BYTES:,} bytes")
    return value


def _compile(text: str) -> Callable[[Mapping[str, Any]], Any]:
    """Return a render function. A template that is a single `{{ ... }}` keeps its value's type."""
    node = _find_only_expression(_ENVIRONMENT.parse(text))
    if node is None:
        return _ENVIRONMENT.from_string(text).render

    # This mirrors Environment.compile_expression, which doesn't accept the braces.
    body: list[nodes.Node] = [nodes.Assign(nodes.Name("result", "store"), node, lineno=1)]
    template = _ENVIRONMENT.from_string(nodes.Template(body, lineno=1))
    expression = TemplateExpression(template, undefined_to_none=False)
    return lambda variables: _convert_to_json(expression(variables))


_compile_cached: Final = lru_cache(maxsize=512)(_compile)


def _find_only_expression(tree: nodes.Template) -> nodes.Expr | None:
    """Return the expression of `{{ a }}`, but None for `v{{ a }}` or a template with statements."""
    match tree.body:
        case [nodes.Output(nodes=[node])] if not isinstance(node, nodes.TemplateData):
            return node
        case _:
            return None


def _explain_error(error: Exception) -> str:
    """Describe a template's error.

    For an unexpected exception, show only its type, because its message may contain a secret.
    """
    match error:
        case TemplateSyntaxError():
            return f"line {error.lineno}: {error.message} ({_SYNTAX_HINT})"
        case SecurityError():
            return f"not allowed in a template: {error}"
        case TemplateRuntimeError() | TypeError() if _has_computed_name(str(error)):
            return "uses a filter, a test or an argument that doesn't exist"
        case UndefinedError() | TemplateRuntimeError() | TypeError() | OverflowError():
            return str(error)
        case MemoryError():
            return "needs too much memory"
        case _:
            return f"fails with {type(error).__name__}"


def _has_computed_name(message: str) -> bool:
    """Return whether an error quotes a name that came from a value, as in `map(name)`."""
    match = _QUOTED_NAME.search(message)
    return match is not None and match["name"] not in _Undefined.template_text


def find_syntax_or_name_error(text: str, variable_names: frozenset[str]) -> str | None:
    """Return a message if the template doesn't parse or uses an undefined variable, else None."""
    try:
        unknown = find_undeclared_variables(_ENVIRONMENT.parse(text)) - variable_names - _GLOBALS
    except Exception as error:
        return _explain_error(error)

    available = _format_names(variable_names)
    return f"{min(unknown)!r} is not defined; available: {available}" if unknown else None


def find_undefined_keys(text: str, keys_by_name: Mapping[str, frozenset[str]]) -> Iterator[str]:
    """Yield a problem for each `name.key` in the template that isn't in `keys_by_name[name]`.

    Keys that the template handles with `default` or `is defined` are allowed.
    """
    tree = _ENVIRONMENT.parse(text)
    optional_keys = {
        pair
        for node in tree.find_all((nodes.Filter, nodes.Test))
        if node.name in _UNDEFINED_HANDLERS
        for pair in _find_used_keys(node)
    }

    for name, key in sorted({*_find_used_keys(tree)} - optional_keys):
        if name in keys_by_name and key not in keys_by_name[name]:
            yield f"{name} has no key {key!r}; available: {_format_names(keys_by_name[name])}"


def _find_used_keys(tree: nodes.Node) -> Iterator[tuple[str, str]]:
    """Yield (variable, key) for each `variable.key` in a parsed template, except method calls."""
    methods = {id(call.node) for call in tree.find_all(nodes.Call)}
    for node in tree.find_all(nodes.Getattr):
        if isinstance(node.node, nodes.Name) and id(node) not in methods:
            yield node.node.name, node.attr


class _Undefined(StrictUndefined):
    """An undefined value, whose error message lists the existing keys, and never a value.

    The message shows the undefined name only if it appears in `template_text`. In
    `config[variables.key]`, for example, the name comes from a value, which may be sensitive.

    Jinja creates the instances, so `render` passes the context in class attributes. Concurrent
    renders in one process would mix them up.

    Attributes:
        variable_names: The variables of the current request.
        template_text: The template that is being rendered.
    """

    variable_names: tuple[str, ...] = ()
    template_text = ""

    @property
    def _undefined_message(self) -> str:
        if self._undefined_hint:
            return self._undefined_hint

        name = str(self._undefined_name)
        quoted = repr(name) if name in self.template_text else "<computed name>"
        if self._undefined_obj is missing:  # a variable, not a key of something
            return f"{quoted} is not defined; available: {_format_names(self.variable_names)}"
        if isinstance(self._undefined_obj, dict):
            return f"no key {quoted}; available: {_format_names(self._undefined_obj)}"

        kind = type(self._undefined_obj).__name__
        return f"a {_TYPE_NAMES.get(kind, kind)} has no {quoted}"


def _format_names(names: Iterable[object]) -> str:
    ordered = sorted(map(str, names))
    if not ordered:
        return "nothing"

    listed = ", ".join(ordered[:_MAX_LISTED_NAMES])
    omitted_count = len(ordered) - _MAX_LISTED_NAMES
    return f"{listed} and {omitted_count} more" if omitted_count > 0 else listed


class _AnyValue(str):
    """A stand-in for an unknown value, on which any path such as `version.config.a` works.

    Looking up a key or an item, or calling it, returns the same string. Iterating over it yields
    nothing.
    """

    __slots__ = ()

    def __getitem__(self, _: object) -> "_AnyValue":
        return self

    def __call__(self, *_: object, **__: object) -> "_AnyValue":
        return self

    def __iter__(self) -> Iterator[str]:
        return iter(())


class _LeadingDotExtension(Extension):
    """Reads `{{ .version.tag }}` as `{{ version.tag }}`."""

    def filter_stream(self, stream: TokenStream) -> Iterator[Token]:
        """Drop each dot that starts a variable, and keep those that look up a key, as in `a.b`."""
        previous_type = None
        follows_operand = False
        for token in stream:
            follows_dot = previous_type == "dot"
            precedes_name = stream.current.type == "name"  # `current` is already the next token
            if token.type == "dot" and precedes_name and not follows_operand and not follows_dot:
                continue

            # In `config.if.a`, `if` is a key and not a keyword.
            is_keyword = token.type == "name" and token.value in _KEYWORDS and not follows_dot
            follows_operand = token.type in _OPERANDS and not is_keyword
            previous_type = token.type
            yield token


class _Environment(ImmutableSandboxedEnvironment):
    """Looks for keys of a map before its methods: `config.items` is the key `items`."""

    def getattr(self, obj: Any, attribute: str) -> Any:
        if isinstance(obj, _AnyValue) or (isinstance(obj, dict) and attribute in obj):
            return obj[attribute]
        return super().getattr(obj, attribute)

    def getitem(self, obj: Any, argument: Any) -> Any:
        if isinstance(obj, dict):
            # Unlike Jinja, never fall back to a method: `config["items"]` may be undefined.
            is_hashable = argument.__hash__ is not None
            exists = is_hashable and argument in obj
            return obj[argument] if exists else self.undefined(obj=obj, name=argument)
        return super().getitem(obj, argument)


def _format_value(value: Any) -> Any:
    """Format a value inside a string: a string as it is, null as "", anything else as JSON."""
    if isinstance(value, (str, Undefined)):
        return value
    if value is None:
        return ""
    return json.dumps(_convert_to_json(value), ensure_ascii=False, allow_nan=False)


def _convert_to_json(value: Any) -> Any:
    """Convert `value` to JSON types. Raises TypeError if it has no JSON form, like a function."""
    if isinstance(value, Undefined):
        str(value)  # raises UndefinedError
    if value is None or isinstance(value, (bool, int, float)):
        return value
    if isinstance(value, str):
        return str(value)
    if isinstance(value, Mapping):
        return {str(key): _convert_to_json(item) for key, item in value.items()}
    if isinstance(value, (list, tuple, Iterator)):
        items = list(islice(value, _MAX_ITEMS + 1))
        if len(items) > _MAX_ITEMS:
            raise TypeError(f"the list has more than {_MAX_ITEMS:,} items")
        return [_convert_to_json(item) for item in items]
    raise TypeError(f"the result is a {type(value).__name__}, not a value")


def _make_environment() -> _Environment:
    environment = _Environment(
        undefined=_Undefined,
        finalize=_format_value,
        extensions=[_LeadingDotExtension],
        keep_trailing_newline=True,
    )
    # The same input must give the same plan, so remove the random functions.
    del environment.globals["lipsum"]
    del environment.filters["random"]
    return environment


_ENVIRONMENT: Final = _make_environment()
_GLOBALS: Final = frozenset(_ENVIRONMENT.globals)
