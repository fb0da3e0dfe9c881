"""Get the inventories of two revisions, from their inventory files or by discovery.

Nothing here runs a tool, or reads outside the two checkouts and their inventory paths.
"""

import os
import posixpath
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path

from foretell.discovery.aliases import parse_url
from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.inventory import (
    DEPLOYMENT_KEY,
    describe_targets,
    has_only_defaults,
    is_denied_credentials,
    is_enabled,
    list_stack_ambiguities,
    matches_override,
    read_enabled,
)
from foretell.discovery.proposals import PathProposal
from foretell.discovery.standalone import describe_assumption
from foretell.discovery.suggestions import Suggestion
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.discovery.targets import Discovery, discover
from foretell.discovery.terraform.list_writer import format_stack_list
from foretell.discovery.terraform.stacks import RepositoryStackFinder
from foretell.engine.store.rows import PlanInputs
from foretell.errors import ForetellError, InvalidRequest
from foretell.inventory.load import (
    DiscoveredItems,
    InstalledAgents,
    LoadedInventory,
    add_items,
    load_inventory,
    matches_any_target,
)
from foretell.inventory.load.schema import (
    AppListModel,
    DiscoveryModel,
    StackListModel,
)
from foretell.inventory.validation import suggest
from foretell.kubernetes.sources.files import RepositoryFiles, open_checkouts
from foretell.model.context import Checkout, merge_config
from foretell.model.diagnostic import Assumption, AssumptionKind
from foretell.model.inventory import Deployment, Inventory, Policy, Resource
from foretell.system.reads import Changes
from foretell.text.nested import find_strings
from foretell.text.stages import rank_stage


@dataclass(frozen=True, slots=True)
class RepositoryRevision:
    """The checkout of a revision. `name` is for messages.

    `inventory` is the path of its inventory file or directory, or None if it has none.
    """

    name: str
    directory: Path
    inventory: Path | None = None


@dataclass(frozen=True, slots=True)
class RepositoryOrigin:
    """The URL and the default branch of a repository, each "" if unknown.

    `directory_name` names a repository that has no URL.
    """

    url: str = ""
    branch: str = ""
    directory_name: str = "repository"

    @property
    def name(self) -> str:
        """Return the last part of the URL, or else the directory's name."""
        url = parse_url(self.url)
        return (posixpath.basename(url.repository) if url else "") or self.directory_name

    def choose_branch(self, settings: DiscoveryModel) -> str | None:
        """Return the branch that changes are merged into, or None for `main` and `master`."""
        return settings.branch or (None if self.branch in ("", "main", "master") else self.branch)


@dataclass(frozen=True, slots=True)
class RevisionInventories:
    """The inventories to compare.

    `ambiguities` are the guesses that matter to this change. `notes` say which inventory was used,
    and what seems wrong with it. `assumptions` has an entry for each resource that lacks a deployer
    or values, by identifier.
    `newcomers` are the identifiers of the stacks that get no credentials of their
    environment, because the base doesn't have their directories in it.
    """

    base: LoadedInventory
    head: LoadedInventory
    ambiguities: tuple[Ambiguity, ...] = ()
    notes: tuple[str, ...] = ()
    assumptions: Mapping[str, Assumption] = field(default_factory=dict)
    newcomers: frozenset[str] = frozenset()
    is_discovered: bool = False
    """Whether the targets were discovered, because no inventory lists `deployments`."""
    proposals: Mapping[str, PathProposal] = field(default_factory=dict)
    """The proposal for each discovered Kubernetes target, by resource identifier."""
    guessed_defaults: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """Maps each target that is guessed to use a chart's defaults to the chart's other targets."""

    def merge_policies(self) -> list[Policy]:
        """Return the policies of both revisions. The head can only add policies and rules."""
        policies = {policy.name: policy for policy in self.base.inventory.policies}
        for proposed in self.head.inventory.policies:
            policy = policies.get(proposed.name, proposed)
            names = {rule.name for rule in policy.rules}
            new_rules = (rule for rule in proposed.rules if rule.name not in names)
            policies[policy.name] = replace(policy, rules=(*policy.rules, *new_rules))
        return list(policies.values())

    def make_plan_inputs(
        self, base_checkout: Checkout, head_checkout: Checkout, changes: Changes | None = None
    ) -> list[PlanInputs]:
        """Return the inputs of each deployment of both revisions, sorted by slug.

        A removed deployment gets an empty head inventory.
        """
        base, head = split_by_deployment(self.base), split_by_deployment(self.head)
        deployments = {
            deployment.slug: deployment
            for deployment in (*self.base.inventory.deployments, *self.head.inventory.deployments)
        }
        # Policies apply to a new deployment under the base's names and metadata too.
        listed = self.base.inventory if self.base.lists_deployments else Inventory()
        without_deployments = Inventory((), listed.environments, listed.resources)
        return [
            PlanInputs(
                deployment=deployment,
                inventory=head.get(slug, Inventory()),
                checkout=head_checkout,
                base=base.get(slug, without_deployments),
                base_checkout=base_checkout,
                changes=changes,
                assumptions=self.assumptions,
            )
            for slug, deployment in sorted(deployments.items())
        ]


