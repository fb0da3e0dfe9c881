"""A pointer of Git LFS is no content: a changed one is Unknown, an unchanged one is harmless."""

import base64
from typing import Any, NamedTuple

import pytest

from foretell.model.diagnostic import is_unknown
from foretell.reasons import Reason
from tests.support.everyday.argocd_files import application
from tests.support.everyday.lists import list_changes, write_inventory
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.sources import BLUE, RED
from tests.support.git import Files
from tests.support.kubernetes.gitops import URL
from tests.support.lfs import make_oid, make_pointer

OLD, NEW = make_pointer("old"), make_pointer("new")
RULE = {"name": "flags", "rego": 'package flags\ndeny contains "denied" if false'}
MANDATORY = {"name": "flags", "rules": [{"planValidationOpa": RULE}]}
DATA = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: data}\ndata:\n  a: {{ %s | quote }}\n"
CHART = {
    "web/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
    "web/templates/web.yaml": RED,
}
EDIT_CHART = {"web/templates/web.yaml": BLUE}
READS_FILE = CHART | {"web/templates/data.yaml": DATA % '.Files.Get "files/a.txt"'}
READS_VALUE = CHART | {"web/templates/data.yaml": DATA % ".Values.a"}
GENERATOR = "resources: [web.yaml]\nconfigMapGenerator: [{name: data, %s: [a.txt]}]\n"
HELMFILE = "releases: [{name: web, chart: ../web, %s}]"
JSONNET = "{apiVersion: 'v1', kind: 'ConfigMap', metadata: {name: 'web'}, data: {%s}}"


class Layout(NamedTuple):
    """A repository that reads the file `pointer`, and an `edit` of its ConfigMap `web`."""

    pointer: str
    files: Files
    edit: Files
    path: str = "web"
    options: dict[str, Any] | None = None

    def make_files(self, content: str | None) -> Files:
        entry = {"environments": ["prod"], **(self.options or {})}
        inventory = write_inventory({self.path: entry}, MANDATORY, repoAliases=[URL])
        return {**inventory, **self.files, self.pointer: content}


def in_directory(pointer: str, kustomization: str | None = None) -> Layout:
    files = {"web/web.yaml": RED, "web/kustomization.yaml": kustomization}
    return Layout(f"web/{pointer}", files, {"web/web.yaml": BLUE})


GENERATED = in_directory("a.txt", GENERATOR % "files")
CHART_FILE = Layout("web/files/a.txt", READS_FILE, EDIT_CHART)
OPTIONAL = {
    "generator": GENERATED._replace(
        edit={"web/kustomization.yaml": GENERATOR % "files" + "commonAnnotations: {a: b}"},
        files={**GENERATED.files, "web/kustomization.yaml": GENERATOR % "files"},
    ),
    "env file": in_directory("a.txt", GENERATOR % "envs"),
    "manifest": in_directory("crds.yaml"),
    "resource": in_directory("crds.yaml", "resources: [web.yaml, crds.yaml]"),
    "Argo CD directory": in_directory("crds.yaml")._replace(
        path="argo", files={"web/web.yaml": RED, **application(path="web")}
    ),
    "chart file": CHART_FILE,
    "chart CRD": Layout("web/crds/a.yaml", CHART, EDIT_CHART),
    "set file": Layout("a.txt", READS_VALUE, EDIT_CHART, options={"setFiles": {"a": "/a.txt"}}),
    "file parameter": Layout(
        "a.txt",
        READS_VALUE
        | application(path="web", helm={"fileParameters": [{"name": "a", "path": "../a.txt"}]}),
        EDIT_CHART,
        path="argo",
    ),
    "Jsonnet data": Layout(
        "web/a.txt",
        {"web/web.jsonnet": JSONNET % "a: importstr 'a.txt'"},
        {"web/web.jsonnet": JSONNET % "a: importstr 'a.txt', b: 'c'"},
        path="web/web.jsonnet",
    ),
    "helmfile readFile": Layout(
        "deploy/a.txt",
        READS_VALUE
        | {
            "deploy/helmfile.yaml": HELMFILE % "values: [values.yaml.gotmpl]",
            "deploy/values.yaml.gotmpl": 'a: {{ readFile "a.txt" | quote }}',
        },
        EDIT_CHART,
        path="deploy/helmfile.yaml",
    ),
}
"""The rest of these renders works without the file."""
REQUIRED = {
    "patch": in_directory("patch.yaml", "resources: [web.yaml]\npatches: [{path: patch.yaml}]"),
    "values file": Layout("prod.yaml", CHART, EDIT_CHART, options={"valuesFiles": ["/prod.yaml"]}),
    "chart values": Layout("web/values.yaml", CHART, EDIT_CHART),
    "template": Layout("web/templates/a.yaml", CHART, EDIT_CHART),
    "packed dependency": Layout("web/charts/db-1.0.0.tgz", CHART, EDIT_CHART),
    "parsed chart file": CHART_FILE._replace(
        files=CHART | {"web/templates/a.yaml": DATA % '.Files.Get "files/a.txt" | mustFromJson'}
    ),
    "parsed file parameter": OPTIONAL["file parameter"]._replace(
        files={
            **OPTIONAL["file parameter"].files,
            "web/templates/data.yaml": DATA % ".Values.a | mustFromJson",
        }
    ),
    "Jsonnet library": OPTIONAL["Jsonnet data"]._replace(
        files={"web/web.jsonnet": JSONNET % "a: import 'a.txt'"},
        edit={"web/web.jsonnet": JSONNET % "a: import 'a.txt', b: 'c'"},
    ),
    "helmfile values": Layout(
        "deploy/values.yaml",
        CHART | {"deploy/helmfile.yaml": HELMFILE % "values: [values.yaml]"},
        EDIT_CHART,
        path="deploy/helmfile.yaml",
    ),
}


