"""Decide which fields of an object are secret because of a name such as `password`.

The name can be in four places:

    token: abc                    the field's own key
    credentials: {north: abc}     the key of a parent
    {name: TOKEN, value: abc}     a sibling field
    [--token, abc]                the preceding list item

Fields that only describe or refer to a secret, such as `tlsSecret: web-tls`, stay readable.
"""

import re
from collections.abc import Iterable, Mapping
from enum import Enum, auto
from typing import Any, Final

from foretell.secrets.names import (
    NameOverride,
    SecretNames,
    has_secret_word,
    is_non_secret_key,
    is_password_name,
    normalize_name,
)
from foretell.secrets.randomness import resembles_name
from foretell.secrets.readable import is_name, is_ordinary_setting
from foretell.secrets.tracing import may_be_credential

_JSON_SCHEMA_TYPES: Final = ("string", "object", "array", "integer", "number", "boolean")

# The key of a variable's name: `name` or `ParameterKey`, but not `hostname`.
_NAME_KEY: Final = re.compile(r"(?i)(?:parameter|header)?_?(?:name|key)?|variable|env|field|path")
# The key of a variable's value: `value` or `header_value`, but not `valueFrom`.
_VALUE_KEY: Final = re.compile(r"(?i)(?:parameter|header)?_?values?|value_string|default|val")
# A variable with this `type` contains only the name of a secret.
_SECRET_STORES: Final = ("PARAMETER_STORE", "SECRETS_MANAGER")
# `--api-token`, but not `--token=abc` or `-p`.
_OPTION: Final = re.compile(r"--?([A-Za-z][\w-]+)")

# Secret only if the value looks like a token: `primary_key` (it may name a column), but not `key`.
_AMBIGUOUS_KEY: Final = re.compile(r"(?i)(?:ssh|primary|secondary|deploy)[-_]?key")
# Upper case, lower case and digits: `Zk7qP2vX9mW4tR8s`, but not a hash or UUID, which has one case.
_TOKEN_ALPHABET: Final = re.compile(r"(?=.*[a-z])(?=.*[A-Z])(?=.*\d)[\w+=~-]{16,}")

# Next to one of its listed siblings, a key refers to a secret that is stored elsewhere.
_SECRET_REF_SIBLINGS: Final = {
    "key": ("name",),
    "secretKey": ("remoteRef", "sourceRef"),
    "secret": ("version", "versions", "items"),
}
# Normalized keys that name a Kubernetes Secret: `_tls_secret_`, but not `_client_secret_`.
_SECRET_REF_KEY: Final = re.compile(
    r"_secrets_\Z"
    r"|_(?:tls|ssl|ssh|ca|cert|certificate|username|password|credentials?|auth)_secrets?_\Z"
)
# Normalized keys that select an entry of a Secret: `_password_secret_key_`, but not `_secret_key_`.
_PASSWORD_REF_KEY: Final = re.compile(r"_passwords?_secret_(?:[a-z]+_)?key_\Z")
# Likewise for the entry that holds a key: `_api_key_key_`, but not `_key_encryption_key_`.
_KEY_REF_KEY: Final = re.compile(r"_(?:api)?key_(?:id_)?key_\Z")
# The start of a description: `secretRef is Optional`, but not the label `client secret`.
_CLAUSE: Final = re.compile(r"(\S++) (?:is|are) [a-zA-Z]++")


class _Condition(Enum):
    """A test of a field's value or siblings. The field is secret if any test for its key passes."""

    ALWAYS = auto()
    UNLESS_DESCRIPTIVE = auto()  # `token: abc`, but not `token_ttl: 1h` or `tlsSecret: web-tls`
    UNLESS_PATH = auto()  # the same, but not `HOME: /srv` below a workload named `token-api`
    IF_TOKEN = auto()  # `primary_key: Zk7qP2vX9mW4tR8s`, but not `primary_key: id`
    IF_SECRET_VARIABLE = auto()  # `value: abc` next to `name: TOKEN`


