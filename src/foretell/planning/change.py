"""A change to plan, and the coverage of its files once it's planned."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.revisions import RepositoryOrigin
from foretell.engine.coverage.calculator import CoverageCalculator
from foretell.engine.coverage.checkouts import ComparedCheckouts
from foretell.engine.coverage.lines import locate_findings
from foretell.engine.store.rows import PlanInputs
from foretell.errors import InvalidRequest
from foretell.kubernetes.renderers import find_file_renderer
from foretell.model.approvers import ApproverRule
from foretell.model.commit import ChangedFile
from foretell.model.context import Checkout
from foretell.model.diagnostic import Assumption
from foretell.model.inventory import CompareSettings, Policy
from foretell.model.summary import PlanReport
from foretell.planning.blocking import mark_blocking_files
from foretell.planning.other_files import exempt_other_files
from foretell.system.reads import Changes
from foretell.text.nested import get_map


@dataclass(frozen=True, slots=True)
class PlannedChange:
    """What to plan for the `changes` between `base` and `head`, and how to evaluate it.

    `inventory_paths` has the inventory's path in the head, and then the one in the base if that
    differs. They are relative to the repository, and may not exist. `warnings` are about the
    inventory of a pull request, for the log.

    `discovery` and `compare` are the base's settings. `inventory_changes` are those of
    `CommitReport`. `ambiguities`, `assumptions`, `proposals` and `guessed_defaults` are those of
    `RevisionInventories`. If a pull request changes the policies, `head_policies` has those that
    apply after its merge. `approvers` has a pull request's approver rules from both revisions.
    """

    base: Checkout
    head: Checkout
    changes: Changes
    inventory_paths: Sequence[str]
    workspace: str
    all_inputs: Sequence[PlanInputs]
    policies: Sequence[Policy]
    ambiguities: Sequence[Ambiguity]
    origin: RepositoryOrigin
    discovery: Mapping[str, Any]
    compare: CompareSettings
    assumptions: Mapping[str, Assumption]
    inventory_changes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    approvers: tuple[ApproverRule, ...] = ()
    head_policies: Sequence[Policy] = ()
    proposals: Mapping[str, tuple[str, Any]] | None = None
    guessed_defaults: Mapping[str, frozenset[str]] = field(default_factory=dict)

    @property
    def excluded(self) -> Sequence[str]:
        """The globs that discovery leaves out."""
        return list(self.discovery.get("exclude", ()))

    @property
    def undeployed(self) -> Sequence[str]:
        """Those globs, and the ones that `discovery.apps` gives no environment."""
        lines = get_map(self.discovery, "apps", "paths")
        paths = (path.strip("/") for path, line in lines.items() if not line["environments"])
        return [*self.excluded, *paths]

    @property
    def tag(self) -> str:
        """The version to plan. Uncommitted files get the base's, so that it isn't a change."""
        return self.head.revision or self.base.revision

    def select_deployments(self, slug: str) -> tuple[list[PlanInputs], list[PlanInputs]]:
        """Return the inputs of the deployment `slug`, or of all if it's "", and the others.

        Raises InvalidRequest if there is no such deployment.
        """
        selected, others = [], []
        for inputs in self.all_inputs:
            if slug in ("", inputs.deployment.slug):
                selected.append(inputs)
            else:
                others.append(inputs)
        if slug and not selected:
            available = ", ".join(inputs.deployment.slug for inputs in others) or "none"
            raise InvalidRequest(f"the inventory has no deployment {slug!r} (it has: {available})")
        return selected, others

    def get_inputs(self, slug: str) -> PlanInputs:
        """Return the inputs of one of its deployments."""
        return next(inputs for inputs in self.all_inputs if inputs.deployment.slug == slug)

    def list_open_ambiguities(self, reports: Sequence[PlanReport]) -> tuple[str, ...]:
        """Return the ambiguities, except those that a target's result already reports."""
        assumed_paths, asked = set[tuple[str, ...]](), set[str]()
        for report in reports:
            for rollup in report.targets:
                asked.update(diagnostic.detail for diagnostic in rollup.diagnostics)
                if rollup.assumptions:
                    assumed_paths.add((rollup.target.resource_name,))
        texts = []
        for ambiguity in self.ambiguities:
            if ambiguity.paths not in assumed_paths and ambiguity.text not in asked:
                texts.append(ambiguity.text)
        return tuple(texts)

    def compute_coverage(self, reports: Sequence[PlanReport]) -> tuple[ChangedFile, ...]:
        """Return an entry for each changed file, given the finished report of each deployment."""
        checkouts = ComparedCheckouts(self.changes.base, self.changes.head, _name_renderer)
        calculator = CoverageCalculator(reports, self.all_inputs, checkouts, self.inventory_paths)
        files = calculator.compute(self.changes.files)
        targets = [rollup for report in reports for rollup in report.targets]
        files = locate_findings(files, targets, self.changes.base, self.changes.head)
        files = mark_blocking_files(files, self.policies, self.undeployed, self.changes.head)
        return exempt_other_files(files, targets, is_discovered=self.proposals is not None)


def _name_renderer(file_name: str) -> str:
    renderer = find_file_renderer(file_name)
    return renderer.name if renderer else ""
