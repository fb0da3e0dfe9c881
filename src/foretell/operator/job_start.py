"""Start the Job that a reconcile has chosen for a target.

Terraform must never run in a Job that is missing from the target's saved history, because the
operator reads only the result of the Job that the history names as active. So the order is:

1. Create the Job. Its pod can't start yet, because it mounts a Secret that doesn't exist.
2. Save the Job in the history (`record.Record`).
3. Create that Secret, with the root module and its variables.

If the operator is killed before step 3, the pod never starts. A later reconcile deletes the Job
(see `stuck_jobs`) and decides again.
"""

import structlog

from foretell.errors import Forbidden, InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.operator import job_spec, metrics, storage, terraform_state
from foretell.operator.client.client import Object
from foretell.operator.decisions.decision import ApplyReason, Decision, Snapshot
from foretell.operator.decisions.history import JobOperation, Outcome, RunnerJob, record_start
from foretell.operator.decisions.inputs_hash import ModuleInputs
from foretell.operator.decisions.messages import Event
from foretell.operator.decisions.plan import Condition
from foretell.operator.inputs import render_root_module
from foretell.operator.jobs import Jobs
from foretell.operator.leases import acquire_leases
from foretell.operator.record import RecordStore
from foretell.operator.scope import Scope, encode_secret_data, make_owner_reference

_log = structlog.get_logger()


class JobStarter(Frozen):
    """Starts a Job, and adds it to `store` and `jobs`."""

    scope: Scope
    store: RecordStore
    jobs: Jobs

    async def try_start(
        self, job: RunnerJob, inputs: ModuleInputs, snapshot: Snapshot, decision: Decision
    ) -> Condition | None:
        """Start a Job, unless something blocks it.

        Returns:
            The condition that blocks the Job. Its status is False for an error, and None (Unknown)
            for a normal wait. Returns None if the Job was created or the target was just paused.
        """
        scope = self.scope
        try:
            account = await job_spec.read_service_account(scope)
            if blocker := await self._check_and_acquire_leases(job):
                if blocker.status is False:
                    await scope.warn_unless_reported(blocker.reason, blocker.message)
                return blocker

            # `clusterctl move` pauses the Cluster, then reads the block-move annotation. To avoid
            # a race, set the annotation first, then check for a pause.
            await scope.update_metadata(blocks_move=True)
            await scope.load_cluster()
            if scope.is_paused:
                return None

            await self._emit_start_event(job, snapshot, decision)
            if snapshot.state_hash is None:
                await terraform_state.ensure_state_secret(scope)
            await self._create(job, inputs, account)
        except (Forbidden, InvalidRequest) as error:
            await scope.warn_unless_reported("JobNotCreated", error.message)
            return Condition(False, "JobNotCreated", error.message)
        return None

    async def _check_and_acquire_leases(self, job: RunnerJob) -> Condition | None:
        """Check that a Job can start and acquire its leases, or return why it can't start."""
        scope = self.scope
        if job_spec.get_lock_timeout_seconds(scope) >= job_spec.get_deadline_seconds(scope):
            message = "spec.jobs.lockTimeoutSeconds must be less than activeDeadlineSeconds"
            return Condition(False, "JobPolicyInvalid", message)

        finalizers = scope.document["metadata"].get("finalizers", ())
        if scope.is_deleting and "foregroundDeletion" in finalizers:
            message = "Waiting for the garbage collector, which would delete a new Job"
            return Condition(None, "JobNotCreated", message)

        if holder := await acquire_leases(scope, job):
            scope.subscribe("Job", holder)
            return Condition(None, "WaitingForLease", f"Waiting for Job {holder}")
        return None

    async def _emit_start_event(
        self, job: RunnerJob, snapshot: Snapshot, decision: Decision
    ) -> None:
        """Emit an event if the Job starts to correct drift, or because the inputs changed.

        A Job that applies a previously computed plan gets no `InputsChanged` event.
        """
        scope = self.scope
        history = snapshot.history
        if job.is_remediation:
            event = Event("DriftRemediationStarted", f"Job {job.name} corrects the drift")
            await scope.emit(event, dedup_key=job.name)
        elif decision.reason == ApplyReason.INPUTS_CHANGED and not (job.plan or job.expect_plan):
            event = Event("InputsChanged", f"The inputs hash is now {job.inputs_hash}")
            last_apply_name = history.applied.name if history.applied else ""
            is_new = await scope.emit(event, dedup_key=f"{last_apply_name} {job.inputs_hash}")
            if is_new:
                metrics.INPUT_CHANGES.labels(scope.target.kind).inc()

    async def _create(self, job: RunnerJob, inputs: ModuleInputs, account: Object) -> None:
        scope = self.scope
        if job_spec.needs_plan_key(scope, job):
            await storage.ensure_plan_key(scope)
        body = job_spec.build_job(
            scope,
            job,
            history=self.store.record.history,
            image=self._choose_image(job, inputs.image),
            stale_lock_id=await self._find_stale_lock(),
            account=account,
        )

        # Keep these writes in order: see the module docstring.
        job_document = await scope.client.create("Job", body)
        self.jobs.documents[job.name] = job_document
        await self._save_as_active(job, inputs)
        await self._create_run_secret(job, job_document, inputs)
        _log.info("job.created", job=job.name, plan=job.plan)

    def _choose_image(self, job: RunnerJob, image: str) -> str:
        if job.operation in (JobOperation.PLAN, JobOperation.APPLY):
            return image
        # Pin the image to the digest that the last successful apply ran, if it used the same tag.
        # The tag may point to another image by now.
        return self.store.record.image_digests.get(image, image)

    async def _find_stale_lock(self) -> str | None:
        last_run = self.store.record.history.last_run
        if last_run and last_run.outcome is Outcome.SUCCEEDED:  # it has released its lock
            return None
        return await terraform_state.find_stale_lock(self.scope)

    async def _save_as_active(self, job: RunnerJob, inputs: ModuleInputs) -> None:
        record = self.store.record
        if job.operation is JobOperation.APPLY:
            identity = self.scope.get_setting("identityRef.name", "")
            record = replace(
                record, inputs=inputs, previous_inputs=record.inputs, identity=identity
            )
        history = record_start(record.history, job)
        await self.store.save(replace(record, history=history, defaults=self.scope.defaults))

    async def _create_run_secret(
        self, job: RunnerJob, job_document: Object, inputs: ModuleInputs
    ) -> None:
        metadata = self.scope.make_metadata(job_spec.make_run_secret_name(job.name))
        metadata["ownerReferences"] = [make_owner_reference(job_document)]
        data = encode_secret_data(render_root_module(inputs))
        secret = {"metadata": metadata, "data": data, "immutable": True}
        await self.scope.client.create("Secret", secret)
