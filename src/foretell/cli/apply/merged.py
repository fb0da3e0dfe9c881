"""`foretell apply` without a hash: apply the merged pull requests of this CI job's branch.

`ApplyPipeline` makes all decisions about approvals. This module passes it the plan key, the forge
client and the clone, and prints the result. The key and the scope (see `describe_scope`) must be
those of the job that planned, because that job signed its comments with them.
"""

import os
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import typer

from foretell.approvals.comments import summarize_outcomes
from foretell.approvals.merged import AppliedMerges, ApplyPipeline
from foretell.approvals.stacks import MergedRepository
from foretell.cli.log import show_warnings
from foretell.cli.repository import warn_about_old_name
from foretell.cli.signals import make_stop_event
from foretell.cli.terraform.runs import log
from foretell.engine.local import TrustedFiles, open_runner
from foretell.errors import InvalidRequest
from foretell.forges.registry import open_repository
from foretell.planning.local import describe_scope, locate_inventory, read_origin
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
        open_runner(settings, TrustedFiles(), has_rules=True) as runner,
    ):
        repository = MergedRepository(root, await read_origin(root), locator, runner)
        pipeline = ApplyPipeline(client, repository, agent_settings.get(TerraformSettings), log)
        pending = await pipeline.find_pending(
            key.encode(), branch=options.branch, scope=scope, deployment=options.deployment
        )
        if not pending.merges:
            typer.echo(f"No pull request of {pending.tip.branch} has a stack left to apply.")
            return 0

        result = await pipeline.apply(
            pending,
            RunControl(log, options.stop_timeout, make_stop_event(on_hangup=True)),
            lock_timeout=options.lock_timeout,
            allows_provisioners=options.allows_provisioners,
        )

    _print_result(result)
    return result.choose_exit_code()


def _print_result(result: AppliedMerges) -> None:
    log("")
    for number, outcomes in result.outcomes.items():
        typer.echo(f"Pull request {number}: {summarize_outcomes(outcomes)}.")
    for number in result.list_unfinished_others():
        log(f"warning: pull request {number} isn't fully applied. Its comments say what to do")
