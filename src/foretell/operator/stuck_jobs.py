"""Report or replace a Job whose pod doesn't start, for example because its image doesn't exist.

Such a Job keeps its target from starting another one. If the target was edited since, the Job is
replaced. That takes several reconciles:

1. Suspend the Job. Its pod may be starting right now. Unlike a deleted Job, a suspended one stays
   until the pod has stopped and shows whether it ran.
2. Once the pod has stopped, the Job is *stuck*: it will never run. Delete it.

A Job is also stuck if the operator was killed before it created the Job's Secret (see `job_start`).
"""

from datetime import datetime, timedelta
from typing import Final

from foretell.operator.client.client import Object
from foretell.operator.decisions.decision import MINUTE
from foretell.operator.decisions.history import RunnerJob
from foretell.operator.decisions.messages import Event
from foretell.operator.job_spec import SPEC_HASH_ANNOTATION, hash_spec, make_run_secret_name
from foretell.operator.jobs import Jobs
from foretell.operator.leases import release_leases
from foretell.operator.pods import describe_wait, has_stopped
from foretell.operator.record import RecordStore
from foretell.operator.scope import Scope, find_condition
from foretell.text.nested import get_field

_NORMAL_START: Final = timedelta(seconds=10)
"""A Job that is younger than this isn't reported as unable to start."""
_REPLACED_ANNOTATION: Final = "captf.io/replaced"
"""Marks a Job that the operator has suspended in order to replace it."""


async def handle_unstarted_job(scope: Scope, store: RecordStore, jobs: Jobs) -> str | None:
    """Delete, suspend or report the target's unfinished Job, if its pod doesn't start.

    Returns:
        The message for the target's status, or None if there is no problem to report.
    """
    job = jobs.unfinished
    if job is None:
        return None

    document = jobs.documents[job.name]
    pods = jobs.get_pods(job)
    if await _is_stuck(scope, document, pods):
        await _delete_stuck_job(scope, store, jobs, job)
        return None
    if jobs.has_started(job) or _is_replaced(document) or _get_age(scope, document) < _NORMAL_START:
        return None

    failure = await _find_start_failure(scope, document, pods)
    if failure is None:
        return None
    message = f"Job {job.name} can't start: {failure}"
    await scope.warn_unless_reported("JobNotStarted", message)

    if _is_outdated(scope, document):
        note = f"Job {job.name} never started, and is stopped because the target changed"
        await scope.emit(Event("JobReplaced", note), dedup_key=job.name, related=document)
        await _suspend(scope, document)
    return message


async def _is_stuck(scope: Scope, document: Object, pods: list[Object]) -> bool:
    if _is_replaced(document):
        is_suspended = find_condition(document, "Suspended").get("status") == "True"
        return is_suspended and all(map(has_stopped, pods))

    # The Secret is created right after the Job, unless the operator was killed in between.
    secret_name = make_run_secret_name(document["metadata"]["name"])
    return (
        _get_age(scope, document) > MINUTE
        and all(pod["status"]["phase"] == "Pending" for pod in pods)
        and await scope.get("Secret", secret_name) is None
    )


async def _delete_stuck_job(scope: Scope, store: RecordStore, jobs: Jobs, job: RunnerJob) -> None:
    # If the pod started after all, it may have changed something. Then the Job stays active in the
    # saved history, and the next reconcile records it as deleted while it ran.
    if not jobs.has_started(job):
        await store.save(store.record.discard_stuck_job(jobs.last_attempt))
    await jobs.delete(job.name)
    await release_leases(scope, job)


async def _find_start_failure(scope: Scope, document: Object, pods: list[Object]) -> str | None:
    """Return Kubernetes' reason and message, such as `ErrImagePull: …`, or None if it has none."""
    wait = describe_wait(pods[0]) if pods else None
    if wait:
        return f"{wait.get('reason', '')}: {wait.get('message', '')}"

    # A refused pod, or a volume that can't be mounted, shows only in events.
    pod_or_job = pods[0] if pods else document
    selector = f"regarding.uid={pod_or_job['metadata']['uid']},reason!=Scheduled"
    events = await scope.client.list_objects("Event", scope.target.namespace, fields=selector)
    newest = max(events, key=_get_event_time, default=None)
    if newest and newest["type"] == "Warning":
        return f"{newest['reason']}: {newest.get('note', '')}"
    return None


def _is_outdated(scope: Scope, document: Object) -> bool:
    """Return whether the target was edited or deleted since the Job was created."""
    spec_hash = get_field(document, "metadata", "annotations", SPEC_HASH_ANNOTATION)
    return bool(spec_hash != hash_spec(scope))


async def _suspend(scope: Scope, document: Object) -> None:
    metadata = {"annotations": {_REPLACED_ANNOTATION: "true"}}
    await scope.client.patch(document, {"metadata": metadata, "spec": {"suspend": True}})


def _is_replaced(document: Object) -> bool:
    return bool(get_field(document, "metadata", "annotations", _REPLACED_ANNOTATION))


def _get_age(scope: Scope, document: Object) -> timedelta:
    return scope.now - datetime.fromisoformat(document["metadata"]["creationTimestamp"])


def _get_event_time(event: Object) -> datetime:
    """Return when an event last occurred. Components use different fields for that."""
    return datetime.fromisoformat(
        get_field(event, "series", "lastObservedTime")
        or event.get("deprecatedLastTimestamp")
        or event.get("eventTime")
        or event["metadata"]["creationTimestamp"]
    )
