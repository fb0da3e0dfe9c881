import asyncio
import base64
import os
import subprocess
from datetime import timedelta
from pathlib import Path

import pytest

from foretell.errors import AgentRejected, AgentUnavailable
from foretell.system.cache import CacheLimit
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.git import Checkouts
from foretell.system.git.command import list_candidate_refs, parse_refs
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.system.settings.agents import make_agent_settings, make_settings
from foretell.system.tree import safe_join, safe_join_tree
from foretell.text.urls import Url, UrlOrPath, parse_url_or_path
from tests.support.git import GitRepository, run_git, write_files


@pytest.fixture
def repository(tmp_path: Path) -> GitRepository:
    directory = tmp_path / "repository"
    directory.mkdir()
    run_git(directory, "init", "--initial-branch=main")
    return GitRepository(directory)


@pytest.fixture
def checkouts(tmp_path: Path) -> Checkouts:
    return Checkouts(tmp_path / "cache", roots=None, network=UNRESTRICTED)


@pytest.fixture(params=["local", "remote"])
def address(request: pytest.FixtureRequest, repository: GitRepository) -> UrlOrPath:
    """Return the address of the repository: a path, or a URL that needs a mirror."""
    return (
        repository.directory
        if request.param == "local"
        else Url("file", "", str(repository.directory))
    )


def read_files(directory: Path) -> dict[str, str]:
    files = (path for path in directory.rglob("*") if path.is_file() and not path.is_symlink())
    return {str(path.relative_to(directory)): path.read_text() for path in files}


@pytest.mark.slow
async def test_every_name_of_a_commit_resolves_to_its_full_id(
    repository: GitRepository, checkouts: Checkouts, address: UrlOrPath
) -> None:
    first = repository.commit({"a": "1"})
    repository.git("tag", "--annotate", "--message=x", "v1.0")
    second = repository.commit({"a": "2"})
    repository.git("branch", "feature/x", first)
    names = {"main": second, "HEAD": second, "v1.0": first, "feature/x": first, "main~1": first}
    names |= {"refs/heads/main": second, first: first, first[:10]: first, "refs/tags/v1.0": first}
    for name, sha in names.items():
        assert await checkouts.resolve(address, name) == sha, name


@pytest.mark.slow
async def test_a_moved_branch_resolves_to_its_new_commit(
    repository: GitRepository, checkouts: Checkouts, address: UrlOrPath
) -> None:
    old = repository.commit({"a": "1"})
    assert await checkouts.resolve(address, "main") == old
    assert read_files(await checkouts.check_out(address, old)) == {"a": "1"}
    moved = repository.commit({"a": "2"})
    assert await checkouts.resolve(address, "main") == moved
    assert read_files(await checkouts.check_out(address, moved)) == {"a": "2"}


@pytest.mark.slow
async def test_a_commit_of_a_fork_is_on_no_branch(
    repository: GitRepository, checkouts: Checkouts, address: UrlOrPath
) -> None:
    old = repository.commit({"a": "1"})
    tagged = repository.commit({"a": "2"})
    repository.git("tag", "v1")
    fork = repository.commit({"a": "evil"})
    repository.git("update-ref", "refs/pull/1/head", fork)
    repository.git("reset", "--quiet", "--hard", old)
    tip = repository.commit({"a": "3"})
    assert await checkouts.resolve(address, fork) == fork
    on_branch = [
        await checkouts.is_on_branch_or_tag(address, sha) for sha in (tip, old, tagged, fork)
    ]
    assert on_branch == [True, True, True, False]


@pytest.mark.slow
async def test_the_error_for_an_unknown_revision_names_it_and_the_repository(
    repository: GitRepository, checkouts: Checkouts, address: UrlOrPath
) -> None:
    repository.commit({"a": "1"})
    for unknown in ("nosuch", "f" * 40):
        with pytest.raises(AgentRejected, match=f"{unknown} not found in .*repository"):
            await checkouts.resolve(address, unknown)
    with pytest.raises(AgentRejected, match="not found in"):
        await checkouts.check_out(address, "f" * 40)


