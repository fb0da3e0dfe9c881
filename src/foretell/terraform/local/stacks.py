"""Read the stacks of a repository's targets, without running Terraform."""

import asyncio
import os
import posixpath
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final

from foretell.engine.agent.interface import AgentTools
from foretell.engine.targets.template_inputs import digest_config
from foretell.errors import AgentRejected
from foretell.model.context import DispatchContext, Side
from foretell.model.plan import InvocationId
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.tree import list_entries
from foretell.terraform.graph.configuration import (
    CONFIGURATION_SUFFIXES,
    VAR_FILE_SUFFIXES,
    StackInputs,
    StackInterface,
    StateRead,
    parse_module,
    read_interface,
)
from foretell.terraform.graph.expressions import UNKNOWN, convert_to_text, is_known, may_be_equal
from foretell.terraform.graph.order import StackGraph, StackLink, StackNode
from foretell.terraform.graph.states import TREE, make_address
from foretell.terraform.graph.units import Unit
from foretell.terraform.local.config import INPUT_PREFIX, TerraformConfig
from foretell.terraform.local.preflight import run_preflight_checks
from foretell.terraform.local.side import PreparedSide, check_out_stack, prepare_side
from foretell.terraform.missing_content import require_content
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE
from foretell.terraform.stack import (
    Stack,
    digest_entry,
    is_generated,
    read_module_files,
    read_stack,
)
from foretell.text.nested import find_strings, get_map

_ROOT_FILES: Final = ("terragrunt.hcl", "terraform.tfstate")
_HAS_BACKEND: Final = re.compile(r'\b(?:backend|cloud)(?:" *+:|(?: ++"?\w++"?)? *+\{)')
_NAMES_VAR_FILE: Final = re.compile(r'tfvars(?:\.json)?\\?"|\bfileset\(')


@dataclass(frozen=True, slots=True)
class TargetStack:
    """The stack of one invocation. `directory` is its root module, or None if that can't be read.

    `changed_files` are those of its files that differ between the revisions, or None if that's
    unknown. With an `error`, it can't be planned. A stack that isn't `is_target` is planned by
    another agent or by none, and has the `context` of a target.
    """

    context: DispatchContext
    directory: str | None = None
    interface: StackInterface = field(default_factory=StackInterface)
    depends_on: tuple[str, ...] = ()
    is_changed: bool = True
    changed_files: tuple[str, ...] | None = None
    error: str = ""
    unit: Unit | None = None
    is_target: bool = True
    problems: tuple[str, ...] = ()
    """Why a plan wouldn't be the one that the team gets."""
    ambiguity_if_no_state: str = ""
    """Set if the stack is a guess, and the change doesn't add it. Then it must have a state."""
    has_new_address: bool = False
    """Whether the change adds the stack, or gives it another state."""

    @property
    def is_removed(self) -> bool:
        """Whether only the base has this target."""
        return self.is_target and self.context.proposed is None


@dataclass(frozen=True, slots=True)
class RepositoryStacks:
    """The stacks by their names in `graph`, and the name of each invocation's stack."""

    graph: StackGraph
    stacks: Mapping[str, TargetStack]
    names: Mapping[InvocationId, str]

    def find_heirs(self, name: str) -> dict[str, bool]:
        """Return the targets that may have the state of a removed one, and whether that's sure."""
        old, heirs = self.stacks[name], {}
        for other, new in self.stacks.items() if old.is_removed else ():
            addresses = old.interface.address, new.interface.address
            if new.is_target and not new.is_removed:
                if addresses[0] == addresses[1] and is_known(addresses[0]):
                    return {other: True}
                # A state in the repository can move with its directory.
                may_be_same = may_be_equal(*addresses) or all(TREE in item for item in addresses)
                is_unclear = new.problems and new.directory == old.directory
                if is_unclear or (may_be_same and new.context.current is None):
                    heirs[other] = False
        return heirs


