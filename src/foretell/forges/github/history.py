"""Read merged pull requests (REST docs, "Pull requests", "Pull request reviews", "Branches")."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final
from urllib.parse import quote

from foretell.errors import Forbidden, NotFound
from foretell.forges.github.auth import GithubRepository
from foretell.forges.github.client import Github
from foretell.forges.github.comment import is_written_by, was_edited
from foretell.forges.history import MAX_MERGED, BranchTip, PullRequestInfo
from foretell.model.pull_request_history import (
    CommentReaction,
    MergedPullRequest,
    PullRequestComment,
    PullRequestCommit,
    PullRequestReview,
    ReviewState,
    Vote,
)

_STATES: Final = {
    "APPROVED": ReviewState.APPROVED,
    "CHANGES_REQUESTED": ReviewState.CHANGES_REQUESTED,
    "REQUEST_CHANGES": ReviewState.CHANGES_REQUESTED,  # Gitea's name
    "DISMISSED": ReviewState.DISMISSED,
}
_ADMIN_PERMISSIONS: Final = ("admin", "owner")
"""Only Gitea has `owner`."""
_VOTES: Final = {"rocket": Vote.APPROVE, "-1": Vote.SKIP}


@dataclass(frozen=True)
class GithubHistory:
    """Implements `MergeHistory`."""

    github: Github
    repository: GithubRepository

    async def get_tip(self, branch: str) -> BranchTip:
        repository = await self.github.get(self.repository, "")
        branch = branch or repository["default_branch"]
        commit = (await self.github.get(self.repository, f"branches/{quote(branch)}"))["commit"]
        return BranchTip(repository["full_name"], branch, commit.get("sha") or commit["id"])

    async def list_merged(self, branch: str) -> Sequence[MergedPullRequest]:
        query = {"state": "closed", **self._make_query(branch)}
        merged: dict[int, MergedPullRequest] = {}
        # The list can't be limited to merged ones, and everybody can close their own.
        async for pull in self.github.paginate(self.repository, "pulls", query):
            if pull["merged_at"] and pull["base"]["ref"] == branch:
                number, head = pull["number"], pull["head"]["sha"]
                # API versions after 2022-11-28 don't have `merge_commit_sha`.
                commit = pull["merge_commit_sha"]
                merged[number] = MergedPullRequest(number, read_login(pull), head, commit)
            if len(merged) == MAX_MERGED:
                break
        return list(merged.values())

    async def list_comments(self, number: int) -> Sequence[PullRequestComment]:
        own = await self.github.get_author()
        return [
            PullRequestComment(
                comment["id"],
                read_login(comment),
                comment["body"] or "",
                datetime.fromisoformat(comment["created_at"]),
                was_edited(comment),
            )
            async for comment in self.github.paginate(self.repository, f"issues/{number}/comments")
            if is_written_by(comment, own)
        ]

    async def list_reactions(self, number: int, comment_id: int) -> Sequence[CommentReaction]:
        path = f"issues/comments/{comment_id}/reactions"
        return [
            CommentReaction(
                comment_id,
                read_login(reaction),
                _VOTES[reaction["content"]],
                datetime.fromisoformat(reaction["created_at"]),
            )
            async for reaction in self.github.paginate(self.repository, path)
            if reaction["content"] in _VOTES
        ]

    async def get_pull_request(self, number: int) -> PullRequestInfo:
        pull = await self.github.get(self.repository, f"pulls/{number}")
        return PullRequestInfo(read_login(pull), pull["base"]["ref"])

    async def list_commits(self, number: int) -> Sequence[PullRequestCommit]:
        # Gitea would compute the files of each commit. GitHub ignores these parameters.
        query = {"files": "false", "verification": "false"}
        commits = self.github.paginate(self.repository, f"pulls/{number}/commits", query)
        return [
            PullRequestCommit(
                sha=commit["sha"],
                parents=tuple(parent["sha"] for parent in commit["parents"]),
                author=(commit["author"] or {}).get("login"),
                committer=(commit["committer"] or {}).get("login"),
                authored_at=datetime.fromisoformat(commit["commit"]["author"]["date"]),
            )
            async for commit in commits
        ]

    async def list_reviews(self, number: int, head: str) -> Sequence[PullRequestReview]:
        return [
            PullRequestReview(
                read_login(review),
                ReviewState.DISMISSED if review.get("dismissed") else _STATES[review["state"]],
                review["commit_id"] or "",
                datetime.fromisoformat(review["submitted_at"]),
            )
            for review in await self._read_reviews(number)
            if review["state"] in _STATES
        ]

    async def can_write(self, login: str, number: int) -> bool:
        return await has_write_access(self.github, self.repository, login)

    async def is_admin(self, login: str) -> bool | None:
        return await _read_permission(self.github, self.repository, login) in _ADMIN_PERMISSIONS

    async def list_team_members(self, team: str) -> Collection[str]:
        organization, slug = self._split_team(team)
        members = self.github.paginate(
            self.repository, f"/orgs/{organization}/teams/{slug}/members"
        )
        try:
            return [member["login"] async for member in members]
        except (Forbidden, NotFound) as error:  # GitHub hides a team with 404
            raise Forbidden(
                'check the name, and use a token with the organization permission "Members: read" '
                "or the scope read:org, which a workflow's own token never has"
            ) from error

    async def add_receipt(self, commit: str, receipt: str) -> None:
        """Add a commit status. Unlike a check run, it can't be updated."""
        status = {"context": receipt, "state": "success"}
        await self.github.post(self.repository, f"statuses/{commit}", status)

    async def list_receipts(self, commit: str) -> Collection[str]:
        # On Gitea, a branch or tag named like the commit would hide `commits/SHA/statuses`, and
        # only an order by index is the same for each page. GitHub ignores `sort`.
        statuses = self.github.paginate(
            self.repository, f"statuses/{commit}", {"sort": "leastindex"}
        )
        return {status["context"] async for status in statuses}

    def _split_team(self, team: str) -> tuple[str, str]:
        """Return the organization, by default the repository's, and the team's own name."""
        organization, _, name = team.rpartition("/")
        return organization or self.repository.owner, name

    def _make_query(self, branch: str) -> Mapping[str, str]:
        return {"base": branch, "sort": "updated", "direction": "desc"}

    async def _read_reviews(self, number: int) -> list[Any]:
        path = f"pulls/{number}/reviews"
        return [review async for review in self.github.paginate(self.repository, path)]


async def has_write_access(github: Github, repository: GithubRepository, login: str) -> bool:
    """Return whether an account can push to the repository."""
    # GitHub reports `maintain` as write and `triage` as read.
    return await _read_permission(github, repository, login) in ("write", *_ADMIN_PERMISSIONS)


async def _read_permission(github: Github, repository: GithubRepository, login: str) -> str:
    try:
        collaborator = await github.get(repository, f"collaborators/{login}/permission")
    except NotFound:  # unknown user
        return "none"
    return str(collaborator["permission"])


def read_login(item: Any) -> str:
    """Return the author of an item such as a comment, or "" for a deleted account."""
    return str((item.get("user") or {}).get("login", ""))
