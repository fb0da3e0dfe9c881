"""Measure the memory of a server and a worker after several waves of plans have expired."""

import os
import subprocess
import sys
import time
from collections.abc import Iterable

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

TARGETS = int(os.environ.get("BENCH_TARGETS", "5000"))
"""The number of targets per wave. 50,000 take several minutes."""
WAVES = 4
SETTINGS = {
    "PYTHONMALLOC": "malloc",  # as in the image
    "MALLOC_ARENA_MAX": "1",
    "FORETELL_LOG_LEVEL": "error",
    "FORETELL_SWEEP_INTERVAL": "1",
    "FORETELL_PLAN_DEADLINE": "10h",
    "FORETELL_PLAN_RETENTION": "20h",
}


def run() -> Iterable[Line]:
    """Compare the memory after the last wave with that after the wave before."""
    with open_installation() as installation:
        installation.env |= SETTINGS
        server = installation.serve()
        processes = {
            "server": server.process.pid,
            "worker": installation.start_worker().process.pid,
        }
        put_inventory(server, make_inventory(targets=TARGETS))
        waves = [_plan_once(installation, server, processes) for _ in range(WAVES)]
    for name in processes:
        sizes = [wave[name] for wave in waves]
        note = f"{TARGETS:,} targets per wave: {', '.join(f'{size:.1f}' for size in sizes)} MB"
        yield Line(f"memory-{name}", sizes[-1] / sizes[-2], 1.02, note)


def _plan_once(
    installation: Installation, server: Server, processes: dict[str, int]
) -> dict[str, float]:
    """Plan all targets, let the plan expire, and return the memory of each process in MB."""
    started = time.monotonic()
    id = request_plan(server)["id"]
    with psycopg.connect(installation.dsn(), autocommit=True) as connection:
        while connection.execute("SELECT FROM deployment_plan WHERE status = 'computing'").rowcount:
            time.sleep(0.5)
        with server.client() as client:
            summary = client.get(f"{PLAN}/{id}").json()["summary"]
        if summary["changed"] != TARGETS:
            raise AssertionError(f"the plan did not complete: {summary}")
        connection.execute("UPDATE deployment_plan SET expires_at = now()")
        while connection.execute("SELECT FROM deployment_plan").rowcount:
            time.sleep(0.5)
    time.sleep(3)  # Each process returns memory after its next sweep.
    sizes = {name: _read_resident_mb(pid) for name, pid in processes.items()}
    seconds = time.monotonic() - started
    description = ", ".join(f"{name} {size:.1f} MB" for name, size in sizes.items())
    print(f"{seconds:.0f} s: {description}", file=sys.stderr, flush=True)
    return sizes


def _read_resident_mb(pid: int) -> float:
    output = subprocess.check_output(["ps", "-o", "rss=", "-p", str(pid)])
    return int(output) / 1024
