"""Counts, conclusions, exit codes and the suggested selector."""

from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import product
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.frozen import replace
from foretell.inventory.selectors import compile_selector
from foretell.model.inputs.context import AgentRef
from foretell.model.invocation import Status
from foretell.model.override import Override, OverrideRequirement
from foretell.model.plan import (
    AgentId,
    EnvironmentId,
    InvocationId,
    PlanReason,
    PlanStatus,
    ResourceId,
    ResultId,
    TargetId,
)
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import Kind
from foretell.model.status.conclusion import (
    Conclusion,
    choose_conclusion,
    choose_exit_code,
    needs_comment,
)
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import InvocationState, ResultState, TargetState
from foretell.model.status.summary import (
    ResourceCounts,
    Summary,
    TargetCategory,
    count_changes,
    count_distinct_changes,
    summarize,
)
from foretell.model.status.summary_text import describe_changes, format_summary_line
from foretell.model.status.target_selector import SELECTOR_LIMIT, build_selector, suggest_selector
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.text.diff.fields import FieldAction, FieldChange
from tests.support.report.random_reports import HOSTILE_TEXTS, RandomValues

CATEGORIES = ("changed", "unchanged", "unknown", "errored", "unsupported", "computing")
seeds = st.integers(0, 2**32)
COMPLETED = PlanStatus.COMPLETED
VERDICTS = {
    "passed": Verdict("p", "r", VerdictStatus.PASSED),
    "denied": Verdict("p", "r", VerdictStatus.DENIED, denials=(Denial("no"),)),
    "errored": Verdict("p", "r", VerdictStatus.ERRORED, message="too slow"),
}


def make_target(
    name: str,
    *kinds: bool | None,
    verdict: Verdict | None = None,
    status: Status = Status.COMPLETED,
    resources: tuple[ResourceChange, ...] = (),
) -> TargetState:
    results = tuple(
        ResultState(
            ResultId(f"{name}-{index}"),
            Kind(f"k{index}"),
            Status.COMPLETED,
            flag,
            resources=resources,
        )
        for index, flag in enumerate(kinds)
    )
    invocation = InvocationState(
        id=InvocationId(f"i-{name}"),
        agent=AgentRef(AgentId("a"), "agent", "scripted"),
        status=status,
        results=results,
        verdicts=(verdict,) if verdict else (),
    )
    return TargetState(
        id=TargetId(f"t-{name}"),
        environment_id=EnvironmentId("e"),
        environment_name="production",
        resource_id=ResourceId(name),
        resource_name=name,
        resource_identifier=name,
        invocations=(invocation,),
    )


@pytest.mark.parametrize(
    ("flag", "verdict", "targets", "kinds"),
    list(product([True, False, None], VERDICTS, [1, 4], [1, 3])),
)
def test_the_truth_table_of_changes_and_rules(
    flag: bool | None, verdict: str, targets: int, kinds: int
) -> None:
    """One result of one target differs, and all others are unchanged and pass."""
    unchanged_targets = [make_target(f"q{n}", *[False] * kinds) for n in range(targets - 1)]
    last_target = make_target("z", *[False] * (kinds - 1), flag, verdict=VERDICTS[verdict])
    rows = aggregate_targets([*unchanged_targets, last_target])
    summary = summarize(rows)
    code = {"passed": 0, "denied": 3, "errored": 1}[verdict]
    expected = (
        Conclusion.FAILURE
        if verdict != "passed"
        else Conclusion.SUCCESS
        if flag is False
        else Conclusion.NEUTRAL
    )
    assert choose_conclusion(COMPLETED, None, summary) is expected
    assert choose_exit_code(COMPLETED, summary) == code
    detailed = 2 if verdict == "passed" and flag is not False else code
    assert choose_exit_code(COMPLETED, summary, detailed=True) == detailed
    assert (summary.changed, summary.unknown) == (flag is True, flag is None)
    assert summary.unchanged == targets - (flag is not False)


@given(seeds, st.sampled_from(["denied", "errored"]))
def test_a_denial_is_never_lost(seed: int, verdict: str) -> None:
    targets = RandomValues(seed).targets()
    summary = summarize(
        aggregate_targets([*targets, make_target("one", True, verdict=VERDICTS[verdict])])
    )
    assert choose_conclusion(COMPLETED, None, summary) is Conclusion.FAILURE
    assert choose_exit_code(COMPLETED, summary) in (1, 3)


