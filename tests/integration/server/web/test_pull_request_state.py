"""All pages show the same state of a pull request, and it agrees with the check on GitHub."""

import re
from collections.abc import AsyncIterator

import pytest

from foretell.frozen import replace
from foretell.server.store.queue import Step
from tests.support.forges.github_events import Pull, send_event
from tests.support.server.fleet import PULL_REQUEST, SAME_ORIGIN, Fleet
from tests.support.server.pages import NEXT_PUSH, read_page
from tests.support.server.stepped_server import REPOSITORY, SteppedServer, open_stepped_server
from tests.support.services.github import Fault

pytestmark = pytest.mark.slow

SHA = Pull().sha
NEXT_SHA = "b" * 40
PULL_PAGE = "/w/team/pulls/acme/shop/7"
BOTH = ("web/values.yaml", "db/values.yaml")
FOREVER = 10_000


@pytest.fixture
async def server(database: str) -> AsyncIterator[SteppedServer]:
    async with open_stepped_server(database, checks_limit=20) as server:
        server.client.headers.update(SAME_ORIGIN)
        await server.client.post("/login", data={"token": server.token})
        yield server


async def announce(server: SteppedServer, pull: Pull, files: tuple[str, ...] = BOTH) -> None:
    server.update_pull(pull, files)
    await send_event(server.client, pull.event("labeled", label={"name": "plan"}))


async def run_jobs(server: SteppedServer) -> None:
    """Run enough jobs to complete the plans, even if their report is retried forever."""
    for _ in range(60):
        await server.run_job()


async def find_plan_pages(server: SteppedServer) -> dict[str, str]:
    """Return the path of each deployment's newest plan."""
    plans = reversed(await server.list_webhook_plans())
    return {slug: f"/w/team/{slug}/plans/{plan['id']}" for slug, plan in plans}


async def read_states(server: SteppedServer) -> set[str]:
    """Return the distinct statements about the check, on the pull request's and plans' pages."""
    states = set()
    for path in (PULL_PAGE, *(await find_plan_pages(server)).values()):
        (state,) = re.findall(r"The check <b>(.*?)</b>", (await server.client.get(path)).text)
        states.add(state.replace("&#39;", "'"))
    return states


async def test_another_deployment_fails_the_check_on_every_page(server: SteppedServer) -> None:
    await server.put_policy([(SHA, ("db", "production"))])
    await announce(server, Pull(labels=("plan",)))
    await server.drain()

    assert await read_states(server) == {"fails"}
    pages = await find_plan_pages(server)
    assert pages["db"].rpartition("/")[2] in (await server.client.get(pages["web"])).text
    assert "1 blocked" in await read_page(server.client, "/")


async def test_an_override_passes_once_github_has_it(server: SteppedServer) -> None:
    await server.put_policy([(SHA, ("db", "production"))])
    await announce(server, Pull(labels=("plan",)))
    await server.drain()

    path = (await find_plan_pages(server))["db"]
    await server.client.post(f"{path}/overrides", data={"rule": "list", "reason": "intended"})
    assert await read_states(server) == {"isn't posted"}

    await server.drain()
    assert await read_states(server) == {"passes"}
    assert "1 passed" in await read_page(server.client, "/")
    assert "Passed Overridden" in await read_page(server.client, "/")
    for page in (PULL_PAGE, *(await find_plan_pages(server)).values()):
        text = await read_page(server.client, page)
        assert "The check passes only through an override by root. Head commit" in text


async def test_an_override_is_named_only_while_the_check_needs_it(server: SteppedServer) -> None:
    pull = Pull()
    server.update_pull(pull, BOTH)
    await server.put_policy([("v1", ("web", "production"))])
    plan_id = await server.request_plan(pull, "v1", ("staging", "production"))
    await server.drain()
    form = {"rule": "list", "reason": "intended"}
    await server.call("POST", f"deployments/web/plan/{plan_id}/overrides", form)
    await server.request_plan(pull, "v2", ("staging",))
    await server.drain()
    assert "passes only through an override" in await read_page(server.client, PULL_PAGE)
    assert "Passed Overridden" in await read_page(server.client, "/")

    await server.request_plan(pull, "v2", ("production",))
    await server.drain()
    assert "The check passes. Head commit" in await read_page(server.client, PULL_PAGE)
    assert "Overridden" not in await read_page(server.client, "/")


