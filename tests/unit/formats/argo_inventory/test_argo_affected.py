"""Which Applications a change of files affects."""

from collections.abc import Mapping
from typing import Any

import pytest

from foretell.formats.argo_inventory.affected import Change, find_affected_applications
from foretell.formats.argo_inventory.application import (
    GENERATE_PATHS,
    Application,
    read_application,
)
from foretell.formats.argo_inventory.repository import FileTree

HERE = "https://git.example.com/shop/platform.git"
ELSEWHERE = "https://git.example.com/shop/other"

FILES: Mapping[str, str] = {
    "charts/web/Chart.yaml": (
        "apiVersion: v2\nname: web\nversion: 1.0.0\n"
        "dependencies: [{name: lib, version: 1.0.0, repository: 'file://../lib'}]\n"
    ),
    "charts/web/values.yaml": "",
    "charts/lib/Chart.yaml": (
        "apiVersion: v2\nname: lib\nversion: 1.0.0\n"
        "dependencies: [{name: deep, version: 1.0.0, repository: 'file://../deep'}]\n"
    ),
    "charts/deep/Chart.yaml": "apiVersion: v2\nname: deep\nversion: 1.0.0\n",
    "kustom/base/kustomization.yaml": "resources: [config.yaml]\n",
    "kustom/base/config.yaml": "",
    "kustom/eu/kustomization.yaml": (
        "resources: [../base]\nconfigMapGenerator: [{name: x, files: [a=../../files/a.txt]}]\n"
        "patches: [{path: ../patches/eu.yaml}]\n"
    ),
    "files/a.txt": "",
    "kustom/patches/eu.yaml": "",
    "plain/config.yaml": "",
    "jsonnet/main.jsonnet": "import '../anything.libsonnet'",
    "envs/production.yaml": "",
}


def tree(links: Mapping[str, str] | None = None, **more: str) -> FileTree:
    files = {**FILES, **more}
    return FileTree([*files, *(links or {})], files.get, links)


def here(path: str, **more: Any) -> dict[str, Any]:
    return {"repoURL": HERE, "path": path, "targetRevision": "main", **more}


def app(*sources: Mapping[str, Any], paths: str = "", types: tuple[str, ...] = ()) -> Application:
    metadata = {
        "name": "web",
        "namespace": "argocd",
        "annotations": {GENERATE_PATHS: paths} if paths else {},
    }
    spec = {"project": "default", "sources": list(sources)}
    application = read_application(metadata, spec, "shop/platform", types)
    assert application is not None
    return application


def reached(application: Application, *files: str, links: Mapping[str, str] | None = None) -> bool:
    return bool(find_affected_applications([application], Change(files, tree(links), "main")))


CHART = here("charts/web")
OVERLAY = here("kustom/eu")


@pytest.mark.parametrize(
    ("source", "file"),
    [
        (here("plain"), "plain/config.yaml"),
        (here("plain/"), "plain/new/file.yaml"),
        (here("."), "anything"),
        (here("plain"), "plain/.argocd-source-web.yaml"),
        (CHART, "charts/web/templates/gone.yaml"),
        (CHART, "charts/lib/templates/x.yaml"),
        (CHART, "charts/deep/values.yaml"),
        (OVERLAY, "kustom/eu/kustomization.yaml"),
        (OVERLAY, "kustom/base/config.yaml"),
        (OVERLAY, "kustom/patches/eu.yaml"),
        (OVERLAY, "files/a.txt"),
        (here("plain", kustomize={"components": ["../kustom/base"]}), "kustom/base/config.yaml"),
        (here("charts/deep", helm={"valueFiles": ["../../envs/a.yaml"]}), "envs/a.yaml"),
        (here("charts/deep", helm={"valueFiles": ["/envs/a.yaml"]}), "envs/a.yaml"),
        (
            here("charts/deep", helm={"valueFiles": ["../../envs/$ARGOCD_APP_NAME.yaml"]}),
            "envs/web.yaml",
        ),
        (here("charts/deep", helm={"valueFiles": ["/envs/*.yaml"]}), "envs/a.yaml"),
        (
            here("charts/deep", helm={"fileParameters": [{"name": "x", "path": "../../files/a"}]}),
            "files/a",
        ),
    ],
)
def test_a_change_to_a_file_that_is_read_affects_the_application(
    source: dict[str, Any], file: str
) -> None:
    assert reached(app(source), "elsewhere.md", file)


