"""Which inputs of a failed render are masked."""

import json
from typing import Any

import pytest

from foretell.secrets.inputs import find_input_secrets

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

    assert find_added_secrets({"a": license_key, "b": "team-billing-europe-2"}) == {license_key}
