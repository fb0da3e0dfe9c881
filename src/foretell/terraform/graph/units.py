"""Find the files, outputs and variables that a Terragrunt unit uses, without running Terragrunt.

A *unit* is a directory with a `terragrunt.hcl`, and Foretell treats it as one stack. Terragrunt
can't list a unit's reads safely, because even parsing runs the configuration's commands (ADR 36).
So `unit_configs.py` evaluates the files, and this module collects the results in a `Unit`:

    include { path = find_in_parent_folders("root.hcl") }     includes: live/root.hcl
    terraform { source = "../../modules//app" }               sources: modules/app
    dependency "vpc" { config_path = "../vpc" }
    inputs = { id = dependency.vpc.outputs.id }               dependencies: live/vpc, output `id`

A missed path hides a change, so an unknown value stands for all of its candidates.
Source: Terragrunt's reference, "Blocks" and "Functions".
"""

import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Final

from tree_sitter import Node

from foretell.terraform.graph.expressions import UNKNOWN, is_known
from foretell.terraform.graph.states import TREE, merge_output_names
from foretell.terraform.graph.syntax import (
    HclBlock,
    list_attributes,
    remove_comment_lines,
)
from foretell.terraform.graph.unit_configs import (
    CONFIG_FILE,
    MAX_CONFIGS,
    WHOLE_REPOSITORY,
    UnitConfig,
    UnitConfigLoader,
)
from foretell.terraform.graph.unit_paths import TextTree, UnitPathResolver, find_paths_in_text
from foretell.terraform.graph.unit_secrets import classify_inputs
from foretell.text.nested import find_strings
from foretell.text.paths import join, list_parents

UNIT_FILE: Final = CONFIG_FILE
UNIT_FILES: Final = (UNIT_FILE, "terragrunt.stack.hcl", "terragrunt.hcl.json")
"""The files that make a directory a unit. Foretell can only plan a unit with just the first."""
_HOOKS: Final = ("before_hook", "after_hook", "error_hook")
_PLAN_COMMANDS: Final = {"terragrunt-read-config", "init-from-module", "init", "plan"}
"""The `commands` of the hooks that run during a plan."""
_REMOTE_SOURCE: Final = re.compile(r"\w[\w+]*+:|[\w.-]++@|\w[\w-]*+\.[\w.-]++/")
"""The start of a source like `git::https://…`, `git@host:…` or `github.com/…`."""
_DEPENDENCY_USE: Final = re.compile(
    r"\bdependency\b(?![ \t]++[\w\"])"  # not a block's header, and not prose
    r"(?>\.([\w-]++)(?>\.outputs\.([\w-]++))?+)?+"  # as much of `.NAME.outputs.OUTPUT` as follows
)
_NOT_SPELLED_OUT: Final = ""
"""The name or the output in a `_DEPENDENCY_USE` that lacks it, and so may mean any."""


@dataclass(slots=True)
class Unit:
    """Everything that the unit in `directory` may use. Paths start at the repository's top.

    Attributes:
        configs: Its Terragrunt files: its own, included ones, and those that it reads as config.
        includes: The files of its `include` blocks. For a stack file, also its templates.
        paths: The other files and directories that it reads. "" is the whole repository.
        markers: Directories that only have to exist, for `find_in_parent_folders`.
        sources: The local root modules that `terraform.source` may name.
        states: Its local state files.
        dependencies: The outputs that it reads, by the other unit's directory. None means any.
        generated_files: The paths of the files that Terragrunt generates, as configured.
        has_secret_inputs: An input may be decrypted, or come from a quiet `run_cmd`.
        public_inputs: The inputs whose expression is free of secrets, and isn't overridden by one.
        variables: The environment variables that it or its commands read. A name can have unknown
            parts.
        executable: Its `terraform_binary`, or "" if it has none.
        plan_programs: The hooks that run during a plan, and `run_cmd` if it's used.
        apply_hooks: The hooks that run during an apply.
        is_template: It reads `values`, which only a `terragrunt.stack.hcl` provides.
        problem: Why Foretell can't plan it, or "" if it can.
    """

    directory: str
    configs: set[str] = field(default_factory=set)
    includes: set[str] = field(default_factory=set)
    paths: set[str] = field(default_factory=set)
    markers: set[str] = field(default_factory=set)
    sources: set[str] = field(default_factory=set)
    has_remote_source: bool = False
    states: set[str] = field(default_factory=set)
    dependencies: dict[str, frozenset[str] | None] = field(default_factory=dict)
    generated_files: set[str] = field(default_factory=set)
    remote_state: dict[str, Any] = field(default_factory=dict, repr=False)
    inputs: dict[str, Any] = field(default_factory=dict, repr=False)
    has_secret_inputs: bool = False
    public_inputs: set[str] = field(default_factory=set)
    variables: set[str] = field(default_factory=set)
    has_exclude: bool = False
    executable: str = ""
    plan_programs: set[str] = field(default_factory=set)
    apply_hooks: set[str] = field(default_factory=set)
    is_template: bool = False
    problem: str = ""


