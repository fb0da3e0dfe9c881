"""Render `--output html`: a single file without scripts, built from the web UI's templates."""

from collections.abc import Sequence

from foretell.domain.summary import PlanReport
from foretell.formats.comparison import TargetReport
from foretell.formats.report import CHANGE_COLUMNS, CellPart, list_highlights
from foretell.formats.tfplan.plan import Plan
from foretell.formats.tfplan.plan_text import format_counts, list_replacements
from foretell.formats.tfplan.report import list_lines_with_anchors, list_rows_with_anchors
from foretell.formats.tfplan.verdict import PlanVerdict
from foretell.web.edit_view import ObjectDiff, list_objects
from foretell.web.plan_view import EditRow, PlanView, Query
from foretell.web.render import render

MAX_DIFF_LINES = 2_000
"""The limit for each diff. A file needs one because it contains the diffs of all edits at once."""


class _PlanSection:
    """One plan in an HTML file, with an anchor for each edit.

    If several edits have the same change, only the first shows its diff. The others link to it.
    """

    def __init__(self, report: PlanReport, number: int) -> None:
        self.plan = PlanView(report)
        rows = self.plan.edits
        self.anchors = {row: f"plan-{number}-edit-{index}" for index, row in enumerate(rows, 1)}
        self.first_row_by_change = {
            change: row for row in reversed(rows) for change in row.edit.specific
        }

    def link(self, edit: str = "", show: str = "", **_: str) -> str:
        """Return a link to an edit's anchor. Templates call this in place of `Query.link`.

        `edit` is a target's id: the link goes to that target's edit. Without `edit`, it goes to the
        first edit that matches the filter `show`, such as `blocked`.
        """
        query = Query(show=show)
        rows = [self.plan.targets[edit]] if edit else self.plan.select_first_targets(query)
        return f"#{self.anchors[rows[0].edit_row]}" if rows else "#"

    def list_objects(self, row: EditRow) -> list[ObjectDiff]:
        return list_objects(self.plan, row.targets[0], is_specific=True)


def render_plan_file(reports: Sequence[PlanReport]) -> str:
    """Return an HTML document with all reports."""
    sections = [_PlanSection(report, number) for number, report in enumerate(reports, 1)]
    return _render_file("plans.html", sections=sections, query=Query())


def render_comparison_file(report: TargetReport, before: str, after: str) -> str:
    """Return the result of `foretell diff` as HTML. `before` and `after` are the input names."""
    return _render_file(
        "comparison.html",
        sides=(before, after),
        report=report,
        highlights=list_highlights(report.edits),
        columns=CHANGE_COLUMNS,
        rows=report.list_rows(),
    )


def render_terraform_file(plan: Plan, verdict: PlanVerdict) -> str:
    """Return a masked Terraform plan as an HTML document."""
    replacements = [CellPart(address, note=reason) for address, reason in list_replacements(plan)]
    return _render_file(
        "terraform.html",
        highlights={"Replaced": replacements} if replacements else {},
        verdict=verdict.category.value,
        counts=format_counts(verdict),
        columns=CHANGE_COLUMNS,
        rows=list(list_rows_with_anchors(plan)),
        lines=list_lines_with_anchors(plan, verdict),
    )


def _render_file(template: str, **values: object) -> str:
    return render(f"file/{template}", is_file=True, line_limit=MAX_DIFF_LINES, **values)
