"""The inventory over HTTP has the same checks as files."""

import asyncio
from typing import Any

import msgspec
import pytest
from structlog.testing import capture_logs

from foretell.model.inputs.inventory import InventoryKind
from foretell.model.roles import Role
from foretell.server.api.documents import InventoryChangesDocument, ItemDocument
from foretell.server.api.item_documents import make_item_document
from foretell.server.api.items import MODELS
from foretell.server.auth.tokens import Grant, create_token
from tests.support.server.api_harness import NO_WAIT, PLAN_PATH, ApiHarness, make_items

pytestmark = pytest.mark.slow

SHOP = "/v1/workspaces/shop"
WEB_ID = "a0000000-0000-4000-8000-000000000001"
YAML = {"Content-Type": "application/yaml"}
INVENTORY = """\
workspace: shop
jobAgents:
  - {name: held, type: held}
environments:
  - {name: prod}
resources:
  - {identifier: eu-1, name: Europe, config: {"on": y, short: 1e3}}
deployments:
  - name: Web
    slug: web
    variables: [{key: replicas, default: 2}]
    plan: {timeout: 1m30s}
"""
BODIES: dict[InventoryKind, dict[str, Any]] = {
    InventoryKind.DEPLOYMENT: {
        "name": "API",
        "resourceSelector": 'resource.kind == "k"',
        "variables": [{"key": "a", "values": [{"value": None, "priority": 2}], "default": None}],
        "plan": {
            "enabled": True,
            "timeout": "1h30m",
            "ignore": [{"pointers": ["/spec/replicas"], "kind": "Deployment"}, {"jq": [".a"]}],
            "maskNames": ["*token*"],
        },
    },
    InventoryKind.ENVIRONMENT: {"resourceSelector": "true", "metadata": {"tier": 1}},
    InventoryKind.RESOURCE: {"kind": "Cluster", "config": {"odd": "\x7f\u2028\x85\U0001f600"}},
    InventoryKind.AGENT: {"type": "held", "config": {"token": {"env": "TOKEN"}}},
    InventoryKind.POLICY: {
        "overrides": {"role": "admin", "count": 2},
        "onIncomplete": "warn",
        "undeployedPaths": ["examples"],
        "rules": [{"planValidationOpa": {"name": "r", "rego": "package x"}}],
    },
}


@pytest.mark.parametrize("kind", InventoryKind)
async def test_items_can_be_added_read_replaced_and_deleted(
    idle_api: ApiHarness, kind: InventoryKind
) -> None:
    ref = "eu/2 ü" if kind is not InventoryKind.DEPLOYMENT else "api"
    body = BODIES[kind]
    async with idle_api.client("admin") as client:
        path = f"{SHOP}/{kind}/{ref}"
        created = await client.put(path, json=body)
        read = await client.get(path)
        by_id = await client.get(f"{SHOP}/{kind}/{created.json()['id']}")
        again = await client.put(path, json=read.json())
        removed = await client.delete(path)
        responses = [await client.get(path), await client.delete(path)]
    assert created.status_code == 201, created.text
    assert created.json() == read.json() == by_id.json() == again.json()
    assert msgspec.convert(read.json(), ItemDocument)
    for key, value in body.items():
        if key not in ("rules", "variables"):
            assert read.json()[key] == value
    assert (again.status_code, removed.status_code) == (200, 204)
    assert [response.status_code for response in responses] == [404, 404]


@pytest.mark.parametrize("item", make_items("a"), ids=lambda item: type(item).__name__)
def test_items_are_returned_in_the_format_of_files(item: Any) -> None:
    kind = next(
        kind for kind, model in MODELS.items() if model.__name__[:4] == _get_model_name(item)[:4]
    )
    document = make_item_document(item)
    assert document.pop("id") == item.id
    assert MODELS[kind].model_validate(document)


def _get_model_name(item: Any) -> str:
    return type(item).__name__.replace("AgentSpec", "AgentModel")


