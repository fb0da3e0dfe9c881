"""The plan as JSON. One definition is used for encoding, decoding and the OpenAPI schema.

Keys are camelCase, times RFC 3339 in UTC. Readers ignore fields that they don't know, and a field
that was added later has a default: a newer command line works with an older server, and vice versa.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime
from enum import StrEnum
from typing import Annotated, Any, Literal, TypeVar, dataclass_transform

import msgspec

from foretell.errors import InvalidRequest
from foretell.model.commit import ChangedFile, CommitReport, Coverage, Risk
from foretell.model.context import AgentRef
from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import Finding
from foretell.model.impact import describe_change, get_impact
from foretell.model.override import NOT_OVERRIDABLE, Override, OverrideRequirement
from foretell.model.plan import (
    CommitRef,
    EnvironmentId,
    InvocationId,
    Plan,
    PlanId,
    PlanReason,
    PlanStatus,
    ResourceId,
    ResultId,
    TargetId,
)
from foretell.model.result import (
    Action,
    Effect,
    Evidence,
    Impact,
    Kind,
    KindResult,
    Phase,
    ResourceChange,
    Status,
)
from foretell.model.revision import Baseline, ComparedRevisions
from foretell.model.rollup import (
    AgentRollup,
    InvocationState,
    ResultState,
    TargetRollup,
    TargetState,
    aggregate_targets,
)
from foretell.model.summary import (
    Conclusion,
    LineCounts,
    PlanReport,
    PushChanges,
    ResourceCounts,
    Summary,
)
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.reasons import Reason
from foretell.report.changes.change_groups import ChangeGroup, SharedChange, group_by_changes
from foretell.report.changes.counts import count_images
from foretell.report.layout import ReportLayout
from foretell.report.sections.headline import Headline
from foretell.text.diff.fields import FieldChange
from foretell.text.exact_json import replace_surrogates

Id = Annotated[str, msgspec.Meta(extra_json_schema={"format": "uuid"})]
Time = Annotated[datetime, msgspec.Meta(tz=True)]


class DiffMode(StrEnum):
    """The level of detail of diffs (`?diff=`). `resources` omits each target's combined diff."""

    FULL = "full"
    RESOURCES = "resources"
    NONE = "none"


@dataclass_transform(kw_only_default=True, frozen_default=True)
class Document(msgspec.Struct, frozen=True, rename="camel"):
    """A JSON object of the API."""


class SummaryDocument(Document, kw_only=True):
    """The counts of a plan.

    Each target is counted in exactly one of `changed`, `unchanged`, `unknown`, `errored`,
    `unsupported` and `computing`. `unaffected` is the part of `unchanged` that wasn't rendered.
    `violations` counts the denials of rules. `blocking` counts the denials and the findings that
    fail the check.
    """

    total: int
    changed: int
    unchanged: int
    unknown: int
    errored: int
    unsupported: int
    computing: int
    resource_changes: ResourceCounts
    line_changes: LineCounts
    violations: int
    blocking: int
    overridden: int = 0
    validation_errors: int
    suppressed: int = 0
    suggested_target_selector: str | None = None
    unaffected: int = 0


class ChangeDocument(Document, kw_only=True):
    """The change to one object. A `no-op` is shown but not counted.

    `impact` is the change's risk category, and `summary` describes its most important field.
    `tags` are the labels that reports show: the facts, such as `isKept`, in words, and the `notes`.
    `effect` is what happens to the deployed object, and `reason` says why or when.
    """

    kind: str
    name: str
    namespace: str = ""
    api_version: str = ""
    action: Action
    additions: int = 0
    deletions: int = 0
    diff: str = ""
    tags: tuple[str, ...] = ()
    result_kind: str = ""
    file: str | None = None
    impact: Impact | None = None
    summary: str = ""
    fields: tuple[FieldChange, ...] = ()
    notes: tuple[str, ...] = ()
    immutable_fields: tuple[str, ...] = ()
    hook_phases: tuple[str, ...] = ()
    is_kept: bool = False
    is_forgotten: bool = False
    is_regenerated: bool = False
    is_suppressed: bool = False
    is_applied: bool = True
    effect: Effect | None = None
    reason: str = ""
    deployer: str = ""


class TargetChangeDocument(ChangeDocument, kw_only=True):
    """A change with the result that it belongs to."""

    result_id: Id


class ChangeContentDocument(ChangeDocument, kw_only=True):
    """A change, with the masked object before and after."""

    before: str
    after: str


