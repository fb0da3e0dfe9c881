"""Objects that Helm installs once and then leaves alone: `crds/` and hooks."""

from collections.abc import AsyncIterator

import pytest

from foretell.engine.agent.interface import AgentTools
from foretell.frozen import replace
from foretell.kubernetes.agent.compare import compare_target
from foretell.kubernetes.agent.manifests import DiffConfig, Manifests
from foretell.kubernetes.deployers.releases import HELM, ReleaseObjects
from foretell.model.results.change import Impact
from foretell.model.results.result import Done, KindResult
from foretell.testing.agents import agent_tools, make_context, make_side
from tests.support.notes import list_notes

CRD = "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\n"
IN_CRDS_DIRECTORY = f"---\n# Source: web/crds/all.yaml\n{CRD}metadata: {{name: a.test}}\n---\n{CRD}"
IN_CRDS_DIRECTORY += "metadata: {name: b.test}\nspec: {scope: Namespaced}\n"
IN_TEMPLATES = f"---\n# Source: web/templates/crds/c.yaml\n{CRD}metadata: {{name: c.test}}\n"
CHART = f"{IN_CRDS_DIRECTORY}{IN_TEMPLATES}spec: {{scope: Namespaced}}\n"
KEPT_CRD = ("kept", "Helm never deletes objects of crds/")
KEPT_BY_POLICY = ("kept", "resource-policy: keep")


def make_render(text: str, release: str = "web") -> Manifests:
    objects = ReleaseObjects(HELM, text, namespace="shop", helm_release=("shop", release))
    return Manifests(text, namespace="shop", releases=(objects,))


@pytest.fixture
async def tools() -> AsyncIterator[AgentTools]:
    async with agent_tools() as tools:
        yield tools


async def compare(
    tools: AgentTools, current: Manifests | None, proposed: Manifests | None
) -> KindResult:
    return (await compare_sides(tools, current, proposed)).results[0]


def summarize_changes(result: KindResult) -> dict[str, tuple[str, tuple[str, ...]]]:
    return {change.name: (str(change.action), change.tags) for change in result.resources}


async def test_an_upgrade_does_not_apply_changes_in_the_crds_directory(tools: AgentTools) -> None:
    after = CHART.replace("scope: Namespaced", "scope: Cluster")
    assert summarize_changes(await compare(tools, make_render(CHART), make_render(after))) == {
        "b.test": ("modify", ("recreate: spec.scope", "not applied: Helm skips crds/")),
        "c.test": ("modify", ("recreate: spec.scope",)),
    }


async def test_crds_of_the_directory_stay_when_the_release_is_removed(tools: AgentTools) -> None:
    assert summarize_changes(await compare(tools, make_render(CHART), None)) == {
        "a.test": ("delete", KEPT_CRD),
        "b.test": ("delete", KEPT_CRD),
        "c.test": ("delete", ()),
    }


async def test_a_new_release_installs_the_crds_directory(tools: AgentTools) -> None:
    result = await compare(tools, None, make_render(CHART))
    assert set(summarize_changes(result).values()) == {("add", ("new target",))}


async def test_a_removed_hook_stays_in_the_cluster(tools: AgentTools) -> None:
    objects = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: web, annotations: {helm.sh/hook: test}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
"""
    result = await compare(tools, make_render(objects), replace(make_render(""), name="chart"))
    assert [(change.kind, change.tags) for change in result.resources] == [
        ("ConfigMap", ("hook: test", "kept", "Helm doesn't track hooks")),
        ("Deployment", ()),
    ]


LAMP_CRD = f"{CRD}metadata: {{name: lamps.acme.test%s}}\nspec: {{scope: Namespaced}}\n"
KEEP = ", annotations: {helm.sh/resource-policy: keep}"
CONFIG_MAP = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, annotations: {%s}}
data: {a: "1"}
"""


def render_file(path: str, text: str) -> Manifests:
    """Render another object as well, so that the chart is never empty."""
    other = (
        "---\n# Source: web/templates/a.yaml\napiVersion: v1\nkind: Service\nmetadata: {name: a}\n"
    )
    return make_render(f"---\n# Source: web/{path}\n{text}{other}")


