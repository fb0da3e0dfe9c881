import asyncio
import os
import signal
import sys
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from foretell.frozen import replace
from foretell.system.isolation import process, process_tree
from foretell.system.isolation.process import Killed, Limits, run
from foretell.system.isolation.scratch import OWNER_ENV_VAR
from tests.support.waiting import TIMEOUT, skip_time

MIB = 1024**2
LIMITS = Limits(
    timeout=timedelta(seconds=TIMEOUT), memory_bytes=256 * MIB, output_bytes=MIB, network=True
)


def python_argv(source: str, *arguments: str) -> list[str]:
    return [sys.executable, "-I", "-S", "-c", source, *arguments]


async def wait_for_exit(pid: int) -> None:
    """Wait until the process has ended. A zombie counts as ended."""
    while True:
        try:
            state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
        except FileNotFoundError, ProcessLookupError:
            return
        if state == "Z":
            return
        await asyncio.sleep(0.01)


@pytest.fixture
def fifo(tmp_path: Path) -> Path:
    path = tmp_path / "fifo"
    os.mkfifo(path)
    return path


async def read_fifo(path: Path) -> str:
    return await asyncio.to_thread(path.read_text)


# Writes its own PID and its child's, then waits forever; the child ignores the stop signal.
FORKING_SCRIPT = """
import os, signal, sys, time
child = os.fork()
if child == 0:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    while True: time.sleep(100)
with open(sys.argv[1], "w") as file: file.write(f"{os.getpid()} {child}")
while True: time.sleep(100)
"""


async def test_output_and_return_code_are_returned() -> None:
    process = await run(
        python_argv("import sys; print('out'); print('err', file=sys.stderr); sys.exit(3)"),
        limits=LIMITS,
    )
    assert (process.returncode, process.stdout, process.stderr) == (3, b"out\n", b"err\n")
    assert 0 < process.seconds < 20


async def test_stdin_is_passed_and_empty_by_default() -> None:
    echo = python_argv("import sys; sys.stdout.buffer.write(sys.stdin.buffer.read())")
    payload = os.urandom(700_000)
    assert (await run(echo, limits=LIMITS, stdin=payload)).stdout == payload
    assert (await run(echo, limits=LIMITS)).stdout == b""


async def test_the_child_does_not_inherit_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORETELL_SECRET_KEY", "canary")
    argv = python_argv("import os; print(sorted(os.environ))")
    process = await run(argv, limits=LIMITS, env={"GIVEN": "1"})
    assert set(eval(process.stdout)) - {"LC_CTYPE"} == {"GIVEN", "LANG", "PATH", OWNER_ENV_VAR}


async def test_large_output_on_both_streams_does_not_block() -> None:
    argv = python_argv(
        "import os\nfor _ in range(100): os.write(1, b'o'*9000); os.write(2, b'e'*9000)"
    )
    process = await run(argv, limits=LIMITS)
    assert (len(process.stdout), len(process.stderr)) == (900_000, 900_000)


@pytest.mark.parametrize("descriptor", [1, 2])
async def test_too_much_output_is_an_error(descriptor: int) -> None:
    argv = python_argv(f"import os\nwhile True: os.write({descriptor}, b'x' * 65536)")
    with pytest.raises(process.OutputTooLarge, match=r"python.* printed more than 1,048,576 bytes"):
        await run(argv, limits=LIMITS)


async def test_a_timeout_kills_grandchildren_too(fifo: Path) -> None:
    limits = replace(LIMITS, grace_period=timedelta(milliseconds=200))
    task = asyncio.ensure_future(run(python_argv(FORKING_SCRIPT, str(fifo)), limits=limits))
    pids = await read_fifo(fifo)
    skip_time(limits.timeout)
    with pytest.raises(process.TimedOut, match=r"did not finish within 300 s.*raise its timeout"):
        await task
    async with asyncio.timeout(TIMEOUT):
        for pid in pids.split():
            await wait_for_exit(int(pid))


async def test_a_cancellation_kills_grandchildren_too(fifo: Path) -> None:
    task = asyncio.ensure_future(run(python_argv(FORKING_SCRIPT, str(fifo)), limits=LIMITS))
    parent, child = map(int, (await read_fifo(fifo)).split())
    assert process_tree.measure_session_memory(parent).keys() == {parent, child}
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    async with asyncio.timeout(TIMEOUT):
        await wait_for_exit(parent)
        await wait_for_exit(child)


