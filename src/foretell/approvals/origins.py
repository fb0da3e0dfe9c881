"""Collect a stack's `Standing` from the branch's history: who wrote and approved which change.

Both jobs do this alike. Only their own pull request differs, which the plan job describes itself,
because it isn't merged yet, and its files are untrusted.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from foretell.approvals.crossings import Crossings, find_crossings
from foretell.approvals.discussion import Discussion
from foretell.approvals.earlier import StackEdit, find_other_edits
from foretell.approvals.new_stacks import find_addition
from foretell.approvals.protection import StackIdentity
from foretell.approvals.reader import NO_EXPIRY, MergeReader
from foretell.approvals.records import PlanRecord
from foretell.approvals.schedule import Graph, order_by_rank
from foretell.approvals.stacks import ComparedStacks, MergedTarget
from foretell.approvals.standing import PullChange, Standing
from foretell.errors import ForetellError
from foretell.frozen import Frozen, replace
from foretell.model.inputs.context import Checkout
from foretell.system.git.changes import find_merge_base
from foretell.terraform.graph.states import StateLocation
from foretell.terraform.local.version import StackVersion, list_settings


class Subject(Frozen):
    """A stack as it's about to be applied. It has no `version` if it can't be read."""

    name: str
    identity: StackIdentity
    state: StateLocation
    version: StackVersion | None


@dataclass(frozen=True)
class OriginReader:
    """Reads the standings of stacks. Its methods raise ForetellError.

    Attributes:
        now: The files to apply: those of the tip, or of an open pull request's merge.
    """

    reader: MergeReader
    now: Checkout

    async def read_merged(
        self,
        discussion: Discussion,
        compared: ComparedStacks,
        targets: Mapping[str, MergedTarget],
        cutoff: datetime,
    ) -> dict[str, Standing]:
        """Return the standing of each target of a merged pull request."""
        reader = self.reader
        states = {name: target.state for name, target in targets.items()}
        edits = await find_other_edits(reader, discussion, states)

        standings = {}
        for name, target in targets.items():
            version = await reader.repository.read_version(target)
            subject = Subject(name, target.identity, target.state, version)
            edit = StackEdit(discussion, name, compared)
            crossings = await self._find_crossings(edit, version, reader.window.tip.commit)
            change = replace(
                await self._describe(edit, subject, crossings, cutoff),
                restriction=_find_restriction(name, discussion, target),
            )
            standings[name] = await self._complete(
                subject, change, discussion, edits[name], crossing=crossings.discussions
            )
        return standings

    async def read_open(self, changes: Sequence[tuple[Subject, PullChange]]) -> dict[str, Standing]:
        """Return the standing that each stack of an open pull request would have once merged."""
        states = {subject.name: subject.state for subject, _ in changes}
        edits = await find_other_edits(self.reader, None, states)
        return {
            subject.name: await self._complete(subject, change, None, edits[subject.name])
            for subject, change in changes
        }

    async def _complete(
        self,
        subject: Subject,
        own: PullChange,
        own_discussion: Discussion | None,
        edits: Sequence[StackEdit],
        *,
        crossing: Sequence[Discussion] = (),
    ) -> Standing:
        """Add the other pull requests that matter: pending ones, crossing ones, and the adder."""
        changes = {own.number: own}
        relevant = list(crossing)
        pending = [edit for edit in edits if not edit.discussion.has_applied(edit.name)]
        for edit in pending:
            change, crossings = await self._read_other(edit, subject)
            is_overtaken = await self._is_overtaken(edit, pending, own, own_discussion)
            changes[change.number] = replace(change, is_overtaken=is_overtaken)
            relevant += crossings.discussions

        added_by = None
        if subject.version and (
            addition := await find_addition(
                self.reader, subject.name, subject.version, edits, own=own_discussion
            )
        ):
            added_by = addition.discussion.pull.number if addition.discussion else own.number
            relevant += filter(None, [addition.discussion])

        for discussion in relevant:
            if discussion.pull.number not in changes:
                edit = StackEdit(discussion, subject.name, None)
                change, _ = await self._read_other(edit, subject)
                changes[change.number] = replace(change, is_pending=False)

        positions = {one.pull.number: i for i, one in enumerate(self.reader.window.discussions)}
        oldest_first = sorted(changes.values(), key=lambda one: -positions.get(one.number, -1))
        return Standing(oldest_first, own, added_by)

    async def _read_other(self, edit: StackEdit, subject: Subject) -> tuple[PullChange, Crossings]:
        discussion = edit.discussion
        target = edit.target
        version = await self.reader.repository.read_version(target) if target else subject.version
        crossings = await self._find_crossings(edit, version, discussion.pull.commit)
        change = await self._describe(edit, subject, crossings, NO_EXPIRY)

        is_undone, is_intact = await self._compare_with_now(edit, subject, version)
        has_other_plan = discussion.has_other_plan(edit.name)
        return replace(
            change,
            reviewers=frozenset() if has_other_plan else change.reviewers,
            restriction=_find_restriction(edit.name, discussion, target),
            is_applied=discussion.has_carried_out(edit.name),
            is_empty=discussion.has_empty_plan(edit.name) and crossings == Crossings(),
            is_undone=is_undone,
            is_intact=is_intact,
            has_failed=edit.name in discussion.failures,
            is_canceled=await self.reader.is_canceled(discussion, edit.name),
        ), crossings

    async def _find_crossings(
        self, edit: StackEdit, version: StackVersion | None, end: str
    ) -> Crossings:
        if version is None:
            return Crossings(problem="its files can't be read")
        return await find_crossings(self.reader, edit.discussion, edit.name, version, end=end)

    async def _describe(
        self, edit: StackEdit, subject: Subject, crossings: Crossings, cutoff: datetime
    ) -> PullChange:
        """Return the authors, approvers and plan of an edit."""
        reader = self.reader
        discussion = edit.discussion
        name = edit.name
        record = discussion.head_record
        approvals = await reader.read_approvals(discussion, cutoff)

        stacks = {(subject.name, subject.identity)}
        if edit.target and name != subject.name:
            stacks.add((name, edit.target.identity))
        change = PullChange(
            discussion.pull.number,
            authors=approvals.authors,
            requirements=await reader.read_requirements(discussion.pull, stacks),
            reviewers=frozenset(approvals.reviewers),
            objection=approvals.objection,
            plan=record.stacks.get(name) if record else None,
            parts=record.parts.get(name) if record else None,
            votes=[vote for vote in approvals.reaction_votes if vote.approval.stack == name],
            crossed_by=tuple(other.pull.number for other in crossings.discussions),
            files_problem=crossings.problem,
            known_failures=record.known_failures if record else (),
        )
        if edit.compared is None:
            return change

        affected = reader.select_affected(edit.compared, record.stacks if record else ())
        changing = (one for one in affected if one == name or not discussion.has_empty_plan(one))
        ranks = edit.compared.rank(changing)
        files = {one: _list_edited_files(edit.compared.targets[one]) for one in ranks}
        return add_earlier_stacks(change, name, edit.compared.order, ranks, files=files)

    async def _compare_with_now(
        self, edit: StackEdit, subject: Subject, version: StackVersion | None
    ) -> tuple[bool, bool]:
        """Return whether an edit is undone, and whether it's intact (see `PullChange`)."""
        repository = self.reader.repository
        pull = edit.discussion.pull
        base = await self.reader.find_base(pull)
        merged = repository.locate(pull.commit)
        paths = await repository.list_changed(base, merged)

        settings: list[tuple[object, object, object]] = []  # before, after, and now
        if target := edit.target:
            old = list_settings(target.context.current)
            new = list_settings(target.context.proposed)
            now = subject.version.settings if subject.version else new
            keys = (key for key in old.keys() | new.keys() if old.get(key) != new.get(key))
            settings = [(old.get(key), new.get(key), now.get(key)) for key in keys]

        own_paths = paths & await self._list_files(version, repository.locate(base), merged)
        if own_paths or settings:  # otherwise, it reaches the stack through an upstream
            paths = own_paths
        if not (paths or settings):
            return False, True

        is_undone = all(before == now for before, _, now in settings) and paths.isdisjoint(
            await repository.list_changed(base, self.now)
        )
        is_intact = all(after == now for _, after, now in settings) and paths.isdisjoint(
            await repository.list_changed(pull.commit, self.now)
        )
        return is_undone, is_intact

    async def _list_files(self, version: StackVersion | None, *checkouts: Checkout) -> set[str]:
        paths: set[str] = set()
        for checkout in checkouts:
            if version:
                with suppress(ForetellError):  # the stack isn't there yet
                    paths.update(await self.reader.repository.read_files(checkout, version))
        return paths

    async def _is_overtaken(
        self,
        edit: StackEdit,
        pending: Sequence[StackEdit],
        own: PullChange,
        own_discussion: Discussion | None,
    ) -> bool:
        """Return whether a plan whose base had an edit has shown that nothing is pending."""
        if own_discussion is None and own.parts and own.parts.is_base_applied:
            return True

        commit = edit.discussion.pull.commit
        others = [(other.discussion.head_record, other.name) for other in pending]
        bases = [
            record.base
            for record, name in others
            if record and name in record.parts and record.parts[name].is_base_applied
        ]
        record = own_discussion.head_record if own_discussion else None
        if record and own.parts and own.parts.is_base_applied:
            bases.append(record.base)

        root = self.reader.repository.root
        return commit in [await find_merge_base(root, commit, base) for base in bases]


