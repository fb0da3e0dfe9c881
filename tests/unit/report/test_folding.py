"""Reports fold repetition and cut minor changes first, without hiding anything else."""

from collections.abc import Callable

import pytest

from foretell.cli.shared.options import Output
from foretell.cli.shared.output import write_stored_plan
from foretell.frozen import replace
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change, describe_change
from foretell.model.results.impact import MINOR_RANK
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.model.verdict import Verdict, VerdictStatus
from foretell.report.changes.change_groups import group_by_changes
from foretell.report.comparison import list_object_diffs
from foretell.report.diffs.diff_groups import DiffGroup, group_diffs
from foretell.report.diffs.lines import limit_line_count
from foretell.report.markdown.check import make_plan_check
from foretell.report.markdown.comment import format_comment
from foretell.report.markdown.findings import format_folded_list
from foretell.report.markdown.truncation import append_diffs_within_limit
from foretell.report.sections.cells import FoldedList
from foretell.report.sections.object_table import make_change_rows
from foretell.text.diff.hunks import Patch
from foretell.text.diff.unified import diff_texts
from tests.support.report.golden_plans import (
    Scenario,
    make_change,
    make_invocation,
    make_result,
    make_target,
)

LABEL = ("metadata:\n  labels:\n    chart: web-{}\n", "2.30.4", "2.31.0")
IMAGE = ("pod:\n  image: web:{}\n", "2.30.4", "2.31.0")
REPLICAS = ("replicas: {}\n", "3", "1")
UNCHANGED_LINES = "".join(f"key{number}: x\n" for number in range(8))


def make_update(name: str, *hunks: tuple[str, str, str]) -> ResourceChange:
    """Return an update of a Deployment. Each hunk is a template with its old and new value."""
    sides = (UNCHANGED_LINES.join(hunk[0].format(hunk[side]) for hunk in hunks) for side in (1, 2))
    return assess_change(make_change(Action.MODIFY, f"Deployment/shop/{name}", *sides))


def make_report(*changes: ResourceChange) -> PlanReport:
    return Scenario(
        [make_target("prod", "eu", make_invocation(make_result("manifest", *changes)))]
    ).report()


def test_version_labels_are_counted_and_the_other_hunks_are_ranked() -> None:
    (group,) = list_object_diffs((make_update("web", LABEL, REPLICAS, IMAGE),))
    assert "chart" not in group.diff
    assert group.diff.index("+  image") < group.diff.index("+replicas")
    assert group.note == "1 other line only swaps 2.30.4 for 2.31.0."


@pytest.mark.parametrize(
    "hunk",
    [
        ("database: {}\n", "14.1.0", "16.2.0"),
        ("host: 10.{}\n", "2.30.4", "2.31.0"),
        ("url: {}\n", "a.io/2.30.4", "b.io/2.31.0"),
        ("selector:\n  version: {}\n", "2.30.4", "2.31.0"),
    ],
)
def test_other_changes_are_not_folded_as_versions(hunk: tuple[str, str, str]) -> None:
    (group,) = list_object_diffs((make_update("web", IMAGE, hunk),))
    assert (group.diff.count("\n@@ "), group.note) == (2, "")


def test_objects_that_change_in_the_same_way_share_a_diff() -> None:
    similar = (make_update(name, REPLICAS) for name in "abcd")
    other, shared = list_object_diffs((*similar, make_update("e", ("replicas: {}\n", "3", "0"))))
    assert shared.note == "The same in 3 other objects: Deployment/b, Deployment/c, Deployment/d."
    assert "+replicas: 0" in other.diff


def test_a_denied_variant_comes_first_and_shows_its_whole_change() -> None:
    common = make_invocation(make_result("manifest", make_update("web", IMAGE)))
    denial = Verdict("policy", "rule", VerdictStatus.DENIED, mandatory=True)
    variant = make_invocation(
        make_result("manifest", make_update("web", IMAGE, REPLICAS)), verdicts=[denial]
    )
    targets = [
        make_target("prod", f"c{number}", common if number else variant) for number in range(21)
    ]
    first, _ = group_diffs(group_by_changes(Scenario(targets).report().targets))
    assert first.target_names == ("prod / c0",)
    assert "+  image" in first.diff
    assert "+replicas" in first.diff


@pytest.mark.parametrize(
    ("limit", "expected"),
    [(2, ["@@ a"]), (3, ["@@ a", "-1", "+3"]), (7, ["@@ a", "-1", "-2", "+3", "+4"])],
)
def test_a_truncated_diff_never_looks_like_a_deletion(limit: int, expected: list[str]) -> None:
    assert limit_line_count(["@@ a", "-1", "-2", "+3", "+4", "@@ b", "-5", "+6"], limit) == expected