@given(seeds)
def test_a_denial_without_a_reason_is_counted(seed: int) -> None:
    targets = RandomValues(seed).targets()
    verdict = Verdict("p", "r", VerdictStatus.DENIED)
    before = summarize(aggregate_targets(targets))
    after = summarize(aggregate_targets([*targets, make_target("one", False, verdict=verdict)]))
    assert after.violations == before.violations + 1
    assert after.blocking == before.blocking + 1


def test_an_advisory_or_overridden_denial_is_counted_and_does_not_block() -> None:
    advisory = replace(VERDICTS["denied"], mandatory=False)
    overridden = replace(
        VERDICTS["denied"],
        override_requirement=OverrideRequirement("admin"),
        overrides=(Override("kim", "planned", datetime(2026, 1, 1, tzinfo=UTC)),),
    )
    for verdict in (advisory, overridden):
        summary = summarize(aggregate_targets([make_target("one", False, verdict=verdict)]))
        assert (summary.violations, summary.blocking) == (1, 0)
        assert choose_conclusion(COMPLETED, None, summary) is Conclusion.SUCCESS
        assert choose_exit_code(COMPLETED, summary) == 0


@given(seeds)
def test_an_errored_target_is_never_lost(seed: int) -> None:
    targets = RandomValues(seed).targets()
    summary = summarize(aggregate_targets([*targets, make_target("one", status=Status.ERRORED)]))
    assert choose_conclusion(COMPLETED, None, summary) is Conclusion.FAILURE
    assert choose_exit_code(COMPLETED, summary, detailed=True) == 1


@given(seeds)
def test_each_target_is_in_exactly_one_category(seed: int) -> None:
    targets = RandomValues(seed).targets()
    rows = aggregate_targets(targets)
    summary = summarize(rows)
    assert (
        sum(getattr(summary, category) for category in CATEGORIES) == summary.total == len(targets)
    )
    assert {str(category) for category in TargetCategory} == set(CATEGORIES)


@given(seeds)
def test_success_means_that_every_target_is_proven_unchanged(
    seed: int,
) -> None:
    targets = RandomValues(seed).targets()
    rows = aggregate_targets(targets)
    if choose_conclusion(COMPLETED, None, summarize(rows)) is Conclusion.SUCCESS:
        assert rows
        assert all(row.has_changes is False for row in rows)
        assert not any(verdict.blocks for row in rows for verdict in row.verdicts)


@given(seeds)
def test_only_proven_unchanged_targets_have_no_changes(
    seed: int,
) -> None:
    targets = RandomValues(seed).targets()
    for row in aggregate_targets(targets):
        description = describe_changes(row)
        assert description
        assert description.startswith("No changes") is (
            row.has_changes is False and row.status is Status.COMPLETED and row.settled
        )


def test_a_target_with_only_suppressed_changes_shows_their_number() -> None:
    target = make_target("one", False)
    (agent,) = target.invocations
    hidden = replace(agent, results=(replace(agent.results[0], suppressed=2),))
    (row,) = aggregate_targets([replace(target, invocations=(hidden,))])
    assert describe_changes(row) == "No changes (2 suppressed)"
    line = format_summary_line([row], summarize([row]))
    assert "2 objects with only suppressed changes" in line


def test_a_plan_without_targets_is_neutral() -> None:
    empty = Summary()
    assert choose_conclusion(COMPLETED, None, empty) is Conclusion.NEUTRAL
    assert format_summary_line((), empty) == "no target selected"
    assert choose_exit_code(COMPLETED, empty) == 1
    assert choose_exit_code(COMPLETED, empty, allow_empty=True) == 0


def test_a_plan_with_only_unsupported_targets_is_skipped() -> None:
    rows = aggregate_targets([make_target("one", status=Status.UNSUPPORTED)])
    assert choose_conclusion(COMPLETED, None, summarize(rows)) is Conclusion.SKIPPED
    mixed = aggregate_targets(
        [make_target("one", status=Status.UNSUPPORTED), make_target("two", False)]
    )
    assert choose_conclusion(COMPLETED, None, summarize(mixed)) is Conclusion.NEUTRAL


