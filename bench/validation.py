"""Measure what the private API server adds: CPU time of all processes, and their memory."""

import asyncio
import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from bench import Line
from foretell.system.isolation.process_tree import measure_tree_memory
from foretell.system.settings import read_settings
from foretell.system.toolchain import ETCD, KUBE_APISERVER, Toolchain
from tests.support.kubernetes.api_server import start_kubernetes
from tests.support.processes import Processes

FORETELL = Path(sys.executable).with_name("foretell")
OBJECTS, TARGETS = 20, 200
MEMORY_GOAL_BYTES = 600 * 10**6


def run() -> Iterator[Line]:
    """Compare with a server that only starts, and with a plan of one target."""
    started = _read_cpu_seconds()
    _start_bare_server()
    bare = _read_cpu_seconds() - started
    objects, objects_memory = _plan(OBJECTS, targets=1)
    note = f"{objects:.1f} CPU s; start of kube-apiserver and etcd: {bare:.1f} CPU s"
    yield Line(f"validation.{OBJECTS}-objects", objects / bare, 2, note)
    (one, _), (many, targets_memory) = _plan(1, targets=1), _plan(1, TARGETS)
    note = f"{many:.1f} CPU s; one target: {one:.1f} CPU s"
    yield Line(f"validation.{TARGETS}-targets", many / one, 1.2, note)
    peak = max(objects_memory, targets_memory)
    yield Line("validation.memory", peak / MEMORY_GOAL_BYTES, 1, f"{peak / 10**6:.0f} of 600 MB")


def _start_bare_server() -> None:
    """Start the tools with the options that the tests need anyway, and stop them when ready."""
    toolchain = Toolchain(read_settings())
    paths = {item.name: asyncio.run(toolchain.find(item)) for item in (ETCD, KUBE_APISERVER)}
    with tempfile.TemporaryDirectory(prefix="foretell-bench-") as directory:
        processes = Processes(Path(directory))
        try:
            start_kubernetes(paths.__getitem__, processes, Path(directory)).http.close()
        finally:
            processes.stop()


def _plan(objects: int, targets: int) -> tuple[float, int]:
    """Scale each object. Return the CPU seconds and the peak memory of the plan."""
    inventory = {
        "jobAgents": [{"name": "manifests", "type": "manifests", "config": {"path": "apps"}}],
        "environments": [{"name": "production"}],
        "resources": [{"identifier": f"cluster-{number}"} for number in range(targets)],
        "deployments": [{"name": "Web"}],
    }
    with tempfile.TemporaryDirectory(prefix="foretell-bench-") as name:
        directory = Path(name)
        (directory / "foretell.yaml").write_text(json.dumps(inventory))
        (directory / "apps").mkdir()
        (directory / "apps/web.yaml").write_text(_make_deployments(objects, replicas=1))
        author = ["-c", "user.name=bench", "-c", "user.email=bench@example.test"]
        for command in (["init", "-q"], ["add", "."], [*author, "commit", "-qm", "first"]):
            subprocess.run(["git", *command], cwd=directory, check=True)
        (directory / "apps/web.yaml").write_text(_make_deployments(objects, replicas=2))
        return _measure([str(FORETELL), "plan", "--local", "-o", "json"], directory)


def _make_deployments(count: int, replicas: int) -> str:
    return "".join(
        f"---\napiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web-{number}}}\nspec:\n"
        f"  replicas: {replicas}\n"
        f"  selector: {{matchLabels: {{app: web-{number}}}}}\n  template:\n"
        f"    metadata: {{labels: {{app: web-{number}}}}}\n"
        f"    spec: {{containers: [{{name: web, image: web}}]}}\n"
        for number in range(count)
    )


def _measure(command: Sequence[str], directory: Path) -> tuple[float, int]:
    started, peak = _read_cpu_seconds(), 0
    env = os.environ | {"FORETELL_VALIDATE_OBJECTS": "true"}
    with tempfile.TemporaryFile() as output:
        with subprocess.Popen(
            command, cwd=directory, env=env, stdout=output, stderr=output
        ) as process:
            while process.poll() is None:
                peak = max(peak, sum(measure_tree_memory(process.pid).values()))
                time.sleep(0.1)
        output.seek(0)
        assert process.returncode == 0
        assert b"not-checked" not in output.read()
    return _read_cpu_seconds() - started, peak


def _read_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
