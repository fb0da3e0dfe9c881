"""Find the secret members of an object: by their keys, or because it's a Kubernetes Secret."""

import re
from collections.abc import Mapping, Sequence
from enum import Enum
from functools import lru_cache
from itertools import pairwise
from typing import Any, Final, NamedTuple

from foretell.formats.secrets.names import NameCategory, Names, split_words
from foretell.formats.secrets.values import is_name

_SIBLING_NAME = re.compile(r"(?i)(?:parameter|header)?_?(?:name|key)?|variable|env|field|path")
_SIBLING_VALUE = re.compile(r"(?i)(?:parameter|header)?_?values?|value_string|default|val")
_RANDOM: Final = re.compile(r"(?=.*[a-z])(?=.*[A-Z])(?=.*\d)[\w+=~-]{16,}")
_REFERENCES: Final = {
    "key": frozenset({"name"}),
    "secretKey": frozenset({"remoteRef", "sourceRef"}),
    "secret": frozenset({"version", "versions", "items"}),
}
"""Members that contain the name of a secret if one of these is beside them."""
_SECRET_OBJECT: Final = re.compile(
    r"_secrets_\Z|_(?:tls|ssl|ssh|ca|cert|certificate|username|password|credentials?|auth)_secrets?_\Z"
)
"""Members with the name of a Kubernetes Secret, by what the Secret contains: `tlsSecret`."""
_SECRET_STORES: Final = ("PARAMETER_STORE", "SECRETS_MANAGER")
"""A variable of this type contains the name of a secret."""
_MANIFEST_CONTENT: Final = frozenset({"metadata", "data", "stringdata"})
_READABLE_FIELDS: Final = frozenset({"apiVersion", "kind", "metadata", "type", "immutable"})
_METADATA_FIELDS: Final = """
    name namespace generateName labels annotations finalizers ownerReferences managedFields uid
    resourceVersion generation selfLink creationTimestamp deletionTimestamp
    deletionGracePeriodSeconds
"""
_READABLE_METADATA: Final = frozenset(_METADATA_FIELDS.split())
_COPY_ANNOTATIONS: Final = frozenset(
    (
        *("kubectl.kubernetes.io/last-applied-configuration", "kapp.k14s.io/original"),
        *("objectset.rio.cattle.io/applied", "banzaicloud.com/last-applied"),
    )
)
"""Annotations that repeat the whole object."""
_SCHEMA_TYPES: Final = ("string", "object", "array", "integer", "number", "boolean")
_AMBIGUOUS: Final = re.compile(r"(?i)(?:ssh|primary|secondary|deploy)[-_]?key")
"""Names that are secret only with a random value: a `primary_key` can also be a column."""
_FLAG = re.compile(r"--?([A-Za-z][\w-]+)")


class ParentKind(Enum):
    """What a value is part of."""

    NOTHING = "nothing secret"
    NAMED = "a value with a secret name: members that describe the secret are readable"
    PASSWORDS = "a map of passwords: its keys are accounts, such as `user` or `database`"
    MARKED = "a value that is marked as sensitive, with its keys"
    SECRET = "the content of a secret: its keys are readable"
    MANIFEST = "a Kubernetes Secret: its names and type are readable"
    DATA = "the data of a Kubernetes Secret: its keys are readable, and its values are marked"
    METADATA = "the metadata of a Kubernetes Secret"
    COPY = "a text that repeats the whole object"
    USER_NAMED = "objects whose names say nothing about their members"


_SPECIAL_KEYS: Final = {
    **dict.fromkeys(_COPY_ANNOTATIONS, ParentKind.COPY),
    **dict.fromkeys(("module_calls", "output_changes"), ParentKind.USER_NAMED),
}
"""Keys whose meaning is defined by Kubernetes tools or Terraform."""


class _Keys(NamedTuple):
    """The keys of an object that can make a member secret."""

    candidates: tuple[str, ...]
    sibling_names: tuple[str, ...]
    sibling_values: tuple[str, ...]


@lru_cache(maxsize=1024)
def _select_keys(keys: tuple[str, ...], names: Names) -> _Keys:
    """Select the keys once for all objects that have the same ones."""
    harmless = (NameCategory.SHOWN, NameCategory.PROPERTY, NameCategory.OTHER)
    candidates = (
        key
        for key in keys
        if key in _SPECIAL_KEYS or names.classify(key) not in harmless or _AMBIGUOUS.fullmatch(key)
    )
    values = tuple(filter(_SIBLING_VALUE.fullmatch, keys))
    sibling_names = tuple(filter(_SIBLING_NAME.fullmatch, keys)) if values else ()
    return _Keys(tuple(candidates), sibling_names, values)


def are_ordinary(keys: tuple[str, ...], names: Names) -> bool:
    """Return whether no object with these keys has a secret member."""
    return "kind" not in keys and not any(_select_keys(keys, names))


