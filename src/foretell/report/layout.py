"""Choose what the report of a commit says, for the comment, the check, the terminal and the page.

Each fact has one home. The headline says what matters most, and the alerts what a reviewer must
not miss, including each deletion. The rows say what else happens where, and the diffs show it.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cached_property
from typing import NamedTuple

from foretell.model.commit import CommitReport, Risk
from foretell.model.finding import Check, Severity
from foretell.model.impact import is_destructive, is_metadata
from foretell.model.result import UNRENDERED, Effect, ResourceChange, Status
from foretell.model.rollup import TargetRollup, select_affected
from foretell.model.summary import TargetCategory, describe_changes
from foretell.report.changes.application_names import is_stack
from foretell.report.changes.applications import list_applications
from foretell.report.changes.change_groups import (
    SharedChange,
    group_by_changes,
    list_shared_changes,
)
from foretell.report.changes.destinations import Destinations, Scopes
from foretell.report.changes.quoting import quote_name
from foretell.report.changes.sentences import (
    Predicate,
    format_sentence,
    format_update,
    join_objects,
    name_object,
    name_objects,
)
from foretell.report.changes.target_status import describe_inputs
from foretell.report.changes.updates import (
    DEPLOYER_KINDS,
    changes_only_versions,
    find_new_versions,
)
from foretell.report.diffs.diff_groups import DiffGroup, group_diffs
from foretell.report.sections.alerts import list_alerts
from foretell.report.sections.baselines import describe_baselines
from foretell.report.sections.cells import Cell, CellPart, Column, Style
from foretell.report.sections.deletions import loses_data
from foretell.report.sections.files import describe_files, list_commit_notices
from foretell.report.sections.findings import (
    RESTARTS,
    FindingLine,
    is_downtime,
    name_finding_object,
    sort_lines,
)
from foretell.report.sections.headline.choose import write_headline
from foretell.report.sections.preexisting import list_preexisting_facts
from foretell.report.sections.undeployed import list_undeployed_diffs, list_undeployed_notes
from foretell.text.wording import abbreviate_hashes, format_count, join_with_and

MAX_ITEMS = 20
"""The maximum length of a list, such as that of the files that aren't covered."""


class ChangeAndDestination(NamedTuple):
    """A row of the table: one distinct change, and all destinations that get it."""

    sentence: str
    where: str
    targets: Sequence[TargetRollup]


CHANGE_AND_DESTINATION_COLUMNS: tuple[Column[ChangeAndDestination], ...] = (
    Column("Change", lambda row: Cell([CellPart(row.sentence, Style.SENTENCE)])),
    Column("Where", lambda row: Cell([CellPart(row.where, Style.SENTENCE)])),
)


