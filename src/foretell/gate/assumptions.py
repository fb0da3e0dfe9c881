"""Render on their own the changed files that no target has rendered, and judge the results.

An assumed render can show a change, but proves nothing: see docs/adr/0041-render-on-assumption.md.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from foretell.discovery.alone import find_lone_sources
from foretell.discovery.revisions import RevisionInventories
from foretell.engine.store.rows import PlanInputs
from foretell.gate.change import PlannedChange
from foretell.inventory.load import LoadedInventory, add_items
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.model.commit import ChangedFile, Coverage
from foretell.model.context import Source
from foretell.model.inventory import Policy
from foretell.model.result import SourceUse, Status
from foretell.model.rollup import InvocationState, TargetRollup, aggregate_target
from foretell.model.summary import PlanReport, summarize
from foretell.model.verdict import list_rules, require_complete_input
from foretell.text.paths import matches_any
from foretell.text.wording import shorten

_NAME = "assumed"


@dataclass(frozen=True, slots=True)
class AssumedPlans:
    """The second round of a plan. The other fields are those of `LoneSources`."""

    all_inputs: Sequence[PlanInputs]
    assumptions: Mapping[str, str]
    unlisted: frozenset[str]


def mark_ownerless(
    report: PlanReport, assumptions: Mapping[str, str], policies: Sequence[Policy]
) -> PlanReport:
    """Mark as assumed each target that changes objects, and whose resource has an assumption."""

    def mark(rollup: TargetRollup) -> TargetRollup:
        line = assumptions.get(rollup.target.resource_identifier)
        return _mark_as_assumed(rollup, line, policies) if line and rollup.resources else rollup

    return _with_targets(report, list(map(mark, report.targets))) if assumptions else report


def find_unrendered_files(
    change: PlannedChange, reports: Sequence[PlanReport], files: Iterable[ChangedFile]
) -> dict[str, list[SourceUse]]:
    """Return the files that no target reads, or whose owner can't be followed, with their uses."""
    uses = [use for invocation in _list_invocations(reports) for use in invocation.uses]
    undeployed = [glob for policy in change.policies for glob in policy.undeployed_paths]
    unrendered = {
        file.path: list[SourceUse]()
        for file in files
        if file.is_unread and not matches_any(file.path, [*change.excluded, *undeployed])
    }
    unrendered |= {file: [] for use in uses if use.obstacle for file in use.files}
    for use in uses:
        for file in unrendered.keys() & use.files:
            unrendered[file].append(use)
    return unrendered


def plan_on_assumption(
    change: PlannedChange, sources: tuple[Source, Source], uses: Mapping[str, Sequence[SourceUse]]
) -> AssumedPlans:
    """Return what to plan for these files. It reads the head's files, so it runs in the sandbox."""
    files = RepositoryFiles([change.changes.base, change.changes.head])
    settings, origin = DiscoveryModel.model_validate(change.discovery), change.origin
    settings = settings.model_copy(update={"branch": origin.choose_branch(settings)})
    lone = find_lone_sources(files, (origin.name, origin.url), settings, uses)
    empty = LoadedInventory(workspace=change.workspace, compare=change.compare)
    base, head = (add_items(empty, item) for item in lone.inventories)
    inventories = RevisionInventories(base, head)
    all_inputs = inventories.make_plan_inputs(*sources, change.changes)
    return AssumedPlans(all_inputs, lone.assumptions, lone.unlisted)


