"""The layout of a commit's report. Typical comments are in tests/golden/commits."""

import json
import re
from collections.abc import Callable, Sequence
from io import StringIO

import pytest
from rich.console import Console

from foretell.frozen import replace
from foretell.kubernetes.findings.cluster import Address
from foretell.model.change import Action, ResourceChange
from foretell.model.change_summary import assess_change
from foretell.model.changed_file import ChangedFile, Coverage
from foretell.model.commit import CommitReport, Risk
from foretell.model.diagnostic import Diagnostic
from foretell.model.evidence import Evidence
from foretell.model.finding import Check, Finding, Severity
from foretell.model.invocation import Status
from foretell.model.plan import TargetId
from foretell.model.plan_report import PlanReport
from foretell.model.rollup import ASSUMED
from foretell.model.state import TargetState
from foretell.model.verdict import Denial, Verdict, VerdictStatus, evaluate_findings
from foretell.prose import ObjectKey
from foretell.reasons import Reason
from foretell.report.document.decoding import read_commit_report
from foretell.report.document.encoding import encode, make_commit_document
from foretell.report.layout import ReportLayout
from foretell.report.markdown.commit import format_commit_comment
from foretell.report.terminal import print_report
from foretell.terraform.plan.result import make_plan_result
from tests.support.golden import GOLDEN, assert_golden
from tests.support.report.commits import UNAFFECTED, update
from tests.support.report.golden_plans import (
    CLOUD,
    Scenario,
    make_change,
    make_deletion,
    make_invocation,
    make_result,
    make_target,
)
from tests.support.terraform import plan_samples

POD = "spec:\n  template:\n    spec:\n      containers:\n      - name: {}\n        {}: %s\n"
IMAGE = update("Deployment/shop/web", POD.format("web", "image"), "web:1.8.2", "web:1.9.0")
RESTART = Finding(Severity.NOTE, Check.RESTART, IMAGE.title, "", "")
REPLICAS = "spec:\n  replicas: %s\n"


def deploy(
    name: str,
    *changes: ResourceChange,
    findings: Sequence[Finding] = (),
    verdicts: Sequence[Verdict] = (),
) -> TargetState:
    """Return a target. `name` is `ENVIRONMENT` or `ENVIRONMENT/CLUSTER`."""
    result = make_result("manifest", *map(assess_change, changes))
    result = replace(result, findings=tuple(findings))
    environment, _, cluster = name.partition("/")
    invocation = make_invocation(result, verdicts=(*evaluate_findings([result]), *verdicts))
    return make_target(environment, cluster or environment, invocation)


def commit(risk: Risk, *targets: TargetState, name: str = "web") -> CommitReport:
    return CommitReport(
        "04e7f92" * 4, (Scenario(targets, name=name).report(),), risk=risk, lists_files=True
    )


def add(title: str) -> ResourceChange:
    return make_change(Action.ADD, title, "", "spec:\n  minReplicas: 1\n")


def deny(rule: str, message: str) -> Verdict:
    return Verdict("policy", rule, VerdictStatus.DENIED, denials=(Denial(message),))


def routine_update() -> CommitReport:
    reason = "its strategy is `Recreate`"
    message = f"Deployment/web is down while it restarts: {reason}"
    findings = RESTART, Finding(Severity.NOTE, Check.DOWNTIME, IMAGE.title, "", message, reason)
    release = update("HelmRelease/shop/web", "spec:\n  values:\n    tag: %s\n", "1.8.2", "1.9.0")
    release = replace(release, api_version="helm.toolkit.fluxcd.io/v2")
    others = (make_target(name, name, UNAFFECTED) for name in ("dev", "staging"))
    return commit(Risk.ROUTINE, deploy("prod", IMAGE, release, findings=findings), *others)


def refactoring() -> CommitReport:
    report = commit(Risk.NONE, *(deploy(f"prod/c{number}") for number in range(6)))
    files = (ChangedFile(f"base/{number}.yaml", Coverage.PLANNED) for number in range(14))
    return replace(report, files=tuple(files))


