"""A mandatory policy that selects no target fails `policy check`, and reports warn about it."""

import asyncio
from typing import Any

import pytest

from foretell.cli.app import run
from tests.support.everyday.lists import freeze, write_deployment, write_inventory
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.server import FLEET, plan_in_both, serve_shop

PATHS = {"apps/web": ["staging"], "apps/db": ["production"]}
MANIFESTS = {"apps/web/web.yaml": write_deployment(), "apps/db/db.yaml": write_deployment("db")}
EDIT = {"apps/web/web.yaml": write_deployment(replicas=5)}
TYPO = freeze("prod")
SELECTOR = 'environment.name == "prod"'
WARNING = "the mandatory policy `freeze` is never evaluated"
ADVISORY = freeze("nowhere") | {
    "name": "advisory",
    "rules": [
        {"planValidationOpa": TYPO["rules"][0]["planValidationOpa"] | {"enforcement": "advisory"}}
    ],
}
BY_METADATA = TYPO | {"name": "metadata", "selector": 'resource.metadata.environment == "prod"'}
HUB = {"clusters": [{"name": "eu", "server": "https://eu.example.com", "environment": "prod"}]}


def make_files(policy: Any) -> dict[str, str]:
    return MANIFESTS | write_inventory(PATHS, policy)


def list_unused(result: Run) -> list[Any]:
    return result.document.get("unusedPolicies", [])


async def run_command(shop: Shop, *arguments: str) -> tuple[int, str]:
    code = await asyncio.to_thread(run, arguments)
    return code, " ".join("".join(shop.capsys.readouterr()).split())


async def test_a_typo_gets_one_warning_in_ci_and_on_a_server(shop: Shop, database: str) -> None:
    branches = shop.propose(make_files(TYPO), EDIT)

    result = await plan_in_both(shop, database, branches, [TYPO])

    assert (result.code, result.risk, result.document["conclusion"]) == (0, "review", "neutral")
    assert result.document["headline"] == "Deployment `web`: replicas 2 → 5 on staging"
    assert list_unused(result) == [{"name": "freeze", "selector": SELECTOR}]
    assert result.comment.count(f"**Warning**: {WARNING}") == 1
    assert f"`{SELECTOR}`" in result.comment
    assert "the mandatory policy freeze is never evaluated" in result.log, "the server's page"


async def test_a_typo_fails_the_check_and_warns_on_a_laptop(shop: Shop) -> None:
    shop.propose(make_files(TYPO), EDIT)

    code, output = await run_command(shop, "policy", "check")
    assert code == 1
    assert f"{WARNING}, because its selector `{SELECTOR}`" in output

    code, output = await run_command(shop, "plan", "--base", "main")
    assert (code, output.count(f"Warning: {WARNING}")) == (0, 1)


@pytest.mark.parametrize(
    "files",
    [
        MANIFESTS | write_inventory(PATHS, freeze("production"), ADVISORY),
        MANIFESTS | write_inventory(PATHS, TYPO, BY_METADATA, **HUB),
        write_inventory(None, TYPO),
    ],
    ids=["untouched target and advisory", "hub by name and metadata", "no targets"],
)
async def test_other_policies_get_no_warning(shop: Shop, files: dict[str, str]) -> None:
    result = await shop.plan(files, EDIT if "apps/web/web.yaml" in files else {"README.md": "Hi"})

    assert not list_unused(result)
    assert "Warning" not in result.comment
    assert (await run_command(shop, "policy", "check"))[0] == 0


@pytest.mark.parametrize(
    ("old", "new", "warns"),
    [(freeze("production"), TYPO, True), (TYPO, freeze("production"), False)],
)
async def test_an_edited_selector_counts_as_it_is_after_the_merge(
    shop: Shop, old: Any, new: Any, warns: bool
) -> None:
    result = await shop.plan(make_files(old), write_inventory(PATHS, new))

    assert (WARNING in result.comment) == warns
    assert bool(list_unused(await shop.plan_on_laptop())) == warns


async def test_a_policy_may_come_with_its_first_target(shop: Shop) -> None:
    inventory = write_inventory(PATHS | {"apps/new": ["prod"]}, TYPO)
    result = await shop.plan(make_files(TYPO), inventory | {"apps/new/a.yaml": write_deployment()})
    assert not list_unused(result)


async def test_a_plan_of_one_deployment_does_not_count(shop: Shop) -> None:
    shop.propose(make_files(TYPO), EDIT)
    whole = await shop.plan_on_laptop()
    first, _ = (plan["deployment"]["slug"] for plan in whole.plans)

    assert list_unused(whole)
    assert not list_unused(await shop.plan_on_laptop("-d", first))


async def test_a_server_does_not_know_the_targets_of_another_repository(
    shop: Shop, database: str
) -> None:
    branches = shop.propose(make_files(TYPO), EDIT)
    other = FLEET | {"name": "other", "metadata": {"github/owner": "acme", "github/repo": "other"}}

    async with serve_shop(shop, database) as server:
        await server.open_pull_request(branches, [TYPO], others=[other])
        result = await server.read_newest_plan()

    assert result.changes
    assert not list_unused(result)
