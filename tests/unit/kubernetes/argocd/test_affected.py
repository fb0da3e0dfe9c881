"""Find the Applications that changed files affect."""

from collections.abc import Mapping
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.argocd.affected import CommitRange, find_affected_applications
from foretell.kubernetes.argocd.application import (
    GENERATE_PATHS,
    ApplicationSummary,
    read_application,
)
from foretell.kubernetes.argocd.repository import FileTree

REPO_URL = "https://git.example.com/shop/platform.git"
OTHER_REPO_URL = "https://git.example.com/shop/other"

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


def make_tree(links: Mapping[str, str] | None = None) -> FileTree:
    return FileTree([*FILES, *(links or {})], FILES.get, links)


def git_source(path: str, **fields: Any) -> dict[str, Any]:
    return {"repoURL": REPO_URL, "path": path, "targetRevision": "main", **fields}


def app(
    *sources: Mapping[str, Any], paths: str = "", types: tuple[str, ...] = ()
) -> ApplicationSummary:
    metadata = {
        "name": "web",
        "namespace": "argocd",
        "annotations": {GENERATE_PATHS: paths} if paths else {},
    }
    spec = {"project": "default", "sources": list(sources)}
    application = read_application(metadata, spec, "shop/platform", types)
    assert application is not None
    return application


def is_affected(
    application: ApplicationSummary, *files: str, links: Mapping[str, str] | None = None
) -> bool:
    return bool(
        find_affected_applications([application], CommitRange(files, make_tree(links), "main"))
    )


CHART = git_source("charts/web")
OVERLAY = git_source("kustom/eu")


@pytest.mark.parametrize(
    ("source", "file"),
    [
        (git_source("plain"), "plain/config.yaml"),
        (git_source("plain/"), "plain/new/file.yaml"),
        (git_source("."), "anything"),
        (git_source("plain"), "plain/.argocd-source-web.yaml"),
        (CHART, "charts/web/templates/gone.yaml"),
        (CHART, "charts/lib/templates/x.yaml"),
        (CHART, "charts/deep/values.yaml"),
        (OVERLAY, "kustom/eu/kustomization.yaml"),
        (OVERLAY, "kustom/base/config.yaml"),
        (OVERLAY, "kustom/patches/eu.yaml"),
        (OVERLAY, "files/a.txt"),
        (
            git_source("plain", kustomize={"components": ["../kustom/base"]}),
            "kustom/base/config.yaml",
        ),
        (git_source("charts/deep", helm={"valueFiles": ["../../envs/a.yaml"]}), "envs/a.yaml"),
        (git_source("charts/deep", helm={"valueFiles": ["/envs/a.yaml"]}), "envs/a.yaml"),
        (
            git_source("charts/deep", helm={"valueFiles": ["../../envs/$ARGOCD_APP_NAME.yaml"]}),
            "envs/web.yaml",
        ),
        (git_source("charts/deep", helm={"valueFiles": ["/envs/*.yaml"]}), "envs/a.yaml"),
        (
            git_source(
                "charts/deep", helm={"fileParameters": [{"name": "x", "path": "../../files/a"}]}
            ),
            "files/a",
        ),
    ],
)
def test_a_change_to_a_file_that_is_read_affects_the_application(
    source: dict[str, Any], file: str
) -> None:
    assert is_affected(app(source), "elsewhere.md", file)


@pytest.mark.parametrize(
    ("source", "file"),
    [
        (git_source("plain"), "plain2/config.yaml"),
        (git_source("plain"), "README.md"),
        (git_source("plain"), "plain.yaml"),
        (CHART, "charts/web2/Chart.yaml"),
        (git_source("charts/deep"), "charts/lib/Chart.yaml"),
        (OVERLAY, "kustom/us/kustomization.yaml"),
        (OVERLAY, "files/b.txt"),
        (git_source("charts/deep", helm={"valueFiles": ["/envs/*.yaml"]}), "envs/deep/a.yaml"),
        (
            git_source("charts/deep", helm={"valueFiles": ["https://x.example.com/envs/a"]}),
            "envs/a",
        ),
    ],
)
def test_other_files_do_not_affect_the_application(source: dict[str, Any], file: str) -> None:
    assert not is_affected(app(source), file)


