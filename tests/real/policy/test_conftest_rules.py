"""Conftest policies get the same verdicts from Foretell as from the real `conftest`."""

import json
import re
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from foretell.errors import InvalidRequest
from foretell.inventory.bundle import merge_files
from foretell.inventory.load import load_inventory, parse_inventory
from foretell.kubernetes.diff import CompareOptions, compare, make_kind_result
from foretell.model.digest import Key
from foretell.model.inputs.context import Side, Version
from foretell.model.results.result import Kind
from foretell.model.verdict import Rule, VerdictStatus, list_rules
from foretell.policy.input import make_policy_input
from foretell.testing.agents import make_context
from tests.support.policy.opa_contract import make_rule
from tests.support.tools.downloads import make_opa

FindTool = Callable[[str], Path]
INVENTORY = "policies: [{name: old, rules: [{planValidationOpa: {name: all, conftest: policy}}]}]"
OBJECTS = [
    {"kind": "Deployment", "metadata": {"name": "web"}, "spec": {"cpu": "100m"}},
    {"kind": "Deployment", "metadata": {"name": "batch"}, "spec": {"cpu": "8"}},
    {"kind": "Service", "metadata": {"name": "edge"}},
]
PLAN = {"resource_changes": [{"address": "db.main", "change": {"actions": ["delete"]}}]}
POLICY_INPUT = {
    "manifest": {"changes": [{"action": "add", "after": [value]} for value in OBJECTS]},
    "plan": {"proposed": PLAN},
}
DIRECTORIES = {
    "v0 with a helper package and a unit test": {
        "main.rego": """package main
            import data.lib.kinds
            deny[msg] { kinds.is("Deploy"); msg := sprintf("no %s", [input.metadata.name]) }
            warn[msg] { any([input.kind == "Service"]); msg := "exposed" }""",
        "lib/kinds.rego": "package lib.kinds\nis(kind) { re_match(kind, input.kind) }",
        "main_test.rego": 'package main\ntest_a { deny with input as parse_config("yaml", "{}") }',
    },
    "v0 with a migrated file": {
        "a.rego": """package main
            import future.keywords.in
            deny[r.address] { some r in input.resource_changes; "delete" in r.change.actions }""",
        "b.rego": "package main\nimport rego.v1\ndeny contains input.metadata.name",
    },
    "v1 with several namespaces": {
        "a.rego": 'package main\nviolation contains {"msg": input.kind, "id": 1}',
        "load_test.rego": 'package load\nwarn_x contains "slow" if input.spec\nwarn_days := 30',
    },
    "v1 with exceptions": {
        "a.rego": """package main
            deny_run_as_root contains "root" if input.spec
            deny contains "plain" if input.kind""",
        "b.rego": """package main
            exception contains ["run_as_root"] if input.metadata.name == "web"
            exception contains [""] if input.kind == "Service" """,
        "c.rego": 'package other\ndeny_run_as_root contains "still root" if input.spec',
    },
    "v1 with a failing built-in function": {
        "a.rego": 'package main\ndeny contains "greedy" if to_number(input.spec.cpu) > 4',
    },
    "v1 with annotations": {
        "a.rego": "package main\n# METADATA\n# title: Titled\n"
        "deny contains rego.metadata.rule().title if input.spec",
    },
}


def load_rule(directory: Path, files: Mapping[str, str]) -> Rule:
    for name, text in files.items():
        path = directory / "policy" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    (directory / "foretell.yaml").write_text(INVENTORY)
    (policy,) = load_inventory([directory / "foretell.yaml"]).inventory.policies
    return list_rules(policy)[0]


def run_conftest(conftest: Path, directory: Path, rego_version: str) -> Any:
    (directory / "objects.yaml").write_text("\n---\n".join(map(json.dumps, OBJECTS)))
    (directory / "plan.json").write_text(json.dumps(PLAN))
    command = [str(conftest), "test", "objects.yaml", "plan.json", "--all-namespaces"]
    command += ["--output=json", "--no-fail", f"--rego-version={rego_version}"]
    return json.loads(subprocess.check_output(command, cwd=directory))


@pytest.mark.parametrize("name", DIRECTORIES)
async def test_the_messages_equal_those_of_conftest(
    real_tool: FindTool, tmp_path: Path, name: str
) -> None:
    rule = load_rule(tmp_path, DIRECTORIES[name])
    results = run_conftest(real_tool("conftest"), tmp_path, name.split()[0])

    (verdict,) = await make_opa(real_tool("opa")).evaluate([rule], POLICY_INPUT)

    assert verdict.status is VerdictStatus.DENIED, verdict.message
    denials = tuple(denial.message for denial in verdict.denials)
    for key, messages in (("failures", denials), ("warnings", verdict.warnings)):
        expected = [entry["msg"] for result in results for entry in result.get(key, ())]
        without_titles = [re.sub(r"^\w+/\w+: ", "", message) for message in messages]
        assert sorted(without_titles) == sorted(expected)


