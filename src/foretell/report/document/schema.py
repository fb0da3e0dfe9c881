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

Most documents get their fields from the model: see `derive.py`. Give each new field a default.
Decoders ignore unknown fields, so a newer command line then works with an older server, and vice
versa.
"""

from enum import StrEnum
from typing import Literal

from msgspec import UNSET, field

from foretell.model.delivery import ReportDelivery
from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import Finding
from foretell.model.invocation import Status
from foretell.model.names import TargetNames
from foretell.model.override import OverrideRequirement
from foretell.model.plan import CommitRef, PlanReason, PlanStatus, UnusedPolicy
from foretell.model.results.baseline import ComparedRevisions
from foretell.model.results.change import Effect, Impact, ResourceChange
from foretell.model.results.evidence import Evidence
from foretell.model.results.update import Update
from foretell.model.status.changed_file import ChangedFile
from foretell.model.status.commit_report import CommitReport, EntryProblem, Risk
from foretell.model.status.conclusion import Conclusion
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.since_last_push import PushChanges
from foretell.model.status.state import InvocationState, ResultState, TargetState
from foretell.model.status.summary import Summary
from foretell.model.status.wait import Wait
from foretell.model.verdict import Denial, Verdict
from foretell.prose import ObjectKey, Text
from foretell.report.document.derive import Document, Id, Omittable, Time, derive


class DiffMode(StrEnum):
    """The level of detail of diffs (`?diff=`). `resources` omits each target's combined diff."""

    FULL = "full"
    RESOURCES = "resources"
    NONE = "none"


@derive(ObjectKey)
class ObjectDocument(Document, kw_only=True):
    """A Kubernetes object. A Terraform resource has only a `name`, its address."""


@derive(Text)
class TextDocument(Document, kw_only=True):
    """The parts of a message. Each `{}` in `wording` stands for the next of the `facts`."""


@derive(Update)
class UpdateDocument(Document, kw_only=True):
    """A new version of a chart."""


@derive(TargetNames)
class NamesDocument(Document, kw_only=True):
    """The names under which reports show a target that discovery has found."""


@derive(Finding)
class FindingDocument(Document, kw_only=True):
    """One problem that a change introduces. See docs/reference/findings.md.

    `object` is a title such as `Deployment/shop/web`, and `field` a path in that object. Both may
    be empty. `message` can be read without them. The other fields have its parts. A finding is
    `preexisting` if any other change of its object gets it too.
    """

    is_preexisting: Omittable[bool] = field(name="preexisting", default=UNSET)


@derive(
    Summary,
    required="total changed unchanged unknown errored unsupported computing resource_changes "
    "line_changes violations blocking validation_errors",
)
class SummaryDocument(Document, kw_only=True):
    """The counts of a plan.

    Each target is counted in exactly one of `changed`, `unchanged`, `unknown`, `errored`,
    `unsupported` and `computing`. `unaffected` is the part of `unchanged` that wasn't rendered.
    `violations` counts the denials of rules. `blocking` counts the denials and the findings that
    fail the check.
    """


@derive(ResourceChange, omit="before after")
class ChangeDocument(Document, kw_only=True):
    """The change to one object. A `no-op` is shown but not counted.

    `impact` is the change's risk category, and `summary` describes its most important field.
    `tags` are the labels that reports show: the facts, such as `isKept`, in words, and the `notes`.
    `effect` is what happens to the deployed object, and `reason` says why or when.
    `hasNamesake` is set if the cluster is known to have this kind and name in another namespace.
    """

    file: str | None = None
    tags: tuple[str, ...] = ()
    effect: Effect | None = None
    has_namesake: Omittable[bool] = UNSET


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


@derive(ResultState, omit="resources")
class ResultDocument(Document, kw_only=True):
    """One kind of diff, such as `manifest` or `plan`, without the current and proposed text.

    `approval` is the hash for `foretell apply`. While a rule blocks the target, it's left out, and
    `contentHash` is empty.
    """

    id: Id
    plan_key_id: str | None = None
    approval: Omittable[str] = UNSET


