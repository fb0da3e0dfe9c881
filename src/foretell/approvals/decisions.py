"""Decide which plans of a merged pull request are approved.

An approval is a review or a reaction, because people with write access can edit the comments of
others. It counts if it's recent, from another person with write access, and newer than a signed
comment with the plan that nobody has edited. One such approval is enough, unless the inventory's
`approvers` require more. Reviews and reactions for the same plan then add up.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from msgspec import structs

from foretell.approvals.records import (
    ApplyRecord,
    Approval,
    FailedApply,
    PlanRecord,
    PostedPlans,
    RecordSigner,
)
from foretell.model.approvers import ApproverRule, TeamMembers
from foretell.model.digest import digest
from foretell.model.pull_request_history import (
    CommentReaction,
    MergedPullRequest,
    PullRequestComment,
    PullRequestReview,
    ReviewState,
    Vote,
)
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.text.wording import join_names

_BOT: Final = re.compile(r"\[bot\]$|^(?:project|group)_\d++_bot|^service_account_")
"""Matches the names that GitHub gives to Apps, and GitLab to access tokens and service accounts."""


@dataclass(frozen=True, slots=True)
class Discussion:
    """Foretell's comments on a pull request, and their records.

    Attributes:
        posted: The plans that were posted after the merge, by comment id.
        report_id: The id of the comment that has `progress`.
    """

    pull: MergedPullRequest
    comments: Sequence[PullRequestComment]
    plans: Sequence[tuple[PlanRecord, PullRequestComment]]
    posted: Mapping[int, Sequence[Approval]]
    progress: ApplyRecord | None
    report_id: int | None

    @classmethod
    def read(
        cls,
        pull: MergedPullRequest,
        comments: Sequence[PullRequestComment],
        signer: RecordSigner,
        branch: str,
    ) -> "Discussion":
        """Find the records in the comments of a pull request that was merged into `branch`."""
        # An edited comment may have shown another plan while somebody read it.
        unedited = [comment for comment in comments if not comment.is_edited]
        posted = {
            comment.id: record.plans for record, comment in signer.find(PostedPlans, unedited)
        }
        # A plan that passed only through an override for another branch approves nothing here.
        plans = [
            (record, comment)
            for record, comment in signer.find(PlanRecord, unedited)
            if record.override_branch in (None, branch)
        ]
        progress, report = next(signer.find(ApplyRecord, comments), (None, None))
        return cls(
            pull,
            comments,
            plans=plans,
            posted=posted,
            progress=progress,
            report_id=report.id if report else None,
        )

    @property
    def failed_applies(self) -> dict[str, FailedApply]:
        """The last failed apply of each stack."""
        recorded = self.progress.failed_applies if self.progress else {}
        return {
            name: failed for name, failed in recorded.items() if failed.report_id == self.report_id
        }

    @property
    def cancelable_comments(self) -> set[int]:
        """The comments on which 👎 cancels all that is left of the pull request.

        That is the report, and after a failed apply, each comment that shows a plan of that stack.
        Skipping only that stack would start production, although staging has failed.
        """
        ids = set() if self.report_id is None else {self.report_id}
        if failed := self.failed_applies:
            ids.update(comment.id for _, comment in self.plans)
            for comment_id, plans in self.posted.items():
                if any(failed[plan.stack].concerns(plan) for plan in plans if plan.stack in failed):
                    ids.add(comment_id)
        return ids

    @property
    def record(self) -> PlanRecord | None:
        """The plan of the merged head. None if there is none, or if comments disagree about it."""
        records = [record for record, _ in self.plans if record.head == self.pull.head]
        return records[0] if records and records.count(records[0]) == len(records) else None

    @property
    def is_complete(self) -> bool:
        """Whether all stacks of the pull request are finished."""
        return self.progress is not None and self.progress.is_complete

    @property
    def has_records(self) -> bool:
        """Whether a plan or an apply has found stacks in the pull request."""
        return bool(self.plans or self.progress)

    def list_candidates(self, votes: Iterable[PullRequestReview | CommentReaction]) -> set[str]:
        """Return who may have approved or objected: everyone but Foretell and other bots."""
        return select_people(votes, self.comments)


@dataclass(frozen=True, slots=True)
class Requirements:
    """The approver rules of each stack, all of which must be met, and the teams that they name."""

    rules: Mapping[str, Collection[ApproverRule]] = field(default_factory=dict)
    teams: TeamMembers = field(default_factory=TeamMembers)

    def list_shortfalls(self, name: str, people: Collection[str]) -> list[str]:
        """Return an explanation for each rule of a stack that these people don't satisfy."""
        rules = sorted(self.rules.get(name, ()))
        shortfalls = [rule.explain_shortfall(people, self.teams) for rule in rules]
        return [shortfall for shortfall in shortfalls if shortfall]