class DiffDocument(Document, kw_only=True):
    """The diffs of a target. `raw` is null unless the request has `diff=full`."""

    raw: str | None = None
    resources: tuple[TargetChangeDocument, ...]


class ResultDocument(Document, kw_only=True):
    """The result of one kind, without the current and proposed text.

    `approval` is the hash for `foretell apply`. While a rule blocks the target, it's left out, and
    `contentHash` is empty.
    """

    id: Id
    kind: str
    status: Status
    has_changes: bool | None
    content_hash: str = ""
    plan_key_id: str | None = None
    approval: str | msgspec.UnsetType = msgspec.UNSET
    additions: int = 0
    deletions: int = 0
    suppressed: int = 0
    diff: str | None = None
    fields: tuple[FieldChange, ...] = ()
    findings: tuple[Finding, ...] = ()


class VerdictDocument(Document, kw_only=True):
    """The result of one rule.

    `blocks` is true if it fails the check. `overriddenBy` is empty until enough people have
    overridden the denial.
    """

    policy: str
    rule: str
    status: VerdictStatus
    mandatory: bool
    denials: tuple[Denial, ...] = ()
    warnings: tuple[str, ...] = ()
    message: str | None = None
    blocks: bool
    overridable: OverrideRequirement | None = None
    overridden_by: tuple[str, ...] = ()
    overrides: tuple[Override, ...] = ()


class DiagnosticDocument(Document, kw_only=True):
    """Something that a plan can't see, or has assumed. docs/reference/unknown.md has the reasons.

    `subject` is the title of an object or a release, or empty for the whole target. A diagnostic is
    `preexisting` if the base has it too, and the change doesn't touch what it's about.
    """

    reason: Reason
    detail: str
    subject: str
    preexisting: bool


class ComparedDocument(Document, kw_only=True):
    """What an agent has compared. What is unknown is empty.

    `version` names the `baseline`, and is a tag or a commit. If the proposed commit was merged into
    the target branch for the plan, `mergedInto` is the commit of that branch.
    """

    baseline: Baseline | None = None
    version: str = ""
    current_commit: str = ""
    proposed_commit: str = ""
    merged_into: str = ""


class AgentDocument(Document, kw_only=True):
    """The results of one agent for one target.

    `changedFiles` are the changed files that it reads, or null if it doesn't track them. `notes`
    are the lines of `message` that are neither a diagnostic nor an error. `matchesTargetBranch` is
    set if the pull request provably doesn't change the target, so that no rule was evaluated.
    """

    id: Id
    agent: AgentRef
    status: Status
    reason: str | None = None
    message: str | None = None
    has_changes: bool | None
    affected: bool = True
    matches_target_branch: bool | msgspec.UnsetType = msgspec.UNSET
    changed_files: tuple[str, ...] | None = None
    diagnostics: tuple[DiagnosticDocument, ...] = ()
    notes: tuple[str, ...] = ()
    compared: ComparedDocument = msgspec.field(default_factory=ComparedDocument)
    phases: tuple[Phase, ...] = ()
    results: tuple[ResultDocument, ...]
    validations: tuple[VerdictDocument, ...]


class TargetDocument(Document, kw_only=True):
    """One resource in one environment. If `hasChanges` is null, it's unknown, not false.

    `affected` is false if none of the target's inputs changed, so that it wasn't rendered.
    `deployment` is a slug. It's set only in a server's plan of a whole repository.
    `assumptions` has a sentence for each assumption on which it was rendered.
    """

    id: Id
    deployment: str | msgspec.UnsetType = msgspec.UNSET
    assumptions: tuple[str, ...] = ()
    environment_id: Id
    environment_name: str
    resource_id: Id
    resource_name: str
    resource_identifier: str
    change: Literal["new", "removed"] | None = None
    status: Status
    reason: str | None = None
    message: str | None = None
    has_changes: bool | None
    affected: bool = True
    findings: tuple[Finding, ...] = ()
    diff: DiffDocument | None
    agents: tuple[AgentDocument, ...]


class DeploymentRefDocument(Document, kw_only=True):
    id: Id
    slug: str
    name: str


class VersionRefDocument(Document, kw_only=True):
    tag: str


class GithubDocument(Document, kw_only=True):
    """The commit that is planned, and the pull request that shows the result."""

    owner: str
    repo: str
    sha: str
    pr_number: int | None = None


class PushChangesDocument(Document, kw_only=True):
    """The names of the targets that differ from the completed plan of the previous head, `sha`."""

    sha: str
    new: tuple[str, ...]
    gone: tuple[str, ...]
    altered: tuple[str, ...]
    same: int


