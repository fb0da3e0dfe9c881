"""A comment leads with the edit, and claims nothing about files that no target has read."""

import pytest

from tests.support.everyday.lists import write_inventory, write_manifest
from tests.support.everyday.plans import Run, Shop


def write_settings(name: str = "settings", namespace: str = "shop", color: str = "red") -> str:
    return write_manifest("v1", "ConfigMap", name, namespace, data={"color": color})


def get_headline(run: Run) -> str:
    return run.comment.partition("### Foretell: ")[2].partition("\n")[0]


CLUSTERS = {f"{name}/settings.yaml": write_settings() for name in ("dev", "prod")}
PATHS = {"dev": ["dev"], "prod": ["prod"]}
LISTED = CLUSTERS | write_inventory(PATHS)
EDIT = {"dev/settings.yaml": write_settings(color="blue")}


@pytest.mark.parametrize("files", [CLUSTERS, LISTED], ids=["guessed", "listed"])
@pytest.mark.parametrize("path", ["switches/prod.yaml", "switches/prod.env"])
async def test_an_unread_data_file_alone_is_named(
    shop: Shop, files: dict[str, str], path: str
) -> None:
    run = await shop.plan(files | {path: "a: 1\n"}, {path: "a: 2\n"})

    assert (run.code, run.risk, get_headline(run)) == (0, "review", "No rendered changes")
    assert f"<sub>Not read by any target: `{path}` · " in run.comment


async def test_an_unread_data_file_is_named_beside_a_change(shop: Shop) -> None:
    run = await shop.plan(LISTED, EDIT | {"switches/prod.yaml": "a: 2\n"})

    assert "<sub>Not read by any target: `switches/prod.yaml` · " in run.comment


@pytest.mark.parametrize(
    "path", ["old/prod.yaml", "docs/menu.yaml", ".github/labels.yaml", "local/index.html"]
)
async def test_other_unread_files_are_not_named(shop: Shop, path: str) -> None:
    files = CLUSTERS | write_inventory(PATHS, exclude=["old"]) | {"local/compose.yaml": "a: 1\n"}

    run = await shop.plan(files, EDIT | {path: "a: 2\n"})

    assert "<sub>Nothing changes on prod · " in run.comment


@pytest.mark.parametrize(
    ("namespace", "cleared"),
    [("shop", "dev and prod"), ("shop-prod", "dev"), ("shop-production", "dev")],
)
async def test_the_footer_does_not_clear_the_place_that_a_changed_namespace_names(
    shop: Shop, namespace: str, cleared: str
) -> None:
    files = CLUSTERS | write_inventory(PATHS | {"hub": ["hub"]})
    old, new = (write_settings(namespace=namespace, color=color) for color in ("red", "blue"))

    run = await shop.plan(files | {"hub/a.yaml": old}, {"hub/a.yaml": new})

    assert f"<sub>Nothing changes on {cleared} · " in run.comment
