"""The interfaces for publishing plans as comments and checks, and for tracking those.

All plans of a pull request update the same comment, and workers can finish them in any order. So a
worker takes a *lease*, a lock that expires, before it writes. The store also records the newest
plan as the *owner* of each comment and check, so that a slow plan of an earlier push can't
overwrite them. These records outlive the plans, as the comment does.
"""

from collections.abc import Sequence
from dataclasses import astuple, dataclass
from datetime import UTC, datetime, timedelta
from typing import Protocol
from uuid import UUID

from foretell.engine.store.queue import Job, Step
from foretell.model.conclusion import Conclusion
from foretell.model.plan import DeploymentId, Plan, PlanId, WorkspaceId
from foretell.model.plan_report import PlanReport

UNCONFIRMED = "unconfirmed"
"""Replaces the stored digest if GitHub may or may not have received a write."""
_NO_PLAN_ID = PlanId(str(UUID(int=0)))
_END_OF_TIME = datetime(9999, 1, 1, tzinfo=UTC)


@dataclass(frozen=True, slots=True)
class CheckNotice:
    """The content of a check for a commit that has no plan.

    Attributes:
        title: Self-contained plain text, because a commit status has no summary.
        summary: Markdown.
        conclusion: None keeps the check pending.
    """

    title: str
    summary: str
    conclusion: Conclusion | None


@dataclass(frozen=True, slots=True)
class Head:
    """A commit that the webhook reports on. Several pull requests can share it, and its check."""

    workspace_id: WorkspaceId
    host: str
    owner: str
    repo: str
    sha: str

    @classmethod
    def from_pull_request(cls, workspace_id: WorkspaceId, pr_key: str, sha: str) -> "Head":
        host, owner, repo = pr_key.partition("#")[0].split("/")
        return cls(workspace_id, host, owner, repo, sha=sha)

    @classmethod
    def from_job_id(cls, job_id: str) -> "Head | None":
        """Parse the id of a `report` job. Return None for the id of a plan."""
        workspace_id, *commit = job_id.split("/")
        return cls(WorkspaceId(workspace_id), *commit) if commit else None

    def make_report_job(self) -> Job:
        return Job(Step.REPORT, "/".join(astuple(self)))


@dataclass(frozen=True, slots=True)
class HeadOwner:
    """The owner of the webhook's comments and checks, which belong to no single plan.

    Their writers read the current state under the lease, so each of them counts as the newest.
    """

    id: PlanId = _NO_PLAN_ID
    created_at: datetime = _END_OF_TIME


class Reporter(Protocol):
    """Shows a plan on another system, such as GitHub. Idempotent."""

    async def report(self, plan: Plan, report: PlanReport) -> None:
        """Show a plan that was requested for one deployment."""

    async def report_head(self, head: Head) -> None:
        """Show the current state of the webhook's plans of a commit, or why it has none."""


@dataclass(frozen=True, slots=True)
class ReportLocation:
    """The pull request or commit on which a deployment's plans are reported.

    Attributes:
        scope_id: Plans with the same id share a comment. See `get_location_id`.
        owner: The repository's owner. Like `repo`, it's case-insensitive.
        commit: The planned commit. All commits of a pull request share one comment and lease.
            Without a `pr_number`, each commit has its own lease.
    """

    scope_id: DeploymentId | WorkspaceId
    owner: str
    repo: str
    pr_number: int | None
    commit: str


def get_location_id(plan: Plan) -> DeploymentId | WorkspaceId:
    """Return the `scope_id`. The webhook's plans share one comment per workspace (tenant)."""
    return plan.workspace_id if plan.request.is_from_webhook else plan.deployment_id


@dataclass(frozen=True, slots=True)
class Lease:
    """The state of a `ReportLocation` at the time that a worker acquired its lease.

    Attributes:
        is_newest: False if a newer plan owns the comment.
        comment_digest: The digest of the comment's last text, or "". If it's set without a
            `comment_id`, an attempt to create the comment returned no id, so the comment may exist.
        has_duplicate_name: Whether the workspace has another deployment with the same name.
    """

    is_newest: bool
    comment_id: int | None = None
    comment_digest: str = ""
    has_duplicate_name: bool = False


@dataclass(frozen=True, slots=True)
class PublishedCheck:
    """A check run or commit status.

    Attributes:
        external_id: Foretell's id for the check.
        check_id: GitHub's id. None for a commit status, and until the check run is created.
        digest: The digest of the last published content, or "".
        is_open: Whether the check has yet to finish.
    """

    external_id: str
    commit: str
    name: str = ""
    check_id: int | None = None
    digest: str = ""
    is_open: bool = False


class ReportTx(Protocol):
    """Database operations on published comments and checks.

    The `save_*` methods check no lease. Between `acquire_lease` and `release_lease`, call:

        for the comment    `renew_lease` (stop if False), GitHub, `save_comment`
        for each check     `claim_check` (stop if None), GitHub, `save_check`
    """

    async def acquire_lease(
        self, location: ReportLocation, plan: Plan | HeadOwner, writer_id: str, ttl: timedelta
    ) -> Lease | None:
        """Lock `location` for `ttl`. Returns None if another writer has the lease.

        Even then, a newer `plan` becomes the owner, which makes the other writer's `renew_lease`
        return False. Also deletes all records of comments and checks that were unused for 90 days.
        """

    async def get_reported_commit(self, plan: Plan) -> str:
        """Return the pull request's head commit at the time that the plan was first reported.

        A retry gets the commit of the plan that it repeats. Returns "" if the plan has no pull
        request, hasn't been reported, or no longer owns its deployment's comment.
        """

    async def list_reported_plans(self, head: Head, pr_number: int) -> Sequence[PlanId]:
        """Return each deployment's newest requested plan of a pull request's head."""

    async def renew_lease(
        self, location: ReportLocation, plan_id: PlanId, writer_id: str, ttl: timedelta
    ) -> bool:
        """Extend the lease. Returns False if another writer has it, or the plan is outdated."""

    async def release_lease(self, location: ReportLocation, writer_id: str) -> None: ...

    async def save_comment(
        self, location: ReportLocation, comment_id: int | None, digest: str
    ) -> None: ...

    async def claim_check(
        self, location: ReportLocation, plan: Plan | HeadOwner, external_id: str
    ) -> PublishedCheck | None:
        """Make `plan` the owner of a check, and return the check. None if a newer plan owns it."""

    async def save_check(self, location: ReportLocation, check: PublishedCheck) -> None:
        """Update a check that `claim_check` has returned."""

    async def list_abandoned_checks(
        self, location: ReportLocation, plan: Plan | HeadOwner, *, is_plan_superseded: bool
    ) -> Sequence[PublishedCheck]:
        """Return the unfinished checks that no plan will complete, sorted by name.

        Args:
            is_plan_superseded: If False, return the checks of older plans on the pull request's
                other commits. If True, return those of `plan` itself.
        """

    async def list_open_checks(self, location: ReportLocation) -> Sequence[PublishedCheck]:
        """Return the checks on `location.commit` that are unfinished, or may be."""

    async def list_claimable_checks(
        self, location: ReportLocation, plan: Plan | HeadOwner
    ) -> Sequence[PublishedCheck]:
        """Return the commit's published checks that no newer plan owns, sorted by name."""
