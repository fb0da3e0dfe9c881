"""Format findings in Markdown."""

from collections.abc import Sequence

from foretell.model.finding import Severity
from foretell.model.rollup import TargetRollup
from foretell.report.findings import FindingLine, list_finding_lines, split_code
from foretell.report.markdown.escape import (
    escape_inline,
    format_code,
    format_code_block,
    to_single_line,
)
from foretell.report.markdown.truncation import join_lines_within_limit


def format_findings(targets: Sequence[TargetRollup], budget: int, *, is_named: bool = False) -> str:
    """Return a box with the findings that fit in `budget` characters, or "" if there are none."""
    return format_finding_lines(list_finding_lines(targets, is_named=is_named), budget)


def format_finding_lines(lines: Sequence[FindingLine], budget: int) -> str:
    """Like `format_findings`, for lines."""
    if not lines:
        return ""
    box = {Severity.FAILS: "CAUTION", Severity.BREAKS: "WARNING", Severity.NOTE: "NOTE"}
    return join_lines_within_limit(
        f"> [!{box[lines[0].severity]}]",
        dict(enumerate(map(_format_line, lines))),
        budget,
        len(lines),
        lambda count: f"> - … and {count} more",
    )


def _format_line(line: FindingLine) -> str:
    note = f" ({escape_inline(line.note)})" if line.note else ""
    space = " " if line.text.startswith(" ") else ""
    parts = split_code(to_single_line(line.text))
    text = "".join(format_code(part) if is_code else _escape(part) for part, is_code in parts)
    block = format_code_block(line.block, "hcl").split("\n") if line.block else ()
    return "\n>   ".join((f"> - **{line.label}**{space}{text.strip()}{note}", *block))


def _escape(text: str) -> str:
    """Escape text next to a code span, and keep the spaces between them."""
    before, after = (" " if edge.isspace() else "" for edge in (text[:1], text[-1:]))
    # Without any text between them, two code spans would merge.
    return f"{before}{escape_inline(text)}{after}" if text.strip() else " "
