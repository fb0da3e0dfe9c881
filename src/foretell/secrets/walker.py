"""Classify a document's values: marked sensitive, under a key such as `password`, or ordinary."""

import operator
import re
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from typing import Any, Final

from foretell.secrets.names import (
    SecretNames,
    has_secret_word,
    is_non_secret_key,
    normalize_name,
)
from foretell.secrets.randomness import resembles_name
from foretell.secrets.readable import is_name, is_ref_or_setting
from foretell.secrets.sensitivity import (
    ADDRESS,
    CACHEABLE,
    INSIDE_SECRET,
    PUBLIC,
    SensitiveFlags,
    get_child_flags,
    get_field_flags,
    make_manifest_flags,
    merge_flags,
)
from foretell.text.exact_json import format_json_literal

LAST_APPLIED_ANNOTATIONS: Final = {
    "kubectl.kubernetes.io/last-applied-configuration",
    "kapp.k14s.io/original",
    "objectset.rio.cattle.io/applied",
    "banzaicloud.com/last-applied",
}
"""Annotations that contain a copy of the whole object."""
_MAPS_WITH_USER_CHOSEN_KEYS: Final = ("module_calls", "output_changes")
"""Maps in a Terraform plan whose keys aren't field names. A module named `secrets` isn't secret."""
_NAME_KEY: Final = re.compile(r"(?i)(?:parameter|header)?_?(?:name|key)?|variable|env|field|path")
_VALUE_KEY: Final = re.compile(r"(?i)(?:parameter|header)?_?values?|value_string|default|val")
"""The keys of a variable such as `{name: API_KEY, value: …}`."""
_SECRET_STORES: Final = ("PARAMETER_STORE", "SECRETS_MANAGER")
"""A variable of this type contains only the name of a secret."""
_AMBIGUOUS_KEY: Final = re.compile(r"(?i)(?:ssh|primary|secondary|deploy)[-_]?key")
"""Keys that are secret only if their value looks like a token: `primary_key` may name a column."""
_SECRET_REF_SIBLINGS: Final = {
    "key": ("name",),
    "secretKey": ("remoteRef", "sourceRef"),
    "secret": ("version", "versions", "items"),
}
"""Next to one of its listed siblings, a key refers to a secret that is stored elsewhere."""
_SECRET_REF_KEY: Final = re.compile(
    r"_secrets_\Z|_(?:tls|ssl|ssh|ca|cert|certificate|username|password|credentials?|auth)_secrets?_\Z"
)
"""Keys for the name of a Kubernetes Secret, such as `tlsSecret`."""
_PASSWORD_REF_KEY: Final = re.compile(r"_passwords?_secret_(?:[a-z]+_)?key_\Z")
"""Keys that select a password in a Secret, as in `keyPasswordSecretKey: key-password`."""
_JSON_SCHEMA_TYPES: Final = ("string", "object", "array", "integer", "number", "boolean")
_OPTION: Final = re.compile(r"--?([A-Za-z][\w-]+)")
_TOKEN_ALPHABET: Final = re.compile(r"(?=.*[a-z])(?=.*[A-Z])(?=.*\d)[\w+=~-]{16,}")
"""Long text with upper case, lower case and digits. Hashes and UUIDs use only one case."""
_MAX_SHORT_NUMBER_DIGITS: Final = 3


