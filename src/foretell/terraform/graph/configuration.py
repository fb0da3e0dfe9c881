"""Read from a stack's files where its state is, and which outputs of other states it reads."""

import posixpath
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from foretell.terraform.graph.expressions import (
    UNKNOWN,
    Evaluator,
    convert_to_text,
    is_known,
    list_items,
)
from foretell.terraform.graph.states import REMOTE_STATE, TREE, make_address
from foretell.terraform.graph.syntax import HclBlock, convert_to_native, get_text, parse_file
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE, LOCAL_BACKEND
from foretell.text.paths import join

CONFIGURATION_SUFFIXES: Final = (".tf", ".tf.json", ".tofu", ".tofu.json")
"""The suffixes of Terraform's configuration files."""
VAR_FILE_SUFFIXES: Final = (".tfvars", ".tfvars.json")
_ROOT_MODULE_BLOCK: Final = re.compile(
    r'(?m)^[^#/\n]{0,80}?\b(?:backend|provider) ++"?[\w-]++"? *+\{'
    r'|"(?:backend|provider)" *+: *+[{\[]'
)
_OVERRIDE_FILE: Final = re.compile(r"(?:^|_)override\.(?:tf|tofu)(?:\.json)?$")
AUTO_VAR_FILE: Final = re.compile(r"(?:^terraform|\.auto)\.tfvars(?:\.json)?$")
_OUTPUT_NAME: Final = r'(?:\.([\w-]++)|\["([\w-]++)"\])?'
_INSTANCE: Final = r"(?:\[[^\[\]\n]{1,200}+\]|\.\*|\.\d++)?"
_UNUSUAL_REFERENCE: Final = re.compile(rf'\b{REMOTE_STATE}(?!"|\.[\w-]|[ \t]++["\w`])')
_HCP_OUTPUTS: Final = "tfe_outputs"
_MAX_MODULE_CALLS: Final = 2000


@dataclass(frozen=True, slots=True)
class StackInputs:
    """What selects one stack of the root module `module`. Paths start at the repository's top.

    `variables` has the values of `TF_VAR_…`, without that prefix, and of `-var`.
    """

    module: str
    var_files: Sequence[str] = ()
    workspace: str = DEFAULT_WORKSPACE
    backend_config: Mapping[str, Any] = field(default_factory=dict, repr=False)
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)


@dataclass(frozen=True, slots=True)
class StateRead:
    """An instance of `terraform_remote_state`. `outputs` is None if it may read any output.

    It's uncertain if its address has unknown parts, or if the instance may not exist.
    """

    address: str = field(repr=False)
    outputs: frozenset[str] | None = None
    is_certain: bool = True


_ANY_STATE: Final = StateRead(UNKNOWN, is_certain=False)