class GroupChangeDocument(Document, kw_only=True):
    """The change to one object. Two plans have the same `digest` only for an identical change."""

    digest: str
    kind: str
    name: str
    title: str
    impact: Impact


class ChangeGroupDocument(Document, kw_only=True):
    """A set of changes, and the ids of the targets that get it.

    `digest` is equal in another plan only if the same targets get the same content.
    """

    digest: str
    title: str
    changes: tuple[GroupChangeDocument, ...] = ()
    targets: tuple[Id, ...]


class TerraformPlanDocument(Document, kw_only=True):
    """A live TerraformPlan. `planHash` is the `contentHash` of a result, and `url` its page."""

    namespace: str
    name: str
    phase: str
    plan_hash: str
    url: str


class ChangedFileDocument(Document, kw_only=True):
    """A changed file, and the ids of the plan's targets that read it.

    `blocks` is set if it fails the check, because no rule can see its effect.
    """

    path: str
    coverage: Coverage
    targets: tuple[Id, ...] = ()
    note: str = ""
    blocks: bool | msgspec.UnsetType = msgspec.UNSET


class PlanDocument(Document, kw_only=True):
    """A plan. `summary` is null and `targets` is empty while it's computing.

    `lastPush` is set in completed plans, if an earlier push of the pull request was planned.
    `changeGroups` groups the targets of a completed plan by their changes, the most dangerous
    first. `images` lists its image changes, such as `prometheus v3.8.0 → v3.14.0`. `terraformPlans`
    lists the unfinished TerraformPlans whose hash matches a result. It's null if the server can't
    read the cluster.

    In the API, a completed plan has the report's first line as `headline`, the check's
    `conclusion` and the `risk`. The plan of a whole repository also has `changedFiles`. The output
    of a local plan has these four fields only once, beside `plans`.
    """

    id: Id
    status: PlanStatus
    reason: PlanReason | None = None
    message: str = ""
    workspace: str
    deployment: DeploymentRefDocument
    version: VersionRefDocument
    github: GithubDocument | None = None
    environment_selector: str = ""
    resource_selector: str = ""
    created_at: Time
    completed_at: Time | None = None
    expires_at: Time
    summary: SummaryDocument | None
    last_push: PushChangesDocument | None = None
    images: tuple[str, ...] = ()
    change_groups: tuple[ChangeGroupDocument, ...] = ()
    targets: tuple[TargetDocument, ...]
    terraform_plans: tuple[TerraformPlanDocument, ...] | msgspec.UnsetType | None = msgspec.UNSET
    changed_files: tuple[ChangedFileDocument, ...] | msgspec.UnsetType = msgspec.UNSET
    ambiguities: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    inventory_changes: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    headline: str | msgspec.UnsetType = msgspec.UNSET
    conclusion: Conclusion | msgspec.UnsetType = msgspec.UNSET
    risk: Risk | msgspec.UnsetType = msgspec.UNSET


class CommitDocument(Document, kw_only=True):
    """The JSON output of a local plan, with one plan for each deployment.

    `formatVersion` increases if a field is removed or changes its meaning, but not for a new field.
    `ambiguities` and `inventoryChanges` are present only if there are any.
    """

    format_version: Literal[1]
    headline: str
    conclusion: Conclusion | None
    risk: Risk | None
    changed_files: tuple[ChangedFileDocument, ...]
    ambiguities: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    inventory_changes: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    plans: tuple[PlanDocument, ...]


class PlanEndDocument(Document, kw_only=True):
    """The last event of a plan's stream."""

    id: Id
    status: PlanStatus
    reason: PlanReason | None = None
    summary: SummaryDocument | None


class PlanEntryDocument(Document, kw_only=True):
    """A plan in a list, without its targets."""

    id: Id
    status: PlanStatus
    reason: PlanReason | None = None
    version: VersionRefDocument
    github: GithubDocument | None = None
    created_at: Time
    completed_at: Time | None = None
    expires_at: Time


class PlanPageDocument(Document, kw_only=True):
    """A page of plans, newest first.

    `next` is the `cursor` of the next page, or null on the last page.
    """

    plans: tuple[PlanEntryDocument, ...]
    next: str | None


class ResultContentDocument(Document, kw_only=True):
    """The result of one kind, with the masked current and proposed text."""

    id: Id
    kind: str
    status: Status
    has_changes: bool | None
    content_hash: str
    current: str
    proposed: str
    diff: str | None
    resources: tuple[ChangeContentDocument, ...]


