"""Find the facts of a change group that its denials are about, so that they lead its title.

A rule returns only free text. So a fact is chosen if the text has its object's name, and then by
the words that they share:

    denial      payments has no memory limit
    facts       Deployment `web` gets a new image: 1 → 2
                Deployment `payments` gets a new image: 1 → 2
                Deployment `payments` loses `limits.memory`       chosen

This only decides which true statement comes first. It never affects a verdict.
"""

import re
from collections.abc import Iterator, Sequence

from foretell.model.finding import Severity
from foretell.model.results.change import ResourceChange
from foretell.model.status.rollup import TargetRollup
from foretell.model.verdict import Verdict, VerdictStatus
from foretell.report.changes.sentences import Fact, format_predicate

_NAME = re.compile(r"[\w-]+")
_WORD = re.compile(r"[A-Z]?[a-z]{3,}")
_FILLER_WORDS = frozenset(
    {"and", "are", "but", "change", "field", "from", "get", "new", "not", "only", "other", "the"}
)


def list_denying_verdicts(rollup: TargetRollup) -> list[Verdict]:
    """Return the verdicts that deny a change: the mandatory ones, or else the advisory ones."""
    denying = [
        verdict
        for verdict in rollup.verdicts
        if verdict.status is VerdictStatus.DENIED
        and not (verdict.is_preexisting or verdict.only_lacks_input)
    ]
    return [verdict for verdict in denying if verdict.mandatory] or denying


def select_denied_facts(
    rollup: TargetRollup, facts: Sequence[tuple[ResourceChange, Fact]]
) -> set[Fact]:
    """Return the facts that best match the target's denials, or none if that's inconclusive."""
    text = " ".join(_list_denial_texts(rollup))
    names = set(_NAME.findall(text))
    words = _list_words(text)

    def score(change: ResourceChange, fact: Fact) -> tuple[bool, bool, int]:
        is_named = names.issuperset(_NAME.findall(change.name))
        own_words = _list_words(f"{change.kind} {format_predicate(fact.predicate)}")
        return is_named, is_named and change.namespace in names, len(own_words & words)

    scores = {fact: score(change, fact) for change, fact in facts}
    best_score = max(scores.values())
    best = {fact for fact in scores if scores[fact] == best_score}

    is_named, _, _ = best_score
    has_one_subject = len({fact.subject for fact in best}) == 1
    has_one_predicate = len({fact.predicate for fact in best}) == 1
    return best if is_named or has_one_subject or has_one_predicate else set()


def _list_denial_texts(rollup: TargetRollup) -> Iterator[str]:
    for verdict in list_denying_verdicts(rollup):
        if verdict.is_finding:
            for finding in rollup.findings:
                if finding.check == verdict.rule and finding.severity is Severity.FAILS:
                    yield f"{finding.object} {finding.field}"
        else:
            yield verdict.rule
            for denial in verdict.denials:
                yield denial.message
                yield from (value for value in denial.details.values() if isinstance(value, str))


def _list_words(text: str) -> set[str]:
    """Return the words in lowercase and without a plural's ending.

    >>> sorted(_list_words("loses `hostNetwork` and `limits.memory`"))
    ['host', 'limit', 'lose', 'memory', 'network']
    """
    return {word.lower().removesuffix("s") for word in _WORD.findall(text)} - _FILLER_WORDS
