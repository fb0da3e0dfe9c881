"""Reduce objects that were read from a cluster to the fields that came from a manifest.

The API server and controllers add status and defaults, such as `dnsPolicy: ClusterFirst`. No
manifest has these, so a plain diff would show them as removed. But keeping only the fields of the
new manifest would hide the fields that the change really removes.

So a live field is kept if one of these *templates* has it, whatever its value there:

- the desired manifest
- kubectl's last-applied-configuration annotation
- an entry of `metadata.managedFields` that was written by a deployment tool

That leaves the differences which no deployment would remove: the labels with which a tool marks its
objects, the defaults that Helm 3 becomes the manager of, and other spellings such as `1024Mi`.
"""

import json
from collections.abc import Iterator, Sequence
from typing import Any

from foretell.kubernetes.diff.minor_changes import classify_minor_changes, has_no_effect
from foretell.kubernetes.objects.defaults import align_defaults, get_defaults
from foretell.kubernetes.objects.identity import (
    CRD,
    GroupKind,
    KubeObject,
    Objects,
    summarize_titles,
)
from foretell.kubernetes.objects.managed_fields import OWNED_AS_WHOLE, FieldManager, read_managers
from foretell.kubernetes.objects.normalize import remove_empty_metadata
from foretell.kubernetes.objects.quantities import normalize_quantities
from foretell.kubernetes.objects.secret_values import normalize_secret
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import find_differences, get_at, get_map, get_maps, replace_at

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_SERVER_METADATA = (
    "creationTimestamp", "deletionGracePeriodSeconds", "deletionTimestamp", "generation",
    "managedFields", "resourceVersion", "selfLink", "uid",
)  # fmt: skip

_APPLYING_MANAGERS = (
    "helm", "kubectl", "argocd", "flux", "kustomize", "pulumi", "terraform", "hashicorp",
)  # fmt: skip
"""Name prefixes of field managers that apply manifests without server-side apply."""
_CLIENT_SIDE_MANAGERS = ("kubectl", "argocd")
"""Name prefixes of the field managers whose tools write the last-applied annotation.

This includes `kubectl-rollout`: the next apply keeps its fields, which aren't in the annotation."""
_HELM_RELEASE = "meta.helm.sh/release-name"
_MANAGED_BY = "app.kubernetes.io/managed-by"
_DEPLOYER_MARKS = {
    "annotations": (_HELM_RELEASE, "meta.helm.sh/release-namespace"),
    "labels": (
        *("helm.toolkit.fluxcd.io/name", "helm.toolkit.fluxcd.io/namespace"),
        *("kustomize.toolkit.fluxcd.io/name", "kustomize.toolkit.fluxcd.io/namespace"),
        "kubernetes.io/metadata.name",  # the server's, on a Namespace
    ),
}
_COUNTERS = ("deprecated.daemonset.template.generation", "deployment.kubernetes.io/revision")


def select_applied_objects(live: Objects, desired: Objects) -> Objects:
    """Return the live objects without the fields and objects that the cluster added."""
    crds = [crd for side in (live, desired) for key, crd in side.items() if key.group_kind == CRD]
    selected = {}
    for identity, value in live.items():
        if identity in desired:
            applied = _select_applied(value, desired[identity])
            selected[identity] = _align(applied, desired[identity], identity.group_kind, crds)
        elif not _has_controller(value):
            selected[identity] = _select_applied(value, None)
    return selected


def _align(
    live: KubeObject, desired: KubeObject, kind: GroupKind, crds: Sequence[KubeObject]
) -> KubeObject:
    """Make `live` equal to `desired` wherever applying that would change nothing."""
    live = align_defaults(_align_marks(live, desired), desired, get_defaults(kind, desired, crds))
    live = remove_empty_metadata(live)
    if has_no_effect(classify_minor_changes(kind, live, desired)):
        return desired

    normalized = (normalize_quantities(value, kind) for value in (live, desired))
    respelled = set(find_differences(live, desired)) - set(find_differences(*normalized))
    aligned: KubeObject = replace_at(live, {path: get_at(desired, path) for path in respelled})
    return aligned


