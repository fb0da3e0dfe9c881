"""The tools, caches and limits of renders, which stay the same during a plan."""

import asyncio
import os
from collections.abc import Callable, Iterator
from itertools import count
from typing import Any, Protocol

from msgspec import field

from foretell.engine.agent.interface import AgentTools
from foretell.frozen import Frozen
from foretell.kubernetes.helm.render import HelmRunner
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.specs import SourceSpec
from foretell.model.plan import PlanId
from foretell.model.results.round_facts import RemoteVersion
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.memory_cache import PlanCache, RunCache

_MAX_CACHED_FETCHES = 10_000
_MAX_CACHED_RENDERS = 2000
_MAX_CACHED_RENDER_BYTES = 16 * 1024**2


class _Renderer(Protocol):
    """The shape of `Renderer` in `renderer.py`. Importing it or its arguments would be a cycle."""

    async def find_inputs(self, inspector: Any, source: SourceSpec) -> Inputs: ...

    async def render(self, context: Any, source: SourceSpec) -> RenderResult: ...


class SharedRenderState(Frozen):
    """State that lives as long as the agent, across clusters and plans.

    Attributes:
        fetches: The checkouts, charts and downloads that sources refer to. They have their own
            cache so that new renders can't evict a checkout. The plan's other revision would then
            resolve the branch again, and might get another commit.
        checkouts: Likewise, those of the targets themselves.
        tool_semaphore: Hold it while running an external tool, such as kustomize.
    """

    find_renderer: Callable[[SourceSpec], _Renderer]
    fetches: RunCache
    renders: RunCache
    checkouts: PlanCache = field(default_factory=lambda: PlanCache(_MAX_CACHED_FETCHES))
    helm: HelmRunner = field(default_factory=HelmRunner)
    tool_semaphore: asyncio.Semaphore = field(
        default_factory=lambda: asyncio.Semaphore(os.cpu_count() or 1)
    )

    @classmethod
    def create(
        cls, find_renderer: Callable[[SourceSpec], _Renderer], *, is_one_run: bool
    ) -> SharedRenderState:
        return cls(
            find_renderer,
            fetches=RunCache(_MAX_CACHED_FETCHES, is_one_run=is_one_run),
            renders=RunCache(_MAX_CACHED_RENDERS, _MAX_CACHED_RENDER_BYTES, is_one_run=is_one_run),
        )


class RenderServices(Frozen):
    """The services for the renders of one plan.

    Attributes:
        plan_id: The scope of the caches.
        fetched: Collects the version of each remote that a render uses, for the report.
        source_counter: Counts the rendered sources, for their limit.
    """

    tools: AgentTools
    checkouts: CheckoutProvider
    shared: SharedRenderState
    plan_id: PlanId
    fetched: set[RemoteVersion] = field(default_factory=set)
    source_counter: Iterator[int] = field(default_factory=count)

    @property
    def key_content(self) -> AgentTools:
        return self.tools

    async def run_once[T](self, step: Callable[..., T], *args: object) -> T:
        """Call `step` in the sandbox, once for equal arguments while the files stay the same."""
        return await self.tools.run_cache.call(self.plan_id, self.tools.isolation.run, step, *args)
