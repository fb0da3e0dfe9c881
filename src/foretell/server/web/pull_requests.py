"""Compute the state of a pull request, which the home page, its own page and its plans' pages show.

A pull request can have plans from the webhook and from the API, for several deployments. Its state
is the worst result among those that decide its head commit. For the webhook's plans, that comes
from `decide_check`, as the check on GitHub does.

GitHub gets a result later than the database, and sometimes never. So a pull request has passed only
if the stored record of each of its checks shows that GitHub has accepted a passing conclusion.
"""

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime
from enum import StrEnum
from itertools import chain

from fastapi import Request

from foretell.forges.check_names import make_head_check_id
from foretell.frozen import Frozen, replace
from foretell.model.delivery import DeliveryStatus
from foretell.model.inputs.revision import is_same_commit
from foretell.model.plan import Plan, WorkspaceId
from foretell.model.status.changed_file import ChangedFile
from foretell.model.status.conclusion import Conclusion
from foretell.report.sections.headline_model import DisplayStatus, Headline
from foretell.server.plans.delivery import get_delivery
from foretell.server.plans.head_state import HeadState, decide_check
from foretell.server.plans.scoped_plans import select_visible_plans
from foretell.server.plans.unread_files import find_unread_files
from foretell.server.store.pages import ListedPullRequest
from foretell.server.store.postgres import Tx
from foretell.server.store.pull_requests import PullRequestState
from foretell.server.store.reports import CheckNotice, Head, StoredCheck
from foretell.server.web.plan_results import (
    RequestedResults,
    Result,
    Results,
    choose_worst,
    combine_webhook_results,
    convert_notice,
    load_overriders,
    load_results,
    select_overridden,
)


class RowStatus(StrEnum):
    """The text in the status column, from worst to best."""

    BLOCKED = "Blocked"
    EXPIRED = "Expired"  # outranks the rest, because an expired plan may have been blocked
    NOT_PLANNED = "Not planned"
    NOT_POSTED = "Not posted"
    CANCELED = "Canceled"
    COMPUTING = "Computing"
    OVERRIDDEN = "Overridden"  # only as a badge beside "Passed"
    PASSED = "Passed"
    SKIPPED = "Skipped"

    @property
    def tone(self) -> str:
        """The CSS class."""
        return _APPEARANCES[self][0]

    @property
    def predicate(self) -> str:
        """The words that complete the sentence "The check …"."""
        return _APPEARANCES[self][1]


_APPEARANCES = {
    RowStatus.BLOCKED: ("blocked", "fails"),
    RowStatus.EXPIRED: ("unknown", "needs a new plan"),
    RowStatus.NOT_PLANNED: ("unknown", "needs a plan"),
    RowStatus.NOT_POSTED: ("unknown", "isn't posted"),
    RowStatus.CANCELED: ("", "is canceled"),
    RowStatus.COMPUTING: ("computing", "is pending"),
    RowStatus.OVERRIDDEN: ("unknown", "is overridden"),
    RowStatus.PASSED: ("", "passes"),
    RowStatus.SKIPPED: ("", "is skipped"),
}
_STATUS_BY_CONCLUSION = {
    Conclusion.FAILURE: RowStatus.BLOCKED,
    Conclusion.ACTION_REQUIRED: RowStatus.NOT_PLANNED,
    Conclusion.CANCELED: RowStatus.CANCELED,
    None: RowStatus.COMPUTING,  # the check is pending
    Conclusion.NEUTRAL: RowStatus.PASSED,
    Conclusion.SKIPPED: RowStatus.SKIPPED,
    Conclusion.SUCCESS: RowStatus.PASSED,
}
_UNPLANNED_HEAD = Result(
    Headline("The head commit has no result: request a plan", DisplayStatus.UNKNOWN),
    Conclusion.ACTION_REQUIRED,
)
_UNPOSTED = (DeliveryStatus.FAILED, DeliveryStatus.PENDING)
_DIFFERENT_ON_GITHUB = "the commit's check doesn't have this result yet, or another plan decides it"


class PullRequestRow(Frozen):
    """The state of a pull request's head commit.

    Attributes:
        result: The worst one among all deployments.
        posting_problem: Why GitHub doesn't show the result, or None.
        unread_files: The changed files that none of the webhook's plans reads.
        overridden_plans: If the check passes only through overrides, their plans. Those in one list
            can replace each other's targets, and are newest first.
        overriders: The people who gave those overrides. Lists of pull requests don't load this.
    """

    pull: ListedPullRequest
    result: Result
    posting_problem: str | None
    unread_files: Sequence[ChangedFile]
    overridden_plans: Sequence[Sequence[Plan]] = ()
    overriders: Sequence[str] = ()

    @property
    def status(self) -> RowStatus:
        conclusion = self.result.conclusion
        if self.result.is_expired:
            return RowStatus.EXPIRED
        if self.posting_problem and conclusion and conclusion.is_passing:
            return RowStatus.NOT_POSTED
        return _STATUS_BY_CONCLUSION[conclusion]

    @property
    def badges(self) -> list[RowStatus]:
        """The status, and "Overridden" or "Not posted" if that applies too."""
        if self.overridden_plans:
            return [self.status, RowStatus.OVERRIDDEN]
        if self.posting_problem and self.status is not RowStatus.NOT_POSTED:
            return [self.status, RowStatus.NOT_POSTED]
        return [self.status]


