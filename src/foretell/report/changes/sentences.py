"""Describe changed objects in sentences, as plain text with names and values in backticks.

`list_facts` turns a change into facts: statements that have a subject and a predicate.

    subject             predicate
    Deployment `web`    gets a new image: 1.8.2 → 1.9.0
    Service `web`       gets `clusterIP: None`, and loses `type`

The two stay separate until `format_sentence`, so that objects with the same predicate can share a
sentence: "Deployment `web` and Service `web` are added".
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import filterfalse
from typing import NamedTuple

from foretell.frozen import replace
from foretell.model.results.change import (
    INSTALL_ONLY,
    READ_DURING_APPLY,
    REENCRYPTED,
    Action,
    Effect,
    ResourceChange,
)
from foretell.model.results.change_summary import shorten_path, shorten_value
from foretell.model.results.impact import is_metadata, rank_by_risk
from foretell.model.results.result import PLAN_KIND, UNRENDERED, VALUES
from foretell.model.results.update import Update
from foretell.model.results.version_fields import NewVersions, is_checksum
from foretell.report.changes.quoting import format_code, quote_change, quote_name
from foretell.report.changes.updates import (
    list_declared_updates,
    list_image_updates,
    list_other_fields,
)
from foretell.text.diff.fields import (
    FieldAction,
    FieldChange,
    PathStep,
    find_named_element,
    read_path,
)
from foretell.text.stages import is_production
from foretell.text.wording import format_count, join_with_and

_MAX_DESCRIBED_FIELDS = 3
_MAX_NAMED = 3
_MAX_FULL_NAMES = 6
_MAX_SUBJECT_LENGTH = 64
_MAX_LIST_LENGTH = 360
_KIND = re.compile(r"[A-Z][A-Za-z0-9]{1,62}")
_ENCRYPTED_KEYS = ("data", "stringData", "encryptedData", "sops")
_GENERIC_KEYS = frozenset(
    {"spec", "template", "jobTemplate", "metadata", "data", "stringData", "values"}
    | {"containers", "initContainers"}
)
"""Keys that are too generic to name the section of an object that changes."""


class Verb(NamedTuple):
    """The forms of a verb for one object and for several."""

    singular: str
    plural: str


_IS = Verb("is", "are")
_CHANGES = Verb("changes", "change")
_GETS = Verb("gets", "get")
_LOSES = Verb("loses", "lose")
_REORDERS = Verb("reorders", "reorder")
_STAYS = Verb("stays", "stay")


class Phrase(NamedTuple):
    """A verb and the words that follow it, if any.

    Attributes:
        compares_values: Whether `rest` is one field with its old and its new value.
    """

    verb: Verb
    rest: str = ""
    compares_values: bool = False


Predicate = tuple[Phrase, ...]


class Fact(NamedTuple):
    """One statement about one object. A lower `rank` is more dangerous."""

    subject: str
    predicate: Predicate
    rank: float


def list_facts(change: ResourceChange, subject: str, versions: NewVersions) -> Iterator[Fact]:
    """Yield a fact for each new image or chart of an object, and one for the rest of its change.

    Args:
        subject: The object's name in the sentence, from `name_object`.
        versions: The new chart and image versions. Fields that only repeat one, such as version
            labels, aren't described, so a change may have no facts.
    """
    for fact in _list_unmarked_facts(change, subject, versions):
        *first, last = fact.predicate
        if change.pending_note and change.pending_note not in last.rest:
            last = last._replace(rest=f"{last.rest} ({change.pending_note})".lstrip())
        yield fact._replace(predicate=(*first, last))


def _list_unmarked_facts(
    change: ResourceChange, subject: str, versions: NewVersions
) -> Iterator[Fact]:
    rank = rank_by_risk(change)
    if predicate := _describe_action(change):
        yield Fact(subject, predicate, rank)
        return

    image_updates = list(dict.fromkeys(list_image_updates(change)))
    for update in image_updates:
        image = f"a new image: {format_update(update, change.name)}"
        yield Fact(subject, (Phrase(_GETS, image),), rank)
    for update in list_declared_updates(change):
        yield Fact(subject, (Phrase(_GETS, f"a new version: {format_versions(update)}"),), rank)

    fields = [field for field in list_other_fields(change, versions) if not is_checksum(field)]
    if REENCRYPTED in change.notes:
        phrases = _describe_fields(list(filterfalse(_replaces_ciphertext, fields)))
        phrases.append(Phrase(_IS, REENCRYPTED))
    else:
        phrases = _describe_fields(fields) if change.fields else [Phrase(_CHANGES)]
    if not (image_updates or phrases) and any(map(is_checksum, change.fields)):
        phrases.append(Phrase(_CHANGES, "a checksum"))
    if phrases:
        yield Fact(subject, tuple(phrases), rank)


def format_sentence(subjects: Sequence[str], predicate: Predicate) -> str:
    """Return a sentence without a period: "Deployment `web` and Service `web` are added"."""
    is_plural = len(subjects) > 1
    if len(subjects) > _MAX_NAMED:
        others = format_count(len(subjects) - _MAX_NAMED + 1, "other object")
        subjects = [*subjects[: _MAX_NAMED - 1], others]
    return f"{join_with_and(subjects)} {format_predicate(predicate, is_plural=is_plural)}"


def format_predicate(predicate: Predicate, *, is_plural: bool = False) -> str:
    """Return the words after the subject: "gets `paused: true`, and loses `replicas`"."""
    *first, last = (
        f"{phrase.verb.plural if is_plural else phrase.verb.singular} {phrase.rest}".rstrip()
        for phrase in predicate
    )
    return f"{', '.join(first)}, and {last}" if first else last


def name_or_count(names: Sequence[str], kinds: Iterable[str]) -> str:
    """Return the subject of a headline: one name, two that fit, or else a count.

    >>> name_or_count(["Job `a`", "Job `b`"], ["Job"])
    'Job `a` and Job `b`'
    >>> name_or_count(["Job `a`", "Job `b`", "Job `c`"], ["Job"])
    '3 Jobs'
    """
    text = join_with_and(names)
    fits = len(names) < 2 or (len(names) == 2 and len(text) <= _MAX_SUBJECT_LENGTH)
    return text if fits else count_objects(len(names), kinds)


def count_objects(count: int, kinds: Iterable[str]) -> str:
    """Count several objects, by their kind if they share one.

    >>> count_objects(2, ["Ingress"]), count_objects(2, ["NetworkPolicy"])
    ('2 Ingresses', '2 NetworkPolicies')
    >>> count_objects(2, ["Job", "Service"]), count_objects(2, ["aws_instance"])
    ('2 objects', '2 resources')
    """
    kinds = set(kinds)
    if not any(kind[:1].isupper() for kind in kinds):
        return f"{count:,} resources"

    kind = kinds.pop()
    if kinds or not _KIND.fullmatch(kind):
        plural = "objects"
    elif re.search(r"[^aeiou]y\Z", kind):
        plural = f"{kind[:-1]}ies"
    elif kind.endswith(("ss", "x", "ch", "sh")):
        plural = f"{kind}es"
    else:
        plural = f"{kind} objects" if kind.endswith("s") else f"{kind}s"
    return f"{count:,} {plural}"


def wrap_names(names: Sequence[str]) -> list[str]:
    """Join all names, in lines that are short enough to be shown whole.

    A long list states a kind once for its neighbors: "Service `a`, `b`, `c`, ConfigMap `a`".
    """
    lines: list[list[str]] = [[]]
    length = 0
    previous_kind = ""
    for name in names:
        kind, separator, rest = name.partition(" `")
        if length and length + len(name) > _MAX_LIST_LENGTH:
            lines.append([])
            length = 0
        is_repeat = length and separator and kind == previous_kind and len(names) > _MAX_FULL_NAMES
        lines[-1].append(f"`{rest}" if is_repeat else name)
        length += len(lines[-1][-1]) + len(", ")
        previous_kind = kind
    return [", ".join(line) for line in lines] if lines[1:] else [join_with_and(lines[0])]


def name_object(change: ResourceChange, *, with_namespace: bool = False) -> str:
    """Return "Deployment `web`", or a Terraform address. It's whole, so it tells objects apart."""
    if not change.is_object and change.result_kind == VALUES:
        return "The chart's input"
    if not change.is_object:
        is_file = change.result_kind == UNRENDERED
        return f"The input {format_code(change.name)}" if is_file else format_code(change.name)
    if change.short_title == change.name:  # a Terraform address already includes the type
        return format_code(change.name, limit=len(change.name))
    name = f"{change.namespace}/{change.name}" if with_namespace else change.name
    return f"{quote_name(change.kind)} {format_code(name, limit=len(name))}"


