"""The embedded PostgreSQL is shared by processes, and restarted after a crash."""

import asyncio
import os
import pwd
import signal
import stat
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

import psycopg
import pytest

from foretell.errors import Unavailable
from foretell.server.store.embedded import EmbeddedPostgres, accounts
from foretell.server.store.embedded import server as server_module
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

JOIN_AND_WAIT = """
import asyncio, sys
from pathlib import Path
from foretell.server.store.embedded import EmbeddedPostgres

async def main():
    async with EmbeddedPostgres(Path(sys.argv[1]), ephemeral=True) as dsn:
        print(dsn, flush=True)
        await asyncio.to_thread(sys.stdin.readline)

asyncio.run(main())
"""


@pytest.fixture
def directory() -> Iterator[Path]:
    # A short path that the server's account can access, even if root runs the tests.
    with tempfile.TemporaryDirectory(prefix="fe-") as name:
        Path(name).chmod(0o711)
        yield Path(name)


@pytest.fixture(scope="module")
def template() -> Iterator[Path]:
    async def create(directory: Path) -> None:
        async with EmbeddedPostgres(directory, ephemeral=True):
            pass

    with tempfile.TemporaryDirectory(prefix="fe-") as name:
        asyncio.run(create(Path(name)))
        yield Path(name)


@pytest.fixture
def used_directory(directory: Path, template: Path) -> Path:
    """Return a directory with a stopped cluster. Copying one is much faster than `initdb`."""
    subprocess.run(["cp", "-a", template / "postgres", directory], check=True)
    return directory


def read_server_pid(directory: Path) -> int:
    return int((directory / "postgres/data/postmaster.pid").read_text().split("\n")[0])


async def query(dsn: str, statement: str) -> object:
    async with await psycopg.AsyncConnection.connect(dsn, autocommit=True) as connection:
        cursor = await connection.execute(statement.encode())
        row = await cursor.fetchone() if cursor.description else None
        return row and row[0]


async def is_reachable(dsn: str) -> bool:
    try:
        return await query(dsn, "SELECT 1") == 1
    except psycopg.OperationalError:
        return False


