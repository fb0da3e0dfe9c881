"""Explain to a plan's caller why GitHub doesn't show it, and what to do about that."""

from typing import Final

from foretell.errors import (
    Forbidden,
    ForetellError,
    InvalidRequest,
    NotFound,
    RateLimited,
    Unavailable,
)
from foretell.forges.errors import CredentialsRecentlyRejected, CredentialsRejected
from foretell.model.delivery import DeliveryStatus, ReportDelivery
from foretell.model.plan import Plan

PENDING: Final = ReportDelivery(DeliveryStatus.PENDING)
NO_CREDENTIALS: Final = ReportDelivery(
    DeliveryStatus.FAILED,
    "the server has no credentials for GitHub. Set FORETELL_GITHUB_TOKEN, or "
    "FORETELL_GITHUB_APP_ID and its private key, on all servers and workers, and request a new "
    "plan",
)
NEWER_COMMIT: Final = ReportDelivery(
    DeliveryStatus.SKIPPED,
    "the pull request has a newer commit than `github.sha`, lacks that one, or is closed",
)
_SEND_HEAD: Final = (
    "send the head as the version and as `github.sha`. In GitHub Actions, that's "
    "`github.event.pull_request.head.sha`"
)
REPLACED_MERGE: Final = ReportDelivery(
    DeliveryStatus.FAILED,
    f"the request names a merge commit that GitHub has replaced since: {_SEND_HEAD}",
)
NEWER_COMMIT_OR_REPLACED_MERGE: Final = ReportDelivery(
    DeliveryStatus.SKIPPED, f"{NEWER_COMMIT.message}. If it's a merge commit, {_SEND_HEAD}"
)
NO_CHECK_ADVICE: Final = (
    "the version isn't the commit in `github.sha`, so it gets no check. If it's a merge commit, "
    f"{_SEND_HEAD}"
)
NEWER_PLAN: Final = ReportDelivery(
    DeliveryStatus.SKIPPED, "a newer plan has replaced this one. Read its `delivery`"
)
NO_PULL_REQUEST: Final = ReportDelivery(
    DeliveryStatus.SKIPPED,
    "the version isn't the commit in `github.sha`, so it gets no check. For a comment, name a pull "
    "request in `github.prNumber`",
)


class ReportPostponed(RateLimited):
    """The report has to wait for other work of the server. That doesn't change its delivery."""


def get_delivery(plan: Plan) -> ReportDelivery | None:
    """Return what became of a plan's comment and checks so far, or None if it asks for none."""
    request = plan.request
    if request.github is None:
        return None
    return plan.delivery or (PENDING if is_reportable(plan) else NO_CREDENTIALS)


def is_reportable(plan: Plan) -> bool:
    """Return whether the server has verified that the workspace owns the repository.

    Without credentials for GitHub, it skips that check.
    """
    return plan.request.is_from_webhook or plan.request.webhook.other_deployment_count is not None


def describe_success(pull_url: str | None = None, comment_id: int | None = None) -> ReportDelivery:
    """Return the outcome of a successful attempt, with the URL of the comment if there is one."""
    url = f"{pull_url}#issuecomment-{comment_id}" if pull_url and comment_id else None
    return ReportDelivery(DeliveryStatus.POSTED, url=url)


def describe_failure(error: ForetellError) -> ReportDelivery:
    """Return the outcome of an attempt that has failed. The error must be masked already."""
    status = DeliveryStatus.FAILED
    match error:
        case CredentialsRejected() | CredentialsRecentlyRejected():
            fix = "Replace the server's credentials for GitHub. Foretell keeps trying"
        case Unavailable() | RateLimited():
            status = DeliveryStatus.PENDING
            fix = "Foretell keeps trying"
        case Forbidden():
            fix = (
                "Let the server write pull requests and checks (with a token: commit statuses), "
                "and request a new plan"
            )
        case NotFound():
            fix = (
                "Check the request's `github` and the server's access to it, and request a new plan"
            )
        case InvalidRequest() if "No commit found" in error.message:
            fix = "Push the commit in `github.sha`, and request a new plan"
        case _:
            fix = "Fix that, and request a new plan"
    return ReportDelivery(status, f"{error.message}. {fix}")
