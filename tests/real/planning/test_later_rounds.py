"""A server's step `conclude`: it trusts no more than the first round, and can be repeated."""

import asyncio
import json
from typing import Any

import pytest

from foretell.errors import MachineFailure, Unavailable
from foretell.kubernetes.agent.base import KubernetesAgent
from foretell.model.inputs.dispatch import DispatchContext
from foretell.server.plans.repository_planner import FirstRound, RepositoryPlanner
from foretell.server.steps import conclude
from tests.support.canary import assert_absent
from tests.support.everyday.argocd_files import (
    APP,
    BUMP,
    OVERLAY,
    SWITCHED_OFF,
    application,
    application_set,
)
from tests.support.everyday.plans import Shop
from tests.support.everyday.server import DEPLOYMENT_PATH, plan_in_both, serve_shop
from tests.support.everyday.sources import claim
from tests.support.forges.git_server import serve_git
from tests.support.git import Files
from tests.support.kubernetes.gitops import CANARY, DEPLOYMENT, URL, manifest
from tests.support.server.database import dump_database
from tests.support.waiting import TIMEOUT

BEHIND_A_GENERATOR = APP | application_set("apps/web/prod")
ASSUMED_DEPLOYERS = pytest.mark.parametrize(
    "deployer",
    [application_set("apps/web/prod"), application(targetRevision="release"), SWITCHED_OFF],
    ids=["generator", "other branch", "switched off"],
)


@ASSUMED_DEPLOYERS
async def test_an_assumed_target_fetches_only_what_the_workspace_allows(
    shop: Shop, database: str, deployer: dict[str, str]
) -> None:
    requests: list[str] = []
    with serve_git(shop.directory, lambda: requests.append("")) as address:
        discovery = {"repoAliases": [URL], "allowedSources": [address]}
        files = APP | deployer | {"foretell.yaml": json.dumps({"discovery": discovery})}
        remote = f"{address}/internal.git//base?ref=v1.0.0"
        branches = shop.propose(
            files, {OVERLAY: BUMP[OVERLAY].replace("base]", f"base, '{remote}']")}
        )
        async with serve_shop(shop, database) as server:
            run = await server.plan(branches)
    assert any(target["assumptions"] for target in run.targets)
    assert (requests, run.risk) == ([], "unknown")
    assert "allowedSources" in run.comment


@ASSUMED_DEPLOYERS
async def test_an_assumed_target_unmasks_no_name(
    shop: Shop, database: str, deployer: dict[str, str]
) -> None:
    files = APP | deployer | {"foretell.yaml": APP["foretell.yaml"] + "showNames: [password]"}
    generator = "\nconfigMapGenerator: [{name: db, literals: [password=opensesame]}]"
    branches = shop.propose(files, {OVERLAY: APP[OVERLAY] + generator})
    assert "opensesame" in (await shop.plan_on_laptop()).text
    async with serve_shop(shop, database) as server:
        run = await server.plan(branches)
    assert "password" in run.comment
    assert_absent("opensesame", run.text + dump_database(database))


async def test_an_assumed_target_reads_no_file_of_the_server(shop: Shop, database: str) -> None:
    (secret := shop.directory / "server.env").write_text(f"note={CANARY}")
    generator = "\nconfigMapGenerator: [{name: stolen, envs: [link.env]}]"
    edits: Files = {OVERLAY: APP[OVERLAY] + generator, "apps/web/prod/link.env": secret}
    run = await plan_in_both(shop, database, shop.propose(BEHIND_A_GENERATOR, edits))
    assert run.risk in ("unknown", "blocked")
    assert_absent(CANARY, run.text)


async def test_an_assumed_target_has_the_newer_commits_of_the_target_branch(
    shop: Shop, database: str
) -> None:
    upstream = {"apps/web/base/web.yaml": DEPLOYMENT.replace("name: web", "name: store")}
    branches = shop.propose(BEHIND_A_GENERATOR, {}, upstream)
    branches.git("reset", "--hard", branches.merge_base)
    branches.head = branches.commit(BUMP)
    run = await plan_in_both(shop, database, branches)
    assert [(change["name"], change["action"]) for change in run.changes] == [("store", "modify")]


async def test_a_step_that_fails_while_it_saves_leaves_nothing(shop: Shop, database: str) -> None:
    save, errors = conclude._save, [Unavailable("the database is gone")]

    async def save_and_fail_once(*arguments: Any) -> None:
        await save(*arguments)
        if errors:
            raise errors.pop()

    shop.monkeypatch.setattr(conclude, "_save", save_and_fail_once)
    async with serve_shop(shop, database) as server:
        run = await server.plan(shop.propose(BEHIND_A_GENERATOR, BUMP))
        (target,) = run.targets
        path, id = f"{DEPLOYMENT_PATH}/plan/{run.plans[0]['id']}", target["agents"][0]["id"]
        for part in (f"results/{id}", f"invocations/{id}/policy-input", "events"):
            assert "web:2" in (await server.live.client.get(f"{path}/{part}")).text
    assert (errors, run.risk) == ([], "review")


