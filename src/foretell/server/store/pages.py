"""Store the data of the web pages: sessions, review marks, and lists of plans and pull requests.

Each person can mark a change group as reviewed. `server/web/review_marks.py` derives the digests
under which the mark is stored.

The lists of plans include an expired plan for 30 more days, without its results. The statements are
in `sql/page.sql`.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from datetime import datetime

from foretell.frozen import Frozen, asdict, replace
from foretell.model.plan import (
    CommitRef,
    DeploymentId,
    Plan,
    PlanId,
    WorkspaceId,
    make_supersede_key,
)
from foretell.model.status.conclusion import Conclusion
from foretell.model.status.summary import Summary
from foretell.report.document.decoding import read_summary
from foretell.report.sections.headline_model import Headline
from foretell.server.store.adapters import Json
from foretell.server.store.codec import decode, dump, load
from foretell.server.store.plans import HISTORY_RETENTION
from foretell.server.store.pull_requests import PullRequestState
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


class ListedPullRequest(Frozen):
    """A pull request in one workspace. It has a state, a plan from the API, or both.

    Attributes:
        state: None unless the webhook has announced the pull request to this workspace.
        plans: The workspace's plans that may still decide a check, newest first.
        reported_head: The head that GitHub has named for the newest requested plan, if any.
    """

    workspace_id: WorkspaceId
    state: PullRequestState | None
    plans: Sequence[Plan]
    reported_head: str | None

    @property
    def head(self) -> str:
        """The head commit. Without data from GitHub, the newest plan's commit stands in for it."""
        if self.state:
            return self.state.pull_request.sha
        return self.reported_head or self.get_commit(self.requested_plans[0])

    @property
    def requested_plans(self) -> list[Plan]:
        """The plans from the API, newest first."""
        return [plan for plan in self.plans if not plan.request.is_from_webhook]

    @property
    def ref(self) -> CommitRef:
        return self.state.pull_request.ref if self.state else _get_ref(self.plans[0])

    @property
    def head_ref(self) -> CommitRef:
        return replace(self.ref, sha=self.head)

    @property
    def is_closed(self) -> bool:
        """Whether the webhook has reported it as closed."""
        return self.state is not None and not self.state.pull_request.is_open

    @property
    def active_at(self) -> datetime:
        """The time of the last update on GitHub or request for a plan. A refresh doesn't count."""
        times = [plan.created_at for plan in self.requested_plans]
        if self.state:
            times.append(self.state.pull_request.updated_at)
        return max(times)

    def get_commit(self, plan: Plan) -> str:
        """Return the commit that has a plan's checks. It may be abbreviated."""
        return plan.request.webhook.confirmed_head or _get_ref(plan).sha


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

    async def list_person_sessions(self) -> Mapping[str, UserIdentity]:
        """Return the people who signed in at the identity provider, by their session's digest."""
        rows = await self.fetch_rows("person_sessions", {})
        return {row["digest"]: decode(UserIdentity, row["identity"]) for row in rows}

    async def get_review_times(
        self, deployment_id: DeploymentId, person: str, digests: Sequence[str]
    ) -> Mapping[str, datetime]:
        """Return when a person marked each digest as reviewed. Omits those that aren't marked."""
        params = {"deployment_id": deployment_id, "person": person, "digests": list(digests)}
        rows = await self.fetch_rows("review_times", params)
        return {row["digest"]: row["reviewed_at"] for row in rows}

    async def insert_reviews(
        self, deployment_id: DeploymentId, person: str, digests: Sequence[str]
    ) -> None:
        """Mark digests as reviewed, and delete the deployment's marks that are over 90 days old."""
        params = {"deployment_id": deployment_id, "person": person, "digests": list(digests)}
        await self.execute("insert_reviews", {**params, "retention": HISTORY_RETENTION})

    async def delete_reviews(
        self, deployment_id: DeploymentId, person: str, digests: Sequence[str]
    ) -> None:
        """Remove a person's marks from these digests."""
        params = {"deployment_id": deployment_id, "person": person, "digests": list(digests)}
        await self.execute("delete_reviews", params)

    async def list_plan_history(
        self, deployment_id: DeploymentId, before: str, limit: int, words: Sequence[str] = ()
    ) -> Sequence[Plan]:
        """Return a page of plans, newest first.

        Args:
            before: The last id of the previous page, or "" for the first page.
            words: Case-insensitive search terms. Each must occur in the plan's headline, tag,
                commit, `OWNER/REPO#NUMBER` or the label `refresh`. Without any terms, only the
                newest refresh of each pull request is included.
        """
        params = {
            "deployment_id": deployment_id,
            "before": before or None,
            "limit": limit,
            "words": list(words),
        }
        return [decode_plan(row) for row in await self.fetch_rows("plan_history", params)]

    async def get_newest_plans(self, ids: Sequence[DeploymentId]) -> Mapping[DeploymentId, Plan]:
        """Return the newest plan of each deployment. Omits deployments that have none."""
        rows = await self.fetch_rows("newest_plans", {"ids": list(ids)})
        return {row["deployment_id"]: decode_plan(row) for row in rows}

    async def get_newest_workspace_plans(
        self, ids: Sequence[WorkspaceId]
    ) -> Mapping[WorkspaceId, DeploymentPlan]:
        """Return the newest stored plan of each workspace. Omits workspaces that have none."""
        rows = await self.fetch_rows("newest_plans_of_workspaces", {"workspace_ids": list(ids)})
        return {
            row["workspace_id"]: DeploymentPlan(row["slug"], row["name"], decode_plan(row))
            for row in rows
        }

    async def count_deployments(self, ids: Sequence[WorkspaceId]) -> Mapping[WorkspaceId, int]:
        """Count the deployments of each workspace. Omits zeros."""
        rows = await self.fetch_rows("deployment_counts", {"workspace_ids": list(ids)})
        return {row["workspace_id"]: row["count"] for row in rows}

    async def list_recent_pull_requests(
        self, workspace_ids: Sequence[WorkspaceId], now: datetime, limit: int
    ) -> Sequence[ListedPullRequest]:
        """Return the pull requests that are open or have an unexpired plan from the API.

        The most recently saved or requested one is first. Omits merge queue groups, and pull
        requests that the webhook has reported as closed.
        """
        params = {"workspace_ids": list(workspace_ids), "now": now, "limit": limit}
        states = {
            (row["workspace_id"], row["name"]): (
                decode(PullRequestState, row["body"]) if row["body"] else None
            )
            for row in await self.fetch_rows("recent_pull_requests", params)
        }
        return await self.list_pull_requests_with_plans(states, now)

    async def list_pull_requests_with_plans(
        self, states: Mapping[tuple[WorkspaceId, str], PullRequestState | None], now: datetime
    ) -> Sequence[ListedPullRequest]:
        """Add the plans to pull requests, whose keys are a workspace and `owner/repo#number`.

        Keeps the order, but omits those that have neither a state nor a plan from the API.
        """
        params = {
            "workspace_ids": list({workspace_id for workspace_id, _ in states}),
            "names": [name for _, name in states],
            "now": now,
        }
        plan_rows = defaultdict(list)
        for row in await self.fetch_rows("plans_of_pull_requests", params):
            plan_rows[row["workspace_id"], row["name"]].append(row)

        pulls = [
            _decode_pull(workspace_id, state, plan_rows[workspace_id, name])
            for (workspace_id, name), state in states.items()
        ]
        return [pull for pull in pulls if pull.state or pull.requested_plans]

    async def find_pull_request_state(
        self, workspace_id: WorkspaceId, name: str
    ) -> PullRequestState | None:
        """Return `OWNER/REPO#NUMBER`, if the webhook has announced it to this workspace."""
        for row in await self.fetch_rows("pull_requests_by_name", {"name": name}):
            state = decode(PullRequestState, row["body"])
            if state.workspace_id == workspace_id:
                return state
        return None

    async def list_newest_plans_of_pull_request(
        self, workspace_id: WorkspaceId, owner: str, repo: str, number: int
    ) -> Sequence[DeploymentPlan]:
        """Return the pull request's newest plan for each deployment and set of selectors."""
        params = {"workspace_id": workspace_id, "owner": owner, "repo": repo, "number": str(number)}
        rows = await self.fetch_rows("newest_plans_of_pull_request", params)
        return [DeploymentPlan(row["slug"], row["name"], decode_plan(row)) for row in rows]

    async def find_newer_plan(self, plan: Plan) -> PlanId | None:
        """Return the newest later plan of the same pull request that counts instead of this one.

        Without a pull request, that's the plan's newest retry that hasn't failed.
        """
        params = {"deployment_id": plan.deployment_id, "created_at": plan.created_at}
        if key := make_supersede_key(plan.deployment_id, plan.request):
            sha = _get_ref(plan).sha
            value = await self.fetch_value("newer_plan", {**params, "key": key, "sha": sha})
        else:
            value = await self.fetch_value("newest_retry", {**params, "plan_id": plan.id})
        return PlanId(value) if value else None

    async def get_idempotency_key(self, plan_id: PlanId) -> str:
        """Return the key that a plan was requested with, or ""."""
        return await self.fetch_value("idempotency_key", {"plan_id": plan_id}) or ""

    async def get_headlines(self, plan_ids: Sequence[PlanId]) -> Mapping[PlanId, Headline]:
        """Return the one-line summary of each plan. Omits plans that have none."""
        rows = await self.fetch_rows("headlines", {"ids": list(plan_ids)})
        return {row["id"]: decode(Headline, row["headline"]) for row in rows}

    async def get_conclusions(self, plan_ids: Sequence[PlanId]) -> Mapping[PlanId, Conclusion]:
        """Return the conclusion of each completed plan. Omits those that older versions saved."""
        rows = await self.fetch_rows("conclusions", {"ids": list(plan_ids)})
        return {row["id"]: Conclusion(row["conclusion"]) for row in rows}

    async def get_summaries(self, plan_ids: Sequence[PlanId]) -> Mapping[PlanId, Summary]:
        """Return the summary of each plan. Omits plans that aren't completed."""
        rows = await self.fetch_rows("summaries", {"ids": list(plan_ids)})
        return {row["id"]: read_summary(load(row["result"])) for row in rows}


def _decode_pull(
    workspace_id: WorkspaceId, state: PullRequestState | None, plan_rows: Sequence[Row]
) -> ListedPullRequest:
    plans = [decode_plan(plan_row) for plan_row in plan_rows]
    head = next(filter(None, (plan_row["pull_head"] for plan_row in plan_rows)), None)
    return ListedPullRequest(workspace_id, state, plans, head)


def _get_ref(plan: Plan) -> CommitRef:
    assert plan.request.github is not None, "the statement selects plans by their pull request"
    return plan.request.github
