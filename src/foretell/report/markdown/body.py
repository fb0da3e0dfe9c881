"""Format the body that a plan's comment and the drift issue have in common.

The body's parts are:

    introduction    from the caller
    alerts          failures, denials and deletions; up to half of the free space
    highlights      new images; up to a quarter of the free space
    table           a row for each target
    ending          from the caller
    diffs           collapsed, in the space that is left

If the text is too long, diffs are shortened or omitted first, and then table rows. Notes count the
omitted parts. Limits and budgets are in characters.
"""

from collections import Counter
from collections.abc import Sequence

from foretell.model.digest import abbreviate_plan_hashes
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary_text import format_target_name
from foretell.report.changes.change_groups import MANY_TARGETS
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.layout import ReportLayout
from foretell.report.markdown.budget import (
    PARAGRAPH_BREAK_LENGTH,
    join_paragraphs,
    measure_paragraphs,
)
from foretell.report.markdown.escape import escape_html, escape_inline
from foretell.report.markdown.findings import format_finding_lines
from foretell.report.markdown.table import format_highlights, format_target_table
from foretell.report.markdown.truncation import (
    append_diffs_within_limit,
    describe_omitted_diffs,
    format_diff_block,
    measure_diffs,
)

RESERVED_DIFF_COUNT = 20
"""If the table of targets doesn't fit in full, it's cut further to fit up to this many diffs."""


def format_body(
    layout: ReportLayout,
    *,
    introduction: Sequence[str],
    ending: Sequence[str],
    limit: int,
    footer: str,
) -> str:
    """Return the caller's paragraphs together with the targets' alerts, table and diffs.

    Args:
        footer: Markdown that points to the full plan. Shown only if the diffs don't fit in full.
    """
    targets = layout.targets
    # Each object can have a diff, and so can each result as a whole.
    max_diffs = sum(len(result.resources) + 1 for rollup in targets for result in rollup.results)
    longest_footer = describe_omitted_diffs(max_diffs) + footer
    free_space = limit - len("\n\n".join([*introduction, *ending, longest_footer])) - len("\n")

    alerts = format_finding_lines(layout.target_alerts, free_space // 2)
    highlights = format_highlights(layout.list_highlights(only_images=True), free_space // 4)
    table_budget = free_space - measure_paragraphs(*filter(None, (alerts, highlights)))

    diffs = layout.all_diffs
    table = ""
    if targets:
        first_diffs_length = measure_diffs(diffs[:RESERVED_DIFF_COUNT])
        reserved = min(first_diffs_length, table_budget // 4)
        table = format_target_table(layout, table_budget - PARAGRAPH_BREAK_LENGTH, reserved)
    overview = join_paragraphs(*introduction, alerts, highlights, table, *ending)

    # Prefer a section per target, the layout of RFC 0004 (see docs/specification.md). In a large
    # plan, show each distinct diff only once instead, the most dangerous first.
    diffs_by_target = _format_diffs_by_target(targets, limit - len(overview)) if diffs else None
    if diffs_by_target:
        text = overview + diffs_by_target
    else:
        text = append_diffs_within_limit(overview, diffs, limit, footer)
    # A full plan hash in untrusted text could pass for one that Foretell offers for approval.
    return abbreviate_plan_hashes(text)


def _format_diffs_by_target(targets: Sequence[TargetRollup], budget: int) -> str | None:
    """Return a collapsed section per target, or None if they are too many or too long."""
    if len(targets) > MANY_TARGETS:
        return None

    name_counts = Counter(rollup.target.resource_name for rollup in targets)
    text = ""
    for rollup in targets:
        groups = ReportLayout.of_targets(rollup).all_diffs
        if len(text) + sum(len(group.diff) for group in groups) > budget:
            return None  # only saves time: the exact length is checked at the end
        if not groups:
            continue

        name = rollup.target.resource_name
        if name_counts[name] > 1:
            name = format_target_name(rollup)  # includes the environment
        opening = f"<details>\n<summary>{escape_html(name)} diff</summary>"
        text += "\n\n" + join_paragraphs(opening, *map(_format_diff, groups), "</details>")
    return f"{text}\n" if text and len(text) < budget else None


def _format_diff(group: DiffGroup) -> str:
    title = f"**{escape_inline(group.title)}**"
    return join_paragraphs(title, escape_inline(group.note), format_diff_block(group.diff))
