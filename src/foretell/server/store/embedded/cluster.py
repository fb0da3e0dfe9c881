"""Create, start and stop a PostgreSQL cluster: one server with its data directory.

Several processes share the cluster, so hold `locks.lock_server` when you call `create`,
`ensure_running` or `stop`. All files are in one directory:

    postgres_dir/
    ├── data/                         the databases, the socket and `postmaster.pid`
    ├── unfinished/                   becomes `data/` once `initdb` has succeeded
    ├── pg_hba.conf, pg_ident.conf    who can connect; rewritten at each start
    └── initdb.log, server.log, reaper.log

Source: PostgreSQL 18, "Database File Layout".
"""

import asyncio
import os
import shutil
import signal
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from foretell.errors import Unavailable
from foretell.frozen import Frozen
from foretell.server.store.embedded import reaper
from foretell.server.store.embedded.accounts import (
    ROLE,
    choose_initdb_account,
    format_hba,
    format_ident,
)
from foretell.server.store.embedded.advice import suggest_fix
from foretell.server.store.embedded.locks import POLL_SECONDS, open_usage_lock
from foretell.server.store.embedded.reaper import is_server_process
from foretell.system.isolation.daemon import Account, Daemon, spawn

# Long enough for PostgreSQL to replay its write-ahead log after a crash.
START_SECONDS = 300.0
STOP_SECONDS = 60.0
SHARED_MEMORY_IN_USE = "pre-existing shared memory block"
"""PostgreSQL logs this and exits if processes of a killed server are still running."""
LOG_LIMIT_BYTES = 10_000_000

SERVER_SETTINGS = (
    "listen_addresses=",  # no TCP
    "log_checkpoints=off",
    "unix_socket_directories=.",  # the data directory
    "unix_socket_permissions=0700",
)
# The tests' cluster doesn't have to survive a power outage.
EPHEMERAL_SETTINGS = ("fsync=off", "full_page_writes=off")

STATUS_LINE = 7
"""The index of the line in `postmaster.pid` with "starting" or "ready". The pid is at index 0."""


class Cluster(Frozen):
    """The PostgreSQL server in `postgres_dir`.

    Attributes:
        ephemeral: Whether to turn off durability, for tests.
        account: The OS account that the server runs as, or None for the current user.
    """

    postgres_dir: Path
    bin_dir: Path
    ephemeral: bool
    account: Account | None

    @property
    def pgdata(self) -> Path:
        return self.postgres_dir / "data"

    async def create(self) -> None:
        """Create the data directory with `initdb`. Cleans up an interrupted attempt first."""
        staging_dir = self.postgres_dir / "unfinished"
        shutil.rmtree(staging_dir, ignore_errors=True)
        staging_dir.mkdir(mode=0o700)
        initdb_account = choose_initdb_account()
        _change_owner(staging_dir, initdb_account)

        # "-A reject" only affects the `pg_hba.conf` that initdb writes. The server uses ours.
        argv: list[str | Path] = [self.bin_dir / "initdb", "-D", staging_dir, "-U", ROLE]
        argv += ["-A", "reject", "-E", "UTF8", "--locale-provider=builtin", "--locale=C.UTF-8"]
        if self.ephemeral:
            argv.append("--no-sync")
        child = self._spawn(argv, self.postgres_dir / "initdb.log", initdb_account)
        await _wait_until(lambda: child.read_exit_code() is not None, START_SECONDS)
        if child.read_exit_code() != 0:
            raise self._make_error("create its files", child.read_log_tail())

        _change_owner(staging_dir, self.account)
        staging_dir.rename(self.pgdata)

    async def ensure_running(self) -> None:
        """Start the server unless it's running, and wait until it accepts connections."""
        try:
            async with asyncio.timeout(START_SECONDS):
                while not self._is_ready():
                    if self.read_server_pid() is None:
                        await self._launch()
                    await asyncio.sleep(POLL_SECONDS)
        except TimeoutError as error:
            problem = f"it was not ready after {START_SECONDS:g} seconds"
            raise self._make_error("start", problem) from error

    async def stop(self) -> None:
        """Stop the server and wait until it has written its checkpoint and exited."""
        pid = self.read_server_pid()
        if pid is None:
            return
        try:
            os.kill(pid, signal.SIGINT)  # PostgreSQL's "fast shutdown"
            await _wait_until(lambda: self.read_server_pid() != pid, STOP_SECONDS)
        except ProcessLookupError:
            return
        except TimeoutError as error:
            problem = f"it was still running after {STOP_SECONDS:g} seconds"
            raise self._make_error("stop", problem) from error

    def read_server_pid(self) -> int | None:
        """Return the pid of the running server, or None. Ignores a stale pid file."""
        return read_pid_file(self.pgdata).find_running_pid()

    async def _launch(self) -> None:
        """Try to start the server. Returns without an error if an old one is still exiting."""
        self._write_access_rules()
        self._replace_stale_pid()

        child = self._spawn(self._make_server_command(), self._rotate_log(), self.account)
        await _wait_until(
            lambda: self._is_ready() or child.read_exit_code() is not None, START_SECONDS
        )
        if self._is_ready():
            self._start_reaper(child.pid)
            return

        output = child.read_log_tail()
        if SHARED_MEMORY_IN_USE in output:
            return  # `ensure_running` tries again
        raise self._make_error("start", output or f"it exited with code {child.read_exit_code()}")

    def _make_server_command(self) -> list[str | Path]:
        settings = [
            *SERVER_SETTINGS,
            f"hba_file={self.postgres_dir / 'pg_hba.conf'}",
            f"ident_file={self.postgres_dir / 'pg_ident.conf'}",
        ]
        if self.ephemeral:
            settings += EPHEMERAL_SETTINGS

        argv: list[str | Path] = [self.bin_dir / "postgres", "-D", self.pgdata]
        for setting in settings:
            argv += ["-c", setting]
        return argv

    def _start_reaper(self, pid: int) -> None:
        """Start the process that stops the server if all its clients are killed.

        A failure to start it is ignored. The server then keeps running if its clients are killed,
        and the next Foretell process reuses it.
        """
        fd = open_usage_lock(self.postgres_dir)
        try:
            with suppress(OSError):
                spawn(
                    [sys.executable, "-I", "-S", Path(reaper.__file__), str(pid), self.pgdata],
                    cwd=Path("/"),
                    log=self.postgres_dir / "reaper.log",
                    env={},
                    stdin=fd,
                )
        finally:
            os.close(fd)

    def _rotate_log(self) -> Path:
        """Rotate the server's log if it's too large, and return its path."""
        log = self.postgres_dir / "server.log"
        if log.exists() and log.stat().st_size > LOG_LIMIT_BYTES:
            log.replace(self.postgres_dir / "server.log.old")
        return log

    def _spawn(self, argv: list[str | Path], log: Path, account: Account | None) -> Daemon:
        try:
            return spawn(argv, cwd=self.postgres_dir, log=log, env={"LC_ALL": "C"}, account=account)
        except OSError as error:
            raise self._make_error("start", str(error)) from error

    def _is_ready(self) -> bool:
        return read_pid_file(self.pgdata).is_ready()

    def _replace_stale_pid(self) -> None:
        """Replace the pid in a stale pid file with our own.

        An unrelated process may have the old pid by now, and PostgreSQL would then refuse to start.
        It accepts our pid, because we are its parent process. Don't delete the file: PostgreSQL
        needs the other lines to detect sessions of a killed server that still use shared memory.
        """
        pid_file = read_pid_file(self.pgdata)
        if pid_file.lines:
            text = "\n".join([str(os.getpid()), *pid_file.lines[1:]])
            _write_file(pid_file.path, text, os.O_TRUNC)

    def _write_access_rules(self) -> None:
        """Write `pg_hba.conf` and `pg_ident.conf`.

        They are kept outside the data directory, because that directory may belong to another user.
        """
        for name, text in (("pg_hba.conf", format_hba()), ("pg_ident.conf", format_ident())):
            _write_file(self.postgres_dir / name, text, os.O_TRUNC | os.O_CREAT)
            _change_owner(self.postgres_dir / name, self.account)

    def _make_error(self, action: str, output: str) -> Unavailable:
        return Unavailable(
            f"The embedded database in {self.postgres_dir} could not {action}: "
            f"{output.strip() or 'no output'}\n{suggest_fix(output)}"
        )


