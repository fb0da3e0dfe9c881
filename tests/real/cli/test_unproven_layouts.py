"""Discovery's guesses about a layout choose what to plan, but never prove "No changes"."""

import pytest

from tests.ci_jobs import Edits
from tests.everyday.plans import Run, Shop
from tests.everyday.server import plan_in_both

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
TEMPLATE = "chart/templates/web.yaml"
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
    "chart/values.yaml": "tag: '1'",
    "chart/values-staging.yaml": "{tag: next, db: {host: a}, debug: true}",
    TEMPLATE: DEPLOYMENT.replace("web:1", "web:{{ .Values.tag }}"),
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


async def test_production_may_use_the_defaults_of_a_chart(shop: Shop) -> None:
    result = await plan(shop, CHART, {"chart/values.yaml": "tag: '2'"})

    assert result.plans[0]["headline"] == "web 1 → 2 on defaults"


@pytest.mark.parametrize(
    "line",
    [
        "{{ if not .Values.db }}{{ fail `choose an environment` }}{{ end }}",
        "{{ if .Values.debug }}{{ .Values.db.host | trunc 0 }}{{ end }}",
        "# {{ required `choose an environment` .Values.debug }}",
    ],
    ids=["defaults fail", "defaults render", "defaults need a placeholder"],
)
async def test_unused_defaults_add_no_error_or_unknown(
    shop: Shop, database: str, line: str
) -> None:
    template = f"{CHART[TEMPLATE]}{line}\n{{{{ if .Values.db }}}}\n  paused: false\n{{{{ end }}}}"
    branches = shop.propose(
        CHART | {TEMPLATE: template}, {TEMPLATE: template.replace("false", "true")}
    )

    result = await plan_in_both(shop, database, branches)

    assert (result.code, result.risk) == (0, "review")
    assert [target["environmentName"] for target in result.targets] == ["staging"]


async def test_breaking_defaults_that_rendered_is_an_error(shop: Shop) -> None:
    result = await plan(shop, CHART, {TEMPLATE: CHART[TEMPLATE] + "# {{ .Values.db.host }}"})

    assert result.plans[0]["headline"] == "web can't be rendered on defaults"
