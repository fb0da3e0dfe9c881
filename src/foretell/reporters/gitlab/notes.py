"""Read and write the comments of a merge request. Source: GitLab docs, "Notes API"."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass

from foretell.domain.errors import NotFound
from foretell.reporters.gitlab.client import Gitlab

_QUICK_ACTION = re.compile(r"^\r*/", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Notes:
    """Implements `Comments`. `path` is `projects/ID/merge_requests/IID/notes`."""

    gitlab: Gitlab
    path: str

    async def list_own(self) -> Mapping[int, str]:
        user = (await self.gitlab.send("GET", "user")).json()
        return {
            note["id"]: note["body"]
            async for note in self.gitlab.paginate(self.path, sort="asc")
            if note["author"]["id"] == user["id"]
        }

    async def create(self, body: str) -> int:
        response = await self.gitlab.send("POST", self.path, {"body": _escape_quick_actions(body)})
        return int(response.json()["id"])

    async def update(self, comment_id: int, body: str) -> None:
        path = f"{self.path}/{comment_id}"
        await self.gitlab.send("PUT", path, {"body": _escape_quick_actions(body)})

    async def delete(self, comment_id: int) -> None:
        with suppress(NotFound):
            await self.gitlab.send("DELETE", f"{self.path}/{comment_id}")


def _escape_quick_actions(body: str) -> str:
    """Put a zero-width space before lines such as `/merge`, which GitLab runs as commands."""
    return _QUICK_ACTION.sub("\u200b/", body)
