"""Sign people in at an identity provider, with the authorization code flow and PKCE.

Authlib builds the requests and validates the claims. The provider's tokens exist only during
`IdentityProvider.identify`. Sources: OpenID Connect Core 1.0 sections 3.1 and 5.3, and RFC 7636.
"""

import hmac
from collections.abc import Mapping
from typing import Any
from uuid import NAMESPACE_URL, uuid5

from authlib.oauth2.auth import ClientAuth
from authlib.oauth2.claims import ClaimsOption
from authlib.oauth2.client import DEFAULT_HEADERS
from authlib.oauth2.rfc6749.parameters import prepare_grant_uri, prepare_token_request
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from authlib.oidc.core import CodeIDToken
from joserfc.errors import ClaimError

from foretell.engine.store.tokens import UserIdentity
from foretell.errors import Forbidden, Unavailable
from foretell.server.auth.oidc import (
    ALGORITHM,
    MAX_CLOCK_SKEW,
    Connect,
    InvalidToken,
    Issuer,
    OidcCaller,
    connect,
    quote_claim,
)
from foretell.server.auth.sessions import CALLBACK_PATH
from foretell.server.auth.tokens import hash_token
from foretell.system.clock import Clock
from foretell.system.settings import Settings
from foretell.text.invisible import escape_invisible
from foretell.text.urls import parse_url
from foretell.text.wording import shorten

_MAX_NAME_LENGTH = 100


