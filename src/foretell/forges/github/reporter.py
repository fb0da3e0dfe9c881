"""Show a server's plans on GitHub: a comment on the pull request, and checks on its head.

Workers finish plans in any order, and may report the same plan several times. A slow plan of an
earlier push must not overwrite a newer result, and a retry must not post a second comment. So each
report takes these steps:

1. Find the pull request and its head commit.
2. Acquire the *lease*, a database lock that expires, so that one worker writes at a time.
3. Cancel the unfinished checks of older plans. If this plan is itself outdated, cancel its own
   checks instead, and stop.
4. Write the comment and each check, unless a newer plan has claimed it in the database.

`GithubReporter` performs the steps, and `_PlanWriter` does the writing under the lease. See
`engine/store/reports.py` for the stored state.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from typing import TypeVar

import structlog

from foretell.engine.plans.commit_report import load_head_report
from foretell.engine.plans.repository_plan import load_commit_report
from foretell.engine.store.interface import Store
from foretell.engine.store.reports import (
    Lease,
    PostedNotice,
    PublishedCheck,
    ReportLocation,
    get_location_id,
)
from foretell.errors import Conflict, Forbidden, InvalidRequest, NotFound, RateLimited
from foretell.forges.check_names import (
    choose_deployment_name,
    identify_head_check,
    make_external_id,
    make_plan_check_name,
    make_target_check_names,
)
from foretell.forges.comment import CommentWriter, make_marker
from foretell.forges.github.auth import GithubRepository
from foretell.forges.github.checks import (
    REMOVED_TARGET_CHECK,
    SUPERSEDED_CHECK,
    make_check_writer,
)
from foretell.forges.github.client import Github
from foretell.forges.github.comment import GithubComments
from foretell.forges.github.forge import HeadCommit, find_head
from foretell.model.commit import CommitReport
from foretell.model.digest import digest
from foretell.model.plan import Plan, PlanReason, PlanStatus, make_page_path
from foretell.model.plan_report import PlanReport
from foretell.model.rollup import TargetRollup, group_applications
from foretell.model.summary import summarize
from foretell.report.markdown.check import (
    CheckContent,
    make_commit_check,
    make_plan_check,
    make_target_check,
)
from foretell.report.markdown.comment import (
    COMMENT_LIMIT,
    MARKER_LENGTH,
    format_comment,
)
from foretell.report.markdown.commit import format_commit_comment
from foretell.report.markdown.next_steps import list_server_steps
from foretell.system.ids import new_id

LEASE_TIMEOUT = timedelta(minutes=3)
"""A lease ends after this time unless it's renewed. Long enough for one request and its retries."""
_FOOTER = "*See the plans in Foretell for more.*"
_LEASE_RETRY_DELAY = timedelta(seconds=5)
_PLACEHOLDER_DIGEST = "begun"
"""Stored in place of the comment's digest while the comment is being created."""
_PERMANENT_ERRORS = (InvalidRequest, NotFound, Forbidden, Conflict)
"""These are logged, and the rest of the report continues."""
_UNVERIFIED_REPOSITORY_MESSAGE = (
    "the server that received the plan request didn't verify that the repository belongs to the "
    "workspace: set the GitHub credentials on all servers"
)
_log = structlog.get_logger()
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class ReporterOptions:
    """Settings of comments and checks.

    Attributes:
        prefix: The first word of each check's name.
        checks_limit: All targets of a plan share one check if the plan has more targets than this,
            or if more deployments than this use the repository.
        signing_key: Signs the hidden marker that identifies Foretell's comment.
        public_url: The server's URL, for links to the plan's page. "" omits the links.
    """

    prefix: str = "foretell"
    checks_limit: int = 20
    signing_key: bytes = field(default=b"", repr=False)
    public_url: str = ""


