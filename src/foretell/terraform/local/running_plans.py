"""Give each plan its own directory, limit parallel plans, and stop canceled ones.

Several Foretell processes can share a machine, and any of them may have to stop or clean up a plan
of another one. They coordinate through the plan's directory:

    INVOCATION-RANDOM/
    ├── (lock file)    locked while the process that created the directory is alive
    ├── stop           created by another process to request a stop; polled once a second
    └── work/          `WorkingDirectory.root`, with the copy of the stack in `tree/`

Terraform can write to `work/`, so the lock file and the stop request are outside of it (ADR 39).
"""

import asyncio
import fcntl
import os
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any, Final, TypeVar
from urllib.parse import quote

from foretell.errors import AgentRejected
from foretell.model.plan import InvocationId
from foretell.system.isolation import process_tree
from foretell.system.isolation.scratch import OWNER_LOCK_FILE, make_staging_dir, make_tool_tmp_dir
from foretell.terraform.graph.configuration import CONFIGURATION_SUFFIXES
from foretell.terraform.stack import DATA_DIR, Stack
from foretell.terraform.terragrunt.copy import UnitCopy, UnitTools, prepare_unit

MEMORY_PER_PLAN_BYTES: Final = 1024**3
"""Memory that a plan may need: Terraform and one large provider."""
_PLANS_PER_CORE: Final = 2  # plans wait for APIs half of the time
_MEMINFO: Final = Path("/proc/meminfo")
_CGROUP: Final = Path("/sys/fs/cgroup")
DIRECTORY_VARIABLE: Final = "FORETELL_PLAN_DIRECTORY"
"""Marks the processes of a plan. Its value is the plan's directory."""
_STOP_FILE: Final = "stop"
STOP_POLL_INTERVAL: Final = timedelta(seconds=1)
"""How often a plan checks whether another process asked it to stop."""
T = TypeVar("T")


class PlanSlots:
    """Limit how many plans run at once, by CPU cores and free memory. The minimum is one."""

    def __init__(
        self, limit: int = 0, measure_memory: Callable[[], int | None] | None = None
    ) -> None:
        self._limit = limit or (os.cpu_count() or 1) * _PLANS_PER_CORE
        self._measure_memory = measure_memory or measure_available_memory
        self._running = 0
        self._slot_released = asyncio.Condition()

    @asynccontextmanager
    async def acquire(self) -> AsyncIterator[None]:
        """Wait for a slot, first come, first served."""
        async with self._slot_released:
            await self._slot_released.wait_for(self._has_free_slot)
            self._running += 1
        try:
            yield
        finally:
            await asyncio.shield(self._release())

    async def _release(self) -> None:
        async with self._slot_released:
            self._running -= 1
            self._slot_released.notify_all()

    def _has_free_slot(self) -> bool:
        if self._running == 0:
            return True
        if self._running >= self._limit:
            return False
        available = self._measure_memory()
        # Reserve memory for the running plans too: they may not have allocated it yet.
        return available is None or available >= MEMORY_PER_PLAN_BYTES * (self._running + 1)


def measure_available_memory() -> int | None:
    """Return the free bytes of the machine or container, whichever is less; None if unknown."""
    sizes = (_read_machine_free_bytes(), _read_container_free_bytes())
    return min((size for size in sizes if size is not None), default=None)


def _read_machine_free_bytes() -> int | None:
    try:
        lines = _MEMINFO.read_text().splitlines()
    except OSError:
        return None
    kilobytes = [line.split()[1] for line in lines if line.startswith("MemAvailable:")]
    return int(kilobytes[0]) * 1024 if kilobytes else None


def _read_container_free_bytes() -> int | None:
    try:
        limit, used = ((_CGROUP / name).read_text() for name in ("memory.max", "memory.current"))
        return int(limit) - int(used)
    except (OSError, ValueError):  # no cgroup v2, or the limit is "max"
        return None


@dataclass(frozen=True, slots=True)
class WorkingDirectory:
    """The directory of one plan, deleted afterward. It contains secrets in clear text.

    Attributes:
        module: The copy of the root module. `init` writes its lock file there.
        tmp: `TMPDIR`, where providers create their sockets.
        unit: Set only for a Terragrunt stack.
    """

    root: Path
    module: Path
    tmp: Path
    unit: UnitCopy | None = None

    @property
    def data_dir(self) -> Path:
        """`TF_DATA_DIR`: providers, modules and the backend's configuration, with its secrets."""
        return self.module / DATA_DIR

    @property
    def home(self) -> Path:
        """An empty home directory, so that Terraform can't find the local user's credentials."""
        return self.root / "home"

    @property
    def plugin_cache(self) -> Path:
        """A private cache, for plans without shared providers."""
        return self.root / "plugins"

    @property
    def plan_file(self) -> Path:
        """The path for `terraform plan -out`."""
        return self.root / "plan"

    def read_configuration(self) -> Iterator[str]:
        """Yield the text of each configuration file of the root module."""
        for path in self.module.glob("*"):
            if path.name.endswith(CONFIGURATION_SUFFIXES) and path.is_file():
                yield path.read_text(encoding="utf-8", errors="replace")

    def is_stop_requested(self) -> bool:
        """Return whether another process asked this plan to stop."""
        return (self.root.parent / _STOP_FILE).exists()


