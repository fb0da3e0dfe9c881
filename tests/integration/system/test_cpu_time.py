"""The time limit of a tool without network, and of a call in the sandbox, counts CPU time."""

import os
import subprocess
import sys
from datetime import timedelta

import pytest

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.system.isolation.process import Limits, MemoryExceeded, TimedOut, run
from foretell.system.isolation.process_tree import can_measure
from foretell.system.isolation.sandbox import Sandbox
from foretell.system.settings.read import read_settings

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not can_measure(), reason="without /proc, limits count the wall clock"),
]

MIB = 1024**2
LIMITS = Limits(timedelta(seconds=0.5), 128 * MIB, MIB, network=False, grace_period=timedelta(0))
PRELUDE = """
import contextlib, os, threading, time
def work(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end: pass
"""


async def run_as_tool(source: str, limits: Limits = LIMITS) -> None:
    completed = await run([sys.executable, "-I", "-S", "-c", PRELUDE + source], limits=limits)
    assert completed.returncode == 0, completed.stderr


async def run_in_sandbox(source: str, limits: Limits = LIMITS) -> None:
    async with Sandbox("builtins:exec", limits) as sandbox:
        await sandbox.call(f"exec({PRELUDE + source!r}, {{}})")


@pytest.fixture(params=[run_as_tool, run_in_sandbox])
def execute(request):
    return request.param


@pytest.fixture
def busy_processor():
    processor = min(os.sched_getaffinity(0))
    with subprocess.Popen(["sh", "-c", "while :; do :; done"]) as loop:
        os.sched_setaffinity(loop.pid, {processor})
        yield processor
        loop.kill()


async def test_waiting_for_a_processor_does_not_count(execute, busy_processor):
    """The first thread sleeps, as in a Go program. The other gets a hundredth of a processor."""
    await execute(f"""
def work_with_lowest_priority():
    os.sched_setaffinity(0, [{busy_processor}])
    os.nice(19)
    with contextlib.suppress(OSError), open("/proc/self/autogroup", "w") as session:
        session.write("19")
    work(0.02)
thread = threading.Thread(target=work_with_lowest_priority)
thread.start()
thread.join()
""")


async def test_short_pauses_between_work_do_not_add_up(execute):
    limits = replace(LIMITS, timeout=timedelta(seconds=1))
    await execute("for _ in range(4): work(0.15); time.sleep(0.35)", limits)


@pytest.mark.parametrize(
    "source",
    [
        "while True: pass",
        "os.fork() and os.wait()\nwhile True: pass",
        "while True:\n  if not os.fork(): work(0.02); os._exit(0)\n  os.wait()",
    ],
    ids=["itself", "a child", "children that end"],
)
async def test_a_loop_is_stopped(execute, source):
    message = r"within 0\.5 s of CPU time and was stopped: .* set FORETELL_LIMIT_FACTOR=2$"
    with pytest.raises(TimedOut, match=message):
        await execute(source)


@pytest.mark.parametrize(
    "source",
    ["time.sleep(1000)", "while True: time.sleep(0.05)", "os.kill(os.getpid(), 19)"],
    ids=["sleeps", "polls", "is suspended"],
)
async def test_a_process_that_only_waits_is_stopped(execute, source):
    with pytest.raises(TimedOut, match=r"within 0\.5 s without progress and was stopped"):
        await execute(source)


async def test_each_call_in_the_sandbox_has_the_whole_limit():
    async with Sandbox("builtins:exec", LIMITS) as sandbox:
        for _ in range(3):
            assert await sandbox.call(f"exec({PRELUDE + 'work(0.25)'!r}, {{}})") is None


async def test_the_factor_raises_the_limits_on_time_and_memory(execute, monkeypatch):
    needs_memory = "data = b'x' * 150 * 1024**2; time.sleep(0.4)"
    patient = replace(LIMITS, timeout=timedelta(seconds=60))
    with pytest.raises(MemoryExceeded, match=r"134,217,728 bytes.* set FORETELL_LIMIT_FACTOR=2$"):
        await execute(f"{needs_memory}; time.sleep(50)", patient)

    monkeypatch.setenv("FORETELL_LIMIT_FACTOR", "2.5")

    await execute(needs_memory, patient)
    with pytest.raises(TimedOut, match=r"within 1\.25 s of CPU time.* FORETELL_LIMIT_FACTOR=5$"):
        await execute("while True: pass")


async def test_a_tool_with_network_stays_on_the_wall_clock(monkeypatch):
    monkeypatch.setenv("FORETELL_LIMIT_FACTOR", "10")
    with pytest.raises(TimedOut, match=r"within 0\.5 s and was stopped: raise its timeout"):
        await run_as_tool("while True: work(0.06); time.sleep(0.1)", replace(LIMITS, network=True))


@pytest.mark.parametrize("text", ["0", "0.5", "twice", "inf", "101"])
def test_an_invalid_factor_is_refused(text):
    with pytest.raises(InvalidRequest, match="FORETELL_LIMIT_FACTOR: expected a number from 1 to"):
        read_settings({"FORETELL_LIMIT_FACTOR": text})
