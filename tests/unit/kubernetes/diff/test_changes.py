"""Describe the changes of objects."""

from base64 import b64encode
from random import Random
from typing import Any

import pytest

from foretell.kubernetes.diff import CompareOptions, IgnoreRule, compare, make_kind_result
from foretell.model.digest import Key
from foretell.model.results.change import Action
from foretell.model.results.result import Kind, KindResult
from foretell.model.status.summary import count_changes
from tests.support.kubernetes.manifests import (
    config_map,
    deployment,
    diff,
    list_change_tags,
    list_changes,
    secret,
    stream,
)


def test_two_empty_sides_are_empty() -> None:
    result = compare("", "# nothing\n---\n")
    assert (result.empty, result.deletes_everything, result.changes) == (True, False, ())


def test_quoting_key_order_and_folding_are_no_change() -> None:
    flow = "{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {a: '1', b: \"yes\"}}"
    block = (
        "kind: ConfigMap\napiVersion: v1\nmetadata:\n    name: c\n"
        'data:\n    b: >-\n        yes\n    a: "1"\n'
    )
    result = compare(flow, block)
    assert not result.changes
    assert result.base == result.head == compare(flow, block).base


def test_number_instead_of_text_is_a_change() -> None:
    assert list_changes(diff([config_map("c", a=1)], [config_map("c", a="1")])) == [
        ("modify", "n/c")
    ]
    assert list_changes(diff([config_map("c", a=1)], [config_map("c", a=True)])) == [
        ("modify", "n/c")
    ]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"ports": [{"port": 53, "protocol": "TCP"}, {"port": 53, "protocol": "UDP"}]},
         {"ports": [{"port": 53, "protocol": "TCP"}]}),
        ({"labels": {"a": "1", "b": "2"}}, {"labels": {"a": "1"}}),
        ({"selector": {"a": "b"}}, {"selector": []}),
        ({"selector": {}}, {"selector": []}),
    ],
)  # fmt: skip
def test_removal_is_always_shown(before: dict[str, Any], after: dict[str, Any]) -> None:
    result = diff([deployment(**before)], [deployment(**after)])
    assert result.changes[0].deletions > 0


def test_hook_has_a_diff_and_a_tag_with_its_phase() -> None:
    def job(image: str) -> dict[str, Any]:
        metadata = {"name": "m", "annotations": {"helm.sh/hook": "pre-upgrade"}}
        return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": {"i": image}}

    result = diff([job("m:1"), deployment()], [deployment(), job("m:2")])
    assert [change.tags for change in result.changes] == [("hook: pre-upgrade",)]
    assert "+  i: m:2" in result.changes[0].diff
    assert (result.additions, result.deletions, result.diff) == (1, 1, result.changes[0].diff)


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        ("helm.sh/resource-policy", "keep"),
        ("helm.sh/resource-policy", " Keep"),
        ("argocd.argoproj.io/sync-options", "Replace=true, Prune=false"),
        ("kustomize.toolkit.fluxcd.io/prune", "disabled"),
    ],
)
def test_kept_object_is_not_counted_as_deleted(annotation: str, value: str) -> None:
    annotated = deployment() | {"metadata": {"name": "d", "annotations": {annotation: value}}}
    result = diff([annotated, config_map("c")], [])
    assert [change.tags[:1] for change in result.changes] == [(), ("kept",)]
    assert result.changes[1].tags[1:] == (result.changes[1].reason,)
    assert (count_changes(result.changes).kept, count_changes(result.changes).delete) == (1, 1)
    assert not result.deletes_everything
    assert diff([config_map("c")], []).deletes_everything


def test_custom_resource_that_comes_with_its_crd_is_not_validated() -> None:
    names = {"kind": "Widget", "plural": "widgets"}
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
           "metadata": {"name": "widgets.acme.test"},
           "spec": {"group": "acme.test", "names": names, "scope": "Namespaced"}}  # fmt: skip
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "new"}}
    widget: dict[str, Any] = {"apiVersion": "acme.test/v1", "kind": "Widget"}
    widget["metadata"] = {"name": "w", "namespace": "new"}

    def get_tags(before: list[Any]) -> tuple[str, ...]:
        changes = diff(before, [crd, namespace, widget]).changes
        return next(change.tags for change in changes if change.kind == "Widget")

    assert get_tags([]) == ("not validated: its CRD and namespace are created by this change",)
    assert get_tags([namespace]) == ("not validated: its CRD is created by this change",)
    assert get_tags([crd]) == ()


