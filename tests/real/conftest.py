"""Fixtures that find or start the real tools."""

import faulthandler
import functools
import os
import tempfile
from collections.abc import AsyncIterator, Callable, Generator, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import (
    AbstractContextManager,
    ExitStack,
    closing,
    contextmanager,
    nullcontext,
    suppress,
)
from pathlib import Path
from typing import Any, NoReturn

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadFileScheduling

from foretell.engine.agent.interface import AgentTools
from foretell.kubernetes.helm.client import HelmBinary
from foretell.kubernetes.helm.render import HelmOutput, HelmRunner
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.system import api_server
from foretell.system.cache_keys import make_key
from foretell.system.isolation import process
from foretell.system.memory_cache import ContentCache
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.system.net.http import HttpClient, HttpOptions
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools
from tests.support.argocd.server import ArgoCd, start_argo_cd
from tests.support.caches import check_hits
from tests.support.everyday.plans import Shop, make_shop
from tests.support.forges.gitea_server import Gitea, start_gitea
from tests.support.kubernetes.api_server import Kubernetes, start_kubernetes
from tests.support.kubernetes.gitops import CANARY, Planner
from tests.support.kubernetes.shared_api_server import open_shared_api_server
from tests.support.operator.cluster import Cluster, start_cluster
from tests.support.operator.scenario import KillableClient
from tests.support.paths import ROOT
from tests.support.processes import Processes
from tests.support.server.postgres import PostgresServer
from tests.support.shared_runs import identify_build, identify_question, share_runs
from tests.support.tools.build import MissingTool, find, install, read_version
from tests.support.tools.debian_root import build_debian_root
from tests.support.tools.image import Image, build_image

_TOOL_PROPERTY = "real tool"
_SLOW_FIXTURE_BY_FILE = {
    **dict.fromkeys(("test_import", "test_parameters", "test_server", "test_sync"), "argo_cd"),
    **dict.fromkeys(("test_chart", "test_ci_templates", "test_image"), "image"),
    **dict.fromkeys(("test_plans", "test_exports", "test_jobs", "test_replicas"), "cluster"),
    **dict.fromkeys(("test_rfc_argo_cd", "test_generated_sources"), "argo_cd"),
    **dict.fromkeys(("test_pages", "test_cluster_api"), "cluster"),
    "test_guide": "argo_cd",
    **dict.fromkeys(("test_api_server", "test_flux_and_argo_files"), "kubernetes"),
    "test_upgrade": "kubernetes",
    **dict.fromkeys(("test_admission", "test_admission_policies", "test_deletions"), "validation"),
    **dict.fromkeys(("test_managed_namespaces", "test_needless_work"), "validation"),
    **dict.fromkeys(("test_newer_clusters", "test_validated_edge_cases"), "validation"),
    "test_cluster_exports": "validation",
    **dict.fromkeys(("test_installation", "test_tutorial"), "cluster_with_operator"),
}
_shared: dict[str, Any] = {}
_shared_servers = ExitStack()
FindTool = Callable[[str], Path]


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker("real")


class _Scheduling(LoadFileScheduling):  # type: ignore[misc]
    """Give each file to one worker, together with the files that share a slow fixture with it."""

    def _split_scope(self, nodeid: str) -> str:
        return nodeid if _is_filler(nodeid) else _find_group(nodeid)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start the groups that wait for a slow fixture first, so that no core is idle at the end."""

    def rank(item: pytest.Item) -> tuple[bool, bool]:
        return _is_filler(item.nodeid), item.path.stem not in _SLOW_FIXTURE_BY_FILE

    items.sort(key=rank)


def _is_filler(nodeid: str) -> bool:
    """Short tests that any worker takes, one by one, until the last file has finished."""
    return "/test_untrusted_head.py" in nodeid or "/test_everyday_table.py" in nodeid


def _find_group(nodeid: str) -> str:
    file = nodeid.partition("::")[0]
    return _SLOW_FIXTURE_BY_FILE.get(Path(file).stem, file)


def _share[T](name: str, start: Callable[[], AbstractContextManager[T]]) -> T:
    """Start a server for a group of files, unless it runs."""
    if name not in _shared:
        _shared[name] = _shared_servers.enter_context(start())
    return _shared[name]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Iterator[None]:
    """Stop a group's servers after its last test. An idle API server takes 3% of a core."""
    try:
        yield
    finally:
        if nextitem is None or _find_group(nextitem.nodeid) != _find_group(item.nodeid):
            _shared.clear()
            _shared_servers.close()


