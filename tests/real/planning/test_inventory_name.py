"""Renaming `inventory.yaml` to `foretell.yaml` changes nothing, and never drops a rule."""

import json

import pytest

from tests.support.everyday.plans import Shop
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files
from tests.support.kubernetes.gitops import manifest

APP = {"web/config.yaml": manifest("ConfigMap", "web", data={"level": "info"})}
EDIT = {"web/config.yaml": manifest("ConfigMap", "web", data={"level": "debug"})}
SETTINGS = "discovery: {apps: {paths: {web: [canary]}}}"
RULE = {"name": "freeze", "rego": 'package freeze\ndeny contains "frozen" if input.manifest'}
FREEZE = json.dumps({"policies": [{"name": "freeze", "rules": [{"planValidationOpa": RULE}]}]})


async def test_a_pure_rename_changes_nothing(shop: Shop) -> None:
    rename = {"inventory.yaml": None, "foretell.yaml": SETTINGS}
    branches = shop.propose(APP | {"inventory.yaml": SETTINGS}, rename)

    for run in (await shop.plan_on_laptop(), await shop.plan_pull_request(branches)):
        assert (run.document["conclusion"], run.targets) == ("success", [])
        assert run.document["headline"].startswith("No changes")
        assert run.risk == "review"  # CODEOWNERS may not protect the new name yet
        assert {file["coverage"] for file in run.changed_files.values()} == {"configuration"}
        assert "deprecated" not in run.log


async def test_the_old_name_is_read_with_a_warning(shop: Shop, database: str) -> None:
    branches = shop.propose(APP | {"inventory.yaml": SETTINGS}, EDIT)

    for run in (await shop.plan_on_laptop(), await plan_in_both(shop, database, branches)):
        assert [target["environmentName"] for target in run.targets] == ["canary"]
        assert "rename it to foretell.yaml" in run.log


@pytest.mark.parametrize("options", [(), ("--file", "foretell.yaml")])
async def test_a_rename_does_not_escape_the_rules(shop: Shop, options: tuple[str, ...]) -> None:
    edits: Files = {**EDIT, "inventory.yaml": None, "foretell.yaml": ""}
    branches = shop.propose(APP | {"inventory.yaml": FREEZE}, edits)

    assert (await shop.plan_on_laptop(*options)).code == 3
    assert (await shop.plan_pull_request(branches, *options)).code == 3
