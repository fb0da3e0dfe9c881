"""Convert the rows of plans, targets, invocations and results to the model's types.

`invocations.py` defines these terms, and shows how an invocation shares a row with its first
result. Names such as `plan_columns` refer to the `-- columns:` lists in `sql/`.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from itertools import groupby
from operator import itemgetter
from typing import Any

import msgspec

from foretell.frozen import replace
from foretell.model.delivery import ReportDelivery
from foretell.model.finding import Finding
from foretell.model.inputs.context import AgentRef
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Invocation, Status
from foretell.model.plan import Plan, PlanReason, PlanRequest, PlanStatus, UnreadFile
from foretell.model.results.change import ResourceChange
from foretell.model.results.evidence import Evidence
from foretell.model.results.result import Kind, KindResult, PolicySides
from foretell.model.results.round_facts import RoundFacts
from foretell.model.status.plan_report import PlanReport, make_report
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.since_last_push import PushChanges
from foretell.model.status.state import InvocationState, ResultState, TargetState
from foretell.model.verdict import Verdict
from foretell.server.store.codec import decode, decode_all, load
from foretell.server.store.session import Row
from foretell.text.diff.fields import FieldChange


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
        is_outdated=row["stays_outdated"] is not None,
        stays_outdated=bool(row["stays_outdated"]),
        shown_as=row["shown_as"],
        outage=row["outage"],
        unread_files=decode_all(UnreadFile, row["unread_files"]),
        delivery=None if row["delivery"] is None else decode(ReportDelivery, row["delivery"]),
    )


def _decode_reason(text: str | None) -> PlanReason | None:
    return None if text is None else PlanReason(text)


def decode_invocation(row: Row, results: tuple[KindResult, ...] = ()) -> Invocation:
    """Decode a row that has the `invocation_columns`."""
    return Invocation(
        id=row["id"],
        plan_id=row["plan_id"],
        target_id=row["target_id"],
        context=decode(DispatchContext, row["context"]),
        timeout=row["timeout_after"],
        status=Status(row["status"]),
        state=None if row["agent_state"] is None else load(row["agent_state"]),
        message=row["message"],
        started_at=row["started_at"],
        attempts=row["attempts"],
        failures=row["failures"],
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
    version = decode(Evidence, rows[0]["agent_evidence"]).observed_version
    return replace(invocation, context=replace(invocation.context, observed_version=version))


def decode_result(row: Row) -> KindResult:
    """Decode a result, including its current and proposed content."""
    policy = None if row["policy_sides"] is None else decode(PolicySides, row["policy_sides"])
    result = KindResult(
        current=row["current"],
        proposed=row["proposed"],
        policy=policy,
        **_decode_result_fields(row),
    )
    if row["resource_texts"] is None:
        return result

    # `resource_texts` has a [before, after] pair for each entry of `resources`, in the same order.
    resources = []
    for change, (before, after) in zip(result.resources, load(row["resource_texts"]), strict=True):
        resources.append(replace(change, before=before, after=after))
    return replace(result, resources=tuple(resources))


type _ChangeDecoder = Callable[[bytes | None], tuple[ResourceChange, ...]]


def _decode_changes(text: bytes | None) -> tuple[ResourceChange, ...]:
    return decode_all(ResourceChange, text)


def _decode_result_fields(
    row: Row, decode_changes: _ChangeDecoder = _decode_changes
) -> dict[str, Any]:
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
        "resources": decode_changes(row["resources"]),
        "fields": decode_all(FieldChange, row["fields"]),
        "findings": decode_all(Finding, row["findings"]),
    }


def decode_report(row: Row, targets: tuple[TargetRollup, ...]) -> PlanReport:
    """Decode a row of the statement `report`."""
    push_changes = None if row["push"] is None else decode(PushChanges, row["push"])
    return make_report(
        decode_plan(row),
        workspace=row["workspace"],
        deployment=(row["slug"], row["name"]),
        targets=targets,
        push=push_changes,
    )


def decode_targets(rows: Iterable[Row]) -> tuple[TargetState, ...]:
    """Decode rows of the statement `targets`, which must stay sorted by target and invocation.

    There is a row for each result, which repeats the columns of its target. An invocation without
    results also has one row, and so does a target without invocations.
    """
    rows_by_target = groupby(rows, itemgetter("target_id"))
    decode_changes = cache(_decode_changes)  # many targets have equal changes
    return tuple(
        _decode_target(list(target_rows), decode_changes) for _, target_rows in rows_by_target
    )


def _decode_target(rows: Sequence[Row], decode_changes: _ChangeDecoder) -> TargetState:
    invocations = []
    for invocation_id, invocation_rows in groupby(rows, itemgetter("invocation_id")):
        if invocation_id is not None:  # None in the only row of a target without invocations
            invocations.append(_decode_invocation_state(list(invocation_rows), decode_changes))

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


def _decode_invocation_state(
    rows: Sequence[Row], decode_changes: _ChangeDecoder
) -> InvocationState:
    row = rows[0]  # only the first result's row has the invocation's columns
    evidence_and_facts = load(row["agent_evidence"])
    results = (_decode_result_state(result_row, decode_changes) for result_row in rows)
    return InvocationState(
        id=row["invocation_id"],
        agent=AgentRef(row["agent_id"], row["agent_name"], row["agent_type"]),
        status=Status(row["status"]),
        reason=row["reason"],
        message=row["message"],
        evidence=msgspec.convert(evidence_and_facts, Evidence),
        facts=msgspec.convert(evidence_and_facts, RoundFacts),
        results=tuple(results) if row["has_results"] else (),
        verdicts=decode_all(Verdict, row["verdicts"]),
        seconds=row["seconds"],
    )


def _decode_result_state(row: Row, decode_changes: _ChangeDecoder) -> ResultState:
    # All results of an invocation are saved together, so a stored result is always complete.
    fields = _decode_result_fields(row, decode_changes)
    return ResultState(id=row["id"], status=Status.COMPLETED, **fields)
