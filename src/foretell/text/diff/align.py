"""Match the elements of two lists, so that an insertion doesn't mark later ones as changed.

The lists come from Kubernetes objects and Terraform plans, without a schema, so the matching is
heuristic. A matched pair is shown as an edit, and an unmatched element as added or removed.

In this module, `i` is an index into the old list, and `j` into the new list.
"""

from collections import deque
from typing import Any, Final

from foretell.text.diff.matching import measure_common_ends
from foretell.text.diff.subsequence import find_longest_increasing
from foretell.text.exact_json import dump_canonical, is_same_value, parse_json_container

Pairing = list[tuple[int | None, int | None]]
"""(old index, new index) of each element. An added one has no old index, a removed one no new."""
_OldByNewIndex = dict[int, int]
"""The old index of each matched element, by its new index."""
_Unmatched = dict[int, Any]
"""The elements of one list that have no match yet, by index."""

NAME_FIELDS: Final = ("id", "name", "key", "sid", "Sid", "device_name")
"""Fields that name an object. Objects with different names only match as a rename."""
IDENTITY_FIELDS: Final = (*NAME_FIELDS, "cidr_block", "port")
"""Fields that identify an object in a list, in order of precedence."""
_MIN_SIMILARITY: Final = 0.5
_MIN_RENAME_SIMILARITY: Final = 0.75
"""Two objects with different names match only if this fraction of their other fields is equal."""
_MAX_COMPARISONS: Final = 10_000
"""Matching by similarity is skipped if it would compare more pairs of elements than this."""

_MAX_LINES: Final = 2000
"""When two texts are compared, everything after this many lines counts as a single line."""


def align(old: list[Any], new: list[Any]) -> Pairing:
    """Pair the elements of two lists, in the order of the new list.

    >>> align(["a", "b"], ["x", "a", "b"])
    [(None, 0), (0, 1), (1, 2)]
    """
    if not old or not new:
        return [(i, None) for i in range(len(old))] + [(None, j) for j in range(len(new))]
    if len(old) == len(new) == 1:
        # An object such as `{name: a}` has no other fields by which to recognize a rename.
        old_has_single_field = isinstance(old[0], dict) and len(old[0]) == 1
        if old_has_single_field or _are_names_compatible(old[0], new[0]):
            return [(0, 0)]
        return [(0, None), (None, 0)]

    # A field that is equal in all elements, such as `protocol: TCP`, is no evidence of a match.
    constant_keys = _find_constant_keys([*old, *new])

    # The strongest evidence comes first. Each step gets the elements that are still unmatched.
    matches = _match_equal_elements(old, new)
    matches |= _match_by_identity(*_find_unmatched(old, new, matches))
    matches |= _match_by_similarity(*_find_unmatched(old, new, matches), constant_keys)
    matches |= _match_by_position(*_find_unmatched(old, new, matches), constant_keys)
    return _list_pairs(len(old), len(new), matches)


def find_moved_elements(pairs: Pairing) -> dict[int, int]:
    """Return {new index: old index} for the fewest moves that turn the old order into the new.

    >>> find_moved_elements(align(["a", "b", "c"], ["c", "a", "b"]))
    {0: 2}
    """
    matches = {j: i for i, j in pairs if i is not None and j is not None}
    unmoved = dict(find_longest_increasing(matches.items()))
    return {j: i for j, i in matches.items() if j not in unmoved}


def _find_unmatched(
    old: list[Any], new: list[Any], matches: _OldByNewIndex
) -> tuple[_Unmatched, _Unmatched]:
    matched_old = set(matches.values())
    return (
        {i: element for i, element in enumerate(old) if i not in matched_old},
        {j: element for j, element in enumerate(new) if j not in matches},
    )


def _match_equal_elements(old: list[Any], new: list[Any]) -> _OldByNewIndex:
    """Match the common prefix and suffix, and then the equal elements between them."""
    old_texts = [dump_canonical(element) for element in old]
    new_texts = [dump_canonical(element) for element in new]
    prefix, suffix = measure_common_ends(old_texts, new_texts)
    matches = {index: index for index in range(prefix)}
    matches |= {len(new) - offset: len(old) - offset for offset in range(1, suffix + 1)}

    # Reversed, so that `pop` takes the earliest of several equal elements.
    old_indexes: dict[str, list[int]] = {}
    for i in reversed(range(prefix, len(old) - suffix)):
        old_indexes.setdefault(old_texts[i], []).append(i)
    for j in range(prefix, len(new) - suffix):
        if candidates := old_indexes.get(new_texts[j]):
            matches[j] = candidates.pop()
    return matches


def _match_by_identity(old: _Unmatched, new: _Unmatched) -> _OldByNewIndex:
    """Match objects with the same identity, such as `name: web`. If it repeats, the first wins."""
    old_indexes: dict[tuple[str, str], int] = {}
    for i, element in old.items():
        if identity := _find_identity(element):
            old_indexes.setdefault(identity, i)

    matches = {}
    for j, element in new.items():
        identity = _find_identity(element)
        if identity in old_indexes:
            matches[j] = old_indexes.pop(identity)
    return matches


