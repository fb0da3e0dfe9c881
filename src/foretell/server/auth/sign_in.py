"""Sign people in at an identity provider, with the authorization code flow and PKCE.

1. The browser gets a random *secret* in a cookie, and goes to `make_authorization_url`.
2. The person signs in there, and the provider redirects the browser back with a *code*.
3. `read_code` checks that redirect.
4. `identify` exchanges the code for an *ID token*, which has the person's name and groups.

Only the browser that started an attempt can finish it. Three values, each a different hash of the
secret, ensure that:

- The *state* comes back in the redirect, and is compared before the code is used.
- The *code verifier* (PKCE) is needed to exchange the code, so a stolen code is useless.
- The *nonce* comes back in the ID token, so a token from another attempt is rejected.

The server stores nothing about an attempt, so any server can finish it. The provider's tokens exist
only during `identify`. Authlib builds the requests and validates the claims.

Sources: OpenID Connect Core 1.0 sections 3.1 and 5.3, and RFC 7636.
"""

import hmac
import json
from collections.abc import Mapping, Sequence
from typing import Any, Literal
from uuid import NAMESPACE_URL, uuid5

from authlib.oauth2.auth import ClientAuth
from authlib.oauth2.claims import ClaimsOption
from authlib.oauth2.client import DEFAULT_HEADERS
from authlib.oauth2.rfc6749.parameters import prepare_grant_uri, prepare_token_request
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from authlib.oidc.core import CodeIDToken
from joserfc.errors import ClaimError

from foretell.errors import Forbidden, ForetellError, Unavailable
from foretell.server.auth.issuer import (
    ALGORITHM,
    MAX_CLOCK_SKEW,
    Connect,
    InvalidToken,
    Issuer,
    connect,
    make_network,
)
from foretell.server.auth.oidc import OidcCaller
from foretell.server.auth.provider_errors import ProviderError, describe_error
from foretell.server.auth.sessions import CALLBACK_PATH
from foretell.server.auth.tokens import hash_token
from foretell.server.store.tokens import UserIdentity
from foretell.system.clock import Clock
from foretell.system.settings import Settings
from foretell.text.invisible import escape_invisible
from foretell.text.urls import parse_url
from foretell.text.wording import join_names, shorten

_MAX_NAME_LENGTH = 100
_MAX_LISTED_GROUPS = 200


