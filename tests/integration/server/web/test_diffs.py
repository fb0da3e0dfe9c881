"""The context of a diff, the whole object, and the links to a diff."""

import re
from html import unescape

import pytest
from httpx import URL, AsyncClient

from foretell.engine.agent.errors import mask_errors
from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.diff import compare, make_kind_result
from foretell.model.digest import Key
from foretell.model.finding import Finding, Severity
from foretell.model.results.result import Done, Kind, KindResult
from foretell.report.html import group_view
from foretell.server.store.postgres import Tx
from tests.support.server.api_harness import CANARY
from tests.support.server.fleet import Fleet, make_results
from tests.support.server.pages import find_target, read_page

pytestmark = pytest.mark.slow


MARKUP = "<img src=x>"
MANIFESTS = f"""\
apiVersion: v1
kind: Secret
metadata: {{name: web, namespace: REGION}}
stringData: {{motto: {CANARY}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {{name: web, namespace: REGION}}
data: {{a: {CANARY}, b: in-REGION, c: {MARKUP}, d: x, e: x, f: x, level: LEVEL}}
"""


def compare_manifests(old: str, new: str) -> KindResult:
    return make_kind_result(Kind("manifest"), compare(old, new), Key(b"k" * 32))


def render_region(region: str) -> tuple[KindResult, ...]:
    text = MANIFESTS.replace("REGION", region)
    return (compare_manifests(text.replace("LEVEL", "info"), text.replace("LEVEL", "debug")),)


async def open_dialog(fleet: Fleet, name: str = "edge-west") -> tuple[AsyncClient, str]:
    """Plan one change group of two targets, and return the URL of a target's dialog."""
    fleet.render = render_region
    await fleet.put_clusters({"edge-east": "east", "edge-west": "west"})
    client = await fleet.sign_in("viewer")
    path = await fleet.plan(resource_selector='resource.name.startsWith("edge")')
    return client, f"{path}/dialog?group={await find_target(client, path, name)}"


async def list_gaps(client: AsyncClient, url: str) -> list[str]:
    return list(map(unescape, re.findall('data-lines="(.*?)"', (await client.get(url)).text)))


async def follow(client: AsyncClient, url: str, label: str) -> str:
    """Return the URL of the first link with a label."""
    query = re.findall(rf'href="([^"]*)">{label}<', (await client.get(url)).text)[0]
    return url.partition("?")[0] + unescape(query)


@pytest.mark.parametrize("region", ["east", "west"])
async def test_all_lines_come_masked_from_the_selected_target(fleet: Fleet, region: str) -> None:
    client, dialog = await open_dialog(fleet, f"edge-{region}")
    text = await read_page(client, dialog)
    assert "2 targets" in text
    assert f"On production / edge-{region} Whole object Show 5 unchanged lines" in text
    assert "b: in-" not in text

    above, _ = await list_gaps(client, dialog)
    whole = await follow(client, dialog, "Whole object")
    from_other_target = f"{dialog}&object=ConfigMap/east/web&whole=true"
    for url in (above, whole, from_other_target):
        assert f"(sensitive value) b: in-{region} c: {MARKUP}" in await read_page(client, url)
        assert (await read_page(client, f"{url}&layout=split")).count(f"in-{region}") == 2
        assert "<img" not in (await client.get(url)).text


async def test_lines_need_access_to_their_plan_and_a_valid_range(fleet: Fleet) -> None:
    client, dialog = await open_dialog(fleet)
    url = URL((await list_gaps(client, dialog))[0])

    for name, value, status in (
        ("start", "-1", 422),
        ("position", "-1", 422),
        ("result", "x", 422),
        ("stop", "0", 404),
        ("stop", "9" * 30, 404),
        ("position", "1", 404),
    ):
        assert (await client.get(url.copy_set_param(name, value))).status_code == status
    other_plan = await fleet.plan(resource_selector="false")
    assert (await client.get(url.copy_with(path=f"{other_plan}/lines"))).status_code == 404
    assert (await fleet.api.client("").get(url)).status_code == 303


@pytest.mark.parametrize("level", ["info", "debug"])
async def test_the_page_and_the_dialog_load_no_stored_text(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, level: str
) -> None:
    old, new = (MANIFESTS.replace("LEVEL", value) for value in ("info", level))
    fleet.outcome = Done((compare_manifests(old, new),))
    client, dialog = await open_dialog(fleet)
    monkeypatch.setattr(Tx, "get_result", None)

    for url in (dialog, dialog.replace("/dialog", "")):
        assert "edge-west Whole" in await read_page(client, url)


@pytest.mark.parametrize(
    "result",
    [
        compare_manifests("", MANIFESTS),
        KindResult(Kind("manifest"), "", "", False),
        KindResult(Kind("plan"), "", "", False, content_hash="plan1:a", diff="No changes.\n"),
        KindResult(Kind("unrendered"), "", "", None, diff="--- a\n+++ a\n@@ -9 +9 @@\n-b\n+c\n"),
    ],
)
async def test_without_more_text_there_are_no_controls(fleet: Fleet, result: KindResult) -> None:
    fleet.outcome = Done((result,))
    client, dialog = await open_dialog(fleet)
    assert "whole=true" not in (await client.get(dialog)).raise_for_status().text


