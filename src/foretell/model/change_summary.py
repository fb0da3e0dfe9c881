"""Summarize a change."""

import json
from collections.abc import Mapping, Sequence, Set
from dataclasses import replace
from typing import Any

from foretell.model.change import Action, Impact, ResourceChange
from foretell.model.images import FINAL_INDEX, describe_image_change
from foretell.model.impact import (
    RANKS,
    changes_image,
    classify_field,
    classify_kind,
    determine_impact,
    sets_zero_replicas,
)
from foretell.model.result import PLAN_KIND
from foretell.text.diff.fields import FieldAction, FieldChange, split_path
from foretell.text.wording import join_names

PAST_TENSE = {
    Action.ADD: "added",
    Action.MODIFY: "modified",
    Action.DELETE: "deleted",
    Action.REPLACE: "replaced",
}
_GENERIC_KEYS = frozenset(
    ("annotations", "data", "labels", "metadata", "spec", "stringData", "tags", "template")
)
"""Parent keys that summaries omit."""
_MAX_OUTLIERS = 3
_MAX_VALUE_LENGTH = 40
_PLACEHOLDER_PREFIXES = ("<", "(")
"""Prefixes of placeholders, such as `(sensitive value)`."""


def assess_change(change: ResourceChange) -> ResourceChange:
    """Return the change with its impact, and with a summary of its fields if it is an update.

    Call it again after you change the action or a fact.
    """
    if change.action is not Action.MODIFY:
        return replace(change, impact=determine_impact(change), summary="")
    return assess_fields(change, change.fields)


def assess_fields(change: ResourceChange, fields: Sequence[FieldChange]) -> ResourceChange:
    """Return the change with its impact and summary computed from `fields`."""
    return replace(
        change, impact=determine_impact(change, fields), summary=_summarize_fields(change, fields)
    )


def describe_change(change: ResourceChange) -> str:
    """Summarize a change in one line: `web: image web:1 → web:2` or `Deployment/web deleted`."""
    hook = f" ({', '.join(change.hook_phases)} hook)" if change.hook_phases else ""
    if not change.is_applied:
        return f"{change.short_title}{hook}: not applied"
    if change.summary:
        return f"{change.name}{hook}: {change.summary}"
    is_no_op = change.action is Action.NO_OP
    if change.is_kept or (is_no_op and change.is_forgotten):
        return f"{change.short_title}{hook} no longer managed"
    if is_no_op and change.result_kind == PLAN_KIND:
        return f"{change.short_title}: {', '.join(change.tags) or 'other change'}"
    return f"{change.short_title}{hook} {PAST_TENSE.get(change.action, 'unchanged')}"


def describe_outliers(group_paths: Set[str], paths_by_object: Mapping[str, Set[str]]) -> str:
    """Describe objects that change more fields than their group: `web also changes timeout`.

    `group_paths` are the fields that the whole group changes. An object is listed if it changes all
    of them and at least one more. Returns "" if there are no such objects, or more than three.
    """
    outliers = {
        name: paths - group_paths for name, paths in paths_by_object.items() if paths > group_paths
    }
    if not group_paths or len(outliers) > _MAX_OUTLIERS:
        return ""
    return "; ".join(
        f"{name} also changes {join_names(sorted(set(map(shorten_path, paths))))}"
        for name, paths in outliers.items()
    )


def _summarize_fields(change: ResourceChange, fields: Sequence[FieldChange]) -> str:
    """Name the most dangerous field and count the others: `image web:1 → web:2 and 2 more`.

    Labels and annotations count only if nothing else changes.
    """
    if not fields:
        return ""
    kind_impact = classify_kind(change.kind)
    ranks = [RANKS[classify_field(field, kind_impact)] for field in fields]
    worst = next(filter(sets_zero_replicas, fields), fields[ranks.index(min(ranks))])
    major = [f for f, rank in zip(fields, ranks, strict=True) if rank < RANKS[Impact.METADATA]]
    count = len({(field.path, field.text_line) for field in major or fields})
    suffix = f" and {count - 1} more" if count > 1 else ""
    # Omit the image's name if it only repeats the object's name.
    return _describe_field_change(worst).replace(f"image {change.name} ", "image ") + suffix


def _describe_field_change(field: FieldChange) -> str:
    """Return a phrase such as `replicas 2 → 3`, or `NAME changes` if values can't be shown."""
    name, old, new = shorten_path(field.path), shorten_value(field.old), shorten_value(field.new)
    *parents, last = split_path(field.path) or [""]
    if last == ".name" and parents[-1].startswith("["):  # the name stands for its element
        *parents, last = parents
    is_element = last.startswith("[") and not last.startswith('["')
    if is_element or field.action is FieldAction.MOVE:
        name = shorten_path("".join(parents))
    if field.action is FieldAction.MOVE:
        return f"{name} reordered"
    if changes_image(field) and "/" in field.new:
        return f"{name} {describe_image_change(field.old, field.new)}"
    if old is None or new is None or old == new:
        return f"{name} changes"
    if (is_element or field.text_line) and field.action is not FieldAction.MODIFY:
        is_added = field.action is FieldAction.ADD
        return f"{new} added to {name}" if is_added else f"{old} removed from {name}"
    return f"{name} {_describe_values(field, old, new)}"


def _describe_values(field: FieldChange, old: str, new: str) -> str:
    if field.old is None:
        return f"set to {new}"
    return f"removed (was {old})" if field.new is None else f"{old} → {new}"


def shorten_path(path: str) -> str:
    """Return the last two keys, such as `limits.memory`. Omit generic parents such as `spec`."""
    parent, last = ["", "", *split_path(FINAL_INDEX.sub("", path))][-2:]
    # `env[LOG_LEVEL].value` becomes `LOG_LEVEL`.
    if last == ".value" and parent.startswith("[") and not FINAL_INDEX.fullmatch(parent):
        return parent.strip('["]')
    parent, has_brackets = parent.removeprefix("."), "[" in parent + last
    if parent and not has_brackets and parent not in _GENERIC_KEYS:
        return parent + last
    return last.removeprefix(".").strip('["]')


def shorten_value(value: Any) -> str | None:
    """Format a value for a summary.

    Returns None if the value can't be shown: it's a placeholder, isn't one line, or is too long.
    """
    text = (value.strip(" ") or '""') if isinstance(value, str) else json.dumps(value)
    is_readable = len(text) <= _MAX_VALUE_LENGTH and text.isprintable() and "\\" not in text
    return text if is_readable and not text.startswith(_PLACEHOLDER_PREFIXES) else None
