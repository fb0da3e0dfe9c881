"""Dependencies from another directory (`file://`), compared with `helm dependency build`."""

import json
import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest

from foretell.errors import AgentRejected
from foretell.kubernetes.helm.chart import open_chart
from foretell.kubernetes.helm.chart_info import read_chart, read_missing_dependencies
from foretell.kubernetes.helm.files.helmignore import list_chart_files
from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.model.finding import Check
from foretell.reasons import Reason
from foretell.system.checkout_provider import CheckoutTree
from foretell.testing.agents import plan_until_done
from tests.support.canary import assert_absent
from tests.support.git import Files, write_files
from tests.support.kubernetes.api_server import FindTool
from tests.support.kubernetes.deployers import ROOT, application
from tests.support.kubernetes.gitops import CANARY, CHART, Planner, join_details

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
def helm(request: pytest.FixtureRequest, real_tool: FindTool) -> Path:
    return real_tool(request.param)


HELM_4_ONLY = pytest.mark.parametrize("helm", ["helm4"], indirect=True)
"""For tests of Foretell's own logic, which the other tool would only repeat."""


def run_helm(helm: Path, *arguments: str | Path) -> str:
    return subprocess.run([helm, *arguments], check=True, capture_output=True, text=True).stdout


def build_dependencies(helm: Path, root: Path) -> None:
    run_helm(helm, "dependency", "build", "--skip-refresh", root / "web")


def write_queues(root: Path, variants: Sequence[Files]) -> None:
    """Write `web` with one dependency for each variant of the files of `queue`."""
    names = [f"queue{number}" for number in range(len(variants))]
    for name, edits in zip(names, variants, strict=True):
        files = {
            path.replace("queue", name): str(text).replace("name: queue", f"name: {name}")
            for path, text in {**CHARTS, **edits}.items()
        }
        write_files(root, files)

    entries = [{"name": name, "version": "^1", "repository": f"file://../{name}"} for name in names]
    chart = {"apiVersion": "v2", "name": "web", "version": "1.0.0", "dependencies": entries}
    write_files(root, {"web/Chart.yaml": json.dumps(chart)})


def assert_copy_renders_like_built_chart(helm: Path, root: Path) -> None:
    copy = open_chart(CheckoutTree(root, "web"), root / "cache", {}).path
    build_dependencies(helm, root)
    assert run_helm(helm, "template", copy) == run_helm(helm, "template", root / "web")


def test_a_helmignore_applies_to_the_files_of_its_own_dependency(
    helm: Path, tmp_path: Path
) -> None:
    patterns = (
        "local*",
        "\ufeff*.txt\r\n",
        "# b.txt\n\n /a.txt \nmore/\nb.txt/",
        "docs/*.txt",
        "[^a].tx?\n\\[a\\].txt",
        "[!a].txt",
        "![^d]*",
    )
    write_queues(tmp_path, [{"queue/.helmignore": text} for text in patterns])
    assert_copy_renders_like_built_chart(helm, tmp_path)


@pytest.mark.parametrize(
    ("helm", "patterns"),
    [("helm4", "local*"), ("helm4", "![^d]*"), ("helm3", "docs/*.txt")],
    indirect=["helm"],
)
def test_a_helmignore_applies_to_the_files_of_its_own_chart(
    helm: Path, tmp_path: Path, patterns: str
) -> None:
    write_files(tmp_path, {**CHARTS, "web/.helmignore": patterns})
    assert_copy_renders_like_built_chart(helm, tmp_path)


@pytest.mark.parametrize("pattern", ["docs/**", "[a", "[]", "a\\", "[a-]"])
def test_an_invalid_helmignore_is_named(tmp_path: Path, pattern: str) -> None:
    write_files(tmp_path, {**CHARTS, "queue/.helmignore": f"a.txt\n{pattern}"})
    with pytest.raises(AgentRejected, match=r"line 2 of \.helmignore in chart queue is invalid"):
        open_chart(CheckoutTree(tmp_path, "web"), tmp_path / "cache", {})


def test_a_helmignore_with_many_wildcards_does_not_hang(tmp_path: Path) -> None:
    name = "a" * 200
    write_files(tmp_path, {".helmignore": "*a" * 20 + "b", name: "", name + "b": ""})
    assert set(list_chart_files(tmp_path)) == {".helmignore", name}


