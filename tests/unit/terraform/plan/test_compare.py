import pytest

from foretell.errors import InvalidRequest
from foretell.terraform.plan.compare import compare
from foretell.terraform.plan.redaction import redact
from tests.support.terraform.plan_samples import SECRET, change, output, plan

BASE = change("x.a", "update", {"v": 1, "l": [1, {"k": 1}]}, {"v": 2, "l": [1, {"k": 2}]})


def list_differences(first, second) -> list[str]:
    return [str(difference) for difference in compare(first, second)]


def test_finds_no_difference_in_the_same_change() -> None:
    no_op = change("x.z", "no-op", {"v": 1}, {"v": 1})
    assert list_differences(plan(BASE, no_op, timestamp="1"), plan(BASE, timestamp="2")) == []


def test_names_addresses_and_paths_but_no_values() -> None:
    second = change("x.a", "update", {"v": 1, "l": [1, {"k": 1}]}, {"v": 3, "l": [1, {"k": 9}]})
    assert list_differences(plan(BASE), plan(second)) == ["x.a: different values for l[1].k, v"]


@pytest.mark.parametrize(
    ("first", "second", "line"),
    [
        (plan(BASE), plan(), "x.a: only in the first plan"),
        (plan(), plan(BASE), "x.a: only in the second plan"),
        (plan(change("x.a", "delete")), plan(change("x.a", "create")), "x.a: different actions"),
        (
            plan(change("x.a", "create", None, {"v": 1, "w": 1})),
            plan(change("x.a", "create", None, {"v": 2, "w": 1})),
            "x.a: different values for v",
        ),
        (
            plan(change("x.a", "create", None, {"v": 1})),
            plan(change("x.a", "create", None, {}, after_unknown={"v": True})),
            "x.a: different values for v",
        ),
        (
            plan(change("x.a", "create", None, {}, after_sensitive={"v": True})),
            plan(change("x.a", "create", None, {})),
            "x.a: different values for v",
        ),
        (
            plan(change("x.a", "no-op", {}, {}, importing={"id": "1"})),
            plan(change("x.a", "no-op", {}, {}, importing={"id": "2"})),
            "x.a: different values for (import)",
        ),
        (
            plan(outputs={"o": output("update", 1, 2)}),
            plan(outputs={"o": output("update", 1, 3)}),
            "output.o: different values for (the whole value)",
        ),
        (
            plan(BASE),
            plan(BASE, complete=False),
            "(the whole plan): incomplete only in the second plan",
        ),
        (plan(BASE, errored=True), plan(BASE), "(the whole plan): errored only in the first plan"),
        (
            plan(action_invocations=[{"address": "action.a.b", "config_values": {"x": 1}}]),
            plan(),
            "action action.a.b: only in the first plan",
        ),
        (
            plan(change("x.a", "delete", deposed="k1")),
            plan(change("x.a", "delete")),
            "x.a: only in the first plan",
        ),
        (plan(BASE, BASE), plan(BASE), "x.a: only in the first plan"),
    ],
)
def test_reports_each_kind_of_difference(first, second, line: str) -> None:
    assert line in list_differences(first, second)


def test_reports_the_path_of_a_changed_secret() -> None:
    marks = {"before_sensitive": {"p": True}, "after_sensitive": {"p": True}}
    first = plan(change(f'x.a["{SECRET}"]', "update", {"p": "old-value-1"}, {"p": SECRET}, **marks))
    second = plan(
        change(f'x.a["{SECRET}"]', "update", {"p": "old-value-1"}, {"p": "else-22"}, **marks)
    )
    assert list_differences(first, second) == ['x.a["***"]: different values for p']


def test_refuses_redacted_plans() -> None:
    with pytest.raises(InvalidRequest, match="redacted"):
        compare(redact(plan(BASE)), plan(BASE))


def test_ends_paths_at_a_mark() -> None:
    """As in all outputs, `true` masks everything below it, including names."""
    marks = {"before_sensitive": {"by": True}, "after_sensitive": {"l": [False, {"by": True}]}}
    before = {"by": {"alice": 1}, "l": [1, {"by": {"bob": 1}}]}
    first, second = (
        plan(
            change("x.a", "update", before, {"by": {name: 2}, "l": [1, {"by": {name: 2}}]}, **marks)
        )
        for name in ("carol", "dave")
    )
    assert list_differences(first, second) == ["x.a: different values for by, l[1].by"]