def split_by_deployment(loaded: LoadedInventory) -> dict[str, Inventory]:
    """Return the inventory to plan each deployment with.

    A discovered one gets only its own items, so that the cost of selectors grows linearly.
    """
    inventory = loaded.inventory
    if loaded.lists_deployments:
        return {deployment.slug: inventory for deployment in inventory.deployments}
    resources: dict[str, list[Resource]] = defaultdict(list)
    for resource in inventory.resources:
        resources[resource.metadata[DEPLOYMENT_KEY]].append(resource)
    environments = {environment.name: environment for environment in inventory.environments}

    def narrow(deployment: Deployment) -> Inventory:
        own = resources[deployment.slug]
        names = sorted({resource.metadata["environment"] for resource in own})
        own_environments = tuple(environments[name] for name in names)
        return Inventory((deployment,), own_environments, tuple(own), inventory.agents)

    return {deployment.slug: narrow(deployment) for deployment in inventory.deployments}


def read_inventories(
    base: RepositoryRevision,
    head: RepositoryRevision,
    origin: RepositoryOrigin,
    *,
    agents: InstalledAgents | None = None,
    uses_head_settings: bool = False,
) -> RevisionInventories:
    """Return the inventories of both revisions. Raises InvalidRequest if one is invalid.

    If only one revision lists deployments, that list is used for both. If neither does, both are
    discovered with the base's `discovery` settings, so that a change can't exclude itself. The
    head's are used if the base has no inventory, or with `uses_head_settings`, which also trusts
    the head's new stacks with credentials. With `agents`, the configs in the head's inventory are
    checked too.
    """
    proposed, current = load_revision(head, agents), load_revision(base)
    notes = [f"warning: {warning}" for warning in list_load_warnings(proposed, head)]
    if base.inventory is None and head.inventory is not None:
        notes.append(f"{base.name} has no {head.inventory.name} yet, so both sides use the new one")
        current = proposed
    notes += (
        f"policy {name} changed: using the version at {base.name}, plus any new rules"
        for name in _find_changed_policies(current, proposed)
    )
    if current.lists_deployments or proposed.lists_deployments:
        if not proposed.lists_deployments:
            notes.append(
                f"{head.name} lists no deployments, so both sides use those of {base.name}"
            )
        inventories = pair_listed_inventories(current, proposed, base.directory, head.directory)
        return replace(inventories, notes=tuple(notes))
    if proposed.inventory.agents:
        notes.append("warning: `jobAgents` has no effect without `deployments`")
    settings = (proposed if uses_head_settings else current).discovery
    if differ_in_more_than_stacks(settings, proposed.discovery):
        notes.append(f"the `discovery` settings changed: using those at {base.name}")
    files = open_checkouts(base.directory, head.directory)
    inventories = RevisionInventories(current, proposed, notes=tuple(notes))
    lists = current.discovery.stacks, proposed.discovery.stacks
    app_lists = current.discovery.apps, proposed.discovery.apps
    repository = discover_repository(files, origin, settings, lists, app_lists)
    if uses_head_settings or base.inventory is None:
        targets = [replace(target, is_newcomer=False) for target in repository.targets]
        repository = replace(repository, targets=targets)
    return add_discovered(inventories, files, repository)


