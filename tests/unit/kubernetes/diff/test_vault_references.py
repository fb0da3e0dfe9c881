"""A reference of argocd-vault-plugin is readable, and anything beside it is masked."""

from base64 import b64encode
from typing import Any

import pytest

from foretell.secrets.hashed_inputs import find_changed_strings
from foretell.secrets.inputs import find_input_secrets
from foretell.secrets.masking import MASKED_VALUE, Secrets
from tests.support.canary import assert_absent
from tests.support.kubernetes.manifests import diff, secret

REFERENCES = [
    "<path:kv/data/STAGE/db#password>",
    "<path:kv/data/STAGE/db2#password#3>",
    "<path:secret/data/STAGE#password | base64encode>",
    "<path:kv/STAGE#login#v3 | jsonPath {.user}{':'}{.password} | base64encode>",
    "<path:arn:aws:secretsmanager:eu-west-1:123456789012:secret:STAGE-Ab12Cd#token>",
]
DEFAULT_PATH = {"avp.kubernetes.io/path": "kv/data/db"}


def make_secret(notation: str, value: str, annotations: Any = None) -> dict[str, Any]:
    text = b64encode(value.encode()).decode() if notation == "base64" else value
    manifest = secret(**{notation.replace("base64", "data"): {"password": text}})
    manifest["metadata"]["annotations"] = annotations or {}
    return manifest


@pytest.mark.parametrize("notation", ["stringData", "data", "base64"])
@pytest.mark.parametrize("reference", REFERENCES)
def test_a_reference_in_a_secret_is_readable(notation: str, reference: str) -> None:
    old, new = (reference.replace("STAGE", stage) for stage in ("staging", "production"))

    (change,) = diff([make_secret(notation, old)], [make_secret(notation, new)]).changes

    assert f"-  password: {old}\n+  password: {new}\n" in change.diff


@pytest.mark.parametrize("reference", REFERENCES)
def test_a_reference_in_helm_values_is_readable(reference: str) -> None:
    values = {"password": reference, "gate": reference}
    secrets = Secrets()
    secrets.set_inputs(values)
    secrets.collect([values, make_secret("base64", f"postgres://me:{reference}@db/shop")])

    assert secrets.mask_value(values) == values
    assert not find_changed_strings({}, values)
    assert not find_input_secrets([({}, values)], related={}, known=())


@pytest.mark.parametrize("notation", ["stringData", "base64"])
@pytest.mark.parametrize(
    "value",
    [
        "canary<path:kv/db#password>",
        "<path:kv/db#password>\ncanary",
        "<path:kv/db#user>canary<path:kv/db#password>",
        "<path:kv/db#password | canary>",
        "<path:kv/db#password | jsonPath {'canary'}>",
        "<path:canary>",
        "<canary>",
    ],
)
def test_any_other_value_is_masked(notation: str, value: str) -> None:
    result = diff([make_secret(notation, REFERENCES[0])], [make_secret(notation, value)])

    assert "+  password: (sensitive value" in result.changes[0].diff
    assert_absent("canary", repr(result))


@pytest.mark.parametrize(
    ("annotations", "is_readable"),
    [(DEFAULT_PATH, True), (DEFAULT_PATH | {"avp.kubernetes.io/ignore": "true"}, False)],
)
def test_a_key_alone_is_a_reference_if_the_secret_has_a_path(
    annotations: dict[str, str], is_readable: bool
) -> None:
    (change,) = diff([], [make_secret("stringData", "<db-password>", annotations)]).changes

    assert ("<db-password>" in change.diff) is is_readable


def test_a_reference_that_terraform_marks_as_sensitive_is_masked() -> None:
    masked = Secrets().mask_value(make_secret("data", REFERENCES[0]), {"data": {"password": True}})

    assert masked["data"] == {"password": MASKED_VALUE}
