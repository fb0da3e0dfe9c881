"""A plan knows the keys that CI passes with `--set`, but not their values."""

import json

import pytest

from foretell.reasons import Reason
from tests.support.canary import assert_absent
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files

TEMPLATE = "chart/templates/web.yaml"
WORKFLOW = ".github/workflows/deploy.yml"
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata:\n  color: red\n"
ONLY_IN_PROD = '{{ if eq .Values.stage "prod" }}\n  size: small\n{{ end }}\n'
REQUIRES_KEY = CONFIG_MAP + "  key: {{ required `it` .Values.key }}\n"
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
    "chart/values.yaml": "{image: {tag: latest}, stage: dev}",
    "chart/values-prod.yaml": "",
}


def workflow(*keys: str) -> dict[str, str]:
    options = " ".join(f"--set {key}=canary-Zq81-$VALUE" for key in keys)
    return {WORKFLOW: f"steps:\n  - run: helm upgrade --install web ./chart {options}\n"}


async def plan(shop: Shop, files: Files, edits: Files) -> Run:
    result = await shop.plan({**CHART, **files}, edits)
    assert_absent("canary-Zq81", result.text)
    return result


async def plan_edit(shop: Shop, files: Files, lines: str, old: str = "red") -> Run:
    """Plan a change of one word in a template that ends with these lines."""
    template = CONFIG_MAP + lines
    edit = template.replace(f": {old}", ": new")
    return await plan(shop, {**files, TEMPLATE: template}, {TEMPLATE: edit})


def list_assumptions(result: Run) -> str:
    return " ".join(text for target in result.targets for text in target["assumptions"])


async def test_a_value_with_a_default_adds_no_warning(shop: Shop) -> None:
    result = await plan_edit(shop, workflow("image.tag"), "  tag: {{ .Values.image.tag }}")

    assert len(result.changes) == 1
    assert not result.messages.strip()
    assert Reason.PLACEHOLDER not in result.reasons
    assert "placeholder" not in result.text


@pytest.mark.parametrize(
    ("helm", "lines"),
    [
        ("helm3", "  key: {{ .Values.db.key }}"),
        ("helm4", "  key: {{ .Values.db.key }}"),
        ("helm3", "  key: {{ (.Values.db).key | b64enc }}"),
        ("helm4", "{{ $db := .Values.db | default dict }}\n  key: {{ $db.key | b64enc }}"),
        ("helm4", "{{ if not .Values.db }}\n{{ fail `set the key` }}\n{{ end }}"),
    ],
    ids=["nil pointer in Helm 3", "nil pointer in Helm 4", "function", "variable", "fail"],
)
async def test_a_value_that_the_chart_needs_gets_a_placeholder(
    shop: Shop, real_tool, helm: str, lines: str
) -> None:
    shop.monkeypatch.setenv("FORETELL_HELM", str(real_tool(helm)))

    result = await plan_edit(shop, workflow("db.key", "db.other", "image.tag"), lines)

    assert (result.code, result.risk, len(result.changes)) == (0, "review", 1)
    assert result.get_diagnostic(Reason.PLACEHOLDER).detail.count("db.") == 1
    assert "image.tag" not in list_assumptions(result)
    assert "```yaml" not in result.comment


async def test_a_value_that_the_schema_requires_gets_a_placeholder(shop: Shop) -> None:
    schema = {"chart/values.schema.json": json.dumps({"required": ["key"]})}

    result = await plan_edit(shop, workflow("key") | schema, "")

    assert (result.risk, len(result.changes)) == ("review", 1)


async def test_all_of_many_required_values_are_listed(shop: Shop) -> None:
    keys = [f"key{number}" for number in range(12)]
    lines = "".join(f"  {key}: {{{{ required `it` .Values.{key} }}}}\n" for key in keys)

    result = await plan_edit(shop, workflow(*keys), lines)

    assert (result.code, len(result.changes)) == (0, 1)
    assert all(key in list_assumptions(result) for key in keys)
    assert "values that your CI sets: key0, key1, key10 and 9 more" in result.log