@pytest.mark.slow
def test_warns_if_a_smaller_diff_may_exist() -> None:
    before, after = (
        config_map("c", text="".join(Random(seed).choices(["a\n", "b\n", "c\n"], k=40_000)))
        for seed in (1, 2)
    )
    result = diff([before], [after])
    assert result.warnings == ("ConfigMap/n/c: the diff may show unchanged lines as changed",)


def test_secret_with_values_hidden_by_the_server_is_unknown() -> None:
    hidden = secret(data={"p": "+++++++++", "q": "++++++++++"})
    result = diff([hidden], [hidden])
    assert (result.changes, result.incomparable, result.has_changes) == ((), 1, None)
    assert result.warnings == (
        "it is unknown whether Secret/n/s changes: Argo CD hides its values",
    )


def test_tracking_id_of_argo_cd_is_no_change() -> None:
    annotation = "argocd.argoproj.io/tracking-id"

    def with_id(value: str) -> dict[str, Any]:
        return deployment() | {"metadata": {"name": "d", "annotations": {annotation: value}}}

    assert not diff(
        [with_id("web:apps/Deployment:n/d")], [with_id("t:apps/Deployment:n/d")]
    ).changes
    assert diff([with_id("mine")], [with_id("yours")]).has_changes
    # The tracking ID of an object with a generateName has no name.
    assert not diff([with_id("web:batch/Job:n/")], [with_id("t:batch/Job:n/")]).changes


@pytest.mark.parametrize(
    "unset",
    [
        {"creationTimestamp": None},
        {"labels": {}},
        {"annotations": None},
        {"namespace": ""},
        {"finalizers": []},
    ],
)
def test_empty_metadata_is_no_change(unset: dict[str, Any]) -> None:
    def with_metadata(metadata: dict[str, Any]) -> dict[str, Any]:
        header = {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "d"} | metadata,
        }
        return header | {"spec": {"template": {"metadata": metadata, "spec": {}}}}

    bare = with_metadata({})
    del bare["spec"]["template"]["metadata"]
    assert not diff([with_metadata(unset)], [bare]).changes


def test_equal_quantities_are_shown_and_not_counted() -> None:
    def with_limits(cpu: Any, memory: str) -> dict[str, Any]:
        container = {"name": "c", "resources": {"limits": {"cpu": cpu, "memory": memory}}}
        return deployment(template={"spec": {"containers": [container]}})

    result = diff([with_limits(0.5, "1Gi")], [with_limits("500m", "1024Mi")])
    assert list_change_tags(result) == [(Action.NO_OP, ("equal quantity",))]
    assert not result.has_changes
    assert diff([with_limits(0.5, "1Gi")], [with_limits("501m", "1024Mi")]).has_changes


def test_text_that_looks_like_a_quantity_is_text() -> None:
    assert list_changes(diff([config_map("c", q="0.5")], [config_map("c", q="500m")]))


def test_status_counts_only_in_custom_kinds() -> None:
    def with_status(api_version: str) -> dict[str, Any]:
        return {
            "apiVersion": api_version,
            "kind": "X",
            "metadata": {"name": "x"},
            "status": {"a": 1},
        }

    def without_status(api_version: str) -> dict[str, Any]:
        return {key: item for key, item in with_status(api_version).items() if key != "status"}

    for api_version in ("v1", "apiextensions.k8s.io/v1"):
        result = diff([with_status(api_version)], [without_status(api_version)])
        assert list_change_tags(result) == [(Action.NO_OP, ("status",))]
        assert result.has_changes is False
    assert diff([with_status("acme.test/v1")], [without_status("acme.test/v1")]).has_changes


