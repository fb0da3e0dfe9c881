"""The outcome of a call to an agent.

An agent returns `Done`, `Pending` or `Unsupported`. `Done` has one result for each kind of diff:

    Done
    ├── KindResult "values"      the changed Helm values
    └── KindResult "manifest"    a ResourceChange for each changed object

Results are stored and shown, so their secrets must be masked. Policy rules need the real values,
which are kept separately in `Unmasked`, and only in memory.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, NewType

from foretell.frozen import replace
from foretell.model.diagnostic import (
    Diagnostic,
    assess_completeness,
    describe_diagnostics,
    diagnose_no_changes,
    is_unknown,
)
from foretell.model.finding import Finding
from foretell.model.plan import JsonObject
from foretell.model.results.change import Effect, ResourceChange
from foretell.model.results.evidence import Evidence
from foretell.model.results.round_facts import NO_FACTS, RoundFacts
from foretell.reasons import Consequence, Reason
from foretell.text.diff.fields import FieldChange

Kind = NewType("Kind", str)
"""The type of a diff, such as `manifest` or `values`. The specification allows an empty one."""


PLAN_KIND = Kind("plan")
"""The kind of Terraform results. In these, a no-op is a change such as a move or an import."""
VALUES = Kind("values")
"""The kind of Helm values. They count as a change only if the objects may change too."""
UNRENDERED = Kind("unrendered")
"""The kind of an extra result for sources that can't be rendered, with a diff of their input files.

Without it, policy rules couldn't detect a partial render whose main result has changes.
"""


UNUSED_VALUES = Diagnostic.note("the Helm values change, but no object does")

_CASCADING_DELETES = {
    "CustomResourceDefinition": "all its custom resources",
    "Namespace": "all objects in that namespace",
}
"""The objects that Kubernetes deletes along with each kind, even if no file defines them."""


@dataclass(frozen=True, slots=True)
class PolicySides:
    """Masked JSON values that replace a result's `current` and `proposed` in the policy input.

    For Terraform, these are the prior state and the plan's JSON.
    """

    current: Any
    proposed: Any


@dataclass(frozen=True, slots=True, repr=False)
class ChangeValues:
    """The unmasked attributes of a `ResourceChange`, with `before` and `after` parsed.

    Attributes:
        has_implicit_namespace: The namespace in `after` is a default, which the render lacks.
        hidden_keys: The keys of a Secret's `data` for which `after` has only Argo CD's mask.
        is_repeated: The object has random values, but both revisions have the same renders of it.
    """

    name: str
    namespace: str
    before: Any
    after: Any
    fields: tuple[FieldChange, ...] = ()
    has_implicit_namespace: bool = False
    hidden_keys: tuple[str, ...] = ()
    is_repeated: bool = False


@dataclass(frozen=True, slots=True, repr=False)
class ObjectVariant:
    """An unmasked object that the change can deploy, but that isn't in the diff."""

    change: ResourceChange
    values: ChangeValues


