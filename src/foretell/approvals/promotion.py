"""Follow a pull request's change through the environments that come before a stack.

The stack goes on only if each of them has applied that change, or is up to date with it. A finished
stack isn't enough, because another pull request can take it over, and revert the change:

    #11   staging failed    prod waits
    #12   staging applied   prod needs a new approval for the change of #11
"""

from collections.abc import Collection, Mapping, Sequence

from foretell.approvals.discussion import Discussion
from foretell.approvals.schedule import StackProgress, StackState
from foretell.frozen import Frozen

_PASSED = StackState.APPLIED, StackState.UP_TO_DATE, StackState.GUESSED


class PullProgress(Frozen):
    """The outcomes of one pull request's stacks, and those that have failed in any of its runs."""

    number: int
    outcomes: Mapping[str, StackProgress]
    failed: Collection[str]

    @classmethod
    def from_discussion(cls, discussion: Discussion) -> "PullProgress":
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


class BranchProgress(Frozen):
    """The `pulls` of a branch, the oldest first, and the stacks that are `unfinished` in any."""

    pulls: Sequence[PullProgress]
    unfinished: Collection[str]

    def trace(self, number: int, stack: str) -> Passage:
        """Follow a pull request's change of a stack through those that have taken it over."""
        start = next(index for index, pull in enumerate(self.pulls) if pull.number == number)
        failed_in = None
        for pull in self.pulls[start:]:
            outcome = pull.outcomes.get(stack)
            if outcome is None:
                continue
            if outcome.state in _PASSED:
                is_own = pull.number == number and not outcome.lacks_change
                has_change = (
                    is_own or number in outcome.carried or outcome.state is StackState.GUESSED
                )
                return Passage(pull.number, has_change, failed_in)
            if outcome.is_finished and stack in pull.failed:
                failed_in = pull.number
        return Passage(None, False, failed_in)
