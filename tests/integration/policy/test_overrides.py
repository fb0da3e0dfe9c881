"""Overrides of denials: permissions, the number of people, and how they are shown."""

import asyncio
from typing import Any

import pytest

from foretell.cli.app import run
from foretell.frozen import replace
from foretell.model.inputs.inventory import Policy, PolicyRule
from foretell.model.plan import PlanStatus
from foretell.model.roles import Role
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.conclusion import Conclusion, choose_conclusion, choose_exit_code
from foretell.model.status.plan_report import PlanReport
from foretell.report.html.files import render_plan_file
from foretell.report.markdown.comment import format_comment
from foretell.system.net.http_server import serve_app
from tests.support.policy.harness import PolicyApi, PolicyHarness, make_policy

pytestmark = pytest.mark.slow


DENYING_RULE = PolicyRule("freeze", 'package main\ndeny contains "it is friday"')
ADVISORY_RULE = replace(DENYING_RULE, name="advice", mandatory=False)
FAILING_RULE = PolicyRule("errs", "package main\ndeny contains 1 + input.agent_type")
PASSING_RULE = PolicyRule("passes", "package main\ndeny := set()")


def make_overridable_policy(role: str, count: int = 1, *rules: PolicyRule) -> Policy:
    return replace(
        make_policy("guard", *(rules or (DENYING_RULE,))),
        overrides_role=role,
        overrides_count=count,
    )


@pytest.fixture
def api(harness: PolicyHarness) -> PolicyApi:
    return PolicyApi(harness)


async def plan_targets(harness: PolicyHarness, policy: Policy, *targets: str) -> PlanReport:
    names = targets or ("eu-1",)
    await harness.save_inventory(names, policy)
    return await harness.run_plan({"kinds": {name: {"manifest": True} for name in names}})


def get_exit_code_and_conclusion(report: PlanReport) -> tuple[int, Conclusion]:
    code = choose_exit_code(report.status, report.summary)
    return code, choose_conclusion(report.status, report.reason, report.summary)


async def test_an_override_unblocks_and_is_shown_in_every_report(
    harness: PolicyHarness, api: PolicyApi
) -> None:
    plan = await plan_targets(harness, make_overridable_policy("admin"))
    before, old_etag = await api.get_plan(plan)
    assert get_exit_code_and_conclusion(before) == (3, Conclusion.FAILURE)
    response = await api.override(plan, "kim")
    assert response.status_code == 201, response.text
    assert (
        response.json() | {"given": 1, "needed": 1, "blocks": False, "by": "kim"} == response.json()
    )
    after, new_etag = await api.get_plan(plan)
    assert old_etag != new_etag
    assert get_exit_code_and_conclusion(after) == (0, Conclusion.NEUTRAL)
    (verdict,) = after.targets[0].verdicts
    assert (verdict.overridden_by, verdict.status.value) == (("kim",), "denied")
    assert after.summary is not None
    assert (after.summary.violations, after.summary.blocking, after.summary.overridden) == (1, 0, 1)
    message = "it is friday (overridden by kim: the fix for the outage)"
    assert message in format_comment(after).replace("\\", "")
    assert "(overridden by kim: the fix for the outage)" in render_plan_file(
        CommitReport.from_plan(after)
    )
    assert "1 violation, 1 overridden" in format_comment(after)


async def test_a_finding_blocks_until_it_is_overridden(
    harness: PolicyHarness, api: PolicyApi
) -> None:
    rule = PolicyRule("sees", "package main\nwarn contains input.findings[0].check\ndeny := set()")
    await harness.save_inventory(["eu-1"], make_policy("guard", rule))
    plan = await harness.run_plan({"kinds": {"eu-1": {"manifest": True, "refused": True}}})
    assert get_exit_code_and_conclusion(plan) == (3, Conclusion.FAILURE)
    assert plan.targets[0].verdicts[-1].warnings == ("too-large",)
    assert (await api.override(plan, "kim", rule="too-large")).status_code == 201
    after, _ = await api.get_plan(plan)
    assert get_exit_code_and_conclusion(after) == (0, Conclusion.NEUTRAL)
    assert "A `a` is too large (too-large, overridden by kim" in format_comment(after)


async def test_the_stored_report_has_the_override(harness: PolicyHarness, api: PolicyApi) -> None:
    """Comments and checks use the report, whereas the API serves the stored document."""
    plan = await plan_targets(harness, make_overridable_policy("admin"))
    await harness.query("DELETE FROM pgqueuer RETURNING 1")
    await api.override(plan, "kim")
    async with harness.store.begin() as tx:
        report = await tx.get_report(plan.id)
    served, _ = await api.get_plan(plan)
    assert report is not None
    assert report.summary == served.summary
    assert report.targets[0].verdicts == served.targets[0].verdicts
    jobs = await harness.query("SELECT entrypoint, convert_from(payload, 'UTF8') FROM pgqueuer")
    assert jobs == [("report", plan.id)]


