"""`foretell plan --comment`: plan the pull request of a CI job, and comment on it.

The pull request's files are untrusted, so they are parsed in a sandbox. A job that comments calls
`plan_pull_request`, and then `publish_pull_request`.

Planning with Terraform runs the pull request's code, so a pipeline can leave it to an earlier job
that has none of Foretell's credentials for the forge (such as GitHub or GitLab). That job calls
only `save_terraform_plans`, and passes the directory with the plans to the job that comments.
"""

import os
from dataclasses import replace
from functools import partial
from pathlib import Path

import structlog
import typer

from foretell.approvals.publish import Publisher, ShowReport
from foretell.bugs import BUG_NOTICE, format_stack, name_type, unwrap
from foretell.cli.local_plan import LocalPlanOptions, plan_change, plan_only_terraform
from foretell.cli.log import print_note, show_warnings
from foretell.cli.progress import ProgressCallback
from foretell.cli.repository import describe_scope
from foretell.engine.local import InPipeline
from foretell.errors import ForetellError, InvalidRequest
from foretell.forges.pipeline import CiJob
from foretell.forges.registry import open_pull_request, read_job
from foretell.model.commit import CommitReport, Risk
from foretell.model.plan import PlanReason
from foretell.planning.job import JobChange, complete_job_report, make_failed_plan, read_job_change
from foretell.planning.local import locate_inventory
from foretell.system.isolation.sandbox import FunctionSandbox, Isolation
from foretell.system.settings import Settings, make_agent_settings, read_settings
from foretell.terraform.local.settings import TerraformSettings
from foretell.text.wording import pluralize


async def plan_pull_request(options: LocalPlanOptions, progress: ProgressCallback) -> CommitReport:
    """Plan the pull request of this CI job. Raises ForetellError if the job can't comment.

    An internal error isn't raised, but returned as a report with one failed plan. Without a report
    to publish, the pull request would keep the comment of an earlier commit.
    """
    settings = read_settings()
    show_warnings(settings)
    async with open_pull_request(settings, os.environ) as client:
        job = client.job

    try:
        async with _make_sandbox() as sandbox:
            return await plan_job(job, options, progress, settings, sandbox=sandbox)
    except Exception as error:
        if isinstance(unwrap(error), ForetellError | OSError):
            raise

        structlog.get_logger().error("plan.crashed", stack_trace=format_stack(error))
        message = f"internal error ({name_type(error)}). {BUG_NOTICE}"
        failed = make_failed_plan(job, message, PlanReason.INTERNAL)
        return CommitReport(failed.tag, (failed,), risk=Risk.BLOCKED)


async def publish_pull_request(
    report: CommitReport, options: LocalPlanOptions, show: ShowReport
) -> int:
    """Show and publish the report, and return the exit code. Raises ForetellError."""
    settings = read_settings()
    agent_settings = make_agent_settings(settings, trusted=False)
    async with open_pull_request(settings, os.environ) as client:
        scope = describe_scope(options.inventory, options.deployment)
        publisher = Publisher(client, scope, show, log=partial(typer.echo, err=True))
        if not agent_settings.get(TerraformSettings).plan_key:
            return await publisher.publish_unsigned(report)

        clone, _ = locate_inventory(options.inventory)
        return await publisher.publish_signed(report, agent_settings, clone)


def find_directory_for_terraform_plans() -> Path | None:
    """Return where this job saves Terraform's plans, if it runs Terraform for a later job."""
    return make_agent_settings(read_settings(), trusted=False).get(TerraformSettings).save_terraform


async def save_terraform_plans(
    options: LocalPlanOptions, directory: Path, progress: ProgressCallback
) -> str:
    """Run only Terraform for the job's pull request, and return a summary for the log.

    The later job reports the errors of targets. Raises ForetellError for other errors.
    """
    settings = read_settings()
    show_warnings(settings)
    if any((settings.github_token, settings.github_app_id, settings.gitlab_token)):
        raise InvalidRequest(
            "this job runs Terraform, but has Foretell's credentials for the forge: pass them only "
            "to the job that comments"
        )

    try:
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "saved").touch()  # CI systems don't upload an empty directory
    except OSError as error:
        raise InvalidRequest(f"cannot write to {directory}: {error.strerror}") from error

    async with _make_sandbox() as sandbox:
        job = read_job(os.environ)
        job_change, options = await _read_job_change(job, options, settings, sandbox)
        report = await plan_only_terraform(
            job_change.change, options, progress, settings, trust=InPipeline(sandbox)
        )
    return _describe_saved_plans(directory, report)


def _describe_saved_plans(directory: Path, report: CommitReport) -> str:
    saved = pluralize(len(list(directory.glob("plan-*"))), "Terraform target")
    summary = f"Saved {saved} for the job that comments."
    if report.summary.errored:
        summary += f" {pluralize(report.summary.errored, 'target')} failed."
    return summary


async def plan_job(
    job: CiJob,
    options: LocalPlanOptions,
    progress: ProgressCallback,
    settings: Settings,
    *,
    sandbox: Isolation,
) -> CommitReport:
    """Plan the job's pull request. Its files are untrusted, and are parsed in `sandbox`."""
    job_change, options = await _read_job_change(job, options, settings, sandbox)
    report = await plan_change(
        job_change.change, options, progress, settings, trust=InPipeline(sandbox)
    )
    return await complete_job_report(report, job_change, settings)


async def _read_job_change(
    job: CiJob, options: LocalPlanOptions, settings: Settings, sandbox: Isolation
) -> tuple[JobChange, LocalPlanOptions]:
    """Return what to plan, and the options with the job's pull request and version added."""
    job_change = await read_job_change(
        job,
        settings,
        sandbox,
        inventory=options.inventory,
        base_option=options.base,
        head_option=options.head,
        log=print_note,
    )

    tag = options.tag or job_change.revisions.head.revision
    return job_change, replace(options, pull_request=job.ref, tag=tag)


def _make_sandbox() -> FunctionSandbox:
    """Return a sandbox that leaves half of the CPU cores to helm and kustomize."""
    return FunctionSandbox(max_processes=max((os.cpu_count() or 1) // 2, 1))