@pytest.mark.parametrize(
    ("source", "file"),
    [
        (here("plain"), "plain2/config.yaml"),
        (here("plain"), "README.md"),
        (here("plain"), "plain.yaml"),
        (CHART, "charts/web2/Chart.yaml"),
        (here("charts/deep"), "charts/lib/Chart.yaml"),
        (OVERLAY, "kustom/us/kustomization.yaml"),
        (OVERLAY, "files/b.txt"),
        (here("charts/deep", helm={"valueFiles": ["/envs/*.yaml"]}), "envs/deep/a.yaml"),
        (here("charts/deep", helm={"valueFiles": ["https://x.example.com/envs/a"]}), "envs/a"),
    ],
)
def test_other_files_do_not_affect_it(source: dict[str, Any], file: str) -> None:
    assert not reached(app(source), file)


def test_values_files_in_another_source_affect_the_chart() -> None:
    chart = {
        "repoURL": "https://charts.example.com",
        "chart": "web",
        "targetRevision": "1.2.3",
        "helm": {"valueFiles": ["$values/envs/production.yaml"]},
    }
    application = app(chart, {"repoURL": HERE, "targetRevision": "main", "ref": "values"})
    assert reached(application, "envs/production.yaml")
    assert not reached(application, "envs/staging.yaml")


def test_values_files_in_another_repository_do_not_count() -> None:
    chart = here("charts/deep", helm={"valueFiles": ["$values/envs/production.yaml"]})
    application = app(chart, {"repoURL": ELSEWHERE, "targetRevision": "main", "ref": "values"})
    assert not reached(application, "envs/production.yaml")


@pytest.mark.parametrize(
    "source",
    [
        here("plain", plugin={"name": "cue"}),
        here("jsonnet"),
        here("charts/web", helm={"valueFiles": ["$nobody/envs/a.yaml"]}),
        here("charts/web", helm={"valueFiles": ["${ARGOCD_ENV_STAGE}.yaml"]}),
        here("charts/web", helm={"valueFiles": ["envs/$ARGOCD_APP_REVISION.yaml"]}),
    ],
)
def test_an_application_counts_as_affected_if_its_files_are_unknown(source: dict[str, Any]) -> None:
    assert reached(app(source), "README.md")


def test_a_detected_plugin_counts_as_affected() -> None:
    assert reached(app(here("plain"), types=("Plugin",)), "README.md")
    assert not reached(app(here("plain"), types=("Directory",)), "README.md")


def test_every_application_is_affected_if_the_changes_are_unknown() -> None:
    application = app(here("plain"))
    assert find_affected_applications([application], Change(None, tree(), "main"))
    assert find_affected_applications([application], Change(("README.md",), None, "main"))


def test_no_application_is_affected_without_a_change() -> None:
    assert not find_affected_applications(
        [app(here("plain", plugin={"name": "x"}))], Change((), tree(), "main")
    )


@pytest.mark.parametrize(
    ("paths", "file", "expected"),
    [
        (".", "plain/config.yaml", True),
        (".", "README.md", False),
        ("../joint", "joint/x", True),
        ("/joint", "joint/deep/x", True),
        ("/joint/*.yaml", "joint/x.yaml", True),
        ("/joint/*.yaml", "joint/deep/x.yaml", False),
        ("/a;/b;", "b/x", True),
        ("/joint", "plain/config.yaml", False),
    ],
)
def test_the_annotation_replaces_the_folder_of_a_source(
    paths: str, file: str, expected: bool
) -> None:
    assert reached(app(here("plain"), paths=paths), file) is expected


def test_the_annotation_decides_what_a_plugin_reads() -> None:
    application = app(here("plain", plugin={"name": "cue"}), paths=".;/joint")
    assert not reached(application, "README.md")
    assert reached(application, "joint/x.cue")


def test_values_files_count_even_if_the_annotation_leaves_them_out() -> None:
    application = app(here("charts/deep", helm={"valueFiles": ["/envs/a.yaml"]}), paths=".")
    assert reached(application, "envs/a.yaml")


