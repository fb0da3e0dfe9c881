"""Recognize the names of users, hosts and objects, whose copies shouldn't be masked.

A secret is normally masked wherever it occurs. But if a Secret contains `database: shop-db`,
masking every `shop-db` would hide much of the diff. The heuristics here exempt such values. They
must stay narrow, because copies of a password that passes for a name are shown.

`is_name` is the strict test, and two others extend it:

>>> for text in ("shop-db", "logs-7f3a9c", "prod/ShopS3Bucket", "q8Zt1VnR4kLw"):
...     tests = (is_name, is_name_fragment, may_be_object_name)
...     print(text, [test.__name__ for test in tests if test(text)])
shop-db ['is_name', 'is_name_fragment', 'may_be_object_name']
logs-7f3a9c ['is_name_fragment', 'may_be_object_name']
prod/ShopS3Bucket ['may_be_object_name']
q8Zt1VnR4kLw []

Users rely on the list under "What stays readable" in docs/reference/secrets.md.
"""

import re
from functools import lru_cache
from typing import Final

from foretell.secrets.common_values import is_common_value
from foretell.secrets.identifiers import is_host, is_public_identifier
from foretell.secrets.names import is_non_secret_key
from foretell.secrets.randomness import find_random_words, find_tokens, resembles_name


def looks_non_secret(text: str) -> bool:
    """Return whether a value is a common value, a name, a well-known identifier or a host."""
    return is_common_value(text) or is_name(text) or is_public_identifier(text) or is_host(text)


# Settings that may have digits, but not the passwords `plum7-harbor` or `sunshine42`.
_ORDINARY_SETTING: Final = re.compile(
    r"""(?![a-z]++\d)[a-z._-]{1,20}+\d{0,2}     # a host or user: db-main-02
      | [a-z\d.-]++:\d{2,5}                     # with a port: pg16:5432
      | [\w.+-]++@(?:[a-z\d-]++\.){0,4}[a-z-]++\.[a-z]++  # an email address, but not p4ss@w0rd.xy
      | --[a-z][\w.-]*+(?:=\d{1,5})?            # a flag: --http2-port=8080
      | -[A-Z]?[a-z.-]++\d*+[kmgKMG]?           # with one hyphen: -Xmx2048m
      | v?\d++\.\d[\w.+-]*+                     # a version: 1.2-alpine3
      | (?>\d++[hms])++                         # a duration: 1h30m10s
      | /[a-z\d._/-]++                          # a path: /var/lib/app2
    """,
    re.VERBOSE,
)


def is_ordinary_setting(word: str) -> bool:
    """Return whether a word is a host, flag, path or the like, or a comma-separated list of them.

    It accepts weak passwords too, so use it only to limit a guess, and never for a known secret.
    """
    if find_tokens(word):
        return False
    return all(
        is_host(part.partition("/")[0]) or _ORDINARY_SETTING.fullmatch(part)
        for part in word.split(",")
    )


# Non-secret fields of a structured secret, such as the host in a connection string

# The end of `db:5432`, but not of `db:main`.
_PORT: Final = re.compile(r":\d{1,5}\Z")
# A word of 16 letters or more: `correcthorsebattery`, but not `administrator`.
_OVERLONG_WORD: Final = re.compile(r"[A-Za-z][a-z]{15}|[A-Z]{16}")
# An account's name or ID: `st7f3a9c` or `ops@acme.io`, but not a URL, which may contain a token.
_ACCOUNT: Final = re.compile(r"[\w .@-]+")
# `AccountName` or `project_id`, but not `AccountKey`.
_ACCOUNT_KEY: Final = re.compile(r"(?i)(?:account|bucket|project|tenant|subscription)_?(?:name|id)")
# Keys that allow an abbreviated name: `dbInstanceIdentifier` or `Server`, but not `hostKey`.
_RESOURCE_KEY: Final = re.compile(
    r"(?i)(?:name|identifier|database|catalog|bucket|cluster|queue|topic|host|server)\Z"
)


def field_holds_name(key: str, value: str) -> bool:
    """Return whether a field such as `username` or `host` contains a name or an email address."""
    if _RESOURCE_KEY.search(key) and resembles_name(value):
        return True
    parts = _PORT.sub("", value).split("@")
    return is_non_secret_key(key) and all(map(is_name, parts)) and not _OVERLONG_WORD.search(value)


