"""Build the objects that controllers create for a workload, as a webhook gets them.

Policies read the parts that no manifest has. For example, one forbids pods without an owner, and an
exception names the pods `web-*-*`. ReplicaSets are left out, because Kyverno ignores them by
default.
"""

from collections.abc import Iterator

from foretell.kubernetes.findings.checks.permissions import find_account
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState
from foretell.kubernetes.findings.validation.dry_run import make_object
from foretell.kubernetes.findings.validation.stand_ins import make_pod
from foretell.kubernetes.objects.identity import KubeObject
from foretell.text.nested import get_map, get_maps

_TOKEN_VOLUME = {
    "name": "kube-api-access-x7k2p",
    "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]},
}
_TOKEN_MOUNT = {
    "name": _TOKEN_VOLUME["name"],
    "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount",
    "readOnly": True,
}
_TOLERATIONS = [
    {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300}
    for key in ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
]


def list_children(
    workload: ClusterObject, state: ClusterState, *, is_new: bool
) -> Iterator[ClusterObject]:
    """Yield a CronJob's Job or a new StatefulSet's claims, and then a pod."""
    kind, namespace, name = workload.address
    owner = make_object(workload.value["apiVersion"], kind, name, metadata={"namespace": namespace})
    pod = make_pod(workload.value | owner)
    if pod is None:
        return

    spec = get_map(workload.value, "spec")
    if kind in ("Deployment", "Rollout"):
        owner = _make_child("apps/v1/ReplicaSet", f"{name}-5d9c7b6f48", owner, template={})
    elif kind == "CronJob":
        owner = _make_child("batch/v1/Job", f"{name}-29000000", owner, get_map(spec, "jobTemplate"))
        yield ClusterObject.read(owner)
    else:
        # `make_pod` has put a new volume for each template at the start of the list.
        templates = get_maps(spec, "volumeClaimTemplates")
        for template, volume in zip(templates, pod["spec"]["volumes"], strict=False):
            claim_name = f"{volume['name']}-{name}-0"
            volume["persistentVolumeClaim"] = {"claimName": claim_name}
            claim = _make_child("v1/PersistentVolumeClaim", claim_name, owner, template)
            labels = get_map(template, "metadata", "labels")
            claim["metadata"]["labels"] = labels | get_map(spec, "selector", "matchLabels")
            if is_new:
                yield ClusterObject.read(claim)

    prefix = f"{owner['metadata']['name']}-"
    pod["metadata"]["generateName"] = prefix
    pod["spec"] = _apply_admission_plugins(pod["spec"], state.find(find_account(workload)))
    pod_name = prefix + ("0" if kind == "StatefulSet" else "x7k2p")
    yield ClusterObject.read(_make_child("v1/Pod", pod_name, owner, pod))


def _make_child(type_: str, name: str, owner: KubeObject, template: KubeObject) -> KubeObject:
    api_version, _, kind = type_.rpartition("/")
    reference = {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owner["metadata"]["name"],
        "controller": True,
    }
    metadata = get_map(template, "metadata") | {
        "name": name,
        "namespace": owner["metadata"]["namespace"],
        "ownerReferences": [reference],
    }
    return make_object(api_version, kind, name, metadata=metadata, spec=get_map(template, "spec"))


def _apply_admission_plugins(spec: KubeObject, account: ClusterObject | None) -> KubeObject:
    """Return a pod's spec after the plugins DefaultTolerationSeconds and ServiceAccount."""
    tolerations = get_maps(spec, "tolerations")
    evicting = (entry for entry in tolerations if entry.get("effect") in ("NoExecute", None))
    keys = [entry.get("key") for entry in evicting]
    if all(keys):  # a toleration without a key covers all taints
        tolerations += (entry for entry in _TOLERATIONS if entry["key"] not in keys)
    spec = spec | {"tolerations": tolerations}

    settings = (account.value if account else {}) | spec
    if settings.get("automountServiceAccountToken") is False:
        return spec

    spec["volumes"] = [*get_maps(spec, "volumes"), _TOKEN_VOLUME]
    for key in ("containers", "initContainers"):
        spec[key] = [
            container | {"volumeMounts": [*get_maps(container, "volumeMounts"), _TOKEN_MOUNT]}
            for container in get_maps(spec, key)
        ]
    return spec
