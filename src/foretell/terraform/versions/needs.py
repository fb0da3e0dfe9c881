"""Read from a stack's files which tool and version it needs."""

import posixpath
from collections.abc import Iterable
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.terraform.cli import find_required_tool
from foretell.terraform.graph.configuration import find_local_calls, parse_module
from foretell.terraform.graph.units import Unit
from foretell.terraform.stack import DiskTree, Stack
from foretell.terraform.versions.atlantis import ATLANTIS_FILES
from foretell.terraform.versions.constraints import join_constraints, read_required_versions
from foretell.terraform.versions.pin_files import PIN_FILES
from foretell.terraform.versions.pins import VersionPin, find_pin
from foretell.text.paths import find_reachable, list_parents


class VersionNeeds(Frozen):
    """A stack's pin, or else the `problem` with its pins, and its modules' `required_version`."""

    pin: VersionPin | None = None
    problem: str | None = None
    constraints: tuple[str, ...] = ()

    @property
    def pinned(self) -> str | None:
        """The pin without its file, such as `terraform 1.5.7`."""
        return f"{self.pin.tool} {self.pin.version or ''}".rstrip() if self.pin else self.problem


def read_needs(stack: Stack) -> VersionNeeds:
    """Return the stack's pin and constraints."""

    def list_called(directory: str) -> Iterable[str]:
        return find_local_calls(directory, parse_module(stack.read_directory(directory))).values()

    roots = {stack.module, *(stack.unit.sources if stack.unit else ())}
    modules = {module for root in roots for module in find_reachable(root, list_called)}
    constraints: list[str] = []
    for module in sorted(modules):
        constraints += read_required_versions(stack.read_directory(module))

    needs = _read_pin(stack.tree, stack.module, stack.workspace, stack.unit)
    pin = needs.pin and replace(needs.pin, required=join_constraints(constraints))
    return VersionNeeds(pin, needs.problem, tuple(constraints))


def read_covered_pin(tree: Path, module: str, workspace: str | None, unit: Unit | None) -> str:
    """Return the `Stack.pin` for a directory, which may be missing. Approvals cover this text."""
    needs = _read_pin(tree, module, workspace, unit)
    return "invalid" if needs.problem else needs.pinned or ""


def _read_pin(tree: Path, module: str, workspace: str | None, unit: Unit | None) -> VersionNeeds:
    try:
        pin = find_pin(
            DiskTree(tree),
            module,
            workspace=workspace,
            required_tool=find_required_tool(tree / module, unit),
            default_tool="tofu" if unit else "terraform",
        )
    except AgentRejected as error:
        return VersionNeeds(problem=error.message)
    return VersionNeeds(pin)


def list_changed_pin_files(base: Stack, head: Stack) -> list[str]:
    """Return the edited files that may have changed a stack's pin, or none if it's the same.

    These aren't among the stack's files, because they also pin other tools and stacks.
    """
    if base.pin == head.pin:
        return []

    directories = {base.module, head.module, *list_parents(base.module), *list_parents(head.module)}
    paths = [posixpath.join(directory, name) for directory in directories for name in PIN_FILES]
    old = DiskTree(base.tree)
    new = DiskTree(head.tree)
    return [
        path for path in (*paths, *ATLANTIS_FILES) if old.read_text(path) != new.read_text(path)
    ]
