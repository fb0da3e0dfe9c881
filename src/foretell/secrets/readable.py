"""Recognize values that stay readable, although other rules would mask them.

The sections follow the list under "What stays readable" in docs/reference/secrets.md.
"""

import re
from functools import lru_cache
from typing import Final

from foretell.secrets.names import is_non_secret_key
from foretell.secrets.randomness import (
    find_random_words,
    find_tokens,
    is_random,
    resembles_name,
)

MIN_SECRET_LENGTH: Final = 6
"""Shorter values occur in any text by chance."""


def _compile_any(*patterns: str) -> re.Pattern[str]:
    return re.compile("|".join(patterns))


# Non-secret fields of a document

_HOST: Final = re.compile(r"(?:\*\.)?(?:[a-z\d][a-z\d-]{0,62}\.)+[a-z]{2,24}(?::\d{1,5})?")
_PORT: Final = re.compile(r":\d{1,5}\Z")
_OVERLONG_WORD: Final = re.compile(r"[A-Za-z][a-z]{15}|[A-Z]{16}")
_ACCOUNT: Final = re.compile(r"[\w .@-]+")
_ACCOUNT_KEY: Final = re.compile(r"(?i)(?:account|bucket|project|tenant|subscription)_?(?:name|id)")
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
    return is_non_secret_key(key) and _HOST.fullmatch(host) is not None


# Names of objects

_WORD: Final = r"(?:[a-z]++|[A-Z]++|(?>[A-Z][a-z]++|[a-z]{2,}+|[A-Z]{2,}+)++)"
_NUMERONYM: Final = r"[a-z]{1,8}+\d\d?[a-z]{1,5}+"  # k8s, oauth2proxy
_NAME_PART: Final = rf"(?:{_NUMERONYM}|{_WORD}\d{{0,6}})"
_NAME: Final = re.compile(rf"{_NAME_PART}(?>[-_.](?:{_NAME_PART}|\d{{1,6}}))*+")
_ACRONYM_WITH_NUMBER: Final = re.compile(
    r"(?<=[a-z]{2})(?:[A-Z]{0,3}\d\d?s?(?=[A-Z][a-z]{3})|V\d\Z)"  # S3 and V2 in ShopS3BucketV2
)
_GENERATED_SUFFIX: Final = re.compile(r"-[a-z\d]{4,10}\Z")


def is_name(text: str, *, allow_suffix: bool = False) -> bool:
    """Return whether the text consists of words and numbers, such as `us-east-1` or `mainDb`.

    With `allow_suffix`, it may end in a generated suffix, as `logs-7f3a9c` does.
    """
    name = _GENERATED_SUFFIX.sub("", text) if allow_suffix else text
    return _NAME.fullmatch(name) is not None and not find_random_words(name)


def may_be_object_name(text: str) -> bool:
    """Return whether the text could be an object's name. Allows abbreviations, `/` and spaces."""
    slug = re.sub("[/@ ]", "-", text.strip("/"))
    slug = _ACRONYM_WITH_NUMBER.sub(lambda match: f"-{match[0].lower()}-", slug).rstrip("-")
    if all(word.isdigit() or is_name(word) for word in re.split("[-_.]", slug)):
        slug = slug.lower()
    return is_name(slug, allow_suffix=True) or is_name(text) or resembles_name(slug)


def is_name_fragment(text: str) -> bool:
    """Return whether the text can be a substring of a name, as `3_bucket` is of `s3_bucket`."""
    # `x` stands for the missing start or end of the name.
    return any(is_name(name, allow_suffix=True) for name in (text, f"x{text}", f"x{text}x"))


# Types of objects, and field names

_API_VERSION: Final = re.compile(r"/v\d(?:(?:alpha|beta)\d)?\Z")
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

