"""Stop warning about the changed files whose deployment `foretell.yaml` declares.

    discovery:
      apps:
        paths:
          apps/web: [prod]    # deployed
          apps/old: []        # undeployed

`apps/web` has its own target. So it no longer matters that the clusters of its *deployer*, such as
an ApplicationSet, are unknown. A file in `apps/old` needs no target at all.
"""

import fnmatch
import os
from collections.abc import Sequence, Set
from dataclasses import dataclass
from pathlib import Path

from foretell.discovery.declared import find_declared_files
from foretell.discovery.references import simplify
from foretell.kubernetes.sources.files import open_checkouts
from foretell.model.changed_file import ChangedFile, Coverage
from foretell.model.diagnostic import ABOUT_DESTINATION
from foretell.model.evidence import SourceUse
from foretell.model.rollup import (
    TargetRollup,
)
from foretell.planning.change import PlannedChange
from foretell.planning.fallback.draft import (
    DraftReport,
    lacks_only_deployers,
)
from foretell.reasons import Reason
from foretell.report.changes.target_status import is_blocked
from foretell.report.sections.diagnostics import list_open_diagnostics
from foretell.system.tree import join_without_links
from foretell.text.globs import matches_any

_UNDEPLOYED_NOTE = "according to the inventory, nothing deploys it"


@dataclass(frozen=True, slots=True)
class DeclaredFiles:
    """The changed files that `discovery.apps` covers, relative to the repository."""

    deployed: frozenset[str] = frozenset()
    undeployed: frozenset[str] = frozenset()


def read_declared_files(change: PlannedChange) -> DeclaredFiles:
    """Look up the changed files in `discovery.apps`. Run this in the sandbox: it parses them."""
    files = open_checkouts(change.changes.base, change.changes.head)
    is_deployed = find_declared_files(
        files, change.origin.url, change.discovery, change.changes.files
    )

    deployed = frozenset(path for path in is_deployed if is_deployed[path])
    return DeclaredFiles(deployed, undeployed=frozenset(is_deployed) - deployed)


def accept_deployed(draft: DraftReport, declared: DeclaredFiles, head: Path) -> Set[str]:
    """Remove the targets that are only Unknown about where a declared file is deployed.

    Returns:
        The declared files that another target shows, and that need no fallback render.
    """
    targets = draft.targets
    paths = declared.deployed - _find_files_with_unplanned_values(draft.uses, head)

    redundant = []
    shown_files = set[str]()
    for rollup in targets:
        if _lacks_only_destination(rollup, paths):
            redundant.append(rollup)
        else:
            shown_files.update(rollup.changed_files)

    # Without another target for each of its files, removing a target would hide a change.
    draft.remove_targets(
        {rollup.target.id for rollup in redundant if rollup.changed_files <= shown_files}
    )
    return paths & shown_files


def exempt_unread(
    draft: DraftReport, declared: DeclaredFiles, ignored_globs: Sequence[str], base: Path
) -> None:
    """Stop warning about the files that no target reads, if they are declared or ignored."""
    # The entry of a deployed path predates a file that the change adds, so it can't exempt it.
    preexisting = {path for path in declared.deployed if os.path.lexists(base / path)}
    exempt_paths = declared.undeployed | preexisting

    def exempt(file: ChangedFile) -> ChangedFile:
        if not file.is_unread or file.blocks:
            return file
        if file.path not in exempt_paths and not matches_any(file.path, ignored_globs):
            return file
        note = _UNDEPLOYED_NOTE if file.coverage is Coverage.NOT_COVERED else ""
        return ChangedFile(file.path, Coverage.NO_INPUT, note=note)

    draft.files = tuple(map(exempt, draft.files))


def _lacks_only_destination(rollup: TargetRollup, paths: Set[str]) -> bool:
    """Return whether a target only reports that its deployers may deploy these files somewhere."""
    has_objects = any(change.is_object for change in rollup.resources)
    if has_objects or is_blocked(rollup) or not rollup.changed_files <= paths:
        return False

    reasons = {diagnostic.reason for diagnostic in list_open_diagnostics(rollup)}
    if Reason.OWN_ARTIFACT in reasons:
        # CI packs these files into an OCI artifact, so a failed download of the old one is moot.
        return reasons <= {Reason.OWN_ARTIFACT, Reason.NOT_FETCHED}
    if not rollup.changed_files:
        return False
    return lacks_only_deployers(rollup) and reasons <= ABOUT_DESTINATION


def _find_files_with_unplanned_values(uses: Sequence[SourceUse], head: Path) -> set[str]:
    """Return the files to which a deployer applies values that no target has rendered."""
    rendered = {path for use in uses if not use.diagnostic for path in use.paths}

    files = set[str]()
    for use in uses:
        if use.diagnostic and (use.passes_values or _lacks_values_file(use, rendered, head)):
            files.update(use.files)
    return files


def _lacks_values_file(use: SourceUse, rendered: Set[str], head: Path) -> bool:
    """Return whether the deployer names a values file that no target has rendered."""
    for path_template in use.paths:
        pattern = simplify(path_template)
        if not pattern.endswith((".yaml", ".yml")):
            continue

        file = join_without_links(head, pattern)
        may_exist = "*" in pattern or file is None or file.exists()
        if may_exist and not fnmatch.filter(rendered, pattern):
            return True
    return False
