"""Database operations on plans and on overrides of their denials."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from functools import partial

import msgspec

from foretell.engine.store.overrides import OverriddenDenial, OverrideRecord
from foretell.engine.store.planned import PlanInputs
from foretell.engine.store.plans import RepositoryRecord
from foretell.engine.store.queue import Job, QueueState, Step
from foretell.errors import IllegalTransition
from foretell.model.limits import PlanUsage
from foretell.model.override import Override, PlanOverride
from foretell.model.plan import (
    DeploymentId,
    Plan,
    PlanId,
    PlanStatus,
    WorkspaceId,
    make_supersede_key,
)
from foretell.model.plan_report import PlanReport
from foretell.model.push import PlannedCommit, PushChanges
from foretell.model.rollup import aggregate_target, aggregate_targets, arrange_targets
from foretell.model.state import TargetState, add_overrides
from foretell.report.sections.headline.model import Headline
from foretell.server.metrics import record_plan
from foretell.server.store.adapters import Json
from foretell.server.store.codec import decode, decode_all, dump, dump_jsonb, load
from foretell.server.store.inventory import decode_plan_inputs
from foretell.server.store.rows import decode_plan, decode_report, decode_targets
from foretell.server.store.session import Row, Session


class Overrides(Session):
    """Database operations on overrides. A saved override is never updated."""

    async def insert_override(self, record: OverrideRecord) -> None:
        plan_override = record.plan_override
        await self.execute(
            "insert_override",
            {
                "id": record.id,
                "workspace_id": record.workspace_id,
                "deployment_id": record.deployment_id,
                "plan_id": record.plan_id,
                "target_id": plan_override.target_id,
                "policy": plan_override.policy,
                "rule": plan_override.rule,
                "person": plan_override.override.by,
                "token_id": record.token_id,
                "reason": plan_override.override.reason,
                "subject": Json(dump(record.subject)),
                "at": plan_override.override.at,
            },
        )

    async def list_overrides(self, plan_id: PlanId) -> Sequence[PlanOverride]:
        rows = await self.fetch_rows("overrides", {"plan_id": plan_id})
        return [_decode_plan_override(row) for row in rows]

    async def insert_overridden_denials(
        self, plan: Plan, denials: Sequence[OverriddenDenial]
    ) -> None:
        params = {"plan_id": plan.id, "expires_at": plan.expires_at, "denials": Json(dump(denials))}
        await self.execute("insert_overridden_denials", params)

    async def list_overridden_denials(
        self, deployment_id: DeploymentId, pull_request_keys: Sequence[str]
    ) -> Sequence[OverriddenDenial]:
        params = {"deployment_id": deployment_id, "keys": list(pull_request_keys)}
        rows = await self.fetch_rows("overridden_denials", params)
        return [OverriddenDenial(**row) for row in rows]

    async def save_overridden_plan(self, plan: Plan, report_json: bytes) -> bool:
        summary = msgspec.json.decode(report_json).get("summary")
        params = {
            "plan_id": plan.id,
            "document": report_json,
            "result": Json(dump_jsonb(summary)),
        }
        return await self.returns_row("save_overridden_plan", params)

    async def list_override_log(
        self, workspace_id: WorkspaceId, before: str, limit: int
    ) -> Sequence[OverrideRecord]:
        params = {"workspace_id": workspace_id, "before": before or None, "limit": limit}
        rows = await self.fetch_rows("override_log", params)
        return [_decode_override_record(workspace_id, row) for row in rows]


def _decode_plan_override(row: Row) -> PlanOverride:
    override = Override(row["person"], row["reason"], row["created_at"])
    return PlanOverride(override, row["policy"], row["rule"], row["target_id"])


def _decode_override_record(workspace_id: WorkspaceId, row: Row) -> OverrideRecord:
    return OverrideRecord(
        id=row["id"],
        workspace_id=workspace_id,
        deployment_id=row["deployment_id"],
        plan_id=row["plan_id"],
        token_id=row["token_id"],
        plan_override=_decode_plan_override(row),
        subject=load(row["subject"]),
    )


LARGE_DOCUMENT_BYTES = 1_000_000
"""After a connection transfers a JSON report above this size, it's closed to free its buffers."""
HISTORY_RETENTION = timedelta(days=90)
"""How long a pull request's last planned commits and the "Reviewed" marks are kept."""


