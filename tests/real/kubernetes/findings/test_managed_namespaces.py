"""The labels in Argo CD's `managedNamespaceMetadata` count like those of a Namespace manifest.

The cases of a test share one plan. Each has its own namespace, with two Applications.
"""

from typing import Any

import pytest

from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import manifest

WEB = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1.0.0"}]}
"""
ON_HOST = WEB.replace("{cont", "{hostNetwork: true, cont")
LOCAL = "https://kubernetes.default.svc"
REMOTE = "https://prod.example.com"

pytestmark = pytest.mark.usefixtures("with_validation")


def make_spec(
    path: str, namespace: str, level: str | None, server: str = LOCAL, creates: str = "true"
) -> dict[str, Any]:
    policy = {"automated": {"prune": True}, "syncOptions": [f"CreateNamespace={creates}"]}
    managed = {
        "managedNamespaceMetadata": {"labels": {"pod-security.kubernetes.io/enforce": level}}
    }
    return {
        "project": "default",
        "source": {"repoURL": URL, "path": path},
        "destination": {"server": server, "namespace": namespace},
        "syncPolicy": {**policy, **managed} if level else policy,
    }


def deploy(path: str, level: str | None = None, **options: str) -> dict[str, str]:
    """Return the Application for a directory, whose parent has the name of its namespace."""
    name, spec = path.replace("/", "-"), make_spec(path, path.partition("/")[0], level, **options)
    return {f"apps/{name}.yaml": manifest("Application", name, **spec)}


def generate(path: str, level: str) -> dict[str, str]:
    name, spec = path.replace("/", "-"), make_spec(path, path.partition("/")[0], "{{level}}")
    generators = [{"list": {"elements": [{"level": level}]}}]
    template = {"metadata": {"name": name}, "spec": spec}
    text = manifest("ApplicationSet", name, generators=generators, template=template)
    return {f"apps/{name}.yaml": text}


def define(path: str) -> dict[str, str]:
    return {f"{path}/namespace.yaml": manifest("Namespace", path.partition("/")[0])}


def write_workloads(text: str, *namespaces: str) -> dict[str, str]:
    return {f"{namespace}/web/web.yaml": text for namespace in namespaces}


async def plan(shop: Shop, cases: dict[str, dict[str, str]], edits: dict[str, str]) -> Run:
    """Plan an app of apps, with and without `--all`. `cases` has files by namespace."""
    files = {"root.yaml": manifest("Application", "root", **make_spec("apps", "argocd", None))}
    for namespace, own_files in cases.items():
        files |= deploy(f"{namespace}/web") | write_workloads(WEB, namespace)
        files |= deploy(f"{namespace}/infra")
        files[f"{namespace}/infra/flags.yaml"] = manifest("ConfigMap", "flags")
        files |= own_files
    shop.propose(files, edits)

    result = await shop.plan_on_laptop()
    assert result.changes
    assert result.findings == (await shop.plan_on_laptop("--all")).findings
    return result


def list_refusals(result: Run) -> list[str]:
    refusals = (item for item in result.findings if item["check"].startswith("refused"))
    return sorted(f"{item['severity']} {item['object']}" for item in refusals)


async def test_the_managed_level_decides_about_new_pods(shop: Shop) -> None:
    restricted = {
        "own": deploy("own/web", "baseline"),
        "another": deploy("another/infra", "baseline"),
        "generated": generate("generated/infra", "baseline"),
        "remote": deploy("remote/infra", "baseline", server=REMOTE)
        | deploy("remote/web", server=REMOTE),
        "elsewhere": deploy("elsewhere/web", "baseline") | define("elsewhere/infra"),
    }
    unrestricted = {
        "uncreated": deploy("uncreated/web", "baseline", creates="false"),
        "foreign": deploy("foreign/infra", "baseline", server=REMOTE),
        "defined": deploy("defined/infra", "baseline") | define("defined/infra"),
        "overruled": deploy("overruled/infra", "baseline") | deploy("overruled/web", "privileged"),
    }
    cases = restricted | unrestricted

    result = await plan(shop, cases, write_workloads(ON_HOST, *cases))

    assert [change["kind"] for change in result.changes] == ["Deployment"] * len(cases)
    assert list_refusals(result) == [f"fails Deployment/{name}/web" for name in sorted(restricted)]


async def test_a_stricter_level_refuses_unchanged_pods(shop: Shop) -> None:
    cases = {
        "local": write_workloads(ON_HOST, "local"),
        "remote": write_workloads(ON_HOST, "remote")
        | deploy("remote/web", server=REMOTE)
        | deploy("remote/infra", "privileged", server=REMOTE),
    }
    edits = deploy("local/infra", "baseline") | deploy("remote/infra", "baseline", server=REMOTE)

    result = await plan(shop, cases, edits)

    assert list_refusals(result) == ["fails Deployment/local/web", "fails Deployment/remote/web"]
    assert [change["kind"] for change in result.changes] == ["Application"] * 2


async def test_a_level_stays_until_it_is_overwritten(shop: Shop) -> None:
    cases = {name: deploy(f"{name}/web", "baseline") for name in ("overwritten", "removed")}
    edits = deploy("overwritten/web", "privileged") | deploy("removed/web")

    result = await plan(shop, cases, edits | write_workloads(ON_HOST, *cases))

    assert list_refusals(result) == ["fails Deployment/removed/web"]
    assert "deleted-scope" not in {finding["check"] for finding in result.findings}


async def test_an_invalid_level_is_refused(shop: Shop) -> None:
    result = await plan(shop, {"shop": {}}, deploy("shop/web", "baselin"))

    assert list_refusals(result) == ["fails Namespace/shop"]


@pytest.mark.parametrize(("level", "risk"), [("restricted", "review"), ("baseline", "routine")])
async def test_an_image_update_needs_review_if_it_cannot_roll_out(
    shop: Shop, level: str, risk: str
) -> None:
    edits = write_workloads(WEB.replace("1.0.0", "1.0.1"), "shop")

    result = await plan(shop, {"shop": deploy("shop/infra", level)}, edits)

    assert result.risk == risk
