"""A Job without a known deployer may be gone before its next version is applied."""

import pytest

from foretell.engine.outcomes.assumptions import apply_assumption
from foretell.frozen import replace
from foretell.model.diagnostic import Assumption, AssumptionKind
from foretell.model.finding import Check, Finding, Severity
from foretell.model.results.result import Done, Kind, KindResult
from foretell.testing.agents import make_context, make_side


@pytest.mark.parametrize(
    ("kind", "assumed", "severity"),
    [
        ("Job", AssumptionKind.UNRENDERED_FILE, Severity.NOTE),
        ("Job", AssumptionKind.THIS_REVISION, Severity.FAILS),
        ("Service", AssumptionKind.UNRENDERED_FILE, Severity.FAILS),
    ],
)
def test_only_a_standalone_job_fails_conditionally(
    kind: str, assumed: AssumptionKind, severity: Severity
) -> None:
    finding = Finding(Severity.FAILS, Check.IMMUTABLE_FIELD, f"{kind}/feed", "", "fixed", kind=kind)
    result = KindResult(
        Kind("manifest"), current="", proposed="", has_changes=True, findings=(finding,)
    )
    context = make_context("manifests", current=None, proposed=make_side({}))

    done = apply_assumption(replace(context, assumption=Assumption(assumed, "")), Done((result,)))

    assert isinstance(done, Done)
    (reported,) = done.results[0].findings
    assert reported.severity is severity
    assert ("if the Job still exists" in reported.message) == (severity is Severity.NOTE)
