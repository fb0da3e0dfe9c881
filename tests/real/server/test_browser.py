"""The pages in Chromium. A script error or a violation of the CSP fails every test."""

import asyncio
import re
from itertools import product
from pathlib import Path

import pytest
from axe_playwright_python.async_playwright import Axe  # type: ignore[import-untyped]
from playwright.async_api import Page, Route, expect

from foretell.frozen import replace
from foretell.kubernetes.diff import compare
from foretell.kubernetes.diff.report import make_target_report
from foretell.model.finding import Finding, Severity
from foretell.model.inputs.inventory import Deployment, Environment
from foretell.model.plan import DeploymentId, EnvironmentId
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import Done, Kind, KindResult
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.operator.decisions.crd import parse_plan
from foretell.report.html.files import render_comparison_file, render_plan_file
from foretell.report.html.render import load_assets
from foretell.server.api.approvals import ApprovalReader, PlanListing
from foretell.server.auth.dependencies import Access
from foretell.server.auth.sessions import SESSION_TTL
from foretell.system.ids import new_id
from foretell.terraform.html import render_terraform_file
from foretell.terraform.plan.redaction import redact
from foretell.terraform.plan.verdict import classify_plan
from foretell.text.diff.unified import diff_texts
from tests.support.operator import admission_cases
from tests.support.server.browser import browser, fits_screen, fleet, page
from tests.support.server.fleet import CLUSTERS, PULL_REQUEST, Fleet, get_page_path, make_results
from tests.support.terraform import plan_samples

__all__ = ["browser", "fleet", "page"]  # fixtures

ONE_TARGET = 'resource.name == "stage-02"'
SYNTAX_CLASSES = ("key", "value", "constant", "comment")
COLOR_RULES = ["color-contrast", "link-in-text-block"]
"""The axe rules whose result can differ between light and dark."""

pytestmark = pytest.mark.asyncio(loop_scope="module")


def make_change(name: str, before: str, after: str) -> ResourceChange:
    diff = diff_texts(before, after)
    return ResourceChange(
        "ConfigMap",
        name,
        Action.MODIFY,
        before=before,
        after=after,
        diff=diff.text,
        additions=diff.additions,
        deletions=diff.deletions,
    )


class FixedApprovals(ApprovalReader):
    """A pending and an approved plan. test_operator_pages.py reads them from a real cluster."""

    async def list_unfinished(self, access: Access) -> PlanListing:
        summary = {"delete": 2, "resources": ["aws_vpc.main (delete)"], "truncated": True}
        documents = {
            "pending": admission_cases.plan(summary=summary, planHash=f"p2:{'a' * 64}"),
            "approved": admission_cases.plan("Approved", "alice"),
        }
        metadata = {"namespace": "infra", "creationTimestamp": "2026-01-01T00:00:00Z"}
        plans = [
            parse_plan(document | {"metadata": metadata | {"name": name}})
            for name, document in documents.items()
        ]
        return PlanListing(plans, unreadable_namespaces=["edge"])


def write_html_files(directory: Path, report: PlanReport) -> list[str]:
    """Write the HTML output of `plan`, `diff` and `tfplan show`, and return the files' URLs."""
    manifests, terraform = make_results("no volume")[0], plan_samples.load_real_plan("replace")
    comparison = make_target_report(compare(manifests.current, manifests.proposed))
    files = {
        directory / "plan.html": render_plan_file(CommitReport.from_plan(report)),
        directory / "diff.html": render_comparison_file(comparison, "before", "after"),
        directory / "tfplan.html": render_terraform_file(
            redact(terraform), classify_plan(terraform)
        ),
    }
    for file, content in files.items():
        file.write_text(content)
    return [file.as_uri() for file in files]


