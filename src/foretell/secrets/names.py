"""Decide whether the name of a key, variable or option indicates a secret.

A name is secret if it has a word such as `password`, unless it only describes or locates a secret:

>>> [DEFAULT_NAMES.is_secret(name) for name in ("dbPassword", "password_length", "bypass")]
[True, False, False]

The precedence is: the user's `showNames`, the user's `maskNames`, the `_NON_SECRET_*` tables, and
then the `_SECRET_*` tables. Within a table, order doesn't matter, and the keys are only labels.

Most patterns here apply to normalized names. `DB-PASSWORD` and `dbPassword` both become
`_db_password_`, so `_` in a pattern is a word boundary.
"""

import re
from collections.abc import Iterator
from enum import Enum, auto
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Final, NamedTuple

from foretell.frozen import Frozen
from foretell.model.inputs.inventory import CompareSettings
from foretell.secrets.search import PatternSet


class _Spellings(NamedTuple):
    """Space-separated words that make a name secret, grouped by where in the name they must be.

    `password` counts `anywhere`, even in `dbpassword`. `pass` counts only as a `whole_word`: in
    `db_pass`, but not in `bypass`. Each `_` is optional, so `api_key` also matches `apikey`.
    """

    anywhere: str
    whole_word: str = ""
    last_word: str = ""

    def list_words(self) -> list[str]:
        return f"{self.anywhere} {self.whole_word} {self.last_word}".split()


_SECRET_NAMES: Final = {
    "password": _Spellings(
        anywhere="password passwd",
        whole_word="pass pw pwd dbpass adminpass rootpass storepass keypass",
    ),
    "passphrase": _Spellings(anywhere="passphrase passcode recovery_code"),
    "secret": _Spellings(anywhere="secret"),
    "token": _Spellings(anywhere="token bearer", whole_word="jwt cookie"),
    "API key": _Spellings(
        anywhere="api_key auth_key license_key",
        whole_word="app_key application_key instrumentation_key integration_key",
    ),
    "access key": _Spellings(
        anywhere="access_key account_key shared_key unseal_key",
        whole_word="master_key recovery_key psk",
    ),
    "private key": _Spellings(
        anywhere="private_key priv_key encryption_key signing_key hmac_key",
        whole_word="client_key tls_key ssl_key",
    ),
    "credentials": _Spellings(
        anywhere="credential",
        whole_word="creds basic_auth auth_header webhook_url",
        last_word="kube_config kube_config_raw kube_config_data",
    ),
    "connection string": _Spellings(
        anywhere="connection_string conn_string connstr", whole_word="connection_str conn_str dsn"
    ),
}
_SECRET_VARIABLE_SUFFIXES: Final = ("key", "auth", "authorization", "private")
"""A variable or header is secret if its name ends in one of these words, as `STRIPE_KEY` does."""