@pytest.mark.parametrize(("new_keys", "code"), [(["key"], 0), ([], 1)])
async def test_a_new_value_needs_the_workflow_of_its_own_revision(
    shop: Shop, new_keys: list[str], code: int
) -> None:
    edits = {TEMPLATE: CONFIG_MAP + "  key: {{ .Values.key | b64enc }}"}
    files = CHART | workflow("image.tag") | {TEMPLATE: CONFIG_MAP}

    result = await shop.plan(files, edits | workflow("image.tag", *new_keys))

    assert result.code == code


async def test_a_placeholder_that_only_one_side_needs_invents_no_change(shop: Shop) -> None:
    template = CONFIG_MAP + "  tag: {{ required `a tag` .Values.image.tag }}"
    files = workflow("image.tag") | {TEMPLATE: template}

    result = await plan(shop, files, {"chart/values.yaml": "image: {tag: ''}"})

    assert result.code == 0
    assert "ConfigMap" not in [change["kind"] for change in result.changes]


@pytest.mark.parametrize(
    "line",
    [
        "{{ if not (hasPrefix `v` .Values.key) }}\n{{ fail `not a version` }}\n{{ end }}",
        "  new: {{ semverCompare `>1` .Values.key | quote }}",
    ],
)
async def test_a_failure_that_a_placeholder_may_cause_does_not_block(shop: Shop, line: str) -> None:
    files = workflow("key") | {TEMPLATE: REQUIRES_KEY}

    result = await plan(shop, files, {TEMPLATE: REQUIRES_KEY + line})

    assert (result.code, result.risk) == (0, "unknown")


@pytest.mark.parametrize("line", [" a: b\nc", "  a: {{ .Values.imgae.tag }}", "{{ if }}"])
async def test_another_failure_beside_a_placeholder_still_blocks(shop: Shop, line: str) -> None:
    files = workflow("key") | {TEMPLATE: REQUIRES_KEY}

    result = await plan(shop, files, {TEMPLATE: REQUIRES_KEY + line})

    assert result.risk == "blocked"


@pytest.mark.parametrize(("on_incomplete", "code"), [("block", 3), ("warn", 0)])
async def test_a_mandatory_rule_does_not_pass_an_edit_behind_a_value_from_ci(
    shop: Shop, database: str, on_incomplete: str, code: int
) -> None:
    rule = {"name": "any", "enforcement": "mandatory", "rego": "package foretell\ndeny := set()"}
    policy = {"name": "all", "onIncomplete": on_incomplete, "rules": [{"planValidationOpa": rule}]}
    files = CHART | workflow("stage") | {"foretell.yaml": json.dumps({"policies": [policy]})}
    branches = shop.propose(files | {TEMPLATE: CONFIG_MAP}, {TEMPLATE: CONFIG_MAP + ONLY_IN_PROD})

    result = await plan_in_both(shop, database, branches, [policy])

    assert result.code == code


@pytest.mark.parametrize(
    ("reference", "files", "code"),
    [
        (".Values.imgae.tag", {}, 1),
        ("required `a host` .Values.db.host", {}, 0),
        (".Values.db.host", {"chart/ci/test.yaml": "db: {host: a}"}, 0),
    ],
    ids=["typo", "required", "in a values file"],
)
async def test_a_new_chart_gets_no_placeholder_for_a_typo(
    shop: Shop, reference: str, files: dict[str, str], code: int
) -> None:
    edits = CHART | files | {TEMPLATE: CONFIG_MAP + f"  key: {{{{ {reference} }}}}"}
    branches = shop.propose({"README.md": ""}, edits)

    result = await shop.plan_pull_request(branches, "--no-validate")

    assert result.code == code
    assert ("templates/web.yaml:6" in result.comment) is bool(code)


@pytest.mark.parametrize(
    "condition", ['eq (include "stage" .) "prod"', 'ne "" (include "stage" . | trimPrefix "dev")']
)
async def test_a_condition_can_get_a_value_through_a_helper(shop: Shop, condition: str) -> None:
    helper = {"chart/templates/_helpers.tpl": '{{ define "stage" }}{{ .Values.stage }}{{ end }}'}
    lines = f"{{{{ if {condition} }}}}\n  size: small\n{{{{ end }}}}"

    result = await plan_edit(shop, workflow("stage") | helper, lines)

    assert "with `--set`: `stage`" in result.log