def failing_release() -> CommitReport:
    headless = update("Service/shop/web", "spec:\n  clusterIP: %s\n", "10.0.0.1", "None")
    message = "Service/web can't change its `clusterIP`"
    fails = Finding(Severity.FAILS, Check.IMMUTABLE_FIELD, headless.title, "", message)
    port = "Service/web targets the port `http`, which the pods no longer have"
    breaks = Finding(Severity.BREAKS, "missing-port", headless.title, "", port)
    unchecked = Finding(
        Severity.NOTE, Check.NOT_CHECKED, "Cage/web", "", "Cage/web: no CRD", "no CRD"
    )
    autoscaler = add("HorizontalPodAutoscaler/shop/web")
    denial = deny("two-replicas", "it may be scaled down to 1, and production needs 2")
    targets = [make_target("lab", "lab", UNAFFECTED)]
    for name in ("dev-eu", "dev-us"):
        targets.append(deploy(f"dev/{name}", IMAGE, findings=[RESTART]))
    for name in ("staging-eu", "staging-us"):
        findings = [RESTART, fails, unchecked]
        targets.append(deploy(f"staging/{name}", IMAGE, headless, findings=findings))
    for number in range(4):
        name, findings = f"production/prod-{number}", [RESTART, breaks]
        targets.append(deploy(name, IMAGE, autoscaler, findings=findings, verdicts=[denial]))
    files = (
        ChangedFile("envs/staging.yaml", Coverage.PLANNED, causes=((message, 4),)),
        ChangedFile("envs/production.yaml", Coverage.PLANNED, causes=((port, 2),)),
    )
    url = "https://forge.test/acme/shop/blob/04e7f92/"
    return replace(commit(Risk.BLOCKED, *targets), files=files, files_url=url)


def removal() -> CommitReport:
    claim = "PersistentVolumeClaim/wiki/wiki-pages"
    message = "Deleting PersistentVolumeClaim/wiki-pages deletes its data"
    loss = Finding(Severity.NOTE, Check.LOST_DATA, claim, "", message)
    titles = ("ConfigMap/wiki/wiki-settings", "Deployment/wiki/wiki", "Service/wiki/wiki")
    changes = list(map(make_deletion, (*titles, claim, "Namespace//wiki")))
    names = ("prod-eu", "prod-us", "staging")
    targets = (deploy(name, *changes, findings=[loss]) for name in names)
    return commit(Risk.REVIEW, *targets, name="wiki")


def assumption() -> CommitReport:
    target = deploy(f"{ASSUMED}/apps/web", IMAGE, findings=[RESTART])
    diagnostic = Diagnostic(Reason.RENDERED_STANDALONE, "it was rendered on its own")
    invocation = replace(target.invocations[0], evidence=Evidence(diagnostics=(diagnostic,)))
    return commit(Risk.REVIEW, replace(target, invocations=(invocation,)))


def plan_stack(
    name: str, *changes: ResourceChange, verdicts: Sequence[Verdict] = (), environment: str = "prod"
) -> PlanReport:
    result = make_result("plan", *map(assess_change, changes))
    invocation = make_invocation(result, agent=CLOUD, verdicts=verdicts)
    target = replace(make_target(environment, name, invocation), id=TargetId(name))
    return Scenario([target], name=name).report()


def recreate(title: str) -> ResourceChange:
    return make_change(Action.REPLACE, title, "size = 1\n", "size = 2\n")


def terraform() -> CommitReport:
    denial = deny("keep-databases", "keep it")
    data = plan_stack("data", recreate("aws_db_instance//orders"), verdicts=[denial])
    plans = data, plan_stack("app", recreate("aws_instance//web"), add("aws_sqs_queue//jobs"))
    return CommitReport("04e7f92", plans, risk=Risk.BLOCKED, lists_files=True)


@pytest.mark.parametrize(
    "example", [routine_update, refactoring, failing_release, removal, assumption, terraform]
)
def test_a_comment_equals_its_golden_file(example: Callable[[], CommitReport]) -> None:
    assert_golden(GOLDEN / "commits" / f"{example.__name__}.md", format_commit_comment(example()))

    loaded = read_commit_report(json.loads(encode(make_commit_document(example()))))
    assert format_commit_comment(loaded) == format_commit_comment(example())


