"""Locate secrets in a single string or number. `masking.py` decides how to replace them.

A *known* secret was collected from a document, or matches a pattern that the user configured. The
results are *spans*: (start, end) offsets, which are unordered and may overlap.
"""

import re
from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final

from foretell.secrets.collector import SecretCollection
from foretell.secrets.search import SecretIndex, Span
from foretell.text.encoded_text import find_base64_blocks

# Helm prints numbers of this size or more with an exponent.
_MIN_EXPONENT_NUMBER: Final = 1_000_000
_MAX_FLOAT: Final = 1e308  # `float()` can overflow on a larger integer
# `1234567` or `1.234567e+06`, but not `123456` or `0.1234567`.
_LARGE_NUMBER: Final = re.compile(r"(?<![\d.])-?\d(?:(?:\.\d++)?e\+\d{1,3}+|\d{6,}+)", re.ASCII)


class SecretLocator:
    """Searches for the secrets that were collected before it was created."""

    def __init__(self, collection: SecretCollection, patterns: Sequence[re.Pattern[str]]) -> None:
        self.secrets = collection.resolve_secrets()
        self.patterns = patterns
        self._scan = collection.scan
        self._index = SecretIndex(self.secrets)

    def find_known_secrets(self, text: str) -> list[Span]:
        """Return the spans of collected secrets and of matches of the configured patterns."""
        spans = list(self._index.find_spans(text))
        for pattern in self.patterns:
            spans += (match.span() for match in pattern.finditer(text) if match[0])
        return spans

    def find_copies(self, text: str) -> list[Span]:
        """Return the spans of known secrets, and of base64 or gzipped blocks that contain one.

        A gzipped block that can't be read in full (`decoded is None`) counts as secret.
        """
        spans = self.find_known_secrets(text)
        # Without the space, a text that is one single block wouldn't be searched.
        for span, decoded in find_base64_blocks(f"{text} ", gunzip=True):
            if decoded is None or self.find_known_secrets(decoded):
                spans.append(span)
        return spans

    def find_all(self, text: str) -> list[Span]:
        """Like `find_copies`, but also find secrets by name or format, as in `password=abc`."""
        spans = [*self._scan(text), *self.find_known_secrets(text)]
        for span, decoded in find_base64_blocks(text, gunzip=True):
            if decoded is None or self._scan(decoded) or self.find_known_secrets(decoded):
                spans.append(span)
        return spans

    def has_recognizable_secret(self, text: str) -> bool:
        """Return whether the text would be masked even if no secrets had been collected."""
        return self.matches_pattern(text) or bool(self._scan(text))

    def matches_pattern(self, text: str) -> bool:
        """Return whether a configured pattern occurs in the text."""
        return any(pattern.search(text) for pattern in self.patterns)

    def is_secret_number(self, number: Any) -> bool:
        """Return whether a secret is this number, also as Helm prints it: `1.234567e+06`."""
        if type(number) is int and str(number) in self.secrets:
            return True
        is_large = type(number) in (int, float) and _MIN_EXPONENT_NUMBER <= abs(number) < _MAX_FLOAT
        return is_large and abs(float(number)) in self._secret_numbers

    @cached_property
    def _secret_numbers(self) -> set[float]:
        """The large numbers in the secrets. Helm rounds each number of its values to a float."""
        return {
            abs(float(text)) for secret in self.secrets for text in _LARGE_NUMBER.findall(secret)
        }
