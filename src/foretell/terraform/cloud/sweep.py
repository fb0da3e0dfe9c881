"""Cancel the runs that dead workers left behind.

Normally the agent cancels a run as soon as its plan is no longer needed. A sweep finds the rest by
their message, which names the Foretell installation and the invocation (see `run.py`). Runs with
any other message are never canceled.
"""

from datetime import datetime

from foretell.model.invocation import Leftovers
from foretell.model.plan import InvocationId
from foretell.system.quiet import get_log
from foretell.terraform.cloud.client import CloudClient
from foretell.terraform.cloud.config import OrganizationConfig
from foretell.terraform.cloud.follow_run import cancel_run
from foretell.terraform.cloud.run import MESSAGE_MARKER, Run, parse_invocation_id


async def sweep_organization(
    client: CloudClient,
    org_config: OrganizationConfig,
    installation_id: str,
    *,
    created_before: datetime,
    running_ids: frozenset[InvocationId],
) -> Leftovers:
    """Cancel the active runs that this Foretell installation started and no longer needs.

    Skips the runs of the invocations in `running_ids`, and runs created after `created_before`.
    """
    path = f"organizations/{org_config.organization}"
    orphans = [
        run
        async for run in client.list_runs(path, MESSAGE_MARKER, only_active=True)
        if _is_orphaned(run, installation_id, running_ids)
        and _was_created_before(run, created_before)
    ]

    uncanceled_ids = []
    for run in orphans:
        if not await cancel_run(client, run.id, force=org_config.force_cancel):
            uncanceled_ids.append(run.id)

    for run_id in uncanceled_ids:
        get_log().warning(
            "terraform_cloud.not_canceled",
            run=run_id,
            hint="force-cancel it, or set forceCancel in the agent's config",
        )
    return Leftovers(len(orphans) - len(uncanceled_ids), tuple(uncanceled_ids))


def _is_orphaned(run: Run, installation_id: str, running_ids: frozenset[InvocationId]) -> bool:
    """Return whether this installation started the run, no longer needs it, and can cancel it."""
    invocation_id = parse_invocation_id(run.message, installation_id)
    if invocation_id is None or InvocationId(invocation_id) in running_ids or run.has_ended:
        return False

    # A run that is already being canceled needs nothing more, until it can be force-canceled.
    return run.force_cancelable or not run.is_canceling


def _was_created_before(run: Run, cutoff: datetime) -> bool:
    try:
        return datetime.fromisoformat(run.created_at) <= cutoff
    except (ValueError, TypeError):  # the timestamp is missing or has no time zone
        return False
