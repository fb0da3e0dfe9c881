"""Turn a finished Kubernetes Job and its pod into a `FinishedJob`.

`foretell runner` reports its result as JSON in the container's termination message. The message is
missing if the container was killed or the pod is gone. Two rules keep that case safe:

- A plan Job or drift Job without a readable result has failed. It never means "no changes".
- `may_have_applied` is true unless there is evidence that `terraform apply` didn't run.
"""

from datetime import datetime
from typing import Final

import msgspec

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.operator.client.client import Object
from foretell.operator.decisions.history import FinishedJob, JobOperation, Outcome, RunnerJob
from foretell.operator.decisions.plan import make_plan_summary
from foretell.operator.pods import describe_failure, get_runner_status, has_started
from foretell.operator.scope import find_condition
from foretell.terraform.execution.result import MAX_TAIL_BYTES, ErrorKind, RunResult, parse_result
from foretell.text.nested import get_field
from foretell.text.wording import truncate

_OUTCOMES: Final = {
    ErrorKind.BLOCKED: Outcome.BLOCKED,
    ErrorKind.PLAN_CHANGED: Outcome.PLAN_CHANGED,
    ErrorKind.INTERRUPTED: Outcome.INTERRUPTED,
}


def parse_run(job: RunnerJob, document: Object, pod: Object | None, now: datetime) -> FinishedJob:
    """Return the result of a finished Job. `pod` is None if the Job has no pod (anymore)."""
    condition = find_final_condition(document) or {}
    run = _parse_kubernetes_status(job, document, pod, now)
    message = get_field(get_runner_status(pod), "state", "terminated", "message") or ""

    try:
        run = _add_result(run, parse_result(message))
    except InvalidRequest as error:
        needs_result = job.operation in (JobOperation.PLAN, JobOperation.DRIFT)
        if run.outcome is Outcome.FAILED or needs_result:
            cause = describe_failure(pod) or condition.get("reason") or condition["type"]
            summary = truncate(f"{error.message} ({cause})", MAX_TAIL_BYTES)
            return replace(run, outcome=Outcome.FAILED, error={"summary": summary})

    # An interrupted Job is retried without a backoff, but a timeout must count as a failure.
    if run.outcome is Outcome.INTERRUPTED and condition.get("reason") == "DeadlineExceeded":
        return replace(run, outcome=Outcome.FAILED)
    return run


def find_final_condition(job: Object) -> Object | None:
    """Return a finished Job's `Complete` or `Failed` condition, or None if it hasn't finished."""
    conditions = (find_condition(job, name) for name in ("Complete", "Failed"))
    return next((condition for condition in conditions if condition.get("status") == "True"), None)


def is_complete(job: Object) -> bool:
    """Return whether Kubernetes counts a Job as successful."""
    return find_condition(job, "Complete").get("status") == "True"


def _parse_kubernetes_status(
    job: RunnerJob, document: Object, pod: Object | None, now: datetime
) -> FinishedJob:
    """Return the result as far as Kubernetes reports it, without the termination message."""
    container = get_runner_status(pod)
    # Kubernetes counts an evicted pod as failed, even if it finishes within its grace period.
    exit_code = get_field(container, "state", "terminated", "exitCode")
    has_succeeded = is_complete(document) or exit_code == 0

    # If the pod is gone, the Job's counters still show that there was one, which may have run.
    had_pod = bool(document["status"].get("failed") or document["status"].get("succeeded"))
    image_id = container.get("imageID", "")  # may have a prefix such as `docker-pullable://`
    return FinishedJob(
        job,
        Outcome.SUCCEEDED if has_succeeded else Outcome.FAILED,
        finished_at=now,
        may_have_applied=has_started(pod) if pod else had_pod,
        image_digest=image_id.rpartition("://")[2] if "@sha256:" in image_id else "",
    )


def _add_result(run: FinishedJob, result: RunResult) -> FinishedJob:
    """Return `run` with the result that the runner reported.

    Raises:
        InvalidRequest: A plan Job or drift Job reported neither its findings nor an error.
    """
    # The runner drops steps from a result that is too large, so "apply" may be missing from `steps`
    # although it ran. Only a failure in another step proves that nothing was applied.
    steps = {step.name for step in result.steps}
    failed_in_other_step = result.error and result.error.step not in (None, "apply")
    run = replace(run, may_have_applied="apply" in steps or not failed_in_other_step)

    if plan := result.plan:
        summary = make_plan_summary(msgspec.to_builtins(plan))
        run = replace(run, plan_hash=plan.hash, summary=summary)

    if error := result.error:
        fields = {
            "kind": error.kind.value,
            "step": error.step,
            "summary": truncate(error.tail, MAX_TAIL_BYTES),
            "resources": list(error.resources),
        }
        details = {name: value for name, value in fields.items() if value}
        return replace(run, outcome=_OUTCOMES.get(error.kind, Outcome.FAILED), error=details)

    lacks_plan = run.job.operation is JobOperation.PLAN and not run.plan_hash
    lacks_drift = run.job.operation is JobOperation.DRIFT and not result.drift
    if lacks_plan or lacks_drift:
        raise InvalidRequest(f"the runner's result is missing the `{run.job.operation}` data")
    return replace(run, has_drift=bool(result.drift and result.drift.detected))
