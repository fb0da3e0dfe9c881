"""Tests of `foretell.policy.opa` for both ways to run OPA: the library and the tool."""

from dataclasses import dataclass
from typing import Any

import pytest

from foretell.errors import InvalidRequest
from foretell.model.verdict import Denial, Rule, Verdict, VerdictStatus
from foretell.policy.opa import Opa

SERVICE = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "old"}}
INPUT: dict[str, Any] = {
    "manifest": {
        "current": [SERVICE],
        "proposed": [],
        "has_changes": True,
        "changes": [
            {"kind": "Service", "name": "old", "action": "delete", "before": [SERVICE], "after": []}
        ],
    },
    "agent_type": "helm",
    "environment": {"id": "e", "name": "production", "metadata": {"größe": "groß"}},
    "resource": {"config": {"id": 9007199254740993}},
    "current_version": None,
}


@dataclass(frozen=True, slots=True)
class Case:
    """A module's text after `package main`, and the messages of its rules."""

    rego: str
    deny: tuple[str, ...] = ()
    warn: tuple[str, ...] = ()
    package: str = "package main"

    @property
    def text(self) -> str:
        return f"{self.package}\n{self.rego}\n"


CASES = {
    "denies": Case('deny contains "no" if input.agent_type == "helm"', ("no",)),
    "condition doesn't hold": Case('deny contains "no" if input.agent_type == "argo-cd"'),
    "warns": Case('warn contains "look"', warn=("look",)),
    "denies and warns": Case(
        'deny contains "no"\nwarn contains {"msg": "look"}', ("no",), ("look",)
    ),
    "list": Case('deny := ["b", "a"]', ("a", "b")),
    "undefined": Case('deny := {"a"} if input.resource.metadata.nothing'),
    "default": Case(
        'default deny := ["no"]\ndeny := [] if input.resource.metadata.nothing', ("no",)
    ),
    "Conftest's names": Case(
        'deny_latest contains "a"\nviolation contains {"msg": "b"}\nwarn_tag contains "c"\n'
        "deny_if(x) if x == 1",
        ("a", "b"),
        ("c",),
    ),
    "import rego.v1": Case('import rego.v1\ndeny contains "no"', ("no",)),
    "own package by its full name": Case(
        'word := "hi"\ndeny contains data.main.word\ndeny contains data.main["word"]', ("hi",)
    ),
    "own annotations": Case(
        "# METADATA\n# title: No deletes\ndeny contains rego.metadata.rule().title", ("No deletes",)
    ),
    "any package name": Case('deny contains "no"', ("no",), package='package company["a-b"].shop'),
    "comment before the package": Case(
        'deny contains "no"', ("no",), package="# package of rules\n\n  package   main"
    ),
    "data as a field": Case(
        'x := {"data": {"a": "1"}}\ndeny contains x.data.a # data.company', ("1",)
    ),
    "large numbers are exact": Case(
        'deny contains "same" if input.resource.config.id == 9007199254740992'
    ),
    "unicode": Case('deny contains "😀" if input.environment.metadata["größe"] == "groß"', ("😀",)),
    "null is defined": Case(
        'deny contains "unknown" if input.current_version == null', ("unknown",)
    ),
}


@dataclass(frozen=True, slots=True)
class BadRule:
    """A rule with a substring of its expected error, and the error's line (0 for any line)."""

    rego: str
    message: str = ""
    line: int = 0

    @property
    def text(self) -> str:
        return f"package main\n{self.rego}\n"


