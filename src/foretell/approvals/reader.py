"""Read one merged pull request: its place in the branch's history, and its approvals.

The *base* of a pull request is the branch's tip just before the merge. Whatever differs between the
base and the merged commit is that pull request's change. Not every forge reports the base, or the
merge method, so both are inferred. With the commits `a` and `b`:

    merge commit    base ─ merge      the first parent
    squash          base ─ squash     the parent
    rebase          base ─ a' ─ b'    the parent of the first copy. Copies keep their author dates
    fast-forward    base ─ a ─ b      the newest ancestor that isn't the pull request's own
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from pathlib import Path

from foretell.approvals.contributors import find_contributors
from foretell.approvals.decisions import (
    Approvals,
    Requirements,
    Restriction,
    UnapprovedChanges,
    Votes,
    read_approvals,
    select_people,
)
from foretell.approvals.discussion import Discussion
from foretell.approvals.protection import Protection
from foretell.approvals.records import PlanRecord
from foretell.approvals.stacks import MergedRepository, MergedTarget
from foretell.errors import Forbidden, InvalidRequest
from foretell.forges.history import MergeHistory
from foretell.forges.pipeline import retry_request
from foretell.model.inputs.approvers import ApproverRule, TeamMembers
from foretell.model.pull_request_history import (
    CommentReaction,
    MergedPullRequest,
    PullRequestCommit,
)
from foretell.planning.approvers import check_environments
from foretell.system.git.changes import list_ancestors, read_author_time, read_parents
from foretell.text.wording import join_names


@dataclass(frozen=True)
class MergeReader:
    """Reads the `pulls` that were merged up to the commit `tip`. Raises ForetellError.

    Attributes:
        pulls: The last merged comes first.
    """

    history: MergeHistory
    repository: MergedRepository
    tip: str
    pulls: Sequence[MergedPullRequest]
    log: Callable[[str], None]
    _commits: dict[int, Sequence[PullRequestCommit]] = field(default_factory=dict)
    _protections: dict[str, Protection] = field(default_factory=dict)

    async def find_base(self, pull: MergedPullRequest) -> str:
        """Return the branch's tip just before a pull request's merge."""
        return await infer_base(
            pull, await self._list_commits(pull), self.pulls, self.repository.root
        )

    async def read_approvals(
        self,
        discussion: Discussion,
        targets: Mapping[str, MergedTarget],
        unapproved: Mapping[str, UnapprovedChanges],
        cutoff: datetime,
    ) -> Approvals:
        """Return the decisions that count for the targets. Those before `cutoff` have expired."""
        unreviewable = {}
        for name, target in targets.items():
            if reason := _explain_unreviewable(
                name, target, discussion.head_record, unapproved[name]
            ):
                unreviewable[name] = Restriction(reason, unapproved[name].barred)

        pull = discussion.pull
        commits = await self._list_commits(pull)
        before = await list_commits_before_merge(pull, commits, self.pulls, self.repository.root)
        return read_approvals(
            discussion,
            await self._read_votes(discussion),
            await self._read_requirements(targets, before),
            contributors=await find_contributors(commits, self.repository.root),
            cutoff=cutoff,
            unreviewable=unreviewable,
        )

    async def _list_commits(self, pull: MergedPullRequest) -> Sequence[PullRequestCommit]:
        if pull.number not in self._commits:
            request = partial(self.history.list_commits, pull.number)
            self._commits[pull.number] = await retry_request(request)
        return self._commits[pull.number]

    async def _read_votes(self, discussion: Discussion) -> Votes:
        pull = discussion.pull
        reviews = await retry_request(partial(self.history.list_reviews, pull.number, pull.head))
        reactions: list[CommentReaction] = []
        for comment_id in sorted({*discussion.posted_plans, *discussion.cancelable_comments}):
            request = partial(self.history.list_reactions, pull.number, comment_id)
            reactions += await retry_request(request)

        people = select_people([*reviews, *reactions], discussion.comments)
        writers = [
            login
            for login in sorted(people)
            if await retry_request(partial(self.history.can_write, login, pull.number))
        ]
        return Votes(reviews, reactions, writers)

    async def _read_requirements(
        self, targets: Mapping[str, MergedTarget], before_merge: Sequence[str]
    ) -> Requirements:
        """Combine the approver rules at the tip with those of the commits before a merge.

        A pull request could weaken the inventory's `approvers` along with the change that they
        guard, so an apply must satisfy both.

        Raises:
            InvalidRequest: A rule at the tip matches no stack.
        """
        at_tip = await self._read_protection(self.tip)
        check_environments(at_tip.rules, {stack.environment for stack in at_tip.stacks.values()})

        earlier = [await self._read_earlier_protection(commit) for commit in before_merge]

        rules: dict[str, set[ApproverRule]] = {name: set() for name in targets}
        for name, target in targets.items():
            for protection in (at_tip, *earlier):
                rules[name].update(protection.select_rules(name, target.identity))

        all_rules = set[ApproverRule]().union(*rules.values())
        return Requirements(rules, await self._read_teams(all_rules))

    async def _read_earlier_protection(self, commit: str) -> Protection:
        """Return a commit's protection. If only its stacks are unreadable, its rules still count.

        An invalid inventory is only a warning here, because the pull request may be its repair.
        """
        rules: Sequence[ApproverRule] = ()
        try:
            rules = await self.repository.read_approvers(commit)
            return await self._read_protection(commit)
        except InvalidRequest as error:
            self.log(f"warning: the inventory before the merge is invalid: {error.message}")
            return Protection(rules)

    async def _read_protection(self, commit: str) -> Protection:
        if commit not in self._protections:
            rules = await self.repository.read_approvers(commit)
            stacks = {}
            if rules:
                # Comparing a commit with itself lists its stacks.
                compared = await self.repository.compare(commit, commit)
                stacks = {name: target.identity for name, target in compared.targets.items()}
            self._protections[commit] = Protection(rules, stacks)
        return self._protections[commit]

    async def _read_teams(self, rules: Iterable[ApproverRule]) -> TeamMembers:
        """Return the members of the rules' teams. A team that the token can't read has none."""
        members = {}
        errors = {}
        for team in sorted({team for rule in rules for team in rule.teams}):
            try:
                users = await retry_request(partial(self.history.list_team_members, team))
            except Forbidden as error:
                errors[team] = error.message
            else:
                members[team] = {user.lower() for user in users}
        return TeamMembers(members, errors)


def _explain_unreviewable(
    name: str, target: MergedTarget, record: PlanRecord | None, unapproved: UnapprovedChanges
) -> str | None:
    """Return why a review isn't enough for a stack, or None if it is."""
    if target.destroys:
        return "it was removed with a request in `destroy`, so this plan destroys it"

    deletes = record is not None and name in record.deleting
    has_twin = target.twins is not None and (target.twins.is_certain or deletes)
    if has_twin or (record and name in record.shared_states):
        cause = "its state may be another stack's"
    elif numbers := [str(number) for number in unapproved.pulls]:
        pulls = "pull requests" if numbers[1:] else "pull request"
        cause = f"it has unapproved changes from {pulls} {join_names(numbers)}"
    elif record and name in record.unproven_deletions:
        cause = "the pull request may not be the reason for a deletion"
    else:
        return None
    return f"a review isn't enough, because {cause}"


