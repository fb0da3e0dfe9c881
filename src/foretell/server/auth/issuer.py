"""Verify the signatures of an identity provider's JSON Web Tokens, and cache its keys.

The *issuer* is the provider's URL. `ISSUER/.well-known/openid-configuration` lists its endpoints,
including `jwks_uri`, which serves its public keys. A token names its key in the header field `kid`.

Claims are trusted only after an RS256 signature has been verified with one of those keys. A token
can't choose another algorithm, or bring its own key. This module checks nothing but the signature:
the callers (`oidc.py` and `sign_in.py`) must check the issuer, the audience and the expiry.

Sources: RFC 7519 (JSON Web Token), RFC 8725 (its best practices), RFC 7517 (JSON Web Key), and
OpenID Connect Discovery 1.0 section 4.
"""

import asyncio
import base64
import binascii
import json
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any

import jwt
import structlog
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey

from foretell.errors import ForetellError, Unavailable
from foretell.frozen import Frozen, replace
from foretell.server.auth.provider_errors import ProviderError, is_oauth_error
from foretell.system.clock import Clock
from foretell.system.net.allowed_servers import UNRESTRICTED, Network
from foretell.system.net.http import HttpClient, HttpOptions, RetryPolicy
from foretell.system.settings import Settings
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
"""How far the provider's clock may differ from ours when a token's times are checked."""

_MAX_QUOTED_LENGTH = 100
_MAX_RESPONSE_BYTES = 1_000_000
_RETRY_POLICY = RetryPolicy(
    connect_timeout=timedelta(seconds=5), read_timeout=timedelta(seconds=5), attempts=2
)
_log = structlog.get_logger()

Connect = Callable[[str, Network], HttpClient]
"""Returns a client for the server at a URL. The caller closes it."""


class InvalidToken(Exception):
    """The token isn't valid. The message gives the reason, but no part of the signature."""


class KeyHint(Frozen):
    """The key that a token claims to be signed with. Unverified: use it only to find the key."""

    key_id: str
    issuer: str | None


class _Metadata(Frozen):
    """An issuer's discovery document, and its public keys by id."""

    configuration: Mapping[str, Any]
    keys: Mapping[str, RSAPublicKey]
    fetched_at: datetime


def connect(url: str, network: Network) -> HttpClient:
    """Return an HTTP client for the issuer. Timeouts are short, because an API call is waiting."""
    return HttpClient(
        url, HttpOptions(retry_policy=_RETRY_POLICY, max_bytes=_MAX_RESPONSE_BYTES, network=network)
    )


def make_network(settings: Settings) -> Network:
    """Return the restrictions for the hosts that an issuer's configuration names."""
    return Network(private_hosts=settings.private_hosts, uses_proxy=settings.use_proxy)