@dataclass(frozen=True, slots=True)
class Approvals:
    """The decisions of people about the stacks of a pull request.

    Attributes:
        objection: Why no review counts, or "" if one does.
        reviewed: The plans that the `reviewers` have approved, by stack.
        confirmations: Each plan that a reaction approves, with the person who reacted.
        pending: The plans of each comment that can still get approvals.
        skipped: Who chose not to apply a stack.
        canceled_by: Who chose not to apply any of the remaining stacks.
        overridden: The digests of each stack's overridden denials, unless they have expired.
    """

    objection: str
    reviewers: Collection[str]
    reviewed: Mapping[str, PlanDigests]
    confirmations: Sequence[tuple[Approval, str]]
    pending: Sequence[Sequence[Approval]]
    skipped: Mapping[str, str]
    canceled_by: str | None
    overridden: Mapping[str, Sequence[str]]
    requirements: Requirements = field(default_factory=Requirements)

    @property
    def confirmed(self) -> list[Approval]:
        """The plans that at least one reaction approves."""
        return [approval for approval, _ in self.confirmations]

    def select(self, name: str, *, is_removed: bool) -> list[Approval]:
        """Return the plans of a stack that enough people have approved, whether used or not."""
        votes = self._list_votes(name, is_removed=is_removed)
        return [
            approval
            for approval in dict.fromkeys(approval for approval, _ in votes)
            if not self.list_shortfalls(approval, is_removed=is_removed)
        ]

    def list_shortfalls(self, plan: Approval, *, is_removed: bool) -> list[str]:
        """Return an explanation for each approver rule that a plan doesn't meet yet."""
        people = self.list_people(plan, is_removed=is_removed)
        return self.requirements.list_shortfalls(plan.stack, people)

    def list_people(self, plan: Approval, *, is_removed: bool) -> set[str]:
        """Return the people who have approved exactly this plan."""
        votes = self._list_votes(plan.stack, is_removed=is_removed)
        return {person for approval, person in votes if approval.key == plan.key}

    def _list_votes(self, name: str, *, is_removed: bool) -> list[tuple[Approval, str]]:
        """Return each approved plan of a stack with its approver, the oldest plan first."""
        votes = []
        if name in self.reviewed and not is_removed:  # a review isn't enough to destroy a stack
            reviewed = Approval(name, self.reviewed[name], receipts=0)
            votes += [(reviewed, person) for person in self.reviewers]
        votes += [(plan, person) for plan, person in self.confirmations if plan.stack == name]
        return votes

    def is_pending(self, plans: Iterable[Approval]) -> bool:
        """Return whether one comment already asks to approve exactly these plans."""
        keys = {plan.key for plan in plans}
        return any(keys == {plan.key for plan in posted} for posted in self.pending)

    def differs_only_in_files(self, name: str, plan: PlanDigests) -> bool:
        """Return whether a plan has the reviewed changes, backend, providers and modules."""
        reviewed = self.reviewed.get(name)
        return bool(reviewed and reviewed.content and reviewed.content == plan.content)

    def explain_refusal(self, needed: Approval, *, is_removed: bool) -> str:
        """Return why a plan that isn't among the approved ones needs an approval."""
        approvals = [plan for plan, _ in self._list_votes(needed.stack, is_removed=is_removed)]
        if unused := [approval for approval in approvals if approval.receipts == needed.receipts]:
            return _describe_difference(unused[-1].plan, needed.plan)
        if approvals:
            return "an earlier run has used its approval"
        if is_removed:
            return "it was removed, so this plan destroys it"
        return self.objection or "the pull request didn't show its whole plan"


def _describe_difference(approved: PlanDigests, current: PlanDigests) -> str:
    message = "its plan differs from the approved one"
    if addresses := approved.list_differing_addresses(current):
        return f"{message} in {join_names(addresses)}"
    if approved.changes == current.changes:
        return f"{message} only in its files, variables, state, providers or modules"
    return message


def select_people(
    votes: Iterable[PullRequestReview | CommentReaction],
    own_comments: Iterable[PullRequestComment],
) -> set[str]:
    """Return who has voted, apart from Foretell and other bots."""
    excluded = {"", *(comment.author for comment in own_comments)}
    logins = {vote.author for vote in votes} - excluded
    return {login for login in logins if not _BOT.search(login)}


def list_effective_reviews(
    reviews: Iterable[PullRequestReview], state: ReviewState
) -> list[PullRequestReview]:
    """Return the last review of each person, if it has this state. `reviews` are oldest first."""
    last_reviews = {review.author: review for review in reviews}
    return [review for review in last_reviews.values() if review.state is state]


def explain_void_review(
    review: PullRequestReview, record: PlanRecord, posted_at: datetime | None, cutoff: datetime
) -> str:
    """Return why an approving review doesn't count for a record's plans, or "" if it counts.

    `posted_at` is the time of the record's comment, or None if that isn't posted yet.
    """
    if review.commit not in (record.head, *record.earlier_heads):
        return "the pull request was approved before its last commit, and not for this plan"
    shown_since = record.shown_since or posted_at
    # Times can be whole seconds, so an equal one doesn't prove the order.
    if shown_since is None or review.submitted_at <= shown_since:
        return "the pull request was approved before its plan was posted"
    return "the approval of the pull request has expired" if review.submitted_at < cutoff else ""