class PidFile(Frozen):
    """`postmaster.pid` at one moment, so that its pid and its status belong to the same server.

    A killed server leaves that file behind, so its pid is always checked against the running
    processes.

    Source: PostgreSQL 18, `src/include/utils/pidfile.h`.

    Attributes:
        lines: Empty if the file doesn't exist.
    """

    path: Path
    lines: list[str]

    def find_running_pid(self) -> int | None:
        """Return the pid of the server, or None if the file is missing or stale."""
        if not self.lines or not self.lines[0].isdecimal():
            return None
        pid = int(self.lines[0])
        return pid if pid and is_server_process(pid, self.path.parent) else None

    def is_ready(self) -> bool:
        """Return whether the server is running and has finished starting."""
        status = self.lines[STATUS_LINE].strip() if len(self.lines) > STATUS_LINE else ""
        return status == "ready" and self.find_running_pid() is not None


def read_pid_file(pgdata: Path) -> PidFile:
    """Return the current content of `postmaster.pid` in the data directory `pgdata`."""
    path = pgdata / "postmaster.pid"
    try:
        return PidFile(path, path.read_text().split("\n"))
    except FileNotFoundError:
        return PidFile(path, [])


async def _wait_until(condition: Callable[[], bool], seconds: float) -> None:
    """Poll until `condition` is true. Raises TimeoutError after `seconds`."""
    async with asyncio.timeout(seconds):
        while not condition():
            await asyncio.sleep(POLL_SECONDS)


def _write_file(path: Path, text: str, flags: int) -> None:
    """Write without following links: the directory may belong to another user."""
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_NOFOLLOW | flags, 0o600), "w") as file:
        file.write(text)


def _change_owner(path: Path, owner: Account | None) -> None:
    """Change the owner of `path` recursively. Does nothing if `owner` is None."""
    if owner is None:
        return
    os.chown(path, owner.uid, owner.gid)
    for directory, directories, files in os.walk(path):
        for name in (*directories, *files):
            os.chown(Path(directory) / name, owner.uid, owner.gid, follow_symlinks=False)
