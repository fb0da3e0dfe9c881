"""An entry states whether its deployment deletes the objects that a change removes."""

from typing import Any

import pytest

from tests.support.everyday.lists import write_inventory, write_manifest
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.server import plan_in_both
from tests.support.everyday.sources import CHART

CONDITION = "if your deployment prunes"
OLD = write_manifest("v1", "ConfigMap", "old")
FILES = CHART | {"web/a.yaml": write_manifest("v1", "ConfigMap", "a")}
REMOVED = ("web/old.yaml", "chart/templates/old.yaml")


def list_path(path: str, prune: object, *policies: Any) -> dict[str, str]:
    options = {} if prune is None else {"prune": prune}
    return write_inventory({path: {"environments": ["prod"], **options}}, *policies)


def list_effects(run: Run) -> list[str]:
    return [change["effect"] for change in run.changes]


def describe_removals(run: Run) -> dict[str, list[tuple[str, bool]]]:
    """Return the effects in each environment, and whether they depend on pruning."""
    return {
        target["environmentName"]: [
            (change["effect"], change["needsPruning"])
            for change in target["diff"]["resources"]
            if change["action"] != "no-op"
        ]
        for target in run.targets
    }


async def test_a_removed_object_follows_the_entry(shop: Shop) -> None:
    paths = {
        "web": {"environments": ["dev"], "prune": True},
        "other": {"environments": ["test"], "prune": False},
        "chart": ["prod"],
    }
    removed = [*REMOVED, "other/old.yaml"]
    files = FILES | {"other/a.yaml": FILES["web/a.yaml"]} | dict.fromkeys(removed, OLD)

    run = await shop.plan(files | write_inventory(paths), dict.fromkeys(removed))

    assert describe_removals(run) == {
        "dev": [("deleted", False)],
        "test": [("kept", False)],
        "prod": [("deleted", False)],
    }
    assert CONDITION not in run.comment


async def test_the_setting_of_a_chart_does_not_apply_to_a_directory(shop: Shop) -> None:
    inventory = write_inventory(
        {"web": ["dev"], "chart": {"environments": ["prod"], "prune": False}}
    )

    run = await shop.plan(FILES | dict.fromkeys(REMOVED, OLD) | inventory, dict.fromkeys(REMOVED))

    assert describe_removals(run) == {"dev": [("deleted", True)], "prod": [("kept", False)]}
    assert CONDITION in run.comment


async def test_each_environment_has_its_own_setting(shop: Shop, database: str) -> None:
    environments = [{"name": "dev", "prune": True}, {"name": "prod", "prune": False}, "test"]
    files = FILES | {"web/old.yaml": OLD} | write_inventory({"web": environments})

    run = await plan_in_both(shop, database, shop.propose(files, {"web/old.yaml": None}))

    facts = {(change["effect"], change["needsPruning"]) for change in run.changes}
    assert facts == {("deleted", False), ("kept", False), ("deleted", True)}


@pytest.mark.parametrize("old", [None, True])
async def test_a_pull_request_cannot_protect_what_it_removes(shop: Shop, old: bool | None) -> None:
    files = FILES | {"web/old.yaml": OLD} | list_path("web", old)

    run = await shop.plan(files, {"web/old.yaml": None, **list_path("web", False)})

    assert set(list_effects(run)) == {"deleted"}
    assert (CONDITION in run.comment) is (old is None)


@pytest.mark.parametrize(("old", "new"), [(None, True), (False, True), (None, False)])
async def test_the_setting_alone_changes_no_object(shop: Shop, old: bool | None, new: bool) -> None:
    def list_both(prune: bool | None) -> dict[str, str]:
        options = {} if prune is None else {"prune": prune}
        return write_inventory(
            {path: {"environments": [path], **options} for path in ("web", "chart")}
        )

    run = await shop.plan(FILES | list_both(old), list_both(new))

    assert not run.changes
    assert "Unknown" not in run.comment, run.comment


async def test_a_helmfile_takes_no_such_setting(shop: Shop) -> None:
    files = CHART | {"helmfile.yaml": "releases: [{name: web, chart: ./chart}]"}

    run = await shop.plan(files, list_path("helmfile.yaml", False))

    assert "always prunes a release: remove `prune`" in run.comment
