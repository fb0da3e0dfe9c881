"""Track the comments and checks that were published on GitHub.

All plans of a pull request update the same comment, and workers can finish them in any order. So a
worker takes a *lease*, a lock that expires, before it writes. Each comment and check also records
the newest plan that reported to it, so that a slow plan of an earlier push can't overwrite it.

Implements `ReportTx` of `engine/store/reports.py`, which documents each method and the order of
calls. The statements are in `sql/report.sql`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from datetime import timedelta
from typing import Any

from foretell.engine.store.reports import Head, HeadOwner, Lease, PublishedCheck, ReportLocation
from foretell.model.plan import Plan, PlanId
from foretell.server.store.session import Session

REPORT_RETENTION = timedelta(days=90)
"""How long the record of a published comment or check is kept after a plan last reported to it."""


class Reports(Session):
    """Database operations on published comments and checks."""

    async def acquire_lease(
        self, location: ReportLocation, plan: Plan | HeadOwner, writer_id: str, ttl: timedelta
    ) -> Lease | None:
        await self.execute("delete_old_report_locations", {"retention": REPORT_RETENTION})
        await self.execute("delete_old_checks", {"retention": REPORT_RETENTION})

        # Record the plan even if another writer has the lease: if this plan is newer, that writer's
        # next `renew_lease` then returns False.
        row = await self.fetch_first("upsert_report_location", _make_plan_params(location, plan))
        assert row is not None, "the statement inserts the location if it is missing"

        lease_params = _make_lease_params(location, writer_id, ttl)
        if not await self.returns_row("acquire_lease", lease_params):
            return None
        return Lease(
            is_newest=row["plan_id"] == plan.id,
            comment_id=row["comment_id"],
            comment_digest=row["comment_digest"],
            has_duplicate_name=row["has_duplicate_name"],
        )

    async def get_reported_commit(self, plan: Plan) -> str:
        ref = plan.request.github
        if ref is None or ref.pr_number is None:
            return ""

        location = ReportLocation(plan.deployment_id, ref.owner, ref.repo, ref.pr_number, commit="")
        params = {
            **_make_location_params(location),
            "plan_id": plan.id,
            "retry_of": plan.request.retry_of,
        }
        return str(await self.fetch_value("reported_commit", params) or "")

    async def list_reported_plans(self, head: Head, pr_number: int) -> Sequence[PlanId]:
        params = {**asdict(head), "pr_number": pr_number}
        return [PlanId(row["id"]) for row in await self.fetch_rows("reported_plans", params)]

    async def renew_lease(
        self, location: ReportLocation, plan_id: PlanId, writer_id: str, ttl: timedelta
    ) -> bool:
        # The statement extends our lease. It returns no row if another writer has the lease.
        newest_plan_id = await self.fetch_value(
            "acquire_lease", _make_lease_params(location, writer_id, ttl)
        )
        return bool(newest_plan_id == plan_id)

    async def release_lease(self, location: ReportLocation, writer_id: str) -> None:
        await self.execute(
            "release_lease", {**_make_location_params(location), "writer_id": writer_id}
        )

    async def save_comment(
        self, location: ReportLocation, comment_id: int | None, digest: str
    ) -> None:
        params = {**_make_location_params(location), "comment_id": comment_id, "digest": digest}
        await self.execute("save_comment", params)

    async def claim_check(
        self, location: ReportLocation, plan: Plan | HeadOwner, external_id: str
    ) -> PublishedCheck | None:
        params = {**_make_plan_params(location, plan), "external_id": external_id}
        row = await self.fetch_first("claim_check", params)
        return PublishedCheck(**row) if row else None

    async def save_check(self, location: ReportLocation, check: PublishedCheck) -> None:
        await self.execute("save_check", {**_make_location_params(location), **asdict(check)})

    async def list_abandoned_checks(
        self, location: ReportLocation, plan: Plan | HeadOwner, *, is_plan_superseded: bool
    ) -> Sequence[PublishedCheck]:
        params = {**_make_plan_params(location, plan), "is_superseded": is_plan_superseded}
        return [PublishedCheck(**row) for row in await self.fetch_rows("abandoned_checks", params)]

    async def list_open_checks(self, location: ReportLocation) -> Sequence[PublishedCheck]:
        params = {**_make_location_params(location), "commit": location.commit}
        return [PublishedCheck(**row) for row in await self.fetch_rows("open_checks", params)]

    async def list_claimable_checks(
        self, location: ReportLocation, plan: Plan | HeadOwner
    ) -> Sequence[PublishedCheck]:
        params = _make_plan_params(location, plan)
        rows = await self.fetch_rows("claimable_checks", params)
        return [PublishedCheck(**row) for row in rows]


def _make_location_params(location: ReportLocation) -> Mapping[str, Any]:
    """Return the key of the location's row in the table `github_thread`."""
    return {
        "deployment_id": location.scope_id,  # for the webhook's plans, this is a workspace id
        "owner": location.owner.lower(),
        "repo": location.repo.lower(),
        "pr_number": location.pr_number or 0,
        # The commit is part of the key only if there is no pull request (number 0).
        "at_commit": "" if location.pr_number else location.commit,
    }


def _make_lease_params(
    location: ReportLocation, writer_id: str, ttl: timedelta
) -> Mapping[str, Any]:
    return {**_make_location_params(location), "writer_id": writer_id, "ttl": ttl}


def _make_plan_params(location: ReportLocation, plan: Plan | HeadOwner) -> Mapping[str, Any]:
    """Return the parameters for statements that compare `plan` with the newest recorded one."""
    return {
        **_make_location_params(location),
        "commit": location.commit,
        "plan_id": plan.id,
        "plan_created_at": plan.created_at,
    }
