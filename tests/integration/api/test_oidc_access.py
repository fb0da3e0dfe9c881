"""A pipeline can use its OpenID Connect token in its own workspace."""

import json
from typing import Any

import httpx
import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from structlog.testing import capture_logs

from foretell.auth.dependencies import Authentication
from foretell.auth.oidc import Oidc
from foretell.kit.http import HttpClient, HttpOptions
from foretell.kit.network import Network
from foretell.ports import Role
from foretell.settings import GITHUB_ISSUER, OidcGrant
from tests.integration.api.harness import NOW, PLAN, ApiHarness

KEY = rsa.generate_private_key(65537, 2048)
GRANT = OidcGrant(workspace="shop", audience="foretell", repository="acme/shop", ref="refs/pull/*")


def issuer(request: httpx.Request) -> httpx.Response:
    if request.url.path.endswith("openid-configuration"):
        output = {"issuer": GITHUB_ISSUER, "jwks_uri": f"{GITHUB_ISSUER}/keys"}
        return httpx.Response(200, json=output)
    public = json.loads(jwt.algorithms.RSAAlgorithm.to_jwk(KEY.public_key()))
    return httpx.Response(200, json={"keys": [public | {"kid": "k"}]})


def connect(address: str, network: Network) -> HttpClient:
    return HttpClient(address, HttpOptions(transport=httpx.MockTransport(issuer)))


@pytest.fixture
def with_oidc(quiet_site: ApiHarness) -> ApiHarness:
    return admitted(quiet_site, GRANT)


def admitted(site: ApiHarness, *grants: OidcGrant) -> ApiHarness:
    site.app.state.authentication = Authentication(
        site.store, site.clock, Oidc(grants, site.clock, connect)
    )
    site.tokens["ci"] = token(site)
    return site


def token(site: ApiHarness, **changes: Any) -> str:
    now = int(site.clock.now().timestamp())
    claims = {
        "iss": GITHUB_ISSUER,
        "aud": "foretell",
        "repository": "acme/shop",
        "ref": "refs/pull/7/merge",
        "iat": now,
        "exp": now + 300,
    } | changes
    return jwt.encode(claims, KEY, "RS256", {"kid": "k"})


async def test_a_pipeline_can_plan_with_its_oidc_token(with_oidc: ApiHarness) -> None:
    async with with_oidc.client("ci") as client:
        answer = await client.post(PLAN, json={"tag": "v2"}, headers=NOW)
        read = await client.get(answer.headers["Location"])
        saved = await client.put("/v1/workspaces/shop/environments/qa", json={"name": "qa"})
    assert (answer.status_code, read.status_code, saved.status_code) == (202, 200, 403)


async def test_a_pipeline_has_no_role_in_other_workspaces(
    with_oidc: ApiHarness,
) -> None:
    admitted(with_oidc, GRANT.model_copy(update={"role": Role.ADMIN}))
    theirs = with_oidc.workspaces["rival"]
    async with with_oidc.client("ci") as client:
        for ref in ("rival", theirs.id, "none"):
            answer = await client.get(f"/v1/workspaces/{ref}/deployments/web/plans")
            assert answer.status_code == 404
        created = await client.put("/v1/workspaces/new", json={"name": "New"})
        renamed = await client.put("/v1/workspaces/shop", json={"name": "New"})
        described = await client.get("/openapi.json")
    assert (created.status_code, renamed.status_code) == (403, 403)
    assert described.status_code == 200


async def test_a_pipeline_cannot_override_denials(with_oidc: ApiHarness) -> None:
    """A token of each branch would be another person, and the branch is whoever pushed it."""
    admitted(with_oidc, GRANT.model_copy(update={"role": Role.ADMIN}))
    plan = await with_oidc.submit(**NOW)
    async with with_oidc.client("ci") as client:
        body = {"rule": "r", "reason": "because"}
        answer = await client.post(f"{PLAN}/{plan['id']}/overrides", json=body)
    assert (answer.status_code, "pipelines can't override denials" in answer.text) == (403, True)


async def test_foretells_own_tokens_still_work(with_oidc: ApiHarness) -> None:
    async with with_oidc.client("viewer") as client:
        assert (await client.get(PLAN + "s")).status_code == 200


@pytest.mark.parametrize(
    ("changes", "status", "claim"),
    [
        ({"aud": "other"}, 401, "`aud` is 'other'"),
        ({"exp": 1}, 401, "`exp`"),
        ({"iss": "https://evil.example"}, 401, "`iss` is 'https://evil.example'"),
        ({"repository": "acme/other"}, 403, "`repository` is 'acme/other'"),
        ({"ref": "refs/heads/main"}, 403, "`ref` is 'refs/heads/main'"),
    ],
)
async def test_an_error_names_the_claim_and_never_the_token(
    with_oidc: ApiHarness, changes: dict[str, Any], status: int, claim: str
) -> None:
    value = with_oidc.tokens["ci"] = token(with_oidc, **changes)
    with capture_logs() as logs:
        async with with_oidc.client("ci") as client:
            answer = await client.get(PLAN + "s")
    assert (answer.status_code, claim in answer.text) == (status, True), answer.text
    assert ('error="invalid_token"' in answer.headers.get("WWW-Authenticate", "")) is (
        status == 401
    )
    for part in value.split("."):
        assert part not in answer.text
        assert part not in json.dumps(logs, default=str)


async def test_without_grants_oidc_tokens_are_unknown(quiet_site: ApiHarness) -> None:
    quiet_site.tokens["ci"] = token(quiet_site)
    async with quiet_site.client("ci") as client:
        assert (await client.get(PLAN + "s")).status_code == 401
