"""Requests and responses of the stand-in's routes."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar

from tests.services.github.shapes import API
from tests.services.github.state import Actor, Refused, Repo
from tests.services.github.world import World

T = TypeVar("T")
MAX_PAGE = 100


@dataclass(frozen=True, slots=True)
class Request:
    """`parts` are the variable parts of the path."""

    method: str
    path: str
    query: Mapping[str, str]
    body: Mapping[str, Any]
    actor: Actor
    parts: Mapping[str, str]

    def repo(self, world: World) -> Repo:
        """Return the repository in the path, if the token can use it."""
        full_name = f"{self.parts['owner']}/{self.parts['repo']}".lower()
        allowed = self.actor.repositories
        if allowed is not None and full_name not in allowed:
            raise Refused(404, "Not Found")
        return world.repo(full_name)

    def number(self, name: str) -> int:
        """Return a number in the path."""
        return int(self.parts[name])

    def text(self, name: str, *, limit: int | None = None) -> str:
        """Return a text of the body, or "". Raises Refused with 422 above `limit` characters."""
        text = self.body.get(name) or ""
        if not isinstance(text, str):
            raise make_validation_error(name, f"{name} is not a string")
        if limit is not None and len(text) > limit:
            raise make_validation_error(name, f"{name} is too long (maximum is {limit} characters)")
        return text


@dataclass(frozen=True, slots=True)
class Response:
    """`body` is sent as JSON. None sends no body."""

    status: int
    body: Any = None
    headers: Mapping[str, str] = field(default_factory=dict)

    @property
    def content(self) -> bytes:
        """Return the encoded body."""
        return b"" if self.body is None else json.dumps(self.body).encode()


@dataclass(frozen=True, slots=True)
class Route:
    """One of the permissions in `needs` is enough. Without any, the App itself has to call."""

    method: str
    template: str
    needs: Sequence[tuple[str, str]]
    handler: Callable[[World, Request], Response]


def make_validation_error(field: str, message: str) -> Refused:
    """Return GitHub's error 422."""
    problem = {"resource": "Record", "code": "custom", "field": field, "message": message}
    return Refused(422, "Validation Failed", [problem])


def paginate(
    request: Request, items: Sequence[T], serialize: Callable[[T], Any], list_key: str = ""
) -> Response:
    """Return a page of a list with the links to others (REST docs, "Using pagination")."""
    size = min(int(request.query.get("per_page", "30")), MAX_PAGE)
    number = max(int(request.query.get("page", "1")), 1)
    page = [serialize(item) for item in items[(number - 1) * size : number * size]]
    headers = (
        {"link": _format_next_link(request, size, number + 1)} if number * size < len(items) else {}
    )
    body = {"total_count": len(items), list_key: page} if list_key else page
    return Response(200, body, headers)


def _format_next_link(request: Request, size: int, number: int) -> str:
    return f'<{API}{request.path}?per_page={size}&page={number}>; rel="next"'
