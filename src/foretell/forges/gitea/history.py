"""Read pull requests and permissions for approval decisions, where Gitea differs from GitHub.

Only administrators may query a user's permission on Gitea, and a job's token isn't one. So
permissions are inferred from data that the token can read. Without evidence, a user counts as
having no write access. See `forges/history.py` for the other rules.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress

from foretell.errors import Forbidden, InvalidRequest, NotFound
from foretell.forges.github.history import GithubHistory, read_login


class GiteaHistory(GithubHistory):
    """Implements `MergeHistory`."""

    async def can_write(self, login: str, number: int) -> bool:
        with suppress(Forbidden):
            return await super().can_write(login, number)

        if await self._is_personal_repository():
            # Here, the possible assignees are exactly the users with write access.
            assignees = await self.github.get(self.repository, "assignees")
            return any(user["login"] == login for user in assignees)

        # In an organization, readers can be assignees too. So rely on the flag `official`,
        # which Gitea sets on the reviews of users with write access.
        reviews = await self._read_reviews(number)
        return any(review["official"] and read_login(review) == login for review in reviews)

    async def _is_personal_repository(self) -> bool:
        """Return whether Gitea confirms that a user, not an organization, owns the repository."""
        try:
            await self.github.get(self.repository, "teams")
        except InvalidRequest:  # only an organization's repository has teams
            return True
        except Forbidden:  # unknown, so use the stricter rule for organizations
            return False
        return False

    async def is_admin(self, login: str) -> bool | None:
        try:
            return await super().is_admin(login)
        except Forbidden:  # the owner is an administrator, and anyone else is unknown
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

    def _make_recent_pulls_query(self, branch: str) -> Mapping[str, str]:
        return {"base_branch": branch, "sort": "recentupdate", "limit": "50"}
