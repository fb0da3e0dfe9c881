"""Assemble the content of a report. The terminal, Markdown and HTML only format it.

A commit's report has these parts:

    headline        web will fail on staging
    alerts          Will fail on staging: Service `web` can't change its `clusterIP`
    list_effects    Deployment `web` restarts.
    changes         Ingress `web` is added | production (4)
    diffs           ...
    format_footer   Blocked · 70c5f16

`sections/` writes the parts. This module combines them so that nothing is reported twice (ADR 47):

    a removed application    the headline, or else an alert
    a deleted object         an alert, but neither a row in `changes` nor a diff
    a restart                the object's row, or else a sentence in `list_effects`
    a new version label      counted in `list_effects`, without a diff

The RFCs' comment and checks, the drift issue and `foretell diff` have a table instead of sentences.
They take the parts under "Reports with a table".
"""

from collections.abc import Sequence
from functools import cached_property

from foretell.frozen import replace
from foretell.model.commit import CommitReport
from foretell.model.plan_report import PlanReport
from foretell.model.rollup import TargetRollup, select_affected
from foretell.model.versions import NewVersions
from foretell.report.changes.applications import ApplicationChange, list_applications
from foretell.report.changes.change_groups import (
    ChangeGroup,
    SharedChange,
    group_by_changes,
    list_shared_changes,
)
from foretell.report.changes.destinations import Destinations, is_guessed
from foretell.report.changes.updates import find_new_versions
from foretell.report.diffs.diff_groups import DiffGroup, group_diffs
from foretell.report.sections.alerts import list_alerts
from foretell.report.sections.approvals import list_approvals
from foretell.report.sections.baselines import describe_baselines
from foretell.report.sections.cells import CellPart
from foretell.report.sections.change_table import (
    ChangeAndDestination,
    list_distinct_changes,
    spell_out_counts,
)
from foretell.report.sections.commit_alerts import (
    limit_items,
    list_missing_results,
    list_removals,
    name_destinations_once,
)
from foretell.report.sections.commit_diffs import (
    changes_only_version_labels,
    find_repeated_inputs,
    is_redundant_deployer_diff,
    title_diffs,
)
from foretell.report.sections.deletions import is_deleted_or_kept, list_expected_deletions
from foretell.report.sections.effects import (
    count_relabeled,
    describe_location,
    describe_new_charts,
    describe_restarts,
    explain_no_changes,
)
from foretell.report.sections.files import list_commit_notices
from foretell.report.sections.findings import FindingLine, list_finding_lines, sort_lines
from foretell.report.sections.footer import write_footer
from foretell.report.sections.headline.choose import write_headline
from foretell.report.sections.headline.model import Headline
from foretell.report.sections.highlights import list_highlights
from foretell.report.sections.preexisting import list_preexisting_facts
from foretell.report.sections.undeployed import list_undeployed_diffs, list_undeployed_notes

