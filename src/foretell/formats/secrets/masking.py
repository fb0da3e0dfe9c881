"""Collect the secrets of a plan from all its documents, then mask them in every output."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import Any, Final
from urllib.parse import unquote

from foretell.domain.errors import InvalidRequest
from foretell.formats.align import align
from foretell.formats.encoded_text import decode_text, unpack_text
from foretell.formats.exact_json import dumps, format_number, is_same_value, parse_embedded
from foretell.formats.secrets.marks import PUBLIC, Mark, get_member_mark, get_member_marks
from foretell.formats.secrets.names import DEFAULT_NAMES, Inside, Names, is_descriptive
from foretell.formats.secrets.search import KnownSecrets, Span, merge_spans
from foretell.formats.secrets.structure import parse_members
from foretell.formats.secrets.text import (
    find_credentials,
    find_named_values,
    find_secret_arguments,
)
from foretell.formats.secrets.values import (
    MIN_SECRET_LENGTH,
    find_random_words,
    is_common,
    is_field_name,
    is_identifier,
    is_name,
    is_object_name,
    is_readable_name,
    is_reference,
)

MASK: Final = "***"
"""Stands for a secret part of a text."""
HIDDEN: Final = "(sensitive value)"
"""Stands for a whole value."""
HIDDEN_CHANGED: Final = "(sensitive value, changed)"
HIDDEN_NOTE: Final = re.compile(r"\(sensitive value(?:[,:]? [a-z0-9 ]+)?\)")
"""Matches each text that stands for a whole value."""
_CHANGED_PART: Final = " (sensitive part changed)"

_PLAIN: Final = (int, bool, type(None))
_ORDINARY: Final = (Inside.NOTHING, Inside.USER_NAMED)
_ATTRIBUTE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_NAME_GAP = re.compile(r"([-_./])")
_MAX_NAME_PARTS: Final = 8
_GAP = re.compile(r"[\s:]")
_LOGIN = re.compile(r"[\w.@+-]+:(?!//)(\S+)")
"""`user:password`, as in the `auth` of a registry."""
_MIN_NUMBER_LENGTH: Final = 4
"""A shorter number below a secret name is a setting."""


class Secrets:
    """The secrets of one plan.

    First pass everything that the plan contains to `collect`, then mask it. A value that is secret
    in one place is masked everywhere, also if it is encoded. Only values that are in every text,
    such as `true`, are masked in place only.

    `values` are secrets from elsewhere, such as references of the configuration. `patterns` are
    regular expressions for further secrets.
    """

    def __init__(
        self,
        names: Names = DEFAULT_NAMES,
        values: Iterable[str] = (),
        patterns: Iterable[str] = (),
    ) -> None:
        self.names = names
        self._patterns = [_compile_pattern(pattern) for pattern in patterns]
        self._known = {
            value for value in map(str.strip, values) if not is_common(value, has_secret_name=True)
        }
        self._object_names: set[str] = set()
        # Keys and texts repeat often, so each is read once.
        self._ordinary_keys: dict[tuple[str, ...], bool] = {}
        self._collected: set[tuple[str, Inside, str]] = set()
        self._spans_by_text: dict[str, tuple[Span, ...]] = {}
        self._masked: dict[str, str] = {}
        self._masked_keys: dict[tuple[str, ...], tuple[str, ...]] = {}

    def __repr__(self) -> str:
        return f"Secrets({len(self._known)} values)"

    def list_values(self) -> frozenset[str]:
        """Return the values that are masked everywhere, for `KindResult.secrets`."""
        return frozenset(self._known)

    # Collect

    def add_object_names(self, names: Iterable[Any]) -> None:
        """Keep the names of objects readable, unless they look random.

        Call it before `collect`: a secret document may contain them too.
        """
        self._object_names.update(name for name in names if isinstance(name, str))
        self.__dict__.pop("_name_parts", None)

    @cached_property
    def _name_parts(self) -> set[str]:
        return {part for name in self._object_names for part in _list_name_parts(name)}

    def collect(self, value: Any, mark: Mark = None, *, inside: Inside = Inside.NOTHING) -> None:
        """Remember the secrets in a value."""
        self._collect(value, mark, inside, "")

    def _collect(self, value: Any, mark: Mark, inside: Inside, name: str) -> None:
        if mark is PUBLIC:
            return
        if mark is True:
            inside, mark = Inside.MARKED, None
        if type(value) is dict:
            self._collect_members(value, mark, inside)
        elif type(value) is list:
            arguments = find_secret_arguments(value, self.names)
            for index, item in enumerate(value):
                where = Inside.NAMED if index in arguments else inside
                self._collect(item, get_member_mark(mark, index) if mark else mark, where, name)
        elif type(value) is str and len(value) >= MIN_SECRET_LENGTH:
            self._collect_text(value, inside, name)

    def _collect_members(self, holder: dict[str, Any], mark: Mark, inside: Inside) -> None:
        secret, marks = self._find_secret_members(holder, inside), get_member_marks(mark, holder)
        for key, item in holder.items():
            if type(item) in _PLAIN:
                continue
            if key in marks or key in secret or type(item) is not str:
                self._collect(item, marks.get(key), secret.get(key, Inside.NOTHING), key)
            elif item not in self._spans_by_text and len(item) >= MIN_SECRET_LENGTH:
                self._collect_from_text(item)
        if inside is Inside.MARKED:
            for key in holder:  # a key of a marked map may be a secret too
                if not (_ATTRIBUTE.fullmatch(key) or self._is_public(key, "")):
                    self._add(key)

    def _find_secret_members(self, holder: dict[str, Any], inside: Inside) -> dict[str, Inside]:
        if inside is Inside.NOTHING:
            keys = tuple(holder)
            if (is_ordinary := self._ordinary_keys.get(keys)) is None:
                is_ordinary = self._ordinary_keys[keys] = self.names.are_ordinary(keys)
            if is_ordinary:
                return {}
        return self.names.find_secret_members(holder, inside)

    def _collect_text(self, text: str, inside: Inside, name: str) -> None:
        if (text, inside, name) in self._collected:
            return
        self._collected.add((text, inside, name))
        self._collect_from_text(text)
        if inside not in (Inside.NOTHING, Inside.COPY) and not self._is_known_object_name(text):
            self._collect_secret(text, inside, name)

    def _collect_secret(self, text: str, inside: Inside, name: str) -> None:
        """Remember a secret text, and the secret members if it's a document."""
        if (encoded := decode_text(text)) is not None:
            if is_common(encoded.text):
                self._add(text)
            text = encoded.text
        text = text.strip()
        has_secret_name = self.names.is_secret(name) or (inside is Inside.NAMED and name == "value")
        is_named = has_secret_name or inside is Inside.NAMED
        if is_common(text, has_secret_name=has_secret_name):
            return
        if (members := parse_members(text)) is not None:
            self._collect(members, None, Inside.SECRET, name)
            # A URL or a line of a document may be harmless, so only their members count.
            if is_named or _is_one_value(text):
                self._add(text)
        elif is_named or not self._is_public(text, name):
            self._add(text, has_secret_name=has_secret_name)
            for word in _find_tokens_in_line(text):
                self._add(word)

    def _is_known_object_name(self, text: str) -> bool:
        return text in self._object_names and is_name(text)

    def _is_public(self, text: str, name: str) -> bool:
        """Return whether a secret value is a name, which stays readable elsewhere."""
        if is_identifier(text):
            return True
        if is_descriptive(name) and (text in self._object_names or is_readable_name(text)):
            return True
        return is_object_name(text) and text in self._name_parts

    def _collect_from_text(self, text: str) -> None:
        """Remember the parts of a text that are secret by their name or format."""
        if (inner := parse_embedded(text)) is not None:
            self._collect(inner, None, Inside.NOTHING, "")
            return
        if (encoded := decode_text(text)) is not None:
            self._collect_from_text(encoded.text)
            if login := _LOGIN.fullmatch(encoded.text):
                self._add(login[1])
            return
        for start, end in self._find(text):
            secret = text[start:end].strip("\"'")
            if (encoded := decode_text(secret)) is not None:
                secret = encoded.text
            self._add(secret, has_secret_name=True)
            for word in _find_tokens_in_line(secret):
                self._add(word)
            if secret.count("\n") <= 1:  # the password after `user:`, `Bearer ` or `|`
                self._add(_GAP.split(secret)[-1])

    def _add(self, secret: str, *, has_secret_name: bool = False) -> None:
        """Mask a value everywhere, unless it's common or the name of an object."""
        if secret in self._known or self._is_known_object_name(secret):
            return
        if not is_common(secret, has_secret_name=has_secret_name):
            self._known |= {secret, unquote(secret)}
            self.__dict__.pop("_known_secrets", None)
            self._masked.clear()
            self._masked_keys.clear()

    # Mask

    @cached_property
    def _known_secrets(self) -> KnownSecrets:
        return KnownSecrets(self._known)

    def mask_text(self, text: str) -> str:
        """Return a message with `***` in place of each known secret, token and URL's password.

        Names don't count: `token: expected a text` contains no secret.
        """
        return _mask_spans(
            text, merge_spans([*find_credentials(text, self.names), *self._search(text)])
        )

    def mask_title(self, text: str) -> str:
        """Return a text that names objects, with `***` only for secrets that look random."""
        spans = merge_spans(self._search(text))
        return _mask_spans(text, [span for span in spans if not is_object_name(text[slice(*span)])])

    def find_spans(self, text: str) -> list[Span]:
        """Return where secrets are, in order and without overlaps."""
        return merge_spans([*self._find(text), *self._search(text)])

    def _search(self, text: str) -> Iterator[Span]:
        """Yield where known secrets are, and what the patterns match."""
        yield from self._known_secrets.find_spans(text)
        for pattern in self._patterns:
            yield from (match.span() for match in pattern.finditer(text))

    def _find(self, text: str) -> tuple[Span, ...]:
        """Return the parts that are secret by their name or format."""
        spans = self._spans_by_text.get(text)
        if spans is None:
            spans = (*find_named_values(text, self.names), *find_credentials(text, self.names))
            self._spans_by_text[text] = spans
        return spans

    def mask_value(self, value: Any, mark: Mark = None, *, inside: Inside = Inside.NOTHING) -> Any:
        """Return a document with all secrets masked. It's the same object if it has none."""
        if value is None or mark is PUBLIC:
            return value
        if mark is True:
            return HIDDEN
        if type(value) is str:
            return self._mask_string(value, inside)
        if type(value) is dict:
            return self._mask_members(value, mark, inside)
        if type(value) is list:
            arguments = find_secret_arguments(value, self.names)
            items = [
                self.mask_value(
                    item,
                    get_member_mark(mark, index) if mark else mark,
                    inside=Inside.NAMED if index in arguments else inside,
                )
                for index, item in enumerate(value)
            ]
            is_same = all(new is item for new, item in zip(items, value, strict=True))
            return value if is_same else items
        return HIDDEN if self._is_secret_number(value, inside) else value

    def _mask_members(self, holder: dict[str, Any], mark: Mark, inside: Inside) -> dict[str, Any]:
        secret, marks = self._find_secret_members(holder, inside), get_member_marks(mark, holder)
        changed = {}
        for key, item in holder.items():
            if key in marks or key in secret:
                new = self.mask_value(item, marks.get(key), inside=secret.get(key, Inside.NOTHING))
            elif type(item) is str:
                new = self._mask_string(item, Inside.NOTHING)
            elif type(item) in _PLAIN and not self._patterns:
                continue
            else:
                new = self.mask_value(item)
            if new is not item:
                changed[key] = new
        keys = tuple(holder)
        if (masked_keys := self._masked_keys.get(keys)) is None:
            masked_keys = self._masked_keys[keys] = tuple(self._mask_keys(keys))
        if not changed and masked_keys == keys:
            return holder
        return dict(zip(masked_keys, (holder | changed).values(), strict=True))

    def _mask_keys(self, keys: Iterable[str]) -> Iterator[str]:
        """Yield the masked keys, and number those that become equal: `***`, `*** (2)`."""
        copies: Counter[str] = Counter()
        for key in map(self.mask_key, keys):
            copies[key] += 1
            yield key if copies[key] == 1 else f"{key} ({copies[key]})"

    def mask_key(self, name: str) -> str:
        """Return the masked name of a member. Names such as `resource_changes` stay."""
        if is_field_name(name):
            return name
        masked = self._mask_string(name, Inside.NOTHING)
        return MASK if masked == HIDDEN else masked

    def _is_secret_number(self, value: Any, inside: Inside) -> bool:
        """Return whether a number or boolean is secret."""
        if inside is Inside.SECRET:
            return True
        if inside is not Inside.NAMED and not self._patterns:
            return False
        text = format_number(value)
        is_setting = isinstance(value, bool) or len(text) < _MIN_NUMBER_LENGTH
        return (inside is Inside.NAMED and not is_setting) or self._matches_pattern(text)

    def _matches_pattern(self, text: str) -> bool:
        return any(pattern.search(text) for pattern in self._patterns)

    def _mask_string(self, text: str, inside: Inside) -> str:
        if inside is Inside.COPY and _has_kind(parse_embedded(text)):
            inside = Inside.NOTHING  # the copy of a Secret has the kind too
        if inside not in _ORDINARY and not (inside is Inside.NAMED and is_reference(text)):
            return HIDDEN
        if len(text) < MIN_SECRET_LENGTH and not self._patterns:
            return text
        if (masked := self._masked.get(text)) is None:
            masked = self._masked[text] = self._mask_content(text)
        # Return the same object, because callers check for changes with `is`.
        return text if masked == text else masked

    def _mask_content(self, text: str) -> str:
        if (inner := parse_embedded(text)) is not None:
            masked = self.mask_value(inner)
            return text if masked is inner else dumps(masked)
        if (encoded := decode_text(text)) is not None:
            plain = self._mask_string(encoded.text, Inside.NOTHING)
            if plain is not encoded.text:
                is_hidden = plain == HIDDEN or not _is_document(plain)
                return HIDDEN if is_hidden else encoded.encode(plain)
        if (unpacked := unpack_text(text)) and self.find_spans(unpacked):
            return HIDDEN
        masked = _mask_spans(text, self.find_spans(text))
        return HIDDEN if masked == MASK else masked

    # Show that a secret changed

    def note_changes(self, before: Any, after: Any, masked_before: Any, masked_after: Any) -> Any:
        """Return `masked_after` with a note at each secret that isn't the same as before.

        `masked_before` and `masked_after` are the masked `before` and `after`.
        """
        if masked_after is after or is_same_value(before, after):
            return masked_after
        if masked_after == HIDDEN:
            return _describe_change(before, after) if masked_before == HIDDEN else masked_after
        match before, after, masked_before, masked_after:
            case dict(), dict(), dict(), dict():
                old = dict(zip(before, masked_before.values(), strict=True))
                return {
                    masked_key: self.note_changes(before[key], item, old[key], masked)
                    if key in before
                    else masked
                    for (key, item), (masked_key, masked) in zip(
                        after.items(), masked_after.items(), strict=True
                    )
                }
            case list(), list(), list(), list():
                return self._note_list_changes(before, after, masked_before, masked_after)
            case str(), str(), str(), str():
                return self._note_text_changes(before, after, masked_before, masked_after)
            case _:
                return masked_after

    def _note_list_changes(
        self, before: list[Any], after: list[Any], masked_before: list[Any], masked_after: list[Any]
    ) -> list[Any]:
        if masked_before == masked_after:  # secrets may have changed places
            return list(map(self.note_changes, before, after, masked_before, masked_after))
        items, pairs = list(masked_after), align(before, after)
        removed = [i for i, j in pairs if j is None]
        added = [j for i, j in pairs if i is None]
        for i, j in (*pairs, *zip(removed, added, strict=False)):
            if i is not None and j is not None:
                items[j] = self.note_changes(before[i], after[j], masked_before[i], masked_after[j])
        return items

    def _note_text_changes(
        self, before: str, after: str, masked_before: str, masked_after: str
    ) -> str:
        inner = [parse_embedded(text) for text in (before, after, masked_before, masked_after)]
        if None not in inner:
            return dumps(self.note_changes(*inner))
        encoded = [
            text
            for side in (before, after, masked_before, masked_after)
            if (text := decode_text(side))
        ]
        if len(encoded) == 4:
            return encoded[-1].encode(self._note_text_changes(*(side.text for side in encoded)))
        lines = (
            _mask_lines(before, self.find_spans(before)),
            _mask_lines(after, self.find_spans(after)),
        )
        return "\n".join(_note_lines(*lines))


