"""Match the objects of both sides, even if their names differ."""

import json
from collections.abc import Callable
from itertools import permutations
from random import Random
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.diff import CompareOptions, Comparison, compare
from foretell.kubernetes.diff.report import make_target_report
from foretell.model.results.change import Action
from foretell.model.status.summary import count_changes
from foretell.policy.input import parse_manifests
from foretell.report.markdown.comparison import format_comparison_comment
from foretell.text.diff.hunks import Patch
from tests.support.canary import assert_absent
from tests.support.kubernetes.manifests import (
    config_map,
    deployment,
    diff,
    list_change_tags,
    list_changes,
    secret,
    stream,
)


def route(namespace: str | None, to: str) -> dict[str, Any]:
    metadata = {"name": "r"} if namespace is None else {"name": "r", "namespace": namespace}
    return {"apiVersion": "acme.test/v1", "kind": "Route", "metadata": metadata, "spec": {"to": to}}


def test_objects_in_two_namespaces_are_different() -> None:
    result = diff([route("a", "x"), route("b", "x")], [route("a", "x"), route("b", "y")])
    assert list_changes(result) == [("modify", "b/r")]
    assert result.changes[0].api_version == "acme.test/v1"


def test_default_namespace_is_used_if_a_manifest_names_none() -> None:
    result = diff([route("b", "x")], [route(None, "x")], default_namespace="b")
    assert not result.changes


@pytest.mark.parametrize("absent", [{}, {"namespace": None}, {"namespace": ""}])
def test_default_namespace_is_used_if_the_namespace_is_empty(absent: dict[str, Any]) -> None:
    value = config_map("c", "b", k="1")
    value["metadata"] = {"name": "c", **absent}
    result = diff([config_map("c", "b", k="2")], [value], default_namespace="b")
    assert list_changes(result) == [("modify", "b/c")]


@pytest.mark.parametrize(
    ("group", "kind"),
    [
        ("rbac.authorization.k8s.io", "ClusterRole"),
        ("policy.networking.k8s.io", "AdminNetworkPolicy"),
        ("config.openshift.io", "OAuth"),
    ],
)
def test_cluster_scoped_kind_has_no_default_namespace(group: str, kind: str) -> None:
    value = {"apiVersion": f"{group}/v1", "kind": kind, "metadata": {"name": "c"}}
    result = diff([], [value], default_namespace="b")
    assert list_changes(result) == [("add", "/c")]


def test_crd_makes_its_kind_cluster_scoped() -> None:
    crd = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "routes.acme.test"},
        "spec": {"group": "acme.test", "scope": "Cluster", "names": {"kind": "Route"}},
    }
    result = diff([crd], [crd, route(None, "x")], default_namespace="b")
    assert list_changes(result) == [("add", "/r")]


def cluster_role(namespace: str | None, verb: str = "get") -> dict[str, Any]:
    metadata = {"name": "r"} if namespace is None else {"name": "r", "namespace": namespace}
    version = "rbac.authorization.k8s.io/v1"
    rules = [{"verbs": [verb]}]
    return {"apiVersion": version, "kind": "ClusterRole", "metadata": metadata, "rules": rules}


def test_explicit_namespace_is_kept_for_every_kind() -> None:
    before = [cluster_role("a"), cluster_role("b")]
    assert list_changes(diff(before, [cluster_role("a"), cluster_role("b", "list")])) == [
        ("modify", "b/r")
    ]
    assert list_changes(diff(before, before[:1])) == [("delete", "b/r")]


def test_cluster_scoped_object_may_have_a_namespace_on_one_side() -> None:
    result = diff([cluster_role("a")], [cluster_role(None, "list")], default_namespace="z")
    assert list_changes(result) == [("modify", "a/r")]
    assert not diff([cluster_role("a")], [cluster_role(None)]).changes


BODY = {f"key{n}": str(n) for n in range(10)}


