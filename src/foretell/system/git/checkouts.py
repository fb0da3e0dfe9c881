"""Check out revisions of repositories into read-only directories in the cache.

A local repository is read in place. A remote one is fetched into a *mirror*, a bare repository in
the cache. If the git server allows it, only the requested commits are fetched, without their
history. Submodules are not checked out, and Git LFS files are checked out as pointer files.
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
_MAX_PACK_FILES: Final = 3_000
_MAX_CACHED_REF_BYTES: Final = 16 * 1024**2
FULL_SHA: Final = re.compile(r"[0-9a-f]{40}(?:[0-9a-f]{24})?")
_REVISION: Final = re.compile(r"[\w.+=,#@][\w./+=,#@{}~^-]{0,254}")
_REF_NAME: Final = re.compile(r"\A(?!.*(?:\.\.|@\{|_HEAD$))[\w+][\w./+=,#@-]{0,254}")
"""A branch, a tag or a commit, but no expression from gitrevisions(7), such as `main~1`."""
_PRUNE_INTERVAL: Final = timedelta(hours=1)
_UNUSED_TTL: Final = timedelta(days=7)
_MAX_DIRECTORIES: Final = 500
_SUBMODULE_MODES: Final = b":160000 160000 "
_WORKTREE_COPIES: Final = "worktree"


class RevisionNotFound(AgentRejected):
    """A repository has no branch, tag or commit of that name."""


class Checkouts:
    """Resolves revisions, and checks out each commit of a repository once.

    `env` has variables for git, such as SSH_AUTH_SOCK, or HOME for known_hosts. Checkouts stay in
    the cache until they have been unused for a week, or until the cache is too full.

    A server sets `roots`: the git objects of a local repository must be in one of these
    directories. With `roots`, a revision must be a branch, a tag or a commit, not an expression
    like `main~1`.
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
        self._revision_pattern = _REVISION if roots is None else _REF_NAME
        self._allowed_roots = roots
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
            if self._allowed_roots is not None or not repository.is_dir():
                await self._find_objects_dir(repository)  # raises if it can't or mustn't be read
            sha = await self._resolve_commit(("-C", str(repository.absolute())), revision)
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
        directory = self._checkouts_dir / _make_directory_name(repository) / sha
        try:
            os.utime(directory)  # marks it as recently used
        except FileNotFoundError:
            await self._extract_once(repository, sha, directory)
        return directory

    async def check_out_merge(
        self, repository: UrlOrPath, merge_base: str, tip: str, head: str
    ) -> Path:
        """Return a read-only directory with the result of merging `head` into `tip`.

        The commits are full ids. Raises MergeFailed for a conflict, and otherwise as `resolve`.
        """
        for sha in (merge_base, tip, head):
            clone = await self.fetch(repository, sha)
        merges, sha = await merge_commits(self._mirrors_dir.parent, clone, merge_base, tip, head)
        directory = self._checkouts_dir / _make_directory_name(repository) / sha
        try:
            os.utime(directory)  # marks it as recently used
        except FileNotFoundError:
            await self._write_tree(merges / "objects", repository, sha, directory)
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
        completed = await self._run_git(
            "-C", str(repository.absolute()), "diff-tree", *options, base, head
        )
        if completed.returncode != 0:
            reason = tail(completed.stderr)
            raise AgentRejected(f"cannot compare commit {base} with {head}: {reason}")
        return [os.fsdecode(name) for name in completed.stdout.split(b"\0") if name]

    async def list_changed_submodules(self, work_tree: Path, sha: str) -> list[str]:
        """Return the submodules that point to another commit in the work tree than in `sha`."""
        options = ("--no-renames", "--ignore-submodules=dirty", "-z")
        completed = await self._run_git("-C", str(work_tree), "diff-index", *options, sha)
        if completed.returncode != 0:
            reason = tail(completed.stderr)
            raise AgentRejected(f"cannot compare commit {sha} with the work tree: {reason}")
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
                await self._fetch_commit(mirror, repository, sha, depth)
        return clone

    async def is_on_branch_or_tag(self, repository: UrlOrPath, sha: str) -> bool:
        """Return whether a branch or tag contains the commit. False for commits from forks.

        Fetches a remote repository's whole history, unless a branch or tag points at the commit.
        """
        if isinstance(repository, Path):
            return await self._is_on_branch_or_tag(("-C", str(repository.absolute())), sha)
        async with self._lock_mirror(repository) as mirror:
            refs = await self._run_remote_git(
                mirror, repository, "ls-remote", "--heads", "--tags", REMOTE
            )
            if sha in parse_refs(refs.stdout).values():
                return True
            await self._fetch_all(mirror, repository)
            return await self._is_on_branch_or_tag((f"--git-dir={mirror}",), sha)

    async def copy_worktree(self, repository: Path) -> Path:
        """Return a read-only copy of the work tree, without the files that git ignores.

        Unmodified files come from the commit. In the work tree, they may have other line endings,
        be decrypted by a filter, or be missing from a sparse checkout.
        """
        toplevel = await self._run_git(
            "-C", str(repository.absolute()), "rev-parse", "--show-toplevel"
        )
        if toplevel.returncode != 0:
            raise AgentRejected(f"{repository} is not a git work tree: {tail(toplevel.stderr)}")
        source = Path(os.fsdecode(toplevel.stdout.rstrip(b"\n")))
        statuses = await self._read_statuses(source)
        head = await self._resolve_commit(("-C", str(source)), "HEAD")
        committed = await self.check_out(source, head) if head else None
        await self._prune_if_due()
        directory = self._checkouts_dir / _WORKTREE_COPIES
        with make_staging_dir(directory) as staging_dir:
            content = staging_dir / "tree"
            content.mkdir()
            if committed:
                names = (name for name in tree.list_entries(committed, "") if name not in statuses)
                await asyncio.to_thread(tree.copy_entries, committed, names, content)
            edited = (name for name, status in statuses.items() if "D" not in status)
            await asyncio.to_thread(tree.copy_entries, source, edited, content)
            return await asyncio.to_thread(
                tree.publish_read_only, content, directory / staging_dir.stem.lstrip(".")
            )

    async def _read_statuses(self, work_tree: Path) -> dict[str, str]:
        """Return the two letters of `git status` for each path that differs from the commit."""
        options = ("--untracked-files=all", "--no-renames", "--ignore-submodules=dirty", "-z")
        completed = await self._run_git("-C", str(work_tree), "status", *options)
        if completed.returncode != 0:
            raise AgentRejected(f"cannot read the work tree {work_tree}: {tail(completed.stderr)}")
        entries = map(os.fsdecode, completed.stdout.split(b"\0")[:-1])
        # A name with a final slash is another repository, which isn't a submodule.
        return {entry[3:]: entry[:2] for entry in entries if not entry.endswith("/")}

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

    async def _run_git(self, *arguments: str, **env: str) -> CompletedProcess:
        return await run_git(*arguments, env={**self._env, **env})

    async def _resolve_commit(self, repo_args: tuple[str, ...], revision: str) -> str | None:
        """Return the full commit id, or None. `repo_args` is `-C <path>` or `--git-dir=<path>`."""
        name = f"{revision}^{{commit}}"
        completed = await self._run_git(*repo_args, "rev-parse", "--verify", name)
        if b"not a git repository" in completed.stderr:
            path = "the cached clone" if repo_args[0] != "-C" else repo_args[-1]
            raise AgentRejected(f"{path} is not a git repository")
        return completed.stdout.decode().strip() if completed.returncode == 0 else None

    async def _is_on_branch_or_tag(self, repo_args: tuple[str, ...], sha: str) -> bool:
        options = ("--contains", sha, "--count=1", "refs/heads", "refs/tags")
        return bool((await self._run_git(*repo_args, "for-each-ref", *options)).stdout)

    async def _resolve_remote(self, repository: Url, revision: str, plan_id: str) -> str | None:
        is_commit = FULL_SHA.fullmatch(revision)
        if not is_commit:
            refs = await self._get_refs(repository, plan_id)
            for name in list_candidate_refs(revision):
                if name in refs:
                    return refs[name]
        async with self._lock_mirror(repository) as mirror:
            repo_args = (f"--git-dir={mirror}",)
            if is_commit:
                cached_sha = await self._resolve_commit(repo_args, revision)
                return cached_sha or await self._fetch_commit(mirror, repository, revision)
            await self._fetch_all(mirror, repository)
            return await self._resolve_commit(repo_args, revision)

    async def _get_refs(self, repository: Url, plan_id: str) -> dict[str, str]:
        """Return the commit of each reference. Calls with the same `plan_id` share one answer."""
        if not plan_id:
            return await self._list_refs(repository)
        key = f"{plan_id} {_make_directory_name(repository)}"
        return await self._refs_by_plan.get_or_create(key, partial(self._list_refs, repository))

    async def _list_refs(self, repository: Url) -> dict[str, str]:
        async with self._lock_mirror(repository) as mirror:
            completed = await self._run_remote_git(mirror, repository, "ls-remote", REMOTE)
        if completed.returncode != 0:
            raise make_remote_error(repository, completed)
        return parse_refs(completed.stdout)

    async def _run_remote_git(
        self, mirror: Path, repository: Url, *arguments: str
    ) -> CompletedProcess:
        """Run a git command that contacts the remote, such as `fetch`, in the mirror.

        Makes room in the cache before a fetch. If the fetch is too large, deletes the mirror and
        raises AgentRejected.
        """
        if arguments[0] == "fetch":
            await self._cache_limit.evict_if_full()
        remote = Remote(repository, self._network)
        completed = await run_git(f"--git-dir={mirror}", *arguments, remote=remote, env=self._env)
        if completed.returncode != 0 and b"File too large" in completed.stderr:
            await asyncio.to_thread(tree.remove_read_only, mirror)
            raise AgentRejected(
                f"{repository} is too large: a fetch is limited to {MAX_FETCH_BYTES:,} bytes. Move "
                "large files to Git LFS or to another repository"
            )
        return completed

    async def _fetch_commit(
        self, mirror: Path, repository: Url, sha: str, depth: int = 1
    ) -> str | None:
        """Fetch `depth` commits up to this one, or everything if the server doesn't allow that."""
        shallow = ("fetch", "--quiet", "--no-tags", f"--depth={depth}", REMOTE, sha)
        completed = await self._run_remote_git(mirror, repository, *shallow)
        if completed.returncode != 0:
            await self._fetch_all(mirror, repository)
        return await self._resolve_commit((f"--git-dir={mirror}",), sha)

    async def _fetch_all(self, mirror: Path, repository: Url) -> None:
        refs = ("+refs/heads/*:refs/heads/*", "+refs/tags/*:refs/tags/*")
        options = ("--unshallow",) if (mirror / "shallow").exists() else ()
        completed = await self._run_remote_git(
            mirror, repository, "fetch", "--quiet", "--prune", *options, REMOTE, *refs
        )
        if completed.returncode != 0:
            raise make_remote_error(repository, completed)

    def _get_mirror_path(self, repository: Url) -> Path:
        return self._mirrors_dir / f"{_make_directory_name(repository)}.git"

    @asynccontextmanager
    async def _lock_mirror(self, repository: Url) -> AsyncIterator[Path]:
        """Lock and yield the repository's bare clone in the cache, creating it if needed.

        Other workers wait for the lock, because concurrent git commands in one clone can fail.
        If the clone is too large, or a fetch in it was killed, it's replaced with an empty clone.
        """
        self._mirrors_dir.mkdir(parents=True, exist_ok=True)
        mirror = self._get_mirror_path(repository)
        with open(mirror.with_suffix(".lock"), "w") as lock:
            await _acquire_lock(lock)
            if _must_recreate_mirror(mirror):
                await asyncio.to_thread(tree.remove_read_only, mirror)
            if not (mirror / "HEAD").exists():
                await self._run_git("init", "--quiet", "--bare", "--template=", str(mirror))
            os.utime(mirror)  # marks it as recently used
            yield mirror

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
            return await self._write_tree(
                await self._find_objects_dir(repository), repository, sha, directory
            )
        async with self._lock_mirror(repository) as mirror:
            if await self._resolve_commit((f"--git-dir={mirror}",), sha) is None:
                await self._fetch_commit(mirror, repository, sha)
            return await self._write_tree(mirror / "objects", repository, sha, directory)

    async def _find_objects_dir(self, repository: Path) -> Path:
        """Return the git object directory of a local repository.

        On a server, raises AgentRejected if the directory borrows objects from another repository
        (git's "alternates"), or if the directory or a symlink in it is outside the allowed roots. A
        crafted repository could otherwise read another repository's objects.
        """
        completed = await self._run_git(
            "-C", str(repository.absolute()), "rev-parse", "--git-path", "objects"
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
        git run arbitrary programs.
        """
        await self._prune_if_due()
        await self._cache_limit.evict_if_full()
        with make_staging_dir(directory.parent) as staging_dir:
            git_dir, content = staging_dir / "git", staging_dir / "tree"
            make_repository_with_alternates(git_dir, objects_dir, sha)
            content.mkdir()
            await self._check_size(git_dir, repository, sha)
            repo_args = (f"--git-dir={git_dir}", f"--work-tree={content}")
            for step in (("read-tree", sha), ("checkout-index", "--all", "--quiet")):
                completed = await self._run_git(*repo_args, *step)
                if completed.returncode != 0:
                    raise AgentRejected(
                        f"cannot check out commit {sha} of {repository}: {tail(completed.stderr)}"
                    )
            return await asyncio.to_thread(tree.publish_read_only, content, directory)

    async def _check_size(self, git_dir: Path, repository: UrlOrPath, sha: str) -> None:
        completed = await self._run_git(f"--git-dir={git_dir}", "ls-tree", "-r", "-l", "-z", sha)
        if completed.returncode != 0:
            raise AgentRejected(f"revision {sha} not found in {repository}")
        entries = completed.stdout.split(b"\0")
        if any(entry.count(b"/") > _MAX_DEPTH for entry in entries):
            raise AgentRejected(
                f"commit {sha} of {repository} nests directories deeper than {_MAX_DEPTH} levels"
            )
        sizes = [entry.split(maxsplit=4)[3] for entry in entries if entry]
        if b"BAD" in sizes:
            path = entries[sizes.index(b"BAD")].partition(b"\t")[2].decode(errors="replace")
            raise AgentRejected(
                f"cannot check out commit {sha} of {repository}: the clone lacks the content of "
                f"{path}. Clone it again, without `--filter`"
            )
        total = sum(int(size) for size in sizes if size != b"-")
        if len(sizes) > MAX_FILES or total > MAX_TREE_BYTES:
            raise AgentRejected(
                f"commit {sha} of {repository} is too large: it has {len(sizes):,} files "
                f"with {total:,} bytes, and the limit is {MAX_FILES:,} files with "
                f"{MAX_TREE_BYTES:,} bytes"
            )


def _must_recreate_mirror(mirror: Path) -> bool:
    """Return whether a mirror has grown too large, or has leftovers of a killed fetch."""
    packs = list(mirror.glob("objects/pack/*"))
    return (
        any(mirror.glob("*.lock"))
        or any(pack.name.startswith("tmp_") for pack in packs)
        or len(packs) > _MAX_PACK_FILES
        or sum(pack.stat().st_size for pack in packs) > 2 * MAX_FETCH_BYTES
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
            await asyncio.sleep(0.05)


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
