"""Format findings in Markdown."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import count

from foretell.model.finding import Severity
from foretell.report.findings import FindingLine, split_code
from foretell.report.markdown.escape import (
    escape_inline,
    format_code,
    format_code_block,
    to_single_line,
)
from foretell.report.markdown.excerpts import compute_fair_share
from foretell.report.markdown.truncation import join_lines_within_limit

_BOXES = {Severity.FAILS: "CAUTION", Severity.BREAKS: "WARNING", Severity.NOTE: "NOTE"}


def format_finding_lines(lines: Sequence[FindingLine], budget: int) -> str:
    """Return a box for each severity, in `budget` characters together, or "" if none fits."""
    groups = [found for key in _BOXES if (found := [x for x in lines if x.severity is key])]
    lengths = [len(_format_box(group, budget)) + len("\n\n") for group in groups]
    share = compute_fair_share(lengths, budget) - len("\n\n")
    return "\n\n".join(filter(None, (_format_box(group, share) for group in groups)))


def format_about(sentences: Sequence[str], budget: int) -> str:
    """Return the folded section "About this plan" and an empty line, or "" if it's empty."""
    start, end = "<details>\n<summary>About this plan</summary>\n", "\n\n</details>\n\n"
    items = {index: f"- {_format_text(sentence)}" for index, sentence in enumerate(sentences)}
    text = join_lines_within_limit(
        start, items, budget - len(end), len(items), lambda omitted: f"- … and {omitted} more"
    )
    return text + end if items and text else ""


def _format_box(lines: Sequence[FindingLine], budget: int) -> str:
    # The labels take turns, so that a thousand denials can't displace the one error.
    counters = defaultdict[str, Iterator[int]](count)
    order = sorted(range(len(lines)), key=lambda index: next(counters[lines[index].label]))
    return join_lines_within_limit(
        f"> [!{_BOXES[lines[0].severity]}]",
        {index: _format_item(lines[index]) for index in order},
        budget,
        len(lines),
        lambda omitted: f"> - … and {omitted} more",
    )


def _format_item(line: FindingLine) -> str:
    items = (f"- {_format_text(item)}" for item in line.items)
    block = format_code_block(line.block, "hcl").split("\n") if line.block else ()
    return "\n>   ".join((f"> - {format_finding_line(line)}", *items, *block))


def format_finding_line(line: FindingLine) -> str:
    """Return the label in bold, the text and the note."""
    note = f" ({escape_inline(line.note)})" if line.note else ""
    space = " " if line.text.startswith(" ") else ""
    return f"**{line.label}**{space}{_format_text(line.text)}{note}"


def _format_text(text: str) -> str:
    parts = split_code(to_single_line(text))
    return "".join(format_code(x) if is_code else _escape(x) for x, is_code in parts).strip()


def _escape(text: str) -> str:
    """Escape text next to a code span, and keep the spaces between them."""
    before, after = (" " if edge.isspace() else "" for edge in (text[:1], text[-1:]))
    # Without any text between them, two code spans would merge.
    return f"{before}{escape_inline(text)}{after}" if text.strip() else " "
