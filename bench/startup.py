"""Measure how long the command line takes to start, and to plan one chart with default settings."""

import asyncio
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from bench import Line
from foretell.system.settings import read_settings
from foretell.system.toolchain import HELM, Toolchain

Command = Sequence[str | Path]
ROUNDS = 6
FORETELL = Path(sys.executable).with_name("foretell")
FILES = {
    "foretell.yaml": """
jobAgents: [{name: helm, type: helm, config: {chart: chart}}]
environments: [{name: production}]
resources: [{identifier: eu-1}]
deployments: [{name: Web}]
""",
    "chart/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}\n",
    "chart/values.yaml": "{image: 'web:1', replicas: 1}",
    "chart/templates/web.yaml": """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "{{ .Values.image }}"}]}
""",
}


def run() -> Iterable[Line]:
    """Compare with a bare Python, and with a bare helm that renders both sides."""
    python: Command = [sys.executable, "-c", "pass"]
    yield _compare("startup.help", [FORETELL, "--help"], [python], 10)
    tool = asyncio.run(Toolchain(read_settings()).find(HELM))
    with tempfile.TemporaryDirectory(prefix="foretell-bench-") as directory:
        make_repository(directory, FILES)
        helm: Command = [tool, "template", "web", f"{directory}/chart"]
        plan: Command = [
            FORETELL,
            "plan",
            "--local",
            "--file",
            f"{directory}/foretell.yaml",
        ]
        values = Path(directory, "chart/values.yaml")

        values.write_text("{image: 'web:2', replicas: 1}")
        yield _compare("startup.plan-one-chart", plan, [helm, helm], 12)

        values.write_text("{image: 'web:1', replicas: 2}")
        yield _compare("startup.plan-with-api-server", plan, [helm, helm], 50)


def make_repository(directory: str, files: Mapping[str, str]) -> None:
    """Write the files and commit them."""
    for name, text in files.items():
        path = Path(directory, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    author = ["-c", "user.name=bench", "-c", "user.email=bench@example.test"]
    for command in (["init", "-q"], ["add", "."], [*author, "commit", "-qm", "first"]):
        subprocess.run(["git", *command], cwd=directory, check=True)


def _compare(name: str, ours: Command, baselines: Sequence[Command], goal: float) -> Line:
    """Take the best of several rounds, to reduce noise from other programs."""
    best, baseline = (
        min(_measure_seconds(run) for _ in range(ROUNDS)) for run in ([ours], baselines)
    )
    command = f"{Path(baselines[0][0]).name} {baselines[0][1]}"
    note = f"{best:.2f} s; {command}, {len(baselines)} times: {baseline:.3f} s"
    return Line(name, best / baseline, goal, note)


def _measure_seconds(commands: Sequence[Command]) -> float:
    started = time.perf_counter()
    for command in commands:
        subprocess.run(command, check=True, capture_output=True)
    return time.perf_counter() - started
