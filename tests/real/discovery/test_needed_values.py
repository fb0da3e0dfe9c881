"""A placeholder doesn't hide that a change breaks the render of a listed chart."""

import json
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.model.diagnostic import is_unknown
from foretell.model.inputs.context import Revisions
from foretell.model.names import TargetNames
from foretell.model.results.result import Done
from foretell.reasons import Reason
from foretell.testing.agents import plan_until_done
from tests.support.canary import assert_absent
from tests.support.everyday.plans import Shop
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files
from tests.support.kubernetes.deployers import application
from tests.support.kubernetes.gitops import Planner, list_changes

TEMPLATE = "chart/templates/web.yaml"
VALUES = "chart/values-prod.yaml"
PREVIEW = ".github/workflows/preview.yml"
PRODUCTION = ".github/workflows/production.yml"
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata:\n  color: red\n"
READS_QUEUE = {TEMPLATE: CONFIG_MAP + '  queue: "{{ .Values.queue.name }}"\n'}
REQUIRES_QUEUE = {TEMPLATE: CONFIG_MAP + "  queue: {{ required `a queue` (.Values.queue).name }}\n"}
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
    "chart/values.yaml": "",
    VALUES: "",
    TEMPLATE: CONFIG_MAP,
}
RULE = {"name": "any", "enforcement": "mandatory", "rego": "package foretell\ndeny := set()"}
POLICY = {"name": "all", "rules": [{"planValidationOpa": RULE}]}


def listing(*policies: Any, **options: Any) -> dict[str, str]:
    entry = {"environments": ["prod"], "valuesFiles": ["values-prod.yaml"], **options}
    inventory = {"discovery": {"apps": {"paths": {"chart": entry}}}, "policies": policies}
    return {"foretell.yaml": json.dumps(inventory)}


def workflows(preview: str = "", production: str = "") -> dict[str, str]:
    """Return two workflows that may both deploy production, and that set these keys."""

    def write(release: str, keys: str) -> str:
        options = "".join(f" --set {key}=canary-Zq81" for key in keys.split())
        return f"steps:\n  - run: helm upgrade {release} chart --values $VALUES{options}\n"

    return {PREVIEW: write("$NAME", preview), PRODUCTION: write("web", production)}


async def plan_listed_chart(planner: Planner, files: Files, edits: Files) -> Done:
    """Plan only the target of `listing()`, which is enough for what the agent decides."""
    context = planner.make_context({**CHART, **files}, edits, chart="chart", valuesFiles=[VALUES])
    metadata = TargetNames("web", "prod", is_listed=True).to_metadata()
    base, head = (
        replace(side, resource={**side.resource, "metadata": metadata})
        for side in (context.current, context.proposed)
        if side
    )
    assert base.checkout
    assert head.checkout
    revisions = Revisions(base.checkout, head.checkout)
    context = replace(context, current=base, proposed=head, revisions=revisions)
    return (await plan_until_done(HelmAgent(planner.tools), context))[0]


ONLY_PREVIEW = workflows(preview="queue.name")
BOTH = workflows(preview="queue.name", production="queue.name")


async def test_a_key_that_only_the_preview_sets_fails_production(shop: Shop, database: str) -> None:
    branches = shop.propose(CHART | listing() | workflows(), READS_QUEUE | ONLY_PREVIEW)

    result = await plan_in_both(shop, database, branches)

    assert (result.code, result.risk) == (1, "blocked")
    for words in ("`queue.name`", f"{PRODUCTION}:2", "`placeholders`", "nil pointer"):
        assert words in result.messages
        assert words.strip("`") in result.comment
    assert PREVIEW not in result.messages
    assert "placeholder-queue-name" not in result.text
    assert "your CI sets" not in result.text
    assert_absent("canary-Zq81", result.text)


@pytest.mark.usefixtures("shared_renders")
@pytest.mark.parametrize(
    ("files", "edits"),
    [
        (REQUIRES_QUEUE | {VALUES: "queue: {name: a}"}, {VALUES: ""}),
        (READS_QUEUE | BOTH, ONLY_PREVIEW | {VALUES: "size: 1"}),
        (workflows("queue.name", "queue.url") | READS_QUEUE, REQUIRES_QUEUE),
    ],
    ids=["values", "removed option", "the base only needs the map"],
)
async def test_other_changes_make_a_key_necessary(
    planner: Planner, files: dict[str, str], edits: dict[str, str]
) -> None:
    done = await plan_listed_chart(planner, ONLY_PREVIEW | files, edits)

    assert f"{PRODUCTION}:2 doesn't set `queue.name`" in done.failure


async def test_a_new_chart_needs_its_key_from_each_command(shop: Shop) -> None:
    shop.propose(ONLY_PREVIEW, CHART | listing() | REQUIRES_QUEUE)

    result = await shop.plan_on_laptop("--no-validate")

    assert result.code == 1
    assert f"{PRODUCTION}:2 doesn't set `queue.name`" in result.messages


