"""Write the alerts for diagnostics: one for each cause, with all objects that it concerns.

    Unknown for HelmRelease `db` on dev, and for HelmRelease `web` on prod: cannot fetch a chart …

Errors that differ only by the name of a release or an environment have one cause. A fallback render
is only there for its diff, so all its assumptions and Unknowns count as one cause too. If several
alerts have the same advice, only the first states it.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence, Set
from typing import NamedTuple

from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import Severity
from foretell.model.invocation import Status
from foretell.model.plan import TargetId
from foretell.model.status.rollup import TargetRollup, list_open_diagnostics
from foretell.reasons import Reason
from foretell.report.changes.destinations import Destinations, is_guessed
from foretell.report.changes.name_patterns import make_error_pattern, merge_patterns
from foretell.report.changes.sentences import name_or_count, wrap_names
from foretell.report.changes.target_status import has_render_finding, is_standalone
from foretell.report.sections.errors import find_last_cause, omit_callers
from foretell.report.sections.findings import FindingLine
from foretell.report.sections.headline_model import Clause, DisplayStatus
from foretell.text.wording import format_count

_MAX_PLACE_LENGTH = 200
_MAX_OBSERVATIONS = 3
_ERRORS = {
    Reason.NEW_ERROR: omit_callers,
    Reason.OLD_ERROR: find_last_cause,
    Reason.ONLY_DEFAULTS: omit_callers,
}
"""The reasons whose facts have the output of a tool, and how to shorten that."""


class _Occurrence(NamedTuple):
    """One target's diagnostic. `observation` is its text in an alert, without the advice."""

    diagnostic: Diagnostic
    rollup: TargetRollup
    observation: str


def list_diagnostic_lines(
    targets: Sequence[TargetRollup], destinations: Destinations, uncovered: Set[str] = frozenset()
) -> Iterator[FindingLine]:
    """Yield a line for each distinct cause. Downloads that fail share one.

    Args:
        uncovered: The files that "Not covered" names. That alert stands for their fallback render.
    """
    all_occurrences = _list_occurrences(targets, destinations)
    fallback_causes = defaultdict[TargetId, frozenset[Hashable]](frozenset)
    for occurrence in filter(_qualifies_fallback, all_occurrences):
        fallback_causes[occurrence.rollup.target.id] |= {_identify_cause(occurrence)}

    by_cause = defaultdict[Hashable, list[_Occurrence]](list)
    for occurrence in sorted(all_occurrences, key=_qualifies_fallback):  # fallbacks don't lead
        rollup = occurrence.rollup
        if not _qualifies_fallback(occurrence):
            by_cause[_identify_cause(occurrence)].append(occurrence)
        elif not (rollup.changed_files and rollup.changed_files <= uncovered):
            by_cause[fallback_causes[rollup.target.id]].append(occurrence)

    given_advice = set()
    described = set[TargetId]()
    for occurrences in by_cause.values():
        line = _make_line(_merge_paths(occurrences))
        if line.advice in given_advice:
            line = line._replace(advice="")
        given_advice.add(line.advice)
        line = _locate(line, occurrences, destinations)

        if line.label == "Unknown":
            unknown = {one.target.id: one for one in line.targets if one.target.id not in described}
            described.update(unknown)
            deletions = _list_possible_deletions(unknown.values(), destinations)
            line = line._replace(items=(*line.items, *deletions))
        yield line


