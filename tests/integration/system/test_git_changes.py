"""Changed files and file contents, with the real git."""

import os
from pathlib import Path

import pytest

from foretell.errors import InvalidRequest
from foretell.system.git.changes import (
    MAX_TEXT_BYTES,
    find_branch,
    get_outdated_branch_warning,
    is_shallow,
    list_changed_files,
    read_commit_files,
    read_origin_url,
)
from tests.support.git import GitRepository, commit_files, run_git


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    run_git(tmp_path, "init", "--quiet", "-b", "main")
    return tmp_path


async def test_changed_files_are_those_since_the_branch_point(repository: Path) -> None:
    commit_files(
        repository, {"kept": "1", "edited": "1", "removed": "1", "moved": "some text that is moved"}
    )
    run_git(repository, "checkout", "--quiet", "-b", "topic")
    text = "some text that is moved"
    head = commit_files(
        repository, {"edited": "2", "removed": None, "moved": None, "deep/added": "1", "new": text}
    )
    run_git(repository, "checkout", "--quiet", "main")
    commit_files(repository, {"only_on_main": "1"})
    changes = await list_changed_files(repository, "main", head)
    assert set(changes) == {"edited", "removed", "moved", "new", "deep/added"}


async def test_a_base_with_newer_commits_is_a_warning_that_names_the_common_commit(
    repository: Path,
) -> None:
    base = commit_files(repository, {"a": "1"})
    run_git(repository, "checkout", "--quiet", "-b", "topic")
    commit_files(repository, {"b": "1"})
    assert await get_outdated_branch_warning(repository, "main", "topic") == ""
    run_git(repository, "checkout", "--quiet", "main")
    commit_files(repository, {"a": "2"})
    run_git(repository, "tag", "v1")
    warning = await get_outdated_branch_warning(repository, "main", "topic")
    assert warning.startswith("main has newer commits that are not in topic")
    assert warning.endswith(f"--base {base[:12]}")
    assert await get_outdated_branch_warning(repository, "v1", "topic") == "", (
        "a tag is never outdated"
    )
    run_git(repository, "checkout", "--quiet", "topic")
    assert "not in HEAD" in await get_outdated_branch_warning(repository, "main", "WORKTREE")
    run_git(repository, "merge", "--quiet", "main")
    assert await get_outdated_branch_warning(repository, "main", "topic") == ""


async def test_file_names_are_relative_to_the_root(repository: Path) -> None:
    base = commit_files(repository, {"a": "1"})
    head = commit_files(repository, {"deep/é \n'x": "1"})
    assert await list_changed_files(repository / "deep", base, head) == ("deep/é \n'x",)


async def test_commits_without_a_common_ancestor_are_an_error(repository: Path) -> None:
    base = commit_files(repository, {"a": "1"})
    run_git(repository, "checkout", "--quiet", "--orphan", "other")
    head = commit_files(repository, {"b": "1"})
    with pytest.raises(InvalidRequest, match="no merge base"):
        await list_changed_files(repository, base, head)


@pytest.mark.parametrize("revision", ["no-such", "--output=/tmp/x"])
async def test_an_invalid_revision_is_an_error(repository: Path, revision: str) -> None:
    commit_files(repository, {"a": "1"})
    with pytest.raises(InvalidRequest):
        await list_changed_files(repository, revision, "HEAD")
    with pytest.raises(InvalidRequest):
        await read_commit_files(repository, revision, lambda _: True)


async def test_only_requested_files_are_read(repository: Path) -> None:
    large = "x" * (MAX_TEXT_BYTES + 1)
    commit_files(
        repository, {"a/Chart": "name: é\n", "b": "no", "c/Chart": "", "large/Chart": large}
    )
    tree = await read_commit_files(repository, "HEAD", lambda path: path.endswith("Chart"))
    assert tree.files == ("a/Chart", "b", "c/Chart", "large/Chart")
    assert tree.contents_by_path == {"a/Chart": "name: é\n", "c/Chart": ""}


async def test_links_have_their_targets(repository: Path) -> None:
    os.symlink("../elsewhere", repository / "link")
    commit_files(repository, {"a": "1"})
    tree = await read_commit_files(repository, "HEAD", lambda _: True)
    assert tree.links == {"link": "../elsewhere"}
    assert tree.contents_by_path == {"a": "1"}


async def test_no_file_is_read_without_a_request(repository: Path) -> None:
    commit_files(repository, {"a": "1"})
    tree = await read_commit_files(repository, "HEAD", lambda _: False)
    assert (tree.files, tree.contents_by_path, tree.links) == (("a",), {}, {})


async def test_a_branch_is_recognized_locally_and_on_a_remote(repository: Path) -> None:
    sha = commit_files(repository, {"a": "1"})
    run_git(repository, "tag", "v1")
    clone = repository / "clone"
    run_git(repository, "clone", "--quiet", str(repository), str(clone))
    branches = [
        await find_branch(clone, revision)
        for revision in ("main", "origin/main", "HEAD", sha, "v1")
    ]
    assert branches == ["main", "main", "main", "", ""]
    assert [await find_branch(clone, revision) for revision in ("gone", "main~1")] == ["", ""]
    assert (await read_origin_url(clone), await read_origin_url(repository)) == (
        str(repository),
        "",
    )


async def test_the_origin_has_no_credentials(repository: Path) -> None:
    address = "https://ci:canary-1f2e@git.example.test/shop/platform.git"
    run_git(repository, "remote", "add", "origin", address)
    assert await read_origin_url(repository) == "https://git.example.test/shop/platform.git"


async def test_only_a_revisions_own_history_makes_it_shallow(tmp_path: Path) -> None:
    clone = GitRepository(tmp_path / "clone")
    first = clone.commit({"a": "1"})
    second = clone.commit({"a": "2"})
    (clone.directory / ".git/shallow").write_text(f"{second}\n")

    assert await is_shallow(clone.directory, second)
    assert not await is_shallow(clone.directory, first)
