"""Convert database rows to the types of the model and the engine.

Columns are read by position, so their order must match the statements in `sql/`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import groupby
from operator import itemgetter

from foretell.engine.store.rows import Token
from foretell.model.context import AgentRef, DispatchContext
from foretell.model.doubt import Doubt
from foretell.model.finding import Finding
from foretell.model.plan import (
    Plan,
    PlanReason,
    PlanRequest,
    PlanStatus,
)
from foretell.model.result import (
    Invocation,
    Kind,
    KindResult,
    Phase,
    PolicySides,
    ResourceChange,
    Status,
)
from foretell.model.revision import ComparedRevisions
from foretell.model.roles import Role
from foretell.model.rollup import InvocationState, ResultState, TargetRollup, TargetState
from foretell.model.summary import PlanReport, PushChanges, make_report
from foretell.model.verdict import Verdict
from foretell.server.store.codec import decode, decode_all, load
from foretell.server.store.session import Row
from foretell.text.diff.fields import FieldChange

PLAN_COLUMN_COUNT = 13
INVOCATION_COLUMN_COUNT = 14


def decode_plan(row: Row) -> Plan:
    """Decode a row that begins with the plan's columns."""
    id, workspace_id, deployment_id, request, created_at, deadline_at, expires_at = row[:7]
    status, reason, fanned_out_at, completed_at, message, overrides = row[7:PLAN_COLUMN_COUNT]
    return Plan(
        id=id,
        workspace_id=workspace_id,
        deployment_id=deployment_id,
        request=decode(PlanRequest, request),
        created_at=created_at,
        deadline_at=deadline_at,
        expires_at=expires_at,
        status=PlanStatus(status),
        reason=_decode_reason(reason),
        fanned_out_at=fanned_out_at,
        completed_at=completed_at,
        message=message,
        overrides=overrides,
    )


def _decode_reason(text: str | None) -> PlanReason | None:
    return None if text is None else PlanReason(text)


def decode_invocation(row: Row, results: tuple[KindResult, ...] = ()) -> Invocation:
    """Decode a row that begins with the invocation's columns."""
    id, plan_id, target_id, context, timeout, status, state, message, started_at = row[:9]
    attempts, plan_status, plan_reason, plan_deadline, has_policies = row[9:INVOCATION_COLUMN_COUNT]
    return Invocation(
        id=id,
        plan_id=plan_id,
        target_id=target_id,
        context=decode(DispatchContext, context),
        timeout=timeout,
        status=Status(status),
        state=None if state is None else load(state),
        message=message,
        started_at=started_at,
        attempts=attempts,
        plan_status=PlanStatus(plan_status),
        plan_reason=_decode_reason(plan_reason),
        plan_deadline_at=plan_deadline,
        results=results,
        has_policies=has_policies,
    )


def decode_invocation_with_results(rows: Sequence[Row]) -> Invocation | None:
    """Return an invocation from its rows, one per result."""
    if not rows:
        return None
    results = tuple(decode_result(row[INVOCATION_COLUMN_COUNT:]) for row in rows)
    return decode_invocation(rows[0], results)


def decode_result(row: Row) -> KindResult:
    """Decode a result, including its current and proposed content."""
    kind, current, proposed, has_changes, digest, key_id, diff, additions, deletions = row[:9]
    resources, before_after, suppressed, policy, fields, findings, approval = row[9:]
    return KindResult(
        kind=Kind(kind),
        current=current,
        proposed=proposed,
        has_changes=has_changes,
        content_hash=digest,
        plan_key_id=key_id,
        diff=diff,
        additions=additions,
        deletions=deletions,
        resources=_decode_resource_changes(resources, before_after),
        suppressed=suppressed,
        fields=decode_all(FieldChange, fields),
        findings=decode_all(Finding, findings),
        approval=approval,
        policy=None if policy is None else decode(PolicySides, policy),
    )


