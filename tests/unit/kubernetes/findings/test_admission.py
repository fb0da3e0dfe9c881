"""What Gateways and Argo CD's projects admit."""

from typing import Any

import pytest

from foretell.kubernetes.deployers.releases import DeployerRules, DeployTool, ReleaseObjects
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.objects.identity import KubeObject
from foretell.prose import ObjectKey
from tests.support.kubernetes.findings import compare_application, find, make, summarize

API, EDGE, BREAKS = "gateway.networking.k8s.io/v1", {"namespace": "edge"}, ["breaks not-permitted"]
NAMESPACE = make("v1/Namespace", "app", {"labels": {"tier": "public"}})
ALL = {"namespaces": {"from": "All"}}


def selecting(tier: str) -> KubeObject:
    return {"namespaces": {"from": "Selector", "selector": {"matchLabels": {"tier": tier}}}}


@pytest.mark.parametrize(
    ("listener", "expected"),
    [
        ({}, BREAKS),
        ({"allowedRoutes": ALL}, []),
        ({"allowedRoutes": ALL | {"kinds": [{"kind": "GRPCRoute"}]}}, BREAKS),
        ({"allowedRoutes": selecting("public")}, []),
        ({"allowedRoutes": selecting("internal")}, BREAKS),
    ],
)
def test_route(listener: KubeObject, expected: list[str]) -> None:
    known = [NAMESPACE, make(f"{API}/Gateway", "front", EDGE, spec={"listeners": [listener]})]
    spec = {"parentRefs": [{"name": "front", **EDGE}]}
    assert summarize(find(known, [*known, make(f"{API}/HTTPRoute", "shop", spec=spec)])) == expected


@pytest.mark.parametrize(("namespace", "expected"), [("app", []), ("other", BREAKS)])
def test_reference_grant(namespace: str, expected: list[str]) -> None:
    spec = {"from": [{"kind": "HTTPRoute", "namespace": namespace}], "to": [{"kind": "Service"}]}
    known = [make("v1/Service", "sso", EDGE), make(f"{API}/ReferenceGrant", "sso", EDGE, spec=spec)]
    rules = [{"backendRefs": [{"name": "sso", **EDGE}]}]
    route = make(f"{API}/HTTPRoute", "shop", spec={"rules": rules})
    assert summarize(find(known, [*known, route])) == expected


def project(*namespaces: str, **spec: Any) -> KubeObject:
    spec["destinations"] = [{"server": "*", "namespace": name} for name in namespaces]
    return make("argoproj.io/v1alpha1/AppProject", "team", spec=spec)


def application(namespace: str = "app", **spec: Any) -> KubeObject:
    spec["destination"] = {"server": "https://kubernetes.default.svc", "namespace": namespace}
    return make("argoproj.io/v1alpha1/Application", "shop", spec={"project": "team", **spec})


@pytest.mark.parametrize(
    ("permitted", "expected"),
    [(["app"], BREAKS), (["app", "team-*"], []), (["*", "!team-b"], BREAKS), (["!edge"], [])],
)
def test_destination(permitted: list[str], expected: list[str]) -> None:
    team = project(*permitted)
    assert summarize(find([team, application()], [team, application("team-b")])) == expected


def test_an_empty_project_only_adopts_the_one_of_argo_cd() -> None:
    default = make("argoproj.io/v1alpha1/AppProject", "default", spec={})
    assert summarize(find([default], [default, application(project="default")])) == []
    emptied = make("argoproj.io/v1alpha1/AppProject", "team", spec={})
    assert summarize(find([project("app"), application()], [emptied, application()])) == BREAKS


@pytest.mark.parametrize(
    ("added", "spec", "expected"),
    [
        (NAMESPACE, {}, BREAKS),
        (NAMESPACE, {"clusterResourceWhitelist": [{"group": "", "kind": "Namespace"}]}, []),
        (make("v1/Secret", "a"), {}, []),
        (make("v1/Secret", "a"), {"namespaceResourceBlacklist": [{"kind": "Secret"}]}, BREAKS),
        (make("v1/Secret", "a", EDGE), {}, BREAKS),
    ],
)
def test_new_object(added: KubeObject, spec: KubeObject, expected: list[str]) -> None:
    release = ReleaseObjects(
        DeployerRules(DeployTool.ARGO_CD), deployer=ObjectKey("Application", "", "shop")
    )
    compared = compare_application([], [added], new_releases=[release])
    cluster = ClusterInput([compared], argo_objects=[project("app", **spec), application()])
    assert summarize(run_checks(cluster).get("", ())) == expected


SHOP_URL = "https://git.test/acme/shop.git"


@pytest.mark.parametrize(
    ("url", "permitted", "expected"),
    [
        ("https://charts.test", [], BREAKS),
        ("https://charts.test", ["*"], []),
        ("https://git.test/acme/Till", ["https://git.test/acme/till.git"], []),
        ("https://git.test/acme/till", ["https://git.test/acme/*"], []),
        ("https://git.test/acme/till", ["https://git.test/*"], BREAKS),
        ("https://git.test/acme/till", ["https://git.test/**"], []),
        ("git@git.test:acme/till.git", ["ssh://git@git.test/acme/till"], []),
        ("https://git.test/acme/till", ["*", "!https://git.test/acme/t*"], BREAKS),
    ],
)
def test_new_source(url: str, permitted: list[str], expected: list[str]) -> None:
    team = project("app", sourceRepos=[SHOP_URL, *permitted])
    before = application(source={"repoURL": SHOP_URL})
    after = application(sources=[{"repoURL": SHOP_URL}, {"repoURL": url}])

    assert summarize(find([team, before], [team, after])) == expected


def test_a_secret_can_add_a_repository_to_a_project() -> None:
    labels = {"labels": {"argocd.argoproj.io/secret-type": "repository"}}
    secret = make("v1/Secret", "a", labels, stringData={"project": "team", "url": SHOP_URL})
    known = [project("app", sourceRepos=["https://old.test"]), secret]
    before, after = (application(source={"repoURL": url}) for url in ("https://old.test", SHOP_URL))

    assert not find([*known, before], [*known, after])


def test_a_forbidden_source_does_not_show_its_password() -> None:
    team = project("app", sourceRepos=[SHOP_URL])
    added = application(source={"repoURL": "https://kim:canary-Zq81@git.test/a"})

    (finding,) = find([team], [team, added])

    assert "canary-Zq81" not in finding.message


@pytest.mark.parametrize(
    "other",
    [
        make("v1/ConfigMap", "argocd-cm", data={"globalProjects": "- projectName: all"}),
        make(
            "external-secrets.io/v1/ExternalSecret",
            "a",
            spec={"labels": {"argocd.argoproj.io/secret-type": "repository"}, "project": "team"},
        ),
    ],
    ids=["global project", "ExternalSecret"],
)
def test_a_project_may_get_repositories_that_git_lacks(other: KubeObject) -> None:
    known = [project("app", sourceRepos=["https://old.test"]), other]
    before, after = (application(source={"repoURL": url}) for url in ("https://old.test", SHOP_URL))

    assert not find([*known, before], [*known, after])
