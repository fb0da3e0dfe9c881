"""Errors never contain a signed URL."""

import httpx
import pytest

from foretell.errors import AgentRejected
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.terraform.cloud.signed_urls import SignedUrlClient


async def test_an_unreadable_response_is_reported_without_its_path() -> None:
    def respond(request: httpx.Request) -> httpx.Response:
        return httpx.Response(200, headers={"Content-Encoding": "compress"})

    client = SignedUrlClient(UNRESTRICTED, httpx.MockTransport(respond))

    with pytest.raises(AgentRejected, match="cannot unpack the response") as caught:
        await client.get("https://store.example.test/v1/S3cr3t", "the log", require_https=True)

    assert "S3cr3t" not in caught.value.message