def test_warns_if_only_one_side_names_the_namespace() -> None:
    bare = config_map("c", **BODY)
    del bare["metadata"]["namespace"]
    result = diff([bare], [config_map("c", **BODY)])
    assert [change.tags for change in result.changes] == [
        ("moved to namespace n",),
        ("moved from no namespace",),
    ]
    assert "(--namespace)" in result.warnings[0]
    assert diff([bare], [config_map("c", **BODY)], default_namespace="n").warnings == ()


def test_objects_without_namespace_move_with_their_release() -> None:
    bare = config_map("c", **BODY)
    bare["metadata"] = {"name": "c"}
    options = {"base_second_render": stream(bare), "head_second_render": stream(bare)}
    result = diff([bare], [bare], default_namespace="b", base_namespace="a", **options)
    assert [(str(change.action), change.namespace, change.tags) for change in result.changes] == [
        ("delete", "a", ("moved to namespace b",)),
        ("add", "b", ("moved from namespace a",)),
    ]


def test_the_order_of_documents_is_no_change() -> None:
    objects = [
        config_map(name, namespace, k="1") for namespace in "xy" for name in ("cfg", "other")
    ]
    for order in permutations(objects):
        assert not diff(objects, list(order)).changes


def test_other_version_of_the_api_group_is_a_modification() -> None:
    old = deployment() | {"apiVersion": "apps/v1beta1"}
    result = diff([old], [deployment()])
    assert list_changes(result) == [("modify", "n/d")]
    assert (result.changes[0].additions, result.changes[0].deletions) == (1, 1)


def test_other_api_group_means_another_object() -> None:
    old = {"apiVersion": "traefik.containo.us/v1alpha1", "kind": "IngressRoute"}
    new = {"apiVersion": "traefik.io/v1alpha1", "kind": "IngressRoute"}
    metadata = {"metadata": {"name": "r", "namespace": "n"}}
    result = diff([old | metadata], [new | metadata])
    assert list_changes(result) == [("delete", "n/r"), ("add", "n/r")]


def test_service_of_knative_is_not_the_service_of_kubernetes() -> None:
    metadata = {"metadata": {"name": "s", "namespace": "n"}}
    core = {"apiVersion": "v1", "kind": "Service"} | metadata
    knative = {"apiVersion": "serving.knative.dev/v1", "kind": "Service"} | metadata
    result = diff([core, knative], [knative])
    assert [(change.action, change.api_version) for change in result.changes] == [
        (Action.DELETE, "v1")
    ]


@pytest.mark.parametrize(
    ("kind", "old", "new"),
    [
        ("Deployment", "extensions/v1beta1", "apps/v1"),
        ("Ingress", "extensions/v1beta1", "networking.k8s.io/v1"),
        ("NetworkPolicy", "extensions/v1beta1", "networking.k8s.io/v1"),
        ("PodSecurityPolicy", "extensions/v1beta1", "policy/v1beta1"),
    ],
)
def test_kind_that_kubernetes_moved_to_another_group_stays_the_same_object(
    kind: str, old: str, new: str
) -> None:
    def manifest(api_version: str) -> dict[str, Any]:
        return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "x"}}

    result = diff([manifest(old)], [manifest(new)])
    assert [(change.action, change.additions, change.api_version) for change in result.changes] == [
        (Action.MODIFY, 1, new)
    ]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("app-config-8mbdf7882g", "app-config-gk642m9t7b"),
        ("app-config-3f2a9c1", "app-config-77b0e12"),
        ("app-config-v1.2.3", "app-config-v1.2.4"),
    ],
)
def test_object_with_another_hash_in_its_name_is_renamed(before: str, after: str) -> None:
    result = diff([config_map(before, k="1")], [config_map(after, other="2")])
    delete, add = sorted(result.changes, key=lambda change: change.action != Action.DELETE)
    assert (delete.action, delete.tags) == (Action.DELETE, (f"renamed to {after}",))
    assert (add.action, add.tags) == (Action.ADD, (f"renamed from {before}",))
    assert f"-  name: {before}" in add.diff
    assert delete.diff == ""


