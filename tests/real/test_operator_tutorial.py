"""Run the tutorial with the operator's process, kubectl and OpenTofu, and compare its output."""

import json
import os
import re
import time

import httpx

from tests.real.operator_cluster import ROOT, Cluster, Namespace

TUTORIAL = ROOT / "docs/howto/kubernetes-approvals.md"
STEP = re.compile(r"(?m)^\$ (.*)\n((?:(?!\$ |```).*\n)*)")
VARYING = re.compile(r"(?m)[0-9a-f]{10,}|(\d+[ms])+$")
IS_WRITING = bool(os.environ.get("FORETELL_WRITE_GOLDEN"))
TIMEOUT_SECONDS = 300


def normalize(output: str) -> list[str]:
    return VARYING.sub("…", output).split()


def run_step(cluster: Cluster, command: str, expected: str) -> str:
    """Run a command. For `kubectl get`, run Jobs and repeat it until the output is as expected."""
    namespace = Namespace(cluster.api, "default")
    if "\nkubectl wait" in command:
        cluster.children.until("operator", lambda: cluster.run_jobs(namespace) > 0)
    if "\nkubectl get" not in command:
        return cluster.shell(command, check=False)
    output, idle_since = "", time.monotonic()
    while time.monotonic() - idle_since < (8 if IS_WRITING else TIMEOUT_SECONDS):
        time.sleep(0.3)
        if cluster.run_jobs(namespace):
            idle_since = time.monotonic()
        elif normalize(output := cluster.shell(command)) == normalize(expected):
            break
    return output


def check_destroy_with_a_terminating_state(cluster: Cluster) -> None:
    """Check that OpenTofu can still use a state that only the finalizer keeps."""
    namespace = Namespace(cluster.api, "default")
    assert (
        cluster.shell("kubectl delete secrets -l tfstate=true --wait=false").count("deleted") == 2
    )
    namespace.delete("TerraformMachinePool", "workers")
    cluster.children.until("operator", lambda: cluster.run_jobs(namespace) > 0)
    cluster.children.until("operator", lambda: not namespace.select("TerraformMachinePool"))
    [pod] = [pod for name, pod in namespace.select("Pod").items() if "-destroy-" in name]
    result = json.loads(pod["status"]["containerStatuses"][0]["state"]["terminated"]["message"])
    assert result["changes"]["destroy"] > 0
    assert sum(name.startswith("tfstate-") for name in namespace.select("Secret")) == 1


def test_the_tutorial_shows_what_happens(operated_cluster):
    cluster, text = operated_cluster, TUTORIAL.read_text()
    functions = "\n".join(command for command, _ in STEP.findall(text) if "() {" in command)

    def check(step: re.Match[str]) -> str:
        output = run_step(cluster, f"{functions}\n{step[1]}", step[2])
        print(f"$ {step[1]}\n{output}")
        log = cluster.children.read_log_tail("operator")
        assert IS_WRITING or normalize(output) == normalize(step[2]), log
        return f"$ {step[1]}\n" + re.sub(r"(?m) +$", "", output)

    session = STEP.sub(check, text)
    if IS_WRITING:
        TUTORIAL.write_text(session)

    metrics = httpx.get(f"http://127.0.0.1:{cluster.metrics_port}/metrics").text
    assert 'captf_plan_approvals_total{kind="TerraformCluster",result="applied"} 2.0' in metrics
    objects = cluster.shell("kubectl get cluster-api,jobs,pods,events,leases -o yaml")
    logs = "".join((cluster.folder / f"{name}.log").read_text() for name in ("operator", "jobs"))
    assert "reconcile.crashed" not in logs
    for canary in ("example-canary", "ZXhhbXBsZS1jYW5h"):
        assert canary not in session + metrics + objects + logs

    check_destroy_with_a_terminating_state(cluster)