def mask_credentials(text: str) -> str:
    """Return a message with `***` in place of tokens, private keys, and passwords of URLs."""
    return _mask_spans(text, merge_spans(find_credentials(text, DEFAULT_NAMES)))


def _compile_pattern(pattern: str) -> re.Pattern[str]:
    try:
        return re.compile(pattern)
    except re.error as error:
        raise InvalidRequest(
            f"mask pattern {pattern!r} is not a regular expression: {error}"
        ) from None


def _list_name_parts(name: str) -> Iterator[str]:
    """Yield each run of words in a name: `a`, `a-b` and `b` of `a-b`."""
    pieces = _NAME_GAP.split(name, _MAX_NAME_PARTS)
    for start in range(0, len(pieces), 2):
        yield from ("".join(pieces[start : end + 1]) for end in range(start, len(pieces), 2))


def _find_tokens_in_line(secret: str) -> list[str]:
    """Return the random words of a secret of one line, such as `Bearer …` or `user/…@host`."""
    return find_random_words(secret) if _is_one_value(secret) else []


def _is_one_value(text: str) -> bool:
    return "\n" not in text and "://" not in text


def _has_kind(value: Any) -> bool:
    return isinstance(value, dict) and "kind" in value


def _is_document(text: str) -> bool:
    """Return whether a text has readable parts beside its secrets."""
    return text.startswith(("{", "[")) or any(map(str.isspace, text))


