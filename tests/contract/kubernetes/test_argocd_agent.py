"""The agent contract with a stand-in for Argo CD, with one and with several sources."""

from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import pytest

from foretell.kubernetes.argocd.server.agent import ArgoCdAgent
from foretell.testing.agents import AgentCase, AgentContract, agent_tools, make_context, make_side
from tests.support.services.argocd import (
    ADMIN,
    Chart,
    Directory,
    FakeArgoCD,
    RenderInputs,
    make_application,
)

pytestmark = pytest.mark.slow


TOKEN = "canary-argo-4f1c"
REPOSITORY = "https://git.example.test/shop.git"


def _render_deployment(inputs: RenderInputs) -> list[dict[str, Any]]:
    image = f"web:{inputs.values.get('tag', inputs.revision[:7])}"
    return [
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": inputs.name},
            "spec": {"template": {"spec": {"containers": [{"name": "web", "image": image}]}}},
        }
    ]


CONFIG_MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": {}}


async def _set_up_argocd(sources: int) -> tuple[FakeArgoCD, dict[str, Any]]:
    argocd = FakeArgoCD({TOKEN: ADMIN})
    repository = argocd.repository(REPOSITORY)
    repository.commit(
        "main", {"chart": Chart(_render_deployment), "plain": Directory([CONFIG_MAP])}
    )
    chart = {"repoURL": REPOSITORY, "path": "chart", "targetRevision": "main"}
    plain = {"repoURL": REPOSITORY, "path": "plain", "targetRevision": "main"}
    application = make_application("web", *[chart, plain][:sources])
    await argocd.deploy(application)
    repository.commit("head", {"chart": Chart(_render_deployment), "plain": Directory([])})
    for source in [chart, plain][:sources]:
        source["targetRevision"] = "{{ version.tag }}"
    return argocd, make_application("web", *[chart, plain][:sources])


@pytest.mark.parametrize(
    "poll_timeout", [timedelta(seconds=20), timedelta(milliseconds=20)], ids=["once", "polled"]
)
@pytest.mark.parametrize("sources", [1, 2])
class TestArgoCdAgent(AgentContract):
    @pytest.fixture
    async def case(self, sources: int, poll_timeout: timedelta) -> AsyncIterator[AgentCase]:
        argocd, template = await _set_up_argocd(sources)
        async with argocd.serve() as address, agent_tools(environ={"TOKEN": TOKEN}) as tools:
            config = {"serverUrl": address, "apiKey": {"env": "TOKEN"}, "template": template}
            invalid = make_side({**config, "template": {**template, "kind": "AppProject"}})
            agent = ArgoCdAgent(tools, poll_timeout=poll_timeout)
            yield AgentCase(
                agent,
                make_context("argo-cd", current=None, proposed=make_side(config, tag="head")),
                make_context("argo-cd", current=None, proposed=invalid),
                (TOKEN,),
            )
            await agent.close()
        leftovers = [name for name in argocd.applications if name != "web"]
        assert leftovers == [], "temporary Applications were left behind"
