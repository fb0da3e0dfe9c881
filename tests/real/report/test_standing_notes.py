"""Notes about the setup stay out of the comment, and are true where they remain."""

from typing import Any

import pytest

from tests.support.everyday.lists import write_inventory
from tests.support.everyday.manifests import config_map, workload, write
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.sources import BLUE, CHART, TEMPLATE

HELPER = """{{ define "unused" }}
{{ lookup "v1" "Secret" "a" "b" }} {{ .Capabilities.APIVersions.Has "cages.example.com/v1" }}
{{ end }}"""
APPLICATION = {
    "project": "default",
    "source": {"repoURL": URL, "path": "web"},
    "destination": {"name": "in-cluster"},
}


async def test_a_note_is_in_the_jobs_log_and_printed_on_request(shop: Shop) -> None:
    files = CHART | {"chart/templates/_helpers.tpl": HELPER} | write_inventory({"chart": ["prod"]})

    run = await shop.plan(files, {TEMPLATE: BLUE}, "--no-validate")

    assert "NOTE" not in run.comment
    assert "<details>" not in run.comment
    assert "`lookup`" in run.log
    assert "`lookup`" not in (await shop.plan_on_laptop("--no-validate")).log
    assert "`lookup`" in (await shop.plan_on_laptop("--no-validate", "--notes")).log


@pytest.mark.parametrize(("strategy", "is_manual"), [("AllAtOnce", True), ("RollingSync", False)])
async def test_only_a_manual_sync_gets_its_note(shop: Shop, strategy: str, is_manual: bool) -> None:
    spec: dict[str, Any] = {
        "generators": [{"list": {"elements": [{"name": "web"}]}}],
        "strategy": {"type": strategy},
        "template": {"metadata": {"name": "{{name}}"}, "spec": APPLICATION},
    }
    application_set = write("argoproj.io/v1alpha1", "ApplicationSet", "all", spec=spec)
    files = {"argocd/all.yaml": application_set, "web/a.yaml": workload("web")}

    run = await shop.plan(files, {"web/a.yaml": workload("web", replicas=2)}, "--no-validate")

    assert ("manual sync" in run.log) is ("manual sync" in run.text) is is_manual
    assert "manual sync" not in run.comment


async def test_an_assumption_that_raises_the_risk_stays(shop: Shop) -> None:
    kustomization = "resources: [a.yaml]\nsecretGenerator: [{name: web, envs: [.env]}]"
    files = {"web/kustomization.yaml": kustomization, "web/a.yaml": config_map("a")}
    files |= {".gitignore": ".env"} | write_inventory({"web": ["prod"]})

    run = await shop.plan(files, {"web/a.yaml": config_map("a", color="blue")}, "--no-validate")

    assert "**Note**: the file web/.env isn't in git" in run.comment
