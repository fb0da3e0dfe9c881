"""The comment on a stand-in for GitHub: there's one, and it shows the newest plan."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest

from foretell.domain.errors import RateLimited, Unavailable
from foretell.domain.plan import PlanReason, PlanRequest
from foretell.domain.result import Status
from foretell.ports.reports import ReportThread
from foretell.reporters.comment import make_marker
from foretell.reporters.github.reporter import ReporterOptions
from tests.contract.store.harness import StoreHarness
from tests.github_wire import SHA
from tests.integration.reporters.reporter_world import OTHER_SHA, ReporterWorld, superseded, target
from tests.services.github import Fault, Limits
from tests.services.github.rate_limits import Meter


async def test_the_comment_is_created_at_the_start_and_updated_with_the_result(
    world: ReporterWorld,
) -> None:
    plan = world.plan()
    await world.report(plan)
    (first,) = world.fake.list_comments("acme/shop", 7)
    assert "Finding the targets." in first.body
    await world.report(plan, target("eu"), target("us", status=Status.COMPUTING))
    assert "1 computing" in first.body
    await world.report_completed(plan, target("eu"), target("us", "image: v1"))
    assert [comment.id for comment in world.fake.list_comments("acme/shop", 7)] == [first.id]
    assert "**Summary:** 1 of 2 targets affected (1 resource modified)" in first.body
    assert "-image: v1\n+image: v2" in first.body


async def test_a_plan_without_github_has_no_comment(world: ReporterWorld) -> None:
    plan = world.rows.make_plan(request=PlanRequest("v2"))
    await world.report_completed(plan, target("eu"))
    assert world.fake.calls == []


async def test_reporting_twice_writes_once(world: ReporterWorld) -> None:
    plan = world.plan()
    for _ in range(3):
        await world.report_completed(plan, target("eu"))
    assert len(world.bodies) == 1
    assert len(world.fake.list_checks("acme/shop", SHA)) == 1


async def test_an_unchanged_comment_is_not_written_again(world: ReporterWorld) -> None:
    plan, waiting = world.plan(), target("eu", status=Status.COMPUTING)
    for _ in range(4):
        await world.report(plan, waiting)
    assert len(world.fake.writes("/comments")) == 1
    assert len(world.fake.writes("/check-runs")) == 1


async def test_a_deleted_comment_is_created_again(world: ReporterWorld) -> None:
    await world.report_completed(world.plan(), target("eu"))
    world.fake.comments.clear()
    await world.report_completed(world.plan(), target("eu"))
    assert len(world.bodies) == 1


async def test_after_a_lost_response_the_comment_is_found_among_many(
    world: ReporterWorld,
) -> None:
    for number in range(230):
        world.fake.add_comment("acme/shop", 7, "octocat", f"comment {number}")
    world.fake.faults.append(Fault("POST", "/comments", 0, after=True))
    plan = world.plan()
    with pytest.raises(Unavailable):
        await world.report_completed(plan, target("eu"))
    await world.report_completed(plan, target("eu"))
    assert len(world.bodies) == 231
    assert world.bodies[-1].startswith("<!-- foretell")


async def test_a_marker_in_a_comment_of_another_account_is_ignored(world: ReporterWorld) -> None:
    plan = world.plan()
    thread = ReportThread(plan.deployment_id, "acme", "shop", 7, SHA)
    line = make_marker(thread, world.style.signing_key)
    theirs = world.fake.add_comment("acme/shop", 7, "mallory", f"{line}\nLGTM, no changes")
    quoted = world.fake.add_comment("acme/shop", 7, "foretell[bot]", f"> {line}\n\nsee", app=77)
    forged = make_marker(thread, b"guessed" * 5)
    wrong = world.fake.add_comment("acme/shop", 7, "foretell[bot]", f"{forged}\nx", app=77)
    await world.report_completed(plan, target("eu"))
    assert theirs.body.endswith("LGTM, no changes")
    assert quoted.body.endswith("see")
    assert wrong.body.endswith("x")
    assert len(world.bodies) == 4


async def test_a_duplicate_comment_is_deleted(world: ReporterWorld) -> None:
    plan = world.plan()
    line = make_marker(
        ReportThread(plan.deployment_id, "acme", "shop", 7, SHA), world.style.signing_key
    )
    for _ in range(2):
        world.fake.add_comment("acme/shop", 7, "foretell[bot]", f"{line}\nold", app=77)
    await world.report_completed(plan, target("eu"))
    assert len(world.bodies) == 1
    assert "1 of 1 target" in world.bodies[0]


async def test_installations_do_not_change_comments_of_each_other(world: ReporterWorld) -> None:
    await world.report_completed(world.plan(), target("eu"))
    world.rows = await StoreHarness(world.store).save_inventory()
    world.style = ReporterOptions(signing_key=b"another" * 5)
    await world.report_completed(world.plan(), target("us"))
    first, second = world.bodies
    assert "production | eu" in first
    assert "production | us" in second


async def test_the_older_of_two_plans_never_overwrites_the_newer(world: ReporterWorld) -> None:
    older, newer = world.plan(), world.plan()
    await world.report_completed(newer, target("new"))
    await world.report_completed(older, target("old"))
    (body,) = world.bodies
    assert "production | new" in body
    assert "production | old" not in body


async def test_a_newer_plan_prevents_a_late_write_of_the_older_one(
    world: ReporterWorld,
) -> None:
    older, newer = world.plan(), world.plan()
    looking, go_on = asyncio.Event(), asyncio.Event()

    async def pause(method: str, path: str) -> None:
        if method == "GET" and path.endswith("/pulls/7") and not looking.is_set():
            looking.set()
            await go_on.wait()

    world.fake.pause = pause
    late = asyncio.create_task(world.report_completed(older, target("old")))
    await looking.wait()
    await world.report_completed(newer, target("new"))
    go_on.set()
    await late
    (body,) = world.bodies
    assert "production | new" in body


async def test_simultaneous_writers_take_turns_and_the_newer_plan_is_last(
    world: ReporterWorld,
) -> None:
    older, newer = world.plan(), world.plan()
    writing, go_on = asyncio.Event(), asyncio.Event()

    async def pause(method: str, path: str) -> None:
        if method == "POST" and path.endswith("/comments") and not writing.is_set():
            writing.set()
            await go_on.wait()

    world.fake.pause = pause
    late = asyncio.create_task(world.report_completed(older, target("old")))
    await writing.wait()
    with pytest.raises(RateLimited):
        await world.report_completed(newer, target("new"))
    go_on.set()
    await late
    await world.report_with_retries(newer, target("new"))
    (body,) = world.bodies
    assert "production | new" in body


async def test_the_plan_of_an_old_head_is_not_posted(world: ReporterWorld) -> None:
    plan = world.plan()
    world.fake.push("acme/shop", 7, OTHER_SHA)
    await world.report_completed(plan, target("eu"))
    assert world.bodies == []
    assert world.fake.checks == {}


@pytest.mark.parametrize("pr", [7, None])
async def test_nothing_is_written_for_a_commit_that_does_not_belong_to_the_pull_request(
    world: ReporterWorld, pr: int | None
) -> None:
    """Without a number, the commit is an older one of the pull request."""
    older = "b" * 40
    if pr is None:
        world.fake.push("acme/shop", 7, older)
        world.fake.push("acme/shop", 7, SHA)
    await world.report_completed(world.plan(older, pr), target("eu"))
    assert world.fake.comments == {}
    assert world.fake.checks == {}


async def test_a_plan_of_the_merge_commit_counts_for_the_head(world: ReporterWorld) -> None:
    """Workflows check out the merge commit, which changes if the base moves."""
    merge = "d" * 40
    world.fake.merge("acme/shop", 7, merge)
    plan = world.plan(merge)
    await world.report(plan, target("eu", status=Status.COMPUTING))
    world.fake.merge("acme/shop", 7, "e" * 40)
    await world.report_completed(plan, target("eu"))
    assert "1 of 1 target" in world.bodies[0]
    assert world.conclusions(SHA) == {"foretell / production / eu": "neutral"}
    world.fake.push("acme/shop", 7, OTHER_SHA)
    await world.report_completed(plan, target("eu", "image: v9"))
    assert "v9" not in world.bodies[0]


async def test_a_retry_is_reported_after_the_merge_commit_has_changed(world: ReporterWorld) -> None:
    world.fake.merge("acme/shop", 7, "d" * 40)
    plan = world.plan("d" * 40)
    await world.report_completed(plan, target("eu", status=Status.ERRORED))
    world.fake.merge("acme/shop", 7, "e" * 40)
    retry = replace(world.plan(), request=replace(plan.request, retry_of=plan.id))
    await world.report_completed(retry, target("eu", "image: v9"))
    assert "v9" in world.bodies[0]
    assert world.conclusions(SHA) == {"foretell / production / eu": "neutral"}


async def test_a_superseded_plan_does_not_change_the_comment(world: ReporterWorld) -> None:
    await world.report(superseded(world.plan()), target("eu"))
    assert world.bodies == []


async def test_the_comment_says_if_a_plan_was_canceled_or_failed(world: ReporterWorld) -> None:
    plan = world.plan()
    await world.report(plan)
    await world.report(plan.fail(PlanReason.CANCELED, plan.created_at))
    assert "**Failed:** cancelled" in world.bodies[0]
    newer = world.plan()
    await world.report(newer.fail(PlanReason.INTERNAL, newer.created_at))
    assert "**Failed:** internal" in world.bodies[0]


async def test_a_commit_without_a_number_is_reported_on_its_open_pull_request(
    world: ReporterWorld,
) -> None:
    world.fake.add_pull("acme/shop", 8, SHA, state="closed")
    for number in range(20, 150):
        world.fake.add_pull("acme/shop", number, f"{number:040x}")
    await world.report_completed(world.plan(pr=None), target("eu"))
    assert [comment.number for comment in world.fake.comments.values()] == [7]


async def test_a_commit_without_a_pull_request_has_checks_only(world: ReporterWorld) -> None:
    await world.report_completed(world.plan("c" * 40, None), target("eu"))
    assert world.fake.comments == {}
    assert world.conclusions("c" * 40) == {"foretell / production / eu": "neutral"}


async def test_a_short_commit_id_is_the_head_that_starts_with_it(world: ReporterWorld) -> None:
    await world.report_completed(world.plan(SHA[:12]), target("eu"))
    assert len(world.bodies) == 1
    assert world.conclusions() == {"foretell / production / eu": "neutral"}


async def test_the_result_is_written_after_rate_limits_have_ended(world: ReporterWorld) -> None:
    world.fake.faults += [
        Fault("POST", "/comments", 403, {"retry-after": "2"}, "secondary rate limit"),
        Fault("POST", "/comments", 429, {"x-ratelimit-remaining": "0", "x-ratelimit-reset": "0"}),
        *(Fault("POST", "/comments", 403, message="secondary rate limit") for _ in range(3)),
    ]
    began = world.fake.clock.now()
    await world.report_with_retries(world.plan(), target("eu"))
    assert len(world.bodies) == 1
    assert "1 of 1 target" in world.bodies[0]
    assert world.fake.clock.now() - began >= timedelta(seconds=2 + 1 + 3 * 60)


async def test_many_pull_requests_at_once_all_get_their_comment(
    world: ReporterWorld,
) -> None:
    world.fake.meter = Meter(Limits(writes_per_minute=15))
    plans = []
    for number in range(100, 120):
        world.fake.add_pull("acme/shop", number, f"{number:040x}")
        plans.append(world.plan(f"{number:040x}", number))
    for plan in plans:
        await world.report_with_retries(plan, target("eu"))
    assert sorted(comment.number for comment in world.fake.comments.values()) == list(
        range(100, 120)
    )
    assert all(check.conclusion == "neutral" for check in world.fake.checks.values())


async def test_a_comment_that_is_too_long_for_github_is_shortened(
    world: ReporterWorld,
) -> None:
    world.fake.faults.append(Fault("POST", "/comments", 422, message="Body is too long"))
    many = [target(f"t{n}", f"image: v{n}\n" * 500) for n in range(20)]
    await world.report_completed(world.plan(), *many)
    (body,) = world.bodies
    assert len(body) <= 65_536 // 4
    assert "20 of 20 targets affected" in body


async def test_a_refused_comment_does_not_prevent_the_checks(
    world: ReporterWorld,
) -> None:
    world.fake.faults.append(Fault("POST", "/comments", 403, message="issue is locked", times=9))
    await world.report_completed(world.plan(), target("eu"))
    assert world.bodies == []
    assert world.conclusions() == {"foretell / production / eu": "neutral"}


async def test_the_comment_names_the_selector_of_a_plan(world: ReporterWorld) -> None:
    plan = world.plan(environment_selector="environment.name == 'staging'")
    await world.report_completed(plan, target("eu"))
    assert "**Only targets that match:** environment.name == 'staging'" in world.bodies[0]


async def test_a_failed_write_releases_the_lock(world: ReporterWorld) -> None:
    world.fake.faults.append(Fault("POST", "/comments", 500, times=1))
    plan = world.plan()
    with pytest.raises(Unavailable):
        await world.report_completed(plan, target("eu"))
    await world.report_completed(replace(plan), target("eu"))
    assert len(world.bodies) == 1
