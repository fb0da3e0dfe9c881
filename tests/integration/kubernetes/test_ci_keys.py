"""The keys that CI may set for a chart, and those of them that switch its lines."""

from pathlib import Path

import pytest

from foretell.kubernetes.ci_scripts.ci_commands import (
    CiSettings,
    find_ci_settings,
    may_set_in_file,
    read_ci_commands,
)
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.chart_info import read_chart
from foretell.kubernetes.helm.value_uses import read_switches
from foretell.kubernetes.sources.specs import GitPath, Release
from tests.support.canary import assert_absent
from tests.support.git import Files, write_files

WORKFLOW = ".github/workflows/deploy.yml"
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
    "chart/values.yaml": "{stage: dev, colors: {dev: green, prod: red}}",
    "chart/values-prod.yaml": "",
    "chart/templates/_helpers.tpl": '{{ define "stage" }}{{ .Values.stage }}{{ end }}',
}
KEY = ("db", "key")
SET_KEY = "--set db.key=canary-Zq81"


def run_in_ci(*lines: str) -> dict[str, str]:
    return {WORKFLOW: "steps:\n  - run: |\n" + "".join(f"      {line}\n" for line in lines)}


def find_settings(directory: Path, files: Files) -> CiSettings:
    write_files(directory, {**CHART, **files})
    release = Release(GitPath("chart"), "web", "default", (GitPath("chart/values-prod.yaml"),))
    settings = find_ci_settings(read_ci_commands(directory).select("chart", "web"), release)
    assert_absent("canary-Zq81", repr(settings))
    return settings


COMMANDS = {
    "GitLab include": {
        ".gitlab-ci.yml": "include: [{local: /ci/deploy.yml}]",
        "ci/deploy.yml": f"deploy:\n  script: helm upgrade web chart {SET_KEY}\n",
    },
    "helm template": run_in_ci(f"helm template chart {SET_KEY} | kubectl apply -f -"),
    "captured": run_in_ci(f"OUT=$(helm template chart {SET_KEY})", "kubectl apply -f - <<<$OUT"),
}


@pytest.mark.parametrize("name", COMMANDS)
def test_a_command_that_may_deploy_supplies_its_keys(tmp_path: Path, name: str) -> None:
    assert find_settings(tmp_path, COMMANDS[name]).keys == (KEY,)


def test_a_render_that_is_only_checked_supplies_no_key(tmp_path: Path) -> None:
    files = run_in_ci(f"helm template chart {SET_KEY} | kubeconform")

    assert find_settings(tmp_path, files).keys == ()
    assert not may_set_in_file(tmp_path, "chart", "web", KEY)


@pytest.mark.parametrize(("values", "sets"), [("db: {key: a}", True), ("db: {other: a}", False)])
def test_a_passed_file_in_git_supplies_its_keys(tmp_path: Path, values: str, sets: bool) -> None:
    workflow = run_in_ci("helm upgrade web chart -f ops/a.yml")
    write_files(tmp_path, CHART | workflow | {"ops/a.yml": values})

    assert may_set_in_file(tmp_path, "chart", "web", KEY) is sets


CONDITION = run_in_ci(
    f'if [ "$ENV" = preview ]; then ARGS="{SET_KEY}"; fi', "helm upgrade web chart -f $VALUES $ARGS"
)
GITLAB = f"""\
.deploy: {{script: [helm upgrade web chart -f $VALUES $ARGS]}}
review: {{extends: .deploy, variables: {{ARGS: {SET_KEY}}}}}
production: {{extends: .deploy}}
"""


@pytest.mark.parametrize("ci", [CONDITION, {".gitlab-ci.yml": GITLAB}], ids=["if", "template"])
def test_an_option_that_only_some_runs_pass_is_uncertain(tmp_path: Path, ci: Files) -> None:
    settings = find_settings(tmp_path, ci)

    commands = {(command.file, command.uncertain_keys) for command in settings.commands}
    assert commands == {(path, (KEY,)) for path in ci}
    assert settings.keys == (KEY,)


@pytest.mark.parametrize(
    "template",
    [
        '{{ if eq (include "stage" .) "prod" }}size: small{{ end }}',
        '{{ if ne "" (include "stage" . | trimPrefix "dev") }}size: small{{ end }}',
        "color: {{ index .Values.colors .Values.stage }}",
    ],
    ids=["helper", "helper in a pipeline", "index"],
)
def test_a_value_that_selects_something_is_a_switch(tmp_path: Path, template: str) -> None:
    write_files(tmp_path, CHART | {"chart/templates/web.yaml": template})
    chart = Chart("web", tmp_path / "chart", None, read_chart(tmp_path / "chart"))

    assert read_switches(chart.files, [("stage",), KEY]) == {("stage",)}
