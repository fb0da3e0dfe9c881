"""Compare reading a plan of 10,000 resources (10 MB) with `terraform show -json`.

Foretell parses, masks, summarizes and hashes the plan in a separate process, whose peak memory is
reported. `rules` is the time to create the policy input. Foretell and Terraform alternate, and the
fastest round of each counts. Without terraform, it downloads OpenTofu.
"""

import asyncio
import gc
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from bench import Line
from foretell.system.settings import read_settings
from foretell.system.toolchain import TOFU, Toolchain
from foretell.terraform.plan.hash import hash_plan
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan_text import format_plan_text
from foretell.terraform.plan.redaction import redact
from foretell.terraform.plan.report import make_summary
from foretell.terraform.plan.verdict import classify_plan

RESOURCES = 10_000
GROWTH = (1_000, 5_000)
ROUNDS = 2
MIB = 2**20
TIME_GOAL = 0.35
MEMORY_GOAL_MIB = 250
GROWTH_GOAL = 1.15

CONFIGURATION = """
variable "secret" {
  sensitive = true
  default   = "S3cr3t-Value-42"
}
resource "terraform_data" "r" {
  count = COUNT
  input = {
    name = "resource-${count.index}"
    size = count.index
    tags = { team = "team-${count.index % 17}", env = "prod" }
    note = "a longer text that says in some words what number ${count.index} is good for"
    pw   = var.secret
  }
}
"""


def run() -> Iterator[Line]:
    tool = shutil.which("terraform") or str(asyncio.run(Toolchain(read_settings()).find(TOFU)))
    with tempfile.TemporaryDirectory() as directory:
        yield from _make_lines(tool, Path(directory))


def _make_lines(tool: str, directory: Path) -> Iterator[Line]:
    _create_plan(tool, directory)
    document = json.loads(_run_tool(tool, directory, "show", "-json", "plan"))
    paths = {
        number: _write_truncated_plan(document, number, directory)
        for number in (RESOURCES, *GROWTH)
    }
    del document
    baselines, ours = [], []
    for _ in range(ROUNDS):
        baselines.append(
            _measure_seconds(lambda: _run_tool(tool, directory, "show", "-json", "plan"))
        )
        ours.append(_measure_in_child(paths[RESOURCES]))
    baseline, seconds = min(baselines), min(sample["seconds"] for sample in ours)
    description = f"{Path(tool).name} show -json {baseline:.2f} s"
    yield Line(
        "tfplan_10k_time", seconds / baseline, TIME_GOAL, f"{description}, ours {seconds:.2f} s"
    )
    text = min(sample["page"] for sample in ours)
    yield Line(
        "tfplan_10k_text", text / baseline, TIME_GOAL, f"{description}, the text {text:.2f} s"
    )
    rules = min(sample["rules"] for sample in ours)
    yield Line(
        "tfplan_10k_rules",
        rules / baseline,
        TIME_GOAL,
        f"{description}, policy input {rules:.2f} s",
    )
    peak = max(sample["peak_bytes"] for sample in ours) / MIB
    note = f"{peak:.0f} MiB of {MEMORY_GOAL_MIB} MiB, whole process"
    yield Line("tfplan_10k_memory", peak / MEMORY_GOAL_MIB, 1, note)
    yield from _measure_growth(paths, min(sample["cpu_seconds"] for sample in ours))


def _measure_growth(paths: dict[int, Path], large: float) -> Iterator[Line]:
    """Compare the CPU time per resource of a large plan with that of smaller ones."""
    parts = {number: _measure_in_child(paths[number])["cpu_seconds"] for number in GROWTH}
    fastest = {number: seconds / number for number, seconds in (parts | {RESOURCES: large}).items()}
    whole = fastest[RESOURCES]
    for number in GROWTH:
        part = fastest[number] * 1e6
        note = f"{part:.0f} µs per resource of {number}, {whole * 1e6:.0f} of {RESOURCES}"
        yield Line(f"tfplan_growth_{number}", whole / fastest[number], GROWTH_GOAL, note)


def _create_plan(tool: str, directory: Path) -> None:
    (directory / "main.tf").write_text(CONFIGURATION.replace("COUNT", str(RESOURCES)))
    _run_tool(tool, directory, "init", "-input=false")
    _run_tool(tool, directory, "plan", "-input=false", "-out=plan")


def _run_tool(tool: str, directory: Path, *arguments: str) -> bytes:
    environment = {**os.environ, "TF_CLI_CONFIG_FILE": os.devnull, "CHECKPOINT_DISABLE": "1"}
    argv = [tool, *arguments]
    return subprocess.run(
        argv,
        cwd=directory,
        env=environment,
        check=True,
        capture_output=True,
        stdin=subprocess.DEVNULL,
    ).stdout


def _write_truncated_plan(document: dict[str, Any], number: int, directory: Path) -> Path:
    """Write the plan with only its first `number` resources, and return the path."""
    module = document["planned_values"]["root_module"]
    values = {"root_module": {"resources": module["resources"][:number]}}
    changes = document["resource_changes"][:number]
    part = {**document, "resource_changes": changes, "planned_values": values}
    path = directory / f"{number}.json"
    path.write_text(json.dumps(part))
    return path


def _measure_in_child(path: Path) -> dict[str, float]:
    argv = [sys.executable, "-m", "bench.tfplan", str(path)]
    completed = subprocess.run(argv, check=True, capture_output=True, cwd=Path(__file__).parents[1])
    numbers: dict[str, float] = json.loads(completed.stdout)
    return numbers


def _measure_seconds(call: Callable[[], object]) -> float:
    started = time.perf_counter()
    call()
    return time.perf_counter() - started


def _measure_wall_and_cpu(call: Callable[[], object]) -> tuple[float, float]:
    """Return the wall time and the CPU time of the call, in seconds."""
    started = time.process_time()
    return _measure_seconds(call), time.process_time() - started


def _run_foretell(text: bytes) -> None:
    plan = parse(text)
    make_summary(redact(plan, for_policies=False), classify_plan(plan))
    hash_plan(plan, b"k" * 32)


def _measure(path: Path) -> dict[str, float]:
    gc.disable()  # as the command does
    text = path.read_bytes()
    seconds, cpu_seconds = map(
        min, *(_measure_wall_and_cpu(lambda: _run_foretell(text)) for _ in range(ROUNDS))
    )
    peak = _read_peak_bytes()
    plan = parse(text)
    redacted, verdict = redact(plan), classify_plan(plan)
    return {
        "seconds": seconds,
        "cpu_seconds": cpu_seconds,
        "peak_bytes": peak,
        "rules": min(_measure_seconds(lambda: redact(plan)) for _ in range(ROUNDS)),
        "page": min(
            _measure_seconds(lambda: format_plan_text(redacted, verdict)) for _ in range(ROUNDS)
        ),
    }


def _read_peak_bytes() -> int:
    """Return this process's peak memory. `getrusage` would include the parent's peak."""
    status = Path("/proc/self/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024


if __name__ == "__main__":
    print(json.dumps(_measure(Path(sys.argv[1]))))
