"""Build the Kubernetes Job that runs Terraform for a target.

The pod's main container uses the target's image, which contains the Terraform module. An init
container copies `foretell runner` into a shared volume, and the main container runs it.

The runner enforces the approval, so its flags must carry it (`_list_runner_flags`):

- `--expect-plan=HASH`: plan again, and apply only if the plan has this hash.
- `--guard-deletes`: refuse a plan that deletes or replaces resources without approval.

Editing a target must not grant privileges beyond those meant for Jobs. So a ServiceAccount other
than the default must opt in (`read_service_account`), security contexts are filtered
(`_read_security_fields`), and `jobs.env` can't set variables such as `TF_CLI_ARGS`
(`_list_environment_variables`).
"""

import json
from typing import Final

from foretell.errors import InvalidRequest
from foretell.operator.client.client import Object
from foretell.operator.decisions.history import History, JobOperation, RunnerJob
from foretell.operator.decisions.names import CLUSTER, short_hash
from foretell.operator.pods import CONTAINER, INIT_CONTAINER, RESULT_FINALIZER, TARGET_ANNOTATION
from foretell.operator.scope import LABEL_PREFIX, Scope
from foretell.text.exact_json import dump_canonical
from foretell.text.nested import get_field

ATTEMPT_LABEL: Final = f"{LABEL_PREFIX}attempt"
OPERATION_LABEL: Final = f"{LABEL_PREFIX}op"
SPEC_HASH_ANNOTATION: Final = "captf.io/spec-hash"
GRACE_SECONDS: Final = 600
"""The time that a deleted pod has to stop Terraform and save the state."""
_DEFAULT_ACCOUNT: Final = "captf-runner"
_RUNNER_LABEL: Final = "captf.io/runner"
_STOP_TIMEOUT_SECONDS: Final = 570  # below GRACE_SECONDS, to leave time to write the result
_USER_ID: Final = 65532
# The mount path of each volume, by the name of the volume.
_MOUNTS: Final = {
    "runner": "/captf/bin",
    "work": "/captf/work",
    "tmp": "/tmp",
    "config": "/captf/config",
    "creds": "/var/run/captf/credentials",
    "plan-key": "/captf/plan-key",
}
_RESERVED_ENV_PREFIXES: Final = ("TF_", "KUBE_", "KUBERNETES_")
_DEFAULT_RESOURCES: Final = {
    "requests": {"cpu": "250m", "memory": "2Gi"},
    "limits": {"memory": "2Gi"},
}
_SECURITY_CONTEXT: Final = {
    "allowPrivilegeEscalation": False,
    "readOnlyRootFilesystem": True,
    "capabilities": {"drop": ["ALL"]},
}
_POD_SECURITY_CONTEXT: Final = {
    "runAsNonRoot": True,
    "runAsUser": _USER_ID,
    "fsGroup": _USER_ID,
    "seccompProfile": {"type": "RuntimeDefault"},
}
_UNPRIVILEGED_FIELDS: Final = {
    "runAsUser",
    "runAsGroup",
    "runAsNonRoot",
    "readOnlyRootFilesystem",
    "fsGroup",
    "fsGroupChangePolicy",
    "supplementalGroups",
}
_RUNNER_FILES: Final = ("/opt/runner/runner", "/opt/runner/python")  # see tools/bundle_runner.sh


def build_job(
    scope: Scope,
    job: RunnerJob,
    *,
    history: History,
    image: str,
    stale_lock_id: str | None,
    account: Object,
) -> Object:
    """Return the manifest of a Job.

    Args:
        history: The target's history before this Job. Only annotations depend on it.
        stale_lock_id: A Terraform state lock that the runner must remove first.
        account: The ServiceAccount from `read_service_account`.
    """
    labels = scope.owner_labels | {OPERATION_LABEL: job.operation, ATTEMPT_LABEL: str(job.attempt)}
    metadata = scope.make_metadata(job.name, labels)
    annotations = _make_job_annotations(job, history) | {SPEC_HASH_ANNOTATION: hash_spec(scope)}

    volumes = _make_volumes(scope, job)
    flags = _list_runner_flags(scope, job, image, stale_lock_id)
    security_context = _POD_SECURITY_CONTEXT | _read_security_fields(scope, "podSecurityContext")
    pod_spec = {
        "restartPolicy": "Never",
        "terminationGracePeriodSeconds": GRACE_SECONDS,
        "serviceAccountName": account["metadata"]["name"],
        "imagePullSecrets": scope.get_setting("jobs.imagePullSecrets", []),
        "securityContext": security_context,
        "initContainers": [_build_init_container(scope)],
        "containers": [_build_main_container(scope, image, flags, volumes)],
        "volumes": [{"name": name, **source} for name, source in volumes.items()],
    }
    pod_metadata = _make_pod_metadata(scope, job, metadata["labels"], account)

    return {
        "metadata": metadata | {"annotations": annotations},
        "spec": {
            "backoffLimit": 0,  # the operator schedules retries itself
            "activeDeadlineSeconds": get_deadline_seconds(scope),
            "template": {"metadata": pod_metadata, "spec": pod_spec},
        },
    }


