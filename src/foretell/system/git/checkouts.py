"""Check out revisions of repositories into read-only directories in the cache.

`Checkouts.resolve` turns a revision into a commit id, and `Checkouts.check_out` turns the id into
a directory. A local repository is read in place. A remote one is fetched into a *mirror*, a bare
repository in the cache, without history if the git server allows that.

    mirrors/HASH.git      the mirror of a URL; HASH covers the URL and its credentials
    mirrors/HASH.lock     locked while a process uses that mirror
    trees/HASH/COMMIT     the files of a commit
    trees/worktree/NAME   a copy of a work tree, with its uncommitted changes

Submodules are checked out as empty directories, and Git LFS files as pointer files.

Repositories and revisions can come from a pull request, so this module ensures that:

- `resolve` and `check_out` reject a revision that git could take for an option. Methods that take
  commit ids expect results of `resolve`.
- Checking out a commit runs no filter or hook of the repository, its size is checked before any
  file is written, and other processes never see it half written (`_write_tree`).
- On a server, a local repository can't lead to git objects outside of the allowed directories
  (`_find_objects_dir`).
- Files fetched with one set of credentials aren't returned for another (`_make_directory_name`).

Symlinks are checked out as they are. Callers must check them with `foretell.system.tree`.
"""

import asyncio
import fcntl
import hashlib
import os
import re
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import IO, Final

from foretell.errors import AgentRejected
from foretell.system import tree
from foretell.system.cache import MIN_EVICTION_AGE, NO_CACHE_LIMIT, CacheLimit
from foretell.system.git.command import (
    MAX_FETCH_BYTES,
    REMOTE,
    Remote,
    list_candidate_refs,
    make_remote_error,
    make_repository_with_alternates,
    parse_refs,
    run_git,
)
from foretell.system.git.merge import merge_commits
from foretell.system.isolation.process import EMPTY_ENV, CompletedProcess
from foretell.system.isolation.scratch import make_staging_dir
from foretell.system.memory_cache import MemoryCache
from foretell.system.network import UNRESTRICTED, Network
from foretell.system.output import tail
from foretell.system.tree import is_inside_any, safe_join_tree
from foretell.text.urls import Url, UrlOrPath

# A small repository can expand to a huge checkout (a "git bomb"), so limit its bytes and files.
MAX_TREE_BYTES: Final = 1024**3
MAX_FILES: Final = 200_000
_MAX_DEPTH: Final = 200
"""Python 3.11 can't walk or delete about 1,000 nested directories."""

FULL_SHA: Final = re.compile(r"[0-9a-f]{40}(?:[0-9a-f]{24})?")
"""A complete SHA-1 or SHA-256 commit id."""
_REVISION: Final = re.compile(r"[\w.+=,#@][\w./+=,#@{}~^-]{0,254}")
"""A name, or an expression from gitrevisions(7) such as `main~1`. It can't start with `-`."""
_REF_NAME: Final = re.compile(r"\A(?!.*(?:\.\.|@\{|_HEAD$))[\w+][\w./+=,#@-]{0,254}")
"""A branch, a tag or a commit, but no expression."""

_MAX_PACK_FILES: Final = 3_000
_MAX_MIRROR_BYTES: Final = 2 * MAX_FETCH_BYTES
_MAX_CACHED_REF_BYTES: Final = 16 * 1024**2
_LOCK_POLL_SECONDS: Final = 0.05
_PRUNE_INTERVAL: Final = timedelta(hours=1)
_UNUSED_TTL: Final = timedelta(days=7)
_MAX_DIRECTORIES: Final = 500
_WORKTREE_COPIES: Final = "worktree"

_SUBMODULE_MODES: Final = b":160000 160000 "
"""How `git diff-index` starts an entry that is a submodule both before and after."""


class RevisionNotFound(AgentRejected):
    """A repository has no branch, tag or commit of that name."""


