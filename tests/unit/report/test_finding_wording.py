"""Snapshots of the messages of each `Check`. Slow tests assert the check, not its wording.

A snapshot has only the findings of its scenario's check, so a rewording changes few files.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.deployers.chart_versions import ChartVersion, UnreadValue
from foretell.kubernetes.deployers.releases import HELM, ReleaseObjects
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.policies.batches import KyvernoRun
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.findings.validation.dry_run import (
    DryRunResult,
    MissingApi,
    StepErrors,
    StepFailure,
    Validation,
)
from foretell.kubernetes.objects.identity import Identity, KubeObject
from foretell.model.finding import Check, Finding
from foretell.prose import ObjectKey
from foretell.terraform.plan.result import make_plan_result
from tests.support.golden import GOLDEN, assert_golden
from tests.support.kubernetes.findings import compare_application, make, service, workload
from tests.support.kubernetes.policies import constraint
from tests.support.kubernetes.references import CONFIG, FLUX, SECRET, binding, ingress, reader
from tests.support.terraform.plan_samples import change, plan

SNAPSHOTS = GOLDEN / "wording" / "checks"


@dataclass(frozen=True)
class Cluster:
    """A change from the objects `old` to `new`. Both revisions also have the `unchanged` ones."""

    old: Sequence[KubeObject]
    new: Sequence[KubeObject]
    unchanged: Sequence[KubeObject] = ()
    old_releases: Sequence[ReleaseObjects] = ()
    new_releases: Sequence[ReleaseObjects] = ()
    validation: Validation | None = None

    def run(self) -> Sequence[Finding]:
        compared = compare_application(
            [*self.old, *self.unchanged],
            [*self.new, *self.unchanged],
            old_releases=self.old_releases,
            new_releases=self.new_releases,
        )
        return run_checks(ClusterInput([compared]), self.validation, KyvernoRun()).get("", ())


@dataclass(frozen=True)
class Terraform:
    """A plan. The resources in `unguarded` lose their `prevent_destroy`."""

    changes: Sequence[Any]
    unguarded: Sequence[str] = ()

    def run(self) -> Sequence[Finding]:
        return make_plan_result(plan(*self.changes), unguarded=self.unguarded).result.findings


def edit_container(**fields: Any) -> Cluster:
    return Cluster([workload()], [workload(container=fields)])


def edit_file(name: str, old: str, new: str) -> Cluster:
    return Cluster([CONFIG | {"data": {name: old}}], [CONFIG | {"data": {name: new}}])


def upgrade_chart(**facts: Any) -> Cluster:
    old = ChartVersion("web", "1.0.0", known_values=("size",))
    new = ChartVersion("web", "2.0.0", **facts)
    return Cluster(
        [],
        [CONFIG],
        old_releases=[ReleaseObjects(HELM, charts=(old,))],
        new_releases=[ReleaseObjects(HELM, charts=(new,))],
    )


def validate(manifest: KubeObject, response: StepFailure) -> Cluster:
    """Return a change that adds an object, with the API server's response to it."""
    return Cluster([], [manifest], validation=Validation(DryRunResult("1.34.3", {0: response})))


def invalid_status(field: str, message: str) -> str:
    cause = {"reason": "FieldValueInvalid", "field": field, "message": message}
    return json.dumps({"code": 422, "reason": "Invalid", "details": {"causes": [cause]}})


def release(name: str) -> ReleaseObjects:
    """Return a Helm release that deploys `CONFIG`."""
    member = Identity("", "ConfigMap", "app", "flags")
    return ReleaseObjects(
        HELM,
        helm_release=("app", name),
        deployer=ObjectKey("HelmRelease", "app", name),
        members=(member,),
    )


def default_class(name: str) -> KubeObject:
    return make("scheduling.k8s.io/v1/PriorityClass", name, globalDefault=True)


def dependent(name: str, dependency: str) -> KubeObject:
    return make(FLUX, name, spec={"dependsOn": [{"name": dependency}]})


