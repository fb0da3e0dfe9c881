"""The content of the pages, and their forms."""

import json
import re
from datetime import timedelta
from hashlib import sha256

import pytest

from foretell.errors import OutcomeUnknown
from foretell.frozen import replace
from foretell.inventory.identity import make_workspace_id
from foretell.model.results.result import Done, Kind, KindResult, Outcome, Unsupported
from foretell.report.html.paging import TablePage
from foretell.report.markdown.comment import format_comment
from foretell.server.steps.submit import cancel
from foretell.server.store.inventory import Workspace
from foretell.server.web import lists
from foretell.server.web.home import WorkspaceCard
from foretell.server.web.render import render
from tests.support.engine.faulty_store import FaultyStore
from tests.support.server.fleet import PULL_REQUEST, Fleet, get_page_path
from tests.support.server.pages import NEXT_PUSH, find_target, read_page

pytestmark = pytest.mark.slow


async def test_the_three_views_and_their_filters(fleet: Fleet) -> None:
    client, path = await fleet.sign_in(), await fleet.plan()
    expected = {
        "": "The rule memory-limits denies Storefront on eu-central-02 (and 2 other problems)",
        "show=blocked": "eu-central-02 Blocked +8 \N{MINUS SIGN}10 2 memory-limits Deployment pay",
        "view=targets": "on eu-central-02 by memory-limits: payments has no memory limit",
        "view=groups&show=deletes": "(and 5 other changes) may lose data ap-south-01",
        "show=changed": "Groups 4 Targets 9",
        "show=errored": "af-south-01 Error Unknown",
        "environment=staging": "Showing 2 of 9 targets",
        "q=EU+central": "Showing 2 of 9 targets",
        "q=memory-limits&show=blocked": "Showing 1 of 9 targets",
        "q=pinned-images": "Showing 0 of 9 targets",
        "view=objects&q=guard-rails&show=blocked": "Showing 5 of 6 objects",
        "view=groups": "Deployment payments loses limits.memory (and 5 other changes)",
        "view=groups&q=limit": "loses limits.memory (and 5 other changes) Denied by memory-limits",
        "view=groups&q=sessions": "Showing 1 of 7 rows",
        "view=objects": "Deployment payments modified 1 5 2 5 targets eu-central-02",
        "view=objects&q=deployment": "Showing 3 of 6 objects",
    }
    for query, text in expected.items():
        assert text in await read_page(client, f"{path}?{query}")
    assert re.search(r"expired \d+\.\d s", await read_page(client, path))


async def test_the_dialog_counts_groups_as_the_tab_does(fleet: Fleet) -> None:
    client, path = await fleet.sign_in(), await fleet.plan()
    assert "Groups 4" in await read_page(client, path)
    dialog = f"{path}/dialog?group={await find_target(client, path, 'eu-central-02')}"
    for filters in ("", "&environment=production"):
        assert "Group 2 of 4" in await read_page(client, dialog + filters)
    errored = f"{path}/dialog?group={await find_target(client, path, 'af-south-01')}"
    assert not re.search(r"\d of \d", await read_page(client, errored))


async def test_the_dialog_shows_all_changes_and_folds_version_labels(fleet: Fleet) -> None:
    client, path = await fleet.sign_in(), await fleet.plan()
    dialog = f"{path}/dialog?group={await find_target(client, path, 'eu-central-02')}"
    text = await read_page(client, dialog)
    in_order = (
        "no memory limit values/eu.yaml:41",
        "- memory: 768Mi",
        "1 other line only swaps 2.30.4 for 2.31.0",
        "(sensitive value, changed)",
        "only 2.30.4 → 2.31.0",
    )
    assert sorted(in_order, key=text.index) == list(in_order)
    assert "targetRevision" not in text
    for query in ("kind=cr", "object=Application/argocd/storefront"):
        assert "+ targetRevision: 2.31.0" in await read_page(client, f"{dialog}&{query}")
    assert (await client.get(f"{path}?group=x")).status_code == 404


