"""Run workers in separate network namespaces, count their renders, and cut one off.

`python -m tests.partition` needs root, iproute2 and the tools of `make real-tools`. It fails
if a shared render is repeated, or if a result is lost or saved twice.
"""

import asyncio
import logging
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
import psycopg
import structlog

from foretell.server.auth.tokens import ensure_first_token
from foretell.server.setup import open_backend, serve_api
from foretell.system.settings import read_settings
from tests.chaos import POLICY
from tests.support.processes import Processes
from tests.support.server.installation import FORETELL, PLAN
from tests.support.server.postgres import PostgresServer
from tests.support.tools.build import MissingTool, find

WORKERS = 4
VARIANTS = 8
TARGETS = 200
TIMEOUT_SECONDS = 300
SUBNET = "198.18.77"  # reserved for benchmarks
BRIDGE = f"ft{os.getpid()}"
RESULTS = "deployment_plan_target_result"
CHART = {
    "Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
    "templates/map.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n"
    "data: {{ toJson .Values }}\n",
}


def run_ip(arguments: str) -> None:
    subprocess.run(["ip", *arguments.split()], check=True)


@contextmanager
def open_network() -> Iterator[None]:
    """Create a bridge with the address 254, and a namespace for each worker, numbered from 1."""
    with ExitStack() as stack:
        run_ip(f"link add {BRIDGE} up type bridge")
        stack.callback(run_ip, f"link delete {BRIDGE}")
        run_ip(f"address add {SUBNET}.254/24 dev {BRIDGE}")
        for number in range(1, WORKERS + 1):
            name = f"{BRIDGE}-{number}"
            run_ip(f"netns add {name}")
            stack.callback(run_ip, f"netns delete {name}")
            run_ip(f"link add {name} up master {BRIDGE} type veth peer name eth0 netns {name}")
            stack.callback(run_ip, f"link delete {name}")
            run_ip(f"-n {name} address add {SUBNET}.{number}/24 dev eth0")
            run_ip(f"-n {name} link set eth0 up")
            run_ip(f"-n {name} link set lo up")
        yield


@dataclass
class Machines:
    """Workers with their own networks and caches, and an API that computes nothing itself."""

    directory: Path
    env: dict[str, str]
    api: httpx.AsyncClient
    database: psycopg.Connection[Any]
    workers: dict[int, Processes] = field(default_factory=dict)

    def start_worker(self, number: int) -> None:
        directory = self.directory / f"worker-{number}"
        directory.mkdir()
        worker = self.workers[number] = Processes(directory)
        command = ["ip", "netns", "exec", f"{BRIDGE}-{number}", str(FORETELL), "worker"]
        worker.start("worker", command, self.env | {"FORETELL_CACHE_DIR": str(directory / "cache")})
        worker.wait_until("worker", lambda: "worker is running" in worker.read_log_tail("worker"))

    def stop_workers(self, keep: int = 0) -> None:
        for number in self.workers.keys() - {keep}:
            self.workers.pop(number).stop()

    async def request_plan(self, tag: str, variant: str = "resource.metadata.variant") -> str:
        values = {"tag": "{{ version.tag }}", "variant": "v{{ " + variant + " }}"}
        config = {"chart": str(self.directory / "chart"), "values": values}
        inventory = {
            "jobAgents": [{"name": "helm", "type": "helm", "config": config}],
            "environments": [{"name": "production"}],
            "resources": [
                {"identifier": f"cluster-{number}", "metadata": {"variant": str(number % VARIANTS)}}
                for number in range(TARGETS)
            ],
            "deployments": [{"name": "Web"}],
            "policies": [POLICY],
        }
        (await self.api.put("/v1/workspaces/shop/inventory", json=inventory)).raise_for_status()
        (self.directory / "renders").write_text("")
        response = await self.api.post(PLAN, json={"tag": tag}, headers={"Prefer": "wait=0"})
        return str(response.raise_for_status().json()["id"])

    def wait_for_row(self, query: str) -> tuple[Any, ...]:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while (row := self.database.execute(query.encode()).fetchone()) is None:
            assert time.monotonic() < deadline, f"timed out: {query}"
            time.sleep(0.2)
        return row

    def read_results(self, plan_id: str) -> list[Any]:
        """Wait for the plan, and check that each target has one manifest and one verdict."""
        self.wait_for_row(
            f"SELECT FROM deployment_plan WHERE id = '{plan_id}' AND status = 'completed'"
        )
        rows = self.database.execute(
            f"SELECT target_id, attempts, result.completed_at FROM {RESULTS} AS result"
            f" JOIN {RESULTS}_validation AS verdict ON result_id = result.id"
            " WHERE plan_id = %s AND has_changes AND verdict.status = 'denied' ORDER BY 1".encode(),
            (plan_id,),
        ).fetchall()
        assert len({row[0] for row in rows}) == len(rows) == TARGETS, f"{len(rows)} results"
        return rows

    def count_renders(self, plan_id: str, title: str) -> int:
        self.read_results(plan_id)
        hosts = (self.directory / "renders").read_text().split()
        print(f"{title}: {len(hosts)} renders on {len(set(hosts))} of the workers", flush=True)
        return len(hosts)