def write_first_line(*targets: TargetState, name: str = "web") -> str:
    """The repository has one more destination, which the change doesn't reach."""
    report = commit(Risk.REVIEW, *targets, make_target("lab", "lab", UNAFFECTED), name=name)
    return ReportLayout(report).headline.text


def find(severity: Severity, check: str, message: str = "it does") -> list[Finding]:
    return [Finding(severity, check, IMAGE.title, "", message)]


def diagnostic_chart() -> TargetState:
    result = replace(make_result("manifest"), has_changes=None)
    diagnostic = Diagnostic(Reason.NOT_FETCHED, "the registry doesn't answer")
    return make_target(
        "dev", "dev", replace(make_invocation(result), evidence=Evidence(diagnostics=(diagnostic,)))
    )


SCALE = update(IMAGE.title, REPLICAS, 2, 3)
SETTING = update("ConfigMap/shop/web", "data:\n  mode: %s\n", "a", "b")


@pytest.mark.parametrize(
    ("targets", "line"),
    [
        ([deploy("dev", IMAGE, findings=find(Severity.FAILS, "a"))], "web will fail on dev"),
        ([deploy("dev", IMAGE, verdicts=[deny("pin", "no")])], "The rule pin denies web on dev"),
        (
            [make_target("dev", "dev", make_invocation(status=Status.ERRORED))],
            "web can't be rendered on dev",
        ),
        ([deploy("dev", IMAGE, findings=find(Severity.BREAKS, "a"))], "web breaks on dev"),
        ([deploy("dev", add(IMAGE.title), add("Service/shop/web"))], "web is added to dev"),
        ([deploy("dev", make_deletion(IMAGE.title))], "web deletes Deployment `web` on dev"),
        ([deploy("dev", IMAGE)], "web 1.8.2 → 1.9.0 on dev"),
        ([deploy("dev", IMAGE, SETTING)], "web 1.8.2 → 1.9.0 on dev, with other changes"),
        (
            [deploy("dev", IMAGE, findings=find(Severity.NOTE, Check.MORE_PRIVILEGES))],
            "web 1.8.2 → 1.9.0 on dev, with more privileges",
        ),
        ([deploy("dev", SCALE)], "web: replicas 2 → 3 on dev"),
        ([deploy("dev", SCALE, SETTING)], "web changes on dev"),
        (
            [deploy(f"c{number}/eu{number}", SCALE, SETTING) for number in range(12)],
            "web changes on 12 clusters",
        ),
        ([deploy("prod", IMAGE), diagnostic_chart()], "web 1.8.2 → 1.9.0 on prod (partly unknown)"),
        (
            [diagnostic_chart()],
            "Can't tell what changes in web on dev: a chart or file can't be downloaded",
        ),
        ([deploy("dev")], "No changes"),
    ],
)
def test_the_first_line_has_the_first_form_that_fits(targets: list[TargetState], line: str) -> None:
    assert write_first_line(*targets) == line


@pytest.mark.parametrize(
    ("changes", "line"),
    [
        ([add("aws_sqs_queue//a"), recreate("aws_instance//b")], "shop: 1 to add, 1 to replace"),
        ([recreate("aws_db_instance//orders")], "shop loses the database orders"),
    ],
)
def test_the_first_line_names_the_stack(changes: list[ResourceChange], line: str) -> None:
    assert (
        ReportLayout(
            CommitReport("1", (plan_stack("shop", *changes),), lists_files=True)
        ).headline.text
        == line
    )


@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("No", "`No` changes on dev"),
        ("No changes. Nothing", "`No changes. Nothing` changes on dev"),
        ("a` is safe `b", "`a' is safe 'b` changes on dev"),
        ("x" * 200, f"`{'x' * 40}…` changes on dev"),
    ],
)
def test_a_name_cannot_imitate_the_verdict(name: str, line: str) -> None:
    assert write_first_line(deploy("dev", SCALE, SETTING), name=name) == line


def test_a_version_cannot_imitate_the_verdict() -> None:
    template = "spec:\n  chart:\n    spec:\n      version: %s\n"
    release = update("HelmRelease/shop/web", template, "1.0.0", "1.0.1 with no other changes")
    assert "`1.0.1 with no other changes`" in write_first_line(deploy("dev", release))


