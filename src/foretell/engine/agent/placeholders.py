"""Replace secret references, such as `{env: DB_PASSWORD}`, with placeholders.

A diff only has to show whether a secret changed. So templates and charts get a keyed hash in place
of each secret. They never receive the real value, so they can't reveal it.

If a chart validates the format of a value, the reference can set a pattern for its placeholder:
`{env: API_KEY, placeholder: "key-????####"}` becomes something like `key-qhzt4071`.
"""

import re
import string
from abc import ABC, abstractmethod
from base64 import b64encode
from collections.abc import Mapping
from itertools import cycle
from secrets import token_bytes
from typing import Any
from urllib.parse import quote

from foretell.errors import AgentRejected
from foretell.inventory.secrets import MaskedSecret, ResolvedValue, SecretResolver
from foretell.model.digest import MIN_KEY_BYTES, derive_key, digest_with_key
from foretell.model.inputs.secret_reference import PLACEHOLDER, read_secret_reference
from foretell.model.plan import JsonObject, WorkspaceId
from foretell.text.nested import map_strings

_CONNECTION_MARKER = "secret"
_HASH_DIGITS = 24  # a multiple of 3, so that the base64 has no `=` padding
_WILDCARD = re.compile(r"[#?]")
_MIN_WILDCARDS = 8


class Placeholders(ABC):
    """Replaces secret references. The same key and secret always give the same placeholder.

    Attributes:
        secret_by_placeholder: The secrets that have been replaced so far.
    """

    def __init__(self, secrets: SecretResolver, key: bytes) -> None:
        self._secrets = secrets
        self._key = key
        self._placeholder_by_reference: dict[tuple[str, ...], str] = {}
        self.secret_by_placeholder: dict[str, MaskedSecret] = {}

    def replace_references(self, value: object) -> Any:
        """Return a copy of a JSON value, with a placeholder for each secret reference.

        Raises AgentRejected for a missing secret or an invalid `placeholder`.
        """
        if isinstance(value, list | tuple):
            return [self.replace_references(child) for child in value]
        if not isinstance(value, Mapping):
            return value
        reference = read_secret_reference(value)
        if reference is None:
            return {key: self.replace_references(child) for key, child in value.items()}

        pattern = str(value.get(PLACEHOLDER, ""))
        cache_key = (*reference, pattern)
        if cache_key not in self._placeholder_by_reference:
            # No tool gets this value. Masking it would confirm a guess that a chart prints.
            secret = self._secrets.resolve_without_collecting(value).value
            self._placeholder_by_reference[cache_key] = self._register_secret(secret, pattern)
        return self._placeholder_by_reference[cache_key]

    def _register_secret(self, secret: str, pattern: str) -> str:
        placeholder = self._format(digest_with_key("placeholder", self._key, secret), pattern)
        # Values derived from a secret, such as checksums, are found by rendering with `other` too.
        other = self._format(digest_with_key("other-placeholder", self._key, secret), pattern)
        self.secret_by_placeholder[placeholder] = MaskedSecret(secret, other)
        return placeholder

    @abstractmethod
    def _format(self, digest: str, pattern: str) -> str:
        """Return the placeholder for a secret's digest."""


class OutputPlaceholders(Placeholders):
    """Placeholders that stay in the rendered text.

    They are the same in the old and the new render, and different in each workspace (tenant).
    """

    def __init__(self, secrets: SecretResolver, key: bytes, workspace_id: WorkspaceId) -> None:
        super().__init__(secrets, derive_key(key, "placeholder", workspace_id))

    def _format(self, digest: str, pattern: str) -> str:
        return _format_placeholder(digest, pattern)


class ConnectionPlaceholders(Placeholders):
    """Temporary placeholders for credentials, which `restore` replaces after templating.

    Their key is random, so a plan request can't forge one.
    """

    def __init__(self, secrets: SecretResolver) -> None:
        super().__init__(secrets, token_bytes(MIN_KEY_BYTES))

    def _format(self, digest: str, pattern: str) -> str:
        # No chart receives this placeholder, so it needs no pattern.
        return f"{_CONNECTION_MARKER}:" + _format_placeholder(digest, pattern="")

    def restore(self, config: JsonObject) -> ResolvedValue:
        """Return the config with the real secrets, and the set of those that it now contains."""
        inserted_secrets = set()

        def restore_string(text: str) -> str:
            if _CONNECTION_MARKER not in text:
                return text
            for placeholder, secret in self.secret_by_placeholder.items():
                # If a template has URL-encoded the placeholder, its colon is now `%3A`. The secret
                # then has to be URL-encoded too.
                variants = ((placeholder, secret.value), (quote(placeholder), quote(secret.value)))
                for old, new in variants:
                    if old in text:
                        text = text.replace(old, new)
                        inserted_secrets.add(secret.value)
            return text

        restored = map_strings(config, restore_string)
        return ResolvedValue(restored, frozenset(inserted_secrets))


def _format_placeholder(digest: str, pattern: str) -> str:
    """Return `pattern` with digits in place of `#` and letters in place of `?`.

    Without a pattern, return letters and digits that are also valid base64, for Secret data.
    """
    hex_digest = digest.partition(":")[2]  # without the scheme
    if not pattern:
        return b64encode(hex_digest[:_HASH_DIGITS].encode()).decode()
    if len(_WILDCARD.findall(pattern)) < _MIN_WILDCARDS:
        raise AgentRejected(
            f"placeholder: expected at least {_MIN_WILDCARDS} of # (a digit) and ? (a letter) in "
            f"{pattern!r}, so that a changed secret gets a different placeholder"
        )
    digest_bytes = cycle(bytes.fromhex(hex_digest))

    def fill_wildcard(match: re.Match[str]) -> str:
        alphabet = string.digits if match[0] == "#" else string.ascii_lowercase
        return alphabet[next(digest_bytes) % len(alphabet)]

    return _WILDCARD.sub(fill_wildcard, pattern)