def _align_marks(live: KubeObject, desired: KubeObject) -> KubeObject:
    """Give `live` the manifest's version of the metadata that a deployer overwrites."""
    is_from_helm = _HELM_RELEASE in get_map(live, "metadata", "annotations")
    metadata = dict(live["metadata"])
    for section, marks in _DEPLOYER_MARKS.items():
        keys = {*marks, *_COUNTERS, *([_MANAGED_BY] if is_from_helm else ())}
        own = get_map(metadata, section).items()
        wanted = get_map(desired, "metadata", section).items()
        metadata[section] = {key: text for key, text in own if key not in keys}
        metadata[section] |= {key: text for key, text in wanted if key in keys}
    return live | {"metadata": metadata}


def warn_about_untracked_fields(live: Objects, desired: Objects) -> Iterator[str]:
    """Warn about live objects that don't record which fields were applied.

    In such an object, a field that was removed from the manifest looks like a server default.
    """
    untracked = []
    for identity in sorted(live.keys() & desired):
        value = live[identity]
        has_last_applied = LAST_APPLIED in get_map(value, "metadata", "annotations")
        if has_last_applied or _read_managed_templates(value) or _is_config_map_or_secret(value):
            continue
        all_fields = remove_empty_metadata(_remove_bookkeeping(value))
        if _select_applied(value, desired[identity]) != all_fields:
            untracked.append(identity)

    if untracked:
        yield (
            f"cannot detect removed fields of {summarize_titles(untracked)}, because the live"
            " objects don't record which fields were applied: read the objects with kubectl get"
            " --show-managed-fields"
        )


def _has_controller(live: KubeObject) -> bool:
    """Return whether a controller owns the object, as a Deployment owns its ReplicaSets."""
    references = get_maps(live, "metadata", "ownerReferences")
    return any(reference.get("controller") is True for reference in references)


def _is_config_map_or_secret(live: KubeObject) -> bool:
    return live["apiVersion"] == "v1" and live["kind"] in ("ConfigMap", "Secret")


def _select_applied(live: KubeObject, desired: KubeObject | None) -> KubeObject:
    """Return `live` with only the fields that were applied earlier, or that `desired` sets."""
    cleaned = _remove_bookkeeping(live)
    last_applied = _read_last_applied(live)
    recorded = _read_managed_templates(live, skip_client_side=last_applied is not None)
    if last_applied is not None:
        recorded.append(last_applied)

    if recorded:
        templates = recorded if desired is None else [desired, *recorded]
        pruned = _prune(cleaned, templates, drop_injected=True)
    elif desired is not None:
        # Without a record, a container that `desired` lacks may be one that the change removes.
        pruned = _prune(cleaned, _guess_templates(live, desired), drop_injected=False)
    else:
        # Without any template, defaults are indistinguishable from applied fields.
        return remove_empty_metadata(cleaned)

    # `managedFields` doesn't list the fields that identify the object, so restore them.
    applied = {"apiVersion": live["apiVersion"], "kind": live["kind"], **pruned}
    applied["metadata"] = {"name": live["metadata"].get("name")} | pruned.get("metadata", {})
    return remove_empty_metadata(applied)


def _guess_templates(live: KubeObject, desired: KubeObject) -> list[KubeObject]:
    if _is_config_map_or_secret(live):
        # The server adds no defaults to the data, so all of it was applied.
        return [desired, {key: live[key] for key in ("data", "binaryData") if key in live}]
    return [desired]


def _remove_bookkeeping(live: KubeObject) -> KubeObject:
    metadata = {
        key: value for key, value in live["metadata"].items() if key not in _SERVER_METADATA
    }
    if annotations := get_map(metadata, "annotations"):
        metadata["annotations"] = {
            key: value for key, value in annotations.items() if key != LAST_APPLIED
        }
    return {key: value for key, value in live.items() if key != "status"} | {"metadata": metadata}


