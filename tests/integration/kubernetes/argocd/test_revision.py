"""Applications that follow a branch are rendered at the proposed commit."""

from collections.abc import AsyncIterator, Mapping
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.model.plan import CommitRef
from foretell.model.results.result import Done
from foretell.testing.agents import plan_until_done
from tests.support.argocd.harness import (
    URL,
    ArgoCdHarness,
    chart,
    config_map,
    get_manifest,
    index_by_kind,
    make_source,
    open_argocd,
)
from tests.support.services.argocd import Directory, RenderInputs, make_application

OTHER_URL = "https://git.example.test/other.git"
HEAD = {"repository": URL, "commit": "{{ version.tag }}"}


@pytest.fixture
async def harness() -> AsyncIterator[ArgoCdHarness]:
    """Make two repositories with two directories each: blue on `main`, red at `head`."""
    async with open_argocd() as harness:
        for address in (URL, OTHER_URL):
            for branch, color in (("main", "blue"), ("head", "red"), ("v1.2.3", "blue")):
                directories = {
                    name: Directory([config_map(name, color=color)]) for name in ("a", "b")
                }
                harness.argocd.repository(address).commit(branch, directories)
        yield harness


def list_changed_to_red(outcome: Done) -> list[str]:
    """Return the names of the objects that change to red."""
    assert index_by_kind(outcome)["cr"].has_changes is False
    return [
        resource.name
        for resource in get_manifest(outcome).resources
        if "+  color: red" in resource.diff
    ]


async def test_an_application_that_follows_a_branch_is_rendered_at_the_commit(
    harness: ArgoCdHarness,
) -> None:
    template = make_application("web", make_source("a"))
    await harness.argocd.deploy(template)
    outcome = await harness.plan(template, revision=HEAD)
    assert list_changed_to_red(outcome) == ["a"]
    assert outcome.message == ""


async def test_a_source_of_another_repository_keeps_its_revision(harness: ArgoCdHarness) -> None:
    template = make_application("web", make_source("a"), {**make_source("b"), "repoURL": OTHER_URL})
    await harness.argocd.deploy(template)
    assert list_changed_to_red(await harness.plan(template, revision=HEAD)) == ["a"]


async def plan_pull_request(
    harness: ArgoCdHarness, template: Mapping[str, Any], repo: str = "shop", **metadata: str
) -> Done:
    """Plan as for a pull request, with a config that names no commit."""
    sha = harness.repository.resolve("head")
    context = harness.make_context(template, tag="pr-12")
    assert context.proposed is not None
    version = replace(context.proposed.version, metadata=metadata)
    proposed = replace(context.proposed, version=version)
    head = CommitRef("git.example.test", repo, sha, 12)
    outcome, _ = await plan_until_done(
        harness.agent, replace(context, proposed=proposed, github=head)
    )
    return outcome


@pytest.fixture
def github_url(harness: ArgoCdHarness) -> str:
    """Return the address of a repository OWNER/NAME with the same directories."""
    address = "https://github.com/git.example.test/shop.git"
    harness.argocd.repo_server.repositories[address] = harness.repository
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
    harness: ArgoCdHarness, github_url: str, revision: str, base: str, expected: list[str]
) -> None:
    template = make_application("web", {**make_source("a", revision), "repoURL": github_url})
    await harness.argocd.deploy(template)
    outcome = await plan_pull_request(harness, template, **{"github/base": base})
    assert list_changed_to_red(outcome) == expected


async def test_a_pull_request_in_another_repository_changes_nothing(
    harness: ArgoCdHarness, github_url: str
) -> None:
    template = make_application("web", {**make_source("a"), "repoURL": github_url})
    await harness.argocd.deploy(template)
    outcome = await plan_pull_request(harness, template, "else")
    assert list_changed_to_red(outcome) == []


async def test_a_commit_in_the_template_wins(harness: ArgoCdHarness, github_url: str) -> None:
    main_sha = harness.repository.resolve("main")
    template = make_application("web", {**make_source("a"), "repoURL": github_url})
    await harness.argocd.deploy(template)
    template["spec"]["source"]["targetRevision"] = main_sha
    outcome = await plan_pull_request(harness, template)
    assert get_manifest(outcome).has_changes is False


async def test_a_plan_without_a_commit_says_so(harness: ArgoCdHarness) -> None:
    template = make_application("web", make_source("a"))
    await harness.argocd.deploy(template)
    outcome = await harness.plan(template)
    assert outcome.message.endswith("specifies no commit, so it uses the latest one of main")


@pytest.mark.parametrize("use_existing_application", [True, False])
async def test_a_value_made_of_the_target_revision_is_no_change(
    harness: ArgoCdHarness, use_existing_application: bool
) -> None:
    """The value is `main` on both sides, whatever commit is rendered."""

    def render(inputs: RenderInputs) -> list[dict[str, Any]]:
        return [config_map("web", **inputs.values)]

    for branch in ("main", "head"):
        harness.repository.commit(branch, {"chart": chart(render)})
    value = {"name": "branch", "value": "$ARGOCD_APP_SOURCE_TARGET_REVISION"}
    template = make_application("web", make_source("chart", helm={"parameters": [value]}))
    await harness.argocd.deploy(template)
    outcome = await harness.plan(
        template, revision=HEAD, useExistingApplication=use_existing_application
    )
    assert get_manifest(outcome).has_changes is False
    assert "branch: main" in get_manifest(outcome).proposed
