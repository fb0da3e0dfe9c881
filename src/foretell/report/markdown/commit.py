"""Format the report of a commit as a pull request comment. Its check reuses the same parts.

`ReportLayout` chooses the content. This module adds the Markdown and enforces the size limit:

    headline     "Foretell: Image `player` 1.3.10 → 1.3.11 on prod"
    overview     alerts, the changes in words, and the diffs that fit into 90 lines ("open diffs")
    diffs        the remaining diffs, folded
    next steps   how to unblock the pull request
    ending       a line of small print
    approvals    the hashes for `foretell apply`

A `budget` is in characters. The alerts get all the room that they need, the overview gets up to
half of the rest, and the folded diffs get what is left.
See tests/golden/commits/ for examples.
"""

from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from foretell.model.digest import abbreviate_plan_hashes
from foretell.model.plan import TargetId
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import TargetCategory, classify_target
from foretell.model.verdict import VerdictStatus
from foretell.report.changes.target_status import is_stack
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
    TEXT_LIMIT,
    escape_inline,
    format_code_block,
    to_single_line,
)
from foretell.report.markdown.findings import (
    format_finding_lines,
    format_folded_list,
    format_text,
    is_cut,
)
from foretell.report.markdown.next_steps import format_next_steps
from foretell.report.markdown.table import format_rows
from foretell.report.markdown.truncation import FittedDiffs, fit_diffs
from foretell.report.sections.change_table import CHANGE_AND_DESTINATION_COLUMNS
from foretell.text.diff.hunks import remove_header
from foretell.text.diff.shortening import MAX_LINE_LENGTH
from foretell.text.wording import abbreviate_hashes, join_names

_MAX_UNGROUPED_DIFFS = 5
"""More folded diffs than this share one fold."""

_MAX_DIFFS_LENGTH = 30_000
"""The characters for folded diffs, if the comment links to the rest. Emails expand them."""

_MAX_OPEN_LINES = 90
_MAX_UNTRIMMED_LINES = 4 * _MAX_OPEN_LINES
"""A longer diff is assumed not to fit even without its context, and isn't formatted at all."""
_OMISSION_NOTES_LENGTH = 300


class CommitComment(NamedTuple):
    """A comment, and the targets of which it doesn't show every change in full."""

    text: str
    cut_targets: frozenset[TargetId] = frozenset()


def format_commit_comment(
    report: CommitReport,
    limit: int = COMMENT_LIMIT - MARKER_LENGTH,
    *,
    footer: str = "",
    has_hashes: bool = True,
    next_steps: Sequence[str] = (),
) -> str:
    """Return the text of `fit_commit_comment`."""
    return fit_commit_comment(
        report, limit, footer=footer, has_hashes=has_hashes, next_steps=next_steps
    ).text