async def test_a_late_job_for_an_older_commit_is_not_overridden(server: SteppedServer) -> None:
    server.update_pull(Pull(sha=NEXT_SHA), BOTH)
    await server.put_policy([("v1", ("web", "production"))])
    plan_id = await server.request_plan(Pull(), "v1", ("production",))
    await server.drain()

    form = {"rule": "list", "reason": "intended"}
    response = await server.client.post(f"/w/team/web/plans/{plan_id}/overrides", data=form)
    assert response.status_code == 409
    assert "Override a plan of its head commit" in response.text


async def test_a_push_whose_event_is_lost_can_be_overridden(server: SteppedServer) -> None:
    await server.put_policy([("v1", ("web", "production"))])
    await announce(server, Pull(), ("README.md",))
    await server.drain()
    pushed = Pull(sha=NEXT_SHA)
    server.update_pull(pushed, BOTH)
    plan_id = await server.request_plan(pushed, "v1", ("production",))
    await server.drain()

    text = await read_page(server.client, f"/w/team/web/plans/{plan_id}")
    assert "older commit" not in text
    assert "The check passes" not in text  # that's the earlier head's state

    form = {"rule": "list", "reason": "intended"}
    await server.call("POST", f"deployments/web/plan/{plan_id}/overrides", form)
    await server.drain()
    assert server.read_checks(NEXT_SHA) == {"foretell / web / production / r00": "neutral"}

    await announce(server, Pull(sha="c" * 40), ("README.md",))
    await server.drain()
    assert "older commit" in await read_page(server.client, f"/w/team/web/plans/{plan_id}")


async def test_a_pull_request_with_the_same_commit_fails_the_check(server: SteppedServer) -> None:
    await server.put_policy([(SHA, ("db", "production"))])
    await announce(server, Pull(labels=("plan",)), ("web/values.yaml",))
    await announce(server, Pull(labels=("plan",), number=8))
    await server.drain()

    assert server.read_checks(SHA) == {"foretell / plan": "failure"}
    assert await read_states(server) == {"fails"}
    assert "2 blocked" in await read_page(server.client, "/")


async def test_a_push_to_a_draft_outdates_the_result(server: SteppedServer) -> None:
    await server.put_policy([(SHA, ("db", "production"))])
    await announce(server, Pull(labels=("plan",)))
    await server.drain()
    await announce(server, Pull(labels=("plan",), sha=NEXT_SHA, draft=True))
    await server.drain()

    text = await read_page(server.client, PULL_PAGE)
    assert "The check needs a plan. Head commit bbbbbbb" in text
    assert text.count("older commit") == 2
    pages = await find_plan_pages(server)
    text = await read_page(server.client, pages["web"])
    assert "This plan is for an older commit" in text
    assert "passes" not in text

    form = {"rule": "list", "reason": "intended"}
    assert (await server.client.post(f"{pages['db']}/overrides", data=form)).status_code == 409


async def test_a_deployment_that_lacks_a_plan_of_the_head_is_labelled(fleet: Fleet) -> None:
    old = await fleet.plan(github=PULL_REQUEST, resource_selector='resource.name == "stage-01"')
    await fleet.plan(github=NEXT_PUSH, resource_selector='resource.name == "stage-02"')
    client = await fleet.sign_in()

    text = await read_page(client, "/w/shop/pulls/acme/shop/482")
    assert text.count("older commit") == 1
    assert text.rindex("2.30.4 → 2.31.0") < text.index("No changes older commit")
    assert "This plan is for an older commit" in await read_page(client, old)


async def test_nothing_passes_without_credentials_for_github(fleet: Fleet) -> None:
    path = await fleet.plan(github=PULL_REQUEST, resource_selector='resource.name == "stage-02"')
    client = await fleet.sign_in()

    assert "1 not posted" in await read_page(client, "/")
    for page in (path, "/w/shop/pulls/acme/shop/482"):
        text = await read_page(client, page)
        assert "The check isn't posted" in text
        assert text.count("the server has no credentials for GitHub") == 1
        assert "plan again" not in text.lower()  # that's the name of a button, which isn't there


