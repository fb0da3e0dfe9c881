"""Each everyday edit gets the table's answer, wherever it is planned."""

import pytest

from foretell.frozen import replace
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import ROUTES, App
from tests.support.everyday.table import EDITS, FAST_CELL, check_cell, summarize

IN_A_PIPELINE = [
    ("image", "kustomize"),
    ("image", "helmfile"),
    ("reference to a neighbor", "helm"),
    ("chart version", "helm"),
    ("chart version", "kustomize"),
    ("chart version", "helmfile"),
    ("value without an effect", "flux"),
    ("renamed", "helmfile"),
]
"""For these, other cells compare the same edit and the same route in all three places."""
CELLS = [
    (name, route)
    for name, edit in EDITS.items()
    for route in dict.fromkeys([*edit.routes, *edit.differences])
    if (name, route) not in (FAST_CELL, *IN_A_PIPELINE)
]


@pytest.mark.parametrize(("edit", "route"), CELLS)
async def test_everyday_edit(shop: Shop, database: str, edit: str, route: str) -> None:
    await check_cell(shop, database, edit, route)


@pytest.mark.parametrize(("name", "route"), IN_A_PIPELINE)
async def test_the_same_edit_through_another_route(shop: Shop, name: str, route: str) -> None:
    edit, write = EDITS[name], ROUTES[route]
    apps = {"web": App(), "api": App(), **edit.before}
    proposed = {key: app for key, app in {**apps, **edit.after}.items() if app}
    before, after = write(apps), write(proposed)

    run = await shop.plan(before, dict.fromkeys(before.keys() - after.keys()) | after)

    _, differences = edit.differences.get(route, ("", {}))
    assert summarize(run) == replace(edit.answer, **differences), run.comment
