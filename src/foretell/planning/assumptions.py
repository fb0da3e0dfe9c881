"""Render the changed files that no target has rendered, on assumptions.

An assumed render can show a change, but proves nothing: see docs/adr/0041-render-on-assumption.md.
There are four attempts. Each assumes more than the one before, and gets only the files that are
still left. This module chooses what to plan and which targets to show.
`engine/outcomes/assumptions.py` has
what an assumption does to a target's verdicts.

A *deployer* is the Flux or Argo CD object that deploys a directory or a chart.
"""

import fnmatch
import glob
import os
import posixpath
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field, replace
from functools import partial

from foretell.discovery.layout import is_skipped
from foretell.discovery.references import simplify
from foretell.discovery.revisions import RevisionInventories
from foretell.discovery.standalone import (
    StandaloneSources,
    find_declared_files,
    find_standalone_sources,
)
from foretell.discovery.suggestions import declare_path
from foretell.discovery.target import Tool
from foretell.discovery.unplanned import find_unplanned_sources
from foretell.engine.coverage.inputs import InputType
from foretell.engine.outcomes.assumptions import confirm_sources, describe_sources
from foretell.engine.store.rows import PlanInputs
from foretell.inventory.load.read import LoadedInventory, add_items
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files import RepositoryFiles, is_within, open_checkouts
from foretell.model.commit import ChangedFile, Coverage
from foretell.model.diagnostic import ABOUT_DESTINATION, Assumption, AssumptionKind, make_suggestion
from foretell.model.plan import TargetId
from foretell.model.result import SourceUse
from foretell.model.rollup import (
    ASSUMED,
    TargetRollup,
    arrange_targets,
    detach_application,
    select_affected,
)
from foretell.model.summary import PlanReport, summarize
from foretell.planning.change import PlannedChange
from foretell.planning.chart_defaults import find_unused_defaults
from foretell.planning.other_repositories import find_foreign_files
from foretell.planning.planner import Planner
from foretell.reasons import Reason
from foretell.report.changes.change_groups import fails_on_assumption, is_blocked
from foretell.report.changes.updates import DEPLOYER_KINDS
from foretell.report.sections.diagnostics import list_open_diagnostics
from foretell.system.tree import join_without_links
from foretell.text.globs import matches_any

_MAX_SINGLE_FILES = 3
_UNDEPLOYED = "according to the inventory, nothing deploys it"
_STRAY = "nothing is known to deploy it. If you have applied it by hand, its objects stay"
_UNLISTED = "no kustomization lists it: add it to one, if it should be deployed"
_TOO_MANY_SOURCES = "too many unplanned overlays or charts read it to render them on their own"
Uses = Mapping[str, Sequence[SourceUse]]
"""What the deployers of each file, if any, do with it."""
_SourceFinder = Callable[[RepositoryFiles, str, DiscoveryModel, Uses], StandaloneSources]


def remove_unused_defaults(
    change: PlannedChange, reports: Sequence[PlanReport]
) -> list[PlanReport]:
    """Remove the targets that render a chart's defaults, if those are evidently not deployed."""
    unused = find_unused_defaults(_list_targets(reports), change.guessed_defaults)
    return _remove_targets(reports, unused)


def remove_unproven_targets(
    change: PlannedChange, reports: Sequence[PlanReport]
) -> list[PlanReport]:
    """Remove the targets without a deployer that would claim too much.

    That's "No changes" about a changed file, or a deletion for a manifest that nothing lists.
    """
    unproven = set()
    for rollup in _list_targets(reports):
        assumption = change.assumptions.get(rollup.target.resource_identifier)
        is_ownerless = assumption and assumption.kind is AssumptionKind.NO_DEPLOYER
        if not (is_ownerless and rollup.changed_files) or is_blocked(rollup):
            continue
        is_plain = rollup.agents[0].invocation.agent.name == Tool.MANIFESTS
        only_deletes = not any(
            os.path.lexists(change.changes.head / x) for x in rollup.changed_files
        )
        if rollup.has_changes is False or (is_plain and only_deletes):
            unproven.add(rollup.target.id)
    return _remove_targets(reports, unproven)


