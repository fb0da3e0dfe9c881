"""The page of a plan, its dialog, and its forms: review, override, plan again and cancel.

The dialog shows one change group, which the parameter `group` selects by the id of one of its
targets.
"""

import asyncio
from http import HTTPStatus
from operator import attrgetter
from urllib.parse import urlencode
from uuid import UUID

from fastapi import Request, Response
from fastapi.responses import HTMLResponse
from pydantic import BaseModel, NonNegativeInt

from foretell.errors import Conflict, InvalidRequest, NotFound
from foretell.frozen import replace
from foretell.model.inputs.target import explain_no_targets
from foretell.model.override import normalize_token_name
from foretell.model.plan import Plan, PlanStatus, ResultId, make_page_path
from foretell.model.roles import Role
from foretell.model.status.plan_report import OUTDATED_NOTE
from foretell.model.status.wait import describe_waits
from foretell.report.diffs.listing import Gap, Listing
from foretell.report.html.group_view import GroupView, find_inline_group, list_shared_objects
from foretell.report.html.plan_rows import TargetRow
from foretell.report.html.plan_view import PlanView
from foretell.report.html.query import Query
from foretell.report.html.stored_text import TextRef
from foretell.report.html.syntax import ColorBudget
from foretell.report.sections.headline_model import DisplayStatus
from foretell.server.api.approvals import PlanListing, find_terraform_plans
from foretell.server.api.bodies import OverrideBody
from foretell.server.api.requests import validate
from foretell.server.api.routes.overrides import require_person
from foretell.server.api.services import Services, get_services
from foretell.server.auth.dependencies import Access
from foretell.server.plans.retry import make_retry_key
from foretell.server.plans.succession import find_replaced_targets, find_succession
from foretell.server.plans.unread_files import find_unread_files
from foretell.server.steps.override import OverrideRequest, override
from foretell.server.steps.submit import Submission, cancel
from foretell.server.web.base import read_form, redirect, render_response
from foretell.server.web.plan_state import PlanState, load_plan_state
from foretell.server.web.plan_views import authorize_plan, load_view
from foretell.server.web.render import render
from foretell.server.web.review_marks import ReviewMarks


class _LinesQuery(BaseModel):
    """A `TextRef`, and a `Gap` in its listing."""

    result: UUID
    position: NonNegativeInt | None = None
    start: NonNegativeInt
    stop: NonNegativeInt | None = None


async def show_plan(request: Request) -> Response:
    """Show a plan's page. The query parameter `group` opens the dialog.

    After a refresh with an equal result, GitHub still links to the earlier plan. That plan's page
    redirects to the refresh.
    """
    return await _render_plan(request, "plan.html", is_page=True)


async def show_dialog(request: Request) -> Response:
    """Return the dialog's HTML without the rest of the page."""
    return await _render_plan(request, "plan/dialog.html", is_page=False)


async def show_lines(request: Request) -> Response:
    """Return the HTML that replaces a gap between the hunks of a diff."""
    access, plan = await authorize_plan(request)
    lines = validate(dict(request.query_params), _LinesQuery)
    query = Query.parse(request.query_params)
    ref = TextRef(ResultId(str(lines.result)), lines.position)
    listing = await _load_listing(get_services(request), plan, ref)

    # Outside the whole view, a gap comes from the hunk headers, which may not match the text.
    has_gap = listing.has_diff or bool(query.whole)
    if has_gap and lines.stop is not None and not lines.start < lines.stop <= len(listing.rows):
        raise NotFound("this object has no such lines. Reload the page")

    def render_lines() -> str:
        return render(
            "plan/lines.html",
            path=_make_path(access, plan),
            query=query,
            colors=ColorBudget(),
            ref=ref,
            sections=listing.expand(Gap(lines.start, lines.stop)) if has_gap else None,
        )

    return HTMLResponse(await asyncio.to_thread(render_lines))


