"""A plan of many that nobody requested has a comment only if there's something to report."""

from dataclasses import replace

import pytest

from foretell.domain.errors import Unavailable
from foretell.domain.plan import Plan, PlanReason, WebhookContext
from foretell.domain.result import Status
from tests.github_wire import SHA
from tests.integration.reporters.reporter_world import OTHER_SHA, ReporterWorld, target
from tests.services.github import Fault

UNCHANGED = "image: v1"


def silent(world: ReporterWorld, sha: str = SHA) -> Plan:
    return world.plan(sha, webhook=WebhookContext(is_silent=True))


def push(world: ReporterWorld) -> Plan:
    """Push a new head, and return its plan."""
    world.fake.push("acme/shop", 7, OTHER_SHA)
    return silent(world, OTHER_SHA)


async def test_without_changes_there_are_checks_and_no_comment(world: ReporterWorld) -> None:
    plan = silent(world)
    await world.report(plan)
    await world.report(plan, target("eu", UNCHANGED), target("us", status=Status.COMPUTING))
    await world.report_completed(plan, target("eu", UNCHANGED), target("us", UNCHANGED))
    assert world.bodies == []
    assert set(world.conclusions().values()) == {"success"}


async def test_the_first_change_creates_the_comment_while_others_compute(
    world: ReporterWorld,
) -> None:
    plan = silent(world)
    await world.report(plan, target("eu"), target("us", status=Status.COMPUTING))
    assert "1 of 2 targets affected (1 resource modified), 1 computing" in world.bodies[0]
    await world.report_completed(plan, target("eu"), target("us", UNCHANGED))
    (body,) = world.bodies
    assert "1 of 2 targets affected (1 resource modified)\n" in body


async def test_unknown_changes_of_an_untouched_deployment_create_no_comment(
    world: ReporterWorld,
) -> None:
    known = target("eu", UNCHANGED)
    (invocation,) = known.invocations
    results = tuple(replace(result, has_changes=None) for result in invocation.results)
    unknown = replace(known, invocations=(replace(invocation, results=results),))
    untouched = WebhookContext(is_silent=True, is_untouched=True)
    await world.report_completed(world.plan(webhook=untouched), unknown)
    assert world.bodies == []
    assert set(world.conclusions().values()) == {"neutral"}
    await world.report_completed(silent(world), unknown)
    assert "| production | eu | Unknown |" in world.bodies[0]


async def test_a_push_that_reverts_the_change_updates_the_comment(
    world: ReporterWorld,
) -> None:
    await world.report_completed(silent(world), target("eu"))
    plan = push(world)
    await world.report(plan)
    assert "Finding the targets" in world.bodies[0]
    await world.report_completed(plan, target("eu", UNCHANGED))
    (body,) = world.bodies
    assert "0 of 1 target affected" in body


async def test_a_comment_is_updated_after_a_lost_response(
    world: ReporterWorld,
) -> None:
    world.fake.faults.append(Fault("POST", "/comments", 0, after=True))
    with pytest.raises(Unavailable):
        await world.report_completed(silent(world), target("eu"))
    await world.report_completed(push(world), target("eu", UNCHANGED))
    (body,) = world.bodies
    assert "0 of 1 target affected" in body


async def test_a_missing_comment_is_not_created_for_no_changes(
    world: ReporterWorld,
) -> None:
    world.fake.faults.append(Fault("POST", "/comments", 503))
    with pytest.raises(Unavailable):
        await world.report_completed(silent(world), target("eu"))
    await world.report_completed(push(world), target("eu", UNCHANGED))
    assert world.bodies == []


async def test_a_deleted_comment_is_created_again_only_for_a_change(
    world: ReporterWorld,
) -> None:
    await world.report_completed(silent(world), target("eu"))
    world.fake.comments.clear()
    await world.report_completed(silent(world), target("eu", UNCHANGED))
    assert world.bodies == []
    await world.report_completed(silent(world), target("eu"))
    assert len(world.bodies) == 1


async def test_closing_a_pull_request_creates_no_comments(
    world: ReporterWorld,
) -> None:
    plan = silent(world)
    await world.report(plan.fail(PlanReason.CANCELED, plan.created_at))
    assert world.bodies == []