MATRIX = """\
jobs:
  deploy:
    strategy:
      matrix:
        include: [{env: prod}, {env: preview, extra: --set queue.name=canary-Zq81}]
    steps:
      - run: helm upgrade web chart -f chart/values-${{ matrix.env }}.yaml ${{ matrix.extra }}
"""


async def test_an_uncertain_option_allows_no_new_placeholder(shop: Shop) -> None:
    shop.propose(CHART | listing() | {PRODUCTION: MATRIX}, READS_QUEUE)

    result = await shop.plan_on_laptop("--no-validate")

    assert result.code == 1
    for words in (PRODUCTION, "may not set `queue.name`", "`placeholders`", "nil pointer"):
        assert words in result.messages
    assert_absent("canary-Zq81", result.text)


@pytest.mark.parametrize(
    ("files", "edits"),
    [
        ({}, READS_QUEUE),
        (listing() | READS_QUEUE, {TEMPLATE: READS_QUEUE[TEMPLATE].replace("red", "blue")}),
        (
            listing()
            | {
                PRODUCTION: "env: {ARGS: --set queue.name=a}\n"
                + MATRIX.replace("matrix.extra", "env.ARGS")
            },
            READS_QUEUE,
        ),
    ],
    ids=["no list", "the base needs it too", "certain"],
)
async def test_an_option_in_a_variable_can_allow_a_placeholder(
    shop: Shop, files: dict[str, str], edits: dict[str, str]
) -> None:
    shop.propose(CHART | {PRODUCTION: MATRIX} | files, edits)

    result = await shop.plan_on_laptop("--no-validate")

    assert (result.code, result.risk, len(result.changes)) == (0, "review", 1)
    assert "your CI sets: queue.name" in result.get_diagnostic(Reason.PLACEHOLDER).detail


async def test_a_new_chart_needs_a_command_or_a_listed_placeholder(shop: Shop) -> None:
    shop.propose({"README.md": ""}, CHART | listing() | REQUIRES_QUEUE)

    result = await shop.plan_on_laptop("--no-validate")

    assert result.code == 1
    assert "no helm command for this release sets `queue.name`" in result.messages


@pytest.mark.usefixtures("shared_renders")
@pytest.mark.parametrize(
    ("files", "edits"),
    [
        (BOTH, READS_QUEUE),
        (workflows("queue.name", "queue.address"), READS_QUEUE),
        (ONLY_PREVIEW | READS_QUEUE, {TEMPLATE: READS_QUEUE[TEMPLATE].replace("red", "blue")}),
    ],
    ids=["all commands set it", "another key creates its map", "the base needs it too"],
)
async def test_a_placeholder_stays_if_the_change_breaks_no_command(
    planner: Planner, files: dict[str, str], edits: dict[str, str]
) -> None:
    done = await plan_listed_chart(planner, files, edits)

    assert (done.failure, is_unknown(done.diagnostics), len(list_changes(done))) == ("", False, 1)
    (placeholder,) = {one.detail for one in done.diagnostics if one.reason is Reason.PLACEHOLDER}
    assert "queue.name" in placeholder


async def test_without_a_list_the_note_names_the_command(shop: Shop) -> None:
    result = await shop.plan(CHART | ONLY_PREVIEW, READS_QUEUE, "--no-validate")

    assert result.code == 0
    assert f"{PRODUCTION}:2 doesn't set" in result.comment
    assert "your CI sets" not in result.text


async def test_the_note_names_the_command_if_the_base_is_broken(shop: Shop) -> None:
    shop.propose(CHART | listing() | ONLY_PREVIEW | {TEMPLATE: "{{ nope }}"}, READS_QUEUE)

    result = await shop.plan_on_laptop("--no-validate")

    assert result.code == 0
    assert f"{PRODUCTION}:2 doesn't set" in result.get_diagnostic(Reason.PLACEHOLDER).detail


async def test_the_same_change_can_list_the_placeholder(shop: Shop, database: str) -> None:
    edits = READS_QUEUE | listing(POLICY, placeholders=["queue.name", "unused"])
    branches = shop.propose(CHART | listing(POLICY) | workflows("queue.other"), edits)

    result = await plan_in_both(shop, database, branches, [POLICY])
    on_laptop = await shop.plan_on_laptop("--no-validate")

    for run in (result, on_laptop):
        assert (run.code, run.risk, len(run.targets)) == (0, "review", 2)
        assert "for queue.name, because" in run.get_diagnostic(Reason.BORROWED_PLACEHOLDER).detail
    assert "borrows" in result.comment