async def test_a_review_by_mouse(fleet: Fleet, page: Page) -> None:
    await fleet.plan()
    dialog = page.get_by_role("dialog")
    await page.goto("/")
    for name in ("shop", "Storefront", "denies"):
        await page.get_by_role("link", name=name).first.click()
        await page.wait_for_load_state()
    await page.get_by_role("link", name="Groups").click()
    await page.locator(".grid").get_by_role("cell", name="eu-central-02").click()
    await expect(dialog.locator("del:visible")).to_contain_text(["limits:", "memory: 768Mi"])
    await dialog.get_by_label("Kind").select_option("cr")
    await expect(dialog.locator("ins")).to_have_text(["+ targetRevision: 2.31.0"])
    await page.go_back()
    await expect(dialog).to_be_hidden()
    await page.go_forward()
    await page.reload()
    await expect(dialog.get_by_label("Kind")).to_have_value("cr")
    await dialog.get_by_text("Copy selector").click()
    await expect(dialog.get_by_text("Copied")).to_be_visible()
    assert '["eu-central-02"]' in await page.evaluate("navigator.clipboard.readText()")

    await dialog.get_by_text("needs the admin role").click()
    await dialog.get_by_label("Reason").fill("load test")
    await dialog.get_by_role("button", name="Override").click()
    await expect(dialog).to_contain_text("overridden by admin: load test")
    await page.wait_for_load_state()
    await dialog.get_by_label("Close").click()
    await page.get_by_label("Status").select_option("errored")
    await page.get_by_text("Plan all 2 again").click()
    await expect(page.get_by_text("This plan retries errored targets")).to_be_visible()


async def test_a_review_by_keyboard(fleet: Fleet, page: Page) -> None:
    path, keys, dialog = await fleet.plan(), page.keyboard, page.get_by_role("dialog")
    await page.context.clear_cookies()
    await page.goto(path)
    await expect(page.get_by_label("Token")).to_be_focused()
    await keys.insert_text(fleet.api.tokens["viewer"])
    await keys.press("Enter")
    await page.wait_for_url(path)
    await keys.press("1")
    await page.wait_for_url(f"{path}?view=groups#results")
    await keys.type("jjjvkk\n")
    await expect(dialog).to_contain_text("may lose data")
    await keys.press("j")
    await expect(dialog).to_contain_text("Denied by memory-limits")
    await keys.press("?")
    await expect(dialog.get_by_text("Mark as reviewed")).to_be_visible()
    await keys.press("Escape")
    await expect(dialog.get_by_text("Mark as reviewed")).to_be_hidden()
    await keys.press("s")
    await expect(dialog.locator(".split").first).to_be_visible()
    await keys.press("v")
    await keys.press("Escape")
    await expect(page.get_by_role("link", name="sessions is deleted")).to_be_focused()
    await expect(page.get_by_text("2 of 4 reviewed")).to_be_visible()
    await keys.type("/eu-")
    await expect(page.get_by_text("Showing 2 of 7 rows")).to_be_visible()
    await expect(page.locator("table :checked")).to_have_count(2)
    await keys.type("west")
    await expect(page.get_by_text("Showing 1 of 7 rows")).to_be_visible()
    await keys.press("ControlOrMeta+a")
    await keys.type("us-east")
    await expect(page.locator(".row-link")).to_contain_text("requests.cpu")
    await expect(page.locator("table :checked")).to_have_count(0)
    await page.reload()
    await expect(page.get_by_role("searchbox")).to_have_value("us-east")
    await keys.press("?")
    await expect(page.get_by_text("Mark as reviewed")).to_be_visible()


