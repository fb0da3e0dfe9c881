"""References to secrets and log levels stay readable, and nothing else does."""

from typing import Any

import pytest

from foretell.secrets.inputs import find_input_secrets
from foretell.secrets.masking import Secrets
from foretell.secrets.names import DEFAULT_NAMES, SecretNames
from foretell.text.yaml import dump
from tests.support.canary import assert_absent

KEY = "Mailer2--ApiToken"
DATA = {"data": [{"secretKey": KEY, "remoteRef": {"key": f"Prod--{KEY}"}}]}
ENV = [{"env": [{"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "mail", "key": KEY}}}]}]
POD = {"spec": {"containers": ENV, "initContainers": ENV}}


def make_object(api_version: str, kind: str, spec: Any) -> dict[str, Any]:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "mail"}, "spec": spec}


def mask(value: Any, names: SecretNames = DEFAULT_NAMES) -> Any:
    secrets = Secrets(names)
    secrets.collect(value)
    return secrets.mask_manifest(value)


EXTERNAL_SECRET = make_object("external-secrets.io/v1", "ExternalSecret", DATA)
OBJECTS = [
    EXTERNAL_SECRET,
    make_object("external-secrets.io/v1", "ClusterExternalSecret", {"externalSecretSpec": DATA}),
    make_object("cert-manager.io/v1", "Certificate", {"privateKey": {"encoding": "PKCS1"}}),
    make_object("v1", "Pod", POD["spec"]),
    make_object("apps/v1", "Deployment", {"template": POD}),
    make_object("batch/v1", "CronJob", {"jobTemplate": {"spec": {"template": POD}}}),
]


@pytest.mark.parametrize("manifest", OBJECTS, ids=lambda manifest: manifest["kind"])
def test_a_public_field_is_readable_wherever_its_object_is(manifest: Any) -> None:
    documents = [manifest, {"credentials": {"objects": [manifest]}}, {"patch": dump(manifest)}]

    assert mask(manifest) == manifest
    assert repr(mask(documents)).count(KEY) == repr(documents).count(KEY)
    assert repr(mask(documents)).count("PKCS1") == repr(documents).count("PKCS1")
    assert not find_input_secrets([([], [manifest])], related={}, known=())


@pytest.mark.parametrize(
    "other",
    [
        make_object("example.com/v1", "ExternalSecret", DATA),
        make_object("external-secrets.io/v1", "SecretStore", DATA),
        make_object("external-secrets.io/v1", "ExternalSecret", {"secretKey": KEY}),
        EXTERNAL_SECRET | {"spec": {"data": [{"secretKey": {"nested": KEY}}]}},
        make_object("cert-manager.io/v1", "Certificate", {"privateKey": {"pem": KEY}}),
        {"kind": "Secret", "stringData": {"seat": KEY}},
    ],
)
def test_a_value_that_is_secret_elsewhere_is_masked_in_a_public_field(other: Any) -> None:
    assert_absent(KEY, repr(mask([other, *OBJECTS])))


def test_a_token_is_masked_in_a_public_field() -> None:
    token = "ghp_" + "a1" * 18
    manifest = EXTERNAL_SECRET | {"spec": {"data": [{"secretKey": token}]}}

    assert_absent(token, repr(mask(manifest)))


@pytest.mark.parametrize("name", ["secretKey", "data"])
def test_mask_names_cover_a_public_field(name: str) -> None:
    assert_absent(KEY, repr(mask(EXTERNAL_SECRET, SecretNames(mask=(name,)))))


@pytest.mark.parametrize(
    "levels",
    [
        "cache:warn,jwt:warn",
        "cache:warn, jwt:WARNING, token:info",
        "jwt=debug,cache=info",
        "info,jwt=debug,shop::db=trace",
        "serve --log=jwt=debug",
    ],
)
def test_log_levels_are_readable(levels: str) -> None:
    assert mask({"LEVELS": levels}) == {"LEVELS": levels}


@pytest.mark.parametrize(
    ("text", "masked"),
    [
        ("cache:warn,jwt:warn7Harbor", "cache:warn,jwt:***"),
        ("jwt=debug,plum7-harbor", "jwt=***"),
        ("user=shop password=debug", "user=shop password=***"),
    ],
)
def test_a_secret_that_resembles_a_log_level_is_masked(text: str, masked: str) -> None:
    assert mask({"run": text}) == {"run": masked}
