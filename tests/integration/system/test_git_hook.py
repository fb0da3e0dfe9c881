"""Running the test suite from a git hook or from `git rebase --exec`."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

TESTS = Path(__file__).parents[2]
TEST_THAT_COMMITS = (
    "unit/terraform/test_repositories.py::test_the_head_counts_only_for_its_own_repository"
)


def test_tests_never_write_to_the_repository_in_git_dir(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "-q", str(tmp_path)], check=True)
    directory = tmp_path / ".git"
    before = sorted(directory.rglob("*")), (directory / "config").read_text()
    subprocess.run(
        [
            sys.executable,
            "-m",
            "pytest",
            "-q",
            "-p",
            "no:cacheprovider",
            f"--basetemp={tmp_path / 'inner'}",  # or it would delete earlier runs' files
            str(TESTS / TEST_THAT_COMMITS),
        ],
        cwd=TESTS.parent,
        env={**os.environ, "GIT_DIR": str(directory)},
        check=True,
        capture_output=True,
    )
    assert (sorted(directory.rglob("*")), (directory / "config").read_text()) == before
