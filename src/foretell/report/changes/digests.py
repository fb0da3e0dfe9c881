"""Compute the digests that identify a change, or a group of equal changes, across plans.

The JSON report publishes them, and the server stores "Reviewed" marks under them. Changing any
input, including a prefix such as "review2", makes earlier digests stop matching.

Two new passwords have the same masked diff. Where that matters, a digest also includes the hashes
of the full content of each target.
"""

from collections.abc import Iterable, Sequence
from operator import itemgetter

from foretell.model.digest import digest
from foretell.model.results.change import ResourceChange
from foretell.model.results.impact import is_destructive
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import ChangeKey
from foretell.report.changes.group_key import GroupKey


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


def digest_group(key: GroupKey, targets: Sequence[TargetRollup]) -> str:
    """Digest a group's status, changes and targets, including masked and suppressed values."""
    contents = sorted(map(_make_content_key, targets))
    return digest("groupv2", key, contents)


def digest_review(
    key: GroupKey, targets: Sequence[TargetRollup], *, has_incomplete_diff: bool
) -> str:
    """Digest a group's key, to identify it on a page and to find the marks of earlier versions."""
    if any(map(is_destructive, targets[0].resources)):
        # The strictest case goes first: deleting or replacing on one more target needs a review.
        contents = set(map(_make_content_key, targets))
    elif has_incomplete_diff or any(map(_has_unlisted_changes, targets)):
        # A different hidden value, or one more environment, needs a new review.
        contents = {(rollup.target.environment_name, *_list_hashes(rollup)) for rollup in targets}
    else:
        contents = set()

    return digest("review2", key, sorted(contents))


def digest_reviewed_target(
    key_digest: str,
    rollup: TargetRollup,
    changes: Iterable[tuple[ChangeKey, ResourceChange]],
    *,
    has_incomplete_diff: bool,
) -> str:
    """Digest everything that a mark covers on one target.

    Args:
        key_digest: A digest of the target's `GroupKey`, which many targets share.
        changes: The target's own changes, because the key doesn't fully identify their objects.
    """
    target = rollup.target
    identity = target.deployment, target.ref, target.cluster, target.is_base_config
    objects = [
        (change.cluster, change.namespace, change.api_version)
        for _, change in sorted(changes, key=itemgetter(0))
    ]

    hides_content = has_incomplete_diff or _has_unlisted_changes(rollup)
    needs_hashes = hides_content or any(map(is_destructive, rollup.resources))
    hashes = _list_hashes(rollup) if needs_hashes else []
    return digest("target1", key_digest, identity, objects, hashes)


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
