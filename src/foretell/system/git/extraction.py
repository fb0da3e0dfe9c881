"""Write the files of a commit into a read-only directory of the cache.

A plan needs two checkouts, and reads few of their files. So each file costs as little as possible:

- Files that are equal in the other checkout become hard links.
- Git creates the other files as read-only.
- The seal is made from the hashes in git's listing, so sealing reads no file.
"""

import asyncio
import hashlib
import os
import stat
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from foretell.errors import AgentRejected
from foretell.system import cache_entries, tree
from foretell.system.cache_errors import probe_space
from foretell.system.cancellation import run_to_completion
from foretell.system.git.command import make_repository_with_alternates, run_git
from foretell.system.git.local import DIFF_OPTIONS
from foretell.system.isolation.scratch import make_staging_dir
from foretell.system.output import tail
from foretell.text.paths import collect_parents

MAX_FILES: Final = 200_000
_MAX_DEPTH: Final = 200
"""Recursive code can't walk about 1,000 nested directories."""
_FILE, _EXECUTABLE, _LINK, _SUBMODULE = "100644", "100755", "120000", "160000"
_READ_ONLY_UMASK: Final = 0o277
_CHUNK_BYTES: Final = 1024**2


class _Entry(NamedTuple):
    """A line of `git ls-tree -r -l`. `size` is `-` for a submodule, and `BAD` if it's missing."""

    mode: str
    type: str
    id: str
    size: str
    path: str

    @property
    def size_bytes(self) -> int:
        return 0 if self.mode == _SUBMODULE else int(self.size)


async def extract_commit(
    objects_dir: Path,
    directory: Path,
    *,
    similar: Path | None,
    repository_name: str,
    max_bytes: int,
    env: Mapping[str, str],
) -> list[int]:
    """Create `directory`, whose name is the commit's id. Return the size of each entry in it.

    A checkout in the commit's own repository would be unsafe: its config and attributes could make
    git run arbitrary programs. So the checkout uses a temporary repository that only shares the
    objects. The size is checked before any file is written, and the directory appears only when
    it's complete.

    Args:
        objects_dir: The git object directory that has the commit, such as `.git/objects`.
        similar: The checkout of another commit, which must be whole.
        repository_name: Only for messages.

    Raises:
        AgentRejected: The commit is missing or too large.
    """
    sha = directory.name
    commit_name = f"commit {sha} of {repository_name}"
    with make_staging_dir(directory.parent) as staging_dir:
        git_dir = staging_dir / "git"
        content = staging_dir / "tree"
        make_repository_with_alternates(git_dir, objects_dir, sha)
        content.mkdir()
        git = partial(run_git, f"--git-dir={git_dir}", f"--work-tree={content}", env=env)

        listing = await git("ls-tree", "-r", "-l", "-z", sha)
        if listing.returncode != 0:
            raise AgentRejected(f"revision {sha} not found in {repository_name}")
        entries = list(_parse_listing(listing.stdout))
        _check_limits(entries, commit_name, max_bytes)

        async def write(*command: str, stdin: bytes = b"", umask: int | None = None) -> None:
            completed = await git(*command, stdin=stdin, umask=umask)
            if completed.returncode != 0:
                probe_space(staging_dir, extra_bytes=2 * len(listing.stdout))  # for git's index
                raise AgentRejected(f"cannot check out {commit_name}: {tail(completed.stderr)}")

        # This refuses paths such as `../a` and `.git/config`, so it precedes any use of them.
        await write("read-tree", sha)

        unlinked = entries
        directories = sorted(collect_parents(entry.path for entry in entries) - {""})
        is_as_listed = await _run_in_thread(_make_directories, content, directories)
        if similar:
            differences = await git("diff-tree", *DIFF_OPTIONS, similar.name, sha)
            if differences.returncode == 0:  # otherwise, this repository lacks the other commit
                changed = set(os.fsdecode(differences.stdout).split("\0"))
                unlinked = await _run_in_thread(_link_files, similar, content, entries, changed)
        if unlinked:
            paths = os.fsencode("\0".join(entry.path for entry in unlinked))
            await write("checkout-index", "--stdin", "-z", stdin=paths, umask=_READ_ONLY_UMASK)

        if is_as_listed and _has_listed_modes(content, [*entries, *unlinked]):
            seal = await _run_in_thread(_protect_as_listed, content, directories, entries)
        else:
            await _run_in_thread(tree.protect_content, content)
            seal = await _run_in_thread(_read_seal, sha, content)
        known_seal = cache_entries.KnownSeal(seal, partial(_read_seal, sha))
        await _run_in_thread(
            partial(cache_entries.publish, content, directory, read_only=True, seal=known_seal)
        )
    return [*(entry.size_bytes for entry in entries), *(0 for _ in directories)]


def find_checkout(directory: Path) -> bool:
    """Return whether a checkout exists and is whole."""
    return cache_entries.find(directory, partial(_read_seal, directory.name))


def _parse_listing(listing: bytes) -> Iterator[_Entry]:
    for line in filter(None, os.fsdecode(listing).split("\0")):
        fields, _, path = line.partition("\t")
        yield _Entry._make([*fields.split(), path])


