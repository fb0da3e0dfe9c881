"""Take a snapshot of the inventory when a version is deployed, and render from it later (ADR 62).

If both sides of a plan used today's inventory, a change of `replicas` from 5 to 0 would give "No
changes". So the record of a deployment keeps the variables and config of its time.

But a snapshot must not bring back access that an admin has withdrawn. Some keys are therefore
*borrowed* from the proposed side, after its templates and secrets are resolved:

    key              snapshot           today                    the current side gets
    values           {replicas: 5}      {replicas: 0}            {replicas: 5}
    allowedSources   (not recorded)     [https://a.test]         [https://a.test]
    repoURL          https://a.test/x   https://u:pw@a.test/x    today's: the same location
    repoURL          https://a.test/x   https://u:pw@b.test/x    the snapshot's, without credentials
    repoURL          {env: OLD_URL}     {env: NEW_URL}           today's, as a stated assumption
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from foretell.engine.agent.interface import Agents
from foretell.engine.targets.revisions import RevisionTarget
from foretell.engine.targets.template_inputs import with_template_inputs
from foretell.model.agent_pairs import pair_agents
from foretell.model.config_merge import merge_config
from foretell.model.context import Deployed, InventorySnapshot, Side
from foretell.model.diagnostic import Diagnostic
from foretell.model.inventory import AgentSpec
from foretell.model.plan import JsonObject
from foretell.model.secret_reference import (
    SecretReference,
    find_secret_references,
    read_secret_reference,
)
from foretell.model.side_builder import resolve_variables
from foretell.reasons import Reason
from foretell.text.nested import map_strings
from foretell.text.urls import remove_credentials
from foretell.text.wording import abbreviate_hashes, join_names

REPLACE_RECORD_HINT = "To replace the record, run `foretell record` with `--new-snapshot`"


@dataclass(frozen=True, slots=True)
class SnapshotKeys:
    """An agent's `unrecorded_keys` and `connection_keys`, as plain data for the sandbox."""

    unrecorded: frozenset[str] | None
    connection: frozenset[str]


KeysByType = Mapping[str, SnapshotKeys]
"""Has only the types of agents that render records. The others need no snapshot."""


class CurrentSide(NamedTuple):
    """The old side of a plan, if there is one, and the reasons why it may be wrong."""

    side: Side | None
    diagnostics: tuple[Diagnostic, ...] = ()


def collect_snapshot_keys(specs: Iterable[AgentSpec], agents: Agents) -> KeysByType:
    """Return the keys of those job agents that are installed and render records."""
    return {
        spec.type: SnapshotKeys(agent.unrecorded_keys, agent.connection_keys)
        for spec in specs
        if (agent := agents.find(spec.type)) and agent.renders_records
    }


def take_snapshot(today: RevisionTarget, keys_by_type: KeysByType) -> InventorySnapshot:
    """Return a target's snapshot. Raises InvalidRequest for a broken selector or variable."""
    builder = today.side_builder
    target = today.target
    return InventorySnapshot(
        agents=_list_recorded_agents(today, keys_by_type),
        variables=resolve_variables(builder.deployment.variables, target.resource, builder.matches),
        deployment=builder.deployment.to_dict(),
        environment=target.environment.to_dict(),
        resource=target.resource.to_dict(),
        clusters=builder.clusters,
    )


def _list_recorded_agents(today: RevisionTarget, keys_by_type: KeysByType) -> tuple[AgentSpec, ...]:
    recorded = []
    for spec in today.select_agents():
        keys = keys_by_type.get(spec.type)
        if keys is None:
            continue

        config = merge_config(spec.config, today.side_builder.deployment.job_agent_config)
        if keys.unrecorded is not None:
            config = {
                key: map_strings(value, remove_credentials) if key in keys.connection else value
                for key, value in config.items()
                if key not in keys.unrecorded
            }
        recorded.append(AgentSpec(spec.id, spec.name, spec.type, config))
    return tuple(recorded)


