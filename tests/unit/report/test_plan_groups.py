"""The groups on a plan's page: their identity, their names, their order and their counts."""

import re
from collections.abc import Sequence
from datetime import timedelta
from typing import Any
from unittest.mock import Mock

import pytest

from foretell.frozen import replace
from foretell.model.finding import Finding, Severity
from foretell.model.invocation import Status
from foretell.model.override import Override, OverrideRequirement
from foretell.model.plan import PlanReason, PlanStatus, ResultId
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.state import TargetState
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.report.html.files import render_plan_file
from foretell.report.html.group_view import list_shared_objects
from foretell.report.html.plan_view import PlanView
from foretell.report.html.query import Query
from tests.support.report.golden_plans import (
    CLOUD,
    NOW,
    Scenario,
    make_change,
    make_invocation,
    make_result,
    make_target,
)

BREAKS = Finding(Severity.BREAKS, "port", "Service/shop/web", "", "Service web targets port http")
PASSED = Verdict("guard", "limits", VerdictStatus.PASSED)
DENIED = replace(
    PASSED,
    status=VerdictStatus.DENIED,
    denials=(Denial("no limit"),),
    override_requirement=OverrideRequirement("admin"),
)
OVERRIDDEN = replace(DENIED, overrides=(Override("kim", "load test", NOW),))


def make_update(title: str = "Deployment/shop/web", new: str = "port: web") -> ResourceChange:
    old = f"{new.partition(':')[0]}: old"
    return assess_change(make_change(Action.MODIFY, title, f"{old}\n", f"{new}\n"))


def make_cluster(
    name: str,
    *changes: ResourceChange,
    findings: Sequence[Finding] = (),
    verdicts: Sequence[Verdict] = (),
) -> TargetState:
    result = replace(make_result("manifest", *changes or [make_update()]), findings=tuple(findings))
    return make_target("production", name, make_invocation(result, verdicts=verdicts))


def make_failure(name: str, message: str, status: Status = Status.ERRORED) -> TargetState:
    return make_target("production", name, make_invocation(status=status, message=message))


def make_view(*targets: TargetState) -> PlanView:
    return PlanView(Scenario(targets).report())


def read_file(scenario: Scenario) -> str:
    return re.sub("<[^>]*>", "", render_plan_file(CommitReport.from_plan(scenario.report())))


def search(view: PlanView, text: str) -> list[str]:
    return [row.resource for row in view.select_targets(Query(q=text))]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (make_cluster("eu"), make_cluster("us", findings=[BREAKS])),
        (
            make_cluster("eu"),
            make_cluster("us", findings=[replace(BREAKS, severity=Severity.NOTE)]),
        ),
        (make_cluster("eu"), make_cluster("us", verdicts=[replace(PASSED, warnings=("low",))])),
        (make_cluster("eu", verdicts=[DENIED]), make_cluster("us", verdicts=[OVERRIDDEN])),
    ],
)
def test_each_group_has_its_own_mark(first: TargetState, second: TargetState) -> None:
    view = make_view(first, second)
    assert len(view.groups) == len(view.reviewable_digests) == 2
    assert view.groups[0].problems != view.groups[1].problems


def test_a_mark_survives_a_push_that_only_affects_other_groups() -> None:
    def get_digest(push: int, *others: TargetState) -> str:
        override = Override("kim", "load test", NOW + timedelta(hours=push))
        verdict = replace(DENIED, overrides=(override,))
        result = make_result("manifest", make_update("Deployment/shop/eu-web"))
        result = replace(result, id=ResultId(f"r{push}"), findings=(BREAKS,))
        target = make_target("production", "eu", make_invocation(result, verdicts=[verdict]))
        view = make_view(target, *others)
        return view.target_digests[view.targets[target.id].group_row.group.review_digest][0]

    assert get_digest(1) == get_digest(2, make_cluster("us", make_update("Deployment/shop/us-web")))


@pytest.mark.parametrize("attribute", ["namespace", "cluster", "api_version"])
def test_a_mark_covers_no_other_object_of_the_same_name(attribute: str) -> None:
    def list_digests(value: str) -> list[list[str]]:
        changes: dict[str, Any] = {attribute: value}
        change = replace(make_update(), **changes)
        return list(make_view(make_cluster("eu", change)).target_digests.values())

    assert list_digests("a") == list_digests("a") != list_digests("b")


@pytest.mark.parametrize(
    ("verdict", "expected"),
    [
        (DENIED, "Denied by limits in policy guard no limit"),
        (OVERRIDDEN, "(overridden by kim: load test) no limit"),
        (replace(PASSED, status=VerdictStatus.ERRORED, message="typo"), "be evaluated: typo"),
    ],
)
def test_a_section_of_a_file_has_its_verdict(verdict: Verdict, expected: str) -> None:
    report = Scenario([make_cluster("eu", verdicts=[verdict])]).report()
    _, section = render_plan_file(CommitReport.from_plan(report)).split("<section")
    assert expected in " ".join(re.sub("<[^>]*>", "", section).split())


def test_a_partly_unknown_target_is_neither_grouped_nor_counted_with_complete_ones() -> None:
    known = make_result("manifest", make_update())
    unknown = replace(make_result("cr"), has_changes=None)
    view = make_view(
        make_cluster("eu"), make_target("production", "us", make_invocation(known, unknown))
    )
    assert [row.problems for row in view.groups] == [[], ["Partly unknown"]]
    assert view.incomplete_count == 1


