"""The layout of a commit's report. Typical comments are in tests/golden/commits."""

import json
import re
from collections.abc import Callable, Sequence
from io import StringIO

import pytest
from rich.console import Console

from foretell.frozen import replace
from foretell.kubernetes.findings.cluster import Address
from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import NO_SCHEMA, Check, Finding, Severity
from foretell.model.invocation import Status
from foretell.model.plan import TargetId
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.results.evidence import Evidence
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.commit_report import CommitReport, Risk
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import ASSUMED
from foretell.model.status.state import TargetState
from foretell.model.verdict import Denial, Verdict, VerdictStatus, evaluate_findings
from foretell.prose import ObjectKey
from foretell.reasons import Reason
from foretell.report.document.decoding import read_commit_report
from foretell.report.document.encoding import encode, make_commit_document
from foretell.report.layout import ReportLayout
from foretell.report.markdown.commit import fit_commit_comment, format_commit_comment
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
        "04e7f92c5b" * 4, (Scenario(targets, name=name).report(),), risk=risk, lists_files=True
    )


def add(title: str) -> ResourceChange:
    return make_change(Action.ADD, title, "", "spec:\n  minReplicas: 1\n")


def deny(rule: str, message: str) -> Verdict:
    return Verdict("policy", rule, VerdictStatus.DENIED, denials=(Denial(message),))


def routine_update() -> CommitReport:
    reason = "its strategy is `Recreate`"
    message = f"Deployment/web is down while it restarts, because {reason}"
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
        Severity.NOTE,
        Check.NOT_CHECKED,
        "Cage/web",
        "",
        f"Cage/web: {NO_SCHEMA}",
        NO_SCHEMA,
        is_preexisting=True,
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
RELEASE = ObjectKey("HelmRelease", "shop", "web")
UPGRADE = update(RELEASE.title, "spec:\n  chart:\n    spec:\n      version: %s\n", "1.0.0", "2.0.0")


def resize(name: str) -> ResourceChange:
    template = POD.format(name, "resources").replace("%s", "{limits: {cpu: %s}}")
    return update(f"Deployment/shop/{name}", template, 1, 2)


def release_image(name: str) -> ResourceChange:
    template = POD.format(name, "image")
    return update(f"Deployment/shop/{name}", template, f"{name}:1", f"{name}:{ord(name)}")


