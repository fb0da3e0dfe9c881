"""Plan two revisions of a repository on this machine, for `plan`, `drift` and other commands.

`plan_locally` has two steps. `read_change` checks out the revisions and finds their deployments,
and `plan_change` runs the agents and the rules. Commands that need to adjust the change in between,
or that read it differently, call the steps themselves.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

import typer

from foretell.cli.log import print_note, show_warnings
from foretell.cli.progress import ProgressCallback
from foretell.engine.local import Trust, TrustedFiles, open_runner
from foretell.errors import InvalidRequest, ToolUnusable
from foretell.model.commit import CommitReport
from foretell.model.inventory import Policy
from foretell.model.plan import CommitRef, PlanRequest
from foretell.model.verdict import list_rules
from foretell.planning.change import PlannedChange
from foretell.planning.commit import plan_commit
from foretell.planning.local import LocalRevisions, name_version, read_local_change
from foretell.planning.planner import Planner
from foretell.policy.validator import Validator
from foretell.system.settings import Settings, read_settings
from foretell.system.tree import WORKTREE


@dataclass(frozen=True, slots=True)
class LocalPlanOptions:
    """The options of `foretell plan --local`.

    Attributes:
        inventory: The value of `--file`, or None for the default file, if it exists.
        base: A revision, or "" for the merge base with the default branch.
        head: A revision, or `WORKTREE` to include uncommitted changes.
        deployment: The only deployment to plan, or "" for all.
        tag: The name of the planned version, or "" for the head's revision.
        context_lines: The number of unchanged lines around each change, or None for the default.
        policy_input_directory: Where to save the input of the rules.
        pull_request: Is passed to the agents, as on a server.
        plans_all: Also render the sources that the change can't affect.
        validates: Validate the changed objects with a local kube-apiserver.
    """

    inventory: Path | None
    base: str
    head: str
    deployment: str = ""
    tag: str = ""
    context_lines: int | None = None
    policy_input_directory: Path | None = None
    pull_request: CommitRef | None = None
    plans_all: bool = False
    validates: bool = True


async def plan_locally(
    options: LocalPlanOptions, progress: ProgressCallback, settings: Settings | None = None
) -> CommitReport:
    """Return a report with a finished plan for each deployment, sorted by slug.

    Raises ForetellError if the inventory or a revision can't be read.
    """
    settings = settings or read_settings()
    change = await read_change(options, settings)
    return await plan_change(change, options, progress, settings, trust=TrustedFiles())


async def read_change(
    options: LocalPlanOptions, settings: Settings, *, is_comparison: bool = True
) -> PlannedChange:
    """Return the change to plan. For a comparison, print its revisions. Raises ForetellError."""
    show_warnings(settings)
    revisions = LocalRevisions(options.base, options.head, is_comparison=is_comparison)
    return await read_local_change(Path(), options.inventory, settings, revisions, log=print_note)


async def plan_change(
    change: PlannedChange,
    options: LocalPlanOptions,
    progress: ProgressCallback,
    settings: Settings,
    *,
    trust: Trust,
) -> CommitReport:
    """Plan the change with the command's options, and print the problems of the rules."""
    _create_policy_input_directory(options)
    settings = _override_settings(settings, options)
    request = _make_request(change, options)
    policies = change.policies

    async with open_runner(settings, has_rules=bool(policies), trust=trust) as runner:
        planner = Planner(runner, change.workspace, request, policies=policies, progress=progress)
        report = await plan_commit(change, planner, options.deployment)
        if runner.validator:
            await _print_rule_warnings(runner.validator, policies)

    if directory := options.policy_input_directory:
        from foretell.cli.policy_input import write_policy_inputs  # slow to import

        await write_policy_inputs(report.plans, planner.invocations, directory)

    plans_with_context = planner.with_context_lines(report.plans, options.context_lines)
    version = options.tag or change.head.revision or WORKTREE
    return name_version(replace(report, plans=plans_with_context), version)


async def plan_only_terraform(
    change: PlannedChange,
    options: LocalPlanOptions,
    progress: ProgressCallback,
    settings: Settings,
    *,
    trust: Trust,
) -> CommitReport:
    """Run Terraform, but no other agent and no rules. A later CI job completes the report."""
    _create_policy_input_directory(options)
    settings = _override_settings(settings, options)
    request = _make_request(change, options)

    async with open_runner(
        settings, has_rules=False, trust=trust, only_agent="terraform"
    ) as runner:
        planner = Planner(runner, change.workspace, request, policies=(), progress=progress)
        plans = await planner.plan(*change.select_deployments(options.deployment))
        return CommitReport(request.tag, tuple(plans))


def _override_settings(settings: Settings, options: LocalPlanOptions) -> Settings:
    if options.validates:
        return settings
    return settings.model_copy(update={"validate_objects": False})


def _make_request(change: PlannedChange, options: LocalPlanOptions) -> PlanRequest:
    tag = options.tag or change.tag
    return PlanRequest(tag, github=options.pull_request, plans_all=options.plans_all)


def _create_policy_input_directory(options: LocalPlanOptions) -> None:
    """Create the directory before anything is planned. Raises InvalidRequest if that fails."""
    directory = options.policy_input_directory
    if directory is None:
        return

    try:
        directory.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise InvalidRequest(
            f"--policy-input: cannot create {directory}: {error.strerror}"
        ) from error


async def _print_rule_warnings(validator: Validator, policies: Iterable[Policy]) -> None:
    """Print the problems of all rules. The report has errors only for affected targets."""
    rules = (rule for policy in policies for rule in list_rules(policy))
    for rule in rules:
        try:
            problems = await validator.check([rule])
        except InvalidRequest as error:
            problems = error.problems
        except ToolUnusable:
            return

        for problem in problems:
            typer.echo(f"warning: {problem}", err=True)
