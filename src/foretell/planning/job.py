"""Read the change of a CI job's pull request, and add to its report what only a job needs.

As on a server, the job compares the tip of the target branch with the result of the merge, and
doesn't trust the pull request's files. A caller plans between the two functions here:

    job_change = await read_job_change(job, settings, sandbox, inventory=inventory, ...)
    report = await plan_commit(job_change.change, planner)
    report = await complete_job_report(report, job_change, settings)
"""

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from foretell.engine.agent.registry import has_plugin_agents
from foretell.errors import InvalidRequest
from foretell.forges.pipeline import CiJob
from foretell.model.commit import CommitReport, Risk
from foretell.model.context import Revisions
from foretell.model.digest import digest
from foretell.model.inventory import Policy
from foretell.model.plan import PlanId, PlanReason, PlanStatus
from foretell.model.plan_report import PlanReport
from foretell.model.verdict import list_rules
from foretell.planning.change import PlannedChange
from foretell.planning.job_revisions import find_job_revisions
from foretell.planning.local import locate_inventory, make_missing_inventory_error, read_origin
from foretell.planning.pull_request import PullRequestFiles, read_pull_request
from foretell.system.clock import SystemClock
from foretell.system.git import Checkouts
from foretell.system.ids import new_id
from foretell.system.isolation.sandbox import Isolation, reject_expensive_input
from foretell.system.planned_checkouts import PlannedCheckouts
from foretell.system.reads import Changes
from foretell.system.settings import Settings, make_agent_settings
from foretell.system.toolchain import Toolchain


@dataclass(frozen=True, slots=True)
class JobChange:
    """The pull request of a CI job.

    Attributes:
        revisions: The tip of the target branch, and the head before it's merged with that tip.
        files: The differences between the tip and the result of the merge.
    """

    job: CiJob
    revisions: Revisions
    files: Changes
    change: PlannedChange


async def read_job_change(  # noqa: PLR0913 - three of them are the command's options
    job: CiJob,
    settings: Settings,
    sandbox: Isolation,
    *,
    inventory: Path | None,
    base_option: str,
    head_option: str,
    log: Callable[[str], None],
) -> JobChange:
    """Merge the pull request with its target branch, and read both inventories in the sandbox.

    Raises ForetellError if the revisions can't be found or merged, or the inventory is missing.
    """
    root, locator = locate_inventory(inventory)
    revisions = await find_job_revisions(
        job,
        Checkouts(settings.cache_dir / "checkouts"),
        root,
        base_option=base_option,
        head_option=head_option,
        log=log,
    )

    provider = PlannedCheckouts(make_agent_settings(settings, trusted=False, in_pipeline=True))
    merged = await provider.merge(revisions.head)
    files = await provider.compare(revisions.base, merged)
    pull_request = PullRequestFiles(
        base=revisions.base,
        head=merged,
        changes=files,
        origin=await read_origin(root),
        locator=locator,
    )
    with reject_expensive_input("finding the deployments of the repository"):
        change = await sandbox.run(read_pull_request, pull_request)
    for warning in change.inventory_review.warnings:
        log(f"warning: {warning}")

    path = change.inventory_paths[0]
    is_committed = os.path.exists(files.base / path) or os.path.exists(files.head / path)
    if not is_committed:
        if uncommitted := locator.find_relative(root):
            raise InvalidRequest(
                f"{uncommitted} isn't committed, but a pull request is planned with the inventory "
                "of its target branch: commit it"
            )
        if inventory:
            raise make_missing_inventory_error(inventory)
    return JobChange(job, revisions, files, change)


async def complete_job_report(
    report: CommitReport, job_change: JobChange, settings: Settings
) -> CommitReport:
    """Block the change if it breaks a rule's code, and add the data for overrides and approvals."""
    job = job_change.job
    review = job_change.change.inventory_review
    if error := await _find_rule_error(review.head_policies, settings):
        plans = (*report.plans, make_failed_plan(job, error))
        report = replace(report, plans=plans, risk=Risk.BLOCKED)

    if report.risk is Risk.BLOCKED:  # an override is only valid for the same changed files
        report = replace(report, change_digest=_digest_change(job_change.files, job.ref.sha))

    base = job_change.revisions.base.revision
    return replace(report, base=base, files_url=job.files_url, approvers=review.approvers)


def make_failed_plan(job: CiJob, message: str, reason: PlanReason | None = None) -> PlanReport:
    """Return a plan that shows an error of the whole repository, rather than of a deployment."""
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


async def _find_rule_error(policies: Sequence[Policy], settings: Settings) -> str | None:
    """Return an error if a rule doesn't compile. Once merged, it would block every change."""
    if not policies:
        return None

    from foretell.policy.opa import Opa  # slow to import

    opa = Opa(Toolchain(settings), has_plugins=has_plugin_agents())
    try:
        await opa.check([rule for policy in policies for rule in list_rules(policy)])
    except InvalidRequest as error:
        return f"the rules of this pull request are invalid: {'; '.join(map(str, error.problems))}"
    return None


def _digest_change(changes: Changes, head: str) -> str:
    """Return a digest of the names and contents of the changed files, for `change_digest`.

    Args:
        head: The commit's hash. It's used as the content of a submodule, which has no files here.
    """
    from foretell.terraform.stack import digest_entry  # slow to import

    root = changes.head.resolve()
    entries = []
    for name in sorted(changes.files):
        path = root / name
        is_behind_link = os.path.realpath(path.parent) != str(path.parent)
        if not os.path.lexists(path) or is_behind_link:
            content = "deleted"
        elif not path.is_symlink() and path.is_dir():  # a submodule
            content = head
        else:
            content = digest_entry(path)
        entries.append(os.fsencode(f"{name}\0{content}").hex())  # a name needn't be UTF-8
    return digest("change1", entries)
