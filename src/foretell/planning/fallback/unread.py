"""Explain the changed files that no target reads after the fallback renders, and suggest a fix."""

import glob
import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import replace

from foretell.discovery.layout import is_skipped
from foretell.discovery.standalone_sources import StandaloneSources
from foretell.discovery.suggestions import declare_path
from foretell.engine.coverage.inputs import InputType
from foretell.kubernetes.sources.files import is_within
from foretell.model.changed_file import ChangedFile, Coverage
from foretell.model.diagnostic import make_suggestion
from foretell.model.rollup import (
    TargetRollup,
)
from foretell.planning.change import PlannedChange

_STRAY_NOTE = "nothing is known to deploy it. If you have applied it by hand, its objects stay"
_UNLISTED_ADVICE = "no kustomization lists it: add it to one, if it should be deployed"
_MAX_SINGLE_FILES = 3
"""For more files than this, a suggestion names their common directory."""


def explain_unread(
    file: ChangedFile, tried: Sequence[TargetRollup], sources: StandaloneSources
) -> ChangedFile:
    """Return the file with the reason why it isn't covered, or exempt it.

    Args:
        tried: The renders of `sources`, including those that the report doesn't show.
    """
    if not file.is_unread:
        return file
    if file.path in sources.strays:
        return ChangedFile(file.path, Coverage.NO_INPUT, note=_STRAY_NOTE)
    # Tests and examples in a kustomization's directory don't have to be listed in it.
    if file.path in sources.unlisted and is_skipped(file.path) and not file.blocks:
        return ChangedFile(file.path, Coverage.NO_INPUT)

    readers = [rollup.target for rollup in tried if file.path in rollup.changed_files]
    if readers:
        source = readers[0].resource_name
        advice = f"nothing is known to deploy {source}. On its own, no object changes"
    elif file.path in sources.unlisted:
        advice = _UNLISTED_ADVICE
    else:
        return file
    return replace(file, coverage=Coverage.NOT_COVERED, note=f"{file.input_type}; {advice}")


def suggest_entries(
    change: PlannedChange,
    files: Sequence[ChangedFile],
    tried: Sequence[TargetRollup],
    sources: StandaloneSources,
) -> Iterator[str]:
    """Yield the `discovery.apps` entries that would cover the unread files.

    An entry names the chart or overlay that reads a file. If there is none, it declares the file
    itself as undeployed.
    """
    ambiguous_paths = {path for ambiguity in change.ambiguities for path in ambiguity.paths}

    orphans = []
    for file in files:
        if not file.is_unread or file.coverage is not Coverage.NOT_COVERED:
            continue

        readers = [rollup.target for rollup in tried if file.path in rollup.changed_files]
        for target in readers:
            yield sources.assumptions[target.resource_identifier].suggestion

        # Terraform belongs under `discovery.stacks`, and an ambiguity has its own suggestion.
        is_terraform = file.input_type in (InputType.TERRAFORM, InputType.TERRAGRUNT)
        if not (readers or is_terraform or is_within(file.path, ambiguous_paths)):
            orphans.append(file.path)

    deployed_paths = [proposal.path for proposal in change.guesses.proposals.values()]
    deployed_paths += [file.path for file in files if not file.is_unread]
    for path in _collapse_to_directory(orphans, deployed_paths):
        yield make_suggestion(**declare_path(glob.escape(path), []))


def _collapse_to_directory(paths: Sequence[str], deployed_paths: Sequence[str]) -> Sequence[str]:
    """Replace many files with their common directory, unless that contains a deployed path.

    >>> _collapse_to_directory(["old/a", "old/b", "old/c", "old/d"], ["apps/web"])
    ['old']
    """
    if len(paths) <= _MAX_SINGLE_FILES:
        return paths

    directory = posixpath.commonpath(paths)
    if not directory or any(is_within(path, {directory}) for path in deployed_paths):
        return paths
    return [directory]
