"""Patterns for generated dates and times, which are equal in two renders but change later."""

import re

DAY_OR_MONTH = (
    r"(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun|Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)[a-z]*"
)
DATE_OR_TIME = re.compile(
    r"\b(?:[0-9]{6}"  # the start of 20261226, or of a Unix time
    r"|[0-9]{4}[-/][0-9]{2}[-/][0-9]{2}"  # 2026-12-26
    r"|[0-9]{1,2}[-/.][0-9]{1,2}[-/.][0-9]{4}"  # 26.12.2026
    r"|[0-9]{1,2}:[0-9]{2}\b)"  # 10:00
)
"""Text that proves a timestamp. A match may cover only its start."""
WHOLE_TIMESTAMP = re.compile(rf"{DATE_OR_TIME.pattern}[0-9TZ:./+-]*+")
"""A timestamp up to its end: `2026-12-26T10:00:01Z`."""
DATE_WITH_TIME = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}[0-9Z:.+-]*+")
"""Only a complete timestamp. Unlike the patterns above, it doesn't match a long number."""

# These also match any number, so they only count near text that is known to be random.
TIMESTAMP_WORD = re.compile(rf"[0-9TZ:./+-]+|{DAY_OR_MONTH}")
"""The text between two spaces of a timestamp: `10:00`, `Thu`."""
TIMESTAMP_SEGMENT = re.compile(rf"[0-9TZ+]+|{DAY_OR_MONTH}")
"""The text between two punctuation marks of a timestamp: `26T10`, `01Z`, `Dec`."""
