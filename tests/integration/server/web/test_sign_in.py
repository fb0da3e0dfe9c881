"""Signing in at an identity provider. tests/real/server/test_sign_in.py uses a real one."""

import base64
import hashlib
import html
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any
from urllib.parse import parse_qsl

import httpx
import jwt
import psycopg
import pytest
from structlog.testing import capture_logs

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.server.auth.sign_in import IdentityProvider
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.system.net.http import HttpClient, HttpOptions, RetryPolicy
from foretell.system.settings import make_settings, read_settings
from tests.support.server.fleet import SAME_ORIGIN, Fleet
from tests.support.server.pages import find_target
from tests.support.server.signing_keys import KEY, OTHER_KEY, make_jwk

ISSUER = "https://login.example.com"
GRANTS = [
    {"group": "sre", "workspace": "shop", "role": "admin"},
    {"group": "staff", "workspace": "*", "role": "viewer"},
]
SETTINGS: dict[str, Any] = {
    "public_url": "http://foretell.test",
    "sign_in_issuer": ISSUER,
    "sign_in_client_id": "foretell",
    "sign_in_client_secret": "canary-secret",
    "sign_in_grants": GRANTS,
}


@dataclass
class FakeLogin:
    """A provider that checks PKCE and the client's secret, and signs any claims."""

    fleet: Fleet
    user_info: dict[str, Any] = field(default_factory=lambda: {"sub": "1"})
    key: Any = KEY
    outage: httpx.Response | None = None
    auth_method: str = "client_secret_basic"
    id_token: str = ""
    challenge: str = ""

    def restart_server(self, **settings: Any) -> None:
        options = HttpOptions(
            retry_policy=RetryPolicy(attempts=1),
            transport=httpx.MockTransport(self._respond),
            network=UNRESTRICTED,
        )
        provider = IdentityProvider(
            make_settings(**SETTINGS | settings),
            self.fleet.api.clock,
            lambda url, _: HttpClient(url, options),
        )
        state = self.fleet.api.app.state
        state.authentication = replace(state.authentication, provider=provider)

    def open_browser(self) -> httpx.AsyncClient:
        browser = self.fleet.api.client("")
        browser.headers.update(SAME_ORIGIN)
        return browser

    async def authorize(self, browser: httpx.AsyncClient, next: str = "/", **claims: Any) -> str:
        """Start an attempt, and return the URL that the provider redirects to."""
        response = await browser.get("/login/start", params={"next": next})
        query, now = httpx.URL(response.headers["location"]).params, self.fleet.api.clock.now()
        claims = {
            **{"iss": ISSUER, "aud": "foretell", "sub": "1", "nonce": query["nonce"]},
            **{"iat": now, "exp": now + timedelta(minutes=5)},
            **{"preferred_username": "kim", "groups": ["sre", "unmapped"]},
            **claims,
        }
        claims = {name: value for name, value in claims.items() if value is not None}
        self.id_token = jwt.encode(claims, self.key, "RS256", {"kid": "k1"})
        self.challenge = query["code_challenge"]
        return f"{query['redirect_uri']}?code=canary-code&state={query['state']}"

    async def sign_in(self, **claims: Any) -> httpx.AsyncClient:
        browser = self.open_browser()
        response = await browser.get(await self.authorize(browser, **claims))
        assert response.status_code == 303, response.text
        return browser

    async def read_refusal(self, **claims: Any) -> str:
        browser = self.open_browser()
        response = await browser.get(await self.authorize(browser, **claims))
        assert response.status_code == 403, claims
        assert "foretell_session" not in browser.cookies
        return html.unescape(response.text)

    def _respond(self, request: httpx.Request) -> httpx.Response:
        if self.outage:
            return self.outage
        if request.url.path == "/token_endpoint":
            self._check_token_request(request)
        names = ("authorization_endpoint", "token_endpoint", "userinfo_endpoint", "jwks_uri")
        documents = {
            "/.well-known/openid-configuration": {name: f"{ISSUER}/{name}" for name in names}
            | {"issuer": ISSUER, "token_endpoint_auth_methods_supported": [self.auth_method]},
            "/jwks_uri": {"keys": [make_jwk(KEY)]},
            "/token_endpoint": {"id_token": self.id_token, "access_token": "canary-access"},
            "/userinfo_endpoint": self.user_info,
        }
        return httpx.Response(200, json=documents[request.url.path])

    def _check_token_request(self, request: httpx.Request) -> None:
        form = dict(parse_qsl(request.content.decode()))
        digest = hashlib.sha256(form["code_verifier"].encode()).digest()
        assert base64.urlsafe_b64encode(digest).decode().rstrip("=") == self.challenge
        if self.auth_method == "client_secret_post":
            assert form["client_secret"] == "canary-secret"
        else:
            credentials = base64.b64decode(request.headers["authorization"].removeprefix("Basic "))
            assert credentials == b"foretell:canary-secret"


@pytest.fixture
def login(fleet: Fleet) -> FakeLogin:
    login = FakeLogin(fleet)
    login.restart_server()
    return login


