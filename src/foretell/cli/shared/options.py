"""Options, exit codes and the program's name, for all commands. Must be quick to import."""

import os
import shutil
import sys
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Final

import typer

from foretell.errors import InvalidRequest
from foretell.text.durations import EXPECTED_DURATION, parse_duration

EXIT_ERROR: Final = 1
EXIT_CHANGES: Final = 2
EXIT_DENIED: Final = 3
DEFAULT_SERVER: Final = "http://127.0.0.1:8080"

ServerOption = Annotated[
    str, typer.Option("--server", metavar="URL", envvar="FORETELL_URL", help="The server's URL.")
]
EnvironmentSelectorOption = Annotated[
    str, typer.Option(metavar="CEL", help="Only the environments that match. Default: all.")
]
ResourceSelectorOption = Annotated[
    str, typer.Option(metavar="CEL", help="Only the resources that match. Default: all.")
]
TokenOption = Annotated[
    str,
    typer.Option(
        "--token",
        metavar="TOKEN",
        envvar="FORETELL_TOKEN",
        help="The API token. Prefer the environment variable: other users can see arguments.",
    ),
]
WorkspaceOption = Annotated[
    str,
    typer.Option(
        "--workspace",
        "-w",
        metavar="NAME",
        envvar="FORETELL_WORKSPACE",
        help="The workspace's slug or id.",
    ),
]
RevisionOption = Annotated[
    str, typer.Option("--revision", metavar="REVISION", help="The revision to render.")
]
InventoryOption = Annotated[
    Path | None,
    typer.Option(
        "--file",
        "-f",
        metavar="PATH",
        show_default="foretell.yaml, if it exists",
        help="Foretell's configuration: a file or a directory.",
    ),
]
ValidateOption = Annotated[
    bool,
    typer.Option(
        "--validate/--no-validate",
        help="Validate the changed objects with a local kube-apiserver and the Kyverno CLI.",
    ),
]
ContextLinesOption = Annotated[
    int | None,
    typer.Option(
        min=0, metavar="NUMBER", help="Unchanged lines around each change.", show_default="3"
    ),
]
RepoOption = Annotated[
    str,
    typer.Option("--repo", metavar="OWNER/NAME", help="The repository, as OWNER/NAME or URL."),
]
CaFileOption = Annotated[
    str,
    typer.Option("--ca-file", metavar="FILE", help="CA certificates to verify the Argo CD server."),
]
DeploymentOption = Annotated[
    str,
    typer.Option(
        "--deployment",
        "-d",
        metavar="NAME",
        envvar="FORETELL_DEPLOYMENT",
        help="The deployment's slug or id.",
    ),
]


def parse_duration_option(text: str) -> timedelta:
    """Parse an option's value, such as `30m`. Raises a usage error if it's invalid."""
    duration = parse_duration(text)
    if duration is None:
        raise typer.BadParameter(EXPECTED_DURATION)
    return duration


def is_on_command_line(context: typer.Context, parameter_name: str) -> bool:
    """Return whether the user passed the option. An environment variable doesn't count."""
    source = context.get_parameter_source(parameter_name)
    return source is not None and source.name == "COMMANDLINE"


class Output(StrEnum):
    """The formats of a report."""

    TABLE = "table"
    MARKDOWN = "markdown"
    HTML = "html"
    JSON = "json"


@dataclass(frozen=True, slots=True, repr=False)
class Server:
    """A server's URL and its API token. It isn't `Frozen`, so that `--help` needs no msgspec."""

    url: str
    token: str


def require_options(*, hint: str = "", **options: str) -> None:
    """Raise InvalidRequest if any of `options` is empty. Only for commands that use a server.

    `hint` is appended to the error message.
    """
    missing = [f"--{name}" for name, value in options.items() if not value]
    if missing:
        raise InvalidRequest(f"to use a server, pass {', '.join(missing)}{hint}")


class CommandExit(Exception):
    """Exits the program with an exit code, after the command has printed everything."""

    def __init__(self, code: int) -> None:
        super().__init__(code)
        self.code = code


def get_command_name(*, absolute: bool = False) -> str:
    """Return the command that runs this program: its name if it's on PATH, otherwise its path.

    Set `absolute` if the command has to work in another directory.
    """
    program = sys.argv[0]
    installed_path = shutil.which("foretell")
    if os.path.basename(program) != "foretell":
        return "foretell"
    if installed_path is not None and os.path.realpath(installed_path) == os.path.realpath(program):
        return "foretell"
    return os.path.abspath(program) if absolute else program