def test_minor_diffs_are_cut_before_others() -> None:
    diffs = [
        DiffGroup("web", Patch.read("+major\n" * 500)),
        DiffGroup("crd", Patch.read("+minor\n" * 500), ranks=(MINOR_RANK,)),
    ]
    assert append_diffs_within_limit("", diffs, 4_500).count("+major") == 500


def test_a_check_shows_an_image_change_after_a_huge_diff() -> None:
    huge = make_change(Action.DELETE, "ConfigMap/shop/a", "line\n" * 5_000, "")
    check = make_plan_check(make_report(huge, make_update("web", IMAGE)), 5_000)
    assert "+  image: web:2.31.0" in check.text


@pytest.mark.parametrize("output", [Output.JSON, Output.MARKDOWN])
def test_images_are_listed_before_the_targets(
    output: Output, capsys: pytest.CaptureFixture[str]
) -> None:
    write_stored_plan(CommitReport.from_plan(make_report(make_update("web", IMAGE))), output)
    text = capsys.readouterr().out
    first_row = "changeGroups" if output is Output.JSON else "/web"
    assert text.index("web 2.30.4 → 2.31.0") < text.index(first_row)


@pytest.mark.parametrize("has_objects", [True, False])
def test_a_terminal_shows_values_only_if_the_objects_are_unknown(
    has_objects: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    values = replace(
        make_result("values"), has_changes=True, diff=diff_texts("tag: 1\n", "tag: 2\n").text
    )
    manifest = make_result("manifest", *([make_update("web", IMAGE)] if has_objects else []))
    manifest = replace(manifest, has_changes=has_objects or None)
    report = Scenario([make_target("prod", "eu", make_invocation(manifest, values))]).report()
    assert ("**Helm values**" in format_comment(report)) is has_objects
    write_stored_plan(CommitReport.from_plan(report), Output.TABLE)
    text = capsys.readouterr().out
    assert ("+tag: 2" in text) is not has_objects


def test_hooks_with_the_same_name_are_titled_by_their_phase() -> None:
    hooks = [
        replace(make_update("db", REPLICAS), hook_phases=(phase,)) for phase in ("test", "Sync")
    ]
    names = [item.name for item in make_change_rows(hooks)]
    assert names == ["Deployment/shop/db (test)", "Deployment/shop/db (Sync)"]
    assert describe_change(hooks[0]) == "db (test hook): replicas 3 → 1"


def format_check(report: PlanReport, limit: int) -> str:
    return make_plan_check(report, limit).text


@pytest.mark.parametrize("render", [format_comment, format_check])
def test_whole_hunks_are_cut_from_the_lowest_rank_up(
    render: Callable[[PlanReport, int], str],
) -> None:
    settings = ("".join(f"setting{number}: {{0}}\n" for number in range(60)), "old", "new")
    updates = [make_update(f"w{n}", settings, (IMAGE[0], "a", f"b{n}")) for n in range(12)]
    text = render(make_report(*updates), 9_000)
    assert text.count("+  image") == 12
    assert 0 < text.count("-setting0:") == text.count("+setting59:") < 12


@pytest.mark.parametrize("render", [format_comment, format_check])
def test_deleted_objects_leave_space_for_updates(render: Callable[[PlanReport, int], str]) -> None:
    deleted = [
        make_change(Action.DELETE, f"ConfigMap/shop/c{n}", "line\n" * 500, "") for n in range(30)
    ]
    text = render(make_report(*deleted, make_update("web", IMAGE)), 20_000)
    assert text.count("+0,0 @@") == 30
    assert "+  image: web:2.31.0" in text


def test_a_check_of_many_targets_shows_each_group_once() -> None:
    common = make_result("manifest", make_update("web", IMAGE), make_update("api", IMAGE))
    variant = make_result(
        "manifest", make_update("web", IMAGE, REPLICAS), make_update("api", IMAGE)
    )
    targets = [
        make_target("prod", f"c{n}", make_invocation(common if n else variant)) for n in range(21)
    ]
    text = make_plan_check(Scenario(targets).report()).text
    assert (text.count("+  image"), text.count("+replicas: 1")) == (4, 1)


def test_a_shared_diff_names_the_object_that_changes_more() -> None:
    label = ("metadata:\n  labels:\n    build: {}\n", "a", "b")
    changes = (*(make_update(name, label) for name in "abc"), make_update("d", label, REPLICAS))
    assert list_object_diffs(changes)[1].note.endswith("Deployment/d also changes replicas.")


def test_a_cut_list_counts_its_lines_and_not_the_names_in_them() -> None:
    section = FoldedList("Full lists", ["`dev`, `staging` and `prod`"] * 20)
    text = format_folded_list(section, budget=200)
    assert f"- … and {20 - text.count('`prod`')} more lines" in text
