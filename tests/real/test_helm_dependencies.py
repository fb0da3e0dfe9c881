"""Dependencies from another folder (`file://`), compared with `helm dependency build`."""

import subprocess
from pathlib import Path

import pytest

from foretell.agents.charts.chart import open_chart
from foretell.domain.errors import AgentRejected
from foretell.kit.sources import SourceTree
from tests.real.api_server import FindProgram
from tests.real.gitops import write_files

WEB = (
    "apiVersion: v2\nname: web\nversion: 1.0.0\n"
    "dependencies: [{name: queue, version: '%s', repository: 'file://../queue'}]\n"
)
QUEUE = "apiVersion: v2\nname: queue\nversion: %s\nappVersion: 1.0\n"
LIST_FILES = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ .Chart.Name }}}
data: {files: '{{ range $name, $_ := .Files.Glob "**.txt" }}{{ $name }} {{ end }}'}
"""
CHARTS = {
    "web/Chart.yaml": WEB % "^1",
    "queue/Chart.yaml": QUEUE % "1.0.0",
    "queue/values.yaml": "# The queue's defaults.\nsize: 1\n",
    "queue/templates/.swap.yaml": "{{ fail `helm skips hidden templates` }}",
    **{f"{chart}/templates/files.yaml": LIST_FILES for chart in ("web", "queue")},
    **{
        f"{chart}/{file}.txt": "text"
        for chart in ("web", "queue")
        for file in ("a", "b", "[a]", "local", "docs/a", "docs/more/b")
    },
}


@pytest.fixture(params=["helm4", "helm3"])
def helm(request: pytest.FixtureRequest, real_program: FindProgram) -> Path:
    return real_program(request.param)


def run_helm(helm: Path, *arguments: str | Path) -> str:
    return subprocess.run([helm, *arguments], check=True, capture_output=True, text=True).stdout


def build_dependencies(helm: Path, root: Path) -> None:
    run_helm(helm, "dependency", "build", "--skip-refresh", root / "web")


@pytest.mark.parametrize("chart", ["web", "queue"])
@pytest.mark.parametrize(
    "patterns",
    [
        "local*",
        "\ufeff*.txt\r\n",
        "# b.txt\n\n /a.txt \nmore/\nb.txt/",
        "docs/*.txt",
        "[^a].tx?\n\\[a\\].txt",
        "[!a].txt",
        "![^d]*",
    ],
)
def test_a_helmignore_applies_to_the_files_of_its_own_chart(
    helm: Path, tmp_path: Path, chart: str, patterns: str
) -> None:
    write_files(tmp_path, {**CHARTS, f"{chart}/.helmignore": patterns})
    copy = open_chart(SourceTree(tmp_path, "web"), tmp_path / "cache", {}).path
    build_dependencies(helm, tmp_path)
    assert run_helm(helm, "template", copy) == run_helm(helm, "template", tmp_path / "web")


@pytest.mark.parametrize("pattern", ["docs/**", "[a", "[]", "a\\"])
def test_an_invalid_helmignore_is_named(tmp_path: Path, pattern: str) -> None:
    write_files(tmp_path, {**CHARTS, "queue/.helmignore": f"a.txt\n{pattern}"})
    with pytest.raises(AgentRejected, match=r"line 2 of \.helmignore in chart queue is invalid"):
        open_chart(SourceTree(tmp_path, "web"), tmp_path / "cache", {})


@pytest.mark.parametrize("chart", ["web", "queue"])
def test_a_broken_link_is_named(tmp_path: Path, chart: str) -> None:
    write_files(tmp_path, {**CHARTS, f"{chart}/docs/link": Path("missing")})
    with pytest.raises(AgentRejected, match=f"docs/link in chart {chart} is a broken symbolic"):
        open_chart(SourceTree(tmp_path, "web"), tmp_path / "cache", {})


def test_a_broken_link_in_an_ignored_folder_is_skipped(helm: Path, tmp_path: Path) -> None:
    write_files(tmp_path, {**CHARTS, "web/.helmignore": "docs", "web/docs/link": Path("missing")})
    copy = open_chart(SourceTree(tmp_path, "web"), tmp_path / "cache", {}).path
    build_dependencies(helm, tmp_path)
    assert run_helm(helm, "template", copy) == run_helm(helm, "template", tmp_path / "web")
