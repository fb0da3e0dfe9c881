"""Choose the headline of a report.

A notification shows only this line, so it's one clause about the most urgent fact. The first form
that fits is used:

    1. a problem           Service `web` will fail on staging (and 2 other problems)
    2. a change            Image `web` 1.8.2 → 1.9.0 on prod (partly unknown)
    3. a gap               Can't tell: an input is encrypted for web on prod
    4. pending changes     Only pending changes on prod: 1 to change
    5. none of these       No changes

The alerts supply forms 1 and 3, so a headline never claims or counts a problem that they don't
list.
"""

from collections.abc import Sequence
from itertools import filterfalse

from foretell.frozen import replace
from foretell.model.plan import PlanStatus
from foretell.model.results.change import IF_PRUNED, Action
from foretell.model.results.impact import is_destructive
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.conclusion import Conclusion
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import TargetCategory, classify_target
from foretell.reasons import Reason
from foretell.report.changes.change_groups import ChangeGroup
from foretell.report.changes.destinations import ACROSS, Destinations
from foretell.report.changes.quoting import format_code, quote_name
from foretell.report.changes.target_status import is_standalone, is_unknown
from foretell.report.sections.findings import FindingLine
from foretell.report.sections.headline.changes import describe_changes
from foretell.report.sections.headline.counts import (
    INTERRUPTIONS,
    describe_no_change,
    summarize_plan,
)
from foretell.report.sections.headline.pending import (
    count_pending,
    describe_pending,
    has_pending_loss,
    omit_pending,
)
from foretell.report.sections.headline_model import (
    NAMES_WIDTH,
    NO_RENDERED_CHANGES,
    Clause,
    DisplayStatus,
    Headline,
)
from foretell.text.wording import format_count

_IF_DEPLOYED = "if deployed"
_CONDITIONS = {
    Reason.RENDERED_STANDALONE: _IF_DEPLOYED,
    Reason.OVERRIDDEN_VALUE: "unless CI overrides it",
    Reason.REPAIRED: "compared with a failed render",
}


def write_headline(
    report: CommitReport,
    groups: Sequence[ChangeGroup],
    alerts: Sequence[FindingLine],
    destinations: Destinations,
) -> Headline:
    """Return the first line of a commit's report, or of a plan's page."""
    if len(report.plans) == 1:
        (plan,) = report.plans
        if plan.status is not PlanStatus.COMPLETED:
            return summarize_plan(plan.status, plan.reason, plan.summary)
    if report.is_computing:
        return summarize_plan(PlanStatus.COMPUTING, reason=None, summary=report.summary)
    if interruption := _describe_interruption(report):
        return interruption

    claims = _list_claims(report, alerts)
    problems = [claim for claim in claims if claim.status is not DisplayStatus.UNKNOWN]
    gaps = [claim for claim in claims if claim.status is DisplayStatus.UNKNOWN]
    if not (gaps or problems) and any(is_unknown(group.targets[0]) for group in groups):
        gaps.append(Clause("Can't tell what changes", DisplayStatus.UNKNOWN))

    if not problems and destinations.has_list:
        groups = _prefer_listed(groups, has_gaps=bool(gaps))
    own_groups = omit_pending(groups)
    claim = problems[0] if problems else describe_changes(own_groups, destinations)
    if claim is None:
        claim = gaps[0] if gaps else _describe_unmanaged(report, destinations)
        suffix = ""
    else:
        claim, suffix = _separate_condition(
            claim, own_groups, destinations, is_problem=bool(problems)
        )
        if not suffix and len(problems) > 1:
            suffix = f"and {format_count(len(problems) - 1, 'other problem')}"
        if not suffix and gaps:
            suffix = "partly unknown"

    if claim is None:
        claim = describe_pending(groups, destinations)
        if claim:
            return _locate(claim, destinations)
        return _limit_to_name(_describe_empty_result(report), report.selected_name)

    if pending := count_pending(groups):
        suffix = "; ".join(filter(None, (suffix, f"also pending: {pending}")))
    if claim.status is DisplayStatus.CHANGED and has_pending_loss(groups):
        claim = claim._replace(status=DisplayStatus.DELETES)
    headline = _locate(claim, destinations)
    return headline._replace(text=f"{headline.text} ({suffix})") if suffix else headline


def _list_claims(report: CommitReport, alerts: Sequence[FindingLine]) -> list[Clause]:
    """Return the alerts' claims. A canceled plan has one, and its targets have none."""
    canceled = (plan for plan in report.plans if plan.conclusion is Conclusion.CANCELED)
    canceled_ids = {rollup.target.id for plan in canceled for rollup in plan.targets}

    def is_canceled(alert: FindingLine) -> bool:
        ids = {rollup.target.id for rollup in alert.targets}
        return bool(ids) and ids <= canceled_ids

    return [alert.claim for alert in alerts if alert.claim and not is_canceled(alert)]


def _describe_interruption(report: CommitReport) -> Headline | None:
    """Return the headline if plans that were stopped early decide the check of several plans."""
    stopped = [
        plan
        for plan in report.failed_plans
        if plan.reason in INTERRUPTIONS and plan.conclusion is report.conclusion
    ]
    if not stopped:
        return None

    first = stopped[0]
    text = f"The plan of {quote_name(first.deployment_name)} {INTERRUPTIONS[first.reason]}"
    if others := len(report.failed_plans) - 1:
        text += f" (and {format_count(others, 'other plan')} didn't finish)"
    return summarize_plan(first.status, first.reason, first.summary)._replace(text=text)


