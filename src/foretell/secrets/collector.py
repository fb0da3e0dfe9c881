"""Collect the strings that must be masked wherever they appear.

This is the first of two passes. It only affects *copies* of a secret, such as a password that is
repeated in a ConfigMap. The second pass, in `masking.py`, masks the secret field itself either way.

A copy is often just a part of a secret, so secrets are decoded and taken apart. For a Secret with
`postgres://app:plum7-harbor@db.example.com/shop`, this collects `plum7-harbor`. It skips ordinary
words, names and hosts, because masking those everywhere would make the diff unreadable.

`Walker` calls a `visit_*` method for each value. The `_collect_*` methods take the value apart, and
the `_add*` methods store the parts. Throughout, `name_looks_secret` means that the value is under a
name such as `password`, so fewer exemptions apply.
"""

import re
from collections.abc import Iterable, Iterator
from functools import cache, partial
from typing import Any, Final
from urllib.parse import unquote

from foretell.secrets import readable
from foretell.secrets.documents import is_config_file, list_unquoted_parts, parse_fields
from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.names import SecretNames, is_non_secret_key
from foretell.secrets.object_names import ObjectNames
from foretell.secrets.randomness import find_random_words, find_tokens
from foretell.secrets.scanner import scan_string
from foretell.secrets.sensitivity import INSIDE_SECRET
from foretell.secrets.tracing import RenderInputs
from foretell.secrets.walker import Walker, list_descendants
from foretell.text.encoded_text import decode_text, find_base64_blocks
from foretell.text.exact_json import parse_json_container

_USER_KEYS: Final = ("user", "username", "user_name", "login")
# Limits the recursion on text such as `http://a/?next=http://a/?next=…`.
_MAX_NESTED_DOCUMENTS: Final = 8

# Decoded basic authentication: `me:PASSWORD`, but not `https://host`.
_USER_AND_PASSWORD: Final = re.compile(r"[\w.@+-]+:(?!//)(?P<password>\S+)")
# A line such as `Bearer TOKEN`, `NAME=TOKEN` or `db:5432:shop:me:PASSWORD`, but not `https://host`.
_PREFIXED_SECRET: Final = re.compile(
    r"^(?:Bearer |[A-Z][A-Z\d_]*+=|(?>[\w.@*+-]++:)++(?!//))(\S++)$", re.MULTILINE
)
# In `Bearer abc` or `me:abc`, but not in `plum7-harbor`.
_PREFIX_SEPARATOR: Final = re.compile(r"[\s:]")
# In `abc ; rotated` or `abc # old`, but not in `abc #10`.
_TRAILING_COMMENT: Final = re.compile(r" [#;] ")
# `abc` in `https://abc.hooks.test`, but nothing in `https://localhost`.
_SUBDOMAIN: Final = re.compile(r"https?://([\w-]++)\.")
# `://me:pw@db:80` in a URL, but not the path after it.
_URL_AUTHORITY: Final = re.compile(r"://[\w.:@\[\]-]*+")


