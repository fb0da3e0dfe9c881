"""Checks that compare a deployment with the real cluster's objects, from its export.

A difference between git and the cluster may be a webhook's work, or a merge that isn't deployed
yet. So a field counts as edited only if `managedFields` gives it to another manager:

    helm           Update    spec.template.spec.containers[web].image
    kubectl-set    Update    spec.template.spec.containers[web].env[LOG].value

A finding never has a live value. Otherwise, a pull request could print any exported object by
declaring one of the same name. All findings are notes, because an export ages, and the options of
the real deployment are unknown.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from foretell.frozen import replace
from foretell.kubernetes.deployers.helm_objects import is_in_crds_directory
from foretell.kubernetes.deployers.object_rules import read_object_rules
from foretell.kubernetes.deployers.releases import APPLY, DeployerRules, DeployTool, ReleaseObjects
from foretell.kubernetes.findings.cluster import ClusterObject, RawFinding, report_unchecked
from foretell.kubernetes.findings.custom_kinds import is_built_in_group
from foretell.kubernetes.findings.pods import format_field, is_unresolved
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.defaults import align_defaults, get_defaults
from foretell.kubernetes.objects.identity import CRD, Identity, KubeObject
from foretell.kubernetes.objects.managed_fields import FieldManager, OwnedField, read_managers
from foretell.kubernetes.objects.quantities import normalize_quantities
from foretell.model.finding import Check, Severity
from foretell.prose import ObjectKey, Text, compose, join_facts
from foretell.secrets.walker import LAST_APPLIED_ANNOTATIONS
from foretell.text.nested import MISSING, FieldPath, find_strings, get_at, get_map, is_equal

_KUBECTL_APPLY = ("kubectl", "kubectl-client-side-apply")
_MANAGERS_BY_TOOL = {
    DeployTool.HELM: ("helm", "helm-controller"),
    DeployTool.ARGO_CD: ("argocd-controller", "argocd-application-controller"),
    DeployTool.FLUX: ("kustomize-controller",),
    DeployTool.APPLY: _KUBECTL_APPLY,
    DeployTool.UNKNOWN: _KUBECTL_APPLY,
}
_COMMANDS_THAT_CONFLICT = {"helm": "Helm", "kubectl": "kubectl"}
"""The controllers of Flux and Argo CD always force their server-side apply."""
_OUTSIDE_HELM_SCHEME = ("apiextensions.k8s.io", "apiregistration.k8s.io")
_EMPTY_VALUES: tuple[object, ...] = ("", [], {})


def check_exports(cluster: Transition) -> Iterator[RawFinding]:
    """Report the exports that aren't used in full."""
    for problem in cluster.input.export_problems:
        yield report_unchecked(f"the cluster's export, because {problem}", may_refuse=True)


def check_manual_edits(cluster: Transition) -> Iterator[RawFinding]:
    """Find the edits that a deployment undoes, or that make it fail.

    A deployer rewrites all of its objects, so the unchanged ones count too.
    """
    deployed = _find_deployed(cluster) if cluster.input.live_objects else set()
    for live, new in _pair_live_objects(cluster):
        old = cluster.base.objects.get(new.identity)
        if old and _identify_deployment(new) in deployed:
            yield from _Update(cluster, live, old=old, new=new).list_findings()


def check_live_owners(cluster: Transition) -> Iterator[RawFinding]:
    """Find new objects of a Helm release that the cluster already has, with another owner.

    Mirrors `checkOwnership` in pkg/action/validate.go (Helm 3.19.0).
    """
    refused = defaultdict[tuple[str, str, str], list[ClusterObject]](list)
    for live, new in _pair_live_objects(cluster):
        release = new.release
        if new.identity in cluster.base.objects or not (release and release.helm_release):
            continue
        rules = release.deployer_rules
        owner = _read_owner(live)
        if owner == release.helm_release or rules.takes_ownership or not rules.runs_helm:
            continue
        if not is_in_crds_directory(new.identity, release):
            namespace, name = owner
            other = name if namespace == release.helm_release[0] else f"{namespace}/{name}"
            refused[release.name, other if name else "", rules.ownership_hint].append(new)

    for (_, other, hint), objects in refused.items():
        owner_text = compose(t"the release {_quote(other)}") if other else compose(t"no release")
        message = compose(
            t"Helm refuses {join_facts(objects)}, which belongs to {owner_text}. "
            t"To adopt it, {hint}"
        )
        yield objects[0].report(Severity.NOTE, Check.SEVERAL_OWNERS, (), message)


def _pair_live_objects(cluster: Transition) -> Iterator[tuple[KubeObject, ClusterObject]]:
    for live in cluster.input.live_objects:
        new = cluster.head.objects.get(ClusterObject.read(live).identity)
        if new and new.application and not new.is_hook:
            yield live, new


