"""The list of Actions caches, with only the fields that the action reads."""

from tests.support.services.github.request import Request, Response, Route, paginate
from tests.support.services.github.state import GithubState


def _list(github: GithubState, request: Request) -> Response:
    caches = [
        cache
        for cache in reversed(github.caches)
        if cache["key"].startswith(request.query.get("key", ""))
        and request.query.get("ref") in (None, cache["ref"])
    ]
    return paginate(request, caches, dict, "actions_caches")


ROUTES = (Route("GET", "/repos/{owner}/{repo}/actions/caches", [("actions", "read")], _list),)
