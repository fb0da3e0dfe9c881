"""Request bodies that are expensive to parse."""

import json
from typing import Any

import pytest

from foretell.errors import InvalidRequest
from foretell.server.api.requests import parse_json_object


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (dict.fromkeys(map(str, range(20_001))), "more than 20,000 values"),
        ({"config": [[0] * 200] * 200}, "more than 20,000 values"),
        ({"k" * 2_001: 0}, "key that is longer than 2,000 characters"),
        ({"k" * 1_001: [{"k" * 1_000: 0}]}, "key that is longer than 2,000 characters"),
    ],
)
def test_many_values_and_long_keys_are_refused(body: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidRequest, match=message):
        parse_json_object(json.dumps(body).encode())


@pytest.mark.slow
def test_a_duplicate_is_found_among_many_keys() -> None:
    """Comparing each key with all others would take an hour."""
    keys = "".join(f'"{number}":0,' for number in range(400_000))
    with pytest.raises(InvalidRequest, match="has the key 'last' twice"):
        parse_json_object(f'{{{keys}"last":0,"last":0}}'.encode())