@pytest.mark.parametrize("files", [BOTH, ("README.md",)], ids=["plans", "no plan"])
async def test_nothing_passes_during_an_outage_of_github(
    server: SteppedServer, files: tuple[str, ...]
) -> None:
    server.github.faults.append(Fault("POST", "check-runs", 502, times=FOREVER))
    await announce(server, Pull(labels=("plan",)), files)
    await run_jobs(server)
    assert await read_states(server) == {"isn't posted"}
    assert "1 not posted" in await read_page(server.client, "/")

    server.github.faults.clear()
    await server.drain()
    assert await read_states(server) == {"passes"}


async def test_a_denial_that_github_refused_is_also_not_posted(server: SteppedServer) -> None:
    server.github.faults.append(Fault("POST", "check-runs", 403, message="No", times=FOREVER))
    await server.put_policy([(SHA, ("db", "production"))])
    await announce(server, Pull(labels=("plan",)))
    await server.drain()

    assert "Blocked Not posted" in await read_page(server.client, "/")
    assert "Not posted on GitHub: GitHub refused" in await read_page(server.client, PULL_PAGE)


async def test_a_requested_plan_passes_once_github_has_it(server: SteppedServer) -> None:
    pull = Pull()
    server.update_pull(pull, BOTH)
    await server.request_plan(pull, "v1", ("staging",))
    for _ in range(20):
        await server.engine.take_jobs(Step.REPORT)
        await server.run_job()
    assert await read_states(server) == {"isn't posted"}

    await server.request_plan(pull, "v1", ("staging",))
    await server.drain()
    assert await read_states(server) == {"passes"}


async def test_a_refused_plan_passes_once_another_request_has_posted_it(
    server: SteppedServer,
) -> None:
    pull = Pull()
    server.update_pull(pull, BOTH)
    server.github.faults.append(Fault("POST", "check-runs", 403, message="No", times=FOREVER))
    await server.request_plan(pull, "v1", ("staging",))
    await server.drain()
    assert await read_states(server) == {"isn't posted"}

    server.github.faults.clear()
    await server.request_plan(pull, "v1", ("lab",))
    await server.drain()

    assert list(server.read_checks(SHA).values()) == ["neutral", "neutral"]
    assert await read_states(server) == {"passes"}


async def test_a_closed_pull_request_has_no_check(server: SteppedServer) -> None:
    pull = Pull(labels=("plan",))
    await announce(server, pull)
    await server.drain()
    pull.update(state="closed")
    server.update_pull(pull, BOTH)
    await send_event(server.client, pull.event("closed"))
    await server.drain()

    for path in (PULL_PAGE, *(await find_plan_pages(server)).values()):
        text = await read_page(server.client, path)
        assert "The pull request is closed" in text
        assert "The check" not in text


async def test_a_plan_without_a_pull_request_claims_no_check(fleet: Fleet) -> None:
    ref = replace(PULL_REQUEST, pr_number=None)
    client = await fleet.sign_in()
    for name, verdict in (("stage-02", "passes"), ("eu-central-02", "fails")):
        path = await fleet.plan(github=ref, resource_selector=f'resource.name == "{name}"')
        text = await read_page(client, path)
        assert f"This plan {verdict}." in text
        assert "The check" not in text


async def test_a_wrong_entry_fails_a_plan_without_a_stored_conclusion(
    server: SteppedServer,
) -> None:
    await announce(server, Pull(labels=("plan",)))
    await server.drain()

    # As older versions stored it: neither the summary nor the check's digest shows the failure.
    await server.engine.connection.execute(
        "UPDATE deployment_plan SET result = result - 'conclusion', headline = %s",
        ['["The inventory has a wrong entry", "errored"]'],
    )

    assert await read_states(server) == {"fails"}


async def test_the_check_on_github_says_that_a_plan_was_canceled(server: SteppedServer) -> None:
    await announce(server, Pull(labels=("plan",)))
    await server.start_plans()

    await server.client.post(f"{(await find_plan_pages(server))['db']}/cancel")
    await server.drain()

    (check,) = server.github.list_checks(REPOSITORY, SHA)
    assert (check.conclusion, check.output["title"]) == ("cancelled", "The plan of db was canceled")
    assert await read_states(server) == {"is canceled"}
