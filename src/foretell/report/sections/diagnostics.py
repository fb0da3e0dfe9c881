"""The wording for diagnostics."""

from collections.abc import Iterable

from foretell.model.diagnostic import Diagnostic
from foretell.model.rollup import TargetRollup, list_open_diagnostics


def name_common_cause(targets: Iterable[TargetRollup]) -> str | None:
    """Return why all these targets are unknown in a few words, or None if their reasons differ."""
    first, *others = (
        [diagnostic.reason for diagnostic in list_open_diagnostics(rollup)] for rollup in targets
    )
    for reason in first:
        if all(reason in reasons for reasons in others):
            return reason.cause
    return None


def explain_diagnostic(diagnostic: Diagnostic) -> str:
    """Return the diagnostic's detail, followed by advice.

    >>> from foretell.reasons import Reason
    >>> explain_diagnostic(Diagnostic(Reason.RANDOM, "a template uses the time"))
    'a template uses the time. Pass a fixed value to the template.'
    """
    detail = diagnostic.text.styled.rstrip(".")
    advice = diagnostic.reason.advice
    if diagnostic.text.has_advice or not advice:
        return f"{detail}."
    return f"{detail}. {advice}."