@dataclass(slots=True)
class FallbackRenderer:
    """Adds assumed targets to the `reports` of all deployments, and updates the `files`."""

    change: PlannedChange
    planner: Planner
    reports: list[PlanReport]
    files: tuple[ChangedFile, ...]
    suggestions: list[str] = field(default_factory=list)
    """For the files that are still not covered: the settings that would cover them."""
    _settled: set[str] = field(default_factory=set)

    async def render_remaining_files(self) -> tuple[list[PlanReport], tuple[ChangedFile, ...]]:
        """Return the reports and the changed files."""
        self._dismiss_other_repositories()

        declared = {}
        if self.change.discovery.apps:
            declared = await self.planner.isolation.run(_find_declared_files, self.change)
        self._accept_deployed({path for path, is_deployed in declared.items() if is_deployed})
        await self._assume_this_revision()  # a deployer that names a file outweighs "not deployed"
        # A line that deploys a path knows nothing of a file that the change adds there.
        new = {path for path in declared if not os.path.lexists(self.change.changes.base / path)}
        self._accept_undeployed({path for path in declared if not (declared[path] and path in new)})
        await self._assume_deployers_are_deployed()
        await self._render_without_deployers()
        if self.change.is_discovered:
            await self._render_unplanned_sources()
        return self.reports, self.files

    def _dismiss_other_repositories(self) -> None:
        """Remove the targets that only seem to read a changed file."""
        targets = _list_targets(self.reports)
        notes = find_foreign_files(targets)
        paths = notes.keys()
        foreign = {rollup.target.id for rollup in targets if _is_only_unknown_for(rollup, paths)}
        self.reports = _remove_targets(self.reports, foreign)
        self._settled.update(paths)
        self.files = tuple(_add_note(file, notes.get(file.path)) for file in self.files)

    def _accept_deployed(self, paths: Set[str]) -> None:
        """The inventory says where these files go, so it doesn't matter that a deployer can't."""
        targets = _list_targets(self.reports)
        paths = paths - self._find_files_with_unplanned_values()
        resolved = {rollup.target.id for rollup in targets if _only_asks_where(rollup, paths)}
        shown = {
            x
            for rollup in targets
            if rollup.target.id not in resolved
            for x in rollup.changed_files
        }
        resolved -= {rollup.target.id for rollup in targets if not rollup.changed_files <= shown}
        self.reports = _remove_targets(self.reports, resolved)
        self._settled |= paths & shown

    def _find_files_with_unplanned_values(self) -> set[str]:
        """Return the files to which a deployer applies values that no target has rendered."""
        uses = _list_uses(self.reports)
        rendered = {path for use in uses if not use.diagnostic for path in use.paths}

        files = set[str]()
        for use in uses:
            if use.diagnostic and (use.passes_values or self._lacks_values_file(use, rendered)):
                files.update(use.files)
        return files

    def _lacks_values_file(self, use: SourceUse, rendered: Set[str]) -> bool:
        """Return whether the deployer names a values file that no target has rendered."""
        for pattern in map(simplify, use.paths):
            if not pattern.endswith((".yaml", ".yml")):
                continue
            file = join_without_links(self.change.changes.head, pattern)
            may_exist = "*" in pattern or file is None or file.exists()
            if may_exist and not fnmatch.filter(rendered, pattern):
                return True
        return False

    def _accept_undeployed(self, declared: Set[str]) -> None:
        """Stop warning about the unread files that the inventory has spoken for."""

        def exempt(file: ChangedFile) -> ChangedFile:
            is_resolved = file.path in declared or matches_any(file.path, self._ignored)
            if not (file.is_unread and is_resolved) or file.blocks:
                return file
            note = _UNDEPLOYED if file.coverage is Coverage.NOT_COVERED else ""
            return ChangedFile(file.path, Coverage.NO_INPUT, note=note)

        self.files = tuple(map(exempt, self.files))

    @property
    def _ignored(self) -> list[str]:
        exemptions = (path for policy in self.change.policies for path in policy.undeployed_paths)
        return [*self.change.discovery.exclude, *exemptions]

    def _find_unrendered_files(self) -> Uses:
        """Return the files that no target reads, or whose deployer can't be followed."""
        unrendered: dict[str, list[SourceUse]] = {}
        for file in self.files:
            if file.is_unread and not matches_any(file.path, self._ignored):
                unrendered[file.path] = []
        uses = _list_uses(self.reports)
        for use in uses:
            if use.diagnostic:
                for path in sorted(set(use.files) - self._settled):
                    unrendered[path] = []
        for use in uses:
            for path in unrendered.keys() & use.files:
                unrendered[path].append(use)
        return unrendered

    async def _assume_this_revision(self) -> None:
        """First, plan the same targets again, as if each deployer deployed this revision.

        That helps if a deployer tracks another branch or a tag, or names a GitRepository that no
        file defines. Everything else about the deployer is known, so the render is the most exact
        one.
        """
        uses = self._find_unrendered_files()
        has_unread_files = not all(uses.values())
        for report in self.reports:
            others = [use for use in _list_uses([report]) if use.has_other_source]
            if not any(use.diagnostic or has_unread_files for use in others):
                continue
            assumption = Assumption(
                AssumptionKind.THIS_REVISION, describe_sources(others), confirm_sources(others)
            )
            inputs = _assume_for_all(self.change.get_inputs(report.deployment_slug), assumption)
            (second,) = await self.planner.only_affected().plan([inputs])
            first_targets = {_identify(rollup): rollup for rollup in report.targets}
            shown = []
            for rollup in second.targets:
                if _shows_more(rollup, first_targets.get(_identify(rollup)), uses):
                    shown.append(rollup)
            self._add_targets(report, shown)

    async def _assume_deployers_are_deployed(self) -> None:
        """Second, follow the Flux and Argo CD objects that name a file, but that nothing deploys.

        Such an object may be applied by hand, or be switched on in another repository.
        """
        unread = {path: uses for path, uses in self._find_unrendered_files().items() if not uses}
        if not unread:
            return
        reports, _ = await self._plan_standalone(unread, starts_at_deployers=True)
        shown = []
        for rollup in select_affected(_list_targets(reports)):
            has_result = bool(rollup.resources) or _lacks_only_deployers(rollup)
            if rollup.has_crashed or (has_result and not rollup.changed_files.isdisjoint(unread)):
                shown.append(rollup)
        self._add_standalone_targets(reports, shown)

    async def _render_without_deployers(self) -> None:
        """Third, render the outermost overlays, charts and manifests that read a file.

        They get the namespace and the values files of a deployer that names them, and nothing else.
        """
        uses = self._find_unrendered_files()
        if not uses:
            return
        reports, standalone = await self._plan_standalone(uses, starts_at_deployers=False)
        tried = select_affected(_list_targets(reports))
        self._add_standalone_targets(
            reports, [rollup for rollup in tried if _has_news(rollup, uses)]
        )
        self.files = tuple(_explain_unread(file, tried, standalone) for file in self.files)
        self.suggestions += self._list_suggestions(tried, standalone)

    async def _render_unplanned_sources(self) -> None:
        """Last, render the files that change no target in the ways that discovery has left out."""
        uses = self._find_files_without_effect()
        if not uses:
            return
        all_inputs, standalone = await self.planner.isolation.run(
            _find_standalone_sources, find_unplanned_sources, self.change, uses
        )
        # These sources are most likely not deployed, so a rule must not block because of them.
        planner = replace(self.planner.only_affected(), policies=())
        reports = await planner.plan(all_inputs)

        targets = _list_targets(reports)
        changed = [rollup for rollup in targets if rollup.resources or rollup.has_crashed]
        self._add_standalone_targets(reports, changed)

        notes = dict.fromkeys(uses, _TOO_MANY_SOURCES) if standalone.are_too_many else {}
        for rollup in filter(fails_on_assumption, targets):
            note = f"{rollup.target.resource_name} no longer renders on its own"
            notes |= dict.fromkeys(rollup.changed_files, note)
        self.files = tuple(_add_note(file, notes.get(file.path)) for file in self.files)

    def _find_files_without_effect(self) -> Uses:
        """Return the changed files for which the report would show no change and no warning."""
        with_effect = _find_targets_with_effect(_list_targets(self.reports))

        uses: dict[str, list[SourceUse]] = {}
        for file in self.files:
            is_quiet = file.coverage is not Coverage.NOT_COVERED
            if is_quiet and with_effect.isdisjoint(file.targets):
                uses[file.path] = []
        for use in _list_uses(self.reports):
            for path in uses.keys() & use.files:
                uses[path].append(use)
        return {path: own for path, own in uses.items() if not matches_any(path, self._ignored)}

    def _list_suggestions(
        self, tried: Sequence[TargetRollup], standalone: StandaloneSources
    ) -> Iterator[str]:
        """Yield the lines of the sources that read a file that isn't covered, or else its own."""
        asked = {path for ambiguity in self.change.ambiguities for path in ambiguity.paths}
        unread = []
        for file in self.files:
            if not (file.is_unread and file.coverage is Coverage.NOT_COVERED):
                continue
            readers = [rollup.target for rollup in tried if file.path in rollup.changed_files]
            for target in readers:
                yield standalone.assumptions[target.resource_identifier].suggestion
            is_for_stacks = file.input_type in (InputType.TERRAFORM, InputType.TERRAGRUNT)
            if not (readers or is_for_stacks or is_within(file.path, asked)):
                unread.append(file.path)
        for path in self._join_neighbors(unread):
            yield make_suggestion(**declare_path(glob.escape(path), []))

    def _join_neighbors(self, paths: Sequence[str]) -> Sequence[str]:
        """Return the common directory of many files, unless it has a known deployed path."""
        directory = posixpath.commonpath(paths) if len(paths) > _MAX_SINGLE_FILES else ""
        deployed = [proposal.path for proposal in self.change.proposals.values()]
        deployed += [file.path for file in self.files if not file.is_unread]
        if directory and not any(is_within(path, {directory}) for path in deployed):
            return [directory]
        return paths

    async def _plan_standalone(
        self, uses: Uses, *, starts_at_deployers: bool
    ) -> tuple[list[PlanReport], StandaloneSources]:
        """Return the reports for these files, and what was found out about them."""
        find = partial(find_standalone_sources, starts_at_deployers=starts_at_deployers)
        all_inputs, standalone = await self.planner.isolation.run(
            _find_standalone_sources, find, self.change, uses
        )
        return await self.planner.only_affected().plan(all_inputs), standalone

    def _add_standalone_targets(
        self, standalone_reports: Sequence[PlanReport], shown: Sequence[TargetRollup]
    ) -> None:
        if not shown:
            return
        if len(self.reports) == 1:  # scripts expect one plan for one deployment
            report = self.reports[0]
        else:
            report = replace(
                standalone_reports[0], deployment_slug=ASSUMED, deployment_name=ASSUMED, targets=()
            )
        self._add_targets(report, shown)

    def _add_targets(self, report: PlanReport, shown: Sequence[TargetRollup]) -> None:
        """Add targets to a deployment, in place of those that were only unknown for their files."""
        paths = {path for rollup in shown for path in rollup.changed_files}
        twins = set(map(_identify, shown))
        reports = {item.deployment_slug: item for item in self.reports}
        own = reports.get(report.deployment_slug, report)

        replaced = set()
        for rollup in own.targets:
            if _identify(rollup) in twins and not is_blocked(rollup):
                replaced.add(rollup.target.id)
        for rollup in _list_targets(self.reports):
            if _is_only_unknown_for(rollup, paths):
                replaced.add(rollup.target.id)
        reports[own.deployment_slug] = _with_targets(
            own, [*own.targets, *map(detach_application, shown)]
        )
        self.reports = _remove_targets(list(reports.values()), replaced)
        self.files = tuple(_add_readers(file, shown) for file in self.files)


