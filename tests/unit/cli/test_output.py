"""Reports in a terminal."""

from unicodedata import category

import pytest

from foretell.cli.shared.options import Output
from foretell.cli.shared.output import write_report, write_stored_plan
from foretell.frozen import replace
from foretell.model.inputs.context import AgentRef
from foretell.model.invocation import Status
from foretell.model.plan import (
    AgentId,
    EnvironmentId,
    InvocationId,
    PlanStatus,
    ResourceId,
    ResultId,
    TargetId,
)
from foretell.model.results.change import ResourceChange
from foretell.model.results.evidence import Evidence
from foretell.model.results.result import Kind, KindResult
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import InvocationState, ResultState, TargetState
from tests.support.kubernetes.manifests import config_map, diff
from tests.support.report.golden_plans import SCENARIOS
from tests.support.report.random_reports import RandomValues


def test_a_long_error_is_printed_once_with_its_targets(
    capsys: pytest.CaptureFixture[str],
) -> None:
    message = f"the chart needs {'this and ' * 20}that"
    agent = AgentRef(AgentId("a"), "a", "helm")
    errored = InvocationState(InvocationId("i"), agent, Status.ERRORED, message=message)
    targets = [
        TargetState(
            TargetId(name), EnvironmentId("e"), "prod", ResourceId(name), name, name, (errored,)
        )
        for name in ("eu", "us", "ap")
    ]
    report = replace(
        RandomValues(1).report(), deployment_name="Web", tag="1", status=PlanStatus.COMPLETED
    )
    write_stored_plan(
        CommitReport.from_plan(replace(report, targets=aggregate_targets(targets))), Output.TABLE
    )
    output = capsys.readouterr().out
    assert output.count("the chart needs") == output.count(f"on ap, eu and us: {message}") == 1


@pytest.mark.parametrize("output", Output)
def test_no_output_has_control_characters_or_marks_that_reorder_text(
    output: Output, capsys: pytest.CaptureFixture[str]
) -> None:
    name = "web\x1b[2J\u202e\x9b\u2066\x00"
    report = SCENARIOS["hostile"]().report()
    write_stored_plan(
        CommitReport.from_plan(replace(report, deployment_name=name, tag=name)), output
    )
    out = capsys.readouterr().out
    assert "web" in out
    assert not [c for c in out if category(c) in ("Cc", "Cf") and c not in "\n\t\u200b"]


def make_report(name: str, message: str, *changes: ResourceChange) -> PlanReport:
    result = KindResult(Kind("manifest"), "", "", bool(changes), resources=changes)
    invocation = InvocationState(
        InvocationId("i"),
        AgentRef(AgentId("a"), "a", "argo-cd"),
        Status.COMPLETED,
        evidence=Evidence(notes=(message,)),
        results=(ResultState.from_result(ResultId("r"), result),),
    )
    target = TargetState(
        TargetId(name), EnvironmentId("e"), "prod", ResourceId("r"), "eu", "eu", (invocation,)
    )
    return replace(
        RandomValues(1).report(), deployment_name=name, targets=aggregate_targets([target])
    )


def test_a_note_of_several_deployments_is_printed_once(capsys: pytest.CaptureFixture[str]) -> None:
    notes = {"web": "not synced", "api": "not synced", "db": "renamed"}
    write_report(
        CommitReport("1", tuple(make_report(*note) for note in notes.items()), lists_files=True),
        Output.TABLE,
    )
    output = capsys.readouterr().out
    assert output.count("not synced") == 1
    assert "in web and api: not synced" in output
    assert "in db: renamed" in output


@pytest.mark.parametrize(
    ("kind", "new_name", "is_listed"),
    [
        ("ConfigMap", "web-9t2b4c5d6f", False),
        ("ConfigMap", "api-9t2b4c5d6f", True),
        ("PersistentVolumeClaim", "web-9t2b4c5d6f", True),
    ],
)
def test_a_configmap_with_a_new_hash_is_not_listed_as_deleted(
    capsys: pytest.CaptureFixture[str], kind: str, new_name: str, is_listed: bool
) -> None:
    old, new = (config_map(name, a=name) | {"kind": kind} for name in ("web-hkmtbcdfgh", new_name))
    write_stored_plan(
        CommitReport.from_plan(make_report("web", "", *diff([old], [new]).changes)), Output.TABLE
    )
    assert ("Deletes" in capsys.readouterr().out) == is_listed
