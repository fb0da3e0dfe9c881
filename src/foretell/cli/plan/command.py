"""`foretell plan`: show what a version would change, on every target, with an exit code for CI.

Modules that only one mode needs are imported when it runs, so that `--help` is quick.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from enum import Enum
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer
from typer.core import TyperCommand

from foretell.cli.options import (
    DEFAULT_SERVER,
    CaFileOption,
    CommandExit,
    ContextLinesOption,
    InventoryOption,
    Output,
    Server,
    ServerOption,
    TokenOption,
    ValidateOption,
    WorkspaceOption,
    require_options,
)
from foretell.errors import InvalidRequest
from foretell.system.tree import WORKTREE

if TYPE_CHECKING:
    from foretell.cli.local_plan import LocalPlanOptions
    from foretell.model.commit import CommitReport
    from foretell.model.plan_report import PlanReport


class PlanMode(Enum):
    """A mode of `foretell plan`, with the option that selects it and its heading in the help."""

    LOCAL = ("--local", "Compare two revisions of this repository, without a server")
    SERVER = ("--workspace", "Plan a version on a server")
    ARGO_CD = ("--argocd", "Plan a commit on the Applications of an Argo CD server")

    def __init__(self, option: str, heading: str) -> None:
        self.option = option
        self.heading = heading


_MODES_BY_OPTION: Final = {
    "local": (PlanMode.LOCAL,),
    "file": (PlanMode.LOCAL,),
    "base": (PlanMode.LOCAL, PlanMode.ARGO_CD),
    "head": (PlanMode.LOCAL,),
    "all": (PlanMode.LOCAL,),
    "comment": (PlanMode.LOCAL,),
    "policy_input": (PlanMode.LOCAL,),
    "validate": (PlanMode.LOCAL, PlanMode.ARGO_CD),
    "workspace": (PlanMode.SERVER,),
    "tag": (PlanMode.SERVER, PlanMode.LOCAL),
    "repo": (PlanMode.SERVER, PlanMode.ARGO_CD),
    "sha": (PlanMode.SERVER, PlanMode.ARGO_CD),
    "pr": (PlanMode.SERVER,),
    "server": (PlanMode.SERVER,),
    "token": (PlanMode.SERVER,),
    "wait": (PlanMode.SERVER,),
    "argocd": (PlanMode.ARGO_CD,),
    "target_branch": (PlanMode.ARGO_CD,),
    "ca_file": (PlanMode.ARGO_CD,),
}
"""The modes that accept each mode-specific option.

