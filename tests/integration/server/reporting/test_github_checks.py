"""Checks on a stand-in for GitHub: one for each target, or one for all."""

import re
from collections import Counter

import pytest

from foretell.errors import Unavailable
from foretell.forges.github.auth import INSTALLATION_PERMISSIONS
from foretell.frozen import replace
from foretell.model.invocation import Status
from foretell.model.plan import EnvironmentId, PlanReason, WebhookContext
from foretell.model.verdict import Denial
from foretell.server.reporting.plan_writer import ReporterOptions
from tests.support.forges.github_clients import SHA
from tests.support.forges.reporter_harness import (
    DENIED,
    OTHER_SHA,
    ReporterHarness,
    make_target,
    supersede,
)
from tests.support.paths import ROOT
from tests.support.services.github import Fault

pytestmark = pytest.mark.slow


async def test_the_check_of_a_removed_target_is_skipped(harness: ReporterHarness) -> None:
    await harness.report_completed(
        harness.make_plan(), make_target("eu"), make_target("gone", verdicts=[DENIED])
    )
    partial = harness.make_plan(environment_selector="environment.name == 'staging'")
    await harness.report_completed(partial, make_target("eu"))
    assert harness.conclusions()["foretell / production / gone"] == "failure"
    for _ in range(2):
        await harness.report_completed(harness.make_plan(), make_target("eu"))
    assert harness.conclusions() == {
        "foretell / production / eu": "neutral",
        "foretell / production / gone": "skipped",
    }
    assert len(harness.fake.writes("/check-runs")) == 3


async def test_each_target_has_a_check_with_its_result(harness: ReporterHarness) -> None:
    await harness.report_completed(
        harness.make_plan(),
        make_target("changed"),
        make_target("unchanged", "image: v1"),
        make_target("errored", status=Status.ERRORED, message="no such chart"),
        make_target("denied", "image: v1", verdicts=[DENIED]),
        make_target("advised", "image: v1", verdicts=[replace(DENIED, mandatory=False)]),
        make_target("unsupported", status=Status.UNSUPPORTED, message="no job agent matches"),
    )
    assert harness.conclusions() == {
        "foretell / production / changed": "neutral",
        "foretell / production / unchanged": "success",
        "foretell / production / errored": "failure",
        "foretell / production / denied": "failure",
        "foretell / production / advised": "success",
        "foretell / production / unsupported": "skipped",
    }
    titles = {
        check.name.split(" / ")[-1]: check.output["title"] for check in harness.fake.checks.values()
    }
    assert titles["changed"] == "1 modified"
    assert titles["denied"] == "No changes, 1 violation"
    assert titles["errored"] == "Error"


async def test_a_check_has_the_diff_and_the_reason_of_a_failure(harness: ReporterHarness) -> None:
    await harness.report_completed(
        harness.make_plan(),
        make_target("eu", verdicts=[DENIED]),
        make_target("us", status=Status.ERRORED, message="no such <chart>"),
    )
    by_name = {check.name.split(" / ")[-1]: check.output for check in harness.fake.checks.values()}
    assert "**Denied** by `no-fridays`: not today" in by_name["eu"]["summary"]
    assert "#### argo (argo-cd)\n\n**manifest** +1 -1\n" in by_name["eu"]["text"]
    assert "```diff\n" in by_name["eu"]["text"]
    assert "+image: v2" in by_name["eu"]["text"]
    assert "no such &lt;chart&gt;" in by_name["us"]["summary"]


async def test_a_check_takes_two_writes_for_any_duration_of_the_plan(
    harness: ReporterHarness,
) -> None:
    plan, waiting = harness.make_plan(), make_target("eu", status=Status.COMPUTING)
    await harness.report(plan)
    for number in range(8):
        await harness.report(plan, waiting, make_target(f"t{number}", status=Status.COMPUTING))
    await harness.report_completed(plan, make_target("eu"))
    (check,) = [check for check in harness.fake.checks.values() if check.name.endswith("eu")]
    assert (check.writes, check.status, check.conclusion) == (2, "completed", "neutral")


async def test_the_check_of_a_completed_target_ends_before_the_others(
    harness: ReporterHarness,
) -> None:
    await harness.report(
        harness.make_plan(), make_target("eu"), make_target("us", status=Status.COMPUTING)
    )
    assert harness.conclusions() == {
        "foretell / production / eu": "neutral",
        "foretell / production / us": None,
    }


