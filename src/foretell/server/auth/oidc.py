"""Verify tokens of identity providers, and authenticate CI jobs by them without a stored secret.

Sources: RFC 7519 (JSON Web Token), RFC 8725 (its best practices), RFC 7517 (JSON Web Key), OpenID
Connect Discovery 1.0 section 4, and GitHub's documentation "OpenID Connect".
"""

import asyncio
import base64
import binascii
import json
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Any

import jwt
import structlog
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

from foretell.engine.store.inventory import Workspace
from foretell.errors import Forbidden, ForetellError, NotFound, Unavailable
from foretell.model.plan import WorkspaceId
from foretell.model.roles import Role
from foretell.server.auth.tokens import Caller, includes_role
from foretell.system.clock import Clock
from foretell.system.http import HttpClient, HttpOptions, RetryPolicy
from foretell.system.network import UNRESTRICTED, Network
from foretell.system.settings import GroupGrant, OidcGrant
from foretell.text.urls import is_secure_url, parse_url
from foretell.text.wording import shorten

ALGORITHM = "RS256"
MIN_KEY_BITS = 2048
KEYS_TTL = timedelta(hours=1)
STALE_KEYS_TTL = timedelta(hours=24)
"""How long the keys are used if the provider doesn't respond."""
MIN_FETCH_INTERVAL = timedelta(seconds=10)
"""Limits requests to the provider. Anybody can trigger one with a token whose key is unknown."""
MAX_CLOCK_SKEW = timedelta(seconds=60)
_MAX_TOKEN_LENGTH = 16_384
_MAX_QUOTED_LENGTH = 100
_MAX_RESPONSE_BYTES = 1_000_000
_RETRY_POLICY = RetryPolicy(
    connect_timeout=timedelta(seconds=5), read_timeout=timedelta(seconds=5), attempts=2
)
_OAUTH_ERRORS = (
    *("invalid_request", "invalid_client", "invalid_grant", "invalid_scope"),
    *("unauthorized_client", "unsupported_grant_type"),
)
"""RFC 6749, section 5.2."""
_NO_WORKSPACE = WorkspaceId("")
"""An id that no workspace has. None would mean all workspaces."""
_log = structlog.get_logger()

Connect = Callable[[str, Network], HttpClient]
"""Returns a client for the server at a URL. The caller closes it."""


class InvalidToken(Exception):
    """The token isn't valid. The message says why, and contains no part of the signature."""


@dataclass(frozen=True, slots=True)
class OidcCaller:
    """A CI job or a person, and the grants that give them a role in one or more workspaces.

    Logs and overrides use `token_id` in place of the id of a token.
    """

    token_id: str
    name: str
    grants: tuple[OidcGrant | GroupGrant, ...]
    is_pipeline: bool = False

    def can_see(self, workspace: Workspace) -> bool:
        """Return whether the caller has a role in the workspace."""
        return bool(self._list_roles(workspace))

    def to_workspace_caller(self, workspace: Workspace | None, ref: str) -> Caller:
        """Return the caller with its highest role in the workspace. Raises NotFound without a role.

        `ref` is the requested slug or id, for the error message.
        """
        if workspace is None or not self.can_see(workspace):
            if not self.is_pipeline:
                raise NotFound(f"workspace {ref!r} not found, or you have no role in it")
            workspaces = ", ".join(sorted({grant.workspace for grant in self.grants}))
            raise NotFound(f"this token has no role in workspace {ref!r}, only in: {workspaces}")
        role = _find_highest_role(self._list_roles(workspace))
        return Caller(self.token_id, self.name, role, workspace.id, self.is_pipeline)

    def to_viewer(self) -> Caller:
        """Return the caller as a viewer without a workspace, for routes such as `/metrics`."""
        return Caller(self.token_id, self.name, Role.VIEWER, _NO_WORKSPACE, self.is_pipeline)

    def _list_roles(self, workspace: Workspace) -> list[Role]:
        names = (workspace.slug, workspace.id, *(() if self.is_pipeline else ("*",)))
        return [grant.role for grant in self.grants if grant.workspace in names]