async def infer_base(
    pull: MergedPullRequest,
    commits: Sequence[PullRequestCommit],
    all_pulls: Sequence[MergedPullRequest],
    clone: Path,
) -> str:
    """Return the likeliest commit of `list_commits_before_merge`, or else the merged commit."""
    candidates = await list_commits_before_merge(pull, commits, all_pulls, clone)
    if any(commit.sha == pull.commit for commit in commits):  # a fast-forward
        ancestors = await list_ancestors(clone, pull.commit, len(commits) + 1)
        return next((sha for sha in ancestors if sha in candidates), pull.commit)

    author_dates = {commit.authored_at for commit in commits}

    async def is_copy(sha: str) -> bool:
        return await read_author_time(clone, sha) in author_dates

    base = pull.commit
    for parent in candidates:
        is_rebased = await is_copy(base) and await is_copy(parent)
        base = parent
        if not is_rebased:
            break
    return base


async def list_commits_before_merge(
    pull: MergedPullRequest,
    commits: Sequence[PullRequestCommit],
    all_pulls: Sequence[MergedPullRequest],
    clone: Path,
) -> list[str]:
    """Return the commits that may have been the branch's tip just before a pull request's merge.

    Approver rules come from all of them, because an author chooses the dates on which `infer_base`
    relies. After a rebase, the merged commit's parent may already have weakened the rules.
    """
    own_shas = {commit.sha for commit in commits}
    if pull.commit in own_shas:  # a fast-forward
        return sorted({parent for commit in commits for parent in commit.parents} - own_shas)

    # A rebase looks like a squash, so go back by as many commits as it could have added.
    earlier_merges = {other.commit for other in all_pulls}
    candidates = []
    sha = pull.commit
    while parents := await read_parents(clone, sha):
        sha = parents[0]
        candidates.append(sha)
        was_merge_commit = len(parents) > 1
        if was_merge_commit or sha in earlier_merges or len(candidates) >= len(commits):
            break
    return candidates
