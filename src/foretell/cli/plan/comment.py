"""`foretell plan --local --comment`: plan the pull request of a CI job. See `publish.py` too."""

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import structlog
import typer

from foretell.bugs import BUG_NOTICE, format_stack, name_type, unwrap
from foretell.cli.log import show_warnings
from foretell.cli.plan.local import LocalPlanOptions, plan_change
from foretell.cli.progress import ProgressCallback
from foretell.engine.agent.registry import has_plugin_agents
from foretell.errors import AgentRejected, ForetellError, InvalidRequest
from foretell.forges.pipeline import CiJob
from foretell.forges.registry import open_pull_request, read_job
from foretell.model.commit import CommitReport, Risk
from foretell.model.context import Checkout
from foretell.model.inventory import Policy
from foretell.model.plan import PlanId, PlanReason, PlanStatus
from foretell.model.plan_report import PlanReport
from foretell.model.verdict import list_rules
from foretell.planning.local import locate_inventory, make_missing_inventory_error, read_origin
from foretell.planning.pull_request import PullRequestFiles, read_pull_request
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.clock import SystemClock
from foretell.system.git import Checkouts
from foretell.system.git.changes import find_default_branch, find_merge_base, has_ref, read_parents
from foretell.system.ids import new_id
from foretell.system.isolation.sandbox import FunctionSandbox, Isolation, reject_expensive_input
from foretell.system.settings import Settings, make_agent_settings, read_settings
from foretell.system.toolchain import Toolchain
from foretell.system.tree import WORKTREE
from foretell.terraform.local.settings import TerraformSettings
from foretell.text.invisible import escape_invisible
from foretell.text.wording import pluralize


async def plan_pull_request(options: LocalPlanOptions, progress: ProgressCallback) -> CommitReport:
    """Plan the pull request of this CI job. Raises ForetellError if the job can't comment.

    After an internal error, the report has one failed plan. Otherwise, the pull request would keep
    the comment of an earlier commit.
    """
    settings = read_settings()
    show_warnings(settings)
    async with open_pull_request(settings, os.environ) as client:
        job = client.job
    try:
        async with _make_sandbox() as sandbox:
            return await plan_job(job, options, progress, settings, sandbox)
    except Exception as error:
        if isinstance(unwrap(error), ForetellError | OSError):
            raise
        structlog.get_logger().error("plan.crashed", stack_trace=format_stack(error))
        message = f"internal error ({name_type(error)}). {BUG_NOTICE}"
        failed = _make_failed_plan(job, message, PlanReason.INTERNAL)
        return CommitReport(failed.tag, (failed,), risk=Risk.BLOCKED)


def _make_failed_plan(job: CiJob, message: str, reason: PlanReason | None = None) -> PlanReport:
    now = SystemClock().now()
    return PlanReport(
        id=PlanId(new_id()),
        workspace="",
        deployment_id="",
        deployment_slug=job.ref.repo,
        deployment_name=job.ref.repo,
        tag=job.ref.sha,
        status=PlanStatus.FAILED,
        created_at=now,
        expires_at=now,
        reason=reason,
        message=message,
    )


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
    tokens = (settings.github_token, settings.github_app_id, settings.gitlab_token)
    if any(tokens):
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
        options = replace(options, only_agent="terraform")
        report = await plan_job(read_job(os.environ), options, progress, settings, sandbox)
    saved = pluralize(len(list(directory.glob("plan-*"))), "Terraform target")
    errors = f" {pluralize(report.summary.errored, 'target')} failed."
    return f"Saved {saved} for the job that comments.{errors if report.summary.errored else ''}"


async def plan_job(
    job: CiJob,
    options: LocalPlanOptions,
    progress: ProgressCallback,
    settings: Settings,
    sandbox: Isolation,
) -> CommitReport:
    """Compare the tip of the target branch with the result of the merge, as a server does."""
    root, locator = locate_inventory(options.inventory)
    base, head = await _find_revisions(job, options, root, settings)
    checkouts = CheckoutProvider(make_agent_settings(settings, trusted=False, in_pipeline=True))
    merged = await checkouts.merge(head)
    changes = await checkouts.compare(base, merged)
    files = PullRequestFiles(base, merged, changes, await read_origin(root), locator)
    with reject_expensive_input("finding the deployments of the repository"):
        change = await sandbox.run(read_pull_request, files)
    for warning in change.inventory_review.warnings:
        typer.echo(escape_invisible(f"warning: {warning}"), err=True)

    path = change.inventory_paths[0]
    if not any(os.path.exists(directory / path) for directory in (changes.base, changes.head)):
        if uncommitted := locator.find_relative(root):
            raise InvalidRequest(
                f"{uncommitted} isn't committed, but a pull request is planned with the inventory "
                "of its target branch: commit it"
            )
        if options.inventory:
            raise make_missing_inventory_error(options.inventory)
    options = replace(options, pull_request=job.ref, tag=options.tag or head.revision)
    report = await plan_change(change, options, progress, settings, isolation=sandbox)

    review = change.inventory_review
    if not options.only_agent and (error := await _validate_rules(review.head_policies, settings)):
        plans = (*report.plans, _make_failed_plan(job, error))
        report = replace(report, plans=plans, risk=Risk.BLOCKED)

    if report.risk is Risk.BLOCKED:
        from foretell.approvals.overrides import digest_change  # slow to import

        report = replace(report, change_digest=digest_change(changes, job.ref.sha))
    return replace(report, base=base.revision, files_url=job.files_url, approvers=review.approvers)


