"""Render `--output html`: a single file without scripts, built from the web UI's templates."""

from foretell.model.status.commit_report import CommitReport
from foretell.report.changes.change_groups import SharedChange
from foretell.report.comparison import TargetReport
from foretell.report.environments import ComparisonLayout
from foretell.report.html.group_view import ObjectView, list_shared_objects
from foretell.report.html.plan_rows import GroupRow
from foretell.report.html.plan_view import TargetsView
from foretell.report.html.query import Query
from foretell.report.html.render import make_environment
from foretell.report.html.syntax import ColorBudget
from foretell.report.sections.object_table import CHANGE_COLUMNS

MAX_DIFF_LINES = 2_000
"""The limit for each diff. A file needs one because it has the diffs of all groups at once."""


def render_plan_file(report: CommitReport) -> str:
    """Return the report as an HTML document."""
    return render_file(
        "plans.html",
        plan=_CommitView(report),
        query=Query(),
    )


def render_comparison_file(report: TargetReport, old_name: str, new_name: str) -> str:
    """Return the result of `foretell diff` as HTML, given the names of its two inputs."""
    return render_file(
        "comparison.html",
        sides=(old_name, new_name),
        report=report,
        highlights=report.highlights,
        columns=CHANGE_COLUMNS,
        rows=report.list_rows(),
    )


def render_environments_file(layout: ComparisonLayout) -> str:
    """Return the result of `foretell compare` as HTML."""
    rows = layout.comparison.versions.rows
    return render_file(
        "environments.html", layout=layout, columns=layout.version_columns, rows=rows
    )


def render_file(template: str, **values: object) -> str:
    """Render a template in `templates/file/` as a complete HTML document."""
    page = make_environment().get_template(f"file/{template}")
    return page.render(values, is_file=True, line_limit=MAX_DIFF_LINES, colors=ColorBudget())


class _CommitView(TargetsView):
    """The view model of `file/plans.html`.

    A file can't open dialogs. It has a section for each change group (the clusters or stacks that
    get the same changes), and links jump to those sections.

    Attributes:
        sections: The change groups, the most dangerous first.
        first_row_by_change: The section that shows each diff. Later sections link to it.
    """

    def __init__(self, report: CommitReport) -> None:
        super().__init__(report)
        self.report = report
        self.sections = sorted(self.groups, key=lambda row: row.group.rank)
        self.anchors = {row: f"group-{index}" for index, row in enumerate(self.sections, 1)}
        self.first_row_by_change: dict[SharedChange, GroupRow] = {}
        for row in self.sections:
            for change in row.group.changes:
                self.first_row_by_change.setdefault(change, row)

    def link(self, group: str = "", show: str = "", **_: str) -> str:
        """Return a link to a change group's anchor. Templates call this in place of `Query.link`.

        `group` is a target's id: the link goes to that target's change group. Without `group`, it
        goes to the first change group that matches the filter `show`, such as `blocked`.
        """
        query = Query(show=show)
        rows = [self.targets[group]] if group else self.select_first_targets(query)
        return f"#{self.anchors[rows[0].group_row]}" if rows else "#"

    def list_objects(self, row: GroupRow) -> list[ObjectView]:
        return list_shared_objects(self, row)
