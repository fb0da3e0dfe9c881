"""The real Argo CD renders several sources and checks permissions."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.argocd.repository import Repository, application, make_repository
from tests.support.argocd.server import ArgoCd
from tests.support.processes import Processes
from tests.support.tools.build import TOOLS

RealTool = Callable[[str], Path]


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    return make_repository(tmp_path / "repository")


@pytest.fixture(autouse=True)
def cleanup(argo_cd: ArgoCd) -> Iterator[None]:
    yield
    argo_cd.delete_applications()


def list_rendered(argo_cd: ArgoCd, name: str) -> list[tuple[str, str]]:
    argo_cd.wait_for_application(name)
    objects = argo_cd.get_manifests("foretell", name)
    return [(item["kind"], item["metadata"]["name"]) for item in objects]


def test_the_server_reports_the_version_that_was_built(
    argo_cd: ArgoCd, real_tool: RealTool
) -> None:
    for name in ("argocd", "etcd", "kube-apiserver", "kustomize", "redis-server", "helm3"):
        real_tool(name)
    with argo_cd.api("foretell") as api:
        version = api.get(f"{argo_cd.address}/api/version").json()["Version"]
    assert version.startswith(f"v{TOOLS['argocd'].version}")


def test_calls_without_a_token_are_refused(argo_cd: ArgoCd) -> None:
    with argo_cd.api("foretell") as api:
        del api.headers["Authorization"]
        assert api.get("/applications").status_code == 401


def test_an_account_without_a_policy_sees_no_application(
    argo_cd: ArgoCd, repository: Repository
) -> None:
    argo_cd.kubernetes.create(application("seen", repository.source("plain")))
    argo_cd.wait_for_application("seen")
    visible: dict[str, Any] = {}
    for account in ("foretell", "stranger"):
        with argo_cd.api(account) as api:
            applications = api.get("/applications").json()["items"] or []
        visible[account] = [application["metadata"]["name"] for application in applications]
    assert visible == {"foretell": ["seen"], "stranger": []}


def test_several_sources_are_rendered_as_one(argo_cd: ArgoCd, repository: Repository) -> None:
    sources = [*repository.make_chart_sources(), repository.source("plain")]
    argo_cd.kubernetes.create(application("several", *sources))
    assert sorted(list_rendered(argo_cd, "several")) == [
        ("ConfigMap", "plain"),
        ("Deployment", "several"),
    ]
    (deployment,) = [
        manifest
        for manifest in argo_cd.get_manifests("foretell", "several")
        if manifest["kind"] == "Deployment"
    ]
    assert deployment["spec"]["replicas"] == 3


def test_stop_ends_the_background_processes(tmp_path: Path) -> None:
    processes = Processes(tmp_path)
    processes.start("sleeper", ["sleep", "1000"], {"PATH": "/usr/bin:/bin"})
    (pid,) = processes.list_pids()
    assert Path(f"/proc/{pid}").exists()
    processes.stop()
    assert not Path(f"/proc/{pid}").exists()
    assert processes.list_pids() == []
