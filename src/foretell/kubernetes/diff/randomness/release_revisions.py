"""Recognize Helm's `.Release.Revision`, a counter whose real value is only in the cluster.

A chart that reads it is rendered with two different numbers. Unlike random text, the counter can be
located exactly, so its placeholder covers nothing else and hides no edit:

    first render     --run=2 --previous=1 --workers=2
    second render    --run=1001 --previous=1000 --workers=2
    compared as      --run=<revision> --previous=<revision-1> --workers=2
"""

import re
from collections.abc import Callable
from typing import Any

from foretell.kubernetes.objects.identity import REVISION

EARLY_REVISION = 2
LATE_REVISION = 1001
"""Differs from the early revision in parity and in length, as well as in value."""
_MAX_OFFSET = 100
"""With any offset, two random numbers would pass for the counter too often."""
_SEPARATORS = re.compile(r"([^A-Za-z0-9]+)")
_NUMBER = re.compile(r"(?<![0-9])([0-9]{1,9})(?![0-9])")


def mark_revision(first: str, second: str) -> tuple[str, str]:
    """Replace the counter in two renders of a text.

    >>> mark_revision("v2 of 1, kqz", "v1001 of 1000, plm")
    ('v<revision> of <revision-1>, kqz', 'v<revision> of <revision-1>, plm')
    """
    early, late = _SEPARATORS.split(first), _SEPARATORS.split(second)
    if len(early) != len(late):
        return first, second
    for index, (early_word, late_word) in enumerate(zip(early, late, strict=True)):
        if early_word != late_word and (marked := _mark_word(early_word, late_word)):
            early[index] = late[index] = marked
    return "".join(early), "".join(late)


def _mark_word(first: str, second: str) -> str | None:
    """Return the word with its placeholders, or None if it differs in more than the counter."""
    early, late = _NUMBER.split(first), _NUMBER.split(second)
    if early[::2] != late[::2]:  # the text around the numbers
        return None
    for index in range(1, len(early), 2):
        if early[index] == late[index]:
            continue
        offset = int(early[index]) - EARLY_REVISION
        if int(late[index]) != LATE_REVISION + offset or offset > _MAX_OFFSET:
            return None
        early[index] = REVISION.replace(">", f"{offset:+}>") if offset else REVISION
    return "".join(early)


def mark_revision_in_values(
    first: Any, second: Any, has_secret: Callable[[str], object]
) -> tuple[Any, Any]:
    """Replace the counter in two renders of parsed YAML, including its keys.

    A text with a secret stays as it is, because masking wouldn't recognize a part of the secret.

    >>> mark_revision_in_values({"run-2": [2, 80]}, {"run-1001": [1001, 80]}, lambda text: False)[0]
    {'run-<revision>': ['<revision>', 80]}
    """
    if first == second or type(first) is not type(second):
        return first, second

    if isinstance(first, str | int):
        early, late = mark_revision(str(first), str(second))
        if early == str(first) or has_secret(str(first)) or has_secret(str(second)):
            return first, second
        return early, late

    if isinstance(first, list) and len(first) == len(second):
        items = [
            mark_revision_in_values(*pair, has_secret) for pair in zip(first, second, strict=True)
        ]
        return [early for early, _ in items], [late for _, late in items]

    if isinstance(first, dict):
        first, second = _mark_keys(first, second, has_secret)
        for key in first.keys() & second.keys():
            first[key], second[key] = mark_revision_in_values(first[key], second[key], has_secret)
    return first, second


def _mark_keys(
    first: dict[str, Any], second: dict[str, Any], has_secret: Callable[[str], object]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return copies of two maps, with the counter replaced in the keys that only one has."""
    early_keys, late_keys = sorted(first.keys() - second), sorted(second.keys() - first)
    early, late = mark_revision_in_values(early_keys, late_keys, has_secret)
    renamed = dict(zip([*early_keys, *late_keys], [*early, *late], strict=True))
    return (
        {renamed.get(key, key): value for key, value in first.items()},
        {renamed.get(key, key): value for key, value in second.items()},
    )