class Issuer:
    """An issuer's configuration and keys, fetched again when they are old or a key is unknown.

    Methods raise Unavailable if the issuer doesn't respond, and nothing recent enough is cached.
    `network` applies to all hosts but the issuer's own.
    """

    def __init__(self, url: str, clock: Clock, connect: Connect, network: Network) -> None:
        self._url = url
        self._clock = clock
        self._connect = connect
        self._network = network
        self._cache: _Metadata | None = None
        self._last_attempt_at: datetime | None = None
        self._lock = asyncio.Lock()

    async def verify_signature(self, token: str) -> Mapping[str, Any]:
        """Return the claims of a token that the issuer has signed. Raises InvalidToken."""
        key_id = read_key_hint(token).key_id
        metadata = await self._get_metadata(key_id)
        key = metadata.keys.get(key_id)
        if key is None:
            raise InvalidToken(
                f"its `kid` is {quote_claim(key_id)}, but the issuer has no such key"
            )
        return _decode_signed_claims(token, key)

    async def get_configuration(self) -> Mapping[str, Any]:
        """Return the issuer's discovery document."""
        return (await self._get_metadata()).configuration

    async def find_endpoint(self, name: str) -> str:
        """Return a URL from the configuration, such as `token_endpoint`."""
        return self._read_url(await self.get_configuration(), name)

    async def fetch_json(
        self,
        url: str,
        headers: Mapping[str, str] | None = None,
        form: bytes | None = None,
        *,
        secrets: Iterable[str] = (),
    ) -> Mapping[str, Any]:
        """Send a GET, or a POST of `form`.

        Errors omit the response, which can contain tokens. Only a ProviderError quotes its OAuth
        error, with `secrets` masked.
        """
        parts = parse_url(url)
        method = "GET" if form is None else "POST"

        # Only the issuer's host comes from the settings. The other URLs come from a response, so
        # they could point to another host in our network.
        is_same_host = parts.host == parse_url(self._url).host
        network = UNRESTRICTED if is_same_host else self._network
        async with self._connect(str(replace(parts, path="")), network) as http:
            response = await http.request(method, parts.path, headers=headers, body=form)

        value = None
        with suppress(ForetellError):
            value = response.json()
        if isinstance(value, dict) and is_oauth_error(value):
            raise ProviderError(f"{method} {url}", value, secrets)
        if response.status != 200:
            raise Unavailable(f"{method} {url}: status {response.status}")
        if not isinstance(value, dict):
            raise Unavailable(f"{method} {url}: expected a JSON object")
        return value

    async def _get_metadata(self, key_id: str | None = None) -> _Metadata:
        """Return the metadata. Refresh it first if it's old, or if it lacks the key `key_id`."""
        if metadata := self._get_cached(KEYS_TTL, key_id):
            return metadata
        async with self._lock:
            # Another request may have fetched it meanwhile.
            return self._get_cached(KEYS_TTL, key_id) or await self._refresh()

    def _get_cached(self, max_age: timedelta, key_id: str | None = None) -> _Metadata | None:
        if self._cache is None or self._clock.now() - self._cache.fetched_at >= max_age:
            return None
        if key_id is not None and key_id not in self._cache.keys:
            return None  # the issuer may have rotated its keys
        return self._cache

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

        key_set = await self.fetch_json(self._read_url(configuration, "jwks_uri"))
        jwks = key_set.get("keys")
        keys = select_usable_keys(jwks if isinstance(jwks, list) else [])
        return _Metadata(configuration, keys, fetched_at=now)

    def _read_url(self, configuration: Mapping[str, Any], name: str) -> str:
        url = configuration.get(name)
        if not isinstance(url, str) or not is_secure_url(url):
            raise Unavailable(f"the configuration of {self._url} has no {name} with https://")
        return url


def read_key_hint(token: str) -> KeyHint:
    """Check the token's header, and return the key that it names. Raises InvalidToken."""
    header_segment, _, rest = token.partition(".")
    claims_segment = rest.partition(".")[0]
    header = _decode_segment(header_segment)
    claims = _decode_segment(claims_segment)

    if header.get("alg") != ALGORITHM:
        raise InvalidToken(f"its `alg` is {quote_claim(header.get('alg'))}, expected {ALGORITHM}")
    key_id = header.get("kid")
    if not isinstance(key_id, str):
        raise InvalidToken("its header has no `kid`")
    if "crit" in header:
        raise InvalidToken("its header requires an unsupported extension (`crit`)")

    issuer = claims.get("iss")
    return KeyHint(key_id, issuer if isinstance(issuer, str) else None)


def _decode_segment(segment: str) -> Mapping[str, Any]:
    """Decode a JSON object from URL-safe Base64 without padding."""
    padding = "=" * (-len(segment) % 4)
    try:
        value = json.loads(base64.b64decode(segment + padding, altchars=b"-_", validate=True))
    except binascii.Error, ValueError, RecursionError:
        value = None
    if not isinstance(value, dict):
        raise InvalidToken("it is not a JSON Web Token")
    return value


def _decode_signed_claims(token: str, key: RSAPublicKey) -> Mapping[str, Any]:
    """Return the claims after checking the signature."""
    try:
        payload = jwt.PyJWS(algorithms=[ALGORITHM]).decode(token, jwt.Key.load(key, ALGORITHM))
    except jwt.PyJWTError:
        # No `from error`: its message may quote the token.
        raise InvalidToken("its signature doesn't match the issuer's key") from None
    claims = json.loads(payload)
    assert isinstance(claims, dict), "read_key_hint checked it"
    return claims


def quote_claim(value: Any) -> str:
    """Return a value from a token or a provider, safe and short enough for a message."""
    return shorten(ascii(value), _MAX_QUOTED_LENGTH)


def select_usable_keys(jwks: list[Any]) -> Mapping[str, RSAPublicKey]:
    """Return the RSA signature keys of at least `MIN_KEY_BITS`, by id. Others are ignored."""
    keys: dict[str, RSAPublicKey] = {}
    for jwk in jwks:
        if not isinstance(jwk, dict) or not isinstance(jwk.get("kid"), str):
            continue
        if key := _parse_jwk(jwk):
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
    except jwt.PyJWTError, ValueError, TypeError:
        return None
    return key if isinstance(key, RSAPublicKey) and key.key_size >= MIN_KEY_BITS else None
