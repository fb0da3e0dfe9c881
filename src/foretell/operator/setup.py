"""Set up and run the Kubernetes operator."""

import asyncio
import socket
from dataclasses import dataclass

import structlog

from foretell.operator.certificate import Certificate
from foretell.operator.client.client import connect
from foretell.operator.client.config import Context
from foretell.operator.election import Election
from foretell.operator.endpoints import make_monitoring_app, make_webhook_app
from foretell.operator.manager import Manager
from foretell.system.clock import SystemClock
from foretell.system.http_server import serve_app
from foretell.system.ids import new_id

_log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class OperatorOptions:
    """The flags of `foretell operator`."""

    namespace: str
    runner_image: str
    host: str
    port: int
    metrics_port: int


async def run_operator(context: Context, options: OperatorOptions, stopping: asyncio.Event) -> None:
    """Serve the webhook until `stopping` is set. Reconcile while this replica is the leader."""
    clock = SystemClock()
    identity = f"{socket.gethostname()}_{new_id()}"
    async with connect(context) as client:
        user = await client.fetch_username()
        election = Election(client, clock, options.namespace, identity)
        certificate = Certificate(client, clock, options.namespace)
        await certificate.refresh()

        # `/readyz` reports the current manager's errors. This first one never runs, so it has none.
        manager = Manager(client, clock, options.runner_image)

        async def lead() -> None:
            nonlocal manager
            manager = Manager(client, clock, options.runner_image)  # each term starts afresh
            await manager.run()

        webhook_app = make_webhook_app(user)
        monitoring_app = make_monitoring_app(lambda: manager.watch_errors.values())
        async with (
            serve_app(webhook_app, options.host, options.port, certificate.tls) as webhook,
            serve_app(monitoring_app, options.host, options.metrics_port) as monitoring,
            asyncio.TaskGroup() as group,
        ):
            _log.info("operator.started", user=user, webhook=webhook, monitoring=monitoring)
            renewal_task = group.create_task(certificate.run())
            election_task = group.create_task(election.run(lead))
            await stopping.wait()
            renewal_task.cancel()
            election_task.cancel()
