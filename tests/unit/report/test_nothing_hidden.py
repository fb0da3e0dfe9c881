"""Each word that a random edit changes is in every output, is masked, or is counted as left out."""

import html
import io
import json
import re
from collections.abc import Callable
from random import Random
from typing import Any

import pytest
from rich.console import Console

from foretell.frozen import replace
from foretell.kubernetes.diff.comparison import compare
from foretell.model.status.commit_report import CommitReport
from foretell.report.document.encoding import encode, make_commit_document
from foretell.report.html.files import render_plan_file
from foretell.report.html.group_view import GroupView
from foretell.report.html.plan_view import TargetsView
from foretell.report.html.query import Query
from foretell.report.html.render import make_environment
from foretell.report.html.syntax import ColorBudget
from foretell.report.markdown.check import make_commit_check, make_plan_check
from foretell.report.markdown.commit import format_commit_comment
from foretell.report.terminal import print_report
from foretell.terraform.plan.result import make_plan_result
from tests.support.report.golden_plans import (
    CLOUD,
    Scenario,
    make_invocation,
    make_result,
    make_target,
)
from tests.support.terraform import plan_samples

CHANGED_WORD = re.compile(r"(?:old|new)\d{5}x")
COUNT = re.compile(r"([\d,]+) more (change|character|line)")
WORD_LENGTH = len("new00000x")

Shape = Callable[[list[str]], Any]
LINE_SHAPES: list[Shape] = [
    ",".join,
    " ".join,
    "/".join,
    "".join,
    lambda words: "\n".join(["first", ", ".join(words), "last"]),
]
COLLECTION_SHAPES: list[Shape] = [
    list,
    lambda words: dict.fromkeys(words, "on"),
    json.dumps,
]


def edit_words(random: Random, length: int) -> tuple[list[str], list[str]]:
    """Return two lists. A word that only one of them has starts with `old` or `new`."""
    edited = set(random.sample(range(length), random.choice((1, 2, 5, length // 2, length))))
    old, new = [], []
    for index in range(length):
        if index not in edited:
            old.append(f"same{index * 7919 % 100_000:05}x")
            new.append(old[-1])
            continue
        action = random.choice(("replace", "replace", "insert", "delete"))
        if action != "insert":
            old.append(f"old{index:05}x")
        if action != "delete":
            new.append(f"new{index:05}x")
    return old, new


def make_values(seed: int) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return both sides of a field, which may be added or removed, and of a secret beside it."""
    random = Random(seed)
    shapes = LINE_SHAPES + COLLECTION_SHAPES
    shape = shapes[seed % len(shapes)]
    length = random.choice((42, 300)) if shape in LINE_SHAPES else 60
    old, new = ({"allow": shape(words)} for words in edit_words(random, length))
    if random.random() < 0.2:
        random.choice((old, new)).clear()

    options = " ".join(f"--option{number}" for number in range(random.randint(30, 90)))
    for side, password in ((old, "canary-first-2291"), (new, "canary-second-7714")):
        side["command"] = f"run {options} --password={password} {options}"
    return old, new


def plan_kubernetes(old: dict[str, Any], new: dict[str, Any]) -> CommitReport:
    header = {"apiVersion": "example.com/v1", "kind": "Firewall", "metadata": {"name": "web"}}
    before, after = (json.dumps({**header, "spec": spec}) for spec in (old, new))
    invocation = make_invocation(make_result("manifest", *compare(before, after).changes))
    return CommitReport.from_plan(Scenario([make_target("prod", "eu", invocation)]).report())


def plan_terraform(old: dict[str, Any], new: dict[str, Any]) -> CommitReport:
    plan = plan_samples.plan(plan_samples.change("example_firewall.web", "update", old, new))
    planned = make_plan_result(plan).result
    result = replace(make_result("plan", *planned.resources), diff=planned.diff)
    invocation = make_invocation(result, agent=CLOUD)
    return CommitReport.from_plan(Scenario([make_target("prod", "eu", invocation)]).report())


def format_terminal(report: CommitReport) -> str:
    output = io.StringIO()
    print_report(Console(file=output, soft_wrap=True), report)
    return output.getvalue()


def render_dialog_diffs(report: CommitReport) -> str:
    """Render the objects of the server's dialog, which needs no database."""
    plan = TargetsView(report)
    (target,) = plan.targets.values()
    values = {"plan": plan, "query": Query(), "colors": ColorBudget(), "path": ""}
    macros: Any = make_environment().get_template("plan/group.html").make_module(values)
    views = GroupView(plan, target, Query()).diffs
    return "".join(macros.object(target, view, is_first=True) for view in views)


def remove_tags(page: str) -> str:
    return html.unescape(re.sub("<[^>]*>", "", page))


def format_outputs(report: CommitReport) -> dict[str, str]:
    return {
        "comment": format_commit_comment(report),
        "small comment": format_commit_comment(report, 4_000),
        "check": make_commit_check(report).text,
        "small check": make_commit_check(report, 3_000).text,
        "small check of a plan": make_plan_check(report.plans[0], 3_000).text,
        "terminal": format_terminal(report),
        "file": remove_tags(render_plan_file(report)),
        "page": remove_tags(render_dialog_diffs(report)),
        "json": encode(make_commit_document(report)).decode(),
    }


def count_covered_words(output: str, diff: str) -> int:
    """Return how many changed words of a diff the counts in an output can stand for."""
    if "1 diff left out" in output:
        return len(CHANGED_WORD.findall(diff))

    def count_most_words(texts: list[str]) -> int:
        return max(len(CHANGED_WORD.findall(text)) for text in texts)

    covered = 0
    for digits, noun in COUNT.findall(output):
        count = int(digits.replace(",", ""))
        if noun == "character":
            covered += count // WORD_LENGTH + 2  # a cut in unbroken text splits two words
        else:
            covered += count * count_most_words(diff.split("same" if noun == "change" else "\n"))
    return covered


@pytest.mark.parametrize("plan", [plan_kubernetes, plan_terraform])
@pytest.mark.parametrize("seed", range(32))
def test_each_changed_word_is_shown_or_counted(
    seed: int, plan: Callable[[dict[str, Any], dict[str, Any]], CommitReport]
) -> None:
    old, new = make_values(seed)
    changed = set(CHANGED_WORD.findall(json.dumps([old, new])))
    is_small_edit = len(changed) <= 10 and old.keys() == new.keys()
    report = plan(old, new)
    diff = report.plans[0].targets[0].diff or ""

    for name, output in format_outputs(report).items():
        missing = changed - set(CHANGED_WORD.findall(output))
        assert len(missing) <= count_covered_words(output, diff), name
        if name in ("page", "json") or (is_small_edit and not name.startswith("small")):
            assert not missing, name
        assert not re.search("canary|2291|7714", re.sub(r"\w*\d{5}\w*", "", output)), name


@pytest.mark.parametrize("plan", [plan_kubernetes, plan_terraform])
def test_every_output_has_both_changes_of_a_list_of_addresses(
    plan: Callable[[dict[str, Any], dict[str, Any]], CommitReport],
) -> None:
    old = [f"10.0.{number}.0/24" for number in range(42)]
    new = ["192.168.0.1/32", *old[1:-1], "0.0.0.0/0"]

    outputs = format_outputs(plan({"allow": ",".join(old)}, {"allow": ",".join(new)}))

    for name, output in outputs.items():
        for address in (old[0], old[-1], new[0], new[-1]):
            assert address in output, name
