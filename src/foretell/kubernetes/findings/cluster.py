"""The input of the checks: all known objects of one cluster, before and after a change.

The objects have real values. Never show or store them.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple, Self

from foretell.kubernetes.diff.identity import (
    CLUSTER_SCOPED,
    GENERATED_SUFFIX,
    GroupKind,
    Identity,
    KubeObject,
    read_group_kind,
    read_hook_phases,
)
from foretell.kubernetes.diff.manifests import Manifest
from foretell.kubernetes.diff.normalize import Normalizer
from foretell.kubernetes.diff.releases import APPLY, DeployTool, ReleaseObjects
from foretell.kubernetes.findings.pods import (
    POD_PATHS,
    format_field,
    list_required_labels,
    matches_selector,
)
from foretell.model.change import Effect, ResourceChange, format_object_title
from foretell.model.finding import Check, Severity
from foretell.model.inventory import COMPARE_ALL, CompareSettings
from foretell.model.result import Unmasked
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.text.nested import FieldPath, get_at, get_field, get_map
from foretell.text.wording import join_names

_SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
_CLUSTER_SCOPED_KINDS = frozenset({*(kind for _, kind in CLUSTER_SCOPED), "IPAddressPool"})
"""MetalLB's pools have a namespace, but their users don't name it."""


@dataclass(frozen=True)
class ComparedApplication:
    """The compared objects of one target in one cluster. `name` is the application's, or "".

    `releases` are the proposed ones. Without a release, it's unknown who deploys an object.
    """

    changes: Sequence[ResourceChange]
    unmasked: Unmasked
    name: str = ""
    releases: Sequence[ReleaseObjects] = ()
    current_releases: Sequence[ReleaseObjects] = ()

    @property
    def changes_deployers(self) -> bool:
        """Whether a release gets other charts, values or objects, even if no object changes."""
        before, after = (
            [(release.name, release.charts, release.members) for release in side]
            for side in (self.current_releases, self.releases)
        )
        return before != after

    def find_release(self, identity: Identity) -> ReleaseObjects | None:
        """Return the release that deploys a proposed object."""
        return self.releases[0] if len(self.releases) == 1 else self._by_member.get(identity)

    @cached_property
    def _by_member(self) -> Mapping[Identity, ReleaseObjects]:
        releases = sorted(self.releases, key=lambda release: bool(release.deployer))
        return {identity: release for release in releases for identity in release.members or ()}


@dataclass(frozen=True, slots=True)
class ClusterInput:
    """What a plan knows about one cluster.

    `related_objects` are other objects in the cluster, which don't change. `has_render_problems`
    means that a source that matters wasn't rendered. If the plan has skipped it on purpose, it also
    `lacks_related_sources`.

    `kube_version` is "" if unknown. `placeholders` stand for secrets. `rendered_deployers` has the
    titles of the Flux and Argo CD objects whose objects are known, as far as they share a lookup
    key with the change. `argo_objects` are the proposed Applications and projects, which can be in
    another cluster. `catalog_crds` stand in for missing CRDs, and may describe another version.
    """

    applications: Sequence[ComparedApplication]
    settings: CompareSettings = COMPARE_ALL
    related_objects: Sequence[KubeObject] = field(default=(), repr=False)
    has_render_problems: bool = False
    lacks_related_sources: bool = False
    kube_version: str = ""
    placeholders: frozenset[str] = frozenset()
    rendered_deployers: Collection[str] = ()
    argo_objects: Sequence[KubeObject] = field(default=(), repr=False)
    catalog_crds: Sequence[KubeObject] = field(default=(), repr=False)


class Address(NamedTuple):
    """How a reference names an object. References rarely have the API group."""

    kind: str
    namespace: str
    name: str

    @classmethod
    def to(cls, kind: str, namespace: str, name: str) -> Self:
        """Return the address, without the namespace if the kind has none."""
        return cls(kind, "" if kind in _CLUSTER_SCOPED_KINDS else namespace, name)

    def is_sibling(self, other: Self) -> bool:
        """Return whether both have the same kind and namespace."""
        return (self.kind, self.namespace) == (other.kind, other.namespace)

    def __str__(self) -> str:
        if any(map(str.isspace, self.name)):
            # The name of a role may have spaces, and must not pass for the rest of a message.
            return f"{self.kind} `{self.name.replace('`', '')}`"
        return format_object_title(self.kind, "", self.name)


@dataclass(frozen=True)
class ClusterObject:
    """One version of an object. It compares equal to the object's other version.

    An object of a related source has no `application`.
    """

    identity: Identity
    value: KubeObject = field(repr=False, compare=False)
    application: ComparedApplication | None = field(default=None, repr=False, compare=False)

    def __str__(self) -> str:
        return str(self.address)

    @cached_property
    def address(self) -> Address:
        return Address.to(self.identity.kind, self.identity.namespace, self.identity.name)

    @property
    def release(self) -> ReleaseObjects | None:
        """The release that deploys the proposed version, if known."""
        return self.application.find_release(self.identity) if self.application else None

    @property
    def is_applied_client_side(self) -> bool | None:
        """Whether its deployer uses client-side apply, or None if that is unknown."""
        deployer_rules = self.release.deployer_rules if self.release else APPLY
        if deployer_rules.tool is not DeployTool.ARGO_CD:
            return None if deployer_rules.tool in (DeployTool.APPLY, DeployTool.UNKNOWN) else False
        return not any(x in self.sync_options for x in ("ServerSideApply=true", "Replace=true"))

    @property
    def sync_options(self) -> str:
        """The options of Argo CD that the object and its Application have, as one text."""
        options = self.release.deployer_rules.sync_options if self.release else ()
        return f"{options} {self.annotations.get(_SYNC_OPTIONS)}"

    @property
    def annotations(self) -> KubeObject:
        return get_map(self.value, "metadata", "annotations")

    @property
    def is_hook(self) -> bool:
        return bool(read_hook_phases(self.value))

    @property
    def pod_path(self) -> FieldPath:
        """The path of a workload's pod template."""
        return POD_PATHS[self.identity.group_kind]

    @cached_property
    def pod(self) -> KubeObject:
        """A workload's pod template. It's empty for other objects."""
        pod = get_at(self.value, self.pod_path) if self.identity.group_kind in POD_PATHS else None
        return pod if isinstance(pod, dict) else {}

    @cached_property
    def selectable_labels(self) -> KubeObject:
        """The labels of a workload's pods, or else those of the object."""
        return get_map(self.pod or self.value, "metadata", "labels")

    @property
    def replicas(self) -> int | None:
        replicas = get_field(self.value, "spec", "replicas")
        return replicas if isinstance(replicas, int) else None

    @property
    def is_idle(self) -> bool:
        """Whether it's scaled to 0, suspended, or only runs in `helm test`."""
        is_test = any(phases.startswith("test") for phases in read_hook_phases(self.value))
        return is_test or self.replicas == 0 or get_field(self.value, "spec", "suspend") is True

    def report(
        self,
        severity: Severity,
        check: Check,
        path: FieldPath,
        message: str,
        cause: "ClusterObject | None" = None,
    ) -> "RawFinding":
        """Return a finding about the field at `path`."""
        name = format_field(self.value, path)
        return RawFinding(
            severity, check, self.identity, name, message, cause.identity if cause else None
        )


