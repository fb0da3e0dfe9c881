"""The inventory's ignore rules apply to both kinds of results."""

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from foretell.domain.inventory import CompareSettings, IgnoreEntry
from foretell.testing.agents import plan_until_done
from tests.integration.agents.argocd_world import World, a_world, config_map, deployed, kinds
from tests.services.argocd import Directory

REVISION = IgnoreEntry(kind="Application", pointers=("/spec/source/targetRevision",))


@pytest.fixture
async def world() -> AsyncIterator[World]:
    async with a_world() as world:
        yield world


@pytest.mark.parametrize(
    "entry",
    [REVISION, IgnoreEntry(names=("targetRevision",)), IgnoreEntry(jq=(".spec.source",))],
    ids=["pointer", "name", "jq"],
)
async def test_ignore_rules_apply_to_the_application(world: World, entry: IgnoreEntry) -> None:
    template = await deployed(world, Directory([config_map("web")]))
    context = replace(world.context(template), compare=CompareSettings(ignore=(entry,)))
    outcome, _ = await plan_until_done(world.agent, context)
    assert [result.has_changes for result in outcome.results] == [False, False]
    assert kinds(outcome)["cr"].suppressed == 1


async def test_changes_to_the_application_without_a_rule_show(world: World) -> None:
    template = await deployed(world, Directory([config_map("web")]))
    template["spec"]["syncPolicy"] = {}
    context = replace(world.context(template), compare=CompareSettings(ignore=(REVISION,)))
    outcome, _ = await plan_until_done(world.agent, context)
    (change,) = kinds(outcome)["cr"].resources
    assert "targetRevision" not in "".join(
        line for line in change.diff.splitlines() if line.startswith(("+", "-"))
    )
    assert "-  syncPolicy:" in change.diff


async def test_a_jq_expression_that_matches_nothing_in_the_application_is_a_warning(
    world: World,
) -> None:
    template = await deployed(world, Directory([config_map("web")]))
    entry = IgnoreEntry(kind="Application", jq=(".spec.source.helm.parameters[]",))
    context = replace(world.context(template), compare=CompareSettings(ignore=(entry,)))
    outcome, _ = await plan_until_done(world.agent, context)
    assert (
        "this jq expression selects nothing in 1 of its objects, such as Application/"
        in outcome.message
    )
