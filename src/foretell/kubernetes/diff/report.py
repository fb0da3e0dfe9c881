"""Convert a comparison of manifests to the report of `foretell diff`."""

from foretell.kubernetes.diff import Comparison
from foretell.model.finding import Finding
from foretell.model.invocation import Status
from foretell.model.plan import ResultId
from foretell.model.results.result import Kind
from foretell.model.status.rollup import make_unnamed_target
from foretell.model.status.state import ResultState
from foretell.report.comparison import TargetReport


def make_target_report(comparison: Comparison, findings: tuple[Finding, ...] = ()) -> TargetReport:
    """Return a report on the comparison and its `findings`, the predicted failures and risks.

    `foretell diff` has neither a target nor a stored result, so the target's name and the result's
    id are left empty.
    """
    result = ResultState(
        id=ResultId(""),
        kind=Kind("manifest"),
        status=Status.COMPLETED,
        has_changes=comparison.has_changes,
        resources=comparison.changes,
        additions=comparison.additions,
        deletions=comparison.deletions,
        suppressed=comparison.suppressed,
        findings=findings,
    )
    return TargetReport(
        make_unnamed_target(result),
        _list_warnings(comparison),
        comparison.incomparable,
        comparison.deletes_everything,
    )


def _list_warnings(comparison: Comparison) -> tuple[str, ...]:
    """Return the comparison's warnings, preceded by one about an empty input, if any."""
    warnings = []
    if comparison.deletes_everything:
        warnings.append("deletes everything: none of the current objects remain")
    elif comparison.empty:
        warnings.append("renders no objects: both sides are empty")
    elif comparison.changes and not comparison.base:
        warnings.append("everything is new: the current side is empty")
    return (*warnings, *comparison.warnings)
