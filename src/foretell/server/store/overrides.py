"""Store overrides: decisions to accept a change that a policy rule denied.

Implements `OverrideTx` of `engine/store/overrides.py`, which documents each method. The statements
are in `sql/override.sql`.
"""

from collections.abc import Sequence

import msgspec

from foretell.engine.store.overrides import OverriddenDenial, OverrideRecord
from foretell.model.override import Override, PlanOverride
from foretell.model.plan import DeploymentId, Plan, PlanId, WorkspaceId
from foretell.server.store.adapters import Json
from foretell.server.store.codec import dump, dump_jsonb, load
from foretell.server.store.session import Row, Session


class Overrides(Session):
    """Database operations on overrides. They form an audit log, so they are never updated."""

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
        # The statement maps the fields of `OverriddenDenial` to the columns with the same names.
        params = {"plan_id": plan.id, "expires_at": plan.expires_at, "denials": Json(dump(denials))}
        await self.execute("insert_overridden_denials", params)

    async def delete_overridden_denials(self, plan: Plan, denial_digests: Sequence[str]) -> None:
        params = {
            "deployment_id": plan.deployment_id,
            "key": plan.request.webhook.pull_request_key,
            "digests": list(denial_digests),
        }
        await self.execute("delete_overridden_denials", params)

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
