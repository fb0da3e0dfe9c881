"""Build successful JSON responses, with ETags for clients that poll. Errors: `problems.py`."""

from collections.abc import Mapping
from hashlib import blake2b

from fastapi import Request, Response

from foretell.frozen import Frozen

_CACHE_CONTROL = "private, no-cache"
"""Only the client may cache the response, and has to revalidate it by its ETag."""


class ETaggedDocument(Frozen):
    """An encoded document with its ETag."""

    body: bytes
    etag: str


def add_etag(body: bytes) -> ETaggedDocument:
    """Return `body` together with its ETag, which is a hash of `body`."""
    return ETaggedDocument(body, f'"{blake2b(body, digest_size=16).hexdigest()}"')


def make_json_response(
    body: bytes, status: int = 200, headers: Mapping[str, str] | None = None
) -> Response:
    """Return a response with encoded JSON."""
    headers = {"Cache-Control": _CACHE_CONTROL, **(headers or {})}
    return Response(body, status, headers, media_type="application/json")


def make_etag_response(request: Request, document: ETaggedDocument) -> Response:
    """Return the document, or 304 if the request has its ETag in `If-None-Match`."""
    headers = {"ETag": document.etag, "Cache-Control": _CACHE_CONTROL}
    if_none_match = request.headers.get("if-none-match", "")
    tags = [tag.strip().removeprefix("W/") for tag in if_none_match.split(",")]
    if request.method == "GET" and (document.etag in tags or "*" in tags):
        return Response(status_code=304, headers=headers)
    return Response(document.body, headers=headers, media_type="application/json")
