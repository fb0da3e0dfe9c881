"""Other users of the machine can't read what Foretell writes."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.git import commit_files
from tests.support.server.installation import Installation

INVENTORY = """
jobAgents:
  - {name: runner, type: test-runner, config: {}}
environments:
  - {name: production}
resources:
  - {identifier: eu-1}
deployments:
  - {name: Web}
"""


@pytest.fixture(autouse=True)
def usual_umask() -> Iterator[None]:
    """Let child processes start with the umask of most systems."""
    previous = os.umask(0o022)
    yield
    os.umask(previous)


def list_exposed_paths(directory: Path) -> list[Path]:
    """Return the paths that other users can read, write or enter."""
    paths = [directory, *directory.rglob("*")]
    return [path for path in paths if not path.is_symlink() and path.stat().st_mode & 0o077]


def test_the_cache_of_a_local_plan_is_private(installation: Installation, tmp_path: Path) -> None:
    repository, cache = tmp_path / "shop", tmp_path / "cache"
    cache.mkdir()
    commit_files(repository, {"foretell.yaml": INVENTORY})
    inventory = str(repository / "foretell.yaml")
    process = installation.run(
        *("plan", "--local", "-f", inventory, "--base", "HEAD"), FORETELL_CACHE_DIR=str(cache)
    )
    assert process.returncode in (0, 2), process.stderr
    assert list(cache.glob("checkouts/trees/*/*")), "the plan used the cache"
    assert list_exposed_paths(cache) == []


def test_a_server_makes_an_existing_cache_directory_private(
    installation: Installation, tmp_path: Path
) -> None:
    cache = tmp_path / "cache"
    cache.mkdir()
    installation.serve(FORETELL_CACHE_DIR=str(cache))
    assert list_exposed_paths(cache) == []
