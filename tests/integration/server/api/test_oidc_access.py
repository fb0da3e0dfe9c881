"""A pipeline can use its OpenID Connect token in its own workspace."""

import json
from typing import Any

import pytest
from structlog.testing import capture_logs

from foretell.model.roles import Role
from tests.support.server.api_harness import NO_WAIT, PLAN_PATH, ApiHarness
from tests.support.server.oidc import GRANT, enable_oidc, make_oidc_token


@pytest.fixture
def oidc_api(idle_api: ApiHarness) -> ApiHarness:
    return enable_oidc(idle_api, GRANT)


async def test_a_pipeline_can_plan_with_its_oidc_token(oidc_api: ApiHarness) -> None:
    async with oidc_api.client("ci") as client:
        response = await client.post(PLAN_PATH, json={"tag": "v2"}, headers=NO_WAIT)
        read = await client.get(response.headers["Location"])
        saved = await client.put("/v1/workspaces/shop/environments/qa", json={"name": "qa"})
    assert (response.status_code, read.status_code, saved.status_code) == (202, 200, 403)


@pytest.mark.slow
async def test_a_pipeline_has_no_role_in_other_workspaces(oidc_api: ApiHarness) -> None:
    enable_oidc(oidc_api, GRANT.model_copy(update={"role": Role.ADMIN}))
    rival = oidc_api.workspaces["rival"]
    async with oidc_api.client("ci") as client:
        for ref in ("rival", rival.id, "none"):
            response = await client.get(f"/v1/workspaces/{ref}/deployments/web/plans")
            assert response.status_code == 404
        created = await client.put("/v1/workspaces/new", json={"name": "New"})
        renamed = await client.put("/v1/workspaces/shop", json={"name": "New"})
        openapi = await client.get("/openapi.json")
    assert (created.status_code, renamed.status_code) == (403, 403)
    assert openapi.status_code == 200


async def test_a_pipeline_cannot_override_denials(oidc_api: ApiHarness) -> None:
    """Each branch would count as another person, so one author could override many times."""
    enable_oidc(oidc_api, GRANT.model_copy(update={"role": Role.ADMIN}))
    plan = await oidc_api.submit(**NO_WAIT)
    async with oidc_api.client("ci") as client:
        body = {"rule": "r", "reason": "because"}
        response = await client.post(f"{PLAN_PATH}/{plan['id']}/overrides", json=body)
    assert (response.status_code, "pipelines can't override denials" in response.text) == (
        403,
        True,
    )


async def test_foretells_own_tokens_still_work(oidc_api: ApiHarness) -> None:
    async with oidc_api.client("viewer") as client:
        assert (await client.get(PLAN_PATH + "s")).status_code == 200


@pytest.mark.parametrize(
    ("overrides", "status", "claim"),
    [
        ({"aud": "other"}, 401, "`aud` is 'other'"),
        ({"exp": 1}, 401, "`exp`"),
        ({"iss": "https://evil.example"}, 401, "`iss` is 'https://evil.example'"),
        ({"repository": "acme/other"}, 403, "`repository` is 'acme/other'"),
        ({"ref": "refs/heads/main"}, 403, "`ref` is 'refs/heads/main'"),
    ],
)
async def test_an_error_names_the_claim_and_never_the_token(
    oidc_api: ApiHarness, overrides: dict[str, Any], status: int, claim: str
) -> None:
    token = oidc_api.tokens["ci"] = make_oidc_token(oidc_api, **overrides)
    with capture_logs() as logs:
        async with oidc_api.client("ci") as client:
            response = await client.get(PLAN_PATH + "s")
    assert (response.status_code, claim in response.text) == (status, True), response.text
    assert ('error="invalid_token"' in response.headers.get("WWW-Authenticate", "")) is (
        status == 401
    )
    for part in token.split("."):
        assert part not in response.text
        assert part not in json.dumps(logs, default=str)


async def test_without_grants_oidc_tokens_are_unknown(idle_api: ApiHarness) -> None:
    idle_api.tokens["ci"] = make_oidc_token(idle_api)
    async with idle_api.client("ci") as client:
        assert (await client.get(PLAN_PATH + "s")).status_code == 401
