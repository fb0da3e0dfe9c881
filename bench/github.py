"""Measure a comment with many large diffs, and a burst of pull requests on a fake GitHub.

The comment's baseline is grouping and hashing the diffs, which every report needs. Each round
creates new strings, because Python caches their hashes.

The burst runs in simulated time, with one worker and one write per second. It uses the real store,
reporter and client. The fake enforces GitHub's rate limits.
"""

import asyncio
import hashlib
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from heapq import heapify, heappop, heappush
from pathlib import Path

import httpx

from bench import Line
from foretell.forges.github.auth import AppAuth
from foretell.forges.github.client import Github
from foretell.frozen import replace
from foretell.model.change import Action, ResourceChange
from foretell.model.context import AgentRef
from foretell.model.invocation import Status
from foretell.model.plan import (
    AgentId,
    CommitRef,
    EnvironmentId,
    InvocationId,
    Plan,
    PlanRequest,
    ResourceId,
    ResultId,
    TargetId,
    WebhookContext,
)
from foretell.model.plan_report import PlanReport
from foretell.model.result import Kind
from foretell.model.rollup import aggregate_targets
from foretell.model.state import InvocationState, ResultState, TargetState
from foretell.model.summary import summarize
from foretell.report.changes.change_groups import group_by_changes
from foretell.report.diffs.diff_groups import group_diffs
from foretell.report.markdown.comment import COMMENT_LIMIT, format_comment
from foretell.server.plans.progress import make_first_report_job, make_progress_job
from foretell.server.reporting.plan_writer import ReporterOptions
from foretell.server.reporting.reporter import GithubReporter
from foretell.server.store.postgres import open_database
from foretell.system.http import HttpClient, HttpOptions
from foretell.system.network import UNRESTRICTED
from foretell.system.settings import Settings
from foretell.testing.clock import ManualClock
from tests.support.services.github import FakeGithub, app_key
from tests.support.store_contract.harness import StoreHarness

ROUNDS = 3
DIFFS, DIFF_BYTES = 300, 100_000
PULLS, TARGETS = 50, 100
SETTLED_IN = timedelta(minutes=3)
"""The time that one server needs for 50 plans of 1,000 targets."""


def run() -> Iterator[Line]:
    """Compare the comment with its baseline, and the number of writes with its limit."""
    ours, baseline = _measure_best(_write_comment), _measure_best(_group_and_hash)
    note = (
        f"{DIFFS} diffs of {DIFF_BYTES / 1000:.0f} kB: comment {1000 * ours:.0f} ms, "
        f"grouping and hashing {1000 * baseline:.0f} ms (best of {ROUNDS})"
    )
    yield Line("github.comment", ours / baseline, 2.0, note)
    yield from asyncio.run(_measure_burst())


def _measure_best(function: Callable[[PlanReport], None]) -> float:
    seconds = []
    for number in range(ROUNDS):
        report = _make_large_report(number)
        started = time.perf_counter()
        function(report)
        seconds.append(time.perf_counter() - started)
    return min(seconds)


def _write_comment(report: PlanReport) -> None:
    assert len(format_comment(report)) <= COMMENT_LIMIT


def _group_and_hash(report: PlanReport) -> None:
    for group in group_diffs(group_by_changes(report.targets)):
        hashlib.sha256(group.diff.encode()).digest()