async def test_from_a_change_to_its_context_and_the_whole_object(fleet: Fleet, page: Page) -> None:
    await page.goto(await fleet.plan())
    await page.locator(".changes tr", has_text="checkout").get_by_text("Diff").first.click()
    selected = page.locator(".selected")
    await expect(selected.locator("summary").first).to_be_in_viewport()

    await page.route(re.compile("/lines"), lambda route: route.fulfill(status=503), times=1)
    await selected.locator(".expand").first.press("Enter")
    await expect(page.get_by_text("Cannot load the lines")).to_be_visible()
    await page.keyboard.press("Enter")
    await expect(selected.locator(".expanded")).to_be_focused()
    await expect(selected.locator(".expanded")).to_contain_text("replicas: 3")
    await page.keyboard.press("Tab")
    await expect(selected.locator(".expand")).to_be_focused()
    assert not (await Axe().run(page, options={"preload": False})).violations_count

    await page.goto(page.url.partition("?")[0])
    await page.get_by_role("link", name="stage-02", exact=True).click()
    await page.get_by_text("Whole object").first.click()
    await expect(page.get_by_text("Only changes")).to_be_visible()
    await expect(page.get_by_text("3 more changes of kind manifest")).to_be_visible()
    await page.locator("#target").select_option(label="production / eu-west-01")
    await expect(selected).to_contain_text("On production / eu-west-01")
    await page.locator("#diffs").press("s")
    await expect(selected.locator(".split")).to_contain_text("namespace: shop")


async def test_a_finding_on_an_unchanged_object_opens_the_diffs(fleet: Fleet, page: Page) -> None:
    finding = Finding(Severity.BREAKS, "port", "Service/shop/web", "", "targets port http")
    changes = (make_change("ports", "name: http\n", "name: web\n"),)
    result = KindResult(Kind("manifest"), "", "", True, resources=changes, findings=(finding,))
    fleet.outcome = Done((result,))
    await page.goto(await fleet.plan(resource_selector=ONE_TARGET))

    await page.locator(".finding", has_text="targets port http").get_by_text("Diff").click()

    await expect(page.locator("#diffs")).to_contain_text("targets port http")
    await expect(page.locator("#diffs ins", has_text="name: web")).to_be_in_viewport()


async def test_each_syntax_color_is_legible_on_each_background(page: Page, tmp_path: Path) -> None:
    code = "".join(f'<span class="{name}">text</span>' for name in SYNTAX_CLASSES)
    rows = "".join(f"<{tag}>{code}<mark>{code}</mark></{tag}>" for tag in ("ins", "del"))
    file = tmp_path / "colors.html"
    file.write_text(
        f"<style>{load_assets()['page.css']}</style>"
        f'<div class="object diff">{code}{rows}<div class="mod">{code}</div></div>'
    )
    await page.goto(file.as_uri())
    for is_dark in (False, True):
        await page.emulate_media(color_scheme="dark" if is_dark else "light")
        result = (await Axe().run(page, options={"runOnly": COLOR_RULES})).response
        assert result["violations"] == result["incomplete"] == []


async def test_a_long_name_wraps_at_its_separators(fleet: Fleet, page: Page) -> None:
    name = "module.authentication.aws_iam_role_policy_attachment.observability_collector"
    changes = (make_change(name, "a: 1\n", "a: 2\n"),)
    fleet.outcome = Done((KindResult(Kind("manifest"), "", "", True, resources=changes),))
    await page.set_viewport_size({"width": 390, "height": 800})
    await page.goto(await fleet.plan(resource_selector=ONE_TARGET))
    assert await fits_screen(page)
    assert await page.locator(".object b").evaluate("""name => [...name.childNodes].every(part => {
        const range = new Range();
        range.selectNodeContents(part);
        return range.getClientRects().length <= 1;
    })""")


async def test_names_stay_on_one_line_and_a_phone_shows_the_kinds(fleet: Fleet, page: Page) -> None:
    name, pull = "production-payments-us-east-1", replace(PULL_REQUEST, repo="platform-services")
    await fleet.put_clusters({name: "scaled"})
    plan_path = await fleet.plan(github=pull)
    texts_by_path = {f"{plan_path}?view={view}": name for view in ("groups", "targets")}
    texts_by_path["/w/shop/storefront"] = "acme/platform-services#482"

    for width, (path, text) in product((1366, 390), texts_by_path.items()):
        await page.set_viewport_size({"width": width, "height": 800})
        await page.goto(path)
        line_count = (
            await page.locator(".grid, .list")
            .get_by_text(text)
            .first.evaluate("""name => {
            const range = new Range();
            range.selectNodeContents(name);
            return range.getClientRects().length;
        }""")
        )
        assert line_count == 1, (width, path)

    await page.goto(f"{plan_path}?view=targets")
    await expect(page.locator("td.col-kinds").first).to_be_visible()


