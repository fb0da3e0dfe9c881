"""Render the changed files that no target has rendered, on assumptions.

An assumed render can show a change, but proves nothing: see docs/adr/0041-render-on-assumption.md.
`Assumer.run` has three rounds. Each assumes more than the one before, and gets only the files that
are still left. What it assumes becomes a doubt of the target, like any other.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, replace

from foretell.discovery.alone import LoneSources, describe_sources, find_lone_sources
from foretell.discovery.layout import is_skipped
from foretell.discovery.revisions import RevisionInventories
from foretell.engine.store.rows import PlanInputs
from foretell.gate.change import PlannedChange
from foretell.inventory.load import LoadedInventory, add_items
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files import open_checkouts
from foretell.model.commit import ChangedFile, Coverage
from foretell.model.context import Source
from foretell.model.doubt import Doubt, describe_doubts, is_unknown
from foretell.model.inventory import Policy
from foretell.model.result import SourceUse, Status, join_notes
from foretell.model.rollup import ASSUMED, InvocationState, TargetRollup, aggregate_target
from foretell.model.summary import PlanReport, summarize
from foretell.model.verdict import list_rules, require_complete_input
from foretell.reasons import Reason
from foretell.system.sandbox import Isolation
from foretell.text.paths import matches_any

_UNLISTED = "no kustomization lists it: add it to one, if it should be deployed"

RunPlans = Callable[[Sequence[PlanInputs], bool], Awaitable[list[PlanReport]]]
"""Plans what a change affects in these deployments. The flag is `assumes_sources`."""
Uses = Mapping[str, Sequence[SourceUse]]
"""What the owners of each file, if any, do with it."""


@dataclass(slots=True)
class Assumer:
    """Adds assumed targets to the `reports` of all deployments."""

    change: PlannedChange
    sources: tuple[Source, Source]
    policies: Sequence[Policy]
    isolation: Isolation
    run_plans: RunPlans
    reports: Sequence[PlanReport]
    files: Sequence[ChangedFile] = ()

    async def run(self) -> tuple[list[PlanReport], tuple[ChangedFile, ...]]:
        """Return the reports and the changed files."""
        empty = {report.deployment_slug for report in self.reports if not report.targets}
        self.reports = list(map(self._remove_unproven, self.reports))
        self.files = await self.isolation.run(self.change.account_for_files, self.reports)
        await self._assume_this_revision()
        await self._assume_owners_are_deployed()
        await self._render_without_owners()
        reports = [item for item in self.reports if item.targets or item.deployment_slug in empty]
        return reports, tuple(self.files)

    def _remove_unproven(self, report: PlanReport) -> PlanReport:
        """Remove the targets without an owner that would say "No changes" about a changed file."""
        targets = []
        for rollup in report.targets:
            is_ownerless = rollup.target.resource_identifier in self.change.assumptions
            is_quiet = rollup.has_changes is False and not _is_blocked(rollup)
            if not (is_ownerless and is_quiet and _list_files(rollup)):
                targets.append(rollup)
        return _with_targets(report, targets)

    def _find_unrendered_files(self) -> Uses:
        """Return the files that no target reads, or whose owner can't be followed."""
        uses = list(_list_uses(x for report in self.reports for x in report.targets))
        undeployed = [glob for policy in self.change.policies for glob in policy.undeployed_paths]
        unrendered: dict[str, list[SourceUse]] = {}
        for file in self.files:
            if file.is_unread and not matches_any(file.path, [*self.change.excluded, *undeployed]):
                unrendered[file.path] = []
        for use in uses:
            for path in use.files if use.obstacle else ():
                unrendered[path] = []
        for use in uses:
            for path in unrendered.keys() & use.files:
                unrendered[path].append(use)
        return unrendered

    async def _assume_this_revision(self) -> None:
        """Round 1: plan the same targets again, as if each owner deployed this revision.

        That helps if an owner tracks another branch or a tag, or names a GitRepository that no file
        defines. Everything else about the owner is known, so the render is the most exact one.
        """
        uses = self._find_unrendered_files()
        has_unread_files = not all(uses.values())
        for report in self.reports:
            others = [use for use in _list_uses(report.targets) if use.has_other_source]
            if not any(use.obstacle or has_unread_files for use in others):
                continue
            slug = report.deployment_slug
            inputs = [item for item in self.change.all_inputs if item.deployment.slug == slug]
            (second,) = await self.run_plans(inputs, True)
            first_plans = {rollup.target.ref: rollup for rollup in report.targets}
            shown = []
            for rollup in second.targets:
                if _shows_more(rollup, first_plans.get(rollup.target.ref), uses):
                    own = [
                        use for use in _list_uses([rollup]) if use.has_other_source and use.owner
                    ]
                    doubt = Doubt(Reason.ASSUMED_SOURCE, describe_sources(own or others))
                    shown.append(_add_assumption(rollup, doubt, self.policies))
            self._add_targets(report, shown)

    async def _assume_owners_are_deployed(self) -> None:
        """Round 2: follow the Flux and Argo CD objects that name a file, but that nothing deploys.

        Such an object may be applied by hand, or be switched on in another repository.
        """
        unread = {path: uses for path, uses in self._find_unrendered_files().items() if not uses}
        if not unread:
            return
        _, rollups, template = await self._plan_alone(unread, starts_at_owners=True)
        shown = []
        for rollup in rollups:
            has_result = bool(rollup.resources) or _lacks_only_owners(rollup)
            if _has_crashed(rollup) or (has_result and not _list_files(rollup).isdisjoint(unread)):
                shown.append(rollup)
        self._add_lone_targets(template, shown)

    async def _render_without_owners(self) -> None:
        """Round 3: render the outermost overlays, charts and manifests that read a file.

        They get the namespace and the values files of an owner that names them, and nothing else.
        A render isn't shown if nothing changes in it, or if it only runs into its owner's obstacle.
        """
        if not (uses := self._find_unrendered_files()):
            return
        lone, rollups, template = await self._plan_alone(uses, starts_at_owners=False)
        shown = []
        for rollup in rollups:
            owners = [use for path in _list_files(rollup) for use in uses.get(path, ())]
            known = {use.obstacle.reason for use in owners if use.obstacle}
            is_known = any(doubt.reason in known for doubt in rollup.doubts)
            if rollup.resources or not (rollup.has_changes is False or is_known):
                shown.append(rollup)
        self._add_lone_targets(template, shown)
        self.files = [_explain_unread(file, rollups, lone.unlisted) for file in self.files]

    async def _plan_alone(
        self, uses: Uses, *, starts_at_owners: bool
    ) -> tuple[LoneSources, list[TargetRollup], PlanReport | None]:
        """Return the sources for these files, their affected targets, and one of their reports."""
        lone, all_inputs = await self.isolation.run(
            _find_lone_sources, self.change, self.sources, uses, starts_at_owners
        )
        reports = await self.run_plans(all_inputs, False)
        rollups = []
        for rollup in (rollup for report in reports for rollup in report.targets):
            if rollup.is_affected:
                root = rollup.target.cluster or rollup.target.resource_identifier
                doubt = _make_lone_doubt(rollup, lone.assumptions[root])
                rollups.append(_add_assumption(rollup, doubt, self.policies))
        return lone, rollups, next(iter(reports), None)

    def _add_lone_targets(self, template: PlanReport | None, shown: Sequence[TargetRollup]) -> None:
        if not (template and shown):
            return
        own = replace(template, deployment_slug=ASSUMED, deployment_name=ASSUMED, targets=())
        # Scripts expect one plan for one deployment.
        self._add_targets(self.reports[0] if len(self.reports) == 1 else own, shown)

    def _add_targets(self, report: PlanReport, shown: Sequence[TargetRollup]) -> None:
        """Add targets to a deployment, in place of those that were only unknown for their files."""
        paths = {path for rollup in shown for path in _list_files(rollup)}
        refs = {rollup.target.ref for rollup in shown}
        reports = {item.deployment_slug: item for item in self.reports}
        reports.setdefault(report.deployment_slug, report)
        for slug, item in reports.items():
            is_own = slug == report.deployment_slug
            targets = _remove_replaced(item.targets, paths, refs if is_own else set())
            reports[slug] = _with_targets(item, [*targets, *(shown if is_own else ())])
        self.reports = list(reports.values())
        self.files = [_add_readers(x, shown) if x.path in paths else x for x in self.files]


