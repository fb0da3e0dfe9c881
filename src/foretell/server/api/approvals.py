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

    async def list_unfinished(self, access: Access) -> list[StoredPlan] | None:
        """Return the plans that aren't applied, superseded or failed.

        Returns None if the cluster can't be read, so that an outage doesn't look like "no plans".
        Raises NotFound if no namespaces are configured for the workspace.
        """
        if self.client is None or not self.has_namespaces(access):
            raise NotFound("to see approvals, add this workspace to FORETELL_APPROVAL_NAMESPACES")

        plans: list[StoredPlan] = []
        try:
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                for namespace in self.get_namespaces(access):
                    plans += await list_plans(self.client, namespace)
        except (ForetellError, OSError) as error:
            _log.warning("approvals.unreadable", error=str(error) or "timed out")
            return None
        return sort_for_review(plans)

    async def find_matching(self, access: Access, hashes: set[str]) -> list[StoredPlan] | None:
        """Return the unfinished plans with one of the hashes, or None after an error."""
        plans = await self.list_unfinished(access)
        if plans is None:
            return None
        return [stored for stored in plans if stored.plan.plan_hash in hashes]


def get_approval_reader(request: Request) -> ApprovalReader:
    """Return the app's reader of TerraformPlan objects in Kubernetes."""
    reader: ApprovalReader = request.app.state.approvals
    return reader


async def link_terraform_plans(
    request: Request, access: Access, document: ETaggedDocument
) -> ETaggedDocument:
    """Add `terraformPlans` to the JSON of a Foretell plan, and update the ETag.

    The field lists the unfinished TerraformPlans in Kubernetes that have the same plan hash as one
    of the plan's results. It's null if the cluster can't be read. It's omitted if the workspace has
    no namespaces, or the plan has no plan hashes.
    """
    reader = get_approval_reader(request)
    if not reader.has_namespaces(access):
        return document

    # Search the raw JSON: decoding a large plan for each poll would block the event loop.
    hashes = {digest.decode() for digest in _PLAN_HASH_FIELD.findall(document.body)}
    if not hashes:
        return document

    plans = await reader.find_matching(access, hashes)
    page_url = f"{get_services(request).public_url}/approvals/{access.workspace.slug}"
    links = None if plans is None else [_make_plan_link(page_url, plan) for plan in plans]
    return add_etag(add_field(document.body, "terraformPlans", links))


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


async def find_terraform_plans(
    request: Request, access: Access, report: PlanReport
) -> list[StoredPlan] | None:
    """Return the unfinished TerraformPlans of a report, or None if the cluster can't be read."""
    reader = get_approval_reader(request)
    if not reader.has_namespaces(access):
        return []

    digests = (result.content_hash for target in report.targets for result in target.results)
    hashes = {digest for digest in digests if digest.startswith("p2:")}
    return await reader.find_matching(access, hashes) if hashes else []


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