INVALID = {
    "not Rego": BadRule("this is not Rego", line=2),
    "syntax of v0": BadRule("deny[msg] { msg := input.x }", "`if` keyword", 2),
    "unsafe variable": BadRule("deny contains msg if input.x", "msg is unsafe", 2),
    "recursion": BadRule("f(x) := f(x)\ndeny contains f(1)", "recursive", 2),
    "unknown function": BadRule('deny contains "x" if {\n\tinput.a\n\tfoo.bar(1)\n}', "foo.bar", 4),
    "http.send": BadRule(
        'deny contains "x" if {\n\tinput.a\n\thttp.send({})\n}', "access the network", 4
    ),
    "http.send as a replacement": BadRule(
        'deny contains "x" if count([1]) == 1 with count as http["send"]', "http.send", 2
    ),
    "http.send behind a variable of that name": BadRule(
        'f(http) if http.send({"url": "http://127.0.0.1"})\ndeny contains "x" if f(1)'
    ),
    "DNS lookup": BadRule(
        'deny contains "x" if net.lookup_ip_addr("a.test")', "access the network", 2
    ),
    "schema with a URL": BadRule(
        'deny contains "x" if json.verify_schema({"$ref": "file:///etc/passwd"})[0]', "schema", 2
    ),
    "other data": BadRule(
        '# data.company\ndeny contains "x" if {\n\tdata.company.secrets[_]\n}', "data.company", 4
    ),
    "import of other data": BadRule('import data.company\ndeny contains "x"', "data.company", 2),
    "no deny and no warn": BadRule('denied contains "x"', "no `deny` and no `warn`"),
    "nested too deeply": BadRule(f"deny contains {'[' * 700}1{']' * 700}", "nested too deeply"),
}
"""Rules that are rejected when they're saved."""

FAILING = {
    "wrong type": BadRule('deny contains "x" if {\n\tinput.agent_type + 1 == 2\n}', "number", 3),
    "division by zero": BadRule('deny contains "x" if 1 / count([]) == 1', "divide by zero", 2),
    "invalid JSON": BadRule("deny contains json.unmarshal(input.agent_type)", "json.unmarshal", 2),
    "invalid quantity": BadRule(
        'deny contains "x" if units.parse(input.agent_type) > 1', "units.parse", 2
    ),
    "two values": BadRule('deny := [input.agent_type]\ndeny := ["x"] if input.agent_type'),
    "boolean": BadRule('deny if input.agent_type == "helm"', "`deny` is a boolean"),
    "object": BadRule('deny[input.agent_type] := "x"', "`deny` is an object"),
    "number in the set": BadRule("deny contains count([])", "contains a number"),
    "object without msg": BadRule('deny contains {"message": "x"}', "`msg`"),
    "too many denials": BadRule(
        "deny contains x if {\n\tsome i in numbers.range(1, 1001)\n\tx := format_int(i, 10)\n}",
        "1,001 entries",
    ),
}
"""Valid rules that fail when they are evaluated."""

EXPENSIVE = {
    "loop": BadRule(
        'deny contains "x" if {\n\tsome i, j in numbers.range(1, 9999999)\n\ti * j == -1\n}'
    ),
    "string that doubles": BadRule(
        'a0 := "0123456789abcdef"\n'
        + "\n".join(f'a{n + 1} := concat("", [a{n}, a{n}, a{n}, a{n}])' for n in range(16))
        + "\ndeny contains a16"
    ),
    "huge range": BadRule("deny contains x if some x in numbers.range(1, 1000000000)"),
}
"""Valid rules that exceed a limit when they are evaluated."""

UNDEFINED_PATHS = """\
package main

import input as tfplan
import input.environment

deny contains msg if {
	some change in input.manifest.changes
	change.kind == "Deployment"
	change.after.spec.replicas > 5 # `input.manifest.changes[_].after` is a list
	msg := change.nme # did you mean 'name'?
}

deny contains "the cause is reported, not each use of the variable" if {
	some object in input.proposd # did you mean `input.manifest.proposed`
	object.spec.replicas > 5
	resource := input.review # the input has no `review`
	resource.object.kind == "Pod"
}

deny contains "a key at the top" if {
	input.hasChanges # did you mean `input.manifest.has_changes`
	input.changes[_].kind == "Secret" # did you mean `input.manifest.changes`
	input.manifests.has_changes # did you mean 'manifest'?
	input.dangerous # the input has no `dangerous`
	input.kind == "Pod" # set the option `conftest`
	input.resource_changes[index].type # set the option `conftest`
	input.rules[index].verbs # set the option `conftest`
	object.get(input.deployment, "kind", "") == "Pod" # `input.deployment` has no `kind`
	input.plan.output_changes # did you mean `input.plan.proposed.output_changes`
	input.cr.proposed.spec # `input.cr.proposed` is a list
}

deny contains "in every kind of expression" if {
	not input.enviroment.name == "production" # did you mean 'environment'?
	environment.title == tfplan.resource_changes[0].type # `input.environment` has no `title`
	count([c | some c in input.plan.changes; c.type == "x"]) > 0 # has no `type`
	every object in input.manifest { object.kind == "Service" } # `input.manifest[_]` is a list
	input["manifest"][_].kind == "Service" # `input.manifest[_]` is a list
	input.agent_type.name == "helm" # `input.agent_type` is a single value
}

test_inline if deny with input as {}

f(x) := "a" if x.spec else := "b" if input.resource.labels # `input.resource` has no `labels`
"""
"""Each comment is a substring of the error that is expected for its line."""

