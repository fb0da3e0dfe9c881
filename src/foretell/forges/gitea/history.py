"""Read merged pull requests where Gitea's API differs from GitHub's."""

from collections.abc import Mapping

from foretell.errors import Forbidden, InvalidRequest
from foretell.forges.github.history import GithubHistory, read_login


class GiteaHistory(GithubHistory):
    """Implements `MergeHistory`."""

    async def can_write(self, login: str, number: int) -> bool:
        try:
            return await super().can_write(login, number)
        except Forbidden:  # only administrators may ask, and a job's token isn't one
            pass
        try:
            await self.github.get(self.repository, "teams")
        except InvalidRequest:  # a person owns the repository, so exactly its writers are assignees
            assignees = await self.github.get(self.repository, "assignees")
            return any(user["login"] == login for user in assignees)
        except Forbidden:
            pass
        # In an organization, readers can be assignees too. Only a writer's review is official.
        reviews = await self._read_reviews(number)
        return any(review["official"] and read_login(review) == login for review in reviews)

    async def is_admin(self, login: str) -> bool | None:
        try:
            return await super().is_admin(login)
        except Forbidden:
            return True if login.lower() == self.repository.owner.lower() else None

    def _make_query(self, branch: str) -> Mapping[str, str]:
        return {"base_branch": branch, "sort": "recentupdate", "limit": "50"}
