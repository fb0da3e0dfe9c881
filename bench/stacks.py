"""Compare `foretell plan --local` with the bare `init`, `plan` and `show` of the affected stacks.

A commit changes a module of 3 environments, and so affects 9 of 12 stacks. Their only provider is
the built-in one, so Terraform needs less CPU than for any real stack. The second line gives each
stack 300 more resources. It downloads OpenTofu if necessary.
"""

import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from bench import Line
from foretell.system.settings import read_settings
from foretell.system.toolchain import TOFU, Toolchain
from tests.support.terraform.stack_repository import ENVIRONMENTS, NETWORK_MODULE, StackRepository

AFFECTED = [f"{name}/{stack}" for name in ENVIRONMENTS for stack in ("network", "database", "app")]
CPU_GOAL = 1.3
RESOURCES = 'resource "terraform_data" "more" {\n  count = %d\n  input = count.index\n}\n'


def run() -> Iterator[Line]:
    tool = asyncio.run(Toolchain(read_settings()).find(TOFU))
    for count in (0, 300):
        with tempfile.TemporaryDirectory() as directory:
            yield _compare(tool, Path(directory), count)


def _compare(tool: Path, directory: Path, count: int) -> Line:
    repository = StackRepository(directory / "shop", directory / "states")
    repository.create()
    for stack in AFFECTED:
        repository.write(f"live/{stack}/more.tf", RESOURCES % count)
    repository.apply(tool, "dev", ["network", "database", "app"])
    for name in ENVIRONMENTS[1:]:  # faster than applying them
        shutil.copytree(repository.states / "dev", repository.states / name)
    repository.commit()
    repository.replace(NETWORK_MODULE, "10.0.1.0", "10.0.2.0")
    repository.commit()

    def run_bare() -> None:
        for stack in AFFECTED:
            repository.run(tool, stack, "init", "-input=false")
            repository.run(tool, stack, "plan", "-lock=false", f"-out={directory}/plan")
            repository.run(tool, stack, "show", "-json", f"{directory}/plan")

    def run_foretell() -> None:
        command = [
            str(Path(sys.executable).with_name("foretell")),
            "plan",
            "--local",
            "--base",
            "HEAD~",
        ]
        directories = {f"FORETELL_{name}_DIR": str(directory / name) for name in ("CACHE", "DATA")}
        env = {**os.environ, **directories, "FORETELL_TERRAFORM": str(tool)}
        subprocess.run(command, cwd=repository.directory, env=env, check=True, capture_output=True)

    (cpu, wall), (bare_cpu, bare_wall) = _measure(run_foretell), _measure(run_bare)
    note = (
        f"CPU {cpu:.1f} s, bare {tool.name} {bare_cpu:.1f} s. "
        f"Wall {wall:.1f} s on {os.cpu_count()} cores, bare in sequence {bare_wall:.1f} s"
    )
    return Line(f"stacks with {count} more resources", cpu / bare_cpu, CPU_GOAL, note)


def _measure(action: Callable[[], None]) -> tuple[float, float]:
    """Return the CPU seconds of the child processes, and the seconds on the clock."""
    before, start = os.times(), time.monotonic()
    action()
    return sum(os.times()[2:4]) - sum(before[2:4]), time.monotonic() - start
