"""Events of a pull request lead to plans of its newest head, in any order of arrival."""

import asyncio
from datetime import timedelta

import pytest
from structlog.testing import capture_logs

from foretell.errors import Forbidden, Unavailable
from foretell.forges.comment import ReportLocation
from foretell.forges.github.forge import Reaction
from foretell.frozen import replace
from foretell.inventory.template import Templates
from foretell.model.inputs.inventory import PlanSettings, Resource
from foretell.model.limits import PlanLimits
from foretell.model.plan import CommitRef, DeploymentId, PlanId, PlanRequest, ResourceId
from foretell.model.pull_request import Forks, PullRequestFilters
from foretell.server.steps.pull_request.step import _compute_debounce_delay
from foretell.server.steps.submit import Submission, submit
from foretell.server.store.postgres import Store
from tests.support.forges.github_events import Pull, make_sha
from tests.support.server.api_harness import run_worker
from tests.support.server.webhook_harness import (
    WebhookHarness,
    make_deployment,
    make_webhook_harness,
)
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


SECOND = timedelta(seconds=1)
FRONT = "c0000000-0000-4000-8000-000000000001"


@pytest.fixture
async def webhook(store: Store, database: str) -> WebhookHarness:
    return await make_webhook_harness(store, database)


def short_sha(number: int) -> str:
    """Return the first digits of a head, as in `WebhookHarness.plan_states`."""
    return make_sha(number)[:6]


async def test_an_opened_pull_request_is_planned_with_its_head_as_the_tag(
    webhook: WebhookHarness,
) -> None:
    await webhook.process(webhook.pull.event("opened"))
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]
    (plan,) = await webhook.list_plans()
    assert plan.request.tag == webhook.pull.sha
    assert plan.request.github == CommitRef("acme", "shop", webhook.pull.sha, 7)
    assert plan.request.metadata["git/sha"] == webhook.pull.sha
    assert await webhook.plan_states("rival") == []


async def test_the_log_says_that_no_deployment_refers_to_a_repository(
    webhook: WebhookHarness,
) -> None:
    await webhook.put(make_deployment(1, "front", {"repoURL": "https://github.com/acme/elsewhere"}))
    with capture_logs() as logs:
        await webhook.process(webhook.pull.event("opened"))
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
    webhook: WebhookHarness, owners: dict[str, str], planned: list[str]
) -> None:
    rival = make_deployment(
        2, "theirs", {"repository": {"url": "https://GitHub.com/Acme/Shop.git"}}
    )
    other = make_deployment(3, "other", {"repoURL": "https://github.com/acme/shop-front"})
    await webhook.put(rival, other, workspace="rival")
    webhook.owners = owners
    await webhook.process(webhook.pull.event("opened"))
    states = [*await webhook.plan_states(), *await webhook.plan_states("rival")]
    assert [name for name, _, _ in states] == planned