def make_run_secret_name(job_name: str) -> str:
    """Return the name of the Secret with a Job's root module and inputs."""
    return f"captf-run-{job_name}"


def get_deadline_seconds(scope: Scope) -> int:
    return int(scope.get_setting("jobs.activeDeadlineSeconds", 3600))


def get_lock_timeout_seconds(scope: Scope) -> int:
    return int(scope.get_setting("jobs.lockTimeoutSeconds", 300))


def needs_plan_key(scope: Scope, job: RunnerJob) -> bool:
    """Return whether the Job may hash a plan, which takes the target's secret key."""
    return job.operation is JobOperation.PLAN or _blocks_unapproved_deletes(scope, job)


def hash_spec(scope: Scope) -> str:
    """Hash the settings behind a Job. A Job that can't start is replaced when they change."""
    settings = [scope.document["spec"], scope.defaults, scope.runner_image, scope.is_deleting]
    return short_hash(dump_canonical(settings))


async def read_service_account(scope: Scope) -> Object:
    """Return the ServiceAccount for Jobs. Raises InvalidRequest if it's missing or not for Jobs."""
    name = scope.get_setting("jobs.serviceAccountName", _DEFAULT_ACCOUNT)
    account = await scope.get("ServiceAccount", name)
    if account is None:
        raise InvalidRequest(
            f"ServiceAccount {name} doesn't exist: create it, and bind it to the ClusterRole "
            "captf-runner-role"
        )

    # Without this check, editing a target would be enough to get any workload's cloud identity.
    has_opted_in = get_field(account, "metadata", "labels", _RUNNER_LABEL) == "true"
    if name != _DEFAULT_ACCOUNT and not has_opted_in:
        raise InvalidRequest(
            f"Jobs may not use ServiceAccount {name}: its owner must label it {_RUNNER_LABEL}=true"
        )
    return account


def format_annotations(values: dict[str, str | bool]) -> dict[str, str]:
    """Turn `{"interrupted": True}` into `{"captf.io/interrupted": "true"}`. Skips "" and False."""
    return {
        f"captf.io/{name}": "true" if value is True else value
        for name, value in values.items()
        if value
    }


def _build_main_container(
    scope: Scope, image: str, flags: list[str], volumes: dict[str, Object]
) -> Object:
    """Return the container that runs Terraform."""
    identity_secret = scope.get_setting("identityRef.name")
    return {
        "name": CONTAINER,
        "image": image,
        "imagePullPolicy": scope.get_setting("source.imagePullPolicy"),
        "command": [f"{_MOUNTS['runner']}/runner", "run"],
        "args": flags,
        "env": _list_environment_variables(scope),
        "envFrom": [{"secretRef": {"name": identity_secret}}] if identity_secret else [],
        "volumeMounts": [
            {"name": name, "mountPath": _MOUNTS[name], "readOnly": name not in ("work", "tmp")}
            for name in volumes
        ],
        "resources": scope.get_setting("jobs.resources", _DEFAULT_RESOURCES),
        "terminationMessagePolicy": "File",
        "securityContext": _SECURITY_CONTEXT | _read_security_fields(scope, "securityContext"),
    }


def _read_security_fields(scope: Scope, setting: str) -> Object:
    """Return the fields of a security context that grant no privilege.

    Validation by the CRD isn't enough. If its TerraformCluster is gone, a machine pool's defaults
    come from a Secret (`record.Record`), and a Job can edit that Secret.
    """
    fields = scope.get_setting(f"jobs.{setting}", {})
    allowed = {name: value for name, value in fields.items() if name in _UNPRIVILEGED_FIELDS}
    if get_field(fields, "seccompProfile", "type") in ("RuntimeDefault", "Localhost"):
        allowed["seccompProfile"] = fields["seccompProfile"]
    return allowed


def _make_pod_metadata(scope: Scope, job: RunnerJob, labels: Object, account: Object) -> Object:
    annotations = {TARGET_ANNOTATION: f"{scope.target.kind}/{scope.target.name}"}
    if job.operation is not JobOperation.PLAN:
        annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"] = "false"
    # Unlike the other clouds, Azure gives an account's identity only to pods that ask for it.
    if get_field(account, "metadata", "annotations", "azure.workload.identity/client-id"):
        labels = labels | {"azure.workload.identity/use": "true"}
    return {"labels": labels, "annotations": annotations, "finalizers": [RESULT_FINALIZER]}


