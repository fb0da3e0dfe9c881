"""An inventory loses no records: those of a removed item come back with it."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import httpx
import pytest

from foretell.inventory.secrets import SecretResolver
from foretell.server.steps.sweep import sweep
from tests.support.server.api_harness import ApiHarness, SingleAgentRegistry, run_worker
from tests.support.server.database import execute

SHOP = "/v1/workspaces/shop"


@dataclass
class Shop:
    """A workspace with one target, for which v1 is recorded."""

    api: ApiHarness
    client: httpx.AsyncClient

    async def apply(
        self, deployment: str = "web", environment: str = "prod", resource: str = "eu", **query: Any
    ) -> list[dict[str, Any]]:
        """Replace the inventory, and return the restored records."""
        inventory = {
            "jobAgents": [{"name": "held", "type": "held"}],
            "deployments": [{"name": deployment, "slug": deployment}],
            "environments": [{"name": environment}],
            "resources": [{"identifier": resource}],
        }
        response = await self.client.put(f"{SHOP}/inventory", json=inventory, params=query)
        return response.raise_for_status().json().get("restoredRecords", [])

    async def record(self, tag: str) -> dict[str, Any]:
        response = await self.client.put(f"{SHOP}/deployments/web/current", json={"tag": tag})
        return response.raise_for_status().json()

    async def rename(self, kind: str, old: str, **body: str) -> dict[str, Any]:
        id = (await self.client.get(f"{SHOP}/{kind}/{old}")).json()["id"]
        return (await self.client.put(f"{SHOP}/{kind}/{id}", json=body)).raise_for_status().json()

    async def read_record(self, deployment: str = "web") -> dict[str, Any] | None:
        response = await self.client.get(f"{SHOP}/deployments/{deployment}/targets")
        (target,) = response.json()["targets"]
        return target["current"]

    async def read_tag(self, deployment: str = "web") -> str | None:
        record = await self.read_record(deployment)
        return record["tag"] if record else None

    async def sweep_on_day(self, day: int) -> None:
        api = self.api
        api.clock.ahead = timedelta(days=day)
        await sweep(api.store, SingleAgentRegistry(api.agent), SecretResolver({}, []), api.clock)


@pytest.fixture
async def shop(idle_api: ApiHarness) -> AsyncIterator[Shop]:
    async with idle_api.client("root") as client:
        shop = Shop(idle_api, client)
        await shop.apply()
        await shop.record("v1")
        yield shop


@pytest.mark.parametrize("kind", ["deployment", "environment", "resource"])
async def test_the_correction_of_a_misspelled_item_restores_its_record(
    shop: Shop, kind: str
) -> None:
    record = await shop.read_record()
    assert record is not None
    names = {"deployment": "web", "environment": "prod", "resource": "eu"}
    expected = {**names, "tag": "v1", "recordedAt": record["recordedAt"]}

    assert await shop.apply(**{kind: "typo"}) == []
    assert await shop.apply(dryRun=True) == [{**expected, "deletePath": None}]
    assert execute(shop.api.dsn, "TABLE deployed") == []

    path = f"{SHOP}/deployments/web/targets/prod/eu/current"
    assert await shop.apply() == [{**expected, "deletePath": path}]
    assert await shop.read_record() == record
    assert await shop.apply() == []


async def test_a_restored_record_works_like_the_original(shop: Shop) -> None:
    assert shop.api.agent.renders_records
    await shop.record("v2")
    await shop.client.delete(f"{SHOP}/inventory")
    await shop.apply()

    async with run_worker(shop.api):
        await shop.api.submit("v3")

    (context,) = shop.api.agent.contexts
    assert context.current is not None
    assert context.current.version.tag == "v2"
    assert "warnings" not in await shop.record("v2"), "only the ids differ from the snapshot"


@pytest.mark.parametrize("name", ["eu-2", "eu/2 ü?#%2F", "..", "ab" * 16])
async def test_the_path_in_the_response_deletes_the_record_for_good(shop: Shop, name: str) -> None:
    await shop.apply(environment=name, resource=name)
    await shop.record("v2")
    await shop.apply()
    (restored,) = await shop.apply(environment=name, resource=name)

    assert (await shop.client.delete(restored["deletePath"])).status_code == 204

    assert await shop.read_tag() is None
    await shop.apply()
    assert await shop.apply(environment=name, resource=name) == []


async def test_a_record_waits_for_both_of_its_removed_items(shop: Shop) -> None:
    await shop.client.delete(f"{SHOP}/environments/prod")
    await shop.sweep_on_day(25)
    await shop.client.delete(f"{SHOP}/resources/eu")

    environment = await shop.client.put(f"{SHOP}/environments/prod", json={})
    await shop.sweep_on_day(54)
    resource = await shop.client.put(f"{SHOP}/resources/eu", json={})

    assert "restoredRecords" not in environment.json()
    assert [record["tag"] for record in resource.json()["restoredRecords"]] == ["v1"]
    assert await shop.read_tag() == "v1"
    assert (await shop.client.put(f"{SHOP}/resources/eu", json=resource.json())).status_code == 200


async def test_a_record_expires_after_30_days(shop: Shop) -> None:
    await shop.apply(environment="typo")
    await shop.sweep_on_day(29)
    assert len(await shop.apply(dryRun=True)) == 1

    shop.api.clock.ahead = timedelta(days=30)
    assert await shop.apply(dryRun=True) == []
    assert await shop.apply(resource="typo") == []
    assert await shop.apply() == []

    await shop.sweep_on_day(30)
    assert execute(shop.api.dsn, "TABLE removed_record") == []


async def test_a_newer_record_is_never_replaced(shop: Shop) -> None:
    await shop.apply(environment="typo")
    await shop.record("v2")

    assert "restoredRecords" not in await shop.rename("environments", "typo", name="prod")

    assert await shop.read_tag() == "v2"
    await shop.client.delete(f"{SHOP}/deployments/web/targets/prod/eu/current")
    assert await shop.apply() == []


async def test_the_newer_of_two_removed_records_is_restored(shop: Shop) -> None:
    await shop.apply(environment="typo")
    await shop.record("v2")
    await shop.client.delete(f"{SHOP}/resources/eu")
    await shop.rename("environments", "typo", name="prod")

    for dry_run in (True, False):
        assert [record["tag"] for record in await shop.apply(dryRun=dry_run)] == ["v2"]


async def test_a_removed_record_follows_a_rename_of_its_other_items(shop: Shop) -> None:
    await shop.client.delete(f"{SHOP}/resources/eu")
    await shop.rename("deployments", "web", name="Front", slug="front")
    await shop.client.put(f"{SHOP}/deployments/web", json={"name": "Another"})

    await shop.client.put(f"{SHOP}/resources/eu", json={})

    assert (await shop.read_tag("front"), await shop.read_tag("web")) == ("v1", None)


async def test_another_workspace_does_not_get_a_removed_record(shop: Shop) -> None:
    await shop.apply(resource="typo")

    response = await shop.client.put("/v1/workspaces/rival/resources/eu", json={})

    assert "restoredRecords" not in response.raise_for_status().json()
    assert len(await shop.apply()) == 1