async def test_a_deployment_with_plans_disabled_is_not_planned(webhook: WebhookHarness) -> None:
    disabled = make_deployment(4, "off", {"repoURL": "https://github.com/acme/shop"})
    await webhook.put(replace(disabled, plan=PlanSettings(enabled=False)))
    await webhook.process(webhook.pull.event("opened"))
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_a_check_is_not_planned_again_after_the_repository_changes_owner(
    webhook: WebhookHarness,
) -> None:
    await webhook.process(webhook.pull.event("opened"))
    webhook.owners = {"acme/shop": "rival"}
    await webhook.process(webhook.pull.rerun_check(f"{FRONT}/prod/eu-1"), "check_run")
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_a_push_supersedes_the_plan_of_the_previous_head(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    await webhook.process(webhook.pull.push(1))
    assert await webhook.plan_states() == [
        ("front", short_sha(1), "computing"),
        ("front", short_sha(0), "superseded"),
    ]


async def test_the_same_head_is_planned_once(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    for action in ("ready_for_review", "labeled", "reopened"):
        webhook.pull.update()
        await webhook.process(webhook.pull.event(action, label={"name": "any"}))
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_a_head_is_planned_again_if_the_base_branch_changes(webhook: WebhookHarness) -> None:
    """GitHub changes the base of stacked pull requests after a merge."""
    webhook.pull.base = "below"
    await webhook.process(webhook.pull.event("opened"))
    webhook.pull.update()
    assert (
        await webhook.deliver(webhook.pull.event("edited", changes={"body": {"from": "x"}}))
    ).status_code == 204
    webhook.pull.update(base="main")
    await webhook.process(
        webhook.pull.event("edited", changes={"base": {"ref": {"from": "below"}}})
    )
    newest, oldest = await webhook.list_plans()
    assert newest.request.metadata["github/base"] == "main"
    assert (newest.reason, str(oldest.reason)) == (None, "superseded")


async def test_a_late_event_never_overwrites_a_newer_head(webhook: WebhookHarness) -> None:
    opened, first, second = webhook.pull.event("opened"), webhook.pull.push(1), webhook.pull.push(2)
    await webhook.process(second)
    await webhook.process(first)
    await webhook.process(opened)
    assert await webhook.plan_states() == [("front", short_sha(2), "computing")]


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 2, 0), (2, 0, 1), (0, 2, 1)])
async def test_events_of_the_same_second_are_ordered_by_their_heads_or_the_forge(
    webhook: WebhookHarness, order: tuple[int, ...]
) -> None:
    events = [webhook.pull.event("opened"), webhook.pull.push(1, 0), webhook.pull.push(2, 0)]
    for index in order:
        await webhook.process(events[index])
    assert (await webhook.plan_states())[0] == ("front", short_sha(2), "computing")


async def test_the_forge_decides_between_two_pushes_in_the_same_second(
    webhook: WebhookHarness,
) -> None:
    away, back = webhook.pull.push(1, 0), webhook.pull.push(0, 0)
    await webhook.process(back)
    await webhook.process(away)
    assert (await webhook.plan_states())[0] == ("front", short_sha(0), "computing")


async def test_without_a_forge_a_pull_request_closed_in_the_same_second_stays_closed(
    webhook: WebhookHarness,
) -> None:
    webhook.forge = None
    opened = webhook.pull.event("opened")
    webhook.pull.update(0, state="closed")
    await webhook.process(webhook.pull.event("closed"))
    await webhook.process(opened)
    assert await webhook.plan_states() == []


async def test_closing_cancels_all_plans_including_those_of_a_pipeline(
    webhook: WebhookHarness,
) -> None:
    await webhook.process(webhook.pull.event("opened"))
    plan = await submit_from_pipeline(webhook, make_sha(99))
    webhook.pull.update(state="closed")
    await webhook.process(webhook.pull.event("closed"))
    plans = await webhook.list_plans()
    assert {str(item.reason) for item in plans} == {"cancelled"}
    async with webhook.api.store.begin() as tx:
        assert await tx.list_plans_of_pull_request("acme", "shop", 7) == []
        stopped = await tx.get_plan(PlanId(plan))
    assert stopped is not None
    assert stopped.expires_at <= webhook.api.clock.now() + timedelta(hours=1)


