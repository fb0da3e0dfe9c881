"""Queries and files inside objects."""

import json

import pytest

from foretell.kubernetes.objects.identity import KubeObject
from tests.support.canary import assert_absent
from tests.support.kubernetes.findings import find, make, summarize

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
        ("rate(sum(errors)[1m])", "note"),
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


@pytest.mark.parametrize(
    ("name", "before", "after", "severity"),
    [
        ("app.yaml", "a: 1\n", "a: 1\n b: 2\n", "breaks"),
        ("app.yaml", "a: &x 1\nb: *x\n", "a: 1\nb: *x\n", "breaks"),
        ("app.toml", "a = 1\n", "a = on\n", "breaks"),
        ("app.json", "[1]", "[1,]", "note"),
        ("settings", '{"a": 1}', '{"a": 1', "note"),
        ("app.py", "a = 1\n", "if a\n", "note"),
        ("app.yaml", "a: 1\n", "a: !include b.yaml\n", ""),
        ("app.yaml", "a: 1\n", "{% if b %}\na: {{ b }}-c\n{% endif %}\n", ""),
        ("app.toml", "a = 1\n", "a = $PORT\n", ""),
        ("app.json", "{a: 1}", "{a: 2}", ""),
        ("app.conf", "a: 1\n", "a: [\n", ""),
    ],
)
def test_file(name: str, before: str, after: str, severity: str) -> None:
    expected = [f"{severity} invalid-file"] if severity else []
    assert summarize(find([config(name, before)], [config(name, after)])) == expected


def test_an_invalid_file_is_not_quoted() -> None:
    (finding,) = find([config("a.yml", "a: 1")], [config("a.yml", "a: 1\nb: *canary-7Qx2v9")])
    assert finding.message.endswith("at its line 2")
    assert_absent("canary-7Qx2v9", finding.message)


def test_repeated_key_in_inline_values() -> None:
    before, after = (
        make("argoproj.io/v1alpha1/Application", "a", spec={"source": {"helm": {"values": text}}})
        for text in ("a: 1\n", "a: 1\na: 2\n")
    )
    assert summarize(find([before], [after])) == ["note repeated-key"]


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("size=1024", "size=2.097152e+06", ["note large-number"]),
        ("size=1e+06", "size=1e+06 -v", []),
        ("", "rate=1.2345678e+06", []),
        ("", "expr: bytes > 1e+06", []),
    ],
)
def test_large_number(before: str, after: str, expected: list[str]) -> None:
    assert summarize(find([config("flags", before)], [config("flags", after)])) == expected


def test_a_query_error_has_no_altered_copy_of_a_secret() -> None:
    secret = make("v1/Secret", "db", stringData={"password": "hunter12_34SecretXy"})
    rule = {"alert": "Down", "expr": 'up{a=~"(hunter12_34SecretXy"}'}
    rules = make(
        "monitoring.coreos.com/v1/PrometheusRule", "a", spec={"groups": [{"rules": [rule]}]}
    )
    (finding,) = find([secret], [secret, rules])
    assert "SecretXy" not in finding.message


@pytest.mark.parametrize(("key", "is_shown"), [("password", False), ("flags", True)])
def test_a_large_number_inside_a_secret_is_masked(key: str, is_shown: bool) -> None:
    (finding,) = find([], [config(key, "pw-1.2345678e+07")])
    assert ("2345678" in finding.message) is is_shown


def test_a_secret_in_a_query_does_not_change_the_reported_error() -> None:
    secret = make("v1/Secret", "db", stringData={"password": "shop-prod-db1"})
    rule = {"alert": "Down", "expr": 'sum(up{db=~"shop-prod-db1"}) + rate(x)'}
    rules = make(
        "monitoring.coreos.com/v1/PrometheusRule", "a", spec={"groups": [{"rules": [rule]}]}
    )
    (finding,) = find([secret], [secret, rules])
    assert "in call to function 'rate'" in finding.message
