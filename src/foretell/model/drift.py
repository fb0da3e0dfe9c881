"""Drift: the changes that plans show although the files haven't changed."""

from dataclasses import dataclass, replace
from enum import Enum, auto

from foretell.model.commit import CommitReport
from foretell.model.digest import digest
from foretell.model.plan import PlanStatus
from foretell.model.rollup import aggregate_target
from foretell.model.state import remove_approvals
from foretell.model.summary import TargetCategory, classify_target, summarize
from foretell.model.summary_text import format_target_names
from foretell.text.wording import join_names, pluralize

_MAX_NAMES = 5


class DriftStatus(Enum):
    """The result over all targets. An incomplete check may have found drift too."""

    NO_DRIFT = auto()
    DRIFT = auto()
    INCOMPLETE = auto()


@dataclass(frozen=True, slots=True)
class DriftReport:
    """`report` has the checked targets. `unchecked` names the deployments that have others."""

    report: CommitReport
    unchecked: tuple[str, ...] = ()

    @classmethod
    def from_plans(cls, report: CommitReport) -> "DriftReport":
        """Set the unsupported targets aside, and remove the approvals, which nobody reviews."""
        plans, unchecked = [], []
        for plan in report.plans:
            targets = tuple(
                aggregate_target(remove_approvals(rollup.target))
                for rollup in plan.targets
                if classify_target(rollup) is not TargetCategory.UNSUPPORTED
            )
            if len(targets) < len(plan.targets):
                unchecked.append(plan.deployment_name)
            if plan.status is not PlanStatus.COMPLETED:
                plans.append(plan)
            elif targets:
                plans.append(replace(plan, targets=targets, summary=summarize(targets)))
        return cls(CommitReport(report.tag, tuple(plans)), tuple(dict.fromkeys(unchecked)))

    @property
    def status(self) -> DriftStatus:
        """INCOMPLETE unless there are targets, and each has a known result."""
        summary = self.report.summary
        if self.report.failed_plans or not 0 < summary.total == summary.changed + summary.unchanged:
            return DriftStatus.INCOMPLETE
        return DriftStatus.DRIFT if summary.changed else DriftStatus.NO_DRIFT

    @property
    def headline(self) -> str:
        """The result in a few words, such as "Drift in 2 of 12 targets"."""
        summary = self.report.summary
        targets = pluralize(summary.total, "target")
        if self.status is DriftStatus.NO_DRIFT:
            return f"No drift in {targets}"
        if not summary.changed:
            return "Drift is unknown, because the check is incomplete"
        drift = f"Drift in {summary.changed} of {targets}"
        return drift if self.status is DriftStatus.DRIFT else f"{drift}, and maybe in more"

    def describe_unchecked(self) -> str:
        """Return a sentence about the deployments that can't show drift, or ""."""
        return (
            f"Not checked: {join_names(self.unchecked, _MAX_NAMES)}. Foretell detects drift only "
            "for Terraform deployments whose plans are turned on."
            if self.unchecked
            else ""
        )

    def compute_digest(self) -> str:
        """Hash the masked findings. The commit and error messages, which vary, don't count."""
        targets = self.report.targets
        findings = [
            (name, classify_target(rollup), rollup.diff)
            for name, rollup in zip(format_target_names(targets), targets, strict=True)
            if classify_target(rollup) is not TargetCategory.UNCHANGED
        ]
        failed = [plan.deployment_slug for plan in self.report.failed_plans]
        return digest("drift1", findings, failed)