def differ_in_more_than_stacks(base: DiscoveryModel, head: DiscoveryModel) -> bool:
    """Return whether settings differ, apart from the parts of a list that each revision has."""
    if base.stacks and head.stacks:
        shared = {"enabled": head.stacks.enabled, "env": head.stacks.env}
        head = head.model_copy(update={"stacks": base.stacks.model_copy(update=shared)})
    return base.model_dump() != head.model_dump()


def pair_listed_inventories(
    current: LoadedInventory, proposed: LoadedInventory, base: Path, head: Path
) -> RevisionInventories:
    """Pair the inventories of two checkouts. If only one lists deployments, both use them."""
    if current is proposed or not current.lists_deployments:
        current = _borrow_deployments(proposed, head, current, base)
    elif not proposed.lists_deployments:
        proposed = _borrow_deployments(current, base, proposed, head)
    return RevisionInventories(current, proposed)


def add_discovered(
    inventories: RevisionInventories, files: RepositoryFiles, repository: "DiscoveredRepository"
) -> RevisionInventories:
    """Add the discovered items, and the ambiguities about paths that have changed."""
    base = add_items(inventories.base, repository.describe(revision=0))
    head = add_items(inventories.head, repository.describe(revision=1))
    warnings = (
        f"warning: the selector of policy {policy.name} matches no discovered target"
        for policy in head.inventory.policies
        if not matches_any_target(policy, split_by_deployment(head).values())
    )
    has_changed = cache(files.has_changed)  # many stacks call the same modules
    ambiguities = (
        item for item in repository.list_ambiguities() if any(map(has_changed, item.paths))
    )
    notes = (*inventories.notes, *warnings, *repository.list_warnings())
    assumptions, proposals = {}, {}
    for target in repository.targets:
        if target.lacks_deployer:
            detail = describe_assumption(target.path, ())
            assumptions[target.identifier] = Assumption(AssumptionKind.NO_DEPLOYER, detail)
        elif has_only_defaults(target, repository.settings):
            detail = _describe_defaults(target)
            assumptions[target.identifier] = Assumption(AssumptionKind.DEFAULT_VALUES, detail)
        if target.tool is not Tool.TERRAFORM and target.path in repository.found.proposals:
            proposals[target.identifier] = PathProposal(
                target.path, repository.found.proposals[target.path]
            )
    newcomers = frozenset(
        target.identifier
        for target in repository.targets
        if is_denied_credentials(target, repository.settings)
    )
    return RevisionInventories(
        base,
        head,
        ambiguities=tuple(ambiguities),
        notes=notes,
        assumptions=assumptions,
        newcomers=newcomers,
        is_discovered=True,
        proposals=proposals,
        guessed_defaults=_map_guessed_defaults(repository.targets),
    )


def _describe_defaults(target: DiscoveredTarget) -> str:
    chart = target.path or "the chart"
    if target.is_beside_values_files:
        return f"no values file of {chart} is named for production, so its defaults are planned too"
    return f"the plan knows only the default values of {chart}"


def _map_guessed_defaults(targets: Sequence[DiscoveredTarget]) -> dict[str, frozenset[str]]:
    with_values = defaultdict[str, set[str]](set)
    for target in targets:
        if target.files:
            with_values[target.path].add(target.identifier)

    return {
        target.identifier: frozenset(with_values[target.path])
        for target in targets
        if target.is_beside_values_files and not target.is_declared
    }