def _assume_for_all(inputs: PlanInputs, assumption: Assumption) -> PlanInputs:
    """Return a deployment's inputs with the assumption for each target, under each config."""
    assumptions = {}
    for inventory in filter(None, (inputs.inventory, inputs.base)):
        for resource in inventory.resources:
            assumptions[resource.identifier] = assumption
    base_configs = tuple(_assume_for_all(config, assumption) for config in inputs.base_configs)
    return replace(inputs, assumptions=assumptions, base_configs=base_configs)


def _find_standalone_sources(
    find: _SourceFinder, change: PlannedChange, uses: Uses
) -> tuple[Sequence[PlanInputs], StandaloneSources]:
    """Return what to plan for these files. It reads the head's files, so it runs in the sandbox."""
    files = open_checkouts(change.changes.base, change.changes.head)
    settings, origin = change.discovery, change.origin
    settings = settings.model_copy(update={"branch": origin.choose_branch(settings)})
    standalone = find(files, origin.url, settings, uses)
    empty = LoadedInventory(workspace=change.workspace, compare=change.compare)
    base, head = (add_items(empty, items) for items in standalone.inventories)
    inventories = RevisionInventories(base, head, assumptions=standalone.assumptions)
    return inventories.make_plan_inputs(change.base, change.head, change.changes), standalone


