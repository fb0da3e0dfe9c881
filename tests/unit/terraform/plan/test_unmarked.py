"""Secrets that reach a plan without a mark: outputs of other states, and removed values."""

import base64
import json
from typing import Any

import pytest

from foretell.terraform.plan.origins import SecretOrigins
from foretell.terraform.plan.plan import REMOTE_STATE, ParsedPlan
from foretell.terraform.plan.redaction import MaskingRules, redact
from foretell.terraform.plan.result import make_plan_result
from tests.support.terraform.plan_samples import change, output, plan

RANDOM = "q8Zt1VnR4kLw"
OLD_SHA = "3f9a1c7e5b2d48a6c0e1f7b3d9a2c4e6f8b0d1a3"
NEW_SHA = "9c4e6f8b0d1a33f9a1c7e5b2d48a6c0e1f7b3d9a"


def show(planned: ParsedPlan, rules: MaskingRules | None = None) -> str:
    return json.dumps(redact(planned, rules or MaskingRules()).document)


def read_output(value: str) -> ParsedPlan:
    source = {"mode": "data", "type": REMOTE_STATE, "values": {"outputs": {"a": {"b": [value]}}}}
    return plan(
        change("app.web", "create", after={"args": f"start {value}"}),
        prior_state={"values": {"root_module": {"resources": [source]}}},
    )


@pytest.mark.parametrize("value", [RANDOM, "plum7-harbor", "prod-db-01", "tea 4 two now"])
def test_a_possible_credential_of_another_state_is_masked_unless_it_is_public(value: str) -> None:
    assert value not in show(read_output(value))
    assert value in show(read_output(value), MaskingRules(public_values=frozenset({value})))


@pytest.mark.parametrize(
    "value",
    [
        *("arn:aws:iam::123456789012:role/ops", "vpc-0a1b2c3d", "10.0.0.0/16", "2001:db8::/32"),
        *("db1.example.com:5432", "db1.example.xyz", "https://api2.example.com/v1", "billing"),
    ],
)
def test_an_identifier_of_another_state_stays_readable(value: str) -> None:
    assert f"start {value}" in show(read_output(value))


@pytest.mark.parametrize(
    "old",
    [
        RANDOM,
        f"run --seat={RANDOM} --replicas 2",
        f"#!/bin/sh\nexport SEAT={RANDOM}\n",
        f"https://example.com/hooks/{RANDOM}",
        json.dumps({"env": [{"name": "SEAT", "value": RANDOM}]}),
        {RANDOM: "a key"},
    ],
)
@pytest.mark.parametrize(
    ("actions", "after"), [("delete", None), ("update", {}), ("update", {"input": "none"})]
)
def test_a_random_value_that_is_only_removed_is_masked(old: Any, actions: str, after: Any) -> None:
    assert RANDOM not in show(plan(change("app.web", actions, {"input": old}, after)))


def test_a_removed_value_is_masked_with_symbols_in_base64_in_an_output_and_in_drift() -> None:
    encoded = base64.b64encode(f"start the app with {RANDOM} now".encode()).decode()
    drift = change("app.web", "delete", {"input": RANDOM})

    assert "pQ9" not in show(plan(change("app.web", "delete", {"input": "Xk3!pQ9#z/L2m"})))
    assert encoded not in show(plan(change("app.web", "delete", {"input": encoded})))
    assert RANDOM not in show(plan(outputs={"seat": output("delete", RANDOM)}))
    assert RANDOM not in show(plan(resource_drift=[drift]))


@pytest.mark.parametrize(
    "old",
    [
        *({"id": RANDOM}, {"input": "prod-db-01"}, {"input": "ami-0a1b2c3d4e5f60718"}),
        *({"input": "2024-01-01T00:00:00Z"}, {"input": "ELBSecurityPolicy-TLS13-1-2-2021-06"}),
    ],
)
def test_the_id_and_the_settings_of_a_deleted_object_stay_readable(old: Any) -> None:
    assert json.dumps(old) in show(plan(change("app.web", "delete", old)))


def test_a_value_that_stays_or_that_a_readable_one_replaces_stays_readable() -> None:
    kept = change("app.db", "no-op", {"input": RANDOM}, {"input": RANDOM})
    bump = change("app.web", "update", {"ref": OLD_SHA, "n": 1}, {"ref": NEW_SHA, "n": 2})

    assert RANDOM in show(plan(kept, change("app.web", "delete", {"input": RANDOM})))
    assert OLD_SHA in show(plan(bump))


def test_a_masked_removal_is_still_a_change() -> None:
    update = change("app.web", "update", {"input": f"run {RANDOM}"}, {"input": "run"})

    diff = make_plan_result(plan(update)).result.diff or ""

    assert '"run ***" -> "run"' in diff


MEMBERS = [f"0b7e41c2-5d3a-4f6e-9a10-88441234567{digit}" for digit in "abc"]


def remove_member(old: Any, new: Any, **fields: Any) -> ParsedPlan:
    """Return an update whose computed copy of the list is unknown, as for `terraform_data`."""
    before = {"input": old, "output": old}
    return plan(change("app.web", "update", before, {"input": new}, **fields))


def test_a_removed_element_is_readable_next_to_others_of_its_shape() -> None:
    users = [{"user": f"user:{member}"} for member in MEMBERS]

    assert MEMBERS[2] in show(remove_member(MEMBERS, MEMBERS[:2]))
    assert MEMBERS[2] in show(remove_member(users, users[:2]))
    assert RANDOM not in show(remove_member([*MEMBERS, RANDOM], MEMBERS))
    assert MEMBERS[2] not in show(remove_member(MEMBERS, []))
    assert MEMBERS[2] not in show(remove_member(dict.fromkeys(MEMBERS, 1), {MEMBERS[0]: 1}))


def test_a_removed_value_is_readable_if_the_plain_files_have_it() -> None:
    token = "ghp_" + "q8Zt1VnR4kLwX3m9TpW7bNcq8Zt1VnR4kLw5"
    origins = SecretOrigins(plain_files=frozenset({f"members:\n- {MEMBERS[0]}\n- {token}"}))

    shown = show(remove_member([MEMBERS[0], token], []), MaskingRules(origins=origins))

    assert MEMBERS[0] in shown
    assert token not in shown


def test_the_shape_of_an_element_lifts_only_the_guess() -> None:
    planned = remove_member(MEMBERS, MEMBERS[:2])
    named = change("app.web", "update", {"tokens": MEMBERS}, {"tokens": MEMBERS[:2]})
    marked = remove_member(MEMBERS, MEMBERS[:2], before_sensitive={"input": [False, False, True]})

    assert MEMBERS[2] not in show(planned, MaskingRules(secrets=frozenset(MEMBERS[:2])))
    assert MEMBERS[2] not in show(planned, MaskingRules(origins=SecretOrigins(exist=True)))
    assert MEMBERS[2] not in show(plan(named))
    assert MEMBERS[2] not in show(marked)