def test_rules_see_the_object_that_a_rename_deletes() -> None:
    old = config_map("app-config-v1.2.3", k="1")
    delete, _ = diff([old], [config_map("app-config-v1.2.4", k="1")]).changes
    assert (delete.action, delete.diff, delete.deletions) == (Action.DELETE, "", 0)
    assert parse_manifests(delete.before, "before") == [old]


def test_a_name_of_one_letter_may_have_a_hash_too() -> None:
    old, new = (secret(f"s-{hash_}", data={"p": p}) for hash_, p in
                (("8mbdf7882g", "QQ=="), ("gk642m9t7b", "Qg==")))  # fmt: skip
    assert list_changes(diff([old], [new])) == [
        ("delete", "n/s-8mbdf7882g"),
        ("add", "n/s-gk642m9t7b"),
    ]
    assert diff([old], [new]).changes[0].tags == ("renamed to s-gk642m9t7b",)


def test_renamed_object_is_found_by_its_content() -> None:
    body = {f"key{n}": str(n) for n in range(10)}
    result = diff(
        [config_map("a", **body), config_map("gone", x="y")],
        [config_map("b", **body, more="x"), config_map("new", z="q")],
    )
    assert {change.name: change.tags for change in result.changes} == {
        "a": ("renamed to b",),
        "b": ("renamed from a",),
        "gone": (),
        "new": (),
    }


def test_a_workload_that_changes_its_kind_is_compared_with_its_predecessor() -> None:
    old = deployment("web")
    new = old | {"kind": "StatefulSet"}

    delete, add = diff([old], [new]).changes

    assert (delete.kind, delete.action, delete.tags) == ("Deployment", Action.DELETE, ())
    assert (add.action, add.before, add.tags) == (Action.ADD, "", ("replaces Deployment web",))
    assert Patch.read(add.diff).list_changed_lines() == ["-kind: Deployment", "+kind: StatefulSet"]


def test_the_diff_against_a_predecessor_masks_both_sides() -> None:
    def make(kind: str, password: str) -> dict[str, Any]:
        container = {"name": "db", "env": [{"name": "DB_PASSWORD", "value": password}]}
        return deployment("db") | {
            "kind": kind,
            "spec": {"template": {"spec": {"containers": [container]}}},
        }

    passwords = "canary-0ld-7Hq2xV", "canary-n3w-9Zk4mB"
    result = diff([make("Deployment", passwords[0])], [make("StatefulSet", passwords[1])])

    for password in passwords:
        assert_absent(password, repr(result.changes))


def test_dissimilar_objects_are_not_renamed() -> None:
    def make_data(prefix: str) -> dict[str, str]:
        return {f"{prefix}{n}": str(n) for n in range(9)} | {"shared": "of both"}

    result = diff([config_map("a", **make_data("x"))], [config_map("b", **make_data("y"))])
    assert [change.tags for change in result.changes] == [(), ()]


def test_object_that_moves_to_another_namespace_is_deleted_and_added() -> None:
    result = diff([config_map("c", "one", **BODY)], [config_map("c", "two", **BODY, more="x")])
    assert [(change.namespace, change.action, change.tags) for change in result.changes] == [
        ("one", Action.DELETE, ("moved to namespace two",)),
        ("two", Action.ADD, ("moved from namespace one",)),
    ]
    assert (result.additions, result.deletions) == (2, 1)


def test_dissimilar_object_with_the_same_name_has_not_moved() -> None:
    result = diff([config_map("c", "one", a="1")], [config_map("c", "two", b="2")])
    assert [change.tags for change in result.changes] == [(), ()]