@pytest.mark.parametrize("revision", ["--upload-pack=x", "-h", "", "a b", "a\nb", "a\0b", ":/x"])
async def test_a_revision_cannot_be_an_option(
    repository: GitRepository, checkouts: Checkouts, revision: str
) -> None:
    with pytest.raises(AgentRejected, match="not a revision"):
        await checkouts.resolve(repository.directory, revision)


async def test_a_checkout_has_exactly_the_files_of_its_commit(
    repository: GitRepository, checkouts: Checkouts, address: UrlOrPath
) -> None:
    # `git archive` would leave out files with export-ignore.
    files = {"a": "1", "dir/ü b": "2", "hidden": "3", "id": "$Id$\n", "lines": "1\n2\n"}
    files[".gitattributes"] = "hidden export-ignore\nid ident\nlines eol=crlf\n"
    sha = repository.commit(files)
    write_files(repository.directory, {"a": "uncommitted"})
    directory = await checkouts.check_out(address, sha)
    assert read_files(directory) == files
    assert not (directory / ".git").exists()
    assert await checkouts.check_out(address, sha) == directory
    assert repository.git("status", "--porcelain") == "M a"


async def test_a_commit_without_files_has_a_checkout_also_after_its_deletion(
    tmp_path: Path, checkouts: Checkouts
) -> None:
    empty = tmp_path / "empty"
    run_git(tmp_path, "init", "-q", str(empty))
    run_git(empty, "commit", "-qm", "nothing", "--allow-empty")
    sha = await checkouts.resolve(empty, "HEAD")

    (await checkouts.check_out(empty, sha)).rmdir()

    assert list((await checkouts.check_out(empty, sha)).iterdir()) == []


async def test_a_checkout_is_read_only(repository: GitRepository, checkouts: Checkouts) -> None:
    sha = repository.commit({"dir/a": "1"})
    directory = await checkouts.check_out(repository.directory, sha)
    for path in (directory, directory / "dir", directory / "dir/a"):
        assert path.stat().st_mode & 0o222 == 0


@pytest.mark.slow
async def test_parallel_checkouts_of_one_commit_share_the_work(
    repository: GitRepository, checkouts: Checkouts, address: UrlOrPath, tmp_path: Path
) -> None:
    sha = repository.commit({f"f{n}": "x" for n in range(50)})
    canceled_task = asyncio.ensure_future(checkouts.check_out(address, sha))
    await asyncio.sleep(0)
    canceled_task.cancel()
    other_checkouts = Checkouts(tmp_path / "cache", roots=None, network=UNRESTRICTED)
    calls = [
        checkouts_of_process.check_out(address, sha)
        for checkouts_of_process in (checkouts, other_checkouts)
        for _ in range(4)
    ]
    assert len({str(directory) for directory in await asyncio.gather(*calls)}) == 1
    assert len(list((tmp_path / "cache/trees").glob("*/[!.]*"))) == 1


async def test_a_snapshot_has_uncommitted_files_but_no_ignored_ones(
    repository: GitRepository, checkouts: Checkouts
) -> None:
    repository.commit({"kept": "1", "changed": "1", "deleted": "1", ".gitignore": "ignored\n"})
    write_files(repository.directory, {"changed": "2", "new/file": "3", "ignored": "4"})
    (repository.directory / "deleted").unlink()
    (repository.directory / "link").symlink_to("kept")
    before = repository.git("status", "--porcelain")
    directory = await checkouts.copy_worktree(repository.directory / "new")
    expected = {"kept": "1", "changed": "2", "new/file": "3", ".gitignore": "ignored\n"}
    assert read_files(directory) == expected
    assert os.readlink(directory / "link") == "kept"
    assert repository.git("status", "--porcelain") == before
    write_files(repository.directory, {"changed": "5"})
    assert (await checkouts.copy_worktree(repository.directory)) != directory
    assert read_files(directory) == expected


async def test_a_directory_that_is_not_a_repository_is_an_error(
    tmp_path: Path, checkouts: Checkouts
) -> None:
    for operation in (checkouts.copy_worktree, lambda p: checkouts.resolve(p, "main")):
        with pytest.raises(AgentRejected, match=r"not a git|not found"):
            await operation(tmp_path)


