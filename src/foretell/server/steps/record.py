"""Record that a version is deployed, with a snapshot of the inventory for each target."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import Agents
from foretell.engine.planned import PlanInputs, PlannedTarget, make_plan
from foretell.engine.targets.builder import build_targets
from foretell.engine.targets.snapshots import (
    RECORD_COMMIT_HINT,
    collect_snapshot_keys,
    take_snapshots,
)
from foretell.errors import AgentError, RevisionNotFound
from foretell.frozen import asdict, replace
from foretell.inventory.selectors import Selectors
from foretell.model.digest import digest
from foretell.model.inputs.context import Deployed, InventorySnapshot, Version
from foretell.model.inputs.inventory import Deployment, Inventory
from foretell.model.inputs.revision import choose_revision, is_commit_id, is_pinned, is_same_commit
from foretell.model.inputs.target import Target, TargetIds
from foretell.model.limits import PlanLimits
from foretell.model.plan import JsonObject, PlanRequest, WorkspaceId
from foretell.server.plans.git_sources import group_by_source
from foretell.server.plans.outdated import mark_outdated
from foretell.server.store.postgres import Store
from foretell.system.clock import Clock
from foretell.text.version_labels import abbreviate_version
from foretell.text.wording import join_names

_GIT_TIMEOUT_SECONDS = 10
"""A deployment's pipeline waits for the response."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Recording:
    """A client's report of a deployment.

    Attributes:
        version, recorded_by, variables: As in `Deployed`.
        takes_new_snapshot: Take a snapshot even for a target that already has this version.
    """

    workspace_id: WorkspaceId
    deployment: Deployment
    inventory: Inventory
    targets: Sequence[Target]
    version: Version
    recorded_by: str
    variables: JsonObject | None = None
    takes_new_snapshot: bool = False


async def record(
    store: Store, agents: Agents, selectors: Selectors, clock: Clock, *, recording: Recording
) -> list[str]:
    """Save the records of all targets, or of none, and return warnings for the client.

    Raises InvalidRequest if a target has a broken agent selector, or a variable without a value.
    """
    keys_by_type = collect_snapshot_keys(recording.inventory.agents, agents)
    snapshots = await selectors.run(
        take_snapshots, recording.deployment, recording.inventory, recording.targets, keys_by_type
    )
    commits, warnings = await _resolve_version(recording, agents, selectors, clock.now())

    deployment_id = recording.deployment.id
    async with store.begin() as tx:
        await tx.lock_workspace(recording.workspace_id)
        old_records = await tx.get_records(deployment_id, snapshots)
        records = {}
        for target, snapshot in snapshots.items():
            new = Deployed(
                recording.version,
                snapshot,
                recorded_by=recording.recorded_by,
                variables=recording.variables,
                commit=commits.get(target),
            )
            old = None if recording.takes_new_snapshot else old_records.get(target)
            records[target] = (
                _repeat_record(old, new) if old and _is_same_version(old, new) else new
            )
        now = clock.now()
        await tx.save_records(deployment_id, records, now)

        changed = [
            target for target, new in records.items() if _differs(old_records.get(target), new)
        ]
        if changed:
            await mark_outdated(
                tx, recording.workspace_id, [deployment_id], now=now, targets=changed
            )

    return [*warnings, *_describe_kept_snapshots(recording, records, snapshots)]


async def _resolve_version(
    recording: Recording, agents: Agents, selectors: Selectors, now: datetime
) -> tuple[dict[TargetIds, str | None], list[str]]:
    """Return the version's commit for each target that reads it from git, and any warnings."""
    version = recording.version
    targets = await _build_targets(recording, agents, selectors, now)

    commits: dict[TargetIds, str | None] = {}
    causes = []
    deadline = asyncio.get_running_loop().time() + _GIT_TIMEOUT_SECONDS
    for agent, contexts in group_by_source(targets, agents):
        if not agent.renders_records:
            continue
        deployed = replace(contexts[0], current=contexts[0].proposed, proposed=None)
        try:
            async with asyncio.timeout_at(deadline):
                with mask_errors():
                    source = await agent.find_git_source(deployed)
                    commit = await source.resolve(deployed.plan_id) if source else None
        except TimeoutError:
            causes.append(f"git didn't respond in {_GIT_TIMEOUT_SECONDS} s")
        except RevisionNotFound as error:
            causes.append(f"{error.message}. {RECORD_COMMIT_HINT}")
        except AgentError as error:
            causes.append(error.message)
        else:
            for context in contexts:
                ids = context.side.environment["id"], context.side.resource["id"]
                commits[ids] = commits.get(ids) or commit

    if not causes:
        return commits, []
    tag = abbreviate_version(version.tag)
    return commits, [f"{tag} can't be looked up in git, so it's compared by name only: {causes[0]}"]


