"""The options and the callbacks of a local plan. A command needs them before the slow imports."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Self

from foretell.frozen import Frozen
from foretell.model.inputs.exports import ExportFile
from foretell.model.invocation import Invocation
from foretell.model.plan import InvocationId
from foretell.model.status.plan_report import PlanReport
from foretell.system.tree import WORKTREE

ProgressCallback = Callable[[str, int, int, str], None]
"""Called with (deployment name, settled invocations, total invocations, wait reason).

An invocation is one call of an agent for a target. The total is 0 if it's unknown. The wait reason
describes what an agent is waiting for, or is "" if there is nothing to report.
"""
ResultsCallback = Callable[
    [Sequence[PlanReport], Mapping[InvocationId, Invocation]], Awaitable[None]
]


def ignore_progress(deployment_name: str, done: int, total: int, wait_reason: str) -> None:
    """Show nothing."""


class LocalPlanOptions(Frozen):
    """The options of a plan on this machine.

    Attributes:
        inventory: The value of `--file`, or None for the default file, if it exists.
        base: A revision, or "" for the merge base with the default branch. With `--argocd`, ""
            plans all Applications.
        head: A revision, or `WORKTREE` to include uncommitted changes.
        deployment: The only deployment to plan, or "" for all.
        name: The only part to plan, such as an environment, or "" for all. See `names.py`.
        name_directories: The repository paths that `name` may mean, the most likely first.
        tag: The name of the planned version, or "" for the head's revision.
        context_lines: The number of unchanged lines around each change, or None for the default.
        plans_all: Also render the sources that the change can't affect.
        validates: Validate the changed objects with a local kube-apiserver and the Kyverno CLI.
        exports: The files of `--export`.
    """

    inventory: Path | None
    base: str
    head: str
    deployment: str = ""
    name: str = ""
    name_directories: tuple[str, ...] = ()
    tag: str = ""
    context_lines: int | None = None
    plans_all: bool = False
    validates: bool = True
    exports: tuple[ExportFile, ...] = ()

    @classmethod
    def for_revision(cls, inventory: Path | None, revision: str, name: str = "") -> Self:
        """Return the options to render only a head. They still need a commit as their base."""
        base = "HEAD" if revision == WORKTREE else revision
        return cls(inventory, base=base, head=revision, name=name)


class PlanObserver(Frozen):
    """Receives the output of a running plan.

    Attributes:
        log: Gets notes and warnings for the user.
        on_results: Each gets the finished plans, and their invocations with the whole, masked
            objects.
    """

    log: Callable[[str], None]
    progress: ProgressCallback = ignore_progress
    on_results: Sequence[ResultsCallback] = ()
