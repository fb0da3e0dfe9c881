"""Show finished plans on the pull request of a CI job, without a database.

To support another forge, add a directory whose module `ci` has a `CiSystem` named `CI_SYSTEM`.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from typing import Protocol, TypeVar

from foretell.engine.store.reports import ReportLocation
from foretell.errors import ForetellError, InvalidRequest, RateLimited, Unavailable
from foretell.forges.check_names import make_commit_check_name
from foretell.forges.comment import Comments, CommentWriter, make_marker
from foretell.forges.history import MergeHistory
from foretell.forges.issue import Issues
from foretell.model.commit import CommitReport
from foretell.model.digest import digest
from foretell.model.plan import CommitRef, DeploymentId
from foretell.report.markdown.check import CheckContent, make_commit_check
from foretell.report.markdown.comment import MARKER_LENGTH
from foretell.report.markdown.commit import format_commit_comment
from foretell.system.retry import Attempt, call_with_retries
from foretell.system.settings import Settings

_ID_DIGITS = 32
_MAX_ATTEMPTS = 3
_MAX_WAIT = timedelta(minutes=2)
"""The job fails if a rate limit lasts longer."""
T = TypeVar("T")
AttachRecord = Callable[[Callable[[int], str], int], str]
"""Given a function from a length limit to a text, and a limit, returns the text with a record."""


@dataclass(frozen=True, slots=True)
class CiJob:
    """The pull request that a CI job runs for."""

    ref: CommitRef
    """The pull request, and its head when the job was triggered."""
    base: str
    """A git revision of the tip of the branch to merge into, or "" for the default branch."""
    url: str
    """The page with the job's log, or "" if it's unknown."""
    files_url: str = ""
    """The address to which a path is appended to see that file of the head, or ""."""
    pipeline_sha: str = ""
    """The commit that a GitLab pipeline runs on: the head, or the result of merging it."""
    refused_write: str = ""
    """What the job probably can't do, such as "comment", because a fork's token is read-only."""
    is_queued: bool = False
    """Whether `ref` has the commit of a merge queue, which needs a check and gets no comment."""
    may_have_old_merge: bool = False
    """Whether the job's merge commit may still be that with an earlier target branch."""
    missing_secrets: str = ""
    """If the job doesn't get the repository's secrets: Markdown that says why, and what to do."""
    target_branch: str | None = None
    """The branch that the pull request targeted when the job was triggered, if it's known."""


@dataclass(frozen=True, slots=True)
class JobTrigger:
    """What has started a job: a comment on the pull request `number`, or else this `commit`.

    Attributes:
        run_id: The workflow run or pipeline. It stays the same when the job is re-run.
        is_rerun: Whether the CI system marks the job as a later attempt. GitLab never does.
    """

    commit: str = ""
    number: int | None = None
    comment: str = ""
    commenter: str = ""
    run_id: str = ""
    is_rerun: bool = False


class PullRequestClient(Protocol):
    """One pull request on a forge. All methods raise the errors of `errors.py`."""

    job: CiJob
    comments: Comments
    history: MergeHistory
    check_prefix: str

    async def get_head_sha(self) -> str:
        """Return the SHA of the pull request's newest commit, or "" once it's merged."""

    async def write_check(self, external_id: str, name: str, check: CheckContent) -> None:
        """Write a finished check. It replaces an earlier one with this name."""

    async def write_overall_result(self, *, passed: bool) -> None:
        """Report whether all deployments passed, if the forge has a place to show this."""


class RepositoryClient(Protocol):
    """The repository of a CI job, with or without a pull request. Raises as `PullRequestClient`."""

    @property
    def job_url(self) -> str:
        """The page with the job's log, or "" if it's unknown."""

    @property
    def trigger(self) -> JobTrigger:
        """What has started the job."""

    @property
    def check_prefix(self) -> str:
        """The start of the names of Foretell's checks."""

    @property
    def issues(self) -> Issues:
        """The repository's issues."""

    @property
    def history(self) -> MergeHistory:
        """The merged pull requests."""

    def get_comments(self, number: int) -> Comments:
        """Return the comments of a pull request."""


