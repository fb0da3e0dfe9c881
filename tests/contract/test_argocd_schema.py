"""The stand-in and the agent's requests match the published schema of Argo CD."""

import json
from dataclasses import replace
from typing import Any

import httpx
import pytest

from foretell.agents.argocd.agent import ArgoCdAgent
from foretell.agents.argocd.client import connect
from foretell.domain.errors import AgentError
from foretell.testing.agents import agent_tools, make_context, make_side, plan_until_done
from tests.openapi_schema import OpenApiSchema, load_published_schema
from tests.services.argocd import ADMIN, Chart, FakeArgoCD, make_application

TOKEN = "canary-argo-4f1c"
URL = "https://git.example.test/shop.git"


@pytest.fixture
def schema() -> OpenApiSchema:
    schema = load_published_schema("argocd-swagger-subset.json", nulls_are_absent=True)
    paths = dict(schema.document["paths"])
    # The schema has `{name}` under a second name, for a call (PUT) that the agent doesn't make.
    del paths["/api/v1/applications/{application.metadata.name}"]
    return replace(schema, document={**schema.document, "paths": paths})


Heard = list[tuple[httpx.Request, int, Any]]


def listening(argocd: FakeArgoCD, heard: Heard) -> httpx.MockTransport:
    """Return the stand-in's app, which records every request with its response."""
    wire = httpx.ASGITransport(app=argocd.app)

    async def answered(request: httpx.Request) -> httpx.Response:
        answer = await wire.handle_async_request(request)
        await answer.aread()
        heard.append((request, answer.status_code, answer.json()))
        return answer

    return httpx.MockTransport(answered)


async def _calls(argocd: FakeArgoCD) -> Heard:
    """Record the calls of several plans, an error and a sweep."""
    repository = argocd.repository(URL)
    chart = Chart(
        lambda inputs: [{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "x"}}]
    )
    for branch in ("main", "head"):
        repository.commit(branch, {"app": chart, "more": chart})
    sources = [{"repoURL": URL, "path": path, "targetRevision": "main"} for path in ("app", "more")]
    await argocd.deploy(make_application("web", sources[0]))
    await argocd.deploy(make_application("both", *sources))
    heads = [{**source, "targetRevision": "head"} for source in sources]
    heard: Heard = []
    config = {"serverUrl": "https://argo.example.test", "apiKey": {"env": "TOKEN"}}
    async with agent_tools(environ={"TOKEN": TOKEN}) as tools:
        agent = ArgoCdAgent(tools, transport=listening(argocd, heard))
        wanted = [make_application("web", heads[0]), make_application("both", *heads)]
        wanted += [make_application("new", heads[0])]
        for template in wanted:
            side = make_side({**config, "template": template})
            await plan_until_done(agent, make_context("argo-cd", current=None, proposed=side))
        wrong = make_application("web", {**heads[0], "path": "nowhere"})
        side = make_side({**config, "template": wrong})
        with pytest.raises(AgentError):
            await plan_until_done(
                agent, make_context("argo-cd", current=None, proposed=side, plan="p-2")
            )
        await agent.sweep({**config, "apiKey": TOKEN}, agent.timeout, frozenset())
        await agent.close()
    return heard


@pytest.fixture
async def heard() -> Heard:
    return await _calls(FakeArgoCD({TOKEN: ADMIN}))


async def test_responses_match_the_published_schema(schema: OpenApiSchema, heard: Heard) -> None:
    assert len(heard) > 15
    for request, status, body in heard:
        path = request.url.raw_path.decode()
        assert schema.response_problems(request.method, path, status, body) == [], path


async def test_requests_match_the_published_schema(schema: OpenApiSchema, heard: Heard) -> None:
    for request, _, _ in heard:
        path, call = request.url.raw_path.decode(), _call(schema, request)
        assert schema.request_problems(request.method, path, _body(request)) == []
        known = {
            parameter["name"] for parameter in call["parameters"] if parameter["in"] == "query"
        }
        assert set(request.url.params) <= known, path


def _call(schema: OpenApiSchema, request: httpx.Request) -> Any:
    template = schema.template(request.url.raw_path.decode())
    return schema.document["paths"][template][request.method.lower()]


def _body(request: httpx.Request) -> Any:
    return json.loads(request.content) if request.content else None


@pytest.mark.parametrize(
    "path",
    ["/api/version", "/api/v1/projects", "/api/v1/projects/default", "/api/v1/applicationsets"],
)
async def test_calls_of_other_commands_match_the_published_schema(
    schema: OpenApiSchema, path: str
) -> None:
    transport = httpx.ASGITransport(app=FakeArgoCD({TOKEN: ADMIN}).app)
    headers = {"Authorization": f"Bearer {TOKEN}"}
    async with httpx.AsyncClient(transport=transport, base_url="https://argo.test") as client:
        answer = await client.get(path, headers=headers)
    assert schema.response_problems("GET", path, answer.status_code, answer.json()) == []


async def test_generated_applications_match_the_published_schema(schema: OpenApiSchema) -> None:
    argocd = FakeArgoCD({TOKEN: ADMIN})
    spec = make_application("x", {"repoURL": URL, "path": "{{.team}}"})["spec"]
    application_set = {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "ApplicationSet",
        "metadata": {"name": "fleet"},
        "spec": {
            "goTemplate": True,
            "generators": [{"list": {"elements": [{"team": "a"}]}}],
            "template": {"metadata": {"name": "fleet-{{.team}}"}, "spec": spec},
        },
    }
    heard: Heard = []
    async with connect("https://argo.test", TOKEN, transport=listening(argocd, heard)) as client:
        (application,) = await client.generate(application_set)
    assert application["spec"]["source"]["path"] == "a"
    ((request, status, body),) = heard
    path = request.url.raw_path.decode()
    assert schema.request_problems("POST", path, json.loads(request.content)) == []
    assert schema.response_problems("POST", path, status, body) == []
