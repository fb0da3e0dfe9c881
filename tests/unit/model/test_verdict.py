"""Rules, verdicts and their input."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.frozen import replace
from foretell.model.inputs.context import AgentRef, Side, Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import Policy, PolicyRule
from foretell.model.invocation import Invocation
from foretell.model.override import Override, OverrideRequirement
from foretell.model.plan import AgentId, InvocationId, PlanId, PlanStatus, TargetId, WorkspaceId
from foretell.model.results.result import Kind, KindResult, find_kind_problem
from foretell.model.rule_input import RESERVED_INPUT_KEYS, KindDocument, build_rule_input
from foretell.model.verdict import (
    Denial,
    Rule,
    Verdict,
    VerdictStatus,
    find_rules,
    make_errored_verdicts,
    merge_verdicts,
)

SIDE = Side(
    version=Version("v2", config={"a": 1}),
    agent_config={"token": "canary"},
    variables={"secret": "canary"},
    deployment={"id": "d", "name": "Web"},
    environment={"id": "e", "name": "production"},
    resource={"id": "r", "identifier": "eu-1"},
)
CONTEXT = DispatchContext(
    InvocationId("i"),
    PlanId("p"),
    WorkspaceId("w"),
    AgentRef(AgentId("a"), "agent", "scripted"),
    proposed=SIDE,
    current=replace(SIDE, version=Version("v1")),
)
ADMIN = OverrideRequirement("admin")
OVERRIDE = Override("kim", "planned", datetime(2026, 1, 1, tzinfo=UTC))
DOCUMENT = KindDocument({"a": 1}, {"a": 2}, True, ({"kind": "Deployment"},))


def test_rules_see_a_key_per_kind_beside_the_reserved_ones() -> None:
    document = build_rule_input(CONTEXT, {"manifest": DOCUMENT})
    assert document.keys() == {"manifest", *RESERVED_INPUT_KEYS}
    assert document["manifest"] == {
        "current": {"a": 1},
        "proposed": {"a": 2},
        "has_changes": True,
        "changes": [{"kind": "Deployment"}],
    }
    assert document["agent_type"] == "scripted"
    assert document["environment"]["name"] == "production"
    assert (document["proposed_version"]["tag"], document["current_version"]["tag"]) == ("v2", "v1")


def test_rules_see_unknown_as_unknown() -> None:
    document = build_rule_input(CONTEXT, {"plan": replace(DOCUMENT, has_changes=None)})
    assert document["plan"]["has_changes"] is None


def test_a_missing_version_is_null() -> None:
    new = build_rule_input(replace(CONTEXT, current=None), {})
    removed = build_rule_input(replace(CONTEXT, proposed=None), {})
    assert (new["current_version"], removed["proposed_version"]) == (None, None)
    assert removed["resource"] == SIDE.resource


def test_neither_config_nor_variables_reach_a_rule() -> None:
    assert "canary" not in repr(build_rule_input(CONTEXT, {"manifest": DOCUMENT}))


@given(st.dictionaries(st.sampled_from([*RESERVED_INPUT_KEYS, "plan"]), st.just(DOCUMENT)))
def test_a_kind_cannot_replace_a_reserved_key(kinds: dict[str, KindDocument]) -> None:
    document = build_rule_input(CONTEXT, kinds)
    assert {key: document[key] for key in RESERVED_INPUT_KEYS} == build_rule_input(CONTEXT, {})


def make_result(kind: str) -> KindResult:
    return KindResult(Kind(kind), "", "", False)


@given(
    st.lists(st.sampled_from(["", "manifest", "plan", *sorted(RESERVED_INPUT_KEYS)]), max_size=4)
)
def test_kinds_are_non_empty_unique_and_none_is_reserved(kinds: list[str]) -> None:
    is_valid = (
        bool(kinds)
        and len(set(kinds)) == len(kinds)
        and not {"", *RESERVED_INPUT_KEYS} & set(kinds)
    )
    assert (
        find_kind_problem([make_result(kind) for kind in kinds], RESERVED_INPUT_KEYS) is None
    ) is is_valid


@pytest.mark.parametrize(
    ("verdict", "blocks"),
    [
        (Verdict("p", "r", VerdictStatus.PASSED), False),
        (Verdict("p", "r", VerdictStatus.DENIED), True),
        (Verdict("p", "r", VerdictStatus.DENIED, mandatory=False), False),
        (
            Verdict(
                "p", "r", VerdictStatus.DENIED, override_requirement=ADMIN, overrides=(OVERRIDE,)
            ),
            False,
        ),
        (Verdict("p", "r", VerdictStatus.ERRORED), True),
        (Verdict("p", "r", VerdictStatus.ERRORED, mandatory=False), True),
        (
            Verdict(
                "p", "r", VerdictStatus.ERRORED, override_requirement=ADMIN, overrides=(OVERRIDE,)
            ),
            True,
        ),
    ],
)
def test_mandatory_denials_and_errors_block(verdict: Verdict, blocks: bool) -> None:
    assert verdict.blocks is blocks
    assert replace(verdict, denials=(Denial("no"),)).blocks is blocks


def test_every_rule_is_errored_if_none_can_be_evaluated() -> None:
    rules = [Rule("p", "a", "…"), Rule("p", "b", "…", mandatory=False)]
    verdicts = make_errored_verdicts(rules, "away")
    assert [(verdict.rule, verdict.status, verdict.message) for verdict in verdicts] == [
        ("a", VerdictStatus.ERRORED, "away"),
        ("b", VerdictStatus.ERRORED, "away"),
    ]


def test_matching_rules_are_sorted_by_policy_and_name() -> None:
    def matches(text: str, scope: Any) -> bool:
        return not text or (scope["environment"]["name"] == text and "jobAgent" in scope)

    policies = [
        Policy("2", "b", "production", (PolicyRule("z", "…"), PolicyRule("a", "…"))),
        Policy("1", "a", "", (PolicyRule("m", "…", mandatory=False),)),
        Policy("3", "c", "staging", (PolicyRule("x", "…"),)),
    ]
    rules = find_rules(policies, CONTEXT.identity.to_dict(), matches)
    assert [(rule.policy, rule.name, rule.mandatory) for rule in rules] == [
        ("a", "m", False),
        ("b", "a", True),
        ("b", "z", True),
    ]
    assert find_rules(reversed(policies), CONTEXT.identity.to_dict(), matches) == rules


def test_the_deadline_counts_from_the_first_attempt() -> None:
    now = datetime(2026, 1, 1, tzinfo=UTC)
    minute = timedelta(minutes=1)
    invocation = Invocation(
        InvocationId("i"),
        PlanId("p"),
        TargetId("t"),
        CONTEXT,
        timeout=10 * minute,
        plan_status=PlanStatus.COMPUTING,
        has_policies=False,
    )
    assert invocation.compute_deadline(now) == now + 10 * minute
    assert replace(invocation, started_at=now - minute).compute_deadline(now) == now + 9 * minute
    assert replace(invocation, plan_deadline_at=now + minute).compute_deadline(now) == now + minute


def test_a_rule_that_denies_both_identities_keeps_the_messages_of_both() -> None:
    public, large, shared = Denial("public"), Denial("large"), Denial("shared")
    head = Verdict("guard", "db", VerdictStatus.DENIED, denials=(public, shared), warnings=("a",))
    base = replace(head, denials=(large, shared), warnings=("b",))
    passed = Verdict("guard", "db", VerdictStatus.PASSED)

    (merged,) = merge_verdicts([head, base, passed])
    assert merged == replace(base, denials=(large, shared, public), warnings=("b", "a"))
