"""The outcome of a call to an agent: results by kind, pending, or unsupported.

`Outcome` is a union type, so that the type checker finds code that doesn't handle every case.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Any, NewType

from foretell.model.change import (
    Effect,
    ResourceChange,
)
from foretell.model.context import DispatchContext
from foretell.model.diagnostic import ABOUT_DESTINATION, Diagnostic, describe_diagnostics
from foretell.model.finding import Finding
from foretell.model.names import TargetNames
from foretell.model.plan import InvocationId, JsonObject, PlanId, PlanReason, PlanStatus, TargetId
from foretell.model.revision import NOT_COMPARED, ComparedRevisions
from foretell.reasons import Reason
from foretell.text.diff.fields import FieldChange

Kind = NewType("Kind", str)
"""The type of a diff, such as `manifest` or `values`. It's empty in old database rows."""
_CONTENTS = {
    "CustomResourceDefinition": "all its custom resources",
    "Namespace": "all objects in that namespace",
}
"""What is deleted with an object of each kind, even if no file defines it."""
_PLAN_HASH = re.compile(r"(?i)(p2:\u200b?+[0-9a-f]{8})[0-9a-f]{8,}+")


class Status(StrEnum):
    """The state of an invocation, and of the agents and targets that it is part of."""

    COMPUTING = "computing"
    COMPLETED = "completed"
    ERRORED = "errored"
    UNSUPPORTED = "unsupported"


PLAN_KIND = Kind("plan")
"""The kind of Terraform results. In these, a no-op is a change such as a move or an import."""
VALUES = Kind("values")
"""The kind of Helm values. They count as a change only if the objects may change too."""
UNRENDERED = Kind("unrendered")
"""The kind of an extra result that is added if there are render problems.

It lets rules detect them even if the main result has changes, and so isn't unknown. Its diff shows
the changed input files.
"""


@dataclass(frozen=True, slots=True)
class PolicySides:
    """The masked data that a policy input has in place of a result's `current` and `proposed`.

    For example, a Terraform result has the prior state and the plan's JSON.
    """

    current: Any
    proposed: Any


@dataclass(frozen=True, slots=True, repr=False)
class ChangeValues:
    """The parts of a `ResourceChange` that masking can alter, in the form that rules read."""

    name: str
    namespace: str
    before: Any
    after: Any
    fields: tuple[FieldChange, ...] = ()


@dataclass(frozen=True, slots=True, repr=False)
class ObjectVariant:
    """An object that a change can deploy, but that the diff doesn't show. Nothing is masked."""

    change: ResourceChange
    values: ChangeValues


