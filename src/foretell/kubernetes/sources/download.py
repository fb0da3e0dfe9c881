"""Download a file that a kustomization names."""

from dataclasses import replace
from urllib.parse import urljoin

from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest, Unavailable
from foretell.kubernetes.helm.client import MAX_OUTPUT_BYTES
from foretell.system.http import HttpClient, HttpOptions, Response, RetryPolicy
from foretell.system.network import Network
from foretell.text.urls import Url, parse_url

_MAX_REDIRECTS = 5


async def download_file(url: Url, network: Network) -> bytes:
    """Return the content of a public file. Sends no credentials.

    Raises AgentUnavailable if a retry may help, else AgentRejected.
    """
    try:
        response = await _follow_redirects(url, network)
    except Unavailable as error:
        raise AgentUnavailable(error.message) from error
    except InvalidRequest as error:
        raise AgentRejected(f"cannot download {url}: {error.message}") from error
    if response.status != 200:
        error_type = AgentUnavailable if response.status >= 500 else AgentRejected
        raise error_type(f"cannot download {url}: status {response.status}")
    return response.body


async def _follow_redirects(url: Url, network: Network) -> Response:
    options = HttpOptions(
        retry_policy=RetryPolicy(attempts=2), max_bytes=MAX_OUTPUT_BYTES, network=network
    )
    for _ in range(_MAX_REDIRECTS + 1):
        async with HttpClient(str(replace(url, path="")), options) as http:
            response = await http.request("GET", url.path)
        if response.status // 100 != 3 or "location" not in response.headers:
            return response
        try:
            url = parse_url(urljoin(str(url), response.headers["location"]))
        except ValueError:
            raise InvalidRequest("it redirects to an invalid URL") from None
    raise InvalidRequest(f"more than {_MAX_REDIRECTS} redirects")
