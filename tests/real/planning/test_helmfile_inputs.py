"""A helmfile's entry can state the variables and the state values that its pipeline passes."""

import asyncio
import os
import subprocess
from typing import Any
from unittest.mock import AsyncMock

import pytest

from foretell.cli.app import run as run_cli
from foretell.reasons import Reason
from foretell.system.isolation import process
from tests.support.everyday.lists import freeze, list_changes, write_inventory, write_manifest
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.server import plan_in_both

CANARY = "q8Zt1VnR4kLwx"
HELMFILE = "deploy/helmfile.yaml.gotmpl"
CHART = {
    "deploy/chart/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
    "deploy/chart/templates/a.yaml": write_manifest("v1", "ConfigMap", "web")
    + "data: {text: {{ quote .Values.text }} }\n",
}
RELEASE = "releases:\n  - {name: web, chart: ./chart, values: [{text: '%s'}]}\n"
USES_REGION = '{{ env "REGION" | default "us" }}'
UNSEEN = "{{ if false }}a: b{{ end }}\n"


def write_helmfile(text: str, extra: str = "") -> dict[str, str]:
    return CHART | {HELMFILE: RELEASE % text + extra}


def list_helmfile(*policies: Any, **options: Any) -> dict[str, str]:
    return write_inventory({HELMFILE: {"environments": ["prod"], **options}}, *policies)


def has_no_visible_effect(run: Run) -> bool:
    return "No visible effect" in run.comment and Reason.UNSEEN_CHANGE not in run.reasons


async def test_a_plan_renders_the_same_as_the_printed_command(
    shop: Shop, database: str, real_tool, monkeypatch
) -> None:
    text = (
        '{{ env "REGION" }}/{{ requiredEnv (print "ZO" "NE") }}/{{ env "HIDDEN" }}/'
        "{{ .Values.tier }}/{{ add .Values.size 1 }}/{{ .Values.db.host }}/{{ .Values.color }}"
    )
    environment = {"name": "prod", "environmentVariables": {"ZONE": "a b"}}
    files = write_helmfile(text) | {"ci/prod.yaml": "{tier: gold, size: 1, color: red}"}
    files |= list_helmfile(
        environments=[environment],
        environmentVariables={"REGION": "eu"},
        valuesFiles=["/ci/{{ environment.name }}.yaml"],
        values={"size": 2},
        placeholders=["db.host"],
    )
    branches = shop.propose(files, {"ci/prod.yaml": "{tier: gold, size: 1, color: blue}"})
    expected = "eu/a b//gold/3/placeholder-db-host/blue"

    assert await asyncio.to_thread(run_cli, ["inventory", "discover"]) == 0
    (line,) = (line for line in shop.capsys.readouterr().out.splitlines() if " template " in line)
    tools = [str(real_tool(name).parent) for name in ("helmfile", "helm4")]
    variables = {"PATH": os.pathsep.join([*tools, os.defpath]), "HOME": str(shop.directory)}
    command = ["sh", "-c", line[line.index("env ") :].replace("-e prod", "")]
    assert expected in await asyncio.to_thread(
        subprocess.check_output, command, env=variables, text=True
    )

    monkeypatch.setenv("HIDDEN", CANARY)
    assert expected in (await plan_in_both(shop, database, branches)).comment


async def test_values_for_all_paths_apply_only_to_charts(shop: Shop) -> None:
    apps = "{values: {tier: gold}, valuesFiles: [missing.yaml], paths: {deploy: [prod]}}"
    text = '{{ .Values | get "tier" "none" }}'
    files = write_helmfile(text) | {"foretell.yaml": f"discovery: {{apps: {apps}}}"}

    run = await shop.plan(files, write_helmfile(f"tier-{text}"))

    assert (run.code, "tier-none" in run.comment) == (0, True)


