"""Group equal edits of several targets or objects."""

import pytest

from foretell.frozen import replace
from foretell.kubernetes.diff import compare
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.status.rollup import TargetRollup, aggregate_targets
from foretell.model.status.summary import ResourceCounts, count_distinct_changes
from foretell.report.changes.change_groups import group_by_changes
from foretell.report.diffs.diff_groups import DiffGroup, group_diffs
from foretell.report.sections.object_table import list_table_rows
from tests.support.report.golden_plans import make_change, make_invocation, make_result, make_target

VALUES = "host: {}.example.com\nreplicas: {}\n"


def make_rows(*changes: ResourceChange) -> tuple[TargetRollup, ...]:
    invocation = make_invocation(make_result("manifest", *changes))
    return aggregate_targets([make_target("prod", "eu", invocation)])


def list_diffs(rows: tuple[TargetRollup, ...]) -> list[DiffGroup]:
    return group_diffs(group_by_changes(rows))


def group_replica_changes(*edits: tuple[str, int]) -> list[DiffGroup]:
    """Group the diffs of one target per edit. An edit is a host and its new replica count."""
    return list_diffs(
        aggregate_targets(
            [
                make_target(
                    "prod",
                    host,
                    make_invocation(make_result("manifest", change_replicas(host, replicas))),
                )
                for host, replicas in edits
            ]
        )
    )


def change_replicas(host: str, replicas: int) -> ResourceChange:
    sides = VALUES.format(host, 1), VALUES.format(host, replicas)
    return make_change(Action.MODIFY, "Web/shop/web", *sides)


def test_an_edit_with_different_context_is_shown_once() -> None:
    (group,) = group_replica_changes(("eu", 2), ("us", 2))
    assert group.target_names == ("prod / eu", "prod / us")
    assert "example.com" not in group.diff


@pytest.mark.parametrize("edits", [[("eu", 2), ("eu", 2)], [("eu", 2)]])
def test_equal_diffs_keep_their_context(edits: list[tuple[str, int]]) -> None:
    (group,) = group_replica_changes(*edits)
    assert " host: eu.example.com\n" in group.diff


def test_different_edits_are_shown_separately() -> None:
    assert len(group_replica_changes(("eu", 2), ("eu", 3))) == 2


def test_dangerous_changes_come_first() -> None:
    edits = [
        make_change(Action.NO_OP, "Web/shop/quantity", "a: 1\n", "a: 1.0\n"),
        make_change(Action.MODIFY, "Web/shop/changed", "a: 1\n", "a: 2\n"),
        replace(
            make_change(Action.MODIFY, "Web/shop/locked", "a: 1\n", "a: 2\n"),
            immutable_fields=("spec.a",),
        ),
        make_change(Action.DELETE, "Web/shop/gone", "a: 1\n", ""),
    ]
    groups = list_diffs(make_rows(*edits))
    assert [group.title.split()[0].rpartition("/")[2] for group in groups] == [
        *("gone", "locked", "changed", "quantity")
    ]


def test_an_edit_in_a_namespace_per_environment_is_shown_and_counted_once() -> None:
    rows = aggregate_targets(
        [
            make_target(
                name,
                "eu",
                make_invocation(
                    make_result("manifest", make_change(Action.MODIFY, title, "1", "2"))
                ),
            )
            for name, title in (("dev", "Web/web-dev/web"), ("prod", "Web/web-prod/web"))
        ]
    )
    (group,) = list_diffs(rows)
    assert (group.title, group.target_names) == ("Web/web modified", ("dev / eu", "prod / eu"))
    assert count_distinct_changes(rows) == ResourceCounts(modify=1)


def test_the_same_edit_in_two_namespaces_of_one_target_counts_twice() -> None:
    edits = [make_change(Action.MODIFY, f"Web/{name}/web", "1", "2") for name in ("a", "b")]
    rows = make_rows(*edits)
    assert [group.title for group in list_diffs(rows)] == [
        "Web/a/web modified",
        "Web/b/web modified",
    ]
    assert count_distinct_changes(rows) == ResourceCounts(modify=2)


def test_the_same_label_change_in_many_objects_is_shown_once() -> None:
    sides = [f"metadata:\n  labels:\n    chart: {version}\n" for version in (1, 2)]
    edits = [
        assess_change(make_change(Action.MODIFY, f"Web/shop/{name}", *sides, "labels"))
        for name in ("a", "b", "c")
    ]
    (group,) = list_diffs(make_rows(*edits))
    assert (group.title, group.note) == (
        "Web/shop/a modified (labels)",
        "The same in 2 other objects: Web/b, Web/c.",
    )


def test_a_table_folds_minor_changes() -> None:
    """Label changes are folded even if their values differ. Dangerous changes come first."""
    labels = "kind: {kind}\nmetadata:\n  labels:\n    version: {version}\n  name: c{number}\n"
    objects = {
        "NetworkPolicy": ["spec:\n  cidr: 10.0.0.0/8\n", "spec:\n  cidr: 0.0.0.0/0\n"],
        "Deployment": ["spec:\n  image: web:1\n", "spec:\n  image: web:2\n"],
        "PersistentVolumeClaim": ["spec: {}\n", ""],
    }
    sides = []
    for side in (0, 1):
        texts = [
            labels.format(kind="ConfigMap", version=f"v{side}-{number}", number=number)
            for number in range(30)
        ]
        texts += [
            f"kind: {kind}\nmetadata:\n  name: x\n{specs[side]}"
            for kind, specs in objects.items()
            if specs[side]
        ]
        sides.append("---\n".join(f"apiVersion: v1\n{text}" for text in texts))
    changes = compare(sides[0], sides[1]).changes
    assert [
        (item.name, item.other_count, item.change.summary) for item in list_table_rows(changes)
    ] == [
        ("PersistentVolumeClaim/x", 0, ""),
        ("NetworkPolicy/x", 0, "cidr 10.0.0.0/8 → 0.0.0.0/0"),
        ("Deployment/x", 0, "image web:1 → web:2"),
        ("ConfigMap/c0", 29, "only labels and annotations"),
    ]
    diffs = "".join(group.diff for group in list_diffs(make_rows(*changes)))
    assert all(f"v1-{number}" in diffs for number in range(30))
