"""The JSON objects ("documents") that describe a plan.

    CommitDocument                 the output of a local `foretell plan -o json`
    └── PlanDocument               the plan of one deployment, and the API's response
        └── TargetDocument         one deployment on one resource, such as `web` on `prod-eu`
            ├── DiffDocument       its changed objects
            └── AgentDocument      one tool that planned it, such as Helm or Terraform
                ├── ResultDocument     one kind of output, such as manifests or Helm values
                └── VerdictDocument    the result of one policy rule

The `resources` of a diff are its changed objects, and not the inventory's resources.

Keys are camelCase, and times are RFC 3339 in UTC. A field that is `msgspec.UNSET` is omitted. The
class docstrings are published in the OpenAPI and JSON schemas, so they use the camelCase names.

Give each new field a default, and add it to `encoding.py` and `decoding.py`. Decoders ignore
unknown fields, so a newer command line then works with an older server, and vice versa.
"""

from datetime import datetime
from enum import StrEnum
from typing import Annotated, Literal, dataclass_transform

import msgspec

from foretell.model.baseline import Baseline
from foretell.model.change import Action, Effect, Impact
from foretell.model.changed_file import Coverage
from foretell.model.commit import EntryProblem, Risk
from foretell.model.conclusion import Conclusion
from foretell.model.context import AgentRef
from foretell.model.evidence import Phase
from foretell.model.finding import Finding
from foretell.model.invocation import Status
from foretell.model.override import Override, OverrideRequirement
from foretell.model.plan import PlanReason, PlanStatus
from foretell.model.summary import LineCounts, ResourceCounts
from foretell.model.verdict import Denial, VerdictStatus
from foretell.model.wait import Wait
from foretell.reasons import Reason
from foretell.text.diff.fields import FieldChange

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
    """A change, together with the result that it belongs to."""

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
    """One kind of diff, such as `manifest` or `plan`, without the current and proposed text.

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
    overridden the denial. `preexisting` is set if only undeployed changes of the target branch are
    denied, which doesn't block the pull request.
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
    preexisting: bool | msgspec.UnsetType = msgspec.UNSET


class DiagnosticDocument(Document, kw_only=True):
    """Something that a plan couldn't determine, or had to assume. See docs/reference/unknown.md.

    `subject` is the title of an object or a release, or empty for the whole target. A diagnostic is
    `preexisting` if the base has it too, and the change doesn't affect its `subject`.
    """

    reason: Reason
    detail: str
    subject: str
    preexisting: bool


class ComparedDocument(Document, kw_only=True):
    """The two versions that an agent compared. A field is empty if it's unknown.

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

    `affected` only means that the target's inputs may have changed: `hasChanges` has the result.
    `affected` is false if none of the inputs changed, so that the target wasn't rendered.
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
    """The targets whose results differ from the plan of the previous push, the commit `sha`."""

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

    Only a computing plan has `waiting`, which lists what each unfinished target is waiting for.
    `lastPush` is set in completed plans, if an earlier push of the pull request was planned.
    `changeGroups` groups the targets of a completed plan by their changes, the most dangerous
    first. `images` lists its image changes, such as `prometheus v3.8.0 → v3.14.0`. `terraformPlans`
    lists the unfinished TerraformPlans whose hash matches a result. It's null if the server can't
    read the cluster. `outdated` is set if a deployed version, the inventory or a policy has
    changed since the plan was requested.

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
    outdated: bool | msgspec.UnsetType = msgspec.UNSET
    waiting: tuple[Wait, ...] | msgspec.UnsetType = msgspec.UNSET
    summary: SummaryDocument | None
    last_push: PushChangesDocument | None = None
    images: tuple[str, ...] = ()
    change_groups: tuple[ChangeGroupDocument, ...] = ()
    targets: tuple[TargetDocument, ...]
    terraform_plans: tuple[TerraformPlanDocument, ...] | msgspec.UnsetType | None = msgspec.UNSET
    changed_files: tuple[ChangedFileDocument, ...] | msgspec.UnsetType = msgspec.UNSET
    ambiguities: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    inventory_changes: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    entry_problems: tuple[EntryProblem, ...] | msgspec.UnsetType = msgspec.UNSET
    headline: str | msgspec.UnsetType = msgspec.UNSET
    conclusion: Conclusion | msgspec.UnsetType = msgspec.UNSET
    risk: Risk | msgspec.UnsetType = msgspec.UNSET


class CommitDocument(Document, kw_only=True):
    """The JSON output of a local plan, with one plan for each deployment.

    `formatVersion` increases if a field is removed or changes its meaning, but not for a new field.
    `ambiguities`, `inventoryChanges` and `entryProblems` are present only if there are any.
    """

    format_version: Literal[1]
    headline: str
    conclusion: Conclusion | None
    risk: Risk | None
    changed_files: tuple[ChangedFileDocument, ...]
    ambiguities: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    inventory_changes: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET
    entry_problems: tuple[EntryProblem, ...] | msgspec.UnsetType = msgspec.UNSET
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
    outdated: bool | msgspec.UnsetType = msgspec.UNSET


class PlanPageDocument(Document, kw_only=True):
    """A page of plans, newest first.

    `next` is the `cursor` of the next page, or null on the last page.
    """

    plans: tuple[PlanEntryDocument, ...]
    next: str | None


class ResultContentDocument(Document, kw_only=True):
    """One kind of diff, with the masked current and proposed text."""

    id: Id
    kind: str
    status: Status
    has_changes: bool | None
    content_hash: str
    current: str
    proposed: str
    diff: str | None
    resources: tuple[ChangeContentDocument, ...]
