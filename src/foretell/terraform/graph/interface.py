"""Read a stack's *interface* from its code: its state, its outputs, and the states that it reads.

`order.py` links stacks by comparing the addresses (see `states.py`) in their interfaces. An address
usually depends on variables, so this module evaluates the root module with the stack's inputs, and
follows calls to local modules with their arguments:

    data "terraform_remote_state" "vpc" {
      backend = "s3"
      config  = { bucket = "acme", key = "${var.env}/vpc" }       address: s3:acme/prod/vpc
    }
    locals { id = data.terraform_remote_state.vpc.outputs.id }    outputs: id

A missed read hides a change. So code that can't be evaluated counts as a read of any state that
fits, or of any output. Modules that `init` downloads aren't read.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from foretell.frozen import Frozen, NoRepr
from foretell.terraform.graph.configuration import (
    LOCAL_SOURCE_PREFIXES,
    DirectoryReader,
    ParsedModule,
    evaluate_body,
    parse_module,
    read_values,
    resolve_source,
)
from foretell.terraform.graph.expressions import (
    UNKNOWN,
    Evaluator,
    convert_to_text,
    is_known,
    list_items,
)
from foretell.terraform.graph.hcp import CLOUD_BACKEND, HcpWorkspace, locate_hcp_state
from foretell.terraform.graph.states import flatten_settings, make_address, make_tree_path
from foretell.terraform.graph.syntax import HclBlock, get_text
from foretell.terraform.names import AUTO_VAR_FILE, DEFAULT_WORKSPACE
from foretell.terraform.plan.approval import LOCAL_BACKEND, StateBackend
from foretell.terraform.plan.plan import REMOTE_STATE
from foretell.text.paths import join

_OUTPUT_NAME: Final = r'(?:\.([\w-]++)|\["([\w-]++)"\])?'
"""An optional `.name` or `["name"]`, with one group for each form."""
_INSTANCE_KEY: Final = r"(?:\[[^\[\]\n]{1,200}+\]|\.\*|\.\d++)?"
"""An optional `[key]`, `.*` or `.0`."""
_UNUSUAL_REFERENCE: Final = re.compile(rf'\b{REMOTE_STATE}(?!"|\.[\w-]|[ \t]++["\w`])')
"""A use such as `terraform_remote_state["vpc"]`, but not `….vpc`, a block's header, or prose."""
_HCP_OUTPUTS: Final = "tfe_outputs"
_LOCAL_SOURCE: Final = re.compile(r'\bsource *+= *+"(\.\.?/[^"\n]*+)"')
_MAX_MODULE_CALLS: Final = 2000
"""Also the largest `count` whose instances are evaluated one by one."""


class StackInputs(Frozen):
    """The options that select one stack of a root module. Paths start at the repository's top.

    Attributes:
        module: The root module's directory.
        variables: The values of `TF_VAR_…`, without that prefix. Variables files override them.
        overrides: The values of `-var`, which override the files.
        environment: Terraform's environment variables, which can complete a `cloud` block.
    """

    module: str
    var_files: Sequence[str] = ()
    workspace: str = DEFAULT_WORKSPACE
    backend_config: NoRepr[Mapping[str, Any]] = msgspec.field(default_factory=dict)
    variables: NoRepr[Mapping[str, str]] = msgspec.field(default_factory=dict)
    overrides: NoRepr[Mapping[str, str]] = msgspec.field(default_factory=dict)
    environment: NoRepr[Mapping[str, str]] = msgspec.field(default_factory=dict)


class StateRead(Frozen):
    """An instance of `terraform_remote_state` or `tfe_outputs`.

    Attributes:
        outputs: The outputs that the code uses, or None if it may use any.
        is_certain: False if the address has unknown parts, or if the instance may not exist.
    """

    address: NoRepr[str]
    outputs: frozenset[str] | None = None
    is_certain: bool = True


_ANY_STATE: Final = StateRead(UNKNOWN, is_certain=False)


@dataclass(frozen=True, slots=True)
class StackInterface:
    """The address of a stack's state, the states that it reads, and the names of its outputs.

    Attributes:
        outputs: None if they're unknown.
        sensitive: The outputs that may be sensitive.
        public: The outputs that are declared without `sensitive`.
        backend_settings: An opaque text that changes with the backend's type, config or workspace,
            even if the address is unknown.
        backend_config: The backend's `flatten_settings`, as far as they can be read.
    """

    address: str = field(default=UNKNOWN, repr=False)
    reads: tuple[StateRead, ...] = ()
    outputs: frozenset[str] | None = None
    sensitive: frozenset[str] = frozenset()
    public: frozenset[str] = frozenset()
    backend_settings: str = field(default="", repr=False, compare=False)
    backend_config: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)

    def changes_state(self, base: StackInterface) -> bool:
        """Return whether the address differs from the base's, or an unknown one is edited."""
        is_edited = self.backend_settings != base.backend_settings
        return self.address != base.address or (is_edited and not is_known(self.address))


