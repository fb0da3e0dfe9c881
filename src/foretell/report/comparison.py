"""Build the report of `foretell diff`, which compares two sets of manifests.

The rest of the report code works on the targets of a plan, such as clusters. A comparison has no
plan, so `make_unnamed_target` wraps its result in a placeholder target with empty names and ids.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import Any

from foretell.frozen import asdict, replace
from foretell.model.invocation import Status
from foretell.model.plan import ResultId
from foretell.model.results.change import ResourceChange
from foretell.model.results.result import Kind
from foretell.model.status.rollup import TargetRollup, make_unnamed_target
from foretell.model.status.state import ResultState
from foretell.model.status.summary import Summary, summarize
from foretell.model.status.summary_text import describe_changes
from foretell.report.changes.counts import count_images
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.document.encoding import make_change_document, make_finding_documents
from foretell.report.layout import ReportLayout
from foretell.report.sections.cells import CellPart
from foretell.report.sections.object_table import ChangeRow, list_table_rows
from foretell.text.wording import format_count


@dataclass(frozen=True)
class TargetReport:
    """A report on one unnamed target. Its summary, rows and diffs are computed as in a plan.

    Attributes:
        unknown_objects: The number of objects whose changes couldn't be determined.
        deletes_everything: Whether the new manifests are empty, so that all objects are deleted.
    """

    target: TargetRollup
    warnings: tuple[str, ...] = ()
    unknown_objects: int = 0
    deletes_everything: bool = False

    @cached_property
    def summary(self) -> Summary:
        return summarize([self.target])

    @cached_property
    def layout(self) -> ReportLayout:
        return ReportLayout.of_targets(self.target)

    @property
    def highlights(self) -> dict[str, list[CellPart]]:
        return self.layout.list_highlights(only_images=False)

    @property
    def headline(self) -> str:
        """Summarize the changes in one line, with the number of added and removed lines."""
        lines = self.summary.line_changes
        suffix = f" (+{lines.additions} -{lines.deletions} lines)" if self.summary.changed else ""
        return describe_changes(self.target) + suffix

    def list_rows(self) -> list[ChangeRow]:
        """Return the rows of the table of changed objects."""
        return list_table_rows(self.target.resources)

    def list_diffs(self) -> list[DiffGroup]:
        """Return the diffs, the most dangerous first, with repeated changes collapsed."""
        return [replace(group, target_names=()) for group in self.layout.all_diffs]

    def list_notes(self, limit: int | None = None) -> list[str]:
        """Return the first `limit` warnings, followed by counts of what the report doesn't show.

        For example: `and 3 more warnings`, `2 objects with only suppressed changes`.
        """
        notes = list(self.warnings[:limit])
        if count := len(self.warnings) - len(notes):
            notes.append(f"and {format_count(count, 'more warning')}")
        if count := self.summary.suppressed:
            notes.append(f"{format_count(count, 'object')} with only suppressed changes")
        if count := self.unknown_objects:
            notes.append(f"{format_count(count, 'object')} with unknown changes")
        return notes

    def make_document(self, *, full: bool = False) -> dict[str, Any]:
        """Return the JSON document. With `full`, each change includes `before` and `after`."""
        counts = asdict(self.summary.resource_changes)
        # `unapplied` counts the changes that Flux or Argo CD withholds, which only a plan has.
        del counts["unapplied"]
        return {
            "hasChanges": self.target.has_changes,
            "findings": make_finding_documents(self.target.findings),
            "images": list(count_images(self.layout.groups)),
            "changes": [
                make_change_document(change, full=full) for change in self.target.resources
            ],
            "summary": {
                **counts,
                **asdict(self.summary.line_changes),
                "suppressed": self.summary.suppressed,
                "unknown": self.unknown_objects,
            },
            "warnings": self.warnings,
        }


def list_object_diffs(changes: tuple[ResourceChange, ...]) -> list[DiffGroup]:
    """Return the diffs of one target's changes. Their `target_names` are empty."""
    result = ResultState(
        ResultId(""), Kind("manifest"), Status.COMPLETED, has_changes=True, resources=changes
    )
    return TargetReport(make_unnamed_target(result)).list_diffs()
