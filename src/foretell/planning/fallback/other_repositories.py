"""Recognize Flux and Argo CD objects ("deployers") that read another repository.

    Application shop    github.com/acme/shop        envs/north    this repository
    Application other   github.com/acme/warehouse   envs/north    a path of the same name

A deployer whose repository isn't known may read this one under an old URL, so a change to its path
normally makes it Unknown. But if this repository already has a target for that path, the other
URL is taken to be a different repository.
"""

from collections.abc import Sequence

from foretell.discovery.target import Tool
from foretell.model.evidence import SourceUse
from foretell.model.rollup import TargetRollup
from foretell.planning.fallback.draft import (
    DraftReport,
    is_only_unknown_for,
)
from foretell.reasons import Reason
from foretell.report.changes.sentences import reword_titles


def dismiss_other_repositories(draft: DraftReport) -> tuple[DraftReport, set[str]]:
    """Return the draft without the targets that only seem to read some files, and those files."""
    targets = draft.targets
    notes = _find_foreign_files(targets)
    paths = set(notes)

    foreign = {rollup.target.id for rollup in targets if is_only_unknown_for(rollup, paths)}
    return draft.without_targets(foreign).flagged_for_review(notes), paths


def _find_foreign_files(targets: Sequence[TargetRollup]) -> dict[str, str]:
    """Return the changed files that are only uncertain because of such deployers, each with a note.

    A path counts only if another target shows a change, so this never leads to "No changes".
    """
    own_paths = set[str | None]()
    for rollup in targets:
        for use in rollup.uses:
            # A chart without a deployer may lack the values that the other deployer passes.
            is_whole = use.deployer or rollup.first_agent_name in (Tool.KUSTOMIZE, Tool.MANIFESTS)
            if is_whole and use.paths and rollup.has_changes and not use.diagnostic:
                own_paths.add(use.main_path)

    notes: dict[str, str] = {}
    uncertain = set[str]()
    for rollup in targets:
        for use in rollup.uses:
            if _has_unknown_repository(use) and use.main_path in own_paths:
                notes |= dict.fromkeys(use.files, _describe(use))
            elif use.diagnostic:
                uncertain.update(use.files)
    return {path: note for path, note in notes.items() if path not in uncertain}


def _describe(use: SourceUse) -> str:
    return (
        f"the plan assumes that {reword_titles(use.deployer)} reads `{use.main_path}` from another "
        "repository. If it reads this one, list its source in `discovery.repoAliases`"
    )


def _has_unknown_repository(use: SourceUse) -> bool:
    if use.diagnostic is None or use.may_read_mirror:
        return False
    # Only the suggestion distinguishes an unlisted repository from an unlisted chart or file.
    is_unlisted = (
        use.diagnostic.reason is Reason.NOT_ALLOWED and "repoAliases" in use.diagnostic.suggestion
    )
    return is_unlisted or bool(use.missing_source)
