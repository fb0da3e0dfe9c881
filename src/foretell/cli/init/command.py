"""`foretell init`: write an inventory, and show the first plan."""

import asyncio
import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from foretell.cli.shared.editor_schema import SCHEMA_FILE, format_schema
from foretell.cli.shared.local_plan import run_locally
from foretell.cli.shared.options import EXIT_ERROR, CommandExit, Output, get_command_name
from foretell.cli.shared.output import write_report
from foretell.cli.shared.repository import discover_work_tree
from foretell.cli.shared.target_tables import print_deployments
from foretell.discovery.init.starter import format_starter_inventory
from foretell.discovery.overrides import is_enabled
from foretell.discovery.repository import DiscoveredRepository
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.errors import InvalidRequest
from foretell.inventory.load.schema import DEFAULT_FILE, DiscoveryModel
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.summary_text import format_target_name
from foretell.planning.example_change import choose_example_change
from foretell.planning.local import plan_locally
from foretell.planning.options import LocalPlanOptions
from foretell.reasons import Reason
from foretell.system.tree import WORKTREE, find_work_tree
from foretell.text.invisible import escape_invisible


def init(
    *,
    file: Annotated[
        Path,
        typer.Option(
            "--file",
            "-f",
            metavar="PATH",
            help="The configuration file to write, in a git repository.",
        ),
    ] = Path(DEFAULT_FILE),
    force: Annotated[bool, typer.Option("--force", help="Replace an existing file.")] = False,
    plan: Annotated[bool, typer.Option("--plan/--no-plan", help="Show the first plan.")] = True,
) -> None:
    """Write foretell.yaml for this repository, and show the first plan.

    Finds Helm charts with their values files, Kustomize overlays, plain manifests, Flux and
    Argo CD objects, and Terraform configurations. It needs no cluster, and doesn't run Terraform.

    The new file has drafts of your Kubernetes targets and your Terraform stacks. They have no
    effect until you confirm them.

    Examples:

      foretell init

      foretell init --file deploy/foretell.yaml --no-plan
    """
    if os.path.lexists(file) and not force:
        raise InvalidRequest(f"{file} already exists: replace it with --force, or use --file")
    root = find_work_tree(file.parent.resolve())

    repository = asyncio.run(discover_work_tree(root, DiscoveryModel()))
    if not repository.targets:
        raise InvalidRequest(
            f"found no chart, kustomization, manifest or Terraform configuration in {root}. To "
            "see an example inventory, run `foretell demo --keep DIRECTORY`"
        )

    schema_file = file.with_name(SCHEMA_FILE)
    _replace_file(file, format_starter_inventory(repository, SCHEMA_FILE))
    _replace_file(schema_file, format_schema() + "\n")
    typer.echo(f"Wrote {file}, and {schema_file} for your editor.")
    _print_discovered(repository, file)

    targets = [target for target in repository.targets if is_enabled(target, repository.settings)]
    exit_code = _show_first_plan(root, file, targets) if plan and targets else 0
    _print_next_steps(file)
    raise CommandExit(exit_code)


def _replace_file(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)  # writing to a symbolic link could overwrite any file
    path.write_text(text, "utf-8")


def _print_discovered(repository: DiscoveredRepository, file: Path) -> None:
    """Print the deployments, and what the user has to confirm in `file`."""
    typer.echo("Foretell has found these deployments:\n")
    print_deployments(repository)

    if repository.app_targets:
        typer.echo(
            f"\nThese are guesses. For exact plans, check and uncomment the draft in {file}."
        )
    if any(target.tool is Tool.TERRAFORM for target in repository.targets):
        typer.echo(
            f"\nTo plan Terraform, correct the list of stacks in {file}, and set `enabled: true`."
        )


def _print_next_steps(file: Path) -> None:
    option = "" if file == Path(DEFAULT_FILE) else f" --file {file}"
    typer.echo(f"\nCheck {file}, and commit both files. Then change a file, and run:\n")
    typer.echo(f"    {get_command_name()} plan{option}")


def _show_first_plan(root: Path, file: Path, targets: Sequence[DiscoveredTarget]) -> int:
    """Plan the new inventory, print the reports, and return the exit code."""
    example = asyncio.run(choose_example_change(root, targets))
    if example is None:
        typer.echo("\nThe repository has no commit to compare with yet.")
        return 0

    typer.echo(f"\nPlanning {escape_invisible(example.description)}\n")
    options = LocalPlanOptions(file, base=example.base, head=WORKTREE, plans_all=example.is_empty)
    report = run_locally(partial(plan_locally, options))

    # A plan doesn't fail for an error that its base has too. But the purpose of planning unchanged
    # files is to check that they render, so these errors count here.
    errors = _list_render_errors(report) if example.is_empty else []
    if errors:
        for error in errors:
            typer.echo(escape_invisible(error))
        return EXIT_ERROR

    write_report(report, Output.TABLE)
    return report.choose_exit_code()


def _list_render_errors(report: CommitReport) -> list[str]:
    """Return a line for each render error that the planned change didn't cause."""
    errors = []
    for rollup in report.targets:
        for diagnostic in rollup.diagnostics:
            if diagnostic.reason is Reason.OLD_ERROR:
                errors.append(
                    f"{format_target_name(rollup)} can't be rendered: {diagnostic.detail}"
                )
    return errors
