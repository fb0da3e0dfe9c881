"""The types that all checks share: a cluster's objects, and the findings about them.

A plan passes a `ClusterInput`. `transition.py` wraps each manifest in a `ClusterObject`, and
indexes them in a `ClusterState` before the change and one after it. A check compares the two, and
yields a `RawFinding` for each predicted failure or risk.

A *release* (`ReleaseObjects`) is any deployer together with its objects, even without Helm.

These types hold unmasked secrets. Never show or store them.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cached_property
from typing import NamedTuple, Self

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.deployers.releases import DeployTool, ReleaseObjects
from foretell.kubernetes.findings.pods import (
    POD_PATHS,
    format_field,
    list_required_labels,
    matches_selector,
)
from foretell.kubernetes.objects.identity import (
    CLUSTER_SCOPED,
    GENERATED_SUFFIX,
    GroupKind,
    Identity,
    KubeObject,
    read_group_kind,
    read_hook_phases,
)
from foretell.kubernetes.objects.manifests import Manifest
from foretell.kubernetes.objects.normalize import Normalizer
from foretell.model.finding import Check, Severity
from foretell.model.inputs.inventory import COMPARE_ALL, CompareSettings
from foretell.model.results.change import ResourceChange
from foretell.model.results.result import Unmasked
from foretell.prose import ObjectKey, Text, compose, join_facts
from foretell.text.nested import FieldPath, get_at, get_field, get_map

_ANY_NAMESPACE = ""
"""The namespace of a manifest that sets none. It may be applied to any."""
_SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
_CLUSTER_SCOPED_KINDS = frozenset({*(kind for _, kind in CLUSTER_SCOPED), "IPAddressPool"})
"""MetalLB's pools have a namespace, but their users don't name it."""


@dataclass(frozen=True)
class ComparedApplication:
    """The diff of one application on one cluster, such as `web` on `prod-eu`.

    Attributes:
        unmasked: All its current and proposed manifests, with their real values.
        name: Empty if the plan doesn't divide the cluster into applications.
        new_releases: The proposed releases. Empty if the deployers are unknown.
    """

    changes: Sequence[ResourceChange]
    unmasked: Unmasked
    name: str = ""
    new_releases: Sequence[ReleaseObjects] = ()
    old_releases: Sequence[ReleaseObjects] = ()

    @property
    def changes_deployers(self) -> bool:
        """Whether a release gets other charts, values, objects or namespace metadata."""
        old = [(release.name, release.charts, release.members) for release in self.old_releases]
        new = [(release.name, release.charts, release.members) for release in self.new_releases]
        return old != new or self.changes_managed_namespace

    @property
    def changes_managed_namespace(self) -> bool:
        """Whether `managedNamespaceMetadata` changes. The diff of that may be another cluster's."""
        old = [release.deployer_rules.managed_namespace for release in self.old_releases]
        new = (release.deployer_rules.managed_namespace for release in self.new_releases)
        return any(namespace and namespace not in old for namespace in new)

    def find_release(self, identity: Identity) -> ReleaseObjects | None:
        """Return the release that deploys a proposed object."""
        return (
            self.new_releases[0] if len(self.new_releases) == 1 else self._by_member.get(identity)
        )

    @cached_property
    def _by_member(self) -> Mapping[Identity, ReleaseObjects]:
        # If several releases have the same object, one with a named deployer wins.
        by_member: dict[Identity, ReleaseObjects] = {}
        for release in self.new_releases:
            for identity in release.members or ():
                other = by_member.get(identity)
                if release.deployer or other is None or not other.deployer:
                    by_member[identity] = release
        return by_member


class ManagedNamespaces(Frozen):
    """By name, the Namespaces that Argo CD applies for `managedNamespaceMetadata`."""

    old: NoRepr[Mapping[str, KubeObject]]
    new: NoRepr[Mapping[str, KubeObject]]


NO_MANAGED_NAMESPACES = ManagedNamespaces({}, {})