_LONG_VALUE_LENGTH: Final = 12
"""Most words are shorter than this, and so are default passwords such as `postgres`."""
_NUMERIC: Final = re.compile(r"[\d\s.,:*/+TZ-]+")
"""Numbers, dates, IP addresses and cron schedules."""
_LONG_NUMBER: Final = re.compile(r"\d{13,}|\d{4,}+(?:[ -]\d{4,}+){3,}")
"""A number with more digits than a timestamp or an AWS account ID. It doesn't occur by chance."""
_SINGLE_WORD: Final = re.compile(r"[A-Z]{1,15}|[A-Za-z][a-z]{0,14}")
_CONSONANT_CLUSTER: Final = re.compile(r"(?i)[^aeiouy]{5}")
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


# Well-known identifiers

_AWS_ID_PREFIX: Final = (
    "i|ami|vpc|subnet|sg|rtb|acl|igw|nat|eni|eipalloc|vpce|pcx|tgw|tgw-attach|vol|snap|lt|fs|fsap"
)
_GENERATED_IDENTIFIER: Final = _compile_any(
    r"arn:aws[\w-]*+:\S+",
    rf"(?:{_AWS_ID_PREFIX})-(?:[0-9a-f]{{8}}|[0-9a-f]{{17}})",
    r"projects/[a-z\d.:-]++/\S+|/subscriptions/\S+",  # Google Cloud, Azure
    r"[a-z\d._:/-]+@sha256:[0-9a-f]{64}",  # image with a digest
    rf"{_HOST.pattern}/[a-z\d._/-]+:(?:[\w.-]{{1,32}}-)?[0-9a-f]{{7,40}}",  # commit as image tag
    r"(?:-----BEGIN (?:CERTIFICATE|PUBLIC KEY)-----[^-]*+-----END [A-Z ]++-----\s*+)+",
)
"""Formats that are public although they have a random part."""
_VERSION: Final = r"\d+(?:\.\d+)+"
_DIRECTION: Final = "(?:north|south|east|west|central){1,2}"
_IMAGE_VARIANT: Final = "alpine|slim|debian|bookworm|bullseye|ubuntu|jdk|jre|fpm|management|rc|beta"
_PLAIN_IDENTIFIER: Final = _compile_any(
    rf"[a-z]{{2,12}}(?:-gov)?-{_DIRECTION}-?\d(?:-?[a-f])?",  # region or zone
    rf"[a-z]{{2,11}}{_DIRECTION}|{_DIRECTION}(?:us\d?|europe|asia|india)",  # Azure region
    r"Standard_[A-Z]{1,3}\d{0,3}[a-z]{0,4}(?:_v\d)?|[a-z]\d[a-z]?-(?:standard|highmem|highcpu)-\d+",
    r"(?:db\.|cache\.)?[a-z]{1,3}\d[a-z-]{0,6}\.(?:nano|micro|small|medium|\d{0,2}x?large)",
    r"projects/[a-z\d.:-]++",
    rf"{_HOST.pattern}/[a-z\d._/-]+:[\w.-]{{1,128}}",  # image with a registry
    r"(?:[a-z\d]++\.)?(?:docker|gcr|ghcr|quay|k8s|azurecr)\.io/[a-z\d._/-]++",
    r"(?:\d{12}\.dkr\.ecr\.[a-z\d-]++\.amazonaws\.com|[a-z\d-]++\.pkg\.dev)/[a-z\d._/-]++",
    r"[a-z\d/-]++:(?:latest|stable|main|alpine)",
    rf"[a-z\d-]++/[a-z\d/-]++:v?{_VERSION}(?:-[a-z\d.-]{{1,20}})?",  # image on Docker Hub
    rf"[a-z\d-]++:v?{_VERSION}(?:-(?:{_IMAGE_VARIANT})[\d.]*+)*",  # official image
    rf"v?{_VERSION}(?:-(?:alpha|beta|rc)[\d.]*+)?",
    r"\d{1,6}(?:[KMGT]i|m)",  # Kubernetes quantity
    r"(?:application|text)/[a-z+-]++",
    r"[a-z_-]++\.(?:ya?ml|json|toml|conf|pem|crt)",
)
"""A secret could match these formats too, so a match is public only if it has no random part."""
_HOST_WITH_COMMON_TLD: Final = re.compile(
    r"(?:\*\.)?(?>[a-z\d-]{1,63}+\.)++(?:[a-z]{2}|com|net|org|edu|gov|info|dev"
    r"|app|cloud|tech|aws|goog|internal|local|lan|corp|svc|default|consul|test|example)(?::\d{1,5})?"
)


