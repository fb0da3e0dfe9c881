"""Trace the inputs of a render, such as Helm values, into the Secrets that it produces.

A template can embed a value in any format, so parsing the Secret doesn't always recover it:

    values.yaml   salt: plum7-harbor
    Secret        config: {{ printf "v1|%s|eu" .Values.salt | b64enc }}

The inputs are known, though. Each input that could be a credential is searched for in the decoded
text of the Secrets, and is masked everywhere if it occurs there. So is any input whose digest
occurs there, as from `sha256sum`.

Some charts keep their whole config file in a Secret, which would hide most edits to their values.
So `is_public_setting` exempts ordinary settings from git, such as `receiver: team-billing`.
"""

import hashlib
import re
from collections.abc import Collection, Iterable, Iterator
from functools import cached_property
from typing import Any, Final

from foretell.secrets.common_values import is_common_value
from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.names import SecretNames
from foretell.secrets.randomness import find_tokens, is_random
from foretell.secrets.readable import is_name, may_be_object_name
from foretell.secrets.references import is_vault_reference
from foretell.secrets.search import find_substrings, list_encoded_forms
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.encoded_text import decode_text, find_base64_blocks
from foretell.text.memo import remember_texts

_MIN_CREDENTIAL_LENGTH: Final = 8
_MAX_ENCODING_DEPTH: Final = 4  # levels of base64 inside base64
# Splits `v1|abc,eu` into parts, but not `plum7-harbor`.
_DELIMITERS: Final = re.compile(r"""[\s"'`,;:=/@?&|<>(){}\[\]]+""")
# `Xk` and `pQ` in `Xk!pQ`, but no digits.
_LETTERS: Final = re.compile(r"[A-Za-z]+")
# In `a-b`, `a_b` or `a b`, but not in `a.b`.
_SEPARATORS: Final = re.compile(r"[\s_-]+")
# The host in `http://db-1:80/api`, but not the user in `http://me:pw@db`.
_URL_HOST: Final = re.compile(r"(?<=://)[a-z\d.-]++(?=(?::\d++)?(?:/|\s|$))")
# Keys whose values a reviewer must see even if they're part of a secret URL: `dbHost` or
# `user_name`, but not `hostKey`.
CONNECTION_KEY: Final = re.compile(r"(?i)(?:host|user|login|database|db|bucket)_?(?:name)?\Z")
# The output of Helm's `sha1sum`, `sha256sum` or `sha512sum`, but not a short commit ID.
_DIGEST: Final = re.compile(r"[0-9a-f]{40,}+")
# Keys that suggest a secret only if their value ends up in a Secret: `bindpw`, but not `receiver`.
SUSPICIOUS_KEY: Final = re.compile(r"(?i)(?:pw|pass|pin|salt|seed|pepper|phrase|community)\Z")


