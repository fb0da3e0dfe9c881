"""A setting that names a workspace by its slug never comes to mean another workspace."""

import asyncio
from typing import Any

import httpx
import pytest

from foretell.frozen import replace
from foretell.server.auth.slugs import list_named_slugs
from foretell.system.settings import make_settings
from tests.support.server.api_harness import ApiHarness
from tests.support.server.database import execute

SETTINGS = (
    "FORETELL_APPROVAL_NAMESPACES",
    "FORETELL_GITHUB_REPOSITORIES",
    "FORETELL_OIDC_GRANTS",
    "FORETELL_SIGN_IN_GRANTS",
)
WAITING_LOCKS = """
SELECT pid FROM pg_locks JOIN pg_database ON database = oid
WHERE NOT granted AND datname = current_database()
"""


def name_workspace(api: ApiHarness, workspace: str, *variables: str) -> None:
    """Configure the server so that only these settings name the workspace."""
    job = {"audience": "foretell", "repository": "acme/*", "ref": "*"}
    values: dict[str, Any] = {
        "approval_namespaces": {workspace: ["prod"]},
        "github_repositories": {"acme/*": workspace},
        "oidc_grants": [{"workspace": workspace, **job}],
        "sign_in_grants": [{"workspace": workspace, "group": "sre", "role": "admin"}],
    }
    names = [variable.removeprefix("FORETELL_").lower() for variable in variables]
    named_slugs = list_named_slugs(make_settings(**{name: values[name] for name in names}))
    api.app.state.services = replace(api.app.state.services, named_slugs=named_slugs)


async def put(api: ApiHarness, ref: str, token_name: str = "root", **body: str) -> httpx.Response:
    async with api.client(token_name) as client:
        return await client.put(f"/v1/workspaces/{ref}", json=body)


def list_slugs(api: ApiHarness) -> list[str]:
    return [slug for (slug,) in execute(api.dsn, "SELECT slug FROM workspace ORDER BY slug")]


@pytest.mark.parametrize("setting", SETTINGS)
async def test_no_rename_goes_from_or_to_a_named_slug(idle_api: ApiHarness, setting: str) -> None:
    for named_slug in ("shop", "store"):
        name_workspace(idle_api, named_slug, setting)
        for ref, token_name in (("shop", "admin"), (idle_api.workspaces["shop"].id, "root")):
            response = await put(idle_api, ref, token_name, slug="store")

            assert response.status_code == 403
            assert f"because {named_slug!r} is named in {setting}. " in response.json()["detail"]
    assert list_slugs(idle_api) == ["rival", "shop"]


async def test_a_refusal_names_every_setting(idle_api: ApiHarness) -> None:
    name_workspace(idle_api, "shop", *SETTINGS)

    response = await put(idle_api, "shop", slug="store")

    assert [setting for setting in SETTINGS if setting in response.text] == list(SETTINGS)


async def test_a_named_workspace_can_be_created_and_change_its_name(idle_api: ApiHarness) -> None:
    name_workspace(idle_api, "bank", *SETTINGS)

    created = await put(idle_api, "bank")
    changed = await put(idle_api, "bank", slug="bank", name="The Bank")

    assert (created.status_code, changed.status_code) == (201, 200)


async def test_a_grant_for_a_uuid_or_all_workspaces_allows_a_rename(idle_api: ApiHarness) -> None:
    shop_id = idle_api.workspaces["shop"].id
    for workspace, slug in (("*", "store"), (shop_id, "market")):
        name_workspace(idle_api, workspace, "FORETELL_SIGN_IN_GRANTS")
        assert (await put(idle_api, shop_id, slug=slug)).status_code == 200


async def test_a_workspace_cannot_take_the_id_of_another_as_its_slug(idle_api: ApiHarness) -> None:
    rival_id = idle_api.workspaces["rival"].id
    assert (await put(idle_api, "shop", slug=rival_id)).status_code == 422

    name_workspace(idle_api, rival_id, "FORETELL_OIDC_GRANTS")
    assert "FORETELL_OIDC_GRANTS" in (await put(idle_api, "shop", slug=rival_id)).text


async def test_a_named_slug_is_free_only_if_no_existing_workspace_had_it(
    idle_api: ApiHarness,
) -> None:
    await put(idle_api, "shop", slug="store")
    await put(idle_api, "store", slug="market")

    for slug in ("store", "shop"):
        name_workspace(idle_api, slug, "FORETELL_SIGN_IN_GRANTS")
        refused = await put(idle_api, slug)
        assert refused.status_code == 403
        assert "FORETELL_SIGN_IN_GRANTS, and the workspace 'market' had it" in refused.text

    assert (await put(idle_api, "store")).status_code == 201, "no setting names it any more"
    execute(idle_api.dsn, "DELETE FROM workspace WHERE slug = 'market'")
    assert (await put(idle_api, "shop")).status_code == 201


async def test_a_slug_that_an_older_server_has_saved_counts_too(idle_api: ApiHarness) -> None:
    """During a rolling update, that server saves workspaces without their history."""
    execute(idle_api.dsn, "UPDATE workspace SET slug = 'store' WHERE slug = 'shop'")
    await put(idle_api, "store", slug="market")
    name_workspace(idle_api, "store", "FORETELL_SIGN_IN_GRANTS")

    assert (await put(idle_api, "store")).status_code == 403


async def test_a_creation_waits_for_a_rename_on_another_server(idle_api: ApiHarness) -> None:
    """That server may not have the setting yet."""
    name_workspace(idle_api, "shop", "FORETELL_SIGN_IN_GRANTS")

    async with idle_api.store.begin() as tx:
        await tx.lock_workspace_slugs()
        await tx.put_workspace(replace(idle_api.workspaces["shop"], slug="store"))
        creation = asyncio.create_task(put(idle_api, "shop"))
        while not creation.done() and not execute(idle_api.dsn, WAITING_LOCKS):
            await asyncio.sleep(0.01)

    assert (await creation).status_code == 403
    assert list_slugs(idle_api) == ["rival", "store"]
