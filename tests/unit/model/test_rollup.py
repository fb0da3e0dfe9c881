"""Combining statuses doesn't depend on the order, and keeps errors and unknown changes."""

from itertools import product
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.frozen import replace
from foretell.model.invocation import Status
from foretell.model.plan import ResultId
from foretell.model.status.rollup import (
    aggregate_agent,
    aggregate_has_changes,
    aggregate_target,
    aggregate_targets,
    are_settled,
    find_worst_status,
)
from foretell.model.status.state import ResultState
from foretell.model.status.summary import LineCounts, summarize
from foretell.model.status.target_selector import suggest_selector
from foretell.report.changes.change_groups import group_by_changes, list_shared_changes
from foretell.report.markdown.check_text import format_target_text
from foretell.testing.scripted import make_result
from tests.support.report.golden_plans import CHANGED, make_target
from tests.support.report.random_reports import RandomValues

flags = st.sampled_from([True, False, None])
seeds = st.integers(0, 2**32)
statuses = st.lists(st.sampled_from(Status), max_size=6)
grouped_flags = st.lists(st.lists(flags, max_size=4), max_size=4)


@given(grouped_flags)
def test_how_flags_are_grouped_does_not_matter(groups: list[list[bool | None]]) -> None:
    flat = [flag for group in groups for flag in group]
    assert aggregate_has_changes(
        aggregate_has_changes(group) for group in groups
    ) is aggregate_has_changes(flat)


@given(st.lists(flags, max_size=6), st.randoms())
def test_the_order_of_flags_does_not_matter(values: list[bool | None], random: Random) -> None:
    shuffled = sorted(values, key=lambda _: random.random())
    assert aggregate_has_changes(shuffled) is aggregate_has_changes(values)


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (True, True, True),
        (True, None, True),
        (True, False, True),
        (None, None, None),
        (None, False, None),
        (False, False, False),
    ],
)
def test_unknown_is_neither_true_nor_false(
    first: bool | None, second: bool | None, expected: bool | None
) -> None:
    assert aggregate_has_changes([first, second]) is expected
    assert aggregate_has_changes([second, first]) is expected


@given(st.lists(statuses, max_size=4))
def test_how_statuses_are_grouped_does_not_matter(groups: list[list[Status]]) -> None:
    flat = [status for group in groups for status in group]
    assert find_worst_status(find_worst_status(group) for group in groups) is find_worst_status(
        flat
    )
    assert all(are_settled(group) for group in groups) is are_settled(flat)


@given(statuses, st.sampled_from(Status))
def test_an_error_is_never_lost(others: list[Status], status: Status) -> None:
    assert find_worst_status([*others, Status.ERRORED]) is Status.ERRORED
    assert find_worst_status([Status.ERRORED, *others]) is Status.ERRORED
    order = [Status.COMPLETED, Status.UNSUPPORTED, Status.COMPUTING, Status.ERRORED]
    assert order.index(find_worst_status([*others, status])) >= order.index(status)


@given(statuses)
def test_a_target_with_a_computing_agent_is_computing(others: list[Status]) -> None:
    assert not are_settled([*others, Status.COMPUTING])


@given(seeds)
def test_an_agent_without_all_results_never_means_no_changes(seed: int) -> None:
    state = RandomValues(seed).invocation()
    rollup = aggregate_agent(state)
    if rollup.status is not Status.COMPLETED or not state.results:
        assert rollup.has_changes is not False
    if any(result.has_changes is None for result in state.results):
        assert rollup.has_changes is not False


@given(seeds)
def test_a_target_has_no_changes_only_if_every_result_has_none(seed: int) -> None:
    target = RandomValues(seed).target()
    rollup = aggregate_target(target)
    is_unchanged = bool(target.invocations) and all(
        invocation.status is Status.COMPLETED
        and invocation.results
        and all(
            result.status is Status.COMPLETED and result.has_changes is False
            for result in invocation.results
        )
        for invocation in target.invocations
    )
    assert (rollup.has_changes is False) is is_unchanged


@given(seeds)
def test_a_change_in_one_result_is_never_lost(seed: int) -> None:
    target = RandomValues(seed).target()
    has_changes = any(
        result.has_changes for invocation in target.invocations for result in invocation.results
    )
    assert (aggregate_target(target).has_changes is True) is has_changes


@given(seeds)
def test_the_order_of_agents_does_not_matter(seed: int) -> None:
    target = RandomValues(seed).target()
    forward = aggregate_target(target)
    backward = aggregate_target(replace(target, invocations=target.invocations[::-1]))
    assert (forward.status, forward.settled, forward.has_changes) == (
        backward.status,
        backward.settled,
        backward.has_changes,
    )


@given(seeds)
def test_a_target_has_the_reason_of_its_worst_agent(seed: int) -> None:
    target = RandomValues(seed).target()
    rollup = aggregate_target(target)
    worst_invocations = [
        agent.invocation for agent in rollup.agents if agent.status is rollup.status
    ]
    if worst_invocations:
        assert (rollup.reason, rollup.message) == (
            worst_invocations[0].reason,
            worst_invocations[0].message,
        )


@pytest.mark.slow
@given(seeds, st.randoms())
def test_the_order_of_targets_does_not_matter(seed: int, random: Random) -> None:
    targets = RandomValues(seed).targets()
    shuffled = sorted(targets, key=lambda _: random.random())
    assert summarize(aggregate_targets(shuffled)) == summarize(aggregate_targets(targets))


@pytest.mark.parametrize("kinds", [1, 3])
def test_no_flag_of_a_result_can_hide_another(kinds: int) -> None:
    for combination in product([True, False, None], repeat=kinds):
        expected = True if True in combination else None if None in combination else False
        assert aggregate_has_changes(combination) is expected


@pytest.mark.parametrize(
    ("manifests", "expected"), [([False], False), ([None], True), ([True], True), ([], True)]
)
def test_helm_values_count_unless_the_objects_are_proven_equal(
    manifests: list[bool | None], expected: bool
) -> None:
    results = [make_result("manifest", has_changes=flag) for flag in manifests]
    results.append(replace(make_result("values"), additions=1, deletions=1))
    states = [ResultState.from_result(ResultId(""), result) for result in results]
    rollup = aggregate_target(make_target("prod", "eu", replace(CHANGED, results=tuple(states))))
    assert rollup.has_changes is expected
    assert bool(rollup.diff) is (suggest_selector([rollup]) != "false") is expected
    assert bool(list_shared_changes(group_by_changes([rollup]))) is expected
    assert (summarize([rollup]).line_changes != LineCounts()) is expected
    assert ("**values**" in format_target_text(rollup, limit=10_000)) is expected
