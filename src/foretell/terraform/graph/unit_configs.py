"""Evaluate the Terragrunt files of a unit, and record what their functions read.

A unit's `terragrunt.hcl` pulls in other files with `include` and `read_terragrunt_config`.
`UnitConfigLoader` follows both, and provides Terragrunt's functions to the `Evaluator`.

Reads are recorded in two ways. Functions such as `file` record their path when they're evaluated.
But evaluation skips the branches of `get_env("CI") == "" ? file("a") : file("b")`, so the loader
also visits every function call in a file, and records all paths that it may get.

Paths in HCL values start with TREE. All other paths are relative to the repository's top.
Source: Terragrunt's reference, "Blocks" and "Functions".
"""

import json
import posixpath
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import Any, Final

from tree_sitter import Node

from foretell.errors import InvalidRequest
from foretell.terraform.graph.expressions import (
    UNKNOWN,
    Evaluator,
    get_base_name,
    get_parent_directory,
    is_known,
)
from foretell.terraform.graph.paths import DECLARED_PATH
from foretell.terraform.graph.states import TREE, make_tree_path
from foretell.terraform.graph.syntax import (
    HclBlock,
    collect_locals,
    get_text,
    list_attributes,
    list_children,
    parse_file,
)
from foretell.terraform.graph.unit_paths import TextTree, UnitPathResolver, find_paths_in_text
from foretell.text.nested import find_strings
from foretell.text.paths import join, list_parents
from foretell.text.yaml.reading import load_documents

CONFIG_FILE: Final = "terragrunt.hcl"
WHOLE_REPOSITORY: Final = ""
"""The path of the top directory. A unit that reads it is affected by every change."""
MAX_CONFIGS: Final = 200
_VALUES_FILE: Final = "terragrunt.values.hcl"
_NO_LABEL: Final = ""
"""The label of `include { … }`."""
_FILE_FUNCTION: Final = re.compile(
    r"file\w*|templatefile|sops_decrypt_file|read_tfvars_file|mark_(?:glob_)?as_read"
)
_CONSUMES_PATH: Final = re.compile(rf"basename|{_FILE_FUNCTION.pattern}")
"""Functions that take a path, but whose result isn't that path."""
_GLOB_TO_END: Final = re.compile(r"[*?\[{].*")
_SHELL_VARIABLE: Final = re.compile(r"\$(?>\$\{)?+([A-Z_][A-Z0-9_]*+)")
"""`$NAME`, or `$${NAME`, which is how HCL escapes the shell's `${NAME}`."""

_parse: Final = lru_cache(maxsize=MAX_CONFIGS)(parse_file)


@dataclass(frozen=True, slots=True)
class UnitConfig:
    """A Terragrunt file, ready for evaluation.

    Attributes:
        directory: Its `get_terragrunt_dir()`. For an included file, that is the directory of the
            including file, so the same file has different values for each unit.
    """

    path: str
    directory: str
    body: HclBlock
    scope: Evaluator

    def select(self, *types: str) -> list[HclBlock]:
        """Return the top-level blocks of these types."""
        return [block for block in self.body.blocks if block.type in types]

    def list_values(self, node: Node | None) -> list[Any]:
        """Return the value of an expression or, if it's unknown, the values that it's made of.

        For `get_env("CI") == "" ? "../a" : "../b"`, these are `../a` and `../b`.
        """
        return list(_list_values(self.scope, node, visited=set()))

    def list_strings(self, node: Node | None) -> list[str]:
        """Return the strings in `list_values`, at any depth."""
        return list(find_strings(self.list_values(node)))


@dataclass(slots=True)
class UnitReads:
    """The reads that a loader has recorded. `Unit` describes the fields of the same names.

    They keep growing after `load` has returned, because expressions are evaluated on demand.
    """

    configs: set[str] = field(default_factory=set)
    includes: set[str] = field(default_factory=set)
    paths: set[str] = field(default_factory=set)
    markers: set[str] = field(default_factory=set)
    variables: set[str] = field(default_factory=set)
    has_run_cmd: bool = False
    is_template: bool = False