async def test_a_canceled_run_waits_until_a_killed_tool_has_ended(fifo: Path) -> None:
    script = """
import os, signal, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
held = bytearray(b"x") * 50_000_000  # so that the exit takes a moment
open(sys.argv[1], "w").write(str(os.getpid()))
time.sleep(100)
"""
    limits = replace(LIMITS, grace_period=timedelta(0))
    task = asyncio.ensure_future(run(python_argv(script, str(fifo)), limits=limits))
    pid = int(await read_fifo(fifo))
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    with pytest.raises(ProcessLookupError):
        os.kill(pid, 0)


async def test_the_stop_signal_is_sent_before_sigkill(fifo: Path, tmp_path: Path) -> None:
    script = """
import signal, sys, time
def end(number, frame):
    open(sys.argv[2], "w").write(str(number)); sys.exit(0)
signal.signal(signal.SIGINT, end)
open(sys.argv[1], "w").write("ready")
while True: time.sleep(100)
"""
    signal_file = tmp_path / "note"
    stop_limits = replace(LIMITS, stop_signal=signal.SIGINT)
    task = asyncio.ensure_future(
        run(python_argv(script, str(fifo), str(signal_file)), limits=stop_limits)
    )
    assert await read_fifo(fifo) == "ready"
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert signal_file.read_text() == str(int(signal.SIGINT))


async def test_background_processes_are_killed_when_the_tool_ends() -> None:
    argv = python_argv(
        "import os, time\npid = os.fork()\nif pid == 0:\n    time.sleep(1000)\nprint(pid)"
    )
    process = await run(argv, limits=LIMITS)
    async with asyncio.timeout(TIMEOUT):
        await wait_for_exit(int(process.stdout))


@pytest.mark.skipif(not process_tree.can_measure(), reason="no /proc: memory is capped instead")
async def test_the_memory_limit_includes_descendants() -> None:
    script = """
import os, time
os.fork()
held = bytearray(os.urandom(1)) * (80 * 1024 ** 2)
while True: time.sleep(100)
"""
    with pytest.raises(process.MemoryExceeded, match="more than 125,829,120 bytes of memory"):
        await run(python_argv(script), limits=replace(LIMITS, memory_bytes=120 * MIB))


async def test_without_proc_the_address_space_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process_tree, "can_measure", lambda: False)
    process = await run(python_argv("b'x' * (3 * 1024 ** 3)"), limits=LIMITS)
    assert process.returncode == 1
    assert b"MemoryError" in process.stderr
    assert (await run(python_argv("print(1)"), limits=LIMITS)).stdout == b"1\n"


async def test_the_size_of_written_files_is_limited(tmp_path: Path) -> None:
    path = str(tmp_path / "file")
    write = python_argv(f"import pathlib; pathlib.Path({path!r}).write_text('x'); print('written')")
    limits = replace(LIMITS, file_bytes=0)
    process = await run(write, limits=limits)
    assert process.returncode != 0
    assert (tmp_path / "file").read_bytes() == b""
    assert (await run(python_argv("print('a pipe is no file')"), limits=limits)).returncode == 0
    assert (await run(write, limits=LIMITS)).stdout == b"written\n"


async def test_a_missing_tool_is_an_error_with_a_solution(tmp_path: Path) -> None:
    with pytest.raises(process.ExecutableNotFound, match=r"nosuch was not found.*put it on PATH"):
        await run(["nosuch"], limits=LIMITS)
    not_executable = tmp_path / "plain"
    not_executable.write_text("")
    with pytest.raises(
        process.ExecutableNotFound, match="plain was not found, or isn't executable"
    ):
        await run([str(not_executable)], limits=LIMITS)
    broken = tmp_path / "broken"
    broken.write_text("#!/nowhere/at/all\n")
    broken.chmod(0o755)
    with pytest.raises(process.ExecutableNotFound, match="broken could not be started"):
        await run([str(broken)], limits=LIMITS)


async def test_errors_do_not_contain_arguments() -> None:
    cases = [
        (["/nowhere/nosuch", "canary"], LIMITS),
        (
            python_argv("while True: pass", "canary"),
            replace(LIMITS, timeout=timedelta(milliseconds=50)),
        ),
        (python_argv("print('x' * 2000000)", "canary"), LIMITS),
    ]
    for argv, limits in cases:
        with pytest.raises(process.ProcessError) as caught:
            await run(argv, limits=limits)
        assert "canary" not in str(caught.value)