@pytest.mark.parametrize(
    ("targets", "line"),
    [
        (
            [deploy("dev", IMAGE, findings=find(Severity.FAILS, "a"))],
            "Deployment `web` will fail on dev",
        ),
        (
            [deploy("dev", IMAGE, verdicts=[deny("pin", "no")])],
            "The rule pin denies Deployment `web` on dev",
        ),
        (
            [deploy("prod", IMAGE, SETTING, verdicts=[deny("pin", "no")]), diagnostic_chart()],
            "The rule pin denies web on prod (partly unknown)",
        ),
        (
            [
                deploy("prod", IMAGE, findings=find(Severity.NOTE, Check.LOST_DATA)),
                make_target("dev", "dev", make_invocation(status=Status.ERRORED)),
            ],
            "web can't be rendered on dev (and 1 other problem)",
        ),
        (
            [deploy("dev", IMAGE, findings=find(Severity.BREAKS, "a"))],
            "Deployment `web` breaks on dev",
        ),
        (
            [deploy("dev", add(RELEASE.title), replace(add(IMAGE.title), deployer_key=RELEASE))],
            "HelmRelease `web` is added to dev",
        ),
        (
            [deploy("dev", make_deletion(RELEASE.title), SETTING)],
            "HelmRelease `web` is removed from dev, and ConfigMap `web` changes",
        ),
        ([deploy("dev", IMAGE)], "Image `web` 1.8.2 → 1.9.0 on dev"),
        (
            [deploy("dev", IMAGE, SETTING, add("Service/shop/web"))],
            "Service `web` is added, and 2 objects change on dev",
        ),
        (
            [deploy("prod", IMAGE), deploy("dev", SETTING)],
            "Deployment `web` changes on prod, and ConfigMap `web` changes on dev",
        ),
        (
            [deploy("dev", IMAGE), deploy("prod", SETTING)],
            "ConfigMap `web` changes on prod, and Deployment `web` changes on dev",
        ),
        ([deploy("dev", replace(UPGRADE, chart="nginx"))], "Chart `nginx` 1.0.0 → 2.0.0 on dev"),
        ([deploy("dev", UPGRADE)], "HelmRelease `web` 1.0.0 → 2.0.0 on dev"),
        ([deploy("dev", SCALE)], "Deployment `web`: replicas 2 → 3 on dev"),
        ([deploy("dev", SCALE, SETTING)], "Deployment `web` and ConfigMap `web` change on dev"),
        (
            [deploy("dev", IMAGE, make_deletion("Service/shop/web"))],
            "Service `web` is deleted on dev, and Deployment `web` changes",
        ),
        (
            [deploy(f"c{n}/eu{n}", SCALE, SETTING, add("Service/shop/web")) for n in range(12)],
            "Service `web` is added, and 2 objects change on 12 clusters",
        ),
        (
            [deploy("dev", *map(resize, "ab")), deploy("prod", resize("c"))],
            "3 Deployments change `resources` across dev and prod",
        ),
        ([deploy("dev", *map(release_image, "abc"))], "3 images change on dev"),
        (
            [deploy("dev", IMAGE, make_deletion("Job/a/db-1.8.2"), add("Job/a/db-1.9.0"))],
            "Image `web` 1.8.2 → 1.9.0 on dev",
        ),
        (
            [deploy("dev", IMAGE, add("Job/a/wipe-1.9.0"))],
            "Deployment `web` changes, and Job `wipe-1.9.0` is added on dev",
        ),
        (
            [deploy("dev", replace(UPGRADE, chart="nginx"), SCALE, SETTING, add("Service/a/b"))],
            "Chart `nginx` 1.0.0 → 2.0.0 on dev",
        ),
        (
            [deploy("dev", replace(UPGRADE, chart="nginx"), make_deletion("Service/shop/web"))],
            "Chart `nginx` 1.0.0 → 2.0.0 on dev, and Service `web` is deleted",
        ),
        (
            [deploy("dev", *map(make_deletion, (SETTING.title, IMAGE.title, "Service/shop/web")))],
            "3 objects, including Deployment `web`, are deleted on dev",
        ),
        (
            [deploy("dev", replace(make_deletion(SETTING.title), needs_pruning=True), SCALE)],
            "ConfigMap `web` is deleted on dev if your deployment prunes, and Deployment `web` "
            "changes",
        ),
        (
            [deploy("prod", IMAGE), diagnostic_chart()],
            "Image `web` 1.8.2 → 1.9.0 on prod (partly unknown)",
        ),
        ([diagnostic_chart()], "Can't tell: a chart or file can't be downloaded for web on dev"),
        ([deploy("dev")], "No changes"),
    ],
)
def test_the_first_line_has_the_first_form_that_fits(targets: list[TargetState], line: str) -> None:
    assert write_first_line(*targets) == line


def set_flag(old: str, new: str) -> ResourceChange:
    return update("ConfigMap/shop/flags", "data:\n  flag: '%s'\n", old, new)


@pytest.mark.parametrize(
    ("old", "new", "is_release"),
    [
        ("1.8.2", "1.9.0", True),
        ("cdn/v1.8.2/app-1.8.2.js", "cdn/v1.9.0/app-1.9.0.js", True),
        ("1.8.1", "1.9.0", False),
        ("1.9.0", "1.8.2", False),
        ("11.8.2", "11.9.0", False),
        ("10.1.8.2", "10.1.9.0", False),
        ("1.8.2 safe", "1.9.0 fast", False),
    ],
)
def test_a_release_explains_each_value_in_which_only_its_version_changes(
    old: str, new: str, *, is_release: bool
) -> None:
    line = write_first_line(deploy("dev", IMAGE, set_flag(old, new)))

    assert (line == "Image `web` 1.8.2 → 1.9.0 on dev") == is_release


FIRST_IMAGE = update(IMAGE.title, POD.format("web", "image"), "web:1", "web:2")
CACHE_IMAGE = update("Deployment/shop/cache", POD.format("a", "image"), "redis:7.1", "redis:7.2")


