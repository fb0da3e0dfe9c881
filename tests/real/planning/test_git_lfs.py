"""A pointer of Git LFS is no content: a changed one is Unknown, an unchanged one is harmless."""

import base64
import json
from collections.abc import Mapping
from typing import Any, NamedTuple

from foretell.model.diagnostic import is_unknown
from foretell.reasons import Reason
from tests.support.everyday.argocd_files import application
from tests.support.everyday.lists import list_changes, write_inventory
from tests.support.everyday.plans import Run, Shop, list_diagnostics
from tests.support.everyday.sources import BLUE, RED
from tests.support.forges.ci_jobs import Branches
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
    """A directory that reads the file `pointer`, and an `edit` of its ConfigMap `web`.

    In `files` and `options`, `HERE` stands for the directory's path.
    """

    pointer: str
    files: Files
    edit: Files
    path: str = "web"
    options: dict[str, Any] | None = None


class Case(NamedTuple):
    """A layout with the `content` of its pointer, and the edits to plan."""

    layout: Layout
    content: str | None
    edits: Files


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
        path="argo", files={"web/web.yaml": RED, **application(path="HERE/web")}
    ),
    "chart file": CHART_FILE,
    "chart CRD": Layout("web/crds/a.yaml", CHART, EDIT_CHART),
    "set file": Layout(
        "a.txt", READS_VALUE, EDIT_CHART, options={"setFiles": {"a": "/HERE/a.txt"}}
    ),
    "file parameter": Layout(
        "a.txt",
        READS_VALUE
        | application(
            path="HERE/web", helm={"fileParameters": [{"name": "a", "path": "../a.txt"}]}
        ),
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
    "values file": Layout(
        "prod.yaml", CHART, EDIT_CHART, options={"valuesFiles": ["/HERE/prod.yaml"]}
    ),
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


def make_directory_name(case: str) -> str:
    return case.lower().replace(" ", "-")


def propose(shop: Shop, cases: Mapping[str, Case]) -> Branches:
    """Give each case its own directory and environment, so that they share no cluster."""
    entries = {}
    files: dict[str, str | None] = {}
    edits: dict[str, str | None] = {}
    for name, (layout, content, own_edits) in cases.items():
        here = make_directory_name(name)
        options = json.loads(json.dumps(layout.options or {}).replace("HERE", here))
        entries[f"{here}/{layout.path}"] = {"environments": [here], **options}
        for into, own in ((files, {**layout.files, layout.pointer: content}), (edits, own_edits)):
            for path, text in own.items():
                into[f"{here}/{path}"] = None if text is None else str(text).replace("HERE", here)
    return shop.propose({**files, **write_inventory(entries, MANDATORY, repoAliases=[URL])}, edits)


async def plan(shop: Shop, cases: Mapping[str, Case]) -> Run:
    propose(shop, cases)
    return await shop.plan_on_laptop("--no-validate")


def assert_unknown(run: Run, *cases: str) -> None:
    """Assert that each case names Git LFS and doesn't pass the rule, and that no pointer shows."""
    for case in cases:
        targets = [
            one for one in run.targets if one["environmentName"] == make_directory_name(case)
        ]
        reported = {one.reason for one in list_diagnostics(*targets) if not one.is_preexisting}
        assert Reason.GIT_LFS in reported, case
        agents = [agent for target in targets for agent in target["agents"]]
        assert any(verdict["blocks"] for agent in agents for verdict in agent["validations"]), case

    assert Reason.NEW_ERROR not in {one.reason for one in run.diagnostics if not one.is_preexisting}
    assert run.risk == "blocked"
    for text in (make_oid("old"), make_oid("new"), base64.b64encode(OLD.encode()).decode()):
        assert text not in run.text


async def test_a_changed_pointer_is_unknown(shop: Shop) -> None:
    layouts = OPTIONAL | REQUIRED
    run = await plan(
        shop, {name: Case(one, OLD, {one.pointer: NEW}) for name, one in layouts.items()}
    )
    assert_unknown(run, *layouts)
    assert not list_changes(run)
    assert "No visible effect" not in run.text


async def test_an_unchanged_pointer_leaves_other_edits_known(shop: Shop) -> None:
    run = await plan(shop, {name: Case(one, OLD, one.edit) for name, one in OPTIONAL.items()})
    expected = {f"{make_directory_name(name)}: modify ConfigMap/web" for name in OPTIONAL}
    assert expected <= list_changes(run)
    assert not is_unknown(run.diagnostics)
    assert run.code == 0
    assert make_oid("old") not in run.text


async def test_a_render_that_needs_an_unchanged_pointer_is_unknown(shop: Shop) -> None:
    names = ("patch", "packed dependency", "parsed chart file")
    cases = {name: Case(REQUIRED[name], OLD, REQUIRED[name].edit) for name in names}
    parsed = REQUIRED["parsed chart file"]
    cases["new use"] = Case(parsed._replace(files=CHART), OLD, parsed.files)
    assert_unknown(await plan(shop, cases), *cases)


def convert(name: str, old: str | None, new: str | None) -> Case:
    layout = (OPTIONAL | REQUIRED)[name]
    return Case(layout, old, {layout.pointer: new})


async def test_adding_removing_or_converting_a_manifest_invents_no_change(shop: Shop) -> None:
    cases = {
        "added": convert("manifest", None, NEW),
        "removed": convert("manifest", OLD, None),
        "converted": convert("manifest", RED.replace("web", "other"), NEW),
    }
    run = await plan(shop, cases)
    assert_unknown(run, *cases)
    assert not list_changes(run)


async def test_converting_a_data_file_invents_no_change(shop: Shop) -> None:
    cases = {
        "generator into lfs": convert("generator", "new", NEW),
        "generator out of lfs": convert("generator", OLD, "old"),
        "chart file into lfs": convert("chart file", "new", NEW),
        "parameter out of lfs": convert("parsed file parameter", OLD, "1"),
        "chart file out of lfs": convert("parsed chart file", OLD, "1"),
    }
    run = await plan(shop, cases)
    assert_unknown(run, *cases)
    assert not list_changes(run)
    assert "may be deleted" not in run.text


async def test_an_uncommitted_edit_of_a_downloaded_file_repairs_nothing(shop: Shop) -> None:
    layout = REQUIRED["parsed file parameter"]
    branches = propose(shop, {"shop": Case(layout, OLD, {"README.md": "Shop"})})
    (branches.directory / "shop" / layout.pointer).write_text("1")

    run = await shop.plan_work_tree("--no-validate")

    assert_unknown(run, "shop")
    assert not list_changes(run)
    assert Reason.REPAIRED not in run.reasons


def enable_template(name: str, expression: str) -> Case:
    """Enable one template, in a chart whose helpers read the pointer too."""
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
    return Case(layout, OLD, {"web/values.yaml": "enabled: true"})


async def test_enabling_a_template_that_reads_an_unchanged_pointer_is_unknown(shop: Shop) -> None:
    cases = {
        "encoded": enable_template("chart file", '.Files.Get "files/a.txt" | b64enc'),
        "parsed": enable_template(
            "chart file", '(.Files.Get "files/a.txt" | fromYaml).size | default 1'
        ),
        "included": enable_template("chart file", 'include "hash" .'),
        "hashed": enable_template("file parameter", ".Values.a | sha256sum"),
    }
    assert_unknown(await plan(shop, cases), *cases)


async def test_enabling_another_template_is_known(shop: Shop) -> None:
    case = enable_template("chart file", 'cat (include "name" .) (.Files.Get "files/b")')
    run = await plan(shop, {"shop": case})
    assert (run.code, is_unknown(run.diagnostics)) == (0, False)
    assert list_changes(run)


async def test_an_unchanged_pointer_does_not_excuse_an_error(shop: Shop) -> None:
    run = await plan(shop, {"shop": Case(CHART_FILE, OLD, {"web/templates/web.yaml": "{{ end }}"})})
    assert Reason.NEW_ERROR in run.reasons


async def test_a_pointer_that_no_template_reads_changes_nothing(shop: Shop) -> None:
    layout = CHART_FILE._replace(pointer="web/icon.png")
    run = await plan(shop, {"shop": Case(layout, OLD, {layout.pointer: NEW})})
    assert (run.code, list_changes(run), Reason.GIT_LFS in run.reasons) == (0, set(), False)
