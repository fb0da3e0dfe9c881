"""Discovery's guesses about a layout choose what to plan, but never prove "No changes"."""

from tests.ci_jobs import Edits
from tests.everyday.plans import Run, Shop

DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1"}]}
"""
BASE = {
    "deploy/base/kustomization.yaml": "resources: [web.yaml]",
    "deploy/base/web.yaml": DEPLOYMENT,
}


def overlay(name: str, base: str, replicas: int) -> dict[str, str]:
    text = f"resources: [../{base}]\nreplicas: [{{name: web, count: {replicas}}}]"
    return {f"deploy/{name}/kustomization.yaml": text}


async def plan(shop: Shop, files: Edits, edits: Edits) -> Run:
    return await shop.plan_pull_request(shop.propose(files, edits), "--no-validate")


async def test_production_is_planned_although_staging_includes_it(shop: Shop) -> None:
    files = BASE | overlay("production", "base", 6) | overlay("staging", "production", 1)

    result = await plan(shop, files, overlay("production", "base", 0))

    assert result.plans[0]["headline"].endswith("replicas 6 → 0 on production")


async def test_a_declared_directory_covers_its_vendor_directory(shop: Shop) -> None:
    files = {
        "inventory.yaml": "discovery: {apps: {paths: {k8s: [prod]}}}",
        "k8s/web.yaml": DEPLOYMENT,
        "k8s/vendor/db.yaml": DEPLOYMENT.replace("web", "db"),
    }
    edits = {"k8s/vendor/db.yaml": files["k8s/vendor/db.yaml"].replace("2", "0")}

    result = await plan(shop, files, edits)

    assert [change["name"] for change in result.changes] == ["db"]
    assert [target["assumptions"] for target in result.targets] == [[]]
