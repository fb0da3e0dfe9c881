"""Compare an allow-list with the CRD that its project publishes."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from foretell.kubernetes.sources.allow_lists import AllowList


def read_spec_schema(file: Path, kind: str = "") -> dict[str, Any]:
    """Return the schema of `spec` in the stored version. `kind` selects one of several CRDs."""
    (crd,) = (
        item["spec"]
        for item in yaml.load_all(file.read_bytes(), yaml.CSafeLoader)
        if item["kind"] == "CustomResourceDefinition"
        and kind in ("", item["spec"]["names"]["kind"])
    )
    (stored,) = (version for version in crd["versions"] if version["storage"])
    return dict(stored["schema"]["openAPIV3Schema"]["properties"]["spec"])


def list_mismatches(
    allow_list: AllowList, schema: dict[str, Any], prefix: str = "spec."
) -> Iterator[str]:
    """Yield a message for each field that only one side has, or that the list has twice."""
    properties = schema.get("items", schema).get("properties", {})
    for name in sorted({*properties, *allow_list.names}):
        if name not in properties:
            yield f"{prefix}{name} isn't in the CRD"
        elif (count := allow_list.names.count(name)) != 1:
            yield f"{prefix}{name} is listed {count} times"
        elif name in allow_list.nested:
            nested = allow_list.nested[name]
            yield from list_mismatches(nested, properties[name], f"{prefix}{name}.")
