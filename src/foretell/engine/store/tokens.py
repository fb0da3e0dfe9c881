"""The storage interface for API tokens, which are looked up by their SHA-256 digest."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

from foretell.engine.store.inventory import Workspace
from foretell.model.plan import Plan, WorkspaceId
from foretell.model.roles import Role


@dataclass(frozen=True, slots=True)
class Token:
    """A bearer token. Only its SHA-256 is stored.

    Without a `workspace_id`, it's valid for all workspaces. Without `expires_at`, it's valid until
    it's revoked.
    """

    id: str
    name: str
    role: Role
    digest: str
    workspace_id: WorkspaceId | None
    created_at: datetime
    expires_at: datetime | None = None
    revoked_at: datetime | None = None


@dataclass(frozen=True, slots=True)
class UserIdentity:
    """A person who signed in at the identity provider.

    Attributes:
        id: A UUID that stays the same if the name changes.
        groups: Only those of the person's groups that have a role in Foretell.
    """

    id: str
    name: str
    groups: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RequestContext:
    """An HTTP request's token, and the workspace, deployment and plan that its URL names.

    A field is None if there is no such item. A person's session has an `identity` in place of a
    token, which is valid until `identity_expires_at`.
    """

    token: Token | None
    workspace: Workspace | None
    deployment_slug: str | None
    plan: Plan | None
    identity: UserIdentity | None = None
    identity_expires_at: datetime | None = None


class TokenTx(Protocol):
    """Database operations on tokens. Lookups also return expired and revoked ones."""

    async def insert_token(self, token: Token) -> None:
        """Insert a token. Raises Conflict if another token has the same digest."""

    async def find_token(self, digest: str) -> Token | None: ...

    async def get_request_context(
        self,
        digest: str,
        workspace: str,
        deployment: str = "",
        plan: str = "",
        *,
        is_session: bool = False,
    ) -> RequestContext:
        """Look up an HTTP request's credentials and the items in its URL, in one query.

        This checks neither expiry nor permissions.

        Args:
            digest: The SHA-256 of an API token or, if `is_session`, of a session cookie. A
                session's token is returned with the earlier of the two expiry times.
            workspace: An id or slug.
            deployment: An id or slug within that workspace, or "" if the URL has none.
            plan: The id of a plan of that deployment, or "". The plan may have expired.
        """

    async def list_tokens(self, workspace_id: WorkspaceId | None) -> Sequence[Token]:
        """Return the workspace's tokens, newest first. If `workspace_id` is None, all tokens."""

    async def revoke_token(self, token_id: str, at: datetime) -> bool:
        """Revoke a token. Returns False if it doesn't exist or is already revoked."""
