"""Format the report of a commit, as a comment and as the summary of a check."""

from collections.abc import Sequence
from itertools import groupby

from foretell.model.commit import CommitReport
from foretell.model.places import MAX_NAMED_TARGETS, describe_place
from foretell.model.result import abbreviate_plan_hashes
from foretell.model.rollup import select_affected
from foretell.report.diff_groups import DiffGroup
from foretell.report.diff_lines import format_diff_lines
from foretell.report.edits import point_to_unknown_reasons
from foretell.report.headline import build_commit_headline, format_headline
from foretell.report.markdown.comment import (
    COMMENT_LIMIT,
    MARKER_LENGTH,
    format_approvals,
    make_collapsible,
)
from foretell.report.markdown.escape import escape_inline, format_code_block, to_single_line
from foretell.report.markdown.findings import (
    format_about,
    format_finding_line,
    format_finding_lines,
)
from foretell.report.markdown.table import format_edit_table, format_folded_targets
from foretell.report.markdown.truncation import append_diffs_within_limit
from foretell.report.outline import Outline
from foretell.text.diff.hunks import sort_hunks_by_line
from foretell.text.wording import abbreviate_hashes

MAX_OPEN_LINES = 30
"""Diffs are folded if they have more lines together."""


def format_commit_comment(
    report: CommitReport,
    limit: int = COMMENT_LIMIT - MARKER_LENGTH,
    *,
    footer: str = "",
    has_hashes: bool = True,
) -> str:
    """Return the one comment for all deployments, in at most `limit` characters.

    `footer` is Markdown that says where to find the full report. It's shown only if not everything
    fits. `has_hashes` adds the hashes for `foretell apply --expect-plan`.
    """
    outline = Outline(report)
    approvals = format_approvals(select_affected(report.targets), limit // 3) if has_hashes else ""
    headline = f"### Foretell: {escape_inline(format_headline(build_commit_headline(report)))}"
    about = format_about(outline.list_standing_doubts(), limit // 16)
    ending = f"\n{about}{format_footer(outline)}\n"
    limit -= len(approvals) + len(ending)
    folded, open_diffs = outline.diffs, _format_open_diffs(outline)
    if open_diffs and len(open_diffs) <= limit // 8:
        folded = [group for group in folded if group.is_secondary]
    else:
        open_diffs = ""
    overview = format_overview(outline, (limit - len(headline)) * 3 // 4, open_diffs)
    text = "\n\n".join(filter(None, (headline, overview)))
    diffs = list(map(make_collapsible, folded))
    text = append_diffs_within_limit(text, diffs, limit, footer, is_grouped=len(diffs) > 2)
    return abbreviate_plan_hashes(text + ending) + approvals


def format_overview(outline: Outline, budget: int, open_diffs: str = "") -> str:
    """Return what stands between the headline and the folded diffs, in `budget` characters."""
    parts = [format_finding_lines(outline.alerts, budget // 2)]
    links = " · ".join(
        f"[Review {escape_inline(plan.deployment_name)} in Foretell]({plan.url})"
        for plan in outline.report.plans
        if plan.url and select_affected(plan.targets)
    )
    effects = map(format_finding_line, outline.list_effects())
    # Open diffs name their targets, so a table would only repeat them.
    is_repeated = open_diffs and all(edit.targets[0].diff for edit in outline.rows)
    table = "" if is_repeated else format_edit_table(outline.rows, budget // 8)
    for part in (point_to_unknown_reasons(outline.targets), *effects, table, open_diffs, links):
        # The open diffs are nowhere else, so they keep their room.
        if part is open_diffs or len("\n\n".join([*parts, part, open_diffs])) <= budget:
            parts.append(part)
    if len(outline.targets) > MAX_NAMED_TARGETS:
        room = min(budget - len("\n\n".join([*parts, ""])), budget // 2)
        parts.append(format_folded_targets(outline.targets, room))
    return "\n\n".join(filter(None, parts))


def format_footer(outline: Outline) -> str:
    """Return the report's last line, in small print."""
    return f"<sub>{escape_inline(outline.format_footer())}</sub>"


def _format_open_diffs(outline: Outline) -> str:
    """Return the diffs that aren't secondary in one block, or "" if they're too long."""
    lines: list[str] = []
    for group in (group for group in outline.diffs if not group.is_secondary):
        if group.diff.count("\n") > 4 * MAX_OPEN_LINES:  # too long, even without its context
            return ""
        place = describe_place(outline.find_targets(group.target_names))
        title = f"{group.title} on {place}" if outline.rows else group.title
        lines += _list_open_lines(group, to_single_line(title))
        if len(lines) > MAX_OPEN_LINES:
            return ""
    return format_code_block("\n".join(lines), "diff") if lines else ""


def _list_open_lines(group: DiffGroup, title: str) -> list[str]:
    """Return a diff with the title in place of each hunk's line numbers, and little context."""
    lines: list[str] = []
    path = ""
    diff_lines, _ = format_diff_lines(sort_hunks_by_line(group.diff))
    texts = (line.text for line in diff_lines)
    for is_header, run in groupby(texts, lambda text: text.startswith("@@ ")):
        if is_header:
            path = next(run).partition(" @@")[2].replace("spec.template.spec.", "")
        else:
            lines += [f"@@ {title}{path and ' ·'}{path} @@", *_trim_context(list(run), path)]
    return [*lines, f"# {to_single_line(abbreviate_hashes(group.note))}"] if group.note else lines


def _trim_context(lines: Sequence[str], path: str) -> Sequence[str]:
    """Keep one line around the changes of a hunk whose path is known, and none around images."""
    changed = [index for index, line in enumerate(lines) if line.startswith(("+", "-"))]
    if not (changed and path):
        return lines
    margin = 0 if all(" image: " in lines[index] for index in changed) else 1
    return lines[max(changed[0] - margin, 0) : changed[-1] + margin + 1]
