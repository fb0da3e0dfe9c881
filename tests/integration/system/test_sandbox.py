import asyncio
import json
import os
import pickle
import sys
from collections import Counter
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path
from types import MappingProxyType

import pytest

from foretell.bugs import SandboxBug, format_stack, name_type
from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.kubernetes.diff import compare
from foretell.kubernetes.findings.cluster import Address
from foretell.system.isolation import process, sandbox_pool
from foretell.system.isolation.process import Limits, MemoryExceeded
from foretell.system.isolation.process_tree import can_measure, measure_tree_memory
from foretell.system.isolation.sandbox import (
    FunctionFailed,
    FunctionSandbox,
    Isolation,
    Sandbox,
    ThreadIsolation,
)
from foretell.system.isolation.sandbox_pool import ChildDied
from foretell.system.isolation.scratch import OWNER_ENV_VAR, get_scratch_directory
from foretell.text.yaml import LoadedDocument, load_documents
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


MIB = 1024**2
LIMITS = Limits(
    timeout=timedelta(seconds=TIMEOUT), memory_bytes=128 * MIB, output_bytes=MIB, network=False
)
EVAL = "builtins:eval"


@pytest.fixture
async def sandbox() -> AsyncIterator[Sandbox]:
    """A sandbox that evaluates arbitrary expressions, which is the worst case."""
    async with Sandbox(EVAL, LIMITS) as sandbox:
        yield sandbox


async def test_values_are_passed_as_json() -> None:
    async with Sandbox("operator:itemgetter", LIMITS) as sandbox:
        with pytest.raises(FunctionFailed, match="not JSON serializable"):
            await sandbox.call("x")
    async with Sandbox("builtins:sorted", LIMITS) as sandbox:
        assert await sandbox.call(["é", "a", "\U0001f600"]) == ["a", "é", "\U0001f600"]
        assert await sandbox.call(MappingProxyType({"b": 1, "a": 2})) == ["a", "b"]


async def test_a_child_is_reused(sandbox: Sandbox) -> None:
    expression = "__import__('os').getpid()"
    assert await sandbox.call(expression) == await sandbox.call(expression)


async def test_exceptions_are_returned_and_the_child_keeps_running(sandbox: Sandbox) -> None:
    pid = await sandbox.call("__import__('os').getpid()")
    with pytest.raises(FunctionFailed, match="division by zero") as caught:
        await sandbox.call("1/0")
    assert caught.value.error_type == "ZeroDivisionError"
    with pytest.raises(FunctionFailed) as caught:
        await sandbox.call("__import__('sys').exit(0)")
    assert caught.value.error_type == "SystemExit"
    assert await sandbox.call("__import__('os').getpid()") == pid


async def test_an_endless_call_is_killed_and_the_next_call_works(sandbox: Sandbox) -> None:
    with pytest.raises(process.TimedOut, match=r"builtins:eval did not finish within 0\.3 s"):
        await sandbox.call("10 ** 10 ** 9", timeout=timedelta(seconds=0.3))
    assert await sandbox.call("1 + 1") == 2


async def test_the_child_limits_its_own_cpu_time(sandbox: Sandbox) -> None:
    expression = "__import__('resource').getrlimit(__import__('resource').RLIMIT_CPU)[0]"
    assert 0 < await sandbox.call(expression) <= LIMITS.timeout.total_seconds() + 2


async def test_memory_is_limited(sandbox: Sandbox) -> None:
    with pytest.raises(process.MemoryExceeded, match="more than 134,217,728 bytes of memory"):
        await sandbox.call("'x' * 10**9")
    assert await sandbox.call("1") == 1


async def test_an_oversized_result_is_an_error(sandbox: Sandbox) -> None:
    with pytest.raises(process.OutputTooLarge, match="more than 1,048,576 bytes"):
        await sandbox.call("'x' * 2 * 2**20")


