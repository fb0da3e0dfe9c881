"""`CommitReport`: all plans of a commit, combined into one check result and one exit code.

A commit has one plan for each deployment, and a plan has a result for each target. Changes that no
plan shows count too: if no target reads an edited values file, the check is neutral even though all
plans are empty.

`planning/commit.py` builds the report, and `report/` formats it as text, Markdown, HTML and JSON.
`foretell.api` returns it to other Python programs, so its names are public.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property

from foretell.frozen import replace
from foretell.model.finding import Check
from foretell.model.inputs.apply_order import OrderSettings
from foretell.model.inputs.approvers import ApproverRule
from foretell.model.inputs.context import Checkout, Revisions
from foretell.model.inputs.inventory import RepositorySettings
from foretell.model.plan import (
    CommitRef,
    InvocationId,
    PlanStatus,
    ResultId,
    TargetId,
    UnusedPolicy,
)
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.conclusion import (
    EXIT_BLOCKED,
    EXIT_CHANGES,
    EXIT_ERROR,
    EXIT_OK,
    Conclusion,
    choose_exit_code,
    needs_comment,
)
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup, list_blocking_verdicts
from foretell.model.status.summary import Summary, summarize
from foretell.model.status.summary_text import format_summary_line
from foretell.reasons import Consequence
from foretell.text.wording import pluralize

_EXIT_CODES_WORST_FIRST = (EXIT_ERROR, EXIT_BLOCKED, EXIT_CHANGES, EXIT_OK)


class Risk(StrEnum):
    """The risk of merging a commit, highest first. See docs/guides/integrations.md."""

    BLOCKED = "blocked"
    """A plan has an error, the change will fail to deploy, or a mandatory rule denies it."""
    UNKNOWN = "unknown"
    """The effect of a part of the change couldn't be determined."""
    REVIEW = "review"
    """Any other change that is neither routine nor without effect."""
    ROUTINE = "routine"
    """Only the versions of the same images and charts go up."""
    NONE = "none"
    """Only documentation changes, or the rendered objects stay the same."""


@dataclass(frozen=True, slots=True)
class EntryProblem:
    """A mistake in the inventory's list `key`, such as an entry that matches nothing.

    Unless it `fails` the check, it's a warning.
    """

    message: str
    fails: bool
    key: str = "discovery.apps"


