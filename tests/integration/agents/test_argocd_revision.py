"""Applications that follow a branch are rendered at the proposed commit."""

from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from typing import Any

import pytest

from foretell.domain.plan import CommitRef
from foretell.domain.result import Done
from foretell.testing.agents import plan_until_done
from tests.integration.agents.argocd_world import (
    URL,
    World,
    a_source,
    a_world,
    chart,
    config_map,
    kinds,
    manifest,
)
from tests.services.argocd import Directory, RenderInputs, make_application

OTHER = "https://git.example.test/other.git"
HEAD = {"repository": URL, "commit": "{{ version.tag }}"}


@pytest.fixture
async def world() -> AsyncIterator[World]:
    """Make two repositories with two folders each: blue on `main`, red at `head`."""
    async with a_world() as world:
        for address in (URL, OTHER):
            for branch, color in (("main", "blue"), ("head", "red"), ("v1.2.3", "blue")):
                folders = {name: Directory([config_map(name, color=color)]) for name in ("a", "b")}
                world.argocd.repository(address).commit(branch, folders)
        yield world


def red(outcome: Done) -> list[str]:
    """Return the names of the objects that change to red."""
    assert kinds(outcome)["cr"].has_changes is False
    return [
        resource.name
        for resource in manifest(outcome).resources
        if "+  color: red" in resource.diff
    ]


async def test_an_application_that_follows_a_branch_is_rendered_at_the_commit(world: World) -> None:
    template = make_application("web", a_source("a"))
    await world.argocd.deploy(template)
    outcome = await world.plan(template, revision=HEAD)
    assert red(outcome) == ["a"]
    assert outcome.message.endswith("proposed side: head")


async def test_a_source_of_another_repository_stays_where_it_is(world: World) -> None:
    template = make_application("web", a_source("a"), {**a_source("b"), "repoURL": OTHER})
    await world.argocd.deploy(template)
    assert red(await world.plan(template, revision=HEAD)) == ["a"]


async def of_pull_request(
    world: World, template: Mapping[str, Any], repo: str = "shop", **metadata: str
) -> Done:
    """Plan as for a pull request, with a config that names no commit."""
    sha = world.repository.resolve("head")
    context = world.context(template, tag="pr-12")
    assert context.proposed is not None
    version = replace(context.proposed.version, metadata=metadata)
    proposed = replace(context.proposed, version=version)
    head = CommitRef("git.example.test", repo, sha, 12)
    outcome, _ = await plan_until_done(world.agent, replace(context, proposed=proposed, head=head))
    return outcome


@pytest.fixture
def github(world: World) -> str:
    """Return the address of a repository OWNER/NAME with the same folders."""
    address = "https://github.com/git.example.test/shop.git"
    world.argocd.repo_server.repositories[address] = world.repository
    return address


@pytest.mark.parametrize(
    ("revision", "base", "expected"),
    [
        ("main", "main", ["a"]),
        ("main", "", ["a"]),
        ("HEAD", "main", ["a"]),
        ("main", "release", []),
        ("v1.2.3", "", []),
    ],
)
async def test_the_head_of_the_pull_request_is_rendered(
    world: World, github: str, revision: str, base: str, expected: list[str]
) -> None:
    template = make_application("web", {**a_source("a", revision), "repoURL": github})
    await world.argocd.deploy(template)
    outcome = await of_pull_request(world, template, **{"github/base": base})
    assert red(outcome) == expected


async def test_a_pull_request_in_another_repository_changes_nothing(
    world: World, github: str
) -> None:
    template = make_application("web", {**a_source("a"), "repoURL": github})
    await world.argocd.deploy(template)
    outcome = await of_pull_request(world, template, "else")
    assert red(outcome) == []


async def test_a_commit_in_the_template_wins(world: World, github: str) -> None:
    blue = world.repository.resolve("main")
    template = make_application("web", {**a_source("a"), "repoURL": github})
    await world.argocd.deploy(template)
    template["spec"]["source"]["targetRevision"] = blue
    outcome = await of_pull_request(world, template)
    assert manifest(outcome).has_changes is False


async def test_a_plan_without_a_commit_says_so(world: World) -> None:
    template = make_application("web", a_source("a"))
    await world.argocd.deploy(template)
    outcome = await world.plan(template)
    assert outcome.message.endswith(
        "proposed side: main as it is now, since the plan names no commit"
    )


@pytest.mark.parametrize("without", [True, False])
async def test_a_value_made_of_the_target_revision_is_no_change(
    world: World, without: bool
) -> None:
    """The value is `main` on both sides, whatever commit is rendered."""

    def valued(inputs: RenderInputs) -> list[dict[str, Any]]:
        return [config_map("web", **inputs.values)]

    for branch in ("main", "head"):
        world.repository.commit(branch, {"chart": chart(valued)})
    value = {"name": "branch", "value": "$ARGOCD_APP_SOURCE_TARGET_REVISION"}
    template = make_application("web", a_source("chart", helm={"parameters": [value]}))
    await world.argocd.deploy(template)
    outcome = await world.plan(template, revision=HEAD, withoutTemporary=without)
    assert manifest(outcome).has_changes is False
    assert "branch: main" in manifest(outcome).proposed
