"""Format the report of a commit, as a comment and as the summary and the text of a check."""

from collections import defaultdict
from collections.abc import Sequence
from itertools import groupby

from foretell.model.commit import CommitReport, InventorySuggestions
from foretell.model.result import abbreviate_plan_hashes
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.diffs.lines import format_diff_lines
from foretell.report.layout import MAX_ITEMS, ReportLayout
from foretell.report.markdown.budget import join_lines_within_limit
from foretell.report.markdown.comment import COMMENT_LIMIT, MARKER_LENGTH, format_approvals
from foretell.report.markdown.escape import (
    escape_inline,
    format_code,
    format_code_block,
    to_single_line,
)
from foretell.report.markdown.findings import (
    format_about,
    format_finding_lines,
    format_folded_list,
    format_text,
)
from foretell.report.markdown.next_steps import format_next_steps
from foretell.report.markdown.table import format_rows
from foretell.report.markdown.truncation import CollapsibleDiff, append_diffs_within_limit
from foretell.report.sections.change_table import CHANGE_AND_DESTINATION_COLUMNS
from foretell.text.diff.hunks import sort_hunks_by_line
from foretell.text.wording import abbreviate_hashes, format_count, join_names

MAX_OPEN_LINES = 30
"""Diffs are folded if they have more lines together."""


def format_commit_comment(
    report: CommitReport,
    limit: int = COMMENT_LIMIT - MARKER_LENGTH,
    *,
    footer: str = "",
    has_hashes: bool = True,
    next_steps: Sequence[str] = (),
) -> str:
    """Return the one comment for all deployments, in at most `limit` characters.

    `footer` is Markdown that says where to find the full report. It's shown only if not everything
    fits. `has_hashes` adds the hashes for `foretell apply --expect-plan`.
    """
    layout = ReportLayout(report)
    approvals = format_approvals(layout.targets, limit // 3) if has_hashes else ""
    headline = f"### Foretell: {format_text(layout.headline.text)}"
    ending = f"\n{format_ending(layout, limit // 16)}\n"
    if steps := format_next_steps(next_steps, limit // 8):
        ending = f"\n{steps}\n{ending}"
    limit -= len(approvals) + len(ending)
    folded, open_diffs = layout.diffs, _format_open_diffs(layout.diffs)
    if open_diffs and len(open_diffs) <= limit // 8:
        folded = [group for group in folded if group.is_collapsed]
    else:
        open_diffs = ""
    overview = format_overview(layout, (limit - len(headline)) * 3 // 4, open_diffs)
    text = "\n\n".join(filter(None, (headline, overview)))
    return abbreviate_plan_hashes(append_diffs(text, folded, limit, footer) + ending) + approvals


def append_diffs(text: str, groups: Sequence[DiffGroup], limit: int, footer: str = "") -> str:
    """Return the text with as many folded diffs as fit."""
    diffs = [CollapsibleDiff(x.title, x.diff, escape_inline(x.note), x.ranks) for x in groups]
    return append_diffs_within_limit(text, diffs, limit, footer, is_grouped=len(diffs) > 2)


def format_overview(layout: ReportLayout, budget: int, open_diffs: str = "") -> str:
    """Return what stands between the headline and the folded diffs, in `budget` characters."""
    parts = [format_finding_lines(layout.alerts, budget * 5 // 6, layout.report.files_url)]
    # Open diffs already show what changes, unless it differs between destinations.
    lists_changes = layout.has_table or not (open_diffs and layout.diffs_show_all_values)
    changes = _format_changes(layout, budget // 6) if lists_changes else ""
    effects = " ".join(map(format_text, layout.list_effects(lists_changes=lists_changes)))
    links = _format_page_links(layout.report)
    folded = _format_folded_names(layout, budget // 12)
    undeployed = format_finding_lines(layout.undeployed_notes, budget // 12)
    for part in (effects, changes, open_diffs, *folded, undeployed, links):
        # The open diffs are nowhere else, so they keep their room.
        if part is open_diffs or len("\n\n".join([*parts, part, open_diffs])) <= budget:
            parts.append(part)
    return "\n\n".join(filter(None, parts))


def format_ending(layout: ReportLayout, budget: int) -> str:
    """Return "About this plan", the settings to paste, and the last line in small print.

    Each of the first two has at most `budget` characters.
    """
    about = format_about(layout.list_preexisting_facts(), budget)
    if suggestions := layout.report.suggestions:
        block, end = _format_suggestions(suggestions, budget), "</details>\n\n"
        if about and not suggestions.is_needed:
            about = f"{about.removesuffix(end)}{block}\n\n{end}"
        else:
            about += f"<details>\n<summary>Suggested settings</summary>\n\n{block}\n\n{end}"
    return f"{about}<sub>{escape_inline(layout.format_footer())}</sub>"


def _format_suggestions(suggestions: InventorySuggestions, budget: int) -> str:
    if len(suggestions.text) > budget:
        return (
            "The settings are too long for a comment. `foretell plan` and the job's log have them."
        )
    advice = (
        f"Correct this, and add it to {format_code(suggestions.path)}, below the keys that are "
        "already there. It counts once it's on the target branch."
    )
    return f"{advice}\n\n{format_code_block(suggestions.text, 'yaml')}"


def _format_changes(layout: ReportLayout, budget: int) -> str:
    """Return the table, or a list if all destinations get the same changes."""
    if layout.has_table:
        return format_rows(CHANGE_AND_DESTINATION_COLUMNS, layout.changes, budget)
    sentences = [format_text(row.sentence) for row in layout.changes[:MAX_ITEMS]]
    if len(sentences) == 1:
        return f"{sentences[0]}."
    items = {index: f"- {sentence}." for index, sentence in enumerate(sentences)}

    def describe_omitted(count: int) -> str:
        return f"- The diffs show {format_count(count, 'other change')}."

    total = len(layout.changes)
    return join_lines_within_limit("", items, budget, total, describe_omitted).lstrip()


def _format_folded_names(layout: ReportLayout, budget: int) -> tuple[str, str]:
    deleted, destinations = (
        layout.list_deleted_with_application(),
        layout.list_counted_destinations(),
    )
    other = "other " if any(line.tone == "denied" for line in layout.alerts) else ""
    count = format_count(len(deleted), f"{other}object is", f"{other}objects are")
    return (
        format_folded_list(f"{count} deleted", deleted, budget),
        format_folded_list("Where exactly", destinations, budget),
    )


def _format_open_diffs(groups: Sequence[DiffGroup]) -> str:
    """Return the diffs that aren't collapsed in one block, or "" if they're too long."""
    lines: list[str] = []
    for group in (group for group in groups if not group.is_collapsed):
        if group.diff.count("\n") > 4 * MAX_OPEN_LINES:  # too long, even without its context
            return ""
        lines += _list_open_lines(group, to_single_line(group.title))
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


def _format_page_links(report: CommitReport) -> str:
    """Link to each page with an affected target. A repository's deployments share one."""
    names_by_url = defaultdict[str, list[str]](list)
    for plan in report.plans:
        if plan.url and any(rollup.is_affected for rollup in plan.targets):
            names_by_url[plan.url].append(plan.deployment_name)
    return " · ".join(
        f"[Review {escape_inline(join_names(names))} in Foretell]({url})"
        for url, names in names_by_url.items()
    )
