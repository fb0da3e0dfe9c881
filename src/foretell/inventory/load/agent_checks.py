"""Let the installed agents check their configs in an inventory.

A *job agent* is an entry of the inventory that names an agent's `type` and gives it a `config`.

A server parses the YAML in a child process that has no agents, so the check has three steps:

1. `collect_configs`, in the child, extracts the configs as plain data.
2. `check_configs`, in the server, passes them to the agents.
3. `add_line_numbers` runs in a child again, because it parses the untrusted YAML once more.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol, runtime_checkable

from foretell.errors import Problem
from foretell.frozen import Frozen
from foretell.inventory.load.check import TargetsBySlug
from foretell.inventory.load.parsed import ParsedInventory, get_slug
from foretell.inventory.load.source_file import KeyPath, SourceFile
from foretell.inventory.validation import FieldError, suggest
from foretell.model.inputs.config_merge import merge_config
from foretell.model.inputs.inventory import TYPES_WITHOUT_PLAN, AgentSpec, Inventory
from foretell.model.plan import JsonObject


class InstalledAgent(Protocol):
    """The part of `foretell.engine.agent.interface.Agent` that an inventory is checked against."""

    request_keys: frozenset[str]
    optional_request_keys: frozenset[str]


class InstalledAgents(Protocol):
    """The engine's registry of agents. The engine builds on the inventory, not the reverse."""

    def find(self, type: str) -> InstalledAgent | None: ...

    def list_types(self) -> Sequence[str]: ...

    def list_problems(self) -> Mapping[str, str]: ...


def describe_load_error(type: str, agents: InstalledAgents) -> str | None:
    """Return why an installed agent is unavailable, or None if it isn't installed."""
    for entry_point, error in agents.list_problems().items():
        if entry_point.startswith(f"{type} = "):
            return (
                f"the agent of type {type!r} is installed, but fails to load. Reinstall its "
                f"package with all dependencies. The error is: {error}"
            )
    return None


@runtime_checkable
class SupportsConfigCheck(Protocol):
    """An agent that can check its config before a plan.

    The config isn't rendered yet, so any value may be a template or a secret reference. With
    `partial`, missing keys are allowed, because the job agent's config and the deployment's config
    are merged later.
    """

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]: ...


class ConfigProblem(Frozen):
    """A problem whose line number hasn't been looked up yet."""

    file: str
    path: KeyPath
    message: str


class _JobAgent(Frozen):
    """A job agent, with its file and its path in that file."""

    file: str
    path: KeyPath
    spec: AgentSpec


class _DeploymentConfig(Frozen):
    """A deployment's `jobAgentConfig`, with its location and the job agents that it applies to."""

    file: str
    path: KeyPath
    config: JsonObject
    selected_agents: Sequence[AgentSpec]


class AgentConfigs(Frozen):
    """The configs that agents have to check."""

    job_agents: Sequence[_JobAgent]
    deployments: Sequence[_DeploymentConfig]


def collect_configs(
    parsed: ParsedInventory, inventory: Inventory, targets_by_slug: TargetsBySlug
) -> AgentConfigs:
    """Return the configs for the agents to check, in the order of the files."""
    specs = {spec.name: spec for spec in inventory.agents}
    job_agents = [
        _JobAgent(entry.source.name, entry.path, specs[entry.model.name]) for entry in parsed.agents
    ]

    deployments = []
    for entry in parsed.deployments:
        selection = targets_by_slug.get(get_slug(entry.model))
        if selection is None:  # its selectors fail, so its agents are unknown
            continue
        deployments.append(
            _DeploymentConfig(
                file=entry.source.name,
                path=(*entry.path, "jobAgentConfig"),
                config=entry.model.job_agent_config,
                selected_agents=selection.agents,
            )
        )

    return AgentConfigs(job_agents, deployments)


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
    return [
        sources[problem.file].make_problem(problem.path, problem.message) for problem in problems
    ]


def _find_errors(configs: AgentConfigs, agents: InstalledAgents) -> Iterator[ConfigProblem]:
    """Yield the errors in each config on its own, where required keys may still be missing."""
    for job_agent in configs.job_agents:
        yield from _find_job_agent_errors(job_agent, agents)

    for deployment in configs.deployments:
        for type_name in sorted({spec.type for spec in deployment.selected_agents}):
            agent = agents.find(type_name)
            yield from _find_config_errors(
                agent, deployment.config, deployment.file, deployment.path
            )


def _find_job_agent_errors(
    job_agent: _JobAgent, agents: InstalledAgents
) -> Iterator[ConfigProblem]:
    spec = job_agent.spec
    agent = agents.find(spec.type)
    if agent is not None:
        config_path = (*job_agent.path, "config")
        yield from _find_config_errors(agent, spec.config, job_agent.file, config_path)
        yield from _find_request_key_errors(agent, job_agent)
    elif spec.type not in TYPES_WITHOUT_PLAN:
        suggestion = suggest(spec.type, agents.list_types())
        not_installed = f"no agent of type {spec.type!r} is installed; {suggestion}"
        message = describe_load_error(spec.type, agents) or not_installed
        yield ConfigProblem(job_agent.file, (*job_agent.path, "type"), message)


def _find_config_errors(
    agent: InstalledAgent | None, config: JsonObject, file: str, path: KeyPath
) -> Iterator[ConfigProblem]:
    if isinstance(agent, SupportsConfigCheck):
        for error in agent.find_config_errors(config, partial=True):
            yield ConfigProblem(file, (*path, *error.path), error.message)


def _find_request_key_errors(
    agent: InstalledAgent, job_agent: _JobAgent
) -> Iterator[ConfigProblem]:
    """Yield a problem for each entry of `requestKeys` that the agent never lets requests set."""
    spec = job_agent.spec
    allowed_keys = agent.request_keys | agent.optional_request_keys
    choices = f"allowed keys: {', '.join(sorted(allowed_keys))}" if allowed_keys else "remove it"

    for index, key in enumerate(spec.request_keys or ()):
        if key not in allowed_keys:
            message = (
                f"a request can't set {key!r} of the {spec.type} agent, because URLs, paths "
                f"and credentials come only from the inventory; {choices}"
            )
            yield ConfigProblem(job_agent.file, (*job_agent.path, "requestKeys", index), message)


def _find_warnings(configs: AgentConfigs, agents: InstalledAgents) -> Iterator[ConfigProblem]:
    """Yield a warning for each job agent that can't plan, and each error in a merged config."""
    for job_agent in configs.job_agents:
        if agents.find(job_agent.spec.type) is None:
            message = f"{job_agent.spec.type} agents can't plan: their targets are unsupported"
            yield ConfigProblem(job_agent.file, (*job_agent.path, "type"), message)

    for deployment in configs.deployments:
        for spec in deployment.selected_agents:
            agent = agents.find(spec.type)
            if not isinstance(agent, SupportsConfigCheck):
                continue

            merged = merge_config(spec.config, deployment.config)
            for error in agent.find_config_errors(merged, partial=False):
                message = f"with job agent {spec.name!r}: {error.field}: {error.message}"
                yield ConfigProblem(deployment.file, deployment.path, message)
