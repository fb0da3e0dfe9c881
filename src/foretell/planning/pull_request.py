"""Decide what is planned for a pull request, and how. A pipeline and a server share this (ADR 30).

The base is the tip of the target branch, and the head is the result of the merge. The head's files
are hostile, so call these functions only in the sandbox.
"""

import filecmp
import posixpath
from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass, replace

from foretell.discovery.revisions import (
    DiscoveredRepository,
    RepositoryOrigin,
    RepositoryRevision,
    RevisionInventories,
    add_discovered,
    differ_in_more_than_stacks,
    discover_repository,
    list_load_warnings,
    load_revision,
    pair_listed_inventories,
)
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.engine.store.rows import PlanInputs
from foretell.inventory.changes import ItemAction, compare_inventories
from foretell.inventory.load import LoadedInventory
from foretell.inventory.load.schema import DiscoveryModel
from foretell.inventory.locator import InventoryLocator
from foretell.kubernetes.sources.directories import KUSTOMIZATION_FILES
from foretell.kubernetes.sources.files import RepositoryFiles, open_checkouts
from foretell.model.context import Checkout
from foretell.model.inventory import CompareSettings, Inventory, InventoryKind
from foretell.planning.approvers import check_approvers, list_weakenings
from foretell.planning.change import PlannedChange
from foretell.system.reads import Changes
from foretell.text.wording import join_names

_SAME_RENDERER = {Tool.APP_OF_APPS: Tool.HELM, Tool.KUSTOMIZE: Tool.MANIFESTS}
_MARKER_FILES: dict[Tool, Sequence[str]] = {
    Tool.HELM: ["Chart.yaml"],
    Tool.APP_OF_APPS: ["Chart.yaml"],
    Tool.KUSTOMIZE: KUSTOMIZATION_FILES,
}
"""Without one of these files, a directory is no longer such a target."""
_MAX_LISTED_FIELDS = 10
_NOUNS = {
    InventoryKind.POLICY: "policy",
    InventoryKind.DEPLOYMENT: "deployment",
    InventoryKind.AGENT: "job agent",
    InventoryKind.ENVIRONMENT: "environment",
    InventoryKind.RESOURCE: "resource",
}
"""In the order of the report, which may have room only for the first changes."""
_VERBS = {ItemAction.ADD: "added", ItemAction.MODIFY: "changed", ItemAction.DELETE: "deleted"}


@dataclass(frozen=True, slots=True)
class PullRequestFiles:
    """The checkouts of a pull request."""

    base: Checkout
    head: Checkout
    changes: Changes
    origin: RepositoryOrigin
    locator: InventoryLocator


@dataclass(frozen=True, slots=True)
class _Configs:
    """What to compare under the head's config (`planned`), and under the base's (`approved`).

    The base can have two: discovery in both revisions, and the targets that only the base finds.
    """

    planned: RevisionInventories
    approved: Sequence[RevisionInventories]

    @property
    def differ(self) -> bool:
        return self.planned is not self.approved[0] or len(self.approved) > 1


def read_pull_request(files: PullRequestFiles) -> PlannedChange:
    """Return what to plan. Raises ForetellError if an inventory is invalid."""
    directories = files.changes.base, files.changes.head
    locator = files.locator.narrow(*directories)
    base = RepositoryRevision("the target branch", directories[0], locator.find(directories[0]))
    head = RepositoryRevision("the pull request", directories[1], locator.find(directories[1]))
    current, proposed = load_revision(base), load_revision(head)

    paths = locator.list_paths(head.directory, base.directory)
    inventory_changes = list(_describe_changes(current, proposed))
    if not files.changes.files.isdisjoint(paths):
        if not head.inventory:
            inventory_changes.insert(0, f"{paths[0]} deleted")
        elif not base.inventory:
            inventory_changes.insert(0, f"{paths[0]} added")
        elif not inventory_changes and not _is_pure_rename(files.changes, paths):
            inventory_changes.append(f"{paths[0]} changed")

    # The head's config says what to plan. If the base has another, that is planned too.
    configs = _pair_inventories(files, current, proposed)
    all_inputs = configs.planned.make_plan_inputs(files.base, files.head, files.changes)
    if configs.differ:
        has_other_changes = files.changes.files != set(paths)
        all_inputs = _apply_base_config(
            all_inputs, configs.approved, files, current, has_other_changes
        )

    check_approvers(proposed.approvers, configs.planned.head)
    weakenings = list_weakenings(current.approvers, proposed.approvers, configs.planned)
    changes_policies = current.inventory.policies != proposed.inventory.policies
    return PlannedChange(
        base=files.base,
        head=files.head,
        changes=files.changes,
        inventory_paths=paths,
        warnings=(*locator.list_warnings(head.directory), *list_load_warnings(proposed, head)),
        workspace=current.workspace,
        all_inputs=all_inputs,
        policies=current.inventory.policies,
        head_policies=proposed.inventory.policies if changes_policies else (),
        ambiguities=configs.planned.ambiguities,
        origin=files.origin,
        packed_discovery=current.packed_discovery.without_overrides(),
        compare=current.compare,
        assumptions=configs.planned.assumptions,
        is_discovered=configs.planned.is_discovered,
        proposals=configs.planned.proposals,
        guessed_defaults=configs.planned.guessed_defaults,
        inventory_changes=(*weakenings, *inventory_changes),
        approvers=tuple(sorted({*current.approvers, *proposed.approvers})),
    )


