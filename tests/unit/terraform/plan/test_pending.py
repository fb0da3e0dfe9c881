"""Which parts of a plan are pending, and how a result marks them."""

import json
from typing import Any

import msgspec
import pytest

from foretell.terraform.plan.approval import StackSetup
from foretell.terraform.plan.pending import PendingChanges, find_pending_changes
from foretell.terraform.plan.redaction import DEFAULT_RULES, MaskingRules
from foretell.terraform.plan.result import make_plan_result
from foretell.terraform.plan.stack_result import BaseComparison, StackRun, add_stack_facts
from tests.support.terraform.plan_samples import change, document, list_result_texts, plan

MARK = "also planned on the base"
OLD = {"a": 1, "b": 1, "etag": "x"}


def compare(base: list[Any], head: list[Any]) -> PendingChanges:
    """Return the comparison as another job receives it."""
    pending = find_pending_changes(*(json.dumps(document(*one)).encode() for one in (base, head)))
    return msgspec.json.decode(msgspec.json.encode(pending), type=PendingChanges)


def edit(actions: str = "update", a: int = 1, b: int = 1, **fields: Any) -> Any:
    before = None if actions == "create" else OLD
    return change("x.y", actions, before, {"a": a, "b": b}, after_unknown={"etag": True}, **fields)


def list_notes(base: list[Any], head: list[Any], rules: MaskingRules = DEFAULT_RULES) -> list[str]:
    parsed = plan(*head)
    run = StackRun(2, b"", StackSetup(), "", BaseComparison(pending=compare(base, head)))
    result = add_stack_facts(make_plan_result(parsed, rules=rules), parsed, run, rules)
    assert "canary" not in "".join((*list_result_texts(result), *result.notes, repr(run)))
    return [one.pending_note for one in result.result.resources]


DELETE = change("x.y", "delete", OLD)
REPLACE = "delete+create"


@pytest.mark.parametrize(
    ("base", "head", "note"),
    [
        (edit(a=2), edit(a=2), MARK),
        (edit(a=2, b=2), edit(a=2), MARK),
        (edit(a=2), edit(a=2, b=2), f"{MARK}: a"),
        (edit(a=2), edit(a=3), ""),
        (edit(a=2), edit(b=2), ""),
        (edit(REPLACE, a=2, b=2), edit(a=2), MARK),
        (edit(a=2), edit(REPLACE, a=2, b=2), f"{MARK}: a"),
        (edit(REPLACE, a=2), edit(REPLACE, a=2), MARK),
        (edit(REPLACE, a=2), edit(REPLACE, action_reason="replace_by_triggers"), ""),
        (edit("create"), edit("create"), MARK),
        (edit("create"), edit("create", b=2), f"{MARK}: a"),
        (edit("create"), edit("create", a=2, b=2), ""),
        (DELETE, DELETE, MARK),
        (DELETE, edit(a=2), ""),
        (edit(a=2), DELETE, ""),
        (change("x.y", "forget", OLD), DELETE, ""),
        ({**DELETE, "deposed": "1234"}, DELETE, ""),
    ],
)
def test_the_origin_of_a_change(base: Any, head: Any, note: str) -> None:
    assert list_notes([base], [head]) == [note]
    assert bool(compare([base], [head])) == bool(note)


def test_the_leaves_of_an_update_with_both_origins() -> None:
    head = edit(a=2, b=2)
    pending = compare([edit(a=2)], [head])
    (parsed,) = plan(head).changes
    assert not pending.covers(parsed)
    assert [pending.covers_leaf(parsed, (name,)) for name in OLD] == [True, False, True]


def test_a_read_in_every_apply_is_covered_but_has_no_effect() -> None:
    read = change("data.x.y", "read", None, {"a": 1}, mode="data")
    pending = compare([read], [read])
    assert pending.covers(plan(read).changes[0])
    assert not pending


def test_a_mark_has_no_secret_from_an_address_or_a_key() -> None:
    def update(key: str, value: int) -> Any:
        values = ({"tags": {"canary-tag": number, "own": number * value}} for number in (1, 2))
        return change(f'x.y["canary-{key}"]', "update", *values)

    rules = MaskingRules(secrets=frozenset({"canary-one", "canary-two", "canary-tag"}))
    notes = list_notes(
        [update("one", 1), update("two", 1)], [update("one", 1), update("two", 2)], rules
    )
    assert sorted(notes) == [MARK, f"{MARK}: part of tags"]
