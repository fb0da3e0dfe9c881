"""Show a workspace the Terraform plans that wait for approval in Kubernetes.

Two things are called a plan here. A *Foretell plan* is this server's preview of a change. A
*TerraformPlan* is a Kubernetes object that Foretell's operator creates, and applies after approval.
If both have the same plan hash (`p2:…`), the API and the pages link the first to the second.

This module only reads: it can't approve anything. One Kubernetes client serves all workspaces, so
Kubernetes doesn't keep them apart. `ApprovalReader` does: a workspace sees only the namespaces that
FORETELL_APPROVAL_NAMESPACES lists for its slug. `auth/slugs.py` keeps another workspace from
taking that slug.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final

import structlog
from fastapi import Request
from msgspec import field

from foretell.errors import ForetellError, NotFound
from foretell.frozen import Frozen
from foretell.model.status.plan_report import PlanReport
from foretell.operator.client.client import KubernetesClient, connect
from foretell.operator.client.config import load_context
from foretell.operator.client.plans import list_plans
from foretell.operator.decisions.crd import StoredPlan, sort_for_review
from foretell.report.document.encoding import add_field
from foretell.report.document.schema import TerraformPlanDocument
from foretell.server.api.responses import ETaggedDocument, add_etag
from foretell.server.api.services import get_services
from foretell.server.auth.dependencies import Access

_TIMEOUT_SECONDS: Final = 5
_PLAN_HASH_FIELD: Final = re.compile(rb'"contentHash":"(p2:[0-9a-f]{64})"')
"""A plan hash in compact JSON. Text inside a string can't match, because its quotes are escaped."""

_log = structlog.get_logger()


class PlanListing(Frozen):
    """The plans of the readable namespaces. Show the others too: an outage isn't "no plans"."""

    plans: Sequence[StoredPlan] = ()
    unreadable_namespaces: Sequence[str] = ()


class ApprovalReader(Frozen):
    """Reads the TerraformPlans of the workspace that a request has `Access` to.

    Attributes:
        client: None if no namespaces are configured.
        namespaces: The Kubernetes namespaces of each workspace, by its slug.
    """

    client: KubernetesClient | None = None
    namespaces: Mapping[str, Sequence[str]] = field(default_factory=dict)

    def has_namespaces(self, access: Access) -> bool:
        """Return whether any namespaces are configured for the workspace."""
        return access.workspace.slug in self.namespaces

    def get_namespaces(self, access: Access) -> Sequence[str]:
        """Return the namespaces whose TerraformPlans the workspace can see."""
        return self.namespaces.get(access.workspace.slug, ())

    async def list_unfinished(self, access: Access) -> PlanListing:
        """Return the plans that aren't applied, superseded or failed.

        Raises NotFound if no namespaces are configured for the workspace.
        """
        if self.client is None or not self.has_namespaces(access):
            raise NotFound("to see approvals, add this workspace to FORETELL_APPROVAL_NAMESPACES")

        namespaces = self.get_namespaces(access)
        results = await asyncio.gather(*(_read_namespace(self.client, name) for name in namespaces))

        plans: list[StoredPlan] = []
        unreadable = []
        for namespace, result in zip(namespaces, results, strict=True):
            if result is None:
                unreadable.append(namespace)
            else:
                plans += result
        return PlanListing(sort_for_review(plans), unreadable)

    async def find_matching(self, access: Access, hashes: set[str]) -> PlanListing:
        """Return the unfinished plans with one of the hashes."""
        listing = await self.list_unfinished(access)
        matching = [stored for stored in listing.plans if stored.plan.plan_hash in hashes]
        return PlanListing(matching, listing.unreadable_namespaces)


async def _read_namespace(client: KubernetesClient, namespace: str) -> list[StoredPlan] | None:
    """Return the namespace's unfinished plans, or None if they can't be read."""
    try:
        async with asyncio.timeout(_TIMEOUT_SECONDS):
            return await list_plans(client, namespace)
    except (ForetellError, OSError) as error:
        _log.warning("approvals.unreadable", namespace=namespace, error=str(error) or "timed out")
        return None


def get_approval_reader(request: Request) -> ApprovalReader:
    """Return the app's reader of TerraformPlan objects in Kubernetes."""
    reader: ApprovalReader = request.app.state.approvals
    return reader


async def link_terraform_plans(
    request: Request, access: Access, document: ETaggedDocument
) -> ETaggedDocument:
    """Add `terraformPlans` to the JSON of a Foretell plan, and update the ETag.

    The field lists the unfinished TerraformPlans in Kubernetes that have the same plan hash as one
    of the plan's results. It's omitted if the workspace has no namespaces, or the plan has no plan
    hashes. If a namespace can't be read, it's null instead of empty, and `unreadableNamespaces` is
    added too.
    """
    reader = get_approval_reader(request)
    if not reader.has_namespaces(access):
        return document

    # Search the raw JSON: decoding a large plan for each poll would block the event loop.
    hashes = {digest.decode() for digest in _PLAN_HASH_FIELD.findall(document.body)}
    if not hashes:
        return document

    listing = await reader.find_matching(access, hashes)
    page_url = f"{get_services(request).public_url}/approvals/{access.workspace.slug}"
    links = [_make_plan_link(page_url, plan) for plan in listing.plans]
    if not listing.unreadable_namespaces:
        return add_etag(add_field(document.body, "terraformPlans", links))

    body = add_field(document.body, "terraformPlans", links or None)
    return add_etag(add_field(body, "unreadableNamespaces", listing.unreadable_namespaces))


def _make_plan_link(page_url: str, stored_plan: StoredPlan) -> TerraformPlanDocument:
    plan = stored_plan.plan
    namespace = stored_plan.target.namespace
    return TerraformPlanDocument(
        namespace=namespace,
        name=plan.name,
        phase=plan.phase,
        plan_hash=plan.plan_hash,
        url=f"{page_url}#{namespace}.{plan.name}",
    )


async def find_terraform_plans(request: Request, access: Access, report: PlanReport) -> PlanListing:
    """Return the unfinished TerraformPlans of a report."""
    reader = get_approval_reader(request)
    if not reader.has_namespaces(access):
        return PlanListing()

    digests = (result.content_hash for target in report.targets for result in target.results)
    hashes = {digest for digest in digests if digest.startswith("p2:")}
    return await reader.find_matching(access, hashes) if hashes else PlanListing()


@asynccontextmanager
async def open_approval_reader(
    namespaces: Mapping[str, Sequence[str]],
) -> AsyncIterator[ApprovalReader]:
    """Yield a reader. Connect to Kubernetes only if `namespaces` isn't empty."""
    if not namespaces:
        yield ApprovalReader()
        return
    async with connect(load_context()) as client:
        yield ApprovalReader(client, namespaces)
