"""Differences from the plan of the last push."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from foretell.frozen import replace
from foretell.model.invocation import Status
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.since_last_push import (
    PlannedCommit,
    PushChanges,
    compare_commits,
    compute_target_digests,
    update_commit_history,
)
from foretell.model.status.state import TargetState
from tests.support.report.random_reports import RandomValues

FIRST, SECOND, THIRD = "a" * 40, "b" * 40, "c" * 40


def make_target(name: str, seed: int = 1) -> TargetState:
    """Return a target. Each seed gives a different result."""
    invocation = replace(RandomValues(seed).invocation(), message=f"answer {seed}")
    names = {"environment_name": "production", "resource_name": name, "resource_identifier": name}
    return replace(RandomValues(1).target(), invocations=(invocation,), change="", **names)  # type: ignore[arg-type]


def make_commit(sha: str, *targets: TargetState) -> PlannedCommit:
    return compute_target_digests(sha, aggregate_targets(targets))


def test_a_push_lists_added_removed_and_changed_targets() -> None:
    history = update_commit_history(
        (), make_commit(FIRST, make_target("same"), make_target("altered"), make_target("gone"))
    )
    assert compare_commits(history) is None
    history = update_commit_history(
        history,
        make_commit(SECOND, make_target("same"), make_target("altered", 2), make_target("new")),
    )
    assert compare_commits(history) == PushChanges(
        FIRST, ("production / new",), ("production / gone",), ("production / altered",), same=1
    )


@pytest.mark.parametrize("sha", [SECOND, SECOND[:7], SECOND.upper()])
def test_a_commit_that_is_planned_again_is_compared_with_the_previous_push(sha: str) -> None:
    history = update_commit_history((), make_commit(FIRST, make_target("x")))
    history = update_commit_history(history, make_commit(SECOND, make_target("x", 2)))
    history = update_commit_history(history, make_commit(sha, make_target("x", 3)))
    changes = compare_commits(history)
    assert changes is not None
    assert (changes.commit, changes.altered) == (FIRST, ("production / x",))
    third = compare_commits(update_commit_history(history, make_commit(THIRD, make_target("x", 3))))
    assert third is not None
    assert SECOND.startswith(third.commit)
    assert third.same == 1


@pytest.mark.parametrize("status", [Status.COMPLETED, Status.ERRORED])
def test_a_new_commit_alone_changes_no_target(status: Status) -> None:
    """Messages of agents and errors contain the commit."""

    def plan_commit(sha: str) -> PlannedCommit:
        (invocation,) = make_target("x").invocations
        described = replace(invocation, status=status, message=f"proposed side: {sha}")
        return make_commit(sha, replace(make_target("x"), invocations=(described,)))

    assert compare_commits((plan_commit(SECOND), plan_commit(FIRST))) == PushChanges(FIRST, same=1)


@pytest.mark.slow
@settings(max_examples=40)
@given(st.integers(0, 2**32))
def test_a_plan_does_not_differ_from_itself(seed: int) -> None:
    commit = compute_target_digests(SECOND, RandomValues(seed).report(8).targets)
    same, empty = replace(commit, commit=FIRST), PlannedCommit(FIRST)
    assert compare_commits((commit, same)) == PushChanges(FIRST, same=len(commit.digests))
    assert compare_commits((commit, empty)) == PushChanges(FIRST, new=tuple(commit.digests))
    assert compare_commits((empty, commit)) == PushChanges(SECOND, gone=tuple(commit.digests))
