"""`foretell plan`: read the options, plan in the mode that they select, and print the report.

Modules that do the work are imported inside the functions, so that `--help` is quick and each mode
loads only what it needs.
"""

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from foretell.cli.plan.modes import NAME_HINT, PlanMode, check_name, select_mode
from foretell.cli.shared.options import (
    DEFAULT_SERVER,
    CaFileOption,
    CommandExit,
    ContextLinesOption,
    EnvironmentSelectorOption,
    InventoryOption,
    Output,
    ResourceSelectorOption,
    Server,
    ServerOption,
    TokenOption,
    ValidateOption,
    WorkspaceOption,
    require_options,
)
from foretell.frozen import Frozen, replace
from foretell.model.delivery import DeliveryStatus, ReportDelivery
from foretell.model.status.conclusion import EXIT_BLOCKED, EXIT_ERROR
from foretell.system.tree import WORKTREE

if TYPE_CHECKING:
    from foretell.cli.plan.remote import RemotePlanOptions
    from foretell.model.status.commit_report import CommitReport
    from foretell.planning.options import LocalPlanOptions, ResultsCallback


BaseOption = Annotated[
    str,
    typer.Option(
        metavar="REVISION",
        show_default="the merge base with the default branch",
        help="The branch or commit to compare with. With --argocd, setting it skips the "
        "Applications that the change doesn't affect.",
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


def plan(  # noqa: PLR0913 - a command's options are its parameters
    ctx: typer.Context,
    name: Annotated[
        str,
        typer.Argument(
            help="Plan only this deployment, environment, cluster, application or stack."
        ),
    ] = "",
    *,
    local: Annotated[
        bool,
        typer.Option(
            "--local",
            help="Plan on this machine. This is the default, so you need it only to name the head "
            "with --tag.",
        ),
    ] = False,
    file: InventoryOption = None,
    base: BaseOption = "",
    head: HeadOption = "",
    all: Annotated[
        bool, typer.Option("--all", help="Render everything, even if the change can't affect it.")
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
            help="Save the input of policy rules to this directory, to write and test rules.",
        ),
    ] = None,
    terraform_json: Annotated[
        Path | None,
        typer.Option(
            metavar="DIRECTORY",
            help="Save each stack's masked plan to this directory, in Terraform's JSON format.",
        ),
    ] = None,
    validate: ValidateOption = True,
    export: Annotated[
        list[str] | None,
        typer.Option(
            metavar="CLUSTER=FILE",
            help="Check against the output of `kubectl get` for this environment or cluster.",
        ),
    ] = None,
    workspace: WorkspaceOption = "",
    tag: Annotated[
        str,
        typer.Option(
            "--tag",
            metavar="TAG",
            help="The tag of the version to plan. With --local: a name for the head.",
        ),
    ] = "",
    repo: Annotated[
        str,
        typer.Option(
            metavar="OWNER/NAME", help="The repository. With --argocd, it can also be a URL."
        ),
    ] = "",
    sha: Annotated[
        str, typer.Option(metavar="COMMIT", help="With --repo or --argocd: the commit to plan.")
    ] = "",
    pr: Annotated[
        int | None,
        typer.Option(
            min=1,
            metavar="NUMBER",
            help="With --repo: the pull request to comment on. Exits with 1 if that fails.",
        ),
    ] = None,
    environment_selector: EnvironmentSelectorOption = "",
    resource_selector: ResourceSelectorOption = "",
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
    notes: Annotated[
        bool,
        typer.Option(
            "--notes",
            help="Also print the notes about the setup, which the change doesn't cause. Implied by "
            "--comment.",
        ),
    ] = False,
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

    NAME is any part of DEPLOYMENT/ENVIRONMENT/CLUSTER/APPLICATION, or the path of a stack,
    overlay or chart.

    Exit codes: 1 for an error or if no target matches, 3 if the change will fail, or a mandatory
    rule denies it or can't see all of it, 2 if there are or may be changes (only with
    --detailed-exitcode), otherwise 0.

    Examples:

      foretell plan

      foretell plan staging

      foretell plan --base HEAD

      foretell plan --head HEAD -o markdown

      foretell plan --comment

      foretell plan -w acme -d api --tag v1.4.0

      foretell plan -w acme -d api --repo shop/platform --sha 3f9c1d2 --pr 12

      foretell plan --argocd argocd.example.com --base origin/main
    """
    mode = select_mode(ctx, local=local, argocd=argocd)
    check_name(name, mode, comment=comment)
    printer = _ReportPrinter(
        output,
        detailed_exitcode=detailed_exitcode,
        allow_empty=allow_empty,
        prints_notes=notes or comment,
    )

    match mode:
        case PlanMode.LOCAL:
            from foretell.cli.plan.exports import open_exports
            from foretell.planning.options import LocalPlanOptions

            default_head = "HEAD" if comment else WORKTREE
            local_options = LocalPlanOptions(
                inventory=file,
                base=base,
                head=head or default_head,
                deployment=deployment,
                name=name,
                tag=tag,
                context_lines=context_lines,
                plans_all=all,
                validates=validate,
            )
            on_results = _prepare_directories(file, policy_input, terraform_json)
            with open_exports(export or ()) as exports:
                local_options = replace(local_options, exports=exports)
                exit_code = _plan_revisions(local_options, on_results, printer, comments=comment)

        case PlanMode.ARGO_CD:
            from foretell.cli.shared.local_plan import run_locally
            from foretell.planning.argocd.plan import ArgoPlanOptions, plan_argo_cd
            from foretell.planning.options import LocalPlanOptions

            argo = ArgoPlanOptions(
                server=argocd, repository=repo, branch=target_branch, ca_file=ca_file
            )
            options = LocalPlanOptions(
                inventory=None,
                base=base,
                head=sha,
                deployment=deployment,
                context_lines=context_lines,
                validates=validate,
            )
            exit_code = printer.show(run_locally(partial(plan_argo_cd, argo, options)))

        case PlanMode.SERVER:
            from foretell.cli.plan.remote import RemotePlanOptions, make_github_ref

            tag = tag or sha
            hint = NAME_HINT if environment_selector or resource_selector else _LOCAL_HINT
            require_options(workspace=workspace, deployment=deployment, tag=tag, hint=hint)
            remote_options = RemotePlanOptions(
                workspace=workspace,
                deployment=deployment,
                tag=tag,
                environment_selector=environment_selector,
                resource_selector=resource_selector,
                wait=wait,
                context_lines=context_lines,
                github=make_github_ref(repo, sha, pr),
            )
            exit_code = _plan_on_server(Server(server, token), remote_options, printer)

    raise CommandExit(exit_code)


class _ReportPrinter(Frozen):
    """Prints a report and chooses the exit code, as the command's options specify."""

    output: Output
    detailed_exitcode: bool
    allow_empty: bool
    prints_notes: bool

    def show(self, report: CommitReport) -> int:
        """Print the report, and return the exit code."""
        from foretell.cli.shared.output import write_report

        self.show_notes(report)
        write_report(report, self.output)
        return self.choose_exit_code(report)

    def show_notes(self, report: CommitReport) -> None:
        """Print the standing notes on standard error, if they're wanted."""
        from foretell.report.terminal import make_console, print_standing_notes

        if self.prints_notes:
            print_standing_notes(make_console(stderr=True), report)

    def choose_exit_code(self, report: CommitReport) -> int:
        return report.choose_exit_code(
            detailed=self.detailed_exitcode, allow_empty=self.allow_empty
        )


def _prepare_directories(
    inventory: Path | None, policy_input: Path | None, terraform_json: Path | None
) -> list[ResultsCallback]:
    """Return the functions that save the results. Raises InvalidRequest for a bad directory."""
    writers = []
    if policy_input:
        from foretell.cli.shared.policy_input import make_policy_input_writer

        writers.append(make_policy_input_writer(policy_input))

    if terraform_json:
        from foretell.cli.shared.terraform_json import make_terraform_json_writer

        writers.append(make_terraform_json_writer(terraform_json, inventory))
    return writers


def _plan_revisions(
    options: LocalPlanOptions,
    on_results: list[ResultsCallback],
    printer: _ReportPrinter,
    *,
    comments: bool,
) -> int:
    """Plan two revisions, or plan and publish a CI job's pull request. Return the exit code."""
    if comments:
        from foretell.cli.plan.pipeline import plan_in_pipeline

        return plan_in_pipeline(options, on_results, show=printer.show)

    from foretell.cli.shared.local_plan import run_locally
    from foretell.planning.local import plan_locally

    return printer.show(run_locally(partial(plan_locally, options), on_results))


def _plan_on_server(server: Server, options: RemotePlanOptions, printer: _ReportPrinter) -> int:
    """Request a plan, print it and the command that shows it again, and return the exit code."""
    from foretell.cli.plan.remote import plan_remotely
    from foretell.cli.shared.output import write_stored_plan
    from foretell.cli.shared.progress import run_with_progress

    report = run_with_progress(partial(plan_remotely, server, options))
    printer.show_notes(report)
    write_stored_plan(report, printer.output)

    stored = report.plans[0]
    intro = "The plan is computing. To see it" if report.is_computing else "To see it again"
    command = f"foretell show {stored.id} -w {options.workspace} -d {options.deployment}"
    typer.echo(f"\n{intro}: {command}", err=True)

    exit_code = 0 if report.is_computing and not options.wait else printer.choose_exit_code(report)
    if stored.delivery and not _show_delivery(stored.delivery, has_waited=options.wait):
        return exit_code if exit_code == EXIT_BLOCKED else EXIT_ERROR
    return exit_code


def _show_delivery(delivery: ReportDelivery, *, has_waited: bool) -> bool:
    """Print what became of the comment and the checks. Return False if they're missing."""
    from foretell.cli.shared.log import print_note

    match delivery.status:
        case DeliveryStatus.POSTED if delivery.url:
            print_note(f"Comment: {delivery.url}")
            if delivery.message:
                print_note(f"Note: {delivery.message}")
        case DeliveryStatus.SKIPPED:
            print_note(f"Not posted on GitHub: {delivery.message}")
        case DeliveryStatus.FAILED:
            print_note(f"foretell: cannot post the plan on GitHub: {delivery.message}")
            return False
        case DeliveryStatus.PENDING if has_waited:
            cause = delivery.message or "the server hasn't finished writing it. Check its log"
            print_note(f"foretell: the plan isn't on GitHub yet: {cause}")
            return False
    return True