@dataclass(frozen=True, slots=True, repr=False)
class Unmasked:
    """The real, parsed values of a result, for policy rules. Never show or store them.

    Attributes:
        changes: One entry for each of the result's `resources`, in the same order.
        secrets: The values to mask in the messages that the rules return.
        variants: Further objects for the rules to evaluate.
    """

    current: Any
    proposed: Any
    changes: tuple[ChangeValues, ...] = ()
    secrets: frozenset[str] = frozenset()
    variants: tuple[ObjectVariant, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class KindChanges:
    """The attributes shared by a `KindResult` and its stored form, `ResultState`.

    Attributes:
        plan_key_id: The id of the secret key with which `content_hash` was computed.
        approval: The hash that `foretell apply` accepts for this result, or "".
        diff: None if the agent can't show a diff.
        additions: The number of added lines. Likewise `deletions`.
        resources: The changed Kubernetes objects or Terraform resources.
        suppressed: The number of objects whose changes all match ignore rules.
        fields: The changes of a document that has no `resources`, such as Helm values.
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
    """One kind of diff, with the two texts that were compared.

    Attributes:
        current: The old text, with secrets masked.
        proposed: The new text, with secrets masked.
        has_changes: None if unknown. If it's True without `diff` or `resources`, the engine adds a
            line diff of the two texts.
        policy: The masked policy input, which users can view. Defaults to the two texts, parsed.
        unmasked: The input that rules evaluate, dropped afterwards. Defaults to the masked input.
        plan_facts: In CI, what `approvals/` needs to sign a Terraform plan. Never stored or shown.
    """

    kind: Kind
    current: str
    proposed: str
    has_changes: bool | None
    policy: PolicySides | None = field(default=None, repr=False, kw_only=True)
    unmasked: Unmasked | None = field(default=None, repr=False, compare=False, kw_only=True)
    plan_facts: object = field(default=None, repr=False, compare=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class Done(Evidence):
    """The output of a finished agent.

    Attributes:
        results: One result for each kind.
        applications: For a GitOps cluster, the outcome of each application, by name. Each becomes a
            target of its own, and can't have nested `applications`. The other attributes then
            cover only the objects outside any application.
    """

    results: tuple[KindResult, ...]
    applications: Mapping[str, Done] = field(default_factory=dict, kw_only=True)

    def __post_init__(self) -> None:
        """Keep `notes` as they are, because the agent may still edit or mask them."""

    @property
    def evidence(self) -> Evidence:
        return Evidence(**_get_evidence_fields(self))

    @property
    def message(self) -> str:
        """The JSON report's `message`: new diagnostics and notes, one per line."""
        diagnostics = []
        for diagnostic in self.evidence.diagnostics:
            is_in_failure = diagnostic.reason is Reason.NEW_ERROR and bool(self.failure)
            if not (diagnostic.is_preexisting or diagnostic.is_assumption or is_in_failure):
                diagnostics.append(diagnostic)

        lines = (
            *map(str, describe_diagnostics(diagnostics)),
            *_describe_cascading_deletes(self.results),
        )
        return join_notes(dict.fromkeys(lines))

    @property
    def is_complete(self) -> bool:
        """Whether policy rules receive all changes, not counting those in `applications`."""
        change_flags = [result.has_changes for result in self.results]
        consequences = assess_completeness(self.diagnostics, change_flags)
        return Consequence.INCOMPLETE_INPUT not in consequences


@dataclass(frozen=True, slots=True)
class _DoneWithFacts(Done):
    """The output of a built-in agent. `replace` keeps its facts."""

    facts: RoundFacts = field(kw_only=True)


def make_done(results: tuple[KindResult, ...], evidence: Evidence, facts: RoundFacts) -> Done:
    """Return the outcome with these parts, and without applications."""
    fields = _get_evidence_fields(evidence)
    if facts == NO_FACTS:
        return Done(results, **fields)
    return _DoneWithFacts(results, facts=facts, **fields)


def get_facts(done: Done) -> RoundFacts:
    """Return an outcome's facts for the rounds of a plan."""
    return done.facts if isinstance(done, _DoneWithFacts) else NO_FACTS


def with_facts(done: Done, facts: RoundFacts) -> Done:
    """Return the outcome with other facts."""
    return replace(make_done(done.results, done, facts), applications=done.applications)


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


def require_proof_of_no_changes(done: Done) -> Done:
    """Turn each "No changes" into Unknown if a diagnostic contradicts it, also in applications."""
    applications = {
        name: require_proof_of_no_changes(application)
        for name, application in done.applications.items()
    }
    done = replace(done, applications=applications)

    input_kinds = (VALUES, UNRENDERED)  # a diff of inputs says nothing about the deployed objects
    object_diffs = [result for result in done.results if result.kind not in input_kinds]
    if any(result.has_changes is not False for result in object_diffs):
        return done

    diagnostics = done.diagnostics
    if not get_facts(done).changes_only_charts:  # an unseen edit of a chart gets a note instead
        diagnostics += tuple(diagnose_no_changes(diagnostics))
    if not is_unknown(diagnostics):
        return done

    results = tuple(
        result if result.kind in input_kinds else replace(result, has_changes=None)
        for result in done.results
    )
    kept = (diagnostic for diagnostic in diagnostics if diagnostic != UNUSED_VALUES)
    return replace(done, results=results, diagnostics=tuple(kept))


def _get_evidence_fields(evidence: Evidence) -> dict[str, Any]:
    return {name: getattr(evidence, name) for name in Evidence.__dataclass_fields__}


def _describe_cascading_deletes(results: Iterable[KindResult]) -> Iterator[str]:
    verbs = {Effect.DELETED: "deleting", Effect.RECREATED: "replacing"}
    for result in results:
        for change in result.resources:
            contents = _CASCADING_DELETES.get(change.kind)
            if contents and change.effect in verbs:
                yield f"{verbs[change.effect]} {change.name} also deletes {contents}"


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


def join_notes(notes: Iterable[str]) -> str:
    """Join an agent's notes into one message, with one line per note."""
    return "\n".join(" ".join(note.splitlines()) for note in notes)
