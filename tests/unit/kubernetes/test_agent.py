"""The comparison of manifests that the Kubernetes agents share."""

from collections.abc import AsyncIterator

import pytest

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.kubernetes.agent.compare import compare_manifests
from foretell.kubernetes.agent.manifests import DiffConfig, ManifestDiff, Manifests
from foretell.kubernetes.sources.error_messages import strip_positions
from foretell.model.inputs.inventory import CompareSettings, IgnoreEntry
from foretell.model.results.change import Action
from foretell.testing.agents import agent_tools
from tests.support.notes import list_notes

SECRET = "c4n4ry-v4lue"
BEFORE = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {DB_PASSWORD: c4n4ry-v4lue-old, COLOR: red}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec: {replicas: 1}
"""
AFTER = BEFORE.replace("replicas: 1", "replicas: 2").replace("-old", "-new")
ONLY_REPLICAS = BEFORE.replace("replicas: 1", "replicas: 2")
LEAK_WARNING = (
    "a value in ConfigMap/web looks like a secret, so this report masks it. Keep real secrets in "
    "a Secret"
)
IGNORE_REPLICAS = IgnoreEntry(pointers=("/spec/replicas",), kind="Deployment")


@pytest.fixture
async def tools() -> AsyncIterator[AgentTools]:
    async with agent_tools() as tools:
        yield tools


async def compare(
    tools: AgentTools,
    current: Manifests | None,
    proposed: Manifests | None,
    settings: CompareSettings | None = None,
) -> ManifestDiff:
    diff_config = DiffConfig(settings or CompareSettings(), frozenset(), "the chart")
    return await compare_manifests(tools, current, proposed, diff_config)


async def test_by_default_only_secrets_are_hidden(tools: AgentTools) -> None:
    diff = await compare(tools, Manifests(BEFORE), Manifests(AFTER))
    assert [change.action for change in diff.result.resources] == [Action.MODIFY, Action.MODIFY]
    assert (diff.result.suppressed, list_notes(diff)) == (0, (LEAK_WARNING,))
    assert SECRET not in repr(diff)
    assert "COLOR: red" in diff.result.proposed


@pytest.mark.parametrize(
    "entry",
    [IGNORE_REPLICAS, IgnoreEntry(names=("replicas",)), IgnoreEntry(jq=(".spec.replicas",))],
)
async def test_an_ignored_difference_is_counted_but_is_no_change(
    tools: AgentTools, entry: IgnoreEntry
) -> None:
    settings = CompareSettings(ignore=(entry,))
    diff = await compare(tools, Manifests(BEFORE), Manifests(ONLY_REPLICAS), settings)
    assert (diff.result.has_changes, diff.result.suppressed) == (False, 1)
    assert list_notes(diff) == ("1 object with only suppressed changes",)


async def test_an_invalid_jq_expression_is_an_error_that_names_it(tools: AgentTools) -> None:
    settings = CompareSettings((IGNORE_REPLICAS, IgnoreEntry(jq=(".a |",))))
    with pytest.raises(AgentRejected, match=r"plan\.ignore\[1\]\.jq\[0\]"):
        await compare(tools, Manifests(BEFORE), Manifests(AFTER), settings)


async def test_a_jq_expression_that_fails_is_a_warning(tools: AgentTools) -> None:
    entry = IgnoreEntry(jq=(".spec.containers[]",), kind="Deployment")
    sides = Manifests(BEFORE, namespace="shop"), Manifests(AFTER, namespace="shop")
    (_, warning) = list_notes(await compare(tools, *sides, CompareSettings((entry,))))
    assert "plan.ignore[0].jq[0]" in warning
    assert "Deployment/shop/web" in warning


async def test_the_inventory_adjusts_which_names_are_secret(tools: AgentTools) -> None:
    settings = CompareSettings(mask_names=("color",), show_names=("*password*",))
    diff = await compare(tools, Manifests(BEFORE), Manifests(AFTER), settings)
    assert SECRET in diff.result.proposed
    assert "COLOR: (sensitive value)" in diff.result.proposed


async def test_an_unknown_current_side_makes_every_object_an_add(tools: AgentTools) -> None:
    changes = (await compare(tools, None, Manifests(AFTER))).result.resources
    assert {(change.action, change.tags) for change in changes} == {(Action.ADD, ("new target",))}


async def test_a_removed_target_deletes_every_object(tools: AgentTools) -> None:
    removed = await compare(tools, Manifests(BEFORE), None)
    assert {change.action for change in removed.result.resources} == {Action.DELETE}
    assert list_notes(removed) == ()
    emptied = await compare(tools, Manifests(BEFORE), Manifests(""))
    assert list_notes(emptied) == (
        "the chart no longer renders any objects: everything is deleted",
    )


async def test_objects_move_with_the_namespace_of_their_side(tools: AgentTools) -> None:
    sides = Manifests(BEFORE, namespace="shop"), Manifests(BEFORE, namespace="new")
    result = (await compare(tools, *sides)).result
    assert result.has_changes is True
    assert {(change.action, change.namespace) for change in result.resources} == {
        (Action.DELETE, "shop"),
        (Action.ADD, "new"),
    }


async def test_random_values_are_no_change(tools: AgentTools) -> None:
    template = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {id: %s}\n"
    current = Manifests(template % "k2Jf81mQ", second_render=template % "Zp0vT3xL")
    proposed = Manifests(template % "9wHs5bRd", second_render=template % "uE7cY2nA")
    assert (await compare(tools, current, proposed)).result.has_changes is False


MASKED_SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\ndata: {key: ++++++++}\n"


async def test_secrets_that_the_server_hides_are_equal_only_within_one_render(
    tools: AgentTools,
) -> None:
    side = Manifests(MASKED_SECRET)
    assert (await compare(tools, side, side)).result.has_changes is False
    unknown = (await compare(tools, side, Manifests(MASKED_SECRET))).result
    assert (unknown.has_changes, unknown.content_hash) == (None, "")


async def test_text_that_kubernetes_cannot_read_is_an_error(tools: AgentTools) -> None:
    with pytest.raises(AgentRejected, match="cannot read what the chart renders"):
        await compare(tools, None, Manifests("a: [unclosed"))


async def test_a_secret_among_the_values_is_masked_in_the_objects(tools: AgentTools) -> None:
    def render(password: str) -> Manifests:
        text = (
            f'{{kind: Pod, apiVersion: v1, metadata: {{name: p}}, spec: {{args: ["{password}"]}}}}'
        )
        return Manifests(text, values={"dbPassword": password, "passwordSecretName": "db-login"})

    result = (await compare(tools, render("blue-horse-9"), render("red-horse-10"))).result
    assert result.has_changes is True
    assert "horse" not in repr(result)


def test_equal_errors_may_differ_in_commits_lines_and_temporary_directories() -> None:
    error = "chart web{} in /tmp/tmp{}: web/a.yaml:{}: line {}: no image web:{}".format
    first = strip_positions(error(" at 0123456789ab", "abcd_123", "1:10", 3, 1))
    assert strip_positions(error("", "zyxw_987", "12:4", 14, 1)) == first
    assert strip_positions(error("", "zyxw_987", "12:4", 14, 2)) != first
