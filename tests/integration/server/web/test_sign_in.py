"""Signing in at an identity provider. tests/real/server/test_sign_in.py uses a real one."""

import base64
import hashlib
import html
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlencode

import httpx
import jwt
import psycopg
import pytest
from structlog.testing import capture_logs

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.server.auth.sign_in import IdentityProvider
from foretell.server.setup import open_backend, serve_api
from foretell.system.net.allowed_servers import UNRESTRICTED, Network
from foretell.system.net.http import HttpClient, HttpOptions, RetryPolicy
from foretell.system.settings import make_settings, read_settings
from tests.support.server.database import execute
from tests.support.server.fleet import SAME_ORIGIN, Fleet
from tests.support.server.pages import find_target, read_page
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
# From the discovery document of a tenant of Entra ID.
ENTRA_SCOPES = ["openid", "profile", "email", "offline_access"]
# OpenID Connect Core 1.0, section 5.6.2. Entra ID sends this for more than 200 groups.
DISTRIBUTED_GROUPS: dict[str, Any] = {
    "_claim_names": {"groups": "src1"},
    "_claim_sources": {"src1": {"endpoint": f"{ISSUER}/canary-groups"}},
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
    configuration: dict[str, Any] = field(default_factory=dict)
    responders: dict[str, Callable[[httpx.Request], httpx.Response]] = field(default_factory=dict)
    paths: list[str] = field(default_factory=list)
    networks: dict[str, Network] = field(default_factory=dict)

    def restart_server(self, **settings: Any) -> None:
        options = HttpOptions(
            retry_policy=RetryPolicy(attempts=1),
            transport=httpx.MockTransport(self._respond),
            network=UNRESTRICTED,
        )

        def connect(url: str, network: Network) -> HttpClient:
            self.networks[url] = network
            return HttpClient(url, options)

        provider = IdentityProvider(
            make_settings(**SETTINGS | settings), self.fleet.api.clock, connect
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
        self.id_token = jwt.encode(claims, jwt.Key.load(self.key, "RS256"), headers={"kid": "k1"})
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
        self.paths.append(request.url.path)
        if responder := self.responders.get(request.url.path):
            return responder(request)
        if request.url.path == "/token_endpoint":
            self._check_token_request(request)
        names = ("authorization_endpoint", "token_endpoint", "userinfo_endpoint", "jwks_uri")
        documents = {
            "/.well-known/openid-configuration": {name: f"{ISSUER}/{name}" for name in names}
            | {"issuer": ISSUER, "token_endpoint_auth_methods_supported": [self.auth_method]}
            | self.configuration,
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
    assert "Your groups: none" in await login.read_refusal(groups=None)

    login.restart_server(sign_in_grants=GRANTS[1:], sign_in_ttl=timedelta(hours=1))
    assert (await sre.get("/")).is_redirect
    brief = await login.sign_in(groups=["staff"])
    login.fleet.api.clock.ahead = timedelta(hours=1)
    assert (await brief.get("/")).is_redirect
    assert (await staff.get("/")).is_success


async def test_a_person_without_a_role_sees_all_their_groups(login: FakeLogin) -> None:
    names = [f"CN=team-{number},OU={'Vertrieb-Süd' * 10}" for number in range(30)]
    browser = login.open_browser()
    with capture_logs() as log:
        page = await browser.get(await login.authorize(browser, groups=[*names, "<b>\n\u202e"]))

    listed = "".join(f'"{name}", ' for name in names)
    expected = rf'Your groups: {listed}"<b>\n\u202e".'
    assert expected in html.unescape(page.text)
    assert "<b>" not in page.text
    assert any(expected in entry.get("error", "") for entry in log)


async def test_a_reload_after_a_refusal_repeats_the_reason(login: FakeLogin) -> None:
    browser = login.open_browser()
    callback = await login.authorize(browser, "/w/shop", groups=["<b>guests", "ü" * 5000])
    await browser.get(callback)
    login.outage = httpx.Response(400, json={"error": "invalid_request"})

    page = await browser.get(callback)

    assert page.status_code == 403
    assert "kim is in no group that has a role" in page.text
    assert "&lt;b&gt;guests" in page.text
    assert 'href="/login/start?next=%2Fw%2Fshop"' in page.text
    assert len(browser.cookies["foretell_refusal"]) < 4000

    login.outage = None
    assert (await browser.get(await login.authorize(browser))).is_redirect


async def test_a_used_code_is_not_an_outage(login: FakeLogin) -> None:
    """The provider has redeemed the code if only the request for the user info has failed."""
    used = httpx.Response(400, json={"error": "invalid_grant"})  # RFC 6749, section 5.2
    login.responders["/token_endpoint"] = lambda _: used

    assert "This sign-in was already used, or has expired" in await login.read_refusal()


async def test_a_person_whose_workspaces_are_missing_sees_the_reason(login: FakeLogin) -> None:
    login.restart_server(sign_in_grants=[GRANTS[0] | {"workspace": "<b>shpo"}, GRANTS[1]])
    browser = await login.sign_in()

    page = await read_page(browser, "/")

    assert "Your groups have roles only in workspaces that don't exist: <b>shpo" in page
    assert "No workspaces yet" not in page
    assert "rival" not in page
    assert 'href="/login/start"' in (await browser.get("/")).text

    await browser.get(await login.authorize(browser, groups=["staff"]))
    assert "rival" in await read_page(browser, "/")
    execute(login.fleet.api.dsn, "DELETE FROM workspace")
    assert "No workspaces yet" in await read_page(browser, "/")


async def test_an_ended_session_stays_ended_when_its_grant_returns(login: FakeLogin) -> None:
    sre = await login.sign_in()
    login.restart_server(sign_in_grants=GRANTS[1:])
    assert (await sre.get("/")).is_redirect

    login.restart_server()
    assert (await sre.get("/")).is_redirect


@pytest.mark.slow
async def test_a_server_starts_by_ending_the_sessions_without_a_grant(
    login: FakeLogin, database: str, tmp_path: Path
) -> None:
    sre, staff = await login.sign_in(), await login.sign_in(groups="staff")

    settings = SETTINGS | {"sign_in_grants": GRANTS[1:], "data_dir": tmp_path, "port": 0}
    async with (
        open_backend(make_settings(**settings, database_url=database)) as backend,
        serve_api(backend),
    ):
        pass

    assert (await sre.get("/")).is_redirect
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


async def test_the_scope_groups_is_requested_unless_the_provider_lacks_it(login: FakeLogin) -> None:
    cases: list[tuple[Any, list[str] | None, str]] = [
        (ENTRA_SCOPES, None, "openid profile"),
        ([*ENTRA_SCOPES, "groups"], None, "openid profile groups"),
        (["openid", "groups:read"], None, "openid profile"),
        (None, None, "openid profile groups"),
        (7, None, "openid profile groups"),
        (ENTRA_SCOPES, ["profile", "groups"], "openid profile groups"),
        (["openid", "groups"], ["email", "openid"], "openid email"),
        (["openid", "groups"], [], "openid"),
    ]
    for supported, setting, expected in cases:
        login.configuration = {} if supported is None else {"scopes_supported": supported}
        login.restart_server(**({} if setting is None else {"sign_in_scopes": setting}))
        response = await login.open_browser().get("/login/start")
        assert httpx.URL(response.headers["location"]).params["scope"] == expected


async def test_the_error_in_a_redirect_is_shown_as_short_text(login: FakeLogin) -> None:
    browser = login.open_browser()
    callback = await login.authorize(browser)
    description = "AADSTS70011: <b>no</b>\r\nscope\u202e canary-code canary-secret " + "x" * 999
    error = urlencode({"error": "invalid_scope", "error_description": description})
    with capture_logs() as log:
        page = await browser.get(f"{callback}&{error}")

    assert page.status_code == 403
    assert r"invalid_scope: AADSTS70011: &lt;b&gt;no&lt;/b&gt; scope\u202e *** *** xx" in page.text
    assert "AADSTS70011" in str(log)
    assert [text for text in ("canary", "x" * 500) if text in f"{page.text} {log}"] == []
    # Otherwise, a link could put any text on the sign-in page.
    assert "AADSTS" not in (await login.open_browser().get(f"{callback}&{error}")).text


@pytest.mark.parametrize("auth_method", ["client_secret_basic", "client_secret_post"])
@pytest.mark.parametrize(
    ("path", "status"),
    [("/token_endpoint", 401), ("/token_endpoint", 200), ("/userinfo_endpoint", 403)],
)
async def test_the_error_of_an_endpoint_is_shown_without_the_credentials_that_it_quotes(
    login: FakeLogin, auth_method: str, path: str, status: int
) -> None:
    sent: list[str] = []

    def echo(request: httpx.Request) -> httpx.Response:
        form = dict(parse_qsl(request.content.decode()))
        sent.extend(form.get(name, "") for name in ("code", "code_verifier", "client_secret"))
        sent.append(request.headers.get("authorization", "").partition(" ")[2])
        description = f"<i>Expired</i>: {' '.join(sent)} {login.id_token} {request.content!r}"
        body = {"error": "invalid_client", "error_description": description, "other": "canary"}
        return httpx.Response(status, json=body)

    login.auth_method = auth_method
    login.responders[path] = echo
    if path == "/token_endpoint":
        login.restart_server(sign_in_client_secret="a+b/ canary~")
    browser = login.open_browser()
    with capture_logs() as log:
        page = await browser.get(await login.authorize(browser, groups=None))

    assert page.status_code == 502
    assert "invalid_client: &lt;i&gt;Expired&lt;/i&gt;:" in page.text
    assert "invalid_client: <i>Expired" in str(log)
    secrets = ["canary", "eyJ", *filter(None, sent)]
    assert [secret for secret in secrets if secret in f"{html.unescape(page.text)} {log}"] == []


async def test_groups_that_the_provider_left_out_are_explained_and_not_fetched(
    login: FakeLogin,
) -> None:
    refusal = await login.read_refusal(groups=None, **DISTRIBUTED_GROUPS)
    assert "left your groups out" in refusal
    assert "Your groups: none" not in refusal
    assert "canary" not in f"{refusal} {login.paths}"

    await login.sign_in(**DISTRIBUTED_GROUPS)
    for names in ({"address": "src1"}, "groups", 7):
        assert "Your groups: none" in await login.read_refusal(groups=None, _claim_names=names)

    login.user_info = {"sub": "1", "groups": ["staff"]}
    await login.sign_in(groups=None, **DISTRIBUTED_GROUPS)
    login.user_info = {"sub": "1", **DISTRIBUTED_GROUPS}
    assert "left your groups out" in await login.read_refusal(groups=None)
    login.responders["/userinfo_endpoint"] = lambda _: httpx.Response(403)
    assert "left your groups out" in await login.read_refusal(groups=None, **DISTRIBUTED_GROUPS)


async def test_the_documented_settings_for_google_grant_a_role_to_a_domain(
    login: FakeLogin,
) -> None:
    login.restart_server(
        sign_in_scopes=["email"],
        sign_in_name_claim="email",
        sign_in_groups_claim="hd",
        sign_in_grants=[{"group": "example.com", "workspace": "*", "role": "viewer"}],
    )
    account: dict[str, Any] = {"preferred_username": None, "groups": None, "email": "k@example.com"}
    await login.sign_in(**account, hd="example.com")
    assert "Your groups: none" in await login.read_refusal(**account)


@pytest.mark.parametrize("use_proxy", [False, True])
async def test_the_other_hosts_of_a_provider_follow_the_network_settings(
    login: FakeLogin, use_proxy: bool
) -> None:
    login.configuration = {
        name: f"https://api.example.com/{name}"
        for name in ("token_endpoint", "userinfo_endpoint", "jwks_uri")
    }
    login.restart_server(use_proxy=use_proxy, private_hosts=["keys.internal"])
    await login.sign_in()
    assert login.networks == {
        ISSUER: UNRESTRICTED,
        "https://api.example.com": Network(("keys.internal",), uses_proxy=use_proxy),
    }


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
