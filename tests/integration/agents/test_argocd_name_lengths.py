"""An unchanged chart has an empty plan, however it uses the release name."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.integration.agents.argocd_world import (
    a_source,
    a_world,
    chart,
    config_map,
    deployed,
    manifest,
)
from tests.services.argocd import RenderInputs, make_application

CUTS = (20, 24, 53, 63)
TRACKING = st.sampled_from(["annotation", "label", "annotation+label"])
NAMES = st.from_regex(r"[a-z]([-a-z0-9]{0,61}[a-z0-9])?", fullmatch=True)


def cutting(inputs: RenderInputs) -> list[dict[str, Any]]:
    """Shorten a name as the helpers of charts do."""
    objects = []
    for cut in CUTS:
        full = inputs.name if "shop" in inputs.name else f"{inputs.name}-shop"
        name = f"{full[:cut].rstrip('-')}-config"[:cut].rstrip("-")
        item = config_map(f"{name}-{cut}", release=inputs.name, length=str(len(inputs.name)))
        item["metadata"]["labels"] = {"app.kubernetes.io/instance": name[:63]}
        objects.append(item)
    return objects


async def _changes(name: str, tracking: str, *, several: bool) -> bool | None:
    async with a_world() as world:
        world.argocd.repo_server.tracking = tracking
        template = await deployed(world, chart(cutting), name=name)
        if several:
            del world.argocd.applications[name]
            sources = [a_source(), a_source(ref="again")]
            await world.argocd.deploy(make_application(name, *sources))
            heads = [{**source, "targetRevision": "head"} for source in sources]
            template = make_application(name, *heads)
        outcome = await world.plan(template)
        assert len(world.created) == (2 if several else 1)
        assert "temporary" not in outcome.message
        assert manifest(outcome).proposed.count("kind: ConfigMap") == len(CUTS)
        return manifest(outcome).has_changes


@settings(max_examples=12)
@given(NAMES, TRACKING, st.booleans())
async def test_no_chart_output_contains_a_temporary_name(
    name: str, tracking: str, several: bool
) -> None:
    assert await _changes(name, tracking, several=several) is False


async def test_names_of_every_length_render_without_a_change() -> None:
    async with a_world() as world:
        for length in range(1, 64):
            name = ("abcdefghijklmnopqrstuvwxyz" * 3)[:length]
            template = await deployed(world, chart(cutting), name=name)
            outcome = await world.plan(template, invocation=name)
            assert manifest(outcome).has_changes is False, name
            assert len(world.created[-1].body["metadata"]["name"]) <= 53


@pytest.mark.parametrize("namespace", ["a", "team-payments-of-europe"])
@pytest.mark.parametrize("name", ["web", "payments-api-internal-gateway"])
async def test_an_application_in_another_namespace_keeps_its_names(
    namespace: str, name: str
) -> None:
    """Tracking marks have the form `<namespace>_<name>`, and a label keeps 63 characters of it."""

    def made(inputs: RenderInputs) -> list[dict[str, Any]]:
        return [config_map(inputs.name, **inputs.values)]

    async with a_world() as world:
        world.argocd.repo_server.tracking = "annotation+label"
        helm = {"parameters": [{"name": "app", "value": "$ARGOCD_APP_NAME"}]}
        world.repository.commit("main", {"app": chart(made)})
        template = make_application(name, a_source(helm=helm))
        template["metadata"]["namespace"] = namespace
        await world.argocd.deploy(template)
        template["spec"]["destination"]["name"] = "elsewhere"
        outcome = await world.plan(template)
        assert len(world.created) == 1
        assert world.created[0].body["metadata"]["namespace"] == namespace
        assert manifest(outcome).has_changes is False
        assert f"app: {namespace}_{name}" in manifest(outcome).proposed
        assert world.temporary == []