def test_a_plan_without_a_render_does_not_count_zero_changes() -> None:
    view = make_view(make_failure("eu", "no chart"))
    assert view.count_by_view == {"groups": None, "targets": 1, "objects": None}
    unchanged = make_target("production", "eu", make_invocation(make_result("manifest")))
    assert make_view(unchanged).count_by_view == {"groups": 0, "targets": 1, "objects": 0}


def make_named_clusters(count: int) -> list[TargetState]:
    names = (f"eu-{number}" for number in range(1, count + 1))
    return [make_cluster(name, make_update(f"Application/argocd/{name}-web")) for name in names]


def test_objects_that_are_named_for_their_cluster_share_a_group() -> None:
    view = make_view(*make_named_clusters(30))
    (row,) = view.groups
    assert row.title.startswith("Application `<cluster>-web` changes")
    (shared,) = list_shared_objects(view, row)
    assert "eu-1" not in shared.change.title + shared.change.diff
    assert view.object_count == 1
    assert search(view, "eu-7-web") == ["eu-7"]
    (found,) = view.select_objects(Query(q="eu-7-web"))
    assert found.variants[0].change.name == "eu-7-web"


def test_an_added_object_may_repeat_the_name_of_its_cluster() -> None:
    def add(name: str, replicas: int) -> TargetState:
        text = f"name: {name}-web\nreplicas: {replicas}\n"
        return make_cluster(name, make_change(Action.ADD, f"Application/a/{name}-web", "", text))

    view = make_view(add("eu", 2), add("us", 2), add("ap", 3))
    assert [len(row.targets) for row in view.groups] == [2, 1]
    (shared,) = list_shared_objects(view, view.groups[0])
    assert "+name: <cluster>-web" in shared.change.diff


@pytest.mark.parametrize(
    "other",
    [
        make_cluster("us", make_update("Application/argocd/us-web"), findings=[BREAKS]),
        make_cluster("us", make_update("Application/argocd/us-web"), verdicts=[DENIED]),
        make_cluster("us", make_update("Application/argocd/us-web", "port: us")),
        make_cluster("us", make_update("Application/argocd/ap-web")),
    ],
)
def test_any_other_difference_separates_a_target(other: TargetState) -> None:
    view = make_view(*make_named_clusters(2), other)
    assert view.targets[other.id].group_row.targets == [view.targets[other.id]]
    assert len(view.groups) == 2


def test_a_name_that_all_clusters_have_stays() -> None:
    change = make_update("Deployment/shop/eu-proxy")
    (row,) = make_view(make_cluster("eu", change), make_cluster("us", change)).groups
    assert "`eu-proxy`" in row.title


def test_terraform_addresses_stay() -> None:
    def make_stack(name: str) -> TargetState:
        change = ResourceChange("aws_vpc", f"aws_vpc.{name}", Action.DELETE)
        return make_target("prod", name, make_invocation(make_result("plan", change), agent=CLOUD))

    assert len(make_view(make_stack("eu"), make_stack("us")).groups) == 2


def test_errors_that_name_a_temporary_application_have_one_cause() -> None:
    failures = (make_failure(f"eu-{n}", f"eu-{n}-web-plan-{n:08x} has no chart") for n in range(80))
    view = make_view(*failures, make_failure("us", "the token has expired"))
    causes = ["<cluster>-web-plan-<id> has no chart", "the token has expired"]
    assert [row.title for row in view.groups] == causes
    assert [line.text.removeprefix(": ") for line in view.layout.alerts] == causes


def test_a_group_that_breaks_something_leads_and_names_its_finding() -> None:
    image = make_update(new="image: web:2")
    view = make_view(
        make_cluster("eu", image), make_cluster("us", image), make_cluster("za", findings=[BREAKS])
    )
    assert view.groups[0].problems == ["Breaks: Service web targets port http"]


def test_a_search_for_a_rule_skips_the_targets_that_passed_it() -> None:
    view = make_view(make_cluster("eu", verdicts=[PASSED]), make_cluster("us", verdicts=[DENIED]))
    assert search(view, "limits") == search(view, "guard") == ["us"]


def test_a_canceled_plan_shows_no_progress_report_and_no_error() -> None:
    waiting = make_failure("eu", "Argo CD is still rendering", Status.COMPUTING)
    text = read_file(Scenario([waiting], PlanStatus.FAILED, PlanReason.CANCELED))
    assert "This plan was canceled" in text
    assert "Not planned" in text
    assert "still rendering" not in text
    assert "cancelled" not in text


def test_targets_are_in_natural_order() -> None:
    view = make_view(*map(make_cluster, ["prod-10", "prod-2", "prod-1"]))
    assert search(view, "") == ["prod-1", "prod-2", "prod-10"]


def test_a_page_compiles_no_pattern_for_each_target(monkeypatch: pytest.MonkeyPatch) -> None:
    read_file(Scenario(make_named_clusters(2)))  # loads the templates
    compile_pattern = Mock(wraps=re._compile)  # type: ignore[attr-defined]
    monkeypatch.setattr(re, "_compile", compile_pattern)

    read_file(Scenario(make_named_clusters(300)))

    assert len({call.args for call in compile_pattern.call_args_list}) < 30