async def test_a_reopened_pull_request_is_planned_again(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    webhook.pull.update(state="closed")
    await webhook.process(webhook.pull.event("closed"))
    webhook.pull.update(state="open")
    await webhook.process(webhook.pull.event("reopened"))
    assert await webhook.plan_states() == [
        ("front", short_sha(0), "computing"),
        ("front", short_sha(0), "cancelled"),
    ]


async def test_a_late_push_event_does_not_reopen_a_pull_request(webhook: WebhookHarness) -> None:
    late = webhook.pull.push(1)
    webhook.pull.update(state="closed")
    await webhook.process(webhook.pull.event("closed"))
    await webhook.process(late)
    assert await webhook.plan_states() == []


async def test_a_new_head_supersedes_plans_of_deployments_that_no_longer_match(
    webhook: WebhookHarness,
) -> None:
    await webhook.process(webhook.pull.event("opened"))
    await webhook.put(make_deployment(1, "front", {"repoURL": "https://github.com/acme/elsewhere"}))
    await webhook.process(webhook.pull.push(1))
    assert await webhook.plan_states() == [("front", short_sha(0), "superseded")]


async def test_a_new_head_keeps_a_pipelines_plan_of_the_merge_commit(
    webhook: WebhookHarness,
) -> None:
    await webhook.process(webhook.pull.event("opened"))
    await webhook.put(make_deployment(1, "front", {}))
    await submit_from_pipeline(webhook, make_sha(99))
    await webhook.process(webhook.pull.push(1))
    assert (await webhook.plan_states())[0] == ("front", short_sha(99), "computing")


async def submit_from_pipeline(webhook: WebhookHarness, sha: str, scope: str = "") -> str:
    api, shop = webhook.api, webhook.api.workspaces["shop"].id
    request = PlanRequest(
        "v9",
        config={"a": 1},
        github=CommitRef("acme", "shop", sha, 7),
        environment_selector=scope,
    )
    plan = await submit(
        api.store,
        api.app.state.services.selectors,
        api.clock,
        PlanLimits(),
        submission=Submission(shop, DeploymentId(FRONT), replace(request, tag=sha)),
    )
    return plan.id


async def test_a_draft_is_planned_when_it_is_ready(webhook: WebhookHarness) -> None:
    webhook.pull.draft = True
    await webhook.process(webhook.pull.event("opened"))
    await webhook.process(webhook.pull.push(1))
    assert await webhook.plan_states() == []
    webhook.pull.update(draft=False)
    await webhook.process(webhook.pull.event("ready_for_review"))
    assert await webhook.plan_states() == [("front", short_sha(1), "computing")]


async def test_a_draft_is_planned_if_the_settings_allow_it(webhook: WebhookHarness) -> None:
    webhook.filters = PullRequestFilters(drafts=True)
    webhook.pull.draft = True
    await webhook.process(webhook.pull.event("opened"))
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


@pytest.mark.parametrize("head_repo", [2, None])
async def test_a_fork_is_not_planned_on_request(
    webhook: WebhookHarness, head_repo: int | None
) -> None:
    webhook.pull.head_repo = head_repo
    await webhook.process(webhook.pull.event("opened"))
    await webhook.process(webhook.pull.comment("foretell plan"), "issue_comment")
    assert await webhook.plan_states() == []


async def test_a_fork_is_planned_only_at_the_approved_head(webhook: WebhookHarness) -> None:
    webhook.filters = PullRequestFilters(forks=Forks.ON_REQUEST)
    webhook.pull.head_repo = 2
    await webhook.process(webhook.pull.event("opened"))
    await webhook.process(webhook.pull.comment("foretell plan", author="eve"), "issue_comment")
    assert await webhook.plan_states() == []
    await webhook.process(webhook.pull.comment("foretell plan"), "issue_comment")
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]
    await webhook.process(webhook.pull.push(1))
    assert await webhook.plan_states() == [("front", short_sha(0), "superseded")]


@pytest.mark.parametrize(("sender", "is_planned"), [("dora", True), ("eve", False)])
async def test_only_a_label_from_a_user_with_write_access_approves_a_fork(
    webhook: WebhookHarness, sender: str, is_planned: bool
) -> None:
    webhook.filters = PullRequestFilters(forks=Forks.ON_REQUEST, labels=("Plan",))
    webhook.pull.head_repo = 2
    await webhook.process(webhook.pull.event("opened"))
    webhook.pull.update(labels=("plan",))
    label_fields = {"label": {"name": "plan"}, "sender": {"login": sender}}
    await webhook.process(webhook.pull.event("labeled") | label_fields)
    assert bool(await webhook.plan_states()) is is_planned
    await webhook.process(webhook.pull.push(1))
    assert [item for item in await webhook.plan_states() if item[2] == "computing"] == []


