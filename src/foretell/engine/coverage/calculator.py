"""Decide for each changed file which targets read it, or why none does."""

import posixpath
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from itertools import product

from foretell.engine.coverage.config_paths import ConfigPaths, find_config_paths
from foretell.engine.coverage.inputs import (
    FOLLOWED_TYPES,
    ComparedFiles,
    InputType,
    changes_a_program,
    classify_file,
    classify_opaque_file,
    describe_image_automation,
    may_have_objects,
)
from foretell.engine.coverage.sops import describe_recipient_change, find_ciphertext
from foretell.engine.store.rows import PlanInputs
from foretell.errors import InvalidRequest
from foretell.model.commit import ChangedFile, Coverage
from foretell.model.inventory import Deployment, Inventory, Resource
from foretell.model.plan import TargetId
from foretell.model.result import Status
from foretell.model.rollup import AgentRollup, TargetState
from foretell.model.summary import PlanReport
from foretell.report.changes.charts import list_new_dependencies
from foretell.text.diff.fields import LocatedValue, find_field_changes
from foretell.text.yaml import load_documents

_OTHER_TOOLS = (
    InputType.COMPOSE,
    InputType.CUE,
    InputType.OTHER_TOOL,
    InputType.TERRAFORM,
    InputType.TERRAGRUNT,
)
_FILES_WITH_CHARTS = ("Chart.yaml", "requirements.yaml", "kustomization.yaml", "kustomization.yml")


@dataclass(frozen=True)
class _Definition:
    """A deployment in the inventory of one revision."""

    deployment: Deployment
    inventory: Inventory
    files: ComparedFiles

    @cached_property
    def _resources(self) -> dict[str, Resource]:
        return {resource.identifier: resource for resource in self.inventory.resources}

    def find_target_paths(self, target: TargetState, agent_name: str) -> Iterator[ConfigPaths]:
        """Yield the paths in the config of a target, if this revision has it."""
        resource = self._resources.get(target.resource_identifier)
        for agent, environment in product(self.inventory.agents, self.inventory.environments):
            if resource and (agent.name, environment.name) == (agent_name, target.environment_name):
                yield find_config_paths(self.deployment, agent, (environment, resource), self.files)

    def find_possible_paths(self) -> Iterator[ConfigPaths]:
        """Yield the paths of any target, without evaluating selectors."""
        inventory = self.inventory
        # If there are other deployments, it's unknown which resources belong to this one.
        is_only_deployment = len(inventory.deployments) == 1
        places = (
            product(inventory.environments, inventory.resources) if is_only_deployment else [None]
        )
        for agent, place in product(inventory.agents, places):
            yield find_config_paths(self.deployment, agent, place, self.files)


@dataclass(frozen=True)
class _Reader:
    """One agent of one target."""

    definitions: Sequence[_Definition]
    target: TargetState
    agent: AgentRollup

    @cached_property
    def config_paths(self) -> list[ConfigPaths]:
        """The paths in the target's config, for each revision that has the target."""
        name = self.agent.invocation.agent.name
        return [
            paths
            for definition in self.definitions
            for paths in definition.find_target_paths(self.target, name)
        ]

    def may_read(self, path: str) -> bool:
        """Return whether the config names the file. A guess never explains "No changes"."""
        if self.agent.has_changes is False:
            return any(paths.contains(path) for paths in self.config_paths)
        return any(paths.may_contain(path) for paths in self.config_paths)

    def uses(self, input_type: str | None) -> bool:
        """Return False if a helmfile that has failed only guesses that it reads such a file."""
        is_guess = self.agent.invocation.agent.type == "helmfile" and self.agent.has_changes is None
        return not (is_guess and input_type is InputType.KUSTOMIZE)


