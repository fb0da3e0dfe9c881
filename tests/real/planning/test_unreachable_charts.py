"""A chart that can't be downloaded matters only if it may deploy the changed files."""

import json
from typing import Any

import pytest

from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import DEPLOYMENT, manifest

REGISTRY = "https://charts.invalid"
OWN_SOURCE = {"kind": "GitRepository", "name": "flux-system"}
APPS = {
    "base/web.yaml": DEPLOYMENT,
    "base/kustomization.yaml": "resources: [web.yaml]",
    "other/kustomization.yaml": "resources: []",
    "clusters/staging/web.yaml": manifest(
        "Kustomization",
        "web",
        sourceRef=OWN_SOURCE,
        path="./base",
        targetNamespace="shop",
        images=[{"name": "web", "newTag": "pinned"}],
    ),
}
BUMP = {"base/web.yaml": DEPLOYMENT.replace("web:1", "web:2")}


def make_release(values: dict[str, Any]) -> dict[str, str]:
    chart = {"chart": "sync", "sourceRef": {"kind": "HelmRepository", "name": "charts"}}
    release = manifest("HelmRelease", "sync", chart={"spec": chart}, values=values)
    return {"clusters/prod/sync.yaml": release + manifest("HelmRepository", "charts", url=REGISTRY)}


async def plan_bump(shop: Shop, files: dict[str, str]) -> Run:
    return await shop.plan_pull_request(shop.propose(APPS | files, BUMP), "--no-validate")


@pytest.mark.parametrize(
    "values",
    [
        {"git": {"url": URL, "path": "./base"}},
        {"repository": URL},
        {"apps": [{"sourceRef": OWN_SOURCE, "path": "base"}]},
        {"gitRepository": "flux-system"},
        {"git": {"url": URL, "path": "./other"}, "apps": ["./base"]},
        {"repo": URL.removeprefix("https://"), "path": "./base"},
        {"url": URL, "image": "clusters/staging"},
        {"url": URL, "href": URL},
        {"fleet": URL, "branch": "main"},
        {"fleet": URL, "apps": [{"path": "base"}]},
        {"repositories": {"shop": {"address": URL}}},
        {"configs": {"repositories": {"shop": {"url": URL}}}, "extra": [{"repoURL": URL}]},
    ],
    ids=[
        "URL and path",
        "URL",
        "source and path",
        "source",
        "list",
        "no scheme",
        "coincidence",
        "URL and hyperlink",
        "any key and branch",
        "any key and path",
        "below a git key",
        "credentials and source",
    ],
)
async def test_a_chart_that_may_deploy_the_file_is_unknown(
    shop: Shop, values: dict[str, Any]
) -> None:
    result = await plan_bump(shop, make_release(values))

    assert result.risk == "unknown"
    assert "charts.invalid" in result.comment


async def test_a_values_file_can_name_the_repository(shop: Shop) -> None:
    chart = {"repoURL": REGISTRY, "chart": "sync", "helm": {"valueFiles": ["$git/sync.yaml"]}}
    sources = [chart | {"targetRevision": "1.0.0"}, {"repoURL": URL, "ref": "git"}]
    application = manifest("Application", "sync", sources=sources, destination={"namespace": "a"})
    files = {"clusters/prod/sync.yaml": application, "sync.yaml": json.dumps({"url": URL})}

    assert (await plan_bump(shop, files)).risk == "unknown"


@pytest.mark.parametrize(
    "values",
    [
        {"path": "./base"},
        {"url": "https://github.example.com/acme/other.git", "path": "./base"},
        {"url": URL, "path": "./other"},
        {"source": {"namespace": "flux-system"}},
        {"menu": [{"href": URL}]},
        {"githubProjectUrl": URL, "probe": {"path": "/ready"}},
        {"configs": {"repositories": {"shop": {"url": URL}}}},
    ],
    ids=[
        "no repository",
        "another repository",
        "another path",
        "namespace",
        "hyperlink",
        "other purpose",
        "credentials",
    ],
)
async def test_an_unrelated_chart_does_not_affect_the_result(
    shop: Shop, values: dict[str, Any]
) -> None:
    result = await plan_bump(shop, make_release(values))

    assert result.risk == "none", result.comment
