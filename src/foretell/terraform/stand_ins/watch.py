"""Add the stand-ins to a working directory, and record which of them are opened.

inotify doesn't report which process has opened a file. So the directories that Terraform and
Terragrunt read as a whole need care:

- Terragrunt copies a unit's own directory in each command, and `archive_file` may pack a module's.
  Those lack only their nested stacks, and get no stand-ins.
- During `init`, Terragrunt copies all of `modules` for the source `modules//app`. Those events are
  dropped. Tools then run in that cache, so its copies of the stand-ins are watched too.
- Terragrunt copies the source again after any write to it. Each rewritten copy in the cache
  therefore accounts for two events: one for the stand-in, and one for that copy.
"""

import asyncio
import os
import posixpath
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Set
from contextlib import asynccontextmanager
from itertools import product
from typing import Final, Self

from foretell.errors import AgentError, AgentRejected, MachineFailure, Unavailable
from foretell.reasons import Reason
from foretell.system.cancellation import run_to_completion
from foretell.system.isolation.landlock import OpenedFiles
from foretell.system.reads import Reads
from foretell.system.tree import list_entries
from foretell.terraform.installation import list_module_directories
from foretell.terraform.names import CONFIGURATION_SUFFIXES, UNIT_CACHE
from foretell.terraform.stack import Stack, read_module_files
from foretell.terraform.stand_ins.advice import describe_opened_files, find_named_paths
from foretell.terraform.stand_ins.detection import may_run_tools
from foretell.terraform.stand_ins.files import create_stand_ins
from foretell.terraform.stand_ins.git_index import create_git_index
from foretell.terraform.stand_ins.locks import (
    delete_with_directories,
    is_source_modified,
    make_unreadable,
)
from foretell.terraform.working_directory import WorkingDirectory
from foretell.text.paths import join, list_parents

UNDECLARED_FILE: Final = Reason.UNDECLARED_FILE.value
"""The reason of the error for an opened stand-in."""
NOT_WATCHED: Final = (
    "this stack may run tools, which get only the stack's files. Only on Linux can Foretell notice "
    "that they need others, so name each of those in a `# reads` comment"
)
_CAN_WATCH: Final = sys.platform == "linux"
_OPENS_PER_COPY: Final = 2


