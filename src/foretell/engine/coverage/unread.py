"""Decide whether a changed file that no target reads blocks, warns, or deploys nothing."""

import os
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from foretell.engine.coverage.calculator import CoverageCalculator
from foretell.engine.coverage.checkouts import ComparedCheckouts
from foretell.engine.coverage.config_paths import find_side_paths
from foretell.engine.coverage.file_types import InputType, may_be_input
from foretell.frozen import replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import Policy
from foretell.model.plan import UnreadFile
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.system.reads import Changes
from foretell.text.globs import matches_any
from foretell.text.paths import list_parents

UNLIKELY_INPUTS = (InputType.YAML, InputType.ENV, InputType.COMPOSE, InputType.DATA)
"""Files that have no Kubernetes objects, aren't named like values, and belong to no known tool."""
_TOP_LEVEL_KEY = re.compile(r"""(?m)^["']?([\w-]++)["']?:""")


def mark_blocking_files(
    files: Sequence[ChangedFile],
    head: Path,
    policies: Sequence[Policy],
    excluded_globs: Sequence[str] = (),
    *,
    deployed_directories: Collection[str] = (),
) -> tuple[ChangedFile, ...]:
    """Block on the files that may deploy objects which no mandatory rule has seen.

    Such a file has no target to evaluate a policy's selector on, so every policy applies, and every
    policy has to exempt it. A deleted file blocks only in one of the `deployed_directories`.
    """
    exemptions_per_policy = []
    for policy in policies:
        if not policy.warns_if_incomplete and any(rule.mandatory for rule in policy.rules):
            exemptions_per_policy.append((*excluded_globs, *policy.undeployed_paths))

    marked = []
    for file in files:
        is_deployed = any(parent in deployed_directories for parent in list_parents(file.path))
        may_deploy = file.may_have_objects and (is_deployed or os.path.lexists(head / file.path))
        is_exempt = all(matches_any(file.path, globs) for globs in exemptions_per_policy)
        marked.append(replace(file, blocks=may_deploy and not is_exempt))
    return tuple(marked)


def exempt_if_undeployed(
    file: ChangedFile, excluded_by: Mapping[str, str], likely_inputs: Collection[str]
) -> ChangedFile:
    """Drop the warning for a file that its deployer excludes, or that is probably no input."""
    if not file.is_unread or file.blocks:
        return file

    if deployer := excluded_by.get(file.path):
        note = f"it isn't deployed, because {deployer} excludes it"
        return ChangedFile(file.path, Coverage.NO_INPUT, note=note)
    if file.input_type in UNLIKELY_INPUTS and file.path not in likely_inputs:
        # It stays unread, because a fallback render may still find a source that reads it.
        return replace(file, coverage=Coverage.NO_INPUT, note="")
    return file


def list_unread_files(
    changes: Changes,
    untracked: Sequence[DispatchContext],
    former_paths: Collection[str],
    policies: Sequence[Policy],
    *,
    passed_data: Collection[str],
) -> tuple[UnreadFile, ...]:
    """Classify files for a server's own inventory, given that no agent has reported reading them.

    Omits those that the config of an `untracked` invocation names. Run this in the sandbox.

    Args:
        former_paths: Paths that are recorded as deployed, but are no longer in the inventory.
        passed_data: The files that a deploying command passes as data, whatever their type.
    """
    checkouts = ComparedCheckouts(changes.base, changes.head)
    named = [find_side_paths(context.agent.type, context.side, checkouts) for context in untracked]
    paths = [
        path for path in changes.files if not any(config.may_contain(path) for config in named)
    ]

    inventory_paths = [path for path in paths if _is_workspace_inventory(path, checkouts)]
    files = CoverageCalculator((), (), checkouts, inventory_paths).compute(paths)
    # A directory that is gone has moved. If it remains, the inventory's new path may be a mistake.
    remaining = {path for path in former_paths if os.path.lexists(changes.head / path)}
    files = mark_blocking_files(files, changes.head, policies, deployed_directories=remaining)
    files = tuple(exempt_if_undeployed(file, excluded_by={}, likely_inputs=()) for file in files)
    undeployed = [glob for policy in policies for glob in policy.undeployed_paths]

    unread = []
    for file in files:
        is_input = file.coverage is Coverage.NOT_COVERED
        is_data = file.is_unread_data or (file.path in passed_data and not is_input)
        if is_input or is_data or may_be_input(file.path):
            is_named = is_data and not matches_any(file.path, undeployed)
            unread.append(UnreadFile(file.path, is_input, blocks=file.blocks, is_data=is_named))
    return tuple(unread)


def _is_workspace_inventory(path: str, checkouts: ComparedCheckouts) -> bool:
    keys = read_top_level_keys(path, checkouts) if path.endswith((".yaml", ".yml")) else set()
    return "kind" not in keys and not keys.isdisjoint(("workspace", "jobAgents"))


def read_top_level_keys(path: str, checkouts: ComparedCheckouts) -> set[str]:
    """Return the keys that a YAML file has in either revision."""
    return {key for text in checkouts.read(path) for key in _TOP_LEVEL_KEY.findall(text)}
