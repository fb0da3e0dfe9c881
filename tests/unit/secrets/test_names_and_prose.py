"""Names and descriptions stay readable, and the secrets that resemble them don't."""

from base64 import b64encode
from typing import Any

import pytest

from foretell.kubernetes.diff import CompareOptions, compare
from foretell.secrets.masking import Secrets
from foretell.secrets.names import DEFAULT_NAMES, SecretNames
from tests.support.canary import assert_absent
from tests.support.kubernetes.findings import join, make

TOKEN = "q8Zt1VnR4kLw9XbC2mYd"


def show(*objects: Any, values: Any = None, names: SecretNames = DEFAULT_NAMES) -> str:
    """Return the diff of new objects that were rendered from `values`."""
    secrets = Secrets(names)
    secrets.collect(values)
    changes = compare("", join(objects), CompareOptions(names=names), secrets=secrets).changes
    return " ".join(word for change in changes for word in change.diff.split() if word != "+")


def custom(spec: Any, name: str = "main") -> Any:
    return make("example.com/v1/Barn", name, spec=spec)


def copy(text: str) -> Any:
    return custom({"command": f"run {text}"}, "copy")


@pytest.mark.parametrize(
    "key", ["secretAccessKeyKey", "accessKeyIDKey", "api_key_key", "apikeyKey", "PRIVATE-KEY-KEY"]
)
def test_the_key_of_a_key_is_a_name(key: str) -> None:
    for name in ("AWS_SECRET_ACCESS_KEY", "S3_KEY", "barn-upload"):
        assert show(custom({key: name}), copy(name)).count(name) == 2
    for canary in (TOKEN, "plum7-harbor", "wJalrXUtnFEMI/K7MDENG/bPxRfiCY"):
        assert_absent(canary, show(custom({key: canary}), copy(canary)))


@pytest.mark.parametrize("key", ["secretAccessKey", "secretKey", "tokenKey", "keyEncryptionKey"])
def test_a_key_itself_is_secret(key: str) -> None:
    assert_absent("my-secret-key", show(custom({key: "my-secret-key"}), copy("my-secret-key")))


@pytest.mark.parametrize(
    "text",
    [
        "secretRef is Optional: SecretRef is reference to the secret for User, default is empty.",
        "secretFile is Optional: SecretFile is the path to key ring, default is /etc/ceph/a.secret",
        "passwordRef is optional: points to the object for OpenStack.",
        "Token is required: it's sent to the plugin scripts.",
        "tokenRef is Optional: points at base64-encoded credentials for OpenStack",
    ],
)
def test_a_description_is_not_an_assignment(text: str) -> None:
    last_word = text.split()[-1]
    diff = show(custom({"description": f"{text}\nMore info: https://a.test"}), copy(last_word))
    assert text in diff
    assert "***" not in diff


def test_a_copy_of_the_last_word_of_a_labeled_secret_is_masked() -> None:
    secret = make("v1/Secret", "db", stringData={"a": "token: the one for prod is plum-harbor"})
    assert_absent("plum-harbor", show(secret, copy("plum-harbor")))


@pytest.mark.parametrize(
    ("label", "canary"),
    [
        ("secretRef is Optional", TOKEN),
        ("the token is", f"the same as for {TOKEN}"),
        ("API key", "it is still plum7-harbor"),
        ("Admin password", "the cat is on a roof"),
        ("the passphrase is", "The cat is on a roof."),
        ("secret recovery phrase", "abandon ability able about"),
        ("client secret", "the cat is on a roof"),
        ("token is optional", "it is still plum7-harbor"),
        ("secret", "the cat is on a roof"),
    ],
)
def test_a_labeled_secret_is_not_a_description(label: str, canary: str) -> None:
    assert_absent(canary, show(custom({"note": f"{label}: {canary}"}), copy(canary)))


NAME = "shop-tls-2024"
REFERRER = custom({"tls": [{"secretName": NAME}]})


@pytest.mark.parametrize("key", ["secret", "SECRET", "client_secret", "credentials", "tokenKey"])
@pytest.mark.parametrize(
    "spec",
    [
        {"tls": [{"secretName": NAME}]},
        {"tls": {"credentialName": NAME}},
        {"envFrom": [{"secretRef": {"name": NAME}}]},
        {"env": [{"name": NAME, "value": "1"}]},
        {"valueFrom": {"secretKeyRef": {"name": "db", "key": NAME}}},
    ],
)
def test_a_guess_that_the_render_uses_as_a_name_is_readable(key: str, spec: Any) -> None:
    assert NAME in show(custom(spec), values={"tls": {key: NAME}})


@pytest.mark.parametrize(
    "other",
    [
        make("v1/Secret", "db", stringData={"a": NAME}),
        make("v1/Secret", "db", data={"a": b64encode(f"v1|id{NAME}x".encode()).decode()}),
        custom({"password": NAME}, "other"),
        custom({"DB_PWD": NAME}, "other"),
        custom({"DB_PASSWORD_PROD": NAME}, "other"),
        custom({"passwords": {"db": NAME}}, "other"),
        custom({"env": [{"name": "CLIENT_SECRET", "value": NAME}]}, "other"),
        custom({"args": ["--secret", NAME]}, "other"),
        custom({"url": f"postgres://app:{NAME}@db"}, "other"),
    ],
)
def test_a_name_that_is_also_a_secret_is_masked(other: Any) -> None:
    assert_absent(NAME, show(REFERRER, other, values={"secret": NAME}))


@pytest.mark.parametrize(
    "spec", [{"key": NAME}, {"userName": NAME}, {"values": {"name": NAME}}, {"arg": NAME}]
)
def test_a_guess_in_another_field_is_masked(spec: Any) -> None:
    assert_absent(NAME, show(custom(spec), values={"secret": NAME}))


def test_a_random_or_configured_name_is_masked() -> None:
    assert_absent(TOKEN, show(custom({"secretName": TOKEN}), values={"secret": TOKEN}))
    names = SecretNames(mask=("secret",))
    assert_absent(NAME, show(REFERRER, values={"secret": NAME}, names=names))
