"""The helm commands that may deploy a release, and the placeholders that they allow."""

from pathlib import Path

import pytest

from foretell.kubernetes.ci_scripts.ci_commands import (
    CiSettings,
    find_ci_settings,
    read_ci_commands,
)
from foretell.kubernetes.ci_scripts.command_parser import parse_helm_commands
from foretell.kubernetes.source_agents.needed_values import Permission, judge_placeholder
from foretell.kubernetes.sources.problems import DeployCommand, MissingValue, ValueOrigin
from foretell.kubernetes.sources.specs import GitPath, Release
from tests.support.git import write_files

WORKFLOW = ".github/workflows/deploy.yml"
PROD = "chart/envs/prod/values.yaml"
FILES = {"chart/Chart.yaml": "", "chart/values.yaml": "", PROD: "", "chart/preview.yaml": ""}
KEY = ("queue", "name")


def select(
    directory: Path,
    workflow: str,
    *,
    name: str = "shop",
    namespace: str = "live",
    files: tuple[str, ...] = (PROD,),
) -> tuple[DeployCommand, ...]:
    write_files(directory, FILES | {WORKFLOW: workflow})
    release = Release(GitPath("chart"), name, namespace, tuple(map(GitPath, files)))
    chart = read_ci_commands(directory).select("chart", "web")
    return find_ci_settings(chart, release).commands


def run(*lines: str) -> str:
    """Return a workflow whose script starts on line 3."""
    return "steps:\n  - run: |\n" + "".join(f"      {line}\n" for line in lines)


@pytest.mark.parametrize(
    ("arguments", "may_deploy"),
    [
        (f"shop chart -n live -f {PROD}", True),
        (f"shop chart -f chart/values.yaml -f {PROD} -f secrets.yaml", True),
        ("shop . -f envs/prod/values.yaml", True),
        (f"shop chart -f checkout/{PROD}", True),
        ("$NAME chart -n $NAMESPACE --values ${VALUES_FILE}", True),
        ("shop chart -f chart/envs/$STAGE/values.yaml", True),
        ("shop chart $ARGS", True),
        ("shop chart --reuse-values", True),
        ("shop chart", False),
        ("shop chart -f chart/envs/dev/values.yaml", False),
        ("shop chart -f chart/preview-$N.yaml", False),
        ("pr-$N chart -f $VALUES", False),
        ("$NAME chart -n preview -f $VALUES", False),
        ("shop other -f $VALUES", False),
        ("shop chart -f $VALUES --dry-run", False),
    ],
)
def test_a_command_may_deploy_a_release_unless_its_words_differ(
    tmp_path: Path, arguments: str, may_deploy: bool
) -> None:
    assert bool(select(tmp_path, run(f"helm upgrade {arguments}"))) is may_deploy


def test_a_command_in_a_temporary_cluster_deploys_nothing(tmp_path: Path) -> None:
    assert not select(tmp_path, run("kind create cluster", "helm upgrade shop chart -f $VALUES"))


@pytest.mark.parametrize(
    ("options", "may_deploy"),
    [("", True), ("-f chart/values.yaml", True), ("-f $F", True), ("-f chart/preview.yaml", False)],
)
def test_a_release_without_values_files(tmp_path: Path, options: str, may_deploy: bool) -> None:
    commands = select(tmp_path, run(f"helm upgrade shop chart {options}"), files=())

    assert bool(commands) is may_deploy


@pytest.mark.parametrize(("first", "lines"), [("shop", [3, 4, 5]), ("web", [3, 5])])
def test_a_default_name_rules_a_command_out_only_if_another_has_it(
    tmp_path: Path, first: str, lines: list[int]
) -> None:
    names = (first, "pr-$N", "$NAME")
    workflow = run(*(f"helm upgrade {name} chart -n live -f $VALUES" for name in names))

    commands = select(tmp_path, workflow, name="web", namespace="default")

    assert [command.line for command in commands] == lines


def test_a_command_that_reuses_values_has_the_keys_of_its_release(tmp_path: Path) -> None:
    workflow = run(
        "helm upgrade shop chart -f $VALUES --set queue.name=a",
        "helm upgrade shop chart --reuse-values --set replicas=2",
        "helm upgrade $OTHER chart --reuse-values",
    )

    assert [command.sets(KEY) for command in select(tmp_path, workflow)] == [True, True, False]


@pytest.mark.parametrize(
    ("before", "options", "sets"),
    [
        ("true", "$ARGS", False),
        ("helm lint chart --set queue.name=a", '"$@"', False),
        ('ARGS="--set queue.name=a"', "$ARGS", True),
        ("true", "${QUEUE:+--set queue.name=a}", True),
    ],
)
def test_a_variable_holds_no_option_of_another_command(
    tmp_path: Path, before: str, options: str, sets: bool
) -> None:
    workflow = run(
        before,
        "helm upgrade preview chart -f $VALUES \\",
        "  --set queue.name=$QUEUE",
        f"helm upgrade shop chart -f $VALUES {options}",
    )

    assert [command.sets(KEY) for command in select(tmp_path, workflow)] == [sets]


