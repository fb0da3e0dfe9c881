import pytest

from foretell.formats.tfplan.parse import parse
from foretell.formats.tfplan.plan import Plan
from foretell.formats.tfplan.redaction import redact
from foretell.formats.tfplan.report import make_summary
from foretell.formats.tfplan.result import make_plan_result
from foretell.formats.tfplan.verdict import PlanCategory, RunOutcome, classify_plan, count_changes
from tests.unit.formats.plan_samples import change, load_real_plan, output, plan

SAME = ({"v": 1}, {"v": 1})
NEW = (None, {"v": 1})


def counted(*changes, **more) -> dict[str, int]:
    return {name: n for name, n in count_changes(plan(*changes, **more)).to_dict().items() if n}


@pytest.mark.parametrize(
    ("actions", "counts"),
    [
        ("no-op", {}),
        ("create", {"create": 1}),
        ("update", {"update": 1}),
        ("delete", {"delete": 1}),
        ("delete+create", {"replace": 1}),
        ("create+delete", {"replace": 1}),
        ("read", {"read": 1}),
        ("forget", {"forget": 1}),
        ("create+forget", {"create": 1, "forget": 1}),
        ("forget+create", {"create": 1, "forget": 1}),
        ("delete+forget", {"unknown": 1, "forget": 1}),
        ("no-such-thing", {"unknown": 1}),
        ("", {"unknown": 1}),
    ],
)
def test_counts_each_change_once(actions: str, counts: dict[str, int]) -> None:
    assert counted(change("a.b", actions)) == counts


def test_counts_moves_and_imports_in_addition() -> None:
    assert counted(
        change("a.b", "update", *SAME, previous_address="a.old", importing={"id": "i"})
    ) == {"update": 1, "move": 1, "import": 1}
    assert counted(change("a.b", "no-op", *SAME, previous_address="a.old")) == {"move": 1}
    assert counted(change("a.b", "no-op", *SAME, importing={"unknown": True})) == {"import": 1}
    assert counted(change("a.b", "no-op", *SAME, importing=None)) == {}


def test_data_sources_are_never_destroyed() -> None:
    parsed = plan(change("data.a.b", "delete", {"v": 1}, mode="data"), applyable=False)
    assert counted(change("data.a.b", "delete", mode="data")) == {}
    assert not classify_plan(parsed).destructive
    assert classify_plan(parsed).category is PlanCategory.NO_CHANGES


def test_a_removed_data_source_is_no_change() -> None:
    parsed = plan(change("data.a.b", "delete", {"v": 1}, mode="data"), applyable=True)
    assert (classify_plan(parsed).category, classify_plan(parsed).notes) == (
        PlanCategory.NO_CHANGES,
        (),
    )
    assert make_plan_result(parsed).result.resources == ()
    assert make_summary(redact(parsed), classify_plan(parsed))["changes"] == []
    assert "data.a.b" not in str(make_plan_result(parsed).result.diff)


def test_counts_outputs_deferred_changes_and_actions() -> None:
    assert counted(
        outputs={"a": output("create"), "b": output("no-op"), "c": output("delete")},
        deferred_changes=[{"reason": "unknown", "resource_change": change("a.b", "create")}],
        action_invocations=[{"address": "action.x.y", "type": "x"}],
    ) == {"outputs": 2, "deferred": 1, "actions": 1}


def test_terraforms_sum_counts_a_replacement_twice() -> None:
    counts = count_changes(
        plan(change("a.b", "delete+create"), change("a.c", "create"), change("a.d", "delete"))
    )
    assert (counts.add, counts.destroy, counts.replace) == (2, 2, 1)


def test_verdict_is_the_first_that_applies() -> None:
    deleting = change("a.b", "delete", {"v": 1})
    strange = change("a.c", "zap")
    assert (
        classify_plan(plan(deleting, strange, errored=True), RunOutcome(canceled=True)).category
        is PlanCategory.ERRORED
    )
    assert classify_plan(plan(deleting), RunOutcome(exit_code=1)).category is PlanCategory.ERRORED
    assert (
        classify_plan(plan(deleting, strange, complete=False), RunOutcome(canceled=True)).category
        is PlanCategory.CANCELED
    )
    assert (
        classify_plan(plan(deleting, strange, complete=False)).category is PlanCategory.INCOMPLETE
    )
    assert classify_plan(plan(deleting, strange)).category is PlanCategory.NEEDS_ATTENTION
    assert classify_plan(plan(deleting)).category is PlanCategory.DESTRUCTIVE
    assert (
        classify_plan(plan(change("a.b", "update", {"v": 1}, {"v": 2}))).category
        is PlanCategory.CHANGES
    )


def test_destructive_is_independent_of_the_verdict() -> None:
    for more in ({"errored": True}, {"complete": False}, {}):
        assert classify_plan(plan(change("a.b", "create+delete"), **more)).destructive
    assert classify_plan(plan(change("a.b", "delete", deposed="k1"))).destructive
    assert not classify_plan(
        plan(change("a.b", "forget"), change("a.c", "create+forget"))
    ).destructive


def test_an_incomplete_plan_has_reasons() -> None:
    deferred = [{"reason": "unknown", "resource_change": change("a.b", "create")}]
    assert classify_plan(plan(complete=False)).incomplete_because == ("targeted",)
    assert classify_plan(plan(deferred_changes=deferred, complete=False)).incomplete_because == (
        "deferred",
    )
    assert classify_plan(plan(), RunOutcome(truncated=True)).incomplete_because == ("truncated",)
    assert classify_plan(plan(complete=False, errored=True)).incomplete_because == ()


