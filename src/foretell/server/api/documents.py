"""The bodies of responses, except for plans, which are in `foretell.report.document.schema`.

The docstrings are published in docs/reference/openapi.json, and field names become camelCase keys.
Add the class of a new response to `_RESPONSE_MODELS` in `openapi.py`.
"""

from typing import Any, Literal

import msgspec

from foretell.errors import Problem
from foretell.inventory.changes import ItemChange
from foretell.report.document.derive import Document, Id, Time
from foretell.report.document.schema import DeploymentRefDocument


class ProblemDocument(Document, kw_only=True, omit_defaults=True):
    """An error (RFC 9457). `errors` lists invalid fields. `id` is the request's id in the log."""

    type: str
    title: str
    status: int
    detail: str
    errors: tuple[Problem, ...] = ()
    id: str = ""


class DeploymentListDocument(Document, kw_only=True):
    """The deployments of a workspace, sorted by slug."""

    deployments: tuple[DeploymentRefDocument, ...]


class RecordedVersionDocument(Document, kw_only=True):
    """The version that a client has reported as deployed, when, and with which token's name."""

    tag: str
    recorded_at: Time
    recorded_by: str


class RecordedTargetsDocument(Document, kw_only=True):
    """The targets for which a version was recorded, each as `ENVIRONMENT/RESOURCE`.

    `warnings` is present if a record keeps a snapshot that differs from the inventory, or if the
    version can't be looked up in git.
    """

    targets: tuple[str, ...]
    warnings: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET


class ObservedVersionDocument(Document, kw_only=True):
    """The revision that Argo CD had synced when a plan last read it."""

    tag: str
    observed_at: Time


class DeployedTargetDocument(Document, kw_only=True):
    """A target of a deployment. `current` is null if no version is recorded.

    `deployment` is a slug from the repository's own inventory, if the deployment has `repository`.
    """

    deployment: str | None = None
    environment_id: Id
    environment_name: str
    resource_id: Id
    resource_name: str
    resource_identifier: str
    current: RecordedVersionDocument | None
    observed: ObservedVersionDocument | None = None


class TargetListDocument(Document, kw_only=True):
    """The targets of a deployment, sorted by environment and by the resource's identifier."""

    targets: tuple[DeployedTargetDocument, ...]


class RestoredRecordDocument(Document, kw_only=True):
    """A recorded version that was restored, because a removed item has come back.

    If the target no longer runs that version, send DELETE to `deletePath`. A dry run has no path.
    """

    deployment: str
    environment: str
    resource: str
    tag: str
    recorded_at: Time
    delete_path: str | None


class ItemDocument(Document, kw_only=True):
    """An item in the format of inventory files, with its id.

    `restoredRecords` is present in the response to a PUT that has restored any.
    """

    id: Id
    restored_records: tuple[RestoredRecordDocument, ...] | msgspec.UnsetType = msgspec.UNSET


class InventoryChangesDocument(Document, kw_only=True):
    """The changes that were made to the inventory, or that a dry run would make.

    `restoredRecords` is present if there are any.
    """

    dry_run: bool
    changes: tuple[ItemChange, ...]
    warnings: tuple[Problem, ...]
    restored_records: tuple[RestoredRecordDocument, ...] | msgspec.UnsetType = msgspec.UNSET


class HealthDocument(Document, kw_only=True):
    status: Literal["ok"]


class PolicyInputDocument(msgspec.Struct, kw_only=True):
    """The input of policy rules.

    It also has a key for each kind, with `current`, `proposed`, `has_changes` and `changes`.
    """

    agent_type: str
    deployment: dict[str, Any]
    environment: dict[str, Any]
    resource: dict[str, Any]
    proposed_version: dict[str, Any] | None
    current_version: dict[str, Any] | None


class OverrideResultDocument(Document, kw_only=True):
    """An override as it was recorded: `given` of `needed` people have overridden the denial."""

    id: Id
    policy: str
    rule: str
    target_id: Id | None
    by: str
    reason: str
    at: Time
    given: int
    needed: int
    blocks: bool


class OverrideEntryDocument(Document, kw_only=True):
    """An entry of the audit log. It outlives the plan, so `subject` describes the denials."""

    id: Id
    deployment_id: Id
    plan_id: Id
    policy: str
    rule: str
    target_id: Id | None
    by: str
    reason: str
    at: Time
    token_id: Id
    subject: dict[str, Any]


class OverridePageDocument(Document, kw_only=True):
    """Overrides, newest first. `next` is the `cursor` of the next page, or null on the last."""

    overrides: tuple[OverrideEntryDocument, ...]
    next: str | None
