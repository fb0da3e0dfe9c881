"""The stand-ins of `python -m tests.support.services` work with the installed command."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.support.git import commit_files
from tests.support.paths import ROOT
from tests.support.server.installation import Installation

TERRAFORM_CLOUD = """
jobAgents:
  - name: terraform-cloud
    type: terraform-cloud
    config:
      address: ADDRESS
      organization: acme
      token: {env: TFC_TOKEN}
      template: {workspace: web}
      repository: {url: .}
environments:
  - {name: production}
resources:
  - {identifier: eu-1}
deployments:
  - {name: Web, plan: {enabled: true}}
"""
ARGO_CD = """
jobAgents:
  - name: argo-cd
    type: argo-cd
    config:
      serverUrl: ADDRESS
      apiKey: {env: ARGOCD_AUTH_TOKEN}
      template:
        apiVersion: argoproj.io/v1alpha1
        kind: Application
        metadata: {name: web}
        spec:
          project: default
          destination: {server: https://kubernetes.default.svc, namespace: shop}
          source:
            repoURL: https://github.com/acme/shop.git
            path: charts/web
            targetRevision: "{{ version.tag }}"
          syncPolicy: {automated: {prune: true}}
environments:
  - {name: production}
resources:
  - {identifier: eu-1}
deployments:
  - {name: Web}
"""


@contextmanager
def run_service(name: str) -> Iterator[tuple[str, dict[str, str]]]:
    """Start a stand-in on a free port, and yield its address and the settings that it prints."""
    command = [sys.executable, "-m", "tests.support.services", name, "--port", "0"]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            output = "".join(iter(process.stdout.readline, "Ctrl-C ends it.\n"))
            address = re.findall(r"http://[\d.:]+", output)[0]
            yield address, dict(re.findall(r"export (\w+)=(.+)", output))
        finally:
            process.terminate()


@pytest.fixture
def repository(installation: Installation, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A git repository with a Terraform configuration, as the current directory."""
    monkeypatch.chdir(tmp_path)
    # The database runs as another account if root runs the tests.
    installation.data_directory.chmod(0o711)
    Path("main.tf").write_text('resource "terraform_data" "web" {}\n')
    commit_files(tmp_path)
    return tmp_path


def plan_target(installation: Installation, *options: str, **settings: str) -> dict[str, Any]:
    """Run `foretell plan` and return its only target."""
    result = installation.run("plan", *options, "--output", "json", **settings)
    assert result.returncode == 0, result.stderr
    (target,) = json.loads(result.stdout)["plans"][0]["targets"]
    return dict(target)


@pytest.mark.parametrize(
    ("name", "inventory", "changes"),
    [("terraform-cloud", TERRAFORM_CLOUD, 1), ("argo-cd", ARGO_CD, 1)],
)
def test_a_local_plan_shows_the_changes_of_the_stand_in(
    name: str, inventory: str, changes: int, installation: Installation, repository: Path
) -> None:
    with run_service(name) as (address, settings):
        (repository / "foretell.yaml").write_text(inventory.replace("ADDRESS", address))
        target = plan_target(installation, "--local", "--tag", "v2", **settings)
    assert [change["action"] for change in target["diff"]["resources"]] == ["modify"] * changes


def test_argo_cd_plans_a_commit_without_an_inventory(
    installation: Installation, repository: Path
) -> None:
    with run_service("argo-cd") as (address, settings):
        options = ["--argocd", address, "--repo", "acme/shop", "--sha", "1" * 40]
        assert plan_target(installation, *options, **settings)["hasChanges"]


def test_github_has_an_open_pull_request() -> None:
    with run_service("github") as (address, settings):
        assert settings["FORETELL_GITHUB_API_URL"] == address
        headers = {"Authorization": f"Bearer {settings['FORETELL_GITHUB_TOKEN']}"}
        pull_request = httpx.get(f"{address}/repos/acme/shop/pulls/1", headers=headers).json()
    assert (pull_request["state"], pull_request["head"]["sha"]) == ("open", "1" * 40)