@pytest.mark.parametrize(
    ("targets", "expected"),
    [
        ([make_target("one", False), make_target("two", True)], True),
        ([make_target("one", False), make_target("two", None)], True),
        ([make_target("one", True), make_target("two", status=Status.COMPUTING)], True),
        ([make_target("one", status=Status.ERRORED)], True),
        ([make_target("one", False, verdict=VERDICTS["denied"])], True),
        ([make_target("one", False, verdict=VERDICTS["errored"])], True),
        ([], False),
        ([make_target("one", False), make_target("two", status=Status.COMPUTING)], False),
        ([make_target("one", False), make_target("two", status=Status.UNSUPPORTED)], False),
        ([make_target("one", False, verdict=replace(VERDICTS["denied"], mandatory=False))], False),
    ],
)
def test_effects_of_the_pull_request_need_a_comment(
    targets: Sequence[TargetState], expected: bool
) -> None:
    assert needs_comment(COMPLETED, None, summarize(aggregate_targets(targets))) is expected


def test_unknown_changes_of_untouched_deployments_need_no_comment() -> None:
    for flag, expected in ((None, False), (True, True)):
        summary = summarize(aggregate_targets([make_target("one", flag)]))
        assert needs_comment(COMPLETED, None, summary, is_untouched=True) is expected


@given(seeds)
def test_failures_need_a_comment(seed: int) -> None:
    summary = summarize(aggregate_targets(RandomValues(seed).targets()))
    if choose_conclusion(COMPLETED, None, summary) is Conclusion.FAILURE:
        assert needs_comment(COMPLETED, None, summary)


def test_failed_plans_need_a_comment_unless_canceled_or_superseded() -> None:
    assert not needs_comment(PlanStatus.COMPUTING, None, None)
    reasons = {reason for reason in PlanReason if needs_comment(PlanStatus.FAILED, reason, None)}
    assert reasons == {PlanReason.DEADLINE, PlanReason.INTERNAL}


@pytest.mark.parametrize("reason", list(PlanReason))
def test_a_failed_plan_never_succeeds(reason: PlanReason) -> None:
    unchanged = summarize(aggregate_targets([make_target("one", False)]))
    stopped = reason in (PlanReason.CANCELED, PlanReason.SUPERSEDED)
    for summary in (None, unchanged):
        conclusion = choose_conclusion(PlanStatus.FAILED, reason, summary)
        assert conclusion is (Conclusion.CANCELED if stopped else Conclusion.FAILURE)
        assert choose_exit_code(PlanStatus.FAILED, summary, detailed=True, allow_empty=True) == 1


summaries = st.builds(
    Summary, **{name: st.integers(0, 2) for name in (*CATEGORIES, "blocking", "validation_errors")}
).map(lambda summary: replace(summary, total=sum(getattr(summary, name) for name in CATEGORIES)))


@given(st.sampled_from(PlanStatus), st.none() | summaries, st.booleans(), st.booleans())
def test_the_exit_code_is_the_first_match_of_1_3_2_0(
    status: PlanStatus, summary: Summary | None, detailed: bool, allow_empty: bool
) -> None:
    code = choose_exit_code(status, summary, detailed=detailed, allow_empty=allow_empty)
    if status is not COMPLETED or summary is None:
        assert code == 1
        return
    reasons: dict[int, Any] = {
        1: summary.errored
        or summary.validation_errors
        or summary.computing
        or (not summary.total and not allow_empty),
        3: summary.blocking,
        2: detailed and (summary.changed or summary.unknown),
        0: True,
    }
    assert code == next(number for number in (1, 3, 2, 0) if reasons[number])


def make_change(action: Action, *, is_kept: bool = False) -> ResourceChange:
    return ResourceChange("Deployment", "web", action, is_kept=is_kept)


@pytest.mark.parametrize(
    ("changes", "description"),
    [
        ([make_change(Action.ADD), make_change(Action.MODIFY)], "1 added, 1 modified"),
        ([make_change(Action.REPLACE)], "1 added, 1 deleted"),
        ([make_change(Action.DELETE, is_kept=True)], "1 kept"),
        ([make_change(Action.NO_OP)], "Changed"),
        ([], "Changed"),
    ],
)
def test_a_changed_target_says_what_changes(
    changes: list[ResourceChange], description: str
) -> None:
    (row,) = aggregate_targets([make_target("one", True, resources=tuple(changes))])
    assert describe_changes(row) == description


@given(seeds)
def test_counts_of_parts_add_up(seed: int) -> None:
    random_values = RandomValues(seed)
    first, second = (random_values.repeat(random_values.change, 6) for _ in range(2))
    assert count_changes(first) + count_changes(second) == count_changes([*first, *second])


def test_the_same_edit_on_many_targets_counts_once() -> None:
    edit = replace(make_change(Action.MODIFY), diff="-a\n+b\n")
    rows = aggregate_targets([make_target(f"t{n}", True, resources=(edit,)) for n in range(50)])
    assert count_distinct_changes(rows) == ResourceCounts(modify=1)
    line = format_summary_line(rows, summarize(rows))
    assert line == "50 of 50 targets affected (1 resource modified)"