@pytest.mark.parametrize(
    ("field", "empty"),
    [("nodeSelector", None), ("tolerations", []), ("nodeSelector", {}), ("selector", {"a": None})],
)
def test_empty_fields_are_shown_and_not_counted(field: str, empty: Any) -> None:
    bare = {"selector": {}} if field == "selector" else {}
    for sides in (({field: empty}, bare), (bare, {field: empty})):
        result = diff(*([deployment(**side)] for side in sides))
        ((action, tags, text),) = [
            (change.action, change.tags, change.diff) for change in result.changes
        ]
        assert (action, tags) == (Action.NO_OP, ("empty fields",))
        assert field in text


def test_empty_field_can_be_a_change() -> None:
    volume = {"volumes": [{"name": "a", "emptyDir": {}}]}
    assert diff([deployment(**volume)], [deployment(volumes=[{"name": "a"}])]).has_changes
    assert diff([config_map("c", a=None)], [config_map("c")]).has_changes
    custom = {"apiVersion": "acme.test/v1", "kind": "X", "metadata": {"name": "x"}}
    assert diff([custom | {"spec": {"a": []}}], [custom | {"spec": {}}]).has_changes


def test_reordered_list_has_a_tag() -> None:
    result = diff([deployment(args=["a", "b"])], [deployment(args=["b", "a"])])
    assert list_change_tags(result) == [(Action.MODIFY, ("reordered",))]


@pytest.mark.parametrize(
    ("before", "after"),
    [("a \nb\n", "a\nb\n"), ("a\nb\n", "a\nb"), ("a\n\tb\n", "a\n  b\n"), ("a\r\nb\n", "a\nb\n")],
)
def test_change_of_white_space_has_a_tag(before: str, after: str) -> None:
    (change,) = diff([config_map("c", k=before)], [config_map("c", k=after)]).changes
    assert (change.action, change.tags) == (Action.MODIFY, ("white space",))


def deployment_with_cpus(*cpus: Any) -> dict[str, Any]:
    containers = [
        {"name": f"c{n}", "resources": {"limits": {"cpu": cpu}}} for n, cpu in enumerate(cpus)
    ]
    return deployment(template={"spec": {"containers": containers}})


def test_change_of_labels_alone_has_a_tag() -> None:
    def with_label(version: str, cpu: Any) -> dict[str, Any]:
        value = deployment_with_cpus(cpu)
        value["metadata"] = {"name": "d", "labels": {"helm.sh/chart": f"web-{version}"}}
        return value

    (change,) = diff([with_label("1", 1)], [with_label("2", 1)]).changes
    assert (change.action, change.tags) == (Action.MODIFY, ("labels",))
    (change,) = diff([with_label("1", 1)], [with_label("2", "1000m")]).changes
    assert change.tags == ("equal quantity", "labels")
    (change,) = diff([with_label("1", 1)], [with_label("2", 2)]).changes
    assert change.tags == ()


def test_change_of_pod_metadata_alone_has_a_tag() -> None:
    def with_checksum(checksum: str, image: str) -> dict[str, Any]:
        metadata = {"annotations": {"checksum/config": checksum}}
        return deployment(template={"metadata": metadata, "spec": {"containers": [image]}})

    (change,) = diff([with_checksum("1", "a")], [with_checksum("2", "a")]).changes
    assert (change.action, change.tags) == (Action.MODIFY, ("pod metadata",))
    (change,) = diff([with_checksum("1", "a")], [with_checksum("2", "b")]).changes
    assert change.tags == ()


def test_labels_of_a_namespace_are_not_a_minor_change() -> None:
    def namespace(level: str) -> dict[str, Any]:
        labels = {"pod-security.kubernetes.io/enforce": level}
        return {
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {"name": "n", "labels": labels},
        }

    assert diff([namespace("baseline")], [namespace("privileged")]).changes[0].tags == ()


def test_several_tags_may_explain_a_change() -> None:
    reordered = deployment_with_cpus("500m", "2")
    reordered["spec"]["template"]["spec"]["containers"].reverse()
    (change,) = diff([deployment_with_cpus(0.5, 2)], [reordered]).changes
    assert (change.action, change.tags) == (Action.MODIFY, ("equal quantity", "reordered"))


