"""Reduce an unchanged CRD to the branches of its schema that a dry run's objects can reach.

The API server needs seconds to install a CRD that embeds a pod template, although an object sets
few of its fields. A property matters only if an object has it, or if it's required or has a
default. A CEL rule or a combinator can refer to any property below it, so all of those stay.

    schema    spec: {required: [size], properties: {size, image, podTemplate}}
    object    spec: {image: web}
    reduced   spec: {required: [size], properties: {size, image}}
"""

from collections.abc import Iterable, Sequence
from typing import Any

from foretell.frozen import replace
from foretell.kubernetes.findings.validation.dry_run import DryRunStep
from foretell.kubernetes.objects.identity import CRD, KubeObject, read_crd_scopes, read_group_kind
from foretell.text.nested import get_map, get_maps

_REFER_TO_ALL_BELOW = frozenset({"x-kubernetes-validations", "allOf", "anyOf", "oneOf", "not"})


def reduce_crds(steps: Sequence[DryRunStep]) -> tuple[DryRunStep, ...]:
    """Return the steps, with each CRD reduced that is only stored because others need it."""
    objects = [value for step in steps for value in (step.before, step.after) if value]

    def reduce(step: DryRunStep) -> DryRunStep:
        crd = step.before
        if not crd or step.after or step.is_deletion or read_group_kind(crd) != CRD:
            return step
        kinds = read_crd_scopes([crd])
        instances = [value for value in objects if read_group_kind(value) in kinds]
        return replace(step, before=reduce_crd(crd, instances))

    return tuple(map(reduce, steps))


def reduce_crd(crd: KubeObject, objects: Sequence[KubeObject]) -> KubeObject:
    """Return a CRD with which the server gives these objects the same responses.

    An object is stored in another version than its own, so all versions keep the same branches.
    """
    versions = get_maps(crd, "spec", "versions")
    schemas = [get_map(version, "schema", "openAPIV3Schema") for version in versions]
    # The server refuses a selectable field that the schema lacks.
    if not (versions and all(schemas)) or any("selectableFields" in one for one in versions):
        return crd

    reduced = [
        {**version, "schema": {"openAPIV3Schema": _reduce(schema, objects, schemas)}}
        for version, schema in zip(versions, schemas, strict=True)
    ]
    return crd | {"spec": crd["spec"] | {"versions": reduced}}


def _reduce(schema: Any, values: Sequence[Any], in_all_versions: Sequence[Any]) -> Any:
    """Reduce a schema to its `values`. `in_all_versions` has each schema of the same field."""
    if not isinstance(schema, dict) or not _REFER_TO_ALL_BELOW.isdisjoint(schema):
        return schema

    defaults = (other["default"] for other in _select_maps(in_all_versions) if "default" in other)
    values = [*values, *defaults]
    maps = _select_maps(values)
    below = {
        "items": [item for value in values if isinstance(value, list) for item in value],
        "additionalProperties": [item for value in maps for item in value.values()],
    }

    reduced = dict(schema)
    for keyword in below.keys() & schema.keys():
        others = [get_map(other, keyword) for other in in_all_versions]
        reduced[keyword] = _reduce(schema[keyword], below[keyword], others)
    if get_map(schema, "properties"):
        reduced["properties"] = _reduce_properties(schema, maps, in_all_versions)
    return reduced


def _reduce_properties(
    schema: KubeObject, maps: Sequence[KubeObject], in_all_versions: Sequence[Any]
) -> KubeObject:
    required = schema.get("required")
    kept: KubeObject = {}
    for name, child in schema["properties"].items():
        values = [value[name] for value in maps if name in value]
        others = [get_map(other, "properties", name) for other in in_all_versions]
        is_required = isinstance(required, list) and name in required
        has_default = any("default" in other for other in others)
        # The first one stays, because server-side apply accepts any field if there is none.
        if values or is_required or has_default or not kept:
            kept[name] = _reduce(child, values, others)
    return kept


def _select_maps(values: Iterable[Any]) -> list[KubeObject]:
    return [value for value in values if isinstance(value, dict)]
