"""Ask an agent whether a target has admission policies, without planning the target."""

import asyncio
from typing import Protocol, runtime_checkable

from foretell.bugs import format_stack
from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import Agents
from foretell.engine.planned import PlannedInvocation
from foretell.errors import AgentError, AgentRejected
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.status.state import CRASH_REASONS
from foretell.system.cache_entries import check_entries_once
from foretell.system.quiet import get_log


@runtime_checkable
class PolicySearcher(Protocol):
    """An agent that can list the files of its target."""

    async def enforces_policies(self, context: DispatchContext) -> bool:
        """Return whether a source seems to have an enforced policy. Raises AgentError."""


async def search_policies(agents: Agents, invocation: PlannedInvocation) -> bool:
    """Return whether the invocation's target may enforce a policy. An outage proves nothing."""
    agent = agents.find(invocation.agent.type)
    context = invocation.context
    if context is None or not isinstance(agent, PolicySearcher):
        return False

    try:
        async with asyncio.timeout(invocation.timeout.total_seconds()):
            with check_entries_once(context.plan_id), mask_errors():
                return await agent.enforces_policies(context)
    except AgentRejected as error:
        return error.reason in CRASH_REASONS
    except AgentError, TimeoutError:
        return True
    except Exception as error:  # as in a plan, it must not affect the other targets
        get_log().error("plan.crashed", stack_trace=format_stack(error))
        return True
