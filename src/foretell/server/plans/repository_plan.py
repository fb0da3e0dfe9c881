"""Convert the stored plan of a whole repository into a report for each deployment (ADR 26).

A *deployment* is an application or Terraform module, and a *target* is one deployment on one
resource, such as `web` on `prod-eu`. If a server reads the deployments from a repository, it stores
one plan with all their targets, plus a `RepositoryRecord` with their names and the changed files.
Comments and pages need a `CommitReport` instead, which has one `PlanReport` per deployment.

Such a plan runs in rounds. The *first round* plans the known targets. Later rounds check for
reverts, and render the changed files that no target has read.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from foretell.engine.planned import PlanInputs
from foretell.engine.store.interface import Tx
from foretell.engine.store.plans import RepositoryRecord
from foretell.model.commit import CommitReport
from foretell.model.invocation import Invocation
from foretell.model.plan import InvocationId, Plan, PlanStatus
from foretell.model.plan_report import PlanReport
from foretell.model.summary import summarize
from foretell.report.risk import assess_risk


@dataclass(frozen=True, slots=True)
class FirstRound:
    """A plan whose first round has finished.

    Attributes:
        workspace: The tenant's settings: its entry for the repository, and its policies.
        reports: One for each deployment in the repository.
    """

    plan: Plan
    workspace: PlanInputs
    record: RepositoryRecord
    reports: Sequence[PlanReport]


@dataclass(frozen=True, slots=True)
class ConcludedCommit:
    """The final report of a commit, and the agent calls of later rounds that returned results."""

    report: CommitReport
    invocations: Mapping[InvocationId, Invocation]


class RepositorySteps(Protocol):
    """Plans a pull request with its repository's own inventory.

    The methods raise InvalidRequest or AgentRejected if trying again doesn't help.
    """

    async def read_deployments(
        self, plan: Plan, workspace: PlanInputs
    ) -> tuple[Sequence[PlanInputs], RepositoryRecord]:
        """Return the inputs of each deployment that the repository lists or that is discovered."""

    async def conclude(self, first_round: FirstRound) -> ConcludedCommit:
        """Run the later rounds in memory, without saving anything."""


async def load_commit_report(tx: Tx, plan: Plan, plan_report: PlanReport) -> CommitReport:
    """Convert the report of any stored plan to a `CommitReport`.

    Only a completed plan gets a risk rating. It's computed on each load, because overriding a
    policy denial changes it.
    """
    commit_report = CommitReport.from_plan(plan_report)
    if plan_report.status is not PlanStatus.COMPLETED:
        return commit_report

    # The report is partial if selectors omit targets, or other plans cover parts of the repository.
    is_whole = not plan.request.has_selectors
    if record := await tx.get_repository_record(plan.id):
        commit_report = _make_repository_report(plan_report, record)
        is_whole = is_whole and not plan.request.webhook.other_deployment_count
    commit_report = replace(commit_report, is_whole=is_whole)
    return replace(commit_report, risk=assess_risk(commit_report))


def _make_repository_report(plan_report: PlanReport, record: RepositoryRecord) -> CommitReport:
    return CommitReport(
        tag=plan_report.tag,
        plans=tuple(split_by_deployment(plan_report, record)),
        files=record.files,
        ambiguities=record.ambiguities,
        github=plan_report.github,
        inventory_changes=record.inventory_changes,
        suggestions=record.suggestions,
    )


def split_by_deployment(plan_report: PlanReport, record: RepositoryRecord) -> list[PlanReport]:
    """Return a report for each deployment of the repository, even if it has no targets."""
    targets = defaultdict(list)
    for rollup in plan_report.targets:
        # A target carries its deployment's slug only in a report that mixes deployments.
        target = replace(rollup.target, deployment="")
        targets[rollup.target.deployment].append(replace(rollup, target=target, deployment=""))
    return [
        replace(
            plan_report,
            deployment_slug=slug,
            deployment_name=name,
            message="",
            targets=tuple(targets[slug]),
            summary=summarize(targets[slug]),
        )
        for slug, name in record.deployments.items()
    ]
