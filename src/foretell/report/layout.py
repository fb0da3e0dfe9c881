"""Assemble the content of a report. The terminal, Markdown and HTML only format it.

A commit's report has these parts:

    headline        Service `web` will fail on staging
    alerts          Will fail on staging: Service `web` can't change its `clusterIP`
    changes         Ingress `web` is added | production
    diffs           ...
    folds           the objects in which only version labels, references or checksums change
    footer          Nothing changes on dev · 70c5f16 compared with 5d77023

`sections/` writes the parts. Each statement holds for each object and destination that it names,
and each changed object is named (ADR 4). A deleted one has an alert, but no row and no diff.

A part may count its destinations, as in "12 clusters". Each part is written with the counts of the
earlier ones, so that different sets get different labels, and the last fold lists them all.

The RFCs' comment and checks, the drift issue and `foretell diff` have a table instead of sentences.
They take the parts under "Reports with a table".
"""

from collections.abc import Iterable, Sequence
from functools import cached_property, partial

from foretell.model.plan import TargetId
from foretell.model.results.change import ResourceChange
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup, select_affected
from foretell.report.changes.change_groups import (
    ChangeGroup,
    SharedChange,
    group_by_changes,
    list_shared_changes,
)
from foretell.report.changes.destinations import Destinations, Scopes, Written, is_guessed
from foretell.report.changes.followers import Edits, separate_followers
from foretell.report.changes.sentences import wrap_names
from foretell.report.changes.updates import find_new_versions
from foretell.report.diffs.diff_groups import DiffGroup, group_diffs
from foretell.report.sections.alerts import list_alerts, list_unfinished_lines
from foretell.report.sections.approvals import list_approvals
from foretell.report.sections.baselines import describe_baselines
from foretell.report.sections.cells import CellPart, FoldedList
from foretell.report.sections.change_table import ChangeAndDestination, list_distinct_changes
from foretell.report.sections.commit_diffs import (
    changes_only_version_labels,
    list_omitted_inputs,
    name_omitted_inputs,
    title_diffs,
)
from foretell.report.sections.deletions import is_deleted_or_kept
from foretell.report.sections.effects import is_state_only, list_state_lines
from foretell.report.sections.files import list_commit_notices
from foretell.report.sections.findings import FindingLine, list_finding_lines, sort_lines
from foretell.report.sections.footer import write_footer
from foretell.report.sections.headline.choose import write_headline
from foretell.report.sections.headline_model import Headline
from foretell.report.sections.highlights import list_highlights
from foretell.report.sections.standing_notes import list_standing_notes
from foretell.report.sections.undeployed import list_undeployed_diffs, list_undeployed_notes
from foretell.report.sections.unused_policies import make_unused_policy_line
from foretell.text.wording import format_count

MAX_ITEMS = 20
"""The maximum number of changes that a report states in words. Its diffs show the others."""