@pytest.hookimpl(wrapper=True)
def pytest_xdist_auto_num_workers() -> Generator[None, int, int]:
    """Start more workers than there are cores, because these tests often wait for servers."""
    cores = yield
    return cores + 2


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> _Scheduling:
    # By default, files with few tests run last. Some of those take minutes.
    config.option.loadscopereorder = False
    return _Scheduling(config, log)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the versions of the tools that the tests used."""
    versions = {
        str(value)
        for reports in terminalreporter.stats.values()
        for report in reports
        for name, value in getattr(report, "user_properties", ())
        if name == _TOOL_PROPERTY
    }
    terminalreporter.section("real tools used")
    for line in sorted(versions) or ["none"]:
        terminalreporter.write_line(line)


def _skip_or_fail(error: MissingTool) -> NoReturn:
    if os.environ.get("CI") == "true":
        pytest.fail(str(error), pytrace=False)
    pytest.skip(str(error))


def _allow_long_build() -> None:
    """Compiling Argo CD or building the image can take longer than the limit for a hanging test."""
    faulthandler.cancel_dump_traceback_later()


def _install(name: str) -> Path:
    _allow_long_build()
    # Downloads run their own event loop, and an async test's thread already has one.
    with ThreadPoolExecutor() as executor:
        return executor.submit(install, name).result()


@pytest.fixture(scope="session")
def find_real_tool(pytestconfig: pytest.Config) -> FindTool:
    """Return a function that finds a tool of `tests/support/tools/build.py` by its name.

    With `--install-tools`, it installs a missing tool. If the tool is still missing, the test is
    skipped, or fails in CI.
    """
    may_install = pytestconfig.getoption("install_tools")

    def find_tool(name: str) -> Path:
        with suppress(MissingTool):
            return find(name)
        try:
            return _install(name) if may_install else find(name)
        except MissingTool as error:
            _skip_or_fail(error)

    return find_tool


@pytest.fixture
def real_tool(request: pytest.FixtureRequest, find_real_tool: FindTool) -> FindTool:
    """Like `find_real_tool`, but also record the tool's version for the summary."""

    def find_and_record(name: str) -> Path:
        path = find_real_tool(name)
        description = f"{name}: {read_version(name)}, {path}"
        request.node.user_properties.append((_TOOL_PROPERTY, description))
        return path

    return find_and_record


@pytest.fixture(scope="session", autouse=True)
def _start_tools_faster() -> Iterator[None]:
    """Ask each tool for its version once, and spare Terraform its garbage collections.

    Either takes about as long as a small plan.
    """
    make_environment = process._make_environment

    def trade_memory_for_time(env: Mapping[str, str]) -> dict[str, str]:
        return {"GOGC": "400", **make_environment(env)}

    with pytest.MonkeyPatch.context() as monkeypatch:
        share_runs(monkeypatch, identify_question)
        monkeypatch.setattr(process, "_make_environment", trade_memory_for_time)
        yield


@pytest.fixture(scope="session")
def debian_root(find_real_tool: FindTool) -> Path:
    """Return the root directory of a Debian with git, curl and Python.

    All runs share the directory. To change it, use a copy or an overlay.
    """
    find_real_tool("debootstrap")
    _allow_long_build()
    try:
        return build_debian_root(find_real_tool("image-python"))
    except MissingTool as error:
        _skip_or_fail(error)


@pytest.fixture(scope="session")
def image(find_real_tool: FindTool, debian_root: Path) -> Iterator[Image]:
    """Build Foretell's container image for this session."""
    _allow_long_build()
    with build_image(find_real_tool, debian_root) as built:
        yield built


@pytest.fixture
def data_directory() -> Iterator[str]:
    """Return a directory that PostgreSQL's user can access, unlike `tmp_path`."""
    with tempfile.TemporaryDirectory(prefix="foretell-test-") as directory:
        Path(directory).chmod(0o755)
        yield directory


@pytest.fixture(scope="session")
def server_postgres(find_real_tool: FindTool) -> Iterator[str]:
    """Start a PostgreSQL server for this session, and return its DSN."""
    bin_directory = find_real_tool("postgres").parent
    with tempfile.TemporaryDirectory(prefix="foretell-postgres-") as directory:
        server = PostgresServer(bin_directory, Path(directory))
        try:
            yield server.start()
        finally:
            server.stop()


DOCUMENTED_POLICY = ROOT / "docs" / "guides" / "argo-cd-rbac.csv"
ACCOUNTS = {
    "foretell": DOCUMENTED_POLICY.read_text(encoding="utf-8"),
    # The documented permissions for temporary Applications in a separate project.
    "planner": DOCUMENTED_POLICY.read_text(encoding="utf-8")
    .replace("foretell", "planner")
    .replace("*/*-plan-????????", "plans/*"),
    "reader": "p, reader, applications, get, default/*, allow\n",
    "developer": "g, developer, role:admin\n",
    "elsewhere": "p, elsewhere, applications, *, other/*, allow\n",
    "stranger": "",
}
"""Accounts of the real Argo CD, with their RBAC policy lines."""


@pytest.fixture(scope="module")
def argo_cd(find_real_tool: FindTool) -> ArgoCd:
    """Return a real Argo CD, with a token for each of `ACCOUNTS`."""
    return _share("argo_cd", lambda: _start_argo_cd(find_real_tool))


@contextmanager
def _start_argo_cd(find_real_tool: FindTool) -> Iterator[ArgoCd]:
    with (
        tempfile.TemporaryDirectory(prefix="foretell-argo-cd-") as directory,
        start_argo_cd(find_real_tool, Path(directory), ACCOUNTS) as started,
    ):
        yield started


