"""A workspace's page shows the deployed versions by deployment and environment."""

import re
from html import unescape

import pytest

from foretell.model.inputs.inventory import Deployment, Resource
from foretell.model.plan import DeploymentId, ResourceId
from foretell.server.web import workspace
from foretell.system.ids import new_id
from tests.support.canary import assert_absent
from tests.support.server.api_harness import CANARY
from tests.support.server.database import execute
from tests.support.server.fleet import CLUSTERS, Fleet
from tests.support.server.pages import read_page


async def read_matrix(fleet: Fleet, query: str = "") -> dict[str, list[str]]:
    """Return the text of each deployment's cells: staging, then production."""
    response = await (await fleet.sign_in("viewer")).get(f"/w/shop{query}")
    assert_absent(CANARY, response.raise_for_status().text)

    matrix = {}
    for name, row in re.findall(r'(?s)row-link" href="[^"]*">(.*?)<(.*?)</tr>', response.text):
        cells = re.findall(r"(?s)<td.*?</td>", row)
        matrix[name] = [" ".join(re.sub("<[^>]*>", "", cell).split()) for cell in cells]
    return matrix


async def add_deployment(fleet: Fleet, name: str, selector: str) -> None:
    deployment = Deployment(DeploymentId(new_id()), name, name, resource_selector=selector)
    await fleet.put_items([deployment])


async def test_cells_show_single_mixed_and_missing_versions(fleet: Fleet) -> None:
    await add_deployment(fleet, "beta", 'resource.name == "stage-01"')
    await fleet.record("web", "1.1", 'resource.name.matches("^(stage|ap)-")')
    await fleet.record("web", "1.0", 'resource.name.startsWith("eu-")')

    matrix = await read_matrix(fleet)

    assert matrix["Web"] == ["1.1 2 targets", "1.0 (3) 1.1 (1) Not recorded (6) Mixed 10 targets"]
    assert matrix["beta"] == ["Not recorded 1 target", ""]


async def test_a_commit_and_its_short_form_are_one_version(fleet: Fleet) -> None:
    commit = "04e7f92c5b" * 4
    await fleet.record("storefront", commit, 'resource.name == "stage-01"')
    await fleet.record("storefront", commit[:10], 'resource.name != "stage-01"')

    assert (await read_matrix(fleet))["Storefront"] == ["04e7f92 2 targets", "04e7f92 7 targets"]
    client = await fleet.sign_in()
    assert "9 targets: 9 with 04e7f92." in await read_page(client, "/w/shop/storefront")
    production = await read_page(client, "/w/shop/storefront?environment=production")
    assert "7 targets: 7 with 04e7f92." in production


async def test_a_tag_at_different_commits_is_mixed(fleet: Fleet) -> None:
    old, new = "04e7f92c5b" * 4, "9b1d3a77e0" * 4
    await fleet.record("storefront", "main")
    # The agent has no repository. These are the commits that a lookup in git would have stored.
    execute(fleet.api.dsn, f"""UPDATE deployed SET body = body::jsonb || '{{"commit": "{old}"}}'""")
    assert (await read_matrix(fleet))["Storefront"] == ["main 2 targets", "main 7 targets"]

    await fleet.record(
        "storefront",
        "main",
        'resource.name == "stage-01"',
        metadata={"commit": new},
        newSnapshot=True,
    )

    staging, production = (await read_matrix(fleet))["Storefront"]
    assert staging == "main @ 9b1d3a7 (1) main @ 04e7f92 (1) Mixed 2 targets"
    assert production == "main @ 04e7f92 7 targets"
    client = await fleet.sign_in()
    page = await read_page(client, "/w/shop/storefront")
    assert "Mixed 9 targets: 8 with main @ 04e7f92, 1 with main @ 9b1d3a7." in page
    assert "stage-01 staging main @ 9b1d3a7" in page
    assert "1 target: 1 with main @ 9b1d3a7" in await read_page(client, "/w/shop/storefront?q=9b1d")


async def test_build_numbers_that_look_like_commits_stay_distinct(fleet: Fleet) -> None:
    old, new = "20270105093000aabbccdd", "20270106110000eeff0011"
    await fleet.record("storefront", new, 'environment.name == "staging"')
    await fleet.record("storefront", old, 'environment.name == "production"')
    await fleet.submit(tag="20270107120000aabb2233")

    assert (await read_matrix(fleet))["Storefront"] == [f"{new} 2 targets", f"{old} 7 targets"]
    page = await read_page(await fleet.sign_in(), "/w/shop/storefront")
    assert f"stage-01 staging {new}" in page
    assert "20270107120000aabb2233" in page


