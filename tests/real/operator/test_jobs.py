"""Jobs that can't start or are evicted, their settings, and the inputs that their module gets."""

import json
import re
from collections.abc import AsyncIterator
from datetime import timedelta

import pytest

from foretell.operator.decisions.names import CLUSTER, POOL
from foretell.operator.scope import find_condition
from tests.support.operator.cluster import MERGE, wait_for
from tests.support.operator.scenario import Scenario, format_result

NOT_STARTED = "False/JobNotStarted"
NO_IMAGE = {"waiting": {"reason": "ErrImagePull", "message": "module:1: not found"}}
NEVER_RAN = {"terminated": {"exitCode": 137, "reason": "ContainerStatusUnknown"}}
AUTOSCALER = "cluster.x-k8s.io/cluster-api-autoscaler-node-group-"


@pytest.fixture
async def scenario(cluster, manager_client) -> AsyncIterator[Scenario]:
    scenario = Scenario(cluster, manager_client)
    yield scenario
    await scenario.assert_settled()


@pytest.mark.parametrize("starts_meanwhile", [False, True])
async def test_a_corrected_image_replaces_the_job_after_its_pod_stopped(scenario, starts_meanwhile):
    await scenario.create()
    namespace, job, name = scenario.namespace, scenario.job, scenario.job_name
    assert (scenario.message, scenario.delay) == (f"Waiting for Job {name}", timedelta(seconds=15))
    namespace.schedule_pod(job, NO_IMAGE)
    await scenario.wait(1)
    message = f"Job {name} can't start: ErrImagePull: module:1: not found"
    assert (scenario.condition(), scenario.condition("Ready")) == (NOT_STARTED, NOT_STARTED)
    assert (scenario.message, scenario.events("JobNotStarted")) == (
        message,
        [f"Warning: {message}"],
    )

    await scenario.edit(source={"image": "module:2"})
    namespace.wait_for_job(job, "Suspended")
    await scenario.reconcile()
    assert (list(namespace.select("Job")), len(scenario.events("JobReplaced"))) == ([name], 1)
    if starts_meanwhile:
        namespace.end_pod(job, 1, format_result("interrupted", "apply"))
    else:
        namespace.set_pod_status(job, "Failed", NEVER_RAN)
    await scenario.reconcile()
    await scenario.reconcile()
    assert scenario.flags["image"] == "module:2"
    assert ("after-interrupted-apply" in scenario.annotations()) == starts_meanwhile


async def test_an_unschedulable_job_does_not_delay_a_deletion(scenario):
    await scenario.create()
    job, condition = scenario.job, {"type": "PodScheduled", "status": "False"}
    condition |= {"reason": "Unschedulable", "message": "0/3 nodes are available"}
    scenario.namespace.set_pod_status(job, "Pending", None, conditions=[condition])
    await scenario.wait(1)
    assert scenario.message.endswith("Unschedulable: 0/3 nodes are available")
    await scenario.delete(CLUSTER)
    scenario.namespace.wait_for_job(job, "Suspended")
    await scenario.reconcile()
    assert not scenario.namespace.select(CLUSTER)
    wait_for(lambda: not scenario.namespace.select("Pod"))


async def test_a_missing_secret_of_a_drift_check_is_reported_until_it_is_mounted(scenario):
    await scenario.provision()
    await scenario.wait(30)
    scenario.namespace.schedule_pod(scenario.job, {"waiting": {"reason": "PodInitializing"}})
    metadata = scenario.namespace.get_pod(scenario.job)["metadata"]
    pod = {"kind": "Pod"} | {key: metadata[key] for key in ("name", "namespace", "uid")}

    async def report(reason: str, event_type: str, minute: int) -> None:
        event = {"metadata": {"name": reason.lower()}, "involvedObject": pod, "type": event_type}
        event |= {"reason": reason, "message": 'secret "cloud" not found'}
        event["lastTimestamp"] = f"2030-01-01T00:0{minute}:00Z"
        path = f"/api/v1/namespaces/{pod['namespace']}/events"  # a kubelet uses the older API
        scenario.cluster.api.request_json("POST", path, json=event)
        await scenario.reconcile()

    await report("FailedMount", "Warning", 1)
    await report("Scheduled", "Normal", 2)
    drift = find_condition(scenario.document, "DriftDetected")
    assert drift["message"].endswith('FailedMount: secret "cloud" not found')
    assert (drift["reason"], scenario.condition()) == ("JobNotStarted", "True/ApplySucceeded")
    await report("Pulling", "Normal", 3)
    assert scenario.condition("DriftDetected") == "False/NoDrift"


