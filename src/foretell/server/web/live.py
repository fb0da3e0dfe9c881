"""Update the page of a computing plan with server-sent events.

An event without a name contains HTML fragments, which htmx swaps into the page. The event `reload`
reloads the page, and `end` closes the connection. After a reconnect, the rows of all settled
targets are sent again.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from fastapi import Request, Response
from fastapi.responses import StreamingResponse

from foretell.errors import NotFound, Unavailable
from foretell.frozen import Frozen
from foretell.model.plan import Plan, PlanId
from foretell.model.status.wait import Wait, describe_waits
from foretell.report.html.paging import ROWS_PER_PAGE, select_page
from foretell.report.html.plan_rows import TargetRow
from foretell.report.html.plan_view import PlanView
from foretell.report.html.query import Query
from foretell.server.api.events import EVENT_STREAM, STREAM_HEADERS
from foretell.server.api.services import get_services
from foretell.server.web.access import SignInRequired
from foretell.server.web.plan_views import authorize_plan, load_view
from foretell.server.web.render import render

_PAUSE_FACTOR = 4
"""After an update, pause this many times as long as it took, so large plans update less often."""
_END_EVENT = "event: end\n\n"


class _Update(Frozen):
    """Encoded events for the browser. If `is_last`, they finish with the event `end`."""

    events: str
    is_last: bool = False


_HEARTBEAT = _Update(": computing\n\n")  # a comment, which browsers ignore
_RELOAD = _Update(f"event: reload\n\n{_END_EVENT}", is_last=True)


class _RowKey(NamedTuple):
    """One version of a row. Rules can change the title and the icon after a target has settled."""

    target_id: str
    title: str
    icon: str


async def follow_plan(request: Request) -> Response:
    """Stream the updates of a plan's page.

    A page that was rendered before the plan had targets sends the parameter `is_empty`. That page
    is reloaded once the targets are known.
    """
    _, plan = await authorize_plan(request)
    query = Query.parse(request.query_params)
    updater = _PageUpdater(query, is_page_empty="is_empty" in request.query_params)
    events = _stream_events(request, plan.id, updater)
    return StreamingResponse(events, media_type=EVENT_STREAM, headers=STREAM_HEADERS)


class _PageUpdater:
    """Renders the updates for one browser, and tracks the rows that it has received."""

    def __init__(self, query: Query, *, is_page_empty: bool) -> None:
        self._query = query
        self._is_page_empty = is_page_empty
        self._sent_keys: set[_RowKey] = set()

    def render_update(self, view: PlanView, newer_plan: PlanId | None) -> _Update:
        """Return the events that bring the page up to date."""
        if self._is_page_empty and (view.targets or not view.is_computing):
            return _RELOAD
        if not view.is_computing and _has_different_final_rows(view):
            return _RELOAD

        settled_rows = self._select_settled_rows(view)
        rows_to_send = [
            row
            for key, row in settled_rows.items()
            if key not in self._sent_keys or row.rollup.is_stopped
        ]
        self._sent_keys = set(settled_rows)

        markup = render(
            "plan/update.html",
            plan=view,
            rows=rows_to_send,
            link=self._query.link,
            newer_plan=newer_plan,
            waits=describe_waits(view.report.waits),
        )
        event = _encode_event(markup)
        return _Update(event) if view.is_computing else _Update(event + _END_EVENT, is_last=True)

    def _select_settled_rows(self, view: PlanView) -> dict[_RowKey, TargetRow]:
        """Return the top-level rows on the browser's page whose targets are settled or stopped."""
        shown_ids = set(view.targets)
        if len(shown_ids) > ROWS_PER_PAGE:
            page = select_page(view.select_targets(self._query), self._query.page)
            shown_ids = {row.id for row in page.rows}

        return {
            _RowKey(id, row.group_row.title, row.group_row.icon): row
            for id, row in view.targets.items()
            if id in shown_ids
            and (row.rollup.settled or row.rollup.is_stopped)
            and not row.rollup.target.parent_id
        }


def _has_different_final_rows(view: PlanView) -> bool:
    """Return whether an ended plan needs other rows than the page got while it was computing.

    An update can only replace rows. Adding, removing or reordering them takes a reload.
    """
    for rollup in view.report.targets:
        # Some targets appear only while the plan runs: a cluster's applications (`parent_id`), and
        # the targets of each deployment in the plan of a whole repository (`deployment`).
        if rollup.target.parent_id or rollup.target.deployment:
            return True
        # The finished page leaves out the targets that turned out to be unaffected.
        if not rollup.is_affected:
            return True

    # The worst targets now come first, which moves rows between pages.
    return len(view.targets) > ROWS_PER_PAGE


def _encode_event(markup: str) -> str:
    """Return an event without a name. The protocol needs `data: ` before each line."""
    data = markup.replace("\n", "\ndata: ")
    return f"data: {data}\n\n"


async def _stream_events(
    request: Request, plan_id: PlanId, updater: _PageUpdater
) -> AsyncIterator[str]:
    """Yield an update whenever the plan has made progress, and a heartbeat otherwise."""
    store = get_services(request).store
    last_progress: tuple[Plan, Sequence[Wait]] | None = None

    # After these errors, the browser connects again and gets the error as an HTTP status.
    with suppress(SignInRequired, NotFound, Unavailable):
        async with store.watch(plan_id) as notifications:
            async for _ in notifications:
                start_time = time.monotonic()
                # Authorize each time, so that the stream doesn't outlive the session.
                access, plan = await authorize_plan(request)
                async with store.begin() as tx:
                    progress = (plan, await tx.list_waits(plan_id))

                update = _HEARTBEAT
                if progress != last_progress:
                    view = await load_view(request, access, plan)
                    async with store.begin() as tx:
                        newer_plan = await tx.find_newer_plan(plan)
                    update = await asyncio.to_thread(updater.render_update, view, newer_plan)
                    last_progress = progress
                update_seconds = time.monotonic() - start_time

                yield update.events
                if update.is_last:
                    return
                await asyncio.sleep(_PAUSE_FACTOR * update_seconds)
