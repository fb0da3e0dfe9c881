"""Render the changed files that no target has rendered, on assumptions, and judge the results.

An assumed render can show a change, but proves nothing: see docs/adr/0041-render-on-assumption.md.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from itertools import filterfalse

from foretell.discovery.alone import LoneSources, describe_sources, find_lone_sources
from foretell.discovery.layout import is_skipped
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
from foretell.model.rollup import ASSUMED, InvocationState, TargetRollup, aggregate_target
from foretell.model.summary import PlanReport, summarize
from foretell.model.verdict import list_rules, require_complete_input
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
        """Return the reports and the changed files.

        It tries the best means first. Each one gets the files that the earlier ones have left.
        """
        empty = {report.deployment_slug for report in self.reports if not report.targets}
        self.reports = list(map(self._remove_unproven, self.reports))
        self.files = await self.isolation.run(self.change.account_for_files, self.reports)
        await self._follow_other_sources()
        await self._render_owners()
        await self._render_sources()
        reports = [item for item in self.reports if item.targets or item.deployment_slug in empty]
        return reports, tuple(self.files)

    def _remove_unproven(self, report: PlanReport) -> PlanReport:
        """Remove the targets without an owner that would say "No changes" about a changed file."""

        def is_unproven(rollup: TargetRollup) -> bool:
            is_ownerless = rollup.target.resource_identifier in self.change.assumptions
            is_quiet = rollup.has_changes is False and not _blocks(rollup)
            return is_ownerless and is_quiet and bool(_list_files(rollup))

        return _with_targets(report, list(filterfalse(is_unproven, report.targets)))

    def _find_unrendered_files(self) -> Uses:
        """Return the files that no target reads, or whose owner can't be followed."""
        uses = list(_list_uses(x for report in self.reports for x in report.targets))
        undeployed = [glob for policy in self.change.policies for glob in policy.undeployed_paths]
        unrendered = {
            file.path: list[SourceUse]()
            for file in self.files
            if file.is_unread and not matches_any(file.path, [*self.change.excluded, *undeployed])
        }
        unrendered |= {file: [] for use in uses if use.obstacle for file in use.files}
        for use in uses:
            for file in unrendered.keys() & use.files:
                unrendered[file].append(use)
        return unrendered

    async def _follow_other_sources(self) -> None:
        """Plan again, with this revision in place of other branches, tags and missing sources."""
        uses = self._find_unrendered_files()
        has_unread_files = not all(uses.values())
        for report in self.reports:
            others = [use for use in _list_uses(report.targets) if use.has_other_source]
            if not any(use.obstacle or has_unread_files for use in others):
                continue
            slug = report.deployment_slug
            inputs = [item for item in self.change.all_inputs if item.deployment.slug == slug]
            (second,) = await self.run_plans(inputs, True)
            known = {rollup.target.ref: rollup for rollup in report.targets}
            shown = []
            for rollup in second.targets:
                own = [use for use in _list_uses([rollup]) if use.has_other_source and use.owner]
                if _adds_to(known.get(rollup.target.ref), rollup, uses):
                    line = describe_sources(own or others)
                    shown.append(_mark_as_assumed(rollup, line, self.policies))
            self._add(report, shown)

    async def _render_owners(self) -> None:
        """Follow the Flux and Argo CD objects that name a file, but that nothing deploys."""

        def is_shown(rollup: TargetRollup) -> bool:
            has_result = bool(rollup.resources) or _lacks_only_owners(rollup)
            reads_file = not _list_files(rollup).isdisjoint(unread)
            return _has_crashed(rollup) or (has_result and reads_file)

        if unread := {path: own for path, own in self._find_unrendered_files().items() if not own}:
            await self._render_alone(unread, is_shown, starts_at_owners=True)

    async def _render_sources(self) -> None:
        """Render the outermost overlays, charts and manifests that read a file."""
        if not (uses := self._find_unrendered_files()):
            return

        def is_shown(rollup: TargetRollup) -> bool:
            owners = (use for path in _list_files(rollup) for use in uses.get(path, ()))
            is_known = any(use.obstacle and use.obstacle in rollup.message for use in owners)
            return bool(rollup.resources) or not (rollup.has_changes is False or is_known)

        lone, tried = await self._render_alone(uses, is_shown, starts_at_owners=False)
        self.files = [_explain_unread(file, tried, lone.unlisted) for file in self.files]

    async def _render_alone(
        self, uses: Uses, is_shown: Callable[[TargetRollup], bool], *, starts_at_owners: bool
    ) -> tuple[LoneSources, list[TargetRollup]]:
        """Add the targets to show. Return the sources, and all affected targets."""
        lone, all_inputs = await self.isolation.run(
            _plan_alone, self.change, self.sources, uses, starts_at_owners
        )
        reports = await self.run_plans(all_inputs, False)
        tried = [
            _mark_as_assumed(rollup, lone.assumptions[_get_root(rollup)], self.policies)
            for report in reports
            for rollup in report.targets
            if rollup.is_affected
        ]
        if shown := list(filter(is_shown, tried)):
            own = replace(reports[0], deployment_slug=ASSUMED, deployment_name=ASSUMED, targets=())
            # Scripts expect one plan for one deployment.
            self._add(self.reports[0] if len(self.reports) == 1 else own, shown)
        return lone, tried

    def _add(self, report: PlanReport, shown: Sequence[TargetRollup]) -> None:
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
    """Mark as assumed each target that changes or fails, and whose resource has an assumption."""
    has_mandatory_rules = any(rule.mandatory for x in policies for rule in list_rules(x))

    def mark(rollup: TargetRollup) -> TargetRollup:
        line = assumptions.get(rollup.target.resource_identifier)
        is_marked = not has_mandatory_rules if rollup.status is Status.ERRORED else rollup.resources
        return _mark_as_assumed(rollup, line, policies) if line and is_marked else rollup

    return _with_targets(report, list(map(mark, report.targets))) if assumptions else report


