"""Rule 2: decide by its name whether a value is secret.

One list for every format: `db_password`, `DB-PASSWORD` and `dbPassword` are the same name. A name
that ends in a word such as `length` or `url` is only about a secret.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Final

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
"""More endings of environment variables, headers and settings, such as `STRIPE_KEY`."""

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
"""More names that aren't secret, such as `kms_key`, `max_tokens` and `existingSecret`."""

_VARIABLE_NAME = re.compile(
    r"[A-Z][A-Z0-9]*(?:_[A-Z0-9]+)+|(?:Proxy-)?Authorization|(?:Set-)?Cookie"
)
"""Environment variables and headers. `authorization = "NONE"` is an attribute."""
_SECRET_ID: Final = re.compile(r"_(?:secret|access_key)_id_\Z")
"""Credentials in some services, and names in others."""
_HINTS: Final = (
    *("pass", "secret", "token", "cred", "key", "pwd", "pw", "psk", "dsn", "jwt", "auth"),
    *("cookie", "bearer", "private", "config", "conn", "webhook", "code"),
)
"""Each secret name contains one of these."""
_MAX_NAME_LENGTH: Final = 200
_CAMEL = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")
_NOT_WORD = re.compile(r"[\W_]+")
_QUALIFIER = re.compile(r"(?<![\w.-])(?:[\w-]+\.)+[a-z]{2,}[/:]|secretsmanager:")
"""The domain in a name: `token.actions.githubusercontent.com:sub`."""


class NameCategory(Enum):
    """What a name says about its value."""

    SHOWN = "matches `showNames`"
    MASKED = "matches `maskNames`"
    SECRET = "a secret: `db_password`"
    ABOUT_SECRET = "a property of a secret: `password_length`"
    PROPERTY = "a property of anything else: `host`"
    OTHER = "nothing"


@dataclass(frozen=True)
class Names:
    """The secret names. `mask` and `show` are case-insensitive globs that override the list."""

    mask: tuple[str, ...] = ()
    show: tuple[str, ...] = ()

    def is_secret(self, name: str, *, is_variable: bool = False) -> bool:
        """Return whether a value with this name is secret.

        `is_variable`: it's the name of a variable or setting, and not of an attribute.
        """
        return _classify(self.mask, self.show, name, is_variable) in (
            NameCategory.MASKED,
            NameCategory.SECRET,
        )

    def classify(self, key: str) -> NameCategory:
        """Return what the key of a member says about its value."""
        return _classify(self.mask, self.show, key, False)

    def may_be_in(self, text: str) -> bool:
        """Return False if the text certainly has no secret name."""
        return bool(self.mask) or any(map(text.lower().__contains__, _HINTS))


DEFAULT_NAMES: Final = Names()


@lru_cache(maxsize=16_384)
def _classify(
    mask: tuple[str, ...], show: tuple[str, ...], name: str, is_variable: bool
) -> NameCategory:
    if len(name) > _MAX_NAME_LENGTH or name.count(" ") > 2:  # a sentence, not a name
        return NameCategory.PROPERTY
    if _matches(name, show):
        return NameCategory.SHOWN
    if _matches(name, mask):
        return NameCategory.MASKED
    words = split_words(name)
    is_variable = is_variable or _VARIABLE_NAME.fullmatch(name) is not None
    if _SECRET.search(words) or (is_variable and _SECRET_VARIABLE.search(words)):
        return NameCategory.ABOUT_SECRET if _is_property_name(words) else NameCategory.SECRET
    return NameCategory.PROPERTY if _is_property_name(words) else NameCategory.OTHER


def _is_property_name(words: str) -> bool:
    """Return whether a name describes a value instead of holding it, such as `token_url`."""
    if _SECRET_ID.search(words):
        return False
    last_word = words.strip("_0123456789").rpartition("_")[2]
    return last_word in _DESCRIPTIVE_SUFFIXES or _NON_SECRET_KEY.search(words) is not None


def _matches(name: str, globs: Iterable[str]) -> bool:
    return any(fnmatchcase(name.lower(), glob.lower()) for glob in globs)


def is_descriptive(name: str) -> bool:
    """Return whether a name says that its value is a name, a place or another property."""
    return DEFAULT_NAMES.classify(name) in (NameCategory.ABOUT_SECRET, NameCategory.PROPERTY)


@lru_cache(maxsize=4096)
def split_words(name: str) -> str:
    """Return a name in snake case, with `_` at both ends."""
    words = _CAMEL.sub("_", _QUALIFIER.sub("", name, count=1))
    return _NOT_WORD.sub("_", f"_{words}_").lower()