def fit_commit_comment(
    report: CommitReport,
    limit: int,
    *,
    footer: str = "",
    has_hashes: bool = True,
    next_steps: Sequence[str] = (),
) -> CommitComment:
    """Return the comment for all of a commit's deployments, in at most `limit` characters.

    Args:
        footer: Markdown that points to the full report. Shown only if the diffs don't fit in full.
        has_hashes: Include the hashes for `foretell apply --expect-plan`.
        next_steps: Paragraphs of Markdown.
    """
    layout = ReportLayout(report)

    # Format the parts below the diffs first, to reserve their space.
    approvals = format_approvals(layout, limit // 3) if has_hashes else ""
    ending = f"\n{format_ending(layout)}\n"
    if steps := format_next_steps(next_steps, limit // 8):
        ending = f"\n{steps}\n{ending}"
    body_budget = limit - len(approvals) - len(ending)

    headline = f"### Foretell: {format_text(layout.headline.text)}"
    budget = body_budget - measure_paragraphs(headline, footer) - _OMISSION_NOTES_LENGTH
    alerts = format_finding_lines(layout.alerts, budget, report.files_url)
    budget -= measure_paragraphs(alerts)
    open_diffs, folded = _choose_open_diffs(layout.diffs, budget // 4)
    overview = _format_overview(layout, budget // 2, open_diffs, has_folds=bool(folded))
    summary = join_paragraphs(headline, alerts, overview)

    # People approve Terraform plans by their comment, so those may use all of the space.
    if footer and not any(is_stack(rollup) and rollup.resources for rollup in layout.targets):
        body_budget = min(body_budget, len(summary) + _MAX_DIFFS_LENGTH)
    body, cut_diffs = fold_diffs(summary, folded, body_budget, footer)

    cut = _find_cut_targets(layout, cut_diffs, are_alerts_cut=is_cut(alerts))
    # Only the approvals may have full plan hashes. One in a diff or message could be forged.
    return CommitComment(abbreviate_plan_hashes(body + ending) + approvals, cut)


def _find_cut_targets(
    layout: ReportLayout, cut_diffs: Sequence[DiffGroup], *, are_alerts_cut: bool
) -> frozenset[TargetId]:
    """Return the targets of which the comment shortens or omits a diff, or an object's name."""

    def is_too_long(*texts: str) -> bool:
        return max(map(len, texts)) > TEXT_LIMIT

    shortened = (diff for diff in layout.diffs if is_too_long(diff.title, *diff.others))
    ids = {id for diff in (*cut_diffs, *shortened) for one in diff.changes for id in one.variants}
    for line in layout.alerts:
        # Only its alert names an object that is deleted, moved or imported.
        if line.link and (
            are_alerts_cut or is_too_long(line.place, line.text, line.note, *line.items)
        ):
            ids.update(rollup.target.id for rollup in line.targets)
    return frozenset(ids)


def _choose_open_diffs(diffs: Sequence[DiffGroup], budget: int) -> tuple[str, list[DiffGroup]]:
    """Return a code block of at most `_MAX_OPEN_LINES`, and the diffs that it leaves to be folded.

    New objects get only the room that the other diffs leave. File headers and most context lines
    are dropped. Each hunk header names the object and the YAML path in place of line numbers:

        @@ Deployment media/player · containers[player] @@
        -  image: registry.example.com/player:1.3.10
        +  image: registry.example.com/player:1.3.11
    """
    room = _MAX_OPEN_LINES
    lines_by_index = {}
    for index in sorted(range(len(diffs)), key=lambda index: _is_new_object(diffs[index])):
        if room > 0 and _may_be_open(diffs[index]):
            lines = _list_compact_lines(diffs[index])
            length = len(format_code_block("\n".join(lines), "diff"))
            if len(lines) <= room and length <= budget:
                lines_by_index[index] = lines
                room -= len(lines)
                budget -= length

    text = "\n".join(line for index in sorted(lines_by_index) for line in lines_by_index[index])
    folded = [diff for index, diff in enumerate(diffs) if index not in lines_by_index]
    return text and format_code_block(text, "diff"), folded


def _is_new_object(diff: DiffGroup) -> bool:
    return any(hunk.is_whole_text for hunk in diff.patch.hunks)


def _may_be_open(diff: DiffGroup) -> bool:
    if diff.is_collapsed or diff.diff.count("\n") > _MAX_UNTRIMMED_LINES:
        return False
    # An open diff shortens long lines, but a review approves only a plan that is shown whole.
    is_approved = any(map(is_stack, diff.changes[0].targets))
    return not is_approved or max(map(len, diff.diff.split("\n"))) <= MAX_LINE_LENGTH


def _list_compact_lines(group: DiffGroup) -> list[str]:
    title = to_single_line(group.title)
    patch = group.patch.sort_by_line()
    lines: list[str] = []
    if remove_header(patch.header):  # such as a Terraform plan
        lines += [f"@@ {title} @@", *_list_display_lines(patch.header)]
    heading_counts = Counter(hunk.heading for hunk in patch.hunks)
    for hunk in patch.hunks:
        _, *rows = _list_display_lines(hunk.text)
        if path := hunk.heading.removeprefix("spec.template.spec."):
            if "…" in path and heading_counts[hunk.heading] > 1:  # the full paths may differ
                path += f", line {hunk.new}"
            lines += [f"@@ {title} · {path} @@", *_trim_context(rows)]
        else:
            # Without a path, only the context shows where the change is.
            lines += [f"@@ {title} @@", *rows]

    notes = filter(None, (*group.others, abbreviate_hashes(group.note)))
    return [*lines, *(f"# {to_single_line(note)}" for note in notes)]


def _list_display_lines(diff: str) -> list[str]:
    lines, _ = format_diff_lines(diff)
    return [line.text for line in lines]


def _trim_context(lines: Sequence[str]) -> Sequence[str]:
    """Keep one line of context at each end of a hunk, or none if only images change.

    A hunk with separate changes keeps all its leading context. Its path is only their common
    parent, which doesn't locate the first one.
    """
    changed = [index for index, line in enumerate(lines) if line.startswith(("+", "-"))]
    if not changed:
        return lines

    is_contiguous = changed[-1] - changed[0] + 1 == len(changed)
    if not is_contiguous:
        return lines[: changed[-1] + 2]

    margin = 0 if all(" image: " in lines[index] for index in changed) else 1
    return lines[max(changed[0] - margin, 0) : changed[-1] + margin + 1]


def format_overview(layout: ReportLayout, budget: int) -> str:
    """Return the alerts and the changes in words, for a check, which shows the diffs apart."""
    alerts = format_finding_lines(layout.alerts, budget, layout.report.files_url)
    budget -= measure_paragraphs(alerts)
    return join_paragraphs(alerts, _format_overview(layout, budget, "", has_folds=True))


def _format_overview(layout: ReportLayout, budget: int, open_diffs: str, *, has_folds: bool) -> str:
    """Return the paragraphs between the alerts and the folded diffs.

    Earlier paragraphs win: a later one is omitted if it doesn't fit, except for `open_diffs`, of
    which there is no other copy.
    """
    list_budget = budget // 4
    # A list of changes would only repeat the open diffs. A table adds which cluster gets which.
    lists_changes = layout.has_table or has_folds or not layout.diffs_show_all_values
    above_diffs = [_format_changes(layout, list_budget)] if lists_changes else []
    below_diffs = [
        *(format_folded_list(fold, list_budget) for fold in layout.folds),
        format_finding_lines(layout.undeployed_notes, list_budget),
        _format_page_links(layout.report),
    ]

    paragraphs = _extend_within_limit([], above_diffs, budget - measure_paragraphs(open_diffs))
    return join_paragraphs(*_extend_within_limit([*paragraphs, open_diffs], below_diffs, budget))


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

    sentences = layout.change_sentences
    if len(sentences) <= 1:
        return "".join(map(format_text, sentences))
    return join_lines_within_limit(
        header="",
        lines={index: f"- {format_text(text)}" for index, text in enumerate(sentences[:MAX_ITEMS])},
        budget=budget,
        total=len(sentences),
        describe_omitted=lambda count: f"- … and {count} more",
    ).lstrip()


def _format_page_links(report: CommitReport) -> str:
    """Link to the web page of each plan that has something to review, or else of each affected one.

    Several deployments can share one page.
    """
    affected = [plan for plan in report.plans if any(rollup.is_affected for rollup in plan.targets)]
    notable = [plan for plan in affected if any(map(_is_notable, plan.targets))]
    names_by_url = defaultdict[str, list[str]](list)
    for plan in notable or affected:
        if plan.url:
            names_by_url[plan.url].append(plan.deployment_name)
    return " · ".join(
        f"[Review {escape_inline(join_names(names))} in Foretell]({url})"
        for url, names in names_by_url.items()
    )


def _is_notable(rollup: TargetRollup) -> bool:
    has_passed = all(verdict.status is VerdictStatus.PASSED for verdict in rollup.verdicts)
    return classify_target(rollup) is not TargetCategory.UNCHANGED or not has_passed


def fold_diffs(text: str, diffs: Sequence[DiffGroup], limit: int, footer: str = "") -> FittedDiffs:
    """Return `text`, followed by as many folded diffs as fit in `limit` characters."""
    return fit_diffs(text, diffs, limit, footer, is_grouped=len(diffs) > _MAX_UNGROUPED_DIFFS)


def format_ending(layout: ReportLayout) -> str:
    """Return the last lines."""
    small_print = f"<sub>{format_text(layout.footer)}</sub>"
    return join_paragraphs(format_text(layout.guess_notice), small_print)
