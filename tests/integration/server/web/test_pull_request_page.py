"""The title of a pull request's page, and its link to GitHub."""

from foretell.frozen import replace
from foretell.model.pull_request import PullRequest
from foretell.server.store.pull_requests import PullRequestState
from tests.support.server.fleet import PULL_REQUEST, Fleet


async def test_the_title_is_escaped_and_hidden_from_other_workspaces(fleet: Fleet) -> None:
    pull = PullRequest(
        host="git.acme.test",
        owner="Acme",
        repo="shop",
        number=482,
        sha=PULL_REQUEST.sha,
        branch="topic",
        base="main",
        updated_at=fleet.api.clock.now(),
        title="Escape <script>",
    )
    state = PullRequestState(pull, workspace_id=fleet.api.workspaces["shop"].id)
    async with fleet.api.store.begin() as tx:
        await tx.save_pull_request_state(pull.key, state, pull.updated_at)

    page = await (await fleet.sign_in()).get("/w/shop/pulls/Acme/shop/482")
    assert "<h1>Escape &lt;script&gt;</h1>" in page.text
    assert 'href="https://git.acme.test/Acme/shop/pull/482"' in page.text

    page = await (await fleet.sign_in("rival")).get("/w/rival/pulls/Acme/shop/482")
    assert "<h1>Acme/shop#482</h1>" in page.text


async def test_without_the_webhook_the_link_has_the_configured_host(fleet: Fleet) -> None:
    state = fleet.api.app.state
    state.services = replace(state.services, github_host="git.acme.test")
    await fleet.submit(github=PULL_REQUEST)

    page = await (await fleet.sign_in()).get("/w/shop/pulls/acme/shop/482")
    assert "<h1>acme/shop#482</h1>" in page.text
    assert 'href="https://git.acme.test/acme/shop/pull/482"' in page.text