@pytest.mark.parametrize("chart", ["web", "queue"])
def test_a_broken_link_is_named(tmp_path: Path, chart: str) -> None:
    write_files(tmp_path, {**CHARTS, f"{chart}/docs/link": Path("missing")})
    with pytest.raises(AgentRejected, match=f"docs/link in chart {chart} is a broken symbolic"):
        open_chart(CheckoutTree(tmp_path, "web"), tmp_path / "cache", {})


def test_a_broken_link_in_an_ignored_directory_is_skipped(helm: Path, tmp_path: Path) -> None:
    write_files(tmp_path, {**CHARTS, "web/.helmignore": "docs", "web/docs/link": Path("missing")})
    assert_copy_renders_like_built_chart(helm, tmp_path)


REMOTE_WEB = WEB.replace("file://../queue", "https://charts.example.test")


@pytest.fixture(scope="module")
def built(find_real_tool: FindTool, tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, str]:
    """Return a directory in which `web` has a packed copy of `queue`, and the render of `web`."""
    helm, root = find_real_tool("helm4"), tmp_path_factory.mktemp("built")
    write_files(root, {**CHARTS, "queue/.helmignore": "*.md", "queue/bom": "\ufefftext"})
    build_dependencies(helm, root)
    return root, run_helm(helm, "template", root / "web")


@pytest.mark.parametrize(
    ("edits", "reason"),
    [
        ({"queue/a.txt": "text"}, ""),
        ({"queue/ignored.md": "new"}, ""),
        ({"web/Chart.yaml": REMOTE_WEB % ">=1 <2"}, ""),
        ({"web/Chart.yaml": WEB.replace("../queue", "../../outside") % "^1"}, ""),
        ({"web/Chart.yaml": REMOTE_WEB % "2.0.0"}, "its version"),
        ({"web/Chart.yaml": REMOTE_WEB % ">=2 <3"}, "its version"),
        ({"web/Chart.lock": "dependencies: [{name: queue, version: 1.1.0}]"}, "its version"),
        ({"queue/Chart.yaml": QUEUE % "1.1.0"}, "its file:// source"),
        ({"queue/Chart.yaml": QUEUE.replace("1.0", "v2") % "1.0.0"}, "its file:// source"),
        ({"queue/values.yaml": "size: 2"}, "its file:// source"),
        ({"queue/templates/new.yaml": ""}, "its file:// source"),
        ({"queue/.helmignore": "**"}, "its file:// source"),
    ],
)
@HELM_4_ONLY
def test_an_outdated_copy_in_charts_is_used_with_a_warning(
    helm: Path, built: tuple[Path, str], tmp_path: Path, edits: Files, reason: str
) -> None:
    root, before = built
    shutil.copytree(root, tmp_path, dirs_exist_ok=True)
    write_files(tmp_path, edits)
    chart = open_chart(CheckoutTree(tmp_path, "web"), tmp_path / "cache", {})
    assert run_helm(helm, "template", chart.path) == before
    assert [reason in warning for warning in chart.warnings] == ([True] if reason else [])


@pytest.mark.parametrize("chart", ["web", "shop"])
async def test_agents_warn_about_an_outdated_copy(planner: Planner, chart: str) -> None:
    files = {
        "shop/Chart.yaml": WEB.replace("web", "shop").replace("queue", "web") % "^1",
        "web/Chart.yaml": REMOTE_WEB.replace("//", f"//me:{CANARY}@") % "1.0.0",
        "web/charts/queue/Chart.yaml": QUEUE % "1.0.0",
        "web/charts/queue/templates/files.yaml": LIST_FILES,
        ROOT: application(path=chart),
    }
    edits = {"web/Chart.yaml": files["web/Chart.yaml"].replace("'1.0.0'", "'2.0.0'")}
    context = planner.make_context(files, edits, chart=chart)
    for done in (
        (await plan_until_done(HelmAgent(planner.tools), context))[0],
        await planner.manifests(files, edits),
    ):
        for name in ("queue", "chart web", "Chart.lock"):
            assert name in join_details(done, Reason.NOTE)
        assert_absent(CANARY, done.message)


