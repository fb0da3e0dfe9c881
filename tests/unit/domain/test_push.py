"""Differences from the plan of the last push."""

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from foretell.domain.result import Status
from foretell.domain.rollup import TargetState, aggregate_targets
from foretell.domain.summary import (
    PlannedCommit,
    PushChanges,
    compare_commits,
    compute_target_digests,
)
from foretell.domain.summary import update_commit_history as after
from tests.random_reports import RandomValues

FIRST, SECOND, THIRD = "a" * 40, "b" * 40, "c" * 40


def target(name: str, seed: int = 1) -> TargetState:
    """Return a target. Another seed gives another result."""
    invocation = replace(RandomValues(seed).invocation(), message=f"answer {seed}")
    place = {"environment_name": "production", "resource_name": name, "resource_identifier": name}
    return replace(RandomValues(1).target(), invocations=(invocation,), change="", **place)  # type: ignore[arg-type]


def planned(sha: str, *targets: TargetState) -> PlannedCommit:
    return compute_target_digests(sha, aggregate_targets(targets))


def test_a_push_lists_added_removed_and_changed_targets() -> None:
    known = after((), planned(FIRST, target("same"), target("altered"), target("gone")))
    assert compare_commits(known) is None
    known = after(known, planned(SECOND, target("same"), target("altered", 2), target("new")))
    assert compare_commits(known) == PushChanges(
        FIRST, ("production / new",), ("production / gone",), ("production / altered",), same=1
    )


@pytest.mark.parametrize("sha", [SECOND, SECOND[:7], SECOND.upper()])
def test_a_commit_that_is_planned_again_is_compared_with_the_previous_push(sha: str) -> None:
    known = after((), planned(FIRST, target("x")))
    known = after(known, planned(SECOND, target("x", 2)))
    known = after(known, planned(sha, target("x", 3)))
    changes = compare_commits(known)
    assert changes is not None
    assert (changes.commit, changes.altered) == (FIRST, ("production / x",))
    third = compare_commits(after(known, planned(THIRD, target("x", 3))))
    assert third is not None
    assert SECOND.startswith(third.commit)
    assert third.same == 1


@pytest.mark.parametrize("status", [Status.COMPLETED, Status.ERRORED])
def test_a_new_commit_alone_changes_no_target(status: Status) -> None:
    """Messages of agents and errors contain the commit."""

    def at(sha: str) -> PlannedCommit:
        (invocation,) = target("x").invocations
        described = replace(invocation, status=status, message=f"proposed side: {sha}")
        return planned(sha, replace(target("x"), invocations=(described,)))

    assert compare_commits((at(SECOND), at(FIRST))) == PushChanges(FIRST, same=1)


@settings(max_examples=40)
@given(st.integers(0, 2**32))
def test_a_plan_does_not_differ_from_itself(seed: int) -> None:
    now = compute_target_digests(SECOND, RandomValues(seed).report(8).targets)
    same, nothing = replace(now, commit=FIRST), PlannedCommit(FIRST)
    assert compare_commits((now, same)) == PushChanges(FIRST, same=len(now.digests))
    assert compare_commits((now, nothing)) == PushChanges(FIRST, new=tuple(now.digests))
    assert compare_commits((nothing, now)) == PushChanges(SECOND, gone=tuple(now.digests))
