"""Targets are grouped if their configs render to the same text."""

from collections import Counter
from datetime import timedelta
from typing import Any

import pytest

from foretell.engine.planned import PlannedInvocation, PlannedTarget
from foretell.model.inputs.context import AgentRef, Side, Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.server.plans.render_groups import MAX_GROUP_SIZE, make_invoke_jobs
from tests.support.server.api_harness import PausableAgent, SingleAgentRegistry


def list_group_sizes(value: str, count: int = 6, *, shares: bool = True) -> list[int]:
    """Return the number of jobs in each group, for targets in two stages and three zones."""
    agent, targets = PausableAgent(), []
    agent.shares_renders = shares
    for number in range(count):
        id: Any = str(number)
        resource = {"name": id, "metadata": {"stage": number % 2, "a.io/zone": number % 3}}
        variables = {"size": number // 4}
        side = Side(Version("v2"), {"values": {"a": value}}, variables, {}, {}, resource)
        ref = AgentRef(id, "held", agent.type)
        context = DispatchContext(id, id, id, ref, side, None)
        targets.append(PlannedTarget(id, id, (PlannedInvocation(id, ref, timedelta(), context),)))
    jobs = make_invoke_jobs(targets, SingleAgentRegistry(agent))
    assert len({job.id for job in jobs}) == count
    return list(Counter(job.group for job in jobs if job.group).values())


@pytest.mark.parametrize(
    ("value", "sizes"),
    [
        ("a resource", [6]),
        ("{{ version.tag }} of a resource", [6]),
        ("{{ resource.metadata.stage }}", [3, 3]),
        ("{{ .resource.metadata.stage }}", [3, 3]),
        ("{{ resource.metadata['a.io/zone'] }}", [2, 2, 2]),
        ("""{{ resource.metadata['a.io/zone'] ~ "x" }}""", [2, 2, 2]),
        ("{% if release.variables.size %}large{% endif %}", [4, 2]),
        ("{{ resource.name.upper() }}", []),
        ("{{ resource | tojson }}", []),
    ],
)
def test_targets_are_grouped_by_the_values_that_templates_use(value: str, sizes: list[int]) -> None:
    assert list_group_sizes(value) == sizes


def test_a_large_group_is_split() -> None:
    assert list_group_sizes("", MAX_GROUP_SIZE + 2) == [MAX_GROUP_SIZE, 2]


def test_an_agent_that_shares_nothing_has_no_groups() -> None:
    assert list_group_sizes("", shares=False) == []
