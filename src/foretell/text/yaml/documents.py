"""The limits, results and errors that the YAML and JSON parsers share."""

from typing import Any, NamedTuple

from foretell.frozen import Frozen

MAX_DUPLICATE_KEYS = 100
"""The number of repeated keys that are reported for one document."""
LITERAL_MERGE_KEY = "the key << in quotes"
"""Ambiguous because Go writes `"<<"` back without quotes, so the next tool reads a merge key."""


class YamlLimits(Frozen):
    """Limits on untrusted input.

    Attributes:
        characters: For the whole stream. The API server refuses single objects over 3 MB.
        depth: Levels of nested mappings and lists. Known CRDs have up to 60.
        alias_nodes: The number of values that the aliases of one document may expand to.
        keeps_floats: Whether `2.0` stays a float. Kubernetes reads it as an integer.
    """

    characters: int = 32 * 1024 * 1024
    documents: int = 200_000
    depth: int = 200
    alias_nodes: int = 200_000
    keeps_floats: bool = False


class DuplicateKey(NamedTuple):
    """The path, such as `data.mode`, and the line of a key that is repeated in a mapping."""

    path: str
    line: int


class AmbiguousConstruct(NamedTuple):
    """Syntax that YAML libraries read differently. `construct` is for messages, such as "a tag"."""

    construct: str
    line: int


class ParsedDocument(NamedTuple):
    """One document. All lines count from 0, from the start of the parsed text.

    Attributes:
        value: None if the document is empty.
        ambiguity: The first ambiguous construct. `plain.py` rejects a document that has one.
        is_portable: Whether go-yaml v3 (Kustomize, helmfile) is certain to read the same value as
            v2 (kubectl, Helm). An alias, a repeated key, a date or an unquoted `no` makes it false,
            for example. The document is still accepted, but a Flux directory that contains it must
            be rendered with the real Kustomize.
    """

    value: Any
    line: int
    duplicate_keys: tuple[DuplicateKey, ...] = ()
    ambiguity: AmbiguousConstruct | None = None
    is_portable: bool = True


class ParseError(Exception):
    """Invalid input at `line`, counted from 0. The message must not quote a value of the input."""

    def __init__(self, line: int, message: str) -> None:
        super().__init__(message)
        self.line = line
        self.message = message


class MalformedText(ParseError):
    """The text isn't YAML at all, unlike one that only exceeds a limit, for example."""


class PositionedScalar(str):
    """A scalar with its start and end offsets in the parsed text, including any quotes."""

    __slots__ = ("end", "start")
    start: int
    end: int
