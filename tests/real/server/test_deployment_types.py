"""A deployment with `repository` supports the same API and pages as one with job agents."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from foretell.cli.app import run
from tests.hosted_repository import (
    NO_DELETES,
    WEB,
    HostedRepository,
    host_repository,
    make_config_map,
)

INVENTORY = """\
jobAgents: [{name: files, type: manifests, config: {path: app}}]
deployments: [{name: storefront}]
environments: [{name: production}]
resources: [{identifier: eu-cluster}]
"""
FILES = {"inventory.yaml": INVENTORY, "app/theme.yaml": make_config_map("theme")}
CHANGE = {"app/theme.yaml": make_config_map("theme", "blue")}


@pytest.fixture
async def shop(database: str, tmp_path: Path, real_program) -> AsyncIterator[HostedRepository]:
    async with host_repository(database, tmp_path, FILES, opa=real_program("opa")) as shop:
        await shop.apply({"repository": {"url": shop.url}}, policies=[NO_DELETES])
        yield shop


async def test_each_way_to_name_a_commit_gets_a_plan(shop: HostedRepository) -> None:
    sha = shop.propose(CHANGE).sha
    shop.branches.git("update-ref", "refs/pull/7/head", sha)

    for tag, metadata in ((sha, {}), ("build", {"commit": sha[:8]}), ("build", {"pr": "7"})):
        plan = await shop.server.plan(WEB, {"tag": tag, "metadata": metadata})
        assert "red → blue" in plan["headline"]
        assert plan["risk"] == "review"
        assert [file["path"] for file in plan["changedFiles"]] == ["app/theme.yaml"]


async def test_a_request_without_a_commit_or_with_config_is_invalid(shop: HostedRepository) -> None:
    requests = {
        "metadata.commit": {"tag": "1.0.0"},
        "jobAgentConfig": {"tag": shop.branches.main, "jobAgentConfig": {"path": "/"}},
    }
    for field, request in requests.items():
        response = await shop.server.client.post(f"{WEB}/plan", json=request)
        assert (response.status_code, response.json()["errors"][0]["field"]) == (422, field)


async def test_a_request_for_a_pull_request_plans_its_merge(shop: HostedRepository) -> None:
    sha = shop.propose(CHANGE).sha
    shop.commit_to_main({"app/later.yaml": make_config_map("later")})
    shop.server.github.add_pull("acme/shop", 7, sha)
    github = {"owner": "acme", "repo": "shop", "sha": sha, "prNumber": 7}

    await shop.server.plan(WEB, {"tag": "pr-7", "github": github})

    check = await shop.wait_for_check(sha)
    assert (check.name, check.conclusion) == ("foretell / web", "neutral")


async def test_a_file_that_no_rule_can_check_fails_the_command(
    shop: HostedRepository, capsys
) -> None:
    sha = shop.propose({"other/new.yaml": make_config_map("new", "{{ color }}")}).sha
    server = ["--server", str(shop.server.client.base_url), "--token", shop.server.token]

    code = await asyncio.to_thread(run, ["plan", "-w", "shop", "-d", "web", "--tag", sha, *server])

    assert "other/new.yaml" in capsys.readouterr().out
    assert code == 3


async def test_a_plan_without_changed_files_always_needs_review(shop: HostedRepository) -> None:
    await shop.apply_agent("manifests", {"path": "app"})
    await shop.deploy()

    plan = await shop.server.plan(WEB, {"tag": shop.propose({"deploy.sh": "exit 1"}).sha})

    assert (plan["headline"], plan["conclusion"], plan["risk"]) == (
        "No changes",
        "success",
        "review",
    )
    assert "changedFiles" not in plan
