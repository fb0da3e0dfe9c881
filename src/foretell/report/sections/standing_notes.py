"""Write the *standing notes*: those about the repository's setup, which every change gets.

Examples are a chart that contains `lookup`, and an object that can't be checked because its CRD is
missing. The change doesn't cause them, so they stay out of the comment. They're in the JSON, the
job's log and a fold on the page, and `foretell plan --notes` prints them.
"""

from collections.abc import Iterator, Sequence

from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic, describe_diagnostics
from foretell.model.finding import Check
from foretell.model.status.rollup import TargetRollup, list_open_diagnostics
from foretell.report.changes.sentences import wrap_names
from foretell.report.sections.diagnostics import is_consequence, is_stated_assumption, may_delete

_ORDINARY_FIRST_WORDS = ("the", "a", "it", "no", "too", "changes")
"""Any other first word of a sentence may be a name or a path, which must keep its case."""


def list_standing_notes(targets: Sequence[TargetRollup]) -> list[str]:
    """Return a sentence for each distinct standing note."""
    diagnostics = [
        replace(diagnostic, detail=diagnostic.brief or diagnostic.detail)
        for rollup in targets
        for diagnostic in _select_diagnostics(rollup)
    ]
    sentences = [text.styled for text in describe_diagnostics(diagnostics)]
    sentences += _describe_unchecked_objects(targets)
    return list(map(_capitalize, sentences))


def _select_diagnostics(rollup: TargetRollup) -> Iterator[Diagnostic]:
    reasons = {diagnostic.reason for diagnostic in list_open_diagnostics(rollup)}
    for diagnostic in rollup.diagnostics:
        if not diagnostic.is_preexisting:
            # The alert of its cause stands for it, and lists only the possible deletions.
            if is_consequence(diagnostic, reasons) and not may_delete(diagnostic):
                yield diagnostic
        elif not is_stated_assumption(diagnostic, rollup):
            yield diagnostic


def _describe_unchecked_objects(targets: Sequence[TargetRollup]) -> Iterator[str]:
    """Yield a sentence for each reason, such as "Not checked: Cage `web`: no CRD"."""
    names_by_reason: dict[str, list[str]] = {}
    for rollup in targets:
        for finding in (finding for finding in rollup.findings if finding.is_standing):
            suffix = "" if finding.check == Check.NOT_CHECKED else f" ({finding.check})"
            is_about_object = finding.about and finding.message != finding.reason
            reason = finding.reason if is_about_object else finding.text.styled
            names = names_by_reason.setdefault(reason + suffix, [])
            if is_about_object and finding.about:
                names.append(finding.about.short.styled)

    for reason, names in names_by_reason.items():
        for objects in wrap_names(list(dict.fromkeys(names))):
            yield ": ".join(filter(None, ("Not checked", objects, reason)))


def _capitalize(sentence: str) -> str:
    first_word, space, rest = sentence.partition(" ")
    if first_word in _ORDINARY_FIRST_WORDS:
        return first_word.capitalize() + space + rest
    return sentence
