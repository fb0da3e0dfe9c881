"""An entry of the cache is used only if it's whole, and an unusable cache gets a message."""

import asyncio
import os
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from datetime import timedelta
from pathlib import Path

import pytest

from foretell.errors import AgentRejected, MachineFailure
from foretell.kubernetes.helm.cache import find_archive, store_archive, store_chart, unpack_artifact
from foretell.system import cache_entries
from foretell.system.cache import CacheLimit
from foretell.system.cache_entries import check_entries_once
from foretell.system.cache_errors import explain_write_errors
from foretell.system.git import Checkouts
from foretell.system.git.extraction import find_checkout
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.system.reads import compare_directories
from foretell.system.settings.agents import make_settings
from foretell.system.tree import make_private_directory
from foretell.text.urls import Url
from tests.support.cache_damage import DAMAGES, damage_files
from tests.support.git import GitRepository, run_git, write_files

FILES = {"Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0\n", "values.yaml": "tag: v1\n"}
CHART = {name: text.encode() for name, text in FILES.items()}


@pytest.fixture
def repository(tmp_path: Path) -> GitRepository:
    directory = tmp_path / "repository"
    directory.mkdir()
    run_git(directory, "init", "--initial-branch=main")
    return GitRepository(directory)


@pytest.fixture
def cache(tmp_path: Path) -> Path:
    return tmp_path / "cache"


def read_files(directory: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in directory.iterdir()}


def make_url(repository: GitRepository) -> Url:
    return Url("file", "", str(repository.directory))


def pack(repository: GitRepository, sha: str) -> bytes:
    archive = repository.directory.with_suffix(".tgz")
    repository.git("archive", f"--output={archive}", sha)
    return archive.read_bytes()


def commit_two_branches(repository: GitRepository) -> dict[str, str]:
    merge_base = repository.commit({"a": "1\n", "b": "1\n"})
    tip = repository.commit({"a": "2\n"})
    repository.git("checkout", "-b", "feature", merge_base)
    return {"merge_base": merge_base, "tip": tip, "head": repository.commit({"b": "2\n"})}


@pytest.mark.parametrize("damage", DAMAGES)
async def test_a_damaged_checkout_is_made_again(
    repository: GitRepository, cache: Path, damage: str
) -> None:
    sha = repository.commit(FILES)
    checkouts = Checkouts.unrestricted(cache)
    await checkouts.check_out(repository.directory, sha)
    damage_files(cache, damage)

    assert read_files(await checkouts.copy_worktree(repository.directory)) == FILES
    directory = await checkouts.check_out(repository.directory, sha)
    assert read_files(directory) == FILES
    assert find_checkout(directory)


@pytest.mark.parametrize(
    "edit",
    [
        {"link": Path("other")},
        {"link": None},
        {"empty": None},
        {"extra": ""},
        {"large": "x"},
        pytest.param({"large": "x" * (2**21 - 1) + "\0"}, id="same size"),
    ],
    ids=str,
)
def test_a_seal_covers_links_directories_and_large_files(tmp_path: Path, edit) -> None:
    entry = tmp_path / "entry"
    write_files(entry, {"link": Path("large"), "large": "x" * 2**21})
    (entry / "empty").mkdir()
    cache_entries.reseal(entry)
    assert cache_entries.find(entry)

    write_files(entry, edit)
    assert not cache_entries.find(entry)


@pytest.mark.parametrize(
    "edit",
    [
        {"link": Path("other")},
        {"dir/file": None},
        {"extra": ""},
        {"dir/file": "b"},
        {"module": None},
    ],
    ids=str,
)
async def test_the_seal_of_a_checkout_covers_what_git_has_listed(
    repository: GitRepository, cache: Path, edit
) -> None:
    sha = repository.commit({"link": Path("dir/file"), "dir/file": "a", "é\udcff": "", "run": ""})
    repository.git("update-index", "--add", "--cacheinfo", f"160000,{sha},module")
    repository.git("update-index", "--chmod=+x", "run")
    repository.git("commit", "--message=modes")
    sha = repository.git("rev-parse", "HEAD").strip()
    directory = await Checkouts.unrestricted(cache).check_out(repository.directory, sha)
    assert find_checkout(directory)
    assert not any(path.stat().st_mode & 0o277 for path in (directory, *directory.rglob("*")))

    subprocess.run(["chmod", "-R", "u+w", directory], check=True)
    write_files(directory, edit)
    assert not find_checkout(directory)