@pytest.mark.parametrize(
    ("outcome", "message"),
    [
        (Done((KindResult(Kind("plan"), "", "", None),)), "It's unknown whether plan changes"),
        (Done((KindResult(Kind("plan"), "", "", True),)), "the agent returned no diff"),
        (Unsupported("plans are off"), "plans are off"),
    ],
)
async def test_a_result_without_a_diff_is_never_shown_as_unchanged(
    fleet: Fleet, outcome: Outcome, message: str
) -> None:
    fleet.outcome = outcome
    client = await fleet.sign_in()
    path = await fleet.plan(environment_selector='environment.name == "staging"')
    text = await read_page(client, f"{path}?group={await find_target(client, path, 'stage-01')}")
    assert message in text
    assert "no changes" not in (text + await read_page(client, "/w/shop")).lower()


async def test_review_marks_belong_to_a_person_and_survive_a_push_of_other_groups(
    fleet: Fleet,
) -> None:
    client, path = await fleet.sign_in("viewer"), await fleet.plan(github=PULL_REQUEST)
    digests = re.findall('data-review="(.*?)"', (await client.get(f"{path}?view=groups")).text)
    for digest in digests:
        await client.post(f"{path}/reviews", data={"digest": digest, "reviewed": "true"})
    assert "4 of 4 reviewed" in await read_page(client, f"{path}?view=groups")
    assert "0 of 4 reviewed" in await read_page(await fleet.sign_in("admin"), f"{path}?view=groups")
    await fleet.put_clusters({"stage-01": "no volume", "eu-west-02": "common"})
    pushed = await fleet.plan(github=NEXT_PUSH)
    text = await read_page(client, f"{pushed}?show=new")
    assert "2 of 4 reviewed" in text  # two groups have gained a target
    assert "Showing 2 of 10 targets" in text
    assert "new on 1 target" in await read_page(client, f"{pushed}?view=groups")
    assert "Open the newer plan" in await read_page(client, f"{path}?view=groups")
    await client.post(f"{pushed}/reviews", data={"digest": digests[1], "reviewed": "false"})
    assert "1 of 4 reviewed" in await read_page(client, pushed)
    assert (await client.post(f"{path}/reviews", data={"digest": "x"})).status_code == 404


async def test_only_the_role_of_the_policy_can_override(fleet: Fleet) -> None:
    planner, admin, path = await fleet.sign_in("planner"), await fleet.sign_in(), await fleet.plan()
    dialog = f"{path}?group={await find_target(admin, path, 'eu-central-02')}"
    form = {"rule": "memory-limits", "reason": "load test"}
    assert "/overrides" in (await admin.get(dialog)).text
    assert "/overrides" not in (await planner.get(dialog)).text
    assert (await planner.post(f"{path}/overrides", data=form)).status_code == 403
    assert (await admin.post(f"{path}/overrides", data=form | {"reason": ""})).status_code == 422
    for reason in (" ", "x" * 1001):
        response = await admin.post(f"{path}/overrides", data=form | {"reason": reason})
        assert "expected a reason of 1 to 1000 characters" in response.text
    digest = re.findall('data-review="(.*?)"', (await admin.get(dialog)).text)[0]
    await admin.post(f"{path}/reviews", data={"digest": digest, "reviewed": "true"})
    await admin.post(f"{path}/overrides", data=form)
    assert "0 of 4 reviewed" in await read_page(admin, path)
    assert "overridden by admin: load test" in await read_page(planner, dialog)
    assert "blocks" not in await read_page(planner, "/w/shop")


async def test_a_form_with_an_unknown_outcome_says_that_it_may_be_saved(fleet: Fleet) -> None:
    client, state = await fleet.sign_in(), fleet.api.app.state

    def break_connection() -> None:
        raise OutcomeUnknown("the connection broke")

    state.services = replace(state.services, store=FaultyStore(fleet.api.store, break_connection))
    response = await client.post("/login", data={"token": fleet.api.tokens["admin"]})
    assert response.status_code == 504
    assert "the change may have been saved" in response.text


async def test_the_dialog_of_an_outdated_plan_warns_and_offers_no_override(fleet: Fleet) -> None:
    client, path = await fleet.sign_in(), await fleet.plan(github=PULL_REQUEST)
    newer = await fleet.submit(github=NEXT_PUSH)
    target = await find_target(client, path, "eu-central-02")
    dialog = (await client.get(f"{path}/dialog?group={target}")).text
    assert f'out of date. <a href="{newer.id}">' in dialog
    assert "Override" not in dialog