class Plans(Overrides):
    """Database operations on plans."""

    async def enqueue(self, jobs: Sequence[Job]) -> None:
        """Insert the jobs at the end of the transaction, together with its COMMIT."""
        self.pending_jobs.extend(jobs)

    async def count_plans(
        self, workspace_id: WorkspaceId, deployment_id: DeploymentId, since: datetime
    ) -> PlanUsage:
        # Lock first: if two requests arrive at once, the second must count the first one's plan.
        await self.execute("lock_key", {"key": f"usage {workspace_id}"})
        row = await self.fetch_first(
            "usage",
            {"workspace_id": workspace_id, "deployment_id": deployment_id, "since": since},
        )
        return PlanUsage(**row) if row else PlanUsage(0, 0)

    async def find_plan_by_key(
        self, workspace_id: WorkspaceId, deployment_id: DeploymentId, idempotency_key: str
    ) -> tuple[Plan, str] | None:
        row = await self.fetch_first(
            "plan_by_key",
            {"workspace_id": workspace_id, "deployment_id": deployment_id, "key": idempotency_key},
        )
        return (decode_plan(row), row["body_digest"]) if row else None

    async def insert_plan(
        self, plan: Plan, *, idempotency_key: str | None = None, body_digest: str = ""
    ) -> None:
        """Insert the plan. Raises Conflict if the idempotency key already has a plan."""
        await self.execute(
            "insert_plan",
            {
                "id": plan.id,
                "workspace_id": plan.workspace_id,
                "deployment_id": plan.deployment_id,
                "request": Json(dump_jsonb(plan.request)),
                "created_at": plan.created_at,
                "deadline_at": plan.deadline_at,
                "expires_at": plan.expires_at,
                "status": plan.status,
                "reason": plan.reason,
                "fanned_out_at": plan.fanned_out_at,
                "completed_at": plan.completed_at,
                "supersedes_key": make_supersede_key(plan.deployment_id, plan.request),
                "idempotency_key": idempotency_key,
                "body_digest": body_digest,
            },
        )

    async def get_plan(self, plan_id: PlanId, *, lock: bool = False) -> Plan | None:
        row = await self.fetch_first("plan_locked" if lock else "plan", {"plan_id": plan_id})
        return decode_plan(row) if row else None

    async def list_plans_to_supersede(self, supersede_key: str) -> Sequence[Plan]:
        # If two plans start at once, the second must see the first. The lock needs its own
        # statement, because a statement only sees rows that were committed before it began.
        await self.execute("lock_key", {"key": supersede_key})
        rows = await self.fetch_rows("plans_to_supersede", {"key": supersede_key})
        return [decode_plan(row) for row in rows]

    async def save_failed_plan(self, plan: Plan) -> None:
        """Save a failed plan. Raises IllegalTransition if it is no longer computing."""
        params = {
            "plan_id": plan.id,
            "status": plan.status,
            "reason": plan.reason,
            "completed_at": plan.completed_at,
            "message": plan.message,
        }
        if not await self.returns_row("save_failed_plan", params):
            raise IllegalTransition(f"plan {plan.id} is no longer computing and cannot be stopped")
        self.after_commit.append(partial(record_plan, plan, None))
        await self.enqueue_unsettled_invocations(plan.id)
        await self.enqueue([Job(Step.REPORT, plan.id)])

    async def mark_superseded(self, plan_id: PlanId, expires_at: datetime) -> None:
        await self.execute("expire_plan_at", {"plan_id": plan_id, "expires_at": expires_at})

    async def get_plan_inputs(self, plan: Plan) -> PlanInputs:
        """Return the deployment and inventory. Raises NotFound if the deployment was deleted."""
        rows = await self.fetch_rows(
            "plan_inputs", {"deployment_id": plan.deployment_id, "workspace_id": plan.workspace_id}
        )
        return decode_plan_inputs(rows, plan.deployment_id)

    async def save_repository_record(self, plan_id: PlanId, record: RepositoryRecord) -> None:
        await self.execute("save_findings", {"plan_id": plan_id, "findings": Json(dump(record))})

    async def get_repository_record(self, plan_id: PlanId) -> RepositoryRecord | None:
        record = await self.fetch_value("findings", {"plan_id": plan_id})
        return decode(RepositoryRecord, record) if record else None

    async def complete_plan(
        self, plan: Plan, report_json: bytes, push_changes: PushChanges | None = None
    ) -> bool:
        self._track_buffer_size(report_json)
        # Parse only the summary: the parsed targets would need many times the report's memory.
        fields = msgspec.json.decode(report_json, type=dict[str, msgspec.Raw])
        summary = msgspec.json.decode(fields.get("summary", b"null"))
        is_saved = await self.returns_row(
            "complete_plan",
            {
                "plan_id": plan.id,
                "status": plan.status,
                "reason": plan.reason,
                "completed_at": plan.completed_at,
                "message": plan.message,
                "document": report_json,
                "result": Json(dump_jsonb(summary)),
                "push": push_changes and Json(dump(push_changes)),
            },
        )
        if is_saved:
            self.after_commit.append(partial(record_plan, plan, summary))
        return is_saved

    async def list_planned_commits(self, supersede_key: str) -> Sequence[PlannedCommit]:
        return decode_all(
            PlannedCommit, await self.fetch_value("planned_commits", {"key": supersede_key})
        )

    async def save_planned_commits(
        self, supersede_key: str, deployment_id: DeploymentId, commits: Sequence[PlannedCommit]
    ) -> None:
        await self.execute("delete_old_planned_commits", {"retention": HISTORY_RETENTION})
        params = {
            "key": supersede_key,
            "deployment_id": deployment_id,
            "commits": Json(dump(commits)),
        }
        await self.execute("save_planned_commits", params)

    async def list_overdue_plans(self, now: datetime) -> Sequence[Plan]:
        return [decode_plan(row) for row in await self.fetch_rows("overdue", {"now": now})]

    async def enqueue_unsettled_invocations(self, plan_id: PlanId) -> None:
        await self.enqueue(
            await self._fetch_jobs("unsettled_invocation_jobs", {"plan_id": plan_id})
        )

    async def enqueue_missing_jobs(self) -> int:
        # Insert this transaction's jobs first, or `stalled_jobs` would report them as missing.
        await self.flush_jobs()
        jobs = await self._fetch_jobs("stalled_jobs", {})
        await self.enqueue(jobs)
        return len(jobs)

    async def _fetch_jobs(self, statement_name: str, params: dict[str, str]) -> list[Job]:
        rows = await self.fetch_rows(statement_name, params)
        return [Job(Step(row["step"]), row["id"]) for row in rows]

    async def delete_expired(self, now: datetime) -> int:
        return int(await self.fetch_value("delete_expired", {"now": now}))

    async def list_plans(
        self, workspace_id: WorkspaceId, deployment_id: DeploymentId, before: str, limit: int
    ) -> Sequence[Plan]:
        params = {
            "workspace_id": workspace_id,
            "deployment_id": deployment_id,
            "before": before or None,
            "limit": limit,
        }
        return [decode_plan(row) for row in await self.fetch_rows("list_plans", params)]

    async def save_overview(self, plan_id: PlanId, headline: Headline, brief_json: bytes) -> None:
        self._track_buffer_size(brief_json)
        params = {
            "plan_id": plan_id,
            "headline": Json(dump((headline.text, headline.status))),
            "brief_document": brief_json,
        }
        await self.execute("save_overview", params)

    async def get_queue_state(self) -> QueueState:
        (row,) = await self.fetch_rows("queue_state", {})
        return QueueState(**row)

    async def get_report_json(self, plan_id: PlanId, *, is_brief: bool = False) -> bytes | None:
        document = await self.fetch_value("document", {"plan_id": plan_id, "is_brief": is_brief})
        if document is None:
            return None
        self._track_buffer_size(document)
        return bytes(document)

    def _track_buffer_size(self, document: bytes) -> None:
        """Mark the connection for closing if `document` is large. libpq's buffers never shrink."""
        self.has_large_buffers |= len(document) > LARGE_DOCUMENT_BYTES

    async def end_first_round(self, plan_id: PlanId) -> bool:
        return await self.returns_row("end_first_round", {"plan_id": plan_id})

    async def get_first_round(self, plan_id: PlanId) -> Sequence[TargetState]:
        rows = await self.fetch_rows("targets", {"plan_id": plan_id})
        return await self._decode_round(plan_id, rows, is_first=True)

    async def _decode_round(
        self, plan_id: PlanId, rows: Sequence[Row], *, is_first: bool
    ) -> Sequence[TargetState]:
        targets = decode_targets(row for row in rows if row["is_first_round"] is is_first)
        if not any(invocation.verdicts for target in targets for invocation in target.invocations):
            return targets
        return add_overrides(targets, await self.list_overrides(plan_id))

    async def get_report(
        self, plan_id: PlanId, *, omits_running_targets: bool = False
    ) -> PlanReport | None:
        # Read the plan first. Otherwise it could complete between the two reads, and the report
        # would show a completed plan with targets that are still computing.
        row = await self.fetch_first("report", {"plan_id": plan_id})
        if row is None:
            return None
        if omits_running_targets and row["status"] == PlanStatus.COMPUTING:
            return decode_report(row, ())
        rows = await self.fetch_rows("targets", {"plan_id": plan_id})
        # The name of an application depends on the other targets of its round. Those of later
        # rounds are stored with that name.
        first = aggregate_targets(await self._decode_round(plan_id, rows, is_first=True))
        later = map(aggregate_target, await self._decode_round(plan_id, rows, is_first=False))
        replaced = {item["target_id"] for item in rows if item["is_replaced"]}
        kept = [rollup for rollup in first if rollup.target.id not in replaced]
        return decode_report(row, arrange_targets([*kept, *later]))
