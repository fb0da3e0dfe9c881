"""Load an inventory from files, directories or strings."""

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Self

from pydantic import ValidationError

from foretell.errors import InvalidRequest, Problem
from foretell.inventory.load.agent_checks import (
    AgentConfigs,
    InstalledAgents,
    add_line_numbers,
    check_configs,
    collect_configs,
)
from foretell.inventory.load.build import (
    ParsedInventory,
    SourceFile,
    build_inventory,
    parse_source_file,
)
from foretell.inventory.load.check import (
    TargetsBySlug,
    find_problems,
    find_targets,
    find_warnings,
)
from foretell.inventory.load.rule_files import FilesInMemory, FilesOnDisk, RuleFiles, read_text
from foretell.inventory.load.schema import (
    OLD_DIRECTORY_VARIABLE,
    OLD_STACK_PATHS_KEY,
    DiscoveryModel,
    InventoryModel,
)
from foretell.inventory.validation import FieldError, describe_field_errors, find_key_parents
from foretell.model.approvers import ApproverRule
from foretell.model.inventory import COMPARE_ALL, CompareSettings, Guesses, Inventory
from foretell.system.isolation.sandbox import Isolation, reject_expensive_input
from foretell.text.nested import find_strings, get_map

DEFAULT_WORKSPACE = "default"
_EXTENSIONS = (".yaml", ".yml")
_AGENT_KEYS = frozenset(
    {
        *("apiVersions", "backendConfig", "images", "kubeVersion", "namespace", "releaseName"),
        *("substitute", "valuesFiles", "varFiles"),
    }
)
"""The keys of agents' configs that people tend to write elsewhere."""
_MAX_PROBLEMS = 1_000
_OLD_VARIABLE = re.compile(rf"(?<![\w./]){OLD_DIRECTORY_VARIABLE}\.(?:name|path)\b")


@dataclass(frozen=True, slots=True)
class PackedDiscovery:
    """The `discovery` settings in a form that can leave the sandbox, unlike a pydantic model."""

    _fields: Mapping[str, object] = field(default_factory=dict)

    @classmethod
    def pack(cls, settings: DiscoveryModel) -> Self:
        """Pack the settings, and preserve which of them were set explicitly."""
        return cls(settings.model_dump(by_alias=True, exclude_unset=True))

    def unpack(self) -> DiscoveryModel:
        """Return the typed settings. Each call validates them again."""
        return DiscoveryModel.model_validate(self._fields)

    def without_overrides(self) -> Self:
        """Return the settings without `overrides`, which configure the discovered deployments."""
        fields = self.unpack().model_dump(
            mode="json", by_alias=True, exclude={"overrides"}, exclude_unset=True
        )
        return type(self)(fields)


@dataclass(frozen=True, slots=True)
class LoadedInventory:
    """An inventory with its workspace and the results of its checks.

    `workspace` is a slug. `jq_expressions` has the jq expressions of the ignore rules with their
    locations. They aren't checked yet: pass them to `check_jq`. If the inventory was loaded
    without `agents`, `targets` is empty, and `warnings` only lists deprecated keys.

    Unless the inventory `lists_deployments`, they're discovered with the settings in `discovery`,
    and compared as `compare` says. The defaults describe a repository without an inventory.
    """

    workspace: str = DEFAULT_WORKSPACE
    inventory: Inventory = field(default_factory=Inventory)
    warnings: tuple[Problem, ...] = ()
    jq_expressions: tuple[tuple[str, Problem], ...] = ()
    targets: TargetsBySlug = field(default_factory=dict)
    lists_deployments: bool = False
    packed_discovery: PackedDiscovery = field(default_factory=PackedDiscovery)
    has_discovery_key: bool = False
    compare: CompareSettings = COMPARE_ALL
    environment_order: tuple[str, ...] = ()
    """The names of the listed environments, as they're written. `inventory` has them sorted."""
    approvers: tuple[ApproverRule, ...] = ()

    @property
    def discovery(self) -> DiscoveryModel:
        """The settings for discovery."""
        return self.packed_discovery.unpack()


@dataclass(frozen=True, slots=True)
class DiscoveredItems:
    """The deployments, environments, resources and job agents that discovery has generated.

    Attributes:
        content: The items, in the format of an inventory file.
        guesses: The guesses about each resource, by identifier.
    """

    content: Mapping[str, Any]
    guesses: Mapping[str, Guesses]


def add_items(loaded: LoadedInventory, items: DiscoveredItems) -> LoadedInventory:
    """Return `loaded` with the discovered items. Their selectors and templates aren't checked."""
    parsed = ParsedInventory(loaded.compare)
    model = InventoryModel.model_validate(items.content)
    parsed.add(SourceFile("discovery", items.content, ""), model)
    inventory = build_inventory(loaded.workspace, parsed, FilesInMemory({}))

    resources = tuple(
        replace(resource, guesses=items.guesses[resource.identifier])
        for resource in inventory.resources
    )
    inventory = replace(inventory, resources=resources, policies=loaded.inventory.policies)
    return replace(loaded, inventory=inventory)


