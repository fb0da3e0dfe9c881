"""Compare the plans of two pushes."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from foretell.model.digest import digest
from foretell.model.revision import is_same_commit
from foretell.model.rollup import TargetRollup
from foretell.model.state import ResultState
from foretell.model.summary_text import (
    describe_changes,
    explain_missing_result,
    format_target_names,
)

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
    """How a plan differs from the plan of `commit`, the previous head of the pull request.

    `new`, `gone` and `altered` are names of targets. `same` counts the targets whose result is the
    same in both plans.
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
    latest, older = commits[0].digests, commits[1].digests
    return PushChanges(
        commit=commits[1].commit,
        new=tuple(name for name in latest if name not in older),
        gone=tuple(name for name in older if name not in latest),
        altered=tuple(name for name in latest if name in older and older[name] != latest[name]),
        same=sum(older.get(name) == value for name, value in latest.items()),
    )


def _digest_target(rollup: TargetRollup, commit: str) -> str:
    """Return a short digest of a target's status, diffs and verdicts, to compare two plans."""
    results = [_make_result_key(result) for result in rollup.results]
    verdicts = [
        (
            verdict.policy,
            verdict.rule,
            verdict.status,
            [denial.message for denial in verdict.denials],
        )
        for verdict in rollup.verdicts
    ]
    # Ignore the commit hash in messages, because it differs with each push.
    reason = explain_missing_result(rollup).replace(commit, "")
    value = digest("planned1", rollup.status, describe_changes(rollup), reason, results, verdicts)
    return value.partition(":")[2][:_DIGEST_DIGITS]


def _make_result_key(result: ResultState) -> tuple[object, ...]:
    """Return the fields by which the results of two plans are compared."""
    # Prefer the diff: the hash may be an HMAC, which depends on its key as well as the content.
    content = result.diff if result.diff is not None else result.content_hash
    return (result.kind, result.has_changes, content)