class IdentityProvider:
    """The provider at which people sign in. `secret` is always that of the browser's attempt."""

    def __init__(self, settings: Settings, clock: Clock, connect: Connect = connect) -> None:
        self._settings = settings
        self._clock = clock
        self._issuer = Issuer(settings.sign_in_issuer, clock, connect, make_network(settings))
        client_secret = settings.sign_in_client_secret
        self._client_secret = client_secret.get_secret_value() if client_secret else ""
        self._redirect_uri = settings.public_url + CALLBACK_PATH
        self.host = parse_url(settings.sign_in_issuer).host
        self.session_ttl = settings.sign_in_ttl

    async def make_authorization_url(self, secret: str) -> str:
        """Return the provider's page for signing in. Raises Unavailable."""
        scopes = dict.fromkeys(("openid", *await self._choose_scopes()))  # without duplicates
        return prepare_grant_uri(
            await self._issuer.find_endpoint("authorization_endpoint"),
            client_id=self._settings.sign_in_client_id,
            response_type="code",
            redirect_uri=self._redirect_uri,
            scope=" ".join(scopes),
            state=_derive("state", secret),
            nonce=_derive("nonce", secret),
            code_challenge=create_s256_code_challenge(_derive("verifier", secret)),
            code_challenge_method="S256",
        )

    def read_code(self, secret: str, query: Mapping[str, str]) -> str:
        """Return the code in the parameters of the provider's redirect. Raises Forbidden."""
        state = query.get("state", "").encode(errors="replace")
        if not secret or not hmac.compare_digest(state, _derive("state", secret).encode()):
            raise Forbidden("This sign-in has expired, or was started in another tab. Try again.")
        if "error" in query or "code" not in query:
            reason = describe_error(query, [self._client_secret, query.get("code", "")])
            raise Forbidden(f"{self.host} didn't sign you in: {reason}")
        return query["code"]

    async def identify(self, secret: str, code: str) -> UserIdentity:
        """Return who has signed in. The provider accepts a code only once.

        Raises Forbidden if the person can't sign in, and Unavailable if the provider fails.
        """
        try:
            tokens = await self._redeem_code(code, secret)
        except ProviderError as error:
            if error.is_invalid_grant:
                raise Forbidden(
                    f"This sign-in was already used, or has expired. Try again. {self.host} "
                    f"reported {error.reason}"
                ) from None
            raise

        try:
            claims = await self._verify_id_token(tokens, secret)
        except InvalidToken as error:
            raise Forbidden(f"The ID token from {self.host} is invalid: {error}.") from None

        try:
            claims = await self._add_user_info(claims, tokens)
        except ForetellError:
            # Entra ID has its user info on another host, which a firewall may block.
            self._refuse_omitted_groups(claims)
            raise
        self._refuse_omitted_groups(claims)
        return self._make_identity(claims)

    def find_caller(self, identity: UserIdentity) -> OidcCaller | None:
        """Return the person with the roles that the current settings grant, or None without any."""
        grants = [
            grant for grant in self._settings.sign_in_grants if grant.group in identity.groups
        ]
        if not grants:
            return None
        return OidcCaller(identity.id, identity.name, tuple(grants), is_pipeline=False)

    async def _choose_scopes(self) -> list[str]:
        """Return the configured scopes, or else the default ones that suit the provider.

        `groups` isn't a standard scope. Dex needs it, but Entra ID and Keycloak reject a scope
        that they don't have.
        """
        scopes = list(self._settings.sign_in_scopes)
        if "sign_in_scopes" in self._settings.model_fields_set:
            return scopes

        supported = (await self._issuer.get_configuration()).get("scopes_supported")
        if isinstance(supported, list) and "groups" not in supported:
            scopes.remove("groups")
        return scopes

    async def _redeem_code(self, code: str, secret: str) -> Mapping[str, Any]:
        """Return the response of the token endpoint, with `id_token` and `access_token`."""
        client = ClientAuth(
            self._settings.sign_in_client_id, self._client_secret, await self._choose_auth_method()
        )
        verifier = _derive("verifier", secret)
        form = prepare_token_request(
            "authorization_code", redirect_uri=self._redirect_uri, code=code, code_verifier=verifier
        )

        endpoint = await self._issuer.find_endpoint("token_endpoint")
        url, headers, body = client.prepare("POST", endpoint, dict(DEFAULT_HEADERS), form)
        basic_credentials = headers.get("Authorization", "").removeprefix("Basic ")
        # The browser chooses the code. Masked earlier, it could break up another secret.
        secrets = [basic_credentials, self._client_secret, verifier, code]
        return await self._issuer.fetch_json(url, headers, body.encode(), secrets=secrets)

    async def _choose_auth_method(self) -> str:
        """Return how to send the client secret: in a header, unless only the form is supported."""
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

        signed_claims = await self._issuer.verify_signature(str(tokens.get("id_token")))
        claims = CodeIDToken(dict(signed_claims), {"alg": ALGORITHM}, options, expected)
        try:
            claims.validate(int(self._clock.now().timestamp()), MAX_CLOCK_SKEW.seconds)
        except ClaimError as error:
            raise InvalidToken(f"its `{error.claim}` is missing or wrong") from None
        return claims

    async def _add_user_info(
        self, claims: Mapping[str, Any], tokens: Mapping[str, Any]
    ) -> Mapping[str, Any]:
        """Fetch the name and the groups if the ID token lacks them, which can happen with Okta."""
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
            secrets=[access_token.strip(), self._client_secret],
        )

        if user_info.get("sub") != claims["sub"]:
            raise Forbidden(f"{self.host} sent the user info of another account.")
        return {**user_info, **claims}  # the signed claims take precedence

    def _refuse_omitted_groups(self, claims: Mapping[str, Any]) -> None:
        """Raise Forbidden if the claims have only a reference to the groups.

        That is `_claim_names` (OpenID Connect Core 1.0, section 5.6.2). We never follow it: at
        Entra ID, it leads to the directory's API, for which Foretell has no permission.
        """
        references = claims.get("_claim_names")
        if not isinstance(references, dict) or self._read_groups(claims):
            return
        if self._settings.sign_in_groups_claim in references:
            raise Forbidden(
                f"{self.host} left your groups out of its token, probably because you are in too "
                "many (more than 200 at Entra ID). Ask an admin to send only the groups that are "
                "assigned to the application, or to use app roles with "
                "FORETELL_SIGN_IN_GROUPS_CLAIM=roles."
            )

    def _make_identity(self, claims: Mapping[str, Any]) -> UserIdentity:
        """Return the person, with only the groups that have a role. Raises Forbidden for none."""
        name = self._read_name(claims)
        groups = self._read_groups(claims)

        grants = self._settings.sign_in_grants
        granted_groups = {grant.group for grant in grants if grant.group in groups}
        if not granted_groups:
            raise Forbidden(
                f"{name} is in no group that has a role in Foretell. Ask an admin for access. "
                f"Your groups: {_format_groups(groups)}."
            )

        # Only `sub` is stable. At many providers, people can change their name and email.
        id = uuid5(NAMESPACE_URL, f"{self._settings.sign_in_issuer} {claims['sub']!a}")
        return UserIdentity(str(id), name, tuple(sorted(granted_groups)))

    def _read_name(self, claims: Mapping[str, Any]) -> str:
        """Return the person's name as one short line, with invisible characters escaped."""
        claim = self._settings.sign_in_name_claim
        name = claims.get(claim)
        if not isinstance(name, str) or not name.strip():
            raise Forbidden(
                f"{self.host} sent no `{claim}` for your account. "
                "Ask an admin to check FORETELL_SIGN_IN_NAME_CLAIM."
            )
        return shorten(escape_invisible(" ".join(name.split())), _MAX_NAME_LENGTH)

    def _read_groups(self, claims: Mapping[str, Any]) -> list[Any]:
        """Return the groups. The claim can be a list, a single group, or missing."""
        groups = claims.get(self._settings.sign_in_groups_claim)
        if isinstance(groups, list):
            return groups
        return [groups] if groups else []


def _format_groups(groups: Sequence[object]) -> str:
    """Return the groups on one line, each whole and in JSON, for an admin to copy into a grant.

    The quotes are needed, because a name from LDAP contains commas.
    """
    names = [escape_invisible(json.dumps(group, ensure_ascii=False)) for group in groups]
    return join_names(names, _MAX_LISTED_GROUPS) or "none"


def _derive(purpose: Literal["state", "nonce", "verifier"], secret: str) -> str:
    """Return a value that reveals neither the secret nor the values for the other purposes."""
    return hash_token(f"{purpose} {secret}")
