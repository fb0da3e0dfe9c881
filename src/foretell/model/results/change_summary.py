"""Summarize the change of one object in a line, such as `web: replicas 2 → 3 and 1 more`.

The summary names the most dangerous field, as ranked by `impact.py`, and counts the others.
"""

import json
from collections.abc import Mapping, Sequence, Set

from foretell.frozen import replace
from foretell.model.results.change import Action, Effect, Impact, ResourceChange
from foretell.model.results.images import describe_image_change
from foretell.model.results.impact import (
    RANKS,
    changes_image,
    classify_field,
    classify_kind,
    determine_impact,
    sets_zero_replicas,
)
from foretell.model.results.result import PLAN_KIND
from foretell.text.diff.fields import (
    FieldAction,
    FieldChange,
    PathStep,
    find_named_element,
    read_path,
)
from foretell.text.wording import join_names

PAST_TENSE = {
    Action.ADD: "added",
    Action.MODIFY: "modified",
    Action.DELETE: "deleted",
    Action.REPLACE: "replaced",
}
_GENERIC_KEYS = frozenset(("data", "metadata", "spec", "stringData", "tags", "template"))
"""Parent keys that summaries omit."""
_MAX_OUTLIERS = 3
_MAX_VALUE_LENGTH = 40
_PLACEHOLDER_PREFIXES = ("<", "(")
"""Prefixes of placeholders, such as `(sensitive value)`."""


def assess_change(change: ResourceChange) -> ResourceChange:
    """Return the change with its impact, and with a summary of its fields if it is an update.

    Both are stored, so call this again after replacing `action` or a flag such as `is_kept`.
    """
    if change.action is not Action.MODIFY:
        return replace(change, impact=determine_impact(change), summary="")
    impact = determine_impact(change, change.fields)
    return replace(change, impact=impact, summary=_summarize_fields(change))


def describe_change(change: ResourceChange) -> str:
    """Summarize a change in one line: `web: image web:1 → web:2` or `Deployment/web deleted`."""
    hook = f" ({', '.join(change.hook_phases)} hook)" if change.hook_phases else ""
    # This comes first, because every other form implies that the change takes effect.
    if not change.is_applied:
        return f"{change.short_title}{hook}: not applied"
    if change.summary:
        return f"{change.name}{hook}: {change.summary}"
    if change.effect is Effect.KEPT:
        return f"{change.short_title}{hook} no longer managed"
    if change.action is Action.NO_OP and change.result_kind == PLAN_KIND:
        # In Terraform, this is a move or an import, for example.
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
    clauses = []
    for name, paths in outliers.items():
        fields = sorted({shorten_path(read_path(path)) for path in paths})
        clauses.append(f"{name} also changes {join_names(fields)}")
    return "; ".join(clauses)


def _summarize_fields(change: ResourceChange) -> str:
    """Name the most dangerous field and count the others: `image web:1 → web:2 and 2 more`."""
    fields = change.fields
    if not fields:
        return ""

    kind_impact = classify_kind(change.kind)

    def rank(field: FieldChange) -> int:
        return RANKS[classify_field(field, kind_impact)]

    # Scaling to zero stops the workload, so it outranks every other field.
    scale_to_zero = next(filter(sets_zero_replicas, fields), None)
    worst = scale_to_zero or min(fields, key=rank)
    summary = _describe_field_change(worst, change.name)

    # Labels and annotations count only if nothing else changes.
    significant = [field for field in fields if rank(field) < RANKS[Impact.METADATA]]
    locations = {(field.path, field.text_line) for field in significant or fields}
    other_count = len(locations) - 1
    return f"{summary} and {other_count} more" if other_count else summary


def _describe_field_change(field: FieldChange, object_name: str) -> str:
    """Return a phrase such as `replicas 2 → 3`, `delete added to verbs` or `rules reordered`."""
    # Treat `users[bob].name` as the element `users[bob]`, to get `bob added to users`.
    steps = find_named_element(field.steps) or field.steps
    if field.action is FieldAction.MOVE:
        return f"{shorten_path(steps[:-1])} reordered"

    is_list_element = bool(steps) and steps[-1].is_element
    name = shorten_path(steps[:-1] if is_list_element else field.steps)
    if changes_image(field) and "/" in field.new:
        return f"{name} {describe_image_change(field.old, field.new, object_name)}"
    return _describe_values(field, name, is_list_element=is_list_element)


def _describe_values(field: FieldChange, name: str, *, is_list_element: bool) -> str:
    old = shorten_value(field.old)
    new = shorten_value(field.new)
    if old is None or new is None or old == new:
        return f"{name} changes"

    # The lines of a multi-line string are described like the elements of a list.
    if is_list_element or field.text_line:
        if field.action is FieldAction.ADD:
            return f"{new} added to {name}"
        if field.action is FieldAction.DELETE:
            return f"{old} removed from {name}"

    if field.old is None:
        return f"{name} set to {new}"
    return f"{name} removed (was {old})" if field.new is None else f"{name} {old} → {new}"


def shorten_path(steps: Sequence[PathStep]) -> str:
    """Return the last key of a field path, with its parent if that adds meaning.

    >>> paths = "spec.replicas", "resources.limits.cpu", "env[LOG].value", "values.db.image.tag"
    >>> [shorten_path(read_path(path)) for path in paths]
    ['replicas', 'limits.cpu', 'LOG', 'db.image.tag']
    >>> shorten_path(read_path("metadata.labels.name"))
    'labels.name'
    """
    if steps and steps[-1].is_index:
        steps = steps[:-1]
    if len(steps) < 2:
        return "".join(step.name for step in steps)

    *outer, parent, last = steps
    if not parent.is_plain:
        # In `env[LOG_LEVEL].value`, only the element's name is informative. An index isn't.
        return parent.name if last.name == "value" and not parent.is_index else last.name
    if parent.name in _GENERIC_KEYS or not last.is_plain:
        return last.name

    # A chart can have many images, and `image.tag` alone reads as the main one.
    has_component = parent.name == "image" and outer and outer[-1].is_plain
    if has_component and outer[-1].name not in (*_GENERIC_KEYS, "values", "valuesObject"):
        return f"{outer[-1].name}.image.{last.name}"
    return f"{parent.name}.{last.name}"


def shorten_value(value: object) -> str | None:
    """Format a value for a summary.

    Returns None if the value can't be shown: it's a placeholder, isn't one line, is too long, or
    has a backslash, a backtick or two spaces. A backtick would end a code span, and a sentence
    collapses spaces.
    """
    text = (value.strip(" ") or '""') if isinstance(value, str) else json.dumps(value)
    is_readable = len(text) <= _MAX_VALUE_LENGTH and text.isprintable()
    if not is_readable or any(part in text for part in ("\\", "`", "  ")):
        return None
    return None if text.startswith(_PLACEHOLDER_PREFIXES) else text
