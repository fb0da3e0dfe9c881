"""The interface of the database. One transaction can both write rows and enqueue jobs."""

from collections.abc import (
    AsyncIterator,
    Collection,
    Iterable,
    Mapping,
    Sequence,
)
from contextlib import AbstractAsyncContextManager
from datetime import datetime
from typing import Protocol

from foretell.engine.store.pages import PageTx
from foretell.engine.store.pull_requests import PullRequestTx
from foretell.engine.store.reports import ReportTx
from foretell.engine.store.rows import (
    FinalStatus,
    Job,
    ObservedTarget,
    OverriddenDenial,
    OverrideRecord,
    PlanInputs,
    PlannedApplication,
    PlannedTarget,
    QueueState,
    RecordedVersion,
    RepositoryRecord,
    RequestContext,
    Token,
    Workspace,
)
from foretell.model.context import Deployed, DispatchContext
from foretell.model.inventory import (
    AgentSpec,
    Deployment,
    Inventory,
    InventoryItem,
    InventoryKind,
    Policy,
)
from foretell.model.invocation import Invocation, Status
from foretell.model.limits import PlanUsage
from foretell.model.override import PlanOverride
from foretell.model.plan import (
    DeploymentId,
    EnvironmentId,
    InvocationId,
    Plan,
    PlanId,
    ResourceId,
    ResultId,
    TargetId,
    WorkspaceId,
)
from foretell.model.plan_report import PlanReport
from foretell.model.push import PlannedCommit, PushChanges
from foretell.model.result import Done, KindResult, Pending
from foretell.model.state import TargetState
from foretell.model.verdict import Verdict
from foretell.report.sections.headline.model import Headline
from foretell.system.clock import Clock
from foretell.system.rate_limit import RateLimiter


