"""Format the result of `foretell diff`, which compares two sets of manifests, as Markdown."""

from foretell.report.comparison import TargetReport
from foretell.report.markdown.budget import join_paragraphs
from foretell.report.markdown.comment import COMMENT_LIMIT
from foretell.report.markdown.escape import escape_inline
from foretell.report.markdown.findings import format_finding_lines
from foretell.report.markdown.table import format_change_table, format_highlights
from foretell.report.markdown.truncation import append_diffs_within_limit

MAX_NOTES = 20
"""The maximum number of notes, which leaves room for the diffs."""


def format_comparison_comment(report: TargetReport, limit: int = COMMENT_LIMIT) -> str:
    """Return the counts, notes, a table of objects and their diffs, in `limit` characters."""
    paragraphs = [
        f"**{escape_inline(report.headline)}**",
        format_finding_lines(report.layout.finding_alerts, limit // 8),
        "\n".join(f"- {escape_inline(note)}" for note in report.list_notes(MAX_NOTES)),
        format_highlights(report.highlights, limit // 8),
    ]
    if rows := report.list_rows():
        budget = limit - len("\n\n".join(paragraphs))
        reserved_for_diffs = budget // 4
        paragraphs.append(format_change_table(rows, len(rows), budget - reserved_for_diffs))

    return append_diffs_within_limit(join_paragraphs(*paragraphs), report.list_diffs(), limit)