@pytest.mark.parametrize("seconds", [0, 1])
async def test_a_late_label_event_approves_a_fork(webhook: WebhookHarness, seconds: int) -> None:
    webhook.filters = PullRequestFilters(forks=Forks.ON_REQUEST, labels=("plan",))
    pull = webhook.pull
    pull.head_repo = 2
    pull.update(labels=("plan",))
    request = pull.event("labeled", label={"name": "plan"}) | {"sender": {"login": "dora"}}
    pull.update(seconds, labels=("plan", "bug"))

    await webhook.process(pull.event("labeled", label={"name": "bug"}))
    await webhook.process(request)

    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_a_label_from_before_a_reopening_approves_nothing(webhook: WebhookHarness) -> None:
    webhook.filters = PullRequestFilters(forks=Forks.ON_REQUEST, labels=("plan",))
    pull = webhook.pull
    pull.head_repo = 2
    pull.update(labels=("plan",))
    request = pull.event("labeled", label={"name": "plan"}) | {"sender": {"login": "dora"}}
    pull.update()

    await webhook.process(pull.event("reopened"))
    await webhook.process(request)

    assert await webhook.plan_states() == []


async def test_forks_are_planned_if_the_settings_allow_it(webhook: WebhookHarness) -> None:
    webhook.filters = PullRequestFilters(forks=Forks.ON)
    webhook.pull.head_repo = 2
    await webhook.process(webhook.pull.event("opened"))
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_only_a_pull_request_with_the_label_is_planned(webhook: WebhookHarness) -> None:
    webhook.filters = PullRequestFilters(labels=("plan", "deploy"))
    webhook.pull.labels = ("bug",)
    await webhook.process(webhook.pull.event("opened"))
    assert await webhook.plan_states() == []
    webhook.pull.update(labels=("Deploy", "bug"))
    await webhook.process(webhook.pull.event("labeled", label={"name": "Deploy"}))
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


@pytest.mark.parametrize(
    ("files", "is_planned"),
    [({"charts/web/values.yaml"}, True), ({"README.md"}, False), (None, True)],
)
async def test_only_changes_of_matching_files_are_planned(
    webhook: WebhookHarness, files: set[str] | None, is_planned: bool
) -> None:
    webhook.filters = PullRequestFilters(paths=("charts/**",))
    assert webhook.forge is not None
    webhook.forge.files = None if files is None else frozenset(files)
    await webhook.process(webhook.pull.event("opened"))
    assert bool(await webhook.plan_states()) is is_planned


async def test_each_deployment_can_have_its_own_paths(webhook: WebhookHarness) -> None:
    url, paths = {"repoURL": "https://github.com/acme/shop"}, "github/paths"
    await webhook.put(
        make_deployment(2, "back", url, metadata={paths: "api/, *.proto"}),
        make_deployment(3, "docs", url, metadata={paths: ["docs/**"]}),
        make_deployment(4, "jobs", url, metadata={paths: ["jobs/**"]}),
    )
    assert webhook.forge is not None
    webhook.forge.files = frozenset({"docs/a.md"})
    await webhook.process(webhook.pull.event("opened"))
    assert [name for name, _, _ in await webhook.plan_states()] == ["docs", "front"]
    webhook.forge.files = frozenset({"api/v1/shop.proto"})
    await webhook.process(webhook.pull.push(1))
    assert await webhook.plan_states() == [
        ("back", short_sha(1), "computing"),
        ("docs", short_sha(1), "computing"),
        ("docs", short_sha(0), "superseded"),
        ("front", short_sha(1), "computing"),
        ("front", short_sha(0), "superseded"),
    ], "docs is planned again, so that its comment shows that the push reverted the change"


