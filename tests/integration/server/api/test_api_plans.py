"""The plan endpoints, with a real database and worker."""

import asyncio
import json
from contextlib import AsyncExitStack
from datetime import timedelta
from pathlib import Path
from typing import Any

import httpx
import msgspec
import pytest
from pydantic import SecretStr

from foretell.errors import Unavailable
from foretell.frozen import replace
from foretell.model.inputs.inventory import Deployment
from foretell.model.limits import PlanLimits
from foretell.model.plan import DeploymentId, WorkspaceId
from foretell.model.roles import Role
from foretell.report.document.schema import PlanDocument, PlanPageDocument
from foretell.server.auth.tokens import Grant, create_token
from foretell.server.setup import open_backend, serve_api
from foretell.server.store.inventory import Workspace
from foretell.server.store.postgres import Store
from foretell.system.ids import new_id
from foretell.system.settings import Settings
from tests.support.server.api_harness import (
    NO_WAIT,
    PLAN_PATH,
    ApiHarness,
    make_api_harness,
    make_items,
    run_worker,
)
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


RFC_BODY = """{
    "tag": "pr-456-3f9c1d2",
    "config": {},
    "metadata": {
      "commit": "3f9c1d2e5b6a",
      "pr": "456",
      "branch": "feature"
    },
    "github": {
      "owner": "myorg",
      "repo": "platform",
      "sha": "3f9c1d2e5b6a",
      "prNumber": 456
    }
  }"""


def round_trip(model: Any, body: bytes) -> Any:
    return json.loads(msgspec.json.encode(msgspec.json.decode(body, type=model)))


async def test_the_response_has_the_fields_of_rfc_0004(api: ApiHarness) -> None:
    # `curl -d` claims to send a form.
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    async with api.client() as client:
        response = await client.post(PLAN_PATH, content=RFC_BODY, headers=headers)
    document = response.json()
    assert response.status_code == 200, response.text
    assert document["status"] == "completed"
    assert (
        document["summary"] | {"total": 3, "changed": 2, "unchanged": 1, "errored": 0}
        == (document["summary"])
    )
    (target,) = [item for item in document["targets"] if item["resourceName"] == "Europe"]
    assert target["environmentName"] == "prod"
    assert target["hasChanges"] is True
    assert "+image: pr-456-3f9c1d2" in target["diff"]["raw"]
    assert target["diff"]["resources"][0]["action"] == "modify"
    (same,) = [item for item in document["targets"] if item["resourceName"] == "Same"]
    assert (same["hasChanges"], same["diff"]) == (False, None)


async def test_a_slow_plan_is_202_with_its_location(api: ApiHarness) -> None:
    api.agent.unpaused.clear()
    async with api.client() as client:
        response = await client.post(PLAN_PATH, json={"tag": "v2"}, headers=NO_WAIT)
        assert response.status_code == 202
        assert response.json()["status"] == "computing"
        assert (response.json()["summary"], response.json()["targets"]) == (None, [])
        assert response.headers["Retry-After"] == "2"
        location = response.headers["Location"]
        assert location == f"{PLAN_PATH}/{response.json()['id']}"
        api.agent.unpaused.set()
        await api.wait_until_settled(response.json()["id"])
        completed = await client.get(location)
    assert completed.json()["status"] == "completed"


async def test_a_completed_plan_is_returned_as_stored_with_an_etag(api: ApiHarness) -> None:
    plan = await api.submit()
    async with api.client("viewer") as client:
        first = await client.get(f"{PLAN_PATH}/{plan['id']}")
        again = await client.get(
            f"{PLAN_PATH}/{plan['id']}", headers={"If-None-Match": first.headers["ETag"]}
        )
        other = await client.get(f"{PLAN_PATH}/{plan['id']}", headers={"If-None-Match": '"x"'})
    async with api.store.begin() as tx:
        assert first.content == await tx.get_report_json(plan["id"])
    assert (again.status_code, again.content) == (304, b"")
    assert (other.status_code, other.content) == (200, first.content)