async def read_stacks(
    contexts: Sequence[DispatchContext], tools: AgentTools, *, only_targets: bool = False
) -> RepositoryStacks:
    """Return the stacks of the `terraform` agent's contexts, and others that they may read.

    Raises AgentUnavailable.
    """
    targets = await asyncio.gather(*(read_target_stack(context, tools) for context in contexts))
    targets = _reject_shared_states(targets)
    if not only_targets and _reads_other_stacks(targets):
        targets += await _read_other_stacks(targets, tools)
    stacks = dict(zip(_make_names(targets), targets, strict=True))
    nodes, shadowed = [], set(_list_shadowed(stacks))
    upstreams = {name: stack for name, stack in stacks.items() if name not in shadowed}
    for name, stack in list(stacks.items()):
        links: tuple[StackLink, ...] = ()
        try:
            links = tuple(_link_dependencies(stack, upstreams))
        except AgentRejected as error:
            stacks[name] = replace(stack, error=error.message)
        interface = stack.interface
        if name in shadowed:
            interface = replace(interface, address=f"shadowed:{name}", outputs=frozenset())
        nodes.append(StackNode(name, interface, links, stack.is_changed, stack.is_removed))
    names = {stack.context.invocation_id: name for name, stack in stacks.items() if stack.is_target}
    return RepositoryStacks(StackGraph(nodes), stacks, names)


async def read_target_stack(context: DispatchContext, tools: AgentTools) -> TargetStack:
    """Return one stack, compared with the base's. If it can't be read, it counts as changed."""
    try:
        stack, inputs, config = await _read_side(context, context.side, tools)
    except AgentRejected:  # its plan reports the error
        return TargetStack(context)
    interface = await tools.isolation.run(_read_interface, stack, inputs)
    target = TargetStack(context, stack.module, interface, (*config.depends_on,), unit=stack.unit)
    if context.revisions is None:
        return target
    target = replace(target, problems=await run_preflight_checks(context, config, stack, tools))
    if not (context.current and context.proposed):
        changes = await CheckoutProvider(tools.settings).compare(*context.revisions)
        is_own = stack.tree in (changes.base.resolve(), changes.head.resolve())
        files = await tools.isolation.run(_digest_inputs, stack, interface.address)
        changed = tuple(sorted(changes.files & set(files))) if is_own else None
        return replace(target, changed_files=changed, has_new_address=context.current is None)
    target = replace(target, ambiguity_if_no_state=context.side.guesses.ambiguity_if_no_state)
    try:
        base, base_inputs, _ = await _read_side(context, context.current, tools)
    except AgentRejected:
        return target
    changed_files = await tools.isolation.run(_list_changed_files, base, stack, interface.address)
    configs = {digest_config("", side) for side in (context.current, context.proposed)}
    old = interface
    if changed_files or inputs != base_inputs:
        old = await tools.isolation.run(_read_interface, base, base_inputs)
        interface = _add_outputs(interface, old)
    return replace(
        target,
        interface=interface,
        is_changed=bool(changed_files) or len(configs) > 1 or inputs != base_inputs,
        changed_files=changed_files,
        has_new_address=old.address != interface.address,
    )


async def has_equal_inputs(context: DispatchContext, tools: AgentTools) -> bool:
    """Return whether both sides have the same config and the same files. Raises AgentError."""
    if context.current is None:
        return False

    base, base_inputs, base_config = await _read_side(context, context.current, tools)
    head, head_inputs, head_config = await _read_side(context, context.side, tools)
    # The repository's URL may name the revision.
    base_config = base_config.model_copy(update={"repository": head_config.repository})
    if base_config != head_config or base_inputs != head_inputs:
        return False

    await tools.isolation.run(require_content, head)
    interface = await tools.isolation.run(_read_interface, head, head_inputs)
    return not await tools.isolation.run(_list_changed_files, base, head, interface.address)


def _reject_shared_states(targets: Sequence[TargetStack]) -> list[TargetStack]:
    """Give a problem to each stack that starts to use the state of another one.

    Otherwise, a change could plan production's state under the name and the rules of staging.
    """
    checked = []
    for stack in targets:
        address = stack.interface.address
        others = targets if stack.has_new_address and is_known(address) else ()
        owners = [x for x in others if x.interface.address == address and not x.is_removed]
        owner = next((x for x in owners if _identify(x) != _identify(stack)), None)
        problems = stack.problems
        if owner:
            name = f"{owner.directory or '.'} in {owner.context.side.environment['name']}"
            problems += (
                f"this stack would have the same state as {name}. Give it another backend key or "
                "workspace",
            )
        checked.append(replace(stack, problems=problems))
    return checked


def _identify(stack: TargetStack) -> tuple[object, ...]:
    side = stack.context.side
    return tuple(item["id"] for item in (side.deployment, side.environment, side.resource))


def _list_shadowed(stacks: Mapping[str, TargetStack]) -> Iterator[str]:
    """Yield the second plans of targets, with the base's config (ADR 30). They aren't applied."""
    seen = set()
    for name, stack in stacks.items():
        key = (
            *_identify(stack),
            stack.context.agent.name,
            stack.directory,
            stack.interface.address,
        )
        if key in seen:
            yield name
        seen.add(key)