class PlanTx(Protocol):
    """Database operations on plans within one transaction.

    Enqueued jobs are committed together with the rows. If an invocation is already settled, methods
    such as `save_done` and `save_pending` change nothing and return False.
    """

    async def enqueue(self, jobs: Sequence[Job]) -> None: ...

    async def count_plans(
        self, workspace_id: WorkspaceId, deployment_id: DeploymentId, since: datetime
    ) -> PlanUsage:
        """Count the deployment's running plans, and the workspace's plans from `since` on.

        Other calls for this workspace wait until this transaction ends.
        """

    async def find_plan_by_key(
        self, workspace_id: WorkspaceId, deployment_id: DeploymentId, idempotency_key: str
    ) -> tuple[Plan, str] | None:
        """Return the plan with this idempotency key, and the digest of that plan's request body."""

    async def insert_plan(
        self, plan: Plan, *, idempotency_key: str | None = None, body_digest: str = ""
    ) -> None:
        """Insert a plan. Raises Conflict if the idempotency key is in use."""

    async def get_plan(self, plan_id: PlanId, *, lock: bool = False) -> Plan | None:
        """Return the plan. `lock` locks its row until the end of the transaction."""

    async def list_plans_to_supersede(self, supersede_key: str) -> Sequence[Plan]:
        """Return the plans that a new plan with this key replaces, oldest first.

        The key comes from `make_supersede_key`, and is locked until the end of the transaction.
        """

    async def save_failed_plan(self, plan: Plan) -> None:
        """Save a failed plan and enqueue jobs to report it and stop its unsettled invocations.

        Raises IllegalTransition if the plan is no longer computing.
        """

    async def mark_superseded(self, plan_id: PlanId, expires_at: datetime) -> None:
        """Mark a finished plan as superseded, and make it expire no later than `expires_at`."""

    async def get_plan_inputs(self, plan: Plan) -> PlanInputs: ...

    async def insert_targets(
        self, plan: Plan, targets: Sequence[PlannedTarget], at: datetime
    ) -> None:
        """Save targets and invocations, and set `fanned_out_at`."""

    async def save_repository_record(self, plan_id: PlanId, record: RepositoryRecord) -> None: ...

    async def get_repository_record(self, plan_id: PlanId) -> RepositoryRecord | None:
        """Return the record, or None unless the plan is for a whole repository."""

    async def start_attempt(self, invocation_id: InvocationId, at: datetime) -> Invocation | None:
        """Increment the invocation's attempt count, and return the invocation.

        Returns None if it's settled. The first attempt sets `started_at`. If this
        call is the first statement of the transaction, the update is committed at once.
        """

    async def save_pending(self, invocation_id: InvocationId, pending: Pending) -> bool:
        """Save the agent's state for its next call. Returns False if the invocation has ended."""

    async def save_message(self, invocation_id: InvocationId, message: str) -> bool:
        """Save the reason why an unsettled invocation has no results yet."""

    async def save_done(
        self, invocation_id: InvocationId, done: Done, verdicts: Sequence[Verdict], at: datetime
    ) -> bool:
        """Save the results, without their `unmasked` values, and the verdicts."""

    async def insert_applications(
        self,
        target_id: TargetId,
        invocation_id: InvocationId,
        applications: Sequence[PlannedApplication],
        at: datetime,
    ) -> None:
        """Add an invocation's applications to its plan, as settled targets with their verdicts.

        Call it only in the transaction in which `save_done` has returned True for the invocation.
        """

    async def insert_verdicts(
        self, invocation_id: InvocationId, verdicts: Sequence[Verdict], at: datetime
    ) -> None:
        """Save the verdicts on an invocation that has no results."""

    async def save_final_status(
        self, invocation_id: InvocationId, final_status: FinalStatus, at: datetime
    ) -> bool: ...

    async def get_invocation_with_results(self, plan_id: PlanId, id: str) -> Invocation | None:
        """Return an invocation with its results, or None if it has no results yet.

        `id` is the id of the invocation, or of one of its results.
        """

    async def get_context(self, invocation_id: InvocationId) -> DispatchContext | None: ...

    async def list_results(self, invocation_id: InvocationId) -> tuple[KindResult, ...]:
        """Return the invocation's results, including their current and proposed content."""

    async def lock_results(self, plan_id: PlanId) -> None:
        """Lock the plan's results: other calls of this method wait until this transaction ends."""

    async def has_unsettled_invocations(self, plan_id: PlanId) -> bool:
        """Return whether any invocation is still computing. Faster than counting them."""

    async def count_unsettled_invocations(self, plan_id: PlanId) -> int: ...

    async def get_first_round(self, plan_id: PlanId) -> Sequence[TargetState]:
        """Return the fan-out's targets and applications, also those that `conclude` replaced.

        Their results don't have the current and proposed content.
        """

    async def end_first_round(self, plan_id: PlanId) -> bool:
        """Record that the plan waits for `conclude`. Returns False if that was known already."""

    async def mark_replaced(self, target_ids: Collection[TargetId]) -> None:
        """Take targets of the first round out of their plan's report."""

    async def insert_later_targets(
        self,
        plan: Plan,
        targets: Sequence[TargetState],
        invocations: Mapping[InvocationId, Invocation],
        at: datetime,
    ) -> None:
        """Add the settled targets of later rounds. `invocations` has their contexts and results."""

    async def get_report(
        self, plan_id: PlanId, *, omits_running_targets: bool = False
    ) -> PlanReport | None:
        """Return the report of the plan in its current state.

        With `omits_running_targets`, it has no targets while the plan is computing.
        """

    async def complete_plan(
        self, plan: Plan, report_json: bytes, push_changes: PushChanges | None = None
    ) -> bool:
        """Save a completed plan and its JSON report. Returns False if it had already ended."""

    async def list_planned_commits(self, supersede_key: str) -> Sequence[PlannedCommit]:
        """Return a pull request's most recently planned commits, newest first."""

    async def save_planned_commits(
        self, supersede_key: str, deployment_id: DeploymentId, commits: Sequence[PlannedCommit]
    ) -> None: ...

    async def list_overdue_plans(self, now: datetime) -> Sequence[Plan]:
        """Return the computing plans whose deadline has passed, oldest first."""

    async def enqueue_unsettled_invocations(self, plan_id: PlanId) -> None:
        """Enqueue all unsettled invocations of the plan."""

    async def enqueue_missing_jobs(self) -> int:
        """Enqueue a job for each unfinished invocation, plan or pull request event that lacks one.

        Returns the number of new jobs.
        """

    async def delete_expired(self, now: datetime) -> int:
        """Delete the expired plans and return how many were deleted."""

    async def list_unsettled_invocation_ids(self) -> frozenset[InvocationId]: ...

    async def list_agent_specs(self) -> Sequence[AgentSpec]:
        """Return the job agents of all workspaces, for the sweep."""

    async def list_policies(self, workspace_id: WorkspaceId) -> Sequence[Policy]: ...

    async def get_result(
        self, plan_id: PlanId, result_id: ResultId
    ) -> tuple[Status, KindResult] | None:
        """Return one result, including its current and proposed content."""

    async def list_plans(
        self, workspace_id: WorkspaceId, deployment_id: DeploymentId, before: str, limit: int
    ) -> Sequence[Plan]:
        """Return a page of plans, newest first. `before` is the last id of the previous page."""

    async def save_overview(self, plan_id: PlanId, headline: Headline, brief_json: bytes) -> None:
        """Save the first line of a completed plan, and its JSON report without diffs."""

    async def get_report_json(self, plan_id: PlanId, *, is_brief: bool = False) -> bytes | None:
        """Return the JSON report of a completed plan. If it `is_brief`, it has no diffs."""

    async def get_queue_state(self) -> QueueState: ...


