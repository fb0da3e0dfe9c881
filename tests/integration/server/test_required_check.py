"""Every pull request gets a check that concludes, so that branch protection can require it."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import psycopg
import pytest

from foretell.frozen import replace
from foretell.server.steps.pull_request.notices import WAITING
from tests.support.server.hosted_repository import (
    WEB,
    HostedRepository,
    host_repository,
    make_config_map,
)

pytestmark = pytest.mark.slow

FILES = {"app/theme.yaml": make_config_map("theme")}
CHANGE = {"app/theme.yaml": make_config_map("theme", "blue")}
README = {"README.md": "Shop"}


@pytest.fixture
def settings() -> dict[str, Any]:
    return {}


@pytest.fixture
async def shop(
    database: str, tmp_path: Path, settings: dict[str, Any]
) -> AsyncIterator[HostedRepository]:
    settings = {"github_drafts": False, "github_paths": ("app/",), **settings}
    async with host_repository(database, tmp_path, FILES, **settings) as shop:
        await shop.apply_agent("manifests", {"path": "app"})
        yield shop


async def count_plans(shop: HostedRepository) -> int:
    return len((await shop.server.client.get(f"{WEB}/plans")).json()["plans"])


async def test_a_change_outside_the_paths_passes_without_a_plan(shop: HostedRepository) -> None:
    fork = await shop.open({"LICENSE": "MIT"}, head_repo=2)
    for pull in (await shop.open(README), fork):
        check = await shop.wait_for_check(pull.sha)
        assert (check.name, check.conclusion) == ("foretell / plan", "success")
    assert await count_plans(shop) == 0
    assert not shop.server.github.comments


@pytest.mark.parametrize(
    ("settings", "fields", "advice"),
    [
        ({}, {"draft": True}, "ready for review"),
        ({"github_labels": ("deploy",)}, {}, "add the label deploy"),
        ({"github_forks": "on-request"}, {"head_repo": 2}, "ask a maintainer"),
    ],
)
async def test_an_unplanned_change_requires_action_until_it_is_planned(
    shop: HostedRepository, fields: dict[str, Any], advice: str
) -> None:
    pull = await shop.open(CHANGE, **fields)
    notice = await shop.wait_for_check(pull.sha)
    assert notice.conclusion == "action_required"
    assert advice in notice.output["title"]

    await shop.deliver(pull.comment("foretell plan"), "issue_comment")

    check = await shop.wait_for_check(pull.sha, after=notice)
    assert (check.name, check.conclusion) == (notice.name, "neutral")


async def test_the_files_of_a_newer_head_do_not_make_a_commit_pass(shop: HostedRepository) -> None:
    harmless = await shop.open(README, head_repo=2)
    await shop.wait_for_check(harmless.sha)

    harmful = replace(shop.propose(CHANGE), number=harmless.number, head_repo=2)
    harmful.update()
    await shop.deliver(harmful.event("synchronize", before=harmless.sha), "pull_request")

    assert (await shop.wait_for_check(harmful.sha)).conclusion == "action_required"


async def test_a_fork_cannot_replace_the_check_of_a_planned_commit(shop: HostedRepository) -> None:
    pull = await shop.open(CHANGE)
    check = await shop.wait_for_check(pull.sha)

    await shop.announce(replace(pull, number=2, head_repo=2), "opened")
    await shop.wait_for_events()

    assert await shop.wait_for_check(pull.sha) is check


@pytest.mark.parametrize("settings", [{"workspace_plans_per_minute": 1}])
async def test_a_plan_that_waits_for_capacity_has_a_pending_check(shop: HostedRepository) -> None:
    await shop.server.plan(WEB, {"tag": "main"})

    await shop.open(CHANGE)

    checks = shop.server.github.checks
    await shop.wait_until(lambda: bool(checks))
    (check,) = checks.values()
    assert (check.status, check.output["title"]) == ("in_progress", WAITING.title)

    with psycopg.connect(shop.database, autocommit=True) as connection:
        await shop.wait_until(lambda: bool(connection.execute("TABLE pull_request").fetchall()))
    assert WAITING.title in await shop.server.read_page("/")


@pytest.mark.parametrize("is_merged", [True, False])
async def test_only_a_merged_pull_request_keeps_its_plan(
    shop: HostedRepository, is_merged: bool
) -> None:
    pull = await shop.open(CHANGE)
    await shop.wait_for_check(pull.sha)
    (before,) = (await shop.server.client.get(f"{WEB}/plans")).json()["plans"]

    pull.update(state="closed", merged=is_merged)
    await shop.announce(pull, "closed")
    await shop.wait_for_events()

    (after,) = (await shop.server.client.get(f"{WEB}/plans")).json()["plans"]
    assert (after["expiresAt"] == before["expiresAt"]) is is_merged


async def test_a_merge_group_is_planned_with_the_changes_ahead_of_it(
    shop: HostedRepository,
) -> None:
    change = await shop.open(CHANGE)
    readme = await shop.open(README)
    await shop.wait_for_check(change.sha)

    alone = await shop.enqueue(readme)
    behind = await shop.enqueue(readme, behind=await shop.enqueue(change))

    assert (await shop.wait_for_check(alone)).conclusion == "success"
    check = await shop.wait_for_check(behind)
    assert (check.name, check.conclusion) == ("foretell / plan", "neutral")
    assert "red → blue" in check.output["title"]
    (comment,) = shop.server.github.comments.values()
    assert change.sha[:7] in comment.body


@pytest.mark.parametrize("settings", [{"github_forks": "on-request"}])
@pytest.mark.parametrize("is_requested", [True, False])
async def test_a_merge_group_needs_permission_for_each_fork(
    shop: HostedRepository, is_requested: bool
) -> None:
    fork = await shop.open(CHANGE, head_repo=2)
    if is_requested:
        await shop.deliver(fork.comment("foretell plan"), "issue_comment")
    await shop.wait_for_events()

    group = await shop.enqueue(await shop.open(README), behind=await shop.enqueue(fork))

    check = await shop.wait_for_check(group)
    assert check.conclusion == ("neutral" if is_requested else "action_required")
    assert bool(await count_plans(shop)) is is_requested


async def test_a_merge_group_with_an_unknown_commit_is_not_planned(shop: HostedRepository) -> None:
    readme = await shop.open(README)

    group = await shop.enqueue(readme, behind=shop.propose(CHANGE).sha)

    assert (await shop.wait_for_check(group)).conclusion == "action_required"


async def test_only_a_destroyed_merge_group_is_canceled(shop: HostedRepository) -> None:
    await shop.apply_agent("test-runner", {"delay": 1, "pendingRounds": 1000})
    checks = shop.server.github.checks.values()
    first = await shop.enqueue(await shop.open(CHANGE))
    await shop.wait_until(lambda: any(check.head_sha == first for check in checks))
    readme = await shop.open(README)
    second = await shop.enqueue(readme, behind=first)
    await shop.wait_until(lambda: any(check.head_sha == second for check in checks))

    await shop.announce_group(readme, second, "destroyed")

    assert (await shop.wait_for_check(second)).conclusion == "cancelled"
    assert [check.conclusion for check in checks if check.head_sha == first] == [None]


async def test_a_file_that_main_moved_into_the_paths_is_planned(shop: HostedRepository) -> None:
    menu = make_config_map("menu")
    shop.commit_to_main({"old/menu.yaml": menu})
    pull = shop.propose({"old/menu.yaml": make_config_map("menu", "blue")})
    shop.commit_to_main({"old/menu.yaml": None, "app/menu.yaml": menu})

    await shop.announce(pull, "opened")

    for sha in (pull.sha, await shop.enqueue(pull)):
        assert "red → blue" in (await shop.wait_for_check(sha)).output["title"]


async def test_a_merge_group_is_not_mistaken_for_its_last_pull_request(
    shop: HostedRepository,
) -> None:
    revision = "pr-{{ version.metadata['github/pull-request'] }}"
    await shop.apply_agent("manifests", {"path": "app", "revision": revision})
    ahead = await shop.enqueue(await shop.open(CHANGE))

    group = await shop.enqueue(await shop.open(README), behind=ahead)

    assert (await shop.wait_for_check(group)).conclusion == "failure"


async def test_a_draft_from_before_the_first_deployment_gets_a_check(
    shop: HostedRepository,
) -> None:
    await shop.apply({"plan": {"enabled": False}, "repository": {"url": shop.url}})
    pull = await shop.open(CHANGE, draft=True)
    await shop.wait_for_events()
    assert not shop.server.github.checks

    await shop.apply_agent("manifests", {"path": "app"})
    pull.update(draft=False)
    await shop.announce(pull, "ready_for_review")

    assert (await shop.wait_for_check(pull.sha)).conclusion == "neutral"
