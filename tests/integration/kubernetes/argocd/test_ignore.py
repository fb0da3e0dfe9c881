"""The inventory's ignore rules apply to both kinds of results."""

import pytest

from foretell.frozen import replace
from foretell.model.inputs.inventory import CompareSettings, IgnoreEntry
from foretell.testing.agents import plan_until_done
from tests.support.argocd.harness import ArgoCdHarness, config_map, deploy, index_by_kind
from tests.support.services.argocd import Directory

REVISION = IgnoreEntry(kind="Application", pointers=("/spec/source/targetRevision",))


@pytest.mark.parametrize(
    "entry",
    [REVISION, IgnoreEntry(names=("targetRevision",)), IgnoreEntry(jq=(".spec.source",))],
    ids=["pointer", "name", "jq"],
)
async def test_ignore_rules_apply_to_the_application(
    harness: ArgoCdHarness, entry: IgnoreEntry
) -> None:
    template = await deploy(harness, Directory([config_map("web")]))
    context = replace(harness.make_context(template), compare=CompareSettings(ignore=(entry,)))
    outcome, _ = await plan_until_done(harness.agent, context)
    assert [result.has_changes for result in outcome.results] == [False, False]
    assert index_by_kind(outcome)["cr"].suppressed == 1


async def test_changes_to_the_application_without_a_rule_show(harness: ArgoCdHarness) -> None:
    template = await deploy(harness, Directory([config_map("web")]))
    template["spec"]["syncPolicy"] = {}
    context = replace(harness.make_context(template), compare=CompareSettings(ignore=(REVISION,)))
    outcome, _ = await plan_until_done(harness.agent, context)
    (change,) = index_by_kind(outcome)["cr"].resources
    assert "targetRevision" not in "".join(
        line for line in change.diff.splitlines() if line.startswith(("+", "-"))
    )
    assert "-  syncPolicy:" in change.diff


@pytest.mark.slow
async def test_a_jq_expression_that_fails_on_the_application_is_a_warning(
    harness: ArgoCdHarness,
) -> None:
    template = await deploy(harness, Directory([config_map("web")]))
    entry = IgnoreEntry(kind="Application", jq=(".spec.source.helm.parameters[]",))
    context = replace(harness.make_context(template), compare=CompareSettings(ignore=(entry,)))
    outcome, _ = await plan_until_done(harness.agent, context)
    assert "this jq expression fails on 1 object, such as Application/" in outcome.message
