"""Apply the server's filters for forks, drafts and labels to a pull request.

A pull request that is filtered out gets a *notice*: a GitHub check that explains how to get a plan.
Its conclusion is `action_required`, because branch protection accepts `neutral` and `skipped` as
passing.
"""

from collections.abc import Sequence

from foretell.frozen import replace
from foretell.model.pull_request import Forks, PullRequestFilters
from foretell.model.status.conclusion import Conclusion
from foretell.server.steps.pull_request.notices import COMMENT_HINT
from foretell.server.store.pull_requests import PullRequestState
from foretell.server.store.reports import CheckNotice

_DRAFT = CheckNotice(
    "Not planned: mark the pull request as ready for review",
    f"Drafts aren't planned automatically. {COMMENT_HINT}",
    Conclusion.ACTION_REQUIRED,
)
_UNAPPROVED_FORK = CheckNotice(
    "Not planned: ask a maintainer to comment `foretell plan`",
    "A plan runs code from the pull request, so each push to a fork needs a request. "
    + COMMENT_HINT,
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
            f"Only labeled pull requests are planned automatically. {COMMENT_HINT}",
            Conclusion.ACTION_REQUIRED,
        )
    return None


def explain_why_group_not_planned(
    filters: PullRequestFilters, members: Sequence[PullRequestState] | None
) -> CheckNotice | None:
    """Return a notice unless the `forks` setting permits each pull request of a merge group.

    Args:
        members: The pull requests in the merge queue's commit, or None if they are unknown.
    """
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


def passes_fork_filter(filters: PullRequestFilters, state: PullRequestState) -> bool:
    """Return whether the `forks` setting allows a plan. It affects only pull requests from forks.

    With `Forks.ON_REQUEST`, somebody with write access must have asked to plan the head commit.
    """
    pull_request = state.pull_request
    match filters.forks:
        case Forks.OFF:
            return not pull_request.is_fork
        case Forks.ON_REQUEST:
            return not pull_request.is_fork or state.requested_sha == pull_request.sha
        case Forks.ON:
            return True


def is_trigger_label(filters: PullRequestFilters, label: str) -> bool:
    """Return whether this label is configured to trigger plans. GitHub's labels ignore case."""
    return label.lower() in {name.lower() for name in filters.labels}