async def test_a_rule_that_passes_on_some_targets_does_not_split_a_group(fleet: Fleet) -> None:
    await fleet.put_clusters({"edge-01": "common"})  # the policy excludes it
    client, path = await fleet.sign_in(), await fleet.plan()
    assert "4 targets" in await read_page(client, f"{path}?view=groups")
    assert "Showing 0 of 10" in await read_page(client, f"{path}?q=edge+pinned-images")
    checked, excluded = [
        await read_page(client, f"{path}/dialog?group={await find_target(client, path, name)}")
        for name in ("stage-02", "edge-01")
    ]
    assert "2 rules passed on staging / stage-02" in checked
    assert "passed" not in excluded


async def test_a_page_links_to_the_new_slugs_after_a_rename(fleet: Fleet) -> None:
    client, path, workspace = (
        await fleet.sign_in(),
        await fleet.plan(),
        fleet.api.workspaces["shop"],
    )
    await read_page(client, path)
    async with fleet.api.store.begin() as tx:
        deployment = await tx.find_deployment(workspace.id, "storefront")
    assert deployment
    await fleet.put_items([replace(deployment, slug="front")])
    path = path.replace("storefront", "front")
    assert 'href="/w/shop/front"' in (await client.get(path)).text
    async with fleet.api.store.begin() as tx:
        await tx.put_workspace(replace(workspace, slug="store"))
    assert 'href="/w/store/front"' in (await client.get(path.replace("shop", "store"))).text


async def test_a_browser_gets_an_error_page_for_an_unknown_url(fleet: Fleet) -> None:
    client = await fleet.sign_in()
    for path in ("/w/shop/storefront/plans", "/shop", "/v1/shop"):
        response = await client.get(path, headers={"Accept": "text/html"})
        assert response.status_code == 404
        assert ("<h1>Not found" in response.text) is (path != "/v1/shop")
    assert (await client.get("/shop")).json()["status"] == 404


def test_setup_commands_have_the_options_that_they_need() -> None:
    assert "--workspace" in render("login.html", user=None, next="/", problem="", provider="")
    assert "--create-workspace" in render("home.html", user=None, page=TablePage([]), cards=[])


async def test_an_empty_workspace_shows_how_to_add_an_inventory(fleet: Fleet) -> None:
    async with fleet.api.store.begin() as tx:
        await tx.put_workspace(Workspace(make_workspace_id("new"), "new", "New"))
    assert "foretell inventory apply" in await read_page(await fleet.sign_in("root"), "/w/new")


def test_a_workspace_tile_shows_the_slug_only_if_it_differs_from_the_name() -> None:
    for name in ("shop", "Online store"):
        card = WorkspaceCard(Workspace(make_workspace_id("shop"), "shop", name), 1, None)
        page = render("home.html", user=None, page=TablePage([]), cards=[card])
        assert page.count(">shop<") == 1


async def test_plans_without_a_result_say_why(fleet: Fleet) -> None:
    client, superseded = await fleet.sign_in(), await fleet.submit(github=PULL_REQUEST)
    await fleet.advance(superseded, 1)
    canceled = await fleet.submit(github=NEXT_PUSH)
    await cancel(fleet.api.store, fleet.api.clock, canceled.id)
    assert "superseded this one" in await read_page(client, get_page_path(superseded))
    assert canceled.id in (await client.get(get_page_path(superseded))).text
    assert "was canceled" in await read_page(client, get_page_path(canceled))


async def test_a_plan_without_targets_names_the_selector_that_matches_none(fleet: Fleet) -> None:
    client = await fleet.sign_in()
    for environments, name in (("true", "resourceSelector"), ("false", "environmentSelector")):
        path = await fleet.plan(environment_selector=environments, resource_selector="false")
        assert f"No target is selected The plan's {name} matches" in await read_page(client, path)
    async with fleet.api.store.begin() as tx:
        deployment = await tx.find_deployment(fleet.api.workspaces["shop"].id, "storefront")
    assert deployment
    await fleet.put_items([replace(deployment, resource_selector="1 == 2")])
    text = await read_page(client, await fleet.plan())
    assert "The deployment's resourceSelector matches no target: 1 == 2" in text


