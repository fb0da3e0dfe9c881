"""Make two attempts to render the changed files that the regular targets don't show.

A `SourceUse` lists the changed files that a deployer may read, and has a `diagnostic` if Foretell
can't follow it. A file is *unrendered* if it has such a deployer, or if no target reads it.

The second attempt assumes more, and gets the files that are still unrendered:

    The deployer of apps/web...     The attempt...
    1. tracks the tag v1.2          assumes that it deploys this revision
    2. can't be followed or found   renders apps/web on its own

An assumed render can show a change, but proves nothing, so one without changes is dropped.
`engine/outcomes/assumptions.py` decides how an assumption affects a target's verdicts.
"""

from collections.abc import Iterable, Mapping, Sequence, Set

from foretell.discovery.fallback.standalone import find_standalone_sources
from foretell.discovery.fallback.standalone_sources import StandaloneSources
from foretell.discovery.inventory_pair import RevisionInventories
from foretell.discovery.scan.layout import is_skipped
from foretell.discovery.target import Tool
from foretell.engine.coverage.file_types import InputType
from foretell.engine.outcomes.source_notes import diagnose_sources
from foretell.engine.planned import PlanInputs
from foretell.frozen import replace
from foretell.inventory.load.read import LoadedInventory, with_discovered_items
from foretell.kubernetes.sources.files.both_revisions import open_checkouts
from foretell.model.diagnostic import Assumption, AssumptionKind
from foretell.model.plan import TargetId
from foretell.model.results.round_facts import SourceUse
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import ASSUMED, TargetRollup, is_blocked, select_affected
from foretell.planning.change import PlannedChange
from foretell.planning.fallback.draft import (
    DraftReport,
    awaits_download,
    identify_across_rounds,
    is_only_unknown_for,
    lacks_only_deployers,
)
from foretell.planning.fallback.listed import (
    accept_listed,
    find_listed_files,
    keep_uncovered,
    mark_excluded,
)
from foretell.planning.planner import Planner
from foretell.planning.reports import list_targets, list_uses
from foretell.reasons import Reason
from foretell.text.globs import matches_any

_STRAY_NOTE = (
    "Foretell found nothing that deploys it. If you applied it by hand, its objects stay in the "
    "cluster"
)
_UNLISTED_NOTE = "no kustomization lists it"

_UsesByFile = Mapping[str, Sequence[SourceUse]]
"""Maps a changed file to the Flux and Argo CD objects that may read it. There can be none."""


async def render_remaining_files(
    change: PlannedChange, planner: Planner, draft: DraftReport
) -> DraftReport:
    """Return the draft with the assumed targets, and with the new coverage of its files."""
    planner = planner.only_affected()
    ignored_globs = list(change.discovery.exclude)
    for policy in change.policies:
        ignored_globs += policy.undeployed_paths
    listed_files = frozenset[str]()
    if change.lists_apps and any(use.diagnostic for use in draft.uses):
        listed_files = await planner.isolation.run(find_listed_files, change)

    # These files need no render, even though one of their deployers can't be followed.
    draft, foreign_files = _dismiss_other_repositories(draft, is_listed=change.lists_apps)
    draft, accepted_files = accept_listed(draft, listed_files, change.changes.head)
    resolved = foreign_files | accepted_files

    unrendered = _find_unrendered_files(draft, ignored_globs, resolved)
    draft = await _assume_this_revision(change, planner, draft, unrendered)
    # This follows attempt 1, because a deployer that names a file outweighs "not deployed".
    draft = mark_excluded(draft, ignored_globs)
    before_standalone = draft.files

    unrendered = _find_unrendered_files(draft, ignored_globs, resolved)
    if change.is_discovered and not change.lists_apps and planner.only_targets is None:
        unrendered = {**_find_unrecognized_files(draft, ignored_globs), **unrendered}
    draft = await _render_without_deployers(change, planner, draft, unrendered)

    if change.lists_apps:
        draft = keep_uncovered(draft, before_standalone, change.changes.head)
    return draft


def _dismiss_other_repositories(
    draft: DraftReport, *, is_listed: bool
) -> tuple[DraftReport, set[str]]:
    """Return the draft without the targets that only seem to read some files, and those files.

    Their deployers read another repository:

        Application shop    github.com/acme/shop        envs/north    this repository
        Application other   github.com/acme/warehouse   envs/north    a path of the same name

    A deployer whose repository isn't known may read this one under an old URL, so a change to its
    path normally makes it Unknown. But if this repository already has a target for that path, the
    other URL is taken to be a different repository.
    """
    targets = draft.targets
    notes = _find_foreign_files(targets)
    paths = set(notes)

    foreign = {rollup.target.id for rollup in targets if is_only_unknown_for(rollup, paths)}
    draft = draft.without_targets(foreign)
    if not is_listed:
        draft = draft.flagged_for_review(notes)
    return draft, paths


