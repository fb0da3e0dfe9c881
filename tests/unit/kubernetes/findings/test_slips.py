"""Small slips that a cluster accepts or refuses late, and harmless changes that look similar."""

from base64 import b64encode
from typing import Any

import pytest

from foretell.kubernetes.findings.lookup_keys import list_lookup_keys
from foretell.kubernetes.findings.renames import is_typo
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.objects.identity import KubeObject
from tests.support.canary import assert_absent
from tests.support.kubernetes.findings import find, make, service, summarize, workload
from tests.support.kubernetes.references import RBAC, binding, ingress, mounter, reader

API, WEB = workload(), workload("storefront")
NO_PORT, NO_PODS = "missing-key-or-port", "empty-selector"
BILLING = make("v1/Namespace", "billing")
BOT = [workload(pod={"serviceAccountName": "bot"}), binding("bot")]
CLAIM = make("v1/PersistentVolumeClaim", "disk", spec={"storageClassName": "ssd"})
RETAINING = make("storage.k8s.io/v1/StorageClass", "ssd", reclaimPolicy="Retain")
INTERNAL = {"annotations": {"networking.gke.io/load-balancer-type": "Internal"}}
SOURCE_RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"


def ports(target: Any, *protocols: str) -> KubeObject:
    entries = [{"port": 80, "targetPort": target, "protocol": name} for name in protocols]
    return service(ports=entries)


def listener(protocol: str) -> KubeObject:
    port = {"name": "web", "containerPort": 3000, "protocol": protocol}
    return workload(container={"ports": [port]})


def config(namespace: str) -> KubeObject:
    return make("v1/ConfigMap", "flags", {"namespace": namespace})


def front(app: str, name: str = "front") -> KubeObject:
    return service(name, selector={"app": app})


def role(*verbs: str) -> KubeObject:
    rule = {"apiGroups": [""], "resources": ["pods"], "verbs": verbs}
    return make(f"{RBAC}/ClusterRole", "watcher", rules=[rule])


def balancer(metadata: Any = None, **spec: Any) -> KubeObject:
    return make("v1/Service", "api", metadata, spec={"type": "LoadBalancer", **spec})


def priority(name: str, *, is_default: bool = True) -> KubeObject:
    return make("scheduling.k8s.io/v1/PriorityClass", name, globalDefault=is_default)


def storage(name: str) -> KubeObject:
    annotations = {"storageclass.kubernetes.io/is-default-class": "true"}
    return make("storage.k8s.io/v1/StorageClass", name, {"annotations": annotations})


def with_sidecar(key: str = "containers", protocol: str = "TCP") -> KubeObject:
    sidecar = {"name": "proxy", "ports": [{"containerPort": 3000, "protocol": protocol}]}
    item = workload()
    item["spec"]["template"]["spec"].setdefault(key, []).append(sidecar)
    return item


def secret(text: str) -> KubeObject:
    return make("v1/Secret", "db", data={"password": b64encode(text.encode()).decode()})


def custom(kind: str, name: str = "main") -> KubeObject:
    return make(f"compute.example.com/v1/{kind}", name, spec={"size": 1})