_NON_SECRET_WORDS: Final = """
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
_NON_SECRET_SUFFIXES: Final = frozenset(_NON_SECRET_WORDS.split())
"""A name that ends in one of these words describes or locates a secret, as `token_ttl` does."""

_NON_SECRET_FORMATS: Final = {
    # `kms_key`, but not `stripe_key`.
    "other kind of key": (
        r"_(?:public|publishable|kms|partition|sort|range|routing|object|s3|cache|project|primary"
        r"|idempotency|state|site|topology|password)_key_\Z"
    ),
    # `public_key_pem`, but not `private_key_pem`.
    "public key": r"_public_key",
    # `max_tokens` or `existing_db_secret`, but not `db_secret`.
    "setting": (
        r"_(?:max|no|existing|checksum|automount|image_pull|http|dkim)_"
        r"(?:\w{0,60}_)?(?:secret|token|password)"
    ),
    "certificate hash": r"_cert_hash_\Z",  # `token_ca_cert_hash`, but not `password_hash`
    "rate limit": r"_tokens_per_",  # `tokens_per_fill`, but not `tokens`
    "nginx directive": r"_(?:proxy|fastcgi|uwsgi|grpc)_pass_",  # `proxy_pass`, but not `db_pass`
    "reference": r"secret(?:name|ref)s?_\Z",  # `tlssecretref`, but not `secretkey`
}
_NON_SECRET_NAME: Final = re.compile("|".join(_NON_SECRET_FORMATS.values()))
# Words that contain a secret word by chance: `secretary` or `tokenizer`, but not `tokens`.
_UNRELATED_WORD: Final = re.compile(r"secretar|tokeni[sz]")

# Terraform attributes that identify a resource: `function_name` or `bucket`, but not `secret_id`.
NAMING_ATTRIBUTE: Final = (
    r"(?:\w+_)?(?:name|identifier)|id|bucket|arn|project|domain|repository"
    r"|(?:account|project|cluster|instance|replication_group|dataset|table|repository)_id"
)
# Before normalization: `STRIPE_KEY` or `Authorization`, but not the attribute `authorization`.
_VARIABLE_OR_HEADER: Final = re.compile(
    r"[A-Z][A-Z0-9]*(?:_[A-Z0-9]+)+|(?:Proxy-)?Authorization|(?:Set-)?Cookie"
)
# `_dbpassword_prod_` or `_db_pw_2_`, but not `_secret_`.
_PASSWORD_NAME: Final = re.compile(r"pass|_pwd?\d*+_")
_MAX_NAME_LENGTH: Final = 200
# Before and after `CA` in `clientCASecret`, but nowhere in `PASSWORD`.
_CAMEL_CASE_BOUNDARY: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])")
# In `db-password` or `db.password`, but not in `dbPassword`.
_SEPARATORS: Final = re.compile(r"[\W_]+")
# The domain in `token.actions.githubusercontent.com:sub`, but nothing in `auth.password`.
_DOMAIN_PREFIX: Final = re.compile(r"(?<![\w.-])(?:[\w-]+\.)+[a-z]{2,}[/:]|secretsmanager:")


def _list_name_patterns() -> Iterator[str]:
    for spellings in _SECRET_NAMES.values():
        for word in spellings.anywhere.split():
            yield word.replace("_", "_?")
        for word in spellings.whole_word.split():
            yield "_" + word.replace("_", "_?") + "_"
        for word in spellings.last_word.split():
            yield "_" + word.replace("_", "_?") + "_$"


# `_dbpassword_` or `_db_pass_`, but not `_bypass_`.
_SECRET_NAME: Final = re.compile("|".join(_list_name_patterns()))
# `_stripe_key_` or `_stripe_key_2_`, but not `_key_buffer_`.
_SECRET_VARIABLE: Final = re.compile(rf"_(?:{'|'.join(_SECRET_VARIABLE_SUFFIXES)})_(?:\d+_)?\Z")
_ALL_WORDS: Final = [word for group in _SECRET_NAMES.values() for word in group.list_words()]
# A prefilter for raw text that ignores word boundaries: `API-Key` or `bypass`, but not `replicas`.
_ANY_SPELLING: Final = PatternSet(
    "(?i)" + word.replace("_", "[^a-z]*") for word in (*_ALL_WORDS, *_SECRET_VARIABLE_SUFFIXES)
)


class NameOverride(Enum):
    """Whether a name is listed in `showNames` or in `maskNames`."""

    SHOW = auto()
    MASK = auto()


class SecretNames(Frozen):
    """The built-in rules for secret names, with the user's overrides.

    Attributes:
        mask: Case-insensitive globs for more names to mask (`maskNames`).
        show: Globs for names not to mask (`showNames`). They take precedence over `mask`.
    """

    mask: tuple[str, ...] = ()
    show: tuple[str, ...] = ()

    def is_secret(self, name: str, *, is_variable: bool = False) -> bool:
        """Return whether a value with this name is secret.

        Set `is_variable` for the name of a variable or setting, as opposed to an attribute. Then
        a last word such as `key` or `auth` is enough.
        """
        if (override := self.get_override(name)) is not None:
            return override is NameOverride.MASK
        return has_secret_word(name, is_variable=is_variable) and not is_non_secret_key(name)

    def get_override(self, name: str) -> NameOverride | None:
        """Return the user's setting that matches a name, if any. Prose matches neither."""
        if not (self.show or self.mask) or _looks_like_prose(name):
            return None
        if any(fnmatchcase(name.lower(), glob.lower()) for glob in self.show):
            return NameOverride.SHOW
        if any(fnmatchcase(name.lower(), glob.lower()) for glob in self.mask):
            return NameOverride.MASK
        return None

    def may_occur_in(self, text: str) -> bool:
        """Quickly check whether a text may contain a secret name. False positives are common."""
        return bool(self.mask or _ANY_SPELLING.find_matching(text))


DEFAULT_NAMES: Final = SecretNames()


@lru_cache(maxsize=16_384)
def has_secret_word(name: str, *, is_variable: bool = False) -> bool:
    """Return whether a name contains a word such as `password`. True for `password_length` too."""
    if _looks_like_prose(name):
        return False
    words = normalize_name(name)
    if _SECRET_NAME.search(_UNRELATED_WORD.sub("x", words)):
        return True

    is_variable = is_variable or _VARIABLE_OR_HEADER.fullmatch(name) is not None
    return is_variable and _SECRET_VARIABLE.search(words) is not None


@lru_cache(maxsize=16_384)
def is_non_secret_key(name: str) -> bool:
    """Return whether a key indicates a non-secret value, as `host` and `token_ttl` do."""
    if _looks_like_prose(name):
        return False
    words = normalize_name(name)
    if words.endswith(("_secret_id_", "_access_key_id_")):  # credentials in Vault and AWS
        return False

    last_word = words.strip("_0123456789").rpartition("_")[2]
    return last_word in _NON_SECRET_SUFFIXES or bool(_NON_SECRET_NAME.search(words))


def is_password_name(name: str) -> bool:
    """Return whether a name is that of a password, which may look like a name or a sentence."""
    return _PASSWORD_NAME.search(normalize_name(name)) is not None


@lru_cache(maxsize=4096)
def normalize_name(name: str) -> str:
    """Return a name in snake case, with `_` at both ends and without a domain prefix."""
    words = _CAMEL_CASE_BOUNDARY.sub("_", _DOMAIN_PREFIX.sub("", name, count=1))
    return _SEPARATORS.sub("_", f"_{words}_").lower()


def _looks_like_prose(name: str) -> bool:
    return len(name) > _MAX_NAME_LENGTH or name.count(" ") > 2


def get_name_patterns(settings: CompareSettings) -> SecretNames:
    """Return the rules for secret names, with the configured `maskNames` and `showNames`."""
    return SecretNames(settings.mask_names, settings.show_names)