async def test_above_the_limit_all_targets_share_a_check(harness: ReporterHarness) -> None:
    harness.options = replace(harness.options, checks_limit=2)
    targets = [make_target(f"t{n}", status=Status.COMPUTING) for n in range(3)]
    plan = harness.make_plan()
    await harness.report(plan, *targets)
    await harness.report(plan, *targets)
    await harness.report_completed(
        plan, make_target("t0"), make_target("t1"), make_target("t2", "image: v3")
    )
    (check,) = harness.fake.checks.values()
    assert check.name == "foretell / API"
    assert check.external_id == plan.deployment_id
    assert check.writes == 2
    assert check.conclusion == "neutral"
    assert "### production / t0, production / t1" in check.output["text"]
    assert "### production / t2" in check.output["text"]
    assert "| production | t2 | 1 modified |" in check.output["summary"]


async def test_with_many_deployments_each_has_one_check(harness: ReporterHarness) -> None:
    harness.options = replace(harness.options, checks_limit=3)
    targets = [make_target("eu"), make_target("us", "image: v1")]
    await harness.report_completed(
        harness.make_plan(webhook=WebhookContext(other_deployment_count=2)), *targets
    )
    assert harness.conclusions() == {
        "foretell / API / production / eu": "neutral",
        "foretell / API / production / us": "success",
    }
    harness.fake.checks.clear()
    harness.fake.push("acme/shop", 7, OTHER_SHA)
    plan = harness.make_plan(OTHER_SHA, webhook=WebhookContext(other_deployment_count=3))
    await harness.report(plan, make_target("eu", status=Status.COMPUTING), targets[1])
    await harness.report_completed(plan, *targets)
    assert harness.conclusions(OTHER_SHA) == {"foretell / API": "neutral"}


async def test_plans_of_other_deployments_do_not_rename_a_check(harness: ReporterHarness) -> None:
    """Otherwise, everybody who can request a plan could remove a required check."""
    original_rows = harness.rows
    await harness.report_completed(harness.make_plan(), make_target("eu"))
    await harness.use_deployment("Other")
    await harness.report_completed(
        harness.make_plan(webhook=WebhookContext(other_deployment_count=1)), make_target("eu")
    )
    harness.rows = original_rows
    await harness.report_completed(harness.make_plan(), make_target("eu", "image: v3"))
    assert harness.conclusions() == {
        "foretell / production / eu": "neutral",
        "foretell / Other / production / eu": "neutral",
    }


async def test_nothing_is_written_to_an_unverified_repository(harness: ReporterHarness) -> None:
    plan = harness.make_plan()
    plan = replace(plan, request=replace(plan.request, webhook=WebhookContext()))
    await harness.report_completed(plan, make_target("eu"))
    assert harness.fake.calls == []


async def test_a_check_without_targets_is_neutral(harness: ReporterHarness) -> None:
    await harness.report_completed(harness.make_plan())
    (check,) = harness.fake.checks.values()
    assert (check.conclusion, check.output["title"]) == ("neutral", "no target selected")


async def test_a_plan_that_fails_without_targets_has_a_failed_check(
    harness: ReporterHarness,
) -> None:
    plan = harness.make_plan()
    await harness.report(plan.fail(PlanReason.DEADLINE, plan.created_at))
    assert harness.conclusions() == {"foretell / API": "failure"}


async def test_the_external_id_of_a_check_has_deployment_and_target(
    harness: ReporterHarness,
) -> None:
    plan = harness.make_plan()
    await harness.report_completed(plan, make_target("eu"))
    (check,) = harness.fake.checks.values()
    assert check.external_id == f"{plan.deployment_id}/env-production/res-eu"


async def test_targets_with_the_same_name_have_separate_checks(harness: ReporterHarness) -> None:
    first, second = make_target("eu"), make_target("eu")
    second = replace(second, resource_identifier="eu-2", environment_id=EnvironmentId("other"))
    await harness.report_completed(harness.make_plan(), first, second)
    assert set(harness.conclusions()) == {
        "foretell / production / eu (eu)",
        "foretell / production / eu (eu-2)",
    }


