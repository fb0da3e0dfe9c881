"""Measure the overhead of the `argo-cd` agent on a fake Argo CD."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import httpx

from bench import Line
from foretell.frozen import replace
from foretell.kubernetes.argocd.server.agent import ArgoCdAgent
from foretell.model.context import DispatchContext
from foretell.model.plan import InvocationId
from foretell.model.result import Pending
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools, make_context, make_side
from tests.support.services.argocd import ADMIN, Chart, FakeArgoCD, RenderInputs, make_application

TOKEN = "token"
URL = "https://git.example.test/shop.git"
CONCURRENCY = 40
CALLS_PER_TARGET = 5  # the original, both manifests, create, delete


def run() -> Iterable[Line]:
    yield asyncio.run(_measure_slow_renders(targets=200, render_for=timedelta(seconds=1)))
    yield asyncio.run(_measure_instant_renders(targets=584))
    yield asyncio.run(_measure_shared_renders(sources=500, distinct=79))


@dataclass(frozen=True, slots=True)
class _Seconds:
    """Wall time and CPU time. Other load on the machine affects CPU time less."""

    wall: float
    cpu: float


async def _measure(work: Awaitable[Any]) -> _Seconds:
    wall, cpu = time.perf_counter(), time.process_time()
    await work
    return _Seconds(time.perf_counter() - wall, time.process_time() - cpu)


@dataclass(frozen=True, slots=True)
class _Setup:
    argocd: FakeArgoCD
    agent: ArgoCdAgent

    async def deploy(self, name: str, path: str) -> DispatchContext:
        """Sync `path` at `main`, and return a context that plans it at `head`."""
        await self.argocd.deploy(make_application(name, _make_source(path, "main")))
        return self.make_context(name, path)

    def make_context(self, name: str, path: str, **helm: Any) -> DispatchContext:
        template = make_application(name, {**_make_source(path, "{{ version.tag }}"), "helm": helm})
        config = {"serverUrl": "http://argo.test", "apiKey": {"env": "TOKEN"}, "template": template}
        side = make_side({**config, "concurrency": CONCURRENCY}, tag="head")
        context = make_context("argo-cd", current=None, proposed=side)
        return replace(context, invocation_id=InvocationId(name))

    async def wait_for_plans(self, contexts: Iterable[DispatchContext]) -> "_Seconds":
        """Poll all plans without a delay, and return how long they take."""
        return await _measure(asyncio.gather(*(self._poll(context) for context in contexts)))

    async def _poll(self, context: DispatchContext) -> None:
        state: Any = None
        while isinstance(outcome := await self.agent.plan(context, state), Pending):
            state = outcome.state


@asynccontextmanager
async def _open_setup() -> AsyncIterator[_Setup]:
    argocd = FakeArgoCD({TOKEN: ADMIN})
    for branch in ("main", "head"):
        argocd.repository(URL).commit(
            branch, {f"app-{n}": Chart(_make_objects) for n in range(600)}
        )
    settings = make_settings(argocd_renders_per_second=10_000)
    async with agent_tools(settings, environ={"TOKEN": TOKEN}) as tools:
        agent = ArgoCdAgent(tools, transport=httpx.ASGITransport(app=argocd.app))
        setup = _Setup(argocd, agent)
        # Warm up: start the template process and open the connection.
        await setup.wait_for_plans([await setup.deploy("warm", "app-599")])
        argocd.repo_server.renders.clear()
        yield setup
        await agent.close()


async def _measure_slow_renders(*, targets: int, render_for: timedelta) -> Line:
    """Compare the plans with the render time alone. Each target needs one uncached render."""
    baseline = targets / CONCURRENCY * render_for.total_seconds()
    async with _open_setup() as setup:
        contexts = [await setup.deploy(f"web-{n}", f"app-{n}") for n in range(targets)]
        setup.argocd.faults.render_duration = render_for
        seconds = await setup.wait_for_plans(contexts)
        peak = setup.argocd.repo_server.peak
    note = (
        f"{targets} targets of {render_for.total_seconds():.0f} s, {peak} at a time: "
        f"{seconds.wall:.2f} s; baseline {baseline:.2f} s"
    )
    return Line("argocd.slow", seconds.wall / baseline, 1.1, note)


async def _measure_instant_renders(*, targets: int) -> Line:
    """Compare the CPU time of the plans with that of the same calls made by httpx alone."""
    async with _open_setup() as setup:
        contexts = [await setup.deploy(f"web-{n}", f"app-{n}") for n in range(targets)]
        plans = await setup.wait_for_plans(contexts)
        calls = await _call_with_httpx(setup.argocd, targets)
    note = (
        f"{targets} targets: {plans.cpu:.2f} s of CPU time; "
        f"{targets} times {CALLS_PER_TARGET} calls alone: {calls.cpu:.2f} s"
    )
    return Line("argocd.calls", plans.cpu / calls.cpu, 6.0, note)


async def _call_with_httpx(argocd: FakeArgoCD, targets: int) -> _Seconds:
    """Measure the API calls of all targets without the agent."""
    headers = {"Authorization": f"Bearer {TOKEN}"}
    transport = httpx.ASGITransport(app=argocd.app)
    async with httpx.AsyncClient(
        transport=transport, base_url="http://argo.test/api/v1/applications", headers=headers
    ) as client:
        return await _measure(
            asyncio.gather(*(_make_calls(client, f"web-{n}", f"app-{n}") for n in range(targets)))
        )


async def _make_calls(client: httpx.AsyncClient, name: str, path: str) -> None:
    temporary = f"{name}-plan-00000000"
    await client.get(f"/{name}")
    await client.get(f"/{name}/manifests")
    await client.post("", json=make_application(temporary, _make_source(path, "head")))
    await client.get(f"/{temporary}/manifests")
    await client.delete(f"/{temporary}?cascade=false")


async def _measure_shared_renders(*, sources: int, distinct: int) -> Line:
    """Count the renders if many targets share a few sources."""
    async with _open_setup() as setup:
        contexts = [
            setup.make_context(f"web-{n}", f"app-{n % distinct}", releaseName="web")
            for n in range(sources)
        ]
        seconds = await setup.wait_for_plans(contexts)
        render_count = sum(setup.argocd.repo_server.renders.values())
    note = f"{sources} sources of {distinct} inputs: {render_count} renders in {seconds.wall:.2f} s"
    return Line("argocd.renders", render_count / distinct, 1.0, note)


def _make_source(path: str, revision: str) -> dict[str, Any]:
    return {"repoURL": URL, "path": path, "targetRevision": revision}


def _make_objects(inputs: RenderInputs) -> list[dict[str, Any]]:
    """Return a Deployment, a Service and a ConfigMap. The image tag is the commit."""
    labels = {"app.kubernetes.io/name": inputs.name}
    container = {
        "name": "web",
        "image": f"web:{inputs.revision[:7]}",
        "ports": [{"containerPort": 80}],
    }
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    metadata = {"name": inputs.name, "labels": labels}
    return [
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec},
        {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"selector": labels}},
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "b"}},
    ]
