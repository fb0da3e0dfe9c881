"""Load an inventory from files, directories or strings.

`load_inventory` reads from disk, and `parse_inventory` from strings. Both run in this process,
without limits. YAML, selectors and templates can need any amount of time and memory, so a server
uses `parse_untrusted_inventory`, which does that work in a sandbox.

An inventory either lists its deployments, or leaves them to *discovery*, which finds them in the
repository (see `with_discovered_items`). The package's docstring lists the loading steps.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from msgspec import field

from foretell.errors import InvalidRequest, Problem
from foretell.frozen import Frozen, replace
from foretell.inventory.load.agent_checks import (
    AgentConfigs,
    InstalledAgents,
    add_line_numbers,
    check_configs,
    collect_configs,
)
from foretell.inventory.load.build import build_inventory
from foretell.inventory.load.check import TargetsBySlug, find_targets, find_warnings
from foretell.inventory.load.errors import find_problems
from foretell.inventory.load.files import YAML_EXTENSIONS, find_inventory_files, read_any_file
from foretell.inventory.load.parsed import ParsedInventory
from foretell.inventory.load.rule_files import FilesInMemory, FilesOnDisk, RuleFiles
from foretell.inventory.load.schema import DiscoveryModel, InventoryModel
from foretell.inventory.load.schema_errors import validate_files
from foretell.inventory.load.source_file import SourceFile, parse_source_file
from foretell.model.inputs.approvers import ApproverRule
from foretell.model.inputs.destroy import DestroyEntry
from foretell.model.inputs.inventory import COMPARE_ALL, CompareSettings, Guesses, Inventory
from foretell.system.isolation.sandbox import Isolation, reject_expensive_input

DEFAULT_WORKSPACE = "default"
_MAX_PROBLEMS = 1_000


class PackedDiscovery(Frozen):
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


class LoadedInventory(Frozen):
    """An inventory with its workspace and the results of its checks.

    The defaults describe a repository without an inventory.

    Attributes:
        workspace: The slug of the workspace on a server.
        warnings: Only filled by `load_inventory` and `parse_inventory` with `agents`.
        jq_expressions: The jq expressions of the ignore rules, each with its location as a Problem
            without a message. They aren't checked yet: pass them to `check_jq`.
        targets: Only filled by `load_inventory` and `parse_inventory` with `agents`.
        lists_deployments: Whether a file has the key `deployments`. If not, they are discovered.
        has_discovery_key: Whether a file has the key `discovery`, even without settings.
        compare: The ignore rules, masks and check severities for all deployments.
        environment_order: The names of the environments as listed. `inventory` has them sorted.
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
    approvers: tuple[ApproverRule, ...] = ()
    destroy: tuple[DestroyEntry, ...] = ()

    @property
    def discovery(self) -> DiscoveryModel:
        """The settings for discovery."""
        return self.packed_discovery.unpack()


class DiscoveredItems(Frozen):
    """The deployments, environments, resources and job agents that discovery has generated.

    Attributes:
        content: The items, in the format of an inventory file.
        guesses: The guesses about each resource, by identifier.
    """

    content: Mapping[str, Any]
    guesses: Mapping[str, Guesses]


def load_inventory(
    paths: Sequence[Path], *, agents: InstalledAgents | None = None
) -> LoadedInventory:
    """Load YAML files and directories as one inventory.

    Subdirectories are included, hidden ones aren't. With `agents`, the configs of job agents are
    checked too. Raises InvalidRequest; its `problems` give the file and line of each error.
    """
    contents = {str(file): read_any_file(file) for file in find_inventory_files(paths)}
    roots = [path if path.is_dir() else path.parent for path in paths]
    return parse_inventory(contents, agents=agents, rule_files=FilesOnDisk(roots))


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
    """Parse an inventory like `parse_inventory`, but without rule files or `targets`.

    YAML, templates and selectors are read in `isolation`. Raises InvalidRequest if the inventory is
    invalid, or if reading it exceeds a limit.
    """
    with reject_expensive_input("reading the inventory"):
        loaded, configs = await isolation.run(_parse_without_agents, files)
        errors, warnings = await asyncio.to_thread(check_configs, configs, agents)
        if errors:
            _raise_for_problems(await isolation.run(add_line_numbers, errors, files))

        located_warnings = []
        if warnings:
            located_warnings = await isolation.run(add_line_numbers, warnings, files)

    return replace(loaded, warnings=(*located_warnings, *loaded.warnings))


