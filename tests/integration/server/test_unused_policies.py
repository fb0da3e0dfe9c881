"""With a server's own inventory, a pull request's comment warns about a policy without targets."""

import pytest

from tests.support.forges.github_events import Pull, send_event
from tests.support.server.stepped_server import open_stepped_server

pytestmark = pytest.mark.slow

RULES = [{"planValidationOpa": {"name": "list", "rego": "package list"}}]


@pytest.mark.parametrize(
    ("files", "selector", "warnings"),
    [
        (("web/a", "db/a"), 'environment.name == "prod"', 1),
        (("web/a",), 'deployment.slug == "db"', 0),
    ],
    ids=["typo", "unplanned deployment"],
)
async def test_all_deployments_of_the_workspace_count(
    database: str, files, selector: str, warnings: int
) -> None:
    async with open_stepped_server(database, checks_limit=10) as server:
        await server.call("PUT", "policies/gate", {"selector": selector, "rules": RULES})
        pull = Pull(labels=("plan",))
        server.update_pull(pull, files)
        (await send_event(server.client, pull.event("opened"))).raise_for_status()
        await server.drain()

        (comment,) = server.github.comments.values()
        assert comment.body.count("`gate` is never evaluated") == warnings
        assert server.read_checks(pull.sha)["foretell / plan"] in ("success", "neutral")

        plan_id = await server.request_plan(pull, "v1", ["staging"])
        await server.drain()
        assert "unusedPolicies" not in await server.call("GET", f"deployments/web/plan/{plan_id}")
