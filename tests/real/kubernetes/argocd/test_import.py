"""Import a real Argo CD to an inventory, and plan what a commit affects."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import structlog

from foretell.cli.app import run
from foretell.inventory.load import load_inventory
from foretell.kubernetes.argocd.server.parents import PREVIEW_NAME
from tests.support.argocd.repository import (
    CONFIG_MAP,
    FILES,
    SLOW_TEMPLATE,
    Repository,
    app_of_apps,
    application,
    application_set,
    make_repository,
)
from tests.support.argocd.server import ArgoCd
from tests.support.waiting import TIMEOUT

REFRESH = {"argocd.argoproj.io/refresh": "hard"}
"""Makes Argo CD look up the branch again, whose commit it has cached."""
PlanRunner = Callable[..., list[dict[str, Any]]]


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Repository:
    repository = make_repository(tmp_path / "repository")
    monkeypatch.chdir(repository.directory)
    return repository


@pytest.fixture(autouse=True)
def account(argo_cd: ArgoCd, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Use the account with the documented permissions, and delete all Applications afterwards."""
    monkeypatch.setenv("ARGOCD_AUTH_TOKEN", argo_cd.tokens["foretell"])
    yield
    argo_cd.delete_applications()


def deploy_applications(argo_cd: ArgoCd, repository: Repository) -> None:
    """Deploy a plain directory, two sources, an ApplicationSet of two, and an app of apps."""
    kubernetes = argo_cd.kubernetes
    kubernetes.create(application("config", repository.source("plain")))
    kubernetes.create(application("shop", *repository.make_chart_sources()))
    kubernetes.create(application_set("fleet", repository.source("chart"), "eu", "us"))
    child = application("child", repository.source("kustom/eu"))
    kubernetes.create(app_of_apps(repository, "parent", child))
    for name in ("config", "shop", "fleet-eu", "fleet-us", "parent", "child"):
        argo_cd.wait_for_application(name)


@pytest.fixture
def run_plan(
    argo_cd: ArgoCd,
    repository: Repository,
    data_directory: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    tmp_path: Path,
) -> PlanRunner:
    """Run `foretell plan --argocd`, check that it leaves nothing behind, and return the targets."""
    structlog.reset_defaults()
    monkeypatch.setenv("FORETELL_DATA_DIR", data_directory)
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))

    def plan(*options: str, code: int = 0) -> list[dict[str, Any]]:
        flags = ["--argocd", argo_cd.address, "--repo", repository.address]
        capsys.readouterr()
        exit_code = run(["plan", *flags, "--output", "json", *options])
        output = capsys.readouterr()
        assert exit_code == code, output.err
        assert argo_cd.list_temporary_applications() == set()
        plans = json.loads(output.out)["plans"]
        return [target for plan in plans for target in plan["targets"]]

    return plan


def test_every_application_becomes_a_target_and_only_affected_ones_are_planned(
    argo_cd: ArgoCd, repository: Repository, run_plan: PlanRunner, tmp_path: Path
) -> None:
    deploy_applications(argo_cd, repository)
    file = tmp_path / "foretell.yaml"
    flags = ["--argocd", argo_cd.address, "--repo", repository.address, "-f", str(file)]
    assert run(["inventory", "import", "argo-cd", *flags]) == 0
    assert run(["inventory", "validate", str(file)]) == 0
    inventory = load_inventory([file]).inventory
    assert [deployment.name for deployment in inventory.deployments] == [
        "apps/parent",
        "chart",
        "kustom/eu",
        "plain",
    ]
    creators = {
        resource.name: resource.metadata.get("madeBy", "") for resource in inventory.resources
    }
    assert creators == {
        "child": "parent",
        "config": "",
        "fleet-eu": "fleet",
        "fleet-us": "fleet",
        "parent": "",
        "shop": "",
    }

    # An empty commit changes no target. With a missing base, everything is planned too.
    base = repository.commit()
    targets = run_plan("--sha", base, "--detailed-exitcode")
    assert {target["resourceName"] for target in targets} == set(creators)
    assert {target["hasChanges"] for target in targets} == {False}
    assert len(run_plan("--sha", base, "--base", "no-such-branch")) == 6

    repository.write("README.md", "read me\n")
    assert run_plan("--sha", repository.commit(), "--base", base) == []

    repository.write("envs/production.yaml", "replicas: 9\n")
    (target,) = run_plan("--sha", repository.commit(), "--base", base, "--target-branch", "main")
    assert target["resourceName"] == "shop"
    assert target["hasChanges"] is True
    assert "replicas: 9" in json.dumps(target)


def make_directory_set(repository: Repository, name: str, pattern: str) -> dict[str, Any]:
    """Return an ApplicationSet with the Application `NAME-DIRECTORY` per matching directory."""
    git = {"repoURL": repository.address, "revision": "main", "directories": [{"path": pattern}]}
    document = application_set(name, repository.source("{{.path.path}}"))
    document["spec"]["generators"] = [{"git": git}]
    document["spec"]["template"]["metadata"]["name"] = name + "-{{.path.basename}}"
    return document


def list_changes(targets: list[dict[str, Any]]) -> dict[str, set[str]]:
    """Return `ACTION NAMESPACE/NAME` for the ConfigMaps of each target."""
    return {
        target["resourceName"]: {
            "{action} {namespace}/{name}".format(**resource)
            for resource in target["diff"]["resources"]
            if resource["kind"] == "ConfigMap"
        }
        for target in targets
    }


