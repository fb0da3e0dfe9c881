"""The headlines for a change that has no problems. The first form that fits is used.

    wiki is removed from staging
    orders deletes Deployment `worker` on prod
    orders replaces Service `api` with `web` on prod
    shop and billing on prod: 2 to change, 1 to destroy
    wiki scales Deployment `wiki` to 0 on staging
    web renders again on staging
    loyalty is added to staging
    web 1.8.2 → 1.9.0 on prod             (see `versions.py`)
    orders: replicas 2 → 3 on prod
    orders and menu change on prod

A result of None means that the form doesn't fit. The forms are ordered from alarming to routine,
and the last one fits any change, so add a new form above it.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from foretell.frozen import replace
from foretell.model.change import Action, Effect, ResourceChange
from foretell.model.change_summary import shorten_value
from foretell.model.impact import is_destructive, rank_by_risk, scales_to_zero
from foretell.model.rollup import TargetRollup
from foretell.model.update import Update
from foretell.model.versions import is_checksum
from foretell.reasons import Reason
from foretell.report.changes.application_names import WORKLOAD_KINDS, is_stack
from foretell.report.changes.applications import ApplicationChange
from foretell.report.changes.quoting import format_code, quote_change, quote_name
from foretell.report.changes.sentences import Verb, name_field, name_object
from foretell.report.sections.deletions import is_routine_deletion
from foretell.report.sections.headline.context import (
    WITH_OTHER_CHANGES,
    HeadlineContext,
    HeadlineSubject,
    Occurrence,
    describe_other_changes,
    list_targets,
    make_subject,
    rank_destination,
)
from foretell.report.sections.headline.model import DisplayStatus, Headline
from foretell.report.sections.headline.versions import describe_new_version
from foretell.text.diff.fields import FieldAction, FieldChange
from foretell.text.stages import rank_stage

_TERRAFORM_VERBS = {
    Action.ADD: "add",
    Action.MODIFY: "change",
    Action.REPLACE: "replace",
    Action.DELETE: "destroy",
}
_PREDICATES = {
    Effect.DELETED: Verb("deletes {}", "delete {}"),
    Effect.RECREATED: Verb("replaces {}", "replace {}"),
    Effect.UPDATED: Verb("scales {} to 0", "scale {} to 0"),
}


class Destruction(NamedTuple):
    """An object that a target deletes, replaces or stops."""

    rollup: TargetRollup
    change: ResourceChange


def describe_main_change(context: HeadlineContext) -> Headline | None:
    """Return the headline for the most serious change, or None if nothing changes."""
    applications = context.applications
    removed = [application for application in applications if application.is_removed]
    if removed:
        removed.sort(key=lambda application: application.needs_pruning)
        return _mention_other_changes(context, describe_removal(context, removed), named=removed)

    if headline := _describe_destruction(context):
        return headline.with_status(DisplayStatus.DELETES)
    if headline := _describe_repair(context):
        return headline
    if not applications:
        return None

    if added := [application for application in applications if application.is_added]:
        return _mention_other_changes(context, _describe_addition(context, added), named=added)
    if headline := describe_new_version(context):
        return headline
    return context.add_ending(_describe_single_field(context) or _describe_any_change(context))


def describe_removal(context: HeadlineContext, removed: Sequence[ApplicationChange]) -> Headline:
    """Return "wiki is removed from staging", for all that are as certain as the first one."""
    needs_pruning = removed[0].needs_pruning
    named = [application for application in removed if application.needs_pruning == needs_pruning]

    # The alerts below list the clusters, so the headline names at most two.
    destination = context.destinations.locate(list_targets(named), limit=2, preposition="from")
    text = _name_applications(named).with_verb("is removed", "are removed") + destination
    headline = Headline(
        text,
        DisplayStatus.DELETES,
        destination,
        names_removal=len(named) == len(removed),
        needs_pruning=needs_pruning,
    )
    if destination:
        return headline
    return context.add_destination(headline, list_targets(named), preposition="from")


def _describe_destruction(context: HeadlineContext) -> Headline | None:
    """Describe the worst of the objects that are deleted, replaced or scaled to 0."""
    destructions = [
        Destruction(rollup, change)
        for rollup in context.targets
        for change in rollup.resources
        if scales_to_zero(change) or (is_destructive(change) and not is_routine_deletion(change))
    ]
    if not destructions:
        return None

    worst = min(destructions, key=_rank_destruction)
    if is_stack(worst.rollup):
        stacks = [rollup for rollup, _ in destructions if is_stack(rollup)]
        return _describe_stacks(context, stacks)
    # "wiki: replicas 2 → 0" is more precise, if that is the only change.
    return _describe_single_field(context) or _describe_object(context, worst, destructions)


def _rank_destruction(destruction: Destruction) -> tuple[int, bool, bool, float]:
    """Return a sort key: production first, and there, workloads first and renames last."""
    rollup, change = destruction
    stage = rank_destination(rollup) or rank_stage(change.namespace) or 0
    is_minor = not is_stack(rollup) and change.kind not in WORKLOAD_KINDS
    return -stage, is_minor, change.successor is not None, rank_by_risk(change)


def _describe_object(
    context: HeadlineContext, main: Destruction, destructions: Sequence[Destruction]
) -> Headline:
    """Return "orders deletes Deployment `worker` on prod", with each cluster where that happens."""
    same = [
        Occurrence(rollup, change)
        for rollup, change in destructions
        if _describe_fate(change) == _describe_fate(main.change)
    ]
    singular, plural = _describe_fate(main.change)
    text = context.name_subject(same).with_verb(singular, plural)
    headline = Headline(text, needs_pruning=main.change.needs_pruning)
    count = len(same)
    if main.change.successor:
        count += sum(map(_is_only_renamed, same))
        # The old namespace would read as the new one.
        same = [
            occurrence._replace(change=replace(main.change, namespace="")) for occurrence in same
        ]
    headline = context.add_location(headline, same)
    return _mention_other_objects(
        context, headline, [occurrence.rollup for occurrence in same], count
    )


def _is_only_renamed(occurrence: Occurrence) -> bool:
    """Return whether an object's successor has the same content."""
    successor = occurrence.change and occurrence.change.successor
    return all(
        field.path in ("metadata.name", "metadata.namespace")
        for change in occurrence.rollup.resources
        if change.key == successor
        for field in change.fields
    )


