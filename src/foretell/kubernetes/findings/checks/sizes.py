"""Checks for objects and Helm releases that a change pushes over a size limit.

Source: the Kubernetes docs, "ConfigMaps" and "Annotations".
"""

import json
import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from enum import IntEnum, auto
from typing import Literal

from foretell.kubernetes.findings.cluster import ApplyMethod, ClusterObject, RawFinding
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.finding import Check, Severity
from foretell.prose import ObjectKey, compose
from foretell.text.nested import get_map

_MAX_DATA_MIB = 1
_MAX_DATA_BYTES = _MAX_DATA_MIB * 1024**2
_MAX_ANNOTATION_KIB = 256
_RISKY_RELEASE_BYTES = _MAX_DATA_BYTES // 2
"""Only the manifests are measured. Helm also stores the chart, which often doubles the size."""
_SMALL_RELEASE_BYTES = _MAX_DATA_BYTES // 4
"""Manifests up to this size stay below both limits even without compression."""


class _ReleaseSize(IntEnum):
    SAFE = auto()
    RISKY = auto()
    TOO_LARGE = auto()


def check_data_size(cluster: Transition) -> Iterator[RawFinding]:
    """Find ConfigMaps and Secrets that grow beyond 1 MiB.

    Example: a file in a ConfigMap grows from 280 kB to 1.1 MB. The API server refuses the update.
    """
    for old, new in cluster.list_written():
        if new.identity.group_kind not in (("", "ConfigMap"), ("", "Secret")):
            continue
        old_size = _measure_data(old) if old else 0
        if old_size <= _MAX_DATA_BYTES < _measure_data(new):
            message = compose(t"{new} has more than {_MAX_DATA_MIB} MiB of data")
            yield new.report(Severity.FAILS, Check.TOO_LARGE, ("data",), message)


def _measure_data(config: ClusterObject) -> int:
    """Return the decoded size of the values in a ConfigMap or Secret."""
    size = 0
    for field in ("data", "binaryData"):
        is_base64 = config.identity.kind == "Secret" or field == "binaryData"
        for text in map(str, get_map(config.value, field).values()):
            if is_base64:
                size += len(text.rstrip("=")) * 3 // 4  # 4 characters encode 3 bytes
            else:
                size += len(text.encode(errors="replace"))
    return size


def check_annotation_size(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects that outgrow the annotation in which client-side apply keeps a copy of them.

    Example: a ConfigMap grows to 280 kB, and Argo CD applies it without `ServerSideApply=true`.
    The API server refuses it, because annotations are limited to 256 KiB.
    """
    for old, new in cluster.list_written():
        if _fits_in_annotation(new) or (old and not _fits_in_annotation(old)):
            continue
        if new.apply_method is ApplyMethod.OTHER:
            continue

        limit = f"{_MAX_ANNOTATION_KIB} KiB"
        message = compose(t"{new} is too large for the annotation of client-side apply ({limit})")
        severity = Severity.NOTE if new.apply_method is ApplyMethod.UNKNOWN else Severity.FAILS
        yield new.report(severity, Check.TOO_LARGE, ("metadata", "annotations"), message)


def _fits_in_annotation(resource: ClusterObject) -> bool:
    return len(_encode(resource.value)) <= _MAX_ANNOTATION_KIB * 1024


def check_release_size(cluster: Transition) -> Iterator[RawFinding]:
    """Find Helm releases that outgrow the Secret in which Helm stores them.

    Example: a chart gets a fourth ConfigMap with 210 kB of incompressible data. Each is valid, but
    the encoded release exceeds 1 MiB, so the upgrade fails.
    """
    for objects in _group_by_helm_release(cluster.declared):
        changed = next(filter(cluster.is_changed, objects), None)
        if changed is None:
            continue
        size = _classify_release(objects)
        if size is _ReleaseSize.SAFE:
            continue
        old_objects = filter(None, (cluster.base.objects.get(new.identity) for new in objects))
        if _classify_release(old_objects) >= size:
            continue  # pre-existing

        is_known_release = changed.release is not None
        is_certain = is_known_release and size is _ReleaseSize.TOO_LARGE
        subject = "The Helm release" if is_known_release else "A Helm release"
        verb = "exceeds" if is_certain else "may exceed"
        message = compose(
            t"{subject} with {changed} {verb} the {_MAX_DATA_MIB} MiB that Helm can store"
        )
        severity = Severity.FAILS if is_certain else Severity.NOTE
        yield changed.report(severity, Check.TOO_LARGE, (), message)


def _group_by_helm_release(objects: Iterable[ClusterObject]) -> Iterable[list[ClusterObject]]:
    """Group objects by their deployer, such as a HelmRelease. Unknown ones form one group."""
    groups = defaultdict[ObjectKey | Literal["unknown"] | None, list[ClusterObject]](list)
    for resource in objects:
        if resource.application is None:
            continue  # rendered only as context for the checks
        if resource.identity.kind == "CustomResourceDefinition":
            continue  # it may be in a subchart, and then isn't necessarily stored

        release = resource.release
        if release is None:
            groups["unknown"].append(resource)
        elif release.deployer_rules.runs_helm:
            groups[release.deployer].append(resource)
    return groups.values()


def _classify_release(objects: Iterable[ClusterObject]) -> _ReleaseSize:
    """Estimate the stored size of manifests: compressed JSON, in base64.

    Approximates `encodeRelease` in pkg/storage/driver/util.go (Helm 3.19.0 and 4.2.0).
    """
    content = b"".join(_encode(resource.value) for resource in objects)
    if len(content) <= _SMALL_RELEASE_BYTES:
        return _ReleaseSize.SAFE

    compressed = zlib.compress(content, zlib.Z_BEST_COMPRESSION)
    stored_bytes = len(compressed) * 4 // 3  # 4 characters encode 3 bytes
    if stored_bytes > _MAX_DATA_BYTES:
        return _ReleaseSize.TOO_LARGE
    return _ReleaseSize.RISKY if stored_bytes > _RISKY_RELEASE_BYTES else _ReleaseSize.SAFE


def _encode(value: KubeObject) -> bytes:
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False, default=str)
    return text.encode(errors="replace")
