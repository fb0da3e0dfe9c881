"""`foretell plan --local`: compare two revisions of a repository, without a server.

The inventory and the charts are read at both revisions, so a plan also shows added and removed
targets. Policies are read from the base revision, and the head revision can only add to them.
Otherwise, a change could remove the rule that denies it. A pull request is judged more strictly:
see `comment.py`.
"""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import typer

from foretell.cli.log import show_warnings
from foretell.cli.plan.revisions import read_revisions
from foretell.cli.progress import ProgressCallback, sum_progress
from foretell.engine.in_memory import FinishedPlan, PlanRunner, PreparedPlan
from foretell.engine.local import find_installed_agents, open_runner
from foretell.engine.store.rows import PlanInputs
from foretell.errors import InvalidRequest, ProgramUnusable
from foretell.gate.assumptions import Assumer, mark_ownerless
from foretell.gate.change import PlannedChange
from foretell.gate.reverts import RevertFinder
from foretell.gate.risk import assess_risk
from foretell.model.commit import CommitReport
from foretell.model.context import Source
from foretell.model.inventory import Policy
from foretell.model.plan import CommitRef, PlanRequest
from foretell.model.summary import PlanReport
from foretell.model.verdict import list_rules
from foretell.policy.validator import Validator
from foretell.report.diff_context import find_results_to_fetch, with_context_lines
from foretell.system.git import Checkouts
from foretell.system.sandbox import Isolation
from foretell.system.settings import Settings, make_agent_settings, read_settings
from foretell.system.sources import Sources
from foretell.system.tree import WORKTREE


@dataclass(frozen=True, slots=True)
class LocalPlanOptions:
    """The options of `foretell plan --local`.

    Without `inventory`, the default file is used if it exists. An empty `base` stands for the merge
    base with the default branch.

    An empty `deployment` plans all deployments, and `tag` defaults to the head's revision.
    `context_lines` is the number of unchanged lines around each change, or None for the default.
    `pull_request` is passed to the agents, as on a server. With `only_agent`, only this type of
    agent runs, and no rule.
    """

    inventory: Path | None
    base: str
    head: str
    deployment: str = ""
    tag: str = ""
    context_lines: int | None = None
    policy_input_folder: Path | None = None
    pull_request: CommitRef | None = None
    plans_all: bool = False
    only_agent: str = ""
    validates: bool = True


async def plan_locally(
    options: LocalPlanOptions, progress: ProgressCallback, settings: Settings | None = None
) -> CommitReport:
    """Return a report with a finished plan for each deployment, sorted by slug.

    Raises ForetellError if the inventory or a revision can't be read.
    """
    settings = settings or read_settings()
    change, sources = await read_change(options, settings)
    return await plan_change(change, sources, options, progress, settings)


async def read_change(
    options: LocalPlanOptions, settings: Settings
) -> tuple[PlannedChange, tuple[Source, Source]]:
    """Return what to plan, and the sources of the base and the head. Raises ForetellError."""
    show_warnings(settings)
    revisions = await read_revisions(
        Checkouts(settings.cache_dir / "checkouts"),
        options.inventory,
        (options.base, options.head),
        find_installed_agents(settings),
    )
    base, head, inventories = revisions.base.source, revisions.head.source, revisions.inventories
    changes = await Sources(make_agent_settings(settings, trusted=True)).compare(base, head)
    change = PlannedChange(
        changes,
        revisions.inventory_path.as_posix(),
        inventories.head.workspace,
        inventories.make_plan_inputs(base, head, changes),
        inventories.merge_policies(),
        inventories.questions,
        revisions.origin,
        inventories.base.discovery.model_dump(mode="json", by_alias=True, exclude={"overrides"}),
        inventories.base.compare,
        inventories.assumptions,
    )
    return change, (base, head)


