"""Download from a URL that a repository's files name."""

import asyncio
import os
import ssl
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import lru_cache
from urllib.parse import urljoin

from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest, Unavailable
from foretell.system.http import (
    UNAVAILABLE_STATUSES,
    HttpClient,
    HttpOptions,
    Response,
    RetryPolicy,
    make_default_tls_context,
)
from foretell.system.network import UNRESTRICTED, Network, TlsFiles
from foretell.text.urls import Url, parse_url

_MAX_REDIRECTS = 5
_RETRIES = RetryPolicy(
    attempts=3, max_delay=timedelta(seconds=10), statuses=UNAVAILABLE_STATUSES | {408, 429, 500}
)


@dataclass(frozen=True, slots=True)
class Downloader:
    """Follows redirects, and retries temporary errors.

    `authorization` is sent only to the server of the requested URL, and never after it redirects.
    """

    network: Network
    max_bytes: int
    authorization: str = field(default="", repr=False)
    tls: TlsFiles = field(default_factory=TlsFiles)
    timeout: timedelta = timedelta(minutes=2)

    async def read(self, url: Url) -> bytes:
        """Return a file. Raises AgentUnavailable if a retry may help, else AgentRejected."""
        response = await self.request(url)
        if response.status != 200:
            raise AgentRejected(f"cannot download {url}: status {response.status}")
        return response.body

    async def request(self, url: Url, accept: str = "*/*") -> Response:
        """Return the response. Raises as `read` does, except for a status below 500."""
        name = str(url).partition("?")[0]  # the query may have a signature
        try:
            async with asyncio.timeout(self.timeout.total_seconds()):
                response = await self._follow_redirects(url, accept)
        except TimeoutError:
            raise AgentUnavailable(f"cannot download {name}: timed out") from None
        except Unavailable as error:
            raise AgentUnavailable(error.message) from error
        except InvalidRequest as error:
            raise AgentRejected(f"cannot download {name}: {error.message}") from error
        if response.status >= 500 or response.status in _RETRIES.statuses:
            raise AgentUnavailable(f"cannot download {name}: status {response.status}")
        return response

    async def _follow_redirects(self, first: Url, accept: str) -> Response:
        url = first
        for _ in range(_MAX_REDIRECTS + 1):
            is_own = url.origin == first.origin
            headers = {"Accept": accept}
            if is_own and self.authorization:
                headers["Authorization"] = self.authorization
            response = await self._send(url, headers)
            if response.status // 100 != 3 or "location" not in response.headers:
                # Another server must not ask for credentials in the name of the first one.
                return response if is_own else replace(response, headers={})
            try:
                url = parse_url(urljoin(str(url), response.headers["location"]))
            except ValueError:
                raise InvalidRequest("it redirects to an invalid URL") from None
        raise InvalidRequest(f"more than {_MAX_REDIRECTS} redirects")

    async def _send(self, url: Url, headers: dict[str, str]) -> Response:
        proxy = await self.network.choose_proxy(url)
        options = HttpOptions(
            tls=_make_tls_context(self.tls, os.getenv("SSL_CERT_FILE"), os.getenv("SSL_CERT_DIR")),
            retry_policy=_RETRIES,
            max_bytes=self.max_bytes,
            network=UNRESTRICTED if proxy else self.network,
            uses_proxy=False,
            proxy=proxy,
        )
        async with HttpClient(url.origin, options) as http:
            return await http.request("GET", url.path, headers=headers)


@lru_cache(maxsize=16)
def _make_tls_context(files: TlsFiles, *_variables: str | None) -> ssl.SSLContext:
    """Return a context that trusts what helm trusts. Loading the machine's CAs is slow."""
    try:
        context = make_default_tls_context()
        context.load_default_certs()
        if files.ca:
            context.load_verify_locations(files.ca)
        if files.certificate:
            context.load_cert_chain(files.certificate, files.key or None)
    except OSError as error:
        raise InvalidRequest(f"cannot read a CA or a certificate: {error.strerror}") from error
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Go accepts CAs that this flag refuses
    if files.skips_verification:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