class GithubReporter:
    """The `Reporter` for GitHub. It ignores plans without a commit on GitHub."""

    def __init__(self, store: Store, github: Github, options: ReporterOptions) -> None:
        self._store = store
        self._github = github
        self._options = options

    async def report(self, plan: Plan, report: PlanReport) -> None:
        """Write the plan's comment and checks.

        Raises Unavailable or RateLimited if the caller should retry. If GitHub rejects a
        request permanently, the worker logs `report.refused`.
        """
        report = replace(report, url=self._make_url(report))
        async with self._open_writer(plan) as writer:
            if writer is None:
                return
            async with self._store.begin() as tx:
                is_repository_plan = await tx.get_repository_record(plan.id) is not None
                commit = await load_commit_report(tx, plan, report)

            steps = list_server_steps(commit)
            is_final = not commit.is_computing
            if is_repository_plan:  # one plan for all deployments of a repository
                format_text = partial(
                    format_commit_comment, commit, footer=_FOOTER, next_steps=steps
                )
                await writer.write_comment(format_text, is_final=is_final)
                await writer.write_repository_check(report, commit)
            else:
                format_text = partial(format_comment, report, next_steps=steps)
                await writer.write_comment(format_text, is_final=is_final)
                await writer.write_checks(report)

    async def report_head(self, plan: Plan) -> None:
        """Write one comment and one check for all plans that the webhook started for a commit.

        Raises the same errors as `report`.
        """
        async with self._open_writer(plan) as writer:
            if writer is None:
                return
            # Read under the lease, so that an older state never replaces a newer one.
            async with self._store.begin() as tx:
                combined = await load_head_report(tx, plan, self._make_url)
            if combined is None:
                await writer.cancel_checks(is_plan_outdated=True)
                return

            commit = combined.report
            steps = list_server_steps(commit)
            await writer.write_comment(
                partial(format_commit_comment, commit, footer=_FOOTER, next_steps=steps),
                is_final=not commit.is_computing,
                may_create=combined.needs_comment,
            )
            if combined.all_submitted:
                await writer.write_head_check(make_commit_check(commit))

    async def report_notice(self, posted: PostedNotice) -> None:
        """Write the check of a head that has no plan.

        This needs no lease: the caller has locked the pull request, and no plan writes the check.
        """
        pull = posted.pull_request
        location = ReportLocation(
            scope_id=posted.workspace_id,
            owner=pull.owner,
            repo=pull.repo,
            pr_number=pull.ref.pr_number,
            commit=pull.sha,
        )
        external_id, name = identify_head_check(
            self._options.prefix, posted.workspace_id, pull.base, pull.default_branch
        )
        async with self._store.begin() as tx:
            previous = await tx.claim_check(location, posted, external_id)

        if previous is not None:
            notice = posted.notice
            check = CheckContent(
                notice.title, notice.summary, text="", conclusion=notice.conclusion
            )
            publisher = _CheckPublisher(self._store, self._github, location)
            await publisher.write(previous, name, check)

    def _make_url(self, report: PlanReport) -> str:
        """Return the URL of a plan's page, or "" if the server has no public URL."""
        path = make_page_path(report.workspace, report.deployment_slug, report.id)
        return self._options.public_url + path if self._options.public_url else ""

    @asynccontextmanager
    async def _open_writer(self, plan: Plan) -> AsyncIterator["_PlanWriter | None"]:
        """Yield a writer that holds the lease, or None if the plan must not be reported.

        Cancels the unfinished checks of older plans, or those of the plan itself if it's outdated.
        """
        with structlog.contextvars.bound_contextvars(plan=plan.id):
            head = await self._find_head(plan)
            if head is None:
                yield None
                return

            location = ReportLocation(
                scope_id=get_location_id(plan),
                owner=head.repository.owner,
                repo=head.repository.name,
                pr_number=head.pr_number,
                commit=head.commit,
            )
            writer_id = new_id()
            async with self._hold_lease(location, plan, writer_id) as lease:
                writer = _PlanWriter(
                    store=self._store,
                    github=self._github,
                    options=self._options,
                    plan=plan,
                    location=location,
                    lease=lease,
                    writer_id=writer_id,
                )
                is_outdated = plan.reason is PlanReason.SUPERSEDED or head.is_outdated
                await writer.cancel_checks(is_plan_outdated=is_outdated)
                yield None if is_outdated else writer

    async def _find_head(self, plan: Plan) -> HeadCommit | None:
        """Return the commit to report on, or None if the plan can't be reported on GitHub."""
        ref = plan.request.github
        if ref is None:
            return None
        # The count is None if the server didn't verify that the workspace owns the repository.
        if plan.request.webhook.other_deployment_count is None:
            _log.warning("report.refused", what="repository", error=_UNVERIFIED_REPOSITORY_MESSAGE)
            return None
        if plan.request.webhook.queued_heads:  # a merge group never gets a newer head
            return HeadCommit(GithubRepository(ref.owner, ref.repo), None, ref.sha)
        async with self._store.begin() as tx:
            reported_sha = await tx.get_reported_commit(plan)
        return await _suppress_permanent_errors(find_head(self._github, ref, reported_sha), "head")

    @asynccontextmanager
    async def _hold_lease(
        self, location: ReportLocation, plan: Plan, writer_id: str
    ) -> AsyncIterator[Lease]:
        """Lock the pull request or commit for reporting. Raises RateLimited if it's locked."""
        async with self._store.begin() as tx:
            lease = await tx.acquire_lease(location, plan, writer_id, LEASE_TIMEOUT)
        if lease is None:
            raise RateLimited("another worker is updating this pull request", _LEASE_RETRY_DELAY)
        try:
            yield lease
        finally:
            async with self._store.begin() as tx:
                await tx.release_lease(location, writer_id)