def test_renaming_is_preferred_to_moving() -> None:
    result = diff(
        [config_map("a", "one", **BODY)],
        [config_map("b", "one", **BODY), config_map("a", "two", **BODY)],
    )
    assert {(change.namespace, change.name): change.tags for change in result.changes} == {
        ("one", "a"): ("renamed to b",),
        ("one", "b"): ("renamed from a",),
        ("two", "a"): (),
    }


NameGenerator = Callable[[Random], str]


ALPHANUMERIC = "abcdefghijklmnopqrstuvwxyz0123456789"


def random_text(random: Random, length: int = 5, characters: str = ALPHANUMERIC) -> str:
    return "".join(random.choices(characters, k=length))


NAME_GENERATORS: dict[str, NameGenerator] = {
    "end": lambda random: f"web-test-{random_text(random)}",
    # With so few characters, most names begin or end like another one.
    "end, often similar": lambda random: f"web-test-{random_text(random, 24, 'ab')}",
    "start": lambda random: f"{random_text(random)}-web-test",
    "middle": lambda random: f"web-{random_text(random)}-test",
    "part of a word": lambda random: f"web{random_text(random)}",
    "whole": lambda random: random_text(random, 12),
    "uuid": lambda random: (
        "web-" + "-".join(random_text(random, n, "0123456789abcdef") for n in (8, 4, 4))
    ),
    "number": lambda random: f"web-{random.randrange(10 ** random.randrange(3, 7))}",
    "two parts": lambda random: f"web-{random_text(random)}-test-{random_text(random)}",
}


RERENDERED = ("both", "current", "proposed")


def compare_renders(
    before: Callable[[], list[Any]], after: Callable[[], list[Any]], rerendered: str = "both"
) -> Comparison:
    """Render and compare both sides. `rerendered` names the sides with a second render."""
    options = CompareOptions(
        base_second_render=stream(*before()) if rerendered in ("both", "current") else None,
        head_second_render=stream(*after()) if rerendered in ("both", "proposed") else None,
    )
    return compare(stream(*before()), stream(*after()), options)


def pod(name: str, image: str = "web:1", **metadata: Any) -> dict[str, Any]:
    container = {"name": "main", "image": image}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "n", **metadata},
        "spec": {"containers": [container], "restartPolicy": "Never"},
    }


@pytest.mark.slow
@pytest.mark.parametrize("make_name", NAME_GENERATORS.values(), ids=NAME_GENERATORS)
def test_random_names_are_never_a_change(make_name: NameGenerator) -> None:
    for seed in range(24):
        random = Random(seed)

        def render(random: Random = random) -> list[Any]:
            fixed = pod("web-test"), config_map("web-test-extra", k="1")
            return [pod(make_name(random)), *fixed, pod(make_name(random), "db:1")]

        result = compare_renders(render, render, RERENDERED[seed % 3])
        assert (seed, result.has_changes, result.diff) == (seed, False, "")


@pytest.mark.slow
@pytest.mark.parametrize("make_name", NAME_GENERATORS.values(), ids=NAME_GENERATORS)
def test_change_of_an_object_with_a_random_name_is_shown(make_name: NameGenerator) -> None:
    for seed in range(12):
        random = Random(seed)

        def render(*images: str, random: Random = random) -> Callable[[], list[Any]]:
            return lambda: [pod(make_name(random), image) for image in images]

        result = compare_renders(
            render("web:1", "db:1"), render("web:1", "db:2"), RERENDERED[seed % 3]
        )
        assert [change.action for change in result.changes if change.additions] == [Action.MODIFY]
        assert "-  - image: db:1\n+  - image: db:2\n" in result.diff
        result = compare_renders(render("web:1", "db:1"), render("web:1"), RERENDERED[seed % 3])
        assert (count_changes(result.changes).delete, count_changes(result.changes).add) == (1, 0)
        assert not count_changes(result.changes).modify