class SecretFieldFinder:
    """Applies the rules for secret names to one object or list item at a time."""

    def __init__(self, names: SecretNames) -> None:
        self.names = names
        # Many objects have the same keys, and usually none of them can be secret.
        self._candidates_by_keys: dict[tuple[str, ...], list[tuple[str, _Condition]]] = {}

    def find_keys(self, fields: Mapping[str, Any]) -> set[str]:
        """Return the keys of the secret fields in an ordinary object."""
        keys = tuple(fields)
        candidates = self._candidates_by_keys.get(keys)
        if candidates is None:
            candidates = self._list_candidates(keys, inherited=None)
            self._candidates_by_keys[keys] = candidates

        if not candidates:
            return set()
        return {key for key, condition in candidates if self._holds(condition, key, fields)}

    def find_keys_below_secret_name(self, fields: Mapping[str, Any], parent_key: str) -> set[str]:
        """Return the keys of the secret fields in an object below a key such as `credentials`."""
        is_json_schema = "value" not in fields and fields.get("type") in _JSON_SCHEMA_TYPES
        if is_json_schema:
            # A schema only describes a secret, but its default may be a real one.
            return {"default"} if _looks_like_token(fields.get("default")) else set()

        # Below `passwords`, even `user` and `database` are secret: each key names an account.
        lists_accounts = parent_key.lower().endswith("passwords")
        inherited = _Condition.ALWAYS if lists_accounts else _Condition.UNLESS_PATH
        candidates = self._list_candidates(fields, inherited)
        return {key for key, condition in candidates if self._holds(condition, key, fields)}

    def is_secret_argument(self, previous: Any, argument: Any) -> bool:
        """Return whether a list item is the value of an option such as `--token`."""
        if not isinstance(previous, str) or not isinstance(argument, str):
            return False
        option = _OPTION.fullmatch(previous)
        return bool(option and not argument.startswith("-") and self.names.is_secret(option[1]))

    def _list_candidates(
        self, keys: Iterable[str], inherited: _Condition | None
    ) -> list[tuple[str, _Condition]]:
        """Return the keys that may be secret. `inherited` applies to keys with no secret word."""
        candidates = []
        for key in keys:
            if _VALUE_KEY.fullmatch(key):
                candidates.append((key, _Condition.IF_SECRET_VARIABLE))

            # The first match wins: the user's settings, the key's own words, then its parent's.
            override = self.names.get_override(key)
            if override is NameOverride.SHOW:
                continue
            if override is NameOverride.MASK:
                candidates.append((key, _Condition.ALWAYS))
            elif has_secret_word(key):
                candidates.append((key, _Condition.UNLESS_DESCRIPTIVE))
            elif inherited:
                candidates.append((key, inherited))
            elif _AMBIGUOUS_KEY.fullmatch(key):
                candidates.append((key, _Condition.IF_TOKEN))
        return candidates

    def _holds(self, condition: _Condition, key: str, fields: Mapping[str, Any]) -> bool:
        match condition:
            case _Condition.IF_SECRET_VARIABLE:
                return self._is_secret_variable(fields)
            case _Condition.UNLESS_DESCRIPTIVE:
                return not (_only_describes_secret(key, fields) or _is_sentence(key, fields[key]))
            case _Condition.UNLESS_PATH:
                return not (_only_describes_secret(key, fields) or _is_plain_path(fields[key]))
            case _Condition.IF_TOKEN:
                return _looks_like_token(fields[key])
            case _Condition.ALWAYS:
                return True

    def _is_secret_variable(self, fields: Mapping[str, Any]) -> bool:
        """Return whether the object is a secret variable, such as `{name: TOKEN, value: …}`."""
        if fields.get("type") in _SECRET_STORES:
            return False
        names = (fields[key] for key in fields if _NAME_KEY.fullmatch(key))
        return any(
            isinstance(name, str) and self.names.is_secret(name, is_variable=True) for name in names
        )


def _only_describes_secret(key: str, fields: Mapping[str, Any]) -> bool:
    """Return whether a field is a setting such as `token_ttl`, or holds just a secret's name."""
    value = fields[key]
    if is_non_secret_key(key):
        return not _looks_like_token(value)
    if key in ("secret_id", "tlsSecret") and resembles_name(str(value)):
        return True  # these keys also allow abbreviated names, such as `kvshopprdneu`
    if not _is_reference_key(key, fields):
        return False

    references = value if isinstance(value, list) else [value]
    return all(reference is None or _is_name_or_path(reference) for reference in references)


def _is_reference_key(key: str, fields: Mapping[str, Any]) -> bool:
    """Return whether a field is expected to name a secret, as in `{secret: db, version: 2}`."""
    if "/" in key and "secret" in key.lower():
        return True  # an annotation such as `nginx.org/auth-secret`
    if key.endswith("secret_id") or _SECRET_REF_KEY.search(normalize_name(key)):
        return True
    if _PASSWORD_REF_KEY.search(normalize_name(key)) and str(fields[key]).endswith("-password"):
        return True  # `keyPasswordSecretKey: key-password`
    if _KEY_REF_KEY.search(normalize_name(key)):
        entry = str(fields[key])
        if has_secret_word(entry, is_variable=True) or not may_be_credential(entry):
            return True  # `apiKeyKey: S3_API_KEY`

    siblings = ("secretName", *_SECRET_REF_SIBLINGS.get(key, ()))
    return not fields.keys().isdisjoint(siblings)


def _is_sentence(key: str, value: Any) -> bool:
    """Return whether a field is a sentence with a colon: `token is optional: it's for the API`."""
    clause = _CLAUSE.fullmatch(key)
    if not (clause and isinstance(value, str) and " " in value):
        return False
    is_plain = not (is_password_name(key) or any(map(may_be_credential, value.split())))
    return is_non_secret_key(clause[1]) or is_plain


def _is_plain_path(value: Any) -> bool:
    is_path = isinstance(value, str) and value.startswith(("/", "./"))
    return is_path and is_ordinary_setting(value) and not may_be_credential(value)


def _is_name_or_path(value: Any) -> bool:
    return isinstance(value, str) and all(map(is_name, value.split("/")))


def _looks_like_token(value: Any) -> bool:
    return isinstance(value, str) and bool(_TOKEN_ALPHABET.fullmatch(value)) and not is_name(value)
