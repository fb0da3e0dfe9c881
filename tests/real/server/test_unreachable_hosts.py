"""An outage of a chart host doesn't keep a server's check pending."""

from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path

import pytest

from foretell.reasons import Reason
from tests.support.everyday.plans import get_diagnostic
from tests.support.kubernetes.gitops import manifest
from tests.support.server.hosted_repository import (
    NO_DELETES,
    HostedRepository,
    host_repository,
    make_config_map,
)

CHART_HOST = "http://127.0.0.1:1"


def make_release(version: str) -> str:
    source = {"kind": "HelmRepository", "name": "charts"}
    chart = {"spec": {"chart": "redis", "version": version, "sourceRef": source}}
    release = manifest("HelmRelease", "redis", chart=chart)
    return release + manifest("HelmRepository", "charts", url=CHART_HOST)


@pytest.fixture
async def shop(database: str, tmp_path: Path, real_tool) -> AsyncIterator[HostedRepository]:
    files = {"app/redis.yaml": make_release("1.0.0"), "app/theme.yaml": make_config_map("theme")}
    tools = {"helm": real_tool("helm4"), "opa": real_tool("opa")}
    async with host_repository(database, tmp_path, files, **tools) as shop:
        yield shop


async def test_a_release_from_an_unreachable_host_is_unknown(shop: HostedRepository) -> None:
    await shop.apply_agent("manifests", {"path": "app", "allowedSources": [CHART_HOST]})

    pull = await shop.open({"app/redis.yaml": make_release("1.1.0")})

    check = await shop.wait_for_check(pull.sha)
    assert check.conclusion == "neutral"

    plan = await shop.read_newest_plan()
    diagnostic = get_diagnostic(Reason.NOT_FETCHED, *plan["targets"])
    assert "redis" in diagnostic.subject
    assert not diagnostic.is_preexisting
    assert diagnostic.detail.partition(":")[0] in check.output["summary"]


async def test_an_outage_does_not_block_an_unrelated_change(shop: HostedRepository) -> None:
    config = {"path": "app", "allowedSources": [CHART_HOST]}
    await shop.apply_agent("manifests", config, policies=[NO_DELETES])

    pull = await shop.open({"README.md": "Shop"})

    check = await shop.wait_for_check(pull.sha)
    assert check.conclusion == "neutral"
    assert check.output["title"] == "No changes from this pull request"


async def test_an_outage_blocks_only_changes_to_that_release(shop: HostedRepository) -> None:
    config = {"path": "app", "allowedSources": [CHART_HOST]}
    await shop.apply_agent("manifests", config, policies=[NO_DELETES])
    theme = {"app/theme.yaml": make_config_map("theme", "blue")}

    beside = await shop.open(theme)
    both = await shop.open({**theme, "app/redis.yaml": make_release("1.1.0")})
    deletion = await shop.open({"app/theme.yaml": None})

    assert (await shop.wait_for_check(beside.sha)).conclusion == "neutral"
    assert (await shop.wait_for_check(both.sha)).conclusion == "failure"
    assert "deletes theme" in (await shop.wait_for_check(deletion.sha)).output["summary"]


async def test_an_unreachable_repository_fails_after_a_few_attempts(
    shop: HostedRepository, monkeypatch
) -> None:
    monkeypatch.setattr("foretell.engine.attempts._MAX_RETRY_DELAY", timedelta(0))
    await shop.apply_agent("manifests", {"path": "app", "repoURL": f"{CHART_HOST}/shop.git"})

    pull = await shop.open({"README.md": "Shop"})

    check = await shop.wait_for_check(pull.sha)
    assert check.conclusion == "failure"
    assert "tried 5 times" in check.output["summary"]


async def test_an_unreachable_inventory_fails_after_the_last_attempt(
    shop: HostedRepository, monkeypatch
) -> None:
    monkeypatch.setattr("foretell.engine.agent.errors.MAX_SERVER_ATTEMPTS", 2)
    await shop.apply({"repository": {"url": f"{CHART_HOST}/shop.git"}})

    pull = await shop.open({"README.md": "Shop"})

    check = await shop.wait_for_check(pull.sha)
    assert check.conclusion == "failure"
    assert "tried 2 times" in check.output["summary"]
