"""A plan of the work tree has the edits that `git status` lists for its user."""

from pathlib import Path

import pytest

from foretell.model.inputs.context import Checkout
from foretell.system.git import Checkouts
from foretell.system.planned_checkouts import PlannedCheckouts
from foretell.system.reads import Changes
from foretell.system.settings.agents import make_agent_settings, make_settings
from tests.support.git import Files, GitRepository, commit_files, run_git, write_files
from tests.support.lfs import make_pointer

FILES = {"web/a.yaml": "1", "db/a.yaml": "1", "db/b c.yaml": "1", ".gitignore": "ignored\n"}
LARGE = {"data.bin": make_pointer("one")}


@pytest.fixture
def repository(tmp_path: Path) -> GitRepository:
    repository = GitRepository(tmp_path / "repository")
    repository.commit(FILES | LARGE)
    return repository


@pytest.fixture
def with_submodules(repository: GitRepository) -> GitRepository:
    """Add the submodule `vendor`, which has the submodule `inner`."""
    for path in ("vendor/inner", "vendor"):
        commit_files(repository.directory / path, FILES | LARGE)
    repository.commit()
    return repository


async def compare(repository: GitRepository, cache: str = "../cache") -> Changes:
    root = repository.directory
    settings = make_agent_settings(make_settings(cache_dir=root / cache), trusted=True)
    copy = await Checkouts.unrestricted(settings.cache_dir).copy_worktree(root)
    base = Checkout(str(root), "HEAD")
    return await PlannedCheckouts(settings).compare(base, Checkout(str(copy), ""))


@pytest.mark.parametrize("index", ["--sparse-index", "--no-sparse-index"])
async def test_a_file_outside_of_a_sparse_checkout_changes_only_if_it_is_written(
    repository: GitRepository, index: str
) -> None:
    repository.git("sparse-checkout", "set", index, "web")
    write_files(repository.directory, {"db/b c.yaml": "2", "db/new.yaml": "3", "web/a.yaml": None})
    changes = await compare(repository)
    assert changes.files == {"db/b c.yaml", "db/new.yaml", "web/a.yaml"}
    assert (changes.head / "db/b c.yaml").read_text() == "2"


@pytest.mark.parametrize(
    ("edits", "expected"),
    [
        ({"vendor/web/a.yaml": "2"}, {"vendor"}),
        ({"vendor/web/a.yaml": None}, {"vendor"}),
        ({"vendor/web/new.yaml": "1"}, {"vendor"}),
        ({"vendor/inner/web/a.yaml": "2"}, {"vendor"}),
        ({"vendor/inner/new.yaml": "1"}, {"vendor"}),
        ({"vendor/ignored": "1", "vendor/inner/data.bin": "one"}, set()),
    ],
)
async def test_an_edit_inside_of_a_submodule_changes_it(
    with_submodules: GitRepository, edits: Files, expected: set[str]
) -> None:
    write_files(with_submodules.directory, edits)
    assert (await compare(with_submodules)).files == expected


@pytest.mark.parametrize(
    "home",
    [
        {".config/git/ignore": ".DS_Store"},
        {".gitconfig": "[core]\nexcludesFile = ~/ignore", "ignore": ".DS_Store"},
    ],
)
async def test_a_globally_ignored_file_is_no_edit_of_a_submodule(
    with_submodules: GitRepository, home: Files, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_files(tmp_path / "home", home)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    for name in ("XDG_CONFIG_HOME", "GIT_CONFIG_GLOBAL"):
        monkeypatch.delenv(name, raising=False)

    write_files(with_submodules.directory, {"vendor/.DS_Store": "1", "vendor/inner/.DS_Store": "1"})
    assert not (await compare(with_submodules)).files


@pytest.mark.parametrize("path", ["vendor", "vendor/inner"])
async def test_a_new_commit_of_a_submodule_changes_it(
    with_submodules: GitRepository, path: str
) -> None:
    commit_files(with_submodules.directory / path)
    assert (await compare(with_submodules)).files == {"vendor"}


async def test_a_nested_repository_is_a_new_submodule(repository: GitRepository) -> None:
    commit_files(repository.directory / "web/vendor", FILES)
    assert (await compare(repository)).files == {"web/vendor"}


async def test_a_file_with_a_conflict_is_planned_as_it_is(repository: GitRepository) -> None:
    blob = repository.git("rev-parse", "HEAD:web/a.yaml")
    tree = repository.git("rev-parse", "HEAD^{tree}")
    deleted = repository.commit({"web/a.yaml": None})
    repository.commit({"web/a.yaml": "2"})
    run_git(repository.directory, "read-tree", "-m", tree, "HEAD", deleted)
    assert blob in repository.git("ls-files", "--unmerged")
    assert ((await compare(repository)).head / "web/a.yaml").read_text() == "2"


@pytest.mark.parametrize("cache", [".cache/fore[t]ell", "vendor/cache"])
async def test_the_cache_is_no_edit(with_submodules: GitRepository, cache: str) -> None:
    write_files(with_submodules.directory, {f"{cache}/charts/a.tgz": "1", ".cache/other": "1"})
    for _ in range(2):
        assert (await compare(with_submodules, cache)).files == {".cache/other"}


@pytest.mark.parametrize(("content", "expected"), [("one", set()), ("two", {"data.bin"})])
async def test_the_content_of_a_pointer_is_no_edit(
    repository: GitRepository, content: str, expected: set[str]
) -> None:
    repository.write("data.bin", content)
    assert (await compare(repository)).files == expected