class Checkouts:
    """Resolves revisions, and checks out each commit of a repository once.

    Checkouts stay in the cache until they have been unused for a week, or until it's too full.

    Args:
        env: Variables for git, such as SSH_AUTH_SOCK, or HOME for known_hosts.
        roots: On a server, the directories that must contain the git objects of a local
            repository. Revisions then can't be expressions like `main~1`. None lifts both
            restrictions, while an empty list allows no local repository.
    """

    def __init__(
        self,
        cache_root: Path,
        *,
        env: Mapping[str, str] = EMPTY_ENV,
        roots: Sequence[Path] | None = None,
        network: Network = UNRESTRICTED,
        limit: CacheLimit = NO_CACHE_LIMIT,
    ) -> None:
        self._network = network
        self._cache_limit = limit
        self._revision_pattern = _choose_revision_pattern(on_server=roots is not None)
        self._allowed_roots = roots
        self._cache_root = cache_root
        self._mirrors_dir = cache_root / "mirrors"
        self._checkouts_dir = cache_root / "trees"
        self._env = env
        self._extractions: dict[tuple[UrlOrPath, str], asyncio.Task[Path]] = {}
        self._refs_by_plan = MemoryCache(max_bytes=_MAX_CACHED_REF_BYTES)
        self._next_prune_at = 0.0

    async def resolve(self, repository: UrlOrPath, revision: str, plan_id: str = "") -> str:
        """Return the full id of the commit that `revision` names now.

        `repository` is a URL, or a path in a local repository. Raises AgentRejected if the
        repository or revision doesn't exist, AgentUnavailable if the remote doesn't respond.

        Calls with the same `plan_id` share one list of a remote's references, so that `main` and
        `HEAD` are the same commit even if somebody pushes meanwhile.
        """
        if not self._revision_pattern.fullmatch(revision):
            raise AgentRejected(f"{revision!r} is not a revision: name a branch, a tag or a commit")

        if isinstance(repository, Path):
            sha = await self._resolve_local(repository, revision)
        else:
            sha = await self._resolve_remote(repository, revision, plan_id)

        if sha is None and revision == "HEAD":
            raise AgentRejected(f"{repository} has no commits yet: make one first")
        if sha is None:
            raise RevisionNotFound(f"revision {revision} not found in {repository}")
        return sha

    async def check_out(self, repository: UrlOrPath, sha: str) -> Path:
        """Return a read-only directory with the files of commit `sha`, a full id.

        Symlinks in the directory may point outside it, so open files only through `safe_join` or
        `safe_join_tree`. Raises AgentRejected if the commit is missing or too large.
        """
        if not FULL_SHA.fullmatch(sha):
            raise AgentRejected(f"{sha!r} is not a full commit id: resolve it first")

        directory = self._get_checkout_path(repository, sha)
        if not _mark_used_if_exists(directory):
            await self._extract_once(repository, sha, directory)
        return directory

    async def check_out_merge(
        self, repository: UrlOrPath, *, merge_base: str, tip: str, head: str
    ) -> Path:
        """Return a read-only directory with the result of merging `head` into `tip`.

        The commits are full ids. Raises MergeFailed for a conflict, and otherwise as `resolve`.
        """
        await self.fetch(repository, merge_base)
        await self.fetch(repository, tip)
        clone = await self.fetch(repository, head)
        merge = await merge_commits(
            self._cache_root, clone, merge_base=merge_base, tip=tip, head=head
        )

        directory = self._get_checkout_path(repository, merge.sha)
        if not _mark_used_if_exists(directory):
            await self._write_tree(merge.repository / "objects", repository, merge.sha, directory)
        return directory

    async def has_tag(self, repository: UrlOrPath, name: str, plan_id: str = "") -> bool:
        """Return whether the repository has a tag of this name. Raises as `resolve` does."""
        if not _REF_NAME.fullmatch(name):
            return False

        ref = f"refs/tags/{name}"
        if isinstance(repository, Url):
            return ref in await self._get_refs(repository, plan_id)

        try:
            await self.resolve(repository, ref)
        except RevisionNotFound:
            return False
        return True

    async def list_changes(self, repository: Path, base: str, head: str) -> list[str]:
        """Return the files, links and submodules that differ between two commits, by full id."""
        options = ("-r", "--name-only", "--no-renames", "--ignore-submodules=none", "-z")
        completed = await self._open(repository.absolute()).run("diff-tree", *options, base, head)
        if completed.returncode != 0:
            reason = tail(completed.stderr)
            raise AgentRejected(f"cannot compare commit {base} with {head}: {reason}")
        return [os.fsdecode(name) for name in completed.stdout.split(b"\0") if name]

    async def list_changed_submodules(self, work_tree: Path, sha: str) -> list[str]:
        """Return the submodules that point to another commit in the work tree than in `sha`."""
        options = ("--no-renames", "--ignore-submodules=dirty", "-z")
        completed = await self._open(work_tree).run("diff-index", *options, sha)
        if completed.returncode != 0:
            reason = tail(completed.stderr)
            raise AgentRejected(f"cannot compare commit {sha} with the work tree: {reason}")

        # Each entry is two fields: `:OLD_MODE NEW_MODE ...`, and then the path.
        fields = completed.stdout.split(b"\0")
        entries = zip(fields[::2], fields[1::2], strict=False)
        return [os.fsdecode(name) for modes, name in entries if modes.startswith(_SUBMODULE_MODES)]

    async def fetch(self, repository: UrlOrPath, sha: str) -> Path:
        """Return a repository on this machine that has the commit. Raises as `resolve` does."""
        await self.resolve(repository, sha)
        return repository if isinstance(repository, Path) else self._get_mirror_path(repository)

    async def fetch_history(self, repository: UrlOrPath, sha: str, depth: int) -> Path:
        """Like `fetch`, for the `depth` commits that end at this one."""
        clone = await self.fetch(repository, sha)
        if isinstance(repository, Url):
            async with self._lock_mirror(repository) as mirror:
                await mirror.fetch_commit(sha, depth)
        return clone

    async def is_on_branch_or_tag(self, repository: UrlOrPath, sha: str) -> bool:
        """Return whether a branch or tag contains the commit. False for commits from forks.

        Fetches a remote repository's whole history, unless a branch or tag points at the commit.
        """
        if isinstance(repository, Path):
            return await self._open(repository.absolute()).is_on_branch_or_tag(sha)

        async with self._lock_mirror(repository) as mirror:
            if sha in await mirror.list_branch_and_tag_commits():
                return True
            await mirror.fetch_all()
            return await mirror.git.is_on_branch_or_tag(sha)

    async def copy_worktree(self, repository: Path) -> Path:
        """Return a read-only copy of the work tree, without the files that git ignores.

        Unmodified files come from the commit. In the work tree, they may have other line endings,
        be decrypted by a filter, or be missing from a sparse checkout.
        """
        work_tree = await self._find_work_tree(repository)
        statuses = await self._read_statuses(work_tree)
        head = await self._open(work_tree).resolve_commit("HEAD")
        head_dir = await self.check_out(work_tree, head) if head else None
        await self._prune_if_due()

        copies_dir = self._checkouts_dir / _WORKTREE_COPIES
        with make_staging_dir(copies_dir) as staging_dir:
            content = staging_dir / "tree"
            content.mkdir()
            if head_dir:
                head_names = tree.list_entries(head_dir, "")
                unmodified = (name for name in head_names if name not in statuses)
                await asyncio.to_thread(tree.copy_entries, head_dir, unmodified, content)

            added_or_edited = (name for name, status in statuses.items() if "D" not in status)
            await asyncio.to_thread(tree.copy_entries, work_tree, added_or_edited, content)

            # Reuse the staging directory's unique name, without the dot that marks it unfinished.
            copy_dir = copies_dir / staging_dir.stem.lstrip(".")
            return await asyncio.to_thread(tree.publish_read_only, content, copy_dir)

    async def prune(self, older_than: timedelta, *, max_directories: int = _MAX_DIRECTORIES) -> int:
        """Delete checkouts and mirrors that were unused for `older_than`, and return how many.

        Two kinds of directories are deleted sooner, once they have been unused for
        `MIN_EVICTION_AGE`: copies from `copy_worktree`, and directories beyond the
        `max_directories` most recently used.
        """
        return await asyncio.to_thread(
            _prune, self._checkouts_dir, self._mirrors_dir, older_than, max_directories
        )

    async def _prune_if_due(self) -> None:
        if time.monotonic() >= self._next_prune_at:
            self._next_prune_at = time.monotonic() + _PRUNE_INTERVAL.total_seconds()
            with suppress(OSError):  # retried at the next interval
                await self.prune(_UNUSED_TTL)

    def _open(self, directory: Path) -> "_Git":
        return _Git(("-C", str(directory)), name=str(directory), env=self._env)

    def _get_checkout_path(self, repository: UrlOrPath, sha: str) -> Path:
        return self._checkouts_dir / _make_directory_name(repository) / sha

    async def _find_work_tree(self, path: Path) -> Path:
        """Return the top directory of the work tree that contains `path`."""
        completed = await self._open(path.absolute()).run("rev-parse", "--show-toplevel")
        if completed.returncode != 0:
            raise AgentRejected(f"{path} is not a git work tree: {tail(completed.stderr)}")
        return Path(os.fsdecode(completed.stdout.rstrip(b"\n")))

    async def _read_statuses(self, work_tree: Path) -> dict[str, str]:
        """Return the two letters of `git status` for each path that differs from the commit."""
        options = ("--untracked-files=all", "--no-renames", "--ignore-submodules=dirty", "-z")
        completed = await self._open(work_tree).run("status", *options)
        if completed.returncode != 0:
            raise AgentRejected(f"cannot read the work tree {work_tree}: {tail(completed.stderr)}")

        # Entries look like `?? new.yaml` or ` D deleted.yaml`. A name with a final slash is a
        # nested repository that isn't a submodule.
        entries = map(os.fsdecode, completed.stdout.split(b"\0")[:-1])
        return {entry[3:]: entry[:2] for entry in entries if not entry.endswith("/")}

    async def _resolve_local(self, repository: Path, revision: str) -> str | None:
        if self._allowed_roots is not None or not repository.is_dir():
            # Called only for its errors: the repository is missing, or isn't allowed.
            await self._find_objects_dir(repository)
        return await self._open(repository.absolute()).resolve_commit(revision)

    async def _resolve_remote(self, repository: Url, revision: str, plan_id: str) -> str | None:
        if FULL_SHA.fullmatch(revision):
            async with self._lock_mirror(repository) as mirror:
                return await mirror.fetch_commit_if_missing(revision)

        refs = await self._get_refs(repository, plan_id)
        for name in list_candidate_refs(revision):
            if name in refs:
                return refs[name]

        # An abbreviated id, or an expression such as `main~1`, needs the history.
        async with self._lock_mirror(repository) as mirror:
            await mirror.fetch_all()
            return await mirror.git.resolve_commit(revision)

    async def _get_refs(self, repository: Url, plan_id: str) -> dict[str, str]:
        """Return the commit of each reference. Calls with the same `plan_id` share one result."""
        if not plan_id:
            return await self._list_refs(repository)
        key = f"{plan_id} {_make_directory_name(repository)}"
        return await self._refs_by_plan.get_or_create(key, partial(self._list_refs, repository))

    async def _list_refs(self, repository: Url) -> dict[str, str]:
        async with self._lock_mirror(repository) as mirror:
            return await mirror.list_refs()

    def _get_mirror_path(self, repository: Url) -> Path:
        return self._mirrors_dir / f"{_make_directory_name(repository)}.git"

    @asynccontextmanager
    async def _lock_mirror(self, repository: Url) -> AsyncIterator["_Mirror"]:
        """Lock and yield the repository's bare clone in the cache, creating it if needed.

        Other workers wait for the lock, because concurrent git commands in one clone can fail.
        If the clone is too large, or a fetch in it was killed, it's replaced with an empty clone.
        """
        self._mirrors_dir.mkdir(parents=True, exist_ok=True)
        path = self._get_mirror_path(repository)
        with open(path.with_suffix(".lock"), "w") as lock:
            await _acquire_lock(lock)
            if _must_recreate_mirror(path):
                await asyncio.to_thread(tree.remove_read_only, path)
            if not (path / "HEAD").exists():
                await run_git("init", "--quiet", "--bare", "--template=", str(path), env=self._env)

            os.utime(path)  # marks it as recently used
            yield _Mirror(
                path, Remote(repository, self._network), env=self._env, limit=self._cache_limit
            )

    async def _extract_once(self, repository: UrlOrPath, sha: str, directory: Path) -> None:
        """Check out a commit once for all concurrent callers, even if some are canceled."""
        key = (repository, sha)
        task = self._extractions.get(key)
        if task is None:
            task = asyncio.create_task(self._extract(repository, sha, directory))
            task.add_done_callback(partial(self._finish_extraction, key))
            self._extractions[key] = task
        await asyncio.shield(task)

    def _finish_extraction(self, key: tuple[UrlOrPath, str], task: asyncio.Task[Path]) -> None:
        del self._extractions[key]
        if not task.cancelled():
            task.exception()  # otherwise asyncio logs an unretrieved exception

    async def _extract(self, repository: UrlOrPath, sha: str, directory: Path) -> Path:
        """Write a commit's files to `directory`. Fetch the commit first if the mirror lacks it."""
        if isinstance(repository, Path):
            objects_dir = await self._find_objects_dir(repository)
            return await self._write_tree(objects_dir, repository, sha, directory)

        async with self._lock_mirror(repository) as mirror:
            await mirror.fetch_commit_if_missing(sha)
            return await self._write_tree(mirror.path / "objects", repository, sha, directory)

    async def _find_objects_dir(self, repository: Path) -> Path:
        """Return the git object directory of a local repository.

        On a server, raises AgentRejected if the directory borrows objects from another repository
        (git's "alternates"), or if the directory or a symlink in it is outside the allowed roots. A
        crafted repository could otherwise read another repository's objects.
        """
        completed = await self._open(repository.absolute()).run(
            "rev-parse", "--git-path", "objects"
        )
        if completed.returncode != 0:
            raise AgentRejected(f"{repository} is not a git repository")
        objects_dir = Path(repository, os.fsdecode(completed.stdout.rstrip(b"\n")))

        if self._allowed_roots is not None:
            if (objects_dir / "info" / "alternates").exists():
                raise AgentRejected(
                    f"{repository} uses the objects of another repository: make a complete clone"
                )
            await asyncio.to_thread(_check_within_roots, objects_dir, self._allowed_roots)
        return objects_dir

    async def _write_tree(
        self, objects_dir: Path, repository: UrlOrPath, sha: str, directory: Path
    ) -> Path:
        """Check out `sha` into `directory`, using a temporary repository that shares `objects_dir`.

        A checkout in the original repository would be unsafe: its config and attributes could make
        git run arbitrary programs. `repository` is used only in messages.
        """
        await self._prune_if_due()
        await self._cache_limit.evict_if_full()

        with make_staging_dir(directory.parent) as staging_dir:
            git_dir = staging_dir / "git"
            content = staging_dir / "tree"
            make_repository_with_alternates(git_dir, objects_dir, sha)
            content.mkdir()

            listing = await run_git(
                f"--git-dir={git_dir}", "ls-tree", "-r", "-l", "-z", sha, env=self._env
            )
            if listing.returncode != 0:
                raise AgentRejected(f"revision {sha} not found in {repository}")
            commit_name = f"commit {sha} of {repository}"
            _check_tree_listing(listing.stdout, commit_name)

            location = (f"--git-dir={git_dir}", f"--work-tree={content}")
            for command in (("read-tree", sha), ("checkout-index", "--all", "--quiet")):
                completed = await run_git(*location, *command, env=self._env)
                if completed.returncode != 0:
                    raise AgentRejected(f"cannot check out {commit_name}: {tail(completed.stderr)}")

            return await asyncio.to_thread(tree.publish_read_only, content, directory)


