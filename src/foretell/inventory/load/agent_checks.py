"""Let the installed agents check their configs in an inventory.

These checks are separate from parsing, because a server parses the YAML in a child process that has
no agents.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from foretell.errors import Problem
from foretell.inventory.load.build import KeyPath, ParsedInventory, SourceFile, get_slug
from foretell.inventory.load.check import TargetsBySlug
from foretell.inventory.validation import FieldError, suggest
from foretell.model.config_merge import merge_config
from foretell.model.inventory import TYPES_WITHOUT_PLAN, AgentSpec, Inventory
from foretell.model.plan import JsonObject


class InstalledAgent(Protocol):
    """The part of `foretell.engine.agent.interface.Agent` that an inventory is checked against."""

    request_keys: frozenset[str]
    optional_request_keys: frozenset[str]


class InstalledAgents(Protocol):
    """The engine's registry of agents. The engine builds on the inventory, not the reverse."""

    def find(self, type: str) -> InstalledAgent | None: ...

    def list_types(self) -> Sequence[str]: ...


@runtime_checkable
class SupportsConfigCheck(Protocol):
    """An agent that can check its config before a plan.

    The config isn't rendered yet, so any value may be a template or a secret reference. With
    `partial`, missing keys are allowed, because the job agent's config and the deployment's config
    are merged later.
    """

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]: ...


@dataclass(frozen=True, slots=True)
class ConfigProblem:
    """A problem whose line number hasn't been looked up yet."""

    file: str
    path: KeyPath
    message: str


@dataclass(frozen=True, slots=True)
class AgentConfigs:
    """The configs that agents have to check, with their locations.

    Each item of `job_agents` is (file name, path in the file, job agent). Each item of
    `deployments` is (file name, path in the file, `jobAgentConfig`, selected job agents).
    """

    job_agents: Sequence[tuple[str, KeyPath, AgentSpec]]
    deployments: Sequence[tuple[str, KeyPath, JsonObject, Sequence[AgentSpec]]]


def collect_configs(
    parsed: ParsedInventory, inventory: Inventory, targets_by_slug: TargetsBySlug
) -> AgentConfigs:
    """Return the configs for the agents to check, in the order of the files."""
    specs = {spec.name: spec for spec in inventory.agents}
    return AgentConfigs(
        [(source.name, path, specs[model.name]) for source, path, model in parsed.agents],
        [
            (source.name, (*path, "jobAgentConfig"), model.job_agent_config, selection.agents)
            for source, path, model in parsed.deployments
            if (selection := targets_by_slug.get(get_slug(model)))
        ],
    )


def check_configs(
    configs: AgentConfigs, agents: InstalledAgents
) -> tuple[list[ConfigProblem], list[ConfigProblem]]:
    """Return the errors and the warnings. If there are errors, there are no warnings."""
    errors = list(_find_errors(configs, agents))
    warnings = [] if errors else list(_find_warnings(configs, agents))
    return errors, warnings


def add_line_numbers(problems: Sequence[ConfigProblem], files: Mapping[str, str]) -> list[Problem]:
    """Return the problems with line numbers. `files` maps file names to their contents."""
    sources = {name: SourceFile(name, None, text) for name, text in files.items()}
    return [sources[item.file].make_problem(item.path, item.message) for item in problems]


def _find_errors(configs: AgentConfigs, agents: InstalledAgents) -> Iterator[ConfigProblem]:
    for file, path, spec in configs.job_agents:
        agent = agents.find(spec.type)
        if agent is not None:
            yield from _find_config_errors(agent, spec.config, file, (*path, "config"))
            yield from _find_request_key_errors(agent, spec, file, (*path, "requestKeys"))
        elif spec.type not in TYPES_WITHOUT_PLAN:
            suggestion = suggest(spec.type, agents.list_types())
            message = f"no agent of type {spec.type!r} is installed; {suggestion}"
            yield ConfigProblem(file, (*path, "type"), message)
    for file, path, config, specs in configs.deployments:
        for type_name in sorted({spec.type for spec in specs}):
            yield from _find_config_errors(agents.find(type_name), config, file, path)


def _find_config_errors(
    agent: InstalledAgent | None, config: JsonObject, file: str, path: KeyPath
) -> Iterator[ConfigProblem]:
    if isinstance(agent, SupportsConfigCheck):
        for error in agent.find_config_errors(config, partial=True):
            yield ConfigProblem(file, (*path, *error.path), error.message)


def _find_request_key_errors(
    agent: InstalledAgent, spec: AgentSpec, file: str, path: KeyPath
) -> Iterator[ConfigProblem]:
    """Yield a problem for each entry of `requestKeys` that the agent never lets requests set."""
    allowed_keys = agent.request_keys | agent.optional_request_keys
    choices = f"allowed keys: {', '.join(sorted(allowed_keys))}" if allowed_keys else "remove it"
    for index, key in enumerate(spec.request_keys or ()):
        if key not in allowed_keys:
            message = (
                f"a request can't set {key!r} of the {spec.type} agent, because URLs, paths "
                f"and credentials come only from the inventory; {choices}"
            )
            yield ConfigProblem(file, (*path, index), message)


def _find_warnings(configs: AgentConfigs, agents: InstalledAgents) -> Iterator[ConfigProblem]:
    """Yield a warning for each job agent that can't plan, and each error in a merged config."""
    for file, path, spec in configs.job_agents:
        if agents.find(spec.type) is None:
            message = f"{spec.type} agents can't plan: their targets are unsupported"
            yield ConfigProblem(file, (*path, "type"), message)
    for file, path, config, specs in configs.deployments:
        for spec in specs:
            if not isinstance(agent := agents.find(spec.type), SupportsConfigCheck):
                continue
            for error in agent.find_config_errors(merge_config(spec.config, config), partial=False):
                message = f"with job agent {spec.name!r}: {error.field}: {error.message}"
                yield ConfigProblem(file, path, message)