def _describe_change(before: Any, after: Any) -> str:
    """Return the note for a secret that changed. For lists, it says how many elements change."""
    if not (isinstance(before, list) and isinstance(after, list)):
        return HIDDEN_CHANGED
    total = max(len(before), len(after))
    equal = sum(
        i is not None and j is not None and is_same_value(before[i], after[j])
        for i, j in align(before, after)
    )
    return f"(sensitive value: {total - equal} of {total} elements changed)"


def _mask_spans(text: str, spans: Sequence[Span]) -> str:
    return "\n".join(line for _, line in _mask_lines(text, spans)) if spans else text


def _mask_lines(text: str, spans: Sequence[Span]) -> list[tuple[str, str]]:
    """Return each line as it was and masked. A secret of several lines belongs to its first."""
    lines: list[tuple[str, str]] = []
    line_start = done = 0
    masked = ""
    for start, end in [*spans, (len(text), len(text))]:
        while (newline := text.find("\n", done, start)) >= 0:
            lines.append((text[line_start:newline], masked + text[done:newline]))
            line_start, done, masked = newline + 1, newline + 1, ""
        masked += text[done:start] + (MASK if end > start else "")
        done = end
    return [*lines, (text[line_start:], masked)]


def _note_lines(
    before: Sequence[tuple[str, str]], after: Sequence[tuple[str, str]]
) -> Iterator[str]:
    """Yield the masked lines of the new side. A note says where only the secret differs."""
    old = set(before)
    old_masked = {masked for _, masked in before}
    looks_equal = [masked for _, masked in before] == [masked for _, masked in after]
    for index, (line, masked) in enumerate(after):
        if looks_equal:  # secrets may have changed places
            is_changed = line != before[index][0]
        else:
            is_changed = line != masked and masked in old_masked and (line, masked) not in old
        yield masked + _CHANGED_PART if is_changed else masked