async def test_only_helmfile_gets_the_variables(shop: Shop, monkeypatch) -> None:
    start = AsyncMock(wraps=process.run)
    monkeypatch.setattr("foretell.kubernetes.helmfile.command.run", start)
    files = write_helmfile(USES_REGION) | list_helmfile(environmentVariables={"REGION": "eu"})

    run = await shop.plan(files, write_helmfile(f"in-{USES_REGION}"))

    assert "in-eu" in run.comment
    assert {"REGION" in call.kwargs["env"] for call in start.call_args_list} == {False}


async def test_a_variable_of_the_tools_is_refused(shop: Shop) -> None:
    edits = list_helmfile(environmentVariables={"LD_PRELOAD": "a"})
    run = await shop.plan(write_helmfile("a") | list_helmfile(), edits)

    assert run.code == 1
    assert "`environmentVariables`" in run.document["entryProblems"][0]["message"]


async def test_an_override_cannot_pass_a_secret(shop: Shop, monkeypatch) -> None:
    monkeypatch.setenv("TOKEN", CANARY)
    config = {"environmentVariables": {"REGION": {"env": "TOKEN"}}}
    inventory = write_inventory({HELMFILE: ["prod"]}, overrides={"*": {"jobAgentConfig": config}})

    run = await shop.plan(write_helmfile("a") | inventory, write_helmfile(USES_REGION))

    assert "refers to a secret" in run.comment
    assert CANARY not in run.text


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize(
    "options",
    [
        {"environmentVariables": {"PASSWORD": CANARY}},
        {"values": {"password": CANARY}},
        {"valuesFiles": ["state.yaml"]},
    ],
)
async def test_a_stated_secret_is_masked(shop: Shop, options: Any, fails: bool) -> None:
    password = 'print (env "PASSWORD") (.Values | get "password" "")'
    text = f"{{{{ {password}{' | fail' * fails} }}}}"
    files = write_helmfile("a") | {"deploy/state.yaml": f"password: {CANARY}"}

    run = await shop.plan(files | list_helmfile(**options), write_helmfile(text))

    assert bool(run.changes) is not fails
    assert CANARY not in run.text


async def test_the_unknown_about_variables_names_the_option(shop: Shop) -> None:
    run = await shop.plan(
        write_helmfile(USES_REGION) | list_helmfile(), write_helmfile(USES_REGION, UNSEEN)
    )
    assert (run.risk, "`environmentVariables`" in run.comment) == ("unknown", True)


async def test_a_pull_request_cannot_vouch_for_its_own_variables(shop: Shop) -> None:
    edits = write_helmfile(USES_REGION, UNSEEN) | list_helmfile(
        environmentVariables={"REGION": "us"}
    )
    assert (await shop.plan(write_helmfile(USES_REGION) | list_helmfile(), edits)).risk == "unknown"


@pytest.mark.parametrize(
    ("text", "is_complete"),
    [
        (USES_REGION + '{{ requiredEnv "ZONE" }}', True),
        ("{{ .Values.tier }}", True),
        ('{{ requiredEnv "TOKEN" }}', False),
        ("ref+vault://db#/host", False),
        ('{{ if eq .Values.tier "gold" }}a{{ end }}', False),
    ],
)
async def test_an_edit_without_effect_is_complete_unless_a_placeholder_may_hide_it(
    shop: Shop, text: str, is_complete: bool
) -> None:
    inventory = list_helmfile(freeze(), environmentVariables={"ZONE": "a"}, placeholders=["tier"])

    run = await shop.plan(write_helmfile(text) | inventory, write_helmfile(text, UNSEEN))

    assert has_no_visible_effect(run)
    assert run.code == (0 if is_complete else 3)


async def test_a_placeholder_is_not_enough_for_the_switch_of_a_chart(shop: Shop) -> None:
    template = "deploy/chart/templates/b.yaml"
    files = write_helmfile("{{ .Values.tier }}") | {
        template: '{{ if eq .Values.text "a" }}{{ end }}'
    }
    files |= list_helmfile(freeze(), environmentVariables={}, placeholders=["tier"])

    run = await shop.plan(files, {template: '{{ if eq .Values.text "a" }}a: b{{ end }}'})

    assert (run.code, Reason.MISSING_VALUES in run.reasons) == (3, True)


