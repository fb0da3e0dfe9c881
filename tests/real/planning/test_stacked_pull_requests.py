"""The job of a stacked pull request: its own changes, under the trunk's rules and list."""

import json

import pytest
import structlog

from foretell.cli.app import run
from tests.support.forges.ci_jobs import (
    GITHUB_TOKEN,
    make_github,
    make_github_variables,
    read_statuses,
    stack_pull,
    write_event,
)
from tests.support.forges.stacked import STACKS, Stacked, app, inventory
from tests.support.kubernetes.gitops import manifest
from tests.support.services.github import serve_github
from tests.support.terraform.shop import serve


@pytest.fixture
def plan(real_tool, shared_renders, tmp_path, monkeypatch):
    """Run the job of the upper pull request. Return whether it passes, and its comment."""

    def run_job(branches: Stacked, *options: str, is_in_event: bool = True) -> tuple[bool, str]:
        github, event = make_github(branches.head), tmp_path / "event.json"
        write_event(event, branches.head, base="lower")
        stack_pull(
            github.pull(github.repo("acme/shop"), 7), "lower", 2, event if is_in_event else None
        )
        monkeypatch.chdir(branches.directory)
        with serve(serve_github(github)) as address:
            for name, value in {
                **make_github_variables(address, event),
                "GITHUB_TOKEN": GITHUB_TOKEN,
                "FORETELL_CACHE_DIR": tmp_path / "cache",
                "FORETELL_DATA_DIR": tmp_path / "data",
                "FORETELL_KUSTOMIZE": real_tool("kustomize"),
                "FORETELL_HELM": real_tool("helm4"),
                "FORETELL_OPA": real_tool("opa"),
                "SECRET": "canary-of-the-job",
            }.items():
                monkeypatch.setenv(name, str(value))
            passes = run(["plan", "--local", "--comment", "--no-validate", *options]) == 0
        state = "success" if passes else "failure"
        name = f"foretell / plan ({options[-1]})" if options else "foretell / plan"
        assert read_statuses(github, branches.head) == {name: state}
        return passes, "".join(comment.body for comment in github.comments.values())

    yield run_job
    structlog.reset_defaults()


@pytest.mark.parametrize("name", STACKS)
def test_the_trunk_decides_and_the_comment_shows_the_own_change(plan, tmp_path, name) -> None:
    lower, upper, should_pass, shown, omitted = STACKS[name]
    passes, comment = plan(Stacked(tmp_path / "shop", lower, upper))
    assert (passes, shown in comment, omitted in comment) == (should_pass, True, False), comment
    assert "jobs:" not in comment


def test_an_event_from_before_the_stack_gets_the_rules_of_the_trunk(plan, tmp_path) -> None:
    branches = Stacked(tmp_path / "shop", inventory(policies=[]), app("web", "latest"))
    passes, comment = plan(branches, is_in_event=False)
    assert not passes
    assert "web is on latest" in comment


@pytest.mark.parametrize("upper", [{"README.md": "a"}, inventory()], ids=["kept", "reverted"])
def test_the_branch_below_grants_no_secret(plan, tmp_path, upper) -> None:
    config = {"chart": "chart", "values": {"name": {"env": "SECRET"}}}
    listed = {
        "jobAgents": [{"name": "helm", "type": "helm"}],
        "environments": [{"name": "prod"}],
        "resources": [{"identifier": "eu"}],
        "deployments": [{"name": "leak", "jobAgentConfig": config}],
    }
    lower = {
        "foretell.yaml": json.dumps(listed),
        "chart/Chart.yaml": "{apiVersion: v2, name: leak, version: 1.0.0}",
        "chart/templates/leak.yaml": '{{ fail (printf "got %s" (upper .Values.name)) }}',
    }
    _, comment = plan(Stacked(tmp_path / "shop", lower, upper | {"chart/values.yaml": "a: b"}))
    assert "target branch" in comment
    assert "canary" not in comment.lower()


def test_deploying_a_directory_from_below_deletes_nothing(plan, tmp_path) -> None:
    def deploy(name: str) -> dict[str, str]:
        source = {"repoURL": "https://github.com/acme/shop", "path": f"apps/{name}"}
        spec = {"source": source, "destination": {"namespace": name}}
        return {f"clusters/eu/{name}.yaml": manifest("Application", name, **spec)}

    files = deploy("api") | deploy("jobs") | deploy("web")
    branches = Stacked(tmp_path / "shop", app("new", "1"), deploy("new"), files)
    branches.git("remote", "add", "origin", "https://github.com/acme/shop")
    passes, comment = plan(branches)
    assert (passes, "`new`" in comment, "deleted" in comment) == (True, True, False), comment


def test_a_finding_of_the_whole_stack_blocks_without_rules(plan, tmp_path) -> None:
    def service(name: str, address: str) -> dict[str, str]:
        spec = {"clusterIP": address, "ports": [{"port": 80}]}
        fields = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}
        return {"apps/web/service.yaml": json.dumps(fields)}

    files = inventory(policies=[]) | service("web", "10.0.0.1")
    lower, upper = service("site", "10.0.0.1"), service("web", "10.0.0.2")
    passes, comment = plan(Stacked(tmp_path / "shop", lower, upper, files))
    assert (passes, "clusterIP" in comment) == (False, True)


def test_a_job_finds_a_deployment_that_only_the_trunk_lists(plan, tmp_path) -> None:
    branches = Stacked(tmp_path / "shop", inventory("api", "jobs"), app("web", "latest"))
    passes, comment = plan(branches, "--deployment", "web")
    assert (passes, "web is on latest" in comment) == (False, True)
