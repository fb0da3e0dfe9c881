"""What a script sees of the files outside of its stack, and which of its reads are noticed."""

import asyncio
import re
import shutil
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

from foretell.errors import AgentRejected, MachineFailure, Unavailable
from foretell.system.isolation.landlock import OpenedFiles
from foretell.system.tree import list_entries
from foretell.terraform.prepared import JobFiles
from foretell.terraform.stack_search import read_stack
from foretell.terraform.stand_ins import watch
from foretell.terraform.stand_ins.detection import may_run_tools
from foretell.terraform.stand_ins.watch import StandInWatcher, reject_opened_stand_ins
from foretell.terraform.working_directory import WorkingDirectory, set_up_directory

MAIN = "live/app/main.tf"
EXTERNAL = 'data "external" "a" {}\n'
FILES = {
    MAIN: 'data "external" "a" { program = ["../../bin/run.py"] }\n',
    "live/app/dns/main.tf": 'terraform {\n  backend "s3" {}\n}\n',
    "bin/run.py": "import json",
    "bin/other.sh": "#!/bin/sh\necho canary\n",
    "data/a/b.txt": "canary",
    "data/a/deep/c d.txt": "canary",
    "data/empty.txt": "",
    "top.txt": "canary",
}


@dataclass
class Repository:
    root: Path
    copies: int = 0

    @property
    def tree(self) -> Path:
        return self.root / "tree"

    def write(self, files: Mapping[str, str]) -> None:
        for name, text in files.items():
            (self.tree / name).parent.mkdir(parents=True, exist_ok=True)
            (self.tree / name).write_text(text)

    def copy(self) -> WorkingDirectory:
        self.copies += 1
        stack = read_stack(self.tree, "live/app")
        return set_up_directory(self.root / str(self.copies), self.root, stack, None)

    def run(self, script: str, installed: Mapping[str, str] = {}) -> str:
        """Run a script in a watched copy, after an `init` that writes the `installed` files."""
        stack = read_stack(self.tree, "live/app")
        directory = self.copy()

        async def run() -> str:
            async with reject_opened_stand_ins(stack, directory) as stand_ins:
                async with stand_ins.add_around_init():
                    for name, text in installed.items():
                        (directory.module / name).parent.mkdir(parents=True, exist_ok=True)
                        (directory.module / name).write_text(text)
                output = run_script(script, directory.module)
                if stand_ins.is_unwatched:
                    return f"unwatched {output}"
                return output

        return asyncio.run(run())


def run_script(script: str, directory: Path) -> str:
    completed = subprocess.run(["sh", "-c", script], cwd=directory, capture_output=True, text=True)
    return completed.stdout


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    repository = Repository(tmp_path)
    repository.write(FILES)
    (repository.tree / "bin/other.sh").chmod(0o755)
    (repository.tree / "current").symlink_to("data/a")
    (repository.tree / "data/loop").symlink_to(".")
    (repository.tree / "linked.txt").symlink_to("top.txt")
    return repository


@pytest.mark.parametrize(
    "script",
    [
        "ls ../../data ../../bin ../..",
        "echo ../../data/*/*.txt",
        "find ../../data/a/deep ../../bin -type f | sort",
        "find ../../data -name empty.txt -size 0",
        "test -f ../../data/a/b.txt && test -s ../../top.txt && echo yes",
        "test -x ../../bin/other.sh && ! test -e ../../missing && echo yes",
        "test -f ../../current/b.txt && test -f dns/main.tf && echo yes",
        "cat main.tf ../../bin/run.py",
        "git ls-files ../..",
        "git ls-files -s ../.. | cut -c1-6",
        'ls "$(git rev-parse --show-toplevel)/data"',
        f"{sys.executable} -c \"import os; print(sorted(os.listdir('../../data')))\"",
    ],
)
def test_a_script_that_opens_no_other_file_sees_a_full_checkout(
    repository: Repository, script: str
) -> None:
    checkout = shutil.copytree(repository.tree, repository.root / "checkout", symlinks=True)
    run_script("git init -q && git add --all", checkout)
    expected = run_script(script, checkout / "live/app")

    assert expected
    assert repository.run(script) == expected


@pytest.mark.parametrize("file", [MAIN, "live/app/terragrunt.hcl"])
@pytest.mark.parametrize(
    ("script", "paths"),
    [
        ("cat ../../data/a/b.txt", ["../../data/a/b.txt"]),
        ("cat ../../data/a/b.txt ../../data/a/deep/*", ["../../data/a"]),
        ("cat ../../data/a/deep/*", ["../../data/a/deep/c*d.txt"]),
        ("../../bin/other.sh; cat ../../top.txt", ["../../bin/other.sh", "../../top.txt"]),
        ("cp ../../current/b.txt b; cat b", ["../../data/a/b.txt"]),
        ("git grep canary ../../top.txt", ["../../top.txt"]),
        ("cat ../../linked.txt", ["../../top.txt"]),
    ],
)
def test_the_comments_in_the_message_give_a_script_its_files(
    repository: Repository, file: str, script: str, paths: list[str]
) -> None:
    repository.write({file: FILES.get(file, "")})

    with pytest.raises(AgentRejected) as raised:
        repository.run(script)
    comments = re.findall("`(# reads .*?)`", raised.value.message)

    assert comments == [f"# reads {path}" for path in paths]
    repository.write({file: "\n".join([*comments, FILES.get(file, "")])})
    assert "canary" in repository.run(script)