class KyvernoChart(Frozen):
    """A release of Kyverno's own chart.

    Attributes:
        config: That section of its inline values.
        exceptions: The section `features.policyExceptions`.
    """

    namespace: str
    config: NoRepr[KubeObject]
    exceptions: NoRepr[KubeObject]


class UnrenderedPolicies(Frozen):
    """The effect on admission of sources that are missing from a cluster's rendered objects.

    Attributes:
        sources: Those that seem to enforce policies, and may reach the cluster.
        may_exempt: One may have an exception, a mutation, or settings that aren't in `chart`.
        chart: Set if Kyverno's own chart is among them.
    """

    sources: Sequence[ObjectKey | str] = ()
    may_exempt: bool = False
    chart: KyvernoChart | None = None


NO_UNRENDERED_POLICIES = UnrenderedPolicies()


class ClusterInput(Frozen):
    """Everything that a plan has rendered for one cluster.

    Attributes:
        related_objects: Unchanged objects from outside the compared applications.
        related_values: The Helm values and Flux variables behind those objects, for masking.
        secrets: Further values to mask.
        restarted_by_peers: The related workloads whose pod template another target changes.
        has_render_problems: A relevant directory or chart wasn't rendered, so an object that
            seems to be missing may exist.
        lacks_related_sources: The plan skipped such a render on purpose, to limit chart downloads.
        kube_version: Empty if unknown.
        placeholders: Strings that the render used in place of secret values.
        rendered_deployers: The deployers whose objects are included, at least
            those objects that can matter to the change.
        argo_objects: The proposed Applications and AppProjects, which can be in another cluster.
        catalog_crds: Substitutes for missing CRDs, built from a schema catalog. They may describe
            another version than the cluster has.
        validates_all: Send even harmless updates to the API server.
        live_objects: The real cluster's version of the compared objects, from its export. Never
            show one of their values.
        export_problems: Why an export, or a part of it, isn't used.
    """

    applications: Sequence[ComparedApplication]
    settings: CompareSettings = COMPARE_ALL
    related_objects: NoRepr[Sequence[KubeObject]] = ()
    related_values: NoRepr[Sequence[Mapping[str, object]]] = ()
    secrets: NoRepr[frozenset[str]] = frozenset()
    restarted_by_peers: Collection[Identity] = ()
    has_render_problems: bool = False
    lacks_related_sources: bool = False
    kube_version: str = ""
    placeholders: frozenset[str] = frozenset()
    rendered_deployers: Collection[ObjectKey | None] = ()
    argo_objects: NoRepr[Sequence[KubeObject]] = ()
    managed_namespaces: ManagedNamespaces = NO_MANAGED_NAMESPACES
    unrendered_policies: UnrenderedPolicies = NO_UNRENDERED_POLICIES
    catalog_crds: NoRepr[Sequence[KubeObject]] = ()
    validates_all: bool = False
    live_objects: NoRepr[Sequence[KubeObject]] = ()
    export_problems: Sequence[str] = ()

    @property
    def has_changes(self) -> bool:
        return any(one.changes or one.changes_deployers for one in self.applications)


class Address(NamedTuple):
    """How a reference names an object. References rarely have the API group.

    Use `Address.to` if the kind may be cluster-scoped: such an address must have no namespace.
    """

    kind: str
    namespace: str
    name: str

    @classmethod
    def to(cls, kind: str, namespace: str, name: str) -> Self:
        """Return the address, without the namespace if the kind has none."""
        return cls(kind, "" if kind in _CLUSTER_SCOPED_KINDS else namespace, name)

    def describe_beside(self, other: Self) -> Text:
        """Return the title, with the namespace if `other` has a different one."""
        if self.namespace in ("", other.namespace):
            return self.mention
        return compose(t"{self} in {Address('Namespace', '', self.namespace)}")

    def is_sibling(self, other: Self) -> bool:
        """Return whether both have the same kind and namespace."""
        return (self.kind, self.namespace) == (other.kind, other.namespace)

    @property
    def mention(self) -> Text:
        """The name in a message. It has no namespace, so that environments can share a line."""
        if any(map(str.isspace, self.name)):
            # The name of a role may have spaces, and must not pass for the rest of a message.
            return compose(t"{self.kind} `{self.name.replace('`', '')}`")
        return Text.of(ObjectKey(self.kind, "", self.name))


