"""Checks on a stand-in for GitHub: one for each target, or one for all."""

import re
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from foretell.domain.errors import Unavailable
from foretell.domain.plan import EnvironmentId, PlanReason, WebhookContext
from foretell.domain.result import Status
from foretell.domain.verdict import Denial
from foretell.reporters.github.auth import INSTALLATION_PERMISSIONS
from foretell.reporters.github.reporter import ReporterOptions
from tests.github_wire import SHA
from tests.integration.reporters.reporter_world import (
    DENIED,
    OTHER_SHA,
    ReporterWorld,
    superseded,
    target,
)
from tests.services.github import Fault


async def test_the_check_of_a_removed_target_is_skipped(
    world: ReporterWorld,
) -> None:
    await world.report_completed(world.plan(), target("eu"), target("gone", verdicts=[DENIED]))
    partial = world.plan(environment_selector="environment.name == 'staging'")
    await world.report_completed(partial, target("eu"))
    assert world.conclusions()["foretell / production / gone"] == "failure"
    for _ in range(2):
        await world.report_completed(world.plan(), target("eu"))
    assert world.conclusions() == {
        "foretell / production / eu": "neutral",
        "foretell / production / gone": "skipped",
    }
    assert len(world.fake.writes("/check-runs")) == 3


async def test_each_target_has_a_check_with_its_result(world: ReporterWorld) -> None:
    await world.report_completed(
        world.plan(),
        target("changed"),
        target("unchanged", "image: v1"),
        target("errored", status=Status.ERRORED, message="no such chart"),
        target("denied", "image: v1", verdicts=[DENIED]),
        target("advised", "image: v1", verdicts=[replace(DENIED, mandatory=False)]),
        target("unsupported", status=Status.UNSUPPORTED, message="no job agent matches"),
    )
    assert world.conclusions() == {
        "foretell / production / changed": "neutral",
        "foretell / production / unchanged": "success",
        "foretell / production / errored": "failure",
        "foretell / production / denied": "failure",
        "foretell / production / advised": "success",
        "foretell / production / unsupported": "skipped",
    }
    titles = {
        check.name.split(" / ")[-1]: check.output["title"] for check in world.fake.checks.values()
    }
    assert titles["changed"] == "1 modified"
    assert titles["denied"] == "No changes, 1 violation"
    assert titles["errored"] == "Error"


async def test_a_check_has_the_diff_and_the_reason_of_a_failure(world: ReporterWorld) -> None:
    await world.report_completed(
        world.plan(),
        target("eu", verdicts=[DENIED]),
        target("us", status=Status.ERRORED, message="no such <chart>"),
    )
    by_name = {check.name.split(" / ")[-1]: check.output for check in world.fake.checks.values()}
    assert "**no-fridays** on production / eu: not today" in by_name["eu"]["summary"]
    assert "#### argo (argo-cd)\n\n**manifest** +1 -1\n" in by_name["eu"]["text"]
    assert "```diff\n" in by_name["eu"]["text"]
    assert "+image: v2" in by_name["eu"]["text"]
    assert "no such &lt;chart&gt;" in by_name["us"]["summary"]


async def test_a_check_takes_two_writes_for_any_duration_of_the_plan(world: ReporterWorld) -> None:
    plan, waiting = world.plan(), target("eu", status=Status.COMPUTING)
    await world.report(plan)
    for number in range(8):
        await world.report(plan, waiting, target(f"t{number}", status=Status.COMPUTING))
    await world.report_completed(plan, target("eu"))
    (check,) = [check for check in world.fake.checks.values() if check.name.endswith("eu")]
    assert (check.writes, check.status, check.conclusion) == (2, "completed", "neutral")


async def test_the_check_of_a_completed_target_ends_before_the_others(world: ReporterWorld) -> None:
    await world.report(world.plan(), target("eu"), target("us", status=Status.COMPUTING))
    assert world.conclusions() == {
        "foretell / production / eu": "neutral",
        "foretell / production / us": None,
    }


