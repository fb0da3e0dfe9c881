"""Turn a decision into the description of the Job to start.

Only an apply gets an approval and the hash of a machine pool's exports. `exports.py` explains a
pool's *exports*, and when a pool is *held*.
"""

from foretell.frozen import replace
from foretell.operator.decisions.decision import ApplyReason, Decision, Snapshot
from foretell.operator.decisions.exports import ExportsMode
from foretell.operator.decisions.history import JobOperation, RunnerJob
from foretell.operator.decisions.names import TargetRef


def make_job(target: TargetRef, snapshot: Snapshot, decision: Decision) -> RunnerJob | None:
    """Return the Job that the decision starts, or None if the decision is to wait."""
    if decision.operation is None:
        return None

    inputs_hash = snapshot.next_inputs_hash
    attempt = snapshot.history.attempt + 1
    is_held = snapshot.exports_mode is ExportsMode.HELD
    name = target.make_job_name(decision.operation, attempt, inputs_hash)
    job = RunnerJob(name, decision.operation, attempt, inputs_hash, is_held=is_held)
    if decision.operation is not JobOperation.APPLY:
        return job

    return replace(
        job,
        plan=decision.plan,
        expect_plan=decision.expect_plan,
        allow_deletes_hash=decision.allow_deletes_hash,
        is_remediation=decision.reason == ApplyReason.DRIFT,
        exports_hash=_get_next_exports_hash(snapshot),
        approval_hash=snapshot.approval_hash,
    )


def _get_next_exports_hash(snapshot: Snapshot) -> str:
    """Return the hash of the exports that a pool's next apply uses, or "" for a cluster."""
    last_apply = snapshot.history.applied
    if last_apply and snapshot.exports_mode is ExportsMode.HELD:
        return last_apply.exports_hash
    return snapshot.exports.hash if snapshot.exports else ""
