"""Convert rows of the statements in `sql/` to domain values. Columns have the order of the SQL."""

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

PLAN_WIDTH = 13
INVOCATION_WIDTH = 14


def read_plan(row: Row) -> Plan:
    """Return the plan of a row that begins with the plan's columns."""
    (id, workspace, deployment, request, created, deadline, expires, *state) = row[:PLAN_WIDTH]
    status, reason, fanned_out, ended, message, overrides = state
    return Plan(
        id=id,
        workspace_id=workspace,
        deployment_id=deployment,
        request=decode(PlanRequest, request),
        created_at=created,
        deadline_at=deadline,
        expires_at=expires,
        status=PlanStatus(status),
        reason=read_reason(reason),
        fanned_out_at=fanned_out,
        completed_at=ended,
        message=message,
        overrides=overrides,
    )


def read_reason(text: str | None) -> PlanReason | None:
    """Return a plan's reason, None if it has none."""
    return None if text is None else PlanReason(text)


def read_invocation(row: Row, results: tuple[KindResult, ...] = ()) -> Invocation:
    """Return the invocation of a row that begins with the invocation's columns."""
    (id, plan, target, context, timeout, status, state, message, *details) = row[:INVOCATION_WIDTH]
    started, attempts, plan_status, plan_reason, plan_deadline, has_policies = details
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
        plan_reason=read_reason(plan_reason),
        plan_deadline_at=plan_deadline,
        results=results,
        has_policies=has_policies,
    )


def read_answered_invocation(rows: Sequence[Row]) -> Invocation | None:
    """Return an invocation from its rows, one per kind."""
    if not rows:
        return None
    return read_invocation(rows[0], tuple(read_kind(row[INVOCATION_WIDTH:]) for row in rows))


def read_kind(row: Row) -> KindResult:
    """Return one kind with its texts and those of its resources."""
    (kind, current, proposed, changed, digest, key, diff, added, deleted, resources, *others) = row
    texts, suppressed, policy = others
    return KindResult(
        kind=Kind(kind),
        current=current,
        proposed=proposed,
        has_changes=changed,
        content_hash=digest,
        plan_key_id=key,
        diff=diff,
        additions=added,
        deletions=deleted,
        resources=read_resources(resources, texts),
        suppressed=suppressed,
        policy=None if policy is None else decode(PolicySides, policy),
    )


def list_texts(resources: Iterable[ResourceChange]) -> list[tuple[str, str]]:
    """Return the texts before and after each change, in order."""
    return [(change.before, change.after) for change in resources]


def read_resources(resources: str | None, texts: str | None) -> tuple[ResourceChange, ...]:
    """Return the changes with their texts."""
    changes = decode_all(ResourceChange, resources)
    if texts is None:
        return changes
    return tuple(
        replace(change, before=before, after=after)
        for change, (before, after) in zip(changes, load(texts), strict=True)
    )


def read_report(row: Row, targets: tuple[TargetRollup, ...]) -> PlanReport:
    """Return the report of a row of `report`: the plan's columns and four more."""
    push, workspace, slug, name = row[PLAN_WIDTH:]
    changes = None if push is None else decode(PushChanges, push)
    return make_report(read_plan(row), workspace, (slug, name), targets, changes)


TARGET_WIDTH = 7
FIRST_INVOCATION_COLUMN = 7


def read_targets(rows: Iterable[Row]) -> tuple[TargetState, ...]:
    """Return the targets of ordered rows, one per kind."""
    return tuple(
        TargetState(
            id=head[0],
            environment_id=head[1],
            environment_name=head[2],
            resource_id=head[3],
            resource_name=head[4],
            resource_identifier=head[5],
            invocations=_read_invocations(parts),
            change=head[6],
        )
        for head, parts in groupby(rows, key=lambda row: row[:TARGET_WIDTH])
    )


def _read_invocations(rows: Iterable[Row]) -> tuple[InvocationState, ...]:
    """Return the invocations of one target. If it has none, its row has no invocation id."""
    return tuple(
        _read_invocation_state(list(parts))
        for id, parts in groupby(rows, key=itemgetter(FIRST_INVOCATION_COLUMN))
        if id is not None
    )


def _read_invocation_state(rows: Sequence[Row]) -> InvocationState:
    id, _, agent_id, agent_name, agent_type, *state = rows[0][FIRST_INVOCATION_COLUMN:]
    status, reason, message, phases, answered, seconds, *_ = state
    return InvocationState(
        id=id,
        agent=AgentRef(agent_id, agent_name, agent_type),
        status=Status(status),
        reason=reason,
        message=message,
        phases=decode_all(Phase, phases),
        results=tuple(_read_kind_state(row) for row in rows) if answered else (),
        verdicts=decode_all(Verdict, rows[0][-1]),
        seconds=seconds,
    )


def _read_kind_state(row: Row) -> ResultState:
    (id, kind, changed, digest, key, diff, added, deleted, resources, suppressed) = row[-11:-1]
    return ResultState(
        id=id,
        kind=Kind(kind),
        status=Status.COMPLETED,  # all kinds of an invocation complete together
        has_changes=changed,
        content_hash=digest,
        plan_key_id=key,
        diff=diff,
        additions=added,
        deletions=deleted,
        resources=decode_all(ResourceChange, resources),
        suppressed=suppressed,
    )


def read_token(row: Row) -> Token:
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
