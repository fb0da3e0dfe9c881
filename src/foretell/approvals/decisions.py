"""Decide who has approved which plans of a merged pull request. Start at `read_approvals`.

Only reviews and reactions approve, because people with write access can edit the comments of
others. Each is tied to a signed comment that nobody has edited (see `discussion`):

    review   Approves the plans in the plan job's comment, if it was submitted while they were
             shown, the check passed, and no writer still requests changes. It never approves
             an *unreviewable* plan, such as one that destroys a removed stack.
    🚀       Approves the plans in the comment that it's on, which was posted after the merge.

Both expire. Who can do what:

                                      approve   skip a plan (👎)   cancel the apply (👎)
    bots, people who can't write      no        no                 no
    the author                        no        no                 yes
    writers with commits in it        no        yes                yes
    writers barred from the stack     no        yes                yes
    other writers                     yes       yes                yes

One approval is enough, unless the inventory's `approvers` require more. Reviews and reactions for
the same plan then add up. `permits` checks later whether an approval is still unused.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from msgspec import field, structs

from foretell.approvals.discussion import Discussion
from foretell.approvals.records import Approval, PlanRecord
from foretell.frozen import Frozen
from foretell.model.inputs.approvers import ApproverRule, TeamMembers
from foretell.model.pull_request_history import (
    CommentReaction,
    PullRequestComment,
    PullRequestReview,
    ReviewState,
    Vote,
)
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.text.wording import join_names

_BOT: Final = re.compile(r"\[bot\]$|^(?:project|group)_\d++_bot|^service_account_")
"""Matches the names that GitHub gives to Apps, and GitLab to access tokens and service accounts."""


class PlanVote(NamedTuple):
    """One person's approval of one plan."""

    approval: Approval
    person: str


class Votes(Frozen):
    """All reviews and reactions of a pull request, before any is validated.

    Attributes:
        writers: Those of `select_people` who have write access. Everybody else is ignored.
    """

    reviews: Sequence[PullRequestReview]
    reactions: Sequence[CommentReaction]
    writers: Collection[str]


class Requirements(Frozen):
    """The approver rules of each stack, all of which must be met, and the teams that they name."""

    rules: Mapping[str, Collection[ApproverRule]]
    teams: TeamMembers = field(default_factory=TeamMembers)

    def list_shortfalls(self, name: str, people: Collection[str]) -> list[str]:
        """Return an explanation for each rule of a stack that these people don't satisfy."""
        rules = sorted(self.rules.get(name, ()))
        shortfalls = [rule.explain_shortfall(people, self.teams) for rule in rules]
        return [shortfall for shortfall in shortfalls if shortfall]


class UnapprovedChanges(Frozen):
    """The changes of other pull requests that a stack's plan would also apply (see `unapproved`).

    Attributes:
        pulls: Their numbers. If there are any, a review isn't enough.
        barred: The authors of those changes that nobody else has reviewed or approved.
        may_take_over: One of them has added the stack, or may have given it another state.
    """

    pulls: tuple[int, ...] = ()
    barred: frozenset[str] = frozenset()
    may_take_over: bool = False


class Restriction(Frozen):
    """Why a review isn't enough for a stack's plan, and whose 🚀 doesn't count for it either."""

    reason: str
    barred: Collection[str] = ()