async def test_two_overrides_by_one_person_count_once(
    harness: PolicyHarness, api: PolicyApi
) -> None:
    plan = await plan_targets(harness, make_overridable_policy("admin", 2))
    for name in ("kim", "kim", "Kim "):
        response = await api.override(plan, name)
        assert response.json() | {"given": 1, "needed": 2, "blocks": True} == response.json()
    report, _ = await api.get_plan(plan)
    assert get_exit_code_and_conclusion(report) == (3, Conclusion.FAILURE)
    assert "still denied, 1 of 2 required overrides: kim: the fix" in format_comment(report)
    response = await api.override(plan, "lee")
    assert response.json() | {"given": 2, "needed": 2, "blocks": False} == response.json()
    report, _ = await api.get_plan(plan)
    assert get_exit_code_and_conclusion(report) == (0, Conclusion.NEUTRAL)
    assert report.targets[0].verdicts[0].overridden_by == ("kim", "lee")


@pytest.mark.parametrize(
    ("required_role", "role", "status"),
    [
        ("", Role.ADMIN, 403),
        ("admin", Role.PLANNER, 403),
        ("planner", Role.VIEWER, 403),
        ("planner", Role.PLANNER, 201),
        ("planner", Role.ADMIN, 201),
        ("release-managers", Role.ADMIN, 403),
    ],
)
async def test_only_the_role_that_the_policy_names_may_override(
    harness: PolicyHarness, api: PolicyApi, required_role: str, role: Role, status: int
) -> None:
    plan = await plan_targets(harness, make_overridable_policy(required_role))
    response = await api.override(plan, "kim", role=role)
    assert response.status_code == status, response.text
    rows = await harness.query("SELECT count(*) FROM deployment_plan_override")
    assert rows == [(1 if status == 201 else 0,)]
    report, _ = await api.get_plan(plan)
    assert get_exit_code_and_conclusion(report)[0] == (0 if status == 201 else 3)


async def test_a_later_change_of_the_policy_changes_no_old_plan(
    harness: PolicyHarness, api: PolicyApi
) -> None:
    """A verdict keeps the policy's settings from the time of the plan."""
    plan = await plan_targets(harness, make_overridable_policy("admin"))
    await harness.save_inventory(["eu-1"], make_overridable_policy("viewer"))
    assert (await api.override(plan, "kim", role=Role.VIEWER)).status_code == 403


async def test_an_override_of_one_target_leaves_the_others_blocked(
    harness: PolicyHarness, api: PolicyApi
) -> None:
    plan = await plan_targets(harness, make_overridable_policy("admin"), "eu-1", "us-1")
    response = await api.override(plan, "kim", target="production/eu-1")
    assert response.status_code == 201, response.text
    report, _ = await api.get_plan(plan)
    blocked = {row.target.resource_name: row.verdicts[0].blocks for row in report.targets}
    assert blocked == {"eu-1": False, "us-1": True}
    assert get_exit_code_and_conclusion(report) == (3, Conclusion.FAILURE)
    await api.override(plan, "kim", target=plan.targets[1].target.id)
    report, _ = await api.get_plan(plan)
    assert get_exit_code_and_conclusion(report) == (0, Conclusion.NEUTRAL)


INVALID_OVERRIDES: list[tuple[dict[str, Any], int, str]] = [
    ({"rule": "other"}, 422, "rules: advice, errs, freeze, passes"),
    ({"target": "production/none"}, 422, "production/eu-1"),
    ({"policy": "other"}, 422, "no rule 'freeze'"),
    ({"rule": "advice"}, 409, "advisory"),
    ({"rule": "errs"}, 409, "Errors can't be overridden"),
    ({"rule": "passes"}, 409, "denied nothing"),
    ({"reason": "  "}, 422, "reason"),
    ({"reason": "x" * 1_001}, 422, "reason"),
]


async def test_invalid_overrides_are_rejected_with_a_reason(
    harness: PolicyHarness, api: PolicyApi, subtests: pytest.Subtests
) -> None:
    plan = await plan_targets(
        harness,
        make_overridable_policy(
            "admin", 1, DENYING_RULE, ADVISORY_RULE, FAILING_RULE, PASSING_RULE
        ),
    )
    for body, status, expected in INVALID_OVERRIDES:
        with subtests.test(expected):
            response = await api.override(plan, "kim", **body)
            assert response.status_code == status, response.text
            assert expected in response.text
    assert await harness.query("SELECT count(*) FROM deployment_plan_override") == [(0,)]