async def plan_change(
    change: PlannedChange,
    sources: tuple[Source, Source],
    options: LocalPlanOptions,
    progress: ProgressCallback,
    settings: Settings,
    *,
    isolation: Isolation | None = None,
) -> CommitReport:
    """Plan the change between the sources. With `isolation`, their files aren't trusted."""
    if options.policy_input_folder:
        _create_policy_input_folder(options.policy_input_folder)
    (base, head), policies = sources, () if options.only_agent else change.policies
    tag = options.tag or head.revision or base.revision
    inputs = _select_deployment(change.all_inputs, options.deployment)
    if not options.validates:
        settings = settings.model_copy(update={"validate_objects": False})
    # Uncommitted files have no revision. They're planned with the base's `version.tag`, so that
    # the tag doesn't show up as a change. In the report, call them WORKTREE instead.
    display_tag = options.tag or head.revision or WORKTREE

    def make_reports(plans: Iterable[FinishedPlan]) -> list[PlanReport]:
        reports = (make_report_with_context_lines(plan, options.context_lines) for plan in plans)
        return [replace(report, tag=display_tag, github=None) for report in reports]

    async with open_runner(
        settings, has_rules=bool(policies), isolation=isolation, only_agent=options.only_agent
    ) as runner:
        request = PlanRequest(tag, github=options.pull_request, plans_all=options.plans_all)
        prepare = partial(runner.prepare, change.workspace, request)
        prepared = await asyncio.gather(*map(prepare, inputs))
        slugs = {item.deployment.slug for item in inputs}
        unselected = [item for item in change.all_inputs if item.deployment.slug not in slugs]
        await runner.introduce_peers(prepared, unselected)
        plans = await run_plans(runner, prepared, policies, progress)
        reverts = RevertFinder(change, base, partial(runner.run, change.workspace, request))
        reports = [await reverts.excuse_reverts(report) for report in make_reports(plans)]
        reports = [mark_ownerless(report, change.assumptions, policies) for report in reports]

        async def plan_again(inputs: Sequence[PlanInputs], ignores: bool) -> list[PlanReport]:
            again = replace(request, plans_all=False, assumes_sources=ignores)
            prepare = partial(runner.prepare, change.workspace, again)
            prepared = await asyncio.gather(*map(prepare, inputs))
            return make_reports(await run_plans(runner, prepared, policies, progress))

        # Only a plan of all deployments knows which files nothing renders.
        if unselected or options.only_agent:
            files = await runner.isolation.run(change.account_for_files, reports)
        else:
            assumer = Assumer(change, sources, policies, runner.isolation, plan_again, reports)
            reports, files = await assumer.run()
        if runner.validator:
            await _print_rule_warnings(runner.validator, policies)
    if options.policy_input_folder:
        from foretell.cli.policy.inputs import write_policy_inputs  # slow to import

        await write_policy_inputs(plans, options.policy_input_folder)
    report = CommitReport(
        display_tag,
        tuple(reports),
        files,
        change.list_open_questions(reports),
        inventory_changes=change.inventory_changes,
    )
    return replace(report, risk=assess_risk(report, is_whole=not unselected))


async def run_plans(
    runner: PlanRunner,
    plans: Sequence[PreparedPlan],
    policies: Sequence[Policy],
    progress: ProgressCallback,
) -> list[FinishedPlan]:
    """Run the plans concurrently, and return them in the same order."""
    progress = sum_progress(progress, len({plan.inputs.deployment.name for plan in plans}))
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(
                runner.finish(plan, policies, partial(progress, plan.inputs.deployment.name))
            )
            for plan in plans
        ]
    return [task.result() for task in tasks]


def make_report_with_context_lines(plan: FinishedPlan, context_lines: int | None) -> PlanReport:
    """Return the plan's report with `context_lines` unchanged lines around each change."""
    if context_lines is None:
        return plan.report
    changes_by_result = {
        id: plan.results[id].resources for id in find_results_to_fetch(plan.report)
    }
    return with_context_lines(plan.report, changes_by_result, context_lines)


def _create_policy_input_folder(folder: Path) -> None:
    """Create the folder before anything is planned. Raises InvalidRequest if that fails."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise InvalidRequest(f"--policy-input: cannot create {folder}: {error.strerror}") from error


def _select_deployment(all_inputs: Sequence[PlanInputs], slug: str) -> Sequence[PlanInputs]:
    """Return the inputs of the deployment `slug`, or else of all deployments."""
    selected = [inputs for inputs in all_inputs if slug in ("", inputs.deployment.slug)]
    if slug and not selected:
        available = ", ".join(inputs.deployment.slug for inputs in all_inputs) or "none"
        raise InvalidRequest(f"the inventory has no deployment {slug!r} (it has: {available})")
    return selected


async def _print_rule_warnings(validator: Validator, policies: Iterable[Policy]) -> None:
    """Warn about rules that can never deny anything. The report already shows rule errors."""
    for rule in (rule for policy in policies for rule in list_rules(policy)):
        with suppress(InvalidRequest, ProgramUnusable):
            for warning in await validator.check([rule]):
                typer.echo(f"warning: {warning}", err=True)