async def test_deployments_with_the_same_name_have_separate_checks(
    harness: ReporterHarness,
) -> None:
    """GitHub shows only the newest check of a name, which would hide the failure of another one."""
    await harness.report_completed(harness.make_plan(), make_target("eu", verdicts=[DENIED]))
    for limit in (20, 0):
        harness.options = replace(harness.options, checks_limit=limit)
        await harness.use_deployment("API")
        plan = harness.make_plan(webhook=WebhookContext(other_deployment_count=1))
        await harness.report_completed(plan, make_target("eu"))
    assert harness.conclusions() == {
        "foretell / production / eu": "failure",
        "foretell / API (team/api) / production / eu": "neutral",
        "foretell / API (team/api)": "neutral",
    }


async def test_checks_of_a_superseded_plan_are_canceled(harness: ReporterHarness) -> None:
    older = harness.make_plan()
    await harness.report(older, make_target("eu", status=Status.COMPUTING))
    harness.fake.push("acme/shop", 7, OTHER_SHA)
    await harness.report(supersede(older), make_target("eu", status=Status.COMPUTING))
    assert harness.conclusions() == {"foretell / production / eu": "cancelled"}


async def test_a_new_head_cancels_open_checks_of_the_old_one(harness: ReporterHarness) -> None:
    await harness.report(harness.make_plan(), make_target("eu", status=Status.COMPUTING))
    harness.fake.push("acme/shop", 7, OTHER_SHA)
    await harness.report(harness.make_plan(OTHER_SHA), make_target("eu", status=Status.COMPUTING))
    assert harness.conclusions() == {"foretell / production / eu": "cancelled"}
    assert harness.conclusions(OTHER_SHA) == {"foretell / production / eu": None}


async def test_checks_are_canceled_if_the_head_moves_without_a_plan(
    harness: ReporterHarness,
) -> None:
    plan = harness.make_plan()
    await harness.report(plan, make_target("eu", status=Status.COMPUTING))
    harness.fake.push("acme/shop", 7, OTHER_SHA)
    await harness.report_completed(plan, make_target("eu"))
    assert harness.conclusions() == {"foretell / production / eu": "cancelled"}


async def test_a_superseded_plan_does_not_change_checks_of_the_newer_one(
    harness: ReporterHarness,
) -> None:
    older, newer = harness.make_plan(), harness.make_plan()
    await harness.report(older, make_target("eu", status=Status.COMPUTING))
    await harness.report_completed(newer, make_target("eu"))
    await harness.report(supersede(older), make_target("eu", status=Status.COMPUTING))
    await harness.report_completed(older, make_target("eu", "image: v9"))
    (check,) = harness.fake.checks.values()
    assert check.conclusion == "neutral"
    assert "v9" not in check.output["text"]


async def test_plans_of_two_scopes_complete_their_own_checks(harness: ReporterHarness) -> None:
    eu = harness.make_plan(resource_selector="resource.name == 'eu'")
    us = harness.make_plan(resource_selector="resource.name == 'us'")
    await harness.report_completed(us, make_target("us"))
    await harness.report_completed(eu, make_target("eu"))
    assert len(harness.conclusions()) == 2


async def test_a_check_is_not_created_twice_after_a_lost_response(harness: ReporterHarness) -> None:
    harness.fake.faults.append(Fault("POST", "/check-runs", 0, after=True))
    plan = harness.make_plan()
    with pytest.raises(Unavailable):
        await harness.report_completed(plan, make_target("eu"))
    await harness.report_completed(plan, make_target("eu"))
    assert len(harness.fake.checks) == 1


async def test_every_field_fits_its_limit(harness: ReporterHarness) -> None:
    long = "n" * 400
    huge = "\n".join(f"line {n}: {'x' * 90}" for n in range(3000))
    targets = [make_target(f"{long}-{n}", f"{n}\n{huge}", verdicts=[DENIED] * 50) for n in range(3)]
    await harness.report_completed(harness.make_plan(), *targets)
    assert all("more lines" in check.output["text"] for check in harness.fake.checks.values())
    harness.options = replace(harness.options, checks_limit=1)
    await harness.report_completed(harness.make_plan(), *targets)
    assert Counter(harness.conclusions().values()) == {"failure": 1, "skipped": 3}
    (shared_check,) = (
        check for check in harness.fake.checks.values() if check.name == "foretell / API"
    )
    assert "more lines" in shared_check.output["text"]


def make_denial(file: object, line: object = 3, message: str = "no limit") -> Denial:
    return Denial(message, {"file": file, "line": line})


