"""Turn the JSON schemas of a catalog back into CRDs, so that the API server can use them."""

from collections.abc import Mapping

from foretell.errors import InvalidRequest
from foretell.kubernetes.diff.identity import CRD, KubeObject, read_crd_scopes
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.operators import needs_crd
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.markers import make_object
from foretell.text.exact_json import parse_json_container
from foretell.text.nested import get_map, get_maps

ObjectType = tuple[str, str]
"""An API version and a kind."""
_INT_OR_STRING = "x-kubernetes-int-or-string"


def list_types_without_crd(cluster_input: ClusterInput) -> set[ObjectType]:
    """Return the types of the changed custom resources that no known CRD defines."""
    cluster = Transition(cluster_input)
    defined = read_crd_scopes(crd.value for crd in cluster.after.list_kind(CRD))
    return {
        (item.value["apiVersion"], item.identity.kind)
        for _, item in cluster.list_written()
        if needs_crd(item.identity.group_kind) and item.identity.group_kind not in defined
    }


def make_crds(schemas: Mapping[ObjectType, bytes]) -> list[KubeObject]:
    """Return a CRD for each kind that has a schema. Raises InvalidRequest.

    A kind whose objects have several versions gets none.
    """
    kinds = [kind for _, kind in schemas]
    return [_make_crd(*x, text) for x, text in schemas.items() if text and kinds.count(x[1]) == 1]


def _make_crd(api_version: str, kind: str, content: bytes) -> KubeObject:
    if not isinstance(schema := parse_json_container(content.decode(errors="replace")), dict):
        raise InvalidRequest(f"the schema of {kind} isn't a JSON object")
    root = _make_structural(schema | {"type": "object"})
    root["properties"] = get_map(root, "properties") | {"metadata": {"type": "object"}}
    (group, _, name), plural = api_version.rpartition("/"), f"{kind.lower()}s"
    version = {"name": name, "served": True, "storage": True, "schema": {"openAPIV3Schema": root}}
    # A schema doesn't have the scope. Any object can be stored in some namespace.
    names = {"kind": kind, "plural": plural}
    spec = {"group": group, "scope": "Namespaced", "names": names, "versions": [version]}
    metadata = {"annotations": {"api-approved.kubernetes.io": "unapproved"}}
    return make_object(f"{CRD[0]}/v1", CRD[1], f"{plural}.{group}", metadata=metadata, spec=spec)


def _make_structural(schema: KubeObject) -> KubeObject:
    """Undo what kubeconform's `openapi2jsonschema` does. Source: Kubernetes' docs on CRDs."""
    schema = {key: value for key, value in schema.items() if not key.startswith("$")}
    if [item.get("type") for item in get_maps(schema, "oneOf")] == ["string", "integer"]:
        return {_INT_OR_STRING: True}
    if isinstance(schema.get("additionalProperties"), bool):
        del schema["additionalProperties"]  # Kubernetes knows only the listed fields anyway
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