def _make_large_report(seed: int) -> PlanReport:
    line = f"+  key-{seed}: " + "v" * 80 + "\n"
    body = line * (DIFF_BYTES // len(line))
    return _make_report([_make_target(n, f"-old {n}\n{body}") for n in range(DIFFS)])


def _make_target(number: int, diff: str, status: Status = Status.COMPLETED) -> TargetState:
    change = ResourceChange("Deployment", "web", Action.MODIFY, diff=diff)
    kind = ResultState(
        ResultId("r"), Kind("manifest"), status, True, diff=diff, resources=(change,)
    )
    agent = AgentRef(AgentId("a"), "argo", "argo-cd")
    settled = status is not Status.COMPUTING
    state = InvocationState(InvocationId("i"), agent, status, results=(kind,) if settled else ())
    name = f"cluster-{number:04}"
    return TargetState(
        TargetId(name),
        EnvironmentId("production"),
        "production",
        ResourceId(name),
        name,
        name,
        (state,),
    )


def _make_report(targets: list[TargetState], plan: Plan | None = None) -> PlanReport:
    rows = aggregate_targets(targets)
    plan_row = plan or StoreHarness.make_plan(StoreHarness(None), request=PlanRequest("v2"))  # type: ignore[arg-type]
    return PlanReport(
        id=plan_row.id,
        workspace="bench",
        deployment_id=plan_row.deployment_id,
        deployment_slug="api",
        deployment_name="API",
        tag="v2",
        status=plan_row.status,
        created_at=plan_row.created_at,
        expires_at=plan_row.expires_at,
        summary=summarize(rows) if plan_row.fanned_out_at else None,
        targets=rows,
    )


@dataclass
class _SimulatedRateLimiter:
    """A rate limit that advances the clock instead of waiting."""

    clock: ManualClock
    free_at: dict[str, float] = field(default_factory=dict)

    async def acquire(self, key: str, *, per_second: float, burst: int = 1) -> None:
        now, interval = self.clock.now().timestamp(), 1 / per_second
        due_at = max(self.free_at.get(key, 0.0), now - (burst - 1) * interval)
        self.free_at[key] = due_at + interval
        if due_at > now:
            self.clock.advance(timedelta(seconds=due_at - now))

    async def pause(self, key: str, delay: timedelta) -> None:
        raise AssertionError(f"exceeded the rate limit {key}")


async def _measure_burst() -> list[Line]:
    """Run each report when it's due, until all plans are completed."""
    async with _make_github() as (fake, reporter, rows):
        clock = fake.clock
        assert isinstance(clock, ManualClock)
        plans = [_make_plan(rows, clock, number) for number in range(PULLS)]
        due = [
            (clock.now(), number)
            for number, plan in enumerate(plans)
            if make_first_report_job(plan)
        ]
        heapify(due)
        started, completed = clock.now(), 0
        while due:
            at, number = heappop(due)
            clock.advance(max(at - clock.now(), timedelta(0)))
            share = min((clock.now() - started) / SETTLED_IN, 1.0)
            plan = replace(plans[number], fanned_out_at=clock.now())
            reported_at = clock.now()
            if share >= 1.0:
                plan = plan.complete(clock.now())
                completed += 1
            await reporter.report(plan, _make_report(_make_targets(number, share), plan))
            if share < 1.0:
                # Targets settle continuously, so schedule the next update now. The final report is
                # due as soon as the plan completes.
                (job,) = make_progress_job(plan, reported_at)
                heappush(due, (min(reported_at + job.after, started + SETTLED_IN), number))
        assert completed == PULLS
        return _make_lines(fake, clock.now() - started)


def _make_lines(fake: FakeGithub, elapsed: timedelta) -> list[Line]:
    comments = [item.writes - 1 for item in fake.comments.values()]
    checks = [item.writes - 1 for item in fake.checks.values()]
    assert len(comments) == len(checks) == PULLS
    assert all(item.conclusion == "neutral" for item in fake.checks.values())
    assert all(f"{TARGETS} of {TARGETS} targets" in item.body for item in fake.comments.values())
    refused = sum(call.status in (403, 429) for call in fake.calls)
    note = (
        f"{PULLS} pull requests of {TARGETS} targets, settled in {SETTLED_IN.seconds} s and shown "
        f"in {elapsed.total_seconds():.0f} s of simulated time; {len(fake.calls)} calls, {refused} "
        "refused; ratio: most progress updates of one plan, divided by the limit"
    )
    return [
        Line("github.burst.comment", max(comments) / 3, 1.0, note),
        Line("github.burst.check", max(checks) / 2, 1.0),
    ]


def _make_targets(number: int, share: float) -> list[TargetState]:
    """Return targets of which `share` are settled. Groups of ten share a diff."""
    settled = int(share * TARGETS)
    return [
        _make_target(n, f"-a {number}\n+b {n // 10}\n")
        if n < settled
        else _make_target(n, "", Status.COMPUTING)
        for n in range(TARGETS)
    ]


def _make_plan(rows: StoreHarness, clock: ManualClock, number: int) -> Plan:
    github = CommitRef("acme", "shop", f"{number:040x}", number + 1)
    request = PlanRequest("v2", github=github, webhook=WebhookContext(other_deployment_count=0))
    return rows.make_plan(at=clock.now(), request=request)


@asynccontextmanager
async def _make_github() -> AsyncIterator[tuple[FakeGithub, GithubReporter, StoreHarness]]:
    fake = FakeGithub()
    fake.add_repository("acme/shop")
    fake.add_app(7, "foretell", app_key(), owners=["acme"])
    for number in range(PULLS):
        fake.add_pull("acme/shop", number + 1, f"{number:040x}")
    assert isinstance(fake.clock, ManualClock)
    with tempfile.TemporaryDirectory(prefix="foretell-bench-") as directory:
        async with (
            open_database(Settings(data_dir=Path(directory))) as (_, store),
            HttpClient(
                "https://api.github.com",
                HttpOptions(transport=_make_transport(fake), network=UNRESTRICTED),
            ) as http,
        ):
            access = AppAuth(http, "7", app_key, fake.clock)
            github = Github(http, access, _SimulatedRateLimiter(fake.clock), fake.clock)
            rows = await StoreHarness(store).save_inventory()
            yield (
                fake,
                GithubReporter(store, github, ReporterOptions(signing_key=b"k" * 32)),
                rows,
            )


def _make_transport(fake: FakeGithub) -> httpx.MockTransport:
    async def respond(request: httpx.Request) -> httpx.Response:
        headers = {name.lower(): value for name, value in request.headers.items()}
        query = request.url.query.decode()
        response = await fake.respond(
            request.method, request.url.path, query, headers, await request.aread()
        )
        return httpx.Response(response.status, headers=response.headers, content=response.content)

    return httpx.MockTransport(respond)
