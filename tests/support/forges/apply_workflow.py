"""Set up a Gitea repository with the documented workflow that applies Terraform plans."""

import subprocess
from pathlib import Path

from tests.support.forges.gitea_server import GiteaJob
from tests.support.server.installation import FORETELL

KEY = "canary-plan-key-" + "k" * 16
WORKFLOW = """\
on: {pull_request: {}, push: {branches: [main]}}
jobs: {foretell: {runs-on: ubuntu-latest, steps: [{run: foretell}]}}
"""


def start(job: GiteaJob, cache: Path, *arguments: str) -> subprocess.Popen[str]:
    variables = {"GITHUB_TOKEN": job.context["token"], "FORETELL_CACHE_DIR": str(cache)}
    return subprocess.Popen(
        [FORETELL, *arguments],
        cwd=job.checkout,
        env=job.variables | variables | {"FORETELL_PLAN_KEY": KEY},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