async def test_rows_fill_in_place_and_a_lost_connection_is_shown(fleet: Fleet, page: Page) -> None:
    plan = await fleet.submit()
    await page.route("**/events*", lambda route: route.abort())
    await page.goto(get_page_path(plan))
    await expect(
        page.get_by_text(re.compile(r"Last update \d\d:\d\d, reconnecting"))
    ).to_be_visible()
    await fleet.advance(plan, 2)
    await page.unroute("**/events*")
    await expect(page.locator("h1")).to_have_text("2 of 9 planned")
    await page.wait_for_load_state()
    row = page.get_by_role("row", name="eu-central-02")
    await row.get_by_role("link").focus()
    position = await row.bounding_box()
    await fleet.advance(plan, 5)
    await expect(page.locator("h1")).to_have_text("5 of 9 planned")
    await expect(row).to_contain_text("Blocked")
    await fleet.advance(plan)
    await expect(page.get_by_text("Show the result")).to_be_visible()
    await expect(page.locator(".computing")).to_have_count(0)
    assert await row.bounding_box() == position
    await expect(row.get_by_role("link")).to_be_focused()
    await page.get_by_text("Show the result").click()
    await expect(page.locator(".grid tbody tr").first).to_contain_text("eu-central-02")


async def test_an_open_dialog_links_to_new_results(fleet: Fleet, page: Page) -> None:
    plan, dialog = await fleet.submit(), page.get_by_role("dialog")
    await fleet.advance(plan, 0)
    await page.set_viewport_size({"width": 390, "height": 800})
    await page.goto(get_page_path(plan))
    await page.get_by_role("link", name="af-south-01").click()
    status = dialog.get_by_role("status")
    for count, old_text in ((1, "no complete result yet"), (None, "still computing")):
        await expect(status).to_contain_text(old_text)
        position = await status.bounding_box()
        await fleet.advance(plan, count)
        await expect(status).to_contain_text("has finished")
        assert await status.bounding_box() == position
        await status.get_by_role("link").click()
    await expect(dialog).to_contain_text(fleet.errors["expired"])


async def test_saves_marks_on_a_page_opened_while_computing(fleet: Fleet, page: Page) -> None:
    plan = await fleet.submit()
    await fleet.advance(plan, 0)
    await page.goto(get_page_path(plan))
    await fleet.advance(plan)
    for name in ("ap-south-01", "eu-central-02"):
        await page.get_by_role("link", name=name).click()
        async with page.expect_response("**/reviews"):
            await page.get_by_label("Reviewed").click()
        await page.keyboard.press("Escape")
    await page.reload()
    await expect(page.get_by_text("2 of 4 reviewed")).to_be_visible()


async def test_a_plan_can_be_canceled_until_it_ends(fleet: Fleet, page: Page) -> None:
    button = page.get_by_role("button", name="Cancel")
    await page.goto(get_page_path(await fleet.submit()))
    await button.click()
    await expect(page.locator("h1")).to_contain_text("canceled")

    plan = await fleet.submit()
    await fleet.advance(plan, 0)
    await page.goto(get_page_path(plan))
    await fleet.advance(plan, 4)
    await expect(page.locator("h1")).to_have_text("4 of 9 planned")
    await expect(button).to_be_visible()
    await fleet.advance(plan)
    await expect(button).to_be_hidden()


