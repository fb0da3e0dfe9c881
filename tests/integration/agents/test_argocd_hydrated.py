"""Applications with a `sourceHydrator`."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

from foretell.domain.result import Action, Unsupported
from foretell.testing.agents import make_context, make_side, plan_until_done
from tests.integration.agents.argocd_world import (
    URL,
    World,
    a_source,
    a_world,
    chart,
    config_map,
    manifest,
)
from tests.services.argocd import Directory, make_application

BRANCH = "environments/dev"


@pytest.fixture
async def world() -> AsyncIterator[World]:
    """Sync `web` from the hydrated branch. The branch `next` has a newer commit."""
    async with a_world() as world:
        world.repository.commit("main", {"app": chart()})
        world.repository.commit(BRANCH, {"web": Directory([config_map("web", color="blue")])})
        world.repository.commit("next", {"web": Directory([config_map("web", color="red")])})
        await world.argocd.deploy(hydrated())
        yield world


def hydrated() -> dict[str, Any]:
    application = make_application("web", a_source())
    application["spec"]["sourceHydrator"] = {
        "drySource": application["spec"].pop("source"),
        "syncSource": {"targetBranch": BRANCH, "path": "web"},
    }
    return application


@pytest.mark.parametrize("branch", [None, "", "main"])
async def test_a_commit_that_needs_hydration_is_unsupported(
    world: World, branch: str | None
) -> None:
    commit = {"repository": URL, "commit": "next", "branch": branch}
    more: dict[str, Any] = {} if branch is None else {"revision": commit}
    outcome = await world.agent.plan(world.context(hydrated(), **more), None)
    assert isinstance(outcome, Unsupported)
    assert "sourceHydrator" in outcome.message
    assert world.created == []


async def test_a_commit_to_the_hydrated_branch_is_planned(world: World) -> None:
    commit = {"repository": URL, "commit": "next", "branch": BRANCH}
    outcome = await world.plan(hydrated(), revision=commit)
    (change,) = manifest(outcome).resources
    assert "+  color: red" in change.diff
    assert f"at the synced revision {world.repository.resolve(BRANCH)}" in outcome.message


async def test_a_hydrated_application_is_compared_with_one_without_a_hydrator(world: World) -> None:
    source = a_source("web", "next")
    (change,) = manifest(await world.plan(make_application("web", source))).resources
    assert "+  color: red" in change.diff


async def test_removing_a_hydrated_application_deletes_its_objects(world: World) -> None:
    side = make_side({**world.config, "template": hydrated()})
    outcome, _ = await plan_until_done(
        world.agent, make_context("argo-cd", current=side, proposed=None)
    )
    assert [resource.action for resource in manifest(outcome).resources] == [Action.DELETE]
