"""Findings about Helm values, from the files of a chart. Helm itself isn't needed."""

from pathlib import Path

import pytest

from foretell.kubernetes.deployers.releases import HELM, ReleaseObjects
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.chart_info import read_chart
from foretell.kubernetes.helm.chart_version import describe_chart
from foretell.kubernetes.helm.config import CONFIG
from foretell.kubernetes.helm.render_inputs import make_helm_inputs, read_values_file
from tests.support.kubernetes.findings import compare_application, make

FILES = {
    "Chart.yaml": "{name: shop, dependencies: [{name: redis, alias: cache, condition: cache.on}]}",
    "values.yaml": "{podLabels: {}, disk: {size: 1Gi}}",
    "templates/all.yaml": """
        {{ if .Values.probes }}{{ .Values.probes.slow.enabled }}{{ end }} {{ .Values.title }}
        {{ toYaml .Values.podLabels }} {{ with .Values.disk }}{{ .size }}{{ end }}""",
    "charts/redis/Chart.yaml": "name: redis",
    "charts/redis/templates/all.yaml": "{{ .Values.replicas }}",
}


def check(root: Path, before: str | None, after: str, *, has_effect: bool = True) -> list[str]:
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    chart, sides = Chart("shop", root, root, read_chart(root)), []
    for text in (before or "", after):
        (root / "prod.yaml").write_text(text)
        files = [read_values_file(chart, "prod.yaml")]
        inputs = make_helm_inputs(CONFIG.read({"chart": "."}), chart, "shop", files)
        sides.append([ReleaseObjects(HELM, charts=(describe_chart(inputs),))])
    objects = [make("v1/ConfigMap", "shop")] if has_effect else []
    old = [] if before is None else sides[0]
    application = compare_application([], objects, old_releases=old, new_releases=sides[1])
    assert application.changes_deployers or not run_checks(ClusterInput([application]))
    return [finding.message for finding in run_checks(ClusterInput([application])).get("", ())]


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ("slow: {enabled: true}", "`slow` (did you mean `probes.slow`?)"),
        ("probes: {fast: 1}", "`probes.fast`"),
        ("replicas: 2", "`replicas` (did you mean `cache.replicas`?)"),
        ("cache: {replica: 2}", "`cache.replica` (did you mean `cache.replicas`?)"),
        ("cache: {replicas: 2, 'on': true}", ""),
        ("podLabels: {team: a}", ""),
        ("disk: {class: ssd}", ""),
        ("global: {region: eu}", ""),
        ("{name: &name shop, title: *name}", ""),
        ("{name: shop, title: '{{ .Values.name }}'}", ""),
    ],
)
def test_new_value(tmp_path: Path, values: str, expected: str) -> None:
    message = f"The chart shop doesn't read the new value {expected}"
    assert check(tmp_path, "", values) == ([message] if expected else [])
    assert not check(tmp_path, values, values)


def test_a_value_is_not_called_new_without_an_old_release(tmp_path: Path) -> None:
    (message,) = check(tmp_path, None, "replicas: 2")
    assert message.startswith("The chart shop doesn't read the value `replicas`")


def test_a_render_without_change_settles_a_diagnostic(tmp_path: Path) -> None:
    assert check(tmp_path, "", "disk: {class: ssd}", has_effect=False)
    assert not check(tmp_path, "", "podLabels: {team: a}", has_effect=False)


def test_repeated_key(tmp_path: Path) -> None:
    values = "disk: {size: 2Gi}\ndisk: {}\n"
    assert check(tmp_path, "", values) == [
        "prod.yaml has `disk` twice, so only the last one counts"
    ]
    assert not check(tmp_path, values, values)