async def test_links_out_of_the_repository_are_refused(
    repository: GitRepository, checkouts: Checkouts
) -> None:
    write_files(repository.directory, {"chart/values.yaml": "a: 1", "open/values.yaml": "a: 1"})
    for name, link_target in {
        "passwd": "/etc/passwd",
        "up": "../..",
        "loop": "loop",
        "fine": "chart/values.yaml",
        "open/inner": "../fine",
        "chart/outer": "../up",
    }.items():
        (repository.directory / name).symlink_to(link_target)
    directory = await checkouts.check_out(repository.directory, repository.commit({}))
    assert safe_join(directory, "fine") == (directory / "chart/values.yaml").resolve()
    assert safe_join(directory, "not/there/yet") == directory.resolve() / "not/there/yet"
    for path in ("passwd", "up", "up/x", "../x", "/etc/passwd", "chart/../../x", "loop", "a\0b"):
        with pytest.raises(AgentRejected, match="path '"):
            safe_join(directory, path)
    assert safe_join_tree(directory, "open") == (directory / "open").resolve()
    with pytest.raises(AgentRejected, match="path 'chart/outer' leads outside the repository"):
        safe_join_tree(directory, "chart")


def test_links_in_a_linked_directory_are_checked(tmp_path: Path) -> None:
    (tmp_path / "chart").mkdir()
    (tmp_path / "common/inner").mkdir(parents=True)
    (tmp_path / "chart/files").symlink_to("../common")
    (tmp_path / "common/back").symlink_to("../chart")
    assert safe_join_tree(tmp_path, "chart") == tmp_path / "chart"
    (tmp_path / "common/inner/passwd").symlink_to("/etc/passwd")
    with pytest.raises(AgentRejected, match="'common/inner/passwd' leads outside"):
        safe_join_tree(tmp_path, "chart")


def test_a_link_with_a_very_long_path_is_not_skipped(tmp_path: Path) -> None:
    root = directory = tmp_path / "repository"
    (tmp_path / "outside").mkdir()
    (tmp_path / "secret").write_text("canary")
    while len(str(directory)) < os.pathconf(tmp_path, "PC_PATH_MAX") - 200:
        directory /= "d" * 100
    directory.mkdir(parents=True)
    name = "l" * 250
    (root / "short").symlink_to(directory.relative_to(root))
    (root / "short" / name).symlink_to(tmp_path / "outside")
    (root / "file").symlink_to(f"short/{name}/../secret")
    assert (root / "file").read_text() == "canary"
    with pytest.raises(AgentRejected, match="cannot follow path 'file'"):
        safe_join(root, "file")


