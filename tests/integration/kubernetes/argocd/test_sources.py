"""Which tool renders the source of an Application, and with which options."""

import io
import tarfile
from pathlib import Path
from typing import Any

import pytest

from foretell.errors import AgentRejected, ForetellError, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.argocd.source import ResolvedSource, resolve_source
from foretell.kubernetes.argocd.translate import read_application
from foretell.kubernetes.jsonnet.source import JsonnetSource
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import (
    ArgoSource,
    DeploySpec,
    Directory,
    GitPath,
    Release,
    RemoteChart,
    RemoteFile,
)
from foretell.text.yaml import dump
from tests.support.argocd.steps import run_step
from tests.support.git import Files, write_files
from tests.support.kubernetes.gitops import DEPLOYMENT, URL

CHART = {"app/Chart.yaml": ""}
OVERLAY = {
    "app/kustomization.yaml": dump(
        {
            "images": [{"name": "web", "newName": "mirror/web", "newTag": "1"}],
            "commonLabels": {"team": "red"},
            "components": ["own"],
        }
    ),
    "app/extra/kustomization.yaml": "",
}


def read_spec(annotations: Any = None, **spec: Any) -> DeploySpec:
    spec = {"project": "retail", "destination": {"namespace": "shop"}, **spec}
    value = {"metadata": {"annotations": annotations}, "spec": spec}
    deployer = RenderedObject("argoproj.io", "Application", "ops", "web", dump(value), value)
    return read_application(deployer, [])


def read_source(*others: Any, **fields: Any) -> ArgoSource:
    fields = {"repoURL": URL, "path": "app", **fields}
    source = read_spec(**{"sources": [fields, *others]} if others else {"source": fields}).sources[
        0
    ]
    assert isinstance(source, ArgoSource)
    return source


def resolve(root: Path, files: Files, source: ArgoSource, remotes: Any = None) -> ResolvedSource:
    write_files(root, files)
    return run_step(root, resolve_source, source, remotes)


def resolve_release(root: Path, files: Files, source: ArgoSource, remotes: Any = None) -> Release:
    (release,) = resolve(root, {**CHART, **files}, source, remotes).tool_sources
    assert isinstance(release, Release)
    return release


def set_parameter(value: str, **fields: Any) -> dict[str, Any]:
    return {"parameters": [{"name": "a", "value": value, **fields}]}


@pytest.mark.parametrize(
    ("files", "source", "tools"),
    [
        (CHART, read_source(), [Release]),
        (CHART | OVERLAY, read_source(helm={"skipCrds": False}), [Directory]),
        (CHART | OVERLAY, read_source(helm={"skipTests": True}), [Release]),
        (CHART, read_source(directory={"jsonnet": {}}), [Release]),
        (CHART, read_source(directory={"recurse": True}), []),
        (CHART, read_source({"repoURL": URL, "ref": "a"}, directory={}), [Release]),
        (CHART, read_source({"repoURL": URL, "ref": "a"}, directory={"recurse": False}), [Release]),
        ({"app/a.jsonnet": "", "app/b.libsonnet": ""}, read_source(), [JsonnetSource]),
    ],
)
def test_the_tool_is_detected(tmp_path: Path, files: Files, source: Any, tools: Any) -> None:
    assert list(map(type, resolve(tmp_path, files, source).tool_sources)) == tools


