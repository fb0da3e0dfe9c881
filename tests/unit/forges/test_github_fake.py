"""The stand-in's responses match GitHub's published schema."""

from typing import Any

import pytest

from foretell.errors import ForetellError
from foretell.forges.github.auth import GithubRepository
from foretell.forges.github.client import Github
from tests.support.forges.github_clients import REPO, SHA, make_fake_github, open_client
from tests.support.openapi_schema import load_published_schema
from tests.support.services.github import Call, FakeGithub

SCHEMA_FILE = "github-openapi-subset.json"


async def call_every_route(fake: FakeGithub, github: Github) -> None:
    """Call each route of the stand-in, and cause several errors."""
    fake.add_pull("acme/shop", 8, "b" * 40).labels = ("plan",)
    fake.pull(fake.repo("acme/shop"), 7).files = ("a.yaml", "b.yaml")
    fake.repo("acme/shop").permissions["kim"] = "maintain"
    await github.get_author()
    comment = await github.post(REPO, "issues/7/comments", {"body": "x"})
    comment_path = f"issues/comments/{comment['id']}"
    await github.patch(REPO, comment_path, {"body": "y"})
    await github.get(REPO, comment_path)
    for _ in range(2):
        await github.post(REPO, f"{comment_path}/reactions", {"content": "eyes"})
    annotation = {
        "path": "a.yaml",
        "start_line": 1,
        "end_line": 2,
        "annotation_level": "notice",
        "message": "m",
    }
    output = {"title": "t", "summary": "s", "text": "x", "annotations": [annotation]}
    body = {"name": "c", "head_sha": SHA, "external_id": "e", "output": output}
    check = await github.post(REPO, "check-runs", body)
    path = f"check-runs/{check['id']}"
    await github.patch(REPO, path, {"status": "completed", "conclusion": "neutral"})
    await github.get(REPO, path)
    for list_path in (
        "issues/7/comments",
        f"{comment_path}/reactions",
        f"{path}/annotations",
        "pulls",
        "pulls/7/files",
        f"commits/{SHA}/pulls",
    ):
        assert [item async for item in github.paginate(REPO, list_path)]
    runs = github.paginate(REPO, f"commits/{SHA}/check-runs", list_key="check_runs")
    assert [run async for run in runs]
    await github.get(REPO, "pulls/7")
    await github.get(REPO, "collaborators/kim/permission")
    await github.delete(REPO, comment_path)
    invalid_requests: list[tuple[str, dict[str, Any]]] = [
        ("issues/7/comments", {"body": "x" * 70_000}),
        ("issues/99/comments", {"body": "x"}),
        ("check-runs", {**body, "output": {"title": "t", "summary": "s" * 65_536}}),
        ("check-runs", {"name": "c", "head_sha": SHA, "conclusion": "fine"}),
    ]
    for request_path, invalid in invalid_requests:
        with pytest.raises(ForetellError):
            await github.post(REPO, request_path, invalid)


async def post_statuses(fake: FakeGithub) -> None:
    fake.add_token("ghp_1", "octocat", {"statuses": "write"})
    async with open_client(fake, token="ghp_1") as github:
        await github.get_author()
        body = {"context": "c", "state": "pending", "description": "d"}
        await github.post(REPO, f"statuses/{SHA}", body)
        for invalid in ({"description": "d" * 141}, {"context": "c" * 256}, {"state": "fine"}):
            with pytest.raises(ForetellError):
                await github.post(REPO, f"statuses/{SHA}", {**body, **invalid})
        with pytest.raises(ForetellError):
            await github.post(REPO, "check-runs", {"name": "c", "head_sha": SHA})


async def test_responses_match_the_published_schema() -> None:
    schema = load_published_schema(SCHEMA_FILE)
    fake = make_fake_github()
    async with open_client(fake) as github:
        await call_every_route(fake, github)
        with pytest.raises(ForetellError):
            await github.get(GithubRepository("acme", "nothing"), "pulls/1")
    await post_statuses(fake)
    problems = [problem for call in fake.calls for problem in _find_problems(schema, call)]
    assert problems == []
    assert len({(call.method, call.status) for call in fake.calls}) > 8


def _find_problems(schema: Any, call: Call) -> list[str]:
    differences = list(
        schema.response_problems(call.method, call.path, call.status, call.response_body)
    )
    if call.status >= 400 or call.status == 204:
        # The schema omits most error responses, and an empty body needs no check.
        differences = [
            difference for difference in differences if "is not published" not in difference
        ]
    if call.method != "GET" and call.status < 300:
        differences += schema.request_problems(call.method, call.path, call.body)
    return differences


@pytest.mark.slow
async def test_a_context_has_at_most_1000_statuses() -> None:
    fake = make_fake_github()
    fake.rate_limits.limits = type(fake.rate_limits.limits)(10_000, 10_000)
    fake.add_token("ghp_1", "octocat", {"statuses": "write"})
    async with open_client(fake, token="ghp_1") as github:
        for _ in range(1000):
            await github.post(REPO, f"statuses/{SHA}", {"context": "c", "state": "pending"})
        with pytest.raises(ForetellError, match="maximum number of statuses"):
            await github.post(REPO, f"statuses/{SHA}", {"context": "c", "state": "success"})
