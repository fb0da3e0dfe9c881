"""Kubernetes Leases that keep conflicting Terraform Jobs from running at the same time.

Every Job takes the lease of its target, so a target runs one Job at a time. An apply or destroy
also involves a lease for the whole cluster: a TerraformCluster takes it, and a machine pool only
waits until it's free. So a pool doesn't start to apply while its cluster does, but several pools
can apply at once.

A lease isn't released after a run. It counts as free when the Job that it names has finished.
"""

from datetime import datetime

from foretell.operator.client.client import Object
from foretell.operator.decisions.decision import MINUTE
from foretell.operator.decisions.history import JobOperation, RunnerJob
from foretell.operator.decisions.names import CLUSTER, short_hash
from foretell.operator.job_result import find_final_condition
from foretell.operator.job_spec import GRACE_SECONDS, get_deadline_seconds
from foretell.operator.scope import Scope
from foretell.text.nested import get_field

_MARGIN_SECONDS = 300


async def acquire_leases(scope: Scope, job: RunnerJob) -> str | None:
    """Acquire a Job's leases and return None, or return the name of another Job that holds one."""
    names = _list_lease_names(scope, job)
    leases = {name: await scope.get("Lease", name) for name in names}
    for lease in leases.values():
        holder = await _find_holding_job(scope, lease) if lease else None
        if holder and holder != job.name:
            return holder

    spec = {
        "holderIdentity": job.name,
        "acquireTime": scope.now.isoformat(timespec="microseconds"),
        "leaseDurationSeconds": get_deadline_seconds(scope) + GRACE_SECONDS + _MARGIN_SECONDS,
    }
    names_to_acquire = names if scope.target.kind == CLUSTER else [_make_target_lease_name(scope)]
    for name in names_to_acquire:
        if lease := leases[name]:
            await scope.client.patch(lease, {"spec": spec})
        else:
            metadata = scope.make_metadata(name)
            await scope.client.create("Lease", {"metadata": metadata, "spec": spec})
    return None


async def release_leases(scope: Scope, job: RunnerJob) -> None:
    """Free the leases of a Job that was deleted before it started."""
    for name in _list_lease_names(scope, job):
        lease = await scope.get("Lease", name)
        if lease and get_field(lease, "spec", "holderIdentity") == job.name:
            await scope.client.patch(lease, {"spec": {"holderIdentity": None}})


def _make_target_lease_name(scope: Scope) -> str:
    return f"captf-run-{scope.target.state_suffix}"


def _list_lease_names(scope: Scope, job: RunnerJob) -> list[str]:
    """Return the name of the target's lease, then that of its cluster's if the Job needs it."""
    names = [_make_target_lease_name(scope)]
    if job.operation in (JobOperation.APPLY, JobOperation.DESTROY):
        cluster = f"{scope.target.namespace}/{scope.cluster_name}"
        names.append(f"captf-cluster-{short_hash(cluster)}")
    return names


async def _find_holding_job(scope: Scope, lease: Object) -> str | None:
    """Return the name of the Job that holds a lease, or None if the lease is free."""
    job_name = get_field(lease, "spec", "holderIdentity")
    if not job_name:
        return None

    age = scope.now - datetime.fromisoformat(lease["spec"]["acquireTime"])
    job = await scope.get("Job", job_name)
    # A lease is acquired before its Job is created. If the Job doesn't exist, it may be about to be
    # created, so the lease counts as held for its first minute.
    is_running = (find_final_condition(job) is None) if job else (age <= MINUTE)
    is_expired = age.total_seconds() > lease["spec"]["leaseDurationSeconds"]
    return str(job_name) if is_running and not is_expired else None