def test_override_files_are_applied_in_order(tmp_path: Path) -> None:
    own = set_parameter("2", forcestring=True) | {"namespace": None, "valuesObject": {"c": None}}
    files = {
        "app/.argocd-source.yaml": "{path: other, helm: {releaseName: all, namespace: all}}",
        "app/.argocd-source-web.yaml": dump({"helm": own}),
        "app/.argocd-source-other.yaml": "helm: {releaseName: other}",
    }
    helm = {"parameters": [{"name": "x"}, {"name": "y"}], "valuesObject": {"b": None, "c": 1}}
    release = resolve_release(tmp_path, files, read_source(helm=helm))
    assert (release.chart, release.name, release.namespace) == (GitPath("app", URL), "all", "all")
    assert [(item.text, item.force_string) for item in release.assignments] == [("a=2", True)]
    assert release.values == ({"b": None},)
    assert resolve(tmp_path, {}, read_source()).problems == ()


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ("$ARGOCD_APP_NAME-${ARGOCD_APP_NAMESPACE}.$ARGOCD_APP_PROJECT_NAME", "web-shop.retail"),
        ("$ARGOCD_APP_SOURCE_PATH@$ARGOCD_APP_SOURCE_TARGET_REVISION", "app@main"),
        ("$$HOME $HOME$1a $ $KUBE_VERSION", "$HOME a $ "),
        (r"a,b\,c", r"a\,b\,c"),
        ("{a,b}", "{a,b}"),
    ],
)
def test_the_value_of_a_parameter(tmp_path: Path, value: str, text: str) -> None:
    source = read_source(helm=set_parameter(value), targetRevision="main")
    assert resolve_release(tmp_path, {}, source).assignments[0].text == f"a={text}"


def test_only_the_planned_commit_is_unknown(tmp_path: Path) -> None:
    source = read_source(helm=set_parameter("$ARGOCD_APP_REVISION_SHORT"))
    planned = resolve(tmp_path, CHART, source)
    assert planned.uses_planned_commit
    assert [problem.lacks_objects for problem in planned.problems] == [False]
    checkout = tmp_path / "0123456789abcdef"
    pinned = resolve(checkout, CHART, source, {GitPath("", URL): checkout})
    assert (pinned.uses_planned_commit, pinned.problems) == (False, ())
    assert "0123456" in repr(pinned.tool_sources[0].assignments[0].text)  # type: ignore[attr-defined]


def test_values_files_come_from_patterns_refs_and_urls(tmp_path: Path) -> None:
    files = {f"env/{name}.yaml": "" for name in ("z", "a", "m/b", "shop")}
    url = "https://example.test/v1.0.0/values.yaml"
    names = ["$git/env/**/*.yaml", "/env/$ARGOCD_APP_NAMESPACE.yaml", url, "none-*.yaml"]
    helm = {"valueFiles": names, "ignoreMissingValueFiles": True, "values": "a: $HOME"}
    source = read_source({"repoURL": URL, "ref": "git"}, helm=helm)
    release = resolve_release(tmp_path, files, source, {RemoteFile(url): b"from: url"})
    paths = [GitPath(f"env/{name}.yaml", URL) for name in ("a", "z", "m/b", "shop")]
    assert release.values == (*paths, {"from": "url"}, {"a": "$HOME"})


def test_files_are_read_from_a_packed_chart(tmp_path: Path) -> None:
    with tarfile.open(tmp_path / "web.tgz", "w:gz") as archive:
        member = tarfile.TarInfo("web/values-ha.yaml")
        member.size = 9
        archive.addfile(member, io.BytesIO(b"a: [1, 2]"))
    helm = {
        "valueFiles": ["./values-ha.yaml"],
        "fileParameters": [{"name": "file", "path": "values-ha.yaml"}],
        "parameters": [{"name": "b", "forceString": True}, {"name": "c"}],
    }
    source = read_source(repoURL="ghcr.io/acme", chart="web", targetRevision="1.0.0", helm=helm)
    remotes = {RemoteChart("oci://ghcr.io/acme", "web", "1.0.0"): tmp_path / "web.tgz"}
    release = resolve_release(tmp_path, {}, source, remotes)
    assert release.values == ({"a": [1, 2]}, {})
    assert [item.text for item in release.assignments] == ["c=", "b=", r"file=a: [1\, 2]"]


