"""Which changes need the other sources of their namespace, and which sources those are."""

from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from foretell.kubernetes.findings import lookups
from foretell.kubernetes.findings.cluster import ClusterInput, RawFinding
from foretell.kubernetes.findings.lookup_keys import list_lookup_keys
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.findings.table import CheckEntry
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.inputs import InputFinder, Inputs
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.source_agents.walk.word_search import has_any_lookup_key
from foretell.model.finding import Check, Severity
from foretell.prose import compose
from foretell.system.cache_keys import encode
from foretell.system.isolation.sandbox import CopyingIsolation
from foretell.system.reads import Changes
from foretell.text.nested import FieldPath, replace_at
from tests.support.kubernetes.findings import compare_application, make, service, workload
from tests.support.kubernetes.lookups import list_unreliable_checks

POD = ("spec", "template")
CONTAINER = (*POD, "spec", "containers", 0)
NAMESPACE = LookupKey(namespace="shop")
API = workload(
    replicas=1, container={"env": [], "livenessProbe": {}, "resources": {}, "envFrom": []}
)
API = replace_at(API, {(*POD, "metadata"): {"labels": {"app": "api"}, "annotations": {}}})
ROLE = make("rbac.authorization.k8s.io/v1/Role", "reader", rules=[])
READS_PODS = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}
QUEUE = make("example.test/v1/Queue", "orders", spec={"size": 1})


def in_shop(item: KubeObject) -> KubeObject:
    return item | {"metadata": item["metadata"] | {"namespace": "shop"}}


def find_lookup_keys(
    item: KubeObject, path: FieldPath, value: Any, *known: KubeObject
) -> set[LookupKey]:
    edited = replace_at(item, {path: value})
    assert edited != item
    sides = ([*map(in_shop, (own, *known))] for own in (item, edited))
    return list_lookup_keys(*sides, validates=False)


@pytest.mark.parametrize(
    ("item", "path", "value"),
    [
        (API, (*POD, "metadata", "labels"), {"app": "api", "app.kubernetes.io/version": "2"}),
        (API, (*POD, "metadata", "annotations"), {"checksum/config": "abc"}),
        (API, (*CONTAINER, "livenessProbe"), {"httpGet": {"port": "web"}}),
        (API, (*CONTAINER, "env"), [{"name": "LEVEL", "value": "debug"}]),
        (API, (*CONTAINER, "resources"), {"limits": {"memory": "1Gi"}}),
        (ROLE, ("rules",), [READS_PODS]),
        (QUEUE, ("spec", "size"), 2),
    ],
)
def test_these_edits_need_no_namespace(item: KubeObject, path: FieldPath, value: Any) -> None:
    assert NAMESPACE not in find_lookup_keys(item, path, value)


@pytest.mark.parametrize(
    ("item", "path", "value"),
    [
        (API, (*POD, "metadata", "labels"), {"app": "next"}),
        (API, (*CONTAINER, "ports", 0, "name"), "http"),
        (API, (*CONTAINER, "envFrom"), [{"secretRef": {"name": "db"}}]),
        (service(), ("spec", "selector"), {"app": "next"}),
        (ROLE | {"rules": [READS_PODS]}, ("rules",), []),
    ],
)
def test_these_edits_need_the_namespace(item: KubeObject, path: FieldPath, value: Any) -> None:
    assert NAMESPACE in find_lookup_keys(item, path, value)


def test_a_selector_with_the_old_version_is_found() -> None:
    item = service() | {"metadata": {"name": "api", "labels": {"app.kubernetes.io/version": "v1"}}}
    lookup_keys = find_lookup_keys(
        item, ("metadata", "labels"), {"app.kubernetes.io/version": "v2"}
    )
    assert LookupKey(("selector", "app.kubernetes.io/version", "v1"), "shop") in lookup_keys


def test_a_key_that_is_called_image_is_no_image() -> None:
    assert NAMESPACE in find_lookup_keys(
        make("v1/ConfigMap", "a", data={"image": "a"}), ("data",), {}
    )


def test_a_deletion_needs_the_namespace() -> None:
    assert NAMESPACE in list_lookup_keys([in_shop(QUEUE)], [], validates=False)


def test_more_replicas_need_the_namespace_only_under_a_quota() -> None:
    quota = make("v1/ResourceQuota", "all", spec={"hard": {"pods": "3"}})
    lookup_keys = find_lookup_keys(API, ("spec", "replicas"), 9)
    assert LookupKey(namespace="shop", kind="ResourceQuota") in lookup_keys
    assert NAMESPACE not in lookup_keys
    assert NAMESPACE in find_lookup_keys(API, ("spec", "replicas"), 9, quota)


@pytest.mark.parametrize(
    ("text", "settings", "is_related_object"),
    [
        ("metadata:\n  name: a\n  namespace: shop\n", {}, True),
        ("spec:\n  targetNamespace: 'shop'\n", {}, True),
        ("kind: Service", {"namespace": "shop"}, True),
        ("namespace: {{ .Values.team }}", {"team": "shop"}, True),
        ("namespace: ${TEAM}", {"TEAM": "shop"}, True),
        ("", {"patch": 'metadata:\n  namespace: "shop"'}, True),
        ("- {op: add, path: /metadata/namespace, value: shop}", {}, True),
        ("local own = 'shop';\n{metadata: {namespace: own}}", {}, True),
        ("namespace: &ns shop", {}, True),
        ("namespace: {{ .Release.Namespace }}", {"title": "shop"}, False),
        ("namespace: shop-2\ndescription: beside the shop", {}, False),
        ("  parentRefs:\n  - name: a\n    namespace: shop\n  hosts: []\n", {}, False),
        ("", {"sourceRef": {"name": "a", "namespace": "shop"}}, False),
    ],
)
async def test_a_related_object_deploys_into_the_namespace(
    tmp_path: Path, text: str, settings: dict[str, Any], is_related_object: bool
) -> None:
    (tmp_path / "a.yaml").write_text(text)
    finder = InputFinder(Changes.from_files(tmp_path, tmp_path, ()), CopyingIsolation())
    sources = {"a": Inputs(frozenset({"a.yaml"}), settings=encode(settings))}
    selected = await finder.select(tmp_path, sources, partial(has_any_lookup_key, [NAMESPACE]))
    assert bool(selected) == is_related_object


def check_queue_size(cluster: Transition) -> Iterator[RawFinding]:
    """An example of a new check, which relates a custom resource to a workload."""
    for queue in cluster.head.list_kind(("example.test", "Queue")):
        if queue.value["spec"]["size"] > 1 and cluster.head.list_kind(("apps", "Deployment")):
            yield queue.report(Severity.NOTE, Check.REPLICAS, (), compose(t"too large"))


@pytest.mark.parametrize(
    ("declared", "missed"),
    [
        (lookups.NOTHING, [compose(t"too large")]),
        ((lambda update: update.surroundings,), []),
        ([lookups.on_nonroutine_edit(("example.test", "Queue"))], []),
    ],
)
def test_a_new_check_gets_the_objects_that_it_declares(
    declared: Sequence[lookups.Lookup], missed: list[str]
) -> None:
    cluster = ClusterInput(
        [compare_application([API, QUEUE], [API, QUEUE | {"spec": {"size": 2}}])]
    )

    assert list_unreliable_checks(cluster, [CheckEntry(check_queue_size, declared)]) == missed
