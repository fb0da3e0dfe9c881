"""Read from a unit's configuration which files and outputs it uses, without running Terragrunt.

Terragrunt can't answer that, because it runs the configuration's programs. Paths in values start
with TREE. Source: Terragrunt's reference, "Blocks" and "Functions".
"""

import json
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import Any, Final, Protocol

from tree_sitter import Node

from foretell.errors import InvalidRequest
from foretell.terraform.graph.expressions import (
    UNKNOWN,
    Evaluator,
    convert_to_text,
    is_known,
    may_be_equal,
)
from foretell.terraform.graph.states import TREE
from foretell.terraform.graph.syntax import (
    HclBlock,
    get_text,
    list_attributes,
    list_children,
    parse_file,
)
from foretell.text.nested import find_strings
from foretell.text.paths import join, list_parents
from foretell.text.yaml.reading import load_documents

UNIT_FILE: Final = "terragrunt.hcl"
UNSUPPORTED_FILES: Final = ("terragrunt.stack.hcl", "terragrunt.hcl.json")
UNIT_FILES: Final = (UNIT_FILE, *UNSUPPORTED_FILES)
HOOKS: Final = ("before_hook", "after_hook", "error_hook")
_VALUES_FILE: Final = "terragrunt.values.hcl"
_PLAN_COMMANDS: Final = {"terragrunt-read-config", "init-from-module", "init", "plan"}
_FILE_FUNCTION: Final = re.compile(
    r"file\w*|templatefile|sops_decrypt_file|read_tfvars_file|mark_(?:glob_)?as_read"
)
_USES_UP_PATH: Final = re.compile(rf"basename|{_FILE_FUNCTION.pattern}")
_REMOTE_SOURCE: Final = re.compile(r"\w[\w+]*+:|[\w.-]++@|\w[\w-]*+\.[\w.-]++/")
_PATH_IN_TEXT: Final = re.compile(rf"(?:{TREE}|(?<![\w.@+/\0-])[./]*?\.\.(?=/))[\w.@+/*\0-]*+")
DECLARED_PATH: Final = re.compile(r"# reads (\S+)")
_SECRET_SOURCES: Final = ("sops_decrypt_file", "--terragrunt-quiet")
_DEPENDENCY: Final = re.compile(
    r"\bdependency\b(?![ \t]++[\w\"])(?>\.([\w-]++)(?>\.outputs\.([\w-]++))?+)?+"
)
_COMMENT_LINE: Final = re.compile(r"(?m)^[ \t]*+(?:#|//)(?!.*\$\{).*")
_SHELL_VARIABLE: Final = re.compile(r"\$(?>\$\{)?+([A-Z_][A-Z0-9_]*+)")
_MAX_CONFIGS: Final = 200


class TextTree(Protocol):
    """The files of one revision."""

    def read_text(self, path: str) -> str | None:
        """Return the text of a file, or None if it isn't one."""

    def list_files(self, directory: str) -> Iterable[str]:
        """Return the files below a directory, at any depth."""


