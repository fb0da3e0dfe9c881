"""What may differ between a plan whose apply has failed, and the plan that finishes it."""

import json
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.terraform.execution.progress import LOCK_ERROR, ApplyProgress
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan import Change
from foretell.terraform.plan.remainder import make_patterns, matches_patterns

KEY = b"k" * 32
EMPTY = parse(b'{"format_version": "1.2", "planned_values": {}}')
BEFORE = {"id": "b-0", "role": "none", "vpc": "a-0", "rules": []}
APPROVED = Change(
    "b",
    ("create",),
    after={"role": "read", "rules": [{"port": 443}]},
    after_unknown={"id": True, "vpc": True, "rules": [{"group": True}]},
)
KNOWN = {"role": "read", "vpc": "a-1", "rules": [{"port": 443, "group": "g-1"}]}
REST = replace(APPROVED, after=KNOWN, after_unknown={"id": True, "rules": [{}]})
ABUSES: dict[str, dict[str, Any]] = {
    "nothing": {},
    "a known value changes": {"after": KNOWN | {"role": "admin"}},
    "an attribute is added": {"after": KNOWN | {"public": True}},
    "a neighbor changes": {"after": KNOWN | {"rules": [{"port": 22, "group": "g-1"}]}},
    "an item is added": {"after": KNOWN | {"rules": [{"port": 443, "group": "g-1"}] * 2}},
    "a value becomes unknown": {"after_unknown": {"id": True, "role": True}},
    "a list becomes unknown": {"after_unknown": {"id": True, "rules": True}},
    "another resource": {"address": "c"},
    "a replacement": {"actions": ("delete", "create")},
    "an import": {"importing": {"id": "production"}},
}


def finishes(approved: Change, rest: Change, *completed_actions: str) -> bool:
    completed = [(approved.address, action) for action in completed_actions]
    patterns = make_patterns(replace(EMPTY, changes=(approved,)), KEY, completed)
    return matches_patterns(replace(EMPTY, changes=(rest,)), patterns, KEY)


@pytest.mark.parametrize("abuse", ABUSES)
@pytest.mark.parametrize("kind", [{}, {"actions": ("update",), "before": BEFORE}])
def test_a_value_may_become_known_only_where_it_was_unknown(abuse: str, kind: Any) -> None:
    rest = replace(REST, **kind | ABUSES[abuse])
    assert finishes(replace(APPROVED, **kind), rest) == (abuse == "nothing")


def test_the_second_half_of_a_replacement_is_approved() -> None:
    assert finishes(replace(APPROVED, actions=("delete", "create"), before=BEFORE), REST)
    creates_first = replace(APPROVED, actions=("create", "delete"), before=BEFORE)
    assert finishes(creates_first, Change("b", ("delete",), deposed="00000001"))
    assert not finishes(creates_first, Change("b", ("delete",)))


def test_a_finished_replacement_cannot_be_repeated() -> None:
    approved = replace(APPROVED, actions=("delete", "create"), before=BEFORE)
    rest = replace(REST, actions=approved.actions, before=BEFORE)
    assert finishes(approved, rest)
    assert not finishes(approved, replace(rest, before=BEFORE | {"id": "b-1"}))


@pytest.mark.parametrize("action", ["create", "update", "delete"])
def test_a_completed_change_is_not_repeated(action: str) -> None:
    change = replace(APPROVED, actions=(action,), before=BEFORE)
    assert finishes(change, change)
    assert not finishes(change, change, action)


def test_the_completed_half_of_a_replacement_is_not_repeated() -> None:
    approved = replace(APPROVED, actions=("delete", "create"), before=BEFORE)
    assert finishes(approved, REST, "delete")
    assert not finishes(approved, approved, "delete")


@pytest.mark.parametrize(
    "change", [Change("b", ("forget",)), Change("b", ("no-op",), previous_address="a")]
)
def test_a_change_that_terraform_does_not_report_counts_as_completed(change: Change) -> None:
    assert not finishes(change, change)


@pytest.mark.parametrize(
    ("output", "error", "expected"),
    [
        ("b: Creating...", "", set()),
        ("b: Creating...\nb: Creation complete after 1s [id=1]", "", {("b", "create")}),
        (
            "b: Destroying...\nb (deposed object 1a): Destruction complete after 0s",
            "",
            {("b", "delete")},
        ),
        ("", LOCK_ERROR, set()),
        ("", "the cloud is down", None),
        ("tofu: b: Creating...\ntofu: b: Creation complete after 1s", "", None),
    ],
)
def test_completed_steps_are_known_only_from_familiar_output(
    output: str, error: str, expected: set[tuple[str, str]] | None
) -> None:
    progress = ApplyProgress()
    for line in output.splitlines():
        progress.read_line(line)
    assert progress.list_completed(replace(EMPTY, changes=(APPROVED,)), error) == expected


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ({"address": "b", "mode": "managed", "values": {"size": 1}}, set()),
        ({"address": "b", "mode": "managed", "values": {"size": 2}}, None),
        ({"address": "c", "mode": "data"}, None),
    ],
    ids=["unchanged", "updated", "deleted"],
)
def test_a_silent_apply_has_completed_nothing_only_if_its_state_is_unchanged(
    state: dict[str, Any], expected: set[tuple[str, str]] | None
) -> None:
    def wrap(resource: dict[str, Any]) -> dict[str, Any]:
        return {"values": {"root_module": {"resources": [resource]}}}

    prior = wrap({"address": "b", "mode": "managed", "values": {"size": 1}})
    plan = replace(EMPTY, changes=(APPROVED,), document={"prior_state": prior})
    progress = ApplyProgress()

    progress.compare_states(plan, json.dumps(wrap(state)).encode())

    assert progress.list_completed(plan, "the cloud is down") == expected


def test_a_deletion_that_timed_out_does_not_cover_a_restored_object() -> None:
    deletion = Change("b", ("delete",), before=BEFORE)
    assert not finishes(deletion, replace(deletion, before=BEFORE | {"id": "restored"}))
