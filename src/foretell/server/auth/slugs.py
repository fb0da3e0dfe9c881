"""Ensure that a setting never comes to mean another workspace.

Settings give roles, repositories and namespaces to a workspace by its slug. Suppose that
FORETELL_SIGN_IN_GRANTS names `shop`. If that workspace were renamed, and another one took the slug,
the first team would lose its own plans and read those of the second. So for a slug that a setting
names:

- No workspace can be renamed from or to it.
- A new workspace can take it, unless an existing one had it before. That rename may be older than
  the setting, or than this rule.

A setting that names a workspace by its UUID, or all of them with `*`, is unaffected by renames.
"""

from collections.abc import Collection, Mapping

from foretell.errors import Forbidden, InvalidRequest, Problem
from foretell.inventory.identity import parse_uuid
from foretell.server.store.inventory import Workspace
from foretell.server.store.postgres import Tx
from foretell.system.settings import Settings
from foretell.text.wording import join_with_and

type NamedSlugs = Mapping[str, Collection[str]]
"""The workspaces that each setting names, by the setting's environment variable."""


def list_named_slugs(settings: Settings) -> NamedSlugs:
    """Return the workspaces that the settings name. Add each new setting of that kind here."""
    return {
        "FORETELL_APPROVAL_NAMESPACES": set(settings.approval_namespaces),
        "FORETELL_GITHUB_REPOSITORIES": set(settings.github_repositories.values()),
        "FORETELL_OIDC_GRANTS": {grant.workspace for grant in settings.oidc_grants},
        "FORETELL_SIGN_IN_GRANTS": {grant.workspace for grant in settings.sign_in_grants},
    }


async def save_workspace(
    tx: Tx, named_slugs: NamedSlugs, *, old: Workspace | None, new: Workspace
) -> None:
    """Create or update a workspace. Call `tx.lock_workspace_slugs` before reading `old`.

    Raises:
        Forbidden: A setting would come to mean another workspace.
        InvalidRequest: The workspace is renamed to a UUID.
        Conflict: Another workspace has the slug.
    """
    if old is None:
        await _check_creation(tx, named_slugs, new.slug)
    elif old.slug != new.slug:
        _check_rename(named_slugs, old.slug, new.slug)
    await tx.put_workspace(new)


def _check_rename(named_slugs: NamedSlugs, old_slug: str, new_slug: str) -> None:
    reasons = [
        f"{slug!r} is named in {join_with_and(settings)}"
        for slug in (old_slug, new_slug)
        if (settings := _find_settings(named_slugs, slug))
    ]
    if reasons:
        raise Forbidden(
            f"can't rename the workspace {old_slug!r} to {new_slug!r}, because "
            f"{', and '.join(reasons)}. Ask a server admin to remove the slug from the server's "
            "settings until the workspace is renamed"
        )

    # In a setting or a URL, such a slug could be the id of another workspace.
    if parse_uuid(new_slug):
        message = "expected a slug that isn't a UUID"
        raise InvalidRequest(message, [Problem("body", "slug", message)])


async def _check_creation(tx: Tx, named_slugs: NamedSlugs, slug: str) -> None:
    settings = _find_settings(named_slugs, slug)
    if not settings:
        return

    if renamed := await tx.find_workspace_that_had_slug(slug):
        raise Forbidden(
            f"can't create the workspace {slug!r}, because that slug is named in "
            f"{join_with_and(settings)}, and the workspace {renamed.slug!r} had it before. Choose "
            "another slug, or remove it from the server's settings until the workspace is created"
        )


def _find_settings(named_slugs: NamedSlugs, slug: str) -> list[str]:
    """Return the settings that name the slug."""
    return [setting for setting, slugs in named_slugs.items() if slug in slugs]
