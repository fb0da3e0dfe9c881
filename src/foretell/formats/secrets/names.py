"""Decide by its name whether a value is secret, for values that nothing marks.

One list for every format: `db_password`, `DB-PASSWORD` and `dbPassword` are the same name. A name
that ends in a word such as `length` or `url` is only about a secret.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Any, Final

from foretell.formats.secrets.values import is_name

NAMING_ATTRIBUTE: Final = (
    r"(?:\w+_)?(?:name|identifier)|(?:account_)?id|bucket|arn|project|domain|repository"
)
"""Terraform attributes that identify the object that is created, changed or destroyed."""

_SECRET: Final = re.compile(
    r"passw(?:or)?d|passphrase|passcode|secret(?!ar)|token(?!i[sz])|credential|bearer"
    r"|conn(?:ection)?_?str(?:ings?)?_|recovery_?code|priv_?key|_(?:db|admin|root|store|key)pass_"
    r"|(?:api|access|private|account|auth|encryption|signing|shared|hmac|license|unseal)_?key"
    r"|_(?:client|master|app|application|tls|ssl|instrumentation|integration|recovery)_key_"
    r"|_(?:pass|pwd|pw|creds|dsn|psk|jwt|cookie|auth_header|basic_auth|webhook_url)_"
    r"|_kube_?config_?(?:raw|data)?_\Z"
)
"""Parts of secret names. `_` is the edge of a word."""
_SECRET_VARIABLE: Final = re.compile(r"_(?:key|auth|authorization|private)_(?:\d+_)?\Z")
"""Further endings of environment variables, headers and settings, such as `STRIPE_KEY`."""
_AMBIGUOUS: Final = re.compile(r"(?i)(?:ssh|primary|secondary|deploy)[-_]?key")
"""Names that are secret only with a random value: a `primary_key` can also be a column."""

_DESCRIPTIVE_WORDS: Final = """
    name names ref refs from reference references arn arns path paths file files dir url uri issuer
    length size count age ttl expiry expires expiration validity lifetime lifespan duration interval
    period time at days hours minutes minute seconds rotation uses usage use
    id type types kind class mode format version versions status enabled required algorithm alg
    encryption strategy method methods provider providers source store manager by property
    policy policies permissions scope scopes audience audiences role identity prevention
    user username login host hostname port database dbname engine endpoint address region location
    namespace project account spec template templates items labels annotations description
    fingerprint thumbprint pattern iat exp header prefix context expression domains cidrs stdin
    units model filename directory urls link len limit timeout ms in suffix domain behavior
    identifier server cluster bucket queue topic catalog sslmode email owner namespaces
    image repository tag resources selector tolerations affinity
"""
_DESCRIPTIVE_SUFFIXES: Final = frozenset(_DESCRIPTIVE_WORDS.split())
"""Last words of names that describe a secret or say where it is."""
_NON_SECRET_KEY: Final = re.compile(
    r"_(?:public|publishable|kms|partition|sort|range|routing|object|s3|cache|project|primary"
    r"|idempotency|state|site|topology|password)_key_\Z|_public_key"
    r"|_(?:max|no|existing|checksum|automount|image_pull|http|dkim)_(?:\w{0,60}_)?(?:secret|token|password)"
    r"|_cert_hash_\Z|_tokens_per_|_(?:proxy|fastcgi|uwsgi|grpc)_pass_"
)
"""Further names that aren't secret, such as `kms_key`, `max_tokens` and `existingSecret`."""