async def test_the_policy_selects_between_rules_of_the_same_name(
    harness: PolicyHarness, api: PolicyApi
) -> None:
    other = replace(make_policy("other", DENYING_RULE), overrides_role="admin")
    await harness.save_inventory(["eu-1"], make_overridable_policy("admin"), other)
    plan = await harness.run_plan({"kinds": {"eu-1": {"manifest": True}}})
    assert (await api.override(plan, "kim")).status_code == 422
    response = await api.override(plan, "kim", policy="other")
    assert response.status_code == 201, response.text
    report, _ = await api.get_plan(plan)
    assert {entry.policy: entry.blocks for entry in report.targets[0].verdicts} == {
        "guard": True,
        "other": False,
    }


async def test_a_plan_that_is_still_computing_cannot_be_overridden(
    harness: PolicyHarness, api: PolicyApi
) -> None:
    await harness.save_inventory(["eu-1"], make_overridable_policy("admin"))
    plan = await harness.submit({"kinds": {"eu-1": {"manifest": True}}})
    async with harness.store.begin() as tx:
        report = await tx.get_report(plan.id)
    assert report is not None
    assert report.status is PlanStatus.COMPUTING
    response = await api.override(report, "kim")
    assert (response.status_code, "completed plans only" in response.text) == (409, True)


async def test_overrides_are_listed_after_the_plan_has_expired(
    harness: PolicyHarness, api: PolicyApi
) -> None:
    plan = await plan_targets(harness, make_overridable_policy("admin"))
    for name in ("kim", "lee"):
        await api.override(plan, name)
    async with harness.store.begin() as tx:
        assert await tx.delete_expired(plan.expires_at) == 1
    async with api.open_client("auditor") as client:
        first_page = (await client.get("/v1/workspaces/shop/overrides?limit=1")).json()
        second_page = (
            await client.get(f"/v1/workspaces/shop/overrides?cursor={first_page['next']}")
        ).json()
    assert [entry["by"] for entry in (*first_page["overrides"], *second_page["overrides"])] == [
        "lee",
        "kim",
    ]
    (entry,) = first_page["overrides"]
    assert (entry["rule"], entry["reason"]) == ("freeze", "the fix for the outage")
    assert entry["subject"] == {
        "deployment": "web",
        "version": "v2",
        "denied": [{"environment": "production", "resource": "eu-1", "messages": ["it is friday"]}],
    }
    async with api.open_client("reader", Role.PLANNER) as client:
        assert (await client.get("/v1/workspaces/shop/overrides")).status_code == 403


async def test_concurrent_overrides_are_all_counted(harness: PolicyHarness, api: PolicyApi) -> None:
    """Each override writes the document, and must not lose another one."""
    plan = await plan_targets(harness, make_overridable_policy("admin", 4))
    names = ("ann", "bob", "kim", "lee")
    responses = await asyncio.gather(*(api.override(plan, name) for name in names))
    assert [response.status_code for response in responses] == [201] * 4
    report, _ = await api.get_plan(plan)
    assert get_exit_code_and_conclusion(report) == (0, Conclusion.NEUTRAL)
    assert sorted(report.targets[0].verdicts[0].overridden_by) == list(names)


async def test_the_override_command_prints_how_many_people_are_needed(
    harness: PolicyHarness,
    api: PolicyApi,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    plan = await plan_targets(harness, make_overridable_policy("planner", 2))
    scope = ["-w", "shop", "-d", "web"]
    async with serve_app(api.app, "127.0.0.1", 0) as address:
        monkeypatch.setenv("FORETELL_URL", address)
        codes = []
        for name in ("kim", "lee"):
            async with api.open_client(name, Role.PLANNER) as client:
                token = client.headers["Authorization"].removeprefix("Bearer ")
            monkeypatch.setenv("FORETELL_TOKEN", token)
            options = ["--rule", "freeze", "--reason", "checked", *scope]
            codes.append(await asyncio.to_thread(run, ["policy", "override", plan.id, *options]))
        message = capsys.readouterr().out
        codes.append(await asyncio.to_thread(run, ["show", plan.id, *scope]))
        report = capsys.readouterr().out
        codes.append(await asyncio.to_thread(run, ["policy", "override", plan.id, *scope]))
    assert codes == [0, 0, 0, 1]
    assert [line for line in message.splitlines() if " override of rule " in line] == [
        "Recorded kim's override of rule freeze (policy guard): "
        "1 of 2 required overrides, still denied",
        "Recorded lee's override of rule freeze (policy guard): "
        "2 of 2 required overrides, denial lifted",
    ]
    assert "Denied by `freeze`: it is friday" in report
    assert ": it is friday (overridden by kim: checked; lee: checked)" in report
    assert "--rule, --reason" in capsys.readouterr().err
