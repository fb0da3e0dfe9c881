"""Tests of the inventory."""

from datetime import timedelta

import pytest

from foretell.errors import Conflict, NotFound
from foretell.frozen import replace
from foretell.model.inputs.context import Version
from foretell.model.inputs.inventory import (
    CompareSettings,
    Deployment,
    Environment,
    IgnoreEntry,
    Inventory,
    InventoryKind,
    PlanSettings,
    Resource,
    Variable,
    VariableValue,
)
from foretell.model.plan import DeploymentId, EnvironmentId, ResourceId, WorkspaceId
from foretell.server.store.inventory import Workspace
from foretell.system.ids import new_id
from tests.support.engine.records import make_record
from tests.support.store_contract.harness import (
    MINUTE,
    NOW,
    POLICY,
    UNUSUAL_JSON,
    UNUSUAL_TEXT,
    StoreHarness,
    StoreTests,
)

DEPLOYMENT = Deployment(
    id=DeploymentId(new_id()),
    slug="Shop",
    name=UNUSUAL_TEXT,
    resource_selector=UNUSUAL_TEXT,
    job_agent_selector="true",
    job_agent_config=UNUSUAL_JSON,
    variables=(
        Variable("plain", default=None, has_default=True),
        Variable(
            UNUSUAL_TEXT, (VariableValue(UNUSUAL_JSON, UNUSUAL_TEXT, -3), VariableValue([1, None]))
        ),
    ),
    metadata=UNUSUAL_JSON,
    plan=PlanSettings(
        enabled=False,
        timeout=timedelta(days=2, microseconds=7),
        compare=CompareSettings(
            (IgnoreEntry(("/a",), (UNUSUAL_TEXT,), (".a",), name=UNUSUAL_TEXT),), (UNUSUAL_TEXT,)
        ),
    ),
)
RESOURCE = Resource(
    ResourceId(new_id()),
    f"Z{UNUSUAL_TEXT}",
    UNUSUAL_TEXT,
    "Cluster",
    "v1",
    UNUSUAL_JSON,
    {"a": "b"},
    {"x": None},
)