def read_approvals(
    discussion: Discussion,
    reviews: Sequence[PullRequestReview],
    reactions: Sequence[CommentReaction],
    *,
    writers: Collection[str],
    contributors: Collection[str],
    cutoff: datetime,
) -> Approvals:
    """Return the decisions of `writers`, which are the candidates that have write access.

    `contributors` have commits in the pull request. They can object, but not approve.
    An approval from before `cutoff` has expired.
    """
    objectors = set(writers) - {discussion.pull.author}
    approvers = objectors.difference(contributors)
    reviews = [review for review in reviews if review.author in writers]
    reviewers, objection = _evaluate_reviews(discussion, reviews, approvers, cutoff)
    record = discussion.record
    stacks = record.stacks if record and reviewers else {}

    confirmations: list[tuple[Approval, str]] = []
    pending = dict(discussion.posted)
    skipped: dict[str, str] = {}
    newest = {plan.stack: id for id, plans in discussion.posted.items() for plan in plans}
    for reaction in reactions:
        eligible = approvers if reaction.vote is Vote.APPROVE else objectors
        if reaction.author not in eligible:
            continue

        posted = discussion.posted.get(reaction.comment_id, ())
        if reaction.vote is Vote.APPROVE and reaction.created_at >= cutoff:
            confirmations += [(plan, reaction.author) for plan in posted]
            continue

        pending.pop(reaction.comment_id, None)  # so the plan is posted again after the expiry
        if reaction.vote is Vote.SKIP:
            # On a plan that a later comment has replaced, it only rejects that plan.
            current = (plan.stack for plan in posted if newest[plan.stack] == reaction.comment_id)
            skipped |= dict.fromkeys(current, reaction.author)

    overridden: Mapping[str, Sequence[str]] = {}
    if record and record.overridden_at and record.overridden_at >= cutoff:
        overridden = record.overridden

    return Approvals(
        objection=objection,
        reviewers=reviewers,
        reviewed={name: plan for name, plan in stacks.items() if plan},
        confirmations=confirmations,
        pending=list(pending.values()),
        skipped=skipped,
        canceled_by=_find_canceler(discussion, reactions, writers),
        overridden=overridden,
    )


def _find_canceler(
    discussion: Discussion, reactions: Iterable[CommentReaction], writers: Collection[str]
) -> str | None:
    """Return a writer who has canceled the apply. The author may do that too."""
    comment_ids = discussion.cancelable_comments
    for reaction in reactions:
        is_cancellation = reaction.vote is Vote.SKIP and reaction.comment_id in comment_ids
        if is_cancellation and reaction.author in writers:
            return reaction.author
    return None


def select_unfinished(discussions: Sequence[Discussion]) -> list[Discussion]:
    """Return the pull requests that may have stacks left. In both lists, the newest comes first.

    One without any record is left out if an apply has already looked at it, or if it's older than
    all records, and so from before Foretell was set up.
    """
    positions = range(len(discussions))
    last_applied = next((i for i in positions if discussions[i].progress), len(discussions))
    first_recorded = max((i for i in positions if discussions[i].has_records), default=0)
    return [
        discussion
        for position, discussion in enumerate(discussions)
        if not discussion.is_complete
        if discussion.has_records or position <= min(last_applied, first_recorded)
    ]


def find_overtakers(discussion: Discussion, discussions: Sequence[Discussion]) -> dict[str, int]:
    """Return by stack the last other pull request that was applied after this one's plan."""
    planned_at = max((comment.created_at for _, comment in discussion.plans), default=None)
    return {
        name: other.pull.number
        for other in reversed(discussions[discussions.index(discussion) + 1 :])
        if planned_at and any(comment.created_at >= planned_at for comment in other.comments)
        for name in (other.progress.finished if other.progress else ())
    }


def make_code(name: str, plan: PlanDigests) -> str:
    """Return the word with which the report names a posted plan."""
    return digest("code1", name, plan.approval)[-8:]


def _evaluate_reviews(
    discussion: Discussion,
    reviews: Sequence[PullRequestReview],
    eligible: Collection[str],
    cutoff: datetime,
) -> tuple[list[str], str]:
    """Return the `eligible` people whose reviews approve the plan, and the reason if none does."""
    if (record := discussion.record) is None:
        return [], "the pull request has no signed and unedited plan of its last commit"
    if not record.passed:
        return [], "the check of the pull request failed"
    if objections := list_effective_reviews(reviews, ReviewState.CHANGES_REQUESTED):
        return [], f"{objections[0].author} requested changes"

    if len(discussion.plans) > 1:  # nobody knows which of them a reviewer has read
        record = structs.replace(record, shown_since=None, earlier_heads=())
    posted_at = max(comment.created_at for _, comment in discussion.plans)

    reviewers = []
    objection = (
        "no other person with write access approved the pull request "
        "(people with commits in it don't count)"
    )
    for review in list_effective_reviews(reviews, ReviewState.APPROVED):
        if review.author not in eligible:
            continue
        if reason := explain_void_review(review, record, posted_at, cutoff):
            objection = reason
        else:
            reviewers.append(review.author)
    return reviewers, "" if reviewers else objection
