"""All plans that the webhook starts for a head share one comment and one check."""

from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

import pytest

from foretell.errors import Unavailable
from foretell.forges.github.events import parse_event
from foretell.forges.github.forge import GithubForge
from foretell.frozen import replace
from foretell.model.inputs.context import Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import Deployment, Environment
from foretell.model.limits import PlanLimits
from foretell.model.plan import (
    CommitRef,
    DeploymentId,
    EnvironmentId,
    JsonObject,
    PlanRequest,
    WebhookContext,
)
from foretell.model.pull_request import PullRequestFilters, get_pr_or_commit_key
from foretell.model.results.result import Done, Outcome
from foretell.server.reporting.plan_writer import ReporterOptions
from foretell.server.reporting.reporter import GithubReporter
from foretell.server.store.pull_requests import Delivery
from foretell.server.store.queue import Job, Step
from foretell.server.worker.tasks import Tasks
from foretell.system.ids import new_id
from foretell.testing.scripted import CHANGED, UNCHANGED, ScriptedAgent, make_result
from tests.support.engine.fakes import FakeAgents, ScriptedValidator
from tests.support.engine.harness import EngineHarness, make_policy, open_harness
from tests.support.engine.records import make_record
from tests.support.forges.github_clients import make_fake_github, open_client
from tests.support.forges.github_events import MERGE_BASE, Pull
from tests.support.forges.reporter_harness import DENIED
from tests.support.services.github import FakeGithub, Fault
from tests.support.services.github.routes.pulls import NO_DIFF

pytestmark = pytest.mark.slow


REPOSITORY = "acme/shop"
LABELS = {"github/owner": "acme", "github/repo": "shop"}
UNKNOWN = Done((make_result(has_changes=None),))
BROKEN = replace(CHANGED, failure="no such path")


@dataclass
class HeadHarness(EngineHarness):
    """The deployments `api` and `web` of one repository. `outcomes` are by deployment."""

    github: FakeGithub = field(default_factory=make_fake_github)
    forge: GithubForge | None = None
    pull: Pull = field(default_factory=Pull)
    filters: PullRequestFilters = field(default_factory=PullRequestFilters)
    outcomes: dict[str, Done] = field(default_factory=dict)
    contexts: dict[str, DispatchContext] = field(default_factory=dict)

    @property
    def tasks(self) -> Tasks:
        return replace(
            super().tasks, forge=self.forge, limits=self.limits, pull_request_filters=self.filters
        )

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        slug = context.side.deployment["slug"]
        self.contexts[slug] = context
        return self.outcomes.get(slug, UNCHANGED)

    async def add_deployment(self, slug: str, **metadata: Any) -> None:
        self.deployment = Deployment(DeploymentId(new_id()), slug, slug, metadata=LABELS | metadata)
        await self.save_inventory()

    async def deny(self, selector: str) -> None:
        """Add a policy that denies the selected targets."""
        self.validator = ScriptedValidator({"no-fridays": DENIED})
        self.policies = [make_policy("no-fridays", selector=selector)]
        await self.save_inventory()

    async def receive(self, payload: dict[str, Any], name: str = "pull_request") -> None:
        """Update the pull request on GitHub, and store its event as the webhook does."""
        self.clock.advance(timedelta(seconds=1))  # plans are ordered by their creation time
        pull = self.github.pull(self.github.repo(REPOSITORY), self.pull.number)
        pull.sha, pull.base_ref, pull.base_sha = self.pull.sha, self.pull.base, MERGE_BASE
        pull.draft, pull.created_at = self.pull.draft, self.pull.at
        pull.state = self.pull.state
        event = parse_event(name, payload)
        assert event
        key = get_pr_or_commit_key(event)
        async with self.store.begin() as tx:
            await tx.insert_delivery(Delivery(new_id(), new_id(), key, event, self.clock.now()))
            await tx.enqueue([Job(Step.PULL_REQUEST, key)])

    async def process(self, payload: dict[str, Any], name: str = "pull_request") -> None:
        await self.receive(payload, name)
        await self.drain()

    async def start_plans(self) -> None:
        """Open the pull request, and submit its plans without running them."""
        await self.receive(self.pull.event("opened"))
        self.clock.advance(self.limits.deadline / 10)
        await self.run_jobs(Step.PULL_REQUEST)

    async def comment(self, text: str) -> None:
        comment = self.github.add_comment(REPOSITORY, self.pull.number, "dora", text)
        await self.process(self.pull.comment(comment.body), "issue_comment")

    @property
    def comments(self) -> list[str]:
        comments = self.github.list_comments(REPOSITORY, self.pull.number)
        return [comment.body for comment in comments if comment.author != "dora"]

    def list_checks(self, sha: str = "") -> dict[str, str | None]:
        checks = self.github.list_checks(REPOSITORY, sha or self.pull.sha)
        return {check.name: check.conclusion for check in checks}


