"""Format the report of a commit as a pull request comment. Its check reuses the same parts.

`ReportLayout` chooses the content. This module adds the Markdown and enforces the size limit:

    headline     "Foretell: player 1.3.10 → 1.3.11 on prod"
    overview     alerts, a table or list of changes, and the diffs if they're short ("open diffs")
    diffs        the remaining diffs, collapsed
    next steps   how to unblock the pull request
    ending       "About this plan", and a line of small print
    approvals    the hashes for `foretell apply`

Each part that grows with the plan is capped at a fraction of the limit, its `budget` in characters.
The collapsed diffs get the space that is left. See tests/golden/commits/ for examples.
"""

from collections import defaultdict
from collections.abc import Sequence

from foretell.model.commit import CommitReport
from foretell.model.digest import abbreviate_plan_hashes
from foretell.report.changes.application_names import is_stack
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.diffs.lines import format_diff_lines
from foretell.report.layout import MAX_ITEMS, ReportLayout
from foretell.report.markdown.budget import (
    join_lines_within_limit,
    join_paragraphs,
    measure_paragraphs,
)
from foretell.report.markdown.comment import COMMENT_LIMIT, MARKER_LENGTH, format_approvals
from foretell.report.markdown.escape import (
    escape_inline,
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
from foretell.report.markdown.truncation import append_diffs_within_limit
from foretell.report.sections.change_table import CHANGE_AND_DESTINATION_COLUMNS
from foretell.report.sections.findings import LOSES_DATA
from foretell.text.diff.hunks import remove_header
from foretell.text.wording import abbreviate_hashes, format_count, join_names

_MAX_UNGROUPED_DIFFS = 2
"""More collapsed diffs than this are wrapped in one `<details>` element."""

_MAX_DIFFS_LENGTH = 30_000
"""The characters for collapsed diffs, if the comment links to the rest. Emails expand them."""

_MAX_OPEN_LINES = 30
_MAX_UNTRIMMED_LINES = 4 * _MAX_OPEN_LINES
"""A longer diff is assumed not to fit even without its context, and isn't formatted at all."""


def format_commit_comment(
    report: CommitReport,
    limit: int = COMMENT_LIMIT - MARKER_LENGTH,
    *,
    footer: str = "",
    has_hashes: bool = True,
    next_steps: Sequence[str] = (),
) -> str:
    """Return the comment for all of a commit's deployments, in at most `limit` characters.

    Args:
        footer: Markdown that points to the full report. Shown only if the diffs don't fit in full.
        has_hashes: Include the hashes for `foretell apply --expect-plan`.
        next_steps: Paragraphs of Markdown.
    """
    layout = ReportLayout(report)

    # Format the parts below the diffs first, to reserve their space.
    approvals = format_approvals(layout, limit // 3) if has_hashes else ""
    ending = f"\n{format_ending(layout, limit // 16)}\n"
    if steps := format_next_steps(next_steps, limit // 8):
        ending = f"\n{steps}\n{ending}"
    body_budget = limit - len(approvals) - len(ending)

    open_diffs = _format_open_diffs(layout.diffs)
    if open_diffs and len(open_diffs) <= body_budget // 8:
        collapsed_diffs = [group for group in layout.diffs if group.is_collapsed]
    else:
        open_diffs = ""
        collapsed_diffs = layout.diffs

    headline = f"### Foretell: {format_text(layout.headline.text)}"
    overview_budget = (body_budget - len(headline)) * 3 // 4  # the rest is for collapsed diffs
    overview = format_overview(layout, overview_budget, open_diffs)
    summary = join_paragraphs(headline, overview)
    # People approve Terraform plans by their comment, so those may use all of the space.
    if footer and not any(is_stack(rollup) and rollup.resources for rollup in layout.targets):
        body_budget = min(body_budget, len(summary) + _MAX_DIFFS_LENGTH)
    body = append_diffs(summary, collapsed_diffs, body_budget, footer)
    # Only the approvals may have full plan hashes. One in a diff or message could be forged.
    return abbreviate_plan_hashes(body + ending) + approvals


def _format_open_diffs(groups: Sequence[DiffGroup]) -> str:
    """Return all diffs that aren't marked as collapsed, or "" if they exceed `_MAX_OPEN_LINES`.

    They form one compact code block that is visible without a click. File headers and most context
    lines are dropped. Each hunk header names the object and the YAML path in place of line numbers:

        @@ Deployment player · containers[player] @@
        -  image: registry.example.com/player:1.3.10
        +  image: registry.example.com/player:1.3.11
    """
    lines: list[str] = []
    for group in groups:
        if group.is_collapsed:
            continue
        if group.diff.count("\n") > _MAX_UNTRIMMED_LINES:
            return ""
        lines += _list_compact_lines(group)
        if len(lines) > _MAX_OPEN_LINES:
            return ""
    return format_code_block("\n".join(lines), "diff") if lines else ""


def _list_compact_lines(group: DiffGroup) -> list[str]:
    title = to_single_line(group.title)
    patch = group.patch.sort_by_line()
    lines: list[str] = []
    if remove_header(patch.header):  # such as a Terraform plan
        lines += [f"@@ {title} @@", *_list_display_lines(patch.header)]
    for hunk in patch.hunks:
        _, *rows = _list_display_lines(hunk.text)
        if path := hunk.heading.replace("spec.template.spec.", ""):
            lines += [f"@@ {title} · {path} @@", *_trim_context(rows)]
        else:
            # Without a path, only the context shows where the change is.
            lines += [f"@@ {title} @@", *rows]

    if group.note:
        lines.append(f"# {to_single_line(abbreviate_hashes(group.note))}")
    return lines


def _list_display_lines(diff: str) -> list[str]:
    lines, _ = format_diff_lines(diff)
    return [line.text for line in lines]


def _trim_context(lines: Sequence[str]) -> Sequence[str]:
    """Keep one line of context at each end of a hunk, or none if only images change."""
    changed = [index for index, line in enumerate(lines) if line.startswith(("+", "-"))]
    if not changed:
        return lines
    margin = 0 if all(" image: " in lines[index] for index in changed) else 1
    return lines[max(changed[0] - margin, 0) : changed[-1] + margin + 1]


def format_overview(layout: ReportLayout, budget: int, open_diffs: str = "") -> str:
    """Return the paragraphs between the headline and the collapsed diffs.

    The budgets below are caps, and add up to more than `budget`. Earlier paragraphs win: a later
    one is omitted if it doesn't fit, except for `open_diffs`, of which there is no other copy.
    """
    alerts_budget = budget * 5 // 6
    changes_budget = budget // 6
    list_budget = budget // 12

    # A list of changes would only repeat the open diffs. A table adds which cluster gets which.
    diffs_show_everything = bool(open_diffs) and layout.diffs_show_all_values
    lists_changes = layout.has_table or not diffs_show_everything
    effects = layout.list_effects(lists_changes=lists_changes)
    above_diffs = [
        " ".join(map(format_text, effects)),
        _format_changes(layout, changes_budget) if lists_changes else "",
    ]
    below_diffs = [
        _format_deleted_objects(layout, list_budget),
        format_folded_list("Where exactly", layout.list_counted_destinations(), list_budget),
        format_finding_lines(layout.undeployed_notes, list_budget),
        _format_page_links(layout.report),
    ]

    alerts = format_finding_lines(layout.alerts, alerts_budget, layout.report.files_url)
    limit = budget - measure_paragraphs(open_diffs)
    paragraphs = _extend_within_limit([alerts], above_diffs, limit)
    return join_paragraphs(*_extend_within_limit([*paragraphs, open_diffs], below_diffs, limit))


def _extend_within_limit(required: list[str], optional: list[str], limit: int) -> list[str]:
    paragraphs = list(required)
    for paragraph in optional:
        if len("\n\n".join([*paragraphs, paragraph])) <= limit:
            paragraphs.append(paragraph)
    return paragraphs


def _format_changes(layout: ReportLayout, budget: int) -> str:
    """Return the table of changes, or a list if all changed clusters get the same ones."""
    if layout.has_table:
        return format_rows(CHANGE_AND_DESTINATION_COLUMNS, layout.changes, budget)

    sentences = [format_text(row.sentence) for row in layout.changes[:MAX_ITEMS]]
    if len(sentences) == 1:
        return f"{sentences[0]}."
    return join_lines_within_limit(
        header="",
        lines={index: f"- {sentence}." for index, sentence in enumerate(sentences)},
        budget=budget,
        total=len(layout.changes),
        describe_omitted=lambda count: f"- The diffs show {format_count(count, 'other change')}.",
    ).lstrip()


def _format_deleted_objects(layout: ReportLayout, budget: int) -> str:
    deleted = layout.list_deleted_with_application()
    # Deletions that lose data have an alert instead, so this list has the "other" objects.
    has_losses = any(alert.label == LOSES_DATA for alert in layout.alerts)
    noun = "other object" if has_losses else "object"
    subject = format_count(len(deleted), f"{noun} is", f"{noun}s are")
    return format_folded_list(f"{subject} deleted", deleted, budget)


def _format_page_links(report: CommitReport) -> str:
    """Link to the web page of each affected plan. Several deployments can share one page."""
    names_by_url = defaultdict[str, list[str]](list)
    for plan in report.plans:
        if plan.url and any(rollup.is_affected for rollup in plan.targets):
            names_by_url[plan.url].append(plan.deployment_name)
    return " · ".join(
        f"[Review {escape_inline(join_names(names))} in Foretell]({url})"
        for url, names in names_by_url.items()
    )


def append_diffs(text: str, diffs: Sequence[DiffGroup], limit: int, footer: str = "") -> str:
    """Return `text`, followed by as many collapsed diffs as fit in `limit` characters."""
    is_grouped = len(diffs) > _MAX_UNGROUPED_DIFFS
    return append_diffs_within_limit(text, diffs, limit, footer, is_grouped=is_grouped)


def format_ending(layout: ReportLayout, budget: int) -> str:
    """Return "About this plan" in at most `budget` characters, and the small print."""
    about = format_about(layout.list_preexisting_facts(), budget)
    small_print = f"<sub>{escape_inline(layout.format_footer())}</sub>"
    return about + join_paragraphs(format_text(layout.guess_notice), small_print)