@pytest.mark.slow
async def test_groups_give_roles_until_the_session_or_the_grant_ends(login: FakeLogin) -> None:
    sre, staff = await login.sign_in(), await login.sign_in(groups="staff")
    assert "rival" not in (await sre.get("/")).text
    assert (await sre.get("/w/rival")).status_code == 404
    assert (await staff.get("/w/rival")).is_success
    assert (await staff.post("/w/shop/storefront/plans/1/retries")).status_code == 403
    assert (await sre.post("/w/shop/storefront/plans/1/retries")).status_code == 404
    bearer = {"Authorization": f"Bearer {sre.cookies['foretell_session']}"}
    assert (await sre.get("/metrics", headers=bearer)).status_code == 401
    assert "Your groups: ['sales']" in await login.read_refusal(groups=["sales"])
    assert "Your groups: none" in await login.read_refusal(groups=None)

    login.restart_server(sign_in_grants=GRANTS[1:], sign_in_ttl=timedelta(hours=1))
    assert (await sre.get("/")).is_redirect
    brief = await login.sign_in(groups=["staff"])
    login.fleet.api.clock.ahead = timedelta(hours=1)
    assert (await brief.get("/")).is_redirect
    assert (await staff.get("/")).is_success


async def test_an_id_token_for_something_else_is_refused(login: FakeLogin) -> None:
    invalid_claims: list[tuple[str, Any]] = [
        *(("iss", "https://evil.test"), ("aud", "other"), ("azp", "other"), ("at_hash", "AAAA")),
        *(("nonce", "other"), ("exp", 1), ("sub", "")),
        *((name, None) for name in ("iss", "aud", "nonce", "exp", "sub")),
    ]
    for name, value in invalid_claims:
        assert f"its `{name}` is missing or wrong" in await login.read_refusal(**{name: value})
    login.key = OTHER_KEY
    assert "signature" in await login.read_refusal()


async def test_only_the_browser_that_started_can_finish_but_on_any_server(login: FakeLogin) -> None:
    browser, victim = await login.fleet.sign_in("viewer"), login.open_browser()
    earlier = {"Cookie": f"foretell_session={browser.cookies['foretell_session']}"}
    callback = await login.authorize(browser, "/w/shop?view=a%20b")
    assert (await victim.get(callback)).status_code == 403
    await victim.get("/login/start")
    assert (await victim.get(callback)).status_code == 403
    assert "access_denied" in (await browser.get(f"{callback}&error=access_denied")).text

    login.auth_method = "client_secret_post"
    login.restart_server()
    assert (await browser.get(callback)).headers["location"] == "/w/shop?view=a%20b"
    assert (await browser.get(callback)).status_code == 403
    assert (await victim.get("/", headers=earlier)).is_redirect

    callback = await login.authorize(browser, "//evil.test")
    forged = {"Cookie": f"foretell_sign_in={browser.cookies['foretell_sign_in']}%2Fevil.test"}
    assert (await browser.get(callback, headers=forged)).headers["location"] == "/"


async def test_the_user_info_of_the_same_account_adds_missing_claims(login: FakeLogin) -> None:
    assert "no `preferred_username`" in await login.read_refusal(preferred_username=None)
    login.user_info = {"sub": "1", "groups": ["staff"]}
    await login.sign_in(groups=None)
    assert "another account" in await login.read_refusal(groups=None, sub="2")


@pytest.mark.slow
async def test_an_outage_stops_only_new_sign_ins_and_nothing_leaks(login: FakeLogin) -> None:
    with capture_logs() as log:
        signed_in, browser = await login.sign_in(), login.open_browser()
        pages = [await browser.get(await login.authorize(browser, aud="other"))]
        callback = await login.authorize(browser)
        for status, text in ((200, "canary"), (400, '{"error": "canary"}'), (503, "canary")):
            login.outage = httpx.Response(status, text=text)
            pages.append(await browser.get(callback))
        login.restart_server()
        pages.append(await browser.get("/login/start"))
    assert [page.status_code for page in pages] == [403, 502, 502, 502, 502]
    assert (await signed_in.get("/")).is_success
    await login.fleet.sign_in("viewer")
    with psycopg.connect(login.fleet.api.dsn) as connection:
        rows = connection.execute("SELECT s::text FROM browser_session AS s").fetchall()
    everything = f"{log} {rows} {[page.text for page in pages]}"
    for secret in ("canary", "eyJ", "unmapped", signed_in.cookies["foretell_session"]):
        assert secret not in everything


@pytest.mark.slow
async def test_a_hostile_name_is_text_and_a_new_name_is_no_second_person(login: FakeLogin) -> None:
    path = await login.fleet.plan()
    for sub, name in (("1", "<b>kim\n\u202e\0" + "x" * 999), ("1", "renamed"), ("2", "lee")):
        browser = await login.sign_in(sub=sub, preferred_username=name)
        await browser.post(f"{path}/overrides", data={"rule": "memory-limits", "reason": "ok"})
    target = await find_target(browser, path, "eu-central-02")
    dialog = (await browser.get(f"{path}/dialog?group={target}")).text
    assert r"&lt;b&gt;kim \u202e\u0000xxx" in dialog
    assert "lee" in dialog
    assert [text for text in ("<b>kim", "x" * 100, "renamed") if text in dialog] == []


@pytest.mark.parametrize(
    ("issuer", "message"),
    [
        ("http://login.example.com", "expected an https:// URL"),
        (ISSUER, "also set FORETELL_PUBLIC_URL, FORETELL_SIGN_IN_CLIENT_ID, FORETELL_SIGN_IN_GR"),
    ],
)
def test_incomplete_settings_are_rejected(issuer: str, message: str) -> None:
    with pytest.raises(InvalidRequest, match=message):
        read_settings({"FORETELL_SIGN_IN_ISSUER": issuer})