def test_one_tag_is_enough_if_it_explains_the_change() -> None:
    sides = [config_map("c") | {"metadata": {"name": "c", "labels": {"a": text}}}
             for text in ("a b", "a  b")]  # fmt: skip
    assert diff(sides[:1], sides[1:]).changes[0].tags == ("labels",)


@pytest.mark.parametrize(
    ("kind", "field", "old", "new", "tags"),
    [
        ("apps/v1 Deployment", "selector", {"a": "b"}, {"a": "c"}, ("recreate: spec.selector",)),
        ("apps/v1 Deployment", "replicas", 1, 2, ()),
        ("apps/v1 StatefulSet", "volumeClaimTemplates", [{"a": 1}], [{"a": 2}],
         ("recreate: spec.volumeClaimTemplates",)),
        ("apps/v1 StatefulSet", "podManagementPolicy", None, "OrderedReady", ()),
        ("v1 Service", "clusterIP", "10.0.0.1", "None", ("recreate: spec.clusterIP",)),
        ("v1 Service", "clusterIP", "10.0.0.1", "", ()),
        ("batch/v1 Job", "template", {"a": 1}, {"a": 2}, ("recreate: spec.template",)),
        ("v1 PersistentVolumeClaim", "storageClassName", "a", "b",
         ("recreate: spec.storageClassName",)),
        ("v1 PersistentVolumeClaim", "resources", {"requests": {"storage": "1Gi"}},
         {"requests": {"storage": "2Gi"}}, ()),
        ("v1 PersistentVolumeClaim", "resources", {"requests": {"storage": "1Gi"}},
         {"requests": {"storage": "1000Mi"}}, ("recreate: spec.resources.requests.storage",)),
        ("v1 ResourceQuota", "scopeSelector", {"a": "b"}, {"a": "c"}, ()),
        ("acme.test/v1 Deployment", "selector", {"a": "b"}, {"a": "c"}, ()),
    ],
)  # fmt: skip
def test_change_of_an_immutable_field_recreates_the_object(
    kind: str, field: str, old: Any, new: Any, tags: tuple[str, ...]
) -> None:
    api_version, name = kind.split()
    header = {"apiVersion": api_version, "kind": name, "metadata": {"name": "x"}}
    sides = [header | {"spec": {} if value is None else {field: value}} for value in (old, new)]
    assert [change.tags for change in diff([sides[0]], [sides[1]]).changes] == [tags]


def test_reordering_an_immutable_list_recreates_the_object() -> None:
    def stateful_set(*names: str, size: str = "1Gi") -> dict[str, Any]:
        claims = [{"name": name, "spec": {"resources": {"requests": {"storage": size}}}}
                  for name in names]  # fmt: skip
        return deployment(volumeClaimTemplates=claims) | {"kind": "StatefulSet"}

    (change,) = diff([stateful_set("a", "b")], [stateful_set("b", "a")]).changes
    assert change.tags == ("reordered", "recreate: spec.volumeClaimTemplates")
    equivalent = stateful_set("a", size="1024Mi")
    equivalent["spec"]["replicas"] = 5
    (change,) = diff([stateful_set("a")], [equivalent]).changes
    assert change.tags == ()


def test_key_in_a_map_may_have_the_name_of_a_field_with_a_default() -> None:
    before, after = (
        config_map("c", **content) | {"immutable": True} for content in ({}, {"protocol": "TCP"})
    )
    assert diff([before], [after]).changes[0].tags == ("recreate: data",)


def test_hook_is_never_recreated() -> None:
    def pod(image: str) -> dict[str, Any]:
        metadata = {"name": "t", "annotations": {"helm.sh/hook": "test"}}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"a": image}}

    assert [change.tags for change in diff([pod("1")], [pod("2")]).changes] == [("hook: test",)]


def test_object_with_a_generated_name_is_never_recreated() -> None:
    def job(image: str) -> dict[str, Any]:
        header = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"generateName": "m-"}}
        return header | {"spec": {"template": {"image": image}}}

    assert [change.tags for change in diff([job("a")], [job("b")]).changes] == [()]


def webhook(bundle: str, **extra: str) -> dict[str, Any]:
    return {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "w"},
        "webhooks": [{"clientConfig": {"caBundle": bundle}, **extra}],
    }


