"""Read GitHub's events, with its published examples (octokit/webhooks, MIT license)."""

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from foretell.domain.errors import InvalidRequest
from foretell.formats.pull_request.event import (
    CheckRerequested,
    Event,
    PlanComment,
    PullRequest,
    PullRequestEvent,
    get_pr_or_commit_key,
    parse_event,
)

HEAD = "ec26c3e57ca3a959ca5aad62de7213c562f8c821"
PAYLOADS = Path(__file__).parent / "github_payloads"
SUBJECT = "github.com/codertocat/hello-world#2"


def payload(name: str) -> dict[str, Any]:
    content: dict[str, Any] = json.loads((PAYLOADS / f"{name}.json").read_bytes())
    return content


def event(name: str) -> Event | None:
    return parse_event(name.partition(".")[0], payload(name))


def moved(name: str) -> PullRequestEvent:
    opened = event(f"pull_request.{name}")
    assert isinstance(opened, PullRequestEvent)
    assert get_pr_or_commit_key(opened) == SUBJECT
    return opened


def test_an_opened_pull_request_has_all_fields() -> None:
    assert moved("opened").pull_request == PullRequest(
        host="github.com",
        owner="Codertocat",
        repo="Hello-World",
        number=2,
        sha=HEAD,
        branch="changes",
        base="master",
        updated_at=datetime(2019, 5, 15, 15, 20, 33, tzinfo=UTC),
        labels=("bug",),
    )


def test_a_push_has_the_previous_head() -> None:
    assert moved("synchronize").before == "f95f852bd8fca8fcc58a9a2d6c842781e32a215e"
    assert moved("opened").before == ""


def test_a_label_event_has_label_and_sender() -> None:
    labeled = moved("labeled")
    assert (labeled.label, labeled.sender) == ("bug", "Codertocat")


def test_a_closed_pull_request_is_no_longer_open() -> None:
    assert not moved("closed").pull_request.is_open


def test_only_check_runs_with_our_id_can_be_rerun() -> None:
    assert event("check_run.rerequested") is None
    changed = payload("check_run.rerequested")
    changed["check_run"]["external_id"] = "an-id"
    requested = parse_event("check_run", changed)
    sha = changed["check_run"]["head_sha"]
    assert requested == CheckRerequested("github.com", "github", "hello-world", sha, "an-id")


def test_a_check_suite_reruns_all_checks_of_its_commit() -> None:
    requested = event("check_suite.rerequested")
    assert requested == CheckRerequested("github.com", "Codertocat", "Hello-World", HEAD)
    assert get_pr_or_commit_key(requested) == f"github.com/codertocat/hello-world@{HEAD}"


def test_only_a_command_in_a_pull_request_comment_counts() -> None:
    changed = payload("issue_comment.created")
    changed["comment"]["body"] = "foretell plan -d web"
    assert parse_event("issue_comment", changed) is None
    changed["issue"]["pull_request"] = {"url": "https://api.github.com/x"}
    event = parse_event("issue_comment", changed)
    assert isinstance(event, PlanComment)
    assert (event.author, event.deployments) == ("Codertocat", ("web",))
    changed["comment"]["body"] = "thanks"
    assert parse_event("issue_comment", changed) is None


def test_a_head_from_a_deleted_repository_is_a_fork() -> None:
    changed = payload("pull_request.opened")
    for repo, is_fork in (({"id": 1}, True), (None, True), (changed["repository"], False)):
        changed["pull_request"]["head"]["repo"] = repo
        event = parse_event("pull_request", changed)
        assert isinstance(event, PullRequestEvent)
        assert event.pull_request.is_fork is is_fork


@pytest.mark.parametrize("wrong", [None, 7, "", "yesterday", "2019-05-15T15:20:33", "9" * 5000])
def test_an_invalid_time_is_named(wrong: Any) -> None:
    changed = payload("pull_request.opened")
    changed["pull_request"]["updated_at"] = wrong
    with pytest.raises(InvalidRequest, match="updated_at"):
        parse_event("pull_request", changed)
