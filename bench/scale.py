"""A server with up to 10,000 targets, each with another change, in real processes."""

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import psycopg

from bench import Line
from tests.support.server.installation import (
    PLAN,
    Installation,
    Server,
    make_inventory,
    open_installation,
    put_inventory,
    request_plan,
)

_WAITING_TARGETS = 256
_WAIT_SECONDS = 2


@dataclass(frozen=True, slots=True)
class _Costs:
    """What a plan takes. The times are CPU seconds of the server and its child processes."""

    per_target: float
    page: float
    page_bytes: int
    whole_json: float
    brief_json: float
    peak_mb: float


def run() -> Iterator[Line]:
    """Yield the ratios for fairness, growth, memory and more workers."""
    yield _measure_overtaking()
    small, medium, large = map(_measure_costs, (500, 2000, 10_000))
    yield _compare(
        "cpu",
        large.per_target,
        small.per_target,
        goal=1.3,
        note="for each of 10,000 and 500 targets",
    )
    yield _compare(
        "page", medium.page, small.page, goal=4, note="for the page of 2,000 and 500 targets"
    )
    note = f"{medium.page_bytes / 1000:.0f} KB on the wire for 2,000 targets, against 300 KB"
    yield Line("scale page-size", medium.page_bytes / 300_000, 1, note)
    yield _compare(
        "large-page", large.page, medium.page, goal=6.5, note="for 10,000 and 2,000 targets"
    )
    yield _compare(
        "json", large.brief_json, large.whole_json, goal=1.5, note="without diffs and with them"
    )
    note = f"{large.peak_mb:.0f} MB at most for 10,000 targets and their page, against 600 MB"
    yield Line("scale memory", large.peak_mb / 600, 1, note)
    yield _measure_workers()


def _compare(name: str, seconds: float, baseline: float, *, goal: float, note: str) -> Line:
    times = f"{seconds * 1000:,.1f} ms and {baseline * 1000:,.1f} ms"
    return Line(f"scale {name}", seconds / baseline, goal, f"{times} {note}")


def _measure_overtaking() -> Line:
    with open_installation() as installation:
        server = installation.serve()
        put_inventory(server, make_inventory(targets=2000))
        put_inventory(server, make_inventory(targets=3) | {"workspace": "small"})
        large = request_plan(server)["id"]
        while not _count(installation, "pgqueuer WHERE entrypoint = 'invoke'"):
            time.sleep(0.01)
        with server.client() as client:
            client.post(PLAN.replace("shop", "small"), json={"tag": "v2"}).raise_for_status()
        _wait_for(server, large)
        end = f"SELECT completed_at FROM deployment_plan WHERE id <> '{large}'"
        rows = f"deployment_plan_target_result WHERE plan_id = '{large}' AND completed_at < ({end})"
        done = _count(installation, rows)
    note = f"{done} of 2,000 targets were done when a later plan of 3 targets ended"
    return Line("scale overtaking", done / 2000, 0.1, note)


def _measure_costs(count: int) -> _Costs:
    with open_installation() as installation:
        server = installation.serve()
        put_inventory(server, make_inventory(targets=count, size=1000))
        with server.client() as client:
            client.post(
                "/login", data={"token": server.token}, headers={"Sec-Fetch-Site": "same-origin"}
            )

            def fetch(path: str) -> tuple[float, int]:
                start = read_cpu_seconds(server.process.pid)
                size = client.get(path).raise_for_status().num_bytes_downloaded
                return read_cpu_seconds(server.process.pid) - start, size

            # The first plan and page start the sandbox, and compile the templates.
            first = request_plan(
                server, wait=30, resourceSelector='resource.identifier == "place-0"'
            )
            fetch(f"/w/shop/web/plans/{first['id']}")
            start = read_cpu_seconds(server.process.pid)
            id = request_plan(server)["id"]
            _wait_for(server, id)
            per_target = (read_cpu_seconds(server.process.pid) - start) / count
            page, page_bytes = fetch(f"/w/shop/web/plans/{id}")
            whole, _ = fetch(f"{PLAN}/{id}")
            brief, _ = fetch(f"{PLAN}/{id}?diff=none")
        status = Path(f"/proc/{server.process.pid}/status").read_text()
        peak_mb = int(status.partition("VmHWM:")[2].split()[0]) / 1024
    return _Costs(per_target, page, page_bytes, whole, brief, peak_mb)


def _measure_workers() -> Line:
    with open_installation() as installation:
        server = installation.serve()
        put_inventory(server, make_inventory(delay=_WAIT_SECONDS, targets=_WAITING_TARGETS))
        seconds = []
        for new_workers in (0, 3):  # the server has one
            for _ in range(new_workers):
                installation.start_worker()
            start = time.perf_counter()
            _wait_for(server, request_plan(server)["id"])
            seconds.append(time.perf_counter() - start)
    note = f"with 4 workers and with 1, for {_WAITING_TARGETS} targets that wait {_WAIT_SECONDS} s"
    return _compare("workers", seconds[1], seconds[0], goal=1 / 3, note=note)


def _wait_for(server: Server, plan_id: str) -> None:
    with server.client() as client:
        while (plan := client.get(f"{PLAN}/{plan_id}?diff=none").json())["status"] == "computing":
            time.sleep(0.25)
    assert plan["summary"]["changed"] == plan["summary"]["total"], plan["summary"]


def _count(installation: Installation, rows: str) -> int:
    with psycopg.connect(installation.dsn()) as connection:
        ((count,),) = connection.execute(f"SELECT count(*) FROM {rows}".encode())
    return int(count)


def read_cpu_seconds(pid: int, skip: int | None = None) -> float:
    """Return the CPU time of a process and its descendants, except for the tree of `skip`."""
    seconds = 0.0
    with suppress(OSError):  # it has just ended
        ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]  # proc(5)
        seconds += sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        for file in Path(f"/proc/{pid}/task").glob("*/children"):
            children = map(int, file.read_text().split())
            seconds += sum(read_cpu_seconds(child, skip) for child in children if child != skip)
    return seconds