def test_short_random_part_that_is_equal_in_two_renders_by_chance_is_no_change() -> None:
    renders = [stream(pod(f"web-{number}")) for number in (42, 42, 7, 93)]
    options = CompareOptions(base_second_render=renders[1], head_second_render=renders[3])
    assert compare(renders[0], renders[2], options).has_changes is False


def test_another_fixed_part_of_a_random_name_is_a_change() -> None:
    random = Random(1)
    result = compare_renders(
        lambda: [pod(f"web-test-{random_text(random)}")],
        lambda: [pod(f"web-check-{random_text(random)}")],
    )
    assert list_changes(result) == [
        ("add", "n/web-check-<random>"),
        ("delete", "n/web-test-<random>"),
    ]


@pytest.mark.parametrize("rerendered", RERENDERED)
def test_random_namespace_is_no_change(rerendered: str) -> None:
    random = Random(1)

    def render(image: str = "web:1") -> list[Any]:
        namespace = f"preview-{random_text(random)}"
        manifest = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}
        return [manifest, pod("web", image, namespace=namespace), config_map("c", namespace, k="1")]

    assert compare_renders(render, render, rerendered).has_changes is False
    result = compare_renders(render, lambda: render("web:2"), rerendered)
    assert "-  - image: web:1\n+  - image: web:2\n" in result.diff
    assert (result.additions, result.deletions) == (1, 1)


def test_time_in_a_name_is_no_change() -> None:
    live, first, second = (
        stream(pod(f"web-{time}"))
        for time in ("20261130-235959", "20261201-081500", "20261201-081501")
    )
    assert compare(live, first, CompareOptions(head_second_render=second)).has_changes is False


def test_object_that_only_some_renders_have_is_neither_added_nor_deleted() -> None:
    both, only_a = stream(config_map("a"), config_map("b")), stream(config_map("a"))
    for before, after, options in (
        (both, only_a, CompareOptions(base_second_render=only_a)),
        (only_a, both, CompareOptions(head_second_render=only_a)),
    ):
        result = compare(before, after, options)
        assert (
            result.has_changes,
            count_changes(result.changes).add,
            count_changes(result.changes).delete,
        ) == (
            None,
            0,
            0,
        )
        assert result.warnings == (
            "it is unknown whether ConfigMap/n/b changes: it is missing from some renders",
        )
    options = CompareOptions(base_second_render=both, head_second_render=both)
    assert compare(only_a, both, options).has_changes is False


def hook(image: str, phase: str = "", kind: str = "helm.sh/hook") -> dict[str, Any]:
    return pod("db", image, annotations={kind: phase} if phase else {})


@pytest.mark.parametrize("kind", ["helm.sh/hook", "argocd.argoproj.io/hook"])
def test_hooks_of_different_phases_are_different_objects_in_any_order(kind: str) -> None:
    before = [hook("migrate:1", "pre-upgrade", kind), hook("verify:1", "post-upgrade", kind)]
    after = [hook("migrate:2", "pre-upgrade", kind), before[1], hook("ordinary:1")]
    for current in permutations(before):
        assert diff(before, list(current)).has_changes is False
        for proposed in permutations(after):
            result = diff([*current, after[2]], list(proposed))
            assert list_change_tags(result) == [(Action.MODIFY, ("hook: pre-upgrade",))]
            assert "-  - image: migrate:1\n+  - image: migrate:2\n" in result.diff
            assert result.warnings == ()


def test_changes_of_two_hooks_with_one_name_are_both_shown() -> None:
    before = [hook("migrate:1", "pre-upgrade"), hook("verify:1", "post-upgrade")]
    after = [hook("migrate:2", "pre-upgrade"), hook("verify:2", "post-upgrade")]
    comment = format_comparison_comment(make_target_report(diff(before, after)))
    assert "+  - image: migrate:2" in comment
    assert "+  - image: verify:2" in comment


