"""Find out whether helm would open a URL or a file to check values against a chart's schema.

Source: JSON Schema 2020-12, "Schema References".
"""

import json
from typing import Any

SCHEMA_FILE = "values.schema.json"
SKIPPED_SCHEMA_NOTE = (
    "the values aren't checked against the chart's values.schema.json, because it refers to a URL "
    "or a file that a plan doesn't open"
)
REFUSED_SCHEMA_NOTE = (
    "Helm 4.3.3, Flux 2.10 and Argo CD 3.6.6 refuse a values.schema.json that refers to a URL or a "
    "file, as this chart's may. Inline the definitions, or turn off schema validation"
)
_REFERENCE_KEYS = ("$ref", "$dynamicRef", "$recursiveRef")
_BUILT_IN_DIALECTS = ("http://json-schema.org/", "https://json-schema.org/")


def has_external_reference(schema: bytes) -> bool:
    """Return whether a schema refers to anything outside of itself."""
    references = []

    def collect(pairs: list[tuple[str, Any]]) -> None:
        for key, value in pairs:
            if not isinstance(value, str):
                continue
            if key in _REFERENCE_KEYS and not value.startswith("#"):
                references.append(value)
            if key == "$schema" and not value.startswith(_BUILT_IN_DIALECTS):
                references.append(value)

    # The hook sees every object, with its duplicate keys. Parse leniently, because a schema that
    # only Python rejects would pass as safe: `int`, for example, refuses very long numbers.
    decoder = json.JSONDecoder(object_pairs_hook=collect, parse_int=float, strict=False)
    try:
        # Like Helm 3, ignore what follows the first value.
        decoder.raw_decode(schema.decode("utf-8-sig", "replace").lstrip())
    except RecursionError:
        return True  # too deeply nested to check
    except ValueError:
        return False  # helm refuses the schema before it follows a reference
    return bool(references)
