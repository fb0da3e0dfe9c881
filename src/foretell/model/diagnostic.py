"""Diagnostics: things that a plan couldn't determine or had to assume.

Agents (plug-ins such as `helm`) return diagnostics with their results. The effect depends on the
category of the diagnostic's `Reason`, and never on its text (ADR 45):

    Category         Example                             Effect
    INFORMATIONAL    the branch is behind main           only a note
    ASSUMPTIONS      an empty file replaces `.env`       the diff is shown, but needs review
    any other        a chart can't be downloaded         the result is Unknown, unless pre-existing

So a new `Reason` makes results Unknown until you add it to one of the two sets. A server stores the
classes here as JSON: see `server/store/stored_names.py` before renaming a field or a value.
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
"""Reasons that leave open whether Flux or Argo CD deploys a path, and to which cluster."""

_MAX_SENTENCES = 10
_MAX_SENTENCE_LENGTH = 2000


@dataclass(frozen=True, slots=True)
class Diagnostic:
    """One uncertainty in a plan. Secrets in its texts are masked before it leaves the agent.

    Attributes:
        detail: Text for the user, such as `secrets.yaml is encrypted with git-crypt`.
        subject: The affected object or release, such as `Kustomization/flux-system/apps`.
        is_preexisting: Whether the base has the same problem, and the change doesn't touch the
            affected objects.
        suggestion: Settings that would resolve it, from `make_suggestion`, or "" if there are none.
        is_certain: For `Reason.NEW_ERROR`, whether the render would fail however it's deployed, as
            with a kustomization that lists a missing file.
    """

    reason: Reason
    detail: str
    subject: str = ""
    is_preexisting: bool = False
    suggestion: str = field(default="", compare=False)
    is_certain: bool = field(default=False, compare=False)

    @property
    def is_top_level(self) -> bool:
        """Whether it concerns the rendered directory or chart itself, and not an object in it."""
        return not self.subject

    @property
    def is_assumption(self) -> bool:
        return self.reason in ASSUMPTIONS

    @property
    def hides_objects(self) -> bool:
        """Whether a part of the deployment is missing from the plan, or can't be compared."""
        return self.reason not in ASSUMPTIONS and self.reason not in INFORMATIONAL


class AssumptionKind(StrEnum):
    """Why a whole target, such as a chart or an overlay, is planned on a guess (ADR 41)."""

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
    LIVE_DEFINITION = "live-definition"
    """Argo CD can't render the app of apps or ApplicationSet that defines this Application, so the
    plan uses its live definition. The change may edit that definition."""


@dataclass(frozen=True, slots=True)
class Assumption:
    """A guess that `discovery/` or `planning/` makes about a target before it's planned.

    `engine/outcomes/assumptions.py` turns it into a diagnostic or a note of the result.

    Attributes:
        is_probably_undeployed: True for targets such as examples. Even their certain render errors
            don't become blocking findings.
    """

    kind: AssumptionKind
    detail: str
    suggestion: str = ""
    is_probably_undeployed: bool = False


def make_suggestion(**settings: object) -> str:
    """Encode suggested settings, which `planning/suggestions.py` turns into YAML for the user.

    Each key belongs to the inventory's `discovery` section, or to the agent's config.

    >>> make_suggestion(branch="release-2")
    '{"branch": "release-2"}'
    """
    return json.dumps(settings)


def is_unknown(diagnostics: Iterable[Diagnostic]) -> bool:
    """Return whether the change may have an effect that the plan doesn't show."""
    return any(
        diagnostic.hides_objects and not diagnostic.is_preexisting for diagnostic in diagnostics
    )


def diagnose_no_changes(diagnostics: Iterable[Diagnostic]) -> list[Diagnostic]:
    """For an empty diff, return one diagnostic that makes it Unknown, or none if it's reliable.

    Equal renders don't prove "No changes" if they used a substitute for a real input, such as an
    empty `.env` file, or a helmfile's unevaluated `requiredEnv`.
    """
    for diagnostic in diagnostics:
        if diagnostic.reason is Reason.ASSUMED_SOURCE:
            continue  # if the source is another repository, this change doesn't reach it at all
        if diagnostic.is_assumption or diagnostic.reason is Reason.NOT_EVALUATED:
            detail = f"no object changes, but {diagnostic.detail}"
            return [Diagnostic(Reason.UNSEEN_CHANGE, detail, diagnostic.subject)]
    return []


def describe_diagnostics(diagnostics: Iterable[Diagnostic]) -> Iterator[str]:
    """Yield a sentence for each group of diagnostics that differ only in their subject.

    >>> list(describe_diagnostics([Diagnostic(Reason.NOT_FETCHED, "timeout", "HelmRelease/web")]))
    ['changes are unknown for HelmRelease/web: timeout']
    """
    subjects_by_group = defaultdict[Diagnostic, set[str]](set)
    for diagnostic in diagnostics:
        group = Diagnostic(
            diagnostic.reason, diagnostic.detail, is_preexisting=diagnostic.is_preexisting
        )
        subjects_by_group[group].add(diagnostic.subject)

    for group, subjects in list(subjects_by_group.items())[:_MAX_SENTENCES]:
        names = join_names(sorted(subjects - {""}), limit=1)
        yield _format_sentence(group, names)[:_MAX_SENTENCE_LENGTH]

    omitted_count = len(subjects_by_group) - _MAX_SENTENCES
    if omitted_count > 0:
        yield f"and {omitted_count} more"


def _format_sentence(diagnostic: Diagnostic, names: str) -> str:
    """Combine the detail with the subjects' names, if any. Specific reasons are tested first."""
    reason = diagnostic.reason
    detail = diagnostic.detail

    # These details need no prefix, as in `Kustomization/flux-system/apps is resumed`.
    if reason in INFORMATIONAL or reason in (Reason.ASSUMED_SOURCE, Reason.RESUMED):
        return detail
    if reason in ASSUMPTIONS:
        return f"{names}: {detail}" if names else detail

    if reason is Reason.NEW_ERROR:
        return f"cannot render {names}: {detail}" if names else detail
    if reason is Reason.NOT_COMPARABLE:
        return f"it is unknown whether {names} changes: {detail}"
    if diagnostic.is_preexisting:
        objects = f"some objects of {names}" if names else "some objects"
        return f"{objects} can't be shown, but this change doesn't touch them: {detail}"
    if names:
        return f"changes are unknown for {names}: {detail}"
    return f"changes are unknown: {detail}"
