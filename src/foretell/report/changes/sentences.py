"""Say in whole sentences what happens to objects. All reports describe a change with these words.

A sentence is plain text with names and values in backticks.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.model.impact import (
    is_metadata,
    rank_by_risk,
    shorten_path,
    shorten_value,
)
from foretell.model.result import (
    PLAN_KIND,
    READ_DURING_APPLY,
    UNRENDERED,
    Action,
    Effect,
    ResourceChange,
)
from foretell.model.versions import NewVersions, is_checksum
from foretell.report.changes.quoting import format_code, quote_change, quote_name
from foretell.report.changes.updates import Update, list_image_updates, list_other_fields
from foretell.text.diff.fields import FieldAction, FieldChange, split_path
from foretell.text.wording import format_count, join_with_and

_MAX_DESCRIBED_FIELDS = 3
_MAX_NAMED = 3
_CONTAINING_KEYS = frozenset(
    {"spec", "template", "jobTemplate", "metadata", "data", "stringData", "values"}
    | {"containers", "initContainers"}
)
"""Keys that only lead to the part of an object that a reader would name."""
_OBJECT_TITLE = re.compile(r"(?<![\w/.-])([A-Z][a-zA-Z0-9]{2,60}+)/((?>[\w@*/-]|[.:](?=\w))++)")


class Verb(NamedTuple):
    """The forms of a verb for one object and for several."""

    singular: str
    plural: str


_IS = Verb("is", "are")
_CHANGES = Verb("changes", "change")
_GETS = Verb("gets", "get")
_LOSES = Verb("loses", "lose")
_REORDERS = Verb("reorders", "reorder")
_RESTARTS = Verb("restarts", "restart")
_STAYS = Verb("stays", "stay")
Predicate = tuple[tuple[Verb, str], ...]
"""What happens to an object: verbs, each with the words that follow it."""


class Fact(NamedTuple):
    """One thing that happens to one object, such as its new image. A low `rank` is dangerous."""

    subject: str
    predicate: Predicate
    rank: float


def format_sentence(subjects: Sequence[str], predicate: Predicate) -> str:
    """Return a sentence without a period: "Deployment `web` and Service `web` are added"."""
    return f"{join_objects(subjects)} {format_predicate(predicate, is_plural=len(subjects) > 1)}"


def format_predicate(predicate: Predicate, *, is_plural: bool = False) -> str:
    """Return the words after the subject: "loses `replicas`, and restarts"."""
    *first, last = (
        f"{verb.plural if is_plural else verb.singular} {rest}".rstrip() for verb, rest in predicate
    )
    return f"{', '.join(first)}, and {last}" if first else last


def join_objects(names: Sequence[str], limit: int = _MAX_NAMED) -> str:
    """Name the first objects, and count the others."""
    if len(names) > limit:
        names = [*names[: limit - 1], format_count(len(names) - limit + 1, "other object")]
    return join_with_and(names)


def name_object(change: ResourceChange, *, with_namespace: bool = False) -> str:
    """Return "Deployment `web`", or the address of a Terraform resource."""
    if not change.is_object:
        is_file = change.result_kind == UNRENDERED
        return f"The input {format_code(change.name)}" if is_file else format_code(change.name)
    if change.short_title == change.name:
        return format_code(change.name)
    name = f"{change.namespace}/{change.name}" if with_namespace else change.name
    return f"{quote_name(change.kind)} {format_code(name)}"


def name_objects(changes: Sequence[ResourceChange]) -> list[str]:
    """Name the objects of one target, with a namespace only if that tells two apart."""
    counts = Counter(short for short, _ in {(x.short_title, x.namespace) for x in changes})
    return [name_object(x, with_namespace=counts[x.short_title] > 1) for x in changes]


def reword_titles(message: str) -> str:
    """Turn each title such as `Deployment/web` in a message into "Deployment `web`"."""
    parts = message.split("`")
    if len(parts) % 2 == 0:
        return message
    parts[::2] = (_OBJECT_TITLE.sub(r"\1 `\2`", part) for part in parts[::2])
    return "`".join(parts)


def format_update(update: Update, context: str = "") -> str:
    """Return `1.8.2 → 1.9.0`, after the name of the chart or image unless `context` has that."""
    versions = " → ".join(quote_change(update.old, update.new))
    return versions if is_named_by(update, context) else f"{quote_name(update.name)} {versions}"


def is_named_by(update: Update, name: str) -> bool:
    """Return whether a reader would take the update for that of the thing with this name."""
    shorter, longer = sorted((update.name, name), key=len)
    return not update.name or f"-{shorter}-" in f"-{longer}-"


def list_facts(
    change: ResourceChange, subject: str, versions: NewVersions, *, restarts: bool = False
) -> Iterator[Fact]:
    """Yield what happens to an object. Yield nothing if only labels follow a new version."""
    rank = rank_by_risk(change)
    if predicate := _describe_action(change):
        yield Fact(subject, predicate, rank)
        return
    updates = list(dict.fromkeys(list_image_updates(change)))
    for update in updates:
        image = f"the image {format_update(update, change.name)}"
        yield Fact(subject, ((_RESTARTS, f"with {image}") if restarts else (_GETS, image),), rank)
    fields = [field for field in list_other_fields(change, versions) if not is_checksum(field)]
    predicate = tuple(_describe_fields(fields)) if fields or not change.fields else ()
    has_checksum = any(map(is_checksum, change.fields))
    if not updates and (restarts or (has_checksum and not predicate)):
        predicate += ((_RESTARTS, ""),) if restarts else ((_CHANGES, "a checksum"),)
    if predicate:
        yield Fact(subject, predicate, rank)


def _describe_action(change: ResourceChange) -> Predicate:
    """Return what happens to an object as a whole, or nothing for an update."""
    reason = f" ({change.reason})" if change.reason else ""
    match change.effect:
        case Effect.CREATED:
            return ((_IS, "added"),)
        case Effect.DELETED:
            return ((_IS, "replaced by a new version" if change.is_regenerated else "deleted"),)
        case Effect.RECREATED:
            return ((_IS, "replaced"),)
        case Effect.KEPT:
            return ((_IS, "no longer managed"), (_STAYS, f"in place{reason}"))
        case Effect.NOT_APPLIED:
            return ((_CHANGES, f"in git, but not in the cluster{reason}"),)
        case _:
            pass
    if READ_DURING_APPLY in change.notes:
        return ((_IS, READ_DURING_APPLY),)
    if change.action is Action.NO_OP:
        is_in_state = change.result_kind == PLAN_KIND and change.tags
        details = f"only in the state ({', '.join(change.tags)})" if is_in_state else ""
        return ((_CHANGES, details or "only in ways that are ignored"),)
    return ()


def _describe_fields(fields: Sequence[FieldChange]) -> Iterator[tuple[Verb, str]]:
    """Describe a few fields one by one, and otherwise name the sections that they are in."""
    fields = merge_elements([x for x in fields if not is_metadata(x.path)] or fields)
    if not 0 < len(fields) <= _MAX_DESCRIBED_FIELDS:
        sections = list(dict.fromkeys(format_code(_find_section(x.path)) for x in fields))
        if len(sections) > _MAX_NAMED + 1:
            sections = [*sections[:_MAX_NAMED], "other fields"]
        yield _CHANGES, join_with_and(sections)
        return
    objects_by_verb: dict[Verb, list[str]] = {}
    for verb, text in dict.fromkeys(map(_describe_field, fields)):
        objects_by_verb.setdefault(verb, []).append(text)
    for verb, texts in objects_by_verb.items():
        yield verb, join_with_and(texts)


def merge_elements(fields: Iterable[FieldChange]) -> list[FieldChange]:
    """Let the name of a list's element, such as a variable, stand for it if it comes or goes."""
    fields = list(fields)
    elements = tuple(
        field.path.removesuffix("name")
        for field in fields
        if field.path.endswith("].name") and field.action in (FieldAction.ADD, FieldAction.DELETE)
    )
    names = {f"{element}name" for element in elements}
    return [x for x in fields if x.path in names or not x.path.startswith(elements)]


