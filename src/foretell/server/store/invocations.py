"""Database operations on invocations. An invocation is never settled twice."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any

from foretell.engine.store.planned import (
    FinalStatus,
    PlannedApplication,
    PlannedInvocation,
    PlannedTarget,
)
from foretell.errors import IllegalTransition
from foretell.model.context import DispatchContext
from foretell.model.invocation import Invocation, Status
from foretell.model.plan import InvocationId, Plan, PlanId, ResultId, TargetId
from foretell.model.result import Done, KindResult, Pending
from foretell.model.state import TargetState, strip_before_after
from foretell.model.verdict import Verdict
from foretell.server.metrics import record_invocation
from foretell.server.store.adapters import Json
from foretell.server.store.codec import dump
from foretell.server.store.rows import (
    decode_context,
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
        """Save the targets and their invocations.

        Raises IllegalTransition if the plan already has targets, or has ended.
        """
        if not await self.returns_row("set_fanned_out", {"plan_id": plan.id, "at": at}):
            raise IllegalTransition(f"plan {plan.id} already has targets, or has ended")
        await self.copy("copy_targets", (_make_target_row(plan, target) for target in targets))
        await self.copy(
            "copy_invocations",
            (
                _make_invocation_row(plan, target.id, position, invocation, at)
                for target in targets
                for position, invocation in enumerate(target.invocations)
            ),
        )
        for target in targets:
            for invocation in target.invocations:
                if invocation.status is Status.COMPUTING:
                    continue
                await self.insert_verdicts(invocation.id, invocation.verdicts, at)
                final = FinalStatus(invocation.status, invocation.reason, invocation.message)
                names = plan.id, "/".join(target.target.key), invocation.agent.type
                self.after_commit.append(partial(record_invocation, *names, final))

    async def mark_replaced(self, target_ids: Collection[TargetId]) -> None:
        await self.execute("mark_replaced", {"ids": list(target_ids)})

    async def insert_later_targets(
        self,
        plan: Plan,
        targets: Sequence[TargetState],
        invocations: Mapping[InvocationId, Invocation],
        at: datetime,
    ) -> None:
        """Insert each invocation as the fan-out does, and settle it as `invoke` does."""
        for target in targets:
            columns = asdict(replace(target, invocations=()))
            await self.execute("insert_later_target", {**columns, "plan_id": plan.id})
            for position, state in enumerate(target.invocations):
                invocation = invocations.get(state.id)
                context = invocation.context if invocation else None
                planned = PlannedInvocation(state.id, state.agent, timedelta(0), context)
                row = _make_invocation_row(plan, target.id, position, planned, at)
                await self.copy("copy_invocations", [row])
                if invocation:
                    done = Done.from_evidence(invocation.results, state.evidence)
                    await self.save_done(state.id, done, state.verdicts, at)
                else:
                    final_status = FinalStatus(state.status, state.reason, state.message)
                    await self.save_final_status(state.id, final_status, at)
                    await self.insert_verdicts(state.id, state.verdicts, at)

    async def start_attempt(self, invocation_id: InvocationId, at: datetime) -> Invocation | None:
        row = await self.fetch_first("start_attempt", {"invocation_id": invocation_id, "at": at})
        return decode_invocation(row) if row else None

    async def save_pending(self, invocation_id: InvocationId, pending: Pending) -> bool:
        return await self.returns_row(
            "save_pending",
            {
                "invocation_id": invocation_id,
                "state": Json(dump(pending.state)),
                "message": pending.message,
            },
        )

    async def save_message(self, invocation_id: InvocationId, message: str) -> bool:
        return await self.returns_row(
            "save_message", {"invocation_id": invocation_id, "message": message}
        )

    async def save_done(
        self, invocation_id: InvocationId, done: Done, verdicts: Sequence[Verdict], at: datetime
    ) -> bool:
        """Save the results of a finished agent. `done` must have at least one result."""
        first, *others = done.results
        params = {
            "invocation_id": invocation_id,
            "at": at,
            "evidence": Json(dump(done.evidence)),
            **_make_result_params(first),
        }
        if others:
            params |= _make_additional_results_params(others)
        statement = "save_done_kinds" if others else "save_done"
        is_saved = await self._settle(statement, params, FinalStatus.from_outcome(done))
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
        if not applications:
            return
        ids = [InvocationId(new_id()) for _ in applications]
        await self.execute(
            "insert_applications",
            {
                "target_id": target_id,
                "invocation_id": invocation_id,
                "invocation_ids": ids,
                "target_ids": [
                    application.make_target_id(target_id) for application in applications
                ],
                "resource_ids": [application.resource.id for application in applications],
                "names": [application.resource.name for application in applications],
                "identifiers": [application.resource.identifier for application in applications],
                "clusters": [application.cluster for application in applications],
            },
        )
        for id, application in zip(ids, applications, strict=True):
            await self.save_done(id, application.done, application.verdicts, at)

    async def insert_verdicts(
        self, invocation_id: InvocationId, verdicts: Sequence[Verdict], at: datetime
    ) -> None:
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
        params = {"invocation_id": invocation_id, "at": at}
        return await self._settle("save_final_status", params, final_status)

    async def _settle(self, statement: str, params: dict[str, Any], final: FinalStatus) -> bool:
        row = await self.fetch_first(statement, params | asdict(final))
        if row:
            names = row["plan_id"], row["target"], row["agent_type"]
            self.after_commit.append(partial(record_invocation, *names, final))
        return row is not None

    async def get_invocation_with_results(self, plan_id: PlanId, id: str) -> Invocation | None:
        return decode_invocation_with_results(
            await self.fetch_rows("invocation_with_results", {"plan_id": plan_id, "id": id})
        )

    async def get_context(self, invocation_id: InvocationId) -> DispatchContext | None:
        context = await self.fetch_value("dispatch_context", {"invocation_id": invocation_id})
        return decode_context(context) if context else None

    async def list_results(self, invocation_id: InvocationId) -> tuple[KindResult, ...]:
        rows = await self.fetch_rows("invocation_results", {"invocation_id": invocation_id})
        return tuple(map(decode_result, rows))

    async def lock_results(self, plan_id: PlanId) -> None:
        await self.execute("lock_key", {"key": f"results {plan_id}"})

    async def has_unsettled_invocations(self, plan_id: PlanId) -> bool:
        return await self.returns_row("first_unsettled_invocation", {"plan_id": plan_id})

    async def count_unsettled_invocations(self, plan_id: PlanId) -> int:
        return int(await self.fetch_value("unsettled_invocations", {"plan_id": plan_id}))

    async def list_unsettled_invocation_ids(self) -> frozenset[InvocationId]:
        return frozenset(row["id"] for row in await self.fetch_rows("unsettled_invocation_ids", {}))

    async def get_result(
        self, plan_id: PlanId, result_id: ResultId
    ) -> tuple[Status, KindResult] | None:
        row = await self.fetch_first("result", {"plan_id": plan_id, "result_id": result_id})
        return (Status(row["status"]), decode_result(row)) if row else None


def _make_target_row(plan: Plan, planned_target: PlannedTarget) -> tuple[Any, ...]:
    environment, resource = planned_target.target.environment, planned_target.target.resource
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
    plan: Plan, target_id: TargetId, position: int, invocation: PlannedInvocation, at: datetime
) -> tuple[Any, ...]:
    return (
        invocation.id,  # the row's id: an invocation shares its row with its first result
        invocation.id,
        target_id,
        plan.id,
        position,
        invocation.agent.id,
        invocation.agent.name,
        invocation.agent.type,
        invocation.context and Json(dump(invocation.context)),
        invocation.timeout,
        invocation.status,
        invocation.reason,
        invocation.message,
        None if invocation.status is Status.COMPUTING else at,
    )


def _make_result_params(result: KindResult) -> dict[str, Any]:
    before_after = [(change.before, change.after) for change in result.resources]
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
        "resource_texts": Json(dump(before_after)),
        "policy_sides": result.policy and Json(dump(result.policy)),
    }


def _make_additional_results_params(results: Sequence[KindResult]) -> dict[str, list[Any]]:
    """Return the parameters for an invocation's second and later results: one array per column."""
    rows = [_make_result_params(result) for result in results]
    return {f"other_{name}": [row[name] for row in rows] for name in rows[0]}