def mark_ownerless(
    report: PlanReport, assumptions: Mapping[str, str], policies: Sequence[Policy]
) -> PlanReport:
    """Add its assumption to each target that discovery found no owner for, if it changes or fails.

    Under a mandatory rule, an error stays an error.
    """
    if not assumptions:
        return report
    has_mandatory_rules = any(rule.mandatory for x in policies for rule in list_rules(x))
    targets = []
    for rollup in report.targets:
        detail = assumptions.get(rollup.target.resource_identifier)
        is_errored = rollup.status is Status.ERRORED
        if detail and (not has_mandatory_rules if is_errored else rollup.resources):
            targets.append(_add_assumption(rollup, _make_lone_doubt(rollup, detail), policies))
        else:
            targets.append(rollup)
    return _with_targets(report, targets)


def _find_lone_sources(
    change: PlannedChange, sources: tuple[Source, Source], uses: Uses, starts_at_owners: bool
) -> tuple[LoneSources, Sequence[PlanInputs]]:
    """Return what to plan for these files. It reads the head's files, so it runs in the sandbox."""
    files = open_checkouts(change.changes.base, change.changes.head)
    settings, origin = DiscoveryModel.model_validate(change.discovery), change.origin
    settings = settings.model_copy(update={"branch": origin.choose_branch(settings)})
    lone = find_lone_sources(
        files, (origin.name, origin.url), settings, uses, starts_at_owners=starts_at_owners
    )
    empty = LoadedInventory(workspace=change.workspace, compare=change.compare)
    base, head = (add_items(empty, item) for item in lone.inventories)
    return lone, RevisionInventories(base, head).make_plan_inputs(*sources, change.changes)


