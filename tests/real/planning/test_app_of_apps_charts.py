"""A listed chart with Argo CD objects is followed, and rules treat it like any other chart."""

from typing import Any

import pytest

from tests.support.everyday.lists import freeze, list_changes, write_inventory
from tests.support.everyday.manifests import config_map, write
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.sources import BLUE, CHART, TEMPLATE
from tests.support.helm.remote import pack_chart

WEB = {"web/web.yaml": config_map("web")}
CANARY = "Xk29fQ7mLp04ZtRw"


def make_policy(rule: str) -> dict[str, Any]:
    rego = f"package shop\n{rule}"
    return {"name": "shop", "rules": [{"planValidationOpa": {"name": "shop", "rego": rego}}]}


def write_application(**source: Any) -> str:
    spec = {"source": {"repoURL": URL, "path": "web", **source}}
    return write("argoproj.io/v1alpha1", "Application", "web", spec=spec)


POLICY = make_policy('deny contains "no extras" if input.values.proposed[_].extra')
UNUSED = {"chart/templates/app.yaml": "{{ if false }}\n" + write_application() + "{{ end }}"}
APPLICATION = {"chart/templates/app.yaml": write_application()}


@pytest.mark.parametrize("in_base", [{}, APPLICATION], ids=["new", "merged"])
async def test_a_rule_gets_the_values(shop: Shop, in_base: dict[str, str]) -> None:
    files = CHART | WEB | in_base | write_inventory({"chart": ["prod"]}, POLICY)
    files[TEMPLATE] = config_map("flags", color="{{ .Values.extra }}")
    run = await shop.plan(
        files, APPLICATION | {"chart/values.yaml": "extra: true"}, "--no-validate"
    )
    assert run.risk == "blocked"
    assert "no extras" in run.comment


async def test_a_rule_gets_a_value_that_only_changes_an_application(shop: Shop) -> None:
    files = CHART | WEB | write_inventory({"chart": ["prod"]}, POLICY)
    files[TEMPLATE] = "{{ if .Values.extra }}\n" + write_application() + "{{ end }}"
    run = await shop.plan(files, {"chart/values.yaml": "extra: true"}, "--no-validate")
    assert "no extras" in run.comment


async def test_becoming_an_app_of_apps_does_not_evade_a_rule_for_helm(shop: Shop) -> None:
    policy = make_policy('deny contains "no charts" if input.agent_type == "helm"')
    files = CHART | write_inventory({"chart": ["prod"]}, policy)
    run = await shop.plan(files, UNUSED | {TEMPLATE: BLUE}, "--no-validate")
    assert "no charts" in run.comment


@pytest.mark.parametrize("pattern", ["agent:helm", "*"])
async def test_the_overrides_of_a_chart_still_apply(shop: Shop, pattern: str) -> None:
    overrides = {pattern: {"jobAgentConfig": {"values": {"extra": True}}}}
    files = CHART | UNUSED | write_inventory({"chart": ["prod"]}, overrides=overrides)
    edit = {"chart/templates/b.yaml": "{{ if .Values.extra }}\n" + config_map("b") + "{{ end }}"}
    run = await shop.plan(files, edit, "--no-validate")
    assert list_changes(run) == {"prod: add ConfigMap/b"}


@pytest.mark.parametrize(
    "template",
    [
        "{{ if .Release.IsInstall }}\n" + config_map("once") + "{{ end }}",
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: a, annotations: {helm.sh/hook: test}}}",
    ],
    ids=["install", "test"],
)
@pytest.mark.parametrize("application", [{}, APPLICATION], ids=["plain", "app of apps"])
async def test_a_rule_gets_the_objects_that_an_upgrade_lacks(
    shop: Shop, template: str, application: dict[str, str]
) -> None:
    files = CHART | WEB | application | write_inventory({"chart": ["prod"]}, freeze())
    run = await shop.plan(files, {"chart/templates/b.yaml": template}, "--no-validate")
    assert run.risk == "blocked"


@pytest.mark.parametrize("edited", ["motto", "color"])
@pytest.mark.parametrize("use", ["{{ .Values.a }}", "{{ sha1sum .Values.a }}", "{{ fail `no` }}"])
async def test_the_values_hide_the_secrets_of_an_application(
    shop: Shop, edited: str, use: str
) -> None:
    files = (
        CHART
        | write_inventory({"chart": ["prod"]})
        | {
            "chart/values.yaml": f"motto: {CANARY}\ncolor: red",
            "chart/templates/app.yaml": write_application(
                helm={"values": "a: {{ .Values.motto }}"}
            ),
            TEMPLATE: config_map("flags", color="{{ .Values.color }}"),
            "web/Chart.yaml": CHART["chart/Chart.yaml"],
            "web/templates/a.yaml": write("v1", "Secret", "db", stringData={"a": use}),
        }
    )
    values = files["chart/values.yaml"].replace(f"{edited}: ", f"{edited}: q7")
    run = await shop.plan(files, {"chart/values.yaml": values}, "--no-validate")
    assert run.changes
    assert CANARY not in run.text


async def test_an_application_in_a_packed_dependency_is_followed(shop: Shop) -> None:
    archive = pack_chart(shop.directory, write_application(repoURL="{{ .Values.repoURL }}"))
    dependencies = shop.directory / "shop/chart/charts"
    dependencies.mkdir(parents=True)
    archive.rename(dependencies / archive.name)
    files = CHART | WEB | write_inventory({"chart": ["prod"], "web": ["staging"]})
    files["chart/values.yaml"] = f"web: {{repoURL: '{URL}'}}"
    files["chart/Chart.yaml"] += "\ndependencies: [{name: web, version: 1.2.3}]"
    files[TEMPLATE] = config_map("flags")

    run = await shop.plan(files, {"web/web.yaml": config_map("web", color="blue")}, "--no-validate")

    assert "prod: modify ConfigMap/web" in list_changes(run)


@pytest.mark.parametrize("paths", [None, {"chart": ["prod"], "web": ["staging"]}])
async def test_the_templates_of_a_packed_dependency_are_searched(shop: Shop, paths: Any) -> None:
    archive = pack_chart(shop.directory, write_application(path="{{ .Values.path }}"))
    dependencies = shop.directory / "shop/chart/charts"
    dependencies.mkdir(parents=True)
    archive.rename(dependencies / archive.name)
    files = CHART | WEB | write_inventory(paths) | {"api/api.yaml": config_map("api")}
    files["chart/values.yaml"] = "web: {path: web}"
    files[TEMPLATE] = config_map("flags")

    run = await shop.plan(files, {"chart/values.yaml": "web: {path: api}"}, "--no-validate")

    assert ("add", "api") in {(change["action"], change["name"]) for change in run.changes}


async def test_the_values_of_a_disabled_application_are_not_shown(shop: Shop) -> None:
    policy = make_policy('warn contains sprintf("it has %v", [input.values.proposed])')
    files = CHART | UNUSED | write_inventory({"chart": ["prod"]}, policy)
    edits = {"chart/values.yaml": f"motto: {CANARY}", TEMPLATE: BLUE}
    run = await shop.plan(files, edits, "--no-validate")
    assert "it has" in run.comment
    assert CANARY not in run.text
