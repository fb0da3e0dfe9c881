"""Mask secrets in documents and messages.

A secret often has *copies* in fields that don't look secret, such as a command line. So masking
takes two passes: collect the secrets of all documents, then mask each document.

>>> values = {"password": "plum7-harbor", "command": "connect plum7-harbor"}
>>> secrets = Secrets()
>>> secrets.collect(values)
>>> secrets.mask_value(values)
{'password': '(sensitive value)', 'command': 'connect ***'}

Masking never modifies a document. `mask_value` returns the *same object* for each part without
secrets, and both this module and its callers test for that with `is`.

A *span* is the (start, end) offsets of a secret in a string. *Flags* mark the sensitive parts of a
document, like Terraform's `after_sensitive`: for example, `{"auth": True}`.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cached_property
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.secrets.collector import Collector, SecretCollection
from foretell.secrets.common_values import MIN_SECRET_LENGTH
from foretell.secrets.credentials import find_credentials
from foretell.secrets.documents import YAML_COMMENT
from foretell.secrets.names import DEFAULT_NAMES, SecretNames, has_secret_word, is_non_secret_key
from foretell.secrets.privileges import find_privileges
from foretell.secrets.readable import (
    is_api_field_key,
    is_name_fragment,
    is_object_type_field,
    may_be_object_name,
)
from foretell.secrets.search import SecretIndex, Span, merge_spans
from foretell.secrets.sensitivity import SensitiveFlags
from foretell.secrets.tracing import RenderInputs
from foretell.secrets.walker import LAST_APPLIED_ANNOTATIONS, Walker
from foretell.text.encoded_text import (
    decode_other_encodings,
    decode_text,
    find_base64_blocks,
    gunzip_text,
)
from foretell.text.exact_json import dumps, format_json_literal, parse_json_container
from foretell.text.nested import get_at, replace_at

MASK: Final = "***"
"""Replaces a secret inside a longer string, or in a key."""
MASKED_VALUE: Final = "(sensitive value)"
"""Replaces a whole value."""
MASKED_VALUE_PATTERN: Final = re.compile(r"\(sensitive value(?:[,:]? [a-z0-9 ]+)?\)")
"""Matches `(sensitive value)` and variants such as `(sensitive value, changed)`, but not `***`."""

# The `["eu"]` in the Terraform address `aws_vpc.main["eu"]`, but not `[0]`.
_INSTANCE_KEY: Final = re.compile(r'(\["(?>[^"\\]|\\.)*+"\])')

# Helm prints numbers of this size or more with an exponent.
_MIN_EXPONENT_NUMBER: Final = 1_000_000
_MAX_FLOAT: Final = 1e308  # `float()` can overflow on a larger integer
# `1234567` or `1.234567e+06`, but not `123456` or `0.1234567`.
_LARGE_NUMBER: Final = re.compile(r"(?<![\d.])-?\d(?:(?:\.\d++)?e\+\d{1,3}+|\d{6,}+)", re.ASCII)


class Secrets:
    """The secrets of one application or Terraform module, on one cluster or Terraform workspace.

    Pass all of its documents to `collect` before masking any of them. Every method masks the
    collected secrets, also in their escaped, hex and base64 forms. Only some also mask by name
    (`password: abc`) or by format (`ghp_…`), or search gzipped blocks:

                        by name             by format   in gzip   leaves readable
        mask_value      yes                 yes         yes       kinds, field and object names
        mask_manifest   yes                 yes         yes       also images, RBAC, ...
        mask_text       only `?password=`   yes         no
        mask_copies     no                  no          yes
        mask_title      no                  no          no        secrets that look like names

    Args:
        names: The rules for which keys, such as `password`, indicate a secret.
        values: Secrets that are known in advance, such as credentials from the environment.
        patterns: Regular expressions whose matches are masked too.
        confirmed: Like `values`, but masked even if they're plain words.
    """

    def __init__(
        self,
        names: SecretNames = DEFAULT_NAMES,
        values: Iterable[str] = (),
        patterns: Iterable[str] = (),
        *,
        confirmed: Iterable[str] = (),
    ) -> None:
        self._names = names
        self._patterns = [_compile_pattern(pattern) for pattern in patterns]
        self._collection = SecretCollection(names, values, confirmed)
        self._collector = Collector(self._collection)
        self._masker: _Masker | None = None

    def add_object_names(self, names: Iterable[Any]) -> None:
        """Keep the names of objects readable, unless they look random. Call it before `collect`."""
        self._collection.object_names.update(name for name in names if isinstance(name, str))

    def add_manifests(self, manifests: Iterable[Any]) -> None:
        """Register rendered objects, which can show that `secret: shop-tls` is only a name."""
        self._collection.manifests.extend(manifests)
        self._masker = None

    def set_inputs(self, values: Any, outside_git: Collection[str] | None = None) -> None:
        """Register Helm values or Flux variables, to mask those that end up in a Secret.

        Call it before `collect`. `outside_git` has the values that don't come from git, or is None
        if that is unknown.
        """
        self._collection.inputs = RenderInputs(values, outside_git)

    def collect(self, value: Any, flags: SensitiveFlags = None) -> None:
        """Remember the secrets in a document."""
        self._collector.walk(value, flags)
        self._masker = None  # its index and caches are now stale

    def list_values(self) -> frozenset[str]:
        """Return the values that are masked everywhere."""
        return self._collection.resolve_secrets()

    def mask_value(self, value: Any, flags: SensitiveFlags = None) -> Any:
        """Return a document with all secrets masked. It's the same object if it has none."""
        return self._get_masker().walk(value, flags)

    def mask_manifest(self, value: Any, flags: SensitiveFlags = None) -> Any:
        """Mask Kubernetes objects or Helm values, but keep images, RBAC and the like readable.

        Otherwise, an author could hide `cluster-admin` from the reviewer by also putting it in a
        Secret. Credentials with a known format are masked even in those fields. If there are
        `flags`, no field is exempt.
        """
        masked = self.mask_value(value, flags)
        if masked is value or flags:
            return masked

        restored = {}
        for path in find_privileges(value, self._names):
            original = get_at(value, path)
            if original is not get_at(masked, path):
                restored[path] = (
                    mask_credentials(original) if isinstance(original, str) else original
                )

        masked = replace_at(masked, restored)
        return value if restored and masked == value else masked

    def mask_text(self, text: str) -> str:
        """Return a message with `***` in place of known secrets, tokens and passwords in URLs.

        Unlike in a document, text isn't masked just because it follows a key such as `token`. That
        would hide messages such as `token: expected a string`.
        """
        spans = self._get_masker().locator.find_known_secrets(text)
        return _mask_spans(text, [*spans, *find_credentials(text, self._names)])

    def mask_copies(self, value: Any) -> Any:
        """Replace known secrets in a text or document with `***`. Don't mask by name or format."""
        match value:
            case str():
                return _mask_spans(value, self._get_masker().locator.find_copies(value))
            case list():
                return [self.mask_copies(item) for item in value]
            case dict():
                keys = _number_duplicates([self.mask_copies(key) for key in value])
                return dict(zip(keys, map(self.mask_copies, value.values()), strict=True))
            case _:
                return MASK if str(value) in self._get_masker().locator.secrets else value

    def mask_title(self, text: str) -> str:
        """Mask the secrets in an object's title or a warning, except those that look like names."""
        return self._get_masker().mask_title(text)

    def find_spans(self, text: str) -> list[Span]:
        """Return the spans of secrets in a string value, in order and without overlaps."""
        return merge_spans(self._get_masker().locator.find_all(text))

    def _get_masker(self) -> _Masker:
        if self._masker is None:
            self._masker = _Masker(self._collection, self._patterns)
        return self._masker


