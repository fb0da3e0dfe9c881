"""`make demo-operator`: take one TerraformPlan from Pending to Applied, on a real API server.

etcd, kube-apiserver, the Job controller and Foretell's operator run as processes on this machine.
There are no nodes, so this program runs each Job's container as a process too, with OpenTofu.
"""

import sys
import time
from contextlib import suppress

from tests.support.operator.cluster import Cluster, Namespace, download_tools, start_cluster
from tests.support.waiting import TIMEOUT

CHANGE = """--type merge -p '{"spec":{"variables":{"size":"large"}}}'"""
APPROVAL = """--type merge -p '{"spec":{"approved":true,"approvedBy":"USER"}}'"""


def show(cluster: Cluster, command: str, *, check: bool = True) -> None:
    """Print a command and its output."""
    print(f"$ {command}\n{cluster.shell(command, check=check)}", end="", flush=True)


def run_jobs_until(cluster: Cluster, query: str) -> str:
    """Run the operator's Jobs until `kubectl get QUERY` prints something, and return that."""
    deadline = time.monotonic() + TIMEOUT
    while not (output := cluster.shell(f"kubectl get {query}")):
        if time.monotonic() > deadline:
            sys.exit(f"The demo timed out. The log:\n{cluster.processes.read_log_tail('operator')}")
        cluster.run_jobs(Namespace(cluster.api, "default"))
        time.sleep(0.3)
    return output


def wait_for_plan(cluster: Cluster, phase: str) -> str:
    """Return the name of the first plan that reaches a phase."""
    return run_jobs_until(cluster, f"tfplan -l captf.io/plan-phase={phase} -o name").strip()


def approve_a_change(cluster: Cluster) -> None:
    print("\n# 1. Create a TerraformCluster. Its first apply needs no approval.", flush=True)
    show(cluster, "kubectl apply -f examples/operator")
    ready = '{.items[*].status.conditions[?(@.reason=="ApplySucceeded")].type}'
    run_jobs_until(cluster, f"terraformclusters -o 'jsonpath={ready}'")
    show(cluster, "kubectl get terraformclusters")

    print("\n# 2. Change it. The operator plans, and waits for an approval.", flush=True)
    show(cluster, f"kubectl patch terraformcluster demo {CHANGE}")
    name = wait_for_plan(cluster, "Pending").partition("/")[2]
    show(cluster, "kubectl get tfplan")
    show(cluster, f"kubectl get tfplan {name} -o jsonpath='{{.spec.summary.resources}}{{\"\\n\"}}'")

    print("\n# 3. You are alice. An approval in the name of bob is refused.", flush=True)
    show(cluster, f"kubectl patch tfplan {name} {APPROVAL.replace('USER', 'bob')}", check=False)

    print("\n# 4. Approve it yourself. A Job applies it, if it's still the same plan.", flush=True)
    show(cluster, f"kubectl patch tfplan {name} {APPROVAL.replace('USER', 'alice')}")
    wait_for_plan(cluster, "Applied")
    show(cluster, "kubectl get tfplan")


def main() -> None:
    with suppress(KeyboardInterrupt):
        download_tools()
        print("Starting a Kubernetes API server, and installing the operator's chart.", flush=True)
        with start_cluster(has_operator=True) as cluster:
            approve_a_change(cluster)
        print("\nTo type the commands yourself, see docs/guides/kubernetes-approvals.md")


if __name__ == "__main__":
    main()