def read_unit(
    tree: TextTree, directory: str, environment: Mapping[str, str] | None = None
) -> Unit | None:
    """Return the unit in a directory, or None if the directory has none of the UNIT_FILES.

    `environment` has the variables whose values are known. Any other may have any value.
    """
    names = [name for name in UNIT_FILES if tree.read_text(join(directory, name)) is not None]
    if not names:
        return None

    name = names[-1]  # an unsupported file takes precedence, so that it gets reported
    file = join(directory, name)
    resolver = UnitPathResolver(tree)
    loader = UnitConfigLoader(tree, resolver, directory, environment or {})
    try:
        unit = _UnitReader(loader, resolver, Unit(directory)).read(file)
    except RecursionError:  # from a chain of locals or includes, or from a decoded file
        problem = f"{file} has values or includes that are nested too deeply: flatten them"
        return Unit(directory, configs={file}, paths={WHOLE_REPOSITORY}, problem=problem)

    if loader.has_skipped_files:  # they may read anything, and may allow mock outputs
        unit.paths.add(WHOLE_REPOSITORY)
        unit.problem = (
            f"{file} may load more than {MAX_CONFIGS} Terragrunt files: "
            "use fewer, or give `include` and `read_terragrunt_config` fixed paths"
        )
    if name != UNIT_FILE:
        unit.problem = f"Foretell doesn't plan {name}"
    return unit


def find_read_outputs(texts: Iterable[str], name: str) -> frozenset[str] | None:
    """Return the outputs of a dependency that the texts read, or None if they may read any.

    >>> find_read_outputs(["id = dependency.vpc.outputs.id"], "vpc")
    frozenset({'id'})
    >>> find_read_outputs(['dependency "vpc" {}', "id = dependency.dns.outputs.id"], "vpc")
    frozenset()
    >>> find_read_outputs(["inputs = dependency.vpc.outputs"], "vpc") is None
    True
    >>> find_read_outputs(["id = dependency[local.name].outputs.id"], "vpc") is None
    True
    """
    outputs = frozenset(
        output
        for text in texts
        for dependency, output in _list_dependency_uses(text)
        if dependency in (name, _NOT_SPELLED_OUT)
    )
    return None if _NOT_SPELLED_OUT in outputs else outputs


@lru_cache(maxsize=MAX_CONFIGS)
def _list_dependency_uses(text: str) -> set[tuple[str, str]]:
    """Return the dependency's name and the output of each use."""
    return set(_DEPENDENCY_USE.findall(remove_comment_lines(text)))


