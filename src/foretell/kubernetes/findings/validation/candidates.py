"""Choose the *candidates*: the objects that the private API server validates.

These are the created and updated objects, and the unchanged ones that the change may invalidate.
For example, if a Namespace gets a stricter Pod Security level, all its workloads are candidates.
"""

from collections.abc import Iterator, Sequence

from foretell.frozen import Frozen
from foretell.kubernetes.deployers.object_rules import read_object_rules
from foretell.kubernetes.diff.deployment.ignored_fields import (
    list_ignore_rules,
    respects_ignored_fields,
)
from foretell.kubernetes.findings.checks.refusals import is_forced_by_unknown_tool
from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.findings.managed_namespaces import add_managed_metadata
from foretell.kubernetes.findings.pods import POD_PATHS
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.dry_run import LIMIT_KINDS, POLICY_AND_BINDING
from foretell.kubernetes.objects.identity import NAMESPACE, read_crd_scopes, read_hook_phases
from foretell.model.results.change import Action, ResourceChange
from foretell.text.nested import get_field, get_map, get_maps, is_equal


class Candidate(Frozen):
    """An object to validate.

    Attributes:
        old: None for a new object.
        change: Its diff, or None if no manifest of the object changes.
    """

    old: ClusterObject | None
    new: ClusterObject
    change: ResourceChange | None = None

    @property
    def versions(self) -> list[ClusterObject]:
        return [self.old, self.new] if self.old else [self.new]

    @property
    def is_update(self) -> bool:
        """Whether to validate `new` as an update of `old`, and not as a creation.

        An update can also fail on an immutable field. That is a false alarm unless the cluster
        has `old` as it's written, and the deploying tool updates it in place.
        """
        old = self.old
        new = self.new
        if old is None or old.identity != new.identity or is_encrypted(old):
            return False
        # Another version of a custom resource may need a conversion webhook, which doesn't run.
        # The dot also matches some built-in groups, such as networking.k8s.io.
        if "." in new.identity.group and old.value["apiVersion"] != new.value["apiVersion"]:
            return False
        if get_field(old.value, "spec", "ttlSecondsAfterFinished") is not None:
            return False  # the finished Job may be gone
        if new.is_hook or (self.change and self.change.action is Action.REPLACE):
            return False
        if is_forced_by_unknown_tool(new):
            return False
        if new.release is None:
            return True

        rules = new.release.deployer_rules
        ignore_rules = list_ignore_rules(rules, new.value, jq_filters={})
        if respects_ignored_fields(rules) and any(ignore_rules):
            return False  # the ignored fields keep their live values, which are unknown
        return not read_object_rules(rules, new.value).force


def list_candidates(cluster: Transition) -> list[Candidate]:
    """Return the objects to validate, always in the same order for the same input."""
    changed = list_changed(cluster)
    return [
        candidate
        for candidate in (*changed, *_list_affected(cluster, changed))
        if not is_encrypted(candidate.new) and not is_helm_test(candidate.new)
    ]


def list_changed(cluster: Transition) -> list[Candidate]:
    """Return the created and updated objects."""
    managed = cluster.input.managed_namespaces
    changed = []
    for change in cluster.changes:
        old = change.old
        new = change.new
        if new and (old is None or not is_equal(old.value, new.value)):
            old = old and add_managed_metadata(old, managed.old)
            changed.append(Candidate(old, add_managed_metadata(new, managed.new), change.facts))
    changed += (Candidate(old, new) for old, new in cluster.relabeled_namespaces)
    return changed


def _list_affected(cluster: Transition, changed: Sequence[Candidate]) -> Iterator[Candidate]:
    """Yield the unchanged objects that a changed policy, CRD, Namespace or limit may refuse."""
    has_changed_policy = any(
        candidate.new.identity.group_kind in POLICY_AND_BINDING for candidate in changed
    )
    redefined_kinds = read_crd_scopes(candidate.new.value for candidate in changed)
    versions = (version for change in cluster.changes for version in (change.old, change.new))
    namespaces = {read_restricted_namespace(version) for version in versions if version}
    relabeled = {new for _, new in cluster.relabeled_namespaces}
    namespaces.update(map(read_restricted_namespace, relabeled))

    for identity, new in cluster.head.objects.items():
        old = cluster.base.objects.get(identity)
        if not old or cluster.is_changed(new) or new in relabeled:
            continue
        has_changed_crd = identity.group_kind in redefined_kinds
        has_changed_pod_rules = (
            identity.group_kind in POD_PATHS and identity.namespace in namespaces
        )
        if has_changed_policy or has_changed_crd or has_changed_pod_rules:
            yield Candidate(old, new)


def read_restricted_namespace(resource: ClusterObject) -> str | None:
    """Return the namespace that a Namespace, LimitRange or quota restricts, or else None."""
    if resource.identity.group_kind == NAMESPACE:
        return resource.identity.name
    return resource.identity.namespace if resource.identity.group_kind in LIMIT_KINDS else None


def list_allocations(service: ClusterObject) -> set[str]:
    """Return the node ports and the cluster IP that a Service's manifest sets."""
    spec = get_map(service.value, "spec")
    ports = (port.get("nodePort") for port in get_maps(spec, "ports"))
    values = (*ports, spec.get("healthCheckNodePort"), spec.get("clusterIP"))
    return {str(value) for value in values if value and value != "None"}


def is_encrypted(resource: ClusterObject) -> bool:
    """Return whether SOPS has encrypted the object."""
    return isinstance(resource.value.get("sops"), dict)


def is_helm_test(resource: ClusterObject) -> bool:
    """Return whether only `helm test` creates the object."""
    phases = [
        phase.strip() for text in read_hook_phases(resource.value) for phase in text.split(",")
    ]
    return bool(phases) and all(phase.startswith("test") for phase in phases)