async def plan(shop: Shop, layout: Layout, content: str | None, edits: Files) -> Run:
    shop.propose(layout.make_files(content), edits)
    return await shop.plan_on_laptop("--no-validate")


def assert_unknown(run: Run) -> None:
    """Assert that the plan names Git LFS, shows no pointer, and doesn't pass the rule."""
    reported = {one.reason for one in run.diagnostics if not one.is_preexisting}
    assert Reason.GIT_LFS in reported
    assert Reason.NEW_ERROR not in reported
    assert run.risk == "blocked"
    for text in (make_oid("old"), make_oid("new"), base64.b64encode(OLD.encode()).decode()):
        assert text not in run.text


@pytest.mark.parametrize("name", [*OPTIONAL, *REQUIRED])
async def test_a_changed_pointer_is_unknown(shop: Shop, name: str) -> None:
    layout = (OPTIONAL | REQUIRED)[name]
    run = await plan(shop, layout, OLD, {layout.pointer: NEW})
    assert_unknown(run)
    assert not list_changes(run)
    assert "No visible effect" not in run.text


@pytest.mark.parametrize("name", OPTIONAL)
async def test_an_unchanged_pointer_leaves_other_edits_known(shop: Shop, name: str) -> None:
    run = await plan(shop, OPTIONAL[name], OLD, OPTIONAL[name].edit)
    assert "prod: modify ConfigMap/web" in list_changes(run)
    assert not is_unknown(run.diagnostics)
    assert run.code == 0
    assert make_oid("old") not in run.text


@pytest.mark.parametrize("name", ["patch", "packed dependency", "parsed chart file"])
async def test_a_render_that_needs_an_unchanged_pointer_is_unknown(shop: Shop, name: str) -> None:
    assert_unknown(await plan(shop, REQUIRED[name], OLD, REQUIRED[name].edit))


@pytest.mark.parametrize(
    ("name", "old", "new"),
    [
        ("manifest", None, NEW),
        ("manifest", OLD, None),
        ("manifest", RED.replace("web", "other"), NEW),
        ("generator", "new", NEW),
        ("generator", OLD, "old"),
        ("chart file", "new", NEW),
        ("parsed file parameter", OLD, "1"),
        ("parsed chart file", OLD, "1"),
    ],
)
async def test_adding_removing_or_converting_a_pointer_invents_no_change(
    shop: Shop, name: str, old: str | None, new: str | None
) -> None:
    layout = (OPTIONAL | REQUIRED)[name]
    run = await plan(shop, layout, old, {layout.pointer: new})
    assert_unknown(run)
    assert not list_changes(run)
    assert name == "manifest" or "may be deleted" not in run.text


async def test_an_uncommitted_edit_of_a_downloaded_file_repairs_nothing(shop: Shop) -> None:
    layout = REQUIRED["parsed file parameter"]
    branches = shop.propose(layout.make_files(OLD), {"README.md": "Shop"})
    (branches.directory / layout.pointer).write_text("1")

    run = await shop.plan_work_tree("--no-validate")

    assert_unknown(run)
    assert not list_changes(run)
    assert Reason.REPAIRED not in run.reasons


async def test_a_new_use_of_an_unchanged_pointer_is_no_error(shop: Shop) -> None:
    layout = REQUIRED["parsed chart file"]
    assert_unknown(await plan(shop, layout._replace(files=CHART), OLD, layout.files))


async def enable_template(shop: Shop, name: str, expression: str) -> Run:
    """Plan a change that enables one template, in a chart whose helpers read the pointer too."""
    files = {
        "web/templates/new.yaml": "{{ if .Values.enabled }}\n" + DATA % expression + "{{ end }}",
        "web/templates/data.yaml": None,
        "web/templates/_helpers.tpl": (
            '{{ define "hash" }}{{ include "read" . | sha256sum }}{{ end }}'
            '{{ define "read" }}{{ .Files.Get "files/a.txt" }}{{ end }}'
            '{{ define "name" }}web{{ end }}'
        ),
    }
    layout = OPTIONAL[name]._replace(files={**OPTIONAL[name].files, **files})
    return await plan(shop, layout, OLD, {"web/values.yaml": "enabled: true"})


@pytest.mark.parametrize(
    ("name", "expression"),
    [
        ("chart file", '.Files.Get "files/a.txt" | b64enc'),
        ("chart file", '(.Files.Get "files/a.txt" | fromYaml).size | default 1'),
        ("chart file", 'include "hash" .'),
        ("file parameter", ".Values.a | sha256sum"),
    ],
)
async def test_enabling_a_template_that_reads_an_unchanged_pointer_is_unknown(
    shop: Shop, name: str, expression: str
) -> None:
    assert_unknown(await enable_template(shop, name, expression))


async def test_enabling_another_template_is_known(shop: Shop) -> None:
    run = await enable_template(shop, "chart file", 'cat (include "name" .) (.Files.Get "files/b")')
    assert (run.code, is_unknown(run.diagnostics)) == (0, False)
    assert list_changes(run)


async def test_an_unchanged_pointer_does_not_excuse_an_error(shop: Shop) -> None:
    run = await plan(shop, CHART_FILE, OLD, {"web/templates/web.yaml": "{{ end }}"})
    assert Reason.NEW_ERROR in run.reasons


async def test_a_pointer_that_no_template_reads_changes_nothing(shop: Shop) -> None:
    layout = CHART_FILE._replace(pointer="web/icon.png")
    run = await plan(shop, layout, OLD, {layout.pointer: NEW})
    assert (run.code, list_changes(run), Reason.GIT_LFS in run.reasons) == (0, set(), False)