def read_interface(inputs: StackInputs, read_directory: DirectoryReader) -> StackInterface:
    """Return the interface of the stack that `inputs` select."""
    try:
        return _StackReader(inputs, read_directory).read_interface()
    except RecursionError:  # a module calls itself
        return StackInterface(reads=(_ANY_STATE,))


def read_declared_backend(inputs: StackInputs, read_directory: DirectoryReader) -> StateBackend:
    """Return the backend in the root module's code, as far as its files can be parsed."""
    reader = _StackReader(inputs, read_directory)
    backend, config = _read_backend(reader.load(inputs.module), reader.make_root_scope())
    return StateBackend(backend, config, inputs.workspace)


def list_encryption_settings(inputs: StackInputs, read_directory: DirectoryReader) -> list[str]:
    """Return the settings of the state's encryption as `path=value`. They may contain secrets.

    Source: OpenTofu's docs, "State and Plan Encryption".
    """
    reader = _StackReader(inputs, read_directory)
    root = reader.load(inputs.module)
    terraform_block = root.blocks.get(("terraform",))
    if "encryption" not in root.text or terraform_block is None:
        return []

    unrelated = ("encryption.plan.", "encryption.remote_state_data_sources.")
    return sorted(
        setting
        for setting in _list_settings(terraform_block, reader.make_root_scope(), prefix="")
        if setting.startswith("encryption") and not setting.startswith(unrelated)
    )


def _list_settings(block: HclBlock, scope: Evaluator, prefix: str) -> Iterator[str]:
    """Yield `path=value` for each attribute, at any depth. An unknown value adds its source."""
    for name, node in block.attributes.items():
        value = scope.evaluate(node)
        expression = "" if is_known(value) else "".join(get_text(node).split())
        yield f"{prefix}{name}={value!r}{expression}"

    for child in block.blocks:
        child_name = ".".join((child.type, *child.labels))
        yield from _list_settings(child, scope, f"{prefix}{child_name}.")


