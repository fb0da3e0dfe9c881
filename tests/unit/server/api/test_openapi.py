"""The OpenAPI file and the API reference describe all routes."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from foretell.server.api.app import make_openapi_document
from tests.support.paths import ROOT

REFERENCE = ROOT / "docs" / "reference"
DOCUMENT: dict[str, Any] = json.loads(make_openapi_document())
OPERATIONS = [
    (method.upper(), path, operation)
    for path, methods in DOCUMENT["paths"].items()
    for method, operation in methods.items()
]


def test_the_file_is_up_to_date() -> None:
    published = (REFERENCE / "openapi.json").read_bytes()
    assert published == make_openapi_document(), (
        "python -m foretell.server.api > docs/reference/openapi.json"
    )


def find_references(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        if isinstance(reference := value.get("$ref"), str):
            yield reference
        for child in value.values():
            yield from find_references(child)
    elif isinstance(value, list):
        for child in value:
            yield from find_references(child)


def test_all_references_resolve() -> None:
    names = {
        reference.removeprefix("#/components/schemas/") for reference in find_references(DOCUMENT)
    }
    assert names
    assert names <= DOCUMENT["components"]["schemas"].keys()


def test_operation_ids_are_unique() -> None:
    assert DOCUMENT["openapi"].startswith("3.1")
    names = [operation["operationId"] for _, _, operation in OPERATIONS]
    assert len(names) == len(set(names)) > 20


@pytest.mark.parametrize(
    ("method", "path", "operation"), OPERATIONS, ids=lambda item: str(item)[:60]
)
def test_operations_list_security_and_errors(
    method: str, path: str, operation: dict[str, Any]
) -> None:
    assert operation["summary"]
    is_public = path in ("/healthz", "/readyz")
    assert bool(operation.get("security")) is not is_public
    assert ("401" in operation["responses"]) is not is_public
    for status, response in operation["responses"].items():
        if status >= "4":
            assert list(response["content"]) == ["application/problem+json"], status
    if method in ("PUT", "POST"):
        assert operation["requestBody"]["required"]
