"""`foretell serve`, `worker` and `migrate`: run and update a server."""

import asyncio
from typing import Annotated

import typer

from foretell.cli.shared.signals import make_stop_event
from foretell.errors import InvalidRequest
from foretell.system.log import configure_logging
from foretell.system.settings import Settings, read_settings


def serve(
    *,
    host: Annotated[
        str | None, typer.Option(metavar="ADDRESS", help="Address to listen on.")
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(
            "--port",
            metavar="PORT",
            min=0,
            max=65535,
            help="Port to listen on. 0 uses a free port.",
        ),
    ] = None,
    demo: Annotated[
        bool, typer.Option("--demo", help="Add the example of `foretell demo` as workspace demo.")
    ] = False,
    first_token: Annotated[
        bool,
        typer.Option(help="Create and print an admin token if the database never had a token."),
    ] = True,
) -> None:
    """Run the API, the web UI and a worker in one process.

    Without FORETELL_DATABASE_URL, it starts an embedded database. The first start prints
    an admin token. To add workers, run `foretell worker` on other machines.

    Examples:

      foretell serve --port 8080

      foretell serve --demo
    """
    options = {"host": host, "port": port}
    overrides = {name: value for name, value in options.items() if value is not None}
    settings = read_settings().model_copy(update=overrides)
    asyncio.run(_serve(settings, demo=demo, first_token=first_token))


async def _serve(settings: Settings, *, demo: bool, first_token: bool) -> None:
    from foretell.cli.demo.server import prepare_demo_settings, start_demo
    from foretell.server.auth.tokens import ensure_first_token
    from foretell.server.setup import open_backend, run_service, serve_api

    configure_logging(settings)
    if demo:
        settings = await prepare_demo_settings(settings)

    # Listen first: if the port is in use, no token is created and the demo isn't reset.
    async with open_backend(settings) as backend, serve_api(backend) as url:
        token = await ensure_first_token(backend.store, backend.clock) if first_token else None
        if token is not None:
            typer.echo(f"The first admin token, shown only once:\n\n    {token}\n")
        typer.echo(f"Foretell listens on {url}")
        if demo:
            typer.echo(await start_demo(backend, url))

        await run_service(backend, make_stop_event())
        typer.echo("Foretell has stopped")


def worker() -> None:
    """Run an additional worker for a server.

    Needs the FORETELL_DATABASE_URL and the FORETELL_SECRET_KEY of the server. References to
    secrets are resolved on this machine, so the variables and files must exist here.

    Example:  FORETELL_DATABASE_URL=postgresql://… foretell worker
    """
    settings = read_settings()
    if settings.database_url is None:
        raise InvalidRequest("set FORETELL_DATABASE_URL to the database that the server uses")
    asyncio.run(_run_worker(settings))


async def _run_worker(settings: Settings) -> None:
    from foretell.server.setup import open_backend, run_service, serve_metrics

    configure_logging(settings)
    async with open_backend(settings) as backend, serve_metrics(backend) as url:
        if url:
            typer.echo(f"Metrics are at {url}")
        typer.echo("The worker is running. Press Ctrl-C to stop")
        await run_service(backend, make_stop_event())


def migrate(
    *,
    new_secret_key: Annotated[
        bool,
        typer.Option(
            "--new-secret-key",
            help="Replace a lost secret key with this machine's key.",
        ),
    ] = False,
) -> None:
    """Migrate the database schema.

    Uses FORETELL_DATABASE_URL. `serve` and `worker` also do this when they start.

    Example:  FORETELL_DATABASE_URL=postgresql://… foretell migrate
    """
    from foretell.server.store.migrate import migrate as run_migrations

    settings = read_settings()
    if new_secret_key:
        from foretell.server.setup import replace_installation_key

        _confirm_new_key(settings)
        asyncio.run(replace_installation_key(settings))
        typer.echo("the installation has a new secret key: copy it to every worker")
        return

    if settings.database_url is None:
        raise InvalidRequest(
            "set FORETELL_DATABASE_URL. An embedded database is migrated when the server starts"
        )
    new_revision = run_migrations(settings.database_url.get_secret_value())
    if new_revision:
        typer.echo(f"migrated the database to the schema {new_revision}")
    else:
        typer.echo("the database is already up to date")


def _confirm_new_key(settings: Settings) -> None:
    source = "FORETELL_SECRET_KEY" if settings.secret_key else f"the key in {settings.data_dir}"
    typer.confirm(
        f"Stop all servers and workers first. Use {source} from now on?",
        abort=True,
    )