async def test_renaming_an_item_by_its_uuid_keeps_its_plans(idle_api: ApiHarness) -> None:
    submitted = await idle_api.submit(Prefer="wait=0")
    async with idle_api.client("admin") as client:
        renamed = await client.put(f"{SHOP}/deployments/{WEB_ID}", json={"name": "W", "slug": "w"})
        by_name = await client.put(f"{SHOP}/deployments/w", json={"name": "W", "slug": "other"})
        plan = await client.get(f"{SHOP}/deployments/w/plan/{submitted['id']}")
    assert renamed.status_code == 200
    assert (renamed.json()["id"], renamed.json()["slug"]) == (WEB_ID, "w")
    assert (by_name.status_code, by_name.json()["errors"][0]["field"]) == (422, "slug")
    assert plan.status_code == 200


@pytest.mark.parametrize(
    ("path", "body", "field"),
    [
        ("environments/qa", {"resourceSelector": "resource.name =="}, "resourceSelector"),
        ("environments/qa", {"resourceSelector": "1"}, "resourceSelector"),
        ("environments/qa", {"color": "red"}, "color"),
        ("resources/x", {"config": "text"}, "config"),
        ("job-agents/x", {}, "type"),
        ("deployments/x", {"name": "X", "variables": [{"key": 1}]}, "variables[0].key"),
        ("deployments/x", {"name": "X", "plan": {"timeout": "soon"}}, "plan.timeout"),
        ("deployments/Not A Slug", {"name": "X"}, "slug"),
    ],
)
async def test_invalid_fields_of_an_item_are_named(
    idle_api: ApiHarness, path: str, body: dict[str, Any], field: str
) -> None:
    async with idle_api.client("admin") as client:
        response = await client.put(f"{SHOP}/{path}", json=body)
        stored = await client.get(f"{SHOP}/{path}")
    assert response.status_code == 422, response.text
    assert [entry["field"] for entry in response.json()["errors"]] == [field]
    assert stored.status_code == 404


async def test_invalid_rules_are_rejected_when_they_are_saved(idle_api: ApiHarness) -> None:
    rule = {"planValidationOpa": {"name": "r", "rego": "BROKEN"}}
    text = f"policies:\n  - name: guard\n    rules: [{rule}]\n"
    async with idle_api.client("admin") as client:
        as_item = await client.put(f"{SHOP}/policies/guard", json={"rules": [rule]})
        as_inventory = await client.put(f"{SHOP}/inventory", content=text, headers=YAML)
        stored = await client.get(f"{SHOP}/deployments/web")
    assert (as_item.status_code, as_inventory.status_code) == (422, 422)
    assert "guard" in as_item.json()["detail"]
    assert stored.status_code == 200


async def test_a_dry_run_changes_nothing(idle_api: ApiHarness) -> None:
    async with idle_api.client("admin") as client:
        dry_run = await client.put(
            f"{SHOP}/inventory", params={"dryRun": "true"}, content=INVENTORY, headers=YAML
        )
        before = await client.get(f"{SHOP}/resources/lab")
        replaced = await client.put(f"{SHOP}/inventory", content=INVENTORY, headers=YAML)
        after = await client.get(f"{SHOP}/resources/lab")
        repeated = await client.put(f"{SHOP}/inventory", content=INVENTORY, headers=YAML)
    assert dry_run.status_code == 200, dry_run.text
    assert msgspec.convert(dry_run.json(), InventoryChangesDocument)
    assert (dry_run.json()["dryRun"], replaced.json()["dryRun"]) == (True, False)
    assert dry_run.json()["changes"] == replaced.json()["changes"]
    changed = {
        (entry["kind"], entry["ref"]): entry["action"] for entry in dry_run.json()["changes"]
    }
    assert changed[("resources", "lab")] == "delete"
    assert changed[("deployments", "web")] == "modify"
    assert (before.status_code, after.status_code) == (200, 404)
    assert repeated.json()["changes"] == []