_SIBLING_NAME = re.compile(r"(?i)(?:parameter|header)?_?(?:name|key)?|variable|env|field|path")
_SIBLING_VALUE = re.compile(r"(?i)(?:parameter|header)?_?values?|value_string|default|val")
_VARIABLE_NAME = re.compile(
    r"[A-Z][A-Z0-9]*(?:_[A-Z0-9]+)+|(?:Proxy-)?Authorization|(?:Set-)?Cookie"
)
"""Environment variables and headers. `authorization = "NONE"` is an attribute."""
_SECRET_ID: Final = re.compile(r"_(?:secret|access_key)_id_\Z")
"""Credentials in some services, and names in others."""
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
_STORES: Final = ("PARAMETER_STORE", "SECRETS_MANAGER")
"""A variable of this type contains the name of a secret."""
_MANIFEST_CONTENT: Final = frozenset({"metadata", "data", "stringdata"})
_READABLE_FIELDS: Final = frozenset({"apiVersion", "kind", "metadata", "type", "immutable"})
_METADATA_FIELDS: Final = """
    name namespace generateName labels annotations finalizers ownerReferences managedFields uid
    resourceVersion generation selfLink creationTimestamp deletionTimestamp
    deletionGracePeriodSeconds
"""
_READABLE_METADATA: Final = frozenset(_METADATA_FIELDS.split())
_COPIES: Final = frozenset(
    (
        *("kubectl.kubernetes.io/last-applied-configuration", "kapp.k14s.io/original"),
        *("objectset.rio.cattle.io/applied", "banzaicloud.com/last-applied"),
    )
)
"""Annotations that repeat the whole object."""
_HINTS: Final = (
    *("pass", "secret", "token", "cred", "key", "pwd", "pw", "psk", "dsn", "jwt", "auth"),
    *("cookie", "bearer", "private", "config", "conn", "webhook", "code"),
)
"""Each secret name contains one of these."""
_MAX_NAME_LENGTH: Final = 200
_SCHEMA_TYPES: Final = ("string", "object", "array", "integer", "number", "boolean")
_CAMEL = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")
_NOT_WORD = re.compile(r"[\W_]+")
_QUALIFIER = re.compile(r"(?<![\w.-])(?:[\w-]+\.)+[a-z]{2,}[/:]|secretsmanager:")
"""The domain in a name: `token.actions.githubusercontent.com:sub`."""


class Inside(Enum):
    """What a value is part of."""

    NOTHING = "nothing secret"
    NAMED = "a value with a secret name: members that describe the secret are readable"
    MARKED = "a value that is marked as sensitive, with its keys"
    SECRET = "the content of a secret: its keys are readable"
    MANIFEST = "a Kubernetes Secret: its names and type are readable"
    METADATA = "the metadata of a Kubernetes Secret"
    COPY = "a text that repeats the whole object"
    USER_NAMED = "objects whose names say nothing about their members"


_FIXED: Final = {
    **dict.fromkeys(_COPIES, Inside.COPY),
    **dict.fromkeys(("module_calls", "output_changes"), Inside.USER_NAMED),
}
"""Members with a meaning of their own."""


