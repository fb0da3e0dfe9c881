"""A chart without a deployer is planned with guessed values, which limits what a plan proves."""

import pytest

from tests.support.everyday.plans import Shop

TEMPLATE = "chart/templates/web.yaml"
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata:\n  color: red\n"
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
    "chart/values.yaml": "{lit: true, dark: false, small: a, large: b}",
}


async def test_an_app_version_is_not_a_value(shop: Shop) -> None:
    edit = {"chart/Chart.yaml": CHART["chart/Chart.yaml"] + "\nappVersion: 2.0.0"}

    result = await shop.plan(CHART | {TEMPLATE: CONFIG_MAP}, edit)

    assert "Helm values change" not in result.messages


async def test_declaring_no_values_files_resolves_the_warning(shop: Shop) -> None:
    old = CONFIG_MAP + "{{ if .Values.dark }}\n  size: small\n{{ end }}"
    settings = "discovery: {apps: {paths: {chart: {environments: [default], valuesFiles: []}}}}"
    files = CHART | {TEMPLATE: old, "foretell.yaml": settings}

    result = await shop.plan(files, {TEMPLATE: old.replace("small", "large")})

    assert result.code == 0
    assert result.risk != "unknown"


@pytest.mark.parametrize("file", ["values.yaml", "values-prod.yaml"])
async def test_code_that_a_values_file_turns_on_is_shown(shop: Shop, file: str) -> None:
    old = CONFIG_MAP + "{{ if .Values.dark }}\n  size: small\n{{ end }}"
    new = old.replace("red", "blue").replace("small", "large")
    files = CHART | {TEMPLATE: old, f"chart/{file}": "dark: true"}

    result = await shop.plan(files, {TEMPLATE: new})

    assert result.risk == "review"


READS_VALUE = CHART | {TEMPLATE: CONFIG_MAP + "  size: {{ .Values.small }}"}


async def test_data_files_and_compose_files_are_not_values(shop: Shop) -> None:
    data = ["chart/files/tool/settings.yaml", "chart/files/prod.yaml"]
    edits = dict.fromkeys(data, "small: d")
    edits["chart/docker-compose.yml"] = "services: {web: {image: web}}"

    result = await shop.plan(READS_VALUE | dict.fromkeys(data, "small: c"), edits)

    assert not result.changes
    assert set(data) <= set(result.uncovered_paths)
    assert "Not covered" in result.comment


@pytest.mark.parametrize("path", ["chart/files/values-prod.yaml", "chart/settings.yaml"])
async def test_other_files_with_the_keys_of_a_chart_are_values(shop: Shop, path: str) -> None:
    result = await shop.plan(READS_VALUE | {path: "small: c"}, {path: "small: d"})

    assert result.changes