def test_nothing_pushes_a_new_privilege_out_of_sight() -> None:
    findings = find(Severity.NOTE, Check.MORE_PRIVILEGES, "Deployment/web runs as root")
    for number in range(300):
        findings += find(Severity.BREAKS, "missing-object", f"{number} is missing " * 30)
        findings += find(Severity.NOTE, Check.RECREATED, f"{number} is new " * 30)
    comment = format_commit_comment(
        commit(Risk.REVIEW, deploy("dev", IMAGE, findings=findings[::-1])), 8_000
    )
    assert "**More privileges**: Deployment `web` runs as root" in comment.split("<details")[0]


def test_a_deployer_that_changes_more_than_a_version_is_not_folded() -> None:
    template = "spec:\n  prune: %s\n  values:\n    tag: %s\n"
    sides = template % ("false", "1.8.2"), template % ("true", "1.9.0")
    release = make_change(Action.MODIFY, "HelmRelease/shop/web", *sides)
    image = replace(IMAGE, deployer=release.title)
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", image, release)))
    assert "+  prune: true" in comment.split("<details")[0]


def test_objects_that_are_kept_leave_the_room_to_real_diffs() -> None:
    text = "description: long\n" * 3_000
    kept = [
        make_change(Action.DELETE, f"CustomResourceDefinition//c{number}", text, "", is_kept=True)
        for number in range(10)
    ]
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", *kept, SETTING)))
    assert "`c9`" in comment
    assert "+  mode: b" in comment
    assert len(comment) < 2_000


def test_a_terminal_ends_with_the_verdict() -> None:
    output = StringIO()
    print_report(Console(file=output, width=100, soft_wrap=True), failing_release())
    diffs, _, verdict = output.getvalue().partition("web will fail on staging")
    assert "+  clusterIP: None" in diffs
    assert "@@" not in verdict
    assert verdict.index("Will fail") < verdict.index("Breaks") < verdict.index("Where")


@pytest.mark.parametrize(("other_value", "count"), [("2", 1), ("3", 2)])
def test_the_same_edit_of_other_containers_is_shown_once(other_value: str, count: int) -> None:
    web, api = (
        update(f"Deployment/shop/{name}", POD.format(name, "workingDir"), "a1", f"a{value}")
        for name, value in (("web", "2"), ("api", other_value))
    )
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("eu", web), deploy("us", api)))
    assert comment.count("-        workingDir: a1") == count
    assert "Deployment `api`" in comment


def test_a_replaced_job_is_neither_the_headline_nor_red() -> None:
    job = make_deletion("Job/shop/migrate-1.8.2")
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("prod", IMAGE, job)))
    assert comment.startswith("### Foretell: web 1.8.2 → 1.9.0")
    assert "> [!NOTE]\n> - **Deletes**: Job `migrate-1.8.2`" in comment


def test_a_cut_comment_says_so_outside_its_folds() -> None:
    changes = (update(f"ConfigMap/a/c{i}", "data:\n  a: %s\n", 0, i + 1) for i in range(99))
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("prod", *changes)), 4_000)
    assert re.search(r"\d\d diffs left out", comment.rpartition("</details>")[2])


def test_a_terminal_wraps_at_words_and_has_the_hunks_in_the_order_of_the_file() -> None:
    text = (
        "metadata:\n  labels:\n    a: %s\n"
        + "".join(f"k{i}: 0\n" for i in range(9))
        + "image: %s\n"
    )
    change = make_change(Action.MODIFY, IMAGE.title, text % (1, "web:1"), text % (2, "web:2"))
    note = Finding(Severity.NOTE, Check.DOWNTIME, "", "", "downtime " * 20)
    output = StringIO()
    report = commit(Risk.REVIEW, deploy("eu", change, findings=[note]), deploy("us", IMAGE))
    console = Console(file=output, width=50, force_terminal=True, color_system=None, soft_wrap=True)
    print_report(console, report)
    lines = output.getvalue().splitlines()
    assert lines.count(" ".join(["downtime"] * 5)) >= 2
    assert not any(line.endswith(" ") for line in lines)
    assert lines.index("+    a: 2") < lines.index("+image: web:2")