async def test_a_plan_is_superseded_while_its_page_is_open(fleet: Fleet, page: Page) -> None:
    plan = await fleet.submit(github=PULL_REQUEST)
    await fleet.advance(plan, 0)
    await page.goto(get_page_path(plan))
    await fleet.advance(plan, 4)
    await expect(page.locator("h1")).to_have_text("4 of 9 planned")
    await page.get_by_role("link", name="stage-02").click()
    await expect(page.get_by_role("dialog")).to_be_visible()
    newer = await fleet.submit(github=PULL_REQUEST)
    await expect(page.locator("h1")).to_have_text("A newer plan superseded this one")
    await expect(page.get_by_role("dialog")).to_contain_text("superseded")
    await expect(page.locator("table")).not_to_contain_text(re.compile("Computing|pending"))
    await page.keyboard.press("Escape")
    await page.get_by_text("Open the newer plan").click()
    await page.wait_for_url(get_page_path(newer))


async def test_failed_requests_and_the_end_of_the_session(fleet: Fleet, page: Page) -> None:
    path, dialog = await fleet.plan(github=PULL_REQUEST), page.get_by_role("dialog")
    await page.goto(path)
    await page.route("**/dialog*", lambda route: route.fulfill(status=503), times=1)
    await page.route("**/reviews", lambda route: route.abort())
    await page.get_by_role("link", name="ap-south-01", exact=True).click()
    await dialog.get_by_text("Try again").click()
    await dialog.get_by_label("Reviewed").click()
    await expect(page.get_by_text("Cannot save the mark")).to_be_visible()
    await expect(dialog.get_by_label("Reviewed")).not_to_be_checked()

    fleet.api.clock.ahead = SESSION_TTL
    await dialog.get_by_label("Next change group").click()
    await page.get_by_label("Token").fill(fleet.api.tokens["viewer"])
    await page.get_by_role("button", name="Sign in").click()
    await expect(dialog).to_contain_text("Denied by memory-limits")

    computing = await fleet.submit()
    await fleet.advance(computing, 0)

    async def deliver_late(route: Route) -> None:
        await asyncio.sleep(0.3)
        await route.continue_()

    await page.route("**/hx-sse*", deliver_late)  # htmx must not start without its extension
    await page.goto(f"{get_page_path(computing)}?view=groups")
    await fleet.advance(computing, 1)
    await expect(page.locator("h1")).to_have_text("1 of 9 planned")
    fleet.api.clock.ahead += SESSION_TTL
    await expect(page.get_by_text("Your session has ended")).to_be_visible()


async def test_hundreds_of_targets(fleet: Fleet, page: Page) -> None:
    await fleet.put_clusters({f"edge-{n:03}": "common" for n in range(420 - len(CLUSTERS))})
    await page.goto(await fleet.plan())
    await expect(page.locator(".row-link")).to_have_count(7)
    await expect(page.locator("#map a")).to_have_count(420)
    await expect(page.get_by_text("Deletes on ap-south-01")).to_be_in_viewport()
    await page.keyboard.press("2")
    await expect(page.locator(".row-link")).to_have_count(200)
    await page.get_by_role("link", name="Next", exact=True).click()
    await expect(page.get_by_text("Page 2 of 3")).to_be_visible()
    await page.wait_for_load_state()
    await page.locator("#search").fill("edge-405")
    await expect(page.locator(".row-link")).to_have_count(1)
    await page.locator(".row-link", has_text="edge-405").click()
    await expect(page.locator("#target :checked")).to_have_text("production / edge-405")


async def test_a_diff_of_forty_thousand_lines(fleet: Fleet, page: Page) -> None:
    texts = ["".join(f"key{n}: {value}\n" for n in range(20_000)) for value in ("old", "new")]
    changes = (make_change("small", "a: 1\n", "a: 2\n"), make_change("large", *texts))
    fleet.outcome = Done((KindResult(Kind("manifest"), "", "", True, resources=changes),))
    await page.goto(await fleet.plan(resource_selector=ONE_TARGET))
    await page.locator(".row-link").click()
    await page.get_by_text("Show the diff").click()
    await page.wait_for_selector(".selected")
    assert (
        await page.evaluate("document.querySelectorAll('.selected :is(ins, del)').length") == 40_000
    )
    line = await page.evaluate_handle("""document.querySelector('ins[data-new="19000"]')""")
    assert not await line.evaluate("line => line.checkVisibility({contentVisibilityAuto: true})")
    await line.evaluate("line => line.scrollIntoView()")
    await expect(page.locator('ins[data-new="19000"]')).to_be_in_viewport()


