"""The current and the old strings of secret origins, in a masked plan."""

import base64
import json
from typing import Any

import pytest

from foretell.model.digest import Key
from foretell.terraform.plan.fingerprint import digest_plan, make_fingerprint
from foretell.terraform.plan.origins import NO_ORIGINS, SecretOrigins
from foretell.terraform.plan.plan import REMOTE_STATE, ParsedPlan
from foretell.terraform.plan.redaction import MaskingRules, redact, redact_references
from foretell.terraform.plan.result import make_plan_result
from tests.support.terraform.plan_samples import change, output, plan

TOKEN = "q8Zt1VnR4kLw"
PHRASE = "quiet harbor lantern"
CODE = 'resource "a" "b" {\n  input = ["canal", "say \\"hello there\\"", "prod"] # bypass\n}'
ORIGINS = SecretOrigins(exist=True, plain_files=frozenset({CODE}))
KEY = b"k" * 32


def show(planned: ParsedPlan, origins: SecretOrigins = ORIGINS) -> str:
    """Return the masked JSON, the diff, the findings, the notes and the fingerprint."""
    rules = MaskingRules(origins=origins)
    shown = make_plan_result(planned, rules=rules)
    findings = [str(finding.text) for finding in shown.result.findings]
    fingerprint = repr(make_fingerprint(planned, KEY, rules).changes)
    document = json.dumps(redact(planned, rules).document)
    return "\n".join([document, shown.result.diff or "", *findings, *shown.notes, fingerprint])


def update(old: Any, new: Any = "none") -> ParsedPlan:
    return plan(change("app.web", "update", {"input": old}, {"input": new}))


@pytest.mark.parametrize("secret", [PHRASE, "Sommer2026!", "swordfish", "Yk7w", "pass", "$UMMER"])
@pytest.mark.parametrize(
    "template", ["{}", "run --seat {} now", "#!/bin/sh\nseat {}\n", '{{"a": ["{}"]}}']
)
def test_an_old_string_that_the_plain_files_lack_is_masked(secret: str, template: str) -> None:
    old = template.format(secret)
    plans = [
        update(old),
        plan(change("app.web", "delete", {"input": {"a": [old]}})),
        plan(outputs={"seat": output("update", old, "none")}),
        plan(resource_drift=[change("app.web", "update", {"input": old}, {"input": "none"})]),
    ]

    assert [one for one in map(show, plans) if secret in one] == []
    assert secret in show(plans[0], NO_ORIGINS)


def test_the_value_that_replaces_an_old_string_stays_readable() -> None:
    assert '(sensitive value) -> "none"' in show(update("swordfish"))


@pytest.mark.parametrize(
    "old",
    [
        "canal",
        'say "hello there"',
        "eu-west-1",
        "10.0.1.0/24",
        "arn:aws:iam::1:role/ops",
        "true",
        "none",
    ],
)
def test_a_plain_old_string_or_an_identifier_stays_readable(old: str) -> None:
    assert "sensitive value" not in show(update([old], ["none", "more"]))


def test_an_id_and_a_string_that_the_new_side_shows_stay_readable() -> None:
    deleted = change("app.old", "delete", {"id": TOKEN, "name": "shop logs", "ipv6_count": 1})
    kept = change("app.web", "create", after={"owner": TOKEN[::-1], "note": "see shop logs"})

    shown = show(plan(deleted, kept))

    assert "***" not in shown
    assert "sensitive value" not in shown


def test_a_current_secret_does_not_reveal_the_old_one_inside_it() -> None:
    assert PHRASE not in show(update(PHRASE, f"{PHRASE} two"), ORIGINS.add_values(f"{PHRASE} two"))


@pytest.mark.parametrize("encode", [str, lambda text: base64.b64encode(text.encode()).decode()])
def test_only_the_removed_lines_of_a_script_are_masked(encode) -> None:
    script = "#!/bin/sh\nstart the server now\nlogin {}\n"
    planned = update(encode(script.format(PHRASE)), encode(script.format("nobody")))

    (masked,) = redact(planned, MaskingRules(origins=ORIGINS)).changes

    assert masked.before == {"input": encode("#!/bin/sh\nstart the server now\n***\n")}
    assert masked.after == planned.changes[0].after