class StandInWatcher:
    """The stand-ins of one plan or apply. Use it as a context manager, in the event loop's thread.

    Attributes:
        is_unwatched: The stack may run a tool, but this system has no inotify.
    """

    def __init__(self, stack: Stack, directory: WorkingDirectory) -> None:
        self._stack = stack
        self._directory = directory
        self._tree = directory.tree.resolve()
        self._source_roots = stack.unit.source_roots if stack.unit else {}
        self._watcher: OpenedFiles | None = None
        self._failure: Unavailable | None = None
        # The committed path for each stand-in, and for each copy of one in Terragrunt's cache.
        self._originals: dict[str, str] = {}
        self._opens: Counter[str] = Counter()
        self._init_ended_ns = 0
        self.is_unwatched = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._watcher:
            asyncio.get_running_loop().remove_reader(self._watcher.fileno())
            self._watcher.close()

    @asynccontextmanager
    async def add_around_init(self) -> AsyncIterator[None]:
        """Add the stand-ins, if they're needed. The block runs the first commands, up to `init`.

        Enter it after `copy_history`, which would commit them, and after `make_root_module`, which
        would mount other directories.
        """
        # Terragrunt already runs tools during `init`. Terraform doesn't, and may download them.
        if self._stack.unit:
            code = await asyncio.to_thread(self._read_committed_code)
            await self._add(code, skipped=self._list_digested_sources())
        try:
            yield
        finally:
            await self._follow_cached_copies()

        if not (self._watcher or self.is_unwatched):
            code = await asyncio.to_thread(self._read_installed_code)
            # Terragrunt would discard its cache if a source got new files now.
            await self._add(code, skipped=self._list_sources())
        self._init_ended_ns = time.time_ns()

    async def lock(self) -> None:
        """Make the stand-ins unreadable for the apply. No tool may be running.

        An unconfined root can still open them, and `check` reports that.
        """
        if self._originals:
            await run_to_completion(asyncio.to_thread(self._lock))

    def check(self) -> None:
        """Raise AgentRejected if a stand-in was opened, or MachineFailure if that's unknown."""
        self._collect_events()
        if opened := [path for path, count in self._opens.items() if count > 0]:
            message = describe_opened_files(self._stack, opened)
            raise AgentRejected(message, reason=UNDECLARED_FILE)
        if self._failure:
            raise MachineFailure(self._failure.message)

    def explain(self, error: str) -> str | None:
        """Return advice if an error names a stand-in. inotify doesn't report a denied `open`."""
        module = os.path.relpath(self._directory.module.resolve(), self._tree)
        paths = find_named_paths(error, self._tree, directories=("", self._stack.module, module))
        named = {self._originals[path] for path in paths if path in self._originals}
        return describe_opened_files(self._stack, named) if named else None

    def _lock(self) -> None:
        # Terragrunt can't copy an unreadable file, so a source that it copies again gets none.
        modified = {
            source
            for source in self._list_sources()
            if is_source_modified(self._tree / source, self._init_ended_ns)
        }
        in_modified_sources = (
            path
            for path, original in self._originals.items()
            if not modified.isdisjoint(list_parents(original))
        )
        delete_with_directories(self._tree, in_modified_sources)
        make_unreadable(self._tree, self._originals)

    def _list_sources(self) -> set[str]:
        return set().union(*self._source_roots.values())

    def _read_committed_code(self) -> list[str]:
        assert self._stack.unit is not None, "the stack is a unit"
        suffixes = (*CONFIGURATION_SUFFIXES, ".hcl")
        paths = {path for path in self._stack.files if path.endswith(suffixes)}
        return [self._stack.read_text(path) for path in paths | self._stack.unit.configs]

    def _read_installed_code(self) -> list[str]:
        directory = self._directory
        modules = list_module_directories(directory.module, directory.data_dir, directory.root)
        files = (read_module_files(directory.root, str(module)) for module in modules)
        return [text for texts in files for text in texts.values()]

    def _list_digested_sources(self) -> set[str]:
        """Return the local candidates for a source whose cached copy is a part of the approval."""
        unit = self._stack.unit
        return self._source_roots[unit.directory] if unit and unit.has_remote_source else set()

    async def _add(self, code: list[str], skipped: Set[str]) -> None:
        if not may_run_tools(code):
            return
        if not _CAN_WATCH:
            self.is_unwatched = True
            return

        skipped = {*skipped, *self._source_roots}
        if any("archive_file" in text for text in code):
            modules = (path for path in self._stack.files if path.endswith(CONFIGURATION_SUFFIXES))
            skipped |= set(map(posixpath.dirname, modules))

        checkout = (self._stack.committed_tree or self._stack.tree).resolve()
        # The threads must have ended before the working directory is deleted.
        await run_to_completion(asyncio.to_thread(create_git_index, checkout, self._tree))
        creation = asyncio.to_thread(create_stand_ins, checkout, self._tree, skipped)
        self._watch({path: path for path in await run_to_completion(creation)})

    def _watch(self, originals: dict[str, str]) -> None:
        self._originals |= originals
        try:
            if self._watcher is None:
                self._watcher = OpenedFiles(self._tree, ())
                # The kernel's queue is limited, and listing a directory adds to it too.
                asyncio.get_running_loop().add_reader(self._watcher.fileno(), self._collect_events)
            self._watcher.watch(set(map(posixpath.dirname, originals)))
        except Unavailable as error:
            raise MachineFailure(error.message) from error

    def _collect_events(self) -> None:
        try:
            for event in self._watcher.read_events() if self._watcher else ():
                original = self._originals.get(event.path)
                if original is None:
                    continue
                if not event.ends_write:
                    self._opens[original] += 1
                elif event.path != original:
                    self._opens[original] -= _OPENS_PER_COPY
        except Unavailable as error:
            self._failure = error

    async def _follow_cached_copies(self) -> None:
        if self._originals:
            self._collect_events()
            copies = await asyncio.to_thread(dict, self._find_cached_copies())
            for original in copies.values():
                del self._opens[original]
            self._watch(copies)

    def _find_cached_copies(self) -> Iterator[tuple[str, str]]:
        """Yield each copy of a stand-in in Terragrunt's caches, with that stand-in."""
        tree = self._tree
        reads = Reads(tree)  # Terragrunt follows links
        for unit, roots in self._source_roots.items():
            for download in (tree / unit / UNIT_CACHE).glob("*/*/"):
                for root, path in product(roots, list_entries(download, "")):
                    original = reads.add(join(root, path))
                    if original in self._originals:
                        yield str(download.relative_to(tree) / path), original


@asynccontextmanager
async def reject_opened_stand_ins(
    stack: Stack, directory: WorkingDirectory
) -> AsyncIterator[StandInWatcher]:
    """Call `check` at the end. Its error replaces that of a command, whose cause it explains."""
    with StandInWatcher(stack, directory) as stand_ins:
        try:
            yield stand_ins
        except AgentError:
            stand_ins.check()
            raise
        stand_ins.check()
