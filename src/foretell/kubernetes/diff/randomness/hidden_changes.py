"""Detect edits that the placeholder for a random value hides, to prevent a false "No changes".

The placeholder can cover more than the random text. In a Secret, it replaces each of these values
completely, so the two compared revisions look equal:

            first render        second render
    base    app:k2Jf@old:5432   app:Zp0v@old:5432
    head    app:9wHs@new:5432   app:uE7c@new:5432

`new:5432` is in both renders of the head and in none of the base, so it's probably an edit. That
is no proof, so the plan reports that it is unknown whether the object changes.

Some edits can't be distinguished from randomness and are missed: those of dates, certificates and
binary data, and the removal of text or items from a base that has only one render.
"""

import json
import re
from base64 import b64decode
from collections.abc import Iterator, Sequence, Set
from itertools import pairwise

from foretell.kubernetes.diff.randomness.random_text import (
    PEM_BLOCK,
    have_same_words,
    is_shuffled_list,
)
from foretell.kubernetes.diff.randomness.timestamps import (
    DATE_OR_TIME,
    DATE_WITH_TIME,
    DAY_OR_MONTH,
)
from foretell.kubernetes.diff.randomness.unstable_fields import NAME_PATH
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.objects.secret_values import list_hidden_keys
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import MISSING, FieldPath, format_path, get_at, is_equal

_NUMBER_OR_DATE_WORD = rf"(?:[0-9T]+|{DAY_OR_MONTH})"
_TOKEN = re.compile(
    # A sequence of numbers is one token: `26 Dec 10:00PM`.
    rf"(?:{_NUMBER_OR_DATE_WORD}"  # `26`, `Dec` and `10`,
    r"[-:./_+, ]{1,2}){1,12}"  # each with a separator such as `:` or `, `
    r"[0-9TZ]+(?:[AP]M)?\b"  # `00PM`
    # So is a word or digit: `db2`, `7`. Random values too easily share a single letter.
    r"|[A-Za-z0-9]{2,}|[0-9]"
)

_ObjectRenders = Sequence[KubeObject | None]
"""An object in the one or two renders of a revision. None if a render lacks it."""


def find_hidden_change(
    random_paths: Set[FieldPath], base: _ObjectRenders, head: _ObjectRenders
) -> FieldPath | None:
    """Return the first of an object's random fields that may also contain an edit, or None."""
    if base[0] and list_hidden_keys(base[0]):
        return None  # Argo CD hides its values, which comparison.py already reports

    checked_maps: set[FieldPath] = set()
    for path in sorted(random_paths - {NAME_PATH}, key=format_path):
        values = [get_at(render, path) for render in (*base, *head)]
        if all(isinstance(value, str) for value in values):
            may_hide_edit = _may_hide_text_edit(path, base, head)
        else:
            may_hide_edit = _may_hide_value_edit(path, base, head)
        if may_hide_edit:
            return path

        # The values under all random keys of a map are compared together, so once is enough.
        parent = path[:-1]
        is_random_key = MISSING in values
        if is_random_key and parent not in checked_maps:
            checked_maps.add(parent)
            old = _list_values_of_random_keys(base, parent)
            new = _list_values_of_random_keys(head, parent)
            if _fixed_items_differ(old, new):
                return path
    return None


def _is_rendered_twice(renders: Sequence[object]) -> bool:
    """Only two renders can show that something is fixed. In one, anything may be random."""
    return len(renders) == 2


def _may_hide_text_edit(path: FieldPath, base: _ObjectRenders, head: _ObjectRenders) -> bool:
    old = [get_at(manifest, path) for manifest in base]
    new = [get_at(manifest, path) for manifest in head]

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


def _may_hide_value_edit(path: FieldPath, base: _ObjectRenders, head: _ObjectRenders) -> bool:
    # A value that isn't text is replaced as a whole in both revisions, even if only one of them
    # varies. That would hide an edit from `hostNetwork: false` to a random boolean.
    has_all_renders = _is_rendered_twice(base) and _is_rendered_twice(head)
    if has_all_renders and _varies_at(base, path) != _varies_at(head, path):
        return True
    return _fixed_items_differ(
        [get_at(render, path) for render in base], [get_at(render, path) for render in head]
    )


def _varies_at(renders: _ObjectRenders, path: FieldPath) -> bool:
    """Return whether two renders of an object differ at `path`, or in the keys next to it."""
    first, second = (get_at(render, path[:-1]) for render in renders)
    if isinstance(first, dict) and isinstance(second, dict) and first.keys() != second.keys():
        return True
    return not is_equal(get_at(first, path[-1:]), get_at(second, path[-1:]))


def _list_values_of_random_keys(renders: _ObjectRenders, path: FieldPath) -> list[list[object]]:
    """Return, for each render, the values in the map at `path` whose keys may be random."""
    values = [get_at(render, path) for render in renders]
    maps = [value if isinstance(value, dict) else {} for value in values]
    fixed_keys = maps[0].keys() & maps[1].keys() if _is_rendered_twice(maps) else set()
    return [[entries[key] for key in entries.keys() - fixed_keys] for entries in maps]


def _fixed_items_differ(old: Sequence[object], new: Sequence[object]) -> bool:
    """Return whether a list has content in both renders of one revision and none of the other.

    >>> _fixed_items_differ(old=[["k2J"], ["Zp0"]], new=[["9wH", "admin"], ["uE7", "admin"]])
    True
    """
    old_contents = [_read_list_contents(value) for value in old]
    new_contents = [_read_list_contents(value) for value in new]
    loses_item = _has_fixed_item(old_contents, missing_from=new_contents)
    return loses_item or _has_fixed_item(new_contents, missing_from=old_contents)


def _has_fixed_item(contents: Sequence[set[str]], *, missing_from: Sequence[set[str]]) -> bool:
    if not _is_rendered_twice(contents):
        return False
    first, second = contents
    fixed = first & second
    for other in missing_from:
        fixed -= other
    return bool(fixed)


def _read_list_contents(value: object) -> set[str]:
    return set(_encode_contents(value)) if isinstance(value, list) else set()


def _encode_contents(value: object, path: str = "") -> Iterator[str]:
    """Yield each list item as a whole, and each scalar in case its item also has a random field.

    Two renders can share a generated timestamp, so a scalar that may have one is skipped. A whole
    item loses only unmistakable timestamps, so that an edit of an account number still shows.

    >>> list(_encode_contents([{"host": "db", "at": "2026-12-26T10:00:01Z"}]))
    ['={"at": "", "host": "db"}', '.host="db"']
    """
    if isinstance(value, list):
        for item in value:
            encoded = json.dumps(item, sort_keys=True, default=str)
            yield f"{path}={DATE_WITH_TIME.sub('', encoded)}"
            yield from _encode_contents(item, path)
    elif isinstance(value, dict):
        for key, child in value.items():
            yield from _encode_contents(child, f"{path}.{key}")
    elif not DATE_OR_TIME.search(str(value)):
        yield f"{path}={json.dumps(value, default=str)}"


def _has_fixed_text(texts: Sequence[str], *, missing_from: Sequence[str]) -> bool:
    """Return whether a revision's two renders share text that the other revision's renders lack.

    To rule out chance matches, the text must span two adjacent tokens. Dates and certificates
    don't count, because two renders share some of their text even if they're generated.
    """
    if not _is_rendered_twice(texts):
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
    return {text[max(first.start() - 1, 0) : second.end() + 1] for first, second in pairs}
