"""A plan knows the keys that CI passes with `--set`, but not their values."""

import json
from pathlib import Path

import pytest

from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.model.diagnostic import is_unknown
from foretell.model.inputs.inventory import Guesses
from foretell.model.results.result import Done
from foretell.reasons import Reason
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools
from tests.support.canary import assert_absent
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files
from tests.support.kubernetes.gitops import Planner, join_details, list_changes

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


async def plan_chart(planner: Planner, files: Files, edits: Files) -> Done:
    """Plan only the chart's target, which is enough for what the agent decides."""
    guesses = Guesses(has_guessed_values=True)
    done = await planner.commit(
        {**CHART, **files}, edits, HelmAgent, chart="chart", guesses=guesses
    )
    assert_absent("canary-Zq81", repr(done))
    return done


def list_assumptions(result: Run) -> str:
    return " ".join(text for target in result.targets for text in target["assumptions"])


async def test_a_value_with_a_default_adds_no_warning(shop: Shop) -> None:
    result = await plan_edit(shop, workflow("image.tag"), "  tag: {{ .Values.image.tag }}")

    assert len(result.changes) == 1
    assert not result.messages.strip()
    assert Reason.PLACEHOLDER not in result.reasons
    assert "placeholder" not in result.text


THREE_KEYS = workflow("db.key", "db.other", "image.tag")


async def test_a_value_that_the_chart_needs_gets_a_placeholder(shop: Shop) -> None:
    result = await plan_edit(shop, THREE_KEYS, "  key: {{ .Values.db.key }}")

    assert (result.code, result.risk, len(result.changes)) == (0, "review", 1)
    assert result.get_diagnostic(Reason.PLACEHOLDER).detail.count("db.") == 1
    assert "image.tag" not in list_assumptions(result)
    assert "```yaml" not in result.comment


@pytest.mark.parametrize(
    ("helm", "lines"),
    [
        ("helm3", "  key: {{ .Values.db.key }}"),
        ("helm3", "  key: {{ (.Values.db).key | b64enc }}"),
        ("helm4", "{{ $db := .Values.db | default dict }}\n  key: {{ $db.key | b64enc }}"),
        ("helm4", "{{ if not .Values.db }}\n{{ fail `set the key` }}\n{{ end }}"),
    ],
    ids=["nil pointer in Helm 3", "function", "variable", "fail"],
)
async def test_other_errors_of_helm_lead_to_the_needed_value_too(
    real_tool, tmp_path: Path, helm: str, lines: str
) -> None:
    template = CONFIG_MAP + lines
    edits = {TEMPLATE: template.replace("red", "new")}
    settings = make_settings(helm=real_tool(helm), cache_dir=tmp_path / "cache")

    async with agent_tools(settings) as tools:
        done = await plan_chart(Planner(tools, tmp_path), THREE_KEYS | {TEMPLATE: template}, edits)

    assert (done.failure, is_unknown(done.diagnostics), len(list_changes(done))) == ("", False, 1)
    (placeholder,) = {one.detail for one in done.diagnostics if one.reason is Reason.PLACEHOLDER}
    assert placeholder.count("db.") == 1
    assert "image.tag" not in placeholder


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
async def test_a_failure_that_a_placeholder_may_cause_does_not_block(
    planner: Planner, line: str
) -> None:
    files = workflow("key") | {TEMPLATE: REQUIRES_KEY}

    done = await plan_chart(planner, files, {TEMPLATE: REQUIRES_KEY + line})

    assert (done.failure, is_unknown(done.diagnostics)) == ("", True)
    assert "placeholder for key" in join_details(done, Reason.HIDDEN_VALUE)


async def test_another_failure_beside_a_placeholder_still_blocks(shop: Shop) -> None:
    files = workflow("key") | {TEMPLATE: REQUIRES_KEY}

    result = await plan(shop, files, {TEMPLATE: REQUIRES_KEY + "  a: {{ .Values.imgae.tag }}"})

    assert result.risk == "blocked"


@pytest.mark.parametrize("line", [" a: b\nc", "{{ if }}"])
async def test_a_syntax_error_beside_a_placeholder_fails(planner: Planner, line: str) -> None:
    files = workflow("key") | {TEMPLATE: REQUIRES_KEY}

    assert (await plan_chart(planner, files, {TEMPLATE: REQUIRES_KEY + line})).failure


