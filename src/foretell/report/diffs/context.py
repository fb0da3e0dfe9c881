"""Change the number of context lines in the diffs of a stored plan.

Stored diffs have three context lines. Recomputing them requires the full old and new text of each
object, which a report doesn't include. So callers fetch the results that `find_results_to_fetch`
yields, and pass their changes to `with_context_lines`.
"""

from collections.abc import Iterator, Mapping

from foretell.frozen import replace
from foretell.model.plan import ResultId
from foretell.model.results.change import ResourceChange
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import aggregate_target
from foretell.model.status.state import ResultState, TargetState
from foretell.text.diff.unified import diff_texts

ChangesByResult = Mapping[ResultId, tuple[ResourceChange, ...]]
"""The changes of each result, including `before` and `after`."""

_NewDiffs = Mapping[tuple[str, ...], tuple[str, ...]]
"""Maps the old diffs of a result to its new ones, so results with equal diffs share an entry."""


def find_results_to_fetch(report: PlanReport) -> Iterator[ResultId]:
    """Yield the ids of the results whose full content `with_context_lines` needs.

    If several results have identical diffs, only the first is yielded.
    """
    seen: set[tuple[str, ...]] = set()
    for target in report.targets:
        for result in target.results:
            diffs = _list_diffs(result)
            if diffs and diffs not in seen:
                seen.add(diffs)
                yield result.id


def with_context_lines(
    report: PlanReport, full_changes: ChangesByResult, context: int
) -> PlanReport:
    """Return the report with its diffs recomputed to have `context` lines around each change."""
    new_diffs = {}
    for target in report.targets:
        for result in target.results:
            if result.id in full_changes:
                diffs = (_recompute_diff(change, context) for change in full_changes[result.id])
                new_diffs[_list_diffs(result)] = tuple(diffs)

    targets = [_replace_diffs(target.target, new_diffs) for target in report.targets]
    return replace(report, targets=tuple(map(aggregate_target, targets)))


def _list_diffs(result: ResultState) -> tuple[str, ...]:
    return tuple(change.diff for change in result.resources)


def _replace_diffs(target: TargetState, new_diffs: _NewDiffs) -> TargetState:
    invocations = []
    for invocation in target.invocations:
        results = tuple(_replace_result_diffs(result, new_diffs) for result in invocation.results)
        invocations.append(replace(invocation, results=results))
    return replace(target, invocations=tuple(invocations))


def _replace_result_diffs(result: ResultState, new_diffs: _NewDiffs) -> ResultState:
    """Return the result with the new diff of each changed object.

    `result.diff` is updated too, but only if it consists of the objects' diffs.
    """
    old = _list_diffs(result)
    new = new_diffs.get(old, old)
    # Clear Terraform's `plan_text`, which reports would show in place of the new diff.
    resources = tuple(
        replace(change, diff=diff, plan_text="")
        for change, diff in zip(result.resources, new, strict=True)
    )
    is_joined = result.diff == "".join(old)
    return replace(result, resources=resources, diff="".join(new) if is_joined else result.diff)


def _recompute_diff(change: ResourceChange, context: int) -> str:
    """Recompute a unified diff with `context` unchanged lines. Keep any other kind of diff."""
    if not change.diff.startswith("--- ") or change.diff.count("\n") < 2:
        return change.diff

    old_header, new_header, _ = change.diff.split("\n", 2)
    return diff_texts(
        change.before,
        change.after,
        names=(old_header.removeprefix("--- "), new_header.removeprefix("+++ ")),
        context=context,
        fields=change.fields,
    ).text
