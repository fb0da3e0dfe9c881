"""GitHub merges a stack of pull requests at once, and each keeps the branch below as its base."""

import json
from datetime import timedelta

import pytest

from tests.real.approvals.shortcuts import deploy_by_hand, rewind_afterwards
from tests.support.forges.ci_jobs import stack_pull, write_event
from tests.support.terraform.shop import MERGE_METHODS
from tests.support.terraform.team import LIST, Team, resource

LATER = timedelta(seconds=1)


class Stack:
    """Pull requests 11, 12 and so on, for the deployed stacks `db` and `web`."""

    def __init__(self, team: Team) -> None:
        self.team = team
        self.numbers: list[int] = []
        for name in ("db", "web"):
            team.write(name)
        deploy_by_hand(team, "db", "web")

    def add(
        self,
        author: str = "octocat",
        reviewer: str | None = "kim",
        code: int = 0,
        *,
        is_planned: bool = True,
    ) -> str:
        """Put the work tree on top, plan and review it, and return its comment."""
        github, git = self.team.github, self.team.stacks.git
        number = 11 + len(self.numbers)
        below = f"pull-{number - 1}" if self.numbers else "main"
        self.numbers.append(number)
        github.open(number, is_planned=False, author=author, reviewer=reviewer)
        git("switch", "-q", f"pull-{number}")
        git("update-ref", f"refs/remotes/origin/pull-{number}", "HEAD")

        pull = self.get(number)
        pull.commits = pull.commits[-2:]
        write_event(github.event, pull.sha, number=number)
        stack_pull(pull, below, len(self.numbers), github.event)
        if is_planned:
            self.team.shop.run("plan --local --comment", code)
        pull.reviews = [(*review[:3], github.fake.clock.now() + LATER) for review in pull.reviews]
        return "".join(github.read(number))

    def get(self, number: int):
        fake = self.team.github.fake
        return fake.pull(fake.repo("acme/shop"), number)

    def merge(self, method: str) -> None:
        """Source: github/gh-stack, FAQ, "Merging Stacked PRs"."""
        github, git = self.team.github, self.team.stacks.git
        git("switch", "-qC", "main", "origin/main")
        if method == "--no-ff":
            tip = github.merge(self.numbers[-1])
        for pull in map(self.get, self.numbers):
            if method == "--rebase":
                tip = github.merge(pull.number, method)
            elif method == "--squash":
                git("cherry-pick", "--no-commit", *(commit.sha for commit in pull.commits))
                tip = github.push()
            pull.state, pull.merged_at, pull.merge_sha = "closed", github.fake.clock.now(), tip


@pytest.fixture
def stack(team: Team) -> Stack:
    team.github.fake.repo("acme/shop").permissions["lee"] = "write"
    return Stack(team)


def test_each_reviewed_pull_request_is_applied(stack: Stack, team: Team) -> None:
    team.write("db", resource("db") + resource("replica"))
    team.write("web", resource("web") + resource("cache"))
    stack.add()
    team.write("web", resource("web") + resource("cache") + resource("queue"))
    comment = stack.add()
    assert "queue" in comment
    assert "replica" not in comment
    assert "🚀" not in comment

    team.stacks.git("switch", "-q", "main")
    team.stacks.write("live/dev/web/more.tf", resource("meanwhile"))
    team.merge()
    team.shop.run("apply")

    for method in MERGE_METHODS:
        assert team.list_resources("db") == ["db"]
        with rewind_afterwards(team.github):
            stack.merge(method)
            team.shop.run("apply")
            assert team.list_resources("db") == ["db", "replica"], method
            assert team.list_resources("web") == ["cache", "meanwhile", "queue", "web"], method


@pytest.mark.parametrize(("method", "upper"), [("--no-ff", "db"), ("--squash", "web")])
def test_a_review_above_approves_nothing_below(stack: Stack, team: Team, method, upper) -> None:
    team.write("db", resource("db") + resource("backdoor"))
    stack.add(author="lee", reviewer=None)
    team.stacks.write(f"live/dev/{upper}/more.tf", resource("queue"))
    stack.add(reviewer="lee")

    stack.merge(method)
    assert "1 to approve" in team.shop.run("apply", 2)
    assert team.list_resources("db") == ["db"]


def test_the_branch_below_does_not_weaken_the_approvers(stack: Stack, team: Team) -> None:
    team.shop.append("foretell.yaml", "approvers: {dev: {users: [lee]}}\n")
    team.github.push()
    team.stacks.write("foretell.yaml", LIST)
    stack.add()
    team.write("db", resource("db") + resource("replica"))
    stack.add()

    stack.merge("--squash")
    assert "lee" in team.shop.run("apply", 2)
    assert team.list_resources("db") == ["db"]


def test_a_rerun_of_the_merge_resumes_a_pull_request_below(stack: Stack, team: Team) -> None:
    outage = team.states / "outage"
    condition = f'terraform_data.first.id == "" ? true : !fileexists("{outage}")'
    check = f'condition = {condition}\nerror_message = "Down."'
    fragile = f"lifecycle {{\nprecondition {{\n{check}\n}}\n}}"
    team.write("db", resource("db") + resource("first") + resource("second", fragile))
    stack.add()
    team.write("web", resource("web") + resource("queue"))
    stack.add()
    stack.merge("--squash")

    outage.touch()
    team.shop.run("apply", 1)
    outage.unlink()
    team.shop.setenv("GITHUB_RUN_ID", "32")
    team.shop.setenv("GITHUB_RUN_ATTEMPT", "2")
    team.shop.setenv("GITHUB_SHA", team.stacks.git("rev-parse", "HEAD"))
    team.shop.run("apply")
    assert team.list_resources("db") == ["db", "first", "second"]


def test_a_request_to_destroy_belongs_to_the_removal(stack: Stack, team: Team) -> None:
    team.remove("db")
    stack.add()
    team.shop.append("foretell.yaml", "destroy: [live/dev/db]\n")
    assert "Move the entry there" in stack.add(code=1)


def test_a_separate_job_saves_the_plans_for_both_bases(
    stack: Stack, team: Team, tmp_path, monkeypatch
) -> None:
    rule = {
        "planValidationOpa": {"name": "none", "rego": 'package none\ndeny contains "" if false'}
    }
    team.shop.append("foretell.yaml", f"policies: [{json.dumps({'name': 'a', 'rules': [rule]})}]")
    team.github.push()
    team.write("db", resource("db") + resource("replica"))
    stack.add(is_planned=False)
    team.write("web", resource("web") + resource("queue"))
    stack.add()

    team.shop.setenv("FORETELL_TRANSFER_KEY", "t" * 32)
    with monkeypatch.context() as job:
        job.delenv("FORETELL_PLAN_KEY")
        job.delenv("GITHUB_TOKEN")
        job.setenv("FORETELL_SAVE_TERRAFORM", str(tmp_path / "plans"))
        team.shop.run("plan --local --comment")
    team.shop.setenv("FORETELL_LOAD_TERRAFORM", str(tmp_path / "plans"))
    log = team.shop.run("plan --local --comment")
    assert ("queue" in log, "replica" in log) == (True, False)