class IdentityProvider:
    """The provider at which people sign in.

    Each attempt to sign in has a random `secret`, which only the browser keeps. The state, the
    nonce and the code verifier are derived from it, so any server can finish the attempt.
    """

    def __init__(self, settings: Settings, clock: Clock, connect: Connect = connect) -> None:
        self._settings = settings
        self._clock = clock
        self._issuer = Issuer(settings.sign_in_issuer, clock, connect)
        self._redirect_uri = settings.public_url + CALLBACK_PATH
        self.host = parse_url(settings.sign_in_issuer).host
        self.session_ttl = settings.sign_in_ttl

    async def make_authorization_url(self, secret: str) -> str:
        """Return the provider's page for signing in. Raises Unavailable."""
        return prepare_grant_uri(
            await self._issuer.find_endpoint("authorization_endpoint"),
            self._settings.sign_in_client_id,
            "code",
            self._redirect_uri,
            " ".join(dict.fromkeys(("openid", *self._settings.sign_in_scopes))),
            _derive("state", secret),
            nonce=_derive("nonce", secret),
            code_challenge=create_s256_code_challenge(_derive("verifier", secret)),
            code_challenge_method="S256",
        )

    async def identify(self, secret: str, query: Mapping[str, str]) -> UserIdentity:
        """Return who has signed in. `query` has the parameters of the provider's redirect.

        Raises Forbidden if the person can't sign in, and Unavailable if the provider fails.
        """
        state = query.get("state", "").encode(errors="replace")
        if not secret or not hmac.compare_digest(state, _derive("state", secret).encode()):
            raise Forbidden("This sign-in has expired, or was started in another tab. Try again.")
        if "error" in query or "code" not in query:
            raise Forbidden(f"{self.host} didn't sign you in: {quote_claim(query.get('error'))}.")
        tokens = await self._redeem_code(query["code"], secret)
        try:
            claims = await self._verify_id_token(tokens, secret)
        except InvalidToken as error:
            raise Forbidden(f"The ID token from {self.host} is invalid: {error}.") from None
        return self._make_identity(await self._add_user_info(claims, tokens))

    def find_caller(self, identity: UserIdentity) -> OidcCaller | None:
        """Return the person with the roles that the current settings grant, or None without any."""
        grants = [g for g in self._settings.sign_in_grants if g.group in identity.groups]
        return OidcCaller(identity.id, identity.name, tuple(grants)) if grants else None

    async def _redeem_code(self, code: str, secret: str) -> Mapping[str, Any]:
        client_secret = self._settings.sign_in_client_secret
        client = ClientAuth(
            self._settings.sign_in_client_id,
            client_secret and client_secret.get_secret_value(),
            await self._choose_auth_method(),
        )
        form = prepare_token_request(
            "authorization_code",
            redirect_uri=self._redirect_uri,
            code=code,
            code_verifier=_derive("verifier", secret),
        )
        endpoint = await self._issuer.find_endpoint("token_endpoint")
        url, headers, body = client.prepare("POST", endpoint, dict(DEFAULT_HEADERS), form)
        return await self._issuer.fetch_json(url, headers, body.encode())

    async def _choose_auth_method(self) -> str:
        if self._settings.sign_in_client_secret is None:
            return "none"
        configuration = await self._issuer.get_configuration()
        methods = str(configuration.get("token_endpoint_auth_methods_supported"))
        needs_post = "client_secret_post" in methods and "client_secret_basic" not in methods
        return "client_secret_post" if needs_post else "client_secret_basic"

    async def _verify_id_token(self, tokens: Mapping[str, Any], secret: str) -> Mapping[str, Any]:
        """Return the claims of the ID token. Raises InvalidToken."""
        options: dict[str, ClaimsOption] = {
            "iss": {"essential": True, "value": self._settings.sign_in_issuer},
            "sub": {"essential": True},
        }
        expected = {
            "client_id": self._settings.sign_in_client_id,
            "nonce": _derive("nonce", secret),
            "access_token": tokens.get("access_token"),
        }
        signed = await self._issuer.verify_signature(str(tokens.get("id_token")))
        claims = CodeIDToken(dict(signed), {"alg": ALGORITHM}, options, expected)
        try:
            claims.validate(int(self._clock.now().timestamp()), MAX_CLOCK_SKEW.seconds)
        except ClaimError as error:
            raise InvalidToken(f"its `{error.claim}` is missing or wrong") from None
        return claims

    async def _add_user_info(
        self, claims: Mapping[str, Any], tokens: Mapping[str, Any]
    ) -> Mapping[str, Any]:
        """Ask for the name and the groups if the ID token lacks them, as that of Okta can."""
        needed = {self._settings.sign_in_name_claim, self._settings.sign_in_groups_claim}
        configuration = await self._issuer.get_configuration()
        if needed <= claims.keys() or "userinfo_endpoint" not in configuration:
            return claims
        access_token = str(tokens.get("access_token"))
        if not (access_token.isascii() and access_token.isprintable()):
            raise Unavailable("the access token is invalid")  # httpx's error would quote it
        user_info = await self._issuer.fetch_json(
            await self._issuer.find_endpoint("userinfo_endpoint"),
            {"Authorization": f"Bearer {access_token.strip()}"},
        )
        if user_info.get("sub") != claims["sub"]:
            raise Forbidden(f"{self.host} sent the user info of another account.")
        return {**user_info, **claims}

    def _make_identity(self, claims: Mapping[str, Any]) -> UserIdentity:
        settings = self._settings
        name, groups = (
            claims.get(claim)
            for claim in (settings.sign_in_name_claim, settings.sign_in_groups_claim)
        )
        if not isinstance(name, str) or not name.strip():
            raise Forbidden(
                f"{self.host} sent no `{settings.sign_in_name_claim}` for your account. "
                "Ask an admin to check FORETELL_SIGN_IN_NAME_CLAIM."
            )
        name = shorten(escape_invisible(" ".join(name.split())), _MAX_NAME_LENGTH)
        groups = groups if isinstance(groups, list) else [groups] if groups else []
        granted = {grant.group for grant in settings.sign_in_grants if grant.group in groups}
        if not granted:
            listed = quote_claim(groups) if groups else "none"
            raise Forbidden(
                f"{name} is in no group that has a role in Foretell. Ask an admin for access. "
                f"Your groups: {listed}."
            )
        # Only `sub` is stable. At many providers, people can change their name and email.
        id = uuid5(NAMESPACE_URL, f"{settings.sign_in_issuer} {claims['sub']!a}")
        return UserIdentity(str(id), name, tuple(sorted(granted)))


def _derive(purpose: str, secret: str) -> str:
    return hash_token(f"{purpose} {secret}")
