"""Applications with a `sourceHydrator`."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

from foretell.model.results.change import Action
from foretell.model.results.result import Unsupported
from foretell.testing.agents import make_context, make_side, plan_until_done
from tests.support.argocd.harness import (
    URL,
    ArgoCdHarness,
    chart,
    config_map,
    get_manifest,
    make_source,
    open_argocd,
)
from tests.support.services.argocd import Directory, make_application

BRANCH = "environments/dev"


@pytest.fixture
async def harness() -> AsyncIterator[ArgoCdHarness]:
    """Sync `web` from the hydrated branch. The branch `next` has a newer commit."""
    async with open_argocd() as harness:
        harness.repository.commit("main", {"app": chart()})
        harness.repository.commit(BRANCH, {"web": Directory([config_map("web", color="blue")])})
        harness.repository.commit("next", {"web": Directory([config_map("web", color="red")])})
        await harness.argocd.deploy(make_hydrated_application())
        yield harness


def make_hydrated_application() -> dict[str, Any]:
    application = make_application("web", make_source())
    application["spec"]["sourceHydrator"] = {
        "drySource": application["spec"].pop("source"),
        "syncSource": {"targetBranch": BRANCH, "path": "web"},
    }
    return application


@pytest.mark.parametrize("branch", [None, "", "main"])
async def test_a_commit_that_needs_hydration_is_unsupported(
    harness: ArgoCdHarness, branch: str | None
) -> None:
    commit = {"repository": URL, "commit": "next", "branch": branch}
    overrides: dict[str, Any] = {} if branch is None else {"revision": commit}
    outcome = await harness.agent.plan_masked(
        harness.make_context(make_hydrated_application(), **overrides), None
    )
    assert isinstance(outcome, Unsupported)
    assert "sourceHydrator" in outcome.message
    assert harness.post_requests == []


async def test_a_commit_to_the_hydrated_branch_is_planned(harness: ArgoCdHarness) -> None:
    commit = {"repository": URL, "commit": "next", "branch": BRANCH}
    outcome = await harness.plan(make_hydrated_application(), revision=commit)
    (change,) = get_manifest(outcome).resources
    assert "+  color: red" in change.diff
    assert outcome.compared.current_commit == harness.repository.resolve(BRANCH)


async def test_a_hydrated_application_is_compared_with_one_without_a_hydrator(
    harness: ArgoCdHarness,
) -> None:
    source = make_source("web", "next")
    (change,) = get_manifest(await harness.plan(make_application("web", source))).resources
    assert "+  color: red" in change.diff


async def test_removing_a_hydrated_application_deletes_its_objects(harness: ArgoCdHarness) -> None:
    side = make_side({**harness.config, "template": make_hydrated_application()})
    outcome, _ = await plan_until_done(
        harness.agent, make_context("argo-cd", current=side, proposed=None)
    )
    assert [resource.action for resource in get_manifest(outcome).resources] == [Action.DELETE]
