"""Substitute Flux's variables in the YAML text of an object.

Source: Flux's docs, "Post build variable substitution", and the package `envsubst` of fluxcd/pkg.
That package resembles a shell, but `${A:+b}` and `${A:?b}` set a default, and `${A-b}` is invalid.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from foretell.errors import AgentRejected
from foretell.kubernetes.sources.specs import Placeholder, Variables
from foretell.model.digest import digest
from foretell.text.patterns import matches_glob

_MAX_DEPTH = 20
_MAX_ADDED_BYTES = 2 * 1024**2
"""For all objects of a source. Parsed as a list, text takes up to 50 times its size."""
_MAX_STEPS = 20_000_000
_START = re.compile(r"\$[${]")
_NAME = re.compile(r"#\w++(?=\})|\w++")
_OPERATOR = re.compile(r":[-=?+]|[:=]|[,^]{1,2}|/[/#%]?|##?|%%?|(?=\})")
_DEFAULT_OPERATORS = ("=", ":=", ":-", ":?", ":+")
_WORD = re.compile(r"(?>[^}$]|\$(?!\{))++")
_OFFSET = re.compile(r"(?>[^}:$]|\$(?!\{))++")
_SEARCHED = re.compile(r"(?>\$\$|\\[/\\]|[^/$]|\$(?!\{))++")
_REPLACEMENT = re.compile(r"(?>\$\$|\\[/\\]|[^}$]|\$(?!\{))++")
_ESCAPE = re.compile(r"\$(\$)|\\([/\\])")
_COLONS = re.compile(":++")
_SLASHES = re.compile("/++")
_INTEGER = re.compile(r"[-+]?[0-9]{1,18}")


class InvalidSubstitution(AgentRejected):
    """Flux can't parse a `${…}`."""


@dataclass(frozen=True, slots=True)
class Expansion:
    """Text after the substitution, with its placeholders and the variables that had no value."""

    text: str = field(repr=False)
    placeholders: frozenset[Placeholder] = frozenset()
    unset: frozenset[str] = frozenset()


def _join(parts: Sequence[Expansion]) -> Expansion:
    return Expansion(
        "".join(part.text for part in parts),
        frozenset(item for part in parts for item in part.placeholders),
        frozenset(name for part in parts for name in part.unset),
    )