class ClusterState:
    """The objects of a cluster at one time."""

    def __init__(self, objects: Iterable[ClusterObject]) -> None:
        self.objects = {item.identity: item for item in objects}
        self.by_address = {item.address: item for item in self.objects.values()}
        self._by_kind = defaultdict[GroupKind, list[ClusterObject]](list)
        self._by_label = defaultdict[tuple[str, ...], list[ClusterObject]](list)
        for item in self.objects.values():
            self._by_kind[item.identity.group_kind].append(item)
            for key, value in item.selectable_labels.items():
                self._by_label[str(key), str(value)].append(item)

    def list_kind(self, *kinds: GroupKind) -> list[ClusterObject]:
        """Return the objects of these kinds."""
        return [item for kind in kinds for item in self._by_kind.get(kind, ())]

    def find(self, address: Address) -> ClusterObject | None:
        """Return the object at an address. One that sets no namespace may be in any."""
        return self.by_address.get(address) or self.by_address.get(address._replace(namespace=""))

    def select(
        self, namespace: str, selector: KubeObject, kinds: Sequence[GroupKind]
    ) -> list[ClusterObject]:
        """Return the objects of these kinds that a label selector in `namespace` selects."""
        labels = list_required_labels(selector)
        groups = [self._by_label.get((str(key), str(value)), []) for key, value in labels]
        return [
            item
            for item in (min(groups, key=len) if groups else self.list_kind(*kinds))
            if item.identity.group_kind in kinds
            and (item.identity.namespace in ("", namespace) or not namespace)
            and matches_selector(selector, item.selectable_labels)
        ]


