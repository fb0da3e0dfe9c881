"""Find the values that differ between two renders of one side, and fold their random parts."""

import re
from base64 import b64decode, b64encode
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import groupby, pairwise
from typing import Any

from foretell.kubernetes.diff.identity import RANDOM, GroupKind, Identity, has_random_name
from foretell.secrets.masking import Secrets
from foretell.secrets.privileges import find_privileges
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import (
    MISSING,
    FieldPath,
    find_differences,
    format_path,
    get_at,
    is_equal,
    replace_at,
)
from foretell.text.wording import pluralize

Objects = dict[Identity, dict[str, Any]]

UNSTABLE_NOTE = "non-deterministic"
_RANDOM_PLACEHOLDER = "<differs on each render>"
_WORD = re.compile(r"[^\s,;&\"']+")
_COMMA_LIST = re.compile(rf"{_WORD.pattern}(?>, ?{_WORD.pattern})*+")
_DAY_OR_MONTH = (
    r"(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun|Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)[a-z]*"
)
_MAYBE_RANDOM = re.compile(rf"[0-9TZ:./+-]+|{_DAY_OR_MONTH}|.{{1,2}}")
"""Words that may be part of a timestamp, or equal by chance."""
_TOKEN = re.compile(
    rf"(?:(?:[0-9T]+|{_DAY_OR_MONTH})[-:./_+, ]{{1,2}}){{1,12}}[0-9TZ]+(?:[AP]M)?\b"
    r"|[A-Za-z0-9]{2,}|[0-9]"
)
"""A sequence of numbers, such as a timestamp, or a run of letters and digits.

A single letter doesn't match, because two random values can easily have one in common.
"""
_DATE_OR_TIME = re.compile(
    r"\b(?:[0-9]{6}|[0-9]{4}[-/][0-9]{2}[-/][0-9]{2}|[0-9]{1,2}[-/.][0-9]{1,2}[-/.][0-9]{4}"
    r"|[0-9]{1,2}:[0-9]{2}\b)"
)
_TIMESTAMP = re.compile(rf"{_DATE_OR_TIME.pattern}[0-9TZ:./+-]*+")
_PART = re.compile(r"[^:/@.=?_-]+")
"""A part of a word such as an image or a URL."""
_TIMESTAMP_PART = re.compile(rf"[0-9TZ+]+|{_DAY_OR_MONTH}")
_SHORT_PART = re.compile(r".{1,2}|[0-9a-f]{4}")
"""A part that two renders can have in common by chance, such as a group of a UUID."""
_PEM_BLOCK = re.compile(r"-----BEGIN [^-]+-----[^-]+-----END [^-]+-----")
_RANDOM_MARKER = "\0"
"""Stands for a random word until adjacent ones are merged into one `_RANDOM_PLACEHOLDER`."""
_ADJACENT_RANDOM_MARKERS = re.compile(r"(?<![,;&\"'])[,;&\"']*\0(?:[\s,;&\"']*\0)*[,;&\"']*")
"""A run of markers, with the punctuation around it, which may be part of the random text."""
_NAME_PATH = ("metadata", "name")
_KINDS_WITH_POD_TEMPLATE: frozenset[GroupKind] = frozenset(
    {("apps", "Deployment"), ("apps", "StatefulSet"), ("apps", "DaemonSet")}
)