def _find_declared_files(change: PlannedChange) -> dict[str, bool]:
    files = open_checkouts(change.changes.base, change.changes.head)
    settings = change.discovery
    return find_declared_files(files, change.origin.url, settings, change.changes.files)


def _find_targets_with_effect(targets: Sequence[TargetRollup]) -> set[TargetId]:
    """Return the targets whose files may cause a change, in themselves or in an application.

    An Application is shown with its own objects, and not with the chart that renders it.
    """
    changed = [rollup for rollup in targets if rollup.has_changes is not False]
    ids = {rollup.target.id for rollup in changed}

    clusters = {
        rollup.target.parent_id
        for rollup in changed
        if any(change.kind in DEPLOYER_KINDS for change in rollup.resources)
    }
    for rollup in targets:
        if (rollup.target.parent_id or rollup.target.id) in clusters:
            ids.add(rollup.target.id)
    return ids


def _only_asks_where(rollup: TargetRollup, paths: Set[str]) -> bool:
    """Return whether a target says nothing but that its deployers may deploy these files."""
    reasons = {diagnostic.reason for diagnostic in list_open_diagnostics(rollup)}
    has_objects = any(change.is_object for change in rollup.resources)
    if has_objects or is_blocked(rollup) or not rollup.changed_files <= paths:
        return False
    if Reason.OWN_ARTIFACT in reasons:  # the old artifact doesn't matter
        return reasons <= {Reason.OWN_ARTIFACT, Reason.NOT_FETCHED}
    return (
        bool(rollup.changed_files)
        and _lacks_only_deployers(rollup)
        and reasons <= ABOUT_DESTINATION
    )