async def compare_sides(
    tools: AgentTools, current: Manifests | None, proposed: Manifests | None
) -> Done:
    context = make_context("helm", current=None, proposed=make_side({}))
    diff_config = DiffConfig(context.compare, frozenset(), "the chart")
    return await compare_target(tools, current, proposed, diff_config, compares_revisions=False)


async def test_a_crd_that_moves_to_the_crds_directory_is_deleted(tools: AgentTools) -> None:
    moved = await compare_sides(
        tools,
        render_file("templates/lamp.yaml", LAMP_CRD % ""),
        render_file("crds/lamp.yaml", LAMP_CRD % ""),
    )
    assert summarize_changes(moved.results[0]) == {"lamps.acme.test": ("delete", ())}
    assert "deleting lamps.acme.test also deletes all its custom resources" in moved.message
    annotated = await compare_sides(
        tools,
        render_file("templates/lamp.yaml", LAMP_CRD % KEEP),
        render_file("crds/lamp.yaml", LAMP_CRD % KEEP),
    )
    assert summarize_changes(annotated.results[0]) == {
        "lamps.acme.test": ("delete", KEPT_BY_POLICY)
    }
    assert list_notes(annotated) == ()


async def test_a_crd_that_enters_the_release_may_block_the_upgrade(tools: AgentTools) -> None:
    moved = await compare_sides(
        tools,
        render_file("crds/lamp.yaml", LAMP_CRD % ""),
        render_file("templates/lamp.yaml", LAMP_CRD % ""),
    )
    assert moved.results[0].has_changes is True
    assert "refuses the upgrade if CustomResourceDefinition/lamps.acme.test" in list_notes(moved)[0]


@pytest.mark.parametrize(
    ("before", "after", "action"),
    [
        ("", "helm.sh/hook: pre-upgrade", "delete"),
        ("", "helm.sh/hook: test", "delete"),
        ("", "helm.sh/hook: 'pre-upgrade,post-upgrade'", "replace"),
        (
            "helm.sh/resource-policy: keep",
            "helm.sh/resource-policy: keep, helm.sh/hook: pre-upgrade",
            "modify",
        ),
        ("", "note: 'see helm.sh/hook'", "modify"),
        # Helm replaces the object for the hook, and then reads the annotations of the new one.
        ("helm.sh/resource-policy: keep", "helm.sh/hook: pre-upgrade", "delete"),
        ("", "helm.sh/resource-policy: keep, helm.sh/hook: pre-upgrade", "replace"),
        ("", "helm.sh/hook: post-upgrade, helm.sh/hook-delete-policy: hook-succeeded", "delete"),
    ],
)
async def test_an_object_that_becomes_a_hook_is_deleted_unless_something_creates_it_again(
    tools: AgentTools, before: str, after: str, action: str
) -> None:
    sides = (
        render_file("templates/s.yaml", CONFIG_MAP % annotations) for annotations in (before, after)
    )
    (change,) = (await compare_sides(tools, *sides)).results[0].resources
    assert (change.name, str(change.action)) == ("settings", action)
    assert not change.is_kept


async def test_a_keep_annotation_protects_an_object_that_becomes_a_hook_of_another_phase(
    tools: AgentTools,
) -> None:
    keep = "helm.sh/resource-policy: keep"
    sides = (
        render_file("templates/s.yaml", CONFIG_MAP % annotations)
        for annotations in (keep, "helm.sh/hook: test")
    )
    assert summarize_changes((await compare_sides(tools, *sides)).results[0]) == {
        "settings": ("delete", KEPT_BY_POLICY)
    }


@pytest.mark.parametrize(
    ("annotation", "is_upgrade", "is_kept"),
    [
        ("helm.sh/resource-policy: keep", True, True),
        ("helm.sh/resource-policy: keep", False, True),
        ("helm.sh/resource-policy: ' Keep'", True, False),
        ("helm.sh/resource-policy: ' Keep'", False, True),
        ("argocd.argoproj.io/sync-options: Prune=false", True, False),
        ("kustomize.toolkit.fluxcd.io/prune: disabled", False, False),
    ],
)
async def test_only_the_annotation_that_helm_reads_keeps_an_object(
    tools: AgentTools, annotation: str, is_upgrade: bool, is_kept: bool
) -> None:
    result = await compare(
        tools,
        render_file("templates/s.yaml", CONFIG_MAP % annotation),
        render_file("templates/s.yaml", "") if is_upgrade else None,
    )
    assert summarize_changes(result)["settings"] == ("delete", KEPT_BY_POLICY if is_kept else ())


