"""Find the directory that an agent's config refers to: a chart, an overlay or plain manifests.

An *agent* plans a deployment with one tool, such as Helm. Its config has a `path`, which
`CheckoutProvider.find` looks up in the first of these places that applies:

1. The repository in the config's `repoURL`.
2. The repository being planned (a `Checkout`).
3. The directories of this machine.

This is the one place that decides which paths of this machine an agent may read. On a server,
each local path from a config must pass `_resolve_allowed_path`, which allows only the directories
in `FORETELL_CHART_ROOTS`. The exception is the repository being planned, which Foretell has
chosen itself. Only that repository may be opened with `_unrestricted_checkouts`.

Finding a directory doesn't check the `path` inside a repository. `CheckoutTree.resolve` does.
"""

import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from foretell.errors import AgentRejected
from foretell.model.context import Checkout, DispatchContext, Side
from foretell.system.agent_settings import AgentSettings
from foretell.system.cache import CacheLimit
from foretell.system.git import Checkouts
from foretell.system.git.checkouts import FULL_SHA
from foretell.system.git.local import LocalRepository
from foretell.system.git.merge import merge_commits
from foretell.system.git.versions import asks_for_version, check_out_version, find_version_revision
from foretell.system.memory_cache import MemoryCache
from foretell.system.network import Network
from foretell.system.reads import Changes, compare_directories
from foretell.system.tree import (
    is_inside_any,
    list_submodules,
    safe_join,
    safe_join_tree,
)
from foretell.text.urls import Url, UrlOrPath, parse_url_or_path


@dataclass(frozen=True, slots=True)
class CheckoutTree:
    """A directory whose files never change, and the `path` in it that an agent's config refers to.

    Attributes:
        root: The top of the repository, or one of the directories that a server may read.
        path: Relative to `root`, and untrusted. Use `resolve` to open it.
        revision: The revision's name in messages, or "" for a plain directory.
        commit: The full commit id if the files come from a `repoURL`, otherwise "".
        merged_into: If set, the files are the result of merging `commit` into this commit.
    """

    root: Path
    path: str
    revision: str = ""
    commit: str = ""
    merged_into: str = ""

    @property
    def name(self) -> str:
        """Return a name for messages, such as `charts/web at v1.2`."""
        return f"{self.path} at {self.revision}" if self.revision else self.path

    def resolve(self) -> Path:
        """Return the real path, which may not exist.

        Raises AgentRejected if the path, or a symlink below it, points outside `root`.
        """
        path = safe_join(self.root, self.path)
        return safe_join_tree(self.root, self.path) if path.is_dir() else path


@dataclass(frozen=True, slots=True)
class AllowedLocations:
    """The directories and URLs that an agent may read, recursively. None allows all."""

    entries: Sequence[UrlOrPath] | None

    @classmethod
    def from_settings(cls, settings: AgentSettings, entries: Iterable[UrlOrPath]) -> Self:
        """Allow only `entries` on a server, and everything in a local plan."""
        return cls(None if settings.is_local else tuple(entries))

    def allows(self, location: UrlOrPath) -> bool:
        """Return whether `location` is one of the entries, or below one."""
        return self.entries is None or any(_is_within(location, entry) for entry in self.entries)

    def make_checkouts(self, settings: AgentSettings) -> Checkouts:
        """Return a checkout cache for the listed directories and hosts, public or not."""
        hosts = [entry.host for entry in self.entries or () if isinstance(entry, Url)]
        directories = [entry for entry in self.entries or () if isinstance(entry, Path)]
        return Checkouts(
            settings.cache_dir / "checkouts",
            roots=None if self.entries is None else directories,
            network=Network.from_settings(settings, *hosts),
            limit=CacheLimit.from_settings(settings),
        )


def is_planned_repository(location: UrlOrPath, checkout: Checkout | None) -> bool:
    """Return whether `location` is the repository being planned locally."""
    if checkout is None or not isinstance(location, Path):
        return False
    return location.resolve() == Path(checkout.repository).resolve()


