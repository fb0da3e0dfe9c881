"""`foretell inventory discover`: show what discovery finds in the work tree."""

import asyncio
from collections import defaultdict
from dataclasses import replace
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from foretell.cli.repository import discover_work_tree, warn_about_old_name
from foretell.discovery.overrides import is_enabled
from foretell.discovery.repository import DiscoveredRepository
from foretell.discovery.stack_ambiguities import list_stack_ambiguities
from foretell.discovery.suggestions import format_suggestion, merge_suggestions
from foretell.discovery.target import DiscoveredTarget
from foretell.inventory.load import load_inventory
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files import BASE
from foretell.planning.local import locate_inventory
from foretell.text.invisible import escape_invisible
from foretell.text.wording import join_names
from foretell.text.yaml import dump

_HEADER = ("Deployment", "Environment", "Resource", "Agent", "Path")
_MAX_LISTED = 8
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
    file: Annotated[
        Path | None,
        typer.Option(
            "--file", "-f", metavar="PATH", help="The inventory with `discovery` settings."
        ),
    ] = None,
    output: Annotated[
        DiscoveryOutput, typer.Option("--output", "-o", help="yaml prints a full inventory.")
    ] = DiscoveryOutput.TABLE,
) -> None:
    """Show the targets that are discovered in this repository.

    Also shows the guesses that you should confirm.

    Examples:

      foretell inventory discover

      foretell inventory discover --output yaml > deployments.yaml
    """
    root, locator = locate_inventory(file)
    warn_about_old_name(locator, root)
    path = locator.find(root) or file
    settings = load_inventory([path]).discovery if path else DiscoveryModel()
    repository = asyncio.run(discover_work_tree(root, settings))
    if output is DiscoveryOutput.YAML:
        _print_inventory(repository)
        return
    for warning in repository.list_warnings():
        typer.echo(escape_invisible(warning), err=True)
    rows = (_make_row(target, repository) for target in repository.targets)
    _print_columns([_HEADER, *sorted(rows)])
    for ambiguity in repository.list_ambiguities():
        typer.echo(escape_invisible(f"ambiguous: {ambiguity.text}"))
    if suggestion := merge_suggestions(
        ambiguity.suggestion for ambiguity in repository.app_ambiguities
    ):
        typer.echo("\nTo resolve this, add this to the inventory:\n\ndiscovery:")
        for line in format_suggestion(suggestion):
            typer.echo(escape_invisible(f"  {line}"))
    if not settings.stacks and (lines := repository.format_stack_list()):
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
        else:
            targets.append(target)

    for url in repository.assumed_aliases:
        _warn(f"{url} seems to be this repository. If so, add it to `repoAliases`")

    items = replace(repository, targets=targets).describe(BASE)
    typer.echo(dump(items.content), nl=False)


def _warn(message: str) -> None:
    typer.echo(escape_invisible(f"warning: {message}"), err=True)


def _make_row(target: DiscoveredTarget, repository: DiscoveredRepository) -> tuple[str, ...]:
    paths = " ".join((target.path or ".", *target.files))
    return (
        target.deployment,
        target.environment,
        target.resource,
        _name_agent(target, repository),
        paths,
    )


def _name_agent(target: DiscoveredTarget, repository: DiscoveredRepository) -> str:
    return target.tool if is_enabled(target, repository.settings) else f"{target.tool} (off)"


def print_deployments(repository: DiscoveredRepository) -> None:
    """Print one line for each deployment, with its agent and its environments."""
    environments = defaultdict(set)
    for target in repository.targets:
        # The environment of a chart's defaults is only named after the repository.
        is_guessed = target.is_beside_values_files and not target.is_declared
        name = (
            target.report_names.destination
            if is_guessed and target.report_names
            else target.environment
        )
        environments[target.deployment, _name_agent(target, repository)].add(name)
    _print_columns(
        [
            (*key, join_names(sorted(names), _MAX_LISTED))
            for key, names in sorted(environments.items())
        ],
        indent="  ",
    )


def _print_columns(rows: list[tuple[str, ...]], indent: str = "") -> None:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        line = "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True))
        typer.echo(escape_invisible(indent + line.rstrip()))
