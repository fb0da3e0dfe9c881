"""Read merged merge requests.

Source: GitLab docs, "Merge requests API", "Merge request approvals API", "Project members API",
"Emoji reactions API", "Commits API" and "GraphQL API resources".
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final
from urllib.parse import quote

from foretell.errors import Forbidden, NotFound
from foretell.forges.gitlab.client import Gitlab, Notes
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

_DEVELOPER: Final = 30
_MAINTAINER: Final = 40
_VOTES: Final = {"rocket": Vote.APPROVE, "thumbsdown": Vote.SKIP}
_COMMIT_AUTHORS: Final = """
query($id: MergeRequestID!, $after: String) {
  mergeRequest(id: $id) {
    commits(after: $after) {
      nodes { sha author { username } }
      pageInfo { hasNextPage endCursor }
    }
  }
}
"""


@dataclass(frozen=True, slots=True)
class GitlabHistory:
    """Implements `MergeHistory`. `path` is `projects/ID`."""

    gitlab: Gitlab
    path: str

    async def get_tip(self, branch: str) -> BranchTip:
        project = await self._get("")
        branch = branch or project["default_branch"]
        commit = (await self._get(f"/repository/branches/{quote(branch, safe='')}"))["commit"]
        return BranchTip(project["path_with_namespace"], branch, commit["id"])

    async def list_merged(self, branch: str) -> Sequence[MergedPullRequest]:
        query = {"target_branch": branch, "order_by": "updated_at", "per_page": str(MAX_MERGED)}
        return [
            MergedPullRequest(
                request["iid"],
                request["author"]["username"],
                request["sha"],
                # A fast-forward merge makes no commit.
                request["merge_commit_sha"] or request["squash_commit_sha"] or request["sha"],
            )
            for request in await self._get("/merge_requests", state="merged", **query)
        ]

    async def list_comments(self, number: int) -> Sequence[PullRequestComment]:
        own = (await self.gitlab.send("GET", "user")).json()
        notes = Notes(self.gitlab, f"{self.path}/merge_requests/{number}/notes")
        return [
            PullRequestComment(
                note["id"],
                note["author"]["username"],
                note["body"],
                datetime.fromisoformat(note["created_at"]),
                note["updated_at"] != note["created_at"] and await notes.is_edited(note["id"]),
            )
            for note in await self._list_notes(number)
            if not note["system"] and note["author"]["id"] == own["id"]
        ]

    async def list_reactions(self, number: int, comment_id: int) -> Sequence[CommentReaction]:
        path = f"{self.path}/merge_requests/{number}/notes/{comment_id}/award_emoji"
        return [
            CommentReaction(
                comment_id,
                emoji["user"]["username"],
                _VOTES[emoji["name"]],
                datetime.fromisoformat(emoji["created_at"]),
            )
            async for emoji in self.gitlab.paginate(path)
            if emoji["name"] in _VOTES
        ]

    async def get_pull_request(self, number: int) -> PullRequestInfo:
        request = await self._get(f"/merge_requests/{number}")
        return PullRequestInfo(request["author"]["username"], request["target_branch"])

    async def list_commits(self, number: int) -> Sequence[PullRequestCommit]:
        """Return the commits. GitLab links only their authors to accounts."""
        commits = []
        for sha, author in (await self._read_commit_authors(number)).items():
            commit = await self._get(f"/repository/commits/{sha}", stats="false")
            commits.append(
                PullRequestCommit(
                    sha=sha,
                    parents=tuple(commit["parent_ids"]),
                    author=author,
                    committer=None,
                    authored_at=datetime.fromisoformat(commit["authored_date"]),
                )
            )
        return commits

    async def list_reviews(self, number: int, head: str) -> Sequence[PullRequestReview]:
        """Return the reviews that stand.

        GitLab doesn't say which commit was approved, so each review names the head. An approval
        counts only if it's newer than the plan of that head anyway. Its time is in a system note.
        """
        path = f"/merge_requests/{number}"
        approvals = (await self._get(f"{path}/approvals"))["approved_by"]
        approvers = {approval["user"]["username"] for approval in approvals}
        events = [
            (note["author"]["username"], ReviewState.APPROVED, note["created_at"])
            for note in await self._list_notes(number)
            if note["system"] and note["body"] == "approved this merge request"
            if note["author"]["username"] in approvers
        ]
        events += [
            (reviewer["user"]["username"], ReviewState.CHANGES_REQUESTED, reviewer["created_at"])
            async for reviewer in self.gitlab.paginate(f"{self.path}{path}/reviewers")
            if reviewer["state"] == "requested_changes"
        ]
        return [
            PullRequestReview(author, state, head, datetime.fromisoformat(time))
            for author, state, time in events
        ]

    async def can_write(self, login: str, number: int) -> bool:
        return await self._read_access_level(login) >= _DEVELOPER

    async def is_admin(self, login: str) -> bool | None:
        return await self._read_access_level(login) >= _MAINTAINER

    async def list_team_members(self, team: str) -> Collection[str]:
        """Return the direct members. Inherited ones would include everyone in the parent group."""
        members = self.gitlab.paginate(f"groups/{quote(team, safe='')}/members")
        try:
            return [member["username"] async for member in members]
        except (Forbidden, NotFound) as error:
            raise Forbidden(
                "check the path, and use a token with the scope api and at least the Guest role "
                "in that group, such as a group access token"
            ) from error

    async def add_receipt(self, commit: str, receipt: str) -> None:
        """Comment on the commit. Maintainers can delete that, but GitLab has no better place.

        A status on a protected branch would need a token that may merge into it.
        """
        path = f"{self.path}/repository/commits/{commit}/comments"
        await self.gitlab.send("POST", path, {"note": receipt})

    async def list_receipts(self, commit: str) -> Collection[str]:
        path = f"{self.path}/repository/commits/{commit}/comments"
        return {comment["note"] async for comment in self.gitlab.paginate(path)}

    async def _read_commit_authors(self, number: int) -> dict[str, str | None]:
        """Return the user name for each commit. The REST API has only email addresses."""
        request = await self._get(f"/merge_requests/{number}")
        global_id = f"gid://gitlab/MergeRequest/{request['id']}"

        authors = {}
        cursor = None
        while True:
            data = await self.gitlab.query(_COMMIT_AUTHORS, id=global_id, after=cursor)
            page = data["mergeRequest"]["commits"]
            for commit in page["nodes"]:
                authors[commit["sha"]] = (commit["author"] or {}).get("username")
            if not page["pageInfo"]["hasNextPage"]:
                return authors
            cursor = page["pageInfo"]["endCursor"]

    async def _read_access_level(self, login: str) -> int:
        members = self.gitlab.paginate(f"{self.path}/members/all", query=login)
        levels = [member["access_level"] async for member in members if member["username"] == login]
        return int(max(levels, default=0))

    async def _get(self, path: str, **params: str) -> Any:
        return (await self.gitlab.send("GET", self.path + path, params=params)).json()

    async def _list_notes(self, number: int) -> list[Any]:
        path = f"{self.path}/merge_requests/{number}/notes"
        return [note async for note in self.gitlab.paginate(path, sort="asc")]