@pytest.mark.parametrize("mode", ["full", "resources", "none"])
async def test_plans_match_their_schema_in_each_mode(api: ApiHarness, mode: str) -> None:
    plan = await api.submit()
    async with api.client("viewer") as client:
        response = await client.get(f"{PLAN_PATH}/{plan['id']}", params={"diff": mode})
    assert round_trip(PlanDocument, response.content) == response.json()
    (target,) = [item for item in response.json()["targets"] if item["resourceName"] == "Europe"]
    match mode:
        case "full":
            assert target["diff"]["raw"]
        case "resources":
            assert target["diff"]["raw"] is None
            assert target["diff"]["resources"][0]["diff"]
        case _:
            assert target["diff"] is None


async def test_the_version_can_be_in_its_own_object(api: ApiHarness) -> None:
    body = {"version": {"tag": "v9", "metadata": {"a": "1"}}, "metadata": {"b": "2"}}
    async with api.client() as client:
        response = await client.post(PLAN_PATH, json=body)
    async with api.store.begin() as tx:
        plan = await tx.get_plan(response.json()["id"])
    assert plan is not None
    assert plan.request.tag == "v9"
    assert plan.request.metadata == {"a": "1", "b": "2"}


@pytest.mark.parametrize(("number", "pr"), [({}, None), ({"github/pull-request": "7"}, 7)])
async def test_metadata_can_name_the_commit(
    idle_api: ApiHarness, number: dict[str, str], pr: int | None
) -> None:
    commit_labels = {"github/owner": "myorg", "github/repo": "platform", "git/sha": "abc123"}
    labels = {**commit_labels, **number}
    async with idle_api.client() as client:
        response = await client.post(
            PLAN_PATH, json={"tag": "v2", "metadata": labels}, headers=NO_WAIT
        )
    async with idle_api.store.begin() as tx:
        plan = await tx.get_plan(response.json()["id"])
    assert plan is not None
    assert plan.request.github is not None
    assert (plan.request.github.sha, plan.request.github.pr_number) == ("abc123", pr)
    assert plan.expires_at - plan.created_at == timedelta(days=14)


async def test_an_idempotency_key_returns_the_same_plan(idle_api: ApiHarness) -> None:
    key = {"Idempotency-Key": "build-7", **NO_WAIT}
    async with idle_api.client() as client:
        first = await client.post(PLAN_PATH, json={"tag": "v2"}, headers=key)
        again = await client.post(PLAN_PATH, json={"tag": "v2"}, headers=key)
        other = await client.post(PLAN_PATH, json={"tag": "v3"}, headers=key)
    assert first.json()["id"] == again.json()["id"]
    assert other.status_code == 422
    assert "build-7" in other.json()["detail"]


async def test_an_expired_plan_is_not_found(api: ApiHarness) -> None:
    plan = await api.submit()
    api.clock.ahead = timedelta(hours=2)
    async with api.client("viewer") as client:
        expired = await client.get(f"{PLAN_PATH}/{plan['id']}")
        page = await client.get(PLAN_PATH + "s")
    assert expired.status_code == 404
    assert page.json() == {"plans": [], "next": None}


async def test_canceling_a_plan_abandons_its_work(api: ApiHarness) -> None:
    api.agent.unpaused.clear()
    plan = await api.submit(**NO_WAIT)
    async with asyncio.timeout(TIMEOUT):
        await api.agent.called.wait()
    async with api.client() as client:
        response = await client.delete(f"{PLAN_PATH}/{plan['id']}")
        again = await client.delete(f"{PLAN_PATH}/{plan['id']}")
    assert response.status_code == again.status_code == 200
    assert (response.json()["status"], response.json()["reason"]) == ("failed", "cancelled")
    api.agent.unpaused.set()
    async with asyncio.timeout(TIMEOUT):
        await api.agent.abandoned.wait()


class DisconnectingStore:
    """A store whose database becomes unavailable after a number of transactions."""

    def __init__(self, store: Store, transactions: int) -> None:
        self._store = store
        self._transactions = transactions
        self.watch = store.watch

    def begin(self) -> Any:
        self._transactions -= 1
        if self._transactions < 0:
            raise Unavailable("no connection")
        return self._store.begin()


