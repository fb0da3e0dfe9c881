"""Which changed inputs are masked beside a changed Secret."""

from base64 import b64encode
from typing import Any

import pytest

from foretell.secrets.hashed_inputs import find_changed_strings, remove_rendered
from foretell.secrets.masking import Secrets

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
        "/first/canary/door",
        "/etc/canary/door",
        "secret/canary/door",
        "projects/canary/secrets/door",
        "/subscriptions/canary",
        "canary-door.json",
        "canarynorth",
        "canary:latest",
        "text/canary",
        "optional",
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
        {"engine": "16.2-alpine3", "engines": "15.4\n16.2\n"},
        {"sidecar": "ghcr.io/acme/proxy:main", "peers": "a.example.com,b.example.com"},
        {"gate": "${GATE_PHRASE}"},
        {"gate": "vault:secret/data/web#gate", "door": "ref+vault://web#/door"},
        {"role": "arn:aws:iam::123456789012:role/shop"},
        {"values": "size: 2\nmode: relaxed\n"},
    ],
    ids=str,
)
def test_short_strings_numbers_names_and_references_are_readable(values: Any) -> None:
    assert find_changed_strings({}, values) == set()


def test_a_secret_shows_only_the_names_in_it() -> None:
    config = f"receiver: team-billing\nqueues: [late-orders]\nmotto: {PHRASE}\ngate: red-canary\n"
    entries = {"url": "v1|blue-horse|eu", "config": config}
    objects = [
        {"kind": "ConfigMap", "data": {"pool-a-01": "to db-main-02"}},
        {
            "kind": "Secret",
            "metadata": {"name": "shop-login"},
            "data": {key: b64encode(text.encode()).decode() for key, text in entries.items()},
        },
    ]
    shown = {"pool-a-01", "db-main-02", "shop-login", "team-billing", "late-orders"}
    masked = {"blue-horse", "red-canary", PHRASE}

    assert remove_rendered(shown | masked, objects) == masked


def make_secrets(old: str, new: str, rendered: str = "") -> Secrets:
    changed = find_changed_strings({"gate": old}, {"gate": new})
    objects = [{"kind": "ConfigMap", "data": {"config": rendered}}]
    return Secrets(confirmed=remove_rendered(changed, objects))


@pytest.mark.parametrize(
    ("old", "new", "masked"),
    [
        ("first\nab\ncanar", "first\nab\nbird", "***\n***\n***"),
        ("first\nab\ncanar", "ab\nfirst\ncanar", "***\n***\n***"),
        ("#red canary\n#ab", "#blue canary\n#cd", "***\n***"),
        ("a: bc\nd: ef", "a: bc\nd: gh", "***\n***"),
        ("the first line\nab\ncanar", "the first line\nab\nbird", "the first line\nab\n***"),
    ],
    ids=["edited", "reordered", "like comments", "like YAML", "with a long line"],
)
def test_the_short_lines_of_a_changed_string_are_masked(old: str, new: str, masked: str) -> None:
    secrets = make_secrets(old, new)

    assert secrets.mask_value(old) == secrets.mask_value(new) == masked


@pytest.mark.parametrize(
    ("text", "masked"),
    [
        ("gate: |\r\n  first\r\n  ab\r\n  2\r\n", "gate: |\r\n  ***\r\n  ***\r\n  ***\r\n"),
        ('size: 2\ngate: "first\\nab\\n2"', 'size: 2\ngate: "***\\n***\\n***"'),
        ('the first table\nhas "ab"', 'the first table\nhas "ab"'),
        (2, 2),
    ],
    ids=["indented", "escaped", "inside a line", "number"],
)
def test_a_short_line_is_masked_only_as_a_whole_line(text: Any, masked: Any) -> None:
    assert make_secrets("", "first\nab\n2").mask_value(text) == masked


def test_short_lines_that_another_object_has_are_readable() -> None:
    secrets = make_secrets("fast\nlog on", "slow\nlog on\nab", "table {\n  slow\n  log on\n}")

    assert secrets.mask_value("slow\nlog on\nab") == "slow\nlog on\n***"


@pytest.mark.parametrize("password", [73918264, "73918264"])
def test_a_password_of_eight_digits_is_masked_also_with_an_exponent(password: Any) -> None:
    secrets = Secrets()
    secrets.collect({"password": password, "pass": 7391826})

    assert secrets.mask_value("x 73918264 7.3918264e+07 7391826") == "x *** *** 7391826"