def _build_init_container(scope: Scope) -> Object:
    """Return the container that copies the runner from Foretell's image into the pod."""
    return {
        "name": INIT_CONTAINER,
        "image": scope.runner_image,
        # Python uses its cached bytecode only if the sources keep their timestamps.
        "command": ["cp", "-RL", "--preserve=timestamps", *_RUNNER_FILES, _MOUNTS["runner"]],
        "volumeMounts": [{"name": "runner", "mountPath": _MOUNTS["runner"]}],
        "resources": scope.get_setting("jobs.resources", _DEFAULT_RESOURCES),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": _SECURITY_CONTEXT,
    }


def _blocks_unapproved_deletes(scope: Scope, job: RunnerJob) -> bool:
    """Return whether the runner must refuse to apply a plan with unapproved deletions.

    That holds for each apply of a cluster. For a machine pool, it holds only for an apply that
    takes over a change of its cluster's outputs.
    """
    is_cluster_apply = job.operation is JobOperation.APPLY and scope.target.kind == CLUSTER
    return is_cluster_apply or job.may_change_exports


def _make_job_annotations(job: RunnerJob, history: History) -> dict[str, str]:
    is_apply = job.operation is JobOperation.APPLY
    vanished_job = history.vanished_apply
    return format_annotations(
        {
            "inputs-hash": job.inputs_hash,
            "plan": job.plan,
            "approved-plan": job.expect_plan,
            "drift-remediation": job.is_remediation,
            "after-failed-apply": is_apply and history.failed is not None,
            "after-interrupted-apply": vanished_job.name if is_apply and vanished_job else "",
            "approval-hash": job.approval_hash,
            "cluster-outputs-hash": job.exports_hash,
            "held-cluster-outputs": is_apply and job.is_held,
        }
    )


def _list_runner_flags(
    scope: Scope, job: RunnerJob, image: str, stale_lock_id: str | None
) -> list[str]:
    """Return the flags of `foretell runner`. Options without a value are left out."""
    blocks_deletes = _blocks_unapproved_deletes(scope, job)
    options = {
        "op": job.operation,
        "image": image,
        "job-name": job.name,
        "event-object": "/".join(scope.target),
        "lock-timeout": f"{get_lock_timeout_seconds(scope)}s",
        "stop-timeout": f"{_STOP_TIMEOUT_SECONDS}s",
        "force-unlock": stale_lock_id,
        "inputs-hash": job.covered_hash if blocks_deletes else "",
        "expect-plan": job.expect_plan,
        "allow-deletes-hash": job.allow_deletes_hash,
        "plan-key-file": f"{_MOUNTS['plan-key']}/key" if needs_plan_key(scope, job) else "",
    }
    flags = [f"--{name}={value}" for name, value in options.items() if value]
    if blocks_deletes:
        flags.append("--guard-deletes")

    backend = {
        "secret_suffix": scope.target.state_suffix,
        "namespace": scope.target.namespace,
        "in_cluster_config": "true",
        "labels": json.dumps(scope.owner_labels),
    }
    return flags + [f"--backend-config={name}={value}" for name, value in backend.items()]


def _list_environment_variables(scope: Scope) -> list[Object]:
    """Return the runner's `env`. Entries of `jobs.env` with a reserved name are dropped."""
    env = {
        "TF_IN_AUTOMATION": "1",
        "TF_INPUT": "0",
        "HOME": _MOUNTS["work"],
        "TMPDIR": _MOUNTS["tmp"],
        "KUBE_NAMESPACE": scope.target.namespace,
        "CHECKPOINT_DISABLE": "1",
    }
    user_variables = [
        variable
        for variable in scope.get_setting("jobs.env", ())
        if variable["name"] not in env and not variable["name"].startswith(_RESERVED_ENV_PREFIXES)
    ]
    return [{"name": name, "value": value} for name, value in env.items()] + user_variables


def _make_volumes(scope: Scope, job: RunnerJob) -> dict[str, Object]:
    """Return the pod's volume sources by name. Each name needs an entry in `_MOUNTS`."""
    secrets = {
        "config": make_run_secret_name(job.name),
        "creds": scope.get_setting("identityRef.name"),
        "plan-key": scope.target.make_secret_name("plankey") if needs_plan_key(scope, job) else "",
    }
    volumes: dict[str, Object] = {name: {"emptyDir": {}} for name in ("runner", "work", "tmp")}
    return volumes | {
        name: {"secret": {"secretName": secret, "defaultMode": 0o440}}
        for name, secret in secrets.items()
        if secret
    }