def test_removed_hook_is_deleted_though_another_one_has_its_name() -> None:
    both = [hook("migrate:1", "pre-upgrade"), hook("verify:1", "post-upgrade")]
    result = diff(both, both[1:])
    assert list_change_tags(result) == [(Action.DELETE, ("hook: pre-upgrade",))]


def test_hooks_of_one_phase_and_name_are_matched_by_content() -> None:
    both = [hook("migrate:1", "pre-upgrade"), hook("seed:1", "pre-upgrade")]
    assert diff(both, both[::-1]).has_changes is False
    result = diff(both, [hook("seed:1", "pre-upgrade"), hook("migrate:2", "pre-upgrade")])
    assert "-  - image: migrate:1\n+  - image: migrate:2\n" in result.diff
    assert len(result.changes) == 1


def test_changed_phase_of_one_of_several_hooks_is_a_change() -> None:
    before = [hook("migrate:1", "pre-upgrade"), hook("verify:1", "post-upgrade")]
    after = [hook("migrate:1", "pre-upgrade,pre-install"), hook("verify:1", "post-upgrade")]
    assert [change.action for change in diff(before, after).changes] == [Action.MODIFY]
    spaced = [hook("migrate:1", "pre-install, pre-upgrade"), before[1]]
    assert len(diff(after, spaced).changes) == 1


def jobs(*images: str) -> list[Any]:
    return [
        {
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {"generateName": "run-", "namespace": "n"},
            "spec": {"template": {"spec": {"containers": [
                {"name": image.partition(":")[0], "image": image}
            ]}}},
        }
        for image in images
    ]  # fmt: skip


@pytest.mark.parametrize("others", [("extra:1",), ("extra:1", "a:1", "z:1")])
def test_objects_with_one_generate_name_are_matched_by_similarity(others: tuple[str, ...]) -> None:
    for after in permutations((*others, "seed:2")):
        result = diff(jobs("seed:1"), jobs(*after))
        (modified,) = (change for change in result.changes if change.action is Action.MODIFY)
        assert "- image: seed:1\n+" in modified.diff
        assert count_changes(result.changes).add == len(others)
        result = diff(jobs(*after), jobs("seed:1"))
        (modified,) = (change for change in result.changes if change.action is Action.MODIFY)
        assert "- image: seed:2\n+" in modified.diff
        assert count_changes(result.changes).delete == len(others)


def test_objects_with_one_generate_name_may_be_in_any_order() -> None:
    def job(image: str) -> dict[str, Any]:
        metadata = {"generateName": "job-", "namespace": "n"}
        return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": {"i": image}}

    assert not diff([job("a"), job("b")], [job("b"), job("a")]).changes
    result = diff([job("a"), job("b")], [job("c"), job("a")])
    assert list_changes(result) == [("modify", "n/job-<generated 2>")]
    assert list_changes(diff([job("a")], [job("a"), job("b")])) == [("add", "n/job-<generated 2>")]
    shifted = diff([job("b"), job("c")], [job("a"), job("b")])
    assert list_changes(shifted) == [("modify", "n/job-<generated 2>")]


def test_random_names_are_numbered() -> None:
    def render(*names: str, last: str = "3") -> str:
        contents = ("1", "2", last)
        return stream(
            *(config_map(f"j-{name}", k=k) for name, k in zip(names, contents, strict=True))
        )

    def list_modified(last: str) -> list[str]:
        options = CompareOptions(
            base_second_render=render("d1x2y", "e3z4w", "f5v6u"),
            head_second_render=render("k1x2y", "i3z4w", "h5v6u", last=last),
        )
        after = render("x1x2y", "w3z4w", "q5v6u", last=last)
        result = compare(render("c1x2y", "a3z4w", "b5v6u"), after, options)
        assert result.warnings == ("3 fields differ on each render",)
        return [change.name for change in result.changes if change.action is Action.MODIFY]

    assert list_modified("3") == []
    assert list_modified("4") == ["j-<random 3>"]


