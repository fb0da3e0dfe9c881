"""Format the comments of an apply: its progress, and the plans that wait for an approval."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from foretell.merges.approvals import make_code
from foretell.merges.records import ApplyRecord, Approval, RecordSigner, measure_record
from foretell.merges.schedule import ShownPlan, StackProgress, StackState
from foretell.model.pull_request import Vote
from foretell.model.result import abbreviate_plan_hashes
from foretell.report.markdown.escape import escape_inline, format_code_block, truncate_lines
from foretell.report.markdown.truncation import (
    CollapsibleDiff,
    append_diffs_within_limit,
    join_lines_within_limit,
)
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.text.wording import pluralize

_ERROR_LIMIT: Final = 2_000
_SYMBOLS: Final = {
    StackState.APPLIED: "✅",
    StackState.UP_TO_DATE: "✅",
    StackState.FAILED: "❌",
    StackState.NEEDS_APPROVAL: "✋",
}


@dataclass(frozen=True, slots=True)
class WaitingPlan:
    """The plan of a stack, and the `reason` why it needs an approval after so many `receipts`."""

    name: str
    receipts: int
    reason: str
    plan: ShownPlan


def summarize_outcomes(outcomes: Mapping[str, StackProgress]) -> str:
    """Return the counts of the states, such as `1 failed, 2 applied`."""
    counts = Counter(outcome.state for outcome in outcomes.values())
    labels = {state: state.lower() for state in StackState}
    labels[StackState.NEEDS_APPROVAL] = "to approve"
    return ", ".join(f"{counts[state]} {labels[state]}" for state in StackState if counts[state])


def format_progress_comment(
    outcomes: Mapping[str, StackProgress], record: ApplyRecord, job_url: str, limit: int
) -> str:
    """Return the report on the stacks of a pull request. With `record`, it fits in `limit`."""
    link = f" See the [job's log]({job_url})." if job_url else ""
    summary = f"**{pluralize(len(outcomes), 'stack')}: {summarize_outcomes(outcomes)}.**{link}"
    hint = "" if record.is_complete else "To continue, run the job again. It skips what is done."
    errors = "\n\n".join(
        f"**{escape_inline(name)}**\n\n"
        + format_code_block(truncate_lines(outcome.detail, _ERROR_LIMIT))
        for name, outcome in outcomes.items()
        if outcome.state is StackState.FAILED
    )
    limit -= measure_record(record)
    if len(errors) > limit // 2:
        errors = "The job's log has the errors."
    # If not all rows fit, the finished stacks are left out first.
    rows = sorted(enumerate(outcomes.items()), key=lambda row: row[1][1].is_finished)
    table = join_lines_within_limit(
        "| Stack | Result | Details |\n|---|---|---|",
        {position: _format_row(name, outcome) for position, (name, outcome) in rows},
        limit - len(summary + hint + errors) - 100,
        len(rows),
        lambda count: f"| … and {count} more | | |",
    )
    parts = "### Foretell Apply", summary, table, errors, hint
    return abbreviate_plan_hashes("\n\n".join(filter(None, parts)))


def format_plan_comment(
    waiting: WaitingPlan, signer: RecordSigner, job_url: str, limit: int
) -> str:
    """Return the signed comment that asks to approve a plan. A reaction can't name one of many."""
    name, plan = waiting.name, waiting.plan
    record = Approval(name, plan.digests, waiting.receipts)
    if measure_record(record) > limit // 4:  # the plan can still be applied as a whole
        record = Approval(name, PlanDigests(plan.digests.approval), waiting.receipts)
    header = [
        f"### Foretell: plan {make_code(name, plan.digests)} to approve",
        f"**{escape_inline(name)}**: {escape_inline(waiting.reason)}."
        + "".join(f"\n- {escape_inline(note)}" for note in plan.notes[:3]),
        "Read the plan below. Then somebody with write access, other than the author of this pull "
        f"request, reacts to this comment with {Vote.APPROVE} to apply it, or with {Vote.SKIP} to "
        "leave the stack as it is. After that, run the job again.",
    ]
    log = f"[job's log]({job_url})" if job_url else "job's log"
    text = append_diffs_within_limit(
        "\n\n".join(header),
        [CollapsibleDiff(name, plan.text)],
        limit - measure_record(record),
        f"*Read the whole plan in the {log}.*",
    )
    return signer.attach(record, abbreviate_plan_hashes(text))


def _format_row(name: str, outcome: StackProgress) -> str:
    state = f"{_SYMBOLS.get(outcome.state, '')} {outcome.state}".lstrip()
    detail = "" if outcome.state is StackState.FAILED else escape_inline(outcome.detail)
    return f"| {escape_inline(name)} | {state} | {detail} |"