@dataclass(slots=True)
class _StackReader:
    """Evaluates the modules of one stack. `modules` caches them by directory."""

    inputs: StackInputs
    read_directory: DirectoryReader
    modules: dict[str, ParsedModule] = field(default_factory=dict)
    followed_unparsed: set[str] = field(default_factory=set)
    calls_left: int = _MAX_MODULE_CALLS

    def read_interface(self) -> StackInterface:
        inputs = self.inputs
        root = self.load(inputs.module)
        scope = self.make_root_scope()
        all_reads = self._find_reads(inputs.module, scope, is_certain=True)
        reads = tuple(dict.fromkeys(all_reads))
        if not root.is_valid:
            return StackInterface(reads=reads)

        backend, config_in_code = _read_backend(root, scope)
        config = {**config_in_code, **inputs.backend_config}
        located = locate_hcp_state(StateBackend(backend, config), inputs.environment).settings
        code = [sorted(_list_settings(block, scope, prefix="")) for block in root.backend_blocks]
        outputs = root.select("output")
        sensitive = frozenset(
            name
            for name, block in outputs.items()
            if scope.evaluate(block.attributes.get("sensitive"))  # true or UNKNOWN
        )
        return StackInterface(
            address=make_address(backend, located, inputs.workspace, inputs.module),
            reads=reads,
            outputs=frozenset(outputs),
            sensitive=sensitive,
            public=frozenset(outputs) - sensitive,
            backend_settings=repr((backend, config, inputs.workspace, code)),
            backend_config=flatten_settings(config),
        )

    def load(self, directory: str) -> ParsedModule:
        if directory not in self.modules:
            self.modules[directory] = parse_module(self.read_directory(directory))
        return self.modules[directory]

    def make_root_scope(self) -> Evaluator:
        return self._make_scope(self.inputs.module, self._read_root_variables())

    def _read_root_variables(self) -> dict[str, Any]:
        """Return the root module's inputs (Terraform, "Variable Definition Precedence")."""
        root_directory = self.inputs.module
        values = _parse_text_values(self.inputs.variables)

        # Later files win: `terraform.tfvars`, then `*.auto.tfvars`, then `-var-file`.
        auto_names = filter(AUTO_VAR_FILE.search, self.read_directory(root_directory))
        ordered_names = sorted(auto_names, key=lambda name: (".auto." in name, name))
        auto_files = [posixpath.join(root_directory, name) for name in ordered_names]
        for path in (*auto_files, *self.inputs.var_files):
            directory, name = posixpath.split(path)
            text = self.read_directory(directory).get(name)
            file_values = None if text is None else read_values(name, text)
            if file_values is None:  # a missing or invalid file may set any variable
                file_values = dict.fromkeys(self.load(root_directory).select("variable"), UNKNOWN)
            values |= file_values
        return values | _parse_text_values(self.inputs.overrides)

    def _make_scope(self, directory: str, arguments: Mapping[str, Any]) -> Evaluator:
        module = self.load(directory)
        working_directory = make_tree_path(self.inputs.module)
        module_path = posixpath.relpath(f"/{directory}", f"/{self.inputs.module}")
        names = {
            "var": {
                name: _read_variable(block, arguments.get(name))
                for name, block in module.select("variable").items()
            },
            "path": {"module": module_path, "root": ".", "cwd": working_directory},
            "terraform": {"workspace": self.inputs.workspace},
        }
        return Evaluator(
            names=names if module.is_valid else {},
            directory=working_directory,
            local_expressions=module.local_expressions,
            functions={"file": self._read_file},
        )

    def _read_file(self, path: str) -> str:
        """Evaluate `file` for the files that `read_directory` returns, such as a backend file."""
        directory, name = posixpath.split(join(self.inputs.module, path))
        if not is_known(path) or directory.startswith(("/", "..")):
            return UNKNOWN
        return self.read_directory(directory).get(name, UNKNOWN)

    def _find_reads(
        self, directory: str, scope: Evaluator, *, is_certain: bool
    ) -> Iterator[StateRead]:
        """Yield the reads of a module's instance. `is_certain` is False if it may not exist."""
        module = self.load(directory)
        self.calls_left -= 1
        if self.calls_left < 0 or (not module.is_valid and _mentions_states(module)):
            yield _ANY_STATE
            return
        if not module.is_valid:
            yield from self._follow_unparsed_calls(directory, module)
            return

        for name, block in module.select("data", REMOTE_STATE).items():
            outputs = _find_used_outputs(module, name)
            for instance in _list_instances(block, scope):
                address = self._evaluate_address(block, instance.scope)
                is_read_certain = is_certain and instance.is_certain and is_known(address)
                yield StateRead(address, outputs, is_read_certain)

        for block in module.select("data", _HCP_OUTPUTS).values():
            for instance in _list_instances(block, scope):
                yield StateRead(_evaluate_hcp_address(block, instance.scope), is_certain=False)

        for block in module.select("module").values():
            yield from self._follow_call(directory, block, scope, is_certain=is_certain)

    def _evaluate_address(self, remote_state: HclBlock, scope: Evaluator) -> str:
        return make_address(
            backend=scope.evaluate(remote_state.attributes.get("backend")),
            config=scope.evaluate(remote_state.attributes.get("config")),
            workspace=scope.evaluate(remote_state.attributes.get("workspace")),
            module=self.inputs.module,
        )

    def _follow_call(
        self, directory: str, call: HclBlock, scope: Evaluator, *, is_certain: bool
    ) -> Iterator[StateRead]:
        source = convert_to_text(scope.evaluate(call.attributes.get("source"), default=""))
        may_be_local = source.startswith((*LOCAL_SOURCE_PREFIXES, UNKNOWN))
        if not may_be_local:
            return
        if not is_known(source):
            yield _ANY_STATE
            return

        child = resolve_source(directory, source)
        module = self.load(child)
        if _mentions_states(module) or module.select("module") or not module.is_valid:
            for instance in _list_instances(call, scope):
                child_scope = self._make_scope(child, evaluate_body(call, instance.scope))
                is_child_certain = is_certain and instance.is_certain
                yield from self._find_reads(child, child_scope, is_certain=is_child_certain)

    def _follow_unparsed_calls(self, directory: str, module: ParsedModule) -> Iterator[StateRead]:
        """Follow the local sources in a module's text, with any arguments.

        The grammar rejects some valid code, such as `1e3`, so Terraform may still plan the module.
        """
        if directory in self.followed_unparsed:  # a comment may name the module itself
            return
        self.followed_unparsed.add(directory)

        for source in dict.fromkeys(_LOCAL_SOURCE.findall(module.text)):
            child = resolve_source(directory, source)
            arguments = dict.fromkeys(self.load(child).select("variable"), UNKNOWN)
            yield from self._find_reads(child, self._make_scope(child, arguments), is_certain=False)


