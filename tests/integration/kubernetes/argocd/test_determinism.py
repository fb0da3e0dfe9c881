"""Random values: they are no change, and only they cause a second render."""

from itertools import count
from typing import Any

import pytest

from foretell.model.results.change import Action
from tests.support.argocd.harness import ArgoCdHarness, chart, config_map, deploy, get_manifest
from tests.support.services.argocd import Directory, RenderInputs


def make_random_renderer() -> Any:
    """Return a renderer for a Deployment whose checksum annotation differs in each render."""
    numbers = count(0x1B5F3C7D9A2E4F60)

    def render(inputs: RenderInputs) -> list[dict[str, Any]]:
        checksum = f"{next(numbers):016x}" * 4
        annotations = {"checksum/secret": checksum}
        template = {"metadata": {"annotations": annotations}, "spec": {"containers": []}}
        return [
            {
                "apiVersion": "apps/v1",
                "kind": "Deployment",
                "metadata": {"name": inputs.name},
                "spec": {"replicas": inputs.values.get("replicas", 1), "template": template},
            }
        ]

    return render


async def test_values_that_differ_in_each_render_are_no_change(harness: ArgoCdHarness) -> None:
    outcome = await harness.plan(await deploy(harness, chart(make_random_renderer())))
    assert get_manifest(outcome).has_changes is False
    standing = [note.detail for note in outcome.diagnostics if note.is_preexisting]
    assert standing == ["1 field differs on each render; a sync will restart Deployment/shop/web"]
    assert harness.temporary_names == []


async def test_random_name_is_no_change(harness: ArgoCdHarness) -> None:
    names = iter(("abcde", "qwert", "qzzzz", "xyzwv"))

    def render(inputs: RenderInputs) -> list[dict[str, Any]]:
        return [config_map(f"web-test-{next(names)}", k="1")]

    outcome = await harness.plan(await deploy(harness, chart(render)))
    assert get_manifest(outcome).has_changes is False


async def test_hash_of_kustomize_causes_no_second_render(harness: ArgoCdHarness) -> None:
    sides = (
        Directory([config_map(name, value=name[-1])])
        for name in ("web-8mbdf7882g", "web-gk642m9t7b")
    )
    outcome = await harness.plan(await deploy(harness, *sides))
    assert get_manifest(outcome).has_changes is True
    assert len(harness.post_requests) == 1


async def test_a_real_change_next_to_a_random_value_shows(harness: ArgoCdHarness) -> None:
    template = await deploy(harness, chart(make_random_renderer()))
    template["spec"]["source"]["helm"] = {"valuesObject": {"replicas": 3}}
    (change,) = get_manifest(await harness.plan(template)).resources
    assert change.action is Action.MODIFY
    assert (change.additions, change.deletions) == (1, 1)
    assert "+  replicas: 3" in change.diff


@pytest.mark.parametrize(
    ("before", "after", "renders"),
    [
        ("1", "2", 1),
        ("production", "development", 1),
        ("v1.2.3", "v1.2.4", 1),
        ("0f3a9b7c1d", "7c1d0f3a9b", 2),
        ("-----BEGIN CERTIFICATE-----\nA", "-----BEGIN CERTIFICATE-----\nB", 2),
    ],
)
async def test_only_changes_that_look_random_cause_a_second_render(
    harness: ArgoCdHarness, before: str, after: str, renders: int
) -> None:
    sides = (Directory([config_map("web", value=value)]) for value in (before, after))
    outcome = await harness.plan(await deploy(harness, *sides))
    assert get_manifest(outcome).has_changes is True
    assert len(harness.post_requests) == renders
    assert harness.temporary_names == []


async def test_the_planned_commit_does_not_look_random(harness: ArgoCdHarness) -> None:
    def render(inputs: RenderInputs) -> list[dict[str, Any]]:
        return [config_map("web", commit=inputs.revision)]

    template = await deploy(harness, chart(render))
    outcome = await harness.plan(template, tag=harness.repository.resolve("head"))
    assert get_manifest(outcome).has_changes is True
    assert len(harness.post_requests) == 1


@pytest.mark.parametrize("version", ["v3.1.9+fake", "v3.2.0"])
async def test_without_a_temporary_application_only_a_new_server_can_render_again(
    harness: ArgoCdHarness, version: str
) -> None:
    harness.argocd.version = version
    outcome = await harness.plan(
        await deploy(harness, chart(make_random_renderer())), useExistingApplication=True
    )
    assert harness.post_requests == []
    assert get_manifest(outcome).has_changes is (version == "v3.1.9+fake")
    assert ("may differ in each render" in outcome.message) is (version == "v3.1.9+fake")
