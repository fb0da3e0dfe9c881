"""Call a stand-in without a socket."""

from typing import Any

import httpx


def call_in_process(app: Any) -> Any:
    """Return a transport for `Options.transport` that calls the ASGI application `app`.

    A ConnectionError of the application breaks the connection.
    """
    transport = httpx.ASGITransport(app=app)

    async def send(request: httpx.Request) -> httpx.Response:
        try:
            return await transport.handle_async_request(request)
        except ConnectionError as error:
            raise httpx.ReadError(str(error), request=request) from error

    return httpx.MockTransport(send)
