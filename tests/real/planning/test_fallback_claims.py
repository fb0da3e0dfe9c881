"""A fallback render claims only what it has rendered."""

import pytest

from foretell.reasons import Reason
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.sources import CHART, TEMPLATE
from tests.support.kubernetes.gitops import DEPLOYMENT, manifest


@pytest.mark.parametrize(
    ("name", "text", "is_values"),
    [
        ("unittests/sharding_test.yaml", "suite: shards\ntemplates: [a.yaml]\ntests: []", False),
        ("extras/prod.yaml", '{\n  "suite": "shards"\n}', False),
        ("unittests/sharding_test.yaml", "shards: 2\nowner: me", True),
    ],
)
async def test_a_file_is_guessed_to_be_values_only_by_its_keys(
    shop: Shop, name: str, text: str, is_values: bool
) -> None:
    files = CHART | {TEMPLATE: CHART[TEMPLATE] + "\n# {{ .Values.shards }}"}

    result = await shop.plan(files, {f"chart/{name}": text}, "--no-validate")

    assert bool(result.changes) is is_values


@pytest.mark.parametrize("is_listed", [True, False])
async def test_a_failed_fallback_does_not_replace_the_cause(shop: Shop, is_listed: bool) -> None:
    source = {"repoURL": URL, "path": "web", "plugin": {"name": "generate"}}
    files = write_inventory({"argocd": ["prod"]} if is_listed else None) | {
        "argocd/web.yaml": manifest("Application", "web", source=source),
        "web/kustomization.yaml": "resources: [generated.yaml, web.yaml]",
        "web/web.yaml": DEPLOYMENT,
    }

    result = await shop.plan(files, {"web/web.yaml": DEPLOYMENT.replace("web:1", "web:2")})

    assert Reason.PLUGIN in result.reasons
    assert "with or without this change" not in result.comment


async def test_a_failed_download_is_reported_with_the_plugin(shop: Shop) -> None:
    source = {"repoURL": URL, "path": "db", "plugin": {"name": "generate"}}
    kustomization = "helmCharts: [{name: db, repo: 'https://charts.invalid', version: 1.0.0}]"
    files = {
        "argocd/db.yaml": manifest("Application", "db", source=source),
        "db/kustomization.yaml": kustomization,
    }

    result = await shop.plan(files, {"db/kustomization.yaml": kustomization.replace("1.0", "1.1")})

    assert Reason.NOT_FETCHED in result.reasons
    assert "plug-in generate" in result.comment


async def test_a_chart_that_cannot_be_downloaded_is_not_said_to_show_no_change(shop: Shop) -> None:
    chart = "{name: db, repo: 'https://charts.invalid', version: 1.0.0, valuesFile: values.yaml}"
    files = write_inventory({"chart": ["prod"]}) | {
        "db/kustomization.yaml": f"resources: [web.yaml]\nhelmCharts: [{chart}]",
        "db/values.yaml": "size: 1",
        "db/web.yaml": DEPLOYMENT,
    }

    result = await shop.plan(CHART | files, {"db/values.yaml": "size: 2"}, "--no-validate")

    assert result.uncovered_paths == ["db/values.yaml"]
    assert "shows no change" not in result.comment