def stateful_set(name: str) -> KubeObject:
    return workload(name, labels={"app": "db"}, volumeClaimTemplates=[CLAIM]) | {
        "kind": "StatefulSet"
    }


def route(name: str) -> KubeObject:
    rule = {"host": "shop.example.test", "http": {"paths": [{"path": "/"}]}}
    return make("networking.k8s.io/v1/Ingress", name, spec={"rules": [rule]})


API_PODS = {"matchLabels": {"app": "api"}}
ACCOUNT = make("v1/ServiceAccount", "api")
CLAIM = make("v1/PersistentVolumeClaim", "data", spec={"accessModes": ["ReadWriteOnce"]})
CLAIM_VOLUMES = {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}
AUTOSCALER = make(
    "autoscaling/v2/HorizontalPodAutoscaler",
    "api",
    spec={"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "api"}},
)
BUDGET = make(
    "policy/v1/PodDisruptionBudget", "api", spec={"selector": API_PODS, "minAvailable": 1}
)
POLICY = make("networking.k8s.io/v1/NetworkPolicy", "deny", spec={"podSelector": API_PODS})
PROJECT = make(
    "argoproj.io/v1alpha1/AppProject",
    "shop",
    spec={"destinations": [{"server": "*", "namespace": "shop"}]},
)
APPLICATION = make(
    "argoproj.io/v1alpha1/Application",
    "web",
    spec={"project": "shop", "destination": {"name": "in-cluster", "namespace": "bank"}},
)
HOOK = reader(metadata={"annotations": {"helm.sh/hook": "pre-upgrade"}}) | {
    "apiVersion": "batch/v1",
    "kind": "Job",
}
INVALID_RULE = make(
    "monitoring.coreos.com/v1/PrometheusRule",
    "alerts",
    spec={"groups": [{"name": "api", "rules": [{"alert": "Down", "expr": "sum(up"}]}]},
)
SAME_PORTS = [{"name": name, "ports": [{"containerPort": 80}]} for name in ("app", "proxy")]
NEGATIVE_REPLICAS = invalid_status(
    "spec.replicas", "Invalid value: -1: must be greater than or equal to 0"
)
POD_SECURITY = json.dumps(
    {
        "code": 403,
        "reason": "Forbidden",
        "message": 'pods "api" is forbidden: violates PodSecurity "baseline:latest": hostPort',
    }
)
BUCKET = {"bucket": "logs"}
DELETED_BUCKET = change("aws_s3_bucket.logs", "delete", BUCKET)

SCENARIOS: dict[Check, dict[str, Cluster | Terraform]] = {
    Check.REFUSED: {
        "field": validate(
            workload(replicas=-1),
            StepErrors(server_side=NEGATIVE_REPLICAS, client_side=NEGATIVE_REPLICAS),
        ),
        "api-version": validate(make("v1/Deployment", "api"), MissingApi.UNSERVED),
    },
    Check.REFUSED_PODS: {
        "pod-security": validate(
            workload(container={"ports": [{"hostPort": 80}]}), StepErrors(pod=POD_SECURITY)
        ),
        "image": edit_container(image="api:"),
        "root": edit_container(securityContext={"runAsNonRoot": True, "runAsUser": 0}),
    },
    Check.IMMUTABLE_FIELD: {
        "selector": Cluster(
            [workload(selector={"matchLabels": {"app": "old"}})], [workload(selector=API_PODS)]
        )
    },
    Check.REMOVED_API: {"built-in": Cluster([], [make("batch/v1beta1/CronJob", "backup")])},
    Check.UNKNOWN_KIND: {
        "typo": Cluster([make("zoo.io/v1/Aquarium", "reef")], [make("zoo.io/v1/Aquarum", "reef")])
    },
    Check.SEVERAL_DEFAULTS: {
        "priority": Cluster([], [default_class("high")], unchanged=[default_class("low")])
    },
    Check.TOO_LARGE: {"config-map": edit_file("blob", "", "-" * (2**20 + 1))},
    Check.MISSING_OBJECT: {
        "deleted": Cluster([CONFIG], [], unchanged=[reader()]),
        "typo": Cluster([reader()], [reader("flag")], unchanged=[CONFIG]),
    },
    Check.MISSING_KEY_OR_PORT: {
        "service-port": Cluster([service()], [service(port=81)], unchanged=[ingress()]),
        "target-port": Cluster([service()], [service(target="http")], unchanged=[workload()]),
    },
    Check.LOST_PERMISSIONS: {
        "binding": Cluster(
            [binding("api")], [], unchanged=[ACCOUNT, workload(pod={"serviceAccountName": "api"})]
        )
    },
    Check.MORE_PRIVILEGES: {"container": edit_container(securityContext={"privileged": True})},
    Check.NOT_PERMITTED: {"project": Cluster([], [APPLICATION], unchanged=[PROJECT])},
    Check.DEPENDENCY_CYCLE: {
        "flux": Cluster(
            [make(FLUX, "db")], [dependent("db", "web")], unchanged=[dependent("web", "db")]
        )
    },
    Check.WRONG_ORDER: {
        "hook": Cluster(
            [],
            [HOOK, CONFIG],
            unchanged=[service()],
            old_releases=[ReleaseObjects(HELM)],
            new_releases=[ReleaseObjects(HELM)],
        )
    },
    Check.DELETED_SCOPE: {
        "namespace": Cluster([make("v1/Namespace", "app")], [], unchanged=[CONFIG])
    },
    Check.EMPTY_SELECTOR: {
        "service": Cluster([workload()], [workload(labels={"app": "web"})], unchanged=[service()])
    },
    Check.WIDER_SELECTOR: {
        "service": Cluster(
            [workload("worker")],
            [workload("worker", labels={"app": "api"})],
            unchanged=[service(), workload()],
        )
    },
    Check.REPLICAS: {
        "removed": Cluster([workload(replicas=3)], [workload()]),
        "autoscaled": Cluster([workload()], [workload(replicas=3)], unchanged=[AUTOSCALER]),
    },
    Check.AUTOSCALER: {"deleted": Cluster([AUTOSCALER], [], unchanged=[workload()])},
    Check.DISRUPTION_BUDGET: {
        "one-pod": Cluster([workload(replicas=2)], [workload(replicas=1)], unchanged=[BUDGET])
    },
    Check.NETWORK_POLICY: {"first": Cluster([], [POLICY], unchanged=[workload(), service()])},
    Check.LOST_ADDRESS: {"load-balancer": Cluster([service(type="LoadBalancer")], [service()])},
    Check.EXPOSED: {"load-balancer": Cluster([service()], [service(type="LoadBalancer")])},
    Check.DUPLICATE_PORT: {"sidecar": Cluster([], [workload(pod={"containers": SAME_PORTS})])},
    Check.DUPLICATE_ROUTE: {"ingress": Cluster([], [route("new")], unchanged=[route("old")])},
    Check.WRONG_UNIT: {"memory": edit_container(resources={"limits": {"memory": "512m"}})},
    Check.TRAILING_NEWLINE: {
        "secret": Cluster([SECRET], [SECRET | {"data": {"url": "aHVudGVyMgo="}}])
    },
    Check.INVALID_QUERY: {"alert": Cluster([], [INVALID_RULE])},
    Check.INVALID_FILE: {"json": edit_file("app.json", '{"a": 1}', '{"a": }')},
    Check.SHARED_CLAIM: {"replicas": Cluster([], [workload(pod=CLAIM_VOLUMES, replicas=2), CLAIM])},
    Check.RESTART: {"image": edit_container(image="api:2")},
    Check.NO_RESTART: {
        "config-map": Cluster([CONFIG], [CONFIG | {"data": {"beta": "off"}}], unchanged=[reader()])
    },
    Check.DOWNTIME: {
        "no-replicas": Cluster([workload(replicas=1)], [workload(replicas=0)]),
        "recreate": Cluster(
            [workload()], [workload(container={"image": "api:2"}, strategy={"type": "Recreate"})]
        ),
    },
    Check.RECREATED: {"stateful-set": Cluster([stateful_set("db")], [stateful_set("store")])},
    Check.LOST_DATA: {"claim": Cluster([CLAIM], []), "bucket": Terraform([DELETED_BUCKET])},
    Check.SEVERAL_OWNERS: {
        "second-release": Cluster(
            [CONFIG],
            [CONFIG],
            old_releases=[release("web")],
            new_releases=[release("web"), release("shop")],
        ),
        "renamed-release": Cluster(
            [CONFIG],
            [CONFIG],
            old_releases=[release("web")],
            new_releases=[replace(release("web"), helm_release=("app", "shop"))],
        ),
    },
    Check.UNKNOWN_VALUES: {
        "removed": upgrade_chart(unknown_values=("size",)),
        "typo": upgrade_chart(unread_values=(UnreadValue("sise", "size", may_be_read=False),)),
    },
    Check.REPEATED_KEY: {"config-map": edit_file("app.yaml", "a: 1", "a: 1\na: 2")},
    Check.LARGE_NUMBER: {"argument": edit_container(args=["--limit=2.097152e+06"])},
    Check.ASKS_CLUSTER: {"lookup": upgrade_chart(cluster_reads=("lookup",))},
    Check.NAME_COLLISION: {
        "replacement": Terraform([change("aws_s3_bucket.logs", "create+delete", BUCKET, BUCKET)])
    },
    Check.DELETION_PROTECTION: {
        "database": Terraform(
            [change("aws_db_instance.main", "delete", {"deletion_protection": True})]
        )
    },
    Check.MISSING_MOVED: {
        "bucket": Terraform([DELETED_BUCKET, change("aws_s3_bucket.audit", "create", None, BUCKET)])
    },
    Check.LOST_PREVENT_DESTROY: {
        "destroyed": Terraform([DELETED_BUCKET], unguarded=["aws_s3_bucket.logs"])
    },
    Check.POLICY_NOT_EVALUATED: {"gatekeeper": Cluster([], [workload()], unchanged=[constraint()])},
    Check.NOT_CHECKED: {
        "no-crd": validate(make("zoo.io/v1/Cage", "lions"), MissingApi.NO_CRD),
        "no-server": Cluster([], [CONFIG], validation=Validation(problem="CAUSE")),
        "crash": Cluster([], [CONFIG], validation=Validation(problem="CAUSE", has_crashed=True)),
    },
}
WITHOUT_SCENARIO = {
    Check.RENDER_ERROR: "it repeats the message of `Reason.NEW_ERROR`, which has snapshots",
    Check.MANUAL_EDIT: "it needs a cluster: `test_manual_edits.py` asserts both messages",
}
CASES = [(check, name) for check, scenarios in SCENARIOS.items() for name in scenarios]


@pytest.mark.parametrize(("check", "name"), CASES)
def test_wording(check: Check, name: str) -> None:
    findings = SCENARIOS[check][name].run()

    matching = [finding for finding in findings if finding.check == check]
    assert matching, findings

    text = "".join(f"{finding.severity}: {finding.message}\n" for finding in matching)
    assert_golden(SNAPSHOTS / f"{check}.{name}.txt", text)


def test_every_check_has_a_scenario_or_an_exception() -> None:
    assert set(Check) - {check for check, _ in CASES} == set(WITHOUT_SCENARIO)


def test_every_snapshot_has_a_scenario() -> None:
    snapshots = {path.stem for path in SNAPSHOTS.glob("*.txt")}

    assert snapshots <= {f"{check}.{name}" for check, name in CASES}
