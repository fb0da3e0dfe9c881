"""The change of one Kubernetes object or Terraform resource.

`Action` is the difference between the two revisions. `Effect` is its consequence in the cluster,
which also depends on the deployer. For example, a manifest is removed from a Kustomization with
`prune: false`:

>>> change = ResourceChange("Service", "web", Action.DELETE, namespace="shop", is_kept=True)
>>> change.title, change.effect.value, change.tags
('Service/shop/web', 'kept', ('kept',))

Base decisions on `fields` and the typed attributes. Never parse `diff`, `notes` or `tags`: a line
`image:` in a diff may be just text in a ConfigMap.
"""

import re
from dataclasses import dataclass, field
from enum import StrEnum

from foretell.prose import ObjectKey
from foretell.text.diff.fields import FieldChange
from foretell.text.diff.hunks import Patch, remove_header

REENCRYPTED = "re-encrypted, so any value may change"
"""The note of a Secret in which every ciphertext changes."""
READ_DURING_APPLY = "read during the apply"
"""The note of a Terraform data source whose result isn't known yet."""
NON_DETERMINISTIC = "non-deterministic"
"""The note of an object that differs on each render. With `: PATH`, that of one field."""
MOVED_FROM = "moved from"
IMPORTED_FROM = "imported from"
"""These two start the notes of a Terraform resource that is moved or imported."""
PENDING = "also planned on the base"
"""The note of a Terraform change that the pull request doesn't cause. With `: NAMES`, of parts."""

_CHECKSUM_PATH = re.compile(r'\.template\.metadata\.annotations\["checksum/[\w.-]+"\]\Z')
_CHECKSUM = re.compile(r"[0-9a-f]{32,64}")  # from MD5 to SHA-256
_CHECKSUM_VALUE = re.compile(rf"(checksum/[\w.-]+: )['\"]?{_CHECKSUM.pattern}['\"]?\Z")
DEPLOYER_KINDS = ("HelmRelease", "Application", "Kustomization", "OCIRepository", "HelmChart")
"""Objects whose change mostly shows in the objects that they deploy."""

INSTALL_ONLY = "the hook runs only at install"
"""The reason why an upgrade skips a Helm hook. A new release would still run it."""
IF_PRUNED = "if your deployment prunes"
"""The condition of a change with `needs_pruning`."""


class Action(StrEnum):
    """The action on one object. `no-op` is shown but not counted."""

    ADD = "add"
    MODIFY = "modify"
    DELETE = "delete"
    REPLACE = "replace"
    NO_OP = "no-op"


class Effect(StrEnum):
    """The effect on the deployed object, according to the rules of its deployer."""

    CREATED = "created"
    UPDATED = "updated"
    DELETED = "deleted"
    KEPT = "kept"
    RECREATED = "recreated"
    NOT_APPLIED = "not-applied"
    NONE = "none"


_DEFAULT_EFFECTS = {
    Action.ADD: Effect.CREATED,
    Action.MODIFY: Effect.UPDATED,
    Action.DELETE: Effect.DELETED,
    Action.REPLACE: Effect.RECREATED,
    Action.NO_OP: Effect.NONE,
}


class Impact(StrEnum):
    """The possible effect of a change, the most dangerous first."""

    DATA_LOSS = "data-loss"
    """Deletes or replaces objects that hold data: volumes, databases, namespaces, CRDs."""
    DELETION = "deletion"
    RECREATION = "recreation"
    """Changes an immutable field, or stops managing an object without deleting it."""
    ACCESS = "access"
    """Changes permissions or network access."""
    IMAGE = "image"
    WORKLOAD = "workload"
    CONFIGURATION = "configuration"
    SCHEMA = "schema"
    HOOK = "hook"
    METADATA = "metadata"
    NONE = "none"