def test_kustomize_options_become_edits(tmp_path: Path) -> None:
    options = {
        "images": ["web=*:$ARGOCD_APP_NAME"],
        "commonLabels": {"team": "$ARGOCD_APP_NAME"},
        "forceCommonLabels": True,
        "commonAnnotations": {"a": "$HOME"},
        "components": ["own", "extra", "missing"],
        "ignoreMissingComponents": True,
        "replicas": [{"name": "web", "count": "0"}],
        "kubeVersion": "1.30",
    }
    (directory,) = resolve(tmp_path, OVERLAY, read_source(kustomize=options)).tool_sources

    assert isinstance(directory, Directory)
    assert [" ".join((*edit.command, *edit.values)) for edit in directory.edits] == [
        "set image web=*:web",
        "set replicas web=0",
        "add label --force team:web",
        "add annotation a:$HOME",
    ]
    assert replace(directory, edits=()) == Directory(
        GitPath("app", URL), {"components": ["extra"]}, True, capabilities={"kubeVersion": "1.30"}
    )


@pytest.mark.parametrize("component", ["submodule", "submodule/extra"])
def test_a_component_in_a_submodule_is_not_missing(tmp_path: Path, component: str) -> None:
    (tmp_path / "app/submodule").mkdir(parents=True)
    options = {"components": [component], "ignoreMissingComponents": True}
    with pytest.raises(NotRenderable, match="is in a submodule"):
        resolve(tmp_path, OVERLAY, read_source(kustomize=options))


def test_a_directory_has_the_files_that_argo_cd_reads(tmp_path: Path) -> None:
    files: Files = {
        **{f"app/{name}.yaml": DEPLOYMENT for name in (".hidden", "a/b", "a/c-test", "z")},
        "app/link.yml": Path("z.yaml"),
        "app/dangling.yaml": Path("missing"),
        "app/skipped.yaml": f"# +argocd:skip-file-rendering\n{DEPLOYMENT}",
        "app/values.yaml": "a: 1",
        "app/template.yaml": "{{ if }}\n: :",
        "app/Chart.yaml": "apiVersion: v2",
    }
    options = {"recurse": True, "include": "*.{yaml,yml}", "exclude": "{z.*,*-{test,dev}.yaml}"}
    documents = resolve(tmp_path, files, read_source(directory=options)).documents
    assert [item.file for item in documents] == ["app/.hidden.yaml", "app/a/b.yaml", "app/link.yml"]


REF = {"repoURL": URL, "ref": "git"}
FROM_REF = {"valueFiles": ["$git/a.yaml"]}


@pytest.mark.parametrize(
    ("files", "source", "reason"),
    [
        ({"app": ""}, read_source(), "not a directory"),
        ({"app/HelmChart.yaml": DEPLOYMENT}, read_source(), "HelmChart.yaml ends in Chart.yaml"),
        (OVERLAY | {"app/myChart.yaml": ""}, read_source(), "myChart.yaml ends in Chart.yaml"),
        ({"app/a.json": "{}"}, read_source(), "app/a.json: Object 'Kind' is missing"),
        ({"app/a.yaml": f"{DEPLOYMENT}---\na: 1"}, read_source(), "'Kind' is missing"),
        ({"app/a.yaml": f"{DEPLOYMENT}: :"}, read_source(), "app/a.yaml"),
        (
            {"app/.argocd-source.yaml": "kustomize: {}"},
            read_source(helm={"skipCrds": True}),
            "multiple application sources defined: kustomize, helm",
        ),
        (CHART, read_source(helm={"valueFiles": ["*.yml"]}), r"no file matches \*.yml"),
        (CHART, read_source(REF | {"targetRevision": "v1.0.0"}, helm=FROM_REF), "different rev"),
        (OVERLAY, read_source(kustomize={"replicas": [{"count": "x"}]}), "expected integer"),
    ],
)
def test_the_repo_server_refuses(tmp_path: Path, files: Files, source: Any, reason: str) -> None:
    with pytest.raises(ForetellError, match=reason) as raised:
        resolve(tmp_path, files, source)
    assert not isinstance(raised.value, NotRenderable)


