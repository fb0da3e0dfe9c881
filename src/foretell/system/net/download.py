"""Download from a URL in a repository's files, such as that of a Helm chart.

The URL and its redirects are untrusted. So each redirect is a new request, which `Network` checks
again, and the `Authorization` header and the client certificate go only to the origin (scheme, host
and port) of the requested URL.
"""

import asyncio
from collections.abc import Mapping
from datetime import timedelta
from urllib.parse import urlencode, urljoin

from msgspec import field

from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest, Unavailable
from foretell.frozen import Frozen, NoRepr, replace
from foretell.prose import compose
from foretell.system.net.allowed_servers import Network
from foretell.system.net.http import (
    UNAVAILABLE_STATUSES,
    HttpClient,
    HttpOptions,
    Response,
    ResponseTooLarge,
    RetryPolicy,
)
from foretell.system.net.tls import TlsFiles, load_tls_files
from foretell.text.urls import Url, parse_url

_MAX_REDIRECTS = 5
_RETRIES = RetryPolicy(
    attempts=3, max_delay=timedelta(seconds=10), statuses=UNAVAILABLE_STATUSES | {408, 429, 500}
)


class DownloadTooLarge(AgentRejected):
    """A response is larger than `Downloader.max_bytes`."""


class Downloader(Frozen):
    """Follows redirects, and retries temporary errors.

    Attributes:
        authorization: The value of the `Authorization` header, or "" for none.
        timeout: The limit for a whole download, including its redirects and retries.
        decompresses: Whether `Content-Encoding` is undone. If not, the bytes stay as sent.
    """

    network: Network
    max_bytes: int
    authorization: NoRepr[str] = ""
    tls: TlsFiles = field(default_factory=TlsFiles)
    timeout: timedelta = timedelta(minutes=2)
    decompresses: bool = True

    def for_link(self, source: Url, destination: Url) -> Downloader:
        """Return the downloader for a URL that the server at `source` has supplied.

        Another origin gets neither the `Authorization` header nor the client certificate. It's
        verified with the same CAs, because a private repository's storage often shares its CA.
        """
        if destination.origin == source.origin:
            return self
        return replace(self, authorization="", tls=replace(self.tls, certificate="", key=""))

    async def read(self, url: Url) -> bytes:
        """Return a file. Raises AgentUnavailable if a retry may help, else AgentRejected."""
        response = await self.request(url)
        if response.status != 200:
            text = compose(t"cannot download {_omit_query(url)}: status {response.status}")
            is_refusal = response.status in (401, 403)
            raise AgentRejected(text.advise(t"Check the credentials") if is_refusal else text)
        return response.body

    async def request(
        self, url: Url, accept: str = "*/*", *, form: Mapping[str, str] | None = None
    ) -> Response:
        """Return the final response, which may have a status such as 401 or 404.

        If a redirect has led to another origin, the response has no headers. A `form` is sent
        with POST, and like the `Authorization` header only to the origin of `url`.

        Raises:
            AgentUnavailable: A later retry may help: no response, or status 408, 429 or 5xx.
            AgentRejected: A retry won't help, for example because the host isn't allowed.
        """
        shown_url = _omit_query(url)
        try:
            async with asyncio.timeout(self.timeout.total_seconds()):
                response = await self._follow_redirects(url, accept, form)
        except TimeoutError:
            hint = self.network.describe_unused_proxy(url)
            seconds = self.timeout.total_seconds()
            raise AgentUnavailable(
                f"cannot download {shown_url}: timed out after {seconds:g} s{hint}"
            ) from None
        except Unavailable as error:
            raise AgentUnavailable(error.message) from error
        except InvalidRequest as error:
            error_type = DownloadTooLarge if isinstance(error, ResponseTooLarge) else AgentRejected
            raise error_type(compose(t"cannot download {shown_url}: {error.text}")) from error

        if response.status >= 500 or response.status in _RETRIES.statuses:
            raise AgentUnavailable(f"cannot download {shown_url}: status {response.status}")
        return response

    async def _follow_redirects(
        self, requested_url: Url, accept: str, form: Mapping[str, str] | None
    ) -> Response:
        url = requested_url
        for _ in range(_MAX_REDIRECTS + 1):
            is_same_origin = url.origin == requested_url.origin
            downloader = self.for_link(requested_url, url)
            response = await downloader._send(url, accept, form if is_same_origin else None)

            is_redirect = 300 <= response.status < 400 and "location" in response.headers
            if not is_redirect:
                # Drop the headers of another origin. With `WWW-Authenticate`, it could make the
                # caller send it the credentials for the requested server.
                return response if is_same_origin else replace(response, headers={})

            try:
                url = parse_url(urljoin(str(url), response.headers["location"]))
            except ValueError:
                raise InvalidRequest("it redirects to an invalid URL") from None
        raise InvalidRequest(f"more than {_MAX_REDIRECTS} redirects: use the final URL")

    async def _send(self, url: Url, accept: str, form: Mapping[str, str] | None) -> Response:
        headers = {"Accept": accept}
        if self.authorization:
            headers["Authorization"] = self.authorization

        options = HttpOptions(
            tls=load_tls_files(self.tls),
            retry_policy=_RETRIES,
            max_bytes=self.max_bytes,
            network=self.network,
            decompresses=self.decompresses,
        )
        async with HttpClient(url.origin, options) as http:
            if form is None:
                return await http.request("GET", url.path, headers=headers)
            headers["Content-Type"] = "application/x-www-form-urlencoded"
            body = urlencode(form).encode()
            return await http.request("POST", url.path, body=body, headers=headers, idempotent=True)


def _omit_query(url: Url) -> str:
    """Return the URL for an error message. The query may have a signature."""
    return str(url).partition("?")[0]