async def test_above_the_limit_all_targets_share_a_check(world: ReporterWorld) -> None:
    world.style = replace(world.style, checks_limit=2)
    targets = [target(f"t{n}", status=Status.COMPUTING) for n in range(3)]
    plan = world.plan()
    await world.report(plan, *targets)
    await world.report(plan, *targets)
    await world.report_completed(plan, target("t0"), target("t1"), target("t2", "image: v3"))
    (check,) = world.fake.checks.values()
    assert check.name == "foretell / API"
    assert check.external_id == plan.deployment_id
    assert check.writes == 2
    assert check.conclusion == "neutral"
    assert "### production / t0, production / t1" in check.output["text"]
    assert "### production / t2" in check.output["text"]
    assert "| production | t2 | 1 modified |" in check.output["summary"]


async def test_with_many_deployments_each_has_one_check(world: ReporterWorld) -> None:
    world.style = replace(world.style, checks_limit=3)
    targets = [target("eu"), target("us", "image: v1")]
    await world.report_completed(
        world.plan(webhook=WebhookContext(other_deployment_count=2)), *targets
    )
    assert world.conclusions() == {
        "foretell / API / production / eu": "neutral",
        "foretell / API / production / us": "success",
    }
    world.fake.checks.clear()
    world.fake.push("acme/shop", 7, OTHER_SHA)
    plan = world.plan(OTHER_SHA, webhook=WebhookContext(other_deployment_count=3))
    await world.report(plan, target("eu", status=Status.COMPUTING), targets[1])
    await world.report_completed(plan, *targets)
    assert world.conclusions(OTHER_SHA) == {"foretell / API": "neutral"}


async def test_plans_of_other_deployments_change_no_name_of_a_check(world: ReporterWorld) -> None:
    """Otherwise, everybody who can request a plan could remove a required check."""
    own = world.rows
    await world.report_completed(world.plan(), target("eu"))
    await world.use_deployment("Other")
    await world.report_completed(
        world.plan(webhook=WebhookContext(other_deployment_count=1)), target("eu")
    )
    world.rows = own
    await world.report_completed(world.plan(), target("eu", "image: v3"))
    assert world.conclusions() == {
        "foretell / production / eu": "neutral",
        "foretell / Other / production / eu": "neutral",
    }


async def test_nothing_is_written_to_a_repository_that_nobody_checked(world: ReporterWorld) -> None:
    plan = world.plan()
    plan = replace(plan, request=replace(plan.request, webhook=WebhookContext()))
    await world.report_completed(plan, target("eu"))
    assert world.fake.calls == []


async def test_a_check_without_targets_is_neutral(world: ReporterWorld) -> None:
    await world.report_completed(world.plan())
    (check,) = world.fake.checks.values()
    assert (check.conclusion, check.output["title"]) == ("neutral", "no target selected")


async def test_a_plan_that_fails_without_targets_has_a_failed_check(
    world: ReporterWorld,
) -> None:
    plan = world.plan()
    await world.report(plan.fail(PlanReason.DEADLINE, plan.created_at))
    assert world.conclusions() == {"foretell / API": "failure"}


async def test_the_external_id_of_a_check_has_deployment_and_target(world: ReporterWorld) -> None:
    plan = world.plan()
    await world.report_completed(plan, target("eu"))
    (check,) = world.fake.checks.values()
    assert check.external_id == f"{plan.deployment_id}/env-production/res-eu"


async def test_targets_with_the_same_name_have_separate_checks(
    world: ReporterWorld,
) -> None:
    first, second = target("eu"), target("eu")
    second = replace(second, resource_identifier="eu-2", environment_id=EnvironmentId("other"))
    await world.report_completed(world.plan(), first, second)
    assert set(world.conclusions()) == {
        "foretell / production / eu (eu)",
        "foretell / production / eu (eu-2)",
    }