@dataclass(frozen=True, slots=True)
class UnstableValues:
    """Values that differ on each render, such as new passwords, certificates and timestamps.

    - `fields`: for each object, the paths that differ between two renders of the same input.
    - `keys`: the paths in `fields` that exist in only one of the two renders, such as a random key.
    - `objects`: the objects that exist in only one of the two renders.
    """

    fields: dict[Identity, frozenset[FieldPath]] = field(default_factory=dict)
    objects: frozenset[Identity] = frozenset()
    keys: dict[Identity, frozenset[FieldPath]] = field(default_factory=dict)

    def merge_renders(
        self, renders: Sequence[Objects], other_side: Sequence[Objects], secrets: Secrets
    ) -> Objects:
        """Merge repeated renders of one input, with a placeholder for each value that varies."""
        # A side that was rendered once is compared with both renders of the other side.
        others = renders[1:] or other_side
        return {
            identity: self._insert_placeholders(
                identity,
                value,
                [other.get(identity) for other in others],
                [render.get(identity) for render in (*renders, *other_side)],
                secrets,
            )
            for identity, value in (renders[-1] | renders[0]).items()
        }

    def _insert_placeholders(
        self,
        identity: Identity,
        value: dict[str, Any],
        other_renders: Sequence[dict[str, Any] | None],
        all_renders: Sequence[dict[str, Any] | None],
        secrets: Secrets,
    ) -> dict[str, Any]:
        """Return the object with placeholders for values and keys that vary between renders.

        `other_renders` is the same object in the renders that `value` is compared with.
        `all_renders` is the object in every render of both sides.
        """
        placeholders: dict[FieldPath, Any] = {}
        privileges = set(find_privileges(value)) if identity in self.fields else set()
        for path in self.fields.get(identity, ()):
            if path == _NAME_PATH:
                placeholders[path] = identity.name
            elif _is_shuffled_list([get_at(render, path) for render in all_renders]):
                placeholders[path] = _RANDOM_PLACEHOLDER
            else:
                others = [get_at(render, path) for render in other_renders]
                known = Secrets() if path in privileges else secrets
                placeholders[path] = _replace_random_value(value, path, others, known)
        if not placeholders:
            return value
        random_keys = self.keys.get(identity, frozenset())
        return _merge_random_keys(replace_at(value, placeholders), random_keys)

    def make_notes(self, identity: Identity) -> list[str]:
        """Return a note for each field that varies between renders, or one for the whole object."""
        if identity in self.objects:
            return [UNSTABLE_NOTE]
        fields = sorted(map(format_path, self.fields.get(identity, ())))
        return [f"{UNSTABLE_NOTE}: {name}" for name in fields]

    def make_warnings(self) -> list[str]:
        """Warn about fields that vary between renders, and the workloads that they restart."""
        count = sum(len(paths) for paths in self.fields.values())
        if not count:
            return []
        workloads = sorted(
            identity.title
            for identity, paths in self.fields.items()
            if identity.group_kind in _KINDS_WITH_POD_TEMPLATE
            and any(path[:2] == ("spec", "template") for path in paths)
        )
        fields = pluralize(count, "field differs", "fields differ")
        effect = f"; a sync will restart {', '.join(workloads)}" if workloads else ""
        return [f"{fields} on each render{effect}"]


def find_unstable_values(sides: Iterable[Sequence[Objects]]) -> UnstableValues:
    """Return the fields, keys and objects that differ between two renders of the same input."""
    fields: dict[Identity, frozenset[FieldPath]] = defaultdict(frozenset)
    keys: dict[Identity, frozenset[FieldPath]] = defaultdict(frozenset)
    objects: set[Identity] = set()
    for first, *rerenders in sides:
        for identity in filter(has_random_name, first):
            fields[identity] |= {_NAME_PATH}
        for second in rerenders:
            objects |= first.keys() ^ second.keys()
            for identity in first.keys() & second.keys():
                renders = first[identity], second[identity]
                if paths := frozenset(find_differences(*renders)):
                    fields[identity] |= paths
                    keys[identity] |= {
                        path
                        for path in paths
                        if any(get_at(render, path) is MISSING for render in renders)
                    }
    return UnstableValues(dict(fields), frozenset(objects), dict(keys))


def find_hidden_changes(
    unstable: UnstableValues,
    renders: tuple[Sequence[Objects], Sequence[Objects]],
    objects: tuple[Objects, Objects],
) -> dict[Identity, str]:
    """Return the objects that only look equal because of a placeholder, each with the reason.

    Both tuples are (current, proposed).
    """
    old, new = objects
    reasons = {}
    for identity, paths in unstable.fields.items():
        if identity in old and is_equal(old[identity], new.get(identity)):
            before, after = ([render.get(identity) for render in side] for side in renders)
            if path := _find_path_with_hidden_change(paths - {_NAME_PATH}, before, after):
                name = format_path(path)
                reasons[identity] = f"has a random part in {name}, which may hide a change"
    return reasons


