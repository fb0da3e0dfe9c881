"""Format findings as GitHub alert boxes, and sentences as escaped Markdown or collapsed lists.

A `FindingLine` is a problem or note for the reviewer. Lines of the same severity share a box:

    > [!CAUTION]
    > - **Will fail** on staging: Service `web` can't change its `clusterIP`. `staging.yaml:4`

Sentences arrive as untrusted plain text, with code in backticks. Budgets are in characters.
"""

from collections import Counter
from collections.abc import Sequence
from urllib.parse import quote

from foretell.model.finding import Severity
from foretell.report.markdown.budget import (
    PARAGRAPH_BREAK_LENGTH,
    compute_fair_share,
    join_lines_within_limit,
    join_paragraphs,
)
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
    """Return a box for each severity, or "" if none fits.

    The caution and warning boxes share the budget fairly. Notes get only the space that is left.

    Args:
        files_url: The URL prefix of the repository's files. If set, `path:line` becomes a link.
    """
    cautions = [line for line in lines if line.severity is Severity.FAILS]
    warnings = [line for line in lines if line.severity is Severity.BREAKS]
    notes = [line for line in lines if line.severity is Severity.NOTE]

    urgent = [group for group in (cautions, warnings) if group]
    lengths = [
        len(_format_box(group, budget, files_url)) + PARAGRAPH_BREAK_LENGTH for group in urgent
    ]
    share = compute_fair_share(lengths, budget) - PARAGRAPH_BREAK_LENGTH
    boxes = [_format_box(group, share, files_url) for group in urgent]
    if notes:
        used = sum(len(box) + PARAGRAPH_BREAK_LENGTH for box in boxes)
        boxes.append(_format_box(notes, budget - used, files_url))
    return join_paragraphs(*boxes)


def _format_box(lines: Sequence[FindingLine], budget: int, files_url: str) -> str:
    return join_lines_within_limit(
        header=f"> [!{_BOXES[lines[0].severity]}]",
        lines={index: _format_bullet(lines[index], files_url) for index in _prioritize(lines)},
        budget=budget,
        total=len(lines),
        describe_omitted=lambda count: f"> - … and {count} more",
    )


def _prioritize(lines: Sequence[FindingLine]) -> list[int]:
    """Return the indexes of the first line of each label, then of the second, and so on.

    A truncated box keeps lines in this order, so a thousand denials can't displace the one error.
    """
    label_counts = Counter[str]()
    turns = []
    for line in lines:
        turns.append(label_counts[line.label])
        label_counts[line.label] += 1
    return sorted(range(len(lines)), key=lambda index: turns[index])


def _format_bullet(line: FindingLine, files_url: str) -> str:
    # The text continues the label, as in " on prod: …" or ": …", but `format_text` strips spaces.
    text = line.place + line.text
    space = " " if text.startswith(" ") else ""
    bullet = f"> - **{line.label}**{space}{format_text(text)}"
    if line.note:
        bullet += f" ({escape_inline(line.note)})"
    for path, line_number in line.causes:
        bullet += f" {_format_cause(path, line_number, files_url)}"

    nested_lines = [f"- {format_text(sentence)}" for sentence in line.items]
    if line.block:
        nested_lines += format_code_block(line.block, "hcl").split("\n")
    return "\n>   ".join([bullet, *nested_lines])


def _format_cause(path: str, line: int, files_url: str) -> str:
    text = f"{path}:{line}"
    if not files_url:
        return format_code(text)
    return f"[{escape_inline(text)}]({files_url}{quote(path, errors='replace')}#L{line})"


def format_about(sentences: Sequence[str], budget: int) -> str:
    """Return the collapsed section "About this plan" and a blank line, or "" if it's empty."""
    section = format_folded_list("About this plan", sentences, budget - PARAGRAPH_BREAK_LENGTH)
    return f"{section}\n\n" if section else ""


def format_folded_list(title: str, sentences: Sequence[str], budget: int) -> str:
    """Return a list in a `<details>` element, or "" if it's empty or nothing fits."""
    if not sentences:
        return ""
    closing = "\n\n</details>"
    text = join_lines_within_limit(
        header=f"<details>\n<summary>{escape_html(title)}</summary>\n",
        lines={index: f"- {format_text(sentence)}" for index, sentence in enumerate(sentences)},
        budget=budget - len(closing),
        total=len(sentences),
        describe_omitted=lambda count: f"- … and {count} more",
    )
    return text + closing if text else ""


def format_text(text: str) -> str:
    r"""Escape a sentence, but keep its code spans. A very long sentence is cut.

    >>> print(format_text("my_app sets `max_size`"))
    my\_app sets `max_size`
    """
    line = to_single_line(text)
    was_cut_inside_span = text.count("`") % 2 == 0 and line.count("`") % 2 == 1
    if was_cut_inside_span:
        line += "`"  # with unbalanced backticks, `split_code` treats all spans as plain text

    parts = (
        format_code(part) if is_code else _escape_between_spans(part)
        for part, is_code in split_code(line)
    )
    return "".join(parts).strip()


def _escape_between_spans(text: str) -> str:
    """Like `escape_inline`, but keep a leading and a trailing space."""
    if not text.strip():
        return " "  # two adjacent code spans would merge
    leading = " " if text[0].isspace() else ""
    trailing = " " if text[-1].isspace() else ""
    return f"{leading}{escape_inline(text)}{trailing}"
