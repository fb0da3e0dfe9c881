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
    join_lines_within_limit,
    join_paragraphs,
    measure_paragraphs,
)
from foretell.report.markdown.escape import (
    escape_html,
    escape_inline,
    format_code,
    format_code_block,
    to_single_line,
)
from foretell.report.sections.cells import FoldedList
from foretell.report.sections.findings import FindingLine, split_code
from foretell.text.wording import format_count

_BOXES = {Severity.FAILS: "CAUTION", Severity.BREAKS: "WARNING", Severity.NOTE: "NOTE"}
_WHERE_TO_READ = ": see `--output json`"
_MIN_BOX_LENGTH = 80
"""The characters for a box that only counts its lines."""


def format_finding_lines(lines: Sequence[FindingLine], budget: int, files_url: str = "") -> str:
    """Return a box for each severity. Notes are cut first, and red lines last.

    Args:
        files_url: The URL prefix of the repository's files. If set, `path:line` becomes a link.
    """
    groups = [[line for line in lines if line.severity is severity] for severity in Severity]
    groups = [group for group in groups if group]
    boxes = []
    for index, group in enumerate(groups):
        reserved = _MIN_BOX_LENGTH * (len(groups) - index - 1)
        boxes.append(_format_box(group, budget - reserved, files_url))
        budget -= measure_paragraphs(boxes[-1])
    return join_paragraphs(*boxes)


def is_cut(text: str) -> bool:
    """Return whether a result of `format_finding_lines` may lack a line."""
    return _WHERE_TO_READ in text or not text


def _format_box(lines: Sequence[FindingLine], budget: int, files_url: str) -> str:
    """Return a box. If it's cut, the first line of each label stays, then the second, and so on.

    So a thousand denials can't displace the one error. The lists below the lines are cut first.
    """
    label_counts = Counter[str]()
    rows: list[tuple[tuple[int, int], str]] = []
    for line in lines:
        turn = label_counts[line.label]
        label_counts[line.label] += 1
        rows.append(((0, turn), _format_bullet(line, files_url)))
        rows += (((1, n), f">   - {format_text(item)}") for n, item in enumerate(line.items))

    def describe_omitted(count: int) -> str:
        return f"> - … and {format_count(count, 'more line')}{_WHERE_TO_READ}"

    header = f"> [!{_BOXES[lines[0].severity]}]"
    order = sorted(range(len(rows)), key=lambda index: rows[index][0])
    box = join_lines_within_limit(
        header,
        lines={index: rows[index][1] for index in order},
        budget=budget,
        total=len(rows),
        describe_omitted=describe_omitted,
    )
    empty_box = f"{header}\n{describe_omitted(len(rows))}"
    return box or (empty_box if len(empty_box) <= budget else "")


def _format_bullet(line: FindingLine, files_url: str) -> str:
    # The text continues the label, as in " on prod: …" or ": …", but `format_text` strips spaces.
    parts = (
        " " * text.startswith(" ") + format_text(text)
        for text in (line.place, line.text, line.ending)
        if text
    )
    bullet = f"> - **{line.label}**{''.join(parts)}"
    if line.note:
        bullet += f" ({escape_inline(line.note)})"
    for path, line_number in line.causes:
        bullet += f" {_format_cause(path, line_number, files_url)}"
    bullet += line.other_causes

    nested_lines = format_code_block(line.block, "hcl").split("\n") if line.block else []
    return "\n>   ".join([bullet, *nested_lines])


def _format_cause(path: str, line: int, files_url: str) -> str:
    text = f"{path}:{line}"
    if not files_url:
        return format_code(text)
    return f"[{escape_inline(text)}]({files_url}{quote(path, errors='replace')}#L{line})"


def format_folded_list(section: FoldedList, budget: int) -> str:
    """Return a list in a `<details>` element, or "" if it's empty or nothing fits."""
    title, sentences = section
    if not sentences:
        return ""
    closing = "\n\n</details>"
    text = join_lines_within_limit(
        header=f"<details>\n<summary>{escape_html(title)}</summary>\n",
        lines={index: f"- {format_text(sentence)}" for index, sentence in enumerate(sentences)},
        budget=budget - len(closing),
        total=len(sentences),
        describe_omitted=lambda count: f"- … and {format_count(count, 'more line')}",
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
