"""A wrong entry of `discovery.apps` is a problem of the change that adds it."""

from typing import Any

import pytest

from tests.support.discovery import Discover
from tests.support.everyday.lists import write_deployment, write_inventory

CHART = "{apiVersion: v2, name: service, version: 1.0.0}"
FILES = {
    "chart/Chart.yaml": CHART,
    "chart/templates/web.yaml": write_deployment(),
    "copy/Chart.yaml": CHART,
    "deploy/helmfile.yaml": "releases: [{name: web, chart: ../chart}]",
    "k8s/web.yaml": write_deployment(),
    **write_inventory({"k8s": ["prod"]}),
}
IN_PROD = {"environments": ["prod"]}
TWO: dict[str, Any] = {"a": {}, "b": {}}


def describe_problems(discover: Discover, paths: dict[str, Any]) -> str:
    return "\n".join(discover(FILES, write_inventory(paths)).list_review.problems.new)


@pytest.mark.parametrize(
    ("paths", "message"),
    [
        ({"chart": {"name": "a", "releases": TWO}}, "remove `name`"),
        ({"chart": {"releases": {}}}, "has no release"),
        ({"chart": {"releases": None}}, "has no release"),
        ({"chart": {"releases": TWO}}, "`a` of the entry `chart` has no `environments`"),
        ({"chart": {"releases": {"My_App": {}}}}, "expected one like `my-app`"),
        ({"k8s": {**IN_PROD, "releases": {"a": {}}}}, "only a chart takes"),
        (
            {"chart": {**IN_PROD, "releaseName": "x", "releases": TWO}},
            "`a` of the entry `chart` and the release `b` of the entry `chart` both install `x`",
        ),
        (
            {"chart": {**IN_PROD, "releases": {"service": {}}}, "copy": ["prod"]},
            "`service` of the entry `chart` and the entry `copy` both install `service`",
        ),
    ],
)
def test_wrong_releases(discover: Discover, paths: dict[str, Any], message: str) -> None:
    assert message in describe_problems(discover, paths)


@pytest.mark.parametrize(
    "variables",
    [
        {"LD_PRELOAD": "a"},
        {"HELMFILE_ENVIRONMENT": "a"},
        {"PATH": "."},
        {"KUBECONFIG": "a"},
        {"A=B": ""},
        {"env": "A"},
        {"HOST": "ref+vault://db#/host"},
    ],
)
def test_a_variable_of_the_tools_or_a_secret_is_refused(
    discover: Discover, variables: dict[str, str]
) -> None:
    paths = {"deploy/helmfile.yaml": {**IN_PROD, "environmentVariables": variables}}
    assert "`environmentVariables`" in describe_problems(discover, paths)
