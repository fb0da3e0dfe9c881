"""The config of the agent `helm`, and messages of the tool."""

from typing import Any

import pytest

from foretell.kubernetes.helm.client import format_helm_error
from foretell.kubernetes.helm.config import CONFIG, make_chart_reference
from foretell.system.isolation.process import CompletedProcess


@pytest.mark.parametrize(
    "config",
    [
        {},
        {"chart": "{{ variables.chart }}", "apiVersions": ["{{ x }}"], "values": {"a": [1, None]}},
        {"releaseName": "web-{{ environment.name }}", "kubeconfig": {"env": "KUBECONFIG_TEXT"}},
        {"kubeconfig": "{{ resource.config.kubeconfig }}", "timeout": "90s"},
    ],
)
def test_templates_and_references_are_allowed_in_a_config(config: dict[str, Any]) -> None:
    assert CONFIG.find_errors(config, partial=True) == []


def test_a_config_needs_a_chart_or_a_template_for_it() -> None:
    (missing,) = CONFIG.find_errors({}, partial=False)
    assert missing.field == "chart"
    assert CONFIG.find_errors({"chart": "{{ variables.chart }}"}, partial=False) == []


@pytest.mark.parametrize(
    ("config", "field"),
    [
        ({"kubeVersion": 1.3}, "kubeVersion"),
        ({"valuesFiles": "one.yaml"}, "valuesFiles"),
        ({"values": ["a"]}, "values"),
        ({"repoUrl": "x"}, "repoUrl"),
        ({"revision": "--upload-pack=x"}, "revision"),
        ({"kubeconfig": "apiVersion: v1"}, "kubeconfig"),
        ({"timeout": 60}, "timeout"),
    ],
)
def test_a_wrong_key_is_named(config: dict[str, Any], field: str) -> None:
    (error,) = CONFIG.find_errors(config, partial=True)
    assert error.field == field


@pytest.mark.parametrize(
    ("config", "expected_name"),
    [
        ({"chart": "charts/web"}, None),
        ({"chart": "charts/web", "repoURL": "https://git.example/x"}, None),
        ({"chart": "web", "repoURL": "https://git.example/x.git"}, None),
        ({"chart": "./web", "repoURL": "https://git.example/x"}, None),
        ({"chart": "web", "repoURL": "git@git.example:x"}, None),
        ({"chart": "web", "repoURL": "https://u:p@charts.example/x"}, "web (latest) of "),
        ({"chart": "oci://r.example/web", "revision": "1.0"}, "oci://r.example/web 1.0"),
        ({"chart": "web", "repoURL": "oci://r.example/charts/"}, "oci://r.example/charts/web"),
    ],
)
def test_a_chart_is_a_reference_or_a_path(
    config: dict[str, Any], expected_name: str | None
) -> None:
    chart = make_chart_reference(CONFIG.read(config))
    assert (chart is None) == (expected_name is None)
    if chart is not None and expected_name is not None:
        assert chart.name.startswith(expected_name)
        assert "u:p" not in chart.name


def test_an_unknown_key_with_a_template_is_found() -> None:
    config = {"chart": "{{ version.tag }}", "chrt": "{{ version.tag }}"}
    (error,) = CONFIG.find_errors(config, partial=False)
    assert error.field == "chrt"
    assert "unknown key" in error.message


def test_a_reference_or_template_may_stand_for_any_value() -> None:
    config = {"chart": "{{ a }}", "values": "{{ b }}", "apiVersions": ["{{ c }}", "v1"]}
    assert CONFIG.find_errors({**config, "kubeconfig": {"env": "K"}}, partial=False) == []


def test_hints_about_helms_own_options_are_removed() -> None:
    stderr = b"Error: nil pointer\n\nUse --debug flag to render out invalid YAML\n"
    assert format_helm_error(CompletedProcess(1, b"", stderr, 0.1)) == "Error: nil pointer"


def test_too_many_api_versions_are_one_error() -> None:
    (error,) = CONFIG.find_errors({"chart": ".", "apiVersions": ["!"] * 10_001}, partial=False)
    assert error.field == "apiVersions"