def _find_highest_role(roles: Iterable[Role]) -> Role:
    highest = Role.VIEWER
    for role in roles:
        if includes_role(role, highest):
            highest = role
    return highest


def connect(url: str, network: Network) -> HttpClient:
    """Return an HTTP client for the issuer. Timeouts are short, because an API call is waiting."""
    return HttpClient(
        url, HttpOptions(retry_policy=_RETRY_POLICY, max_bytes=_MAX_RESPONSE_BYTES, network=network)
    )


class Oidc:
    """Authenticates tokens from identity providers.

    Each grant names a trusted issuer, and gives a role to its tokens if their claims match.
    """

    def __init__(
        self, grants: Sequence[OidcGrant], clock: Clock, connect: Connect = connect
    ) -> None:
        self._grants = tuple(grants)
        self._clock = clock
        issuers = {grant.issuer for grant in grants}
        self._issuers = {issuer: Issuer(issuer, clock, connect) for issuer in issuers}

    async def authenticate(self, token: str) -> OidcCaller:
        """Verify the token and return its caller.

        Raises InvalidToken if the token isn't valid, Forbidden if it's valid but matches no grant,
        and Unavailable if the issuer's keys can't be fetched.
        """
        _, issuer = _read_key_id_and_issuer(token)
        if issuer not in self._issuers:
            raise InvalidToken(
                f"its `iss` is {quote_claim(issuer)}, which matches no configured grant"
            )
        claims = await self._issuers[issuer].verify_signature(token)
        _check_times(claims, self._clock.now())
        return _match_grants(claims, [grant for grant in self._grants if grant.issuer == issuer])


def is_jwt(text: str) -> bool:
    """Return whether the text looks like a JSON Web Token."""
    return len(text) <= _MAX_TOKEN_LENGTH and text.count(".") == 2 and text.startswith("ey")


def _read_key_id_and_issuer(token: str) -> tuple[str, Any]:
    """Return the key id and the issuer. They aren't verified, so use them only to find the key."""
    header_part, _, rest = token.partition(".")
    claims_part = rest.partition(".")[0]
    header, claims = _decode_segment(header_part), _decode_segment(claims_part)
    if header.get("alg") != ALGORITHM:
        raise InvalidToken(f"its `alg` is {quote_claim(header.get('alg'))}, expected {ALGORITHM}")
    key_id = header.get("kid")
    if not isinstance(key_id, str):
        raise InvalidToken("its header has no `kid`")
    if "crit" in header:
        raise InvalidToken("its header requires an unsupported extension (`crit`)")
    issuer = claims.get("iss")
    return key_id, issuer if isinstance(issuer, str) else None


def _decode_segment(part: str) -> Mapping[str, Any]:
    try:
        value = json.loads(base64.b64decode(part + "=" * (-len(part) % 4), b"-_", validate=True))
    except (binascii.Error, ValueError, RecursionError):
        value = None
    if not isinstance(value, dict):
        raise InvalidToken("it is not a JSON Web Token")
    return value


def _verify_signature(token: str, key: RSAPublicKey) -> Mapping[str, Any]:
    """Return the claims after checking the signature."""
    try:
        payload = jwt.PyJWS(algorithms=[ALGORITHM]).decode(token, key, algorithms=[ALGORITHM])
    except jwt.PyJWTError:
        # No `from error`: its message may quote the token.
        raise InvalidToken("its signature doesn't match the issuer's key") from None
    claims = json.loads(payload)
    assert isinstance(claims, dict), "_read_key_id_and_issuer checked it"
    return claims


def _check_times(claims: Mapping[str, Any], now: datetime) -> None:
    now_seconds, skew = now.timestamp(), MAX_CLOCK_SKEW.total_seconds()
    if _read_timestamp(claims, "exp") <= now_seconds - skew:
        raise InvalidToken("it has expired (`exp`); request a new one")
    start_claims = ("iat", "nbf") if "nbf" in claims else ("iat",)
    for name in start_claims:
        if _read_timestamp(claims, name) > now_seconds + skew:
            raise InvalidToken(f"its `{name}` is in the future; check the server's clock")


