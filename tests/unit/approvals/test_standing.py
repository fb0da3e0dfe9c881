"""Whether the approvals of one stack are enough for a plan. Plans are made up, but digests real."""

import json
from typing import Any

import pytest
from msgspec import structs

from foretell.approvals.decisions import PlanVote, Requirements
from foretell.approvals.pull_change import UNPROVEN_DELETION, PullChange
from foretell.approvals.records import Approval, FailedApply
from foretell.approvals.standing import Standing
from foretell.approvals.withdrawal import Cause, Withdrawal
from foretell.frozen import replace
from foretell.model.inputs.approvers import ApproverRule
from foretell.terraform.plan.approval import LINEAGE
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.parts import CurrentPlan, describe_current_plan, split_by_origin
from foretell.terraform.plan.pending import find_pending_changes
from foretell.terraform.plan.redaction import DEFAULT_RULES

KEY = b"k" * 32
SCOPE = {"file main.tf": "1", LINEAGE: "one", "provider aws": ["1"], "variable size": "1"}
TWO = Requirements([ApproverRule("prod", ("ann", "kim", "lee"), count=2)])


def change(name: str, before: Any, after: Any, unknown: Any = None) -> dict[str, Any]:
    action = "create" if before is None else "delete" if after is None else "update"
    values = {"actions": [action], "before": before, "after": after, "after_unknown": unknown}
    return {"address": f"a.{name}", "mode": "managed", "type": "a", "name": name, "change": values}


def dump(changes: list[dict[str, Any]]) -> bytes:
    plan = {"format_version": "1.2", "planned_values": {}, "resource_changes": changes}
    return json.dumps(plan).encode()


def plan(changes: list[dict[str, Any]], unknown: Any = None, **scope: Any) -> CurrentPlan:
    parsed = parse(dump(changes))
    return describe_current_plan(parsed, SCOPE | scope, unknown or {}, KEY, rules=DEFAULT_RULES)


def review(number: int, changes: list[dict[str, Any]], base: Any = (), **fields: Any) -> PullChange:
    pending = find_pending_changes(dump(list(base)), dump(changes))
    parts = split_by_origin(parse(dump(changes)), SCOPE, pending, KEY)
    pull = PullChange(number, frozenset({"ann"}), reviewers=frozenset({"kim"}), parts=parts)
    return replace(pull, plan=plan(changes).digests, **fields)


def judge(pulls: list[PullChange], changes: list[dict[str, Any]], **scope: Any) -> str:
    standing = Standing(pulls, pulls[-1])
    return str(standing.judge(plan(changes, standing.unknown_values, **scope), receipts=0))


OWN = change("own", None, {"size": 1})
OTHER = change("other", None, {"size": 1})
DELETION = change("old", {"size": 1}, None)


def test_a_review_covers_a_plan_whose_other_changes_are_approved_or_applied() -> None:
    assert judge([review(2, [OWN, OTHER], base=[OTHER])], [OWN]) == ""
    assert judge([review(1, [OTHER]), review(2, [OWN])], [OWN, OTHER]) == ""


@pytest.mark.parametrize(
    ("other", "changes", "address"),
    [
        (review(1, [OTHER], is_pending=False), [OWN, OTHER], "a.other"),
        (review(1, [OTHER], has_failed=True), [OWN, OTHER], "a.other"),
        (review(1, [OTHER]), [OTHER], "a.other, a.own"),
    ],
    ids=["applied and undone by hand", "failed", "own change is missing"],
)
def test_other_differences_void_a_review(other: PullChange, changes: Any, address: str) -> None:
    refusal = judge([other, review(2, [OWN])], changes)
    assert refusal == f"its plan differs from the approved one in {address}"


def test_a_review_does_not_cover_the_deletion_of_an_earlier_merge() -> None:
    refusal = judge([review(1, [DELETION]), review(2, [OWN])], [OWN, DELETION])
    assert "an earlier pull request's deletion" in refusal


def test_a_pending_deletion_holds_a_plan_only_until_it_is_applied() -> None:
    pulls = [review(2, [OWN, DELETION], base=[DELETION], restriction=UNPROVEN_DELETION)]

    assert judge(pulls, [OWN, DELETION]).endswith(UNPROVEN_DELETION)
    assert judge(pulls, [OWN]) == ""


