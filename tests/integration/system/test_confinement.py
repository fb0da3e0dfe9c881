"""What a confined tool can see and change."""

import asyncio
import os
import sys
from datetime import timedelta
from pathlib import Path

import pytest

from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.process import (
    CompletedProcess,
    Killed,
    Limits,
    ProcessError,
    Supervisor,
    run,
)
from foretell.terraform.isolation import (
    can_isolate,
    confine_apply,
    confine_plan,
    list_git_directories,
)


@pytest.fixture(autouse=True)
async def _needs_namespaces() -> None:
    if not await can_isolate():
        pytest.skip("this machine doesn't allow user namespaces")


async def run_shell(
    script: str, confinement: Confinement, cwd: Path, supervisor: Supervisor | None = None
) -> CompletedProcess:
    limits = Limits(timedelta(seconds=30), 1024**3, 1024**2, network=True, confinement=confinement)
    return await run(["sh", "-c", script], limits=limits, cwd=cwd, supervisor=supervisor)


@pytest.mark.slow
async def test_a_plan_sees_only_its_own_part_of_a_private_directory(tmp_path: Path) -> None:
    for name in ("cache/own/a", "cache/other/a", "cache/tool", "key", "public"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{name} ")
    cache = tmp_path / "cache"
    confinement = confine_plan(
        cache / "own", cache / "own", {}, private=[cache, tmp_path / "key"], needed=[cache / "tool"]
    )
    undo = f"umount -l {cache} {tmp_path}/key; unshare -Urm umount -l {cache}"
    read = "cat a ../other/a ../tool ../../key ../../public"
    paths = f"new ../new ../tool ../../public {sys.prefix}/x {Path.home()}/x"
    paths += " /proc/sys/kernel/core_pattern"
    is_writable = "[ -w $path -o ! -e $path -a -w $(dirname $path) ]"
    write = f"for path in {paths}; do {is_writable} && echo $path; done"
    completed = await run_shell(f"{undo}; {read}; {write}", confinement, cache / "own")
    assert completed.stdout.decode().split() == ["cache/own/a", "cache/tool", "public", "new"]


@pytest.fixture
def work(tmp_path: Path) -> Path:
    (tmp_path / "run/work").mkdir(parents=True)
    return tmp_path / "run/work"


@pytest.mark.slow
@pytest.mark.parametrize("is_approved", [False, True])
async def test_a_home_directory_below_tmp_is_read_only_except_for_caches(
    tmp_path: Path, work: Path, monkeypatch: pytest.MonkeyPatch, is_approved: bool
) -> None:
    home = tmp_path / "home"
    (home / ".aws").mkdir(parents=True)
    monkeypatch.setenv("HOME", str(home))
    confinement = confine_plan(work, work, {"HOME": str(home)}, private=[], needed=[])
    confinement = confine_apply(confinement, None) if is_approved else confinement
    own = f"/tmp/{tmp_path.name}.zip"
    await run_shell(f"touch {home}/.profile {home}/.aws/cache {own}", confinement, work)
    assert [path.name for path in home.rglob("*")] == [".aws", "cache"]
    assert (await run_shell(f"cat {own}", confinement, work)).returncode == 0
    assert not os.path.lexists(own)


async def test_the_parents_of_a_read_only_directory_cannot_be_renamed(tmp_path: Path) -> None:
    (tmp_path / "job/venv").mkdir(parents=True)
    confinement = Confinement(read_only=(tmp_path / "job/venv",))
    completed = await run_shell("mv job old || unshare -Urm true", confinement, tmp_path)
    assert completed.returncode != 0
    assert (tmp_path / "job/venv").exists()


async def test_a_link_is_never_mounted(tmp_path: Path, work: Path) -> None:
    (work / "copy").symlink_to(tmp_path)
    completed = await run_shell("true", Confinement(writable=(work / "copy",)), work)
    assert b"copy was replaced with a link" in completed.stderr


@pytest.mark.slow
async def test_links_lead_out_of_the_directory_only_for_the_tool(
    tmp_path: Path, work: Path
) -> None:
    (tmp_path / "key").write_text("outside")
    script = f"""
        echo inside > file; mkdir a; ln -s ../file a/good; ln -s .. a/top; mkfifo pipe
        ln -s {tmp_path}/key absolute; ln -s ../../key relative; ln -s a/top/../../key indirect
        ln -s {tmp_path} a/directory; ln {tmp_path}/key hard; chmod 100 a
    """
    confinement = confine_plan(work, work, {}, private=[], needed=[])
    await run_shell(script, confinement, work)
    names = ("a/good", "pipe", "absolute", "relative", "indirect", "a/directory/key", "hard")
    assert [name for name in names if (work / name).exists()] == ["a/good"]
    completed = await run_shell("cat absolute relative indirect a/directory/key", confinement, work)
    assert completed.stdout == b"outside" * 4


async def test_a_directory_that_cannot_be_checked_is_taken_away(work: Path) -> None:
    script = f"for i in $(seq 20); do mkdir {'a' * 250}; cd -P {'a' * 250}; done"
    with pytest.raises(ProcessError, match="too long"):
        await run_shell(script, Confinement(work=work), work)
    assert not work.exists()


async def test_no_config_of_git_is_readable(tmp_path: Path, work: Path) -> None:
    names = ("main/.git/modules/a/config", "bare/config", "bare/worktrees/b/config.worktree")
    for name in names:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("canary")
    (tmp_path / "bare/worktrees/b/commondir").write_text("../..\n")
    (tmp_path / ".git").write_text("gitdir: bare/worktrees/b\n")
    confinement = confine_plan(
        work, work, {}, private=list_git_directories(tmp_path / "main/infra"), needed=[]
    )
    completed = await run_shell(f"echo ran; cat {' '.join(names)}", confinement, tmp_path)
    assert completed.stdout == b"ran\n"


async def test_a_tool_sees_only_its_own_processes_and_leaves_none(tmp_path: Path) -> None:
    script = "echo /proc/[0-9]*; exec 9> lock; flock 9; setsid sleep 600 > /dev/null 2>&1 &"
    assert (await run_shell(script, Confinement(), tmp_path)).stdout == b"/proc/1 /proc/2\n"
    assert (await run_shell("flock -n lock true", Confinement(), tmp_path)).returncode == 0


async def test_signals_and_exit_codes_pass_through(tmp_path: Path) -> None:
    with pytest.raises(Killed, match="SIGKILL"):
        await run_shell("kill -KILL $$", Confinement(), tmp_path)
    stopping = asyncio.Event()
    script = "trap 'exit 7' TERM; echo started; sleep 600 & wait"
    supervisor = Supervisor(stopping, lambda _: stopping.set())
    assert (await run_shell(script, Confinement(), tmp_path, supervisor)).returncode == 7


async def test_a_replaced_directory_shows_only_the_copy_and_visible_files(tmp_path: Path) -> None:
    for name in ("checkout/unit/a", "checkout/ignored", "checkout/token", "copy/unit/a"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{name} ")
    checkout = tmp_path / "checkout"
    confinement = Confinement(
        visible=(checkout / "token",),
        replaced=((checkout, tmp_path / "copy"),),
    )
    completed = await run_shell("cd checkout; cat unit/a ignored token", confinement, tmp_path)
    assert completed.stdout.decode().split() == ["copy/unit/a", "checkout/token"]