@pytest.mark.parametrize(
    "targets",
    [
        [deploy("dev", FIRST_IMAGE, set_flag("1", "2"))],
        [deploy("prod", FIRST_IMAGE), deploy("dev", FIRST_IMAGE, CACHE_IMAGE)],
        [deploy("dev", IMAGE, make_deletion("Job/shop/backup"))],
        [deploy("dev", IMAGE), deploy("prod", set_flag("1.8.2", "1.9.0"))],
    ],
    ids=["equal number", "other image", "deleted Job", "other destination"],
)
def test_a_release_does_not_hide_another_change(targets: list[TargetState]) -> None:
    assert not write_first_line(*targets).startswith("Image")


def edit_state(name: str, note: str) -> ResourceChange:
    return ResourceChange("x", f"x.{name}", Action.NO_OP, notes=(note,), result_kind="plan")


@pytest.mark.parametrize(
    ("changes", "line"),
    [
        (
            [add("aws_sqs_queue//a"), add("aws_sqs_queue//b"), recreate("aws_instance//b")],
            "shop: 2 to add, 1 to replace",
        ),
        ([recreate("aws_instance//aws_instance.b")], "`aws_instance.b` is replaced"),
        ([edit_state("a", "moved from x.old")], "`x.a` is moved"),
        ([edit_state("a", 'imported from "1"')], "`x.a` is imported"),
        (
            [
                edit_state("a", "moved from x.old"),
                edit_state("b", 'imported from "1"'),
                add("x//c"),
            ],
            "shop: 1 to import, 1 to move, 1 to add",
        ),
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
        ("No", "`No`"),
        ("No changes. Nothing", "`No changes. Nothing`"),
        ("a` is safe `b", "`a' is safe 'b`"),
        ("x" * 200, f"`{'x' * 89}… (111 more characters) aa20c23`"),
    ],
)
def test_a_name_cannot_imitate_the_verdict(name: str, line: str) -> None:
    failed = make_target("dev", "dev", make_invocation(status=Status.ERRORED))
    assert write_first_line(failed, name=name) == f"{line} can't be rendered on dev"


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
    diffs, _, verdict = output.getvalue().partition("Service `web` will fail on staging")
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
    assert re.search("Deployment (shop/)?api on us", comment)


def test_a_replaced_job_is_neither_the_headline_nor_red() -> None:
    job = make_deletion("Job/shop/migrate-1.8.2")
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("prod", IMAGE, job)))
    assert comment.startswith("### Foretell: Image `web` 1.8.2 → 1.9.0")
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
    assert re.match(r".*Deployment `web` and \w+ `\w+` change\n", comment)
    assert f"+  {field}: {new}" in comment.split("<details")[0]


def test_a_deployer_has_a_sentence_for_what_its_objects_cannot_show() -> None:
    release = update("HelmRelease/shop/web", "spec:\n  serviceAccountName: %s\n", "web", "admin")
    layout = ReportLayout(
        commit(Risk.REVIEW, deploy("dev", replace(SCALE, deployer=release.title), release))
    )
    assert layout.headline.text == "Deployment `web` and HelmRelease `web` change"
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


def test_the_name_of_a_role_cannot_pass_for_the_rest_of_a_finding() -> None:
    role = Address.to("ClusterRole", "", "x is unchanged. Another role")
    findings = find(Severity.NOTE, Check.MORE_PRIVILEGES, f"{role.mention} now allows `* *`")
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", IMAGE, findings=findings)))
    assert "ClusterRole `x is unchanged. Another role` now allows `* *`" in comment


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
    assert ("# The same in x.b." in comment) is is_shared


def test_the_headline_of_several_stacks_has_their_destructions() -> None:
    resize = update("aws_instance//web", "size: %s\n", 1, 2)
    plans = (
        plan_stack("app", resize),
        plan_stack("dns", resize, add("a//b"), make_deletion("aws_eip//old")),
    )

    comment = format_commit_comment(CommitReport("04e7f92", plans))

    assert comment.startswith(
        "### Foretell: dns and app: 1 to add, 2 to change, 1 to destroy in total\n"
    )


def test_a_stack_that_is_named_after_its_destination_is_named_once() -> None:
    blue = plan_stack("blue", add("x//a"), add("x//b"), recreate("y//c"), environment="blue")
    green = plan_stack("green", environment="green")

    layout = ReportLayout(CommitReport("1", (blue, green), lists_files=True))

    assert layout.headline.text == "Terraform on blue: 2 to add, 1 to replace"