def _reads_other_stacks(targets: Sequence[TargetStack]) -> bool:
    """Return whether a target may depend on a stack that isn't a target."""
    addresses = {stack.interface.address for stack in targets if is_known(stack.interface.address)}
    directories = {stack.directory for stack in targets}
    return any(
        not addresses.issuperset(read.address for read in stack.interface.reads)
        or not directories.issuperset(_list_declared_directories(stack))
        or not directories.issuperset(stack.unit.dependencies if stack.unit else ())
        for stack in targets
    )


async def _read_other_stacks(
    targets: Sequence[TargetStack], tools: AgentTools
) -> list[TargetStack]:
    """Return the repository's root modules that aren't among `targets`."""
    context = targets[0].context
    if context.revisions is None:
        return []
    checkouts, run = CheckoutProvider(tools.settings), tools.isolation.run
    trees = [await checkouts.check_out(checkout) for checkout in context.revisions]
    directories = await run(_find_root_modules, trees) - {stack.directory for stack in targets}
    addresses = {read.address for stack in targets for read in stack.interface.reads}
    read = partial(run, _read_other_stack, context, trees, addresses)
    return await asyncio.gather(*map(read, sorted(directories)))


def _find_root_modules(trees: Sequence[Path]) -> set[str]:
    """Return the directories that have a backend, a state or a Terragrunt unit."""
    directories = set()
    for tree in trees:
        paths = list(map(posixpath.split, list_entries(tree, "")))
        directories |= {directory for directory, name in paths if name in _ROOT_FILES}
        modules = {directory for directory, name in paths if name.endswith(CONFIGURATION_SUFFIXES)}
        for directory in modules - directories:
            if any(map(_HAS_BACKEND.search, read_module_files(tree, directory).values())):
                directories.add(directory)
    return {
        directory for directory in directories if not any(map(is_generated, directory.split("/")))
    }


def _read_other_stack(
    context: DispatchContext, trees: Sequence[Path], addresses: Collection[str], directory: str
) -> TargetStack:
    """Without a config, its workspace is unknown, unless `addresses` has its default one."""
    sides = []
    for tree in trees:
        with suppress(AgentRejected):
            sides.append(read_stack(tree, directory or ".", is_standalone=True))
    interfaces = [_read_interface(stack, StackInputs(directory)) for stack in sides]
    interface = interfaces[-1] if sides else StackInterface(outputs=frozenset())
    if sides and interface.address not in addresses:
        interface = _read_interface(sides[-1], StackInputs(directory, workspace=UNKNOWN))
    return TargetStack(
        context,
        directory,
        _add_outputs(interface, interfaces[0]) if sides else interface,
        is_changed=len(sides) < len(trees) or sides[0].files != sides[-1].files,
        unit=sides[-1].unit if sides else None,
        is_target=False,
    )


def _add_outputs(interface: StackInterface, base: StackInterface) -> StackInterface:
    """Add the base's outputs, because the reader of a removed output depends on the stack too."""
    old, new = base.outputs, interface.outputs
    outputs = None if old is None or new is None else old | new
    return replace(interface, outputs=outputs, sensitive=base.sensitive | interface.sensitive)


async def _read_side(
    context: DispatchContext, side: Side, tools: AgentTools
) -> tuple[Stack, StackInputs, TerraformConfig]:
    """Return a side's files, inputs and config. Missing secrets are unknown values."""
    prepared = await _prepare_with_available_secrets(context, side, tools)
    config = prepared.config
    stack = await check_out_stack(context, side, config, tools, is_standalone=True)
    variables = dict.fromkeys(find_strings(side.agent_config.get("env")), UNKNOWN)
    secret_keys = get_map(side.agent_config, "backendConfig")
    inputs = StackInputs(
        stack.module,
        stack.var_files,
        config.workspace or DEFAULT_WORKSPACE,
        {**stack.backend_config, **(config.backend_config or dict.fromkeys(secret_keys, UNKNOWN))},
        {
            name.removeprefix(INPUT_PREFIX): value
            for name, value in (variables | prepared.variables).items()
            if name.startswith(INPUT_PREFIX)
        }
        | config.vars,
    )
    return stack, inputs, config


async def _prepare_with_available_secrets(
    context: DispatchContext, side: Side, tools: AgentTools
) -> PreparedSide:
    for omitted_keys in (("planKey",), ("planKey", "env")):
        with suppress(AgentRejected):
            return await prepare_side(context, side, tools, omitted_keys)
    return await prepare_side(context, side, tools, ("planKey", "env", "backendConfig"))


