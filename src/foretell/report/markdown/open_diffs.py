"""Format a small change as one compact code block that is visible without a click.

File headers and most context lines are dropped. Each hunk header names the object and the YAML path
in place of line numbers:

    @@ Deployment player · containers[player] @@
    -  image: registry.example.com/player:1.3.10
    +  image: registry.example.com/player:1.3.11
"""

from collections.abc import Sequence
from itertools import groupby

from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.diffs.lines import format_diff_lines
from foretell.report.markdown.escape import format_code_block, to_single_line
from foretell.text.diff.hunks import sort_hunks_by_line
from foretell.text.wording import abbreviate_hashes

MAX_OPEN_LINES = 30
_MAX_UNTRIMMED_LINES = 4 * MAX_OPEN_LINES
"""A longer diff is assumed not to fit even without its context, and isn't formatted at all."""


def format_open_diffs(groups: Sequence[DiffGroup]) -> str:
    """Return all diffs that aren't marked as collapsed, or "" if they exceed `MAX_OPEN_LINES`."""
    lines: list[str] = []
    for group in groups:
        if group.is_collapsed:
            continue
        if group.diff.count("\n") > _MAX_UNTRIMMED_LINES:
            return ""
        lines += _list_compact_lines(group)
        if len(lines) > MAX_OPEN_LINES:
            return ""
    return format_code_block("\n".join(lines), "diff") if lines else ""


def _list_compact_lines(group: DiffGroup) -> list[str]:
    title = to_single_line(group.title)
    diff_lines, _ = format_diff_lines(sort_hunks_by_line(group.diff))
    texts = (line.text for line in diff_lines)

    lines: list[str] = []
    yaml_path = ""
    for is_header, run in groupby(texts, lambda text: text.startswith("@@ ")):
        if is_header:
            # "@@ -8,3 +8,3 @@ spec.template.spec.containers[web]" gives " containers[web]".
            yaml_path = next(run).partition(" @@")[2].replace("spec.template.spec.", "")
        elif yaml_path:
            lines += [f"@@ {title} ·{yaml_path} @@", *_trim_context(list(run))]
        else:
            # Without a path, only the context shows where the change is.
            lines += [f"@@ {title} @@", *run]

    if group.note:
        lines.append(f"# {to_single_line(abbreviate_hashes(group.note))}")
    return lines


def _trim_context(lines: Sequence[str]) -> Sequence[str]:
    """Keep one line of context at each end of a hunk, or none if only images change."""
    changed = [index for index, line in enumerate(lines) if line.startswith(("+", "-"))]
    if not changed:
        return lines
    margin = 0 if all(" image: " in lines[index] for index in changed) else 1
    return lines[max(changed[0] - margin, 0) : changed[-1] + margin + 1]
