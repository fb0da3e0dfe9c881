"""The plan endpoints, with a real database and worker."""

import asyncio
import json
from contextlib import AsyncExitStack
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import httpx
import msgspec
import pytest
from pydantic import SecretStr

from foretell.auth.tokens import Grant, create_token
from foretell.domain.errors import Unavailable
from foretell.domain.inventory import Deployment
from foretell.domain.plan import DeploymentId, WorkspaceId
from foretell.formats.document import PlanDocument, PlanPageDocument
from foretell.ports import PlanLimits, Role, Workspace
from foretell.settings import Settings
from foretell.store.postgres import PostgresStore
from foretell.wiring.server import open_backend, serve_api
from tests.integration.api.harness import (
    NOW,
    PLAN,
    TIMEOUT,
    ApiHarness,
    items,
    make_api_harness,
    working,
)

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


async def test_the_example_of_rfc_0004_works(site: ApiHarness) -> None:
    # `curl -d` claims to send a form.
    claimed = {"Content-Type": "application/x-www-form-urlencoded"}
    async with site.client() as client:
        answer = await client.post(PLAN, content=RFC_BODY, headers=claimed)
    document = answer.json()
    assert answer.status_code == 200, answer.text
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
    assert (same["hasChanges"], same["diff"]) == (False, None) or same["hasChanges"] is False


async def test_a_slow_plan_is_202_with_its_location(site: ApiHarness) -> None:
    site.agent.open.clear()
    async with site.client() as client:
        answer = await client.post(PLAN, json={"tag": "v2"}, headers=NOW)
        assert answer.status_code == 202
        assert answer.json()["status"] == "computing"
        assert (answer.json()["summary"], answer.json()["targets"]) == (None, [])
        assert answer.headers["Retry-After"] == "2"
        place = answer.headers["Location"]
        assert place == f"{PLAN}/{answer.json()['id']}"
        site.agent.open.set()
        await site.settled(answer.json()["id"])
        completed = await client.get(place)
    assert completed.json()["status"] == "completed"


async def test_a_completed_plan_is_returned_as_stored_with_an_etag(site: ApiHarness) -> None:
    plan = await site.submit()
    async with site.client("viewer") as client:
        first = await client.get(f"{PLAN}/{plan['id']}")
        again = await client.get(
            f"{PLAN}/{plan['id']}", headers={"If-None-Match": first.headers["ETag"]}
        )
        other = await client.get(f"{PLAN}/{plan['id']}", headers={"If-None-Match": '"x"'})
    async with site.store.begin() as tx:
        assert first.content == await tx.get_document(plan["id"])
    assert (again.status_code, again.content) == (304, b"")
    assert (other.status_code, other.content) == (200, first.content)


@pytest.mark.parametrize("mode", ["full", "resources", "none"])
async def test_plans_match_their_schema_in_each_mode(site: ApiHarness, mode: str) -> None:
    plan = await site.submit()
    async with site.client("viewer") as client:
        answer = await client.get(f"{PLAN}/{plan['id']}", params={"diff": mode})
    assert round_trip(PlanDocument, answer.content) == answer.json()
    (target,) = [item for item in answer.json()["targets"] if item["resourceName"] == "Europe"]
    match mode:
        case "full":
            assert target["diff"]["raw"]
        case "resources":
            assert target["diff"]["raw"] is None
            assert target["diff"]["resources"][0]["diff"]
        case _:
            assert target["diff"] is None


async def test_the_version_can_be_in_its_own_object(site: ApiHarness) -> None:
    body = {"version": {"tag": "v9", "metadata": {"a": "1"}}, "metadata": {"b": "2"}}
    async with site.client() as client:
        answer = await client.post(PLAN, json=body)
    async with site.store.begin() as tx:
        plan = await tx.get_plan(answer.json()["id"])
    assert plan is not None
    assert plan.request.tag == "v9"
    assert plan.request.metadata == {"a": "1", "b": "2"}


@pytest.mark.parametrize(("number", "pr"), [({}, None), ({"github/pull-request": "7"}, 7)])
async def test_metadata_can_name_the_commit(
    quiet_site: ApiHarness, number: dict[str, str], pr: int | None
) -> None:
    named = {"github/owner": "myorg", "github/repo": "platform", "git/sha": "abc123"}
    labels = {**named, **number}
    async with quiet_site.client() as client:
        answer = await client.post(PLAN, json={"tag": "v2", "metadata": labels}, headers=NOW)
    async with quiet_site.store.begin() as tx:
        plan = await tx.get_plan(answer.json()["id"])
    assert plan is not None
    assert plan.request.github is not None
    assert (plan.request.github.sha, plan.request.github.pr_number) == ("abc123", pr)
    assert plan.expires_at - plan.created_at == timedelta(days=14)