async def test_a_change_with_a_known_file_is_annotated_there(harness: ReporterHarness) -> None:
    eu, us = make_target("eu"), make_target("us")
    located = []
    for row in (eu, us):
        (result,) = row.invocations[0].results
        changes = tuple(replace(resource, file="charts/web.yaml") for resource in result.resources)
        invocation = replace(row.invocations[0], results=(replace(result, resources=changes),))
        located.append(replace(row, invocations=(invocation,)))
    harness.options = replace(harness.options, checks_limit=1)
    await harness.report_completed(harness.make_plan(), *located)
    (check,) = harness.fake.checks.values()
    (notice,) = check.annotations
    assert (notice["path"], notice["annotation_level"]) == ("charts/web.yaml", "notice")
    assert notice["title"] == "Deployment/web modified"
    assert notice["message"] == "Deployment/web modified\nproduction / eu and 1 more"


async def test_violations_with_a_file_are_annotations_in_groups_of_fifty(
    harness: ReporterHarness,
) -> None:
    denials = tuple(make_denial(f"charts/{n}.yaml", n + 1) for n in range(120))
    rules = [replace(DENIED, denials=denials), replace(DENIED, mandatory=False, rule="soft")]
    plan = harness.make_plan()
    await harness.report(plan, make_target("eu", status=Status.COMPUTING))
    await harness.report_completed(plan, make_target("eu", verdicts=rules))
    (check,) = harness.fake.checks.values()
    assert [annotation["path"] for annotation in check.annotations] == [
        f"charts/{n}.yaml" for n in range(120)
    ]
    assert {annotation["annotation_level"] for annotation in check.annotations} == {"failure"}
    assert check.annotations[7]["start_line"] == 8
    assert check.output["text"]
    assert check.writes == 2 + 3


async def test_an_annotation_is_not_sent_twice(harness: ReporterHarness) -> None:
    rules = [replace(DENIED, denials=(make_denial("a.yaml"), make_denial("b.yaml")))]
    harness.fake.faults.append(Fault("PATCH", "/check-runs", 0, after=True))
    plan = harness.make_plan()
    with pytest.raises(Unavailable):
        await harness.report_completed(plan, make_target("eu", verdicts=rules))
    await harness.report_completed(plan, make_target("eu", verdicts=rules))
    await harness.report_completed(
        harness.make_plan(), make_target("eu", "image: v3", verdicts=rules)
    )
    paths = [
        [annotation["path"] for annotation in check.annotations]
        for check in harness.fake.checks.values()
    ]
    assert paths == [["a.yaml", "b.yaml"]] * 2


async def test_a_new_plan_of_a_commit_removes_old_annotations(harness: ReporterHarness) -> None:
    await harness.report_completed(
        harness.make_plan(),
        make_target("eu", verdicts=[replace(DENIED, denials=(make_denial("a"),))]),
    )
    second_plan = harness.make_plan()
    harness.fake.faults.append(Fault("POST", "/check-runs", 0, after=True))
    with pytest.raises(Unavailable):
        await harness.report(second_plan, make_target("eu", status=Status.COMPUTING))
    await harness.report(second_plan, make_target("eu", status=Status.COMPUTING))
    advisory = replace(DENIED, mandatory=False, denials=(make_denial("b"),))
    await harness.report_completed(second_plan, make_target("eu", verdicts=[advisory]))
    first, second = harness.fake.checks.values()
    assert (first.conclusion, second.conclusion) == ("failure", "neutral")
    assert [annotation["path"] for annotation in second.annotations] == ["b"]


async def test_only_files_of_the_repository_are_annotated(harness: ReporterHarness) -> None:
    invalid_paths = ("/etc/passwd", "../x", "a//b", "a\\b", "", 7, None, "a\nb", "./x")
    denials = tuple(make_denial(file) for file in invalid_paths)
    invalid_lines = (
        make_denial("a.yaml", 0),
        make_denial("a.yaml", True),
        make_denial("a.yaml", "x"),
        make_denial("a.yaml", -1),
    )
    await harness.report_completed(
        harness.make_plan(),
        make_target("eu", verdicts=[replace(DENIED, denials=denials + invalid_lines)]),
    )
    (check,) = harness.fake.checks.values()
    assert [(annotation["path"], annotation["start_line"]) for annotation in check.annotations] == [
        ("a.yaml", 1)
    ]