def is_account_or_host_field(key: str, value: str) -> bool:
    """Return whether a field contains a cloud account or a host, which may look random."""
    if _ACCOUNT_KEY.fullmatch(key):
        return _ACCOUNT.fullmatch(value) is not None
    host = value.removeprefix("tcp:").replace(",", ":")  # SQL Server writes `tcp:HOST,PORT`
    return is_non_secret_key(key) and is_host(host)


# Names of objects

_CAMEL_CASE: Final = r"(?>[A-Z][a-z]++|[a-z]{2,}+|[A-Z]{2,}+)++"  # no word is a single letter
_WORD: Final = rf"(?:[a-z]++|[A-Z]++|{_CAMEL_CASE})"  # db, DB, mainDb
_NUMERONYM: Final = r"[a-z]{1,8}+\d\d?[a-z]{1,5}+"  # k8s, oauth2proxy
_NAME_PART: Final = rf"(?:{_NUMERONYM}|{_WORD}\d{{0,6}})"
# Words and numbers of up to six digits: `us-east-1` or `mainDb2`, but not `a3f9c17be2`.
_NAME: Final = re.compile(rf"{_NAME_PART}(?>[-_.](?:{_NAME_PART}|\d{{1,6}}))*+")
# `S3` and `V2` in `ShopS3BucketV2`, but nothing in `q8Zt1VnR`.
_ACRONYM_WITH_NUMBER: Final = re.compile(
    r"(?<=[a-z]{2})(?:[A-Z]{0,3}\d\d?s?(?=[A-Z][a-z]{3})|V\d\Z)"
)
# The end of `logs-7f3a9c`, but not of `logs-eu`.
_GENERATED_SUFFIX: Final = re.compile(r"-[a-z\d]{4,10}\Z")
_WORD_SEPARATOR: Final = re.compile("[-_.]")
_OTHER_SEPARATOR: Final = re.compile("[/@ ]")


def is_name(text: str, *, allow_suffix: bool = False) -> bool:
    """Return whether the text consists of words and numbers, such as `us-east-1` or `mainDb`.

    With `allow_suffix`, it may end in a generated suffix, as `logs-7f3a9c` does.
    """
    name = _GENERATED_SUFFIX.sub("", text) if allow_suffix else text
    return _NAME.fullmatch(name) is not None and not find_random_words(name)


def may_be_object_name(text: str) -> bool:
    """Return whether the text could name an object, even with a path or a generated suffix."""
    # Convert `prod/ShopS3Bucket` to `prod-Shop-s3-Bucket`.
    slug = _OTHER_SEPARATOR.sub("-", text.strip("/"))
    slug = _ACRONYM_WITH_NUMBER.sub(lambda match: f"-{match[0].lower()}-", slug).rstrip("-")

    # Lowercase only real words, because erratic case is a sign of a random string.
    if all(word.isdigit() or is_name(word) for word in _WORD_SEPARATOR.split(slug)):
        slug = slug.lower()
    return is_name(slug, allow_suffix=True) or is_name(text) or resembles_name(slug)


def is_name_fragment(text: str) -> bool:
    """Return whether the text can be a substring of a name, as `3_bucket` is of `s3_bucket`."""
    # `x` stands for the missing start or end of the name.
    return any(is_name(name, allow_suffix=True) for name in (text, f"x{text}", f"x{text}x"))


# Types of objects, and field names

# The end of `apps/v1` or `batch/v1beta1`, but not of `apps/v1x`.
_API_VERSION: Final = re.compile(r"/v\d(?:(?:alpha|beta)\d)?\Z")
# `user_data` or `hostPID`, but not `Winter2024`.
_FIELD_NAME: Final = re.compile(r"[a-z]++(?>_[a-z]++|[A-Z][a-z]++)*+[A-Z]{0,4}")


def is_object_type_field(key: str, value: object) -> bool:
    """Return whether a field contains an object's type. Policies need it to select objects."""
    if key not in ("apiVersion", "kind", "type") or not isinstance(value, str):
        return False
    return is_name(_API_VERSION.sub("", value))


@lru_cache(maxsize=4096)
def is_api_field_key(key: str) -> bool:
    """Return whether a key looks like a field of an API, such as `user_data` or `hostPID`."""
    return _FIELD_NAME.fullmatch(key) is not None and not find_random_words(key)