async def test_a_similar_checkout_shares_only_its_equal_files(
    repository: GitRepository, cache: Path
) -> None:
    old = repository.commit({"same/a": "1", "edited": "1", "run": "1", "gone": "1", "swap": "1"})
    (repository.directory / "run").chmod(0o755)
    repository.commit({"gone": None, "swap": None})
    new = repository.commit({"edited": "2", "swap/a": "2", "new": "2"})
    checkouts = Checkouts.unrestricted(cache)

    base = await checkouts.check_out(repository.directory, old)
    head = await checkouts.check_out(repository.directory, new, similar=base)

    assert find_checkout(base)
    assert find_checkout(head)
    files = [path for path in head.rglob("*") if path.is_file()]
    assert [path for path in files if path.stat().st_nlink > 1] == [head / "same/a"]
    assert compare_directories(base, head) == {"edited", "gone", "new", "swap", "swap/a"}


async def test_an_edit_behind_a_replaced_link_does_not_reach_the_commit(
    repository: GitRepository, cache: Path
) -> None:
    sha = repository.commit({"v1/a": "1", "current": Path("v1")})
    repository.git("update-index", "--assume-unchanged", "current")
    (repository.directory / "current").unlink()
    write_files(repository.directory, {"current/a": "2"})
    checkouts = Checkouts.unrestricted(cache)

    base = await checkouts.check_out(repository.directory, sha)
    copy = await checkouts.copy_worktree(repository.directory, base)

    assert find_checkout(base)
    assert compare_directories(base, copy) == {"current", "current/a"}