@dataclass(slots=True)
class Unit:
    """What the unit in `directory` may use. Where a value is unknown, all candidates are listed.

    `configs` are its Terragrunt files, `paths` the other files and directories that it reads, and
    `markers` directories that only have to exist. `sources` are its local root modules, and
    `states` its local states. `dependencies` has the outputs that it reads of each upstream's
    directory, or None for all. With `has_secret_inputs`, an input that isn't among the
    `public_inputs` may be decrypted, or come from a quiet command. If Foretell can't plan the unit,
    `problem` says why.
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
    """The environment variables that it or its commands read. A name can have unknown parts."""
    has_exclude: bool = False
    executable: str = ""
    plan_programs: set[str] = field(default_factory=set)
    apply_hooks: set[str] = field(default_factory=set)
    is_template: bool = False
    """Whether it reads `values`, which only a stack file provides."""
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
    reader = _UnitReader(tree, Unit(directory), environment or {})
    file = join(directory, names[-1])
    try:
        reader.read(file)
    except RecursionError:  # from a chain of locals or includes, or from a decoded file
        problem = f"{file} has values or includes that are nested too deeply: flatten them"
        return Unit(directory, configs={file}, paths={""}, problem=problem)
    if names[-1] != UNIT_FILE:
        reader.unit.problem = f"Foretell doesn't plan {names[-1]}"
    return reader.unit


def find_read_outputs(texts: Iterable[str], name: str) -> frozenset[str] | None:
    """Return the outputs of a dependency that the texts read, or None if they may read any."""
    uses = (use for text in texts for use in _list_dependency_uses(text))
    outputs = frozenset(output for used, output in uses if used in (name, ""))
    return None if "" in outputs else outputs


def get_parent_directory(path: str) -> str:
    """Evaluate `dirname` for a path that may have unknown parts."""
    return posixpath.dirname(path) or ("." if is_known(path) else UNKNOWN)


_parse: Final = lru_cache(maxsize=_MAX_CONFIGS)(parse_file)


@lru_cache(maxsize=_MAX_CONFIGS)
def _list_dependency_uses(text: str) -> set[tuple[str, str]]:
    """Return the names of dependencies and their outputs. A name is "" if it isn't spelled out."""
    return set(_DEPENDENCY.findall(_COMMENT_LINE.sub("", text)))


@dataclass(frozen=True, slots=True)
class _Config:
    """A file as Terragrunt evaluates it. `directory` is its `get_terragrunt_dir()`."""

    path: str
    directory: str
    body: HclBlock
    scope: Evaluator

    def select(self, *types: str) -> list[HclBlock]:
        return [block for block in self.body.blocks if block.type in types]

    def list_texts(self, node: Node | None) -> list[str]:
        return list(find_strings(list(_list_values(self.scope, node))))


