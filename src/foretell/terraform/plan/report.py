"""Write a masked plan as JSON, as Markdown, or as rows for HTML, for `foretell tfplan show`."""

from collections.abc import Iterator, Sequence
from itertools import accumulate, count
from typing import Any, Final

from foretell.frozen import replace
from foretell.model.finding import Finding
from foretell.model.results.impact import is_metadata
from foretell.report.markdown.escape import (
    escape_inline,
    format_code,
    format_code_block,
    truncate_lines,
)
from foretell.report.markdown.findings import format_finding_lines
from foretell.report.markdown.table import format_change_table
from foretell.report.sections.findings import describe_findings
from foretell.report.sections.object_table import ChangeRow
from foretell.terraform.plan.labels import format_actions, format_address, list_change_notes
from foretell.terraform.plan.ordering import (
    determine_resource_impact,
    group_resources,
    list_changed_outputs,
    list_shown_changes,
)
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.plan_text import (
    format_counts,
    format_plan_lines,
    is_move_only,
    list_replacements,
)
from foretell.terraform.plan.result import make_resource_change
from foretell.terraform.plan.value_diff.attributes import list_changed_paths
from foretell.terraform.plan.value_diff.hcl import Line
from foretell.terraform.plan.verdict import PlanVerdict
from foretell.text.wording import describe_cut, join_names, pluralize

_MAX_MARKDOWN_LENGTH: Final = 65_000
"""In characters. GitHub limits a comment to 65,536."""
_MAX_TABLE_LENGTH: Final = 15_000
_NOTE_LENGTH: Final = 100
"""Characters reserved for the note about omitted changes."""


def make_summary(plan: ParsedPlan, verdict: PlanVerdict) -> dict[str, Any]:
    """Return a redacted plan as JSON: addresses, actions and counts, but no values."""
    return {
        "verdict": verdict.category.value,
        "hasChanges": verdict.has_changes,
        "destructive": verdict.destructive,
        "incompleteBecause": list(verdict.incomplete_because),
        "counts": verdict.counts.to_dict(),
        "changes": [_describe_change(change) for change in list_shown_changes(plan)],
        "deferred": [
            {"address": deferred.change.address, "reason": deferred.reason}
            for deferred in plan.deferred
        ],
        "actions": [action.address for action in plan.action_invocations],
        "checks": [
            {"address": check.address, "status": check.status, "messages": list(check.messages)}
            for check in plan.checks
        ],
        "driftCount": verdict.drift_count,
        "notes": list(verdict.notes),
        "formatVersion": plan.format_version,
        "programVersion": plan.terraform_version,
    }


def _describe_change(change: Change) -> dict[str, Any]:
    return {
        "address": change.address,
        "deposed": change.deposed or None,
        "actions": list(change.actions),
        "reason": change.reason or None,
        "impact": determine_resource_impact(change).value,
        "tags": list(list_change_notes(change)),
    }


def format_markdown(
    plan: ParsedPlan,
    verdict: PlanVerdict,
    findings: Sequence[Finding] = (),
    *,
    limit: int = _MAX_MARKDOWN_LENGTH,
) -> str:
    """Return a heading, a table of changes and the diff, cut to `limit` characters."""
    # The sections above the diff each get a share of the limit, and the diff gets the rest.
    list_limit = limit // 8
    table_limit = min(_MAX_TABLE_LENGTH, limit // 2)

    head = f"### Terraform plan: {verdict.category.value}\n\n**{format_counts(verdict)}**\n\n"
    if finding_lines := format_finding_lines(describe_findings(findings), list_limit):
        head += f"{finding_lines}\n\n"

    replacement_list = _format_replacement_list(plan)
    if 0 < len(replacement_list) < list_limit:
        head += f"**Replaced**\n\n{replacement_list}\n"

    if groups := _group_by_table_row(plan):
        head += format_change_table(map(_make_table_row, groups), len(groups), table_limit) + "\n\n"

    lines = list(format_plan_lines(plan, verdict))
    return head + _format_diff_block(lines, limit - len(head)) + "\n"


def _format_replacement_list(plan: ParsedPlan) -> str:
    bullets = []
    for address, reason in list_replacements(plan):
        subject = f"{format_code(address)} " if address else ""  # "and 3 more" has no address
        bullets.append(f"- {subject}{escape_inline(reason)}\n")
    return "".join(bullets)


def _group_by_table_row(plan: ParsedPlan) -> list[list[Change]]:
    """Return a group of changes for each row of the summary table: resources, then outputs."""
    return [*group_resources(plan), *([output] for output in list_changed_outputs(plan))]


def _format_diff_block(lines: Sequence[Line], limit: int) -> str:
    """Return a code block of at most `limit` characters, with a note about omitted changes."""
    texts = [f"{line.format_diff()}\n" for line in lines]
    text = "".join(texts)
    ends = accumulate(map(len, texts))
    heading_ends = [end for end, line in zip(ends, lines, strict=True) if line.is_heading]

    available = limit - _NOTE_LENGTH
    # The code fence needs room too, and its length depends on the text.
    excess = len(format_code_block(truncate_lines(text, available), "diff")) - available
    truncated = truncate_lines(text, available - max(excess, 0))

    shown_length = len(truncated)
    complete_changes, _, _ = truncated.rpartition("\n\n")
    if truncated != text and heading_ends and heading_ends[0] <= len(complete_changes):
        # Cutting inside a diff could show its removed lines without the added ones.
        shown_length = len(complete_changes)
        # Count lines too: outputs and the sections after them have no headings.
        line_count = text[len(complete_changes) :].strip("\n").count("\n") + 1
        truncated = f"{complete_changes}\n\n{describe_cut(line_count, 'line')}"

    omitted_count = sum(end > shown_length for end in heading_ends)
    subject = pluralize(omitted_count, "more change is", "more changes are")
    note = f"\n\n{subject} not shown." if omitted_count else ""
    return format_code_block(truncated, "diff") + note


def _make_table_row(changes: list[Change], anchor: str = "") -> ChangeRow:
    """Return the row of resources that change in the same way."""
    first = changes[0]
    change = make_resource_change(first, list_change_notes(first), context=0)
    paths = [path for path in list_changed_paths(first) if not is_metadata(path)]
    change = replace(
        change,
        summary=f"changes {join_names(paths)}" if paths else "",
        additions=change.additions * len(changes),
        deletions=change.deletions * len(changes),
    )
    return ChangeRow(
        format_address(first),
        change,
        other_count=len(changes) - 1,
        action=format_actions(first),
        anchor=anchor,
    )


def list_rows_with_anchors(plan: ParsedPlan) -> Iterator[ChangeRow]:
    """Yield the summary table's rows, each with the HTML anchor of its diff, if it has one.

    The numbers must match those of `list_lines_with_anchors`, which counts headings.
    """
    anchor_number = 0
    for changes in _group_by_table_row(plan):
        if changes[0].mode == "output" or is_move_only(changes[0]):
            yield _make_table_row(changes)
        else:
            yield _make_table_row(changes, f"change-{anchor_number}")
            anchor_number += 1


def list_lines_with_anchors(plan: ParsedPlan, verdict: PlanVerdict) -> Iterator[tuple[str, Line]]:
    """Yield (HTML anchor, line) for each line. Only the heading of a change has an anchor."""
    anchor_numbers = count()
    for line in format_plan_lines(plan, verdict):
        anchor = f"change-{next(anchor_numbers)}" if line.is_heading else ""
        yield anchor, line
