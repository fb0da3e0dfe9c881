"""Format findings in Markdown."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import count
from urllib.parse import quote

from foretell.model.finding import Severity
from foretell.report.markdown.budget import compute_fair_share, join_lines_within_limit
from foretell.report.markdown.escape import (
    escape_html,
    escape_inline,
    format_code,
    format_code_block,
    to_single_line,
)
from foretell.report.sections.findings import FindingLine, split_code

_BOXES = {Severity.FAILS: "CAUTION", Severity.BREAKS: "WARNING", Severity.NOTE: "NOTE"}


def format_finding_lines(lines: Sequence[FindingLine], budget: int, files_url: str = "") -> str:
    """Return a box for each severity, in `budget` characters together, or "" if none fits.

    Notes get only the room that the other two leave. With `files_url`, causes are links.
    """
    red, yellow, notes = ([line for line in lines if line.severity is key] for key in _BOXES)
    urgent = [group for group in (red, yellow) if group]
    lengths = [len(_format_box(group, budget, files_url)) + len("\n\n") for group in urgent]
    share = compute_fair_share(lengths, budget) - len("\n\n")
    boxes = [_format_box(group, share, files_url) for group in urgent]
    if notes:
        boxes.append(_format_box(notes, budget - len("\n\n".join([*boxes, ""])), files_url))
    return "\n\n".join(filter(None, boxes))


def format_about(sentences: Sequence[str], budget: int) -> str:
    """Return the folded section "About this plan" and an empty line, or "" if it's empty."""
    folded = format_folded_list("About this plan", sentences, budget - len("\n\n"))
    return folded and f"{folded}\n\n"


def format_folded_list(title: str, sentences: Sequence[str], budget: int) -> str:
    """Return a folded list in `budget` characters, or "" if it's empty."""
    start, end = f"<details>\n<summary>{escape_html(title)}</summary>\n", "\n\n</details>"
    items = {index: f"- {format_text(sentence)}" for index, sentence in enumerate(sentences)}
    text = join_lines_within_limit(
        start, items, budget - len(end), len(items), lambda omitted: f"- … and {omitted} more"
    )
    return text + end if items and text else ""


def _format_box(lines: Sequence[FindingLine], budget: int, files_url: str) -> str:
    # The labels take turns, so that a thousand denials can't displace the one error.
    counters = defaultdict[str, Iterator[int]](count)
    order = sorted(range(len(lines)), key=lambda index: next(counters[lines[index].label]))
    return join_lines_within_limit(
        f"> [!{_BOXES[lines[0].severity]}]",
        {index: _format_item(lines[index], files_url) for index in order},
        budget,
        len(lines),
        lambda omitted: f"> - … and {omitted} more",
    )


def _format_item(line: FindingLine, files_url: str) -> str:
    items = (f"- {format_text(item)}" for item in line.items)
    block = format_code_block(line.block, "hcl").split("\n") if line.block else ()
    return "\n>   ".join((f"> - {format_finding_line(line, files_url)}", *items, *block))


def format_finding_line(line: FindingLine, files_url: str = "") -> str:
    """Return the label in bold, the text, the note and the causes."""
    note = f" ({escape_inline(line.note)})" if line.note else ""
    causes = "".join(f" {_format_cause(*cause, files_url)}" for cause in line.causes)
    space = " " if line.text.startswith(" ") else ""
    return f"**{line.label}**{space}{format_text(line.text)}{note}{causes}"


def _format_cause(path: str, line: int, files_url: str) -> str:
    text = f"{path}:{line}"
    if not files_url:
        return format_code(text)
    return f"[{escape_inline(text)}]({files_url}{quote(path, errors='replace')}#L{line})"


def format_text(text: str) -> str:
    """Escape a sentence, and keep its backticks as code spans."""
    parts = split_code(_fit_on_one_line(text))
    return "".join(format_code(x) if is_code else _escape(x) for x, is_code in parts).strip()


def _fit_on_one_line(text: str) -> str:
    """If the cut is in a code span, close it. Otherwise, all spans would turn into text."""
    line = to_single_line(text)
    return f"{line}`" if line.count("`") % 2 > text.count("`") % 2 else line


def _escape(text: str) -> str:
    """Escape text next to a code span, and keep the spaces between them."""
    before, after = (" " if edge.isspace() else "" for edge in (text[:1], text[-1:]))
    # Without any text between them, two code spans would merge.
    return f"{before}{escape_inline(text)}{after}" if text.strip() else " "