@dataclass(slots=True)
class _UnitReader:
    tree: TextTree
    unit: Unit
    environment: Mapping[str, str]
    loaded: dict[tuple[str, str], _Config | None] = field(default_factory=dict)
    matches: dict[str, list[str]] = field(default_factory=dict)

    def read(self, file: str) -> None:
        main = self._load(file, self.unit.directory)
        configs = [self.loaded[path, self.unit.directory] for path in sorted(self.unit.includes)]
        for config in filter(None, (*configs, main)):
            self._read_settings(config)
            self._read_terraform_block(config)
        texts = [self.tree.read_text(path) or "" for path in sorted(self.unit.configs)]
        self._find_secret_inputs([config for config in (*configs, main) if config])
        for config in filter(None, list(self.loaded.values())):
            self._read_dependencies(config, texts)
        for config in filter(None, (*configs, main)):
            self._read_named_paths(config)
        if file.endswith(UNSUPPORTED_FILES):
            self._read_templates(main)

    def _load(self, path: str, directory: str, included_from: str | None = None) -> _Config | None:
        """Evaluate a file once, and record the files that its functions read."""
        if (path, directory) in self.loaded or len(self.loaded) > _MAX_CONFIGS:
            return self.loaded.get((path, directory))
        self.loaded[path, directory] = None  # ends a cycle
        self.unit.configs.add(path)
        if (text := self.tree.read_text(path)) is None:
            return None
        if (body := _parse(text)) is None:  # Terragrunt says what is wrong
            self.unit.paths.add("")
            return None
        blocks = [block for block in body.blocks if block.type == "locals"]
        local_nodes = {name: node for block in blocks for name, node in block.attributes.items()}
        parents = {} if included_from is None else {"": posixpath.dirname(path)}
        names: dict[str, Any] = {"include": {}, "values": self._read_values(directory)}
        functions = self._make_functions(posixpath.dirname(path), directory, parents)
        scope = Evaluator(names, _make_absolute(directory), local_nodes, functions=functions)
        config = self.loaded[path, directory] = _Config(path, directory, body, scope)
        for block in config.select("include"):
            label = "".join(block.labels)
            for file in self._find_files(
                directory, config.list_texts(block.attributes.get("path"))
            ):
                self.unit.includes |= {file} if directory == self.unit.directory else set()
                parents[label] = posixpath.dirname(file)
                exposed = _expose(self._load(file, directory, path))
                names["include"] |= {label: exposed} if label else exposed
        self._read_calls(config, text)
        self._read_variables(config, text)
        if path == join(self.unit.directory, UNIT_FILE) and names["values"] == UNKNOWN:
            nodes = _list_nodes(text, "variable_expr") if "values." in text else ()
            self.unit.is_template = "values" in map(get_text, nodes)
        return config

    def _read_values(self, directory: str) -> Any:
        body = _parse(self.tree.read_text(join(directory, _VALUES_FILE)) or "!")
        if body is None:
            return UNKNOWN
        return {name: Evaluator().evaluate(node) for name, node in body.attributes.items()}

    def _make_functions(
        self, file_directory: str, directory: str, parents: Mapping[str, str]
    ) -> dict[str, Callable[..., Any]]:
        """Return the functions for a file. `parents` gets its includes' directories, by label."""

        def get_parent(label: str = "") -> str:
            return _make_absolute(parents.get(label, next(iter(parents.values()), directory)))

        here = _make_absolute(directory)
        return {
            "get_env": lambda name, *_: self.environment.get(name) or UNKNOWN,
            "get_repo_root": lambda: TREE,
            "get_terragrunt_dir": lambda: here,
            "get_original_terragrunt_dir": lambda: _make_absolute(self.unit.directory),
            "get_parent_terragrunt_dir": get_parent,
            "get_path_from_repo_root": lambda: posixpath.relpath(here, TREE),
            "get_path_to_repo_root": lambda: posixpath.relpath(TREE, here),
            "path_relative_to_include": lambda *label: posixpath.relpath(here, get_parent(*label)),
            "path_relative_from_include": lambda *label: posixpath.relpath(
                get_parent(*label), here
            ),
            "find_in_parent_folders": partial(self._find_in_parents, directory),
            "read_terragrunt_config": partial(self._read_config, directory),
            "file": partial(self._read_file, file_directory),
            "dirname": get_parent_directory,
            "basename": lambda path: UNKNOWN if path == TREE else posixpath.basename(path),
            "jsondecode": lambda text: json.loads(text) if is_known(text) else UNKNOWN,
            "yamldecode": _decode_yaml,
        }

    def _find_in_parents(
        self, directory: str, name: str = UNIT_FILE, fallback: str = UNKNOWN
    ) -> str:
        if not is_known(name):
            found = {up: set(self._find_files(up, [name])) for up in list_parents(directory)}
            self.unit.paths.update(*found.values())
            parents = [parent for parent, paths in found.items() if paths]
            start = parents[0] if len(parents) == 1 else UNKNOWN
            return _make_absolute(join(start, name))
        for path in (join(parent, name) for parent in list_parents(directory)):
            if self.tree.read_text(path) is not None:
                self.unit.paths.add(path)
                return _make_absolute(path)
            if path == ".git" or any(self.tree.list_files(path)):
                self.unit.markers |= {path} - {".git"}
                return _make_absolute(path)
        return fallback

    def _read_config(self, directory: str, name: str, default: Any = UNKNOWN) -> Any:
        paths = [
            join(path, UNIT_FILE) if any(self.tree.list_files(path)) else path
            for path in self._find_files(directory, [name])
        ]
        configs = [self._load(path, posixpath.dirname(path)) for path in paths]
        if not (is_known(name) and paths):
            return UNKNOWN
        return default if self.tree.read_text(paths[0]) is None else _expose(configs[0])

    def _read_file(self, directory: str, name: str) -> str:
        (path,) = self._find_files(directory, [name] if is_known(name) else [])
        self.unit.paths.add(path)
        text = self.tree.read_text(path)
        return UNKNOWN if text is None else text

    def _find_files(self, directory: str, names: Iterable[str]) -> Iterator[str]:
        """Yield the paths that names lead to. One with unknown parts leads to each match."""
        for name in names:
            pattern = posixpath.normpath(posixpath.join(_make_absolute(directory), name))
            if name.startswith(UNKNOWN):
                pattern = f"{TREE}/{UNKNOWN}{name.rpartition('./')[2].lstrip(UNKNOWN + '/')}"
            if not f"{pattern}/".startswith(f"{TREE}/"):
                continue
            pattern = pattern.removeprefix(TREE).lstrip("/")
            yield from [pattern] if is_known(pattern) else self._list_matches(pattern)

    def _list_matches(self, pattern: str) -> list[str]:
        if pattern not in self.matches:
            start, *_, end = pattern.split(UNKNOWN)
            files = self.tree.list_files(posixpath.dirname(start))
            self.matches[pattern] = [
                file
                for file in files
                if end in file
                if may_be_equal(pattern, file) or may_be_equal(f"{pattern}/{UNKNOWN}", file)
            ]
        return self.matches[pattern]

    def _read_calls(self, config: _Config, text: str) -> None:
        """Record what functions read, also in branches and loops that can't be evaluated."""
        directories = {config.directory, posixpath.dirname(config.path)}
        names = DECLARED_PATH.findall(text)
        for call in _list_nodes(text, "function_call"):
            function, groups = get_text(list_children(call)[0]), list_children(call)[1:]
            if not (arguments := [item for group in groups for item in list_children(group)]):
                continue
            if function == "run_cmd":
                self.unit.plan_programs.add("run_cmd")
                texts = [text for argument in arguments for text in config.list_texts(argument)]
                names += (path for text in texts for path in _PATH_IN_TEXT.findall(text))
            elif function == "fileset":
                starts, globs = (config.list_texts(item) for item in (arguments[0], arguments[-1]))
                names += (f"{start}/{glob}" for start in starts for glob in globs)
            elif _FILE_FUNCTION.fullmatch(function):
                names += config.list_texts(arguments[0])
            elif function in ("read_terragrunt_config", "find_in_parent_folders"):
                for name in config.list_texts(arguments[0]):
                    config.scope.functions[function](name)
        patterns = [re.sub(r"[*?\[{].*", UNKNOWN, name) for name in names]
        self.unit.paths.update(
            path for top in directories for path in self._find_files(top, patterns)
        )

    def _read_variables(self, config: _Config, text: str) -> None:
        for call in _list_nodes(text, "function_call"):
            function, *groups = list_children(call)
            if get_text(function) == "get_env" and groups:
                name = next(iter(list_children(groups[0])), None)
                self.unit.variables.update(config.list_texts(name))
            elif get_text(function) == "run_cmd":
                self.unit.variables.update(_SHELL_VARIABLE.findall(get_text(call)))

    def _read_settings(self, config: _Config) -> None:
        unit, attributes, scope = self.unit, config.body.attributes, config.scope
        unit.has_exclude |= bool(config.select("exclude"))
        unit.executable = str(scope.evaluate(attributes.get("terraform_binary"), unit.executable))
        for value in _list_values(scope, attributes.get("inputs")):
            unit.inputs |= value if isinstance(value, dict) else {}
        for block in config.select("generate"):
            unit.generated_files.update(config.list_texts(block.attributes.get("path")))
        states = [scope.evaluate(attributes.get("remote_state"))]
        states += (_evaluate_body(block, scope) for block in config.select("remote_state"))
        for state in (state for state in states if isinstance(state, dict)):
            unit.remote_state = state
            unit.generated_files.update(find_strings(state.get("generate")))

    def _find_secret_inputs(self, configs: Sequence[_Config]) -> None:
        """Follow secrets through locals. It's enough that a local has the same name as one."""
        loaded = [config for config in self.loaded.values() if config]
        expressions = [
            (name, get_text(node))
            for config in loaded
            for name, node in (
                *config.scope.local_expressions.items(),
                *config.body.attributes.items(),
            )
        ]
        words = set(_SECRET_SOURCES)
        while new := {name for name, text in expressions if _names_any(text, words)} - words:
            words |= new
        self.unit.has_secret_inputs = "inputs" in words
        public = {name for name, value in self.unit.inputs.items() if is_known(value)}
        for config in configs:
            for key, value in _list_elements(config.body.attributes.get("inputs")):
                public = public - {key} if _names_any(get_text(value), words) else public | {key}
        self.unit.public_inputs = public

    def _read_terraform_block(self, config: _Config) -> None:
        unit = self.unit
        for block in config.select("terraform"):
            if sources := config.list_texts(block.attributes.get("source")):
                local = [source for source in sources if not _REMOTE_SOURCE.match(source)]
                unit.has_remote_source = local != sources or not is_known(sources)
                directories = (source.partition("?")[0] for source in local)
                unit.sources = set(self._find_files(unit.directory, directories))
            for hook in (hook for hook in block.blocks if hook.type in HOOKS):
                commands = config.scope.evaluate(hook.attributes.get("commands"), [])
                names = set(find_strings(commands))
                name = " ".join((hook.type, *hook.labels))
                if names & _PLAN_COMMANDS or not is_known(commands):
                    unit.plan_programs.add(name)
                if "apply" in names or not is_known(commands):
                    unit.apply_hooks.add(name)

    def _read_dependencies(self, config: _Config, texts: list[str]) -> None:
        for block in config.select("dependency", "dependencies"):
            if config.scope.evaluate(block.attributes.get("enabled")) is False:
                continue
            outputs = find_read_outputs(texts, block.labels[0]) if block.labels else frozenset()
            node = block.attributes.get("config_path") or block.attributes.get("paths")
            names = [
                name if name.endswith(UNIT_FILE) else f"{name}/{UNIT_FILE}"
                for name in config.list_texts(node)
            ]
            for directory in map(posixpath.dirname, self._find_files(config.directory, names)):
                known = self.unit.dependencies.get(directory, frozenset())
                if directory != self.unit.directory:
                    is_any = outputs is None or known is None
                    merged = frozenset((*(outputs or ()), *(known or ())))
                    self.unit.dependencies[directory] = None if is_any else merged

    def _read_named_paths(self, config: _Config) -> None:
        """Record the paths in inputs, hooks, arguments and generated files."""
        unit, skipped = self.unit, ("locals", "include", "dependency", "dependencies")
        blocks = [block for block in config.body.blocks if block.type not in skipped]
        nodes = [node for name, node in list_attributes(blocks) if name != "source"]
        nodes += (node for name, node in config.body.attributes.items() if name != "download_dir")
        texts = [text for node in nodes for text in config.list_texts(node)]
        texts = [text for text in texts if TREE in text or ".." in text]
        names = {
            name.replace("*", UNKNOWN) for text in texts for name in _PATH_IN_TEXT.findall(text)
        }
        states = {name for name in names if name.endswith(".tfstate")}
        unit.states.update(self._find_files("", (name for name in states if name.startswith(TREE))))
        for directory in (unit.directory, *unit.sources):
            unit.paths.update(self._find_files(directory, names - states))

    def _read_templates(self, config: _Config | None) -> None:
        """Record what the units of a stack file may read, so that a change to it is reported."""
        unit = self.unit
        for parent in list_parents(unit.directory):
            files = self._find_files(parent, [f"./{UNKNOWN}.hcl"])
            unit.paths.update(file for file in files if posixpath.dirname(file) == parent)
        blocks = config.select("unit", "stack") if config else []
        for block in blocks:
            assert config, "it has blocks"
            sources = config.list_texts(block.attributes.get("source"))
            local = (source for source in sources if not _REMOTE_SOURCE.match(source))
            for directory in set(self._find_files(config.directory, local)) - unit.includes:
                unit.includes.add(directory)
                for file in (join(directory, name) for name in UNIT_FILES):
                    if template := self._load(file, directory):
                        known, unit.sources = unit.sources, set()
                        self._read_terraform_block(template)
                        unit.sources |= known | {directory}
                        self._read_templates(template)