async def test_a_checkout_is_read_only_even_if_the_umask_is_ignored(
    repository: GitRepository, cache: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("foretell.system.git.extraction._READ_ONLY_UMASK", 0o002)
    sha = repository.commit(FILES)
    directory = await Checkouts.unrestricted(cache).check_out(repository.directory, sha)
    assert {path.stat().st_mode & 0o777 for path in directory.iterdir()} == {0o400}
    assert find_checkout(directory)


async def test_a_full_cache_refuses_a_head_whose_base_is_cached(
    repository: GitRepository, cache: Path
) -> None:
    base = await Checkouts.unrestricted(cache).check_out(
        repository.directory, repository.commit(FILES)
    )
    limit = CacheLimit(cache, 1)
    checkouts = Checkouts(cache / "checkouts", roots=None, network=UNRESTRICTED, limit=limit)
    with pytest.raises(AgentRejected, match="cache is full"):
        await checkouts.check_out(repository.directory, repository.commit({"a": "1"}), base)


async def test_a_whole_checkout_stays_for_its_readers_if_its_seal_is_lost(
    repository: GitRepository, cache: Path
) -> None:
    sha = repository.commit(FILES)
    directory = await Checkouts.unrestricted(cache).check_out(repository.directory, sha)
    with (directory / "values.yaml").open() as reader:
        damage_files(cache, "seal deleted")
        await Checkouts.unrestricted(cache).check_out(repository.directory, sha)
        assert os.path.samestat(os.fstat(reader.fileno()), (directory / "values.yaml").stat())


async def test_workers_repair_a_checkout_at_the_same_time(
    repository: GitRepository, cache: Path
) -> None:
    sha = repository.commit(FILES)

    async def read() -> dict[str, str]:
        return read_files(await Checkouts.unrestricted(cache).check_out(repository.directory, sha))

    await read()
    damage_files(cache, "emptied")
    assert await asyncio.gather(*(read() for _ in range(6))) == [FILES] * 6


async def test_a_checkout_is_read_once_for_each_plan(
    repository: GitRepository, cache: Path
) -> None:
    sha = repository.commit(FILES)

    async def read(plan_id: str) -> dict[str, str]:
        with check_entries_once(plan_id):
            checkouts = Checkouts.unrestricted(cache)
            return read_files(await checkouts.check_out(repository.directory, sha))

    await read("first")
    damage_files(cache, "all deleted")
    assert await read("first") == {}
    assert await read("second") == FILES


@pytest.mark.slow
@pytest.mark.parametrize("pattern", ["*.pack", "*.idx", "HEAD", "main", "config"])
@pytest.mark.parametrize("damage", ["emptied", "all deleted"])
async def test_a_damaged_mirror_is_fetched_again(
    repository: GitRepository, cache: Path, damage: str, pattern: str
) -> None:
    sha = repository.commit(FILES)
    repository.commit({"later": "1"})
    checkouts = Checkouts.unrestricted(cache)
    url = make_url(repository)
    assert await checkouts.resolve(url, "main~1") == sha
    damage_files(cache, damage, pattern)

    assert await checkouts.resolve(url, "main~1") == sha
    assert read_files(await checkouts.check_out(url, sha)) == FILES


async def test_a_whole_mirror_needs_no_remote(repository: GitRepository, cache: Path) -> None:
    commits = [repository.commit(FILES), repository.commit({"later": "1"})]
    url = make_url(repository)
    for sha in commits:
        await Checkouts.unrestricted(cache).fetch(url, sha)
    repository.directory.rename(cache / "gone")

    assert read_files(await Checkouts.unrestricted(cache).check_out(url, commits[0])) == FILES


async def test_a_fetch_does_not_seal_earlier_damage(repository: GitRepository, cache: Path) -> None:
    first, second = repository.commit(FILES), repository.commit({"later": "1"})
    checkouts = Checkouts.unrestricted(cache)
    with check_entries_once():
        mirror = await checkouts.fetch(make_url(repository), first)
        damage_files(mirror, "all deleted", "*.pack")
        await checkouts.fetch(make_url(repository), second)
    assert not cache_entries.is_whole(mirror)


@pytest.mark.slow
@pytest.mark.parametrize("damage", DAMAGES)
async def test_a_damaged_merge_is_made_again(
    repository: GitRepository, cache: Path, damage: str
) -> None:
    commits = commit_two_branches(repository)
    checkouts = Checkouts.unrestricted(cache)
    await checkouts.check_out_merge(make_url(repository), **commits)
    damage_files(cache, damage)

    directory = await checkouts.check_out_merge(make_url(repository), **commits)
    assert read_files(directory) == {"a": "2\n", "b": "2\n"}


@pytest.mark.parametrize("damage", DAMAGES)
def test_damaged_charts_and_artifacts_are_made_again(
    repository: GitRepository, cache: Path, damage: str
) -> None:
    content = pack(repository, repository.commit(FILES))
    chart, _ = store_chart(CHART, cache)
    archive = store_archive(cache, "key", content)
    artifact = unpack_artifact(archive)
    for directory in (cache,) if damage.startswith("seal") else (chart, artifact):
        damage_files(directory, damage)

    assert read_files(store_chart(CHART, cache)[0]) == FILES
    assert read_files(unpack_artifact(archive)) == FILES


@pytest.mark.parametrize("pattern", ["key", "*.tgz"])
@pytest.mark.parametrize("damage", ["emptied", "truncated", "zeroed", "all deleted"])
def test_a_damaged_archive_is_not_found(cache: Path, damage: str, pattern: str) -> None:
    archive = store_archive(cache, "key", b"content")
    assert find_archive(cache, "key") == (archive, "")
    damage_files(cache, damage, pattern)
    assert find_archive(cache, "key") is None


@pytest.mark.parametrize("method", ["prune", "evict"])
async def test_a_seal_is_deleted_with_its_entry_and_not_before(
    repository: GitRepository, cache: Path, method: str
) -> None:
    checkouts = Checkouts.unrestricted(cache)
    used = await checkouts.check_out(repository.directory, repository.commit(FILES))
    await checkouts.check_out(make_url(repository), repository.commit({"large": "x" * 2**20}))
    for path in (*cache.glob("checkouts/trees/*/*"), *cache.glob("checkouts/mirrors/*")):
        os.utime(path, (1, 1) if path.name.endswith((".git", ".seal")) else (2, 2))
    os.utime(used)

    if method == "prune":
        await checkouts.prune(timedelta(days=7))
    else:
        await CacheLimit(cache, 2**19).evict_if_full()
    assert find_checkout(used)
    assert len(list(cache.rglob("*.seal"))) == 1


def test_an_old_chart_is_pruned_with_its_seal(cache: Path) -> None:
    unused, _ = store_chart(CHART | {"values.yaml": b"{}"}, cache)
    used, _ = store_chart(CHART, cache)
    for path in cache.iterdir():
        os.utime(path, (0, 0))

    store_chart(CHART, cache)
    assert cache_entries.is_whole(used)
    assert not list(cache.glob(f"*{unused.name}*"))


async def test_only_the_charts_of_the_cache_are_deleted(cache: Path) -> None:
    charts = cache / "charts"
    write_files(charts, {"web/Chart.yaml": "1", "db-1.0.0.tgz": "1"})
    for path in charts.iterdir():
        os.utime(path, (0, 0))

    await CacheLimit(cache, 1).evict_if_full()
    store_chart(CHART, charts)
    assert {"web", "db-1.0.0.tgz"} <= {path.name for path in charts.iterdir()}


def test_a_repository_is_refused_as_the_cache(repository: GitRepository) -> None:
    with pytest.raises(ValueError, match="top of a git repository"):
        make_settings(cache_dir=repository.directory)


@pytest.fixture
def mount(cache: Path) -> Iterator[Callable[[str], None]]:
    """Put the cache on a file system of its own, and yield a function that changes its options."""
    cache.mkdir()
    command = ["mount", "-t", "tmpfs", "none", str(cache)]
    if subprocess.run(command, capture_output=True, check=False).returncode != 0:
        pytest.skip("mounting isn't allowed")

    def remount(options: str) -> None:
        subprocess.run(["mount", "-o", f"remount,{options}", cache], check=True)

    yield remount
    subprocess.run(["umount", cache], check=True)


@pytest.mark.slow
@pytest.mark.parametrize("options", ["ro", "size=4k", "size=100k", "nr_inodes=4"])
@pytest.mark.parametrize("writer", ["checkout", "fetch", "merge", "work tree", "archive", "chart"])
async def test_a_full_or_read_only_cache_is_named_with_its_setting(
    repository: GitRepository, cache: Path, mount, options: str, writer: str
) -> None:
    commits = commit_two_branches(repository)
    large = os.urandom(200_000).hex()
    sha = commits["head"] = repository.commit({"large": large})
    checkouts = Checkouts.unrestricted(cache)
    writers: dict[str, Callable[[], Awaitable[object]]] = {
        "checkout": lambda: checkouts.check_out(repository.directory, sha),
        "fetch": lambda: checkouts.fetch(make_url(repository), sha),
        "merge": lambda: checkouts.check_out_merge(repository.directory, **commits),
        "work tree": lambda: checkouts.copy_worktree(repository.directory),
        "archive": lambda: asyncio.to_thread(store_archive, cache / "a/b", "key", large.encode()),
        "chart": lambda: asyncio.to_thread(store_chart, CHART | {"a": large.encode()}, cache),
    }

    mount(options)
    with pytest.raises(MachineFailure, match=f"cache at {cache}.*FORETELL_CACHE_DIR"):
        await writers[writer]()

    mount("rw,size=10m,nr_inodes=1000")
    await writers[writer]()


async def test_a_filled_cache_that_became_read_only_is_named(
    repository: GitRepository, cache: Path, mount
) -> None:
    sha = repository.commit(FILES)
    await Checkouts.unrestricted(cache).check_out(repository.directory, sha)
    mount("ro")
    with pytest.raises(MachineFailure, match=r"Read-only.*FORETELL_CACHE_DIR"):
        await Checkouts.unrestricted(cache).check_out(repository.directory, sha)


def test_a_file_in_place_of_the_cache_is_named(cache: Path) -> None:
    cache.touch()
    with pytest.raises(MachineFailure, match=f"cache at {cache}.*FORETELL_CACHE_DIR"):
        make_private_directory(cache)


def test_an_error_outside_of_the_cache_is_not_blamed_on_it(cache: Path, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(NotADirectoryError), explain_write_errors(cache):
        (tmp_path / "file" / "child").read_text()
