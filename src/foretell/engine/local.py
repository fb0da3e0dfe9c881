"""Set up a `PlanRunner` with its agents (Helm, Terraform and so on) and the services they use.

How far agents trust the planned files depends on where they run:

              isolation   in_pipeline
    laptop    None        False         trusted: parsed in this process, with the user's access
    CI job    a sandbox   True          untrusted: a pull request's files are parsed in the sandbox
    server    a sandbox   False         also limits secret files to `settings.secret_roots`

`open_runner` sets up the first two. A server calls `make_tools` and `make_runner` itself.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from foretell.engine.agent.interface import Agents, AgentTools
from foretell.engine.agent.registry import GROUP, Registry, has_plugin_agents
from foretell.engine.in_memory import PlanRunner
from foretell.engine.installation_key import read_installation_key
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.selectors import Selectors
from foretell.inventory.template import Templates
from foretell.model.digest import MIN_KEY_BYTES
from foretell.policy.validator import Validator
from foretell.system.api_server import ApiServers
from foretell.system.clock import Clock, SystemClock
from foretell.system.isolation.sandbox import Isolation, ThreadIsolation
from foretell.system.isolation.scratch import remove_leftovers
from foretell.system.memory_cache import MemoryCache
from foretell.system.rate_limit import InMemoryRateLimiter, RateLimiter
from foretell.system.settings import Settings, make_agent_settings
from foretell.system.settings.agents import find_entry_points
from foretell.system.toolchain import Toolchain
from foretell.system.tree import make_private_directory


@asynccontextmanager
async def open_runner(
    settings: Settings, *, has_rules: bool, isolation: Isolation | None = None, only_agent: str = ""
) -> AsyncIterator[PlanRunner]:
    """Yield a `PlanRunner` that needs no server or database.

    Args:
        has_rules: Whether any plan has policies, and so needs OPA.
        isolation: The sandbox for an untrusted pull request in a CI job. None trusts the files.
        only_agent: An agent type such as "terraform". If set, other agents' targets are skipped.
    """
    make_private_directory(settings.cache_dir)
    remove_leftovers(settings.cache_dir)
    secret_key = read_installation_key(settings)

    async with AsyncExitStack() as stack:
        templates = await stack.enter_async_context(Templates())
        tools = make_tools(
            settings,
            templates,
            InMemoryRateLimiter(),
            secret_key,
            isolation=isolation,
            in_pipeline=isolation is not None,
        )
        stack.push_async_callback(tools.aclose)

        validator = None
        if has_rules:
            from foretell.policy.opa import Opa  # slow to import

            validator = Opa(tools.toolchain, has_plugins=has_plugin_agents())

        installed = list(find_entry_points(GROUP))
        if only_agent:
            installed = [point for point in installed if point.name == only_agent]
        agents = await stack.enter_async_context(Registry(tools, installed))
        yield make_runner(settings, tools, agents, validator)


def make_tools(  # noqa: PLR0913
    settings: Settings,
    templates: Templates,
    rate_limiter: RateLimiter,
    secret_key: bytes,
    *,
    clock: Clock | None = None,
    isolation: Isolation | None = None,
    in_pipeline: bool = False,
) -> AgentTools:
    """Return the services that agents use. Without `isolation`, they trust the planned files."""
    agent_settings = make_agent_settings(
        settings, trusted=isolation is None, in_pipeline=in_pipeline
    )
    is_local = agent_settings.is_local
    toolchain = Toolchain(settings, on_server=not is_local)
    api_servers = ApiServers(toolchain, settings.crd_schemas) if settings.validate_objects else None
    return AgentTools(
        clock=clock or SystemClock(),
        secrets=SecretResolver(os.environ, None if is_local else settings.secret_roots),
        templates=templates,
        cache=MemoryCache(),
        isolation=isolation or ThreadIsolation(),
        toolchain=toolchain,
        rate_limiter=rate_limiter,
        secret_key=secret_key,
        settings=agent_settings,
        api_servers=api_servers,
    )


def make_runner(
    settings: Settings, tools: AgentTools, agents: Agents, validator: Validator | None
) -> PlanRunner:
    """Return a runner that plans in this process, with the trust and the sandbox of `tools`."""
    return PlanRunner(
        agents=agents,
        validator=validator,
        selectors=Selectors(tools.isolation),
        clock=tools.clock,
        secrets=tools.secrets,
        concurrency=asyncio.Semaphore(settings.worker_concurrency),
        limits=settings.make_plan_limits(),
        plan_ttl=settings.plan_ttl,
        isolation=tools.isolation,
    )


def find_installed_agents(settings: Settings) -> Agents:
    """Return the installed agents for inspection only: they have no real secret key."""
    placeholder_key = bytes(MIN_KEY_BYTES)
    return Registry(make_tools(settings, Templates(), InMemoryRateLimiter(), placeholder_key))
