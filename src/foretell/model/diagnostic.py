"""Diagnostics: things that a plan couldn't determine or had to assume.

Agents return diagnostics with their results, but don't decide whether a result is complete.
`assess_completeness` does, from the consequences that `reasons.py` lists for each reason. A
reason can only add consequences, so no part of Foretell can overrule another's diagnostic (ADR 3).

A server stores the classes here as JSON: see `server/store/codec.py` before renaming a field
or a value.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from foretell.frozen import replace
from foretell.model.message import Message
from foretell.prose import Mask, ObjectKey, Text, compose, join_facts
from foretell.reasons import Consequence, Reason
from foretell.text.wording import fit_text

_MAX_SENTENCES = 10
_MAX_SENTENCE_LENGTH = 2000


@dataclass(frozen=True, slots=True)
class Diagnostic(Message):
    """An uncertainty in a plan, or a note. Its secrets are masked before it leaves the agent.

    Attributes:
        detail: Text for the user, such as `secrets.yaml is encrypted with git-crypt`.
        subject: The affected object or release, such as `Kustomization/flux-system/apps`.
        is_preexisting: Whether the base has the same problem, and the change doesn't touch the
            affected objects. The comment leaves it out, unless it's an assumption of a shown diff.
        is_certain: For `Reason.NEW_ERROR`, whether the render would fail however it's deployed, as
            with a kustomization that lists a missing file.
        brief: For reports, the detail without the rest of a long list, if it has one.
        is_plain_note: Whether it comments on the change itself, and not on the plan. JSON lists
            these under `notes`.
        condition: When the change takes effect, if not at the merge: "once it reaches `stable`".
    """

    reason: Reason
    detail: str
    subject: str = ""
    is_preexisting: bool = False
    is_certain: bool = field(default=False, compare=False)
    brief: str = field(default="", compare=False)
    is_plain_note: bool = field(default=False, compare=False)
    condition: str = field(default="", compare=False)

    def __post_init__(self) -> None:
        self._match_strings(self.subject, self.detail)

    @classmethod
    def of(
        cls,
        reason: Reason,
        text: Text | str,
        about: ObjectKey | None = None,
        *,
        is_preexisting: bool = False,
    ) -> Diagnostic:
        """Return a diagnostic, with the strings for these values."""
        diagnostic = cls(reason, str(text), is_preexisting=is_preexisting, text=Text.of(text))
        return diagnostic.with_subject(about)

    @classmethod
    def note(cls, text: Text | str, *, is_preexisting: bool = False) -> Diagnostic:
        """Return a note, which has no consequences."""
        return replace(cls.of(Reason.NOTE, text, is_preexisting=is_preexisting), is_plain_note=True)

    def with_subject(self, about: ObjectKey | None) -> Diagnostic:
        return replace(self, about=about, subject=about.title if about else "")

    def masked(self, mask: Mask) -> Diagnostic:
        """Return the diagnostic without secrets."""
        text = self.text.masked(mask)
        masked = replace(self, text=text, detail=str(text))
        masked = replace(masked, brief=mask(self.brief), condition=mask(self.condition))
        return masked.with_subject(self.about and self.about.masked(mask))

    @property
    def is_top_level(self) -> bool:
        """Whether it concerns the rendered directory or chart itself, and not an object in it."""
        return not self.subject

    @property
    def is_assumption(self) -> bool:
        return Consequence.ASSUMED in self.reason.consequences

    @property
    def hides_objects(self) -> bool:
        """Whether a part of the deployment is missing from the plan, or can't be compared."""
        return Consequence.UNKNOWN in self.reason.consequences

    @property
    def is_warning(self) -> bool:
        return Consequence.WARNING in self.reason.consequences

    @property
    def is_note(self) -> bool:
        return not (self.is_assumption or self.hides_objects or self.is_warning)


class AssumptionKind(StrEnum):
    """Why a whole target, such as a chart or an overlay, is planned on a guess."""

    NO_DEPLOYER = "no-deployer"
    """Discovery has found the target, but no Flux or Argo CD object that deploys it."""
    THIS_REVISION = "this-revision"
    """Its Flux and Argo CD objects read the planned revision in place of their real source."""
    DEFAULT_VALUES = "default-values"
    """Discovery has found a chart, but no values for it."""
    UNRENDERED_FILE = "unrendered-file"
    """The target exists only to show a changed file that no other target has rendered."""
    UNREFERENCED_RELEASE = "unreferenced-release"
    """Like `NO_DEPLOYER`, for a path with HelmReleases, whose objects are just as uncertain."""
    LIVE_DEFINITION = "live-definition"
    """Argo CD can't render the app of apps or ApplicationSet that defines this Application, so the
    plan uses its live definition. The change may edit that definition."""
    ORDER = "order"
    """An ApplicationSet may change this Application before its new policy forbids that."""


@dataclass(frozen=True, slots=True)
class Assumption:
    """A guess that `discovery/` or `planning/` makes about a target before it's planned.

    `engine/outcomes/assumptions.py` turns it into a diagnostic or a note of the result.

    Attributes:
        is_probably_undeployed: True for targets such as examples. Even their certain render errors
            don't become blocking findings.
        may_have_values: For `DEFAULT_VALUES`, no CI command installs the chart without values.
        path, manner: For a target that is rendered standalone, the parts of `detail`.
    """

    kind: AssumptionKind
    detail: str
    is_probably_undeployed: bool = False
    may_have_values: bool = False
    path: str = ""
    manner: Text | None = None

    @classmethod
    def standalone(cls, kind: AssumptionKind, path: str, manner: Text) -> Assumption:
        """Return the assumption "PATH was rendered MANNER"."""
        return cls(kind, f"{path} was rendered {manner}", path=path, manner=manner)


