"""Find the withdrawals of each change in a stack's plan, from the progress of the branch.

A change loses its approvals through a 👎, or through a *setback* in an earlier environment:

    #11   changes staging and prod   staging fails, or is reverted   #11 needs a 🚀 for prod
    #12   changes only staging       it fails
    #13   changes only prod          it may promote #12              #13 needs a 🚀

In the second case, staging is a *precursor* of prod: the same deployment in an earlier environment.
"""

from collections.abc import Collection, Iterator, Sequence

from foretell.approvals.promotion import BranchProgress
from foretell.approvals.pull_change import PullChange
from foretell.approvals.withdrawal import Cause, Withdrawal
from foretell.frozen import Frozen


class Setbacks(Frozen):
    """The `changes` and the `own` one of a `Standing`, and what has become of them elsewhere."""

    changes: Sequence[PullChange]
    own: PullChange
    progress: BranchProgress

    def list_withdrawals(self, precursors: Collection[str]) -> dict[int, list[Withdrawal]]:
        """Return the withdrawals by pull request."""
        withdrawals = {}
        cancellations: list[Withdrawal] = []
        for change in reversed(self.changes):
            if change.is_canceled:  # its plan had the older changes too
                cancellations.append(Withdrawal(Cause.CANCELED, change.number))
            if not change.is_overtaken:
                withdrawals[change.number] = [*cancellations, *self._list_for(change, precursors)]
        return withdrawals

    def _list_for(self, change: PullChange, precursors: Collection[str]) -> list[Withdrawal]:
        candidates = (self._find_setback(change, stack) for stack in change.earlier)
        setbacks = [setback for setback in candidates if setback]

        known = {(setback.stack, setback.failed_in) for setback in setbacks}
        for stack in precursors if change.is_pending else ():
            numbers = list(self._list_failures(change, stack))
            if numbers and (stack, numbers[0]) not in known:
                setbacks += (Withdrawal(Cause.FAILED_PRECURSOR, one, stack, one) for one in numbers)
        return setbacks

    def _find_setback(self, change: PullChange, stack: str) -> Withdrawal | None:
        """Return why a change needs a new approval to get past one of its `earlier` stacks."""
        passage = self.progress.trace(change.number, stack)
        failed_in = passage.failed_in

        # A later pull request may fix both stacks. If it was planned after the failure, its review
        # is the new approval.
        fix = self._get_fix(passage.finished_by)
        is_fixed = stack in fix.shared_with and stack in change.in_step
        has_passed = passage.has_change or (is_fixed and stack not in self.progress.unfinished)
        if has_passed and (failed_in is None or (failed_in, stack) in fix.known_failures):
            return None

        if failed_in:
            return Withdrawal(Cause.FAILED, change.number, stack, failed_in)
        if passage.finished_by is None and stack in self.progress.unfinished:
            return None
        return Withdrawal(Cause.NOT_APPLIED, change.number, stack)

    def _list_failures(self, change: PullChange, stack: str) -> Iterator[int]:
        """Yield the pull requests whose failures in a precursor hold a change, the newest first.

        Each open failure holds the own change. And a change that was merged while a failure was
        open may promote the failed one, so only resuming releases it: a takeover may be a revert.
        """
        position = self.progress.locate(change.number)
        for failure in self.progress.list_failures(stack):
            may_promote = self.progress.locate(failure.number) < position
            if failure.closed_by is None:
                holds = may_promote or change.number == self.own.number
            else:
                was_open = may_promote and position < self.progress.locate(failure.closed_by)
                fix = self._get_fix(failure.closed_by)
                is_known = (failure.number, stack) in fix.known_failures
                holds = was_open and not (is_known and stack in fix.shared_with)
            if holds:
                yield failure.number

    def _get_fix(self, number: int | None) -> PullChange:
        """Return a pull request's change of this stack, or an empty one if it has none left."""
        changes = (one for one in self.changes if one.number == number and not one.is_undone)
        return next(changes, PullChange(0))
