"""Read and write the TerraformPlans of one target.

A TerraformPlan is a request for approval. It holds the hash and a summary of a Terraform plan:

    Pending -> Approved -> Applied, or Failed if the apply Job computed a different plan
    Pending or Approved -> Superseded, for example because the inputs changed again

`decisions.lifecycle` computes the phases, and this module stores them. It never approves a plan:
it writes `spec` only on creation, without the approval fields. It ignores plans that the target
doesn't own. The phase is stored in a label as well, because `clusterctl move` drops the status.
"""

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
from foretell.operator.decisions.plan import (
    APPROVAL_IGNORED,
    APPROVED_CONDITION,
    PlanPhase,
    TerraformPlan,
)
from foretell.operator.scope import Scope, find_condition

KIND: Final = "TerraformPlan"

_log = structlog.get_logger()


class TargetPlans:
    """The TerraformPlans of a target during one reconcile.

    Decisions use the plans as they were loaded, plus this reconcile's own changes. An approval that
    arrives in the meantime is left to the next reconcile, which also emits its event.
    """

    def __init__(self, scope: Scope, plans: list[StoredPlan]) -> None:
        self._scope = scope
        oldest_first = sorted(plans, key=lambda stored: (stored.created_at, stored.plan.name))
        self._plans = {stored.plan.name: stored.plan for stored in oldest_first}
        # The newest response of the API server for each plan. Writes are based on it.
        self._documents = {stored.plan.name: stored.document for stored in oldest_first}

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
        return list(reversed(self._plans.values()))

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
            if previous.has_ignored_approval:
                await self._emit_transition(previous, cause)

    def _list_predecessors(self, newest: TerraformPlan) -> list[TerraformPlan]:
        """Return the plan that was created last before `newest`, or several if that's unclear.

        Kubernetes records only whole seconds, so plans of the same second have no known order.
        """
        created_at = {
            name: parse_plan(document).created_at
            for name, document in self._documents.items()
            if name != newest.name
        }
        last_second = max(created_at.values(), default=None)
        return [self._plans[name] for name, second in created_at.items() if second == last_second]

    async def supersede_unfinished(self, cause: str) -> None:
        """Supersede the unfinished plan, if there is one."""
        if plan := self.unfinished:
            await self._save(supersede(plan), cause)

    async def prune(self) -> None:
        """Delete old finished plans."""
        for plan in select_plans_to_prune(self._plans_newest_first):
            del self._plans[plan.name]
            await self._scope.client.delete(self._documents.pop(plan.name))
            _log.info("plan.pruned", plan=plan.name)

    async def _save(self, plan: TerraformPlan, cause: str) -> None:
        """Create or update the TerraformPlan. If it's superseded, `cause` says why."""
        if document := self._documents.get(plan.name):
            document = await self._report_and_relabel(document, plan, cause)
        else:
            document = await self._create(plan)

        document = await self._scope.write_status(document, {"phase": plan.phase}, plan.conditions)
        self._documents[plan.name] = document
        self._plans[plan.name] = plan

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

    async def _report_and_relabel(
        self, document: Object, plan: TerraformPlan, cause: str
    ) -> Object:
        """Report how `plan` differs from the stored `document`, and store its labels."""
        is_new_phase = get_phase_label(document) != plan.phase

        # Emit the event before changing the label, so that a crash between them can't lose it.
        if is_new_phase or _has_unreported_ignored_approval(plan, document):
            await self._emit_transition(plan, cause)
        document = await self._write_labels(document, plan)
        if is_new_phase:
            self._count_transition(plan, cause)
        return document

    async def _write_labels(self, document: Object, plan: TerraformPlan) -> Object:
        """Set all labels, also those that someone has changed: people select plans by them."""
        old_labels = document["metadata"].get("labels", {})
        if all(old_labels.get(key) == value for key, value in plan.labels.items()):
            return document
        return await self._scope.client.patch(document, {"metadata": {"labels": plan.labels}})

    async def _emit_transition(self, plan: TerraformPlan, cause: str) -> None:
        if event := describe_transition(plan, cause):
            document = self._documents[plan.name]
            await self._scope.emit(event, dedup_key=event.note, related=document)

    def _count_transition(self, plan: TerraformPlan, cause: str) -> None:
        if plan.phase is not PlanPhase.PENDING:  # `_create` has counted that phase
            details = {"cause": cause} if plan.phase is PlanPhase.SUPERSEDED else {}
            self._count_and_log(plan, plan.phase.lower(), approved_by=plan.approved_by, **details)

    def _count_and_log(self, plan: TerraformPlan, result: str, **details: str) -> None:
        metrics.PLANS.labels(self._scope.target.kind, result).inc()
        _log.info(f"plan.{result}", plan=plan.name, reason=str(plan.reason), **details)


def _has_unreported_ignored_approval(plan: TerraformPlan, document: Object) -> bool:
    """Return whether the stored status doesn't show yet that the plan's approval is ignored.

    An approval can arrive after the plan was superseded. Then the phase doesn't change.
    """
    reported_reason = find_condition(document, APPROVED_CONDITION).get("reason")
    return plan.has_ignored_approval and reported_reason != APPROVAL_IGNORED
