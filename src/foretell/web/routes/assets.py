"""Styles, scripts and the icon."""

from fastapi import Request, Response

from foretell.domain.errors import NotFound
from foretell.web.render import load_assets

_MEDIA_TYPES = {"css": "text/css", "js": "text/javascript", "svg": "image/svg+xml"}


async def get_asset(request: Request) -> Response:
    """Send a static file. It needs no session, because the sign-in page uses it."""
    name = request.path_params["name"]
    if name not in load_assets():
        raise NotFound(f"file {name!r} not found")
    headers = {"Cache-Control": "public, max-age=31536000, immutable"}
    return Response(load_assets()[name], 200, headers, _MEDIA_TYPES[name.rpartition(".")[2]])
