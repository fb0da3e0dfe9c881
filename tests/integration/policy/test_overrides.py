"""Overrides of denials: permissions, the number of people, and how they are shown."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

import httpx
import pytest

from foretell.api.app import create_app
from foretell.api.server import serve_app
from foretell.api.services import Services
from foretell.auth.tokens import Grant, create_token
from foretell.cli.app import run
from foretell.domain.inventory import Policy, PolicyRule
from foretell.domain.plan import PlanStatus
from foretell.domain.summary import Conclusion, PlanReport, choose_conclusion, choose_exit_code
from foretell.engine.repository_deployments import RepositoryDeployments
from foretell.formats.document import read_report
from foretell.formats.markdown.comment import format_comment
from foretell.inventory.selectors import CelSelectors
from foretell.ports import Role
from foretell.testing.scripted import ScriptedAgent
from foretell.web.files import render_plan_file
from tests.integration.policy.gate import LIMITS, WORKSPACE, Gate, OneAgent, policy

DENIES = PolicyRule("freeze", 'package main\ndeny contains "it is friday"')
ADVISES = replace(DENIES, name="advice", mandatory=False)
ERRS = PolicyRule("errs", "package main\ndeny contains 1 + input.agent_type")
PASSES = PolicyRule("passes", "package main\ndeny := set()")
PLANS = "/v1/workspaces/shop/deployments/web"


def may(role: str, count: int = 1, *rules: PolicyRule) -> Policy:
    return replace(
        policy("guard", *(rules or (DENIES,))), overrides_role=role, overrides_count=count
    )


class People:
    """Named tokens, and the API that they use."""

    def __init__(self, gate: Gate) -> None:
        self._gate = gate
        self.app = create_app(
            Services(
                store=gate.store,
                selectors=CelSelectors(),
                validator=gate.validator,
                clock=gate.clock,
                ids=gate.ids,
                limits=LIMITS,
                agents=OneAgent(ScriptedAgent()),
                repositories=RepositoryDeployments(CelSelectors()),
            )
        )

    @asynccontextmanager
    async def person(self, name: str, role: Role = Role.ADMIN) -> AsyncIterator[httpx.AsyncClient]:
        grant = Grant(name, role, WORKSPACE.id)
        text, _ = await create_token(self._gate.store, self._gate.clock, self._gate.ids, grant)
        async with httpx.AsyncClient(
            transport=httpx.ASGITransport(self.app),
            base_url="http://foretell.test",
            headers={"Authorization": f"Bearer {text}"},
        ) as client:
            yield client

    async def override(
        self, plan: PlanReport, name: str, *, role: Role = Role.ADMIN, **body: Any
    ) -> httpx.Response:
        body = {"rule": "freeze", "reason": "the fix for the outage", **body}
        async with self.person(name, role) as client:
            return await client.post(f"{PLANS}/plan/{plan.id}/overrides", json=body)

    async def plan(self, plan: PlanReport) -> tuple[PlanReport, str]:
        """Return the plan and its ETag."""
        async with self.person("reader", Role.VIEWER) as client:
            answer = await client.get(f"{PLANS}/plan/{plan.id}")
        assert answer.status_code == 200, answer.text
        return read_report(answer.json()), answer.headers["ETag"]


@pytest.fixture
def people(gate: Gate) -> People:
    return People(gate)


async def planned(gate: Gate, guard: Policy, *targets: str) -> PlanReport:
    names = targets or ("eu-1",)
    await gate.write(names, guard)
    return await gate.plan({"kinds": {name: {"manifest": True} for name in names}})


def ending(report: PlanReport) -> tuple[int, Conclusion]:
    code = choose_exit_code(report.status, report.summary)
    return code, choose_conclusion(report.status, report.reason, report.summary)


async def test_an_override_unblocks_and_is_shown_in_every_report(
    gate: Gate, people: People
) -> None:
    plan = await planned(gate, may("admin"))
    before, old_etag = await people.plan(plan)
    assert ending(before) == (3, Conclusion.FAILURE)
    answer = await people.override(plan, "kim")
    assert answer.status_code == 201, answer.text
    assert answer.json() | {"given": 1, "needed": 1, "blocks": False, "by": "kim"} == answer.json()
    after, new_etag = await people.plan(plan)
    assert old_etag != new_etag
    assert ending(after) == (0, Conclusion.NEUTRAL)
    (verdict,) = after.targets[0].verdicts
    assert (verdict.overridden_by, verdict.status.value) == (("kim",), "denied")
    assert after.summary is not None
    assert (after.summary.violations, after.summary.blocking, after.summary.overridden) == (1, 0, 1)
    message = "it is friday (overridden by kim: the fix for the outage)"
    assert message in format_comment(after).replace("\\", "")
    assert "(overridden by kim: the fix for the outage)" in render_plan_file([after])
    assert "1 violation, 1 overridden" in format_comment(after)


async def test_the_stored_report_has_the_override(gate: Gate, people: People) -> None:
    """The comment and the check are written from the report, the API's answer is the document."""
    plan = await planned(gate, may("admin"))
    await gate.rows("DELETE FROM pgqueuer RETURNING 1")
    await people.override(plan, "kim")
    async with gate.store.begin() as tx:
        report = await tx.get_report(plan.id)
    served, _ = await people.plan(plan)
    assert report is not None
    assert report.summary == served.summary
    assert report.targets[0].verdicts == served.targets[0].verdicts
    jobs = await gate.rows("SELECT entrypoint, convert_from(payload, 'UTF8') FROM pgqueuer")
    assert jobs == [("report", plan.id)]