def _describe_fate(change: ResourceChange) -> Verb:
    name = name_object(change)
    if change.successor is None:
        return Verb(*(form.format(name) for form in _PREDICATES[change.effect]))
    if change.successor.name == change.name:
        return Verb(f"moves {name} to another namespace", f"move {name} to another namespace")
    new_name = format_code(change.successor.name)
    # "Renames" would be a guess, as the two objects may only be similar.
    return Verb(f"replaces {name} with {new_name}", f"replace {name} with {new_name}")


def _describe_stacks(context: HeadlineContext, destructive: Sequence[TargetRollup]) -> Headline:
    """Return Terraform's summary for all stacks in the destinations of the `destructive` ones."""
    list_names = context.destinations.list_names
    destinations = set(list_names(destructive))
    # `context.applications` lacks a stack whose result is unknown, even if it destroys something.
    candidates = (*list_targets(context.applications), *destructive)
    by_id = {rollup.target.id: rollup for rollup in candidates}
    stacks = [
        rollup
        for rollup in by_id.values()
        if is_stack(rollup) and destinations.issuperset(list_names([rollup]))
    ]

    subject = context.name_subject(list(map(Occurrence, stacks)))
    summary, *differing = {_summarize_terraform([rollup]) for rollup in stacks}
    if differing or subject.is_plural:
        summary = _summarize_terraform(stacks) + (" in total" if len(destinations) > 1 else "")

    headline = context.add_destination(Headline(subject.text), stacks).append(f": {summary}")
    return _mention_other_objects(context, headline, stacks, _count_objects(stacks))


def _describe_repair(context: HeadlineContext) -> Headline | None:
    repaired = [Occurrence(rollup) for rollup in context.targets if _is_repaired(rollup)]
    if not repaired:
        return None

    headline = context.write_clause(repaired, "renders again", plural="render again")
    if any(rollup.has_changes and not _is_repaired(rollup) for rollup in context.targets):
        return context.add_ending(headline, WITH_OTHER_CHANGES)
    return headline


