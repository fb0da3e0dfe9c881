"""Override the denials of a policy rule in a completed plan.

A denial by a mandatory rule fails the pull request's check until enough people with the role that
the policy requires have overridden it.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence

from foretell.errors import Conflict, Forbidden, InvalidRequest, NotFound, Problem
from foretell.frozen import Frozen, replace
from foretell.model.override import Override, PlanOverride, list_overriders, normalize_token_name
from foretell.model.plan import Plan, PlanId, PlanStatus, TargetId, make_supersede_key
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup
from foretell.model.verdict import Verdict, VerdictStatus
from foretell.report.document.encoding import encode_for_storage
from foretell.server.plans.inherited_overrides import save_override_scope
from foretell.server.plans.repository_plan import load_commit_report
from foretell.server.plans.succession import Succession, find_replaced_targets, find_succession
from foretell.server.store.overrides import OverrideRecord
from foretell.server.store.postgres import Store, Tx
from foretell.server.store.queue import Job, Step
from foretell.system.clock import Clock
from foretell.system.ids import new_id

_MAX_RULES_IN_ERROR = 20
_MAX_TARGETS_IN_ERROR = 10


class OverrideRequest(Frozen):
    """The denials to override.

    Attributes:
        policy: Needed only if several policies have a rule of this name.
        target: An id or `environment/resource`. By default, all targets that the rule denied.
    """

    plan_id: PlanId
    rule: str
    reason: str
    policy: str = ""
    target: str = ""


class Person(Frozen):
    """The person who overrides. `has_role` returns whether they have the given role."""

    name: str
    token_id: str
    has_role: Callable[[str], bool]


class OverrideResult(Frozen):
    """The state of a denial after an override.

    Attributes:
        override_count: How many people have overridden it.
        required_count: How many people the policy requires.
        blocks: Whether the rule still fails the check.
    """

    record: OverrideRecord
    override_count: int
    required_count: int
    blocks: bool


class _TargetVerdict(Frozen):
    rollup: TargetRollup
    verdict: Verdict


async def override(
    store: Store, clock: Clock, person: Person, request: OverrideRequest
) -> OverrideResult:
    """Save the override, and update the plan's report in the same transaction.

    Repeating an override saves nothing, and returns the earlier one.

    Raises InvalidRequest if the plan doesn't have the rule, policy or target, Conflict if it's
    superseded or has nothing to override, and Forbidden if the person lacks the required role.
    """
    async with store.begin() as tx:
        await _lock_pull_request_plans(tx, request.plan_id)
        plan, report = await _lock_completed_plan(tx, request.plan_id)
        succession = await find_succession(tx, plan, clock.now())
        if refresh_id := _find_equal_refresh(plan, succession):
            if request.target:  # ids differ between plans
                (rollup,) = _find_targets(report, request.target)
                request = replace(request, target=rollup.target.ref)
            plan, report = await _lock_completed_plan(tx, refresh_id)
        denials = _find_denials(report, request)
        _check_permission(denials, person)
        _check_replacement(plan, denials, await find_replaced_targets(tx, succession, report))

        target_ids = {denial.rollup.target.id for denial in denials}
        if repeated := await _find_repeated_override(tx, plan, person, denials):
            return _summarize_override(repeated, report, target_ids)

        decision = Override(person.name, request.reason, clock.now())
        target_id = denials[0].rollup.target.id if request.target else None  # None: all targets
        record = OverrideRecord(
            id=new_id(),
            workspace_id=plan.workspace_id,
            deployment_id=plan.deployment_id,
            plan_id=plan.id,
            token_id=person.token_id,
            plan_override=PlanOverride(
                decision, denials[0].verdict.policy, request.rule, target_id
            ),
            subject=_describe_denials(report, denials),
        )
        await tx.insert_override(record)
        await save_override_scope(tx, plan, record, [denial.rollup for denial in denials])

        # Read the report again: the store now includes this override in its verdicts.
        new_report = await tx.get_report(plan.id)
        assert new_report is not None, "the plan was locked in this transaction"
        commit_report = await load_commit_report(tx, plan, new_report)
        report_json, headline, brief_json = await asyncio.to_thread(
            encode_for_storage, new_report, commit_report
        )
        await tx.save_overridden_plan(plan, report_json)
        await tx.save_overview(plan.id, headline, commit_report.conclusion, brief_json)
        await tx.enqueue([Job(Step.REPORT, plan.id)])

    return _summarize_override(record, new_report, target_ids)


async def _lock_pull_request_plans(tx: Tx, plan_id: PlanId) -> None:
    """Keep a refresh from completing meanwhile, which would miss the override."""
    plan = await tx.get_plan(plan_id)
    if plan and (key := make_supersede_key(plan.deployment_id, plan.request)):
        await tx.list_plans_to_supersede(key)


async def _lock_completed_plan(tx: Tx, plan_id: PlanId) -> tuple[Plan, PlanReport]:
    # Lock the plan, so that two simultaneous overrides both end up in the saved report, and the
    # second request of a double click sees the first.
    plan = await tx.get_plan(plan_id, lock=True)
    report = await tx.get_report(plan_id) if plan else None
    if plan is None or report is None:
        raise NotFound(f"plan {plan_id!r} doesn't exist, or has expired")
    if plan.status is not PlanStatus.COMPLETED:
        raise Conflict(f"plan {plan_id} is {plan.status}: you can override completed plans only")
    return plan, report


def _find_equal_refresh(plan: Plan, succession: Succession) -> PlanId | None:
    """Return the refresh that has replaced the plan, if any. Raises Conflict if it's superseded."""
    if succession.is_superseded:
        advice = "the pull request has changed since. Override a plan of its head commit"
        if succession.newer_id:
            advice = f"review and override plan {succession.newer_id}"
        raise Conflict(f"plan {plan.id} is outdated: {advice}")

    # The comment still has the earlier id.
    current = succession.current
    return current.id if current and current.id != plan.id else None


