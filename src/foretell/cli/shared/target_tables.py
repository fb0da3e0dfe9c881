"""Print the targets that are discovered in a repository, for `init` and `inventory discover`."""

from collections import defaultdict
from collections.abc import Sequence

import typer

from foretell.discovery.overrides import is_enabled
from foretell.discovery.repository import DiscoveredRepository
from foretell.discovery.target import DiscoveredTarget
from foretell.text.invisible import escape_invisible
from foretell.text.wording import join_names

_HEADER = ("Deployment", "Environment", "Resource", "Agent", "Path")
_MAX_LISTED_ENVIRONMENTS = 8


def print_targets(repository: DiscoveredRepository) -> None:
    """Print a table with one line for each target."""
    rows = (_make_row(target, repository) for target in repository.targets)
    _print_columns([_HEADER, *sorted(rows)])


def print_deployments(repository: DiscoveredRepository) -> None:
    """Print one line for each deployment, with its agent and its environments."""
    environments = defaultdict(set)
    for target in repository.targets:
        agent = _name_agent(target, repository)
        environments[target.deployment, agent].add(_name_environment(target))

    rows = [
        (deployment, agent, join_names(sorted(names), _MAX_LISTED_ENVIRONMENTS))
        for (deployment, agent), names in sorted(environments.items())
    ]
    _print_columns(rows, indent="  ")


def _make_row(target: DiscoveredTarget, repository: DiscoveredRepository) -> tuple[str, ...]:
    paths = " ".join((target.path or ".", *target.input_files))
    return (
        target.deployment,
        target.environment,
        target.resource,
        _name_agent(target, repository),
        paths,
    )


def _name_agent(target: DiscoveredTarget, repository: DiscoveredRepository) -> str:
    return target.tool if is_enabled(target, repository.settings) else f"{target.tool} (off)"


def _name_environment(target: DiscoveredTarget) -> str:
    # A chart with values files can also get a target for its default values. That target's
    # environment is just named after the repository, so show the name that reports use.
    if target.is_beside_values_files and target.report_names:
        return target.report_names.destination
    return target.environment


def _print_columns(rows: Sequence[tuple[str, ...]], indent: str = "") -> None:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        line = "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True))
        typer.echo(escape_invisible(indent + line.rstrip()))