# Writing


def encode(document: Any) -> bytes:
    """Return a document, or plain values, as UTF-8 JSON.

    A lone surrogate, which a tool may print in invalid output, becomes U+FFFD.
    """
    try:
        return msgspec.json.encode(document)
    except UnicodeEncodeError:
        return msgspec.json.encode(replace_surrogates(msgspec.to_builtins(document)))


def encode_report(
    report: PlanReport, mode: DiffMode = DiffMode.FULL, commit: CommitReport | None = None
) -> bytes:
    """Return the plan's document as UTF-8 JSON, byte for byte the same for the same report.

    For a completed plan, `commit` adds the risk and any changed files.
    """
    document = make_report_document(report, mode)
    if commit and commit.risk:
        document = _add_commit(document, commit, ReportLayout(commit).headline.text)
    return encode(document)


def encode_for_storage(report: PlanReport, commit: CommitReport) -> tuple[bytes, Headline, bytes]:
    """Return a completed plan's whole JSON, its first line, and its JSON without diffs."""
    headline = ReportLayout(commit).headline
    document = make_report_document(report)
    if commit.risk:
        document = _add_commit(document, commit, headline.text)
    targets = tuple(make_target_document(rollup, DiffMode.NONE) for rollup in report.targets)
    return encode(document), headline, encode(msgspec.structs.replace(document, targets=targets))


def make_report_document(report: PlanReport, mode: DiffMode = DiffMode.FULL) -> PlanDocument:
    """Return the document of a plan."""
    if report.status is PlanStatus.COMPUTING:  # RFC 0004, "Async response"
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
        created_at=report.created_at,
        completed_at=report.completed_at,
        expires_at=report.expires_at,
        summary=_make_summary_document(report.summary),
        last_push=_make_push_document(report.push),
        images=tuple(count_images(groups)),
        change_groups=tuple(map(_make_group_document, groups)),
        targets=tuple(make_target_document(target, mode) for target in report.targets),
    )


def make_commit_document(report: CommitReport) -> CommitDocument:
    """Return the document of a local plan. Its shape doesn't depend on the number of plans."""
    inventory_changes = report.inventory_changes or msgspec.UNSET
    plans = tuple(
        msgspec.structs.replace(
            make_report_document(plan),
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
        plans=plans,
    )


def _make_file_document(file: ChangedFile) -> ChangedFileDocument:
    return ChangedFileDocument(
        path=file.path,
        coverage=file.coverage,
        targets=file.targets,
        note=file.note,
        blocks=file.blocks or msgspec.UNSET,
    )


def _add_commit(document: PlanDocument, commit: CommitReport, headline: str) -> PlanDocument:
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
        headline=headline,
        conclusion=commit.conclusion or msgspec.UNSET,
        risk=commit.risk or msgspec.UNSET,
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
    )


def _make_github_document(ref: CommitRef | None) -> GithubDocument | None:
    if ref is None:
        return None
    return GithubDocument(owner=ref.owner, repo=ref.repo, sha=ref.sha, pr_number=ref.pr_number)


def _make_push_document(push: PushChanges | None) -> PushChangesDocument | None:
    """Return the document that lists how the plan differs from that of the previous push."""
    if push is None:
        return None
    return PushChangesDocument(
        sha=push.commit, new=push.new, gone=push.gone, altered=push.altered, same=push.same
    )


def _make_summary_document(summary: Summary | None) -> SummaryDocument | None:
    if summary is None:
        return None
    return msgspec.convert(summary, SummaryDocument, from_attributes=True)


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
    """Return the diffs of a target, or None if there is nothing to show."""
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


def make_change_document(change: ResourceChange, *, full: bool = False) -> ChangeDocument:
    """Return one object's change. With `full`, it includes `before` and `after`."""
    fields = _get_change_fields(change)
    if full:
        return ChangeContentDocument(before=change.before, after=change.after, **fields)
    return ChangeDocument(**fields)


def _get_change_fields(change: ResourceChange) -> dict[str, Any]:
    return {name: getattr(change, name) for name in ChangeDocument.__struct_fields__} | {
        "file": change.file or None,
        "impact": get_impact(change),
    }


