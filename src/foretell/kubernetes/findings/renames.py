"""Recognize renamed objects and misspelled names.

In a diff, a rename is one deleted and one added object. Checks pair the two, or spot a typo, to
distinguish an accident from a deliberate change.
"""

import re

from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.findings.pods import list_images
from foretell.kubernetes.findings.transition import Transition

_MIN_TYPO_LENGTH = 5
_DIGIT_OR_SHORT_WORD = re.compile(r"\d|\b[a-z]{1,2}\b")


def find_renamed(cluster: Transition, old: ClusterObject) -> ClusterObject | None:
    """Return an added object of the same kind and namespace that differs only in its metadata."""
    content = {**old.value, "metadata": None}
    siblings = (new for new in cluster.added if new.identity.scope == old.identity.scope)
    return next((new for new in siblings if {**new.value, "metadata": None} == content), None)


def find_successor(cluster: Transition, old: ClusterObject) -> ClusterObject | None:
    """Return an object's new version, or else an added workload that has its images.

    Unlike `find_renamed`, this recognizes a workload whose pod labels change with its name.
    """
    if same := cluster.head.objects.get(old.identity):
        return same
    if not old.pod:
        return None

    siblings = (new for new in cluster.added if new.identity.scope == old.identity.scope)
    return next((new for new in siblings if list_images(new.pod) == list_images(old.pod)), None)


def is_typo(name: str, other: str) -> bool:
    """Return whether two names differ by one letter, or by two swapped ones.

    A difference between very short names, or in a digit or a short word, counts as deliberate.

    >>> is_typo("billing", "biling"), is_typo("billing-ro", "billing-rw"), is_typo("api", "app")
    (True, False, False)
    """
    if max(len(name), len(other)) < _MIN_TYPO_LENGTH or name == other:
        return False
    if _DIGIT_OR_SHORT_WORD.findall(name) != _DIGIT_OR_SHORT_WORD.findall(other):
        return False

    ending = name
    other_ending = other
    while ending[:1] == other_ending[:1]:  # skip to the first difference
        ending = ending[1:]
        other_ending = other_ending[1:]

    is_swapped = ending == other_ending[1:2] + other_ending[:1] + other_ending[2:]
    has_wrong_letter = ending[1:] == other_ending[1:]
    has_extra_letter = ending[1:] == other_ending
    lacks_letter = ending == other_ending[1:]
    return is_swapped or has_wrong_letter or has_extra_letter or lacks_letter
