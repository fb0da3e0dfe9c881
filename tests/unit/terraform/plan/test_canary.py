"""No output contains a secret from any marked place of a plan."""

import base64
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from foretell.errors import InvalidRequest
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules, collect_secrets, redact
from foretell.terraform.plan.verdict import classify_plan
from tests.support.terraform.plan_samples import (
    REAL_PLANS,
    SECRET,
    change,
    document,
    output,
    render_all_outputs,
)

MARKED = document(
    change(
        "n.a",
        "update",
        {"cfg": {"k": "x", "l": ["x", {"m": "x"}]}, "list": ["x", "y"], "set": [{"pw": "x"}]},
        {"cfg": {"k": "y", "l": []}, "list": ["y", "x", "z"], "set": [{"pw": "y"}, {"pw": "z"}]},
        before_sensitive={"cfg": True, "list": [True, False], "set": True},
        after_sensitive={"cfg": {"k": True}, "list": [False, True, True], "set": True},
    ),
    change("n.b", "delete", {"cfg": {"k": "x"}}, None, before_sensitive={"cfg": True}),
    change("n.c", "create", None, {"cfg": [{"k": "x"}]}, after_sensitive=True),
    change("n.d", "delete+create", {"p": "x"}, {"p": "y"}, before_sensitive={"p": True}),
    change("n.e", "forget", {"p": "x"}, None, before_sensitive={"p": True}),
    change("n.f", "no-op", {"p": "x"}, {"p": "x"}, after_sensitive={"p": True}),
    change("data.n.g", "read", None, {"p": "x"}, after_sensitive={"p": True}, mode="data"),
    outputs={"o": output("update", "x", "y", before_sensitive=True, after_sensitive=True)},
    resource_drift=[change("n.a", "update", {"p": "x"}, {"p": "y"}, after_sensitive={"p": True})],
    deferred_changes=[
        {
            "reason": "unknown",
            "resource_change": change(
                "n.h", "create", None, {"p": "x"}, after_sensitive={"p": True}
            ),
        }
    ],
    prior_state={
        "values": {
            "outputs": {"old": {"sensitive": True, "value": "x"}},
            "root_module": {
                "child_modules": [
                    {
                        "resources": [
                            {
                                "address": "module.m.data.v.s",
                                "mode": "data",
                                "type": "v",
                                "values": {"data": {"a": "x"}},
                                "sensitive_values": {"data": True},
                            }
                        ]
                    }
                ]
            },
        }
    },
)


