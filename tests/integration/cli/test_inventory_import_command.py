"""`foretell inventory import argo-cd` and its errors."""

import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from foretell.cli.app import run
from foretell.inventory.load import load_inventory
from tests.support.git import commit_files, run_git, write_files

TOKEN = "canary-4e1b-token"
REPOSITORY = "https://git.example.com/shop/platform"


def make_application(name: str, path: str, repository: str = REPOSITORY) -> dict[str, Any]:
    source = {"repoURL": repository, "path": path, "targetRevision": "main"}
    return {
        "metadata": {"name": name, "namespace": "argocd", "uid": "u-1"},
        "spec": {"project": "shop", "source": source, "destination": {"name": "eu"}},
        "status": {"sourceType": "Helm"},
    }


APPLICATIONS = [
    make_application("web-us", "charts/web"),
    make_application("web-eu", "charts/web"),
    make_application("config", "plain"),
    make_application("other", "plain", "https://git.example.com/shop/other"),
]


class _ArgoCdHandler(BaseHTTPRequestHandler):
    """Returns the list of Applications to callers with the token."""

    def do_GET(self) -> None:
        is_authorized = self.headers.get("Authorization") == f"Bearer {TOKEN}"
        body = json.dumps(
            {"items": APPLICATIONS} if is_authorized else {"code": 16, "message": "no"}
        )
        self.send_response(200 if is_authorized else 401)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, format: str, *args: object) -> None:
        """Don't log requests to standard error."""


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    monkeypatch.setenv("ARGOCD_AUTH_TOKEN", TOKEN)
    with ThreadingHTTPServer(("127.0.0.1", 0), _ArgoCdHandler) as http_server:
        thread = Thread(target=http_server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{http_server.server_port}"
        finally:
            http_server.shutdown()
            thread.join()


def run_import(server: str, *options: str, repo: str = "shop/platform") -> int:
    return run(["inventory", "import", "argo-cd", "--argocd", server, "--repo", repo, *options])


def test_the_result_is_a_valid_inventory_without_the_token(server: str, tmp_path: Path) -> None:
    file = tmp_path / "foretell.yaml"
    assert run_import(server, "--workspace", "shop", "-f", str(file)) == 0
    loaded = load_inventory([file])
    assert loaded.workspace == "shop"
    assert [deployment.slug for deployment in loaded.inventory.deployments] == [
        "charts-web",
        "plain",
    ]
    assert sorted(resource.identifier for resource in loaded.inventory.resources) == [
        "argocd/config",
        "argocd/web-eu",
        "argocd/web-us",
    ]
    assert TOKEN not in file.read_text()


@pytest.mark.parametrize(
    ("origin", "expected"),
    [(REPOSITORY, ["base", "plain"]), ("https://git.example.com/shop/other", ["plain"])],
)
def test_a_clone_of_the_repository_adds_bases_to_the_files_that_a_deployment_reads(
    server: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, origin: str, expected: list[str]
) -> None:
    write_files(tmp_path, {"plain/kustomization.yaml": "resources: [../base]\n"})
    write_files(tmp_path, {"base/kustomization.yaml": "resources: []\n"})
    run_git(tmp_path, "init", "--quiet")
    run_git(tmp_path, "remote", "add", "origin", origin)
    commit_files(tmp_path)
    monkeypatch.chdir(tmp_path)
    assert run_import(server, "-f", "foretell.yaml") == 0
    _, plain = load_inventory([tmp_path / "foretell.yaml"]).inventory.deployments
    assert list(plain.metadata["github/reads"]) == expected


def test_an_application_of_an_applicationset_names_it(
    server: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    generated = make_application("web-eu", "charts/web")
    generated["metadata"]["ownerReferences"] = [
        {"kind": "ApplicationSet", "name": "web", "uid": "u-2"}
    ]
    monkeypatch.setattr(f"{__name__}.APPLICATIONS", [generated])
    file = tmp_path / "foretell.yaml"
    assert run_import(server, "-f", str(file)) == 0
    assert [
        resource.metadata["madeBy"] for resource in load_inventory([file]).inventory.resources
    ] == ["web"]


def test_passwords_in_applications_are_a_warning_and_not_shown(
    server: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with_password = make_application("open", "charts/web")
    with_password["spec"]["source"]["helm"] = {"values": "db:\n  password: canary-77ab\n"}
    monkeypatch.setattr(f"{__name__}.APPLICATIONS", [*APPLICATIONS, with_password])
    assert run_import(server, "-f", str(tmp_path / "foretell.yaml")) == 0
    stderr = capsys.readouterr().err
    assert "plain-text passwords from open." in stderr
    assert "canary" not in stderr


def test_without_a_file_the_inventory_is_printed(
    server: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_import(server) == 0
    assert "serverUrl" in capsys.readouterr().out


def test_the_same_applications_give_the_same_text(
    server: str, capsys: pytest.CaptureFixture[str]
) -> None:
    run_import(server)
    first = capsys.readouterr().out
    APPLICATIONS.reverse()
    run_import(server)
    assert capsys.readouterr().out == first


def test_a_repository_without_applications_is_an_error(
    server: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_import(server, repo="shop/nothing") == 1
    stderr = capsys.readouterr().err
    assert "no Application with a source in shop/nothing, among 4" in stderr


def test_a_missing_token_is_named(
    server: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv("ARGOCD_AUTH_TOKEN")
    assert run_import(server) == 1
    stderr = capsys.readouterr().err
    assert "ARGOCD_AUTH_TOKEN is not set" in stderr
    assert "ApplicationSets" in stderr


def test_a_wrong_token_is_an_error_that_does_not_show_it(
    server: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("ARGOCD_AUTH_TOKEN", "wrong-9d2c-token")
    assert run_import(server) == 1
    stderr = capsys.readouterr().err
    assert "401" in stderr or "token" in stderr
    assert "wrong-9d2c-token" not in stderr


def test_a_file_that_cannot_be_written_is_named(
    server: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_import(server, "-f", str(tmp_path / "no" / "file")) == 1
    assert "cannot write" in capsys.readouterr().err
