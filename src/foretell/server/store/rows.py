"""Convert database rows to the types of the model and the engine."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import groupby
from operator import itemgetter
from typing import Any

from foretell.model.change import ResourceChange
from foretell.model.context import AgentRef, DispatchContext, Side
from foretell.model.evidence import Evidence
from foretell.model.finding import Finding
from foretell.model.inventory import Guesses
from foretell.model.invocation import Invocation, Status
from foretell.model.plan import Plan, PlanReason, PlanRequest, PlanStatus
from foretell.model.plan_report import PlanReport, make_report
from foretell.model.push import PushChanges
from foretell.model.result import Kind, KindResult, PolicySides
from foretell.model.rollup import TargetRollup
from foretell.model.state import InvocationState, ResultState, TargetState
from foretell.model.verdict import Verdict
from foretell.server.store.codec import decode, decode_all, load
from foretell.server.store.session import Row
from foretell.text.diff.fields import FieldChange

_OLD_GUESS_KEYS = ("assumedAliases", "question", "questionIfNoState")


def decode_plan(row: Row) -> Plan:
    """Decode a row that has the `plan_columns`."""
    return Plan(
        id=row["id"],
        workspace_id=row["workspace_id"],
        deployment_id=row["deployment_id"],
        request=decode(PlanRequest, row["request"]),
        created_at=row["created_at"],
        deadline_at=row["deadline_at"],
        expires_at=row["expires_at"],
        status=PlanStatus(row["status"]),
        reason=_decode_reason(row["reason"]),
        fanned_out_at=row["fanned_out_at"],
        completed_at=row["completed_at"],
        message=row["message"],
        overrides=row["override_count"],
    )


def _decode_reason(text: str | None) -> PlanReason | None:
    return None if text is None else PlanReason(text)


def decode_context(text: bytes | str) -> DispatchContext:
    """Decode the input of an invocation, which an earlier version may have queued."""
    context = decode(DispatchContext, text)
    return replace(
        context, current=_upgrade_side(context.current), proposed=_upgrade_side(context.proposed)
    )


def _upgrade_side(side: Side | None) -> Side | None:
    """Convert the config keys in which discovery used to pass its guesses. Agents reject them."""
    if side is None or side.agent_config.keys().isdisjoint(_OLD_GUESS_KEYS):
        return side

    # For Terraform, the agent's config had templates that copied these from the resource.
    resource_config = side.resource.get("config", {})
    guesses = Guesses(
        assumed_aliases=tuple(side.agent_config.get("assumedAliases", ())),
        ambiguity=resource_config.get("question", ""),
        ambiguity_if_no_state=resource_config.get("questionIfNoState", ""),
    )
    config = {key: value for key, value in side.agent_config.items() if key not in _OLD_GUESS_KEYS}
    return replace(side, agent_config=config, guesses=guesses)


def decode_invocation(row: Row, results: tuple[KindResult, ...] = ()) -> Invocation:
    """Decode a row that has the `invocation_columns`."""
    return Invocation(
        id=row["id"],
        plan_id=row["plan_id"],
        target_id=row["target_id"],
        context=decode_context(row["context"]),
        timeout=row["timeout_after"],
        status=Status(row["status"]),
        state=None if row["agent_state"] is None else load(row["agent_state"]),
        message=row["message"],
        started_at=row["started_at"],
        attempts=row["attempts"],
        plan_status=PlanStatus(row["plan_status"]),
        plan_reason=_decode_reason(row["plan_reason"]),
        plan_deadline_at=row["deadline_at"],
        results=results,
        has_policies=row["has_policies"],
    )


def decode_invocation_with_results(rows: Sequence[Row]) -> Invocation | None:
    """Return an invocation from its rows, one per result."""
    if not rows:
        return None

    invocation = decode_invocation(rows[0], tuple(map(decode_result, rows)))
    version = decode(Evidence, rows[0]["evidence"]).observed_version
    return replace(invocation, context=replace(invocation.context, observed_version=version))


def decode_result(row: Row) -> KindResult:
    """Decode a result, including its current and proposed content."""
    policy = None if row["policy_sides"] is None else decode(PolicySides, row["policy_sides"])
    result = KindResult(
        current=row["current"], proposed=row["proposed"], policy=policy, **_decode_changes(row)
    )
    if row["resource_texts"] is None:
        return result
    resources = []
    for change, (before, after) in zip(result.resources, load(row["resource_texts"]), strict=True):
        resources.append(replace(change, before=before, after=after))
    return replace(result, resources=tuple(resources))


def _decode_changes(row: Row) -> dict[str, Any]:
    """Return the fields that `KindResult` and `ResultState` share."""
    return {
        "kind": Kind(row["kind"]),
        "has_changes": row["has_changes"],
        "content_hash": row["content_hash"],
        "plan_key_id": row["plan_key_id"],
        "approval": row["approval"],
        "diff": row["diff"],
        "additions": row["additions"],
        "deletions": row["deletions"],
        "suppressed": row["suppressed"],
        "resources": decode_all(ResourceChange, row["resources"]),
        "fields": decode_all(FieldChange, row["fields"]),
        "findings": decode_all(Finding, row["findings"]),
    }


def decode_report(row: Row, targets: tuple[TargetRollup, ...]) -> PlanReport:
    """Decode a row of the statement `report`."""
    push_changes = None if row["push"] is None else decode(PushChanges, row["push"])
    deployment = row["slug"], row["name"]
    return make_report(decode_plan(row), row["workspace"], deployment, targets, push_changes)


def decode_targets(rows: Iterable[Row]) -> tuple[TargetState, ...]:
    """Group result rows into targets. The rows must be sorted by target and invocation."""
    return tuple(_decode_target(list(own)) for _, own in groupby(rows, itemgetter("target_id")))


def _decode_target(rows: Sequence[Row]) -> TargetState:
    invocations = []
    for id, own in groupby(rows, itemgetter("invocation_id")):
        if id is not None:  # a target without invocations has one row too
            invocations.append(_decode_invocation_state(list(own)))
    row = rows[0]
    return TargetState(
        id=row["target_id"],
        environment_id=row["environment_id"],
        environment_name=row["environment_name"],
        resource_id=row["resource_id"],
        resource_name=row["resource_name"],
        resource_identifier=row["resource_identifier"],
        invocations=tuple(invocations),
        change=row["change"],
        parent_id=row["parent_id"],
        cluster=row["cluster"],
        deployment=row["deployment"],
        is_base_config=row["is_base_config"],
    )


def _decode_invocation_state(rows: Sequence[Row]) -> InvocationState:
    row = rows[0]
    return InvocationState(
        id=row["invocation_id"],
        agent=AgentRef(row["agent_id"], row["agent_name"], row["agent_type"]),
        status=Status(row["status"]),
        reason=row["reason"],
        message=row["message"],
        evidence=decode(Evidence, row["evidence"]),
        results=tuple(map(_decode_result_state, rows)) if row["has_results"] else (),
        verdicts=decode_all(Verdict, row["verdicts"]),
        seconds=row["seconds"],
    )


def _decode_result_state(row: Row) -> ResultState:
    # All kinds of an invocation complete together.
    return ResultState(id=row["id"], status=Status.COMPLETED, **_decode_changes(row))