class InventoryTx(Protocol):
    """Database operations on inventories. A `ref` is a UUID, a slug, an identifier or a name."""

    async def list_workspaces(self) -> Sequence[Workspace]:
        """Return all workspaces, sorted by slug."""

    async def find_workspace(self, ref: str) -> Workspace | None:
        """Return the workspace whose id or slug is `ref`."""

    async def put_workspace(self, workspace: Workspace) -> None: ...

    async def get_inventory(self, workspace_id: WorkspaceId) -> Inventory:
        """Return the whole inventory, with each list sorted by slug, identifier or name."""

    async def find_deployment(self, workspace_id: WorkspaceId, ref: str) -> Deployment | None:
        """Return the deployment whose id or slug is `ref`."""

    async def put_items(
        self, workspace_id: WorkspaceId, items: Iterable[InventoryItem]
    ) -> None: ...

    async def delete_items(
        self, workspace_id: WorkspaceId, kind: InventoryKind, ids: Sequence[str]
    ) -> None: ...

    async def list_recorded_versions(
        self, deployment_id: DeploymentId
    ) -> Sequence[RecordedVersion]:
        """Return what is deployed, without its config and variables."""

    async def list_observed_targets(
        self, deployment_id: DeploymentId, *, lock: bool = False
    ) -> Sequence[ObservedTarget]:
        """Return the saved list. Set `lock` to update it in this transaction."""

    async def save_observed_targets(
        self, deployment_id: DeploymentId, targets: Sequence[ObservedTarget]
    ) -> None:
        """Replace the whole list."""

    async def count_recorded_versions(self, ids: Sequence[str]) -> Mapping[str, int]:
        """Count the recorded versions by deployment, environment or resource id. Omits zeros."""

    async def record_deployed(
        self,
        deployment_id: DeploymentId,
        environment_id: EnvironmentId,
        resource_id: ResourceId,
        deployed: Deployed,
        at: datetime,
    ) -> None: ...


class OverrideTx(Protocol):
    """Database operations on overrides. They are never changed, and outlive their plan."""

    async def insert_override(self, record: OverrideRecord) -> None: ...

    async def list_overrides(self, plan_id: PlanId) -> Sequence[PlanOverride]:
        """Return the overrides of a plan, including inherited ones, oldest first.

        `get_first_round` and `get_report` already include the overrides in what they return.
        """

    async def insert_overridden_denials(
        self, plan: Plan, denials: Sequence[OverriddenDenial]
    ) -> None:
        """Record that overrides cover these denials of the plan, until its current expiry time."""

    async def list_overridden_denials(
        self, deployment_id: DeploymentId, pull_request_keys: Sequence[str]
    ) -> Sequence[OverriddenDenial]:
        """Return the pull requests' overridden denials, except those of revoked tokens."""

    async def save_overridden_plan(self, plan: Plan, report_json: bytes) -> bool:
        """Replace the JSON report of a completed plan and increment its override count."""

    async def list_override_log(
        self, workspace_id: WorkspaceId, before: str, limit: int
    ) -> Sequence[OverrideRecord]:
        """Return a page, newest first. `before` is the last id of the previous page, or ""."""


class TokenTx(Protocol):
    """Database operations on tokens."""

    async def insert_token(self, token: Token) -> None: ...

    async def find_token(self, digest: str) -> Token | None: ...

    async def get_request_context(
        self,
        digest: str,
        workspace: str,
        deployment: str = "",
        plan: str = "",
        *,
        is_session: bool = False,
    ) -> RequestContext:
        """Return the token, workspace, deployment and plan of a request, in one query.

        `digest` identifies an API token or, if `is_session`, a browser session. For a session, the
        returned token expires when the session does.
        """

    async def list_tokens(self, workspace_id: WorkspaceId | None) -> Sequence[Token]:
        """Return the workspace's tokens, newest first. If `workspace_id` is None, all tokens."""

    async def revoke_token(self, token_id: str, at: datetime) -> bool: ...


class InstallationTx(Protocol):
    """Database operations on the installation."""

    async def find_schema_problem(self) -> str:
        """Return why this version can't use the database's schema, and what to do. "" if it can."""

    async def get_or_set_installation_key_id(self, key_id: str) -> str:
        """Return the stored id of the installation key. If there is none, store `key_id`."""

    async def replace_installation_key_id(self, key_id: str) -> None:
        """Save the id of the installation key."""


class Tx(
    PlanTx,
    InventoryTx,
    OverrideTx,
    TokenTx,
    PullRequestTx,
    InstallationTx,
    ReportTx,
    PageTx,
    Protocol,
):
    """All database operations of one transaction."""


class Store(Protocol):
    """Stores rows and jobs. Raises Unavailable while the database can't be reached."""

    @property
    def rate_limiter(self) -> RateLimiter: ...

    @property
    def clock(self) -> Clock:
        """The time of the database. All times in rows come from it."""

    def begin(self) -> AbstractAsyncContextManager[Tx]:
        """Begin a transaction. It commits at the end of the block, unless the block raises."""

    def watch(self, plan_id: PlanId) -> AbstractAsyncContextManager[AsyncIterator[None]]:
        """Open an iterator for following a plan's progress.

        The iterator yields at once, and again whenever the plan or one of its invocations settles.
        """