@pytest.mark.parametrize(
    ("change", "predicate"), [("removed", "is destroyed with its data"), ("", "loses its data")]
)
def test_the_headline_tells_a_requested_destruction_from_a_loss(
    change: str, predicate: str
) -> None:
    plan = plan_samples.plan(plan_samples.change("aws_db_instance.orders", "delete", {"id": "1"}))
    planned = make_plan_result(plan).result
    result = replace(make_result("plan", *planned.resources), findings=planned.findings)
    invocation = make_invocation(result, agent=CLOUD)
    target = replace(make_target("prod", "shop", invocation), change=change)

    layout = ReportLayout(commit(Risk.REVIEW, target))

    assert predicate in layout.headline.text


def test_the_headline_of_a_fallback_states_both_conditions_of_a_deletion() -> None:
    deletion = replace(make_deletion("Deployment/shop/web"), needs_pruning=True)
    target = deploy(f"{ASSUMED}/apps/web", deletion)
    evidence = Evidence(diagnostics=(Diagnostic(Reason.RENDERED_STANDALONE, "on its own"),))
    target = replace(target, invocations=(replace(target.invocations[0], evidence=evidence),))

    layout = ReportLayout(commit(Risk.REVIEW, target))

    assert layout.headline.text.endswith("(if deployed, and if your deployment prunes)")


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

    assert write_first_line(stack).startswith("aws_eip `old` is deleted on prod")


def make_long(action: Action, title: str, line_count: int, width: int = 1) -> ResourceChange:
    old, new = ("".join(f"k{n}: {value * width}\n" for n in range(line_count)) for value in "ab")
    return make_change(action, title, old if action is Action.MODIFY else "", new)


def test_new_objects_are_folded_first() -> None:
    new = make_long(Action.ADD, "ClusterRole//admin", 60)
    edited = make_long(Action.MODIFY, "ConfigMap/shop/web", 30)

    assert "<details>" not in format_commit_comment(commit(Risk.REVIEW, deploy("dev", new)))
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", new, edited)))

    visible, _, folded = comment.partition("<details>")
    assert "@@ ConfigMap shop/web" in visible
    assert "ClusterRole `admin` is added" in visible
    assert "+k59: b" in folded


def test_no_diff_is_two_folds_deep() -> None:
    changes = (make_long(Action.ADD, f"ConfigMap/shop/c{number}", 100) for number in range(9))

    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", *changes)))

    assert comment.count("```diff") == 9
    assert re.findall("</?details>", comment) == ["<details>", "</details>"]


@pytest.mark.parametrize(
    "template",
    ["ENC[AES256_GCM,data:%s,iv:aXY=,tag:dGFn,type:str]", "AgA%s"],
    ids=["sops", "sealed"],
)
def test_ciphertext_is_shortened(template: str) -> None:
    old, new = (template % (letter * 700) for letter in "ab")
    change = update("SealedSecret/shop/db", "spec:\n  key: %s\n", old, new)

    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", change)))

    assert re.search(r"\+  key: \S{,22}b{8}…", comment)
    assert "b" * 20 not in comment


def test_a_new_repository_of_an_image_is_not_cut() -> None:
    old, new = (f"docker.io/{name}/postgresql:17.6.0-debian-12-r10" for name in ("a", "alegacy"))
    change = update(IMAGE.title, POD.format("web", "image"), old, new)
    assert write_first_line(deploy("dev", change)) == f"Image `{old}` → `{new}` on dev"


def test_only_a_finding_claims_lost_data() -> None:
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("dev", make_deletion("Bucket//a"))))
    assert "> [!WARNING]\n> - **Deletes**: Bucket `a`" in comment


def test_red_alerts_are_cut_last() -> None:
    findings = [
        Finding(severity, "check", IMAGE.title, "", f"{severity} {number} " + "." * 80)
        for severity in (Severity.FAILS, Severity.BREAKS)
        for number in range(40)
    ]
    report = commit(Risk.BLOCKED, deploy("dev", IMAGE, findings=findings))

    comment = format_commit_comment(report, 7_000)

    assert len(comment) <= 7_000
    assert comment.count("**Will fail**") == 40
    assert f"… and {40 - comment.count('**Breaks**')} more lines: see `--output json`" in comment


