"""Combine the API's plans of one deployment and commit, whose selectors can differ.

They share one comment, and their checks stay on the commit side by side. To keep all of these
consistent, the newest plan that has a target decides it everywhere:

    requests, oldest first      production    staging
    all targets                 denied        denied
    only staging                              passed
    the comment and checks      denied        passed
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from foretell.frozen import replace
from foretell.model.plan import Plan, PlanId, TargetId
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup, arrange_targets, group_applications
from foretell.model.status.summary import summarize

_TargetKey = tuple[str, str, str]


def group_visible_plans(
    newest_first: Sequence[Plan], *, default_number: int | None
) -> dict[int | None, list[Plan]]:
    """Return the plans that still decide something, by the number of their pull request."""
    by_number = defaultdict(list)
    for plan in newest_first:
        ref = plan.request.github
        by_number[(ref.pr_number if ref else None) or default_number].append(plan)
    return {number: select_visible_plans(plans) for number, plans in by_number.items()}


def select_visible_plans(newest_first: Sequence[Plan]) -> list[Plan]:
    """Omit each plan whose targets a newer one covers, by the same selectors or by having none."""
    if len(set(map(_get_scope, newest_first))) == 1:
        return [newest_first[0]]

    visible = []
    covered_scopes = set()
    for plan in newest_first:
        if _get_scope(plan) in covered_scopes:
            continue
        visible.append(plan)
        if plan.fanned_out_at is None:  # it has no targets yet, and may never get any
            continue
        if not plan.request.has_selectors:
            break
        covered_scopes.add(_get_scope(plan))
    return visible


def _get_scope(plan: Plan) -> tuple[str, str]:
    return plan.request.environment_selector, plan.request.resource_selector


class ScopedReports:
    """The reports of one pull request's visible plans, newest first."""

    def __init__(self, reports: Sequence[PlanReport]) -> None:
        self._reports = reports
        self._groups = {report.id: _group_targets(report) for report in reports}
        self._deciders = {
            key: report for report in reversed(reports) for key in self._groups[report.id]
        }

    def update(self, report: PlanReport) -> PlanReport:
        """Return one plan's report, with the newest result for each of its targets."""
        return self._assemble(report, self._groups[report.id])

    def merge(self) -> PlanReport:
        """Return the newest report, with the targets of all plans."""
        newest = self._reports[0]
        merged = self._assemble(newest, self._deciders)
        return (
            newest
            if merged is newest
            else replace(merged, environment_selector="", resource_selector="", push=None)
        )

    def narrow(self, report: PlanReport) -> PlanReport:
        """Return one plan's report, with only the targets that it decides."""
        keys = [key for key, decider in self._deciders.items() if decider is report]
        return self._assemble(report, keys)

    def find_replaced(self, report: PlanReport) -> dict[TargetId, PlanId]:
        """Map each of a plan's targets that a newer plan decides to that plan."""
        return {
            rollup.target.id: self._deciders[key].id
            for key, rollups in self._groups[report.id].items()
            if self._deciders[key] is not report
            for rollup in rollups
        }

    def list_deciding(self) -> list[PlanReport]:
        """Return the newest report and each one that decides targets, with only those targets."""
        newest, *older = map(self.narrow, self._reports)
        return [newest, *(report for report in older if report.targets)]

    def _assemble(self, report: PlanReport, keys: Iterable[_TargetKey]) -> PlanReport:
        sources = {key: self._deciders[key] for key in keys}
        others = [source for source in sources.values() if source is not report]
        if not others and len(sources) == len(self._groups[report.id]):
            return report

        targets = arrange_targets(
            rollup for key, source in sources.items() for rollup in self._groups[source.id][key]
        )
        # A target that isn't finished takes the status of its plan, so that it can't pass.
        unfinished = [
            source
            for key, source in sources.items()
            if not all(rollup.settled for rollup in self._groups[source.id][key])
        ]
        state = unfinished[0] if unfinished else report
        return replace(
            report,
            targets=targets,
            summary=summarize(targets),
            status=state.status,
            reason=state.reason,
            message=state.message,
        )


def _group_targets(report: PlanReport) -> dict[_TargetKey, list[TargetRollup]]:
    """Return each target with its applications, by a key that is the same in all plans."""
    groups = defaultdict[_TargetKey, list[TargetRollup]](list)
    for rollup, applications in group_applications(report.targets):
        target = rollup.target
        groups[target.deployment, target.environment_id, target.resource_id] += [
            rollup,
            *applications,
        ]
    return groups
