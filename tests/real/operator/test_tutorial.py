"""Run the tutorial with the operator's process, kubectl, clusterctl and OpenTofu."""

import os
import re
import time
from collections.abc import Iterator

import httpx
import pytest

from tests.support.operator.cluster import (
    EXAMPLES,
    Cluster,
    Namespace,
    format_export,
    start_cluster,
    wait_for,
)
from tests.support.paths import ROOT
from tests.support.waiting import TIMEOUT

TUTORIAL = ROOT / "docs/guides/kubernetes-approvals.md"
STEP = re.compile(r"(?m)^\$ (.*)\n((?:(?!\$ |```).*\n)*)")
VARYING = re.compile(r"(?m)[0-9a-f]{10,}|(\d+[ms])+$")
SWITCH_CLUSTER = "export KUBECONFIG=$NEW_KUBECONFIG"
IS_WRITING = bool(os.environ.get("FORETELL_WRITE_GOLDEN"))


def normalize(output: str) -> list[str]:
    return VARYING.sub("…", output).split()


def run_step(cluster: Cluster, command: str, expected: str) -> str:
    """Run a command. For `kubectl get`, run Jobs and repeat it until the output is as expected."""
    namespace = Namespace(cluster.api, "default")
    if "\nkubectl wait" in command:
        cluster.processes.wait_until("operator", lambda: cluster.run_jobs(namespace) > 0)
    if "\nkubectl get" not in command:
        return cluster.shell(command, check=False)
    output, idle_since = "", time.monotonic()
    while time.monotonic() - idle_since < (20 if IS_WRITING else TIMEOUT):
        time.sleep(0.3)
        if cluster.run_jobs(namespace):
            idle_since = time.monotonic()
        elif normalize(output := cluster.shell(command)) == normalize(expected):
            break
    return output


def read_objects_and_logs(cluster: Cluster) -> str:
    logs = "".join((cluster.directory / f"{name}.log").read_text() for name in ("operator", "jobs"))
    return cluster.shell("kubectl get cluster-api,jobs,pods,events,leases -o yaml") + logs


def check_destroy_with_a_terminating_state(cluster: Cluster) -> None:
    """Check that OpenTofu can still use a state that only the finalizer keeps."""
    namespace = Namespace(cluster.api, "default")
    assert (
        cluster.shell("kubectl delete secrets -l tfstate=true --wait=false").count("deleted") == 2
    )
    namespace.delete("TerraformMachinePool", "workers")
    [job] = wait_for(namespace.list_startable_jobs)
    module = (EXAMPLES / "pool/main.tf").read_text()
    result = cluster.run_pod(namespace, job, module, cluster.tofu)
    cluster.processes.wait_until("operator", lambda: not namespace.select("TerraformMachinePool"))
    wait_for(lambda: not namespace.select("Pod"))
    assert result["changes"]["destroy"] > 0
    assert sum(name.startswith("tfstate-") for name in namespace.select("Secret")) == 1


@pytest.fixture
def new_cluster(real_tool) -> Iterator[Cluster]:
    with start_cluster(real_tool, has_operator=True) as cluster:
        yield cluster


def test_the_tutorial_has_the_real_output(cluster_with_operator, new_cluster, real_tool):
    cluster, text = cluster_with_operator, TUTORIAL.read_text()
    definitions = [format_export(cluster, new_cluster, real_tool("clusterctl"))]

    def check(step: re.Match[str]) -> str:
        current = new_cluster if SWITCH_CLUSTER in definitions else cluster
        output = run_step(current, "\n".join([*definitions, step[1]]), step[2])
        if "() {" in step[1] or step[1] == SWITCH_CLUSTER:
            definitions.append(step[1])
        print(f"$ {step[1]}\n{output}")
        log = current.processes.read_log_tail("operator")
        assert IS_WRITING or normalize(output) == normalize(step[2]), log
        return f"$ {step[1]}\n" + re.sub(r"(?m) +$", "", output)

    session = STEP.sub(check, text)
    if IS_WRITING:
        TUTORIAL.write_text(session)

    metrics = httpx.get(f"http://127.0.0.1:{cluster.metrics_port}/metrics").text
    assert 'captf_plan_approvals_total{kind="TerraformCluster",result="applied"} 2.0' in metrics
    outputs = (
        session + metrics + read_objects_and_logs(cluster) + read_objects_and_logs(new_cluster)
    )
    for forbidden in ("reconcile.crashed", "example-canary", "ZXhhbXBsZS1jYW5h"):
        assert forbidden not in outputs
    assert "-destroy-" not in outputs  # although the move has deleted the original targets
    [job] = Namespace(new_cluster.api, "default").select("Job")
    assert job.startswith("captf-mp-workers-apply-")

    check_destroy_with_a_terminating_state(new_cluster)
