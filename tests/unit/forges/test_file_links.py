"""A finding links to its line, at the address that readers of each forge use."""

import json
from pathlib import Path

import pytest

from foretell.forges.github.ci import read_workflow_job
from foretell.forges.gitlab.ci import _read_job
from tests.support.forges.ci_jobs import make_github_variables

HEAD = "a" * 40


@pytest.mark.parametrize(
    ("variables", "repository", "expected"),
    [
        ({}, None, "https://github.example.com/acme/shop/blob"),
        (
            {"GITEA_ACTIONS": "true", "GITHUB_SERVER_URL": "http://gitea:3000"},
            {"html_url": "https://git.example.com/acme/shop"},
            "https://git.example.com/acme/shop/src/commit",
        ),
    ],
)
def test_a_workflow_knows_where_the_files_of_the_head_are(
    variables: dict[str, str], repository: dict[str, str] | None, expected: str, tmp_path: Path
) -> None:
    event = tmp_path / "event.json"
    pull = {"number": 7, "head": {"sha": HEAD}, "base": {"ref": "main", "repo": repository}}
    event.write_text(json.dumps({"pull_request": pull}))
    job = read_workflow_job(make_github_variables("", event) | variables)
    assert job.files_url == f"{expected}/{HEAD}/"


def test_a_merge_request_knows_where_the_files_of_the_head_are() -> None:
    variables = {
        "CI_COMMIT_SHA": HEAD,
        "CI_MERGE_REQUEST_IID": "7",
        "CI_MERGE_REQUEST_PROJECT_PATH": "acme/shop",
        "CI_MERGE_REQUEST_PROJECT_URL": "https://gitlab.example.com/acme/shop",
    }
    assert _read_job(variables).files_url == f"https://gitlab.example.com/acme/shop/-/blob/{HEAD}/"