class InventoryTests(StoreTests):
    async def test_an_inventory_is_returned_sorted(self, harness: StoreHarness) -> None:
        policy = replace(POLICY, id=new_id())
        async with harness.store.begin() as tx:
            await tx.put_items(harness.workspace.id, [RESOURCE, policy, DEPLOYMENT])
            inventory = await tx.get_inventory(harness.workspace.id)
        assert inventory == Inventory(
            deployments=(DEPLOYMENT, harness.deployment),
            environments=(harness.environments[1], harness.environments[0]),
            resources=(RESOURCE, harness.resources[1], harness.resources[0]),
            agents=(harness.agent,),
            policies=(policy,),
        )

    async def test_an_item_with_the_same_id_is_replaced(self, harness: StoreHarness) -> None:
        moved = replace(harness.deployment, slug="moved", metadata={"a": 1})
        async with harness.store.begin() as tx:
            await tx.put_items(harness.workspace.id, [moved])
            assert (await tx.get_inventory(harness.workspace.id)).deployments == (moved,)

    async def test_names_are_unique_in_a_workspace(self, harness: StoreHarness) -> None:
        duplicate = Environment(EnvironmentId(new_id()), harness.environments[0].name)
        with pytest.raises(Conflict):
            async with harness.store.begin() as tx:
                await tx.put_items(harness.workspace.id, [duplicate])

    async def test_two_items_can_swap_their_names(self, harness: StoreHarness) -> None:
        first, second = harness.environments
        swapped = [replace(first, name=second.name), replace(second, name=first.name)]
        async with harness.store.begin() as tx:
            await tx.put_items(harness.workspace.id, swapped)
            environments = (await tx.get_inventory(harness.workspace.id)).environments
        assert environments == (swapped[0], swapped[1])

    async def test_workspaces_are_isolated(self, harness: StoreHarness) -> None:
        other = await StoreHarness(harness.store).save_inventory()
        async with harness.store.begin() as tx:
            await tx.delete_items(
                other.workspace.id, InventoryKind.DEPLOYMENT, [harness.deployment.id]
            )
            assert await tx.find_deployment(other.workspace.id, harness.deployment.id) is None
            assert await tx.find_deployment(other.workspace.id, harness.deployment.slug) is None
            assert (await tx.get_inventory(other.workspace.id)).deployments == (other.deployment,)
        with pytest.raises(Conflict):
            async with harness.store.begin() as tx:
                await tx.put_items(other.workspace.id, [replace(harness.deployment, slug="mine")])
        async with harness.store.begin() as tx:
            assert await tx.find_deployment(harness.workspace.id, "mine") is None
            assert (await tx.get_inventory(harness.workspace.id)).deployments == (
                harness.deployment,
            )

    async def test_a_deployment_is_found_by_id_and_by_slug(self, harness: StoreHarness) -> None:
        workspace, deployment = harness.workspace.id, harness.deployment
        async with harness.store.begin() as tx:
            assert await tx.find_deployment(workspace, deployment.id) == deployment
            assert await tx.find_deployment(workspace, deployment.id.upper()) == deployment
            assert await tx.find_deployment(workspace, deployment.slug) == deployment
            assert await tx.find_deployment(workspace, "other") is None

    async def test_deleting_an_item_is_idempotent(self, harness: StoreHarness) -> None:
        async with harness.store.begin() as tx:
            for kind, ids in (
                (InventoryKind.RESOURCE, [item.id for item in harness.resources]),
                (InventoryKind.RESOURCE, [item.id for item in harness.resources]),
                (InventoryKind.ENVIRONMENT, [harness.environments[0].id]),
                (InventoryKind.AGENT, [harness.agent.id]),
                (InventoryKind.POLICY, []),
                (InventoryKind.DEPLOYMENT, [harness.deployment.id]),
            ):
                await tx.delete_items(harness.workspace.id, kind, ids)
            inventory = await tx.get_inventory(harness.workspace.id)
        assert inventory == Inventory(environments=(harness.environments[1],))

    async def test_workspaces_are_found_and_listed_by_slug(self, harness: StoreHarness) -> None:
        first = Workspace(WorkspaceId(new_id()), "A", UNUSUAL_TEXT)
        async with harness.store.begin() as tx:
            await tx.put_workspace(first)
            assert await tx.list_workspaces() == [first, harness.workspace]
            assert await tx.find_workspace("A") == first
            assert await tx.find_workspace(first.id) == first
            assert await tx.find_workspace("a") is None
            await tx.put_workspace(replace(first, slug="B"))
            assert await tx.find_workspace("A") is None
        with pytest.raises(Conflict):
            async with harness.store.begin() as tx:
                await tx.put_workspace(Workspace(WorkspaceId(new_id()), "B", ""))

    async def test_an_item_in_an_unknown_workspace_is_rejected(self, harness: StoreHarness) -> None:
        with pytest.raises(NotFound):
            async with harness.store.begin() as tx:
                await tx.put_items(WorkspaceId(new_id()), [DEPLOYMENT])

    async def test_agents_of_all_workspaces_and_policies_of_one_are_listed(
        self, harness: StoreHarness
    ) -> None:
        other = await StoreHarness(harness.store).save_inventory()
        late, early = (replace(POLICY, id=new_id(), name=name) for name in "ba")
        async with harness.store.begin() as tx:
            await tx.put_items(harness.workspace.id, [late, early])
            assert {agent.id for agent in await tx.list_agent_specs()} == {
                harness.agent.id,
                other.agent.id,
            }
            assert list(await tx.list_policies(harness.workspace.id)) == [early, late]
            assert list(await tx.list_policies(other.workspace.id)) == []

    async def test_an_older_record_never_replaces_a_newer_one(self, harness: StoreHarness) -> None:
        plan = await harness.insert_plan()
        target_ids = (harness.environments[0].id, harness.resources[0].id)
        new, old = make_record(Version("v2")), make_record(Version("v1", UNUSUAL_TEXT), {})
        async with harness.store.begin() as tx:
            await tx.save_records(harness.deployment.id, {target_ids: old}, NOW - MINUTE)
            await tx.save_records(harness.deployment.id, {target_ids: new}, NOW)
            await tx.save_records(harness.deployment.id, {target_ids: old}, NOW - MINUTE)
            inputs = await tx.get_plan_inputs(plan)
        assert inputs.deployed == {target_ids: new}
