"""Stop warning about the changed files whose deployment `foretell.yaml` declares.

    discovery:
      apps:
        paths:
          apps/web: [prod]    # deployed
          apps/old: []        # undeployed

`apps/web` has its own target. So it no longer matters that the clusters of its deployer, such as an
ApplicationSet, are unknown. A file in `apps/old` needs no target at all.
"""

import fnmatch
import os
from collections.abc import Sequence, Set
from pathlib import Path

from foretell.discovery.declared import find_declared_files
from foretell.discovery.references import simplify
from foretell.frozen import Frozen, replace
from foretell.kubernetes.sources.files import open_checkouts
from foretell.model.changed_file import ChangedFile, Coverage
from foretell.model.diagnostic import ABOUT_DESTINATION
from foretell.model.evidence import SourceUse
from foretell.model.rollup import TargetRollup, is_blocked, list_open_diagnostics
from foretell.planning.change import PlannedChange
from foretell.planning.fallback.draft import DraftReport, lacks_only_deployers
from foretell.reasons import Reason
from foretell.system.tree import join_without_links
from foretell.text.globs import matches_any

_UNDEPLOYED_NOTE = "according to the inventory, nothing deploys it"


class DeclaredFiles(Frozen):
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


def accept_deployed(
    draft: DraftReport, declared: DeclaredFiles, head: Path
) -> tuple[DraftReport, Set[str]]:
    """Remove the targets that are only Unknown about where a declared file is deployed.

    Returns:
        The new draft, and the declared files that another target shows.
    """
    paths = declared.deployed - _find_files_with_unplanned_values(draft.uses, head)

    redundant = []
    shown_files = set[str]()
    for rollup in draft.targets:
        if _is_resolved_by_declaration(rollup, paths):
            redundant.append(rollup)
        else:
            shown_files.update(rollup.changed_files)

    # Without another target for each of its files, removing a target would hide a change.
    removable = {rollup.target.id for rollup in redundant if rollup.changed_files <= shown_files}
    return draft.without_targets(removable), paths & shown_files


def exempt_unread(
    draft: DraftReport, declared: DeclaredFiles, ignored_globs: Sequence[str], base: Path
) -> DraftReport:
    """Stop warning about the files that no target reads, if they are declared or ignored."""
    # The entry of a deployed path predates a file that the change adds, so it can't exempt it.
    preexisting = {path for path in declared.deployed if os.path.lexists(base / path)}
    exempt_paths = declared.undeployed | preexisting

    files = []
    for file in draft.files:
        may_be_exempt = file.is_unread and not file.blocks
        if may_be_exempt and (file.path in exempt_paths or matches_any(file.path, ignored_globs)):
            note = _UNDEPLOYED_NOTE if file.coverage is Coverage.NOT_COVERED else ""
            files.append(ChangedFile(file.path, Coverage.NO_INPUT, note=note))
        else:
            files.append(file)
    return replace(draft, files=tuple(files))


def _is_resolved_by_declaration(rollup: TargetRollup, declared_paths: Set[str]) -> bool:
    """Return whether a target's only result is "unknown whether or where these files deploy"."""
    has_objects = any(change.is_object for change in rollup.resources)
    undeclared_files = rollup.changed_files - declared_paths
    if has_objects or is_blocked(rollup) or undeclared_files:
        return False

    reasons = {diagnostic.reason for diagnostic in list_open_diagnostics(rollup)}
    if Reason.OWN_ARTIFACT in reasons:
        # CI packs these files into an OCI artifact, so a failed download of the old one is moot.
        return reasons <= {Reason.OWN_ARTIFACT, Reason.NOT_FETCHED}

    # For example, an ApplicationSet deploys the files to clusters that are only listed in Argo CD.
    has_unknown_destination = lacks_only_deployers(rollup) and reasons <= ABOUT_DESTINATION
    return has_unknown_destination and bool(rollup.changed_files)


def _find_files_with_unplanned_values(uses: Sequence[SourceUse], head: Path) -> set[str]:
    """Return the files to which a deployer applies values that no target has rendered.

    If an ApplicationSet passes `values-eu.yaml` to `charts/web`, a declared target without that
    file renders different objects. So it can't replace the ApplicationSet's warning.
    """
    followed = [use for use in uses if use.diagnostic is None]
    unfollowed = [use for use in uses if use.diagnostic]
    rendered = {path for use in followed for path in use.paths}

    files = set[str]()
    for use in unfollowed:
        if use.passes_values or _has_unrendered_values_file(use, rendered, head):
            files.update(use.files)
    return files


def _has_unrendered_values_file(use: SourceUse, rendered: Set[str], head: Path) -> bool:
    for path_template in use.paths:
        pattern = simplify(path_template)  # `values-{{name}}.yaml` becomes `values-*.yaml`
        if not pattern.endswith((".yaml", ".yml")):
            continue

        file = join_without_links(head, pattern)  # None behind a link, or outside the checkout
        may_exist = "*" in pattern or file is None or file.exists()
        if may_exist and not fnmatch.filter(rendered, pattern):
            return True
    return False
