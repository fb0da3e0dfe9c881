"""Make a stack Unknown if the change may edit a source that its `prepared` entry misspells.

The entry lists `tools/size.py`, which isn't in git. So the real source may be any changed file that
no target reads. Only the reports of all targets show whether there is such a file.
"""

from collections.abc import Sequence

from foretell.engine.planned import PlanInputs
from foretell.frozen import replace
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.plan_report import PlanReport
from foretell.planning.change import PlannedChange
from foretell.planning.coverage import compute_coverage
from foretell.planning.planner import Planner


async def flag_missing_sources(
    change: PlannedChange, planner: Planner, reports: Sequence[PlanReport]
) -> list[PlanReport]:
    """Plan the Terraform deployments again if a wrong entry may miss one of the changed files."""
    missing = change.list_review.problems.sources.preexisting
    slugs = {report.deployment_slug for report in reports if _has_stacks(report)}
    if not (missing and slugs):
        return list(reports)

    files = await planner.isolation.run(compute_coverage, change, reports)
    if not any(map(_has_no_reader, files)):
        return list(reports)

    patterns = tuple(source.pattern for source in missing)
    selected = [one for one in change.all_inputs if one.deployment.slug in slugs]
    others = [one for one in change.all_inputs if one.deployment.slug not in slugs]
    replanned = await planner.plan([_with_hint(one, patterns) for one in selected], others)
    return list({report.deployment_slug: report for report in (*reports, *replanned)}.values())


def _has_no_reader(file: ChangedFile) -> bool:
    return file.is_unread or file.coverage in (Coverage.NO_INPUT, Coverage.EXCLUDED)


def _has_stacks(report: PlanReport) -> bool:
    agents = (one.agent for rollup in report.targets for one in rollup.target.invocations)
    return any(agent.type == "terraform" for agent in agents)


def _with_hint(inputs: PlanInputs, patterns: tuple[str, ...]) -> PlanInputs:
    base_configs = tuple(_with_hint(config, patterns) for config in inputs.base_configs)
    hints = replace(inputs.hints, uncertain_prepared=patterns)
    return replace(inputs, hints=hints, base_configs=base_configs)