@dataclass(frozen=True, slots=True)
class ObjectChange:
    """The change of one object. `facts` is what the report shows of it."""

    before: ClusterObject | None
    after: ClusterObject | None
    facts: ResourceChange

    @property
    def is_made(self) -> bool:
        return self.facts.effect not in (Effect.KEPT, Effect.NOT_APPLIED)


class Transition:
    """A cluster before and after the deployment.

    `after` has what the deployers leave: also the objects that they keep, or don't update.
    """

    def __init__(self, cluster: ClusterInput) -> None:
        self.input = cluster
        self.related_objects = read_related_objects(cluster.related_objects)
        before = [
            _read_object(item, application)
            for application in cluster.applications
            for item in application.unmasked.current
        ]
        after = [
            _read_object(item, application)
            for application in cluster.applications
            for item in application.unmasked.proposed
        ]
        changes = [
            change for application in cluster.applications for change in _read_changes(application)
        ]
        self.changes = [change for change in changes if change.is_made]
        sides = (item for change in self.changes for item in (change.before, change.after))
        self._changed = {item.identity for item in sides if item}
        self.declared = self._sort((*self.related_objects, *after))
        """The objects that the proposed manifests have."""
        self.before = ClusterState(self._sort((*self.related_objects, *before)))
        self.after = ClusterState(_apply_effects(self.declared, changes))

    def _sort(self, objects: Iterable[ClusterObject]) -> list[ClusterObject]:
        """Put the changed objects last, so that the set of compared applications doesn't matter."""
        return sorted(objects, key=lambda item: (self.is_changed(item), item.identity))

    def is_changed(self, item: ClusterObject) -> bool:
        """Return whether the deployer creates, updates or deletes the object."""
        return item.identity in self._changed

    def list_lasting(self, *kinds: GroupKind) -> list[tuple[ClusterObject, ClusterObject]]:
        """Return both versions of the objects of these kinds that exist before and after."""
        old = self.before.objects
        objects = self.after.list_kind(*kinds)
        return [(old[item.identity], item) for item in objects if item.identity in old]

    @cached_property
    def secrets(self) -> Secrets:
        """The values that no finding may show."""
        values = (
            value
            for application in self.input.applications
            for value in application.unmasked.secrets
        )
        secrets = Secrets(get_name_patterns(self.input.settings), values)
        for item in self.related_objects:
            if item.identity.kind == "Secret":
                secrets.collect(item.value)
        return secrets

    def list_written(self) -> list[tuple[ClusterObject | None, ClusterObject]]:
        """Return each object that is created or updated, after the one that it replaces."""
        return [(change.before, change.after) for change in self.changes if change.after]

    @cached_property
    def added(self) -> list[ClusterObject]:
        """The objects that exist only afterwards."""
        return [item for key, item in self.after.objects.items() if key not in self.before.objects]

    @cached_property
    def removed(self) -> list[ClusterObject]:
        """The objects that the change deletes."""
        return [item for key, item in self.before.objects.items() if key not in self.after.objects]

    @cached_property
    def successors(self) -> list[tuple[ClusterObject, ClusterObject]]:
        """Both versions of each object that is updated, or moves to another namespace."""
        removed = {str(item): item for item in self.removed}
        moved = [(removed[str(item)], item) for item in self.added if str(item) in removed]
        return [*((old, new) for old, new, _ in self.updates), *moved]

    @cached_property
    def updates(self) -> list[tuple[ClusterObject, ClusterObject, ResourceChange]]:
        """Both versions and the facts of each changed object that keeps its identity."""
        return [
            (change.before, change.after, change.facts)
            for change in self.changes
            if change.before and change.after and change.before.identity == change.after.identity
        ]


