"""Set up the store, the agents and the API for a server and its workers.

Both kinds of process call `open_backend`, and run jobs with `run_service`. A server adds
`serve_api`, and a worker adds `serve_metrics`. `foretell.cli.service` calls these functions.
"""

import asyncio
import gc
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING

import structlog

from foretell.engine.agent.interface import Agents
from foretell.engine.agent.registry import Registry, has_plugin_agents
from foretell.engine.installation_key import FILE_NAME, read_installation_key
from foretell.engine.local import OnServer, make_runner, make_tools
from foretell.errors import Conflict, ForetellError
from foretell.forges.github.client import Github
from foretell.forges.github.connection import find_github_host, open_github
from foretell.forges.github.forge import GithubForge
from foretell.forges.github.redelivery import keep_redelivering
from foretell.frozen import Frozen
from foretell.inventory.selectors import Selectors
from foretell.inventory.template import Templates
from foretell.kubernetes.ci_scripts.passed_data import select_passed_data
from foretell.model.digest import digest_with_key
from foretell.policy.opa import Opa
from foretell.server.metrics import create_series, record_github_failure
from foretell.server.plans.repository_planner import RepositoryPlanner
from foretell.server.reporting.reporter import make_reporter
from foretell.server.store.postgres import Store, open_database, open_store
from foretell.server.store.queue import Step
from foretell.server.store.queue.driver import PostgresQueue
from foretell.server.worker.queue import Queue, QueueOptions
from foretell.server.worker.tasks import Tasks
from foretell.system.clock import Clock
from foretell.system.isolation.sandbox import FunctionSandbox, Isolation
from foretell.system.isolation.scratch import remove_leftovers
from foretell.system.settings import Settings
from foretell.system.tree import make_private_directory

# The API and the web UI are slow to import, and a worker doesn't need them. The functions that use
# them import them.
if TYPE_CHECKING:
    from foretell.server.api.services import Services
    from foretell.server.auth.sign_in import IdentityProvider

MAX_CONCURRENT_REPORTS = 4
"""How many `report` jobs can run at once, across all workers.

Without a limit, jobs that wait for GitHub's rate limit could leave no capacity for planning.
"""
API_CONNECTIONS = 10
"""The API has its own pool, so that it responds even if the workers use all their connections."""
_log = structlog.get_logger()


class Backend(Frozen):
    """The store, the agents and the queue's steps, started and connected.

    Attributes:
        dsn: The connection string of the database, which may be the embedded one.
        request_isolation: The sandbox for the inventories and selectors of API requests and webhook
            events. Plans have a separate sandbox, so that these don't wait for renders.
        github: None if GitHub isn't configured.
    """

    settings: Settings
    dsn: str
    store: Store
    agents: Agents
    clock: Clock
    tasks: Tasks
    request_isolation: Isolation
    github: Github | None = None

    def make_queue(self) -> Queue:
        """Return this process's job queue consumer, without starting it."""
        options = QueueOptions(
            concurrency=self.settings.worker_concurrency,
            limits={Step.REPORT: MAX_CONCURRENT_REPORTS},
        )
        return Queue(PostgresQueue(self.dsn), self.tasks.get_handlers(), options)


@asynccontextmanager
async def open_backend(settings: Settings) -> AsyncIterator[Backend]:
    """Yield the services that the API and the worker share, after migrating the database.

    Starts an embedded database if none is configured. Raises Unavailable if it can't connect.
    """
    create_series()
    make_private_directory(settings.cache_dir)
    remove_leftovers(settings.cache_dir)

    async with (
        open_database(settings) as (dsn, store),
        Templates() as templates,
        FunctionSandbox() as isolation,
        FunctionSandbox() as request_isolation,
    ):
        key = await verify_installation_key(settings, store)
        tools = make_tools(
            settings,
            templates,
            store.rate_limiter,
            key,
            clock=store.clock,
            trust=OnServer(isolation),
        )

        async with (
            aclosing(tools),
            Registry(tools) as agents,
            open_github(settings, store.rate_limiter, store.clock, record_github_failure) as github,
        ):
            validator = Opa(tools.toolchain, has_plugins=has_plugin_agents())
            tasks = Tasks(
                store=store,
                agents=agents,
                validator=validator,
                reporter=make_reporter(settings, store, github, key),
                selectors=Selectors(isolation),
                request_selectors=Selectors(request_isolation),
                select_passed_data=select_passed_data,
                secrets=tools.secrets,
                clock=store.clock,
                forge=GithubForge(github) if github else None,
                limits=settings.make_plan_limits(),
                pull_request_filters=settings.make_pull_request_filters(),
                plan_ttl=settings.plan_ttl,
                templates=templates,
                isolation=isolation,
                repository_owners=settings.github_repositories,
                repository_planner=RepositoryPlanner(
                    tools, partial(make_runner, settings, tools, agents, validator)
                ),
            )

            yield Backend(
                settings=settings,
                dsn=dsn,
                store=store,
                agents=agents,
                clock=store.clock,
                tasks=tasks,
                request_isolation=request_isolation,
                github=github,
            )