def _decode_resource_changes(
    resources: str | None, before_after: str | None
) -> tuple[ResourceChange, ...]:
    """Return the changes. Their `before` and `after` are stored in a separate column."""
    changes = decode_all(ResourceChange, resources)
    if before_after is None:
        return changes
    return tuple(
        replace(change, before=before, after=after)
        for change, (before, after) in zip(changes, load(before_after), strict=True)
    )


def decode_report(row: Row, targets: tuple[TargetRollup, ...]) -> PlanReport:
    """Decode a row of the `report` query, which starts with the plan's columns."""
    push_changes_json, workspace, deployment_slug, deployment_name = row[PLAN_COLUMN_COUNT:]
    push_changes = None if push_changes_json is None else decode(PushChanges, push_changes_json)
    return make_report(
        decode_plan(row), workspace, (deployment_slug, deployment_name), targets, push_changes
    )


TARGET_COLUMN_COUNT = 10


def decode_targets(rows: Iterable[Row]) -> tuple[TargetState, ...]:
    """Group result rows into targets. The rows must be sorted by target and invocation."""
    return tuple(
        TargetState(
            id=target_row[0],
            environment_id=target_row[1],
            environment_name=target_row[2],
            resource_id=target_row[3],
            resource_name=target_row[4],
            resource_identifier=target_row[5],
            invocations=_decode_invocations(group),
            change=target_row[6],
            parent_id=target_row[7],
            cluster=target_row[8],
            deployment=target_row[9],
        )
        for target_row, group in groupby(rows, key=lambda row: row[:TARGET_COLUMN_COUNT])
    )


def _decode_invocations(rows: Iterable[Row]) -> tuple[InvocationState, ...]:
    """Return the invocations in the rows of one target.

    A target without invocations has a single row, whose invocation id is NULL.
    """
    get_invocation_id = itemgetter(TARGET_COLUMN_COUNT)  # it follows the target's columns
    return tuple(
        _decode_invocation_state(list(group))
        for id, group in groupby(rows, key=get_invocation_id)
        if id is not None
    )


def _decode_invocation_state(rows: Sequence[Row]) -> InvocationState:
    id, _, agent_id, agent_name, agent_type, *state = rows[0][TARGET_COLUMN_COUNT:]
    status, reason, message, phases, has_results, seconds, *state = state
    is_affected, changed_files, doubts, compared, *_ = state
    return InvocationState(
        id=id,
        agent=AgentRef(agent_id, agent_name, agent_type),
        status=Status(status),
        reason=reason,
        message=message,
        phases=decode_all(Phase, phases),
        results=tuple(_decode_result_state(row) for row in rows) if has_results else (),
        verdicts=decode_all(Verdict, rows[0][-1]),
        seconds=seconds,
        is_affected=is_affected,
        changed_files=None if changed_files is None else decode_all(str, changed_files),
        doubts=decode_all(Doubt, doubts),
        compared=decode(ComparedRevisions, compared),
    )


def _decode_result_state(row: Row) -> ResultState:
    # The last column has the verdicts. The thirteen columns before it have the result.
    id, kind, has_changes, digest, key_id, diff, added, deleted = row[-14:-6]
    resources, suppressed, fields, findings, approval = row[-6:-1]
    return ResultState(
        id=id,
        kind=Kind(kind),
        status=Status.COMPLETED,  # all kinds of an invocation complete together
        has_changes=has_changes,
        content_hash=digest,
        plan_key_id=key_id,
        diff=diff,
        additions=added,
        deletions=deleted,
        resources=decode_all(ResourceChange, resources),
        suppressed=suppressed,
        fields=decode_all(FieldChange, fields),
        findings=decode_all(Finding, findings),
        approval=approval,
    )


def decode_token(row: Row) -> Token:
    """Decode an API token."""
    (id, name, role, digest, workspace_id, created_at, expires_at, revoked_at) = row
    return Token(
        id=id,
        name=name,
        role=Role(role),
        digest=digest,
        workspace_id=workspace_id,
        created_at=created_at,
        expires_at=expires_at,
        revoked_at=revoked_at,
    )
