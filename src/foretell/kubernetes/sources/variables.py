"""Substitute Flux's `postBuild` variables, such as `${DOMAIN}`, in the YAML text of an object.

A plan can't read some values, and must not show those from a Secret. Such an expression stays in
the text as a *placeholder*. With `APP: web` in a ConfigMap and `DOMAIN` in a Secret:

    host: ${APP}.${DOMAIN}   ->   host: web.${DOMAIN}

The result lists its placeholders, each with a digest that changes with the hidden value.

Mirrors `parseFunc` in parse/parse.go and `evalFunc` in template.go (fluxcd/pkg/envsubst 1.7.1).
The syntax resembles a shell's, but `${A:+b}` and `${A:?b}` set a default, and `${A-b}` is invalid.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.sources.specs import Placeholder, Variables
from foretell.model.digest import digest
from foretell.text.globs import Dialect, matches_glob

_MAX_DEPTH = 20
_MAX_ADDED_BYTES = 2 * 1024**2
"""For all objects of a source. Parsing the result as YAML can take 50 times as much memory."""
_MAX_STEPS = 20_000_000
"""The number of characters that operators may process, for all objects of a source."""
_READABLE_VALUE = Placeholder("", source="")
"""The placeholder for a value that no object hides. `_hide` fills in its text and version."""

_START = re.compile(r"\$[${]")  # an expression, or the escape `$$`
_NAME = re.compile(r"#\w++(?=\})|\w++")  # `APP`, or `#APP` for its length
_OPERATOR = re.compile(
    r"""
    :[-=?+] | =      # a default: ${A:-web}
    | :              # a substring: ${A:0:7}
    | [,^]{1,2}      # lowercase or uppercase: ${A^^}
    | /[/\#%]?       # a replacement: ${A//old/new}
    | \#\#? | %%?    # without a prefix or suffix: ${A%.com}
    | (?=\})         # none: ${A}
    """,
    re.VERBOSE,
)
_DEFAULT_OPERATORS = ("=", ":=", ":-", ":?", ":+")

_LENGTH = "length"
"""The operator of `${#NAME}`. It needs a name, because `#` is that of `${NAME#prefix}`."""
_INTEGER = re.compile(r"[-+]?[0-9]{1,18}")
_CONVERSIONS: Mapping[str, Callable[[str], str]] = {
    _LENGTH: lambda value: str(len(value.encode())),
    ",": lambda value: value[:1].lower() + value[1:],
    "^": lambda value: value[:1].upper() + value[1:],
    ",,": str.lower,
    "^^": str.upper,
}


def _compile_argument(*, ends_at: str, has_escapes: bool = False) -> re.Pattern[str]:
    """Match an argument's literal text, up to one of the characters `ends_at` or a nested `${`."""
    escapes = r"\$\$|\\[/\\]|" if has_escapes else ""
    plain_dollar = r"\$(?!\{)"
    return re.compile(f"(?>{escapes}[^{ends_at}$]|{plain_dollar})++")


_WORD = _compile_argument(ends_at="}")
_OFFSET = _compile_argument(ends_at="}:")
_SEARCHED = _compile_argument(ends_at="/", has_escapes=True)  # `old` in `${A/old/new}`
_REPLACEMENT = _compile_argument(ends_at="}", has_escapes=True)

_ESCAPE = re.compile(r"\$(\$)|\\([/\\])")  # `$$`, `\/` or `\\`
_COLONS = re.compile(":++")
_SLASHES = re.compile("/++")


class InvalidSubstitution(AgentRejected):
    """Flux can't parse a `${…}`."""


class Expansion(Frozen):
    """Text after the substitution, with its placeholders and the variables that had no value."""

    text: NoRepr[str]
    placeholders: frozenset[Placeholder] = frozenset()
    unset: frozenset[str] = frozenset()


class _Expression(Frozen):
    """One `${…}`, whose `text` is as written, and whose `arguments` are already expanded."""

    text: NoRepr[str]
    name: str
    operator: str
    arguments: Sequence[Expansion]

    @property
    def has_default(self) -> bool:
        return self.operator in _DEFAULT_OPERATORS

    @property
    def is_transformation(self) -> bool:
        return bool(self.operator) and not self.has_default


