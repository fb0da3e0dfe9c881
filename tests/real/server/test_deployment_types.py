"""A deployment with `repository` supports the same API and pages as one with job agents."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from foretell.cli.app import run
from tests.support.server.hosted_repository import (
    NO_DELETES,
    WEB,
    HostedRepository,
    host_repository,
    make_config_map,
)
from tests.support.services.argocd import ADMIN, Directory, FakeArgoCD, make_application

INVENTORY = """\
jobAgents: [{name: files, type: manifests, config: {path: app}}]
deployments: [{name: storefront}]
environments: [{name: production}]
resources: [{identifier: eu-cluster}]
"""
FILES = {"foretell.yaml": INVENTORY, "app/theme.yaml": make_config_map("theme")}
CHANGE = {"app/theme.yaml": make_config_map("theme", "blue")}


@pytest.fixture
async def shop(database: str, tmp_path: Path, real_tool) -> AsyncIterator[HostedRepository]:
    async with host_repository(database, tmp_path, FILES, opa=real_tool("opa")) as shop:
        await shop.apply({"repository": {"url": shop.url}}, policies=[NO_DELETES])
        yield shop


async def test_each_way_to_name_a_commit_gets_a_plan(shop: HostedRepository) -> None:
    sha = shop.propose(CHANGE).sha
    shop.branches.git("update-ref", "refs/pull/7/head", sha)
    shop.commit_to_main({"app/later.yaml": make_config_map("later")})

    for tag, metadata in ((sha, {}), ("build", {"commit": sha[:8]}), ("build", {"pr": "7"})):
        plan = await shop.server.plan(WEB, {"tag": tag, "metadata": metadata})
        assert "red → blue" in plan["headline"]
        assert plan["risk"] == "review"
        assert [file["path"] for file in plan["changedFiles"]] == ["app/theme.yaml"]


async def test_a_merged_commit_is_not_compared_with_itself(shop: HostedRepository) -> None:
    tip = await shop.server.plan(WEB, {"tag": shop.commit_to_main(CHANGE)})
    rollback = await shop.server.plan(WEB, {"tag": shop.branches.main})

    assert "red → blue" in tip["headline"]
    assert "blue → red" in rollback["headline"]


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


async def test_the_targets_are_those_of_the_default_branch(shop: HostedRepository) -> None:
    inventory = INVENTORY.replace("eu-cluster", "proposed-cluster")
    await shop.server.plan(WEB, {"tag": shop.propose({"foretell.yaml": inventory}).sha})

    (target,) = (await shop.server.client.get(f"{WEB}/targets")).json()["targets"]

    assert (target["deployment"], target["resourceName"]) == ("storefront", "eu-cluster")
    assert '<b class="name">eu-cluster</b>' in await shop.server.read_page("/w/shop/web")
    matrix = await shop.server.read_page("/w/shop")
    assert "1 target from the repository" in matrix
    assert "Not recorded" not in matrix


async def test_the_synced_revision_is_the_current_version_unless_one_is_recorded(
    shop: HostedRepository, monkeypatch
) -> None:
    monkeypatch.setenv("ARGOCD_TOKEN", "token")
    argocd = FakeArgoCD({"token": ADMIN})
    source = {
        "repoURL": "https://github.com/acme/shop.git",
        "path": "app",
        "targetRevision": "main",
    }
    synced = argocd.repository(source["repoURL"]).commit("main", {"app": Directory([])})
    template = make_application("web", source)
    await argocd.deploy(template)
    rule = {"name": "echo", "rego": "package echo\ndeny contains input.current_version.tag if true"}
    policy = {"name": "echo", "rules": [{"planValidationOpa": rule}]}

    async def read_current_version() -> str:
        plan = await shop.server.plan(WEB, {"tag": "2"})
        (agent,) = plan["targets"][0]["agents"]
        path = f"{WEB}/plan/{plan['id']}/invocations/{agent['id']}/policy-input"
        tag: str = (await shop.server.client.get(path)).json()["current_version"]["tag"]
        assert tag in str(agent["validations"])
        return tag

    async with argocd.serve() as address:
        config = {"serverUrl": address, "apiKey": {"env": "ARGOCD_TOKEN"}, "template": template}
        await shop.apply_agent("argo-cd", config, policies=[policy])

        assert await read_current_version() == synced
        page = await shop.server.read_page("/w/shop/web")
        assert synced[:7] in page
        assert "observed <time" in page
        assert "1 target, observed" in await shop.server.read_page("/w/shop")

        await shop.deploy()
        assert await read_current_version() == shop.branches.main