async def compare_renders(machines: Machines) -> None:
    print(f"{TARGETS} targets with {VARIANTS} different values", flush=True)
    machines.start_worker(1)
    alone = machines.count_renders(await machines.request_plan("alone"), "1 worker")
    for number in range(2, WORKERS + 1):
        machines.start_worker(number)
    together = machines.count_renders(await machines.request_plan("all"), f"{WORKERS} workers")
    assert alone == together == VARIANTS
    # This template gives the same values, but hides that from the grouping.
    plan_id = await machines.request_plan("apart", "resource.metadata.variant ~ resource.name[:0]")
    machines.count_renders(plan_id, f"{WORKERS} workers without groups")


async def cut_off_a_worker(machines: Machines) -> None:
    """Drop a worker's packets at the worst time: it has saved a result, but not committed it."""
    with psycopg.connect(machines.env["FORETELL_DATABASE_URL"]) as blocker:
        blocker.execute(f"LOCK TABLE {RESULTS}_validation IN SHARE MODE".encode())
        plan_id = await machines.request_plan("cut")
        (address,) = machines.wait_for_row(
            "SELECT host(client_addr) FROM pg_stat_activity"
            f" WHERE wait_event_type = 'Lock' AND query LIKE '%INSERT INTO {RESULTS}_validation%'"
        )
        number, started = int(address.rpartition(".")[2]), time.monotonic()
        run_ip(f"link set {BRIDGE}-{number} nomaster")
    connections = f"SELECT FROM pg_stat_activity WHERE client_addr = '{address}'"
    machines.wait_for_row(f"{connections} AND state = 'idle in transaction'")
    results = machines.read_results(plan_id)
    repeated = sum(attempts > 1 for _, attempts, _ in results)
    seconds = time.monotonic() - started
    machines.count_renders(plan_id, f"worker {number} cut off")
    print(f"the others finished after {seconds:.0f} s, and took over {repeated} started targets")

    run_ip(f"link set {BRIDGE}-{number} master {BRIDGE}")
    machines.stop_workers(keep=number)
    machines.count_renders(await machines.request_plan("back"), f"worker {number} back, and alone")
    machines.wait_for_row("SELECT WHERE NOT EXISTS (SELECT FROM pgqueuer)")
    assert machines.read_results(plan_id) == results, "the worker changed a completed plan"


def write_files(directory: Path) -> None:
    """Write the chart, and a helm that logs its worker's process id for each render."""
    for name, text in CHART.items():
        (directory / "chart" / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / "chart" / name).write_text(text)
    (directory / "helm").write_text(
        f'#!/bin/sh\n[ "$1" = template ] && echo $PPID >> {directory}/renders\n'
        f'exec {find("helm4")} "$@"\n'
    )
    (directory / "helm").chmod(0o755)


async def run(directory: Path, dsn: str) -> None:
    write_files(directory)
    env = {
        "PATH": os.environ["PATH"],
        "FORETELL_DATABASE_URL": dsn,
        "FORETELL_SECRET_KEY": "k" * 32,
        "FORETELL_CACHE_DIR": str(directory / "cache"),
        "FORETELL_CHART_ROOTS": str(directory / "chart"),
        "FORETELL_HELM": str(directory / "helm"),
        "FORETELL_OPA": str(find("opa")),
        "FORETELL_PORT": "0",
        "FORETELL_VALIDATE_OBJECTS": "false",
        "FORETELL_WORKER_CONCURRENCY": "4",  # as in the chart
    }
    async with open_backend(read_settings(env)) as backend, serve_api(backend) as url:
        token = await ensure_first_token(backend.store, backend.clock)
        headers = {"Authorization": f"Bearer {token}"}
        async with httpx.AsyncClient(base_url=url, headers=headers, timeout=TIMEOUT_SECONDS) as api:
            await api.put("/v1/workspaces/shop", json={"name": "shop"})
            with psycopg.connect(dsn, autocommit=True) as database:
                machines = Machines(directory, env, api, database)
                try:
                    await compare_renders(machines)
                    await cut_off_a_worker(machines)
                finally:
                    machines.stop_workers()


def main() -> None:
    if os.geteuid() != 0 or not shutil.which("ip"):
        print("skipped: cutting a worker off the network needs root permissions and iproute2")
        return
    try:
        postgres_tools = find("postgres").parent
    except MissingTool as error:
        sys.exit(f"Cannot cut a worker off the network: {error}")
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.WARNING))
    with (
        open_network(),
        tempfile.TemporaryDirectory(prefix="foretell-partition-") as directory,
        tempfile.TemporaryDirectory(prefix="foretell-postgres-") as postgres_directory,
    ):
        postgres = PostgresServer(postgres_tools, Path(postgres_directory))
        try:
            asyncio.run(run(Path(directory), postgres.start(f"{SUBNET}.254")))
        finally:
            postgres.stop()
    print("nothing was lost or saved twice")


if __name__ == "__main__":
    main()
