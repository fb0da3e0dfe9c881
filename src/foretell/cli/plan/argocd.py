"""`foretell plan --argocd`: show what a commit changes on Argo CD, without inventory or server.

It reads the repository's Applications from Argo CD, and builds an inventory in memory from those
that the changed files affect.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import typer

from foretell.cli.argocd import ArgoServer, make_argo_server, read_file_tree, select_by_source
from foretell.cli.log import show_warnings
from foretell.cli.plan.local import set_context_lines
from foretell.cli.progress import ProgressCallback
from foretell.engine.local import open_runner
from foretell.engine.store.planned import PlanInputs
from foretell.errors import ForetellError, InvalidRequest
from foretell.inventory.load import LoadedInventory, parse_inventory
from foretell.kubernetes.argocd.affected import AffectedApplication, CommitRange
from foretell.kubernetes.argocd.application import ApplicationSummary
from foretell.kubernetes.argocd.inventory import BASE_BRANCH, build_inventory, make_identifier
from foretell.kubernetes.argocd.server.config import ProposedCommit
from foretell.kubernetes.argocd.server.discovery import (
    ArgoDiscovery,
    convert_applications,
    discover_applications,
)
from foretell.model.commit import CommitReport
from foretell.model.diagnostic import Assumption, AssumptionKind
from foretell.model.inventory import Deployment, Inventory
from foretell.model.plan import PlanRequest
from foretell.planning.planner import Planner
from foretell.system.git import Checkouts
from foretell.system.git.changes import find_branch, list_changed_files, read_origin_url
from foretell.system.settings import read_settings
from foretell.system.tree import find_work_tree
from foretell.text.invisible import escape_invisible
from foretell.text.yaml import dump

COMMIT_ID = re.compile(r"[0-9a-f]{40}(?:[0-9a-f]{24})?")


@dataclass(frozen=True, slots=True)
class ArgoPlanOptions:
    """The options of `foretell plan --argocd`.

    `repository` and `sha` default to the checkout in the current directory. Without `base`, all
    Applications are planned. Without `branch`, Applications that track any branch are planned.
    """

    server: str
    repository: str = ""
    sha: str = ""
    base: str = ""
    branch: str = ""
    deployment: str = ""
    ca_file: str = ""
    context_lines: int | None = None
    validates: bool = True


@dataclass(frozen=True, slots=True)
class AffectedApplications:
    """The affected Applications, before and after the commit.

    `unknown_reasons` says, by identifier, why an Application's proposed definition is unknown.
    """

    current: LoadedInventory
    proposed: LoadedInventory
    unknown_reasons: Mapping[str, str] = field(default_factory=dict)


async def plan_argo_cd(options: ArgoPlanOptions, progress: ProgressCallback) -> CommitReport:
    """Return a report with a plan for each directory with affected Applications, sorted by slug.

    Raises ForetellError if Argo CD or the repository can't be read.
    """
    settings = read_settings()
    if not options.validates:
        settings = settings.model_copy(update={"validate_objects": False})
    show_warnings(settings)
    options = await _fill_defaults_from_git(options, Checkouts(settings.cache_dir / "checkouts"))
    inventories = await _read_inventories(options)
    all_inputs = [
        _make_plan_inputs(deployment, inventories)
        for deployment in _select_deployments(inventories, options.deployment)
    ]
    if not all_inputs:
        return CommitReport(options.sha, ())
    request = PlanRequest(tag=options.sha, metadata={BASE_BRANCH: options.branch})
    async with open_runner(settings, has_rules=False) as runner:
        # Pipelines are often killed, so delete the temporary Applications of earlier runs.
        await runner.sweep(inventories.proposed.inventory.agents)
        planner = Planner(runner, inventories.proposed.workspace, request, progress=progress)
        plans = await planner.plan(all_inputs)
    reports = [set_context_lines(plan, planner, options.context_lines) for plan in plans]
    return CommitReport(options.sha, tuple(reports))


async def _fill_defaults_from_git(
    options: ArgoPlanOptions, checkouts: Checkouts
) -> ArgoPlanOptions:
    """Take the commit id, the repository and the branch from the clone in the current directory.

    Raises InvalidRequest if neither the options nor the clone give the commit and the repository.
    Argo CD needs a commit id, because it may resolve a name such as HEAD to a different commit.
    """
    try:
        clone = find_work_tree(Path.cwd())
        sha = await checkouts.resolve(clone, options.sha or "HEAD")
    except ForetellError as error:
        if COMMIT_ID.fullmatch(options.sha) and options.repository:
            return options
        raise InvalidRequest(
            f"{error}. Run this in a clone that has the commit, or pass --repo and the full commit "
            "id as --sha"
        ) from error
    repository = options.repository or await read_origin_url(clone)
    if not repository:
        raise InvalidRequest(f"--repo is needed: {clone} has no remote called origin")
    branch = options.branch or (await find_branch(clone, options.base) if options.base else "")
    return replace(options, sha=sha, repository=repository, branch=branch)


async def _read_inventories(options: ArgoPlanOptions) -> AffectedApplications:
    """Build inventories of the affected Applications, and print why each is affected."""
    server = make_argo_server(options.server, options.ca_file)
    change = await _read_change(options)
    commit = ProposedCommit.model_construct(
        repository=options.repository, commit=options.sha, branch=options.branch
    )
    async with server.open_client() as argo:
        live_manifests = await argo.list_applications()
        live_apps = convert_applications(live_manifests, options.repository)
        applications = select_by_source(server, options.repository, live_apps.values())
        discovery = await discover_applications(argo, live_manifests, commit, change)
    unknown_reasons = _collect_parent_render_errors(discovery)
    affected = [item.application for item in discovery.affected]
    all_identifiers = {make_identifier(application) for application in (*applications, *affected)}
    _print_affected(discovery.affected, len(all_identifiers))
    before = [item for item in affected if item.key in live_apps]
    before += [live_apps[app.namespace, app.former_name] for app in affected if app.former_name]
    after = [item for item in affected if not item.is_removed]
    return AffectedApplications(
        _make_inventory(server, options, before),
        _make_inventory(server, options, after),
        unknown_reasons,
    )


def _collect_parent_render_errors(discovery: ArgoDiscovery) -> dict[str, str]:
    """Return the render errors of apps of apps and ApplicationSets, by Application identifier.

    A parent's error is reported on the parent and on each of its children. Raises InvalidRequest
    with that error if none of them is among the affected Applications.
    """
    reasons: dict[str, str] = {}
    for parent, reason in discovery.unknown.items():
        identifiers = [
            make_identifier(item.application)
            for item in discovery.affected
            if parent in (item.application.name, item.application.parent)
        ]
        if not identifiers:
            raise InvalidRequest(reason)
        reasons |= dict.fromkeys(identifiers, reason)
    return reasons


def _make_inventory(
    server: ArgoServer, options: ArgoPlanOptions, applications: Sequence[ApplicationSummary]
) -> LoadedInventory:
    document = build_inventory(
        applications, server=server.url, repository=options.repository, ca_file=server.ca_file
    )
    return parse_inventory({"argo-cd.yaml": dump(document)})


async def _read_change(options: ArgoPlanOptions) -> CommitRange:
    """Read the changed files from the clone in the current directory.

    Without --base, or if git fails, the changed files are unknown, so all Applications are planned.
    """
    if not options.base:
        return CommitRange(branch=options.branch)
    try:
        repository = find_work_tree(Path.cwd())
        paths = await list_changed_files(repository, options.base, options.sha)
        tree = await read_file_tree(repository, options.sha)
    except ForetellError as error:
        typer.echo(f"{error}. Planning all Applications", err=True)
        return CommitRange(branch=options.branch)
    return CommitRange(paths, tree, options.branch)


def _print_affected(all_affected: Sequence[AffectedApplication], total: int) -> None:
    typer.echo(f"{len(all_affected)} of {total} Applications are affected", err=True)
    for affected in all_affected:
        name = make_identifier(affected.application)
        typer.echo(f"  {escape_invisible(name)}: {escape_invisible(affected.reason)}", err=True)


def _select_deployments(inventories: AffectedApplications, slug: str) -> list[Deployment]:
    """Return the deployment `slug`, or all if `slug` is "". Includes removed deployments."""
    current, proposed = inventories.current.inventory, inventories.proposed.inventory
    all_deployments = (*current.deployments, *proposed.deployments)
    deployments = {deployment.slug: deployment for deployment in all_deployments}
    if slug and slug not in deployments:
        affected = ", ".join(sorted(deployments)) or "none"
        raise InvalidRequest(f"the change doesn't affect deployment {slug!r}. Affected: {affected}")
    return [deployments[name] for name in sorted(deployments) if not slug or name == slug]


def _make_plan_inputs(deployment: Deployment, inventories: AffectedApplications) -> PlanInputs:
    """Return the two inventories to compare. The proposed one is empty for a removed deployment."""
    proposed = inventories.proposed.inventory
    is_removed = deployment not in proposed.deployments
    return PlanInputs(
        deployment=deployment,
        inventory=Inventory() if is_removed else proposed,
        base=inventories.current.inventory,
        assumptions={
            identifier: Assumption(AssumptionKind.LIVE_DEFINITION, reason)
            for identifier, reason in inventories.unknown_reasons.items()
        },
    )
