"""The storage interface for the web pages: browser sessions, review marks and lists of plans.

A *change group* is a diff that several clusters or stacks share. Each person can mark it as
reviewed. The mark is stored by the group's digest, independently of any plan.

The lists of plans include an expired plan for 30 more days, without its results.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

from foretell.engine.store.tokens import UserIdentity
from foretell.model.plan import DeploymentId, Plan, PlanId, WorkspaceId
from foretell.model.summary import Summary
from foretell.report.sections.headline.model import Headline


@dataclass(frozen=True, slots=True)
class BrowserSession:
    """A browser session or, if `is_code`, a one-time sign-in code that is exchanged for one.

    Attributes:
        digest: The SHA-256 of the session cookie or of the code.
        owner: The id of the API token that was used to sign in, or the person who signed in.
    """

    digest: str
    owner: str | UserIdentity
    expires_at: datetime
    is_code: bool = False


@dataclass(frozen=True, slots=True)
class DeploymentPlan:
    """The slug and name of a deployment, and one of its plans, if it has any."""

    slug: str
    name: str
    plan: Plan | None


class PageTx(Protocol):
    """Database operations for the web pages."""

    async def insert_session(self, session: BrowserSession) -> None:
        """Save a session, and delete the expired ones."""

    async def delete_session(self, digest: str, *, is_code: bool) -> BrowserSession | None:
        """Delete and return a session or sign-in code. The caller must check `expires_at`."""

    async def list_reviewed_groups(
        self, deployment_id: DeploymentId, person: str
    ) -> frozenset[str]:
        """Return the digests of the change groups that a person has marked as reviewed."""

    async def save_review(
        self, deployment_id: DeploymentId, person: str, digest: str, *, is_reviewed: bool
    ) -> None:
        """Set or remove a change group's "Reviewed" mark.

        Also deletes the deployment's marks that are older than 90 days.
        """

    async def list_plan_history(
        self, deployment_id: DeploymentId, before: str, limit: int, words: Sequence[str] = ()
    ) -> Sequence[Plan]:
        """Return a page of plans, newest first.

        Args:
            before: The last id of the previous page, or "" for the first page.
            words: Case-insensitive search terms. Each must occur in the plan's headline, tag,
                commit or `OWNER/REPO#NUMBER`.
        """

    async def list_newest_plans(self, workspace_id: WorkspaceId) -> Sequence[DeploymentPlan]:
        """Return all deployments in slug order, each with its newest plan."""

    async def list_newest_plans_of_pull_request(
        self, workspace_id: WorkspaceId, owner: str, repo: str, number: int
    ) -> Sequence[DeploymentPlan]:
        """Return the pull request's newest plan for each deployment and set of selectors."""

    async def find_newer_plan(self, plan: Plan) -> PlanId | None:
        """Return the newest later plan for the same deployment, pull request and selectors."""

    async def get_idempotency_key(self, plan_id: PlanId) -> str:
        """Return the key that a plan was requested with, or ""."""

    async def get_summaries(self, plan_ids: Sequence[PlanId]) -> Mapping[PlanId, Summary]:
        """Return the summary of each plan. Omits plans that aren't completed."""

    async def get_headlines(self, plan_ids: Sequence[PlanId]) -> Mapping[PlanId, Headline]:
        """Return the one-line summary of each plan. Omits plans that have none."""
