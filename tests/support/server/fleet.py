"""A server with pages, and a release to many clusters whose steps the test runs one by one."""

from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import cache
from typing import Any

import httpx

from foretell.engine.outcomes.rules import PolicyGate
from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.inventory.identity import make_workspace_id
from foretell.inventory.selectors import Selectors
from foretell.kubernetes.diff import compare, make_kind_result
from foretell.model.digest import Key
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    Policy,
    PolicyRule,
    Resource,
)
from foretell.model.limits import PlanLimits
from foretell.model.plan import CommitRef, JsonObject, Plan, PlanRequest, make_page_path
from foretell.model.results.result import Done, Kind, KindResult, Outcome
from foretell.model.verdict import Denial, Rule, Verdict, VerdictStatus
from foretell.server.steps.fan_out import fan_out
from foretell.server.steps.invoke import invoke
from foretell.server.steps.settle import settle
from foretell.server.steps.submit import Submission, submit
from foretell.server.store.postgres import Store, open_store
from foretell.server.web.app import add_pages
from foretell.system.isolation.sandbox import ThreadIsolation
from foretell.testing.scripted import ScriptedAgent
from tests.support.engine.fakes import ScriptedValidator
from tests.support.server.api_harness import (
    CANARY,
    ApiHarness,
    SingleAgentRegistry,
    make_api_harness,
)

PULL_REQUEST = CommitRef("acme", "shop", "1a2b3c4d" * 5, 482)
SAME_ORIGIN = {"Sec-Fetch-Site": "same-origin"}
CLUSTERS = {
    "stage-01": "unchanged",
    "stage-02": "common",
    "eu-central-01": "common",
    "eu-central-02": "no limit",
    "eu-west-01": "common",
    "ap-south-01": "no volume",
    "us-east-01": "scaled",
    "af-south-01": "expired",
    "me-central-01": "slow",
}
"""The effect of the release on each cluster."""
_ERRORS = {
    "expired": "Argo CD rejected the token: it has expired",
    "slow": "Argo CD didn't render the Application within 60 s",
}
_DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME, namespace: shop, labels: {app.kubernetes.io/version: VERSION}}
spec:
  replicas: 3
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      containers:
      - name: NAME
        image: registry.example.com/storefront:VERSION
        ports: [{containerPort: 8080, name: http}]
        readinessProbe: {httpGet: {path: /ready, port: http}}
        resources: {requests: {cpu: 300m}, limits: {memory: 768Mi}}
"""
_SECRET = f"""\
apiVersion: v1
kind: Secret
metadata: {{name: gateway, namespace: shop}}
stringData: {{password: {CANARY}-VERSION}}
"""
_VOLUME = """\
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: sessions, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 80Gi}}}
"""
_APPLICATION = """\
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: storefront, namespace: argocd}
spec: {source: {chart: storefront, targetRevision: VERSION}}
"""


def _render(version: str, variant: str) -> tuple[str, str]:
    checkout, payments, web = (
        _DEPLOYMENT.replace("NAME", n) for n in ("checkout", "payments", "web")
    )
    if variant == "no limit":
        payments = payments.replace(", limits: {memory: 768Mi}", "")
    if variant == "scaled":
        checkout = checkout.replace("cpu: 300m", "cpu: 500m")
    objects = [checkout, payments, web, _SECRET, *([] if variant == "no volume" else [_VOLUME])]
    return "---\n".join(objects).replace("VERSION", version), _APPLICATION.replace(
        "VERSION", version
    )


@cache
def make_results(variant: str) -> tuple[KindResult, ...]:
    proposed = _render("2.30.4" if variant == "unchanged" else "2.31.0", variant)
    return tuple(
        make_kind_result(Kind(kind), compare(before, after), Key(b"k" * 32))
        for kind, before, after in zip(
            ("manifest", "cr"), _render("2.30.4", ""), proposed, strict=True
        )
    )


class _MemoryLimitValidator(ScriptedValidator):
    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        passed = await ScriptedValidator().evaluate(rules, document)
        if document["resource"]["metadata"]["variant"] != "no limit":
            return passed
        denial = Denial("payments has no memory limit", {"file": "values/eu.yaml", "line": 41})
        denied = replace(
            passed[0],
            status=VerdictStatus.DENIED,
            denials=(denial,),
            override_requirement=rules[0].override_requirement,
        )
        return [denied, *passed[1:]]


def _make_id(name: str) -> Any:
    return make_workspace_id(name)


def get_page_path(plan: Plan) -> str:
    """Return the path of the plan's page."""
    return make_page_path("shop", "storefront", plan.id)


