"""`foretell approvals`: list, show and approve TerraformPlans with your kubeconfig."""

import asyncio
import shlex
from collections.abc import Awaitable, Callable
from typing import Annotated

import typer
from rich.table import Table
from rich.text import Text

from foretell.cli.output import write
from foretell.operator.client.client import KubernetesClient, connect
from foretell.operator.client.config import load_context
from foretell.operator.client.plans import approve_plan, fetch_plan, list_plans
from foretell.operator.decisions.crd import StoredPlan
from foretell.operator.decisions.plan import PlanPhase
from foretell.report.terminal import make_console
from foretell.terraform.plan.counts import describe_counts
from foretell.text.invisible import escape_invisible

app = typer.Typer(help="List, show and approve TerraformPlans in Kubernetes.", no_args_is_help=True)

Name = Annotated[str, typer.Argument(help="The name of the TerraformPlan.")]
Namespace = Annotated[
    str,
    typer.Option("--namespace", "-n", metavar="NAME", help="Defaults to the context's namespace."),
]
ContextName = Annotated[
    str, typer.Option("--context", metavar="NAME", help="The kubeconfig context to use.")
]


@app.command("list")
def list_approvals(
    namespace: Namespace = "",
    context: ContextName = "",
    all_namespaces: Annotated[
        bool, typer.Option("--all-namespaces", "-A", help="List the plans of all namespaces.")
    ] = False,
    finished: Annotated[bool, typer.Option("--finished", help="Include finished plans.")] = False,
) -> None:
    """List pending and approved plans, destructive ones first.

    Example:  foretell approvals list -A
    """

    async def run(client: KubernetesClient, namespace: str) -> None:
        if plans := await list_plans(
            client, "" if all_namespaces else namespace, include_finished=finished
        ):
            _print_table(plans)
        else:
            write("No plans are waiting" + ("" if all_namespaces else f" in namespace {namespace}"))

    _run_with_client(run, context, namespace)


@app.command()
def show(name: Name, namespace: Namespace = "", context: ContextName = "") -> None:
    """Show the changes of a plan, and the command that approves it.

    Example:  foretell approvals show demo-3f9a1c07be
    """

    async def run(client: KubernetesClient, namespace: str) -> None:
        stored_plan = await fetch_plan(client, namespace, name)
        _print_plan(stored_plan)
        if stored_plan.plan.phase is PlanPhase.PENDING:
            option = f" --context {shlex.quote(context)}" if context else ""
            write(f"\nTo approve it: foretell approvals approve {name} -n {namespace}{option}")

    _run_with_client(run, context, namespace)


@app.command()
def approve(name: Name, namespace: Namespace = "", context: ContextName = "") -> None:
    """Approve a plan as the current user. You can't withdraw an approval.

    Example:  foretell approvals approve demo-3f9a1c07be
    """

    async def run(client: KubernetesClient, namespace: str) -> None:
        _print_plan(await approve_plan(client, namespace, name))

    _run_with_client(run, context, namespace)


def _run_with_client(
    command: Callable[[KubernetesClient, str], Awaitable[None]], context_name: str, namespace: str
) -> None:
    async def run() -> None:
        context = load_context(context_name)
        async with connect(context) as client:
            await command(client, namespace or context.namespace)

    asyncio.run(run())


def _print_table(plans: list[StoredPlan]) -> None:
    table = Table(box=None, pad_edge=False, header_style="bold")
    for title in ("Namespace", "Name", "Reason", "Phase", "Changes"):
        table.add_column(title, overflow="fold")
    for stored_plan in plans:
        plan = stored_plan.plan
        changes = Text(describe_counts(plan.summary), style="red" if plan.is_destructive else "")
        table.add_row(stored_plan.target.namespace, plan.name, plan.reason, plan.phase, changes)
    make_console().print(table)


def _print_plan(stored_plan: StoredPlan) -> None:
    plan = stored_plan.plan
    lines = [f"{name + ':':<13}{value}" for name, value in stored_plan.details.items()]
    lines += [f"  {resource}" for resource in plan.summary.get("resources", ())]
    write("\n".join(map(escape_invisible, [*lines, *stored_plan.caveats])))
