"""Mask the secrets of all targets of a plan in the results of each (ADR 16).

Results are finished texts at this point, so this masks line by line. It keeps field names and
quotes, because rules parse the texts.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import count
from typing import Any, Final

from foretell.domain.result import KindResult, PolicySides, ResourceChange
from foretell.formats.encoded_text import find_encoded_texts
from foretell.formats.secrets.fingerprints import Fingerprints
from foretell.formats.secrets.names import NAMING_ATTRIBUTE
from foretell.formats.secrets.readable import (
    MIN_SECRET_LENGTH,
    is_common,
    is_field_name,
    is_name_fragment,
    is_type,
)
from foretell.formats.secrets.search import Span, merge_spans

_KEY: Final = re.compile(r"""[ +~!-]*+["']?([\w./-]++)["']?(?::(?: |$)| ++= )""")
"""The start of a line of YAML or HCL, up to the value."""
_OBJECT_NAME: Final = re.compile(
    rf"^(?:apiVersion:|kind:|  name:|  namespace:| ++(?:{NAMING_ATTRIBUTE}) ++=) (.++)", re.M
)
_NUMBERED_MASK: Final = re.compile(r"\(sensitive value \d++\)")
_QUOTES: Final = "\"'"
_MAX_CACHED_CHARACTERS: Final = 4_000_000
_MAX_ENCODINGS: Final = 2
"""How often a secret may be encoded, such as base64 in base64."""

Mask = Callable[[str], str]


class PlanSecrets:
    """The secrets of a plan, known only by the fingerprints that each invocation left."""

    def __init__(self, fingerprints: Fingerprints) -> None:
        self._fingerprints = fingerprints
        # Targets have most lines in common, so each line is searched once.
        self._clean_lines: set[str] = set()
        self._cached_characters = 0

    def mask_answer(
        self, results: tuple[KindResult, ...], message: str
    ) -> tuple[tuple[KindResult, ...], str]:
        """Return the results and the message of one invocation without the plan's secrets.

        Each secret becomes `(sensitive value N)` with its own number, so a change stays visible.
        Hashes, counts, actions and `has_changes` stay as they are.
        """
        texts = {message, *(text for result in results for text in _list_texts(result))}
        lines = {line for text in texts for line in text.split("\n")}
        spans = {line: hits for line in lines - self._clean_lines if (hits := self._search(line))}
        if not spans:
            return results, message
        existing_masks = {mask for text in texts for mask in _NUMBERED_MASK.findall(text)}
        mask = _NumberedMasks(spans, _join_object_names(results), existing_masks).mask_text
        return tuple(_mask_result(result, mask) for result in results), mask(message)

    def _search(self, line: str) -> list[Span]:
        spans = [*_keep_syntax(line, self._find_spans(line, _MAX_ENCODINGS))]
        if not spans:
            if self._cached_characters > _MAX_CACHED_CHARACTERS:
                self._clean_lines, self._cached_characters = set(), 0
            self._clean_lines.add(line)
            self._cached_characters += len(line)
        return spans

    def _find_spans(self, text: str, encodings: int) -> Iterator[Span]:
        yield from self._fingerprints.find_spans(text)
        for span, decoded in find_encoded_texts(text) if encodings else ():
            if any(self._find_spans(decoded, encodings - 1)):
                yield span


def _keep_syntax(line: str, spans: Iterable[Span]) -> Iterator[Span]:
    """Yield the spans without field names, types and outer quotes.

    Otherwise, a secret `privileged: true` on one target would hide that field from all rules.
    """
    key = _KEY.match(line)
    value_start = key.end() if key else len(line) - len(line.lstrip(" +~!-"))
    if key and is_type(key[1], line[value_start:].strip(_QUOTES)):
        return
    for start, end in spans:
        if key and start < key.end(1) and end > key.start(1) and not is_field_name(key[1]):
            yield max(start, key.start(1)), min(end, key.end(1))
        value = line[max(start, value_start) : end].lstrip(_QUOTES)
        secret = value.rstrip(_QUOTES)
        if secret == line[start:end] or not is_common(secret, has_secret_name=True):
            yield end - len(value), end - len(value) + len(secret)


def _join_object_names(results: Sequence[KindResult]) -> str:
    """Return the names and kinds of all objects, one per line."""
    names = {change.title for result in results for change in result.resources}
    for result in results:
        names.update(_OBJECT_NAME.findall(result.current), _OBJECT_NAME.findall(result.proposed))
    return "\n".join(names)


class _NumberedMasks:
    """Replaces the secrets that were found in the lines of one invocation."""

    def __init__(
        self, spans: dict[str, list[Span]], object_names: str, existing_masks: set[str]
    ) -> None:
        self._spans = spans
        # A result that a retry reuses has masks already. Repeating one could hide a change.
        all_masks = (f"(sensitive value {number})" for number in count(1))
        unused_masks = (mask for mask in all_masks if mask not in existing_masks)
        self._mask_by_secret: dict[str, str] = defaultdict(lambda: next(unused_masks))
        matches = {line[start:end] for line, hits in spans.items() for start, end in hits}
        self._names = {text for text in matches if is_name_fragment(text) and text in object_names}
        self._pieces = {piece for text in matches - self._names for piece in _list_pieces(text)}

    def mask_text(self, text: str) -> str:
        return "\n".join(map(self._mask_line, text.split("\n")))

    def _mask_line(self, line: str) -> str:
        spans = [s for s in self._spans.get(line, ()) if line[slice(*s)] not in self._names]
        if "…" in line:
            spans += self._find_shortened_secrets(line)
        parts, done = [], 0
        for start, end in merge_spans(spans):
            parts += [line[done:start], self._mask_by_secret[line[start:end]]]
            done = end
        return "".join(parts) + line[done:]

    def _find_shortened_secrets(self, line: str) -> Iterator[Span]:
        """Yield parts of secrets next to `…`: summaries and plan texts shorten long values."""
        starts = (index for index, piece in enumerate(_list_pieces(line)) if piece in self._pieces)
        for start, end in merge_spans((index, index + MIN_SECRET_LENGTH) for index in starts):
            if "…" in line[max(start - 1, 0) : end + 1]:
                yield start, end


def _list_pieces(text: str) -> Iterator[str]:
    starts = range(len(text) - MIN_SECRET_LENGTH + 1)
    return (text[start : start + MIN_SECRET_LENGTH] for start in starts)


def _list_texts(result: KindResult) -> Iterable[str]:
    """Return every text that `_mask_result` masks."""
    texts: dict[str, str] = {}
    _mask_result(result, lambda text: texts.setdefault(text, text))
    return texts


def _mask_result(result: KindResult, mask: Mask) -> KindResult:
    policy = result.policy
    return replace(
        result,
        current=mask(result.current),
        proposed=mask(result.proposed),
        diff=result.diff and mask(result.diff),
        resources=tuple(_mask_change(change, mask) for change in result.resources),
        policy=policy and PolicySides(*_mask_json([policy.current, policy.proposed], mask)),
    )


def _mask_change(change: ResourceChange, mask: Mask) -> ResourceChange:
    return replace(
        change,
        name=mask(change.name),
        namespace=mask(change.namespace),
        before=mask(change.before),
        after=mask(change.after),
        diff=mask(change.diff),
        tags=tuple(map(mask, change.tags)),
        summary=mask(change.summary),
    )


def _mask_json(value: Any, mask: Mask) -> Any:
    match value:
        case str():
            return mask(value)
        case int() | float() if (masked := mask(str(value))) != str(value):
            return masked
        case list():
            return [_mask_json(item, mask) for item in value]
        case dict():
            return {
                key if is_field_name(key) else mask(key): (
                    item if is_type(key, item) else _mask_json(item, mask)
                )
                for key, item in value.items()
            }
        case _:
            return value