@asynccontextmanager
async def run_other_process(directory: Path) -> AsyncIterator[asyncio.subprocess.Process]:
    child = await asyncio.create_subprocess_exec(  # noqa: TID251
        *(sys.executable, "-c", JOIN_AND_WAIT, str(directory)),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    try:
        yield child
    finally:
        if child.returncode is None:
            child.kill()
        await child.communicate()


async def read_line(child: asyncio.subprocess.Process) -> str:
    assert child.stdout is not None
    return (await child.stdout.readline()).decode().strip()


@contextmanager
def mount_tmpfs(directory: Path, option: str) -> Iterator[None]:
    argv = ["mount", "-t", "tmpfs", "-o", option, "tmpfs", str(directory)]
    if subprocess.run(argv, capture_output=True, check=False).returncode != 0:
        pytest.skip("mounting is not allowed here")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", str(directory)], check=True)


async def test_a_server_starts_responds_and_stops(directory: Path) -> None:
    async with EmbeddedPostgres(directory, ephemeral=True) as dsn:
        assert await query(dsn, "SELECT 1") == 1
        assert str(await query(dsn, "SHOW listen_addresses")) == ""
    assert not await is_reachable(dsn)
    assert not (directory / "postgres/data/postmaster.pid").exists()


async def test_start_and_stop_are_idempotent(used_directory: Path) -> None:
    server = EmbeddedPostgres(used_directory, ephemeral=True)
    assert await server.start() == await server.start()
    await server.stop()
    await server.stop()


async def test_data_survives_a_restart(directory: Path) -> None:
    async with EmbeddedPostgres(directory) as dsn:
        assert await query(dsn, "SHOW fsync") == "on"
        await query(dsn, "CREATE TABLE kept AS SELECT 7 AS n")
    async with EmbeddedPostgres(directory) as dsn:
        assert await query(dsn, "SELECT n FROM kept") == 7


async def test_two_users_in_one_process_share_the_server(directory: Path) -> None:
    first, second = (EmbeddedPostgres(directory, ephemeral=True) for _ in range(2))
    dsns = await asyncio.gather(first.start(), second.start())
    assert dsns[0] == dsns[1]
    await first.stop()
    assert await is_reachable(dsns[1])
    await second.stop()
    assert not await is_reachable(dsns[1])


async def test_the_last_process_stops_the_shared_server(used_directory: Path) -> None:
    server = EmbeddedPostgres(used_directory, ephemeral=True)
    dsn = await server.start()
    async with run_other_process(used_directory) as child:
        assert await read_line(child) == dsn
        await server.stop()
        assert await is_reachable(dsn)
        await child.communicate(b"\n")
        assert child.returncode == 0
    assert not await is_reachable(dsn)


async def test_the_server_stops_after_its_only_user_was_killed(used_directory: Path) -> None:
    async with run_other_process(used_directory) as child:
        dsn = await read_line(child)
        pid = read_server_pid(used_directory)
        child.kill()
        await child.wait()
    async with asyncio.timeout(TIMEOUT):
        while await is_reachable(dsn):
            await asyncio.sleep(0.01)
    async with EmbeddedPostgres(used_directory, ephemeral=True) as new_dsn:
        assert new_dsn == dsn
        assert read_server_pid(used_directory) != pid


async def test_a_new_user_gets_a_server_while_the_last_one_is_killed(used_directory: Path) -> None:
    async with run_other_process(used_directory) as child:
        await read_line(child)
        child.kill()
        async with EmbeddedPostgres(used_directory, ephemeral=True) as dsn:
            assert await query(dsn, "SELECT pg_sleep(0.2) IS NOT NULL")


async def test_killing_one_user_does_not_stop_the_server(used_directory: Path) -> None:
    async with EmbeddedPostgres(used_directory, ephemeral=True) as dsn:
        pid = read_server_pid(used_directory)
        async with run_other_process(used_directory) as child:
            await read_line(child)
            child.kill()
            await child.wait()
        assert await is_reachable(dsn)
        assert read_server_pid(used_directory) == pid


async def test_a_killed_server_is_restarted_with_its_data(used_directory: Path) -> None:
    server = EmbeddedPostgres(used_directory)
    dsn = await server.start()
    await query(dsn, "CREATE TABLE kept AS SELECT 7 AS n")
    os.kill(read_server_pid(used_directory), signal.SIGKILL)
    restarted = EmbeddedPostgres(used_directory)
    dsn = await restarted.start()
    assert await query(dsn, "SELECT n FROM kept") == 7
    await restarted.stop()
    await server.stop()
    assert not await is_reachable(dsn)


async def test_a_stale_pid_file_with_the_id_of_another_process_is_ignored(
    used_directory: Path,
) -> None:
    async with EmbeddedPostgres(used_directory, ephemeral=True):
        text = (used_directory / "postgres/data/postmaster.pid").read_text()
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        stale = used_directory / "postgres/data/postmaster.pid"
        stale.write_text("\n".join([str(child.pid), *text.split("\n")[1:]]))
        async with EmbeddedPostgres(used_directory, ephemeral=True) as dsn:
            assert await query(dsn, "SELECT 1") == 1
        assert child.poll() is None


async def test_a_killed_server_is_restarted_while_it_is_used(used_directory: Path) -> None:
    async with EmbeddedPostgres(used_directory, ephemeral=True) as dsn:
        await query(dsn, "CREATE TABLE kept AS SELECT 7 AS n")
        killed_pid = read_server_pid(used_directory)
        os.kill(killed_pid, signal.SIGKILL)
        async with asyncio.timeout(TIMEOUT):
            while Path(f"/proc/{killed_pid}").exists() or not await is_reachable(dsn):
                await asyncio.sleep(0.05)
        assert await query(dsn, "SELECT n FROM kept") == 7
        new_pid = read_server_pid(used_directory)
    assert not await is_reachable(dsn)
    # PostgreSQL removes its PID file shortly before its process ends.
    async with asyncio.timeout(TIMEOUT):
        while Path(f"/proc/{new_pid}").exists():
            await asyncio.sleep(0.01)


async def test_an_interrupted_initialization_is_repeated(directory: Path) -> None:
    leftover = directory / "postgres" / "unfinished"
    leftover.mkdir(parents=True)
    (leftover / "PG_VERSION").write_text("18\n")
    async with EmbeddedPostgres(directory, ephemeral=True) as dsn:
        assert await is_reachable(dsn)


async def test_other_users_cannot_connect(used_directory: Path) -> None:
    async with EmbeddedPostgres(used_directory, ephemeral=True) as dsn:
        data_directory = used_directory / "postgres" / "data"
        assert stat.S_IMODE(data_directory.stat().st_mode) == 0o700
        assert stat.S_IMODE((data_directory / ".s.PGSQL.5432").stat().st_mode) == 0o700
        with pytest.raises(psycopg.OperationalError, match=r"no pg_hba\.conf entry"):
            await query(dsn.replace("foretell@", "postgres@"), "SELECT 1")


async def test_a_long_path_with_a_comma_works(directory: Path) -> None:
    deep = directory / ("a," + "x" * 120)
    async with EmbeddedPostgres(deep, ephemeral=True) as dsn:
        assert await is_reachable(dsn)


async def test_a_cluster_of_another_version_is_not_changed(used_directory: Path) -> None:
    version_file = used_directory / "postgres/data/PG_VERSION"
    version_file.write_text("15\n")
    with pytest.raises(Unavailable, match=r"created by PostgreSQL 15.*FORETELL_DATABASE_URL"):
        await EmbeddedPostgres(used_directory, ephemeral=True).start()


async def test_missing_binaries_for_this_platform_are_an_error_with_a_solution(
    monkeypatch: pytest.MonkeyPatch, directory: Path
) -> None:
    monkeypatch.setattr(server_module, "PACKAGE", "no_such_package")
    with pytest.raises(Unavailable, match="FORETELL_DATABASE_URL"):
        await EmbeddedPostgres(directory).start()


async def test_a_file_instead_of_a_data_directory_is_an_error(directory: Path) -> None:
    (directory / "data").write_text("")
    with pytest.raises(Unavailable, match="File exists"):
        await EmbeddedPostgres(directory / "data").start()


@pytest.mark.parametrize(("last_user", "expected_uid"), [("nobody", 2), ("mail", 1)])
def test_root_runs_initdb_as_nobody_or_the_first_other_user(
    monkeypatch: pytest.MonkeyPatch, last_user: str, expected_uid: int
) -> None:
    users = [
        pwd.struct_passwd((name, "x", uid, uid, "", "/", "/bin/sh"))
        for uid, name in enumerate(["root", "daemon", last_user])
    ]
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(pwd, "getpwall", lambda: users)
    account = accounts.choose_initdb_account()
    assert account is not None
    assert account.uid == expected_uid


@pytest.mark.skipif(os.geteuid() != 0, reason="only root runs the server as another user")
class TestAsRoot:
    async def test_the_server_runs_as_an_unused_account(self, directory: Path) -> None:
        users = Path("/etc/passwd").read_text()
        async with EmbeddedPostgres(directory, ephemeral=True):
            status = Path(f"/proc/{read_server_pid(directory)}/status").read_text()
        assert "Uid:\t60743\t60743\t60743\t60743" in status
        assert Path("/etc/passwd").read_text() == users

    async def test_tools_in_a_private_directory_are_copied(
        self, directory: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        private_directory = directory / "closed"
        private_directory.mkdir(mode=0o700)
        inside = private_directory / "site-packages"
        inside.symlink_to(server_module.find_bin_dir().parent.parent.parent)
        monkeypatch.setattr(server_module, "_is_accessible", lambda *_: False)
        async with EmbeddedPostgres(directory / "d", ephemeral=True) as dsn:
            assert await is_reachable(dsn)
            tool = os.readlink(f"/proc/{read_server_pid(directory / 'd')}/exe")
        assert Path(tool).is_relative_to(directory / "d" / "postgres")

    async def test_a_directory_that_the_server_cannot_enter_is_named(self, directory: Path) -> None:
        private_directory = directory / "closed"
        private_directory.mkdir(mode=0o700)
        with pytest.raises(Unavailable, match=f"can't access {private_directory}"):
            await EmbeddedPostgres(private_directory / "deeper" / "data").start()

    async def test_a_full_disk_is_an_error(self, directory: Path) -> None:
        with mount_tmpfs(directory, "size=8m"), pytest.raises(Unavailable, match="disk is full"):
            await EmbeddedPostgres(directory / "data").start()

    async def test_a_read_only_disk_is_an_error(self, directory: Path) -> None:
        with mount_tmpfs(directory, "ro"), pytest.raises(Unavailable, match="disk is read-only"):
            await EmbeddedPostgres(directory / "data").start()