def _is_pure_rename(changes: Changes, paths: Sequence[str]) -> bool:
    """Return whether the inventory file gets a new name, and keeps its content."""
    if len(paths) == 1:
        return False

    head_file = changes.head / paths[0]
    base_file = changes.base / paths[1]
    # A link would move the rules to a path that CODEOWNERS may not protect.
    return not head_file.is_symlink() and filecmp.cmp(base_file, head_file, shallow=False)


def _pair_inventories(
    files: PullRequestFiles, current: LoadedInventory, proposed: LoadedInventory
) -> _Configs:
    directories = files.changes.base, files.changes.head
    approved: Sequence[RevisionInventories] = [RevisionInventories(current, current)]
    if not current.lists_deployments:
        discovered = _discover(files, current, proposed)
        if not proposed.lists_deployments:
            return discovered
        approved = discovered.approved
    changes = compare_inventories(current.inventory, proposed.inventory)
    changes_only_policies = all(change.kind is InventoryKind.POLICY for change in changes)
    if proposed.lists_deployments == current.lists_deployments and changes_only_policies:
        return _Configs(approved[0], approved)
    return _Configs(pair_listed_inventories(current, proposed, *directories), approved)


def _discover(
    files: PullRequestFiles, current: LoadedInventory, proposed: LoadedInventory
) -> _Configs:
    """Discover the inventories under the head's settings, and under the base's."""
    base, head, origin = files.changes.base, files.changes.head, files.origin
    both = open_checkouts(base, head)
    base_only = discover_repository(RepositoryFiles(both.revisions[:1]), origin, current.discovery)
    # Otherwise, the head could pass off another repository as this one.
    urls = current.discovery.model_dump(include={"branch", "repo_aliases", "allowed_sources"})

    def discover(settings: DiscoveryModel) -> DiscoveredRepository:
        settings = settings.model_copy(update=urls)
        lists = current.discovery.stacks, proposed.discovery.stacks
        app_lists = current.discovery.apps, proposed.discovery.apps
        return discover_repository(both, origin, settings, lists, app_lists)

    def describe(repository: DiscoveredRepository) -> RevisionInventories:
        return add_discovered(RevisionInventories(current, current), both, repository)

    together = discover(current.discovery)
    approved = [describe(together)]
    if lost := list(_find_lost_targets(base_only.targets, together.targets, both)):
        targets = [*lost, *(replace(target, revision=1) for target in lost)]
        approved.append(describe(replace(together, targets=targets)))
    if not differ_in_more_than_stacks(current.discovery, proposed.discovery):
        return _Configs(approved[0], approved)
    return _Configs(describe(discover(proposed.discovery)), approved)