async def test_a_comment_plans_a_head_whose_event_is_missing(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    webhook.pull.push(1)
    await webhook.process(webhook.pull.comment("foretell plan"), "issue_comment")
    assert await webhook.plan_states() == [
        ("front", short_sha(1), "computing"),
        ("front", short_sha(0), "superseded"),
    ]


async def test_a_comment_does_not_approve_a_forks_head_whose_event_is_missing(
    webhook: WebhookHarness,
) -> None:
    webhook.filters = PullRequestFilters(forks=Forks.ON_REQUEST)
    webhook.pull.head_repo = 2
    await webhook.process(webhook.pull.event("opened"))
    webhook.pull.push(1)
    await webhook.process(webhook.pull.comment("foretell plan"), "issue_comment")
    assert await webhook.plan_states() == []


@pytest.mark.parametrize(("seconds", "is_delivered"), [(0, True), (1, True), (1, False)])
async def test_a_comment_does_not_approve_a_later_push_of_a_fork(
    webhook: WebhookHarness, seconds: int, is_delivered: bool
) -> None:
    webhook.filters = PullRequestFilters(forks=Forks.ON_REQUEST)
    webhook.pull.head_repo = 2
    comment, push = webhook.pull.comment("foretell plan"), webhook.pull.push(1, seconds)
    if is_delivered:
        await webhook.process(push)
    await webhook.process(comment, "issue_comment")
    assert await webhook.plan_states() == []
    webhook.pull.update()
    await webhook.process(webhook.pull.comment("foretell plan"), "issue_comment")
    assert await webhook.plan_states() == [("front", short_sha(1), "computing")]


async def test_an_outdated_response_of_the_forge_does_not_change_the_head(
    webhook: WebhookHarness,
) -> None:
    await webhook.process(webhook.pull.push(1))
    comment = webhook.pull.comment("foretell plan")
    webhook.pull.update(-1, sha=make_sha(0))
    await webhook.process(comment, "issue_comment")
    assert [tag for _, tag, _ in await webhook.plan_states()] == [short_sha(1), short_sha(1)]


async def test_a_comment_from_a_user_with_write_access_starts_a_new_plan(
    webhook: WebhookHarness,
) -> None:
    await webhook.process(webhook.pull.event("opened"))
    comment = webhook.pull.comment("foretell plan\n\nplease")
    await webhook.process(comment, "issue_comment")
    assert await webhook.plan_states() == [
        ("front", short_sha(0), "computing"),
        ("front", short_sha(0), "superseded"),
    ]
    assert webhook.forge is not None
    assert webhook.forge.reactions == [(comment["comment"]["id"], Reaction.SEEN)]


async def test_a_comment_names_the_deployments_to_plan(webhook: WebhookHarness) -> None:
    await webhook.put(make_deployment(2, "back", {"repoURL": "https://github.com/acme/shop"}))
    await webhook.process(webhook.pull.event("opened"))
    await webhook.process(webhook.pull.comment("foretell plan -d Back"), "issue_comment")
    assert await webhook.plan_states() == [
        ("back", short_sha(0), "computing"),
        ("back", short_sha(0), "superseded"),
        ("front", short_sha(0), "computing"),
    ]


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
    webhook: WebhookHarness, reads: list[str] | str, is_untouched: bool
) -> None:
    assert webhook.forge is not None
    webhook.forge.files = frozenset({"charts/web/values.yaml", "envs/eu.yaml"})
    url = {"repoURL": "https://github.com/acme/shop"}
    last = make_deployment(9, "z", url, metadata={"github/reads": ["charts/web"]})
    await webhook.put(make_deployment(2, "back", url, metadata={"github/reads": reads}), last)
    await webhook.process(webhook.pull.event("opened"))
    plans = {item.deployment_id: item for item in await webhook.list_plans()}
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
    webhook: WebhookHarness, text: str, author: str, kind: str, reactions: list[Reaction]
) -> None:
    await webhook.process(webhook.pull.event("opened"))
    await webhook.deliver(webhook.pull.comment(text, author, kind), "issue_comment")
    await webhook.run_step()
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]
    assert webhook.forge is not None
    assert [reaction for _, reaction in webhook.forge.reactions] == reactions