@pytest.mark.parametrize(
    ("change", "line"),
    [
        (
            replace(SCALE, file="apps/shop/web/cron/job.yaml"),
            "web: replicas 2 → 3 in the namespace shop",
        ),
        (
            replace(SCALE, file="apps/menu/base/all.yaml"),
            "menu: replicas 2 → 3 in the namespace shop",
        ),
        (
            replace(
                SCALE,
                deployer="HelmRelease/shop/cart",
                deployer_key=ObjectKey("HelmRelease", "shop", "cart"),
            ),
            "cart: replicas 2 → 3 in the namespace shop",
        ),
        (
            make_deletion("Deployment/tools/watcher"),
            "watcher deletes Deployment `watcher` in the namespace tools",
        ),
        (None, "Can't tell what changes in watcher"),
    ],
)
def test_a_target_with_many_applications_is_not_the_subject(
    change: ResourceChange | None, line: str
) -> None:
    result = replace(make_result("manifest"), has_changes=None)
    if change:
        result = make_result("manifest", assess_change(change))
    invocation = replace(
        make_invocation(result), evidence=Evidence(changed_files=("tools/watcher/all.yaml",))
    )
    report = commit(Risk.REVIEW, make_target("prod", "prod", invocation), name="apps")
    assert ReportLayout(report).headline.text == line


def test_a_version_is_not_claimed_for_a_destination_that_gets_something_else() -> None:
    line = write_first_line(deploy("prod", IMAGE), deploy("dev", SCALE))
    assert line == "web 1.8.2 → 1.9.0 on prod, with other changes also on dev"


@pytest.mark.parametrize(
    ("title", "field", "old", "new"),
    [
        ("ConfigMap/shop/ssh", "protocolVersion", "'2'", "'1'"),
        ("NetworkPolicy/shop/web", "cidr", "11.8.2.0/24", "11.9.0.0/24"),
        ("HelmRelease/shop/web", "postgresVersion", "8", "9"),
        ("HelmRelease/shop/web", "image", "acme/backup:1", "other.test/miner:1"),
    ],
)
def test_a_value_that_resembles_the_version_is_shown(
    title: str, field: str, old: str, new: str
) -> None:
    change = update(title, f"spec:\n  {field}: %s\n", old, new)
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", IMAGE, change)))
    assert ", with other changes\n" in comment
    assert f"+  {field}: {new}" in comment.split("<details")[0]


def test_a_deployer_has_a_sentence_for_what_its_objects_cannot_show() -> None:
    release = update("HelmRelease/shop/web", "spec:\n  serviceAccountName: %s\n", "web", "admin")
    layout = ReportLayout(
        commit(Risk.REVIEW, deploy("dev", replace(SCALE, deployer=release.title), release))
    )
    assert layout.headline.text == "web changes"
    assert any("`serviceAccountName` from `web` to `admin`" in x.sentence for x in layout.changes)


def test_many_deletions_of_one_kind_do_not_hide_another() -> None:
    titles = [f"ConfigMap/shop/settings-{number}" for number in range(600)]
    changes = map(make_deletion, [*titles, "NetworkPolicy/shop/deny-all"])
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", *changes)), 4_000)
    assert "NetworkPolicy `deny-all`" in comment


def test_a_shared_diff_does_not_hide_another_value() -> None:
    template = "metadata:\n  annotations:\n    team: %s\n"
    changes = (update(f"Service/shop/{name}", template, "old", f"new-{name}") for name in "ab")
    assert "new-b" in format_commit_comment(commit(Risk.REVIEW, deploy("dev", *changes)))


def test_destinations_that_are_only_counted_are_listed_once() -> None:
    targets = [deploy(name, IMAGE) for name in "abcd"] + [deploy("e", IMAGE, add("Service/a/b"))]
    layout = ReportLayout(commit(Risk.REVIEW, *targets, make_target("lab", "lab", UNAFFECTED)))
    assert layout.list_counted_destinations() == ["5 of 6 environments: a, b, c, d, e"]


def test_the_name_of_a_role_cannot_pass_for_the_rest_of_a_finding() -> None:
    role = Address.to("ClusterRole", "", "x is unchanged. Another role")
    findings = find(Severity.NOTE, Check.MORE_PRIVILEGES, f"{role.mention} now allows `* *`")
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", IMAGE, findings=findings)))
    assert "ClusterRole `x is unchanged. Another role` now allows `* *`" in comment