@dataclass
class Fleet:
    """The deployment `storefront` in the workspace `shop`.

    `outcome` replaces the agent's results. `errors` has the agent's error for each variant, and
    `planned` the clusters that it was called for.
    """

    api: ApiHarness
    outcome: Outcome | None = None
    errors: dict[str, str] = field(default_factory=_ERRORS.copy)
    render: Callable[[str], tuple[KindResult, ...]] = make_results
    planned: list[str] = field(default_factory=list)

    async def put_clusters(self, clusters: dict[str, str]) -> None:
        await self.put_items(
            Resource(_make_id(name), name, name, metadata={"variant": variant})
            for name, variant in clusters.items()
        )

    async def put_items(self, items: Iterable[Any]) -> None:
        async with self.api.store.begin() as tx:
            await tx.put_items(self.api.workspaces["shop"].id, list(items))

    async def record(self, deployment: str, tag: str, selector: str = "", **fields: Any) -> None:
        """Record a version on the selected targets, with the canary in its config."""
        body = {"tag": tag, "resourceSelector": selector, "config": {"note": CANARY}, **fields}
        path = f"/v1/workspaces/shop/deployments/{deployment}/current"
        response = await self.api.client("admin").put(path, json=body)
        assert response.is_success, response.text

    async def submit(self, tag: str = "2.31.0", key: str | None = None, **request: Any) -> Plan:
        api, workspace = self.api, self.api.workspaces["shop"]
        submission = Submission(
            workspace.id, _make_id("storefront"), PlanRequest(tag, **request), key
        )
        return await submit(
            api.store, Selectors(ThreadIsolation()), api.clock, PlanLimits(), submission=submission
        )

    async def advance(self, plan: Plan, count: int | None = None) -> None:
        """Select the targets, and plan the first `count` of them, or all."""
        store, clock, selectors = self.api.store, self.api.clock, Selectors(ThreadIsolation())
        agents = SingleAgentRegistry(ScriptedAgent(self._plan_target))
        await fan_out(store, agents, selectors, clock, plan_id=plan.id)
        async with store.begin() as tx:
            ids = [row.invocations[0].id for row in await tx.get_first_round(plan.id)][:count]
        gate = PolicyGate(_MemoryLimitValidator(), selectors, ThreadIsolation())
        for id in ids:
            await invoke(store, agents, gate, clock, invocation_id=id)
        await settle(store, clock, plan.id)

    async def plan(self, **request: Any) -> str:
        """Complete a plan, and return the path of its page."""
        plan = await self.submit(**request)
        await self.advance(plan)
        return get_page_path(plan)

    async def sign_in(self, token_name: str = "admin") -> httpx.AsyncClient:
        client = self.api.client("")
        client.headers.update(SAME_ORIGIN)
        response = await client.post("/login", data={"token": self.api.tokens[token_name]})
        assert response.status_code == 303, response.text
        return client

    async def _plan_target(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        variant = context.side.resource["metadata"]["variant"]
        self.planned.append(context.side.resource["name"])
        if variant in self.errors:
            raise AgentRejected(self.errors[variant])
        return self.outcome or Done(self.render(variant))


@asynccontextmanager
async def open_fleet(dsn: str) -> AsyncIterator[Fleet]:
    store = await open_store(dsn)
    try:
        yield await make_fleet(store, dsn)
    finally:
        await store.close()


async def make_fleet(store: Store, dsn: str) -> Fleet:
    fleet = Fleet(await make_api_harness(store, dsn))
    add_pages(fleet.api.app)
    async with store.begin() as tx:
        first, second = (await tx.get_inventory(fleet.api.workspaces["shop"].id)).environments
    rules = (PolicyRule("memory-limits", "…"), PolicyRule("pinned-images", "…"))
    await fleet.put_items(
        [
            Deployment(
                _make_id("storefront"),
                "storefront",
                "Storefront",
                resource_selector='"variant" in resource.metadata',
                job_agent_selector='jobAgent.name == "argo-cd"',
            ),
            Environment(first.id, "production", '!resource.name.startsWith("stage")'),
            Environment(second.id, "staging", 'resource.name.startsWith("stage")'),
            AgentSpec(_make_id("agent"), "argo-cd", "scripted"),
            Policy(
                _make_id("policy"),
                "guard-rails",
                '!resource.name.startsWith("edge")',
                rules,
                "admin",
            ),
        ]
    )
    await fleet.put_clusters(CLUSTERS)
    return fleet