def run_in_ci(*lines: str) -> dict[str, str]:
    return {WORKFLOW: "steps:\n  - run: |\n" + "".join(f"      {line}\n" for line in lines)}


SET_KEY = "--set db.key=$KEY"
COMMANDS = {
    "GitLab include": {
        ".gitlab-ci.yml": "include: [{local: /ci/deploy.yml}]",
        "ci/deploy.yml": f"deploy:\n  script: helm upgrade web chart {SET_KEY}\n",
    },
    "helm template": run_in_ci(f"helm template chart {SET_KEY} | kubectl apply -f -"),
    "captured": run_in_ci(f"OUT=$(helm template chart {SET_KEY})", "kubectl apply -f - <<<$OUT"),
    "after a test": run_in_ci("kind create cluster", f"helm upgrade web chart {SET_KEY}"),
    "file in git": run_in_ci("helm upgrade web chart -f ops/a.yml") | {"ops/a.yml": "db: {key: a}"},
    "file in a secret": run_in_ci("helm upgrade web chart -f $VALUES"),
}
UNRELATED_COMMANDS = {
    "test": run_in_ci(f"helm template chart {SET_KEY} | kubeconform"),
    "file without it": run_in_ci("helm upgrade web chart -f chart/values-prod.yaml"),
}


@pytest.mark.parametrize("name", COMMANDS | UNRELATED_COMMANDS)
async def test_a_new_chart_passes_only_if_ci_may_supply_its_value(shop: Shop, name: str) -> None:
    chart = CHART | {TEMPLATE: CONFIG_MAP + "  key: {{ .Values.db.key }}"}
    branches = shop.propose((COMMANDS | UNRELATED_COMMANDS)[name], chart)

    result = await shop.plan_pull_request(branches, "--no-validate")

    assert result.code == (0 if name in COMMANDS else 1), result.comment


SUBCHART = {
    "chart/Chart.yaml": CHART["chart/Chart.yaml"]
    + "\ndependencies: [{name: db, version: 1.0.0, condition: db.enabled}]",
    "chart/values.yaml": "db: {enabled: false}",
    "chart/charts/db/Chart.yaml": "apiVersion: v2\nname: db\nversion: 1.0.0",
    "chart/charts/db/templates/db.yaml": CONFIG_MAP.replace("web", "db"),
    TEMPLATE: CONFIG_MAP,
}
CHOSEN_FILE = {
    "chart/files/prod.conf": "red",
    TEMPLATE: CONFIG_MAP + '  a: "{{ .Files.Get (printf `files/%s.conf` .Values.stage) }}"',
}
CHOSEN_VALUE = {
    "chart/values.yaml": "{stage: dev, colors: {dev: green, prod: red}}",
    TEMPLATE: CONFIG_MAP + "  a: {{ index .Values.colors .Values.stage }}",
}


@pytest.mark.parametrize(
    ("files", "key", "path"),
    [
        (SUBCHART, "db.enabled", "chart/charts/db/templates/db.yaml"),
        (CHOSEN_FILE, "stage", "chart/files/prod.conf"),
        (CHOSEN_VALUE, "stage", "chart/values.yaml"),
    ],
    ids=["subchart", "file", "value"],
)
async def test_a_value_that_selects_something_is_a_switch(
    shop: Shop, files: dict[str, str], key: str, path: str
) -> None:
    result = await plan(shop, workflow(key) | files, {path: files[path].replace("red", "blue")})

    assert result.document["headline"] == "No rendered changes"
    assert f"with `--set`: `{key}`" in result.log


