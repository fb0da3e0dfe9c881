"""Explain to a plan's caller why GitHub doesn't show it, and what to do about that."""

from typing import Final

from foretell.errors import Forbidden, ForetellError, NotFound, RateLimited, Unavailable
from foretell.forges.errors import CredentialsRecentlyRejected, CredentialsRejected
from foretell.model.delivery import DeliveryStatus, ReportDelivery
from foretell.model.plan import Plan

PENDING: Final = ReportDelivery(DeliveryStatus.PENDING)
NO_CREDENTIALS: Final = ReportDelivery(
    DeliveryStatus.FAILED,
    "the server has no credentials for GitHub. Set FORETELL_GITHUB_TOKEN, or "
    "FORETELL_GITHUB_APP_ID and its private key, on all servers and workers, and plan again",
)
NEWER_COMMIT: Final = ReportDelivery(
    DeliveryStatus.SKIPPED, "the pull request has a newer commit. Plan that one"
)
NEWER_PLAN: Final = ReportDelivery(
    DeliveryStatus.SKIPPED, "the comment and the checks show a newer plan"
)
NO_PULL_REQUEST: Final = ReportDelivery(
    DeliveryStatus.SKIPPED,
    "the version isn't the commit in `github.sha`, so it gets no check. For a comment, name a pull "
    "request in `github.prNumber`",
)


def get_delivery(plan: Plan) -> ReportDelivery | None:
    """Return what became of a plan's comment and checks so far, or None if it asks for none."""
    request = plan.request
    if request.github is None:
        return None
    return plan.delivery or (PENDING if is_reportable(plan) else NO_CREDENTIALS)


def is_reportable(plan: Plan) -> bool:
    """Return whether the workspace is verified to own the repository, which takes credentials."""
    return plan.request.is_from_webhook or plan.request.webhook.other_deployment_count is not None


def mark_posted(pull_url: str | None = None, comment_id: int | None = None) -> ReportDelivery:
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
            fix = "Let the server's App or token write pull requests and checks, and plan again"
        case NotFound():
            fix = "Check the request's `github`, and that the server's credentials cover it"
        case _:
            fix = "Check that the commit in `github.sha` is pushed, and plan again"
    return ReportDelivery(status, f"{error.message}. {fix}")
