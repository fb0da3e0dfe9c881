"""Convert a plan's JSON back to a report. This is the inverse of `encoding.py`.

The command line uses it to format a server's plan with the same code as a local one. The `read_*`
functions take parsed JSON, and raise InvalidRequest if it doesn't match `schema.py`. An absent
value is null or `msgspec.UNSET` in a document, which `or ""` and `is True` map to the model's form.
"""

from collections.abc import Mapping
from typing import Any, TypeVar

import msgspec

from foretell.errors import InvalidRequest
from foretell.model.baseline import ComparedRevisions
from foretell.model.change import ResourceChange
from foretell.model.changed_file import ChangedFile
from foretell.model.commit import CommitReport
from foretell.model.diagnostic import Diagnostic
from foretell.model.evidence import Evidence
from foretell.model.override import NOT_OVERRIDABLE
from foretell.model.plan import (
    CommitRef,
    EnvironmentId,
    InvocationId,
    PlanId,
    ResourceId,
    ResultId,
    TargetId,
)
from foretell.model.plan_report import PlanReport
from foretell.model.push import PushChanges
from foretell.model.result import Kind
from foretell.model.rollup import aggregate_targets
from foretell.model.state import InvocationState, ResultState, TargetState
from foretell.model.summary import Summary
from foretell.model.verdict import Verdict
from foretell.report.document.schema import (
    AgentDocument,
    ChangeDocument,
    DiagnosticDocument,
    Document,
    GithubDocument,
    PlanDocument,
    PushChangesDocument,
    ResultContentDocument,
    ResultDocument,
    SummaryDocument,
    TargetDocument,
    VerdictDocument,
)

D = TypeVar("D", bound=Document)


def read_report(body: Mapping[str, Any]) -> PlanReport:
    """Parse a server's plan document into a report.

    Each target's status, counts and `has_changes` are recomputed, not read from the document.
    """
    document = _parse_response(body, PlanDocument)
    return PlanReport(
        id=PlanId(document.id),
        workspace=document.workspace,
        deployment_id=document.deployment.id,
        deployment_slug=document.deployment.slug,
        deployment_name=document.deployment.name,
        tag=document.version.tag,
        status=document.status,
        reason=document.reason,
        created_at=document.created_at,
        expires_at=document.expires_at,
        completed_at=document.completed_at,
        message=document.message,
        summary=msgspec.convert(document.summary, Summary | None, from_attributes=True),
        targets=aggregate_targets([_read_target(target) for target in document.targets]),
        github=_read_commit_ref(document.github) if document.github else None,
        environment_selector=document.environment_selector,
        resource_selector=document.resource_selector,
        waits=document.waiting or (),
        is_outdated=document.outdated is True,
        push=_read_push(document.last_push) if document.last_push else None,
    )


def read_commit_report(body: Mapping[str, Any]) -> CommitReport:
    """Like `read_report`, but wrap the plan in a report with its changed files and its risk."""
    plan = read_report(body)

    # The targets are already parsed, so skip them this time.
    document = _parse_response({**body, "targets": []}, PlanDocument)
    files = tuple(
        ChangedFile(
            file.path,
            file.coverage,
            targets=tuple(map(TargetId, file.targets)),
            note=file.note,
            blocks=file.blocks is True,
        )
        for file in document.changed_files or ()
    )
    return CommitReport(
        tag=plan.tag,
        plans=(plan,),
        github=plan.github,
        files=files,
        ambiguities=document.ambiguities or (),
        inventory_changes=document.inventory_changes or (),
        entry_problems=document.entry_problems or (),
        risk=document.risk or None,
        lists_files=document.changed_files is not msgspec.UNSET,
    )


def read_summary(body: Mapping[str, Any]) -> Summary:
    """Parse the `summary` field of a plan's document."""
    return msgspec.convert(_parse_response(body, SummaryDocument), Summary, from_attributes=True)


