"""The plan of a whole repository: one plan, with the targets of all deployments in it (ADR 26)."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Protocol

from foretell.engine.store.interface import Tx
from foretell.engine.store.rows import PlanInputs, RepositoryRecord
from foretell.model.commit import CommitReport
from foretell.model.plan import InvocationId, Plan, PlanStatus
from foretell.model.result import Invocation
from foretell.model.summary import PlanReport, summarize
from foretell.report.risk import assess_risk


@dataclass(frozen=True, slots=True)
class FirstRound:
    """A plan whose invocations have settled, with a report for each of its deployments.

    `workspace` has the workspace's deployment for the repository, and its policies.
    """

    plan: Plan
    workspace: PlanInputs
    record: RepositoryRecord
    reports: Sequence[PlanReport]


@dataclass(frozen=True, slots=True)
class ConcludedCommit:
    """The report of a commit, and those invocations of its later rounds that have results."""

    report: CommitReport
    invocations: Mapping[InvocationId, Invocation]


class RepositorySteps(Protocol):
    """Plans a pull request with its repository's own inventory. `planning/server.py` implements it.

    The methods raise InvalidRequest or AgentRejected if trying again doesn't help.
    """

    async def read_deployments(
        self, plan: Plan, workspace: PlanInputs
    ) -> tuple[Sequence[PlanInputs], RepositoryRecord]:
        """Return the inputs of each deployment that the repository lists or that is discovered."""

    async def conclude(self, first_round: FirstRound) -> ConcludedCommit:
        """Finish the plan as a pipeline does after its first round. It saves nothing."""


async def load_commit_report(tx: Tx, plan: Plan, report: PlanReport) -> CommitReport:
    """Return a stored report in the form that a pipeline has.

    Only a completed plan has a risk, and only that of a whole repository has changed files. The
    risk isn't stored with them, because an override changes it.
    """
    commit = CommitReport.from_plan(report)
    if report.status is not PlanStatus.COMPLETED:
        return commit

    is_whole = not plan.request.has_selectors
    if record := await tx.get_repository_record(plan.id):
        commit = _make_repository_report(report, record)
        is_whole = is_whole and not plan.request.webhook.other_deployment_count
    commit = replace(commit, is_whole=is_whole)
    return replace(commit, risk=assess_risk(commit))


def _make_repository_report(report: PlanReport, record: RepositoryRecord) -> CommitReport:
    return CommitReport(
        tag=report.tag,
        plans=tuple(split_by_deployment(report, record)),
        files=record.files,
        ambiguities=record.ambiguities,
        github=report.github,
        inventory_changes=record.inventory_changes,
        suggestions=record.suggestions,
    )


def split_by_deployment(report: PlanReport, record: RepositoryRecord) -> list[PlanReport]:
    """Return a report for each deployment of the repository, as a pipeline has them."""
    targets = defaultdict(list)
    for rollup in report.targets:
        target = replace(rollup.target, deployment="")
        targets[rollup.target.deployment].append(replace(rollup, target=target, deployment=""))
    return [
        replace(
            report,
            deployment_slug=slug,
            deployment_name=name,
            message="",
            targets=tuple(targets[slug]),
            summary=summarize(targets[slug]),
        )
        for slug, name in record.deployments.items()
    ]
