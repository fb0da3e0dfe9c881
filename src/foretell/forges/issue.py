"""Keep one issue up to date: open it, update it, and close it."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from foretell.model.digest import digest
from foretell.model.drift import DriftReport, DriftStatus
from foretell.report.markdown.comment import COMMENT_LIMIT, MARKER_LENGTH
from foretell.report.markdown.drift import format_drift_issue

_DIGITS = 32


@dataclass(frozen=True, slots=True)
class Issue:
    """An issue on a forge. `url` is its page."""

    number: int
    body: str
    url: str


class Issues(Protocol):
    """The issues of one repository. All methods raise the errors of `errors.py`."""

    async def list_own_issues(self) -> Sequence[Issue]:
        """Return the open issues that Foretell's account created."""

    async def create(self, title: str, body: str) -> Issue:
        """Open an issue."""

    async def update(self, number: int, title: str, body: str) -> None:
        """Replace the title and the text of an issue."""

    async def close(self, number: int) -> None:
        """Close an issue."""


async def sync_drift_issue(issues: Issues, drift: DriftReport, scope: str, job_url: str) -> str:
    """Make the issue match the report, and return a sentence about what happened. Idempotent.

    Only drift opens an issue, and only proof that there is none closes it. Jobs with different
    values of `scope` have their own issue.
    """
    marker = f"<!-- foretell drift {digest('drift-issue1', scope)[-_DIGITS:]} -->"
    header = [marker, f"<!-- {drift.compute_digest()[-_DIGITS:]} -->"]
    marked = [
        issue for issue in await issues.list_own_issues() if issue.body.splitlines()[:1] == [marker]
    ]
    marked.sort(key=lambda issue: issue.number)
    is_resolved = drift.status is DriftStatus.NO_DRIFT
    for issue in marked if is_resolved else marked[1:]:  # two jobs can each have opened one
        await issues.close(issue.number)
    if not marked and not drift.report.summary.changed:
        return ""
    if is_resolved:
        return f"Closed {marked[0].url}"
    if marked and marked[0].body.splitlines()[:2] == header:
        return f"Nothing is new since the last update of {marked[0].url}"
    title = f"{drift.headline} ({scope})" if scope else drift.headline
    footer = f"*See the [job's log]({job_url}) for more.*" if job_url else ""
    body = "\n".join([*header, format_drift_issue(drift, COMMENT_LIMIT - MARKER_LENGTH, footer)])
    if not marked:
        return f"Opened {(await issues.create(title, body)).url}"
    await issues.update(marked[0].number, title, body)
    return f"Updated {marked[0].url}"
