"""Check the responses of a stand-in against the service's published schema.

Supports the keywords of OpenAPI 3.0 and Swagger 2 that the published schemas use. An unknown
keyword is an error, so a new one is never ignored.

    schema = load_published_schema("tfe-openapi-subset.json")  # needs FORETELL_SCHEMAS
    assert schema.response_problems("GET", "/runs/run-1", 200, body) == []
"""

import json
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

SCHEMAS_VARIABLE = "FORETELL_SCHEMAS"
_ASSERTIONS = (
    "$ref type properties required enum nullable x-nullable items additionalProperties allOf oneOf "
    "anyOf format pattern minLength maxLength minimum maximum minItems maxItems"
)
_ANNOTATIONS = (
    "title description default example examples readOnly writeOnly deprecated discriminator xml "
    "externalDocs"
)
_SUPPORTED_KEYWORDS = frozenset(f"{_ASSERTIONS} {_ANNOTATIONS}".split())
_TYPES: dict[str, tuple[type, ...]] = {
    "object": (Mapping,),
    "array": (list,),
    "string": (str,),
    "boolean": (bool,),
    "integer": (int,),
    "number": (int, float),
    "null": (type(None),),
}


def load_published_schema(file_name: str, *, nulls_are_absent: bool = False) -> "OpenApiSchema":
    """Return a schema from the directory in FORETELL_SCHEMAS. Skips the test if it isn't set.

    `nulls_are_absent` is for services in Go, which print an empty list or map as null.
    """
    directory = os.environ.get(SCHEMAS_VARIABLE)
    if not directory:
        pytest.skip(f"{SCHEMAS_VARIABLE} is not set: no published schema to check the fake against")
    document = json.loads(Path(directory, file_name).read_text(encoding="utf-8"))
    return OpenApiSchema(document, nulls_are_absent)


@dataclass(frozen=True)
class OpenApiSchema:
    """A published API description that checks responses and requests."""

    document: Mapping[str, Any]
    nulls_are_absent: bool = False

    def response_problems(
        self, method: str, path: str, status: int, body: Any, *, media_type: str = ""
    ) -> list[str]:
        """Return the differences between a response and the schema.

        `body` is parsed JSON, or None without a body. The query of `path` is ignored, and literal
        segments of a template take precedence over placeholders. `media_type` selects a body if
        several are published.
        """
        template = self.template(path)
        if template is None:
            return [f"{method} {path}: no such path is published"]
        operation = self.document["paths"][template].get(method.lower())
        if operation is None:
            return [f"{method} {template}: no such method is published"]
        response = operation["responses"].get(str(status)) or operation["responses"].get("default")
        if response is None:
            return [f"{method} {template}: status {status} is not published"]
        schema = self._get_body_schema(self._resolve(response), media_type)
        where = f"{method} {template} {status}"
        if schema is None:
            return []
        if body is None:
            return [f"{where}: a body is published and there is none"]
        return [f"{where}: {problem}" for problem in self._check(schema, body, "body")]

    def request_problems(self, method: str, path: str, body: Any) -> list[str]:
        """Return the differences between the JSON body of a request and the schema."""
        template = self.template(path)
        operation = self.document["paths"].get(template or "", {}).get(method.lower())
        if operation is None:
            return [f"{method} {path}: no such call is published"]
        schema = self._get_request_schema(operation)
        where = f"{method} {template}"
        if schema is None:
            return [] if body is None else [f"{where}: no body is published"]
        return [f"{where}: {problem}" for problem in self._check(schema, body, "body")]

    def template(self, path: str) -> str | None:
        """Return the published path for `path`."""
        requested_path = urlsplit(path).path
        matching = [
            candidate
            for candidate in self.document["paths"]
            if _matches_template(candidate, requested_path)
        ]
        return min(matching, key=lambda candidate: candidate.count("{"), default=None)

    def schema_problems(self, name: str, value: Any) -> list[str]:
        """Return the differences between a value and the schema with this name."""
        directory = "definitions" if "definitions" in self.document else "components/schemas"
        return list(self._check({"$ref": f"#/{directory}/{name}"}, value, name))

    def _get_body_schema(self, response: Mapping[str, Any], media_type: str) -> Any:
        if "schema" in response:  # Swagger 2
            return response["schema"]
        content = response.get("content") or {}
        media = content.get(media_type) or next(iter(content.values()), {})
        return media.get("schema")

    def _get_request_schema(self, operation: Mapping[str, Any]) -> Any:
        for parameter in map(self._resolve, operation.get("parameters", ())):
            if parameter.get("in") == "body":  # Swagger 2
                return parameter["schema"]
        return self._get_body_schema(self._resolve(operation.get("requestBody", {})), "")

    def _resolve(self, schema: Mapping[str, Any]) -> Mapping[str, Any]:
        # OpenAPI 3.0 and Swagger 2: siblings of a $ref are ignored.
        while "$ref" in schema:
            schema_part: Any = self.document
            for part in schema["$ref"].removeprefix("#/").split("/"):
                schema_part = schema_part[part.replace("~1", "/").replace("~0", "~")]
            schema = schema_part
        return schema

    def _check(self, schema: Mapping[str, Any], value: Any, where: str) -> Iterator[str]:
        schema = self._resolve(schema)
        unknown = {k for k in schema if k not in _SUPPORTED_KEYWORDS and not k.startswith("x-")}
        if unknown:
            raise NotImplementedError(f"{where}: schema keywords {sorted(unknown)}")
        if value is None and self._may_be_null(schema):
            return
        yield from _check_type(schema, value, where)
        yield from _check_scalar(schema, value, where)
        yield from self._check_composition(schema, value, where)
        if isinstance(value, Mapping):
            yield from self._check_members(schema, value, where)
        elif isinstance(value, list):
            yield from self._check_elements(schema, value, where)

    def _may_be_null(self, schema: Mapping[str, Any]) -> bool:
        constraints = {"type", "enum", "allOf", "oneOf", "anyOf"} & set(schema)
        nullable = schema.get("nullable") or schema.get("x-nullable")
        return bool(nullable) or not constraints or self.nulls_are_absent

    def _check_composition(
        self, schema: Mapping[str, Any], value: Any, where: str
    ) -> Iterator[str]:
        for part in schema.get("allOf", ()):
            yield from self._check(part, value, where)
        for keyword in ("oneOf", "anyOf"):
            if keyword not in schema:
                continue
            results = [list(self._check(part, value, where)) for part in schema[keyword]]
            matching = sum(not problems for problems in results)
            if not matching:
                nearest = min(results, key=len)
                yield f"{where}: fits none of {len(results)} ({keyword}); nearest: {nearest}"
            elif keyword == "oneOf" and matching > 1:
                yield f"{where}: fits {matching} of {len(results)} (oneOf); expected exactly one"

    def _check_members(
        self, schema: Mapping[str, Any], value: Mapping[str, Any], where: str
    ) -> Iterator[str]:
        properties = schema.get("properties", {})
        for name in schema.get("required", ()):
            # Write-only properties aren't required in a response.
            if name not in value and not properties.get(name, {}).get("writeOnly"):
                yield f"{where}: {name} is required and missing"
        for name, member in value.items():
            member_path = f"{where}.{name}"
            if name in properties:
                yield from self._check(properties[name], member, member_path)
            elif schema.get("additionalProperties") is False:
                yield f"{member_path}: is not published, and additionalProperties is false"
            elif isinstance(schema.get("additionalProperties"), Mapping):
                yield from self._check(schema["additionalProperties"], member, member_path)

    def _check_elements(
        self, schema: Mapping[str, Any], value: list[Any], where: str
    ) -> Iterator[str]:
        minimum, maximum = schema.get("minItems", 0), schema.get("maxItems", len(value))
        if not minimum <= len(value) <= maximum:
            yield f"{where}: {len(value)} elements, expected {minimum} to {maximum}"
        if "items" in schema:
            for index, element in enumerate(value):
                yield from self._check(schema["items"], element, f"{where}[{index}]")


