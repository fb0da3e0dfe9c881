"""The Applications that an ApplicationSet generates. Go templates need helm: see tests/real."""

import base64
from pathlib import Path
from typing import Any

import pytest

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.application_sets.clusters import (
    mark_confined_clusters,
    read_clusters,
    select_clusters,
)
from foretell.kubernetes.argocd.application_sets.generate import generate_applications
from foretell.kubernetes.sources.argo_signs import may_define_cluster
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject, RenderResult, YamlDocument
from foretell.kubernetes.sources.reading import read_objects
from foretell.kubernetes.sources.specs import ApplicationSet, ArgoCluster, DeploySpec
from foretell.model.inputs.inventory import CLUSTER_LABEL
from foretell.text.yaml import dump
from tests.support.argocd.steps import run_step
from tests.support.canary import assert_absent
from tests.support.git import write_files
from tests.support.kubernetes.gitops import CANARY, URL

CLUSTERS = (
    ArgoCluster("EU_1", "https://eu", "shop", {"stage": "prod"}, {"team": "red"}),
    ArgoCluster("us", "https://us", labels={"stage": "dev"}),
)
FILES = {
    "apps/api/config.json": '{"size": 2000000, "db": {"ports": [5432]}, "on": true}',
    "apps/api/eu/config.json": '[{"size": 1.5}, {"size": null}]',
    "apps/Web_2/a.yaml": "",
    "apps/.hidden/a.yaml": "",
    "apps/file": "",
}


def listed(*elements: dict[str, Any], **fields: Any) -> dict[str, Any]:
    return {"list": {"elements": list(elements), **fields}}


def git(key: str, *paths: str, **fields: Any) -> dict[str, Any]:
    rules = [{"path": path.lstrip("!"), "exclude": path.startswith("!")} for path in paths]
    return {"git": {"repoURL": URL, key: rules, **fields}}


def matrix(*generators: dict[str, Any]) -> dict[str, Any]:
    return {"matrix": {"generators": list(generators)}}


def merge(*generators: dict[str, Any], key: str = "a") -> dict[str, Any]:
    return {"merge": {"mergeKeys": [key], "generators": list(generators)}}


def select(key: str, operator: str, *values: str) -> dict[str, Any]:
    expression = {"key": key, "operator": operator, "values": list(values)}
    return {"selector": {"matchExpressions": [expression]}}


def generate(
    root: Path, generator: Any, name: str, clusters: Any = CLUSTERS, **spec: Any
) -> RenderResult:
    write_files(root, FILES)
    spec = {"generators": [generator], "template": {"metadata": {"name": name}}, **spec}
    return run_step(root, generate_applications, ApplicationSet(spec, True, clusters))


def parse(output: RenderResult) -> list[Any]:
    return [Fields.parse(document.text, "").value for document in output.documents]


def list_names(output: RenderResult) -> list[str]:
    return [application["metadata"]["name"] for application in parse(output)]


A1, A2 = {"a": "1"}, {"a": "2"}
PROD = {"selector": {"matchLabels": {"stage": "prod"}}}


@pytest.mark.parametrize(
    ("generator", "name", "names"),
    [
        (listed({"a": "1", "values": {"b": "2"}}), "{{ a }}{{values.b}}{{c}}", "12{{c}}"),
        (listed(A1), "{{{a}}}", "{{{a}}}"),
        (listed(A1, elementsYaml="[{a: x}, {a: 3}]"), "{{a}}", "1 x {{a}}"),
        (listed(A1, A2) | select("a", "NotIn", "1"), "{{a}}", "2"),
        (listed(A1, {"b": "2"}) | select("b", "DoesNotExist"), "{{a}}", "1"),
        ({"clusters": {}}, "{{nameNormalized}}", "in-cluster eu-1 us"),
        ({"clusters": PROD}, "{{project}}-{{metadata.annotations.team}}", "shop-red"),
        ({"clusters": select(CLUSTER_LABEL, "Exists")}, "{{server}}", "https://eu https://us"),
        ({"clusters": PROD | {"values": {"a": "{{name}}!"}}}, "{{values.a}}", "EU_1!"),
        ({"clusters": {"flatList": True}}, "one", "one"),
        (git("directories", "apps/*"), "{{path.basenameNormalized}}", "web-2 api"),
        (git("directories", "*/*/*", "apps/*", "!apps/[A-Z]*"), "{{path}}", "apps/api apps/api/eu"),
        (git("directories", "./apps/*"), "{{path}}", ""),
        (git("directories", "apps/api", pathParamPrefix="p"), "{{p.path[1]}}", "api"),
        (git("directories", "apps/api", values={"a": "{{path[0]}}"}), "{{values.a}}", "apps"),
        (git("files", "apps/*.json"), "{{size}}", "2e+06 1.5 <nil>"),
        (git("files", "./apps/api", "!*/eu/*"), "{{db.ports.0}}{{on}}", "5432true"),
        (git("files", "apps/W*/a.yaml"), "{{path.filename}}", "a.yaml"),
        (matrix(listed(A1, A2), {"clusters": PROD}), "{{a}}{{name}}", "1EU_1 2EU_1"),
        (matrix(listed({"a": "api"}), git("directories", "apps/{{a}}/*")), "{{path[2]}}", "eu"),
        (matrix(listed(A1), merge(listed(A1), listed(A1 | {"b": "x"}))), "{{b}}", "x"),
        (merge(listed(A1, A2), listed(A2 | {"b": "x"}, {"a": "3"})), "{{a}}{{b}}", "1{{b}} 2x"),
        (merge(listed(A1, A2) | select("a", "In", "2"), listed()), "{{a}}", "2"),
    ],
)
def test_generators(tmp_path: Path, generator: Any, name: str, names: str) -> None:
    output = generate(tmp_path, generator, name)
    assert (list_names(output), output.problems) == (names.split(), ())


