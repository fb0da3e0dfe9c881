"""Foretell's own tokens, and the roles of their callers.

A token is `ft_<id>_<secret>`. The id is that of the database row, so that a leaked token can be
revoked. Only a SHA-256 digest is stored: the secret has 256 random bits, so it needs no slow hash.
"""

import hashlib
import secrets
from datetime import datetime
from uuid import UUID, uuid5

from foretell.errors import Conflict, Forbidden, NotFound
from foretell.frozen import Frozen
from foretell.model.plan import WorkspaceId
from foretell.model.roles import Role
from foretell.server.store.inventory import Workspace
from foretell.server.store.postgres import Store
from foretell.server.store.tokens import Token
from foretell.system.clock import Clock
from foretell.system.ids import new_id

PREFIX = "ft_"
_SECRET_BYTES = 32
_FIRST_TOKEN_ID = str(uuid5(UUID("0c4b3f0e-5a3a-5d0d-8f5c-6a6d0c5b1f0a"), "first"))
"""A fixed id, so that only one token is created if two servers start at the same time."""
_ROLES = (Role.VIEWER, Role.PLANNER, Role.RECORDER, Role.ADMIN)
"""Each role includes those before it."""


class Caller(Frozen):
    """An authenticated caller of the API.

    If `workspace_id` is None, it can access all workspaces. If `is_pipeline`, the token was issued
    to a CI job, not to a person.
    """

    token_id: str
    name: str
    role: Role
    workspace_id: WorkspaceId | None
    is_pipeline: bool = False

    def can_see(self, workspace: Workspace) -> bool:
        """Return whether the caller has its role in the workspace."""
        return self.workspace_id in (None, workspace.id)


def includes_role(role: Role, required: Role) -> bool:
    """Return whether `role` has all permissions of `required`."""
    return _ROLES.index(role) >= _ROLES.index(required)


def check_role(caller: Caller, required: Role) -> None:
    """Raise Forbidden unless the caller has the role."""
    if not includes_role(caller.role, required):
        raise Forbidden(f"the role {required} is required, but the token's role is {caller.role}")


def require_workspace(caller: Caller, workspace: Workspace | None, ref: str) -> Workspace:
    """Return the workspace. Raises NotFound if it doesn't exist or the caller may not see it.

    `ref` is the requested slug or id, for the error message.
    """
    if workspace is None or not caller.can_see(workspace):
        raise NotFound(f"workspace {ref!r} not found, or not visible to this token")
    return workspace


class Grant(Frozen):
    """The permissions of a new token. The fields are those of `Token`."""

    name: str
    role: Role
    workspace_id: WorkspaceId | None
    expires_at: datetime | None = None


def hash_token(plaintext: str) -> str:
    """Return the SHA-256 of a token in hex."""
    return hashlib.sha256(plaintext.encode("utf-8", "surrogateescape")).hexdigest()


def make_token(grant: Grant, id: str, now: datetime) -> tuple[str, Token]:
    """Return the plaintext to show once, and the row to store."""
    plaintext = f"{PREFIX}{UUID(id).hex}_{secrets.token_urlsafe(_SECRET_BYTES)}"
    token = Token(
        id=id,
        name=grant.name,
        role=grant.role,
        digest=hash_token(plaintext),
        workspace_id=grant.workspace_id,
        created_at=now,
        expires_at=grant.expires_at,
    )
    return plaintext, token


async def create_token(store: Store, clock: Clock, grant: Grant) -> tuple[str, Token]:
    """Store a new token, and return it with its plaintext, which is never stored."""
    plaintext, token = make_token(grant, new_id(), clock.now())
    async with store.begin() as tx:
        await tx.insert_token(token)
    return plaintext, token


async def ensure_first_token(store: Store, clock: Clock) -> str | None:
    """Create the first admin token and return its plaintext, or None if any token exists."""
    async with store.begin() as tx:
        if await tx.list_tokens(None):
            return None
    plaintext, token = make_token(Grant("first", Role.ADMIN, None), _FIRST_TOKEN_ID, clock.now())
    try:
        async with store.begin() as tx:
            await tx.insert_token(token)
    except Conflict:
        return None
    return plaintext


def find_caller(token: Token | None, now: datetime) -> Caller | None:
    """Return the token's caller, or None if the token is unknown, revoked or expired."""
    if token is None or token.revoked_at is not None:
        return None
    if token.expires_at is not None and token.expires_at <= now:
        return None
    return Caller(token.id, token.name, token.role, token.workspace_id)