async def test_each_change_is_logged_with_its_author_and_no_values(idle_api: ApiHarness) -> None:
    resource = {"config": {"password": "canary-7f3a"}}
    with capture_logs() as lines:
        async with idle_api.client("admin") as client:
            await client.put(f"{SHOP}/inventory?dryRun=true", content=INVENTORY, headers=YAML)
            await client.put(f"{SHOP}/resources/us-1", json=resource)
            await client.put(f"{SHOP}/resources/us-1", json=resource)
            await client.put(f"{SHOP}/inventory", content=INVENTORY, headers=YAML)
        async with idle_api.client("root") as client:
            await client.delete(f"{SHOP}/environments/prod")

    added, replaced, deleted = (line for line in lines if line["event"] == "inventory.changed")
    assert (added["by"], added["added"]) == ("admin", ["resources/us-1"])
    assert "deployments/web" in replaced["changed"]
    assert "resources/us-1" in replaced["removed"]
    assert (deleted["by"], deleted["removed"]) == ("root", ["environments/prod"])
    assert "canary-7f3a" not in repr(lines)


async def test_unchanged_items_keep_their_ids(idle_api: ApiHarness) -> None:
    async with idle_api.client("admin") as client:
        await client.put(f"{SHOP}/inventory", content=INVENTORY, headers=YAML)
        web = await client.get(f"{SHOP}/deployments/web")
        cluster = await client.get(f"{SHOP}/resources/eu-1")
    assert web.json()["id"] == WEB_ID
    assert cluster.json()["config"] == {"on": True, "short": 1000}


async def test_an_inventory_for_another_workspace_is_rejected(idle_api: ApiHarness) -> None:
    async with idle_api.client("admin") as client:
        response = await client.put(f"{SHOP}/inventory", content="workspace: rival\n", headers=YAML)
        stored = await client.get(f"{SHOP}/deployments/web")
    (error,) = response.json()["errors"]
    assert response.status_code == 422
    assert (error["where"], error["field"]) == ("body:1", "workspace")
    assert stored.status_code == 200


@pytest.mark.parametrize(
    ("text", "where"),
    [
        ("environments:\n  - name: a\n    color: red\n", "body:3"),
        ("environments:\n  - name: a\n  - name: a\n", "body:3"),
        (
            "policies:\n  - name: a\n    rules: [{planValidationOpa: {name: r, file: r.rego}}]\n",
            "body:3",
        ),
    ],
)
async def test_problems_of_an_inventory_have_lines(
    idle_api: ApiHarness, text: str, where: str
) -> None:
    async with idle_api.client("admin") as client:
        response = await client.put(f"{SHOP}/inventory", content=text, headers=YAML)
    assert response.status_code == 422, response.text
    assert [entry["where"] for entry in response.json()["errors"]] == [where]


@pytest.mark.parametrize("text", ["{", "a: [", "\x00", "a: &a [*a]", "- 1", "\x7f: 1"])
async def test_invalid_inventories_are_rejected(idle_api: ApiHarness, text: str) -> None:
    async with idle_api.client("admin") as client:
        response = await client.put(f"{SHOP}/inventory", content=text.encode(), headers=YAML)
    assert response.status_code == 422, response.text
    assert "yaml" not in response.json()["detail"].split(":")[0]


@pytest.mark.parametrize(
    "text",
    [
        "",
        " \r\n",
        "\ufeff",
        "\n# nothing\n",
        "---\n",
        "null",
        "{}",
        "workspace: shop",
        "deployments: []",
    ],
)
async def test_an_empty_inventory_deletes_nothing(idle_api: ApiHarness, text: str) -> None:
    async with idle_api.client("admin") as client:
        response = await client.put(f"{SHOP}/inventory", content=text.encode())
        assert response.status_code == 422, response.text
        assert response.json()["detail"].startswith("The inventory is empty.")
        # A list isn't an inventory at all.
        assert (await client.put(f"{SHOP}/inventory", content=b"[]")).status_code == 422
        assert (await client.get(f"{SHOP}/deployments/web")).status_code == 200


