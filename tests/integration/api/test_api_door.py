"""Tokens, roles and workspaces limit what a caller can do."""

import asyncio
import re
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from structlog.testing import capture_logs

from foretell.api.app import create_bare_app
from foretell.auth.tokens import Grant, create_token, ensure_first_token, hash_token
from foretell.kit.clock import SystemClock
from foretell.ports import Role
from foretell.store.postgres import PostgresStore
from tests.integration.api.harness import NOW, PLAN, ApiHarness

OPEN = {"/healthz": 200, "/readyz": 200, "/v1/github/webhook": 404}
"""What each answers without a token; GitHub's events are signed, and not taken without a secret."""
NO_ONE = "00000000-0000-4000-8000-000000000000"
PLAN_BODY = {"tag": "v2"}


def calls() -> Iterator[tuple[str, str]]:
    """Every call that OpenAPI names, with a value for each part of its path."""
    for path, methods in create_bare_app().openapi()["paths"].items():
        for method in methods:
            yield method.upper(), path


def filled(path: str, workspace: str) -> str:
    return re.sub(r"\{\w+\}", NO_ONE, path.replace("{workspaceId}", workspace))


EVERY_CALL = list(calls())


async def test_only_health_checks_work_without_a_token(quiet_site: ApiHarness) -> None:
    value = ({}, {"Authorization": "Bearer ft_x_y"}, {"Authorization": "Basic eDp5"})
    async with quiet_site.client("") as client:
        for method, path in EVERY_CALL:
            answers = [
                await client.request(method, filled(path, "shop"), headers=entry) for entry in value
            ]
            statuses = [answer.status_code for answer in answers]
            assert statuses == [OPEN.get(path, 401)] * 3, (method, path)
            for answer in answers:
                if answer.status_code == 401:
                    assert answer.headers["WWW-Authenticate"].startswith("Bearer")
                    assert answer.headers["Content-Type"] == "application/problem+json"


async def test_other_workspaces_look_like_missing_ones(quiet_site: ApiHarness) -> None:
    theirs = quiet_site.workspaces["shop"].id
    async with quiet_site.client("rival") as client:
        for method, path in (call for call in EVERY_CALL if "{workspaceId}" in call[1]):
            answers = [
                await client.request(method, filled(path, ref), json={})
                for ref in ("shop", theirs, "shoq")
            ]
            assert [item.status_code for item in answers] == [404, 404, 404], (method, path)
            assert answers[0].text.replace("shop", "shoq") == answers[2].text


async def test_ids_of_other_workspaces_are_not_found(quiet_site: ApiHarness) -> None:
    submitted = await quiet_site.submit(**NOW)
    async with quiet_site.client("rival") as client:
        own = "/v1/workspaces/rival/deployments"
        theirs = "a0000000-0000-4000-8000-000000000001"
        plan = await client.get(f"{own}/web/plan/{submitted['id']}")
        stop = await client.delete(f"{own}/web/plan/{submitted['id']}")
        deployment = await client.get(f"{own}/{theirs}")
        response = await client.post(f"{own}/{theirs}/plan", json=PLAN_BODY)
        removed = await client.delete(f"{own}/{theirs}")
        taken = await client.put(f"{own}/{theirs}", json={"name": "Mine"})
    statuses = [item.status_code for item in (plan, stop, deployment, response, removed)]
    assert statuses == [404] * 5
    assert taken.status_code == 409
    async with quiet_site.store.begin() as tx:
        untouched = await tx.find_deployment(quiet_site.workspaces["shop"].id, theirs)
    assert untouched is not None
    assert untouched.name == "Web"


async def test_each_role_includes_the_lower_ones(quiet_site: ApiHarness) -> None:
    plan = await quiet_site.submit(**NOW)
    read, ask, save = [], [], []
    for token_name in ("viewer", "planner", "admin", "root"):
        async with quiet_site.client(token_name) as client:
            read.append((await client.get(f"{PLAN}/{plan['id']}")).status_code)
            ask.append((await client.post(PLAN, json=PLAN_BODY, headers=NOW)).status_code)
            path = "/v1/workspaces/shop/environments/qa"
            save.append((await client.put(path, json={"name": "qa"})).status_code)
    assert read == [200, 200, 200, 200]
    assert ask == [403, 202, 202, 202]
    assert save == [403, 403, 201, 200]