@dataclass(slots=True)
class UnitConfigLoader:
    """Loads the files of the unit in `unit_directory`.

    Attributes:
        environment: The environment variables whose values are known.
        loaded: The files by path and `UnitConfig.directory`. None is a missing or invalid file.
        has_skipped_files: MAX_CONFIGS was exceeded, so `reads` is incomplete.
    """

    tree: TextTree
    resolver: UnitPathResolver
    unit_directory: str
    environment: Mapping[str, str]
    reads: UnitReads = field(default_factory=UnitReads)
    loaded: dict[tuple[str, str], UnitConfig | None] = field(default_factory=dict)
    has_skipped_files: bool = False

    def load(self, path: str, directory: str, *, is_included: bool = False) -> UnitConfig | None:
        """Load a file and the files that it refers to, once for each `directory`.

        Returns None if the file is missing or invalid, or if too many files are loaded already.
        """
        key = (path, directory)
        if key in self.loaded:
            return self.loaded[key]
        if len(self.loaded) > MAX_CONFIGS:
            self.has_skipped_files = True
            return None
        self.loaded[key] = None
        self.reads.configs.add(path)

        text = self.tree.read_text(path)
        if text is None:
            return None
        body = _parse(text)
        if body is None:  # it may read anything, and Terragrunt will report the syntax error
            self.reads.paths.add(WHOLE_REPOSITORY)
            return None

        # The scope holds on to `includes`, which is filled below: the `path` of an `include` block
        # has to be evaluated in this very scope.
        includes = _Includes()
        if is_included:
            includes.directories[_NO_LABEL] = posixpath.dirname(path)
        config = UnitConfig(
            path, directory, body, self._make_scope(path, directory, body, includes)
        )
        self.loaded[key] = config
        self._load_includes(config, includes)

        self._record_calls(config, text)
        self._record_variables(config, text)
        is_unit_file = path == join(self.unit_directory, CONFIG_FILE)
        if is_unit_file and config.scope.names["values"] == UNKNOWN:
            self.reads.is_template = _uses_values(text)
        return config

    def load_with_includes(self, unit_file: str) -> list[UnitConfig]:
        """Return the valid files that Terragrunt merges: the included ones, then `unit_file`."""
        main = self.load(unit_file, self.unit_directory)
        keys = ((path, self.unit_directory) for path in sorted(self.reads.includes))
        return [config for config in (*map(self.loaded.get, keys), main) if config]

    def list_texts(self) -> list[str]:
        """Return the text of each file that is loaded so far, even if it's invalid."""
        return [self.tree.read_text(path) or "" for path in sorted(self.reads.configs)]

    def list_loaded(self) -> list[UnitConfig]:
        """Return the valid files that are loaded so far."""
        return [config for config in self.loaded.values() if config]

    def _make_scope(
        self, path: str, directory: str, body: HclBlock, includes: "_Includes"
    ) -> Evaluator:
        return Evaluator(
            names={"include": includes.exposed, "values": self._read_values_file(directory)},
            directory=make_tree_path(directory),
            local_expressions=collect_locals(body),
            functions=self._make_functions(path, directory, includes),
        )

    def _load_includes(self, config: UnitConfig, includes: "_Includes") -> None:
        for block in config.select("include"):
            label = "".join(block.labels)
            names = config.list_strings(block.attributes.get("path"))
            for file in self.resolver.resolve(config.directory, names):
                if config.directory == self.unit_directory:
                    self.reads.includes.add(file)
                includes.directories[label] = posixpath.dirname(file)

                exposed = _expose(self.load(file, config.directory, is_included=True))
                if label == _NO_LABEL:
                    includes.exposed.update(exposed)
                else:
                    includes.exposed[label] = exposed

    def _read_values_file(self, directory: str) -> Any:
        """Return the value of `values`, or UNKNOWN if the directory has no usable values file."""
        text = self.tree.read_text(join(directory, _VALUES_FILE))
        body = _parse(text) if text else None
        return UNKNOWN if body is None else Evaluator().evaluate_attributes(body)

    def _make_functions(
        self, path: str, directory: str, includes: "_Includes"
    ) -> dict[str, Callable[..., Any]]:
        """Return Terragrunt's functions, as the file `path` sees them."""
        here = make_tree_path(directory)

        def get_parent(label: str = _NO_LABEL) -> str:
            fallback = next(iter(includes.directories.values()), directory)
            return make_tree_path(includes.directories.get(label, fallback))

        return {
            # The default argument is ignored, because the variable may be set when Terragrunt runs.
            "get_env": lambda name, *_: self.environment.get(name) or UNKNOWN,
            "get_repo_root": lambda: TREE,
            "get_terragrunt_dir": lambda: here,
            "get_original_terragrunt_dir": lambda: make_tree_path(self.unit_directory),
            "get_parent_terragrunt_dir": get_parent,
            "get_path_from_repo_root": lambda: posixpath.relpath(here, TREE),
            "get_path_to_repo_root": lambda: posixpath.relpath(TREE, here),
            "path_relative_to_include": lambda *label: posixpath.relpath(here, get_parent(*label)),
            "path_relative_from_include": lambda *label: posixpath.relpath(
                get_parent(*label), here
            ),
            "find_in_parent_folders": partial(self._find_in_parents, directory),
            "read_terragrunt_config": partial(self._read_config, directory),
            "file": partial(self._read_file, posixpath.dirname(path)),
            "dirname": get_parent_directory,
            "basename": lambda name: UNKNOWN if name == TREE else get_base_name(name),
            "jsondecode": lambda text: json.loads(text) if is_known(text) else UNKNOWN,
            "yamldecode": _decode_yaml,
        }

    def _find_in_parents(
        self, directory: str, name: str = CONFIG_FILE, fallback: str = UNKNOWN
    ) -> str:
        """Evaluate `find_in_parent_folders`, which finds both files and directories."""
        if not is_known(name):
            return self._find_unknown_in_parents(directory, name)

        for parent in list_parents(directory):
            path = join(parent, name)
            if self.tree.read_text(path) is not None:
                self.reads.paths.add(path)
                return make_tree_path(path)
            if path == ".git":  # every checkout has it, but it isn't in the tree
                return make_tree_path(path)
            if any(self.tree.list_files(path)):
                self.reads.markers.add(path)
                return make_tree_path(path)
        return fallback

    def _find_unknown_in_parents(self, directory: str, name: str) -> str:
        """Record all matches. The result's directory is known if only one parent has any."""
        parents_with_matches = []
        for parent in list_parents(directory):
            if matches := set(self.resolver.resolve(parent, [name])):
                self.reads.paths.update(matches)
                parents_with_matches.append(parent)

        start = parents_with_matches[0] if len(parents_with_matches) == 1 else UNKNOWN
        return make_tree_path(join(start, name))

    def _read_config(self, directory: str, name: str, default: Any = UNKNOWN) -> Any:
        """Evaluate `read_terragrunt_config`. A directory stands for its `terragrunt.hcl`."""
        paths = [
            join(path, CONFIG_FILE) if any(self.tree.list_files(path)) else path
            for path in self.resolver.resolve(directory, [name])
        ]
        # Load all candidates even if the result is unknown, so that their reads are recorded.
        configs = [self.load(path, posixpath.dirname(path)) for path in paths]
        if not is_known(name) or not paths:
            return UNKNOWN
        return default if self.tree.read_text(paths[0]) is None else _expose(configs[0])

    def _read_file(self, directory: str, name: str) -> str:
        """Evaluate `file`. For an unknown name, `_record_calls` records the candidates."""
        # Without exactly one path, this raises ValueError, which makes the expression unknown.
        (path,) = self.resolver.resolve(directory, [name] if is_known(name) else [])
        self.reads.paths.add(path)
        text = self.tree.read_text(path)
        return UNKNOWN if text is None else text

    def _record_calls(self, config: UnitConfig, text: str) -> None:
        """Record the paths that functions may read, also in code that can't be evaluated."""
        names = DECLARED_PATH.findall(text)
        for function, arguments, call in _list_calls(text):
            if not arguments:
                continue
            if function == "run_cmd":
                self.reads.has_run_cmd = True
                for argument in arguments:
                    for word in config.list_strings(argument):
                        names += find_paths_in_text(word)
            elif function == "fileset":
                starts = config.list_strings(arguments[0])
                globs = config.list_strings(arguments[-1])
                names += [f"{start}/{glob}" for start in starts for glob in globs]
            elif _FILE_FUNCTION.fullmatch(function):
                names += config.list_strings(arguments[0]) or _list_loop_strings(config, call)
            elif function in ("read_terragrunt_config", "find_in_parent_folders"):
                for name in config.list_strings(arguments[0]):
                    config.scope.functions[function](name)  # records its own reads

        # In an included file, a relative path may start at the unit or at the file itself.
        patterns = [_GLOB_TO_END.sub(UNKNOWN, name) for name in names]
        for directory in {config.directory, posixpath.dirname(config.path)}:
            self.reads.paths.update(self.resolver.resolve(directory, patterns))

    def _record_variables(self, config: UnitConfig, text: str) -> None:
        for function, arguments, call in _list_calls(text):
            if function == "get_env" and arguments:
                self.reads.variables.update(config.list_strings(arguments[0]))
            elif function == "run_cmd":
                self.reads.variables.update(_SHELL_VARIABLE.findall(get_text(call)))