@pytest.mark.parametrize(
    ("spec", "reason"),
    [
        ({"source": {"repoURL": URL}}, "spec.source.path: expected"),
        ({"source": {"repoURL": URL, "path": "/app"}}, "relative path"),
        ({"source": {"repoURL": URL, "chart": "web"}}, "targetRevision is required"),
        ({"sources": [REF, REF]}, r"sources\[1\].ref: expected a unique name"),
        ({"sources": [REF], "destination": {"name": "a", "server": "b"}}, "both name and server"),
    ],
)
def test_the_controller_refuses(spec: Any, reason: str) -> None:
    with pytest.raises(AgentRejected, match=reason):
        read_spec(**spec)


def test_the_dry_source_of_the_hydrator_is_rendered() -> None:
    dry_source = {"repoURL": URL, "path": "app", "helm": {"releaseName": "a"}}
    spec = read_spec(sourceHydrator={"drySource": dry_source, "syncSource": {"path": "out"}})
    (source,) = spec.sources
    assert isinstance(source, ArgoSource)
    assert (source.location, list(source.options), spec.problems) == (
        GitPath("app", URL),
        ["helm"],
        (),
    )


def test_a_field_of_a_newer_version_is_named() -> None:
    (problem,) = read_spec(source={"repoURL": URL, "path": "app", "tagSuffix": "a/"}).problems
    assert str(problem.message).startswith("spec.source.tagSuffix isn't")


def test_a_plugin_is_rendered_by_its_equivalent(tmp_path: Path) -> None:
    env = [{"name": "A", "value": "$ARGOCD_APP_NAME"}, {"name": "B", "value": ""}]
    source = read_source(plugin={"name": "secrets-v2", "env": env})
    with pytest.raises(NotRenderable, match=r"plug-in secrets-v2\. If"):
        resolve(tmp_path, CHART, source)
    plugins = {"secrets-*": {"helm": set_parameter("$ARGOCD_ENV_A-$KUBE_VERSION")}}
    source = replace(source, plugins=plugins, plugin_variables={"KUBE_VERSION": "1.33"})
    assert resolve_release(tmp_path, {}, source).assignments[0].text == "a=web-1.33"
    (problem,) = resolve(tmp_path, {}, source).problems
    assert "spec.source.plugin.env B" in str(problem.message)


@pytest.mark.parametrize(("paths", "watched"), [(" ", ("",)), ("/lib/*.go; ", ("lib",))])
def test_blank_generate_paths_are_ignored(paths: str, watched: tuple[str, ...]) -> None:
    annotations = {"argocd.argoproj.io/manifest-generate-paths": paths}
    (source,) = read_spec(annotations, source={"repoURL": URL, "path": "app"}).sources
    assert isinstance(source, ArgoSource)
    assert source.watched_paths == watched


def test_a_repeated_values_file_keeps_its_first_position(tmp_path: Path) -> None:
    source = read_source(helm={"valueFiles": ["a.yaml", "b.yaml", "./a.yaml"]})
    release = resolve_release(tmp_path, {}, source)
    assert release.values == (GitPath("app/a.yaml", URL), GitPath("app/b.yaml", URL), {})


@pytest.mark.parametrize(("names", "files"), [("aba", ["app/a.yaml"]), ("aab", [])])
def test_a_file_whose_precedence_depends_on_the_version_is_a_problem(
    tmp_path: Path, names: str, files: list[str]
) -> None:
    source = read_source(helm={"valueFiles": [f"{name}.yaml" for name in names]})
    assert [problem.file for problem in resolve(tmp_path, CHART, source).problems] == files


def test_a_later_kustomization_or_a_stated_type_outranks_a_name_like_a_chart(tmp_path) -> None:
    """Source: `Discover` in util/app/discovery/discovery.go (Argo CD 3.6.7)."""
    files = {"app/HelmChart.yaml": DEPLOYMENT}
    assert resolve(tmp_path, files, read_source(directory={"recurse": True})).documents
    (source,) = resolve(tmp_path, files | OVERLAY, read_source()).tool_sources
    assert isinstance(source, Directory)
