"""`foretell plan --argocd`: show what a commit changes on an Argo CD server."""

from dataclasses import dataclass

from foretell.cli.log import print_note, show_warnings
from foretell.model.commit import CommitReport
from foretell.planning.argocd.applications import make_argo_server
from foretell.planning.argocd.change import read_argo_change, resolve_commit
from foretell.planning.argocd.plan import plan_argo_change
from foretell.planning.planner import ProgressCallback
from foretell.system.git import Checkouts
from foretell.system.settings import read_settings


@dataclass(frozen=True, slots=True, kw_only=True)
class ArgoPlanOptions:
    """The options of `foretell plan --argocd`. An option that wasn't passed is "".

    `repository` and `sha` default to the clone in the current directory. Without `base`, all
    Applications are planned. Without `branch`, Applications that track any branch are planned.
    """

    server: str
    repository: str
    sha: str
    base: str
    branch: str
    deployment: str
    ca_file: str
    context_lines: int | None
    validates: bool


async def plan_argo_cd(options: ArgoPlanOptions, progress: ProgressCallback) -> CommitReport:
    """Plan the commit. Raises ForetellError if Argo CD or the repository can't be read."""
    settings = read_settings()
    if not options.validates:
        settings = settings.model_copy(update={"validate_objects": False})
    show_warnings(settings)

    commit = await resolve_commit(
        Checkouts(settings.cache_dir / "checkouts"),
        repository=options.repository,
        revision=options.sha,
        branch=options.branch,
        base=options.base,
    )
    server = make_argo_server(options.server, options.ca_file)
    change = await read_argo_change(server, commit, base=options.base, log=print_note)
    return await plan_argo_change(
        change,
        settings,
        progress,
        only_deployment=options.deployment,
        context_lines=options.context_lines,
    )
