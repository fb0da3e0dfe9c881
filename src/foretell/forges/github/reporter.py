"""Show a server's plans on GitHub: a comment on the pull request, and checks on its head.

Workers finish plans in any order, and may report the same plan several times. A slow plan of an
earlier push must not overwrite a newer result, and a retry must not post a second comment. So the
report of a requested plan takes these steps:

1. Find the pull request and its head commit.
2. Acquire the *lease*, a database lock that expires, so that one worker writes at a time.
3. Cancel the unfinished checks of older plans. If this plan is itself outdated, cancel its own
   checks instead, and stop.
4. Write the comment and each check, unless a newer plan has claimed it in the database.

The webhook's reports need only the lease, because they are derived from the stored state alone.

`plan_checks.py` chooses the checks, and `plan_writer.py` does the writing under the lease.
"""

from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial

import structlog

from foretell.engine.plans.commit_report import HeadReport, choose_check, load_head_report
from foretell.engine.plans.repository_plan import load_commit_report
from foretell.engine.store.interface import Store
from foretell.engine.store.reports import (
    CheckNotice,
    Head,
    HeadOwner,
    ReportLocation,
    get_location_id,
)
from foretell.forges.check_names import identify_head_check
from foretell.forges.github.checks import SUPERSEDED_CHECK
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
from foretell.model.pull_request import PullRequest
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
                if report.status is PlanStatus.COMPLETED and not plan.request.has_selectors:
                    await writer.complete_removed_target_checks()

    async def report_head(self, head: Head) -> None:
        """Write the webhook's check of a commit, and a comment on each of its pull requests.

        Raises the same errors as `report`.
        """
        async with self._open_head_writer(head, pr_number=None) as writer:
            async with self._store.begin() as tx:
                states = await tx.list_pull_requests_of_head(head)
                open_checks = await tx.list_open_checks(writer.location)

            reports_by_check = defaultdict(list)
            for pull in (state.pull_request for state in states):
                if report := await self._report_pull_request(head, pull):
                    check = identify_head_check(
                        self._options.prefix, head.workspace_id, pull.base, pull.default_branch
                    )
                    reports_by_check[check].append(report)

            for (external_id, name), reports in reports_by_check.items():
                await writer.write_check(NamedCheck(external_id, name, _make_head_check(reports)))

            written_ids = {external_id for external_id, _ in reports_by_check}
            for previous in open_checks:
                if previous.external_id not in written_ids:  # no open pull request needs it
                    await writer.channel.write_check(previous, previous.name, SUPERSEDED_CHECK)

    async def _report_pull_request(self, head: Head, pull: PullRequest) -> HeadReport | None:
        """Write a pull request's comment, and return its report. None if it has just moved on."""
        if pull.is_merge_group:
            return await self._load_head_report(head, pull)

        # Read under the comment's lease, so that an earlier head never replaces a newer one.
        async with self._open_head_writer(head, pull.number) as writer:
            report = await self._load_head_report(head, pull)
            if report and (commit := report.report):
                steps = list_server_steps(commit)
                await writer.write_comment(
                    partial(format_commit_comment, commit, footer=_FOOTER, next_steps=steps),
                    is_final=not commit.is_computing,
                    may_create=report.needs_comment,
                )
        return report

    async def _load_head_report(self, head: Head, pull: PullRequest) -> HeadReport | None:
        async with self._store.begin() as tx:
            state = await tx.get_pull_request_state(pull.key)
            if state is None or (state.head, state.pull_request.base) != (head, pull.base):
                return None
            return await load_head_report(tx, state, self._make_url)

    def _open_head_writer(
        self, head: Head, pr_number: int | None
    ) -> AbstractAsyncContextManager[PlanWriter]:
        location = ReportLocation(
            head.workspace_id, head.owner, head.repo, pr_number, commit=head.sha
        )
        channel = ReportChannel(self._store, self._github, location)
        return open_plan_writer(channel, HeadOwner(), self._options.signing_key)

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
        async with self._store.begin() as tx:
            reported_sha = await tx.get_reported_commit(plan)
        return await suppress_permanent_errors(find_head(self._github, ref, reported_sha), "head")


def _make_head_check(reports: Sequence[HeadReport]) -> CheckContent:
    chosen = choose_check(reports)
    if isinstance(chosen, CheckNotice):
        return CheckContent(chosen.title, chosen.summary, text="", conclusion=chosen.conclusion)
    return make_commit_check(chosen)
