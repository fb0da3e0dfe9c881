"""The tools have the expected versions and features."""

import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import psycopg
import pytest
import yaml

from tests.support.tools.build import GO_MODULE, TOOLS, FromGo, read_version

RealTool = Callable[[str], Path]
PINNED = ["helm3", "helm4", "kubectl", "kustomize", "kube-apiserver", "argocd"]


@pytest.mark.parametrize("name", PINNED)
def test_pinned_tools_have_the_version_in_their_directories_name(
    real_tool: RealTool, name: str
) -> None:
    real_tool(name)
    assert f"v{TOOLS[name].version}" in read_version(name)


@pytest.mark.parametrize("name", [n for n, p in TOOLS.items() if isinstance(p.recipe, FromGo)])
def test_tool_versions_match_their_go_modules(name: str) -> None:
    recipe = TOOLS[name].recipe
    assert isinstance(recipe, FromGo)
    required = re.findall(
        r"^(?:\t|require )(\S+) v(\S+)",
        (GO_MODULE / "go.mod").read_text(),
        re.MULTILINE,
    )
    versions = [
        version for module, version in required if f"{recipe.package}/".startswith(f"{module}/")
    ]
    assert versions == [TOOLS[name].version]


@pytest.fixture
def chart(tmp_path: Path) -> Path:
    directory = tmp_path / "shop"
    (directory / "templates").mkdir(parents=True)
    (directory / "Chart.yaml").write_text("apiVersion: v2\nname: shop\nversion: 0.1.0\n")
    (directory / "values.yaml").write_text("replicas: 1\n")
    (directory / "templates" / "web.yaml").write_text(
        "apiVersion: apps/v1\n"
        "kind: Deployment\n"
        "metadata:\n"
        "  name: {{ .Release.Name }}-web\n"
        "  namespace: {{ .Release.Namespace }}\n"
        "  annotations:\n"
        "    kube: {{ .Capabilities.KubeVersion.Version | quote }}\n"
        '    monitored: {{ .Capabilities.APIVersions.Has "acme.test/v1/Watch" | quote }}\n'
        "spec:\n"
        "  replicas: {{ .Values.replicas }}\n"
    )
    return directory


@pytest.mark.parametrize("name", ["helm3", "helm4"])
def test_helm_renders_with_a_release_name_apis_and_values(
    real_tool: RealTool, chart: Path, name: str
) -> None:
    options = [
        "--namespace",
        "prod",
        "--kube-version",
        "1.33.0",
        "--api-versions",
        "acme.test/v1/Watch",
    ]
    rendered = subprocess.run(
        [real_tool(name), "template", "blue", chart, *options, "--values", "-"],
        input="replicas: 3\n",
        capture_output=True,
        text=True,
        check=True,
        env={"HOME": str(chart)},
    )
    assert list(yaml.safe_load_all(rendered.stdout)) == [
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {
                "name": "blue-web",
                "namespace": "prod",
                "annotations": {"kube": "v1.33.0", "monitored": "true"},
            },
            "spec": {"replicas": 3},
        }
    ]


@pytest.mark.parametrize("name", ["helm3", "helm4"])
def test_helm_reports_errors_on_stderr_and_with_its_exit_code(
    real_tool: RealTool, chart: Path, name: str
) -> None:
    (chart / "templates" / "web.yaml").write_text("{{ .Values.absent.key }}\n")
    rendered = subprocess.run(
        [real_tool(name), "template", "blue", chart],
        capture_output=True,
        text=True,
        env={"HOME": str(chart)},
    )
    assert rendered.returncode == 1
    assert rendered.stdout == ""
    assert "templates/web.yaml:1" in rendered.stderr


def test_kubectl_prints_its_version_as_json(real_tool: RealTool) -> None:
    process = subprocess.run(
        [real_tool("kubectl"), "version", "--client", "--output", "json"],
        capture_output=True,
        check=True,
    )
    assert json.loads(process.stdout)["clientVersion"]["gitVersion"].startswith("v1.34.")


def test_git_prints_a_file_at_a_revision(real_tool: RealTool, tmp_path: Path) -> None:
    git = real_tool("git")

    def run(*arguments: str) -> str:
        author = ["-c", "user.name=Test", "-c", "user.email=test@example.invalid"]
        return subprocess.run(
            [git, *author, *arguments], cwd=tmp_path, capture_output=True, text=True, check=True
        ).stdout

    run("init", "--quiet")
    (tmp_path / "tag").write_text("1\n")
    run("add", "tag")
    run("commit", "--quiet", "--message", "first")
    (tmp_path / "tag").write_text("2\n")
    assert run("show", "HEAD:tag") == "1\n"


def test_postgres_is_recent_enough_and_requires_a_password(
    real_tool: RealTool, server_postgres: str
) -> None:
    real_tool("postgres")
    with psycopg.connect(server_postgres) as connection:
        assert connection.info.server_version >= 15_00_00
        assert connection.execute("SELECT current_user").fetchone() == ("foretell",)
        assert connection.execute("SHOW server_encoding").fetchone() == ("UTF8",)
    passwordless_dsn = re.sub(r":[^:@/]+@", "@", server_postgres)
    with pytest.raises(psycopg.OperationalError, match="password"):
        psycopg.connect(passwordless_dsn)
