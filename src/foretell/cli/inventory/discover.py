"""`foretell inventory discover`: show what discovery finds in the work tree.

*Discovery* detects the charts, overlays and Terraform stacks of a repository, so that the inventory
doesn't have to list them.
"""

import asyncio
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from foretell.cli.shared.repository import discover_work_tree
from foretell.cli.shared.target_tables import print_targets
from foretell.discovery.commands import format_render_command
from foretell.discovery.overrides import is_enabled
from foretell.discovery.repository import DiscoveredRepository
from foretell.discovery.stack_ambiguities import list_stack_ambiguities
from foretell.frozen import replace
from foretell.inventory.load import load_inventory
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import BASE
from foretell.planning.local import locate_inventory
from foretell.text.invisible import escape_invisible
from foretell.text.yaml import dump

_STACKS_HEADER = """
The Terraform stacks above are guesses. To correct them, and to turn Terraform on, add this list to
the inventory:

discovery:
  stacks:"""


class DiscoveryOutput(StrEnum):
    """The formats of `foretell inventory discover`."""

    TABLE = "table"
    YAML = "yaml"


def discover(
    *,
    file: Annotated[
        Path | None,
        typer.Option(
            "--file", "-f", metavar="PATH", help="The inventory with `discovery` settings."
        ),
    ] = None,
    output: Annotated[
        DiscoveryOutput,
        typer.Option("--output", "-o", help="The output format. yaml prints a full inventory."),
    ] = DiscoveryOutput.TABLE,
) -> None:
    """Show the targets that are discovered in this repository.

    Also shows the command that renders each Kubernetes target, and notes on unplanned stacks.

    Examples:

      foretell inventory discover

      foretell inventory discover --output yaml > deployments.yaml
    """
    root, locator = locate_inventory(file)
    if path := locator.find(root):  # `--file` if it was passed, and otherwise the default file
        settings = load_inventory([path]).discovery
    elif file:  # it's missing, which loading reports
        settings = load_inventory([file]).discovery
    else:
        settings = DiscoveryModel()
    repository = asyncio.run(discover_work_tree(root, settings))

    if output is DiscoveryOutput.YAML:
        _print_inventory(repository)
        return

    for warning in repository.list_warnings():
        typer.echo(escape_invisible(warning), err=True)
    for problem in repository.list_entry_problems():
        _warn(problem)
    print_targets(repository)
    _print_commands(repository)
    _print_ambiguities(repository)
    if not settings.stacks:
        _print_guessed_stacks(repository)


def _print_commands(repository: DiscoveredRepository) -> None:
    targets = sorted(repository.app_targets, key=lambda target: target.names)
    if targets:
        typer.echo("\nCompare these commands with your pipeline:\n")
    for target in targets:
        command = format_render_command(target, repository.settings)
        typer.echo(escape_invisible(f"# {target.title}"))
        typer.echo(escape_invisible(command))


def _print_ambiguities(repository: DiscoveredRepository) -> None:
    for ambiguity in repository.list_ambiguities():
        typer.echo(escape_invisible(f"ambiguous: {ambiguity.text}"))


def _print_guessed_stacks(repository: DiscoveredRepository) -> None:
    if lines := repository.format_stack_list():
        typer.echo(_STACKS_HEADER)
        for line in lines:
            typer.echo(escape_invisible(f"    {line}"))


def _print_inventory(repository: DiscoveredRepository) -> None:
    """Print the targets as an inventory, and warn about the guesses that it can't express."""
    settings = repository.settings
    targets = []
    for target in repository.targets:
        # A listed stack counts as confirmed, so an ambiguous one must not be listed.
        ambiguity = next(list_stack_ambiguities(target, settings), None)
        if ambiguity and is_enabled(target, settings):
            _warn(f"{target.identifier} is left out. {ambiguity}")
        elif names := target.report_names:  # in an inventory, its destination is no longer a guess
            names = replace(names, rendered_path="", rendered_values="")
            targets.append(replace(target, report_names=names))
        else:
            targets.append(target)

    for url in repository.assumed_aliases:
        _warn(f"{url} seems to be this repository. If so, add it to `repoAliases`")

    items = replace(repository, targets=targets).describe(BASE)
    typer.echo(dump(items.content), nl=False)


def _warn(message: str) -> None:
    typer.echo(escape_invisible(f"warning: {message}"), err=True)