def _make_lone_doubt(rollup: TargetRollup, detail: str) -> Doubt:
    return Doubt(Reason.RENDERED_ALONE, detail, is_standing=not rollup.target.change)


def _add_assumption(rollup: TargetRollup, doubt: Doubt, policies: Sequence[Policy]) -> TargetRollup:
    """Its errors and findings don't block, and it's incomplete input for a mandatory rule."""
    if _has_crashed(rollup):
        return rollup
    rules = {(rule.policy, rule.name): rule for policy in policies for rule in list_rules(policy)}
    invocations = []
    for invocation in map(_excuse_error, rollup.target.invocations):
        verdicts = tuple(
            require_complete_input(verdict, rules[verdict.policy, verdict.rule])
            for verdict in invocation.verdicts
            if not verdict.is_finding
        )
        doubts = (*invocation.doubts, doubt)
        invocations.append(replace(invocation, verdicts=verdicts, doubts=doubts))
    return aggregate_target(replace(rollup.target, invocations=tuple(invocations), parent_id=None))


def _excuse_error(invocation: InvocationState) -> InvocationState:
    """Make an error unknown, because the source's owner may provide what it lacks."""
    if invocation.status is Status.COMPLETED:
        return invocation
    doubts = invocation.doubts
    if not is_unknown(doubts):
        doubts += (Doubt(Reason.OLD_ERROR, f"it fails on its own: {invocation.message}"),)
    return replace(
        invocation,
        status=Status.COMPLETED,
        reason="",
        message=join_notes(describe_doubts(doubt for doubt in doubts if is_unknown([doubt]))),
        doubts=doubts,
        results=tuple(replace(x, has_changes=x.has_changes or None) for x in invocation.results),
    )