async def test_hostile_text_is_escaped(fleet: Fleet, page: Page) -> None:
    markup = """"'></title></select></hx-partial><img class=attack src=x>{{7*7}}&amp;#?"""
    hostile = f"{markup}\u202e\r\nevent: end\n\n{'w' * 300}"
    context = f"b: 1\nc: 1\nd: 1\ne: {hostile}\n"
    change = make_change(hostile, f"a: 1\n{context}", f"a: {hostile}\n{context}")
    results = (KindResult(Kind(kind), "", "", True, resources=(change,)) for kind in (markup, "b"))
    fleet.outcome = Done(tuple(results), notes=(hostile,))
    await fleet.put_clusters({f"edge{hostile}": "common"})
    plan = await fleet.submit(tag=hostile, resource_selector='resource.name.startsWith("edge")')
    await fleet.advance(plan, 0)

    async def check_text() -> None:
        await expect(page.locator("main")).to_contain_text(f"{markup}\\u202e")
        assert await page.locator(".attack").count() == 0
        assert "\u202e" not in await page.content()
        assert await fits_screen(page)

    await page.goto(get_page_path(plan))
    await fleet.advance(plan)
    await expect(page.locator("td.lead")).to_contain_text(markup)
    await check_text()
    for path in (
        "/w/shop",
        f"{get_page_path(plan)}?view=groups",
        f"{get_page_path(plan)}?view=objects",
    ):
        await page.goto(path)
        await check_text()
    await page.keyboard.type("j\n")
    await expect(page.locator(".selected ins").first).to_contain_text(markup)
    await check_text()
    await page.locator(".selected .expand").click()
    await expect(page.locator(".expanded")).to_contain_text(markup)
    await check_text()
    await page.locator(".selected").get_by_text("Whole object").click()
    await expect(page.get_by_text("Only changes")).to_be_visible()
    await check_text()


async def test_hostile_names_are_escaped_in_the_lists(fleet: Fleet, page: Page) -> None:
    markup = """"'></title><img class=attack src=x>{{7*7}}&amp;#?"""
    hostile = f"{markup}\u202e{'w' * 300}"
    async with fleet.api.store.begin() as tx:
        await tx.put_workspace(replace(fleet.api.workspaces["shop"], name=hostile))
    broken = Deployment(DeploymentId(new_id()), "broken", hostile, resource_selector=markup)
    await fleet.put_items([Environment(EnvironmentId(new_id()), hostile, ONE_TARGET), broken])
    await fleet.record("web", '"><img/class=attack>')
    await fleet.submit(github=replace(PULL_REQUEST, repo=hostile))
    await page.set_viewport_size({"width": 390, "height": 844})

    await page.goto("/")
    for link in (".tiles a", ".matrix td a", None):
        await expect(page.locator("main")).to_contain_text(f"{markup}\\u202e")
        assert await page.locator(".attack").count() == 0
        assert await fits_screen(page)
        if link:
            await page.locator(link).last.click()
            await page.wait_for_load_state()
    await expect(page.locator("#deployed tbody tr")).to_have_count(1)


async def test_a_cell_of_the_matrix_leads_to_its_targets(fleet: Fleet, page: Page) -> None:
    for number in range(10):
        await fleet.submit(f"1.{number}")
    await page.set_viewport_size({"width": 1280, "height": 500})
    await page.goto("/w/shop")

    await page.get_by_role("row", name="Storefront").get_by_role("link", name="2 targets").click()

    await expect(page.get_by_role("cell", name="stage-01")).to_be_in_viewport()