def test_a_file_of_a_nested_stack_can_be_declared(repository: Repository) -> None:
    with pytest.raises(AgentRejected, match=r"`# reads \./dns/main\.tf`"):
        repository.run("cat dns/main.tf")

    repository.write({MAIN: f"# reads ./dns/main.tf\n{EXTERNAL}"})
    assert "backend" in repository.run("cat dns/main.tf")


def test_an_archive_of_a_module_still_lacks_its_nested_stacks(repository: Repository) -> None:
    repository.write({MAIN: EXTERNAL + 'data "archive_file" "a" { source_dir = path.module }'})

    assert repository.run("find . -type f") == "./main.tf\n"


def test_only_a_stack_that_may_run_a_tool_gets_stand_ins(repository: Repository) -> None:
    repository.write({MAIN: 'module "a" { source = "acme/a/aws" }'})
    downloaded = {
        ".terraform/modules/modules.json": '{"Modules": [{"Dir": ".terraform/modules/a"}]}',
        ".terraform/modules/a/main.tf": EXTERNAL,
    }

    assert repository.run("ls ../..") == "live\n"
    with pytest.raises(AgentRejected, match=r"opens top\.txt"):
        repository.run("cat ../../top.txt", downloaded)


def test_states_and_the_targets_of_links_outside_get_no_stand_ins(repository: Repository) -> None:
    repository.write({"live/app/terraform.tfstate": "{}", "states/app.tfstate": "{}"})
    (repository.root / "private").mkdir()
    (repository.root / "private/key").touch()
    (repository.tree / "outside").symlink_to("../private")

    assert repository.run("find -L ../.. -name '*.tfstate' -o -name key") == ""


def test_stand_ins_have_no_content_and_no_prepared_file_gets_one(repository: Repository) -> None:
    job = Repository(repository.root / "job")
    job.write({"data/decrypted.txt": "canary"})
    job_files = JobFiles(job.tree, {"data/decrypted.txt": []})
    overlay = job_files.make_overlay(repository.tree)
    stack = job_files.mark(read_stack(overlay, "live/app"), repository.tree)
    directory = repository.copy()

    async def add() -> None:
        with StandInWatcher(stack, directory) as stand_ins:
            async with stand_ins.add_around_init():
                pass

    asyncio.run(add())

    assert not (directory.tree / "data/decrypted.txt").exists()
    contents = [(directory.tree / path) for path in list_entries(directory.tree, "data")]
    assert {path.read_bytes().strip(b"\0") for path in contents if path.is_file()} == {b""}


@pytest.mark.parametrize(
    ("error", "path"),
    [
        ("cat: ../../data/a/b.txt: Permission denied", "../../data/a/b.txt"),
        ("PermissionError: [Errno 13] Permission denied: 'TREE/top.txt'", "../../top.txt"),
        ("cannot read current/b.txt.", "../../data/a/b.txt"),
        ("on main.tf line 3: ../../bin/run.py failed, see https://example.com/top.txt", None),
    ],
)
async def test_an_error_that_names_a_stand_in_gets_advice(
    repository: Repository, error: str, path: str | None
) -> None:
    directory = repository.copy()
    with StandInWatcher(read_stack(repository.tree, "live/app"), directory) as stand_ins:
        async with stand_ins.add_around_init():
            pass
        advice = stand_ins.explain(error.replace("TREE", str(directory.tree)))

    assert re.findall("`# reads (.*?)`", advice or "") == ([path] if path else [])


async def test_locking_changes_only_the_read_permission_of_stand_ins(
    repository: Repository,
) -> None:
    directory = repository.copy()
    with StandInWatcher(read_stack(repository.tree, "live/app"), directory) as stand_ins:
        async with stand_ins.add_around_init():
            pass
        (directory.tree / "data/empty.txt").unlink()
        (directory.tree / "top.txt").unlink()
        (directory.tree / "top.txt").symlink_to(repository.tree / "top.txt")
        await stand_ins.lock()

    assert (directory.tree / "bin/other.sh").stat().st_mode & 0o544 == 0o100
    assert (directory.tree / "bin/run.py").stat().st_mode & 0o400
    assert (repository.tree / "top.txt").stat().st_mode & 0o400


def test_lost_events_are_an_error(repository: Repository, monkeypatch: pytest.MonkeyPatch) -> None:
    def overflow(_: OpenedFiles) -> set[str]:
        raise Unavailable("too many files were opened")

    monkeypatch.setattr(OpenedFiles, "read_events", overflow)

    with pytest.raises(MachineFailure, match="too many files"):
        repository.run("true")


def test_a_system_without_inotify_gets_no_stand_ins_and_a_note(
    repository: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "_CAN_WATCH", False)

    assert repository.run("ls ../..") == "unwatched bin\nlive\n"


@pytest.mark.parametrize(
    "code",
    [
        'locals { a = run_cmd("./a.sh") }',
        'terraform {\n  after_hook "a" {}\n}',
        'resource "a" "b" {\n  provisioner "local-exec" {}\n}',
        'provider "kubernetes" {\n  exec {}\n}',
        'provider "helm" { kubernetes = { exec = {} } }',
        'resource "shell_script" "a" {}',
        'resource "toolbox_external" "a" {}',
        '{"data": {"external": {"a": {}}}}',
    ],
)
def test_code_that_may_run_a_tool(code: str) -> None:
    assert may_run_tools([code])