@pytest.mark.parametrize(
    ("clusters", "start"),
    [(["firewall"], "firewall renders"), (["a", "b", "c", "d"], "All 4 clusters render")],
)
def test_no_changes_keeps_the_case_of_a_name(clusters: list[str], start: str) -> None:
    layout = ReportLayout(commit(Risk.NONE, *(deploy(f"prod/{name}") for name in clusters)))

    assert layout.list_effects(lists_changes=False) == [f"{start} the same objects as before."]


@pytest.mark.parametrize(("second", "is_shared"), [("logging", True), ("public", False)])
def test_terraform_updates_share_a_diff_only_for_the_same_block(
    second: str, is_shared: bool
) -> None:
    def make_state(name: str, enabled: str = "") -> dict[str, object]:
        settings = [{"name": key, "value": key == enabled} for key in ("logging", "public")]
        return {"id": name, "setting": settings, "tags": {"Name": name, "on": bool(enabled)}}

    plan = plan_samples.plan(
        plan_samples.change("x.a", "update", make_state("a"), make_state("a", "logging")),
        plan_samples.change("x.b", "update", make_state("b"), make_state("b", second)),
    )
    stack = plan_stack("shop", *make_plan_result(plan).result.resources)
    comment = format_commit_comment(CommitReport("1", (stack,), lists_files=True))
    assert f'name = "{second}"' in comment
    assert ("The same in 1 other object" in comment) is is_shared


@pytest.mark.parametrize("has_label", [True, False])
def test_an_image_with_the_same_version_does_not_pass_for_the_chart(has_label: bool) -> None:
    label = update(
        "Service/shop/web", "metadata:\n  labels:\n    chart: web-%s\n", "1.8.2", "1.9.0"
    )
    proxy = update(IMAGE.title, POD.format("proxy", "image"), "proxy:1.7.0", "proxy:1.9.0")
    dev = deploy("dev", label if has_label else SCALE)
    file = ChangedFile("Chart.yaml", Coverage.PLANNED, (dev.id,), charts=("web 1.8.2 → 1.9.0",))
    report = replace(commit(Risk.REVIEW, dev, deploy("prod", proxy)), files=(file,))

    headline = ReportLayout(report).headline
    assert headline.text == "web 1.8.2 → 1.9.0 on dev, with other changes also on prod"


def test_the_headline_of_several_stacks_has_their_destructions() -> None:
    resize = update("aws_instance//web", "size: %s\n", 1, 2)
    plans = plan_stack("app", resize), plan_stack("dns", resize, make_deletion("aws_eip//old"))

    comment = format_commit_comment(CommitReport("04e7f92", plans))

    assert comment.startswith("### Foretell: dns and app: 2 to change, 1 to destroy\n")


def test_long_diffs_are_cut_early_only_if_nobody_approves_them_and_the_rest_is_linked() -> None:
    text = "".join(f"key{number}: some value\n" for number in range(250))
    changes = [make_change(Action.ADD, f"ConfigMap/shop/{name}", "", text) for name in "abcdefghij"]
    cluster = commit(Risk.REVIEW, deploy("prod", *changes))
    stack = CommitReport("04e7f92", (plan_stack("app", *changes),))

    linked = format_commit_comment(cluster, footer="See the log")

    assert len(linked) < 32_000
    assert "See the log" in linked
    assert len(format_commit_comment(cluster)) > 45_000
    assert len(format_commit_comment(stack, footer="See the log")) > 45_000


def test_a_deletion_is_not_claimed_for_another_environment_of_its_stack() -> None:
    deletion = make_deletion("aws_eip//old")
    plans = plan_stack("app", deletion, environment="dev"), plan_stack("dns", deletion)

    comment = format_commit_comment(CommitReport("04e7f92", plans))

    assert "**Deletes** in app on dev, and in dns on prod: " in comment


def test_the_headline_has_the_destruction_of_a_stack_with_an_unknown_result() -> None:
    result = replace(make_result("plan", make_deletion("aws_eip//old")), has_changes=None)
    stack = make_target("prod", "prod", make_invocation(result, agent=CLOUD))

    assert write_first_line(stack).startswith("web on prod: 1 to destroy")