MAX_ITEMS = 20
"""The maximum length of a list, such as that of the files that aren't covered."""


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
        self.destinations = Destinations(
            report.targets or shown or (),
            default_deployment,
            has_guessed_stacks=report.has_guessed_stacks,
        )

        undeployed = []
        if shown is None:
            affected = select_affected(report.targets)
            shown = [rollup for rollup in affected if not rollup.is_undeployed]
            undeployed = [rollup for rollup in affected if rollup.is_undeployed]
        self.targets = shown
        self.undeployed = group_by_changes(undeployed)

    @classmethod
    def of_plan(cls, plan: PlanReport) -> "ReportLayout":
        """Return the layout of one deployment's plan, including its undeployed changes."""
        return cls(CommitReport.from_plan(plan), select_affected(plan.targets))

    @classmethod
    def of_targets(cls, *targets: TargetRollup) -> "ReportLayout":
        """Return the layout of targets without their plan, as on the page of a single target."""
        return cls(CommitReport(tag="", plans=()), targets)

    @cached_property
    def groups(self) -> tuple[ChangeGroup, ...]:
        """The shown targets, grouped by identical changes."""
        return group_by_changes(self.targets)

    @cached_property
    def _shared_changes(self) -> list[SharedChange]:
        return list_shared_changes(self.groups)

    @cached_property
    def headline(self) -> Headline:
        return write_headline(self.report, self.destinations, self._applications)

    @cached_property
    def _applications(self) -> list[ApplicationChange]:
        return list_applications(self.groups, self.destinations, self.report.files)

    @cached_property
    def _removed_names(self) -> set[str]:
        return {application.name for application in self._applications if application.is_removed}

    @cached_property
    def _versions(self) -> NewVersions:
        return find_new_versions(shared.change for shared in self._shared_changes)

    @cached_property
    def _changed_targets(self) -> list[TargetRollup]:
        return [rollup for rollup in self.targets if rollup.has_changes]

    # Alerts

    @cached_property
    def alerts(self) -> list[FindingLine]:
        """The findings, denials, errors, deletions, diagnostics and notes, most urgent first."""
        lines = list_alerts(self.targets, self.destinations, self.report.files, self._removed_names)
        # `list_effects` and `changes` report the restarts.
        lines = [line for line in lines if not line.is_restart_note]
        lines += list_missing_results(self.groups, self.destinations)
        if not self.headline.names_removal:  # a more urgent problem has taken the headline
            lines += list_removals(self._applications, self.destinations)
        lines += (limit_items(line, MAX_ITEMS) for line in self.notices)
        return name_destinations_once(
            sort_lines(lines), self.headline, self._changed_targets, self.destinations
        )

    @property
    def notices(self) -> list[FindingLine]:
        """The alerts that belong to no target."""
        return list(list_commit_notices(self.report))

    def list_deleted_with_application(self) -> list[str]:
        """Return the objects of the removed applications that no alert names."""
        return list_expected_deletions(self.targets, self.destinations, self._removed_names)

    # Changes

    @cached_property
    def changes(self) -> list[ChangeAndDestination]:
        """A row for each distinct change that no alert reports, the most dangerous first."""
        return list_distinct_changes(self.groups, self.destinations)

    @cached_property
    def has_table(self) -> bool:
        """Whether `changes` differ between destinations. If not, a plain list is enough."""
        everywhere = self.destinations.list_scopes(self._changed_targets)
        return any(self.destinations.list_scopes(row.targets) != everywhere for row in self.changes)

    def list_effects(self, *, lists_changes: bool) -> list[str]:
        """Return the sentences between the alerts and the changes, such as those about restarts.

        Args:
            lists_changes: Whether the output shows `changes`, whose rows mention restarts too.
        """
        if all(rollup.has_changes is False for rollup in self.targets):
            # With changes that no diff shows, "the same objects as before" would be false.
            if (
                not self.targets
                or self.report.summary.suppressed
                or self.report.changed_outside_diff
            ):
                return []
            file_count = len(self.report.files) if self.report.lists_files else 0
            return [explain_no_changes(self.targets, self.destinations, file_count)]

        sentences: list[str] = []
        if self.changes and not self.has_table:  # a table has a column for the destinations
            sentences += describe_location(
                self._changed_targets,
                self.destinations,
                in_headline=self.headline.destination,
                has_other_diffs=any(
                    group.changes and group.targets[0].has_changes is None for group in self.groups
                ),
            )
        sentences += describe_restarts(
            self.targets,
            self.destinations,
            skip_changed_objects=lists_changes,
            name_destinations=self.has_table,
            limit=MAX_ITEMS,
        )
        sentences += describe_new_charts(
            self._applications, in_headline=self.headline.new_value, limit=MAX_ITEMS
        )
        # A workload that restarts for its new labels is both described and counted.
        described = {shared for group in self.groups for shared, _ in group.facts}
        has_others = bool(self.changes) and described.isdisjoint(self._version_label_changes)
        sentences += count_relabeled(
            self._version_label_changes, self.destinations, has_others=has_others
        )
        return sentences

    def list_counted_destinations(self) -> list[str]:
        """Spell out each count in the headline or the table: "4 of 9 clusters: a, b, c, d"."""
        counted = [row.targets for row in self.changes[:MAX_ITEMS]]
        everywhere = self.destinations.describe(self._changed_targets)
        if not self.has_table or self.headline.destination == everywhere:
            counted.insert(0, self._changed_targets)
        return spell_out_counts(counted, self.destinations)

    @cached_property
    def undeployed_notes(self) -> list[FindingLine]:
        """The lines about `undeployed`, which follow the pull request's own changes."""
        return list_undeployed_notes(self.undeployed, self.destinations)

    # Diffs

    @cached_property
    def diffs(self) -> list[DiffGroup]:
        """The diffs, the most dangerous first. An object that is deleted or kept has none."""
        deletions = {shared for shared in self._shared_changes if is_deleted_or_kept(shared.change)}
        omitted = (
            deletions | self._version_label_changes | find_repeated_inputs(self._shared_changes)
        )
        groups = group_diffs(self.groups, is_brief=True, omitted=omitted)

        everywhere = self.destinations.list_scopes(self._changed_targets)
        titles = title_diffs(groups, self.destinations, everywhere)

        diffs = []
        for group, title in zip(groups, titles, strict=True):
            is_collapsed = group.is_collapsed or is_redundant_deployer_diff(group, self._versions)
            diffs.append(replace(group, title=title, target_names=(), is_collapsed=is_collapsed))
        return [*diffs, *list_undeployed_diffs(self.undeployed)]

    @cached_property
    def _version_label_changes(self) -> set[SharedChange]:
        """The changes that `list_effects` counts, and that get no diff."""
        return {
            shared
            for shared in self._shared_changes
            if changes_only_version_labels(shared.change, self._versions)
        }

    @property
    def diffs_show_all_values(self) -> bool:
        """Whether every change has a diff, so that the diffs can replace the list of `changes`."""
        return all(
            shared.change.diff for group in self.groups for shared in group.significant_changes
        )

    # Reports with a table

    @property
    def target_alerts(self) -> list[FindingLine]:
        """The targets' alerts, including those that a commit's report has elsewhere."""
        return list_alerts(self.targets, self.destinations)

    @property
    def finding_alerts(self) -> list[FindingLine]:
        return list_finding_lines(self.targets, self.destinations)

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

    def list_preexisting_facts(self) -> list[str]:
        """Return the plan's limitations that the base branch has too."""
        return list_preexisting_facts(self.targets)[:MAX_ITEMS]

    @cached_property
    def guess_notice(self) -> str:
        """A line that points to the list of targets if a shown target is guessed, or else ""."""
        has_list = any(rollup.names and rollup.names.is_listed for rollup in self.report.targets)
        if has_list or not any(map(is_guessed, self.targets)):
            return ""
        return "Foretell guessed what you deploy. For exact plans, run `foretell init`."

    @cached_property
    def baselines(self) -> str:
        """The words after "compared with", such as "the live state", or "" if that is unknown."""
        return describe_baselines(self.report.targets, self.destinations)

    def format_footer(self) -> str:
        """Return the report's last line, with the risk and the compared revisions."""
        return write_footer(self.report, self.targets, self.destinations, self.baselines)