@pytest.mark.parametrize(("name", "code"), [("ZONE", 0), ("OTHER", 3)])
async def test_a_new_use_blocks_unless_the_target_branch_gives_the_variable(
    shop: Shop, name: str, code: int
) -> None:
    files = write_helmfile("a") | list_helmfile(freeze(), environmentVariables={"ZONE": ""})
    edits = write_helmfile("a", f'{{{{ if env "{name}" }}}}a: b{{{{ end }}}}')
    edits |= list_helmfile(freeze(), environmentVariables={"ZONE": "", "OTHER": ""})

    assert (await shop.plan(files, edits)).code == code


@pytest.mark.parametrize(("stated", "code"), [({"ZONE": ""}, 0), ({}, 3)])
async def test_a_new_helmfile_may_use_the_variables_of_the_target_branch_s_pattern(
    shop: Shop, stated: dict[str, str], code: int
) -> None:
    def list_all(variables: dict[str, str]) -> dict[str, str]:
        entry = {"environments": ["prod"], "environmentVariables": variables}
        rule = {"name": "any", "rego": 'package any\ndeny contains "never" if false'}
        policy = {"name": "any", "rules": [{"planValidationOpa": rule}]}
        return write_inventory({"*/helmfile.yaml.gotmpl": entry}, policy)

    other = {
        "other/helmfile.yaml.gotmpl": "releases: [{name: a, namespace: b, chart: ../deploy/chart}]"
    }
    new = write_helmfile("a", '{{ if env "ZONE" }}a: b{{ end }}')

    run = await shop.plan(CHART | other | list_all(stated), new | list_all({"ZONE": ""}))

    assert run.code == code


@pytest.mark.parametrize(
    ("helmfile", "has_rule"),
    [
        (RELEASE % "{{ .Values.db.host }}", False),
        (RELEASE % "{{ .Values.db.host }}", True),
        ("releases: [{name: a, chart: ./chart, condition: a.enabled}]", False),
    ],
)
async def test_a_missing_state_value_makes_a_new_helmfile_unknown(
    shop: Shop, helmfile: str, has_rule: bool
) -> None:
    policies = [freeze()] * has_rule
    files = CHART | write_inventory({"*/helmfile.yaml.gotmpl": ["prod"]}, *policies)
    files["other/helmfile.yaml.gotmpl"] = "releases: [{name: b, chart: ../deploy/chart}]"

    run = await shop.plan(files, {HELMFILE: helmfile})

    assert (run.code, run.risk) == ((3, "blocked") if has_rule else (0, "unknown"))
    assert "`placeholders`" in run.comment


async def test_a_mistyped_state_value_still_fails_an_existing_helmfile(shop: Shop) -> None:
    files = write_helmfile("{{ .Values.tier }}") | list_helmfile(values={"tier": "gold"})
    run = await shop.plan(files, write_helmfile("{{ .Values.teir }}"))

    assert (run.code, list_changes(run)) == (1, set())


async def test_an_edited_entry_affects_a_helmfile_that_fails(shop: Shop) -> None:
    files = write_helmfile("{{ .Values.tier }}") | list_helmfile(values={"size": 1})
    assert (await shop.plan(files, list_helmfile(values={"size": 2}))).risk == "unknown"


async def test_the_same_change_can_list_a_placeholder_that_hides_no_value(shop: Shop) -> None:
    options = {"valuesFiles": ["/ci/prod.yaml"]}
    files = write_helmfile("plain") | list_helmfile(**options) | {"ci/prod.yaml": "tier: gold"}
    edits = write_helmfile('{{ .Values.tag }}/{{ .Values.tier }}/{{ .Values | get "size" "s" }}')
    edits |= list_helmfile(**options, placeholders=["tag", "tier", "size"])

    result = await shop.plan(files, edits, "--no-validate")

    assert (result.code, result.risk) == (0, "review")
    assert "for tag, because" in result.get_diagnostic(Reason.BORROWED_PLACEHOLDER).detail
    assert "placeholder-tag/gold/s" in result.comment