class Substitution:
    """Substitutes the variables in all objects of one source, within shared size and work limits.

    Args:
        inherited: The placeholders that a parent Kustomization's substitution has left in the
            objects. They look like variables, but must not be reported as unset.

    Attributes:
        sources: For each variable used so far, the titles of the objects that hide its value, such
            as `Secret/shop/vars`. The text is empty if there are none.
    """

    def __init__(self, variables: Variables, inherited: Iterable[Placeholder] = ()) -> None:
        self._variables = variables
        self._inherited = {placeholder.text for placeholder in inherited}
        self._bytes_left = _MAX_ADDED_BYTES
        self._steps_left = _MAX_STEPS
        self.sources: dict[str, str] = {}

    def expand(self, text: str) -> Expansion:
        """Substitute a text. Raises InvalidSubstitution, or AgentRejected above a limit."""
        # Unlike Flux, the config's `substitute` leaves `$$` and invalid expressions as they are.
        pieces: list[Expansion] = []
        position = 0
        while start := _START.search(text, position):
            pieces.append(Expansion(text[position : start.start()]))
            position = start.end()
            if start[0] == "$$":
                pieces.append(Expansion("$" if self._variables.is_flux else "$$"))
                continue

            parser = _Parser(text, position, self._expand_expression)
            try:
                pieces.append(parser.read_expression(depth=0))
                position = parser.position
            except InvalidSubstitution:
                if self._variables.is_flux:
                    raise
                pieces.append(Expansion("${"))
        return _join([*pieces, Expansion(text[position:])])

    def _expand_expression(self, expression: _Expression) -> Expansion:
        if self._is_left_alone(expression):
            result = Expansion(expression.text)
        else:
            placeholders = self._find_placeholders(expression)
            # Keep the first nonempty entry: `${A:-web}` ignores optional objects, unlike `${A}`.
            if not self.sources.get(expression.name):
                titles = (str(placeholder.source) for placeholder in placeholders)
                self.sources[expression.name] = ", ".join(titles)
            result = self._evaluate(expression, placeholders)

        self._consume(size_bytes=len(result.text))
        # Flux evaluates even an unused default, so `${APP:-${X}}` fails if X isn't set.
        unset = result.unset.union(*(argument.unset for argument in expression.arguments))
        return replace(result, unset=unset)

    def _is_left_alone(self, expression: _Expression) -> bool:
        if expression.name in self._variables.values:
            return False
        # The config's `substitute` leaves other variables alone. A parent's placeholder stays too.
        return not self._variables.is_flux or expression.text in self._inherited

    def _evaluate(
        self, expression: _Expression, placeholders: tuple[Placeholder, ...]
    ) -> Expansion:
        name = expression.name
        is_set = name in self._variables.values
        value = self._variables.values.get(name, "")
        if name in self._variables.hidden:
            return self._hide(expression, value, placeholders or (_READABLE_VALUE,))

        may_be_set_in_cluster = bool(placeholders) and not is_set
        # A value with placeholders, such as `web.${DOMAIN}`, can be inserted but not transformed.
        transforms_placeholder = expression.is_transformation and (
            placeholders or any(argument.placeholders for argument in expression.arguments)
        )
        if may_be_set_in_cluster or transforms_placeholder:
            return self._hide(expression, value, placeholders)

        if expression.has_default and not value:
            return _join(expression.arguments)
        unset = frozenset(() if is_set or self._variables.allows_unset else (name,))
        if not expression.is_transformation:
            return Expansion(value, frozenset(placeholders), unset)

        arguments = [argument.text for argument in expression.arguments]
        self._consume(steps=_estimate_cost(value, expression.operator, arguments))
        return Expansion(_apply_operator(expression.operator, value, arguments), unset=unset)

    def _find_placeholders(self, expression: _Expression) -> tuple[Placeholder, ...]:
        """Return the placeholders in a variable's value, or those of objects that may define it."""
        variables = self._variables
        if expression.name in variables.values:
            return variables.placeholders.get(expression.name, ())
        if expression.has_default:  # optional objects probably don't exist, so the default wins
            return variables.unreadable
        return variables.unreadable + variables.optional

    def _hide(
        self, expression: _Expression, value: str, placeholders: Iterable[Placeholder]
    ) -> Expansion:
        """Turn a whole expression into a placeholder, whose version covers all of its inputs."""
        self._consume(steps=len(value))
        arguments = [argument.text for argument in expression.arguments]
        text = expression.text
        if expression.has_default:  # show the expanded default: `${X:-${APP}}` becomes `${X:-web}`
            text = "${" + expression.name + expression.operator + "".join(arguments) + "}"

        hidden = set(placeholders).union(
            *(argument.placeholders for argument in expression.arguments)
        )
        versions = sorted(placeholder.version for placeholder in hidden)
        version = digest("expression", value, arguments, versions)
        updated = (replace(placeholder, text=text, version=version) for placeholder in hidden)
        return Expansion(text, frozenset(updated))

    def _consume(self, *, size_bytes: int = 0, steps: int = 0) -> None:
        self._bytes_left -= size_bytes
        self._steps_left -= steps
        if min(self._bytes_left, self._steps_left) < 0:
            raise AgentRejected(
                f"the variables expand to more than {_MAX_ADDED_BYTES // 1024**2} MiB, or take too "
                "long: use shorter values"
            )


