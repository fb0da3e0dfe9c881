import pytest

from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.redaction import redact
from foretell.terraform.plan.report import make_summary
from foretell.terraform.plan.result import make_plan_result
from foretell.terraform.plan.verdict import PlanCategory, classify_plan, count_changes
from tests.support.terraform.plan_samples import change, load_real_plan, output, plan

SAME = ({"v": 1}, {"v": 1})


def count_nonzero(*changes, **fields) -> dict[str, int]:
    return {name: n for name, n in count_changes(plan(*changes, **fields)).to_dict().items() if n}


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
    assert count_nonzero(change("a.b", actions)) == counts


def test_counts_moves_and_imports_in_addition() -> None:
    assert count_nonzero(
        change("a.b", "update", *SAME, previous_address="a.old", importing={"id": "i"})
    ) == {"update": 1, "move": 1, "import": 1}
    assert count_nonzero(change("a.b", "no-op", *SAME, previous_address="a.old")) == {"move": 1}
    assert count_nonzero(change("a.b", "no-op", *SAME, importing={"unknown": True})) == {
        "import": 1
    }
    assert count_nonzero(change("a.b", "no-op", *SAME, importing=None)) == {}


def test_data_sources_are_never_destroyed() -> None:
    parsed = plan(change("data.a.b", "delete", {"v": 1}, mode="data"), applyable=False)
    assert count_nonzero(change("data.a.b", "delete", mode="data")) == {}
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
    assert count_nonzero(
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
    deletion = change("a.b", "delete", {"v": 1})
    unknown = change("a.c", "zap")
    assert classify_plan(plan(deletion, unknown, errored=True)).category is PlanCategory.ERRORED
    assert classify_plan(plan(deletion), exit_code=1).category is PlanCategory.ERRORED
    assert (
        classify_plan(plan(deletion, unknown, complete=False)).category is PlanCategory.INCOMPLETE
    )
    assert classify_plan(plan(deletion, unknown)).category is PlanCategory.NEEDS_ATTENTION
    assert classify_plan(plan(deletion)).category is PlanCategory.DESTRUCTIVE
    assert (
        classify_plan(plan(change("a.b", "update", {"v": 1}, {"v": 2}))).category
        is PlanCategory.CHANGES
    )


def test_destructive_is_independent_of_the_verdict() -> None:
    for fields in ({"errored": True}, {"complete": False}, {}):
        assert classify_plan(plan(change("a.b", "create+delete"), **fields)).destructive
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
    assert classify_plan(plan(complete=False, errored=True)).incomplete_because == ()


def make_unflagged_plan(*changes, state=("a.b",), outputs=("o",), listed=("o",)) -> ParsedPlan:
    """Return a plan without the `complete` flag."""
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
    no_op, deleted = change("a.b", "no-op", *SAME), change("a.b", "delete", {"v": 1})
    for complete in (
        make_unflagged_plan(no_op),
        make_unflagged_plan(),
        make_unflagged_plan(deleted),
        make_unflagged_plan(state=(), listed=()),
    ):
        assert classify_plan(complete).incomplete_because == ()
    for targeted in (
        make_unflagged_plan(no_op, state=("a.b", "a.c")),
        make_unflagged_plan(no_op, listed=()),
        make_unflagged_plan(deleted, listed=()),
        make_unflagged_plan(listed=()),
    ):
        assert classify_plan(targeted).incomplete_because == ("targeted",)
        assert classify_plan(targeted).has_changes is not False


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
    no_op = change("a.b", "no-op", *SAME)
    assert classify_plan(plan(no_op)).category is PlanCategory.NO_CHANGES
    assert classify_plan(plan(no_op, applyable=False)).has_changes is False
    data_read = change("data.a.b", "read", mode="data")
    assert classify_plan(plan(data_read, applyable=True)).category is PlanCategory.NO_CHANGES
    for unproven in (
        classify_plan(plan(no_op, applyable=True)),
        classify_plan(plan(no_op), exit_code=2),
        classify_plan(parse('{"format_version": "1.2"}')),
    ):
        assert unproven.category is PlanCategory.NEEDS_ATTENTION
        assert unproven.has_changes is None


@pytest.mark.parametrize(
    ("parsed", "reason"),
    [
        (plan(applyable=True), "needs an apply, but lists no changes"),
        (parse('{"format_version": "1.0"}'), "lists no resources: pass the output of"),
        (parse('{"plan_format_version": "1.2", "resource_changes": []}'), "redacted JSON"),
    ],
)
def test_an_unproven_plan_has_a_note(parsed: ParsedPlan, reason: str) -> None:
    (note,) = classify_plan(parsed).notes
    assert reason in note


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