def _read_timestamp(claims: Mapping[str, Any], name: str) -> float:
    value = claims.get(name)
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    if isinstance(value, float) and math.isfinite(value):
        return value
    raise InvalidToken(f"its `{name}` is missing, or not a number of seconds")


def _match_grants(claims: Mapping[str, Any], grants: Sequence[OidcGrant]) -> OidcCaller:
    """Return the caller with all grants that match the claims."""
    audience = claims.get("aud")
    audiences = audience if isinstance(audience, list) else [audience]
    audience_grants = [grant for grant in grants if grant.audience in audiences]
    if not audience_grants:
        raise InvalidToken(
            f"its `aud` is {quote_claim(audience)}, which matches no configured grant"
        )
    mismatches = [(grant, _find_mismatched_claims(claims, grant)) for grant in audience_grants]
    matching_grants = tuple(grant for grant, names in mismatches if not names)
    if not matching_grants:
        # Report a mismatched claim of the grant with the fewest mismatches. Don't reveal the value
        # that the grant expects.
        names = min((names for _, names in mismatches), key=len)
        value = quote_claim(claims.get(names[0]))
        raise Forbidden(f"the token's `{names[0]}` is {value}, which matches no grant")
    name = f"{claims.get('repository')}@{claims.get('ref')}"[:300]
    return OidcCaller(f"oidc:{name}", name, matching_grants, is_pipeline=True)


def _find_mismatched_claims(claims: Mapping[str, Any], grant: OidcGrant) -> list[str]:
    # Names on GitHub are case-insensitive. All other claims are compared exactly.
    repository = str(claims.get("repository", "")).lower()
    names = [] if matches_pattern(grant.repository.lower(), repository) else ["repository"]
    patterns = {"ref": grant.ref, **grant.claims}
    return names + [
        name for name, pattern in patterns.items() if not matches_pattern(pattern, claims.get(name))
    ]


def matches_pattern(pattern: str, value: Any) -> bool:
    """Return whether `value` is a string that matches; `*` stands for any characters."""
    if not isinstance(value, str):
        return False
    first, *other_parts = pattern.split("*")
    if not other_parts:
        return value == pattern
    if not value.startswith(first):
        return False
    *middle, last = other_parts
    position = len(first)
    for part in middle:
        start = value.find(part, position)
        if start < 0:
            return False
        position = start + len(part)
    return value[position:].endswith(last)


def quote_claim(value: Any) -> str:
    """Return a value from a token or a provider, safe and short enough for a message."""
    return shorten(ascii(value), _MAX_QUOTED_LENGTH)


@dataclass(frozen=True, slots=True)
class _Metadata:
    configuration: Mapping[str, Any]
    keys: Mapping[str, RSAPublicKey]
    fetched_at: datetime


