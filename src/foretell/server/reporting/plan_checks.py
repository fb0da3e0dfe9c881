"""Choose the checks that show a server's plan on GitHub, with their ids and names.

A plan gets one check per target, so that a branch protection rule can require each of them. Above a
limit, all targets share a *combined* check.
"""

from collections.abc import Sequence

from foretell.forges.check_names import (
    choose_deployment_name,
    make_external_id,
    make_plan_check_name,
    make_target_check_names,
)
from foretell.frozen import Frozen, replace
from foretell.model.plan import PlanRequest, PlanStatus
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup, group_applications
from foretell.model.status.summary import summarize
from foretell.report.markdown.check import CheckContent, make_plan_check, make_target_check


class NamedCheck(Frozen):
    """A check to write. `external_id` identifies it in the database and on GitHub."""

    external_id: str
    name: str
    content: CheckContent


class PlanChecks(Frozen):
    """Makes the checks of one plan.

    Attributes:
        prefix: The first word of each check's name.
        limit: With more targets than this, or more deployments in the repository, the check is
            combined.
        has_duplicate_name: Whether the workspace has another deployment with the same name.
    """

    request: PlanRequest
    report: PlanReport
    prefix: str
    limit: int
    has_duplicate_name: bool

    def make_all(self) -> list[NamedCheck]:
        """Return one check per target, or a combined check if there would be none or too many."""
        report = self.report
        if report.summary is None and report.status is PlanStatus.COMPUTING:
            return []  # the targets aren't known yet

        deployment_count = (self.request.webhook.other_deployment_count or 0) + 1
        groups = group_applications(report.targets)
        if not groups or len(groups) > self.limit or deployment_count > self.limit:
            return [self.make_combined(make_plan_check(report))]

        deployment_name = self._choose_deployment_name() if deployment_count > 1 else ""
        targets = [target for target, _ in groups]
        names = make_target_check_names(self.prefix, targets, deployment_name)
        return [
            NamedCheck(
                external_id=make_external_id(report, target, self.request),
                name=name,
                content=_make_target_content(report, target, applications),
            )
            for name, (target, applications) in zip(names, groups, strict=True)
        ]

    def make_combined(self, content: CheckContent) -> NamedCheck:
        """Give `content` the id and name of the check for all targets of the plan."""
        return NamedCheck(
            external_id=make_external_id(self.report, None, self.request),
            name=make_plan_check_name(self.prefix, self._choose_deployment_name(), self.request),
            content=content,
        )

    def _choose_deployment_name(self) -> str:
        return choose_deployment_name(self.report, has_duplicate_name=self.has_duplicate_name)


def _make_target_content(
    report: PlanReport, rollup: TargetRollup, applications: Sequence[TargetRollup]
) -> CheckContent:
    """Return the content of a target's check.

    It includes the results of the target's applications, such as those in a cluster, so that a
    branch protection rule can require this one check.
    """
    if not applications:
        return make_target_check(report, rollup)
    targets = (rollup, *applications)
    status = PlanStatus.COMPLETED if rollup.settled else report.status
    return make_plan_check(
        replace(report, status=status, targets=targets, summary=summarize(targets))
    )