async def _validate_rules(policies: Sequence[Policy], settings: Settings) -> str | None:
    """Return an error if a rule is broken. Once merged, it would block every change."""
    if not policies:
        return None

    from foretell.policy.opa import Opa  # slow to import

    opa = Opa(Toolchain(settings), has_plugins=has_plugin_agents())
    try:
        await opa.check([rule for policy in policies for rule in list_rules(policy)])
    except InvalidRequest as error:
        return f"the rules of this pull request are invalid: {'; '.join(map(str, error.problems))}"
    return None


async def _find_revisions(
    job: CiJob, options: LocalPlanOptions, root: Path, settings: Settings
) -> tuple[Checkout, Checkout]:
    """Return the tip of the target branch, and the head.

    Raises InvalidRequest if the clone lacks the target branch. Also raises it if the head is
    neither the pull request's head nor its merge commit, because the comment would then describe a
    different change.
    """
    checkouts = Checkouts(settings.cache_dir / "checkouts")
    sha = await checkouts.resolve(root, "HEAD" if options.head == WORKTREE else options.head)
    parents = await read_parents(root, sha)
    is_merge = parents[1:] == [job.ref.sha]
    if is_merge and job.may_have_old_merge:  # the other branch's rules must not evaluate the change
        sha, is_merge = job.ref.sha, False
    if not is_merge and sha not in (job.ref.sha, job.pipeline_sha):
        raise InvalidRequest(
            f"{options.head} is at {sha[:12]}, which is neither the head of the pull request"
            f" ({job.ref.sha[:12]}) nor its merge commit: check out one of them"
        )
    branch = job.base or f"refs/remotes/{await find_default_branch(root)}"
    names = (parents[0], branch) if is_merge else (branch,)
    tips = [await _resolve(checkouts, root, name) for name in names]
    tip = await _choose_newest(root, [tip for tip in tips if tip])
    given = options.base and await checkouts.resolve(root, options.base)
    if tip and given not in ("", tip):
        typer.echo("warning: --comment compares with the target branch, not --base", err=True)
    tip = tip or given
    merge_base = tip and await find_merge_base(root, tip, sha)
    if not merge_base:
        raise InvalidRequest(
            "the clone doesn't contain the base of the pull request: set `fetch-depth: 0` for"
            " actions/checkout, or `GIT_DEPTH: 0` on GitLab"
        )
    merges_into = None if merge_base == tip else (merge_base, tip)
    if options.head != WORKTREE:
        return Checkout(str(root), tip), Checkout(str(root), sha, merges_into=merges_into)
    if merges_into:
        raise InvalidRequest(
            f"cannot plan {WORKTREE}, because it lacks commits of the target branch: merge that "
            "branch in an earlier step"
        )
    return Checkout(str(root), tip), Checkout(str(await checkouts.copy_worktree(root)), "")


async def _resolve(checkouts: Checkouts, root: Path, revision: str) -> str:
    if revision.startswith("refs/") and not await has_ref(root, revision):
        return ""
    try:
        return await checkouts.resolve(root, revision)
    except AgentRejected:
        return ""


async def _choose_newest(root: Path, commits: list[str]) -> str:
    """Return the last commit if it contains the first, else the first. Either can be outdated."""
    if len(set(commits)) > 1 and await find_merge_base(root, *commits) == commits[0]:
        return commits[-1]
    return commits[0] if commits else ""


def _make_sandbox() -> FunctionSandbox:
    """Leave half of the cores to helm and kustomize. Each child imports and parses on its own."""
    return FunctionSandbox(max_processes=max((os.cpu_count() or 1) // 2, 1))