class ReportLayout:
    """The parts of a report, as plain text with code in backticks.

    Attributes:
        targets: The targets that the commit affects.
        groups: Their change groups.
        undeployed: The change groups of the targets that only lag behind the target branch.
    """

    def __init__(self, report: CommitReport) -> None:
        self.report = report
        affected = select_affected(report.targets)
        self.targets = [rollup for rollup in affected if not rollup.is_undeployed]
        self.undeployed = group_by_changes([rollup for rollup in affected if rollup.is_undeployed])
        self.destinations = Destinations(
            report.targets, report.title if len(report.plans) == 1 else ""
        )
        self.groups = group_by_changes(self.targets)
        self._applications = list_applications(self.groups, self.destinations, report.files)
        self._removed = {item.name for item in self._applications if item.is_removed}
        self._versions = find_new_versions(
            entry.change for entry in list_shared_changes(self.groups)
        )
        self.headline = write_headline(report, self.destinations, self._applications)

    # Alerts

    @cached_property
    def alerts(self) -> list[FindingLine]:
        """The findings, denials, errors, deletions, diagnostics and notes, most urgent first."""
        lines = list_alerts(self.targets, self.destinations, self.report.files, self._removed)
        # Sentences of their own, or the rows, say what restarts.
        lines = [line for line in lines if line.label != RESTARTS and not line.is_downtime]
        return self._name_destinations_once(sort_lines([*lines, *self._list_notices()]))

    @cached_property
    def undeployed_notes(self) -> list[FindingLine]:
        """The lines about lagging targets, which follow the pull request's own changes."""
        return list_undeployed_notes(self.undeployed, self.destinations)

    def _name_destinations_once(self, lines: list[FindingLine]) -> list[FindingLine]:
        """If all alerts concern all changed destinations, only the first mention lists them."""
        destination = self.destinations.locate(self._changed)
        located = [line for line in lines if line.text.startswith(" on ")]
        is_list = len(self.destinations.list_names(self._changed)) > 1
        if not (
            is_list
            and destination
            and all(line.text.startswith(f"{destination}:") for line in located)
        ):
            return lines
        repeating = set(located if destination == self.headline.destination else located[1:])
        return [
            line._replace(text=line.text.removeprefix(destination)) if line in repeating else line
            for line in lines
        ]

    def _list_notices(self) -> list[FindingLine]:
        lines = []
        for group in self.groups:
            first = group.targets[0]
            has_message = any(agent.invocation.message for agent in first.agents)
            is_unexplained = first.has_changes is None and not (has_message or first.diagnostics)
            if is_unexplained or not first.settled:
                severity = Severity.FAILS if first.status is Status.ERRORED else Severity.NOTE
                text = f" on {self.destinations.describe(group.targets)}"
                lines.append(
                    FindingLine(severity, describe_changes(first), text, describe_inputs(first))
                )
        for application in self._applications:
            # The headline has the removal, unless a more urgent problem took its place.
            if application.is_removed and not self.headline.names_removal:
                destination = self.destinations.locate(application.targets, preposition="from")
                text = f"{destination}: {quote_name(application.name)}"
                lines.append(FindingLine(Severity.BREAKS, "Removed", text))
        for line in list_commit_notices(self.report):
            items = line.items
            if len(items) > MAX_ITEMS:
                items = (*items[:MAX_ITEMS], f"and {len(items) - MAX_ITEMS} more")
            lines.append(line._replace(items=items))
        return lines

    def list_deleted_with_application(self) -> list[str]:
        """Return the objects of the removed applications that no alert names."""
        if not self._removed:
            return []
        names: dict[str, None] = {}
        for rollup in self.targets:
            for change, name in zip(rollup.resources, name_objects(rollup.resources), strict=True):
                is_removed = self.destinations.name_application(rollup, change) in self._removed
                if is_removed and is_destructive(change) and not loses_data(rollup, change):
                    names[name] = None
        return list(names)

    # Changes

    @cached_property
    def changes(self) -> list[ChangeAndDestination]:
        """A row for each distinct change that no alert has, the most dangerous first."""
        targets_by_fact = defaultdict[tuple[str, Predicate], list[TargetRollup]](list)
        ranks: dict[Predicate, float] = {}
        for group in self.groups:
            if group.category is not TargetCategory.CHANGED:
                continue
            for change, fact in group.facts:
                if not (_is_only_a_name(change) or is_destructive(change)):
                    targets_by_fact[fact.subject, fact.predicate] += group.targets
                    ranks[fact.predicate] = min(fact.rank, ranks.get(fact.predicate, fact.rank))

        # Objects share a row if the same happens to them in the same destinations.
        groups: dict[tuple[Predicate, Scopes], tuple[list[str], list[TargetRollup]]] = {}
        for (subject, predicate), targets in targets_by_fact.items():
            key = predicate, self.destinations.list_scopes(targets)
            subjects, _ = groups.setdefault(key, ([], targets))
            subjects.append(subject)
        rows = []
        for key in sorted(groups, key=lambda key: (ranks[key[0]], -len(groups[key][1]))):
            subjects, targets = groups[key]
            where = self.destinations.describe_scopes(targets)
            rows.append(ChangeAndDestination(format_sentence(subjects, key[0]), where, targets))
        return rows

    @cached_property
    def has_table(self) -> bool:
        """Whether different destinations get different changes. Otherwise, they're named once."""
        everywhere = self.destinations.list_scopes(self._changed)
        return any(self.destinations.list_scopes(row.targets) != everywhere for row in self.changes)

    @cached_property
    def _changed(self) -> list[TargetRollup]:
        return [rollup for rollup in self.targets if rollup.has_changes]

    def list_effects(self, *, lists_changes: bool) -> list[str]:
        """Return sentences for what neither the headline nor an alert says.

        If the report `lists_changes`, those rows already say which objects restart.
        """
        if all(rollup.has_changes is False for rollup in self.targets):
            return self._explain_no_changes()
        sentences = self._list_restarts(names_all=not lists_changes)
        if names := self._list_other_charts():
            subject = "charts are" if len(names) > 1 else "chart is"
            sentences.append(f"The new {subject} {join_with_and(names)}.")
        if count := len({entry.change.short_title for entry in self._followers}):
            other = "other " if self.changes else ""
            sentences.append(
                f"In {format_count(count, f'{other}object')}, only version labels change."
            )
        destination = self.destinations.locate(self._changed)
        if (
            self.changes
            and destination
            and not (self.has_table or self._headline_has_all_destinations())
        ):
            sentences.insert(0, f"The changes below are{destination}.")
        return sentences

    def _headline_has_all_destinations(self) -> bool:
        for preposition in ("on", "to", "from"):
            if self.headline.destination == self.destinations.locate(
                self._changed, preposition=preposition
            ):
                return True
        return False

    def _list_other_charts(self) -> list[str]:
        """Return the updates of charts, except those to the version that the headline has."""
        names: dict[str, None] = {}
        for application in self._applications:
            for update in application.charts:
                if update.new != self.headline.new_value:
                    names[format_update(update)] = None
        return list(names)[:MAX_ITEMS]

    def _list_restarts(self, *, names_all: bool) -> list[str]:
        restarting: dict[str, None] = {}
        down = defaultdict[tuple[str, str], list[TargetRollup]](list)
        for rollup in self.targets:
            changed = {change.title for change in rollup.resources}
            for finding in rollup.findings:
                if finding.severity is not Severity.NOTE:
                    continue
                if finding.check == Check.RESTART and (names_all or finding.object not in changed):
                    restarting[name_finding_object(finding)] = None
                elif is_downtime(finding):
                    down[name_finding_object(finding), finding.reason].append(rollup)
        sentences = []
        for (name, reason), targets in list(down.items())[:MAX_ITEMS]:
            restarting.pop(name, None)
            destination = self.destinations.locate(targets) if self.has_table else ""
            sentences.append(
                f"{name} restarts{destination}, and is down while it does, because {reason}."
            )
        if names := list(restarting):
            sentences.append(f"{join_objects(names)} {'restart' if names[1:] else 'restarts'}.")
        return sentences

    def _explain_no_changes(self) -> list[str]:
        if not self.targets or self.report.summary.suppressed:
            return []
        count = len(self.report.files)
        start = f"{format_count(count, 'file')} changed, and " if count else ""
        destination = self.destinations.describe(self.targets)
        is_plural = len(self.destinations.list_names(self.targets)) > 1
        if all(map(is_stack, self.targets)):
            sentence = f"{start}Terraform plans nothing on {destination}."
        else:
            destination = (
                self.destinations.describe(self.targets, counts=True) if is_plural else destination
            )
            verb = "render" if is_plural else "renders"
            sentence = f"{start}{destination} {verb} the same objects as before."
        return [sentence if start else sentence.replace("all ", "All ", 1)]

    def list_counted_destinations(self) -> list[str]:
        """Return the names in each group of destinations that a row or the headline counts."""
        lines: dict[str, None] = {}
        for targets in (self._changed, *(row.targets for row in self.changes[:MAX_ITEMS])):
            names = sorted(self.destinations.list_names(targets))
            where = self.destinations.describe(targets, counts=True) if targets else ""
            if self.destinations.is_counted(targets) and len(names) < self.destinations.count:
                lines[f"{where}: {', '.join(map(quote_name, names))}"] = None
        return list(lines)

    # Diffs

    @cached_property
    def _followers(self) -> set[SharedChange]:
        """The changes that only follow a version. One counted line stands for them."""
        followers = set()
        for entry in list_shared_changes(self.groups):
            change = entry.change
            if change.kind in DEPLOYER_KINDS or change.plan_text:
                continue  # a comment shows where a version is set, and all that Terraform shows
            is_only_metadata = all(is_metadata(field.path) for field in change.fields)
            if is_only_metadata and changes_only_versions(change, self._versions):
                followers.add(entry)
        return followers

    @cached_property
    def diffs(self) -> list[DiffGroup]:
        """The diffs, the most dangerous first. An object that is deleted or kept has none."""
        changes = list_shared_changes(self.groups)
        omitted = self._followers.union(entry for entry in changes if _is_only_a_name(entry.change))
        groups = group_diffs(self.groups, is_brief=True, omitted=omitted)
        titles = [self._name_diff(group) for group in groups]
        title_counts = Counter(titles)
        diffs = []
        for group, title in zip(groups, titles, strict=True):
            targets = [rollup for entry in group.changes for rollup in entry.targets]
            if title_counts[title] > 1 or (self.has_table and len(groups) > MAX_ITEMS):
                title += self.destinations.locate_object(targets).replace("`", "")
            is_collapsed = group.is_collapsed or self._only_repeats_versions(group.changes)
            diffs.append(replace(group, title=title, target_names=(), is_collapsed=is_collapsed))
        return [*diffs, *list_undeployed_diffs(self.undeployed)]

    @property
    def diffs_show_all_values(self) -> bool:
        """False if a change has no diff."""
        changes = (change for group in self.groups for change in group.significant_changes)
        return all(change.diff for change in changes)

    def _name_diff(self, group: DiffGroup) -> str:
        change = group.changes[0].change
        if not change.is_object:
            is_input = change.result_kind == UNRENDERED
            name = f"{change.name} (changed input)" if is_input else change.name
            return f"Helm {group.title}" if group.is_helm_values else name
        tags = [*(["new"] if change.effect is Effect.CREATED else ()), *change.tags]
        name = name_object(change)
        if " " not in change.name:  # a title isn't Markdown, so quotes are only for the unusual
            name = name.replace("`", "")
        return f"{name} ({', '.join(tags)})" if tags else name

    def _only_repeats_versions(self, entries: Sequence[SharedChange]) -> bool:
        """Return whether these are deployers with new versions, which their objects show too."""
        for entry in entries:
            is_deployer = entry.change.kind in DEPLOYER_KINDS
            if not (is_deployer and changes_only_versions(entry.change, self._versions)):
                return False
            if all(other.kind in DEPLOYER_KINDS for other in entry.targets[0].resources):
                return False
        return True

    # The end

    def list_preexisting_facts(self) -> list[str]:
        """Return what would be true without this change, each sentence once."""
        return list_preexisting_facts(self.targets)[:MAX_ITEMS]

    @cached_property
    def baselines(self) -> str:
        """What the plan was compared with, or "" if that is unknown."""
        return describe_baselines(self.report.targets, self.destinations)

    def format_footer(self) -> str:
        """Return the risk, the counts of what doesn't change, and the compared revisions."""
        report, summary = self.report, self.report.summary
        unaffected = [
            rollup
            for rollup in report.targets
            if rollup.has_changes is False and (summary.changed or not rollup.is_affected)
        ]
        parts = []
        if report.risk:
            parts.append("No risk" if report.risk is Risk.NONE else report.risk.capitalize())
        parts.append(self._count_unaffected(unaffected))
        if summary.suppressed:
            parts.append(f"{summary.suppressed:,} suppressed")
        parts.append(describe_files(report.files).removesuffix("."))
        version = abbreviate_hashes(report.tag)
        parts.append(version)
        if report.github and report.github.sha[:7] != version:
            parts.append(report.github.sha[:7])
        if self.baselines:
            parts.append(f"compared with {self.baselines}")
        return " · ".join(filter(None, parts))

    def _count_unaffected(self, targets: Sequence[TargetRollup]) -> str:
        """Count the other applications, or else the other destinations of the same ones."""
        touched = [rollup for rollup in self.targets if rollup.has_changes is not False]
        count = len(self._name_all(targets) - self._name_all(touched))
        noun = "stack" if all(map(is_stack, targets)) else "application"
        if not count:
            count = len(
                {*self.destinations.list_names(targets)} - {*self.destinations.list_names(touched)}
            )
            noun = self.destinations.choose_noun(targets)
        other = "other " if self.targets else ""
        if not count:
            return ""
        return format_count(count, f"{other}{noun} is", f"{other}{noun}s are") + " unaffected"

    def _name_all(self, targets: Iterable[TargetRollup]) -> set[str]:
        return {self.destinations.name_application(rollup) for rollup in targets}


def _is_only_a_name(change: ResourceChange) -> bool:
    """Return whether an object is deleted or kept. An alert names it, and JSON has its text."""
    return change.effect in (Effect.DELETED, Effect.KEPT)