async def save_review(request: Request) -> Response:
    """Set or remove the user's "Reviewed" mark on a change group.

    The form has the change group's `digest`, and `reviewed=true` to set the mark.
    """
    access, plan = await authorize_plan(request)
    form = await read_form(request)
    view = await load_view(request, access, plan)
    if form.get("digest") not in view.reviewable_digests:
        raise NotFound("this plan has no such change group. Reload the page")

    marks = _get_marks(request, access, plan, view)
    await marks.save(form["digest"], is_reviewed=form.get("reviewed") == "true")
    return Response(status_code=204)


async def override_rule(request: Request) -> Response:
    """Override a denial as the API does, and return to the dialog.

    Viewers get past `authorize_plan`, because `override` checks the person's permission itself.
    """
    services = get_services(request)
    access, plan = await authorize_plan(request)
    person = require_person(access.caller)
    dialog_url = f"{_make_path(access, plan)}?{request.query_params}"
    try:
        body = validate(await read_form(request), OverrideBody)
        override_request = OverrideRequest(
            plan.id, body.rule, body.reason, policy=body.policy, target=body.target
        )
        await override(services.store, services.clock, person, override_request)
    except (InvalidRequest, Conflict) as error:
        return await _render_refusal(request, access, plan, error, back_url=dialog_url)
    return redirect(dialog_url)


async def retry_plan(request: Request) -> Response:
    """Plan the errored targets again.

    If the form field `group` is set to a target's id, plan only the targets with the same error.
    """
    services = get_services(request)
    access, plan = await authorize_plan(request, Role.PLANNER)
    view = await load_view(request, access, plan)
    form = await read_form(request)

    target = _find_target(view, form["group"]) if "group" in form else None
    statuses = target.filters if target else view.count_by_filter
    has_errors = DisplayStatus.ERRORED in statuses
    if plan.status is not PlanStatus.COMPLETED or not has_errors:
        raise Conflict("only the errored targets of a completed plan can be planned again")

    retry = plan.request.repeat(retry_of=plan.id, retry_target=target.id if target else None)
    async with services.store.begin() as tx:
        idempotency_key = await make_retry_key(tx, plan, retry.retry_target, services.clock.now())
    submission = Submission(plan.workspace_id, plan.deployment_id, retry, idempotency_key)
    new_plan = await services.submit(submission)
    return redirect(_make_path(access, new_plan))


async def cancel_plan(request: Request) -> Response:
    """Cancel the plan unless it has already ended, and return to its page."""
    services = get_services(request)
    access, plan = await authorize_plan(request, Role.PLANNER)
    await cancel(services.store, services.clock, plan.id)
    return redirect(_make_path(access, plan))


async def _render_plan(request: Request, template: str, *, is_page: bool) -> Response:
    """Render the whole page or only its dialog. Both templates get the same variables.

    Args:
        is_page: Also load the inline diff, the pull request's state and the pending approvals.
    """
    services = get_services(request)
    access, plan = await authorize_plan(request)
    async with services.store.begin() as tx:
        succession = await find_succession(tx, plan, services.clock.now())

    current = succession.current
    if is_page and current and current.id != plan.id:
        return await _redirect_to_refresh(request, access, plan, current)

    query = Query.parse(request.query_params)
    view = await load_view(request, access, plan)
    reviewed = await _get_marks(request, access, plan, view).list_reviewed()

    terraform_plans = PlanListing()
    state = PlanState()
    if is_page:
        terraform_plans = await find_terraform_plans(request, access, view.report)
        state = await load_plan_state(request, plan, view)

    is_empty = view.report.status is PlanStatus.COMPLETED and not view.report.targets
    empty_reason = await _explain_empty_plan(services, plan) if is_empty else ""

    inline_group = await asyncio.to_thread(find_inline_group, view) if is_page else None
    dialog = None
    listings = {}
    replaced_by = None
    if query.group:
        dialog = await asyncio.to_thread(GroupView, view, _find_target(view, query.group), query)
        listings = {ref: await _load_listing(services, plan, ref) for ref in dialog.whole_refs}
        async with services.store.begin() as tx:
            replaced = await find_replaced_targets(tx, succession, view.report)
        replaced_by = replaced.get(dialog.target.id)

    def render_page() -> str:
        return render(
            template,
            user=access.caller,
            has_role=require_person(access.caller).has_role,
            plan=view,
            path=_make_path(access, plan),
            query=query,
            link=query.link,
            colors=ColorBudget(),
            reviewed=reviewed,
            succession=succession,
            newer_plan=succession.newer_id,
            replaced_by=replaced_by,
            waits=describe_waits(view.report.waits),
            can_override=not (succession.is_superseded or replaced_by),
            can_retry=not (succession.is_superseded or succession.newer_id),
            unread_files=find_unread_files(succession.head_plans) if current else (),
            workspace=access.workspace,
            state=state,
            outdated_note=OUTDATED_NOTE if plan.is_outdated else None,
            approvals=terraform_plans,
            empty_reason=empty_reason,
            retry_of=plan.request.retry_of,
            inline_group=inline_group,
            list_shared_objects=list_shared_objects,
            dialog=dialog,
            listings=listings,
        )

    return HTMLResponse(await asyncio.to_thread(render_page))


