"""The labels in Argo CD's `managedNamespaceMetadata` count like those of a Namespace manifest."""

from typing import Any

import pytest

from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import manifest

WEB_FILE = "web/web.yaml"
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
ON_HOST = {WEB_FILE: WEB.replace("{cont", "{hostNetwork: true, cont")}
NAMESPACE = manifest("Namespace", "shop")
LOCAL = "https://kubernetes.default.svc"
REMOTE = "https://prod.example.com"

pytestmark = pytest.mark.usefixtures("with_validation")


def make_spec(
    path: str,
    level: str | None,
    server: str = LOCAL,
    creates: str = "true",
    namespace: str = "shop",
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


def deploy(name: str, level: str | None = None, **options: str) -> dict[str, str]:
    return {f"apps/{name}.yaml": manifest("Application", name, **make_spec(name, level, **options))}


def generate(name: str, level: str) -> dict[str, str]:
    generators = [{"list": {"elements": [{"level": level}]}}]
    template = {"metadata": {"name": name}, "spec": make_spec(name, "{{level}}")}
    text = manifest("ApplicationSet", name, generators=generators, template=template)
    return {f"apps/{name}.yaml": text}


async def plan(shop: Shop, files: dict[str, str], edits: dict[str, str]) -> Run:
    """Plan an app of apps, with and without `--all`."""
    root = manifest("Application", "root", **make_spec("apps", None, namespace="argocd"))
    common = {"root.yaml": root, WEB_FILE: WEB, "infra/flags.yaml": manifest("ConfigMap", "flags")}
    shop.propose(common | deploy("web") | deploy("infra") | files, edits)

    result = await shop.plan_on_laptop()
    assert result.changes
    assert result.findings == (await shop.plan_on_laptop("--all")).findings
    return result


def list_refusals(result: Run) -> list[str]:
    return [item["severity"] for item in result.findings if item["check"].startswith("refused")]


RESTRICTED = {
    "own application": deploy("web", "baseline"),
    "another application": deploy("infra", "baseline"),
    "ApplicationSet": generate("infra", "baseline"),
    "remote": deploy("infra", "baseline", server=REMOTE) | deploy("web", server=REMOTE),
    "manifest elsewhere": deploy("web", "baseline") | {"infra/shop.yaml": NAMESPACE},
}
UNRESTRICTED = {
    "not created": deploy("web", "baseline", creates="false"),
    "another cluster": deploy("infra", "baseline", server=REMOTE),
    "own manifest": deploy("infra", "baseline") | {"infra/shop.yaml": NAMESPACE},
    "synced last": deploy("infra", "baseline") | deploy("web", "privileged"),
}


@pytest.mark.parametrize("case", RESTRICTED | UNRESTRICTED)
async def test_the_managed_level_decides_about_new_pods(shop: Shop, case: str) -> None:
    result = await plan(shop, (RESTRICTED | UNRESTRICTED)[case], ON_HOST)

    assert list_refusals(result) == (["fails"] if case in RESTRICTED else [])


@pytest.mark.parametrize(("server", "old_level"), [(LOCAL, None), (REMOTE, "privileged")])
async def test_a_stricter_level_refuses_unchanged_pods(
    shop: Shop, server: str, old_level: str | None
) -> None:
    files = ON_HOST | deploy("web", server=server) | deploy("infra", old_level, server=server)

    result = await plan(shop, files, deploy("infra", "baseline", server=server))

    assert list_refusals(result) == ["fails"]
    assert [change["kind"] for change in result.changes] == ["Application"]


@pytest.mark.parametrize(("level", "refusals"), [("privileged", []), (None, ["fails"])])
async def test_a_level_stays_until_it_is_overwritten(
    shop: Shop, level: str | None, refusals: list[str]
) -> None:
    result = await plan(shop, deploy("web", "baseline"), deploy("web", level) | ON_HOST)

    assert list_refusals(result) == refusals
    assert "deleted-scope" not in {finding["check"] for finding in result.findings}


async def test_an_invalid_level_is_refused(shop: Shop) -> None:
    result = await plan(shop, {}, deploy("web", "baselin"))

    assert list_refusals(result) == ["fails"]


@pytest.mark.parametrize(("level", "risk"), [("restricted", "review"), ("baseline", "routine")])
async def test_an_image_update_needs_review_if_it_cannot_roll_out(
    shop: Shop, level: str, risk: str
) -> None:
    result = await plan(shop, deploy("infra", level), {WEB_FILE: WEB.replace("1.0.0", "1.0.1")})

    assert result.risk == risk