def silent(*changes, state=("a.b",), outputs=("o",), listed=("o",)) -> Plan:
    """Return a plan of a program that doesn't say whether it's complete."""
    resources = [{"address": address, "mode": "managed"} for address in state]
    return plan(
        *changes,
        outputs={name: output("no-op", 1, 1) for name in listed},
        configuration={"root_module": {"outputs": {name: {} for name in outputs}}},
        prior_state={
            "values": {
                "root_module": {"resources": resources},
                "outputs": {name: {"value": 1} for name in outputs} if state else {},
            }
        }
        if state
        else {},
    )


def test_recognizes_targeted_plans_by_missing_resources() -> None:
    still, deleted = change("a.b", "no-op", *SAME), change("a.b", "delete", {"v": 1})
    for whole in (silent(still), silent(), silent(deleted), silent(state=(), listed=())):
        assert classify_plan(whole).incomplete_because == ()
    for part in (
        silent(still, state=("a.b", "a.c")),
        silent(still, listed=()),
        silent(deleted, listed=()),
        silent(listed=()),
    ):
        assert classify_plan(part).incomplete_because == ("targeted",)
        assert classify_plan(part).has_changes is not False


def test_a_plan_of_terraform_0_12_is_complete() -> None:
    """Its state names resources in modules without their full address."""
    resource = {"address": "a.b", "mode": "managed", "index": 0, "values": {}}
    state = {"values": {"root_module": {"resources": [resource]}}}
    old = plan(
        change("a.b[0]", "no-op", *SAME),
        terraform_version="0.12.31",
        prior_state=state,
    )
    assert classify_plan(old).category is PlanCategory.NO_CHANGES


@pytest.mark.parametrize(
    "entry",
    [
        change("a.b", "no-op", *SAME, previous_address="a.old"),
        change("a.b", "no-op", *SAME, importing={"id": "i"}),
        change("a.b", "forget", {"v": 1}),
        change("a.b", "update", *SAME, before_sensitive={"v": True}),
    ],
)
def test_outputs_moves_and_forgotten_objects_are_changes(entry) -> None:
    verdict = classify_plan(plan(entry))
    assert verdict.category is PlanCategory.CHANGES
    assert verdict.has_changes is True


def test_no_changes_needs_proof() -> None:
    still = change("a.b", "no-op", *SAME)
    assert classify_plan(plan(still)).category is PlanCategory.NO_CHANGES
    assert classify_plan(plan(still, applyable=False)).has_changes is False
    reading = change("data.a.b", "read", mode="data")
    assert classify_plan(plan(reading, applyable=True)).category is PlanCategory.NO_CHANGES
    for unproven in (
        classify_plan(plan(still, applyable=True)),
        classify_plan(plan(still), RunOutcome(exit_code=2)),
        classify_plan(parse('{"format_version": "1.2"}')),
    ):
        assert unproven.category is PlanCategory.NEEDS_ATTENTION
        assert unproven.has_changes is None


@pytest.mark.parametrize(
    ("parsed", "why"),
    [
        (plan(applyable=True), "needs an apply, but lists no changes"),
        (parse('{"format_version": "1.0"}'), "lists no resources: pass the output of"),
        (parse('{"plan_format_version": "1.2", "resource_changes": []}'), "the redacted form"),
    ],
)
def test_an_unproven_plan_has_a_note(parsed: Plan, why: str) -> None:
    (note,) = classify_plan(parsed).notes
    assert why in note


def test_drift_is_not_a_change() -> None:
    verdict = classify_plan(plan(resource_drift=[change("a.b", "update", {"v": 1}, {"v": 2})]))
    assert verdict.category is PlanCategory.DRIFT_ONLY
    assert verdict.drift_count == 1
    assert verdict.has_changes is False


def test_an_incomplete_plan_without_changes_is_unknown() -> None:
    assert classify_plan(plan(complete=False)).has_changes is None
    assert classify_plan(plan(change("a.b", "create"), complete=False)).has_changes is True


@pytest.mark.parametrize(
    ("name", "category", "counts"),
    [
        ("move_only", PlanCategory.CHANGES, {"move": 1}),
        ("forget_only", PlanCategory.CHANGES, {"forget": 1}),
        ("import_only", PlanCategory.CHANGES, {"import": 1}),
        ("outputs_only", PlanCategory.CHANGES, {"outputs": 1}),
        ("unmarked_copy", PlanCategory.DESTRUCTIVE, {"delete": 1}),
        ("sensitivity_only", PlanCategory.CHANGES, {"update": 1}),
        ("failed", PlanCategory.ERRORED, {"create": 1, "delete": 1}),
        ("targeted", PlanCategory.INCOMPLETE, {"create": 1}),
        ("replace", PlanCategory.DESTRUCTIVE, {"replace": 1}),
        ("replace_create_first", PlanCategory.DESTRUCTIVE, {"replace": 1}),
        ("check_failing", PlanCategory.NO_CHANGES, {}),
        ("no_changes", PlanCategory.NO_CHANGES, {}),
        ("destroy", PlanCategory.DESTRUCTIVE, {"delete": 1, "outputs": 1}),
        ("volatile", PlanCategory.CHANGES, {"update": 1}),
    ],
)
def test_real_plans_have_the_right_verdict(
    name: str, category: PlanCategory, counts: dict[str, int]
) -> None:
    verdict = classify_plan(load_real_plan(name))
    assert verdict.category is category
    assert {key: n for key, n in verdict.counts.to_dict().items() if n} == counts
