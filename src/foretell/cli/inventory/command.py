"""`foretell inventory`: check inventory files, and apply them to a server."""

import asyncio
import shlex
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from foretell.cli.inventory import discover, import_argocd
from foretell.cli.shared.client import open_client
from foretell.cli.shared.editor_schema import format_schema
from foretell.cli.shared.options import DEFAULT_SERVER, Server, ServerOption, TokenOption
from foretell.cli.shared.repository import (
    add_discovered_items,
    discover_work_tree,
    list_default_files,
)
from foretell.errors import InvalidRequest, NotFound, Problem
from foretell.inventory.bundle import merge_files
from foretell.inventory.load import DeploymentTargets, LoadedInventory, load_inventory
from foretell.inventory.load.schema import DEFAULT_FILE, DiscoveryModel
from foretell.kubernetes.ignore_rules import check_jq
from foretell.planning.approvers import check_approvers
from foretell.system.settings import read_settings
from foretell.system.tree import find_work_tree
from foretell.text.invisible import escape_invisible
from foretell.text.urls import remove_credentials
from foretell.text.version_labels import abbreviate_version
from foretell.text.wording import pluralize

app = typer.Typer(
    help="Check foretell.yaml, list what it deploys, or send it to a server.", no_args_is_help=True
)
app.add_typer(import_argocd.app, name="import")
app.command("discover")(discover.discover)

Files = Annotated[
    list[Path],
    typer.Argument(
        default_factory=list_default_files,
        show_default=DEFAULT_FILE,
        help="YAML files, or directories of them.",
    ),
]
_MAX_LISTED_DEPLOYMENTS = 20


@app.command("schema")
def schema() -> None:
    """Print the JSON Schema of inventory files, for editors.

    Example:  foretell inventory schema > .foretell.schema.json
    """
    typer.echo(format_schema())


@app.command("validate")
def validate(files: Files) -> None:
    """Check inventory files, and count the targets.

    Shows each problem with file, line and field. To check policy rules, use `foretell policy
    check`.

    Example:  foretell inventory validate
    """
    loaded = _load_and_check(files, allows_discovery=True)
    _check_discovery_paths(loaded.discovery, files[0])
    if loaded.approvers:
        check_approvers(loaded.approvers, add_discovered_items(loaded, files[0]))

    _print_summary(loaded)


def _check_discovery_paths(settings: DiscoveryModel, file: Path) -> None:
    """Raise InvalidRequest for a bad template in `apps` or `stacks`, or a path that's missing."""
    if not (settings.apps or settings.stacks):
        return

    try:
        root = find_work_tree(file.resolve())
    except InvalidRequest:
        typer.echo(
            f"warning: {file} isn't in a git repository, so its paths aren't checked", err=True
        )
        return

    repository = asyncio.run(discover_work_tree(root, settings))
    missing_stacks = dict.fromkeys(repository.stacks.list_missing_paths())
    problems = [*missing_stacks, *repository.list_entry_problems()]
    if problems:
        raise InvalidRequest("\n".join(f"{file}: {problem}" for problem in problems))


def _print_summary(loaded: LoadedInventory) -> None:
    inventory = loaded.inventory
    if not loaded.lists_deployments:
        source = "`discovery.apps`" if loaded.discovery.app_list else "auto-detection"
        policies = pluralize(len(inventory.policies), "policy", "policies")
        typer.echo(f"workspace {loaded.workspace}: {policies}, and targets from {source}")
        typer.echo("To see the targets, run `foretell inventory discover`")
        return

    counts = (
        pluralize(len(inventory.deployments), "deployment"),
        pluralize(len(inventory.environments), "environment"),
        pluralize(len(inventory.resources), "resource"),
        pluralize(len(inventory.agents), "job agent"),
        pluralize(len(inventory.policies), "policy", "policies"),
    )
    typer.echo(f"workspace {loaded.workspace}: {', '.join(counts)}")

    for slug in sorted(loaded.targets)[:_MAX_LISTED_DEPLOYMENTS]:
        typer.echo(f"{slug}: {_describe_targets(loaded.targets[slug])}")
    unlisted_count = len(loaded.targets) - _MAX_LISTED_DEPLOYMENTS
    if unlisted_count > 0:
        typer.echo(f"and {unlisted_count} more deployments")


def _describe_targets(selection: DeploymentTargets) -> str:
    """Count the targets by environment: `3 targets (production 2, staging 1)`."""
    counts = Counter(target.environment.name for target in selection.targets)
    breakdown = ", ".join(f"{name} {count}" for name, count in sorted(counts.items()))
    return pluralize(len(selection.targets), "target") + (f" ({breakdown})" if breakdown else "")