async def test_a_comment_can_plan_an_unknown_pull_request(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.comment("foretell plan"), "issue_comment")
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_without_a_forge_comments_are_ignored(webhook: WebhookHarness) -> None:
    webhook.forge = None
    await webhook.process(webhook.pull.event("opened"))
    await webhook.process(webhook.pull.comment("foretell plan"), "issue_comment")
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_without_a_known_permission_a_comment_is_ignored(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    assert webhook.forge is not None
    webhook.forge.errors = [Forbidden("the app may not read members")]
    await webhook.process(webhook.pull.comment("foretell plan"), "issue_comment")
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_a_failed_reaction_to_a_comment_does_not_prevent_the_plan(
    webhook: WebhookHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    await webhook.process(webhook.pull.event("opened"))
    comment = webhook.pull.comment("foretell plan")

    async def react(*_: object) -> None:
        raise Unavailable("GitHub is away")

    monkeypatch.setattr(webhook.forge, "add_reaction", react)
    await webhook.process(comment, "issue_comment")
    assert len(await webhook.plan_states()) == 2


async def test_rerunning_a_check_repeats_its_request(webhook: WebhookHarness) -> None:
    webhook.pull.sha = make_sha(5)
    await webhook.put(make_deployment(2, "back", {}))
    first = await submit_from_pipeline(webhook, make_sha(5), 'environment.name == "prod"')
    await webhook.process(webhook.pull.rerun_check(f"{FRONT}/prod/eu-1"), "check_run")
    newest, older = await webhook.list_plans()
    assert (older.id, str(older.reason)) == (first, "superseded")
    assert newest.request == older.request


async def test_rerunning_the_check_of_a_retry_plans_all_targets(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    (plan,) = await webhook.list_plans()
    retry = replace(plan.request, retry_of=plan.id)
    await webhook.make_services().submit_plan(plan.workspace_id, plan.deployment_id, retry, "retry")
    await webhook.process(webhook.pull.rerun_check(webhook.check_id), "check_run")
    assert [other.request.retry_of for other in await webhook.list_plans()] == [None, plan.id, None]


async def test_rerunning_the_check_of_a_merge_commit_plans_its_head(
    webhook: WebhookHarness,
) -> None:
    first = await submit_from_pipeline(webhook, make_sha(6), "")
    (plan,) = await webhook.list_plans()
    async with webhook.api.store.begin() as tx:
        location = ReportLocation(plan.deployment_id, "acme", "shop", 7, webhook.pull.sha)
        await tx.claim_check(location, plan, f"{FRONT}/prod/eu-1")
    await webhook.process(webhook.pull.rerun_check(f"{FRONT}/prod/eu-1"), "check_run")
    newest, older = await webhook.list_plans()
    assert (older.id, newest.request.tag) == (first, older.request.tag)
    assert newest.request.github == CommitRef("acme", "shop", webhook.pull.sha, 7)


async def test_rerunning_a_check_of_another_app_plans_nothing(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    await webhook.process(webhook.pull.rerun_check("their-own-name"), "check_run")
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_rerunning_all_checks_plans_only_the_current_head(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    await webhook.process(webhook.pull.push(1))
    suite = webhook.pull.rerun_check("-")
    suite["check_suite"] = suite.pop("check_run")
    await webhook.process(suite, "check_suite")
    assert [tag for _, tag, _ in await webhook.plan_states()] == [
        short_sha(1),
        short_sha(1),
        short_sha(0),
    ]
    webhook.pull.sha = make_sha(0)
    await webhook.process(webhook.pull.rerun_check(webhook.check_id), "check_run")
    assert len(await webhook.plan_states()) == 3


async def test_a_rerun_check_waits_while_its_pull_request_is_processed(
    webhook: WebhookHarness,
) -> None:
    await webhook.process(webhook.pull.event("opened"))
    async with webhook.api.store.begin() as tx:
        assert await tx.lock_pr_or_commit("github.com/acme/shop#7")
        await webhook.process(webhook.pull.rerun_check(webhook.check_id), "check_run")
    assert len(await webhook.plan_states()) == 1
    await webhook.run_step(f"github.com/acme/shop@{webhook.pull.sha}")
    assert len(await webhook.plan_states()) == 2


async def test_simultaneous_reruns_lead_to_one_plan(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    for _ in range(2):
        await webhook.deliver(webhook.pull.rerun_check(webhook.check_id), "check_run")
    await webhook.run_step(f"github.com/acme/shop@{webhook.pull.sha}")
    assert len(await webhook.plan_states()) == 2


async def test_checks_of_a_closed_pull_request_are_not_rerun(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    webhook.pull.update(state="closed")
    await webhook.process(webhook.pull.event("closed"))
    await webhook.process(webhook.pull.rerun_check(webhook.check_id), "check_run")
    assert await webhook.plan_states() == [("front", short_sha(0), "cancelled")]


async def test_rate_limited_plans_are_retried_without_duplicates(webhook: WebhookHarness) -> None:
    await webhook.put(make_deployment(2, "back", {"repoURL": "https://github.com/acme/shop"}))
    webhook.limits = PlanLimits(workspace_per_minute=1)
    await webhook.deliver(webhook.pull.event("opened"))
    await webhook.run_step()
    assert await webhook.plan_states() == [("back", short_sha(0), "computing")]
    webhook.limits = PlanLimits()
    await webhook.run_step()
    assert await webhook.plan_states() == [
        ("back", short_sha(0), "computing"),
        ("front", short_sha(0), "computing"),
    ]


async def test_rate_limited_plans_are_never_dropped(webhook: WebhookHarness) -> None:
    webhook.limits = PlanLimits(workspace_per_minute=0)
    await webhook.deliver(webhook.pull.event("opened"))
    webhook.api.clock.ahead = timedelta(hours=1)
    await webhook.run_step()
    webhook.limits = PlanLimits()
    await webhook.run_step()
    assert await webhook.plan_states() == [("front", webhook.pull.sha[:6], "computing")]


async def test_dropping_an_event_keeps_the_later_ones(
    webhook: WebhookHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise Unavailable("GitHub is down")

    await webhook.process(webhook.pull.event("opened"))
    monkeypatch.setattr("foretell.server.steps.pull_request.state.has_write_access", fail)
    await webhook.deliver(webhook.pull.comment("foretell plan"), "issue_comment")
    webhook.api.clock.ahead = timedelta(hours=1)
    webhook.pull.update(state="closed")
    await webhook.process(webhook.pull.event("closed"))
    await webhook.run_step()
    assert await webhook.plan_states() == [("front", short_sha(0), "cancelled")]


async def test_a_pull_request_is_processed_by_one_worker_at_a_time(webhook: WebhookHarness) -> None:
    await webhook.deliver(webhook.pull.event("opened"))
    async with webhook.api.store.begin() as tx:
        assert await tx.lock_pr_or_commit("github.com/acme/shop#7")
        await webhook.run_step()
        assert await webhook.plan_states() == []
    await asyncio.gather(*(webhook.run_step() for _ in range(4)))
    assert await webhook.plan_states() == [("front", short_sha(0), "computing")]


async def test_continuous_pushes_delay_a_plan_up_to_a_limit(webhook: WebhookHarness) -> None:
    webhook.debounce_delay = 2 * SECOND
    for number in range(1, 7):
        await webhook.deliver(webhook.pull.push(number))
        await webhook.run_step()
        webhook.api.clock.ahead += 1.5 * SECOND
    assert await webhook.plan_states() == []
    await webhook.deliver(webhook.pull.push(7))
    webhook.api.clock.ahead += 1.5 * SECOND
    await webhook.run_step()
    assert await webhook.plan_states() == [("front", short_sha(7), "computing")]


async def test_a_push_just_before_the_limit_does_not_extend_it(webhook: WebhookHarness) -> None:
    webhook.debounce_delay = 2 * SECOND
    await webhook.deliver(webhook.pull.push(1))
    async with webhook.api.store.begin() as tx:
        (first,) = await tx.list_pending_deliveries("github.com/acme/shop#7")
    now = first.received_at + 9.5 * SECOND
    deliveries = [first, replace(first, received_at=now)]
    assert _compute_debounce_delay(webhook.make_services(), deliveries, now) == 0.5 * SECOND


async def test_a_burst_of_pushes_leads_to_one_plan_of_the_last_head(
    webhook: WebhookHarness,
) -> None:
    await webhook.deliver(webhook.pull.event("opened"))
    pushes = [webhook.pull.push(number) for number in range(1, 21)]
    webhook.api.agent.unpaused.clear()
    async with run_worker(webhook.api, forge=webhook.forge):
        await asyncio.gather(*(webhook.deliver(push) for push in pushes))
        async with asyncio.timeout(TIMEOUT):
            await webhook.api.agent.called.wait()
        assert await webhook.plan_states() == [("front", short_sha(20), "computing")]


async def test_pull_requests_are_independent(webhook: WebhookHarness) -> None:
    await webhook.process(webhook.pull.event("opened"))
    webhook.pull = Pull(number=8, sha=make_sha(8))
    await webhook.process(webhook.pull.event("opened"))
    assert sorted(await webhook.plan_states()) == sorted(
        [("front", short_sha(8), "computing"), ("front", short_sha(0), "computing")]
    )


async def test_an_address_that_is_a_template_is_rendered_for_the_targets(
    webhook: WebhookHarness,
) -> None:
    """If rendering fails, the deployment belongs to no repository."""
    url = "https://github.com/{{ resource.config.source }}"
    application = f"kind: Application\nspec:\n  source:\n    repoURL: '{url}'\n"
    shop_id, other_id = (ResourceId(f"d0000000-0000-4000-8000-00000000000{n}") for n in (1, 2))
    await webhook.put(
        Resource(shop_id, "shop-cluster", "x", config={"source": "acme/shop"}),
        Resource(other_id, "other", "y", config={"source": "acme/other"}),
        make_deployment(2, "back", {"template": application}),
        make_deployment(3, "away", {"repoURL": url}, resource_selector="resource.name == 'y'"),
        make_deployment(4, "odd", {"repoURL": "{{ resource.config.nothing }}/shop"}),
    )
    await webhook.process(webhook.pull.event("opened"))
    assert {name for name, _, _ in await webhook.plan_states()} == {"front"}
    async with Templates() as templates:
        webhook.templates = templates
        await webhook.process(webhook.pull.push(1))
    assert {name for name, tag, _ in await webhook.plan_states() if tag == short_sha(1)} == {
        "front",
        "back",
    }


async def test_an_inventory_imported_from_argo_cd_is_found(webhook: WebhookHarness) -> None:
    """Only the Applications in the config of its resources name the repository."""
    config = {
        "template": "{{ resource.config.application }}",
        "revision": {"repository": "acme/shop", "commit": "{{ version.tag }}"},
    }
    application = "kind: Application\nspec: {source: {repoURL: https://github.com/acme/%s.git}}\n"
    ids = (ResourceId(f"d0000000-0000-4000-8000-00000000000{n}") for n in (1, 2))
    await webhook.put(
        *(
            Resource(id, name, name, config={"application": application % name})
            for id, name in zip(ids, ("shop", "other"), strict=True)
        ),
        make_deployment(2, "back", config, resource_selector="resource.name == 'shop'"),
        make_deployment(3, "far", config, resource_selector="resource.name == 'other'"),
    )
    async with Templates() as templates:
        webhook.templates = templates
        await webhook.process(webhook.pull.event("opened"))
    assert {name for name, _, _ in await webhook.plan_states()} == {"front", "back"}