async def test_a_refused_pod_is_reported_and_has_applied_nothing(scenario):
    await scenario.create(jobs={"securityContext": {"runAsUser": 0}})
    wait_for(lambda: scenario.namespace.select("Event"))
    await scenario.wait(1)
    assert "FailedCreate" in scenario.message
    assert "violates PodSecurity" in scenario.message
    scenario.expire_job()
    await scenario.end_job()
    assert scenario.record["history"]["last_run"]["may_have_applied"] is False


@pytest.mark.parametrize(
    ("cause", "exit_code", "result", "event", "text", "is_retried"),
    [
        ("eviction", 1, format_result("interrupted"), "JobInterrupted", "it stopped", True),
        ("eviction", 0, format_result(), "JobSucceeded", "succeeded", False),
        ("eviction", 137, "", "JobFailed", "Eviction API", False),
        ("deadline", 1, format_result("interrupted"), "JobFailed", "it stopped", False),
    ],
    ids=["evicted", "finished in time", "killed", "deadline"],
)
async def test_a_deleted_pod_keeps_its_result(  # noqa: PLR0913
    scenario, cause, exit_code, result, event, text, is_retried
):
    await scenario.provision()
    await scenario.resize(2)
    namespace, job = scenario.namespace, scenario.job
    pod = namespace.schedule_pod(job)
    if cause == "eviction":
        namespace.evict_pod(pod)
        namespace.wait_for_job(job, "FailureTarget")
    else:
        scenario.expire_job()
    await scenario.reconcile()
    namespace.end_pod(job, exit_code, result)
    namespace.remove_pod(pod)
    name = await scenario.end_job()
    assert [note for note in scenario.events(event) if name in note and text in note]
    assert (bool(scenario.action), pod in namespace.select("Pod")) == (is_retried, False)


async def test_a_pod_on_a_lost_node_can_be_deleted_by_force(scenario):
    await scenario.create()
    scenario.namespace.remove_pod(scenario.namespace.schedule_pod(scenario.job))
    await scenario.reconcile()
    await scenario.end_job()
    assert scenario.record["history"]["failed"]["may_have_applied"] is True


async def test_a_job_that_is_deleted_in_the_foreground_releases_its_pod(scenario):
    """The Job waits for its pod, and the Job controller no longer gives it a final condition."""
    await scenario.create()
    namespace, job, name = scenario.namespace, scenario.job, scenario.job_name
    pod = namespace.schedule_pod(job)
    namespace.delete("Job", name, "Foreground")
    wait_for(lambda: namespace.get("Pod", pod)["metadata"]["finalizers"] == ["captf.io/result"])
    namespace.delete("Pod", pod)  # as the garbage collector does
    await scenario.reconcile()
    assert scenario.record["history"]["active"]
    namespace.end_pod(job, 1, format_result("interrupted", "apply"))
    namespace.remove_pod(pod)
    await scenario.reconcile()
    assert pod not in namespace.select("Pod")
    namespace.patch("Job", name, metadata={"finalizers": None})
    await scenario.wait(2)  # until its lease is free
    assert scenario.annotations()["after-interrupted-apply"] == name