class Issuer:
    """An issuer's configuration and keys, fetched again when they are old or a key is unknown.

    Methods raise Unavailable if the issuer doesn't respond, and nothing recent enough is cached.
    """

    def __init__(self, url: str, clock: Clock, connect: Connect = connect) -> None:
        self._url = url
        self._clock = clock
        self._connect = connect
        self._cache: _Metadata | None = None
        self._last_attempt_at: datetime | None = None
        self._lock = asyncio.Lock()

    async def verify_signature(self, token: str) -> Mapping[str, Any]:
        """Return the claims of a token that the issuer has signed. Raises InvalidToken."""
        key_id, _ = _read_key_id_and_issuer(token)
        key = (await self._get_metadata(key_id)).keys.get(key_id)
        if key is None:
            raise InvalidToken(
                f"its `kid` is {quote_claim(key_id)}, but the issuer has no such key"
            )
        return _verify_signature(token, key)

    async def get_configuration(self) -> Mapping[str, Any]:
        """Return the issuer's discovery document."""
        return (await self._get_metadata()).configuration

    async def find_endpoint(self, name: str) -> str:
        """Return a URL from the configuration, such as `token_endpoint`."""
        return self._read_url(await self.get_configuration(), name)

    async def fetch_json(
        self, url: str, headers: Mapping[str, str] | None = None, form: bytes | None = None
    ) -> Mapping[str, Any]:
        """Send a GET, or a POST of `form`. Errors omit the response, which can contain tokens."""
        parts, method = parse_url(url), "GET" if form is None else "POST"
        # Allow a private address only for the issuer's host. The other URLs come from a response,
        # so they could point to another host in our network.
        is_same_host = parts.host == parse_url(self._url).host
        network = UNRESTRICTED if is_same_host else Network(private_hosts=())
        async with self._connect(str(replace(parts, path="")), network) as http:
            response = await http.request(method, parts.path, headers=headers, body=form)
        value = None
        with suppress(ForetellError):
            value = response.json()
        if response.status != 200:
            code = value.get("error") if isinstance(value, dict) else None
            reason = f" ({code})" if code in _OAUTH_ERRORS else ""
            raise Unavailable(f"{method} {url}: status {response.status}{reason}")
        if not isinstance(value, dict):
            raise Unavailable(f"{method} {url}: expected a JSON object")
        return value

    async def _get_metadata(self, key_id: str | None = None) -> _Metadata:
        if metadata := self._get_cached(KEYS_TTL, key_id):
            return metadata
        async with self._lock:
            # Another request may have fetched it meanwhile.
            return self._get_cached(KEYS_TTL, key_id) or await self._refresh()

    def _get_cached(self, max_age: timedelta, key_id: str | None = None) -> _Metadata | None:
        if self._cache is None or self._clock.now() - self._cache.fetched_at >= max_age:
            return None
        return self._cache if key_id is None or key_id in self._cache.keys else None

    async def _refresh(self) -> _Metadata:
        """Fetch the metadata, at most once per `MIN_FETCH_INTERVAL`. Fall back to the cache."""
        now = self._clock.now()
        if self._last_attempt_at is None or now - self._last_attempt_at >= MIN_FETCH_INTERVAL:
            self._last_attempt_at = now
            try:
                self._cache = await self._fetch(now)
            except ForetellError as error:
                _log.warning("oidc.no_keys", issuer=self._url, error=error.message)
        metadata = self._get_cached(STALE_KEYS_TTL)
        if metadata is None:
            raise Unavailable(f"cannot fetch the keys of {self._url}")
        return metadata

    async def _fetch(self, now: datetime) -> _Metadata:
        configuration = await self.fetch_json(
            f"{self._url.rstrip('/')}/.well-known/openid-configuration"
        )
        if (issuer := configuration.get("issuer")) != self._url:
            raise Unavailable(
                f"the configuration of {self._url} has a different `issuer`: {quote_claim(issuer)}"
            )
        keys = (await self.fetch_json(self._read_url(configuration, "jwks_uri"))).get("keys")
        return _Metadata(
            configuration, select_usable_keys(keys if isinstance(keys, list) else []), now
        )

    def _read_url(self, configuration: Mapping[str, Any], name: str) -> str:
        url = configuration.get(name)
        if not isinstance(url, str) or not is_secure_url(url):
            raise Unavailable(f"the configuration of {self._url} has no {name} with https://")
        return url


def select_usable_keys(jwks: list[Any]) -> Mapping[str, RSAPublicKey]:
    """Return the RSA signature keys of at least `MIN_KEY_BITS`, by id. Others are ignored."""
    keys: dict[str, RSAPublicKey] = {}
    for jwk in jwks:
        if isinstance(jwk, dict) and isinstance(jwk.get("kid"), str) and (key := _parse_jwk(jwk)):
            keys.setdefault(jwk["kid"], key)
    return keys


def _parse_jwk(jwk: Mapping[str, Any]) -> RSAPublicKey | None:
    is_signing_key = (
        jwk.get("kty") == "RSA"
        and jwk.get("use", "sig") == "sig"
        and jwk.get("alg", ALGORITHM) == ALGORITHM
    )
    if not is_signing_key:
        return None
    try:
        key = jwt.PyJWK(dict(jwk), algorithm=ALGORITHM).key
    except (jwt.PyJWTError, ValueError, TypeError):
        return None
    return key if isinstance(key, RSAPublicKey) and key.key_size >= MIN_KEY_BITS else None
