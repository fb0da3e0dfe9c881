"""Targets with the same changes share one change group."""

from operator import eq

import pytest

from foretell.frozen import replace
from foretell.model.plan import ResultId
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import TargetState
from foretell.report.changes.change_groups import (
    ChangeGroup,
    digest_reviewed_targets,
    group_by_changes,
)
from foretell.report.changes.counts import describe_groups
from foretell.report.markdown.table import format_table_row
from foretell.report.sections.target_tables import GROUP_COLUMNS
from tests.support.report.golden_plans import make_change, make_invocation, make_result, make_target

IMAGE = ("spec:\n  image: web:1\n", "spec:\n  image: web:2\n")
MEMORY = ("limits:\n  memory: 768Mi\n", "limits: {}\n")


def make_update(name: str, sides: tuple[str, str]) -> ResourceChange:
    return assess_change(make_change(Action.MODIFY, f"Deployment/shop/{name}", *sides))


def make_cluster(name: str, *changes: ResourceChange) -> TargetState:
    return make_target("production", name, make_invocation(make_result("manifest", *changes)))


def group_targets(*targets: TargetState) -> tuple[ChangeGroup, ...]:
    return group_by_changes(aggregate_targets(targets))


def test_equal_targets_share_a_group_and_each_title_is_true_by_itself() -> None:
    release, limits = make_update("web", IMAGE), make_update("payments", MEMORY)
    common = [make_cluster(f"eu-{number}", release) for number in range(5)]
    groups = group_targets(*common, make_cluster("us-1", release, limits), make_cluster("us-2"))
    assert [(group.title, len(group.targets)) for group in groups] == [
        ("Deployment `web` gets a new image: 1 → 2", 5),
        ("Deployment `payments` loses `limits.memory` (and 1 other change)", 1),
        ("No changes", 1),
    ]
    assert describe_groups(groups) == "Of 7 targets, 6 change, 1 doesn't change"


def test_the_digest_of_a_group_stays_if_other_targets_change() -> None:
    release, limits = make_update("web", IMAGE), make_update("payments", MEMORY)
    (first,) = group_targets(make_cluster("eu-1", release))
    groups = group_targets(make_cluster("eu-1", release), make_cluster("eu-3", limits))
    assert first.digest == groups[0].digest != groups[1].digest
    in_other_order = group_targets(make_cluster("eu-1", limits, release))[0]
    assert in_other_order.digest == group_targets(make_cluster("eu-1", release, limits))[0].digest


def test_the_same_change_in_another_namespace_is_the_same_group() -> None:
    release = make_update("web", IMAGE)
    assert (
        len(
            group_targets(
                make_cluster("eu-1", release),
                make_cluster("eu-2", replace(release, namespace="shop-2")),
            )
        )
        == 1
    )


def test_each_group_has_all_its_changes_and_the_most_dangerous_is_first() -> None:
    release = make_update("web", IMAGE)
    volume = make_change(Action.DELETE, "PersistentVolumeClaim/shop/data", "a: 1\n", "")
    deleting, releasing = group_targets(
        *(make_cluster(name, release) for name in "abc"), make_cluster("d", release, volume)
    )
    assert [entry.change for entry in deleting.changes] == [volume, release]
    assert deleting.changes[1] is releasing.changes[0]
    assert deleting.title == "PersistentVolumeClaim `data` is deleted (and 1 other change)"


def test_line_numbers_do_not_split_a_group() -> None:
    shifted = make_update("web", ("a: 1\n" + IMAGE[0], "a: 1\n" + IMAGE[1]))
    assert (
        len(group_targets(make_cluster("a", make_update("web", IMAGE)), make_cluster("b", shifted)))
        == 1
    )


@pytest.mark.parametrize(
    ("before", "first", "second"),
    [
        (
            "a: 1\nb:\n  x: 1\nc:\n  x: 1\n",
            "a: 2\nb:\n  x: 2\nc:\n  x: 1\n",
            "a: 2\nb:\n  x: 1\nc:\n  x: 2\n",
        ),
        ("rules:\n- deny\n", "rules:\n- allow\n- deny\n", "rules:\n- deny\n- allow\n"),
    ],
)
def test_equal_lines_in_different_places_are_different_groups(
    before: str, first: str, second: str
) -> None:
    changes = make_update("web", (before, first)), make_update("web", (before, second))
    assert len(group_targets(*map(make_cluster, "ab", changes, strict=False))) == 2