def name_in_namespaces(change: ResourceChange, namespaces: Iterable[str]) -> str:
    """Name an object that is in one of these namespaces on each of several targets.

    >>> change = ResourceChange("ConfigMap", "flags", Action.MODIFY)
    >>> name_in_namespaces(change, ["sandbox"])
    'ConfigMap `sandbox/flags`'
    >>> name_in_namespaces(change, ["sandbox", "payments"])
    'ConfigMap `flags` in payments and sandbox'
    """
    # Production comes first, so that it's never among those that are only counted.
    names = sorted(set(namespaces) - {""}, key=lambda name: (not is_production(name), name))
    if not names:
        return name_object(change)
    if len(names) == 1:
        return name_object(replace(change, namespace=names[0]), with_namespace=True)

    labels = list(map(quote_name, names))
    if len(labels) > _MAX_FULL_NAMES:
        labels[_MAX_NAMED:] = [format_count(len(labels) - _MAX_NAMED, "other namespace")]
    return f"{name_object(change)} in {join_with_and(labels)}"


def name_field(path: str) -> str:
    """Return a short name for a field. A bare `name` is too vague, so it gets its list's name.

    >>> name_field("spec.replicas"), name_field("spec.ports[0].name")
    ('replicas', 'ports.name')
    """
    steps = read_path(path)
    element = find_named_element(steps)
    return f"{element[-2].name}.name" if element and element[:-1] else shorten_path(steps)