async def test_two_overrides_by_one_person_count_once(gate: Gate, people: People) -> None:
    plan = await planned(gate, may("admin", 2))
    for name in ("kim", "kim", "Kim "):
        answer = await people.override(plan, name)
        assert answer.json() | {"given": 1, "needed": 2, "blocks": True} == answer.json()
    report, _ = await people.plan(plan)
    assert ending(report) == (3, Conclusion.FAILURE)
    assert "still denied, 1 of 2 required overrides: kim: the fix" in format_comment(report)
    answer = await people.override(plan, "lee")
    assert answer.json() | {"given": 2, "needed": 2, "blocks": False} == answer.json()
    report, _ = await people.plan(plan)
    assert ending(report) == (0, Conclusion.NEUTRAL)
    assert report.targets[0].verdicts[0].overridden_by == ("kim", "lee")


@pytest.mark.parametrize(
    ("needed", "role", "status"),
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
    gate: Gate, people: People, needed: str, role: Role, status: int
) -> None:
    plan = await planned(gate, may(needed))
    answer = await people.override(plan, "kim", role=role)
    assert answer.status_code == status, answer.text
    rows = await gate.rows("SELECT count(*) FROM deployment_plan_override")
    assert rows == [(1 if status == 201 else 0,)]
    report, _ = await people.plan(plan)
    assert ending(report)[0] == (0 if status == 201 else 3)


async def test_a_later_change_of_the_policy_changes_no_old_plan(gate: Gate, people: People) -> None:
    """A verdict keeps the policy's settings from the time of the plan."""
    plan = await planned(gate, may("admin"))
    await gate.write(["eu-1"], may("viewer"))
    assert (await people.override(plan, "kim", role=Role.VIEWER)).status_code == 403


async def test_an_override_of_one_target_leaves_the_others_blocked(
    gate: Gate, people: People
) -> None:
    plan = await planned(gate, may("admin"), "eu-1", "us-1")
    answer = await people.override(plan, "kim", target="production/eu-1")
    assert answer.status_code == 201, answer.text
    report, _ = await people.plan(plan)
    blocked = {row.target.resource_name: row.verdicts[0].blocks for row in report.targets}
    assert blocked == {"eu-1": False, "us-1": True}
    assert ending(report) == (3, Conclusion.FAILURE)
    await people.override(plan, "kim", target=plan.targets[1].target.id)
    report, _ = await people.plan(plan)
    assert ending(report) == (0, Conclusion.NEUTRAL)


@pytest.mark.parametrize(
    ("body", "status", "expected"),
    [
        ({"rule": "other"}, 422, "rules: advice, errs, freeze, passes"),
        ({"target": "production/none"}, 422, "production/eu-1"),
        ({"policy": "other"}, 422, "no rule 'freeze'"),
        ({"rule": "advice"}, 409, "advisory"),
        ({"rule": "errs"}, 409, "Errors can't be overridden"),
        ({"rule": "passes"}, 409, "denied nothing"),
        ({"reason": "  "}, 422, "reason"),
        ({"reason": "x" * 1_001}, 422, "reason"),
    ],
)
async def test_invalid_overrides_are_refused_with_a_reason(
    gate: Gate, people: People, body: dict[str, Any], status: int, expected: str
) -> None:
    plan = await planned(gate, may("admin", 1, DENIES, ADVISES, ERRS, PASSES))
    answer = await people.override(plan, "kim", **body)
    assert (answer.status_code, expected in answer.text) == (status, True), answer.text
    assert await gate.rows("SELECT count(*) FROM deployment_plan_override") == [(0,)]