async def test_a_personal_token_sets_each_status_once(token_harness: ReporterHarness) -> None:
    harness = token_harness
    plan, waiting = harness.make_plan(), make_target("eu", status=Status.COMPUTING)
    for _ in range(5):
        await harness.report(plan, waiting)
    states = harness.fake.get_statuses("acme/shop", SHA)
    assert {name: row.state for name, row in states.items()} == {
        "foretell / production / eu": "pending"
    }
    for _ in range(3):
        await harness.report_completed(plan, make_target("eu", verdicts=[DENIED]))
    assert [row.state for row in harness.fake.statuses] == ["pending", "failure"]
    assert harness.fake.statuses[-1].description == "1 modified, 1 violation"
    assert harness.fake.checks == {}
    assert len(harness.comments) == 1


async def test_a_pending_status_is_completed_after_a_change_of_its_name(
    token_harness: ReporterHarness,
) -> None:
    """The name changes because a second deployment now uses the repository."""
    harness = token_harness
    plan = harness.make_plan()
    await harness.report(plan, make_target("eu", status=Status.COMPUTING))
    plan = replace(
        plan, request=replace(plan.request, webhook=WebhookContext(other_deployment_count=1))
    )
    await harness.report_completed(plan, make_target("eu"))
    states = harness.fake.get_statuses("acme/shop", SHA)
    assert {name: row.state for name, row in states.items()} == {
        "foretell / production / eu": "success"
    }


async def test_the_fields_of_a_status_fit_their_limits(token_harness: ReporterHarness) -> None:
    harness = token_harness
    harness.options = ReporterOptions(prefix="p" * 300, signing_key=harness.options.signing_key)
    await harness.report_completed(
        harness.make_plan(), make_target("a" * 300), make_target("a" * 299 + "b")
    )
    contexts = harness.fake.get_statuses("acme/shop", SHA)
    assert len(contexts) == 2
    assert all(len(name) <= 255 for name in contexts)


DOCS = ROOT / "docs" / "guides" / "github.md"
ACCESS = {"Read and write": "write", "Read-only": "read"}


def read_documented_permissions() -> dict[str, str]:
    rows = re.findall(r"^\| ([A-Z][a-z ]+) \| (Read[a-z -]+) \|", DOCS.read_text(), re.MULTILINE)
    return {name.lower().replace(" ", "_"): ACCESS[access] for name, access in rows}


async def test_the_documented_permissions_are_enough_and_all_needed(
    harness: ReporterHarness,
) -> None:
    harness.fake.apps[77].permissions = granted = read_documented_permissions()
    assert granted == INSTALLATION_PERMISSIONS
    plan = harness.make_plan()
    await harness.report(plan, make_target("eu", status=Status.COMPUTING))
    await harness.report_completed(plan, make_target("eu"))
    harness.fake.comments.clear()
    await harness.report_completed(harness.make_plan(pr=None), make_target("eu"))
    assert [call.status for call in harness.fake.calls if call.status == 403] == []
    used = {
        alternatives[0]
        for call in harness.fake.calls
        if (alternatives := call.accepted_permissions)
    }
    assert ("checks", "write") in used
    assert ("pull_requests", "write") in used


async def test_the_documented_permissions_of_a_token_are_enough(
    token_harness: ReporterHarness,
) -> None:
    harness = token_harness
    plan = harness.make_plan()
    await harness.report(plan, make_target("eu", status=Status.COMPUTING))
    await harness.report_completed(plan, make_target("eu"))
    assert [call.status for call in harness.fake.calls if call.status >= 400] == []


async def test_comment_and_checks_link_to_the_page(harness: ReporterHarness) -> None:
    harness.options = replace(harness.options, public_url="https://ft.example.com")
    row = make_target("eu")
    plan = await harness.report_completed(harness.make_plan(), row)
    page = f"https://ft.example.com/w/team/api/plans/{plan.id}"
    assert f"]({page})" in harness.comments[0]
    assert [check.details_url for check in harness.fake.checks.values()] == [
        f"{page}?group={row.id}"
    ]


async def test_a_status_links_to_the_page(token_harness: ReporterHarness) -> None:
    harness = token_harness
    harness.options = replace(harness.options, public_url="https://ft.example.com", checks_limit=1)
    plan = await harness.report_completed(harness.make_plan(), make_target("eu"), make_target("us"))
    assert (
        harness.fake.statuses[0].target_url == f"https://ft.example.com/w/team/api/plans/{plan.id}"
    )
