"""Don't block the revert of a change that the cluster has refused.

If a commit changes an immutable field, the cluster keeps the old value. The commit that reverts it
looks like another change of that field, but it only makes git agree with the cluster again. Git
can't tell whether somebody has recreated the object in between, so the finding becomes a note.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from foretell.engine.in_memory import FinishedPlan
from foretell.engine.store.rows import PlanInputs
from foretell.gate.change import PlannedChange
from foretell.model.context import Source
from foretell.model.doubt import is_unknown
from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.model.result import Action, Status
from foretell.model.rollup import InvocationState, TargetRollup, aggregate_target
from foretell.model.summary import PlanReport, summarize
from foretell.model.verdict import judge_findings
from foretell.system.git.changes import is_shallow, list_states_before_changes

_RECENT_COMMITS = 20
"""How far back in the target branch the refused commit may be."""
_MAX_PLANS = 3
_SHALLOW_HINT = (
    "If this reverts a commit that the cluster has refused, fetch the history of the target "
    "branch, for example with `fetch-depth: 0`"
)

PlanWithoutRules = Callable[[PlanInputs], Awaitable[FinishedPlan]]
_Key = tuple[str, Finding]
"""A target's `ref`, and one of its findings."""


@dataclass(frozen=True, slots=True)
class RevertFinder:
    """Plans the head against earlier commits of the target branch, whose tip is `base`."""

    change: PlannedChange
    base: Source
    plan: PlanWithoutRules

    async def excuse_reverts(self, report: PlanReport) -> PlanReport:
        """Return the report, with a note for each immutable field that gets a recent value back.

        The verdicts of the user's rules stay as they are.
        """
        refusals = {
            (rollup.target.ref, item)
            for rollup in report.targets
            for item in _list_refusals(rollup)
        }
        if not (refusals and self.base.revision):
            return report
        repository = Path(self.base.repository)
        commits = await list_states_before_changes(
            repository, self.base.revision, self.change.changes.files, _RECENT_COMMITS
        )
        replacements = await self._find_reverts(report.deployment_slug, refusals, commits)
        if await is_shallow(repository):
            for ref, finding in refusals - replacements.keys():
                message = f"{finding.message}. {_SHALLOW_HINT}"
                replacements[ref, finding] = replace(finding, message=message)
        targets = tuple(_replace_findings(rollup, replacements) for rollup in report.targets)
        return replace(report, targets=targets, summary=summarize(targets))

    async def _find_reverts(
        self, slug: str, refusals: set[_Key], commits: Sequence[str]
    ) -> dict[_Key, Finding]:
        """Return a note for each finding whose field had the proposed value in such a commit."""
        inputs = next(x for x in self.change.all_inputs if x.deployment.slug == slug)
        replacements: dict[_Key, Finding] = {}
        remaining = set(refusals)
        for commit in commits[:_MAX_PLANS]:
            if not remaining:
                break
            earlier = replace(self.base, revision=commit)
            to_head = await self._plan_between(inputs, earlier, inputs.source)
            to_base = await self._plan_between(inputs, earlier, self.base)
            for ref, finding in set(remaining):
                if _may_add_object(to_base.get(ref), finding):
                    remaining.remove((ref, finding))  # it was created with its current value
                elif _is_refused(to_base[ref], finding) and _keeps_field(to_head.get(ref), finding):
                    replacements[ref, finding] = _make_note(finding, commit)
                    remaining.remove((ref, finding))
        return replacements

    async def _plan_between(
        self, inputs: PlanInputs, current: Source, proposed: Source | None
    ) -> dict[str, TargetRollup]:
        inputs = replace(
            inputs, base_source=current, source=proposed, changes=None, base_configs=()
        )
        return {rollup.target.ref: rollup for rollup in (await self.plan(inputs)).report.targets}


def _list_refusals(rollup: TargetRollup) -> Sequence[Finding]:
    return [
        finding
        for finding in rollup.findings
        if (finding.check, finding.severity) == (Check.IMMUTABLE_FIELD, Severity.FAILS)
    ]


def _may_add_object(rollup: TargetRollup | None, finding: Finding) -> bool:
    if rollup is None or is_unknown(rollup.doubts):
        return True
    return any(x.title == finding.object and x.action is Action.ADD for x in rollup.resources)


def _is_refused(rollup: TargetRollup, finding: Finding) -> bool:
    """Return whether the cluster refuses the field's change, as it doesn't if a claim grows."""
    return any(
        (x.object, x.field) == (finding.object, finding.field) for x in _list_refusals(rollup)
    )


def _keeps_field(earlier: TargetRollup | None, finding: Finding) -> bool:
    """Return whether a plan against an earlier commit proves that the field had this value."""
    if earlier is None or earlier.status is not Status.COMPLETED or is_unknown(earlier.doubts):
        return False
    for change in earlier.resources:
        if change.title == finding.object:
            return change.action is Action.MODIFY and not change.immutable_fields
    return True


def _make_note(finding: Finding, commit: str) -> Finding:
    message = (
        f"{finding.message}, and gets back its value of the commit {commit[:7]}. That works if "
        "the cluster has refused the change since then, and fails if the object was recreated"
    )
    return replace(finding, severity=Severity.NOTE, message=message)


def _replace_findings(rollup: TargetRollup, replacements: dict[_Key, Finding]) -> TargetRollup:
    ref = rollup.target.ref

    def update(invocation: InvocationState) -> InvocationState:
        results = []
        for result in invocation.results:
            findings = (replacements.get((ref, item), item) for item in result.findings)
            results.append(replace(result, findings=sort_findings(findings)))
        rules = (verdict for verdict in invocation.verdicts if not verdict.is_finding)
        return replace(
            invocation,
            results=tuple(results),
            verdicts=(*judge_findings(results, invocation.doubts), *rules),
        )

    if not _list_refusals(rollup):
        return rollup
    invocations = tuple(map(update, rollup.target.invocations))
    return aggregate_target(replace(rollup.target, invocations=invocations))