@derive(Denial)
class DenialDocument(Document, kw_only=True):
    """One reason for a denial. `details` are the fields that the rule returned besides `msg`.

    If Foretell wrote the message, `key` identifies its facts, whatever its wording.
    """

    key: Omittable[str] = UNSET


@derive(Verdict, omit="rule_digest", required="mandatory")
class VerdictDocument(Document, kw_only=True):
    """The result of one rule.

    `blocks` is true if it fails the check. `overriddenBy` is empty until enough people have
    overridden the denial. `preexisting` is set if only undeployed changes of the target branch are
    denied, which doesn't block the pull request.
    """

    message: str | None = None
    blocks: bool
    override_requirement: OverrideRequirement | None = field(name="overridable", default=None)
    overridden_by: tuple[str, ...] = ()
    is_preexisting: Omittable[bool] = field(name="preexisting", default=UNSET)


@derive(Diagnostic, omit="is_plain_note", required="subject")
class DiagnosticDocument(Document, kw_only=True):
    """Something that a plan couldn't determine, or had to assume. See docs/reference/unknown.md.

    `subject` is the title of an object or a release, or empty for the whole target. A diagnostic is
    `preexisting` if the base has it too, and the change doesn't affect its `subject`.
    """

    is_preexisting: bool = field(name="preexisting")


@derive(ComparedRevisions)
class ComparedDocument(Document, kw_only=True):
    """The two versions that an agent compared. A field is empty if it's unknown.

    `version` names the `baseline`, and is a tag or a commit. If the proposed commit was merged into
    the target branch for the plan, `mergedInto` is the commit of that branch.
    """


@derive(
    InvocationState,
    Evidence,
    omit="evidence facts seconds failure outage observed_version environments apply_command",
)
class AgentDocument(Document, kw_only=True):
    """The results of one agent for one target.

    `changedFiles` are the changed files that it reads, or null if it doesn't track them. `notes`
    are the lines of `message` that comment on the change, and `noteDetails` has their parts.
    `matchesTargetBranch` is set if the pull request provably doesn't change the target, so that
    no rule was evaluated.
    """

    reason: str | None = None
    message: str | None = None
    has_changes: bool | None
    is_affected: bool = field(name="affected", default=True)
    matches_target_branch: Omittable[bool] = UNSET
    diagnostics: tuple[DiagnosticDocument, ...] = ()
    note_details: tuple[DiagnosticDocument, ...] = ()
    results: tuple[ResultDocument, ...]
    verdicts: tuple[VerdictDocument, ...] = field(name="validations")


@derive(TargetState, omit="invocations")
class TargetDocument(Document, kw_only=True):
    """One resource in one environment. If `hasChanges` is null, it's unknown, not false.

    `affected` only means that the target's inputs may have changed: `hasChanges` has the result.
    `affected` is false if none of the inputs changed, so that the target wasn't rendered.
    `deployment` is a slug. It's set only in a server's plan of a whole repository.
    `assumptions` has a sentence for each assumption on which it was rendered.
    """

    id: Id
    deployment: Omittable[str] = UNSET
    change: Literal["new", "removed"] | None = None
    assumptions: tuple[str, ...] = ()
    status: Status
    reason: str | None = None
    message: str | None = None
    has_changes: bool | None
    is_affected: bool = field(name="affected", default=True)
    findings: tuple[FindingDocument, ...] = ()
    diff: DiffDocument | None
    agents: tuple[AgentDocument, ...]


class DeploymentRefDocument(Document, kw_only=True):
    id: Id
    slug: str
    name: str


class VersionRefDocument(Document, kw_only=True):
    tag: str


@derive(CommitRef)
class GithubDocument(Document, kw_only=True):
    """The commit that is planned, and the pull request that shows the result."""


@derive(PushChanges, required="new gone altered same")
class PushChangesDocument(Document, kw_only=True):
    """The targets whose results differ from the plan of the previous push, the commit `sha`."""

    commit: str = field(name="sha")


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


