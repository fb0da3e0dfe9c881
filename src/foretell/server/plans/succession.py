"""Find out whether a plan still counts, or which plan has taken its place."""

import asyncio
from collections.abc import Sequence
from datetime import datetime
from enum import StrEnum
from itertools import takewhile

from foretell.frozen import Frozen
from foretell.model.delivery import DeliveryStatus
from foretell.model.inputs.revision import is_same_commit
from foretell.model.plan import CommitRef, Plan, PlanId, TargetId
from foretell.model.status.plan_report import PlanReport
from foretell.server.plans.commit_report import list_current_plans
from foretell.server.plans.delivery import get_delivery
from foretell.server.plans.scoped_plans import ScopedReports, select_visible_plans
from foretell.server.store.pages import ListedPullRequest
from foretell.server.store.postgres import Tx


class CommitLabel(StrEnum):
    """The label of a plan that isn't for its pull request's head commit."""

    OLDER = "older commit"
    UNCONFIRMED = "unconfirmed commit"


class Succession(Frozen):
    """A plan's position among the later plans and pushes.

    Attributes:
        head_plans: For a plan from the webhook, the plans that decide its pull request's check.
        current: The plan itself or its equal refresh, if either is among `head_plans`.
        newer_id: The newest later plan. It may be a refresh that doesn't count yet.
        has_newer_head: Whether the webhook has reported another head, which may have no plan.
        head: The head commit of the pull request whose check the plan was made for, if any.
        later_requests: For a plan from the API, the later ones of the same deployment and commit,
            newest first. Those with other selectors replace only the targets that they have.
    """

    head_plans: Sequence[Plan]
    current: Plan | None
    newer_id: PlanId | None
    has_newer_head: bool
    head: CommitRef | None
    commit_label: CommitLabel | None
    later_requests: Sequence[Plan]

    @property
    def is_superseded(self) -> bool:
        is_older_commit = self.has_newer_head or self.commit_label is CommitLabel.OLDER
        return self.current is None and (self.newer_id is not None or is_older_commit)


async def find_succession(tx: Tx, plan: Plan, now: datetime) -> Succession:
    """Compare a plan with the current state of its pull request, or else with its retries."""
    pr_key = plan.request.webhook.pull_request_key
    state = await tx.get_pull_request_state(pr_key) if pr_key else None
    head_plans = await list_current_plans(tx, state) if state else []
    current = (other for other in head_plans if plan.id in (other.id, other.shown_as))
    pull = await _find_pull_request(tx, plan, now)
    return Succession(
        head_plans,
        current=next(current, None),
        newer_id=await tx.find_newer_plan(plan),
        has_newer_head=state is not None and not state.is_head_plan(plan),
        head=pull.head_ref if pull else None,
        commit_label=label_commit(pull, plan) if pull else None,
        later_requests=_list_later_requests(pull, plan) if pull and not pr_key else (),
    )


def name_pull_request(plan: Plan) -> str | None:
    """Return the `owner/repo#number` whose check the plan was made for, if any."""
    ref = plan.request.github
    if ref is None or ref.pr_number is None or plan.request.webhook.is_detached:
        return None
    return f"{ref.owner}/{ref.repo}#{ref.pr_number}".lower()


async def _find_pull_request(tx: Tx, plan: Plan, now: datetime) -> ListedPullRequest | None:
    name = name_pull_request(plan)
    if name is None:
        return None
    state = await tx.find_pull_request_state(plan.workspace_id, name)
    pulls = await tx.list_pull_requests_with_plans({(plan.workspace_id, name): state}, now)
    return pulls[0] if pulls else None


def label_commit(pull: ListedPullRequest, plan: Plan) -> CommitLabel | None:
    """Return a label for a plan of this pull request, unless it's for the head commit."""
    if is_same_commit(pull.get_commit(plan), pull.head) or _is_ahead_of_webhook(pull, plan):
        return None

    # Until GitHub has replied, the request may be the first sign of a push.
    delivery = get_delivery(plan)
    is_rejected = delivery is not None and delivery.status is DeliveryStatus.SKIPPED
    may_be_newer = plan.request.is_unconfirmed and not is_rejected
    return CommitLabel.UNCONFIRMED if may_be_newer else CommitLabel.OLDER


def _is_ahead_of_webhook(pull: ListedPullRequest, plan: Plan) -> bool:
    """Return whether GitHub has confirmed the plan for a push whose event is late or lost."""
    return (
        pull.state is not None
        and pull.state.pull_request.updated_at < plan.created_at
        and plan.request.webhook.is_confirmed
        and pull.get_commit(plan) == pull.reported_head
    )


def _list_later_requests(pull: ListedPullRequest, plan: Plan) -> list[Plan]:
    later = [
        other
        for other in takewhile(lambda one: one.created_at > plan.created_at, pull.requested_plans)
        if other.deployment_id == plan.deployment_id
        and is_same_commit(pull.get_commit(other), pull.get_commit(plan))
    ]
    return select_visible_plans(later)


async def find_replaced_targets(
    tx: Tx, succession: Succession, report: PlanReport
) -> dict[TargetId, PlanId]:
    """Map each target that one of the `later_requests` decides to that plan."""
    later = [one for plan in succession.later_requests if (one := await tx.get_report(plan.id))]
    if not later:
        return {}
    scoped = await asyncio.to_thread(ScopedReports, [*later, report])
    return scoped.find_replaced(report)
