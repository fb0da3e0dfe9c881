"""Find the root modules that aren't targets, and check whether they use a target's state.

If a stack moves and the list of stacks doesn't follow, the stack looks removed. Destroying it would
delete the resources of the new directory:

    live/weir       s3:acme/weir    listed, but only the base has it
    live/barrage    s3:acme/weir    not listed

No config has the options of an unlisted module. It *certainly* uses a state if its own files lead
there, in the target's workspace or in the default one. It *may* use the state if the target's other
options could lead there. That is true for every module with an empty `backend` block, so it counts
only if the change adds the module or edits its backend.
"""

import asyncio
import posixpath
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Final

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.frozen import Frozen, NoRepr, replace
from foretell.model.sides import Sides
from foretell.system.tree import list_entries
from foretell.terraform.graph.configuration import CONFIGURATION_SUFFIXES
from foretell.terraform.graph.expressions import is_known
from foretell.terraform.graph.interface import StackInputs
from foretell.terraform.graph.states import may_take_over
from foretell.terraform.graph.units import UNIT_FILES, Unit, read_unit
from foretell.terraform.local.target_stack import TargetStack, read_interface
from foretell.terraform.stack import DiskTree, Stack, is_generated, read_module_files

_ROOT_FILES: Final = (*UNIT_FILES, "terraform.tfstate", "terraform.tfstate.d")
_HAS_BACKEND: Final = re.compile(r'\b(?:backend|cloud)(?:" *+:|(?: ++"?\w++"?)? *+\{)')
"""Matches `backend "s3" {` and `cloud {`, and `"backend":` in JSON."""


class _State(Frozen):
    """A target's state, and the options that select it."""

    address: NoRepr[str]
    inputs: StackInputs
    backend_files: tuple[str, ...]


class _Module(Frozen):
    """An unlisted directory.

    Attributes:
        shared: The directories that its unit includes or has as a source.
        uses: Whether it certainly uses a state, by the index of each target whose state it may use.
    """

    directory: str
    shared: set[str]
    uses: dict[int, bool]


def find_root_modules(tree: Path) -> set[str]:
    """Return the directories that have a backend, a state or a Terragrunt file."""
    directories = set()
    modules = set()
    for path in list_entries(tree, ""):
        names = path.split("/")
        for depth, name in enumerate(names):
            if name in _ROOT_FILES:
                directories.add("/".join(names[:depth]))
        if path.endswith(CONFIGURATION_SUFFIXES):
            modules.add(posixpath.dirname(path))

    for directory in modules - directories:
        if any(map(_HAS_BACKEND.search, read_module_files(tree, directory).values())):
            directories.add(directory)
    return {
        directory for directory in directories if not any(map(is_generated, directory.split("/")))
    }


async def add_unlisted_users(
    targets: Sequence[TargetStack], trees: Sides[Path], tools: AgentTools
) -> list[TargetStack]:
    """Return the targets, with `unlisted_users` for those that are removed or get a new state."""
    states = {
        index: _State(target.interface.address, target.inputs, target.backend_files)
        for index, target in enumerate(targets)
        if target.inputs and (target.is_removed or target.has_new_address)
    }
    root_modules = await tools.isolation.run(find_root_modules, trees.latest)
    directories = root_modules - {target.directory for target in targets}
    read_one = partial(tools.isolation.run, _read_module, trees, states)
    modules = await asyncio.gather(*map(read_one, sorted(directories)))

    shared = {path for module in modules for path in module.shared}
    shared.update(path for target in targets for path in _list_shared(target.unit))
    roots = [module for module in modules if module.directory not in shared]

    checked = list(targets)
    for index in states:
        users = {root.directory or ".": root.uses[index] for root in roots if index in root.uses}
        checked[index] = replace(targets[index], unlisted_users=users)
    return checked


def _list_shared(unit: Unit | None) -> set[str]:
    """Return the other directories with a unit's code. They aren't root modules."""
    if unit is None:
        return set()
    included = {posixpath.dirname(path) for path in unit.includes if path.endswith(UNIT_FILES)}
    return (included | unit.sources) - {unit.directory}


def _read_module(trees: Sides[Path], states: Mapping[int, _State], directory: str) -> _Module:
    base, head = (
        Stack(tree, directory, var_files=(), files={}, unit=read_unit(DiskTree(tree), directory))
        for tree in trees
    )
    interface = read_interface(head, StackInputs(directory))
    is_added = not (base.unit or base.read_directory(directory))
    is_new = is_added or interface.changes_state(read_interface(base, StackInputs(directory)))
    read_own_address = cache(partial(_read_own_address, head))

    uses = {}
    for index, state in states.items():
        addresses = {
            interface.address,
            read_own_address(state.inputs.workspace, state.backend_files),
        }
        if is_known(state.address) and state.address in addresses:
            uses[index] = True
        elif is_new:
            addresses.add(read_interface(head, replace(state.inputs, module=directory)).address)
            if any(may_take_over(state.address, address) for address in addresses):
                uses[index] = False
    return _Module(directory, _list_shared(head.unit), uses)


def _read_own_address(module: Stack, workspace: str, backend_files: tuple[str, ...]) -> str:
    """Return a module's address, with its own copies of a target's backend files if it has them."""
    with suppress(AgentRejected):
        module = module.with_backend([name for name in backend_files if ".." not in name], {})
    inputs = StackInputs(module.module, workspace=workspace, backend_config=module.backend_config)
    return read_interface(module, inputs).address