def _read_owner(live: KubeObject) -> tuple[str, str]:
    """Return the namespace and the name of an object's Helm release. The name is "" for none."""
    annotations = get_map(live, "metadata", "annotations")
    namespace = annotations.get("meta.helm.sh/release-namespace")
    return str(namespace or ""), str(annotations.get("meta.helm.sh/release-name") or "")


def _identify_deployment(resource: ClusterObject) -> tuple[str, ObjectKey | None]:
    application = resource.application
    release = resource.release
    return application.name if application else "", release.deployer if release else None


def _find_deployed(cluster: Transition) -> set[tuple[str, ObjectKey | None]]:
    """Return the deployers that apply their objects because of this change.

    One that undoes edits by itself counts only if the change turns that on, or resumes it.
    """
    versions = (version for change in cluster.changes for version in (change.old, change.new))
    changed = {version.identity for version in versions if version}
    deployed: set[tuple[str, ObjectKey | None]] = set()
    for application in cluster.input.applications:
        old_releases = {release.deployer: release for release in application.old_releases}
        if application.changes and not application.new_releases:
            deployed.add((application.name, None))
        for new in application.new_releases:
            old = old_releases.get(new.deployer)
            rules = new.deployer_rules
            if old is None or old.deployer_rules.undoes_edits or new.hold or rules.suspension:
                continue
            if rules.undoes_edits or _has_any(old, changed) or _has_any(new, changed):
                deployed.add((application.name, new.deployer))
    return deployed


def _has_any(release: ReleaseObjects, changed: set[Identity]) -> bool:
    return bool(changed) if release.members is None else not changed.isdisjoint(release.members)


