"""Warn about mandatory policies that select no target.

The change doesn't cause this alert. But without it, a typo in a selector would switch a rule off,
and every report would look as if the rule had passed.
"""

from foretell.model.finding import Severity
from foretell.model.plan import UnusedPolicy
from foretell.report.changes.quoting import format_code
from foretell.report.sections.findings import FindingLine


def describe_unused_policy(policy: UnusedPolicy) -> str:
    """Return the problem and its fix, as plain text with code in backticks."""
    return (
        f"the mandatory policy {format_code(policy.name)} is never evaluated, because its selector "
        f"{format_code(policy.selector)} matches no target. Correct the selector, or remove the "
        "policy"
    )


def make_unused_policy_line(policy: UnusedPolicy) -> FindingLine:
    return FindingLine(Severity.BREAKS, "Warning", f": {describe_unused_policy(policy)}")
