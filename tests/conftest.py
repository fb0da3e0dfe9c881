"""Settings and fixtures for all suites: isolation between tests, PostgreSQL and OPA."""

import asyncio
import gc
import os
import signal
import tempfile
from collections.abc import Iterator
from contextlib import nullcontext
from itertools import count
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest
import structlog
from hypothesis import HealthCheck, settings
from psycopg_pool import ConnectionPool

from foretell.server.store.embedded import EmbeddedPostgres
from foretell.server.store.migrate import migrate
from foretell.system import tool_log
from foretell.system.isolation.sandbox import CopyingIsolation, ThreadIsolation
from foretell.system.settings import read_settings
from foretell.system.toolchain import OPA
from tests.support.server.database import EMPTY_TABLES
from tests.support.shared_sandbox import open_shared_sandboxes
from tests.support.tools.downloads import find_tool

# No deadline: an example can be slow on a busy machine. `make test` always uses the same examples,
# so that it doesn't fail by chance. `make fuzz` looks for new ones.
settings.register_profile(
    "foretell",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    max_examples=30,
    derandomize=True,
)
settings.register_profile(
    "fuzz", settings.get_profile("foretell"), max_examples=300, derandomize=False
)
settings.load_profile("foretell")

SERVER_VARIABLE = "FORETELL_TEST_DATABASE_URL"
_database_numbers = count(1)
_directory_numbers = count(1)

# Git sets these for hooks and `rebase --exec`. The git commands that tests start would write to
# that repository, whatever their directory is.
for _name in ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR"):
    os.environ.pop(_name, None)

# An API server takes seconds to start. Only its own tests turn it on.
os.environ["FORETELL_VALIDATE_OBJECTS"] = "false"

# Shells start background jobs with SIGINT ignored. The tools that tests interrupt inherit that.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# A laptop runs functions in a thread, and a pipeline in a sandbox. In tests, the thread passes data
# as the sandbox does, so that what would fail in a pipeline fails in every test.
ThreadIsolation.run = CopyingIsolation.run  # type: ignore[method-assign,assignment]

# Collect garbage as rarely as `foretell` does. With the defaults, it takes a tenth of the time.
gc.set_threshold(100_000, 20, 20)

# By default, structlog draws each logged exception with Rich, which can take a second.
structlog.dev.ConsoleRenderer.get_active().exception_formatter = structlog.dev.plain_traceback

DISCONNECT = """
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE datname = current_database() AND pid <> pg_backend_pid()
"""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--install-tools",
        action="store_true",
        help="install a missing tool when a test needs it, instead of skipping the test",
    )
    parser.addoption(
        "--check-caches",
        action="store_true",
        help="in all tests with real tools, compute each cache hit again, and compare the results",
    )


def pytest_collection_finish() -> None:
    gc.freeze()  # modules and tests are never garbage


def _make_url(server: str, database: str) -> str:
    return urlsplit(server)._replace(path=f"/{database}").geturl()


def _execute(url: str, *statements: str) -> None:
    with psycopg.connect(url, autocommit=True) as connection:
        for statement in statements:
            connection.execute(statement.encode())


@pytest.fixture(autouse=True)
def _restore_logging() -> Iterator[None]:
    """Undo the log format and level of a command that a test has run in this process."""
    config = structlog.get_config()
    tool_log_level = tool_log.LOGGER.level
    yield
    structlog.configure(**config)
    tool_log.LOGGER.setLevel(tool_log_level)


@pytest.fixture
def tmp_path(tmp_path: Path) -> Path:
    """Return a path that no earlier test had.

    pytest reuses the names of deleted directories, but Argo CD caches repositories by their path.
    """
    directory = tmp_path / f"test{next(_directory_numbers)}"
    directory.mkdir()
    return directory


@pytest.fixture(scope="session", autouse=True)
def _share_sandbox() -> Iterator[None]:
    """Give all servers and pipelines in this process the same sandboxes."""
    with (
        open_shared_sandboxes() as (sandbox, templates),
        pytest.MonkeyPatch.context() as monkeypatch,
    ):
        # A sandbox process inherits no environment variables, so coverage.py can't measure it.
        isolation = CopyingIsolation() if "COVERAGE_RUN" in os.environ else sandbox
        for name in ("server.setup.FunctionSandbox", "cli.plan.pipeline._start_sandbox"):
            monkeypatch.setattr(f"foretell.{name}", lambda **_: nullcontext(isolation))
        for module in ("server.setup", "engine.local"):
            monkeypatch.setattr(f"foretell.{module}.Templates", lambda: templates)
        yield


@pytest.fixture(scope="session")
def postgres() -> Iterator[str]:
    """Start an embedded server, or use the one that FORETELL_TEST_DATABASE_URL names."""
    if url := os.environ.get(SERVER_VARIABLE):
        yield url
        return
    # Not in pytest's own directory: the account that the server runs as can't enter it.
    with tempfile.TemporaryDirectory(prefix="foretell-test-") as directory:
        server = EmbeddedPostgres(Path(directory), ephemeral=True)
        yield asyncio.run(server.start())
        asyncio.run(server.stop())


@pytest.fixture(scope="session")
def template_database(postgres: str) -> Iterator[str]:
    """Create a migrated database that others are copied from."""
    name = f"foretell_template_{os.getpid()}"
    _execute(postgres, f"CREATE DATABASE {name}")
    migrate(_make_url(postgres, name))
    yield name
    _execute(postgres, f"DROP DATABASE {name} WITH (FORCE)")


@pytest.fixture
def new_database(postgres: str, template_database: str) -> Iterator[str]:
    """Create a database for a test that changes its tables."""
    name = f"foretell_test_{os.getpid()}_{next(_database_numbers)}"
    _execute(postgres, f"CREATE DATABASE {name} TEMPLATE {template_database}")
    yield _make_url(postgres, name)
    _execute(postgres, f"DROP DATABASE {name} WITH (FORCE)")


@pytest.fixture(scope="session")
def shared_database(postgres: str, template_database: str) -> Iterator[str]:
    """Create the database that the `database` fixture reuses for each test."""
    name = f"foretell_shared_{os.getpid()}"
    _execute(postgres, f"CREATE DATABASE {name} TEMPLATE {template_database}")
    yield _make_url(postgres, name)
    _execute(postgres, f"DROP DATABASE {name} WITH (FORCE)")


@pytest.fixture(scope="session")
def cleanup_pool(shared_database: str) -> Iterator[ConnectionPool]:
    """Keep one connection, because a new one takes six times as long to empty the tables."""
    check = ConnectionPool.check_connection  # some tests end all connections
    with ConnectionPool(shared_database, min_size=1, open=True, check=check) as pool:
        yield pool


@pytest.fixture
def database(shared_database: str, cleanup_pool: ConnectionPool) -> Iterator[str]:
    """Provide an empty, migrated database that no other test uses at the same time."""
    yield shared_database
    with cleanup_pool.connection() as connection:
        connection.execute(f"{DISCONNECT}; {EMPTY_TABLES}".encode())


@pytest.fixture(scope="session")
def opa_tool() -> Path:
    """Return the installed `opa`, or download it once into Foretell's own cache directory."""
    return find_tool(OPA)


@pytest.fixture
def cache_with_opa(tmp_path: Path, opa_tool: Path) -> Path:
    """A new cache directory that shares the downloaded tools of Foretell's own."""
    directory = tmp_path / "cache"
    directory.mkdir()
    (directory / "programs").symlink_to(read_settings().cache_dir / "programs")
    return directory