class ApplyMethod(Enum):
    """How a deployer writes an object to the cluster."""

    CLIENT_SIDE = auto()
    OTHER = auto()  # server-side apply, a replacement, or Helm's own patch
    UNKNOWN = auto()


@dataclass(frozen=True)
class ClusterObject:
    """The old or the new version of an object.

    Equality and hashing use only `identity`, so `old == new` even if their manifests differ.

    Attributes:
        value: The manifest.
        application: None for one of `ClusterInput.related_objects`.
        has_manifest: False for a Namespace that only `managedNamespaceMetadata` describes.
    """

    identity: Identity
    value: KubeObject = field(repr=False, compare=False)
    application: ComparedApplication | None = field(default=None, repr=False, compare=False)
    has_manifest: bool = field(default=True, compare=False)

    @classmethod
    def read(cls, value: KubeObject, application: ComparedApplication | None = None) -> Self:
        """Wrap a manifest, taking the identity from its metadata."""
        metadata = get_map(value, "metadata")
        name = metadata.get("name") or f"{metadata.get('generateName')}{GENERATED_SUFFIX}"
        identity = Identity(*read_group_kind(value), str(metadata.get("namespace", "")), str(name))
        return cls(identity, value, application)

    @property
    def mention(self) -> Text:
        return self.address.mention

    @cached_property
    def address(self) -> Address:
        return Address.to(self.identity.kind, self.identity.namespace, self.identity.name)

    @property
    def release(self) -> ReleaseObjects | None:
        """The release that deploys the proposed version, if known."""
        return self.application.find_release(self.identity) if self.application else None

    @property
    def apply_method(self) -> ApplyMethod:
        tool = self.release.deployer_rules.tool if self.release else DeployTool.UNKNOWN
        if tool in (DeployTool.APPLY, DeployTool.UNKNOWN):
            return ApplyMethod.UNKNOWN
        if tool is not DeployTool.ARGO_CD:
            return ApplyMethod.OTHER
        if self.has_sync_option("Replace=true") or self.is_synced_server_side:
            return ApplyMethod.OTHER
        return ApplyMethod.CLIENT_SIDE

    @property
    def is_synced_server_side(self) -> bool:
        """Whether Argo CD would use server-side apply. Only the object's own `=false` overrides.

        Mirrors `shouldUseServerSideApply` in pkg/sync/sync_context.go (gitops-engine c9c369e).
        """
        opts_out = "ServerSideApply=false" in str(self.annotations.get(_SYNC_OPTIONS))
        if opts_out or self.has_sync_option("Replace=true"):
            return False
        return self.has_sync_option("ServerSideApply=true")

    def has_sync_option(self, option: str) -> bool:
        """Return whether the object or its Argo CD Application sets an option, as `NAME=VALUE`."""
        inherited = self.release.deployer_rules.sync_options if self.release else ()
        return any(
            option in str(text) for text in (*inherited, self.annotations.get(_SYNC_OPTIONS))
        )

    @property
    def annotations(self) -> KubeObject:
        return get_map(self.value, "metadata", "annotations")

    @property
    def is_hook(self) -> bool:
        return bool(read_hook_phases(self.value))

    @property
    def pod_path(self) -> FieldPath:
        """The path of a workload's pod template. Raises KeyError for other kinds."""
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
        message: Text,
        *,
        cause: ClusterObject | None = None,
    ) -> RawFinding:
        """Return a finding about the field at `path`."""
        return RawFinding(
            severity,
            check,
            subject=self.identity,
            field=format_field(self.value, path),
            message=message,
            cause=cause.identity if cause else None,
        )