async def test_without_network_localhost_is_unreachable() -> None:
    server = await asyncio.start_server(lambda _r, w: w.close(), "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    argv = python_argv(
        "import socket, sys; socket.create_connection(('127.0.0.1', int(sys.argv[1])))"
    )
    async with server:
        assert (await run([*argv, str(port)], limits=LIMITS)).returncode == 0
        offline_result = await run([*argv, str(port)], limits=replace(LIMITS, network=False))
    is_isolated = process.describe_network_isolation().startswith("unshare")
    assert (offline_result.returncode != 0) == is_isolated


async def test_many_concurrent_children_leave_no_open_files() -> None:
    await run(["true"], limits=LIMITS)
    before = len(os.listdir("/proc/self/fd"))
    await asyncio.gather(*(run(["true"], limits=LIMITS) for _ in range(20)))
    assert len(os.listdir("/proc/self/fd")) <= before + 1


async def test_a_tool_does_not_start_in_our_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Our working directory can be the checkout of a pull request."""
    (tmp_path / "base64.py").write_text("print('code of the pull request')")
    monkeypatch.chdir(tmp_path)
    completed = await run([sys.executable, "-m", "base64"], limits=LIMITS, stdin=b"a")
    assert completed.stdout == b"YQ==\n"


@pytest.mark.parametrize("entry", [".", "", "bin/.."])
async def test_a_relative_entry_of_path_is_not_searched(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, entry: str
) -> None:
    (tmp_path / "bin").mkdir()
    (tmp_path / "echo").write_text("#!/bin/sh\necho code of the pull request")
    (tmp_path / "echo").chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{entry}:{os.defpath}")
    assert (await run(["echo", "a"], limits=LIMITS)).stdout == b"a\n"


async def test_without_files_in_memory_the_input_goes_through_a_pipe(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As on macOS. A temporary file would put secrets on the disk."""
    monkeypatch.setattr("foretell.system.isolation.pipes.sys", SimpleNamespace(platform="darwin"))
    script = "test -p /dev/stdin && wc -c"
    completed = await run(["sh", "-c", script], limits=LIMITS, stdin=bytes(MIB))
    assert int(completed.stdout) == MIB
    assert (await run(["true"], limits=LIMITS, stdin=bytes(MIB))).returncode == 0


async def test_a_child_with_a_file_limit_of_zero_writes_nothing(tmp_path: Path) -> None:
    limits = replace(LIMITS, file_bytes=0)
    completed = await run(["tee", "copy"], limits=limits, cwd=tmp_path, stdin=b"secret")
    assert completed.returncode != 0
    assert (tmp_path / "copy").read_bytes() == b""


ABANDONING_SCRIPT = """
import asyncio, datetime
from foretell.system.isolation.process import Limits, run
from foretell.system.isolation.sandbox import FunctionSandbox

async def start_tool():
    await run(["sleep", "60"], limits=Limits(datetime.timedelta(seconds=60), 2**30, 1000, True))

async def start_sandbox():
    await FunctionSandbox().run(len, "")

async def abandon(start, iterations):
    task = asyncio.ensure_future(start())
    for _ in range(iterations):
        await asyncio.sleep(0)

for start in (start_tool, start_sandbox):
    for iterations in range(20):
        asyncio.run(abandon(start, iterations))
"""


@pytest.mark.slow
async def test_the_event_loop_can_end_while_a_child_is_starting() -> None:
    """An error in one task ends a command while its other tasks are at any point of their work."""
    limits = replace(LIMITS, memory_bytes=1024 * MIB)
    completed = await run([sys.executable, "-W", "error", "-c", ABANDONING_SCRIPT], limits=limits)
    assert (completed.returncode, completed.stderr) == (0, b"")


@pytest.mark.parametrize(
    "script", ["kill -KILL $$", "exit 137", "echo fatal error: out of memory >&2; exit 2"]
)
async def test_a_tool_that_the_machine_ends_has_no_result(script: str) -> None:
    limits = Limits(timedelta(seconds=TIMEOUT), 1024**3, 1024, network=True)
    with pytest.raises(Killed, match="enough memory"):
        await run(["sh", "-c", script], limits=limits)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can open stdin again")
async def test_a_tool_can_open_its_input_twice() -> None:
    completed = await run(["cat", "/dev/stdin", "/dev/stdin"], limits=LIMITS, stdin=b"a")
    assert completed.stdout == b"aa"
