"""The storage interface for a plan's targets, invocations and results.

A *target* is one deployment on one resource, such as `web` on `prod-eu`. An *invocation* is one
agent, such as Helm, planning one target. It's *settled* once it has a final status:

    insert_targets -> start_attempt -> save_done or save_final_status    (settled)
                        ^       |
                        +-------+ save_pending or save_message           (call the agent again)
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Protocol

from foretell.engine.planned import FinalStatus, PlannedApplication, PlannedTarget
from foretell.model.context import DispatchContext
from foretell.model.invocation import Invocation, Status
from foretell.model.plan import InvocationId, Plan, PlanId, ResultId, TargetId
from foretell.model.result import Done, KindResult, Pending
from foretell.model.state import TargetState
from foretell.model.verdict import Verdict


class InvocationTx(Protocol):
    """Database operations on targets and invocations.

    Two workers can run the same job, and the first to settle the invocation wins. After that, each
    `save_*` method changes nothing and returns False.
    """

    async def insert_targets(
        self, plan: Plan, targets: Sequence[PlannedTarget], at: datetime
    ) -> None:
        """Save the targets with their invocations, and set the plan's `fanned_out_at`.

        Raises IllegalTransition if the plan already has targets, or has ended.
        """

    async def start_attempt(self, invocation_id: InvocationId, at: datetime) -> Invocation | None:
        """Count a call of the agent, and return the invocation. None if it's settled or deleted.

        The first attempt sets `started_at`. As the first statement of a transaction, this commits
        at once, so that the attempt counts even if it fails.
        """

    async def save_pending(self, invocation_id: InvocationId, pending: Pending) -> bool:
        """Save the agent's state for its next call."""

    async def save_message(self, invocation_id: InvocationId, message: str) -> bool:
        """Count a failed attempt of an unsettled invocation, and save its error."""

    async def save_done(
        self, invocation_id: InvocationId, done: Done, verdicts: Sequence[Verdict], at: datetime
    ) -> bool:
        """Settle an invocation with its results and the verdicts of the policy rules.

        `done` needs at least one result. The results' `unmasked` values are never saved.
        """

    async def save_final_status(
        self, invocation_id: InvocationId, final_status: FinalStatus, at: datetime
    ) -> bool:
        """Settle an invocation without results, for example after a timeout."""

    async def insert_applications(
        self,
        target_id: TargetId,
        invocation_id: InvocationId,
        applications: Sequence[PlannedApplication],
        at: datetime,
    ) -> None:
        """Save each application that an agent found in a cluster as a settled target of its own.

        The ids are those of the cluster. This isn't idempotent: call it only if `save_done` has
        returned True for the invocation in the same transaction.
        """

    async def insert_verdicts(
        self, invocation_id: InvocationId, verdicts: Sequence[Verdict], at: datetime
    ) -> None:
        """Save the verdicts on an invocation that has no results."""

    # Progress and results

    async def has_unsettled_invocations(self, plan_id: PlanId) -> bool:
        """Return whether any invocation is still computing. Faster than counting them."""

    async def count_unsettled_invocations(self, plan_id: PlanId) -> int: ...

    async def list_unsettled_invocation_ids(self) -> frozenset[InvocationId]:
        """Return the unsettled invocations of all plans."""

    async def get_context(self, invocation_id: InvocationId) -> DispatchContext | None:
        """Return the agent's input. None for a skipped invocation, or that of an application."""

    async def get_invocation_with_results(self, plan_id: PlanId, id: str) -> Invocation | None:
        """Return an invocation with its results, or None if it has no results yet.

        `id` is the id of the invocation, or of one of its results.
        """

    async def list_results(self, invocation_id: InvocationId) -> tuple[KindResult, ...]:
        """Return the invocation's results, including their current and proposed content."""

    async def get_result(
        self, plan_id: PlanId, result_id: ResultId
    ) -> tuple[Status, KindResult] | None:
        """Return the invocation's status, and the result with its current and proposed content."""

    async def lock_results(self, plan_id: PlanId) -> None:
        """Take a lock for this transaction, so that only one worker loads all results at a time.

        The lock is advisory: it blocks only other calls of this method for the same plan.
        """

    # The first round has the targets of `insert_targets`. For a whole repository, the `conclude`
    # step can add later rounds, for example to render a changed file that no target has read.

    async def get_first_round(self, plan_id: PlanId) -> Sequence[TargetState]:
        """Return the first round's targets and applications, including replaced ones.

        Overrides are applied. The results have diffs, but no current and proposed content.
        """

    async def end_first_round(self, plan_id: PlanId) -> bool:
        """Record that the plan is ready for `conclude`. Only the first call returns True."""

    async def mark_replaced(self, target_ids: Collection[TargetId]) -> None:
        """Omit targets of the first round from their plan's report."""

    async def insert_later_targets(
        self,
        plan: Plan,
        targets: Sequence[TargetState],
        invocations: Mapping[InvocationId, Invocation],
        at: datetime,
    ) -> None:
        """Add the settled targets of later rounds. `invocations` has their contexts and results."""
