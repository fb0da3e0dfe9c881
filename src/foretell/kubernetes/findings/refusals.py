"""Checks for changes that the API server or the deployer refuses.

Sources: the Kubernetes docs, "Deprecated API Migration Guide", "ConfigMaps" and "Annotations", and
`encodeRelease` in Helm's pkg/storage/driver/util.go.
"""

import json
import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from foretell.kubernetes.diff.identity import CRD, GroupKind, read_crd_scopes
from foretell.kubernetes.diff.releases import DeployTool
from foretell.kubernetes.findings.cluster import ClusterObject, RawFinding, Transition
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.findings.references import is_typo
from foretell.model.finding import Check, Severity
from foretell.text.nested import FieldPath, get_at, get_dotted, get_field, get_map, get_maps
from foretell.text.versions import read_minor_version

_MAX_DATA_BYTES = 1024**2
_MAX_ANNOTATION_BYTES = 256 * 1024
ASSIGNED_FIELDS = ("spec.clusterIP", "spec.healthCheck", "spec.volumeName", "spec.storageClass")
"""The cluster fills these fields in if a manifest doesn't set them."""
_PRIORITY_CLASS = ("scheduling.k8s.io", "PriorityClass")
DEFAULT_MARKS: Mapping[GroupKind, FieldPath] = {
    _PRIORITY_CLASS: ("globalDefault",),
    **{
        (group, kind): ("metadata", "annotations", f"{kind.lower()}.kubernetes.io/is-default-class")
        for group, kind in (
            ("storage.k8s.io", "StorageClass"),
            ("networking.k8s.io", "IngressClass"),
        )
    },
}
"""The field that makes a class the default of its kind."""
_FLOW_CONTROL = "FlowSchema PriorityLevelConfiguration"
_REMOVED_APIS = {
    (api_version, kind): minor
    for minor, api_version, kinds in (
        (16, "extensions/v1beta1", "Deployment DaemonSet ReplicaSet NetworkPolicy"),
        (16, "extensions/v1beta1", "PodSecurityPolicy"),
        (16, "apps/v1beta1", "Deployment StatefulSet"),
        (16, "apps/v1beta2", "Deployment StatefulSet DaemonSet ReplicaSet"),
        (22, "extensions/v1beta1", "Ingress"),
        (22, "networking.k8s.io/v1beta1", "Ingress IngressClass"),
        (22, "admissionregistration.k8s.io/v1beta1", "MutatingWebhookConfiguration"),
        (22, "admissionregistration.k8s.io/v1beta1", "ValidatingWebhookConfiguration"),
        (22, "apiextensions.k8s.io/v1beta1", "CustomResourceDefinition"),
        (22, "apiregistration.k8s.io/v1beta1", "APIService"),
        (22, "certificates.k8s.io/v1beta1", "CertificateSigningRequest"),
        (22, "coordination.k8s.io/v1beta1", "Lease"),
        (22, "rbac.authorization.k8s.io/v1beta1", "Role RoleBinding"),
        (22, "rbac.authorization.k8s.io/v1beta1", "ClusterRole ClusterRoleBinding"),
        (22, "scheduling.k8s.io/v1beta1", "PriorityClass"),
        (22, "storage.k8s.io/v1beta1", "CSIDriver CSINode StorageClass VolumeAttachment"),
        (25, "batch/v1beta1", "CronJob"),
        (25, "discovery.k8s.io/v1beta1", "EndpointSlice"),
        (25, "autoscaling/v2beta1", "HorizontalPodAutoscaler"),
        (25, "policy/v1beta1", "PodDisruptionBudget PodSecurityPolicy"),
        (25, "node.k8s.io/v1beta1", "RuntimeClass"),
        (26, "autoscaling/v2beta2", "HorizontalPodAutoscaler"),
        (26, "flowcontrol.apiserver.k8s.io/v1beta1", _FLOW_CONTROL),
        (27, "storage.k8s.io/v1beta1", "CSIStorageCapacity"),
        (29, "flowcontrol.apiserver.k8s.io/v1beta2", _FLOW_CONTROL),
        (32, "flowcontrol.apiserver.k8s.io/v1beta3", _FLOW_CONTROL),
    )
    for kind in kinds.split()
}
"""The first minor version of Kubernetes that doesn't serve each API."""


