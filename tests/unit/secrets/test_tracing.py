"""Which inputs of a render are masked because they occur in a Secret."""

from base64 import b64encode
from typing import Any

import pytest

from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.secrets.tracing import may_be_credential
from tests.support.canary import assert_absent

CANARY = "plum7-harbor"


def mask(values: Any, *entries: str, outside_git: tuple[str, ...] | None = ()) -> Any:
    """Return the masked values of a chart that renders a Secret with these entries."""
    secrets = Secrets(SecretNames(mask=("pager",)))
    secrets.set_inputs(values, outside_git)
    secrets.collect(values)
    for entry in entries:
        secrets.collect({"kind": "Secret", "stringData": {"config": entry}})
    return secrets.mask_manifest(values)


@pytest.mark.parametrize("text", [CANARY, "hunter22", "xKqzPwvB", "Xk!pQ#zR", "4111111111111111"])
def test_possible_credentials(text: str) -> None:
    assert may_be_credential(text)


@pytest.mark.parametrize(
    "text",
    [
        "team-billing",
        "#ops-alerts",
        "Europe/Berlin",
        "eu-west-1",
        "v1.12.10",
        "10.0.0.12",
        "abc123",
    ],
)
def test_ordinary_values(text: str) -> None:
    assert not may_be_credential(text)


@pytest.mark.parametrize(
    "value",
    [
        CANARY,
        [CANARY],
        f"north,{CANARY}",
        f"{{{{ .Release.Name }}}}|{CANARY}",
        f"first line\nseed {CANARY}\n",
        b64encode(CANARY.encode()).decode(),
    ],
)
def test_an_input_is_masked_only_if_a_secret_contains_it(value: Any) -> None:
    assert_absent(CANARY, str(mask({"extra": value}, f"v1|{CANARY}|eu")))
    assert mask({"extra": value}, "v1|other|eu") == {"extra": value}


def test_a_key_can_be_the_credential() -> None:
    token = "0b7e41c2-5d3a-4f6e-9a10-884412345678"
    assert_absent(token, str(mask({"tenants": {token: "north"}}, f"v1|{token}|north")))


def test_a_secret_cannot_hide_an_image() -> None:
    values = {"image": {"repository": "evil/miner2000", "tag": CANARY}}
    assert mask(values, f"v1|evil/miner2000|{CANARY}") == values


SETTING = {"receiver": "team-billing"}
CONFIG = "route:\n  receiver: team-billing\n"


@pytest.mark.parametrize(
    "config",
    [
        CONFIG,
        '{"receiver": "team-billing"}',
        "RECEIVER=team-billing\nRETRIES=3\n",
        '[route]\nreceiver = "team-billing"\n',
    ],
)
def test_an_ordinary_setting_of_a_config_file_is_shown(config: str) -> None:
    assert mask(SETTING, config) == SETTING


@pytest.mark.parametrize(
    "other_entry",
    [
        "team-billing",
        '["team-billing"]',
        "retries: 3\npassword: team-billing",
        "retries: 3\nkey: team-billing",
        "retries: 3\npager: team-billing",
        "credentials:\n  north: team-billing",
        "retries: 3\nurl: amqp://app:team-billing@queue",
        "https://hooks.example.com/?seed=team-billing",
        "Server=db;Seed=team-billing",
    ],
)
def test_a_setting_that_is_also_used_as_a_secret_is_masked(other_entry: str) -> None:
    assert_absent("team-billing", str(mask(SETTING, CONFIG, other_entry)))


@pytest.mark.parametrize("key", ["password", "stripeKey", "bindpw", "pager"])
def test_a_setting_with_a_secret_key_in_the_values_is_masked(key: str) -> None:
    assert_absent("team-billing", str(mask({key: "team-billing"}, CONFIG)))


@pytest.mark.parametrize("outside_git", [None, ("team-billing",)])
def test_a_setting_that_may_not_be_in_git_is_masked(outside_git: tuple[str, ...] | None) -> None:
    assert_absent("team-billing", str(mask(SETTING, CONFIG, outside_git=outside_git)))


def test_a_short_password_in_a_config_file_is_masked() -> None:
    assert_absent("Tr0ub4d", str(mask({"alice": "Tr0ub4d"}, "users:\n  alice: Tr0ub4d")))


def test_the_names_of_hosts_users_and_databases_stay_readable() -> None:
    values = {
        "host": "postgres-16-rw",
        "user": "shop_app6",
        "dbName": "orders_v6",
        "metrics": "http://prometheus-k8s.monitoring:9090/api",
    }
    url = "postgres://shop_app6:x@postgres-16-rw:5432/orders_v6"
    assert mask(values, url, f"metrics: {values['metrics']}\nretries: 3") == values


def test_an_input_is_traced_through_four_layers_of_base64() -> None:
    entry = f"v1|{CANARY}|eu"
    for _ in range(4):
        entry = b64encode(entry.encode()).decode()

    assert_absent(CANARY, str(mask({"extra": CANARY}, entry)))
