"""The stand-in's responses match GitHub's published schema."""

from typing import Any

import pytest

from foretell.domain.errors import ForetellError
from foretell.reporters.github.auth import Repository
from foretell.reporters.github.client import Github
from tests.github_wire import APP, SHA, make_fake_github, open_client
from tests.openapi_schema import load_published_schema
from tests.services.github import Call, FakeGithub

SCHEMA = "github-openapi-subset.json"


async def every_call(fake: FakeGithub, github: Github) -> None:
    """Call each route of the stand-in, and cause several errors."""
    fake.add_pull("acme/shop", 8, "b" * 40).labels = ("plan",)
    fake.pull(fake.repo("acme/shop"), 7).files = ("a.yaml", "b.yaml")
    fake.repo("acme/shop").permissions["kim"] = "maintain"
    await github.get_author()
    comment = await github.post(APP, "issues/7/comments", {"body": "x"})
    comment_path = f"issues/comments/{comment['id']}"
    await github.patch(APP, comment_path, {"body": "y"})
    await github.get(APP, comment_path)
    for _ in range(2):
        await github.post(APP, f"{comment_path}/reactions", {"content": "eyes"})
    annotation = {
        "path": "a.yaml",
        "start_line": 1,
        "end_line": 2,
        "annotation_level": "notice",
        "message": "m",
    }
    output = {"title": "t", "summary": "s", "text": "x", "annotations": [annotation]}
    body = {"name": "c", "head_sha": SHA, "external_id": "e", "output": output}
    check = await github.post(APP, "check-runs", body)
    path = f"check-runs/{check['id']}"
    await github.patch(APP, path, {"status": "completed", "conclusion": "neutral"})
    await github.get(APP, path)
    for listed in (
        "issues/7/comments",
        f"{comment_path}/reactions",
        f"{path}/annotations",
        "pulls",
        "pulls/7/files",
        f"commits/{SHA}/pulls",
    ):
        assert [item async for item in github.paginate(APP, listed)]
    runs = github.paginate(APP, f"commits/{SHA}/check-runs", list_key="check_runs")
    assert [run async for run in runs]
    await github.get(APP, "pulls/7")
    await github.get(APP, "collaborators/kim/permission")
    await github.delete(APP, comment_path)
    refused: list[tuple[str, dict[str, Any]]] = [
        ("issues/7/comments", {"body": "x" * 70_000}),
        ("issues/99/comments", {"body": "x"}),
        ("check-runs", {**body, "output": {"title": "t", "summary": "s" * 65_536}}),
        ("check-runs", {"name": "c", "head_sha": SHA, "conclusion": "fine"}),
    ]
    for where, wrong in refused:
        with pytest.raises(ForetellError):
            await github.post(APP, where, wrong)


async def statuses(fake: FakeGithub) -> None:
    fake.add_token("ghp_1", "octocat", {"statuses": "write"})
    async with open_client(fake, token="ghp_1") as github:
        await github.get_author()
        body = {"context": "c", "state": "pending", "description": "d"}
        await github.post(APP, f"statuses/{SHA}", body)
        for wrong in ({"description": "d" * 141}, {"context": "c" * 256}, {"state": "fine"}):
            with pytest.raises(ForetellError):
                await github.post(APP, f"statuses/{SHA}", {**body, **wrong})
        with pytest.raises(ForetellError):
            await github.post(APP, "check-runs", {"name": "c", "head_sha": SHA})


async def test_responses_match_the_published_schema() -> None:
    answers = load_published_schema(SCHEMA)
    fake = make_fake_github()
    async with open_client(fake) as github:
        await every_call(fake, github)
        with pytest.raises(ForetellError):
            await github.get(Repository("acme", "nothing"), "pulls/1")
    await statuses(fake)
    problems = [problem for call in fake.calls for problem in _problems(answers, call)]
    assert problems == []
    assert len({(call.method, call.status) for call in fake.calls}) > 8


def _problems(answers: Any, call: Call) -> list[str]:
    differences = list(answers.response_problems(call.method, call.path, call.status, call.answer))
    if call.status >= 400 or call.status == 204:
        # The schema omits most error responses, and an empty body needs no check.
        differences = [
            difference for difference in differences if "is not published" not in difference
        ]
    if call.method != "GET" and call.status < 300:
        differences += answers.request_problems(call.method, call.path, call.body)
    return differences


async def test_a_context_has_at_most_1000_statuses() -> None:
    fake = make_fake_github()
    fake.meter.limits = type(fake.meter.limits)(10_000, 10_000)
    fake.add_token("ghp_1", "octocat", {"statuses": "write"})
    async with open_client(fake, token="ghp_1") as github:
        for _ in range(1000):
            await github.post(APP, f"statuses/{SHA}", {"context": "c", "state": "pending"})
        with pytest.raises(ForetellError, match="maximum number of statuses"):
            await github.post(APP, f"statuses/{SHA}", {"context": "c", "state": "success"})
