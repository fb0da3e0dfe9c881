"""Fixtures that find or start the real programs."""

import os
import pwd
import secrets
import shutil
import socket
import subprocess
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import NoReturn

import pytest

from foretell.kit.http import HttpClient, HttpOptions
from foretell.settings import make_settings
from foretell.testing.agents import agent_tools
from tests.real.argo_children import Children
from tests.real.argo_kubernetes import Kubernetes, start_kubernetes
from tests.real.argo_server import ArgoCd, start_argo_cd
from tests.real.debian_root import build_debian_root
from tests.real.gitops import CANARY, Planner
from tests.real.image import Image, build_image
from tests.real.operator_cluster import Cluster, start_cluster
from tests.real.operator_scenario import KillableClient
from tests.real.programs.build import Missing, find, version_of

_USED = "real program"


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    real_tests = Path(__file__).parent
    for item in items:
        if item.path.is_relative_to(real_tests):
            item.add_marker("real")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the versions of the programs that the tests used."""
    used = {
        str(value)
        for reports in terminalreporter.stats.values()
        for report in reports
        for name, value in getattr(report, "user_properties", ())
        if name == _USED
    }
    terminalreporter.section("real programs used")
    for line in sorted(used) or ["none"]:
        terminalreporter.write_line(line)


def _skip_or_fail(missing: Missing) -> NoReturn:
    if os.environ.get("CI") == "true":
        pytest.fail(str(missing), pytrace=False)
    pytest.skip(str(missing))


def _find(name: str, item: pytest.Item | None) -> Path:
    try:
        path = find(name)
    except Missing as missing:
        _skip_or_fail(missing)
    if item is not None:
        item.user_properties.append((_USED, f"{name}: {version_of(name)}, {path}"))
    return path


@pytest.fixture
def real_program(request: pytest.FixtureRequest) -> Callable[[str], Path]:
    """Return a function that finds a program of `programs/build.py` by its name.

    If it's missing, the test is skipped, or fails in CI. `make real-programs` builds the programs
    whose names are literals in a file of this folder.
    """
    return lambda name: _find(name, request.node)


@pytest.fixture(scope="session")
def debian_root() -> Path:
    """Return the root folder of a Debian with git and curl, and without Python.

    All runs share the folder. To change it, use a copy or an overlay.
    """
    try:
        return build_debian_root()
    except Missing as missing:
        _skip_or_fail(missing)


@pytest.fixture(scope="session")
def image(debian_root: Path) -> Iterator[Image]:
    """Build Foretell's container image for this session."""
    with build_image(lambda name: _find(name, None), debian_root) as built:
        yield built


def _choose_account() -> str | None:
    """Return the account for the server, because PostgreSQL refuses to run as root."""
    return "nobody" if os.geteuid() == 0 else None


def _find_free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


class _Server:
    """A cluster in its own folder, on a free port, with a password."""

    def __init__(self, bin_folder: Path, folder: Path) -> None:
        self._bin = bin_folder
        self._data = folder / "data"
        self._log = folder / "log"
        self._password_file = folder / "password"
        self._folder = folder
        self._user = _choose_account()
        self._password = secrets.token_urlsafe(16)

    def _run(self, program: str, *arguments: str) -> None:
        command = [str(self._bin / program), *arguments]
        # Write to a file, not a pipe: the server would inherit the pipe and hold it open.
        with self._log.open("ab") as log:
            completed = subprocess.run(
                command,
                cwd=self._folder,
                env={"PATH": os.defpath, "LC_ALL": "C.UTF-8"},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                user=self._user,
                group=pwd.getpwnam(self._user).pw_gid if self._user else None,
                extra_groups=[] if self._user else None,
                timeout=120,
            )
        if completed.returncode != 0:
            pytest.fail(f"{program} ended with {completed.returncode}:\n{self._log.read_text()}")

    def start(self) -> str:
        self._password_file.write_text(self._password)
        self._password_file.chmod(0o600)
        self._log.touch()
        if self._user:
            for path in (self._folder, self._password_file, self._log):
                shutil.chown(path, self._user)
        auth_options = [
            "--auth=scram-sha-256",
            f"--pwfile={self._password_file}",
            "--encoding=UTF8",
        ]
        self._run("initdb", "--username=foretell", "--no-sync", *auth_options, str(self._data))
        port = _find_free_port()
        options = (
            f"-p {port} -c listen_addresses=127.0.0.1 -c unix_socket_directories= -c fsync=off"
        )
        log = ["--log", str(self._log)]
        self._run("pg_ctl", "start", "--wait", "-D", str(self._data), *log, "-o", options)
        return f"postgresql://foretell:{self._password}@127.0.0.1:{port}/postgres"

    def stop(self) -> None:
        if (self._data / "postmaster.pid").exists():
            self._run("pg_ctl", "stop", "--wait", "--mode=fast", "-D", str(self._data))


