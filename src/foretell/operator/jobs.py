"""Read the Jobs of one target and their results, and clean up after them."""

from collections import defaultdict
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final, Self

import msgspec

from foretell.errors import InvalidRequest
from foretell.operator.client.client import Object
from foretell.operator.decisions.decision import MINUTE
from foretell.operator.decisions.history import FinishedJob, JobOperation, Outcome, RunnerJob
from foretell.operator.decisions.plan import make_plan_summary
from foretell.operator.job_spec import (
    ATTEMPT_LABEL,
    OPERATION_LABEL,
    SPEC_HASH_ANNOTATION,
    format_annotations,
    hash_spec,
    make_run_secret_name,
)
from foretell.operator.pods import (
    describe_failure,
    describe_wait,
    get_runner_status,
    has_started,
    has_stopped,
    is_abandoned,
    list_pods,
    release_pod,
)
from foretell.operator.scope import Scope, find_condition, format_owner_selector, is_terminating
from foretell.terraform.execution.result import MAX_TAIL_BYTES, ErrorKind, RunResult, parse_result
from foretell.text.nested import get_field
from foretell.text.wording import truncate

_NORMAL_START: Final = timedelta(seconds=10)
_REPLACED_ANNOTATION: Final = "captf.io/replaced"
_OUTCOMES: Final = {
    ErrorKind.BLOCKED: Outcome.BLOCKED,
    ErrorKind.PLAN_CHANGED: Outcome.PLAN_CHANGED,
    ErrorKind.INTERRUPTED: Outcome.INTERRUPTED,
}


