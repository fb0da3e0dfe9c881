"""Markers show when the API server's admission has seen a change.

Admission reads namespaces, quotas, policies and CRDs from caches that follow the storage with a
delay. Each cache gets its changes in order. So after the objects of a kind, we write a marker of
that kind with a new number, and repeat a dry run until its response has that number.
"""

from dataclasses import dataclass
from typing import Any

from foretell.kubernetes.diff.identity import CRD, NAMESPACE, GroupKind, KubeObject
from foretell.kubernetes.findings.validation.dry_run import (
    LIMIT_RANGE,
    POLICY_GROUP,
    QUOTA,
    STORAGE_CLASS,
)

_CLAIM_SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Ei"}}}


@dataclass(frozen=True, slots=True)
class Marker:
    """After `objects` are applied, the response to a dry run of `probe` soon contains `text`."""

    objects: tuple[KubeObject, ...]
    probe: KubeObject
    text: str


def make_object(api_version: str, kind: str, name: str, **fields: Any) -> KubeObject:
    """Return an object. `metadata` in `fields` adds to the name."""
    metadata = {"name": name, **fields.pop("metadata", {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def make_marker(kind: GroupKind, prefix: str, number: int) -> Marker:
    """Return the marker for a kind that admission caches. Policies and bindings share one.

    Its names start with `prefix`, so that the objects of a dry run can't get in its way.
    """
    name = f"{prefix}-{kind[1].lower()}"
    text = f"{number}0001"  # as a quantity, it isn't shortened
    namespace, inside = make_object("v1", "Namespace", name), {"namespace": name}
    claim = make_object("v1", "PersistentVolumeClaim", name, metadata=inside, spec=_CLAIM_SPEC)
    if kind == NAMESPACE:
        label = "pod-security.kubernetes.io/enforce"
        namespace["metadata"]["labels"] = {label: "restricted", f"{label}-version": f"v1.{text}"}
        spec: KubeObject = {"containers": [{"name": "main", "image": "main"}]}
        pod = make_object("v1", "Pod", name, metadata=inside, spec=spec)
        return Marker((namespace,), pod, f"restricted:v1.{text}")
    if kind == LIMIT_RANGE:
        spec = {"limits": [{"type": "PersistentVolumeClaim", "max": {"storage": text}}]}
        limits = make_object("v1", "LimitRange", name, metadata=inside, spec=spec)
        return Marker((namespace, limits), claim, f"is {text},")
    if kind == QUOTA:
        spec = {"hard": {"requests.storage": text}}
        quota = make_object("v1", "ResourceQuota", name, metadata=inside, spec=spec)
        return Marker((namespace, quota), claim, f"requests.storage={text}")
    if kind == STORAGE_CLASS:
        # Of several default classes, the newest counts, and then the first by name.
        name = f"0-{10**15 - number}"
        default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        marker = make_object(f"{kind[0]}/v1", kind[1], name, metadata=default, provisioner=prefix)
        return Marker((namespace, marker), claim, name)
    return _make_crd_marker(prefix, text) if kind == CRD else _make_policy_marker(prefix, text)


def _make_crd_marker(prefix: str, text: str) -> Marker:
    default, group = f"{prefix}-{text}", f"{prefix}.invalid"
    schema = {"type": "object", "properties": {"spec": {"type": "string", "default": default}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"kind": "Marker", "plural": "markers"}
    spec = {"group": group, "scope": "Cluster", "names": names, "versions": [version]}
    crd = make_object(f"{CRD[0]}/v1", CRD[1], f"markers.{group}", spec=spec)
    return Marker((crd,), make_object(f"{group}/v1", "Marker", prefix), default)


def _make_policy_marker(prefix: str, text: str) -> Marker:
    """Return a policy that only warns. A warning is returned even if another policy denies."""
    version, labels = f"{POLICY_GROUP}/v1", {prefix: text}
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["namespaces"]}
    policy = {
        "matchConstraints": {"resourceRules": [rule | {"operations": ["*"]}]},
        "validations": [{"expression": "false", "message": f"{prefix}-{text}"}],
    }
    binding = {
        "policyName": prefix,
        "validationActions": ["Warn"],
        "matchResources": {"objectSelector": {"matchLabels": labels}},
    }
    objects = (
        make_object(version, "ValidatingAdmissionPolicy", prefix, spec=policy),
        make_object(version, "ValidatingAdmissionPolicyBinding", prefix, spec=binding),
    )
    probe = make_object("v1", "Namespace", prefix, metadata={"labels": labels})
    return Marker(objects, probe, f"{prefix}-{text}")