async def test_a_placeholder_is_blamed_although_later_ones_change_nothing(shop: Shop) -> None:
    template = CONFIG_MAP + "  a: {{ range .Values.db.hosts }}{{ $.Values.port }}{{ end }}"
    branches = shop.propose(workflow("db.hosts", "port"), CHART | {TEMPLATE: template})

    result = await shop.plan_pull_request(branches, "--no-validate")

    assert (result.code, result.risk) == (0, "unknown")
    assert "db.hosts" in result.get_diagnostic(Reason.HIDDEN_VALUE).detail.partition(". ")[0]
    assert "db.hosts" in result.comment


async def test_a_values_file_that_only_ci_names_is_planned(shop: Shop, database: str) -> None:
    green, prod = "deploy/green.json", ".github/helm/prod.yaml"
    files = CHART | dict.fromkeys((green, prod), '{"stage": "one"}')
    files[TEMPLATE] = CONFIG_MAP + "  stage: {{ .Values.stage }}"
    files |= run_in_ci(f"helm upgrade web chart -f {green}", f"helm upgrade web chart -f {prod}")
    edits = {green: '{"stage": "two"}', prod: '{"stage": "three"}'}

    result = await plan_in_both(shop, database, shop.propose(files, edits))

    first, second = (change["diff"] for change in result.changes)
    assert "stage: two" in first + second
    assert "stage: three" in first + second
    assert result.risk == "review"


@pytest.mark.parametrize(
    "command",
    [
        "helm upgrade db acme/db -f deploy/green.json",
        "helm upgrade web chart --set-file config=./deploy/green.json",
        "FILE=deploy/green.json; helm upgrade web chart -f $FILE",
        "ARGS='-f deploy/green.json'; helm upgrade web chart $ARGS",
    ],
)
async def test_a_file_of_an_unplanned_command_is_not_covered(shop: Shop, command: str) -> None:
    files = run_in_ci(command) | {TEMPLATE: CONFIG_MAP}

    result = await plan(shop, files, {"deploy/green.json": "{}", "src/deploy/green.json": "{}"})

    assert result.uncovered_paths == ["deploy/green.json"]


async def test_a_values_file_without_effect_does_not_repeat_another_files_diff(shop: Shop) -> None:
    files = {TEMPLATE: CONFIG_MAP + "  a: {{ .Values.stage }}", "chart/values-dev.yaml": ""}
    edits = {"chart/values-dev.yaml": "stage: dev", "chart/values-prod.yaml": "stage: prod"}

    assert len((await plan(shop, files, edits)).changes) == 1


@pytest.mark.parametrize("is_added", [True, False])
async def test_a_command_can_gain_or_lose_its_only_values_file(shop: Shop, is_added: bool) -> None:
    plain = run_in_ci("helm upgrade web chart")
    with_file = run_in_ci("helm upgrade web chart -f chart/values-prod.yaml")
    old, new = (plain, with_file) if is_added else (with_file, plain)
    files = {
        TEMPLATE: CONFIG_MAP + "  a: {{ .Values.stage }}",
        "chart/values-prod.yaml": "stage: b",
    }

    assert len((await plan(shop, files | old, new)).changes) == 1


@pytest.mark.parametrize(("key", "is_set"), [("a=1,sites[0].name", True), ("image.tag", False)])
async def test_an_edit_of_a_value_that_ci_sets_may_have_no_effect(
    shop: Shop, key: str, is_set: bool
) -> None:
    files = workflow(key) | {
        TEMPLATE: CONFIG_MAP + "  site: {{ (first .Values.sites).name }}",
        "chart/values-prod.yaml": "sites: [{name: north}]",
    }

    result = await plan(shop, files, {"chart/values-prod.yaml": "sites: [{name: south}]"})

    assert (result.code, result.risk) == (0, "review")
    assert "site: south" in result.comment
    assert ("your CI sets sites" in result.comment) is is_set
    assert ("(unless CI overrides it)" in result.comment) is is_set


@pytest.mark.parametrize("name", ["$NAME", "shop"])
async def test_a_name_that_ci_passes_in_a_variable_is_assumed(shop: Shop, name: str) -> None:
    files = run_in_ci(f"helm upgrade {name} chart -n {name} -f chart/values-prod.yaml")

    result = await plan_edit(shop, files, "  home: {{ .Release.Namespace }}")

    assert ("assumes the namespace `default`" in result.log) is (name == "$NAME")
    assert ("assumes the release name `web`" in result.log) is (name == "$NAME")


