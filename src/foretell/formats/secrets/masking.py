"""Collect the secrets of a target from all its documents, then mask them in every output."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import Any, Final
from urllib.parse import unquote

from foretell.domain.errors import InvalidRequest
from foretell.formats.encoded_text import decode_text, find_base64_blocks, unpack_text
from foretell.formats.exact_json import dumps, format_number, parse_embedded
from foretell.formats.secrets.credentials import find_credentials
from foretell.formats.secrets.marks import (
    ADDRESS,
    PUBLIC,
    REPEATED,
    Mark,
    get_member_mark,
    get_member_marks,
)
from foretell.formats.secrets.members import (
    ParentKind,
    are_ordinary,
    find_secret_arguments,
    find_secret_members,
)
from foretell.formats.secrets.names import DEFAULT_NAMES, Names, is_descriptive
from foretell.formats.secrets.search import KnownSecrets, Span, merge_spans
from foretell.formats.secrets.structure import parse_members
from foretell.formats.secrets.text import find_named_values
from foretell.formats.secrets.values import (
    MIN_SECRET_LENGTH,
    find_random_words,
    is_common,
    is_field_name,
    is_host,
    is_identifier,
    is_name,
    is_name_fragment,
    is_object_name,
    is_readable_name,
    is_reference,
    is_type,
    may_be_password,
)

MASK: Final = "***"
"""Stands for a secret part of a text."""
HIDDEN: Final = "(sensitive value)"
"""Stands for a whole value."""
HIDDEN_NOTE: Final = re.compile(r"\(sensitive value(?:[,:]? [a-z0-9 ]+)?\)")
"""Matches each text that stands for a whole value."""

_ORDINARY: Final = (ParentKind.NOTHING, ParentKind.USER_NAMED)
_ATTRIBUTE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_ACCOUNT_MEMBER = re.compile(r"(?i)(?:account|bucket|project|tenant|subscription)_?(?:name|id)")
"""Members of a secret document that aren't secret, even if they look random."""
_INSTANCE_KEY = re.compile(r'(\["(?:[^"\\]|\\.)*+"\])')
_PORT = re.compile(r":\d{1,5}\Z")
_NAME_GAP = re.compile(r"([-_./])")
_MAX_NAME_PARTS: Final = 8
_GAP = re.compile(r"[\s:]")
_LOGIN = re.compile(r"[\w.@+-]+:(?!//)(\S+)")
"""`user:password`, as in the `auth` of a registry."""
_MIN_NUMBER_LENGTH: Final = 4
"""A shorter number below a secret name is a setting."""