@pytest.mark.parametrize(("last_state", "image"), [({}, "module:1"), (NEVER_RAN, "typo")])
async def test_a_destroy_uses_the_last_image_that_ran(scenario, last_state, image):
    """A kubelet that has lost a running container reports no ID, but a `lastState`."""
    await scenario.provision()
    await scenario.edit(source={"image": "typo"})
    pod = scenario.namespace.schedule_pod(scenario.job, NO_IMAGE)
    scenario.expire_job()
    container = {"name": "source", "state": NEVER_RAN, "lastState": last_state}
    status = {"phase": "Failed", "containerStatuses": [container]}
    scenario.namespace.patch("Pod", pod, status=status)
    await scenario.end_job()
    await scenario.delete(CLUSTER)
    assert (scenario.action, scenario.flags["image"].partition("@")[0]) == ("destroy", image)


async def test_a_job_cannot_get_privileges_by_editing_its_record(cluster, manager_client):
    """A pool without a cluster inherits from its record, which no CRD validates."""
    pool = Scenario(cluster, manager_client, POOL)
    await pool.provision()
    context = {"runAsUser": 7, "seccompProfile": {"type": "Unconfined"}}
    jobs = {
        "securityContext": context | {"privileged": True, "allowPrivilegeEscalation": True},
        "podSecurityContext": context | {"seLinuxOptions": {"type": "spc_t"}},
    }
    record = json.dumps(pool.record | {"defaults": {"jobs": jobs}})
    name = pool.target.make_secret_name("inputs")
    pool.namespace.patch("Secret", name, stringData={"record.json": record})
    pool.namespace.delete(CLUSTER, "demo")
    await pool.delete(POOL)
    spec = pool.job["spec"]["template"]["spec"]
    assert spec["containers"][0]["securityContext"]["runAsUser"] == 7
    assert not re.search("'privileged'|Escalation': True|Unconfined|spc_t", str(spec))


async def test_the_settings_of_a_job_cannot_grant_privileges(scenario):
    namespace = scenario.namespace
    annotations = {"azure.workload.identity/client-id": "1"}
    namespace.create("ServiceAccount", "cloud", {"annotations": annotations})
    jobs = {
        "serviceAccountName": "cloud",
        "imagePullSecrets": [{"name": "registry"}],
        "securityContext": {"readOnlyRootFilesystem": False, "capabilities": {"drop": []}},
        "podSecurityContext": {"runAsUser": 1000, "sysctls": [{"name": "a", "value": "1"}]},
    }
    await scenario.create(source={"image": "module:1", "imagePullPolicy": "Never"}, jobs=jobs)
    assert (scenario.action, scenario.condition()) == ("", "False/JobNotCreated")
    assert scenario.message.endswith("must label it captf.io/runner=true")
    await scenario.patch(
        "ServiceAccount", "cloud", metadata={"labels": {"captf.io/runner": "true"}}
    )

    pod = namespace.get_pod(scenario.job)  # the namespace enforces the `restricted` standard
    spec, [container] = pod["spec"], pod["spec"]["containers"]
    assert (spec["serviceAccountName"], spec["imagePullSecrets"]) == (
        "cloud",
        [{"name": "registry"}],
    )
    assert pod["metadata"]["labels"]["azure.workload.identity/use"] == "true"
    assert (spec["securityContext"]["runAsUser"], container["imagePullPolicy"]) == (1000, "Never")
    assert "sysctls" not in spec["securityContext"]
    assert container["securityContext"]["readOnlyRootFilesystem"] is False
    for context in (
        {"privileged": True},
        {"allowPrivilegeEscalation": True},
        {"capabilities": {"add": ["SYS_ADMIN"]}},
        {"seccompProfile": {"type": "Unconfined"}},
    ):
        with pytest.raises(AssertionError, match=r"422 .*spec\.jobs\.securityContext"):
            await scenario.edit(jobs={"securityContext": context})


