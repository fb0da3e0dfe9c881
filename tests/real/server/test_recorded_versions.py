"""A server compares with the record of a deployment, and shows when it has none."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from foretell.reasons import Reason
from tests.support.everyday.plans import get_diagnostic
from tests.support.server.hosted_repository import (
    NO_DELETES,
    REPOSITORY,
    WEB,
    HostedRepository,
    host_repository,
    make_config_map,
)

CHART = {
    "web/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0\n",
    "web/values.yaml": "color: red\n",
    "web/templates/theme.yaml": make_config_map("theme", "{{ .Values.color | quote }} "),
    "web/templates/menu.yaml": make_config_map("menu"),
}
ALL_TARGETS = 'environment.name == "production"'


@pytest.fixture
async def shop(database: str, tmp_path: Path, real_tool) -> AsyncIterator[HostedRepository]:
    tools = {"helm": real_tool("helm4"), "opa": real_tool("opa")}
    async with host_repository(
        database, tmp_path, CHART, secret_roots=(tmp_path,), **tools
    ) as shop:
        yield shop


async def plan_main(shop: HostedRepository) -> dict[str, Any]:
    return await shop.server.plan(WEB, {"tag": shop.branches.git("rev-parse", "main")})


async def request_for_pull(
    shop: HostedRepository, edits: dict[str, str | None], **fields: Any
) -> dict[str, Any]:
    """Plan a pull request through the API, as a CI job does."""
    pull = shop.propose(edits)
    shop.server.github.add_pull(REPOSITORY, pull.number, pull.sha)
    github = {"owner": "acme", "repo": "shop", "sha": pull.sha, "prNumber": pull.number}
    request = {"tag": "pr-1", "metadata": {"commit": pull.sha[:12]}, "github": github, **fields}
    return await shop.server.plan(WEB, request)


def list_actions(plan: dict[str, Any]) -> dict[str, str]:
    (target,) = plan["targets"]
    return {change["name"]: change["action"] for change in target["diff"]["resources"]}


async def test_a_requested_pull_request_is_compared_with_its_merge_base(
    shop: HostedRepository,
) -> None:
    await shop.apply_agent("helm", {"chart": "web"}, policies=[NO_DELETES])
    overrides = {"values": {"color": "blue"}}

    plan = await request_for_pull(shop, {"web/templates/menu.yaml": None}, jobAgentConfig=overrides)

    assert list_actions(plan) == {"menu": "delete", "theme": "modify"}
    assert plan["conclusion"] == "failure"
    assert "merge base" in get_diagnostic(Reason.NOT_RECORDED, *plan["targets"]).detail


async def test_an_unrecorded_target_is_suggested_without_changes(shop: HostedRepository) -> None:
    await shop.apply_agent("helm", {"chart": "web"}, policies=[NO_DELETES])

    plan = await request_for_pull(shop, {"README.md": "Shop"})

    assert plan["conclusion"] == "success"
    assert plan["summary"]["suggestedTargetSelector"] == ALL_TARGETS


async def test_without_a_pull_request_all_objects_are_new(shop: HostedRepository) -> None:
    await shop.apply_agent("helm", {"chart": "web"})

    plan = await plan_main(shop)

    assert list_actions(plan) == {"menu": "add", "theme": "add"}
    assert plan["headline"].endswith("(no deployed version is recorded)")


@pytest.mark.parametrize("config", [{"chart": "new/web"}, {"chart": "web", "revision": "old"}])
async def test_all_objects_are_new_unless_the_merge_base_is_rendered(
    shop: HostedRepository, config: dict[str, str]
) -> None:
    shop.branches.git("tag", "old", "main")
    shop.commit_to_main({"README.md": "Shop"})
    await shop.apply_agent("helm", config)

    plan = await request_for_pull(shop, {f"new/{path}": text for path, text in CHART.items()})

    assert list_actions(plan) == {"menu": "add", "theme": "add"}
    assert plan["headline"].endswith("(no deployed version is recorded)")
