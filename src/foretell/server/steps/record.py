"""Record that a version is deployed, with a snapshot of the inventory for each target."""

from collections.abc import Sequence
from dataclasses import dataclass

from foretell.engine.agent.interface import Agents
from foretell.engine.targets.snapshots import (
    collect_snapshot_keys,
    take_snapshots,
)
from foretell.frozen import asdict, replace
from foretell.inventory.selectors import Selectors
from foretell.model.context import Deployed, InventorySnapshot, Version
from foretell.model.digest import digest
from foretell.model.inventory import Deployment, Inventory
from foretell.model.plan import WorkspaceId
from foretell.model.revision import choose_revision, is_commit_id, is_pinned, is_same_commit
from foretell.model.target import Target
from foretell.server.plans.outdated import mark_outdated
from foretell.server.store.postgres import Store
from foretell.system.clock import Clock


@dataclass(frozen=True, slots=True, kw_only=True)
class Recording:
    """A client's report of a deployment.

    Attributes:
        reported: The record without its snapshot.
        takes_new_snapshot: Take a snapshot even for a target that already has this version.
    """

    workspace_id: WorkspaceId
    deployment: Deployment
    inventory: Inventory
    targets: Sequence[Target]
    reported: Deployed
    takes_new_snapshot: bool = False


async def record(
    store: Store, agents: Agents, selectors: Selectors, clock: Clock, *, recording: Recording
) -> None:
    """Save the records of all targets, or of none.

    Raises InvalidRequest if a target has a broken agent selector, or a variable without a value.
    """
    keys_by_type = collect_snapshot_keys(recording.inventory.agents, agents)
    snapshots = await selectors.run(
        take_snapshots, recording.deployment, recording.inventory, recording.targets, keys_by_type
    )

    deployment_id = recording.deployment.id
    async with store.begin() as tx:
        await tx.lock_workspace(recording.workspace_id)
        old_records = await tx.get_records(deployment_id, snapshots)
        records = {
            target: _make_record(recording, snapshot, old_records.get(target))
            for target, snapshot in snapshots.items()
        }
        now = clock.now()
        await tx.save_records(deployment_id, records, now)

        changed = [
            target for target, new in records.items() if _differs(old_records.get(target), new)
        ]
        if changed:
            await mark_outdated(
                tx, recording.workspace_id, [deployment_id], now=now, targets=changed
            )


def _differs(old: Deployed | None, new: Deployed) -> bool:
    if old is None or old != new:
        return True

    # Equal records can still render differently, because `1 == True` in Python.
    old = replace(old, recorded_by=new.recorded_by)
    return digest("record", asdict(old)) != digest("record", asdict(new))


def _make_record(
    recording: Recording, snapshot: InventorySnapshot, old: Deployed | None
) -> Deployed:
    new = recording.reported
    if (
        old is None
        or recording.takes_new_snapshot
        or not _is_same_version(old.version, new.version)
    ):
        return replace(new, snapshot=snapshot)

    # A retried job or a periodic sync reports the version again, without having deployed today's
    # variables. A new snapshot would hide their changes.
    variables = old.variables
    if new.variables is not None:
        variables = {**(old.variables or {}), **new.variables}
    return replace(new, variables=variables, snapshot=old.snapshot or snapshot)


def _is_same_version(old: Version, new: Version) -> bool:
    """Compare two versions, apart from metadata such as the id of a pipeline's run."""
    if old.config != new.config:
        return False

    old_commit, new_commit = _find_commit(old), _find_commit(new)
    if old_commit and new_commit and not is_same_commit(old_commit, new_commit):
        return False
    # Two named versions can share a commit, but a commit id is only another spelling.
    is_named_by_commit = old.tag == old_commit or new.tag == new_commit
    return old.tag == new.tag or (is_named_by_commit and is_same_commit(old_commit, new_commit))


def _find_commit(version: Version) -> str:
    is_commit = is_commit_id(version.tag) and is_pinned(version.tag)
    return choose_revision(version, None, is_deployed=True, is_tag_in_git=is_commit)