class SecretInjector:
    """Replaces every sensitive value with a unique secret, and records it."""

    def __init__(self) -> None:
        self.secrets: list[str] = []

    def replace_marked(self, value: Any, mark: Any) -> Any:
        if mark is True:
            return self._replace_all(value)
        if isinstance(value, dict) and isinstance(mark, dict):
            return {key: self.replace_marked(item, mark.get(key)) for key, item in value.items()}
        if isinstance(value, list) and isinstance(mark, list):
            return [self.replace_marked(v, m) for v, m in zip(value, mark, strict=False)] + value[
                len(mark) :
            ]
        return value

    def _replace_all(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {key: self._replace_all(item) for key, item in value.items()}
        if isinstance(value, list):
            return [self._replace_all(item) for item in value]
        if value is None or isinstance(value, bool):
            return value
        self.secrets.append(f'Canary <{len(self.secrets)}> "q" é')
        return self.secrets[-1]

    def inject(self, node: Any) -> Any:
        if isinstance(node, list):
            return [self.inject(item) for item in node]
        if not isinstance(node, dict):
            return node
        marks = {
            "before": node.get("before_sensitive"),
            "after": node.get("after_sensitive"),
            "values": node.get("sensitive_values"),
            "value": node.get("sensitive"),
        }
        return {
            key: self.replace_marked(value, marks[key]) if marks.get(key) else self.inject(value)
            for key, value in node.items()
        }


def list_encodings(secret: str) -> Iterator[str]:
    yield secret
    yield json.dumps(secret)[1:-1]
    yield json.dumps(secret, ensure_ascii=False)[1:-1]
    yield base64.b64encode(secret.encode()).decode().rstrip("=")
    yield quote(secret, safe="")


def assert_masked(output_text: str, secrets: list[str]) -> None:
    assert secrets
    leaks = [form for secret in secrets for form in list_encodings(secret) if form in output_text]
    assert leaks == []


def inject_secrets(text: str) -> tuple[dict[str, Any], list[str]]:
    injector = SecretInjector()
    return injector.inject(json.loads(text)), injector.secrets


def with_copies(plan_document: dict[str, Any], secrets: list[str]) -> dict[str, Any]:
    """Copy the secrets to places without a mark."""
    copies = [
        change(
            f"copy.x[{json.dumps(secret)}]",
            "create",
            None,
            {
                "plain": f"a {secret} b",
                "encoded": base64.b64encode(f"user:{secret}".encode()).decode(),
                "url": f"https://h/?q={quote(secret)}",
                "json": json.dumps({"deep": [secret], secret: 1}),
                "map": {secret: {"k": [secret]}},
            },
            after_unknown={"m": {secret: True}},
            replace_paths=[["map", secret]],
            index=secret,
            importing={"id": secret},
            generated_config=f"x = {json.dumps(secret)}",
        )
        for secret in secrets
    ]
    problems = [{"message": f"bad {secret}"} for secret in secrets]
    return {
        **plan_document,
        "resource_changes": [*plan_document.get("resource_changes", []), *copies],
        "output_changes": {
            **plan_document.get("output_changes", {}),
            **{f"copy{n}": output("create", None, secret) for n, secret in enumerate(secrets)},
        },
        "checks": [
            {
                "address": {"to_display": secrets[0]},
                "status": "fail",
                "instances": [{"problems": problems}],
            }
        ],
        "future_section": {"x": [{"y": secret} for secret in secrets]},
    }


MARKED_PLANS = [pytest.param(json.dumps(MARKED), id="marked")] + [
    pytest.param(path.read_text(), id=path.stem)
    for path in REAL_PLANS
    if inject_secrets(path.read_text())[1]
]


def test_enough_real_plans_have_marks() -> None:
    assert len(MARKED_PLANS) >= 4


@pytest.mark.parametrize("text", MARKED_PLANS)
def test_no_output_contains_a_marked_secret(text: str) -> None:
    plan_document, secrets = inject_secrets(text)
    assert_masked(render_all_outputs(parse(json.dumps(plan_document))), secrets)


@pytest.mark.parametrize("text", MARKED_PLANS)
def test_no_output_contains_an_unmarked_copy_of_a_secret(text: str) -> None:
    plan_document, secrets = inject_secrets(text)
    copied = with_copies(plan_document, secrets)
    assert_masked(render_all_outputs(parse(json.dumps(copied))), secrets)


@pytest.mark.parametrize("path", REAL_PLANS, ids=lambda path: path.stem)
def test_no_output_contains_the_secret_of_a_real_plan(path: Path) -> None:
    assert "S3cr3t-Value-42" not in render_all_outputs(parse(path.read_bytes()))


SENSITIVE_VARIABLE = {
    "configuration": {"root_module": {"variables": {"tok": {"sensitive": True, "default": SECRET}}}}
}
SENSITIVE_CONSTANT = {"sensitive": True, "expression": {"constant_value": SECRET}}
COPY = change("x.a", "create", None, {"t": SECRET})


@pytest.mark.parametrize(
    "plan_document",
    [
        document(COPY, variables={"tok": {"value": SECRET}}, **SENSITIVE_VARIABLE),
        document(COPY, variables={"db_password": {"value": SECRET}}),
        document(COPY, outputs={"o": output("update", SECRET, 1, before_sensitive=True)}),
        document(COPY, outputs={"o": output("update", 1, SECRET, after_sensitive=True)}),
        document(
            change("x.a", "update", {"p": SECRET}, {"p": SECRET}, before_sensitive={"p": True})
        ),
        document(
            outputs={"o": output("update", SECRET, 1, before_sensitive=False)},
            prior_state={"values": {"outputs": {"o": {"sensitive": True, "value": SECRET}}}},
        ),
        document(
            COPY,
            configuration={
                "root_module": {
                    "module_calls": {
                        "m": {
                            "expressions": {"pw": {"constant_value": SECRET}},
                            "module": {"variables": {"pw": {"sensitive": True}}},
                        }
                    }
                }
            },
        ),
        document(
            configuration={"root_module": {"variables": {"a": {"ephemeral": True}}}},
            variables={"a": {"value": SECRET}},
        ),
        document(
            configuration={
                "root_module": {
                    "module_calls": {"m": {"module": {"outputs": {"o": SENSITIVE_CONSTANT}}}}
                }
            },
        ),
        document(
            COPY,
            action_invocations=[
                {
                    "address": "action.a.b",
                    "type": "a",
                    "config_values": {"body": SECRET},
                    "config_sensitive": {"body": True},
                }
            ],
        ),
        document(change("s.s", "delete", {"agent": {"secret_key": SECRET}})),
        document(
            COPY,
            configuration={
                "provider_config": {"p": {"expressions": {"password": {"constant_value": SECRET}}}}
            },
        ),
        document(
            COPY,
            configuration={
                "root_module": {
                    "resources": [
                        {"provisioners": [{"expressions": {"token": {"constant_value": SECRET}}}]}
                    ]
                }
            },
        ),
        document(
            change("x.a", "delete", {"in": {SECRET: 1}}, before_sensitive={"in": True}),
            change("x.b", "delete", {"out": {SECRET: 1}}),
        ),
        document(
            COPY,
            prior_state={
                "values": {
                    "root_module": {
                        "resources": [{"address": "x.untouched", "values": {"password": SECRET}}]
                    }
                }
            },
        ),
        document(COPY, change("random_password.p", "create", None, {"result": SECRET})),
        document(change("data.kubernetes_secret_v1.p", "read", None, {"data": {"a": SECRET}})),
        document(
            change("s.s", "update", {"env": [{"name": "A_KEY", "value": SECRET}]}, {"env": []})
        ),
    ],
)
def test_masks_secrets_marked_anywhere_in_the_json(plan_document: dict[str, Any]) -> None:
    assert SECRET not in render_all_outputs(parse(json.dumps(plan_document)))


@pytest.mark.parametrize("marks", [{}, {"q": [{"other": True}, {}]}])
@pytest.mark.parametrize(
    "paths", [("x.q[1].v",), ("x.q.1.v",), ('x.q[*]["v"]',), ("x.q[1].v", "x.q[*].w")]
)
def test_a_path_rule_can_have_an_index_or_a_quoted_key(paths: tuple[str, ...], marks: Any) -> None:
    values = {"q": [{"v": "first", "other": "a"}, {"v": "canary"}]}
    entry = change("x.a", "create", None, values, after_sensitive=marks)

    redacted = redact(parse(json.dumps(document(entry))), MaskingRules(paths=paths))
    assert "canary" not in json.dumps(redacted.changes[0].after)


def test_masks_by_schema_and_path_rule() -> None:
    entry = change(
        "x.a", "update", {"pin": 4711, "q": [{"v": "abc"}]}, {"pin": 4712, "q": [{"v": "x"}]}
    )
    entry["provider_name"] = "p"
    schemas = {
        "provider_schemas": {
            "p": {
                "resource_schemas": {"x": {"block": {"attributes": {"pin": {"sensitive": True}}}}}
            }
        }
    }
    redacted = redact(
        parse(json.dumps(document(entry))), MaskingRules(schemas=schemas, paths=("x.q[*].v",))
    )
    assert redacted.changes[0].before == {
        "pin": "(sensitive value)",
        "q": [{"v": "(sensitive value)"}],
    }
    assert redacted.changes[0].after["pin"] == "(sensitive value, changed)"


def test_masks_keys_below_a_mark() -> None:
    entry = change(
        "x.a",
        "delete+create",
        {"by": {"alice": 1}, "v": 1},
        {"by": {"alice": 2}, "v": 1},
        before_sensitive={"by": True},
        after_unknown={"by": {"bob": True}, "id": True},
        replace_paths=[["by", "alice"], ["v"]],
    )
    redacted = redact(parse(json.dumps(document(entry))))
    assert redacted.changes[0].after_unknown == {"by": False, "id": True}
    assert redacted.changes[0].replace_paths == (("by",), ("v",))
    assert not any(name in render_all_outputs(parse(document(entry))) for name in ("alice", "bob"))


def test_redacting_twice_changes_nothing() -> None:
    parsed = parse(json.dumps({**MARKED, "provider_schemas": {"big": 1}}))
    redacted = redact(parsed)
    assert redact(redacted) is redacted
    assert "provider_schemas" not in redacted.document


def test_can_omit_sections_that_only_rules_read() -> None:
    parsed = parse(json.dumps(MARKED))
    full, short = redact(parsed), redact(parsed, for_policies=False)
    assert short.document == {
        name: part
        for name, part in full.document.items()
        if name not in ("planned_values", "prior_state", "configuration")
    }


def test_masks_messages_of_a_plan() -> None:
    parsed = parse(
        json.dumps(document(COPY, variables={"tok": {"value": SECRET}}, **SENSITIVE_VARIABLE))
    )
    secrets = collect_secrets(parsed)
    assert secrets.mask_text(f"bad pw {SECRET}") == "bad pw ***"


def test_keeps_ordinary_values_readable() -> None:
    entry = change(
        "aws_instance.main",
        "update",
        {"ami": "a1", "n": 8080, "on": True},
        {"ami": "a2", "n": 8081, "on": False},
        before_sensitive={"flag": True},
        after_sensitive={"flag": True},
    )
    entry["change"]["before"]["flag"] = "true"
    entry["change"]["after"]["flag"] = "main"
    redacted = redact(parse(json.dumps(document(entry))))
    assert redacted.changes[0].address == "aws_instance.main"
    assert redacted.changes[0].after["n"] == 8081
    assert redacted.changes[0].after["on"] is False


def test_masks_a_sensitive_user_name_only_where_it_is_marked() -> None:
    """The engine `postgres` stays readable, although the sensitive user name is the same."""
    database = {"engine": "postgres", "username": "postgres", "password": "sun-flower"}
    plan_document = document(
        change(
            *("aws_db_instance.a", "create", None, database),
            after_sensitive={"username": True, "password": True},
        ),
        change("x.b", "create", None, {"family": "postgres16", "copy": "sun-flower"}),
        variables={"db_username": {"value": "postgres"}},
        configuration={"root_module": {"variables": {"db_username": {"sensitive": True}}}},
        outputs={"username": output("create", None, "postgres", after_sensitive=True)},
    )
    redacted = redact(parse(plan_document))
    mask = "(sensitive value)"
    assert redacted.changes[0].after == {
        "engine": "postgres",
        "username": mask,
        "password": mask,
    }
    assert redacted.changes[1].after == {"family": "postgres16", "copy": mask}
    assert redacted.outputs[0].after == mask


@pytest.mark.parametrize(
    ("value", "copy"),
    [
        ("app-data-x1", "app-data-x1"),
        ("vpc-0a1b2c3d", "vpc-0a1b2c3d"),
        ("q8Zt1VnR4kLw9XbC2mYd", "(sensitive value)"),
    ],
)
def test_shows_names_that_a_parameter_store_also_has(value: str, copy: str) -> None:
    parameter, bucket = redact(
        parse(
            document(
                change(
                    "aws_ssm_parameter.a",
                    "create",
                    None,
                    {"type": "String", "value": value},
                    after_sensitive={"value": True},
                ),
                change("aws_s3_bucket.b", "create", None, {"bucket": value}),
            )
        )
    ).changes
    assert parameter.after["value"] == "(sensitive value)"
    assert bucket.after == {"bucket": copy}


def test_shows_a_secret_id_if_it_is_a_name() -> None:
    secret_ids = ("db-login", "9f1c4a52-6a0e-4b6f-9f57-0c6f6ad1c0de")
    entries = (
        change("x.a", "create", None, {"secret_id": secret_id, "secret_data": SECRET})
        for secret_id in secret_ids
    )
    redacted = [entry.after for entry in redact(parse(document(*entries))).changes]
    assert [entry["secret_id"] for entry in redacted] == ["db-login", "(sensitive value)"]
    assert {entry["secret_data"] for entry in redacted} == {"(sensitive value)"}


KEYWORDS = (
    *("update", "create", "delete", "managed", "fail", "unknown", "value", "config", "status"),
    *("checks", "resource_changes", "replace_because_tainted", "config", "1.11.4"),
)


@pytest.mark.parametrize("name", ["9f1c4a52-6a0e-4b6f-9f57-0c6f6ad1c0de", "abc"])
def test_masks_a_marked_secret_id(name: str) -> None:
    """Identifiers of a cloud and short words aren't masked elsewhere."""
    entry = change("aws_secretsmanager_secret_version.a", "create", None, {"secret_id": name})
    entry["change"]["after_sensitive"] = {"secret_id": True}
    (redacted,) = redact(parse(json.dumps(document(entry)))).changes
    assert redacted.after == {"secret_id": "(sensitive value)"}


def test_keeps_terraform_keywords_that_also_occur_in_a_secret() -> None:
    values = {"config": 1, "secret": list(KEYWORDS)}
    marks = {"before_sensitive": {"secret": True}, "after_sensitive": {"secret": True}}
    parsed = parse(
        json.dumps(
            document(
                change("x.a", "update", values, {**values, "config": 2}, **marks),
                change(
                    *("x.b", "delete+create", {"config": 1}, {"config": 2}),
                    replace_paths=[["config"]],
                    action_reason="replace_because_tainted",
                ),
                outputs={"config": output("update", 1, 2)},
                deferred_changes=[{"reason": "unknown", "resource_change": change("x.c", "read")}],
                checks=[{"address": {"to_display": "x.a"}, "status": "fail", "instances": []}],
            )
        )
    )
    redacted = redact(parsed)
    assert classify_plan(redacted) == classify_plan(parsed)
    assert [(c.address, c.actions, c.replace_paths, c.reason) for c in redacted.changes] == [
        (c.address, c.actions, c.replace_paths, c.reason) for c in parsed.changes
    ]
    assert (redacted.deferred[0].reason, redacted.checks) == ("unknown", parsed.checks)
    assert [item.name for item in redacted.outputs] == ["config"]
    assert redacted.terraform_version == "1.11.4"


def test_errors_contain_no_value_of_an_invalid_plan() -> None:
    with pytest.raises(InvalidRequest) as caught:
        parse(json.dumps(MARKED)[:-2].replace('"x"', json.dumps(SECRET)))
    assert SECRET not in str(caught.value)
    assert caught.value.__context__ is None or caught.value.__suppress_context__


@pytest.mark.parametrize("label", ["secret", "deploy_key", "db_password"])
def test_a_secret_label_masks_only_possible_credentials(label: str) -> None:
    tags = {"team": "dock-hands", "ticket": "OPS-1234", "owner": "k8s-platform"}
    values = {"tags": tags, "hex": "e3b0c44298fc1c14", "result": "plum-harbor"}
    resource = {"address": f"x.{label}", "type": "x", "name": label, "values": values}
    provider = {"expressions": {"a": {"constant_value": ["dock-hands", SECRET]}}}
    plan_document = document(
        change("x.a", "create", None, values | {"t": SECRET, "origin": "module.pier"}),
        prior_state={"values": {"root_module": {"child_modules": [{"resources": [resource]}]}}},
        configuration={
            "provider_config": {"module.db_secrets:x": provider},
            "root_module": {"outputs": {label: {"depends_on": ["module.pier"]}}},
        },
    )
    plan = parse(json.dumps(plan_document))

    after = redact(plan).document["resource_changes"][0]["change"]["after"]
    assert (after["tags"], after["origin"]) == (values["tags"], "module.pier")
    assert_masked(render_all_outputs(plan), ["e3b0c44298fc1c14", "plum-harbor", SECRET])