def read_changes(body: Mapping[str, Any]) -> tuple[ResourceChange, ...]:
    """Parse the changes of a result, including `before` and `after`."""
    document = _parse_response(body, ResultContentDocument)
    return tuple(map(_read_change, document.resources))


def _parse_response(body: object, model: type[D]) -> D:
    try:
        return msgspec.convert(body, model)
    except msgspec.ValidationError as error:
        raise InvalidRequest(
            f"cannot read the server's response: {error}. Check that the URL points to a "
            "Foretell server, and that it isn't much older or newer than this command"
        ) from error


def _read_commit_ref(document: GithubDocument) -> CommitRef:
    return CommitRef(document.owner, document.repo, document.sha, document.pr_number)


def _read_push(document: PushChangesDocument) -> PushChanges:
    return PushChanges(
        commit=document.sha,
        new=document.new,
        gone=document.gone,
        altered=document.altered,
        same=document.same,
    )


def _read_target(document: TargetDocument) -> TargetState:
    # JSON has one list of changes for the target, but the model has one for each result.
    changes_by_result: dict[str, list[ResourceChange]] = {}
    if document.diff:
        for change in document.diff.resources:
            changes_by_result.setdefault(change.result_id, []).append(_read_change(change))

    return TargetState(
        id=TargetId(document.id),
        environment_id=EnvironmentId(document.environment_id),
        environment_name=document.environment_name,
        resource_id=ResourceId(document.resource_id),
        resource_name=document.resource_name,
        resource_identifier=document.resource_identifier,
        change=document.change or "",
        deployment=document.deployment or "",
        invocations=tuple(_read_agent(agent, changes_by_result) for agent in document.agents),
    )


def _read_change(document: ChangeDocument) -> ResourceChange:
    document = msgspec.structs.replace(document, file=document.file or "")
    return msgspec.convert(document, ResourceChange, from_attributes=True)


def _read_agent(
    document: AgentDocument, changes_by_result: Mapping[str, list[ResourceChange]]
) -> InvocationState:
    return InvocationState(
        id=InvocationId(document.id),
        agent=document.agent,
        status=document.status,
        reason=document.reason or "",
        message=document.message or "",
        evidence=Evidence(
            is_affected=document.affected,
            matches_target_branch=document.matches_target_branch is True,
            changed_files=document.changed_files,
            diagnostics=tuple(map(_read_diagnostic, document.diagnostics)),
            compared=msgspec.convert(document.compared, ComparedRevisions, from_attributes=True),
            notes=document.notes,
            phases=document.phases,
        ),
        results=tuple(
            _read_result(result, tuple(changes_by_result.get(result.id, ())))
            for result in document.results
        ),
        verdicts=tuple(map(_read_verdict, document.validations)),
    )


def _read_diagnostic(document: DiagnosticDocument) -> Diagnostic:
    return Diagnostic(
        document.reason, document.detail, document.subject, is_preexisting=document.preexisting
    )


def _read_result(document: ResultDocument, changes: tuple[ResourceChange, ...]) -> ResultState:
    return ResultState(
        id=ResultId(document.id),
        kind=Kind(document.kind),
        status=document.status,
        has_changes=document.has_changes,
        content_hash=document.content_hash,
        plan_key_id=document.plan_key_id or "",
        approval=document.approval or "",
        diff=document.diff,
        additions=document.additions,
        deletions=document.deletions,
        resources=changes,
        suppressed=document.suppressed,
        fields=document.fields,
        findings=document.findings,
    )


def _read_verdict(document: VerdictDocument) -> Verdict:
    return Verdict(
        policy=document.policy,
        rule=document.rule,
        status=document.status,
        mandatory=document.mandatory,
        denials=document.denials,
        warnings=document.warnings,
        message=document.message or "",
        override_requirement=document.overridable or NOT_OVERRIDABLE,
        overrides=document.overrides,
        is_preexisting=document.preexisting is True,
    )
