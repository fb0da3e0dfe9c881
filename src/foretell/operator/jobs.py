"""Follow the Kubernetes Jobs of one target, and clean up.

A Job's result decides whether a change needs an approval: a plan without changes needs none. So a
result must come from the target's own Job. Names are predictable, so Jobs are matched by the UID in
their owner reference, and a result is read only from the oldest pod that is labeled with the Job's
UID.

`job_start` creates Jobs, `stuck_jobs` handles those that don't start, and `job_result` parses their
results.
"""

from collections import defaultdict
from typing import Self

from foretell.operator.client.client import Object
from foretell.operator.decisions.history import FinishedJob, JobOperation, Outcome, RunnerJob
from foretell.operator.job_result import find_final_condition, is_complete, parse_run
from foretell.operator.job_spec import (
    ATTEMPT_LABEL,
    OPERATION_LABEL,
    format_annotations,
    make_run_secret_name,
)
from foretell.operator.pods import has_started, is_abandoned, list_pods, release_pod
from foretell.operator.scope import Scope, format_owner_selector, is_terminating
from foretell.text.nested import get_field


class Jobs:
    """The Jobs of a target. `documents` maps their names to the Job objects, oldest first."""

    def __init__(self, scope: Scope, documents: list[Object], pods: list[Object]) -> None:
        self._scope = scope
        self._pods = pods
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
        """The oldest Job that is neither Complete nor Failed.

        Only its `name`, `operation` and `attempt` are set. The target's saved history has the rest.
        """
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
        document = self.documents.get(job.name)
        pods = self.get_pods(job)
        # Use our own time as the finish time, because the Job controller's clock may differ.
        now = self._scope.now
        if document and find_final_condition(document):
            return parse_run(job, document, pods[0] if pods else None, now)

        # A Job that is deleted in the foreground waits for its pod, and may never finish.
        is_deleted = document is None or is_terminating(document)
        if not is_deleted:
            return None

        # The pod of a deleted Job has a grace period to stop Terraform and save the state.
        is_stopping = any(pod["status"]["phase"] == "Running" for pod in pods)
        return None if is_stopping else FinishedJob(job, Outcome.VANISHED, now)

    def has_started(self, job: RunnerJob) -> bool:
        """Return whether the container that runs Terraform was ever started."""
        return any(map(has_started, self.get_pods(job)))

    async def release_pods(self, active_job: RunnerJob | None) -> None:
        """Let Kubernetes delete all pods, except those that may hold the active Job's result."""
        kept_pods = self.get_pods(active_job) if active_job else []
        for pod in self._pods:
            if pod not in kept_pods or is_abandoned(pod):
                await release_pod(self._scope.client, pod)

    async def clean_up_and_annotate(self, run: FinishedJob) -> None:
        """Delete the Secret of a finished Job, and annotate the Job with its result."""
        scope = self._scope
        document = self.documents.get(run.job.name)
        if document is None or is_terminating(document):
            return
        if get_field(document, "metadata", "annotations", "captf.io/bookkept"):
            return

        if secret := await scope.get("Secret", make_run_secret_name(run.job.name)):
            await scope.client.delete(secret)

        is_successful_plan_job = run.job.operation is JobOperation.PLAN and is_complete(document)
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
            keep_count = limits[condition_type]
            for name in names[:-keep_count]:
                await self.delete(name)

    def get_pods(self, job: RunnerJob) -> list[Object]:
        """Return the pods of a Job, oldest first. Kubernetes creates only one."""
        # Prefer the UID: the name is predictable, so someone could label a fake pod in advance.
        if document := self.documents.get(job.name):
            uid = document["metadata"]["uid"]
            return self._select_pods("batch.kubernetes.io/controller-uid", uid)
        # The Job is gone, and its UID with it. `read_run` reads no result from these pods.
        return self._select_pods("batch.kubernetes.io/job-name", job.name)

    def _select_pods(self, label: str, value: str) -> list[Object]:
        return [pod for pod in self._pods if pod["metadata"]["labels"].get(label) == value]


def _parse_job(document: Object) -> RunnerJob:
    """Return a Job with only its name, operation and attempt. Its other fields stay empty."""
    labels = document["metadata"]["labels"]
    return RunnerJob(
        name=document["metadata"]["name"],
        operation=JobOperation(labels[OPERATION_LABEL]),
        attempt=int(labels[ATTEMPT_LABEL]),
        inputs_hash="",
    )
