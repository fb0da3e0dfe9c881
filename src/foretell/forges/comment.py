"""Write the one comment that a deployment has on a pull request."""

import hashlib
import hmac
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Protocol

from foretell.engine.store.reports import ReportLocation
from foretell.errors import Forbidden, InvalidRequest, NotFound
from foretell.report.markdown.comment import COMMENT_LIMIT
from foretell.report.markdown.escape import normalize_body

SHORT_COMMENT_LIMIT = COMMENT_LIMIT // 4
"""The length to use if the forge rejects a longer comment."""
_SIGNATURE_DIGITS = 32


def make_marker(location: ReportLocation, signing_key: bytes) -> str:
    """Return the hidden first line of the comment, which identifies the deployment.

    The marker is signed, because Foretell may share its account with others, such as the other jobs
    of a workflow. Their comments must not be mistaken for Foretell's.
    """
    subject = f"{location.scope_id} {location.owner}/{location.repo}#{location.pr_number}".lower()
    signature = hmac.new(signing_key, subject.encode(), hashlib.sha256).hexdigest()
    return f"<!-- foretell {location.scope_id} {signature[:_SIGNATURE_DIGITS]} -->"


class Comments(Protocol):
    """The comments of one pull request. All methods raise the errors of `errors.py`."""

    async def list_own_comments(self) -> Mapping[int, str]:
        """Return the id and text of each comment that Foretell's account wrote, oldest first."""

    async def is_edited(self, comment_id: int) -> bool:
        """Return whether a comment was edited or hidden, even if its text is now the same again."""

    async def create(self, body: str) -> int:
        """Add a comment and return its id."""

    async def update(self, comment_id: int, body: str) -> None:
        """Replace the text of a comment."""

    async def delete(self, comment_id: int) -> None:
        """Delete a comment if it exists."""


@dataclass(frozen=True, slots=True)
class CommentWriter:
    """Updates the comment that begins with `marker`, or creates it if `may_create` is true.

    A comment that `is_signed` counts only as long as nobody edits it, so it's replaced instead.
    """

    comments: Comments
    marker: str
    may_create: bool = True
    is_signed: bool = False

    async def write(self, comment_id: int | None, format_body: Callable[[int], str]) -> int | None:
        """Post `format_body(max_length)` as the comment, and return the comment's id.

        Idempotent: it searches for an existing comment before it creates one, because the
        response to an earlier attempt may have been lost.
        """
        try:
            return await self._update_or_create(comment_id, format_body(COMMENT_LIMIT))
        except InvalidRequest:  # the comment may be too long
            return await self._update_or_create(comment_id, format_body(SHORT_COMMENT_LIMIT))

    async def _update_or_create(self, comment_id: int | None, body: str) -> int | None:
        """Write the comment and return its id, or None if it's missing and may not be created."""
        if comment_id is not None and await self._update(comment_id, body):
            return comment_id
        bodies = await self._find_marked_comments()
        comment_id = next(iter(bodies), None)
        if comment_id is None or not await self._reuse(comment_id, bodies[comment_id], body):
            if not self.is_signed:
                return await self.comments.create(body) if self.may_create else None
            # A job that is canceled in between must not leave two plans for an author to pick from.
            for outdated in bodies:
                await self.comments.delete(outdated)
            return await self.comments.create(body)
        for other in bodies.keys() - {comment_id}:
            await self.comments.delete(other)
        return comment_id

    async def _reuse(self, comment_id: int, stored: str, body: str) -> bool:
        """Return whether an existing comment now has `body`."""
        is_current = stored in (body, normalize_body(body))
        if self.is_signed:  # a new comment notifies everybody, so keep one with the same text
            return is_current and not await self.comments.is_edited(comment_id)
        return is_current or await self._update(comment_id, body)

    async def _update(self, comment_id: int, body: str) -> bool:
        """Update a comment. Returns False if it was deleted or belongs to another account."""
        try:
            await self.comments.update(comment_id, body)
        except (NotFound, Forbidden):
            return False
        return True

    async def _find_marked_comments(self) -> dict[int, str]:
        """Return Foretell's comments whose first line is this deployment's marker, by id."""
        return {
            comment_id: body
            for comment_id, body in (await self.comments.list_own_comments()).items()
            if body.partition("\n")[0].strip() == self.marker
        }
