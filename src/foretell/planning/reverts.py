"""Don't block the revert of a change that the cluster has refused.

If a commit changes an immutable field, the cluster keeps the old value. The revert looks like
another change of that field, but it only makes git agree with the cluster again:

    earlier commit   selector: web   applied
    base             selector: api   refused, so the cluster still has `web`
    head             selector: web   the revert

To recognize this, an earlier commit is planned against both the base and the head. Somebody may
have recreated the object in between, so the blocking finding becomes a note instead of vanishing.
The rules have already seen the original finding, so a revert can't bypass one that reads it.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from foretell.engine.planned import PlanInputs
from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.model.diagnostic import is_unknown
from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.model.inputs.context import Checkout
from foretell.model.invocation import Status
from foretell.model.results.change import Action
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup, aggregate_target
from foretell.model.status.state import ResultState
from foretell.model.verdict import evaluate_findings
from foretell.planning.change import PlannedChange
from foretell.planning.planner import Planner
from foretell.planning.reports import replace_targets
from foretell.prose import compose
from foretell.system.git.changes import (
    is_shallow,
    list_ancestors,
    list_states_before_changes,
    read_parents,
)

_RECENT_COMMITS = 20
"""How far back in the base branch the refused commit may be. See the depth in `action.yml`."""
_MAX_CANDIDATES = 3
"""How many earlier commits are tried. Each costs two plans of the deployment."""
_SHALLOW_HINT = compose(
    t". If this reverts a commit that the cluster has refused, fetch the history of the target "
    t"branch, for example with `fetch-depth: 0`"
)


class _Refusal(Frozen):
    """A blocking finding about an immutable field, and the target that has it."""

    target_ref: str
    finding: Finding


async def exempt_reverts(change: PlannedChange, planner: Planner, report: PlanReport) -> PlanReport:
    """Return a deployment's report, with a note for each immutable field that gets a value back."""
    refusals = set[_Refusal]()
    for rollup in report.targets:
        refusals.update(_Refusal(rollup.target.ref, finding) for finding in _list_refusals(rollup))
    base = change.base
    if not (refusals and base.revision):
        return report

    try:
        repository = await planner.fetch_history(base, depth=_RECENT_COMMITS + 1)
    except AgentRejected:
        return report  # the findings still block
    commits = await list_states_before_changes(
        repository, base.revision, change.changes.files, _RECENT_COMMITS
    )
    inputs = change.get_inputs(report.deployment_slug)
    replacements = await _find_reverts(
        change, planner.for_internal_use(), inputs, refusals=refusals, commits=commits
    )

    is_users_clone = base.url is None
    if is_users_clone and await _lacks_recent_commits(repository, base.revision):
        for refusal in refusals - replacements.keys():
            replacements[refusal] = refusal.finding.append(_SHALLOW_HINT)
    if not replacements:
        return report

    return replace_targets(
        report, [_amend(rollup, replacements, planner) for rollup in report.targets]
    )


def _amend(
    rollup: TargetRollup, replacements: Mapping[_Refusal, Finding], planner: Planner
) -> TargetRollup:
    """Return a target with its findings replaced, and with the verdicts of the new ones."""
    target = rollup.target
    refusals = (_Refusal(target.ref, finding) for finding in _list_refusals(rollup))
    notes = {one.finding: replacements[one] for one in refusals if one in replacements}
    if not notes:
        return rollup

    invocations = []
    for invocation in target.invocations:
        results = []
        for result in invocation.results:
            # Restore the approval hash, which `aggregate_target` removed from the blocked target.
            if whole := planner.results.get(result.id):
                result = ResultState.from_result(result.id, whole)
            findings = sort_findings(notes.get(finding, finding) for finding in result.findings)
            results.append(replace(result, findings=findings))

        of_rules = (verdict for verdict in invocation.verdicts if not verdict.is_finding)
        verdicts = *evaluate_findings(results, invocation.evidence.diagnostics), *of_rules
        invocations.append(replace(invocation, results=tuple(results), verdicts=verdicts))
    return aggregate_target(replace(target, invocations=tuple(invocations)))


