"""The plan of a whole repository: one plan, with the targets of all deployments in it (ADR 26)."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import Protocol

from foretell.engine.store.rows import PlanInputs, RepositoryFindings
from foretell.model.commit import ChangedFile
from foretell.model.inventory import Policy
from foretell.model.plan import Plan
from foretell.model.summary import PlanReport, summarize


class DeploymentReader(Protocol):
    """Reads the target branch and the result of merging a plan's pull request.

    The methods raise InvalidRequest or AgentRejected if trying again doesn't help.
    """

    async def read_deployments(
        self, plan: Plan, workspace: PlanInputs
    ) -> tuple[Sequence[PlanInputs], RepositoryFindings]:
        """Return the inputs of each deployment that the repository lists or that is discovered."""

    async def account_for_files(
        self,
        plan: Plan,
        findings: RepositoryFindings,
        reports: Sequence[PlanReport],
        policies: Sequence[Policy],
    ) -> tuple[ChangedFile, ...]:
        """Return an entry for each changed file, given the finished report of each deployment."""


def split_by_deployment(report: PlanReport, findings: RepositoryFindings) -> list[PlanReport]:
    """Return a report for each deployment of the repository, as a pipeline has them."""
    targets = defaultdict(list)
    for rollup in report.targets:
        targets[rollup.target.deployment].append(replace(rollup, deployment=""))
    return [
        replace(
            report,
            deployment_slug=slug,
            deployment_name=name,
            message="",
            targets=tuple(targets[slug]),
            summary=summarize(targets[slug]),
        )
        for slug, name in findings.deployments.items()
    ]