def _read_interface(stack: Stack, inputs: StackInputs) -> StackInterface:
    unit = stack.unit
    if unit is None:
        return read_interface(inputs, stack.read_directory)
    reads: list[StateRead] = []
    for directory in sorted({unit.directory, *unit.sources}):
        # An input that can't be evaluated may replace any default.
        names = parse_module(stack.read_directory(directory)).select("variable")
        values = {name: convert_to_text(unit.inputs.get(name)) for name in names}
        module = replace(inputs, module=directory, variables={**values, **inputs.variables})
        reads += read_interface(module, stack.read_directory).reads
    backend, config = (unit.remote_state.get(key, UNKNOWN) for key in ("backend", "config"))
    config = {**config, **inputs.backend_config} if isinstance(config, dict) else UNKNOWN
    return StackInterface(
        make_address(backend, config, inputs.workspace, unit.directory),
        tuple(reads),
        backend_settings=repr((backend, config, inputs.workspace)),
    )


def _list_changed_files(base: Stack, head: Stack, address: str) -> tuple[str, ...]:
    """Return the files that differ. `address` is that of the stack's state, which may be one."""
    before, after = (_digest_inputs(stack, address) for stack in (base, head))
    return tuple(sorted(path for path in before | after if before.get(path) != after.get(path)))


def _digest_inputs(stack: Stack, address: str) -> dict[str, str]:
    digests = {**stack.files, **stack.states}
    _, is_in_tree, path = address.partition(f":{TREE}/")
    if is_in_tree and is_known(path) and os.path.isfile(stack.tree / path):
        digests[path] = digest_entry(stack.tree / path)
    for path in _list_unused_var_files(stack):
        del digests[path]
    return digests | {path: digest_entry(stack.tree / path) for path in stack.backend_files}


def _list_unused_var_files(stack: Stack) -> list[str]:
    """Return the variables files of other environments, unless the code may read them."""
    is_var_file = partial(_has_suffix, (*VAR_FILE_SUFFIXES, ".tfbackend"))
    unused = [
        path
        for path in filter(is_var_file, stack.files)
        if path not in stack.var_files and not stack.loads_automatically(path)
    ]
    if not unused or any(digest.startswith("link") for digest in stack.files.values()):
        return []
    code = filter(partial(_has_suffix, (*CONFIGURATION_SUFFIXES, ".hcl")), stack.files)
    texts = ((stack.tree / path).read_text("utf-8", "replace") for path in code)
    return [] if any(map(_NAMES_VAR_FILE.search, texts)) else unused


def _has_suffix(suffixes: tuple[str, ...], path: str) -> bool:
    return path.endswith(suffixes)


def _make_names(stacks: Sequence[TargetStack]) -> Iterator[str]:
    """Name each stack after its directory. Add its environment if it shares the directory."""
    directories, used = Counter(stack.directory for stack in stacks), Counter[str]()
    for stack in stacks:
        side = stack.context.side
        name = stack.directory or str(side.resource["name"])
        if directories[stack.directory] > 1:
            name += f" ({side.environment['name']})"
        used[name] += 1
        yield name if used[name] == 1 else f"{name} #{used[name]}"


def _list_declared_directories(stack: TargetStack) -> list[str]:
    return [
        posixpath.normpath(f"/{stack.directory}/{path}").lstrip("/") for path in stack.depends_on
    ]


def _link_dependencies(
    stack: TargetStack, stacks: Mapping[str, TargetStack]
) -> Iterator[StackLink]:
    """Yield the links of `dependsOn`, and of a unit's dependencies."""
    for directory in _list_declared_directories(stack):
        names = _select_upstreams(stack, directory, stacks)
        if not names:
            raise AgentRejected(
                f"dependsOn: the directory {directory or '.'} has no stack. "
                "Use the path of a stack, relative to repository.path"
            )
        yield from map(StackLink, names)
    for directory, outputs in stack.unit.dependencies.items() if stack.unit else ():
        for name in _select_upstreams(stack, directory, stacks):
            yield StackLink(name, outputs)


def _select_upstreams(
    stack: TargetStack, directory: str, stacks: Mapping[str, TargetStack]
) -> list[str]:
    """Return the stacks in a directory. If some are in the environment of `stack`, only those."""
    environment = stack.context.side.environment["name"]
    names = [name for name in stacks if stacks[name].directory == directory]
    same = [name for name in names if stacks[name].context.side.environment["name"] == environment]
    return same or names
