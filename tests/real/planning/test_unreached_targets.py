"""A target is Unknown only if the change may reach the part that can't be rendered."""

import io
import tarfile

import pytest

from tests.support.everyday.lists import freeze, list_changes, write_inventory, write_manifest
from tests.support.everyday.manifests import config_map, write
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import write_flux
from tests.support.everyday.sources import CHART, TEMPLATE
from tests.support.git import Files

SOURCE = {"kind": "GitRepository", "name": "flux-system"}
PLACEHOLDER = write_manifest("v1", "ConfigMap", "b", data={"a": "{{ required `a` .Values.a }}"})
RANDOM = write_manifest("v1", "Secret", "c", stringData={"a": "{{ randAlphaNum 20 }}"})
READ = '{{ .Files.Get (printf "values-%s.yaml" .Values.a) }}'


def write_kustomization(name: str, path: str) -> str:
    spec = {"interval": "1h", "path": path, "prune": True, "sourceRef": SOURCE}
    return write("kustomize.toolkit.fluxcd.io/v1", "Kustomization", name, "flux-system", spec=spec)


@pytest.mark.parametrize(
    ("old", "is_reached"),
    [
        ({}, False),
        ({"clusters/eu/old/app/a.yaml": config_map("old")}, False),
        ({"clusters/eu/old/app/kustomization.yaml": "resources: [../../../../apps]"}, True),
        ({"clusters/eu/a/old/app/kustomization.yaml": "resources: [../../../../../apps]"}, True),
        ({"clusters/eu/old/app/a.yaml": write_kustomization("inner", "./apps")}, True),
    ],
)
async def test_a_path_with_a_variable_reaches_only_what_its_matches_refer_to(
    shop: Shop, old: Files, is_reached: bool
) -> None:
    files = {
        **write_flux({}),
        "clusters/prod/old.yaml": write_kustomization("old", "./clusters/${SITE}/old/app"),
        "clusters/prod/apps.yaml": write_kustomization("apps", "./clusters/prod/apps"),
        "clusters/prod/apps/kustomization.yaml": "resources: [../../../apps]",
        "clusters/prod/kustomization.yaml": "resources: [flux-system, old.yaml, apps.yaml]",
        "clusters/prod/flux-system/kustomization.yaml": "resources: [gotk-sync.yaml]",
        "apps/kustomization.yaml": "resources: [a.yaml]",
        "apps/a.yaml": config_map("web"),
        **old,
    }

    run = await shop.plan(files, {"apps/a.yaml": config_map("web", color="blue")}, "--no-validate")

    assert "prod: modify ConfigMap/web" in list_changes(run)
    assert ("{SITE}" in run.comment) is is_reached, run.comment


async def edit_prod_values(shop: Shop, files: Files) -> Run:
    chart = CHART | {
        TEMPLATE: write_manifest("v1", "ConfigMap", "web", data={"color": "{{ .Values.color }}"}),
        "chart/values-prod.yaml": "color: red",
        "chart/values-test.yaml": "color: green",
    }
    edits = {"chart/values-prod.yaml": "color: blue"}
    return await shop.plan({**chart, **files}, edits, "--no-validate")


@pytest.mark.parametrize("template", [PLACEHOLDER, f"{PLACEHOLDER}---\n{RANDOM}", "{{ fail `a` }}"])
async def test_a_values_file_doesnt_reach_the_charts_other_targets(
    shop: Shop, template: str
) -> None:
    run = await edit_prod_values(shop, {"chart/templates/b.yaml": template})

    assert "values-prod.yaml" in run.comment
    assert "values-test.yaml" not in run.comment


async def test_a_chart_that_reads_files_stays_unknown(shop: Shop) -> None:
    files = depend_on("file://../lib") | {
        "chart/templates/b.yaml": PLACEHOLDER,
        "lib/Chart.yaml": "{apiVersion: v2, name: lib, version: 1.0.0, type: library}",
        "lib/templates/_a.tpl": "{{ define `a` }}" + READ + "{{ end }}",
    }

    run = await edit_prod_values(shop, files)

    assert "**Unknown** with `values-test.yaml`" in run.comment


async def test_values_outside_of_the_chart_can_read_its_files(shop: Shop) -> None:
    entry = {"environments": ["test"], "valuesFiles": ["../test.yaml"]}
    files = {"chart/templates/b.yaml": "{{ fail `a` }}", "test.yaml": f"script: '{READ}'"}

    run = await edit_prod_values(shop, files | write_inventory({"chart": entry}))

    assert "test" in [target["environmentName"] for target in run.targets]