@pytest.fixture
async def head(database: str) -> AsyncIterator[HeadHarness]:
    async with open_harness(database) as engine:
        store = engine.store
        harness = HeadHarness(database, store, engine.connection)
        harness.agents = FakeAgents(ScriptedAgent(harness.plan))
        harness.github.repo(REPOSITORY).permissions["dora"] = "write"
        for slug in ("api", "web"):
            await harness.add_deployment(slug)
        async with open_client(harness.github) as client:
            harness.forge = GithubForge(client)
            harness.reporter = GithubReporter(store, client, ReporterOptions(signing_key=b"key"))
            yield harness


async def test_all_deployments_share_one_comment_and_one_check(head: HeadHarness) -> None:
    head.outcomes = {"api": BROKEN, "web": CHANGED}
    await head.process(head.pull.event("opened"))
    (comment,) = head.comments
    assert "**Error** in api" in comment
    assert "\n-a\n+b\n" in comment
    assert head.list_checks() == {"foretell / plan": "failure"}


async def test_without_a_recorded_version_the_merge_base_is_current(head: HeadHarness) -> None:
    async with head.store.begin() as tx:
        target = head.environments[0].id, head.resources[0].id
        deployed = make_record(Version("v1"), agents=head.specs)
        await tx.save_records(head.deployment.id, {target: deployed}, head.clock.now())
    await head.process(head.pull.event("opened"))
    sides = {slug: context.current for slug, context in head.contexts.items()}
    tags = {slug: side and side.version.tag for slug, side in sides.items()}
    assert tags == {"api": MERGE_BASE, "web": "v1"}


@pytest.mark.parametrize("reason", ["no permission", "live state"])
async def test_the_merge_base_may_stay_unused(head: HeadHarness, monkeypatch, reason: str) -> None:
    if reason == "live state":
        monkeypatch.setattr(ScriptedAgent, "reads_live_state", lambda *_: True)
    else:
        app = head.github.apps[77]
        app.permissions = {
            name: app.permissions[name] for name in app.permissions.keys() - {"contents"}
        }
    await head.process(head.pull.event("opened"))
    assert [context.current for context in head.contexts.values()] == [None, None]


async def test_without_changes_a_comment_is_only_updated_or_requested(head: HeadHarness) -> None:
    await head.process(head.pull.event("opened"))
    assert (head.comments, head.list_checks()) == ([], {"foretell / plan": "success"})
    await head.comment("foretell plan -d api")
    assert "### Foretell: No changes" in head.comments[0]
    await head.process(head.pull.push(1))
    (comment,) = head.comments
    assert head.pull.sha[:7] in comment


async def test_an_unknown_result_of_an_untouched_deployment_creates_no_comment(
    head: HeadHarness,
) -> None:
    await head.add_deployment("db", **{"github/reads": ["charts/db"]})
    head.outcomes = {"db": UNKNOWN}
    await head.process(head.pull.event("opened"))
    assert (head.comments, head.list_checks()) == ([], {"foretell / plan": "neutral"})
    head.outcomes = {"web": UNKNOWN}
    await head.process(head.pull.push(1))
    assert len(head.comments) == 1