def config_yaml(text: str, key: str = "a") -> str:
    content = json.dumps({key: text})
    return f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: c}}\ndata: {content}\n"


@pytest.mark.parametrize("is_before_rendered_again", [True, False])
@pytest.mark.parametrize(("mode", "has_changes"), [("slow", False), ("fast", True)])
def test_a_change_beside_a_random_word_of_the_same_text_shows(
    mode: str, has_changes: bool, is_before_rendered_again: bool
) -> None:
    text = "token=%s\nmode: %s\nsince: Thu 17 Dec %s\n"
    options = CompareOptions(
        base_second_render=(
            config_yaml(text % ("Zp0vT3xL", "slow", "10:00:01"))
            if is_before_rendered_again
            else None
        ),
        head_second_render=config_yaml(text % ("uE7cY2nA", mode, "10:00:02")),
    )
    before = config_yaml((text % ("k2Jf81mQ", "slow", "10:00:00")).replace("Thu 17", "Wed 16"))
    result = compare(before, config_yaml(text % ("9wHs5bRd", mode, "10:00:01")), options)
    assert result.has_changes is has_changes
    assert "k2Jf81mQ" not in result.base


@pytest.mark.parametrize(
    ("before", "after", "is_secret"),
    [
        ("postgres://app:{random}@old:5432/app", "postgres://app:{random}@new:5432/app", True),
        ("postgres://app:{random}@db/app", "postgres://app:{random}@db/app?sslmode=disable", True),
        ("web:1-{random}", "web:2-{random}", True),
        ("web:1-{random}", "web:2-{random}", False),
        ("--replicas 3 --at {time}", "--replicas 5 --at {time}", True),
        ("--replicas 3 --at {time}", "--replicas 5 --at {time}", False),
    ],
)
def test_a_change_that_a_placeholder_covers_is_unknown(
    before: str, after: str, is_secret: bool
) -> None:
    def render(template: str, random: str, time: str) -> str:
        text = template.format(random=random, time=f"2026-12-25T{time}Z")
        return stream(secret(stringData={"a": text})) if is_secret else config_yaml(text)

    for template, has_changes in ((before, False), (after, None)):
        options = CompareOptions(
            base_second_render=render(before, "Zp0vT3xL", "18:19:59"),
            head_second_render=render(template, "uE7cY2nA", "18:20:01"),
        )
        renders = render(before, "k2Jf81mQ", "18:19:58"), render(template, "9wHs5bRd", "18:20:00")
        result = compare(*renders, options)
        assert result.has_changes is has_changes
        assert_absent("9wHs5bRd", repr((result.head, result.diff, result.warnings)))
    assert "has a random part in data.a" in result.warnings[0]


def test_equal_lines_of_random_certificates_are_no_change() -> None:
    def certificate(first: str, middle: str) -> str:
        return config_yaml(
            f"-----BEGIN CERTIFICATE-----\n{first * 64}\n{middle * 64}\n-----END CERTIFICATE-----"
        )

    options = CompareOptions(
        base_second_render=certificate("B", "X"), head_second_render=certificate("D", "Y")
    )
    assert compare(certificate("A", "X"), certificate("C", "Y"), options).has_changes is False


@pytest.mark.parametrize(("mode", "has_changes"), [("slow", False), ("fast", True)])
def test_a_change_beside_a_random_word_of_a_secret_shows(mode: str, has_changes: bool) -> None:
    def render(random: str, mode: str) -> str:
        return stream(secret(stringData={"app.ini": f"token = {random}\nmode = {mode}\n"}))

    options = CompareOptions(
        base_second_render=render("Zp0vT3xL", "slow"),
        head_second_render=render("uE7cY2nA", mode),
    )
    result = compare(render("k2Jf81mQ", "slow"), render("9wHs5bRd", mode), options)
    assert result.has_changes is has_changes
    assert "app.ini: (sensitive value" in result.head


