"""Gaps and errors that are about one file or target don't spread to the rest of a plan."""

import json

import pytest

from foretell.reasons import Reason
from tests.support.everyday.lists import (
    freeze,
    list_changes,
    write_deployment,
    write_inventory,
    write_manifest,
)
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL

SETTINGS = write_manifest("v1", "ConfigMap", "settings", "shop", data={"color": "red"})
BLUE = SETTINGS.replace("red", "blue")
CHANGED = {"prod: modify ConfigMap/settings"}
LISTED = {"k8s/settings.yaml": SETTINGS} | write_inventory({"k8s": ["prod"]})
EDIT = {"k8s/settings.yaml": BLUE}
BROKEN = ["kind: ConfigMap\nmetadata: {name: other}\n", "kind: [\n"]


@pytest.mark.parametrize("text", BROKEN)
async def test_a_broken_neighbor_is_a_standing_note(shop: Shop, text: str) -> None:
    run = await shop.plan(LISTED | {"k8s/other.yaml": text}, EDIT)

    assert (run.risk, list_changes(run)) == ("review", CHANGED)
    assert run.get_diagnostic(Reason.OLD_ERROR).is_preexisting
    assert "other.yaml" not in run.comment


@pytest.mark.parametrize("text", BROKEN)
@pytest.mark.parametrize("was_broken", [False, True])
async def test_a_file_that_the_change_breaks_or_edits_counts(
    shop: Shop, text: str, was_broken: bool
) -> None:
    old = text if was_broken else write_manifest("v1", "ConfigMap", "other")
    run = await shop.plan(LISTED | {"k8s/other.yaml": old}, {"k8s/other.yaml": f"{text}  # a\n"})

    assert run.risk == ("unknown" if was_broken else "blocked")
    assert not any("delete" in change for change in list_changes(run))


def write_flux_root(path: str, branch: str = "main") -> str:
    """Return the objects by which Flux deploys a path of this repository."""
    names = "flux-system", "flux-system"
    source = {"kind": "GitRepository", "name": "flux-system"}
    repository = write_manifest(
        "source.toolkit.fluxcd.io/v1",
        "GitRepository",
        *names,
        spec={"url": URL, "ref": {"branch": branch}},
    )
    kustomization = write_manifest(
        "kustomize.toolkit.fluxcd.io/v1",
        "Kustomization",
        *names,
        spec={"path": path, "sourceRef": source},
    )
    return f"{repository}---\n{kustomization}"


async def test_a_listed_root_that_follows_another_branch_has_that_condition(shop: Shop) -> None:
    run = await shop.plan(LISTED | {"k8s/sync.yaml": write_flux_root("./k8s", "stable")}, EDIT)

    assert (list_changes(run), run.uncovered_paths) == (CHANGED, [])
    assert "on prod (once it reaches `stable`)" in run.comment


async def test_a_target_without_its_tool_claims_only_the_files_that_it_leads_to(
    shop: Shop, monkeypatch
) -> None:
    monkeypatch.setenv("FORETELL_KUSTOMIZE", "/missing/kustomize")
    files = write_inventory({"overlay": ["prod"]}) | {
        "overlay/kustomization.yaml": "resources: [../base]",
        "base/kustomization.yaml": "resources: [settings.yaml]",
        "base/settings.yaml": SETTINGS,
        "other/settings.yaml": SETTINGS,
    }

    run = await shop.plan(files, {"base/settings.yaml": BLUE, "other/settings.yaml": BLUE})

    assert (run.code, run.uncovered_paths) == (1, ["other/settings.yaml"])


@pytest.mark.parametrize(
    "release",
    [
        "{name: a, chart: {{ .Values.missing }}, values: [values.yaml]}",
        "{name: a, chart: missing/chart, values: [values.yaml, invalid.yaml]}",
    ],
)
async def test_a_script_in_the_values_of_a_failing_helmfile_reads_no_files(
    shop: Shop, release: str
) -> None:
    files = LISTED | write_inventory({"k8s": ["prod"], "deploy": ["prod"]})
    files["deploy/helmfile.yaml.gotmpl"] = f"releases: [{release}]"
    files["deploy/values.yaml"] = "script: cd .. && make"
    files["deploy/invalid.yaml"] = "a: 1\n---\nb: 2"

    run = await shop.plan(files, EDIT | {"deploy.md": "Read me"})

    assert (run.risk, list_changes(run)) == ("review", CHANGED)


# A chart of which only the defaults are known

CHART = {
    "chart/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
    "chart/templates/web.yaml": write_deployment(),
}
NEEDS_VALUE = {"chart/templates/new.yaml": SETTINGS.replace("red", "{{ .Values.region.code }}")}
NEW_SELECTOR = {"chart/templates/web.yaml": write_deployment().replace('"app"', '"name"')}
STEPS = {"on": "push", "jobs": {"deploy": {"steps": [{"run": "helm upgrade web ./chart"}]}}}
WORKFLOW = {".github/workflows/deploy.yml": json.dumps(STEPS)}


async def test_a_value_that_the_defaults_lack_is_unknown(shop: Shop) -> None:
    run = await shop.plan(CHART, NEEDS_VALUE)

    assert (run.code, run.risk) == (0, "unknown")
    assert "list the chart" in run.comment


@pytest.mark.parametrize(
    ("files", "edits", "code"),
    [
        (WORKFLOW, NEEDS_VALUE, 1),
        ({}, NEEDS_VALUE | WORKFLOW, 1),
        (write_inventory({"chart": ["prod"]}), NEEDS_VALUE, 1),
        ({}, NEEDS_VALUE | write_inventory({"chart": ["prod"]}), 1),
        (write_inventory(None, freeze()), NEEDS_VALUE, 3),
        ({}, {"chart/templates/new.yaml": "{{ $Undefined }}"}, 1),
        ({}, NEW_SELECTOR, 3),
        ({}, NEW_SELECTOR | NEEDS_VALUE, 3),
    ],
    ids=["CI", "new CI", "list", "new list", "rule", "syntax", "immutable", "both"],
)
async def test_deployed_defaults_and_certain_failures_still_block(
    shop: Shop, files: dict[str, str], edits: dict[str, str], code: int
) -> None:
    assert (await shop.plan(CHART | files, edits)).code == code
