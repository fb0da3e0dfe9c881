"""Names and descriptions stay readable, and the secrets that resemble them don't."""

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