SET = "--set queue.name=a"
HELM = "helm upgrade shop chart -f $VALUES"


def list_certainties(path: str, text: str) -> list[bool]:
    """Return for each command whether it certainly sets the key, which all of them may set."""
    commands = list(parse_helm_commands(path, text))
    assert all(KEY in command.list_set_keys() for command in commands)
    return [KEY not in command.uncertain_keys for command in commands]


@pytest.mark.parametrize(
    ("script", "is_certain"),
    [
        ("HELM SET $A", True),
        ('A="SET"; HELM $A', True),
        ("export A='SET'\nHELM ${A} --wait", True),
        ('A=(--wait)\nA+=(\n  --set "queue.name=$Q"\n)\nHELM "${A[@]}"', True),
        ('B="SET"; A="$B --wait"; HELM $A', True),
        ('A="SET"; if x; then A="$A --wait"; A+=" --debug"; fi; HELM $A', True),
        ('if x; then A="SET"; HELM $A; fi', True),
        ('up() {\n  local a=(SET)\n  HELM "${a[@]}"\n}', True),
        ('A="SET"; for x in a b; do HELM $A; done', True),
        ('A="SET"; echo "é ${{ github.sha }}"; sh -c "HELM $A"', True),
        ('A="SET"; HELM $B', False),
        ('HELM $A; A="SET"', False),
        ('A="SET" HELM $A', False),
        ('A="SET"; A=""; HELM $A', False),
        ('A="SET"; unset A; HELM $A', False),
        ('A="SET"; if x; then A=--wait; fi; HELM $A', False),
        ('A="SET"; x && A=""; HELM $A', False),
        ('A="SET"; for x in a b; do HELM $A; A=""; done', False),
        ('reset() { A=""; }; A="SET"; reset; HELM $A', False),
        ('preview() { A="SET"; }; HELM $A', False),
        ('if x; then A="SET"; fi; HELM $A', False),
        ('if x; then A="SET"; else HELM $A; fi', False),
        ('case $E in a) A="SET";; b) HELM $A;; esac', False),
        ('x && A="SET"; HELM $A', False),
        ('x && A="SET" || HELM $A', False),
        ('x || A+=(SET); HELM "${A[@]}"', False),
        ('(A="SET"); HELM $A', False),
        ("HELM ${X:+SET}", False),
        ('A="${X:+SET${Y}}"; HELM $A', False),
        ("A=$(x && echo SET); HELM $A", False),
        ("HELM ${{ x && 'SET' || '' }}", False),
        ("A=\"${{ x && 'SET' || '' }}\"; HELM $A", False),
    ],
)
def test_a_script_sets_a_key_for_certain(script: str, is_certain: bool) -> None:
    script = script.replace("HELM", HELM).replace("SET", SET)

    assert list_certainties("up.sh", script) == [is_certain]
    assert list_certainties(WORKFLOW, run(*script.splitlines())) == [is_certain]


@pytest.mark.parametrize(
    ("text", "certainties"),
    [
        ("env: {A: SET}\njobs: {a: {steps: [run: HELM $A]}}", [True]),
        ("jobs: {a: {env: {A: SET}, steps: [run: 'HELM ${{ env.A }}']}}", [True]),
        ("runs: {steps: [{env: {A: SET}, run: HELM $A}, run: HELM $A]}", [True, False]),
        ("jobs: {a: {env: {A: SET}}, b: {steps: [run: HELM $A]}}", [False]),
        ("env: {A: SET}\njobs: {a: {env: {A: ''}, steps: [run: HELM $A]}}", [False]),
        ("env: {A: \"${{ x && 'SET' || '' }}\"}\nsteps: [run: HELM $A]", [False]),
        ("env: {A: SET}\nsteps: [run: echo A= >> $GITHUB_ENV, run: HELM $A]", [False]),
        ("steps: [run: A='SET', run: HELM $A]", [False]),
    ],
)
def test_a_workflow_sets_a_key_for_certain(text: str, certainties: list[bool]) -> None:
    assert list_certainties(WORKFLOW, text.replace("HELM", HELM).replace("SET", SET)) == certainties


@pytest.mark.parametrize(
    ("jobs", "is_certain"),
    [
        ("", True),
        ("b: {extends: a}", True),
        ("b: {extends: [.up, .set]}\n.set: {variables: {A: {value: SET}}}", True),
        ("b: {extends: .up}\nvariables: {A: SET}", True),
        ("b: {extends: .up, before_script: [A='SET']}", True),
        ("b: {extends: .up, script: [make]}", True),
        ("b: {extends: .up}", False),
        ("b: {<<: *up}", False),
        ("b: {script: !reference [.up, script]}", False),
        ("b: {extends: a, variables: {A: ''}}", False),
        ("b: {extends: a, rules: [{if: $X, variables: {A: ''}}]}", False),
        ("b: {extends: a, parallel: {matrix: [A: [x, y]]}}", False),
        ("b: {extends: .up, inherit: {variables: false}}\nvariables: {A: SET}", False),
        ("include: [local: production.yml]", False),
    ],
)
def test_a_template_sets_a_key_if_all_its_jobs_do(jobs: str, is_certain: bool) -> None:
    text = ".up: &up {script: [HELM $A]}\na: {extends: .up, variables: {A: SET}}\n" + jobs
    text = text.replace("HELM", HELM).replace("SET", SET)

    assert set(list_certainties(".gitlab-ci.yml", text)) == {is_certain}


