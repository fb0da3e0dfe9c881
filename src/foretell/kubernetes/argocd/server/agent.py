"""The `argo-cd` agent: the interface between Foretell's engine and an Argo CD server.

The engine starts one invocation for each target, and calls `plan` until it gets a result.
Meanwhile, `ApplicationPlanner` does the work in a background task.

A render normally deletes its own temporary Application. `abandon` covers canceled invocations,
`close` covers a shutdown, and the periodic `sweep` covers crashes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta
from functools import partial
from typing import Any

from foretell.engine.agent.config import is_template_or_reference
from foretell.engine.agent.errors import mask_errors, mask_outcome, reject_unreachable_hosts
from foretell.engine.agent.interface import Agent, AgentTools
from foretell.errors import AgentRejected, AgentUnavailable
from foretell.inventory.validation import FieldError
from foretell.kubernetes.argocd.server.config import CONFIG, DEFAULT_TIMEOUT, ArgoCdConfig
from foretell.kubernetes.argocd.server.plan import ApplicationPlanner
from foretell.kubernetes.argocd.server.render import ServerRenderer
from foretell.kubernetes.argocd.server.rest.errors import translate_errors
from foretell.kubernetes.argocd.server.rest.pool import ServerPool
from foretell.kubernetes.argocd.server.side import configure_side, find_other_revision
from foretell.kubernetes.argocd.server.target import ApplicationRequest
from foretell.kubernetes.argocd.server.temporary_application import (
    RenderPurpose,
    delete_temporary_app,
    make_temporary_name,
    sweep_server,
)
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Leftovers
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.results.result import Done, Outcome, Pending
from foretell.system.cancellation import Interrupted, inherit_interruption
from foretell.system.clock import PhaseTimer
from foretell.system.git.versions import GitSource

_POLL_TIMEOUT = timedelta(seconds=2)
"""How long one call of `plan` waits. Slower renders continue without blocking a worker."""
_POLL_INTERVAL = timedelta(seconds=1)
_SWEEP_GRACE = timedelta(minutes=1)
"""How long after a plan's timeout its temporary Applications are still safe from the sweep."""
_MAX_PARALLEL_CONFIGS = 8
"""How many targets resolve their config at the same time. The limit lets the first targets start
rendering before all configs have been read."""
_SERVER_KEYS = ("serverUrl", "apiKey", "caFile", "concurrency", "timeout")

_RESULT_TTL = timedelta(minutes=2)


class ArgoCdAgent(Agent):
    """Plans Argo CD Applications. It renders temporary copies of them, then deletes the copies.

    `transport` is for tests: an httpx transport instead of the network.
    """

    type = "argo-cd"
    config_reader = CONFIG
    source_keys = ("template", "revision")
    always_reads_live_state = True
    timeout = timedelta(minutes=30)
    """Includes the time that a target waits behind other targets of the same Argo CD server. The
    `timeout` in the config starts only after that wait."""

    def __init__(
        self, tools: AgentTools, *, transport: Any = None, poll_timeout: timedelta = _POLL_TIMEOUT
    ) -> None:
        self._tools = tools
        self._poll_timeout = poll_timeout
        self._servers = ServerPool(tools, transport)
        self._renderer = ServerRenderer(tools.cache)
        self._planner = ApplicationPlanner(tools, self._renderer)
        self._plans = BackgroundPlans()
        self._config_semaphore = asyncio.Semaphore(_MAX_PARALLEL_CONFIGS)

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]:
        """Return the errors in `config`; see `docs/reference/agents.md`."""
        return CONFIG.find_errors(config, partial=partial)

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Start the plan if it isn't running, and wait briefly for its result."""
        with reject_unreachable_hosts(self._tools.settings.is_local):
            outcome = await self._plans.wait_for_result(
                context.invocation_id,
                lambda: self._plan_in_background(context),
                timeout=self._poll_timeout,
            )
        return outcome or Pending({}, _POLL_INTERVAL, "Argo CD is still rendering")

    async def find_git_source(self, context: DispatchContext) -> GitSource | None:
        """Return a source for which the version selects another revision than the pull request."""
        return await find_other_revision(
            context.side, self._tools, context.workspace_id, context.github
        )

    async def compare_with_target_branch(self, context: DispatchContext) -> Done | None:
        """Compare with the merge base, because Argo CD can't render a merge that isn't pushed."""
        if context.current is None or context.github is None:
            return None

        workspace_id = context.workspace_id
        async with self._config_semaphore:
            base = await configure_side(context.current, self._tools, workspace_id, context.github)
            head = await configure_side(context.side, self._tools, workspace_id, context.github)

        server = self._servers.get_or_create(head.config)
        async with server.target_semaphore, asyncio.timeout(head.config.timeout.total_seconds()):
            return await self._planner.compare_with_merge_base(
                _make_request(context), base, head, server
            )

    async def abandon(self, context: DispatchContext, state: JsonObject | None) -> None:
        """Stop the plan and delete the Applications that it may have created."""
        self._renderer.cancel(context.invocation_id)
        await self._plans.cancel(context.invocation_id)

        # Another worker may have started the plan, so try every name that it could have used.
        side = await configure_side(context.side, self._tools, context.workspace_id)
        with translate_errors():
            server = self._servers.get_or_create(side.config)
            application = side.application
            project = side.config.get_temporary_project(application.spec.project)
            names = [
                make_temporary_name(application.name, context.invocation_id, purpose)
                for purpose in RenderPurpose
            ]
            delete = partial(delete_temporary_app, server.client)
            await asyncio.gather(*(delete(name, project, application.namespace) for name in names))

    async def sweep(
        self, config: JsonObject, older_than: timedelta, live: frozenset[InvocationId]
    ) -> Leftovers:
        """Delete old temporary Applications, except those of the running invocations in `live`.

        If `config` doesn't identify one server, sweep every server that this process has used.
        """
        server_config = _read_server_config(config)
        if server_config is None:
            servers = self._servers.list_all()
            plan_timeout = DEFAULT_TIMEOUT
            secrets = []
        else:
            servers = [self._servers.get_or_create(server_config)]
            plan_timeout = server_config.timeout
            secrets = [server_config.api_key]

        min_age = max(older_than, plan_timeout + _SWEEP_GRACE)
        removed_count = 0
        stuck: list[str] = []
        with translate_errors(secrets):
            for server in servers:
                now = self._tools.clock.now()
                leftovers = await sweep_server(
                    server.client, server.url, older_than=min_age, running_ids=live, now=now
                )
                removed_count += leftovers.removed
                stuck.extend(leftovers.stuck)
        return Leftovers(removed_count, tuple(stuck))

    async def close(self) -> None:
        """Stop all plans, delete their Applications and close all connections."""
        # The connections close last, because canceled renders need them for their deletions.
        await self._plans.close()
        await self._renderer.close()
        await self._servers.close()

    async def _plan_in_background(self, context: DispatchContext) -> Outcome:
        try:
            async with inherit_interruption():
                # A later call of `plan` can get the outcome, but only this task has the secrets.
                with mask_errors():
                    return mask_outcome(await self._plan(context))
        except Interrupted:  # `abandon` may run much later, or on another worker
            self._renderer.cancel(context.invocation_id)
            raise AgentUnavailable("the plan was canceled while it ran") from None

    async def _plan(self, context: DispatchContext) -> Outcome:
        async with self._config_semaphore:
            side = await configure_side(
                context.side, self._tools, context.workspace_id, context.github
            )
        with translate_errors():
            server = self._servers.get_or_create(side.config)

        seconds = side.config.timeout.total_seconds()
        phases = PhaseTimer(self._tools.clock)
        try:
            # Start the timeout inside the semaphore: hundreds of targets may be waiting for it.
            async with server.target_semaphore, asyncio.timeout(seconds):
                return await self._planner.plan(_make_request(context), side, server, phases)
        except TimeoutError:
            timings = ", ".join(
                f"{phase.name} {phase.seconds:.1f} s" for phase in phases.list_phases()
            )
            raise AgentRejected(
                f"Argo CD did not render {side.application.name} in {seconds:.0f} s ({timings})",
                reason="timeout",
            ) from None