def _check_limits(entries: Sequence[_Entry], commit_name: str, max_bytes: int) -> None:
    """Raise AgentRejected if a commit is too deep, incomplete or too large to check out."""
    for entry in entries:
        if entry.path.count("/") > _MAX_DEPTH:
            raise AgentRejected(
                f"{commit_name} nests directories deeper than {_MAX_DEPTH} levels, in "
                f"{_show(entry.path.partition('/')[0])}: move those files up"
            )
        if entry.size == "BAD":
            raise AgentRejected(
                f"cannot check out {commit_name}: the clone lacks the content of "
                f"{_show(entry.path)}. Clone it again, without `--filter`"
            )

    if len(entries) > MAX_FILES:
        counts = Counter(entry.path.partition("/")[0] for entry in entries)
        ((directory, count),) = counts.most_common(1)
        raise AgentRejected(
            f"{commit_name} has {len(entries):,} files, and the limit is {MAX_FILES:,} files. "
            f"{_show(directory)} has {count:,} of them. "
            "Move files that aren't deployed to a submodule"
        )

    sizes = [(entry.size_bytes, entry.path) for entry in entries]
    total_bytes = sum(size for size, _ in sizes)
    if total_bytes > max_bytes:
        largest_bytes, largest = max(sizes)
        raise AgentRejected(
            f"{commit_name} has {total_bytes:,} bytes, and the limit is {max_bytes:,} bytes. "
            f"Its largest file is {_show(largest)}, with {largest_bytes:,} bytes. "
            "Move large files that aren't deployed to Git LFS or a submodule"
        )


def _show(path: str) -> str:
    return os.fsencode(path).decode(errors="replace")


async def _run_in_thread[*Ts, T](function: Callable[[*Ts], T], *args: *Ts) -> T:
    """Wait even if canceled, or the thread could publish a tree whose deletion has begun."""
    return await run_to_completion(asyncio.to_thread(function, *args))


def _make_directories(content: Path, directories: Iterable[str]) -> bool:
    """Create them, as git can't write into its own read-only ones. Return whether that worked."""
    is_as_listed = True
    for directory in directories:
        try:
            os.mkdir(f"{content}/{directory}", 0o700)
        except OSError:  # on macOS, `Web` and `web` are one. Git reports any other problem next
            is_as_listed = False
    return is_as_listed


def _link_files(
    similar: Path, content: Path, entries: Iterable[_Entry], changed: Container[str]
) -> list[_Entry]:
    """Link the unchanged files, and return the other entries."""
    unlinked = []
    for entry in entries:
        if entry.mode in (_FILE, _EXECUTABLE) and entry.path not in changed:
            with suppress(OSError):  # some file systems have no hard links
                os.link(f"{similar}/{entry.path}", f"{content}/{entry.path}")
                continue
        unlinked.append(entry)
    return unlinked


def _has_listed_modes(content: Path, entries: Iterable[_Entry]) -> bool:
    """Test the last entry of each mode. A default ACL or a mount's options override the umask."""
    samples = {entry.mode: entry.path for entry in entries if entry.mode != _LINK}
    return all(
        os.lstat(content / path).st_mode & 0o777 == (0o400 if mode == _FILE else 0o500)
        for mode, path in samples.items()
    )


def _protect_as_listed(
    content: Path, directories: Iterable[str], entries: Iterable[_Entry]
) -> bytes:
    """Make the directories read-only too, and return the seal."""
    for name in directories:
        os.chmod(f"{content}/{name}", 0o500)
    return cache_entries.digest_lines(_describe(one.path, one.mode, one.id) for one in entries)


def _describe(path: str, mode: str, object_id: str) -> str:
    return f"{path}\0{mode}" if mode == _SUBMODULE else f"{path}\0{mode} {object_id}"


def _read_seal(sha: str, checkout: Path) -> bytes:
    """Return the seal of the files on disk. The length of `sha` identifies git's hash."""
    if not checkout.is_dir():  # or it would equal the checkout of a commit without files
        raise NotADirectoryError(checkout)

    algorithm = "sha256" if len(sha) == 64 else "sha1"
    lines = []
    for path, is_file in tree.scan_entries(checkout, ""):
        file = f"{checkout}/{path}"
        if is_file:
            lines.append(_describe(path, *_hash_file(file, algorithm)))
        elif os.path.islink(file):
            target = os.fsencode(os.readlink(file))
            blob = b"blob %d\0%b" % (len(target), target)
            lines.append(_describe(path, _LINK, hashlib.new(algorithm, blob).hexdigest()))
        else:
            lines.append(_describe(path, _SUBMODULE, ""))
    return cache_entries.digest_lines(lines)


def _hash_file(file: str, algorithm: str) -> tuple[str, str]:
    """Return the mode and the object id that git would give a file."""
    descriptor = os.open(file, os.O_RDONLY | os.O_NONBLOCK)
    try:
        status = os.fstat(descriptor)
        digest = hashlib.new(algorithm, b"blob %d\0" % status.st_size)
        for offset in range(0, status.st_size, _CHUNK_BYTES):
            digest.update(os.read(descriptor, min(status.st_size - offset, _CHUNK_BYTES)))
    finally:
        os.close(descriptor)
    return _EXECUTABLE if status.st_mode & stat.S_IXUSR else _FILE, digest.hexdigest()
