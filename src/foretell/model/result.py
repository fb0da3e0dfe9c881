"""The outcome of a call to an agent: results by kind, pending, or unsupported.

`Outcome` is a union type, so that the type checker finds code that doesn't handle every case.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, NewType

from foretell.model.change import (
    Effect,
    ResourceChange,
)
from foretell.model.diagnostic import describe_diagnostics
from foretell.model.evidence import (
    Evidence,
)
from foretell.model.finding import Finding
from foretell.model.plan import JsonObject
from foretell.reasons import Reason
from foretell.text.diff.fields import FieldChange

Kind = NewType("Kind", str)
"""The type of a diff, such as `manifest` or `values`. It's empty in old database rows."""
_CONTENTS = {
    "CustomResourceDefinition": "all its custom resources",
    "Namespace": "all objects in that namespace",
}
"""What is deleted with an object of each kind, even if no file defines it."""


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