class PullRequestRows:
    """Loads the state of pull requests."""

    def __init__(self) -> None:
        self._requested = RequestedResults()

    async def find(
        self, tx: Tx, workspace_id: WorkspaceId, name: str, now: datetime
    ) -> PullRequestRow | None:
        """Return the state of `OWNER/REPO#NUMBER`, or None if the workspace has no data on it."""
        state = await tx.find_pull_request_state(workspace_id, name)
        states = {(workspace_id, name.lower()): state}
        if state and state.head:
            for other in await tx.list_pull_requests_of_head(state.head):
                _host, _, other_name = other.pull_request.key.partition("/")
                if not other.pull_request.is_merge_group:
                    states.setdefault((workspace_id, other_name), other)

        pulls = await tx.list_pull_requests_with_plans(states, now)
        rows = await self.load(tx, pulls, now)
        if not rows:
            return None
        return replace(rows[0], overriders=await load_overriders(tx, rows[0].overridden_plans))

    async def load(
        self, tx: Tx, pulls: Sequence[ListedPullRequest], now: datetime
    ) -> list[PullRequestRow]:
        """Return the state of each pull request. `pulls` must include those that share a check."""
        plans = [plan for pull in pulls for plan in pull.plans if not plan.is_expired(now)]
        results = await load_results(tx, plans)
        published = await tx.list_published_checks([pull.head_ref for pull in pulls])

        heads = [_make_head_state(pull, results) for pull in pulls]
        heads_by_check = defaultdict(list)
        for pull, head in zip(pulls, heads, strict=True):
            if pull.state and head:
                result = combine_webhook_results(head.plans, results)
                heads_by_check[_identify_check(pull.state)].append((head, result))

        rows = []
        for pull, head in zip(pulls, heads, strict=True):
            groups = _group_requested_plans(pull)
            candidates = [await self._requested.combine(tx, group, results) for group in groups]
            deciding = list(groups)
            if pull.state and head:
                sharing = heads_by_check[_identify_check(pull.state)]
                deciding += ([plan] for other, _ in sharing for plan in other.plans)
                check = decide_check(sharing)
                candidates.append(
                    convert_notice(check) if isinstance(check, CheckNotice) else check
                )
            worst = choose_worst(candidates or [_UNPLANNED_HEAD])

            webhook_plans = head.plans if head else ()
            problem = _find_delivery_problem([*webhook_plans, *chain.from_iterable(groups)])
            is_passing = worst.conclusion is not None and worst.conclusion.is_passing
            if is_passing and not _passes_on_github(pull, groups, published[pull.head_ref]):
                problem = problem or _DIFFERENT_ON_GITHUB
            row = PullRequestRow(pull, worst, problem, find_unread_files(webhook_plans))
            if row.status is RowStatus.PASSED:
                row = replace(row, overridden_plans=await select_overridden(tx, deciding, results))
            rows.append(row)
        return rows


def get_pull_request_rows(request: Request) -> PullRequestRows:
    """Return the app's loader."""
    rows: PullRequestRows = request.app.state.pull_request_rows
    return rows


def _make_head_state(pull: ListedPullRequest, results: Results) -> HeadState | None:
    """Return None unless the webhook maintains a check for the pull request."""
    state = pull.state
    if state is None or state.head is None:
        return None
    plans = [plan for plan in pull.plans if state.is_head_plan(plan) and plan.id in results]
    return HeadState.from_plans(state, plans)


def _identify_check(state: PullRequestState) -> tuple[Head | None, str]:
    """Return the commit and the external id of the webhook's check."""
    pull = state.pull_request
    return state.head, make_head_check_id(state.workspace_id or "", pull.base, pull.default_branch)


def _group_requested_plans(pull: ListedPullRequest) -> list[list[Plan]]:
    """Return the API's visible plans of the head commit, as one list for each deployment."""
    head = pull.head
    by_deployment = defaultdict(list)
    for plan in pull.requested_plans:
        if is_same_commit(pull.get_commit(plan), head):
            by_deployment[plan.deployment_id].append(plan)
    return [select_visible_plans(plans) for plans in by_deployment.values()]


def _find_delivery_problem(plans: Sequence[Plan]) -> str | None:
    """Return the error of the last attempt to post one of the plans, if any."""
    for plan in plans:
        delivery = get_delivery(plan)
        if delivery and delivery.status in _UNPOSTED and delivery.message:
            return delivery.message
    return None


def _passes_on_github(
    pull: ListedPullRequest, requested: Sequence[Sequence[Plan]], checks: Sequence[StoredCheck]
) -> bool:
    """Return whether all checks of the pull request's plans were written, and pass."""
    if pull.state:
        _, external_id = _identify_check(pull.state)
        if not any(check.is_passing for _, check in checks if check.external_id == external_id):
            return False

    # The API's plans have a varying set of checks. Only their delivery shows that none is missing.
    plans = [plan for group in requested for plan in group]
    if not all(plan.delivery and plan.delivery.status is DeliveryStatus.POSTED for plan in plans):
        return False
    deployment_ids = {plan.deployment_id for plan in plans}
    return all(check.is_passing for scope_id, check in checks if scope_id in deployment_ids)
