"""Each everyday edit gets the table's answer, wherever it is planned."""

import pytest

from tests.support.everyday.plans import Shop
from tests.support.everyday.table import EDITS, FAST_CELL, check_cell

CELLS = [
    (name, route)
    for name, edit in EDITS.items()
    for route in dict.fromkeys([*edit.routes, *edit.differences])
    if (name, route) != FAST_CELL
]


@pytest.mark.parametrize(("edit", "route"), CELLS)
async def test_everyday_edit(shop: Shop, database: str, edit: str, route: str) -> None:
    await check_cell(shop, database, edit, route)