@dataclass(frozen=True, slots=True)
class ResourceChange:
    """The change of one object. Text attributes are "" if they're unknown or don't apply.

    Attributes:
        kind: The Kubernetes kind or Terraform type. Empty for a document such as Helm values.
        before: The old object, with secrets masked. Empty if the object is added.
        after: The new object, with secrets masked. Empty if the object is deleted.
        additions: The number of added lines in `diff`. Likewise `deletions`.
        result_kind: The type of diff that contains this change, such as `manifest` or `plan`.
        file: The path of the object's source file in the head of the planned repository, or else
            of a file that deploys it, such as its `Chart.yaml` or its Application's manifest.
        impact: Set by `assess_change`. Read it with `get_impact`, which handles None.
        summary: The most important field change, such as `image web:1 → web:2`.
        fields: The changed fields, if the object exists in both revisions.
        immutable_fields: Changed paths that Kubernetes refuses to update, such as `spec.selector`.
        hook_phases: If the object is a hook, when it runs, such as `pre-install`.
        is_kept: The object is no longer deployed, but stays in the cluster.
        is_forgotten: Terraform removes the object from its state without destroying it.
        is_regenerated: The object is replaced only to publish its next version, like a Kustomize
            ConfigMap with a hash in its name, or an ECS task definition.
        keeps_external_resource: Deleting the object leaves the cloud resource that it manages.
        is_suppressed: An ignore rule hides a difference.
        is_applied: False if the deployer won't make the change, for example while it's suspended.
        deployer: The title of the Flux or Argo CD object, such as `Kustomization/flux-system/web`.
        reason: Why or when the change has its `effect`, in a few words, unless that's obvious.
        plan_text: The output of `foretell tfplan show`, which comments show in place of `diff`.
        deployer_key: The parts of `deployer`.
        cluster: Set if Flux or Argo CD deploys the object to another cluster than its own.
        successor: For a deleted object, the added one that has its content.
        leaves_nothing: It's deleted with its whole deployer, chart or namespace.
        emptied_directories: The names of the directories above its former file from which no
            object remains, innermost first.
        needs_pruning: It's deleted only if the deployment prunes, which the manifests don't state.
        chart: For a Flux or Argo CD object that selects another version of a chart, its name.
        has_namesake: Its cluster has this kind and name in another namespace too. Objects that the
            plan didn't have to render are unknown, so this doesn't count for equality.
    """

    kind: str
    name: str
    action: Action
    namespace: str = ""
    api_version: str = ""
    before: str = ""
    after: str = ""
    diff: str = ""
    additions: int = 0
    deletions: int = 0
    notes: tuple[str, ...] = ()
    result_kind: str = ""
    file: str = ""
    impact: Impact | None = None
    summary: str = ""
    fields: tuple[FieldChange, ...] = ()
    immutable_fields: tuple[str, ...] = ()
    hook_phases: tuple[str, ...] = ()
    is_kept: bool = False
    is_forgotten: bool = False
    is_regenerated: bool = False
    is_suppressed: bool = False
    is_applied: bool = True
    deployer: str = ""
    reason: str = ""
    plan_text: str = ""
    keeps_external_resource: bool = False
    deployer_key: ObjectKey | None = None
    cluster: str = ""
    successor: ObjectKey | None = None
    leaves_nothing: bool = False
    emptied_directories: tuple[str, ...] = ()
    needs_pruning: bool = False
    chart: str = ""
    has_namesake: bool = field(default=False, compare=False)

    @property
    def effect(self) -> Effect:
        if not self.is_applied:
            return Effect.NOT_APPLIED
        is_kept = self.is_kept or (self.is_forgotten and self.action is Action.NO_OP)
        return Effect.KEPT if is_kept else _DEFAULT_EFFECTS[self.action]

    @property
    def is_refused(self) -> bool:
        """Whether Kubernetes refuses the update, because it changes an immutable field."""
        return bool(self.immutable_fields) and self.effect is Effect.UPDATED

    @property
    def is_moved(self) -> bool:
        return any(note.startswith(MOVED_FROM) for note in self.notes)

    @property
    def is_imported(self) -> bool:
        return any(note.startswith(IMPORTED_FROM) for note in self.notes)

    @property
    def pending_note(self) -> str:
        """The note that all or part of the change is `PENDING`, or ""."""
        return next((note for note in self.notes if note.startswith(PENDING)), "")

    @property
    def is_pending(self) -> bool:
        return self.pending_note == PENDING

    @property
    def is_partly_pending(self) -> bool:
        return self.pending_note not in ("", PENDING)

    @property
    def key(self) -> ObjectKey:
        return ObjectKey(self.kind, self.namespace, self.name)

    @property
    def key_without_hash(self) -> ObjectKey:
        """For the old version of a regenerated object, the key that it shares with the new one."""
        stem = self.name.rpartition("-")[0]
        new_name = self.successor.name if self.is_regenerated and self.successor else ""
        is_shared = stem and new_name.rpartition("-")[0] == stem
        return self.key._replace(name=stem) if is_shared else self.key

    @property
    def title(self) -> str:
        return self.key.title

    @property
    def short_title(self) -> str:
        return self.key.short.title

    @property
    def is_object(self) -> bool:
        """Whether this changes one object, as opposed to a whole document such as Helm values."""
        return bool(self.kind)

    @property
    def is_object_update(self) -> bool:
        return self.is_object and self.action is Action.MODIFY

    @property
    def tags(self) -> tuple[str, ...]:
        """The labels that reports show next to the object."""
        tags = []
        if self.is_forgotten:
            tags.append("forget")
        tags.extend(self.notes)
        tags += [f"recreate: {path}" for path in self.immutable_fields]
        tags += [f"hook: {phase}" for phase in self.hook_phases]
        if self.is_kept:
            tags.append("kept")

        # For a creation or update, `reason` is when it will be applied. Reports show that in a
        # single note, instead of on every object.
        if self.reason and self.effect in (Effect.DELETED, Effect.KEPT, Effect.RECREATED):
            tags.append(self.reason)
        if self.needs_pruning:
            tags.append(IF_PRUNED)
        if not self.is_applied:
            tags.append(f"not applied: {self.reason}")
        if self.is_suppressed:
            tags.append("suppressed")
        return tuple(tags)

    @property
    def content_key(self) -> str:
        """A key for grouping equal changes, which ignores the object's unchanged fields.

        Without `fields`, as for an added object, the diffs must be identical.
        """
        return "\n".join(map(self.make_field_key, self.fields)) or remove_header(self.diff)

    @property
    def changed_lines(self) -> tuple[str, ...]:
        """The signs and lines of the diff, without context, indentation and checksums.

        Only changes that agree in these can share a diff. Equal `fields` almost always imply that.
        A hunk without context also has its path, which may lead further than that of its fields.
        """
        lines = []
        for hunk in Patch.read(self.diff).hunks:
            changed = hunk.list_changed_lines()
            if hunk.heading and len(changed) == len(hunk.rows):
                lines.append(f"@{hunk.heading}")
            lines += (line[0] + _CHECKSUM_VALUE.sub(r"\1", line[1:].lstrip()) for line in changed)
        return tuple(lines)

    def make_field_key(self, field: FieldChange) -> str:
        """Return a key for grouping equal changes of one field."""
        # A `checksum/config` annotation differs with each cluster's config, so ignore its values.
        values = map(str, (field.old, field.new))
        if _CHECKSUM_PATH.search(field.path) and all(map(_CHECKSUM.fullmatch, values)):
            return field.path

        # A change of access is equal only if the whole list element is. A new verb in `rules[0]`
        # may be for pods in one Role, and for secrets in another.
        if self.impact is Impact.ACCESS:
            return field.key + field.element_digest
        return field.key
