"""The input of the checks: all known objects of one cluster, before and after a change.

The objects have real values. Never show or store them.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from foretell.kubernetes.diff.identity import (
    GENERATED_SUFFIX,
    GroupKind,
    Identity,
    KubeObject,
    read_group_kind,
)
from foretell.kubernetes.diff.manifests import RawRender, parse_renders
from foretell.kubernetes.diff.normalize import Normalizer
from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.model.finding import Check, Severity
from foretell.model.inventory import COMPARE_ALL, CompareSettings
from foretell.model.result import ResourceChange, Unmasked, format_object_title
from foretell.text.nested import get_map


@dataclass(frozen=True, slots=True)
class ComparedRow:
    """The compared objects of one target in one cluster. `name` is the part's, or "".

    `releases` are the proposed ones. If there are several, `owners` maps the title of each proposed
    object to the `owner` of its release. Without a release, it's unknown who deploys an object.
    """

    changes: Sequence[ResourceChange]
    unmasked: Unmasked
    name: str = ""
    releases: Sequence[ReleaseObjects] = ()
    owners: Mapping[str, str] = field(default_factory=dict)

    def find_release(self, identity: Identity) -> ReleaseObjects | None:
        """Return the release that deploys a proposed object."""
        owner = self.owners.get(identity.title)
        return next((item for item in self.releases if owner in (None, item.owner)), None)


@dataclass(frozen=True, slots=True)
class ClusterInput:
    """What a plan knows about one cluster.

    `neighbors` is a YAML stream of other objects in the cluster, which don't change. `has_gaps`
    means that a source that may change couldn't be rendered. `kube_version` is "" if unknown.
    """

    rows: Sequence[ComparedRow]
    settings: CompareSettings = COMPARE_ALL
    neighbors: str = field(default="", repr=False)
    has_gaps: bool = False
    kube_version: str = ""


@dataclass(frozen=True, eq=False)
class ClusterObject:
    """One version of an object. `row` is None for a neighbor."""

    identity: Identity
    value: KubeObject = field(repr=False)
    row: ComparedRow | None = field(default=None, repr=False)

    def __str__(self) -> str:
        return format_object_title(self.identity.kind, "", self.identity.name)

    @property
    def release(self) -> ReleaseObjects | None:
        """The release that deploys the proposed version, if known."""
        return self.row.find_release(self.identity) if self.row else None


class Snapshot:
    """The objects of a cluster at one time."""

    def __init__(self, objects: Iterable[ClusterObject]) -> None:
        self.objects = {item.identity: item for item in objects}
        self._by_kind = defaultdict[GroupKind, list[ClusterObject]](list)
        for item in self.objects.values():
            self._by_kind[item.identity.group_kind].append(item)

    def list_kind(self, *kinds: GroupKind) -> list[ClusterObject]:
        """Return the objects of these kinds."""
        return [item for kind in kinds for item in self._by_kind.get(kind, ())]


@dataclass(frozen=True, slots=True)
class ObjectChange:
    """A change that the deployer makes in the cluster. `facts` is what the report shows of it."""

    before: ClusterObject | None
    after: ClusterObject | None
    facts: ResourceChange


class Transition:
    """A cluster before and after the deployment.

    `after` has what the deployers leave: also the objects that they keep, or don't update.
    """

    def __init__(self, cluster: ClusterInput) -> None:
        self.input = cluster
        self.neighbors = _parse_neighbors(cluster.neighbors)
        self.changes: list[ObjectChange] = []
        before = [_read_object(item, row) for row in cluster.rows for item in row.unmasked.current]
        after = [_read_object(item, row) for row in cluster.rows for item in row.unmasked.proposed]
        unapplied = [item for row in cluster.rows for item in self._read_changes(row)]
        left = [change.before for change in unapplied if change.before]
        skipped = {change.after.identity for change in unapplied if change.after}
        after = [item for item in after if item.identity not in skipped]
        self.before = Snapshot((*self.neighbors, *before))
        self.after = Snapshot((*self.neighbors, *left, *after))

    def _read_changes(self, row: ComparedRow) -> Iterator[ObjectChange]:
        """Add the row's changes to `changes`, except those that aren't made. Yield these."""
        for facts, values in zip(row.changes, row.unmasked.changes, strict=True):
            before, after = (
                _read_object(side[0], row) if side else None
                for side in (values.before, values.after)
            )
            change = ObjectChange(before, after, facts)
            if facts.is_kept or not facts.is_applied:
                yield change
            else:
                self.changes.append(change)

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

    It's reported for the row of `cause`, the changed object that leads to it, or else of `subject`.
    """

    severity: Severity
    check: Check
    subject: Identity | None
    field: str
    message: str
    cause: Identity | None = None


def report_unchecked(reason: str, subject: Identity | None = None) -> RawFinding:
    """Return a note that says what wasn't checked and why, such as "Queue/orders has no CRD"."""
    return RawFinding(Severity.NOTE, Check.NOT_CHECKED, subject, "", reason)


def _read_object(value: KubeObject, row: ComparedRow) -> ClusterObject:
    metadata = get_map(value, "metadata")
    name = metadata.get("name") or f"{metadata.get('generateName')}{GENERATED_SUFFIX}"
    identity = Identity(*read_group_kind(value), str(metadata.get("namespace", "")), str(name))
    return ClusterObject(identity, value, row)


def _parse_neighbors(text: str) -> list[ClusterObject]:
    (render,) = parse_renders([RawRender(text, "the render", "")])
    return [ClusterObject(*item) for item in Normalizer().normalize_render(render).items()]
