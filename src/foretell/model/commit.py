"""The report of a commit: the plans of all deployments, and an account of each changed file."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property

from foretell.model.approvers import ApproverRule
from foretell.model.changed_file import ChangedFile, Coverage
from foretell.model.conclusion import Conclusion, choose_conclusion, choose_exit_code, needs_comment
from foretell.model.plan import CommitRef, PlanStatus, ResultId
from foretell.model.plan_report import PlanReport
from foretell.model.rollup import TargetRollup
from foretell.model.summary import Summary, summarize
from foretell.model.summary_text import format_summary_line
from foretell.text.wording import pluralize


class Risk(StrEnum):
    """What merging a commit takes, the worst first. docs/guides/updates.md defines each."""

    BLOCKED = "blocked"
    UNKNOWN = "unknown"
    REVIEW = "review"
    ROUTINE = "routine"
    NONE = "none"


@dataclass(frozen=True, slots=True)
class InventorySuggestions:
    """The YAML that resolves a report's diagnostics and ambiguities, for the inventory at `path`.

    Unless it `is_needed`, it only removes notes.
    """

    path: str
    text: str
    is_needed: bool = True


@dataclass(frozen=True)
class CommitReport:
    """Everything that a commit changes, as every output shows it.

    `files` is empty if the changed files are unknown. `ambiguities` are the guesses of discovery
    that a person should confirm. `github` is set if the report is for a pull request.
    `inventory_changes` describe what a pull request changes in the inventory and its rules.
    """

    tag: str
    plans: tuple[PlanReport, ...]
    files: tuple[ChangedFile, ...] = ()
    ambiguities: tuple[str, ...] = ()
    github: CommitRef | None = None
    inventory_changes: tuple[str, ...] = ()
    base: str = field(default="", compare=False)
    """The commit that a CI job has compared its pull request with."""
    files_url: str = field(default="", compare=False)
    """The address on the forge to which a path is appended to see that file of the head."""
    risk: Risk | None = None
    """None until it's assessed."""
    lists_files: bool = field(default=True, compare=False)
    """False if the changed files are unknown, as opposed to none."""
    suggestions: InventorySuggestions | None = None
    is_whole: bool = field(default=True, compare=False)
    """False if the plan leaves out some deployments."""
    change_digest: str = field(default="", compare=False, repr=False)
    """In a CI job that is blocked: a digest of the changed files' contents. A squash keeps it."""
    approvals: Mapping[ResultId, str] = field(default_factory=dict, compare=False, repr=False)
    """The approvals of its results, including those that blocked targets withhold. Never shown."""
    approvers: tuple[ApproverRule, ...] = field(default=(), compare=False)
    """In a CI job: who must approve which environment, by the base and by the head."""

    @classmethod
    def from_plan(cls, plan: PlanReport) -> "CommitReport":
        """Return the report of a single plan, whose changed files are unknown."""
        return cls(plan.tag, (plan,), github=plan.github, lists_files=False)

    @property
    def title(self) -> str:
        """The name of the only deployment, or the number of deployments."""
        if len(self.plans) == 1:
            return self.plans[0].deployment_name
        return pluralize(len(self.plans), "deployment")

    @cached_property
    def targets(self) -> tuple[TargetRollup, ...]:
        """The targets of all plans. If there are several plans, each names its deployment."""
        if len(self.plans) == 1:
            return self.plans[0].targets
        names = [plan.deployment_name for plan in self.plans]
        targets: list[TargetRollup] = []
        for plan in self.plans:
            is_unique = names.count(plan.deployment_name) == 1
            name = plan.deployment_name if is_unique else plan.deployment_slug
            targets += (replace(rollup, deployment=name) for rollup in plan.targets)
        return tuple(targets)

    @cached_property
    def summary(self) -> Summary:
        """The counts over all plans."""
        return summarize(self.targets)

    @property
    def is_computing(self) -> bool:
        """Whether a plan hasn't ended yet."""
        return any(plan.status is PlanStatus.COMPUTING for plan in self.plans)

    @property
    def failed_plans(self) -> list[PlanReport]:
        """The plans that failed as a whole."""
        return [plan for plan in self.plans if plan.status is PlanStatus.FAILED]

    @property
    def uncovered_files(self) -> list[ChangedFile]:
        """The changed files that look like deployment input, but that no plan covers."""
        return [file for file in self.files if file.coverage is Coverage.NOT_COVERED]

    @property
    def blocking_files(self) -> list[ChangedFile]:
        """The files that fail the check, because no rule can see their effect."""
        return [file for file in self.files if file.blocks]

    @property
    def has_unplanned_changes(self) -> bool:
        """Whether something changes, or may change, that no target shows."""
        return bool(self.uncovered_files or self.inventory_changes)

    @property
    def conclusion(self) -> Conclusion | None:
        """The conclusion of the commit's check, or None while a plan is computing."""
        if self.is_computing:
            return None
        conclusions = {
            choose_conclusion(plan.status, plan.reason, plan.summary) for plan in self.plans
        }
        if self.has_unplanned_changes:
            conclusions.add(Conclusion.FAILURE if self.blocking_files else Conclusion.NEUTRAL)
        for conclusion in (Conclusion.FAILURE, Conclusion.CANCELED):
            if conclusion in conclusions:
                return conclusion
        if len(conclusions) > 1:
            return Conclusion.NEUTRAL
        return conclusions.pop() if conclusions else Conclusion.SUCCESS

    @property
    def needs_comment(self) -> bool:
        """Whether there is a change, a possible change, a warning or a failure to tell about."""
        return self.has_unplanned_changes or any(
            plan.message or needs_comment(plan.status, plan.reason, plan.summary)
            for plan in self.plans
        )

    def choose_exit_code(self, *, detailed: bool = False, allow_empty: bool = False) -> int:
        """Return the most severe exit code of the plans.

        A file that isn't covered counts as a possible change, and so does a changed inventory.
        """
        codes = {
            choose_exit_code(plan.status, plan.summary, detailed=detailed, allow_empty=allow_empty)
            for plan in self.plans
        }
        if self.blocking_files:
            codes.add(3)
        if self.has_unplanned_changes and detailed:
            codes.add(2)
        return next((code for code in (1, 3, 2) if code in codes), 0)

    def format_summary_line(self) -> str:
        """Summarize the targets in one line, and count the files that aren't covered."""
        line = format_summary_line(self.targets, self.summary) if self.plans else "nothing to plan"
        count = len(self.uncovered_files)
        return f"{line}, {pluralize(count, 'changed file')} not covered" if count else line

    def list_plan_messages(self) -> Iterator[tuple[PlanReport, str]]:
        """Yield the failure or warning of each plan. Among several, it names the deployment."""
        for plan in self.plans:
            message = describe_failure(plan) if plan.status is PlanStatus.FAILED else plan.message
            if len(self.plans) == 1:
                yield from [(plan, message)] if message else ()
            elif message or (plan.summary and not plan.summary.total):
                yield plan, f"{plan.deployment_name}: {message or 'no target selected'}"


def describe_failure(report: PlanReport) -> str:
    """Return why a plan failed, as `REASON: MESSAGE`. The text isn't escaped for Markdown."""
    return ": ".join(filter(None, (report.reason, report.message))) or "internal"