class Substitution:
    """Substitutes the variables in the objects of one source, and limits the added text.

    `inherited` are the placeholders that the objects may already have. `sources` gets the name of
    each variable that is used, with the objects that hide its value, or with "" if it's known.
    """

    def __init__(self, variables: Variables, inherited: Iterable[Placeholder] = ()) -> None:
        self._variables = variables
        self._inherited = {placeholder.text for placeholder in inherited}
        self._bytes_left, self._steps_left = _MAX_ADDED_BYTES, _MAX_STEPS
        self._text, self._position = "", 0
        self.sources: dict[str, str] = {}

    def expand(self, text: str) -> Expansion:
        """Raises InvalidSubstitution, or AgentRejected if the variables add too much text."""
        parts: list[Expansion] = []
        self._text, self._position = text, 0
        while start := _START.search(text, self._position):
            parts.append(Expansion(text[self._position : start.start()]))
            self._position = start.end()
            if start[0] == "$$":
                parts.append(Expansion("$" if self._variables.is_complete else "$$"))
                continue
            try:
                parts.append(self._read_expression(depth=0))
            except InvalidSubstitution:
                if self._variables.is_complete:
                    raise
                parts.append(Expansion(start[0]))
                self._position = start.end()
        return _join([*parts, Expansion(text[self._position :])])

    def _read(self, pattern: re.Pattern[str], error: str = "bad substitution") -> str:
        if not (match := pattern.match(self._text, self._position)):
            raise InvalidSubstitution(error)
        self._position = match.end()
        return match[0]

    def _is_at(self, text: str) -> bool:
        return self._text.startswith(text, self._position)

    def _read_expression(self, depth: int) -> Expansion:
        """Read from after `${` to after `}`, and return the value."""
        if depth > _MAX_DEPTH:
            raise InvalidSubstitution(f"variables are nested more than {_MAX_DEPTH} levels deep")
        start = self._position - len("${")
        name = self._read(_NAME, "unable to parse variable name")
        operator = self._read(_OPERATOR, "missing closing brace")
        arguments = self._read_arguments(operator, depth)
        if not self._is_at("}"):
            raise InvalidSubstitution("bad substitution")
        self._position += 1
        if name.startswith("#"):
            name, operator = name[1:], "length"
        result = self._evaluate(name, operator, arguments, self._text[start : self._position])
        self._consume(size_bytes=len(result.text))
        # Flux evaluates a default even if it doesn't use it.
        return replace(result, unset=result.unset.union(*(item.unset for item in arguments)))

    def _read_arguments(self, operator: str, depth: int) -> list[Expansion]:
        arguments = []
        if operator in _DEFAULT_OPERATORS:
            while not self._is_at("}"):
                arguments.append(self._read_argument(_WORD, depth))
        elif operator == ":":
            arguments.append(self._read_argument(_OFFSET, depth))
            if not self._is_at("}"):
                self._read(_COLONS)
                arguments.append(self._read_argument(_WORD, depth))
        elif operator.startswith("/"):
            arguments.append(self._read_argument(_SEARCHED, depth))
            self._read(_SLASHES)
            if not self._is_at("}"):
                arguments.append(self._read_argument(_REPLACEMENT, depth))
        elif operator.startswith(("#", "%")):
            arguments.append(self._read_argument(_WORD, depth))
        return arguments

    def _read_argument(self, pattern: re.Pattern[str], depth: int) -> Expansion:
        if self._is_at("${"):
            self._position += len("${")
            return self._read_expression(depth + 1)
        text = self._read(pattern, "unable to parse substitution within function")
        has_escapes = pattern in (_SEARCHED, _REPLACEMENT)
        return Expansion(_ESCAPE.sub(r"\1\2", text) if has_escapes else text)

    def _evaluate(
        self, name: str, operator: str, arguments: Sequence[Expansion], expression: str
    ) -> Expansion:
        variables, has_default = self._variables, operator in _DEFAULT_OPERATORS
        if name not in variables.values and (
            not variables.is_complete or expression in self._inherited
        ):
            return Expansion(expression)
        value, is_unknown = self._look_up(name, has_default)
        texts = [argument.text for argument in arguments]
        if not is_unknown and has_default:
            return value if value.text else _join(arguments)
        if not is_unknown and not operator:
            return value
        hidden = value.placeholders.union(*(argument.placeholders for argument in arguments))
        if not hidden:
            self._consume(steps=_estimate_cost(value.text, operator, texts))
            return replace(value, text=_apply(operator, value.text, texts))
        text = f"${{{name}{operator}{''.join(texts)}}}" if has_default else expression
        self._consume(steps=len(value.text))
        version = digest("expression", value.text, texts, sorted(item.version for item in hidden))
        return Expansion(text, frozenset(replace(x, text=text, version=version) for x in hidden))

    def _look_up(self, name: str, has_default: bool) -> tuple[Expansion, bool]:
        """Return a variable's value, and whether the whole expression must stay as it is."""
        variables = self._variables
        is_set = name in variables.values
        placeholders = variables.placeholders.get(name, ())
        if not is_set:
            placeholders = variables.unreadable + (() if has_default else variables.optional)
        self.sources[name] = self.sources.get(name) or ", ".join(x.source for x in placeholders)
        if name in variables.hidden:
            placeholders = placeholders or (Placeholder("", source=""),)
        is_unknown = bool(placeholders) and (not is_set or name in variables.hidden)
        unset = frozenset(() if is_set or is_unknown else (name,))
        return Expansion(variables.values.get(name, ""), frozenset(placeholders), unset), is_unknown

    def _consume(self, *, size_bytes: int = 0, steps: int = 0) -> None:
        self._bytes_left -= size_bytes
        self._steps_left -= steps
        if min(self._bytes_left, self._steps_left) < 0:
            raise AgentRejected(
                f"the variables expand to more than {_MAX_ADDED_BYTES // 1024**2} MB, or take too "
                "long: use shorter values"
            )


def _estimate_cost(value: str, operator: str, arguments: Sequence[str]) -> int:
    """Return how many characters an operator reads or writes at most."""
    if operator == "//" and len(arguments) == 2:
        return len(value) + value.count(arguments[0]) * len(arguments[1])
    if operator.startswith(("#", "%")):
        return len(value) * (len(value) + len(arguments[0]))
    return len(value)


def _apply(operator: str, value: str, arguments: Sequence[str]) -> str:
    if operator.startswith("#"):
        return _trim_start(value, arguments[0], longest=operator == "##")
    if operator.startswith("%"):
        return _trim_start(value[::-1], arguments[0][::-1], longest=operator == "%%")[::-1]
    if operator.startswith("/"):
        return _replace(operator, value, *arguments)
    if operator == ":":
        return _cut(value, arguments)
    return _CONVERSIONS.get(operator, str)(value)


_CONVERSIONS: Mapping[str, Callable[[str], str]] = {
    "length": lambda value: str(len(value.encode())),
    ",": lambda value: value[:1].lower() + value[1:],
    "^": lambda value: value[:1].upper() + value[1:],
    ",,": str.lower,
    "^^": str.upper,
}


def _trim_start(value: str, glob: str, *, longest: bool) -> str:
    lengths = range(len(value), 0, -1) if longest else range(1, len(value) + 1)
    return value[next((size for size in lengths if matches_glob(value[:size], glob)), 0) :]


def _replace(operator: str, value: str, old: str, new: str | None = None) -> str:
    if operator in ("/", "//"):
        return value.replace(old, new or "", 1 if operator == "/" else -1)
    if new is not None and operator == "/#" and value.startswith(old):
        return new + value.removeprefix(old)
    if new is not None and operator == "/%" and value.endswith(old):
        return value.removesuffix(old) + new
    return value


def _cut(value: str, arguments: Sequence[str]) -> str:
    """Return the bytes at an offset, optionally with a length. Negative ones count from the end."""
    if not all(map(_INTEGER.fullmatch, arguments)):
        return value
    offset, *length = map(int, arguments)
    return value.encode()[offset:][: length[0] if length else None].decode(errors="replace")
