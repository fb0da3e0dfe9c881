"""Measure how the operator's cost per plan grows from 50 to 500 targets.

The operator's process and the control plane are real. Jobs end at once, with a fixed result. Needs
Linux and the real tools.
"""

import re
import time
from collections.abc import Iterable
from typing import NamedTuple

import httpx

from bench import Line
from foretell.operator.decisions.names import CLUSTER, TargetRef
from foretell.operator.scope import CLUSTER_LABEL, encode_secret_data
from tests.support.operator.cluster import Cluster, Namespace, start_cluster
from tests.support.operator.scenario import SPEC, UPDATES, encode_state, format_result

FEW, MANY = 50, 500


class Cost(NamedTuple):
    """The cost of one plan, from its first Job until it's applied, and the final memory use."""

    calls: float
    cpu_ms: float
    reconciles: float
    memory_mb: float


def run() -> Iterable[Line]:
    """Compare many targets with few."""
    few, many = _measure(FEW), _measure(MANY)
    for name, small, large in zip(Cost._fields, few, many, strict=True):
        note = f"{large:.0f} with {MANY} targets, {small:.0f} with {FEW}"
        if name == "reconciles":
            note += f"; {1000 * large / many.cpu_ms:.0f} per second of CPU time"
        yield Line(f"operator.{name}", large / small, 1.5, note)


def _measure(targets: int) -> Cost:
    with start_cluster(has_operator=True) as cluster:
        namespace, startup = (
            cluster.create_namespace(),
            _read_metric(cluster, "process_cpu_seconds_total"),
        )
        for name in (f"cluster-{number}" for number in range(targets)):
            state = f"tfstate-default-{TargetRef(CLUSTER, namespace.name, name).state_suffix}"
            namespace.create(
                "Secret", state, data=encode_secret_data({"tfstate": encode_state({})})
            )
            spec = SPEC | {"applyPolicy": "Manual"}
            namespace.create(CLUSTER, name, {"labels": {CLUSTER_LABEL: name}}, spec=spec)
        _finish_jobs(cluster, namespace, targets, format_result(plan=UPDATES))
        for name in namespace.select("TerraformPlan"):
            namespace.patch("TerraformPlan", name, spec={"approved": True, "approvedBy": "alice"})
        _finish_jobs(cluster, namespace, targets, format_result())
        phases = [plan["status"]["phase"] for plan in namespace.select("TerraformPlan").values()]
        assert phases == ["Applied"] * targets, cluster.processes.read_log_tail("operator")
        return Cost(
            _count_calls(cluster) / targets,
            1000 * (_read_metric(cluster, "process_cpu_seconds_total") - startup) / targets,
            _read_metric(cluster, "captf_reconcile_op_decisions_total") / targets,
            _read_metric(cluster, "process_resident_memory_bytes") / 1e6,
        )


def _finish_jobs(cluster: Cluster, namespace: Namespace, count: int, result: str) -> None:
    """End `count` Jobs as they appear, and wait until the operator has read their results."""
    total, ended = _read_metric(cluster, "captf_jobs_total") + count, set[str]()
    while _read_metric(cluster, "captf_jobs_total") < total:
        for job in namespace.list_startable_jobs() if len(ended) < count else ():
            if job["metadata"]["name"] not in ended:
                namespace.end_pod(job, 0, result)
                ended.add(job["metadata"]["name"])
        time.sleep(3)


def _count_calls(cluster: Cluster) -> float:
    """Return the number of requests by ServiceAccounts. Only the operator uses one."""
    metric = 'apiserver_flowcontrol_dispatched_requests_total{flow_schema="service-accounts"'
    return _sum_samples(cluster.api.http.get("/metrics").text, metric)


def _read_metric(cluster: Cluster, metric: str) -> float:
    response = httpx.get(f"http://127.0.0.1:{cluster.metrics_port}/metrics", timeout=60)
    return _sum_samples(response.text, metric)


def _sum_samples(text: str, prefix: str) -> float:
    return sum(map(float, re.findall(rf"(?m)^{re.escape(prefix)}\S* (\S+)$", text)))
