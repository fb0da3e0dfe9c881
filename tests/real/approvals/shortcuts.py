"""Reach a test's starting point without a plan job or an apply job."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from copy import deepcopy
from pathlib import Path
from tempfile import mkdtemp

from tests.support.terraform.shop import GithubShop
from tests.support.terraform.team import Team


def deploy_by_hand(team: Team, *names: str, tool: Path | None = None) -> None:
    """Push the work tree, and apply these stacks in order. Foretell has no record of that."""
    team.github.push()
    for name in names:
        team.stacks.apply(tool or team.shop.tool, "dev", [name])
        shutil.rmtree(team.stacks.directory / "live/dev" / name / ".terraform")


@contextmanager
def rewind_afterwards(github: GithubShop) -> Iterator[None]:
    """Restore `main`, the states and GitHub after the block, so that a history can end twice.

    The work tree must be committed.
    """
    stacks, fake = github.shop.stacks, github.fake
    tip = stacks.git("rev-parse", "origin/main")
    states = shutil.copytree(stacks.states, Path(mkdtemp(dir=stacks.states.parent), "states"))
    saved = deepcopy((fake.repos, fake.pulls, fake.comments, fake.checks, fake.statuses))
    yield
    fake.repos, fake.pulls, fake.comments, fake.checks, fake.statuses = saved
    shutil.rmtree(stacks.states)
    states.rename(stacks.states)
    stacks.git("switch", "-qC", "main", tip)
    stacks.git("update-ref", "refs/remotes/origin/main", tip)