def _is_repaired(rollup: TargetRollup) -> bool:
    """Return whether the target fails to render at the base, but renders at the head."""
    return any(diagnostic.reason is Reason.REPAIRED for diagnostic in rollup.diagnostics)


def _describe_addition(context: HeadlineContext, added: Sequence[ApplicationChange]) -> Headline:
    text = _name_applications(added).with_verb("is added", "are added")
    return context.add_destination(Headline(text), list_targets(added), preposition="to")


def _describe_single_field(context: HeadlineContext) -> Headline | None:
    edit = _find_only_edit(
        change for application in context.applications for change in application.significant_changes
    )
    if edit is None:
        return None

    # Numbers stay plain. `quote_change` would put 0 in backticks.
    quoted_old, quoted_new = quote_change(edit.old, edit.new)
    old = edit.old if edit.old.isdecimal() else quoted_old
    new = edit.new if edit.new.isdecimal() else quoted_new

    subject = _name_applications(context.applications)
    text = f"{subject.text}: {quote_name(edit.name)} {old} → {new}"
    headline = Headline(text, new_value=edit.new)
    return context.add_destination(headline, list_targets(context.applications))


def _find_only_edit(changes: Iterable[ResourceChange]) -> Update | None:
    """Return the one edit that all changes consist of, apart from checksums, or None."""
    edits = set()
    for change in changes:
        if change.effect is not Effect.UPDATED or not change.fields:
            return None
        for field in change.fields:
            if is_checksum(field):
                continue
            edit = _make_short_edit(field)
            if edit is None:
                return None
            edits.add(edit)
    return edits.pop() if len(edits) == 1 else None


def _make_short_edit(field: FieldChange) -> Update | None:
    """Return None unless the field changes from one short, unmasked value to another."""
    if field.action is not FieldAction.MODIFY or field.text_line:
        return None

    old = shorten_value(field.old)
    new = shorten_value(field.new)
    if old is None or new is None or old == new:
        return None
    return Update(name_field(field.path), old, new)


def _describe_any_change(context: HeadlineContext) -> Headline:
    """Return "web changes on prod", or for one Terraform stack, "shop on prod: 4 to add"."""
    subject = _name_applications(context.applications)
    targets = list_targets(context.applications)
    if not subject.is_plural and all(map(is_stack, targets)):
        summary, *differing = {_summarize_terraform([rollup]) for rollup in targets}
        if summary and not differing:
            return context.add_destination(Headline(subject.text), targets).append(f": {summary}")
    return context.add_destination(Headline(subject.with_verb("changes", "change")), targets)


def _summarize_terraform(stacks: Iterable[TargetRollup]) -> str:
    """Return Terraform's own summary: "4 to add, 5 to change"."""
    counts = Counter(change.action for rollup in stacks for change in rollup.resources)
    parts = (f"{counts[key]:,} to {verb}" for key, verb in _TERRAFORM_VERBS.items() if counts[key])
    return ", ".join(parts)


def _name_applications(applications: Sequence[ApplicationChange]) -> HeadlineSubject:
    names = [application.name for application in applications]
    return make_subject(names, list_targets(applications))


def _mention_other_changes(
    context: HeadlineContext, headline: Headline, named: Sequence[ApplicationChange]
) -> Headline:
    """Add the ending to a headline that describes only the `named` applications."""
    has_others = len(named) < len(context.applications) or any(map(_is_repaired, context.targets))
    return context.add_ending(headline, WITH_OTHER_CHANGES if has_others else "")


def _mention_other_objects(
    context: HeadlineContext, headline: Headline, named: Sequence[TargetRollup], count: int
) -> Headline:
    """Add the ending to a headline that describes only `count` objects of the `named` targets."""
    has_others = count < _count_objects(context.targets)
    return context.add_ending(
        headline, describe_other_changes(context, named) if has_others else ""
    )


def _count_objects(targets: Iterable[TargetRollup]) -> int:
    return sum(
        change.action is not Action.NO_OP for rollup in targets for change in rollup.resources
    )
