"""`foretell agents`: list the installed agents."""

import typer

from foretell.cli.shared.options import EXIT_ERROR, CommandExit
from foretell.system.settings import read_settings


def agents() -> None:
    """List the agents: the plug-ins for Helm, Terraform and other tools.

    Also shows how helm and other tools are isolated from the network. Exits with 1 if an agent
    can't be loaded. The other agents still work.
    """
    from foretell.engine.local import find_installed_agents
    from foretell.system.isolation.process import describe_network_isolation

    registry = find_installed_agents(read_settings())
    for name in registry.list_types():
        typer.echo(name)
    typer.echo(f"Network isolation of renders: {describe_network_isolation()}")
    for entry_point, problem in registry.list_problems().items():
        typer.echo(f"foretell: {entry_point} can't be loaded: {problem}", err=True)
    if registry.list_problems():
        raise CommandExit(EXIT_ERROR)