@pytest.mark.parametrize(("transactions", "status"), list(enumerate([503, 503, 202, 202, 202])))
async def test_a_saved_plan_never_gets_an_error_response(
    idle_api: ApiHarness, transactions: int, status: int
) -> None:
    state = idle_api.app.state
    state.services = replace(state.services, store=DisconnectingStore(idle_api.store, transactions))
    async with idle_api.client() as client:
        response = await client.post(PLAN_PATH, json={"tag": "v2"}, headers={"Prefer": "wait=1"})
    assert response.status_code == status, response.text
    workspace, deployment = idle_api.workspaces["shop"], make_items("a")[0]
    async with idle_api.store.begin() as tx:
        plans = await tx.list_plans(workspace.id, DeploymentId(deployment.id), "", 10)
    if status == 503:
        assert not plans
    else:
        assert [plan.id for plan in plans] == [response.json()["id"]]
        assert response.headers["Location"] == f"{PLAN_PATH}/{plans[0].id}"


@pytest.mark.parametrize(("transactions", "status"), [(1, 503), (2, 200)])
async def test_a_canceled_plan_never_gets_an_error_response(
    idle_api: ApiHarness, transactions: int, status: int
) -> None:
    plan = await idle_api.submit(**NO_WAIT)
    state = idle_api.app.state
    state.services = replace(state.services, store=DisconnectingStore(idle_api.store, transactions))
    async with idle_api.client() as client:
        response = await client.delete(f"{PLAN_PATH}/{plan['id']}")
    assert response.status_code == status, response.text
    async with idle_api.store.begin() as tx:
        saved = await tx.get_plan(plan["id"])
    assert saved is not None
    assert saved.status == ("computing" if status == 503 else response.json()["status"])


async def test_the_api_responds_while_workers_use_all_their_connections(
    database: str, tmp_path: Path
) -> None:
    settings = Settings(
        database_url=SecretStr(database), data_dir=tmp_path, port=0, worker_concurrency=1
    )
    async with open_backend(settings) as backend, serve_api(backend) as address:
        workspace = Workspace(WorkspaceId(new_id()), "shop", "Shop")
        deployment = Deployment(DeploymentId(new_id()), "web", "Web")
        async with backend.store.begin() as tx:
            await tx.put_workspace(workspace)
            await tx.put_items(workspace.id, [deployment])
        grant = Grant("ci", Role.PLANNER, workspace.id)
        token, _ = await create_token(backend.store, backend.clock, grant)
        headers = {"Authorization": f"Bearer {token}", **NO_WAIT}
        async with AsyncExitStack() as stack:
            for _ in range(settings.worker_concurrency + 2):
                await stack.enter_async_context(backend.store.begin())
            client = await stack.enter_async_context(
                httpx.AsyncClient(base_url=address, headers=headers, timeout=TIMEOUT)
            )
            responses = await asyncio.gather(
                *(client.post(PLAN_PATH, json={"tag": f"v{number}"}) for number in range(10))
            )
    assert [response.status_code for response in responses] == [202] * 10


async def test_a_plan_without_targets_is_completed(api: ApiHarness) -> None:
    body = {"tag": "v2", "environmentSelector": 'environment.name == "nowhere"'}
    async with api.client() as client:
        response = await client.post(PLAN_PATH, json=body)
    assert response.status_code == 200
    assert response.json()["summary"]["total"] == 0


async def test_selectors_of_a_request_limit_the_targets(api: ApiHarness) -> None:
    body = {"tag": "v2", "environmentSelector": 'environment.name == "stage"'}
    async with api.client() as client:
        response = await client.post(PLAN_PATH, json=body)
    assert [item["resourceIdentifier"] for item in response.json()["targets"]] == ["lab"]