async def test_a_crashed_child_is_an_error(sandbox: Sandbox) -> None:
    with pytest.raises(ChildDied, match="ended with status 7"):
        await sandbox.call("__import__('os')._exit(7)")
    with pytest.raises(process.MemoryExceeded):
        await sandbox.call("__import__('os').abort()")
    assert await sandbox.call("1") == 1


async def test_a_function_that_cannot_be_imported_is_an_error() -> None:
    async with Sandbox("no.such.module:f", LIMITS) as sandbox:
        with pytest.raises(ChildDied, match="could not be loaded: ModuleNotFoundError"):
            await sandbox.call(1)


async def test_the_child_has_no_environment_and_writes_no_files_or_output(
    sandbox: Sandbox, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("FORETELL_SECRET_KEY", "canary")
    assert set(await sandbox.call("dict(__import__('os').environ)")) <= {"LC_CTYPE", OWNER_ENV_VAR}
    with pytest.raises(FunctionFailed, match="File too large"):
        await sandbox.call(f"open({str(tmp_path / 'file')!r}, 'w', 1).write('x\\n')")
    assert await sandbox.call("print('x' * 100, flush=True)") is None


async def test_the_child_has_no_network(sandbox: Sandbox) -> None:
    if not process.describe_network_isolation().startswith("unshare"):
        pytest.skip("unshare can't create a network namespace on this machine")
    server = await asyncio.start_server(lambda _r, w: w.close(), "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    expression = f"__import__('socket').create_connection(('127.0.0.1', {port})).close()"
    async with server:
        with pytest.raises(FunctionFailed, match=r"unreachable|refused"):
            await sandbox.call(expression)


async def test_concurrent_calls_get_their_own_results() -> None:
    async with Sandbox(EVAL, LIMITS, max_processes=2) as sandbox:
        results = await asyncio.gather(*(sandbox.call(str(n)) for n in range(100)))
        assert results == list(range(100))
        pids = await asyncio.gather(*(sandbox.call("__import__('os').getpid()") for _ in range(20)))
        assert len(set(pids)) <= 2


async def test_the_result_of_a_canceled_call_is_discarded(sandbox: Sandbox) -> None:
    assert await sandbox.call("0") == 0
    started = asyncio.Event()

    async def call_slowly() -> None:
        started.set()
        await sandbox.call("__import__('time').sleep(1000)")

    task = asyncio.ensure_future(call_slowly())
    await started.wait()
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert await sandbox.call("'mine'") == "mine"


@pytest.fixture
async def functions() -> AsyncIterator[FunctionSandbox]:
    limits = Limits(timedelta(seconds=20), 512 * MIB, MIB, network=False)
    async with FunctionSandbox(limits, max_processes=1) as functions:
        yield functions


async def test_results_keep_their_types(functions: FunctionSandbox) -> None:
    (document,) = await functions.run(load_documents, "a: 1", source="x")
    assert isinstance(document, LoadedDocument)
    assert document.value == {"a": 1}


async def test_user_facing_errors_are_raised_unchanged(functions: FunctionSandbox) -> None:
    with pytest.raises(InvalidRequest, match=r"x\.yaml, line 2: invalid YAML"):
        await functions.run(load_documents, "a: [", source="x.yaml")


async def test_a_child_can_only_return_data(functions: FunctionSandbox) -> None:
    with pytest.raises(pickle.UnpicklingError, match=r"system isn't data"):
        await functions.run(eval, "__import__('os').system")


@pytest.mark.parametrize("module", ["colorsys", "foretell.terraform.graph.workspaces"])
async def test_a_response_can_load_only_the_packages_of_tools(
    functions: FunctionSandbox, monkeypatch: pytest.MonkeyPatch, module: str
) -> None:
    name = "rgb_to_hsv" if module == "colorsys" else "find_workspace_use"
    imported = []
    monkeypatch.delitem(sys.modules, module, raising=False)
    monkeypatch.setattr("foretell.system.isolation.sandbox.import_module", imported.append)

    with pytest.raises(pickle.UnpicklingError, match="isn't data"):
        await functions.run(eval, f"__import__('{module}', fromlist=['_']).{name}")
    assert imported == ([] if module == "colorsys" else [module])


async def test_a_step_that_needs_too_much_memory_is_named(functions: FunctionSandbox) -> None:
    with pytest.raises(MemoryExceeded, match="the step 'eval' needed more than 536,870,912 bytes"):
        await functions.run(eval, "len(bytes(2**40))")
    assert await functions.run(eval, "1 + 1") == 2


async def test_a_child_that_retains_too_much_memory_is_replaced(functions: FunctionSandbox) -> None:
    first = await functions.run(os.getpid)
    assert await functions.run(os.getpid) == first
    await functions.run(eval, "len(globals().setdefault('kept', b'x' * 200 * 1024**2))")
    assert await functions.run(os.getpid) != first


async def test_a_comparison_returns_from_the_sandbox() -> None:
    text = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {a: VALUE}}"
    async with FunctionSandbox() as sandbox:
        comparison = await sandbox.run(compare, text, text.replace("VALUE", "b"))
    assert [field.new for field in comparison.changes[0].fields] == ["b"]
    assert comparison.unmasked


@pytest.mark.parametrize("is_real", [True, False])
async def test_the_isolation_of_tests_passes_what_the_sandbox_passes(
    functions: FunctionSandbox, is_real: bool
) -> None:
    isolation: Isolation = functions if is_real else ThreadIsolation()
    assert await isolation.run(Address.to, "Pod", "a", "b") == ("Pod", "a", "b")
    with pytest.raises(pickle.UnpicklingError):
        await isolation.run(Counter, "abc")
    password = "hunter2"
    with pytest.raises(SandboxBug) as caught:
        await isolation.run(json.loads, password)
    assert name_type(caught.value) == "JSONDecodeError"
    assert "in raw_decode" in format_stack(caught.value)
    assert password not in format_stack(caught.value)


async def test_another_child_starts_only_for_a_call_that_has_waited(tmp_path: Path) -> None:
    get_pid = "__import__('os').getpid()"
    os.mkfifo(fifo := tmp_path / "fifo")
    async with Sandbox(EVAL, LIMITS, max_processes=2) as sandbox:
        first = await sandbox.call(get_pid)
        assert set(await asyncio.gather(*(sandbox.call(get_pid) for _ in range(4)))) == {first}
        blocked = asyncio.ensure_future(sandbox.call(f"open({str(fifo)!r}).read()"))
        await asyncio.sleep(0)
        assert await sandbox.call(get_pid) != first
        await asyncio.to_thread(fifo.write_text, "done")
        assert await blocked == "done"


async def test_a_child_that_starts_early_has_its_imports_and_takes_the_first_call() -> None:
    before = measure_tree_memory(os.getpid()).keys()
    async with FunctionSandbox(preload="colorsys") as sandbox:
        sandbox.start()
        started = measure_tree_memory(os.getpid()).keys() - before

        assert await sandbox.run(os.getpid) in started or not can_measure()
        assert await sandbox.run(eval, "'colorsys' in __import__('sys').modules")


async def test_a_child_that_gets_no_call_leaves_no_open_pipes() -> None:
    get_scratch_directory()  # its files stay open
    before = set(os.listdir("/dev/fd"))
    async with FunctionSandbox() as sandbox:
        sandbox.start()
    assert len(os.listdir("/dev/fd")) <= len(before)


async def test_a_child_saves_bytecode_only_before_its_first_call(
    tmp_path: Path, monkeypatch
) -> None:
    (tmp_path / "early.py").write_text("def run(value): import late")
    (tmp_path / "late.py").write_text("")
    script = f"import sys; sys.path.append({str(tmp_path)!r}); {sandbox_pool._CHILD_SCRIPT}"
    monkeypatch.setattr(sandbox_pool, "_CHILD_SCRIPT", script)

    async with Sandbox("early:run", replace(LIMITS, file_bytes=MIB)) as sandbox:
        await sandbox.call(None)

    assert [path.name.split(".")[0] for path in tmp_path.glob("__pycache__/*")] == ["early"]