class Approvals(Frozen):
    """The valid decisions of people about the stacks of a pull request.

    Attributes:
        authors: The people who have opened it, or have commits in it.
        is_reviewed: Whether a review counts. If there was no plan, whether somebody else has
            approved its last commit.
        objection: Why no review counts, or "" if one does.
        reviewers: The people whose reviews count.
        reviewed: The plans that the `reviewers` have approved, by stack.
        unreviewable: The stacks for which a review isn't enough.
        reaction_votes: The approvals that were given with 🚀.
        pending: The plans of each comment that can still get approvals.
        skipped: By stack, who chose not to apply it.
        canceled_by: Who chose not to apply any of the remaining stacks.
        overridden: The digests of each stack's overridden denials, unless they have expired.
        requirements: The inventory's approver rules. Without any, one approval is enough.
    """

    authors: frozenset[str]
    is_reviewed: bool
    objection: str
    reviewers: Collection[str]
    reviewed: Mapping[str, PlanDigests]
    unreviewable: Mapping[str, Restriction]
    reaction_votes: Sequence[PlanVote]
    pending: Sequence[Sequence[Approval]]
    skipped: Mapping[str, str]
    canceled_by: str | None
    overridden: Mapping[str, Sequence[str]]
    requirements: Requirements

    @property
    def approved_by_reaction(self) -> list[Approval]:
        """The plans that at least one reaction approves."""
        return [vote.approval for vote in self.reaction_votes]

    def select(self, name: str) -> list[Approval]:
        """Return the plans of a stack that enough people have approved, whether used or not."""
        votes = self._list_votes(name)
        plans = dict.fromkeys(vote.approval for vote in votes)
        return [plan for plan in plans if not self.list_shortfalls(plan)]

    def list_shortfalls(self, plan: Approval) -> list[str]:
        """Return an explanation for each approver rule that a plan doesn't meet yet."""
        people = self.list_people(plan)
        return self.requirements.list_shortfalls(plan.stack, people)

    def list_people(self, plan: Approval) -> set[str]:
        """Return the people who have approved exactly this plan."""
        votes = self._list_votes(plan.stack)
        return {vote.person for vote in votes if vote.approval.key == plan.key}

    def _list_votes(self, name: str) -> list[PlanVote]:
        """Return the votes for all plans of a stack, the oldest plan first."""
        votes = []
        if name in self.reviewed:
            # A review counts only until the first receipt, which marks the approvals as used.
            reviewed = Approval(name, self.reviewed[name], receipts=0)
            votes += [PlanVote(reviewed, person) for person in self.reviewers]
        votes += [vote for vote in self.reaction_votes if vote.approval.stack == name]
        return votes

    def is_pending(self, plans: Iterable[Approval]) -> bool:
        """Return whether one comment already asks to approve exactly these plans."""
        keys = {plan.key for plan in plans}
        return any(keys == {plan.key for plan in posted} for posted in self.pending)

    def differs_only_in_files(self, name: str, plan: PlanDigests) -> bool:
        """Return whether a plan has the reviewed changes, backend, providers and modules."""
        reviewed = self.reviewed.get(name)
        return bool(reviewed and reviewed.content and reviewed.content == plan.content)

    def explain_refusal(self, needed: Approval) -> str:
        """Return why a plan that isn't among the approved ones needs an approval."""
        votes = self._list_votes(needed.stack)
        approvals = [vote.approval for vote in votes]
        if unused := [approval for approval in approvals if approval.receipts == needed.receipts]:
            return _describe_difference(unused[-1].plan, needed.plan)
        if approvals:
            return "an earlier run has used its approval"
        if needed.stack in self.unreviewable:
            return self.unreviewable[needed.stack].reason
        return self.objection or "the pull request didn't show its whole plan"


def read_approvals(
    discussion: Discussion,
    votes: Votes,
    requirements: Requirements,
    *,
    contributors: Collection[str],
    cutoff: datetime,
    unreviewable: Mapping[str, Restriction],
) -> Approvals:
    """Return the decisions that count.

    Args:
        contributors: The people with commits in the pull request.
        cutoff: An approval or an override from before this time has expired.
        unreviewable: The stacks for which a review isn't enough.
    """
    may_skip = set(votes.writers) - {discussion.pull.author}
    may_approve = may_skip.difference(contributors)

    writer_reviews = [review for review in votes.reviews if review.author in votes.writers]
    by_review = _evaluate_reviews(discussion, writer_reviews, may_approve, cutoff)
    by_reaction = _evaluate_reactions(
        discussion, votes.reactions, may_approve=may_approve, may_skip=may_skip, cutoff=cutoff
    )

    record = discussion.head_record
    reviewed = {}
    if record and by_review.reviewers:
        reviewed = {
            name: plan for name, plan in record.stacks.items() if plan and name not in unreviewable
        }

    overridden: Mapping[str, Sequence[str]] = {}
    if record and record.overridden_at and record.overridden_at >= cutoff:
        overridden = record.overridden

    def is_barred(vote: PlanVote) -> bool:
        restriction = unreviewable.get(vote.approval.stack)
        return restriction is not None and vote.person in restriction.barred

    return Approvals(
        authors=frozenset({discussion.pull.author, *contributors}),
        is_reviewed=by_review.is_reviewed,
        objection=by_review.objection,
        reviewers=by_review.reviewers,
        reviewed=reviewed,
        unreviewable=unreviewable,
        reaction_votes=[vote for vote in by_reaction.votes if not is_barred(vote)],
        pending=by_reaction.pending,
        skipped=by_reaction.skipped,
        canceled_by=_find_canceler(discussion, votes),
        overridden=overridden,
        requirements=requirements,
    )


class _ReviewResult(Frozen):
    """Has either the `reviewers` whose reviews count, or the reason why none does."""

    reviewers: list[str] = field(default_factory=list)
    objection: str = ""
    is_reviewed: bool = False