async def test_an_idempotency_key_returns_the_same_plan(
    quiet_site: ApiHarness,
) -> None:
    key = {"Idempotency-Key": "build-7", **NOW}
    async with quiet_site.client() as client:
        first = await client.post(PLAN, json={"tag": "v2"}, headers=key)
        again = await client.post(PLAN, json={"tag": "v2"}, headers=key)
        other = await client.post(PLAN, json={"tag": "v3"}, headers=key)
    assert first.json()["id"] == again.json()["id"]
    assert other.status_code == 422
    assert "build-7" in other.json()["detail"]


async def test_an_expired_plan_is_not_found(site: ApiHarness) -> None:
    plan = await site.submit()
    site.clock.ahead = timedelta(hours=2)
    async with site.client("viewer") as client:
        expired = await client.get(f"{PLAN}/{plan['id']}")
        page = await client.get(PLAN + "s")
    assert expired.status_code == 404
    assert page.json() == {"plans": [], "next": None}


async def test_canceling_a_plan_abandons_its_work(site: ApiHarness) -> None:
    site.agent.open.clear()
    plan = await site.submit(**NOW)
    async with asyncio.timeout(TIMEOUT):
        await site.agent.asked.wait()
    async with site.client() as client:
        answer = await client.delete(f"{PLAN}/{plan['id']}")
        again = await client.delete(f"{PLAN}/{plan['id']}")
    assert answer.status_code == again.status_code == 200
    assert (answer.json()["status"], answer.json()["reason"]) == ("failed", "cancelled")
    site.agent.open.set()
    async with asyncio.timeout(TIMEOUT):
        await site.agent.abandoned.wait()


class LostStore:
    """A store whose database is lost after a number of transactions."""

    def __init__(self, store: PostgresStore, transactions: int) -> None:
        self._store = store
        self._transactions = transactions
        self.watch = store.watch

    def begin(self) -> Any:
        self._transactions -= 1
        if self._transactions < 0:
            raise Unavailable("no connection")
        return self._store.begin()


@pytest.mark.parametrize(("transactions", "status"), list(enumerate([503, 503, 202, 202, 202])))
async def test_a_saved_plan_is_never_answered_with_an_error(
    quiet_site: ApiHarness, transactions: int, status: int
) -> None:
    state = quiet_site.app.state
    state.services = replace(state.services, store=LostStore(quiet_site.store, transactions))
    async with quiet_site.client() as client:
        answer = await client.post(PLAN, json={"tag": "v2"}, headers={"Prefer": "wait=1"})
    assert answer.status_code == status, answer.text
    workspace, deployment = quiet_site.workspaces["shop"], items("a")[0]
    async with quiet_site.store.begin() as tx:
        plans = await tx.list_plans(workspace.id, DeploymentId(deployment.id), "", 10)
    if status == 503:
        assert not plans
    else:
        assert [plan.id for plan in plans] == [answer.json()["id"]]
        assert answer.headers["Location"] == f"{PLAN}/{plans[0].id}"


@pytest.mark.parametrize(("transactions", "status"), [(1, 503), (2, 200)])
async def test_a_canceled_plan_is_never_answered_with_an_error(
    quiet_site: ApiHarness, transactions: int, status: int
) -> None:
    plan = await quiet_site.submit(**NOW)
    state = quiet_site.app.state
    state.services = replace(state.services, store=LostStore(quiet_site.store, transactions))
    async with quiet_site.client() as client:
        answer = await client.delete(f"{PLAN}/{plan['id']}")
    assert answer.status_code == status, answer.text
    async with quiet_site.store.begin() as tx:
        saved = await tx.get_plan(plan["id"])
    assert saved is not None
    assert saved.status == ("computing" if status == 503 else answer.json()["status"])


async def test_the_api_answers_while_workers_use_all_their_connections(
    database: str, tmp_path: Path
) -> None:
    settings = Settings(
        database_url=SecretStr(database), data_dir=tmp_path, port=0, worker_concurrency=1
    )
    async with open_backend(settings) as backend, serve_api(backend) as address:
        workspace = Workspace(WorkspaceId(backend.ids.new()), "shop", "Shop")
        deployment = Deployment(DeploymentId(backend.ids.new()), "web", "Web")
        async with backend.store.begin() as tx:
            await tx.put_workspace(workspace)
            await tx.put_items(workspace.id, [deployment])
        grant = Grant("ci", Role.PLANNER, workspace.id)
        token, _ = await create_token(backend.store, backend.clock, backend.ids, grant)
        headers = {"Authorization": f"Bearer {token}", **NOW}
        async with AsyncExitStack() as stack:
            for _ in range(settings.worker_concurrency + 2):
                await stack.enter_async_context(backend.store.begin())
            client = await stack.enter_async_context(
                httpx.AsyncClient(base_url=address, headers=headers, timeout=TIMEOUT)
            )
            answers = await asyncio.gather(
                *(client.post(PLAN, json={"tag": f"v{number}"}) for number in range(10))
            )
    assert [answer.status_code for answer in answers] == [202] * 10