@pytest.mark.parametrize(
    ("rego", "error"),
    [
        ("deny contains data.limits.text", "line 2: no package in the directory defines data.lim"),
        ("deny contains data.conftest.file.name", "data.conftest isn't supported"),
        ("deny contains input[_].contents.kind", "--combine isn't supported"),
        ("deny contains opa.runtime().env.STAGE", "opa.runtime isn't supported"),
        ('deny contains "plain" if input.stringData', "input.stringData isn't supported"),
        ('deny[m] { m := http.send({"url": "x"}).body }', "http.send isn't supported"),
        ('deny[m] { m := parse_config_file("a") }', "Conftest's own functions aren't supported"),
        ("deny[m] { typo(m) }", "team/a.rego, line 2: undefined function typo"),
        ("deny contains m if typo(m)", "team/a.rego, line 2: undefined function typo"),
        ("deny contains data.main.banned", "no package in the directory defines data.main.banned"),
        ('deny contains "x" if object.get(input, "stringData", false)', "stringData isn't"),
        ("allow := true", "no file has a `deny`"),
    ],
)
async def test_an_unsupported_policy_is_an_error(
    real_tool: FindTool, tmp_path: Path, rego: str, error: str
) -> None:
    rule = load_rule(tmp_path, {"team/a.rego": f"package main\n{rego}"})
    opa = make_opa(real_tool("opa"))

    (verdict,) = await opa.evaluate([rule], POLICY_INPUT)

    assert verdict.status is VerdictStatus.ERRORED
    assert error in verdict.message
    with pytest.raises(InvalidRequest, match=re.escape(error)):
        await opa.check([rule])


@pytest.mark.parametrize(
    ("rego", "error"),
    [
        ('deny contains sprintf("%d", [n]) if some n in numbers.range(1, 400)', "limit is 1,000"),
        ('deny["a map"] if true', "expected a set"),
    ],
)
async def test_the_output_has_the_limits_of_a_native_rule(
    real_tool: FindTool, tmp_path: Path, rego: str, error: str
) -> None:
    rule = load_rule(tmp_path, {"a.rego": f"package main\n{rego}"})
    (verdict,) = await make_opa(real_tool("opa")).evaluate([rule], POLICY_INPUT)
    assert error in verdict.message


async def test_only_conftest_policies_get_the_objects_without_their_default_namespace(
    real_tool: FindTool, tmp_path: Path
) -> None:
    def render(name: str) -> str:
        return f"---\n{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}}}\n"

    rego = """package main
        deny contains "no namespace" if not input.metadata.namespace
        warn contains "once" if input.metadata.name == "web" """
    native = "package main\ndeny contains o.kind if { o := input[_].changes[_].after[_]\n"
    native += "not o.metadata.namespace }"
    rules = [load_rule(tmp_path, {"a.rego": rego}), make_rule(native)]
    options = CompareOptions(default_namespace="shop", head_variants=render("variant"))
    comparison = compare(render("same"), render("same") + render("web"), options)
    result = make_kind_result(Kind("manifest"), comparison, Key(bytes(32)))

    context = make_context("helm", current=None, proposed=Side(Version("v"), {}, {}, {}, {}, {}))
    policy_input = make_policy_input(context, [result])
    verdict, native_verdict = await make_opa(real_tool("opa")).evaluate(rules, policy_input)

    denials = [denial.message for denial in verdict.denials]
    assert denials == ["Pod/variant: no namespace", "Pod/web: no namespace"]
    assert verdict.warnings == ("Pod/web: once",)
    assert native_verdict.status is VerdictStatus.PASSED


def test_a_directory_without_policies_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(InvalidRequest, match=r"foretell.yaml:1.*conftest: found no policies"):
        load_rule(tmp_path, {"README.md": ""})


def test_an_upload_to_a_server_includes_the_files(tmp_path: Path) -> None:
    load_rule(tmp_path, DIRECTORIES["v1 with exceptions"])
    paths = [tmp_path / "foretell.yaml"]
    inventory = load_inventory(paths).inventory

    assert parse_inventory({"body.yaml": merge_files(paths, inventory)}).inventory == inventory
