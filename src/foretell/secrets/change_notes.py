"""Mark the secrets that changed, so that masking doesn't hide a change.

The old and new value of a rotated password have the same mask, so their diff would be empty. This
module compares the real values, and adds a note to the new mask:

    - password: (sensitive value)
    + password: (sensitive value, changed)
    - url: postgres://app:***@db
    + url: postgres://app:***@db (sensitive part changed)
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from foretell.secrets.masking import MASK, MASKED_VALUE, Secrets
from foretell.text.diff.align import align
from foretell.text.encoded_text import decode_text
from foretell.text.exact_json import dumps, is_same_value, parse_json_container

_CHANGED_VALUE: Final = "(sensitive value, changed)"
_CHANGED_PART: Final = " (sensitive part changed)"


class _Line(NamedTuple):
    real: str
    masked: str


def annotate_changes(secrets: Secrets, old: Any, new: Any, masked_old: Any, masked_new: Any) -> Any:
    """Return `masked_new` with a note at each secret that differs between `old` and `new`.

    `masked_old` and `masked_new` must be the results of masking these values with `secrets`.
    """
    has_no_secrets = masked_new is new  # masking returns the same object in that case
    if has_no_secrets or old is None or is_same_value(old, new):
        return masked_new
    if masked_new == MASKED_VALUE:
        return _describe_change(old, new) if masked_old == MASKED_VALUE else masked_new

    versions = (old, new, masked_old, masked_new)
    match versions:
        case dict(), dict(), dict(), dict():
            return _annotate_dict(secrets, *versions)
        case list(), list(), list(), list():
            return _annotate_list(secrets, *versions)
        case str(), str(), str(), str():
            return _annotate_string(secrets, *versions)
        case _:
            return masked_new


def _describe_change(old: Any, new: Any) -> str:
    """Return the mask for a changed secret. For a list, it counts the changed elements."""
    if not (isinstance(old, list) and isinstance(new, list)):
        return _CHANGED_VALUE

    total = max(len(old), len(new))
    equal_count = sum(
        is_same_value(old[old_index], new[new_index])
        for old_index, new_index in align(old, new)
        if old_index is not None and new_index is not None
    )
    return f"(sensitive value: {total - equal_count} of {total} elements changed)"


def _annotate_dict(
    secrets: Secrets,
    old: dict[str, Any],
    new: dict[str, Any],
    masked_old: dict[str, Any],
    masked_new: dict[str, Any],
) -> dict[str, Any]:
    # Keys may be masked too, so a field and its masked form are matched by position.
    masked_old_by_real_key = dict(zip(old, masked_old.values(), strict=True))
    annotated = {}
    for key, masked_key in zip(new, masked_new, strict=True):
        annotated[masked_key] = annotate_changes(
            secrets,
            old=old.get(key),
            new=new[key],
            masked_old=masked_old_by_real_key.get(key),
            masked_new=masked_new[masked_key],
        )
    return annotated


def _annotate_list(
    secrets: Secrets, old: list[Any], new: list[Any], masked_old: list[Any], masked_new: list[Any]
) -> list[Any]:
    if masked_old == masked_new:
        # Compare the items at the same index, so that swapping two secrets shows as a change.
        items = zip(old, new, masked_old, masked_new, strict=False)
        return [annotate_changes(secrets, *versions) for versions in items]

    annotated = list(masked_new)
    for old_index, new_index in _pair_items(old, new):
        annotated[new_index] = annotate_changes(
            secrets,
            old=old[old_index],
            new=new[new_index],
            masked_old=masked_old[old_index],
            masked_new=masked_new[new_index],
        )
    return annotated


def _pair_items(old: list[Any], new: list[Any]) -> Iterator[tuple[int, int]]:
    """Yield (old index, new index) for the items that correspond to each other."""
    removed = []
    added = []
    for old_index, new_index in align(old, new):
        if old_index is not None and new_index is not None:
            yield old_index, new_index
        elif old_index is not None:
            removed.append(old_index)
        elif new_index is not None:
            added.append(new_index)

    # A removed and an added item may be the same item with a new secret.
    yield from zip(removed, added, strict=False)


def _annotate_string(secrets: Secrets, old: str, new: str, masked_old: str, masked_new: str) -> str:
    """Annotate JSON by field, base64 inside its decoded text, and other text by line."""
    versions = (old, new, masked_old, masked_new)
    documents = [parse_json_container(text) for text in versions]
    if None not in documents:
        return dumps(annotate_changes(secrets, *documents))

    decoded = [version for version in map(decode_text, versions) if version is not None]
    if len(decoded) == len(versions):
        annotated = _annotate_string(secrets, *(version.text for version in decoded))
        return decoded[-1].encode(annotated)  # in the encoding of `masked_new`

    new_lines = _mask_lines(secrets, new)
    annotated = "\n".join(_annotate_lines(_mask_lines(secrets, old), new_lines))
    if "\n".join(line.masked for line in new_lines) != masked_new:
        # Only the new value is JSON or base64, for example. Masking it by line would miss secrets.
        hides_change = masked_new == masked_old or _CHANGED_PART in annotated
        return masked_new + _CHANGED_PART if hides_change else masked_new
    return annotated


def _mask_lines(secrets: Secrets, text: str) -> list[_Line]:
    """Split a text into lines and mask them. A newline inside a secret doesn't end a line."""
    lines = []
    line_start = position = 0
    masked_line = ""  # the masked form of text[line_start:position]
    end_of_text = (len(text), len(text))  # an empty span, to reach the lines after the last secret

    for secret_start, secret_end in [*secrets.find_spans(text), end_of_text]:
        while (newline := text.find("\n", position, secret_start)) >= 0:
            lines.append(_Line(text[line_start:newline], masked_line + text[position:newline]))
            line_start = position = newline + 1
            masked_line = ""

        masked_line += text[position:secret_start]
        if secret_end > secret_start:
            masked_line += MASK
        position = secret_end

    return [*lines, _Line(text[line_start:], masked_line)]


def _annotate_lines(old: Sequence[_Line], new: Sequence[_Line]) -> Iterator[str]:
    """Yield the masked new lines, with a note on each line in which only a secret changed."""
    if [line.masked for line in old] == [line.masked for line in new]:
        # Compare the lines at the same index, so that swapping two secrets shows as a change.
        for old_line, line in zip(old, new, strict=True):
            yield line.masked if line.real == old_line.real else line.masked + _CHANGED_PART
        return

    old_lines = set(old)
    old_masked_lines = {line.masked for line in old}
    for line in new:
        has_secret = line.real != line.masked
        hides_change = has_secret and line.masked in old_masked_lines and line not in old_lines
        yield line.masked + _CHANGED_PART if hides_change else line.masked
