"""A group's title names the denied change, and the namespaces that tell its objects apart."""

import json

import pytest

from foretell.frozen import replace
from foretell.kubernetes.diff import compare
from foretell.model.finding import Finding, Severity
from foretell.model.plan import TargetId
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import TargetState
from foretell.model.verdict import Denial, Verdict, VerdictStatus, evaluate_findings
from foretell.report.changes.change_groups import group_by_changes
from foretell.report.document.decoding import read_commit_report
from foretell.report.document.encoding import encode, make_commit_document
from foretell.report.html.files import render_plan_file
from foretell.report.markdown.commit import format_commit_comment
from tests.support.report.golden_plans import (
    Scenario,
    make_change,
    make_invocation,
    make_result,
    make_target,
)


def make_update(title: str, old: str, new: str) -> ResourceChange:
    return assess_change(make_change(Action.MODIFY, title, f"{old}\n", f"{new}\n"))


def make_cluster(name: str, *changes: ResourceChange, denial: str = "") -> TargetState:
    verdict = Verdict("guard", "r1", VerdictStatus.DENIED, denials=(Denial(denial),))
    result = make_result("manifest", *changes)
    return make_target("prod", name, make_invocation(result, verdicts=[verdict] if denial else []))


def list_titles(*targets: TargetState) -> list[str]:
    return [group.title for group in group_by_changes(aggregate_targets(targets))]


IMAGE = make_update("Deployment/shop/web", "spec: {image: 'web:1'}", "spec: {image: 'web:2'}")
REPLICAS = make_update("Deployment/shop/orders", "replicas: 2", "replicas: 1")
BOTH = make_update(
    "Deployment/shop/web",
    "spec: {image: 'web:1', replicas: 2}",
    "spec: {image: 'web:2', replicas: 1}",
)
DELETION = make_change(Action.DELETE, "ConfigMap/shop/old", "a: 1\n", "")
SCALED = "changes `replicas` from `2` to `1`"
OTHER = "(and 1 other change)"


@pytest.mark.parametrize(
    ("changes", "denial", "expected"),
    [
        ([IMAGE, REPLICAS], "orders is too small", f"Deployment `orders` {SCALED} {OTHER}"),
        ([DELETION, REPLICAS], "orders is too small", f"Deployment `orders` {SCALED} {OTHER}"),
        ([IMAGE, REPLICAS], "keep a second replica", f"Deployment `orders` {SCALED} {OTHER}"),
        ([BOTH], "web needs two replicas", f"Deployment `web` {SCALED} {OTHER}"),
        ([BOTH], "web is frozen", f"Deployment `web` gets a new image: 1 → 2, and {SCALED}"),
        ([IMAGE, REPLICAS], "ask the SREs", "The rule `r1` denies at least one of 2 changes"),
        ([REPLICAS], "ask the SREs", f"Deployment `orders` {SCALED}"),
        (
            [replace(REPLICAS, name="api"), REPLICAS],
            "Deployment/shop/orders is too small",
            f"Deployment `orders` {SCALED} {OTHER}",
        ),
    ],
)
def test_a_title_names_the_denied_change(
    changes: list[ResourceChange], denial: str, expected: str
) -> None:
    assert list_titles(make_cluster("eu", *changes, denial=denial)) == [expected]


def test_a_change_that_only_the_denied_target_gets_is_not_blamed() -> None:
    denied = make_cluster("eu", IMAGE, REPLICAS, denial="orders is too small")
    title, _ = list_titles(denied, make_cluster("us", REPLICAS))
    assert title == f"Deployment `orders` {SCALED} {OTHER}"


def test_a_title_names_the_change_that_will_fail() -> None:
    finding = Finding(Severity.FAILS, "schema", "Deployment/shop/orders", "replicas", "invalid")
    result = replace(make_result("manifest", IMAGE, REPLICAS), findings=(finding,))
    invocation = make_invocation(result, verdicts=evaluate_findings([result]))
    assert list_titles(make_target("prod", "eu", invocation)) == [
        f"Deployment `orders` {SCALED} {OTHER}"
    ]


def test_an_advisory_denial_does_not_displace_a_deletion() -> None:
    verdict = Verdict("guard", "replicas", VerdictStatus.DENIED, mandatory=False)
    invocation = make_invocation(make_result("manifest", DELETION, REPLICAS), verdicts=[verdict])
    assert list_titles(make_target("prod", "eu", invocation)) == [
        f"ConfigMap `old` is deleted {OTHER}"
    ]


def make_flags(namespace: str) -> ResourceChange:
    return make_update(f"ConfigMap/{namespace}/flags", "level: 1", "level: 2")


def make_application(namespace: str, cluster: str = "eu") -> TargetState:
    target = make_cluster(f"{cluster}/{namespace}", make_flags(namespace))
    return replace(target, parent_id=TargetId(cluster), cluster=cluster)


@pytest.mark.parametrize(
    ("targets", "subject"),
    [
        (list(map(make_application, ["sandbox", "payments"])), "`flags` in payments and sandbox"),
        (
            list(map(make_application, [*"abcdef", "prod"])),
            "`flags` in prod, a, b and 4 other namespaces",
        ),
        ([make_application("sandbox"), make_application("payments", "us")], "`flags`"),
    ],
)
def test_a_group_names_the_namespaces_of_one_cluster(
    targets: list[TargetState], subject: str
) -> None:
    assert list_titles(*targets) == [f"ConfigMap {subject} changes `level` from `1` to `2`"]


def test_a_title_has_the_namespace_of_its_own_group() -> None:
    first = make_cluster("eu", replace(make_flags("sandbox"), has_namesake=True), DELETION)
    _, title = list_titles(first, make_cluster("us", make_flags("payments")))
    assert title.startswith("ConfigMap `payments/flags` changes")


@pytest.mark.parametrize(
    ("other_name", "expected"),
    [("flags", "billing/flags"), ("flags-4g7k2m9b5t", "billing/flags"), ("limits", "flags")],
)
def test_each_format_names_the_namespace_beside_an_unchanged_namesake(
    other_name: str, expected: str
) -> None:
    def render(level: str) -> str:
        return "---\n".join(
            f"{{apiVersion: v1, kind: ConfigMap, metadata: {{{metadata}}}, data: {{a: {value}}}}}\n"
            for metadata, value in (
                ("name: flags, namespace: billing", level),
                (f"name: {other_name}, namespace: payments", "low"),
            )
        )

    target = make_cluster("eu", *compare(render("low"), render("high")).changes)
    report = CommitReport.from_plan(Scenario([target]).report())
    document = json.loads(encode(make_commit_document(report)))
    assert f"ConfigMap `{expected}`" in document["plans"][0]["changeGroups"][0]["title"]

    for shown in (report, read_commit_report(document)):
        assert f"ConfigMap `{expected}`" in format_commit_comment(shown)
        _, section = render_plan_file(shown).split("<section")
        assert f"ConfigMap <code>{expected}</code>" in section.replace("<wbr>", "")