def format_update(update: Update, context: str = "") -> str:
    """Format an update, without its name if that repeats `context`, a name already in the sentence.

    >>> update = Update("redis", "7.2", "7.4")
    >>> format_update(update, "web"), format_update(update, "redis-primary")
    ('redis 7.2 → 7.4', '7.2 → 7.4')
    """
    versions = format_versions(update)
    return versions if _is_named_by(update, context) else f"{quote_name(update.name)} {versions}"


def format_versions(update: Update) -> str:
    """Return "7.2 → 7.4"."""
    return " → ".join(quote_change(update.old, update.new))


def _is_named_by(update: Update, name: str) -> bool:
    """Return whether either name contains the other. An update of the repository has no name."""
    shorter, longer = sorted((update.name, name), key=len)
    return update.changes_repository or f"-{shorter}-" in f"-{longer}-"


def _describe_action(change: ResourceChange) -> Predicate | None:
    """Describe a change of the whole object. Return None for an ordinary update of its fields.

    The `effect` on the deployed object takes precedence over the `action`: a manifest can be
    deleted while its object stays in the cluster.
    """
    reason = f" ({change.reason})" if change.reason else ""
    match change.effect:
        case Effect.CREATED:
            return (Phrase(_IS, "added"),)
        case Effect.DELETED:
            return (
                Phrase(_IS, "replaced by a new version" if change.is_regenerated else "deleted"),
            )
        case Effect.RECREATED:
            return (Phrase(_IS, "replaced"),)
        case Effect.KEPT:
            return (Phrase(_IS, "no longer managed"), Phrase(_STAYS, f"in place{reason}"))
        case Effect.NOT_APPLIED if change.reason == INSTALL_ONLY:
            return (Phrase(_CHANGES, f"in git{reason}"),)
        case Effect.NOT_APPLIED:
            return (Phrase(_CHANGES, f"in git, but not in the cluster{reason}"),)
        case _:
            pass

    if READ_DURING_APPLY in change.notes:  # a Terraform data source
        return (Phrase(_IS, READ_DURING_APPLY),)
    if change.action is Action.NO_OP:
        if change.result_kind == PLAN_KIND and change.tags:  # such as a Terraform import or move
            return (Phrase(_CHANGES, f"only in the state ({', '.join(change.tags)})"),)
        return (Phrase(_CHANGES, "only in ways that are ignored"),)
    return None


def _replaces_ciphertext(field: FieldChange) -> bool:
    is_data = any(step.name in _ENCRYPTED_KEYS for step in field.steps[:2])
    return is_data and field.action not in (FieldAction.ADD, FieldAction.DELETE)


