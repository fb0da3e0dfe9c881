"""The interfaces for reading pull requests from GitHub (`Forge`), and for storing their state.

Webhook events can arrive twice or out of order. Each is saved as a `Delivery`. A worker then locks
the pull request, applies its pending deliveries to the `PullRequestState`, and requests plans.

A `pr_key` is `HOST/OWNER/REPO#NUMBER`, followed by `@SHA` for a merge group. A `pr_or_commit` is
that, or `HOST/OWNER/REPO@SHA`.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import StrEnum
from typing import Protocol

from foretell.engine.store.inventory import TargetIds
from foretell.engine.store.reports import CheckNotice, Head, ReportLocation
from foretell.model.context import TargetBranch
from foretell.model.plan import DeploymentId, Plan, PlanId, WorkspaceId
from foretell.model.pull_request import Event, InputsChanged, PullRequest, QueueEntry

NO_COMMIT = ""
_NEVER = datetime.fromtimestamp(0, UTC)


class Reaction(StrEnum):
    """A reaction to a comment, see "Reactions" in GitHub's REST API."""

    SEEN = "eyes"
    CONFUSED = "confused"


class Forge(Protocol):
    """The service that hosts the pull requests, such as GitHub.

    Methods raise Unavailable or RateLimited if a retry may help. If a permission is missing, they
    raise Forbidden with a message that names it.
    """

    async def get_pull_request(self, owner: str, repo: str, number: int) -> PullRequest | None:
        """Return the pull request, or None if it doesn't exist or isn't visible."""

    async def list_changed_files(self, owner: str, repo: str, number: int) -> frozenset[str] | None:
        """Return all changed paths, including the old and the new path of a renamed file.

        Returns None if the list is incomplete: GitHub lists at most 3,000 files.
        """

    async def list_files_since(
        self, owner: str, repo: str, base: str, head: str
    ) -> frozenset[str] | None:
        """Return the paths changed in `head` since its merge base with `base`. None if unknown."""

    async def compare_with_branch(
        self, owner: str, repo: str, branch: str, sha: str
    ) -> TargetBranch | None:
        """Return the tip of a branch and its merge base with `sha`. None if they have none."""

    async def list_merge_queue(
        self, owner: str, repo: str, branch: str
    ) -> Mapping[str, QueueEntry]:
        """Return the entries of a branch's merge queue, by the head commit of their group."""

    async def has_write_access(self, owner: str, repo: str, login: str) -> bool: ...

    async def add_reaction(
        self, owner: str, repo: str, comment_id: int, reaction: Reaction
    ) -> None:
        """Add an emoji reaction to a pull request comment. Idempotent."""


@dataclass(frozen=True, slots=True)
class Delivery:
    """One received webhook event.

    Attributes:
        digest: A hash of the body. GitHub signs the body but not the `id`, so only this detects an
            event that is replayed with a new id.
    """

    id: str
    digest: str
    pr_or_commit: str
    event: Event | InputsChanged
    received_at: datetime


@dataclass(frozen=True, slots=True)
class PullRequestState:
    """The latest state of a pull request.

    Attributes:
        before: The head before the last push. It orders events that have the same timestamp.
        planned_sha: The head that was planned automatically.
        planned_deployments: The deployments that were planned for this or an earlier head, also on
            request. They are planned again after each push, and after reopening.
        requested_sha: The head for which a person with write access requested a plan. With
            `Forks.ON_REQUEST`, a fork is planned only at this commit.
        notice: The check to show if the head has no plan.
        workspace_id: None if the repository belongs to no workspace (a tenant of the server).
        requested_at: The time of the newest request for `requested_sha`, by GitHub's clock.
        closed_at: The last time at which the pull request is known to have been closed.
    """

    pull_request: PullRequest
    before: str = NO_COMMIT
    planned_sha: str = NO_COMMIT
    requested_sha: str = NO_COMMIT
    planned_deployments: tuple[DeploymentId, ...] = ()
    notice: CheckNotice | None = None
    workspace_id: WorkspaceId | None = None
    requested_at: datetime = _NEVER
    closed_at: datetime = _NEVER

    @property
    def is_head_planned(self) -> bool:
        """Whether each deployment that the head affects has a plan."""
        return self.planned_sha == self.pull_request.sha

    @property
    def head(self) -> Head | None:
        """The commit to report on. None if it's closed, or belongs to no workspace."""
        pull = self.pull_request
        if self.workspace_id is None or not pull.is_open:
            return None
        return Head.from_pull_request(self.workspace_id, pull.key, pull.sha)

    def with_planned(self, ids: Iterable[DeploymentId]) -> "PullRequestState":
        return replace(self, planned_deployments=tuple(sorted({*self.planned_deployments, *ids})))