def _check_replacement(
    plan: Plan, denials: Sequence[_TargetVerdict], replaced: Mapping[TargetId, PlanId]
) -> None:
    """Raise Conflict if later plans decide all of the denied targets."""
    newer_ids = [replaced.get(denial.rollup.target.id) for denial in denials]
    if all(newer_ids):
        raise Conflict(
            f"plan {plan.id} is outdated for {denials[0].rollup.target.ref}: review and override "
            f"plan {newer_ids[0]}"
        )


async def _find_repeated_override(
    tx: Tx, plan: Plan, person: Person, denials: Sequence[_TargetVerdict]
) -> OverrideRecord | None:
    """If the person has overridden all these denials, return the override that completed that."""
    name = normalize_token_name(person.name)
    policy, rule = denials[0].verdict.policy, denials[0].verdict.rule
    uncovered_ids = {denial.rollup.target.id for denial in denials}
    for record in await tx.list_override_records(plan):
        earlier = record.plan_override
        if record.token_id == person.token_id or normalize_token_name(earlier.override.by) == name:
            uncovered_ids = {id for id in uncovered_ids if not earlier.applies_to(policy, rule, id)}
            if not uncovered_ids:
                return record
    return None


def _find_denials(report: PlanReport, request: OverrideRequest) -> list[_TargetVerdict]:
    """Return the denials that the request overrides: at least one, all of the same rule."""
    rollups = _find_targets(report, request.target)
    verdicts = [
        _TargetVerdict(rollup, verdict)
        for rollup in rollups
        for verdict in rollup.verdicts
        if verdict.rule == request.rule and (not request.policy or request.policy == verdict.policy)
    ]
    if not verdicts:
        rules = sorted({verdict.rule for rollup in rollups for verdict in rollup.verdicts})
        available = ", ".join(rules[:_MAX_RULES_IN_ERROR]) or "none"
        raise _make_field_error(
            "rule", f"the plan has no rule {request.rule!r}; rules: {available}"
        )

    policies = sorted({entry.verdict.policy for entry in verdicts})
    if len(policies) > 1:
        names = ", ".join(policies)
        raise _make_field_error(
            "policy", f"several policies have this rule, select one of them: {names}"
        )

    denials = [entry for entry in verdicts if entry.verdict.needs_override]
    if not denials:
        raise Conflict(_explain_nothing_to_override([entry.verdict for entry in verdicts]))
    return denials