class _Git:
    """Runs git without network access in one repository on this machine.

    Args:
        location: The options that select the repository: `-C PATH` or `--git-dir=PATH`.
        name: The repository's name in messages.
    """

    def __init__(self, location: Sequence[str], *, name: str, env: Mapping[str, str]) -> None:
        self._location = location
        self._name = name
        self._env = env

    async def run(self, *arguments: str) -> CompletedProcess:
        return await run_git(*self._location, *arguments, env=self._env)

    async def resolve_commit(self, revision: str) -> str | None:
        """Return the full commit id, or None if the repository doesn't have the revision."""
        completed = await self.run("rev-parse", "--verify", f"{revision}^{{commit}}")
        if b"not a git repository" in completed.stderr:
            raise AgentRejected(f"{self._name} is not a git repository")
        return completed.stdout.decode().strip() if completed.returncode == 0 else None

    async def is_on_branch_or_tag(self, sha: str) -> bool:
        options = ("--contains", sha, "--count=1", "refs/heads", "refs/tags")
        completed = await self.run("for-each-ref", *options)
        return bool(completed.stdout)


class _Mirror:
    """The bare clone of a remote repository. Use it only inside `Checkouts._lock_mirror`."""

    def __init__(
        self, path: Path, remote: Remote, *, env: Mapping[str, str], limit: CacheLimit
    ) -> None:
        self.path = path
        self.git = _Git((f"--git-dir={path}",), name="the cached clone", env=env)
        self._remote = remote
        self._env = env
        self._cache_limit = limit

    async def list_refs(self) -> dict[str, str]:
        """Return the commit of each reference on the remote."""
        completed = await self._run_with_remote("ls-remote", REMOTE)
        if completed.returncode != 0:
            raise make_remote_error(self._remote.url, completed)
        return parse_refs(completed.stdout)

    async def list_branch_and_tag_commits(self) -> list[str]:
        """Return the commits that the remote's branches and tags point at. Empty if git fails."""
        completed = await self._run_with_remote("ls-remote", "--heads", "--tags", REMOTE)
        return list(parse_refs(completed.stdout).values())

    async def fetch_commit_if_missing(self, sha: str) -> str | None:
        """Return the commit's id, or None if neither the mirror nor the remote has it."""
        return await self.git.resolve_commit(sha) or await self.fetch_commit(sha, depth=1)

    async def fetch_commit(self, sha: str, depth: int) -> str | None:
        """Fetch `depth` commits up to this one, or everything if the server doesn't allow that.

        Returns the commit's id, or None if it's still missing.
        """
        completed = await self._fetch("--no-tags", f"--depth={depth}", REMOTE, sha)
        if completed.returncode != 0:
            await self.fetch_all()
        return await self.git.resolve_commit(sha)

    async def fetch_all(self) -> None:
        """Fetch all branches and tags with their whole history."""
        refs = ("+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*")
        options = ("--unshallow",) if (self.path / "shallow").exists() else ()
        completed = await self._fetch("--prune", *options, REMOTE, *refs)
        if completed.returncode != 0:
            raise make_remote_error(self._remote.url, completed)

    async def _fetch(self, *arguments: str) -> CompletedProcess:
        await self._cache_limit.evict_if_full()
        return await self._run_with_remote("fetch", "--quiet", *arguments)

    async def _run_with_remote(self, *arguments: str) -> CompletedProcess:
        """Run git with network access. If a fetch is too large, delete the mirror and raise."""
        completed = await run_git(
            f"--git-dir={self.path}", *arguments, remote=self._remote, env=self._env
        )
        if completed.returncode != 0 and b"File too large" in completed.stderr:
            await asyncio.to_thread(tree.remove_read_only, self.path)
            raise AgentRejected(
                f"{self._remote.url} is too large: a fetch is limited to {MAX_FETCH_BYTES:,} "
                "bytes. Move large files to Git LFS or to another repository"
            )
        return completed


