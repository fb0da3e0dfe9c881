"""`foretell inventory import`: import an inventory from another system."""

import asyncio
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer

from foretell.cli.shared.options import CaFileOption, RepoOption
from foretell.errors import ForetellError, InvalidRequest
from foretell.kubernetes.argocd.application import ApplicationSummary
from foretell.kubernetes.argocd.inventory import build_inventory, build_manifest
from foretell.kubernetes.argocd.repository import FileTree, is_same_repository
from foretell.planning.argocd.applications import (
    fetch_applications,
    make_argo_server,
    read_file_tree,
)
from foretell.system.git.changes import read_origin_url
from foretell.system.tree import find_work_tree
from foretell.text.wording import pluralize
from foretell.text.yaml import dump

app = typer.Typer(help="Import an inventory from another system.", no_args_is_help=True)

STDOUT = "-"


@app.command("argo-cd")
def import_argo_cd(
    *,
    argocd: Annotated[
        str,
        typer.Option(
            "--argocd", metavar="URL", envvar="ARGOCD_SERVER", help="The URL or host of Argo CD."
        ),
    ],
    repo: RepoOption,
    workspace: Annotated[
        str,
        typer.Option(
            "--workspace", "-w", metavar="NAME", help="The workspace to write into the inventory."
        ),
    ] = "",
    ca_file: CaFileOption = "",
    file: Annotated[
        str,
        typer.Option(
            "--file", "-f", metavar="FILE", help="The file to write, or - for standard output."
        ),
    ] = STDOUT,
) -> None:
    """Write an inventory of a repository's Argo CD Applications.

    Each directory of the repository becomes a deployment, each Application a target, and each
    AppProject an environment. Set ARGOCD_AUTH_TOKEN to a token that can read Applications.

    Example:  foretell inventory import argo-cd --argocd argocd.example.com --repo shop/platform
    """
    argo_cd_server = make_argo_server(argocd, ca_file)
    applications = asyncio.run(fetch_applications(argo_cd_server, repo))
    document = build_inventory(
        applications,
        server=argo_cd_server.url,
        repository=repo,
        workspace=workspace,
        ca_file=argo_cd_server.ca_file,
        tree=asyncio.run(_read_file_tree_of_clone(repo)),
    )

    _write(dump(document), file)
    if file != STDOUT:
        directory_count = len({application.path for application in applications})
        typer.echo(
            f"{file}: {pluralize(len(applications), 'Application')} in "
            f"{pluralize(directory_count, 'directory', 'directories')}",
            err=True,
        )
    _warn_about_secrets(applications)


async def _read_file_tree_of_clone(repository: str) -> FileTree | None:
    """Return the files at HEAD, or None if this command runs outside a clone of `repository`."""
    with suppress(ForetellError):
        clone = find_work_tree(Path.cwd())
        if is_same_repository(repository, await read_origin_url(clone)):
            return await read_file_tree(clone, "HEAD")
    return None


def _warn_about_secrets(applications: Sequence[ApplicationSummary]) -> None:
    """Warn if Applications have plain-text passwords, because the inventory copies them."""
    from foretell.kubernetes.argocd.server.application_diff import (
        has_plaintext_secrets,  # slow to import
    )

    names = [
        application.name
        for application in applications
        if has_plaintext_secrets(build_manifest(application))
    ]
    if names:
        typer.echo(
            f"warning: the inventory contains plain-text passwords from {', '.join(names)}. Move "
            "them to a Secret, or don't share the file",
            err=True,
        )


def _write(text: str, file: str) -> None:
    if file == STDOUT:
        sys.stdout.write(text)
        return

    try:
        Path(file).write_text(text, encoding="utf-8")
    except OSError as error:
        raise InvalidRequest(f"cannot write {file}: {error.strerror}") from error
