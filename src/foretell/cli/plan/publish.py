"""`foretell plan --local --comment`: conclude the report of a CI job, and publish it."""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

import typer

from foretell.cli.options import EXIT_CHANGES
from foretell.cli.plan.local import LocalPlanOptions
from foretell.cli.repository import describe_scope
from foretell.errors import Forbidden
from foretell.forges.pipeline import AttachRecord, PullRequestClient, publish_report, retry_request
from foretell.forges.registry import open_pull_request
from foretell.model.commit import CommitReport
from foretell.planning.local import locate_inventory
from foretell.report.markdown.commit import format_commit_comment
from foretell.report.markdown.next_steps import explain_why_no_override_helps, has_errors
from foretell.system.agent_settings import AgentSettings
from foretell.system.clock import SystemClock
from foretell.system.settings.agents import make_agent_settings
from foretell.system.settings.read import read_settings
from foretell.terraform.local.settings import TerraformSettings

ShowReport = Callable[[CommitReport], int]
"""Prints the final report, and returns the job's exit code."""

_PASSING_CODES: Final = (0, EXIT_CHANGES)
_SET_UP_KEY: Final = (
    "Create one with `openssl rand -hex 32`, and save it as the repository's secret `PLAN_KEY`. "
    "Pass it to this job as `FORETELL_PLAN_KEY`, in a workflow with "
    "`env: {FORETELL_PLAN_KEY: '${{ secrets.PLAN_KEY }}'}`."
)


async def publish_pull_request(
    report: CommitReport, options: LocalPlanOptions, show: ShowReport
) -> int:
    """Add people's overrides to the report, show and publish it, and return the exit code.

    Raises ForetellError if the forge fails. For a pull request from a fork, whose token is
    read-only, it prints a warning instead.
    """
    settings = read_settings()
    agent_settings = make_agent_settings(settings, trusted=False)
    async with open_pull_request(settings, os.environ) as client:
        publisher = _Publisher(client, describe_scope(options.inventory, options.deployment), show)
        if agent_settings.get(TerraformSettings).plan_key:
            clone, _ = locate_inventory(options.inventory)
            return await publisher.publish_signed(report, agent_settings, clone)
        return await publisher.publish_unsigned(report)


@dataclass(frozen=True, slots=True)
class _Publisher:
    client: PullRequestClient
    scope: str
    show: ShowReport

    async def publish_unsigned(self, report: CommitReport) -> int:
        """Without the plan key, nobody can override or approve anything."""
        steps = self._list_required_fixes(report)
        if report.summary.blocking and not steps:
            steps.append(
                "Fix this and push. If it's intended, a second person can override it, but only "
                f"if the job has a key. {self.client.job.missing_secrets or _SET_UP_KEY}"
            )
        code = self.show(report)
        await self._write(report, code, steps)
        return code

    async def publish_signed(
        self, report: CommitReport, settings: AgentSettings, clone: Path
    ) -> int:
        # These are slow to import.
        from foretell.approvals import overrides
        from foretell.approvals.conversation import Conversation
        from foretell.approvals.plan_record import sign_plans
        from foretell.terraform.local.side import read_repository_key

        cutoff = SystemClock().now() - settings.get(TerraformSettings).approval_ttl
        decision = overrides.OverrideDecision(report, self._list_required_fixes(report))
        try:
            key = (read_repository_key(settings) or "").encode()
            conversation = await Conversation.read(
                self.client, key, scope=self.scope, cutoff=cutoff, clone=clone
            )
            if decision.next_steps:
                outdated = overrides.list_offers_for_other_files(report, conversation)
                decision = replace(decision, outdated_offers=outdated)
            else:
                decision = await overrides.read_overrides(report, conversation)
        finally:  # the log has the plan, even if the forge is down
            code = self.show(decision.report)

        # Nobody may react to the offer for one change while the report shows another.
        await overrides.delete_offers(decision.outdated_offers, self.client)
        report, passed = decision.report, code in _PASSING_CODES
        signed = await sign_plans(report, conversation, settings.cache_dir, passed=passed)
        steps = [*decision.next_steps, *(signed.next_steps if signed else ())]
        is_written = await self._write(report, code, steps, signed.attach if signed else None)
        if is_written and decision.new_offer and not self.client.job.is_queued:
            await retry_request(partial(self.client.comments.create, decision.new_offer))
        return code

    def _list_required_fixes(self, report: CommitReport) -> list[str]:
        step = explain_why_no_override_helps(report, "run the job again")
        if has_errors(report) and self.client.job.missing_secrets:
            return [step, self.client.job.missing_secrets]
        return [step] if step else []

    async def _write(
        self,
        report: CommitReport,
        code: int,
        steps: Sequence[str],
        attach: AttachRecord | None = None,
    ) -> bool:
        """Write the summary, the comment, the check and the outputs. Return whether all were."""
        job, is_written = self.client.job, False
        summary = format_commit_comment(report, next_steps=steps)
        _append_to_job_file("GITHUB_STEP_SUMMARY", f"{summary}\n")
        for step in steps:
            typer.echo(step, err=True)
        try:
            is_written = await publish_report(
                self.client,
                report,
                self.scope,
                passed=code in _PASSING_CODES,
                attach_record=attach,
                next_steps=steps,
            )
            queue = "the merge queue's check for " if job.is_queued else ""
            message = f"Updated {queue}pull request {job.ref.pr_number}."
            if not is_written:
                message = (
                    "warning: not commenting, because the pull request has a newer commit, "
                    "or is merged"
                )
        except Forbidden:
            if not (write := job.refused_write):
                raise
            message = f"warning: cannot {write}, because jobs for forks have a read-only token"
        typer.echo(message, err=True)
        _append_to_job_file("GITHUB_OUTPUT", f"risk={report.risk}\ncommit={job.ref.sha}\n")
        return is_written


def _append_to_job_file(variable: str, text: str) -> None:
    if path := os.environ.get(variable):
        with open(path, "a", encoding="utf-8") as file:
            file.write(text)