def _find_lost_targets(
    base_only: Iterable[DiscoveredTarget],
    together: Sequence[DiscoveredTarget],
    files: RepositoryFiles,
) -> Iterator[DiscoveredTarget]:
    """Yield the base's targets that the head's files would hide, rename or give other values."""

    def identify(target: DiscoveredTarget) -> tuple[object, ...]:
        tool, variant = _SAME_RENDERER.get(target.tool, target.tool), target.variant
        return target.names, tool, target.path, target.files, variant.state

    kept = {target.names for target in together if target.revision == 1}
    planned = {
        identify(target): target
        for target in together
        if target.revision == 1 or target.names not in kept
    }
    paths = files.revisions[1].paths
    for target in base_only:
        names = _MARKER_FILES.get(target.tool, ())
        markers = [posixpath.join(target.path, name) for name in names] or [target.path]
        inputs = *target.files, *target.variant.backend_files
        exists = not paths.isdisjoint(markers) and paths.issuperset(inputs)
        secrets = tuple(path for path in target.cluster_secrets if path in paths)
        same = planned.get(identify(target))
        if exists and not (same and set(same.cluster_secrets).issuperset(secrets)):
            yield replace(target, cluster_secrets=secrets)


def _apply_base_config(
    all_inputs: Sequence[PlanInputs],
    approved: Sequence[RevisionInventories],
    files: PullRequestFiles,
    current: LoadedInventory,
    has_other_changes: bool,
) -> list[PlanInputs]:
    """Give the head's deployments the base's settings and authority, and add the base's own."""
    configs: dict[str, list[PlanInputs]] = {}
    newcomers = approved[0].newcomers
    for inventories in approved:
        for inputs in inventories.make_plan_inputs(files.base, files.head, files.changes):
            configs.setdefault(inputs.deployment.slug, []).append(inputs)
    inputs_by_slug = {}
    if has_other_changes:
        # A deployment that the head has dropped still gets the targets of the base's config.
        for slug, own in configs.items():
            inputs_by_slug[slug] = replace(own[0], inventory=Inventory(), base=Inventory())
    for inputs in all_inputs:
        inputs_by_slug[inputs.deployment.slug] = inputs

    restricted = []
    for slug, inputs in sorted(inputs_by_slug.items()):
        own = configs.get(slug, [])
        inputs = _keep_plan_settings(inputs, own, current.compare)
        authority = [current.inventory]
        if not current.lists_deployments:
            authority = _list_discovered_authority(own, newcomers)
        base_configs = tuple(own) if has_other_changes else ()
        restricted.append(replace(inputs, base_configs=base_configs, authority=tuple(authority)))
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
        is_own = deployment.slug == inputs.deployment.slug
        deployments.append(replace(deployment, plan=settings) if is_own else deployment)
    return replace(
        inputs,
        deployment=replace(inputs.deployment, plan=settings),
        base=replace(base, deployments=tuple(deployments)),
    )


def _list_discovered_authority(
    base_configs: Sequence[PlanInputs], newcomers: Set[str]
) -> list[Inventory]:
    """Return the inventories whose secrets, URLs and tools a discovered deployment may use.

    The head's files have put the `newcomers` into their environments, so those allow nothing.
    """
    inventories = []
    for config in base_configs:
        for inventory in filter(None, (config.inventory, config.base)):
            resources = [item for item in inventory.resources if item.identifier not in newcomers]
            inventories.append(replace(inventory, resources=tuple(resources)))
    return inventories


def _describe_changes(current: LoadedInventory, proposed: LoadedInventory) -> Iterator[str]:
    """Yield a line for each item and setting that differs. Values are never shown."""
    changes = compare_inventories(current.inventory, proposed.inventory)
    for change in sorted(changes, key=lambda change: list(_NOUNS).index(change.kind)):
        fields = f": {join_names(change.fields, _MAX_LISTED_FIELDS)}" if change.fields else ""
        yield f"{_NOUNS[change.kind]} {change.ref} {_VERBS[change.action]}{fields}"
    before, after = _list_settings(current), _list_settings(proposed)
    yield from (f"{key} changed" for key in before if before[key] != after[key])


def _list_settings(loaded: LoadedInventory) -> dict[str, object]:
    discovery = loaded.discovery.model_dump(by_alias=True)
    return {
        "workspace": loaded.workspace,
        "deployments": loaded.lists_deployments,
        "approvers": loaded.approvers,
        "ignore": loaded.compare.ignore,
        "checks": loaded.compare.checks,
        "maskNames": loaded.compare.mask_names,
        "showNames": loaded.compare.show_names,
        **{f"discovery.{key}": value for key, value in discovery.items()},
    }
