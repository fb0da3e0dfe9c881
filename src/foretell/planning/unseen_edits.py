"""Combine what each target shows of the edited files: see docs/concepts/contract.md.

    charts/web/templates/ingress.yaml    staging: no object    prod: Ingress `web` changes
    charts/web/templates/extra.yaml      staging: no object    prod: no object

An agent sees only one target, so for staging it reports both files as *unseen*. But one target that
shows an edit is enough, and only `extra.yaml` has no visible effect.
"""

from collections.abc import Sequence, Set

from foretell.engine.planned import PlanInputs
from foretell.frozen import replace
from foretell.model.changed_file import ChangedFile
from foretell.model.plan_report import PlanReport
from foretell.model.rollup import TargetRollup
from foretell.planning.change import PlannedChange
from foretell.planning.guessed_targets import remove_unused_defaults
from foretell.planning.planner import Planner
from foretell.planning.reports import list_targets
from foretell.reasons import Reason


async def accept_shown_edits(
    change: PlannedChange, planner: Planner, reports: Sequence[PlanReport]
) -> tuple[PlannedChange, list[PlanReport]]:
    """Plan each deployment again that is in doubt about an edit which another target shows.

    The returned change has the shown files in its inputs, so that later rounds get them too.
    """
    # A new target shows all of its files, so a pull request could add one to get past a rule.
    targets = list_targets(remove_unused_defaults(change, reports))
    shown = frozenset(
        path for rollup in targets if not rollup.target.change for path in rollup.shown_files
    )
    all_inputs = [_with_shown_files(inputs, shown) for inputs in change.all_inputs]
    change = replace(change, all_inputs=all_inputs)

    doubting = [
        change.get_inputs(report.deployment_slug)
        for report in reports
        if any(_doubts_any(rollup, shown) for rollup in report.targets)
    ]
    by_slug = {report.deployment_slug: report for report in reports}
    if doubting:
        by_slug |= {report.deployment_slug: report for report in await planner.plan(doubting)}
    return change, list(by_slug.values())


def _with_shown_files(inputs: PlanInputs, shown: frozenset[str]) -> PlanInputs:
    base_configs = tuple(_with_shown_files(config, shown) for config in inputs.base_configs)
    return replace(inputs, shown_files=shown, base_configs=base_configs)


def _doubts_any(rollup: TargetRollup, paths: Set[str]) -> bool:
    has_doubt = _has_reason(rollup, Reason.UNSEEN_EDIT, Reason.MISSING_VALUES)
    return has_doubt and not rollup.unseen_files.isdisjoint(paths)


def flag_unseen_files(
    files: Sequence[ChangedFile], targets: Sequence[TargetRollup]
) -> tuple[ChangedFile, ...]:
    """Flag each edited file that has no visible effect on any target."""
    unseen = {path for rollup in targets for path in rollup.unseen_files}
    for rollup in targets:
        unseen -= rollup.shown_files
        if rollup.has_changes is None or _has_reason(rollup, Reason.UNSEEN_EDIT):
            unseen -= rollup.changed_files  # the report already has an Unknown for them

    return tuple(
        replace(file, is_overridden=True, is_only_input=False) if file.path in unseen else file
        for file in files
    )


def _has_reason(rollup: TargetRollup, *reasons: Reason) -> bool:
    return any(diagnostic.reason in reasons for diagnostic in rollup.diagnostics)
