"""Check that a plan runs no tool for sources that a commit does not affect."""

from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from foretell.model.results.result import Done
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools
from tests.support.kubernetes.gitops import Planner

README = {"README.md": "changed"}


@asynccontextmanager
async def open_counting_planner(
    real_tool: Callable[[str], Path], tmp_path: Path
) -> AsyncIterator[Planner]:
    """Plan as on a user's machine, with tools that log each start."""
    for name, tool in (("helm", "helm4"), ("kustomize", "kustomize")):
        script = f'#!/bin/sh\necho "$1" >>{tmp_path}/started\nexec {real_tool(tool)} "$@"'
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o700)
    (tmp_path / "started").touch()
    settings = make_settings(
        helm=tmp_path / "helm", kustomize=tmp_path / "kustomize", cache_dir=tmp_path / "cache"
    )
    async with agent_tools(settings, trusted=True) as tools:
        yield Planner(tools, tmp_path)


def count_runs(planner: Planner) -> dict[str, int]:
    """Return how often each command of helm and kustomize ran, such as `template` and `build`."""
    commands = (planner.directory / "started").read_text().split()
    return Counter(command for command in commands if command != "version")


def assert_unaffected(done: Done) -> None:
    assert (done.is_affected, done.changed_files) == (False, ())
    assert (done.message, done.failure) == ("", "")
    assert [result.has_changes for result in done.results] == [False]