def with_discovered_items(loaded: LoadedInventory, items: DiscoveredItems) -> LoadedInventory:
    """Return `loaded` with the discovered items in place of its own. Only its policies stay.

    The selectors and templates of the items aren't checked.
    """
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


def _parse_without_agents(files: Mapping[str, str]) -> tuple[LoadedInventory, AgentConfigs]:
    """Return the inventory without targets, and the configs that agents still have to check."""
    loaded, parsed = _parse_files(files, FilesInMemory({}))
    loaded, configs = _add_targets(loaded, parsed)
    # There can be too many targets to send from this child process to the parent.
    return replace(loaded, targets={}), configs


def _parse_files(
    files: Mapping[str, str], rule_files: RuleFiles | None = None
) -> tuple[LoadedInventory, ParsedInventory]:
    """Return the inventory without targets, and its items with their locations for later checks."""
    names = list(files)
    if rule_files is None:
        # The rules are among `files`, and only the extension distinguishes them.
        names = [name for name in files if name.endswith(YAML_EXTENSIONS)]
        rule_files = FilesInMemory(files)
    sources = [parse_source_file(name, files[name], default={}) for name in names]

    validated = validate_files(sources)
    _raise_for_problems(validated.problems)
    parsed = validated.parsed
    _raise_for_problems(find_problems(parsed, rule_files))

    workspace = validated.workspace or DEFAULT_WORKSPACE
    loaded = LoadedInventory(
        workspace,
        build_inventory(workspace, parsed, rule_files),
        jq_expressions=tuple(_list_jq_expressions(parsed)),
        lists_deployments=parsed.lists_deployments,
        packed_discovery=_pack_discovery(parsed),
        has_discovery_key=bool(parsed.discovery),
        compare=parsed.compare,
        environment_order=tuple(entry.model.name for entry in parsed.environments),
        approvers=tuple(sorted(entry.model for entry in parsed.approvers)),
        destroy=tuple(dict.fromkeys(parsed.destroy)),
    )
    return loaded, parsed


def _pack_discovery(parsed: ParsedInventory) -> PackedDiscovery:
    if not parsed.discovery:
        return PackedDiscovery()
    return PackedDiscovery.pack(parsed.discovery[0].model)


def _add_targets(
    loaded: LoadedInventory, parsed: ParsedInventory
) -> tuple[LoadedInventory, AgentConfigs]:
    """Return `loaded` with targets and warnings, and the configs that agents have to check."""
    targets, selector_errors = find_targets(loaded.inventory)
    warnings = tuple(find_warnings(parsed, loaded.inventory, targets, selector_errors))
    configs = collect_configs(parsed, loaded.inventory, targets)
    return replace(loaded, warnings=warnings, targets=targets), configs


def _list_jq_expressions(parsed: ParsedInventory) -> Iterator[tuple[str, Problem]]:
    """Yield each jq expression with its location, which is a Problem without a message."""
    for entry in parsed.list_ignore_entries():
        for index, expression in enumerate(entry.model.jq):
            yield expression, entry.make_problem("", "jq", index)


def _raise_for_problems(problems: Sequence[Problem]) -> None:
    if problems:
        count = "a problem" if len(problems) == 1 else f"{len(problems)} problems"
        raise InvalidRequest(f"the inventory has {count}", problems[:_MAX_PROBLEMS])