def add_assumed_targets(
    reports: Sequence[PlanReport],
    files: Sequence[ChangedFile],
    plans: AssumedPlans,
    assumed_reports: Sequence[PlanReport],
    policies: Sequence[Policy],
) -> tuple[list[PlanReport], tuple[ChangedFile, ...]]:
    """Return the reports and the files with the assumed targets that show a change.

    These take the place of the targets that were only unknown for the same files. A file stays in
    doubt if any source that reads it can't be rendered.
    """
    tried = [item for report in assumed_reports for item in report.targets if item.is_affected]
    shown = [
        _mark_as_assumed(rollup, plans.assumptions[rollup.target.resource_name], policies)
        for rollup in tried
        if rollup.resources and rollup.status is Status.COMPLETED
    ]
    failed = [rollup for rollup in tried if rollup.status is not Status.COMPLETED]
    paths = {path for rollup in shown for path in _list_files(rollup)}
    paths -= {path for rollup in failed for path in _list_files(rollup)}
    files = tuple(
        _add_readers(file, shown)
        if file.path in paths
        else _explain_unread(file, [*failed, *tried], plans.unlisted)
        for file in files
    )
    if not shown:
        return list(reports), files
    reports = [_with_targets(item, _remove_replaced(item.targets, paths)) for item in reports]
    if len(reports) == 1:  # scripts expect one plan
        return [_with_targets(reports[0], [*reports[0].targets, *shown])], files
    own = replace(assumed_reports[0], deployment_slug=_NAME, deployment_name=_NAME)
    return [
        *(item for item in reports if item.targets or item.message),
        _with_targets(own, shown),
    ], files


def _mark_as_assumed(rollup: TargetRollup, line: str, policies: Sequence[Policy]) -> TargetRollup:
    """Its findings don't block, and it's incomplete input for a mandatory rule."""
    rules = {(rule.policy, rule.name): rule for policy in policies for rule in list_rules(policy)}

    def judge(invocation: InvocationState) -> InvocationState:
        verdicts = (item for item in invocation.verdicts if not item.is_finding)
        judged = (require_complete_input(item, rules[item.policy, item.rule]) for item in verdicts)
        return replace(invocation, verdicts=tuple(judged))

    invocations = tuple(map(judge, rollup.target.invocations))
    return aggregate_target(replace(rollup.target, invocations=invocations, assumptions=(line,)))


def _remove_replaced(targets: Sequence[TargetRollup], paths: set[str]) -> list[TargetRollup]:
    """Remove each target whose only doubt is about files that assumed targets show."""

    def is_replaced(rollup: TargetRollup) -> bool:
        has_own_result = rollup.resources or any(item.blocks for item in rollup.verdicts)
        return (
            not has_own_result
            and bool(rollup.agents)
            and all(item.lacks_only_owners for item in rollup.target.invocations)
            and paths.issuperset(_list_files(rollup))
        )

    removed = {rollup.target.id for rollup in targets if is_replaced(rollup)}
    return [
        replace(rollup, target=replace(rollup.target, parent_id=None))
        if rollup.target.parent_id in removed
        else rollup
        for rollup in targets
        if rollup.target.id not in removed
    ]


def _add_readers(file: ChangedFile, shown: Sequence[TargetRollup]) -> ChangedFile:
    if file.blocks:
        return file
    readers = (item.target.id for item in shown if file.path in _list_files(item))
    return replace(file, coverage=Coverage.PLANNED, note="", targets=(*file.targets, *readers))


def _explain_unread(
    file: ChangedFile, tried: Sequence[TargetRollup], unlisted: frozenset[str]
) -> ChangedFile:
    """Say why a file is still not covered, with the result of the first source that reads it."""
    if not file.is_unread:
        return file
    reason = "no kustomization lists it" if file.path in unlisted else ""
    if rollup := next((item for item in tried if file.path in _list_files(item)), None):
        result = shorten(rollup.message.partition("\n")[0], 300) or "no object changes"
        reason = f"nothing is known to deploy {rollup.target.resource_name}. On its own, {result}"
    return replace(file, note="; ".join(filter(None, (file.note, reason))))


def _with_targets(report: PlanReport, targets: Sequence[TargetRollup]) -> PlanReport:
    return replace(report, targets=tuple(targets), summary=report.summary and summarize(targets))


def _list_files(rollup: TargetRollup) -> list[str]:
    return [path for item in rollup.target.invocations for path in item.changed_files or ()]


def _list_invocations(reports: Sequence[PlanReport]) -> Iterator[InvocationState]:
    return (item for plan in reports for x in plan.targets for item in x.target.invocations)
