"""Read and write the issues of a repository (REST docs, "Issues")."""

from collections.abc import Sequence
from typing import Any

from foretell.forges.github.auth import GithubRepository
from foretell.forges.github.client import Github
from foretell.forges.github.comment import is_written_by
from foretell.forges.issue import Issue
from foretell.frozen import Frozen


class GithubIssues(Frozen):
    """Implements `Issues` for GitHub, Gitea and Forgejo."""

    github: Github
    repository: GithubRepository

    async def list_own_issues(self) -> Sequence[Issue]:
        author = await self.github.get_author()
        # GitHub lists pull requests as issues too.
        return [
            _read_issue(issue)
            async for issue in self.github.paginate(self.repository, "issues", {"state": "open"})
            if is_written_by(issue, author) and not issue.get("pull_request")
        ]

    async def create(self, title: str, body: str) -> Issue:
        fields = {"title": title, "body": body}
        return _read_issue(await self.github.post(self.repository, "issues", fields))

    async def update(self, number: int, title: str, body: str) -> None:
        await self.github.patch(self.repository, f"issues/{number}", {"title": title, "body": body})

    async def close(self, number: int) -> None:
        await self.github.patch(self.repository, f"issues/{number}", {"state": "closed"})


def _read_issue(issue: Any) -> Issue:
    return Issue(issue["number"], issue.get("body") or "", issue["html_url"])