async def _lacks_recent_commits(repository: Path, tip: str) -> bool:
    """Return whether a shallow clone ends within the commits that are searched for a revert."""
    if not await is_shallow(repository, tip):
        return False

    commit = tip
    for _ in range(_RECENT_COMMITS):
        parents = await read_parents(repository, commit)
        if not parents:
            return False  # the branch has no older commit
        if await list_ancestors(repository, commit, count=2) == [commit]:
            return True  # the commit has a parent, but the clone lacks it
        commit = parents[0]
    return False


async def _find_reverts(
    change: PlannedChange,
    planner: Planner,
    inputs: PlanInputs,
    *,
    refusals: set[_Refusal],
    commits: Sequence[str],
) -> dict[_Refusal, Finding]:
    """Return a note for each finding whose field had the proposed value in one of the commits."""
    replacements: dict[_Refusal, Finding] = {}
    remaining = refusals
    for commit in commits[:_MAX_CANDIDATES]:
        if not remaining:
            break

        earlier = replace(change.base, revision=commit)
        earlier_to_head = await _plan_between(planner, inputs, earlier, change.head)
        earlier_to_base = await _plan_between(planner, inputs, earlier, change.base)

        try_older = set()
        for refusal in remaining:
            finding = refusal.finding
            to_base = earlier_to_base.get(refusal.target_ref)
            to_head = earlier_to_head.get(refusal.target_ref)
            if to_base is None or _may_add_object(to_base, finding):
                continue  # it keeps blocking: the object may be created with the base's value

            if _is_refused(to_base, finding) and _keeps_field(to_head, finding):
                replacements[refusal] = _make_note(finding, commit)
            else:
                try_older.add(refusal)
        remaining = try_older
    return replacements


async def _plan_between(
    planner: Planner, inputs: PlanInputs, base: Checkout, head: Checkout
) -> dict[str, TargetRollup]:
    inputs = replace(inputs, base_checkout=base, checkout=head, changes=None, base_configs=())
    (report,) = await planner.plan([inputs])
    return {rollup.target.ref: rollup for rollup in report.targets}


def _list_refusals(rollup: TargetRollup) -> Sequence[Finding]:
    if rollup.target.is_base_config:
        return []  # earlier commits are only planned with the head's `foretell.yaml`
    return [
        finding
        for finding in rollup.findings
        if (finding.check, finding.severity) == (Check.IMMUTABLE_FIELD, Severity.FAILS)
    ]


def _may_add_object(rollup: TargetRollup, finding: Finding) -> bool:
    if is_unknown(rollup.diagnostics):
        return True
    added = [changed.title for changed in rollup.resources if changed.action is Action.ADD]
    return finding.object in added


def _is_refused(rollup: TargetRollup, finding: Finding) -> bool:
    """Return whether the cluster refuses the field's change. A PVC, for example, may grow."""
    refused = [(refusal.object, refusal.field) for refusal in _list_refusals(rollup)]
    return (finding.object, finding.field) in refused


def _keeps_field(earlier: TargetRollup | None, finding: Finding) -> bool:
    """Return whether a plan against an earlier commit proves that the field had this value."""
    if earlier is None or earlier.status is not Status.COMPLETED or is_unknown(earlier.diagnostics):
        return False
    for changed in earlier.resources:
        if changed.title == finding.object:
            return changed.action is Action.MODIFY and not changed.immutable_fields
    return True  # the diff omits the object, so it's unchanged


def _make_note(finding: Finding, commit: str) -> Finding:
    caveat = compose(
        t", but this change restores the value from commit {commit[:7]}. That works if the cluster "
        t"has refused the change since then, and fails if the object was recreated"
    )
    return replace(finding.append(caveat), severity=Severity.NOTE)
