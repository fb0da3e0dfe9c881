"""A commit's checks and comments follow from its plans, whatever the order of events and jobs.

The rules change two pull requests, call the API, cause outages and inventory typos, and run jobs.
After each rule, no denied commit may have had a passing check, and no page may show a check as
passing unless GitHub does. `drain` ends the faults, empties the queue, and compares GitHub with the
model, so a good commit must pass then. Each example ends with it.

The model requires some plans, but others depend on timing: a commit that is replaced at once may
never be planned. So it reads from the API which plans exist, and computes their verdicts itself.
"""

import asyncio
import re
import sys
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from hypothesis import Phase, seed, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from foretell.engine.agent.interface import EQUAL_CONFIG
from foretell.errors import AgentRejected, AgentUnavailable
from foretell.frozen import replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import JsonObject
from foretell.model.results.result import Done, Outcome
from foretell.system.git.versions import GitSource
from foretell.testing.scripted import ScriptedAgent
from tests.support.forges.github_events import MERGE_BASE, Pull, send_event
from tests.support.server.database import EMPTY_TABLES, execute
from tests.support.server.fleet import SAME_ORIGIN
from tests.support.server.stepped_server import (
    ENVIRONMENTS,
    REPOSITORY,
    Target,
    open_stepped_server,
)
from tests.support.services.github import Fault

pytestmark = [pytest.mark.slow, pytest.mark.hypothesis]

COMMITS = {"docs": "d" * 40, "good": "a" * 40, "bad": "b" * 40}
CHANGED = {COMMITS["docs"]: set(), COMMITS["good"]: {"web"}, COMMITS["bad"]: {"web"}}
"""The deployments whose files each commit changes."""
POLICY = frozenset(
    {
        (COMMITS["docs"], ("db", "production")),
        (COMMITS["good"], ("db", "staging")),
        (COMMITS["bad"], ("web", "production")),
        ("v1", ("web", "production")),
        ("v2", ("web", "staging")),
    }
)
"""The denied tags and targets. The webhook's tag is the commit, and the API's is a version."""
FAULTS = {
    "502": Fault(status=502),
    "outage": Fault(status=503, times=5),
    "rate limit": Fault(status=429, headers={"retry-after": "1"}),
    "lost response": Fault(status=0, after=True),
}
ROLLBACK = "e" * 40
LATE = "late-version"
HEAD_CHECK = "foretell / plan"
GREEN = {"success", "neutral"}
RED = {"failure", "action_required"}
PASSING_STATE = re.compile(r"The check <b>passes</b>\. Head commit <code>(\w+)")

numbers = st.sampled_from([1, 2])
commits = st.sampled_from(list(COMMITS))
timings = st.sampled_from(["drained", "started", "queued", "late"])
"""How far an event gets before the next rule. The server hasn't received a late one yet."""


@dataclass
class ModelPull(Pull):
    """A pull request, and the expectations for it.

    Attributes:
        is_authorized: Whether a maintainer has added the label since the last push or closing.
        was_closed: Whether it was closed since the last drain. That event can cancel newer plans.
        requested: The deployments that comments have requested since the last drain.
        needed: The deployments that need a plan of the head.
        planned: The deployments that have one.
        has_errors: Whether a fault has hit one of those plans.
        api_tags: The tag of the newest API request for the head, by environment.
        api_commits: The commits of all its API requests.
        newest_plan: The id and tag of the newest API request since the head became the head.
    """

    is_authorized: bool = False
    was_closed: bool = False
    requested: set[str] = field(default_factory=set)
    needed: set[str] = field(default_factory=set)
    planned: set[str] = field(default_factory=set)
    has_errors: bool = False
    api_tags: dict[str, str] = field(default_factory=dict)
    api_commits: set[str] = field(default_factory=set)
    newest_plan: tuple[str, str] | None = None

    def forget_requests(self) -> None:
        self.update(api_tags={}, newest_plan=None)

    @property
    def is_fork(self) -> bool:
        return self.head_repo != 1

    @property
    def passes_filters(self) -> bool:
        return "plan" in self.labels and not self.draft and (self.is_authorized or not self.is_fork)

    @property
    def keeps_errors(self) -> bool:
        """Whether a failed plan can't be repeated, because the fork has lost its authorization."""
        return self.has_errors and self.is_fork and not self.is_authorized