async def test_a_pull_request_has_the_worst_plan_first(fleet: Fleet) -> None:
    await fleet.plan(github=PULL_REQUEST, resource_selector='resource.name == "stage-01"')
    await fleet.plan(github=PULL_REQUEST)
    text = await read_page(await fleet.sign_in(), "/w/shop/pulls/Acme/shop/482")
    assert text.index("denies") < text.index("No changes selected targets only")


async def test_a_pull_request_can_be_planned_with_a_long_selector(fleet: Fleet) -> None:
    names = ["stage-02", *(sha256(bytes(n)).hexdigest() for n in range(1000))]
    selector = f"resource.identifier in {json.dumps(names)}"
    plan = await fleet.submit(github=PULL_REQUEST, resource_selector=selector)
    await fleet.advance(plan)
    async with fleet.api.store.begin() as tx:
        report = await tx.get_report(plan.id)
    assert report
    for text in (
        format_comment(report),
        await read_page(await fleet.sign_in(), get_page_path(plan)),
    ):
        assert "2.30.4 → 2.31.0" in text
        assert names[10] not in text


async def test_a_huge_pull_request_number_is_rejected(fleet: Fleet) -> None:
    response = await (await fleet.sign_in()).get(f"/w/shop/pulls/acme/shop/{'9' * 5000}")
    assert response.status_code == 422


async def test_the_list_of_plans_has_pages_and_marks_expired_plans(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lists, "PAGE_SIZE", 1)
    client, path = await fleet.sign_in(), "/w/shop/storefront"
    assert "curl http://foretell.test/v1/workspaces/shop/" in await read_page(client, path)
    expired, newest = await fleet.plan(tag="old", resource_selector="false"), await fleet.submit()
    await read_page(client, expired)
    fleet.api.clock.ahead = timedelta(hours=2)
    assert f"?before={newest.id}" in (await client.get(path)).text
    assert "Expired old" in await read_page(client, f"{path}?before={newest.id}")
    assert (await client.get(expired)).status_code == 404


async def test_older_plans_link_to_the_newest_ones_with_the_same_filter(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lists, "PAGE_SIZE", 1)
    client, path = await fleet.sign_in(), "/w/shop/storefront"
    _, newest = await fleet.submit(), await fleet.submit()

    assert "Newest plans" not in await read_page(client, path)
    page = await client.get(f"{path}?before={newest.id}&q=2.31")
    assert 'href="?q=2.31#plans">Newest plans' in page.text


@pytest.mark.parametrize(
    ("names", "text"),
    [
        (["af-south-01", "me-central-01"], "acme/shop#482 1a2b3c4 2 errored"),
        (["af-south-01", "stage-01", "stage-02"], "1 of 3, 1 errored"),
        (["stage-01"], "0 of 1"),
    ],
)
async def test_a_list_does_not_count_an_error_as_unchanged(
    fleet: Fleet, names: list[str], text: str
) -> None:
    await fleet.plan(github=PULL_REQUEST, resource_selector=f"resource.name in {names}")
    for page in ("/w/shop/storefront", "/w/shop/pulls/acme/shop/482"):
        assert text in await read_page(await fleet.sign_in(), page)


async def test_a_list_does_not_count_an_unknown_as_unchanged(fleet: Fleet) -> None:
    fleet.outcome = Done((KindResult(Kind("manifest"), "", "", has_changes=None),))
    await fleet.plan(resource_selector='resource.name == "stage-01"')
    text = await read_page(await fleet.sign_in(), "/w/shop/storefront")
    assert "2.31.0 1 unknown" in text


async def test_a_deleted_plan_is_listed_as_expired_for_30_days(fleet: Fleet) -> None:
    path = await fleet.plan(tag="old", github=PULL_REQUEST, resource_selector="false")
    for days, is_listed in ((15, True), (43, True), (45, False)):
        fleet.api.clock.ahead = timedelta(days=days)
        async with fleet.api.store.begin() as tx:
            await tx.delete_expired(fleet.api.clock.now())
        client = await fleet.sign_in()
        for page in ("/w/shop", "/w/shop/storefront", "/w/shop/pulls/acme/shop/482"):
            assert ("Expired old acme/shop#482" in await read_page(client, page)) is is_listed
        assert 'href="/w/shop/storefront"' in (await client.get(path)).text
