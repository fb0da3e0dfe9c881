"""Find the targets that read a changed file.

Each agent that plans a target is a *reader*:

- A *tracked* reader has reported the changed files that it read. That list is authoritative.
- An *untracked* reader has no such list, for example because it failed. Its files are estimated
  from its config: `chart: charts/api` covers everything in that directory.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence, Set
from dataclasses import dataclass
from functools import cached_property
from itertools import product

from foretell.engine.coverage.config_paths import ConfigPaths, find_config_paths
from foretell.engine.coverage.file_types import (
    INDIRECTLY_READ_TYPES,
    ComparedFiles,
    FileType,
    InputType,
)
from foretell.engine.planned import PlanInputs
from foretell.model.inputs.inventory import Deployment, Inventory, Resource
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import AgentRollup
from foretell.model.status.state import TargetState
from foretell.text.paths import list_parents

FindReach = Callable[[str], Set[str]]
"""Estimates the files and directories that a path uses or deploys, at any depth."""


@dataclass(frozen=True)
class _Definition:
    """A deployment as the inventory (`foretell.yaml`) of one revision defines it."""

    deployment: Deployment
    inventory: Inventory
    files: ComparedFiles

    @cached_property
    def _resources(self) -> dict[str, Resource]:
        return {resource.identifier: resource for resource in self.inventory.resources}

    def find_target_paths(self, target: TargetState, agent_name: str) -> Iterator[ConfigPaths]:
        """Yield the paths in the config of a target, if this revision has that target."""
        resource = self._resources.get(target.resource_identifier)
        if resource is None:
            return
        for agent, environment in product(self.inventory.agents, self.inventory.environments):
            if agent.name == agent_name and environment.name == target.environment_name:
                yield find_config_paths(self.deployment, agent, (environment, resource), self.files)

    def find_possible_paths(self) -> Iterator[ConfigPaths]:
        """Yield the paths of every target that the deployment could have, ignoring selectors."""
        inventory = self.inventory
        for agent in inventory.agents:
            if len(inventory.deployments) == 1:
                for destination in product(inventory.environments, inventory.resources):
                    yield find_config_paths(self.deployment, agent, destination, self.files)
            else:
                # The resources may belong to other deployments, so their values can't be used.
                yield find_config_paths(self.deployment, agent, destination=None, files=self.files)


@dataclass(frozen=True)
class TargetReader:
    """One agent of one target, with the definitions of the target's deployment."""

    definitions: Sequence[_Definition]
    target: TargetState
    agent: AgentRollup

    @property
    def is_failed_helmfile(self) -> bool:
        is_result_unknown = self.agent.has_changes is None
        return is_result_unknown and self.agent.invocation.agent.type == "helmfile"

    def config_covers(self, path: str) -> bool:
        """Return whether the target's config names the file or a parent, in either revision."""
        # A guessed pattern such as `envs/*.cue` must never be the basis of "No changes".
        reports_no_changes = self.agent.has_changes is False
        if reports_no_changes:
            return any(paths.contains(path) for paths in self._config_paths)
        return self.config_may_cover(path)

    def config_may_cover(self, path: str) -> bool:
        return any(paths.may_contain(path) for paths in self._config_paths)

    def list_config_paths(self) -> set[str]:
        return {path for paths in self._config_paths for path in paths.certain}

    @cached_property
    def _config_paths(self) -> list[ConfigPaths]:
        agent_name = self.agent.invocation.agent.name
        return [
            paths
            for definition in self.definitions
            for paths in definition.find_target_paths(self.target, agent_name)
        ]


class ReaderIndex:
    """The readers of all finished plans.

    Args:
        all_inputs: All deployments of the repository. Those without a plan are *skipped*, for
            example because `--deployment` selects another one.
    """

    def __init__(
        self, plans: Sequence[PlanReport], all_inputs: Sequence[PlanInputs], files: ComparedFiles
    ) -> None:
        definitions = {
            inputs.deployment.slug: _list_definitions(inputs, files) for inputs in all_inputs
        }
        skipped_slugs = definitions.keys() - {plan.deployment_slug for plan in plans}
        self._skipped = [definition for slug in skipped_slugs for definition in definitions[slug]]

        self._readers: list[TargetReader] = []
        self._tracked_by_path = defaultdict[str, list[TargetReader]](list)
        self._untracked: list[TargetReader] = []
        for plan in plans:
            for rollup in plan.targets:
                for agent in rollup.agents:
                    self._add(TargetReader(definitions[plan.deployment_slug], rollup.target, agent))

    def _add(self, reader: TargetReader) -> None:
        self._readers.append(reader)
        evidence = reader.agent.invocation.evidence
        if evidence.changed_files is not None:
            for path in evidence.changed_files:
                self._tracked_by_path[path].append(reader)
        elif evidence.is_affected:  # otherwise, its inputs are proven unchanged
            self._untracked.append(reader)

    def find_tracked(self, path: str, input_type: FileType | None) -> list[TargetReader]:
        readers = self._tracked_by_path[path]
        if input_type is InputType.KUSTOMIZE:
            # The list of a failed helmfile is only a guess. It must not hide that a new
            # `apps/web/new.yaml` is missing from `apps/web/kustomization.yaml`.
            return [reader for reader in readers if not reader.is_failed_helmfile]
        return list(readers)

    def find_untracked(self, path: str) -> list[TargetReader]:
        return [reader for reader in self._untracked if reader.config_covers(path)]

    def may_be_configured(self, path: str) -> bool:
        """Return whether any target's config may name a file, which needn't have changed."""
        return any(reader.config_may_cover(path) for reader in self._readers)

    def find_crashed(self, path: str, find_reach: FindReach) -> list[TargetReader]:
        """Return the readers that a timeout or the like has ended, and whose files lead to one."""
        readers = []
        for reader in self._untracked:
            if reader.agent.invocation.has_crashed:
                reached = map(find_reach, reader.list_config_paths())
                if any(not paths.isdisjoint((path, *list_parents(path))) for paths in reached):
                    readers.append(reader)
        return readers

    def belongs_to_skipped_deployment(self, path: str, input_type: FileType) -> bool:
        """Return whether a skipped deployment may read a file that no planned config names."""
        if not self._skipped or any(reader.config_covers(path) for reader in self._readers):
            return False
        if input_type in INDIRECTLY_READ_TYPES:
            return True  # only a render of the skipped deployments could rule it out
        return any(paths.may_contain(path) for paths in self._skipped_paths)

    @cached_property
    def _skipped_paths(self) -> list[ConfigPaths]:
        return [paths for definition in self._skipped for paths in definition.find_possible_paths()]


def _list_definitions(inputs: PlanInputs, files: ComparedFiles) -> list[_Definition]:
    """Return a deployment's definitions in the head and in the base. Both are planned."""
    definitions = []
    for config in (inputs, *inputs.base_configs):
        for inventory in filter(None, (config.inventory, config.base)):
            definitions += [
                _Definition(deployment, inventory, files)
                for deployment in inventory.deployments
                if deployment.slug == inputs.deployment.slug
            ]
    return definitions
