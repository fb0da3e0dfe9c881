"""Selectors, autoscalers, budgets, traffic and restarts."""

from typing import Any

import pytest

from foretell.kubernetes.findings.lookup_keys import list_lookup_keys
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.objects.identity import KubeObject
from foretell.text.nested import FieldPath, replace_at
from tests.support.kubernetes.findings import find, make, service, summarize, workload

API, RELABELED = workload(), workload(labels={"app": "backend"})
NEW_IMAGE = {"image": "api:2"}
PODS = {"matchLabels": {"app": "api"}}
REQUESTS = {"resources": {"requests": {"cpu": "1"}}}
ENV = {"envFrom": [{"configMapRef": {"name": "flags"}}]}
OLD, NEW = (make("v1/ConfigMap", "flags", data={"beta": text}) for text in ("no", "yes"))
EMPTY, NO_PORT = "breaks empty-selector", "breaks missing-key-or-port"
BLOCKED = "breaks disruption-budget"


def scaler(name: str = "auto", **spec: Any) -> KubeObject:
    spec["scaleTargetRef"] = {"kind": "Deployment", "name": "api"}
    return make("autoscaling/v2/HorizontalPodAutoscaler", name, spec=spec)


def budget(name: str = "spare", **spec: Any) -> KubeObject:
    return make("policy/v1/PodDisruptionBudget", name, spec={"selector": PODS, **spec})


def policy(direction: str, **spec: Any) -> KubeObject:
    spec |= {"podSelector": PODS, "policyTypes": [direction]}
    return make("networking.k8s.io/v1/NetworkPolicy", "fence", spec=spec)


def route(name: str) -> KubeObject:
    rules = [{"host": "a.example", "http": {"paths": [{"path": "/"}]}}]
    return make("networking.k8s.io/v1/Ingress", name, spec={"rules": rules})


def with_port(**port: Any) -> KubeObject:
    return workload(container={"ports": [port]})


def with_disk(replicas: int) -> list[KubeObject]:
    volumes = [{"name": "disk", "persistentVolumeClaim": {"claimName": "disk"}}]
    claim = make("v1/PersistentVolumeClaim", "disk", spec={"accessModes": ["ReadWriteOnce"]})
    return [claim, workload(pod={"volumes": volumes}, replicas=replicas)]


SCALED = workload(container=REQUESTS)
PROBE = {"readinessProbe": {"tcpSocket": {"port": 3000}}}
MOVED = {"ports": [{"name": "web", "containerPort": 4000}]}
FENCE = policy("Ingress", ingress=[{"ports": [{"port": 3000}]}])
QUOTA = make("v1/ResourceQuota", "share", spec={"hard": {"requests.cpu": "2"}})
MONITOR = make(
    "monitoring.coreos.com/v1/PodMonitor",
    "metrics",
    spec={"selector": PODS, "podMetricsEndpoints": [{"port": "web"}]},
)
AFFINITY = {"requiredDuringSchedulingIgnoredDuringExecution": [{"labelSelector": PODS}]}
FOLLOWER = workload("cache", pod={"affinity": {"podAffinity": AFFINITY}})


def admitting(key: str, *apps: str) -> KubeObject:
    peers = [{key: {"matchLabels": {"app": app}}} for app in apps]
    spec = {"podSelector": {}, "ingress": [{"from": peers}]}
    return make("networking.k8s.io/v1/NetworkPolicy", "door", spec=spec)


def namespace(app: str) -> KubeObject:
    return make("v1/Namespace", "edge", {"labels": {"app": app}})


def stateful(name: str = "api", **fields: Any) -> KubeObject:
    claims = [{"metadata": {"name": "data"}}]
    return workload(name, volumeClaimTemplates=claims, **fields) | {"kind": "StatefulSet"}