async def test_the_policy_selects_between_rules_of_the_same_name(
    gate: Gate, people: People
) -> None:
    other = replace(policy("other", DENIES), overrides_role="admin")
    await gate.write(["eu-1"], may("admin"), other)
    plan = await gate.plan({"kinds": {"eu-1": {"manifest": True}}})
    assert (await people.override(plan, "kim")).status_code == 422
    answer = await people.override(plan, "kim", policy="other")
    assert answer.status_code == 201, answer.text
    report, _ = await people.plan(plan)
    assert {entry.policy: entry.blocks for entry in report.targets[0].verdicts} == {
        "guard": True,
        "other": False,
    }


async def test_a_plan_that_is_still_computing_can_not_be_overridden(
    gate: Gate, people: People
) -> None:
    await gate.write(["eu-1"], may("admin"))
    plan = await gate.submit({"kinds": {"eu-1": {"manifest": True}}})
    async with gate.store.begin() as tx:
        report = await tx.get_report(plan.id)
    assert report is not None
    assert report.status is PlanStatus.COMPUTING
    answer = await people.override(report, "kim")
    assert (answer.status_code, "completed plans only" in answer.text) == (409, True)


async def test_overrides_are_listed_after_the_plan_has_expired(gate: Gate, people: People) -> None:
    plan = await planned(gate, may("admin"))
    for name in ("kim", "lee"):
        await people.override(plan, name)
    async with gate.store.begin() as tx:
        assert await tx.delete_expired(plan.expires_at) == 1
    async with people.person("auditor") as client:
        page_one = (await client.get("/v1/workspaces/shop/overrides?limit=1")).json()
        second = (
            await client.get(f"/v1/workspaces/shop/overrides?cursor={page_one['next']}")
        ).json()
    assert [entry["by"] for entry in (*page_one["overrides"], *second["overrides"])] == [
        "lee",
        "kim",
    ]
    (entry,) = page_one["overrides"]
    assert (entry["rule"], entry["reason"]) == ("freeze", "the fix for the outage")
    assert entry["subject"] == {
        "deployment": "web",
        "version": "v2",
        "denied": [{"environment": "production", "resource": "eu-1", "messages": ["it is friday"]}],
    }
    async with people.person("reader", Role.PLANNER) as client:
        assert (await client.get("/v1/workspaces/shop/overrides")).status_code == 403


async def test_concurrent_overrides_are_all_counted(gate: Gate, people: People) -> None:
    """Each override writes the document, and must not lose another one."""
    plan = await planned(gate, may("admin", 4))
    names = ("ann", "bob", "kim", "lee")
    answers = await asyncio.gather(*(people.override(plan, name) for name in names))
    assert [answer.status_code for answer in answers] == [201] * 4
    report, _ = await people.plan(plan)
    assert ending(report) == (0, Conclusion.NEUTRAL)
    assert sorted(report.targets[0].verdicts[0].overridden_by) == list(names)


async def test_the_override_command_prints_how_many_people_are_needed(
    gate: Gate,
    people: People,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    plan = await planned(gate, may("planner", 2))
    where = ["-w", "shop", "-d", "web"]
    async with serve_app(people.app, "127.0.0.1", 0) as address:
        monkeypatch.setenv("FORETELL_URL", address)
        codes = []
        for name in ("kim", "lee"):
            async with people.person(name, Role.PLANNER) as client:
                bearer = client.headers["Authorization"].removeprefix("Bearer ")
            monkeypatch.setenv("FORETELL_TOKEN", bearer)
            line = [
                "policy",
                "override",
                plan.id,
                "--rule",
                "freeze",
                "--reason",
                "checked",
                *where,
            ]
            codes.append(await asyncio.to_thread(run, line))
        message = capsys.readouterr().out
        codes.append(await asyncio.to_thread(run, ["show", plan.id, *where]))
        report = capsys.readouterr().out
        codes.append(await asyncio.to_thread(run, ["policy", "override", plan.id, *where]))
    assert codes == [0, 0, 0, 1]
    assert [line for line in message.splitlines() if " overrides rule " in line] == [
        "kim overrides rule freeze of policy guard: 1 of 2 required overrides, still denied",
        "lee overrides rule freeze of policy guard: 2 of 2 required overrides, denial lifted",
    ]
    assert "denied by freeze: it is friday (overridden by kim: checked; lee: checked)" in report
    assert "--rule, --reason" in capsys.readouterr().err
