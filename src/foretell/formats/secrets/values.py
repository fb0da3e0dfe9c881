"""Recognize values that aren't secret, or are too common to search for."""

import re
from functools import lru_cache
from typing import Final

MIN_SECRET_LENGTH: Final = 6
"""Shorter values occur in any text by chance."""
_MAX_WORD_LENGTH: Final = 15
_MAX_DEFAULT_PASSWORD_LENGTH: Final = 11
"""Default passwords such as `postgres` are short. A longer word or number is a real password."""

_PATH_WORD: Final = r"[a-z]+(?:[-_.][a-z]+)*\d?"
REFERENCE: Final = "|".join(
    (
        r"(?i:true|false|null|none|yes|no|on|off|enabled|disabled|required|optional)",
        *("read|write", "seconds|minutes|hours|days"),  # `id-token: write`, `access_token: hours`
        r"arn:[\w-]+:[^\s\"']+|projects/(?>[^\s\"']+?/(?:secrets|cryptoKeys)/)[^\s\"']+",
        r"/subscriptions/[^\s\"']+|@Microsoft\.KeyVault\([^\s()\"']+\)|secretref:[\w-]+",
        r"https://[\w-]+\.vault\.azure\.net/[^\s\"']+",
        r"(?:op|ref\+\w+)://[\w./#+-]+",  # 1Password, vals
        rf"(?:secrets?|kv)?/{_PATH_WORD}(?:/{_PATH_WORD})+",  # absolute, or in Vault
        r"\$(?:\$|[a-z]+)?(?:\.[A-Za-z_]\w*)+",  # of a state machine's input, of Argo CD's Secret
        r"\$\{\{[^{}]*\}\}|\$\{(?:(?:env|file|ssm):)?[^{}:]*:?\}|\$\([^)]*\)|\$(?:[A-Z_]+|\d)",
        r"\$[a-z]+(?:-[a-z]+)*-(?:token|password|secret|key|username)|\d{1,3}",
        r"/(?:var|run|etc|opt|usr|mnt|home|tmp)/[\w./-]+",
        r"\{\{.*\}\}|\*+|\(sensitive value[^()]*\)",
    )
)
"""Settings, places of secrets, templates and masks. None of them is a secret, whatever its name.

`${PASSWORD:changeme}` contains a secret.
"""
_REFERENCE = re.compile(REFERENCE)

_NUMBERS = re.compile(r"[\d\s.,:*/+TZ-]+")
"""Numbers, dates, addresses and schedules."""
_LONG_NUMBER = re.compile(r"\d{13,}|\d{4,}+(?:[ -]\d{4,}+){3,}")
"""Longer than a timestamp or an AWS account id, so it doesn't occur by chance."""
_PLAIN_WORD = re.compile(r"[A-Z]+|[A-Z]?[a-z]+")
_UNPRONOUNCEABLE = re.compile(r"[^aeiouyAEIOUY]{5}")

_WORD = r"(?:[a-z]++|[A-Z]++|(?:[A-Z][a-z]++|[a-z]{2,}+|[A-Z]{2,}+)++)"
_PART = rf"(?:[a-z]{{1,8}}+\d\d?[a-z]{{1,5}}+|{_WORD}\d{{0,6}})"
_NAME = re.compile(rf"{_PART}(?:[-_.](?:{_PART}|\d{{1,6}}))*+")
"""`postgres`, `us-east-1`, `k8s-412309` and `mainDb`, but not `qIEjiWTF` or `a3f9c17be2`."""
_FIELD_NAME = re.compile(r"[a-z]++(?:_[a-z]++|[A-Z][a-z]++)*+[A-Z]{0,4}")
_API_VERSION = re.compile(r"/v\d(?:(?:alpha|beta)\d)?\Z")
_SUFFIX = re.compile(r"-[a-z\d]{4,10}\Z")
_CONSONANTS = re.compile(r"[b-df-hj-np-tv-xz]{7}", re.IGNORECASE)
_LONG_WORD = re.compile(r"[A-Za-z\d]{11,}")
_SYLLABLE = re.compile(r"[A-Z]?[a-z]+|[A-Z]+|\d+")
_HOST: Final = r"(?:\*\.)?(?:[a-z\d][a-z\d-]{0,62}\.)+[a-z]{2,24}(?::\d{1,5})?"
_KNOWN_HOST = re.compile(
    r"(?:\*\.)?(?:[a-z\d-]{1,63}+\.)++(?:[a-z]{2}|com|net|org|edu|gov|info|dev"
    r"|app|cloud|tech|aws|goog|internal|local|lan|corp|svc|default|consul|test|example)(?::\d{1,5})?"
)
"""A host with a common top-level domain. `my.secret.pass` is more likely a password."""
_IDENTIFIER = re.compile(
    r"arn:aws[\w-]*+:\S+|projects/[a-z\d.:-]++(?:/\S+)?|/subscriptions/\S+"
    r"|(?:i|ami|vpc|subnet|sg|rtb|acl|igw|nat|eni|eipalloc|vpce|pcx|tgw|vol|snap|lt|fs)"
    r"-(?:[0-9a-f]{8}|[0-9a-f]{17})"
    r"|(?:db\.|cache\.)?[a-z]{1,3}\d[a-z-]{0,6}\.(?:nano|micro|small|medium|\d{0,2}x?large)"
    r"|(?:ot|ws|run|cv|prj|tok)-[A-Za-z\d]{16}"  # of HCP Terraform
    r"|[a-z]{2,12}-(?:north|south|east|west|central){1,2}-?\d[a-f]?|v\d+(?:\.\d+)+"
    rf"|{_HOST}/[a-z\d._/-]+:[\w.-]{{1,128}}"  # images
    r"|(?:docker|gcr|ghcr|quay|registry\.k8s)\.io/[a-z\d._/-]++"
    r"|[a-z\d/-]+:v?\d+(?:\.\d+)+[a-z\d.-]{0,20}"
    r"|[a-z\d._:/-]+@sha256:[0-9a-f]{64}"
    r"|\d++(?:[KMGT]i|m)|(?:application|text)/[a-z+-]++|[a-z_-]++\.(?:ya?ml|json|toml|conf|pem|crt)"
    r"|(?:-----BEGIN (?:CERTIFICATE|PUBLIC KEY)-----[^-]*+-----END [A-Z ]++-----\s*+)+"
)
"""Public values with a known format, such as ids and regions of clouds, images and certificates."""


