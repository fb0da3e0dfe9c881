"""Write files and commit them to git repositories."""

import os
import shutil
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

SUBMODULE = "<submodule>"

Files = Mapping[str, str | bytes | Path | None]
"""The content of each path: its text, SUBMODULE, a symbolic link's target, or None if deleted."""

_CONFIG = (
    *("-c", "user.name=Tester"),
    *("-c", "user.email=tester@example.com"),
    *("-c", "maintenance.auto=false"),  # otherwise each commit starts two more processes
)


def copy_environment() -> dict[str, str]:
    """Copy the environment safely from any thread.

    pytest deletes a variable after each test, so `dict(os.environ)` can raise KeyError.
    """
    return {name: value for name in os.environ if (value := os.environ.get(name)) is not None}


def run_git(directory: Path, *arguments: str) -> str:
    """Run git without the developer's own configuration, and return its stripped output."""
    process = subprocess.run(
        ["git", *_CONFIG, *arguments],
        cwd=directory,
        env=copy_environment() | {"GIT_CONFIG_GLOBAL": os.devnull},
        capture_output=True,
        text=True,
        check=False,
    )
    assert process.returncode == 0, process.stderr
    return process.stdout.strip()


def write_files(directory: Path, files: Files) -> None:
    """Create, replace or delete files. SUBMODULE requires `directory` to be a repository."""
    for name, content in files.items():
        path = directory / name
        if not isinstance(content, str):
            _remove(path)
        if content is None:
            continue

        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, Path):
            path.symlink_to(content)
        elif content == SUBMODULE:
            path.mkdir()
            run_git(directory, "update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},{name}")
        else:
            path.write_bytes(content if isinstance(content, bytes) else content.encode())


def _remove(path: Path) -> None:
    if path.is_symlink() or path.is_file():
        path.unlink()
    elif path.is_dir():
        shutil.rmtree(path)


def commit_files(directory: Path, files: Files | None = None, *, tag: str | None = None) -> str:
    """Write `files`, commit the whole work tree, and return the commit's SHA.

    If `directory` isn't a repository yet, it becomes one, with the branch `main`.
    """
    if not (directory / ".git").exists():
        directory.mkdir(parents=True, exist_ok=True)
        run_git(directory, "init", "--initial-branch=main")

    write_files(directory, files or {})
    run_git(directory, "add", "--all")
    summary = run_git(
        directory, "-c", "core.abbrev=no", "commit", "--allow-empty", "--message=Change files"
    )
    if tag is not None:
        run_git(directory, "tag", tag)
    return summary.partition("] ")[0].rpartition(" ")[2]  # "[main SHA] Change files"


@dataclass
class GitRepository:
    """A work tree. The first commit initializes it."""

    directory: Path

    def git(self, *arguments: str) -> str:
        return run_git(self.directory, *arguments)

    def write(self, name: str, text: str) -> None:
        write_files(self.directory, {name: text})

    def replace(self, name: str, old: str, new: str) -> None:
        """Replace text in a file, and fail if the file doesn't contain it."""
        text = (self.directory / name).read_text()
        assert old in text
        self.write(name, text.replace(old, new))

    def commit(self, files: Files | None = None) -> str:
        return commit_files(self.directory, files)
