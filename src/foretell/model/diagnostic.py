"""Diagnostics: what a plan can't see, what it has assumed, and what that means for its result.

Agents collect diagnostics, and `is_unknown` alone decides which of them make a result Unknown. Code
reads a diagnostic's reason. Its detail is only shown.
"""

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum

from foretell.reasons import Reason
from foretell.text.wording import join_names

ASSUMPTIONS = frozenset(
    {Reason.PLACEHOLDER, Reason.ASSUMED_SOURCE, Reason.RENDERED_STANDALONE, Reason.REPAIRED}
)
"""With one of these, a change is shown, but needs review."""
INFORMATIONAL = frozenset(
    {
        Reason.DEFAULT_VALUES,
        Reason.ASKS_CLUSTER,
        Reason.NOT_EVALUATED,
        Reason.NOT_CHECKED,
        Reason.SKIPPED_RELATED_SOURCES,
        Reason.BEHIND,
        Reason.NOT_DEPLOYED,
        Reason.NOTE,
    }
)
"""These change neither the result nor the risk. All other reasons hide a part of the deployment."""
ABOUT_DESTINATION = frozenset(
    {
        Reason.UNKNOWN_CLUSTERS,
        Reason.CLUSTER_DATA,
        Reason.MISSING_SOURCE,
        Reason.NOT_ALLOWED,
        Reason.OTHER_REVISION,
        Reason.OWN_ARTIFACT,
    }
)
"""With one of these, it's unknown whether and where a deployer deploys a path."""
_MAX_SENTENCES = 10
_MAX_SENTENCE_LENGTH = 2000


@dataclass(frozen=True, slots=True)
class Diagnostic:
    """One thing that a plan isn't sure of. Its texts are masked before it leaves the agent.

    `subject` is the title of the object, or of the Flux or Argo CD object or the release whose
    source it's about. It's "" for the target's own source. A diagnostic `is_preexisting` if the
    base has it too, and the change doesn't touch what it's about.
    """

    reason: Reason
    detail: str
    subject: str = ""
    is_preexisting: bool = False
    suggestion: str = field(default="", compare=False)
    """The settings that would resolve it, from `make_suggestion`, or "" if none can."""
    is_certain: bool = field(default=False, compare=False)
    """For a new error: whether no deployer could avoid it."""

    @property
    def is_assumption(self) -> bool:
        """Whether the change is shown on an assumption."""
        return self.reason in ASSUMPTIONS

    @property
    def hides_objects(self) -> bool:
        """Whether a part of the deployment is missing from the plan, or can't be compared."""
        return self.reason not in ASSUMPTIONS and self.reason not in INFORMATIONAL


class AssumptionKind(StrEnum):
    """Why a whole target is planned on an assumption (ADR 41)."""

    NO_DEPLOYER = "no-owner"
    """Discovery has found the target, but no Flux or Argo CD object that deploys it."""
    THIS_REVISION = "this-revision"
    """Its Flux and Argo CD objects read the planned revision in place of their real source."""
    DEFAULT_VALUES = "default-values"
    """Discovery has found a chart, but no values for it."""
    UNRENDERED_FILE = "unrendered-file"
    """The target exists only to show a changed file that no other target has rendered."""
    UNPLANNED_SOURCE = "unplanned-source"
    """Discovery skipped this source, but the change affects it and no planned target."""


@dataclass(frozen=True, slots=True)
class Assumption:
    """An assumption about a target, made before it's planned. It becomes a diagnostic."""

    kind: AssumptionKind
    detail: str
    suggestion: str = ""
    is_probably_undeployed: bool = False
    """Whether the target is something like an example, so that not even a certain error blocks."""


def make_suggestion(**settings: object) -> str:
    """Return settings as JSON: keys of `discovery`, or of the config of the diagnostic's target.

    `planning/suggestions.py` puts each in its place in the inventory.
    """
    return json.dumps(settings)


def is_unknown(diagnostics: Iterable[Diagnostic]) -> bool:
    """Return whether the change may have an effect that the plan doesn't show."""
    return any(
        diagnostic.hides_objects and not diagnostic.is_preexisting for diagnostic in diagnostics
    )


def diagnose_no_changes(diagnostics: Iterable[Diagnostic]) -> list[Diagnostic]:
    """Return what keeps equal objects from proving "No changes", such as a placeholder."""
    for diagnostic in diagnostics:
        if diagnostic.reason is Reason.ASSUMED_SOURCE:
            continue  # if the source is another repository, this change doesn't reach it at all
        if diagnostic.is_assumption or diagnostic.reason is Reason.NOT_EVALUATED:
            detail = f"no object changes, but {diagnostic.detail}"
            return [Diagnostic(Reason.UNSEEN_CHANGE, detail, diagnostic.subject)]
    return []


def describe_diagnostics(diagnostics: Iterable[Diagnostic]) -> Iterator[str]:
    """Yield a sentence for each diagnostic. Those that differ only in their subject share one."""
    subjects = defaultdict[Diagnostic, set[str]](set)
    for diagnostic in diagnostics:
        subjects[
            Diagnostic(diagnostic.reason, diagnostic.detail, "", diagnostic.is_preexisting)
        ].add(diagnostic.subject)
    for diagnostic, titles in list(subjects.items())[:_MAX_SENTENCES]:
        names = join_names(sorted(titles - {""}), limit=1)
        yield _describe(diagnostic, names)[:_MAX_SENTENCE_LENGTH]
    if len(subjects) > _MAX_SENTENCES:
        yield f"and {len(subjects) - _MAX_SENTENCES} more"


def _describe(diagnostic: Diagnostic, names: str) -> str:
    if diagnostic.reason in (Reason.ASSUMED_SOURCE, Reason.RESUMED):
        return diagnostic.detail
    if not diagnostic.hides_objects:
        return (
            f"{names}: {diagnostic.detail}"
            if names and diagnostic.is_assumption
            else diagnostic.detail
        )
    if diagnostic.reason is Reason.NEW_ERROR:
        return f"cannot render {names}: {diagnostic.detail}" if names else diagnostic.detail
    if diagnostic.reason is Reason.NOT_COMPARABLE:
        return f"it is unknown whether {names} changes: {diagnostic.detail}"
    if diagnostic.is_preexisting:
        subject = f"some objects of {names}" if names else "some objects"
        return f"{subject} can't be shown, but this change doesn't touch them: {diagnostic.detail}"
    return f"changes are unknown{names and ' for '}{names}: {diagnostic.detail}"
