"""Convert database rows to domain values.

Columns are read by position, so their order must match the statements in `sql/`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import groupby
from operator import itemgetter

from foretell.domain.context import AgentRef, DispatchContext
from foretell.domain.plan import (
    Plan,
    PlanReason,
    PlanRequest,
    PlanStatus,
)
from foretell.domain.result import (
    Invocation,
    Kind,
    KindResult,
    Phase,
    PolicySides,
    ResourceChange,
    Status,
)
from foretell.domain.rollup import InvocationState, ResultState, TargetRollup, TargetState
from foretell.domain.summary import PlanReport, PushChanges, make_report
from foretell.domain.verdict import Verdict
from foretell.ports.rows import Role, Token
from foretell.store.codec import decode, decode_all, load
from foretell.store.session import Row

PLAN_COLUMN_COUNT = 13
INVOCATION_COLUMN_COUNT = 14


def decode_plan(row: Row) -> Plan:
    """Return the plan of a row that begins with the plan's columns."""
    id, workspace, deployment, request, created, deadline, expires = row[:7]
    status, reason, fanned_out, completed, message, overrides = row[7:PLAN_COLUMN_COUNT]
    return Plan(
        id=id,
        workspace_id=workspace,
        deployment_id=deployment,
        request=decode(PlanRequest, request),
        created_at=created,
        deadline_at=deadline,
        expires_at=expires,
        status=PlanStatus(status),
        reason=_decode_reason(reason),
        fanned_out_at=fanned_out,
        completed_at=completed,
        message=message,
        overrides=overrides,
    )


def _decode_reason(text: str | None) -> PlanReason | None:
    return None if text is None else PlanReason(text)


def decode_invocation(row: Row, results: tuple[KindResult, ...] = ()) -> Invocation:
    """Return the invocation of a row that begins with the invocation's columns."""
    id, plan, target, context, timeout, status, state, message, started, attempts = row[:10]
    plan_status, plan_reason, plan_deadline, has_policies = row[10:INVOCATION_COLUMN_COUNT]
    return Invocation(
        id=id,
        plan_id=plan,
        target_id=target,
        context=decode(DispatchContext, context),
        timeout=timeout,
        status=Status(status),
        state=None if state is None else load(state),
        message=message,
        started_at=started,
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
    """Return the result of a row, including its current and proposed content."""
    kind, current, proposed, changed, digest, key_id, diff, added, deleted = row[:9]
    resources, before_after, suppressed, policy = row[9:]
    return KindResult(
        kind=Kind(kind),
        current=current,
        proposed=proposed,
        has_changes=changed,
        content_hash=digest,
        plan_key_id=key_id,
        diff=diff,
        additions=added,
        deletions=deleted,
        resources=_decode_resources(resources, before_after),
        suppressed=suppressed,
        policy=None if policy is None else decode(PolicySides, policy),
    )


def _decode_resources(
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
    """Return the report for a row of the `report` query, which starts with the plan's columns."""
    push_changes_json, workspace, deployment_slug, deployment_name = row[PLAN_COLUMN_COUNT:]
    changes = None if push_changes_json is None else decode(PushChanges, push_changes_json)
    return make_report(
        decode_plan(row), workspace, (deployment_slug, deployment_name), targets, changes
    )


TARGET_COLUMN_COUNT = 7


def decode_targets(rows: Iterable[Row]) -> tuple[TargetState, ...]:
    """Group rows, one per result, into targets. They must be sorted by target and invocation."""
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
        )
        for target_row, group in groupby(rows, key=lambda row: row[:TARGET_COLUMN_COUNT])
    )


def _decode_invocations(rows: Iterable[Row]) -> tuple[InvocationState, ...]:
    """Return the invocations in the rows of one target.

    A target without invocations has a single row, whose invocation id is NULL.
    """
    get_invocation_id = itemgetter(TARGET_COLUMN_COUNT)  # the column after the target's
    return tuple(
        _decode_invocation_state(list(group))
        for id, group in groupby(rows, key=get_invocation_id)
        if id is not None
    )


def _decode_invocation_state(rows: Sequence[Row]) -> InvocationState:
    id, _, agent_id, agent_name, agent_type, *state = rows[0][TARGET_COLUMN_COUNT:]
    status, reason, message, phases, has_results, seconds, *_ = state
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
    )


def _decode_result_state(row: Row) -> ResultState:
    # The last column has the verdicts. The ten columns before it have the result.
    (id, kind, changed, digest, key_id, diff, added, deleted, resources, suppressed) = row[-11:-1]
    return ResultState(
        id=id,
        kind=Kind(kind),
        status=Status.COMPLETED,  # all kinds of an invocation complete together
        has_changes=changed,
        content_hash=digest,
        plan_key_id=key_id,
        diff=diff,
        additions=added,
        deletions=deleted,
        resources=decode_all(ResourceChange, resources),
        suppressed=suppressed,
    )


def decode_token(row: Row) -> Token:
    """Return the token of a row."""
    (id, name, role, digest, workspace, created, expires, revoked) = row
    return Token(
        id=id,
        name=name,
        role=Role(role),
        digest=digest,
        workspace_id=workspace,
        created_at=created,
        expires_at=expires,
        revoked_at=revoked,
    )