def is_reference(text: str) -> bool:
    """Return whether the text is a setting, a reference or empty, and so never a secret."""
    return not text or _REFERENCE.fullmatch(text) is not None


def may_be_password(text: str) -> bool:
    """Return whether a reference could also be a password: `$NAME`, `{{x}}`, or a random one."""
    if len(text) < MIN_SECRET_LENGTH or not is_reference(text) or is_identifier(text):
        return False
    is_variable = text.startswith(("$", "{{")) and not text.startswith(("${", "$("))
    return is_variable or ("://" not in text and bool(find_random_words(text)))


def is_common(text: str, *, has_secret_name: bool = False) -> bool:
    """Return whether the text is too common to search for: short, a number or a plain word."""
    if has_secret_name and len(text) > _MAX_DEFAULT_PASSWORD_LENGTH:
        return is_reference(text)
    return (
        len(text) < MIN_SECRET_LENGTH
        or (_NUMBERS.fullmatch(text) is not None and _LONG_NUMBER.fullmatch(text) is None)
        or is_reference(text)
        or all(map(_is_plain_word, text.split(",")))
    )


def _is_plain_word(text: str) -> bool:
    return (
        len(text) <= _MAX_WORD_LENGTH
        and _PLAIN_WORD.fullmatch(text) is not None
        and _UNPRONOUNCEABLE.search(text) is None
    )


def find_random_words(text: str) -> list[str]:
    """Return long words that can't be pronounced, or often switch between cases and digits."""
    return [
        word
        for word in _LONG_WORD.findall(text)
        if len(word) < 3 * len(_SYLLABLE.findall(word)) or _CONSONANTS.search(word)
    ]


def is_harmless(text: str) -> bool:
    """Return whether a value without a secret name certainly isn't secret."""
    return is_common(text) or is_name(text) or is_identifier(text) or is_host(text)


def is_name(text: str) -> bool:
    """Return whether the text looks like a name: words, perhaps with numbers."""
    return _NAME.fullmatch(text) is not None and not find_random_words(text)


@lru_cache(maxsize=4096)
def is_field_name(text: str) -> bool:
    """Return whether a key is a field such as `resource_changes` or `hostPID`, which rules read."""
    return _FIELD_NAME.fullmatch(text) is not None and not find_random_words(text)


def is_readable_name(text: str) -> bool:
    """Return whether the text is a name or an email address, and not a token."""
    has_long_word = any(len(word) > _MAX_WORD_LENGTH for word in _SYLLABLE.findall(text))
    return not has_long_word and all(map(is_name, text.split("@")))


def is_object_name(text: str) -> bool:
    """Return whether the text is a name, perhaps with a generated suffix: `logs-7f3a9c`."""
    return is_name(_SUFFIX.sub("", text))


def is_name_fragment(text: str) -> bool:
    """Return whether the text is a name, or is cut out of one: `3_bucket` of `aws_s3_bucket`."""
    return any(map(is_object_name, (text, f"x{text}", f"x{text}x")))


def is_type(key: str, value: object) -> bool:
    """Return whether a field says what an object is: `type: LoadBalancer`.

    Rules select objects by these fields, so a secret with the same text must not mask them.
    """
    if key not in ("apiVersion", "kind", "type") or not isinstance(value, str):
        return False
    return is_name(_API_VERSION.sub("", value))


def is_identifier(text: str) -> bool:
    """Return whether the text is a name with a known format, or a list of such names."""
    return all(_IDENTIFIER.fullmatch(part) or _is_known_host(part) for part in text.split(","))


def _is_known_host(text: str) -> bool:
    if _KNOWN_HOST.fullmatch(text) is None:
        return False
    # Clouds generate labels in the middle: `db.c9akciq32xyz.eu-west-1.rds.amazonaws.com`.
    labels = text.split(".")
    return not any(map(find_random_words, (labels[0], *labels[-3:])))


def is_host(text: str) -> bool:
    """Return whether the text is a valid host name, perhaps with a port."""
    return re.fullmatch(_HOST, text) is not None
