from typing import Any

import pytest

from foretell.errors import AgentRejected
from foretell.kubernetes.sources.set_values import escape_value, set_values


@pytest.mark.parametrize(
    ("assignments", "expected"),
    [
        ("a.b=1,c=TRUE,d=null,e=", {"a": {"b": 1}, "c": True, "d": None, "e": ""}),
        ("a=007,b=1.5,c=-3,d=x=y", {"a": "007", "b": "1.5", "c": -3, "d": "x=y"}),
        (f"a={2**63 - 1},b={2**63},c=-007", {"a": 2**63 - 1, "b": str(2**63), "c": -7}),
        (r"a\.b=x\,y", {"a.b": "x,y"}),
        ("a={x,2},b=3", {"a": ["x", 2], "b": 3}),
        ("a[1].b=x,a[2][0]=y", {"a": [None, {"b": "x"}, ["y"]]}),
        ("ports[1]=443", {"ports": [80, 443]}),
        ("a=" + escape_value(r"{x,\y}"), {"a": r"{x,\y}"}),
    ],
)
def test_sets_values(assignments: str, expected: dict[str, Any]) -> None:
    values: dict[str, Any] = {"ports": [80]}
    set_values(values, assignments, "the parameter")
    assert values == {"ports": [80], **expected}


def test_keeps_strings_if_forced() -> None:
    values: dict[str, Any] = {}
    set_values(values, "a=1,b={true}", "the parameter", force_string=True)
    assert values == {"a": "1", "b": ["true"]}


@pytest.mark.parametrize(
    "assignments",
    ["a=x,canary", "a={canary", "a=canary,a.b=1", "a[99999]=canary", "a[x]=canary", "a." * 40],
)
def test_an_error_does_not_quote_the_text(assignments: str) -> None:
    with pytest.raises(AgentRejected, match="the parameter isn't valid") as caught:
        set_values({}, assignments, "the parameter")
    assert "canary" not in str(caught.value)