@dataclass(frozen=True)  # no slots, because `cached_property` needs a `__dict__`
class CommitReport:
    """Everything that a commit changes.

    Attributes:
        tag: The name of the planned version, such as a commit id.
        ambiguities: Notes from discovery, such as why a changed Terraform stack isn't planned.
        github: The commit and pull request to report on. Also used for GitLab and Gitea.
        inventory_changes: Messages about edits to Foretell's own configuration and policy rules.
        base: In CI, the id of the commit that the pull request was compared with.
        files_url: The prefix of links to files, such as `https://github.com/acme/shop/blob/SHA/`.
        risk: The result of `planning/risk.py`, or None if it hasn't been assessed.
        lists_files: False with a server's own inventory. `files` then has only those with a remark.
        is_whole: Whether all targets are known to be planned, unlike with `--deployment`.
        change_digest: In a blocked CI job, a hash of the changed files' contents. Overrides are
            tied to it instead of the commit id, so they survive a squash.
        approvals: The hash that authorizes applying each Terraform result. Never show these: they
            include the hashes that are withheld from the results of blocked targets.
        plan_facts: The `KindResult.plan_facts` of each result that has them.
        waiting: In CI, the unaffected stacks that an earlier merge may have yet to change.
        has_guessed_stacks: Whether auto-detection has chosen the Terraform stacks.
        approvers: In CI, the approval rules of both the base and the head.
        order: In CI, the settings for the order of applies.
        to_destroy: The removed Terraform stacks that the change asks to destroy.
        unused_policies: The mandatory policies that select no target. Empty for a partial plan.
        selected_name: The NAME of `foretell plan NAME`, or "".
        left_out: The targets that this name excludes, such as `web/prod/eu-1`. They may change.
    """

    tag: str
    plans: tuple[PlanReport, ...]
    files: tuple[ChangedFile, ...] = ()
    ambiguities: tuple[str, ...] = ()
    github: CommitRef | None = None
    inventory_changes: tuple[str, ...] = ()
    base: str = field(default="", compare=False)
    files_url: str = field(default="", compare=False)
    risk: Risk | None = None
    lists_files: bool = field(default=False, compare=False)
    is_whole: bool = field(default=False, compare=False)
    change_digest: str = field(default="", compare=False, repr=False)
    approvals: Mapping[ResultId, str] = field(default_factory=dict, compare=False, repr=False)
    plan_facts: Mapping[ResultId, object] = field(default_factory=dict, compare=False, repr=False)
    waiting: frozenset[TargetId] = field(default=frozenset(), compare=False, repr=False)
    approvers: tuple[ApproverRule, ...] = field(default=(), compare=False)
    order: OrderSettings = field(default=OrderSettings(), compare=False, repr=False)
    entry_problems: tuple[EntryProblem, ...] = ()
    has_guessed_stacks: bool = field(default=False, compare=False)
    to_destroy: frozenset[InvocationId] = field(default=frozenset(), compare=False)
    unused_policies: tuple[UnusedPolicy, ...] = ()
    selected_name: str = ""
    left_out: tuple[str, ...] = ()

    @classmethod
    def from_plan(cls, plan: PlanReport) -> CommitReport:
        """Return the report of a single plan, whose changed files are unknown."""
        return cls(plan.tag, (plan,), github=plan.github, lists_files=False)

    @property
    def title(self) -> str:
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
        return summarize(self.targets)

    @property
    def is_computing(self) -> bool:
        return any(plan.status is PlanStatus.COMPUTING for plan in self.plans)

    @property
    def failed_plans(self) -> list[PlanReport]:
        """The plans that failed as a whole. An error in one target doesn't fail its plan."""
        return [plan for plan in self.plans if plan.status is PlanStatus.FAILED]

    @property
    def uncovered_files(self) -> list[ChangedFile]:
        """The changed files that look like deployment input, but that no plan covers."""
        return [file for file in self.files if file.coverage is Coverage.NOT_COVERED]

    @property
    def blocking_files(self) -> list[ChangedFile]:
        """The uncovered files that fail the check, because they may bypass a mandatory rule."""
        return [file for file in self.files if file.blocks]

    @property
    def excluded_files(self) -> list[ChangedFile]:
        """The changed deployment input that isn't planned, because the inventory excludes it."""
        return [file for file in self.files if file.coverage is Coverage.EXCLUDED]

    @property
    def unseen_files(self) -> list[ChangedFile]:
        """The edited files that have no visible effect on any target."""
        return [file for file in self.files if file.is_overridden]

    @property
    def unread_data_files(self) -> list[ChangedFile]:
        """The changed data files that no target reads, but a script may deploy."""
        return [file for file in self.files if file.is_unread_data]

    @property
    def names_unread_files(self) -> bool:
        """Whether the footer names files that may be deployed, although no plan shows them."""
        return bool(self.unread_data_files or self.excluded_files)

    @property
    def has_failing_entry(self) -> bool:
        """Whether a wrong entry of the inventory fails the check."""
        return any(problem.fails for problem in self.entry_problems)

    @property
    def has_errors(self) -> bool:
        """Whether planning or a rule ended in an error, or a required check couldn't run."""
        has_errored = self.summary.errored or self.summary.validation_errors
        if has_errored or self.failed_plans or self.has_failing_entry:
            return True
        verdicts = list_blocking_verdicts(self.targets)
        return any(verdict.is_finding and verdict.rule == Check.NOT_CHECKED for verdict in verdicts)

    @property
    def needs_fix(self) -> bool:
        """Whether something that nobody can override blocks the commit."""
        verdicts = list_blocking_verdicts(self.targets)
        has_final_denial = any(not verdict.override_requirement.role for verdict in verdicts)
        return self.has_errors or has_final_denial or bool(self.blocking_files)

    @property
    def has_unplanned_changes(self) -> bool:
        """Whether the commit may have effects that appear in no target's diff."""
        files = self.uncovered_files or self.unseen_files
        return bool(files or self.inventory_changes or self.changed_outside_diff)

    @cached_property
    def changed_outside_diff(self) -> list[TargetRollup]:
        """The targets with a change that only a diagnostic reports."""
        return [
            rollup for rollup in self.targets if Consequence.OUTSIDE_DIFF in rollup.consequences
        ]

    @property
    def conclusion(self) -> Conclusion | None:
        """The conclusion of the commit's check, or None while a plan is computing."""
        if self.is_computing:
            return None

        conclusions = {plan.conclusion for plan in self.plans}
        if self.has_unplanned_changes:
            conclusions.add(Conclusion.FAILURE if self.blocking_files else Conclusion.NEUTRAL)
        if self.entry_problems:
            conclusions.add(Conclusion.FAILURE if self.has_failing_entry else Conclusion.NEUTRAL)

        if Conclusion.FAILURE in conclusions:
            return Conclusion.FAILURE
        if Conclusion.CANCELED in conclusions:
            return Conclusion.CANCELED
        if len(conclusions) > 1:  # for example, one plan has changes and another has none
            return Conclusion.NEUTRAL
        return conclusions.pop() if conclusions else Conclusion.SUCCESS

    @property
    def needs_comment(self) -> bool:
        """Whether there is a change, a possible change, a warning or a failure to report."""
        has_warnings = any(Consequence.WARNING in rollup.consequences for rollup in self.targets)
        has_remark = self.names_unread_files or self.entry_problems or has_warnings
        if self.has_unplanned_changes or has_remark or self.unused_policies:
            return True
        return any(
            plan.message or needs_comment(plan.status, plan.reason, plan.summary)
            for plan in self.plans
        )

    def choose_exit_code(self, *, detailed: bool = False, allow_empty: bool = False) -> int:
        """Return the exit code of `foretell plan`: the most severe one of all plans and files.

        Args:
            detailed: Return 2 instead of 0 if there are changes, or possible changes.
            allow_empty: Don't treat a plan without targets as an error.
        """
        codes = {
            choose_exit_code(plan.status, plan.summary, detailed=detailed, allow_empty=allow_empty)
            for plan in self.plans
        }
        if self.has_failing_entry:
            codes.add(EXIT_ERROR)
        if self.blocking_files:
            codes.add(EXIT_BLOCKED)
        if self.has_unplanned_changes and detailed:
            codes.add(EXIT_CHANGES)
        return min(codes, key=_EXIT_CODES_WORST_FIRST.index, default=EXIT_OK)

    def format_summary_line(self) -> str:
        """Summarize the targets in one line, and count the files that aren't covered."""
        line = format_summary_line(self.targets, self.summary) if self.plans else "nothing to plan"
        count = len(self.uncovered_files)
        return f"{line}, {pluralize(count, 'changed file')} not covered" if count else line

    def list_plan_messages(self) -> Iterator[tuple[PlanReport, str]]:
        """Yield each plan's failure or warning, prefixed by its deployment if there are several."""
        for plan in self.plans:
            message = describe_failure(plan) if plan.status is PlanStatus.FAILED else plan.message
            if len(self.plans) == 1:
                if message:
                    yield plan, message
            elif message:
                yield plan, f"{plan.deployment_name}: {message}"
            elif plan.summary and plan.summary.total == 0:
                yield plan, f"{plan.deployment_name}: no target selected"


def describe_failure(report: PlanReport) -> str:
    """Return why a plan failed, as `REASON: MESSAGE`. The text isn't escaped for Markdown."""
    return ": ".join(filter(None, (report.reason, report.message))) or "internal"


@dataclass(frozen=True, slots=True)
class RepositoryRecord:
    """The report data of a whole repository's plan, other than its targets.

    Attributes:
        deployments: The name of each deployment, by slug.
        ambiguities: Messages about uncertain guesses of auto-detection.
        inventory_changes: Descriptions of the pull request's edits to the inventory.
        files: The changed files, and whether a target covers them.
        below: For a stacked pull request, the base of its own change.
    """

    settings: RepositorySettings
    revisions: Revisions
    deployments: Mapping[str, str]
    ambiguities: tuple[str, ...] = ()
    inventory_changes: tuple[str, ...] = ()
    files: tuple[ChangedFile, ...] = ()
    entry_problems: tuple[EntryProblem, ...] = ()
    below: Checkout | None = None
