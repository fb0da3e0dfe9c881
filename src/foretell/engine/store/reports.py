"""Reporters, and the stored state of comments and checks.

This state is stored separately from the plans, because a comment is kept longer than its plans.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Protocol

from foretell.model.conclusion import Conclusion
from foretell.model.plan import DeploymentId, Plan, PlanId, WorkspaceId
from foretell.model.plan_report import PlanReport
from foretell.model.pull_request import PullRequest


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
class PostedNotice:
    """A notice for one head. It owns the check as a plan would, until a newer plan does."""

    id: str
    created_at: datetime
    workspace_id: WorkspaceId
    pull_request: PullRequest
    notice: CheckNotice


class Reporter(Protocol):
    """Shows a plan on another system, such as GitHub. Idempotent."""

    async def report(self, plan: Plan, report: PlanReport) -> None:
        """Show a plan that was requested for one deployment."""

    async def report_head(self, plan: Plan) -> None:
        """Show all plans that the webhook started for the head of `plan`, the newest of them."""

    async def report_notice(self, posted: PostedNotice) -> None:
        """Write the check of a head that has no plan."""


@dataclass(frozen=True, slots=True)
class ReportLocation:
    """The pull request or commit on which a deployment's plans are reported.

    `owner` and `repo` are case-insensitive. `commit` is the commit that was planned. All commits of
    a pull request share one location. Without a pull request, each commit has its own. The
    webhook's plans share one location, which has their workspace's id as `deployment_id`.
    """

    deployment_id: DeploymentId
    owner: str
    repo: str
    pr_number: int | None
    commit: str


def get_location_id(plan: Plan) -> DeploymentId:
    """Return the `deployment_id` of the plan's `ReportLocation`."""
    is_shared = plan.request.webhook.pull_request_key
    return DeploymentId(plan.workspace_id) if is_shared else plan.deployment_id


@dataclass(frozen=True, slots=True)
class Lease:
    """What a reporter learns about a `ReportLocation` when it acquires the right to write there.

    `is_newest` is False if a newer plan owns the comment. `comment_digest` is the digest of the
    comment's last text, "" if there was none. A digest without a `comment_id` means that a reporter
    tried to create the comment, but got no id back, so the comment may or may not exist.
    `has_duplicate_name` says whether the workspace has another deployment with the same name.
    """

    is_newest: bool
    comment_id: int | None = None
    comment_digest: str = ""
    has_duplicate_name: bool = False


@dataclass(frozen=True, slots=True)
class PublishedCheck:
    """A check run or commit status.

    `check_id` is None for a status, and until GitHub has created the check run. `digest` is the
    digest of the last content, "" if there was none. `is_open` says that the check hasn't ended.
    """

    external_id: str
    commit: str
    name: str = ""
    check_id: int | None = None
    digest: str = ""
    is_open: bool = False


class ReportTx(Protocol):
    """Database operations on published comments and checks, within one transaction.

    A reporter needs an expiring lease to write to a location. Only the newest plan may write the
    comment.
    """

    async def acquire_lease(
        self, location: ReportLocation, plan: Plan, writer_id: str, ttl: timedelta
    ) -> Lease | None:
        """Lock `location` to report `plan` there. Returns None if another worker has the lease."""

    async def get_reported_commit(self, plan: Plan) -> str:
        """Return the pull request's head commit at the time that the plan was first reported.

        Returns "" if the plan hasn't been reported yet, or if a newer plan has been reported since.
        """

    async def renew_lease(
        self, location: ReportLocation, plan_id: PlanId, writer_id: str, ttl: timedelta
    ) -> bool:
        """Extend the lease.

        Returns False if another worker holds the lease, or if a newer plan is being reported or has
        been reported at this location.
        """

    async def release_lease(self, location: ReportLocation, writer_id: str) -> None: ...

    async def save_comment(
        self, location: ReportLocation, comment_id: int | None, digest: str
    ) -> None: ...

    async def claim_check(
        self, location: ReportLocation, plan: Plan | PostedNotice, external_id: str
    ) -> PublishedCheck | None:
        """Make `plan` the owner of a check, and return the check. None if a newer plan owns it."""

    async def save_check(self, location: ReportLocation, check: PublishedCheck) -> None: ...

    async def list_outdated_checks(
        self, location: ReportLocation, plan: Plan, *, is_plan_outdated: bool
    ) -> Sequence[PublishedCheck]:
        """Return the unfinished checks of older plans for other commits, sorted by name.

        If `is_plan_outdated` is true, return the unfinished checks of `plan` itself instead. For a
        plan of the webhook, that's the check of its head.
        """

    async def list_removed_target_checks(
        self, location: ReportLocation, plan: Plan
    ) -> Sequence[PublishedCheck]:
        """Return the commit's checks that older plans wrote but `plan` didn't, sorted by name."""