class CheckoutProvider:
    """Checks out repositories, and reads directories of this machine where that is allowed."""

    def __init__(self, settings: AgentSettings) -> None:
        self.cache_limit = CacheLimit.from_settings(settings)
        self._cache_root = settings.cache_dir / "checkouts"
        self._allow_list = AllowedLocations.from_settings(settings, settings.chart_roots)
        self._search_roots = (Path("/"),) if settings.trusted else settings.chart_roots
        self._restricted_checkouts = self._allow_list.make_checkouts(settings)
        self._unrestricted_checkouts = AllowedLocations(None).make_checkouts(settings)
        # A `Checkout` never changes, so git runs once for all targets.
        self._git_results = MemoryCache()

    async def find(
        self,
        path: str,
        *,
        repo_url: str | None,
        revision: str | None,
        checkout: Checkout | None,
        plan_id: str = "",
    ) -> CheckoutTree:
        """Return the checkout or local directory that contains `path`.

        With `repo_url`, checks out that repository at `revision` (HEAD by default). Otherwise uses
        `checkout`, the repository being planned. Without either, looks for `path` on this machine.
        Calls with the same `plan_id` get the same commit for a remote branch, even if it moves.

        Raises AgentRejected if access isn't allowed, AgentUnavailable if the remote is down.
        """
        if repo_url is not None:
            revision = revision or "HEAD"
            checkouts, repository = self._open_repository(repo_url, checkout)
            sha = await checkouts.resolve(repository, revision, plan_id)
            root = await checkouts.check_out(repository, sha)
            return CheckoutTree(root, path, revision, commit=sha)

        if checkout is not None:
            root = await self.check_out(checkout)
            return CheckoutTree(root, path, checkout.revision[:12])

        if revision is not None:
            raise AgentRejected(
                f"revision {revision!r} needs a repository: set repoURL, or remove revision"
            )
        return await asyncio.to_thread(self._find_local, path)

    async def find_version(
        self, path: str, repo_url: str, revision: str, *, side: Side, context: DispatchContext
    ) -> CheckoutTree:
        """Like `find`, for the `repoURL` and the `revision` in the config of one side of a plan.

        If the revision is the version's tag, checks out the commit that the version means.
        """
        checkouts, repository = self._open_repository(repo_url, side.checkout)
        if asks_for_version(side.agent_config.get("revision"), revision, side):
            revision = await find_version_revision(checkouts, repository, side, context)

        sha = await checkouts.resolve(repository, revision, context.plan_id)
        files = await check_out_version(checkouts, repository, sha, side=side, context=context)
        return CheckoutTree(
            files.root, path, revision, commit=files.commit, merged_into=files.merged_into
        )

    async def resolve(self, url: str, revision: str) -> str:
        """Return the commit that `revision` names now. Raises as `find` does."""
        return await self._restricted_checkouts.resolve(self._parse_repository(url), revision)

    async def fetch(self, url: str, sha: str) -> Path:
        """Return a repository on this machine that has the commit. Raises as `find` does."""
        return await self._restricted_checkouts.fetch(self._parse_repository(url), sha)

    async def fetch_history(self, url: str, sha: str, depth: int) -> Path:
        """Like `fetch`, for the `depth` commits that end at this one."""
        return await self._restricted_checkouts.fetch_history(
            self._parse_repository(url), sha, depth
        )

    async def merge(self, checkout: Checkout) -> Checkout:
        """Merge a checkout into its target branch, if it has one. Raises MergeFailed."""
        if checkout.merges_into is None:
            return checkout

        merge_base, tip = checkout.merges_into
        merge = await merge_commits(
            self._cache_root,
            Path(checkout.repository),
            merge_base=merge_base,
            tip=tip,
            head=checkout.revision,
        )
        return Checkout(str(merge.repository), merge.sha, checkout.url)

    async def check_out(self, checkout: Checkout) -> Path:
        """Return a directory with the files of the repository being planned."""
        if not checkout.revision:  # a copy of the work tree, which never changes
            return Path(checkout.repository)
        sha = await self._resolve_checkout(checkout)
        return await self._unrestricted_checkouts.check_out(Path(checkout.repository), sha)

    async def compare(self, base: Checkout, head: Checkout) -> Changes:
        """Return the differences between two revisions of the repository being planned."""
        base_dir, head_dir = await asyncio.gather(self.check_out(base), self.check_out(head))

        async def find_changes() -> Changes:
            files = await self._list_changed_files(base, head, base_dir, head_dir)
            return Changes.from_files(base_dir, head_dir, files)

        return await self._git_results.get_or_create(repr((base, head)), find_changes)

    async def _list_changed_files(
        self, base: Checkout, head: Checkout, base_dir: Path, head_dir: Path
    ) -> set[str]:
        """Compare two checkouts. Each is a commit or, without a revision, a work tree's copy."""
        if base.revision and head.revision:
            base_sha = await self._resolve_checkout(base)
            head_sha = await self._resolve_checkout(head)
            repository = LocalRepository.at(Path(head.repository).absolute())
            return set(await repository.list_changes(base_sha, head_sha))

        # Git would compare the work tree as it is now, and not the copy that is planned. So compare
        # the directories. Submodules are empty there, and need a separate check.
        if base.revision or head.revision:
            commit = base if base.revision else head
            sha = await self._resolve_checkout(commit)
            files = await asyncio.to_thread(compare_directories, base_dir, head_dir)
            work_tree = LocalRepository.at(Path(commit.repository))
            files.update(await work_tree.list_changed_submodules(sha))
            return files

        # Without a commit to compare with, any submodule may have changed.
        files = await asyncio.to_thread(compare_directories, base_dir, head_dir)
        files.update(await asyncio.to_thread(list_submodules, head_dir, ""))
        return files

    async def _resolve_checkout(self, checkout: Checkout) -> str:
        if FULL_SHA.fullmatch(checkout.revision):
            return checkout.revision
        return await self._git_results.get_or_create(
            repr(checkout),
            lambda: self._unrestricted_checkouts.resolve(
                Path(checkout.repository), checkout.revision
            ),
        )

    def _open_repository(self, url: str, checkout: Checkout | None) -> tuple[Checkouts, UrlOrPath]:
        """Return a repository and its cache. A local path other than `checkout` must be allowed."""
        repository = parse_url_or_path(url)
        if not isinstance(repository, Path):
            return self._restricted_checkouts, repository
        if is_planned_repository(repository, checkout):
            return self._unrestricted_checkouts, repository

        if not repository.is_absolute():
            raise AgentRejected(
                f"repoURL {str(repository)!r} is a relative path: write a URL or an absolute path"
            )
        return self._restricted_checkouts, self._resolve_allowed_path(repository)

    def _parse_repository(self, url: str) -> UrlOrPath:
        """Parse a URL or a local path. Raises AgentRejected for a path that isn't allowed."""
        location = parse_url_or_path(url)
        return self._resolve_allowed_path(location) if isinstance(location, Path) else location

    def _find_local(self, path: str) -> CheckoutTree:
        """Find `path` in the allowed directories. A relative path is tried in each, in order."""
        location = Path(path)
        if location.is_absolute():
            candidates = [location]
        else:
            candidates = [root / path for root in self._search_roots]
        # If a relative path exists nowhere, it stays relative, and the next step rejects it.
        chosen = next((candidate for candidate in candidates if candidate.exists()), location)
        real_path = self._resolve_allowed_path(chosen)

        real_roots = (root.resolve() for root in self._search_roots)
        real_root = next(root for root in real_roots if real_path.is_relative_to(root))
        return CheckoutTree(real_root, str(real_path.relative_to(real_root)))

    def _resolve_allowed_path(self, path: Path) -> Path:
        """Return the real path. Raises AgentRejected unless `path` is absolute and allowed."""
        if path.is_absolute() and self._allow_list.allows(path):
            return path.resolve()
        raise AgentRejected(
            f"reading {path} is not allowed: a server reads only the directories that "
            "FORETELL_CHART_ROOTS names. List it there, or set repoURL to a git repository"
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