class Secrets:
    """The secrets of one target.

    Pass all documents to `collect` first, then mask them. A value that is secret in one place is
    masked everywhere, even if it's encoded. Common values such as `true` are masked in place only.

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
            value
            for value in map(str.strip, values)
            if may_be_password(value) or not is_common(value, has_secret_name=True)
        }
        self._object_names: set[str] = set()
        # Keys and texts repeat often, so each is read once.
        self._ordinary_keys: dict[tuple[str, ...], bool] = {}
        self._collected: set[tuple[str, ParentKind, str]] = set()
        self._spans_by_text: dict[str, tuple[Span, ...]] = {}
        self._masked: dict[str, str] = {}
        self._masked_trees: dict[str, Any] = {}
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

    def collect(self, value: Any, mark: Mark = None) -> None:
        """Remember the secrets in a value."""
        self._collect(value, mark, ParentKind.NOTHING, "")

    def _collect(self, value: Any, mark: Mark, inside: ParentKind, name: str) -> None:
        if mark is PUBLIC:
            return
        if mark is True:
            inside, mark = ParentKind.MARKED, None
        if type(value) is dict:
            self._collect_members(value, mark, inside)
        elif type(value) is list:
            arguments = find_secret_arguments(value, self.names)
            for index, item in enumerate(value):
                item_inside = ParentKind.NAMED if index in arguments else inside
                self._collect(
                    item, get_member_mark(mark, index) if mark else mark, item_inside, name
                )
        elif type(value) is str and len(value) >= MIN_SECRET_LENGTH:
            self._collect_text(value, inside, name)
        elif type(value) is int and inside not in _ORDINARY:
            self._add_secret(str(value))

    def _collect_members(self, holder: dict[str, Any], mark: Mark, inside: ParentKind) -> None:
        secret, marks = self._find_secret_members(holder, inside), get_member_marks(mark, holder)
        for key, item in holder.items():
            if key in marks or key in secret or type(item) in (dict, list):
                self._collect(item, marks.get(key), secret.get(key, ParentKind.NOTHING), key)
            elif type(item) is str and item not in self._spans_by_text:
                self._collect_from_text(item)
        if inside is ParentKind.MARKED:
            self._collect_keys(holder)
        elif (
            inside is ParentKind.DATA
        ):  # in `stringData: {TOKEN}`, the token is a key without a value
            self._collect_keys(
                key for key in holder if holder[key] is None and find_random_words(key)
            )

    def _collect_keys(self, keys: Iterable[str]) -> None:
        """Remember the keys of a marked map, except for attributes and names."""
        for key in keys:
            is_attribute = _ATTRIBUTE.fullmatch(key) and not find_random_words(key)
            if not (is_attribute or self._is_public(key, "", ParentKind.MARKED)):
                self._add_secret(key)

    def _find_secret_members(
        self, holder: dict[str, Any], inside: ParentKind
    ) -> dict[str, ParentKind]:
        if inside is ParentKind.NOTHING:
            keys = tuple(holder)
            if (is_ordinary := self._ordinary_keys.get(keys)) is None:
                is_ordinary = self._ordinary_keys[keys] = are_ordinary(keys, self.names)
            if is_ordinary:
                return {}
        return find_secret_members(holder, inside, self.names)

    def _collect_text(self, text: str, inside: ParentKind, name: str) -> None:
        if (text, inside, name) in self._collected:
            return
        self._collected.add((text, inside, name))
        self._collect_from_text(text)
        if inside in (ParentKind.NOTHING, ParentKind.COPY) or self._is_known_object_name(text):
            return
        if (encoded := decode_text(text)) is not None:
            if is_common(encoded.text):
                self._add_secret(text)
            text = encoded.text
        self._collect_secret(text.strip(), inside, name)

    def _collect_secret(self, text: str, inside: ParentKind, name: str) -> None:
        """Remember a secret text, and the secret members if it's a document."""
        has_secret_name = self.names.is_secret(name) or (
            inside is ParentKind.NAMED and name == "value"
        )
        is_named = has_secret_name or inside is ParentKind.NAMED
        is_marked = inside is ParentKind.MARKED or (inside is ParentKind.SECRET and has_secret_name)
        if is_marked and may_be_password(text):
            self._remember(text)
        if is_common(text, has_secret_name=has_secret_name):
            return
        if (members := parse_members(text)) is not None:
            self._collect(members, None, ParentKind.SECRET, name)
            # A URL or a line of a document may be harmless, so only their members count.
            if is_named or _is_one_value(text):
                self._add_secret(text)
        elif is_named or not self._is_public(text, name, inside):
            self._add_secret(text, has_secret_name=has_secret_name)
            for word in _find_tokens_in_line(text):
                self._add_secret(word)

    def _is_known_object_name(self, text: str) -> bool:
        return text in self._object_names and is_name(text)

    def _is_public(self, text: str, name: str, inside: ParentKind) -> bool:
        """Return whether a secret value is a name, which stays readable elsewhere."""
        if is_identifier(text):
            return True
        if inside is ParentKind.SECRET and (
            _ACCOUNT_MEMBER.fullmatch(name) or (is_descriptive(name) and is_host(text))
        ):
            return True
        if is_descriptive(name) and (
            text in self._object_names or is_readable_name(_PORT.sub("", text))
        ):
            return True
        return is_object_name(text) and text in self._name_parts

    def _collect_from_text(self, text: str) -> None:
        """Remember the parts of a text that are secret by their name or format."""
        if (inner := parse_embedded(text)) is not None:
            self._collect(inner, None, ParentKind.NOTHING, "")
            return
        if (encoded := decode_text(text)) is not None:
            self._collect_from_text(encoded.text)
            if login := _LOGIN.fullmatch(encoded.text):
                self._add_secret(login[1])
            return
        for _, decoded in find_base64_blocks(text, unpack=False) if _GAP.search(text) else ():
            self._collect_from_text(decoded)
        for start, end in self._find_by_name_or_format(text):
            secret = text[start:end].strip("\"'")
            is_url_user = text.endswith("://", 0, start) and secret.islower()
            if not (is_url_user and is_readable_name(secret)):
                self._add_credential(secret)

    def _add_credential(self, secret: str) -> None:
        """Remember a secret part of a text, and the token or password within it."""
        if (encoded := decode_text(secret)) is not None:
            secret = encoded.text
        self._add_secret(secret, has_secret_name=True)
        for word in _find_tokens_in_line(secret):
            self._add_secret(word)
        if secret.count("\n") <= 1:  # the password after `user:`, `Bearer ` or `|`
            self._add_secret(_GAP.split(secret)[-1])

    def _add_secret(self, secret: str, *, has_secret_name: bool = False) -> None:
        """Mask a value everywhere, unless it's common or the name of an object."""
        if secret in self._known or self._is_known_object_name(secret):
            return
        if not is_common(secret, has_secret_name=has_secret_name):
            self._remember(secret)

    def _remember(self, secret: str) -> None:
        self._known.add(secret)
        if not is_common(decoded := unquote(secret), has_secret_name=True):
            self._known.add(decoded)
        self.__dict__.pop("_known_secrets", None)
        self._masked.clear()
        self._masked_keys.clear()
        self._masked_trees.clear()

    # Mask

    @cached_property
    def _known_secrets(self) -> KnownSecrets:
        return KnownSecrets(self._known)

    def mask_text(self, text: str) -> str:
        """Return a message with `***` in place of each known secret, token and URL's password.

        A secret name alone doesn't mask a value here: `token: expected a text` contains no secret.
        """
        return _mask_spans(
            text, merge_spans([*find_credentials(text, self.names), *self._find_known(text)])
        )

    def mask_title(self, text: str) -> str:
        """Return a text that names objects, with `***` only for secrets that look random."""
        spans = merge_spans(self._find_known(text))
        return _mask_spans(
            text, [span for span in spans if not is_name_fragment(text[slice(*span)])]
        )

    def find_spans(self, text: str) -> list[Span]:
        """Return where secrets are, in order and without overlaps."""
        spans = [*self._find_by_name_or_format(text), *self._find_known(text)]
        for span, decoded in find_base64_blocks(text, unpack=True) if _GAP.search(text) else ():
            if self._find_by_name_or_format(decoded) or any(self._find_known(decoded)):
                spans.append(span)
        return spans and merge_spans(spans)

    def _find_known(self, text: str) -> Iterator[Span]:
        """Yield where known secrets are, and what the patterns match."""
        yield from self._known_secrets.find_spans(text)
        for pattern in self._patterns:
            yield from (match.span() for match in pattern.finditer(text))

    def _find_by_name_or_format(self, text: str) -> tuple[Span, ...]:
        """Return the parts that are secret by their name or format."""
        spans = self._spans_by_text.get(text)
        if spans is None:
            spans = (*find_named_values(text, self.names), *find_credentials(text, self.names))
            self._spans_by_text[text] = spans
        return spans

    def mask_value(
        self, value: Any, mark: Mark = None, *, inside: ParentKind = ParentKind.NOTHING
    ) -> Any:
        """Return a document with all secrets masked. It's the same object if it has none."""
        if value is None or mark is PUBLIC:
            return value
        if mark is True or inside is ParentKind.MARKED:
            return HIDDEN
        if type(value) is str:
            return (
                self._mask_address(value) if mark is ADDRESS else self._mask_string(value, inside)
            )
        if type(value) is dict:
            if mark is REPEATED and inside is ParentKind.NOTHING:
                return self._mask_repeated(value)
            return self._mask_members(value, mark, inside)
        if type(value) is list:
            arguments = find_secret_arguments(value, self.names)
            items = [
                self.mask_value(
                    item,
                    get_member_mark(mark, index) if mark else mark,
                    inside=ParentKind.NAMED if index in arguments else inside,
                )
                for index, item in enumerate(value)
            ]
            is_same = all(new is item for new, item in zip(items, value, strict=True))
            return value if is_same else items
        return HIDDEN if self._is_secret_number(value, inside) else value

    def _mask_members(
        self, holder: dict[str, Any], mark: Mark, inside: ParentKind
    ) -> dict[str, Any]:
        secret, marks = self._find_secret_members(holder, inside), get_member_marks(mark, holder)
        changed = {}
        for key, item in holder.items():
            member_mark = marks.get(key)
            if item is None or member_mark is PUBLIC:
                continue
            if key in secret:
                new = self.mask_value(item, member_mark, inside=secret[key])
            elif member_mark or type(item) is not str:
                new = self.mask_value(item, member_mark)
            else:
                new = self._mask_field(key, item)
            if new is not item:
                changed[key] = new
        keys = tuple(holder)
        if (masked_keys := self._masked_keys.get(keys)) is None:
            masked_keys = self._masked_keys[keys] = tuple(self._mask_keys(keys))
        if masked_keys == keys:
            return holder | changed if changed else holder
        return dict(zip(masked_keys, (holder | changed).values(), strict=True))

    def _mask_address(self, address: str) -> str:
        masked = self._mask_ordinary_string(address)
        if masked is address or self._is_secret_by_itself(address):
            return masked
        return "".join(
            self.mask_text(part) if part.startswith('["') else self.mask_title(part)
            for part in _INSTANCE_KEY.split(address)
        )

    def _is_secret_by_itself(self, text: str) -> bool:
        return self._matches_pattern(text) or bool(self._find_by_name_or_format(text))

    def _mask_field(self, key: str, text: str) -> str:
        masked = self._mask_ordinary_string(text)
        if masked is text or not is_type(key, text):
            return masked
        return masked if self._is_secret_by_itself(text) else text

    def _mask_repeated(self, tree: dict[str, Any]) -> Any:
        text = repr(tree)
        if text not in self._masked_trees:
            masked = self.mask_value(tree)
            self._masked_trees[text] = None if masked is tree else masked
        return self._masked_trees[text] or tree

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
        masked = self._mask_ordinary_string(name)
        return MASK if masked == HIDDEN else masked

    def _is_secret_number(self, value: Any, inside: ParentKind) -> bool:
        """Return whether a number or boolean is secret."""
        if inside in (ParentKind.SECRET, ParentKind.DATA):
            return True
        if type(value) is int and str(value) in self._known:
            return True
        if inside is not ParentKind.NAMED and not self._patterns:
            return False
        text = format_number(value)
        is_setting = isinstance(value, bool) or len(text) < _MIN_NUMBER_LENGTH
        return (inside is ParentKind.NAMED and not is_setting) or self._matches_pattern(text)

    def _matches_pattern(self, text: str) -> bool:
        return any(pattern.search(text) for pattern in self._patterns)

    def _mask_string(self, text: str, inside: ParentKind) -> str:
        if inside is ParentKind.COPY and _has_kind(parse_embedded(text)):
            inside = ParentKind.NOTHING  # the copy of a Secret has the kind too
        if inside not in _ORDINARY and not (inside is ParentKind.NAMED and is_reference(text)):
            return HIDDEN
        return self._mask_ordinary_string(text)

    def _mask_ordinary_string(self, text: str) -> str:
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
            plain = self._mask_ordinary_string(encoded.text)
            if plain is not encoded.text:
                is_hidden = plain == HIDDEN or not _has_readable_parts(plain)
                return HIDDEN if is_hidden else encoded.encode(plain)
        if (unpacked := unpack_text(text)) and self.find_spans(unpacked):
            return HIDDEN
        if not (spans := self.find_spans(text)) or self._is_named_after_secret(text):
            return text
        masked = _mask_spans(text, spans)
        return HIDDEN if masked == MASK else masked

    def _is_named_after_secret(self, text: str) -> bool:
        """Return whether an object's name only contains a secret: `orders-db-1` and `orders-db`."""
        is_configured = text in self._known or self._matches_pattern(text)
        return text.islower() and self._is_known_object_name(text) and not is_configured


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


def _has_readable_parts(text: str) -> bool:
    """Return whether a text has readable parts beside its secrets."""
    return text.startswith(("{", "[")) or any(map(str.isspace, text))


def _mask_spans(text: str, spans: Sequence[Span]) -> str:
    return "\n".join(line for _, line in mask_lines(text, spans)) if spans else text


def mask_lines(text: str, spans: Sequence[Span]) -> list[tuple[str, str]]:
    """Return each line as it was and masked. A secret of several lines belongs to its first."""
    lines: list[tuple[str, str]] = []
    line_start = position = 0
    masked = ""
    for start, end in [*spans, (len(text), len(text))]:
        while (newline := text.find("\n", position, start)) >= 0:
            lines.append((text[line_start:newline], masked + text[position:newline]))
            line_start, position, masked = newline + 1, newline + 1, ""
        masked += text[position:start] + (MASK if end > start else "")
        position = end
    return [*lines, (text[line_start:], masked)]
