"""Tests of tokens."""

import pytest

from foretell.errors import Conflict
from foretell.frozen import replace
from foretell.model.roles import Role
from foretell.server.store.tokens import Token
from foretell.system.ids import new_id
from tests.support.store_contract.harness import MINUTE, NOW, UNUSUAL_TEXT, StoreHarness, StoreTests


class TokenTests(StoreTests):
    async def test_a_token_is_found_by_its_digest_and_listed_newest_first(
        self, harness: StoreHarness
    ) -> None:
        older = Token(
            new_id(), UNUSUAL_TEXT, Role.PLANNER, "d1", harness.workspace.id, NOW, NOW + MINUTE
        )
        newer = replace(older, id=new_id(), digest="d2", created_at=NOW + MINUTE, expires_at=None)
        admin = Token(new_id(), "admin", Role.ADMIN, "d3", None, NOW - MINUTE)
        async with harness.store.begin() as tx:
            for token in (older, newer, admin):
                await tx.insert_token(token)
        async with harness.store.begin() as tx:
            assert await tx.find_token("d1") == older
            assert await tx.find_token("D1") is None
            assert list(await tx.list_tokens(harness.workspace.id)) == [newer, older]
            assert list(await tx.list_tokens(None)) == [newer, older, admin]

    async def test_a_token_is_revoked_once(self, harness: StoreHarness) -> None:
        token = Token(new_id(), "ci", Role.VIEWER, "d1", harness.workspace.id, NOW)
        async with harness.store.begin() as tx:
            await tx.insert_token(token)
            assert await tx.revoke_token(token.id, NOW)
            assert not await tx.revoke_token(token.id, NOW + MINUTE)
            assert not await tx.revoke_token(new_id(), NOW)
            assert await tx.find_token("d1") == replace(token, revoked_at=NOW)

    async def test_digests_are_unique(self, harness: StoreHarness) -> None:
        token = Token(new_id(), "ci", Role.VIEWER, "d1", harness.workspace.id, NOW)
        async with harness.store.begin() as tx:
            await tx.insert_token(token)
        with pytest.raises(Conflict):
            async with harness.store.begin() as tx:
                await tx.insert_token(replace(token, id=new_id()))

    async def test_one_query_returns_everything_that_a_request_names(
        self, harness: StoreHarness
    ) -> None:
        token = Token(new_id(), "ci", Role.VIEWER, "d1", harness.workspace.id, NOW)
        plan = await harness.insert_plan()
        async with harness.store.begin() as tx:
            await tx.insert_token(token)
            for names in (
                (harness.workspace.slug, harness.deployment.slug, plan.id),
                (harness.workspace.id, harness.deployment.id, plan.id),
            ):
                context = await tx.get_request_context("d1", *names)
                assert (context.token, context.workspace, context.plan) == (
                    token,
                    harness.workspace,
                    plan,
                )
                assert context.deployment_slug == harness.deployment.slug

    async def test_a_plan_is_found_only_in_its_own_workspace_and_deployment(
        self, harness: StoreHarness
    ) -> None:
        plan = await harness.insert_plan()
        async with harness.store.begin() as tx:
            for workspace, deployment, ref in (
                ("other", harness.deployment.slug, plan.id),
                (harness.workspace.slug, "other", plan.id),
                (harness.workspace.slug, "", plan.id),
                (harness.workspace.slug, harness.deployment.slug, "no uuid"),
            ):
                context = await tx.get_request_context("unknown", workspace, deployment, ref)
                assert (context.token, context.plan) == (None, None)
