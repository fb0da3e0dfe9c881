"""Secrets are masked in errors and in the values of a chart."""

import errno
import json
from urllib.parse import quote

import pytest

from foretell.engine.agent.errors import mask_errors, reject_unreachable_hosts
from foretell.errors import AgentRejected, AgentUnavailable
from foretell.kubernetes.diff import collect_secrets
from foretell.kubernetes.helm.values_diff import compare_values
from foretell.model.digest import Key
from foretell.secrets.masking import MASK, Secrets
from foretell.secrets.names import SecretNames
from tests.support.canary import assert_absent

CANARY = "canary'\"\\4c1e?&"
OLD, NEW = "(sensitive value)", "(sensitive value, changed)"

HASH_KEY = Key(b"k" * 32, "key-1")


def make_secrets(*manifests: str, names: SecretNames | None = None) -> Secrets:
    secrets = Secrets(names or SecretNames())
    for manifest in manifests:
        collect_secrets(manifest, secrets)
    return secrets


def test_errors_are_redacted_and_have_no_cause() -> None:
    with (
        pytest.raises(AgentRejected) as caught,
        mask_errors([CANARY], "here: "),
    ):
        raise AgentRejected(f"bad {CANARY}", reason="timeout")
    assert caught.value.message == f"here: bad {MASK}"
    assert caught.value.reason == "timeout"


def test_only_errors_that_the_machine_may_recover_from_are_retried() -> None:
    with pytest.raises(AgentUnavailable, match="No space left"), mask_errors():
        raise OSError(errno.ENOSPC, "No space left on device")
    with pytest.raises(AgentRejected, match="File exists") as caught, mask_errors():
        raise FileExistsError(errno.EEXIST, "File exists")
    assert caught.value.reason == "internal"


@pytest.mark.parametrize(
    "message",
    [
        "git could not read https://git.exmaple.test: Could not resolve host",
        "Failed to connect to 127.0.0.1 port 1 after 0 ms: Couldn't connect to server",
        "dial tcp 127.0.0.1:1: connect: connection refused",
        "no response: All connection attempts failed",
    ],
)
def test_an_unreachable_host_is_retried_on_a_server_only(message: str) -> None:
    with pytest.raises(AgentUnavailable), reject_unreachable_hosts(False):
        raise AgentUnavailable(message)
    with pytest.raises(AgentRejected, match="check the URL"), reject_unreachable_hosts(True):
        raise AgentUnavailable(message)
    with pytest.raises(AgentUnavailable), reject_unreachable_hosts(True):
        raise AgentUnavailable("503 Service Unavailable")


SECRET = """
apiVersion: v1
kind: Secret
data: {user: YWRtaW4=}
stringData: {password: hunter2hunter2}
"""


def test_values_that_a_secret_contains_are_masked() -> None:
    secrets = make_secrets(SECRET, "")
    result = compare_values(
        {"user": "admin", "url": "postgres://x:hunter2hunter2@db", "on": True, "n": 1},
        {"user": "admin", "url": "postgres://x:other@db", "on": True, "n": 2},
        secrets,
        HASH_KEY,
    )
    assert result.current == '"n": 1\n"on": true\nurl: postgres://x:***@db\nuser: admin\n'
    assert_absent("hunter2", repr(result))


def test_the_content_hash_covers_the_real_values_and_the_key() -> None:
    secrets = make_secrets("kind: Secret\nstringData: {a: old-secret, b: new-secret}")
    old, new = {"a": "old-secret"}, {"a": "new-secret"}
    first = compare_values(old, new, secrets, HASH_KEY)
    assert first.content_hash == compare_values(None, new, secrets, HASH_KEY).content_hash
    assert first.content_hash != compare_values(old, old, secrets, HASH_KEY).content_hash
    assert first.content_hash != compare_values(old, new, secrets, Key(b"o" * 32)).content_hash
    assert first.plan_key_id == "key-1"


def test_only_a_changed_secret_is_a_change() -> None:
    secrets = make_secrets("kind: Secret\nstringData: {a: old-secret, b: new-secret}")
    changed = compare_values({"a": "old-secret"}, {"a": "new-secret"}, secrets, HASH_KEY)
    assert changed.has_changes is True
    assert (changed.current, changed.proposed) == (f"a: {OLD}\n", f"a: {NEW}\n")
    assert (
        compare_values({"a": "old-secret"}, {"a": "old-secret"}, secrets, HASH_KEY).has_changes
        is False
    )


def test_values_are_masked_by_name_at_any_depth() -> None:
    secrets = make_secrets(names=SecretNames(mask=("*TOKEN*",)))
    old = {"apiToken": "one", "nested": [{"tokens": {"a": "x", "on": True}}], "plain": "shown"}
    new = {**old, "apiToken": "two"}
    result = compare_values(old, new, secrets, HASH_KEY)
    assert f"apiToken: {OLD}" in result.current
    assert f"apiToken: {NEW}" in result.proposed
    assert f"a: {OLD}" in result.proposed
    assert "plain: shown" in result.proposed
    assert "on: true" in result.proposed.replace('"', "")
    assert result.has_changes is True


@pytest.mark.parametrize(
    "content",
    [
        "db:\n  password: {}\n",
        "postgres://shop:{}@db/shop",
        'key="{}"',
    ],
)
@pytest.mark.parametrize("password", ["s3cr3t-1", "s3c/r3t?1"])
def test_a_part_of_a_secret_is_masked(content: str, password: str) -> None:
    text = content.format(quote(password, safe=""))
    manifest = json.dumps({"kind": "Secret", "stringData": {"config": text}})
    values = {"db": {"pin": password, "host": "db", "user": "shop"}}
    result = compare_values(values, values, make_secrets(manifest), HASH_KEY)
    assert result.proposed == f"db:\n  host: db\n  pin: {OLD}\n  user: shop\n"


def test_values_are_masked_if_their_key_means_a_password() -> None:
    values = {
        "adminPassword": "$uper-{one}",
        "dbPassword": "${DB_PASSWORD}",
        "tokens": ["a"],
        "existingSecret": "shop",
        "externalSecrets": {"refreshInterval": "1h"},
        "passwordLength": 12,
        "secret": "",
        "tokenUrl": "https://idp.example.test/oauth2",
    }
    result = compare_values(None, values, make_secrets(), HASH_KEY)
    assert result.proposed == (
        f"adminPassword: {OLD}\ndbPassword: ${{DB_PASSWORD}}\n"
        f"existingSecret: shop\nexternalSecrets:\n  refreshInterval: 1h\n"
        f'passwordLength: 12\nsecret: ""\ntokenUrl: https://idp.example.test/oauth2\n'
        f"tokens:\n- {OLD}\n"
    )


@pytest.mark.parametrize(
    "value",
    [
        "postgres://shop:s3cr3t@db/shop",
        "ghp_" + "a1" * 18,
        "-----BEGIN PRIVATE KEY-----\nMIIabc\n-----END PRIVATE KEY-----\n",
    ],
)
def test_a_value_that_looks_like_a_secret_is_masked(value: str) -> None:
    result = compare_values({"a": value}, {"a": f"{value}2"}, make_secrets(), HASH_KEY)
    assert not [part for part in ("s3cr3t", "a1a1a1", "MIIabc") if part in repr(result)]


def test_a_local_plan_does_not_wait_for_a_network() -> None:
    with pytest.raises(AgentRejected), reject_unreachable_hosts(True):
        raise AgentUnavailable("dial udp: connect: network is unreachable")
