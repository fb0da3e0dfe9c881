"""A change to plan, and the account of its files once it's planned."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from foretell.discovery.questions import Question
from foretell.discovery.revisions import RepositoryOrigin
from foretell.engine.coverage.accounting import FileAccounting
from foretell.engine.coverage.checkouts import ComparedCheckouts
from foretell.engine.coverage.lines import locate_findings
from foretell.engine.store.rows import PlanInputs
from foretell.gate.blocking import mark_blocking_files
from foretell.gate.other_files import excuse_other_files
from foretell.kubernetes.renderers import find_file_renderer
from foretell.model.commit import ChangedFile
from foretell.model.inventory import CompareSettings, Policy
from foretell.model.summary import PlanReport
from foretell.system.reads import Changes


@dataclass(frozen=True, slots=True)
class PlannedChange:
    """What to plan for the `changes` between two revisions, and how to judge it.

    `inventory_path` is relative to the repository, and may not exist. `discovery` and `compare` are
    the base's settings. `inventory_changes` are those of `CommitReport`. `questions` and
    `assumptions` are those of `RevisionInventories`.
    """

    changes: Changes
    inventory_path: str
    workspace: str
    all_inputs: Sequence[PlanInputs]
    policies: Sequence[Policy]
    questions: Sequence[Question]
    origin: RepositoryOrigin
    discovery: Mapping[str, Any]
    compare: CompareSettings
    assumptions: Mapping[str, str]
    inventory_changes: tuple[str, ...] = ()

    @property
    def excluded(self) -> Sequence[str]:
        """The globs that discovery leaves out."""
        return list(self.discovery.get("exclude", ()))

    def list_open_questions(self, reports: Sequence[PlanReport]) -> tuple[str, ...]:
        """Return the questions, except those that the result of a target asks too."""
        targets = [rollup for report in reports for rollup in report.targets]
        assumed = {(rollup.target.resource_name,) for rollup in targets if rollup.assumptions}
        asked = {item.message for rollup in targets for item in rollup.target.invocations}
        questions = (item for item in self.questions if item.paths not in assumed)
        return tuple(item.text for item in questions if item.text not in asked)

    def account_for_files(self, reports: Sequence[PlanReport]) -> tuple[ChangedFile, ...]:
        """Return an entry for each changed file, given the finished report of each deployment."""
        checkouts = ComparedCheckouts(self.changes.base, self.changes.head, _name_renderer)
        accounting = FileAccounting(reports, self.all_inputs, checkouts, self.inventory_path)
        files = accounting.account_for(self.changes.files)
        targets = [rollup for report in reports for rollup in report.targets]
        files = locate_findings(files, targets, self.changes.base, self.changes.head)
        files = mark_blocking_files(files, self.policies, self.excluded, self.changes.head)
        return excuse_other_files(files, targets)


def _name_renderer(file_name: str) -> str:
    renderer = find_file_renderer(file_name)
    return renderer.name if renderer else ""
