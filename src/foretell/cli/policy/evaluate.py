"""`foretell policy eval`: try local rules on a plan that is stored on a server."""

import asyncio
from collections.abc import Iterator, Sequence
from typing import Annotated

import typer

from foretell.cli.policy.arguments import Files, TargetOption, make_opa, read_inventory
from foretell.cli.policy.inputs import PlanRef, fetch_policy_inputs
from foretell.cli.shared.client import DeploymentRef
from foretell.cli.shared.options import (
    DEFAULT_SERVER,
    EXIT_DENIED,
    EXIT_ERROR,
    CommandExit,
    DeploymentOption,
    Server,
    ServerOption,
    TokenOption,
    WorkspaceOption,
    require_options,
)
from foretell.engine.outcomes.rules import evaluate_rules
from foretell.inventory.selectors import make_matcher
from foretell.model.inputs.inventory import Policy
from foretell.model.plan import PlanId
from foretell.model.verdict import Verdict, VerdictStatus, find_rules, make_errored_verdicts
from foretell.policy.local_files import read_standalone_policies
from foretell.policy.opa import Opa
from foretell.policy.plan_inputs import PolicyInput, UnavailableInput
from foretell.text.invisible import escape_invisible

PlanOption = Annotated[str, typer.Option("--plan", metavar="ID", help="The plan's id.")]


def evaluate(  # noqa: PLR0913 - a command's options are its parameters
    files: Files,
    *,
    plan: PlanOption = "",
    target: TargetOption = "",
    workspace: WorkspaceOption = "",
    deployment: DeploymentOption = "",
    server: ServerOption = DEFAULT_SERVER,
    token: TokenOption = "",
) -> None:
    """Evaluate local rules on a plan that is stored on a server.

    Policies in an inventory apply to the targets that they select. Rules without an inventory
    (.rego) apply to all targets.

    Exits with 1 if a rule fails to evaluate, and with 3 if a mandatory rule denies.

    Example:  foretell policy eval policies/ --plan 3b1f… -w acme -d api
    """
    require_options(workspace=workspace, deployment=deployment, plan=plan)
    plan_ref = PlanRef(DeploymentRef(workspace, deployment), PlanId(plan), target)
    policies = [*read_standalone_policies(files), *read_inventory(files).policies]

    verdicts = asyncio.run(_evaluate_and_print(Server(server, token), plan_ref, policies))
    raise CommandExit(_choose_exit_code(verdicts))


async def _evaluate_and_print(
    server: Server, plan: PlanRef, policies: Sequence[Policy]
) -> list[Verdict]:
    """Evaluate the rules on each target, and print each verdict as soon as it's available."""
    verdicts = []
    opa = make_opa()
    async for policy_input in fetch_policy_inputs(server, plan):
        for verdict in await _evaluate_policies(opa, policies, policy_input):
            verdicts.append(verdict)
            for line in _describe_verdict(verdict):
                typer.echo(escape_invisible(f"{policy_input.target_name}: {line}"))
    return verdicts


async def _evaluate_policies(
    opa: Opa, policies: Sequence[Policy], policy_input: PolicyInput | UnavailableInput
) -> Sequence[Verdict]:
    matches = make_matcher(on_missing_key=True)
    if isinstance(policy_input, UnavailableInput):
        # The selectors' variables are missing too, so each rule that might apply gets the error.
        return make_errored_verdicts(find_rules(policies, {}, matches), policy_input.error)

    rules = find_rules(policies, policy_input.scope, matches)
    return await evaluate_rules(opa, rules, policy_input.document)


def _choose_exit_code(verdicts: Sequence[Verdict]) -> int:
    if any(verdict.status is VerdictStatus.ERRORED for verdict in verdicts):
        return EXIT_ERROR
    if any(verdict.blocks for verdict in verdicts):
        return EXIT_DENIED
    return 0


def _describe_verdict(verdict: Verdict) -> Iterator[str]:
    yield from (f"warning from {verdict.rule}: {warning}" for warning in verdict.warnings)
    match verdict.status:
        case VerdictStatus.PASSED:
            yield f"{verdict.rule} passed"
        case VerdictStatus.DENIED:
            yield from (f"denied by {verdict.rule}: {denial.message}" for denial in verdict.denials)
        case VerdictStatus.ERRORED:
            yield f"{verdict.rule} failed to evaluate: {verdict.message}"
