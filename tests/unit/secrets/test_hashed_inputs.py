"""Which changed inputs are masked beside a changed Secret."""

from base64 import b64encode
from typing import Any

import pytest

from foretell.secrets.hashed_inputs import find_changed_strings, remove_rendered

PHRASE = "correct horse battery"


@pytest.mark.parametrize(
    "canary",
    [
        "sunshine",
        "12345678",
        "blue-horse",
        "open the door",
        "Winter2024!",
        "{open the door",
        "$ECRETWORD",
    ],
)
def test_a_changed_string_is_secret_whatever_it_looks_like(canary: str) -> None:
    assert find_changed_strings({"gate": PHRASE}, {"gate": canary}) == {PHRASE, canary}


@pytest.mark.parametrize(
    "values",
    [
        {"users": [{"name": "operator", "gate": PHRASE}]},
        {"parameters": [{"name": "auth.gate", "value": PHRASE}]},
        {"values": f"size: 2\ngate: {PHRASE}\n"},
        {"gate": f"{PHRASE}\n"},
        {"user": PHRASE},
    ],
    ids=str,
)
def test_a_string_is_found_in_any_notation(values: Any) -> None:
    assert find_changed_strings({}, values) == {PHRASE}
    assert find_changed_strings(values, {}) == {PHRASE}
    assert find_changed_strings(values, values) == set()


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({"a": {"gate": PHRASE}, "b": {"gate": "x"}}, {"a": {"gate": "x"}, "b": {"gate": PHRASE}}),
        ({"alice": {"gate": PHRASE}}, {"bob": {"gate": PHRASE}}),
        ([{"gate": PHRASE}], [{"gate": PHRASE}, {"gate": PHRASE}]),
    ],
    ids=["swapped", "renamed", "copied"],
)
def test_a_string_that_moves_is_changed(old: Any, new: Any) -> None:
    assert find_changed_strings(old, new) == {PHRASE}


@pytest.mark.parametrize(
    "values",
    [
        {"mode": "relaxed"},
        {"maxBytes": 10485760},
        {"dbHost": "db-main-02", "login": "operator", "fullname": "shop-frontend"},
        {"hosts": ["shop.example.xyz:8443"], "upstream": "db2.example.com"},
        {"image": {"repository": "acme/storefront", "tag": "main-3f9a1c7"}},
        {"engine": "16.2-alpine3"},
        {"gate": "${GATE_PHRASE}"},
    ],
    ids=str,
)
def test_short_strings_numbers_names_and_references_are_readable(values: Any) -> None:
    assert find_changed_strings({}, values) == set()


def test_a_secret_shows_only_the_names_in_it() -> None:
    entries = {"url": "v1|blue-horse|eu", "config": f"receiver: team-billing\nmotto: {PHRASE}\n"}
    objects = [
        {"kind": "ConfigMap", "data": {"pool-a-01": "to db-main-02"}},
        {
            "kind": "Secret",
            "metadata": {"name": "shop-login"},
            "data": {key: b64encode(text.encode()).decode() for key, text in entries.items()},
        },
    ]
    shown = {"pool-a-01", "db-main-02", "shop-login", "team-billing"}

    assert remove_rendered({*shown, "blue-horse", PHRASE}, objects) == {"blue-horse", PHRASE}