def find_secret_members(
    holder: Mapping[str, Any], inside: ParentKind, names: Names
) -> dict[str, ParentKind]:
    """Return the members that are secret, or part of something secret."""
    if inside in (ParentKind.SECRET, ParentKind.MARKED, ParentKind.DATA):
        return dict.fromkeys(holder, ParentKind.MARKED if inside is ParentKind.DATA else inside)
    if inside is ParentKind.METADATA:
        misplaced = [key for key in ("labels", "annotations") if isinstance(holder.get(key), list)]
        return dict.fromkeys([*holder.keys() - _READABLE_METADATA, *misplaced], ParentKind.SECRET)
    kind = _get_kind(holder)
    if inside is ParentKind.MANIFEST or (kind and is_secret_manifest(holder)):
        content = dict.fromkeys(holder.keys() - _READABLE_FIELDS, ParentKind.SECRET)
        data = dict.fromkeys(("data", "stringData"), ParentKind.DATA)
        return {**content, **data, "metadata": ParentKind.METADATA}
    if kind == "secretlist":
        return {"items": ParentKind.MANIFEST}
    if inside is ParentKind.USER_NAMED:
        return {}
    return _find_named_members(holder, names, inside)


def _find_named_members(
    holder: Mapping[str, Any], names: Names, inside: ParentKind
) -> dict[str, ParentKind]:
    """Return the members that are secret because of a name.

    The name can be the member's key, the object's key, or a sibling field: `{name: API_KEY, value:
    …}`.
    """
    has_secret_name = inside in (ParentKind.NAMED, ParentKind.PASSWORDS)
    if has_secret_name and _is_schema(holder):
        return {"default": ParentKind.NAMED} if _is_random(holder.get("default")) else {}
    keys = _select_keys(tuple(holder), names)
    members = {
        key: _classify_member(key, holder[key])
        for key in (holder if has_secret_name else keys.candidates)
        if key in _SPECIAL_KEYS or _is_secret_member(key, holder, names.classify(key), inside)
    }
    for key in keys.sibling_names:
        is_secret = isinstance(holder[key], str) and names.is_secret(holder[key], is_variable=True)
        if is_secret and holder.get("type") not in _SECRET_STORES:
            members |= dict.fromkeys(keys.sibling_values, ParentKind.NAMED)
    return members


def _classify_member(key: str, value: Any) -> ParentKind:
    if isinstance(value, dict) and key.lower().endswith("passwords"):
        return ParentKind.PASSWORDS
    return _SPECIAL_KEYS.get(key, ParentKind.NAMED)


def _is_secret_member(
    key: str, holder: Mapping[str, Any], meaning: NameCategory, inside: ParentKind
) -> bool:
    if inside is ParentKind.PASSWORDS and meaning in (NameCategory.OTHER, NameCategory.PROPERTY):
        return True
    if meaning is NameCategory.SECRET or (
        meaning is NameCategory.OTHER and inside is ParentKind.NAMED
    ):
        return not _refers_to_secret(key, holder)
    return meaning is NameCategory.MASKED or (
        meaning is not NameCategory.SHOWN and _is_random(holder[key])
    )


def _refers_to_secret(key: str, holder: Mapping[str, Any]) -> bool:
    """Return whether a member with a secret name contains only the name of a secret.

    These are annotations (`example.com/auth-secret: basic`), ids, and references such as
    `{secret: db, version: latest}`.
    """
    item = holder[key]
    return (
        ("/" in key and "secret" in key.lower())
        or "secretName" in holder
        or (key in _REFERENCES and not _REFERENCES[key].isdisjoint(holder))
        or key.endswith("secret_id")
        or _SECRET_OBJECT.search(split_words(key)) is not None
    ) and all(
        name is None or (isinstance(name, str) and all(map(is_name, name.split("/"))))
        for name in (item if isinstance(item, list) else [item])
    )


def find_secret_arguments(items: Sequence[Any], names: Names) -> set[int]:
    """Return the indexes of values after a secret flag: `["--token", "x"]`."""
    return {
        index
        for index, (flag, value) in enumerate(pairwise(items), 1)
        if isinstance(flag, str)
        and isinstance(value, str)
        and not value.startswith("-")
        and (match := _FLAG.fullmatch(flag)) is not None
        and names.is_secret(match[1])
    }


def _is_random(value: Any) -> bool:
    return isinstance(value, str) and _RANDOM.fullmatch(value) is not None and not is_name(value)


def is_secret_manifest(value: Any) -> bool:
    """Return whether this is a Kubernetes Secret, in any API group.

    `{kind: Secret, name: tls}` is a reference.
    """
    return (
        isinstance(value, Mapping)
        and _get_kind(value) == "secret"
        and not _MANIFEST_CONTENT.isdisjoint(map(str.lower, value))
    )


def _get_kind(value: Mapping[str, Any]) -> str:
    kind = value.get("kind")
    return kind.strip().lower() if isinstance(kind, str) else ""


def _is_schema(holder: Mapping[str, Any]) -> bool:
    """Return whether a JSON schema describes the secret, as in a CustomResourceDefinition."""
    return "value" not in holder and holder.get("type") in _SCHEMA_TYPES
