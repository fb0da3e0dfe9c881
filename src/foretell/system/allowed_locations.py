"""Decide which directories and repository URLs an agent may read.

On a server, an agent's config is untrusted, so it may name only the locations that the server's
settings list.
"""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Self

from foretell.frozen import Frozen
from foretell.system.agent_settings import AgentSettings
from foretell.system.cache import CacheLimit
from foretell.system.git import Checkouts
from foretell.system.net.allowed_servers import Network
from foretell.system.tree import is_inside_any
from foretell.text.urls import Url, UrlOrPath


class AllowedLocations(Frozen):
    """The directories and URLs that an agent may read, recursively. None allows all."""

    entries: Sequence[UrlOrPath] | None

    @classmethod
    def from_settings(cls, settings: AgentSettings, entries: Iterable[UrlOrPath]) -> Self:
        """Allow only `entries` on a server, and everything in a local plan."""
        return cls(None if settings.is_local else tuple(entries))

    def allows(self, location: UrlOrPath) -> bool:
        """Return whether `location` is one of the entries, or below one."""
        return self.entries is None or any(_is_within(location, entry) for entry in self.entries)

    def make_checkouts(self, settings: AgentSettings, *, is_one_run: bool = False) -> Checkouts:
        """Return a checkout cache for the listed directories and hosts, public or not."""
        hosts = [entry.host for entry in self.entries or () if isinstance(entry, Url)]
        directories = [entry for entry in self.entries or () if isinstance(entry, Path)]
        return Checkouts(
            settings.cache_dir / "checkouts",
            roots=None if self.entries is None else directories,
            network=Network.from_settings(settings, *hosts),
            limit=CacheLimit.from_settings(settings),
            is_one_run=is_one_run,
        )


def _is_within(location: UrlOrPath, parent: UrlOrPath) -> bool:
    """Return whether `location` equals `parent` or is below it."""
    if isinstance(location, Path) and isinstance(parent, Path):
        return location.is_absolute() and is_inside_any(location, [parent])
    if isinstance(location, Url) and isinstance(parent, Url):
        return _is_url_within(location, parent)
    return False


def _is_url_within(url: Url, parent: Url) -> bool:
    """Return whether `url` equals `parent` or is below it, with the same server and credentials.

    >>> parent = Url("https", "git.example.com", "/acme")
    >>> paths = ["/acme", "/acme/web.git", "/acme-evil", "/acme/../evil", "/acme/%2e%2e/evil"]
    >>> [path for path in paths if _is_url_within(Url("https", "git.example.com", path), parent)]
    ['/acme', '/acme/web.git']
    """
    if ".." in url.path or "%" in url.path:
        return False
    if _get_origin_and_credentials(url) != _get_origin_and_credentials(parent):
        return False

    path = url.path.removesuffix("/").removesuffix(".git")
    parent_path = parent.path.removesuffix("/").removesuffix(".git")
    return path == parent_path or path.startswith(f"{parent_path}/")


def _get_origin_and_credentials(url: Url) -> tuple[str, ...]:
    return url.scheme, url.server, url.user, url.password