CASES: dict[str, tuple[list[KubeObject], list[KubeObject], list[str]]] = {
    "pods lose the label": ([API, service()], [RELABELED, service()], [EMPTY]),
    "pods go": ([API, service()], [service()], [EMPTY]),
    "both change": ([API, service()], [RELABELED, service(selector={"app": "backend"})], []),
    "it had no pods": ([service()], [service(selector={"app": "other"})], []),
    "label from a variable": ([API, service()], [API, service(selector={"app": "${APP}"})], []),
    "pods of an operator": (
        [API, service()],
        [make("example.com/v1/Cache", "redis"), service(selector={"app": "redis"})],
        ["note empty-selector"],
    ),
    "second backend": (
        [API, service()],
        [API, workload("worker", labels={"app": "api"}), service()],
        ["note wider-selector"],
    ),
    "port name": ([API, service()], [with_port(name="main"), service()], [NO_PORT]),
    "port number": (
        [API, service(target=3000)],
        [with_port(containerPort=4000), service(target=3000)],
        [NO_PORT],
    ),
    "undeclared number": ([API, service(target=3000)], [with_port(), service(target=3000)], []),
    "probe": (
        [API],
        [workload(container={"livenessProbe": {"httpGet": {"port": "x"}}})],
        [NO_PORT],
    ),
    "budget loses pods": ([API, budget()], [RELABELED, budget()], [EMPTY]),
    "budget outlives pods": ([API, budget()], [budget()], []),
    "no room": (
        [workload(replicas=5), budget(minAvailable="80%")],
        [workload(replicas=4), budget(minAvailable="80%")],
        [BLOCKED],
    ),
    "never had room": ([API, budget(minAvailable=1)], [API, budget(maxUnavailable=0)], []),
    "room from an autoscaler": (
        [SCALED, scaler(minReplicas=2)],
        [SCALED, scaler(minReplicas=2), budget(minAvailable=1)],
        [],
    ),
    "two budgets": ([API, budget()], [API, budget(), budget("second")], [BLOCKED]),
    "request goes": ([SCALED, scaler()], [API, scaler()], ["breaks autoscaler"]),
    "two autoscalers": ([SCALED, scaler()], [SCALED, scaler(), scaler("b")], ["breaks autoscaler"]),
    "replicas go": ([workload(replicas=4)], [API], ["note replicas"]),
    "replicas compete": (
        [SCALED, scaler()],
        [workload(container=REQUESTS, replicas=2), scaler()],
        ["note replicas"],
    ),
    "no DNS": ([API], [API, policy("Egress")], ["note network-policy"]),
    "DNS": (
        [API],
        [API, policy("Egress", egress=[{"ports": [{"port": 53, "protocol": "UDP"}]}])],
        [],
    ),
    "first ingress policy": ([API], [API, policy("Ingress")], ["note network-policy"]),
    "load balancer": ([service(type="LoadBalancer")], [service()], ["note lost-address"]),
    "same route": ([route("a")], [route("a"), route("b")], ["note duplicate-route"]),
    "unit": (
        [API],
        [workload(container={"resources": {"limits": {"memory": "64m"}}})],
        ["breaks wrong-unit"],
    ),
    "one node": (with_disk(1), with_disk(2), ["note shared-claim"]),
    "downtime": (
        [API],
        [workload(container=NEW_IMAGE, strategy={"type": "Recreate"})],
        ["note downtime"],
    ),
    "partition": (
        [stateful()],
        [
            stateful(
                container=NEW_IMAGE, replicas=2, updateStrategy={"rollingUpdate": {"partition": 2}}
            )
        ],
        ["note no-restart"],
    ),
    "no pods": ([API], [workload(replicas=0)], ["note downtime"]),
    "new claims": ([stateful()], [stateful("store")], ["note recreated"]),
    "old pod has the claim": (
        with_disk(1),
        [with_disk(1)[0], replace_at(with_disk(1)[1], {("spec", "template", "metadata"): {}})],
        ["note shared-claim"],
    ),
    "old pod lacks the claim": ([workload(replicas=1)], with_disk(1), []),
    "probe stays behind": (
        [workload(container=PROBE)],
        [workload(container=PROBE | MOVED)],
        [NO_PORT],
    ),
    "probe of a second port": (
        [workload(container=PROBE)],
        [workload(container=PROBE | MOVED | {"args": ["--health=:3000"]})],
        [],
    ),
    "port from an argument": (
        [workload(container={"args": ["--admin=:81"]}), service()],
        [workload(container={"args": ["--admin=:81"]}), service(target=81)],
        [],
    ),
    "monitored port": ([API, MONITOR], [with_port(name="main"), MONITOR], [NO_PORT]),
    "allowed port": ([API, FENCE], [workload(container=MOVED), FENCE], ["breaks network-policy"]),
    "all ports allowed": (
        [API, policy("Ingress", ingress=[{}])],
        [workload(container=MOVED), policy("Ingress", ingress=[{}])],
        [],
    ),
    "policy goes": ([API, FENCE], [API], ["note network-policy"]),
    "namespace loses the label": (
        [namespace("api"), admitting("namespaceSelector", "api")],
        [namespace("backend"), admitting("namespaceSelector", "api")],
        [EMPTY],
    ),
    "another peer matches": (
        [API, admitting("podSelector", "api", "backend")],
        [RELABELED, admitting("podSelector", "api", "backend")],
        [],
    ),
    "affinity": ([API, FOLLOWER], [RELABELED, FOLLOWER], [EMPTY]),
    "budget misses a new name": ([API, budget()], [workload("shop"), budget()], [EMPTY]),
    "tight budget is renamed": (
        [API, budget(minAvailable=1)],
        [API, budget("tight", minAvailable=1)],
        [],
    ),
    "autoscaler goes": ([SCALED, scaler()], [SCALED], ["note autoscaler"]),
    "quota is full": ([QUOTA], [QUOTA, workload(container=REQUESTS, replicas=2)], []),
    "one pod is over the quota": (
        [QUOTA],
        [QUOTA, workload(container={"resources": {"requests": {"cpu": 3}}}, replicas=1)],
        [],
    ),
    "over the quota": (
        [QUOTA],
        [QUOTA, workload(container=REQUESTS, replicas=3)],
        ["note refused-pods"],
    ),
    "new load balancer": (
        [service(type="LoadBalancer")],
        [service("edge", type="LoadBalancer")],
        ["note lost-address"],
    ),
    "many CPUs": (
        [API],
        [workload(container={"resources": {"requests": {"cpu": 250}}})],
        ["note wrong-unit"],
    ),
    "tiny claim": (
        [],
        [
            make(
                "v1/PersistentVolumeClaim", "disk", spec={"resources": {"requests": {"storage": 5}}}
            )
        ],
        ["note wrong-unit"],
    ),
    "root": (
        [API],
        [workload(pod={"securityContext": {"runAsNonRoot": True, "runAsUser": 0}})],
        ["breaks refused-pods"],
    ),
    "paused": ([API], [workload(container=NEW_IMAGE, paused=True)], ["note no-restart"]),
}


