import json
from contextlib import suppress
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.errors import InvalidRequest
from foretell.terraform.plan.hash import hash_plan
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import redact
from foretell.terraform.plan.report import format_markdown
from foretell.terraform.plan.result import make_plan_result
from foretell.terraform.plan.verdict import classify_plan
from tests.support.terraform.plan_samples import KEY, REAL_PLANS, SECRET, change, document, plan


@pytest.mark.parametrize("version", ["0.1", "0.2", "1.0", "1.2", "1.99"])
def test_parses_every_format_up_to_1_x(version: str) -> None:
    assert parse(json.dumps({"format_version": version})).format_version == version


def test_parses_text_bytes_and_dicts_alike() -> None:
    source = document(change("a.b", "update", {"v": 1, "w": 0.5}, {"v": 2, "w": 1e30}))
    text = json.dumps(source)
    plans = parse(text), parse(text.encode()), parse(source)
    assert plans[0] == plans[1] == plans[2]
    assert len({hash_plan(plan, KEY) for plan in plans}) == 1
    assert classify_plan(plans[2]).category == "changes"
    assert "a.b" in format_markdown(redact(plans[2]), classify_plan(plans[2]))


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("", "not JSON: .* line 1"),
        ("[]", "must be a JSON object, not a list"),
        ("{}", "no format_version"),
        ('{"format_version": 1}', "no format_version"),
        ('{"format_version": "2.0"}', "not supported"),
        ('{"format_version": "0.0"}', "not supported"),
        ('{"format_version": "1.0", "values": {}}', "a state, not a plan"),
        (b"PK\x03\x04zip", "binary plan file"),
        ('{"format_version": "1.0", "provider_schemas": {}}', "output of `providers schema -json`"),
        (
            '{"format_version": "1.0", "valid": true, "diagnostics": []}',
            "output of `validate -json`",
        ),
        (
            '{"format_version": "1.0", "function_signatures": {}}',
            "output of `metadata functions -json`",
        ),
        (
            '{"version": 4, "lineage": "x", "resources": []}',
            "a state file, not a plan; pass the whole",
        ),
        ('{"remote_plan_format": 1, "run_id": "run-1"}', "a plan in HCP Terraform"),
        (
            '{"format_version": "1.2", "x": "cut of',
            "starting at line 1, column 32; pass the whole output",
        ),
        ('{"format_version": NaN}', "NaN is not valid JSON"),
        ({"resource_changes": {}}, "resource_changes must be a list, not an object"),
        ({"resource_changes": [1]}, r"resource_changes\[0\] must be an object, not a number"),
        ({"resource_changes": [{"address": "a.b"}]}, r"resource_changes\[0\].change must be"),
        ({"resource_changes": [{"change": {"actions": []}}]}, r"\[0\].address is missing"),
        (
            {"resource_changes": [{"address": "a.b", "change": {"actions": "create"}}]},
            r"\[0\].change.actions must be a list of strings, not a string",
        ),
        ({"output_changes": {SECRET: 1}}, r"output_changes.\[…\] must be an object"),
        ({"complete": "yes"}, "complete must be true or false, not a string"),
        ({"deferred_changes": [{"reason": "x"}]}, "resource_change must be an object"),
    ],
)
def test_errors_name_the_field_but_no_value(content, message: str) -> None:
    if isinstance(content, dict):
        content = json.dumps({"format_version": "1.2", **content})
    with pytest.raises(InvalidRequest, match=message) as caught:
        parse(content)
    assert SECRET not in str(caught.value)


@pytest.mark.parametrize("indent", [None, 2])
def test_skips_warnings_before_the_json(indent: int | None) -> None:
    text = json.dumps(document(change("a.b", "create")), indent=indent)
    with_warning = f"\nWarning: Unable to open CLI configuration file {{é}}\n\n{text}\n"
    assert parse(with_warning) == parse(with_warning.encode()) == parse(text)
    assert parse(b"\xef\xbb\xbf" + text.encode()) == parse(text)


