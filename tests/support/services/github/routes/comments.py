"""Comments on pull requests, and reactions."""

from tests.support.services.github import shapes
from tests.support.services.github.models import ApiError, Comment
from tests.support.services.github.request import (
    Request,
    Response,
    Route,
    make_validation_error,
    paginate,
)
from tests.support.services.github.state import GithubState

BODY_LIMIT = 65_536
_READ = (("pull_requests", "read"), ("issues", "read"))
_WRITE = (("pull_requests", "write"), ("issues", "write"))
_REACTIONS = ("+1", "-1", "laugh", "confused", "heart", "hooray", "rocket", "eyes")


def _serialize(github: GithubState, comment: Comment) -> object:
    return shapes.comment(comment, github.apps.get(comment.app) if comment.app else None)


def _find_comment(github: GithubState, request: Request) -> Comment:
    comment = github.comments.get(request.get_path_number("comment_id"))
    if comment is None or comment.repo is not request.repo(github):
        raise ApiError(404, "Not Found")
    return comment


def _read_body(request: Request) -> str:
    body = request.get_body_text("body")
    if not body:
        raise make_validation_error("body", "body can't be blank")
    if len(body) > BODY_LIMIT:
        raise make_validation_error(
            "data", f"Body is too long (maximum is {BODY_LIMIT} characters)"
        )
    return body


def _list(github: GithubState, request: Request) -> Response:
    pull = github.pull(request.repo(github), request.get_path_number("issue_number"))
    comments = github.list_comments(pull.repo.full_name, pull.number)
    return paginate(request, comments, lambda comment: _serialize(github, comment))


def _create(github: GithubState, request: Request) -> Response:
    pull = github.pull(request.repo(github), request.get_path_number("issue_number"))
    actor = request.actor
    comment = github.add_comment(
        pull.repo.full_name, pull.number, actor.login, _read_body(request), app=actor.app
    )
    return Response(201, _serialize(github, comment))


def _get(github: GithubState, request: Request) -> Response:
    return Response(200, _serialize(github, _find_comment(github, request)))


def _update(github: GithubState, request: Request) -> Response:
    comment = _find_comment(github, request)
    if comment.author != request.actor.login and request.actor.app is not None:
        raise ApiError(403, "Resource not accessible by integration")
    comment.body = _read_body(request)
    comment.updated_at = github.clock.now()
    comment.writes += 1
    return Response(200, _serialize(github, comment))


def _delete(github: GithubState, request: Request) -> Response:
    del github.comments[_find_comment(github, request).id]
    return Response(204)


def _list_reactions(github: GithubState, request: Request) -> Response:
    comment = _find_comment(github, request)
    at = github.clock.now()
    numbered = list(enumerate(comment.reactions, comment.id * 10))
    return paginate(request, numbered, lambda item: shapes.reaction(item[0], *item[1], at))


def _add_reaction(github: GithubState, request: Request) -> Response:
    comment = _find_comment(github, request)
    content = request.get_body_text("content")
    if content not in _REACTIONS:
        raise make_validation_error("content", f"expected one of {', '.join(_REACTIONS)}")
    reaction = (request.actor.login, content)
    status = 200 if reaction in comment.reactions else 201
    if status == 201:
        comment.reactions.append(reaction)
    number = comment.id * 10 + comment.reactions.index(reaction)
    return Response(status, shapes.reaction(number, *reaction, github.clock.now()))


_COMMENT = "/repos/{owner}/{repo}/issues/comments/{comment_id}"
_COMMENTS = "/repos/{owner}/{repo}/issues/{issue_number}/comments"
ROUTES = (
    Route("GET", _COMMENTS, _READ, _list),
    Route("POST", _COMMENTS, _WRITE, _create),
    Route("GET", _COMMENT, _READ, _get),
    Route("PATCH", _COMMENT, _WRITE, _update),
    Route("DELETE", _COMMENT, _WRITE, _delete),
    Route("GET", f"{_COMMENT}/reactions", _READ, _list_reactions),
    Route("POST", f"{_COMMENT}/reactions", _WRITE, _add_reaction),
)
