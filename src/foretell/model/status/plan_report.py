"""The data from which every output of a plan is built."""

from dataclasses import dataclass, field
from datetime import datetime

from foretell.frozen import replace
from foretell.model.delivery import ReportDelivery
from foretell.model.plan import CommitRef, Plan, PlanId, PlanReason, PlanStatus
from foretell.model.status.conclusion import Conclusion, choose_conclusion
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.since_last_push import PushChanges
from foretell.model.status.summary import Summary, summarize
from foretell.model.status.wait import Wait

OUTDATED_NOTE = (
    "This plan is outdated: a deployed version, the inventory or a policy has changed since."
)


@dataclass(frozen=True, slots=True)
class PlanReport:
    """The plan of one deployment, with the results for its clusters or Terraform workspaces.

    Attributes:
        workspace: The slug of the Foretell workspace (a tenant of the server).
        tag: The proposed version.
        message: The error if the plan failed, or else a warning, if any.
        summary: None until the targets have been selected.
        environment_selector: The request's CEL filter, or "" for all. Likewise `resource_selector`.
        push: The differences from the pull request's previously planned commit, if there is one.
        url: The plan's web page, if the server has a public URL.
        is_outdated: Whether a record, the inventory or a policy has changed since its request.
        waits: While a server computes the plan, what its targets are waiting for.
        delivery: Set only in a report from the API, because it changes after the plan has ended.
    """

    id: PlanId
    workspace: str
    deployment_id: str
    deployment_slug: str
    deployment_name: str
    tag: str
    status: PlanStatus
    created_at: datetime
    expires_at: datetime
    reason: PlanReason | None = None
    completed_at: datetime | None = None
    message: str = ""
    summary: Summary | None = None
    targets: tuple[TargetRollup, ...] = ()
    github: CommitRef | None = None
    environment_selector: str = ""
    resource_selector: str = ""
    push: PushChanges | None = None
    url: str = ""
    is_outdated: bool = False
    waits: tuple[Wait, ...] = field(default=(), compare=False)
    delivery: ReportDelivery | None = None

    def __post_init__(self) -> None:
        # A failed plan's unsettled targets still have the status `computing`, so mark them stopped.
        if self.status is PlanStatus.FAILED:
            targets = (replace(rollup, is_stopped=not rollup.settled) for rollup in self.targets)
            object.__setattr__(self, "targets", tuple(targets))

    @property
    def conclusion(self) -> Conclusion | None:
        """The conclusion of the plan's check, or None while it's computing."""
        if self.status is PlanStatus.COMPUTING:
            return None
        return choose_conclusion(self.status, self.reason, self.summary)

    def conclude_target(self, rollup: TargetRollup) -> Conclusion | None:
        """Return the conclusion of one target, without waiting for the others."""
        summary = summarize([rollup])
        if self.status is not PlanStatus.COMPUTING:
            return choose_conclusion(self.status, self.reason, summary)
        return choose_conclusion(PlanStatus.COMPLETED, None, summary) if rollup.settled else None


def make_report(
    plan: Plan,
    workspace: str,
    deployment: tuple[str, str],
    targets: tuple[TargetRollup, ...],
    *,
    push: PushChanges | None = None,
) -> PlanReport:
    """Return the report of `plan`. `workspace` is a slug, `deployment` a slug and a name."""
    request = plan.request
    slug, name = deployment

    return PlanReport(
        id=plan.id,
        workspace=workspace,
        deployment_id=plan.deployment_id,
        deployment_slug=slug,
        deployment_name=name,
        tag=request.tag,
        status=plan.status,
        created_at=plan.created_at,
        expires_at=plan.expires_at,
        reason=plan.reason,
        completed_at=plan.completed_at,
        message=plan.message,
        summary=summarize(targets) if plan.fanned_out_at else None,
        targets=targets,
        github=request.github,
        environment_selector=request.environment_selector,
        resource_selector=request.resource_selector,
        push=push,
        is_outdated=plan.is_outdated,
    )
