"""Add the pages to the application of the API."""

from fastapi import FastAPI

from foretell.web.routes import approvals, assets, lists, live, login, plan


def add_pages(app: FastAPI) -> None:
    """Serve the pages with the services of an application from `create_app`."""
    app.state.plan_views = plan.PlanViews(app.state.services.store)
    for module in (plan, live, assets, login, lists, approvals):
        app.router.routes.extend(module.router.routes)
