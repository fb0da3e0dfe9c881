"""Measure what a plan of a real chart costs a server. Needs Linux and two cores.

The plan upgrades the demo's chart in each cluster, with one rule and with validation. Each worker
is pinned to a core of its own, together with its child processes. The first worker is the server's,
and shares its core with PostgreSQL.
"""

import asyncio
import os
import resource
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psycopg

from bench import Line
from foretell.cli.demo.repository import BASE_TAG, HEAD_TAG, make_repository
from foretell.kubernetes.helm.client import make_go_memory_env
from foretell.system.settings import read_settings
from foretell.system.toolchain import HELM, Toolchain
from tests.support.server.installation import (
    PLAN,
    Installation,
    open_installation,
    put_inventory,
    request_plan,
)

TARGETS = int(os.environ.get("BENCH_TARGETS", "500"))
_WARM_UP_TARGETS = 24
"""More than one worker takes at once, so that each worker starts its child processes."""
_CHART = "charts/storefront"
_VALUES_FILE = "envs/production.yaml"


@dataclass(frozen=True, slots=True)
class _Costs:
    """What a plan takes. `worker_cpu` includes the child processes. All times are in seconds."""

    duration: float
    worker_cpu: float
    database_cpu: float
    connections: int

    @property
    def cpu(self) -> float:
        return self.worker_cpu + self.database_cpu

    def __str__(self) -> str:
        return (
            f"{self.duration:.1f} s, {self.connections} connections. CPU for each target: "
            f"workers {self.worker_cpu / TARGETS * 1000:.0f} ms, "
            f"PostgreSQL {self.database_cpu / TARGETS * 1000:.1f} ms "
            f"({self.database_cpu / self.cpu:.1%})"
        )


def run() -> Iterator[Line]:
    """Compare one worker with helm alone, with equal values in all clusters, and with two."""
    first_core, second_core, *_ = sorted(os.sched_getaffinity(0))
    with open_installation() as installation:
        repository = installation.data_directory / "shop"
        asyncio.run(make_repository(repository))
        installation.env |= {
            "PYTHONMALLOC": "malloc",  # as in the image
            "MALLOC_ARENA_MAX": "1",
            "FORETELL_LOG_LEVEL": "error",
            "FORETELL_PLAN_DEADLINE": "10h",
            "FORETELL_PLAN_RETENTION": "20h",
            "FORETELL_CHART_ROOTS": str(repository),
            "FORETELL_SWEEP_INTERVAL": "15",
            "FORETELL_VALIDATE_OBJECTS": "true",
        }

        with _pin_to(first_core):
            helm_cpu = _measure_helm(repository, _make_regions("helm", TARGETS))
            installation.serve()
        _measure_plan(installation, _make_regions("first", _WARM_UP_TARGETS))
        one = _measure_plan(installation, _make_regions("one", TARGETS))
        helm_ms = helm_cpu / TARGETS * 1000
        note = (
            f"{TARGETS:,} targets with different values, one worker on one core: {one}\n"
            f"{2 * TARGETS:,} runs of helm alone: {helm_ms:.0f} ms for each target"
        )
        yield Line("sizes helm", one.cpu / helm_cpu, 2.5, note)

        equal = _measure_plan(installation, ["equal"] * TARGETS)
        yield Line("sizes equal-values", equal.cpu / one.cpu, 0.4, f"equal values: {equal}")

        with _pin_to(second_core):
            installation.start_worker()
        _measure_plan(installation, _make_regions("second", _WARM_UP_TARGETS))
        two = _measure_plan(installation, _make_regions("two", TARGETS))
        note = f"two workers on two cores: {two}\nspeedup {one.duration / two.duration:.2f}"
        yield Line("sizes workers", two.duration / one.duration, 0.6, note)


@contextmanager
def _pin_to(core: int) -> Iterator[None]:
    """Restrict the processes that start in the block to one core, for their whole life."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {core})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)


def _make_regions(prefix: str, count: int) -> list[str]:
    """Return a value for each cluster. A new prefix keeps a plan from reusing cached renders."""
    return [f"{prefix}-{number}" for number in range(count)]


def _measure_helm(repository: Path, regions: Sequence[str]) -> float:
    """Return the CPU seconds of `helm template` at base and head for each region."""
    helm = asyncio.run(Toolchain(read_settings()).find(HELM))
    checkouts = {tag: repository.with_name(tag) for tag in (BASE_TAG, HEAD_TAG)}
    for tag, checkout in checkouts.items():
        clone = ["git", "clone", f"--branch={tag}", str(repository), str(checkout)]
        subprocess.run(clone, capture_output=True, check=True)

    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    for region in regions:
        argv = [str(helm), "template", "web", _CHART, f"--values={_VALUES_FILE}"]
        argv.append(f"--set=service.region={region}")
        for checkout in checkouts.values():
            env = {"HOME": str(checkout), **make_go_memory_env()}  # as a worker runs it
            subprocess.run(argv, cwd=checkout, env=env, capture_output=True, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _make_inventory(repository: Path, regions: Sequence[str]) -> dict[str, Any]:
    config = {
        "repoURL": str(repository),
        "revision": "{{ version.tag }}",
        "chart": _CHART,
        "valuesFiles": [_VALUES_FILE],
        "values": {"service": {"region": "{{ resource.metadata.region }}"}},
    }
    rule = {"name": "replicas", "rego": (repository / "policies/two_replicas.rego").read_text()}
    return {
        "workspace": "shop",
        "jobAgents": [{"name": "helm", "type": "helm", "config": config}],
        "environments": [{"name": "production"}],
        # Each plan gets new clusters, because an existing record keeps its old values.
        "resources": [
            {"identifier": f"{region}-c{number}", "metadata": {"region": region}}
            for number, region in enumerate(regions)
        ],
        "deployments": [{"name": "Web"}],
        "policies": [{"name": "gate", "rules": [{"planValidationOpa": rule}]}],
    }


def _measure_plan(installation: Installation, regions: Sequence[str]) -> _Costs:
    """Record the base version for a cluster in each region, and plan the head version."""
    server = installation.servers[0]
    put_inventory(server, _make_inventory(installation.data_directory / "shop", regions))
    with server.client() as client:
        path = f"{PLAN.removesuffix('/plan')}/current"
        client.put(path, json={"tag": BASE_TAG}).raise_for_status()

    postgres = installation.read_postmaster_pid()

    def read_times() -> tuple[float, float, float]:
        pids = [worker.process.pid for worker in installation.servers]
        worker_cpu = sum(read_cpu_seconds(pid, skip=postgres) for pid in pids)
        return time.perf_counter(), worker_cpu, read_cpu_seconds(postgres)

    with psycopg.connect(installation.dsn(), autocommit=True) as connection:
        before = read_times()
        id = request_plan(server, HEAD_TAG)["id"]
        while connection.execute("SELECT FROM deployment_plan WHERE status = 'computing'").rowcount:
            time.sleep(0.25)
        after = read_times()
        connections = connection.execute(
            "SELECT FROM pg_stat_activity WHERE usename = user AND pid <> pg_backend_pid()"
        ).rowcount

    with server.client() as client:
        summary = client.get(f"{PLAN}/{id}?diff=none").json()["summary"]
    if summary["changed"] != len(regions):
        raise AssertionError(f"the plan did not complete: {summary}")

    duration, worker_cpu, database_cpu = (new - old for old, new in zip(before, after, strict=True))
    return _Costs(duration, worker_cpu, database_cpu, connections)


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
