"""Give a commit a check even if it has no plan, because a required check would wait forever.

GitHub accepts the conclusions `neutral` and `skipped` as passing. So a commit that needs a plan but
didn't get one concludes as `action_required`.
"""

from collections.abc import Sequence
from dataclasses import replace

from foretell.engine.steps.pull_request.services import (
    PullRequestServices,
    is_trigger_label,
    passes_fork_filter,
)
from foretell.engine.store.interface import Tx
from foretell.engine.store.pull_requests import PullRequestState
from foretell.engine.store.reports import CheckNotice, PostedNotice
from foretell.model.plan import WorkspaceId
from foretell.model.pull_request import Forks, PullRequest, PullRequestFilters
from foretell.model.summary import Conclusion
from foretell.system.ids import new_id

_COMMENT_HINT = "Somebody with write access can comment `foretell plan` to plan this commit."

UNAFFECTED = CheckNotice(
    "No deployment is affected",
    f"No changed file matches the paths of a deployment. {_COMMENT_HINT}",
    Conclusion.SUCCESS,
)
WAITING = CheckNotice(
    "Waiting for other plans to finish",
    "The server has reached a limit on plans. It plans this commit as soon as there is capacity.",
    None,
)
_DRAFT = CheckNotice(
    "Not planned: mark the pull request as ready for review",
    f"Drafts aren't planned automatically. {_COMMENT_HINT}",
    Conclusion.ACTION_REQUIRED,
)
_UNAPPROVED_FORK = CheckNotice(
    "Not planned: ask a maintainer to comment `foretell plan`",
    "A plan runs code from the pull request, so each push to a fork needs a request. "
    + _COMMENT_HINT,
    Conclusion.ACTION_REQUIRED,
)
_FORBIDDEN_FORK = CheckNotice(
    "Not planned: open the pull request from a branch of this repository",
    "This server doesn't plan pull requests from forks. A server admin can allow that with "
    "`FORETELL_GITHUB_FORKS=on-request`.",
    Conclusion.ACTION_REQUIRED,
)
_UNKNOWN_GROUP = CheckNotice(
    "Not planned: add the pull request to the merge queue again",
    "Foretell can't list the pull requests of this merge group. If that happens again, give its "
    "GitHub credentials read access to *Contents*.",
    Conclusion.ACTION_REQUIRED,
)


def explain_why_not_planned(
    filters: PullRequestFilters, state: PullRequestState
) -> CheckNotice | None:
    """Return the notice of the filter that prevents an automatic plan, or None if none does."""
    pull_request = state.pull_request
    if not passes_fork_filter(filters, state):
        return _choose_fork_notice(filters)
    if pull_request.is_draft and not filters.drafts:
        return _DRAFT
    if filters.labels and not any(is_trigger_label(filters, name) for name in pull_request.labels):
        return CheckNotice(
            f"Not planned: add the label {filters.labels[0]}",
            f"Only labeled pull requests are planned automatically. {_COMMENT_HINT}",
            Conclusion.ACTION_REQUIRED,
        )
    return None


def explain_why_group_not_planned(
    filters: PullRequestFilters, members: Sequence[PullRequestState] | None
) -> CheckNotice | None:
    """Return a notice unless the `forks` setting permits each pull request of a merge group."""
    if members is None:
        return _UNKNOWN_GROUP
    for member in members:
        if not passes_fork_filter(filters, member):
            notice = _choose_fork_notice(filters)
            cause = f"This merge group contains #{member.pull_request.number}, from a fork."
            return replace(notice, summary=f"{cause} {notice.summary}")
    return None


def _choose_fork_notice(filters: PullRequestFilters) -> CheckNotice:
    return _FORBIDDEN_FORK if filters.forks is Forks.OFF else _UNAPPROVED_FORK


async def post_notice(
    services: PullRequestServices,
    tx: Tx,
    workspace_id: WorkspaceId,
    pull_request: PullRequest,
    notice: CheckNotice,
) -> None:
    """Write the head's check. Raises Unavailable or RateLimited if the caller should retry."""
    # A check belongs to a commit, and anybody can open a second pull request for the same commit.
    # Its notice must not replace the result of a real plan.
    if await _is_planned_for_other_pull_request(tx, pull_request):
        return

    posted = PostedNotice(
        id=new_id(),
        created_at=services.clock.now(),
        workspace_id=workspace_id,
        pull_request=pull_request,
        notice=notice,
    )
    for reporter in services.reporters:
        await reporter.report_notice(posted)


async def _is_planned_for_other_pull_request(tx: Tx, pull_request: PullRequest) -> bool:
    plans = await tx.list_plans_of_commit(pull_request.owner, pull_request.repo, pull_request.sha)
    webhooks = (plan.request.webhook for plan in plans)
    return any(
        webhook.base_branch == pull_request.base and webhook.pull_request_key != pull_request.key
        for webhook in webhooks
    )