@dataclass(frozen=True)
class Names:
    """Which names are secret. `mask` and `show` are globs, in any case, that come first."""

    mask: tuple[str, ...] = ()
    show: tuple[str, ...] = ()

    def is_secret(self, name: str, *, is_variable: bool = False) -> bool:
        """Return whether a value with this name is secret.

        `is_variable`: it's the name of a variable or setting, and not of an attribute.
        """
        mentions_secret, is_about = _classify(self.mask, self.show, name, is_variable)
        return mentions_secret and not is_about

    def may_be_in(self, text: str) -> bool:
        """Return False if the text certainly has no secret name."""
        lowered = text.lower()
        return bool(self.mask) or any(hint in lowered for hint in _HINTS)

    def are_ordinary(self, keys: Iterable[str]) -> bool:
        """Return whether no object with these members has a secret one."""
        return not any(
            key in _FIXED
            or key == "kind"
            or _AMBIGUOUS.fullmatch(key)
            or _SIBLING_VALUE.fullmatch(key)
            or _classify(self.mask, self.show, key, False)[0]
            for key in keys
        )

    def find_secret_members(self, holder: Mapping[str, Any], inside: Inside) -> dict[str, Inside]:
        """Return the members that are secret, or part of something secret.

        The reason may be the name of the member, what the holder is inside of, a name beside it as
        in `{name: API_KEY, value: …}`, or that the holder is a Kubernetes Secret.
        """
        if inside in (Inside.SECRET, Inside.MARKED):
            return dict.fromkeys(holder, inside)
        if inside is Inside.METADATA:
            misplaced = [k for k in ("labels", "annotations") if isinstance(holder.get(k), list)]
            return dict.fromkeys([*holder.keys() - _READABLE_METADATA, *misplaced], Inside.SECRET)
        if inside is Inside.MANIFEST or is_secret_manifest(holder):
            hidden = dict.fromkeys(holder.keys() - _READABLE_FIELDS, Inside.SECRET)
            return {**hidden, "metadata": Inside.METADATA}
        if _get_kind(holder) == "secretlist":
            return {"items": Inside.MANIFEST}
        if inside is Inside.USER_NAMED:
            return {}
        if inside is Inside.NAMED and _is_schema(holder):
            return {"default": inside} if _is_random(holder.get("default")) else {}
        secret = {
            key: _FIXED.get(key, Inside.NAMED)
            for key, item in holder.items()
            if key in _FIXED or self._is_secret_member(key, item, holder, inside)
        }
        return secret | dict.fromkeys(self._find_named_by_sibling(holder), Inside.NAMED)

    def _is_secret_member(
        self, key: str, item: Any, holder: Mapping[str, Any], inside: Inside
    ) -> bool:
        mentions_secret, is_about = _classify(self.mask, self.show, key, False)
        if not mentions_secret and inside is not Inside.NAMED:
            return (
                bool(_AMBIGUOUS.fullmatch(key))
                and _is_random(item)
                and not _matches(key, self.show)
            )
        if is_about:
            return _is_random(item) and not _matches(key, self.show)
        return _matches(key, self.mask) or not _refers_to_secret(key, item, holder)

    def _find_named_by_sibling(self, holder: Mapping[str, Any]) -> list[str]:
        values = list(filter(_SIBLING_VALUE.fullmatch, holder))
        if not values or holder.get("type") in _STORES:
            return []
        names = (holder[key] for key in filter(_SIBLING_NAME.fullmatch, holder))
        is_named = any(
            isinstance(name, str) and self.is_secret(name, is_variable=True) for name in names
        )
        return values if is_named else []


DEFAULT_NAMES: Final = Names()


@lru_cache(maxsize=16_384)
def _classify(
    mask: tuple[str, ...], show: tuple[str, ...], name: str, is_variable: bool
) -> tuple[bool, bool]:
    """Return (whether the name mentions a secret, whether it only describes something)."""
    if len(name) > _MAX_NAME_LENGTH or name.count(" ") > 2:  # a sentence, not a name
        return False, True
    if _matches(name, show):
        return False, True
    if _matches(name, mask):
        return True, False
    words = _split_words(name)
    is_variable = is_variable or _VARIABLE_NAME.fullmatch(name) is not None
    mentions_secret = _SECRET.search(words) is not None or (
        is_variable and _SECRET_VARIABLE.search(words) is not None
    )
    last = words.strip("_0123456789").rpartition("_")[2]
    is_about = last in _DESCRIPTIVE_SUFFIXES or _NON_SECRET_KEY.search(words) is not None
    return mentions_secret, is_about and _SECRET_ID.search(words) is None


def _matches(name: str, globs: Iterable[str]) -> bool:
    return any(fnmatchcase(name.lower(), glob.lower()) for glob in globs)


def is_descriptive(name: str) -> bool:
    """Return whether a name says that its value is a name, a place or another property."""
    return _classify((), (), name, False)[1]


def _refers_to_secret(key: str, item: Any, holder: Mapping[str, Any]) -> bool:
    """Return whether a member with a secret name contains only the name of a secret.

    These are annotations (`example.com/auth-secret: basic`), ids, and references such as
    `{secret: db, version: latest}`.
    """
    return (
        ("/" in key and "secret" in key.lower())
        or "secretName" in holder
        or not _REFERENCES.get(key, frozenset()).isdisjoint(holder)
        or key.endswith("secret_id")
        or _SECRET_OBJECT.search(_split_words(key)) is not None
    ) and all(
        name is None or (isinstance(name, str) and all(map(is_name, name.split("/"))))
        for name in (item if isinstance(item, list) else [item])
    )


def _split_words(name: str) -> str:
    """Return a name in snake case, with `_` at both ends."""
    words = _CAMEL.sub("_", _QUALIFIER.sub("", name, count=1))
    return _NOT_WORD.sub("_", f"_{words}_").lower()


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
