"""Helm's `.Release.Revision` is a counter, which neither hides nor invents a change."""

import json

import pytest

from tests.support.everyday.lists import list_changes, write_inventory, write_manifest
from tests.support.everyday.plans import Shop
from tests.support.kubernetes.gitops import manifest

REVISION = "{{ .Release.Revision }}"
OWN_SOURCE = {"kind": "GitRepository", "name": "flux-system"}
DEPLOYERS = {
    "helm": write_inventory({"chart": ["prod"]}),
    "helmfile": write_inventory({"helmfile.yaml": ["prod"]})
    | {"helmfile.yaml": "releases: [{name: db, chart: ./chart}]"},
    "flux": write_inventory({"cluster": ["prod"]}, repoAliases=["GitRepository/flux-system"])
    | {
        "cluster/db.yaml": manifest(
            "HelmRelease",
            "db",
            interval="1h",
            chart={
                "spec": {"chart": "chart", "sourceRef": OWN_SOURCE, "reconcileStrategy": "Revision"}
            },
        )
    },
}
EDIT = {"chart/values.yaml": "{pool: fast, workers: 8}"}


def write_chart(template: str, deployer: str = "helm") -> dict[str, str]:
    return DEPLOYERS[deployer] | {
        "chart/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}",
        "chart/values.yaml": "{pool: slow, workers: 4}",
        "chart/templates/a.yaml": template,
    }


def write_job(name: str) -> str:
    pod = {
        "restartPolicy": "Never",
        "nodeSelector": {"pool": "{{ .Values.pool }}"},
        "containers": [{"name": "job", "image": "job:1"}],
    }
    template = {"metadata": {"labels": {"run": REVISION}}, "spec": pod}
    return write_manifest("batch/v1", "Job", name, spec={"template": template})


@pytest.mark.parametrize(
    ("deployer", "name", "expected"),
    [
        ("helmfile", f"schema-{REVISION}", "schema-<revision>"),
        ("flux", f"schema-v{REVISION}-up", "schema-v<revision>-up"),
        ("helm", f"schema-{REVISION}-{{{{ randAlpha 8 | lower }}}}", "schema-<revision>-<random>"),
        ("helm", "schema-{{ randAlpha 8 | lower }}", "schema-<random>"),
    ],
)
async def test_a_job_with_a_varying_name_shows_its_edit(
    shop: Shop, deployer: str, name: str, expected: str
) -> None:
    run = await shop.plan(write_chart(write_job(name), deployer), EDIT)

    assert list_changes(run) == {f"prod: modify Job/{expected}"}
    assert "pool: fast" in run.comment
    assert "No visible effect" not in run.comment
    assert "differs on each render" not in run.comment
    assert (run.code, run.findings) == (0, [])


@pytest.mark.parametrize(
    "cases",
    [
        {
            "run <revision> of 8": {"a": f"run {REVISION} of {{{{ .Values.workers }}}}"},
            "<revision+8>": {"a": "{{ add .Release.Revision .Values.workers }}"},
            'run-<revision>: "8"': {f"run-{REVISION}": "{{ .Values.workers }}"},
        },
        {"fast": {"a": "{{ randAlpha 12 }} on {{ .Values.pool }}"}},
    ],
    ids=["counter", "random"],
)
async def test_an_edit_beside_a_varying_value_is_shown(
    shop: Shop, cases: dict[str, dict[str, str]]
) -> None:
    """`cases` has the data of each ConfigMap, under the text that the comment must show for it."""
    maps = dict(zip("abc", cases.values(), strict=False))
    objects = (write_manifest("v1", "ConfigMap", name, data=data) for name, data in maps.items())

    run = await shop.plan(write_chart("---\n".join(objects)), EDIT)

    assert list_changes(run) == {f"prod: modify ConfigMap/{name}" for name in maps}
    for expected in cases:
        assert expected in run.comment
    assert "No visible effect" not in run.comment


async def test_an_unused_value_still_has_no_visible_effect(shop: Shop) -> None:
    files = write_chart(write_job(f"schema-{REVISION}"), "helmfile")
    run = await shop.plan(files, {"chart/values.yaml": "{pool: slow, workers: 8}"})

    assert (list_changes(run), run.risk) == (set(), "review")
    assert "No visible effect" in run.comment


async def test_a_secret_with_the_counter_stays_masked(shop: Shop) -> None:
    canary = "q8Zt1VnR4kLwx"
    token = f"{canary}-{REVISION}"
    objects = [
        write_manifest("v1", "Secret", "db", stringData={"a": token}),
        write_manifest("v1", "ConfigMap", "a", data={"a": f"{token} on {{{{ .Values.pool }}}}"}),
    ]

    run = await shop.plan(write_chart("---\n".join(objects)), EDIT)

    assert "fast" in json.dumps(run.changes)
    assert canary not in run.text