@dataclass(frozen=True, slots=True)
class RawFinding:
    """A finding that isn't masked yet. `subject` is None if it's about no single object.

    It's reported for the application of `cause`, the changed object that leads to it, or else of
    `subject`. A finding about no object can name its `application`. The `validator` isn't in the
    message yet.
    """

    severity: Severity
    check: Check
    subject: Identity | None
    field: str
    message: str
    cause: Identity | None = None
    application: str | None = None
    reason: str = ""
    validator: str = ""


def report_unchecked(reason: str, objects: Sequence[ClusterObject] = ()) -> RawFinding:
    """Return a note on what no plan of this repository can check, such as a kind without a CRD."""
    subject = objects[0].identity if objects else None
    message = f"{join_objects(objects)}: {reason}" if objects else reason
    return RawFinding(Severity.NOTE, Check.NOT_CHECKED, subject, "", message, reason=reason)


def _read_changes(application: ComparedApplication) -> Iterator[ObjectChange]:
    for facts, values in zip(application.changes, application.unmasked.changes, strict=True):
        before, after = (
            _read_object(side[0], application) if side else None
            for side in (values.before, values.after)
        )
        yield ObjectChange(before, None if facts.effect is Effect.DELETED else after, facts)


def _apply_effects(
    declared: Iterable[ClusterObject], changes: Iterable[ObjectChange]
) -> Iterable[ClusterObject]:
    """Return the objects that the cluster has after the deployment."""
    objects = {item.identity: item for item in declared}
    for change in changes:
        before, after = change.before, change.after
        if before and change.facts.effect is Effect.DELETED:
            # If the same application declares it, its Namespace or CRD takes it along.
            if (item := objects.get(before.identity)) and item.application is before.application:
                del objects[before.identity]
        elif before and not change.is_made:
            objects[before.identity] = before
        elif after and not change.is_made:
            objects.pop(after.identity, None)
    return objects.values()


def _read_object(value: KubeObject, application: ComparedApplication | None) -> ClusterObject:
    metadata = get_map(value, "metadata")
    name = metadata.get("name") or f"{metadata.get('generateName')}{GENERATED_SUFFIX}"
    identity = Identity(*read_group_kind(value), str(metadata.get("namespace", "")), str(name))
    return ClusterObject(identity, value, application)


def join_objects(objects: Sequence[ClusterObject]) -> str:
    """Name the first objects, and count the others."""
    return join_names(list(map(str, objects)))


def read_related_objects(values: Iterable[KubeObject]) -> list[ClusterObject]:
    """Normalize the objects of related sources in the same way as the compared objects."""
    normalizer, objects = Normalizer(), (_read_object(value, None) for value in values)
    return [
        ClusterObject(item.identity, normalizer.normalize(Manifest(item.identity, item.value, "")))
        for item in objects
    ]
