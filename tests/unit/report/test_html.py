"""HTML files, diffs and headlines."""

import re
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from foretell.frozen import replace
from foretell.kubernetes.diff import Comparison
from foretell.kubernetes.diff.report import make_target_report
from foretell.model.plan import PlanStatus
from foretell.model.results.change import Action, ResourceChange
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.summary import Summary
from foretell.report.html.diff import render_diff
from foretell.report.html.files import render_plan_file
from foretell.report.layout import ReportLayout
from foretell.report.sections import object_table, target_tables
from foretell.report.sections.cells import Cell, CellPart, Column
from foretell.report.sections.headline.counts import summarize_plan
from foretell.text.diff.unified import diff_texts
from foretell.text.invisible import INVISIBLE
from tests.support.report.golden_plans import Scenario, make_invocation, make_result, make_target
from tests.support.report.random_reports import RandomValues

ALLOWED_TAG = re.compile(
    r"/?(a|article|b|code|del|details|div|h1|h2|ins|li|mark|p|progress|section|small|span|summary"
    r"|table|tbody|td|th|thead|time|tr|ul)"
    r'( href="#[\w-]*"| (aria-hidden|class|colspan|data-\w+|datetime|id|max|tabindex|title|value)'
    r'="[^"<]*"| open| )*'
)


@pytest.mark.slow
@given(st.integers(0, 2**32))
@example(1188)  # one of the few reports with a list
def test_a_file_has_only_allowed_tags_and_working_links(seed: int) -> None:
    page = render_plan_file(CommitReport.from_plan(RandomValues(seed).report()))
    body = page[page.index("<article>") : page.rindex("</main>")].replace("<wbr>", "")
    tags = re.findall("<([^>]*)", body)
    assert [tag for tag in tags if not ALLOWED_TAG.fullmatch(tag)] == []
    names = [tag.split()[0] for tag in tags]
    assert all(names.count(name) == names.count(f"/{name}") for name in {*names} if name[0] != "/")
    assert not INVISIBLE.search(re.sub("[\u200c\u200d]", "", page))
    assert set(re.findall('href="#(.*?)"', body)) <= set(re.findall(' id="(.*?)"', body))


def test_side_by_side_pairs_lines_by_key_and_numbers_each_side() -> None:
    markup = render_diff(diff_texts("a: 1\nb: 1\nc: 1\n", "b: 2\nc: 1\n").text, is_split=True)
    cells = re.findall(r'(?:class="gap"|data-old="(\d*)" data-new="(\d*)")>(.*?)</[di]', markup)
    assert list(zip(cells[::2], cells[1::2], strict=True)) == [
        (("1", "", "-a: 1"), ("", "", "")),
        (("2", "", "-b: <mark>1</mark>"), ("", "1", "+b: <mark>2</mark>")),
        (("3", "", " c: 1"), ("", "2", " c: 1")),
    ]


def test_a_page_shows_long_lines_in_full() -> None:
    assert "x" * 900 in render_diff(diff_texts("", "x" * 900).text)


@pytest.mark.parametrize(
    ("summary", "text"),
    [
        (Summary(2, unchanged=2), "No changes"),
        (Summary(2, unchanged=2, suppressed=3), "No changes (3 suppressed)"),
        (Summary(2, unchanged=1, unsupported=1), "1 of 2 targets can't be planned"),
        (Summary(2, unchanged=2, validation_errors=1), "1 rule fails"),
    ],
)
def test_the_headline_says_no_changes_only_if_proven(summary: Summary, text: str) -> None:
    assert summarize_plan(PlanStatus.COMPLETED, None, summary).text == text


@pytest.mark.parametrize(
    ("action", "facts", "text"),
    [
        (Action.REPLACE, {}, "Ingress `web` is replaced"),
        (Action.DELETE, {"is_kept": True}, "Ingress `web` is no longer managed"),
        (
            Action.MODIFY,
            {"immutable_fields": ("spec.selector",)},
            "Ingress `web` can't be updated in place",
        ),
    ],
)
def test_an_alert_names_the_object_at_risk(
    action: Action, facts: dict[str, Any], text: str
) -> None:
    changes = (ResourceChange("Ingress", "web", action, **facts),)
    target = make_target("prod", "eu", make_invocation(make_result("manifest", *changes)))
    layout = ReportLayout(CommitReport.from_plan(Scenario([target], name="shop").report()))
    assert layout.headline.text == text
    assert "Ingress `web`" in layout.alerts[0].text


@pytest.mark.parametrize(
    ("view", "columns", "read_name"),
    [
        ("targets", "TARGET_COLUMNS", lambda row: row.resources[0].name),
        ("groups", "GROUP_COLUMNS", lambda group: group.targets[0].resources[0].name),
        ("objects", "CHANGE_COLUMNS", lambda item: item.change.name),
    ],
)
def test_a_new_report_column_appears_in_the_html_table(
    monkeypatch: pytest.MonkeyPatch, view: str, columns: str, read_name: Callable[[Any], str]
) -> None:
    column: Column[Any] = Column("Owner", lambda row: Cell([CellPart(f"<team {read_name(row)}>")]))
    module = object_table if columns == "CHANGE_COLUMNS" else target_tables
    monkeypatch.setattr(module, columns, (*getattr(module, columns), column))
    changes = (ResourceChange("Ingress", "web", Action.ADD),)
    target = make_target_report(Comparison("", "", changes)).target
    page = render_plan_file(
        CommitReport.from_plan(replace(RandomValues(0).report(), targets=(target,)))
    )
    (table,) = re.findall(rf'<table class="[^"]*{view}.*?</table>', page, re.DOTALL)
    titles = re.findall(r"<th\b[^>]*>(.*?)</th>", table.partition("</thead>")[0])
    cells = re.findall("<td[^>]*>(.*?)</td>", table, re.DOTALL)
    assert dict(zip(titles, cells, strict=True))["Owner"] == "&lt;team web&gt;"