@dataclass(frozen=True, slots=True)
class DiscoveredRepository:
    """What a repository deploys. `settings` include the discovered URLs and branch."""

    targets: Sequence[DiscoveredTarget]
    settings: DiscoveryModel
    found: Discovery

    @property
    def stacks(self) -> RepositoryStackFinder:
        """The Terraform stacks of all revisions."""
        return self.found.stacks

    def describe(self, revision: int) -> DiscoveredItems:
        """Return the inventory items for the revision at this position."""
        targets = [target for target in self.targets if target.revision == revision]
        enabled = [target for target in targets if is_enabled(target, self.settings)]
        return describe_targets(enabled, self.settings, self.found.aliases.assumed)

    def format_stack_list(self) -> list[str]:
        """Return the lines below `stacks:` for the stacks of the first revision, or else []."""
        stacks = {
            directory: found[0] for directory, found in self.stacks.stacks.items() if found.get(0)
        }
        return format_stack_list(stacks) if stacks else []

    def list_warnings(self) -> Iterator[str]:
        """Yield a warning for each override that matches nothing, and each missing listed path."""
        slugs = sorted({target.deployment for target in self.targets})
        for pattern in self.settings.overrides:
            if not any(matches_override(target, pattern) for target in self.targets):
                hint = f"; {suggest(pattern, slugs)}" if slugs else ""
                yield f"warning: discovery.overrides.{pattern} matches no deployment{hint}"
        yield from (f"warning: {problem}" for problem in self.list_missing_paths())

    def list_missing_paths(self) -> list[str]:
        """Return a sentence for each listed directory or file that doesn't exist."""
        problems = list(self.stacks.list_missing_paths())
        for pattern in self.found.apps.unused_patterns:
            problems.append(f"discovery.apps.paths: {pattern} has nothing to deploy")
        paths = {path for target in self.targets if target.is_declared for path in target.files}
        for path in sorted(paths - self.stacks.directories.files.files):
            problems.append(
                f"discovery.apps: {path} doesn't exist. A path starts in the chart's directory, or "
                "with a leading / at the top of the repository"
            )
        return list(dict.fromkeys(problems))

    def list_ambiguities(self) -> list[Ambiguity]:
        """Return all that a person should confirm."""
        stacks = [target for target in self.targets if target.tool is Tool.TERRAFORM]
        return [
            *self.found.ambiguities,
            *self._ask_whether_to_plan(stacks),
            *self.stacks.list_ambiguities(),
            *self._ask_how_to_plan(stacks),
        ]

    def _ask_whether_to_plan(self, stacks: Sequence[DiscoveredTarget]) -> Iterator[Ambiguity]:
        undecided = [target for target in stacks if read_enabled(target, self.settings) is None]
        if not undecided:
            return
        if self.settings.stacks:
            advice = "set `discovery.stacks.enabled` to true in the inventory"
        else:
            advice = "list your stacks in the inventory. `foretell init` proposes the list"
        text = "Do you want to plan Terraform? A plan runs code with your credentials."
        yield Ambiguity(
            f"{text} To turn it on, {advice}.",
            self._list_inputs(undecided),
            self._propose_stacks(()),
        )

    def _ask_how_to_plan(self, stacks: Sequence[DiscoveredTarget]) -> Iterator[Ambiguity]:
        targets_by_text = defaultdict(list)
        for target in stacks:
            if is_enabled(target, self.settings):
                for text in list_stack_ambiguities(target, self.settings):
                    targets_by_text[text].append(target)
        for text, targets in targets_by_text.items():
            yield Ambiguity(text, self._list_inputs(targets), self._propose_stacks(targets))

    def _propose_stacks(self, asked: Sequence[DiscoveredTarget]) -> Suggestion:
        """Return the whole list of stacks, or if there is one, the lines of the `asked` ones."""
        if not self.settings.stacks:
            return {"stacks": {"paths": self.stacks.lines}}
        lines = {target.path or ".": self.stacks.lines[target.path or "."] for target in asked}
        return {"stacks": {"paths": lines} if lines else {"enabled": True}}

    def _list_inputs(self, stacks: Sequence[DiscoveredTarget]) -> tuple[str, ...]:
        paths: set[str] = set()
        for directory in {target.path for target in stacks}:
            paths |= self.stacks.directories.list_inputs(directory)
        for target in stacks:
            paths.update(target.variant.files)
        return tuple(sorted(paths))