UNDEFINED_ALIASES = """\
package main

changes := tfplan.plan.changes
tfplan := input
stage := value if value := tfplan.environment
drift := tfplan.resource_drift # the input has no `resource_drift`

modules contains tfplan.planned_values.root_module # the input has no `planned_values`
modules contains tfplan.prior_state.values.root_module # the input has no `prior_state`

default is_public := false
is_public if tfplan.variables.public # the input has no `variables`
has_outputs if tfplan.output_changes else := false # the input has no `output_changes`

deny contains "false is no fallback" if { is_public; has_outputs == true }
deny contains "a working definition is no fallback" if tfplan.plan.proposed.resource_changes
deny contains "a constant" if tfplan.resource_changes[_].type # the input has no `resource_changes`
deny contains "a constant with a body" if stage.title # `input.environment` has no `title`
warn contains "helpers" if count(modules) > count(drift[0].change.prior_state)

deny contains "the text of a Terraform change" if {
	input.plan.changes[_].after.acl # is plain text
	some first in changes
	first.before[_].acl # is plain text
	second := changes[index]
	second.after.acl # is plain text
	third = changes[_]
	third.after.acl # is plain text
	every fourth in changes { fourth.after.acl } # is plain text
}
"""

POSSIBLE_PATHS = {
    "content that agents, inventories and requests choose": """\
deny contains "x" if {
	input.plan.proposed.resource_changes[_].change.after.tags.team
	input.plan.changes[_].fields[_].new.team
	contains(input.plan.changes[_].after, "team")
	input.manifest.proposed[0].spec.template.spec.containers[_].image
	input.resource.config.region.name
	input.environment.metadata["example.com/tier"]
	input.proposed_version.config.replicas
	input.current_version.tag
}""",
    "a kind of a third-party agent": """\
deny contains "x" if {
	input.stack
	input.stack.proposed.outputs.url
	stack := input.stack
	stack.changes[_].after.name
	input[_].has_changes
}""",
    "computed keys": """\
deny contains "x" if {
	some side in ["current", "proposed"]
	input.manifest[side][_].kind
	input.stack[side].outputs
	some key, value in input.resource
	value.region
	input[key].name
}""",
    "variables with the same name": """\
deny contains "x" if {
	count([x | some x in input.manifest.changes; x.action == "delete"]) > 0
	count([x | some x in input.manifest.proposed; x.spec.replicas > 5]) > 0
	some change in input.manifest.changes
	every change in change.after { change.spec.replicas }
	f(change.after[0])
}

f(change) if change.spec""",
    "another input by `with`": """\
deny contains "x" if {
	some object in input.manifest.proposed
	is_large with input as object
}

is_large if input.spec.replicas > 5""",
    "constants with several values": """\
a := input if input.agent_type == "x" else := input.plan.proposed
b := input if not input.plan
b := input.plan.proposed
default c := {"variables": 1}
c := input if input.agent_type == "x"
d := object.get(input, ["plan", "proposed"], input)
deny contains "x" if [a.variables, b.variables, c.variables, d.variables]""",
    "fallbacks": """\
doc := input
raw := doc.resource_changes
a := raw if raw else := doc.plan.changes
b := raw
b := doc.plan.changes if not raw
default c := []
c := doc.resource_changes
d := object.get(doc, "resource_changes", doc.plan.changes)
e := input.plan.changes[0].after.size if true else := 0
deny contains "x" if [a, b, c, d, e]
warn := ["x"] if raw else := ["y"]""",
    "a helper with a definition for each shape of the input": """\
doc := input
changes contains doc.resource_changes[_]
changes contains doc.plan.proposed.resource_changes[_]
deny contains changes[_].address""",
    "a rule that accepts the default `false`": """\
doc := input
default is_raw := false
is_raw if doc.resource_changes
deny contains "x" if not is_raw
deny contains "y" if is_raw == false""",
    "a hidden or replaced constant": """\
doc := input
f(doc) := 1 if doc.spec else := doc.kind
is_large if doc.spec.replicas > 5
deny contains doc.kind if { some doc in input.manifest.proposed; f(doc) }
deny contains "x" if { every doc in input.manifest.proposed { doc.spec } }
deny contains "x" if [doc.data | [doc] := input.manifest.proposed]
deny contains "x" if is_large with doc as input.manifest.proposed[0]""",
}