def _make_absolute(path: str) -> str:
    return f"{TREE}/{path}".rstrip("/")


def _decode_yaml(text: str) -> Any:
    try:
        return load_documents(text, source="")[0].value if is_known(text) else UNKNOWN
    except InvalidRequest:
        return UNKNOWN


def _evaluate_body(block: HclBlock, scope: Evaluator) -> dict[str, Any]:
    return {name: scope.evaluate(node) for name, node in block.attributes.items()}


def _expose(config: _Config | None) -> dict[str, Any]:
    """Return a file as an `include` with `expose`, or `read_terragrunt_config`, has it."""
    if config is None:
        return {}
    scope = config.scope
    exposed = {"locals": {name: scope.evaluate_local(name) for name in scope.local_expressions}}
    blocks = config.select("terraform", "remote_state")
    others = {block.type: _evaluate_body(block, scope) for block in blocks}
    return {**_evaluate_body(config.body, scope), **exposed, **others}


def _names_any(text: str, words: set[str]) -> bool:
    return not words.isdisjoint(re.findall(r"[\w-]+", text))


def _list_elements(node: Node | None) -> Iterator[tuple[str, Node]]:
    """Yield the keys and values of the outermost objects in an expression."""
    for child in list_children(node) if node else ():
        if child.type == "object_elem":
            key, value = list_children(child)
            yield get_text(key).strip('"'), value
        else:
            yield from _list_elements(child)


