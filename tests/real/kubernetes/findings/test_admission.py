"""Pods and the rules that admit them are found, although different applications deploy them."""

import json
from typing import Any

import pytest

from tests.support.everyday.plans import Run, Shop
from tests.support.kubernetes.gitops import manifest

WEB_FILE = "web/web.yaml"
WEB = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1.0.0"}]}
"""

pytestmark = pytest.mark.usefixtures("with_validation")


def write(api_version: str, kind: str, metadata: dict[str, Any], **fields: Any) -> str:
    return json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields})


def make_namespace(level: str) -> dict[str, str]:
    labels = {"pod-security.kubernetes.io/enforce": level}
    return {"namespaces/shop.yaml": write("v1", "Namespace", {"name": "shop", "labels": labels})}


async def plan(shop: Shop, files: dict[str, str], edits: dict[str, str]) -> Run:
    """Plan a cluster that has an application for each directory, with and without `--all`."""
    source = {"kind": "GitRepository", "name": "flux-system"}
    directories = sorted({path.partition("/")[0] for path in files})
    deployers = (manifest("Kustomization", x, path=x, sourceRef=source) for x in directories)
    shop.propose(files | {"clusters/prod/apps.yaml": "".join(deployers)}, edits)

    result = await shop.plan_on_laptop()
    assert result.findings == (await shop.plan_on_laptop("--all")).findings
    return result


def list_refusals(result: Run) -> list[str]:
    return [item["severity"] for item in result.findings if item["check"] == "refused-pods"]


async def test_an_image_update_that_cannot_roll_out_needs_review(shop: Shop) -> None:
    files = make_namespace("restricted") | {WEB_FILE: WEB}

    result = await plan(shop, files, {WEB_FILE: WEB.replace("1.0.0", "1.0.1")})

    assert (result.risk, list_refusals(result)) == ("review", ["note"])
    assert "new pods may be rejected" in result.text


async def test_an_image_update_without_restriction_needs_no_api_server(shop: Shop) -> None:
    shop.monkeypatch.delattr("foretell.system.api_server.ApiServers.borrow")
    files = make_namespace("privileged") | {WEB_FILE: WEB}

    result = await plan(shop, files, {WEB_FILE: WEB.replace("1.0.0", "1.0.1")})

    assert result.risk == "routine"


QUOTA = write(
    "v1",
    "ResourceQuota",
    {"name": "all", "namespace": "shop"},
    spec={"hard": {"requests.cpu": "4"}},
)
RESTRICTIONS = {
    "securityContext": make_namespace("restricted"),
    "resources": make_namespace("privileged") | {"quotas/shop.yaml": QUOTA},
}


def make_mutation(
    field: str, name: str = "defaults", excluded: str = "kube-system", **resources: list[str]
) -> dict[str, str]:
    rule = {
        "name": "defaults",
        "match": {"any": [{"resources": {"kinds": ["Pod"], **resources}}]},
        "exclude": {"any": [{"resources": {"namespaces": [excluded]}}]},
        "mutate": {"patchStrategicMerge": {"spec": {"containers": [{"(name)": "*", field: {}}]}}},
    }
    policy = write("kyverno.io/v1", "ClusterPolicy", {"name": name}, spec={"rules": [rule]})
    return {f"policies/{name}.yaml": policy}


IRRELEVANT_MUTATIONS = (
    make_mutation("resources", "another-field")
    | make_mutation("securityContext", "another-namespace", namespaces=["other"])
    | make_mutation("securityContext", "excluded", excluded="shop")
)


@pytest.mark.parametrize(
    ("demanded", "mutation", "severity"),
    [
        ("securityContext", make_mutation("securityContext"), "note"),
        ("resources", make_mutation("resources", namespaces=["sh*"]), "note"),
        ("securityContext", IRRELEVANT_MUTATIONS, "fails"),
    ],
    ids=["Pod Security", "quota", "irrelevant"],
)
async def test_a_mutating_policy_may_repair_a_new_workload(
    shop: Shop, demanded: str, mutation: dict[str, str], severity: str
) -> None:
    config = manifest("ConfigMap", "web").replace("name: web", "name: web, namespace: shop")
    files = RESTRICTIONS[demanded] | mutation | {"web/config.yaml": config}

    result = await plan(shop, files, {WEB_FILE: WEB})

    assert list_refusals(result) == [severity]
    assert result.code == (3 if severity == "fails" else 0)


async def test_a_mutating_policy_does_not_exempt_access_to_the_host(shop: Shop) -> None:
    files = make_namespace("baseline") | make_mutation("securityContext") | {WEB_FILE: WEB}

    result = await plan(shop, files, {WEB_FILE: WEB.replace("{cont", "{hostNetwork: true, cont")})

    assert list_refusals(result) == ["fails"]


async def test_an_image_update_of_repaired_pods_stays_routine(shop: Shop) -> None:
    files = make_namespace("restricted") | make_mutation("securityContext") | {WEB_FILE: WEB}

    result = await plan(shop, files, {WEB_FILE: WEB.replace("1.0.0", "1.0.1")})

    assert result.risk == "routine"


async def test_the_stand_in_for_an_ignored_file_isnt_refused(shop: Shop) -> None:
    keys = {
        "dockerconfigjson": ".dockerconfigjson",
        "dockercfg": ".dockercfg",
        "ssh-auth": "ssh-privatekey",
    }
    generators = [
        {"name": name, "type": f"kubernetes.io/{name}", "files": [f"{key}=login-{index}"]}
        for index, (name, key) in enumerate(keys.items())
    ]
    path = "web/kustomization.yaml"
    files = {WEB_FILE: WEB, "web/.gitignore": "login-*", path: "resources: [web.yaml]\n"}
    edit = f"{files[path]}namespace: shop\nsecretGenerator: {json.dumps(generators)}"

    result = await plan(shop, files, {path: edit})

    assert [change["kind"] for change in result.changes] == ["Secret"] * len(keys)
    assert "refused" not in {finding["check"] for finding in result.findings}
