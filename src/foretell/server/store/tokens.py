"""Store API tokens, and look up the credentials of an HTTP request.

Only a token's digest is stored. Lookups also return expired and revoked tokens, so the caller must
check both. The statements are in `sql/token.sql`.
"""

from collections.abc import Sequence
from datetime import datetime

from foretell.frozen import Frozen, asdict, replace
from foretell.inventory.identity import parse_uuid
from foretell.model.plan import Plan, WorkspaceId
from foretell.model.roles import Role
from foretell.server.store.codec import decode
from foretell.server.store.inventory import Workspace
from foretell.server.store.rows import decode_plan
from foretell.server.store.session import Row, Session


class Token(Frozen):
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


class UserIdentity(Frozen):
    """A person who signed in at the identity provider.

    Attributes:
        id: A UUID that stays the same if the name changes.
        groups: Only those of the person's groups that have a role in Foretell.
    """

    id: str
    name: str
    groups: tuple[str, ...]


class RequestContext(Frozen):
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


class Tokens(Session):
    """Database operations on tokens."""

    async def insert_token(self, token: Token) -> None:
        """Insert a token. Raises Conflict if another token has the same digest."""
        await self.execute("insert_token", asdict(token))

    async def find_token(self, digest: str) -> Token | None:
        row = await self.fetch_first("token", {"digest": digest})
        return _decode_token(row) if row else None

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
        params = {
            # Exactly one is set, so that a session cookie can't pass as an API token or vice versa.
            "digest": None if is_session else digest,
            "session": digest if is_session else None,
            # A workspace or deployment is given by slug or id. `parse_uuid` is None for a slug.
            "workspace": workspace,
            "workspace_id": parse_uuid(workspace),
            "deployment": deployment,
            "deployment_id": parse_uuid(deployment),
            "plan_id": parse_uuid(plan),
        }
        row = await self.fetch_first("request_context", params)
        assert row is not None, "the statement always returns one row"
        return _decode_request_context(row)

    async def list_tokens(self, workspace_id: WorkspaceId | None) -> Sequence[Token]:
        """Return the workspace's tokens, newest first. If `workspace_id` is None, all tokens."""
        rows = await self.fetch_rows("tokens", {"workspace_id": workspace_id})
        return [_decode_token(row) for row in rows]

    async def revoke_token(self, token_id: str, at: datetime) -> bool:
        """Revoke a token. Returns False if it doesn't exist or is already revoked."""
        return await self.returns_row("revoke_token", {"token_id": token_id, "at": at})


def _decode_request_context(row: Row) -> RequestContext:
    """Decode a row that joins a token, a workspace and a plan. A missing one has a NULL id."""
    token_row = _select_columns(row, "token")
    workspace_row = _select_columns(row, "workspace")
    return RequestContext(
        token=_decode_token(token_row) if token_row["id"] else None,
        workspace=Workspace(**workspace_row) if workspace_row["id"] else None,
        deployment_slug=row["deployment_slug"],
        plan=decode_plan(row) if row["id"] else None,  # the plan's columns have no prefix
        identity=decode(UserIdentity, row["identity"]) if row["identity"] else None,
        identity_expires_at=row["identity_expires_at"],
    )


def _select_columns(row: Row, prefix: str) -> Row:
    """Return the columns that are named `PREFIX.NAME`, without the prefix.

    >>> _select_columns({"token.id": 1, "workspace.id": 2, "id": 3}, "token")
    {'id': 1}
    """
    columns = {}
    for column, value in row.items():
        column_prefix, _, name = column.rpartition(".")
        if column_prefix == prefix:
            columns[name] = value
    return columns


def _decode_token(row: Row) -> Token:
    return replace(Token(**row), role=Role(row["role"]))
