"""If the source of a looked-up object can't be rendered, the report names that failure."""

import json
from typing import Any

import pytest

from foretell.reasons import Reason
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.helm.remote import FakeRemote
from tests.support.kubernetes.gitops import CHART, DEPLOYMENT, manifest

SOURCE = {"kind": "GitRepository", "name": "flux-system"}
CLUSTER_SECRET = """\
apiVersion: v1
kind: Secret
metadata: {name: eu, labels: {argocd.argoproj.io/secret-type: cluster}}
stringData: {name: eu, server: "https://eu.example.test"}
"""
APPLICATION_SET = manifest(
    "ApplicationSet",
    "web",
    generators=[{"clusters": {"selector": {"matchLabels": {"tier": "edge"}}}}],
    template={
        "metadata": {"name": "web-{{name}}"},
        "spec": {
            "source": {"repoURL": URL, "path": "apps/web"},
            "destination": {"name": "{{name}}", "namespace": "OLD"},
        },
    },
)


def make_release(chart_source: Any = SOURCE, **spec: Any) -> str:
    chart = {"spec": {"chart": "charts/web", "sourceRef": chart_source}}
    return manifest("HelmRelease", "web", chart=chart, values={"a": "OLD"}, **spec)


DEPLOYERS = {
    "clusters": APPLICATION_SET,
    "HelmRepository": make_release({"kind": "HelmRepository", "name": "charts"}),
    "values in a ConfigMap": make_release(valuesFrom=[{"kind": "ConfigMap", "name": "values"}]),
    "values in a Secret": make_release(valuesFrom=[{"kind": "Secret", "name": "values"}]),
}


def write(deployer: str, remote: FakeRemote, environment: str = "live") -> dict[str, str]:
    """Return a repository in which the remote base of `infra` doesn't exist."""
    paths = {"root": ["live"], "infra": [environment]}
    discovery = {"apps": {"paths": paths}, "allowedSources": [f"{remote.url}/v1/base.yaml"]}
    return CHART | {
        "foretell.yaml": json.dumps({"discovery": discovery}),
        "root/web.yaml": deployer,
        "apps/web/web.yaml": DEPLOYMENT,
        "infra/kustomization.yaml": f"resources: [{remote.url}/v1/base.yaml]",
    }


@pytest.mark.parametrize("name", DEPLOYERS)
async def test_the_cause_is_the_failed_download_of_another_path(
    shop: Shop, remote: FakeRemote, name: str
) -> None:
    deployer = DEPLOYERS[name]
    shop.propose(write(deployer, remote), {"root/web.yaml": deployer.replace("OLD", "new")})

    run = await shop.plan_on_laptop("--no-validate")

    details = [one.detail for one in run.diagnostics if "may be in infra" in one.detail]
    assert details
    assert all("status 404" in one or "can't be downloaded" in one for one in details)
    for claim in ("in git", "no planned file", "isn't defined"):
        assert claim not in json.dumps(run.document)


async def test_cluster_secrets_beside_a_failed_download_are_in_git(
    shop: Shop, remote: FakeRemote
) -> None:
    files = write(APPLICATION_SET, remote, environment="hub")
    files["infra/kustomization.yaml"] = f"resources: [eu.yaml, {remote.url}/v1/base.yaml]"
    files["infra/eu.yaml"] = CLUSTER_SECRET
    shop.propose(files, {"apps/web/web.yaml": DEPLOYMENT.replace("web:1", "web:2")})

    run = await shop.plan_on_laptop("--no-validate")

    assert Reason.UNKNOWN_CLUSTERS not in run.reasons
    assert "clusters may be in infra, which can't be rendered: " in json.dumps(run.document)
    assert "status 404" in json.dumps(run.document)
    assert "in git" not in json.dumps(run.document)


async def test_a_variable_may_come_from_the_path_that_fails(shop: Shop, remote: FakeRemote) -> None:
    post_build = {"substituteFrom": [{"kind": "ConfigMap", "name": "variables"}]}
    deployer = manifest(
        "Kustomization",
        "web",
        path="apps/web",
        sourceRef=SOURCE,
        targetNamespace="shop",
        postBuild=post_build,
    )
    edits = {"apps/web/web.yaml": DEPLOYMENT.replace("web:1", "web:${TAG}")}
    shop.propose(write(deployer, remote), edits)

    run = await shop.plan_on_laptop("--no-validate")

    assert "variables may be in infra" in run.get_diagnostic(Reason.NOT_FETCHED).detail
    assert "only the cluster has" not in json.dumps(run.document)