def _shows_more(second: TargetRollup, first: TargetRollup | None, uses: Uses) -> bool:
    """Return whether the second plan, which assumed other sources, shows more than the first."""
    if second.has_changes is False:
        return False
    if first and (is_blocked(first) or first.has_crashed):
        return False  # an assumption must not lift that
    if second.has_crashed:
        return True
    if first and _lacks_only_deployers(first):
        is_helped = any(use.diagnostic and use.has_other_source for use in first.uses)
        return is_helped and bool(second.resources or not first.resources)
    is_quiet = first is None or first.has_changes is False
    return is_quiet and not second.changed_files.isdisjoint(uses)


def _has_news(rollup: TargetRollup, uses: Uses) -> bool:
    """Return False if a render has no change, or only repeats its deployer's diagnostic."""
    if rollup.resources:
        return True
    if rollup.has_changes is False:
        return False
    reasons = {diagnostic.reason for diagnostic in rollup.diagnostics}
    for path in rollup.changed_files:
        for use in uses.get(path, ()):
            if use.diagnostic and use.diagnostic.reason in reasons:
                return False
    return True


def _is_only_unknown_for(rollup: TargetRollup, paths: Set[str]) -> bool:
    """Return whether a target only reports that it can't follow the deployers of these files."""
    if rollup.resources or is_blocked(rollup) or not _lacks_only_deployers(rollup):
        return False
    return bool(rollup.changed_files) and rollup.changed_files <= paths