class Walker(ABC):
    """Calls a `visit_*` method for each value of a document, which returns its replacement."""

    def __init__(self, names: SecretNames) -> None:
        self.names = names
        self._candidate_keys_cache: dict[tuple[str, ...], list[str]] = {}
        self._tree_cache: dict[str, Any] = {}

    @abstractmethod
    def visit_sensitive(self, value: Any, key: str) -> Any:
        """Visit a value that is marked as sensitive. It can be a whole object or list."""

    @abstractmethod
    def visit_field_of_secret(self, value: Any, key: str) -> Any:
        """Visit a scalar inside a secret, such as the host in a parsed connection string."""

    @abstractmethod
    def visit_secret_by_name(self, value: Any, key: str) -> Any:
        """Visit a scalar whose name, such as `password`, indicates a secret."""

    @abstractmethod
    def visit_string(self, text: str, key: str) -> Any:
        """Visit any other string. It can still contain secrets, such as a password in a URL."""

    def is_public_setting(self, value: Any, key: str) -> bool:
        """Return whether a scalar inside a secret is visited like an ordinary value."""
        return False

    def visit_address(self, address: str) -> Any:
        """Visit the address of a Terraform resource."""
        return self.visit_string(address, "")

    def visit_number(self, number: Any) -> Any:
        """Visit any other number or boolean."""
        return number

    def visit_keys(self, keys: tuple[str, ...]) -> tuple[str, ...]:
        """Visit the keys of an object."""
        return keys

    def visit_key_without_value(
        self, fields: dict[str, Any], parent_key: str, name_looks_secret: bool
    ) -> Any:
        """Visit an object such as `{abc: null}`, which may come from the unquoted text `{abc}`."""
        return self._walk_object(fields, None, parent_key, name_looks_secret)

    def walk(
        self,
        value: Any,
        flags: SensitiveFlags = None,
        key: str = "",
        name_looks_secret: bool = False,
    ) -> Any:
        """Return `value` with each part replaced by the result of its `visit_*` method.

        Returns the same object if nothing is replaced. `name_looks_secret` means that the value or
        one of its parents has a name such as `password`.
        """
        if flags is True:
            return self.visit_sensitive(value, key)
        if value is None or flags is PUBLIC:
            return value
        if type(value) is dict:
            if flags is CACHEABLE:
                return self._walk_cached(value)
            if len(value) == 1 and not flags and None in value.values():
                return self.visit_key_without_value(value, key, name_looks_secret)
            return self._walk_object(value, flags, key, name_looks_secret)
        if type(value) is list:
            return self._walk_list(value, flags, key, name_looks_secret)
        return self._visit_scalar(value, flags, key, name_looks_secret)

    def _visit_scalar(
        self, value: Any, flags: SensitiveFlags, key: str, name_looks_secret: bool
    ) -> Any:
        if flags is INSIDE_SECRET and (name_looks_secret or not self.is_public_setting(value, key)):
            return self.visit_field_of_secret(value, key)
        if name_looks_secret and not _is_reference_bool_or_short_number(value):
            return self.visit_secret_by_name(value, key)
        if not isinstance(value, str):
            return self.visit_number(value)
        return self.visit_address(value) if flags is ADDRESS else self.visit_string(value, key)

    def _walk_object(
        self,
        fields: dict[str, Any],
        flags: SensitiveFlags,
        parent_key: str,
        name_looks_secret: bool,
    ) -> dict[str, Any]:
        if "kind" in fields and (manifest_flags := make_manifest_flags(fields)):
            flags, name_looks_secret = merge_flags(flags, manifest_flags), False
        keys, field_flags = tuple(fields), get_field_flags(flags, fields)
        secret_keys = self._find_secret_keys(fields, parent_key, name_looks_secret)
        replacements = {}
        for key, value in fields.items():
            if type(value) is str and key not in field_flags and key not in secret_keys:
                replacement = self.visit_string(value, key)  # a shortcut for most fields
            else:
                replacement = self.walk(value, field_flags.get(key), key, key in secret_keys)
            if replacement is not value:
                replacements[key] = replacement
        if replacements:
            fields = fields | replacements
        new_keys = self.visit_keys(keys)
        return fields if new_keys == keys else dict(zip(new_keys, fields.values(), strict=True))

    def _walk_list(
        self, items: list[Any], flags: SensitiveFlags, key: str, name_looks_secret: bool
    ) -> list[Any]:
        new_items, previous = [], None
        for index, item in enumerate(items):
            is_secret = name_looks_secret or self._is_secret_argument(previous, item)
            item_key = "" if type(item) is dict else key
            new_items.append(self.walk(item, get_child_flags(flags, index), item_key, is_secret))
            previous = item
        return items if all(map(operator.is_, new_items, items)) else new_items

    def _walk_cached(self, tree: dict[str, Any]) -> Any:
        """Walk a tree and cache the result, because many resources have an equal tree."""
        cache_key = repr(tree)
        if cache_key not in self._tree_cache:
            new_tree = self.walk(tree)
            self._tree_cache[cache_key] = None if new_tree is tree else new_tree
        return self._tree_cache[cache_key] or tree

    # Values whose name indicates a secret
    #
    # The name can be the value's key (`token: …`), a parent's key (`credentials: {a: …}`), a
    # sibling field (`{name: TOKEN, value: …}`), or the preceding argument (`[--token, …]`).

    def _find_secret_keys(
        self, fields: Mapping[str, Any], parent_key: str, name_looks_secret: bool
    ) -> set[str]:
        """Return the keys of the fields whose name, or whose parent's name, indicates a secret."""
        if name_looks_secret:
            if "value" not in fields and fields.get("type") in _JSON_SCHEMA_TYPES:
                # A JSON schema only describes a secret, but its default may be a real one.
                return {"default"} if _looks_like_token(fields.get("default")) else set()
            return {key for key in fields if self._is_secret_field(key, fields, parent_key)}
        keys = tuple(fields)
        if (candidates := self._candidate_keys_cache.get(keys)) is None:
            candidates = self._candidate_keys_cache[keys] = list(filter(self._may_be_secret, keys))
        if not candidates or parent_key in _MAPS_WITH_USER_CHOSEN_KEYS:
            return set()
        return {key for key in candidates if self._is_secret_field(key, fields, None)}

    def _may_be_secret(self, key: str) -> bool:
        """Return whether a field with this key can be secret even if its parent isn't."""
        return bool(
            has_secret_word(key)
            or self.names.get_override(key)
            or _VALUE_KEY.fullmatch(key)
            or _AMBIGUOUS_KEY.fullmatch(key)
        )

    def _is_secret_field(
        self, key: str, fields: Mapping[str, Any], secret_parent_key: str | None
    ) -> bool:
        """Return whether the name of `fields[key]`, or of its parent, indicates a secret.

        `secret_parent_key` is the parent's key if the parent counts as secret, otherwise None.
        """
        if _VALUE_KEY.fullmatch(key) and self._is_secret_variable(fields):
            return True
        if (override := self.names.get_override(key)) is not None:
            return override
        if not has_secret_word(key):
            if secret_parent_key is None:
                return _AMBIGUOUS_KEY.fullmatch(key) is not None and _looks_like_token(fields[key])
            if secret_parent_key.lower().endswith("passwords"):
                return True  # the keys are accounts, such as `user` or `database`
        return (
            _looks_like_token(fields[key])
            if is_non_secret_key(key)
            else not _holds_name_of_secret(key, fields)
        )

    def _is_secret_variable(self, fields: Mapping[str, Any]) -> bool:
        """Return whether the object is a secret variable, such as `{name: TOKEN, value: …}`."""
        names = (fields[key] for key in fields if _NAME_KEY.fullmatch(key))
        return fields.get("type") not in _SECRET_STORES and any(
            isinstance(name, str) and self.names.is_secret(name, is_variable=True) for name in names
        )

    def _is_secret_argument(self, previous: Any, argument: Any) -> bool:
        """Return whether a list item is the value of an option such as `--token`."""
        if not isinstance(previous, str) or not isinstance(argument, str):
            return False
        option = _OPTION.fullmatch(previous)
        return bool(option and not argument.startswith("-") and self.names.is_secret(option[1]))


