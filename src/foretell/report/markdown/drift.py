"""Format the issue that `foretell drift` opens if Terraform stacks differ from the repository."""

from collections.abc import Sequence

from foretell.model.status.drift_report import DriftReport
from foretell.model.status.rollup import TargetRollup
from foretell.report.layout import ReportLayout
from foretell.report.markdown.body import format_body
from foretell.report.markdown.comment import COMMENT_LIMIT, format_short_sha
from foretell.report.markdown.escape import escape_inline
from foretell.report.markdown.findings import format_finding_lines
from foretell.report.markdown.next_steps import format_manual_apply, format_next_steps

_DRIFT_ADVICE = (
    "An apply would make the changes below. Either something was changed by hand, or a merged "
    "change isn't applied yet."
)
_DRIFT_STEP = (
    "If a merged pull request still waits for an approval, finish or revert it first, because any "
    "apply of its stacks would include it. "
    "To keep a change that was made by hand, add it to the files. To undo it, open a pull request "
    "that edits any file of the stack, even if only a comment. Its plan shows these "
    "changes, and its merge applies them."
)


def format_drift_issue(drift: DriftReport, limit: int = COMMENT_LIMIT, footer: str = "") -> str:
    """Return the issue's text in `limit` characters. Stacks that have no drift aren't listed.

    Args:
        footer: Markdown that points to the full report. Shown only if the diffs don't fit in full.
    """
    report = drift.report
    # `has_changes` is None if the result is unknown. Those stacks are listed too.
    targets = [rollup for rollup in report.targets if rollup.has_changes is not False]

    layout = ReportLayout(report, targets)

    introduction = [f"**{drift.headline}** at commit {format_short_sha(report.tag)}."]
    if report.summary.changed:
        introduction.append(_DRIFT_ADVICE)
    introduction.append(format_finding_lines(layout.notices, limit // 8))

    ending = []
    if unchecked := drift.describe_unchecked():
        ending.append(escape_inline(unchecked))
    if report.summary.changed:
        ending.append(format_next_steps(_list_drift_steps(targets), limit // 8))

    return format_body(layout, introduction=introduction, ending=ending, limit=limit, footer=footer)


def _list_drift_steps(targets: Sequence[TargetRollup]) -> list[str]:
    commands = []
    for rollup in targets:
        for agent in rollup.agents:
            if agent.has_changes and agent.invocation.evidence.apply_command:
                commands.append(agent.invocation.evidence.apply_command)
    if not commands:
        return [_DRIFT_STEP]
    return [_DRIFT_STEP, f"You can also undo it yourself. {format_manual_apply(commands)}"]