@pytest.mark.parametrize("indent", [None, 2])
def test_skips_the_output_of_the_setup_terraform_wrapper(
    indent: int | None,
) -> None:
    text = json.dumps(document(change("a.b", "create", after={"v": "a\n::b"})), indent=indent)
    wrapped = (
        f"[command]/bin/terraform-bin show -json p\n{text}\n\n::debug::exited with code 0.\n::x::"
    )
    assert parse(wrapped) == parse(wrapped.encode()) == parse(text)


@pytest.mark.parametrize(
    "text", ["\x1b[0m{}\x1b[0m\n", "{}\nReleasing state lock. This may take…\n"]
)
def test_skips_colors_and_logs_around_the_json(text: str) -> None:
    json_text = json.dumps(document(change("a.b", "create")))
    wrapped = text.replace("{}", json_text)
    assert parse(wrapped) == parse(wrapped.encode()) == parse(json_text)


def test_refuses_several_plans_in_one_text() -> None:
    text = json.dumps(document(change("a.b", "create")))
    for content in (f"{text}\n{text}\n", f"{text}\n{text}".encode()):
        with pytest.raises(InvalidRequest, match="the input has several plans"):
            parse(content)


def test_parses_drift_of_terraform_1_0() -> None:
    drifted = change("x.a", "update", {"v": 1}, {"v": 2}, index="k")
    del drifted["address"]
    parsed = plan(resource_drift=[{**drifted, "module_address": "module.m"}])
    assert [drifted_resource.address for drifted_resource in parsed.drift] == ['module.m.x.a["k"]']
    assert make_plan_result(parsed).result.has_changes is False


def test_missing_flags_are_none() -> None:
    parsed = plan()
    assert (parsed.applyable, parsed.complete, parsed.errored) == (None, None, None)
    assert plan(applyable=False, complete=None).applyable is False


def test_accepts_unknown_members_and_nulls() -> None:
    parsed = plan(resource_changes=None, output_changes=None, checks=None, something_new=[1])
    assert parsed.changes == ()


def test_parses_the_redacted_form_of_terraform_cloud() -> None:
    text = json.dumps(
        {
            "plan_format_version": "1.2",
            "resource_changes": document(change("a.b", "create"))["resource_changes"],
        }
    )
    parsed = parse(text)
    assert parsed.is_hcp_redacted
    assert [c.address for c in parsed.changes] == ["a.b"]


JSON_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(max_size=3),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.text(max_size=2), inner),
    max_leaves=5,
)
PLANS = [json.loads(path.read_text()) for path in REAL_PLANS]


def list_locations(node: Any) -> list[tuple[Any, Any]]:
    """Return the parent and the key or index of every value in a document."""
    keys = list(node) if isinstance(node, dict) else range(len(node))
    result = [(node, key) for key in keys]
    for key in keys:
        result += list_locations(node[key]) if isinstance(node[key], dict | list) else []
    return result


@pytest.mark.slow
@given(st.sampled_from(PLANS), st.integers(min_value=0), JSON_VALUES)
def test_shows_or_refuses_a_plan_with_any_value_anywhere(original, index, value) -> None:
    document = json.loads(json.dumps(original))
    locations = list_locations(document)
    parent, key = locations[index % len(locations)]
    parent[key] = value
    with suppress(InvalidRequest):
        make_plan_result(parse(json.dumps(document)))


@pytest.mark.parametrize("encoding", ["utf-16", "utf-8-sig", "cp1252"])
def test_reads_a_plan_as_windows_saves_it(encoding: str) -> None:
    document = '{"format_version": "1.2", "terraform_version": "1.9.0", "planned_values": {}}'
    text = f"Warning: café is deprecated\r\n\r\n{document}\r\n"
    assert parse(text.encode(encoding)) == parse(document)


def test_refuses_invalid_bytes_in_the_json() -> None:
    with pytest.raises(InvalidRequest, match="the plan, line 1: this isn't valid UTF-8"):
        parse(b'{"format_version": "1.2", "variables": {"a": {"value": "caf\xe9"}}}')
