"""Check runs, which only Apps can write, and commit statuses.

Source: REST docs, "Check runs" and "Commit statuses".
"""

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from tests.services.github import shapes
from tests.services.github.request import Request, Response, Route, make_validation_error, paginate
from tests.services.github.state import Check, Refused, StatusRow
from tests.services.github.world import World

TEXT_LIMIT = 65_535
NAME_LIMIT = 255
ANNOTATIONS_PER_CALL = 50
STATUSES_PER_CONTEXT = 1000
_READ = (("checks", "read"),)
_WRITE = (("checks", "write"),)
_STATUSES = ("queued", "in_progress", "completed")
_CONCLUSIONS = (
    "action_required",
    "cancelled",
    "failure",
    "neutral",
    "success",
    "skipped",
    "timed_out",
)


def _serialize(world: World, check: Check) -> dict[str, Any]:
    return shapes.check(check, world.apps[check.app])


def _find_check(world: World, request: Request) -> Check:
    check = world.checks.get(request.number("check_run_id"))
    if check is None or check.repo is not request.repo(world):
        raise Refused(404, "Not Found")
    return check


def _find_own_check(world: World, request: Request) -> Check:
    check = _find_check(world, request)
    if request.actor.app != check.app:
        raise Refused(403, "Invalid app_id `0` - check run can only be modified by its creator.")
    return check


def _create(world: World, request: Request) -> Response:
    if request.actor.app is None:
        raise Refused(403, "You must authenticate via a GitHub App.")
    for name in ("name", "head_sha"):
        if not request.text(name):
            raise make_validation_error(name, f"{name} wasn't supplied")
    check = Check(
        id=next(world.ids),
        repo=request.repo(world),
        app=request.actor.app,
        head_sha=request.text("head_sha"),
        name=request.text("name", limit=NAME_LIMIT),
        started_at=world.clock.now(),
    )
    _write(check, request, world.clock.now())
    world.checks[check.id] = check
    return Response(201, _serialize(world, check))


def _update(world: World, request: Request) -> Response:
    check = _find_own_check(world, request)
    _write(check, request, world.clock.now())
    check.writes += 1
    return Response(200, _serialize(world, check))


def _write(check: Check, request: Request, now: datetime) -> None:
    body = request.body
    _validate_body(body)
    output = body.get("output")
    if output is not None:
        _write_output(check, output)
    check.name = request.text("name", limit=NAME_LIMIT) or check.name
    check.external_id = request.text("external_id") or check.external_id
    check.details_url = request.text("details_url") or check.details_url
    check.actions = body.get("actions", check.actions)
    check.status = body.get("status") or check.status
    conclusion = body.get("conclusion")
    if conclusion:
        check.status, check.conclusion = "completed", conclusion
        check.completed_at = now
    elif "status" in body:
        check.conclusion = check.completed_at = None


def _validate_body(body: Mapping[str, Any]) -> None:
    status, conclusion = body.get("status"), body.get("conclusion")
    if status is not None and status not in _STATUSES:
        raise make_validation_error("status", f"{status} is not included in the list")
    if conclusion is not None and conclusion not in _CONCLUSIONS:
        raise make_validation_error("conclusion", f"{conclusion} is not included in the list")
    if status == "completed" and not conclusion:
        raise make_validation_error("conclusion", "conclusion is missing")
    if len(body.get("actions", ())) > 3:
        raise make_validation_error("actions", "at most 3 actions")


def _write_output(check: Check, output: Mapping[str, Any]) -> None:
    if not output.get("title") or output.get("summary") is None:
        raise make_validation_error("output", "title and summary are needed")
    for name in ("title", "summary", "text"):
        if len(output.get(name) or "") > TEXT_LIMIT:
            raise make_validation_error(name, f"Only {TEXT_LIMIT} characters are allowed")
    added = output.get("annotations", ())
    if len(added) > ANNOTATIONS_PER_CALL:
        raise make_validation_error("annotations", f"at most {ANNOTATIONS_PER_CALL} annotations")
    check.output = {name: output.get(name) for name in ("title", "summary", "text")}
    check.annotations.extend(added)


def _get(world: World, request: Request) -> Response:
    return Response(200, _serialize(world, _find_check(world, request)))


def _list_annotations(world: World, request: Request) -> Response:
    return paginate(request, _find_check(world, request).annotations, shapes.annotation)


def _list_for_commit(world: World, request: Request) -> Response:
    checks = world.list_checks(request.repo(world).full_name, request.parts["ref"])
    for name in ("check_name", "app_id"):
        if value := request.query.get(name):
            checks = [check for check in checks if str(_get_filter_value(check, name)) == value]
    checks.sort(key=lambda check: -check.id)
    return paginate(request, checks, lambda check: _serialize(world, check), list_key="check_runs")


def _get_filter_value(check: Check, name: str) -> object:
    return check.name if name == "check_name" else check.app


def _set_status(world: World, request: Request) -> Response:
    repo, sha = request.repo(world), request.parts["sha"]
    context = request.text("context", limit=255) or "default"
    state = request.text("state")
    if state not in ("error", "failure", "pending", "success"):
        raise make_validation_error("state", f"{state} is not included in the list")
    same_context = [
        status
        for status in world.statuses
        if status.repo is repo and status.sha == sha and status.context == context
    ]
    if len(same_context) >= STATUSES_PER_CONTEXT:
        raise make_validation_error(
            "base", "This SHA and context has reached the maximum number of statuses."
        )
    status = StatusRow(
        id=next(world.ids),
        repo=repo,
        sha=sha,
        context=context,
        state=state,
        description=request.text("description", limit=140),
        target_url=request.text("target_url"),
        creator=request.actor.login,
        created_at=world.clock.now(),
    )
    world.statuses.append(status)
    return Response(201, shapes.status(status))


_RUNS = "/repos/{owner}/{repo}/check-runs"
ROUTES = (
    Route("POST", _RUNS, _WRITE, _create),
    Route("GET", _RUNS + "/{check_run_id}", _READ, _get),
    Route("PATCH", _RUNS + "/{check_run_id}", _WRITE, _update),
    Route("GET", _RUNS + "/{check_run_id}/annotations", _READ, _list_annotations),
    Route("GET", "/repos/{owner}/{repo}/commits/{ref}/check-runs", _READ, _list_for_commit),
    Route("POST", "/repos/{owner}/{repo}/statuses/{sha}", (("statuses", "write"),), _set_status),
)