@pytest.mark.parametrize(("before", "after", "expected"), CASES.values(), ids=CASES)
def test_case(before: list[KubeObject], after: list[KubeObject], expected: list[str]) -> None:
    assert summarize(find(before, after)) == expected


@pytest.mark.parametrize(
    ("after", "expected"),
    [
        (workload(container=ENV), "no-restart"),
        (workload(container=ENV | {"imagePullPolicy": "IfNotPresent"}, replicas=2), "no-restart"),
        (workload(container=ENV | NEW_IMAGE), "restart"),
    ],
)
def test_changed_config_needs_a_restart(after: KubeObject, expected: str) -> None:
    findings = find([OLD, workload(container=ENV)], [NEW, after])
    assert [item.check for item in findings] == [expected]


def test_nothing_is_predicted_for_a_workload_that_relies_on_reloader() -> None:
    web = workload(container=ENV, metadata={"annotations": {"reloader.stakater.com/auto": "true"}})
    assert not find([OLD, web], [NEW, web])


def list_paths(value: Any, path: FieldPath = ()) -> list[FieldPath]:
    children = (
        value.items()
        if isinstance(value, dict)
        else enumerate(value)
        if isinstance(value, list)
        else ()
    )
    return [path, *(item for key, child in children for item in list_paths(child, (*path, key)))]