@pytest.mark.slow
async def test_a_tree_that_contains_itself_many_times_is_refused(
    repository: GitRepository, checkouts: Checkouts, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("foretell.system.git.extraction.MAX_FILES", 1000)
    repository.commit({"a": "x"})
    tree = repository.git("rev-parse", "HEAD^{tree}")
    for _ in range(4):
        listing = "".join(f"040000 tree {tree}\tt{n}\n" for n in range(10))
        command = ["git", "-C", str(repository.directory), "mktree"]
        tree = subprocess.run(
            command, input=listing, capture_output=True, text=True, check=True
        ).stdout.strip()
    bomb = repository.git("commit-tree", "-m", "x", tree)
    with pytest.raises(AgentRejected, match=r"has 10,000 files, .* 1,000 files. t0 has 1,000"):
        await checkouts.check_out(repository.directory, bomb)


@pytest.mark.slow
async def test_deeply_nested_directories_are_refused(
    repository: GitRepository, checkouts: Checkouts
) -> None:
    sha = repository.commit({"a/" * 201 + "file": ""})
    with pytest.raises(AgentRejected, match="deeper than 200 levels"):
        await checkouts.check_out(repository.directory, sha)


async def test_a_large_file_stops_only_a_server_and_is_named(
    repository: GitRepository, checkouts: Checkouts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("foretell.system.git.checkouts.MAX_SERVER_TREE_BYTES", 100)
    sha = repository.commit({"a": "1", "data/dump.sql": "x" * 100})
    server = Checkouts(tmp_path / "server", roots=[repository.directory], network=UNRESTRICTED)

    assert (await checkouts.check_out(repository.directory, sha) / "data/dump.sql").exists()
    with pytest.raises(AgentRejected, match=r"limit is 100 bytes.*data/dump\.sql.*LFS") as refusal:
        await server.check_out(repository.directory, sha)
    assert str(repository.directory) not in str(refusal.value)


async def test_a_file_without_content_is_named(
    repository: GitRepository, checkouts: Checkouts
) -> None:
    sha = repository.commit({"a": "1", "large file": "2"})
    blob = repository.git("rev-parse", "HEAD:large file").strip()
    (repository.directory / ".git/objects" / blob[:2] / blob[2:]).unlink()
    with pytest.raises(AgentRejected, match="the clone lacks the content of large file"):
        await checkouts.check_out(repository.directory, sha)


@pytest.mark.slow
async def test_a_large_fetch_is_stopped_and_deleted(
    repository: GitRepository, checkouts: Checkouts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("foretell.system.git.command.MAX_FETCH_BYTES", 50_000)
    remote, small = Url("file", "", str(repository.directory)), repository.commit({"a": "1"})
    large = repository.commit({name: os.urandom(20_000).hex() for name in "abcde"})
    with pytest.raises(AgentRejected, match="a fetch is limited to"):
        await checkouts.resolve(remote, large)
    assert list(tmp_path.glob("cache/mirrors/*.git")) == []
    assert await checkouts.resolve(remote, small) == small


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "size"),
    [("shallow.lock", 0), ("objects/pack/tmp_pack_a", 0), ("objects/pack/a.pack", 5 * 1024**3)],
)
async def test_an_interrupted_or_oversized_mirror_is_rebuilt(
    repository: GitRepository, checkouts: Checkouts, tmp_path: Path, name: str, size: int
) -> None:
    remote = Url("file", "", str(repository.directory))
    await checkouts.resolve(remote, repository.commit({"a": "1"}))
    (mirror,) = tmp_path.glob("cache/mirrors/*.git")
    with open(mirror / name, "w") as file:
        file.truncate(size)
    assert read_files(await checkouts.check_out(remote, repository.commit({"a": "2"}))) == {
        "a": "2"
    }
    assert not (mirror / name).exists()


async def test_hooks_and_monitors_of_a_repository_do_not_run(
    repository: GitRepository, checkouts: Checkouts, tmp_path: Path
) -> None:
    marker = tmp_path / "ran"
    tool = tmp_path / "tool"
    tool.write_text(f"#!/bin/sh\ntouch {marker}\n")
    tool.chmod(0o755)
    sha = repository.commit({"a": "1"})
    repository.git("config", "core.fsmonitor", str(tool))
    (repository.directory / ".git/hooks/post-checkout").symlink_to(tool)
    (repository.directory / ".git/hooks/post-index-change").symlink_to(tool)
    await checkouts.check_out(repository.directory, sha)
    await checkouts.copy_worktree(repository.directory)
    assert not marker.exists()


@pytest.fixture
def tool(tmp_path: Path) -> Path:
    """Write a tool that copies its input, and creates a file `ran` next to itself."""
    path = tmp_path / "tool"
    path.write_text(f"#!/bin/sh\ntouch {tmp_path / 'ran'}\ncat\n")
    path.chmod(0o755)
    return path


async def test_a_checkout_runs_no_filter_of_the_repository(
    repository: GitRepository, checkouts: Checkouts, tool: Path
) -> None:
    sha = repository.commit({"a": "1", ".gitattributes": "* filter=x\n"})
    repository.git("config", "filter.x.smudge", str(tool))
    (repository.directory / ".git/info/attributes").write_text("* filter=x\n")
    directory = await checkouts.check_out(repository.directory, sha)
    assert (directory / "a").read_text() == "1"
    assert not (tool.parent / "ran").exists()


async def test_a_missing_object_starts_no_tool_of_the_repository(
    repository: GitRepository, checkouts: Checkouts, tool: Path
) -> None:
    repository.commit({"a": "1"})
    for name, value in {
        "core.repositoryFormatVersion": "1",
        "extensions.partialClone": "origin",
        "remote.origin.promisor": "true",
        "remote.origin.url": str(repository.directory),
        "remote.origin.uploadpack": str(tool),
    }.items():
        repository.git("config", name, value)
    with pytest.raises(AgentRejected):
        await checkouts.check_out(repository.directory, "f" * 40)
    with pytest.raises(AgentRejected):
        await checkouts.resolve(repository.directory, "f" * 40)
    assert not (tool.parent / "ran").exists()


@pytest.mark.parametrize("technique", ["commondir", "alternates", "link", "links"])
async def test_a_committed_repository_does_not_lead_to_another_one(
    repository: GitRepository, tmp_path: Path, technique: str
) -> None:
    """Git treats the committed directory as a bare repository."""
    sha = repository.commit({"secret": "1"})
    private, roots = repository.directory / ".git", tmp_path / "roots"
    evil = roots / "shop" / "evil"
    (evil / "refs/heads").mkdir(parents=True)
    (evil / "refs/heads/main").write_text(f"{sha}\n")
    (evil / "HEAD").write_text("ref: refs/heads/main\n")
    if technique == "commondir":
        (evil / "commondir").write_text(f"{private}\n")
    elif technique == "link":
        (evil / "objects").symlink_to(private / "objects")
    elif technique == "alternates":
        (evil / "objects/info").mkdir(parents=True)
        (evil / "objects/info/alternates").write_text(f"{private}/objects\n")
    else:
        (evil / "objects").mkdir()
        for directory in (private / "objects").iterdir():
            (evil / "objects" / directory.name).symlink_to(directory)
    assert (
        await Checkouts(tmp_path / "own", roots=None, network=UNRESTRICTED).resolve(evil, "main")
        == sha
    )
    checkouts = Checkouts(tmp_path / "cache", roots=[roots], network=UNRESTRICTED)
    with pytest.raises(AgentRejected, match=r"another repository|may read|outside"):
        await checkouts.resolve(evil, "main")
    with pytest.raises(AgentRejected, match=r"another repository|may read|outside"):
        await checkouts.check_out(evil, sha)


@pytest.mark.parametrize("revision", ["main~1", "main^{/x}", "main@{1}", "a..b", "FETCH_HEAD"])
async def test_a_server_accepts_no_expressions_as_revisions(
    repository: GitRepository, tmp_path: Path, revision: str
) -> None:
    sha = repository.commit({"a": "1"})
    checkouts = Checkouts(tmp_path / "cache", roots=[tmp_path], network=UNRESTRICTED)
    assert await checkouts.resolve(repository.directory, "main") == sha
    with pytest.raises(AgentRejected, match="not a revision"):
        await checkouts.resolve(repository.directory, revision)


async def test_an_unreachable_remote_is_retryable_and_its_error_has_no_credentials(
    checkouts: Checkouts,
) -> None:
    with pytest.raises(AgentUnavailable) as caught:
        await checkouts.resolve(parse_url_or_path("https://u:ghp_canary@127.0.0.1:1/r.git"), "main")
    assert "https://127.0.0.1:1/r.git" in str(caught.value)
    assert "canary" not in f"{caught.value!r} {caught.value.__cause__!r}"


async def test_a_missing_repository_is_rejected(checkouts: Checkouts, tmp_path: Path) -> None:
    with pytest.raises(AgentRejected, match="does not appear to be a git repository"):
        await checkouts.resolve(Url("file", "", f"{tmp_path}/nosuch"), "main")


async def test_credentials_are_sent_in_a_header_and_not_stored(
    checkouts: Checkouts, tmp_path: Path
) -> None:
    requests: list[bytes] = []

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 401 no\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        await writer.drain()
        writer.close()

    server = await asyncio.start_server(respond, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    url = parse_url_or_path(f"http://u:c%40nary-word@127.0.0.1:{port}/r.git")
    async with server:
        with pytest.raises(AgentRejected, match="Check the URL and the credentials") as caught:
            await checkouts.resolve(url, "main")
    assert b"Authorization: Basic " + base64.b64encode(b"u:c@nary-word") in requests[0]
    assert "nary-word" not in str(caught.value)
    cache_files = [path for path in (tmp_path / "cache").rglob("*") if path.is_file()]
    assert cache_files
    assert not [path for path in cache_files if b"nary-word" in path.read_bytes()]


def test_an_annotated_tag_counts_as_the_commit_it_points_at() -> None:
    listing = b"a\trefs/tags/v1\nb\trefs/tags/v1^{}\nc\trefs/heads/v1\n"
    refs = parse_refs(listing)
    assert refs == {"refs/tags/v1": "b", "refs/heads/v1": "c"}
    assert next(name for name in list_candidate_refs("v1") if name in refs) == "refs/tags/v1"


@pytest.mark.slow
async def test_only_stale_directories_are_pruned(
    repository: GitRepository, checkouts: Checkouts, address: UrlOrPath
) -> None:
    old = await checkouts.check_out(address, repository.commit({"dir/a": "1"}))
    new = await checkouts.check_out(address, repository.commit({"dir/a": "2"}))
    yesterday = old.stat().st_mtime - 24 * 3600
    os.utime(old, (yesterday, yesterday))
    assert await checkouts.prune(timedelta(days=2)) == 0
    assert await checkouts.prune(timedelta(hours=5)) == 1
    assert (old.exists(), new.exists()) == (False, True)
    assert read_files(await checkouts.check_out(address, old.name)) == {"dir/a": "1"}


async def test_a_checkout_prunes_old_directories(
    repository: GitRepository, checkouts: Checkouts
) -> None:
    path = repository.directory
    tree = await checkouts.check_out(path, repository.commit({"a": "1"}))
    snapshot = await checkouts.copy_worktree(path)
    for directory, age in ((tree, timedelta(days=8)), (snapshot, timedelta(hours=2))):
        used_at = directory.stat().st_mtime - age.total_seconds()
        os.utime(directory, (used_at, used_at))
    restarted_checkouts = Checkouts(tree.parents[2], roots=None, network=UNRESTRICTED)
    newer = await restarted_checkouts.check_out(path, repository.commit({"a": "2"}))
    assert [directory.exists() for directory in (tree, snapshot, newer)] == [False, False, True]


@pytest.mark.slow
async def test_directories_in_use_are_not_pruned_to_make_room(
    repository: GitRepository, checkouts: Checkouts
) -> None:
    path = repository.directory
    directories = [
        await checkouts.check_out(path, repository.commit({"a": str(n)})) for n in range(4)
    ]
    assert await checkouts.prune(timedelta(days=9), max_directories=1) == 0
    for hours, directory in enumerate(directories):
        time = directory.stat().st_mtime - 3600 * hours - 60
        os.utime(directory, (time, time))
    assert await checkouts.prune(timedelta(days=9), max_directories=2) == 2
    assert [directory.exists() for directory in directories] == [True, True, False, False]


async def test_a_new_checkout_counts_towards_the_limit_without_being_measured(
    repository: GitRepository, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr("foretell.system.cache._measure_bytes")
    limit = CacheLimit(tmp_path / "cache", 100_000)
    settings = make_settings(cache_dir=limit.cache_dir, chart_roots=[tmp_path])
    checkouts = CheckoutProvider(make_agent_settings(settings, trusted=False))
    sha = repository.commit({f"empty/{number}": "" for number in range(25)})

    await checkouts.find(".", repo_url=str(repository.directory), revision=sha, checkout=None)

    with pytest.raises(AgentRejected, match="cache is full"):
        await limit.evict_if_full()


@pytest.mark.slow
async def test_a_full_cache_deletes_its_oldest_unused_entries_or_refuses_more(
    repository: GitRepository, tmp_path: Path
) -> None:
    cache = tmp_path / "cache"
    settings = make_settings(cache_dir=cache, chart_roots=[tmp_path], max_cache_size="350kB")
    checkouts = CheckoutProvider(make_agent_settings(settings, trusted=False))

    async def check_out(letter: str) -> Path:
        sha = repository.commit({"file": letter * 100_000})
        tree = await checkouts.find(
            ".", repo_url=str(repository.directory), revision=sha, checkout=None
        )
        return tree.root

    chart, mirror = cache / "charts" / f"{'0' * 64}.tgz", cache / "checkouts/mirrors/shop.git"
    for file in (chart, mirror / "pack"):
        file.parent.mkdir(parents=True)
        file.write_bytes(bytes(100_000))
    entries = [chart, await check_out("a"), mirror, await check_out("b")]
    with pytest.raises(AgentRejected, match=r"cache is full.*FORETELL_MAX_CACHE_SIZE"):
        await check_out("c")
    for seconds, entry in enumerate(entries):
        os.utime(entry, (seconds, seconds))
    await check_out("d")
    await check_out("e")
    assert [entry.exists() for entry in entries] == [False, False, True, True]
