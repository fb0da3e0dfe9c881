"""Fetch the input that rules got in a plan that is stored on a server."""

from collections.abc import AsyncIterator
from functools import partial

from foretell.cli.shared.client import DeploymentRef, open_client
from foretell.cli.shared.options import Server
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.model.plan import PlanId
from foretell.policy.plan_inputs import (
    PolicyInput,
    UnavailableInput,
    has_inputs,
    read_report_inputs,
)
from foretell.report.document.schema import DiffMode


class PlanRef(Frozen):
    """A plan on a server; `target` is an id or `environment/resource`, "" for all targets."""

    deployment: DeploymentRef
    plan_id: PlanId
    target: str = ""


async def fetch_policy_inputs(
    server: Server, plan: PlanRef
) -> AsyncIterator[PolicyInput | UnavailableInput]:
    """Yield the policy input of each agent on each target.

    Raises InvalidRequest if no agent has completed any of the targets.
    """
    async with open_client(server.url, server.token) as client:
        commit_report = await client.read_plan(plan.deployment, plan.plan_id, DiffMode.NONE)
        (report,) = commit_report.plans
        if not has_inputs(report, plan.target):
            target = f"target {plan.target!r}" if plan.target else "any target"
            raise InvalidRequest(f"plan {plan.plan_id} has no result for {target}")

        read_input = partial(client.read_policy_input, plan.deployment, plan.plan_id)
        async for policy_input in read_report_inputs(report, read_input, plan.target):
            yield policy_input
