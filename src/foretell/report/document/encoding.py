"""Convert reports to the JSON documents of `schema.py`. `decoding.py` is the inverse.

The `make_*` functions build documents, and the `encode*` functions return bytes. The model uses ""
for an absent value: `value or None` writes it as null, and `value or msgspec.UNSET` omits the key.

A *rollup* is a target, or one tool's run for it, with the status computed from its results.
"""

from typing import Any, NamedTuple

import msgspec

from foretell.frozen import replace
from foretell.model.change import ResourceChange
from foretell.model.change_summary import describe_change
from foretell.model.changed_file import ChangedFile
from foretell.model.commit import CommitReport
from foretell.model.diagnostic import Diagnostic
from foretell.model.impact import get_impact
from foretell.model.invocation import Status
from foretell.model.plan import CommitRef, Plan, PlanStatus, ResultId
from foretell.model.plan_report import PlanReport
from foretell.model.push import PushChanges
from foretell.model.result import KindResult
from foretell.model.rollup import AgentRollup, TargetRollup
from foretell.model.state import ResultState
from foretell.model.summary import Summary
from foretell.model.verdict import Verdict
from foretell.report.changes.change_groups import ChangeGroup, SharedChange, group_by_changes
from foretell.report.changes.counts import count_images
from foretell.report.document.schema import (
    AgentDocument,
    ChangeContentDocument,
    ChangedFileDocument,
    ChangeDocument,
    ChangeGroupDocument,
    CommitDocument,
    ComparedDocument,
    DeploymentRefDocument,
    DiagnosticDocument,
    DiffDocument,
    DiffMode,
    GithubDocument,
    GroupChangeDocument,
    PlanDocument,
    PlanEndDocument,
    PlanEntryDocument,
    PushChangesDocument,
    ResultContentDocument,
    ResultDocument,
    SummaryDocument,
    TargetChangeDocument,
    TargetDocument,
    TerraformPlanDocument,
    VerdictDocument,
    VersionRefDocument,
)
from foretell.report.layout import ReportLayout
from foretell.report.sections.headline.model import Headline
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


def add_terraform_plans(body: bytes, plans: list[TerraformPlanDocument] | None) -> bytes:
    """Return an encoded plan with `terraformPlans`. Its other fields aren't decoded."""
    fields = msgspec.json.decode(body, type=dict[str, msgspec.Raw])
    return encode({**fields, "terraformPlans": plans})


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

    return CommitDocument(
        format_version=1,
        headline=ReportLayout(report).headline.text,
        conclusion=report.conclusion,
        risk=report.risk,
        changed_files=tuple(map(_make_file_document, report.files)),
        ambiguities=report.ambiguities or msgspec.UNSET,
        inventory_changes=inventory_changes,
        entry_problems=report.entry_problems or msgspec.UNSET,
        plans=plans,
    )