@pytest.mark.slow
@pytest.mark.parametrize("wrong", ["text", [{"a": []}]], ids=repr)
def test_fields_of_any_type_are_tolerated(wrong: Any) -> None:
    egress = [{"to": [{"podSelector": PODS}], "ports": [{"port": 53}]}]
    objects = [
        workload(container=ENV | REQUESTS | PROBE | {"args": ["$(A)"]}, replicas=2),
        *(QUOTA, MONITOR, FENCE | {"metadata": {"name": "gate"}}),
        *(
            service(),
            scaler(minReplicas=1),
            budget(minAvailable=1),
            policy("Egress", egress=egress),
        ),
    ]
    for index, item in enumerate(objects):
        for path in list_paths(item["spec"], ("spec",)):
            find(
                objects, [*objects[:index], replace_at(item, {path: wrong}), *objects[index + 1 :]]
            )


@pytest.mark.parametrize(
    ("after", "has_related_sources"), [(workload(container=NEW_IMAGE), False), (RELABELED, True)]
)
def test_a_change_of_images_alone_has_no_related_sources(
    after: KubeObject, has_related_sources: bool
) -> None:
    sides = ([item | {"metadata": {"name": "api", "namespace": "app"}}] for item in (API, after))
    assert (
        LookupKey(namespace="app") in list_lookup_keys(*sides, validates=False)
    ) == has_related_sources


def test_a_null_in_the_selector_of_a_new_service_is_tolerated() -> None:
    api = workload(labels={"name": "api"})
    assert not summarize(find([api], [api, service(selector={"app": None})]))


def test_the_probe_of_a_workload_without_pods_breaks_nothing() -> None:
    probe = {"readinessProbe": {"httpGet": {"port": "http"}}}
    assert not summarize(find([workload(replicas=0)], [workload(container=probe, replicas=0)]))


@pytest.mark.parametrize("template", [None, {"spec": {"containers": []}}])
def test_a_workload_without_containers_does_not_restart(template: Any) -> None:
    assert "restart" not in [item.check for item in find([API], [workload(template=template)])]


@pytest.mark.parametrize(
    ("mode", "has_condition"), [("ReadWriteOnce", True), ("ReadWriteOncePod", False)]
)
def test_a_rollout_hangs_on_one_node_only_with_a_claim_for_one_pod(
    mode: str, has_condition: bool
) -> None:
    claim, old = with_disk(1)
    claim = replace_at(claim, {("spec", "accessModes"): [mode]})
    new = replace_at(old, {("spec", "template", "metadata"): {}})

    (finding,) = (item for item in find([claim, old], [claim, new]) if item.check == "shared-claim")

    assert ("on another node" in finding.message) is has_condition


@pytest.mark.parametrize(
    ("after", "expected"),
    [
        ([], "Service/api loses the pods of Deployment/api, which this change deletes"),
        ([workload("web")], "Service/api loses the pods of Deployment/api, which this change"),
        (
            [workload(labels={"app": "web"})],
            "The selector of Service/api no longer matches Deployment/api",
        ),
    ],
)
def test_a_service_loses_its_backend(after: list[KubeObject], expected: str) -> None:
    findings = find([API, service()], [*after, service()])
    (finding,) = (finding for finding in findings if finding.check == "empty-selector")
    assert finding.severity == "breaks"
    assert finding.message.startswith(expected)
