"""Convert reports to the JSON documents of `schema.py`. `decoding.py` is the inverse.

The `make_*` functions build documents, and the `encode*` functions return bytes.

A *rollup* is a target, or one tool's run for it, with the status computed from its results.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

import msgspec

from foretell.frozen import replace
from foretell.model.finding import Finding
from foretell.model.invocation import Status
from foretell.model.plan import Plan, PlanStatus, ResultId
from foretell.model.results.change import ResourceChange
from foretell.model.results.change_summary import describe_change
from foretell.model.results.impact import get_impact
from foretell.model.results.result import KindResult
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import AgentRollup, TargetRollup
from foretell.report.changes.change_groups import ChangeGroup, SharedChange, group_by_changes
from foretell.report.changes.counts import count_images
from foretell.report.document.derive import publish
from foretell.report.document.schema import (
    AgentDocument,
    ChangeContentDocument,
    ChangedFileDocument,
    ChangeDocument,
    ChangeGroupDocument,
    CommitDocument,
    DeploymentRefDocument,
    DiffDocument,
    DiffMode,
    FindingDocument,
    GroupChangeDocument,
    PlanDocument,
    PlanEndDocument,
    PlanEntryDocument,
    ResultContentDocument,
    TargetChangeDocument,
    TargetDocument,
    VersionRefDocument,
)
from foretell.report.layout import ReportLayout
from foretell.report.sections.headline_model import Headline
from foretell.text.exact_json import replace_surrogates


class EncodedPlan(NamedTuple):
    """The forms in which the server stores a completed plan."""

    full_json: bytes
    headline: Headline
    json_without_diffs: bytes


def encode_report(
    report: PlanReport, mode: DiffMode = DiffMode.FULL, commit: CommitReport | None = None
) -> bytes:
    """Return the plan's document as UTF-8 JSON, byte for byte the same for the same report.

    If `commit` has a risk, which means that the plan is completed, the document also gets the
    headline, conclusion, risk and changed files.
    """
    document = _make_plan_document(report, mode)
    if commit and commit.risk:
        document = _add_commit_fields(document, commit, ReportLayout(commit).headline.text)
    return encode(document)


def encode_for_storage(report: PlanReport, commit: CommitReport) -> EncodedPlan:
    """Encode a completed plan, with and without its diffs."""
    headline = ReportLayout(commit).headline
    document = _make_plan_document(report)
    if commit.risk:
        document = _add_commit_fields(document, commit, headline.text)

    targets = tuple(make_target_document(rollup, DiffMode.NONE) for rollup in report.targets)
    without_diffs = msgspec.structs.replace(document, targets=targets)
    return EncodedPlan(encode(document), headline, encode(without_diffs))


def encode(document: Any) -> bytes:
    """Return a document, or plain values, as UTF-8 JSON.

    A lone surrogate, which a tool may print in invalid output, becomes U+FFFD.
    """
    try:
        return msgspec.json.encode(document)
    except UnicodeEncodeError:
        return msgspec.json.encode(replace_surrogates(msgspec.to_builtins(document)))


def add_field(body: bytes, name: str, value: object) -> bytes:
    """Return an encoded document with a field that it lacks. The others aren't decoded.

    >>> add_field(b'{"id":1}', "url", None)
    b'{"id":1,"url":null}'
    """
    return body.removesuffix(b"}") + b"," + encode({name: value}).removeprefix(b"{")


# Plans


def make_commit_document(report: CommitReport) -> CommitDocument:
    """Return the document of a local plan. Its shape doesn't depend on the number of plans."""
    inventory_changes = report.inventory_changes or msgspec.UNSET
    plans = tuple(
        msgspec.structs.replace(
            _make_plan_document(plan),
            ambiguities=report.ambiguities,
            inventory_changes=inventory_changes,
        )
        for plan in report.plans
    )

    headline = ReportLayout(report).headline.text
    return publish(CommitDocument, report, format_version=1, headline=headline, plans=plans)


def _make_plan_document(report: PlanReport, mode: DiffMode = DiffMode.FULL) -> PlanDocument:
    # An unfinished plan has no partial results (RFC 0004, "Async response").
    is_computing = report.status is PlanStatus.COMPUTING
    if is_computing:
        report = replace(report, summary=None, targets=())

    groups = group_by_changes(report.targets) if report.status is PlanStatus.COMPLETED else ()
    return publish(
        PlanDocument,
        report,
        deployment=DeploymentRefDocument(
            id=report.deployment_id, slug=report.deployment_slug, name=report.deployment_name
        ),
        version=VersionRefDocument(tag=report.tag),
        waits=report.waits if is_computing else msgspec.UNSET,
        images=tuple(count_images(groups)),
        change_groups=tuple(map(_make_group_document, groups)),
        targets=tuple(make_target_document(target, mode) for target in report.targets),
    )