@pytest.mark.parametrize(
    ("generator", "reason"),
    [
        (listed({"a": 1}), r"generators\[0\].list.elements\[0\].a: expected text"),
        (matrix(listed(A1)), "exactly two"),
        (matrix(listed(A1), listed(A2)), "duplicate key a"),
        (matrix(listed(A1), listed(A1) | {"clusters": {}}), "expected one generator"),
        (matrix(matrix(matrix(listed(A1), listed(A1)), listed(A1)), listed(A1)), "2 levels"),
        (matrix(*[listed(*({key: str(n)} for n in range(40))) for key in "ab"]), "1,000"),
        (merge(listed(A1, A1), listed(A1)), "not unique"),
        (merge(listed(A1)), "two or more"),
        (listed(A1) | select("a", "In"), "operator: expected"),
        (git("files"), "expected directories or files"),
    ],
)
def test_the_controller_refuses(tmp_path: Path, generator: Any, reason: str) -> None:
    with pytest.raises(AgentRejected, match=reason):
        generate(tmp_path, generator, "x")


def test_the_first_of_two_applications_with_one_name_is_deployed(tmp_path: Path) -> None:
    template = {"metadata": {"name": "x"}, "spec": {"project": "{{a}}"}}
    output = generate(tmp_path, listed(A1, A2), "", template=template)
    assert [item["spec"]["project"] for item in parse(output)] == ["1"]
    assert [
        (problem.is_error, "named x" in str(problem.message)) for problem in output.problems
    ] == [(1, 1)]


@pytest.mark.parametrize("kind", ["pullRequest", "oci"])
def test_a_generator_that_asks_another_system_leaves_the_others(tmp_path: Path, kind: str) -> None:
    generators = [matrix(listed(A1), {kind: {}}), listed(A2)]
    output = generate(tmp_path, None, "{{a}}", generators=generators)
    assert list_names(output) == ["2"]
    assert f"spec.generators[0].matrix.generators[1].{kind}" in str(output.problems[0].message)


@pytest.mark.parametrize(
    ("generator", "name", "clusters", "names"),
    [
        ({}, "{{name}}", None, ["in-cluster"]),
        (PROD, "{{name}}", None, []),
        ({}, "{{metadata.labels.stage}}", None, []),
        (PROD, "{{name}}", (CLUSTERS[0], ArgoCluster("SealedSecret/us", "")), ["EU_1"]),
    ],
)
def test_unknown_clusters_are_a_problem(
    tmp_path: Path, generator: Any, name: str, clusters: Any, names: list[str]
) -> None:
    output = generate(tmp_path, {"clusters": generator}, name, clusters)
    assert list_names(output) == names
    assert [
        "under `clusters`" in str(problem.message) and problem.lacks_objects
        for problem in output.problems
    ] == [True]


def test_a_secret_for_the_local_cluster_replaces_it(tmp_path: Path) -> None:
    clusters = [ArgoCluster("hub", "https://kubernetes.default.svc")]
    assert list_names(generate(tmp_path, {"clusters": {}}, "{{name}}", clusters)) == ["hub"]