def _choose_revision_pattern(*, on_server: bool) -> re.Pattern[str]:
    """Return the pattern that a revision must match before it's passed to git.

    >>> revisions = ["release/1.2", "main~1", "main@{1}", "a..b", "FETCH_HEAD", "-h", "a b", ":/x"]
    >>> list(filter(_choose_revision_pattern(on_server=False).fullmatch, revisions))
    ['release/1.2', 'main~1', 'main@{1}', 'a..b', 'FETCH_HEAD']
    >>> list(filter(_choose_revision_pattern(on_server=True).fullmatch, revisions))
    ['release/1.2']
    """
    return _REF_NAME if on_server else _REVISION


def _check_tree_listing(listing: bytes, commit_name: str) -> None:
    """Raise AgentRejected if a commit is too deep, incomplete or too large to check out.

    `listing` is the output of `git ls-tree -r -l -z`, with entries `MODE TYPE ID SIZE<TAB>PATH`.
    SIZE is `-` for a submodule, and `BAD` for a file whose content the clone lacks.
    """
    entries = listing.split(b"\0")
    if any(entry.count(b"/") > _MAX_DEPTH for entry in entries):
        raise AgentRejected(f"{commit_name} nests directories deeper than {_MAX_DEPTH} levels")

    sizes = [entry.split(maxsplit=4)[3] for entry in entries if entry]
    if b"BAD" in sizes:
        path = entries[sizes.index(b"BAD")].partition(b"\t")[2].decode(errors="replace")
        raise AgentRejected(
            f"cannot check out {commit_name}: the clone lacks the content of {path}. "
            "Clone it again, without `--filter`"
        )

    total_bytes = sum(int(size) for size in sizes if size != b"-")
    if len(sizes) > MAX_FILES or total_bytes > MAX_TREE_BYTES:
        raise AgentRejected(
            f"{commit_name} is too large: it has {len(sizes):,} files with {total_bytes:,} bytes, "
            f"and the limit is {MAX_FILES:,} files with {MAX_TREE_BYTES:,} bytes"
        )