@pytest.mark.parametrize(("on_incomplete", "code"), [("block", 3), ("warn", 0)])
async def test_a_mandatory_rule_does_not_pass_an_edit_behind_a_value_from_ci(
    shop: Shop, database: str, on_incomplete: str, code: int
) -> None:
    rule = {"name": "any", "enforcement": "mandatory", "rego": "package foretell\ndeny := set()"}
    policy = {"name": "all", "onIncomplete": on_incomplete, "rules": [{"planValidationOpa": rule}]}
    files = CHART | workflow("stage") | {"foretell.yaml": json.dumps({"policies": [policy]})}
    branches = shop.propose(files | {TEMPLATE: CONFIG_MAP}, {TEMPLATE: CONFIG_MAP + ONLY_IN_PROD})

    if on_incomplete == "warn":  # the default needs no server: test_unseen_edits.py has one
        result = await plan_in_both(shop, database, branches, [policy])
    else:
        result = await shop.plan_pull_request(branches)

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


def run_in_ci(*lines: str) -> dict[str, str]:
    return {WORKFLOW: "steps:\n  - run: |\n" + "".join(f"      {line}\n" for line in lines)}


@pytest.mark.parametrize(
    ("lines", "code"),
    [
        (["kind create cluster", "helm upgrade web chart --set db.key=$KEY"], 0),
        (["helm upgrade web chart -f $VALUES"], 0),
        (["helm upgrade web chart -f chart/values-prod.yaml"], 1),
    ],
    ids=["after a test", "file in a secret", "file without it"],
)
async def test_a_new_chart_passes_only_if_ci_may_supply_its_value(
    shop: Shop, lines: list[str], code: int
) -> None:
    chart = CHART | {TEMPLATE: CONFIG_MAP + "  key: {{ .Values.db.key }}"}
    branches = shop.propose(run_in_ci(*lines), chart)

    result = await shop.plan_pull_request(branches, "--no-validate")

    assert result.code == code, result.comment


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


@pytest.mark.parametrize(
    ("files", "key", "path"),
    [
        (SUBCHART, "db.enabled", "chart/charts/db/templates/db.yaml"),
        (CHOSEN_FILE, "stage", "chart/files/prod.conf"),
    ],
    ids=["subchart", "file"],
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


async def test_a_file_of_an_unplanned_command_is_not_covered(shop: Shop) -> None:
    commands = (
        "helm upgrade db acme/db -f deploy/remote.json",
        "helm upgrade web chart --set-file config=./deploy/set.json",
        "FILE=deploy/variable.json; helm upgrade web chart -f $FILE",
        "ARGS='-f deploy/options.json'; helm upgrade web chart $ARGS",
    )
    paths = [f"deploy/{name}.json" for name in ("options", "remote", "set", "variable")]
    steps = "".join(f"  - run: |\n      {command}\n" for command in commands)
    edits = dict.fromkeys([*paths, *(f"src/{path}" for path in paths)], "{}")

    result = await plan(shop, {WORKFLOW: f"steps:\n{steps}", TEMPLATE: CONFIG_MAP}, edits)

    assert sorted(result.uncovered_paths) == paths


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


async def test_a_substituted_variable_may_be_overridden(shop: Shop) -> None:
    ship = "helm upgrade web chart -f %s/${SITE}.yaml"
    job = f"jobs:\n  ship:\n    steps:\n      - run: {ship % 'job'}"
    files = {
        TEMPLATE: CONFIG_MAP,
        "Makefile": f"SITE := north\nship:\n\t{ship % 'make'}",
        ".github/workflows/script.yml": "run: ./ship.sh",
        "ship.sh": f"SITE=north\n. ./settings\n{ship % 'script'}",
        WORKFLOW: f"env: {{SITE: north}}\n{job}",
    }
    edits = {}
    for directory in ("job", "make", "script"):
        files |= {f"{directory}/north.yaml": "a: 1", f"{directory}/south.yaml": "a: 1"}
        edits[f"{directory}/south.yaml"] = "a: 2"

    result = await plan(shop, files, edits)

    assert set(edits) <= set(result.uncovered_paths)


async def test_a_values_file_has_an_extension_in_any_case(shop: Shop) -> None:
    colors = {"deploy/a.YAML": "green", "deploy/b.Yml": "pink", "deploy/c.JSON": "teal"}
    files = dict.fromkeys(colors, '{"stage": "blue"}')
    files[TEMPLATE] = CONFIG_MAP + "  stage: {{ .Values.stage }}\n"
    files |= run_in_ci(*(f"helm upgrade --install web ./chart -f {path}" for path in colors))
    edits = {path: json.dumps({"stage": color}) for path, color in colors.items()}

    run = await plan(shop, files, edits)

    assert [change["name"] for change in run.changes] == ["web"] * len(colors)
    for path, color in colors.items():
        assert run.changed_files[path]["coverage"] == "planned"
        assert color in run.comment
        assert any(f"+  stage: {color}" in change["diff"] for change in run.changes)