def load_inventory(
    paths: Sequence[Path], *, agents: InstalledAgents | None = None
) -> LoadedInventory:
    """Load YAML files and directories as one inventory.

    Subdirectories are included, hidden ones aren't. With `agents`, the configs of job agents are
    checked too. Raises InvalidRequest; its `problems` give the file and line of each error.
    """
    contents = {str(file): read_text(file) for file in find_inventory_files(paths)}
    roots = [path if path.is_dir() else path.parent for path in paths]
    return parse_inventory(contents, agents=agents, rule_files=FilesOnDisk(roots))


def find_inventory_files(paths: Sequence[Path]) -> list[Path]:
    """Return the files that `load_inventory` reads. Raises InvalidRequest if there are none."""
    return list(dict.fromkeys(file for path in paths for file in _find_yaml_files(path)))


def has_inventory(directory: Path) -> bool:
    """Return whether the directory contains a file that `load_inventory` would read."""
    return any(_walk_inventory_directory(directory))


def parse_inventory(
    files: Mapping[str, str],
    *,
    agents: InstalledAgents | None = None,
    rule_files: RuleFiles | None = None,
) -> LoadedInventory:
    """Parse an inventory from a mapping of file names to their contents.

    Without `rule_files`, the files of rules must be among `files`.
    """
    loaded, parsed = _parse_files(files, rule_files)
    if agents is None:
        return loaded
    loaded, configs = _add_targets(loaded, parsed)
    errors, warnings = check_configs(configs, agents)
    _raise_for_problems(add_line_numbers(errors, files))
    return replace(loaded, warnings=(*add_line_numbers(warnings, files), *loaded.warnings))


async def parse_untrusted_inventory(
    files: Mapping[str, str], agents: InstalledAgents, isolation: Isolation
) -> LoadedInventory:
    """Parse an inventory like `parse_inventory`, but leave `targets` empty.

    YAML, templates and selectors are read in `isolation`. Raises InvalidRequest if the inventory is
    invalid, or if reading it exceeds a limit.
    """
    with reject_expensive_input("reading the inventory"):
        loaded, configs = await isolation.run(_parse_without_agents, files)
        errors, warnings = await asyncio.to_thread(check_configs, configs, agents)
        if errors:
            _raise_for_problems(await isolation.run(add_line_numbers, errors, files))
        located_warnings = (
            await isolation.run(add_line_numbers, warnings, files) if warnings else []
        )
    return replace(loaded, warnings=(*located_warnings, *loaded.warnings))


def _parse_without_agents(files: Mapping[str, str]) -> tuple[LoadedInventory, AgentConfigs]:
    """Return the inventory without targets, and the configs that agents still have to check."""
    loaded, configs = _add_targets(*_parse_files(files))
    # There can be too many targets to send from this child process to the parent.
    return replace(loaded, targets={}), configs


def _parse_files(
    files: Mapping[str, str], rule_files: RuleFiles | None = None
) -> tuple[LoadedInventory, ParsedInventory]:
    # Without `rule_files`, the rules are among `files`, and only the extension tells them apart.
    names = [name for name in files if rule_files is not None or name.endswith(_EXTENSIONS)]
    rule_files = rule_files or FilesInMemory(files)
    sources = [parse_source_file(name, files[name], default={}) for name in names]

    parsed, workspace = _validate_schema(sources)
    _raise_for_problems(find_problems(parsed, rule_files))
    inventory = build_inventory(workspace, parsed, rule_files)
    jq_expressions = tuple(_list_jq_expressions(parsed))
    loaded = LoadedInventory(
        workspace,
        inventory,
        warnings=tuple(_find_old_keys(sources)),
        jq_expressions=jq_expressions,
        lists_deployments=parsed.lists_deployments,
        packed_discovery=next(
            (PackedDiscovery.pack(model) for *_, model in parsed.discovery), PackedDiscovery()
        ),
        has_discovery_key=bool(parsed.discovery),
        compare=parsed.compare,
        environment_order=tuple(model.name for *_, model in parsed.environments),
        approvers=tuple(sorted(rule for *_, rule in parsed.approvers)),
    )
    return loaded, parsed


def _find_old_keys(sources: Sequence[SourceFile]) -> Iterator[Problem]:
    for source in sources:
        if OLD_STACK_PATHS_KEY in get_map(source.value, "discovery", "stacks"):
            path = "discovery", "stacks", OLD_STACK_PATHS_KEY
            yield source.make_problem(path, "this key is deprecated: use `discovery.stacks.paths`")

        if any(map(_OLD_VARIABLE.search, find_strings(get_map(source.value, "discovery")))):
            message = f"the variable `{OLD_DIRECTORY_VARIABLE}` is deprecated: use `directory`"
            yield source.make_problem(("discovery",), message)


