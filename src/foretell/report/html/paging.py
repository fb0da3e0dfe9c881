"""Divide a long table into pages."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

ROWS_PER_PAGE = 200
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class TablePage(Generic[T]):
    """Some rows of a table. `number` starts at 1, and `count` is the number of pages."""

    rows: Sequence[T]
    number: int = 1
    count: int = 1


def select_page(rows: Sequence[T], number: str, size: int = ROWS_PER_PAGE) -> TablePage[T]:
    """Return the page that a query string asks for, or else the nearest one that exists."""
    count = max(math.ceil(len(rows) / size), 1)
    wanted = int(number[:9]) if number.isdecimal() else 1
    index = min(max(wanted, 1), count) - 1
    return TablePage(rows[index * size : (index + 1) * size], index + 1, count)