def _add_commit_fields(document: PlanDocument, commit: CommitReport, headline: str) -> PlanDocument:
    # `planning/fallback/` can remove a target after it was recorded as a file's reader. Omit
    # such ids, and the files that only removed targets read.
    target_ids = {target.id for target in document.targets}
    files = []
    for file in commit.files:
        readers = tuple(id for id in file.targets if id in target_ids)
        if readers or not file.targets:
            files.append(publish(ChangedFileDocument, file, targets=readers))

    return msgspec.structs.replace(
        document,
        files=tuple(files) if commit.lists_files else msgspec.UNSET,
        ambiguities=commit.ambiguities,
        inventory_changes=commit.inventory_changes or msgspec.UNSET,
        entry_problems=commit.entry_problems or msgspec.UNSET,
        unused_policies=commit.unused_policies or msgspec.UNSET,
        headline=headline,
        conclusion=commit.conclusion or msgspec.UNSET,
        risk=commit.risk or msgspec.UNSET,
    )


def make_plan_end_document(report: PlanReport) -> PlanEndDocument:
    """Return the last event of a plan's stream."""
    return publish(PlanEndDocument, report)


def make_plan_entry_document(plan: Plan) -> PlanEntryDocument:
    """Return a plan as an entry of the list of plans."""
    return publish(
        PlanEntryDocument,
        plan,
        version=VersionRefDocument(tag=plan.request.tag),
        github=plan.request.github,
        outdated=plan.is_outdated or msgspec.UNSET,
    )


def _make_group_document(group: ChangeGroup) -> ChangeGroupDocument:
    changes = tuple(map(_make_group_change_document, group.changes))
    targets = tuple(rollup.target.id for rollup in group.targets)
    return publish(ChangeGroupDocument, group, changes=changes, targets=targets)


def _make_group_change_document(shared: SharedChange) -> GroupChangeDocument:
    change = shared.change
    title = describe_change(change)
    return publish(GroupChangeDocument, shared, change, title=title, impact=get_impact(change))


# Targets and their results


def make_target_document(rollup: TargetRollup, mode: DiffMode = DiffMode.FULL) -> TargetDocument:
    """Return one target, as the plan and the event stream show it."""
    return publish(
        TargetDocument,
        rollup.target,
        rollup,
        diff=_make_diff_document(rollup, mode),
        agents=tuple(_make_agent_document(agent, mode) for agent in rollup.agents),
    )


def _make_diff_document(rollup: TargetRollup, mode: DiffMode) -> DiffDocument | None:
    if mode is DiffMode.NONE or (rollup.diff is None and not rollup.resources):
        return None
    return DiffDocument(
        raw=rollup.diff if mode is DiffMode.FULL else None,
        resources=tuple(
            publish(TargetChangeDocument, change, impact=get_impact(change), result_id=result.id)
            for result in rollup.results
            for change in result.resources
        ),
    )


def _make_agent_document(rollup: AgentRollup, mode: DiffMode) -> AgentDocument:
    invocation = rollup.invocation
    evidence = invocation.evidence
    results = invocation.results
    if mode is not DiffMode.FULL:
        results = tuple(replace(result, diff=None, fields=()) for result in results)
    notes = tuple(note for note in evidence.diagnostics if note.is_plain_note)
    return publish(
        AgentDocument,
        rollup,
        invocation,
        evidence,
        results=results,
        diagnostics=tuple(other for other in evidence.diagnostics if not other.is_plain_note),
        notes=tuple(note.detail for note in notes),
        note_details=notes,
    )


def make_full_result_document(
    id: ResultId, status: Status, result: KindResult
) -> ResultContentDocument:
    """Return a result with its full current and proposed content."""
    return publish(
        ResultContentDocument,
        result,
        id=id,
        status=status,
        # Withhold a hash that `foretell apply` accepts, because a rule may block this target.
        content_hash="" if result.approval else result.content_hash,
        resources=tuple(make_change_document(change, full=True) for change in result.resources),
    )


def make_change_document(change: ResourceChange, *, full: bool = False) -> ChangeDocument:
    """Return one object's change. With `full`, it includes `before` and `after`."""
    document = ChangeContentDocument if full else ChangeDocument
    return publish(document, change, impact=get_impact(change))


def make_finding_documents(findings: Iterable[Finding]) -> list[FindingDocument]:
    """Return findings for an output that isn't a plan."""
    return [publish(FindingDocument, finding) for finding in findings]