async def test_deployments_with_the_same_name_have_separate_checks(world: ReporterWorld) -> None:
    """GitHub shows only the newest check of a name, which would hide the failure of another one."""
    await world.report_completed(world.plan(), target("eu", verdicts=[DENIED]))
    for limit in (20, 0):
        world.style = replace(world.style, checks_limit=limit)
        await world.use_deployment("API")
        plan = world.plan(webhook=WebhookContext(other_deployment_count=1))
        await world.report_completed(plan, target("eu"))
    assert world.conclusions() == {
        "foretell / production / eu": "failure",
        "foretell / API (team/api) / production / eu": "neutral",
        "foretell / API (team/api)": "neutral",
    }


async def test_checks_of_a_superseded_plan_are_canceled(world: ReporterWorld) -> None:
    older = world.plan()
    await world.report(older, target("eu", status=Status.COMPUTING))
    world.fake.push("acme/shop", 7, OTHER_SHA)
    await world.report(superseded(older), target("eu", status=Status.COMPUTING))
    assert world.conclusions() == {"foretell / production / eu": "cancelled"}


async def test_a_new_head_cancels_open_checks_of_the_old_one(world: ReporterWorld) -> None:
    await world.report(world.plan(), target("eu", status=Status.COMPUTING))
    world.fake.push("acme/shop", 7, OTHER_SHA)
    await world.report(world.plan(OTHER_SHA), target("eu", status=Status.COMPUTING))
    assert world.conclusions() == {"foretell / production / eu": "cancelled"}
    assert world.conclusions(OTHER_SHA) == {"foretell / production / eu": None}


async def test_checks_are_canceled_if_the_head_moves_without_a_plan(world: ReporterWorld) -> None:
    plan = world.plan()
    await world.report(plan, target("eu", status=Status.COMPUTING))
    world.fake.push("acme/shop", 7, OTHER_SHA)
    await world.report_completed(plan, target("eu"))
    assert world.conclusions() == {"foretell / production / eu": "cancelled"}


async def test_a_superseded_plan_does_not_change_checks_of_the_newer_one(
    world: ReporterWorld,
) -> None:
    older, newer = world.plan(), world.plan()
    await world.report(older, target("eu", status=Status.COMPUTING))
    await world.report_completed(newer, target("eu"))
    await world.report(superseded(older), target("eu", status=Status.COMPUTING))
    await world.report_completed(older, target("eu", "image: v9"))
    (check,) = world.fake.checks.values()
    assert check.conclusion == "neutral"
    assert "v9" not in check.output["text"]


async def test_plans_of_two_scopes_complete_their_own_checks(world: ReporterWorld) -> None:
    eu = world.plan(resource_selector="resource.name == 'eu'")
    us = world.plan(resource_selector="resource.name == 'us'")
    await world.report_completed(us, target("us"))
    await world.report_completed(eu, target("eu"))
    assert len(world.conclusions()) == 2


async def test_a_check_is_not_created_twice_after_a_lost_response(world: ReporterWorld) -> None:
    world.fake.faults.append(Fault("POST", "/check-runs", 0, after=True))
    plan = world.plan()
    with pytest.raises(Unavailable):
        await world.report_completed(plan, target("eu"))
    await world.report_completed(plan, target("eu"))
    assert len(world.fake.checks) == 1


async def test_every_field_fits_its_limit(world: ReporterWorld) -> None:
    long = "n" * 400
    huge = "\n".join(f"line {n}: {'x' * 90}" for n in range(3000))
    many = [target(f"{long}-{n}", f"{n}\n{huge}", verdicts=[DENIED] * 50) for n in range(3)]
    await world.report_completed(world.plan(), *many)
    assert all("more lines" in check.output["text"] for check in world.fake.checks.values())
    world.style = replace(world.style, checks_limit=1)
    await world.report_completed(world.plan(), *many)
    assert Counter(world.conclusions().values()) == {"failure": 1, "skipped": 3}
    (whole,) = (check for check in world.fake.checks.values() if check.name == "foretell / API")
    assert "more lines" in whole.output["text"]


def named(file: object, line: object = 3, message: str = "no limit") -> Denial:
    return Denial(message, {"file": file, "line": line})


