"""Read changes and errors from a run's log, without values."""

import json
from typing import Any

import pytest

from foretell.model.digest import Key
from foretell.model.results.change import Action
from foretell.secrets.names import SecretNames
from foretell.terraform.cloud.invocation import InvocationSecrets
from foretell.terraform.cloud.plan_log import make_log_result, parse_plan_log
from foretell.terraform.cloud.run import RunPlan

SECRETS = InvocationSecrets(frozenset({"S3cr3t-Value-42"}), Key(b"k" * 32))


def make_log(*events: dict[str, Any]) -> bytes:
    return b"\x02" + b"\n".join(json.dumps(event).encode() for event in events) + b"\n\x03"


def make_change_event(action: str, address: str = "x.a") -> dict[str, Any]:
    resource = {"addr": address, "resource_type": "x"}
    return {"type": "planned_change", "change": {"resource": resource, "action": action}}


def test_the_action_remove_means_forget() -> None:
    log = parse_plan_log(make_log(make_change_event("remove")))
    result = make_log_result(log, RunPlan("plan-1"), SECRETS).result
    (change,) = result.resources
    assert (change.action, change.tags) == (Action.NO_OP, ("forget",))
    assert "will be forgotten" in change.after


def test_a_change_in_the_log_takes_precedence_over_the_server() -> None:
    log = parse_plan_log(make_log(make_change_event("update")))
    assert make_log_result(log, RunPlan("p", has_changes=None), SECRETS).result.has_changes is True


@pytest.mark.parametrize("reported", [None, False, True])
def test_without_a_change_in_the_log_the_server_decides(reported: bool | None) -> None:
    log = parse_plan_log(make_log({"type": "change_summary", "changes": {"add": 0}}))
    assert (
        make_log_result(log, RunPlan("p", has_changes=reported), SECRETS).result.has_changes
        is reported
    )


def test_missing_counts_are_unknown() -> None:
    assert make_log_result(parse_plan_log(b""), RunPlan("p"), SECRETS).result.has_changes is None
    assert make_log_result(
        parse_plan_log(b""), RunPlan("p", counts=(("create", 2),)), SECRETS
    ).result.has_changes


def test_an_output_alone_is_a_change() -> None:
    outputs = {"a": {"action": "update"}, "b": {"action": "noop"}, "c": {}}
    log = parse_plan_log(make_log({"type": "outputs", "outputs": outputs}))
    assert log.changed_outputs == 1
    assert make_log_result(log, RunPlan("p"), SECRETS).result.has_changes is True


def test_a_read_and_a_no_op_are_no_changes() -> None:
    assert (
        parse_plan_log(make_log(make_change_event("read"), make_change_event("noop"))).changes == ()
    )


def test_secrets_in_addresses_are_masked() -> None:
    log = parse_plan_log(make_log(make_change_event("create", 'x.a["S3cr3t-Value-42"]')))
    assert "S3cr3t" not in repr(make_log_result(log, RunPlan("p"), SECRETS))


def test_plain_lines_between_events_are_ignored() -> None:
    content = b"Terraform v1\n" + make_log(make_change_event("delete")) + b"{broken\n[1]\n"
    assert [change.action for change in parse_plan_log(content).changes] == ["delete"]


def test_only_errors_of_a_plain_text_log_are_shown_without_colors() -> None:
    noise = b"\x02" + b"x" * 9000 + b"\n"
    log = parse_plan_log(noise + b"\x1b[31m\x1b[1mError: \x1b[0mno value for x\n\x03")
    assert log.describe_failure(SecretNames(), mask=str) == "no value for x"
    log = parse_plan_log(noise + b"Operation failed: exit 1\n\x03")
    assert len(log.describe_failure(SecretNames(), mask=str)) < 2100


@pytest.mark.parametrize(
    "quoted", ['password = "S3cr3t-Value-1"', "var.api_token is S3cr3t-Value-1", "pw: 7654321"]
)
def test_values_with_secret_names_are_masked_in_errors(quoted: str) -> None:
    event = {"type": "diagnostic", "diagnostic": {"severity": "error", "summary": quoted}}
    for content in (make_log(event), f"Error: Bad\n{quoted}\n".encode()):
        assert "S3cr3t" not in parse_plan_log(content).describe_failure(SecretNames(), mask=str)


def test_diagnostics_are_shown_without_their_snippet() -> None:
    error = {"severity": "error", "summary": "Bad", "detail": "why", "snippet": {"code": "pw"}}
    warning = {"severity": "warning", "summary": "Hm"}
    events = [{"type": "diagnostic", "diagnostic": diagnostic} for diagnostic in (warning, error)]
    assert parse_plan_log(make_log(*events)).describe_failure(SecretNames(), mask=str) == "Bad: why"


@pytest.mark.parametrize(
    "event",
    [
        {"type": "planned_change"},
        {"type": "planned_change", "change": {"action": 1, "resource": {}}},
        {"type": "planned_change", "change": {"action": "create", "resource": None}},
        {"type": "change_summary", "changes": [1]},
        {"type": "outputs", "outputs": {"a": 1}},
        {"type": "diagnostic", "diagnostic": None},
        {"type": 7},
    ],
)
def test_invalid_events_are_ignored(event: dict[str, Any]) -> None:
    log = parse_plan_log(make_log(event))
    assert (log.changes, log.errors, log.changed_outputs) == ((), (), 0)


def test_configured_names_are_masked_in_a_failure() -> None:
    log = parse_plan_log(b'Error: Invalid value\nvar.door_pin is "4711"\n')
    assert "var.door_pin is ***" in log.describe_failure(SecretNames(mask=("*pin",)), mask=str)
