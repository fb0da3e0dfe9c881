"""Read GitHub's events, with its published examples (octokit/webhooks, MIT license)."""

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from foretell.errors import InvalidRequest
from foretell.forges.github.events import parse_event
from foretell.model.pull_request import (
    CheckRerequested,
    Event,
    PlanComment,
    PullRequest,
    PullRequestEvent,
    get_pr_or_commit_key,
)

HEAD = "ec26c3e57ca3a959ca5aad62de7213c562f8c821"
PAYLOADS = Path(__file__).parent / "github_payloads"
PR_KEY = "github.com/codertocat/hello-world#2"


def load_payload(name: str) -> dict[str, Any]:
    content: dict[str, Any] = json.loads((PAYLOADS / f"{name}.json").read_bytes())
    return content


def load_event(name: str) -> Event | None:
    return parse_event(name.partition(".")[0], load_payload(name))


def load_pull_request_event(name: str) -> PullRequestEvent:
    event = load_event(f"pull_request.{name}")
    assert isinstance(event, PullRequestEvent)
    assert get_pr_or_commit_key(event) == PR_KEY
    return event


def test_an_opened_pull_request_has_all_fields() -> None:
    assert load_pull_request_event("opened").pull_request == PullRequest(
        title="Update the README with new information.",
        author="Codertocat",
        host="github.com",
        owner="Codertocat",
        repo="Hello-World",
        number=2,
        sha=HEAD,
        branch="changes",
        base="master",
        updated_at=datetime(2019, 5, 15, 15, 20, 33, tzinfo=UTC),
        labels=("bug",),
        default_branch="master",
    )


def test_a_push_has_the_previous_head() -> None:
    assert (
        load_pull_request_event("synchronize").before == "f95f852bd8fca8fcc58a9a2d6c842781e32a215e"
    )
    assert load_pull_request_event("opened").before == ""


def test_a_label_event_has_label_and_sender() -> None:
    labeled = load_pull_request_event("labeled")
    assert (labeled.label, labeled.sender) == ("bug", "Codertocat")


def test_a_closed_pull_request_is_no_longer_open() -> None:
    assert not load_pull_request_event("closed").pull_request.is_open


def test_only_check_runs_with_our_id_can_be_rerun() -> None:
    assert load_event("check_run.rerequested") is None
    payload = load_payload("check_run.rerequested")
    payload["check_run"]["external_id"] = "an-id"
    event = parse_event("check_run", payload)
    sha = payload["check_run"]["head_sha"]
    assert event == CheckRerequested("github.com", "github", "hello-world", sha, "an-id")


def test_a_check_suite_reruns_all_checks_of_its_commit() -> None:
    event = load_event("check_suite.rerequested")
    assert event == CheckRerequested("github.com", "Codertocat", "Hello-World", HEAD)
    assert get_pr_or_commit_key(event) == f"github.com/codertocat/hello-world@{HEAD}"


def test_only_a_command_in_a_pull_request_comment_counts() -> None:
    payload = load_payload("issue_comment.created")
    payload["comment"]["body"] = "foretell plan -d web"
    assert parse_event("issue_comment", payload) is None
    payload["issue"]["pull_request"] = {"url": "https://api.github.com/x"}
    event = parse_event("issue_comment", payload)
    assert isinstance(event, PlanComment)
    assert (event.author, event.deployments) == ("Codertocat", ("web",))
    payload["comment"]["body"] = "thanks"
    assert parse_event("issue_comment", payload) is None


def test_a_head_from_a_deleted_repository_is_a_fork() -> None:
    payload = load_payload("pull_request.opened")
    for repo, is_fork in (({"id": 1}, True), (None, True), (payload["repository"], False)):
        payload["pull_request"]["head"]["repo"] = repo
        event = parse_event("pull_request", payload)
        assert isinstance(event, PullRequestEvent)
        assert event.pull_request.is_fork is is_fork


@pytest.mark.parametrize("timestamp", [None, 7, "", "yesterday", "2019-05-15T15:20:33", "9" * 5000])
def test_the_error_names_an_invalid_timestamp_field(timestamp: Any) -> None:
    payload = load_payload("pull_request.opened")
    payload["pull_request"]["updated_at"] = timestamp
    with pytest.raises(InvalidRequest, match="updated_at"):
        parse_event("pull_request", payload)
