"""Measure what a plan of a real chart costs a server. Needs Linux."""

import asyncio
import os
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any

import psycopg

from bench import Line
from bench.memory import SETTINGS
from foretell.cli.demo.repository import BASE_TAG, HEAD_TAG, make_repository
from tests.support.server.installation import (
    PLAN,
    Installation,
    Server,
    open_installation,
    put_inventory,
    request_plan,
)

TARGETS = int(os.environ.get("BENCH_TARGETS", "1000"))
VARIANTS = 10
_COPY_DEPLOYED_VERSION = """
INSERT INTO deployed
SELECT deployment_id, environment_id, resource.id, first.body, recorded_at
FROM (SELECT * FROM deployed LIMIT 1) AS first, resource
ON CONFLICT DO NOTHING
"""


def run() -> Iterable[Line]:
    """Compare the CPU time per target of a plan with that of a plan a quarter of its size."""
    with open_installation() as installation:
        repository = installation.data_directory / "shop"
        asyncio.run(make_repository(repository))
        installation.env |= SETTINGS | {
            "FORETELL_CHART_ROOTS": str(repository),
            "FORETELL_SWEEP_INTERVAL": "15",
        }
        server = installation.serve()
        # The first plan starts the child processes.
        counts = VARIANTS, TARGETS // 4, TARGETS
        _, small, large = (_measure(installation, server, count) for count in counts)
    yield Line("sizes", large[0] / small[0], 1.2, f"{small[1]}\n{large[1]}")


def _make_inventory(repository: Path, count: int) -> dict[str, Any]:
    config = {
        "repoURL": str(repository),
        "revision": "{{ version.tag }}",
        "chart": "charts/storefront",
        "valuesFiles": ["envs/production.yaml"],
        "values": {"service": {"region": f"r{count}-{{{{ resource.metadata.region }}}}"}},
    }
    rule = {"name": "replicas", "rego": (repository / "policies/two_replicas.rego").read_text()}
    return {
        "workspace": "shop",
        "jobAgents": [{"name": "helm", "type": "helm", "config": config}],
        "environments": [{"name": "production"}],
        "resources": [
            {"identifier": f"c{number}", "metadata": {"region": str(number % VARIANTS)}}
            for number in range(count)
        ],
        "deployments": [{"name": "Web"}],
        "policies": [{"name": "gate", "rules": [{"planValidationOpa": rule}]}],
    }


def _measure(installation: Installation, server: Server, count: int) -> tuple[float, str]:
    """Plan the demo's chart. Return the CPU seconds per target, and a description of all costs."""
    put_inventory(server, _make_inventory(installation.data_directory / "shop", count))
    pid, postgres = server.process.pid, installation.read_postmaster_pid()
    with psycopg.connect(installation.dsn(), autocommit=True) as connection:

        def read_costs() -> tuple[float, ...]:
            [(size,)] = connection.execute("SELECT pg_database_size(current_database())")
            return _read_cpu_seconds(pid, skip=postgres), _read_cpu_seconds(postgres), size / 1e6

        with server.client() as client:
            path = f"{PLAN.removesuffix('/plan')}/targets/production/c0/current"
            client.put(path, json={"tag": BASE_TAG}).raise_for_status()
        connection.execute(_COPY_DEPLOYED_VERSION)
        before = read_costs()
        id = request_plan(server, HEAD_TAG)["id"]
        while connection.execute("SELECT FROM deployment_plan WHERE status = 'computing'").rowcount:
            time.sleep(0.5)
        cpu, database_cpu, disk = (new - old for old, new in zip(before, read_costs(), strict=True))
    peak = int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1000
    with server.client() as client:
        response = client.get(f"{PLAN}/{id}")
    if (summary := response.json()["summary"])["changed"] != count:
        raise AssertionError(f"the plan did not complete: {summary}")
    return cpu / count, (
        f"{count:,} targets: CPU {cpu:.1f} s, PostgreSQL {database_cpu:.1f} s, peak memory "
        f"{peak:.0f} MB, tables {disk:.0f} MB, JSON {len(response.content) / 1e6:.1f} MB"
    )


def _read_cpu_seconds(pid: int, skip: int = 0) -> float:
    """Return the CPU time of a process and all its descendants, except for those of `skip`."""
    with suppress(FileNotFoundError, ProcessLookupError):
        ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
        files = Path(f"/proc/{pid}/task").glob("*/children")
        children = {int(child) for file in files for child in file.read_text().split()} - {skip}
        own = sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
        return own + sum(_read_cpu_seconds(child, skip) for child in children)
    return 0
