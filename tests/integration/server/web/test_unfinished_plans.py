"""An unfinished plan shows everything about its finished targets."""

import re
from unittest.mock import AsyncMock

import pytest

from foretell.cli.shared.options import Output
from foretell.cli.shared.output import write_stored_plan
from foretell.frozen import replace
from foretell.model.results.evidence import Evidence
from foretell.model.status.commit_report import CommitReport
from foretell.report.document.schema import DiffMode
from foretell.report.html.plan_view import PlanView
from foretell.report.html.query import Query
from foretell.report.markdown.check import make_plan_check, make_target_check
from foretell.report.markdown.comment import format_comment
from foretell.server.api.events import stream_plan_events
from foretell.server.steps.report import report as report_plan
from foretell.server.steps.submit import cancel
from foretell.server.web.live import _PageUpdater
from foretell.testing.scripted import CHANGED
from tests.support.engine.fakes import RecordingReporter
from tests.support.report.golden_plans import UNCHANGED, Scenario, make_target
from tests.support.server.fleet import PULL_REQUEST, Fleet, get_page_path
from tests.support.server.pages import read_page

pytestmark = pytest.mark.slow


async def test_a_finished_target_shows_its_diff_and_verdict_at_once(fleet: Fleet) -> None:
    plan = await fleet.submit(github=PULL_REQUEST)
    await fleet.advance(plan, 5)
    url, page = f"/v1/workspaces/shop/deployments/storefront/plan/{plan.id}", get_page_path(plan)
    api, browser, reporter = fleet.api.client("admin"), await fleet.sign_in(), RecordingReporter()

    await report_plan(fleet.api.store, reporter, plan.id)
    ((_, report),) = reporter.calls
    assert report.targets[-1].status == "computing"
    (target,) = (row for row in report.targets if any(v.blocks for v in row.verdicts))
    (denial,) = (denial.message for verdict in target.verdicts for denial in verdict.denials)
    check, id = make_target_check(report, target), target.agents[0].invocation.id
    assert check.conclusion == "failure"
    events = stream_plan_events(
        fleet.api.app.state.services, plan, DiffMode.FULL, None, authorize=AsyncMock()
    )
    assert (await anext(events)).startswith(b"retry:")
    document = (await api.get(url)).json()
    assert (document["status"], document["summary"], document["targets"]) == ("computing", None, [])
    texts = {
        "events": b"".join([await anext(events) for _ in range(5)]).decode(),
        "page": await read_page(browser, f"{page}?group={target.target.id}"),
        "comment": format_comment(report),
        "check": f"{check.summary} {check.text}",
    }
    for output, text in texts.items():
        assert denial in text, output
        assert "768Mi" in text, output
    for path in (f"results/{id}", f"invocations/{id}/policy-input"):
        assert (await api.get(f"{url}/{path}")).status_code == 200

    await fleet.advance(plan)
    assert b"".join([event async for event in events]).count(b"event: target") == 4


async def test_only_a_planner_can_cancel(fleet: Fleet) -> None:
    path = get_page_path(await fleet.submit())
    viewer = await fleet.sign_in("viewer")
    planner = await fleet.sign_in("planner")

    assert f"{path}/cancel" not in (await viewer.get(path)).text
    assert (await viewer.post(f"{path}/cancel")).status_code == 403
    assert f"{path}/cancel" in (await planner.get(path)).text

    page = await planner.post(f"{path}/cancel", follow_redirects=True)
    assert "canceled" in page.text
    assert f"{path}/cancel" not in page.text


async def test_canceling_too_late_shows_the_result(fleet: Fleet) -> None:
    path = await fleet.plan()
    page = await (await fleet.sign_in()).post(f"{path}/cancel", follow_redirects=True)
    assert page.status_code == 200
    assert "canceled" not in page.text


async def test_no_report_says_that_a_canceled_plan_is_computing(
    fleet: Fleet, capsys: pytest.CaptureFixture[str]
) -> None:
    client, plan = await fleet.sign_in(), await fleet.submit()
    await fleet.advance(plan, 4)
    await cancel(fleet.api.store, fleet.api.clock, plan.id)
    async with fleet.api.store.begin() as tx:
        report = await tx.get_report(plan.id)
    assert report
    assert report.targets[-1].status == "computing"
    write_stored_plan(CommitReport.from_plan(report), Output.TABLE)
    for text in (
        await read_page(client, get_page_path(plan)),
        await read_page(client, f"{get_page_path(plan)}?view=groups"),
        format_comment(report),
        make_plan_check(report).summary,
        capsys.readouterr().out,
    ):
        assert not re.search("computing|pending", text.lower())
        assert re.search(r"5 (are )?unfinished|Note on [^:]+: Not planned", text)
        assert "Not planned" in text


async def test_streams_include_the_applications_that_appear_while_a_plan_runs(fleet: Fleet) -> None:
    await fleet.put_clusters({"a-first": "common"})
    fleet.outcome = replace(CHANGED, applications={"web": CHANGED})
    plan = await fleet.submit()
    await fleet.advance(plan, 1)
    events = stream_plan_events(
        fleet.api.app.state.services, plan, DiffMode.NONE, None, authorize=AsyncMock()
    )
    sent = [await anext(events) for _ in range(3)]
    await fleet.advance(plan)
    sent += [event async for event in events]
    async with fleet.api.store.begin() as tx:
        ids = [target.id for target in await tx.get_first_round(plan.id)]
    sent_ids = re.findall(r'event: target\n.*\ndata: {"id":"([^"]+)"', b"".join(sent).decode())
    assert sorted(sent_ids) == sorted(ids)
    browser = await fleet.sign_in()
    assert "event: reload" in (await browser.get(f"{get_page_path(plan)}/events")).text


def test_a_page_reloads_to_drop_the_rows_of_unaffected_targets() -> None:
    unaffected = make_target("prod", "eu", replace(UNCHANGED, evidence=Evidence(is_affected=False)))
    view = PlanView(Scenario([unaffected]).report())
    assert not view.targets
    update = _PageUpdater(Query(), is_page_empty=False).render_update(view, None)
    assert "event: reload" in update.events
