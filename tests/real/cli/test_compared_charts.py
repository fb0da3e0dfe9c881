"""`foretell compare` and `foretell versions` with the real helm and kustomize."""

import json
from typing import Any

from foretell.cli.app import run
from tests.support.everyday.plans import Shop
from tests.support.git import Files
from tests.support.kubernetes.findings import join, make, workload

CHART = {"web/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0\n"}
LIST = "discovery: {apps: {paths: {%s: [staging, prod]}}}"


def run_json(shop: Shop, *arguments: str) -> Any:
    assert run([*arguments, "-o", "json"]) == 0
    return json.loads(shop.capsys.readouterr().out)


def test_random_values_and_those_from_ci_never_count_as_equal(shop: Shop) -> None:
    secret = make("v1/Secret", "db", stringData={"url": "db://{{ randAlphaNum 16 }}@host x"})
    web = workload(container={"image": "web:{{ .Values.tag }}"})
    step = {"run": "helm upgrade --install web ./web --set tag=$TAG"}
    files = {
        **CHART,
        "foretell.yaml": LIST % "web",
        "web/values.yaml": "tag: v1",
        "web/templates/all.yaml": join([secret, web]),
        ".github/workflows/deploy.yml": json.dumps({"jobs": {"deploy": {"steps": [step]}}}),
    }
    shop.propose(files, {})

    document = run_json(shop, "compare", "staging", "prod")
    assert document["hasDifferences"] is None
    assert document["unknownValues"] == ["Secret/default/db: data.url", "web: your CI sets tag"]
    assert document["versions"][0]["unknownIn"] == ["staging", "prod"]


def test_a_dependency_that_cannot_be_downloaded_has_its_version(shop: Shop) -> None:
    dependency = {"name": "redis", "version": "2.1.0", "repository": "http://127.0.0.1:1"}
    chart = f"{CHART['web/Chart.yaml']}dependencies: [{json.dumps(dependency)}]"
    shop.propose({"foretell.yaml": LIST % "web", "web/Chart.yaml": chart}, {})

    document = run_json(shop, "versions")
    (row,) = document["versions"]
    assert (row["name"], row["environments"]["prod"][0]["version"]) == ("redis", "2.1.0")
    assert len(document["problems"]) == 2


def test_generated_names_follow_their_content(shop: Shop) -> None:
    web = workload(container={"envFrom": [{"configMapRef": {"name": "web"}}]})
    files: Files = {
        "web/base/kustomization.yaml": "resources: [a.yaml]",
        "web/base/a.yaml": join([web]),
    }
    for name in ("staging", "prod"):
        generator = {"name": "web", "literals": [f"STAGE={name}"]}
        overlay = {
            "resources": ["../../base"],
            "nameSuffix": f"-{name}",
            "configMapGenerator": [generator],
        }
        files = {**files, f"web/overlays/{name}/kustomization.yaml": json.dumps(overlay)}
    shop.propose(files, {})

    document = run_json(shop, "compare", "staging", "prod")
    assert (document["hasDifferences"], document["hidden"]) == (False, 4)
