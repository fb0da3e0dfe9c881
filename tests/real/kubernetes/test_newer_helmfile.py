"""Helmfiles for newer releases than the one that runs here.

Source: pkg/state/state.go (helmfile 1.10.0). `as_newer` edits the output of the real helmfile, as
that file says that a newer one prints it.
"""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.helmfile import build
from foretell.kubernetes.helmfile.command import BuildCommand
from foretell.model.diagnostic import is_unknown
from foretell.reasons import Reason
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools
from tests.support.kubernetes.gitops import Planner, join_details, list_changes
from tests.support.kubernetes.helmfiles import ENVIRONMENTS, LARGE, helmfile, plan, release

MODIFIED = ["modify ConfigMap/default/web"]


@pytest.fixture
async def planner(real_tool, tmp_path: Path) -> AsyncIterator[Planner]:
    tools = {"helm": real_tool("helm4"), "helmfile": real_tool("helmfile")}
    async with agent_tools(make_settings(**tools, cache_dir=tmp_path / "cache")) as agent:
        yield Planner(agent, tmp_path)


def as_newer(monkeypatch: pytest.MonkeyPatch, old: str = "", new: str = "") -> None:
    run = BuildCommand.run

    async def run_newer(*args: Any, **kwargs: Any) -> Any:
        completed = await run(*args, **kwargs)
        return replace(completed, stdout=completed.stdout.replace(old.encode(), new.encode()))

    async def read_version(*_: object) -> tuple[int, ...]:
        return 1, 10, 0

    monkeypatch.setattr(BuildCommand, "run", run_newer)
    monkeypatch.setattr(build, "read_version", read_version)


@pytest.mark.parametrize(("condition", "changes"), [("true", MODIFIED), ("False", [])])
async def test_a_condition_can_be_a_boolean(
    planner: Planner, monkeypatch, condition: str, changes: list[str]
) -> None:
    as_newer(monkeypatch, "condition: web.enabled", f'condition: "{condition}"')
    start = f"values: [{{web: {{enabled: true}}}}]\n{ENVIRONMENTS}"
    done = await plan(planner, helmfile(release(condition="web.enabled"), start=start), LARGE)
    assert (list_changes(done) if done.is_affected else []) == changes


async def test_an_empty_value_is_unknown_with_an_older_helmfile(planner: Planner) -> None:
    edits = helmfile(release(set=[{"name": "b", "value": ""}]))
    done = await plan(planner, helmfile(release()), edits)
    assert "helmfile 1.5.2 drops it" in join_details(done, Reason.UNSUPPORTED)
    assert not is_unknown((await plan(planner, edits, LARGE)).diagnostics)


@pytest.mark.parametrize(
    ("entry", "printed", "line"),
    [
        ({"value": "EMPTY"}, ("value: EMPTY", 'value: ""'), "b: ''"),
        ({"value": r"a\d"}, (), r"b: a\d"),
        ({"values": ["SEVEN"]}, ("- SEVEN", "- 7"), "- 7"),
    ],
)
async def test_a_newer_helmfile_passes_each_value(
    planner: Planner, monkeypatch, entry: dict[str, Any], printed: tuple[str, ...], line: str
) -> None:
    as_newer(monkeypatch, *printed)
    done = await plan(planner, helmfile(release()), helmfile(release(set=[{"name": "b", **entry}])))
    assert not is_unknown(done.diagnostics), done.message
    assert line in [text.strip().replace('"', "'") for text in done.results[0].proposed.split("\n")]


@pytest.mark.parametrize(
    ("field", "comment", "is_known"),
    [
        ("rollbackOnFailure: true", "", True),
        ("future: false", "", True),
        ("future: false", "# future: false\n", False),
        ("future: true", "", False),
    ],
)
async def test_a_new_field_is_ignored_only_as_a_zero_value_that_helmfile_adds(
    planner: Planner, monkeypatch, *, field: str, comment: str, is_known: bool
) -> None:
    as_newer(monkeypatch, "helmDefaults:\n", f"helmDefaults:\n  {field}\n")
    files = helmfile(release(), helmDefaults={"wait": True})

    done = await plan(planner, {name: f"{text!s}{comment}" for name, text in files.items()}, LARGE)

    assert list_changes(done) == (MODIFIED if is_known else [])
    assert ("future isn't supported. Foretell knows helmfile 1.10" in done.message) != is_known


@pytest.mark.parametrize(
    ("fields", "fails"),
    [
        ({"continueOnError": True}, False),
        ({"condition": "true"}, False),
        ({"inherits": []}, True),
        ({"condition": "web"}, True),
    ],
)
async def test_an_older_helmfile_names_itself(
    planner: Planner, fields: dict[str, Any], fails: bool
) -> None:
    done = await plan(planner, helmfile(release()), helmfile(release(**fields)))
    assert bool(done.failure) == fails
    assert "This is helmfile 1.5.2" in done.failure + done.message
