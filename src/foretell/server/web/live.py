"""Update the page of a computing plan with server-sent events.

An event without a name contains HTML fragments, which htmx swaps into the page. The event `reload`
reloads the page, and `end` closes the connection. After a reconnect, the rows of all settled
targets are sent again.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import suppress

from fastapi import Request, Response
from fastapi.responses import StreamingResponse

from foretell.errors import NotFound, Unavailable
from foretell.model.plan import PlanId
from foretell.report.html.paging import ROWS_PER_PAGE, select_page
from foretell.report.html.plan_view import PlanView
from foretell.report.html.query import Query
from foretell.server.api.routes.plans import EVENT_STREAM, STREAM_HEADERS
from foretell.server.api.services import get_services
from foretell.server.web import plan
from foretell.server.web.access import SignInRequired
from foretell.server.web.render import render

_RELOAD, _END, _HEARTBEAT = "event: reload\n\nevent: end\n\n", "event: end\n\n", ": computing\n\n"
_PAUSE_FACTOR = 4
"""After an update, pause this many times as long as it took, so large plans update less often."""


async def follow_plan(request: Request) -> Response:
    """Stream the updates of a plan's page.

    A page that was rendered before the plan had targets sends the parameter `is_empty`. That page
    is reloaded once the targets are known.
    """
    _, stored_plan = await plan.authorize_plan(request)
    updater = _PageUpdater(Query.parse(request.query_params), "is_empty" in request.query_params)
    events = _stream_events(request, stored_plan.id, updater)
    return StreamingResponse(events, media_type=EVENT_STREAM, headers=STREAM_HEADERS)


class _PageUpdater:
    """Tracks the rows that one browser has received."""

    def __init__(self, query: Query, is_page_empty: bool) -> None:
        self._query = query
        self._is_page_empty = is_page_empty
        self._sent_keys: set[tuple[str, str, str]] = set()

    def render_update(self, view: PlanView, newer_plan: PlanId | None) -> str:
        """Return the events that bring the page up to date."""
        if self._is_page_empty:
            return _HEARTBEAT if view.is_computing and not view.targets else _RELOAD
        # The page has no rows for applications, because they appear while the plan runs.
        # It also has rows for targets that turn out to be unaffected, or that get replaced.
        targets = view.report.targets
        if not view.is_computing and any(
            row.target.parent_id or row.target.deployment or not row.is_affected for row in targets
        ):
            return _RELOAD
        shown = set(view.targets)
        if len(shown) > ROWS_PER_PAGE:
            if not view.is_computing:
                return _RELOAD  # the worst targets now come first, so each page has other rows
            page = select_page(view.select_targets(self._query), self._query.page)
            shown = {row.id for row in page.rows}
        # The key includes title and icon, because rules can change them after a target ends.
        rows = {
            (id, row.group_row.title, row.group_row.icon): row
            for id, row in view.targets.items()
            if id in shown
            and (row.rollup.settled or row.rollup.is_stopped)
            and not row.rollup.target.parent_id
        }
        rows_to_send = [
            row for key, row in rows.items() if key not in self._sent_keys or row.rollup.is_stopped
        ]
        self._sent_keys = set(rows)
        markup = render(
            "plan/update.html",
            plan=view,
            rows=rows_to_send,
            link=self._query.link,
            newer_plan=newer_plan,
        )
        data = markup.replace("\n", "\ndata: ")
        return f"data: {data}\n\n{'' if view.is_computing else _END}"


async def _stream_events(
    request: Request, plan_id: PlanId, updater: _PageUpdater
) -> AsyncIterator[str]:
    store = get_services(request).store
    last_progress = None
    # After these errors, the browser connects again and gets the error as an HTTP status.
    with suppress(SignInRequired, NotFound, Unavailable):
        async with store.watch(plan_id) as updates:
            async for _ in updates:
                start_time = time.monotonic()
                events = _HEARTBEAT
                access, stored_plan = await plan.authorize_plan(request)
                async with store.begin() as tx:
                    progress = stored_plan, await tx.count_unsettled_invocations(plan_id)
                if progress != last_progress:
                    view = await plan.load_view(request, access, stored_plan)
                    async with store.begin() as tx:
                        newer_plan = await tx.find_newer_plan(stored_plan)
                    events = await asyncio.to_thread(updater.render_update, view, newer_plan)
                    last_progress = progress
                update_seconds = time.monotonic() - start_time
                yield events
                if events.endswith(_END):
                    return
                await asyncio.sleep(_PAUSE_FACTOR * update_seconds)