@dataclass(frozen=True)
class _Update:
    """The deployment of one object that the cluster has as `live`."""

    cluster: Transition
    live: KubeObject
    old: ClusterObject
    new: ClusterObject

    def list_findings(self) -> Iterator[RawFinding]:
        if not self._own_managers or self._is_left_alone:
            return

        for manager in read_managers(self.live):
            if manager in self._own_managers or manager.subresource == "status":
                continue
            fields = (field for field in manager.list_fields() if not self._has_own_part(field))
            if self._conflicting_command:
                edits = list(filter(self._conflicts, fields))
            else:
                edits = [field for field in fields if self._is_undone(field, manager)]
            if edits:
                yield self._report(manager, edits)

    @property
    def _rules(self) -> DeployerRules:
        return self.new.release.deployer_rules if self.new.release else APPLY

    @cached_property
    def _own_managers(self) -> list[FieldManager]:
        """The deployer's entries. Without any, git suggests the wrong tool."""
        names = _MANAGERS_BY_TOOL.get(self._rules.tool, ())
        managers = read_managers(self.live)
        return [one for one in managers if one.name in names and not one.subresource]

    @cached_property
    def _own_paths(self) -> list[FieldPath]:
        fields = (field for manager in self._own_managers for field in manager.list_fields())
        return [path for field in fields if (path := field.locate(self.live))]

    @property
    def _is_server_side(self) -> bool:
        if self._rules.tool is DeployTool.ARGO_CD:
            return self.new.is_synced_server_side
        return any(manager.is_server_side for manager in self._own_managers)

    @cached_property
    def _conflicting_command(self) -> str | None:
        names = (manager.name for manager in self._own_managers if manager.is_server_side)
        return next(filter(None, map(_COMMANDS_THAT_CONFLICT.get, names)), None)

    @property
    def _is_left_alone(self) -> bool:
        """Whether the deployer may keep the object's edits, whatever its manifest has."""
        rules = self._rules
        for version in (self.new.value, self.live):
            object_rules = read_object_rules(rules, version)
            if object_rules.no_apply or object_rules.no_update:
                return True
        if rules.runs_helm:
            return not _read_owner(self.live)[1]  # as for the objects of `crds/`
        if rules.tool is DeployTool.FLUX:
            return bool(rules.ignored)

        # Argo CD's own settings can ignore fields too, and may not be in git.
        if self.new.has_sync_option("RespectIgnoreDifferences=true"):
            return True
        may_seem_synced = bool(rules.ignored) and not self.cluster.is_changed(self.new)
        return may_seem_synced and self.new.has_sync_option("ApplyOutOfSyncOnly=true")

    def _has_own_part(self, field: OwnedField) -> bool:
        """Return whether another manager has merely created a map that the deployer fills."""
        path = field.locate(self.live)
        return not path or any(own[: len(path)] == path != own for own in self._own_paths)

    def _conflicts(self, field: OwnedField) -> bool:
        """Server-side apply compares text, so `2048Mi` conflicts with `2Gi`."""
        wanted = _read(field, self.new.value)
        return self._is_known(wanted) and not is_equal(wanted, _read(field, self.live))

    def _is_undone(self, field: OwnedField, manager: FieldManager) -> bool:
        if not self._differs_from_live(field, self.new):
            return False
        old = _read(field, self.old.value)
        new = _read(field, self.new.value)
        if new is MISSING and old is MISSING:
            return self._removes_additions(manager, field)
        if not self._differs_from_live(field, self.old):
            return False  # git has adopted the edit
        if new is MISSING:
            # Server-side apply keeps a field that has another manager, unless its list item goes.
            return not self._is_server_side or field.locate(self.new.value) is None
        if not self._is_known(new) or new in _EMPTY_VALUES:  # a controller fills an empty one
            return False
        return not self._patches_only_changes or self._changes_patched_part(field)

    def _removes_additions(self, manager: FieldManager, field: OwnedField) -> bool:
        """Before it applies an object, Flux takes over the fields of kubectl."""
        is_last_applied = any(field.steps[-1] == key for key in LAST_APPLIED_ANNOTATIONS)
        if self._rules.tool is not DeployTool.FLUX or is_last_applied:
            return False
        policies = (
            get_map(version, "metadata", section).get(f"{DeployTool.FLUX}/ssa")
            for version in (self.new.value, self.live)
            for section in ("labels", "annotations")
        )
        merges = any(str(policy).lower() == "merge" for policy in policies)
        return manager.name.startswith("kubectl") and not manager.subresource and not merges

    @property
    def _patches_only_changes(self) -> bool:
        """Whether Helm ignores the live object, as `createPatch` does for a custom resource."""
        group = self.new.identity.group
        is_custom = not is_built_in_group(group) or group in _OUTSIDE_HELM_SCHEME
        return self._rules.runs_helm and is_custom and not self._is_server_side

    def _changes_patched_part(self, field: OwnedField) -> bool:
        """A merge patch replaces a list as a whole."""
        path = field.locate(self.new.value) or ()
        end = next((i for i, segment in enumerate(path) if isinstance(segment, int)), len(path))
        return not is_equal(get_at(self.old.value, path[:end]), get_at(self.new.value, path[:end]))

    def _differs_from_live(self, field: OwnedField, version: ClusterObject) -> bool:
        live, manifest = self._aligned_with_new if version is self.new else self._aligned_with_old
        return not is_equal(_read(field, live), _read(field, manifest))

    @cached_property
    def _aligned_with_old(self) -> tuple[KubeObject, KubeObject]:
        return self._align(self.old.value)

    @cached_property
    def _aligned_with_new(self) -> tuple[KubeObject, KubeObject]:
        return self._align(self.new.value)

    def _align(self, manifest: KubeObject) -> tuple[KubeObject, KubeObject]:
        """Return the live object and the manifest, without their differences in notation."""
        kind = self.new.identity.group_kind
        crds = (crd.value for crd in self.cluster.head.list_kind(CRD))
        live = align_defaults(self.live, manifest, get_defaults(kind, manifest, crds))
        return normalize_quantities(live, kind), normalize_quantities(manifest, kind)

    def _is_known(self, value: object) -> bool:
        placeholders = self.cluster.input.placeholders
        has_placeholder = any(one in text for text in find_strings(value) for one in placeholders)
        return value not in (MISSING, None) and not has_placeholder and not is_unresolved(value)

    def _report(self, manager: FieldManager, edits: Sequence[OwnedField]) -> RawFinding:
        new = self.new
        located = [self._locate(field) for field in edits]
        fields = join_facts(list(dict.fromkeys(_quote(_shorten(*one)) for one in located)))
        name = _quote(manager.name)
        if command := self._conflicting_command:
            message = compose(
                t"{command} fails without --force-conflicts, because {name} owns {fields} of {new}"
            )
        else:
            message = compose(t"This deployment undoes {name}'s edit of {fields} in {new}")
        finding = new.report(Severity.NOTE, Check.MANUAL_EDIT, (), message)
        assert new.application is not None
        return replace(finding, field=format_field(*located[0]), application=new.application.name)

    def _locate(self, field: OwnedField) -> tuple[KubeObject, FieldPath]:
        """Return a field's place in git. For an added one, that is the place where it's added."""
        for manifest in (self.new.value, self.old.value):
            if _read(field, manifest) is not MISSING:
                return manifest, field.locate(manifest) or ()
        prefixes = (OwnedField(field.steps[:end]) for end in range(len(field.steps), 0, -1))
        known = (one for one in prefixes if _read(one, self.new.value) is not MISSING)
        parent = next(known, OwnedField(field.steps[:1]))
        return self.new.value, parent.locate(self.new.value) or ()


def _read(field: OwnedField, manifest: KubeObject) -> Any:
    path = field.locate(manifest)
    return MISSING if path is None else get_at(manifest, path)


def _shorten(manifest: KubeObject, path: FieldPath) -> str:
    """Return a path from its innermost list.

    >>> _shorten({"spec": {"env": [{"name": "LOG"}]}}, ("spec", "env", 0, "value"))
    'env[LOG]'
    """
    indexes = [position for position, segment in enumerate(path) if isinstance(segment, int)]
    start = indexes[-1] - 1 if indexes else 0
    field = format_field(get_at(manifest, path[:start]), path[start:])
    return field.removesuffix(".value") if indexes else field


def _quote(name: str) -> Text:
    return compose(t"`{name.replace('`', '')}`")
