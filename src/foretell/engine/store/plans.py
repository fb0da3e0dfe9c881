"""The storage interface for plans and their reports.

A plan covers a deployment (an application or Terraform module) or a whole repository, and belongs
to a workspace, a tenant of the server. It's *computing* until it completes or fails.

A new push to a pull request *supersedes* the earlier plans that have the same *supersede key*,
which `make_supersede_key` derives from the deployment, the pull request and the selectors. A
client's *idempotency key* instead makes a repeated request return the existing plan.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

from foretell.engine.planned import PlanInputs
from foretell.model.changed_file import ChangedFile
from foretell.model.commit import InventorySuggestions
from foretell.model.context import Revisions
from foretell.model.inventory import RepositorySettings
from foretell.model.limits import PlanUsage
from foretell.model.plan import DeploymentId, Plan, PlanId, WorkspaceId
from foretell.model.plan_report import PlanReport
from foretell.model.push import PlannedCommit, PushChanges
from foretell.report.sections.headline.model import Headline


@dataclass(frozen=True, slots=True)
class RepositoryRecord:
    """The report data of a whole repository's plan, other than its targets.

    Attributes:
        deployments: The name of each deployment, by slug.
        ambiguities: Messages about uncertain guesses of auto-detection.
        inventory_changes: Descriptions of the pull request's edits to the inventory.
        files: The changed files, and whether a target covers them.
        suggestions: Inventory settings to propose to the user.
    """

    settings: RepositorySettings
    revisions: Revisions
    deployments: Mapping[str, str]
    ambiguities: tuple[str, ...] = ()
    inventory_changes: tuple[str, ...] = ()
    files: tuple[ChangedFile, ...] = ()
    suggestions: InventorySuggestions | None = None


class PlanTx(Protocol):
    """Database operations on plans. Locks are held until the transaction ends."""

    # Submitting a plan

    async def count_plans(
        self, workspace_id: WorkspaceId, deployment_id: DeploymentId, since: datetime
    ) -> PlanUsage:
        """Count the deployment's computing plans, and the workspace's plans from `since` on.

        Other calls for this workspace wait until this transaction ends, so that two simultaneous
        requests can't both pass a limit.
        """

    async def find_plan_by_key(
        self, workspace_id: WorkspaceId, deployment_id: DeploymentId, idempotency_key: str
    ) -> tuple[Plan, str] | None:
        """Return the plan with this idempotency key, and the digest of that plan's request body."""

    async def insert_plan(
        self, plan: Plan, *, idempotency_key: str | None = None, body_digest: str = ""
    ) -> None:
        """Insert a plan. Raises Conflict if the idempotency key is in use."""

    async def list_plans_to_supersede(self, supersede_key: str) -> Sequence[Plan]:
        """Lock and return the plans that a new plan with this key replaces, oldest first.

        Omits failed and already superseded plans. Also locks the key, so that if two plans are
        submitted at once, the second one sees the first.
        """

    async def extend_expiry(self, plan_id: PlanId, expires_at: datetime) -> None:
        """Keep a plan at least until `expires_at`."""

    async def mark_superseded(self, plan_id: PlanId, expires_at: datetime) -> None:
        """Mark a plan as superseded, and make it expire no later than `expires_at`.

        Does nothing if the plan is still computing.
        """

    # Running and ending it

    async def get_plan(self, plan_id: PlanId, *, lock: bool = False) -> Plan | None:
        """Return the plan. `lock` locks its row until the end of the transaction."""

    async def get_plan_inputs(self, plan: Plan) -> PlanInputs:
        """Return the workspace's inventory and the deployed versions, as one consistent snapshot.

        Raises NotFound if the plan's deployment has been deleted.
        """

    async def save_repository_record(self, plan_id: PlanId, record: RepositoryRecord) -> None: ...

    async def get_repository_record(self, plan_id: PlanId) -> RepositoryRecord | None:
        """Return the record, or None unless the plan is for a whole repository."""

    async def complete_plan(
        self, plan: Plan, report_json: bytes, push_changes: PushChanges | None = None
    ) -> bool:
        """Save a completed plan and its JSON report. Returns False if it had already ended."""

    async def save_overview(self, plan_id: PlanId, headline: Headline, brief_json: bytes) -> None:
        """Save a completed plan's one-line summary, and its JSON report without diffs."""

    async def save_failed_plan(self, plan: Plan) -> None:
        """Save a failed plan, and enqueue jobs to report it and to stop its running agents.

        Raises IllegalTransition if the plan is no longer computing.
        """

    # Reports and history

    async def get_report(
        self, plan_id: PlanId, *, omits_running_targets: bool = False
    ) -> PlanReport | None:
        """Build the report from the plan's current rows, with overrides applied.

        With `omits_running_targets`, it has no targets at all while the plan is computing.
        """

    async def get_report_json(self, plan_id: PlanId, *, is_brief: bool = False) -> bytes | None:
        """Return the saved report, or None. `is_brief` selects the one from `save_overview`."""

    async def list_plans(
        self, workspace_id: WorkspaceId, deployment_id: DeploymentId, before: str, limit: int
    ) -> Sequence[Plan]:
        """Return a page, newest first. `before` is the last id of the previous page, or ""."""

    async def list_planned_commits(self, supersede_key: str) -> Sequence[PlannedCommit]:
        """Return a pull request's most recently planned commits, newest first."""

    async def save_planned_commits(
        self, supersede_key: str, deployment_id: DeploymentId, commits: Sequence[PlannedCommit]
    ) -> None:
        """Replace the list of planned commits. Also deletes all lists not saved for 90 days."""

    # Periodic cleanup

    async def list_overdue_plans(self, now: datetime) -> Sequence[Plan]:
        """Lock and return the computing plans whose deadline has passed, earliest deadline first.

        Skips plans that another transaction has locked.
        """

    async def delete_expired(self, now: datetime) -> int:
        """Delete the expired plans, and return their number.

        Keeps a plan while it or one of its invocations is computing, because the agent must first
        remove the objects that it created on other systems.
        """
