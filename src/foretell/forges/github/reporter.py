"""Show a server's plans on GitHub: a comment on the pull request, and checks on its head.

Workers finish plans in any order, and may report the same plan several times. A slow plan of an
earlier push must not overwrite a newer result, and a retry must not post a second comment. So each
report takes these steps:

1. Find the pull request and its head commit.
2. Acquire the *lease*, a database lock that expires, so that one worker writes at a time.
3. Cancel the unfinished checks of older plans. If this plan is itself outdated, cancel its own
   checks instead, and stop.
4. Write the comment and each check, unless a newer plan has claimed it in the database.

`plan_checks.py` chooses the checks, and `plan_writer.py` does the writing under the lease.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial

import structlog

from foretell.engine.plans.commit_report import load_head_report
from foretell.engine.plans.repository_plan import load_commit_report
from foretell.engine.store.interface import Store
from foretell.engine.store.reports import PostedNotice, ReportLocation, get_location_id
from foretell.forges.check_names import identify_head_check
from foretell.forges.github.auth import GithubRepository
from foretell.forges.github.client import Github
from foretell.forges.github.forge import HeadCommit, find_head
from foretell.forges.github.plan_checks import NamedCheck, PlanChecks
from foretell.forges.github.plan_writer import (
    PlanWriter,
    ReportChannel,
    open_plan_writer,
    suppress_permanent_errors,
)
from foretell.model.plan import Plan, PlanReason, PlanStatus, make_page_path
from foretell.model.plan_report import PlanReport
from foretell.report.markdown.check import CheckContent, make_commit_check
from foretell.report.markdown.comment import format_comment
from foretell.report.markdown.commit import format_commit_comment
from foretell.report.markdown.next_steps import list_server_steps

_FOOTER = "*See the plans in Foretell for more.*"
_UNVERIFIED_REPOSITORY_MESSAGE = (
    "the server that received the plan request didn't verify that the repository belongs to the "
    "workspace: set the GitHub credentials on all servers"
)
_log = structlog.get_logger()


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

            checks = PlanChecks(
                plan.request,
                report,
                prefix=self._options.prefix,
                limit=self._options.checks_limit,
                has_duplicate_name=writer.lease.has_duplicate_name,
            )
            steps = list_server_steps(commit)
            is_final = not commit.is_computing
            if is_repository_plan:  # one plan for all deployments of a repository
                format_text = partial(
                    format_commit_comment, commit, footer=_FOOTER, next_steps=steps
                )
                await writer.write_comment(format_text, is_final=is_final)
                # One check for all targets, because a file that none reads can block the commit.
                await writer.write_check(checks.make_combined(make_commit_check(commit)))
            else:
                format_text = partial(format_comment, report, next_steps=steps)
                await writer.write_comment(format_text, is_final=is_final)
                for check in checks.make_all():
                    await writer.write_check(check)
                if report.status is PlanStatus.COMPLETED:
                    await writer.complete_removed_target_checks()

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
                webhook = plan.request.webhook
                external_id, name = identify_head_check(
                    self._options.prefix,
                    plan.workspace_id,
                    webhook.base_branch,
                    webhook.default_branch,
                )
                await writer.write_check(NamedCheck(external_id, name, make_commit_check(commit)))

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
            channel = ReportChannel(self._store, self._github, location)
            await channel.write_check(previous, name, check)

    def _make_url(self, report: PlanReport) -> str:
        """Return the URL of a plan's page, or "" if the server has no public URL."""
        path = make_page_path(report.workspace, report.deployment_slug, report.id)
        return self._options.public_url + path if self._options.public_url else ""

    @asynccontextmanager
    async def _open_writer(self, plan: Plan) -> AsyncIterator[PlanWriter | None]:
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
            channel = ReportChannel(self._store, self._github, location)
            async with open_plan_writer(channel, plan, self._options.signing_key) as writer:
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
        return await suppress_permanent_errors(find_head(self._github, ref, reported_sha), "head")