async def test_revoked_and_expired_tokens_are_rejected(quiet_site: ApiHarness) -> None:
    shop = quiet_site.workspaces["shop"].id
    until = quiet_site.clock.now() + timedelta(hours=1)
    quiet_site.tokens["brief"], _ = await create_token(
        quiet_site.store, quiet_site.clock, quiet_site.ids, Grant("b", Role.VIEWER, shop, until)
    )
    quiet_site.tokens["bad"], bad = await create_token(
        quiet_site.store, quiet_site.clock, quiet_site.ids, Grant("c", Role.VIEWER, shop)
    )

    async def status(token_name: str) -> int:
        async with quiet_site.client(token_name) as client:
            return (await client.get(PLAN + "s")).status_code

    assert (await status("brief"), await status("bad")) == (200, 200)
    quiet_site.clock.ahead = timedelta(hours=1)
    async with quiet_site.store.begin() as tx:
        await tx.revoke_token(bad.id, quiet_site.clock.now())
    assert (await status("brief"), await status("bad")) == (401, 401)


async def test_the_first_token_is_created_once_and_stored_as_a_digest(
    store: PostgresStore, quiet_site: ApiHarness
) -> None:
    assert await ensure_first_token(store, quiet_site.clock) is None
    async with store.begin() as tx:
        for token in await tx.list_tokens(None):
            assert token.digest != ""
            assert quiet_site.tokens["root"] not in repr(token)
        assert await tx.find_token(hash_token(quiet_site.tokens["root"])) is not None


async def test_two_servers_that_start_together_create_one_first_token(
    store: PostgresStore,
) -> None:
    clock = SystemClock()
    tokens = await asyncio.gather(*(ensure_first_token(store, clock) for _ in range(4)))
    texts = [text for text in tokens if text]
    assert len(texts) == 1
    assert await ensure_first_token(store, clock) is None
    async with store.begin() as tx:
        (token,) = await tx.list_tokens(None)
    assert (token.role, token.workspace_id) == (Role.ADMIN, None)
    assert token.digest == hash_token(texts[0])


async def test_only_an_instance_admin_creates_workspaces(quiet_site: ApiHarness) -> None:
    path = "/v1/workspaces/new-one"
    async with quiet_site.client("admin") as client:
        refused = await client.put(path, json={"name": "New"})
        renamed = await client.put("/v1/workspaces/shop", json={"name": "The Shop"})
    async with quiet_site.client("root") as client:
        created = await client.put(path, json={"name": "New"})
        again = await client.put(path, json={"name": "Newer"})
        clash = await client.put(path, json={"slug": "shop"})
        odd = await client.put("/v1/workspaces/Not_a_slug", json={})
    assert refused.status_code == 404
    assert renamed.json()["name"] == "The Shop"
    assert (created.status_code, again.status_code) == (201, 200)
    assert (created.json()["id"], again.json()["name"]) == (again.json()["id"], "Newer")
    assert clash.status_code == 409
    assert "Key" not in clash.text
    assert odd.status_code == 422


async def test_tokens_never_appear_in_logs_or_responses(quiet_site: ApiHarness) -> None:
    secrets = [*quiet_site.tokens.values(), "ft_0_wr0ng-s3cret"]
    quiet_site.tokens["wrong"] = secrets[-1]
    texts: list[str] = []
    with capture_logs() as lines:
        for token_name in quiet_site.tokens:
            async with quiet_site.client(token_name) as client:
                for method, path in EVERY_CALL:
                    headers: dict[str, Any] = {"X-Other": "1"}
                    answer = await client.request(
                        method, filled(path, "shop"), headers=headers, content=b"{"
                    )
                    texts += [answer.text, repr(answer.headers)]
    texts.append(repr(lines))
    assert len(lines) > 50
    assert {type(line["status"]) for line in lines if line["event"] == "request"} == {int}
    for secret in secrets:
        # The part that is secret may hold "_" itself: a short piece of it is in any text.
        own = secret.split("_", 2)[2]
        assert not any(own in text for text in texts)
