"""Remove the names of an environment and its clusters from a text."""

import re
from collections.abc import Iterable

_SPELLINGS = (
    {"dev", "develop", "development"},
    {"test", "testing"},
    {"stage", "staging", "stg"},
    {"preprod", "preproduction"},
    {"prd", "prod", "production"},
)


def list_spellings(*names: str) -> set[str]:
    """Return the ways to write these names. A number is left out, because it may be a version.

    >>> sorted(list_spellings("Prod-EU", "01"))
    ['prd', 'prod', 'prod-eu', 'production']
    """
    spellings = {name.lower() for name in names if any(map(str.isalpha, name))}
    words = {word for name in spellings for word in re.split(r"[-_.]", name)}
    return spellings.union(*(group for group in _SPELLINGS if group & words))


class NameEraser:
    """Removes whole words in any letter case, each with one separator.

    >>> erase = NameEraser({"stg"}).erase
    >>> erase("web-stg-db"), erase("STG.example.com"), erase("postgres")
    ('web-db', 'example.com', 'postgres')
    """

    def __init__(self, names: Iterable[str]) -> None:
        choices = "|".join(map(re.escape, sorted(names, key=len, reverse=True))) or "(?!)"
        word = rf"(?<![a-z0-9])(?:{choices})(?![a-z0-9])"
        self._pattern = re.compile(rf"[-_.]{word}|(?:{word}[-_.]?)++", re.IGNORECASE)

    def erase(self, text: str) -> str:
        return self._pattern.sub("", text)


type Erasers = tuple[NameEraser, NameEraser]
"""Those of the first and the second side."""


def make_erasers(first: set[str], second: set[str]) -> Erasers:
    """Return an eraser for the spellings of each side. Those that both sides have stay."""
    return NameEraser(first - second), NameEraser(second - first)