def test_an_object_that_is_deleted_everywhere_counts_once() -> None:
    edit = replace(make_change(Action.MODIFY), diff="-a\n+b\n")
    deletions = [replace(make_change(Action.DELETE), diff=f"-host: c{n}\n") for n in range(3)]
    rows = aggregate_targets(
        [make_target(f"t{n}", True, resources=(edit, one)) for n, one in enumerate(deletions)]
    )
    line = format_summary_line(rows, summarize(rows))
    assert line == "3 of 3 targets affected (1 resource modified, 1 deleted)"


def test_context_does_not_make_edits_different() -> None:
    def count(*edits: tuple[str, str]) -> int:
        changes = [
            replace(
                make_change(Action.MODIFY),
                diff=f" host: {host}\n-key: a\n+key: {value}\n",
                fields=(FieldChange("key", FieldAction.MODIFY, "a", value),),
            )
            for host, value in edits
        ]
        targets = [make_target(f"t{n}", True, resources=(item,)) for n, item in enumerate(changes)]
        return count_distinct_changes(aggregate_targets(targets)).modify

    assert count(("eu", "b"), ("us", "b")) == 1
    assert count(("eu", "b"), ("eu", "c")) == 2


UNUSUAL_NAMES = ("prod", "stage", "dev", 'q"u\\o', "é😀", "a\nb", "\x7f", *HOSTILE_TEXTS)
LONE_SURROGATE = "\ud800"  # can't be written in a selector


def select_target_ids(selector: str, targets: Sequence[TargetState]) -> set[str]:
    matches = compile_selector(selector)
    return {
        target.id
        for target in targets
        if matches(
            {
                "environment": {"name": target.environment_name},
                "resource": {"identifier": target.resource_identifier},
                "deployment": {},
                "jobAgent": {},
            }
        )
    }


@pytest.mark.slow
@given(seeds)
def test_the_suggested_selector_omits_only_targets_that_are_proven_unchanged(
    seed: int,
) -> None:
    targets = RandomValues(
        seed, [name for name in UNUSUAL_NAMES if name != LONE_SURROGATE]
    ).targets(12)
    rows = aggregate_targets(targets)
    selector = suggest_selector(rows)
    assert selector is not None
    assert select_target_ids(selector, targets) == {
        row.target.id for row in rows if row.has_changes is not False
    }


def test_a_selector_that_is_too_long_is_not_suggested() -> None:
    rows = aggregate_targets([make_target(f"é-{n:04}", n % 2 == 0) for n in range(1000)])
    assert suggest_selector(rows) is None
    fewer_rows = aggregate_targets([make_target(f"ü{n}", n % 2 == 0) for n in range(600)])
    selector = suggest_selector(fewer_rows)
    assert selector is not None
    assert len(selector.encode()) <= SELECTOR_LIMIT
    compile_selector(selector)


@pytest.mark.slow
def test_a_selector_can_list_a_thousand_targets() -> None:
    prefix = "arn:aws:eks:eu-central-1:123456789012:cluster/shop"
    targets = [make_target(f"{prefix}-{n:04}", n > 0) for n in range(1001)]
    selector = build_selector(aggregate_targets(targets), lambda row: bool(row.has_changes))
    assert selector is not None
    assert select_target_ids(selector, targets) == {target.id for target in targets[1:]}


def test_a_selector_of_a_partial_plan_matches_no_other_resource() -> None:
    planned, other = make_target("a", True), make_target("b", True)
    selector = build_selector(aggregate_targets([planned]), lambda _: True, list_resources=True)
    assert selector is not None
    assert select_target_ids(selector, [planned, other]) == {planned.id}


def test_a_selector_for_many_environments_is_valid() -> None:
    targets = [
        replace(make_target(f"r{n}", n % 2 == 0), environment_name=f"e{n:02}") for n in range(60)
    ]
    selector = suggest_selector(aggregate_targets(targets))
    assert selector is not None
    assert select_target_ids(selector, targets) == {f"t-r{n}" for n in range(0, 60, 2)}


def test_targets_with_lone_surrogates_have_no_selector() -> None:
    targets = [
        replace(make_target("one", True), environment_name=LONE_SURROGATE),
        make_target("two", False),
    ]
    assert suggest_selector(aggregate_targets(targets)) is None
    assert summarize(aggregate_targets(targets)).changed == 1
