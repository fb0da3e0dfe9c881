"""Tokens, roles and workspaces limit what a caller can do."""

import asyncio
import re
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest
from structlog.testing import capture_logs

from foretell.model.roles import Role
from foretell.server.api.app import create_bare_app
from foretell.server.auth.tokens import Grant, create_token, ensure_first_token, hash_token
from foretell.server.store.postgres import Store, Tx, open_store
from foretell.system.clock import SystemClock
from tests.support.server.api_harness import NO_WAIT, PLAN_PATH, ApiHarness

PUBLIC_PATHS = {"/healthz": 200, "/readyz": 200, "/v1/github/webhook": 404}
"""The status of each path without a token. The webhook is off because it has no secret."""
UNKNOWN_ID = "00000000-0000-4000-8000-000000000000"
PLAN_BODY = {"tag": "v2"}


def list_operations() -> Iterator[tuple[str, str]]:
    """Yield the method and path template of each operation in the OpenAPI description."""
    for path, methods in create_bare_app().openapi()["paths"].items():
        for method in methods:
            yield method.upper(), path


def fill_path(path: str, workspace: str) -> str:
    return re.sub(r"\{\w+\}", UNKNOWN_ID, path.replace("{workspaceId}", workspace))


OPERATIONS = list(list_operations())


@pytest.mark.slow
async def test_only_health_checks_work_without_a_token(idle_api: ApiHarness) -> None:
    credentials = ({}, {"Authorization": "Bearer ft_x_y"}, {"Authorization": "Basic eDp5"})
    async with idle_api.client("") as client:
        for method, path in OPERATIONS:
            responses = [
                await client.request(method, fill_path(path, "shop"), headers=headers)
                for headers in credentials
            ]
            statuses = [response.status_code for response in responses]
            assert statuses == [PUBLIC_PATHS.get(path, 401)] * 3, (method, path)
            for response in responses:
                if response.status_code == 401:
                    assert response.headers["WWW-Authenticate"].startswith("Bearer")
                    assert response.headers["Content-Type"] == "application/problem+json"


@pytest.mark.slow
async def test_other_workspaces_look_like_missing_ones(idle_api: ApiHarness) -> None:
    foreign_id = idle_api.workspaces["shop"].id
    async with idle_api.client("rival") as client:
        for method, path in (call for call in OPERATIONS if "{workspaceId}" in call[1]):
            responses = [
                await client.request(method, fill_path(path, ref), json={})
                for ref in ("shop", foreign_id, "shoq")
            ]
            assert [item.status_code for item in responses] == [404, 404, 404], (method, path)
            assert responses[0].text.replace("shop", "shoq") == responses[2].text


async def test_ids_of_other_workspaces_are_not_found(idle_api: ApiHarness) -> None:
    submitted = await idle_api.submit(**NO_WAIT)
    async with idle_api.client("rival") as client:
        base = "/v1/workspaces/rival/deployments"
        foreign_id = "a0000000-0000-4000-8000-000000000001"
        plan = await client.get(f"{base}/web/plan/{submitted['id']}")
        canceled = await client.delete(f"{base}/web/plan/{submitted['id']}")
        deployment = await client.get(f"{base}/{foreign_id}")
        response = await client.post(f"{base}/{foreign_id}/plan", json=PLAN_BODY)
        removed = await client.delete(f"{base}/{foreign_id}")
        conflict = await client.put(f"{base}/{foreign_id}", json={"name": "Mine"})
    statuses = [item.status_code for item in (plan, canceled, deployment, response, removed)]
    assert statuses == [404] * 5
    assert conflict.status_code == 409
    async with idle_api.store.begin() as tx:
        untouched = await tx.find_deployment(idle_api.workspaces["shop"].id, foreign_id)
    assert untouched is not None
    assert untouched.name == "Web"


@pytest.mark.slow
async def test_each_role_includes_the_lower_ones(idle_api: ApiHarness) -> None:
    plan = await idle_api.submit(**NO_WAIT)
    read, submit, save = [], [], []
    for token_name in ("viewer", "planner", "admin", "root"):
        async with idle_api.client(token_name) as client:
            read.append((await client.get(f"{PLAN_PATH}/{plan['id']}")).status_code)
            submit.append(
                (await client.post(PLAN_PATH, json=PLAN_BODY, headers=NO_WAIT)).status_code
            )
            path = "/v1/workspaces/shop/environments/qa"
            save.append((await client.put(path, json={"name": "qa"})).status_code)
    assert read == [200, 200, 200, 200]
    assert submit == [403, 202, 202, 202]
    assert save == [403, 403, 201, 200]


