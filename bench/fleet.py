"""Compare `foretell plan --local` on large repositories with bare helm and kustomize.

The unit is the CPU time that `helm template` and `kustomize build` need for one whole revision.
Foretell has default settings and empty caches, and its child processes count. `BENCH_APPS=60,600`
sets the numbers of apps in each of the three clusters. The goals are for 60. If flate is on the
PATH, it plans the same changes, one cluster at a time.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from asyncio import run as run_async
from asyncio import to_thread
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench import Line, _fleets
from foretell.system.settings import read_settings
from foretell.system.toolchain import ETCD, HELM, HELMFILE, KUBE_APISERVER, KUSTOMIZE, Toolchain
from tests.support.forges.ci_jobs import (
    GITHUB_TOKEN,
    make_github,
    make_github_variables,
    write_event,
)
from tests.support.services.github import serve_github

GOALS = {
    "readme": 0.07,
    "one-app": 0.14,
    "probe": 0.24,
    "operator": 0.18,
    "removal": 0.38,
    "component": 0.21,
    "upgrades": 3.6,
}
"""CPU time, relative to the tools for one revision. Starting the API server alone takes 0.08."""
OVERLAY_GOAL = 1.8
"""Its change starts the API server, which costs nearly as much as building all 200 overlays."""
COMMENT_GOAL = 0.24
"""For one app: twice a local plan, because the files are read in a sandbox."""
FLATE_GOAL = 2.4
FLATE_BRANCHES = ("one-app", "upgrades")
GROWTH_GOAL = 4**0.25
"""An exponent of 1.25. Linear growth gives the ratio 1, and quadratic growth gives 4."""
MAX_MEMORY_MB = 300
MAX_GIT_PROCESSES = 20


@dataclass(frozen=True, slots=True)
class _Usage:
    """What a command and its descendants used. `memory_mb` is that of the largest process."""

    seconds: float
    cpu_seconds: float
    memory_mb: float
    output: bytes
    log: bytes


@dataclass(frozen=True, slots=True)
class Bench:
    """Runs Foretell in `directory`, with these `tools` by name."""

    directory: Path
    tools: Mapping[str, Path]

    def plan(
        self, repository: Path, branch: str, changes: int, job: Mapping[str, str] | None = None
    ) -> tuple[_Usage, Counter[str]]:
        """Plan a branch, and count the tools that it starts. `changes` targets must change.

        With the variables of a CI `job`, it also comments.
        """
        home = Path(tempfile.mkdtemp(dir=self.directory))
        for name, path in self.tools.items():
            (home / name).symlink_to(path)
        env = {
            "HOME": str(home),
            "PATH": f"{home}{os.pathsep}{os.environ['PATH']}",
            "FORETELL_LOG_LEVEL": "debug",
            "FORETELL_LOG_FORMAT": "json",
        }
        foretell = Path(sys.executable).with_name("foretell")
        options = ("--local", "--base", "main", "--head", branch, "-o", "json")
        argv = [str(foretell), "plan", *options, *(["--comment"] if job else [])]
        usage = _measure(argv, repository, {**env, **(job or {})})
        assert _count_changed_targets(json.loads(usage.output)) == changes, usage.output[:2000]
        return usage, _count_tools(usage.log)

    async def comment(
        self, repository: Path, branch: str, changes: int
    ) -> tuple[_Usage, Counter[str]]:
        """Plan a branch as a pull request on a stand-in for GitHub."""
        command = [str(self.tools["git"]), "rev-parse", branch]
        head = (await to_thread(_measure, command, repository, {})).output.decode().strip()
        write_event(event := self.directory / "event.json", head)
        async with serve_github(make_github(head)) as address:
            job = make_github_variables(address, event) | {"GITHUB_TOKEN": GITHUB_TOKEN}
            job["FORETELL_PRIVATE_HOSTS"] = "127.0.0.1"  # the chart repository
            return await to_thread(self.plan, repository, branch, changes, job)

    def run_flate(self, flate: str, repository: Path, branch: str) -> float:
        """Return the CPU seconds of `flate diff` for all clusters, without the checkouts."""
        home = Path(tempfile.mkdtemp(dir=self.directory))
        git = str(self.tools["git"])
        for name in ("main", branch):
            _measure([git, "clone", f"--branch={name}", str(repository), name], home, {})
            _measure([git, "remote", "set-url", "origin", _fleets.URL], home / name, {})

        cpu_seconds = 0.0
        for cluster in _fleets.CLUSTERS:
            base, head = (home / name / "clusters" / cluster for name in ("main", branch))
            argv = [flate, "diff", "all", f"--path={head}", f"--path-orig={base}"]
            usage = _measure(argv, home / branch, {"HOME": str(home)})
            assert b"app1" in usage.output, usage.log[-2000:]
            cpu_seconds += usage.cpu_seconds
        return cpu_seconds

    def run_bare(self, repository: Path, commands: Sequence[Sequence[str]]) -> float:
        """Return the CPU seconds of helm and kustomize commands."""
        env = {"HOME": str(self.directory)}
        return sum(
            _measure([str(self.tools[name]), *arguments], repository, env).cpu_seconds
            for name, *arguments in commands
        )


def run() -> Iterator[Line]:
    finder = Toolchain(read_settings())
    pinned = (HELM, KUSTOMIZE, HELMFILE, ETCD, KUBE_APISERVER)
    tools = {tool.name: run_async(finder.find_pinned(tool)) for tool in pinned}
    tools["git"] = Path(shutil.which("git") or "git")
    with tempfile.TemporaryDirectory(prefix="foretell-bench-") as directory:
        bench = Bench(Path(directory), tools)
        for count in os.environ.get("BENCH_APPS", "60").split(","):
            yield from _measure_flux(bench, int(count))
        yield from _measure_overlays(bench)
        yield _measure_bundle(bench)
        yield from _measure_shapes(bench)
        yield _measure_growth(bench, "charts", size=16, has_charts=True)
        yield _measure_growth(bench, "directories", size=32, has_charts=False)


def _measure_flux(bench: Bench, app_count: int) -> Iterator[Line]:
    with _fleets.make_flux_fleet(bench.directory / f"flux-{app_count}", app_count) as fleet:
        # All clusters run the same commands.
        unit = bench.run_bare(fleet.path, fleet.commands) * len(_fleets.CLUSTERS)
        memory_mb = 0.0
        for branch, goal in GOALS.items():
            usage, started = bench.plan(fleet.path, branch, fleet.changed_targets[branch])
            memory_mb = max(memory_mb, usage.memory_mb)
            note = _describe(usage, started, unit)
            yield Line(f"fleet-{app_count}-{branch}", usage.cpu_seconds / unit, goal, note)
            if branch in FLATE_BRANCHES and (flate := shutil.which("flate")):
                seconds = bench.run_flate(flate, fleet.path, branch)
                name = f"fleet-{app_count}-{branch}-flate"
                yield Line(
                    name, usage.cpu_seconds / seconds, FLATE_GOAL, f"flate: {seconds:.1f} CPU s"
                )
        changes = fleet.changed_targets["one-app"]
        usage, started = run_async(bench.comment(fleet.path, "one-app", changes))
        note = _describe(usage, started, unit)
        yield Line(f"fleet-{app_count}-comment", usage.cpu_seconds / unit, COMMENT_GOAL, note)
    note = f"the largest process: {memory_mb:.0f} MB; the limit: {MAX_MEMORY_MB} MB"
    yield Line(f"fleet-{app_count}-memory", memory_mb / MAX_MEMORY_MB, 1, note)


def _measure_overlays(bench: Bench) -> Iterator[Line]:
    fleet = _fleets.make_overlays(bench.directory / "overlays")
    unit = bench.run_bare(fleet.path, fleet.commands)
    usage, started = bench.plan(fleet.path, "one-app", fleet.changed_targets["one-app"])
    yield Line(
        "fleet-overlay", usage.cpu_seconds / unit, OVERLAY_GOAL, _describe(usage, started, unit)
    )
    note = f"{started['git']} git processes; the limit: {MAX_GIT_PROCESSES}"
    yield Line("fleet-overlay-git", started["git"] / MAX_GIT_PROCESSES, 1, note)


def _measure_bundle(bench: Bench) -> Line:
    fleet = _fleets.make_bundle(bench.directory / "bundle")
    unit = bench.run_bare(fleet.path, fleet.commands)
    usage, started = bench.plan(fleet.path, "one-app", fleet.changed_targets["one-app"])
    return Line("fleet-bundle", usage.cpu_seconds / unit, 0.4, _describe(usage, started, unit))


def _measure_shapes(bench: Bench) -> Iterator[Line]:
    """Compare each costly shape of real repositories with a plan that lacks only that shape."""

    def compare(name: str, goal: float, *plans: tuple[_fleets.Fleet, str]) -> Line:
        shaped, plain = (
            bench.plan(fleet.path, branch, fleet.changed_targets[branch])[0].cpu_seconds
            for fleet, branch in plans
        )
        note = f"{shaped:.1f} CPU s; without: {plain:.1f} CPU s"
        return Line(f"fleet-{name}", shaped / plain, goal, note)

    directory = bench.directory
    small = _fleets.make_list(directory / "small", 1, has_charts=True)
    large = _fleets.make_list(directory / "large", 1, has_charts=True, unrelated=20_000)
    yield compare("unrelated-files", 3, (large, "all"), (small, "all"))

    programs = _fleets.make_programs(directory / "programs", 100)
    manifests = _fleets.make_list(directory / "manifests", 100, has_charts=False)
    yield compare("jsonnet", 1.5, (programs, "all"), (manifests, "all"))

    operator = _fleets.make_operator(directory / "operator")
    yield compare("crd-upgrade", 2.3, (operator, "crds"), (operator, "object"))


def _measure_growth(bench: Bench, name: str, *, size: int, has_charts: bool) -> Line:
    """Compare the cost of one more listed path in a cluster of `size` and of four times as many."""
    seconds = {}
    for count in (1, size, 4 * size):
        fleet = _fleets.make_list(bench.directory / f"{name}-{count}", count, has_charts=has_charts)
        seconds[count] = bench.plan(fleet.path, "all", count)[0].cpu_seconds

    small, large = ((seconds[count] - seconds[1]) / (count - 1) for count in (size, 4 * size))
    note = ", ".join(f"{count}: {cost:.1f} CPU s" for count, cost in seconds.items())
    return Line(f"fleet-listed-{name}", large / small, GROWTH_GOAL, note)


def _describe(usage: _Usage, started: Counter[str], unit: float) -> str:
    counts = ", ".join(
        f"{started[name]} {name}" for name in ("helm", "kustomize", "helmfile", "git")
    )
    times = f"{usage.seconds:.1f} s, {usage.cpu_seconds:.1f} CPU s"
    return f"{times}, {counts}; one bare revision: {unit:.1f} CPU s"


def _count_tools(log: bytes) -> Counter[str]:
    """Count the runs of `helm template`, `kustomize build`, `helmfile build` and git."""
    events = (json.loads(line) for line in log.splitlines() if b'"tool.ran"' in line)
    commands = (event["tool"] for event in events)
    return Counter(name.split()[0] for name in commands if not name.endswith(" version"))


def _count_changed_targets(output: Any) -> int:
    plans = output["plans"]
    return sum(target["hasChanges"] is not False for plan in plans for target in plan["targets"])


def _measure(argv: Sequence[str], cwd: Path, env: Mapping[str, str]) -> _Usage:
    started = time.perf_counter()
    with (
        tempfile.TemporaryFile() as stderr,
        subprocess.Popen(argv, cwd=cwd, env=env, stdout=subprocess.PIPE, stderr=stderr) as process,
    ):
        assert process.stdout is not None
        output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        stderr.seek(0)
        log = stderr.read()
    assert process.returncode == 0, (argv, output[:2000])
    memory_mb = usage.ru_maxrss / (1024**2 if sys.platform == "darwin" else 1024)
    return _Usage(
        seconds=time.perf_counter() - started,
        cpu_seconds=usage.ru_utime + usage.ru_stime,
        memory_mb=memory_mb,
        output=output,
        log=log,
    )
