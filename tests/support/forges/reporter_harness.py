"""A reporter with a real store and a stand-in for GitHub."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from foretell.errors import RateLimited
from foretell.forges.github.auth import Auth, TokenAuth
from foretell.forges.github.client import Github
from foretell.frozen import replace
from foretell.model.inputs.context import AgentRef
from foretell.model.inputs.inventory import Deployment
from foretell.model.invocation import Status
from foretell.model.plan import (
    AgentId,
    CommitRef,
    DeploymentId,
    EnvironmentId,
    InvocationId,
    Plan,
    PlanReason,
    PlanRequest,
    PlanStatus,
    ResourceId,
    ResultId,
    TargetId,
    WebhookContext,
)
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.evidence import Evidence
from foretell.model.results.result import Kind
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import InvocationState, ResultState, TargetState
from foretell.model.status.summary import summarize
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.server.reporting.plan_writer import ReporterOptions
from foretell.server.reporting.reporter import GithubReporter
from foretell.server.store.postgres import Store, open_store
from foretell.system.ids import new_id
from foretell.testing.agents import FakeRateLimiter
from foretell.testing.clock import ManualClock
from foretell.text.diff.unified import diff_texts
from tests.support.forges.github_clients import SHA, make_app_auth, make_fake_github, make_http
from tests.support.services.github import FakeGithub
from tests.support.store_contract.harness import StoreHarness

KEY = b"k" * 32
OTHER_SHA = "b" * 40
DENIED = Verdict("gate", "no-fridays", VerdictStatus.DENIED, denials=(Denial("not today"),))


def make_target(
    name: str,
    after: str = "image: v2",
    *,
    status: Status = Status.COMPLETED,
    message: str = "",
    verdicts: Sequence[Verdict] = (),
) -> TargetState:
    """Return a target in production that changes from `image: v1` to `after`."""
    results = (_make_result(after),) if status is Status.COMPLETED else ()
    invocation = InvocationState(
        id=InvocationId(new_id()),
        agent=AgentRef(AgentId("a"), "argo", "argo-cd"),
        status=status,
        message=message,
        evidence=Evidence(notes=tuple(message.splitlines()) if results else ()),
        results=results,
        verdicts=tuple(verdicts),
    )
    return TargetState(
        id=TargetId(new_id()),
        environment_id=EnvironmentId("env-production"),
        environment_name="production",
        resource_id=ResourceId(f"res-{name}"),
        resource_name=name,
        resource_identifier=name,
        invocations=(invocation,),
    )


def _make_result(after: str) -> ResultState:
    before = "image: v1"
    diff = diff_texts(before + "\n", after + "\n")
    changed = before != after
    change = ResourceChange("Deployment", "web", Action.MODIFY, diff=diff.text if changed else "")
    return ResultState(
        id=ResultId(new_id()),
        kind=Kind("manifest"),
        status=Status.COMPLETED,
        has_changes=changed,
        diff=diff.text if changed else None,
        additions=int(changed),
        deletions=int(changed),
        resources=(change,) if changed else (),
    )


@dataclass
class ReporterHarness:
    """Each call of `make_plan` returns a newer plan. `report` passes it to the reporter."""

    store: Store
    rows: StoreHarness
    fake: FakeGithub
    github: Github
    options: ReporterOptions = field(default_factory=lambda: ReporterOptions(signing_key=KEY))
    clock: ManualClock = field(default_factory=ManualClock)

    @property
    def reporter(self) -> GithubReporter:
        return GithubReporter(self.store, self.github, self.options)

    def make_plan(
        self,
        sha: str = SHA,
        pr: int | None = 7,
        webhook: WebhookContext = WebhookContext(),  # noqa: B008 - it's immutable
        **request: Any,
    ) -> Plan:
        """Return a plan for a repository of the workspace."""
        self.clock.advance(timedelta(seconds=1))
        github = CommitRef("acme", "shop", sha, pr)
        webhook = replace(webhook, other_deployment_count=webhook.other_deployment_count or 0)
        plan_request = PlanRequest("v2", github=github, webhook=webhook, **request)
        return self.rows.make_plan(at=self.clock.now(), request=plan_request)

    async def use_deployment(self, name: str) -> None:
        """Plan another deployment with this name, in another workspace, from now on."""
        deployment = Deployment(DeploymentId(new_id()), f"api-{new_id()}", name)
        self.rows = await replace(self.rows, deployment=deployment).save_inventory()

    def make_report(self, plan: Plan, *targets: TargetState) -> PlanReport:
        """Return a report. Without targets, a computing plan has no summary."""
        rolled_up = aggregate_targets(targets)
        return PlanReport(
            id=plan.id,
            workspace="team",
            deployment_id=plan.deployment_id,
            deployment_slug="api",
            deployment_name=self.rows.deployment.name,
            tag="v2",
            status=plan.status,
            reason=plan.reason,
            created_at=plan.created_at,
            expires_at=plan.expires_at,
            summary=summarize(rolled_up)
            if targets or plan.status is PlanStatus.COMPLETED
            else None,
            targets=rolled_up,
            github=plan.request.github,
            environment_selector=plan.request.environment_selector,
        )

    async def report(self, plan: Plan, *targets: TargetState) -> None:
        await self.reporter.report(plan, self.make_report(plan, *targets))

    async def report_completed(self, plan: Plan, *targets: TargetState) -> Plan:
        """Report the plan as completed."""
        completed = replace(plan, status=PlanStatus.COMPLETED, completed_at=plan.created_at)
        await self.report(completed, *targets)
        return completed

    async def report_with_retries(self, plan: Plan, *targets: TargetState) -> None:
        """Retry after the requested delay, as the queue does."""
        while True:
            try:
                await self.report_completed(plan, *targets)
                return
            except RateLimited as error:
                self.fake.clock.advance(error.retry_after)  # type: ignore[attr-defined]

    @property
    def comments(self) -> list[str]:
        return [comment.body for comment in self.fake.list_comments("acme/shop", 7)]

    def conclusions(self, sha: str = SHA) -> dict[str, str | None]:
        return {check.name: check.conclusion for check in self.fake.list_checks("acme/shop", sha)}


def supersede(plan: Plan) -> Plan:
    return plan.fail(PlanReason.SUPERSEDED, plan.created_at)


@asynccontextmanager
async def open_harness(database: str, *, token: str = "") -> AsyncIterator[ReporterHarness]:
    fake = make_fake_github()
    store = await open_store(database, size=4)
    rows = await StoreHarness(store).save_inventory()
    async with make_http(fake) as http:
        auth: Auth = TokenAuth(http, token) if token else make_app_auth(fake, http)
        github = Github(http, auth, FakeRateLimiter(), fake.clock)
        yield ReporterHarness(store, rows, fake, github)
    await store.close()