def _find_foreign_files(targets: Sequence[TargetRollup]) -> dict[str, str]:
    """Return the files that only deployers of other repositories make uncertain, with notes.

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
                notes |= dict.fromkeys(use.files, _describe_foreign_use(use))
            elif use.diagnostic:
                uncertain.update(use.files)
    return {path: note for path, note in notes.items() if path not in uncertain}


def _describe_foreign_use(use: SourceUse) -> str:
    deployer = use.deployer_key.styled if use.deployer_key else use.deployer
    return (
        f"the plan assumes that {deployer} reads `{use.main_path}` from another "
        "repository. If it reads this one, list its source in `discovery.repoAliases`"
    )


def _has_unknown_repository(use: SourceUse) -> bool:
    if use.diagnostic is None or use.may_read_mirror:
        return False
    is_unlisted = use.diagnostic.reason is Reason.NOT_ALLOWED and use.has_unknown_url
    return is_unlisted or bool(use.missing_source)


async def _assume_this_revision(
    change: PlannedChange, planner: Planner, draft: DraftReport, unrendered: _UsesByFile
) -> DraftReport:
    """Attempt 1: plan the same targets again, as if each deployer deployed this revision.

    That helps if a deployer tracks another branch or a tag, or names a GitRepository that no
    file defines. Everything else about the deployer is known, so this is the most exact render.
    """
    has_file_without_deployer = any(not uses for uses in unrendered.values())
    original_reports = draft.reports
    for report in original_reports:
        uses = [use for use in list_uses([report]) if use.has_other_source]
        may_help = has_file_without_deployer or any(use.diagnostic for use in uses)
        if not (uses and may_help):
            continue

        assumption = Assumption(AssumptionKind.THIS_REVISION, diagnose_sources(uses).detail)
        inputs = _assume_for_all(change.get_inputs(report.deployment_slug), assumption)
        (assumed_report,) = await planner.plan([inputs])

        originals = {identify_across_rounds(rollup): rollup for rollup in report.targets}
        shown = []
        for assumed in assumed_report.targets:
            original = originals.get(identify_across_rounds(assumed))
            if _improves_on_original(assumed, original, unrendered):
                shown.append(assumed)
        repeated = _find_repeated_targets(report, assumed_report, shown)
        draft = draft.merged_with(report, shown).without_targets(repeated)
    return draft


def _find_repeated_targets(
    original: PlanReport, assumed: PlanReport, shown: Sequence[TargetRollup]
) -> set[TargetId]:
    """Return the original targets whose changes attempt 1 attributes to a deployer instead.

    A cluster's directory is rendered directly while `flux-system`, which deploys that directory,
    can't be followed.
    """

    def list_diffs(rollup: TargetRollup) -> set[tuple[str, ...]]:
        cluster = rollup.target.environment_name
        return {(cluster, change.title, change.effect, change.diff) for change in rollup.resources}

    shown_diffs = {diff for rollup in shown for diff in list_diffs(rollup)}
    still_affected = {
        identify_across_rounds(rollup)
        for rollup in assumed.targets
        if not _is_proven_unchanged(rollup)
    }
    return {
        rollup.target.id
        for rollup in original.targets
        if rollup.resources
        and list_diffs(rollup) <= shown_diffs
        and identify_across_rounds(rollup) not in still_affected
        and not (is_blocked(rollup) or rollup.has_crashed)
    }


def _assume_for_all(inputs: PlanInputs, assumption: Assumption) -> PlanInputs:
    """Return a deployment's inputs with the assumption for each target of both revisions."""
    assumptions = {}
    for inventory in filter(None, (inputs.inventory, inputs.base)):
        for resource in inventory.resources:
            assumptions[resource.identifier] = assumption

    base_configs = tuple(_assume_for_all(config, assumption) for config in inputs.base_configs)
    return replace(inputs, assumptions=assumptions, base_configs=base_configs)


def _improves_on_original(
    assumed: TargetRollup, original: TargetRollup | None, unrendered: _UsesByFile
) -> bool:
    """Return whether a result of attempt 1 should replace the one without the assumption."""
    if _is_proven_unchanged(assumed):
        return False
    if original and (is_blocked(original) or original.has_crashed):
        return False  # an assumption must not make a failed check pass
    if assumed.has_crashed:
        return True  # a timeout, for example, is never hidden

    if original and lacks_only_deployers(original):
        assumption_applies = any(use.diagnostic and use.has_other_source for use in original.uses)
        loses_diff = bool(original.resources) and not assumed.resources
        return assumption_applies and not loses_diff

    showed_nothing = original is None or _is_proven_unchanged(original)
    return showed_nothing and not assumed.changed_files.isdisjoint(unrendered)


async def _render_without_deployers(
    change: PlannedChange, planner: Planner, draft: DraftReport, unrendered: _UsesByFile
) -> DraftReport:
    """Attempt 2: render the outermost overlays, charts and manifests that read a file.

    They get the namespace and the values files of a deployer that names them, and nothing else.
    """
    if not unrendered:
        return draft

    all_inputs, sources = await planner.isolation.run(_make_standalone_inputs, change, unrendered)
    reports = await replace(planner, only_targets=None).plan(all_inputs)
    tried = select_affected(list_targets(reports))
    shown = [rollup for rollup in tried if _adds_information(rollup, unrendered)]
    draft = _add_standalone_targets(draft, reports, shown)

    files = tuple(_explain_unread(file, tried, sources) for file in draft.files)
    return replace(draft, files=files)


