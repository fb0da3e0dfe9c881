"""Compare the `helm` agent with helm alone, on 200 targets with 20 distinct inputs."""

import asyncio
import os
import tempfile
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from bench import Line
from foretell.cli.demo.repository import DemoRepository, make_repository
from foretell.kubernetes.gitops.helm_agent import HelmAgent
from foretell.kubernetes.helm.client import inspect_helm
from foretell.model.context import Checkout, DispatchContext
from foretell.model.plan import JsonObject
from foretell.model.result import Done
from foretell.system.git import Checkouts
from foretell.system.network import UNRESTRICTED
from foretell.system.settings import make_settings, read_settings
from foretell.system.toolchain import HELM, Toolchain
from foretell.testing.agents import agent_tools, make_context, make_side

TARGETS = 200
DISTINCT = 20
SIDES = 2


@dataclass(frozen=True, slots=True)
class _Measurement:
    seconds: float
    renders: int


def run() -> Iterable[Line]:
    with tempfile.TemporaryDirectory(prefix="foretell-bench-") as directory:
        yield asyncio.run(_compare(Path(directory)))


async def _compare(directory: Path) -> Line:
    repository = await make_repository(directory / "shop")
    tool = await inspect_helm(await Toolchain(read_settings()).find(HELM))
    bare = await _run_bare_helm(tool.path, repository, directory)
    ours = await _run_agent(tool.path, repository, directory)
    again = await _run_bare_helm(tool.path, repository, directory)
    baseline = min(bare, again)
    note = (
        f"{TARGETS} targets, {DISTINCT} distinct inputs: {ours.renders} renders in "
        f"{ours.seconds:.2f} s; {DISTINCT * SIDES} runs of helm {tool.version} alone, "
        f"{os.cpu_count()} at a time: {baseline:.2f} s"
    )
    return Line("helm", ours.seconds / baseline, 1.2, note)


async def _run_bare_helm(tool: Path, repository: DemoRepository, directory: Path) -> float:
    """Measure `helm template` for both sides of each distinct input, one process per core."""
    checkouts = Checkouts(directory / "bare", roots=None, network=UNRESTRICTED)
    trees = [
        await checkouts.check_out(repository.path, sha)
        for sha in (repository.base, repository.head)
    ]
    slots = asyncio.Semaphore(os.cpu_count() or 1)

    async def render(tree: Path, number: int) -> None:
        values = directory / f"values-{number}.yaml"
        values.write_text(f"replicas: {number + 1}\n")
        argv = [str(tool), "template", "web", str(tree / "charts/storefront")]
        argv += ["-f", str(tree / "envs/production.yaml"), "-f", str(values)]
        async with slots:
            child = await asyncio.create_subprocess_exec(  # noqa: TID251
                *argv, stdout=asyncio.subprocess.PIPE, env={"HOME": str(directory)}
            )
            await child.communicate()
        assert child.returncode == 0

    started = time.perf_counter()
    await asyncio.gather(*(render(tree, n) for tree in trees for n in range(DISTINCT)))
    return time.perf_counter() - started


async def _run_agent(tool: Path, repository: DemoRepository, directory: Path) -> _Measurement:
    async with agent_tools(make_settings(helm=tool, cache_dir=directory / "ours")) as tools:
        agent = HelmAgent(tools)
        # Warm up: check helm's version and start the template process.
        await agent.plan(_make_context(repository, DISTINCT + 1), None)
        before = agent.shared.helm.run_count
        started = time.perf_counter()
        outcomes = await asyncio.gather(
            *(agent.plan(context, None) for context in _make_contexts(repository))
        )
        seconds = time.perf_counter() - started
    assert all(isinstance(outcome, Done) for outcome in outcomes)
    return _Measurement(seconds, agent.shared.helm.run_count - before)


def _make_contexts(repository: DemoRepository) -> Sequence[DispatchContext]:
    return [_make_context(repository, number % DISTINCT + 1) for number in range(TARGETS)]


def _make_context(repository: DemoRepository, replicas: int) -> DispatchContext:
    config: JsonObject = {
        "chart": "charts/storefront",
        "valuesFiles": ["envs/production.yaml"],
        "values": {"replicas": "{{ variables.replicas }}"},
    }
    base, head = (
        make_side(
            config, variables={"replicas": replicas}, checkout=Checkout(str(repository.path), sha)
        )
        for sha in (repository.base, repository.head)
    )
    return make_context("helm", current=base, proposed=head)
