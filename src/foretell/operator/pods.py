"""Inspect the pods of Terraform Jobs, and release them when their result is saved.

A Job's result is in its pod's status. Kubernetes deletes an evicted pod as soon as it has stopped,
which is before its Job counts as failed. So each pod has `RESULT_FINALIZER`, which keeps the pod
until the operator has read the result.
"""

from typing import Final

from foretell.operator.client.client import KubernetesClient, Object
from foretell.operator.decisions.names import TargetRef
from foretell.operator.scope import find_condition, format_owner_selector, is_terminating
from foretell.text.nested import get_field

CONTAINER: Final = "source"
"""Runs `foretell runner`, and thus Terraform, in the image from `spec.source.image`."""
INIT_CONTAINER: Final = "runner"
"""Only copies the runner's files into the pod."""
RESULT_FINALIZER: Final = "captf.io/result"
TARGET_ANNOTATION: Final = "captf.io/target"
"""`KIND/NAME` of a pod's target. The labels have only a hash of a long name."""
_FINAL_PHASES: Final = ("Succeeded", "Failed")
_NORMAL_WAITS: Final = (None, "ContainerCreating", "PodInitializing")


async def list_pods(client: KubernetesClient, target: TargetRef) -> list[Object]:
    """Return the pods of a target's Jobs, oldest first."""
    pods = await client.list_objects("Pod", target.namespace, labels=format_owner_selector(target))
    return sorted(pods, key=lambda pod: pod["metadata"]["creationTimestamp"])


async def release_pod(client: KubernetesClient, pod: Object) -> None:
    """Let Kubernetes delete a pod."""
    if RESULT_FINALIZER in pod["metadata"].get("finalizers", ()):
        await client.remove_finalizer(pod, RESULT_FINALIZER)


def is_abandoned(pod: Object) -> bool:
    """Return whether a pod was deleted by force, for example because its node is lost."""
    is_forced = pod["metadata"].get("deletionGracePeriodSeconds") == 0
    return is_forced and "nodeName" in pod["spec"] and pod["status"]["phase"] not in _FINAL_PHASES


def has_stopped(pod: Object) -> bool:
    """Return whether a pod has ended, or was deleted before it got a node."""
    is_canceled = is_terminating(pod) and "nodeName" not in pod["spec"]
    return is_canceled or pod["status"]["phase"] in _FINAL_PHASES


def get_runner_status(pod: Object | None) -> Object:
    """Return the status of the container that runs Terraform, or {}."""
    statuses = get_field(pod, "status", "containerStatuses") or ()
    return next((status for status in statuses if status["name"] == CONTAINER), {})


def has_started(pod: Object) -> bool:
    """Return whether the container that runs Terraform was ever started."""
    status = get_runner_status(pod)
    if status.get("containerID") or status.get("lastState"):
        return True
    # In a deleted pod, even a container that never ran is `terminated`, with this reason.
    if get_field(status, "state", "terminated", "reason") == "ContainerStatusUnknown":
        return False
    return bool(status.get("state", {}).keys() & {"running", "terminated"})


def describe_wait(pod: Object) -> Object | None:
    """Return the `reason` and `message` of a pod that has no node or can't create a container."""
    scheduled = find_condition(pod, "PodScheduled")
    if scheduled.get("status") == "False":
        return scheduled
    for field in ("initContainerStatuses", "containerStatuses"):
        for status in pod["status"].get(field, ()):
            if get_field(status, "state", "waiting", "reason") not in _NORMAL_WAITS:
                return dict(status["state"]["waiting"])
    return None


def describe_failure(pod: Object | None) -> str:
    """Return why a pod ended without a result, or ""."""
    if message := find_condition(pod or {}, "DisruptionTarget").get("message"):
        return str(message)
    # Ignore init containers that a webhook has added: their messages may contain secrets.
    for status in get_field(pod, "status", "initContainerStatuses") or ():
        state = get_field(status, "state", "terminated") or {}
        if status["name"] == INIT_CONTAINER and state.get("exitCode"):
            detail = state.get("message", "").strip() or f"exit code {state['exitCode']}"
            return f"init container {INIT_CONTAINER} failed: {detail}"
    return get_field(get_runner_status(pod), "state", "terminated", "reason") or ""