async def test_targets_of_the_same_name_show_their_identifiers(fleet: Fleet) -> None:
    await fleet.put_items(
        Resource(ResourceId(new_id()), name="main", identifier=identifier, metadata={"variant": ""})
        for identifier in ("aws/main", "gcp/main")
    )

    page = await read_page(await fleet.sign_in(), "/w/shop/storefront")

    assert "main (aws/main) production" in page
    assert "main (gcp/main) production" in page
    assert "eu-west-01 production" in page


async def test_a_deployment_lists_its_targets_in_natural_order(fleet: Fleet) -> None:
    await fleet.put_clusters({f"prod-{number}": "common" for number in (1, 10, 2)})

    page = await read_page(await fleet.sign_in(), "/w/shop/storefront")

    assert re.findall(r"prod-\d+", page) == ["prod-1", "prod-2", "prod-10"]


async def test_a_long_version_keeps_its_end(fleet: Fleet) -> None:
    start = "release-2027-01-01-storefront-production-build"
    await fleet.record("storefront", f"{start}-1", 'resource.name == "stage-01"')
    await fleet.record("storefront", f"{start}-2", 'resource.name == "stage-02"')

    staging, _ = (await read_matrix(fleet))["Storefront"]

    assert "release-2027-01-01-s…-production-build-1 (1)" in staging
    assert "release-2027-01-01-s…-production-build-2 (1)" in staging


@pytest.mark.slow
async def test_a_cell_names_only_three_versions(fleet: Fleet) -> None:
    for number, name in enumerate(CLUSTERS):
        await fleet.record("storefront", f"v{number}", f'resource.name == "{name}"')

    _, production = (await read_matrix(fleet))["Storefront"]

    assert re.fullmatch(r"(v\d \(1\) ){3}4 more versions Mixed 7 targets", production)


@pytest.mark.parametrize(
    ("attribute", "value"),
    [
        ("detects_drift", True),
        ("always_reads_live_state", True),
        ("reads_live_state", lambda _: True),
    ],
)
async def test_a_live_baseline_needs_no_record(fleet: Fleet, attribute: str, value: object) -> None:
    setattr(fleet.api.agent, attribute, value)

    assert (await read_matrix(fleet))["Web"][0] == "No record needed 2 targets"
    assert "Not recorded" not in await read_page(await fleet.sign_in(), "/w/shop/web")


@pytest.mark.slow
async def test_a_bad_selector_affects_only_its_row(fleet: Fleet) -> None:
    await add_deployment(fleet, "broken", "resource.name > 1")

    matrix = await read_matrix(fleet)

    assert matrix["broken"][0].startswith("Cannot select the targets")
    assert matrix["Web"] == ["Not recorded 2 targets", "Not recorded 10 targets"]


@pytest.mark.slow
async def test_a_cell_links_to_pages_of_exactly_its_targets(fleet: Fleet) -> None:
    await fleet.put_clusters(
        {f"stage-{number}": "" for number in range(10, 25)} | {"no-staging": ""}
    )
    await fleet.record("web", "1.0", 'resource.name != "stage-24"')
    client = await fleet.sign_in("viewer")

    link, _ = re.findall(r'href="(/w/shop/web\?.*?)"', (await client.get("/w/shop")).text)
    first = (await client.get(link)).text
    assert "Targets in staging 17 targets: 16 with 1.0." in await read_page(client, link)

    for label, names in (("Next", ["stage-23", "stage-24"]), ("1 not recorded", ["stage-24"])):
        (query,) = re.findall(f'href="([^"]*)">{label}<', first)
        page = await client.get(f"/w/shop/web{unescape(query)}")
        assert re.findall('<td><b class="name">(.*?)<', page.text) == names
    assert (await client.get("/w/shop/web?environment=gone")).status_code == 404


async def test_both_axes_have_pages(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workspace, "DEPLOYMENTS_PER_PAGE", 1)
    monkeypatch.setattr(workspace, "ENVIRONMENTS_PER_PAGE", 1)
    client = await fleet.sign_in()

    for query in ("?page=2", "?columns=2"):
        assert 'href="?page=2&amp;columns=2"' in (await client.get(f"/w/shop{query}")).text
    assert await read_matrix(fleet, "?page=2&columns=2") == {"Web": ["Not recorded 10 targets"]}
    assert await read_matrix(fleet, "?q=WEB") == {"Web": ["Not recorded 2 targets"]}
