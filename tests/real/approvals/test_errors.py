"""The error of a job that can't plan reaches its pull request."""

from foretell.errors import InvalidRequest
from tests.support.forges.ci_jobs import GITHUB_TOKEN, read_statuses
from tests.support.terraform.team import Team

TYPO = {"foretell.yaml": "discovry: {}\n<b>@kim</b>: 1\n"}


def has_failed(team: Team) -> bool:
    fake = team.github.fake
    return set(read_statuses(fake, fake.pull(fake.repo("acme/shop"), 1).sha).values()) == {
        "failure"
    }


def run_again(team: Team, options: str = "") -> str:
    team.stacks.git("switch", "-q", "pull-1")
    return team.shop.run(f"plan --local --comment {options}", 1)


def test_an_error_replaces_only_the_comment_of_an_older_commit(team: Team) -> None:
    team.write("network")
    planned = team.propose()

    run_again(team, "--base missing")
    assert team.github.read(1) == [planned], "the signed plan of the same commit stays"
    assert has_failed(team)

    fake = team.github.fake
    fake.pull(fake.repo("acme/shop"), 1).sha = "a" * 40  # a newer push
    assert "not commenting" in run_again(team, "--base missing")
    assert team.github.read(1) == [planned]

    comment = team.github.plan_again(1, TYPO, code=1)
    assert "problems: foretell.yaml:1: discovry: unknown key" in comment
    assert not any(text in comment for text in ("network", "foretell-record", "<b>", "@kim"))
    assert has_failed(team)


def test_an_error_while_signing_is_published(team: Team, monkeypatch) -> None:
    def fail(*_: object, **__: object) -> None:
        raise InvalidRequest("cannot sign")

    monkeypatch.setattr("foretell.approvals.plan_record.sign_plans", fail)
    team.write("network")

    assert "cannot sign" in team.propose(code=1)
    assert has_failed(team)


def test_a_published_error_is_masked(team: Team, monkeypatch) -> None:
    def fail(*_: object, **__: object) -> None:
        raise OSError(f"no {GITHUB_TOKEN} at https://robot:q8Zt1VnR4kLwx@git.example.com")

    monkeypatch.setattr("foretell.planning.job.plan_job", fail)
    monkeypatch.setattr("foretell.cli.app._format_error", lambda _: "")
    team.write("network")

    comment = team.propose(code=1)

    assert "git.example.com" in comment
    assert not any(secret in comment for secret in (GITHUB_TOKEN, "q8Zt1VnR4kLwx"))
