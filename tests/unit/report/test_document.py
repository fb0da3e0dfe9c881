"""Writing and reading the plan as JSON."""

import json
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.model.inputs.context import AgentRef
from foretell.model.invocation import Status
from foretell.model.plan import AgentId, InvocationId, PlanStatus
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import InvocationState
from foretell.model.status.summary import summarize
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.report.document.encoding import encode, encode_report
from foretell.report.document.schema import DiffMode
from tests.support.documents import read_report
from tests.support.report.random_reports import RandomValues

seeds = st.integers(0, 2**32)


def round_trip(report: PlanReport) -> PlanReport:
    return read_report(json.loads(encode_report(report)))


@pytest.mark.slow
@settings(max_examples=50)
@given(seeds)
def test_a_document_survives_a_round_trip(seed: int) -> None:
    report = RandomValues(seed).report()
    copy = round_trip(report)
    # Writing replaces invalid Unicode, which changes the digest of the change group.
    documents = [json.loads(encode_report(side)) | {"changeGroups": []} for side in (report, copy)]
    assert documents[0] == documents[1]
    assert encode_report(round_trip(copy)) == encode_report(copy)


@pytest.mark.slow
@settings(max_examples=50)
@given(seeds)
def test_a_round_trip_keeps_counts_and_flags(seed: int) -> None:
    report = RandomValues(seed).report()
    copy = round_trip(report)
    if report.status is PlanStatus.COMPUTING:
        assert (copy.summary, copy.targets) == (None, ())
        return
    assert copy.summary == report.summary
    assert [row.has_changes for row in copy.targets] == [row.has_changes for row in report.targets]
    assert [row.status for row in copy.targets] == [row.status for row in report.targets]
    if report.summary is not None:
        summary = summarize(copy.targets)
        assert replace(summary, suggested_target_selector=None) == replace(
            report.summary, suggested_target_selector=None
        )


@pytest.mark.slow
@settings(max_examples=50)
@given(seeds)
def test_every_mode_is_json_and_leaves_out_only_diffs(seed: int) -> None:
    report = RandomValues(seed).report()
    full, resources, none = (json.loads(encode_report(report, mode)) for mode in DiffMode)
    for target in [*resources["targets"], *none["targets"]]:
        assert (target["diff"] or {}).get("raw") is None
        assert all(
            result["diff"] is None for agent in target["agents"] for result in agent["results"]
        )
    assert all(target["diff"] is None for target in none["targets"])
    for document in (resources, none):
        assert document["summary"] == full["summary"]
        assert [t["hasChanges"] for t in document["targets"]] == [
            t["hasChanges"] for t in full["targets"]
        ]


def make_report(invocation: InvocationState) -> PlanReport:
    random = RandomValues(1, ["production"])
    targets = aggregate_targets([replace(random.target(), invocations=(invocation,))])
    return replace(random.report(), targets=targets, summary=summarize(targets))


ERRORED = InvocationState(InvocationId("i"), AgentRef(AgentId("a"), "agent", "x"), Status.ERRORED)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("half \ud800 a character", "half \ufffd a character"),
        ("\udcff", "\ufffd"),
        ("\x00", "\x00"),
        ("\ue000d800 😀 \u2028", "\ue000d800 😀 \u2028"),
    ],
)
def test_lone_surrogates_are_replaced(text: str, expected: str) -> None:
    document = json.loads(encode_report(make_report(replace(ERRORED, message=text))))
    assert document["targets"][0]["message"] == expected


def test_numbers_of_any_size_can_be_written() -> None:
    denial = Denial("too large", {"limit": 2**70, "ratio": float("nan"), "\ud800": [-(2**64)]})
    verdict = Verdict("p", "r", VerdictStatus.DENIED, denials=(denial,))
    document = json.loads(encode_report(make_report(replace(ERRORED, verdicts=(verdict,)))))
    details = document["targets"][0]["agents"][0]["validations"][0]["denials"][0]["details"]
    assert details == {"limit": 2**70, "ratio": None, "\ufffd": [-(2**64)]}


def test_unknown_is_written_as_null_and_read_as_unknown() -> None:
    report = make_report(ERRORED)
    document = json.loads(encode_report(report))
    assert document["targets"][0]["hasChanges"] is None
    assert round_trip(report).targets[0].has_changes is None


@pytest.mark.parametrize(
    "document",
    [
        {},
        {"id": "p"},
        [],
        "text",
        {"detail": "not found"},
    ],
)
def test_rejects_a_document_that_is_not_a_plan(document: object) -> None:
    with pytest.raises(InvalidRequest, match="cannot read the server's response"):
        read_report(document)  # type: ignore[arg-type]


@pytest.mark.parametrize("name", ["id", "status", "deployment", "version", "summary", "targets"])
def test_a_document_without_a_required_field_is_refused(name: str) -> None:
    document = json.loads(encode_report(make_report(ERRORED)))
    del document[name]
    with pytest.raises(InvalidRequest, match=f"missing required field `{name}`"):
        read_report(document)


ADDED_LATER = {
    "file",
    "kept",
    "lastPush",
    "overridable",
    "overridden",
    "overriddenBy",
    "overrides",
    "phases",
    "planKeyId",
    "suggestedTargetSelector",
    "suppressed",
    "tags",
}


def map_objects(value: Any, transform: Callable[[dict[str, Any]], dict[str, Any]]) -> Any:
    """Return the document with `transform` applied to each object in it."""
    if isinstance(value, dict):
        return transform({name: map_objects(item, transform) for name, item in value.items()})
    return [map_objects(item, transform) for item in value] if isinstance(value, list) else value


@pytest.mark.slow
@settings(max_examples=20)
@given(seeds)
def test_a_newer_command_line_reads_the_plan_of_an_older_server(seed: int) -> None:
    report = replace(RandomValues(seed).report(), status=PlanStatus.COMPLETED)
    older = map_objects(
        json.loads(encode_report(report)),
        lambda fields: {name: fields[name] for name in fields if name not in ADDED_LATER},
    )
    parsed = read_report(older)
    assert [row.has_changes for row in parsed.targets] == [
        row.has_changes for row in report.targets
    ]
    assert [row.status for row in parsed.targets] == [row.status for row in report.targets]
    assert (parsed.summary is None) == (report.summary is None)


@pytest.mark.slow
@settings(max_examples=20)
@given(seeds)
def test_an_older_command_line_reads_the_plan_of_a_newer_server(seed: int) -> None:
    document = json.loads(encode_report(RandomValues(seed).report()))
    newer = map_objects(document, lambda fields: {**fields, "addedIn2030": {"a": [1]}})
    # The details of a denial are free-form, so they would keep the new field.
    details = {"details": {}}
    cleaned = [
        map_objects(item, lambda fields: {**fields, **(details if "details" in fields else {})})
        for item in (document, newer)
    ]
    assert read_report(cleaned[1]) == read_report(cleaned[0])


def test_encodes_plain_values_with_surrogates_and_large_numbers() -> None:
    document = {"half": "a\ud800", "big": 2**70, "list": ["\udfff"]}
    assert json.loads(encode(document)) == {"half": "a\ufffd", "big": 2**70, "list": ["\ufffd"]}