def make_rule(rego: str, name: str = "rule", *, mandatory: bool = True) -> Rule:
    return Rule(policy="policy", name=name, rego=rego, mandatory=mandatory)


ALWAYS_DENY = 'package main\ndeny contains "no"'


class OpaContract:
    """Subclass it with a fixture `opa`."""

    @pytest.fixture
    def opa(self) -> Opa:
        raise NotImplementedError

    @pytest.mark.parametrize("case", CASES.values(), ids=CASES)
    async def test_a_rule_returns_its_denials_and_warnings(self, opa: Opa, case: Case) -> None:
        rule = make_rule(case.text)
        assert not await opa.check([rule])
        other = make_rule(ALWAYS_DENY, "other")
        for rules in ([rule], [rule, other]):
            verdict = (await opa.evaluate(rules, INPUT))[0]
            denials = tuple(denial.message for denial in verdict.denials)
            assert (denials, verdict.warnings, verdict.message) == (case.deny, case.warn, "")
            expected_status = VerdictStatus.DENIED if case.deny else VerdictStatus.PASSED
            assert verdict.status is expected_status

    async def test_fields_beside_the_message_are_kept(self, opa: Opa) -> None:
        fields = '"severity": 3, "ok": false, "ratio": 0.5, "at": ["a", {"b": null}]'
        rule = make_rule(f'package main\ndeny contains {{"msg": "no", {fields}}}')
        (verdict,) = await opa.evaluate([rule], INPUT)
        details = {"severity": 3, "at": ["a", {"b": None}], "ok": False, "ratio": 0.5}
        assert verdict.denials == (Denial("no", details),)

    async def test_each_rule_has_a_verdict_in_the_order_of_the_rules(self, opa: Opa) -> None:
        rules = [
            make_rule('package b\ndeny contains "1"', "z"),
            make_rule("package main\ndeny contains input.resource.name", "a", mandatory=False),
            make_rule('package b\ndeny contains "1"', "m"),
        ]
        verdicts = await opa.evaluate(rules, INPUT)
        assert [
            (verdict.rule, verdict.mandatory, verdict.status.value) for verdict in verdicts
        ] == [
            ("z", True, "denied"),
            ("a", False, "passed"),
            ("m", True, "denied"),
        ]
        assert await opa.evaluate([], INPUT) == ()

    async def test_rules_of_the_same_package_do_not_see_each_other(self, opa: Opa) -> None:
        rules = [
            make_rule('package main\nshared := "x"\ndeny contains shared', "a"),
            make_rule('package main\nshared := "y"\ndeny contains data.main.shared', "b"),
            make_rule('package main\nshared := "z"\ndeny contains shared', "c"),
        ]
        verdicts = await opa.evaluate(rules, INPUT)
        assert [[denial.message for denial in verdict.denials] for verdict in verdicts] == [
            ["x"],
            ["y"],
            ["z"],
        ]

    async def test_each_evaluation_has_its_own_input(self, opa: Opa) -> None:
        rule = make_rule("package main\ndeny contains input.agent_type")
        verdicts = [(await opa.evaluate([rule], {"agent_type": word}))[0] for word in ("a", "b")]
        assert [verdict.denials for verdict in verdicts] == [(Denial("a"),), (Denial("b"),)]
        (verdict,) = await opa.evaluate([rule], {})
        assert verdict.status is VerdictStatus.PASSED

    @pytest.mark.parametrize("value", [float("nan"), float("inf"), object()])
    async def test_input_that_is_not_json_is_an_error(self, opa: Opa, value: Any) -> None:
        (verdict,) = await opa.evaluate([make_rule(ALWAYS_DENY)], {"a": value})
        assert verdict.status is VerdictStatus.ERRORED
        assert "JSON" in verdict.message

    @pytest.mark.parametrize("rego", [UNDEFINED_PATHS, UNDEFINED_ALIASES], ids=["paths", "aliases"])
    async def test_an_undefined_reference_is_an_error_at_its_line(
        self, opa: Opa, rego: str
    ) -> None:
        with pytest.raises(InvalidRequest) as raised:
            await opa.check([make_rule(rego)])
        errors = raised.value.problems
        expected = {
            f"policy/rule:{number}": line.partition("# ")[2]
            for number, line in enumerate(rego.splitlines(), 1)
            if "# " in line
        }
        assert {error.where for error in errors} == expected.keys()
        for location, message in expected.items():
            assert any(error.where == location and message in error.message for error in errors)

    @pytest.mark.parametrize("rego", POSSIBLE_PATHS.values(), ids=POSSIBLE_PATHS)
    async def test_a_possibly_defined_reference_causes_no_warning(
        self, opa: Opa, rego: str
    ) -> None:
        assert not await opa.check([make_rule(f"package main\n{rego}\n")])

    @pytest.mark.parametrize("bad_rule", INVALID.values(), ids=INVALID)
    async def test_an_invalid_rule_is_rejected_and_never_passes(
        self, opa: Opa, bad_rule: BadRule
    ) -> None:
        with pytest.raises(InvalidRequest) as caught:
            await opa.check([make_rule(ALWAYS_DENY, "good"), make_rule(bad_rule.text, "bad")])
        locations = {problem.where for problem in caught.value.problems}
        assert all(location.startswith("policy/bad:") for location in locations)
        assert not bad_rule.line or f"policy/bad:{bad_rule.line}" in locations
        assert any(bad_rule.message in problem.message for problem in caught.value.problems)
        await self._assert_only_bad_rule_fails(opa, bad_rule)

    @pytest.mark.parametrize("bad_rule", FAILING.values(), ids=FAILING)
    async def test_a_failing_rule_never_passes(self, opa: Opa, bad_rule: BadRule) -> None:
        await opa.check([make_rule(bad_rule.text)])
        await self._assert_only_bad_rule_fails(opa, bad_rule)

    @pytest.mark.parametrize("bad_rule", EXPENSIVE.values(), ids=EXPENSIVE)
    async def test_an_expensive_rule_is_stopped(self, opa: Opa, bad_rule: BadRule) -> None:
        await opa.check([make_rule(bad_rule.text)])
        await self._assert_only_bad_rule_fails(opa, bad_rule)

    async def _assert_only_bad_rule_fails(self, opa: Opa, bad_rule: BadRule) -> None:
        rules = [
            make_rule(ALWAYS_DENY, "a"),
            make_rule(bad_rule.text, "bad"),
            make_rule(ALWAYS_DENY + "\n", "b"),
        ]
        before, verdict, after = await opa.evaluate(rules, INPUT)
        assert before.denials == after.denials == (Denial("no"),)
        assert isinstance(verdict, Verdict)
        assert verdict.status is VerdictStatus.ERRORED
        assert verdict.blocks
        assert 0 < len(verdict.message) < 2_000
        assert bad_rule.message in verdict.message
        assert not bad_rule.line or f"line {bad_rule.line}" in verdict.message
