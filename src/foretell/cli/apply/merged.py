"""`foretell apply` without a hash: apply the merged pull requests of this CI job's branch."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from pathlib import Path

import typer

from foretell.approvals.comments import summarize_outcomes
from foretell.approvals.finder import Merge, MergeFinder
from foretell.approvals.records import RecordSigner
from foretell.approvals.resume import identify_job
from foretell.approvals.run import ApplyRun
from foretell.approvals.schedule import StackProgress, choose_apply_exit_code
from foretell.approvals.stacks import MergedRepository, StackApplier
from foretell.cli.log import show_warnings
from foretell.cli.repository import describe_scope, warn_about_old_name
from foretell.cli.runner import log
from foretell.cli.signals import make_stop_event
from foretell.engine.local import open_runner
from foretell.errors import InvalidRequest
from foretell.forges.pipeline import JobTrigger, retry_request
from foretell.forges.registry import open_repository
from foretell.planning.local import locate_inventory, read_origin
from foretell.system.git.changes import list_ancestors
from foretell.system.settings import make_agent_settings, read_settings
from foretell.terraform.execution.operations import RunControl
from foretell.terraform.local.settings import TerraformSettings
from foretell.terraform.local.side import read_repository_key


@dataclass(frozen=True, slots=True)
class MergedApplyOptions:
    """The options of the command. `inventory` and `deployment` are those of the job that plans."""

    inventory: Path | None
    deployment: str
    branch: str
    allows_provisioners: bool
    lock_timeout: timedelta
    stop_timeout: timedelta


async def apply_merged(options: MergedApplyOptions) -> int:
    """Apply the pull requests, and return the exit code. Raises ForetellError."""
    settings = read_settings()
    agent_settings = make_agent_settings(settings, trusted=True)
    key = read_repository_key(agent_settings)
    if key is None:
        raise InvalidRequest(
            "to apply merged pull requests, set FORETELL_PLAN_KEY as in the job that plans them. "
            "To apply one stack by its hash, pass --expect-plan"
        )
    show_warnings(settings)
    root, locator = locate_inventory(options.inventory)
    warn_about_old_name(locator, root)
    scope = describe_scope(options.inventory, options.deployment)
    async with (
        open_repository(settings, os.environ) as client,
        open_runner(settings, has_rules=True) as runner,
    ):
        tip = await retry_request(partial(client.history.get_tip, options.branch))
        repository = MergedRepository(root, await read_origin(root), locator, runner)
        make_signer = partial(RecordSigner, key.encode(), tip.repository, scope=scope)
        limits = agent_settings.get(TerraformSettings)
        cutoff = runner.clock.now() - limits.approval_ttl
        finder = MergeFinder(
            client.history, repository, tip, make_signer, cutoff, log, options.deployment
        )
        if not (merges := await finder.find()):
            typer.echo(f"No pull request of {tip.branch} has a stack left to apply.")
            return 0
        control = RunControl(log, options.stop_timeout, make_stop_event(on_hangup=True))
        policies = await repository.read_policies(tip.commit)
        applier = StackApplier(
            repository, policies, control, options.lock_timeout, options.allows_provisioners
        )

        commit = client.trigger.commit or (await list_ancestors(root, "HEAD", 1))[0]
        trigger = replace(client.trigger, commit=commit)
        run = ApplyRun(
            client,
            merges,
            apply_stack=applier.apply,
            log=log,
            stopping=control.stopping,
            job=await identify_job(trigger, client.history, log),
            concurrency=limits.apply_concurrency,
        )
        reports = await run.execute()
    return _conclude(reports, _find_own_pull_request(trigger, merges))


def _find_own_pull_request(trigger: JobTrigger, merges: Sequence[Merge]) -> int | None:
    """Return the number of the pull request whose merge or comment has started the job."""
    if trigger.number is not None:
        return trigger.number
    pulls = (merge.discussion.pull for merge in merges)
    return next((pull.number for pull in pulls if pull.commit == trigger.commit), None)


def _conclude(reports: Mapping[int, Mapping[str, StackProgress]], own_number: int | None) -> int:
    """Print a line for each pull request, and return the exit code."""
    own, others, unfinished = list[StackProgress](), list[StackProgress](), []
    log("")
    for number, outcomes in reports.items():
        typer.echo(f"Pull request {number}: {summarize_outcomes(outcomes)}.")
        if number == own_number:
            own += outcomes.values()
            continue
        others += outcomes.values()
        if not all(outcome.is_finished for outcome in outcomes.values()):
            unfinished.append(number)
    for number in unfinished:
        log(f"warning: pull request {number} isn't fully applied. Its comments say what to do")
    return choose_apply_exit_code(own, others)