class Collector(Walker):
    """Accumulates the secrets of each document that is passed to `walk`.

    Attributes:
        secrets: The result. Call `trace_inputs` before reading it.
        scan: Returns the offsets of secrets inside a string. The masking pass shares its cache.
        object_names: Names that stay readable. Add them before walking.
        inputs: The Helm values and Flux variables behind the documents. Set them before walking.
    """

    def __init__(self, names: SecretNames, configured_secrets: Iterable[str]) -> None:
        super().__init__(names)
        self.secrets = {
            value
            for value in map(str.strip, configured_secrets)
            if readable.is_ambiguous_reference(value)
            or not readable.is_common_value(value, name_looks_secret=True)
        }
        self.scan = cache(partial(scan_string, names))
        self.object_names = ObjectNames()
        self.inputs = RenderInputs()

        self._untraced_entries: set[str] = set()
        self._seen_strings: set[str] = set()
        self._seen_values: set[tuple[str, str, bool]] = set()  # arguments of `_collect_value`

        # `_collect_fields` sets these while it walks a document that is embedded in a secret.
        self._document_depth = 0
        self._is_in_config_file = False

    def trace_inputs(self) -> None:
        """Add the inputs that occur in the sensitive values collected since the last call."""
        for credential in self.inputs.find_credentials(self._untraced_entries):
            if not self._is_known_identifier(credential):
                self._add(credential)
        self._untraced_entries.clear()

    def visit_sensitive(self, value: Any, key: str) -> Any:
        self.walk(value)  # also find secrets inside it, such as a password in a URL
        if isinstance(value, dict | list):
            self._collect_sensitive_fields(value, key)
        elif value is not None:
            self._untraced_entries.add(str(value))
            text = self._decode_and_add_base64(value)
            is_user_name = key.lower().endswith(_USER_KEYS) and self._is_name_field(key, text)
            if not is_user_name:
                self._collect_sensitive(text, key)
        elif find_random_words(key):
            self._add(key)  # YAML reads `stringData: {TOKEN}` as a key without a value
        return value

    def is_public_setting(self, value: Any, key: str) -> bool:
        return self._is_in_config_file and self.inputs.is_public_setting(
            str(value), key, self.names
        )

    def visit_field_of_secret(self, value: Any, key: str) -> Any:
        self.walk(value)
        text = self._decode_and_add_base64(value)
        if self.names.is_secret(key):
            self._collect_sensitive(text, key)
        elif not (self._is_name_field(key, text) or readable.is_account_or_host_field(key, text)):
            self._collect_value(text, key, name_looks_secret=False)
        return value

    def visit_secret_by_name(self, value: Any, key: str) -> Any:
        self.walk(value)
        self._collect_value(self._decode_and_add_base64(value), key, name_looks_secret=True)
        return value

    def visit_string(self, text: str, key: str = "") -> str:
        if len(text) < readable.MIN_SECRET_LENGTH or text in self._seen_strings:
            return text
        self._seen_strings.add(text)

        if (document := parse_json_container(text)) is not None:
            self.walk(document)
        elif (encoded := decode_text(text)) is not None:
            self.visit_string(encoded.text)
            basic_auth = _USER_AND_PASSWORD.fullmatch(encoded.text)
            if basic_auth and not is_public_identifier(encoded.text):
                self._add(basic_auth["password"])
        else:
            for _, decoded in find_base64_blocks(text, gunzip=False):
                self.visit_string(decoded or "")
            for start, end in self.scan(text):
                self._collect_span(text, start, end)
        return text

    def _decode_and_add_base64(self, value: Any) -> str:
        """Return a string or integer as text, decoded if it's base64. Return "" for other types.

        A decoded word such as `admin` is too common to mask everywhere, so this adds its base64
        form to the secrets.
        """
        text = str(value) if type(value) in (str, int) else ""
        encoded = decode_text(text)
        if encoded is None or self.object_names.has_readable_name(text):
            return text.strip()
        if readable.is_common_value(encoded.text.strip()):
            self._add(text)
        return encoded.text.strip()

    def _collect_sensitive_fields(self, parent: Any, parent_key: str) -> None:
        """Add the keys and values of a sensitive object or list to the secrets.

        Skips keys that are ordinary identifiers, and the values of fields such as `username`.
        """
        for key, value in list_descendants(parent, parent_key):
            is_field_name = key.isidentifier() and not find_random_words(key)
            if key != parent_key and not is_field_name and not self._is_known_identifier(key):
                self._add(key)

            text = self._decode_and_add_base64(value)
            if not self._is_name_field(key, text):
                self._collect_sensitive(text, key)

    def _collect_sensitive(self, text: str, key: str) -> None:
        """Collect a value that is marked as sensitive.

        Unlike `_collect_value`, this also adds text such as `$NAME`, which looks like a reference
        but may be a password, and a whole URL if its subdomain looks like a token.
        """
        subdomain = _SUBDOMAIN.match(text)  # a webhook such as `https://TOKEN.hooks.test`
        if readable.is_ambiguous_reference(text) or (subdomain and find_tokens(subdomain[1])):
            self.secrets.add(text)  # `_add` would skip a reference
        self._collect_value(text, key, name_looks_secret=self.names.is_secret(key))

    def _collect_value(self, text: str, key: str, *, name_looks_secret: bool) -> None:
        """Add a value to the secrets. If it's JSON, YAML, a URL or the like, search its fields."""
        if (text, key, name_looks_secret) in self._seen_values:
            return
        self._seen_values.add((text, key, name_looks_secret))

        # A long word or number is secret only if its own key, not just a parent's key, looks like
        # `password`. The `value` in `{name: PASSWORD, value: …}` counts as such a key.
        own_name_looks_secret = name_looks_secret and (key == "value" or self.names.is_secret(key))
        if readable.is_common_value(text, name_looks_secret=own_name_looks_secret):
            return

        fields = parse_fields(text) if self._document_depth < _MAX_NESTED_DOCUMENTS else None
        if fields is not None:
            is_config = is_config_file(text) and not name_looks_secret
            self._collect_fields(fields, key, is_config=is_config)
            if name_looks_secret or _is_single_value(text):
                self._add(text)  # a password such as `a=b;c=d9Xq1` may parse by chance
        elif name_looks_secret or not self._is_known_identifier(text):
            self._add_with_tokens(text, name_looks_secret=own_name_looks_secret)
            self._add_parts(text, name_looks_secret=own_name_looks_secret)

    def _collect_fields(self, fields: Any, key: str, *, is_config: bool) -> None:
        """Walk a parsed secret. In a config file, ordinary settings from git are exempt."""
        was_in_config_file = self._is_in_config_file
        self._is_in_config_file = is_config
        self._document_depth += 1
        self.walk(fields, INSIDE_SECRET, key)
        self._document_depth -= 1
        self._is_in_config_file = was_in_config_file

    def _collect_span(self, text: str, start: int, end: int) -> None:
        """Collect the secret that `scan` found at `text[start:end]`."""
        secret = text[start:end].strip("\"'")
        is_url_user = text.endswith("://", 0, start) and ":" not in secret
        if is_url_user and secret.islower() and readable.is_name_field("user", secret):
            return  # a plain user name in a URL

        if (encoded := decode_text(secret)) is not None:
            secret = encoded.text
        self._add_with_tokens(secret, name_looks_secret=True)

        if secret.count("\n") <= 1:
            # Also add it without its prefix (`user:`, `Bearer ` or YAML's `|`) or its comment.
            self._add(_PREFIX_SEPARATOR.split(secret)[-1])
            self._add(_TRAILING_COMMENT.split(secret)[0].strip(" \"'"))

    def _add_with_tokens(self, secret: str, *, name_looks_secret: bool) -> None:
        """Add a secret and the random words in it, such as the token in `user/TOKEN@host`."""
        self._add(secret, name_looks_secret=name_looks_secret)
        if not _is_single_value(secret):
            return

        for word in find_random_words(secret):
            is_name = word.islower() and word in self.object_names  # as in `NAME.example.com`
            if not (is_name or word.isdigit() or self._is_known_identifier(word)):
                self._add(word)

    def _add_parts(self, secret: str, *, name_looks_secret: bool) -> None:
        """Add the passwords and tokens inside a secret.

        A template may render the secret without quotes, so also add the values that YAML would
        read: `Winter2024` for `Winter2024 #10`.
        """
        for part in _list_secret_parts(secret):
            if not self._is_known_identifier(part):
                self._add(part)
        for part in list_unquoted_parts(secret, split_at_commas=name_looks_secret):
            if part != secret and not self._is_known_identifier(part):
                self._add(part, name_looks_secret=name_looks_secret)

    def _add(self, secret: str, *, name_looks_secret: bool = False) -> None:
        """Add a secret and its URL-decoded form, unless it's a common value or an object's name."""
        if self.object_names.has_readable_name(secret):
            return
        if readable.is_common_value(secret, name_looks_secret=name_looks_secret):
            return

        self.secrets.add(secret)
        url_decoded = unquote(secret)
        if not readable.is_common_value(url_decoded, name_looks_secret=True):
            self.secrets.add(url_decoded)

    def _is_name_field(self, key: str, text: str) -> bool:
        """Return whether a field of a secret contains just a name, such as a user name."""
        if self.names.is_secret(key) or not is_non_secret_key(key):
            return False
        return text in self.object_names or readable.is_name_field(key, text)

    def _is_known_identifier(self, text: str) -> bool:
        """Return whether the text is a region, an ARN or the like, or part of an object's name."""
        return is_public_identifier(text) or self.object_names.has_readable_part(text)


def _list_secret_parts(text: str) -> Iterator[str]:
    """Yield the passwords and tokens in a secret that can't be parsed into fields."""
    yield from _PREFIXED_SECRET.findall(text)
    if _is_single_value(text) or "-----BEGIN" in text:
        return

    # A generated host name looks random, but isn't secret. `scan` finds a URL's password.
    for word in _URL_AUTHORITY.sub(" ", text).split():
        if not is_public_identifier(word):
            yield from find_tokens(word)


def _is_single_value(text: str) -> bool:
    """Return False for multiline text and URLs, which can have parts that are not secret."""
    return "\n" not in text and "://" not in text