async def test_a_comment_is_updated_after_a_lost_response(head: HeadHarness) -> None:
    head.outcomes = {"web": CHANGED}
    head.github.faults.append(Fault("POST", "/comments", 0, after=True))
    with pytest.raises(Unavailable):
        await head.process(head.pull.event("opened"))
    head.outcomes = {}
    await head.process(head.pull.push(1))
    (comment,) = head.comments
    assert "### Foretell: No changes" in comment


async def test_a_refused_comment_fails_the_check(head: HeadHarness) -> None:
    head.outcomes = {"web": CHANGED}
    head.github.faults.append(Fault("POST", "/comments", 403, message="Locked", times=100))
    await head.process(head.pull.event("opened"))
    assert (head.comments, head.list_checks()) == ([], {"foretell / plan": "failure"})
    assert "Locked" in head.github.list_checks(REPOSITORY, head.pull.sha)[-1].output["title"]


@pytest.mark.parametrize("status", [422, 500])
@pytest.mark.parametrize("path", ["/files", "/compare/"])
async def test_without_a_diff_every_deployment_is_planned(
    head: HeadHarness, path: str, status: int
) -> None:
    await head.add_deployment("db", **{"github/paths": "db/"})
    await head.process(head.pull.event("opened"))
    assert "db" not in head.contexts

    head.github.faults.append(Fault("GET", path, status, message=NO_DIFF, times=1000))
    head.outcomes = {"db": BROKEN}
    await head.process(head.pull.push(1))
    assert head.list_checks() == {"foretell / plan": "failure"}
    assert "**Error** in db" in head.comments[0]


async def test_the_check_is_pending_until_every_deployment_has_a_plan(head: HeadHarness) -> None:
    head.limits = PlanLimits(workspace_per_minute=1)
    head.outcomes = {"web": BROKEN}
    await head.start_plans()
    for step in (Step.FAN_OUT, Step.INVOKE, Step.SETTLE, Step.REPORT):
        await head.run_jobs(step)
    assert (list(head.contexts), head.list_checks()) == (["api"], {"foretell / plan": None})
    await head.drain()
    assert head.list_checks() == {"foretell / plan": "failure"}


async def test_planning_one_deployment_of_a_draft_passes_no_check(head: HeadHarness) -> None:
    head.pull.draft = True
    await head.process(head.pull.event("opened"))
    await head.comment("foretell plan -d api")
    assert (len(head.comments), head.list_checks()) == (1, {"foretell / plan": "action_required"})


async def test_a_rerun_plans_all_deployments_again(head: HeadHarness) -> None:
    head.outcomes = {"api": BROKEN, "web": BROKEN}
    await head.process(head.pull.event("opened"))
    head.outcomes = {}
    (check,) = head.github.checks.values()
    await head.process(head.pull.rerun_check(check.external_id), "check_run")
    assert head.list_checks() == {"foretell / plan": "success"}


async def test_a_request_keeps_its_own_comment_and_a_check_for_each_cluster(
    head: HeadHarness,
) -> None:
    head.outcomes = {"web": replace(UNCHANGED, applications={"a": BROKEN, "b": UNCHANGED})}
    await head.process(head.pull.event("opened"))
    ref = CommitRef("acme", "shop", head.pull.sha, head.pull.number)
    await head.run_plan(PlanRequest("v2", github=ref, webhook=WebhookContext(0)))
    await head.comment("foretell plan -d api")
    assert len(head.comments) == 2
    assert head.list_checks() == {
        "foretell / plan": "failure",
        "foretell / production / r00": "failure",
    }


@pytest.mark.parametrize("first_selector", ["", 'environment.name == "production"'])
async def test_a_request_for_other_targets_keeps_a_denial_in_the_comment(
    head: HeadHarness, first_selector: str
) -> None:
    head.outcomes = {"web": CHANGED}
    head.environments.append(Environment(EnvironmentId(new_id()), "staging"))
    await head.deny('environment.name == "production"')
    head.github.push(REPOSITORY, head.pull.number, head.pull.sha)
    ref = CommitRef("acme", "shop", head.pull.sha, head.pull.number)
    request = PlanRequest("v2", github=ref, webhook=WebhookContext(0))
    await head.run_plan(replace(request, environment_selector=first_selector))
    assert "no-fridays" in head.comments[0]

    head.clock.advance(timedelta(seconds=1))
    await head.run_plan(replace(request, environment_selector='environment.name == "staging"'))

    assert head.list_checks() == {
        "foretell / production / r00": "failure",
        "foretell / staging / r00": "neutral",
    }
    (comment,) = head.comments
    assert "no-fridays" in comment
    assert "staging" in comment