async def test_a_change_with_a_known_file_is_annotated_there(world: ReporterWorld) -> None:
    eu, us = target("eu"), target("us")
    located = []
    for row in (eu, us):
        (kind,) = row.invocations[0].results
        changes = tuple(replace(resource, file="charts/web.yaml") for resource in kind.resources)
        invocation = replace(row.invocations[0], results=(replace(kind, resources=changes),))
        located.append(replace(row, invocations=(invocation,)))
    world.style = replace(world.style, checks_limit=1)
    await world.report_completed(world.plan(), *located)
    (check,) = world.fake.checks.values()
    (notice,) = check.annotations
    assert (notice["path"], notice["annotation_level"]) == ("charts/web.yaml", "notice")
    assert notice["title"] == "Deployment/web modified"
    assert notice["message"] == "Deployment/web modified\nproduction / eu and 1 more"


async def test_violations_with_a_file_are_annotations_in_groups_of_fifty(
    world: ReporterWorld,
) -> None:
    denials = tuple(named(f"charts/{n}.yaml", n + 1) for n in range(120))
    rules = [replace(DENIED, denials=denials), replace(DENIED, mandatory=False, rule="soft")]
    plan = world.plan()
    await world.report(plan, target("eu", status=Status.COMPUTING))
    await world.report_completed(plan, target("eu", verdicts=rules))
    (check,) = world.fake.checks.values()
    assert [annotation["path"] for annotation in check.annotations] == [
        f"charts/{n}.yaml" for n in range(120)
    ]
    assert {annotation["annotation_level"] for annotation in check.annotations} == {"failure"}
    assert check.annotations[7]["start_line"] == 8
    assert check.output["text"]
    assert check.writes == 2 + 3


async def test_an_annotation_is_not_sent_twice(world: ReporterWorld) -> None:
    rules = [replace(DENIED, denials=(named("a.yaml"), named("b.yaml")))]
    world.fake.faults.append(Fault("PATCH", "/check-runs", 0, after=True))
    plan = world.plan()
    with pytest.raises(Unavailable):
        await world.report_completed(plan, target("eu", verdicts=rules))
    await world.report_completed(plan, target("eu", verdicts=rules))
    await world.report_completed(world.plan(), target("eu", "image: v3", verdicts=rules))
    paths = [
        [annotation["path"] for annotation in check.annotations]
        for check in world.fake.checks.values()
    ]
    assert paths == [["a.yaml", "b.yaml"]] * 2


async def test_a_new_plan_of_a_commit_removes_old_annotations(
    world: ReporterWorld,
) -> None:
    await world.report_completed(
        world.plan(), target("eu", verdicts=[replace(DENIED, denials=(named("a"),))])
    )
    again = world.plan()
    world.fake.faults.append(Fault("POST", "/check-runs", 0, after=True))
    with pytest.raises(Unavailable):
        await world.report(again, target("eu", status=Status.COMPUTING))
    await world.report(again, target("eu", status=Status.COMPUTING))
    allowed = replace(DENIED, mandatory=False, denials=(named("b"),))
    await world.report_completed(again, target("eu", verdicts=[allowed]))
    first, second = world.fake.checks.values()
    assert (first.conclusion, second.conclusion) == ("failure", "neutral")
    assert [annotation["path"] for annotation in second.annotations] == ["b"]


async def test_only_files_of_the_repository_are_annotated(world: ReporterWorld) -> None:
    wrong = ("/etc/passwd", "../x", "a//b", "a\\b", "", 7, None, "a\nb", "./x")
    denials = tuple(named(file) for file in wrong)
    odd = (named("a.yaml", 0), named("a.yaml", True), named("a.yaml", "x"), named("a.yaml", -1))
    await world.report_completed(
        world.plan(), target("eu", verdicts=[replace(DENIED, denials=denials + odd)])
    )
    (check,) = world.fake.checks.values()
    assert [(annotation["path"], annotation["start_line"]) for annotation in check.annotations] == [
        ("a.yaml", 1)
    ]


