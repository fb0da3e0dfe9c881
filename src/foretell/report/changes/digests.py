"""Compute the digests that identify a change, or a group of equal changes, across plans.

The JSON report publishes them, and the server stores "Reviewed" marks under them. Changing any
input, including a prefix such as "review1", makes earlier digests stop matching.

Two new passwords have the same masked diff. Where that matters, a digest also includes the hashes
of the full content of each target.
"""

from collections.abc import Iterable, Sequence

from foretell.model.digest import digest
from foretell.model.finding import Severity
from foretell.model.results.change import ResourceChange
from foretell.model.results.impact import is_destructive
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import ChangeKey, classify_target
from foretell.model.status.summary_text import explain_missing_result
from foretell.model.verdict import Verdict, VerdictStatus
from foretell.report.changes.target_status import UNDEPLOYED


def digest_change(
    key: ChangeKey,
    variants: Iterable[ResourceChange],
    targets: Sequence[TargetRollup],
    *,
    has_incomplete_diff: bool,
) -> str:
    """Digest one object's change, given the variant that each of the targets gets."""
    diffs = sorted({(change.namespace, change.diff) for change in variants})
    contents = sorted(map(_make_content_key, targets)) if has_incomplete_diff else ()
    return digest("change1", key, diffs, contents)


def digest_group(keys: Iterable[ChangeKey], targets: Sequence[TargetRollup]) -> str:
    """Digest a group's status, changes and targets, including masked and suppressed values."""
    contents = sorted(map(_make_content_key, targets))
    return digest("group1", make_status_key(targets[0]), sorted(keys), contents)


def digest_review(
    keys: Iterable[ChangeKey], targets: Sequence[TargetRollup], *, has_incomplete_diff: bool
) -> str:
    """Digest a group's changes and failed rules. Normally, targets may join or leave the group."""
    if any(map(is_destructive, targets[0].resources)):
        # The strictest case goes first: deleting or replacing on one more target needs a review.
        contents = set(map(_make_content_key, targets))
    elif has_incomplete_diff or any(map(_has_unlisted_changes, targets)):
        # A different hidden value, or one more environment, needs a new review.
        contents = {(rollup.target.environment_name, *_list_hashes(rollup)) for rollup in targets}
    else:
        contents = set()

    failures = [
        (verdict.policy, verdict.rule, _list_denial_messages(verdict))
        for verdict in targets[0].verdicts
        if verdict.status is not VerdictStatus.PASSED
    ]
    return digest("review1", sorted(keys), failures, sorted(contents))


def make_status_key(rollup: TargetRollup) -> tuple[object, ...]:
    """Return everything besides the changes that must be equal for targets to share a group.

    The key is also an input of `digest_group`. It omits notes, so those can differ within a group.
    """
    kinds = tuple(
        (result.kind, result.has_changes)
        for result in rollup.deciding_results
        if result.has_changes is not False
    )

    verdicts = tuple(
        (
            verdict.policy,
            verdict.rule,
            verdict.status,
            verdict.blocks,
            *_list_denial_messages(verdict),
        )
        for verdict in rollup.verdicts
        if verdict.status is not VerdictStatus.PASSED
    )

    breaks = tuple(
        finding.message for finding in rollup.findings if finding.severity is Severity.BREAKS
    )
    message = UNDEPLOYED if rollup.is_undeployed else explain_missing_result(rollup)
    return classify_target(rollup), message, kinds, verdicts, breaks


def _list_denial_messages(verdict: Verdict) -> list[str]:
    return [denial.message for denial in verdict.denials]


def _has_unlisted_changes(rollup: TargetRollup) -> bool:
    """Return whether a target may have changes that reports don't show, such as suppressed ones."""
    for result in rollup.results:
        is_shown = bool(result.diff or result.resources)
        if result.suppressed or (result.has_changes is not False and not is_shown):
            return True
    return False


def _make_content_key(rollup: TargetRollup) -> tuple[str, ...]:
    return rollup.target.environment_name, rollup.target.resource_identifier, *_list_hashes(rollup)


def _list_hashes(rollup: TargetRollup) -> list[str]:
    # A result without a hash uses its id, so that it never equals another result.
    return [result.content_hash or result.id for result in rollup.results]