def _add_targets(
    loaded: LoadedInventory, parsed: ParsedInventory
) -> tuple[LoadedInventory, AgentConfigs]:
    """Return `loaded` with targets and warnings, and the configs that agents have to check."""
    targets, selector_errors = find_targets(loaded.inventory)
    warnings = tuple(find_warnings(parsed, loaded.inventory, targets, selector_errors))
    configs = collect_configs(parsed, loaded.inventory, targets)
    return replace(loaded, warnings=(*loaded.warnings, *warnings), targets=targets), configs


def _list_jq_expressions(parsed: ParsedInventory) -> Iterator[tuple[str, Problem]]:
    """Yield each jq expression with its location, which is a Problem without a message."""
    for source, item_path, model in parsed.list_ignore_entries():
        for i, expression in enumerate(model.jq):
            yield expression, source.make_problem((*item_path, "jq", i), "")


def _raise_for_problems(problems: Sequence[Problem]) -> None:
    if problems:
        count = "a problem" if len(problems) == 1 else f"{len(problems)} problems"
        raise InvalidRequest(f"the inventory has {count}", problems[:_MAX_PROBLEMS])


def _validate_schema(sources: Sequence[SourceFile]) -> tuple[ParsedInventory, str]:
    """Return the items of all files, and the slug of their workspace."""
    parsed, problems = ParsedInventory(), []
    file_by_workspace: dict[str, str] = {}
    for source in sources:
        try:
            model = InventoryModel.model_validate(source.value)
        except ValidationError as error:
            errors = describe_field_errors(error, InventoryModel)
            if len(sources) > 1 and _has_only_unknown_keys(source, errors):
                message = (
                    "not an inventory file, but Foretell reads every YAML file in the directory. "
                    "Pass only inventory files, or move this file"
                )
                problems.append(source.make_problem((), message))
            else:
                problems += [source.make_problem(error.path, _advise(error)) for error in errors]
            continue
        parsed.add(source, model)
        if model.workspace is not None:
            file_by_workspace.setdefault(model.workspace, source.name)
            first_workspace, first_file = next(iter(file_by_workspace.items()))
            if model.workspace != first_workspace:
                message = (
                    f"{model.workspace!r} differs from {first_workspace!r} in {first_file}; "
                    "an inventory has one workspace"
                )
                problems.append(source.make_problem(("workspace",), message))
    _raise_for_problems(problems)
    return parsed, next(iter(file_by_workspace), DEFAULT_WORKSPACE)


def _advise(error: FieldError) -> str:
    """Return the error's message, or where its key belongs if only one place has such a key."""
    key = str(error.path[-1]) if error.is_unknown_key else ""
    if error.path == ("discovery", "workspaces"):
        return (
            "unknown key; list the workspaces under `discovery.stacks`, as in "
            '`{workspace: "{{ environment.name }}", paths: {db: [staging, prod]}}`'
        )
    if error.path == ("discovery", "sharedValues"):
        return (
            "unknown key; list the chart's values files under `discovery.apps`, as in "
            "`{paths: {charts/web: [{name: prod, valuesFiles: [base.yaml, prod.yaml]}]}}`"
        )
    match list(find_key_parents(InventoryModel, key)):
        case [""]:
            return "unknown key here; it belongs at the top of the file"
        case [place]:
            return f"unknown key here; it belongs under `{place}`"
        case [] if key in _AGENT_KEYS:
            return (
                "unknown key here; it belongs in the `config` of a job agent, or under "
                "`discovery.overrides.DEPLOYMENT.jobAgentConfig`"
            )
        case _:
            return error.message


def _has_only_unknown_keys(source: SourceFile, errors: Sequence[FieldError]) -> bool:
    """Return whether all top-level keys are unknown, and none looks like a typo."""
    unknown = {
        error.path[0]
        for error in errors
        if error.is_unknown_key and len(error.path) == 1 and "did you mean" not in error.message
    }
    return bool(unknown) and unknown == set(source.value)


def _find_yaml_files(path: Path) -> list[Path]:
    if path.is_file():
        return [path]
    if not path.is_dir():
        raise InvalidRequest(
            f"{path} not found: expected the YAML file or directory of an inventory"
        )
    files = sorted(_walk_inventory_directory(path))
    if not files:
        raise InvalidRequest(f"the directory {path} contains no .yaml or .yml file of an inventory")
    return files


def _walk_inventory_directory(directory: Path) -> Iterator[Path]:
    for file in directory.rglob("*"):
        if file.suffix in _EXTENSIONS and file.is_file() and not _is_excluded(file, directory):
            yield file


def _is_excluded(file: Path, root: Path) -> bool:
    """Return whether the file is hidden, belongs to a chart, or is a rule's test input.

    A test input is named after a rule in the same directory: `limits.denied.yaml` for
    `limits.rego`.
    """
    directories = [directory for directory in file.parents if directory.is_relative_to(root)]
    return (
        any(part.startswith(".") for part in file.relative_to(root).parts)
        or any((directory / "Chart.yaml").exists() for directory in directories)
        or (file.parent / f"{file.name.partition('.')[0]}.rego").exists()
    )