@dataclass(frozen=True, slots=True)
class _NamedCheck:
    """A check to write. `external_id` identifies it in the database and on GitHub."""

    external_id: str
    name: str
    content: CheckContent


@dataclass(frozen=True, slots=True)
class _CheckPublisher:
    """Writes checks to GitHub, and stores their state."""

    store: Store
    github: Github
    location: ReportLocation

    async def write(self, previous: PublishedCheck, name: str, check: CheckContent) -> None:
        repository = GithubRepository(self.location.owner, self.location.repo)
        writer = make_check_writer(self.github, repository)
        written = await _suppress_permanent_errors(
            writer.write(previous, name, check), f"check {name}"
        )
        if written is not None and written != previous:
            async with self.store.begin() as tx:
                await tx.save_check(self.location, written)


@dataclass(frozen=True, slots=True)
class _PlanWriter:
    """Writes one plan's comment and checks. The caller must hold the lease for `location`."""

    store: Store
    github: Github
    options: ReporterOptions
    plan: Plan
    location: ReportLocation
    lease: Lease
    writer_id: str

    async def write_comment(
        self, format_text: Callable[[int], str], *, is_final: bool, may_create: bool = True
    ) -> None:
        """Write `format_text(max_length)` as the comment, unless a newer plan has claimed it.

        Args:
            is_final: Write even an unchanged text, because the comment may have been deleted.
            may_create: If false, only update an existing comment.
        """
        pr_number = self.location.pr_number
        if pr_number is None or not self.lease.is_newest:
            return
        comment_may_exist = bool(self.lease.comment_digest)
        if not comment_may_exist and not may_create:
            return

        marker = make_marker(self.location, self.options.signing_key)

        def format_body(limit: int) -> str:
            return f"{marker}\n{format_text(limit - MARKER_LENGTH)}"

        body_digest = digest("comment1", format_body(COMMENT_LIMIT))
        if body_digest == self.lease.comment_digest and not is_final:
            return
        is_still_newest = await self._renew_lease()
        if not is_still_newest:
            return

        if not comment_may_exist:
            # Record the attempt, so that later plans find the comment if GitHub's reply is lost.
            await self._save_comment(None, _PLACEHOLDER_DIGEST)
        repository = GithubRepository(self.location.owner, self.location.repo)
        comments = GithubComments(self.github, repository, pr_number)
        writer = CommentWriter(comments, marker, may_create=may_create)
        comment_id = await _suppress_permanent_errors(
            writer.write(self.lease.comment_id, format_body), "comment"
        )
        if comment_id is not None:
            await self._save_comment(comment_id, body_digest)

    async def _save_comment(self, comment_id: int | None, body_digest: str) -> None:
        async with self.store.begin() as tx:
            await tx.save_comment(self.location, comment_id, body_digest)

    async def write_checks(self, report: PlanReport) -> None:
        """Write one check per target, or one for the whole plan, once the targets are known."""
        if report.summary is None and report.status is PlanStatus.COMPUTING:
            return
        for check in self._make_checks(report):
            await self._claim_and_write_check(check)
        if report.status is PlanStatus.COMPLETED:
            await self._complete_removed_target_checks()

    async def write_repository_check(self, report: PlanReport, commit: CommitReport) -> None:
        """Write one check for all targets, because a file that none reads can block the commit."""
        check = self._name_combined_check(report, make_commit_check(commit))
        await self._claim_and_write_check(check)

    async def write_head_check(self, content: CheckContent) -> None:
        """Write the one check for all deployments."""
        webhook = self.plan.request.webhook
        external_id, name = identify_head_check(
            self.options.prefix, self.plan.workspace_id, webhook.base_branch, webhook.default_branch
        )
        await self._claim_and_write_check(_NamedCheck(external_id, name, content))

    async def _claim_and_write_check(self, check: _NamedCheck) -> None:
        async with self.store.begin() as tx:
            previous = await tx.claim_check(self.location, self.plan, check.external_id)
            await tx.renew_lease(self.location, self.plan.id, self.writer_id, LEASE_TIMEOUT)
            if previous is not None and not previous.name:
                # Record the attempt, so that later plans find the check if the reply is lost.
                await tx.save_check(self.location, replace(previous, name=check.name))
        if previous is not None:  # None if a newer plan has claimed the check
            await self._write_check(previous, check.name, check.content)

    async def _complete_removed_target_checks(self) -> None:
        """Complete the checks of removed targets, so that they don't block the merge.

        Does nothing for a plan with selectors, where a missing target may just be filtered out.
        """
        if self.plan.request.has_selectors:
            return
        async with self.store.begin() as tx:
            removed_checks = await tx.list_removed_target_checks(self.location, self.plan)
        for previous in removed_checks:
            await self._write_check(previous, previous.name, REMOVED_TARGET_CHECK)

    async def cancel_checks(self, *, is_plan_outdated: bool) -> None:
        """Cancel the unfinished checks of this plan if it's outdated, otherwise of older plans."""
        async with self.store.begin() as tx:
            outdated = await tx.list_outdated_checks(
                self.location, self.plan, is_plan_outdated=is_plan_outdated
            )
        for previous in outdated:
            await self._write_check(previous, previous.name, SUPERSEDED_CHECK)

    async def _write_check(self, previous: PublishedCheck, name: str, check: CheckContent) -> None:
        await _CheckPublisher(self.store, self.github, self.location).write(previous, name, check)

    def _make_checks(self, report: PlanReport) -> list[_NamedCheck]:
        """Return one check per target, or a combined check if there would be none or too many."""
        request = self.plan.request
        limit = self.options.checks_limit
        deployment_count = (request.webhook.other_deployment_count or 0) + 1
        groups = group_applications(report.targets)
        if not groups or len(groups) > limit or deployment_count > limit:
            return [self._name_combined_check(report, make_plan_check(report))]

        deployment_name = self._choose_deployment_name(report) if deployment_count > 1 else ""
        targets = [target for target, _ in groups]
        names = make_target_check_names(self.options.prefix, targets, deployment_name)
        return [
            _NamedCheck(
                external_id=make_external_id(report, target, request),
                name=name,
                content=_make_target_content(report, target, applications),
            )
            for name, (target, applications) in zip(names, groups, strict=True)
        ]

    def _name_combined_check(self, report: PlanReport, content: CheckContent) -> _NamedCheck:
        """Give `content` the id and name of the check for all targets of the plan."""
        request = self.plan.request
        deployment_name = self._choose_deployment_name(report)
        return _NamedCheck(
            external_id=make_external_id(report, None, request),
            name=make_plan_check_name(self.options.prefix, deployment_name, request),
            content=content,
        )

    def _choose_deployment_name(self, report: PlanReport) -> str:
        return choose_deployment_name(report, has_duplicate_name=self.lease.has_duplicate_name)

    async def _renew_lease(self) -> bool:
        """Renew the lease, and return whether this plan is still the newest one to report."""
        async with self.store.begin() as tx:
            return await tx.renew_lease(self.location, self.plan.id, self.writer_id, LEASE_TIMEOUT)


def _make_target_content(
    report: PlanReport, rollup: TargetRollup, applications: Sequence[TargetRollup]
) -> CheckContent:
    """Return the content of a target's check.

    It includes the results of the target's applications, such as those in a cluster, so that a
    branch protection rule can require this one check.
    """
    if not applications:
        return make_target_check(report, rollup)
    targets = (rollup, *applications)
    status = PlanStatus.COMPLETED if rollup.settled else report.status
    return make_plan_check(
        replace(report, status=status, targets=targets, summary=summarize(targets))
    )


async def _suppress_permanent_errors(request: Awaitable[T], subject: str) -> T | None:
    """Return the result. On a permanent error, log that `subject` was refused and return None."""
    try:
        return await request
    except _PERMANENT_ERRORS as error:
        _log.warning("report.refused", what=subject, error=error.message)
        return None
