"""List, read and approve the TerraformPlans of a cluster."""

from typing import Final

from foretell.errors import Conflict, NotFound
from foretell.operator.client.client import KubernetesClient
from foretell.operator.decisions.crd import StoredPlan, parse_plan, sort_for_review
from foretell.operator.decisions.plan import FINISHED_PHASES, PHASE_LABEL, PlanPhase

_KIND: Final = "TerraformPlan"


async def list_plans(
    client: KubernetesClient, namespace: str, *, include_finished: bool = False
) -> list[StoredPlan]:
    """Return TerraformPlans, Pending ones first, and destructive ones first within each phase.

    Applied, Superseded and Failed plans are only included if `include_finished` is true.
    """
    phases = ",".join(sorted(FINISHED_PHASES))
    selector = "" if include_finished else f"{PHASE_LABEL} notin ({phases})"
    try:
        documents = await client.list_objects(_KIND, namespace, labels=selector)
    except NotFound as error:
        raise NotFound(
            f"the cluster has no {_KIND} CRD: install the chart with operator.enabled=true"
        ) from error
    return sort_for_review(map(parse_plan, documents))


async def fetch_plan(client: KubernetesClient, namespace: str, name: str) -> StoredPlan:
    """Return a plan. Raises NotFound."""
    if name and (document := await client.get(_KIND, namespace, name)):
        return parse_plan(document)
    raise NotFound(f"no {_KIND} {name!r} in namespace {namespace}: see `foretell approvals list`")


async def approve_plan(client: KubernetesClient, namespace: str, name: str) -> StoredPlan:
    """Approve a plan as the client's user. Raises Conflict unless it's Pending."""
    user = await client.fetch_username()
    stored = await fetch_plan(client, namespace, name)
    if stored.plan.phase is not PlanPhase.PENDING:
        raise Conflict(
            f"cannot approve {name}: it's already {stored.plan.phase}. "
            "`foretell approvals list` shows the pending plans"
        )

    # The patch fails if the plan has changed since the check above.
    approval = {"spec": {"approved": True, "approvedBy": user}}
    return parse_plan(await client.patch(stored.document, approval))