@pytest.fixture(scope="session")
def server_postgres() -> Iterator[str]:
    """Start a PostgreSQL server for this session, and return its DSN."""
    bin_folder = _find("postgres", None).parent
    with tempfile.TemporaryDirectory(prefix="foretell-postgres-") as folder:
        server = _Server(bin_folder, Path(folder))
        try:
            yield server.start()
        finally:
            server.stop()


MINIMAL = Path(__file__).parents[2] / "docs" / "agents" / "argo-cd-rbac.csv"
ACCOUNTS = {
    "foretell": MINIMAL.read_text(encoding="utf-8"),
    # The documented permissions for temporary Applications in a separate project.
    "planner": MINIMAL.read_text(encoding="utf-8")
    .replace("foretell", "planner")
    .replace("*/*-plan-????????", "plans/*"),
    "reader": "p, reader, applications, get, default/*, allow\n",
    "elsewhere": "p, elsewhere, applications, *, other/*, allow\n",
    "stranger": "",
}
"""Accounts of the real Argo CD, with their lines of its policy."""


@pytest.fixture(scope="session")
def argo_cd() -> Iterator[ArgoCd]:
    """Start a real Argo CD for this session, with a token for each of `ACCOUNTS`."""
    with (
        tempfile.TemporaryDirectory(prefix="foretell-argo-cd-") as folder,
        start_argo_cd(lambda name: _find(name, None), Path(folder), ACCOUNTS) as started,
    ):
        yield started


@pytest.fixture(scope="session")
def kubernetes() -> Iterator[Kubernetes]:
    """Start a real API server without Argo CD for this session."""
    with tempfile.TemporaryDirectory(prefix="foretell-kubernetes-") as folder:
        children = Children(Path(folder))
        try:
            started = start_kubernetes(lambda name: _find(name, None), children, Path(folder))
            with closing(started.http):
                yield started
        finally:
            children.stop()


@pytest.fixture(scope="session")
def cluster() -> Iterator[Cluster]:
    """Start an API server with the operator's CRDs and roles, but without the operator."""
    with start_cluster(lambda name: _find(name, None)) as started:
        yield started


@pytest.fixture(scope="module")
def operated_cluster() -> Iterator[Cluster]:
    """Start an API server and `foretell operator`."""
    with start_cluster(lambda name: _find(name, None)) as started:
        started.start_operator()
        yield started


@pytest.fixture
async def manager_client(cluster: Cluster) -> AsyncIterator[KillableClient]:
    """Connect to `cluster` with the permissions of the operator."""
    context = cluster.manager
    async with HttpClient(context.server, HttpOptions(tls=context.make_tls())) as http:
        yield KillableClient(http, context)


@pytest.fixture
async def planner(real_program: Callable[[str], Path], tmp_path: Path) -> AsyncIterator[Planner]:
    """Give the agents `kustomize` and `manifests` their real programs."""
    settings = make_settings(
        helm=real_program("helm4"),
        kustomize=real_program("kustomize"),
        cache_dir=tmp_path / "cache",
        private_hosts=("127.0.0.1",),
    )
    async with agent_tools(settings, environ={"PASSWORD": CANARY}) as tools:
        yield Planner(tools, tmp_path)