class Jobs:
    """The Jobs of a target. `documents` maps their names to the Job objects, oldest first."""

    def __init__(self, scope: Scope, documents: list[Object], pods: list[Object]) -> None:
        self._scope, self._pods = scope, pods
        documents = sorted(documents, key=lambda document: _parse_job(document).attempt)
        self.documents = {document["metadata"]["name"]: document for document in documents}

    @classmethod
    async def load(cls, scope: Scope) -> Self:
        """Read the Jobs that the target owns, and then their pods."""
        selector = format_owner_selector(scope.target)
        documents = await scope.client.list_objects("Job", scope.target.namespace, labels=selector)
        pods = await list_pods(scope.client, scope.target)
        return cls(scope, [document for document in documents if scope.owns(document)], pods)

    @property
    def unfinished(self) -> RunnerJob | None:
        """The oldest Job that is neither Complete nor Failed."""
        for document in self.documents.values():
            if not find_final_condition(document):
                return _parse_job(document)
        return None

    @property
    def last_attempt(self) -> int:
        """The sequence number of the newest Job, or 0. Every Job of a target is an "attempt"."""
        return max((_parse_job(job).attempt for job in self.documents.values()), default=0)

    def read_run(self, job: RunnerJob) -> FinishedJob | None:
        """Return the result of a Job, or None while it runs."""
        pods, now = self._get_pods(job), self._scope.now
        if document := self.documents.get(job.name):
            if find_final_condition(document):
                # The time is ours and not the Job controller's, whose clock may differ.
                return _parse_run(job, document, pods[0] if pods else None, now)
            # A Job that is deleted in the foreground waits for its pod, and may never finish.
            if not is_terminating(document):
                return None
        # The pod of a deleted Job has a grace period to stop Terraform and save the state.
        is_stopping = any(pod["status"]["phase"] == "Running" for pod in pods)
        return None if is_stopping else FinishedJob(job, Outcome.VANISHED, now)

    def has_started(self, job: RunnerJob) -> bool:
        return any(map(has_started, self._get_pods(job)))

    async def is_stuck(self, job: RunnerJob) -> bool:
        """Return whether a Job will never run: `suspend` has stopped it, or it has no Secret."""
        document, pods = self.documents[job.name], self._get_pods(job)
        if self._is_replaced(job):
            is_suspended = find_condition(document, "Suspended").get("status") == "True"
            return is_suspended and all(map(has_stopped, pods))
        return (
            self._get_age(job) > MINUTE
            and all(pod["status"]["phase"] == "Pending" for pod in pods)
            and await self._scope.get("Secret", make_run_secret_name(job.name)) is None
        )

    async def find_start_failure(self, job: RunnerJob) -> Object | None:
        """Return the `reason` and `message` that Kubernetes gives for not starting a Job."""
        if self.has_started(job) or self._is_replaced(job) or self._get_age(job) < _NORMAL_START:
            return None
        pods = self._get_pods(job)
        if pods and (wait := describe_wait(pods[0])):
            return wait
        # A refused pod, or a volume that can't be mounted, shows only in events.
        uid = (pods[0] if pods else self.documents[job.name])["metadata"]["uid"]
        events = await self._scope.client.list_objects(
            "Event", self._scope.target.namespace, fields=f"regarding.uid={uid},reason!=Scheduled"
        )
        event = max(events, key=_get_event_time, default=None)
        if event and event["type"] == "Warning":
            return {"reason": event["reason"], "message": event.get("note", "")}
        return None

    def is_outdated(self, job: RunnerJob) -> bool:
        """Return whether the target was edited or deleted since the Job was created."""
        metadata = self.documents[job.name]["metadata"]
        return bool(
            get_field(metadata, "annotations", SPEC_HASH_ANNOTATION) != hash_spec(self._scope)
        )

    async def suspend(self, job: RunnerJob) -> None:
        """Stop a Job in order to replace it.

        Its pod may be starting right now. Unlike a deleted Job, a suspended one stays until the pod
        has stopped and shows whether it ran.
        """
        changes = {
            "metadata": {"annotations": {_REPLACED_ANNOTATION: "true"}},
            "spec": {"suspend": True},
        }
        await self._scope.client.patch(self.documents[job.name], changes)

    async def release_pods(self, active_job: RunnerJob | None) -> None:
        """Let Kubernetes delete all pods, except those that may hold the active Job's result."""
        kept_pods = self._get_pods(active_job) if active_job else []
        for pod in self._pods:
            if pod not in kept_pods or is_abandoned(pod):
                await release_pod(self._scope.client, pod)

    async def clean_up_and_annotate(self, run: FinishedJob) -> None:
        """Delete the Secret of a finished Job, and annotate the Job with its result."""
        scope, document = self._scope, self.documents.get(run.job.name)
        if document is None or is_terminating(document):
            return
        if get_field(document, "metadata", "annotations", "captf.io/bookkept"):
            return
        if secret := await scope.get("Secret", make_run_secret_name(run.job.name)):
            await scope.client.delete(secret)
        is_successful_plan_job = run.job.operation is JobOperation.PLAN and _is_complete(document)
        annotations = format_annotations(
            {
                "bookkept": True,  # marks the Job as processed
                "plan-hash": run.plan_hash,
                "destructive-plan-blocked": run.outcome is Outcome.BLOCKED,
                "plan-changed": run.outcome is Outcome.PLAN_CHANGED,
                "interrupted": run.outcome is Outcome.INTERRUPTED,
                "plan-unreadable": is_successful_plan_job and not run.plan_hash,
            }
        )
        await scope.client.patch(document, {"metadata": {"annotations": annotations}})

    async def delete(self, name: str) -> None:
        await self._scope.client.delete(self.documents.pop(name))

    async def prune(self, failed_jobs_limit: int) -> None:
        """Delete the oldest finished Jobs, and keep a few successful and a few failed ones.

        Jobs with the operation `refresh` are counted separately, because they run so often that
        they would push out all other Jobs.
        """
        successful_jobs_limit = self._scope.get_setting("jobs.successfulJobsHistoryLimit", 3)
        limits = {"Complete": max(successful_jobs_limit, 1), "Failed": max(failed_jobs_limit, 1)}
        groups: defaultdict[tuple[str, bool], list[str]] = defaultdict(list)
        for name, document in self.documents.items():
            if condition := find_final_condition(document):
                is_refresh = _parse_job(document).operation is JobOperation.REFRESH
                groups[condition["type"], is_refresh].append(name)
        for (condition_type, _), names in groups.items():
            for name in names[: -limits[condition_type]]:
                await self.delete(name)

    def _get_pods(self, job: RunnerJob) -> list[Object]:
        """Return the pods of a Job, oldest first. Kubernetes creates only one."""
        label, value = "batch.kubernetes.io/job-name", job.name
        # Prefer the UID: the name is predictable, so someone could label a fake pod in advance.
        if document := self.documents.get(job.name):
            label, value = "batch.kubernetes.io/controller-uid", document["metadata"]["uid"]
        return [pod for pod in self._pods if pod["metadata"]["labels"].get(label) == value]

    def _get_age(self, job: RunnerJob) -> timedelta:
        created_at = self.documents[job.name]["metadata"]["creationTimestamp"]
        return self._scope.now - datetime.fromisoformat(created_at)

    def _is_replaced(self, job: RunnerJob) -> bool:
        document = self.documents[job.name]
        return bool(get_field(document, "metadata", "annotations", _REPLACED_ANNOTATION))


