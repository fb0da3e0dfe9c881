"""A Secret's overwritten values, and its keys without a value, can be secret too."""

import pytest

from foretell.kubernetes.diff.comparison import compare
from foretell.secrets.masking import Secrets
from tests.support.canary import assert_absent

CANARY = "blue-canary-lantern"
HEADER = "apiVersion: v1, kind: Secret, metadata: {name: db}"
COPY = "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {run: go %s}}"
REPEATED = f"{{{HEADER}, stringData: {{a: {CANARY}, a: other}}}}"


@pytest.mark.parametrize(
    "secret",
    [
        REPEATED,
        f"{{{HEADER}, stringData: {{a: {CANARY}}}, stringData: {{b: other}}}}",
        f"{{{HEADER}, data: {{a: Ymx1ZS1jYW5hcnktbGFudGVybg==, a: b3RoZXI=}}}}",
        f"{{apiVersion: v1, kind: List, items: [{REPEATED}]}}",
        '{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"},'
        f' "stringData": {{"a": "{CANARY}", "a": "other"}}}}',
    ],
)
def test_a_copy_of_the_value_of_a_repeated_key_is_masked(secret: str) -> None:
    comparison = compare(f"{secret}\n", f"{secret}\n{COPY % CANARY}")

    assert_absent(CANARY, repr(comparison))
    assert "run: go ***" in comparison.diff


def test_an_empty_entry_that_a_workload_refers_to_is_readable() -> None:
    secret = f"{{{HEADER}, stringData: {{oauth2-id: '', canary-42: ''}}}}"
    spec = "{containers: [{env: [{valueFrom: {secretKeyRef: {name: db, key: oauth2-id}}}]}]}"
    pod = f"{{apiVersion: v1, kind: Pod, metadata: {{name: web}}, spec: {spec}}}"

    comparison = compare("", f"{secret}\n---\n{pod}")

    assert_absent("canary", repr(comparison))
    assert comparison.diff.count("oauth2-id") == 2


def test_the_name_of_an_empty_sensitive_attribute_is_readable() -> None:
    secrets = Secrets()
    secrets.collect({"s3_secret_key": ""}, {"s3_secret_key": True})

    assert not secrets.list_values()
