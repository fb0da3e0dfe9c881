"""Quote the names and versions that the author of a pull request controls.

Reports put them into sentences, where they could imitate a verdict: an application named "No" would
give the headline "No changes on prod". So only a single harmless word is left unquoted.
"""

import re

from foretell.text.diff.matching import measure_common_ends
from foretell.text.wording import abbreviate_hashes, fit_name, shorten

_MAX_CODE_LENGTH = 120
_KEPT_PREFIX_LENGTH = len("sha-1234567")
_CONTEXT_LENGTH = 4
"""How many characters `quote_change` keeps before the first difference."""
_PLAIN_WORD = re.compile(r"[A-Za-z0-9](?:[\w./+-]{0,38}[A-Za-z0-9])?", re.ASCII)
_VERDICT_WORDS = frozenset({"no", "nothing", "none", "zero", "0", "all", "it", "the", "routine"})


def quote_name(name: str) -> str:
    """Abbreviate hashes in a name, and put it in backticks unless it's a harmless word.

    >>> quote_name("web"), quote_name("No"), quote_name("web is safe")
    ('web', '`No`', '`web is safe`')
    """
    name = abbreviate_hashes(name)
    is_plain = _PLAIN_WORD.fullmatch(name) and name.lower() not in _VERDICT_WORDS
    return name if is_plain else format_code(name)


def quote_change(old: str, new: str) -> tuple[str, str]:
    """Return two values like `quote_name`, but keep the part in which they differ.

    Two commits with the same abbreviation become `sha-9b98c57…0a0a1` and `sha-9b98c57…0a0a2`.
    """
    differ_only_in_hashes = abbreviate_hashes(old) == abbreviate_hashes(new)
    common_length, _ = measure_common_ends(old, new)
    is_long = max(len(old), len(new)) > _MAX_CODE_LENGTH and common_length > _MAX_CODE_LENGTH // 2
    if old == new or not (differ_only_in_hashes or is_long):
        return quote_name(old), quote_name(new)

    start = max(common_length - _CONTEXT_LENGTH, _KEPT_PREFIX_LENGTH)

    def quote_excerpt(text: str) -> str:
        rest = text[start:]
        excerpt = shorten(rest, _KEPT_PREFIX_LENGTH) if differ_only_in_hashes else rest
        return format_code(f"{text[:_KEPT_PREFIX_LENGTH]}…{excerpt}")

    return quote_excerpt(old), quote_excerpt(new)


def format_code(text: str, limit: int = _MAX_CODE_LENGTH) -> str:
    """Shorten text to one line in backticks. Replace inner backticks, which would end the span."""
    line = fit_name(" ".join(text.split()), limit).replace("`", "'")
    return f"`{line}`" if line else "` `"