def _make_plan_document(report: PlanReport, mode: DiffMode = DiffMode.FULL) -> PlanDocument:
    # An unfinished plan has no partial results (RFC 0004, "Async response").
    is_computing = report.status is PlanStatus.COMPUTING
    if is_computing:
        report = replace(report, summary=None, targets=())

    groups = group_by_changes(report.targets) if report.status is PlanStatus.COMPLETED else ()
    return PlanDocument(
        id=report.id,
        status=report.status,
        reason=report.reason,
        message=report.message,
        workspace=report.workspace,
        deployment=DeploymentRefDocument(
            id=report.deployment_id, slug=report.deployment_slug, name=report.deployment_name
        ),
        version=VersionRefDocument(tag=report.tag),
        github=_make_github_document(report.github),
        environment_selector=report.environment_selector,
        resource_selector=report.resource_selector,
        waiting=report.waits if is_computing else msgspec.UNSET,
        outdated=report.is_outdated or msgspec.UNSET,
        created_at=report.created_at,
        completed_at=report.completed_at,
        expires_at=report.expires_at,
        summary=_make_summary_document(report.summary),
        last_push=_make_push_document(report.push),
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
            files.append(_make_file_document(replace(file, targets=readers)))

    return msgspec.structs.replace(
        document,
        changed_files=tuple(files) if commit.lists_files else msgspec.UNSET,
        ambiguities=commit.ambiguities,
        inventory_changes=commit.inventory_changes or msgspec.UNSET,
        entry_problems=commit.entry_problems or msgspec.UNSET,
        headline=headline,
        conclusion=commit.conclusion or msgspec.UNSET,
        risk=commit.risk or msgspec.UNSET,
    )


def make_plan_end_document(report: PlanReport) -> PlanEndDocument:
    """Return the last event of a plan's stream."""
    return PlanEndDocument(
        id=report.id,
        status=report.status,
        reason=report.reason,
        summary=_make_summary_document(report.summary),
    )


def make_plan_entry_document(plan: Plan) -> PlanEntryDocument:
    """Return a plan as an entry of the list of plans."""
    return PlanEntryDocument(
        id=plan.id,
        status=plan.status,
        reason=plan.reason,
        version=VersionRefDocument(tag=plan.request.tag),
        github=_make_github_document(plan.request.github),
        created_at=plan.created_at,
        completed_at=plan.completed_at,
        expires_at=plan.expires_at,
        outdated=plan.is_outdated or msgspec.UNSET,
    )


def _make_file_document(file: ChangedFile) -> ChangedFileDocument:
    return ChangedFileDocument(
        path=file.path,
        coverage=file.coverage,
        targets=file.targets,
        note=file.note,
        blocks=file.blocks or msgspec.UNSET,
    )


def _make_group_document(group: ChangeGroup) -> ChangeGroupDocument:
    return ChangeGroupDocument(
        digest=group.digest,
        title=group.title,
        changes=tuple(map(_make_group_change_document, group.changes)),
        targets=tuple(rollup.target.id for rollup in group.targets),
    )


def _make_group_change_document(shared_change: SharedChange) -> GroupChangeDocument:
    change = shared_change.change
    return GroupChangeDocument(
        digest=shared_change.digest,
        kind=change.kind,
        name=change.name,
        title=describe_change(change),
        impact=get_impact(change),
    )


def _make_github_document(ref: CommitRef | None) -> GithubDocument | None:
    if ref is None:
        return None
    return GithubDocument(owner=ref.owner, repo=ref.repo, sha=ref.sha, pr_number=ref.pr_number)


def _make_push_document(push: PushChanges | None) -> PushChangesDocument | None:
    if push is None:
        return None
    return PushChangesDocument(
        sha=push.commit, new=push.new, gone=push.gone, altered=push.altered, same=push.same
    )


def _make_summary_document(summary: Summary | None) -> SummaryDocument | None:
    if summary is None:
        return None
    return msgspec.convert(summary, SummaryDocument, from_attributes=True)


# Targets and their results


def make_target_document(rollup: TargetRollup, mode: DiffMode = DiffMode.FULL) -> TargetDocument:
    """Return one target, as the plan and the event stream show it."""
    target = rollup.target
    return TargetDocument(
        id=target.id,
        deployment=target.deployment or msgspec.UNSET,
        environment_id=target.environment_id,
        environment_name=target.environment_name,
        resource_id=target.resource_id,
        resource_name=target.resource_name,
        resource_identifier=target.resource_identifier,
        change=target.change or None,  # type: ignore[arg-type]  # stored as a plain str
        status=rollup.status,
        reason=rollup.reason or None,
        message=rollup.message or None,
        has_changes=rollup.has_changes,
        affected=rollup.is_affected,
        assumptions=rollup.assumptions,
        findings=rollup.findings,
        diff=_make_diff_document(rollup, mode),
        agents=tuple(_make_agent_document(agent, mode) for agent in rollup.agents),
    )


def _make_diff_document(rollup: TargetRollup, mode: DiffMode) -> DiffDocument | None:
    if mode is DiffMode.NONE or (rollup.diff is None and not rollup.resources):
        return None
    return DiffDocument(
        raw=rollup.diff if mode is DiffMode.FULL else None,
        resources=tuple(
            TargetChangeDocument(result_id=result.id, **_get_change_fields(change))
            for result in rollup.results
            for change in result.resources
        ),
    )


def _make_agent_document(rollup: AgentRollup, mode: DiffMode) -> AgentDocument:
    invocation = rollup.invocation
    evidence = invocation.evidence
    return AgentDocument(
        id=invocation.id,
        agent=invocation.agent,
        status=rollup.status,
        reason=invocation.reason or None,
        message=invocation.message or None,
        has_changes=rollup.has_changes,
        affected=evidence.is_affected,
        matches_target_branch=evidence.matches_target_branch or msgspec.UNSET,
        changed_files=evidence.changed_files,
        diagnostics=tuple(map(_make_diagnostic_document, evidence.diagnostics)),
        compared=msgspec.convert(evidence.compared, ComparedDocument, from_attributes=True),
        notes=tuple(note.detail for note in evidence.diagnostics if note.is_plain_note),
        phases=evidence.phases,
        results=tuple(_make_result_document(result, mode) for result in invocation.results),
        validations=tuple(map(_make_verdict_document, invocation.verdicts)),
    )


def _make_diagnostic_document(diagnostic: Diagnostic) -> DiagnosticDocument:
    return DiagnosticDocument(
        reason=diagnostic.reason,
        detail=diagnostic.detail,
        subject=diagnostic.subject,
        preexisting=diagnostic.is_preexisting,
    )


def _make_verdict_document(verdict: Verdict) -> VerdictDocument:
    return VerdictDocument(
        policy=verdict.policy,
        rule=verdict.rule,
        status=verdict.status,
        mandatory=verdict.mandatory,
        denials=verdict.denials,
        warnings=verdict.warnings,
        message=verdict.message or None,
        blocks=verdict.blocks,
        overridable=verdict.override_requirement if verdict.override_requirement.role else None,
        overridden_by=verdict.overridden_by,
        overrides=verdict.overrides,
        preexisting=verdict.is_preexisting or msgspec.UNSET,
    )


def _make_result_document(result: ResultState, mode: DiffMode) -> ResultDocument:
    return ResultDocument(
        id=result.id,
        kind=result.kind,
        status=result.status,
        has_changes=result.has_changes,
        content_hash=result.content_hash,
        plan_key_id=result.plan_key_id or None,
        approval=result.approval or msgspec.UNSET,
        additions=result.additions,
        deletions=result.deletions,
        suppressed=result.suppressed,
        diff=result.diff if mode is DiffMode.FULL else None,
        fields=result.fields if mode is DiffMode.FULL else (),
        findings=result.findings,
    )


def make_full_result_document(
    id: ResultId, status: Status, result: KindResult
) -> ResultContentDocument:
    """Return a result with its full current and proposed content."""
    return ResultContentDocument(
        id=id,
        kind=result.kind,
        status=status,
        has_changes=result.has_changes,
        # Withhold a hash that `foretell apply` accepts, because a rule may block this target.
        content_hash="" if result.approval else result.content_hash,
        current=result.current,
        proposed=result.proposed,
        diff=result.diff,
        resources=tuple(map(_make_content_document, result.resources)),
    )


def make_change_document(change: ResourceChange, *, full: bool = False) -> ChangeDocument:
    """Return one object's change. With `full`, it includes `before` and `after`."""
    return _make_content_document(change) if full else ChangeDocument(**_get_change_fields(change))


def _make_content_document(change: ResourceChange) -> ChangeContentDocument:
    fields = _get_change_fields(change)
    return ChangeContentDocument(before=change.before, after=change.after, **fields)


def _get_change_fields(change: ResourceChange) -> dict[str, Any]:
    """Return the fields of a `ChangeDocument`, copied from the attributes of the same name."""
    return {name: getattr(change, name) for name in ChangeDocument.__struct_fields__} | {
        "file": change.file or None,
        "impact": get_impact(change),
    }
