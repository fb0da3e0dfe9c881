"""Store a plan's targets, invocations and results.

An invocation has one *result* for each kind of output, and a verdict for each policy rule that was
evaluated.

An invocation shares a row of `deployment_plan_target_result` with its first result. Each further
result has its own row:

    id    invocation_id    position
    A     A                0           the invocation, and its first result once it has one
    B     A                1           its second result

An invocation is *settled* once it has a final status. Two workers can run the same invocation, so
the statements only update one that is still computing. The slower worker's `save_*` call changes
nothing and returns False.

    insert_targets -> start_attempt -> save_done or save_final_status    (settled)
                        ^       |
                        +-------+ save_pending or save_message           (call the agent again)

The statements are in `sql/invocation.sql`.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Any

from foretell.engine.planned import (
    FinalStatus,
    PlannedApplication,
    PlannedInvocation,
    PlannedTarget,
)
from foretell.errors import IllegalTransition
from foretell.frozen import asdict, get_fields, replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Invocation, Status
from foretell.model.plan import InvocationId, Plan, PlanId, ResultId, TargetId
from foretell.model.results.result import Done, KindResult, Pending, get_facts, make_done
from foretell.model.status.state import InvocationState, TargetState, strip_before_after
from foretell.model.verdict import Verdict
from foretell.server.metrics import record_invocation
from foretell.server.store.adapters import Json
from foretell.server.store.codec import decode, dump
from foretell.server.store.rows import (
    decode_invocation,
    decode_invocation_with_results,
    decode_result,
)
from foretell.server.store.session import Session
from foretell.system.ids import new_id


class Invocations(Session):
    """Database operations on invocations."""

    async def insert_targets(
        self, plan: Plan, targets: Sequence[PlannedTarget], at: datetime
    ) -> None:
        """Save the targets with their invocations, and set the plan's `fanned_out_at`.

        Raises IllegalTransition if the plan already has targets, or has ended.
        """
        if not await self.returns_row("set_fanned_out", {"plan_id": plan.id, "at": at}):
            raise IllegalTransition(f"plan {plan.id} already has targets, or has ended")

        await self.copy("copy_targets", (_make_target_row(plan, target) for target in targets))
        invocation_rows = (
            _make_invocation_row(invocation, plan.id, target.id, index=index, at=at)
            for target in targets
            for index, invocation in enumerate(target.invocations)
        )
        await self.copy("copy_invocations", invocation_rows)

        for target in targets:
            await self._record_settled_invocations(plan.id, target, at)

    async def _record_settled_invocations(
        self, plan_id: PlanId, target: PlannedTarget, at: datetime
    ) -> None:
        """Save verdicts and metrics of invocations that start out settled, such as skipped ones."""
        for invocation in target.invocations:
            if invocation.status is Status.COMPUTING:
                continue

            await self.insert_verdicts(invocation.id, invocation.verdicts, at)
            final_status = FinalStatus(invocation.status, invocation.reason, invocation.message)
            target_name = "/".join(target.target.key)
            self.call_after_commit(
                partial(
                    record_invocation, plan_id, target_name, invocation.agent.type, final_status
                )
            )

    async def mark_replaced(self, target_ids: Collection[TargetId]) -> None:
        """Omit targets of the first round from their plan's report."""
        await self.execute("mark_replaced", {"ids": list(target_ids)})

    async def amend_findings(self, target: TargetState, at: datetime) -> None:
        """Replace the findings and the verdicts of a settled target."""
        for state in target.invocations:
            for result in state.results:
                findings = Json(dump(result.findings))
                await self.execute("amend_findings", {"id": result.id, "findings": findings})
            await self.execute("delete_verdicts", {"invocation_id": state.id})
            verdicts = [replace(verdict, overrides=()) for verdict in state.verdicts]
            await self.insert_verdicts(state.id, verdicts, at)

    async def insert_later_targets(
        self,
        plan: Plan,
        targets: Sequence[TargetState],
        invocations: Mapping[InvocationId, Invocation],
        at: datetime,
    ) -> None:
        """Add the settled targets of later rounds. `invocations` has their contexts and results."""
        # Insert each invocation as computing, then settle it with the usual `save_*` method.
        for target in targets:
            columns = asdict(replace(target, invocations=()))
            await self.execute("insert_later_target", {**columns, "plan_id": plan.id})

            for index, state in enumerate(target.invocations):
                invocation = invocations.get(state.id)
                context = invocation.context if invocation else None
                planned = PlannedInvocation(
                    state.id, state.agent, timeout=timedelta(0), context=context
                )
                row = _make_invocation_row(planned, plan.id, target.id, index=index, at=at)
                await self.copy("copy_invocations", [row])
                await self._settle_later_invocation(state, invocation, at)

    async def _settle_later_invocation(
        self, state: InvocationState, invocation: Invocation | None, at: datetime
    ) -> None:
        """Settle an invocation of a later round. `invocation` is None if it has no results."""
        if invocation:
            # After a revert, only `state` has the amended findings.
            pairs = zip(invocation.results, state.results, strict=True)
            results = tuple(replace(result, findings=own.findings) for result, own in pairs)
            done = make_done(results, state.evidence, state.facts)
            await self.save_done(state.id, done, state.verdicts, at)
        else:
            final_status = FinalStatus.from_state(state)
            await self.save_final_status(state.id, final_status, at)
            await self.insert_verdicts(state.id, state.verdicts, at)

    async def start_attempt(self, invocation_id: InvocationId, at: datetime) -> Invocation | None:
        """Count a call of the agent, and return the invocation. None if it's settled or deleted.

        The first attempt sets `started_at`. As the first statement of a transaction, this commits
        at once, so that the attempt counts even if it fails.
        """
        row = await self.fetch_first("start_attempt", {"invocation_id": invocation_id, "at": at})
        return decode_invocation(row) if row else None

    async def save_pending(self, invocation_id: InvocationId, pending: Pending) -> bool:
        """Save the agent's state for its next call."""
        return await self.returns_row(
            "save_pending",
            {
                "invocation_id": invocation_id,
                "state": Json(dump(pending.state)),
                "message": pending.message,
            },
        )

    async def save_message(self, invocation_id: InvocationId, message: str) -> bool:
        """Count a failed attempt of an unsettled invocation, and save its error."""
        return await self.returns_row(
            "save_message", {"invocation_id": invocation_id, "message": message}
        )

    async def save_done(
        self, invocation_id: InvocationId, done: Done, verdicts: Sequence[Verdict], at: datetime
    ) -> bool:
        """Settle an invocation with its results and the verdicts of the policy rules.

        `done` needs at least one result. The results' `unmasked` values are never saved.
        """
        first, *others = done.results
        params = {
            "invocation_id": invocation_id,
            "at": at,
            "evidence": Json(dump(get_fields(done.evidence) | get_fields(get_facts(done)))),
            **_make_result_params(first),
        }
        if others:
            statement_name = "save_done_kinds"
            params |= _make_additional_results_params(others)
        else:
            statement_name = "save_done"

        is_saved = await self._settle(statement_name, params, FinalStatus.from_outcome(done))
        if is_saved:
            await self.insert_verdicts(invocation_id, verdicts, at)
        return is_saved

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
        if not applications:
            return

        environments = [application.environment for application in applications]
        new_invocation_ids = [InvocationId(new_id()) for _ in applications]
        await self.execute(
            "insert_applications",
            {
                "target_id": target_id,
                "invocation_id": invocation_id,
                "invocation_ids": new_invocation_ids,
                "target_ids": [
                    application.make_target_id(target_id) for application in applications
                ],
                "resource_ids": [application.resource.id for application in applications],
                "names": [application.resource.name for application in applications],
                "identifiers": [application.resource.identifier for application in applications],
                "clusters": [application.cluster for application in applications],
                "environment_ids": [environment and environment.id for environment in environments],
                "environment_names": [
                    environment and environment.name for environment in environments
                ],
            },
        )

        for new_invocation_id, application in zip(new_invocation_ids, applications, strict=True):
            await self.save_done(new_invocation_id, application.done, application.verdicts, at)

    async def insert_verdicts(
        self, invocation_id: InvocationId, verdicts: Sequence[Verdict], at: datetime
    ) -> None:
        """Save the verdicts on an invocation that has no results."""
        if not verdicts:
            return
        await self.execute(
            "insert_verdicts",
            {
                "invocation_id": invocation_id,
                "at": at,
                "policies": [verdict.policy for verdict in verdicts],
                "rules": [verdict.rule for verdict in verdicts],
                "statuses": [verdict.status.value for verdict in verdicts],
                "bodies": [Json(dump(verdict)) for verdict in verdicts],
            },
        )

    async def save_final_status(
        self, invocation_id: InvocationId, final_status: FinalStatus, at: datetime
    ) -> bool:
        """Settle an invocation without results, for example after a timeout."""
        evidence = Json(dump(final_status.evidence))
        params = {"invocation_id": invocation_id, "at": at, "evidence": evidence}
        return await self._settle("save_final_status", params, final_status)

    async def _settle(
        self, statement_name: str, params: dict[str, Any], final_status: FinalStatus
    ) -> bool:
        """Run a statement that sets the final status. Returns False if one was already set."""
        row = await self.fetch_first(statement_name, params | asdict(final_status))
        if row is None:
            return False

        self.call_after_commit(
            partial(
                record_invocation, row["plan_id"], row["target"], row["agent_type"], final_status
            )
        )
        return True

    async def get_invocation_with_results(self, plan_id: PlanId, id: str) -> Invocation | None:
        """Return an invocation with its results, or None if it has no results yet.

        `id` is the id of the invocation, or of one of its results.
        """
        return decode_invocation_with_results(
            await self.fetch_rows("invocation_with_results", {"plan_id": plan_id, "id": id})
        )

    async def get_context(self, invocation_id: InvocationId) -> DispatchContext | None:
        """Return the agent's input. None for a skipped invocation, or that of an application."""
        context = await self.fetch_value("agent_context", {"invocation_id": invocation_id})
        return decode(DispatchContext, context) if context else None

    async def list_results(self, invocation_id: InvocationId) -> tuple[KindResult, ...]:
        """Return the invocation's results, including their current and proposed content."""
        rows = await self.fetch_rows("invocation_results", {"invocation_id": invocation_id})
        return tuple(map(decode_result, rows))

    async def lock_results(self, plan_id: PlanId) -> None:
        """Take a lock for this transaction, so that only one worker loads all results at a time.

        The lock is advisory: it blocks only other calls of this method for the same plan.
        """
        await self.execute("lock_key", {"key": f"results {plan_id}"})

    async def has_unsettled_invocations(self, plan_id: PlanId) -> bool:
        """Return whether any invocation is still computing. Faster than counting them."""
        return await self.returns_row("first_unsettled_invocation", {"plan_id": plan_id})

    async def count_unsettled_invocations(self, plan_id: PlanId) -> int:
        return int(await self.fetch_value("unsettled_invocations", {"plan_id": plan_id}))

    async def list_unsettled_invocation_ids(self) -> frozenset[InvocationId]:
        """Return the unsettled invocations of all plans."""
        return frozenset(row["id"] for row in await self.fetch_rows("unsettled_invocation_ids", {}))

    async def get_result(
        self, plan_id: PlanId, result_id: ResultId
    ) -> tuple[Status, KindResult] | None:
        """Return the invocation's status, and the result with its current and proposed content."""
        row = await self.fetch_first("result", {"plan_id": plan_id, "result_id": result_id})
        return (Status(row["status"]), decode_result(row)) if row else None