async def test_delete_removes_the_whole_inventory_and_its_plans(idle_api: ApiHarness) -> None:
    plan = await idle_api.submit(**NO_WAIT)
    async with idle_api.client("admin") as client:
        assert (await client.delete(f"{SHOP}/inventory")).status_code == 204
        assert (await client.get(f"{PLAN_PATH}/{plan['id']}")).status_code == 404
    async with idle_api.store.begin() as tx:
        assert (await tx.get_inventory(idle_api.workspaces["shop"].id)).is_empty
        assert not (await tx.get_inventory(idle_api.workspaces["rival"].id)).is_empty


async def test_an_inventory_without_deployments_does_not_delete_them(idle_api: ApiHarness) -> None:
    truncated = INVENTORY.partition("deployments:")[0]
    async with idle_api.client("admin") as client:
        response = await client.put(f"{SHOP}/inventory", content=truncated.encode(), headers=YAML)
        assert response.status_code == 422, response.text
        assert response.json()["detail"].startswith("The inventory has no deployments")
        assert (await client.get(f"{SHOP}/deployments/web")).status_code == 200


async def test_a_misspelled_agent_type_is_refused(idle_api: ApiHarness) -> None:
    text = INVENTORY.replace("type: held", "type: hled")
    async with idle_api.client("admin") as client:
        response = await client.put(f"{SHOP}/inventory", content=text.encode(), headers=YAML)
        item = await client.put(f"{SHOP}/job-agents/new", json={"type": "hled"})
    for refused in (response, item):
        assert refused.status_code == 422, refused.text
        assert "'hled' is installed; did you mean 'held'?" in refused.json()["errors"][0]["message"]


async def test_plans_compare_with_the_recorded_version(api: ApiHarness) -> None:
    path = f"{SHOP}/deployments/web/targets"
    body = {"tag": "v1", "variables": {"a": 1}, "contentHash": "sha:0"}
    async with api.client("recorder") as client:
        by_name = await client.put(f"{path}/prod/eu-1/current", json=body)
        ids = "a0000000-0000-4000-8000-00000000000"
        by_id = await client.put(f"{path}/{ids}2/{ids}4/current", json=body)
        unknown = [
            (await client.put(f"{path}/{target}/current", json=body)).status_code
            for target in ("nowhere/eu-1", "prod/nothing")
        ]
        invalid = await client.put(f"{path}/prod/eu-1/current", json={"variables": []})
        secret = {**body, "variables": {"password": {"env": "DB_PASSWORD"}}}
        refused = await client.put(f"{path}/prod/eu-1/current", json=secret)
        await client.post(PLAN_PATH, json={"tag": "v2"})
    assert (by_name.status_code, by_id.status_code, unknown) == (204, 204, [404, 404])
    assert {entry["field"] for entry in invalid.json()["errors"]} == {"tag", "variables"}
    assert refused.status_code == 422
    assert [entry["field"] for entry in refused.json()["errors"]] == ["variables.password"]
    (current,) = [
        context.current
        for context in api.agent.contexts
        if context.side.resource["identifier"] == "eu-1"
    ]
    assert current is not None
    assert (current.version.tag, current.variables) == ("v1", {"a": 1})


async def test_a_planner_cannot_record_a_version(idle_api: ApiHarness) -> None:
    async with idle_api.client("planner") as client:
        path = f"{SHOP}/deployments/web/targets/prod/eu-1/current"
        response = await client.put(path, json={"tag": "v1"})

    assert response.status_code == 403
    assert "the role recorder is required" in response.json()["detail"]