def _make_agent_document(rollup: AgentRollup, mode: DiffMode) -> AgentDocument:
    invocation = rollup.invocation
    return AgentDocument(
        id=invocation.id,
        agent=invocation.agent,
        status=rollup.status,
        reason=invocation.reason or None,
        message=invocation.message or None,
        has_changes=rollup.has_changes,
        affected=invocation.evidence.is_affected,
        matches_target_branch=invocation.evidence.matches_target_branch or msgspec.UNSET,
        changed_files=invocation.evidence.changed_files,
        diagnostics=tuple(
            DiagnosticDocument(
                reason=x.reason, detail=x.detail, subject=x.subject, preexisting=x.is_preexisting
            )
            for x in invocation.evidence.diagnostics
        ),
        compared=msgspec.convert(
            invocation.evidence.compared, ComparedDocument, from_attributes=True
        ),
        notes=invocation.evidence.notes,
        phases=invocation.evidence.phases,
        results=tuple(_make_result_document(result, mode) for result in invocation.results),
        validations=tuple(map(_make_verdict_document, invocation.verdicts)),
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
        content_hash="" if result.approval else result.content_hash,  # a rule may block it
        current=result.current,
        proposed=result.proposed,
        diff=result.diff,
        resources=tuple(
            ChangeContentDocument(
                before=change.before, after=change.after, **_get_change_fields(change)
            )
            for change in result.resources
        ),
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
    )


# Reading


D = TypeVar("D", bound=Document)


def _parse_response(body: object, model: type[D]) -> D:
    try:
        return msgspec.convert(body, model)
    except msgspec.ValidationError as error:
        raise InvalidRequest(
            f"cannot read the server's response: {error}. Check that the URL points to a "
            "Foretell server, and that it isn't much older or newer than this command"
        ) from error


def read_commit_report(body: Mapping[str, Any]) -> CommitReport:
    """Like `read_report`, but wrap the plan in a report with its changed files and its risk."""
    plan = read_report(body)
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
        risk=document.risk or None,
        lists_files=document.changed_files is not msgspec.UNSET,
    )


def read_report(body: Mapping[str, Any]) -> PlanReport:
    """Parse a server's plan document into a report. Raises InvalidRequest if it's invalid.

    Each target's status, counts and `has_changes` are recomputed, not read from the document.
    """
    document = _parse_response(body, PlanDocument)
    deployment, github, push = document.deployment, document.github, document.last_push
    ref = CommitRef(github.owner, github.repo, github.sha, github.pr_number) if github else None
    return PlanReport(
        id=PlanId(document.id),
        workspace=document.workspace,
        deployment_id=deployment.id,
        deployment_slug=deployment.slug,
        deployment_name=deployment.name,
        tag=document.version.tag,
        status=document.status,
        reason=document.reason,
        created_at=document.created_at,
        expires_at=document.expires_at,
        completed_at=document.completed_at,
        message=document.message,
        summary=msgspec.convert(document.summary, Summary | None, from_attributes=True),
        targets=aggregate_targets([_read_target(target) for target in document.targets]),
        github=ref,
        environment_selector=document.environment_selector,
        resource_selector=document.resource_selector,
        push=PushChanges(push.sha, push.new, push.gone, push.altered, push.same) if push else None,
    )


def has_current_keys(body: bytes) -> bool:
    """Return False for an encoded plan that was stored before its keys were renamed (ADR 59)."""
    return b'"changeGroups":' in body  # quotes inside a JSON string are escaped, so this is a key


def add_terraform_plans(body: bytes, plans: list[TerraformPlanDocument] | None) -> bytes:
    """Return an encoded plan with `terraformPlans`. Its other fields aren't decoded."""
    fields = msgspec.json.decode(body, type=dict[str, msgspec.Raw])
    return encode({**fields, "terraformPlans": plans})


def read_summary(body: Mapping[str, Any]) -> Summary:
    """Parse the `summary` field of a plan's document. Raises InvalidRequest if it's invalid."""
    return msgspec.convert(_parse_response(body, SummaryDocument), Summary, from_attributes=True)


def read_changes(body: Mapping[str, Any]) -> tuple[ResourceChange, ...]:
    """Parse the changes of a result, including `before` and `after`. Raises InvalidRequest."""
    document = _parse_response(body, ResultContentDocument)
    return tuple(map(_read_change, document.resources))


def _read_target(document: TargetDocument) -> TargetState:
    changes_by_result: dict[str, list[ResourceChange]] = {}
    for change in document.diff.resources if document.diff else ():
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
            diagnostics=tuple(
                Diagnostic(x.reason, x.detail, x.subject, x.preexisting)
                for x in document.diagnostics
            ),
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
    )
