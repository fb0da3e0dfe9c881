"""Read and write the TerraformPlans of one target (a TerraformCluster or machine pool).

A TerraformPlan is a request for approval. It holds the hash and a summary of a Terraform plan:

    Pending -> Approved -> Applied, or Failed if the apply Job computed a different plan
    Pending or Approved -> Superseded, for example because the inputs changed again

`decisions.lifecycle` computes the phases, and this module stores them. It never approves a plan:
it writes `spec` only on creation, without the approval fields. It ignores plans that the target
doesn't own. The phase is stored in a label as well, because `clusterctl move` drops the status.
"""

from dataclasses import replace
from typing import Final, Self

import structlog

from foretell.operator import metrics
from foretell.operator.client.client import Object
from foretell.operator.decisions.crd import StoredPlan, get_phase_label, parse_plan
from foretell.operator.decisions.history import FinishedJob
from foretell.operator.decisions.lifecycle import (
    find_unfinished_plan,
    select_plans_to_prune,
    supersede,
    sync_plans,
)
from foretell.operator.decisions.messages import describe_transition, produced_plan
from foretell.operator.decisions.plan import PlanPhase, TerraformPlan
from foretell.operator.scope import Scope, find_condition

KIND: Final = "TerraformPlan"

_log = structlog.get_logger()


