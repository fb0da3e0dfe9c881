"""Mask the secrets that Terraform's errors quote.

A failed function or condition prints its value in the middle of a sentence, which Terraform wraps:

    Invalid value for "v" parameter: cannot convert "quiet harbor
    lantern" to number.

Nothing there is a whole value, so an origin's strings are masked even if they're common words.
"""

import re
from typing import Final

from foretell.secrets.masking import MASK, Secrets
from foretell.terraform.plan.redaction import MaskingRules

_MIN_SECRET_BYTES: Final = 4
_TERRAGRUNT_ARGUMENT: Final = re.compile(
    r"(?s)(\.hcl line \d(?:(?!Error: ).){0,2000}?Invalid value for \"\w++\" parameter: )"
    r".*?(?=\n\s*?\n|\n\W*+Error: |\Z)"
)
"""The reason why a function in a Terragrunt file has failed. The group is the text before it."""


def mask_message(text: str, rules: MaskingRules) -> str:
    r"""Return a message without `rules.secrets` and the strings of `rules.origins`.

    >>> mask_message('got "quiet\nharbor"', MaskingRules(secrets=frozenset({"quiet harbor"})))
    'got "***"'
    """
    if rules.origins.exist:  # after such an error, Terragrunt doesn't reveal what it has decrypted
        text = _TERRAGRUNT_ARGUMENT.sub(rf"\1{MASK}", text)

    values = rules.secrets | rules.origins.strings
    phrases = (
        value.split()
        for value in values
        if len(value.strip().encode(errors="replace")) >= _MIN_SECRET_BYTES
    )
    wrapped = (r"\s+".join(map(re.escape, words)) for words in phrases if words[0] in text)
    return Secrets(rules.names, values, (*rules.patterns, *wrapped)).mask_text(text)