@pytest.mark.parametrize(
    ("edits", "files", "code"),
    [
        ({VALUES: "queue: {name: forbidden}"}, [], 3),
        ({"chart/values.yaml": "queue: {name: forbidden}"}, [], 3),
        ({"chart/more.yaml": "queue: {name: forbidden}"}, ["more.yaml"], 1),
    ],
    ids=["values file", "default", "new values file"],
)
async def test_a_new_placeholder_masks_no_value_from_a_rule(
    shop: Shop, edits: dict[str, str], files: list[str], code: int
) -> None:
    rego = 'package foretell\ndeny contains "no" if contains(json.marshal(input), "forbidden")'
    policy = {"name": "all", "rules": [{"planValidationOpa": RULE | {"rego": rego}}]}
    edited = listing(policy, placeholders=["queue.name"], valuesFiles=["values-prod.yaml", *files])

    result = await shop.plan(
        CHART | listing(policy), REQUIRES_QUEUE | edited | edits, "--no-validate"
    )

    assert result.code == code
    assert Reason.BORROWED_PLACEHOLDER not in result.reasons


async def test_a_borrowed_switch_hides_no_lines_from_a_rule(shop: Shop) -> None:
    lines = "  {{- if eq .Values.queue.name `jobs` }}\n  admin: root\n  {{- end }}\n"
    edits = {TEMPLATE: READS_QUEUE[TEMPLATE] + lines} | listing(POLICY, placeholders=["queue.name"])

    result = await shop.plan(CHART | listing(POLICY) | BOTH, edits, "--no-validate")

    assert result.code == 3
    assert "may render other lines" in result.get_diagnostic(Reason.PLACEHOLDER).detail


@pytest.mark.parametrize(
    ("ci", "tunnel", "name"),
    [
        ({}, "{enabled: false}", "tunnel.enabled"),
        (workflows(preview="tunnel.enabled"), "{enabled: false}", "tunnel.enabled"),
        ({}, "{}", "tunnel"),
    ],
    ids=["no CI", "preview", "only its map"],
)
async def test_a_change_can_supply_a_value_that_the_render_lacked(
    shop: Shop, ci: dict[str, str], tunnel: str, name: str
) -> None:
    template = CONFIG_MAP + "  {{- if .Values.tunnel.enabled }}\n  tunnel: a\n  {{- end }}\n"
    files = CHART | listing(POLICY) | ci | {TEMPLATE: template}

    result = await shop.plan(files, {VALUES: f"tunnel: {tunnel}"}, "--no-validate")

    assert (result.code, result.risk) == (0, "review")
    assert result.document["headline"] == "The change supplies a value that the render lacked"
    assert result.get_diagnostic(Reason.SUPPLIED_VALUE).detail.endswith(f"lacked: {name}")
    assert f"supplies a value that the render lacked: {name}" in result.comment
    for claim in ("no visible effect", "values lack", "files lack", "no changes"):
        assert claim not in (result.comment + result.log).lower()


async def test_a_supplied_value_shows_although_another_command_sets_it(shop: Shop) -> None:
    shop.propose(CHART | listing() | ONLY_PREVIEW | READS_QUEUE, {VALUES: "queue: {name: jobs}"})

    result = await shop.plan_on_laptop("--no-validate")

    (change,) = result.changes
    assert "+  queue: jobs" in change["diff"]
    assert Reason.PLACEHOLDER not in result.reasons


@pytest.mark.parametrize(("placeholders", "code"), [([], 1), (["queue.name"], 0)])
async def test_an_app_of_apps_beside_another_path_follows_the_same_rule(
    shop: Shop, placeholders: list[str], code: int
) -> None:
    def list_paths(keys: list[str]) -> dict[str, str]:
        chart = {"environments": ["prod"], "valuesFiles": [], "placeholders": keys}
        apps = {"paths": {"chart": chart, "flags": ["prod"]}}
        return {"foretell.yaml": json.dumps({"discovery": {"apps": apps}})}

    files = CHART | ONLY_PREVIEW | list_paths([])
    files["chart/templates/jobs.yaml"] = application(path="jobs")
    for name in ("flags", "jobs"):
        files[f"{name}/config.yaml"] = CONFIG_MAP.replace("web", name)
    shop.propose(files, READS_QUEUE | list_paths(placeholders))

    result = await shop.plan_on_laptop("--no-validate")

    assert result.code == code
    assert (f"{PRODUCTION}:2 doesn't set" in result.messages) is bool(code)
    assert {change["action"] for change in result.changes} == (set() if code else {"modify"})


async def test_the_error_behind_a_refused_placeholder_is_masked(shop: Shop) -> None:
    line = "  queue: {{ required (print `no queue for ` .Values.password) (.Values.queue).name }}\n"
    files = CHART | listing() | ONLY_PREVIEW | {VALUES: "password: canary-Wm47-pass"}

    result = await shop.plan(files, {TEMPLATE: CONFIG_MAP + line}, "--no-validate")

    assert "no queue for" in result.messages
    assert_absent("canary-Wm47-pass", result.text)