@pytest.mark.parametrize(("file", "count"), [("chart/values-dev.yaml", 1), ("$FILE", 2)])
async def test_the_keys_of_another_release_do_not_count(shop: Shop, file: str, count: int) -> None:
    files = {"chart/values-dev.yaml": ""} | run_in_ci(
        "helm upgrade web chart -f chart/values-prod.yaml",
        f"helm upgrade web chart -f {file} --set stage=$STAGE",
    )

    result = await plan_edit(shop, files, ONLY_IN_PROD, old="small")

    assert sum("`--set`: `stage`" in note.detail for note in result.diagnostics) == count


@pytest.mark.parametrize(("key", "restarts"), [("seed", False), ("", True)])
async def test_a_random_field_predicts_a_restart_only_with_the_real_values(
    shop: Shop, key: str, restarts: bool
) -> None:
    workload = (
        "---\napiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\n"
        "spec: {template: {metadata: {annotations: {a: {{ .Values.seed | default uuidv4 }} }}}}"
    )

    result = await plan_edit(shop, workflow(key), workload)

    assert "1 field differs on each render" in result.log
    assert ("a sync will restart" in result.log) is restarts


@pytest.mark.parametrize(
    ("file", "old", "new", "fails"),
    [
        ("ops/blue.yaml", "ops/blue.yaml", "ops/blue.yaml", True),
        ("chart/values-qa.yaml", "chart/values-qa.yaml", "./chart/values-qa.yaml", True),
        ("ops/blue.yaml", "ops/blue.yaml", "ops/moved.yaml", False),
        ("ops/blue.yaml", "ops/$COLOR.yaml", "ops/$COLOR.yaml", False),
    ],
)
async def test_renaming_a_file_that_ci_still_passes_is_an_error(
    shop: Shop, file: str, old: str, new: str, fails: bool
) -> None:
    command = "steps:\n  - run: helm upgrade web ./chart -f "
    files = {TEMPLATE: CONFIG_MAP, file: "stage: qa", WORKFLOW: command + old}
    edits = {file: None, "ops/moved.yaml": "stage: qa", WORKFLOW: command + new}

    result = await plan(shop, files, edits)

    assert (result.code != 0) is fails, result.text
    assert not (fails and result.changes)


SHIP = "helm upgrade web chart -f misc/${SITE}.yaml"


@pytest.mark.parametrize(
    "ci",
    [
        {"Makefile": f"SITE := north\nship:\n\t{SHIP}"},
        {WORKFLOW: "run: ./ship.sh", "ship.sh": f"SITE=north\n. ./settings\n{SHIP}"},
        {WORKFLOW: f"env: {{SITE: north}}\njobs:\n  ship:\n    steps:\n      - run: {SHIP}"},
    ],
)
async def test_a_substituted_variable_may_be_overridden(shop: Shop, ci: dict[str, str]) -> None:
    files = {TEMPLATE: CONFIG_MAP, "misc/north.yaml": "a: 1", "misc/south.yaml": "a: 1"}

    result = await plan(shop, files | ci, {"misc/south.yaml": "a: 2"})

    assert "misc/south.yaml" in result.uncovered_paths


@pytest.mark.parametrize("path", ["deploy/live.YAML", "deploy/live.Yml", "deploy/live.JSON"])
async def test_a_values_file_has_an_extension_in_any_case(shop: Shop, path: str) -> None:
    files = {
        WORKFLOW: f"steps:\n  - run: helm upgrade --install web ./chart -f {path}\n",
        TEMPLATE: CONFIG_MAP + "  stage: {{ .Values.stage }}\n",
        path: '{"stage": "blue"}',
    }
    run = await plan(shop, files, {path: '{"stage": "green"}'})
    assert [change["name"] for change in run.changes] == ["web"]
    assert run.changed_files[path]["coverage"] == "planned"
    assert "+  stage: green" in run.comment