class _Masker(Walker):
    """Masks secret values, and copies of the collected secrets inside all other values."""

    def __init__(self, collection: SecretCollection, patterns: Sequence[re.Pattern[str]]) -> None:
        super().__init__(collection.field_finder)
        self.locator = _SecretLocator(collection, patterns)
        self._object_names = collection.object_names
        self._secret_keys = collection.secret_keys
        self._string_cache: dict[str, str] = {}
        self._keys_cache: dict[tuple[str, ...], tuple[str, ...]] = {}

    def visit_sensitive(self, value: Any, key: str) -> Any:
        return None if value is None else MASKED_VALUE

    visit_secret_by_name = visit_field_of_secret = visit_sensitive

    def visit_string(self, text: str, key: str) -> str:
        if key in LAST_APPLIED_ANNOTATIONS and not _is_json_manifest(text):
            return MASKED_VALUE  # it may be the copy of a Secret
        masked = self._mask_string(text)
        if masked is text:
            return text

        # Policy rules select objects by `kind` or `type`, so a mere copy stays readable there.
        if is_object_type_field(key, text) and not self.locator.has_recognizable_secret(text):
            return text
        return masked

    def visit_number(self, number: Any) -> Any:
        if self.locator.is_secret_number(number):
            return MASKED_VALUE
        if self.locator.patterns and self.locator.matches_pattern(format_json_literal(number)):
            return MASKED_VALUE
        return number

    def visit_address(self, address: str) -> str:
        """Mask a Terraform address.

        In an instance key such as `["eu"]`, every secret is masked. In the rest of the address, a
        secret stays readable if it looks like part of a name. If the address has a recognizable
        secret, such as a GitHub token, it's masked like any other string.
        """
        masked = self._mask_string(address)
        if masked is address or self.locator.has_recognizable_secret(address):
            return masked

        masked_parts = []
        for part in _INSTANCE_KEY.split(address):
            if part.startswith('["'):
                masked_parts.append(_mask_spans(part, self.locator.find_all(part)))
            else:
                masked_parts.append(self.mask_title(part))
        return "".join(masked_parts)

    def visit_keys(self, keys: tuple[str, ...]) -> tuple[str, ...]:
        if (masked := self._keys_cache.get(keys)) is None:
            masked_keys = [self._mask_key(key) for key in keys]
            masked = self._keys_cache[keys] = tuple(_number_duplicates(masked_keys))
        return masked

    def visit_key_without_value(
        self, fields: dict[str, Any], parent_key: str, is_under_secret_name: bool
    ) -> Any:
        """Mask `{abc: null}` as a whole if it may be the password `{abc}` without quotes."""
        (key,) = fields
        is_real_key = is_api_field_key(key) and (
            key == "value" or has_secret_word(key) or is_non_secret_key(key)
        )
        if f"{{{key}}}" in self.locator.secrets or (is_under_secret_name and not is_real_key):
            return MASKED_VALUE
        return super().visit_key_without_value(fields, parent_key, is_under_secret_name)

    def mask_title(self, text: str) -> str:
        spans = merge_spans(self.locator.find_known_secrets(text))
        return _mask_spans(
            text, [(start, end) for start, end in spans if not is_name_fragment(text[start:end])]
        )

    def _mask_key(self, key: str) -> str:
        """Mask the secrets in an object's key, unless it looks like the field name of an API.

        A key that is entirely secret becomes `***`, because `(sensitive value)` stands for a value.
        """
        is_field_name = is_api_field_key(key) and key not in self._secret_keys
        masked = key if is_field_name else self._mask_string(key)
        return MASK if masked == MASKED_VALUE else masked

    def _mask_string(self, text: str) -> str:
        """Mask the secrets in a string. If it has none, return the same object."""
        if len(text) < MIN_SECRET_LENGTH and not self.locator.patterns:
            return text
        if (masked := self._string_cache.get(text)) is None:
            masked = self._string_cache[text] = self._mask_uncached(text)
        return text if masked == text else masked

    def _mask_uncached(self, text: str) -> str:
        """Mask a string as JSON, base64 or gzip. Plain text accepts anything, so it comes last."""
        if (document := parse_json_container(text)) is not None:
            masked = self.walk(document)
            return text if masked is document else dumps(masked)

        if (encoded := decode_text(text)) is not None:
            masked = self._mask_string(encoded.text)
            if masked is not encoded.text:
                return encoded.encode(masked) if _has_readable_parts(masked) else MASKED_VALUE
        elif (decoded := decode_other_encodings(text)) and self.locator.find_all(decoded):
            return MASKED_VALUE

        decompressed = gunzip_text(text)  # "" if it isn't gzip, None if it can't be read in full
        if decompressed is None or (decompressed and self.locator.find_all(decompressed)):
            return MASKED_VALUE

        return self._mask_plain_text(text)

    def _mask_plain_text(self, text: str) -> str:
        spans = self.locator.find_all(text)
        if not spans or self._is_readable_object_name(text):
            return text

        masked = _mask_spans(text, spans)
        # A YAML comment after a secret may be part of it. From an unquoted `Winter2024 #10`, only
        # `Winter2024` is collected, so `*** #10` would reveal the rest of the password.
        is_entirely_secret = YAML_COMMENT.sub("", masked).rstrip(" ") == MASK
        return MASKED_VALUE if is_entirely_secret else masked

    def _is_readable_object_name(self, text: str) -> bool:
        """Return whether the text is an object's name that stays readable although it has a secret.

        For example, `shop-db-backup` stays readable if `shop-db` is a secret. The whole name must
        not be a secret, and each secret in it must look like part of a name.
        """
        if not text.islower() or text not in self._object_names:
            return False
        is_secret = text in self.locator.secrets or self.locator.has_recognizable_secret(text)
        return may_be_object_name(text) and not is_secret and self.mask_title(text) == text