def _explain_nothing_to_override(verdicts: Sequence[Verdict]) -> str:
    rule = verdicts[0].rule
    if any(verdict.status is VerdictStatus.ERRORED for verdict in verdicts):
        return (
            f"rule {rule!r} failed to evaluate. Errors can't be overridden: fix the rule, and "
            "request a new plan"
        )
    if any(verdict.is_preexisting for verdict in verdicts):
        return f"rule {rule!r} only denies changes that are already merged: it blocks nothing"
    if any(verdict.status is VerdictStatus.DENIED for verdict in verdicts):
        return f"rule {rule!r} is advisory: its denial blocks nothing"
    return f"rule {rule!r} denied nothing"


def _find_targets(report: PlanReport, target: str) -> list[TargetRollup]:
    """Return the one target with this name or id, or all targets if `target` is empty."""
    if not target:
        return list(report.targets)

    rollups = [rollup for rollup in report.targets if rollup.target.has_name(target)]
    if not rollups:
        examples = report.targets[:_MAX_TARGETS_IN_ERROR]
        available = ", ".join(rollup.target.ref for rollup in examples) or "none"
        raise _make_field_error(
            "target", f"this plan has no target {target!r}; targets: {available}"
        )
    if len(rollups) > 1:
        target_ids = ", ".join(rollup.target.id for rollup in rollups)
        raise _make_field_error(
            "target", f"several targets have the name {target!r}, use an id: {target_ids}"
        )
    return rollups


def _check_permission(denials: Sequence[_TargetVerdict], person: Person) -> None:
    for verdict in (denial.verdict for denial in denials):
        role = verdict.override_requirement.role
        if not role:
            raise Forbidden(
                f"nobody can override rule {verdict.rule!r}: policy {verdict.policy!r} "
                "has no role in `overrides`"
            )
        if not person.has_role(role):
            raise Forbidden(
                f"you need the role {role} to override rule {verdict.rule!r} of "
                f"policy {verdict.policy!r}"
            )


def _describe_denials(report: PlanReport, denials: Sequence[_TargetVerdict]) -> dict[str, object]:
    """Describe the denials for the audit log, which is kept longer than the plan."""
    denied = []
    for denial in denials:
        target = denial.rollup.target
        denied.append(
            {
                "environment": target.environment_name,
                "resource": target.resource_identifier,
                "messages": [reason.message for reason in denial.verdict.denials],
            }
        )
    return {"deployment": report.deployment_slug, "version": report.tag, "denied": denied}


def _summarize_override(
    record: OverrideRecord, report: PlanReport, target_ids: set[TargetId]
) -> OverrideResult:
    """Summarize the rule's denials. The counts come from the one that lacks the most overrides."""
    policy_and_rule = (record.plan_override.policy, record.plan_override.rule)
    verdicts = [
        verdict
        for rollup in report.targets
        if rollup.target.id in target_ids
        for verdict in rollup.verdicts
        if (verdict.policy, verdict.rule) == policy_and_rule and verdict.needs_override
    ]

    def count_missing_overrides(verdict: Verdict) -> int:
        return verdict.override_requirement.count - len(list_overriders(verdict.overrides))

    least_overridden = max(verdicts, key=count_missing_overrides)
    return OverrideResult(
        record=record,
        override_count=len(list_overriders(least_overridden.overrides)),
        required_count=least_overridden.override_requirement.count,
        blocks=any(verdict.blocks for verdict in verdicts),
    )


def _make_field_error(field: str, message: str) -> InvalidRequest:
    return InvalidRequest(message, [Problem("body", field, message)])