def _list_occurrences(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> list[_Occurrence]:
    occurrences = [
        _Occurrence(diagnostic, rollup, _observe(diagnostic))
        for rollup in targets
        for diagnostic in _select_diagnostics(rollup)
    ]
    errors = [one for one in occurrences if one.diagnostic.reason in _ERRORS]
    has_one_release = len({_name_release(one, destinations) for one in errors}) == 1
    merged = merge_patterns(
        (one.observation, _make_pattern(one, destinations, keeps_release=has_one_release))
        for one in errors
    )
    return [
        one._replace(observation=merged.get(one.observation, one.observation))
        for one in occurrences
    ]


def _observe(diagnostic: Diagnostic) -> str:
    text, _ = diagnostic.text.split_advice()
    if shorten := _ERRORS.get(diagnostic.reason):
        text = text.substitute({one: shorten(one) for one in text.facts if isinstance(one, str)})
    return diagnostic.brief or text.styled


def _name_release(occurrence: _Occurrence, destinations: Destinations) -> str:
    about = occurrence.diagnostic.about
    return about.name if about else destinations.name_application(occurrence.rollup)


def _make_pattern(
    occurrence: _Occurrence, destinations: Destinations, *, keeps_release: bool
) -> str:
    """Replace the names of the release and its destination in an error."""
    _, rollup, observation = occurrence
    placeholders = {} if keeps_release else {_name_release(occurrence, destinations): "<release>"}
    placeholders |= destinations.list_placeholders(rollup)
    return make_error_pattern(observation, placeholders)


def _merge_paths(occurrences: Sequence[_Occurrence]) -> Sequence[_Occurrence]:
    """Write "each path was rendered on its own", if only the path differs. It's the first fact."""
    standalone = [one for one in occurrences if one.diagnostic.reason is Reason.RENDERED_STANDALONE]
    texts = {one.diagnostic.text for one in standalone}
    merged = {replace(text, facts=("each path", *text.facts[1:])).styled for text in texts}
    if len(texts) < 2 or len(merged) > 1 or merged == {"each path"}:
        return occurrences
    others = [one for one in occurrences if one.diagnostic.reason is not Reason.RENDERED_STANDALONE]
    return [*others, *(one._replace(observation=min(merged)) for one in standalone)]


def _qualifies_fallback(occurrence: _Occurrence) -> bool:
    """Return whether it's an assumption or an Unknown of a fallback render."""
    diagnostic, rollup, _ = occurrence
    is_other = diagnostic.is_warning or diagnostic.reason is Reason.NEW_ERROR
    return not is_other and is_standalone(rollup)


def _identify_cause(occurrence: _Occurrence) -> Hashable:
    diagnostic, rollup, observation = occurrence
    if diagnostic.reason in (Reason.NOT_FETCHED, Reason.NOT_ALLOWED, Reason.RENDERED_STANDALONE):
        return diagnostic.reason
    if diagnostic.reason in _ERRORS:
        return diagnostic.reason, observation, _has_failed(rollup)
    return diagnostic.reason, diagnostic.detail


def _has_failed(rollup: TargetRollup) -> bool:
    return any(agent.status is Status.ERRORED for agent in rollup.agents)


def _select_diagnostics(rollup: TargetRollup) -> Iterator[Diagnostic]:
    """Yield the diagnostics that the change causes, unless another alert already reports them."""
    diagnostics = list_open_diagnostics(rollup)
    reasons = {diagnostic.reason for diagnostic in diagnostics}
    errors = [one for one in rollup.diagnostics if one.reason is Reason.NEW_ERROR]
    if errors and _has_failed(rollup):
        # A render error makes everything below it unknown. That is noise until the error is fixed.
        yield from errors
    else:
        has_finding = has_render_finding(rollup)
        for diagnostic in diagnostics:
            if not ((has_finding and diagnostic.is_certain) or is_consequence(diagnostic, reasons)):
                yield diagnostic

    for diagnostic in rollup.diagnostics:
        if diagnostic.is_warning or is_stated_assumption(diagnostic, rollup):
            yield diagnostic


def _list_possible_deletions(
    targets: Iterable[TargetRollup], destinations: Destinations
) -> Iterator[str]:
    """Yield lines about the objects that the head lacks, perhaps only because it's incomplete."""
    pairs = []
    for rollup in targets:
        diagnostics = list_open_diagnostics(rollup)
        reasons = {diagnostic.reason for diagnostic in diagnostics}
        for diagnostic in diagnostics:
            if diagnostic.about and is_consequence(diagnostic, reasons) and may_delete(diagnostic):
                pairs.append((destinations.identify(diagnostic.about).styled, rollup))

    for names, affected in destinations.group_by_scopes(pairs):
        first, *others = wrap_names(names)
        count = format_count(len(names), "object")
        yield f"{count} may be deleted{destinations.locate(affected)}: {first}"
        yield from others


def may_delete(diagnostic: Diagnostic) -> bool:
    """Return whether a diagnostic is about an object that only the base has rendered."""
    return diagnostic.reason is Reason.ONE_SIDE and "deleted" in diagnostic.text.facts


def is_consequence(diagnostic: Diagnostic, reasons: Set[Reason]) -> bool:
    """Return whether a diagnostic only follows from another of a target's open `reasons`."""
    return diagnostic.reason is Reason.ONE_SIDE and len(reasons) > 1


def is_stated_assumption(diagnostic: Diagnostic, rollup: TargetRollup) -> bool:
    """Return whether an assumption gets an alert. A headline's condition always has one."""
    if not diagnostic.is_assumption:
        return False
    if diagnostic.reason is Reason.RENDERED_STANDALONE:
        if rollup.has_changes is None:  # it says why the path was tried at all
            return True
    elif not diagnostic.is_preexisting:
        return True
    if diagnostic.reason is Reason.PLACEHOLDER and is_guessed(rollup):
        return False  # the line about `foretell init` stands for all guessed values
    return bool(rollup.has_changes or rollup.findings or rollup.status is Status.ERRORED)


def get_advice(diagnostic: Diagnostic) -> str:
    """Return the diagnostic's own advice, or else that of its reason, which may be ""."""
    return diagnostic.text.split_advice()[1].styled or diagnostic.reason.advice


def _make_line(occurrences: Sequence[_Occurrence]) -> FindingLine:
    first, rollup, _ = occurrences[0]
    by_observation = {one.observation: one.diagnostic for one in occurrences}
    texts = list(by_observation)[:_MAX_OBSERVATIONS]
    advices = [get_advice(by_observation[observation]) for observation in texts]
    is_one_cause = len({one.diagnostic.reason for one in occurrences}) == 1
    if not is_one_cause:  # each fix stays beside its cause
        for index in range(len(texts) - 1):
            texts[index] += advices[index] and f". {advices[index]}"
        advices = advices[-1:]
    advice = ". ".join(filter(None, dict.fromkeys(advices)))
    if count := len(by_observation) - len(texts):
        texts.append(f"and {count} more: see `--output json`")
    text = f": {('; ' if is_one_cause else '. ').join(texts)}"

    if first.reason is Reason.NEW_ERROR:
        fails = _has_failed(rollup)
        return FindingLine(Severity.FAILS, "Error", text, advice=advice, fails_check=fails)
    is_standing = first.is_preexisting and first.reason is not Reason.RENDERED_STANDALONE
    if is_one_cause and (is_standing or first.reason is Reason.REPAIRED):
        return FindingLine(Severity.NOTE, "Note", text, advice=advice)
    label = "Unknown" if first.hides_objects else "Warning"
    return FindingLine(Severity.BREAKS, label, text, advice=advice)


def _locate(
    line: FindingLine, occurrences: Sequence[_Occurrence], destinations: Destinations
) -> FindingLine:
    """Add the objects and their destinations, and the claim about the first of them."""
    pairs = [
        (destinations.identify(diagnostic.about).styled, rollup)
        for diagnostic, rollup, _ in occurrences
        if diagnostic.about and diagnostic.about.kind
    ]
    statements = destinations.group_by_scopes(pairs)
    phrases = [
        f" for {names}{destinations.locate(group)}"
        for all_names, group in statements
        for names in wrap_names(all_names)
    ]
    named = {rollup.target.id for _, rollup in pairs}
    others = [rollup for _, rollup, _ in occurrences if rollup.target.id not in named]
    if others:
        phrases.append(destinations.locate_applications(others))

    targets = [rollup for _, rollup, _ in occurrences]
    place = ", and".join(filter(None, phrases))
    if len(place) > _MAX_PLACE_LENGTH and statements:
        line = line._replace(items=tuple(phrase.strip() for phrase in phrases if phrase))
        place = "" if others else f" for {format_count(len(dict(pairs)), 'object')}"

    (names, group), *later = statements or destinations.group_applications(others)
    if later and line.fails_check:  # the first name would hide the other failing destinations
        names, group = [], targets
    kinds = (diagnostic.about.kind for diagnostic, _, _ in occurrences if diagnostic.about)
    subject = name_or_count(names, kinds) if statements or len(names) == 1 else ""
    claim = _make_claim(occurrences[0].diagnostic, subject)
    return line.at(targets, place)._replace(claim=claim and claim._replace(targets=group))


def _make_claim(diagnostic: Diagnostic, subject: str) -> Clause | None:
    if diagnostic.reason is Reason.NEW_ERROR:
        return Clause(f"{subject or 'The change'} can't be rendered", DisplayStatus.ERRORED)
    if not diagnostic.hides_objects:
        return None
    text = f"Can't tell: {diagnostic.reason.cause}" + (f" for {subject}" if subject else "")
    return Clause(text, DisplayStatus.UNKNOWN)
