"""A directory whose HelmReleases have unchanged local charts is skipped, and nothing is missed."""

from base64 import b64encode
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools
from tests.support.canary import assert_absent
from tests.support.git import Files
from tests.support.kubernetes.affected import (
    README,
    assert_unaffected,
    count_runs,
    open_counting_planner,
)
from tests.support.kubernetes.deployers import OWN_SOURCE, ROOT
from tests.support.kubernetes.gitops import (
    CHART,
    URL,
    Planner,
    list_changes,
    list_reasons,
    manifest,
)

CANARY = "plum7-Harbor93"
"""It has no word such as `secret`, which would make a search find it by itself."""
VALUES = "charts/web/values.yaml"
TEMPLATE = "charts/web/templates/more.yaml"
KUSTOMIZATION = "shop/kustomization.yaml"
RELEASE = "shop/release.yaml"
FLEET_SOURCE = {"kind": "GitRepository", "name": "fleet", "namespace": "default"}
REMOTE_CLUSTER = {"secretRef": {"name": "east"}}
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
    return manifest(
        "Kustomization",
        name,
        path=name,
        sourceRef=OWN_SOURCE,
        **{"targetNamespace": "default", **spec},
    )


def release(name: str = "shop", chart: dict[str, Any] | None = None, **spec: Any) -> str:
    chart_spec = {"chart": "./charts/web", "sourceRef": OWN_SOURCE, **(chart or {})}
    return manifest("HelmRelease", name, chart={"spec": chart_spec}, **spec)


def config_map(name: str, **data: str) -> str:
    return manifest("ConfigMap", name, data=data)


FLEET = {
    **CHART,
    **QUEUE,
    ROOT: directory("shop") + directory("other"),
    KUSTOMIZATION: "resources: [release.yaml]",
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
    "object that a release has in another cluster": (
        {
            ROOT: directory("shop") + directory("other", kubeConfig=REMOTE_CLUSTER),
            RELEASE: release(kubeConfig=REMOTE_CLUSTER),
            TEMPLATE: config_map("more"),
        },
        {"other/more.yaml": config_map("more", a="new")},
    ),
    "path behind an anchor": (
        {
            RELEASE: release()
            + release("b", {"chart": "PATH"}).replace('"PATH"', "&path charts/queue")
        },
        EDITED_QUEUE,
    ),
    "escaped field": (
        {
            RELEASE: release(chart={"valuesFiles": ["prod.yaml"]}).replace("Files", r"\u0046iles"),
            "prod.yaml": "a: old",
        },
        {"prod.yaml": "a: new"},
    ),
    "comma in the path": (
        {path.replace("web", "web,v2"): text for path, text in CHART.items()}
        | {RELEASE: release(chart={"chart": "charts/web,v2"})},
        {"charts/web,v2/values.yaml": "a: new"},
    ),
    "prefixed ConfigMap of another deployer": (
        {
            ROOT: directory("shop")
            + directory(
                "other", postBuild={"substituteFrom": [{"kind": "ConfigMap", "name": "prodvars"}]}
            ),
            KUSTOMIZATION: "{namePrefix: prod, resources: [release.yaml]}",
            RELEASE: release() + config_map("vars", A="known"),
        },
        {"other/notes.yaml": config_map("notes", text="${A}")},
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


@pytest.fixture
async def uncounted_planner(
    real_tool, shared_renders: None, tmp_path: Path
) -> AsyncIterator[Planner]:
    """Like `planner`, but tests share equal runs of the tools."""
    settings = make_settings(
        helm=real_tool("helm4"), kustomize=real_tool("kustomize"), cache_dir=tmp_path / "cache"
    )
    async with agent_tools(settings, trusted=True) as tools:
        yield Planner(tools, tmp_path)


@pytest.mark.parametrize("edits", [README, EDITED_QUEUE], ids=["docs", "another chart"])
async def test_an_unrelated_change_builds_nothing(planner: Planner, edits: Files) -> None:
    assert_unaffected(await planner.commit(FLEET, edits))
    assert count_runs(planner) == {}


@pytest.mark.parametrize("name", CHANGES)
async def test_the_result_equals_that_of_rendering_everything(
    uncounted_planner: Planner, name: str
) -> None:
    files, edits = CHANGES[name]

    everything = await uncounted_planner.commit({**FLEET, **files}, edits, plans_all=True)
    affected = await uncounted_planner.commit({**FLEET, **files}, edits)

    assert list_changes(everything) or everything.failure
    assert affected.failure == everything.failure
    assert affected.changed_files == everything.changed_files
    assert list_reasons(affected) == list_reasons(everything)
    assert affected.results[0].diff == everything.results[0].diff
    assert affected.results[0].findings == everything.results[0].findings


async def test_only_the_chart_at_the_releases_path_counts(planner: Planner) -> None:
    namesake = {f"examples/{path}": text for path, text in CHART.items()}
    assert_unaffected(await planner.commit(FLEET | namesake, {f"examples/{VALUES}": "a: new"}))
    assert count_runs(planner) == {}


def patch(kind: str, path: str) -> dict[str, str]:
    entry = f"{{path: patch.yaml, target: {{kind: {kind}}}}}"
    return {
        RELEASE: release(values={"a": "b"}),
        KUSTOMIZATION: f"resources: [release.yaml]\npatches: [{entry}]",
        "shop/patch.yaml": f"- {{op: add, path: {path}, value: {CANARY}}}",
    }


WITH_PASSWORD = release(values={"password": CANARY})
ENCODED = b64encode(f"user: app\npassword: {CANARY}\n".encode()).decode()
WITH_SECRET = release() + manifest("Secret", "db", stringData={"a": "b"})
SECRETS: dict[str, tuple[Files, int]] = {
    "chart": ({VALUES: f"password: {CANARY}"}, 0),
    "release": ({RELEASE: WITH_PASSWORD}, 0),
    "base64": ({RELEASE: release(values={"config": ENCODED})}, 0),
    "URL without a release": ({RELEASE: config_map("db", url=f"postgres://app:{CANARY}@db")}, 0),
    "large file": ({RELEASE: WITH_PASSWORD + "#" * 100_000}, 1),
    "no extension": ({KUSTOMIZATION: "resources: [web]", "shop/web": WITH_PASSWORD}, 1),
    "generator": (
        {
            KUSTOMIZATION: "resources: [release.yaml]\n"
            "configMapGenerator: [{name: a, envs: [a.yaml]}]",
            "shop/a.yaml": f"PASSWORD={CANARY}",
        },
        1,
    ),
    "patch": (patch("HelmRelease", "/spec/values/password"), 1),
    "patched Secret": (patch("Secret", "/stringData/x") | {RELEASE: WITH_SECRET}, 1),
}
"""The files that have a secret, and the number of builds that it takes to find it."""


@pytest.mark.parametrize("name", SECRETS)
async def test_a_secret_of_the_directory_is_masked_elsewhere(planner: Planner, name: str) -> None:
    files, builds = SECRETS[name]
    # In the same namespace, the checks would need the directory anyway.
    apart = {ROOT: directory("shop") + directory("other", targetNamespace="other")}
    edits = {"other/notes.yaml": config_map("notes", text=CANARY)}

    done = await planner.commit({**FLEET, **apart, **files}, edits)

    assert list_changes(done) == ["modify ConfigMap/other/notes"]
    assert_absent(CANARY, done.results[0].diff or "")
    assert count_runs(planner) == {"build": 2 + builds}
