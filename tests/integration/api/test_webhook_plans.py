"""Events of a pull request lead to plans of its newest head, in any order of arrival."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest
from structlog.testing import capture_logs

from foretell.domain.errors import Forbidden, Unavailable
from foretell.domain.inventory import PlanSettings, Resource
from foretell.domain.plan import CommitRef, DeploymentId, PlanId, PlanRequest, ResourceId
from foretell.engine.submit import Submission, submit
from foretell.inventory.template import Templates
from foretell.ports import Forks, PlanLimits, PullRequestFilters, Reaction
from foretell.ports.reports import ReportThread
from foretell.store.postgres import PostgresStore
from tests.integration.api.github_events import Pull, sha_of
from tests.integration.api.harness import TIMEOUT, working
from tests.integration.api.webhook_desk import Desk, deployment, make_desk

SECOND = timedelta(seconds=1)
FRONT = "c0000000-0000-4000-8000-000000000001"


@pytest.fixture
async def desk(store: PostgresStore, database: str) -> Desk:
    return await make_desk(store, database)


def short(number: int) -> str:
    """Return the first digits of a head, as in `Desk.plan_states`."""
    return sha_of(number)[:6]


async def test_an_opened_pull_request_is_planned_with_its_head_as_the_tag(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    assert await desk.plan_states() == [("front", short(0), "computing")]
    (plan,) = await desk.plans()
    assert plan.request.tag == desk.pull.sha
    assert plan.request.github == CommitRef("acme", "shop", desk.pull.sha, 7)
    assert plan.request.metadata["git/sha"] == desk.pull.sha
    assert await desk.plan_states("rival") == []


async def test_the_log_says_that_no_deployment_refers_to_a_repository(desk: Desk) -> None:
    await desk.put(deployment(1, "front", {"repoURL": "https://github.com/acme/elsewhere"}))
    with capture_logs() as logs:
        await desk.process(desk.pull.event("opened"))
    (message,) = (line for line in logs if line["event"] == "webhook.planned")
    assert (message["pull_request"], message["deployments"], message["planned"]) == (
        "acme/shop#7",
        0,
        0,
    )


@pytest.mark.parametrize(
    ("owners", "planned"),
    [
        ({}, []),
        ({"acme/shop": "rival"}, ["theirs"]),
        ({"acme/*": "shop"}, ["front"]),
        ({"acme/*": "shop", "acme/shop": "rival"}, ["theirs"]),
        ({"acme/shop": "nobody"}, []),
        ({"other/*": "shop"}, []),
    ],
)
async def test_a_repository_that_two_workspaces_name_belongs_to_one_of_them(
    desk: Desk, owners: dict[str, str], planned: list[str]
) -> None:
    theirs = deployment(2, "theirs", {"repository": {"url": "https://GitHub.com/Acme/Shop.git"}})
    other = deployment(3, "other", {"repoURL": "https://github.com/acme/shop-front"})
    await desk.put(theirs, other, workspace="rival")
    desk.owners = owners
    await desk.process(desk.pull.event("opened"))
    states = [*await desk.plan_states(), *await desk.plan_states("rival")]
    assert [name for name, _, _ in states] == planned


async def test_a_deployment_without_plans_is_not_planned(desk: Desk) -> None:
    off = deployment(4, "off", {"repoURL": "https://github.com/acme/shop"})
    await desk.put(replace(off, plan=PlanSettings(enabled=False)))
    await desk.process(desk.pull.event("opened"))
    assert await desk.plan_states() == [("front", short(0), "computing")]


async def test_a_check_is_not_planned_again_after_the_repository_changed_hands(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    desk.owners = {"acme/shop": "rival"}
    await desk.process(desk.pull.check(f"{FRONT}/prod/eu-1"), "check_run")
    assert await desk.plan_states() == [("front", short(0), "computing")]


async def test_a_push_supersedes_the_plan_of_the_head_before(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    await desk.process(desk.pull.push(1))
    assert await desk.plan_states() == [
        ("front", short(1), "computing"),
        ("front", short(0), "superseded"),
    ]


async def test_the_same_head_is_planned_once(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    for action in ("ready_for_review", "labeled", "reopened"):
        desk.pull.later()
        await desk.process(desk.pull.event(action, label={"name": "any"}))
    assert await desk.plan_states() == [("front", short(0), "computing")]


async def test_a_head_is_planned_again_if_the_base_branch_changes(desk: Desk) -> None:
    """GitHub changes the base of stacked pull requests after a merge."""
    desk.pull.base = "below"
    await desk.process(desk.pull.event("opened"))
    desk.pull.later()
    assert (await desk.deliver(desk.pull.event("edited", changes={"title": {}}))).status_code == 204
    desk.pull.later(base="main")
    await desk.process(desk.pull.event("edited", changes={"base": {"ref": {"from": "below"}}}))
    newest, oldest = await desk.plans()
    assert newest.request.metadata["github/base"] == "main"
    assert (newest.reason, str(oldest.reason)) == (None, "superseded")


async def test_a_late_event_never_overwrites_a_newer_head(desk: Desk) -> None:
    opened, first, second = desk.pull.event("opened"), desk.pull.push(1), desk.pull.push(2)
    await desk.process(second)
    await desk.process(first)
    await desk.process(opened)
    assert await desk.plan_states() == [("front", short(2), "computing")]


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 2, 0), (2, 0, 1), (0, 2, 1)])
async def test_events_of_the_same_second_are_ordered_by_their_heads_or_the_forge(
    desk: Desk, order: tuple[int, ...]
) -> None:
    output = [desk.pull.event("opened"), desk.pull.push(1, 0), desk.pull.push(2, 0)]
    for place in order:
        await desk.process(output[place])
    assert (await desk.plan_states())[0] == ("front", short(2), "computing")


async def test_the_forge_decides_between_two_pushes_in_the_same_second(desk: Desk) -> None:
    away, back = desk.pull.push(1, 0), desk.pull.push(0, 0)
    await desk.process(back)
    await desk.process(away)
    assert (await desk.plan_states())[0] == ("front", short(0), "computing")


async def test_without_a_forge_a_pull_request_closed_in_the_same_second_stays_closed(
    desk: Desk,
) -> None:
    desk.forge = None
    opened = desk.pull.event("opened")
    desk.pull.later(0, state="closed")
    await desk.process(desk.pull.event("closed"))
    await desk.process(opened)
    assert await desk.plan_states() == []


async def test_closing_cancels_all_plans_including_those_of_a_pipeline(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    plan = await by_pipeline(desk, sha_of(99))
    desk.pull.later(state="closed")
    await desk.process(desk.pull.event("closed"))
    plans = await desk.plans()
    assert {str(item.reason) for item in plans} == {"cancelled", "superseded"}
    async with desk.site.store.begin() as tx:
        assert await tx.list_plans_of_pull_request("acme", "shop", 7) == []
        stopped = await tx.get_plan(PlanId(plan))
    assert stopped is not None
    assert stopped.expires_at <= desk.site.clock.now() + timedelta(hours=1)


async def test_a_reopened_pull_request_is_planned_again(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    desk.pull.later(state="closed")
    await desk.process(desk.pull.event("closed"))
    desk.pull.later(state="open")
    await desk.process(desk.pull.event("reopened"))
    assert await desk.plan_states() == [
        ("front", short(0), "computing"),
        ("front", short(0), "cancelled"),
    ]


async def test_a_late_push_event_does_not_reopen_a_pull_request(desk: Desk) -> None:
    late = desk.pull.push(1)
    desk.pull.later(state="closed")
    await desk.process(desk.pull.event("closed"))
    await desk.process(late)
    assert await desk.plan_states() == []


async def test_a_new_head_retires_plans_of_deployments_that_no_longer_match(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    await desk.put(deployment(1, "front", {"repoURL": "https://github.com/acme/elsewhere"}))
    await desk.process(desk.pull.push(1))
    assert await desk.plan_states() == [("front", short(0), "superseded")]


async def test_a_new_head_keeps_a_pipelines_plan_of_the_merge_commit(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    await desk.put(deployment(1, "front", {}))
    await by_pipeline(desk, sha_of(99))
    await desk.process(desk.pull.push(1))
    assert (await desk.plan_states())[0] == ("front", short(99), "computing")


async def by_pipeline(desk: Desk, sha: str, scope: str = "") -> str:
    site, shop = desk.site, desk.site.workspaces["shop"].id
    request = PlanRequest(
        "v9",
        config={"a": 1},
        github=CommitRef("acme", "shop", sha, 7),
        environment_selector=scope,
    )
    plan = await submit(
        site.store,
        site.app.state.services.selectors,
        site.clock,
        site.ids,
        PlanLimits(),
        Submission(shop, DeploymentId(FRONT), replace(request, tag=sha)),
    )
    return plan.id


async def test_a_draft_is_planned_when_it_is_ready(desk: Desk) -> None:
    desk.pull.draft = True
    await desk.process(desk.pull.event("opened"))
    await desk.process(desk.pull.push(1))
    assert await desk.plan_states() == []
    desk.pull.later(draft=False)
    await desk.process(desk.pull.event("ready_for_review"))
    assert await desk.plan_states() == [("front", short(1), "computing")]


async def test_a_draft_is_planned_if_the_settings_allow_it(desk: Desk) -> None:
    desk.filters = PullRequestFilters(drafts=True)
    desk.pull.draft = True
    await desk.process(desk.pull.event("opened"))
    assert await desk.plan_states() == [("front", short(0), "computing")]


@pytest.mark.parametrize("head_repo", [2, None])
async def test_a_fork_is_not_planned_on_request(desk: Desk, head_repo: int | None) -> None:
    desk.pull.head_repo = head_repo
    await desk.process(desk.pull.event("opened"))
    await desk.process(desk.pull.comment("foretell plan"), "issue_comment")
    assert await desk.plan_states() == []


async def test_a_fork_is_planned_only_at_the_approved_head(
    desk: Desk,
) -> None:
    desk.filters = PullRequestFilters(forks=Forks.ASKED)
    desk.pull.head_repo = 2
    await desk.process(desk.pull.event("opened"))
    await desk.process(desk.pull.comment("foretell plan", author="eve"), "issue_comment")
    assert await desk.plan_states() == []
    await desk.process(desk.pull.comment("foretell plan"), "issue_comment")
    assert await desk.plan_states() == [("front", short(0), "computing")]
    await desk.process(desk.pull.push(1))
    assert await desk.plan_states() == [("front", short(0), "superseded")]


@pytest.mark.parametrize(("sender", "is_planned"), [("dora", True), ("eve", False)])
async def test_only_a_label_of_somebody_with_write_access_approves_a_fork(
    desk: Desk, sender: str, is_planned: bool
) -> None:
    desk.filters = PullRequestFilters(forks=Forks.ASKED, labels=("Plan",))
    desk.pull.head_repo = 2
    await desk.process(desk.pull.event("opened"))
    desk.pull.later(labels=("plan",))
    by = {"label": {"name": "plan"}, "sender": {"login": sender}}
    await desk.process(desk.pull.event("labeled") | by)
    assert bool(await desk.plan_states()) is is_planned
    await desk.process(desk.pull.push(1))
    assert [item for item in await desk.plan_states() if item[2] == "computing"] == []


async def test_forks_are_planned_if_the_settings_allow_it(desk: Desk) -> None:
    desk.filters = PullRequestFilters(forks=Forks.ON)
    desk.pull.head_repo = 2
    await desk.process(desk.pull.event("opened"))
    assert await desk.plan_states() == [("front", short(0), "computing")]


async def test_only_a_pull_request_with_the_label_is_planned(desk: Desk) -> None:
    desk.filters = PullRequestFilters(labels=("plan", "deploy"))
    desk.pull.labels = ("bug",)
    await desk.process(desk.pull.event("opened"))
    assert await desk.plan_states() == []
    desk.pull.later(labels=("Deploy", "bug"))
    await desk.process(desk.pull.event("labeled", label={"name": "Deploy"}))
    assert await desk.plan_states() == [("front", short(0), "computing")]


@pytest.mark.parametrize(
    ("files", "is_planned"),
    [({"charts/web/values.yaml"}, True), ({"README.md"}, False), (None, True)],
)
async def test_only_changes_of_matching_files_are_planned(
    desk: Desk, files: set[str] | None, is_planned: bool
) -> None:
    desk.filters = PullRequestFilters(paths=("charts/**",))
    assert desk.forge is not None
    desk.forge.files = None if files is None else frozenset(files)
    await desk.process(desk.pull.event("opened"))
    assert bool(await desk.plan_states()) is is_planned


async def test_each_deployment_can_have_its_own_paths(desk: Desk) -> None:
    url, paths = {"repoURL": "https://github.com/acme/shop"}, "github/paths"
    await desk.put(
        deployment(2, "back", url, metadata={paths: "api/, *.proto"}),
        deployment(3, "docs", url, metadata={paths: ["docs/**"]}),
        deployment(4, "jobs", url, metadata={paths: ["jobs/**"]}),
    )
    assert desk.forge is not None
    desk.forge.files = frozenset({"docs/a.md"})
    await desk.process(desk.pull.event("opened"))
    assert [name for name, _, _ in await desk.plan_states()] == ["docs", "front"]
    desk.forge.files = frozenset({"api/v1/shop.proto"})
    await desk.process(desk.pull.push(1))
    assert await desk.plan_states() == [
        ("back", short(1), "computing"),
        ("docs", short(1), "computing"),
        ("docs", short(0), "superseded"),
        ("front", short(1), "computing"),
        ("front", short(0), "superseded"),
    ], "docs once more, so that its comment says that the push took the change back"


async def test_a_comment_plans_a_head_whose_event_is_missing(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    desk.pull.push(1)
    await desk.process(desk.pull.comment("foretell plan"), "issue_comment")
    assert await desk.plan_states() == [
        ("front", short(1), "computing"),
        ("front", short(0), "superseded"),
    ]


async def test_a_comment_does_not_approve_a_forks_head_whose_event_is_missing(
    desk: Desk,
) -> None:
    desk.filters = PullRequestFilters(forks=Forks.ASKED)
    desk.pull.head_repo = 2
    await desk.process(desk.pull.event("opened"))
    desk.pull.push(1)
    await desk.process(desk.pull.comment("foretell plan"), "issue_comment")
    assert await desk.plan_states() == []


@pytest.mark.parametrize(("seconds", "is_delivered"), [(0, True), (1, True), (1, False)])
async def test_a_comment_does_not_approve_a_later_push_of_a_fork(
    desk: Desk, seconds: int, is_delivered: bool
) -> None:
    desk.filters = PullRequestFilters(forks=Forks.ASKED)
    desk.pull.head_repo = 2
    comment, push = desk.pull.comment("foretell plan"), desk.pull.push(1, seconds)
    if is_delivered:
        await desk.process(push)
    await desk.process(comment, "issue_comment")
    assert await desk.plan_states() == []
    desk.pull.later()
    await desk.process(desk.pull.comment("foretell plan"), "issue_comment")
    assert await desk.plan_states() == [("front", short(1), "computing")]


async def test_an_outdated_response_of_the_forge_does_not_change_the_head(desk: Desk) -> None:
    await desk.process(desk.pull.push(1))
    comment = desk.pull.comment("foretell plan")
    desk.pull.later(-1, sha=sha_of(0))
    await desk.process(comment, "issue_comment")
    assert [tag for _, tag, _ in await desk.plan_states()] == [short(1), short(1)]


async def test_a_comment_of_somebody_with_write_access_starts_a_new_plan(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    comment = desk.pull.comment("foretell plan\n\nplease")
    await desk.process(comment, "issue_comment")
    assert await desk.plan_states() == [
        ("front", short(0), "computing"),
        ("front", short(0), "superseded"),
    ]
    assert desk.forge is not None
    assert desk.forge.reactions == [(comment["comment"]["id"], Reaction.SEEN)]


async def test_a_comment_names_the_deployments_to_plan(desk: Desk) -> None:
    await desk.put(deployment(2, "back", {"repoURL": "https://github.com/acme/shop"}))
    await desk.process(desk.pull.event("opened"))
    await desk.process(desk.pull.comment("foretell plan -d Back"), "issue_comment")
    assert await desk.plan_states() == [
        ("back", short(0), "computing"),
        ("back", short(0), "superseded"),
        ("front", short(0), "computing"),
    ]


async def test_a_plan_knows_how_many_deployments_the_repository_has(desk: Desk) -> None:
    """Names of checks depend on it, whichever deployments a pull request is planned for."""
    elsewhere = {"github/paths": "other/**"}
    url = {"repoURL": "https://github.com/acme/shop"}
    await desk.put(*(deployment(n, f"d{n}", url, metadata=elsewhere) for n in (2, 3)))
    await desk.process(desk.pull.event("opened"))
    (plan,) = await desk.plans()
    assert (plan.request.webhook.other_deployment_count, plan.request.webhook.is_silent) == (
        2,
        False,
    )


async def test_with_several_deployments_only_requested_ones_comment_at_once(
    desk: Desk,
) -> None:
    """Nobody would read a "No changes" comment of each deployment."""

    async def silent() -> dict[str, bool]:
        return {
            item.deployment_id: item.request.webhook.is_silent
            for item in reversed(await desk.plans())
        }

    await desk.process(desk.pull.event("opened"))
    assert await silent() == {FRONT: False}
    back = deployment(2, "back", {"repoURL": "https://github.com/acme/shop"})
    await desk.put(back)
    await desk.process(desk.pull.push(1))
    assert await silent() == {FRONT: True, back.id: True}
    await desk.process(desk.pull.comment("foretell plan -d back"), "issue_comment")
    assert await silent() == {FRONT: True, back.id: False}
    await desk.process(desk.pull.comment("foretell plan"), "issue_comment")
    assert await silent() == {FRONT: True, back.id: True}


@pytest.mark.parametrize(
    ("reads", "is_untouched"),
    [
        (["charts/web", "envs/eu.yaml"], False),
        ("/charts/web/", False),
        (["envs/us.yaml", "charts"], False),
        ([""], False),
        (["."], False),
        (["charts/we", "eu.yaml", "envs/eu.yaml/x"], True),
    ],
)
async def test_unaffected_deployments_are_planned_last(
    desk: Desk, reads: list[str] | str, is_untouched: bool
) -> None:
    assert desk.forge is not None
    desk.forge.files = frozenset({"charts/web/values.yaml", "envs/eu.yaml"})
    url = {"repoURL": "https://github.com/acme/shop"}
    last = deployment(9, "z", url, metadata={"github/reads": ["charts/web"]})
    await desk.put(deployment(2, "back", url, metadata={"github/reads": reads}), last)
    await desk.process(desk.pull.event("opened"))
    plans = {item.deployment_id: item for item in await desk.plans()}
    back = plans[DeploymentId("c0000000-0000-4000-8000-000000000002")]
    assert back.request.webhook.is_untouched is is_untouched
    assert (back.created_at > plans[last.id].created_at) is is_untouched
    assert not plans[DeploymentId(FRONT)].request.webhook.is_untouched


@pytest.mark.parametrize(
    ("text", "author", "kind", "reactions"),
    [
        ("foretell plan", "eve", "User", []),
        ("foretell plan", "dora", "Bot", []),
        ("> foretell plan", "dora", "User", []),
        ("foretell plan --force", "dora", "User", [Reaction.CONFUSED]),
        ("foretell plan --force", "eve", "User", []),
        ("foretell plan -d nothing", "dora", "User", [Reaction.CONFUSED]),
        ("foretell plan -d front -d nothing", "dora", "User", [Reaction.CONFUSED]),
    ],
)
async def test_other_comments_plan_nothing(
    desk: Desk, text: str, author: str, kind: str, reactions: list[Reaction]
) -> None:
    await desk.process(desk.pull.event("opened"))
    await desk.deliver(desk.pull.comment(text, author, kind), "issue_comment")
    await desk.run_step()
    assert await desk.plan_states() == [("front", short(0), "computing")]
    assert desk.forge is not None
    assert [reaction for _, reaction in desk.forge.reactions] == reactions


async def test_a_comment_can_plan_an_unknown_pull_request(desk: Desk) -> None:
    await desk.process(desk.pull.comment("foretell plan"), "issue_comment")
    assert await desk.plan_states() == [("front", short(0), "computing")]


async def test_without_a_forge_comments_are_ignored(desk: Desk) -> None:
    desk.forge = None
    await desk.process(desk.pull.event("opened"))
    await desk.process(desk.pull.comment("foretell plan"), "issue_comment")
    assert await desk.plan_states() == [("front", short(0), "computing")]


async def test_without_a_known_permission_a_comment_is_ignored(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    assert desk.forge is not None
    desk.forge.fails = [Forbidden("the app may not read members")]
    await desk.process(desk.pull.comment("foretell plan"), "issue_comment")
    assert await desk.plan_states() == [("front", short(0), "computing")]


async def test_a_failed_reaction_to_a_comment_does_not_prevent_the_plan(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    assert desk.forge is not None
    ask = desk.pull.comment("foretell plan")

    async def react(*_: object) -> None:
        raise Unavailable("GitHub is away")

    desk.forge.add_reaction = react  # type: ignore[method-assign, assignment]
    await desk.process(ask, "issue_comment")
    assert len(await desk.plan_states()) == 2


async def test_rerunning_a_check_repeats_its_request(desk: Desk) -> None:
    desk.pull.sha = sha_of(5)
    await desk.put(deployment(2, "back", {}))
    first = await by_pipeline(desk, sha_of(5), 'environment.name == "prod"')
    await desk.process(desk.pull.check(f"{FRONT}/prod/eu-1"), "check_run")
    newest, older = await desk.plans()
    assert (older.id, str(older.reason)) == (first, "superseded")
    assert newest.request == older.request


async def test_rerunning_the_check_of_a_retry_plans_all_targets(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    (plan,) = await desk.plans()
    retry = replace(plan.request, retry_of=plan.id)
    await desk.services().submit_plan(plan.workspace_id, plan.deployment_id, retry, "retry")
    await desk.process(desk.pull.check(f"{FRONT}/prod/eu-1"), "check_run")
    assert [other.request.retry_of for other in await desk.plans()] == [None, plan.id, None]


async def test_rerunning_the_check_of_a_merge_commit_plans_its_head(desk: Desk) -> None:
    first = await by_pipeline(desk, sha_of(6), "")
    (plan,) = await desk.plans()
    async with desk.site.store.begin() as tx:
        thread = ReportThread(plan.deployment_id, "acme", "shop", 7, desk.pull.sha)
        await tx.claim_check(thread, plan, f"{FRONT}/prod/eu-1")
    await desk.process(desk.pull.check(f"{FRONT}/prod/eu-1"), "check_run")
    newest, older = await desk.plans()
    assert (older.id, newest.request.tag) == (first, older.request.tag)
    assert newest.request.github == CommitRef("acme", "shop", desk.pull.sha, 7)


async def test_rerunning_a_check_of_another_app_plans_nothing(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    await desk.process(desk.pull.check("their-own-name"), "check_run")
    assert await desk.plan_states() == [("front", short(0), "computing")]


async def test_rerunning_all_checks_plans_only_the_current_head(
    desk: Desk,
) -> None:
    await desk.process(desk.pull.event("opened"))
    await desk.process(desk.pull.push(1))
    suite = desk.pull.check("-")
    suite["check_suite"] = suite.pop("check_run")
    await desk.process(suite, "check_suite")
    assert [tag for _, tag, _ in await desk.plan_states()] == [short(1), short(1), short(0)]
    desk.pull.sha = sha_of(0)
    await desk.process(desk.pull.check(FRONT), "check_run")
    assert len(await desk.plan_states()) == 3


async def test_a_rerun_check_waits_while_its_pull_request_is_processed(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    async with desk.site.store.begin() as tx:
        assert await tx.lock_pr_or_commit("github.com/acme/shop#7")
        await desk.process(desk.pull.check(FRONT), "check_run")
    assert len(await desk.plan_states()) == 1
    await desk.run_step(f"github.com/acme/shop@{desk.pull.sha}")
    assert len(await desk.plan_states()) == 2


async def test_simultaneous_reruns_lead_to_one_plan(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    for target in ("eu-1", "same"):
        await desk.deliver(desk.pull.check(f"{FRONT}/prod/{target}"), "check_run")
    await desk.run_step(f"github.com/acme/shop@{desk.pull.sha}")
    assert len(await desk.plan_states()) == 2


async def test_checks_of_a_closed_pull_request_are_not_rerun(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    desk.pull.later(state="closed")
    await desk.process(desk.pull.event("closed"))
    await desk.process(desk.pull.check(FRONT), "check_run")
    assert await desk.plan_states() == [("front", short(0), "cancelled")]


async def test_refused_plans_are_requested_again_and_none_twice(
    desk: Desk,
) -> None:
    await desk.put(deployment(2, "back", {"repoURL": "https://github.com/acme/shop"}))
    desk.limits = PlanLimits(workspace_per_minute=1)
    await desk.deliver(desk.pull.event("opened"))
    await desk.run_step()
    assert await desk.plan_states() == [("back", short(0), "computing")]
    desk.limits = PlanLimits()
    await desk.run_step()
    assert await desk.plan_states() == [
        ("back", short(0), "computing"),
        ("front", short(0), "computing"),
    ]


async def test_refused_plans_are_dropped_after_an_hour(desk: Desk) -> None:
    desk.limits = PlanLimits(workspace_per_minute=0)
    await desk.deliver(desk.pull.event("opened"))
    desk.site.clock.ahead = timedelta(hours=1)
    await desk.run_step()
    desk.limits = PlanLimits()
    await desk.run_step()
    assert await desk.plan_states() == []


async def test_a_pull_request_is_processed_by_one_worker_at_a_time(desk: Desk) -> None:
    await desk.deliver(desk.pull.event("opened"))
    async with desk.site.store.begin() as tx:
        assert await tx.lock_pr_or_commit("github.com/acme/shop#7")
        await desk.run_step()
        assert await desk.plan_states() == []
    await asyncio.gather(*(desk.run_step() for _ in range(4)))
    assert await desk.plan_states() == [("front", short(0), "computing")]


async def test_continuous_pushes_delay_a_plan_up_to_a_limit(desk: Desk) -> None:
    desk.debounce_delay = 2 * SECOND
    for number in range(1, 7):
        await desk.deliver(desk.pull.push(number))
        await desk.run_step()
        desk.site.clock.ahead += 1.5 * SECOND
    assert await desk.plan_states() == []
    await desk.deliver(desk.pull.push(7))
    desk.site.clock.ahead += 1.5 * SECOND
    await desk.run_step()
    assert await desk.plan_states() == [("front", short(7), "computing")]


async def test_a_burst_of_pushes_leads_to_one_plan_of_the_last_head(desk: Desk) -> None:
    await desk.deliver(desk.pull.event("opened"))
    pushes = [desk.pull.push(number) for number in range(1, 21)]
    desk.site.agent.open.clear()
    async with working(desk.site, forge=desk.forge):
        await asyncio.gather(*(desk.deliver(push) for push in pushes))
        async with asyncio.timeout(TIMEOUT):
            await desk.site.agent.asked.wait()
        assert await desk.plan_states() == [("front", short(20), "computing")]


async def test_pull_requests_are_independent(desk: Desk) -> None:
    await desk.process(desk.pull.event("opened"))
    desk.pull = Pull(number=8, sha=sha_of(8))
    await desk.process(desk.pull.event("opened"))
    assert sorted(await desk.plan_states()) == sorted(
        [("front", short(8), "computing"), ("front", short(0), "computing")]
    )


async def test_an_address_that_is_a_template_is_rendered_for_the_targets(desk: Desk) -> None:
    """If rendering fails, the deployment belongs to no repository."""
    url = "https://github.com/{{ resource.config.source }}"
    application = f"kind: Application\nspec:\n  source:\n    repoURL: '{url}'\n"
    ours, theirs = (ResourceId(f"d0000000-0000-4000-8000-00000000000{n}") for n in (1, 2))
    await desk.put(
        Resource(ours, "shop-cluster", "x", config={"source": "acme/shop"}),
        Resource(theirs, "other", "y", config={"source": "acme/other"}),
        deployment(2, "back", {"template": application}),
        deployment(3, "away", {"repoURL": url}, resource_selector="resource.name == 'y'"),
        deployment(4, "odd", {"repoURL": "{{ resource.config.nothing }}/shop"}),
    )
    await desk.process(desk.pull.event("opened"))
    assert {name for name, _, _ in await desk.plan_states()} == {"front"}
    async with Templates() as templates:
        desk.templates = templates
        await desk.process(desk.pull.push(1))
    assert {name for name, tag, _ in await desk.plan_states() if tag == short(1)} == {
        "front",
        "back",
    }


async def test_an_inventory_imported_from_argo_cd_is_found(desk: Desk) -> None:
    """Only the Applications in the config of its resources name the repository."""
    config = {
        "template": "{{ resource.config.application }}",
        "revision": {"repository": "acme/shop", "commit": "{{ version.tag }}"},
    }
    application = "kind: Application\nspec: {source: {repoURL: https://github.com/acme/%s.git}}\n"
    ids = (ResourceId(f"d0000000-0000-4000-8000-00000000000{n}") for n in (1, 2))
    await desk.put(
        *(
            Resource(id, name, name, config={"application": application % name})
            for id, name in zip(ids, ("shop", "other"), strict=True)
        ),
        deployment(2, "back", config, resource_selector="resource.name == 'shop'"),
        deployment(3, "far", config, resource_selector="resource.name == 'other'"),
    )
    async with Templates() as templates:
        desk.templates = templates
        await desk.process(desk.pull.event("opened"))
    assert {name for name, _, _ in await desk.plan_states()} == {"front", "back"}
