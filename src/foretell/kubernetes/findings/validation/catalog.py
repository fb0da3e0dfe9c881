"""Build substitutes for missing CRDs from a catalog of JSON schemas.

If a repository has a Certificate but not cert-manager's CRDs, the private API server can't validate
it. `FORETELL_CRD_SCHEMAS` can name a catalog in kubeconform's format, whose schemas were extracted
from CRDs. This module converts them back.
"""

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from foretell.errors import InvalidRequest
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.custom_kinds import needs_crd
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.dry_run import make_object
from foretell.kubernetes.objects.identity import CRD, KubeObject, read_crd_scopes
from foretell.text.exact_json import parse_json_container
from foretell.text.nested import get_map, get_maps

_INT_OR_STRING = "x-kubernetes-int-or-string"


class ObjectType(NamedTuple):
    """The key of a schema in the catalog."""

    api_version: str
    kind: str


def list_types_without_crd(cluster_input: ClusterInput) -> set[ObjectType]:
    """Return the types of the changed custom resources that no known CRD defines."""
    cluster = Transition(cluster_input)
    defined = read_crd_scopes(crd.value for crd in cluster.head.list_kind(CRD))
    return {
        ObjectType(new.value["apiVersion"], new.identity.kind)
        for _, new in cluster.list_written()
        if needs_crd(new.identity.group_kind) and new.identity.group_kind not in defined
    }


def make_crds(schemas: Mapping[ObjectType, bytes]) -> list[KubeObject]:
    """Return a CRD for each non-empty schema. Raises InvalidRequest if one is malformed.

    Each CRD has a single version, so a kind that is used with several API versions gets none.
    """
    version_counts = Counter(object_type.kind for object_type in schemas)
    return [
        _make_crd(api_version, kind, content)
        for (api_version, kind), content in schemas.items()
        if content and version_counts[kind] == 1
    ]


def _make_crd(api_version: str, kind: str, content: bytes) -> KubeObject:
    schema = parse_json_container(content.decode(errors="replace"))
    if not isinstance(schema, dict):
        raise InvalidRequest(f"the schema of {kind} isn't a JSON object")
    root = _make_structural(schema | {"type": "object"})
    # The server validates `metadata` itself, and refuses a CRD that describes it in full.
    root["properties"] = get_map(root, "properties") | {"metadata": {"type": "object"}}

    group, _, version = api_version.rpartition("/")
    plural = f"{kind.lower()}s"
    spec = {
        "group": group,
        "scope": "Namespaced",  # the real scope is unknown, but any object fits in a namespace
        "names": {"kind": kind, "plural": plural},
        "versions": [
            {"name": version, "served": True, "storage": True, "schema": {"openAPIV3Schema": root}}
        ],
    }
    # Groups such as `gateway.networking.k8s.io` require this annotation.
    metadata = {"annotations": {"api-approved.kubernetes.io": "unapproved"}}
    return make_object(
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        f"{plural}.{group}",
        metadata=metadata,
        spec=spec,
    )


def _make_structural(schema: KubeObject) -> KubeObject:
    """Convert a JSON schema to the restricted, "structural" form that a CRD requires.

    >>> _make_structural({"oneOf": [{"type": "string"}, {"type": "integer"}]})
    {'x-kubernetes-int-or-string': True}
    """
    schema = {key: value for key, value in schema.items() if not key.startswith("$")}
    if [option.get("type") for option in get_maps(schema, "oneOf")] == ["string", "integer"]:
        return {_INT_OR_STRING: True}
    if isinstance(schema.get("additionalProperties"), bool):
        del schema["additionalProperties"]  # a CRD allows only the listed fields anyway

    # A bare `type: object` allows any field in a JSON schema, but none in a CRD.
    is_described = schema.keys() & {"properties", "additionalProperties", _INT_OR_STRING}
    if schema.get("type") in ("object", None) and not is_described:
        schema["x-kubernetes-preserve-unknown-fields"] = True

    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            schema[key] = _make_structural(schema[key])
    if properties := get_map(schema, "properties"):
        schema["properties"] = {
            key: _make_structural(get_map(properties, key)) for key in properties
        }
    return schema