def add_earlier_stacks(
    change: PullChange,
    name: str,
    order: Graph,
    ranks: Mapping[str, int],
    *,
    files: Mapping[str, Collection[str]],
) -> PullChange:
    """Return a stack's change with those of the changed stacks in `ranks` that come before it.

    Args:
        files: The edited files of each stack, or none if more than its files has changed.
    """
    earlier = order_by_rank(order, ranks).get(name, ())
    return replace(
        change,
        earlier={one: ranks[one] for one in earlier},
        rank=ranks.get(name, 0),
        shared_with={one for one in earlier if files[one] and set(files[one]) <= set(files[name])},
    )


def _list_edited_files(target: MergedTarget) -> Collection[str]:
    context = target.context
    has_same_settings = list_settings(context.current) == list_settings(context.proposed)
    return target.changed_files if has_same_settings else ()


def explain_restriction(*, destroys: bool, shares_state: bool, has_unproven_deletion: bool) -> str:
    """Return why no review is enough for a pull request's own change of a stack, or ""."""
    if destroys:
        return "it was removed with a request in `destroy`, so this plan destroys it"
    if shares_state:
        return "its state may be another stack's"
    return "the pull request may not be the reason for a deletion" if has_unproven_deletion else ""


def _find_restriction(name: str, discussion: Discussion, target: MergedTarget | None) -> str:
    record = discussion.head_record or PlanRecord("", False, {})
    twins = target.twins if target else None
    has_twin = twins is not None and (twins.is_certain or name in record.deleting)
    return explain_restriction(
        destroys=target is not None and target.destroys,
        shares_state=has_twin or name in record.shared_states,
        has_unproven_deletion=name in record.unproven_deletions,
    )