def test_a_kept_object_and_a_deleted_one_are_different_groups() -> None:
    deleted = make_change(Action.DELETE, "Secret/shop/a", "a: 1\n", "")
    assert (
        len(
            group_targets(
                make_cluster("a", deleted), make_cluster("b", replace(deleted, is_kept=True))
            )
        )
        == 2
    )


@pytest.mark.parametrize("has_hash", [True, False])
def test_digests_differ_if_only_a_masked_value_differs(has_hash: bool) -> None:
    secret = make_update("login", ("key: (sensitive value)\n", "key: (sensitive value, changed)\n"))

    def list_digests(result_id: str, content: str) -> list[str]:
        result = make_result("manifest", make_update("web", IMAGE), secret)
        result = replace(result, id=ResultId(result_id), content_hash=content if has_hash else "")
        (group,) = group_targets(make_target("production", "eu", make_invocation(result)))
        return [group.digest, *(shared.digest for shared in group.changes)]

    first = list_digests("1", "k1:a")
    assert list(map(eq, first, list_digests("2", "k1:b"), strict=False)) == [False, True, False]
    assert (first == list_digests("2", "k1:a")) is has_hash


def test_the_digest_of_a_group_differs_if_it_reaches_another_target() -> None:
    release = make_update("web", IMAGE)
    assert (
        group_targets(make_cluster("a", release))[0].digest
        != group_targets(make_cluster("a", release), make_cluster("b", release))[0].digest
    )


def digest_review(target: TargetState) -> str:
    return digest_reviewed_targets(aggregate_targets([target]))[target.id]


def test_a_review_covers_only_its_target_objects_and_namespaces() -> None:
    image, memory = make_update("web", IMAGE), make_update("web", MEMORY)
    targets = [
        make_cluster("a", image),
        make_cluster("b", image),
        replace(make_cluster("a", image), environment_name="staging"),
        replace(make_cluster("a", image), deployment="other"),
        make_cluster("a", make_update("api", IMAGE)),
        make_cluster("a", replace(image, namespace="payments")),
        make_cluster("a", image, replace(image, namespace="payments")),
        make_cluster("a", image, replace(memory, namespace="payments")),
        make_cluster("a", memory, replace(image, namespace="payments")),
    ]
    assert len(set(map(digest_review, targets))) == len(targets)
    assert digest_review(make_cluster("a", image)) == digest_review(targets[0])


@pytest.mark.parametrize(
    ("value", "suppressed", "is_preserved"),
    [("b", 0, True), ("b", 1, False), ("(sensitive value)", 0, False)],
)
def test_a_review_covers_hidden_content(value: str, suppressed: int, is_preserved: bool) -> None:
    def digest_content(content: str) -> str:
        result = make_result("manifest", make_update("web", ("key: a\n", f"key: {value}\n")))
        result = replace(result, content_hash=content, suppressed=suppressed)
        return digest_review(make_target("production", "eu", make_invocation(result)))

    assert (digest_content("k1:a") == digest_content("k1:b")) is is_preserved


@pytest.mark.parametrize(
    ("names", "subject"),
    [
        ("ab", "Deployment `a` and Deployment `b`"),
        ("abcdefghijklmnop", "Deployment `a`, Deployment `b` and 14 other objects"),
    ],
)
def test_a_title_lists_or_counts_the_objects_with_the_same_change(names: str, subject: str) -> None:
    updates = (make_update(name, IMAGE) for name in names)
    (group,) = group_targets(make_cluster("eu", *updates, make_update("z", MEMORY)))
    assert group.title == f"{subject} get a new image: web 1 → 2 (and 1 other change)"


def test_unchanged_targets_share_a_row_whatever_their_kinds() -> None:
    other = make_target(
        "production", "us-1", make_invocation(make_result("manifest"), make_result("unrendered"))
    )
    (group,) = group_targets(make_cluster("eu-1"), other)
    assert group.title == "No changes"


def test_an_unknown_group_does_not_repeat_its_status_in_the_details() -> None:
    result = replace(make_result("manifest"), has_changes=None)
    (group,) = group_targets(make_target("production", "us-1", make_invocation(result)))
    assert format_table_row(GROUP_COLUMNS, group).endswith("| Unknown | — |")


def test_a_title_says_that_a_key_is_set() -> None:
    (group,) = group_targets(make_cluster("a", make_update("web", (MEMORY[1], MEMORY[0]))))
    assert group.title == "Deployment `web` gets `limits.memory: 768Mi`"