def _holds_name_of_secret(key: str, fields: Mapping[str, Any]) -> bool:
    """Return whether a field holds just a secret's name, as in `{secret: db, version: latest}`."""
    if key in ("secret_id", "tlsSecret") and resembles_name(str(fields[key])):
        return True
    is_reference_key = (
        ("/" in key and "secret" in key.lower())  # an annotation such as `nginx.org/auth-secret`
        or key.endswith("secret_id")
        or _SECRET_REF_KEY.search(normalize_name(key)) is not None
        or (
            _PASSWORD_REF_KEY.search(normalize_name(key)) is not None
            and str(fields[key]).endswith("-password")
        )
        or not fields.keys().isdisjoint(("secretName", *_SECRET_REF_SIBLINGS.get(key, ())))
    )
    values = fields[key] if isinstance(fields[key], list) else [fields[key]]
    return is_reference_key and all(
        value is None or (isinstance(value, str) and all(map(is_name, value.split("/"))))
        for value in values
    )


def _looks_like_token(value: Any) -> bool:
    return isinstance(value, str) and bool(_TOKEN_ALPHABET.fullmatch(value)) and not is_name(value)


def _is_reference_bool_or_short_number(value: Any) -> bool:
    """Return whether the value is a reference such as `${TOKEN}`, a boolean or a short number."""
    if isinstance(value, str):
        return is_ref_or_setting(value)
    return isinstance(value, bool) or len(format_json_literal(value)) <= _MAX_SHORT_NUMBER_DIGITS


def list_descendants(value: Any, key: str = "") -> Iterator[tuple[str, Any]]:
    """Yield (key, value) for everything below a value. List items have the key of their list."""
    if isinstance(value, dict | list):
        children = value.items() if isinstance(value, dict) else [(key, item) for item in value]
        for child_key, child in children:
            yield child_key, child
            yield from list_descendants(child, child_key)