def is_public_identifier(text: str) -> bool:
    """Return whether the text is a region, an ARN, an image or the like, or a list of them."""
    if "," in text:
        return all(map(is_public_identifier, text.split(",")))
    if _GENERATED_IDENTIFIER.fullmatch(text):
        return True
    if _HOST_WITH_COMMON_TLD.fullmatch(text):
        # Clouds generate labels in the middle: `db.c9akciq32xyz.eu-west-1.rds.amazonaws.com`.
        labels = text.split(".")
        return not any(map(find_tokens, (labels[0], *labels[-3:])))
    return _PLAIN_IDENTIFIER.fullmatch(text) is not None and not find_tokens(text)


# References and settings

_PATH_WORD: Final = r"[a-z]+(?:[-_.][a-z]+)*\d?"
_REFERENCE: Final = _compile_any(
    # Settings, as in `id-token: write`
    r"(?i:true|false|null|none|yes|no|on|off|enabled|disabled|required|optional)",
    r"read|write|seconds|minutes|hours|days|\d{1,3}",
    # Locations of secrets
    r"arn:[\w-]+:[^\s\"']+|projects/(?>[^\s\"']+?/(?:secrets|cryptoKeys)/)[^\s\"']+",
    r"/subscriptions/[^\s\"']+|@Microsoft\.KeyVault\([^\s()\"']+\)|secretref:[\w-]+",
    r"https://[\w-]+\.vault\.azure\.net/[^\s\"']+",
    r"(?:op|ref\+\w+)://[\w./#+-]+",  # 1Password, vals
    rf"(?:secrets?|kv)?/{_PATH_WORD}(?:/{_PATH_WORD})+",  # parameter stores, Vault
    r"/(?:var|run|etc|opt|usr|mnt|home|tmp)/[\w./-]+",
    # Variables and templates, but not `${PASSWORD:default}`
    r"\$(?:\$|[a-z]+)?(?:\.[A-Za-z_]\w*)+",  # AWS Step Functions, Argo CD
    r"\$[a-z]+(?:-[a-z]+)*-(?:token|password|secret|key|username)",  # Argo CD notifications
    r"\$\{(?:(?:env|file|ssm):)?[^{}:]*:?\}|\$\([^)]*\)|\$(?:[A-Z_]+|\d)",
    r"\$\{\{[^{}]*\}\}|\{\{.*\}\}",
    # Masks
    r"\*+|\(sensitive value[^()]*\)",
)


def is_ref_or_setting(text: str) -> bool:
    """Return whether the text is empty, a reference (`${TOKEN}`) or a setting (`true`)."""
    return not text or _REFERENCE.fullmatch(text) is not None


def is_ambiguous_reference(text: str) -> bool:
    """Return whether text that looks like a reference could also be a literal password.

    True for `$NAME` and `{{x}}`. Also true for a reference with a random word in it, unless the
    reference is a URL or a public identifier such as an ARN.
    """
    if len(text) < MIN_SECRET_LENGTH or not is_ref_or_setting(text) or is_public_identifier(text):
        return False
    is_variable = text.startswith(("$", "{{")) and not text.startswith(("${", "$("))
    return is_variable or ("://" not in text and bool(find_random_words(text)))


def looks_non_secret(text: str) -> bool:
    """Return whether an environment variable's value is a common value, name, ID or host."""
    return (
        is_common_value(text)
        or is_name(text)
        or is_public_identifier(text)
        or bool(_HOST.fullmatch(text))
    )