def _shows_more(second: TargetRollup, first: TargetRollup | None, uses: Uses) -> bool:
    """Return whether the second plan, which assumed other sources, shows more than the first."""
    if second.has_changes is False or (first and (_is_blocked(first) or _has_crashed(first))):
        return False
    if _has_crashed(second):
        return True
    if first and _lacks_only_owners(first):
        is_helped = any(use.obstacle and use.has_other_source for use in _list_uses([first]))
        return is_helped and bool(second.resources or not first.resources)
    is_quiet = first is None or first.has_changes is False
    return is_quiet and not _list_files(second).isdisjoint(uses)


def _has_crashed(rollup: TargetRollup) -> bool:
    return any(invocation.has_crashed for invocation in rollup.target.invocations)


def _is_blocked(rollup: TargetRollup) -> bool:
    return any(verdict.blocks for verdict in rollup.verdicts)


def _lacks_only_owners(rollup: TargetRollup) -> bool:
    return bool(rollup.agents) and all(x.lacks_only_owners for x in rollup.target.invocations)


def _remove_replaced(
    targets: Sequence[TargetRollup], paths: Set[str], refs: Set[str]
) -> list[TargetRollup]:
    """Remove the targets in `refs`, and each whose only doubt is about these files."""
    removed = set()
    for rollup in targets:
        files = _list_files(rollup)
        is_shown_elsewhere = _lacks_only_owners(rollup) and bool(files) and paths >= files
        has_own_news = bool(rollup.resources) or _is_blocked(rollup)
        if rollup.target.ref in refs or (is_shown_elsewhere and not has_own_news):
            removed.add(rollup.target.id)
    kept = []
    for rollup in targets:
        if rollup.target.id in removed:
            continue
        if rollup.target.parent_id in removed:
            kept.append(replace(rollup, target=replace(rollup.target, parent_id=None)))
        else:
            kept.append(rollup)
    return kept


def _add_readers(file: ChangedFile, shown: Sequence[TargetRollup]) -> ChangedFile:
    if file.blocks:
        return replace(file, is_unread=False)
    readers = (item.target.id for item in shown if file.path in _list_files(item))
    targets = (*file.targets, *readers)
    return replace(file, coverage=Coverage.PLANNED, note="", is_unread=False, targets=targets)


def _explain_unread(
    file: ChangedFile, tried: Sequence[TargetRollup], unlisted: Set[str]
) -> ChangedFile:
    """Say why a file is still not covered. A kustomization's tests and examples needn't be."""
    if not file.is_unread:
        return file
    if file.path in unlisted and is_skipped(file.path) and not file.blocks:
        return ChangedFile(file.path, Coverage.NO_INPUT)
    if name := next((x.target.resource_name for x in tried if file.path in _list_files(x)), ""):
        advice = (
            f"nothing is known to deploy {name}. On its own, no object changes. "
            "If it's deployed, add it to `discovery.include`"
        )
    elif file.path in unlisted:
        advice = _UNLISTED
    else:
        return file
    return replace(file, coverage=Coverage.NOT_COVERED, note=f"{file.input_type}; {advice}")


def _with_targets(report: PlanReport, targets: Sequence[TargetRollup]) -> PlanReport:
    return replace(report, targets=tuple(targets), summary=report.summary and summarize(targets))


def _list_files(rollup: TargetRollup) -> set[str]:
    return {path for item in rollup.target.invocations for path in item.changed_files or ()}


def _list_uses(targets: Iterable[TargetRollup]) -> Iterator[SourceUse]:
    return (use for rollup in targets for item in rollup.target.invocations for use in item.uses)