class BackgroundPlans:
    """Runs one task for each invocation, and keeps its result until it is fetched.

    Plans keep running between the engine's polls, so that a slow render doesn't block a worker.

    A result that nobody fetches within `result_ttl` is dropped: the next call may have gone to
    another worker, which makes its own plan.
    """

    def __init__(self, result_ttl: timedelta = _RESULT_TTL) -> None:
        self._result_ttl = result_ttl
        self._tasks: dict[InvocationId, asyncio.Task[Outcome]] = {}

    def __len__(self) -> int:
        return len(self._tasks)

    async def wait_for_result(
        self,
        invocation_id: InvocationId,
        start: Callable[[], Awaitable[Outcome]],
        *,
        timeout: timedelta,
    ) -> Outcome | None:
        """Return the result, or None if the plan is still running. The first call starts it."""
        task = self._tasks.get(invocation_id) or self._start(invocation_id, start)
        await asyncio.wait({task}, timeout=timeout.total_seconds())
        if not task.done():
            return None

        self._remove_finished_task(invocation_id, task)
        if task.cancelled():
            # A CancelledError would look as if the caller itself was canceled.
            raise AgentUnavailable("the plan was canceled while it ran")
        return task.result()

    async def cancel(self, invocation_id: InvocationId) -> None:
        """Cancel a plan, if it's running."""
        task = self._tasks.pop(invocation_id, None)
        if task is not None:
            await _cancel_tasks([task])

    async def close(self) -> None:
        """Cancel all plans."""
        tasks = list(self._tasks.values())
        self._tasks.clear()
        await _cancel_tasks(tasks)

    def _start(
        self, invocation_id: InvocationId, start: Callable[[], Awaitable[Outcome]]
    ) -> asyncio.Task[Outcome]:
        """Start a plan in the background. An uncollected result expires after `result_ttl`."""
        task = self._tasks[invocation_id] = asyncio.ensure_future(start())
        loop = asyncio.get_running_loop()
        seconds = self._result_ttl.total_seconds()
        task.add_done_callback(
            lambda _: loop.call_later(seconds, self._remove_finished_task, invocation_id, task)
        )
        return task

    def _remove_finished_task(
        self, invocation_id: InvocationId, task: asyncio.Task[Outcome]
    ) -> None:
        if self._tasks.get(invocation_id) is task:
            del self._tasks[invocation_id]
        if not task.cancelled():
            task.exception()  # otherwise asyncio logs an unretrieved exception


async def _cancel_tasks(tasks: Sequence[asyncio.Task[Outcome]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def _read_server_config(config: JsonObject) -> ArgoCdConfig | None:
    """Return the connection settings, or None if they can't be resolved without a target."""
    fields = {key: config[key] for key in _SERVER_KEYS if key in config}
    if "serverUrl" not in fields or any(map(is_template_or_reference, fields.values())):
        return None
    return CONFIG.read({**fields, "template": "unused"})  # the schema requires a template


def _make_request(context: DispatchContext) -> ApplicationRequest:
    return ApplicationRequest(
        invocation_id=context.invocation_id,
        plan_id=context.plan_id,
        workspace_id=context.workspace_id,
        github=context.github,
        compare=context.compare,
        version=context.side.version,
        previous=context.proposed and context.current,
        is_removed=context.proposed is None,
    )