class CoverageCalculator:
    """Computes the coverage of changed files, given the finished plans.

    `all_inputs` has all deployments of the repository, including those without a plan.
    `inventory_paths` has the inventory's file or directory in each revision. The methods parse
    files of the repository, so a server calls them in its sandbox.
    """

    def __init__(
        self,
        plans: Sequence[PlanReport],
        all_inputs: Sequence[PlanInputs],
        files: ComparedFiles,
        inventory_paths: Sequence[str],
    ) -> None:
        self._files = files
        self._inventory_paths = [posixpath.normpath(path) for path in inventory_paths]
        definitions = {item.deployment.slug: _list_definitions(item, files) for item in all_inputs}
        self._readers = [
            _Reader(definitions[plan.deployment_slug], rollup.target, agent)
            for plan in plans
            for rollup in plan.targets
            for agent in rollup.agents
        ]
        skipped_slugs = definitions.keys() - {plan.deployment_slug for plan in plans}
        self._skipped = [item for slug in skipped_slugs for item in definitions[slug]]
        self._readers_by_path = defaultdict[str, list[_Reader]](list)
        self._untracked: list[_Reader] = []
        for reader in self._readers:
            changed_files = reader.agent.invocation.evidence.changed_files
            if changed_files is None and reader.agent.invocation.evidence.is_affected:
                self._untracked.append(reader)
            for path in changed_files or ():
                self._readers_by_path[path].append(reader)

    def compute(self, paths: Collection[str]) -> tuple[ChangedFile, ...]:
        """Return an entry for each changed path, sorted."""
        encrypted_texts = {}
        for path in paths:
            old_text, _ = self._files.read(path)
            if ciphertext := find_ciphertext(old_text):
                encrypted_texts[ciphertext] = old_text
        return tuple(self._compute_for_file(path, encrypted_texts) for path in sorted(paths))

    def _describe_hidden_change(self, path: str, encrypted_texts: Mapping[str, str]) -> str:
        """Return a note on a change that no object shows, or "".

        Args:
            encrypted_texts: The base's changed SOPS files by their ciphertext, to follow renames.
        """
        old_text, new_text = self._files.read(path)
        if not old_text:
            old_text = encrypted_texts.get(find_ciphertext(new_text) or "", "")

        note = describe_image_automation(path, self._files)
        return note or describe_recipient_change(old_text, new_text)

    def _compute_for_file(self, path: str, encrypted_texts: Mapping[str, str]) -> ChangedFile:
        input_type = classify_file(path, self._files)
        readers = [item for item in self._readers_by_path[path] if item.uses(input_type)]
        if opaque_type := classify_opaque_file(path, self._files, is_read=bool(readers)):
            return ChangedFile(
                path, Coverage.NOT_COVERED, note=str(opaque_type), may_have_objects=True
            )
        if not readers and self._is_configuration(path):
            return ChangedFile(path, Coverage.CONFIGURATION)
        if input_type:
            readers += (reader for reader in self._untracked if reader.may_read(path))
            # Advice on how to cover the file would be wrong if a crashed target reads it.
            readers = readers or [x for x in self._untracked if x.agent.invocation.has_crashed]
        charts = tuple(self._list_new_charts(path))
        if targets := _list_planned_targets(readers):
            is_only = _is_for_kubernetes(input_type) and not self._is_configuration(path)
            is_only = is_only and not changes_a_program(path, self._files)
            note = self._describe_hidden_change(path, encrypted_texts)
            return ChangedFile(
                path, Coverage.PLANNED, targets, note, charts, is_only_input=is_only and not note
            )
        if input_type is None:
            return ChangedFile(path, Coverage.NO_INPUT)
        if not readers and self._belongs_to_skipped_deployment(path, input_type):
            return ChangedFile(path, Coverage.OTHER_DEPLOYMENT)
        if readers:  # the policy's selector decides about such a target, which gets the verdict
            note = f"{input_type}; its target is turned off or not supported"
            return ChangedFile(path, Coverage.NOT_COVERED, note=note)
        has_objects = may_have_objects(input_type)
        return ChangedFile(
            path,
            Coverage.NOT_COVERED,
            note=f"{input_type}; nothing that Foretell knows reads it: review it yourself",
            is_unread=True,
            input_type=str(input_type),
            may_have_objects=has_objects,
        )

    def _is_configuration(self, path: str) -> bool:
        """Return whether a file is a rule, or an inventory file.

        An inventory's directory may also have charts, so only files without a tool around them
        count.
        """
        if path.endswith(".rego") or path in self._inventory_paths:
            return True
        is_in_directory = any(
            root == "." or path.startswith(f"{root}/") for root in self._inventory_paths
        )
        return is_in_directory and classify_file(path, self._files) in (
            InputType.YAML,
            InputType.VALUES,
        )

    def _belongs_to_skipped_deployment(self, path: str, input_type: str) -> bool:
        """Return whether a deployment without a plan may read the file."""
        if not self._skipped or any(reader.may_read(path) for reader in self._readers):
            return False
        # Only a plan could tell what a Kubernetes deployment refers to.
        return input_type in FOLLOWED_TYPES or any(
            paths.may_contain(path) for paths in self._skipped_paths
        )

    @cached_property
    def _skipped_paths(self) -> list[ConfigPaths]:
        return [paths for item in self._skipped for paths in item.find_possible_paths()]

    def _list_new_charts(self, path: str) -> Iterator[str]:
        if posixpath.basename(path) in _FILES_WITH_CHARTS:
            with suppress(InvalidRequest):  # the plan reports an invalid file
                sides = [load_documents(text, source=path) for text in self._files.read(path)]
                for before, after in zip(*sides, strict=False):
                    values = LocatedValue(before.value), LocatedValue(after.value)
                    yield from list_new_dependencies(find_field_changes(*values))


def _list_definitions(inputs: PlanInputs, files: ComparedFiles) -> list[_Definition]:
    return [
        _Definition(deployment, inventory, files)
        for config in (inputs, *inputs.base_configs)
        for inventory in filter(None, (config.inventory, config.base))
        for deployment in inventory.deployments
        if deployment.slug == inputs.deployment.slug
    ]


def _is_for_kubernetes(input_type: str | None) -> bool:
    """Return False if a file is written for another tool. A chart can link to any file."""
    return input_type not in (None, *_OTHER_TOOLS)


def _list_planned_targets(readers: Sequence[_Reader]) -> tuple[TargetId, ...]:
    planned = (reader for reader in readers if reader.agent.status is not Status.UNSUPPORTED)
    return tuple(dict.fromkeys(reader.target.id for reader in planned))