def check_immutable_fields(cluster: Transition) -> Iterator[RawFinding]:
    """Find updates of immutable fields, unless the deployer recreates the object."""
    for old, item, facts in cluster.updates:
        if not facts.is_refused or item.is_hook or asks_for_recreation(item):
            continue
        for path in facts.immutable_fields:
            message = f"{item}: `{path}` is immutable"
            if diagnostic := _find_diagnostic(old, item, path):
                message += f". The update fails {diagnostic}"
            severity = Severity.NOTE if diagnostic else Severity.FAILS
            yield item.report(severity, Check.IMMUTABLE_FIELD, tuple(path.split(".")), message)


def check_removed_apis(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects that start to use an API which Kubernetes has removed."""
    minor = read_minor_version(cluster.input.kube_version)
    known = {_read_type(item) for item in cluster.before.objects.values()}
    for item in (change.after for change in cluster.changes if change.after):
        removal = _REMOVED_APIS.get(_read_type(item))
        if removal is None or (minor and minor < removal):
            continue
        old = cluster.before.objects.get(item.identity)
        if old is None or _read_type(old) != _read_type(item):
            # If the cluster's version is unknown, other objects with this API show that it's old.
            is_certain = minor is not None or _read_type(item) not in known
            api_version = item.value["apiVersion"]
            message = f"{item} uses `{api_version}`, which Kubernetes 1.{removal} has removed"
            severity = Severity.FAILS if is_certain else Severity.NOTE
            yield item.report(severity, Check.REMOVED_API, ("apiVersion",), message)


def check_crd_versions(cluster: Transition) -> Iterator[RawFinding]:
    """Find custom resources whose version a changed CRD stops serving."""
    for old, crd, _ in cluster.updates:
        if crd.identity.kind != "CustomResourceDefinition":
            continue
        dropped = _list_served_types(old) - _list_served_types(crd)
        for item in cluster.after.objects.values() if dropped else ():
            if _read_type(item) in dropped:
                message = f"{item} uses `{item.value['apiVersion']}`, which {crd} no longer serves"
                yield item.report(Severity.FAILS, Check.REMOVED_API, ("apiVersion",), message, crd)


def check_misspelled_kinds(cluster: Transition) -> Iterator[RawFinding]:
    """Find the first use of a custom kind that is almost a known one of its API group.

    Some real kinds are that similar, such as Route and Router, so `fails` needs more evidence.
    """
    known = {item.identity.group_kind for item in cluster.before.objects.values()}
    known |= read_crd_scopes(crd.value for crd in cluster.after.list_kind(CRD)).keys()
    for item in (item for item in cluster.added if item.identity.group_kind not in known):
        group, kind = item.identity.group_kind
        if "." not in group or (group.endswith(".k8s.io") and not group.startswith("gateway.")):
            continue  # the API server knows all kinds of its own groups
        for meant in sorted(name for other, name in known if other == group):
            old = cluster.before.objects.get(item.identity._replace(kind=meant))
            is_replaced = old in cluster.removed and old.value | {"kind": kind} == item.value
            is_same_word = kind.lower() == meant.lower()
            if is_same_word or is_typo(kind, meant):
                severity = Severity.FAILS if is_same_word or is_replaced else Severity.NOTE
                message = f"{item}: no known CRD defines `{kind}`. Did you mean `{meant}`?"
                yield item.report(severity, Check.UNKNOWN_KIND, ("kind",), message)


def check_default_classes(cluster: Transition) -> Iterator[RawFinding]:
    """Find a second default class. Kubernetes refuses that only for a PriorityClass."""
    for kind, path in DEFAULT_MARKS.items():
        before, after = (
            [item for item in side.list_kind(kind) if get_at(item.value, path) in (True, "true")]
            for side in (cluster.before, cluster.after)
        )
        if len(before) < 2 <= len(after):
            other, *_, item = sorted(after, key=lambda item: item not in before)
            severity = Severity.FAILS if kind == _PRIORITY_CLASS else Severity.NOTE
            effect = "only one can be" if kind == _PRIORITY_CLASS else "the newer one wins"
            message = f"{item} and {other} are both the default, and {effect}"
            yield item.report(severity, Check.SEVERAL_DEFAULTS, path, message)


def check_data_size(cluster: Transition) -> Iterator[RawFinding]:
    """Find ConfigMaps and Secrets that grow beyond 1 MiB."""
    for change in cluster.changes:
        item = change.after
        if item and _measure_data(change.before) <= _MAX_DATA_BYTES < _measure_data(item):
            message = f"{item} has more than 1 MiB of data"
            yield item.report(Severity.FAILS, Check.TOO_LARGE, ("data",), message)


def check_annotation_size(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects that outgrow the annotation in which client-side apply keeps a copy."""
    for change in cluster.changes:
        item = change.after
        if item is None or len(_encode(item.value)) <= _MAX_ANNOTATION_BYTES:
            continue
        was_small = not change.before or len(_encode(change.before.value)) <= _MAX_ANNOTATION_BYTES
        if was_small and (is_client_side := item.is_applied_client_side) is not False:
            message = f"{item} is too large for the annotation of client-side apply (256 KiB)"
            severity = Severity.FAILS if is_client_side else Severity.NOTE
            yield item.report(severity, Check.TOO_LARGE, ("metadata", "annotations"), message)


def check_release_size(cluster: Transition) -> Iterator[RawFinding]:
    """Find Helm releases that outgrow the Secret in which Helm stores them.

    That Secret also has the chart's files, which often double the size of the manifests.
    """
    releases = defaultdict[str | None, list[ClusterObject]](list)
    for item in cluster.declared:
        release = item.release
        is_stored = item.identity.kind != "CustomResourceDefinition"  # it may be in a subchart
        if item.application and is_stored and (release is None or release.deployer_rules.runs_helm):
            releases[release.deployer if release else None].append(item)
    for deployer, items in releases.items():
        changed = next(filter(cluster.is_changed, items), None)
        size = _measure_release(items) if changed else 0
        if changed is None or size <= _MAX_DATA_BYTES // 2:
            continue
        is_certain = size > _MAX_DATA_BYTES and deployer is not None
        limit = _MAX_DATA_BYTES if size > _MAX_DATA_BYTES else _MAX_DATA_BYTES // 2
        old_items = filter(None, (cluster.before.objects.get(item.identity) for item in items))
        if _measure_release(old_items) <= limit:
            subject = "A Helm release" if deployer is None else "The Helm release"
            verb = "exceeds" if is_certain else "may exceed"
            message = f"{subject} with {changed} {verb} the 1 MiB that Helm can store"
            severity = Severity.FAILS if is_certain else Severity.NOTE
            yield changed.report(severity, Check.TOO_LARGE, (), message)


def asks_for_recreation(item: ClusterObject) -> bool:
    """Return whether an annotation makes some tool recreate an object whose deployer is unknown."""
    if item.release and item.release.deployer_rules.tool not in (
        DeployTool.APPLY,
        DeployTool.UNKNOWN,
    ):
        return False  # the change's effect accounts for it
    options = str(item.annotations.get("argocd.argoproj.io/sync-options"))
    is_forced = str(item.annotations.get("kustomize.toolkit.fluxcd.io/force")).lower() == "enabled"
    return is_forced or "Force=true" in options


def _find_diagnostic(old: ClusterObject, item: ClusterObject, path: str) -> str:
    """Return the condition under which the update fails, or "" if it always does."""
    before, after = get_dotted(old.value, path), get_dotted(item.value, path)
    if get_field(old.value, "spec", "ttlSecondsAfterFinished") is not None:
        return "if the Job still exists"
    if path.startswith(ASSIGNED_FIELDS) and None in (before, after) and after != "None":
        return "if the cluster has another value"
    is_text = isinstance(before, str) and isinstance(after, str)
    return "if the real values differ" if is_text and is_unresolved([before, after]) else ""


def _read_type(item: ClusterObject) -> tuple[str, str]:
    return item.value["apiVersion"], item.identity.kind


def _list_served_types(crd: ClusterObject) -> set[tuple[str, str]]:
    spec = get_map(crd.value, "spec")
    return {
        (f"{spec.get('group')}/{version.get('name')}", str(get_field(spec, "names", "kind")))
        for version in get_maps(spec, "versions")
        if version.get("served")
    }


def _measure_data(item: ClusterObject | None) -> int:
    if item is None or item.identity.group_kind not in (("", "ConfigMap"), ("", "Secret")):
        return 0
    is_secret = item.identity.kind == "Secret"
    return sum(
        len(str(text).rstrip("=")) * 3 // 4
        if is_secret or key == "binaryData"
        else len(str(text).encode(errors="replace"))
        for key in ("data", "binaryData")
        for text in get_map(item.value, key).values()
    )


def _measure_release(items: Iterable[ClusterObject]) -> int:
    """Return the size of the manifests, compressed and in base64. 0 stands for a small one."""
    content = b"".join(_encode(item.value) for item in items)
    return len(zlib.compress(content, 9)) * 4 // 3 if len(content) > _MAX_DATA_BYTES // 4 else 0


def _encode(value: Any) -> bytes:
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False, default=str)
    return text.encode(errors="replace")