@dataclass(slots=True)
class _UnitReader:
    """Fills in `unit` from the blocks and attributes of its files."""

    loader: UnitConfigLoader
    resolver: UnitPathResolver
    unit: Unit

    def read(self, file: str) -> Unit:
        loader = self.loader
        directory = self.unit.directory
        main = loader.load(file, directory)
        included = [loader.loaded.get((path, directory)) for path in sorted(loader.reads.includes)]
        # The unit's own file comes last, so that its settings override the included ones.
        merged_configs = [config for config in (*included, main) if config]

        for config in merged_configs:
            self._read_settings(config)
            self._read_terraform_block(config)
        texts = [loader.tree.read_text(path) or "" for path in sorted(loader.reads.configs)]
        secrecy = classify_inputs(
            merged=[config.body for config in merged_configs],
            loaded=[config.body for config in loader.list_loaded()],
        )
        self.unit.has_secret_inputs = secrecy.has_secrets
        self.unit.public_inputs = secrecy.public

        # Files from `read_terragrunt_config` aren't merged, but can have dependencies too.
        for config in loader.list_loaded():
            self._read_dependencies(config, texts)
        for config in merged_configs:
            self._read_named_paths(config)  # needs `unit.sources`
        if posixpath.basename(file) != UNIT_FILE:
            self._read_templates(main)

        self._add_recorded_reads()  # last, because each step above can record more
        return self.unit

    def _read_settings(self, config: UnitConfig) -> None:
        unit = self.unit
        attributes = config.body.attributes
        scope = config.scope

        unit.has_exclude |= bool(config.select("exclude"))
        if binary := attributes.get("terraform_binary"):
            unit.executable = str(scope.evaluate(binary))
        for value in config.list_values(attributes.get("inputs")):
            if isinstance(value, dict):
                unit.inputs |= value
        for block in config.select("generate"):
            unit.generated_files.update(config.list_strings(block.attributes.get("path")))

        # `remote_state` can be an attribute or a block.
        remote_states = [scope.evaluate(attributes.get("remote_state"))]
        remote_states += map(scope.evaluate_attributes, config.select("remote_state"))
        for remote_state in remote_states:
            if isinstance(remote_state, dict):
                unit.remote_state = remote_state
                unit.generated_files.update(find_strings(remote_state.get("generate")))

    def _read_terraform_block(self, config: UnitConfig) -> None:
        unit = self.unit
        for block in config.select("terraform"):
            if sources := config.list_strings(block.attributes.get("source")):
                local_sources = _select_local(sources)
                unit.has_remote_source = local_sources != sources or not is_known(sources)
                without_query = (source.partition("?")[0] for source in local_sources)
                unit.sources = set(self.resolver.resolve(unit.directory, without_query))

            for child in block.blocks:
                if child.type in _HOOKS:
                    self._read_hook(config, child)

    def _read_hook(self, config: UnitConfig, hook: HclBlock) -> None:
        name = " ".join((hook.type, *hook.labels))
        value = config.scope.evaluate(hook.attributes.get("commands"), default=[])
        commands = set(find_strings(value))
        if commands & _PLAN_COMMANDS or not is_known(value):
            self.unit.plan_programs.add(name)
        if "apply" in commands or not is_known(value):
            self.unit.apply_hooks.add(name)

    def _read_dependencies(self, config: UnitConfig, texts: Sequence[str]) -> None:
        """Record the dependencies in one file. Their outputs may be used in any of `texts`."""
        dependencies = self.unit.dependencies
        for block in config.select("dependency", "dependencies"):
            if config.scope.evaluate(block.attributes.get("enabled")) is False:
                continue

            # A `dependencies` block has no label. It sets an order, but provides no outputs.
            outputs = find_read_outputs(texts, block.labels[0]) if block.labels else frozenset()
            node = block.attributes.get("config_path") or block.attributes.get("paths")
            unit_files = [
                name if name.endswith(UNIT_FILE) else f"{name}/{UNIT_FILE}"
                for name in config.list_strings(node)
            ]
            for unit_file in self.resolver.resolve(config.directory, unit_files):
                directory = posixpath.dirname(unit_file)
                if directory != self.unit.directory:
                    earlier = dependencies.get(directory, frozenset())
                    dependencies[directory] = merge_output_names(outputs, earlier)

    def _read_named_paths(self, config: UnitConfig) -> None:
        """Record the paths in inputs, hooks, arguments and generated files."""
        names: set[str] = set()
        for node in _list_path_expressions(config.body):
            for text in config.list_strings(node):
                if TREE in text or ".." in text:
                    names.update(name.replace("*", UNKNOWN) for name in find_paths_in_text(text))

        # A state with a relative path would be in Terragrunt's cache, not in the repository.
        states = {name for name in names if name.endswith(".tfstate")}
        absolute_states = (name for name in states if name.startswith(TREE))
        self.unit.states.update(self.resolver.resolve("", absolute_states))

        for directory in (self.unit.directory, *self.unit.sources):
            self.unit.paths.update(self.resolver.resolve(directory, names - states))

    def _read_templates(self, stack_config: UnitConfig | None) -> None:
        """Record what the units of a stack file may read, so that a change to it is reported.

        A `terragrunt.stack.hcl` generates units from *templates*, the directories in the `source`
        of its `unit` and `stack` blocks. Those units may include any `.hcl` file of a parent.
        """
        for parent in list_parents(self.unit.directory):
            files = self.resolver.resolve(parent, [f"./{UNKNOWN}.hcl"])
            self.unit.paths.update(file for file in files if posixpath.dirname(file) == parent)
        if stack_config is None:
            return

        visited = self.loader.reads.includes
        for block in stack_config.select("unit", "stack"):
            sources = _select_local(stack_config.list_strings(block.attributes.get("source")))
            for directory in set(self.resolver.resolve(stack_config.directory, sources)) - visited:
                visited.add(directory)
                self._read_template(directory)

    def _read_template(self, directory: str) -> None:
        for name in UNIT_FILES:
            template = self.loader.load(join(directory, name), directory)
            if template is None:
                continue

            # `_read_terraform_block` replaces the sources, but those of all templates count.
            earlier_sources = set(self.unit.sources)
            self._read_terraform_block(template)
            self.unit.sources |= earlier_sources | {directory}
            self._read_templates(template)

    def _add_recorded_reads(self) -> None:
        unit = self.unit
        reads = self.loader.reads
        unit.configs = reads.configs
        unit.includes = reads.includes
        unit.paths |= reads.paths
        unit.markers = reads.markers
        unit.variables = reads.variables
        unit.is_template = reads.is_template
        if reads.has_run_cmd:
            unit.plan_programs.add("run_cmd")


def _select_local(sources: Iterable[str]) -> list[str]:
    return [source for source in sources if not _REMOTE_SOURCE.match(source)]


def _list_path_expressions(body: HclBlock) -> list[Node]:
    """Return the expressions whose strings may be paths that the unit reads.

    Locals count where they're used. Includes, dependencies and sources are read separately.
    """
    skipped = ("locals", "include", "dependency", "dependencies")
    blocks = [block for block in body.blocks if block.type not in skipped]
    in_blocks = [node for name, node in list_attributes(blocks) if name != "source"]
    at_top = [node for name, node in body.attributes.items() if name != "download_dir"]
    return in_blocks + at_top
