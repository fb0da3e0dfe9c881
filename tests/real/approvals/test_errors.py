"""The error of a job that can't plan reaches its pull request."""

import pytest

from foretell.errors import InvalidRequest
from tests.support.forges.ci_jobs import GITHUB_TOKEN, read_statuses
from tests.support.terraform.team import Team

TYPO = {"foretell.yaml": "discovry: {}\n<b>@kim</b>: 1\n"}


@pytest.fixture
def planned(team: Team) -> str:
    """Open a pull request with a new stack, and return its signed comment."""
    team.write("network")
    return team.propose()


def has_failed(team: Team) -> bool:
    fake = team.github.fake
    return set(read_statuses(fake, fake.pull(fake.repo("acme/shop"), 1).sha).values()) == {
        "failure"
    }


def run_again(team: Team, options: str = "") -> str:
    team.stacks.git("switch", "-q", "pull-1")
    return team.shop.run(f"plan --local --comment {options}", 1)


def test_an_invalid_inventory_replaces_the_comment_of_an_older_commit(
    team: Team, planned: str
) -> None:
    comment = team.github.plan_again(1, TYPO, code=1)

    assert "problems: foretell.yaml:1: discovry: unknown key" in comment
    assert not any(text in comment for text in ("network", "foretell-record", "<b>", "@kim"))
    assert has_failed(team)


def test_the_signed_plan_of_the_same_commit_stays(team: Team, planned: str) -> None:
    run_again(team, "--base missing")

    assert team.github.read(1) == [planned]
    assert has_failed(team)


def test_an_error_is_not_written_after_a_newer_push(team: Team, planned: str) -> None:
    fake = team.github.fake
    fake.pull(fake.repo("acme/shop"), 1).sha = "a" * 40

    assert "not commenting" in run_again(team, "--base missing")
    assert team.github.read(1) == [planned]


def test_an_error_while_signing_is_published(team: Team, planned: str, monkeypatch) -> None:
    def fail(*_: object, **__: object) -> None:
        raise InvalidRequest("cannot sign")

    monkeypatch.setattr("foretell.approvals.plan_record.sign_plans", fail)

    assert "cannot sign" in team.github.plan_again(1, {"README.md": "Read me"}, code=1)
    assert has_failed(team)


def test_a_published_error_is_masked(team: Team, planned: str, monkeypatch) -> None:
    def fail(*_: object, **__: object) -> None:
        raise OSError(f"no {GITHUB_TOKEN} at https://robot:q8Zt1VnR4kLwx@git.example.com")

    monkeypatch.setattr("foretell.planning.job.plan_job", fail)
    monkeypatch.setattr("foretell.cli.app._format_error", lambda _: "")

    comment = team.github.plan_again(1, {"README.md": "Read me"}, code=1)

    assert "git.example.com" in comment
    assert not any(secret in comment for secret in (GITHUB_TOKEN, "q8Zt1VnR4kLwx"))