async def _build_targets(
    recording: Recording, agents: Agents, selectors: Selectors, now: datetime
) -> Sequence[PlannedTarget]:
    """Return the recorded targets as a plan of the version would have them."""
    version = recording.version
    request = PlanRequest(version.tag, version.name, version.config, metadata=version.metadata)
    plan = make_plan(
        recording.workspace_id, recording.deployment.id, request, now=now, limits=PlanLimits()
    )
    resources = {target.resource.id: target.resource for target in recording.targets}
    environments = {target.environment.id: target.environment for target in recording.targets}
    inventory = replace(
        recording.inventory,
        resources=tuple(resources.values()),
        environments=tuple(environments.values()),
    )
    inputs = PlanInputs(recording.deployment, inventory, authority="trusted")
    return await build_targets(plan, inputs, agents, selectors)


def _describe_kept_snapshots(
    recording: Recording,
    records: Mapping[TargetIds, Deployed],
    today: Mapping[TargetIds, InventorySnapshot],
) -> Iterator[str]:
    names = []
    for target in recording.targets:
        ids = target.environment.id, target.resource.id
        is_rendered = bool(today[ids].agents)
        if is_rendered and _digest_snapshot(records[ids].snapshot) != _digest_snapshot(today[ids]):
            names.append("/".join(target.key))

    if names:
        yield (
            f"this version was already recorded for {join_names(names)}, so its snapshot was kept, "
            "which differs from today's inventory. If you have deployed today's inventory, record "
            "it again with --new-snapshot (`newSnapshot` in the API)"
        )


def _digest_snapshot(snapshot: InventorySnapshot) -> str:
    """Return a digest without the items' ids, which are new if a removed item has come back."""
    fields = asdict(snapshot)
    for name in ("deployment", "environment", "resource"):
        fields[name] = {**fields[name], "id": None}
    fields["agents"] = [{**agent, "id": None} for agent in fields["agents"]]
    return digest("snapshot", fields)


def _differs(old: Deployed | None, new: Deployed) -> bool:
    if old is None or old != new:
        return True
    if old.commit and old.commit != new.commit:  # the tag has moved
        return True

    # Equal records can still render differently, because `1 == True` in Python.
    old = replace(old, recorded_by=new.recorded_by, commit=new.commit)
    return digest("record", asdict(old)) != digest("record", asdict(new))


def _repeat_record(old: Deployed, new: Deployed) -> Deployed:
    # A retried job or a periodic sync reports the version again, without having deployed today's
    # variables. A new snapshot would hide their changes.
    variables = old.variables
    if new.variables is not None:
        variables = {**(old.variables or {}), **new.variables}
    return replace(
        new,
        variables=variables,
        snapshot=old.snapshot,
        commit=new.commit or old.commit,
    )


def _is_same_version(old: Deployed, new: Deployed) -> bool:
    """Compare two versions, apart from metadata such as the id of a pipeline's run."""
    if old.version.config != new.version.config:
        return False
    if old.commit and new.commit:
        return old.commit == new.commit
    return _have_same_name(old.version, new.version)


def _have_same_name(old: Version, new: Version) -> bool:
    old_commit, new_commit = _find_commit(old), _find_commit(new)
    if old_commit and new_commit and not is_same_commit(old_commit, new_commit):
        return False
    # Two named versions can share a commit, but a commit id is only another spelling.
    is_named_by_commit = old.tag == old_commit or new.tag == new_commit
    return old.tag == new.tag or (is_named_by_commit and is_same_commit(old_commit, new_commit))


def _find_commit(version: Version) -> str:
    is_commit = is_commit_id(version.tag) and is_pinned(version.tag)
    return choose_revision(version, None, is_deployed=True, is_tag_in_git=is_commit)