The help lists each option under the heading of its first mode.
"""
_EVERYDAY_HEADING: Final = "Everyday options"
_EVERYDAY_OPTIONS: Final = ("base", "head", "deployment", "output")
_OUTPUT_HEADING: Final = "Choose the details and the exit code"
_OUTPUT_OPTIONS: Final = ("context_lines", "detailed_exitcode", "allow_empty")


def select_mode(context: typer.Context, *, local: bool, argocd: str) -> PlanMode:
    """Return the mode that the options select: local, Argo CD or server.

    Without `--local` or `--argocd`, an option for a server selects that mode. Raises
    InvalidRequest for an option that has no effect in the mode, unless it comes from an environment
    variable.
    """
    given = {
        name: modes
        for name, modes in _MODES_BY_OPTION.items()
        if (source := context.get_parameter_source(name)) and source.name == "COMMANDLINE"
    }
    has_server_option = any(modes[0] is PlanMode.SERVER for modes in given.values())
    implied_mode = PlanMode.SERVER if has_server_option else PlanMode.LOCAL
    mode = PlanMode.LOCAL if local else PlanMode.ARGO_CD if argocd else implied_mode
    for name, modes in given.items():
        if mode not in modes:
            option = f"--{name.replace('_', '-')}"
            if not (local or argocd):
                mode_options = " or ".join(allowed.option for allowed in modes)
                raise InvalidRequest(f"{option} needs {mode_options}")
            raise InvalidRequest(f"{option} has no effect with {mode.option}. Remove one of them")
    return mode


class PlanCommand(TyperCommand):
    """Shows the options of each mode under its own heading, and explains that it takes no path."""

    allow_extra_args = True

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Raise InvalidRequest for an argument that isn't an option."""
        if extra := super().parse_args(ctx, args):
            raise InvalidRequest(
                f"plan takes no path such as {extra[0]}: it finds what your changes affect. To "
                "limit it, pass --deployment NAME. `foretell plan --all` shows the names"
            )
        return extra

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write the help for the options, grouped by task, the most common first."""
        local, *others = (mode.heading for mode in PlanMode)
        sections: dict[str, list[tuple[str, str]]] = {
            heading: [] for heading in (_EVERYDAY_HEADING, local, _OUTPUT_HEADING, *others)
        }
        for option in self.get_params(ctx):
            modes = _MODES_BY_OPTION.get(option.name or "")
            heading = modes[0].heading if modes else "In every mode"
            if option.name in _OUTPUT_OPTIONS:
                heading = _OUTPUT_HEADING
            if option.name in _EVERYDAY_OPTIONS:
                heading = _EVERYDAY_HEADING
            if record := option.get_help_record(ctx):
                sections.setdefault(heading, []).append(record)
        for heading, records in sections.items():
            with formatter.section(heading):
                formatter.write_dl(records)


BaseOption = Annotated[
    str,
    typer.Option(
        metavar="REVISION",
        show_default="the merge base with the default branch",
        help="The branch or commit to compare with. With --argocd: skip unaffected Applications.",
    ),
]
HeadOption = Annotated[
    str,
    typer.Option(
        metavar="REVISION",
        show_default=WORKTREE,
        help=f"The branch or commit to plan. {WORKTREE}: your files, with uncommitted changes.",
    ),
]

_LOCAL_HINT = ". To compare two revisions without a server, add --local"


def register(app: typer.Typer) -> None:
    """Add the command."""
    app.command("plan", cls=PlanCommand)(plan)


def plan(  # noqa: PLR0913 - a command's options are its parameters
    ctx: typer.Context,
    local: Annotated[
        bool, typer.Option("--local", help="Plan on this machine. This is the default.")
    ] = False,
    file: InventoryOption = None,
    base: BaseOption = "",
    head: HeadOption = "",
    all: Annotated[
        bool, typer.Option("--all", help="Also render the sources that the change can't affect.")
    ] = False,
    comment: Annotated[
        bool,
        typer.Option(
            "--comment",
            help="In a CI job of GitHub, GitLab, Gitea or Forgejo: plan the job's pull request, and"
            " update its comment and check.",
        ),
    ] = False,
    policy_input: Annotated[
        Path | None,
        typer.Option(
            metavar="DIRECTORY",
            help="Save the input of rules to this directory, to write and test rules with it.",
        ),
    ] = None,
    validate: ValidateOption = True,
    workspace: WorkspaceOption = "",
    tag: Annotated[str, typer.Option("--tag", metavar="TAG", help="The version's tag.")] = "",
    repo: Annotated[
        str,
        typer.Option(metavar="OWNER/NAME", help="The repository. --argocd also accepts a URL."),
    ] = "",
    sha: Annotated[
        str, typer.Option(metavar="COMMIT", help="With --repo or --argocd: the commit to plan.")
    ] = "",
    pr: Annotated[
        int | None,
        typer.Option(min=1, metavar="NUMBER", help="With --repo: the pull request to comment on."),
    ] = None,
    server: ServerOption = DEFAULT_SERVER,
    token: TokenOption = "",
    wait: Annotated[
        bool, typer.Option("--wait/--no-wait", help="Wait until the plan is finished.")
    ] = True,
    argocd: Annotated[
        str, typer.Option(metavar="URL", help="The URL or host of the Argo CD server.")
    ] = "",
    target_branch: Annotated[
        str,
        typer.Option(
            metavar="BRANCH", help="The branch to merge into. Default: --base, if it is a branch."
        ),
    ] = "",
    ca_file: CaFileOption = "",
    deployment: Annotated[
        str,
        typer.Option(
            "--deployment",
            "-d",
            metavar="NAME",
            help="Plan only this application or stack. Required with a server.",
        ),
    ] = "",
    output: Annotated[
        Output, typer.Option("--output", "-o", help="The format of the report.")
    ] = Output.TABLE,
    context_lines: ContextLinesOption = None,
    detailed_exitcode: Annotated[
        bool,
        typer.Option("--detailed-exitcode", help="Exit with 2 if there are or may be changes."),
    ] = False,
    allow_empty: Annotated[
        bool, typer.Option("--allow-empty", help="Don't fail if no target matches.")
    ] = False,
) -> None:
    """Show what your branch or pull request changes in each environment.

    Run it in a git repository. Without options, it compares your branch, including uncommitted
    changes, with the default branch. It needs no configuration, and deploys nothing.

    Exit codes: 1 for an error or if no target matches, 3 if the change will fail or a mandatory
    rule denies it, 2 if there are or may be changes (only with --detailed-exitcode), otherwise 0.

    Examples:

      foretell plan

      foretell plan --base HEAD

      foretell plan --base origin/main --head HEAD -o markdown

      foretell plan --comment

      foretell plan -w acme -d api --tag v1.4.0

      foretell plan -w acme -d api --repo shop/platform --sha 3f9c1d2 --pr 12

      foretell plan --argocd argocd.example.com --base origin/main
    """
    from foretell.cli.output import write_report, write_stored_plan
    from foretell.cli.progress import run_with_progress
    from foretell.model.commit import CommitReport

    mode = select_mode(ctx, local=local, argocd=argocd)

    def show(report: CommitReport) -> int:
        if mode is not PlanMode.SERVER:
            write_report(report, output)
        return report.choose_exit_code(detailed=detailed_exitcode, allow_empty=allow_empty)

    match mode:
        case PlanMode.LOCAL:
            from foretell.cli.local_plan import LocalPlanOptions, plan_locally

            local_options = LocalPlanOptions(
                file,
                base,
                head or WORKTREE,
                deployment,
                tag,
                context_lines,
                policy_input,
                plans_all=all,
                validates=validate,
            )
            if comment:
                raise CommandExit(_plan_in_job(replace(local_options, head=head or "HEAD"), show))
            report = run_with_progress(partial(plan_locally, local_options))
        case PlanMode.ARGO_CD:
            from foretell.cli.plan.argocd import ArgoPlanOptions, plan_argo_cd

            argo_options = ArgoPlanOptions(
                server=argocd,
                repository=repo,
                sha=sha,
                base=base,
                branch=target_branch,
                deployment=deployment,
                ca_file=ca_file,
                context_lines=context_lines,
                validates=validate,
            )
            report = run_with_progress(lambda progress: plan_argo_cd(argo_options, progress))
        case PlanMode.SERVER:
            from foretell.cli.plan.remote import RemotePlanOptions, make_github_ref, plan_remotely

            tag = tag or sha
            require_options(workspace=workspace, deployment=deployment, tag=tag, hint=_LOCAL_HINT)
            github = make_github_ref(repo, sha, pr)
            remote_options = RemotePlanOptions(
                workspace, deployment, tag, wait, context_lines, github
            )
            api_server = Server(server, token)
            report = run_with_progress(
                lambda progress: plan_remotely(api_server, remote_options, progress)
            )
            write_stored_plan(report, output)
            _print_show_command(report.plans[0], workspace, deployment)
            if report.is_computing and not wait:
                return
    raise CommandExit(show(report))


def _plan_in_job(options: "LocalPlanOptions", show: "Callable[[CommitReport], int]") -> int:
    """Plan and publish the pull request of a CI job, and return the exit code."""
    from foretell.cli.plan import comment
    from foretell.cli.progress import run_with_progress

    if directory := comment.find_directory_for_terraform_plans():
        typer.echo(run_with_progress(partial(comment.save_terraform_plans, options, directory)))
        return 0
    report = run_with_progress(partial(comment.plan_pull_request, options))
    return asyncio.run(comment.publish_pull_request(report, options, show))


def _print_show_command(report: "PlanReport", workspace: str, deployment: str) -> None:
    """Print on standard error the command that shows this plan again."""
    is_computing = report.status == "computing"
    intro = "The plan is computing. To see it" if is_computing else "To see it again"
    command = f"foretell show {report.id} -w {workspace} -d {deployment}"
    typer.echo(f"\n{intro}: {command}", err=True)