async def test_an_object_that_becomes_a_hook_is_found_if_only_one_side_names_its_namespace(
    tools: AgentTools,
) -> None:
    before = (CONFIG_MAP % "").replace("{name: settings", "{namespace: shop, name: settings")
    after = CONFIG_MAP % "helm.sh/hook: pre-upgrade"
    sides = (render_file("templates/s.yaml", text) for text in (before, after))
    assert summarize_changes((await compare_sides(tools, *sides)).results[0]) == {
        "settings": ("delete", ())
    }


async def test_a_hook_with_the_name_of_an_ordinary_object_is_an_add(tools: AgentTools) -> None:
    ordinary, hook = CONFIG_MAP % "", CONFIG_MAP % "helm.sh/hook: pre-upgrade"
    added = await compare_sides(
        tools,
        render_file("templates/s.yaml", ordinary),
        render_file("templates/s.yaml", f"{ordinary}---\n{hook}"),
    )
    assert summarize_changes(added.results[0]) == {"settings": ("add", ("hook: pre-upgrade",))}
    assert list_notes(added) == ()


async def test_a_crd_that_becomes_a_hook_is_deleted_or_blocks_the_upgrade(
    tools: AgentTools,
) -> None:
    hook = LAMP_CRD % ", annotations: {helm.sh/hook: pre-upgrade}"
    blocked = await compare_sides(
        tools,
        render_file("templates/lamp.yaml", LAMP_CRD % ""),
        render_file("templates/lamp.yaml", hook),
    )
    assert [change.action for change in blocked.results[0].resources] == ["delete"]
    assert any("so the upgrade fails" in warning for warning in list_notes(blocked))


@pytest.mark.parametrize(("policy", "is_blocked"), [("", True), ("hook-succeeded", False)])
async def test_a_hook_that_enters_the_release_may_block_the_upgrade(
    tools: AgentTools, policy: str, is_blocked: bool
) -> None:
    hook = f"helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: '{policy}'"
    moved = await compare_sides(
        tools,
        render_file("templates/s.yaml", CONFIG_MAP % hook),
        render_file("templates/s.yaml", CONFIG_MAP % ""),
    )
    assert summarize_changes(moved.results[0]) == {"settings": ("add", ())}
    assert any("refuses the upgrade" in warning for warning in list_notes(moved)) is is_blocked


async def test_a_crd_in_both_directories_belongs_to_the_release(tools: AgentTools) -> None:
    copy = IN_TEMPLATES.replace("templates/", "")
    both = make_render(copy + IN_TEMPLATES)
    assert summarize_changes(await compare(tools, both, make_render(copy))) == {
        "c.test": ("delete", ())
    }
    edited = make_render(f"{copy}{IN_TEMPLATES}spec: {{conversion: {{strategy: Webhook}}}}\n")
    assert summarize_changes(await compare(tools, both, edited)) == {"c.test": ("modify", ())}


async def test_another_release_with_the_same_objects_is_a_change(tools: AgentTools) -> None:
    renamed = make_render(CHART, release="store")
    diff = await compare_sides(tools, make_render(CHART), renamed)
    assert diff.results[0].has_changes
    assert "the release changes from shop/web to shop/store" in list_notes(diff)[0]


@pytest.mark.parametrize("phase", ["pre-upgrade", "post-upgrade"])
async def test_a_volume_that_becomes_a_hook_ranks_as_data_loss(
    tools: AgentTools, phase: str
) -> None:
    volume = CONFIG_MAP.replace("ConfigMap", "PersistentVolumeClaim")
    sides = (
        render_file("templates/s.yaml", volume % text) for text in ("", f"helm.sh/hook: {phase}")
    )
    (change,) = (await compare_sides(tools, *sides)).results[0].resources
    assert (change.impact, change.summary) == (Impact.DATA_LOSS, "")


async def test_only_the_crds_that_helm_deletes_rank_as_data_loss(tools: AgentTools) -> None:
    changes = (await compare(tools, make_render(CHART), None)).resources
    assert [change.name for change in changes if change.impact is Impact.DATA_LOSS] == ["c.test"]
