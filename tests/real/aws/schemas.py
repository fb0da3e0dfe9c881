"""Each type and attribute in the tables of findings exists in the real providers' schemas.

Run it with `make check-providers`.
"""

import json
import os
import subprocess
from collections.abc import Iterator, Mapping
from typing import Any

import pytest

from foretell.terraform.plan import resource_types as tables
from tests.real.aws.providers import PINS, format_requirements, install_providers
from tests.support.tools.build import find_or_build

Attributes = Mapping[str, Mapping[str, Any]]
"""The schema type of each attribute and block, by resource type and then by path."""


@pytest.fixture(scope="module")
def attributes(tmp_path_factory: pytest.TempPathFactory) -> Attributes:
    directory, tofu = tmp_path_factory.mktemp("schemas"), find_or_build("tofu")
    (directory / "main.tf").write_text(format_requirements(PINS))
    env = os.environ | {"TF_CLI_CONFIG_FILE": str(install_providers(PINS))}
    subprocess.run([tofu, "init"], cwd=directory, env=env, check=True)
    output = subprocess.check_output([tofu, "providers", "schema", "-json"], cwd=directory, env=env)
    by_type = {}
    for provider in json.loads(output)["provider_schemas"].values():
        for prefix, key in (("", "resource_schemas"), ("data.", "data_source_schemas")):
            for name, schema in provider.get(key, {}).items():
                by_type[prefix + name] = dict(list_paths(schema["block"]))
    return by_type


def list_paths(block: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, attribute in block.get("attributes", {}).items():
        yield prefix + name, attribute.get("type")
    for name, nested in block.get("block_types", {}).items():
        yield prefix + name, "block"
        yield from list_paths(nested["block"], f"{prefix}{name}.")


def list_needed_paths() -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each type of the tables, with the attributes that Foretell reads from it."""
    for kind in tables.DATA_TYPES | tables.ROUTINE_TYPES:
        yield kind, ()
    for kind, name in tables.UNIQUE_NAMES.items():
        yield kind, (name.attribute, *name.scopes)
    for kind in tables.SNAPSHOT_TYPES:
        yield kind, (tables.FINAL_SNAPSHOT, tables.SKIP_FINAL_SNAPSHOT)
    yield from tables.COPY_MARKERS.items()


def test_each_type_has_its_attributes(attributes: Attributes) -> None:
    missing = []
    for kind, paths in list_needed_paths():
        if kind not in attributes:
            missing.append(kind)
        else:
            missing += [f"{kind}.{path}" for path in paths if path not in attributes[kind]]
    assert missing == []


@pytest.mark.parametrize("table", [tables.PROTECTIONS, tables.RETENTIONS])
def test_some_resource_can_have_each_listed_value(
    attributes: Attributes, table: Mapping[str, tuple[object, ...]]
) -> None:
    impossible = []
    for path, values in table.items():
        types = [paths[path] for kind, paths in attributes.items() if path in paths]
        for value in values:
            expected = "bool" if isinstance(value, bool) else "string"
            if not any(item in (expected, ["list", expected], ["set", expected]) for item in types):
                impossible.append((path, value))
    assert impossible == []


def test_no_kind_of_deletion_protection_is_missing(attributes: Attributes) -> None:
    resources = [paths for kind, paths in attributes.items() if not kind.startswith("data.")]
    names = {path for paths in resources for path in paths if "." not in path}
    protections = {name for name in names if "delet" in name and "protect" in name}
    assert protections - tables.PROTECTIONS.keys() == {"deletion_protection_reason"}
