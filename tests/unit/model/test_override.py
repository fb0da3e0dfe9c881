"""Overrides of denials."""

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.frozen import replace
from foretell.model.override import (
    Override,
    OverrideRequirement,
    PlanOverride,
    is_overridden,
    list_overriders,
)
from foretell.model.plan import TargetId
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import add_overrides
from foretell.model.status.summary import summarize
from foretell.model.status.summary_text import describe_overrides
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from tests.support.report.random_reports import RandomValues

NOW = datetime(2026, 1, 1, tzinfo=UTC)
NAMES = st.lists(st.sampled_from(["kim", "Kim", " kim ", "lee", "ann"]), max_size=5)


def make_overrides(*names: str) -> tuple[Override, ...]:
    return tuple(Override(name, "planned", NOW) for name in names)


@pytest.mark.parametrize(
    ("requirement", "names", "is_sufficient"),
    [
        (OverrideRequirement("admin"), (), False),
        (OverrideRequirement("admin"), ("kim",), True),
        (OverrideRequirement("admin", 2), ("kim",), False),
        (OverrideRequirement("admin", 2), ("kim", "kim"), False),
        (OverrideRequirement("admin", 2), ("kim", "KIM "), False),
        (OverrideRequirement("admin", 2), ("kim", "lee"), True),
        (OverrideRequirement("admin", 0), (), False),
        (OverrideRequirement("", 1), ("kim", "lee"), False),
    ],
)
def test_an_override_needs_the_required_number_of_distinct_users(
    requirement: OverrideRequirement, names: tuple[str, ...], is_sufficient: bool
) -> None:
    assert is_overridden(requirement, make_overrides(*names)) is is_sufficient


@given(NAMES)
def test_two_overrides_of_one_person_count_once(names: list[str]) -> None:
    assert len(list_overriders(make_overrides(*names))) == len(
        {name.strip().lower() for name in names}
    )
    assert list_overriders(make_overrides(*names, *names)) == list_overriders(
        make_overrides(*names)
    )


@pytest.mark.slow
@given(st.integers(0, 10_000), NAMES)
def test_an_overridden_denial_stays_visible(seed: int, names: list[str]) -> None:
    targets = RandomValues(seed).targets()
    denied = Verdict(
        "p",
        "r",
        VerdictStatus.DENIED,
        denials=(Denial("no"),),
        override_requirement=OverrideRequirement("admin", 2),
    )
    targets = tuple(
        replace(t, invocations=tuple(replace(i, verdicts=(denied,)) for i in t.invocations))
        for t in targets
    )
    before = summarize(aggregate_targets(targets))
    after = summarize(
        aggregate_targets(
            add_overrides(targets, [PlanOverride(o, "p", "r") for o in make_overrides(*names)])
        )
    )
    is_sufficient = len(list_overriders(make_overrides(*names))) >= 2
    assert (after.violations, after.validation_errors) == (before.violations, 0)
    assert after.blocking == (0 if is_sufficient else before.blocking)
    assert after.overridden == (before.violations if is_sufficient else 0)


def test_an_override_applies_to_one_rule_and_target() -> None:
    (override,) = make_overrides("kim")
    everywhere = PlanOverride(override, "p", "r")
    on_target = replace(everywhere, target_id=TargetId("t"))
    assert everywhere.applies_to("p", "r", TargetId("t"))
    assert everywhere.applies_to("p", "r", TargetId("other"))
    assert on_target.applies_to("p", "r", TargetId("t"))
    assert not on_target.applies_to("p", "r", TargetId("other"))
    assert not everywhere.applies_to("p", "other", TargetId("t"))
    assert not everywhere.applies_to("other", "r", TargetId("t"))


@pytest.mark.parametrize("status", [VerdictStatus.ERRORED, VerdictStatus.PASSED])
def test_only_denials_can_be_overridden(status: VerdictStatus) -> None:
    verdict = Verdict(
        "p",
        "r",
        status,
        override_requirement=OverrideRequirement("admin"),
        overrides=make_overrides("kim"),
    )
    assert verdict.overridden_by == ()
    assert verdict.blocks is (status is VerdictStatus.ERRORED)


def test_the_description_names_users_and_missing_approvals() -> None:
    verdict = Verdict(
        "p",
        "r",
        VerdictStatus.DENIED,
        override_requirement=OverrideRequirement("admin", 2),
        overrides=make_overrides("kim"),
    )
    assert describe_overrides(verdict) == "still denied, 1 of 2 required overrides: kim: planned"
    both = replace(verdict, overrides=make_overrides("kim", "lee"))
    assert describe_overrides(both) == "overridden by kim: planned; lee: planned"