class ClusterState:
    """The objects of a cluster at one time."""

    def __init__(self, objects: Iterable[ClusterObject]) -> None:
        self.objects = {resource.identity: resource for resource in objects}
        self.by_address = {resource.address: resource for resource in self.objects.values()}
        self._by_kind = defaultdict[GroupKind, list[ClusterObject]](list)
        self._by_label = defaultdict[tuple[str, ...], list[ClusterObject]](list)
        for resource in self.objects.values():
            self._by_kind[resource.identity.group_kind].append(resource)
            for key, value in resource.selectable_labels.items():
                self._by_label[str(key), str(value)].append(resource)

    def list_kind(self, *kinds: GroupKind) -> list[ClusterObject]:
        """Return the objects of these kinds."""
        return [resource for kind in kinds for resource in self._by_kind.get(kind, ())]

    def find(self, address: Address) -> ClusterObject | None:
        """Return the object at an address. One that sets no namespace may be in any."""
        return self.by_address.get(address) or self.by_address.get(
            address._replace(namespace=_ANY_NAMESPACE)
        )

    def find_namespace_manifest(self, name: str) -> ClusterObject | None:
        """Return a Namespace, unless Argo CD merely adds metadata to it."""
        namespace = self.find(Address("Namespace", "", name))
        return namespace if namespace and namespace.has_manifest else None

    def select(
        self, namespace: str, selector: KubeObject, kinds: Sequence[GroupKind]
    ) -> list[ClusterObject]:
        """Return the objects of these kinds that a label selector in `namespace` selects.

        An empty namespace, of the selector or of an object, matches every namespace.
        """
        # For speed, test only the objects that have the rarest of the required labels.
        labels = list_required_labels(selector)
        groups = [self._by_label.get((str(key), str(value)), []) for key, value in labels]
        candidates = min(groups, key=len) if groups else self.list_kind(*kinds)
        return [
            resource
            for resource in candidates
            if resource.identity.group_kind in kinds
            and (not namespace or resource.identity.namespace in (_ANY_NAMESPACE, namespace))
            and matches_selector(selector, resource.selectable_labels)
        ]


class RawFinding(Frozen):
    """A finding that isn't masked yet. `table.py` turns it into a `Finding`.

    Attributes:
        subject: The object that has the problem, or None if there is no single one.
        field: A path in the subject, such as `spec.replicas`. Empty for the whole object.
        cause: The changed object that leads to the problem, such as a deleted ConfigMap.
        application: The application to report it under. If None, that of `cause` or `subject`.
        reason: The part of the message that explains a downtime or a skipped check.
        validator: The API server that refused the object. It's appended to the message later.
    """

    severity: Severity
    check: Check
    subject: Identity | None
    field: str
    message: Text
    cause: Identity | None = None
    application: str | None = None
    reason: str = ""
    validator: str = ""
    is_preexisting: bool = False


def report_unchecked(
    reason: Text | str, objects: Sequence[ClusterObject] = (), *, may_refuse: bool = False
) -> RawFinding:
    """Return a note on what no plan of this repository can check, such as a kind without a CRD.

    Args:
        may_refuse: The skipped check is an admission policy, so the reviewer has to see the note.
    """
    subject = objects[0].identity if objects else None
    message = compose(t"{join_facts(objects)}: {reason}") if objects else Text.of(reason)
    return RawFinding(
        Severity.NOTE,
        Check.NOT_CHECKED,
        subject,
        field="",
        message=message,
        reason=str(reason),
        is_preexisting=not may_refuse,
    )


def read_related_objects(values: Iterable[KubeObject]) -> list[ClusterObject]:
    """Wrap manifests that haven't been through the diff, and normalize them as the diff does."""
    normalizer = Normalizer()
    return [
        ClusterObject(raw.identity, normalizer.normalize(Manifest(raw.identity, raw.value, "")))
        for raw in map(ClusterObject.read, values)
    ]