def test_nothing_is_suppressed_without_an_ignore_rule() -> None:
    assert list_changes(diff([webhook("QQ==")], [webhook("QkI=")])) == [("modify", "/w")]


@pytest.mark.parametrize(
    "rule",
    [
        IgnoreRule(names=("caBundle",)),
        IgnoreRule(pointers=("/webhooks/0/clientConfig/caBundle",)),
        IgnoreRule(pointers=("/webhooks/*/clientConfig",), kind="Validating*"),
        IgnoreRule(transform=lambda value: {key: value[key] for key in value if key != "webhooks"}),
    ],
)
def test_ignored_changes_are_counted(rule: IgnoreRule) -> None:
    result = diff([webhook("QQ==")], [webhook("QkI=")], ignore=(rule,))
    assert list_change_tags(result) == [(Action.NO_OP, ("suppressed",))]
    assert (result.suppressed, result.has_changes) == (1, False)
    assert "QkI=" not in result.head


def test_ignore_rule_suppresses_only_matching_fields() -> None:
    rule = IgnoreRule(names=("caBundle",))
    result = diff([webhook("QQ==", a="1")], [webhook("QkI=", a="2")], ignore=(rule,))
    assert list_change_tags(result) == [(Action.MODIFY, ("suppressed",))]
    assert (result.changes[0].additions, result.suppressed) == (1, 0)
    other_kind = IgnoreRule(names=("caBundle",), kind="Mutating*")
    assert diff([webhook("QQ==")], [webhook("QkI=")], ignore=(other_kind,)).has_changes


def test_ignored_annotation_on_one_side_leaves_no_empty_annotations() -> None:
    annotated = deployment() | {"metadata": {"name": "d", "annotations": {"a/b": "1"}}}
    bare = deployment() | {"metadata": {"name": "d"}}
    for rule in (
        IgnoreRule(pointers=("/metadata/annotations/a~1b",)),
        IgnoreRule(transform=lambda value: {**value, "metadata": {"name": "d", "annotations": {}}}),
    ):
        for sides in ((annotated, bare), (bare, annotated)):
            result = diff([sides[0]], [sides[1]], ignore=(rule,))
            assert (result.has_changes, result.suppressed) == (False, 1)


def test_rule_for_string_data_applies_to_secrets() -> None:
    rule = IgnoreRule(kind="Secret", pointers=("/stringData/p",))
    sides = [[secret(stringData={"p": text})] for text in ("one", "two")]
    assert diff(*sides, ignore=(rule,)).suppressed == 1


@pytest.mark.parametrize("pointer", ["/metadata", "/spec", "/kind"])
def test_rule_may_hide_any_part_of_an_object(pointer: str) -> None:
    sides = [deployment(replicas=n) | {"metadata": {"name": "d", "labels": {"a": str(n)}}}
             for n in (1, 2)]  # fmt: skip
    result = diff([sides[0]], [sides[1]], ignore=(IgnoreRule(pointers=(pointer,)),))
    assert [change.action for change in result.changes] == [Action.MODIFY]


def deployment_with_checksum(checksum: str, replicas: int = 1) -> dict[str, Any]:
    annotations = {"checksum/secret": checksum}
    return deployment(template={"metadata": {"annotations": annotations}}) | {
        "spec": {"replicas": replicas, "template": {"metadata": {"annotations": annotations}}}
    }


def render_chart(password: str, checksum: str, replicas: int = 1) -> str:
    return stream(
        secret("s", stringData={"password": password}), deployment_with_checksum(checksum, replicas)
    )


def test_random_values_are_no_change_and_have_a_tag() -> None:
    result = compare(
        *(render_chart("one", "h1"), render_chart("two", "h2")),
        CompareOptions(base_second_render=render_chart("three", "h3")),
    )
    assert {change.kind: (change.action, change.tags) for change in result.changes} == {
        "Secret": (Action.NO_OP, ("non-deterministic: data.password",)),
        "Deployment": (
            Action.NO_OP,
            ("non-deterministic: spec.template.metadata.annotations[checksum/secret]",),
        ),
    }
    assert result.warnings == (
        "2 fields differ on each render; a sync will restart Deployment/n/d",
    )