def test_templates_are_merged_and_patched(tmp_path: Path) -> None:
    def make_template(path: str, values: Any, **metadata: Any) -> Any:
        source = {"path": path, "helm": {"valuesObject": values}}
        return {"metadata": metadata, "spec": {"project": "shop", "source": source}}

    own = make_template("", {"own": "{{a}}", "gone": None}, labels={"a": "own"})
    default = make_template("web", {"b": 1}, name="x", namespace="y", labels={"a": "-", "b": "-"})
    patch = "{metadata: {finalizers: [mine], labels: {b: null}}, spec: {project: p{{a}} } }"
    output = generate(tmp_path, listed(A1, template=own), "", template=default, templatePatch=patch)
    (application,) = parse(output)
    assert application["spec"] == make_template("web", {"own": "1"})["spec"]
    assert application["metadata"] == {
        "name": "x",
        "labels": {"a": "own"},
        "finalizers": ["mine", "resources-finalizer.argocd.argoproj.io"],
    }


def make_secret(kind: str = "Secret", **fields: Any) -> RenderedObject:
    annotations = {"kubectl.kubernetes.io/last-applied-configuration": CANARY}
    metadata = {"name": "s", "labels": {CLUSTER_LABEL: "cluster"}, "annotations": annotations}
    text = dump({"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields})
    return read_objects([YamlDocument(text)], DeploySpec((), "argocd")).objects[0]


@pytest.mark.parametrize(
    ("secret", "name", "server"),
    [
        (make_secret(stringData={"name": "eu", "server": "a", "config": CANARY}), "eu", "a"),
        (make_secret(data={"server": base64.b64encode(b"b").decode()}), "", "b"),
        (make_secret(stringData={"server": "ENC[AES256_GCM,data:x]"}), "Secret/argocd/s", ""),
        (make_secret(data={"server": "ENC[AES256_GCM,data:x]"}), "Secret/argocd/s", ""),
        (make_secret("ExternalSecret"), "ExternalSecret/argocd/s", ""),
    ],
    ids=range(5),
)
def test_a_cluster_is_read_without_its_credentials(
    secret: RenderedObject, name: str, server: str
) -> None:
    assert may_define_cluster(secret)
    (cluster,) = read_clusters([secret])
    assert (cluster.name, cluster.server) == (name, server)
    assert_absent(CANARY, repr([cluster, cluster.annotations]))


def test_the_clusters_of_another_argo_cd_are_left_out() -> None:
    clusters = [
        ArgoCluster("listed", "a"),
        ArgoCluster("own", "b", namespace="argocd", host=""),
        ArgoCluster("other namespace", "c", namespace="team", host=""),
        ArgoCluster("other cluster", "d", namespace="argocd", host="eu"),
    ]
    deployer = RenderedObject("argoproj.io", "ApplicationSet", "argocd", "all", "", {})
    assert select_clusters(clusters, deployer) == tuple(clusters[:2])


@pytest.mark.parametrize(
    ("kind", "settings", "namespace", "is_visible"),
    [
        ("ArgoCD", {}, "team", False),
        ("ArgoCD", {}, "argocd", True),
        ("ArgoCD", {}, "default", True),
        ("ArgoCD", {"spec": {"applicationSet": {"sourceNamespaces": ["team"]}}}, "team", True),
        ("ConfigMap", {"data": {"application.namespaces": ""}}, "team", False),
        ("ConfigMap", {"data": {"applicationsetcontroller.namespaces": "*"}}, "team", True),
        ("Service", {}, "team", True),
    ],
)
def test_the_settings_of_an_argo_cd_can_confine_its_clusters(
    kind: str, settings: dict[str, Any], namespace: str, is_visible: bool
) -> None:
    group = "argoproj.io" if kind == "ArgoCD" else ""
    argo = RenderedObject(group, kind, "argocd", "argocd-cmd-params-cm", dump(settings), settings)
    cluster = ArgoCluster("eu", "https://eu", namespace="argocd", host="")
    deployer = RenderedObject("argoproj.io", "ApplicationSet", namespace, "all", "", {})

    selected = select_clusters(mark_confined_clusters([cluster], [argo]), deployer)

    assert selected == ((cluster,) if is_visible else None)


def test_unreadable_clusters_are_one_problem_that_depends_on_all(tmp_path: Path) -> None:
    identities = set()
    for names in ("abc", "abd"):
        clusters = tuple(ArgoCluster(name, server="") for name in names)
        (problem,) = generate(tmp_path, {"clusters": {}}, "web", clusters).problems
        identities.add(problem.identity)
    assert len(identities) == 2