async def test_the_matrix_scrolls_by_keyboard_and_keeps_its_first_column(
    fleet: Fleet, page: Page
) -> None:
    await page.set_viewport_size({"width": 390, "height": 844})
    await page.goto("/w/shop")
    last_header = page.get_by_role("columnheader", name="production")
    await expect(last_header).not_to_be_in_viewport(ratio=0.9)

    for _ in range(6):
        await page.get_by_role("region", name="Deployed versions").press("ArrowRight")

    await expect(last_header).to_be_in_viewport(ratio=0.9)
    await expect(page.get_by_role("rowheader").first).to_be_in_viewport(ratio=0.9)


async def test_on_a_phone_the_first_column_repeats_the_marks(fleet: Fleet, page: Page) -> None:
    await fleet.record("storefront", "1.0")
    await fleet.record("web", "1.1", 'resource.name.matches("^(stage|ap)-")')
    await fleet.record("web", "1.0", 'resource.name.startsWith("eu-")')
    await page.goto("/w/shop")
    await expect(page.locator(".marks")).to_be_hidden()

    await page.set_viewport_size({"width": 390, "height": 844})

    for mark in ("Mixed", "Not recorded"):
        await expect(page.get_by_role("rowheader").get_by_text(mark)).to_be_in_viewport(ratio=0.9)
    assert not (await Axe().run(page, options={"preload": False})).violations_count


async def test_all_pages_are_accessible_in_light_and_dark_and_fit_a_phone(
    fleet: Fleet, page: Page, tmp_path: Path
) -> None:
    plan, computing = await fleet.submit(github=PULL_REQUEST), await fleet.submit()
    await fleet.advance(plan)
    await fleet.advance(computing, 4)
    await fleet.submit(github=replace(PULL_REQUEST, pr_number=483))
    await fleet.record("web", "1.0", 'environment.name == "staging"')
    await fleet.record("web", "1.1", ONE_TARGET)
    async with fleet.api.store.begin() as tx:
        report = await tx.get_report(plan.id)
    assert report
    files = write_html_files(tmp_path, report)
    fleet.api.app.state.approvals = FixedApprovals(namespaces={"shop": ["infra"]})
    ids = {row.target.resource_name: row.target.id for row in report.targets}
    queries = ["view=groups", "view=targets", "view=objects", f"group={ids['eu-central-02']}"]
    queries += [f"group={ids['ap-south-01']}&layout=split"]
    queries += [f"group={ids['us-east-01']}&object=Deployment/shop/checkout&whole=true"]
    paths = ["/", "/w/shop", "/w/shop/web", "/w/shop/storefront", "/w/shop/pulls/acme/shop/482"]
    paths += [
        "/w/none",
        "/w/shop/web?environment=staging",
        get_page_path(computing),
        *(f"{get_page_path(plan)}?{query}" for query in queries),
    ]
    problems, backgrounds = [], set()
    for path in (*paths, "/approvals/shop", *files, "/login?code=used"):
        if path.startswith("/login"):
            await page.context.clear_cookies()
        await page.set_viewport_size({"width": 1280, "height": 900})
        response = await page.goto(path)
        assert response
        assert response.ok or path in ("/w/none", "/login?code=used")
        await page.locator("dialog details").evaluate_all("all => all.forEach(d => d.open = true)")
        await page.evaluate(Axe().axe_script)
        for scheme, rules in (("light", {}), ("dark", {"runOnly": COLOR_RULES})):
            await page.emulate_media(color_scheme="dark" if scheme == "dark" else "light")
            backgrounds.add(await page.evaluate("getComputedStyle(document.body).backgroundColor"))
            violations = await page.evaluate(
                "async options => (await axe.run(options)).violations",
                {"preload": False, "resultTypes": ["violations"], **rules},
            )
            problems += [
                (path, scheme, item["id"], item["nodes"][0]["html"]) for item in violations
            ]
        await page.set_viewport_size({"width": 390, "height": 800})
        assert await fits_screen(page), path
    assert not problems, "\n".join(map(str, problems))
    assert len(backgrounds) == 2