class GitAgent(ScriptedAgent):
    """Takes a full commit id in the tag for the revision. Its faults hit the webhook's plans."""

    source_keys = ("revision",)
    is_git_down = False

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        if context.side.version.tag in COMMITS.values():
            if "typo" in context.side.agent_config:
                raise AgentRejected("there is no chart")
            if self.is_git_down:
                raise AgentRejected("git is down", reason=AgentUnavailable.reason)
        return await super().plan(context, state)

    async def compare_with_target_branch(self, context: DispatchContext) -> Done | None:
        return EQUAL_CONFIG if "typo" in context.side.agent_config else None

    async def find_git_source(self, context: DispatchContext) -> GitSource | None:
        return GitSource(None, Path(), ROLLBACK) if context.side.version.tag == ROLLBACK else None


class PullRequests(RuleBasedStateMachine):
    def __init__(self, database: str) -> None:
        super().__init__()
        self.database = database
        self.runner = asyncio.Runner()
        self.run = self.runner.run
        self.stack = AsyncExitStack()
        self.policy = POLICY
        self.always_denied = {COMMITS["bad"]}
        self.agent = GitAgent()
        self.has_typo = False
        self.pulls: dict[int, ModelPull] = {}
        self.late_events: list[dict[str, Any]] = []
        self.sent_events: list[dict[str, Any]] = []
        self.outdated_plan_ids: set[str] = set()
        self.late_plans: list[str] = []

    # With a limit of 2, only a plan of all three targets has a combined check.
    @initialize(
        checks_limit=st.sampled_from([20, 2, 1]),
        commit=commits,
        is_fork=st.booleans(),
        timing=timings,
    )
    def start(self, checks_limit: int, commit: str, is_fork: bool, timing: str) -> None:
        server = open_stepped_server(self.database, checks_limit, self.agent)
        self.server = self.run(self.stack.enter_async_context(server))
        self.run(self.server.put_policy(self.policy))
        form = {"token": self.server.token}
        self.run(self.server.client.post("/login", data=form, headers=SAME_ORIGIN))
        self.open(1, COMMITS[commit], is_fork, "queued")
        self.make_ready(1, timing)

    def teardown(self) -> None:
        try:
            if self.pulls and sys.exception() is None:
                self.drain()
        finally:
            self.run(self.stack.aclose())
            self.runner.close()
            execute(self.database, EMPTY_TABLES)

    @precondition(lambda self: len(self.pulls) == 1)
    @rule(is_fork=st.booleans(), timing=timings)
    def open_second_pull_request(self, is_fork: bool, timing: str) -> None:
        self.open(2, self.pulls[1].sha, is_fork, timing)

    @rule(number=numbers, commit=commits, timing=timings)
    def push(self, number: int, commit: str, timing: str) -> None:
        pull = self.get_pull(number)
        before = pull.sha
        if pull.state == "open" and COMMITS[commit] != before:
            pull.update(sha=COMMITS[commit], is_authorized=False, requested=set())
            pull.forget_requests()
            self.announce(pull, "synchronize", timing, before=before, after=pull.sha)

    @rule(number=numbers, timing=timings)
    def close_or_reopen(self, number: int, timing: str) -> None:
        pull = self.get_pull(number)
        pull.state = "closed" if pull.state == "open" else "open"
        pull.update(is_authorized=False, was_closed=True, requested=set())
        pull.forget_requests()
        self.announce(pull, "reopened" if pull.state == "open" else "closed", timing)

    @rule(number=numbers, label=st.sampled_from(["plan", "other"]), timing=timings)
    def toggle_label(self, number: int, label: str, timing: str) -> None:
        pull = self.get_pull(number)
        pull.labels = tuple(sorted(set(pull.labels) ^ {label}))
        is_added = label in pull.labels
        if label == "plan":
            pull.is_authorized = is_added
        self.announce(pull, "labeled" if is_added else "unlabeled", timing, label={"name": label})

    @rule(number=numbers, timing=timings)
    def toggle_draft(self, number: int, timing: str) -> None:
        pull = self.get_pull(number)
        pull.draft = not pull.draft
        self.announce(pull, "converted_to_draft" if pull.draft else "ready_for_review", timing)

    @rule(number=numbers, timing=timings)
    def make_ready(self, number: int, timing: str) -> None:
        """Pass all filters, which the rules above would rarely do by chance."""
        pull = self.get_pull(number)
        if pull.state == "closed":
            self.close_or_reopen(number, timing)
        if pull.draft:
            self.toggle_draft(number, timing)
        while not pull.passes_filters:  # a fork may need the label removed and added again
            self.toggle_label(number, "plan", timing)
        self.toggle_label(number, "other", timing)  # labels are often edited together

    @rule(number=numbers, timing=timings)
    def comment(self, number: int, timing: str) -> None:
        pull = self.get_pull(number)
        # On a fork, a comment is ignored if the server can't prove which commit its author saw.
        if pull.state == "open" and not pull.is_fork:
            pull.requested.add("db")
        self.update_github(pull)
        self.send(pull.comment("foretell plan -d db"), timing)

    @rule(
        number=numbers,
        tag=st.sampled_from(["v1", "v2", "v3"]),
        environments=st.sampled_from([ENVIRONMENTS, ("production",), ("staging",)]),
        timing=timings,
    )
    def request_plan(
        self, number: int, tag: str, environments: tuple[str, ...], timing: str
    ) -> None:
        pull = self.get_pull(number)
        plan_id = self.run(self.server.request_plan(pull, tag, environments))
        pull.api_commits.add(pull.sha)
        if pull.state == "open" and not pull.was_closed:
            pull.api_tags.update(dict.fromkeys(environments, tag))
            pull.newest_plan = plan_id, tag
        self.proceed(timing)

    @rule(number=numbers, is_merge=st.booleans(), is_head_first=st.booleans(), timing=timings)
    def request_late(self, number: int, is_merge: bool, is_head_first: bool, timing: str) -> None:
        """Request an older commit or a replaced merge commit. The model doesn't change."""
        pull = self.get_pull(number)
        if is_head_first:
            self.request_plan(number, "v1", ENVIRONMENTS, timing)

        sha = f"{len(self.late_plans):040x}"[::-1]
        parents = [MERGE_BASE, pull.sha] if is_merge else [MERGE_BASE]
        self.server.github.repo(REPOSITORY).parents[sha] = parents
        self.late_plans.append(self.run(self.server.request_plan(pull, LATE, ENVIRONMENTS, sha)))
        self.proceed(timing)

    @rule(number=numbers, is_late=st.booleans(), timing=timings)
    def cancel(self, number: int, is_late: bool, timing: str) -> None:
        pull = self.get_pull(number)
        if is_late and self.late_plans:
            self.cancel_plan(self.late_plans[-1])
        elif pull.newest_plan and self.cancel_plan(pull.newest_plan[0]):
            pull.forget_requests()
        self.proceed(timing)

    def cancel_plan(self, plan_id: str) -> bool:
        """Return whether the plan was still computing."""
        path = f"deployments/web/plan/{plan_id}"
        is_computing: bool = self.run(self.server.call("GET", path))["status"] == "computing"
        if is_computing:
            self.run(self.server.call("DELETE", path))
        return is_computing

    @rule(commit=commits, deployment=st.sampled_from(["web", "db"]), timing=timings)
    def change_policy(self, commit: str, deployment: str, timing: str) -> None:
        if deployment == "web":
            self.always_denied.discard(COMMITS[commit])
        self.policy ^= {(COMMITS[commit], (deployment, "production"))}
        self.run(self.server.put_policy(self.policy))
        self.proceed(timing)

    @rule(tag=st.sampled_from(["v1", "v2"]), timing=timings)
    def record(self, tag: str, timing: str) -> None:
        self.run(self.server.call("PUT", "deployments/web/current", {"tag": tag}))
        self.proceed(timing)

    @rule(number=numbers, timing=timings)
    def request_other_version(self, number: int, timing: str) -> None:
        """The model doesn't change, so the checks and the other comments must not either."""
        self.run(self.server.request_plan(self.get_pull(number), ROLLBACK, ENVIRONMENTS))
        self.proceed(timing)

    @rule()
    def toggle_typo(self) -> None:
        self.has_typo = not self.has_typo
        agent = {"type": "scripted", "config": {"typo": True} if self.has_typo else {}}
        self.run(self.server.call("PUT", f"job-agents/{self.server.engine.specs[0].name}", agent))

    @rule(number=numbers, commit=commits, is_typo=st.booleans())
    def plan_during_fault(self, number: int, commit: str, is_typo: bool) -> None:
        """Have a fault hit a plan, which the other rules would rarely do by chance."""
        self.push(number, commit, "queued")
        self.make_ready(number, "queued")
        if is_typo:
            self.toggle_typo()
        else:
            self.toggle_git_outage()
        self.run_jobs([0] * 20)

    @rule()
    def toggle_git_outage(self) -> None:
        self.agent.is_git_down = not self.agent.is_git_down

    @invariant()
    def no_denied_commit_has_passed(self) -> None:
        for check in self.server.github.checks.values():
            if check.name == HEAD_CHECK and check.head_sha in self.always_denied:
                assert check.conclusion not in {*GREEN, "skipped"}, "a denied commit has passed"

    @invariant()
    def no_page_passes_before_github(self) -> None:
        rows = self.read_page("/").split("<tr>")
        for pull in self.pulls.values():
            path = f"/w/team/pulls/{REPOSITORY}/{pull.number}"
            page = self.read_page(path)
            passed = PASSING_STATE.findall(page)
            row = next((row for row in rows if f'href="{path}"' in row), "")
            assert (">Passed<" in row) == bool(passed), "the home page disagrees"

            for link in set(re.findall(r'href="(/w/team/\w+/plans/[^"]+)"', page)):
                claimed = PASSING_STATE.findall(self.read_page(link))
                assert claimed in ([], passed), "a plan's page disagrees"
            if passed:
                self.check_passing_page(pull, passed[0], is_announced="the API" not in row)

    def check_passing_page(self, pull: ModelPull, short_sha: str, *, is_announced: bool) -> None:
        """The page's commit can be an earlier head, while an event is late."""
        (sha,) = [sha for sha in COMMITS.values() if sha.startswith(short_sha)]
        checks = self.server.read_checks(sha)
        head_conclusion = checks.pop(HEAD_CHECK, None)
        if is_announced:
            assert head_conclusion in GREEN, "a page passes, but the head's check doesn't"
        if not is_announced or (pull.api_tags and pull.sha == sha):
            assert checks, "a page passes, but the request has no check"
            assert set(checks.values()) <= {*GREEN, "skipped"}, "a page hides a request's check"

    def read_page(self, path: str) -> str:
        response = self.run(self.server.client.get(path, follow_redirects=True))
        return response.raise_for_status().text

    @precondition(lambda self: self.late_events)
    @rule(position=st.integers(0, 3))
    def deliver_late_event(self, position: int) -> None:
        self.send(self.late_events.pop(position % len(self.late_events)), "queued")

    @rule(position=st.integers(0, 9))
    def deliver_again(self, position: int) -> None:
        self.send(self.sent_events[position % len(self.sent_events)], "queued")

    @rule(
        fault=st.sampled_from([*FAULTS, "401"]),
        method=st.sampled_from(["POST", "PATCH", "GET"]),
        path=st.sampled_from(["", "/check-runs", "/comments"]),
    )
    def break_github(self, fault: str, method: str, path: str) -> None:
        if fault == "401":
            self.server.github.revoke_tokens()
        else:
            self.server.github.faults.append(replace(FAULTS[fault], method=method, path=path))

    @rule(positions=st.lists(st.integers(0, 5), min_size=1, max_size=8))
    def run_jobs(self, positions: list[int]) -> None:
        for position in positions:
            self.run(self.server.run_job(position))

    @rule()
    def drain(self) -> None:
        while self.late_events:
            self.send(self.late_events.pop(), "queued")
        self.end_faults()
        self.run(self.server.drain())
        self.no_denied_commit_has_passed()
        self.read_plans()

        for sha in COMMITS.values():
            assert None not in self.server.read_checks(sha).values(), "a check is pending"
            pulls = [
                pull for pull in self.pulls.values() if (pull.state, pull.sha) == ("open", sha)
            ]
            for pull in pulls:
                self.check_webhook_plans(pull)
                self.check_api_plans(pull)
                self.check_newest_request(pull)
            if pulls:
                self.check_head(sha, pulls)

        for pull in self.pulls.values():
            pull.update(was_closed=False, requested=set())

    def end_faults(self) -> None:
        if self.has_typo or self.agent.is_git_down:
            self.run_jobs([0] * 40)  # let them take effect first
        if self.has_typo:
            self.toggle_typo()
        self.agent.is_git_down = False

    def check_webhook_plans(self, pull: ModelPull) -> None:
        expected = pull.requested | (pull.needed if pull.passes_filters else set())
        assert expected <= pull.planned, "a deployment isn't planned"

        shown = self.server.read_denials(pull)
        assert self.find_denials(pull.sha, expected) <= shown, "the comment lacks a denial"
        if pull.passes_filters:
            assert shown <= self.find_denials(pull.sha, expected), "the comment has an old denial"

    def check_head(self, sha: str, pulls: list[ModelPull]) -> None:
        conclusion = self.server.read_checks(sha).get(HEAD_CHECK)
        assert conclusion in GREEN | RED, "the head's check is missing or canceled"
        for pull in pulls:
            if sha not in pull.api_commits:
                page = self.read_page(f"/w/team/pulls/{REPOSITORY}/{pull.number}")
                assert bool(PASSING_STATE.search(page)) == (conclusion in GREEN), "a page differs"

        affected = [pull for pull in pulls if pull.needed]
        denied = [pull for pull in pulls if pull.planned and self.server.read_denials(pull)]
        if any(pull.passes_filters for pull in denied):
            assert conclusion == "failure", "the check hides a denial"
        elif denied:
            assert conclusion in RED, "the check hides a filtered pull request's denial"
        elif not affected or any(pull.passes_filters for pull in affected):
            assert conclusion in GREEN, "the check is red without a denial"
        elif conclusion in GREEN:  # the plans may be older than the filter's refusal
            complete = [pull for pull in affected if pull.needed <= pull.planned]
            has_passed = any(not self.find_denials(sha, pull.needed) for pull in complete)
            assert has_passed, "the check is green without passing plans"
        elif not any(pull.keeps_errors for pull in pulls):
            assert conclusion == "action_required", "the check fails without a denial"

    def check_api_plans(self, pull: ModelPull) -> None:
        shown = self.server.read_denials(pull, of_api=True)
        for environment, tag in pull.api_tags.items():
            target = ("web", environment)
            is_denied = (tag, target) in POLICY
            assert (target in shown) == is_denied, "the comment lacks a target's newest verdict"

        # Two pull requests of one commit have separate comments, but write the same checks.
        requesters = [other for other in self.pulls.values() if pull.sha in other.api_commits]
        checks = self.server.read_checks(pull.sha)
        checks.pop(HEAD_CHECK, None)
        if any(("web", environment) in shown for environment in pull.api_tags):
            assert "failure" in checks.values(), "the checks hide a denial"
        if pull.api_tags and len(requesters) == 1:
            assert checks, "the request has no check"
            assert ("failure" in checks.values()) == bool(shown), "checks and comment disagree"

    def check_newest_request(self, pull: ModelPull) -> None:
        comments = self.server.github.list_comments(REPOSITORY, pull.number)
        assert all(LATE not in comment.body for comment in comments), "a late plan has a comment"
        if pull.newest_plan is None:
            return

        plan_id, tag = pull.newest_plan
        plan = self.run(self.server.call("GET", f"deployments/web/plan/{plan_id}"))
        assert (plan["status"], plan["delivery"]["status"]) == ("completed", "posted")
        heading = f"**Version:** {tag} **Commit:** `{pull.sha[:7]}`"
        (body,) = [comment.body for comment in comments if heading in comment.body]
        assert "Computing" not in body, "the comment doesn't show the newest plan's result"

        if all(other is pull or pull.sha not in other.api_commits for other in self.pulls.values()):
            checks = self.server.github.list_checks(REPOSITORY, pull.sha)
            own = [check for check in checks if f"**Version:** {tag}" in check.output["summary"]]
            assert {check.conclusion for check in own} & (GREEN | RED), "no check shows it"

    def find_denials(self, sha: str, deployments: set[str]) -> set[Target]:
        return {target for tag, target in self.policy if tag == sha and target[0] in deployments}

    def read_plans(self) -> None:
        """Update `needed` and `planned`. A plan from before a push or closing stays outdated."""
        for pull in self.pulls.values():
            pull.update(needed=set(CHANGED[pull.sha]), planned=set(), has_errors=False)

        for deployment, plan in self.run(self.server.list_webhook_plans()):
            pull = self.pulls[plan["github"]["prNumber"]]
            pull.needed.add(deployment)
            if pull.state == "closed" or plan["github"]["sha"] != pull.sha:
                self.outdated_plan_ids.add(plan["id"])
            elif plan["status"] == "completed" and plan["id"] not in self.outdated_plan_ids:
                pull.planned.add(deployment)
                path = f"deployments/{deployment}/plan/{plan['id']}"
                pull.has_errors |= self.run(self.server.call("GET", path))["summary"]["errored"] > 0

    def get_pull(self, number: int) -> ModelPull:
        return self.pulls.get(number, self.pulls[1])

    def open(self, number: int, sha: str, is_fork: bool, timing: str) -> None:
        pull = ModelPull(number=number, sha=sha, labels=("plan",))
        if is_fork:
            pull.update(head_repo=2, labels=())
        self.pulls[number] = pull
        self.announce(pull, "opened", timing)

    def update_github(self, pull: ModelPull) -> None:
        files = [f"{deployment}/values.yaml" for deployment in CHANGED[pull.sha]]
        self.server.update_pull(pull, ("README.md", *files))

    def announce(self, pull: ModelPull, action: str, timing: str, **fields: Any) -> None:
        self.update_github(pull)
        self.send(pull.event(action, **fields), timing)

    def send(self, event: dict[str, Any], timing: str) -> None:
        if timing == "late":
            self.late_events.append(event)
            return

        name = "issue_comment" if "comment" in event else "pull_request"
        self.run(send_event(self.server.client, event, name)).raise_for_status()
        self.sent_events.append(event)
        self.proceed(timing)

    def proceed(self, timing: str) -> None:
        if timing == "started":
            self.run(self.server.start_plans())
        elif timing == "drained":
            self.drain()


# After ten examples, Hypothesis mostly varies earlier ones. Separate batches find more bugs.
@pytest.mark.parametrize("batch", range(1 if settings().derandomize else 100))
def test_checks_and_comments_follow_from_the_plans(database: str, batch: int) -> None:
    class Machine(PullRequests):
        def __init__(self) -> None:
            super().__init__(database)

    options = settings(max_examples=10, stateful_step_count=30, report_multiple_bugs=False)
    if options.derandomize:
        seed(batch)(Machine)
        options = settings(options, phases=[Phase.generate])  # shrinking takes minutes
    run_state_machine_as_test(Machine, settings=options)