def _find_path_with_hidden_change(
    paths: Iterable[FieldPath], old: Sequence[Any], new: Sequence[Any]
) -> FieldPath | None:
    """Return the first of `paths` at which a placeholder may hide a real change, or None.

    `old` and `new` are the same object in each render of the current and the proposed side.

    A placeholder can replace more than the random text, such as all of `v2RANDOM`, or in a Secret
    all of `postgres://app:RANDOM@db`. So it can also hide a change.
    """
    is_secret = is_secret_manifest(old[0])
    if is_secret and len(old) != len(new):  # the values of a deployed Secret may be redacted
        return None
    for path in sorted(paths, key=format_path):
        before, after = ([get_at(value, path) for value in side] for side in (old, new))
        if not all(isinstance(text, str) for text in (*before, *after)):
            # The whole value is folded on both sides, although it may vary on only one.
            if len(old) == len(new) == 2 and _varies_at(old, path) != _varies_at(new, path):
                return path
            continue
        if is_secret:
            try:
                before, after = (
                    [b64decode(text).decode() for text in side] for side in (before, after)
                )
            except ValueError:
                continue
        if _may_hide_a_change(before, after):
            return path
    return None


def _varies_at(renders: Sequence[Any], path: FieldPath) -> bool:
    """Return whether two renders of an object differ at `path`, or in the keys next to it."""
    first, second = (get_at(render, path[:-1]) for render in renders)
    if isinstance(first, dict) and isinstance(second, dict) and first.keys() != second.keys():
        return True
    return not is_equal(get_at(first, path[-1:]), get_at(second, path[-1:]))


def _may_hide_a_change(before: Sequence[str], after: Sequence[str]) -> bool:
    """Return whether a field may differ between the sides in more than its random parts.

    `before` and `after` are the field's values in each render of the current and proposed side.
    """
    texts = [*before, *after]
    if _have_same_words(texts):
        # Only the order differs. That's harmless in a list such as `a,b`, but in other text it may
        # be a real change, as from `ann admin, bob viewer` to `ann viewer, bob admin`.
        return not _is_shuffled_list(texts)
    return _has_stable_text_not_in(before, after) or _has_stable_text_not_in(after, before)


def _has_stable_text_not_in(texts: Sequence[str], other_side: Sequence[str]) -> bool:
    """Return whether both renders of one side share text that no render of the other side has.

    `texts` are a field's values in the two renders. Text that both contain isn't random, so it's a
    real difference. To rule out chance matches, it must span two adjacent tokens (see `_TOKEN`).
    """
    if len(texts) < 2:
        return False
    # The added words give the first and the last token a neighbor.
    first, second, *others = (
        f" start {_PEM_BLOCK.sub('', text)} end " for text in (*texts, *other_side)
    )
    pairs = (_list_token_pairs(first) & _list_token_pairs(second)) - _list_token_pairs(others[0])
    return any(
        not _DATE_OR_TIME.search(pair) and all(pair not in other for other in others)
        for pair in pairs
    )


def _list_token_pairs(text: str) -> set[str]:
    """Return the text of each pair of adjacent tokens, plus one character on either side."""
    pairs = pairwise(_TOKEN.finditer(text))
    return {text[first.start() - 1 : second.end() + 1] for first, second in pairs}


def _merge_random_keys(value: dict[str, Any], paths: Iterable[FieldPath]) -> dict[str, Any]:
    """Replace the keys at `paths`, which vary between renders, with one placeholder per map."""
    keys_by_parent: dict[FieldPath, set[Any]] = defaultdict(set)
    for path in paths:
        if get_at(value, path) is not MISSING:
            keys_by_parent[path[:-1]].add(path[-1])
    for parent, random_keys in keys_by_parent.items():
        fields = {k: item for k, item in get_at(value, parent).items() if k not in random_keys}
        value = replace_at(value, {parent: fields | {RANDOM: _RANDOM_PLACEHOLDER}})
    return value


def _is_shuffled_list(values: Sequence[Any]) -> bool:
    """Return whether all values are the same comma-separated words, in any order: `a,b` and `b,a`.

    Helm's `keys | join ","` can produce a different order on each render.
    """
    are_lists = all(isinstance(value, str) and _COMMA_LIST.fullmatch(value) for value in values)
    return are_lists and _have_same_words(values)


def _have_same_words(texts: Sequence[str]) -> bool:
    return len({tuple(sorted(_WORD.findall(text))) for text in texts}) == 1