@pytest.mark.parametrize(("key", "is_masked"), [(TOKEN, True), ("team-billing", False)])
def test_a_removed_key_is_masked_if_it_looks_like_a_credential(key: str, is_masked: bool) -> None:
    plans = [
        update({key: 1}, {}),
        update(json.dumps({key: 1}), "{}"),
        plan(change(f'app.web["{key}"]', "delete", {"id": "1"}, index=key)),
        plan(change(f'module.a["{key}"].app.web', "delete", {"id": "1"})),
        plan(
            change("app.web", "no-op", {"id": "1"}, {"id": "1"}, previous_address=f'a.b["{key}"]')
        ),
    ]

    assert [key not in show(one) for one in plans] == [is_masked] * len(plans)


def test_current_strings_are_masked_but_common_values_only_as_a_whole() -> None:
    values = {"seat": PHRASE, "pin": "swordfish", "tier": "prod", "users": {TOKEN: 1, "ada": 2}}
    after = {"a": f"run {PHRASE}", "b": "swordfish", "c": "prod", "d": {TOKEN: 1, "ada": 2}}
    planned = plan(change("app.web", "create", after=after))

    (masked,) = redact(planned, MaskingRules(origins=ORIGINS.add_values(values))).changes

    assert masked.after == {
        "a": "run ***",
        "b": "(sensitive value)",
        "c": "prod",
        "d": {"***": 1, "ada": 2},
    }


@pytest.mark.parametrize(
    "template", ['{{"a": "{}"}}', '["{}"]', "a: {}", "a:\n- {}\n", "A={}\nB=1\n"]
)
def test_the_strings_inside_a_document_of_an_origin_are_masked(template: str) -> None:
    planned = plan(change("app.web", "create", after={"input": PHRASE}))

    assert PHRASE not in show(planned, ORIGINS.add_values(template.format(PHRASE)))


def test_a_string_is_masked_after_terraform_has_composed_its_accents() -> None:
    planned = plan(change("app.web", "create", after={"input": "quiet h\u00e4rbor"}))

    assert "quiet" not in show(planned, ORIGINS.add_values("quiet ha\u0308rbor"))


def test_a_removed_instance_key_is_no_field_of_a_schema() -> None:
    deleted = change('app.web["sommer_2026"]', "delete", {"id": "1"}, index="sommer_2026")

    assert "sommer_2026" not in show(plan(deleted))


def test_a_common_value_of_an_origin_is_masked_in_generated_code() -> None:
    resource = {"address": "app.web", "expressions": {"input": {"constant_value": ["swordfish"]}}}
    planned = plan(configuration={"root_module": {"resources": [resource]}})

    assert "swordfish" not in show(planned, ORIGINS.add_values("swordfish"))


@pytest.mark.parametrize(
    ("name", "value", "is_masked"),
    [
        ("seat", PHRASE, True),
        ("seat", "swordfish", True),
        ("secret_id", PHRASE, True),
        ("seat", "written upstream", False),
        ("seat", "vpc-0a1b2c3d", False),
        ("client_id", PHRASE, True),
        ("zone", "computed elsewhere", False),
    ],
)
def test_an_output_of_a_stack_with_an_origin_is_masked_unless_it_is_known_to_be_public(
    name: str, value: str, is_masked: bool
) -> None:
    origins = SecretOrigins(
        exist=True,
        are_upstream=True,
        upstream_files=frozenset({'value = "written upstream"'}),
        public_outputs=frozenset({"zone"}),
    )
    source = {"mode": "data", "type": REMOTE_STATE, "values": {"outputs": {name: [value]}}}
    planned = plan(
        change("app.web", "create", after={"input": value}),
        prior_state={"values": {"root_module": {"resources": [source]}}},
    )

    assert (value not in show(planned, origins)) == is_masked


def test_origins_change_neither_the_digests_nor_the_input_of_rules() -> None:
    planned = plan(change(f'app.web["{TOKEN}"]', "update", {"a": "old words"}, {"a": PHRASE}))
    rules = MaskingRules(origins=ORIGINS.add_values([PHRASE, TOKEN]))

    def digest(rules: MaskingRules) -> object:
        digests = digest_plan("p2:0", make_fingerprint(planned, KEY, rules))
        result = make_plan_result(planned, key=Key(KEY, "id"), rules=rules).result
        return digests.changes, digests.content, digests.scope, result.content_hash

    assert digest(rules) == digest(MaskingRules())
    assert redact_references(planned, rules) is planned
    assert PHRASE not in repr(rules)


def test_a_uuid_in_an_output_is_an_id_only_by_its_name() -> None:
    uuid = "2bab3107-343c-8589-d15e-68441b04b3dc"
    origins = SecretOrigins(exist=True, are_upstream=True)

    assert not origins.add_outputs([("network_id", uuid)]).strings
    assert origins.add_outputs([("seat", uuid)]).strings == {uuid}
