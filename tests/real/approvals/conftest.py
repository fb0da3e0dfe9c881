"""Run Foretell in this process, as a step of a job on Gitea or on a fake GitHub."""

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import structlog

from foretell.cli.app import run
from tests.support.forges.ci_jobs import GITHUB_TOKEN, make_github, make_github_variables
from tests.support.forges.gitea_server import GiteaJob
from tests.support.services.github import serve_github
from tests.support.terraform.shop import KEY, GithubShop, Shop, serve
from tests.support.terraform.stack_repository import StackRepository
from tests.support.terraform.team import Team


@pytest.fixture
def run_step(capfd: pytest.CaptureFixture[str]) -> Callable[..., str]:
    """Return a function that runs a command, checks its exit code, and returns its output."""

    def run_command(job: GiteaJob, command: str, code: int, **variables: str) -> str:
        environment = job.variables | variables | {"GITHUB_TOKEN": job.context["token"]}
        with pytest.MonkeyPatch.context() as step:
            step.chdir(job.checkout)
            for name in list(os.environ):
                step.delenv(name)
            for name, value in environment.items():
                step.setenv(name, value)
            actual_code = run(command.split())
        output = "".join(capfd.readouterr())
        assert actual_code == code, output
        return output

    return run_command


@pytest.fixture
def shop(real_tool, cache_with_opa: Path, tmp_path: Path, monkeypatch, capfd) -> Iterator[Shop]:
    stacks, tool = StackRepository(tmp_path / "shop", tmp_path / "states"), real_tool("tofu")
    stacks.create(["dev"])
    monkeypatch.chdir(stacks.directory)
    for name in ("GITHUB_ACTIONS", "GITHUB_SHA", "GITEA_ACTIONS", "GITLAB_CI"):
        monkeypatch.delenv(name, raising=False)
    for name, value in {
        "FORETELL_TERRAFORM": tool,
        "FORETELL_CACHE_DIR": cache_with_opa,
        "FORETELL_DATA_DIR": tmp_path / "data",
        "FORETELL_PLAN_KEY": KEY,
    }.items():
        monkeypatch.setenv(name, str(value))
    yield Shop(stacks, tool, capfd, monkeypatch.setenv)
    structlog.reset_defaults()


@pytest.fixture
def github(shop: Shop, tmp_path: Path) -> Iterator[GithubShop]:
    fake, event = make_github("0" * 40), tmp_path / "event.json"
    fake.repo("acme/shop").permissions["kim"] = "write"
    with serve(serve_github(fake)) as address:
        shop.setenv("GITHUB_TOKEN", GITHUB_TOKEN)
        for name, value in make_github_variables(address, event).items():
            shop.setenv(name, value)
        github = GithubShop(shop, fake, event)
        github.push()
        yield github


@pytest.fixture
def team(shop: Shop, github: GithubShop, real_tool, monkeypatch) -> Team:
    monkeypatch.setenv("PATH", str(real_tool("terragrunt").parent), prepend=":")
    return Team(shop, github)