def test_a_stack_is_whole_only_if_nothing_of_it_is_cut() -> None:
    wide = plan_stack("wide", make_long(Action.MODIFY, "aws_iam_policy//a", 1, width=900))
    long = plan_stack("long", make_long(Action.ADD, "aws_instance//b", 5_000))
    report = CommitReport("04e7f92", (wide, long))

    assert not fit_commit_comment(report, 65_000).cut_targets
    comment = fit_commit_comment(report, 20_000)

    assert comment.cut_targets == {"long"}
    assert "b" * 900 in comment.text


def test_a_stack_is_not_whole_if_the_list_of_its_deletions_is_cut() -> None:
    stack = plan_stack("app", *(make_deletion(f"aws_eip//ip{number}") for number in range(900)))
    report = CommitReport("04e7f92", (stack,))

    assert not fit_commit_comment(report, 65_000).cut_targets
    assert fit_commit_comment(report, 8_000).cut_targets == {"app"}


def test_each_resource_of_a_stack_is_named_in_full() -> None:
    address = "module." + "a" * 130 + ".x.y"
    deletions = [make_deletion(f"x//{address}[{index}]") for index in range(2)]
    moved = ResourceChange("x", "x.new", Action.NO_OP, notes=("moved from x.old",))
    stack = plan_stack("app", *deletions, replace(moved, result_kind="plan"), add("x//x.z"))

    comment = fit_commit_comment(CommitReport("1", (stack,)), 65_000)

    assert not comment.cut_targets
    assert f"`{address}[0]` and `{address}[1]`" in comment.text
    assert "only the state changes for `x.new` (moved from x.old)" in comment.text


def test_a_stack_is_not_whole_if_an_address_is_shortened() -> None:
    stack = plan_stack("app", make_deletion(f"x//x.{'a' * 600}"))
    assert fit_commit_comment(CommitReport("1", (stack,)), 65_000).cut_targets == {"app"}


def test_an_environment_is_not_called_unchanged_beside_its_changed_stack() -> None:
    clusters = commit(Risk.REVIEW, deploy("prod/eu"), deploy("prod/us"), deploy("dev"))
    report = replace(clusters, plans=(*clusters.plans, plan_stack("dns", add("x//x.a"))))
    assert ReportLayout(report).footer.startswith("Nothing changes on dev ·")


def test_the_first_of_separate_changes_in_a_hunk_keeps_its_context() -> None:
    text = "spec:\n  selector:\n    app: web\n    tier: %s\n  template:\n    tier: %s\n"
    old = text % ("a", "a")
    new = text % ("b", "b")
    change = update("Widget/shop/web", "%s", old, new)
    comment = fit_commit_comment(commit(Risk.REVIEW, deploy("dev", change)), 65_000).text
    assert "· spec @@\n spec:\n   selector:\n" in comment


def test_only_the_deployments_with_something_to_review_are_linked() -> None:
    targets = {
        "web": deploy("prod", add("ConfigMap/shop/theme")),
        "db": deploy("prod"),
        "api": deploy("prod", verdicts=[deny("freeze", "not today")]),
    }
    plans = [
        replace(Scenario([target], name=name).report(), url=f"https://foretell.test/{name}")
        for name, target in targets.items()
    ]

    comment = format_commit_comment(CommitReport("04e7f92c5b" * 4, tuple(plans), risk=Risk.REVIEW))

    assert re.findall(r"\[Review (\w+) in Foretell\]", comment) == ["web", "api"]


def test_a_stack_that_is_named_after_its_environment_is_named_once() -> None:
    plans = plan_stack("live", add("x//x.a")), plan_stack("blue", add("x//x.a"), environment="blue")

    comment = format_commit_comment(CommitReport("04e7f92", plans))

    assert comment.startswith("### Foretell: `x.a` is added in live on prod, and on blue\n")
    assert "blue on blue" not in comment


def test_the_unknown_of_a_fallback_does_not_lead() -> None:
    (invocation,) = diagnostic_chart().invocations
    diagnostics = (*invocation.evidence.diagnostics, Diagnostic(Reason.RENDERED_STANDALONE, "so"))
    fallback = replace(invocation, evidence=Evidence(diagnostics=diagnostics))
    real = make_target("prod", "prod", invocation)

    assert write_first_line(make_target("dev", "dev", fallback), real).endswith(" on prod")