class TargetPlans:
    """The TerraformPlans of a target, as they were last read or written."""

    def __init__(self, scope: Scope, plans: list[StoredPlan]) -> None:
        self._scope = scope
        oldest_first = sorted(plans, key=lambda stored: (stored.created_at, stored.plan.name))
        self._stored = {stored.plan.name: stored for stored in oldest_first}

    @classmethod
    async def load(cls, scope: Scope) -> Self:
        """Read the plans that the target owns."""
        selector = f"spec.targetRef.name={scope.target.name}"
        documents = await scope.client.list_objects(KIND, scope.target.namespace, fields=selector)
        return cls(scope, [parse_plan(document) for document in documents if scope.owns(document)])

    @property
    def unfinished(self) -> TerraformPlan | None:
        """The newest plan that is Pending or Approved."""
        return find_unfinished_plan(self._plans_newest_first)

    @property
    def _plans_newest_first(self) -> list[TerraformPlan]:
        return [stored.plan for stored in reversed(self._stored.values())]

    async def sync(self, run: FinishedJob | None, *, is_manual: bool) -> None:
        """Update each plan's phase to reflect approvals and `run`, the Job that just finished.

        If that Job produced a plan that needs approval, create a TerraformPlan for it.
        """
        plans = sync_plans(self._scope.target, self._plans_newest_first, run, is_manual=is_manual)
        unfinished = find_unfinished_plan(plans)
        cause = f"the current plan is {unfinished.name}" if unfinished else "no plan is waiting"

        # Save in this order: applied or failed plans, then the new plan, then superseded plans. If
        # a crash leaves two unfinished plans, the next `sync` supersedes the older one.
        oldest_first = plans[::-1]
        superseded = [plan for plan in oldest_first if plan.phase is PlanPhase.SUPERSEDED]
        others = [plan for plan in oldest_first if plan.phase is not PlanPhase.SUPERSEDED]
        with structlog.contextvars.bound_contextvars(job=run.job.name if run else ""):
            for plan in others + superseded:
                await self._save(plan, cause)

        if run and unfinished and produced_plan(self._scope.target, run, unfinished):
            await self._point_approvers_to(unfinished, cause)

    async def _point_approvers_to(self, new_plan: TerraformPlan, cause: str) -> None:
        """If the previous plan's approval was ignored, emit another event that names `new_plan`.

        An edit supersedes an approved plan before a Job has computed the next one, so the first
        event often can't name the plan to approve instead.
        """
        for previous in self._list_predecessors(new_plan):
            if previous.phase is PlanPhase.SUPERSEDED and previous.approved_by:
                await self._emit_transition(previous, cause)

    def _list_predecessors(self, newest: TerraformPlan) -> list[TerraformPlan]:
        """Return the plan that was created last before `newest`, or several if that's unclear.

        Kubernetes records only whole seconds, so plans of the same second have no known order.
        """
        others = [stored for name, stored in self._stored.items() if name != newest.name]
        last_second = max((stored.created_at for stored in others), default=None)
        return [stored.plan for stored in others if stored.created_at == last_second]

    async def supersede_unfinished(self, cause: str) -> None:
        """Supersede the unfinished plan, if there is one."""
        if plan := self.unfinished:
            await self._save(supersede(plan), cause)

    async def prune(self) -> None:
        """Delete old finished plans."""
        for plan in select_plans_to_prune(self._plans_newest_first):
            await self._scope.client.delete(self._stored.pop(plan.name).document)
            _log.info("plan.pruned", plan=plan.name)

    async def _save(self, plan: TerraformPlan, cause: str) -> None:
        """Create or update the TerraformPlan. If it's superseded, `cause` says why."""
        if stored := self._stored.get(plan.name):
            document = await self._update_labels(stored, plan, cause)
        else:
            document = await self._create(plan)
        document = await self._scope.write_status(document, {"phase": plan.phase}, plan.conditions)

        # If someone approved the plan since we read it, `document` has the approval and `plan`
        # doesn't. Keep `plan`, so that the next reconcile handles the approval and emits its event.
        self._stored[plan.name] = replace(parse_plan(document), plan=plan)

    async def _create(self, plan: TerraformPlan) -> Object:
        scope = self._scope
        spec = {
            "targetRef": {"kind": scope.target.kind, "name": scope.target.name},
            "planHash": plan.plan_hash,
            "inputsHash": plan.covered_hash,
            "reason": plan.reason,
            "summary": plan.summary,
        }
        metadata = scope.make_metadata(plan.name, plan.labels)
        document = await scope.client.create(KIND, {"metadata": metadata, "spec": spec})
        self._count_and_log(
            plan, "created", plan_hash=plan.plan_hash, inputs_hash=plan.covered_hash
        )
        return document

    async def _update_labels(self, stored: StoredPlan, plan: TerraformPlan, cause: str) -> Object:
        """Emit an event for a new phase or an ignored approval. Return the relabeled document."""
        document = stored.document
        is_new_phase = get_phase_label(document) != plan.phase
        # A late approval is one that was given after the plan had been superseded.
        previous_reason = find_condition(document, "Approved").get("reason")
        reason = plan.conditions["Approved"].reason
        is_late_approval = reason == "ApprovalIgnored" and reason != previous_reason

        # Emit the event before changing the label, so that a crash between them can't lose it.
        if is_new_phase or is_late_approval:
            await self._emit_transition(plan, cause)

        # People select plans by their labels, so also restore those that someone has changed.
        old_labels = document["metadata"].get("labels", {})
        if any(old_labels.get(key) != value for key, value in plan.labels.items()):
            document = await self._scope.client.patch(
                document, {"metadata": {"labels": plan.labels}}
            )

        if is_new_phase and plan.phase is not PlanPhase.PENDING:
            details = {"cause": cause} if plan.phase is PlanPhase.SUPERSEDED else {}
            self._count_and_log(plan, plan.phase.lower(), approved_by=plan.approved_by, **details)
        return document

    async def _emit_transition(self, plan: TerraformPlan, cause: str) -> None:
        if event := describe_transition(plan, cause):
            document = self._stored[plan.name].document
            await self._scope.emit(event, dedup_key=event.note, related=document)

    def _count_and_log(self, plan: TerraformPlan, result: str, **details: str) -> None:
        metrics.PLANS.labels(self._scope.target.kind, result).inc()
        _log.info(f"plan.{result}", plan=plan.name, reason=str(plan.reason), **details)