async def test_an_empty_last_gap_reports_the_end(fleet: Fleet) -> None:
    fleet.outcome = Done((KindResult(Kind("text"), "a\nz\n", "b\nz\n", True),))
    client, dialog = await open_dialog(fleet)
    (gap,) = await list_gaps(client, dialog)
    assert await read_page(client, gap) == "End of the document."


async def test_a_gap_in_decoded_data_only_links_to_the_whole_object(fleet: Fleet) -> None:
    start = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\nbinaryData:\n  a: "
    old, new = (start + data for data in ("bGV2ZWw6IGluZm8K", "bGV2ZWw6IHdhcm4K"))
    fleet.outcome = Done((compare_manifests(old, new),))
    client, dialog = await open_dialog(fleet)

    assert "level: warn" in await read_page(client, dialog)
    gap, *_ = await list_gaps(client, f"{dialog}&whole=true")
    assert "data-new" not in (await client.get(gap)).text
    link = await follow(client, gap, "Show the whole object")
    whole = await read_page(client, link.replace("/lines", "/dialog"))
    assert "This is the proposed object" in whole
    assert "bGV2ZWw6IHdhcm4K" in whole


@pytest.mark.parametrize(
    ("variant", "has_changes"), [("common", True), ("common", False), ("unchanged", False)]
)
async def test_a_result_without_objects_is_one_document(
    fleet: Fleet, variant: str, has_changes: bool
) -> None:
    _, result = make_results(variant)
    fleet.outcome = Done((replace(result, resources=(), has_changes=has_changes, unmasked=None),))
    client, dialog = await open_dialog(fleet)

    gaps = await list_gaps(client, dialog)
    assert bool(gaps) == bool(result.diff)
    assert "kind: Application" not in await read_page(client, dialog)
    for url in (*gaps, await follow(client, dialog, "Whole document")):
        assert "kind: Application" in await read_page(client, url)


async def test_a_new_revision_is_not_called_ineffective(fleet: Fleet) -> None:
    manifest, application = make_results("common")
    only_revision = replace(application, resources=(), has_changes=False, unmasked=None)
    fleet.outcome = Done((manifest, only_revision))
    client, dialog = await open_dialog(fleet)

    text = await read_page(client, f"{dialog}&kind=cr")

    assert "This difference alone doesn't count as a change:" in text


async def test_the_choice_of_targets_is_limited(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(group_view, "MAX_TARGET_CHOICES", 1)
    client, dialog = await open_dialog(fleet)
    assert "2 targets production / edge-west 1 listed. Find" in await read_page(client, dialog)


async def test_findings_and_changes_link_to_their_object(fleet: Fleet) -> None:
    def render(variant: str) -> tuple[KindResult, ...]:
        manifest, application = make_results(variant)
        finding = Finding(Severity.BREAKS, "sync", "Application/argocd/storefront", "", "stalls")
        return manifest, replace(application, findings=(finding,) if variant == "scaled" else ())

    fleet.render = render
    client, path = await fleet.sign_in(), await fleet.plan()
    page = unescape((await client.get(path)).text)

    for words, target, title in (
        ("stalls", "us-east-01", "Application/argocd/storefront"),
        ("<b>Deletes", "ap-south-01", "PersistentVolumeClaim/shop/sessions"),
        ("limits.memory", "eu-central-02", "Deployment/shop/payments"),
        ("<b>Denied", "eu-central-02", None),
    ):
        link = URL(re.findall(f'{words}.*href="(.*?)">Diff<', page)[0])
        assert link.params["group"] == await find_target(client, path, target)
        assert link.params.get("object") == title


@pytest.mark.parametrize(
    ("url", "link_count"), [("https://hcp.test/runs/1", 3), ("javascript:a()//hcp.test", 0)]
)
async def test_only_the_url_of_the_run_is_a_link(fleet: Fleet, url: str, link_count: int) -> None:
    note = f"the run is {url} and not https://evil.test or {url}/../../evil"
    fleet.outcome = Done(make_results("common"), notes=(note,), run_url=url)
    client, dialog = await open_dialog(fleet)

    page = (await client.get(dialog.replace("/dialog", ""))).text

    assert re.findall(r'href="([^"]*\.test[^"]*)', page) == [url] * link_count


@pytest.mark.parametrize(
    ("url", "is_link"),
    [
        ("https://hcp.test/runs/1", True),
        (f"https://hcp.test/{CANARY}/runs/1", False),
        ("javascript:a()//hcp.test", False),
    ],
)
async def test_a_failed_run_has_a_link(fleet: Fleet, url: str, is_link: bool) -> None:
    def fail(variant: str) -> tuple[KindResult, ...]:
        with mask_errors([CANARY]):
            raise AgentRejected("the plan failed: see https://evil.test", run_url=url)

    fleet.render = fail
    client, path = await fleet.sign_in(), await fleet.plan()
    page = await client.get(f"{path}?group={await find_target(client, path, 'stage-02')}")

    assert re.findall(r'href="([^"]*\.test[^"]*)', page.text) == ([url] if is_link else [])