def _find_identity(element: object) -> tuple[str, str] | None:
    """Return the key and JSON value of the first field that identifies an object, or None."""
    if not isinstance(element, dict):
        return None
    for key in IDENTITY_FIELDS:
        if element.get(key) not in (None, ""):
            return key, dump_canonical(element[key])
    return None


def _match_by_similarity(
    old: _Unmatched, new: _Unmatched, constant_keys: set[str]
) -> _OldByNewIndex:
    """Match elements that share enough fields or lines, the most similar pair first."""
    if len(old) * len(new) > _MAX_COMPARISONS:
        return {}

    old = {i: _omit_keys(element, constant_keys) for i, element in old.items()}
    new = {j: _omit_keys(element, constant_keys) for j, element in new.items()}
    candidates = []
    for i, old_element in old.items():
        for j, new_element in new.items():
            similarity = _measure_similarity(old_element, new_element)
            if similarity >= _MIN_SIMILARITY and _are_names_compatible(old_element, new_element):
                candidates.append((-similarity, i, j))

    matches = {}
    matched_old = set()
    for _, i, j in sorted(candidates):
        if i not in matched_old and j not in matches:
            matches[j] = i
            matched_old.add(i)
    return matches


def _match_by_position(old: _Unmatched, new: _Unmatched, constant_keys: set[str]) -> _OldByNewIndex:
    """Match the nth old element with the nth new one, if equally many are left.

    The two must share a field or a line. A constant field is enough for that, but doesn't count
    toward a rename.
    """
    if len(old) != len(new):
        return {}

    matches = {}
    for i, j in zip(old, new, strict=True):
        if _measure_similarity(old[i], new[j]) == 0:
            continue
        if _are_names_compatible(
            _omit_keys(old[i], constant_keys), _omit_keys(new[j], constant_keys)
        ):
            matches[j] = i
    return matches


def _are_names_compatible(old: object, new: object) -> bool:
    """Return whether two elements have no names to compare, equal names, or look like a rename."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return True
    name_key = next((key for key in NAME_FIELDS if old.get(key) and new.get(key)), None)
    if name_key is None or is_same_value(old[name_key], new[name_key]):
        return True

    similarity = _measure_similarity(_omit_keys(old, {name_key}), _omit_keys(new, {name_key}))
    return similarity >= _MIN_RENAME_SIMILARITY


def _measure_similarity(old: object, new: object) -> float:
    """Return the fraction of fields or lines that are equal, from 0 to 1.

    Only maps, multiline strings and strings with a JSON object are compared. Other values score 0.

    >>> _measure_similarity({"port": 80, "protocol": "TCP"}, {"port": 81, "protocol": "TCP"})
    0.5
    """
    match old, new:
        case dict(), dict():
            return _measure_field_similarity(old, new)
        case str(), str():
            return _measure_text_similarity(old, new)
        case _:
            return 0


def _measure_text_similarity(old: str, new: str) -> float:
    """Return the fraction of lines, or of JSON fields, that two strings have in common."""
    if "\n" in old and "\n" in new:
        old_lines = set(old.split("\n", _MAX_LINES)) - {""}
        new_lines = set(new.split("\n", _MAX_LINES)) - {""}
        return len(old_lines & new_lines) / max(len(old_lines), len(new_lines), 1)

    old_json = parse_json_container(old)
    new_json = parse_json_container(new)
    if isinstance(old_json, dict) and isinstance(new_json, dict):
        return _measure_field_similarity(old_json, new_json)
    return 0


def _measure_field_similarity(old: dict[str, Any], new: dict[str, Any]) -> float:
    """Return the fraction of non-empty fields that are equal in both objects.

    A field with similar values, such as two partly equal maps, counts as partly equal.
    """
    old = _remove_empty_fields(old)
    new = _remove_empty_fields(new)
    score = sum(
        1 if is_same_value(value, new[key]) else _measure_similarity(value, new[key])
        for key, value in old.items()
        if key in new
    )
    return score / max(len(old), len(new), 1)


def _remove_empty_fields(mapping: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in mapping.items() if value not in (None, "", [], {})}


def _find_constant_keys(elements: list[Any]) -> set[str]:
    """Return the keys that have the same value in every element."""
    if not all(isinstance(element, dict) for element in elements):
        return set()
    first, *others = elements
    return {
        key
        for key, value in first.items()
        if all(key in other and is_same_value(other[key], value) for other in others)
    }


def _omit_keys(element: object, keys: set[str]) -> object:
    if not keys or not isinstance(element, dict):
        return element
    return {key: value for key, value in element.items() if key not in keys}


def _list_pairs(old_length: int, new_length: int, matches: _OldByNewIndex) -> Pairing:
    """Return the matched, added and removed elements, in the order of the new list.

    A removed element comes before the first matched element that followed it in the old list.
    """
    removed = deque(sorted(set(range(old_length)) - set(matches.values())))
    pairs: Pairing = []
    for j in range(new_length):
        i = matches.get(j)
        while removed and i is not None and removed[0] < i:
            pairs.append((removed.popleft(), None))
        pairs.append((i, j))
    pairs.extend((i, None) for i in removed)
    return pairs
