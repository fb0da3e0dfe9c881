"""Store the data of the web pages: browser sessions, review marks and lists of plans.

Each person can mark a change group as reviewed. The mark is stored by the group's digest,
independently of any plan.

The lists of plans include an expired plan for 30 more days, without its results. The statements are
in `sql/page.sql`.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime

from foretell.frozen import Frozen, asdict
from foretell.model.plan import DeploymentId, Plan, PlanId, WorkspaceId, make_supersede_key
from foretell.model.summary import Summary
from foretell.report.document.decoding import read_summary
from foretell.report.sections.headline.model import Headline
from foretell.server.store.adapters import Json
from foretell.server.store.codec import decode, dump, load
from foretell.server.store.plans import HISTORY_RETENTION
from foretell.server.store.rows import decode_plan
from foretell.server.store.session import Row, Session
from foretell.server.store.tokens import UserIdentity


class BrowserSession(Frozen):
    """A browser session or, if `is_code`, a one-time sign-in code that is exchanged for one.

    Attributes:
        digest: The SHA-256 of the session cookie or of the code.
        owner: The id of the API token that was used to sign in, or the person who signed in.
    """

    digest: str
    owner: str | UserIdentity
    expires_at: datetime
    is_code: bool = False


class DeploymentPlan(Frozen):
    """The slug and name of a deployment, and one of its plans, if it has any."""

    slug: str
    name: str
    plan: Plan | None


class Pages(Session):
    """Database operations for the web pages."""

    async def insert_session(self, session: BrowserSession) -> None:
        """Save a session, and delete the expired ones."""
        # A session belongs either to an API token, by its id, or to a person who signed in.
        if isinstance(session.owner, str):
            token_id = session.owner
            identity = None
        else:
            token_id = None
            identity = Json(dump(session.owner))

        params = {**asdict(session), "token_id": token_id, "identity": identity}
        await self.execute("insert_session", params)

    async def delete_session(self, digest: str, *, is_code: bool) -> BrowserSession | None:
        """Delete and return a session or sign-in code. The caller must check `expires_at`."""
        row = await self.fetch_first("delete_session", {"digest": digest, "is_code": is_code})
        if row is None:
            return None
        owner = row["token_id"] or decode(UserIdentity, row["identity"])
        return BrowserSession(digest, owner, row["expires_at"], is_code)

    async def list_reviewed_groups(
        self, deployment_id: DeploymentId, person: str
    ) -> frozenset[str]:
        """Return the digests of the change groups that a person has marked as reviewed."""
        params = {"deployment_id": deployment_id, "person": person}
        return frozenset(row["digest"] for row in await self.fetch_rows("reviewed_groups", params))

    async def save_review(
        self, deployment_id: DeploymentId, person: str, digest: str, *, is_reviewed: bool
    ) -> None:
        """Set or remove a change group's "Reviewed" mark.

        Also deletes the deployment's marks that are older than 90 days.
        """
        params = {"deployment_id": deployment_id, "person": person, "digest": digest}
        await self.execute("delete_review", {**params, "retention": HISTORY_RETENTION})
        if is_reviewed:
            await self.execute("insert_review", params)

    async def list_plan_history(
        self, deployment_id: DeploymentId, before: str, limit: int, words: Sequence[str] = ()
    ) -> Sequence[Plan]:
        """Return a page of plans, newest first.

        Args:
            before: The last id of the previous page, or "" for the first page.
            words: Case-insensitive search terms. Each must occur in the plan's headline, tag,
                commit or `OWNER/REPO#NUMBER`.
        """
        params = {
            "deployment_id": deployment_id,
            "before": before or None,
            "limit": limit,
            "words": list(words),
        }
        return [decode_plan(row) for row in await self.fetch_rows("plan_history", params)]

    async def list_newest_plans(self, workspace_id: WorkspaceId) -> Sequence[DeploymentPlan]:
        """Return all deployments in slug order, each with its newest plan."""
        rows = await self.fetch_rows("newest_plans", {"workspace_id": workspace_id})
        return [_decode_deployment_plan(row) for row in rows]

    async def list_newest_plans_of_pull_request(
        self, workspace_id: WorkspaceId, owner: str, repo: str, number: int
    ) -> Sequence[DeploymentPlan]:
        """Return the pull request's newest plan for each deployment and set of selectors."""
        params = {"workspace_id": workspace_id, "owner": owner, "repo": repo, "number": str(number)}
        rows = await self.fetch_rows("newest_plans_of_pull_request", params)
        return [_decode_deployment_plan(row) for row in rows]

    async def find_newer_plan(self, plan: Plan) -> PlanId | None:
        """Return the newest later plan for the same deployment, pull request and selectors."""
        key = make_supersede_key(plan.deployment_id, plan.request)
        if not key:  # the plan isn't for a pull request
            return None

        params = {"deployment_id": plan.deployment_id, "created_at": plan.created_at, "key": key}
        plan_id: PlanId | None = await self.fetch_value("newer_plan", params)
        return plan_id

    async def get_idempotency_key(self, plan_id: PlanId) -> str:
        """Return the key that a plan was requested with, or ""."""
        return await self.fetch_value("idempotency_key", {"plan_id": plan_id}) or ""

    async def get_headlines(self, plan_ids: Sequence[PlanId]) -> Mapping[PlanId, Headline]:
        """Return the one-line summary of each plan. Omits plans that have none."""
        rows = await self.fetch_rows("headlines", {"ids": list(plan_ids)})
        return {row["id"]: decode(Headline, row["headline"]) for row in rows}

    async def get_summaries(self, plan_ids: Sequence[PlanId]) -> Mapping[PlanId, Summary]:
        """Return the summary of each plan. Omits plans that aren't completed."""
        rows = await self.fetch_rows("summaries", {"ids": list(plan_ids)})
        return {row["id"]: read_summary(load(row["result"])) for row in rows}


def _decode_deployment_plan(row: Row) -> DeploymentPlan:
    plan = decode_plan(row) if row["id"] else None  # NULL if the deployment has no plans
    return DeploymentPlan(row["slug"], row["name"], plan)
