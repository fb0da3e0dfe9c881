"""Each everyday edit gets the same answer through each route, wherever it is planned."""

from itertools import product

import pytest

from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import ROUTES
from tests.support.everyday.table import EDITS, SHORT_PART, check_cell

CELLS = [cell for cell in product(EDITS, ROUTES) if cell not in SHORT_PART]


@pytest.mark.parametrize(("edit", "route"), CELLS)
async def test_everyday_edit(shop: Shop, database: str, edit: str, route: str) -> None:
    await check_cell(shop, database, edit, route)