def _evaluate_reviews(
    discussion: Discussion,
    reviews: Sequence[PullRequestReview],
    may_approve: Collection[str],
    cutoff: datetime,
) -> _ReviewResult:
    approving = [
        review
        for review in list_effective_reviews(reviews, ReviewState.APPROVED)
        if review.author in may_approve
    ]

    record = discussion.head_record
    if record is None:
        return _ReviewResult(
            objection="the pull request has no signed and unedited plan of its last commit",
            is_reviewed=any(review.commit == discussion.pull.head for review in approving),
        )
    if not record.passed:
        return _ReviewResult(objection="the check of the pull request failed")
    if change_requests := list_effective_reviews(reviews, ReviewState.CHANGES_REQUESTED):
        return _ReviewResult(objection=f"{change_requests[0].author} requested changes")

    # With several plan comments, it's unknown which one a reviewer has read. So the review must
    # be for the last commit, and newer than all of them.
    if len(discussion.plan_comments) > 1:
        record = structs.replace(record, shown_since=None, earlier_heads=())
    posted_at = max(plan.comment.created_at for plan in discussion.plan_comments)

    reviewers = []
    objection = (
        "no other person with write access approved the pull request "
        "(people with commits in it don't count)"
    )
    for review in approving:
        if reason := explain_void_review(review, record, posted_at, cutoff):
            objection = reason
        else:
            reviewers.append(review.author)
    if not reviewers:
        return _ReviewResult(objection=objection)
    return _ReviewResult(reviewers, is_reviewed=True)


class _ReactionResult(Frozen):
    """The effect of the reactions to posted plans. `Approvals` describes the fields."""

    votes: Sequence[PlanVote]
    pending: Sequence[Sequence[Approval]]
    skipped: Mapping[str, str]


def _evaluate_reactions(
    discussion: Discussion,
    reactions: Sequence[CommentReaction],
    *,
    may_approve: Collection[str],
    may_skip: Collection[str],
    cutoff: datetime,
) -> _ReactionResult:
    newest_comment_ids = {
        plan.stack: comment_id
        for comment_id, plans in discussion.posted_plans.items()
        for plan in plans
    }

    votes: list[PlanVote] = []
    pending = dict(discussion.posted_plans)
    skipped: dict[str, str] = {}
    for reaction in reactions:
        plans = discussion.posted_plans.get(reaction.comment_id, ())
        if reaction.vote is Vote.APPROVE and reaction.author in may_approve:
            if reaction.created_at >= cutoff:
                votes += [PlanVote(plan, reaction.author) for plan in plans]
            else:  # the approval has expired, so the plans have to be posted again
                pending.pop(reaction.comment_id, None)
        elif reaction.vote is Vote.SKIP and reaction.author in may_skip:
            pending.pop(reaction.comment_id, None)
            for plan in plans:
                # Rejecting a plan that a later comment has replaced doesn't skip the stack.
                if newest_comment_ids[plan.stack] == reaction.comment_id:
                    skipped[plan.stack] = reaction.author
    return _ReactionResult(votes, list(pending.values()), skipped)


def _find_canceler(discussion: Discussion, votes: Votes) -> str | None:
    """Return a writer who has canceled the apply. The author may do that too."""
    comment_ids = discussion.cancelable_comments
    for reaction in votes.reactions:
        is_cancellation = reaction.vote is Vote.SKIP and reaction.comment_id in comment_ids
        if is_cancellation and reaction.author in votes.writers:
            return reaction.author
    return None


def select_people(
    votes: Iterable[PullRequestReview | CommentReaction],
    own_comments: Iterable[PullRequestComment],
) -> set[str]:
    """Return who has voted, apart from Foretell, other bots and deleted accounts.

    >>> [bool(_BOT.search(name)) for name in ("renovate[bot]", "project_7_bot_a1", "abbot")]
    [True, True, False]
    """
    own_accounts = {comment.author for comment in own_comments}
    logins = {vote.author for vote in votes if vote.author} - own_accounts
    return {login for login in logins if not _BOT.search(login)}


def list_effective_reviews(
    reviews: Iterable[PullRequestReview], state: ReviewState
) -> list[PullRequestReview]:
    """Return the last review of each person, if it has this state. `reviews` are oldest first."""
    last_reviews = {review.author: review for review in reviews}
    return [review for review in last_reviews.values() if review.state is state]


def explain_void_review(
    review: PullRequestReview, record: PlanRecord, posted_at: datetime | None, cutoff: datetime
) -> str | None:
    """Return why an approving review doesn't count for a record's plans, or None if it counts.

    `posted_at` is the time of the record's comment, or None if that isn't posted yet.
    """
    if review.commit not in (record.head, *record.earlier_heads):
        return "the pull request was approved before its last commit, and not for this plan"

    shown_since = record.shown_since or posted_at
    # Times can be whole seconds, so an equal one doesn't prove the order.
    if shown_since is None or review.submitted_at <= shown_since:
        return "the pull request was approved before its plan was posted"

    if review.submitted_at < cutoff:
        return "the approval of the pull request has expired"
    return None


def _describe_difference(approved: PlanDigests, current: PlanDigests) -> str:
    message = "its plan differs from the approved one"
    if addresses := approved.list_differing_addresses(current):
        return f"{message} in {join_names(addresses)}"
    if approved.changes == current.changes:
        return f"{message} only in its files, variables, state, providers or modules"
    return message
