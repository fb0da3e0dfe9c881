"""Find the plan in a page's URL, and load its *view*: the data that the templates show."""

import asyncio
from collections.abc import Hashable

from fastapi import Request

from foretell.errors import NotFound
from foretell.model.plan import Plan, PlanStatus
from foretell.model.roles import Role
from foretell.report.html.plan_view import PlanView
from foretell.server.api.services import get_services, require_plan
from foretell.server.auth.dependencies import Access
from foretell.server.plans.repository_plan import load_commit_report
from foretell.server.store.postgres import Store
from foretell.server.web.access import authorize

_MAX_CACHED_VIEWS = 4
_CACHE_TTL_SECONDS = 300


class PlanViewCache:
    """Loads plans, and caches the most recent completed ones so that dialogs open quickly."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._views: dict[Hashable, PlanView] = {}

    async def load(self, access: Access, plan: Plan) -> PlanView:
        """Return an up-to-date view of the plan. Raises NotFound."""
        # A completed plan's view only changes if a denial is overridden, or if a slug in its links
        # is renamed.
        key = plan.id, plan.overrides, access.workspace.slug, access.deployment_slug
        if key in self._views:
            return self._views[key]

        async with self._store.begin() as tx:
            report = await tx.get_report(plan.id)
            if report is None:
                raise NotFound(f"plan {plan.id!r} not found, or expired")
            commit = await load_commit_report(tx, plan, report)
        view = await asyncio.to_thread(PlanView, report, commit)

        if plan.status is PlanStatus.COMPLETED:
            self._views[key] = view
            asyncio.get_running_loop().call_later(_CACHE_TTL_SECONDS, self._views.pop, key, None)
        if len(self._views) > _MAX_CACHED_VIEWS:
            oldest_key = next(iter(self._views))
            del self._views[oldest_key]
        return view


async def authorize_plan(request: Request, role: Role = Role.VIEWER) -> tuple[Access, Plan]:
    """Return the caller's access and the plan in the URL. Raises the same errors as `authorize`."""
    access = await authorize(request, role)
    return access, require_plan(get_services(request), access)


async def load_view(request: Request, access: Access, plan: Plan) -> PlanView:
    """Return the view model of a plan."""
    views: PlanViewCache = request.app.state.plan_views
    return await views.load(access, plan)
