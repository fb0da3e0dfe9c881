"""The installed chart: its operator, schemas, webhook, roles and example policy."""

import inspect

import httpx
import pytest

from foretell.cli.operator import operator
from foretell.operator.decisions.names import CLUSTER
from foretell.operator.scope import find_condition, make_owner_reference
from foretell.text.nested import find_maps
from tests.support.operator.admission_cases import WEBHOOK_CASES, plan
from tests.support.operator.cluster import SYSTEM, Namespace, read_commands, wait_for, write_plan
from tests.support.operator.scenario import LABELS, SPEC, format_result


@pytest.mark.parametrize(
    ("old", "new", "user", "fields"), WEBHOOK_CASES.values(), ids=WEBHOOK_CASES
)
def test_the_api_server_names_every_refused_field(cluster_with_operator, old, new, user, fields):
    response = write_plan(cluster_with_operator, old, new, user)
    assert response.status_code in ((422,) if fields else (200, 201)), response.text
    causes = response.json().get("details", {}).get("causes", [])
    assert [cause["field"] for cause in causes] == fields


def test_the_webhook_refuses_a_request_without_a_user(cluster_with_operator):
    url = f"https://127.0.0.1:{cluster_with_operator.port}/validate"
    review = httpx.post(url, json={"request": {"uid": "1", "object": plan()}}, verify=False).json()
    assert not review["response"]["allowed"]
    assert review["response"]["status"]["reason"] == "InternalError"
    assert httpx.post(url, json=[], verify=False).status_code == 400


def test_rbac_and_the_example_policy_decide_who_approves(cluster_with_operator):
    cluster = cluster_with_operator
    namespace = cluster.create_namespace().name
    cluster.shell(
        f"kubectl label namespace {namespace} captf.io/tiered-approval=true && "
        f"kubectl -n {namespace} create rolebinding approvers "
        "--clusterrole captf-plan-approver-role --group bots --group captf-approvers"
    )

    def approve(group: str, **summary: int) -> int:
        old, new = plan(summary=summary), plan(by="kim", summary=summary)
        return write_plan(cluster, old, new, "kim", group, namespace).status_code

    cluster.processes.wait_until("kube-apiserver", lambda: approve("bots", update=1) == 200)
    cluster.processes.wait_until("kube-apiserver", lambda: approve("bots", replace=1) == 403)
    assert (approve("bots", delete=1), approve("captf-approvers", delete=1)) == (403, 200)
    assert (approve("bots", forget=1), approve("captf-approvers", forget=1)) == (403, 200)
    assert approve("developers", update=1) == 403
    assert write_plan(cluster, None, plan(), "kim", "captf-approvers", namespace).status_code == 403


def test_the_chart_routes_the_webhook_to_pods_that_are_ready(cluster_with_operator):
    """The fixture has installed the chart as the docs say, and runs one of its pods."""
    cluster = cluster_with_operator
    service = cluster.api.request_json("GET", f"/api/v1/namespaces/{SYSTEM}/services/captf-webhook")
    pod = next(iter(Namespace(cluster.api, SYSTEM).select("Pod").values()))
    [container], [port] = pod["spec"]["containers"], service["spec"]["ports"]
    assert service["spec"]["selector"].items() <= pod["metadata"]["labels"].items()
    ports = {entry["name"]: entry["containerPort"] for entry in container["ports"]}
    defaults = inspect.signature(operator).parameters
    assert (port["port"], ports[port["targetPort"]]) == (443, defaults["port"].default)
    assert {"--host=0.0.0.0", f"--runner-image={container['image']}"} <= set(container["args"])
    for probe in (container[f"{name}Probe"]["httpGet"] for name in ("liveness", "readiness")):
        assert ports[probe["port"]] == defaults["metrics_port"].default
        assert httpx.get(f"http://127.0.0.1:{cluster.metrics_port}{probe['path']}").text == "ok"
    assert cluster.shell(f"kubectl get deployments,services -n {SYSTEM} -o name").split() == [
        "deployment.apps/captf-manager",
        "service/captf-webhook",
    ]


def test_the_running_operator_replaces_a_job_and_reports_its_eviction(cluster_with_operator):
    """Nothing but watches and timers triggers these reconciles, with only the chart's roles."""
    namespace = cluster_with_operator.create_namespace()
    for command in read_commands("reference/operator.md", "Use a workload identity"):
        cluster_with_operator.shell(command.replace("prod", namespace.name))
    jobs = {"serviceAccountName": "terraform", "podSecurityContext": {"runAsUser": 0}}
    owner = make_owner_reference(namespace.create("Cluster", "demo", spec={}))
    namespace.create(
        CLUSTER, "demo", {**LABELS, "ownerReferences": [owner]}, spec=SPEC | {"jobs": jobs}
    )

    def wait_for_event(reason: str) -> str:
        command = f"kubectl get events -n {namespace.name} --field-selector reason={reason}"
        wait_for(
            lambda: reason in (event["reason"] for event in namespace.select("Event").values())
        )
        return cluster_with_operator.shell(command)

    assert "violates PodSecurity" in wait_for_event("JobNotStarted")
    namespace.patch(CLUSTER, "demo", spec={"jobs": {"podSecurityContext": None}})
    [job] = wait_for(
        lambda: [
            job for job in namespace.list_startable_jobs() if "-a2-" in job["metadata"]["name"]
        ]
    )
    pod = namespace.schedule_pod(job)
    namespace.evict_pod(pod)
    namespace.end_pod(job, 1, format_result("interrupted", "apply"))
    namespace.remove_pod(pod)
    assert "it stopped" in wait_for_event("JobInterrupted")

    # Without its target, the pod of the next Job must not stay forever.
    namespace.get_pod(wait_for(namespace.list_startable_jobs)[0])
    namespace.patch(CLUSTER, "demo", metadata={"annotations": {"cluster.x-k8s.io/paused": ""}})
    wait_for(lambda: find_condition(namespace.get(CLUSTER, "demo"), "Paused")["status"] == "True")
    namespace.patch(CLUSTER, "demo", metadata={"finalizers": None})
    namespace.delete(CLUSTER, "demo")
    wait_for(lambda: not namespace.select("Pod"))


def test_kubectl_explains_every_field(cluster_with_operator):
    cluster = cluster_with_operator
    path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    fields = [
        (name, field)
        for schema in find_maps(cluster.api.request_json("GET", path), ["metadata"])
        for name, field in schema.get("properties", {}).items()
    ]
    assert len(fields) > 200
    assert [name for name, field in fields if not field.get("description")] == []
    assert "captf.io/runner=true" in cluster.shell("kubectl explain terraformcluster.spec.jobs")


def test_the_operator_does_not_start_without_a_runner_image(cluster_with_operator):
    assert "--runner-image is missing" in cluster_with_operator.shell(
        "foretell operator", check=False
    )