@dataclass(frozen=True, slots=True)
class _Includes:
    """The results of a file's `include` blocks.

    Attributes:
        directories: The directory of each included file, by label. An included file has its own
            directory here, because that is its `get_parent_terragrunt_dir()`.
        exposed: The value of the variable `include`.
    """

    directories: dict[str, str] = field(default_factory=dict)
    exposed: dict[str, Any] = field(default_factory=dict)


def _expose(config: UnitConfig | None) -> dict[str, Any]:
    """Return a file's values, as `include.LABEL` and `read_terragrunt_config` provide them."""
    if config is None:
        return {}

    scope = config.scope
    local_values = {name: scope.evaluate_local(name) for name in scope.local_expressions}
    blocks = {
        block.type: scope.evaluate_attributes(block)
        for block in config.select("terraform", "remote_state")
    }
    return {**scope.evaluate_attributes(config.body), "locals": local_values, **blocks}


def _decode_yaml(text: str) -> Any:
    try:
        return load_documents(text, source="")[0].value if is_known(text) else UNKNOWN
    except InvalidRequest:
        return UNKNOWN


def _uses_values(text: str) -> bool:
    return "values." in text and "values" in map(get_text, _list_nodes(text, "variable_expr"))


def _list_loop_strings(config: UnitConfig, node: Node) -> list[str]:
    """Return the strings that the `for` expressions around a node iterate over."""
    strings = []
    ancestor = node.parent
    while ancestor is not None:
        if ancestor.type in ("for_tuple_expr", "for_object_expr"):
            *_, collection = list_children(list_children(ancestor)[0])
            strings += config.list_strings(collection)
        ancestor = ancestor.parent
    return strings