@lru_cache(maxsize=_MAX_CONFIGS)
def _list_nodes(text: str, node_type: str) -> list[Node]:
    nodes = [node for _, node in list_attributes(filter(None, [_parse(text)]))]
    for node in nodes:
        nodes += node.named_children
    return [node for node in nodes if node.type == node_type]


def _list_values(scope: Evaluator, node: Node | None, depth: int = 0) -> Iterator[Any]:
    """Yield the value of an expression. If it's unknown, yield the values that it's made of."""
    if node is None or depth > _MAX_CONFIGS:
        return
    value, text, parts = scope.evaluate(node), get_text(node).strip(), list_children(node)
    if node.type == "heredoc_template":
        yield "".join(render_heredoc(scope, node))
    elif is_known(value) or (isinstance(value, str) and value != UNKNOWN):
        yield value
    elif (name := text.removeprefix("local.")) in scope.local_expressions and name != text:
        yield from _list_values(scope, scope.local_expressions[name], depth + 50)
    elif node.type == "function_call" and _USES_UP_PATH.fullmatch(get_text(parts[0])):
        return  # `_read_calls` finds what it reads
    elif parts and parts[0].type == "variable_expr":
        # The variable of a loop gets its values from an expression that is listed too.
        yield from [value] if get_text(parts[0]) in ("local", *scope.names) else []
    else:
        yield from [value] if isinstance(value, dict) else []
        for part in parts[1:] if node.type == "conditional" else parts:
            yield from _list_values(scope, part, depth + 1)


def render_heredoc(scope: Evaluator, node: Node) -> Iterator[str]:
    """Yield the parts of a heredoc, with the values of its interpolations."""
    source, position = node.text or b"", 0
    for part in list_children(node):
        if part.type == "template_interpolation":
            end = part.end_byte - node.start_byte
            start = end - len((part.text or b"").lstrip())
            yield source[position:start].decode(errors="replace")
            yield convert_to_text(scope.evaluate(part))
            position = end
    yield source[position:].decode(errors="replace")