def _get_event_time(event: Object) -> datetime:
    """Return when an event last occurred. Components use different fields for that."""
    return datetime.fromisoformat(
        get_field(event, "series", "lastObservedTime")
        or event.get("deprecatedLastTimestamp")
        or event.get("eventTime")
        or event["metadata"]["creationTimestamp"]
    )


def find_final_condition(job: Object) -> Object | None:
    """Return a finished Job's `Complete` or `Failed` condition, or None if it hasn't finished."""
    conditions = (find_condition(job, name) for name in ("Complete", "Failed"))
    return next((condition for condition in conditions if condition.get("status") == "True"), None)


def _is_complete(job: Object) -> bool:
    return find_condition(job, "Complete").get("status") == "True"


def _parse_job(document: Object) -> RunnerJob:
    """Return a Job with only its name, operation and attempt. Its other fields stay empty."""
    name, labels = document["metadata"]["name"], document["metadata"]["labels"]
    return RunnerJob(
        name, JobOperation(labels[OPERATION_LABEL]), int(labels[ATTEMPT_LABEL]), inputs_hash=""
    )


def _parse_run(job: RunnerJob, document: Object, pod: Object | None, now: datetime) -> FinishedJob:
    """Return a finished Job's result from its final condition and its pod's termination message."""
    condition, container = find_final_condition(document) or {}, get_runner_status(pod)
    is_pod_lost = any(map(document["status"].get, ("failed", "succeeded")))
    state, image = container.get("state", {}), container.get("imageID", "")
    # Kubernetes counts an evicted pod as failed, even if it finishes within its grace period.
    has_succeeded = (
        condition["type"] == "Complete" or get_field(state, "terminated", "exitCode") == 0
    )
    run = FinishedJob(
        job,
        Outcome.SUCCEEDED if has_succeeded else Outcome.FAILED,
        now,
        may_have_applied=has_started(pod) if pod else is_pod_lost,
        image_digest=image.rpartition("://")[2] if "@sha256:" in image else "",
    )
    try:
        run = _add_result(run, parse_result(get_field(state, "terminated", "message") or ""))
    except InvalidRequest as error:
        if run.outcome is Outcome.FAILED or job.operation in (
            JobOperation.PLAN,
            JobOperation.DRIFT,
        ):
            cause = describe_failure(pod) or condition.get("reason") or condition["type"]
            summary = truncate(f"{error.message} ({cause})", MAX_TAIL_BYTES)
            return replace(run, outcome=Outcome.FAILED, error={"summary": summary})
    if run.outcome is Outcome.INTERRUPTED and condition.get("reason") == "DeadlineExceeded":
        return replace(run, outcome=Outcome.FAILED)
    return run


def _add_result(run: FinishedJob, result: RunResult) -> FinishedJob:
    """Return `run` with the result that the runner reported.

    Raises InvalidRequest if a plan Job or drift Job reported neither its findings nor an error.
    """
    # The runner drops steps from a result that is too large, so "apply" may be missing from `steps`
    # although it ran. Only a failure in another step proves that nothing was applied.
    steps = {step.name for step in result.steps}
    failed_in_other_step = result.error and result.error.step not in (None, "apply")
    run = replace(run, may_have_applied="apply" in steps or not failed_in_other_step)
    if plan := result.plan:
        run = replace(
            run, plan_hash=plan.hash, summary=make_plan_summary(msgspec.to_builtins(plan))
        )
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