def _mentions_states(module: ParsedModule) -> bool:
    return REMOTE_STATE in module.text or _HCP_OUTPUTS in module.text


def _parse_text_values(texts: Mapping[str, str]) -> dict[str, Any]:
    # Terraform parses a value like `[…]` as HCL, but only if the variable has a complex type.
    return {
        name: UNKNOWN if text.lstrip().startswith(("[", "{")) else text
        for name, text in texts.items()
    }


def _read_backend(root: ParsedModule, scope: Evaluator) -> tuple[str, dict[str, Any]]:
    """Return the backend's type and config. The last block wins, as in an override file."""
    backend = LOCAL_BACKEND
    config = {}
    for block in root.settings_blocks:
        if block.type == "backend" and block.labels:
            backend = block.labels[0]
            config = evaluate_body(block, scope)
        elif block.type == "cloud":
            backend = CLOUD_BACKEND
            config = evaluate_body(block, scope)
    return backend, config


def _evaluate_hcp_address(tfe_outputs: HclBlock, scope: Evaluator) -> str:
    organization = scope.evaluate(tfe_outputs.attributes.get("organization"))
    workspace = scope.evaluate(tfe_outputs.attributes.get("workspace"))
    hostname = UNKNOWN  # a setting of the provider
    return HcpWorkspace(hostname, convert_to_text(organization), convert_to_text(workspace)).address


def _read_variable(declaration: HclBlock, argument: Any) -> Any:
    declared_type = declaration.attributes.get("type")
    # With `optional(…)` in the type, Terraform adds attributes to the value.
    if declared_type and "optional" in get_text(declared_type):
        return UNKNOWN
    if argument is None:
        return Evaluator().evaluate(declaration.attributes.get("default"), default=UNKNOWN)
    return argument


class _Instance(Frozen):
    """An instance of a block, whose `scope` has its `each` or `count`.

    If those can't be evaluated, one uncertain instance stands for any number of them.
    """

    scope: Evaluator
    is_certain: bool = True


def _list_instances(block: HclBlock, scope: Evaluator) -> list[_Instance]:
    if "for_each" in block.attributes:
        try:
            items = list_items(scope.evaluate(block.attributes["for_each"]))
        except TypeError:
            return [_Instance(scope, is_certain=False)]
        return [_Instance(scope.bind(each={"key": key, "value": value})) for key, value in items]

    count = scope.evaluate(block.attributes.get("count"), default=1)
    if type(count) is not int or count > _MAX_MODULE_CALLS:
        return [_Instance(scope, is_certain=False)]
    return [_Instance(scope.bind(count={"index": index})) for index in range(count)]


def _find_used_outputs(module: ParsedModule, name: str) -> frozenset[str] | None:
    """Return the outputs of the remote state `name` that a module uses, or None if it may use any.

    >>> def find(code):
    ...     return _find_used_outputs(parse_module({"main.tf": code}), "vpc")
    >>> find("locals { id = data.terraform_remote_state.vpc.outputs.id }")
    frozenset({'id'})
    >>> find("locals { ids = values(data.terraform_remote_state.vpc.outputs) }") is None
    True
    """
    if _UNUSUAL_REFERENCE.search(module.text):
        return None

    data_source = rf"{REMOTE_STATE}\.{re.escape(name)}(?![\w-])"
    uses = _list_uses(rf"{data_source}(?:{_INSTANCE_KEY}\.outputs{_OUTPUT_NAME})?", module.text)

    # A local that is exactly `data.….outputs` doesn't use all outputs. Count its own uses instead.
    all_outputs = rf"data\.{data_source}{_INSTANCE_KEY}\.outputs"
    for alias, node in module.local_expressions.items():
        if re.fullmatch(all_outputs, get_text(node)) and None in uses:
            uses.remove(None)  # only one: the local's own definition
            uses += _list_uses(rf"\blocal\.{re.escape(alias)}(?![\w-]){_OUTPUT_NAME}", module.text)

    return None if None in uses else frozenset(filter(None, uses))


def _list_uses(pattern: str, text: str) -> list[str | None]:
    """Return the `_OUTPUT_NAME` in each match of a pattern, or None for a match without one."""
    return [dotted or indexed or None for dotted, indexed in re.findall(pattern, text)]