@derive(ChangedFile)
class ChangedFileDocument(Document, kw_only=True):
    """A changed file, and the ids of the plan's targets that read it.

    `blocks` is set if it fails the check, because no rule can see its effect. An uncovered file
    may have `advice`, and the `directory` of its chart or overlay.
    """

    blocks: Omittable[bool] = UNSET
    advice: Omittable[str] = UNSET
    directory: Omittable[str] = UNSET


@derive(PlanReport, omit="deployment_id deployment_slug deployment_name tag url")
class PlanDocument(Document, kw_only=True):
    """A plan. `summary` is null and `targets` is empty while it's computing.

    Only a computing plan has `waiting`, which lists what each unfinished target is waiting for.
    `lastPush` is set in completed plans, if an earlier push of the pull request was planned.
    `changeGroups` groups the targets of a completed plan by their changes, the most dangerous
    first. `images` lists its image changes, such as `prometheus v3.8.0 → v3.14.0`. `terraformPlans`
    lists the unfinished TerraformPlans whose hash matches a result. If the server can't read a
    namespace, `unreadableNamespaces` has its name, and `terraformPlans` is null instead of empty.
    `outdated` is set if a deployed version, the inventory or a policy has changed since the plan
    was requested. On a server, a plan with `github` has `delivery`.

    In the API, a completed plan has the report's first line as `headline`, the check's
    `conclusion` and the `risk`. The plan of a whole repository also has `changedFiles`. The output
    of a local plan has these four fields only once, beside `plans`.
    """

    deployment: DeploymentRefDocument
    version: VersionRefDocument
    is_outdated: Omittable[bool] = field(name="outdated", default=UNSET)
    waits: Omittable[tuple[Wait, ...]] = field(name="waiting", default=UNSET)
    delivery: Omittable[ReportDelivery] = UNSET
    push: PushChangesDocument | None = field(name="lastPush", default=None)
    summary: SummaryDocument | None
    images: tuple[str, ...] = ()
    change_groups: tuple[ChangeGroupDocument, ...] = ()
    targets: tuple[TargetDocument, ...]
    terraform_plans: Omittable[tuple[TerraformPlanDocument, ...] | None] = UNSET
    unreadable_namespaces: Omittable[tuple[str, ...]] = UNSET
    files: Omittable[tuple[ChangedFileDocument, ...]] = field(name="changedFiles", default=UNSET)
    ambiguities: Omittable[tuple[str, ...]] = UNSET
    inventory_changes: Omittable[tuple[str, ...]] = UNSET
    entry_problems: Omittable[tuple[EntryProblem, ...]] = UNSET
    unused_policies: Omittable[tuple[UnusedPolicy, ...]] = UNSET
    headline: Omittable[str] = UNSET
    conclusion: Omittable[Conclusion] = UNSET
    risk: Omittable[Risk] = UNSET


@derive(
    CommitReport,
    omit="base is_whole approvers to_destroy",
    first="format_version headline conclusion risk files",
)
class CommitDocument(Document, kw_only=True):
    """The JSON output of a local plan, with one plan for each deployment.

    `formatVersion` increases if a field is removed or changes its meaning, but not for a new field.
    `ambiguities`, `inventoryChanges`, `entryProblems` and `unusedPolicies` are present only if
    there are any. With `foretell plan NAME`, `selectedName` is that name, and `leftOut` has the
    targets that it excludes.
    """

    format_version: Literal[1]
    tag: str = ""
    headline: str
    conclusion: Conclusion | None
    risk: Risk | None
    files: tuple[ChangedFileDocument, ...] = field(name="changedFiles")
    ambiguities: Omittable[tuple[str, ...]] = UNSET
    inventory_changes: Omittable[tuple[str, ...]] = UNSET
    entry_problems: Omittable[tuple[EntryProblem, ...]] = UNSET
    unused_policies: Omittable[tuple[UnusedPolicy, ...]] = UNSET
    selected_name: Omittable[str] = UNSET
    left_out: Omittable[tuple[str, ...]] = UNSET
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
    outdated: Omittable[bool] = UNSET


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
