"""Pull requests, their changed files, and permissions of collaborators."""

from tests.services.github import shapes
from tests.services.github.request import Request, Response, Route, paginate
from tests.services.github.state import Refused
from tests.services.github.world import World

_READ = (("pull_requests", "read"),)
_METADATA = (("metadata", "read"),)
_FILES_LISTED = 3000


def _list(world: World, request: Request) -> Response:
    repo = request.repo(world)
    state = request.query.get("state", "open")
    pulls = [
        pull for pull in world.pulls.values() if pull.repo is repo and state in (pull.state, "all")
    ]
    pulls.sort(key=lambda pull: -pull.number)
    return paginate(request, pulls, shapes.pull)


def _get(world: World, request: Request) -> Response:
    pull = world.pull(request.repo(world), request.number("pull_number"))
    return Response(200, shapes.full_pull(pull))


def _list_files(world: World, request: Request) -> Response:
    pull = world.pull(request.repo(world), request.number("pull_number"))
    files = pull.files[:_FILES_LISTED]
    return paginate(request, files, lambda path: shapes.changed_file(pull, path))


def _list_for_commit(world: World, request: Request) -> Response:
    repo = request.repo(world)
    sha = request.parts["commit_sha"]
    pulls = [
        pull
        for pull in world.pulls.values()
        if pull.repo is repo and sha in (pull.sha, *pull.older_shas)
    ]
    return paginate(request, pulls, shapes.pull)


def _get_permission(world: World, request: Request) -> Response:
    repo = request.repo(world)
    login = request.parts["username"]
    role = repo.permissions.get(login, "none")
    if role == "unknown":
        raise Refused(404, f"{login} is not a user")
    coarse = {"maintain": "write", "triage": "read"}.get(role, role)
    user = {**shapes.user(login), "role_name": role}
    return Response(200, {"permission": coarse, "role_name": role, "user": user})


def _get_repository(world: World, request: Request) -> Response:
    return Response(200, shapes.repository(request.repo(world)))


_PULLS = "/repos/{owner}/{repo}/pulls"
ROUTES = (
    Route("GET", "/repos/{owner}/{repo}", _METADATA, _get_repository),
    Route("GET", _PULLS, _READ, _list),
    Route("GET", _PULLS + "/{pull_number}", _READ, _get),
    Route("GET", _PULLS + "/{pull_number}/files", _READ, _list_files),
    Route("GET", "/repos/{owner}/{repo}/commits/{commit_sha}/pulls", _READ, _list_for_commit),
    Route(
        "GET",
        "/repos/{owner}/{repo}/collaborators/{username}/permission",
        _METADATA,
        _get_permission,
    ),
)