class _SecretLocator:
    """Searches a string or number for the secrets collected before this object was created.

    A *known* secret was collected from a document, or matches a pattern that the user configured.
    The returned spans are unordered and may overlap.
    """

    def __init__(self, collection: SecretCollection, patterns: Sequence[re.Pattern[str]]) -> None:
        self.secrets = collection.resolve_secrets()
        self.patterns = patterns
        self._scan = collection.scan
        self._index = SecretIndex(self.secrets)

    def find_known_secrets(self, text: str) -> list[Span]:
        """Return the spans of collected secrets and of matches of the configured patterns."""
        spans = list(self._index.find_spans(text))
        if "e+" in text:  # Helm prints a large number with an exponent
            floats = (match for match in _LARGE_NUMBER.finditer(text) if "e+" in match[0])
            spans += (match.span() for match in floats if self.is_secret_number(float(match[0])))
        for pattern in self.patterns:
            spans += (match.span() for match in pattern.finditer(text) if match[0])
        return spans

    def find_copies(self, text: str) -> list[Span]:
        """Return the spans of known secrets, and of base64 or gzipped blocks that contain one.

        A gzipped block that can't be read in full (`decoded is None`) counts as secret.
        """
        spans = self.find_known_secrets(text)
        # Without the space, a text that is one single block wouldn't be searched.
        for span, decoded in find_base64_blocks(f"{text} ", gunzip=True):
            if decoded is None or self.find_known_secrets(decoded):
                spans.append(span)
        return spans

    def find_all(self, text: str) -> list[Span]:
        """Like `find_copies`, but also find secrets by name or format, as in `password=abc`."""
        spans = [*self._scan(text), *self.find_known_secrets(text)]
        for span, decoded in find_base64_blocks(text, gunzip=True):
            if decoded is None or self._scan(decoded) or self.find_known_secrets(decoded):
                spans.append(span)
        return spans

    def has_recognizable_secret(self, text: str) -> bool:
        """Return whether the text would be masked even if no secrets had been collected."""
        return self.matches_pattern(text) or bool(self._scan(text))

    def matches_pattern(self, text: str) -> bool:
        """Return whether a configured pattern occurs in the text."""
        return any(pattern.search(text) for pattern in self.patterns)

    def is_secret_number(self, number: Any) -> bool:
        """Return whether a secret is this number, also as Helm prints it: `1.234567e+06`."""
        if type(number) is int and str(number) in self.secrets:
            return True
        is_large = type(number) in (int, float) and _MIN_EXPONENT_NUMBER <= abs(number) < _MAX_FLOAT
        return is_large and abs(float(number)) in self._secret_numbers

    @cached_property
    def _secret_numbers(self) -> set[float]:
        """The large numbers in the secrets. Helm rounds each number of its values to a float."""
        return {
            abs(float(text)) for secret in self.secrets for text in _LARGE_NUMBER.findall(secret)
        }


