"""Write the alerts for diagnostics: one for each cause, with all objects that it concerns.

    Unknown for HelmRelease `db` on dev, and for HelmRelease `web` on prod: cannot fetch a chart …

If several alerts have the same advice, only the first states it.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence, Set

from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import Severity
from foretell.model.invocation import Status
from foretell.model.status.rollup import TargetRollup, list_open_diagnostics
from foretell.reasons import Reason
from foretell.report.changes.destinations import Destinations, is_guessed
from foretell.report.changes.sentences import name_or_count, wrap_names
from foretell.report.changes.target_status import has_render_finding
from foretell.report.sections.findings import FindingLine
from foretell.report.sections.headline_model import Clause, DisplayStatus
from foretell.text.wording import format_count

_MAX_PLACE_LENGTH = 200
_MAX_OBSERVATIONS = 3
_Occurrence = tuple[Diagnostic, TargetRollup]


def list_diagnostic_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield a line for each distinct reason and text. Downloads that fail share one."""
    by_cause = defaultdict[tuple[Reason, str], list[_Occurrence]](list)
    for rollup in targets:
        for diagnostic in _select_diagnostics(rollup):
            is_download = diagnostic.reason in (Reason.NOT_FETCHED, Reason.NOT_ALLOWED)
            key = diagnostic.reason, "" if is_download else diagnostic.detail
            by_cause[key].append((diagnostic, rollup))

    given_advice = set()
    for occurrences in by_cause.values():
        line = _make_line([diagnostic for diagnostic, _ in occurrences])
        if line.advice in given_advice:
            line = line._replace(advice="")
        given_advice.add(line.advice)
        yield _locate(line, occurrences, destinations)


def _select_diagnostics(rollup: TargetRollup) -> Iterator[Diagnostic]:
    """Yield the diagnostics that the change causes, unless another alert already reports them."""
    diagnostics = list_open_diagnostics(rollup)
    reasons = {diagnostic.reason for diagnostic in diagnostics}
    # A render error makes everything below it unknown. That is noise until the error is fixed.
    if not (rollup.status is Status.ERRORED and Reason.NEW_ERROR in reasons):
        has_finding = has_render_finding(rollup)
        for diagnostic in diagnostics:
            if not ((has_finding and diagnostic.is_certain) or is_consequence(diagnostic, reasons)):
                yield diagnostic

    for diagnostic in rollup.diagnostics:
        if diagnostic.is_warning or is_stated_assumption(diagnostic, rollup):
            yield diagnostic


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


def _make_line(diagnostics: Sequence[Diagnostic]) -> FindingLine:
    first = diagnostics[0]
    if first.reason is Reason.NEW_ERROR:
        return FindingLine(Severity.FAILS, "Error", f": {first.text.styled}")

    observations = (one.brief or one.text.split_advice()[0].styled for one in diagnostics)
    texts = list(dict.fromkeys(observations))
    if count := len(texts[_MAX_OBSERVATIONS:]):
        texts[_MAX_OBSERVATIONS:] = [f"and {count} more: see `--output json`"]
    text = f": {'; '.join(texts)}"
    advice = get_advice(first)
    is_standing = first.is_preexisting and first.reason is not Reason.RENDERED_STANDALONE
    if is_standing or first.reason is Reason.REPAIRED:
        return FindingLine(Severity.NOTE, "Note", text, advice=advice)
    label = "Unknown" if first.hides_objects else "Warning"
    return FindingLine(Severity.BREAKS, label, text, advice=advice)


def _locate(
    line: FindingLine, occurrences: Sequence[_Occurrence], destinations: Destinations
) -> FindingLine:
    """Add the objects and their destinations, and the claim about the first of them."""
    pairs = [
        (destinations.identify(diagnostic.about).styled, rollup)
        for diagnostic, rollup in occurrences
        if diagnostic.about and diagnostic.about.kind
    ]
    statements = destinations.group_by_scopes(pairs)
    phrases = [
        f" for {names}{destinations.locate(group)}"
        for all_names, group in statements
        for names in wrap_names(all_names)
    ]
    named = {rollup.target.id for _, rollup in pairs}
    others = [rollup for _, rollup in occurrences if rollup.target.id not in named]
    if others:
        phrases.append(destinations.locate_applications(others))

    targets = [rollup for _, rollup in occurrences]
    place = ", and".join(filter(None, phrases))
    if len(place) > _MAX_PLACE_LENGTH and statements:
        line = line._replace(items=tuple(phrase.strip() for phrase in phrases if phrase))
        place = "" if others else f" for {format_count(len(dict(pairs)), 'object')}"

    names, group = statements[0] if statements else destinations.group_applications(others)[0]
    kinds = (diagnostic.about.kind for diagnostic, _ in occurrences if diagnostic.about)
    subject = name_or_count(names, kinds) if statements or len(names) == 1 else ""
    claim = _make_claim(occurrences[0][0], subject)
    return line.at(targets, place)._replace(claim=claim and claim._replace(targets=group))


def _make_claim(diagnostic: Diagnostic, subject: str) -> Clause | None:
    if diagnostic.reason is Reason.NEW_ERROR:
        return Clause(f"{subject or 'The change'} can't be rendered", DisplayStatus.ERRORED)
    if not diagnostic.hides_objects:
        return None
    text = f"Can't tell: {diagnostic.reason.cause}" + (f" for {subject}" if subject else "")
    return Clause(text, DisplayStatus.UNKNOWN)
