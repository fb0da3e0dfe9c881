"""Find the targets whose results have changed since the previous push to a pull request.

The previous plan may have expired, so a server keeps one digest per target for the last two
commits, and compares those. Changing the input of `_digest_target` makes every target look altered
on the next push.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from foretell.model.digest import digest
from foretell.model.inputs.revision import is_same_commit
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary_text import (
    describe_changes,
    explain_missing_result,
    format_target_names,
)

_DIGEST_SCHEME = "planned1"  # the digest's purpose and format version, which is hashed too
_DIGEST_DIGITS = 32


@dataclass(frozen=True, slots=True)
class PlannedCommit:
    """A commit that was planned, with a digest of each target's result, by target name.

    The digests are computed from masked content only, so they may outlive the plan.
    """

    commit: str
    digests: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class PushChanges:
    """The differences between a plan and the plan of the previous push.

    Attributes:
        commit: The previous head of the pull request.
        new: The names of the targets that only the latest plan has.
        gone: The names of the targets that only the previous plan has.
        altered: The names of the targets whose results differ.
        same: The number of targets whose results are equal.
    """

    commit: str
    new: tuple[str, ...] = ()
    gone: tuple[str, ...] = ()
    altered: tuple[str, ...] = ()
    same: int = 0


def compute_target_digests(commit: str, targets: Sequence[TargetRollup]) -> PlannedCommit:
    """Hash the result of each target, so that the plan of the next push can be compared with it."""
    names = format_target_names(targets)
    return PlannedCommit(
        commit.lower(),
        {name: _digest_target(rollup, commit) for name, rollup in zip(names, targets, strict=True)},
    )


def update_commit_history(
    commits: Sequence[PlannedCommit], latest: PlannedCommit
) -> tuple[PlannedCommit, ...]:
    """Return a pull request's last two planned commits: `latest` and the one before it."""
    earlier_commits = [
        other for other in commits if not is_same_commit(other.commit, latest.commit)
    ]
    return (latest, *earlier_commits[:1])


def compare_commits(commits: Sequence[PlannedCommit]) -> PushChanges | None:
    """Compare the plans of the last two commits, given newest first. None if there are fewer."""
    if len(commits) < 2:
        return None

    latest, previous = commits[:2]
    old = previous.digests
    new = latest.digests
    return PushChanges(
        commit=previous.commit,
        new=tuple(name for name in new if name not in old),
        gone=tuple(name for name in old if name not in new),
        altered=tuple(name for name in new if name in old and old[name] != new[name]),
        same=sum(old.get(name) == new[name] for name in new),
    )


def _digest_target(rollup: TargetRollup, commit: str) -> str:
    results = []
    for result in rollup.results:
        # Prefer the diff: `content_hash` may be an HMAC, which changes when its key is rotated.
        content = result.diff if result.diff is not None else result.content_hash
        results.append((result.kind, result.has_changes, content))

    verdicts = []
    for verdict in rollup.verdicts:
        messages = [denial.message for denial in verdict.denials]
        verdicts.append((verdict.policy, verdict.rule, verdict.status, messages))

    # Ignore the commit hash in messages, because it differs with each push.
    reason = explain_missing_result(rollup).replace(commit, "")
    parts = (rollup.status, describe_changes(rollup), reason, results, verdicts)
    _, _, hex_digits = digest(_DIGEST_SCHEME, *parts).partition(":")
    return hex_digits[:_DIGEST_DIGITS]
