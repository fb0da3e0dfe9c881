"""The stand-in and the agent's requests match the published schema of HCP Terraform."""

import json
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from foretell.agents.terraform_cloud.run import ACTIVE_STATUSES, TERMINAL_STATUSES
from foretell.domain.errors import AgentError
from foretell.domain.plan import InvocationId
from foretell.domain.result import Pending
from tests.openapi_schema import OpenApiSchema, load_published_schema
from tests.services.terraform_cloud.archivist import OBJECTS
from tests.services.terraform_cloud.http import Call
from tests.services.terraform_cloud.state import Delivery
from tests.terraform_cloud_world import (
    TOKEN,
    UPDATE,
    World,
    follow,
    make_redacted_plan,
    terraform_cloud,
)

UNPUBLISHED = (
    "/actions/cancel",
    "/actions/discard",
    "/actions/force-cancel",
    "/task-stages",
    "/capacity",
    "/all-vars",
)
"""Calls of the documentation that the published schema lacks."""
UNPUBLISHED_STATUSES = {("GET", "/json-output", 200), ("GET", "/json-output", 302)}
"""As other implementations answer: OTF with the body, terrapod with 302."""
NOT_ENTITLED = {"id": "ws-nobody", "type": "workspaces"}


@pytest.fixture
def answers() -> OpenApiSchema:
    return load_published_schema("tfe-openapi-subset.json")


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    async with terraform_cloud(tmp_path) as world:
        yield world


def problems(answers: OpenApiSchema, calls: list[Call]) -> list[str]:
    differences: list[str] = []
    for call in calls:
        if call.path.startswith(OBJECTS) or call.path.endswith(UNPUBLISHED):
            continue
        path = call.path.removeprefix("/api/v2")
        odd = any(
            (call.method, call.status) == (method, status) and call.path.endswith(end)
            for method, end, status in UNPUBLISHED_STATUSES
        )
        if not odd:
            differences += answers.response_problems(call.method, path, call.status, call.document)
        if call.body and "json" in call.content_type:
            differences += answers.request_problems(call.method, path, json.loads(call.body))
    return differences


async def everything(world: World) -> None:
    """Call each endpoint in each of its states."""
    await follow(world, world.make_context(id="i-1"))
    world.script(redacted=make_redacted_plan(UPDATE), counts=(0, 1, 0, 0), has_changes=True)
    await follow(world, world.make_context(id="i-2", token={"env": "PLANNER"}))
    for number, delivery in enumerate(Delivery):
        world.script(delivery=delivery, not_ready=1)
        await follow(world, world.make_context(id=f"i-3{number}"))
    world.script(too_old=True)
    await follow(world, world.make_context(id="i-4"))
    world.script(too_old=False, unpack_error="empty")
    await unwelcome(world, id="i-5")
    world.script(unpack_error="", policy_checks=[policy_check()])
    await follow(world, replace(world.make_context(id="i-6"), attempt=0), attempt=5)
    await unwelcome(world, id="i-7", token={"env": "ORG"})
    await unwelcome(world, id="i-8", template={"workspace": "nowhere"})
    world.script(statuses=("planning",), ignores_cancel=True)
    await unwelcome(world, id="i-9", runTimeout="10s")


async def unwelcome(world: World, **config: Any) -> None:
    with pytest.raises(AgentError):
        await follow(world, world.make_context(**config))


def policy_check() -> dict[str, Any]:
    result = {"result": False, "passed": 1, "total-failed": 1, "soft-failed": 1}
    attributes = {"status": "soft_failed", "scope": "organization", "result": result}
    return {"id": "polchk-1", "type": "policy-checks", "attributes": attributes}


async def test_responses_match_the_published_schema(world: World, answers: OpenApiSchema) -> None:
    await everything(world)
    for status in ("pending", "planning", "planned_and_finished", "errored", "policy_override"):
        world.script(statuses=(status,))
        context = world.make_context(id=f"i-{status}")
        pending = await world.agent.plan(context, None)
        assert isinstance(pending, Pending)
        await world.agent.plan(context, pending.state)
        run = world.fake.runs[-1]
        await world.agent._get_client("https://app.terraform.io", TOKEN).get_run(run.id)
    await world.agent.sweep(
        world.make_context().side.agent_config, timedelta(0), frozenset({InvocationId("i-1")})
    )
    assert {call.status for call in world.fake.calls} >= {200, 201, 202, 204, 302, 307, 404, 422}
    assert problems(answers, world.fake.calls) == []


async def test_an_invalid_response_is_found(world: World, answers: OpenApiSchema) -> None:
    await follow(world, world.make_context())
    (call, *_) = world.fake.seen("POST", "/runs")
    broken = json.loads(call.answer)
    broken["data"]["attributes"]["status"] = "pondering"
    assert problems(answers, [replace(call, answer=json.dumps(broken).encode())])


async def test_all_statuses_of_the_agent_are_published(answers: OpenApiSchema) -> None:
    runs = answers.document["components"]["schemas"]["runs"]
    known = set(runs["properties"]["attributes"]["properties"]["status"]["enum"])
    not_published = {"force_canceled", "post_plan_awaiting_decision"}  # go-tfe has them
    assert {*TERMINAL_STATUSES, *ACTIVE_STATUSES} - known == not_published
    only_health = {"assessing", "assessed"}
    assert known - {*TERMINAL_STATUSES, *ACTIVE_STATUSES} == only_health