def _identify(rollup: TargetRollup) -> tuple[str, bool]:
    """Return a key that a target has in each round. It can be planned under two configs."""
    return rollup.target.ref, rollup.target.is_base_config


def _lacks_only_deployers(rollup: TargetRollup) -> bool:
    invocations = rollup.target.invocations
    return bool(invocations) and all(item.evidence.lacks_only_deployers for item in invocations)


def _add_readers(file: ChangedFile, shown: Sequence[TargetRollup]) -> ChangedFile:
    readers = [rollup.target.id for rollup in shown if file.path in rollup.changed_files]
    if not readers:
        return file
    if file.blocks:  # an assumption doesn't satisfy a mandatory rule
        return replace(file, is_unread=False)
    targets = (*file.targets, *readers)
    return replace(file, coverage=Coverage.PLANNED, note="", is_unread=False, targets=targets)


def _add_note(file: ChangedFile, note: str | None) -> ChangedFile:
    """Return the file with a note, which also makes the commit's risk at least `review`."""
    return replace(file, note=note, is_only_input=False) if note else file


def _explain_unread(
    file: ChangedFile, tried: Sequence[TargetRollup], standalone: StandaloneSources
) -> ChangedFile:
    """Say why a file is still not covered. A kustomization's tests and examples needn't be."""
    if not file.is_unread:
        return file
    if file.path in standalone.strays:
        return ChangedFile(file.path, Coverage.NO_INPUT, note=_STRAY)
    if file.path in standalone.unlisted and is_skipped(file.path) and not file.blocks:
        return ChangedFile(file.path, Coverage.NO_INPUT)
    readers = [rollup.target for rollup in tried if file.path in rollup.changed_files]
    if readers:
        advice = (
            f"nothing is known to deploy {readers[0].resource_name}. On its own, no object changes"
        )
    elif file.path in standalone.unlisted:
        advice = _UNLISTED
    else:
        return file
    return replace(file, coverage=Coverage.NOT_COVERED, note=f"{file.input_type}; {advice}")


def _remove_targets(reports: Sequence[PlanReport], ids: Set[TargetId]) -> list[PlanReport]:
    remaining = []
    for report in reports:
        targets = [rollup for rollup in report.targets if rollup.target.id not in ids]
        is_same = len(targets) == len(report.targets)
        remaining.append(report if is_same else _with_targets(report, targets))
    return remaining


def _with_targets(report: PlanReport, targets: Sequence[TargetRollup]) -> PlanReport:
    arranged = arrange_targets(targets)
    return replace(report, targets=arranged, summary=report.summary and summarize(arranged))


def _list_targets(reports: Sequence[PlanReport]) -> list[TargetRollup]:
    return [rollup for report in reports for rollup in report.targets]


def _list_uses(reports: Sequence[PlanReport]) -> list[SourceUse]:
    return [use for rollup in _list_targets(reports) for use in rollup.uses]
