"""`foretell operator`: run the Kubernetes operator."""

import asyncio
from typing import Annotated

import typer

from foretell.cli.shared.signals import make_stop_event
from foretell.errors import InvalidRequest
from foretell.operator.client.config import load_context
from foretell.system.log import configure_logging
from foretell.system.settings import read_settings


def operator(
    *,
    runner_image: Annotated[
        str,
        typer.Option(
            metavar="IMAGE",
            help="Foretell's container image, from which Jobs copy the runner. Required.",
        ),
    ] = "",
    namespace: Annotated[
        str, typer.Option("--namespace", "-n", metavar="NAME", help="The operator's own namespace.")
    ] = "captf-system",
    context: Annotated[
        str, typer.Option(metavar="NAME", help="The kubeconfig context to use.")
    ] = "",
    host: Annotated[
        str, typer.Option(metavar="ADDRESS", help="Address to listen on.")
    ] = "127.0.0.1",
    port: Annotated[
        int, typer.Option("--port", metavar="PORT", min=0, max=65535, help="Port of the webhook.")
    ] = 9443,
    metrics_port: Annotated[
        int,
        typer.Option(
            metavar="PORT", min=0, max=65535, help="Port of /metrics, /healthz and /readyz."
        ),
    ] = 8081,
) -> None:
    """Run the Kubernetes operator for TerraformPlans.

    It uses your kubeconfig, or the ServiceAccount of its pod. Foretell's Helm chart installs it.

    Example:  foretell operator --runner-image registry.example.com/foretell --host 0.0.0.0
    """
    if not runner_image:
        raise InvalidRequest("--runner-image is missing: pass Foretell's image, which Jobs need")

    from foretell.operator.setup import OperatorOptions, run_operator

    async def run() -> None:
        options = OperatorOptions(
            namespace=namespace,
            runner_image=runner_image,
            host=host,
            port=port,
            metrics_port=metrics_port,
        )
        await run_operator(load_context(context), options, make_stop_event())

    configure_logging(read_settings())
    asyncio.run(run())