async def test_pages_list_every_plan_once(idle_api: ApiHarness) -> None:
    plan_ids = [(await idle_api.submit(f"v{n}", **NO_WAIT))["id"] for n in range(5)]
    listed, cursor = [], ""
    async with idle_api.client("viewer") as client:
        while True:
            page = await client.get(PLAN_PATH + "s", params={"limit": 2, "cursor": cursor})
            assert round_trip(PlanPageDocument, page.content) == page.json()
            listed += [plan["id"] for plan in page.json()["plans"]]
            cursor = page.json()["next"]
            if cursor is None:
                break
        unknown_cursor = await client.get(
            PLAN_PATH + "s", params={"cursor": "00000000-0000-4000-8000-000000000000"}
        )
    assert listed == plan_ids[::-1]
    assert unknown_cursor.status_code == 422
    assert unknown_cursor.json()["errors"][0]["field"] == "cursor"


async def test_a_reached_limit_has_retry_after(store: Store, database: str) -> None:
    api = await make_api_harness(store, database, PlanLimits(workspace_per_minute=1))
    await api.submit(**NO_WAIT)
    async with api.client() as client:
        response = await client.post(PLAN_PATH, json={"tag": "v3"}, headers=NO_WAIT)
    assert response.status_code == 429
    assert int(response.headers["Retry-After"]) > 0


async def test_waiting_ends_with_the_plan(idle_api: ApiHarness) -> None:
    idle_api.agent.unpaused.clear()
    async with idle_api.client() as client, run_worker(idle_api):
        request = asyncio.create_task(
            client.post(PLAN_PATH, json={"tag": "v2"}, headers={"Prefer": "wait=30"})
        )
        async with asyncio.timeout(TIMEOUT):
            await idle_api.agent.called.wait()
            idle_api.agent.unpaused.set()
            response = await request
    assert response.status_code == 200
    assert response.json()["status"] == "completed"


@pytest.mark.parametrize(
    ("config", "field"),
    [
        ({"serverUrl": "http://127.0.0.1:9999"}, "jobAgentConfig.serverUrl"),
        ({"token": None}, "jobAgentConfig.token"),
        ({"Values": {"replicas": 3}}, "jobAgentConfig.Values"),
        ({"values.replicas": 3}, "jobAgentConfig.values.replicas"),
        ({"values": {"a": {"env": "HOME"}}}, "jobAgentConfig.values.a"),
        ({"values": 3}, "jobAgentConfig.values"),
    ],
)
async def test_a_request_sets_only_what_the_agent_allows(
    api: ApiHarness, config: dict[str, Any], field: str
) -> None:
    async with api.client() as client:
        response = await client.post(PLAN_PATH, json={"tag": "v2", "jobAgentConfig": config})
    assert response.status_code == 422, response.text
    assert [item["field"] for item in response.json()["errors"]] == [field]
    assert api.agent.contexts == []


async def test_a_request_may_set_the_keys_that_the_agent_allows(api: ApiHarness) -> None:
    body = {"tag": "v2", "jobAgentConfig": {"values": {"replicas": 3}}}
    async with api.client() as client:
        response = await client.post(PLAN_PATH, json=body)
    assert response.status_code == 200, response.text
    assert api.agent.contexts[0].side.request_config["values"] == {"replicas": 3}


async def test_the_inventory_decides_which_keys_a_request_may_set(api: ApiHarness) -> None:
    agent = "/v1/workspaces/shop/job-agents/held"
    requests = [{"tag": "v2", "jobAgentConfig": {key: {}}} for key in ("values", "labels")]
    async with api.client() as client, api.client("admin") as admin:
        body = (await admin.get(agent)).json()
        for request_keys, expected in (([], [422, 422]), (["labels"], [422, 200])):
            saved = await admin.put(agent, json={**body, "requestKeys": request_keys})
            assert saved.status_code == 200, saved.text
            assert (await admin.get(agent)).json()["requestKeys"] == request_keys
            responses = [await client.post(PLAN_PATH, json=request) for request in requests]
            assert [response.status_code for response in responses] == expected
    assert "add 'values' to the agent's requestKeys" in responses[0].text
