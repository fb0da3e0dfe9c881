"""The validated items of all files of an inventory, with the location of each one."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from foretell.errors import Problem
from foretell.inventory.load.schema import (
    AgentModel,
    DeploymentModel,
    DiscoveryModel,
    EnvironmentModel,
    IgnoreModel,
    InventoryModel,
    PlanSettingsModel,
    PolicyModel,
    ResourceModel,
    VariableModel,
)
from foretell.inventory.load.source_file import KeyPath, SourceFile
from foretell.model.finding import Severity
from foretell.model.inputs.approvers import ApproverRule
from foretell.model.inputs.destroy import DestroyEntry
from foretell.model.inputs.inventory import COMPARE_ALL, CompareSettings
from foretell.model.plan import JsonObject

_MAX_SLUG_LENGTH = 63


@dataclass(slots=True)
class Located[T]:
    """A validated value with its file, and its path in that file, such as `("resources", 0)`."""

    source: SourceFile
    path: KeyPath
    model: T

    def make_problem(self, message: str, *subpath: str | int) -> Problem:
        """Return a Problem that points to this value, or to the field at `subpath` below it."""
        return self.source.make_problem((*self.path, *subpath), message)

    def locate[Child](self, child: Child, *subpath: str | int) -> Located[Child]:
        """Return `child`, which is at `subpath` below this value, with its location."""
        return Located(self.source, (*self.path, *subpath), child)

    def locate_each[Child](self, children: Iterable[Child], *subpath: str) -> list[Located[Child]]:
        """Return the entries of the list at `subpath` below this value, with their locations."""
        return [self.locate(child, *subpath, index) for index, child in enumerate(children)]


def get_slug(model: DeploymentModel) -> str:
    """Return the deployment's slug, which is derived from its name by default."""
    if model.slug:
        return model.slug

    hyphenated = re.sub(r"[^a-z0-9]+", "-", model.name.lower()).strip("-")
    return hyphenated[:_MAX_SLUG_LENGTH].rstrip("-")


class ParsedInventory:
    """The items of all files, in the order of the files. Duplicates aren't removed.

    Attributes:
        compare: The ignore rules, masks and check severities of all files, merged. They apply to
            all deployments.
        discovery: The `discovery` key of each file that has one. Only one is valid.
        lists_deployments: Whether a file has the key `deployments`, even if the list is empty.
    """

    def __init__(self, compare: CompareSettings = COMPARE_ALL) -> None:
        self.compare = compare
        self.agents: list[Located[AgentModel]] = []
        self.deployments: list[Located[DeploymentModel]] = []
        self.environments: list[Located[EnvironmentModel]] = []
        self.policies: list[Located[PolicyModel]] = []
        self.resources: list[Located[ResourceModel]] = []
        self.ignore: list[Located[IgnoreModel]] = []
        self.discovery: list[Located[DiscoveryModel]] = []
        self.approvers: list[Located[ApproverRule]] = []
        self.destroy: list[DestroyEntry] = []
        self.lists_deployments = False

    def add(self, source: SourceFile, model: InventoryModel) -> None:
        """Add the items of a file."""
        file = Located(source, (), model)
        self.agents += file.locate_each(model.job_agents, "jobAgents")
        self.deployments += file.locate_each(model.deployments, "deployments")
        self.environments += file.locate_each(model.environments, "environments")
        self.policies += file.locate_each(model.policies, "policies")
        self.resources += file.locate_each(model.resources, "resources")
        self.ignore += file.locate_each(model.ignore, "ignore")
        for environment, approvers in model.approvers.items():
            rule = approvers.to_rule(environment)
            self.approvers.append(file.locate(rule, "approvers", environment))
        self.destroy += (entry.to_model() for entry in model.destroy)

        self.compare = self.merge_compare_settings(model)
        if "deployments" in model.model_fields_set:
            self.lists_deployments = True
        if "discovery" in model.model_fields_set:
            self.discovery.append(file.locate(model.discovery or DiscoveryModel(), "discovery"))

    def list_ignore_entries(self) -> Iterator[Located[IgnoreModel]]:
        """Yield the ignore entries of the whole inventory, then those of each deployment."""
        yield from self.ignore
        for deployment in self.deployments:
            yield from deployment.locate_each(deployment.model.plan.ignore, "plan", "ignore")
        for discovery in self.discovery:
            for slug, override in discovery.model.overrides.items():
                subpath = ("overrides", slug, "plan", "ignore")
                yield from discovery.locate_each(override.plan.ignore, *subpath)

    def list_configs(self) -> Iterator[tuple[Located[JsonObject], Sequence[VariableModel]]]:
        """Yield each agent config, and the variables that its templates can use."""
        # Any deployment may select a job agent, so its config can use the variables of all of them.
        all_variables = [
            variable for entry in self.deployments for variable in entry.model.variables
        ]
        for agent in self.agents:
            yield agent.locate(agent.model.config, "config"), all_variables
        for deployment in self.deployments:
            model = deployment.model
            yield deployment.locate(model.job_agent_config, "jobAgentConfig"), model.variables

    def merge_compare_settings(self, model: PlanSettingsModel | InventoryModel) -> CompareSettings:
        """Merge the inventory's comparison settings with those of a deployment or another file."""
        compare = self.compare
        severities = {
            name: None if text == "off" else Severity(text) for name, text in model.checks.items()
        }
        return CompareSettings(
            ignore=(*compare.ignore, *(entry.to_model() for entry in model.ignore)),
            mask_names=tuple(dict.fromkeys((*compare.mask_names, *model.mask_names))),
            show_names=tuple(dict.fromkeys((*compare.show_names, *model.show_names))),
            checks=tuple((dict(compare.checks) | severities).items()),
        )
