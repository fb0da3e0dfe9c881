"""Detect edits that the placeholder for a random value hides, to prevent a false "No changes".

The placeholder can cover more than the random text. In a Secret, it replaces each of these values
completely, so the two compared revisions look equal:

            first render        second render
    base    app:k2Jf@old:5432   app:Zp0v@old:5432
    head    app:9wHs@new:5432   app:uE7c@new:5432

`new:5432` is in both renders of the head and in none of the base, so it's probably an edit. That
is no proof, so the plan reports that it is unknown whether the object changes.
"""

import re
from base64 import b64decode
from collections.abc import Sequence, Set
from itertools import pairwise

from foretell.kubernetes.diff.identity import (
    KubeObject,
)
from foretell.kubernetes.diff.random_text import (
    DATE_OR_TIME,
    DAY_OR_MONTH,
    PEM_BLOCK,
    have_same_words,
    is_shuffled_list,
)
from foretell.kubernetes.diff.unstable import NAME_PATH
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import FieldPath, format_path, get_at, is_equal

_TOKEN = re.compile(
    rf"(?:(?:[0-9T]+|{DAY_OR_MONTH})[-:./_+, ]{{1,2}}){{1,12}}[0-9TZ]+(?:[AP]M)?\b"
    r"|[A-Za-z0-9]{2,}|[0-9]"
)
"""A sequence of numbers, such as a timestamp, or a run of letters and digits.

A single letter doesn't match, because two random values can easily have one in common.
"""

_ObjectRenders = Sequence[KubeObject | None]
"""An object in the one or two renders of a revision. None if a render lacks it."""


def find_hidden_change(
    random_paths: Set[FieldPath], base: _ObjectRenders, head: _ObjectRenders
) -> FieldPath | None:
    """Return the first of an object's random fields that may also contain an edit, or None."""
    # A revision with only one render may come from a cluster, with redacted Secrets.
    if is_secret_manifest(base[0]) and len(base) != len(head):
        return None

    for path in sorted(random_paths - {NAME_PATH}, key=format_path):
        if _may_hide_change(path, base, head):
            return path
    return None


def _may_hide_change(path: FieldPath, base: _ObjectRenders, head: _ObjectRenders) -> bool:
    old = [get_at(manifest, path) for manifest in base]
    new = [get_at(manifest, path) for manifest in head]

    if not all(isinstance(value, str) for value in old + new):
        # Other types are replaced as a whole in both revisions, even if only one of them varies.
        # That would hide an edit from `hostNetwork: false` to a random boolean.
        if len(base) < 2 or len(head) < 2:
            return False
        return (
            _varies_at(base, path) != _varies_at(head, path)
            or _has_fixed_item(old, missing_from=new)
            or _has_fixed_item(new, missing_from=old)
        )

    if is_secret_manifest(base[0]):
        try:
            old = [b64decode(text).decode() for text in old]
            new = [b64decode(text).decode() for text in new]
        except ValueError:  # binary data has no words to compare
            return False

    if have_same_words(old + new):
        # Only the order differs. That's harmless in a list such as `a,b`, but in other text it may
        # be an edit, as from `ann admin, bob viewer` to `ann viewer, bob admin`.
        return not is_shuffled_list(old + new)
    return _has_fixed_text(old, missing_from=new) or _has_fixed_text(new, missing_from=old)


def _varies_at(renders: _ObjectRenders, path: FieldPath) -> bool:
    """Return whether two renders of an object differ at `path`, or in the keys next to it."""
    first, second = (get_at(render, path[:-1]) for render in renders)
    if isinstance(first, dict) and isinstance(second, dict) and first.keys() != second.keys():
        return True
    return not is_equal(get_at(first, path[-1:]), get_at(second, path[-1:]))


def _has_fixed_item(values: Sequence[object], *, missing_from: Sequence[object]) -> bool:
    """Return whether a list of random length always has an item that the other revision lacks."""

    def encode_items(value: object) -> set[str]:
        return set(map(repr, value)) if isinstance(value, list) else set()

    first, second = map(encode_items, values)
    return bool((first & second).difference(*map(encode_items, missing_from)))


def _has_fixed_text(texts: Sequence[str], *, missing_from: Sequence[str]) -> bool:
    """Return whether a revision's two renders share text that the other revision's renders lack.

    To rule out chance matches, the text must span two adjacent tokens. Dates and certificates
    don't count, because two renders share some of their text even if they're generated.
    """
    if len(texts) < 2:
        return False

    def prepare(text: str) -> str:
        # The added words give the first and the last token a neighbor.
        return f" start {PEM_BLOCK.sub('', text)} end "

    first, second = map(prepare, texts)
    others = [prepare(text) for text in missing_from]
    fixed_pairs = _list_token_pairs(first) & _list_token_pairs(second)
    # The set difference only saves time: it leaves few pairs for the substring search.
    candidates = fixed_pairs - _list_token_pairs(others[0])
    return any(
        not DATE_OR_TIME.search(pair) and all(pair not in other for other in others)
        for pair in candidates
    )


def _list_token_pairs(text: str) -> set[str]:
    """Return each pair of adjacent tokens, plus one character on either side.

    >>> sorted(_list_token_pairs(" app@db:5432 "))
    [' app@db:', '@db:5432 ']
    """
    pairs = pairwise(_TOKEN.finditer(text))
    return {text[first.start() - 1 : second.end() + 1] for first, second in pairs}