@pytest.mark.parametrize(
    ("entry", "kind"),
    [
        ("provider aws", "providers"),
        ("variable size", "variables"),
        ("module vpc", "downloaded modules"),
        (LINEAGE, "state"),
        ("apply that was cut off", "state"),
    ],
)
def test_a_refusal_names_the_condition_that_differs(entry: str, kind: str) -> None:
    refusal = judge([review(1, [OWN])], [OWN], **{entry: "2"})
    assert refusal == f"its plan differs from the reviewed one in its {kind}"


def test_only_an_own_unknown_value_may_become_known() -> None:
    old = {"own": 0, "pending": 0}
    pending = change("db", old, {"own": 0}, {"pending": True})
    mixed = change("db", old | {"tag": 0}, {"tag": 1}, {"own": True, "pending": True})
    pending["change"]["before"] = old | {"tag": 0}
    pending["change"]["after"] = {"own": 0, "tag": 1}
    pulls = [review(1, [mixed], base=[pending])]

    assert judge(pulls, [change("db", old, {"own": 7, "pending": 0})]) == ""
    assert judge(pulls, [change("db", old, {"own": 7, "pending": 7})]) != ""


def test_without_parts_a_review_covers_only_its_plan() -> None:
    pulls = [review(1, [OWN], parts=None)]

    assert judge(pulls, [OWN]) == ""
    assert "its files or variables have been" in judge(pulls, [OWN], **{"file main.tf": "2"})
    assert "another state, provider or module" in judge(pulls, [OWN], **{LINEAGE: "two"})
    assert judge([replace(pulls[0], plan=PlanDigests(b"cut"))], [OWN]).endswith("approved one")


@pytest.mark.parametrize(
    ("changes", "receipts", "restriction", "is_enough"),
    [
        ([OWN], 0, "", True),
        ([OTHER], 0, "", False),
        ([OWN], 1, "", False),
        ([OWN], 0, "it's destroyed", False),
    ],
    ids=["same plan", "another plan", "used review", "destroy"],
)
def test_a_review_and_a_reaction_add_up_only_for_the_same_plan(
    changes: Any, receipts: int, restriction: str, is_enough: bool
) -> None:
    current = plan(changes)
    vote = PlanVote(Approval("db", current.digests, receipts), "lee")
    own = review(1, [OWN], votes=[vote], requirements=TWO, restriction=restriction)

    assert bool(Standing([own], own).judge(current, receipts)) is not is_enough


def test_a_reaction_from_before_a_withdrawal_does_not_count() -> None:
    current = plan([OWN])
    own = review(1, [OWN])
    standing = Standing([own], own)
    withdrawn = replace(standing, withdrawals={1: [Withdrawal(Cause.CANCELED, 1)]})

    def judge_vote(request: Approval) -> str:
        voted = replace(own, votes=[PlanVote(request, "lee")])
        return str(replace(withdrawn, changes=[voted], own=voted).judge(current, 0))

    assert "was canceled with 👎" in judge_vote(standing.make_request("db", current, 0))
    assert judge_vote(withdrawn.make_request("db", current, 0)) == ""


def test_a_failed_apply_is_resumable_only_while_its_review_counts() -> None:
    started = PlanDigests(b"with the changes of another pull request")
    failed = FailedApply(started.approval, 1, reviewed=started)
    own = review(1, [OWN])
    expired = replace(own, reviewers=frozenset(), objection="it has expired")

    assert Standing([own], own).find_resumable(failed) == started
    assert Standing([own], own).find_resumable(structs.replace(failed, reviewed=None)) is None
    assert Standing([expired], expired).find_resumable(failed) is None


def test_a_part_of_a_plan_has_its_scope_only_if_the_rest_is_applied() -> None:
    approved = plan([OWN, OTHER]).digests
    applied = change("other", {"size": 1}, {"size": 1})
    applied["change"]["actions"] = ["no-op"]

    assert plan([OWN, applied]).has_scope_of(approved)
    assert not plan([OWN, applied]).equals(approved)
    assert not plan([OWN]).has_scope_of(approved)
    assert not plan([OWN, applied], **{"file main.tf": "2"}).has_scope_of(approved)
    assert not plan([OWN, applied]).has_scope_of(PlanDigests(b"without a fingerprint"))


def test_a_plan_for_an_empty_state_equals_one_with_any_lineage() -> None:
    def describe(lineage: str) -> CurrentPlan:
        return plan([OWN], **{LINEAGE: lineage})

    assert describe("one").equals(describe("").digests)
    assert not describe("one").equals(describe("two").digests)