async def test_a_plan_without_targets_is_completed(site: ApiHarness) -> None:
    body = {"tag": "v2", "environmentSelector": 'environment.name == "nowhere"'}
    async with site.client() as client:
        answer = await client.post(PLAN, json=body)
    assert answer.status_code == 200
    assert answer.json()["summary"]["total"] == 0


async def test_selectors_of_a_request_limit_the_targets(site: ApiHarness) -> None:
    body = {"tag": "v2", "environmentSelector": 'environment.name == "stage"'}
    async with site.client() as client:
        answer = await client.post(PLAN, json=body)
    assert [item["resourceIdentifier"] for item in answer.json()["targets"]] == ["lab"]


async def test_pages_list_every_plan_once(quiet_site: ApiHarness) -> None:
    plan_ids = [(await quiet_site.submit(f"v{n}", **NOW))["id"] for n in range(5)]
    listed, cursor = [], ""
    async with quiet_site.client("viewer") as client:
        while True:
            page = await client.get(PLAN + "s", params={"limit": 2, "cursor": cursor})
            assert round_trip(PlanPageDocument, page.content) == page.json()
            listed += [plan["id"] for plan in page.json()["plans"]]
            cursor = page.json()["next"]
            if cursor is None:
                break
        lost = await client.get(
            PLAN + "s", params={"cursor": "00000000-0000-4000-8000-000000000000"}
        )
    assert listed == plan_ids[::-1]
    assert lost.status_code == 422
    assert lost.json()["errors"][0]["field"] == "cursor"


async def test_a_reached_limit_has_retry_after(store: PostgresStore, database: str) -> None:
    site = await make_api_harness(store, database, PlanLimits(deployment_per_minute=1))
    await site.submit(**NOW)
    async with site.client() as client:
        answer = await client.post(PLAN, json={"tag": "v3"}, headers=NOW)
    assert answer.status_code == 429
    assert int(answer.headers["Retry-After"]) > 0


async def test_waiting_ends_with_the_plan(
    quiet_site: ApiHarness,
) -> None:
    quiet_site.agent.open.clear()
    async with quiet_site.client() as client, working(quiet_site):
        request = asyncio.create_task(
            client.post(PLAN, json={"tag": "v2"}, headers={"Prefer": "wait=30"})
        )
        async with asyncio.timeout(TIMEOUT):
            await quiet_site.agent.asked.wait()
            quiet_site.agent.open.set()
            answer = await request
    assert answer.status_code == 200
    assert answer.json()["status"] == "completed"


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
    site: ApiHarness, config: dict[str, Any], field: str
) -> None:
    async with site.client() as client:
        answer = await client.post(PLAN, json={"tag": "v2", "jobAgentConfig": config})
    assert answer.status_code == 422, answer.text
    assert [item["field"] for item in answer.json()["errors"]] == [field]
    assert site.agent.contexts == []


async def test_a_request_may_set_the_keys_that_the_agent_opens(site: ApiHarness) -> None:
    body = {"tag": "v2", "jobAgentConfig": {"values": {"replicas": 3}}}
    async with site.client() as client:
        answer = await client.post(PLAN, json=body)
    assert answer.status_code == 200, answer.text
    assert site.agent.contexts[0].side.request_config["values"] == {"replicas": 3}


async def test_the_inventory_decides_which_keys_a_request_may_set(site: ApiHarness) -> None:
    agent = "/v1/workspaces/shop/job-agents/held"
    requests = [{"tag": "v2", "jobAgentConfig": {key: {}}} for key in ("values", "labels")]
    async with site.client() as client, site.client("admin") as admin:
        body = (await admin.get(agent)).json()
        for request_keys, expected in (([], [422, 422]), (["labels"], [422, 200])):
            saved = await admin.put(agent, json={**body, "requestKeys": request_keys})
            assert saved.status_code == 200, saved.text
            assert (await admin.get(agent)).json()["requestKeys"] == request_keys
            answers = [await client.post(PLAN, json=request) for request in requests]
            assert [answer.status_code for answer in answers] == expected
    assert "add 'values' to the agent's requestKeys" in answers[0].text