def _adds_information(rollup: TargetRollup, unrendered: _UsesByFile) -> bool:
    """Return whether a result of attempt 2 shows more than the deployer's own result.

    If a deployer can't be followed, a render without it often fails for that very reason, for
    example if a plug-in writes one of its files. That failure must not replace the real cause.
    """
    if rollup.resources:
        return True
    if _is_proven_unchanged(rollup):
        return False

    reasons = {diagnostic.reason for diagnostic in rollup.diagnostics}
    uses = (use for path in rollup.changed_files for use in unrendered.get(path, ()))
    causes = {use.diagnostic.reason for use in uses if use.diagnostic}
    is_conclusive = rollup.has_crashed or Reason.NEW_ERROR in reasons or awaits_download(rollup)
    return not causes or (is_conclusive and causes.isdisjoint(reasons))


def _explain_unread(
    file: ChangedFile, tried: Sequence[TargetRollup], sources: StandaloneSources
) -> ChangedFile:
    """Return the file with the reason why it isn't covered, or exempt it.

    Args:
        tried: The renders of `sources`, including those that the report doesn't show.
    """
    if not file.is_unread or file.input_type == InputType.DATA:  # no overlay has to list data
        return file
    if file.path in sources.strays:
        return ChangedFile(file.path, Coverage.NO_INPUT, note=_STRAY_NOTE)
    # Tests and examples in a kustomization's directory don't have to be listed in it.
    if file.path in sources.unlisted and is_skipped(file.path) and not file.blocks:
        return ChangedFile(file.path, Coverage.NO_INPUT)

    readers = [rollup for rollup in tried if file.path in rollup.changed_files]
    if readers:
        if any(problem.hides_objects for rollup in readers for problem in rollup.diagnostics):
            return file
        source = readers[0].target.resource_name
        advice = f"rendering {source} on its own shows no change, but its deployment may differ"
    elif file.path in sources.unlisted:
        advice = _UNLISTED_NOTE
        if file.path not in sources.deleted:
            advice += ": add it to one, if it should be deployed"
    else:
        return file
    return replace(file, coverage=Coverage.NOT_COVERED, note=f"{file.input_type}; {advice}")


def _make_standalone_inputs(
    change: PlannedChange, uses: _UsesByFile
) -> tuple[Sequence[PlanInputs], StandaloneSources]:
    """Build the inputs to plan. This parses the head's files, so it runs in the sandbox."""
    files = open_checkouts(change.changes.base, change.changes.head)
    settings = change.discovery
    settings = settings.model_copy(update={"branch": change.origin.choose_branch(settings)})
    is_declared = change.lists_apps or not change.is_discovered
    sources = find_standalone_sources(
        files, change.origin.url, settings, uses, has_declared_targets=is_declared
    )

    empty = LoadedInventory(workspace=change.workspace, compare=change.compare)
    base = with_discovered_items(empty, sources.base)
    head = with_discovered_items(empty, sources.head)
    inventories = RevisionInventories(base, head, assumptions=sources.assumptions)
    all_inputs = inventories.make_plan_inputs(
        change.base, change.head, change.changes, authority="trusted"
    )
    return all_inputs, sources


def _add_standalone_targets(
    draft: DraftReport, standalone_reports: Sequence[PlanReport], targets: Sequence[TargetRollup]
) -> DraftReport:
    """Add targets to the only deployment, or else to a separate one named `ASSUMED`."""
    if not targets:
        return draft

    if len(draft.reports) == 1:  # scripts expect one plan for one deployment
        report = draft.reports[0]
    else:
        report = replace(
            standalone_reports[0], deployment_slug=ASSUMED, deployment_name=ASSUMED, targets=()
        )
    return draft.merged_with(report, targets)


def _find_unrendered_files(
    draft: DraftReport, ignored_globs: Sequence[str], resolved: Set[str]
) -> _UsesByFile:
    paths = []
    for file in draft.files:
        if file.is_unread and not matches_any(file.path, ignored_globs):
            paths.append(file.path)

    uses = draft.uses
    for use in uses:
        if use.diagnostic:
            paths += sorted(set(use.files) - resolved)
    return _group_by_file(uses, paths)


def _find_unrecognized_files(draft: DraftReport, ignored_globs: Sequence[str]) -> _UsesByFile:
    """Return the files of no known type. A chart or overlay without a target may read any."""
    dismissed = (file for file in draft.files if file.coverage is Coverage.NO_INPUT)
    paths = (file.path for file in dismissed if not (file.note or is_skipped(file.path)))
    return {path: () for path in paths if not matches_any(path, ignored_globs)}


def _group_by_file(uses: Iterable[SourceUse], paths: Iterable[str]) -> _UsesByFile:
    uses_by_file: dict[str, list[SourceUse]] = {path: [] for path in paths}
    for use in uses:
        for path in uses_by_file.keys() & use.files:
            uses_by_file[path].append(use)
    return uses_by_file


def _is_proven_unchanged(rollup: TargetRollup) -> bool:
    return rollup.has_changes is False  # None means Unknown