class _Parser:
    """Reads one `${…}`, and calls `expand` for each expression in it, from the inside out."""

    def __init__(
        self, text: str, position: int, expand: Callable[[_Expression], Expansion]
    ) -> None:
        self._text = text
        self.position = position
        self._expand = expand

    def read_expression(self, depth: int) -> Expansion:
        """Read from after `${` to after `}`, and return the value."""
        if depth > _MAX_DEPTH:
            raise InvalidSubstitution(
                f"variables are nested more than {_MAX_DEPTH} levels deep: flatten them"
            )

        start = self.position - len("${")
        name = self._read(_NAME, "unable to parse variable name")
        operator = self._read(_OPERATOR, "missing closing brace")
        arguments = self._read_arguments(operator, depth)
        if not self._is_at("}"):
            raise InvalidSubstitution("bad substitution")
        self.position += 1

        if name.startswith("#"):
            name = name.removeprefix("#")
            operator = _LENGTH
        text = self._text[start : self.position]
        return self._expand(_Expression(text, name, operator, arguments))

    def _read_arguments(self, operator: str, depth: int) -> list[Expansion]:
        arguments = []
        if operator in _DEFAULT_OPERATORS:  # ${NAME:-default}
            while not self._is_at("}"):
                arguments.append(self._read_argument(_WORD, depth))
        elif operator == ":":  # ${NAME:offset:length}
            arguments.append(self._read_argument(_OFFSET, depth))
            if not self._is_at("}"):
                self._read(_COLONS)
                arguments.append(self._read_argument(_WORD, depth))
        elif operator.startswith("/"):  # ${NAME/searched/replacement}
            arguments.append(self._read_argument(_SEARCHED, depth))
            self._read(_SLASHES)
            if not self._is_at("}"):
                arguments.append(self._read_argument(_REPLACEMENT, depth))
        elif operator.startswith(("#", "%")):  # ${NAME#prefix}, ${NAME%suffix}
            arguments.append(self._read_argument(_WORD, depth))
        return arguments

    def _read_argument(self, pattern: re.Pattern[str], depth: int) -> Expansion:
        if self._is_at("${"):
            self.position += len("${")
            return self.read_expression(depth + 1)
        text = self._read(pattern, "unable to parse substitution within function")
        has_escapes = pattern in (_SEARCHED, _REPLACEMENT)
        return Expansion(_ESCAPE.sub(r"\1\2", text) if has_escapes else text)

    def _read(self, pattern: re.Pattern[str], error: str = "bad substitution") -> str:
        if not (match := pattern.match(self._text, self.position)):
            raise InvalidSubstitution(error)
        self.position = match.end()
        return match[0]

    def _is_at(self, text: str) -> bool:
        return self._text.startswith(text, self.position)


def _join(pieces: Sequence[Expansion]) -> Expansion:
    return Expansion(
        "".join(piece.text for piece in pieces),
        frozenset(placeholder for piece in pieces for placeholder in piece.placeholders),
        frozenset(name for piece in pieces for name in piece.unset),
    )


def _apply_operator(operator: str, value: str, arguments: Sequence[str]) -> str:
    """Return the result of an operator. `Substitution` handles defaults, such as `:-`, itself.

    Mirrors `lookupFunc` in template.go, and the functions in funcs.go (fluxcd/pkg/envsubst 1.7.1).

    >>> _apply_operator("%", "web.tar.gz", [".*"])  # ${FILE%.*}
    'web.tar'
    >>> _apply_operator("//", "eu-west-1", ["-", "_"])  # ${ZONE//-/_}
    'eu_west_1'
    """
    if operator.startswith("#"):
        return _trim_start(value, arguments[0], longest=operator == "##")
    if operator.startswith("%"):
        # Like Flux, trim a suffix by reversing both the value and the pattern.
        return _trim_start(value[::-1], arguments[0][::-1], longest=operator == "%%")[::-1]
    if operator.startswith("/"):
        return _replace(operator, value, *arguments)
    if operator == ":":
        return _substring(value, arguments)
    return _CONVERSIONS.get(operator, str)(value)


def _estimate_cost(value: str, operator: str, arguments: Sequence[str]) -> int:
    """Return how many characters an operator reads or writes at most."""
    if operator == "//" and len(arguments) == 2:
        old, new = arguments
        return len(value) + value.count(old) * len(new)
    if operator.startswith(("#", "%")):
        cost_per_prefix = len(value) + len(arguments[0])
        return len(value) * cost_per_prefix
    return len(value)


def _trim_start(value: str, glob: str, *, longest: bool) -> str:
    lengths = range(len(value), 0, -1) if longest else range(1, len(value) + 1)
    for length in lengths:
        if matches_glob(value[:length], glob, Dialect.ENVSUBST):
            return value[length:]
    return value


def _replace(operator: str, value: str, old: str, new: str | None = None) -> str:
    """Replace the first match (`/`), all matches (`//`), a prefix (`/#`) or a suffix (`/%`)."""
    if operator in ("/", "//"):
        return value.replace(old, new or "", 1 if operator == "/" else -1)
    if new is None:  # in Flux, `${NAME/#prefix/}` removes nothing
        return value
    if operator == "/#" and value.startswith(old):
        return new + value.removeprefix(old)
    if operator == "/%" and value.endswith(old):
        return value.removesuffix(old) + new
    return value


def _substring(value: str, arguments: Sequence[str]) -> str:
    """Return the bytes at an offset, optionally with a length. Negative ones count from the end."""
    if not all(map(_INTEGER.fullmatch, arguments)):
        return value
    offset = int(arguments[0])
    length = int(arguments[1]) if len(arguments) > 1 else None
    return value.encode()[offset:][:length].decode(errors="replace")