def _describe_fields(fields: Sequence[FieldChange]) -> list[Phrase]:
    """Describe a few fields one by one, or many by the sections that they are in."""
    # Labels and annotations are mentioned only if nothing else changes.
    main_fields = [field for field in fields if not is_metadata(field.path)]
    fields = _merge_list_elements(main_fields or fields)

    if len(fields) > _MAX_DESCRIBED_FIELDS:
        sections = list(dict.fromkeys(format_code(find_section(field.path)) for field in fields))
        if len(sections) > _MAX_NAMED + 1:  # "other fields" replaces at least two
            sections = [*sections[:_MAX_NAMED], f"{len(sections) - _MAX_NAMED} other fields"]
        return [Phrase(_CHANGES, join_with_and(sections))]

    # Fields with and without values don't share a verb. In "changes `size` from `1` to `2` and
    # `zone`", the second field would read as a new value of the first.
    texts_by_form: dict[tuple[Verb, bool], list[str]] = {}
    for phrase in dict.fromkeys(map(_describe_field, fields)):
        texts_by_form.setdefault((phrase.verb, phrase.compares_values), []).append(phrase.rest)
    return [Phrase(verb, join_with_and(texts)) for (verb, _), texts in texts_by_form.items()]


def _merge_list_elements(fields: Sequence[FieldChange]) -> list[FieldChange]:
    """Keep only the `name` field of each list element that is added or deleted.

    A new variable adds both `env[DEBUG].name` and `env[DEBUG].value`, but is one change. So is a
    new container with all its variables.
    """
    elements = {
        find_named_element(field.steps)
        for field in fields
        if field.action in (FieldAction.ADD, FieldAction.DELETE)
    }

    def is_inside_element(field: FieldChange) -> bool:
        steps = find_named_element(field.steps) or field.steps
        return any(steps[:length] in elements for length in range(len(steps)))

    return list(filterfalse(is_inside_element, fields))


def _describe_field(field: FieldChange) -> Phrase:
    if field.action is FieldAction.MOVE:
        return Phrase(_REORDERS, _name_parent(field.steps))

    name = format_code(name_field(field.path))
    if field.text_line:  # only some lines of a multi-line string
        return Phrase(_CHANGES, name)
    if field.action in (FieldAction.ADD, FieldAction.DELETE):
        return _describe_added_or_deleted(field)

    old = shorten_value(field.old)
    new = shorten_value(field.new)
    if old is None or new is None or old == new:  # masked, too long, or equal once formatted
        return Phrase(_CHANGES, name)
    return Phrase(
        _CHANGES, f"{name} from {format_code(old)} to {format_code(new)}", compares_values=True
    )


def _describe_added_or_deleted(field: FieldChange) -> Phrase:
    """Return a phrase such as "gets `replicas: 2`" or "loses `DEBUG` in `env`"."""
    is_added = field.action is FieldAction.ADD
    verb = _GETS if is_added else _LOSES
    value = shorten_value(field.new if is_added else field.old)

    named_element = find_named_element(field.steps)
    steps = named_element or field.steps
    if named_element and value and steps[-1].is_index:
        # A named element has an index only if its name repeats, so another one may stay.
        return Phrase(_CHANGES, f"the {format_code(value)} entries in {_name_parent(steps)}")
    if steps and steps[-1].is_element:
        element = format_code(value) if value else "an entry"
        return Phrase(verb, f"{element} in {_name_parent(steps)}")

    name = name_field(field.path)
    return Phrase(verb, format_code(f"{name}: {value}" if is_added and value else name))


def _name_parent(steps: Sequence[PathStep]) -> str:
    return format_code(shorten_path(steps[:-1]))


def find_section(path: str) -> str:
    """Return the outermost key of a path that isn't generic.

    >>> find_section("spec.template.spec.containers[web].livenessProbe.httpGet.port")
    'livenessProbe'
    >>> find_section("spec.template.spec.containers[web].name")
    'containers'
    """
    steps = find_named_element(read_path(path)) or read_path(path)
    names = [step.name for step in steps if not step.is_element] or [shorten_path(steps)]
    return next((name for name in names if name not in _GENERIC_KEYS), names[-1])