@app.command("diff")
def diff(
    files: Files,
    *,
    server: ServerOption = DEFAULT_SERVER,
    token: TokenOption = "",
) -> None:
    """Show what applying the files would change on a server.

    Example:  foretell inventory diff workspace.yaml --server https://foretell.example.com
    """
    _send_inventory(files, Server(server, token), dry_run=True)


@app.command("apply")
def apply(
    files: Files,
    *,
    create_workspace: Annotated[
        bool,
        typer.Option(
            "--create-workspace",
            help="Create a missing workspace. Needs an admin token for all workspaces.",
        ),
    ] = False,
    server: ServerOption = DEFAULT_SERVER,
    token: TokenOption = "",
) -> None:
    """Replace the inventory on a server with the files.

    Items that aren't in the files are deleted.

    Example:  foretell inventory apply workspace.yaml --create-workspace
    """
    _send_inventory(files, Server(server, token), dry_run=False, create_workspace=create_workspace)


def _send_inventory(
    files: list[Path], server: Server, *, dry_run: bool, create_workspace: bool = False
) -> None:
    """Validate the files, send them to the server, and print the changes and warnings."""
    loaded = _load_and_check(files)
    text = merge_files(files, loaded.inventory)
    response = asyncio.run(
        _put_inventory(
            server, loaded.workspace, text, dry_run=dry_run, create_workspace=create_workspace
        )
    )
    _print_response(response, loaded, server)


def _print_response(response: Mapping[str, Any], loaded: LoadedInventory, server: Server) -> None:
    """Print the changes, restored records and warnings that the server has returned."""
    for change in response["changes"]:
        fields = f" ({', '.join(change['fields'])})" if change["fields"] else ""
        typer.echo(f"{change['action']} {change['kind']}/{change['ref']}{fields}")
    if not response["changes"]:
        typer.echo("no changes")
    _print_restored_records(response.get("restoredRecords", ()), server)

    # The server also returns the warnings that `_load_and_check` has printed. Skip those.
    printed = {warning.message for warning in loaded.warnings}
    for warning in response["warnings"]:
        if warning["message"] not in printed:
            typer.echo(f"warning: {Problem(**warning)}", err=True)


def _print_restored_records(records: Sequence[Mapping[str, Any]], server: Server) -> None:
    """Print each record and, except in a dry run, the commands that delete them."""
    for record in records:
        target = f"{record['environment']}/{record['resource']}"
        version = abbreviate_version(record["tag"])
        line = f"restore the record of {record['deployment']} on {target}: {version}"
        typer.echo(escape_invisible(line))

    paths = [record["deletePath"] for record in records if record["deletePath"]]
    if paths:
        typer.echo(
            "\nIf a target no longer runs that version, for example because it was rebuilt, delete "
            "its record:"
        )
    for path in paths:
        url = shlex.quote(remove_credentials(server.url).rstrip("/") + path)
        typer.echo(f'  curl -fsS -X DELETE {url} -H "Authorization: Bearer $FORETELL_TOKEN"')


async def _put_inventory(
    server: Server, workspace: str, text: str, *, dry_run: bool, create_workspace: bool
) -> Mapping[str, Any]:
    """Send the inventory. If the workspace is missing and may be created, do that and retry."""
    async with open_client(server.url, server.token) as client:
        try:
            return await client.put_inventory(workspace, text, dry_run=dry_run)
        except NotFound as error:
            if not create_workspace:
                hint = "To create it, run `foretell inventory apply --create-workspace`"
                raise NotFound(f"{error}. {hint}") from None

        await client.put_workspace(workspace)
        return await client.put_inventory(workspace, text)


def _load_and_check(files: list[Path], *, allows_discovery: bool = False) -> LoadedInventory:
    """Load and validate the inventory, and print its warnings.

    Args:
        allows_discovery: Accept an inventory that has `discovery` settings, but no items.
    """
    from foretell.engine.local import find_installed_agents

    loaded = load_inventory(files, agents=find_installed_agents(read_settings()))
    uses_discovery = allows_discovery and loaded.has_discovery_key
    if loaded.inventory.is_empty and not uses_discovery:
        raise InvalidRequest(f"The inventory is empty: {', '.join(map(str, files))}")

    asyncio.run(check_jq(loaded.jq_expressions))
    for warning in loaded.warnings:
        typer.echo(f"warning: {warning}", err=True)
    return loaded