async def test_the_targets_of_a_deployment_share_a_limit_for_records(
    api: ApiHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "foretell.server.api.routes.deployments.MAX_DEPLOYED_VERSIONS_BYTES", 100_000
    )
    path = PLAN_PATH.replace("/plan", "/targets/prod/eu-1/current")
    async with api.client("recorder") as client:
        for size, status in ((16_000, 204), (60_000, 413)):
            response = await client.put(path, json={"tag": "v1", "config": {"a": "x" * size}})
            assert response.status_code == status


async def test_a_deployment_keeps_its_repository(idle_api: ApiHarness) -> None:
    repository = {
        "url": {"env": "URL"},
        "inventory": "deploy",
        "allowedSources": ["https://a.test"],
    }
    async with idle_api.client("admin") as client:
        await client.put(
            f"{SHOP}/deployments/fleet", json={"name": "fleet", "repository": repository}
        )
        assert (await client.get(f"{SHOP}/deployments/fleet")).json()["repository"] == repository


@pytest.mark.parametrize("whole_inventory", [False, True])
@pytest.mark.parametrize("kind", InventoryKind)
async def test_a_new_item_does_not_replace_one_that_had_its_name(
    idle_api: ApiHarness, kind: InventoryKind, whole_inventory: bool
) -> None:
    ref_key = {"deployments": "slug", "resources": "identifier"}.get(kind, "name")
    old, new = ({**BODIES[kind], ref_key: ref} for ref in ("legacy", "team"))
    async with idle_api.client("admin") as client:
        await client.delete(f"{SHOP}/inventory")
        first_id = (await client.put(f"{SHOP}/{kind}/team", json=new)).json()["id"]
        await client.put(f"{SHOP}/{kind}/{first_id}", json=old)
        if whole_inventory:
            key = "jobAgents" if kind is InventoryKind.AGENT else kind
            saved = await client.put(f"{SHOP}/inventory", json={key: [old, new]})
        else:
            saved = await client.put(f"{SHOP}/{kind}/team", json=new)
        legacy, team = [await client.get(f"{SHOP}/{kind}/{ref}") for ref in ("legacy", "team")]
    assert saved.is_success, saved.text
    assert legacy.json()["id"] == first_id != team.json()["id"]


async def test_a_new_workspace_does_not_replace_one_that_had_its_slug(idle_api: ApiHarness) -> None:
    team, legacy = "/v1/workspaces/team", "/v1/workspaces/legacy"
    inventory = INVENTORY.replace("shop", "team")
    async with idle_api.client("root") as client:
        old_id = (await client.put(team, json={})).json()["id"]
        await client.put(f"{team}/inventory", content=inventory, headers=YAML)
        plan = await client.post(
            f"{team}/deployments/web/plan", json={"version": {"tag": "1"}}, headers=NO_WAIT
        )
        await client.put(team, json={"slug": "legacy"})

        created = await client.put(team, json={})
        applied = await client.put(f"{team}/inventory", content=inventory, headers=YAML)
        plan_path = f"deployments/web/plan/{plan.json()['id']}"
        plans = [await client.get(f"{workspace}/{plan_path}") for workspace in (legacy, team)]

    grant = Grant("old", Role.VIEWER, old_id)
    idle_api.tokens["old"], _ = await create_token(idle_api.store, idle_api.clock, grant)
    async with idle_api.client("old") as client:
        reads = [await client.get(f"{workspace}/deployments/web") for workspace in (legacy, team)]

    assert (created.status_code, applied.status_code) == (201, 200)
    assert [response.status_code for response in plans] == [200, 404]
    assert [response.status_code for response in reads] == [200, 404]


async def test_a_workspace_that_is_created_twice_at_once_exists_once(idle_api: ApiHarness) -> None:
    async with idle_api.client("root") as client:
        requests = (client.put("/v1/workspaces/team", json={}) for _ in range(4))
        responses = await asyncio.gather(*requests)
    assert sorted(response.status_code for response in responses) == [200, 200, 200, 201]
    assert len({response.json()["id"] for response in responses}) == 1
