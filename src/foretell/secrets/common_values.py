"""Recognize words and numbers that are too common to mask everywhere.

If a Secret contains `postgres`, masking each copy of that word would hide much of the diff. Keep
these rules narrow, because copies of a password that passes for a word are shown. Users rely on the
list under "What stays readable" in docs/reference/secrets.md.
"""

import re
from typing import Final

from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.randomness import find_random_words, is_random
from foretell.secrets.references import is_ref_or_setting

MIN_SECRET_LENGTH: Final = 6
"""Shorter values occur in any text by chance."""

# Most words are shorter than this, and so are default passwords such as `postgres`.
_LONG_VALUE_LENGTH: Final = 12
# Ports, sizes and timeouts are mostly shorter than this.
_LONG_PIN_LENGTH: Final = 8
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


def is_common_value(text: str, *, is_password: bool = False) -> bool:
    """Return whether the text is too common to mask everywhere: short, a number or a plain word.

    `is_password` means that it's stored under a key such as `password`. Then a word is common only
    if it has fewer than 12 characters, and a whole number only if it has fewer than 8 digits.
    """
    if len(text) < MIN_SECRET_LENGTH or is_ref_or_setting(text):
        return True
    if is_password and len(text) >= (_LONG_PIN_LENGTH if text.isdigit() else _LONG_VALUE_LENGTH):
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