def _replace_random_value(
    manifest: dict[str, Any], path: FieldPath, others: Sequence[Any], secrets: Secrets
) -> str:
    """Return the value at `path` with a placeholder for the parts that vary between renders.

    `others` are the values at the same path in the other renders.
    """
    text = get_at(manifest, path)
    if not isinstance(text, str):
        return _RANDOM_PLACEHOLDER
    if is_secret_manifest(manifest):
        return _replace_random_words_in_base64(text, others)
    return _replace_random_words(text, others, secrets)


def _replace_random_words_in_base64(text: str, others: Sequence[Any]) -> str:
    """Decode a Secret's value, replace the words that vary between renders, and encode it again."""
    try:
        decoded, *others = (b64decode(item).decode() for item in (text, *others))
    except (TypeError, ValueError):
        return _RANDOM_PLACEHOLDER
    replaced = _replace_random_words(decoded, others)
    is_random = replaced == _RANDOM_PLACEHOLDER
    return replaced if is_random else b64encode(replaced.encode()).decode()


def _replace_random_words(text: str, others: Sequence[Any], secrets: Secrets | None = None) -> str:
    """Return `text` with a placeholder for each word that varies between renders.

    `others` are the same field's values in the other renders. Numbers and names of days or months
    on an affected line are replaced too: they may be part of a timestamp. If `secrets` is given,
    every secret in the text is replaced, even one that doesn't vary. It's then safe to keep the
    parts of a word that don't vary, because they can't be fragments of a secret.
    """
    for start, end in reversed(secrets.find_spans(text) if secrets else []):
        text = text[:start] + _RANDOM_MARKER + text[end:]
    other_strings = [other for other in others if isinstance(other, str)]
    if not other_strings:
        return _RANDOM_PLACEHOLDER
    # Some lines of two random certificates may be equal.
    text = _PEM_BLOCK.sub(
        lambda block: (
            block[0] if all(block[0] in other for other in other_strings) else _RANDOM_MARKER
        ),
        text,
    )
    stable_words = set.intersection(*(set(_WORD.findall(other)) for other in other_strings))
    stable_parts = set.intersection(*map(_list_parts, other_strings)) if secrets else set()

    def replace_if_random(match: re.Match[str]) -> str:
        word = match[0]
        if _MAYBE_RANDOM.fullmatch(word):
            return _RANDOM_MARKER
        return word if word in stable_words else _replace_random_parts(word, stable_parts)

    lines = text.split("\n")
    for index, line in enumerate(lines):
        if not stable_words.issuperset(_WORD.findall(line)):
            lines[index] = _WORD.sub(replace_if_random, line)
    return _ADJACENT_RANDOM_MARKERS.sub(_RANDOM_PLACEHOLDER, "\n".join(lines)).strip()


def _list_parts(text: str) -> set[str]:
    """Return the parts of all words, each with the separators around it."""
    return {_add_separators(part) for word in _WORD.findall(text) for part in _PART.finditer(word)}


def _add_separators(part: re.Match[str]) -> str:
    return part.string[max(part.start() - 1, 0) : part.end() + 1]


def _replace_random_parts(word: str, stable_parts: set[str]) -> str:
    """Return the word with a marker in place of each run of parts that may be random."""
    pieces, position = [], 0
    runs = groupby(_PART.finditer(word), lambda part: _add_separators(part) in stable_parts)
    for parts in (_trim_run(list(run)) for is_stable, run in runs if is_stable):
        if len(parts) > 1 or (parts and not _SHORT_PART.fullmatch(parts[0][0])):
            start, end = max(parts[0].start() - 1, position), parts[-1].end() + 1
            kept = _TIMESTAMP.sub(_RANDOM_MARKER, word[start:end])
            pieces.append(kept if start == position else _RANDOM_MARKER + kept)
            position = end
    return "".join(pieces) + (_RANDOM_MARKER if position < len(word) else "")


def _trim_run(parts: list[re.Match[str]]) -> list[re.Match[str]]:
    """Drop the numbers next to random text, because both may be one timestamp."""
    for is_next_to_random in (parts[-1].end() < len(parts[-1].string), parts[0].start() > 0):
        while is_next_to_random and parts and _TIMESTAMP_PART.fullmatch(parts[-1][0]):
            parts.pop()
        parts.reverse()
    return parts
