"""The input of every check: one cluster before and after a change is deployed.

The state afterwards can differ from the head's manifests, because it depends on each object's
deployer. For example, a ConfigMap that is removed from a Kustomization with `prune: false` stays in
the cluster. It's still in `Transition.head`, so no check reports the pods that mount it.
"""

from collections.abc import Iterable, Iterator
from functools import cached_property

from foretell.frozen import Frozen
from foretell.kubernetes.findings.cluster import (
    ClusterInput,
    ClusterObject,
    ComparedApplication,
    read_related_objects,
)
from foretell.kubernetes.findings.managed_namespaces import make_states
from foretell.kubernetes.objects.identity import NAMESPACE, GroupKind
from foretell.model.results.change import Effect, ResourceChange
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns


class ObjectChange(Frozen):
    """The change of one object.

    Attributes:
        old: None for a new object.
        new: None if the object is deleted, or removed from the manifests.
        facts: The masked diff and its predicted effect, as the report shows them.
    """

    old: ClusterObject | None
    new: ClusterObject | None
    facts: ResourceChange

    @property
    def is_made(self) -> bool:
        """Whether the deployer carries out the change. A suspended one doesn't, for example."""
        return self.facts.effect not in (Effect.KEPT, Effect.NOT_APPLIED)


class Transition:
    """A cluster before and after the deployment.

    Only `base` and `head` include the namespaces and labels of `managed_namespaces.py`.

    Attributes:
        base: The objects in the base's manifests, which the cluster is assumed to have.
        declared: The objects in the head's manifests.
        head: The objects in the cluster afterwards. Unlike `declared`, it has the old version of
            each object that the deployer doesn't prune or update.
        related_objects: Unchanged objects of other applications. The three above include them.
        changes: Only the changes that the deployers carry out.
    """

    def __init__(self, cluster: ClusterInput) -> None:
        self.input = cluster
        self.related_objects = read_related_objects(cluster.related_objects)

        base = list(self.related_objects)
        head = list(self.related_objects)
        all_changes: list[ObjectChange] = []
        for application in cluster.applications:
            manifests = application.unmasked
            base += (ClusterObject.read(value, application) for value in manifests.current)
            head += (ClusterObject.read(value, application) for value in manifests.proposed)
            all_changes += _read_changes(application)

        self.changes = [change for change in all_changes if change.is_made]
        versions = (version for change in self.changes for version in (change.old, change.new))
        self._changed = {version.identity for version in versions if version}
        self._conditional = {
            change.old.identity
            for change in self.changes
            if change.old and change.facts.needs_pruning
        }

        # A fixed order gives the same findings whether an unchanged object is in a compared
        # application or among the related objects.
        for objects in (base, head):
            objects.sort(
                key=lambda resource: (resource.identity in self._changed, resource.identity)
            )
        self.declared = head
        deployed = _apply_effects(head, all_changes)
        self.base, self.head = make_states(base, deployed, cluster.managed_namespaces)

    def is_changed(self, resource: ClusterObject) -> bool:
        """Return whether the deployer creates, updates or deletes the object."""
        return resource.identity in self._changed

    def needs_pruning(self, resource: ClusterObject) -> bool:
        """Return whether the object is deleted only if an unknown tool prunes."""
        return resource.identity in self._conditional

    def list_lasting(self, *kinds: GroupKind) -> list[tuple[ClusterObject, ClusterObject]]:
        """Return `(old, new)` for each object of these kinds that stays, changed or not."""
        old = self.base.objects
        objects = self.head.list_kind(*kinds)
        return [(old[new.identity], new) for new in objects if new.identity in old]

    @cached_property
    def secrets(self) -> Secrets:
        """The values that no finding may show."""
        values = {*self.input.secrets, *self._find_secrets_in_related_values()}
        for application in self.input.applications:
            values.update(application.unmasked.secrets)

        secrets = Secrets(get_name_patterns(self.input.settings), values)
        secrets.set_inputs(self.input.related_values)
        for resource in self.related_objects:
            if resource.identity.kind == "Secret":
                secrets.collect(resource.value)
        return secrets

    def _find_secrets_in_related_values(self) -> frozenset[str]:
        secrets = Secrets(get_name_patterns(self.input.settings))
        # As in a diff, a default such as `password: postgres` must not hide an object's name.
        for resource in self.related_objects:
            secrets.add_object_names((resource.identity.name, resource.identity.namespace))
        secrets.collect(self.input.related_values)
        return secrets.list_values()

    def list_written(self) -> list[tuple[ClusterObject | None, ClusterObject]]:
        """Return `(old, new)` for each created or updated object. A created one has no `old`."""
        return [(change.old, change.new) for change in self.changes if change.new]

    @cached_property
    def added(self) -> list[ClusterObject]:
        """The objects that exist only afterwards, and have a manifest."""
        objects = self.head.objects.items()
        return [new for key, new in objects if key not in self.base.objects and new.has_manifest]

    @cached_property
    def relabeled_namespaces(self) -> list[tuple[ClusterObject | None, ClusterObject]]:
        """`(old, new)` for each Namespace that only `managedNamespaceMetadata` changes."""
        relabeled = []
        for new in self.head.list_kind(NAMESPACE):
            old = self.base.objects.get(new.identity)
            is_managed = new.identity.name in self.input.managed_namespaces.new
            if is_managed and not self.is_changed(new) and (old is None or old.value != new.value):
                relabeled.append((old, new))
        return relabeled

    @cached_property
    def removed(self) -> list[ClusterObject]:
        """The objects that the change deletes."""
        return [old for key, old in self.base.objects.items() if key not in self.head.objects]

    @cached_property
    def successors(self) -> list[tuple[ClusterObject, ClusterObject]]:
        """`(old, new)` for each object that is updated, or moves to another namespace."""
        updated = [(old, new) for old, new, _ in self.updates]
        removed = {old.identity.key.short: old for old in self.removed}
        pairs = ((removed.get(new.identity.key.short), new) for new in self.added)
        moved = [(old, new) for old, new in pairs if old]
        return updated + moved

    @cached_property
    def updates(self) -> list[tuple[ClusterObject, ClusterObject, ResourceChange]]:
        """`(old, new, facts)` for each changed object that keeps its identity."""
        return [
            (change.old, change.new, change.facts)
            for change in self.changes
            if change.old and change.new and change.old.identity == change.new.identity
        ]


def _read_changes(application: ComparedApplication) -> Iterator[ObjectChange]:
    for facts, values in zip(application.changes, application.unmasked.changes, strict=True):
        old = ClusterObject.read(values.before[0], application) if values.before else None
        new = ClusterObject.read(values.after[0], application) if values.after else None
        yield ObjectChange(old, None if facts.effect is Effect.DELETED else new, facts)


def _apply_effects(
    declared: Iterable[ClusterObject], changes: Iterable[ObjectChange]
) -> Iterable[ClusterObject]:
    """Return the objects that the cluster has after the deployment."""
    objects = {resource.identity: resource for resource in declared}
    for change in changes:
        old = change.old
        new = change.new
        if old and change.facts.effect is Effect.DELETED:
            # Deleting a Namespace or CRD also deletes objects that their application still
            # declares. If another application declares the object, it has moved there, and stays.
            still_declared = objects.get(old.identity)
            if still_declared and still_declared.application is old.application:
                del objects[old.identity]
        elif old and not change.is_made:  # not pruned, or not updated
            objects[old.identity] = old
        elif new and not change.is_made:  # not created
            objects.pop(new.identity, None)
    return objects.values()
