"""Find the previous value of a rotated secret, by the position of its current value.

Only the current value of an environment variable is known, but Terraform's state still has the old
one. It's extracted from the text around it, so that its copies can be masked too:

>>> old = {"command": "run --seat plum7-harbor --replicas 2"}
>>> new = {"command": "run --seat q8Zt1VnR4kLw --replicas 3"}
>>> find_rotated_secrets([(old, new)], {"q8Zt1VnR4kLw"})
{'plum7-harbor'}

Only an attribute's name or a label such as `--seat` identifies a position. A position in a list or
among lines doesn't, so there a removed text counts only if it could be a credential.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple
from urllib.parse import unquote

from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.randomness import is_random
from foretell.secrets.readable import is_ordinary_setting, looks_non_secret
from foretell.secrets.search import SecretIndex, Span, merge_spans
from foretell.secrets.tracing import may_be_credential
from foretell.text.encoded_text import decode_text, gunzip_text
from foretell.text.exact_json import parse_json_container

_Path = tuple[str, ...]

_MAX_DECODED_DEPTH: Final = 32  # a gzip stream can contain itself
# The text up to the end of the nearest word or line: `@db` in `@db:5432`.
_CONTEXT: Final = re.compile(r"[^\w\n]{0,80}(?:\w{1,80}+|\W)")
# `seat ` or `seat="`, but not `serve","` or `value":"`. JSON is compared by field instead.
_LABEL: Final = re.compile(r"""\w++[ \t=:/_-]*+["']?""")
# Splits `--host=db:80` into words, but not `plum7-harbor`.
_WORD_SEPARATOR: Final = re.compile(r"""[\s=:/,"']""")
ELEMENT: Final = "(element)"  # in a path: any element of a list, or any key of a map
_DELIMITERS: Final = frozenset("\"'`,;:=/@?&|<>(){}[]")


class _Position(NamedTuple):
    """A secret, and the text on each side of it up to the end of the nearest word or line."""

    before: str
    secret: str
    after: str


def find_rotated_secrets(changes: Iterable[tuple[Any, Any]], secrets: Collection[str]) -> set[str]:
    """Return the texts that one of `secrets` replaces in the (old, new) pairs of JSON values."""
    if not secrets:
        return set()

    index = SecretIndex(secrets)
    rotated: set[str] = set()
    for old, new in changes:
        if not old or not new or old == new:
            continue
        old_fields = _join_fields(old)
        for path, text in _join_fields(new).items():
            if path in old_fields and (spans := merge_spans(index.find_spans(text))):
                rotated.update(_find_replaced_texts(old_fields[path], text, spans))
                if _is_single_value(path, old_fields[path]) and text.strip() in secrets:
                    rotated.add(old_fields[path].strip())

    rotated |= set(map(unquote, rotated))
    return {text for text in rotated if not is_public_identifier(text)}


def _is_single_value(path: _Path, text: str) -> bool:
    return path[-1:] != (ELEMENT,) and len(text.strip().splitlines()) == 1


def _join_fields(value: Any) -> dict[_Path, str]:
    """Return the text at each path, between newlines.

    The elements of a list become lines of one text, because a rotation reorders a Terraform set.
    """
    fields = defaultdict[_Path, list[str]](list)
    for path, text in list_fields(value):
        fields[path].append(text)
    return {path: "\n".join(["", *texts, ""]) for path, texts in fields.items()}


def list_fields(value: Any, path: _Path = ()) -> Iterator[tuple[_Path, str]]:
    """Yield each key, string and integer, including those inside JSON, base64 and gzip."""
    if isinstance(value, dict):
        for key, child in value.items():
            yield (*path, ELEMENT), key
            yield from list_fields(child, (*path, key))
    elif isinstance(value, list):
        for element in value:
            yield from list_fields(element, (*path, ELEMENT))
    elif value and type(value) in (str, int):
        yield path, str(value)
        if len(path) < _MAX_DECODED_DEPTH:
            yield from list_fields(_decode(str(value)), (*path, "(decoded)"))


def _decode(text: str) -> Any:
    if encoded := decode_text(text):
        return encoded.text
    return parse_json_container(text) or gunzip_text(text)


def _find_replaced_texts(old: str, new: str, spans: Sequence[Span]) -> Iterator[str]:
    """Yield the parts of `old` that are between the same words as a secret's span in `new`."""
    removed = _join_removed_lines(old, new)

    is_ambiguous = False
    for before, secret, after in _find_added_positions(old, new, spans):
        candidates = _find_between(removed, before, after) - _find_between(new, before, after)
        is_unique = len(candidates) == 1 and "\n" not in secret
        if is_unique and _LABEL.fullmatch(before):
            yield from candidates
        else:
            yield from filter(may_be_secret, candidates)
        is_ambiguous |= not is_unique

    if is_ambiguous:
        yield from filter(may_be_secret, _find_removed_words(removed, new, spans))


def _join_removed_lines(old: str, new: str) -> str:
    """Return the lines that only `old` has, between newlines."""
    new_lines = set(new.split("\n"))
    removed_lines = [line for line in old.split("\n") if line not in new_lines]
    return "\n".join(["", *removed_lines, ""])


def _find_added_positions(old: str, new: str, spans: Sequence[Span]) -> set[_Position]:
    """Return the positions of the secrets that `new` has more often than `old`."""
    secrets = {new[start:end] for start, end in spans}
    added = {secret for secret in secrets if new.count(secret) > old.count(secret)}

    reversed_new = new[::-1]  # a regular expression can't match backwards
    positions = set()
    for start, end in spans:
        if new[start:end] in added:
            before = _read_context(reversed_new, len(new) - start)[::-1]
            positions.add(_Position(before, new[start:end], _read_context(new, end)))
    return positions


def _read_context(text: str, start: int) -> str:
    match = _CONTEXT.match(text, start)
    return match[0] if match else "\n"


def _find_between(text: str, before: str, after: str) -> set[str]:
    """Return each part of a line that is between `before` and `after`."""
    matches = set()
    for rest in text.split(before)[1:]:
        match, separator, _ = (rest + before).partition(after)
        if match and separator and "\n" not in match:
            matches.add(match)
    return matches


def _find_removed_words(old: str, new: str, spans: Sequence[Span]) -> set[str]:
    # A delimiter that `new` lacks outside its secrets is probably a part of the old password.
    characters = set(new[spans[-1][1] :])
    position = 0
    for start, end in spans:
        characters.update(new[position:start])
        position = end

    to_spaces = {ord(delimiter): " " for delimiter in _DELIMITERS & characters}
    return set(old.translate(to_spaces).split()) - set(new.translate(to_spaces).split())


def may_be_secret(text: str) -> bool:
    """Return whether a text has a word that could be a credential, unlike a flag or a host."""
    # A generated password can have so many separators that each of its words is short.
    has_mixed_case = text not in (text.lower(), text.upper())
    if has_mixed_case and " " not in text and may_be_credential(text) and is_random(text):
        return not is_ordinary_setting(text)

    words = [word for word in _WORD_SEPARATOR.split(text) if not is_ordinary_setting(word)]
    return any(may_be_credential(word) or not looks_non_secret(word) for word in words)
