"""The temporary Application: its content, and that it is always deleted."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
from prometheus_client import REGISTRY

from foretell.domain.errors import AgentRejected, AgentUnavailable
from foretell.domain.plan import InvocationId
from foretell.domain.result import Done, Pending
from foretell.formats.argo_inventory.application import PLAN_LABEL
from foretell.testing.agents import plan_until_done
from tests.integration.agents.argocd_world import (
    ADDRESS,
    World,
    a_chart,
    a_source,
    a_world,
    chart,
    config_map,
    deployed,
    kinds,
    manifest,
)
from tests.services.argocd import Directory, Plugin, RenderInputs, make_application


@pytest.fixture
async def world() -> AsyncIterator[World]:
    async with a_world() as world:
        yield world


async def test_the_temporary_application_has_only_the_listed_fields(world: World) -> None:
    template = await deployed(world, chart())
    template["metadata"] |= {
        "finalizers": ["resources-finalizer.argocd.argoproj.io"],
        "ownerReferences": [{"kind": "ApplicationSet", "name": "all", "uid": "1"}],
        "labels": {"team": "shop"},
        "annotations": {"note": "x"},
    }
    template |= {"operation": {"sync": {}}, "status": {}}
    template["spec"] |= {
        "info": [],
        "revisionHistoryLimit": 3,
        "ignoreDifferences": [{"kind": "Job"}],
    }
    await world.plan(template)
    (created,) = world.created
    copy = created.body
    assert set(copy) == {"apiVersion", "kind", "metadata", "spec"}
    assert set(copy["metadata"]) == {"name", "labels", "annotations"}
    assert copy["metadata"]["labels"] == {PLAN_LABEL: "true"}
    assert (
        copy["metadata"]["annotations"]["ctrlplane.dev/plan-created-at"] == "2026-01-01T12:00:00Z"
    )
    assert set(copy["spec"]) == {"project", "destination", "source", "ignoreDifferences"}
    assert created.query["upsert"] == ["true"]
    (deleted,) = (request for request in world.argocd.requests if request.method == "DELETE")
    assert deleted.query["cascade"] == ["false"]


@pytest.mark.parametrize(
    ("source", "release"),
    [
        ({"chart": "web", "path": ""}, "web"),
        ({"helm": {"valueFiles": []}}, "web"),
        ({"helm": {"releaseName": "own"}}, "own"),
        ({}, "web"),
        ({"directory": {"recurse": True}}, None),
        ({"kustomize": {"namePrefix": "x-"}}, None),
        ({"plugin": {"name": "x"}}, None),
    ],
)
async def test_only_sources_that_are_helm_get_a_release_name(
    world: World, source: dict[str, Any], release: str | None
) -> None:
    content = {"app": chart(), "web": chart()}
    world.repository.commit("main", content)
    await world.argocd.deploy(make_application("web", a_source(**source)))
    world.repository.commit("head", content)
    moved = make_application("web", a_source(revision="head", **source), namespace="elsewhere")
    await world.plan(moved)
    helm = world.created[-1].body["spec"]["source"].get("helm")
    assert (helm["releaseName"] if helm else None) == release


@pytest.mark.parametrize(("content", "is_helm"), [(chart(), True), (Directory([]), False)])
async def test_the_server_detects_the_type_of_a_new_source(
    world: World, content: Any, is_helm: bool
) -> None:
    world.repository.commit("head", {"app": content})
    await world.plan(make_application("web", a_source(revision="head")))
    details, created = world.created
    assert details.path.endswith("/appdetails")
    assert ("helm" in created.body["spec"]["source"]) is is_helm


async def test_build_variables_have_the_originals_name(world: World) -> None:
    helm = {"parameters": [{"name": "url", "value": "${ARGOCD_APP_NAME}.$ARGOCD_APP_NAMESPACE"}]}
    template = await deployed(world, chart(), source={"helm": helm})
    await world.plan(template)
    sent = world.created[0].body["spec"]["source"]["helm"]
    assert sent["parameters"] == [{"name": "url", "value": "web.$ARGOCD_APP_NAMESPACE"}]


@pytest.mark.parametrize("tracking", ["annotation", "label", "annotation+label"])
async def test_tracking_marks_are_no_change_but_other_labels_are(
    world: World, tracking: str
) -> None:
    world.argocd.repo_server.tracking = tracking

    def labeled(color: str) -> Directory:
        rendered = config_map("web")
        rendered["metadata"]["labels"] = {"color": color, "app.kubernetes.io/name": "web"}
        return Directory([rendered])

    template = await deployed(world, labeled("blue"), labeled("blue"))
    assert manifest(await world.plan(template)).has_changes is False
    world.repository.commit("other", {"app": labeled("green")})
    changed = manifest(await world.plan(template, tag="other"))
    assert changed.diff is not None
    assert "+    color: green" in changed.diff
    assert (changed.additions, changed.deletions) == (1, 1)


def printing(inputs: RenderInputs) -> list[dict[str, Any]]:
    """Render the name of the Application, as a plug-in may."""
    return [config_map("web", app=inputs.app_name, commit=inputs.revision)]


async def test_a_plug_in_that_prints_the_temporary_name_is_noted(world: World) -> None:
    template = await deployed(world, Plugin(printing))
    template["spec"]["source"]["plugin"] = {"parameters": [{"name": "a", "string": "b"}]}
    outcome = await world.plan(template)
    assert "the name of the temporary Application is in ConfigMap/web" in outcome.message


async def test_a_plug_in_sees_the_originals_name_if_only_the_revision_changes(
    world: World,
) -> None:
    template = await deployed(world, Plugin(printing))
    outcome = await world.plan(template)
    assert world.created == []
    assert "app: web\n" in manifest(outcome).proposed
    assert "under a temporary name" not in outcome.message
    assert manifest(outcome).has_changes is True


async def test_images_written_by_image_updater_are_on_both_sides(world: World) -> None:
    """Image Updater writes `.argocd-source-web.yaml`, which Argo CD reads only for `web`."""

    def overridden(inputs: RenderInputs) -> list[dict[str, Any]]:
        return [config_map("web", image="v5" if inputs.app_name == "web" else "v1")]

    template = await deployed(world, chart(overridden))
    write_back = {"argocd-image-updater.argoproj.io/write-back-method": "git:secret:argocd/git"}
    world.argocd.applications["web"]["metadata"]["annotations"] = write_back
    outcome = await world.plan(template)
    assert manifest(outcome).has_changes is False
    assert ".argocd-source" not in outcome.message
    # With other values too, a temporary Application is needed, which has another name.
    template["spec"]["source"]["helm"] = {"valuesObject": {"a": "b"}}
    warning = ".argocd-source-web.yaml is not read for the proposed side"
    assert warning in (await world.plan(template, invocation="i-2")).message


async def test_nothing_is_created_if_the_original_can_answer(world: World) -> None:
    template = await deployed(world, chart())
    outcome = await world.plan(template, withoutTemporary=True)
    assert world.created == []
    assert manifest(outcome).has_changes is True
    assert manifest(outcome) == manifest(await world.plan(template, invocation="i-2"))


@pytest.mark.parametrize("change", ["values", "project", "several", "name"])
async def test_a_changed_spec_needs_a_temporary_application(world: World, change: str) -> None:
    template = await deployed(world, chart())
    spec = template["spec"]
    context = world.context(template, withoutTemporary=True)
    if change == "values":
        spec["source"]["helm"] = {"valuesObject": {"a": "b"}}
    elif change == "project":
        world.argocd.projects["other"] = {}
        spec["project"] = "other"
    elif change == "several":
        spec["sources"] = [spec.pop("source"), a_source(revision="head")]
    else:
        context = replace(context, current=context.proposed)
        template = {**template, "metadata": {"name": "renamed"}}
    wanted = world.context(template, withoutTemporary=True)
    outcome, _ = await plan_until_done(world.agent, replace(wanted, current=context.current))
    # An object with another name may have a random one, so it's rendered twice.
    assert len(world.created) == (2 if change == "name" else 1)
    assert ("name: renamed" in manifest(outcome).proposed) is (change == "name")


async def test_the_temporary_application_is_in_the_plan_project(world: World) -> None:
    world.argocd.projects["plans"] = {}
    template = await deployed(world, chart())
    outcome = await world.plan(template, planProject="plans")
    assert world.created[0].body["spec"]["project"] == "plans"
    assert "plans" not in kinds(outcome)["cr"].proposed


async def test_the_temporary_application_is_deleted_after_a_failed_render(world: World) -> None:
    template = await deployed(world, chart())
    template["spec"]["source"]["path"] = "nowhere"
    with pytest.raises(AgentRejected, match="app path does not exist"):
        await world.plan(template)
    assert world.temporary == []


async def test_the_temporary_application_is_deleted_after_a_timeout(
    world: World,
) -> None:
    names = [f"web-{number}" for number in range(20)]
    templates = [await deployed(world, chart(), name=name) for name in names]
    world.argocd.faults.hanging["^web-7-plan"] = asyncio.Event()
    outcomes = await asyncio.gather(
        *(
            world.plan(template, invocation=name, timeout="3s")
            for name, template in zip(names, templates, strict=True)
        ),
        return_exceptions=True,
    )
    (late,) = (outcome for outcome in outcomes if isinstance(outcome, BaseException))
    assert isinstance(late, AgentRejected)
    message = (
        "Argo CD did not render web-7 in 3 s (lookup 0.0 s, render 0.0 s)"  # with a stopped clock
    )
    assert (late.reason, late.message) == ("timeout", message)
    await world.agent.close()
    assert world.temporary == []


async def test_the_timeout_does_not_include_the_wait_for_other_targets(world: World) -> None:
    templates = [await deployed(world, chart(), name=f"web-{number}") for number in range(6)]
    world.argocd.faults.render_duration = timedelta(seconds=1)
    outcomes = await asyncio.gather(
        *(
            world.plan(
                template, invocation=template["metadata"]["name"], timeout="3s", concurrency=1
            )
            for template in templates
        )
    )
    assert len(outcomes) == 6


async def test_the_temporary_application_is_deleted_when_the_invocation_is_abandoned(
    world: World,
) -> None:
    template = await deployed(world, chart())
    going_on = asyncio.Event()
    world.argocd.faults.hanging["plan"] = going_on
    agent = world.another_agent(poll_timeout=timedelta(milliseconds=10))
    context = world.context(template)
    state = None
    while not world.temporary:
        pending = await agent.plan(context, state)
        assert isinstance(pending, Pending)
        state = pending.state
    await agent.abandon(context, state)
    assert world.temporary == []
    going_on.set()
    await agent.close()
    assert world.temporary == []


async def test_abandoning_one_target_does_not_fail_others_with_the_same_render(
    world: World,
) -> None:
    template = await deployed(world, chart())
    going_on = asyncio.Event()
    world.argocd.faults.hanging["plan"] = going_on
    agent = world.another_agent(poll_timeout=timedelta(milliseconds=10))
    first, second = (world.context(template, invocation=name) for name in ("i-1", "i-2"))
    while not world.temporary:
        await agent.plan(first, None)
    await agent.plan(second, None)
    await agent.abandon(first, None)
    going_on.set()
    outcome, _ = await plan_until_done(agent, second)
    assert manifest(outcome).has_changes is True
    await agent.close()
    assert world.temporary == []


async def test_a_temporary_application_deleted_meanwhile_is_created_again(world: World) -> None:
    template = await deployed(world, chart())
    world.argocd.faults.refuse("plan-.*/manifests", code=5, message="not found")
    with pytest.raises(AgentUnavailable, match="was deleted"):
        await world.plan(template)
    assert manifest(await world.plan(template)).has_changes is True


async def test_a_retry_after_a_crash_reuses_the_temporary_application(world: World) -> None:
    template = await deployed(world, chart())
    world.argocd.faults.hanging["plan"] = asyncio.Event()
    crashed = world.another_agent(poll_timeout=timedelta(milliseconds=10))
    while not world.temporary:
        pending = await crashed.plan(world.context(template), None)
    (application,) = world.temporary
    world.argocd.faults.hanging.clear()
    assert isinstance(pending, Pending)
    world.clock.advance(timedelta(seconds=30))
    again = world.another_agent(remembers=False)
    outcome = await again.plan(world.context(template), pending.state)
    assert isinstance(outcome, Done)
    assert [request.body["metadata"]["name"] for request in world.created] == [
        application,
        application,
    ]
    assert world.temporary == []
    await again.close()
    await crashed.close()


def _orphan(world: World, name: str, *, label: bool = True, age: timedelta) -> None:
    labels = {PLAN_LABEL: "true"} if label else {}
    created_at = (world.clock.now() - age).strftime("%Y-%m-%dT%H:%M:%SZ")
    annotations = {
        "ctrlplane.dev/plan-created-at": created_at,
        "ctrlplane.dev/plan-invocation": f"of-{name}",
    }
    source = a_source()
    world.argocd.store(make_application(name, source, labels=labels, annotations=annotations))


async def test_a_sweep_deletes_old_temporary_applications_of_dead_invocations(world: World) -> None:
    hour = timedelta(hours=1)
    _orphan(world, "web-plan-00000001", age=hour)
    _orphan(world, "web-plan-00000002", age=timedelta(minutes=9))
    _orphan(world, "web-plan-00000003", age=hour, label=False)
    _orphan(world, "web-plan-00000004", age=hour)
    live = frozenset({InvocationId("of-web-plan-00000004")})
    config = {**world.config, "apiKey": "canary-argo-4f1c"}
    leftovers = await world.agent.sweep(config, timedelta(minutes=10), live)
    assert (leftovers.removed, leftovers.stuck) == (1, ())
    assert world.temporary == [f"web-plan-0000000{number}" for number in (2, 3, 4)]


async def test_a_sweep_waits_for_the_timeout_of_a_plan(world: World) -> None:
    _orphan(world, "web-plan-00000001", age=timedelta(minutes=15))
    config = {**world.config, "apiKey": "canary-argo-4f1c", "timeout": "20m"}
    leftovers = await world.agent.sweep(config, timedelta(minutes=10), frozenset())
    assert leftovers.removed == 0
    world.clock.advance(timedelta(minutes=7))
    leftovers = await world.agent.sweep(config, timedelta(minutes=10), frozenset())
    assert leftovers.removed == 1


def counted() -> float | None:
    return REGISTRY.get_sample_value("foretell_argocd_leftovers", {"server": ADDRESS})


async def test_a_leftover_with_a_finalizer_is_reported_and_retried(
    world: World, capsys: pytest.CaptureFixture[str]
) -> None:
    template = await deployed(world, chart())
    world.argocd.faults.finalizers = ("post-delete.example.test",)
    await world.plan(template)
    (application,) = world.temporary
    world.clock.advance(timedelta(minutes=11))
    config = {**world.config, "apiKey": "canary-argo-4f1c"}
    leftovers = await world.agent.sweep(config, timedelta(minutes=10), frozenset())
    assert (leftovers.removed, leftovers.stuck) == (0, (application,))
    assert counted() == 1
    assert f"application={application}" in "".join(capsys.readouterr())
    world.argocd.applications[application]["metadata"]["finalizers"] = []
    leftovers = await world.agent.sweep(config, timedelta(minutes=10), frozenset())
    assert (leftovers.removed, leftovers.stuck) == (1, ())
    assert counted() == 0


async def test_a_failed_deletion_does_not_fail_the_plan(world: World) -> None:
    template = await deployed(world, chart())
    world.argocd.faults.refuse("DELETE", code=7, message="permission denied")
    assert manifest(await world.plan(template)).has_changes is True
    assert len(world.temporary) == 1
    world.clock.advance(timedelta(minutes=11))
    config = {**world.config, "apiKey": "canary-argo-4f1c"}
    assert (await world.agent.sweep(config, timedelta(minutes=10), frozenset())).removed == 1


async def test_all_used_servers_are_swept_if_the_address_is_a_template(
    world: World,
) -> None:
    template = await deployed(world, chart())
    await plan_until_done(world.agent, world.context(template))
    _orphan(world, "web-plan-00000001", age=timedelta(hours=1))
    config = {**world.config, "serverUrl": "{{ resource.config.argocd }}"}
    leftovers = await world.agent.sweep(config, timedelta(minutes=10), frozenset())
    assert leftovers.removed == 1


async def test_no_result_contains_a_temporary_name(world: World) -> None:
    template = await deployed(world, chart(a_chart))
    outcome = await world.plan(template)
    assert "-plan-" not in manifest(outcome).proposed + outcome.message
