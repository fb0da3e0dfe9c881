"""Build *markers*: objects that show when the API server's admission has seen earlier writes.

Admission reads namespaces, quotas, policies and CRDs from caches that lag behind the storage, so a
pod can slip past a quota that was just written. But each cache gets its changes in order. After the
real quotas, `session.py` therefore writes a marker quota with a unique limit, such as 70001. It
then *probes* with an oversized claim, until the refusal quotes `requests.storage=70001`.
"""

from foretell.frozen import Frozen
from foretell.kubernetes.findings.validation.dry_run import (
    DEFAULT_CLASS_ANNOTATION,
    LIMIT_RANGE,
    POLICY_GROUP,
    QUOTA,
    STORAGE_CLASS,
    make_object,
)
from foretell.kubernetes.findings.validation.harmless import POD_SECURITY_LABEL
from foretell.kubernetes.objects.identity import CRD, NAMESPACE, GroupKind, KubeObject

_HUGE_CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Ei"}}}
_COUNTDOWN_START = 10**15


class Marker(Frozen):
    """After `objects` are applied, the response to a dry run of `probe` soon contains `text`."""

    objects: tuple[KubeObject, ...]
    probe: KubeObject
    text: str


def make_marker(kind: GroupKind, prefix: str, number: int) -> Marker:
    """Return the marker for a kind that admission caches. Policies and bindings share one.

    Args:
        prefix: A random name, so that no manifest can interfere with the marker.
        number: Higher than that of each earlier marker on this server.
    """
    _, kind_name = kind
    name = f"{prefix}-{kind_name.lower()}"
    token = f"{number}0001"  # the server would print a round quantity such as 1000 as `1k`
    namespace = make_object("v1", "Namespace", name)
    metadata = {"namespace": name}
    claim = make_object("v1", "PersistentVolumeClaim", name, metadata=metadata, spec=_HUGE_CLAIM)

    if kind == NAMESPACE:
        # Pod Security refuses a pod without a `securityContext`, and quotes the enforced version.
        labels = {POD_SECURITY_LABEL: "restricted", f"{POD_SECURITY_LABEL}-version": f"v1.{token}"}
        namespace["metadata"]["labels"] = labels
        spec: KubeObject = {"containers": [{"name": "main", "image": "main"}]}
        pod = make_object("v1", "Pod", name, metadata=metadata, spec=spec)
        return Marker((namespace,), probe=pod, text=f"restricted:v1.{token}")

    if kind == LIMIT_RANGE:
        # The refusal is "maximum storage usage per PersistentVolumeClaim is 70001, but ...".
        spec = {"limits": [{"type": "PersistentVolumeClaim", "max": {"storage": token}}]}
        limits = make_object("v1", "LimitRange", name, metadata=metadata, spec=spec)
        return Marker((namespace, limits), probe=claim, text=f"is {token},")

    if kind == QUOTA:
        spec = {"hard": {"requests.storage": token}}
        quota = make_object("v1", "ResourceQuota", name, metadata=metadata, spec=spec)
        return Marker((namespace, quota), probe=claim, text=f"requests.storage={token}")

    if kind == STORAGE_CLASS:
        # The claim gets the newest default class. Within one second, the first name wins, so names
        # count down. See `GetDefaultClass` in pkg/volume/util/storageclass.go (Kubernetes 1.34.3).
        class_name = f"0-{_COUNTDOWN_START - number}"
        default = {"annotations": {DEFAULT_CLASS_ANNOTATION: "true"}}
        storage_class = make_object(
            "storage.k8s.io/v1", "StorageClass", class_name, metadata=default, provisioner=prefix
        )
        return Marker((namespace, storage_class), probe=claim, text=class_name)

    return _make_crd_marker(prefix, token) if kind == CRD else _make_policy_marker(prefix, token)


def _make_crd_marker(prefix: str, token: str) -> Marker:
    """Return a CRD with a unique default value, which the server fills into the probe."""
    default = f"{prefix}-{token}"
    group = f"{prefix}.invalid"
    schema = {"type": "object", "properties": {"spec": {"type": "string", "default": default}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"kind": "Marker", "plural": "markers"}
    spec = {"group": group, "scope": "Cluster", "names": names, "versions": [version]}
    crd = make_object(
        "apiextensions.k8s.io/v1", "CustomResourceDefinition", f"markers.{group}", spec=spec
    )
    return Marker((crd,), make_object(f"{group}/v1", "Marker", prefix), default)


def _make_policy_marker(prefix: str, token: str) -> Marker:
    """Return a policy that only warns. A warning is returned even if another policy denies."""
    version = f"{POLICY_GROUP}/v1"
    labels = {prefix: token}
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["namespaces"]}
    policy = {
        "matchConstraints": {"resourceRules": [rule | {"operations": ["*"]}]},
        "validations": [{"expression": "false", "message": f"{prefix}-{token}"}],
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
    return Marker(objects, probe, f"{prefix}-{token}")
