"""An Application's unreachable chart matters only if the change can affect that chart's objects."""

import pytest

from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import DEPLOYMENT, manifest


def make_application(version: str = "1.0.0") -> dict[str, str]:
    chart = {"repoURL": "https://charts.invalid", "chart": "db", "targetRevision": version}
    sources = [
        {"repoURL": URL, "path": "first"},
        {**chart, "helm": {"valueFiles": ["$git/db.yaml"]}},
        {"repoURL": URL, "path": "last", "ref": "git"},
    ]
    application = manifest("Application", "web", sources=sources, destination={"namespace": "a"})
    return {"clusters/prod/web.yaml": application}


ONE, TWO = manifest("ConfigMap", "one"), manifest("ConfigMap", "two")
FILES = make_application() | {
    "db.yaml": "size: 1",
    "first/config.yaml": ONE,
    "last/config.yaml": TWO,
    "last/web.yaml": DEPLOYMENT,
}
BUMP = {"last/web.yaml": DEPLOYMENT.replace("web:1", "web:2")}


async def test_an_unchanged_chart_is_preexisting(shop: Shop) -> None:
    result = await shop.plan(FILES, BUMP, "--no-validate")

    assert result.risk != "unknown"
    assert "web:2" in result.comment


@pytest.mark.parametrize(
    "edits",
    [
        {"db.yaml": "size: 2"},
        make_application("2.0.0"),
        {"last/config.yaml": ""},
        {"last/config.yaml": ONE, "first/config.yaml": TWO},
    ],
    ids=["values", "version", "removed override", "moved override"],
)
async def test_a_chart_that_may_be_affected_is_unknown(shop: Shop, edits: dict[str, str]) -> None:
    result = await shop.plan(FILES, BUMP | edits, "--no-validate")

    assert result.risk == "unknown"
