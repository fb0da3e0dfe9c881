"""Plan a commit. Laptops, pipelines, servers and the Python API share this procedure (ADR 5).

The *first round* renders both revisions of each target, and records which changed files it reads.
Later rounds use what other targets or the history show, and render the files that none read.

A server spreads the first round over its workers, and then calls `conclude_commit`. All other
callers use `plan_commit`. To change a policy's verdict, a round must plan the target again.
"""

from collections.abc import Callable, Iterable, Sequence

from foretell.engine.local import Trust, open_runner
from foretell.engine.planned import list_inventories
from foretell.errors import InvalidRequest, ToolUnusable
from foretell.frozen import replace
from foretell.inventory.policy_targets import check_policy_selectors
from foretell.inventory.selectors import Selectors
from foretell.model.inputs.inventory import Policy
from foretell.model.plan import PlanRequest
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.model.verdict import list_rules
from foretell.planning.change import DeploymentSet, PlannedChange
from foretell.planning.coverage import (
    compute_coverage,
    find_unplanned_readers,
    flag_edited_pipelines,
    flag_passed_data,
    flag_variable_files,
    list_entry_problems,
)
from foretell.planning.fallback.draft import DraftReport
from foretell.planning.fallback.renderer import render_remaining_files
from foretell.planning.guessed_targets import remove_unproven_targets, remove_unused_defaults
from foretell.planning.missing_sources import flag_missing_sources
from foretell.planning.named_part import attribute_to_others, find_named_part
from foretell.planning.options import LocalPlanOptions, PlanObserver
from foretell.planning.other_policies import note_other_policies
from foretell.planning.planner import Planner
from foretell.planning.reports import flag_unseen_files, list_targets
from foretell.planning.reverts import exempt_reverts
from foretell.planning.risk import assess_risk
from foretell.planning.stacked import choose_report
from foretell.planning.unseen_edits import accept_shown_edits
from foretell.policy.validator import Validator
from foretell.system.settings import Settings


async def plan_commit(
    change: DeploymentSet,
    request: PlanRequest,
    options: LocalPlanOptions,
    settings: Settings,
    *,
    trust: Trust,
    observer: PlanObserver,
) -> CommitReport:
    """Start the agents, and plan the deployments of a change in this process.

    Raises InvalidRequest for an unknown `options.deployment` or `options.name`. Errors of targets
    are in the report.
    """
    selected, others = change.select_deployments(options.deployment)
    if not options.validates:
        settings = settings.model_copy(update={"validate_objects": False})

    policies = change.policies
    async with open_runner(
        settings, trust, has_rules=bool(policies), only_agent=change.only_agent
    ) as runner:
        await runner.sweep(change.agents_to_sweep)
        planner = Planner(runner, change.workspace, request, policies, progress=observer.progress)
        part = await find_named_part(planner, selected, options) if options.name else None
        if part:
            planner = replace(planner, only_targets=part.targets)
            others += [inputs for inputs in selected if inputs.deployment.slug not in part.slugs]
            selected = [inputs for inputs in selected if inputs.deployment.slug in part.slugs]

        is_whole = not (others or part)
        first_round = await planner.plan(selected, unselected=others)
        report = await conclude_commit(change, planner, first_round, is_whole=is_whole)
        if part:
            report = part.narrow(report, first_round, observer.log)
        if isinstance(change, PlannedChange) and is_whole:
            report = await _add_unused_policies(report, change, runner.selectors)
        if runner.validator:
            await _warn_about_rules(runner.validator, policies, observer.log)

    for callback in observer.on_results:
        await callback(report.plans, planner.invocations)
    return replace(report, plans=planner.with_context_lines(report.plans, options.context_lines))


