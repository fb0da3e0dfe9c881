"""A directory whose HelmReleases have unchanged local charts is skipped, and nothing is missed."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.canary import assert_absent
from tests.support.git import Files
from tests.support.kubernetes.affected import (
    README,
    assert_unaffected,
    count_runs,
    open_counting_planner,
)
from tests.support.kubernetes.deployers import IN_DEFAULT, OWN_SOURCE, ROOT
from tests.support.kubernetes.gitops import (
    CANARY,
    CHART,
    URL,
    Planner,
    list_changes,
    list_reasons,
    manifest,
)

VALUES = "charts/web/values.yaml"
TEMPLATE = "charts/web/templates/more.yaml"
RELEASE = "shop/release.yaml"
FLEET_SOURCE = {"kind": "GitRepository", "name": "fleet"}
QUEUE = {path.replace("web", "queue"): text.replace("web", "queue") for path, text in CHART.items()}
EDITED_QUEUE = {"charts/queue/values.yaml": "{a: edited}"}
INCLUDING = manifest(
    "GitRepository",
    "fleet",
    url=URL,
    ref={"branch": "main"},
    include=[
        {
            "repository": {"name": "flux-system"},
            "fromPath": "extra",
            "toPath": "charts/web/templates/extra",
        }
    ],
)


def directory(name: str, **spec: Any) -> str:
    return manifest("Kustomization", name, path=name, **IN_DEFAULT, **spec)


def release(name: str = "shop", chart: dict[str, Any] | None = None, **spec: Any) -> str:
    chart_spec = {"chart": "./charts/web", "sourceRef": OWN_SOURCE, **(chart or {})}
    return manifest("HelmRelease", name, chart={"spec": chart_spec}, **spec)


def config_map(name: str, **data: str) -> str:
    return manifest("ConfigMap", name, data=data)


FLEET = {
    **CHART,
    **QUEUE,
    ROOT: directory("shop") + directory("other"),
    "shop/kustomization.yaml": "resources: [release.yaml]",
    RELEASE: release(),
    "other/notes.yaml": config_map("notes", text="old"),
}
CHANGES: dict[str, tuple[Files, Files]] = {
    "edited chart": ({}, {VALUES: "{a: edited}"}),
    "new template": ({}, {TEMPLATE: config_map("more")}),
    "deleted template": ({TEMPLATE: config_map("more")}, {TEMPLATE: None}),
    "deleted chart": ({}, dict.fromkeys(CHART)),
    "ignore file": ({TEMPLATE: config_map("more")}, {"charts/.sourceignore": "more.yaml"}),
    "dependency": (
        {
            "charts/web/Chart.yaml": CHART["charts/web/Chart.yaml"]
            + "\ndependencies: [{name: queue, version: 1.0.0, repository: 'file://../queue'}]"
        },
        EDITED_QUEUE,
    ),
    "values file": (
        {RELEASE: release(chart={"valuesFiles": ["prod.yaml"]}), "prod.yaml": "a: old"},
        {"prod.yaml": "a: new"},
    ),
    "values file in the deployer's patch": (
        {
            ROOT: directory(
                "shop", patches=[{"patch": release(chart={"valuesFiles": ["prod.yaml"]})}]
            ),
            "prod.yaml": "a: old",
        },
        {"prod.yaml": "a: new"},
    ),
    "release in the chart": ({TEMPLATE: release("inner", {"chart": "charts/queue"})}, EDITED_QUEUE),
    "computed path": (
        {
            ROOT: directory("shop", postBuild={"substitute": {"END": "ue"}}),
            RELEASE: release("web", {"chart": "charts/que${END}"}),
        },
        EDITED_QUEUE,
    ),
    "include": (
        {
            RELEASE: release(chart={"sourceRef": FLEET_SOURCE}),
            "cluster/source.yaml": INCLUDING,
            "extra/a.yaml": config_map("a"),
        },
        {"extra/a.yaml": config_map("a", a="new")},
    ),
    "include in a skipped source": (
        {
            RELEASE: release(chart={"sourceRef": FLEET_SOURCE}) + INCLUDING,
            "extra/a.yaml": config_map("a"),
        },
        {"extra/a.yaml": config_map("a", a="new")},
    ),
    "new release from an undefined repository": (
        {RELEASE: release(chart={"sourceRef": FLEET_SOURCE})},
        {"other/release.yaml": release("new", {"sourceRef": FLEET_SOURCE})},
    ),
    "object that the chart has too": (
        {TEMPLATE: config_map("more")},
        {"other/more.yaml": config_map("more", a="new")},
    ),
}
"""The files that the base has besides `FLEET`, and an edit."""


@pytest.fixture
async def planner(real_tool, tmp_path: Path) -> AsyncIterator[Planner]:
    async with open_counting_planner(real_tool, tmp_path) as planner:
        yield planner


@pytest.mark.parametrize("edits", [README, EDITED_QUEUE], ids=["docs", "another chart"])
async def test_an_unrelated_change_builds_nothing(planner: Planner, edits: Files) -> None:
    assert_unaffected(await planner.commit(FLEET, edits))
    assert count_runs(planner) == {}


@pytest.mark.parametrize("name", CHANGES)
async def test_the_result_equals_that_of_rendering_everything(planner: Planner, name: str) -> None:
    files, edits = CHANGES[name]

    everything = await planner.commit({**FLEET, **files}, edits, plans_all=True)
    affected = await planner.commit({**FLEET, **files}, edits)

    assert list_changes(everything) or everything.failure
    assert affected.failure == everything.failure
    assert affected.changed_files == everything.changed_files
    assert list_reasons(affected) == list_reasons(everything)
    assert affected.results[0].diff == everything.results[0].diff
    assert affected.results[0].findings == everything.results[0].findings


@pytest.mark.parametrize(
    "files",
    [
        {VALUES: f"password: {CANARY}"},
        {RELEASE: release(values={"password": CANARY})},
        {
            RELEASE: release(values={"a": "b"}),
            "shop/kustomization.yaml": "resources: [release.yaml]\n"
            "patches: [{path: patch.yaml, target: {kind: HelmRelease}}]",
            "shop/patch.yaml": f"- {{op: add, path: /spec/values/password, value: {CANARY}}}",
        },
    ],
    ids=["in the chart", "in the release", "in a patch"],
)
async def test_a_secret_of_the_release_is_masked_in_other_sources(
    planner: Planner, files: Files
) -> None:
    done = await planner.commit(
        {**FLEET, **files}, {"other/notes.yaml": config_map("notes", text=CANARY)}
    )
    assert list_changes(done) == ["modify ConfigMap/default/notes"]
    assert_absent(CANARY, done.results[0].diff or "")
