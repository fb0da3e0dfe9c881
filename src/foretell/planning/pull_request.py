"""Decide what to plan for a pull request. A pipeline and a server share this (ADR 30).

A pull request can edit the inventory, `foretell.yaml`. Its version can't be ignored, because it may
add targets and values. But it must not weaken its own check, or send secrets elsewhere. So:

- The head's inventory defines the targets. If the base's differs, its targets are planned too.
- Policies and settings come from the base.
- A target can use only the secrets, URLs and tools that the base uses: its *authority*.

The base is the tip of the target branch, and the head is the result of the merge. The head's files
are untrusted, so call `read_pull_request` only in the sandbox.
"""

from collections.abc import Sequence, Set
from dataclasses import dataclass, replace

from foretell.discovery.repository import RepositoryOrigin
from foretell.discovery.revisions import RepositoryRevision, list_load_warnings, load_revision
from foretell.engine.store.rows import PlanInputs
from foretell.inventory.load import LoadedInventory
from foretell.inventory.locator import InventoryLocator
from foretell.model.context import Checkout
from foretell.model.inventory import CompareSettings, Inventory
from foretell.planning.approvers import check_approvers, list_weakenings
from foretell.planning.change import PlannedChange
from foretell.planning.configs import PullRequestConfigs, find_configs
from foretell.planning.inventory_changes import describe_inventory_changes
from foretell.system.reads import Changes


@dataclass(frozen=True, slots=True)
class PullRequestFiles:
    """The checkouts of a pull request."""

    base: Checkout
    head: Checkout
    changes: Changes
    origin: RepositoryOrigin
    locator: InventoryLocator


def read_pull_request(files: PullRequestFiles) -> PlannedChange:
    """Return the change to plan. Raises ForetellError if an inventory is invalid."""
    changes = files.changes
    locator = files.locator.narrow(changes.base, changes.head)
    base_revision = RepositoryRevision(
        "the target branch", changes.base, locator.find(changes.base)
    )
    head_revision = RepositoryRevision("the pull request", changes.head, locator.find(changes.head))
    base = load_revision(base_revision)
    head = load_revision(head_revision)

    paths = locator.list_paths(changes.head, changes.base)
    inventory_changes = describe_inventory_changes(base, head, changes, locator)

    configs = find_configs(base, head, changes, files.origin)
    planned = configs.head_config
    all_inputs = planned.make_plan_inputs(files.base, files.head, changes)
    if configs.differ:
        edits_only_inventory = changes.files == set(paths)
        all_inputs = _apply_base_configs(
            all_inputs, configs, files, base, plans_base_configs=not edits_only_inventory
        )

    check_approvers(head.approvers, planned.head)
    weakenings = list_weakenings(base.approvers, head.approvers, planned)
    changes_policies = base.inventory.policies != head.inventory.policies

    return PlannedChange(
        base=files.base,
        head=files.head,
        changes=changes,
        origin=files.origin,
        inventory_paths=paths,
        workspace=base.workspace,
        all_inputs=all_inputs,
        packed_discovery=base.packed_discovery.without_overrides(),
        compare=base.compare,
        policies=base.inventory.policies,
        head_policies=head.inventory.policies if changes_policies else (),
        approvers=tuple(sorted({*base.approvers, *head.approvers})),
        inventory_changes=(*weakenings, *inventory_changes),
        warnings=(*locator.list_warnings(changes.head), *list_load_warnings(head, head_revision)),
        is_discovered=planned.is_discovered,
        ambiguities=planned.ambiguities,
        assumptions=planned.assumptions,
        proposals=planned.proposals,
        guessed_defaults=planned.guessed_defaults,
    )


def _apply_base_configs(
    head_inputs: Sequence[PlanInputs],
    configs: PullRequestConfigs,
    files: PullRequestFiles,
    base: LoadedInventory,
    *,
    plans_base_configs: bool,
) -> list[PlanInputs]:
    """Give each deployment the base's settings and authority, and optionally the base's targets."""
    base_configs_by_slug: dict[str, list[PlanInputs]] = {}
    for config in configs.base_configs:
        for inputs in config.make_plan_inputs(files.base, files.head, files.changes):
            base_configs_by_slug.setdefault(inputs.deployment.slug, []).append(inputs)

    inputs_by_slug = {inputs.deployment.slug: inputs for inputs in head_inputs}
    if plans_base_configs:
        # A deployment that the head has dropped needs empty inputs to carry its base configs.
        for slug, base_configs in base_configs_by_slug.items():
            empty = replace(base_configs[0], inventory=Inventory(), base=Inventory())
            inputs_by_slug.setdefault(slug, empty)

    restricted = []
    for slug, inputs in sorted(inputs_by_slug.items()):
        base_configs = base_configs_by_slug.get(slug, [])
        inputs = _keep_plan_settings(inputs, base_configs, base.compare)
        if plans_base_configs:
            inputs = replace(inputs, base_configs=tuple(base_configs))

        if base.lists_deployments:
            authority = [base.inventory]
        else:
            authority = _list_discovered_authority(base_configs, configs.base_configs[0].newcomers)
        restricted.append(replace(inputs, authority=tuple(authority)))
    return restricted


def _keep_plan_settings(
    inputs: PlanInputs, base_configs: Sequence[PlanInputs], compare: CompareSettings
) -> PlanInputs:
    """Give both sides the base's `plan` settings. A new deployment can't turn its plans off."""
    if base_configs:
        settings = base_configs[0].deployment.plan
    else:
        proposed = inputs.deployment.plan
        settings = replace(proposed, enabled=proposed.enabled or None, compare=compare)

    base = inputs.base or Inventory()
    deployments = []
    for deployment in base.deployments:
        is_planned = deployment.slug == inputs.deployment.slug
        deployments.append(replace(deployment, plan=settings) if is_planned else deployment)

    return replace(
        inputs,
        deployment=replace(inputs.deployment, plan=settings),
        base=replace(base, deployments=tuple(deployments)),
    )


def _list_discovered_authority(
    base_configs: Sequence[PlanInputs], newcomers: Set[str]
) -> list[Inventory]:
    """Return the inventories whose secrets, URLs and tools a discovered deployment may use.

    `newcomers` identifies the Terraform stacks that only the head's files put into an environment.
    They grant nothing, or a new directory could obtain that environment's credentials.
    """
    inventories = []
    for config in base_configs:
        for inventory in filter(None, (config.inventory, config.base)):
            resources = [
                resource for resource in inventory.resources if resource.identifier not in newcomers
            ]
            inventories.append(replace(inventory, resources=tuple(resources)))
    return inventories
