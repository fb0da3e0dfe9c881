"""The change of one object."""

import re
from dataclasses import dataclass
from enum import StrEnum

from foretell.text.diff.fields import FieldChange
from foretell.text.diff.hunks import remove_header

READ_DURING_APPLY = "read during the apply"
"""The note of a Terraform data source whose result isn't known yet."""
_CHECKSUM_PATH = re.compile(r'\.template\.metadata\.annotations\["checksum/[\w.-]+"\]\Z')
_CHECKSUMS = re.compile(r"[0-9a-f]{32,64} [0-9a-f]{32,64}")


class Action(StrEnum):
    """The action on one object. `no-op` is shown but not counted."""

    ADD = "add"
    MODIFY = "modify"
    DELETE = "delete"
    REPLACE = "replace"
    NO_OP = "no-op"


class Effect(StrEnum):
    """What happens to the deployed object, once its deployer's rules are taken into account."""

    CREATED = "created"
    UPDATED = "updated"
    DELETED = "deleted"
    KEPT = "kept"
    RECREATED = "recreated"
    NOT_APPLIED = "not-applied"
    NONE = "none"


_EFFECTS = {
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
    """The change of one object.

    `before` and `after` are masked. `before` is empty for a new object, `after` for a deleted
    one. `additions` and `deletions` count the lines of `diff`. `file` is the path of the object's
    source in the repository of the request's commit, "" if unknown. `summary` is the field that
    matters most, such as `image web:1 → web:2`, "" if unknown.

    `fields` is what changes in an object that exists on both sides. Everything that ranks, names or
    groups changes reads `fields` and the facts below; `diff` and `notes` are only shown.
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
    """The changed fields that Kubernetes refuses to update, such as `spec.selector`."""
    hook_phases: tuple[str, ...] = ()
    """The phases in which a hook runs, such as `pre-install`. Empty for other objects."""
    is_kept: bool = False
    """The object leaves the deployment, but stays in the cluster. It counts as `kept`."""
    is_forgotten: bool = False
    """Terraform removes the object from its state without destroying it."""
    is_regenerated: bool = False
    """Kustomize replaces this ConfigMap or Secret with one that has a new hash in its name. Or
    Terraform replaces an object to publish its next version, as for an ECS task definition."""
    is_suppressed: bool = False
    """An ignore rule hides a difference."""
    is_applied: bool = True
    """False if the deployer doesn't make this change, for example because it's suspended."""
    deployer: str = ""
    """The Flux or Argo CD object that deploys it, such as `Kustomization/flux-system/web`."""
    reason: str = ""
    """Why or when the change has its `effect`, in a few words. "" if that's obvious."""
    plan_text: str = ""
    """The change as `foretell tfplan show` writes it. Comments show that in place of `diff`."""

    @property
    def effect(self) -> Effect:
        """What the action and the facts mean for the deployed object."""
        if not self.is_applied:
            return Effect.NOT_APPLIED
        is_kept = self.is_kept or (self.is_forgotten and self.action is Action.NO_OP)
        return Effect.KEPT if is_kept else _EFFECTS[self.action]

    @property
    def is_refused(self) -> bool:
        """Whether Kubernetes refuses the update, because it changes an immutable field."""
        return bool(self.immutable_fields) and self.effect is Effect.UPDATED

    @property
    def title(self) -> str:
        """Kind, namespace and name."""
        return format_object_title(self.kind, self.namespace, self.name)

    @property
    def short_title(self) -> str:
        """Kind and name."""
        return format_object_title(self.kind, "", self.name)

    @property
    def is_object(self) -> bool:
        """Whether this changes one object, as opposed to a whole document such as Helm values."""
        return bool(self.kind)

    @property
    def is_object_update(self) -> bool:
        """Whether it modifies an existing object."""
        return self.is_object and self.action is Action.MODIFY

    @property
    def tags(self) -> tuple[str, ...]:
        """The facts and the notes, as the labels that reports show next to the object.

        When an ordinary change is applied isn't a tag: the target has one note about that.
        """
        has_reason = self.reason and self.effect in (Effect.DELETED, Effect.KEPT, Effect.RECREATED)
        return (
            *(["forget"] if self.is_forgotten else ()),
            *self.notes,
            *(f"recreate: {path}" for path in self.immutable_fields),
            *(f"hook: {phase}" for phase in self.hook_phases),
            *(["kept"] if self.is_kept else ()),
            *([self.reason] if has_reason else ()),
            *([f"not applied: {self.reason}"] if not self.is_applied else ()),
            *(["suppressed"] if self.is_suppressed else ()),
        )

    @property
    def content_key(self) -> str:
        """A key that is equal if the same fields change in the same way, whatever surrounds them.

        Without `fields`, as for a whole object, only an identical diff is the same change.
        """
        return "\n".join(map(self.make_field_key, self.fields)) or remove_header(self.diff)

    def make_field_key(self, field: FieldChange) -> str:
        """Return a key that is equal for the same change of one field.

        For access, an unnamed element counts as a whole: `rules[0]` can be for pods or secrets.
        A checksum that restarts pods differs with each target's config, so its values don't count.
        """
        if _CHECKSUM_PATH.search(field.path) and _CHECKSUMS.fullmatch(f"{field.old} {field.new}"):
            return field.path
        return field.key + (field.element_digest if self.impact is Impact.ACCESS else "")


def format_object_title(kind: str, namespace: str, name: str) -> str:
    """Return the title of an object, such as `Deployment/payments/payment-api`.

    A Terraform address already contains the type, so it's returned unchanged.
    """
    if f"{kind}." in name:
        return name
    return "/".join(part for part in (kind, namespace, name) if part)
