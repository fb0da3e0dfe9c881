"""Comments, checks and commit statuses for GitHub, within its limits."""

from foretell.formats.markdown.check import (
    CHECK_LIMIT,
    DESCRIPTION_LIMIT,
    NAME_LIMIT,
    Annotation,
    Check,
    make_plan_check,
    make_target_check,
    truncate_with_hash,
)
from foretell.formats.markdown.comment import (
    COMMENT_LIMIT,
    MARKER_LENGTH,
    format_comment,
    format_comparison_comment,
)
from foretell.formats.markdown.escape import (
    escape_inline,
    format_code,
    format_code_block,
    truncate_lines,
)
from foretell.formats.markdown.truncation import (
    CollapsibleDiff,
    append_diffs_within_limit,
    format_collapsible,
    join_lines_within_limit,
)

__all__ = [
    "CHECK_LIMIT",
    "COMMENT_LIMIT",
    "DESCRIPTION_LIMIT",
    "MARKER_LENGTH",
    "NAME_LIMIT",
    "Annotation",
    "Check",
    "CollapsibleDiff",
    "append_diffs_within_limit",
    "escape_inline",
    "format_code",
    "format_code_block",
    "format_collapsible",
    "format_comment",
    "format_comparison_comment",
    "join_lines_within_limit",
    "make_plan_check",
    "make_target_check",
    "truncate_lines",
    "truncate_with_hash",
]
