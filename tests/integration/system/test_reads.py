"""What a step reads in a checkout, and what differs between two revisions."""

import asyncio
from pathlib import Path

import pytest

from foretell.errors import AgentRejected
from foretell.model.inputs.context import Checkout
from foretell.system.planned_checkouts import PlannedCheckouts
from foretell.system.reads import Reads
from foretell.system.settings import make_agent_settings, make_settings
from tests.support.git import Files, commit_files, run_git, write_files


def test_links_and_missing_paths_are_recorded(tmp_path: Path) -> None:
    write_files(tmp_path, {"apps/web": Path("../common/web"), "common/web/a": "", "b": Path("b")})
    reads = Reads(tmp_path)
    assert reads.add("./apps/web/missing") == "common/web/missing"
    assert reads.paths == {"apps", "apps/web", "common", "common/web", "common/web/missing"}
    assert [reads.add(path) for path in ("apps/../..", "b")] == [None, None]


@pytest.mark.parametrize("pattern", ["apps/web", "apps/w{{name}}/eu", "apps/we*"])
def test_possible_inputs_are_the_files_below_and_those_they_name(
    tmp_path: Path, pattern: str
) -> None:
    inputs: Files = {
        "apps/web/eu/main": "import '../../../lib/a'; ../../../../outside",
        "apps/web/README.md": "See ../../other",
        "apps/web/loop": Path("."),
        "lib/a": "file://../chärts",
        "chärts/db/values": "",
    }
    write_files(tmp_path, {**inputs, "other": "", "lib/b": "", "apps/db/main": ""})
    reads = Reads(tmp_path)
    reads.add_possible_inputs(pattern)
    assert {path for path in reads.paths if not (tmp_path / path).is_dir()} == {*inputs} - {
        "apps/web/loop"
    }


def test_a_variable_keeps_the_end_of_its_path_and_follows_links(tmp_path: Path) -> None:
    matches = {"sites/eu/old/app/a": "", "sites/us/west/old/app/a": "", "linked/old/app/a": ""}
    others = {"sites/eu/old/apps/a": "", "sites/eu/new/app/a": ""}
    write_files(tmp_path, {**matches, **others, "sites/asia": Path("../linked")})
    reads = Reads(tmp_path)
    reads.add_possible_inputs("sites/${SITE}/old/app")
    assert {path for path in reads.paths if (tmp_path / path).is_file()} == {*matches}


@pytest.fixture
def checkouts(tmp_path: Path) -> PlannedCheckouts:
    return PlannedCheckouts(
        make_agent_settings(make_settings(cache_dir=tmp_path / "cache"), trusted=True)
    )


async def test_commits_differ_in_files_directories_and_submodules(
    tmp_path: Path, checkouts: PlannedCheckouts
) -> None:
    run_git(tmp_path, "init", "--quiet", "-b", "main")
    commit_files(tmp_path, {"same": "1", "apps/old/a": "1", "apps/b": "1"})
    run_git(tmp_path, "tag", "v1")
    commit_files(tmp_path, {"apps/old/a": None, "apps/b": "2", "new/a": "1"})
    run_git(tmp_path, "update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},module")
    run_git(tmp_path, "commit", "-m", "module")
    revisions = Checkout(str(tmp_path), "v1"), Checkout(str(tmp_path), "main")
    changes = await checkouts.compare(*revisions)
    assert changes.files == {"apps/old/a", "apps/b", "new/a", "module"}
    assert changes.paths - changes.files == {"apps/old", "new"}
    assert changes.directories == {"", "apps", "apps/old", "new"}
    assert await checkouts.compare(*revisions) is changes


async def test_the_error_of_two_failed_checkouts_does_not_depend_on_their_speed(
    checkouts: PlannedCheckouts, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(checkout: Checkout) -> Path:
        for _ in range(10 if checkout.revision == "head" else 0):
            await asyncio.sleep(0)
        raise AgentRejected(checkout.revision)

    monkeypatch.setattr(checkouts, "check_out", fail)

    with pytest.raises(AgentRejected, match="head"):
        await checkouts.compare(Checkout("shop", "base"), Checkout("shop", "head"))


async def test_a_copy_of_the_work_tree_is_compared_by_content(
    tmp_path: Path, checkouts: PlannedCheckouts
) -> None:
    files: Files = {"same": "1", "text": "1", "link": Path("same"), "kind": "same"}
    write_files(tmp_path / "a", files)
    write_files(
        tmp_path / "b", {**files, "text": "2", "link": Path("x"), "kind": Path("same"), "c/d": ""}
    )
    changes = await checkouts.compare(*(Checkout(str(tmp_path / name), "") for name in "ab"))
    assert changes.files == {"text", "link", "kind", "c/d"}
