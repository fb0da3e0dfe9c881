"""Recognize ordinary words, numbers and names, whose copies shouldn't be masked.

A secret is normally masked wherever it occurs. But if a Secret contains `username: postgres`,
masking every `postgres` would hide much of the diff. The heuristics here exempt such values. They
must stay narrow, because copies of a password that passes for a word or a name are shown.

Users rely on the list under "What stays readable" in docs/reference/secrets.md.
"""

import re
from functools import lru_cache
from typing import Final

from foretell.secrets.identifiers import is_host, is_public_identifier
from foretell.secrets.names import is_non_secret_key
from foretell.secrets.randomness import find_random_words, is_random, resembles_name
from foretell.secrets.references import is_ref_or_setting

MIN_SECRET_LENGTH: Final = 6
"""Shorter values occur in any text by chance."""


def looks_non_secret(text: str) -> bool:
    """Return whether a value is a common value, a name, a well-known identifier or a host."""
    return is_common_value(text) or is_name(text) or is_public_identifier(text) or is_host(text)


# Non-secret fields of a structured secret, such as the host in a connection string

# The end of `db:5432`, but not of `db:main`.
_PORT: Final = re.compile(r":\d{1,5}\Z")
# A word of 16 letters or more: `correcthorsebattery`, but not `administrator`.
_OVERLONG_WORD: Final = re.compile(r"[A-Za-z][a-z]{15}|[A-Z]{16}")
# `st7f3a9c` or `ops@acme.io`, but not a URL, which may contain a token.
_ACCOUNT: Final = re.compile(r"[\w .@-]+")
# `AccountName` or `project_id`, but not `AccountKey`.
_ACCOUNT_KEY: Final = re.compile(r"(?i)(?:account|bucket|project|tenant|subscription)_?(?:name|id)")
# `dbInstanceIdentifier` or `Server`, but not `hostKey`.
_RESOURCE_KEY: Final = re.compile(
    r"(?i)(?:name|identifier|database|catalog|bucket|cluster|queue|topic|host|server)\Z"
)


def is_name_field(key: str, value: str) -> bool:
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

_WORD: Final = r"(?:[a-z]++|[A-Z]++|(?>[A-Z][a-z]++|[a-z]{2,}+|[A-Z]{2,}+)++)"  # db, DB, mainDb
_NUMERONYM: Final = r"[a-z]{1,8}+\d\d?[a-z]{1,5}+"  # k8s, oauth2proxy
_NAME_PART: Final = rf"(?:{_NUMERONYM}|{_WORD}\d{{0,6}})"
# `us-east-1` or `mainDb2`, but not `a3f9c17be2`.
_NAME: Final = re.compile(rf"{_NAME_PART}(?>[-_.](?:{_NAME_PART}|\d{{1,6}}))*+")
# `S3` and `V2` in `ShopS3BucketV2`, but nothing in `q8Zt1VnR`.
_ACRONYM_WITH_NUMBER: Final = re.compile(
    r"(?<=[a-z]{2})(?:[A-Z]{0,3}\d\d?s?(?=[A-Z][a-z]{3})|V\d\Z)"
)
# The end of `logs-7f3a9c`, but not of `logs-eu`.
_GENERATED_SUFFIX: Final = re.compile(r"-[a-z\d]{4,10}\Z")
_WORD_SEPARATOR: Final = re.compile("[-_.]")  # in `shop-db`, but not in `shop/db`
_OTHER_SEPARATOR: Final = re.compile("[/@ ]")  # in `shop/db`, but not in `shop-db`


def is_name(text: str, *, allow_suffix: bool = False) -> bool:
    """Return whether the text consists of words and numbers, such as `us-east-1` or `mainDb`.

    With `allow_suffix`, it may end in a generated suffix, as `logs-7f3a9c` does.
    """
    name = _GENERATED_SUFFIX.sub("", text) if allow_suffix else text
    return _NAME.fullmatch(name) is not None and not find_random_words(name)


def may_be_object_name(text: str) -> bool:
    """Return whether the text could name a resource. This is more lenient than `is_name`.

    >>> [may_be_object_name(text) for text in ("prod/shop/db", "ShopS3BucketV2", "q8Zt1VnR4kLw")]
    [True, True, False]
    """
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
def is_field_name(key: str) -> bool:
    """Return whether a key looks like a field of an API, such as `user_data` or `hostPID`."""
    return _FIELD_NAME.fullmatch(key) is not None and not find_random_words(key)


# Common values

# Most words are shorter than this, and so are default passwords such as `postgres`.
_LONG_VALUE_LENGTH: Final = 12
# Numbers, dates, IP addresses and cron schedules: `10.0.0.12` or `*/5 * * * *`, but not `0x1f`.
_NUMERIC: Final = re.compile(r"[\d\s.,:*/+TZ-]+")
# Too many digits to occur by chance: `1234-5678-9012-3456`, but not a 12-digit AWS account ID.
_LONG_NUMBER: Final = re.compile(r"\d{13,}|\d{4,}+(?:[ -]\d{4,}+){3,}")
# `Postgres` or `ADMIN`, but not `BlueHorse`.
_SINGLE_WORD: Final = re.compile(r"[A-Z]{1,15}|[A-Za-z][a-z]{0,14}")
# In `xkqzvwpt`, but not in `postgresql`.
_CONSONANT_CLUSTER: Final = re.compile(r"(?i)[^aeiouy]{5}")
# Typical endings of long words: `infrastructure`, but not `correcthorse`.
_WORD_ENDING: Final = re.compile(
    r"(?i)(?:[st]ion|ment|ture|[ae]nce|ity|ing|able|tive|[cnt]al|[tz]ed|[ac]tor|ager|search)s?\Z"
)


def is_common_value(text: str, *, name_looks_secret: bool = False) -> bool:
    """Return whether the text is too common to mask everywhere: short, a number or a plain word.

    `name_looks_secret` means that it's stored under a key such as `password`. Then a number or word
    is common only if it has fewer than 12 characters.
    """
    if len(text) < MIN_SECRET_LENGTH or is_ref_or_setting(text):
        return True
    if name_looks_secret and len(text) >= _LONG_VALUE_LENGTH:
        return False
    if _NUMERIC.fullmatch(text):
        return not _LONG_NUMBER.fullmatch(text)
    return all(map(_is_plain_word, text.split(",")))


def _is_plain_word(text: str) -> bool:
    if not _SINGLE_WORD.fullmatch(text) or _CONSONANT_CLUSTER.search(text):
        return False
    if len(text) >= _LONG_VALUE_LENGTH and not _WORD_ENDING.search(text):
        return False  # probably several words, such as `correcthorse`
    return len(text) < MIN_SECRET_LENGTH or not is_random(text)


def is_ambiguous_reference(text: str) -> bool:
    """Return whether text that looks like a reference could also be a literal password.

    True for `$NAME` and `{{x}}`. Also true for a reference with a random word in it, unless the
    reference is a URL or a public identifier such as an ARN.
    """
    if len(text) < MIN_SECRET_LENGTH or not is_ref_or_setting(text) or is_public_identifier(text):
        return False
    is_variable = text.startswith(("$", "{{")) and not text.startswith(("${", "$("))
    return is_variable or ("://" not in text and bool(find_random_words(text)))