def _list_calls(text: str) -> Iterator[tuple[str, list[Node], Node]]:
    """Yield the function's name, the arguments and the whole node of each call in a file."""
    for call in _list_nodes(text, "function_call"):
        name, *argument_lists = list_children(call)
        arguments = [argument for group in argument_lists for argument in list_children(group)]
        yield get_text(name), arguments, call


@lru_cache(maxsize=MAX_CONFIGS)
def _list_nodes(text: str, node_type: str) -> list[Node]:
    """Return the nodes of one type in all expressions of a file, at any depth."""
    body = _parse(text)
    nodes = [node for _, node in list_attributes([body])] if body else []
    for node in nodes:  # breadth first: the list grows during the loop
        nodes += node.named_children
    return [node for node in nodes if node.type == node_type]


def _list_values(scope: Evaluator, node: Node | None, visited: set[str]) -> Iterator[Any]:
    """See `UnitConfig.list_values`. `visited` collects the locals, so that a cycle ends."""
    if node is None:
        return

    value = scope.evaluate(node)
    source = get_text(node).strip()
    local_name = source.removeprefix("local.")
    parts = list_children(node)

    if node.type == "heredoc_template":
        yield scope.render_heredoc(node)
    elif is_known(value) or (isinstance(value, str) and value != UNKNOWN):
        yield value  # known, or a string with known parts
    elif source.startswith("local.") and local_name in scope.local_expressions:
        if local_name not in visited:
            visited.add(local_name)
            yield from _list_values(scope, scope.local_expressions[local_name], visited)
    elif node.type == "function_call" and _CONSUMES_PATH.fullmatch(get_text(parts[0])):
        return  # `_record_calls` finds the files that it reads
    elif parts and parts[0].type == "variable_expr":
        # Skip other names, such as the variable of a `for`, whose collection is visited anyway.
        if get_text(parts[0]) in ("local", *scope.names):
            yield value
    else:
        if isinstance(value, dict):
            yield value
        if node.type == "conditional":
            parts = parts[1:]  # the condition isn't a part of the result
        for part in parts:
            yield from _list_values(scope, part, visited)
