"""Plans: their ids, requests, states and transitions."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import StrEnum
from hashlib import sha256
from typing import Any, NewType
from urllib.parse import quote

from foretell.errors import IllegalTransition

WorkspaceId = NewType("WorkspaceId", str)
DeploymentId = NewType("DeploymentId", str)
EnvironmentId = NewType("EnvironmentId", str)
ResourceId = NewType("ResourceId", str)
AgentId = NewType("AgentId", str)
PlanId = NewType("PlanId", str)
TargetId = NewType("TargetId", str)
InvocationId = NewType("InvocationId", str)
ResultId = NewType("ResultId", str)

JsonObject = Mapping[str, Any]
"""A JSON object."""
WEBHOOK_KEY_PREFIX = "webhook:"
"""Marks the idempotency keys of plans that a GitHub webhook started, and of their retries."""


class PlanStatus(StrEnum):
    """The status of a plan. Poll while it's `computing`."""

    COMPUTING = "computing"
    COMPLETED = "completed"
    FAILED = "failed"


class PlanReason(StrEnum):
    """Why a plan failed. An errored target doesn't fail the plan."""

    SUPERSEDED = "superseded"
    CANCELED = "cancelled"
    DEADLINE = "deadline"
    INTERNAL = "internal"


@dataclass(frozen=True, slots=True)
class CommitRef:
    """The commit and optional pull request on which a plan is reported, on any forge."""

    owner: str
    repo: str
    sha: str
    pr_number: int | None = None


@dataclass(frozen=True, slots=True)
class WebhookContext:
    """Options for reporting a plan on GitHub. The server sets them; a request can't.

    `other_deployment_count` is the number of other deployments that use the repository. It's None
    if the repository wasn't verified to belong to the workspace, and then nothing is reported.

    The other fields are set if the webhook started the plan. All such plans of a pull request's
    head share one comment and one check. `merge_base` is the commit at which the head left
    `base_branch`, or "" if it's unknown. `is_requested` means that a comment asked for this plan.
    `is_untouched` means that the pull request changes none of the deployment's files.
    For a merge group, `queued_heads` has the head commit of each pull request in it, by its key.
    `change_digest` identifies the contents of the changed files, or is None if they're unknown.
    """

    other_deployment_count: int | None = None
    pull_request_key: str = ""
    merge_base: str = ""
    base_branch: str = ""
    default_branch: str = ""
    is_requested: bool = False
    is_untouched: bool = False
    queued_heads: Mapping[str, str] = field(default_factory=dict, hash=False)
    change_digest: str | None = None

    @property
    def repository_url(self) -> str:
        """The web address of the pull request's repository."""
        return f"https://{self.pull_request_key.partition('#')[0]}"


@dataclass(frozen=True, slots=True)
class PlanRequest:
    """The proposed version, and the targets to plan it for. Empty selectors select all targets.

    For a retry, `retry_of` is the earlier plan, whose errored targets are planned again. If
    `retry_target` is set too, only the targets with the same error as that target are retried.

    With `plans_all`, a plan of two revisions also renders what the change can't affect.
    """

    tag: str
    name: str = ""
    config: JsonObject = field(default_factory=dict)
    job_agent_config: JsonObject = field(default_factory=dict)
    metadata: JsonObject = field(default_factory=dict)
    github: CommitRef | None = None
    environment_selector: str = ""
    resource_selector: str = ""
    webhook: WebhookContext = WebhookContext()
    retry_of: PlanId | None = None
    retry_target: TargetId | None = None
    plans_all: bool = False

    @property
    def has_selectors(self) -> bool:
        """Whether the plan may leave out some of the deployment's targets."""
        return bool(self.environment_selector or self.resource_selector)


@dataclass(frozen=True, slots=True)
class Plan:
    """One request and its state.

    `fanned_out_at` is set in the transaction that saves the targets. After that, the plan is
    completed when every invocation is settled. `message` explains a failure. `overrides` counts the
    overrides of the plan's denials. Each new override changes the report.
    """

    id: PlanId
    workspace_id: WorkspaceId
    deployment_id: DeploymentId
    request: PlanRequest
    created_at: datetime
    deadline_at: datetime
    expires_at: datetime
    status: PlanStatus = PlanStatus.COMPUTING
    reason: PlanReason | None = None
    fanned_out_at: datetime | None = None
    completed_at: datetime | None = None
    message: str = ""
    overrides: int = 0

    def is_expired(self, now: datetime) -> bool:
        """Return whether the plan is no longer visible. It may be deleted later."""
        return self.status is not PlanStatus.COMPUTING and self.expires_at <= now

    def complete(self, at: datetime) -> "Plan":
        """Return a completed copy. Raises IllegalTransition if it has ended or isn't fanned out."""
        if self.status is not PlanStatus.COMPUTING or self.fanned_out_at is None:
            raise IllegalTransition(f"plan {self.id} is {self.status} and cannot be completed")
        return replace(self, status=PlanStatus.COMPLETED, completed_at=at)

    def fail(self, reason: PlanReason, at: datetime, message: str = "") -> "Plan":
        """Return the failed plan. Raises IllegalTransition unless it was computing."""
        if self.status is not PlanStatus.COMPUTING:
            raise IllegalTransition(f"plan {self.id} is {self.status} and cannot fail as {reason}")
        return replace(
            self, status=PlanStatus.FAILED, reason=reason, completed_at=at, message=message
        )


def make_supersede_key(deployment_id: DeploymentId, request: PlanRequest) -> str | None:
    """Return a key for the deployment, pull request and selectors. None without a pull request.

    A new plan supersedes the older plans that have the same key. The webhook's plans have their own
    keys, because they have their own comment and check.
    """
    github = request.github
    if github is None or github.pr_number is None:
        return None
    # Hash the selectors: the key is indexed, and PostgreSQL limits an index entry to 2,704 bytes.
    selector_hashes = [
        selector and sha256(selector.encode()).hexdigest()
        for selector in (request.environment_selector, request.resource_selector)
    ]
    parts = [
        deployment_id,
        github.owner.lower(),
        github.repo.lower(),
        github.pr_number,
        *selector_hashes,
        *(["webhook"] if request.webhook.pull_request_key else []),
    ]
    return json.dumps(parts, ensure_ascii=False, separators=(",", ":"))


def make_page_path(workspace: str, deployment: str, plan_id: str) -> str:
    """Return the URL path of a plan's page. `workspace` and `deployment` are slugs."""
    return f"/w/{quote(workspace, safe='')}/{quote(deployment, safe='')}/plans/{plan_id}"