async def test_variables_can_be_optional_and_json(scenario):
    namespace = scenario.namespace
    data = {"size": "0", "zones": '["a"]', "token": "canary"}
    namespace.create("Secret", "values", stringData=data)
    namespace.create("ConfigMap", "values", data={"zone": "[1]"}, binaryData={"name": "YQ=="})
    sources = [
        {"secretRef": {"name": "values"}, "format": "JSON"},
        {"configMapRef": {"name": "values"}},
        {"secretRef": {"name": "absent"}, "optional": True},
    ]
    await scenario.create(variablesFrom=sources)
    assert scenario.message.startswith("Secret values, key token: expected JSON")
    assert "canary" not in str([scenario.document, scenario.list_events()])
    await scenario.patch("Secret", "values", stringData={"token": '"canary"'})
    expected = {"size": 1, "zones": ["a"], "zone": "[1]", "name": "a", "token": "canary"}
    assert {name: scenario.variables[name] for name in expected} == expected
    assert scenario.record["inputs"]["sensitive"] == ["token", "zones"]


async def test_a_cluster_gets_the_inputs_of_the_contract(scenario):
    names = ["control_plane_endpoint", "kubernetes_version", "cluster_network"]
    await scenario.create()
    assert [scenario.variables[name] for name in names] == [None, None, None]
    assert scenario.variables["control_plane_initialized"] is False
    endpoint = {"host": "example.com", "port": 6443}
    spec = {"controlPlaneEndpoint": endpoint, "topology": {"version": "v1.36.2"}}
    spec["clusterNetwork"] = {"pods": {"cidrBlocks": ["10.0.0.0/8"]}, "apiServerPort": 443}
    status = {"initialization": {"controlPlaneInitialized": True}}
    body = {"spec": spec, "status": status}
    path = scenario.namespace.path("Cluster", "demo")
    scenario.cluster.api.request_json("PATCH", path, json=body, headers=MERGE)
    domains = '[{ name = "a" }, { name = "b", control_plane = false }]'
    outputs = f'output "failure_domains" {{ value = {domains} }}'
    scenario.cloud["exports"] = None
    scenario.cluster.run_pod(
        scenario.namespace, scenario.job, f"{scenario.module}\n{outputs}", scenario.runtime
    )
    await scenario.end_job()
    assert scenario.document["status"]["exports"] == {}
    assert scenario.document["status"]["failureDomains"] == [
        {"name": "a", "controlPlane": True, "attributes": {}},
        {"name": "b", "controlPlane": False, "attributes": {}},
    ]
    network = {
        "pods": ["10.0.0.0/8"],
        "services": [],
        "service_domain": None,
        "api_server_port": 443,
    }
    assert [scenario.variables[name] for name in names] == [endpoint, "v1.36.2", network]
    assert scenario.variables["control_plane_initialized"] is True

    await scenario.fake_result()
    scenario.cluster.api.request_json("PATCH", path, json={"status": None}, headers=MERGE)
    await scenario.patch(CLUSTER, metadata={"annotations": {"captf.io/endpoint-source": "module"}})
    assert scenario.variables["control_plane_initialized"] is True
    assert scenario.variables["control_plane_endpoint"] is None


async def test_a_pool_gets_the_inputs_of_the_contract(cluster, manager_client):
    pool = Scenario(cluster, manager_client, POOL)
    await pool.provision()
    pool.namespace.patch(CLUSTER, "demo", status={"failureDomains": [{"name": "a"}, {"name": "b"}]})
    template = {"metadata": {"labels": {"tier": "web"}}, "spec": {"version": None}}
    await pool.patch(
        "MachinePool",
        metadata={"annotations": {f"{AUTOSCALER}min-size": "2", f"{AUTOSCALER}max-size": "10"}},
        spec={"failureDomains": ["a"], "template": template},
    )
    expected = {
        "machinepool_name": "demo",
        "replicas": 2,
        "autoscaling": {"enabled": True, "min": 2, "max": 10},
        "failure_domains": ["a"],
        "cluster_failure_domains": ["a", "b"],
        "node_labels": {"tier": "web"},
        "kubernetes_version": None,
    }
    assert {name: pool.variables[name] for name in expected} == expected
    await pool.fake_result()
    await pool.patch("MachinePool", spec={"replicas": 20})
    assert pool.action == ""
    await pool.patch("MachinePool", metadata={"annotations": {f"{AUTOSCALER}max-size": "1"}})
    assert pool.variables["autoscaling"] == {"enabled": False, "min": 0, "max": 0}
    assert pool.variables["replicas"] == 20
