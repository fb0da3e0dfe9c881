"""Queries and files inside objects."""

import json

import pytest

from foretell.kubernetes.diff.identity import KubeObject
from tests.unit.kubernetes.findings.objects import find, make, summarize

BROKEN = "sum(rate by (pod) (errors[1m]))"


def rules(query: str, type_: str = "monitoring.coreos.com/v1/PrometheusRule") -> KubeObject:
    rule = {"alert": "Down", "expr": query, "annotations": {"summary": "{{ $labels.pod }}"}}
    return make(type_, "alerts", spec={"groups": [{"name": "api", "rules": [rule]}]})


def config(name: str, text: str) -> KubeObject:
    return make("v1/ConfigMap", "settings", data={name: text})


@pytest.mark.parametrize(
    ("query", "severity"),
    [
        (BROKEN, "breaks"),
        ('up{job="api" == 0', "breaks"),
        ('up{job=~"a|(b"}', "breaks"),
        ("rat(errors[1m])", "note"),
        (r'up{job=~"[\\w-.]+", pod=~`\d+`} > 1_000', ""),
        ("errors > ${LIMIT}", ""),
        ('rate({app="api"} |= "error" [1m])', ""),
        ("errors default 0", ""),
    ],
)
def test_query(query: str, severity: str) -> None:
    expected = [f"{severity} invalid-query"] if severity else []
    assert summarize(find([rules("up == 0")], [rules(query)])) == expected


def test_only_new_errors_of_promql_count() -> None:
    assert not find([rules(BROKEN)], [rules(f"{BROKEN} > 1")])
    assert not find([], [rules(BROKEN, "operator.victoriametrics.com/v1beta1/VMRule")])


def test_rules_in_a_config_map() -> None:
    text = f"groups: [{{rules: [{{alert: Down, expr: {json.dumps(BROKEN)}}}]}}]"
    assert summarize(find([], [config("rules.yml", text)])) == ["note invalid-query"]