def assess_completeness(
    diagnostics: Iterable[Diagnostic], change_flags: Iterable[bool | None] = ()
) -> Consequence:
    """Return the consequences of all diagnostics of a target. A complete result has none.

    Args:
        change_flags: The `has_changes` of each result. If no diagnostic explains an unknown one,
            it may hide anything.

    >>> assess_completeness([Diagnostic(Reason.ENCRYPTED, "db.yaml is encrypted")]).name
    'UNKNOWN|INCOMPLETE_INPUT'
    """
    consequences = Consequence.NONE
    for diagnostic in diagnostics:
        # An assumption counts even if it's pre-existing, because this diff rests on it too.
        hides_only_unchanged_objects = diagnostic.hides_objects and diagnostic.is_preexisting
        if not hides_only_unchanged_objects:
            consequences |= diagnostic.reason.consequences

    if None in change_flags and Consequence.UNKNOWN not in consequences:
        consequences |= Consequence.UNKNOWN | Consequence.INCOMPLETE_INPUT
    return consequences


def is_unknown(diagnostics: Iterable[Diagnostic]) -> bool:
    """Return whether the change may have an effect that the plan doesn't show."""
    return Consequence.UNKNOWN in assess_completeness(diagnostics)


def diagnose_no_changes(diagnostics: Sequence[Diagnostic]) -> list[Diagnostic]:
    """For an empty diff, return one diagnostic that makes it Unknown, if it needs one.

    Equal renders don't prove "No changes" if they used a substitute for a real input, such as an
    empty `.env` file, or a helmfile's unevaluated `requiredEnv`.
    """
    causes = [
        diagnostic
        for diagnostic in diagnostics
        if Consequence.UNKNOWN_IF_EMPTY in diagnostic.reason.consequences
    ]
    if not causes or is_unknown(diagnostics):
        return []

    is_repair = all(cause.reason is Reason.REPAIRED for cause in causes)
    reason = Reason.UNREADABLE_BASE if is_repair else Reason.UNSEEN_CHANGE
    return [
        Diagnostic.of(reason, compose(t"no object changes, but {causes[0].text}"), causes[0].about)
    ]


def describe_diagnostics(diagnostics: Iterable[Diagnostic]) -> Iterator[Text]:
    """Yield a sentence for each group of diagnostics that differ only in their subject.

    Plain notes about the change come last, and are never cut.

    >>> print(*describe_diagnostics([Diagnostic(Reason.NOT_FETCHED, "timeout", "HelmRelease/web")]))
    changes are unknown for HelmRelease/web: timeout
    """
    subjects_by_group = defaultdict[Diagnostic, set[ObjectKey | None]](set)
    notes = {}
    for diagnostic in diagnostics:
        if diagnostic.is_plain_note:
            notes[diagnostic.detail] = diagnostic.text
        else:
            subjects_by_group[diagnostic.with_subject(None)].add(diagnostic.about)

    for group, subjects in list(subjects_by_group.items())[:_MAX_SENTENCES]:
        sentence = _format_sentence(group, sorted(filter(None, subjects), key=str))
        is_short = len(str(sentence)) <= _MAX_SENTENCE_LENGTH
        yield sentence if is_short else Text.of(fit_text(str(sentence), _MAX_SENTENCE_LENGTH))

    omitted_count = len(subjects_by_group) - _MAX_SENTENCES
    if omitted_count > 0:
        yield compose(t"and {omitted_count} more")
    yield from notes.values()


def describe_new_errors(diagnostics: Iterable[Diagnostic]) -> str:
    """Return the render errors that the change causes, or "" if there are none."""
    errors = (diagnostic for diagnostic in diagnostics if diagnostic.reason is Reason.NEW_ERROR)
    return "; ".join(map(str, describe_diagnostics(errors)))


def _format_sentence(diagnostic: Diagnostic, subjects: Sequence[ObjectKey]) -> Text:
    """Combine the text with the subjects, if any. Specific reasons are tested first."""
    reason = diagnostic.reason
    text = diagnostic.text
    names = join_facts(subjects, limit=1)
    # These texts need no prefix, as in `Kustomization/flux-system/apps is resumed`.
    if (
        diagnostic.is_note
        or diagnostic.is_warning
        or reason in (Reason.ASSUMED_SOURCE, Reason.RESUMED)
    ):
        return text
    if diagnostic.is_assumption:
        return compose(t"{names}: {text}") if subjects else text
    if reason is Reason.NEW_ERROR:
        return compose(t"cannot render {names}: {text}") if subjects else text
    if reason in (Reason.NOT_COMPARABLE, Reason.HIDDEN_SECRET):
        return compose(t"it is unknown whether {names} changes: {text}")
    if diagnostic.is_preexisting:
        objects = compose(t"some objects of {names}") if subjects else compose(t"some objects")
        return compose(t"{objects} can't be shown, but this change doesn't touch them: {text}")
    if subjects:
        return compose(t"changes are unknown for {names}: {text}")
    return compose(t"changes are unknown: {text}")
