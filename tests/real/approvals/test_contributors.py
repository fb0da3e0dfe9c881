"""Whom a real Gitea identifies as having commits in a pull request."""

from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

import pytest

from foretell.approvals.contributors import find_contributors
from foretell.approvals.reader import infer_base, list_commits_before_merge
from foretell.forges.gitea.ci import open_repository
from foretell.system.settings import Settings
from tests.support.forges.gitea_server import (
    OWNER,
    REVIEWER,
    Gitea,
    GiteaRepository,
    wait_for_next_second,
)

LINES = "a\nb\nc\nd\n"


def click_update_branch(style: str, repository: GiteaRepository) -> None:
    repository.gitea.call("POST", f"{repository.path}/pulls/1/update?style={style}", REVIEWER)


def commit(repository: GiteaRepository, *options: str) -> None:
    repository.git("commit", "--message=Tidy up", "--allow-empty", *options, user=REVIEWER)
    repository.git("push", "--force", "origin", "feature")


def amend(repository: GiteaRepository) -> None:
    commit(repository, "--amend")


def edit_in_merge(repository: GiteaRepository) -> None:
    repository.git("merge", "--no-commit", "main")
    repository.git("rm", "--force", "db.tf")
    commit(repository)


ACTIONS: Mapping[str, Callable[[GiteaRepository], None]] = {
    "update with a merge": partial(click_update_branch, "merge"),
    "update with a rebase": partial(click_update_branch, "rebase"),
    "commit": commit,
    "amend": amend,
    "edit in a merge commit": edit_in_merge,
}


@pytest.mark.parametrize("action", ACTIONS)
async def test_only_work_of_their_own_disqualifies_a_reviewer(
    gitea: Gitea, tmp_path: Path, action: str
) -> None:
    repository = gitea.create_repository(tmp_path, {"main.tf": LINES})
    repository.add_writer(REVIEWER)
    wait_for_next_second()
    pull = repository.open_pull_request({"main.tf": LINES.replace("a", "A")})
    repository.take_job()
    repository.push("main", {"main.tf": None, "moved.tf": LINES, "db.tf": "db\n"})
    repository.git("switch", "feature")
    pull.wait_until_mergeable()

    ACTIONS[action](repository)

    job = repository.take_job()
    job.check_out("0")
    variables = job.variables | {"GITHUB_TOKEN": job.context["token"]}
    async with open_repository(Settings(), variables) as client:
        commits = await client.history.list_commits(pull.number)
    assert REVIEWER in {commit.committer for commit in commits}
    expected = {OWNER} if action.startswith("update") else {OWNER, REVIEWER}
    assert await find_contributors(commits, job.checkout) == expected


@pytest.mark.parametrize(
    "style", ["merge", "squash", "rebase", "rebase-merge", "fast-forward-only"]
)
async def test_no_merge_style_hides_a_contributor_or_the_previous_tip(
    gitea: Gitea, tmp_path: Path, style: str
) -> None:
    repository = gitea.create_repository(tmp_path, {})
    gitea.call("PATCH", repository.path, has_pull_requests=True, allow_fast_forward_only_merge=True)
    repository.push("feature", {"first.tf": LINES})
    commit(repository, "--amend", "--reset-author")
    repository.push("feature", {"second.tf": LINES})
    wait_for_next_second()
    previous_tip = repository.push("main", {"pushed.tf": LINES})
    wait_for_next_second()
    if style == "fast-forward-only":
        repository.git("switch", "feature")
        repository.git("merge", "main")
    pull = repository.open_pull_request({"third.tf": LINES})
    job = repository.take_job()
    pull.wait_until_mergeable()

    gitea.call("POST", f"{repository.path}/pulls/1/merge", Do=style, delete_branch_after_merge=True)

    job.check_out("0")
    variables = job.variables | {"GITHUB_TOKEN": job.context["token"]}
    async with open_repository(Settings(), variables) as client:
        (merged,) = await client.history.list_merged("main")
        commits = await client.history.list_commits(merged.number)
    assert await find_contributors(commits, job.checkout) == {OWNER, REVIEWER}
    assert previous_tip in await list_commits_before_merge(merged, commits, [merged], job.checkout)
    assert await infer_base(merged, commits, [merged], job.checkout) == previous_tip