def _read_last_applied(live: KubeObject) -> KubeObject | None:
    """Parse kubectl's last-applied-configuration. Return None if it's missing or invalid."""
    text = get_map(live, "metadata", "annotations").get(LAST_APPLIED)
    try:
        value = json.loads(text) if isinstance(text, str) else None
    except ValueError, RecursionError:
        return None
    if not isinstance(value, dict):
        return None
    return normalize_secret(value) if is_secret_manifest(value) else value


def _read_managed_templates(live: KubeObject, *, skip_client_side: bool = False) -> list[Any]:
    """Return a copy of `live` for each field manager that applied it, with only its fields.

    Args:
        skip_client_side: Leave out the managers that use client-side apply. Their entries also
            list the server's defaults, so the last-applied annotation is more exact.
    """
    managers = (one for one in read_managers(live) if _is_from_apply(one, skip_client_side))
    return [manager.select(live) for manager in managers]


def _is_from_apply(manager: FieldManager, skip_client_side: bool) -> bool:
    """Return whether a `managedFields` entry comes from applying a manifest."""
    if manager.subresource:
        return False
    if manager.is_server_side:
        return True

    name = manager.name.lower()
    if skip_client_side and name.startswith(_CLIENT_SIDE_MANAGERS):
        return False
    return name.startswith(_APPLYING_MANAGERS)


def _prune(live: Any, templates: list[Any], *, drop_injected: bool) -> Any:
    """Return `live` without the map keys that no template has, at any depth.

    With `drop_injected`, also remove list items whose `name` is in no template. The cluster added
    such items, for example the sidecar container of a service mesh.

    >>> _prune({"replicas": 2, "paused": False}, [{"replicas": 3}], drop_injected=False)
    {'replicas': 2}
    """
    if OWNED_AS_WHOLE in templates:
        drop_injected = False  # every item below this point was applied

    if isinstance(live, dict):
        maps = [template for template in templates if isinstance(template, dict)]
        if not maps:
            return live
        fields = {}
        for key, value in live.items():
            field_templates = [template[key] for template in maps if key in template]
            if isinstance(value, dict) and _is_atomic_selector(key, field_templates):
                fields[key] = value
            elif field_templates:
                fields[key] = _prune(value, field_templates, drop_injected=drop_injected)
        return fields

    if isinstance(live, list):
        return _prune_list(live, templates, drop_injected=drop_injected)
    return live


def _is_atomic_selector(key: str, templates: list[Any]) -> bool:
    """Return whether the map at `key` is an atomic selector, whose keys were all applied.

    Other maps may have server defaults: `strategy: {}` looks atomic in `managedFields` too.
    """
    return OWNED_AS_WHOLE in templates and key.lower().endswith("selector")


def _prune_list(live: list[Any], templates: list[Any], *, drop_injected: bool) -> list[Any]:
    lists = [template for template in templates if isinstance(template, list)]
    if not lists:
        return live

    kept = []
    for index, item in enumerate(live):
        item_templates = _find_matching_items(item, index, lists)
        is_injected = _has_name(item) and not item_templates
        if item_templates:
            kept.append(_prune(item, item_templates, drop_injected=drop_injected))
        elif not (is_injected and drop_injected):
            kept.append(item)
    return kept


def _has_name(item: Any) -> bool:
    return isinstance(item, dict) and "name" in item


def _find_matching_items(item: Any, index: int, lists: list[list[Any]]) -> list[Any]:
    """Find an item in other lists: by its name if it has one, otherwise by its index."""
    if not _has_name(item):
        return [items[index] for items in lists if index < len(items)]
    return [
        other_item
        for items in lists
        for other_item in items
        if _has_name(other_item) and other_item["name"] == item["name"]
    ]
