"""Choose what the report of a commit says, for the comment, the check and the terminal."""

from collections.abc import Iterable, Iterator
from functools import cached_property

from foretell.model.commit import CommitReport, Risk
from foretell.model.finding import Severity
from foretell.model.places import count_targets, describe_place, shorten_names
from foretell.model.result import Status
from foretell.model.rollup import TargetRollup, select_affected
from foretell.model.summary import TargetCategory, describe_changes, format_target_name
from foretell.report.alerts import list_alerts
from foretell.report.diff_groups import group_diffs
from foretell.report.edits import Edit, describe_inputs, group_edits, list_versions
from foretell.report.files import describe_files, list_commit_notices
from foretell.report.findings import RESTARTS, FindingLine
from foretell.report.rows import MAX_HIGHLIGHTS, describe_standing_doubts
from foretell.text.wording import abbreviate_hashes, join_names

MAX_ITEMS = 20
"""The maximum length of a list, such as that of the files that aren't covered."""


class Outline:
    """The parts of a report below its headline, as plain text with code in backticks."""

    def __init__(self, report: CommitReport) -> None:
        self.report = report
        self.targets = select_affected(shorten_names(report.targets))
        self._by_name = {format_target_name(rollup): rollup for rollup in self.targets}
        self.edits = group_edits(self.targets)
        self.diffs = group_diffs(self.edits, is_brief=True)
        lines = list_alerts(self.targets, report.files)
        self._restarts = [line for line in lines if line.label == RESTARTS]
        lines = [*(line for line in lines if line.label != RESTARTS), *self._list_notices()]
        self.alerts = sorted(lines, key=lambda line: list(Severity).index(line.severity))

    @cached_property
    def rows(self) -> list[Edit]:
        """The edits to compare in a table. There are none if all targets get the same diffs."""
        changed = [edit for edit in self.edits if edit.category is TargetCategory.CHANGED]
        places = {frozenset(diff.target_names) for diff in self.diffs}
        return changed if len(changed) > 1 and len(places) != 1 else []

    def find_targets(self, names: Iterable[str]) -> list[TargetRollup]:
        """Return the affected targets that have these names."""
        return [self._by_name[name] for name in names]

    def list_effects(self) -> Iterator[FindingLine]:
        """Yield what the headline leaves out: further versions, restarts, and where."""
        versions = list_versions(self.edits, self.report.files)
        is_urgent = any(line.severity is not Severity.NOTE for line in self.alerts)
        if len(versions) > 1 or (versions and is_urgent):
            names = [f"`{abbreviate_hashes(version)}`" for version in versions]
            yield FindingLine(Severity.NOTE, "Updates", f" {join_names(names, MAX_HIGHLIGHTS)}")
        changed = [rollup for rollup in self.targets if rollup.has_changes]
        if changed and not self.rows:
            place = describe_place(changed)
            if not any(f" on {place}" in line.text for line in (*self.alerts, *self._restarts)):
                yield FindingLine(Severity.NOTE, "Changes", f" {place}")
        yield from self._restarts
        if not changed and (same := [x for x in self.targets if x.has_changes is False]):
            yield FindingLine(Severity.NOTE, "Unchanged", f": {describe_place(same)}")

    def list_standing_doubts(self) -> list[str]:
        """Return what would be true without this change, each sentence once."""
        return describe_standing_doubts(self.targets)[:MAX_ITEMS]

    def format_footer(self) -> str:
        """Return the risk, the counts of what doesn't change, and the commit."""
        report, summary = self.report, self.report.summary
        unaffected = [
            rollup
            for rollup in report.targets
            if rollup.has_changes is False and (summary.changed or not rollup.is_affected)
        ]
        other = "other" if self.targets else ""
        revisions = abbreviate_hashes(report.tag), report.github.sha[:7] if report.github else ""
        parts = (
            "No risk" if report.risk is Risk.NONE else (report.risk or "").capitalize(),
            f"{count_targets(unaffected, other)} unaffected" if unaffected else "",
            f"{summary.suppressed:,} suppressed" if summary.suppressed else "",
            describe_files(report.files).removesuffix("."),
            *dict.fromkeys(revisions),
        )
        return " · ".join(filter(None, parts))

    def _list_notices(self) -> Iterator[FindingLine]:
        for edit in self.edits:
            first = edit.targets[0]
            is_explained = any(agent.invocation.message for agent in first.agents)
            if not first.settled or (first.has_changes is None and not is_explained):
                severity = Severity.FAILS if first.status is Status.ERRORED else Severity.NOTE
                text = f" on {describe_place(edit.targets)}"
                yield FindingLine(severity, describe_changes(first), text, describe_inputs(first))
        for line in list_commit_notices(self.report):
            more = (f"and {count} more",) if (count := len(line.items[MAX_ITEMS:])) else ()
            yield line._replace(items=line.items[:MAX_ITEMS] + more)