def _prefer_listed(groups: Sequence[ChangeGroup], *, has_gaps: bool) -> Sequence[ChangeGroup]:
    """Leave out the fallback renders if a listed target changes, or else their deletions.

    A path that isn't in the list is probably not deployed. Its deletions stay only if no gap can
    take their place, because the headline would be "No changes".
    """
    listed = []
    for group in groups:
        if targets := tuple(filterfalse(is_standalone, group.targets)):
            listed.append(replace(group, targets=targets))
    if any(group.targets[0].has_changes or _changes_objects(group) for group in listed):
        return listed
    if not has_gaps:
        return groups

    def omit_deletions(group: ChangeGroup) -> ChangeGroup:
        changes = tuple(shared for shared in group.changes if not is_destructive(shared.change))
        return replace(group, changes=changes)

    return list(filter(_changes_objects, map(omit_deletions, groups)))


def _changes_objects(group: ChangeGroup) -> bool:
    changes = (shared.change for shared in group.changes)
    return any(change.is_object and change.action is not Action.NO_OP for change in changes)


def _locate(claim: Clause, destinations: Destinations) -> Headline:
    if claim.names_object and claim.targets:
        where = destinations.locate_object(claim.targets, NAMES_WIDTH)
    else:
        where = destinations.locate(claim.targets, claim.preposition, NAMES_WIDTH)
    scopes = destinations.list_scopes(claim.targets)
    return Headline(claim.text + where + claim.ending, claim.status, scopes)


def _separate_condition(
    claim: Clause, groups: Sequence[ChangeGroup], destinations: Destinations, *, is_problem: bool
) -> tuple[Clause, str]:
    """Return a claim and its condition. If only some destinations have one, keep the others."""
    targets: Sequence[TargetRollup]
    is_sum = claim.preposition == ACROSS
    if claim.ending or is_sum or not (claim.targets or is_problem):  # it's about all changes
        targets = [rollup for group in groups for rollup in group.targets if rollup.resources]
    else:
        targets = _select_same_condition(claim.targets, destinations)
        claim = claim._replace(targets=targets)

    conditions = set(map(_find_condition, targets))
    stated = conditions - {""}
    if claim.needs_pruning and conditions == {_IF_DEPLOYED}:
        return claim, f"{_IF_DEPLOYED}, and {IF_PRUNED}"
    if claim.needs_pruning or not stated:
        return claim, IF_PRUNED if claim.needs_pruning else ""
    condition = stated.pop() if len(stated) == 1 else _IF_DEPLOYED
    return claim, f"partly {condition}" if "" in conditions else condition


def _select_same_condition(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Sequence[TargetRollup]:
    """Return the targets of the destinations without a condition, or else with the first one."""
    for wanted in sorted(set(map(_find_condition, targets))):
        others = set(destinations.list_names(t for t in targets if _find_condition(t) != wanted))
        if same := [t for t in targets if others.isdisjoint(destinations.list_names([t]))]:
            return same
    return targets


def _find_condition(rollup: TargetRollup) -> str:
    """Return the assumption on which a target's diff rests, or ""."""
    for diagnostic in rollup.diagnostics:
        if condition := diagnostic.condition or _CONDITIONS.get(diagnostic.reason):
            return condition

    for invocation in rollup.target.invocations:
        reasons = {diagnostic.reason for diagnostic in invocation.evidence.diagnostics}
        is_unrecorded = Reason.NOT_RECORDED in reasons and Reason.UNUSABLE_RECORD not in reasons
        if is_unrecorded and invocation.evidence.compared.baseline is None:
            return "no deployed version is recorded"
    return ""


def _describe_unmanaged(report: CommitReport, destinations: Destinations) -> Clause | None:
    """Return the claim about the stacks that are removed, but keep their resources."""
    stacks = [
        rollup
        for rollup in report.targets
        if any(diagnostic.reason is Reason.UNMANAGED for diagnostic in rollup.diagnostics)
    ]
    if not stacks:
        return None

    (names, _), *others = destinations.group_applications(stacks)
    ending = ", but not destroyed"
    if others or len(names) != 1:
        return Clause(f"{format_count(len(stacks), 'stack')} are removed{ending}")
    return Clause(f"{names[0]} is removed", targets=stacks, preposition="from", ending=ending)


def _limit_to_name(headline: Headline, name: str) -> Headline:
    """Keep "No changes" from including the targets that `foretell plan NAME` leaves out."""
    if not name:
        return headline
    return headline._replace(text=f"{headline.text} (only {format_code(name)} is planned)")


def _describe_empty_result(report: CommitReport) -> Headline:
    """Return "No changes", after ruling out the cases in which that would be misleading."""
    reasons = {one.reason for rollup in report.changed_outside_diff for one in rollup.diagnostics}
    if Reason.SUPPLIED_VALUE in reasons and Reason.SHARED_OBJECT not in reasons:
        return Headline("The change supplies a value that the render lacked")
    if reasons:
        return Headline("An object that several applications share changes")
    if report.inventory_changes:
        return Headline("The inventory changes")
    if report.unseen_files:
        return Headline("No rendered changes")
    if report.excluded_files:
        return NO_RENDERED_CHANGES
    if not report.plans:
        return Headline("There is no deployment to plan", DisplayStatus.UNKNOWN)

    headline = describe_no_change(report.summary)
    is_planned = TargetCategory.UNSUPPORTED not in map(classify_target, report.targets)
    if is_planned and any(rollup.is_undeployed for rollup in report.targets):
        headline = Headline("No changes from this pull request", DisplayStatus.UNCHANGED)
    if headline.status is DisplayStatus.UNCHANGED and report.unread_data_files:
        return NO_RENDERED_CHANGES
    return headline