async def test_a_checksum_of_the_whole_chart_changes_on_each_target(shop: Shop) -> None:
    template = write_manifest("v1", "ConfigMap", "b", data={"a": "{{ toJson . | sha256sum }}"})

    run = await edit_prod_values(shop, {"chart/templates/b.yaml": template})

    assert "test: modify ConfigMap/b" in list_changes(run)


def depend_on(repository: str) -> dict[str, str]:
    dependency = f"\ndependencies: [{{name: lib, version: 1.0.0, repository: '{repository}'}}]"
    return {"chart/Chart.yaml": CHART["chart/Chart.yaml"] + dependency}


def pack_dependency(helper: str) -> dict[str, str | bytes]:
    files = {
        "Chart.yaml": "{apiVersion: v2, name: lib, version: 1.0.0}",
        "templates/_a.tpl": '{{ define "lib.a" }}' + helper + "{{ end }}",
        "templates/a.yaml": "# {{ .Files.Get `a.txt` }} {{ .Capabilities.APIVersions.Has `a/v1` }}",
    }
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        for name, text in files.items():
            member = tarfile.TarInfo(f"lib/{name}")
            member.size = len(text)
            archive.addfile(member, io.BytesIO(text.encode()))
    return {**depend_on(UNREACHABLE), "chart/charts/lib-1.0.0.tgz": packed.getvalue()}


UNREACHABLE = "http://127.0.0.1:1/charts"
CALLS_LIB = {"chart/templates/c.yaml": '# {{ include "lib.a" . }}'}
CALLS_OWN = {
    "chart/templates/_a.tpl": '{{ define "web.a" }}a{{ end }}',
    "chart/templates/c.yaml": '# {{ include "web.a" . }}\n'
    '# {{ include (print $.Template.BasePath "/b.yaml") . | sha256sum }}',
}


@pytest.mark.parametrize(
    ("files", "is_reached"),
    [
        pytest.param(depend_on(UNREACHABLE) | CALLS_OWN, False, id="missing"),
        pytest.param(depend_on(UNREACHABLE) | CALLS_LIB, True, id="missing helper"),
        pytest.param(
            {"chart/values-test.yaml": "a: '{{ .Files.Get \"values-prod.yaml\" }}'"},
            True,
            id="named in values",
        ),
        pytest.param(pack_dependency("a") | CALLS_LIB, False, id="packed helper"),
        pytest.param(pack_dependency(READ) | CALLS_LIB, True, id="packed helper that reads"),
    ],
)
async def test_a_chart_is_reached_only_if_its_code_may_read_the_file(
    shop: Shop, files: Files, is_reached: bool
) -> None:
    run = await edit_prod_values(shop, {"chart/templates/b.yaml": PLACEHOLDER, **files})

    assert "values-prod.yaml" in run.comment
    assert ("values-test.yaml" in run.comment) is is_reached, run.comment


HELMFILE = """\
environments:
  dev:
    values: [env/dev.yaml]
  prod:
    values: [env/prod.yaml]
---
releases:
  - {name: web, chart: ./chart, values: [{color: "{{ .Values.color }}"}]}
"""


@pytest.mark.parametrize(
    ("edits", "policies", "is_reached"),
    [
        ({"env/dev.yaml": "color: blue"}, [], False),
        ({"env/dev.yaml": "color: blue"}, [freeze("prod")], True),
        ({TEMPLATE: write_manifest("v1", "ConfigMap", "api")}, [], True),
    ],
    ids=["another's file", "mandatory rule", "shared chart"],
)
async def test_an_environment_without_its_file_is_unknown_only_for_its_possible_inputs(
    shop: Shop, edits: Files, policies: list[object], is_reached: bool
) -> None:
    template = write_manifest("v1", "ConfigMap", "web", data={"color": "{{ .Values.color }}"})
    files = CHART | {TEMPLATE: template, "helmfile.yaml.gotmpl": HELMFILE}
    files |= write_inventory({"helmfile.yaml.gotmpl": ["dev", "prod"]}, *policies)

    run = await shop.plan(files | {"env/dev.yaml": "color: red"}, edits, "--no-validate")

    assert "ConfigMap" in run.comment
    assert ("does not exist" in run.comment) is is_reached, run.comment