@contextmanager
def create_working_directory(
    base_dir: Path, name: str, stack: Stack, unit_tools: UnitTools | None = None
) -> Iterator[WorkingDirectory]:
    """Create a plan's directory below `base_dir` with a copy of `stack`. Delete it at the end.

    This process holds a file lock in the directory, so that other processes can tell that the
    directory is in use. A Terragrunt unit needs `unit_tools`.
    """
    with make_staging_dir(base_dir, prefix=f"{name}-") as parent, make_tool_tmp_dir() as tmp:
        root = parent.resolve() / "work"
        directory = WorkingDirectory(root, stack.copy_to(root / "tree"), tmp)
        for path in (directory.data_dir, directory.home, directory.plugin_cache):
            path.mkdir()
        if stack.unit and unit_tools:
            unit = prepare_unit(stack, root, tmp, unit_tools)
            directory = WorkingDirectory(root, unit.module, tmp, unit)
        yield directory


def remove_if_orphaned(root: Path, *, request_stop: bool = True) -> bool:
    """Remove a plan's directory if its process is dead, and kill its leftover children.

    If that process is alive and `request_stop` is set, ask it to stop the plan. Return whether the
    directory was removed.
    """
    try:
        with open(root / OWNER_LOCK_FILE, "w") as lock_file:
            fcntl.flock(lock_file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        if request_stop:
            (root / _STOP_FILE).touch()
        return False
    except FileNotFoundError:
        return False

    process_tree.kill_by_env_var(DIRECTORY_VARIABLE, str(root.resolve()))
    process_tree.remove_directory(root)
    return not root.exists()


def list_plan_directories(
    base_dir: Path, older_than_s: float, now_s: float
) -> Iterator[tuple[str, Path]]:
    """Yield (URL-quoted invocation id, path) of each plan directory older than `older_than_s`."""
    if not base_dir.is_dir():
        return

    for root in base_dir.glob("*-*"):
        try:
            is_old = now_s - root.stat().st_mtime >= older_than_s
        except FileNotFoundError:
            continue
        if is_old:
            yield root.name.rpartition("-")[0], root


class RunningPlans:
    """Tracks this process's plans, and cleans up plan directories of any process in `base_dir`."""

    def __init__(self, base_dir: Path) -> None:
        self._base_dir = base_dir
        self._tasks: dict[InvocationId, set[asyncio.Task[Any]]] = {}

    async def run(self, invocation_id: InvocationId, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run `coroutine` as a task. If `stop` cancels the task, raise AgentRejected."""
        task = asyncio.ensure_future(coroutine)
        tasks = self._tasks.setdefault(invocation_id, set())
        tasks.add(task)
        try:
            return await task
        except asyncio.CancelledError:
            caller = asyncio.current_task()
            if caller is None or caller.cancelling():  # the caller was canceled, not just the task
                raise
            raise AgentRejected("the plan was canceled") from None
        finally:
            tasks.discard(task)
            if not tasks:
                self._tasks.pop(invocation_id, None)

    async def stop(self, invocation_id: InvocationId) -> None:
        """Stop the invocation's plans on this machine, and remove dead processes' directories.

        Waits for the plans of this process to end. Other processes get a stop request, which they
        poll for once a second.
        """
        await self._cancel_tasks(invocation_id)
        for directory in self._base_dir.glob(f"{_quote_id(invocation_id)}-*"):
            await asyncio.to_thread(remove_if_orphaned, directory)

    async def _cancel_tasks(self, invocation_id: InvocationId) -> None:
        if tasks := set(self._tasks.get(invocation_id, ())):
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

    def sweep(self, older_than: timedelta, running_ids: frozenset[InvocationId]) -> int:
        """Stop old plans that aren't in `running_ids`, and remove dead processes' directories.

        Return the number of removed directories.
        """
        running_names = {_quote_id(invocation_id) for invocation_id in running_ids}
        min_age = older_than.total_seconds()
        now = time.time()
        expired_names = {name for name, _ in list_plan_directories(self._base_dir, min_age, now)}

        removed = 0
        for name, path in list_plan_directories(self._base_dir, 0, now):
            request_stop = name in expired_names and name not in running_names
            # A directory without the lock file is still being created.
            if request_stop or (path / OWNER_LOCK_FILE).exists():
                removed += remove_if_orphaned(path, request_stop=request_stop)
        return removed

    @asynccontextmanager
    async def create_directory(
        self, invocation_id: InvocationId, stack: Stack, unit_tools: UnitTools | None = None
    ) -> AsyncIterator[WorkingDirectory]:
        """Create a working directory, and stop its plan if another process requests a stop."""
        name = _quote_id(invocation_id)
        context_manager = create_working_directory(self._base_dir, name, stack, unit_tools)
        # Copying and deleting block, so the context manager is entered and exited in a thread. A
        # thread can't be canceled, so the cleanup has to wait for `creation`.
        creation = asyncio.ensure_future(asyncio.to_thread(context_manager.__enter__))
        watcher: asyncio.Task[None] | None = None
        try:
            directory = await asyncio.shield(creation)
            watcher = asyncio.create_task(self._watch_for_stop(directory, invocation_id))
            yield directory
        finally:
            if watcher is not None:
                watcher.cancel()
            await asyncio.shield(_delete_directory(context_manager, creation))

    async def _watch_for_stop(
        self, directory: WorkingDirectory, invocation_id: InvocationId
    ) -> None:
        while not directory.is_stop_requested():
            await asyncio.sleep(STOP_POLL_INTERVAL.total_seconds())
        await self._cancel_tasks(invocation_id)


async def _delete_directory(
    context_manager: AbstractContextManager[WorkingDirectory],
    creation: "asyncio.Future[WorkingDirectory]",
) -> None:
    """Delete the directory, even if the task was canceled while creating it."""
    await asyncio.wait([creation])
    if creation.exception() is None:
        await asyncio.to_thread(context_manager.__exit__, None, None, None)


def _quote_id(invocation_id: InvocationId) -> str:
    return quote(str(invocation_id), safe="")
