"""Services and helpers that all routes share."""

import asyncio
from contextlib import suppress

import structlog
from fastapi import Request
from msgspec import field

from foretell.engine.agent.interface import Agents
from foretell.errors import Expired, NotFound
from foretell.frozen import Frozen, NoRepr
from foretell.inventory.identity import parse_uuid
from foretell.inventory.selectors import Selectors
from foretell.model.inputs.inventory import Deployment
from foretell.model.limits import PlanLimits
from foretell.model.plan import Plan, PlanStatus
from foretell.policy.validator import Validator
from foretell.report.document.encoding import add_field, encode_report
from foretell.report.document.schema import DiffMode
from foretell.server.api.responses import ETaggedDocument, add_etag
from foretell.server.auth.dependencies import Access
from foretell.server.auth.slugs import NamedSlugs
from foretell.server.plans.delivery import get_delivery
from foretell.server.plans.repository_deployments import RepositoryDeployments
from foretell.server.plans.repository_plan import load_commit_report
from foretell.server.steps.submit import Submission, submit
from foretell.server.store.postgres import Store, Tx
from foretell.system.clock import Clock
from foretell.system.isolation.sandbox import Isolation


class Services(Frozen):
    """The services and settings that the routes use.

    Attributes:
        selectors: Evaluates the expressions that select resources and agents.
        validator: Checks and evaluates policy rules.
        agents: The agents that compute changes, such as Helm and Terraform, by type.
        repositories: Finds the deployments that refer to a GitHub repository.
        isolation: Runs the functions that process untrusted input, such as parsing an inventory.
        github_host: Where Foretell posts comments and checks, such as github.com. It's None without
            GitHub credentials, and "" if the host can't be derived from the URL of GitHub's API.
        public_url: The server's base URL, for links to its pages, or "" if it isn't configured.
        webhook_secret: The key of GitHub's signatures. None disables the webhook.
        named_slugs: The slugs that settings name, which restricts renames.
    """

    store: Store
    selectors: Selectors
    validator: Validator
    clock: Clock
    limits: PlanLimits
    agents: Agents
    repositories: RepositoryDeployments
    isolation: Isolation
    github_host: str | None = None
    public_url: str = ""
    webhook_secret: NoRepr[bytes | None] = None
    named_slugs: NamedSlugs = field(default_factory=dict)

    async def submit(self, submission: Submission) -> Plan:
        """Save and return a new plan; see `server/steps/submit.py`."""
        return await submit(
            self.store, self.selectors, self.clock, self.limits, submission=submission
        )


def get_services(request: Request) -> Services:
    """Return the services of the application that received the request."""
    services: Services = request.app.state.services
    return services


def require_uuid(text: str, kind: str) -> str:
    """Return the UUID in canonical form. Raises NotFound if `text` isn't a UUID."""
    id = parse_uuid(text)
    if id is None:
        raise NotFound(f"{kind} {text!r} not found")
    return id


async def require_deployment(tx: Tx, access: Access) -> Deployment:
    """Return the deployment in the URL. Raises NotFound."""
    ref = access.refs.deployment
    deployment = await tx.find_deployment(access.workspace.id, ref)
    if deployment is None:
        raise NotFound(f"deployment {ref!r} not found in workspace {access.workspace.slug!r}")
    structlog.contextvars.bind_contextvars(deployment=deployment.slug)
    return deployment


def require_plan(services: Services, access: Access) -> Plan:
    """Return the plan in the URL. Raises NotFound if it doesn't exist or has expired."""
    plan = access.plan
    refs = access.refs
    if plan is None:
        raise NotFound(
            f"plan {refs.plan!r} of deployment {refs.deployment!r} not found, or expired"
        )
    if plan.is_expired(services.clock.now()):
        raise Expired(f"the plan expired on {plan.expires_at:%Y-%m-%d}. {_explain_new_plan(plan)}")
    structlog.contextvars.bind_contextvars(deployment=access.deployment_slug, plan=plan.id)
    return plan


def _explain_new_plan(plan: Plan) -> str:
    """Return how to replace an expired plan, which depends on how it was requested."""
    ref = plan.request.github
    if ref is None or ref.pr_number is None:
        return f"To plan again, request a new plan for the version {plan.request.tag}"
    pull_request = f"{ref.owner}/{ref.repo}#{ref.pr_number}"
    if plan.request.webhook.pull_request_key:
        return f"To plan again, comment `foretell plan` on {pull_request}"
    return f"To plan again, run the job of {pull_request} again that requested it"


async def read_plan_document(services: Services, plan: Plan, mode: DiffMode) -> ETaggedDocument:
    """Return the plan as JSON."""
    return add_delivery(await _read_json(services, plan, mode), plan)


def add_delivery(body: bytes, plan: Plan) -> ETaggedDocument:
    """Return a plan's JSON with `delivery`, which can still change after the rest is stored."""
    delivery = get_delivery(plan)
    return add_etag(add_field(body, "delivery", delivery) if delivery else body)


async def _read_json(services: Services, plan: Plan, mode: DiffMode) -> bytes:
    """Return the stored JSON if possible.

    A completed plan's JSON is stored in two forms: with full diffs, and without diffs. In all other
    cases it's encoded now, as it is if the plan has become outdated, or if its JSON has been
    deleted.
    """
    is_stored = plan.status is PlanStatus.COMPLETED and mode is not DiffMode.RESOURCES
    async with services.store.begin() as tx:
        if is_stored and not plan.is_outdated:
            body = await tx.get_report_json(plan.id, is_brief=mode is DiffMode.NONE)
            if body:
                return body

        # The JSON of a computing plan has no targets, so don't load them on every poll.
        report = await tx.get_report(plan.id, omits_running_targets=True)
        if report is None:
            raise NotFound(f"plan {plan.id!r} not found, or expired")
        commit = await load_commit_report(tx, plan, report)
    return await asyncio.to_thread(encode_report, report, mode, commit)


async def wait_for_plan(services: Services, plan: Plan, seconds: float) -> Plan:
    """Return the plan when it has ended, or after `seconds`."""
    if plan.status is not PlanStatus.COMPUTING or seconds <= 0:
        return plan
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds), services.store.watch(plan.id) as updates:
            async for _ in updates:
                async with services.store.begin() as tx:
                    plan = await tx.get_plan(plan.id) or plan
                if plan.status is not PlanStatus.COMPUTING:
                    break
    return plan