@pytest.fixture(scope="session")
def gitea(find_real_tool: FindTool) -> Iterator[Gitea]:
    """Start a real Gitea for this session. Each test creates its own repository."""
    with start_gitea(find_real_tool("gitea"), find_real_tool("act")) as started:
        yield started


@pytest.fixture(scope="module")
def kubernetes(find_real_tool: FindTool) -> Kubernetes:
    """Return a real API server without Argo CD."""
    return _share("kubernetes", lambda: _start_kubernetes(find_real_tool))


@contextmanager
def _start_kubernetes(find_real_tool: FindTool) -> Iterator[Kubernetes]:
    with tempfile.TemporaryDirectory(prefix="foretell-kubernetes-") as directory:
        processes = Processes(Path(directory))
        try:
            started = start_kubernetes(find_real_tool, processes, Path(directory))
            with closing(started.http):
                yield started
        finally:
            processes.kill()


@pytest.fixture(scope="session")
def api_server_tools(find_real_tool: FindTool, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a directory for KUBEBUILDER_ASSETS."""
    directory = tmp_path_factory.mktemp("assets")
    for name in ("etcd", "kube-apiserver"):
        (directory / name).symlink_to(find_real_tool(name))
    return directory


@pytest.fixture
def with_validation(api_server_tools: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let plans validate their changes with the real API server, which a file's tests share.

    The plans of one test also share the results of equal dry runs and Kyverno batches.
    """
    monkeypatch.setenv("FORETELL_VALIDATE_OBJECTS", "true")
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(api_server_tools))
    monkeypatch.setattr(api_server, "_serve", _share("validation", open_shared_api_server).serve)
    monkeypatch.setattr(api_server, "ContentCache", functools.cache(ContentCache))


@pytest.fixture(scope="module")
def cluster(find_real_tool: FindTool) -> Cluster:
    """Start an API server and the Job controller. The operator is installed, but doesn't run."""
    return _share("cluster", lambda: start_cluster(find_real_tool))


@pytest.fixture(scope="module")
def cluster_with_operator(find_real_tool: FindTool) -> Cluster:
    """Start an API server and `foretell operator`."""
    return _share("operator", lambda: start_cluster(find_real_tool, has_operator=True))


@pytest.fixture
async def manager_client(cluster: Cluster) -> AsyncIterator[KillableClient]:
    """Connect to `cluster` with the permissions of the operator."""
    context = cluster.manager
    async with HttpClient(
        context.server, HttpOptions(tls=context.make_tls_context(), network=UNRESTRICTED)
    ) as http:
        yield KillableClient(http, context)


@pytest.fixture
async def planner(real_tool: FindTool, tmp_path: Path) -> AsyncIterator[Planner]:
    """Give the agents `kustomize` and `manifests` their real tools."""
    settings = make_settings(
        helm=real_tool("helm4"),
        kustomize=real_tool("kustomize"),
        cache_dir=tmp_path / "cache",
        private_hosts=("127.0.0.1",),
    )
    async with agent_tools(settings, environ={"PASSWORD": CANARY}) as tools:
        yield Planner(tools, tmp_path)


@pytest.fixture(scope="session")
def _helm_outputs() -> dict[str, HelmOutput]:
    return {}


@pytest.fixture(autouse=True)
def checks_caches(request: pytest.FixtureRequest) -> Iterator[bool]:
    """Check each cache hit in the tests of the package `secrets`, or with `--check-caches`."""
    is_on = request.config.getoption("--check-caches") or request.path.parent.name == "secrets"
    with check_hits() if is_on else nullcontext():
        yield is_on


@pytest.fixture
def shared_renders(
    _helm_outputs: dict[str, HelmOutput], checks_caches: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Let plans share equal renders and rule evaluations, as those of a server's worker do."""
    if checks_caches:
        return
    share_runs(monkeypatch, identify_build)
    template = HelmRunner.template

    @functools.wraps(template)
    async def template_once(
        runner: HelmRunner, tools: AgentTools, binary: HelmBinary, inputs: HelmInputs
    ) -> HelmOutput:
        key = make_key(binary, inputs)
        if key not in _helm_outputs or inputs.chart.info.features:  # such as random values
            _helm_outputs[key] = await template(runner, tools, binary, inputs)
        return _helm_outputs[key]

    monkeypatch.setattr(HelmRunner, "template", template_once)


@pytest.fixture
def shop(real_tool: FindTool, shared_renders: None, tmp_path: Path, monkeypatch, capsys) -> Shop:
    """Return a repository whose pull requests are planned with the real tools."""
    tools = {"HELM": "helm4", "KUSTOMIZE": "kustomize", "HELMFILE": "helmfile", "OPA": "opa"}
    for name, tool in tools.items():
        monkeypatch.setenv(f"FORETELL_{name}", str(real_tool(tool)))
    return make_shop(tmp_path, monkeypatch, capsys)
