"""Which inputs are masked if a render fails or transforms them."""

import json
from typing import Any

import pytest

from foretell.secrets.inputs import find_input_secrets, find_shown_values, find_transformed_secrets
from foretell.secrets.names import DEFAULT_NAMES

PLAIN_PASSWORD = "plum harbor"


def find_added_secrets(content: Any) -> set[str]:
    return find_input_secrets([({}, content)], related={}, known=())


@pytest.mark.parametrize(
    ("kind", "path", "is_secret"),
    [
        ("Secret", "/stringData/phrase", True),
        ("Secret", "/misspelled/phrase", True),
        ("Secret", "/metadata/annotations/note", False),
        ("Secret", "/type", False),
        ("ConfigMap", "/data/phrase", False),
        (None, "/data/phrase", True),
        (None, "/spec/phrase", False),
    ],
)
def test_a_json_patch_is_secret_if_it_may_write_to_a_secret(
    kind: str | None, path: str, is_secret: bool
) -> None:
    patch = json.dumps([{"op": "add", "path": path, "value": PLAIN_PASSWORD}])

    secrets = find_added_secrets({"patches": [{"target": {"kind": kind}, "patch": patch}]})

    assert (PLAIN_PASSWORD in secrets) is is_secret


def test_a_key_made_of_short_groups_is_secret() -> None:
    license_key = "q8Zt-1VnR-4kLw-9XbC"

    assert find_added_secrets({"a": license_key, "b": "team-billing-europe"}) == {license_key}


@pytest.mark.parametrize(
    "canary", ["Tr0ub4dor&3x", "Winter2024", "P@ssw0rd!", "plum7-harbor", "e3b0c44298fc1c14"]
)
def test_both_values_of_a_transformed_credential_are_secret(canary: str) -> None:
    secrets = find_transformed_secrets({"gate": PLAIN_PASSWORD}, {"gate": canary})

    assert secrets == {PLAIN_PASSWORD, canary}


@pytest.mark.parametrize(
    "values",
    [
        {"upstream": "db2.shop.prod:5432"},
        {"upstream": "db-main-02"},
        {"hosts": ["pg16-main"]},
        {"brokers": "kafka-0:9092,kafka-1:9092"},
        {"note": "see OPS-12345 first"},
        {"javaOpts": "-Xms1024m -Xmx2048m"},
        {"dbHost": "postgres16"},
        {"gitSHA": "e3b0c44298fc1c14"},
        {"replicas": 12},
        {"tag": "sha-3f9a1c7e55b0"},
        {"callback": "https://shop2.example.com/v2/login"},
        {"logLevel": "warning"},
        {"adminUser": "alice2024"},
        {"contact": "alice2024@example.com"},
        {"realm": "Staff of shop 2"},
        {"config": "level: debug\nhost: db2.example.com\n"},
    ],
    ids=str,
)
def test_an_ordinary_value_beside_a_changed_secret_is_not_secret(values: Any) -> None:
    assert not find_transformed_secrets({}, values)


def test_an_object_does_not_show_the_values_of_its_secret_fields() -> None:
    objects = [
        {"kind": "ConfigMap", "data": {"run": "start q8Zt1VnR4kLw", "password": "canary-1"}},
        {"kind": "Secret", "stringData": {"seat": "canary-2"}},
    ]
    values = {"q8Zt1VnR4kLw", "canary-1", "canary-2"}

    assert find_shown_values(values, objects, DEFAULT_NAMES) == {"q8Zt1VnR4kLw"}


@pytest.mark.parametrize("key", ["gate", "sasha"])
@pytest.mark.parametrize("canary", ["sunshine42", "p4ss@w0rd.xy", "hunter2024", "plum7-harbor"])
def test_a_weak_password_is_secret_whether_or_not_it_changes(key: str, canary: str) -> None:
    assert find_transformed_secrets({}, {key: canary}) == {canary}
    assert find_transformed_secrets({key: canary}, {key: canary}) == {canary}


def test_a_common_value_that_a_credential_replaces_is_not_secret() -> None:
    assert find_transformed_secrets({"gate": "none"}, {"gate": "Winter2024"}) == {"Winter2024"}


def test_a_secret_looking_object_name_does_not_mask_other_names() -> None:
    objects = [{"kind": "Secret", "metadata": {"name": name}} for name in ("shop-login", "till")]
    assert not find_input_secrets([([], objects)], related={}, known={"shop-login"})


@pytest.mark.parametrize(("key", "old"), [("name", "plum-harbor"), ("salt", "shop-login")])
def test_a_replaced_secret_is_masked_next_to_an_object(key: str, old: str) -> None:
    manifest = {"kind": "Secret", "metadata": {"name": "shop-login"}}
    inputs = [({}, manifest), ({key: old}, {key: "kiwi-7391-lantern"})]
    assert "kiwi-7391-lantern" in find_input_secrets(inputs, related={}, known={old})


PASSWORDS = ["Winter2024!", "blue-horse-42", "my 2 red cats", "xKqzPwvB", "3.14Pie4me"]


@pytest.mark.parametrize("canary", PASSWORDS)
def test_a_possible_credential_is_secret_without_a_render(canary: str) -> None:
    assert find_added_secrets({"gate": canary}) == {canary}
    assert find_added_secrets({"env": [{"name": "GATE", "value": canary}]}) == {canary}
    assert find_added_secrets({"config": f"size: 2\ngate: {canary}\n"}) == {canary}


@pytest.mark.parametrize(
    "values",
    [
        {"engine": "16.2-alpine3"},
        {"range": ">=1.2.0 <2.0.0"},
        {"release": "shop-1.2.3-rc1"},
        {"tag": "main-3f9a1c7"},
        {"team": "team-billing", "note": "go to my app"},
        {"chart": "oauth2-proxy", "targetNamespace": "k8s-system", "path": "./apps/k8s-gateway"},
        {"url": "oci://ghcr.io/acme/k8s-gateway", "upstream": "db2.example.com"},
        {"resources": ["github.com/acme/base//k8s-gateway?ref=v1.2.3"]},
        {"kind": "Service", "metadata": {"name": "oauth2-proxy"}, "app": "oauth2-proxy"},
        {"hash": "{{ .Values.oauth2 | sha256sum }}"},
    ],
    ids=str,
)
def test_versions_and_names_are_readable_without_a_render(values: Any) -> None:
    assert not find_added_secrets(values)


def test_a_password_beside_a_template_is_masked_without_a_render() -> None:
    assert find_added_secrets({"dsn": "{{ .Release.Name }}:fig7-harbor"}) >= {"fig7-harbor"}