@dataclass(frozen=True, slots=True, repr=False)
class Unmasked:
    """The real values of a result, in the form that rules read. Never show or store them.

    `changes` has one entry for each of the result's `resources`, in the same order. `secrets` are
    the values to mask in the messages of rules.
    """

    current: Any
    proposed: Any
    changes: tuple[ChangeValues, ...] = ()
    secrets: frozenset[str] = frozenset()
    variants: tuple[ObjectVariant, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class KindChanges:
    """The changes in one kind of result, such as `manifest` or `values`.

    `plan_key_id` identifies the secret key that `content_hash` was computed with. `diff` is None if
    the agent can't show a diff. `suppressed` counts the objects whose changes all match ignore
    rules. `fields` are the changes of a document that has no `resources`, such as Helm values.
    `approval` is the hash that `foretell apply` accepts for this result, if there is one.
    """

    content_hash: str = ""
    plan_key_id: str = ""
    approval: str = ""
    diff: str | None = None
    additions: int = 0
    deletions: int = 0
    resources: tuple[ResourceChange, ...] = ()
    suppressed: int = 0
    fields: tuple[FieldChange, ...] = ()
    findings: tuple[Finding, ...] = ()


@dataclass(frozen=True, slots=True)
class KindResult(KindChanges):
    """The result of one kind. `current` and `proposed` are stored and shown, so mask them first.

    `has_changes` is None if Foretell can't tell. If it's True, and the agent sets neither `diff`
    nor `resources`, the engine adds a line diff of the two texts.

    Rules get `unmasked`, which exists only in memory, until they're evaluated. The policy input
    that users see has `policy` instead, or else the parsed `current` and `proposed`. Rules get that
    input too if there is no `unmasked`.
    """

    kind: Kind
    current: str
    proposed: str
    has_changes: bool | None
    policy: PolicySides | None = field(default=None, repr=False, kw_only=True)
    unmasked: Unmasked | None = field(default=None, repr=False, compare=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class Phase:
    """A part of an agent's work and how long it took, to explain a timeout."""

    name: str
    seconds: float


@dataclass(frozen=True, slots=True)
class SourceUse:
    """The changed `files` that a Flux or Argo CD object may read. `deployer` is its title.

    `paths` are the directories, charts and values files that it names, and `namespace` is where it
    deploys them. Each may be a template. `revision` is set if it tracks another branch or a tag of
    this repository, and `missing_source` if no file defines its GitRepository. If Foretell can't
    follow it, `diagnostic` says why. `excluded_files` are the changed files that it leaves out
    on purpose.

    Attributes:
        may_read_mirror: It reads a repository that has this one's name, on another host.
        passes_values: It has Helm values or Jsonnet variables besides the files in `paths`.
    """

    files: tuple[str, ...]
    deployer: str
    paths: tuple[str, ...] = ()
    revision: str = ""
    namespace: str = ""
    diagnostic: Diagnostic | None = None
    missing_source: str = ""
    excluded_files: tuple[str, ...] = ()
    may_read_mirror: bool = False
    passes_values: bool = False

    @property
    def main_path(self) -> str | None:
        """The directory or chart of its first source, without the values files."""
        return self.paths[0] if self.paths else None

    @property
    def has_other_source(self) -> bool:
        """Whether the planned revision can stand in for its source."""
        return bool(self.revision or self.missing_source)

    @property
    def is_replaced_by_listing(self) -> bool:
        """Whether an entry for its path in `discovery.apps` provides all that a plan lacks."""
        lacks_only_destination = (
            self.diagnostic is None or self.diagnostic.reason in ABOUT_DESTINATION
        )
        return lacks_only_destination and not self.passes_values


@dataclass(frozen=True, slots=True, order=True)
class RemoteVersion:
    """The version of a chart, a repository or a file that a render has fetched. Never show `url`.

    `follows` is the range, tag or branch that has resolved to it, if that can move.
    """

    url: str = field(repr=False)
    version: str
    follows: str = ""


@dataclass(frozen=True, slots=True)
class RemoteChange:
    """A version that only the proposed side fetches. It has no URL, so that it can be stored.

    `before` is the version that the current side fetches from the same URL, or None. `can_move`
    means that `after` comes from a range, a tag or a branch.
    """

    before: str | None
    after: str
    can_move: bool = False


def compare_remotes(
    current: Set[RemoteVersion], proposed: Set[RemoteVersion]
) -> tuple[list[RemoteChange], list[Diagnostic]]:
    """Return the changes to the versions that a deployer fetches, and notes on floating ones."""
    replaced = {item.url: item.version for item in sorted(current - proposed)}
    changes = []
    for item in sorted(proposed - current):
        changes.append(RemoteChange(replaced.get(item.url), item.version, bool(item.follows)))
    notes = []
    for item in sorted(item for item in proposed if item.follows):
        detail = f"{item.url.rpartition('/')[2]} {item.follows} resolves to {item.version}"
        if item not in current:
            detail += ", but can change after this plan"
        notes.append(Diagnostic(Reason.NOTE, detail, is_preexisting=item in current))
    return changes, notes


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """What an invocation has found out, besides its results.

    A server stores it as one JSON value, so mask each text. A new field needs no migration.
    """

    failure: str = ""
    """Why the plan can't be applied. The results are still shown, and the target is errored."""
    diagnostics: tuple[Diagnostic, ...] = ()
    """Why a result is unknown, in whole or in part, and what was assumed."""
    notes: tuple[str, ...] = ()
    """Other sentences for the report. They don't repeat a diagnostic."""
    is_affected: bool = True
    """False if it's proven that both sides have the same inputs, so that nothing was rendered."""
    matches_target_branch: bool = False
    """True if it's proven that a pull request doesn't cause the diff. The engine sets this."""
    changed_files: tuple[str, ...] | None = None
    """The changed files that the target reads, or None if the agent doesn't track what it reads."""
    uses: tuple[SourceUse, ...] = ()
    """What the target's Flux and Argo CD objects do with the changed files."""
    lacks_only_deployers: bool = False
    """Whether the result is unknown only because of the `uses` that have a diagnostic."""
    remotes: tuple[RemoteChange, ...] = ()
    """The charts and repositories that get another version."""
    is_input_complete: bool | None = None
    """Whether rules get the whole change. By default, they do unless a result is unknown."""
    is_fully_shown: bool = False
    """Whether it's proven that the results show all that changes in the templates and values,
    apart from minor versions. Otherwise, the change needs review."""
    compared: ComparedRevisions = NOT_COMPARED
    """The commits that were rendered. The engine adds the baseline, unless the agent has."""
    observed_version: str | None = None
    """The revision that the target runs according to its deployer, such as Argo CD's synced one."""
    phases: tuple[Phase, ...] = ()
    names: TargetNames | None = None
    """The engine adds these for a discovered target, and gives its applications the same."""
    apply_command: str = ""
    """The command that applies the target without a pull request, or "" if there is none."""


NO_EVIDENCE = Evidence()


@dataclass(frozen=True, slots=True)
class Done(Evidence):
    """A finished agent's results, one for each kind, with the fields of `Evidence`.

    `applications` has the outcomes of a cluster's applications, by name. Each becomes a target of
    the plan, and the other fields then cover only what belongs to no application. These outcomes
    have no nested `applications`.
    """

    results: tuple[KindResult, ...]
    applications: Mapping[str, "Done"] = field(default_factory=dict, kw_only=True)

    @classmethod
    def from_evidence(cls, results: tuple[KindResult, ...], evidence: Evidence) -> "Done":
        """Return the outcome that has these results and this evidence."""
        return cls(results, **_get_evidence_fields(evidence))

    @property
    def evidence(self) -> Evidence:
        """The outcome without its results and applications."""
        return Evidence(**_get_evidence_fields(self))

    @property
    def message(self) -> str:
        """The diagnostics that the change causes and the notes, one on each line, for the JSON."""
        diagnostics = []
        for diagnostic in self.diagnostics:
            is_in_failure = diagnostic.reason is Reason.NEW_ERROR and bool(self.failure)
            if not (diagnostic.is_preexisting or diagnostic.is_assumption or is_in_failure):
                diagnostics.append(diagnostic)
        lines = (
            *describe_diagnostics(diagnostics),
            *self.notes,
            *_describe_lost_contents(self.results),
        )
        return join_notes(dict.fromkeys(lines))

    @property
    def is_complete(self) -> bool:
        """Whether rules get all changes, apart from those of the applications."""
        if any(change.can_move for change in self.remotes):
            return False  # the author may publish something else later
        if self.is_input_complete is not None:
            return self.is_input_complete
        return all(result.has_changes is not None for result in self.results)


def _get_evidence_fields(evidence: Evidence) -> dict[str, Any]:
    return {name: getattr(evidence, name) for name in Evidence.__dataclass_fields__}


def _describe_lost_contents(results: Iterable[KindResult]) -> Iterator[str]:
    verbs = {Effect.DELETED: "deleting", Effect.RECREATED: "replacing"}
    for result in results:
        for change in result.resources:
            if change.kind in _CONTENTS and change.effect in verbs:
                yield f"{verbs[change.effect]} {change.name} also deletes {_CONTENTS[change.kind]}"


@dataclass(frozen=True, slots=True)
class Pending:
    """An unfinished plan. The agent's `plan` is called again with `state` after the delay `after`.

    If a crash loses `state`, the agent gets an earlier state instead.
    """

    state: JsonObject
    after: timedelta
    message: str = ""


@dataclass(frozen=True, slots=True)
class Unsupported:
    """This agent can't plan this target; the report shows `message`."""

    message: str


Outcome = Done | Pending | Unsupported


@dataclass(frozen=True, slots=True)
class Leftovers:
    """Objects that finished invocations left on another system.

    `removed` counts the deleted ones. `stuck` names those that can't be deleted.
    """

    removed: int = 0
    stuck: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Invocation:
    """One agent that plans one target.

    `started_at` is the time of the first attempt. The timeout counts from there, so that it doesn't
    include time in the queue. `has_policies` says whether the workspace has policies.
    """

    id: InvocationId
    plan_id: PlanId
    target_id: TargetId
    context: DispatchContext
    timeout: timedelta
    status: Status = Status.COMPUTING
    state: JsonObject | None = None
    started_at: datetime | None = None
    attempts: int = 0
    message: str = ""
    plan_status: PlanStatus = PlanStatus.COMPUTING
    plan_reason: PlanReason | None = None
    plan_deadline_at: datetime | None = None
    results: tuple[KindResult, ...] = ()
    has_policies: bool = False

    def compute_deadline(self, now: datetime) -> datetime:
        """Return the invocation's or the plan's deadline, whichever is earlier."""
        deadline = (self.started_at or now) + self.timeout
        return min(deadline, self.plan_deadline_at) if self.plan_deadline_at else deadline


def find_kind_problem(results: Sequence[KindResult], reserved_names: frozenset[str]) -> str | None:
    """Return an error if there are no results, or a kind is empty, reserved or used twice."""
    if not results:
        return "the agent returned no result"
    kinds = [result.kind for result in results]
    for kind in kinds:
        if not kind:
            return "the agent returned a result without a kind"
        if kind in reserved_names:
            return f"the agent used the reserved name {kind!r} as a kind"
        if kinds.count(kind) > 1:
            return f"the agent returned two results of the kind {kind!r}"
    return None


def abbreviate_plan_hashes(text: str) -> str:
    """Cut each plan hash in untrusted text short, so that nobody takes it for an approval."""
    return _PLAN_HASH.sub(r"\1…", text)


def join_notes(notes: Iterable[str]) -> str:
    """Join an agent's notes into one message, with one line per note."""
    return "\n".join(" ".join(note.splitlines()) for note in notes)
