"""Database operations on pull requests, their events, and published comments and checks."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import datetime, timedelta
from typing import Any

from foretell.engine.store.pull_requests import Delivery, PullRequestState
from foretell.engine.store.reports import Lease, PostedNotice, PublishedCheck, ReportLocation
from foretell.model.plan import Plan, PlanId, WorkspaceId
from foretell.model.pull_request import (
    CheckRerequested,
    Event,
    MergeGroupEvent,
    PlanComment,
    PullRequestEvent,
)
from foretell.server.store.adapters import Json
from foretell.server.store.codec import decode, dump
from foretell.server.store.rows import decode_plan
from foretell.server.store.session import Row, Session


@dataclass(frozen=True, slots=True)
class _StoredEvent:
    """Wraps an event for storage as JSON. Exactly one field is set, which identifies its type."""

    pull_request: PullRequestEvent | None = None
    merge_group: MergeGroupEvent | None = None
    plan_comment: PlanComment | None = None
    check_rerequested: CheckRerequested | None = None


def _make_stored_event(event: Event) -> _StoredEvent:
    match event:
        case PullRequestEvent():
            return _StoredEvent(pull_request=event)
        case MergeGroupEvent():
            return _StoredEvent(merge_group=event)
        case PlanComment():
            return _StoredEvent(plan_comment=event)
        case CheckRerequested():
            return _StoredEvent(check_rerequested=event)


def _decode_delivery(row: Row) -> Delivery:
    stored = decode(_StoredEvent, row["event"])
    event = (
        stored.pull_request or stored.merge_group or stored.plan_comment or stored.check_rerequested
    )
    assert event is not None, f"the delivery {row['id']} has no event"
    return Delivery(row["id"], row["digest"], row["subject"], event, row["received_at"])


class PullRequests(Session):
    """Database operations on pull requests and their events."""

    async def insert_delivery(self, delivery: Delivery) -> bool:
        return await self.returns_row(
            "insert_delivery",
            {
                "id": delivery.id,
                "digest": delivery.digest,
                "subject": delivery.pr_or_commit,
                "event": Json(dump(_make_stored_event(delivery.event))),
                "received_at": delivery.received_at,
            },
        )

    async def lock_pr_or_commit(self, pr_or_commit: str) -> bool:
        # Outside a transaction, the lock would be released at once.
        await self.begin_transaction()
        return bool(await self.fetch_value("lock_pr_or_commit", {"subject": pr_or_commit}))

    async def list_pending_deliveries(self, pr_or_commit: str) -> Sequence[Delivery]:
        return [
            _decode_delivery(row)
            for row in await self.fetch_rows("pending_deliveries", {"subject": pr_or_commit})
        ]

    async def finish_deliveries(self, deliveries: Sequence[Delivery]) -> None:
        await self.execute("finish_deliveries", {"ids": [delivery.id for delivery in deliveries]})

    async def prune_pull_requests(self, before: datetime) -> None:
        await self.execute("delete_old_deliveries", {"before": before})
        await self.execute("delete_old_pull_requests", {"before": before})

    async def get_pull_request_state(self, pr_key: str) -> PullRequestState | None:
        body = await self.fetch_value("pull_request_state", {"subject": pr_key})
        return decode(PullRequestState, body) if body else None

    async def save_pull_request_state(
        self, pr_key: str, state: PullRequestState, at: datetime
    ) -> None:
        is_listed = state.pull_request.is_open and not state.pull_request.is_merge_group
        params = {
            "subject": pr_key,
            "body": Json(dump(state)),
            "at": at,
            "listed_in": state.workspace_id if is_listed else None,
        }
        await self.execute("save_pull_request_state", params)

    async def list_open_pull_requests(
        self, workspace_ids: Sequence[WorkspaceId]
    ) -> Sequence[PullRequestState]:
        rows = await self.fetch_rows("open_pull_requests", {"workspace_ids": list(workspace_ids)})
        return [decode(PullRequestState, row["body"]) for row in rows]

    async def search_inventories(self, word: str) -> Mapping[WorkspaceId, frozenset[str]]:
        item_ids: dict[WorkspaceId, set[str]] = defaultdict(set)
        for row in await self.fetch_rows("items_with_word", {"word": word}):
            item_ids[row["workspace_id"]].add(row["id"])
        return {workspace_id: frozenset(ids) for workspace_id, ids in item_ids.items()}

    async def list_plans_of_pull_request(
        self, owner: str, repo: str, number: int, *, key_prefix: str = ""
    ) -> Sequence[Plan]:
        params = {"owner": owner, "repo": repo, "number": str(number), "key_prefix": key_prefix}
        return [decode_plan(row) for row in await self.fetch_rows("plans_of_pull_request", params)]

    async def list_webhook_plans(self, plan: Plan) -> Sequence[Plan]:
        ref, key = plan.request.github, plan.request.webhook.pull_request_key
        params = {"workspace_id": plan.workspace_id, "key": key, "sha": ref and ref.sha}
        return [decode_plan(row) for row in await self.fetch_rows("webhook_plans", params)]

    async def list_plans_of_commit(self, owner: str, repo: str, sha: str) -> Sequence[Plan]:
        params = {"owner": owner, "repo": repo, "sha": sha}
        return [decode_plan(row) for row in await self.fetch_rows("plans_of_commit", params)]


REPORT_RETENTION = timedelta(days=90)
"""How long the record of a published comment or check is kept after a plan last reported to it."""


class Reports(Session):
    """Database operations on published comments and checks."""

    async def acquire_lease(
        self, location: ReportLocation, plan: Plan, writer_id: str, ttl: timedelta
    ) -> Lease | None:
        await self.execute("delete_old_report_locations", {"retention": REPORT_RETENTION})
        await self.execute("delete_old_checks", {"retention": REPORT_RETENTION})
        params = {
            **_make_location_params(location),
            **_make_plan_params(plan),
            "commit": location.commit,
        }
        row = await self.fetch_first("upsert_report_location", params)
        assert row is not None, "the statement inserts the location if it is missing"
        lease_params = _make_lease_params(location, writer_id, ttl)
        if not await self.returns_row("acquire_lease", lease_params):
            return None
        newest_plan_id = row.pop("plan_id")
        return Lease(newest_plan_id == plan.id, **row)

    async def get_reported_commit(self, plan: Plan) -> str:
        ref = plan.request.github
        if ref is None or ref.pr_number is None:
            return ""
        location = ReportLocation(plan.deployment_id, ref.owner, ref.repo, ref.pr_number, "")
        ids = {"plan_id": plan.id, "retry_of": plan.request.retry_of}
        params = {**_make_location_params(location), **ids}
        return str(await self.fetch_value("reported_commit", params) or "")

    async def renew_lease(
        self, location: ReportLocation, plan_id: PlanId, writer_id: str, ttl: timedelta
    ) -> bool:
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
        self, location: ReportLocation, plan: Plan | PostedNotice, external_id: str
    ) -> PublishedCheck | None:
        params = {
            **_make_location_params(location),
            **_make_plan_params(plan),
            "commit": location.commit,
            "external_id": external_id,
        }
        row = await self.fetch_first("claim_check", params)
        return PublishedCheck(**row) if row else None

    async def save_check(self, location: ReportLocation, check: PublishedCheck) -> None:
        await self.execute("save_check", {**_make_location_params(location), **asdict(check)})

    async def list_outdated_checks(
        self, location: ReportLocation, plan: Plan, *, is_plan_outdated: bool
    ) -> Sequence[PublishedCheck]:
        params = {
            **_make_location_params(location),
            **_make_plan_params(plan),
            "commit": location.commit,
            "is_superseded": is_plan_outdated,
            "is_shared": bool(plan.request.webhook.pull_request_key),
        }
        return [PublishedCheck(**row) for row in await self.fetch_rows("outdated_checks", params)]

    async def list_removed_target_checks(
        self, location: ReportLocation, plan: Plan
    ) -> Sequence[PublishedCheck]:
        params = {
            **_make_location_params(location),
            **_make_plan_params(plan),
            "commit": location.commit,
        }
        return [
            PublishedCheck(**row) for row in await self.fetch_rows("removed_target_checks", params)
        ]


def _make_location_params(location: ReportLocation) -> Mapping[str, Any]:
    return {
        "deployment_id": location.scope_id,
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


def _make_plan_params(plan: Plan | PostedNotice) -> Mapping[str, Any]:
    return {"plan_id": plan.id, "plan_created_at": plan.created_at}