def _make_target_row(plan: Plan, planned_target: PlannedTarget) -> tuple[Any, ...]:
    """Return the values for the statement `copy_targets`, in the order of its columns."""
    environment = planned_target.target.environment
    resource = planned_target.target.resource
    return (
        planned_target.id,
        plan.id,
        environment.id,
        resource.id,
        environment.name,
        resource.name,
        resource.identifier,
        planned_target.change,
        planned_target.deployment,
        planned_target.is_base_config,
    )


def _make_invocation_row(
    invocation: PlannedInvocation, plan_id: PlanId, target_id: TargetId, *, index: int, at: datetime
) -> tuple[Any, ...]:
    """Return the values for the statement `copy_invocations`, in the order of its columns.

    `index` orders the invocations of a target. It's stored in the column `place`.
    """
    completed_at = None if invocation.status is Status.COMPUTING else at
    return (
        invocation.id,  # the row's id: an invocation shares its row with its first result
        invocation.id,
        target_id,
        plan_id,
        index,
        invocation.agent.id,
        invocation.agent.name,
        invocation.agent.type,
        Json(dump(invocation.context)) if invocation.context else None,
        invocation.timeout,
        invocation.status,
        invocation.reason,
        invocation.message,
        completed_at,
    )


def _make_result_params(result: KindResult) -> dict[str, Any]:
    """Return the columns of a result. `rows.decode_result` reverses this."""
    # The full text of each resource has its own column, so that reports needn't load it.
    resource_texts = [(change.before, change.after) for change in result.resources]
    return {
        "kind": result.kind,
        "has_changes": result.has_changes,
        "content_hash": result.content_hash,
        "plan_key_id": result.plan_key_id,
        "approval": result.approval,
        "current": result.current,
        "proposed": result.proposed,
        "diff": result.diff,
        "additions": result.additions,
        "deletions": result.deletions,
        "suppressed": result.suppressed,
        "resources": Json(dump(strip_before_after(result.resources))),
        "fields": Json(dump(result.fields)),
        "findings": Json(dump(result.findings)),
        "resource_texts": Json(dump(resource_texts)),
        "policy_sides": Json(dump(result.policy)) if result.policy else None,
    }


def _make_additional_results_params(results: Sequence[KindResult]) -> dict[str, list[Any]]:
    """Return an invocation's second and later results as one array per column.

    For example, `other_kind` lists the `kind` of each result.
    """
    columns: dict[str, list[Any]] = {}
    for result in results:
        for name, value in _make_result_params(result).items():
            columns.setdefault(f"other_{name}", []).append(value)
    return columns