def build_recorded_side(
    record: Deployed, today: RevisionTarget, spec: AgentSpec, keys_by_type: KeysByType
) -> CurrentSide:
    """Return the side from which one of today's agents renders a recorded deployment."""
    todays_side = today.side_builder.build_side(today.target, spec, record.version)
    if spec.type not in keys_by_type:
        return CurrentSide(todays_side.with_reported_variables(record.variables))

    tag = abbreviate_hashes(record.version.tag)
    snapshot = record.snapshot
    if snapshot is None:
        detail = (
            f"the record of {tag} has no snapshot, so it's rendered with today's variables and "
            "config"
        )
        return CurrentSide(
            todays_side.with_reported_variables(record.variables), (_assume(detail),)
        )

    pairs = pair_agents(_list_recorded_agents(today, keys_by_type), snapshot.agents)
    diagnostics = []
    if any(pair.unpaired or pair.proposed is None for pair in pairs):
        detail = f"{tag} was deployed with a job agent that this target no longer has"
        diagnostics.append(Diagnostic(Reason.UNUSABLE_RECORD, f"{detail}. {REPLACE_RECORD_HINT}"))

    (predecessor,) = [
        pair.current for pair in pairs if pair.proposed and pair.proposed.name == spec.name
    ]
    if predecessor is None:
        return CurrentSide(None, tuple(diagnostics))

    recorded_side = Side(
        version=record.version,
        agent_config=predecessor.config,
        variables=snapshot.variables,
        deployment=snapshot.deployment,
        environment=snapshot.environment,
        resource=snapshot.resource,
        clusters=snapshot.clusters,
    )
    side, replaced_keys = _apply_todays_access(recorded_side, todays_side, keys_by_type[spec.type])
    if replaced_keys:
        detail = (
            f"{tag} is rendered with today's {join_names(sorted(replaced_keys))}, because the "
            "recorded setting could use a credential that is no longer allowed"
        )
        diagnostics.append(_assume(detail))
    side = _drop_unread_secrets(side).with_reported_variables(record.variables)
    return CurrentSide(side, tuple(diagnostics))


def _assume(detail: str) -> Diagnostic:
    return Diagnostic(Reason.ASSUMED_INVENTORY, f"{detail}. {REPLACE_RECORD_HINT}")


def _apply_todays_access(recorded: Side, today: Side, keys: SnapshotKeys) -> tuple[Side, set[str]]:
    """Return the side to render, and the keys whose recorded value had to be given up."""
    changed = {
        key
        for key in {*recorded.agent_config, *today.agent_config}
        if _read_setting(recorded, key) != _read_setting(today, key)
    }
    with_credentials = {key for key in recorded.agent_config if _has_credentials(recorded, key)}

    if keys.unrecorded is None:
        # Any changed key of this agent could be the URL to which it sends a credential.
        return (today, changed) if changed and with_credentials else (recorded, set())

    replaced = changed & keys.connection & with_credentials
    config = {key: value for key, value in recorded.agent_config.items() if key not in replaced}
    renewed = {
        key for key in changed & keys.connection & config.keys() if _has_credentials(today, key)
    }
    borrowed = tuple(sorted(keys.unrecorded | replaced | renewed))
    return replace(recorded, agent_config=config, borrowed_keys=borrowed), replaced


def _read_setting(side: Side, key: str) -> list[object]:
    return with_template_inputs(side.agent_config.get(key), side)


def _has_credentials(side: Side, key: str) -> bool:
    setting = _read_setting(side, key)
    has_password_in_url = map_strings(setting, remove_credentials) != map_strings(setting, str)
    return has_password_in_url or any(find_secret_references(setting))


def _drop_unread_secrets(side: Side) -> Side:
    """Remove the references that no template reads: they would fail once their secret is gone."""
    inputs = with_template_inputs(side.agent_config, side)
    read = {reference for _, reference in find_secret_references(inputs)}
    return replace(
        side,
        variables=_keep_references(side.variables, read),
        deployment=_keep_references(side.deployment, read),
        environment=_keep_references(side.environment, read),
        resource=_keep_references(side.resource, read),
    )


def _keep_references(value: Any, kept: Collection[SecretReference]) -> Any:
    if isinstance(value, list | tuple):
        return [_keep_references(child, kept) for child in value]
    if not isinstance(value, Mapping):
        return value
    if reference := read_secret_reference(value):
        return value if reference in kept else {}
    return {key: _keep_references(child, kept) for key, child in value.items()}


def borrow_settings(recorded: JsonObject, today: JsonObject, keys: Iterable[str]) -> JsonObject:
    """Complete a snapshot's rendered config with `Side.borrowed_keys` from today's.

    >>> borrow_settings({"url": "https://a.test"}, {"url": "https://token@a.test"}, ["url"])
    {'url': 'https://token@a.test'}
    >>> borrow_settings({"url": "https://a.test"}, {"url": "https://token@b.test"}, ["url"])
    {'url': 'https://a.test'}
    """
    config = dict(recorded)
    for key in today.keys() & keys:
        if key not in recorded or recorded[key] == map_strings(today[key], remove_credentials):
            config[key] = today[key]
    return config