@pytest.mark.parametrize(
    ("assignments", "is_certain"),
    [
        ("A := SET", True),
        ("A = --wait\nA += --debug \\\n  SET", True),
        ("B = $(if $(X),$(shell date),b)\nA = SET $(B)", True),
        ("A = $(if $(X),SET)", False),
        ("A ?= SET", False),
        ("ifdef PREVIEW\nA += SET\nendif", False),
        ("preview: A = SET", False),
        ("A = SET\nup: A = --wait", False),
    ],
)
def test_a_makefile_sets_a_key_for_certain(assignments: str, is_certain: bool) -> None:
    text = f"{assignments.replace('SET', SET)}\nup:\n\thelm upgrade shop chart $(A)\n"

    assert list_certainties("Makefile", text) == [is_certain]


def test_reused_values_are_as_certain_as_their_command(tmp_path: Path) -> None:
    workflow = run(f"{HELM} ${{X:+{SET}}}", "helm upgrade shop chart --reuse-values")

    assert [command.uncertain_keys for command in select(tmp_path, workflow)] == [(KEY,), (KEY,)]


def test_commands_with_the_same_words_have_their_own_lines(tmp_path: Path) -> None:
    commands = select(tmp_path, run(f'A="{SET}"', f"{HELM} $A", f"{HELM} $B"))

    assert [(one.line, one.uncertain_keys) for one in commands] == [(4, ()), (5, (KEY,))]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_a_command_has_the_line_on_which_it_starts(tmp_path: Path, newline: str) -> None:
    workflow = """\
jobs:
  deploy:
    env: {NAME: shop}
    steps:
      # helm upgrade shop chart -f $VALUES
      - run: |
          helm upgrade $NAME chart \\
            -f $VALUES --set queue.name=a
      - run: >
          helm upgrade $NAME chart
          --values $VALUES
      - run: helm upgrade $NAME chart -f $VALUES --set a=1
      - uses: acme/helm-deploy@v1
        with: {name: shop, chart: chart, values: prod/values.yaml, set: b=1}
"""

    commands = select(tmp_path, workflow.replace("\n", newline))

    assert list(map(str, commands)) == [*(f"{WORKFLOW}:{line}" for line in (7, 10, 12)), WORKFLOW]


@pytest.mark.parametrize(
    ("key", "sets"),
    [("queue.name", True), ("queue", True), ("queue.name.short", True), ("queue.url", False)],
)
def test_a_command_sets_a_value_through_a_map(key: str, sets: bool) -> None:
    assert DeployCommand(WORKFLOW, 1, (tuple(key.split(".")),)).sets(KEY) is sets


def need(commands: str, *, is_borrowed: bool = False) -> MissingValue:
    """Return a missing value. Each `+` is a command that sets it, and each `-` one that doesn't."""
    deploying = tuple(
        DeployCommand(WORKFLOW, line, (KEY,) if sign == "+" else ())
        for line, sign in enumerate(commands, start=1)
    )
    lacking = tuple(command for command in deploying if not command.sets(KEY))
    return MissingValue(
        KEY, ValueOrigin.CI, is_borrowed=is_borrowed, commands=deploying, lacking_commands=lacking
    )


@pytest.mark.parametrize(
    ("old", "new", "permission"),
    [
        (None, need("++"), Permission.SET_BY_CI),
        (None, need("+-"), Permission.REFUSED),
        (None, need(""), Permission.REFUSED),
        (None, need("+-", is_borrowed=True), Permission.BORROWED),
        (need("+-"), need("-+"), Permission.PREEXISTING),
        (need(""), need(""), Permission.PREEXISTING),
        (need("+"), need("+-"), Permission.PREEXISTING),
        (need("++-"), need("+-"), Permission.PREEXISTING),
        (need("+-"), need("+-", is_borrowed=True), Permission.PREEXISTING),
        (need("++"), need("+-"), Permission.REFUSED),
        (need("++-"), need("+--"), Permission.REFUSED),
        (need("++"), need("+-", is_borrowed=True), Permission.BORROWED),
    ],
)
def test_a_placeholder_needs_a_reason(
    old: MissingValue | None, new: MissingValue, permission: Permission
) -> None:
    assert judge_placeholder(old, new) is permission


@pytest.mark.parametrize(("condition", "is_overridden"), [("", True), ("test $PREVIEW && ", False)])
def test_only_a_certain_option_overrides_a_value_in_git(
    tmp_path: Path, condition: str, is_overridden: bool
) -> None:
    workflow = run(f'{condition}ARGS="--set queue.name=a"', "helm upgrade shop chart $ARGS")

    settings = CiSettings(commands=select(tmp_path, workflow))

    assert settings.always_sets(KEY) is is_overridden
