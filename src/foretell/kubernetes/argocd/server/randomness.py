"""Guess whether a diff contains values that a chart generates anew in each render.

Charts generate passwords, certificates and checksums of them, which show as changes in every plan:

    -    checksum/secret: 9f86d081884c7d65
    +    checksum/secret: 60303ae22b998861

A second render identifies such values, but would double Argo CD's work if every plan did one. These
heuristics decide when it's worthwhile. A false positive costs a render, and a false negative
reports a random value as a change.
"""

import re
from collections.abc import Sequence

from foretell.kubernetes.objects.identity import KUSTOMIZE_HASH
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import KindResult

_ADDED_VALUE = re.compile(
    r"""
    ^\+(?!\+)                     # an added line, but not the `+++` header
    (?:.*[^\w+/="'-])?            # everything before its last word
    ["']?([\w+/=-]{8,}+)["']?$    # the last word, if it has 8 or more base64 characters
    """,
    re.ASCII | re.MULTILINE | re.VERBOSE,
)
_PEM_HEADER = "-----BEGIN "
_MAX_WORD_LENGTH = 19
_SHORT_COMMIT_LENGTH = 7


def has_random_change(result: KindResult, revisions: Sequence[str]) -> bool:
    """Return whether a changed name or value looks random.

    A value that contains one of the compared `revisions` doesn't count: `main-4a6bd27` looks
    random, but is the same in every render of that commit.
    """
    commits = [sha[:_SHORT_COMMIT_LENGTH] for sha in revisions if len(sha) >= _SHORT_COMMIT_LENGTH]
    return _may_have_random_name(result) or any(
        _adds_random_value(change, commits)
        for change in result.resources
        if change.action in (Action.MODIFY, Action.REPLACE)
    )


def _may_have_random_name(result: KindResult) -> bool:
    """Return whether an object may get a new random name in each render.

    For example, the diff deletes the Job `migrate-x7k2p` and adds the Job `migrate-9qd4f`. The hash
    that kustomize appends to a name doesn't count, because it depends only on the content.
    """
    deleted = {
        (change.kind, change.namespace)
        for change in result.resources
        if change.action is Action.DELETE
    }
    return any(
        change.action is Action.ADD
        and (change.kind, change.namespace) in deleted
        and not KUSTOMIZE_HASH.search(change.name)
        for change in result.resources
    )


def _adds_random_value(change: ResourceChange, commits: Sequence[str]) -> bool:
    """Return whether the diff has a certificate, or adds a random value that isn't a commit."""
    if _PEM_HEADER in change.diff:
        return True
    for value in _ADDED_VALUE.findall(change.diff):
        if _looks_random(value) and not any(commit in value for commit in commits):
            return True
    return False


def _looks_random(value: str) -> bool:
    """Guess whether a value is generated: letters with digits, or too long for a word.

    >>> _looks_random("x7k2p9qd"), _looks_random("IfNotPresent"), _looks_random("20240101")
    (True, False, False)
    """
    has_letters = any(map(str.isalpha, value))
    has_digits = any(map(str.isdigit, value))
    return has_letters and (has_digits or len(value) > _MAX_WORD_LENGTH)