@pytest.mark.parametrize(
    ("glob", "file"),
    [
        ("/envs/**/*.yaml", "envs/a.yaml"),
        ("/envs/**/*.yaml", "envs/eu/prod/a.yaml"),
        ("/envs/*.{yaml,yml}", "envs/a.yml"),
    ],
)
def test_values_files_can_have_recursive_globs_and_alternatives(glob: str, file: str) -> None:
    application = app(git_source("charts/deep", helm={"valueFiles": [glob]}))
    assert is_affected(application, file)
    assert not is_affected(application, "other/a.yaml")


def test_values_files_in_another_source_affect_the_chart() -> None:
    chart = {
        "repoURL": "https://charts.example.com",
        "chart": "web",
        "targetRevision": "1.2.3",
        "helm": {"valueFiles": ["$values/envs/production.yaml"]},
    }
    application = app(chart, {"repoURL": REPO_URL, "targetRevision": "main", "ref": "values"})
    assert is_affected(application, "envs/production.yaml")
    assert not is_affected(application, "envs/staging.yaml")


def test_values_files_in_another_repository_do_not_count() -> None:
    chart = git_source("charts/deep", helm={"valueFiles": ["$values/envs/production.yaml"]})
    application = app(chart, {"repoURL": OTHER_REPO_URL, "targetRevision": "main", "ref": "values"})
    assert not is_affected(application, "envs/production.yaml")


@pytest.mark.parametrize(
    "source",
    [
        git_source("plain", plugin={"name": "cue"}),
        git_source("jsonnet"),
        git_source("charts/web", helm={"valueFiles": ["$nobody/envs/a.yaml"]}),
        git_source("charts/web", helm={"valueFiles": ["${ARGOCD_ENV_STAGE}.yaml"]}),
        git_source("charts/web", helm={"valueFiles": ["envs/$ARGOCD_APP_REVISION.yaml"]}),
        git_source("charts/web", helm={"valueFiles": ["/envs/$ARGOCD_APP_NAMESPACE.yaml"]}),
    ],
)
def test_an_application_counts_as_affected_if_its_files_are_unknown(source: dict[str, Any]) -> None:
    assert is_affected(app(source), "README.md")


def test_a_detected_plugin_counts_as_affected() -> None:
    assert is_affected(app(git_source("plain"), types=("Plugin",)), "README.md")
    assert not is_affected(app(git_source("plain"), types=("Directory",)), "README.md")


def test_every_application_is_affected_if_the_changes_are_unknown() -> None:
    application = app(git_source("plain"))
    assert find_affected_applications([application], CommitRange(None, make_tree(), "main"))
    assert find_affected_applications([application], CommitRange(("README.md",), None, "main"))


def test_no_application_is_affected_without_a_change() -> None:
    assert not find_affected_applications(
        [app(git_source("plain", plugin={"name": "x"}))], CommitRange((), make_tree(), "main")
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
        (".; /joint", "joint/x", True),
        (".; ../joint", "joint/x", True),
        ("/joint", "plain/config.yaml", False),
    ],
)
def test_the_annotation_replaces_the_directory_of_a_source(
    paths: str, file: str, expected: bool
) -> None:
    assert is_affected(app(git_source("plain"), paths=paths), file) is expected


def test_the_annotation_decides_what_a_plugin_reads() -> None:
    application = app(git_source("plain", plugin={"name": "cue"}), paths=".;/joint")
    assert not is_affected(application, "README.md")
    assert is_affected(application, "joint/x.cue")


def test_values_files_count_even_if_the_annotation_leaves_them_out() -> None:
    application = app(git_source("charts/deep", helm={"valueFiles": ["/envs/a.yaml"]}), paths=".")
    assert is_affected(application, "envs/a.yaml")


def test_a_chart_counts_even_if_the_annotation_leaves_it_out() -> None:
    assert is_affected(app(CHART, paths="."), "charts/lib/templates/x.yaml")


def test_follows_symbolic_links() -> None:
    links = {"plain/linked": "../files/x", "directory": "plain"}
    assert is_affected(app(git_source("plain")), "files/x", links=links)
    assert is_affected(app(git_source("directory")), "plain/config.yaml", links=links)
    assert is_affected(app(git_source("directory/deep")), "plain/deep/config.yaml", links=links)
    assert not is_affected(app(git_source("envs")), "files/x", links=links)


def test_a_changed_submodule_affects_everything_in_it() -> None:
    assert is_affected(app(git_source("vendor/charts/web")), "vendor")


