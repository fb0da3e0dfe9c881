"""The options and the log of commands that run Terraform: `foretell apply` and `runner`."""

from contextlib import suppress
from datetime import timedelta
from typing import Annotated, Any, Final

import typer

from foretell.cli.shared.options import parse_duration_option
from foretell.terraform.execution.result import ErrorKind, RunError
from foretell.text.invisible import escape_invisible

_ERROR_HEADINGS: Final = {
    ErrorKind.IMAGE_LAYOUT: "Cannot use the image",
    ErrorKind.STEP: "Step {step} failed",
    ErrorKind.INTERRUPTED: "Interrupted at step {step}",
    ErrorKind.BLOCKED: "Apply blocked",
    ErrorKind.PLAN_CHANGED: "Apply stopped: plan changed",
}


def _make_timeout_option(default: str, description: str) -> Any:
    """Return an option for a duration. It has the default, so its parameter must not have one."""
    return typer.Option(
        default_factory=lambda: default,
        show_default=default,
        parser=parse_duration_option,
        metavar="DURATION",
        help=description,
    )


LockTimeout = Annotated[timedelta, _make_timeout_option("5m", "Wait this long for the state lock.")]
StopTimeout = Annotated[
    timedelta,
    _make_timeout_option("1m", "How long Terraform has to stop between SIGTERM and SIGKILL."),
]
BackendConfig = Annotated[
    list[str] | None,
    typer.Option(metavar="KEY=VALUE", help="KEY=VALUE or a file, for `init`. Repeatable."),
]


def describe_error(error: RunError) -> str:
    """Return the error of a run as a log message."""
    return f"{_ERROR_HEADINGS[error.kind].format(step=error.step)}: {error.tail}"


def log(text: str) -> None:
    """Print to standard error. A closed pipe is ignored, so that it can't abort an apply."""
    with suppress(OSError):
        typer.echo("\n".join(map(escape_invisible, text.split("\n"))), err=True)