async def conclude_commit(
    change: DeploymentSet, planner: Planner, first_round: Sequence[PlanReport], *, is_whole: bool
) -> CommitReport:
    """Run the later rounds, and return the report of the commit.

    Args:
        first_round: The report of each planned deployment.
        is_whole: Whether the first round included all targets. Otherwise, a file that seems unread
            may belong to one of the others, so it gets no fallback render.
    """
    if not isinstance(change, PlannedChange):
        # The later rounds need checkouts. The changed files are unknown, which raises the risk.
        report = CommitReport(planner.request.tag, tuple(first_round), is_whole=is_whole)
        risk = assess_risk(report)
        # Scripts expect `changedFiles` in the JSON of every local plan, even if it's empty.
        return replace(report, risk=risk, lists_files=True)

    whole = await _plan_whole_change(change, planner, first_round, is_whole=is_whole)
    change, reports = await accept_shown_edits(change, planner, first_round)
    reports = await flag_missing_sources(change, planner, reports)
    reports = await note_other_policies(change, planner, reports)
    # This amends the reports, so no later round may plan their targets again.
    reports = [await exempt_reverts(change, planner, report) for report in reports]

    # Remove wrongly guessed targets before `compute_coverage`, or their files would count as read.
    reports = remove_unused_defaults(change, reports)
    if is_whole:
        reports = remove_unproven_targets(change, reports)

    # The fallback adds guessed targets to `draft`. `flag_edited_pipelines` and
    # `list_entry_problems` evaluate what is known to be deployed, so they get the state before it.
    files = await planner.isolation.run(compute_coverage, change, reports)
    is_named = planner.only_targets is not None
    draft = regular = DraftReport(reports, attribute_to_others(files) if is_named else files)
    if is_whole or is_named:
        draft = await render_remaining_files(change, planner, regular)

    files = draft.files
    if readers := find_unplanned_readers(draft.reports):
        files = await planner.isolation.run(flag_variable_files, change, files, readers)
    files = await planner.isolation.run(flag_edited_pipelines, change, files, regular.reports)
    files = await planner.isolation.run(flag_passed_data, change, files, draft.reports)

    # Only CI pipelines use these hashes, to authorize an apply. On a server, `planner.results`
    # lacks the first round.
    approvals = {
        result_id: result.approval
        for result_id, result in planner.results.items()
        if result.approval
    }
    report = CommitReport(
        tag=planner.request.tag,
        plans=_omit_emptied_deployments(draft.reports, first_round),
        files=flag_unseen_files(files, draft.targets),
        ambiguities=_list_open_ambiguities(change, draft.reports),
        entry_problems=(*list_entry_problems(change, regular.files), *change.destroy_problems),
        inventory_changes=change.inventory_review.changes,
        is_whole=is_whole,
        approvals=approvals,
        plan_facts={id: one.plan_facts for id, one in planner.results.items() if one.plan_facts},
        lists_files=True,
        has_guessed_stacks=change.is_discovered and not change.discovery.stacks,
        to_destroy=frozenset(planner.to_destroy),
    )
    if whole:
        report = choose_report(report, whole, change.changes.files)

    # A server assesses the risk again whenever it reads the report, as an override can change it.
    return replace(report, risk=assess_risk(report))


async def _plan_whole_change(
    change: PlannedChange, planner: Planner, first_round: Sequence[PlanReport], *, is_whole: bool
) -> CommitReport | None:
    """Plan a stacked pull request together with those below it."""
    whole = change.whole
    if whole is None:
        return None

    slugs = {report.deployment_slug for report in first_round}
    selected = [one for one in whole.all_inputs if is_whole or one.deployment.slug in slugs]
    others = [one for one in whole.all_inputs if not (is_whole or one.deployment.slug in slugs)]
    reports = await planner.plan(selected, unselected=others)
    return await conclude_commit(whole, planner, reports, is_whole=is_whole)


async def _add_unused_policies(
    report: CommitReport, change: PlannedChange, selectors: Selectors
) -> CommitReport:
    """Add the mandatory policies that select no target. A server finds its own in `fan_out`."""
    inventories = list_inventories(change.all_inputs)
    unused = await check_policy_selectors(selectors, change.policies_after_merge, inventories)
    if not unused:
        return report

    report = replace(report, unused_policies=unused)
    return replace(report, risk=assess_risk(report))


def _list_open_ambiguities(change: PlannedChange, reports: Sequence[PlanReport]) -> tuple[str, ...]:
    """Return discovery's notes, except those that a target's result already reports."""
    targets = list_targets(reports)
    reported = {diagnostic.detail for rollup in targets for diagnostic in rollup.diagnostics}
    return tuple(text for text in change.ambiguities if text not in reported)


def _omit_emptied_deployments(
    reports: Sequence[PlanReport], first_round: Sequence[PlanReport]
) -> tuple[PlanReport, ...]:
    """Return the reports, sorted by slug, without those that have lost all their targets."""
    always_empty = {report.deployment_slug for report in first_round if not report.targets}
    kept = [
        report for report in reports if report.targets or report.deployment_slug in always_empty
    ]
    return tuple(sorted(kept, key=lambda report: report.deployment_slug))


async def _warn_about_rules(
    validator: Validator, policies: Iterable[Policy], log: Callable[[str], None]
) -> None:
    """Log the problems of all rules. The report has errors only for affected targets."""
    rules = (rule for policy in policies for rule in list_rules(policy))
    for rule in rules:
        try:
            problems = await validator.check([rule])
        except InvalidRequest as error:
            problems = error.problems
        except ToolUnusable:
            return

        for problem in problems:
            log(f"warning: {problem}")