async def test_a_personal_token_sets_each_status_once(
    world_with_token: ReporterWorld,
) -> None:
    world = world_with_token
    plan, waiting = world.plan(), target("eu", status=Status.COMPUTING)
    for _ in range(5):
        await world.report(plan, waiting)
    states = world.fake.get_statuses("acme/shop", SHA)
    assert {name: row.state for name, row in states.items()} == {
        "foretell / production / eu": "pending"
    }
    for _ in range(3):
        await world.report_completed(plan, target("eu", verdicts=[DENIED]))
    assert [row.state for row in world.fake.statuses] == ["pending", "failure"]
    assert world.fake.statuses[-1].description == "1 modified, 1 violation"
    assert world.fake.checks == {}
    assert len(world.bodies) == 1


async def test_a_pending_status_is_completed_after_a_change_of_its_name(
    world_with_token: ReporterWorld,
) -> None:
    """Another deployment names the repository by now."""
    world = world_with_token
    plan = world.plan()
    await world.report(plan, target("eu", status=Status.COMPUTING))
    plan = replace(
        plan, request=replace(plan.request, webhook=WebhookContext(other_deployment_count=1))
    )
    await world.report_completed(plan, target("eu"))
    states = world.fake.get_statuses("acme/shop", SHA)
    assert {name: row.state for name, row in states.items()} == {
        "foretell / production / eu": "success"
    }


async def test_the_fields_of_a_status_fit_their_limits(world_with_token: ReporterWorld) -> None:
    world = world_with_token
    world.style = ReporterOptions(prefix="p" * 300, signing_key=world.style.signing_key)
    await world.report_completed(world.plan(), target("a" * 300), target("a" * 299 + "b"))
    contexts = world.fake.get_statuses("acme/shop", SHA)
    assert len(contexts) == 2
    assert all(len(name) <= 255 for name in contexts)


DOCS = Path(__file__).parents[3] / "docs" / "howto" / "github.md"
ACCESS = {"Read and write": "write", "Read-only": "read"}


def documented() -> dict[str, str]:
    rows = re.findall(r"^\| ([A-Z][a-z ]+) \| (Read[a-z -]+) \|", DOCS.read_text(), re.MULTILINE)
    return {name.lower().replace(" ", "_"): ACCESS[access] for name, access in rows}


async def test_the_documented_permissions_are_enough_and_all_needed(
    world: ReporterWorld,
) -> None:
    world.fake.apps[77].permissions = granted = documented()
    assert granted == INSTALLATION_PERMISSIONS
    plan = world.plan()
    await world.report(plan, target("eu", status=Status.COMPUTING))
    await world.report_completed(plan, target("eu"))
    world.fake.comments.clear()
    await world.report_completed(world.plan(pr=None), target("eu"))
    assert [call.status for call in world.fake.calls if call.status == 403] == []
    used = {alternatives[0] for call in world.fake.calls if (alternatives := call.needed)}
    assert ("checks", "write") in used
    assert ("pull_requests", "write") in used


async def test_the_documented_permissions_of_a_token_are_enough(
    world_with_token: ReporterWorld,
) -> None:
    world = world_with_token
    plan = world.plan()
    await world.report(plan, target("eu", status=Status.COMPUTING))
    await world.report_completed(plan, target("eu"))
    assert [call.status for call in world.fake.calls if call.status >= 400] == []


async def test_comment_and_checks_link_to_the_page(world: ReporterWorld) -> None:
    world.style = replace(world.style, public_url="https://ft.example.com")
    row = target("eu")
    plan = await world.report_completed(world.plan(), row)
    page = f"https://ft.example.com/w/team/api/plans/{plan.id}"
    assert f"]({page})" in world.bodies[0]
    assert [check.details_url for check in world.fake.checks.values()] == [f"{page}?edit={row.id}"]


async def test_a_status_links_to_the_page(world_with_token: ReporterWorld) -> None:
    world = world_with_token
    world.style = replace(world.style, public_url="https://ft.example.com", checks_limit=1)
    plan = await world.report_completed(world.plan(), target("eu"), target("us"))
    assert world.fake.statuses[0].target_url == f"https://ft.example.com/w/team/api/plans/{plan.id}"
