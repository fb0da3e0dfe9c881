"""Write values as HCL literals. The tests in tests/real read them with the real tool."""

from decimal import Decimal
from typing import Any

import pytest

from foretell.errors import AgentRejected
from foretell.terraform.cloud.variables import make_run_variables
from foretell.terraform.hcl import format_backend_config, format_literal


@pytest.mark.parametrize(
    ("value", "literal"),
    [
        ("abc", '"abc"'),
        ('a"b${file("/etc/passwd")}%{x}\n', r'"a\"b$${file(\"/etc/passwd\")}%%{x}\n"'),
        ("a\\b", r'"a\\b"'),
        ("\b\f", r'"\u0008\u000c"'),
        ("\\b", r'"\\b"'),
        ("🚀é", '"🚀é"'),
        ("$${x", '"$$${x"'),
        (None, "null"),
        (True, "true"),
        (3, "3"),
        (Decimal("0.10"), "0.10"),
        (12345678901234567890, "12345678901234567890"),
        pytest.param(10**400, "1" + "0" * 400, id="beyond floats"),
        ([], "[]"),
        ({}, "{}"),
        (["a", 1], '["a", 1]'),
        ({"a.b": {"${k}": None}}, '{ "a.b" = { "$${k}" = null } }'),
    ],
)
def test_values_are_written_as_literals(value: Any, literal: str) -> None:
    assert format_literal(value, "v") == literal
    assert format_backend_config({"x": value}) == f"x = {literal}\n"


@pytest.mark.parametrize(
    "value", [float("nan"), float("inf"), Decimal("-Infinity"), b"x", "\ud800"]
)
def test_values_without_an_hcl_form_are_refused_by_name(value: Any) -> None:
    with pytest.raises(AgentRejected, match=r"^v\.k\[0\] "):
        format_literal({"k": [value]}, "v")


def test_nesting_is_limited() -> None:
    value: Any = "x"
    for _ in range(60):
        value = [value]
    with pytest.raises(AgentRejected, match="nested deeper than"):
        format_literal(value, "v")


@pytest.mark.parametrize("name", ["", "1a", "a b", "a.b", 'a" = 1\nb', "ü", "a" * 300])
def test_an_invalid_variable_name_is_refused(name: str) -> None:
    with pytest.raises(AgentRejected, match="can't be a Terraform variable"):
        make_run_variables({name: 1})


def test_variables_are_sorted() -> None:
    assert make_run_variables({"b": 1, "a-1": "x"}) == [
        {"key": "a-1", "value": '"x"'},
        {"key": "b", "value": "1"},
    ]


def test_an_invalid_backend_argument_is_refused() -> None:
    with pytest.raises(AgentRejected, match="backendConfig"):
        format_backend_config({'x" } evil {': 1})