@asynccontextmanager
async def serve_api(backend: Backend) -> AsyncIterator[str]:
    """Serve the API and the web UI, and yield the URL. Waits for running requests on exit."""
    from foretell.server.api.app import create_app
    from foretell.server.api.approvals import open_approval_reader
    from foretell.server.auth.issuer import make_network
    from foretell.server.auth.oidc import Oidc
    from foretell.server.auth.sessions import delete_ungranted_sessions
    from foretell.server.web.app import add_pages
    from foretell.system.net.http_server import serve_app

    store = await open_store(backend.dsn, size=API_CONNECTIONS)
    services = _make_services(backend, store)
    oidc = Oidc(backend.settings.oidc_grants, backend.clock, network=make_network(backend.settings))
    provider = _make_identity_provider(backend)

    try:
        async with store.begin() as tx:
            await delete_ungranted_sessions(
                tx, lambda person: bool(provider and provider.find_caller(person))
            )
        async with open_approval_reader(backend.settings.approval_namespaces) as approvals:
            app = create_app(services, oidc, approvals, provider)
            add_pages(app)
            async with (
                serve_app(app, backend.settings.host, backend.settings.port) as url,
                _recover_webhooks(backend),
            ):
                yield url
    finally:
        await store.close()


def _make_services(backend: Backend, store: Store) -> Services:
    """Return the dependencies of the routes, with the API's own connection pool and sandbox."""
    from foretell.server.api.services import Services
    from foretell.server.auth.slugs import list_named_slugs

    secret = backend.settings.github_webhook_secret
    selectors = Selectors(backend.request_isolation)
    return Services(
        store=store,
        selectors=selectors,
        validator=backend.tasks.validator,
        clock=backend.clock,
        limits=backend.tasks.limits,
        agents=backend.agents,
        webhook_secret=secret.get_secret_value().encode() if secret else None,
        repositories=backend.tasks.repositories,
        isolation=backend.request_isolation,
        public_url=backend.settings.public_url,
        github_host=find_github_host(backend.settings),
        named_slugs=list_named_slugs(backend.settings),
    )


def _make_identity_provider(backend: Backend) -> IdentityProvider | None:
    if not backend.settings.sign_in_issuer:
        return None
    from foretell.server.auth.sign_in import IdentityProvider

    return IdentityProvider(backend.settings, backend.clock)


@asynccontextmanager
async def _recover_webhooks(backend: Backend) -> AsyncIterator[None]:
    """While the server listens, request the webhook events that GitHub failed to deliver."""
    app = backend.github.app if backend.github else None
    if app is None or backend.settings.github_webhook_secret is None:
        yield
        return
    task = asyncio.create_task(keep_redelivering(app, backend.clock, record_github_failure))
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait({task})


@asynccontextmanager
async def serve_metrics(backend: Backend) -> AsyncIterator[str]:
    """Serve a worker's metrics, and yield their URL. Without a port for them, yield ""."""
    settings = backend.settings
    if settings.metrics_port is None:
        yield ""
        return
    from foretell.server.api.metrics_app import create_metrics_app
    from foretell.system.net.http_server import serve_app

    app = create_metrics_app(backend.store)
    async with serve_app(app, settings.host, settings.metrics_port) as url:
        yield f"{url}/metrics"


async def verify_installation_key(settings: Settings, store: Store) -> bytes:
    """Return the installation key. Raises Conflict if the other workers use a different one.

    The first worker saves its key's id in the database, and the others compare theirs with it.
    """
    key = read_installation_key(settings)
    key_id = make_installation_key_id(key)
    async with store.begin() as tx:
        saved_id = await tx.get_or_set_installation_key_id(key_id)
    if saved_id != key_id:
        raise Conflict(
            "this process has a different secret key than the other workers. Set"
            f" FORETELL_SECRET_KEY to their key, or copy their {FILE_NAME}. If that key is lost,"
            " `foretell migrate --new-secret-key` replaces it with the key of this machine"
        )
    return key


async def replace_installation_key(settings: Settings) -> None:
    """Record this machine's secret key as the installation's. Only the key's id is saved."""
    key = read_installation_key(settings)
    async with open_database(settings) as (_, store), store.begin() as tx:
        await tx.replace_installation_key_id(make_installation_key_id(key))


def make_installation_key_id(key: bytes) -> str:
    """Return a digest that identifies the key in the database without revealing it."""
    return digest_with_key("key-id", key)


async def run_service(backend: Backend, stopping: asyncio.Event) -> None:
    """Run jobs and regular sweeps until `stopping` is set. Unfinished jobs are requeued."""
    _log_broken_agents(backend)
    queue = backend.make_queue()
    async with asyncio.TaskGroup() as group:
        group.create_task(queue.run())
        group.create_task(_sweep_until(stopping, backend))
        await stopping.wait()
        await queue.stop()


def _log_broken_agents(backend: Backend) -> None:
    for entry_point, problem in backend.agents.list_problems().items():
        _log.warning("agent.not_loaded", entry_point=entry_point, problem=problem)


async def _sweep_until(stopping: asyncio.Event, backend: Backend) -> None:
    """Sweep at startup, to clean up after earlier processes, and then at regular intervals."""
    interval_seconds = backend.settings.sweep_interval.total_seconds()
    gc.freeze()  # so that the garbage collector skips the imported modules
    while not stopping.is_set():
        try:
            await backend.tasks.sweep()
        except ForetellError as error:
            _log.warning("sweep.failed", error=error.message)

        release_memory()
        try:
            await asyncio.wait_for(stopping.wait(), interval_seconds)
        except TimeoutError:
            continue  # the interval has passed


def release_memory() -> None:
    """Collect garbage, and return free memory pages to the system.

    Python collects garbage only when it allocates objects, so an idle process never does. Only
    with PYTHONMALLOC=malloc can all pages be returned: see docs/guides/server.md.
    """
    import ctypes

    gc.collect()
    malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if malloc_trim is not None:
        malloc_trim(0)
