"""Show that a secret changed, although both sides have the same mask."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final

from foretell.formats.align import align
from foretell.formats.encoded_text import decode_text
from foretell.formats.exact_json import dumps, is_same_value, parse_embedded
from foretell.formats.secrets.masking import HIDDEN, Secrets, mask_lines

_CHANGED_VALUE: Final = "(sensitive value, changed)"
_CHANGED_PART: Final = " (sensitive part changed)"


def note_changes(
    secrets: Secrets, before: Any, after: Any, masked_before: Any, masked_after: Any
) -> Any:
    """Return `masked_after` with a note at each secret that isn't the same as before.

    `masked_before` and `masked_after` are the masked `before` and `after`.
    """
    if masked_after is after or before is None or is_same_value(before, after):
        return masked_after
    if masked_after == HIDDEN:
        return _describe_change(before, after) if masked_before == HIDDEN else masked_after
    match before, after, masked_before, masked_after:
        case dict(), dict(), dict(), dict():
            old = dict(zip(before, masked_before.values(), strict=True))
            return {
                masked_key: note_changes(secrets, before[key], item, old[key], masked)
                if key in before
                else masked
                for (key, item), (masked_key, masked) in zip(
                    after.items(), masked_after.items(), strict=True
                )
            }
        case list(), list(), list(), list():
            return _note_list_changes(secrets, before, after, masked_before, masked_after)
        case str(), str(), str(), str():
            return _note_text_changes(secrets, before, after, masked_before, masked_after)
        case _:
            return masked_after


def _note_list_changes(
    secrets: Secrets,
    before: list[Any],
    after: list[Any],
    masked_before: list[Any],
    masked_after: list[Any],
) -> list[Any]:
    if masked_before == masked_after:  # secrets may have changed places
        return list(map(partial(note_changes, secrets), before, after, masked_before, masked_after))
    items, pairs = list(masked_after), align(before, after)
    removed = [i for i, j in pairs if j is None]
    added = [j for i, j in pairs if i is None]
    for i, j in (*pairs, *zip(removed, added, strict=False)):
        if i is not None and j is not None:
            items[j] = note_changes(secrets, before[i], after[j], masked_before[i], masked_after[j])
    return items


def _note_text_changes(
    secrets: Secrets, before: str, after: str, masked_before: str, masked_after: str
) -> str:
    inner = [parse_embedded(text) for text in (before, after, masked_before, masked_after)]
    if None not in inner:
        return dumps(note_changes(secrets, *inner))
    encoded = [
        text for side in (before, after, masked_before, masked_after) if (text := decode_text(side))
    ]
    if len(encoded) == 4:
        return encoded[-1].encode(_note_text_changes(secrets, *(side.text for side in encoded)))
    lines = (
        mask_lines(before, secrets.find_spans(before)),
        mask_lines(after, secrets.find_spans(after)),
    )
    return "\n".join(_note_lines(*lines))


def _describe_change(before: Any, after: Any) -> str:
    """Return the note for a secret that changed. For lists, it says how many elements change."""
    if not (isinstance(before, list) and isinstance(after, list)):
        return _CHANGED_VALUE
    total = max(len(before), len(after))
    equal = sum(
        i is not None and j is not None and is_same_value(before[i], after[j])
        for i, j in align(before, after)
    )
    return f"(sensitive value: {total - equal} of {total} elements changed)"


def _note_lines(
    before: Sequence[tuple[str, str]], after: Sequence[tuple[str, str]]
) -> Iterator[str]:
    """Yield the masked lines of the new side. A note says where only the secret differs."""
    old = set(before)
    old_masked = {masked for _, masked in before}
    looks_equal = [masked for _, masked in before] == [masked for _, masked in after]
    for index, (line, masked) in enumerate(after):
        if looks_equal:  # secrets may have changed places
            is_changed = line != before[index][0]
        else:
            is_changed = line != masked and masked in old_masked and (line, masked) not in old
        yield masked + _CHANGED_PART if is_changed else masked