def test_change_beside_a_random_value_is_shown() -> None:
    result = compare(
        render_chart("one", "h1"),
        render_chart("two", "h2", replicas=2),
        CompareOptions(head_second_render=render_chart("three", "h3", replicas=2)),
    )
    modified = [change for change in result.changes if change.action is Action.MODIFY]
    assert [(item.kind, item.additions, item.deletions) for item in modified] == [
        ("Deployment", 1, 1)
    ]
    assert "+  replicas: 2" in modified[0].diff


def test_second_render_may_have_several_files() -> None:
    def render(password: str) -> list[tuple[str | bytes, str]]:
        return [(stream(config_map("a", p=password)), "a"), (stream(config_map("b")), "b")]

    result = compare(render("1"), render("2"), CompareOptions(head_second_render=render("3")))
    assert not result.has_changes


SECRET = """apiVersion: v1
kind: Secret
metadata: {name: db}
stringData: {password: %s}
"""


KEY = Key(b"k" * 32, "key-1")


def make_result(current: str, proposed: str, key: Key = KEY) -> KindResult:
    return make_kind_result(Kind("manifest"), compare(current, proposed), key)


def test_content_hash_depends_on_the_values_of_secrets() -> None:
    first, second = make_result("", SECRET % "one"), make_result("", SECRET % "two")
    assert first.proposed == second.proposed
    assert first.content_hash != second.content_hash


CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {k: v}\n"


def test_content_hash_does_not_depend_on_the_current_side() -> None:
    hashes = {
        make_result(current, SECRET % "one").content_hash
        for current in ("", SECRET % "b", CONFIG_MAP)
    }
    assert len(hashes) == 1


def test_content_hash_does_not_depend_on_order_and_quotes() -> None:
    plain = make_result("", CONFIG_MAP + "---\n" + SECRET % "x")
    quoted = make_result("", SECRET % "'x'" + "---\n" + CONFIG_MAP)
    assert plain.content_hash == quoted.content_hash


def test_content_hash_depends_on_the_key() -> None:
    assert (
        make_result("", CONFIG_MAP).content_hash
        != make_result("", CONFIG_MAP, Key(b"o" * 32)).content_hash
    )
    assert make_result("", CONFIG_MAP).plan_key_id == "key-1"
    assert make_result("", CONFIG_MAP).content_hash.startswith("k1:")


@pytest.mark.parametrize("endings", [("\r\n", "\n"), ("\n", "\r\n")])
def test_changed_line_endings_do_not_hide_an_added_line(endings: tuple[str, str]) -> None:
    texts = ("<a>\n</a>\n", "<a>\n  <b/>\n</a>\n")
    sides = [
        config_map("c", text=text.replace("\n", ending))
        for text, ending in zip(texts, endings, strict=True)
    ]
    (change,) = compare(stream(sides[0]), stream(sides[1])).changes
    assert (change.additions, change.deletions) == (1, 0)
    assert "\n+      <b/>\n" in change.diff
    assert change.tags == ("line endings",)


def test_binary_data_is_decoded_and_masked_in_the_diff() -> None:
    texts = (f"#!/bin/sh\nPASSWORD=blue-horse-9\nSTAGE={stage}\n" for stage in ("test", "prod"))
    sides = (
        [config_map("c") | {"binaryData": {"run": b64encode(text.encode()).decode()}}]
        for text in texts
    )
    (change,) = diff(*sides).changes
    assert "-    STAGE=test\n+    STAGE=prod\n" in change.diff
    assert change.tags == ("binaryData decoded",)
    assert "blue-horse-9" not in change.diff
    assert "STAGE" not in change.after


def test_mixed_line_endings_do_not_hide_an_added_line() -> None:
    sides = ([config_map("c", a=text)] for text in ("a\r\nb\n", "a\r\nb\r\nc\r\n"))
    (change,) = diff(*sides).changes
    assert (change.additions, change.deletions, change.tags) == (1, 0, ("line endings",))


def test_a_selector_for_secrets_is_readable() -> None:
    sides = ([deployment(args=[f"--secret-field-selector=type!={name}"])] for name in ("a", "b"))
    assert "--secret-field-selector=type!=b" in diff(*sides).changes[0].diff
