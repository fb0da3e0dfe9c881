"""The estimate of an ApplicationSet's paths uses only parameters that are certainly literal."""

from typing import Any

import pytest

from foretell.kubernetes.argocd.application_sets.known_parameters import fill_known_parameters

CLUSTERS = {"clusters": {"values": {"root": "apps"}}}


@pytest.mark.parametrize(
    ("other", "roots"),
    [
        ({"list": {"elements": [{"name": "eu"}]}}, ["apps"]),
        ({"list": {"elements": [{"values.root": "jobs"}]}}, ["apps", "jobs"]),
        ({"list": {"elements": [{"{{key}}": "jobs"}]}}, ["{{values.root}}"]),
        ({"list": {"elementsYaml": "{{ .teams }}"}}, ["{{values.root}}"]),
        ({"clusters": {"values": {"root": "{{name}}"}}}, ["{{values.root}}"]),
        ({"clusters": {"template": {"spec": {}}}}, ["{{values.root}}"]),
        ({"git": {"files": [{"path": "*.json"}]}}, ["{{values.root}}"]),
    ],
)
def test_any_generator_may_set_a_parameter(other: dict[str, Any], roots: list[str]) -> None:
    spec = {"generators": [{"merge": {"generators": [CLUSTERS, other]}}]}
    paths = fill_known_parameters(spec, "{{values.root}}/{{name}}")
    assert paths == [root + "/{{name}}" for root in roots]


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("{{ .values.root | upper }}", {}),
        ("{{ with .other }}{{ .values.root }}{{ end }}", {}),
        ("{{ .values.root }}/{{ .name }}/../../common.yaml", {}),
        ("{{ .values.root }}", {"templatePatch": "spec: {}"}),
        ("{{ .values.root }}", {"goTemplateOptions": ["missingkey=zero"]}),
    ],
)
def test_a_path_that_may_lead_elsewhere_stays_a_template(path: str, fields: dict[str, Any]) -> None:
    assert fill_known_parameters({"generators": [CLUSTERS], **fields}, path) == [path]


def test_a_pull_request_computes_only_its_own_parameters() -> None:
    listed = {"list": {"elements": [{"root": "apps", "branch": "main"}]}}
    spec = {"generators": [{"matrix": {"generators": [listed, {"pullRequest": {}}]}}]}
    assert fill_known_parameters(spec, "{{.root}}/{{.branch}}") == ["apps/{{.branch}}"]
