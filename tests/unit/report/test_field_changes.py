"""Impact, images and grouping come from the parsed objects, not from the text of their diff."""

from typing import Any

from foretell.kubernetes.diff import compare
from foretell.kubernetes.helm.values_diff import compare_values
from foretell.model.digest import Key
from foretell.model.plan import ResultId
from foretell.model.results.change import Impact, ResourceChange
from foretell.model.results.impact import is_metadata
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import ResultState
from foretell.report.changes.change_groups import ChangeGroup, group_by_changes
from foretell.report.changes.counts import count_images
from foretell.report.diffs.diff_groups import group_diffs
from foretell.secrets.masking import Secrets
from foretell.text.yaml import dump
from tests.support.report.golden_plans import make_invocation, make_result, make_target


def make_update(kind: str, old: Any, new: Any, namespace: str = "shop") -> ResourceChange:
    def write(content: Any) -> str:
        metadata = {"name": "web", "namespace": namespace, **content.get("metadata", {})}
        return dump({"apiVersion": "v1", "kind": kind, **content, "metadata": metadata})

    (change,) = compare(write(old), write(new)).changes
    return change


def group_targets(*changes: ResourceChange) -> tuple[ChangeGroup, ...]:
    invocations = (make_invocation(make_result("manifest", change)) for change in changes)
    targets = [make_target("prod", f"c{number}", item) for number, item in enumerate(invocations)]
    return group_by_changes(aggregate_targets(targets))


def test_a_line_in_a_text_file_is_not_an_image() -> None:
    old, new = ({"data": {"app.yaml": f"theme:\n  image: logo:{tag}\n"}} for tag in "12")
    change = make_update("ConfigMap", old, new)
    assert change.impact is Impact.CONFIGURATION
    assert not count_images(group_targets(change))


def test_a_role_ranks_as_access_behind_many_other_annotations() -> None:
    def annotate(value: str) -> Any:
        keys = [*(f"a{number}" for number in range(1_500)), "eks.amazonaws.com/role-arn"]
        return {"metadata": {"annotations": dict.fromkeys(keys, value)}}

    change = make_update("ConfigMap", annotate("reader"), annotate("admin"))
    assert change.impact is Impact.ACCESS
    assert change.summary == "eks.amazonaws.com/role-arn reader → admin"


def test_an_image_bump_is_one_change_whatever_the_namespace_and_the_neighbors() -> None:
    def make_pod(number: int, tag: str) -> Any:
        container = {
            "name": "web",
            "args": [f"--shard={shard}" for shard in range(number)],
            "image": f"acme/web:{tag}",
            f"imagePolicy{number}": "Always",
            "workingDir": f"/{tag}",
        }
        return {"spec": {"containers": [container]}}

    changes = [make_update("Pod", make_pod(n, "1"), make_pod(n, "2"), f"ns-{n}") for n in range(9)]
    (group,) = groups = group_targets(*changes)
    assert len(group.targets) == 9
    assert len(group_diffs(groups)) == 1
    assert count_images(groups) == {"web 1 → 2": 9}


def test_the_same_line_in_different_places_of_a_text_is_not_the_same_change() -> None:
    old = {"data": {"app.ini": "[auth]\non=1\n[debug]\non=1\n"}}
    texts = "[auth]\non=0\n[debug]\non=1\n", "[auth]\non=1\n[debug]\non=0\n"
    changes = (make_update("ConfigMap", old, {"data": {"app.ini": text}}) for text in texts)
    assert len(group_targets(*changes)) == 2


def test_helm_values_with_different_neighbors_are_one_change() -> None:
    targets = []
    for host in ("eu", "us"):
        sides = [{"host": host, "tag": tag} for tag in "12"]
        values = compare_values(sides[0], sides[1], Secrets(), Key(bytes(32)))
        invocation = make_invocation(ResultState.from_result(ResultId(host), values))
        targets.append(make_target("prod", host, invocation))
    assert len(group_by_changes(aggregate_targets(targets))) == 1


def make_role_update(resource: str, namespace: str = "shop") -> ResourceChange:
    old, new = (
        {
            "metadata": {"labels": {"verbs": str(len(verbs))}},
            "rules": [{"resources": [resource], "verbs": verbs}],
        }
        for verbs in (["watch"], ["watch", "get"])
    )
    return make_update("Role", old, new, namespace)


def test_the_same_verb_for_different_resources_is_not_the_same_change() -> None:
    changes = make_role_update("pods", "a"), make_role_update("pods", "b")
    groups = group_targets(*changes, make_role_update("secrets"))
    assert [len(group.targets) for group in groups] == [2, 1]
    assert "secrets" in group_diffs(groups)[0].diff + group_diffs(groups)[1].diff


def test_a_name_that_looks_like_a_path_is_not_metadata() -> None:
    name = "a.metadata.labels"
    old, new = ({"spec": {"env": [{"name": name, "value": value}], name: value}} for value in "12")
    assert not any(is_metadata(field.path) for field in make_update("Pod", old, new).fields)


def test_the_summary_counts_each_changed_part_of_a_text() -> None:
    old, new = ({"data": {"conf": f"size {n}\nlog on\nlimit {n}\n"}} for n in "12")
    assert make_update("ConfigMap", old, new).summary == "conf size 1 → size 2 and 1 more"


def test_a_huge_key_is_not_repeated_in_each_field() -> None:
    old, new = ({"spec": {"k" * 20_000 + end: {"a": n} for end in "xy"}} for n in (1, 2))
    paths = {field.path for field in make_update("Thing", old, new).fields}
    assert len(paths) == 2
    assert all(
        path.startswith("spec[") and path.endswith(".a") and len(path) < 99 for path in paths
    )