CASES: dict[str, tuple[list[KubeObject], list[KubeObject], str]] = {
    "protocol of a name": ([API, service()], [API, ports("web", "UDP")], f"breaks {NO_PORT}"),
    "protocol of a pod": ([API, service()], [listener("UDP"), service()], f"breaks {NO_PORT}"),
    "protocol of a number": (
        [API, ports(3000, "TCP")],
        [API, ports(3000, "UDP")],
        f"note {NO_PORT}",
    ),
    "protocol on both": ([API, service()], [listener("UDP"), ports("web", "UDP")], ""),
    "second protocol": ([API, ports(3000, "TCP")], [API, ports(3000, "TCP", "UDP")], ""),
    "protocol that never held": ([API, ports("web", "UDP")], [API, ports("web", "SCTP")], ""),
    "moves to a typo": (
        [BILLING, config("billing")],
        [BILLING, config("biling")],
        "breaks missing-object",
    ),
    "starts in a typo": ([BILLING], [BILLING, config("biling")], "note missing-object"),
    "declared namespace": (
        [BILLING, config("billing")],
        [BILLING, make("v1/Namespace", "billings"), config("billings")],
        "",
    ),
    "everything moves": ([config("billing")], [config("billings")], ""),
    "other namespace": ([BILLING], [BILLING, config("billing-2")], "note missing-object"),
    "new selector": ([WEB], [WEB, front("storefrnt")], f"note {NO_PODS}"),
    "new namesake": ([API], [API, front("backend", "api")], f"note {NO_PODS}"),
    "new selector takes over": (
        [WEB, service(), ingress()],
        [WEB, service(), front("storefrnt"), ingress("front")],
        f"breaks {NO_PODS}",
    ),
    "right selector": ([WEB], [WEB, front("storefront")], ""),
    "pods of an operator": ([WEB], [WEB, front("postgres")], ""),
    "new port name": ([API], [API, service(target="http")], f"note {NO_PORT}"),
    "new port number": ([API], [API, service(target=8080)], f"note {NO_PORT}"),
    "new port takes over": (
        [API, service(), ingress()],
        [API, service(), service("next", "http"), ingress("next")],
        f"breaks {NO_PORT}",
    ),
    "port in an argument": (
        [],
        [workload(container={"args": ["--metrics=:9090"]}), service(target=9090)],
        "",
    ),
    "no declared ports": ([], [workload(container={"ports": []}), service(target=9090)], ""),
    "fewer verbs": ([*BOT, role("get", "list")], [*BOT, role("get")], "note lost-permissions"),
    "all verbs": ([*BOT, role("get")], [*BOT, role("*")], "note more-privileges"),
    "unused role": ([API, role("get", "list")], [API, role("get")], ""),
    "a new version needs less": (
        [*BOT, role("get", "list")],
        [
            workload(pod={"serviceAccountName": "bot"}, container={"image": "api:2"}),
            binding("bot"),
            role("get"),
        ],
        "",
    ),
    "load balancer": ([service()], [service(type="LoadBalancer")], "note exposed"),
    "no longer internal": ([balancer(INTERNAL)], [balancer()], "note exposed"),
    "becomes internal": ([balancer()], [balancer(INTERNAL)], ""),
    "all sources": (
        [balancer(loadBalancerSourceRanges=["10.0.0.0/8"])],
        [balancer(loadBalancerSourceRanges=["0.0.0.0/0"])],
        "note exposed",
    ),
    "all sources in an annotation": (
        [balancer({"annotations": {SOURCE_RANGES: "10.0.0.0/8"}})],
        [balancer({"annotations": {SOURCE_RANGES: "0.0.0.0/0, 10.0.0.0/8"}})],
        "note exposed",
    ),
    "second priority": ([priority("a")], [priority("a"), priority("b")], "fails several-defaults"),
    "other priority": ([priority("a")], [priority("a", is_default=False), priority("b")], ""),
    "second storage": ([storage("a")], [storage("a"), storage("b")], "note several-defaults"),
    "third storage": (list(map(storage, "ab")), list(map(storage, "abc")), ""),
    "shared port": ([API], [with_sidecar()], "note duplicate-port"),
    "port for UDP": ([API], [with_sidecar(protocol="UDP")], ""),
    "port of an init container": ([API], [with_sidecar("initContainers")], ""),
    "newline": ([secret("old")], [secret("new\n")], "note trailing-newline"),
    "newline in a variable": (
        [],
        [secret("new\n"), reader("db", "secretRef")],
        "note trailing-newline",
    ),
    "newline in a file": ([], [secret("new\n"), mounter({"secret": {"secretName": "db"}})], ""),
    "newline as before": ([secret("old\n")], [secret("new\n")], ""),
    "several lines": ([secret("old")], [secret("a\nb\n")], ""),
    "deleted claim": ([API, CLAIM], [API], "note lost-data"),
    "retained volume": ([RETAINING, CLAIM], [RETAINING], ""),
    "emptyDir": (
        [mounter({"persistentVolumeClaim": {"claimName": "disk"}})],
        [mounter({"emptyDir": {}})],
        "note lost-data",
    ),
    "kind": ([custom("Router")], [custom("Ruoter")], "fails unknown-kind"),
    "case of a kind": (
        [custom("Router")],
        [custom("Router"), custom("router", "edge")],
        "fails unknown-kind",
    ),
    "similar kind": ([custom("Router")], [custom("Router"), custom("Route")], "note unknown-kind"),
    "other kind": ([custom("Router")], [custom("Network")], ""),
}


@pytest.mark.parametrize(("before", "after", "expected"), CASES.values(), ids=CASES)
def test_case(before: list[KubeObject], after: list[KubeObject], expected: str) -> None:
    assert ", ".join(summarize(find(before, after))) == expected


@pytest.mark.parametrize("ends", [("", "-2"), ("-eu", "-us"), ("-ro", "-rw"), ("-east", "-west")])
def test_siblings_are_no_typos(ends: tuple[str, str]) -> None:
    assert not is_typo(*(f"billing{end}" for end in ends))


@pytest.mark.parametrize(
    ("image", "is_valid"),
    [
        *((image, False) for image in ("api:", "/api:2", "api:<nil>", "api:2+1", "api:1:2")),
        *((image, True) for image in ("hub:5000/api:2@sha256:ab", "[::1]:5000/api", "api:${A:=1}")),
        *((image, False) for image in (":placeholder-tag", "${REPO}:", "api:1:placeholder-tag")),
        *((image, True) for image in ("placeholder-repo:placeholder-tag", "hub:${PORT}${PATH}:1")),
    ],
)
def test_image_name(image: str, is_valid: bool) -> None:
    findings = find([API], [workload(container={"image": image})])
    assert summarize(findings) == ([] if is_valid else ["breaks refused-pods"])


def test_newline_finding_has_no_value() -> None:
    canary = "Zq8vK2mXw9Lp4TnR7yHc"
    (finding,) = find([secret(canary)], [secret(f"{canary}\n")])
    assert finding.message == "The value of `password` in Secret/db ends with a newline"
    assert_absent(canary, repr(finding))


def test_new_class_renders_the_sources_with_other_defaults() -> None:
    assert LookupKey(("PriorityClass", "globalDefault")) in list_lookup_keys(
        [], [priority("a")], validates=False
    )