class PullRequestTx(Protocol):
    """Database operations on pull requests within one transaction."""

    async def insert_delivery(self, delivery: Delivery) -> bool:
        """Save a webhook event. Returns False if its id or its digest is already stored."""

    async def lock_pr_or_commit(self, pr_or_commit: str) -> bool:
        """Take a lock for this transaction. Returns False at once if another one holds it."""

    async def list_pending_deliveries(self, pr_or_commit: str) -> Sequence[Delivery]:
        """Return the unhandled webhook events of a pull request or commit, oldest first."""

    async def finish_deliveries(self, deliveries: Sequence[Delivery]) -> None:
        """Mark webhook events as handled. Keeps their ids and digests to detect duplicates."""

    async def prune_pull_requests(self, before: datetime) -> None:
        """Delete webhook events and closed pull requests that are older than `before`."""

    async def get_pull_request_state(self, pr_key: str) -> PullRequestState | None: ...

    async def save_pull_request_state(
        self, pr_key: str, state: PullRequestState, at: datetime
    ) -> None: ...

    async def list_open_pull_requests(
        self, workspace_ids: Sequence[WorkspaceId]
    ) -> Sequence[PullRequestState]:
        """Return the open pull requests, most recently saved first. Omits merge queue groups."""

    async def mark_outdated(
        self,
        workspace_id: WorkspaceId,
        deployment_ids: Collection[DeploymentId],
        targets: Collection[TargetIds] | None,
        at: datetime,
    ) -> Sequence[Plan]:
        """Mark the deployments as changed, and their plans that have one of `targets` as outdated.

        None stands for all targets. Returns the newly marked plans, except for superseded ones.
        """

    async def keep_outdated(self, plan_id: PlanId) -> None:
        """Set `is_outdated` and `stays_outdated` of a plan."""

    async def take_changed_deployments(
        self, workspace_id: WorkspaceId, *, quiet_since: datetime, waiting_since: datetime
    ) -> Sequence[DeploymentId]:
        """Unmark and return the deployments whose last or first change is at least this old."""

    async def has_changed_deployments(self, workspace_id: WorkspaceId) -> bool:
        """Return whether any deployment is still marked as changed."""

    async def list_pull_requests_to_refresh(self, workspace_id: WorkspaceId) -> Sequence[str]:
        """Return the keys of the open pull requests, even of those whose first event is running."""

    async def search_inventories(self, word: str) -> Mapping[WorkspaceId, frozenset[str]]:
        """Return the ids of the inventory items whose JSON contains `word`, by workspace.

        Ignores case, and doesn't search policies.
        """

    async def list_plans_of_pull_request(
        self, owner: str, repo: str, number: int, *, key_prefix: str = ""
    ) -> Sequence[Plan]:
        """Lock and return the pull request's plans in all workspaces, oldest first.

        Omits failed plans, and those that a newer plan has superseded. `key_prefix` selects plans
        by the beginning of their idempotency key.
        """

    async def list_pull_requests_of_head(self, head: Head) -> Sequence[PullRequestState]:
        """Return the open pull requests and merge groups that have this head."""

    async def list_webhook_plans(self, state: PullRequestState) -> Sequence[Plan]:
        """Return the webhook's plans of a pull request's head, newest first.

        Includes failed plans. Omits plans that `mark_superseded` has marked, and those against
        an earlier target branch.
        """

    async def list_requested_plans(
        self, location: ReportLocation, requested_sha: str
    ) -> Sequence[Plan]:
        """Return the API's plans of a location's commit, for any pull request, newest first.

        `requested_sha` is another name for that commit, such as that of its merge commit. Omits
        plans that were superseded before they finished.
        """

    async def list_plans_of_commit(self, owner: str, repo: str, sha: str) -> Sequence[Plan]:
        """Return a commit's newest plan for each deployment, pull request and set of selectors.

        A plan from the webhook and one from the API count separately.

        Includes failed plans, and plans that only have a check on this commit, such as that of its
        merge commit. Omits plans that `mark_superseded` has marked.
        """