class RenderInputs:
    """The strings and integers that a renderer received.

    Args:
        documents: Helm values and Flux variables, nested in any way.
        outside_git: The values that don't come from git, such as those configured on a Foretell
            server. None means that their origin is unknown, so no value counts as public.
    """

    def __init__(self, documents: Any = None, outside_git: Collection[str] | None = None) -> None:
        self._outside_git = outside_git
        self._keys_by_value: dict[str, set[str]] = {}
        self._keys: set[str] = set()
        self._add(documents)

    def _add(self, document: Any, key: str = "") -> None:
        """Record the values of a document. An embedded Secret is an output, and is skipped."""
        if isinstance(document, list | tuple):
            for element in document:
                self._add(element, key)
        elif isinstance(document, dict) and not is_secret_manifest(document):
            for child_key, child in document.items():
                self._keys.add(str(child_key))
                self._add(child, str(child_key))
        elif type(document) in (str, int):
            self._keys_by_value.setdefault(str(document).strip(), set()).add(key)

    def is_public_setting(self, value: str, config_key: str, names: SecretNames) -> bool:
        """Return whether a config file's value is from git, and nothing about it looks secret."""
        input_keys = self._keys_by_value.get(value)
        if not input_keys or self._outside_git is None or value in self._outside_git:
            return False

        for key in (*input_keys, config_key):
            if names.is_secret(key, is_variable=True) or SUSPICIOUS_KEY.search(key):
                return False

        is_short_password = value.isalnum() and not value.islower() and is_random(value)
        return not is_short_password and not list_possible_credentials(value)

    def find_credentials(self, secret_entries: Iterable[str]) -> Iterator[str]:
        """Yield the possible credentials among the inputs that occur in an entry of a Secret."""
        if not self._keys_by_value:
            return

        layers = [layer for entry in secret_entries for layer in _decode_layers(entry)]
        if not layers:
            return

        forms_by_candidate = self._forms_by_candidate
        all_forms = set[str]().union(*forms_by_candidate.values())
        present = find_substrings(all_forms, _normalize("\0".join(layers)))
        for candidate, forms in forms_by_candidate.items():
            if forms & present:
                yield candidate

        if digests := "\0".join(_DIGEST.findall("\0".join(layers))):
            yield from self._find_hashed_values(digests)

    def _find_hashed_values(self, text: str) -> list[str]:
        """Return the inputs whose digest occurs in a text."""
        values_by_digest = {
            hashlib.new(algorithm, value.encode(errors="replace")).hexdigest(): value
            for value in self._keys_by_value
            for algorithm in ("sha1", "sha256", "sha512")
            if not self._is_connection_name(value)
        }
        return [values_by_digest[digest] for digest in find_substrings(values_by_digest, text)]

    def _is_connection_name(self, value: str) -> bool:
        """Return whether an input is a plain name that is only used under keys such as `dbHost`."""
        return all(map(CONNECTION_KEY.search, self._keys_by_value[value])) and is_name(value)

    @cached_property
    def _forms_by_candidate(self) -> dict[str, frozenset[str]]:
        """The inputs, and parts of inputs, that could be credentials, each with its encodings."""
        # A map can have tokens as its keys, but most keys are field names, such as `oauth2Proxy`.
        unusual_keys = [key for key in self._keys if not may_be_object_name(key)]
        values = [value for value in self._keys_by_value if not self._is_connection_name(value)]

        candidates = (one for text in (*values, *unusual_keys) for one in _list_candidates(text))
        return {candidate: _list_normalized_forms(candidate) for candidate in candidates}


@remember_texts(4_000_000)
def _list_candidates(text: str) -> tuple[str, ...]:
    return tuple(one for layer in _decode_layers(text) for one in list_possible_credentials(layer))


@remember_texts(1_000_000)
def _list_normalized_forms(candidate: str) -> frozenset[str]:
    return frozenset(map(_normalize, list_encoded_forms(candidate)))


def find_in_entries(values: Collection[str], secret_entries: Iterable[str]) -> set[str]:
    """Return the values that occur in the decoded text of an entry of a Secret."""
    layers = (layer for entry in secret_entries for layer in _decode_layers(entry))
    return find_substrings(values, "\0".join(layers))


@remember_texts(2_000_000)
def may_be_credential(text: str) -> bool:
    """Return whether a text has at least 8 characters, and looks random or contains a digit.

    True for `plum7-harbor` and `xKqzPwvB`. False for `team-billing`, for dates and short numbers,
    and for well-known identifiers such as `eu-west-1`.
    """
    if len(text) < _MIN_CREDENTIAL_LENGTH or is_common_value(text) or is_public_identifier(text):
        return False
    if any(character.isdigit() for character in text):
        return True

    # `is_random` expects no separators, so turn `team-billing` into `TeamBilling`.
    camel_case = "".join(word[0].upper() + word[1:] for word in _LETTERS.findall(text))
    return is_random(camel_case)


def list_possible_credentials(value: str) -> list[str]:
    """Return the possible credentials among a value and its words.

    The words matter because `tpl` and `splitList` copy only parts of a value. A URL or a multiline
    text isn't a candidate as a whole, so that its harmless parts stay readable.
    """
    if len(value) < _MIN_CREDENTIAL_LENGTH or is_public_identifier(value):
        return []
    if is_vault_reference(value):
        return []

    parts = set(_DELIMITERS.split(value))
    parts -= {host for host in _URL_HOST.findall(value) if not find_tokens(host)}
    if "\n" not in value and "://" not in value:
        parts.add(value)
    return [part for part in parts if may_be_credential(part)]


def _decode_layers(text: str, depth: int = 0) -> Iterator[str]:
    """Yield the text, and the decoded content of any base64 in it, recursively."""
    yield text
    if depth == _MAX_ENCODING_DEPTH:
        return

    if encoded := decode_text(text):
        yield from _decode_layers(encoded.text, depth + 1)
        return

    # `find_base64_blocks` skips a text that is a single word, so append a space.
    for _, decoded in find_base64_blocks(f"{text} ", gunzip=True):
        yield from _decode_layers(decoded or "", depth + 1)


def _normalize(text: str) -> str:
    """Drop case and separators, which Helm's `upper`, `replace` and `toYaml` can change."""
    return _SEPARATORS.sub("", text.lower())