def _matches_template(template: str, path: str) -> bool:
    pattern = re.sub(r"\\\{[^/]*?\\\}", "[^/]+", re.escape(template))
    return re.fullmatch(pattern, path) is not None


def _check_type(schema: Mapping[str, Any], value: Any, where: str) -> Iterator[str]:
    expected = schema.get("type")
    if expected is None:
        return
    names = expected if isinstance(expected, list) else [expected]
    if not any(_has_type(name, value) for name in names):
        yield f"{where}: expected {' or '.join(names)}, found {type(value).__name__}: {value!r:.80}"


def _has_type(name: str, value: Any) -> bool:
    if isinstance(value, bool) and name != "boolean":
        return False
    if name == "integer" and isinstance(value, float):
        return value.is_integer()
    return isinstance(value, _TYPES[name])


def _check_scalar(schema: Mapping[str, Any], value: Any, where: str) -> Iterator[str]:
    if "enum" in schema and value not in schema["enum"]:
        yield f"{where}: {value!r} is none of {schema['enum']}"
    if isinstance(value, str):
        yield from _check_string(schema, value, where)
    elif isinstance(value, int | float) and not isinstance(value, bool):
        minimum, maximum = schema.get("minimum", value), schema.get("maximum", value)
        if not minimum <= value <= maximum:
            yield f"{where}: {value} is not in {minimum} to {maximum}"


def _check_string(schema: Mapping[str, Any], value: str, where: str) -> Iterator[str]:
    if not schema.get("minLength", 0) <= len(value) <= schema.get("maxLength", len(value)):
        yield f"{where}: length {len(value)} is out of range"
    if "pattern" in schema and not re.search(schema["pattern"], value):
        yield f"{where}: {value!r:.80} does not match {schema['pattern']}"
    if schema.get("format") == "date-time" and not _is_timestamp(value):
        yield f"{where}: {value!r:.80} is not an RFC 3339 time with an offset"
    if schema.get("format") == "uri" and not urlsplit(value).scheme:
        yield f"{where}: {value!r:.80} is not a URI"


def _is_timestamp(text: str) -> bool:
    try:
        return datetime.fromisoformat(text).tzinfo is not None
    except ValueError:
        return False
