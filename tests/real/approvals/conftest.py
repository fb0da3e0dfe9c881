"""Run Foretell in this process, as a step of a job on Gitea."""

import os
from collections.abc import Callable

import pytest

from foretell.cli.app import run
from tests.support.forges.gitea_server import GiteaJob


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