def _mark_used_if_exists(directory: Path) -> bool:
    """Return whether a checkout exists. If so, update its time, which protects it from pruning."""
    try:
        os.utime(directory)
    except FileNotFoundError:
        return False
    return True


def _must_recreate_mirror(mirror: Path) -> bool:
    """Return whether a mirror has grown too large, or has leftovers of a killed fetch."""
    packs = list(mirror.glob("objects/pack/*"))
    return (
        any(mirror.glob("*.lock"))
        or any(pack.name.startswith("tmp_") for pack in packs)
        or len(packs) > _MAX_PACK_FILES
        or sum(pack.stat().st_size for pack in packs) > _MAX_MIRROR_BYTES
    )


def _check_within_roots(directory: Path, roots: Sequence[Path]) -> None:
    """Raise AgentRejected if the directory, or a link in it, is outside all allowed `roots`."""
    for root in roots:
        if is_inside_any(directory, [root]):
            safe_join_tree(root, os.path.relpath(directory.resolve(), root.resolve()))
            return
    raise AgentRejected(f"{directory} is not in a directory that the server may read")


def _make_directory_name(repository: UrlOrPath) -> str:
    """Return a directory name for a repository.

    The name depends on the credentials, so a caller never gets files fetched with someone else's.
    """
    if isinstance(repository, Path):
        parts = [str(repository.resolve())]
    else:
        parts = [str(repository), repository.user, repository.password]
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:32]


async def _acquire_lock(file: IO[str]) -> None:
    """Wait for an exclusive lock on the file, by polling.

    Blocking calls could occupy the whole thread pool, which the lock's holder needs to finish.
    """
    while True:
        try:
            return fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            await asyncio.sleep(_LOCK_POLL_SECONDS)


def _prune(
    checkouts_dir: Path, mirrors_dir: Path, older_than: timedelta, max_directories: int
) -> int:
    """Delete old checkouts and mirrors, and return how many."""
    directories = [*checkouts_dir.glob("*/*"), *mirrors_dir.glob("*.git")]
    now = time.time()
    newest_first = sorted(
        (timedelta(seconds=now - path.stat().st_mtime), path) for path in directories
    )

    deleted = 0
    for index, (age, directory) in enumerate(newest_first):
        # A copy of a work tree is never reused.
        is_evictable = index >= max_directories or directory.parent.name == _WORKTREE_COPIES
        if age > older_than or (is_evictable and age > MIN_EVICTION_AGE):
            tree.remove_read_only(directory)
            deleted += 1
    return deleted
