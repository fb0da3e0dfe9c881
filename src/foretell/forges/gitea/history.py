"""Read merged pull requests where Gitea's API differs from GitHub's."""

from collections.abc import Collection, Mapping

from foretell.errors import Forbidden, InvalidRequest, NotFound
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

    async def list_team_members(self, team: str) -> Collection[str]:
        try:
            path = f"/teams/{await self._find_team_id(team)}/members"
            return [member["login"] async for member in self.github.paginate(self.repository, path)]
        except (Forbidden, NotFound) as error:
            raise Forbidden(
                "check the name, and use a token with the scope read:organization, from an owner "
                "of the organization. A job's own token can't read teams"
            ) from error

    async def _find_team_id(self, team: str) -> int:
        organization, name = self._split_team(team)
        teams = self.github.paginate(self.repository, f"/orgs/{organization}/teams")
        ids = {entry["name"].lower(): entry["id"] async for entry in teams}
        if name not in ids:
            raise NotFound(f"{organization} has no team {name}")
        return int(ids[name])

    def _make_query(self, branch: str) -> Mapping[str, str]:
        return {"base_branch": branch, "sort": "recentupdate", "limit": "50"}