@pytest.mark.parametrize(("other_dependency", "has_changes"), [(False, False), (True, None)])
async def test_an_outdated_copy_beside_a_missing_dependency_makes_the_result_unknown(
    planner: Planner, other_dependency: bool, has_changes: bool | None
) -> None:
    other = ", {name: cache, version: 1.0.0, repository: 'file://../cache'}]"
    queue = {"queue/Chart.yaml": QUEUE % "1.0.0", "queue/templates/files.yaml": LIST_FILES}
    files = {
        **queue,
        **{f"web/charts/{name}": text for name, text in queue.items()},
        "web/Chart.yaml": (WEB % "^1").replace("]", other if other_dependency else "]"),
        "cache/Chart.yaml": QUEUE.replace("queue", "cache") % "1.0.0",
        ROOT: application(path="web"),
    }
    edits = {"queue/new.txt": "text"}
    context = planner.make_context(files, edits, chart="web")
    for done in (
        (await plan_until_done(HelmAgent(planner.tools), context))[0],
        await planner.manifests(files, edits),
    ):
        assert done.results[0].has_changes is has_changes
        assert "file://" in join_details(done, Reason.NOTE)
    edits["web/templates/new.yaml"] = "{apiVersion: v1, kind: ConfigMap, metadata: {name: new}}"
    context = planner.make_context(files, edits, chart="web")
    changed, _ = await plan_until_done(HelmAgent(planner.tools), context)
    assert changed.is_complete is not other_dependency


NESTED = "dependencies: [{name: cache, version: 1.0.0}]\n"
NESTED_CHART = {"queue/charts/cache/Chart.yaml": QUEUE.replace("queue", "cache") % "1.0.0"}


def test_a_copy_that_helm_just_packed_gets_no_warning(helm: Path, tmp_path: Path) -> None:
    variants = [
        *(
            {"queue/Chart.yaml": QUEUE.replace("1.0", app_version) % "1.0.0"}
            for app_version in ("2024.101", "20240101.1", "1234567", "0", "true")
        ),
        {**NESTED_CHART, "queue/requirements.yaml": NESTED},
        {**NESTED_CHART, "queue/Chart.yaml": QUEUE.replace("v2", "v1") % "1.0.0" + NESTED},
    ]
    write_queues(tmp_path, variants)
    build_dependencies(helm, tmp_path)
    assert len(list((tmp_path / "web/charts").iterdir())) == len(variants)
    assert open_chart(CheckoutTree(tmp_path, "web"), tmp_path / "cache", {}).warnings == ()


@HELM_4_ONLY
def test_a_source_is_compared_once_for_all_aliases(
    helm: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_files(tmp_path, CHARTS)
    build_dependencies(helm, tmp_path)
    entry = "- {name: queue, alias: q%d, version: '<2.%d', repository: 'file://../queue'}\n"
    entries = "".join(entry % (number, number) for number in range(5))
    write_files(tmp_path, {"web/Chart.yaml": f"name: web\ndependencies:\n{entries}"})
    list_files = Mock(wraps=list_chart_files)
    monkeypatch.setattr("foretell.kubernetes.helm.outdated_copies.list_chart_files", list_files)
    assert open_chart(CheckoutTree(tmp_path, "web"), tmp_path / "cache", {}).warnings == ()
    assert list_files.call_count == 1


def test_a_helmignore_can_have_thousands_of_patterns(tmp_path: Path) -> None:
    patterns = "".join(f"{number}*a*b\n" for number in range(5_000))
    write_files(tmp_path, {".helmignore": patterns, "4999-a-b": "", "kept.txt": ""})
    assert set(list_chart_files(tmp_path)) == {".helmignore", "kept.txt"}


async def test_a_value_that_a_dependency_drops_is_reported(planner: Planner) -> None:
    dependency = "dependencies: [{name: web, alias: site, repository: 'file://../web'}]"
    files = {
        **CHART,
        "charts/shop/Chart.yaml": f"apiVersion: v2\nname: shop\nversion: 1.0.0\n{dependency}",
        "charts/shop/values.yaml": "site: {a: given, b: given, own: given}",
        "charts/web/templates/values.yaml": None,
    }
    edits = {"charts/web/values.yaml": "b: chart"}
    done = await planner.commit(files, edits, HelmAgent, chart="charts/shop")
    (finding,) = done.results[0].findings
    assert finding.check == Check.UNKNOWN_VALUES
    assert re.findall(r"`(site\.\w+)`", finding.message) == ["site.a"]


@pytest.mark.parametrize(
    ("files", "is_missing"),
    [
        ({}, True),
        ({"web/charts/other/Chart.yaml": "name: other"}, True),
        ({"web/charts/renamed/Chart.yaml": QUEUE % "1.0.0"}, False),
    ],
)
def test_missing_dependencies_are_found_without_an_inspection(
    tmp_path: Path, files: Files, is_missing: bool
) -> None:
    write_files(tmp_path, {**CHARTS, **files})
    missing = read_missing_dependencies(tmp_path / "web")
    assert missing == read_chart(tmp_path / "web").missing_dependencies
    assert bool(missing) == is_missing
