"""A chart's entry can state the files that its pipeline passes with `--set-file`."""

import json
import subprocess
from typing import Any

import pytest

from foretell.cli.app import run as run_cli
from foretell.reasons import Reason
from tests.support.everyday.lists import freeze, list_changes, write_inventory, write_manifest
from tests.support.everyday.plans import Shop
from tests.support.everyday.server import plan_in_both

CANARY = "q8Zt1VnR4kLwx"
TEMPLATE = "chart/templates/a.yaml"
ROUTES = "# a, b \\ {c}\nroutes:\n  - {path: /, to: web}\n"
FILES = {
    "chart/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
    TEMPLATE: write_manifest("v1", "ConfigMap", "web") + "data: {{ toJson .Values.config }}\n",
    "ship/routes.yaml": ROUTES,
}
EDIT = {"ship/routes.yaml": ROUTES.replace("web", "shop")}
SET_ROUTES = {"config.routes": "/ship/routes.yaml"}


def list_chart(set_files: dict[str, str], *policies: Any, **options: Any) -> dict[str, str]:
    entry = {"environments": ["prod"], "setFiles": set_files, **options}
    return write_inventory({"chart": entry}, *policies)


async def test_an_edit_of_the_file_changes_the_objects(shop: Shop, database: str) -> None:
    run = await plan_in_both(shop, database, shop.propose(FILES | list_chart(SET_ROUTES), EDIT))

    assert (list_changes(run), run.uncovered_paths) == ({"prod: modify ConfigMap/web"}, [])
    assert "to: shop" in run.comment


def test_the_printed_command_has_the_files_of_all_levels(shop: Shop, real_tool) -> None:
    environment = {"name": "prod", "setFiles": {r"config.app\.conf": "app.conf"}}
    values = {"config": {"routes": "overridden", "color": "red"}}
    inventory = list_chart(SET_ROUTES, environments=[environment], values=values)
    shop.propose(FILES | inventory, {"chart/app.conf": "null"})

    assert run_cli(["inventory", "discover"]) == 0
    (command,) = (
        line for line in shop.capsys.readouterr().out.splitlines() if "--set-file" in line
    )
    command = command[command.index("helm template") :].replace("helm", str(real_tool("helm4")), 1)
    output = subprocess.check_output(command, shell=True, text=True)

    expected = {"routes": ROUTES, "color": "red", "app.conf": "null"}
    assert json.loads(output.partition("data: ")[2].partition("\ndata: ")[2]) == expected


async def test_a_renamed_file_is_followed(shop: Shop) -> None:
    edits = {"ship/routes.yaml": None, "ship/paths.yaml": ROUTES}
    edits |= list_chart({"config.routes": "/ship/paths.yaml"}, freeze())

    run = await shop.plan(FILES | list_chart(SET_ROUTES, freeze()), edits)

    assert (run.code, list_changes(run)) == (0, set())


async def test_an_edited_entry_does_not_hide_an_edit_from_a_rule(shop: Shop) -> None:
    edits = EDIT | {"ship/old.yaml": ROUTES} | list_chart({"config.routes": "/ship/old.yaml"})
    assert (await shop.plan(FILES | list_chart(SET_ROUTES, freeze()), edits)).code == 3


@pytest.mark.parametrize(
    ("set_files", "advice"),
    [
        ({"config.routes": "/ship/paths.yaml"}, "doesn't exist"),
        ({"config.routes": "../../outside"}, "doesn't exist"),
        ({"a,b": "/ship/routes.yaml"}, "invalid key"),
        ({"file": "/ship/routes.yaml"}, "would refer to a secret"),
    ],
)
async def test_a_wrong_option_fails(shop: Shop, set_files: dict[str, str], advice: str) -> None:
    run = await shop.plan(FILES | list_chart(SET_ROUTES), list_chart(set_files))

    assert run.code == 1
    assert advice in run.document["entryProblems"][0]["message"]


async def test_a_link_does_not_lead_out_of_the_repository(shop: Shop) -> None:
    (outside := shop.directory / "outside").write_text(CANARY)
    branches = shop.propose(FILES | list_chart(SET_ROUTES), {"ship/routes.yaml": None})
    (branches.directory / "ship").mkdir(exist_ok=True)
    (branches.directory / "ship/routes.yaml").symlink_to(outside)
    branches.head = branches.commit({})

    run = await shop.plan_pull_request(branches)

    assert run.code == 1
    assert CANARY not in run.text


@pytest.mark.parametrize("is_broken", [False, True])
async def test_the_text_is_masked_as_the_value_of_its_key(shop: Shop, is_broken: bool) -> None:
    files = FILES | {"ship/a.txt": "plain words"} | list_chart({"config.password": "/ship/a.txt"})
    if is_broken:
        files[TEMPLATE] = "{{ fail `broken` }}"

    run = await shop.plan(files, {"ship/a.txt": "other words"})

    assert "words" not in run.text
    assert "password" in json.dumps(run.document)
    assert (run.risk == "unknown") is is_broken


async def test_a_binary_file_is_unknown(shop: Shop) -> None:
    branches = shop.propose(FILES | list_chart(SET_ROUTES), EDIT)
    (branches.directory / "ship/routes.yaml").write_bytes(b"\xff\xfe\x00")
    branches.head = branches.commit({})

    assert (await shop.plan_pull_request(branches)).risk == "unknown"


@pytest.mark.parametrize("is_stated", [False, True])
async def test_a_stated_key_is_not_missing(shop: Shop, is_stated: bool) -> None:
    command = "helm upgrade web chart --set-file config.routes=ship/routes.yaml"
    workflow = {"on": "push", "jobs": {"deploy": {"steps": [{"run": command}]}}}
    files = FILES | {".github/workflows/deploy.yml": json.dumps(workflow)}
    files |= list_chart(SET_ROUTES if is_stated else {}, freeze())

    run = await shop.plan(files, {"chart/templates/b.yaml": "{{ if .Values.extra }}a: b{{ end }}"})

    assert (Reason.MISSING_VALUES in run.reasons) is not is_stated