@dataclass(frozen=True, slots=True)
class StackInterface:
    """The address of a stack's state, the states that it reads, and the names of its outputs.

    `outputs` is None if they're unknown. `sensitive` has those that may be sensitive.
    `backend_settings` changes with the backend's type, config or workspace, even if the address is
    unknown.
    """

    address: str = field(default=UNKNOWN, repr=False)
    reads: tuple[StateRead, ...] = ()
    outputs: frozenset[str] | None = None
    sensitive: frozenset[str] = frozenset()
    backend_settings: str = field(default="", repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class ParsedModule:
    """The blocks of a module, merged with its override files. `text` has all of its files."""

    blocks: Mapping[tuple[str, ...], HclBlock]
    text: str
    is_valid: bool

    def select(self, *prefix: str) -> dict[str, HclBlock]:
        """Return the blocks whose type and labels start with `prefix`, by their last label."""
        return {key[-1]: item for key, item in self.blocks.items() if key[: len(prefix)] == prefix}

    @property
    def local_expressions(self) -> Mapping[str, Any]:
        """The expressions of all `locals` blocks."""
        block = self.blocks.get(("locals",))
        return block.attributes if block else {}


def marks_root_module(path: str, read: Callable[[str], str | None]) -> bool:
    """Return whether a file has a block that only root modules have, in either syntax."""
    is_code = path.endswith(CONFIGURATION_SUFFIXES)
    return is_code and bool(_ROOT_MODULE_BLOCK.search(read(path) or ""))


def parse_module(files: Mapping[str, str]) -> ParsedModule:
    """Parse the configuration files among the texts of a directory's files, by name."""
    names = [name for name in files if name.endswith(CONFIGURATION_SUFFIXES) and name[0] != "."]
    names.sort(key=lambda name: (bool(_OVERRIDE_FILE.search(name)), name))
    texts = [convert_to_native(name, files[name]) for name in names]
    parsed = [file for file in map(parse_file, texts) if file]
    blocks: dict[tuple[str, ...], HclBlock] = {}
    for block in (block for file in parsed for block in file.blocks):
        key = block.type, *block.labels
        old = blocks.get(key, HclBlock("", (), {}, ()))
        attributes = {**old.attributes, **block.attributes}
        blocks[key] = replace(block, attributes=attributes, blocks=old.blocks + block.blocks)
    # Which of `a.tf` and `a.tofu` counts depends on the tool.
    has_twins = any(name.replace(".tofu", ".tf") in files for name in names if ".tofu" in name)
    return ParsedModule(blocks, "\n".join(texts), len(parsed) == len(names) and not has_twins)


def read_interface(
    inputs: StackInputs, read_directory: Callable[[str], Mapping[str, str]]
) -> StackInterface:
    """Return a stack's interface. Modules that `init` downloads aren't read.

    `read_directory` returns the texts of the configuration and variables files in a directory, by
    name.
    """
    try:
        return _read_root_module(_StackReader(inputs, read_directory), inputs)
    except RecursionError:  # a module calls itself
        return StackInterface(reads=(_ANY_STATE,))


def _read_root_module(reader: "_StackReader", inputs: StackInputs) -> StackInterface:
    root = reader.load(inputs.module)
    scope = reader.make_scope(inputs.module, reader.read_variables(root))
    reads = tuple(dict.fromkeys(reader.find_reads(inputs.module, scope, is_certain=True)))
    if not root.is_valid:
        return StackInterface(reads=reads)
    settings = root.blocks.get(("terraform",))
    backend, config = LOCAL_BACKEND, {}
    for block in settings.blocks if settings else ():
        if block.type == "backend" and block.labels:
            backend, config = block.labels[0], _evaluate_body(block, scope)
        elif block.type == "cloud":
            backend, config = "remote", _evaluate_body(block, scope)
    config = {**config, **inputs.backend_config}
    address = make_address(backend, config, inputs.workspace, inputs.module)
    outputs = root.select("output")
    sensitive = (
        name for name in outputs if scope.evaluate(outputs[name].attributes.get("sensitive"))
    )
    return StackInterface(
        address,
        reads,
        frozenset(outputs),
        frozenset(sensitive),
        backend_settings=repr((backend, config, inputs.workspace)),
    )


def read_values(name: str, text: str) -> dict[str, Any] | None:
    """Return the values of a variables file or a backend file, or None if it's invalid."""
    file = parse_file(convert_to_native(name, text, has_variables=True))
    return _evaluate_body(file, Evaluator()) if file else None


def list_guarded(
    directory: str, read_directory: Callable[[str], Mapping[str, str]], callers: Sequence[str] = ()
) -> Iterator[str]:
    """Yield the addresses of the resource blocks with `prevent_destroy`, also in local modules."""
    module = parse_module(read_directory(directory))
    for (kind, *labels), block in module.blocks.items():
        guards = (child.attributes.get("prevent_destroy") for child in block.blocks)
        if kind == "resource" and any(Evaluator().evaluate(node) is True for node in guards):
            yield ".".join(labels)
    for name, block in module.select("module").items():
        source = convert_to_text(Evaluator().evaluate(block.attributes.get("source")))
        child = posixpath.normpath(f"/{directory}/{source}").lstrip("/")
        if source.startswith(("./", "../")) and is_known(source) and child not in callers:
            addresses = list_guarded(child, read_directory, (*callers, directory))
            yield from (f"module.{name}.{address}" for address in addresses)


def have_same_backend(base: Mapping[str, str], head: Mapping[str, str]) -> bool:
    """Return whether the files of two root modules provably configure the same backend."""
    sides = []
    for files in (base, head):
        module = parse_module(files)
        if not module.is_valid or any(".tofu" in name for name in files):
            return False
        settings = module.blocks.get(("terraform",))
        sides.append(
            [
                [block.type, *block.labels, _evaluate_body(block, Evaluator())]
                for block in (settings.blocks if settings else ())
                if block.type in ("backend", "cloud")
            ]
        )
    return is_known(sides) and sides[0] == sides[1]


def list_encryption_settings(
    inputs: StackInputs, read_directory: Callable[[str], Mapping[str, str]]
) -> list[str]:
    """Return each setting of the root module's `encryption` block. They may have secrets.

    Source: OpenTofu's docs, "State and Plan Encryption".
    """
    reader = _StackReader(inputs, read_directory)
    root = reader.load(inputs.module)
    if "encryption" not in root.text or ("terraform",) not in root.blocks:
        return []
    scope = reader.make_scope(inputs.module, reader.read_variables(root))
    settings = _list_settings(root.blocks["terraform",], scope, "")
    unrelated = "encryption.plan.", "encryption.remote_state_data_sources."
    return sorted(x for x in settings if x.startswith("encryption") and not x.startswith(unrelated))


def _list_settings(block: HclBlock, scope: Evaluator, prefix: str) -> Iterator[str]:
    """Yield `path=value` for each attribute, at any depth. An unknown value is its expression."""
    for name, node in block.attributes.items():
        value = scope.evaluate(node)
        expression = "" if is_known(value) else "".join(get_text(node).split())
        yield f"{prefix}{name}={value!r}{expression}"
    for child in block.blocks:
        yield from _list_settings(child, scope, prefix + ".".join((child.type, *child.labels, "")))


def _evaluate_body(block: HclBlock, scope: Evaluator) -> dict[str, Any]:
    values = {name: scope.evaluate(node) for name, node in block.attributes.items()}
    return values | {child.type: _evaluate_body(child, scope) for child in block.blocks}


@dataclass(slots=True)
class _StackReader:
    inputs: StackInputs
    read_directory: Callable[[str], Mapping[str, str]]
    modules: dict[str, ParsedModule] = field(default_factory=dict)
    calls_left: int = _MAX_MODULE_CALLS

    def load(self, directory: str) -> ParsedModule:
        if directory not in self.modules:
            self.modules[directory] = parse_module(self.read_directory(directory))
        return self.modules[directory]

    def read_variables(self, root: ParsedModule) -> dict[str, Any]:
        """Return the root module's inputs (Terraform, "Variable Definition Precedence")."""
        module, declared = self.inputs.module, root.select("variable")
        # Terraform parses the value if the variable has a complex type.
        values: dict[str, Any] = {
            name: UNKNOWN if value.lstrip()[:1] in ("[", "{") else value
            for name, value in self.inputs.variables.items()
        }
        names = sorted(filter(AUTO_VAR_FILE.search, self.read_directory(module)))
        names.sort(key=lambda name: ".auto." in name)
        for path in (*(posixpath.join(module, name) for name in names), *self.inputs.var_files):
            directory, name = posixpath.split(path)
            file = read_values(name, self.read_directory(directory).get(name, "!"))
            values |= dict.fromkeys(declared, UNKNOWN) if file is None else file
        return values

    def make_scope(self, directory: str, arguments: Mapping[str, Any]) -> Evaluator:
        module, root = self.load(directory), f"{TREE}/{self.inputs.module}".rstrip("/")
        path = posixpath.relpath(f"/{directory}", f"/{self.inputs.module}")
        names = {
            "var": {
                name: _read_variable(block, arguments.get(name))
                for name, block in module.select("variable").items()
            },
            "path": {"module": path, "root": ".", "cwd": root},
            "terraform": {"workspace": self.inputs.workspace},
        }
        functions = {"file": self._read_file}
        return Evaluator(
            names if module.is_valid else {}, root, module.local_expressions, functions=functions
        )

    def _read_file(self, path: str) -> str:
        """Evaluate `file` for the files that are read anyway, such as the stack's backend file."""
        directory, name = posixpath.split(join(self.inputs.module, path))
        if not is_known(path) or directory.startswith(("/", "..")):
            return UNKNOWN
        return self.read_directory(directory).get(name, UNKNOWN)

    def find_reads(
        self, directory: str, scope: Evaluator, *, is_certain: bool
    ) -> Iterator[StateRead]:
        module = self.load(directory)
        self.calls_left -= 1
        if self.calls_left < 0 or (not module.is_valid and REMOTE_STATE in module.text):
            yield _ANY_STATE
            return
        for name, block in module.select("data", REMOTE_STATE).items():
            outputs = _find_read_outputs(module, name)
            for instance, exists in _list_instances(block, scope):
                keys = "backend", "config", "workspace"
                backend, config, workspace = (
                    instance.evaluate(block.attributes.get(key)) for key in keys
                )
                address = make_address(backend, config, workspace, self.inputs.module)
                yield StateRead(address, outputs, is_certain and exists and is_known(address))
        for block in module.select("data", _HCP_OUTPUTS).values():
            for instance, _ in _list_instances(block, scope):
                nodes = map(block.attributes.get, ("organization", "workspace"))
                names = (convert_to_text(instance.evaluate(node)) for node in nodes)
                yield StateRead(f"remote:{'/'.join(names)}", is_certain=False)
        for block in module.select("module").values():
            yield from self._follow_call(directory, block, scope, is_certain=is_certain)

    def _follow_call(
        self, directory: str, block: HclBlock, scope: Evaluator, *, is_certain: bool
    ) -> Iterator[StateRead]:
        source = convert_to_text(scope.evaluate(block.attributes.get("source"), ""))
        if not source.startswith(("./", "../", UNKNOWN)):
            return
        if not is_known(source):
            yield _ANY_STATE
            return
        child = posixpath.normpath(f"/{directory}/{source}").lstrip("/")
        module = self.load(child)
        if REMOTE_STATE in module.text or _HCP_OUTPUTS in module.text or module.select("module"):
            for instance, exists in _list_instances(block, scope):
                child_scope = self.make_scope(child, _evaluate_body(block, instance))
                yield from self.find_reads(child, child_scope, is_certain=is_certain and exists)


def _read_variable(block: HclBlock, argument: Any) -> Any:
    declared_type = block.attributes.get("type")
    if declared_type and "optional" in get_text(declared_type):  # the type adds attributes
        return UNKNOWN
    if argument is None:
        return Evaluator().evaluate(block.attributes.get("default"), UNKNOWN)
    return argument


def _list_instances(block: HclBlock, scope: Evaluator) -> list[tuple[Evaluator, bool]]:
    """Return the scope of each instance of a block, and whether it's certain to exist."""
    if "for_each" in block.attributes:
        try:
            items = list_items(scope.evaluate(block.attributes["for_each"]))
        except TypeError:
            return [(scope, False)]
        return [(scope.bind(each={"key": key, "value": value}), True) for key, value in items]
    count = scope.evaluate(block.attributes.get("count"), 1)
    if type(count) is not int or count > _MAX_MODULE_CALLS:
        return [(scope, False)]
    return [(scope.bind(count={"index": index}), True) for index in range(count)]


def _find_read_outputs(module: ParsedModule, name: str) -> frozenset[str] | None:
    """Return the outputs that a module names, or None if it uses the data source in another way."""
    if _UNUSUAL_REFERENCE.search(module.text):
        return None
    source = rf"{REMOTE_STATE}\.{re.escape(name)}(?![\w-])"
    pattern = rf"{source}(?:{_INSTANCE}\.outputs{_OUTPUT_NAME})?"
    names = [dot or bracket for dot, bracket in re.findall(pattern, module.text)]
    for alias, node in module.local_expressions.items():
        if re.fullmatch(rf"data\.{source}{_INSTANCE}\.outputs", get_text(node)) and "" in names:
            names.remove("")
            uses = re.findall(rf"\blocal\.{re.escape(alias)}(?![\w-]){_OUTPUT_NAME}", module.text)
            names += (dot or bracket for dot, bracket in uses)
    return None if "" in names else frozenset(names)