async def test_revoked_and_expired_tokens_are_rejected(idle_api: ApiHarness) -> None:
    shop = idle_api.workspaces["shop"].id
    expires_at = idle_api.clock.now() + timedelta(hours=1)
    idle_api.tokens["brief"], _ = await create_token(
        idle_api.store, idle_api.clock, Grant("b", Role.VIEWER, shop, expires_at)
    )
    idle_api.tokens["bad"], revoked = await create_token(
        idle_api.store, idle_api.clock, Grant("c", Role.VIEWER, shop)
    )

    async def get_status(token_name: str) -> int:
        async with idle_api.client(token_name) as client:
            return (await client.get(PLAN_PATH + "s")).status_code

    assert (await get_status("brief"), await get_status("bad")) == (200, 200)
    idle_api.clock.ahead = timedelta(hours=1)
    async with idle_api.store.begin() as tx:
        await tx.revoke_token(revoked.id, idle_api.clock.now())
    assert (await get_status("brief"), await get_status("bad")) == (401, 401)


async def test_a_token_that_another_server_revokes_is_rejected_at_once(
    idle_api: ApiHarness, database: str
) -> None:
    grant = Grant("c", Role.VIEWER, idle_api.workspaces["shop"].id)
    idle_api.tokens["c"], token = await create_token(idle_api.store, idle_api.clock, grant)
    other_store = await open_store(database, size=1)
    try:
        async with idle_api.client("c") as client:
            assert (await client.get(PLAN_PATH + "s")).status_code == 200
            async with other_store.begin() as tx:
                assert isinstance(tx, Tx)
                # Turn triggers off, so that no notification can tell the first server.
                connection = await tx.begin_transaction()
                await connection.execute("SET LOCAL session_replication_role = replica")
                await tx.revoke_token(token.id, idle_api.clock.now())
            assert (await client.get(PLAN_PATH + "s")).status_code == 401
    finally:
        await other_store.close()


async def test_the_first_token_is_created_once_and_stored_as_a_digest(
    store: Store, idle_api: ApiHarness
) -> None:
    assert await ensure_first_token(store, idle_api.clock) is None
    async with store.begin() as tx:
        for token in await tx.list_tokens(None):
            assert token.digest != ""
            assert idle_api.tokens["root"] not in repr(token)
        assert await tx.find_token(hash_token(idle_api.tokens["root"])) is not None


async def test_two_servers_that_start_together_create_one_first_token(store: Store) -> None:
    clock = SystemClock()
    tokens = await asyncio.gather(*(ensure_first_token(store, clock) for _ in range(4)))
    texts = [text for text in tokens if text]
    assert len(texts) == 1
    assert await ensure_first_token(store, clock) is None
    async with store.begin() as tx:
        (token,) = await tx.list_tokens(None)
    assert (token.role, token.workspace_id) == (Role.ADMIN, None)
    assert token.digest == hash_token(texts[0])


async def test_only_an_instance_admin_creates_workspaces(idle_api: ApiHarness) -> None:
    path = "/v1/workspaces/new-one"
    async with idle_api.client("admin") as client:
        refused = await client.put(path, json={"name": "New"})
        renamed = await client.put("/v1/workspaces/shop", json={"name": "The Shop"})
    async with idle_api.client("root") as client:
        created = await client.put(path, json={"name": "New"})
        again = await client.put(path, json={"name": "Newer"})
        conflict = await client.put(path, json={"slug": "shop"})
        invalid = await client.put("/v1/workspaces/Not_a_slug", json={})
    assert refused.status_code == 404
    assert renamed.json()["name"] == "The Shop"
    assert (created.status_code, again.status_code) == (201, 200)
    assert (created.json()["id"], again.json()["name"]) == (again.json()["id"], "Newer")
    assert conflict.status_code == 409
    assert "Key" not in conflict.text
    assert invalid.status_code == 422


@pytest.mark.slow
async def test_tokens_never_appear_in_logs_or_responses(idle_api: ApiHarness) -> None:
    secrets = [*idle_api.tokens.values(), "ft_0_wr0ng-s3cret"]
    idle_api.tokens["wrong"] = secrets[-1]
    texts: list[str] = []
    with capture_logs() as lines:
        for token_name in idle_api.tokens:
            async with idle_api.client(token_name) as client:
                for method, path in OPERATIONS:
                    headers: dict[str, Any] = {"X-Other": "1"}
                    response = await client.request(
                        method, fill_path(path, "shop"), headers=headers, content=b"{"
                    )
                    texts += [response.text, repr(response.headers)]
    texts.append(repr(lines))
    assert len(lines) > 50
    assert {type(line["status"]) for line in lines if line["event"] == "request"} == {int}
    for secret in secrets:
        # The secret part can contain "_". Splitting there gives pieces that match any text.
        secret_part = secret.split("_", 2)[2]
        assert not any(secret_part in text for text in texts)


async def test_polling_is_not_logged_at_the_default_level(idle_api: ApiHarness) -> None:
    with capture_logs() as lines:
        plan = await idle_api.submit(**NO_WAIT)
        async with idle_api.client() as client:
            for path in (f"{PLAN_PATH}/{plan['id']}", "/healthz", f"{PLAN_PATH}/{UNKNOWN_ID}"):
                await client.get(path)

    requests = [line for line in lines if line["event"] == "request"]
    assert [line["status"] for line in requests if line["log_level"] != "debug"] == [202, 404]
