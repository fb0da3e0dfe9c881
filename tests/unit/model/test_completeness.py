"""The table of reasons decides whether a result is complete, whatever an agent returns."""

import pytest

from foretell.engine.outcomes.evaluation import evaluate_response
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.result import Done, Kind, KindResult
from foretell.reasons import Consequence, Reason
from foretell.testing.agents import make_context, make_side

HIDDEN = Diagnostic(Reason.HIDDEN_VALUE, "")


def make_done(*diagnostics: Diagnostic, has_changes: bool | None = True) -> Done:
    return Done((KindResult(Kind("plug-in"), "", "", has_changes),), diagnostics=diagnostics)


def test_every_reason_for_unknown_can_complete_a_headline() -> None:
    assert all(reason.cause for reason in Reason if Consequence.UNKNOWN in reason.consequences)


@pytest.mark.parametrize("reason", Reason)
def test_no_reason_overrules_another(reason: Reason) -> None:
    other = Diagnostic(reason, "")

    assert not make_done(HIDDEN, other).is_complete
    assert not make_done(other, HIDDEN).is_complete


@pytest.mark.parametrize(
    ("reason", "is_preexisting", "is_complete"),
    [
        (Reason.ENCRYPTED, False, False),
        (Reason.ENCRYPTED, True, True),
        (Reason.PLACEHOLDER, True, False),
        (Reason.NEW_USE, False, False),
        (Reason.UNPINNED, False, False),
        (Reason.REPAIRED, False, True),
        (Reason.UNREADABLE_BASE, False, True),
        (Reason.NOT_DEPLOYED, False, True),
    ],
)
def test_input_of_rules(reason: Reason, is_preexisting: bool, is_complete: bool) -> None:
    done = make_done(Diagnostic(reason, "", is_preexisting=is_preexisting))

    assert done.is_complete is is_complete


def test_an_unknown_result_without_a_reason_is_incomplete() -> None:
    assert not make_done(has_changes=None).is_complete


@pytest.mark.parametrize(
    ("reason", "has_changes", "is_complete"),
    [
        (Reason.NOT_FETCHED, None, False),
        (Reason.NOT_EVALUATED, None, False),
        (Reason.REPAIRED, None, True),
        (Reason.NOTE, False, True),
    ],
)
async def test_the_engine_checks_an_agents_claim_of_no_changes(
    reason: Reason, has_changes: bool | None, is_complete: bool
) -> None:
    context = make_context("plug-in", current=make_side({}), proposed=make_side({}))
    claim = make_done(Diagnostic(reason, ""), has_changes=False)

    done = (await evaluate_response(None, [], context, claim)).response

    assert isinstance(done, Done)
    assert (done.results[0].has_changes, done.is_complete) == (has_changes, is_complete)