async def test_a_retry_starts_from_the_first_round(shop: Shop, database: str) -> None:
    plan, calls = KubernetesAgent.plan, []

    async def fail_once(agent: Any, context: DispatchContext, state: Any) -> Any:
        calls.append("assumed" if context.assumption else "first")
        if calls == ["first", "assumed"]:
            raise MachineFailure("the disk is full")
        return await plan(agent, context, state)

    shop.monkeypatch.setattr(KubernetesAgent, "plan", fail_once)
    async with serve_shop(shop, database) as server:
        failed = await server.plan(shop.propose(BEHIND_A_GENERATOR, BUMP))
        await server.live.submit_form(f"/w/shop/fleet/plans/{failed.plans[0]['id']}/retries")
        retried = await server.read_newest_plan()
    assert (failed.risk, retried.risk, len(retried.targets)) == ("blocked", "review", 1)
    assert calls == ["first", "assumed", "assumed"]


async def test_an_override_changes_the_risk(shop: Shop, database: str) -> None:
    async with serve_shop(shop, database) as server:
        blocked = await server.plan(shop.propose(claim("a"), claim("b")))
        path = f"{DEPLOYMENT_PATH}/plan/{blocked.plans[0]['id']}"
        body = {"rule": "immutable-field", "reason": "it will be recreated"}
        (await server.live.client.post(f"{path}/overrides", json=body)).raise_for_status()
        overridden = await server.read_newest_plan()
        brief = (await server.live.client.get(f"{path}?diff=none")).json()
    assert (blocked.risk, overridden.risk, brief["risk"]) == ("blocked", "review", "review")
    assert "overridden by admin" in overridden.comment


async def test_a_canceled_plan_stops_its_later_rounds(shop: Shop, database: str) -> None:
    stopped = asyncio.Event()

    async def cancel_and_wait(_: object, first_round: FirstRound) -> None:
        try:
            await server.live.client.delete(f"{DEPLOYMENT_PATH}/plan/{first_round.plan.id}")
            await asyncio.Event().wait()
        finally:
            stopped.set()

    shop.monkeypatch.setattr(RepositoryPlanner, "conclude", cancel_and_wait)
    async with serve_shop(shop, database) as server:
        await server.open_pull_request(shop.propose(claim("a"), claim("b")))
        await asyncio.wait_for(stopped.wait(), TIMEOUT)


def list_directory(path: str, name: str = "eu") -> dict[str, str]:
    """Return an inventory that deploys this directory to a resource of this name."""
    config = {"path": path, "repoAliases": [URL]}
    inventory = {
        "jobAgents": [{"name": "manifests", "type": "manifests", "config": config}],
        "environments": [{"name": "prod"}],
        "resources": [{"identifier": "eu", "name": name}],
        "deployments": [{"name": "web"}],
    }
    return {"foretell.yaml": json.dumps(inventory)}


def claim_at(path: str, storage_class: str) -> dict[str, str]:
    return {path: claim(storage_class)["k8s/claim.yaml"]}


async def test_an_assumed_target_replaces_no_blocked_namesake(shop: Shop, database: str) -> None:
    (deployer,) = application(targetRevision="release").values()
    files = APP | list_directory("k8s") | claim("a") | {"k8s/app.yaml": deployer}
    decoy = (
        list_directory("decoy", "zzz")
        | claim_at("decoy/a.yaml", "a")
        | {"decoy/app.yaml": deployer}
    )
    run = await plan_in_both(shop, database, shop.propose(files, BUMP | claim("c") | decoy))
    assert run.risk == "blocked"


async def test_a_revert_under_the_heads_config_exempts_no_other(shop: Shop, database: str) -> None:
    root, old = "k8s/kustomization.yaml", "k8s/old/claim.yaml"
    files = list_directory("k8s") | claim_at(old, "a") | {root: "resources: [old/claim.yaml]"}
    edits = list_directory("k8s/old") | claim_at(old, "a") | claim("c")
    edits[root] = "resources: [claim.yaml]"
    run = await plan_in_both(shop, database, shop.propose(files, edits, claim_at(old, "b")))
    assert run.risk == "blocked"


async def test_a_secret_in_a_deployer_is_not_stored(shop: Shop, database: str) -> None:
    (deployer,) = application().values()
    secret = manifest("Secret", "db", stringData={"password": "zq81hunter2xyzzy"})
    files = APP | {"argo/web.yaml": deployer.replace('"shop"', '"zq81hunter2xyzzy"') + secret}
    run = await plan_in_both(shop, database, shop.propose(files, BUMP))
    assert_absent("zq81hunter2xyzzy", run.text)