def discover_repository(
    files: RepositoryFiles,
    origin: RepositoryOrigin,
    settings: DiscoveryModel,
    stack_lists: Sequence[StackListModel | None] = (),
    app_lists: Sequence[AppListModel | None] = (),
) -> DiscoveredRepository:
    """Find the targets in all revisions of `files`. Raises InvalidRequest for an invalid list.

    If each revision has a list of stacks in `stack_lists`, it's read with its own. Otherwise, all
    get the list in `settings`. Credentials always come from `settings`. A revision's entry in
    `app_lists` counts only where it lacks a values file that `settings` names.
    """
    lists = [stack_list for stack_list in stack_lists if stack_list]
    if len(lists) != len(files.revisions):
        lists = [settings.stacks] * len(files.revisions) if settings.stacks else []
    found = discover(files, (origin.name, origin.url), settings, lists, app_lists)
    branch = origin.choose_branch(settings)
    settings = settings.model_copy(update={"repo_aliases": found.aliases.urls, "branch": branch})
    return DiscoveredRepository(found.targets, settings, found)


def rank_environment(loaded: LoadedInventory, name: str) -> int | None:
    """Return when to apply an environment, the lowest first, or None if it has no position."""
    if loaded.lists_deployments:
        order = loaded.environment_order
        return order.index(name) if name in order else None
    if not (patterns := loaded.discovery.environments):
        return rank_stage(name)
    return next((i for i, pattern in enumerate(patterns) if fnmatchcase(name, pattern)), None)


def load_revision(
    revision: RepositoryRevision, agents: InstalledAgents | None = None
) -> LoadedInventory:
    """Return the revision's inventory, or the defaults. Raises InvalidRequest if it's invalid."""
    if revision.inventory is None:
        return LoadedInventory()
    try:
        return load_inventory([revision.inventory], agents=agents)
    except ForetellError as error:
        raise InvalidRequest(f"at {revision.name}: {_make_relative(error, revision)}") from error


def list_load_warnings(loaded: LoadedInventory, revision: RepositoryRevision) -> list[str]:
    """Return the warnings about a revision's inventory, with paths relative to the repository."""
    return [_make_relative(warning, revision) for warning in loaded.warnings]


def _make_relative(problem: object, revision: RepositoryRevision) -> str:
    """Return the message with paths relative to the repository."""
    return str(problem).replace(f"{revision.directory}/", "")


def _find_changed_policies(base: LoadedInventory, head: LoadedInventory) -> list[str]:
    proposed = {policy.name: policy for policy in head.inventory.policies}
    return [
        policy.name
        for policy in base.inventory.policies
        if proposed.get(policy.name) not in (policy, None)
    ]


def _borrow_deployments(
    listed: LoadedInventory, listed_directory: Path, own: LoadedInventory, own_directory: Path
) -> LoadedInventory:
    """Return `listed` for another revision, whose inventory `own` keeps policies and approvers.

    Leaves out the deployments that use a path which exists in `listed_directory`, but not there.
    """
    inventory = listed.inventory

    def has_its_paths(deployment: Deployment) -> bool:
        configs = [
            merge_config(agent.config, deployment.job_agent_config) for agent in inventory.agents
        ]
        paths = (text for text in find_strings(configs) if os.path.exists(listed_directory / text))
        return all(os.path.exists(own_directory / path) for path in paths)

    deployments = tuple(filter(has_its_paths, inventory.deployments))
    policies = own.inventory.policies
    inventory = replace(inventory, deployments=deployments, policies=policies)
    return replace(listed, inventory=inventory, approvers=own.approvers)