def mask_credentials(text: str) -> str:
    """Return a message with `***` in place of tokens, private keys, and passwords in URLs."""
    return _mask_spans(text, find_credentials(text, DEFAULT_NAMES))


def _mask_spans(text: str, spans: Iterable[Span]) -> str:
    readable_parts = []
    position = 0
    for start, end in merge_spans(spans):
        readable_parts.append(text[position:start])
        position = end
    return MASK.join([*readable_parts, text[position:]])


def _compile_pattern(pattern: str) -> re.Pattern[str]:
    try:
        return re.compile(pattern)
    except re.error as error:
        raise InvalidRequest(
            f"mask pattern {pattern!r} is not a regular expression: {error}"
        ) from None


def _number_duplicates(keys: Sequence[str]) -> Iterator[str]:
    """Yield the keys with a number after each repeated one: `***`, `*** (2)`."""
    counts: Counter[str] = Counter()
    existing_keys = set(keys)
    for key in keys:
        counts[key] += 1
        while counts[key] > 1 and f"{key} ({counts[key]})" in existing_keys:
            counts[key] += 1
        yield key if counts[key] == 1 else f"{key} ({counts[key]})"


def _is_json_manifest(text: str) -> bool:
    document = parse_json_container(text)
    return isinstance(document, dict) and "kind" in document


def _has_readable_parts(masked: str) -> bool:
    """Return whether a masked string is JSON or has several words, so that it's worth showing."""
    return masked != MASKED_VALUE and (
        masked.startswith(("{", "[")) or any(map(str.isspace, masked))
    )