def test_handles_a_cycle_of_overlays() -> None:
    files = {"a/kustomization.yaml": "resources: [../b]\n", "b/kustomization.yaml": "[../a]\n"}
    change = CommitRange(("b/x",), FileTree(files, files.get), "main")
    assert find_affected_applications([app(git_source("a"))], change)


def test_a_file_with_invalid_yaml_is_ignored() -> None:
    files = {"a/kustomization.yaml": "resources: [", "b/Chart.yaml": "- x"}
    application, other = app(git_source("a")), app(git_source("b"))
    change = CommitRange(("a/kustomization.yaml",), FileTree(files, files.get), "main")
    assert [
        affected.application
        for affected in find_affected_applications([application, other], change)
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
    application = app(git_source("plain", targetRevision=revision))
    assert (
        bool(
            find_affected_applications(
                [application], CommitRange(("plain/x",), make_tree(), branch)
            )
        )
        is expected
    )


def test_the_reason_names_the_changed_file_and_the_path_that_is_read() -> None:
    (affected,) = find_affected_applications(
        [app(CHART)], CommitRange(("x", "charts/lib/y"), make_tree(), "")
    )
    assert affected.reason == "charts/lib/y changed (in source path charts/lib)"


@pytest.mark.parametrize(
    ("branch", "expected"), [("main", True), ("environments/dev", True), ("release", False)]
)
def test_both_branches_of_a_hydrated_application_count(branch: str, expected: bool) -> None:
    sync_source = {"targetBranch": "environments/dev", "path": "web"}
    spec = {"sourceHydrator": {"drySource": git_source("plain"), "syncSource": sync_source}}
    application = read_application({"name": "web"}, spec, "shop/platform")
    assert (
        bool(find_affected_applications([application], CommitRange(("x",), make_tree(), branch)))
        is expected
    )
    assert application.path == "plain"


@pytest.mark.parametrize(
    ("directory", "file", "expected"),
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
    directory: dict[str, str], file: str, expected: bool
) -> None:
    root = app(git_source("plain", directory={"recurse": True, **directory}))
    files = (f"plain/{file}",)
    assert bool(find_affected_applications([root], CommitRange(files, make_tree()))) == expected
    assert find_affected_applications(
        [root], CommitRange(files, make_tree({"plain/app.yaml": file}))
    )


@pytest.mark.parametrize("scheme", ["secrets://", "secrets+age-import:///keys/key.txt?"])
def test_an_encrypted_values_file_affects_the_application(scheme: str) -> None:
    application = app(git_source("charts/web", helm={"valueFiles": [f"{scheme}../../envs/a.yaml"]}))
    assert is_affected(application, "envs/a.yaml")
    assert not is_affected(application, "envs/b.yaml")


@pytest.mark.parametrize(
    "file", ["envs/web.yaml", "envs/team_web.yaml", "charts/web/.argocd-source-team_web.yaml"]
)
def test_the_name_of_an_application_may_include_its_namespace(file: str) -> None:
    source = git_source("charts/web", helm={"valueFiles": ["/envs/$ARGOCD_APP_NAME.yaml"]})
    assert is_affected(replace(app(source, paths="templates"), namespace="team"), file)


@pytest.mark.parametrize(
    ("override", "file", "expected"),
    [
        ("helm: {valuefiles: [/envs/a.yaml]}", "envs/a.yaml", True),
        ('{"directory": {"include": "*"}}', "plain/b.yaml", True),
        ("helm: {parameters: [{name: plugin.tag, value: v2}]}", "envs/a.yaml", False),
        ("kustomize: {images: ['shop/plugin:v2']}", "envs/a.yaml", False),
    ],
)
def test_an_override_file_can_add_inputs(override: str, file: str, expected: bool) -> None:
    files = {"plain/.argocd-source-web.yaml": override}
    change = CommitRange((file,), FileTree(files, files.get), "main")
    application = app(git_source("plain", directory={"include": "a.yaml"}))
    assert bool(find_affected_applications([application], change)) is expected


@pytest.mark.parametrize("links", [{"envs/a.yaml": "../common/a.yaml"}, {"envs/eu": "../common"}])
def test_a_glob_can_match_a_symbolic_link(links: dict[str, str]) -> None:
    application = app(git_source("charts/web", helm={"valueFiles": ["/envs/**/*.yaml"]}))
    assert is_affected(application, "common/a.yaml", links=links)
    assert not is_affected(application, "README.md", links=links)
