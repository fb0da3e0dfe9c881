"""Read the git repositories of a deployment's targets, outside of their invocations."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable

from foretell.engine.agent.errors import limit_attempts
from foretell.engine.agent.interface import Agent, Agents
from foretell.engine.planned import PlannedTarget
from foretell.engine.targets.template_inputs import with_template_inputs
from foretell.errors import AgentUnavailable
from foretell.model.inputs.dispatch import DispatchContext
from foretell.system.tool_log import wait_for_git


def group_by_source(
    targets: Iterable[PlannedTarget], agents: Agents
) -> list[tuple[Agent, list[DispatchContext]]]:
    """Group the invocations that read the same repository and revision, as most do."""
    groups: dict[str, tuple[Agent, list[DispatchContext]]] = {}
    for context in (context for target in targets for context in target.list_contexts()):
        agent = agents.find(context.agent.type)
        if agent and agent.source_keys:
            settings = [context.side.agent_config.get(key) for key in agent.source_keys]
            key = repr((agent.type, with_template_inputs(settings, context.side)))
            _, contexts = groups.setdefault(key, (agent, []))
            contexts.append(context)
    return list(groups.values())


async def retry_briefly[T](fetch: Callable[[], Awaitable[T]]) -> T:
    """Retry an outage of the git host with backoff, until `limit_attempts` makes the error final.

    If AgentUnavailable reached the queue, the job would be retried until the plan's deadline.
    """
    attempt = 1
    while True:
        try:
            with limit_attempts(attempt, is_local=False):
                return await fetch()
        except AgentUnavailable:
            with wait_for_git():
                await asyncio.sleep(2 ** (attempt - 1))
            attempt += 1
