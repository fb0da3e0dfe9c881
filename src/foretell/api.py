"""Plan a commit from Python. Import these names from `foretell`: see docs/guides/python.md."""

import asyncio
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from foretell.bugs import unwrap
from foretell.errors import ForetellError, InvalidRequest, MachineFailure
from foretell.frozen import get_fields
from foretell.model.status.commit_report import CommitReport, Risk
from foretell.model.status.conclusion import Conclusion
from foretell.planning.local import plan_locally
from foretell.planning.options import LocalPlanOptions, PlanObserver
from foretell.report.document.encoding import encode, make_commit_document
from foretell.report.layout import ReportLayout
from foretell.report.markdown.commit import format_commit_comment
from foretell.system.quiet import LIBRARY_LOG, keep_quiet
from foretell.system.settings.read import read_settings
from foretell.system.tree import WORKTREE
from foretell.text.invisible import escape_invisible

__all__ = ["CommitReport", "Conclusion", "Report", "Risk", "plan", "plan_async"]


class Report(CommitReport):
    """The result of `plan`: the data of a `CommitReport`, and the command's output formats."""

    @property
    def headline(self) -> str:
        """The report's first line. Code in it is enclosed in backticks."""
        return ReportLayout(self).headline.text

    def to_markdown(self) -> str:
        """Return the pull request comment, as `foretell plan -o markdown` prints it."""
        return format_commit_comment(self)

    def to_json(self) -> str:
        """Return the JSON text that `foretell plan -o json` prints."""
        return escape_invisible(encode(make_commit_document(self)).decode())


def plan(
    path: str | os.PathLike[str] = ".",
    *,
    base: str | None = None,
    head: str | None = None,
    inventory: str | os.PathLike[str] | None = None,
    validate: bool = True,
) -> Report:
    """Compare two revisions of the git repository at `path`, as `foretell plan --local` does.

    Prints nothing. The repository is trusted: its inventory can read this process's environment,
    and run Terraform.

    Args:
        base: Defaults to the head's merge base with the default branch.
        head: Defaults to the files as they are now, including uncommitted changes.
        inventory: The config file, relative to `path`. Defaults to `foretell.yaml`.
        validate: Whether a private Kubernetes API server validates the changed objects.

    Raises:
        ForetellError: The repository, a revision, the inventory or a setting can't be read, or an
            event loop is running. The errors of single targets are in the report instead.
    """
    if _is_in_event_loop():
        raise InvalidRequest("plan() would block the running event loop: await plan_async()")
    return asyncio.run(
        plan_async(path, base=base, head=head, inventory=inventory, validate=validate)
    )


async def plan_async(
    path: str | os.PathLike[str] = ".",
    *,
    base: str | None = None,
    head: str | None = None,
    inventory: str | os.PathLike[str] | None = None,
    validate: bool = True,
) -> Report:
    """Like `plan`, in the caller's event loop. Canceling it stops the tools that it started."""
    if not os.path.isdir(path):
        raise InvalidRequest(f"{os.fspath(path)} isn't a directory: pass that of a git repository")

    file = None if inventory is None else Path(inventory)
    options = LocalPlanOptions(file, base or "", head or WORKTREE, validates=validate)
    with keep_quiet(), _convert_errors():
        report = await plan_locally(options, read_settings(), PlanObserver(_log_line), Path(path))
    return Report(**get_fields(report))


def _log_line(line: str) -> None:
    LIBRARY_LOG.log(logging.WARNING if line.startswith("warning: ") else logging.INFO, line)


def _is_in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


@contextmanager
def _convert_errors() -> Iterator[None]:
    """Unwrap a ForetellError from its exception group, and convert OSError to MachineFailure."""
    try:
        yield
    except (ExceptionGroup, OSError) as caught:
        error = unwrap(caught)
        if isinstance(error, OSError):
            raise MachineFailure(f"cannot plan on this machine: {error}") from error
        if isinstance(error, ForetellError):
            raise error from error.__cause__
        raise