@dataclass(frozen=True, slots=True)
class CiSystem:
    """The CI system of a forge. It sets the environment variable `env_var` in every job."""

    name: str
    env_var: str
    open_pull_request: Callable[
        [Settings, Mapping[str, str]], AbstractAsyncContextManager[PullRequestClient]
    ]
    open_repository: Callable[
        [Settings, Mapping[str, str]], AbstractAsyncContextManager[RepositoryClient]
    ]
    imitates: str = ""
    """The `env_var` of another system, which this system sets too."""
    read_job: Callable[[Mapping[str, str]], CiJob] | None = None
    """Reads the job's pull request without a token, for a job that only runs Terraform."""


def require_env(environ: Mapping[str, str], name: str) -> str:
    """Return a variable that the CI system sets. Raises InvalidRequest if it's missing."""
    if not environ.get(name):
        raise InvalidRequest(
            f"Foretell needs the job's variable {name}: set it in the environment that it runs in"
        )
    return environ[name]


async def publish_report(
    client: PullRequestClient,
    report: CommitReport,
    scope: str = "",
    *,
    passed: bool,
    attach_record: AttachRecord | None = None,
    next_steps: Sequence[str] = (),
) -> bool:
    """Write one comment and one check for all deployments. Idempotent.

    Jobs with different values of `scope` have their own comment and check. With `attach_record`,
    there is a comment even if nothing changes.

    Stops and returns False if the pull request has a new commit. If the forge rejects the comment
    or the check, the rest is still written, and the first error is raised at the end. If an outage
    or a rate limit lasts longer than the retries, stops and raises that error.
    """

    async def write_if_head_unchanged(write: Callable[[], Awaitable[object]]) -> bool:
        job = client.job
        is_head_unchanged = job.is_queued or await client.get_head_sha() == job.ref.sha
        if is_head_unchanged:
            await write()
        return is_head_unchanged

    report = replace(report, github=client.job.ref)
    report_id = digest("report1", scope)[-_ID_DIGITS:]
    name = make_commit_check_name(client.check_prefix, scope)
    errors = []
    for write in (
        partial(_write_comment, client, report, report_id, attach_record, next_steps),
        partial(client.write_check, report_id, name, make_commit_check(report)),
        partial(client.write_overall_result, passed=passed),
    ):
        try:
            if not await retry_request(partial(write_if_head_unchanged, write)):
                return False
        except (RateLimited, Unavailable):
            raise
        except ForetellError as error:
            errors.append(error)
    if errors:
        raise errors[0]
    return True


async def _write_comment(
    client: PullRequestClient,
    report: CommitReport,
    report_id: str,
    attach: AttachRecord | None,
    next_steps: Sequence[str],
) -> None:
    if client.job.is_queued:
        return  # the pull request's comment is what people approved
    ref = client.job.ref
    location = ReportLocation(DeploymentId(report_id), ref.owner, ref.repo, ref.pr_number, ref.sha)
    # CI jobs share no signing key. With an empty key, the next job computes the same marker, and so
    # finds this comment.
    marker = make_marker(location, signing_key=b"")
    footer = f"*See the [job's log]({client.job.url}) for more.*" if client.job.url else ""

    format_text = partial(
        format_commit_comment, report, footer=footer, has_hashes=not attach, next_steps=next_steps
    )

    def format_body(limit: int) -> str:
        return f"{marker}\n{format_text(limit - MARKER_LENGTH)}"

    may_create = len(report.plans) == 1 or report.needs_comment or attach is not None
    writer = CommentWriter(client.comments, marker, may_create, is_signed=attach is not None)
    await writer.write(None, partial(attach, format_body) if attach else format_body)


async def retry_request(request: Callable[[], Awaitable[T]]) -> T:
    """Send a request, and retry it after an outage or a short rate limit."""
    return await call_with_retries(
        request, attempts=_MAX_ATTEMPTS, should_retry=_is_temporary, compute_delay=_compute_delay
    )


def _is_temporary(attempt: Attempt[T]) -> bool:
    if isinstance(attempt.error, RateLimited):
        return attempt.error.retry_after <= _MAX_WAIT
    return isinstance(attempt.error, Unavailable)


def _compute_delay(attempt: Attempt[T]) -> float:
    if isinstance(attempt.error, RateLimited):
        return attempt.error.retry_after.total_seconds()
    return 1 if attempt.index == 0 else 5