def _plan_alone(
    change: PlannedChange, sources: tuple[Source, Source], uses: Uses, starts_at_owners: bool
) -> tuple[LoneSources, Sequence[PlanInputs]]:
    """Return what to plan for these files. It reads the head's files, so it runs in the sandbox."""
    files = RepositoryFiles([change.changes.base, change.changes.head])
    settings, origin = DiscoveryModel.model_validate(change.discovery), change.origin
    settings = settings.model_copy(update={"branch": origin.choose_branch(settings)})
    lone = find_lone_sources(
        files, (origin.name, origin.url), settings, uses, starts_at_owners=starts_at_owners
    )
    empty = LoadedInventory(workspace=change.workspace, compare=change.compare)
    base, head = (add_items(empty, item) for item in lone.inventories)
    return lone, RevisionInventories(base, head).make_plan_inputs(*sources, change.changes)


def _mark_as_assumed(rollup: TargetRollup, line: str, policies: Sequence[Policy]) -> TargetRollup:
    """Its errors and findings don't block, and it's incomplete input for a mandatory rule."""
    if _has_crashed(rollup):
        return rollup
    rules = {(rule.policy, rule.name): rule for policy in policies for rule in list_rules(policy)}

    def judge(invocation: InvocationState) -> InvocationState:
        if invocation.status is not Status.COMPLETED:
            message = f"changes are unknown, because it fails on its own: {invocation.message}"
            results = (replace(x, has_changes=x.has_changes or None) for x in invocation.results)
            invocation = replace(
                invocation, status=Status.COMPLETED, reason="", message=message, results=(*results,)
            )
        verdicts = (item for item in invocation.verdicts if not item.is_finding)
        judged = (require_complete_input(item, rules[item.policy, item.rule]) for item in verdicts)
        return replace(invocation, verdicts=tuple(judged))

    invocations = tuple(map(judge, rollup.target.invocations))
    target = replace(rollup.target, invocations=invocations, assumptions=(line,), parent_id=None)
    return aggregate_target(target)


def _get_root(rollup: TargetRollup) -> str:
    return rollup.target.cluster or rollup.target.resource_identifier


def _adds_to(first: TargetRollup | None, second: TargetRollup, uses: Uses) -> bool:
    """Return whether a target's plan with assumed sources is to be shown in place of its first."""
    if second.has_changes is False or (first and (_blocks(first) or _has_crashed(first))):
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


def _blocks(rollup: TargetRollup) -> bool:
    return any(verdict.blocks for verdict in rollup.verdicts)


def _lacks_only_owners(rollup: TargetRollup) -> bool:
    return bool(rollup.agents) and all(x.lacks_only_owners for x in rollup.target.invocations)


def _remove_replaced(
    targets: Sequence[TargetRollup], paths: Set[str], refs: Set[str]
) -> list[TargetRollup]:
    """Remove the targets in `refs`, and each whose only doubt is about these files."""

    def is_replaced(rollup: TargetRollup) -> bool:
        files = _list_files(rollup)
        is_shown = _lacks_only_owners(rollup) and bool(files) and paths >= files
        return rollup.target.ref in refs or (is_shown and not (rollup.resources or _blocks(rollup)))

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
    reason = _UNLISTED if file.path in unlisted else ""
    if name := next((x.target.resource_name for x in tried if file.path in _list_files(x)), ""):
        reason = (
            f"nothing is known to deploy {name}. On its own, no object changes. "
            "If it's deployed, add it to `discovery.include`"
        )
    input_type = file.note.partition(";")[0]
    return replace(file, note=f"{input_type}; {reason}") if reason else file


def _with_targets(report: PlanReport, targets: Sequence[TargetRollup]) -> PlanReport:
    return replace(report, targets=tuple(targets), summary=report.summary and summarize(targets))


def _list_files(rollup: TargetRollup) -> set[str]:
    return {path for item in rollup.target.invocations for path in item.changed_files or ()}


def _list_uses(targets: Iterable[TargetRollup]) -> Iterator[SourceUse]:
    return (use for rollup in targets for item in rollup.target.invocations for use in item.uses)
