"""A stand-in for Argo CD in memory with a repository, and an agent that calls it."""

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import httpx

from foretell.engine.agent.interface import AgentTools
from foretell.frozen import replace
from foretell.kubernetes.argocd.server.agent import ArgoCdAgent
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import InvocationId
from foretell.model.results.result import Done, KindResult
from foretell.system.memory_cache import ContentCache
from foretell.testing.agents import agent_tools, make_context, make_side, plan_until_done
from foretell.testing.clock import ManualClock
from tests.support.services.argocd import (
    ADMIN,
    Chart,
    Content,
    FakeArgoCD,
    RenderInputs,
    Repository,
    Request,
    make_application,
)

TOKEN = "canary-argo-4f1c"
URL = "https://git.example.test/shop.git"
ADDRESS = "https://argo.example.test"
Renderer = Callable[[RenderInputs], list[dict[str, Any]]]


def config_map(name: str, **content: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": content}


def render_config_map(inputs: RenderInputs) -> list[dict[str, Any]]:
    """Render one object with the name of the release and the rendered commit."""
    return [config_map(inputs.name, commit=inputs.revision[:7], **inputs.values)]


@dataclass
class ArgoCdHarness:
    """A stand-in for Argo CD and an agent, with one clock."""

    argocd: FakeArgoCD
    tools: AgentTools
    agent: ArgoCdAgent
    clock: ManualClock
    config: dict[str, Any]

    @property
    def repository(self) -> Repository:
        return self.argocd.repository(URL)

    def make_context(
        self, template: Any, *, tag: str = "head", invocation: str = "i-1", **config: Any
    ) -> DispatchContext:
        side = make_side({**self.config, "template": template, **config}, tag=tag)
        context = make_context("argo-cd", current=None, proposed=side)
        return replace(context, invocation_id=InvocationId(invocation))

    async def plan(self, template: Any, **overrides: Any) -> Done:
        outcome, _ = await plan_until_done(self.agent, self.make_context(template, **overrides))
        return outcome

    def make_agent(self, *, shares_cache: bool = True, **overrides: Any) -> ArgoCdAgent:
        """Return a second agent. Without `shares_cache`, it acts like one in another process."""
        transport = httpx.ASGITransport(app=self.argocd.app)
        tools = self.tools if shares_cache else replace(self.tools, cache=ContentCache())
        return ArgoCdAgent(tools, transport=transport, **overrides)

    @property
    def post_requests(self) -> list[Request]:
        """Return the requests that create an Application."""
        creation = "POST", "/api/v1/applications"
        return [sent for sent in self.argocd.requests if (sent.method, sent.path) == creation]

    @property
    def temporary_names(self) -> list[str]:
        return [name for name in self.argocd.applications if "-plan-" in name]


@asynccontextmanager
async def open_argocd(
    *,
    accounts: Mapping[str, Any] | None = None,
    poll_timeout: timedelta = timedelta(seconds=30),
    environ: Mapping[str, str] | None = None,
) -> AsyncIterator[ArgoCdHarness]:
    clock = ManualClock()
    argocd = FakeArgoCD(accounts or {TOKEN: ADMIN}, clock=clock)
    async with agent_tools(environ={"TOKEN": TOKEN, **(environ or {})}) as tools:
        tools = replace(tools, clock=clock)
        agent = ArgoCdAgent(
            tools, transport=httpx.ASGITransport(app=argocd.app), poll_timeout=poll_timeout
        )
        config = {"serverUrl": ADDRESS, "apiKey": {"env": "TOKEN"}}
        yield ArgoCdHarness(argocd, tools, agent, clock, config)
        await agent.close()


def make_source(path: str = "app", revision: str = "main", **overrides: Any) -> dict[str, Any]:
    return {"repoURL": URL, "path": path, "targetRevision": revision, **overrides}


async def deploy(
    harness: ArgoCdHarness,
    before: Content,
    after: Content | None = None,
    *,
    name: str = "web",
    source: Mapping[str, Any] | None = None,
    **overrides: Any,
) -> dict[str, Any]:
    """Sync `web` to `before`, and return a template for `after`, which is on the branch `head`."""
    harness.repository.commit("main", {"app": before})
    harness.repository.commit("head", {"app": after or before})
    await harness.argocd.deploy(
        make_application(name, {**make_source(), **(source or {})}), **overrides
    )
    return make_application(name, {**make_source(revision="{{ version.tag }}"), **(source or {})})


def index_by_kind(outcome: Done) -> dict[str, KindResult]:
    return {result.kind: result for result in outcome.results}


def get_manifest(outcome: Done) -> KindResult:
    return index_by_kind(outcome)["manifest"]


def chart(render: Renderer = render_config_map) -> Chart:
    return Chart(render)