def _describe_field(field: FieldChange) -> tuple[Verb, str]:
    *parents, last = split_path(field.path) or [""]
    is_whole = field.action in (FieldAction.ADD, FieldAction.DELETE)
    if last == ".name" and is_whole and parents and parents[-1].startswith("["):
        *parents, last = parents
    is_element = last.startswith("[") and not last.startswith('["')
    list_name = format_code(shorten_path("".join(parents)))
    name = name_field(field.path)
    old, new = shorten_value(field.old), shorten_value(field.new)
    if field.action is FieldAction.MOVE:
        return _REORDERS, list_name
    if field.text_line or (not is_whole and (old is None or new is None or old == new)):
        return _CHANGES, format_code(name)
    if not is_whole:
        return (
            _CHANGES,
            f"{format_code(name)} from {format_code(str(old))} to {format_code(str(new))}",
        )
    verb, value = (_GETS, new) if field.action is FieldAction.ADD else (_LOSES, old)
    if is_element:
        return verb, f"{format_code(value) if value else 'an entry'} in {list_name}"
    return verb, format_code(f"{name}: {value}" if value and verb is _GETS else name)


def name_field(path: str) -> str:
    """Return the end of a path. A bare `name` would say nothing, so its list comes first."""
    *parents, last = split_path(path) or [""]
    if last == ".name" and parents[1:] and parents[-1].startswith("["):
        return f"{parents[-2].removeprefix('.')}.name"
    return shorten_path(path)


def _find_section(path: str) -> str:
    """Return the outermost key that says what a field is about, such as `livenessProbe`."""
    keys = [x for x in split_path(path) if not x.startswith("[") or x.startswith('["')]
    names = [key.removeprefix(".").strip('["]') for key in keys]
    return next((name for name in names if name not in _CONTAINING_KEYS), shorten_path(path))