@pytest.mark.parametrize(("zone", "has_changes"), [("west", False), ("north", True)])
def test_a_random_order_of_words_is_no_change(zone: str, has_changes: bool) -> None:
    before, after = config_yaml("east,south,west"), config_yaml(f"south,{zone},east")
    options = CompareOptions(
        base_second_render=config_yaml("west,east,south"), head_second_render=after
    )
    assert compare(before, after, options).has_changes is has_changes


@pytest.mark.parametrize(
    ("entry", "separator"), [("{} {}", ","), ("{} {}", " "), ("name: {}\nrole: {}", "\n")]
)
def test_a_random_order_of_entries_does_not_hide_swapped_words(entry: str, separator: str) -> None:
    def render_in_both_orders(alice: str, bob: str) -> list[str]:
        entries = [entry.format("alice", alice), entry.format("bob", bob)]
        return [config_yaml(separator.join(order)) for order in (entries, entries[::-1])]

    before, before_again = render_in_both_orders("admin", "viewer")
    after, after_again = render_in_both_orders("viewer", "admin")
    options = CompareOptions(base_second_render=before_again, head_second_render=after_again)
    assert compare(before, after, options).has_changes is not False


def test_random_punctuation_is_no_change() -> None:
    options = CompareOptions(
        base_second_render=config_yaml("x;'a7\"k"),
        head_second_render=config_yaml(" 'p\"&0f"),
    )
    assert compare(config_yaml(";k2 Jf&"), config_yaml("'9\"wHs5"), options).has_changes is False


def test_random_keys_are_no_change_but_their_removal_is() -> None:
    options = CompareOptions(
        base_second_render=config_yaml("1", "k-9wHs5b"),
        head_second_render=config_yaml("1", "k-uE7cY2"),
    )
    before, after = config_yaml("1", "k-Zp0vT3"), config_yaml("1", "k-k2Jf81")
    assert compare(before, after, options).has_changes is False
    without_key = config_yaml("1", "other")
    removed = compare(before, without_key, replace(options, head_second_render=without_key))
    assert removed.has_changes is True


def test_a_copy_of_a_secret_stays_masked_beside_a_random_word() -> None:
    def render(random: str) -> str:
        value = f"Birch-Saddle-77 {random}"
        return f"{stream(secret(stringData={'a': value}))}---\n{config_yaml(f'login {value} now')}"

    options = CompareOptions(
        base_second_render=render("Zp0vT3xL"), head_second_render=render("uE7cY2nA")
    )
    result = compare(render("k2Jf81mQ"), render("9wHs5bRd").replace("now", "soon"), options)
    assert_absent("Birch-Saddle", result.base + result.head + result.diff)


def test_generated_names_are_matched_by_content_even_if_most_of_it_changes() -> None:
    def pod(name: str, *args: str) -> dict[str, Any]:
        containers = [{"name": name, "args": list(args)}]
        metadata = {"generateName": "run-"}
        spec = {"containers": containers}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}

    before = stream(pod("seed", "b1", "c1", "d1", "e1"))
    after = stream(pod("extra", "a", "b", "c", "d"), pod("seed", "b2", "c2", "d2", "e2"))
    for sides, action in (((before, after), Action.ADD), ((after, before), Action.DELETE)):
        (change,) = (c for c in compare(*sides).changes if c.action is action)
        assert "name: extra" in change.before + change.after


def test_equally_similar_hooks_are_paired_the_same_way_in_any_order() -> None:
    def hook(value: str) -> dict[str, Any]:
        manifest = config_map("settings", k=value)
        manifest["metadata"]["annotations"] = {"helm.sh/hook": "pre-upgrade"}
        return manifest

    orders = permutations(map(hook, "abcd"))
    assert len({diff([hook("old")], list(hooks)).diff for hooks in orders}) == 1