async def _render_refusal(
    request: Request, access: Access, plan: Plan, error: InvalidRequest | Conflict, *, back_url: str
) -> Response:
    """Show why an override wasn't recorded, with links to its form and to any newer plan."""
    services = get_services(request)
    async with services.store.begin() as tx:
        succession = await find_succession(tx, plan, services.clock.now())
    newer_id = succession.newer_id if succession.is_superseded else None

    message = error.message
    status = HTTPStatus.CONFLICT
    if isinstance(error, InvalidRequest):
        problems = (f"{problem.field}: {problem.message}" for problem in error.problems)
        message = "; ".join(problems) or message
        status = HTTPStatus.UNPROCESSABLE_CONTENT
    return render_response(
        request,
        "plan/refused.html",
        status,
        message=message[:1].upper() + message[1:],
        back_url=back_url,
        newer_url=newer_id and _make_path(access, replace(plan, id=newer_id)),
    )


async def _redirect_to_refresh(
    request: Request, access: Access, plan: Plan, refresh: Plan
) -> Response:
    """Redirect with the same filters and dialog. A target has a different id in each plan."""
    params = dict(request.query_params)
    if old_id := params.pop("group", None):
        old_row = _find_target(await load_view(request, access, plan), old_id)
        identify = attrgetter("deployment", "ref", "is_base_config")
        for row in (await load_view(request, access, refresh)).targets.values():
            if identify(row.rollup.target) == identify(old_row.rollup.target):
                params["group"] = row.id
    return redirect(f"{_make_path(access, refresh)}?{urlencode(params)}".rstrip("?"))


async def _load_listing(services: Services, plan: Plan, ref: TextRef) -> Listing:
    """Load all lines of an object or document. Raises NotFound unless it belongs to the plan."""
    async with services.store.begin() as tx:
        status_and_result = await tx.get_result(plan.id, ref.result_id)
    if status_and_result is None:
        raise NotFound("this plan has no such result. Reload the page")

    _, result = status_and_result
    if ref.position is not None and ref.position >= len(result.resources):
        raise NotFound("this plan has no such object. Reload the page")
    return await asyncio.to_thread(ref.make_listing, result)


async def _explain_empty_plan(services: Services, plan: Plan) -> str:
    """Return why the plan has no targets, such as the selector that excludes all of them."""
    async with services.store.begin() as tx:
        inputs = await tx.get_plan_inputs(plan)
    try:
        return await services.selectors.run(
            explain_no_targets, inputs.deployment, inputs.inventory, plan.request
        )
    except InvalidRequest as error:
        return error.message


def _get_marks(request: Request, access: Access, plan: Plan, view: PlanView) -> ReviewMarks:
    person = normalize_token_name(access.caller.name)
    return ReviewMarks(get_services(request).store, plan, view, person)


def _find_target(view: PlanView, id: str) -> TargetRow:
    if id not in view.targets:
        raise NotFound(f"this plan has no target {id!r}")
    return view.targets[id]


def _make_path(access: Access, plan: Plan) -> str:
    return make_page_path(
        access.workspace.slug, access.deployment_slug or plan.deployment_id, plan.id
    )