class ReportLayout:
    """The parts of a report, as plain text with code in backticks.

    Args:
        shown: The targets to report on. By default, those that the commit itself affects.

    Attributes:
        targets: The shown targets.
        undeployed: The groups of targets that differ only because earlier commits aren't deployed.
    """

    def __init__(self, report: CommitReport, shown: Sequence[TargetRollup] | None = None) -> None:
        self.report = report
        default_deployment = report.title if len(report.plans) == 1 else ""
        self.destinations = Destinations(report.targets or shown or (), default_deployment)

        undeployed = []
        if shown is None:
            affected = select_affected(report.targets)
            shown = [rollup for rollup in affected if not rollup.is_undeployed]
            undeployed = [rollup for rollup in affected if rollup.is_undeployed]
        self.targets = shown
        self.undeployed = group_by_changes(undeployed)

    @classmethod
    def of_plan(cls, plan: PlanReport) -> ReportLayout:
        """Return the layout of one deployment's plan, including its undeployed changes."""
        return cls(CommitReport.from_plan(plan), select_affected(plan.targets))

    @classmethod
    def of_targets(cls, *targets: TargetRollup) -> ReportLayout:
        """Return the layout of targets without their plan, as on the page of a single target."""
        return cls(CommitReport(tag="", plans=()), targets)

    @cached_property
    def groups(self) -> tuple[ChangeGroup, ...]:
        """The shown targets, grouped by identical changes."""
        return group_by_changes(self.destinations.sort(self.targets))

    @cached_property
    def _edits(self) -> dict[TargetId, Edits]:
        return {rollup.target.id: separate_followers(rollup) for rollup in self.targets}

    @cached_property
    def _edit_groups(self) -> tuple[ChangeGroup, ...]:
        """Like `groups`, but without the changes that only follow others."""
        targets = self.destinations.sort(self.targets)
        return group_by_changes(targets, lambda rollup: self._edits[rollup.target.id].shown)

    @cached_property
    def _shared_changes(self) -> list[SharedChange]:
        return list_shared_changes(self._edit_groups)

    @property
    def headline(self) -> Headline:
        return self._headline.value

    @cached_property
    def _headline(self) -> Written[Headline]:
        alerts, destinations = self._located_alerts
        return destinations.write(partial(write_headline, self.report, self._edit_groups, alerts))

    @cached_property
    def _everywhere(self) -> Scopes:
        """The destinations with a change."""
        changed = (rollup for rollup in self.targets if rollup.has_changes or rollup.resources)
        return self.destinations.list_scopes(changed)

    @cached_property
    def _implied_scopes(self) -> Scopes | None:
        """The destinations that no statement repeats, because the headline names all of them."""
        targets = [row.targets for row in self.changes]
        targets += (line.targets for line in self._located_alerts.value if line.targets)
        scopes = set(map(self.destinations.list_scopes, targets))
        is_uniform = scopes | {self._everywhere} == {self.headline.scopes}
        has_one_stack = len({stack for stack, _ in self._everywhere}) <= 1
        return self._everywhere if is_uniform and has_one_stack else None

    # Alerts

    @cached_property
    def _located_alerts(self) -> Written[list[FindingLine]]:
        return self.destinations.write(self._write_alerts)

    def _write_alerts(self, destinations: Destinations) -> list[FindingLine]:
        lines = list_alerts(self.targets, destinations, self.report.files)
        lines += list_unfinished_lines(self.targets, destinations)
        lines += list_state_lines(self.targets, destinations)
        lines = sort_lines([*lines, *self.notices])
        return list(name_omitted_inputs(lines, self._omitted_inputs))

    @cached_property
    def alerts(self) -> list[FindingLine]:
        """The findings, denials, errors, deletions, diagnostics and notes, most urgent first."""
        lines, destinations = self._located_alerts
        if self._implied_scopes is None:
            return lines
        # A place such as " in web on prod" says more than the headline, and stays.
        return [
            line._replace(place="") if line.place == destinations.locate(line.targets) else line
            for line in lines
        ]

    @property
    def notices(self) -> list[FindingLine]:
        """The alerts that belong to no target."""
        unused_policies = map(make_unused_policy_line, self.report.unused_policies)
        return [*list_commit_notices(self.report), *unused_policies]

    # Changes

    @property
    def changes(self) -> list[ChangeAndDestination]:
        """A row for each distinct change that no alert reports, the most dangerous first."""
        return self._changes.value

    @cached_property
    def _changes(self) -> Written[list[ChangeAndDestination]]:
        return self._headline.destinations.write(partial(list_distinct_changes, self._edit_groups))

    @cached_property
    def has_table(self) -> bool:
        """Whether `changes` differ between destinations."""
        list_scopes = self.destinations.list_scopes
        return any(list_scopes(row.targets) != self._everywhere for row in self.changes)

    @property
    def change_sentences(self) -> list[str]:
        """The rows of `changes` as sentences, unless the report has the table."""
        return self._change_sentences.value

    @cached_property
    def _change_sentences(self) -> Written[list[str]]:
        def write(destinations: Destinations) -> list[str]:
            return [
                f"{row.sentence}{destinations.locate_unless(row.targets, self._implied_scopes)}."
                for row in ([] if self.has_table else self.changes)
            ]

        return self._changes.destinations.write(write)

    @cached_property
    def _object_folds(self) -> Written[tuple[FoldedList, FoldedList]]:
        return self._change_sentences.destinations.write(self._write_object_folds)

    def _write_object_folds(self, destinations: Destinations) -> tuple[FoldedList, FoldedList]:
        followers = (
            (change, rollup)
            for rollup in destinations.sort(self.targets)
            for change in self._edits[rollup.target.id].followers
        )
        relabeled = (
            (shared.variants[rollup.target.id].change, rollup)
            for shared in self._version_label_changes
            for rollup in shared.targets
        )
        return (
            self._fold_objects(followers, "references or checksums", destinations),
            self._fold_objects(relabeled, "version labels", destinations),
        )

    def _fold_objects(
        self,
        copies: Iterable[tuple[ResourceChange, TargetRollup]],
        fields: str,
        destinations: Destinations,
    ) -> FoldedList:
        pairs = ((destinations.name_object(change), rollup) for change, rollup in copies)
        statements = destinations.group_by_scopes(pairs)
        count = len({name for statement in statements for name in statement.names})
        items = [
            line + destinations.locate_unless(targets, self._implied_scopes)
            for names, targets in statements
            for line in wrap_names(names)
        ]
        return FoldedList(f"In {format_count(count, 'object')}, only {fields} change", items)

    @property
    def folds(self) -> tuple[FoldedList, ...]:
        """The lists below the diffs. Some may be empty."""
        return *self._object_folds.value, _list_counted(self._diffs.destinations)

    @property
    def page_folds(self) -> tuple[FoldedList, ...]:
        """Like `folds`, but for a page, which doesn't show `diffs`."""
        return *self._object_folds.value, _list_counted(self._footer.destinations)

    @property
    def undeployed_notes(self) -> list[FindingLine]:
        """The lines about `undeployed`, which follow the pull request's own changes."""
        return self._undeployed_notes.value

    @cached_property
    def _undeployed_notes(self) -> Written[list[FindingLine]]:
        return self._object_folds.destinations.write(
            partial(list_undeployed_notes, self.undeployed)
        )

    # Diffs

    @property
    def diffs(self) -> list[DiffGroup]:
        """The diffs, the most dangerous first. An object that is deleted or kept has none."""
        return self._diffs.value

    @cached_property
    def _diffs(self) -> Written[list[DiffGroup]]:
        return self._footer.destinations.write(self._write_diffs)

    def _write_diffs(self, destinations: Destinations) -> list[DiffGroup]:
        omitted = {*self._version_label_changes, *self._omitted_inputs}
        omitted.update(one for one in self._shared_changes if is_deleted_or_kept(one.change))
        groups = group_diffs(self._edit_groups, is_brief=True, omitted=omitted)
        titled = title_diffs(groups, destinations, self._implied_scopes)
        return [*titled, *list_undeployed_diffs(self.undeployed, destinations)]

    @cached_property
    def _omitted_inputs(self) -> list[SharedChange]:
        return list_omitted_inputs(self._shared_changes)

    @cached_property
    def _version_label_changes(self) -> list[SharedChange]:
        versions = find_new_versions(shared.change for shared in self._shared_changes)
        return [
            shared
            for shared in self._shared_changes
            if changes_only_version_labels(shared.change, versions)
        ]

    @property
    def diffs_show_all_values(self) -> bool:
        """Whether each row of `changes` has a diff, so that the diffs can replace the rows."""
        return all(
            shared.change.diff or is_deleted_or_kept(shared.change) or is_state_only(shared.change)
            for group in self._edit_groups
            for shared in group.significant_changes
        )

    # Reports with a table

    @property
    def target_alerts(self) -> list[FindingLine]:
        return self.destinations.write(partial(list_alerts, self.targets)).value

    @property
    def finding_alerts(self) -> list[FindingLine]:
        return self.destinations.write(partial(list_finding_lines, self.targets)).value

    def list_highlights(self, *, only_images: bool) -> dict[str, list[CellPart]]:
        """Return the new images, and optionally the new charts and the replaced objects."""
        return list_highlights(self.groups, only_images=only_images)

    @cached_property
    def all_diffs(self) -> list[DiffGroup]:
        """A diff for each distinct change, including deletions and version labels."""
        return group_diffs(self.groups)

    # The end of a report

    @property
    def approvals(self) -> list[tuple[str, str]]:
        return list_approvals(self.targets)

    @property
    def standing_notes(self) -> FoldedList:
        """The notes that the change doesn't cause. They aren't a part of the comment."""
        return FoldedList("Notes about the setup", list_standing_notes(self.targets))

    @cached_property
    def guess_notice(self) -> str:
        """A line that points to the list of targets if a shown target is guessed, or else ""."""
        if self.destinations.has_list or not any(map(is_guessed, self.targets)):
            return ""
        return "Foretell guessed what you deploy. For exact plans, run `foretell init`."

    @cached_property
    def baselines(self) -> str:
        """The words after "compared with", such as "the live state", or "" if that is unknown."""
        return self.destinations.write(partial(describe_baselines, self.report.targets)).value

    @property
    def footer(self) -> str:
        """The report's last line."""
        return self._footer.value

    @cached_property
    def _footer(self) -> Written[str]:
        return self._undeployed_notes.destinations.write(partial(write_footer, self.report))


def _list_counted(destinations: Destinations) -> FoldedList:
    return FoldedList("Full lists", list(destinations.list_counted()))
