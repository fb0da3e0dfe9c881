"""Follow a pull request's change through the environments that come before a stack.

The stack goes on only if each of them has applied that change, or is up to date with it. A finished
stack isn't enough, because another pull request can take it over, and revert the change:

    #11   staging failed    prod waits
    #12   staging applied   prod needs a new approval for the change of #11

A failure is *open* until an apply of that stack succeeds. Once Terraform has started to apply, an
empty plan doesn't close it: the state may have the new value whose postcondition has failed.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from typing import Final

from foretell.approvals.discussion import Discussion
from foretell.approvals.pull_change import PullChange
from foretell.approvals.schedule import Graph, StackProgress, StackState
from foretell.frozen import Frozen, replace

_PASSED: Final = StackState.APPLIED, StackState.UP_TO_DATE, StackState.GUESSED


class Rollout(Frozen):
    """The order of the environments that one pull request changes.

    Attributes:
        earlier: For each of its stacks, those of earlier environments.
        files: The `MergedTarget.edited_files` of each.
        empty: The stacks whose plans are empty, so that they have no change to get first.
    """

    earlier: Graph
    files: Mapping[str, Set[str]]
    empty: Set[str] = frozenset()

    def describe(self, change: PullChange, name: str) -> PullChange:
        """Return a stack's change with the stacks that come before it."""
        earlier = self.earlier.get(name, ())
        return replace(
            change,
            earlier=[one for one in earlier if one not in self.empty],
            shared_with={one for one in earlier if is_shared(self.files[one], self.files[name])},
        )


def is_shared(earlier_files: Set[str], own_files: Set[str]) -> bool:
    """Return whether all edits of an earlier stack also reach a later one, as in a module."""
    return bool(earlier_files) and earlier_files <= own_files


class PullProgress(Frozen):
    """The outcomes of one pull request's stacks, and its `ApplyRecord.failures`."""

    number: int
    outcomes: Mapping[str, StackProgress]
    failed: Mapping[str, bool]

    @classmethod
    def from_discussion(cls, discussion: Discussion) -> PullProgress:
        finished = discussion.progress.finished if discussion.progress else {}
        return cls(discussion.pull.number, finished, discussion.failures)


class Passage(Frozen):
    """What has become of a pull request's change in one stack.

    Attributes:
        finished_by: The first pull request since that has applied it, or found it up to date.
        has_change: Whether the stack got the whole change then.
        failed_in: Before that, the last pull request whose apply failed, and wasn't resumed.
    """

    finished_by: int | None
    has_change: bool
    failed_in: int | None


class Failure(Frozen):
    """The failure of a stack in one pull request.

    Attributes:
        has_started: Whether Terraform had started to apply.
        closed_by: The pull request in which the stack has recovered, which can be the same one.
    """

    number: int
    has_started: bool
    closed_by: int | None


class BranchProgress(Frozen):
    """The `pulls` of a branch, the oldest first, and the stacks that are `unfinished` in any."""

    pulls: Sequence[PullProgress]
    unfinished: Collection[str]

    def trace(self, number: int, stack: str) -> Passage:
        """Follow a pull request's change of a stack through those that have taken it over."""
        failed_in = None
        needs_apply = False
        for pull in self.pulls[self.locate(number) :]:
            needs_apply = needs_apply or pull.failed.get(stack, False)
            outcome = pull.outcomes.get(stack)
            if outcome is None:
                continue
            is_unproven = needs_apply and outcome.state is StackState.UP_TO_DATE
            if outcome.state in _PASSED and not is_unproven:
                is_own = pull.number == number and not outcome.lacks_change
                has_change = (
                    is_own or number in outcome.carried or outcome.state is StackState.GUESSED
                )
                return Passage(pull.number, has_change, failed_in)
            if outcome.is_finished and stack in pull.failed:
                failed_in = pull.number
        return Passage(None, False, failed_in)

    def locate(self, number: int) -> int:
        """Return a pull request's position in `pulls`."""
        return next(index for index, pull in enumerate(self.pulls) if pull.number == number)

    def list_failures(self, stack: str) -> Iterator[Failure]:
        """Yield the failures of a stack, the newest first."""
        applied_by = None
        planned_by = None
        for pull in reversed(self.pulls):
            outcome = pull.outcomes.get(stack)
            if outcome and outcome.state is StackState.APPLIED:
                applied_by = planned_by = pull.number
            elif outcome and outcome.state is StackState.UP_TO_DATE:
                planned_by = pull.number

            if stack in pull.failed:
                has_started = pull.failed[stack]
                yield Failure(pull.number, has_started, applied_by if has_started else planned_by)

    def list_open_failures(self, stack: str) -> list[Failure]:
        """Return the failures from which a stack has yet to recover, the newest first."""
        return [failure for failure in self.list_failures(stack) if failure.closed_by is None]
