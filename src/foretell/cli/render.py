"""`foretell render`: print the objects that a revision deploys, or write them to a directory."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote

import typer

from foretell.cli.shared.local_plan import run_locally
from foretell.cli.shared.log import print_note
from foretell.cli.shared.options import EXIT_ERROR, CommandExit, InventoryOption, RevisionOption
from foretell.cli.shared.output import write
from foretell.errors import InvalidRequest
from foretell.planning.options import LocalPlanOptions
from foretell.planning.render import RenderedTarget, render_head
from foretell.system.tree import WORKTREE
from foretell.text.invisible import escape_invisible
from foretell.text.yaml import dump

_MAX_FILE_NAME_LENGTH = 200

_TargetObject = tuple[RenderedTarget, dict[str, Any]]
"""A Kubernetes object, after the target that deploys it."""


def render(
    name: Annotated[
        str, typer.Argument(help="A deployment, an environment, a cluster or an application.")
    ] = "",
    *,
    file: InventoryOption = None,
    revision: RevisionOption = WORKTREE,
    output_dir: Annotated[
        Path | None,
        typer.Option(metavar="DIRECTORY", help="Write each object to a file in a new directory."),
    ] = None,
    show_secrets: Annotated[
        bool, typer.Option("--show-secrets", help="Don't mask secrets.")
    ] = False,
) -> None:
    """Print the Kubernetes objects of a cluster or an application.

    NAME is any part of DEPLOYMENT/ENVIRONMENT/CLUSTER/APPLICATION, or the path of an overlay or
    chart. Without it, all are rendered.

    Exit codes: 1 if something can't be rendered, otherwise 0.
    """
    options = LocalPlanOptions.for_revision(file, revision)
    targets = run_locally(partial(render_head, options, name))

    objects = [
        (target, manifest)
        for target in targets
        for manifest in target.list_objects(shows_secrets=show_secrets)
    ]
    if output_dir:
        _write_files(objects, output_dir)
    else:
        for target, manifest in objects:
            heading = escape_invisible(target.full_name)
            write(f"---\n# {heading}\n{dump(manifest)}".removesuffix("\n"))

    problems = [
        f"{target.full_name}: {problem}"
        for target in targets
        for _, problem in target.list_problems()
    ]
    for problem in problems:
        print_note(f"error: {problem}")
    raise CommandExit(EXIT_ERROR if problems else 0)


def _write_files(objects: Sequence[_TargetObject], directory: Path) -> None:
    """Write each object to a file. The directory must be new, so that it has no stale files."""
    try:
        directory.mkdir(mode=0o700, parents=True)
        for target, manifest in objects:
            parts = (*target.names, _name_object(manifest))
            path = directory.joinpath(*map(_make_file_name, parts))
            path.parent.mkdir(parents=True, exist_ok=True)
            with open(f"{path}.yaml", "a") as file:  # hooks can share a name
                file.write(f"---\n{dump(manifest)}")
    except OSError as error:
        raise InvalidRequest(
            f"--output-dir: cannot create {directory}: {error.strerror}"
        ) from error


def _name_object(manifest: dict[str, Any]) -> str:
    """Return `KIND_NAMESPACE_NAME`, without the parts that the object lacks."""
    metadata = manifest["metadata"]
    parts = (manifest["kind"], metadata.get("namespace"), metadata.get("name"))
    return "_".join(str(part) for part in parts if part)


def _make_file_name(name: str) -> str:
    """Escape a name from the repository, so that it can't lead out of the directory.

    >>> _make_file_name("../web")
    '%2Fweb'
    """
    return quote(name, safe="")[:_MAX_FILE_NAME_LENGTH].lstrip(".")
