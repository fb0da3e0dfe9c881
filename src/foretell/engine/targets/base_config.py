"""Keep a pull request from hiding a change by also editing the inventory.

An author could add a forbidden Pod in `app/bad.yaml`, and `exclude: [bad.yaml]` to the inventory.
No policy rule would see the Pod, but the cluster would still deploy it.

So if a pull request changes the config of a target, such as the cluster `eu`, its files are planned
twice: as `eu` with its own config, and as `eu (base config)` with the target branch's.
"""

import os
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from foretell.engine.coverage.config_paths import list_required_paths
from foretell.engine.planned import PlannedTarget
from foretell.engine.targets.template_inputs import digest_config
from foretell.frozen import replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.system.reads import Changes


def add_base_config_targets(
    head_targets: Sequence[PlannedTarget], base_targets: Iterable[PlannedTarget], changes: Changes
) -> tuple[PlannedTarget, ...]:
    """Return `head_targets`, followed by the `base_targets` that could give another result.

    Both plan the same change of files, with the head's and the base's inventory respectively.
    """
    configs_by_target = {
        planned.target.key: _fingerprint_configs(planned) for planned in head_targets
    }
    added = []
    for base_target in base_targets:
        key = base_target.target.key
        base_configs = _fingerprint_configs(base_target)

        if key not in configs_by_target:
            # Deleting the deployment or setting `resourceSelector: "false"` must not avoid a plan.
            configs_by_target[key] = base_configs
            added.append(base_target)
            continue

        # A skipped agent has no fingerprint, so `jobAgentSelector: "false"` is a difference too.
        is_already_planned = base_configs <= configs_by_target[key]
        if not is_already_planned and not _has_lost_its_files(base_target, changes):
            added.append(_mark_as_base_config(base_target))
    return (*head_targets, *map(_mark_contexts, added))


class _ConfigFingerprint(NamedTuple):
    """The inventory's influence on one agent's result."""

    current_digest: str
    proposed_digest: str
    # An ApplicationSet selects clusters by label, so editing a label can hide its Applications.
    argo_clusters: str


def _fingerprint_configs(target: PlannedTarget) -> set[_ConfigFingerprint]:
    fingerprints = set()
    for context in target.list_contexts():
        clusters = [side and side.clusters for side in (context.current, context.proposed)]
        fingerprint = _ConfigFingerprint(
            current_digest=digest_config(context.agent.type, context.current),
            proposed_digest=digest_config(context.agent.type, context.proposed),
            argo_clusters=repr(clusters),
        )
        fingerprints.add(fingerprint)
    return fingerprints


def _has_lost_its_files(target: PlannedTarget, changes: Changes) -> bool:
    """Return whether the change deletes a required chart, directory or values file of every agent.

    After a move from `app/` to `new/`, the base's config can't be deployed, and its plan would only
    fail. Pointing the head's config at a decoy doesn't exploit this exception: `engine/coverage/`
    then reports that no target has read the files in `new/`.
    """

    def is_deleted(path: str) -> bool:
        return path in changes.paths and not os.path.lexists(changes.head / path)

    return all(
        any(map(is_deleted, list_required_paths(context.side)))
        for context in target.list_contexts()
    )


def _mark_contexts(planned: PlannedTarget) -> PlannedTarget:
    def mark(context: DispatchContext) -> DispatchContext:
        return replace(context, hints=replace(context.hints, is_base_config=True))

    invocations = tuple(
        replace(one, context=mark(one.context)) if one.context else one
        for one in planned.invocations
    )
    return replace(planned, invocations=invocations)


def _mark_as_base_config(planned: PlannedTarget) -> PlannedTarget:
    resource = planned.target.resource
    labeled = replace(resource, name=f"{resource.name} (base config)")
    return replace(planned, target=replace(planned.target, resource=labeled), is_base_config=True)
