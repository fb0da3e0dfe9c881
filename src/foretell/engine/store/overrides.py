"""The storage interface for overrides: decisions to accept a change that a policy rule denied.

The plan of a later push *inherits* an override if the denied change is still the same. To detect
that, each covered denial is stored with digests. See `server/plans/inherited_overrides.py`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from foretell.model.override import PlanOverride
from foretell.model.plan import DeploymentId, JsonObject, Plan, PlanId, TargetId, WorkspaceId


@dataclass(frozen=True, slots=True)
class OverrideRecord:
    """The audit log's entry for a decision to accept a change that a policy rule denied.

    Attributes:
        token_id: The id of the API token or of the signed-in person.
        subject: A description of the deployment, the version and the denials, because the entry
            outlives the plan.
    """

    id: str
    workspace_id: WorkspaceId
    deployment_id: DeploymentId
    plan_id: PlanId
    token_id: str
    plan_override: PlanOverride
    subject: JsonObject


@dataclass(frozen=True, slots=True, kw_only=True)
class OverriddenDenial:
    """A denial that an override covers. A later plan inherits the override if the digests match.

    Attributes:
        head: The commit of the pull request that the plan was for.
        denial_digest: Covers the diffs, the rule and the messages that the person saw.
        content_digest: Covers the changed files and unmasked results, which a diff can hide.
    """

    override_id: str
    target_id: TargetId
    pull_request_key: str
    head: str
    denial_digest: str
    content_digest: str


class OverrideTx(Protocol):
    """Database operations on overrides. They form an audit log, so they are never changed."""

    async def insert_override(self, record: OverrideRecord) -> None: ...

    async def list_overrides(self, plan_id: PlanId) -> Sequence[PlanOverride]:
        """Return the overrides of a plan, including inherited ones, oldest first.

        `get_first_round` and `get_report` already include the overrides in what they return.
        """

    async def insert_overridden_denials(
        self, plan: Plan, denials: Sequence[OverriddenDenial]
    ) -> None:
        """Record that overrides cover these denials of the plan, until its current expiry time."""

    async def delete_overridden_denials(self, plan: Plan, denial_digests: Sequence[str]) -> None:
        """Delete the denials with these digests, for the plan's deployment and pull request."""

    async def list_overridden_denials(
        self, deployment_id: DeploymentId, pull_request_keys: Sequence[str]
    ) -> Sequence[OverriddenDenial]:
        """Return the pull requests' overridden denials, except those of revoked tokens."""

    async def save_overridden_plan(self, plan: Plan, report_json: bytes) -> bool:
        """Replace a plan's JSON report, and increment its override count.

        Changes nothing and returns False unless the plan is completed.
        """

    async def list_override_log(
        self, workspace_id: WorkspaceId, before: str, limit: int
    ) -> Sequence[OverrideRecord]:
        """Return a page, newest first. `before` is the last id of the previous page, or ""."""