def test_a_chart_counts_even_if_the_annotation_leaves_it_out() -> None:
    assert reached(app(CHART, paths="."), "charts/lib/templates/x.yaml")


def test_targets_of_links_count() -> None:
    links = {"plain/linked": "../files/x", "folder": "plain"}
    assert reached(app(here("plain")), "files/x", links=links)
    assert reached(app(here("folder")), "plain/config.yaml", links=links)
    assert reached(app(here("folder/deep")), "plain/deep/config.yaml", links=links)
    assert not reached(app(here("envs")), "files/x", links=links)


def test_a_changed_submodule_affects_everything_in_it() -> None:
    assert reached(app(here("vendor/charts/web")), "vendor")


def test_a_cycle_of_overlays_ends() -> None:
    files = {"a/kustomization.yaml": "resources: [../b]\n", "b/kustomization.yaml": "[../a]\n"}
    change = Change(("b/x",), FileTree(files, files.get), "main")
    assert find_affected_applications([app(here("a"))], change)


def test_a_file_with_invalid_yaml_is_ignored() -> None:
    files = {"a/kustomization.yaml": "resources: [", "b/Chart.yaml": "- x"}
    application, other = app(here("a")), app(here("b"))
    change = Change(("a/kustomization.yaml",), FileTree(files, files.get), "main")
    assert [
        chosen.application for chosen in find_affected_applications([application, other], change)
    ] == [application]


@pytest.mark.parametrize(
    ("revision", "branch", "expected"),
    [
        ("main", "main", True),
        ("refs/heads/main", "main", True),
        ("HEAD", "main", True),
        ("release", "main", False),
        ("v1.2.3", "main", False),
        ("v1.2.3", "", False),
        ("refs/tags/stable", "", False),
        ("1.2.*", "", False),
        ("~1.2", "", False),
        ("stable", "", True),
        ("1.2", "", True),
        ("1.2.0", "1.2.0", True),
        ("4" * 40, "", False),
        ("4" * 40, "main", False),
    ],
)
def test_only_applications_that_may_follow_the_branch_are_affected(
    revision: str, branch: str, expected: bool
) -> None:
    application = app(here("plain", targetRevision=revision))
    assert (
        bool(find_affected_applications([application], Change(("plain/x",), tree(), branch)))
        is expected
    )


def test_the_reason_names_the_changed_file_and_the_path_that_is_read() -> None:
    (chosen,) = find_affected_applications([app(CHART)], Change(("x", "charts/lib/y"), tree(), ""))
    assert chosen.reason == "charts/lib/y changed, it reads charts/lib"


@pytest.mark.parametrize(
    ("branch", "expected"), [("main", True), ("environments/dev", True), ("release", False)]
)
def test_both_branches_of_a_hydrated_application_count(branch: str, expected: bool) -> None:
    synced = {"targetBranch": "environments/dev", "path": "web"}
    spec = {"sourceHydrator": {"drySource": here("plain"), "syncSource": synced}}
    application = read_application({"name": "web"}, spec, "shop/platform")
    assert (
        bool(find_affected_applications([application], Change(("x",), tree(), branch))) is expected
    )
    assert application.path == "plain"


@pytest.mark.parametrize(
    ("directory", "file", "is_affected"),
    [
        ({"include": "*app.yaml"}, "a/b/app.yaml", True),
        ({"include": "*app.yaml"}, "a/values.yaml", False),
        ({"include": "{a,b}/*"}, "b/x.yaml", True),
        ({"include": "{a,b}/*"}, "c/x.yaml", False),
        ({"include": "{a,{b,c}}/*"}, "c/x.yaml", True),
        ({"include": "*.yaml", "exclude": "tests/*"}, "tests/x.yaml", False),
        ({"include": "app.yaml"}, ".argocd-source.yaml", True),
        ({"include": "*.yaml"}, "submodule", True),
    ],
)
def test_include_and_exclude_select_the_files_of_a_directory(
    directory: dict[str, str], file: str, is_affected: bool
) -> None:
    root = app(here("plain", directory={"recurse": True, **directory}))
    files = (f"plain/{file}",)
    assert bool(find_affected_applications([root], Change(files, tree()))) == is_affected
    assert find_affected_applications([root], Change(files, tree({"plain/app.yaml": file})))