async def test_a_pull_request_into_another_branch_has_another_check(head: HeadHarness) -> None:
    head.outcomes = {"web": BROKEN}
    await head.process(head.pull.event("opened"))
    head.outcomes = {}
    head.pull.update(base="mine")
    await head.process(head.pull.event("edited", changes={"base": {"ref": {"from": "main"}}}))
    assert head.list_checks() == {"foretell / plan": "failure", "foretell / plan (mine)": "success"}


async def test_a_requested_denial_survives_closing_and_reopening(head: HeadHarness) -> None:
    head.filters = PullRequestFilters(paths=("charts/",))
    head.outcomes = {"web": CHANGED}
    await head.deny('deployment.slug == "web"')
    await head.process(head.pull.event("opened"))
    assert head.list_checks() == {"foretell / plan": "success"}
    await head.comment("foretell plan -d web")
    assert head.list_checks() == {"foretell / plan": "failure"}

    for state, action in (("closed", "closed"), ("open", "reopened")):
        head.pull.update(state=state)
        await head.process(head.pull.event(action))

    assert head.list_checks() == {"foretell / plan": "failure"}
    (comment,) = head.comments
    assert "no-fridays" in comment


@pytest.mark.parametrize("action", ["push", "close"])
async def test_the_check_of_an_abandoned_head_is_canceled(head: HeadHarness, action: str) -> None:
    head.outcomes = {"web": CHANGED}
    old_sha = head.pull.sha
    await head.start_plans()
    for _ in range(2):  # the first job passes the work on to the newest plan
        await head.run_jobs(Step.REPORT)
    assert head.list_checks() == {"foretell / plan": None}
    head.pull.update(state="closed" if action == "close" else "open")
    await head.receive(head.pull.event("closed") if action == "close" else head.pull.push(1))
    head.clock.advance(head.limits.deadline / 10)
    await head.run_jobs(Step.PULL_REQUEST)
    await head.drain()
    assert head.list_checks(old_sha) == {"foretell / plan": "cancelled"}
    assert not any(old_sha[:7] in comment for comment in head.comments)


@pytest.mark.parametrize(("outcome", "conclusion"), [(CHANGED, "neutral"), (BROKEN, "failure")])
async def test_closing_a_second_pull_request_of_the_commit_keeps_the_check_of_the_first(
    head: HeadHarness, outcome: Done, conclusion: str
) -> None:
    head.outcomes = {"web": outcome}
    await head.process(head.pull.event("opened"))
    assert head.list_checks() == {"foretell / plan": conclusion}

    head.pull = replace(head.pull, number=8)
    head.github.add_pull(REPOSITORY, head.pull.number, head.pull.sha)
    await head.start_plans()
    for step in (Step.FAN_OUT, Step.REPORT, Step.REPORT):
        await head.run_jobs(step)

    head.pull.update(state="closed")
    await head.receive(head.pull.event("closed"))
    head.clock.advance(head.limits.deadline / 10)
    await head.run_jobs(Step.PULL_REQUEST)
    await head.drain()

    assert head.list_checks() == {"foretell / plan": conclusion}


async def test_a_check_completes_if_the_pull_request_closes_before_the_last_report(
    head: HeadHarness,
) -> None:
    await head.start_plans()
    for step in (Step.FAN_OUT, Step.REPORT, Step.REPORT):
        await head.run_jobs(step)
    assert head.list_checks() == {"foretell / plan": None}
    for step in (Step.INVOKE, Step.SETTLE):
        await head.run_jobs(step)
    head.pull.update(state="closed")
    await head.receive(head.pull.event("closed"))
    await head.run_jobs(Step.PULL_REQUEST)
    await head.drain()
    assert None not in head.list_checks().values()