def test_the_documented_permissions_show_changes_of_applicationsets(
    argo_cd: ArgoCd, repository: Repository, run_plan: PlanRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    sets = {
        name: make_directory_set(repository, name, f"{name}/*") for name in ("team", "old", "move")
    }
    sets["team"]["spec"]["template"]["spec"]["project"] = '{{ "default" }}'
    for name in sets:
        repository.write(f"{name}/a/config.yaml", CONFIG_MAP.format(name=name, color="blue"))
    top = app_of_apps(repository, "top", *sets.values())
    top["metadata"]["annotations"] = REFRESH
    argo_cd.kubernetes.create(top)
    for name in sets:
        argo_cd.wait_for_application(f"{name}-a")

    repository.switch("topic")
    repository.write("team/b/config.yaml", CONFIG_MAP.format(name="new", color="blue"))
    (repository.directory / "team/a/config.yaml").unlink()
    (repository.directory / "apps/top/old.yaml").unlink()
    sets["move"]["spec"]["template"]["spec"]["destination"]["namespace"] = "other"
    app_of_apps(repository, "top", sets["move"])
    assert list_changes(run_plan("--base", "main")) == {
        "top": set(),
        "team-a": {"delete default/team"},
        "team-b": {"add default/new"},
        "old-a": {"delete default/old"},
        "move-a": {"delete default/move", "add other/move"},
    }

    monkeypatch.setenv("ARGOCD_AUTH_TOKEN", argo_cd.tokens["reader"])
    targets = {item["resourceName"]: item for item in run_plan("--sha", "main", "--base", "main")}
    assert targets["team-a"]["hasChanges"] is None
    assert "applicationsets, get" in targets["team-a"]["message"]


def test_the_documented_permissions_cannot_create_an_applicationset(
    argo_cd: ArgoCd, repository: Repository
) -> None:
    document = application_set("intruder", repository.source("plain"), "eu")
    with argo_cd.api("foretell") as api:
        for name, error in (("intruder", "denied"), ("", "denied"), (PREVIEW_NAME, "is invalid")):
            document["metadata"] = {"name": name, "generateName": "intruder-"}
            assert error in api.post("/applicationsets", json=document).text
    assert argo_cd.kubernetes.list_names("ApplicationSet") == set()


def test_nested_renamed_and_broken_applications_are_planned(
    argo_cd: ArgoCd, repository: Repository, run_plan: PlanRunner
) -> None:
    broken, repaired = (
        application(name, repository.source("kustom/base", targetRevision="deleted"))
        for name in ("broken", "repaired")
    )
    plain = repository.source("plain")
    teams = app_of_apps(repository, "teams", application("web", plain), broken, repaired)
    top = app_of_apps(repository, "top", teams)
    top["metadata"]["annotations"] = REFRESH
    argo_cd.kubernetes.create(top)
    for name in ("web", "broken", "repaired"):
        argo_cd.wait_for_application(name)

    repository.switch("topic")
    repaired["spec"]["source"]["targetRevision"] = "main"
    inner = app_of_apps(repository, "inner", application("leaf", repository.source("kustom/eu")))
    children = application("storefront", plain), inner, repaired
    teams["spec"] = app_of_apps(repository, "teams-v2", *children)["spec"]
    app_of_apps(repository, "top", teams)
    assert list_changes(run_plan("--base", "main")) == {
        **{name: set() for name in ("top", "teams", "inner", "broken")},
        "web → storefront": set(),
        "leaf": {"add default/eu-kustom"},
        "repaired": {"add default/kustom"},
    }


def test_applications_are_planned_as_the_commit_creates_them(
    argo_cd: ArgoCd, repository: Repository, run_plan: PlanRunner
) -> None:
    """A child of the app of apps has another source, and an ApplicationSet finds a new path."""
    deploy_applications(argo_cd, repository)
    argo_cd.kubernetes.create(make_directory_set(repository, "overlay", "kustom/*"))
    argo_cd.wait_for_application("overlay-eu")

    repository.switch("topic")
    repository.write("kustom/us/kustomization.yaml", FILES["kustom/eu/kustomization.yaml"])
    app_of_apps(repository, "parent", application("child", repository.source("plain")))
    targets = run_plan("--sha", "topic", "--base", "main")
    assert {target["resourceName"]: target["change"] for target in targets} == {
        "parent": None,
        "child": None,
        "overlay-us": "new",
    }
    (child,) = (target for target in targets if target["resourceName"] == "child")
    changes = {(resource["name"], resource["action"]) for resource in child["diff"]["resources"]}
    assert changes == {("eu-kustom", "delete"), ("plain", "add"), ("child", "modify")}


def test_an_interrupted_plan_leaves_nothing_on_the_server(
    argo_cd: ArgoCd, repository: Repository, data_directory: str
) -> None:
    # With this variable, only a temporary Application can render another revision.
    helm = {"parameters": [{"name": "tag", "value": "$ARGOCD_APP_SOURCE_TARGET_REVISION"}]}
    argo_cd.kubernetes.create(application("copied", repository.source("chart", helm=helm)))
    argo_cd.wait_for_application("copied")
    repository.write("chart/templates/slow.yaml", SLOW_TEMPLATE)
    foretell = Path(sys.executable).with_name("foretell")
    command = [str(foretell), "plan", "--argocd", argo_cd.address]
    environ = {"FORETELL_DATA_DIR": data_directory, "FORETELL_CACHE_DIR": data_directory}
    process = subprocess.Popen(
        [*command, "--repo", repository.address, "--sha", repository.commit()],
        env={**os.environ, **environ},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    try:
        argo_cd.wait_until(argo_cd.list_temporary_applications)
        process.send_signal(signal.SIGINT)
        assert process.wait(TIMEOUT) != 0
    finally:
        process.kill()
        process.wait()
    assert argo_cd.list_temporary_applications() == set()
